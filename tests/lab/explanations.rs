//! Every lost record of every shipped scenario is explained, and the explanation holds against what the trace itself
//! says: the decisive event, who held the record then, and the event behind every sentence.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex};

use faultline_config::MetadataVersion;
use faultline_fuzz::shrink::unexcused;
use faultline_fuzz::{Profile, campaign};
use faultline_judge::check::Anomaly;
use faultline_judge::{Cause, Finding, Ruling, RunOutcome, examine};
use faultline_protocol::BrokerId;
use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::observe::{BatchInfo, ControllerEvent, LogEvent, Observation, ReplicaEvent};
use faultline_report::RunReport;
use faultline_report::explain::{self, Explanation, Sentence, Wanted};
use faultline_runner::run::run_one;
use faultline_scenario::{Scenario, find_files, load};
use faultline_testkit::{is_long, sweep};
use faultline_trace::{Line, TraceEvent, TraceKind};
use regex::Regex;

fn shipped() -> Vec<Scenario> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let files = find_files(&[dir]).expect("scenarios/ holds scenarios");
    files.iter().map(|file| load(file).unwrap_or_else(|e| panic!("{}", e.render(false, 120)))).collect()
}

fn explained(scenario: &Scenario, variant: usize, outcome: &RunOutcome, wanted: &Wanted) -> Vec<Explanation> {
    explain::explain(&scenario.variants[variant], outcome, wanted).expect("nothing in particular is asked for")
}

fn why(explanation: &Explanation) -> String {
    explanation.reasons.iter().map(|reason| reason.text.as_str()).collect::<Vec<_>>().join(" ")
}

/// Every record that a finding calls lost is in the count that its ruling demands, and no ruling is worse than the
/// report's.
fn assert_counts_agree(report: &RunReport, place: &str) {
    let unseen = || report.findings.iter().filter(|finding| finding.rule == Anomaly::Unseen.into());
    let ruled = |causes: &[Cause]| -> u64 {
        let has_cause = |finding: &&Finding| finding.ruling.cause().is_some_and(|cause| causes.contains(&cause));
        unseen().filter(has_cause).map(|finding| finding.count).sum()
    };
    let (compacted, deleted) = (ruled(&[Cause::Compacted]), ruled(&[Cause::Expired, Cause::TopicDeleted]));
    let destroyed = report.metric("unseen") - deleted;
    let place = format!("{place}: {:?} beside {:?}", report.counts, unseen().collect::<Vec<_>>());
    // The counts may be higher, because they include records that a consumer read before they were gone.
    assert!(compacted <= report.counts.compacted && deleted <= report.counts.deleted, "{place}");
    assert!(destroyed <= report.destroyed(), "{place}");
    let losses = report.findings.iter().filter(|finding| finding.rule.is_loss());
    let worst = losses.filter_map(|finding| finding.ruling.severity()).max();
    assert!(worst <= report.loss.as_ref().and_then(Ruling::severity), "{place}");
    let worst = report.findings.iter().filter_map(|finding| finding.ruling.severity()).max();
    assert!(
        worst <= report.accounts.first().and_then(|account| account.told.severity()),
        "the worst account leads: {place}"
    );
}

