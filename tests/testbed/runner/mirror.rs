//! Two clusters: the metrics of a failover, the rules of a mirror, and what a scenario cannot have.

use faultline_checker::violation::ViolationKind;
use faultline_checker::{ClusterState, EventId, Rule, Ruling, examine};
use faultline_fuzz::rules::cross_check;
use faultline_fuzz::rules::hunt::try_seed;
use faultline_fuzz::{Profile, generate};
use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::observe::{LogEvent, Observation};
use faultline_run_report::{Check, CheckedRun, Language, answer};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, Target, find_files, load, parse};
use faultline_timeline::logs::holders;
use faultline_timeline::mirror::Failover;
use faultline_trace::history::{Function, History};
use faultline_trace::{MirrorEvent, Phase, TraceEvent, TraceKind, broker_of};
use faultline_world::Time;

const BACKLOG: &str = include_str!("../../../scenarios/mirror/mirror-no-group-offsets.toml");
const CRASH: &str = include_str!("../../../scenarios/mirror/mirror-crash.toml");

fn read(text: &str) -> Scenario {
    parse("test", "", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

/// Runs a variant, which must pass the checker, the cross-check and the verifier.
fn checked(scenario: &Scenario, variant: usize) -> CheckedRun {
    let scenario = faultline_trial::single(scenario, variant).expect("it is valid");
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let report = CheckedRun::of(&scenario, 0, &outcome);
    let failure = examine(&outcome)
        .or_else(|| cross_check::check(&scenario.variants[0], &outcome, &report))
        .or_else(|| cross_check::check_statements(&scenario, &outcome).err());
    assert_eq!(failure, None, "{}", scenario.title);
    report
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn what_the_fuzzer_has_found_stays_fixed() {
    for file in find_files(&["tests/fixtures/mirror".into()]).expect("fixtures exist") {
        let report = checked(&load(&file).expect("fixtures are valid"), 0);
        // A file whose case is no metric names a mark, and belongs in `no-bugs`.
        assert!(!report.conclusion.expectations.is_empty(), "{} expects nothing", file.display());
        assert!(
            report.conclusion.expectations.iter().all(|it| it.check == Check::Met),
            "{}: {:?}",
            file.display(),
            report.conclusion.problems
        );
    }
}

/// The checker does not compare offsets after a loss on the source, so it would hide most such gaps
/// in the record.
#[test]
fn a_mirror_goes_back_only_to_a_recorded_position() {
    let text = include_str!("../../fixtures/mirror/source-reuses-expired-offsets.toml");
    let mut rewinds = 0;
    for (seed, (retention, records)) in
        (1..).zip(itertools::iproduct!(["3815", "-1"], [12, 20, 40]))
    {
        let text = text
            .replace("3815", retention)
            .replace("records = 20", &format!("records = {records}"));
        let mut position = 0;
        for event in run_one(&read(&text), 0, seed, RunOptions::default()).trace.iter() {
            match event.what {
                TraceKind::Mirror(MirrorEvent::Placed { offset, .. }) => {
                    rewinds += u32::from(offset < position);
                    position = offset;
                }
                TraceKind::Mirror(MirrorEvent::Copied { offset, .. }) => {
                    assert!(
                        position <= offset,
                        "seed {seed}: {offset} is copied at position {position}\n{text}"
                    );
                    position = offset + 1;
                }
                _ => {}
            }
        }
    }
    assert!(rewinds > 0);
}

/// A segment stays on the disk until the log start has passed all of it.
#[test]
fn a_restarted_broker_holds_the_records_that_it_loads_from_its_log_start_on() {
    let text = include_str!("../../fixtures/no-bugs/source-loads-expired-batches.toml");
    let mut expired = 0;
    for (seed, (crash, rate)) in
        (1..).zip(itertools::iproduct!(["2718ms", "4s", "5s"], ["10", "20.75", "60"]))
    {
        let outcome = run_one(
            &read(&text.replace("2718ms", crash).replace("20.75", rate)),
            0,
            seed,
            RunOptions::default(),
        );
        let holdings = outcome.timeline.holdings("orders-0".into());
        for (at, event) in outcome.trace.iter().enumerate() {
            if let TraceKind::Observed(Observation::Log(
                id,
                LogEvent::Loaded { batches, log_start, .. },
            )) = &event.what
                && let Some(broker) = broker_of(&event.machine)
                && id.name.as_str() == "orders-0"
            {
                for (batch, offset) in
                    batches.iter().flat_map(|it| [(it, it.base_offset), (it, it.last_offset)])
                {
                    let is_held = holders(&holdings.of(batch, offset, 0), at).contains(&broker);
                    assert_eq!(
                        is_held,
                        *log_start <= offset,
                        "seed {seed}: offset {offset} at event {at}"
                    );
                    expired += u32::from(!is_held);
                }
            }
        }
    }
    assert!(expired > 0);
}

/// Checks a scenario with the fault at `at_ms` moved to nearby moments.
fn check_around(text: &str, at_ms: u32) {
    for moved in (at_ms - 55..at_ms + 60).step_by(10) {
        checked(
            &read(&text.replace(&format!("at = \"{at_ms}ms\""), &format!("at = '{moved}ms'"))),
            0,
        );
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_holders_of_a_record_are_verified_whenever_its_topic_is_deleted() {
    check_around(include_str!("../../fixtures/no-bugs/copy-outlives-its-topic.toml"), 3616);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_loss_in_a_recreated_topic_counts_whenever_the_old_one_was_deleted() {
    check_around(include_str!("../../fixtures/no-bugs/lost-in-recreated-topic.toml"), 347);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_run_ends_whatever_the_mirror_is_doing_when_its_source_halts_for_good() {
    let text = include_str!("../../fixtures/mirror/source-stays-fenced.toml");
    let exactly_once =
        "'exactly.once.source.support' = 'enabled'\n'consumer.isolation.level' = 'read_committed'";
    let settings = ["", exactly_once, "'refresh.topics.enabled' = false"];
    for (restart, setting, records) in
        itertools::iproduct!(["1s", "4s", "8s", "15s"], settings, [10, 150])
    {
        let text = text
            .replace("15s", restart)
            .replace("[mirror.config]", &format!("[mirror.config]\n{setting}"))
            .replace("records = 10", &format!("records = {records}"));
        let report = checked(&read(&text), 0);
        assert!(report.conclusion.expectations.iter().all(|it| it.check == Check::Met), "{text}");
    }
}

#[test]
fn a_target_that_cannot_be_read_gives_no_metrics_and_is_a_bug_only_without_a_reason() {
    let scenario =
        load("tests/fixtures/no-bugs/target-loses-transaction.toml".as_ref()).expect("it is valid");
    let mut outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    assert_eq!((outcome.timeline.failover(), examine(&outcome)), (None, None));
    let [mut source, mut target] = [0, 1].map(|_| ClusterState::new(&scenario.variants[0]));
    target.violate(
        Time::ZERO,
        faultline_protocol::TopicPartition::new("orders", 0),
        ViolationKind::Unreadable { seconds: 1 },
    );
    source.adopt(&target, &History::default(), &[]);
    (outcome.violations, outcome.started_at) = (source.violations, Time::ZERO);
    assert_eq!(examine(&outcome).expect("nothing allows it").signature.site, "unreadable");
}

#[test]
fn the_cross_check_notices_each_metric_that_is_wrong() {
    let scenario = read(BACKLOG);
    let outcome = run_one(&scenario, 1, 1, RunOptions::default());
    type Metric = fn(&mut Failover) -> &mut u64;
    let metrics: [(&str, Metric); 17] = [
        ("failover-at", |it| it.at_ms.get_or_insert(0)),
        ("mirror-written", |it| &mut it.written),
        ("mirror-written", |it| it.written_to_source.get_or_insert(0)),
        ("mirror-missing", |it| &mut it.missing),
        ("rpo", |it| &mut it.rpo_ms),
        ("rto", |it| it.rto_ms.get_or_insert(0)),
        ("failover-skipped", |it| it.skipped.get_or_insert(0)),
        ("failover-repeated", |it| it.repeated.get_or_insert(0)),
        ("failover-unprocessed", |it| it.unprocessed.get_or_insert(0)),
        ("failover-unconfirmed", |it| it.unconfirmed.get_or_insert(0)),
        ("mirror-duplicated", |it| &mut it.duplicated),
        ("mirror-aborted", |it| &mut it.aborted),
        ("mirror-extra", |it| it.extra.get_or_insert(0)),
        ("failover-groups", |it| &mut it.groups[0].skipped),
        ("failover-groups", |it| &mut it.groups[0].repeated),
        ("failover-groups", |it| &mut it.groups[0].unprocessed),
        ("rto", |it| it.groups[0].rto_ms.get_or_insert(0)),
    ];
    let truth = CheckedRun::with_metrics(&scenario, 1, &outcome);
    let wrong = |report| {
        cross_check::check(&scenario.variants[1], &outcome, &report).map(|it| it.signature.site)
    };
    assert_eq!(wrong(truth.clone()), None);
    for (name, metric) in metrics {
        let mut report = truth.clone();
        *metric(report.metrics.failover.as_mut().unwrap()) += 1;
        assert_eq!(wrong(report).as_deref(), Some(name));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_fuzzer_finds_each_defect_of_a_mirror() {
    use Defect::{MirrorAddsDistance, MirrorDropsZero, MirrorKeepsOffset, MirrorKeepsOneSync};
    for defect in [MirrorAddsDistance, MirrorKeepsOffset, MirrorDropsZero, MirrorKeepsOneSync] {
        let fails = |defects, seed| try_seed(Profile::Mirror, defects, seed).is_some();
        assert!(
            (1..=200)
                .any(|seed| fails(Defects::NONE.with(defect), seed) && !fails(Defects::NONE, seed)),
            "{defect}"
        );
    }
}

#[test]
fn a_users_mirror_gets_faults_and_keeps_its_failover() {
    let own = read(BACKLOG);
    let drawn = Vec::from_iter(
        (1..=10).map(|seed| generate::schedule(&own, Profile::All, seed).variants.remove(0)),
    );
    assert!(drawn.iter().all(|variant| variant.failover().is_some()));
    assert!(
        drawn
            .iter()
            .flat_map(|variant| &variant.faults)
            .any(|fault| fault.target == Some(Target::Mirror))
    );
}

#[test]
fn a_group_skips_its_backlog_unless_its_offsets_reach_back_far_enough() {
    let ways = [
        (0, "", true),
        (1, "", false),
        (0, "offsets = 'checkpoints'", false),
        (0, "offsets = 'timestamp'\nrewind = '15s'", false),
        (0, "offsets = 'timestamp'\nrewind = '5s'", true),
    ];
    for (variant, keys, skips) in ways {
        let cut = "[[fault]]\nat = '18s'\ndo = 'isolate'\ntarget = 'mirror'";
        let scenario =
            read(&BACKLOG.replace("\"failover\"", &format!("'failover'\n{keys}\n{cut}")));
        let report = checked(&scenario, variant);
        let it = report.metrics.failover.as_ref().expect("the run is complete");
        assert_eq!((it.skipped > Some(0), it.repeated > Some(0)), (skips, !skips), "{keys}");
        // The producer sends 50 records in the second after the cut.
        assert!((50..60).contains(&it.missing) && (1_000..1_200).contains(&it.rpo_ms), "{it:?}");
        // The group can read again, even if it has skipped everything.
        assert!((5_000..6_000).contains(&it.rto_ms.unwrap()), "{it:?}");
        assert!(
            Language::ALL
                .iter()
                .all(|language| answer(&report, *language).harm.unwrap().contains("west"))
        );
    }
}

#[test]
fn a_restarted_mirror_waits_for_its_old_session_or_for_the_first_rebalance() {
    // The last heartbeat is up to 3 s before the crash, and the tasks need about a second to start.
    for (down, expected) in [("1s", 7..12), ("20s", 23..25)] {
        let outcome = run_one(
            &read(&CRASH.replace("for = \"2s\"", &format!("for = '{down}'"))),
            0,
            1,
            RunOptions::default(),
        );
        let events = outcome.all_events();
        let copies = events
            .iter()
            .filter(|it| matches!(it.what, TraceKind::Mirror(MirrorEvent::Copied { .. })));
        let times = Vec::from_iter(copies.map(|it| it.at));
        let pause = times.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap();
        assert!(expected.contains(&pause.as_secs()), "{down}: {pause:?}");
    }
}

#[test]
fn each_rule_fails_on_its_violation_and_passes_a_near_miss() {
    let (partition, copy, group) = ("orders-0".into(), "east.orders-0".into(), "billing".into());
    let copied = |offset, to| MirrorEvent::Copied { partition, offset, value: 0, copy, to };
    let translated = |offset, to| MirrorEvent::Translated { group, partition, offset, to };
    let held = |to| MirrorEvent::Held { copy, to, value: 0 };
    let synced = |to| MirrorEvent::Synced { group, copy, to };
    let begins = MirrorEvent::Begins { copy, to: 1 };
    let back =
        MirrorEvent::Placed { partition, offset: 1, by: faultline_protocol::Placement::Sought };
    let sync = MirrorEvent::SyncRead { partition, offset: 1 };
    let scenario = read(CRASH);
    let broken = |events: &[MirrorEvent]| {
        let mut state = ClusterState::new(&scenario.variants[1]);
        let acked =
            (0..4).map(|value| TraceKind::Acked { partition, value, offset: Some(value as i64) });
        let events =
            [&[copied(0, 0), copied(1, 1)], events].concat().into_iter().map(TraceKind::Mirror);
        for (id, what) in
            acked.chain(events).chain([TraceKind::Phase(Phase::FinalRead)]).enumerate()
        {
            state.apply(
                EventId(id),
                &TraceEvent { at: Time::ZERO, machine: "mirror".into(), what, because: None },
            );
        }
        Vec::from_iter(state.violations.iter().filter(|it| it.ruling.is_bug()).map(|it| it.rule))
    };
    for (rule, wrong, right) in [
        (Rule::MirrorOrder, vec![copied(3, 2)], vec![copied(2, 2)]),
        (Rule::MirrorOrder, vec![copied(1, 2)], vec![back, copied(1, 2)]),
        (Rule::MirrorOffsetAhead, vec![translated(1, Some(2))], vec![translated(1, Some(1))]),
        (Rule::MirrorOffsetBeyondEnd, vec![translated(3, Some(3))], vec![translated(3, Some(2))]),
        (
            Rule::MirrorUntranslated,
            vec![sync, translated(1, None)],
            vec![sync, translated(0, None)],
        ),
        (
            Rule::MirrorExactlyOnce,
            vec![back, copied(1, 2), begins, held(1), held(2)],
            vec![back, copied(1, 2), begins, held(2)],
        ),
        (Rule::MirrorOrder, vec![held(1)], vec![begins, held(1)]),
        (Rule::MirrorOrder, vec![held(1)], vec![MirrorEvent::TargetLost { copy }, held(1)]),
        (
            Rule::MirrorOffsetAhead,
            vec![translated(1, Some(1)), synced(2)],
            vec![translated(1, Some(1)), synced(1)],
        ),
    ] {
        assert_eq!((broken(&wrong), broken(&right)), (vec![rule], vec![]));
    }
    let [mut source, mut target] = [0, 1].map(|_| ClusterState::new(&scenario.variants[0]));
    let violation = ViolationKind::FencedLeader { broker: faultline_protocol::BrokerId(1) };
    target.violate(
        Time::ZERO,
        faultline_protocol::TopicPartition::new("east.orders", 0),
        violation,
    );
    source.adopt(&target, &History::default(), &[]);
    assert_eq!(source.violations[0].rule, Rule::MirrorTarget);
    assert_eq!(source.violations[0].ruling, Ruling::Bug("fenced-leader".into()));
}

#[test]
fn a_record_that_nobody_sent_to_the_target_is_a_bug_unless_it_is_a_copy() {
    let scenario = read(CRASH);
    let target = run_one(&scenario, 0, 1, RunOptions::default());
    let polls = History::from_iter(
        target.history.to_events().into_iter().filter(|it| it.f != Function::Send),
    );
    let first_ruling = |history, copies: &[String]| {
        let mut source = ClusterState::new(&scenario.variants[0]);
        source.adopt(&target.state, history, copies);
        source.violations.first().map(|it| (it.rule, it.ruling.is_bug()))
    };
    assert_eq!(first_ruling(&polls, &[]), Some((Rule::MirrorTarget, true)));
    assert_eq!(
        [first_ruling(&polls, &["orders".to_owned()]), first_ruling(&target.history, &[])],
        [None, None]
    );
}

#[test]
fn what_is_not_simulated_is_rejected() {
    for (old, new, error) in [
        ("skipped = 0", "stall = 0", "counts only on the source"),
        ("[mirror]", "[mirror]\ncommand = ['true']", "Set `refresh.groups.interval.seconds`"),
        ("[mirror]", "[mirror]\ndirectory = '.'", "needs a `command`"),
        ("cluster(east)", "cluster(north)", "there is no cluster"),
        ("cluster(east)", "remote(leader(bills-0))", "has no partition"),
        ("\"power-loss\"", "'controlled-shutdown'", "is not simulated for"),
        ("acks = \"all\"", "exit-after = '5s'", "a producer with"),
        ("emit.checkpoints.interval.seconds", "tasks.max", "no simulated property"),
        ("name = \"west\"", "name = 'west'\nbrokers = 1", "fewer brokers"),
    ] {
        let said = parse("test", "", &BACKLOG.replace(old, new)).expect_err(new).render(false, 400);
        assert!(said.contains(error), "{said}");
    }
}

#[test]
fn a_users_file_gives_one_flow_and_its_other_keys_are_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "clusters = east, west\neast->west.enabled = true\neast->west.offset.lag.max = 7\n\
                offset.lag.max = 9\n\
                west->east.offset.lag.max = 1\noffset.flush.interval.ms = 4\n\
                east->west.producer.max.request.size = 5\n";
    std::fs::write(&file, text).unwrap();
    let scenario =
        read(&CRASH.replace("[mirror]", &format!("[mirror]\nproperties = {:?}", file.path())));
    assert_eq!(scenario.variants[0].mirror.as_ref().unwrap().config().offset_lag_max, 7);
    // MirrorMaker ignores this key of the worker unless it has the target's prefix.
    let others = "not simulated: west->east.offset.lag.max, \
                  offset.flush.interval.ms (write `west.offset.flush.interval.ms`), \
                  east->west.producer.max.request.size (write `west.producer.max.request.size`)";
    assert!(scenario.notes[0].ends_with(others), "{:?}", scenario.notes);
}

/// The suite `kafka-mirror` checks the same claims with MirrorMaker itself.
#[test]
fn a_large_record_is_copied_only_with_a_larger_request_size() {
    let scenario = read(
        &include_str!("../../suites/kafka/mirror/large-records.toml")
            .replace("command =", "# command ="),
    );
    for (variant, missing) in [(0, 3), (1, 0)] {
        assert_eq!(
            checked(&scenario, variant).metrics.failover.expect("it has a mirror").missing,
            missing
        );
    }
}

#[test]
fn no_written_topic_is_silently_left_out_of_the_comparison() {
    // Each topic has the releases whose MirrorMaker copies it.
    let topics = [
        ("bills", "3.9 4.0"),
        ("a.internal", "4.0"),
        ("a-internal", "4.0"),
        ("a.replica", ""),
        ("west.a", ""),
    ];
    for (text, release, (topic, copied_by)) in
        itertools::iproduct!([CRASH, BACKLOG], ["3.9", "4.0"], topics)
    {
        let text = text.replace("[cluster]", &format!("[cluster]\nkafka = '{release}'"))
            + &format!(
                "[[topic]]\nname = '{topic}'\nreplication-factor = 1\n\
                 [[workload]]\nkind = 'produce'\ntopic = '{topic}'\nrecords = 1\nacks = 'all'"
            );
        let refusal = parse("test", "", &text).err().map(|error| error.render(false, 400));
        assert_eq!(
            refusal.is_none(),
            copied_by.contains(release),
            "{topic} with {release}: {refusal:?}"
        );
        assert!(refusal.is_none_or(|said| said.contains(&format!("does not copy `{topic}`"))));
    }
}

#[test]
fn a_loss_at_a_failover_is_a_part_of_the_records_written_to_the_source() {
    // The producer sends 50 records a second from 5 s on, and the source fails at 20 s.
    for records in [800, 1000, 1200] {
        let cut =
            "[[fault]]\nat = '19s'\ndo = 'partition'\ngroups = [['cluster(east)'], ['mirror']]\n";
        let (head, _) = BACKLOG.split_once("[expect]").expect("it has expectations");
        let text = head.replace("records = 700", &format!("records = {records}")) + cut;
        let report = checked(&read(&text), 1);
        let Failover { missing, written, written_to_source, .. } =
            report.metrics.failover.clone().unwrap();
        let of_source = written_to_source.expect("the target loses nothing");
        assert!((745..=751).contains(&of_source) && (records < 1000 || written > of_source));
        let harm = answer(&report, Language::English).harm.expect("records are lost");
        assert!(
            harm.contains(&format!("{missing} of {of_source} records written to east")),
            "{harm}"
        );
    }
}

#[test]
fn a_later_failover_does_not_change_why_a_record_is_missing() {
    let shipped = include_str!("../../../scenarios/mirror/mirror-behind-retention.toml");
    let time = regex::Regex::new(r"at [0-9.]+ s").unwrap();
    let deletion = "[[fault]]\nat = '12s'\ndo = 'delete-records'\ntarget = 'orders'\n";
    for (records, (variant, fault)) in itertools::iproduct!([200, 800], [(0, ""), (1, deletion)]) {
        let text = shipped.replace("records = 800", &format!("records = {records}")) + fault;
        let [without, with] = ["", "[[fault]]\nat = '80s'\ndo = 'failover'"].map(|failover| {
            answer(&checked(&read(&format!("{text}{failover}")), variant), Language::English)
                .cause
                .expect("it has a cause")
        });
        // With a failover, the target creates one more topic, which moves time zero by
        // milliseconds.
        assert_eq!(time.replace_all(&without, ""), time.replace_all(&with, ""), "{text}");
    }
}

#[test]
fn a_key_of_strimzis_resource_counts_only_in_its_own_connector() {
    let old = "clusters: [{alias: east}, {alias: west, config: {offset.flush.interval.ms: 7}}]\n  \
        mirrors:\n  - sourceCluster: east\n    targetCluster: west";
    let new = "target: {alias: west, config: {offset.flush.interval.ms: 7}}\n  \
        mirrors:\n  - source: {alias: east}";
    let (syncs, lag) = ("{config: {sync.group.offsets.enabled: true}}", "offset.lag.max: 3");
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = CRASH.replace("[mirror]", &format!("[mirror]\nproperties = {:?}", file.path()));
    for clusters in [old, new] {
        let with = |connectors: &str| {
            let resource = format!(
                "apiVersion: kafka.strimzi.io/v1\nkind: KafkaMirrorMaker2\nspec:\n  \
                 {clusters}\n    topicsPattern: 'ord\\w+'\n    {}",
                connectors.replace("; ", "\n    ")
            );
            std::fs::write(&file, resource).unwrap();
            parse("test", "", &text)
        };
        let config = |connectors: &str| {
            with(connectors).unwrap().variants[0].mirror.as_ref().unwrap().config()
        };
        let right = config(&format!(
            "sourceConnector: {{config: {{{lag}}}}}; checkpointConnector: {syncs}"
        ));
        assert_eq!((right.offset_lag_max, right.flush_interval.as_millis()), (3, 7));
        assert!(right.group_sync_interval.is_some());
        assert!(right.copies_topic("orders") && !right.copies_topic("bills"));
        let swapped = config(&format!(
            "sourceConnector: {syncs}; checkpointConnector: {{config: {{{lag}}}}}"
        ));
        assert_eq!((swapped.offset_lag_max, swapped.group_sync_interval), (100, None));
        assert_eq!(config("sourceConnector: {}").checkpoint_interval, None);
        for refused in [
            "checkpointConnector: {}",
            "sourceConnector: {state: stopped}",
            "sourceConnector: {config: {transforms: x}}",
            "sourceConnector: {config: {replication.policy.separator: _}}; checkpointConnector: {}",
        ] {
            assert!(with(refused).is_err(), "{refused}");
        }
        let scenario = with("sourceConnector: {config: {replication.factor: -1}}").unwrap();
        let (variant, mirror) =
            (&scenario.variants[0], scenario.variants[0].mirror.as_ref().unwrap());
        assert_eq!(
            mirror.target_variant(variant, &mirror.config()).topics[0].replication_factor,
            1
        );
        assert_eq!(checked(&scenario, 0).metrics.failover.expect("it has a mirror").missing, 0);
    }
}

#[test]
fn two_flows_that_keep_their_names_are_rejected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let policy =
        "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy";
    std::fs::write(&file, format!("east->west.enabled=true\nwest->east.enabled=true\n{policy}"))
        .unwrap();
    let text = CRASH.replace("[mirror]", &format!("[mirror]\nproperties = {:?}", file.path()));
    assert!(parse("test", "", &text).unwrap_err().render(false, 400).contains("in a circle"));
}

#[test]
fn no_spelling_of_a_key_that_selects_records_is_ignored() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = CRASH.replace("[mirror]", &format!("[mirror]\nproperties = {:?}", file.path()));
    for line in [
        "topics.blacklist=orders",
        "topics.exclude orders",
        "consumer.auto.offset.reset=latest",
        "transforms=x",
        "value.converter=x",
    ] {
        for (prefix, counts) in [("", true), ("east->west.", true), ("west->east.", false)] {
            std::fs::write(
                &file,
                format!("clusters east, west\neast->west.enabled=true\n{prefix}{line}"),
            )
            .unwrap();
            assert_eq!(parse("test", "", &text).is_err(), counts, "{prefix}{line}");
        }
    }
}

#[test]
fn copies_get_the_names_that_mirror_maker_gives_them_or_the_file_is_rejected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = CRASH.replace("[mirror]", &format!("[mirror]\nproperties = {:?}", file.path()));
    let cases = itertools::iproduct!(
        ["", "east->west."],
        ["Default", "Identity"],
        ["east", "", "a"],
        [".", "", "_"]
    );
    for (flow, policy, alias, separator) in cases {
        let lines = format!(
            "east->west.enabled=true\n\
             replication.policy.class=org.apache.kafka.connect.mirror.{policy}ReplicationPolicy\n\
             {flow}source.cluster.alias={alias}\n{flow}replication.policy.separator={separator}"
        );
        std::fs::write(&file, &lines).unwrap();
        let prefix =
            if policy == "Identity" { String::new() } else { format!("{alias}{separator}") };
        let expected = (alias == "east" || prefix.is_empty()).then(|| prefix + "orders");
        let mirror = parse("test", "", &text).ok().and_then(|it| it.variants[0].mirror.clone());
        assert_eq!(mirror.map(|it| it.config().copy_of("orders")), expected, "{lines}");
    }
}

#[test]
fn no_claim_holds_for_a_load_that_one_window_in_each_round_trip_cannot_carry() {
    let (unclaimed, claims) = BACKLOG.split_once("[expect").expect("it has claims");
    for (latency_ms, partitions, producers, percent) in
        itertools::iproduct!([10, 75], [1, 3, 9], [1, 4], [80, 120])
    {
        let capacity = 90_000 * partitions.min(3) * 1000 / (2 * latency_ms);
        let bytes = capacity * percent / 100 / (producers * 50);
        let producer = format!(
            "[[workload]]\nkind = 'produce'\ntopic = 'bills'\nacks = 1\n\
             records = 900\nrate = 50\nvalue-bytes = {bytes}\n"
        );
        let text = unclaimed.replace("40ms", &format!("{latency_ms}ms"))
            + &format!(
                "[[topic]]\nname = 'bills'\nreplication-factor = 3\npartitions = {partitions}\n"
            )
            + &producer.repeat(producers);
        assert_eq!(
            read(&text).notes.iter().any(|note| note.contains("TCP's window")),
            percent > 100,
            "{text}"
        );
        assert_eq!(
            parse("test", "", &format!("{text}[expect{claims}")).is_err(),
            percent > 100,
            "{text}"
        );
    }
}

#[test]
fn a_burst_counts_against_the_window_only_until_the_mirror_has_copied_it() {
    // 10 MB need 9 s at 90 kB in each round trip of 80 ms.
    let is_refused = |burst_at: u32, when: &str| {
        let text = format!(
            "# A claim.\n[cluster]\nname = 'east'\n[remote]\nname = 'west'\n\
             [mirror]\nlatency = '40ms'\n[[topic]]\nname = 'bills'\nreplication-factor = 3\n\
             [[workload]]\nkind = 'produce'\ntopic = 'bills'\nacks = 1\nrecords = 1000\n\
             rate = 1000\nvalue-bytes = 10000\nstart = '{burst_at}s'\n\
             [[fault]]\n{when}\ndo = 'power-loss'\ntarget = 'cluster(east)'\n\
             [[fault]]\nat = '120s'\ndo = 'failover'\n\
             [expect]\n'*' = {{ lost = 0 }}\n"
        );
        let error = parse("test", "", &text).err().map(|it| it.render(false, 999));
        error.inspect(|it| assert!(it.contains("TCP's window"), "{it}")).is_some()
    };
    let bursts = [0, 85, 95, 99, 115];
    assert_eq!(bursts.map(|at| is_refused(at, "at = '100s'")), [false, false, true, true, false]);
    assert!(is_refused(85, "at = '80s..100s'"));
    assert!(is_refused(0, "when = 'acked(bills) >= 900'"));
    // The mirror may have been held up, and the source may have returned after its first failure.
    let outage = "at = '5s'\ndo = 'isolate'\ntarget = 'mirror'\nfor = '90s'";
    assert!(is_refused(10, &format!("{outage}\n[[fault]]\nat = '100s'")));
    let east = |at, action| format!("at = '{at}'\ndo = '{action}'\ntarget = 'cluster(east)'");
    let (crash, restart) = (east("1s", "crash"), east("3s", "restart"));
    assert!(is_refused(99, &format!("{crash}\n[[fault]]\n{restart}\n[[fault]]\nat = '100s'")));
}

#[test]
fn the_library_counts_on_the_target_after_a_failover() {
    let cut = "'failover'\n[[fault]]\nat = '18s'\ndo = 'isolate'\ntarget = 'mirror'";
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&file, BACKLOG.replace("\"failover\"", cut).replace("power-loss", "crash"))
        .unwrap();
    let scenario = faultline_sim::Scenario::load(file.path()).unwrap();
    let run = scenario.variant("mirror.sync.group.offsets.enabled=true").unwrap().run();
    assert!(
        run.lost() >= 50
            && run.metric_named("lost").ok() == Some(run.lost())
            && run.metric_named("stall").is_err(),
        "{run}"
    );
}
