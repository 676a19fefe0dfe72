//! Short scripts of events, and the metrics that follow from them.
//!
//! Each step is a second, a verb and its arguments. Records are named by their values, and a value
//! is also its offset. `a` and `b` are the two partitions of a topic. `there` is the copy of `a` on
//! a mirror's target.

use faultline_protocol::observe::{Observation, ReplicaEvent};
use faultline_protocol::{Offset, Placement, TopicPartition};
use faultline_trace::history::HistoryEvent;
use faultline_trace::{CommandEvent, MemberEvent, MirrorEvent, OperationError};
use serde_json::json;

use super::records::Fate;
use super::*;

const SCENARIO: &str = "# A script.\n[cluster]\nname = 'east'\n[remote]\nname = 'west'\n[mirror]\n\
    latency = '1ms'\n[[topic]]\nname = 't'\npartitions = 2\nreplication-factor = 3\n\
    [[workload]]\nkind = 'produce'\ntopic = 't'\nrecords = 1\nacks = 'all'\n\
    [[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'g'\n";
const MEMBER: &str = "consumer-1";

/// The timeline of steps that are separated by commas.
fn after(script: &str) -> Timeline {
    after_in(SCENARIO, script)
}

fn after_in(scenario: &str, script: &str) -> Timeline {
    let scenario = faultline_scenario::parse("script", "", scenario).unwrap();
    let mut timeline = Timeline::new(&scenario.variants[0]);
    let begins = ["0 begins", "0 starts", "0 owns a"].into_iter();
    for step in begins.chain(script.split(',')) {
        let words = Vec::from_iter(step.split_whitespace());
        let at = Time::from_nanos(words[0].parse::<u64>().unwrap() * 1_000_000_000);
        let (events, operation) = parse_step(&words[1..]);
        for (machine, what) in events {
            let event = TraceEvent { at, machine: Name::of(machine), what, because: None };
            timeline.apply(timeline.now.event + 1, &event);
        }
        if let Some(mut operation) = operation {
            (operation["process"], operation["time"]) = (json!(0), json!(at.as_nanos()));
            let mut operation: HistoryEvent = serde_json::from_value(operation).unwrap();
            operation.after_event = timeline.now.event;
            for operation in History::from_iter([operation]).iter() {
                timeline.apply_operation(operation);
            }
        }
    }
    timeline
}