/// For each kind of sentence, what the line of its event must say. `$1` is the first group of the sentence's pattern.
const SHOWN_BY: &[(&str, &str)] = &[
    (r"^Fault (\d+) rejected \d+ requests? of (\S+) with", r"$2 .*by fault $1: [A-Z_]+ for its"),
    // Losses
    (r"^Cause: the controller (?:had )?elected (broker-\d+)", "leader $1 in epoch"),
    (r"^(?:Cause:|At \S+) (broker-\d+) lost (?:power|its disk)", "$1 (lost power|stopped|loaded|leads|follows)"),
    (r"^(?:Cause:|At \S+) (broker-\d+) truncated its log from (\d+)", r"$1 truncated \S+ from $2 "),
    (r"^(?:Cause:|At \S+) (broker-\d+) deleted (?:its log|offset)", "$1 moved the log start"),
    (r"^(?:Cause:|At \S+) (broker-\d+) compacted", "$1 compacted"),
    (r"^(?:Cause:|At \S+) (broker-\d+) (?:came back|dropped)", "$1 (loaded|leads|follows)"),
    (r"^Cause: the topic was deleted", "deleted .* with its topic"),
    (r"^The record was sent .* in the past", r"log start .*\(retention.ms\)"),
    (
        r"^(When the leader acknowledged it|acks=all waits only|The topic has only one replica)",
        r"broker-\d+ acknowledged",
    ),
    (r"^Cause: a marker aborted", "aborted the transaction"),
    (r"^Cause: the controller elected no leader", "no leader|forgot who is eligible"),
    (r"^Cause: the high watermark stayed at (\d+)", r"high watermark of \S+ to $1 as leader"),
    (r"^Cause: the final reader stopped", "final-reader cannot read on"),
    (r"^Cause: (broker-\d+) acknowledged it with(?: offset|out having)", "asked $1 to append"),
    (r"^Cause: (broker-\d+) (?:was down|stopped before)", "$1 (stopped|lost power|log directory)"),
    (r"^Cause: (broker-\d+) rejected its next produce request with (\w+)", "$1 refused to append .* $2"),
    // Anomalies
    // A batch that was too large is split, and each part is a new batch with a first attempt.
    (r"^Cause: (\S+) retried .* after MESSAGE_TOO_LARGE", r"$1 asked broker-\d+ to append"),
    (r"^Cause: (\S+) retried ", r"$1 asked broker-\d+ to append .* attempt"),
    (r"^Cause: .* both sends were committed", " sent .* to "),
    (r"^Cause: (\S+) reported a certain error", "$1 failed to send"),
    (
        r"^(\S+) (?:got OFFSET_OUT_OF_RANGE|detected the truncation), and moved to offset (\d+)",
        r"$1 moved its position .* to $2 ",
    ),
    (r"^Cause: a deposed leader lacked position (\d+)", "from $1 to .*deposed leader"),
    (r"^Cause: \S+ read from the follower (broker-\d+)", "$1 moved the log start"),
    (r"^Cause: the log of (broker-\d+) no longer reached", "$1 (truncated|loaded)"),
    // Producers' waits and errors
    (r"^For \S+ (?:the partition|\S+) had no leader", "no leader|forgot who is eligible"),
    (r"^For \S+ the leader, (broker-\d+), was down", "$1 (stopped|lost power|log directory)"),
    (r"^The controller waits \S+ for a heartbeat of (broker-\d+)", " fenced $1 "),
    (r"^Only the active controller .* and (\S+) became active", "$1 (became the active controller|started)"),
    (r"^For \S+ the ISR was \[(.*)\] of", r"ISR \[$1\] of|forgot who is eligible"),
    (r"^For \S+ (broker-\d+) had .*The last to confirm", "$1 moved the high watermark"),
    (r"^For \S+ (broker-\d+) had (?:appended )?the batch", "$1 appended to .* as leader"),
    (r"^A follower leaves the ISR", "committed .* ISR"),
    (r"^For \S+ (\S+) waited for a response from (broker-\d+)", "$1 asked $2 to append"),
    (r"^It waits \S+ before it retries", "will retry .* REQUEST_TIMED_OUT"),
    (r"^It had sent no record for|^For \S+ it queued in", "got .* acknowledged"),
    (r"^(?:For \S+ )?(broker-\d+) (?:had been|was) the leader", "leader $1 in epoch|forgot who is eligible"),
    (r"^For \S+ (\S+) retried. It got (\w+)", "$1 will retry .* $2"),
    (r"^For \S+ (\S+) waited retry.backoff.ms", "$1 will retry"),
    (r"^(broker-\d+) had got a new address", "started on .*$1"),
    (r"^A log directory of (broker-\d+) had failed", "$1 log directory .* failed"),
    (r"^(broker-\d+) stopped at", "$1 (stopped|lost power|shut down)"),
    (r"^After an unclean stop, (broker-\d+) needed", "$1 began to recover"),
    (r"^Cause: (__\w+) could not be created", "could not create $1"),
    (r"^A group's coordinator is the leader", "could not create __consumer_offsets"),
    (
        r"^(send\(\)|The (producer stops|producer had no retry|program ended|group coordinator rej|request did not|coordinator no longer|broker knew|record is larger|batch is larger|record's timestamp|leader had fewer|leader's validation)|Its only attempt|The producer's buffer)",
        "failed to send|does not know what became",
    ),
    // Transactions
    (r"^(?:Cause: the|The) transaction (?:was|for offset \d+ was) (commit|abort)", "decided to $1"),
    (r"^Cause: the coordinator committed the transaction", "decided to commit"),
    (r"^Cause: (the previous transaction|\S+ decided the transaction)|cannot begin its next transaction", "decided to"),
    (r"^Cause: (broker-\d+) wrote the marker", "$1 .* with the marker"),
    (
        r"^(The last stable offset|No marker follows|Cause: \S+ appended a batch of)|a transaction was open",
        "appended to .* sequences",
    ),
    (r"^(\S+) started with the same transactional.id", "$1 is process"),
    // Groups
    (r"^Cause: (\S+) committed a later offset", "$1 committed"),
    (r"^(\S+) (?:had committed \d+|committed its transaction later)|^The group had committed", r" committed \d+ for"),
    (r"^Cause: \S+ still had the record in work, so (\S+) began at offset (\d+)", "$1 began at offset $2 "),
    (r"^The client .* commits ", " committed "),
    (r"^The client .* does not detect", " processed "),
    (r"^Cause: (broker-\d+) began to lead with a shorter log", "$1 leads"),
    (r"^Cause: an operator reset the group to offset (\d+)", "to offset $1 of"),
    (r"^The session of (\S+) had ended", "because $1 sent no heartbeat"),
    (r"^Cause: (\S+) could not process the record in (\d+) attempts", r"$1 could not process .*\(attempt $2\)"),
    (
        r"^Cause: (\S+) could not process the record, and (skipped|moved it to the \w+)",
        "$1 could not process .* and $2",
    ),
    (r"^Cause: the application failed .* at offset (\d+)", "could not process .* offset $1 "),
    (r"waited in the retry topic", "moved it to the retry topic"),
    (r"^The last checkpoint of (\S+)", "$1 committed"),
    (r"^(?:Cause: the|The) application of (\S+) (?:sent .*|then called .*) again", r"$1 called send\(\) again"),
    (r"^The application of (\S+) ignores", "$1 (failed to send|does not know what became)"),
    (r"^(\S+) ended at", "$1 (.*ended|stopped|lost power)"),
    (r"max.poll.interval.ms", "max.poll.interval.ms"),
    (r"^A commit of (\S+) ended with (\w+)", "$1 .*$2"),
    (r"^The group was slower", " processed "),
    (r"^Cause: the log has them in order", " processed "),
    (r"^Cause: the coordinator deleted the group's commit", "removed the expired commit"),
    (r"^(?:Cause: )?(\S+) found no committed offset", "$1 began at .*auto.offset.reset"),
    (r"^Cause: .* so (\S+) began at offset (\d+)", "$1 .*offset $2 "),
    (r"^Cause: (\S+) got the old committed offset (\d+)", "$1 .*offset $2 "),
    (r"^The first transaction was not|^Cause: the member went back", "offset|position"),
    (
        r"^Cause: (?:the application of )?(\S+) (?:called seek|sought|began after|reset its position)",
        "$1 .*(offset|position)",
    ),
    (
        r"^Cause: the record left the log",
        "truncated|log start|compacted|lost power|loaded|committed|deleted|stopped|follows|leads",
    ),
    (
        r"^Cause: (the records have|.* went to two partitions)|partitions. It got|had not committed the record's|not yet acknowledged",
        " sent .* to ",
    ),
    (r"^Cause: the topic got more partitions", r"fault \d+ started"),
    (r"^For \S+ no member of the group was running|still belonged to a member", "ended|acknowledged| sent "),
    (r"^For \S+ no member found", "coordinator"),
    (r"^For \S+ the group's coordinator, (broker-\d+), was down", "$1 (stopped|lost power)"),
    (r"had no owner during|can rejoin only in poll", "began a rebalance"),
    (r"^The coordinator waited for a member", "removed a member"),
    (r"was busy processing|^For \S+ \S+ owned ", " owns "),
    (r"had paused", "paused"),
    (r"the process that owned \S+ was paused", r"fault \d+ started"),
    (r"^The log still had offsets", "moved its position"),
    (
        r"^Cause: the tombstone of the key|^A consumer that has an earlier value",
        "compacted|log start|truncated|lost power",
    ),
    (r"^A tombstone of the key .* is among the lost records", ""),
    (r"had stopped reading", "cannot read on"),
    (r"the high watermark had not passed", "acknowledged| sent "),
    // These say what is not known, or hold for the whole story. So any of its events will do.
    (r"not known|he trace (does not )?shows?", ""),
    // The judge's own tests check the event that allows some damage.
    (r"^(Expected with|Caused by the operator|A known defect of Kafka|Rule broken)", ""),
];

