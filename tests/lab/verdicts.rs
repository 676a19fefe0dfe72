//! Ordinary files that once got a wrong verdict or a false cause.

use faultline_fuzz::second_opinion;
use faultline_judge::{Judge, RunOutcome, examine};
use faultline_report::{Check, Expectations, Figure, Harm, JudgedRun, Mode, Obstacle, Verdict};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse};
use faultline_trace::Awaited;
use faultline_trace::TraceKind::{Unknown, Waited};

fn text_of(name: &str) -> String {
    std::fs::read_to_string(format!("tests/fixtures/verdicts/{name}.toml")).unwrap()
}

fn read(text: &str) -> Scenario {
    parse("case", "", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

/// Also checks that the run shows no bug, and that its figures and statements are true.
fn judged(text: &str) -> (JudgedRun, RunOutcome) {
    let scenario = read(text);
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let run = JudgedRun::of(&scenario, 0, &outcome);

    assert_eq!(examine(&outcome), None);
    assert_eq!(second_opinion::check(&scenario.variants[0], &outcome, &run), None);
    assert_eq!(second_opinion::check_statements(&scenario, &outcome).err(), None);
    (run, outcome)
}

fn modes_of(text: &str, harm: Harm) -> Vec<Mode> {
    let (run, _) = judged(text);
    run.modes.iter().filter(|found| found.harm == harm).filter_map(|found| found.mode).collect()
}

#[test]
fn the_loss_of_a_standby_controller_is_not_the_loss_of_all() {
    assert_eq!(modes_of(&text_of("standby"), Harm::WriteOutage)[0], Mode::LeaderFailover);

    // The crashed broker leads one partition and follows in the others. All wait for its fencing.
    let of_zone = modes_of(&text_of("zone-crash"), Harm::WriteOutage);
    assert!(matches!(of_zone[0], Mode::LeaderFailover | Mode::WaitingForFollower), "{of_zone:?}");
    assert!(!of_zone.contains(&Mode::NoController));

    let of_all = text_of("standby").replace("follower(controllers, 1)", "controllers");
    assert_eq!(modes_of(&of_all, Harm::WriteOutage)[0], Mode::NoController);
}

#[test]
fn a_member_without_a_valid_position_dies() {
    let text = text_of("out-of-range-crash-loop");
    assert!(judged(&text).0.conclusion.expectations[0].has_failed());
    assert_eq!(modes_of(&text, Harm::FatalError), [Mode::NoResetPolicy]);
}

#[test]
fn no_limit_on_a_group_is_met_while_its_records_cannot_be_read() {
    let limits = ["unprocessed = 0", "skipped = 0", "processing-delay = '< 1h'"];
    let text = text_of("stuck-behind-transaction").replace(limits[0], &limits.join(", "));
    let (run, _) = judged(&text);

    assert_eq!(run.conclusion.verdict, Verdict::Unexpected);

    // The group has processed no record, so it has no delay.
    let obstacles = [Obstacle::Unreadable(70), Obstacle::Unreadable(70), Obstacle::NotMeasured];
    let checks = Vec::from_iter(run.conclusion.expectations.iter().map(|it| it.check));
    assert_eq!(checks, obstacles.map(Check::Unchecked));
}

#[test]
fn an_unreadable_topic_does_not_concern_the_group_of_another() {
    let other = "[[topic]]\nname = 'other'\nreplicas = [[3]]
        [[workload]]\nkind = 'produce'\ntopic = 'other'\nrecords = 5\nacks = 'all'\nstart = '60s'
        [expect]";
    let text = text_of("stuck-behind-transaction")
        .replace("topic = \"orders\"\ngroup", "topic = \"other\"\ngroup")
        .replace("[expect]", other);
    assert_eq!(judged(&text).0.conclusion.expectations[0].check, Check::Met);
}

#[test]
fn three_controllers_without_disks_may_lose_the_cluster_and_one_of_them_may_not() {
    let text = text_of("metadata-not-persistent");
    assert_eq!(modes_of(&text, Harm::Lost), [Mode::ClusterMetadataLost]);

    // Each voter has copied the metadata before the next one loses its disk.
    let mut in_turn = text.replace("disk(controllers)", "disk(controller(1))");
    for (at, id) in [(60, 2), (100, 3)] {
        in_turn += &faultline_scenario::fault_table(
            &format!("at = '{at}s'"),
            "disk-replace",
            &format!("disk(controller({id}))"),
            "5s",
        );
    }
    let (run, outcome) = judged(&in_turn);
    assert_eq!(run.figures.figure(Figure::Lost), Some(0));
    assert!(!Judge::of(&outcome).has_lost_metadata());
}

#[test]
fn a_final_read_that_takes_no_time_counts() {
    let (run, _) = judged(&text_of("no-latency"));
    assert_eq!(run.figures.figure(Figure::Lost), Some(0));
    assert_eq!(run.conclusion.verdict, Verdict::AsExpected);
}

#[test]
fn a_session_below_the_heartbeat_is_named_and_is_no_bug() {
    let text = text_of("short-session");
    assert_eq!(modes_of(&text, Harm::WriteOutage)[0], Mode::SessionTooShort);

    let notes = read(&text).notes.concat();
    assert!(notes.contains("session.timeout.ms=400") && notes.contains("interval.ms=2000"));
}

#[test]
fn a_run_ends_although_a_paused_broker_cannot_finish_its_shutdown() {
    let text = "# The pause has no end.
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', acks = 'all', records = 20, rate = 10 }]
        fault = [
            { at = '1s', do = 'pause', target = 'broker(2)' },
            { at = '2s', do = 'controlled-shutdown', target = 'broker(2)', for = '5s' },
        ]
        expect.'*' = { lost = 0 }";
    assert_eq!(judged(text).0.conclusion.result_of_expectations(), Expectations::Met);
}

#[test]
fn an_operators_first_file_is_accepted_as_it_is() {
    let wish = read(&text_of("wish"));
    let factors = wish.variants.iter().map(|variant| variant.topics[0].replication_factor);
    assert_eq!(Vec::from_iter(factors), [2, 3, 2, 3]);
}

/// The output of a member is in its transaction, so the final read shows what it has done twice.
#[test]
fn work_in_a_transaction_is_not_reprocessed_while_no_output_is_duplicated() {
    let mut in_doubt = 0;
    for moment in [110].into_iter().chain(faultline_testkit::sample(1, 20..200)) {
        let text = text_of("transaction-in-doubt").replace(">= 110", &format!(">= {moment}"));
        let (run, outcome) = judged(&text);

        let [reprocessed, duplicated] =
            [Figure::Reprocessed, Figure::Duplicated].map(|figure| run.figures.figure(figure));
        assert_eq!([reprocessed, duplicated], [Some(0); 2], "after {moment} records");
        in_doubt += outcome.trace.iter().filter(|it| matches!(it.what, Unknown { .. })).count();
    }
    assert!(in_doubt > 0, "no member was left in doubt");
}

#[test]
fn a_member_that_fails_with_its_rack_is_never_said_to_run() {
    let mut dead_members = 0;
    let cases = itertools::iproduct!(["power-loss", "crash"], ["java", "librdkafka"], 0..20);
    for (fault, client, moment) in faultline_testkit::spread_sample(21, cases) {
        let member = format!(
            "kind = 'consume', topic = 't', group = 'g', processing = '20ms', client = '{client}'"
        );
        let (run, outcome) = judged(&format!(
            "# A rack fails.
            cluster = {{ racks = ['a', 'b', 'c'], config.'offsets.topic.num.partitions' = 1 }}
            topic = [{{ name = 't', partitions = 2, replication-factor = 3 }}]
            workload = [
              {{ kind = 'produce', topic = 't', acks = 'all', records = 400, rate = 40, keys = 9 }},
              {{ {member}, rack = 'b' }},
              {{ {member}, rack = 'c' }},
            ]
            fault = [{{ at = '{}ms', do = '{fault}', target = 'rack(b)', for = '70s' }}]
            expect.'*' = {{ reprocessed = 0, processing-delay = '< 5s' }}",
            3_000 + 37 * moment
        ));

        // The other member's session can really expire, if the coordinator was in that rack.
        for story in run.modes.iter().filter_map(|found| found.story.as_ref()) {
            let mut facts = story.statements.iter().map(|it| serde_json::json!(it.fact));
            let is_about_it = facts.any(|fact| fact["client"] == "consumer-1");
            assert!(story.mode != Some(Mode::SessionExpired) || !is_about_it, "{story:?}");
            dead_members += usize::from(story.mode == Some(Mode::DeadMember));
        }

        for event in outcome.trace.iter() {
            if let Waited { awaited: Awaited::Processing, since, .. } = event.what {
                assert!(event.at.since(since).as_secs() < 20, "{fault} {client} {moment}");
            }
        }
    }
    assert!(dead_members > 0, "no group has waited for the dead member");
}