/// The events of a step with their machines, and its entry in the clients' history.
fn parse_step(words: &[&str]) -> (Vec<(&'static str, TraceKind)>, Option<serde_json::Value>) {
    use TraceKind::*;
    let partition = Name::of(if words.get(1) == Some(&"b") { "t-1" } else { "t-0" });
    let value: u64 = words.last().unwrap().parse().unwrap_or(0);
    let (offset, copy) = (value as i64, Name::of("east.t-0"));
    let error = OperationError::from(faultline_protocol::ErrorCode::NotEnoughReplicas);
    let sent = ("producer-1", Sent { partition, value });
    let acked = ("producer-1", Acked { partition, value, offset: Some(offset) });
    let processed = |partition| Processed { partition, offset, value: Some(value) };
    let send = |kind| {
        let op = json!({ "op": "send", "key": partition, "value": value });
        Some(json!({ "type": kind, "f": "send", "value": [op] }))
    };
    let event = match words[0] {
        "written" => return (vec![sent, acked], send("ok")),
        "assumed" => return (vec![sent], send("info")),
        "fails" => {
            return (vec![sent, ("producer-1", Failed { partition, value, error })], send("fail"));
        }
        "found" => {
            let op = json!({ "op": "poll", "records": { partition.as_str(): [[offset, value]] } });
            return (Vec::new(), Some(json!({ "type": "ok", "f": "poll", "value": [op] })));
        }
        "sent" => sent,
        "acked" => acked,
        "other-sent" => ("producer-2", sent.1),
        "other-acked" => ("producer-2", acked.1),
        "peer-starts" => ("consumer-2", Process { process: 2 }),
        "peer-crashes" => {
            ("consumer-2", Member(MemberEvent::Ended { closed: false, restarts: true }))
        }
        "member-sent" => (MEMBER, sent.1),
        "member-acked" => (MEMBER, acked.1),
        "fault" | "fault-ends" => {
            let index = value as usize;
            let targets = words[1..words.len() - 1].iter().map(ToString::to_string).collect();
            let what = if words[0] == "fault" {
                FaultStarted { index, targets }
            } else {
                FaultEnded { index, targets }
            };
            (faultline_trace::SUPERVISOR, what)
        }
        "times-out" => ("producer-1", Failed { partition, value, error }),
        "begins" => ("supervisor", Phase(faultline_trace::Phase::Workload)),
        "ends" => ("supervisor", Phase(faultline_trace::Phase::FinalRead)),
        "starts" => (MEMBER, Process { process: 1 }),
        "owns" => (MEMBER, Member(MemberEvent::Owns { partitions: vec![partition] })),
        "processes" if words[1] == "there" => {
            ("west/consumer-1", processed(Name::of("west/east.t-0")))
        }
        "processes" => (MEMBER, processed(partition)),
        "commits" => (MEMBER, Committed { partition, offset }),
        "commit-fails" => (MEMBER, Member(MemberEvent::CommitFailed { error })),
        "program-processes" => ("service", processed(partition)),
        "program-commits" => ("service", Command(CommandEvent::Committed { partition, offset })),
        "high-watermark" => {
            let (offset, of) = (Offset(offset), TopicPartition::parse(&partition).unwrap());
            let moved = ReplicaEvent::HighWatermark { offset, as_leader: true, follower: None };
            ("broker-1", Observed(Observation::Replica(of, moved)))
        }
        "out-of-service" => ("supervisor", Mirror(MirrorEvent::OutOfService { ms: value * 1_000 })),
        "failover" => ("supervisor", Mirror(MirrorEvent::FailedOver)),
        "held" => ("supervisor", Mirror(MirrorEvent::Held { copy, to: offset, value })),
        "resumes" => {
            let by = Placement::Committed;
            ("west/consumer-1", Mirror(MirrorEvent::Resumed { copy, to: offset, by }))
        }
        verb => panic!("there is no verb `{verb}`"),
    };
    (vec![event], None)
}

/// The seconds of the outages of each partition that has any.
fn outages(script: &str) -> Vec<Vec<u64>> {
    let seconds = |own: Vec<writes::Chain>| own.iter().map(|it| it.length().as_secs()).collect();
    after(script).write_outages().into_iter().map(seconds).collect()
}

#[test]
fn an_absence_that_is_most_of_a_wait_is_cut_out_while_another_member_runs() {
    const STAGE: &str = "# A stage.
        topic = [{ name = 'in', replication-factor = 3 }, { name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 'in', records = 1, acks = 'all' },
            { kind = 'consume', topic = 'in', group = 'g', clients = 2, output = 't', \
                commit = 'transaction' }]
        fault = [{ at = '1s', do = 'pause', target = 'client(consumer-1)' },
            { at = '1s', do = 'isolate', target = 'client(consumer-1)' },
            { at = '2s', do = 'resume', target = 'client(consumer-1)' }]";

    for (faults, seconds) in [
        ("10 fault consumer-1 0, 50 fault-ends 0", 10),
        ("10 fault consumer-1 1, 50 fault-ends 1", 10),
        ("10 fault consumer-1 0", 0),
        ("10 fault consumer-1 0, 40 fault consumer-1 2", 20),
        ("10 fault consumer-1 1, 20 fault consumer-1 2", 0),
        ("10 fault consumer-1 0, 45 starts", 15),
        ("10 fault consumer-1 0, 20 fault consumer-1 1, 30 fault-ends 0, 40 fault-ends 1", 20),
        ("22 fault consumer-1 0, 55 fault-ends 0", 12),
        // It has only happened during an outage.
        ("35 fault consumer-1 0, 37 fault-ends 0", 50),
        ("25 fault consumer-1 0, 50 fault-ends 0", 50),
        ("10 fault consumer-2 0, 50 fault-ends 0", 50),
        // Nobody can take over.
        ("10 fault consumer-1 consumer-2 0, 50 fault-ends 0", 50),
        ("10 fault consumer-1 0, 10 fault consumer-2 1", 50),
        ("10 peer-crashes, 10 fault consumer-1 0", 50),
        ("10 fault consumer-1 0, 40 peer-crashes", 20),
        ("10 peer-crashes, 10 fault consumer-1 0, 30 peer-starts", 20),
    ] {
        let script = format!("0 peer-starts, 10 member-sent a 0, {faults}, 60 member-acked a 0");
        assert_eq!(after_in(STAGE, &script).longest_write_outage().as_secs(), seconds, "{faults}");
    }
}

#[test]
fn a_missing_record_is_lost_if_its_application_treats_it_as_written() {
    let timeline =
        after("1 written a 0, 1 written a 1, 1 assumed a 2, 1 fails a 3, 2 ends, 3 found a 0");
    let fates = |exemption| Vec::from_iter(timeline.records().map(|it| it.fate(|| exemption)));
    assert_eq!(fates(None), [Fate::Kept, Fate::Lost, Fate::Lost, Fate::NotWritten]);
    assert_eq!(
        fates(Some(Fate::Deleted)),
        [Fate::Kept, Fate::Deleted, Fate::Deleted, Fate::NotWritten]
    );
}

#[test]
fn a_write_outage_lasts_from_a_send_to_the_next_acknowledgement() {
    assert_eq!(outages("1 sent a 0, 2 acked a 0"), [[0; 0]; 0]);
    assert_eq!(outages("1 sent a 0, 3 sent a 1, 6 acked a 0, 6 acked a 1"), [[5]]);
    assert_eq!(outages("1 fails a 0, 9 written a 1"), [[8]]);
}

#[test]
fn producers_that_are_slow_in_turn_have_no_long_outage() {
    let script = "1 sent a 0, 3 other-sent a 1, 4 acked a 0, 5 sent a 2, 7 other-acked a 1, \
        8 acked a 2";
    assert_eq!(outages(script), [[3, 4, 3]]);
}

#[test]
fn an_outage_continues_with_another_producer_if_the_first_has_got_no_acknowledgement() {
    let script = "1 fails a 0, 4 other-sent a 1, 5 written b 2, 9 other-acked a 1";
    assert_eq!(outages(script), [[8]]);
}

#[test]
fn a_producer_that_writes_elsewhere_has_no_outage_any_more() {
    assert_eq!(outages("1 fails a 0, 5 written b 1, 40 written a 2"), [[4]]);
}

#[test]
fn a_partition_that_keeps_failing_is_down_although_others_work() {
    assert_eq!(outages("1 fails a 0, 2 written b 1, 10 fails a 2, 11 written b 3"), [[10]]);
    assert_eq!(outages("1 fails a 0, 3 written b 1, 30 fails a 2, 32 written b 3"), [[2, 2]]);
}

#[test]
fn an_outage_continues_with_a_send_that_waits_long_for_its_outcome() {
    let begun = "1 fails a 0, 2 written b 1, 3 sent a 2";
    assert_eq!(outages(&format!("{begun}, 40 acked a 2")), [[39]]);
    assert_eq!(outages(&format!("{begun}, 40 times-out a 2, 41 written b 3")), [[40]]);
    assert_eq!(outages(&format!("{begun}, 4 acked a 2")), [[0; 0]; 0]);
    assert_eq!(outages("1 fails a 0, 3 written b 1, 20 sent a 2, 25 acked a 2"), [[2, 5]]);
}

#[test]
fn two_outages_of_a_topic_do_not_become_one_in_a_partition_that_had_no_send_between_them() {
    let script = "1 fails a 0, 4 fails b 1, 5 written b 2, 10 fails a 3, 13 written a 4";
    assert_eq!(outages(script), [[4, 3]]);
}

#[test]
fn a_group_skips_what_it_commits_past_and_has_not_reached_the_rest() {
    let script = "1 written a 0, 1 written a 1, 1 written a 2, 2 processes a 0, 3 commits a 2, \
        9 ends, 10 found a 0, 10 found a 1, 10 found a 2";
    let timeline = after(script);
    assert_eq!(Vec::from_iter(timeline.skipped(|_, _| false).iter().map(|it| it.value)), [Some(1)]);
    let consumers = timeline.consumers(&[], None);
    assert_eq!((consumers.partitions[0].unprocessed, consumers.partitions[0].lag), (1, 3));
    assert_eq!(consumers.partitions[0].stall.length().as_millis(), 7_000);
}

/// Compaction can replace a record by its own duplicate, which the final read then returns.
#[test]
fn compaction_exempts_a_skip_only_if_no_copy_of_the_record_is_left() {
    for case in 0..16 {
        let [is_processed, is_passed, is_replaced, is_found] = [1, 2, 4, 8].map(|it| case & it > 0);
        let steps = [
            (true, "1 written a 0"),
            (is_processed, "2 processes a 0"),
            (is_passed, "3 commits a 2"),
            (true, "9 ends"),
            (is_found, "10 found a 0"),
        ];
        let script = Vec::from_iter(steps.iter().filter(|it| it.0).map(|it| it.1)).join(",");
        let timeline = after(&script);
        let skipped = timeline.skipped(|_, _| is_replaced).len() as u64;
        if is_found {
            let unprocessed = timeline.consumers(&[], None).partitions[0].unprocessed;
            assert_eq!(u64::from(is_processed) + skipped + unprocessed, 1, "{script}");
        } else {
            assert_eq!(skipped, u64::from(is_passed && !is_processed && !is_replaced), "{script}");
        }
    }
}

#[test]
fn a_record_is_reprocessed_once_however_often_it_comes_again() {
    let timeline = after("1 written a 0, 2 processes a 0, 3 processes a 0, 4 processes a 0");
    assert_eq!(timeline.processed().values().sum::<u64>(), 1);
    assert_eq!(timeline.reprocessed().len(), 1);
}

#[test]
fn a_program_has_the_same_kind_of_deliveries_as_a_member() {
    let timeline = after(
        "1 program-processes a 0, 2 program-processes a 0, 3 program-commits a 2, 4 processes a 1",
    );
    let records = (0..3).map(|offset| ((Name::of("t-0"), offset), Some(offset as u64))).collect();
    let work = timeline.program(&["service"]).work(&records);
    let offsets =
        [work.skipped, work.unprocessed].map(|all| Vec::from_iter(all.iter().map(|it| it.1)));
    assert_eq!((work.processed, work.reprocessed.len(), offsets), (1, 1, [vec![1], vec![2]]));
}

#[test]
fn the_committed_lag_counts_offsets_from_the_first_commit_on() {
    let lags = |script| {
        let timeline = after(script);
        [timeline.highest_committed_lags().pop().map(|it| it.lag), timeline.final_committed_lag()]
    };
    assert_eq!(lags("1 high-watermark a 9"), [None, None]);
    assert_eq!(lags("1 high-watermark a 9, 2 commits a 2, 3 commits a 8"), [Some(7), Some(1)]);
    assert_eq!(lags("1 high-watermark a 9, 2 commits a 2, 3 processes a 2"), [Some(7), None]);
}

#[test]
fn a_commit_outage_does_not_include_a_time_without_commits() {
    let seconds = |script| after(script).commit_outages()[0].length.as_secs();
    assert_eq!(seconds("5 commit-fails, 10 commit-fails, 12 commits a 1"), 7);
    assert_eq!(seconds("5 commit-fails, 10 commit-fails, 90 commits a 1"), 10);
    assert_eq!(seconds("5 commit-fails, 6 commits a 1, 50 commit-fails"), 0);
}

#[test]
fn a_commit_outage_counts_only_its_own_failures() {
    let timeline = after("1 commit-fails, 2 commits a 1, 5 commit-fails, 10 commit-fails");
    assert_eq!(timeline.commit_outages()[0].failed_commits, 2);
}

#[test]
fn a_group_has_recovered_when_its_lag_last_returns_to_its_peak_before_the_fault() {
    let before = "0 written a 0, 0 processes a 0, 1 written a 1, 2 processes a 1";
    let recovery = |rest: &str| {
        let script = format!("{before}, 11 written a 2, 12 written a 3, {rest}");
        let fault = Some(faultline_world::Time::from_millis(10_000));
        after(&script).consumers(&[], fault).groups[0].recovery.map(|time| time.as_secs())
    };
    let drained = "20 processes a 2, 21 processes a 3";
    assert_eq!(recovery(&format!("{drained}, 30 written a 4, 30 processes a 4")), Some(10));

    // A rise for a moment is chance, and a longer one is a relapse.
    let again = |until| {
        format!(
            "{drained}, 30 written a 4, 30 written a 5, {until} processes a 4, \
             40 processes a 5, 50 written a 6, 50 processes a 6"
        )
    };
    assert_eq!(recovery(&again(31)), Some(10));
    assert_eq!(recovery(&again(32)), Some(22));

    // The backlog went only after the last record had come.
    assert_eq!(recovery(drained), None);
}

#[test]
fn a_failover_loses_skips_and_reprocesses_records() {
    let script = "1 written a 0, 1 written a 1, 1 written a 2, 2 written a 3, 3 processes a 0, \
        4 failover, 5 resumes 0, 6 processes there 0, 6 processes there 2, \
        7 held 0, 7 held 1, 7 held 2, 8 ends";
    let target = after(script).failover().unwrap();
    let harmed = Vec::from_iter(target.cases.iter().map(|it| (it.harm, it.value)));
    assert_eq!(harmed, [(Metric::Lost, 3), (Metric::Skipped, 1), (Metric::Reprocessed, 0)]);
}

#[test]
fn the_rto_begins_with_the_first_outage_that_lasts_until_the_failover() {
    let rto = |before| {
        let timeline = after(&format!("{before}, 30 failover, 33 resumes 0, 40 ends"));
        timeline.failover().unwrap().rto_ms.map(|ms| ms / 1_000)
    };
    assert_eq!(rto("1 processes a 0"), Some(3));
    assert_eq!(rto("29 processes a 0, 30 out-of-service 10"), Some(13));
    assert_eq!(rto("15 sent a 0, 30 out-of-service 10"), Some(18));
    assert_eq!(rto("15 sent a 0, 20 acked a 0"), Some(3));
    assert_eq!(rto("5 fails a 0, 9 fails a 1"), Some(3), "nobody wants to write any more");
}