/// Every sentence is of a known kind, and the event that it points at says what the sentence claims.
fn assert_sentences_have_events(trace: &[TraceEvent], story: &Explanation, place: &str) {
    static PATTERNS: LazyLock<Vec<Regex>> =
        LazyLock::new(|| SHOWN_BY.iter().map(|(sentence, _)| Regex::new(sentence).expect("it is valid")).collect());
    assert!((1..=trace.len()).contains(&story.event), "{place}: {}", story.summary);
    for Sentence { event, text } in &story.reasons {
        let found =
            PATTERNS.iter().zip(SHOWN_BY).find_map(|(pattern, (_, shown))| Some((pattern.captures(text)?, shown)));
        let (groups, shown) = found.unwrap_or_else(|| panic!("{place}: no event is known for: {text}"));
        let group = |nth: usize| groups.get(nth).map_or("", |group| group.as_str());
        let (shown, line) =
            (shown.replace("$1", group(1)).replace("$2", group(2)), Line(&trace[event - 1]).to_string());
        assert!(Regex::new(&shown).expect("it is valid").is_match(&line), "{place}: {text} But its event is: {line}");
    }
}

/// `run`, `fuzz`, `shrink` and `explain` name the same broken rules.
fn assert_one_ruling(
    report: &RunReport,
    (scenario, variant): (&Scenario, usize),
    outcome: &RunOutcome,
    explanations: &[Explanation],
    place: &str,
) {
    assert_counts_agree(report, place);
    for story in explanations {
        assert_sentences_have_events(outcome.trace.kept(), story, place);
    }
    let failure = examine(outcome);
    let alone = Scenario { variants: vec![scenario.variants[variant].clone()], ..scenario.clone() };
    assert_eq!(unexcused(&alone, outcome), failure, "{place}: fuzz and shrink");
    let bugs = report.findings.iter().filter(|finding| finding.ruling.is_bug());
    let by_run: BTreeSet<&str> = bugs.map(|finding| finding.rule.name()).collect();
    let by_fuzz = failure.iter().flat_map(|failure| failure.broken.keys().map(String::as_str)).collect();
    assert_eq!(by_run, by_fuzz, "{place}: run and fuzz");
    let bugs = explanations.iter().filter(|explanation| explanation.is_bug());
    let by_explain: BTreeSet<&str> =
        bugs.flat_map(|bug| std::iter::once(&bug.kind).chain(&bug.also).map(|kind| kind.name())).collect();
    // It tells one story under one of its names; `lost` is the report's count and no rule.
    let is_named = |rule: &str| rule == "lost" || by_run.contains(rule);
    assert!(by_explain.iter().all(|rule| is_named(rule)), "{place}: run says {by_run:?}, explain {by_explain:?}");
    assert_eq!(by_run.is_empty(), by_explain.is_empty(), "{place}: run says {by_run:?}, explain {by_explain:?}");
}

#[test]
fn all_commands_share_one_ruling_on_what_the_fuzzer_draws() {
    let seeds = if is_long() { 1_000 } else { sweep(2, 100) };
    let next = AtomicU64::new(1);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed > seeds {
                        break;
                    }
                    // Every other one with something to rule on that is a bug.
                    let defects = if seed.is_multiple_of(2) {
                        Defects::NONE.with(Defect::HwFromLeaderLogEnd)
                    } else {
                        Defects::NONE
                    };
                    let scenario = campaign::scenario(Profile::All, defects, seed);
                    let outcome = run_one(&scenario, 0, seed);
                    let explanations = explained(&scenario, 0, &outcome, &Wanted::All);
                    let report = RunReport::of(&scenario, 0, &outcome);
                    assert_one_ruling(&report, (&scenario, 0), &outcome, &explanations, &format!("seed {seed}"));
                }
            });
        }
    });
}

#[test]
fn all_commands_share_one_ruling_on_the_shipped_scenarios() {
    for scenario in looked_at() {
        for (variant, point) in scenario.variants.iter().enumerate() {
            let outcome = run_one(&scenario, variant, scenario.seed);
            let explanations = explained(&scenario, variant, &outcome, &Wanted::All);
            let report = RunReport::of(&scenario, variant, &outcome);
            let place = format!("{}, {}", scenario.name, point.label());
            assert_one_ruling(&report, (&scenario, variant), &outcome, &explanations, &place);
        }
    }
}

#[test]
fn the_stories_of_applications_have_their_events() {
    let is_meant = |it: &&Scenario| it.file.contains("scenarios/applications/") || it.name.starts_with("poison-");
    for scenario in shipped().iter().filter(is_meant) {
        check(scenario, scenario.seed);
    }
}

#[test]
fn a_known_defect_fails_a_scenario_that_does_not_name_it() {
    let mut scenario = shipped().into_iter().find(|it| it.name == "lost-revocation").expect("it is shipped");
    let report = |scenario: &Scenario, at| RunReport::of(scenario, at, &run_one(scenario, at, scenario.seed));
    let is_known = |report: &RunReport| report.findings.iter().any(|finding| finding.page.is_some());
    let at = (0..scenario.variants.len()).find(|at| is_known(&report(&scenario, *at))).expect("a variant shows it");
    assert_eq!(report(&scenario, at).problems, [""; 0]);
    scenario.variants[at].expect.clear();
    let unnamed = report(&scenario, at);
    assert!(unnamed.headline().starts_with("known defect: ") && unnamed.headline().contains("owned-twice"));
    assert!(unnamed.problems[0].ends_with("See `faultline help lost-revocation.md`"), "{:?}", unnamed.problems);
    assert_eq!(examine(&run_one(&scenario, at, scenario.seed)), None, "a campaign does not fail for it");
}

/// All shipped scenarios in a long sweep, and otherwise some that lose records.
fn looked_at() -> Vec<Scenario> {
    shipped()
        .into_iter()
        .filter(|s| is_long() || STORIES[..sweep(2, STORIES.len())].contains(&s.name.as_str()))
        .collect()
}

/// What every run of one scenario under one seed must satisfy.
fn check(scenario: &Scenario, seed: u64) {
    let outcomes: Vec<RunOutcome> = (0..scenario.variants.len()).map(|v| run_one(scenario, v, seed)).collect();
    for (variant, outcome) in outcomes.iter().enumerate() {
        let place = format!("{}, {}, seed {seed}", scenario.name, scenario.variants[variant].label());
        let explanations = explained(scenario, variant, outcome, &Wanted::All);
        let losses: Vec<&Explanation> = explanations.iter().filter(|explanation| explanation.kind.is_loss()).collect();
        let report = RunReport::of(scenario, variant, outcome);
        assert_one_ruling(&report, (scenario, variant), outcome, &explanations, &place);
        let told: u64 = losses.iter().map(|loss| loss.same_fate.records).sum();
        let gone = report.counts.lost + report.counts.compacted;
        assert_eq!(told, gone, "{place}: every acknowledged record that is gone is explained");
        for loss in losses {
            let place = format!("{place}: {}", loss.title());
            // An older metadata.version has the defect `no-broker-epoch-in-isr` without naming it.
            let cluster = &scenario.variants[variant].cluster;
            if cluster.defects.is_empty() && cluster.config.metadata_version >= MetadataVersion::REPLICA_EPOCHS {
                assert!(!loss.is_bug(), "{place}: no defect is switched on: {}", why(loss));
            }
            check_decision(outcome.trace.kept(), loss, &place);
        }
        for explanation in &explanations {
            let events: Vec<usize> = explanation.timeline.iter().map(|moment| moment.event).collect();
            assert!(events.is_sorted(), "{place}: {}: a time line goes forward", explanation.title());
            assert!(events.len() <= 22 && !events.is_empty(), "{place}: {}: a slice", explanation.title());
        }
    }
}

fn check_decision(trace: &[TraceEvent], loss: &Explanation, place: &str) {
    // The trace has batches. If compaction keeps a part of one, it does not say which cleaning removed which record.
    if loss.kind.name() == "compacted" && loss.holders.is_none() {
        return;
    }
    // In these, a record is in a log and is not read: it returns after its deletion, or the partition has two leaders.
    // No story tells that yet, so it must say that it does not know.
    if ["deleted-records-return,", "response-before-fsync,"].iter().any(|name| place.starts_with(name))
        && loss.decisive_event().is_none()
    {
        return assert!(why(loss).contains("The cause is not known"), "{place}: {}", why(loss));
    }
    let decisive = loss.decisive_event().unwrap_or_else(|| panic!("{place}: has a decisive event"));
    let event = &trace[decisive - 1];
    let moment = loss.timeline.iter().find(|moment| moment.decisive).expect("just found");
    assert_eq!(*moment.machine, *event.machine, "{place}: the decisive event is in the trace");
    if let TraceKind::BatchSent { crc, .. } = &event.what {
        let appends_it = |event: &TraceEvent| match &event.what {
            TraceKind::Observed(Observation::Log(_, LogEvent::Appended { batches, .. })) => {
                batches.iter().any(|batch| batch.crc == *crc)
            }
            _ => false,
        };
        return assert!(!trace.iter().any(appends_it), "{place}: a send decides only if nobody appended it");
    }
    let blocks_readers = matches!(
        &event.what,
        TraceKind::ReadFailed { .. }
            | TraceKind::Observed(
                Observation::Replica(_, ReplicaEvent::HighWatermark { .. })
                    | Observation::Controller(
                        ControllerEvent::ElrCleared { .. }
                            | ControllerEvent::PartitionChanged { leader: BrokerId::NONE, .. }
                    )
            )
    );
    let is_unread = loss.ruling == Some(Ruling::Unknown) && loss.holders.is_none();
    let decides = matches!(
        &event.what,
        TraceKind::Observed(
            Observation::Controller(
                ControllerEvent::PartitionChanged { .. } | ControllerEvent::PartitionDeleted { .. }
            ) | Observation::Log(_, LogEvent::Truncated { .. })
                | Observation::Log(_, LogEvent::Loaded { .. })
                | Observation::Log(_, LogEvent::StartMoved { .. })
                | Observation::Log(_, LogEvent::Compacted { .. })
                | Observation::Replica(_, ReplicaEvent::BecameLeader { .. })
                | Observation::Replica(_, ReplicaEvent::BecameFollower { .. })
        ) | TraceKind::Stopped { .. }
    );
    assert!(if is_unread { blocks_readers } else { decides }, "{place}: {:?} decides nothing", event.what);
    let offset = loss.offset.unwrap_or_else(|| panic!("{place}: a lost record was acknowledged at an offset"));
    let batch = loss.timeline.iter().find_map(|moment| match &trace[moment.event - 1].what {
        TraceKind::Observed(Observation::Log(partition, LogEvent::Appended { as_leader: true, batches, .. }))
            if partition.to_string() == loss.partition =>
        {
            batches.iter().find(|b| b.base_offset.0 <= offset && offset <= b.last_offset.0)
        }
        _ => None,
    });
    let batch = batch.unwrap_or_else(|| panic!("{place}: its append is in the slice"));
    if is_unread {
        let holders = holders(trace, trace.len(), &loss.partition, (batch, offset));
        return assert!(!holders.is_empty(), "{place}: it is said to be still there");
    }
    // An election is explained with what was before it, the loss of a copy with what was left.
    let is_election =
        matches!(event.what, TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged { .. })));
    let until = if is_election { decisive - 1 } else { decisive };
    let holders = holders(trace, until, &loss.partition, (batch, offset));
    assert_eq!(loss.holders.as_deref(), Some(holders.as_slice()), "{place}: who held it");
}

/// Who holds the record at `offset` of `batch` after the first `until` events, by replaying every log. A machine
/// without power holds what it will come back with.
fn holders(trace: &[TraceEvent], until: usize, partition: &str, (batch, offset): (&BatchInfo, i64)) -> Vec<i32> {
    let mut starts: BTreeMap<&str, i64> = BTreeMap::new();
    let mut logs: BTreeMap<&str, BTreeMap<i64, BatchInfo>> = BTreeMap::new();
    let mut dark: BTreeSet<&str> = BTreeSet::new();
    for event in &trace[..until] {
        let machine = &*event.machine;
        match &event.what {
            TraceKind::Stopped { power_lost: true } => {
                dark.insert(machine);
            }
            TraceKind::Observed(Observation::Log(p, LogEvent::Loaded { batches, log_start, .. }))
                if p.to_string() == partition =>
            {
                starts.insert(machine, log_start.0);
                dark.remove(machine);
                logs.insert(machine, batches.iter().map(|b| (b.base_offset.0, *b)).collect());
            }
            TraceKind::Observed(Observation::Log(p, LogEvent::Appended { batches, .. }))
                if p.to_string() == partition =>
            {
                logs.entry(machine).or_default().extend(batches.iter().map(|b| (b.base_offset.0, *b)));
            }
            TraceKind::Observed(Observation::Log(p, LogEvent::Truncated { to, .. })) if p.to_string() == partition => {
                logs.entry(machine).or_default().retain(|_, b| b.last_offset < *to);
            }
            TraceKind::Observed(Observation::Log(p, LogEvent::StartMoved { to, .. })) if p.to_string() == partition => {
                starts.insert(machine, to.0);
                logs.entry(machine).or_default().retain(|_, b| b.last_offset >= *to);
            }
            // What a rewritten batch covers is still there, though under another CRC.
            TraceKind::Observed(Observation::Log(p, LogEvent::Compacted { from, to, batches, .. }))
                if p.to_string() == partition =>
            {
                let covers = |old: &BatchInfo| {
                    batches.iter().any(|new| new.base_offset <= old.base_offset && old.last_offset <= new.last_offset)
                };
                let log = logs.entry(machine).or_default();
                log.retain(|_, b| b.last_offset < *from || b.base_offset >= *to || covers(b));
            }
            // A replica that begins with less than it had has another disk.
            TraceKind::Observed(
                Observation::Replica(p, ReplicaEvent::BecameLeader { log_end, .. })
                | Observation::Replica(p, ReplicaEvent::BecameFollower { log_end, .. }),
            ) if p.to_string() == partition => {
                logs.entry(machine).or_default().retain(|_, b| b.last_offset < *log_end);
            }
            _ => {}
        }
    }
    let comes_back = |machine: &str| {
        trace[until..].iter().find_map(|event| match &event.what {
            TraceKind::Observed(Observation::Log(p, LogEvent::Loaded { batches, .. }))
                if *event.machine == *machine && p.to_string() == partition =>
            {
                Some(batches.contains(batch))
            }
            _ => None,
        })
    };
    let holds = |(machine, log): (&&str, &BTreeMap<i64, BatchInfo>)| {
        let kept = !dark.contains(machine) || comes_back(machine).unwrap_or(false);
        let id = machine.strip_prefix("broker-").and_then(|id| id.parse::<i32>().ok());
        id.filter(|_| {
            kept && starts.get(machine).is_none_or(|start| *start <= offset)
                && log.get(&batch.base_offset.0) == Some(batch)
        })
    };
    logs.iter().filter_map(holds).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "a sweep, which `cargo xtask test sweeps` runs")]
fn every_lost_record_has_an_explanation_that_the_trace_confirms() {
    let scenarios = looked_at();
    let seeds = if is_long() { 4 } else { 1 };
    let work: Vec<(&Scenario, u64)> = scenarios.iter().flat_map(|s| (1..=seeds).map(move |seed| (s, seed))).collect();
    let (next, wrong) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let Some((scenario, seed)) = work.get(next.fetch_add(1, Ordering::Relaxed)) {
                    // All that is wrong at once: a run takes a while.
                    if let Err(why) = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| check(scenario, *seed)))
                    {
                        wrong.lock().expect("no panic").push(why.downcast::<String>());
                    }
                }
            });
        }
    });
    let wrong = wrong.into_inner().expect("no panic");
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Scenarios whose stories are kept as text: one for each way to lose, and a defect.
const STORIES: [&str; 8] = [
    "leader-power-loss",
    "planned-leader-change",
    "min-isr-1",
    "isolated-leader",
    "last-replica-power-loss",
    "power-loss-everywhere",
    "truncate-to-high-watermark",
    "unclean-election",
];

#[test]
fn the_stories_of_the_scenarios_that_lose() {
    let told: Vec<Scenario> = shipped().into_iter().filter(|s| STORIES.contains(&s.name.as_str())).collect();
    assert_eq!(told.len(), STORIES.len(), "a scenario has another name");
    for scenario in told.into_iter().take(sweep(2, usize::MAX)) {
        let mut text = String::new();
        for variant in 0..scenario.variants.len() {
            let outcome = run_one(&scenario, variant, scenario.seed);
            let explanations = explained(&scenario, variant, &outcome, &Wanted::First);
            text += &format!("── {} ──\n\n", scenario.variants[variant].label());
            text += &explain::human(&explanations, false, 110);
        }
        insta::assert_snapshot!(scenario.name.clone(), text);
    }
}

#[test]
fn a_transaction_is_told_with_who_ended_it_and_who_waited() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/transactions/abandoned-transaction.toml");
    let scenario = load(&file).unwrap_or_else(|e| panic!("{}", e.render(false, 120)));
    let outcome = run_one(&scenario, 0, 1);
    let wanted = |id: &str| Wanted::Transaction { id: id.to_owned(), epoch: None };
    let told = explained(&scenario, 0, &outcome, &wanted("job-1"));
    let [told] = &told[..] else { panic!("one transaction: {told:?}") };
    let reason = "was aborted, because it was open for longer than transaction.timeout.ms";
    assert!(told.summary.contains(reason), "{}", told.summary);
    assert!(why(told).contains("consumer-1 could not read further meanwhile"), "{}", why(told));
    let decided = told.timeline.iter().find(|moment| moment.decisive).expect("somebody ended it");
    assert!(decided.text.starts_with("decided to abort"), "{}", decided.text);
    let unknown = explain::explain(&scenario.variants[0], &outcome, &wanted("job-2"));
    assert_eq!(unknown.unwrap_err().to_string(), "there was no transaction of job-2; the run has job-1");
}

#[test]
fn a_cause_names_what_happened() {
    let scenarios = shipped();
    for (name, kind, cause) in [
        ("corrupt-time-index", "lost-write", "broker-1 deleted its log below offset"),
        ("abandoned-transaction", "aborted-read", "the transaction was aborted"),
        ("cleaned-segment-grows", "compacted", "compaction removes a record"),
        ("full-producer-buffer", "unavailable", "producer-1 waited for a response"),
    ] {
        let scenario = scenarios.iter().find(|scenario| scenario.name == name).expect("it is shipped");
        let of_variant = |at| explained(scenario, at, &run_one(scenario, at, scenario.seed), &Wanted::All);
        let mut all = (0..scenario.variants.len()).flat_map(of_variant);
        assert!(all.any(|told| told.kind.name() == kind && why(&told).contains(cause)), "{name}: {cause}");
    }
}

/// The report on one variant of a shipped scenario, and the first explanation of each kind.
fn told_of(name: &str, variant: usize) -> (RunReport, Vec<Explanation>) {
    let scenario = shipped().into_iter().find(|scenario| scenario.name == name).expect("it is shipped");
    let outcome = run_one(&scenario, variant, scenario.seed);
    let report = RunReport::of(&scenario, variant, &outcome);
    let explanations = explained(&scenario, variant, &outcome, &Wanted::First);
    assert_one_ruling(&report, (&scenario, variant), &outcome, &explanations, name);
    (report, explanations)
}

#[test]
fn the_stories_of_transactions_that_end_badly() {
    let stories = [
        ("removed-member-commits", 1, "100 records repeated (a bug)"),
        ("late-commit-request", 0, "aborted-read failed (no bug)"),
        ("unverified-batch", 1, "unreadable failed (no bug)"),
        ("late-verification", 1, "stuck-consumer failed (a bug)"),
        ("repeated-marker", 1, "stuck-transaction failed (a bug)"),
        ("marker-for-old-leader", 1, "stuck-transaction failed (a bug)"),
        ("forgotten-after-commit", 1, "producer-forgotten failed (a bug)"),
        ("offsets-of-next-transaction", 1, "skipped (a bug)"),
    ];
    for (name, variant, headline) in stories.into_iter().take(sweep(2, usize::MAX)) {
        let (report, mut explanations) = told_of(name, variant);
        assert!(report.headline().contains(headline), "{name}: {}", report.headline());
        let mut kinds = BTreeSet::new();
        explanations.retain(|told| told.kind.name() != "poll-skip" && kinds.insert(told.kind));
        let account = &report.accounts[0];
        let explained = explain::human(&explanations, false, 110);
        insta::assert_snapshot!(name, format!("run tells of {}: {}\n\n{explained}", account.title, account.lines[0]));
    }
}

#[test]
fn the_story_of_a_removed_member_blames_no_setting() {
    let (_, explanations) = told_of("removed-member-commits", 0);
    let of_kind = |kind: &str| explanations.iter().find(|told| told.kind.name() == kind).expect("it is explained");
    let (failed, again) = (of_kind("failed"), of_kind("reprocessed"));
    assert!(why(failed).contains("rejected the offsets of its transaction"), "{}", why(failed));
    assert!(why(again).contains("only the second output"), "{}", why(again));
}

#[test]
fn the_story_of_a_long_backoff_blames_no_broker() {
    // The producer also backs off before it has its id. With two lost responses, the retries take longer than that.
    let text = include_str!("../../scenarios/producers/retry-after-retention.toml").replace("count = 1", "count = 2");
    let scenario = faultline_scenario::parse("backoff", "", &text).expect("it is valid");
    let explanations = explained(&scenario, 0, &run_one(&scenario, 0, scenario.seed), &Wanted::First);
    let pause = explanations.iter().find(|told| told.kind.name() == "unavailable").expect("the producer paused");
    assert!(why(pause).contains("waited retry.backoff.ms=8000"), "{}", why(pause));
}
