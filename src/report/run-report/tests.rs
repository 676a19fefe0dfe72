//! The reports of a hand-made run: a leader loses power with records that only it had.

use std::sync::Arc;

use faultline_checker::violation::ViolationKind;
use faultline_checker::{ClusterState, RunOutcome};
use faultline_protocol::defect::Asked;
use faultline_protocol::observe::{
    BatchInfo, LogEvent, LogStartReason, Observation, ReplicaEvent, ResponseEvent, TruncationReason,
};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_scenario::Scenario;
use faultline_timeline::Timeline;
use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp, Value};
use faultline_trace::outcome::{End, FiredFault};
use faultline_trace::{OperationError, Phase, TraceEvent, TraceKind};
use faultline_world::Time;

use super::files::{self, Keep, Kept};
use super::{CheckedRun, Detail, Look, Report, Verdict, human, junit, markdown};
use crate::headline::headline;
use crate::{Metric, View};

const SCENARIO: &str = r#"# An acknowledged write dies with its leader unless every in-sync replica has it.
[cluster]
brokers = 3
[cluster.config]
"min.insync.replicas" = 2
[[topic]]
name = "orders"
replication-factor = 3
[[workload]]
kind = "produce"
topic = "orders"
records = 10
rate = 10
[[fault]]
at = "500ms"
do = "power-loss"
target = "leader(orders-0)"
for = "3s"
[expect]
"acks=1" = { lost-write = "> 0" }
"acks=all" = { lost-write = 0, unseen = 0 }
"#;

const LOOK: Look = Look::plain(100);
/// Offsets that only the first leader had.
const TAIL: std::ops::Range<i64> = 3..5;

fn scenario() -> Scenario {
    faultline_scenario::parse(
        "a_leader_loses_power",
        "scenarios/a_leader_loses_power.toml",
        SCENARIO,
    )
    .expect("a good scenario")
}

fn variant_of(scenario: &Scenario, acks: &str) -> usize {
    let label = format!("acks={acks}");
    scenario.variants.iter().position(|variant| variant.label() == label).expect("an axis of acks")
}

/// The event of the trace that goes with a send in the history.
fn traced(operation: &HistoryEvent) -> Option<TraceEvent> {
    let [MicroOp::Send { key, value, offset, .. }] = operation.ops() else { return None };
    let (partition, value) = (*key, value.as_u64()?);
    let error = operation.error.unwrap_or(OperationError::NotAwaited);
    let what = match operation.kind {
        EventType::Invoke => TraceKind::Sent { partition, value },
        EventType::Ok => TraceKind::Acked { partition, value, offset: *offset },
        EventType::Fail => TraceKind::Failed { partition, value, error },
        EventType::Info => TraceKind::Unknown { partition, value, error },
    };
    Some(at(operation.time / 1_000_000, "producer-1", what))
}

/// A run in which broker-1 leads, acknowledges ten records' worth of history, loses power at 0.5 s,
/// and broker-2 continues without [`TAIL`].
struct RunOf {
    acks: &'static str,
    loses_tail: bool,
}

impl RunOf {
    fn outcome(&self) -> RunOutcome {
        let (trace, scenario) = (self.trace(), scenario());
        let state =
            ClusterState::replay(&scenario.variants[variant_of(&scenario, self.acks)], &trace);
        let mut history = self.history();
        place_in_trace(&mut history, &trace);
        let history = history.into_iter().collect();
        RunOutcome {
            seen: None,
            disk_use: Default::default(),
            results: Vec::new(),
            frames: Some(Default::default()),
            log_files: Vec::new(),
            timeline: Timeline::replay(
                &scenario.variants[variant_of(&scenario, self.acks)],
                &trace,
                &history,
            )
            .into(),
            contents: faultline_trace::outcome::Contents::new(),
            seed: 7,
            end: End::Complete,
            history,
            events: trace.len() as u64,
            trace: Arc::new(trace.into()),
            faults: vec![FiredFault {
                index: 0,
                at: Time::from_millis(500),
                ended_at: Some(Time::from_millis(3_500)),
                resolved: vec!["broker-1".to_owned()],
                refused: None,
            }],
            pinned: Default::default(),
            admissions: Default::default(),
            unfinished_rolls: Default::default(),
            holds: Vec::new(),
            connection_attempts: Vec::new(),
            violations: Vec::new(),
            state: state.into(),
            groups: Vec::new(),
            digest: 0xfa17_11fe,
            started_at: Time::from_millis(1_000),
            ended_at: Time::from_millis(9_000),
            wall_ms: 12,
            cpu: None,
            asked: Asked::default(),
            marks: Default::default(),
            messages: 345,
        }
    }

    /// Values 0 to 4 before the power loss, 5 to 9 after the election; the lost ones share offsets
    /// with later values.
    fn offset(&self, value: i64) -> i64 {
        if value < 5 || !self.loses_tail { value } else { value - (TAIL.end - TAIL.start) }
    }

    fn history(&self) -> Vec<HistoryEvent> {
        let mut history = Vec::new();
        for value in 0..10 {
            let sent = if value < 5 { 1_000 + 100 * value } else { 4_000 + 100 * value } as u64;
            push(&mut history, EventType::Invoke, sent, send(value, None));
            let is_missing = TAIL.contains(&value) && self.loses_tail;
            let kind = match self.acks {
                "0" => EventType::Info,
                "all" if is_missing => EventType::Info,
                _ => EventType::Ok,
            };
            let offset = (kind == EventType::Ok).then(|| self.offset(value));
            push(&mut history, kind, sent + 2, send(value, offset));
            if self.acks == "all" && is_missing {
                history.last_mut().expect("just pushed").error = Some(OperationError::TIMEOUT);
            }
        }
        let read = (0..10).filter(|value| !(TAIL.contains(value) && self.loses_tail));
        let records = read.map(|value| (Some(self.offset(value)), value.into())).collect();
        let poll = MicroOp::Poll { records: [("orders-0".into(), records)].into_iter().collect() };
        push(&mut history, EventType::Ok, 8_000, poll);
        history
    }

    fn trace(&self) -> Vec<TraceEvent> {
        let mut trace = vec![
            at(900, "controller", elected(1, 0, &[1, 2, 3])),
            at(1_000, "lab", TraceKind::Phase(Phase::Workload)),
        ];
        for value in 0..5 {
            let sent = 1_000 + 100 * value as u64;
            trace.push(at(
                sent,
                "producer-1",
                TraceKind::Sent { partition: "orders-0".to_owned().into(), value: value as u64 },
            ));
            trace.push(at(sent + 1, "broker-1", appended(true, 0, value)));
            if self.acks == "1" {
                trace.push(at(sent + 1, "broker-1", acknowledged(value)));
            }
            if !TAIL.contains(&value) || !self.loses_tail {
                trace.push(at(sent + 1, "broker-2", appended(false, 0, value)));
                trace.push(at(sent + 1, "broker-3", appended(false, 0, value)));
                trace.push(at(sent + 2, "broker-1", high_watermark(value + 1)));
            }
        }
        trace.extend([
            at(
                1_500,
                "lab",
                TraceKind::FaultStarted { index: 0, targets: vec!["broker-1".to_owned()] },
            ),
            at(1_500, "broker-1", TraceKind::Stopped { power_lost: true }),
            at(3_900, "controller", elected(2, 1, &[2, 3])),
            at(3_900, "broker-2", leads(1, if self.loses_tail { TAIL.start } else { TAIL.end })),
            at(4_500, "broker-1", TraceKind::Started),
            at(4_600, "broker-1", loaded(if self.loses_tail { TAIL.end - 1 } else { TAIL.end })),
        ]);
        if self.loses_tail {
            trace.push(at(4_700, "broker-1", truncated(TAIL.end - 1, TAIL.start)));
        }
        for value in 5..10 {
            let (sent, partition) = (4_000 + 100 * value as u64, orders().name);
            trace.push(at(sent, "producer-1", TraceKind::Sent { partition, value: value as u64 }));
            trace.push(at(sent + 1, "broker-2", appended(true, 1, self.offset(value))));
        }
        trace.extend(
            self.history()
                .iter()
                .filter(|operation| operation.kind != EventType::Invoke)
                .filter_map(traced),
        );
        trace.push(at(7_900, "lab", TraceKind::Phase(Phase::FinalRead)));
        trace.push(at(9_000, "lab", TraceKind::Phase(Phase::Done)));
        trace.sort_by_key(|event| event.at);
        trace
    }
}

/// Gives each operation the last event that is not later than it.
fn place_in_trace(history: &mut [HistoryEvent], trace: &[TraceEvent]) {
    for operation in history {
        operation.after_event =
            trace.partition_point(|event| event.at.as_nanos() <= operation.time) - 1;
    }
}

fn push(history: &mut Vec<HistoryEvent>, kind: EventType, ms: u64, op: MicroOp) {
    let f = if matches!(op, MicroOp::Send { .. }) { Function::Send } else { Function::Poll };
    let event = HistoryEvent::new(
        i64::from(f == Function::Poll),
        kind,
        f,
        Some(Value::Ops(vec![op].into())),
    );
    history.push(HistoryEvent { index: history.len() as u64, time: ms * 1_000_000, ..event });
}

fn send(value: i64, offset: Option<i64>) -> MicroOp {
    MicroOp::send("orders-0".to_owned(), value.into(), offset)
}

fn at(ms: u64, machine: &str, what: TraceKind) -> TraceEvent {
    TraceEvent { at: Time::from_millis(ms), machine: machine.into(), what, because: None }
}

fn orders() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

fn batch(offset: i64, epoch: i32) -> BatchInfo {
    let crc = offset as u32 * 1_000 + epoch as u32;
    BatchInfo {
        base_offset: Offset(offset),
        last_offset: Offset(offset),
        leader_epoch: LeaderEpoch(epoch),
        crc,
    }
}

fn appended(as_leader: bool, epoch: i32, offset: i64) -> TraceKind {
    let batches = vec![batch(offset, epoch)];
    let leader_epoch = LeaderEpoch(epoch);
    TraceKind::Observed(Observation::Log(
        orders(),
        LogEvent::Appended { as_leader, leader_epoch, batches: batches.into(), sequences: None },
    ))
}

fn acknowledged(offset: i64) -> TraceKind {
    let (base_offset, last_offset) = (Offset(offset), Offset(offset));
    TraceKind::Observed(Observation::Response(
        orders(),
        ResponseEvent::Acknowledged { required_acks: 1, base_offset, last_offset },
    ))
}

fn high_watermark(offset: i64) -> TraceKind {
    TraceKind::Observed(Observation::Replica(
        orders(),
        ReplicaEvent::HighWatermark { offset: Offset(offset), as_leader: true, follower: None },
    ))
}

fn elected(leader: i32, epoch: i32, isr: &[i32]) -> TraceKind {
    TraceKind::Observed(faultline_testkit::partition_changed(
        orders(),
        leader,
        (epoch, epoch),
        isr,
        false,
    ))
}

fn leads(epoch: i32, log_end: i64) -> TraceKind {
    let (leader_epoch, log_end, isr) =
        (LeaderEpoch(epoch), Offset(log_end), vec![BrokerId(2), BrokerId(3)]);
    TraceKind::Observed(Observation::Replica(
        orders(),
        ReplicaEvent::BecameLeader { leader_epoch, log_end, isr },
    ))
}

fn loaded(log_end: i64) -> TraceKind {
    TraceKind::Observed(Observation::Log(
        orders(),
        LogEvent::Loaded {
            log_start: Offset(0),
            log_end: Offset(log_end),
            high_watermark: Offset(2),
            batches: (0..log_end).map(|offset| batch(offset, 0)).collect(),
            dropped_bytes: 0,
            clean: false,
        },
    ))
}

fn truncated(from: i64, to: i64) -> TraceKind {
    let reason = TruncationReason::DivergingEpoch;
    TraceKind::Observed(Observation::Log(
        orders(),
        LogEvent::Truncated { from: Offset(from), to: Offset(to), reason },
    ))
}

/// Adds a violation that nothing allows.
fn violate(outcome: &mut RunOutcome, ms: u64, violation: ViolationKind) {
    let (at, mut state) = (Time::from_millis(ms), ClusterState::default());
    state.violate(at, orders(), violation);
    outcome.violations.append(&mut state.violations);
}

fn checked(acks: &'static str, loses_tail: bool) -> CheckedRun {
    let scenario = scenario();
    CheckedRun::of(&scenario, variant_of(&scenario, acks), &RunOf { acks, loses_tail }.outcome())
}

/// acks=0 and acks=1 lose the tail. With acks=all its outcome is unknown.
fn three_runs() -> Vec<CheckedRun> {
    ["0", "1", "all"].map(|acks| checked(acks, true)).into()
}

fn edit_history(outcome: &mut RunOutcome, edit: impl FnOnce(&mut Vec<HistoryEvent>)) {
    let mut history = outcome.history.to_events();
    edit(&mut history);
    outcome.history = history.into_iter().collect();
}

#[test]
fn a_loss_under_acks_1_is_as_expected_and_accounted_for() {
    let report = checked("1", true);
    assert_eq!(
        (report.conclusion.verdict, report.conclusion.problems.as_slice()),
        (Verdict::AsExpected, &[][..])
    );
    assert_eq!(
        (report.metrics.counts.acked, report.metrics.counts.lost, report.metrics.counts.read),
        (10, 2, 8)
    );
    assert_eq!(report.metric("lost-write"), 2);
    let account = &report.explanations[0];
    assert_eq!((account.offset, account.value), (Some(3), 3.into()));
    insta::assert_snapshot!(crate::explanation_lines(account).join("\n"));
}

#[test]
fn an_expectation_that_is_not_met_is_unexpected() {
    let report = checked("1", false);
    assert_eq!(report.conclusion.verdict, Verdict::Unexpected);
    assert_eq!(report.conclusion.problems, ["expected lost-write > 0, but the run has 0"]);
    assert!(
        report
            .explanations
            .iter()
            .all(|account| crate::explanation_title(account) != "a lost record")
    );
}

#[test]
fn an_expectation_that_was_not_checked_is_not_said_to_be_met() {
    let mut report = checked("1", true);
    report.conclusion.not_observed = vec!["quorum-superset".to_owned()];
    let text = human(&[report], LOOK, Detail::Brief);
    assert!(text.contains("? quorum-superset") && text.contains("not checked, because"), "{text}");
    let claim = |expect: &str, acks: &'static str, has_fault: bool| {
        let text =
            format!("{}[expect]\n{expect}", SCENARIO.split("[expect]").next().expect("a scenario"));
        let scenario = faultline_scenario::parse("claim", "", &text).expect("a good scenario");
        let mut outcome = RunOf { acks, loses_tail: false }.outcome();
        outcome.faults.retain(|_| has_fault);
        crate::Expectations::of(&[CheckedRun::of(&scenario, variant_of(&scenario, acks), &outcome)])
            .text()
    };
    assert_eq!(claim("", "1", true), "none");
    assert_eq!(claim("'*' = { lost = 0 }", "1", true), "met");
    assert_eq!(claim("'*' = { unseen = 0 }", "0", true), "unchecked", "nothing was acknowledged");
    assert_eq!(claim("'*' = { lost = 0 }", "1", false), "unchecked", "the fault did not happen");
    assert_eq!(
        claim("'*' = { lost = 0, skipped = 0 }", "1", true),
        "unchecked",
        "there is no group"
    );
    assert_eq!(claim("'topic=orders' = { write-outage = '< 1s' }", "0", true), "unchecked");
}

#[test]
fn acks_0_counts_what_was_sent_and_is_missing() {
    let report = checked("0", true);
    assert_eq!(report.conclusion.verdict, Verdict::AsExpected);
    let counts = report.metrics.counts;
    assert_eq!(
        (counts.sent, counts.acked, counts.unknown, counts.sent_and_missing, counts.lost),
        (10, 0, 10, 2, 2)
    );
    assert!(report.metrics.get(Metric::WriteOutage).is_none());
    assert_eq!(headline(&report), "2 records lost");
}

#[test]
fn an_anomaly_that_nothing_explains_is_unexpected() {
    let scenario = scenario();
    let mut outcome = RunOf { acks: "all", loses_tail: false }.outcome();
    let failed = send(99, None);
    edit_history(&mut outcome, |history| push(history, EventType::Fail, 8_100, failed));
    let records = vec![(Some(10), 99.into())];
    let poll = MicroOp::Poll { records: [("orders-0".into(), records)].into_iter().collect() };
    edit_history(&mut outcome, |history| push(history, EventType::Ok, 8_200, poll));
    let report = CheckedRun::of(&scenario, variant_of(&scenario, "all"), &outcome);
    assert_eq!(
        report.conclusion.problems,
        ["a bug: aborted-read, found 1: orders-0: operation 22 read 99@10, and operation 21, \
             which sent it, failed"]
    );
}

#[test]
fn retention_exempts_what_it_deleted_and_no_other_loss() {
    let text = SCENARIO.split("[expect]").next().expect("a scenario");
    let text = text.replace(
        "replication-factor = 3",
        "replication-factor = 3\nconfig = { 'retention.ms' = 1000 }",
    );
    let scenario = faultline_scenario::parse("retention", "", &text).expect("a good scenario");
    let read_beyond_the_first_five_with_log_start_at = |to| {
        let mut outcome = RunOf { acks: "1", loses_tail: false }.outcome();
        edit_history(&mut outcome, |history| drop(history.pop()));
        let records = (5..10).map(|value| (Some(value), value.into())).collect();
        let poll = MicroOp::Poll { records: [("orders-0".into(), records)].into_iter().collect() };
        edit_history(&mut outcome, |history| push(history, EventType::Ok, 8_000, poll));
        let (partition, from, reason) = (orders(), Offset(0), LogStartReason::RetentionTime);
        let moved = Observation::Log(
            partition,
            LogEvent::StartMoved { from, to: Offset(to), reason, log_bytes: 0 },
        );
        let mut trace = outcome.trace.kept().to_vec();
        trace.insert(trace.len() - 2, at(7_000, "broker-2", TraceKind::Observed(moved)));
        trace.retain(|event| !matches!(event.what, TraceKind::Stopped { .. }));
        edit_history(&mut outcome, |history| place_in_trace(history, &trace));
        outcome.trace = Arc::new(trace.into());
        let variant = variant_of(&scenario, "1");
        outcome.state =
            ClusterState::replay(&scenario.variants[variant], outcome.trace.kept()).into();
        outcome.timeline =
            Timeline::replay(&scenario.variants[variant], outcome.trace.kept(), &outcome.history)
                .into();
        let report = CheckedRun::of(&scenario, variant, &outcome);
        (report.conclusion.problems, report.explanations[0].value)
    };
    assert_eq!(read_beyond_the_first_five_with_log_start_at(5), (Vec::new(), 0.into()));
    let (problems, first) = read_beyond_the_first_five_with_log_start_at(3);
    assert!(
        problems.len() == 2 && problems.iter().all(|problem| problem.contains("found 2")),
        "{problems:?}"
    );
    assert_eq!(first, Some(3), "the account is of a record that nobody deleted");
}

#[test]
fn a_violation_and_a_fault_that_never_fired_are_unexpected() {
    let scenario = scenario();
    let mut outcome = RunOf { acks: "all", loses_tail: false }.outcome();
    outcome.faults.clear();
    let violation = ViolationKind::InventedBatch { broker: BrokerId(2), offset: Offset(4) };
    violate(&mut outcome, 2_000, violation);
    let report = CheckedRun::of(&scenario, variant_of(&scenario, "all"), &outcome);
    assert_eq!(
        report.conclusion.problems,
        [
            "a bug: log-matching, found 1: at 1.000s in orders-0: compaction on broker-2 left a \
             batch at 4 that was not there",
            "fault 1 (power-loss leader(orders-0), line 14) never took effect",
        ]
    );
}

#[test]
fn a_claimed_loss_explains_what_follows_from_it() {
    let claimed = SCENARIO.replace("{ lost-write = 0, unseen = 0 }", "{ lost-write = \"> 0\" }");
    let scenario = faultline_scenario::parse("claimed", "", &claimed).expect("a good scenario");
    let mut outcome = RunOf { acks: "1", loses_tail: true }.outcome();
    let mut trace = outcome.trace.kept().to_vec();
    for event in &mut trace {
        if let TraceKind::Observed(Observation::Response(
            _,
            ResponseEvent::Acknowledged { required_acks, .. },
        )) = &mut event.what
        {
            *required_acks = -1;
        }
    }
    outcome.trace = Arc::new(trace.into());
    outcome.state = ClusterState::replay(
        &scenario.variants[variant_of(&scenario, "all")],
        outcome.trace.kept(),
    )
    .into();
    let violation = ViolationKind::LeaderLacks {
        broker: BrokerId(2),
        epoch: LeaderEpoch(1),
        from: Offset(3),
        end: Offset(4),
    };
    violate(&mut outcome, 4_900, violation);
    let report = CheckedRun::of(&scenario, variant_of(&scenario, "all"), &outcome);
    assert_eq!(
        (report.conclusion.verdict, report.conclusion.problems),
        (Verdict::AsExpected, Vec::new())
    );
}

#[test]
fn a_run_that_panicked_or_did_not_finish_is_not_checked_further() {
    let scenario = scenario();
    let mut outcome = RunOf { acks: "1", loses_tail: false }.outcome();
    outcome.end = End::Panicked("index out of bounds at src/x.rs:3".to_owned());
    let report = CheckedRun::of(&scenario, 1, &outcome);
    assert_eq!(report.conclusion.verdict, Verdict::Panicked);
    assert!(
        report.conclusion.problems[0].contains("src/x.rs:3")
            && report.conclusion.expectations.is_empty()
    );
    outcome.end = End::Unfinished("no leader for orders-0".to_owned());
    assert_eq!(CheckedRun::of(&scenario, 1, &outcome).conclusion.verdict, Verdict::Unfinished);
}

#[test]
fn a_panic_is_explained_by_its_message_and_not_by_a_harm() {
    for loses_tail in [false, true] {
        let mut outcome = RunOf { acks: "1", loses_tail }.outcome();
        outcome.end = End::Panicked("at src/x.rs:3".to_owned());
        let runs = [CheckedRun::of(&scenario(), 1, &outcome)];
        let text = human(&runs, LOOK, Detail::Brief);
        assert!(text.starts_with("PANICKED") && text.contains("panicked: at src/x.rs:3"), "{text}");
        assert!(!text.contains("Why") && !text.contains("Fix"), "{text}");
    }
}

#[test]
fn a_pause_runs_from_the_first_wish_to_the_next_acknowledgement() {
    let scenario = scenario();
    let history = &mut Vec::new();
    push(history, EventType::Invoke, 1_000, send(0, None));
    push(history, EventType::Ok, 1_900, send(0, Some(0)));
    // Nobody tries between 1.9 s and 5 s; then one try fails after 2 s and the next succeeds after
    // 0.5 s.
    push(history, EventType::Invoke, 5_000, send(1, None));
    push(history, EventType::Fail, 7_000, send(1, None));
    history[3].error = Some(OperationError::TIMEOUT);
    push(history, EventType::Invoke, 8_000, send(2, None));
    push(history, EventType::Ok, 8_500, send(2, Some(1)));
    let trace: Vec<TraceEvent> = history.iter().filter_map(traced).collect();
    let timeline =
        Timeline::replay(&scenario.variants[1], &trace, &history.iter().cloned().collect());
    assert_eq!(timeline.longest_write_outage().as_millis(), 3_500);
}

#[test]
fn the_terminal_shows_a_row_per_variant_and_the_account() {
    insta::assert_snapshot!(human(&three_runs(), LOOK, Detail::Brief));
}

#[test]
fn many_seeds_are_a_row_per_variant_with_details_of_the_unexpected() {
    let mut runs: Vec<CheckedRun> = Vec::new();
    for seed in 1..=5 {
        runs.push(CheckedRun { seed, ..checked("1", seed != 3) });
    }
    insta::assert_snapshot!(human(&runs, LOOK, Detail::Brief));
}

#[test]
fn colour_does_not_change_what_is_written() {
    let colored = human(&three_runs(), Look { color: true, ..LOOK }, Detail::Brief);
    let mut plain = String::new();
    let mut rest = colored.as_str();
    while let Some((before, after)) = rest.split_once("\x1b[") {
        plain.push_str(before);
        rest = after.split_once('m').expect("a colour code ends in m").1;
    }
    plain.push_str(rest);
    assert_eq!(plain, human(&three_runs(), LOOK, Detail::Brief));
    assert_ne!(plain, colored);
}

#[test]
fn the_json_has_the_documented_fields() {
    let runs = three_runs();
    let json = Report::of(&runs[1..2]).to_json();
    insta::assert_snapshot!(json.replacen(env!("CARGO_PKG_VERSION"), "VERSION", 1));
}

#[test]
fn junit_has_a_failure_for_each_unexpected_run() {
    let runs = [checked("all", true), checked("1", false)];
    insta::assert_snapshot!(junit(&runs).expect("serializes"));
}

#[test]
fn markdown_has_a_table_and_the_accounts() {
    insta::assert_snapshot!(markdown(&three_runs()));
}

#[test]
fn a_report_directory_holds_page_history_and_trace() {
    let scenario = scenario();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let outcomes = ["0", "1", "all"].map(|acks| RunOf { acks, loses_tail: true }.outcome());
    let mut reports: Vec<CheckedRun> =
        (0..3).map(|variant| CheckedRun::of(&scenario, variant, &outcomes[variant])).collect();
    let keep = Keep { trace: true, history: true };
    let kept = |variant: usize| {
        (variant, Kept::of(&reports[variant], &outcomes[variant], keep).expect("memory"))
    };
    let kept: Vec<(usize, Kept)> = (0..3).map(kept).collect();
    files::write(
        &crate::folder::OutputFolder::new(directory.path()),
        &mut reports,
        kept,
        files::LISTED,
    )
    .expect("the directory is writable");
    let mut names: Vec<String> = std::fs::read_dir(directory.path())
        .expect("it was just written")
        .map(|entry| entry.expect("readable").file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    insta::assert_snapshot!(names.join("\n"), @r"
    .faultline-files
    history-acks=0-7.jsonl
    history-acks=1-7.jsonl
    history-acks=all-7.jsonl
    incident.svg
    report.html
    report.json
    sequence.mmd
    sequence.svg
    sequence.zh.svg
    trace-acks=0-7.jsonl
    trace-acks=1-7.jsonl
    trace-acks=all-7.jsonl
    variants.svg
    ");
    let read = |name: &str| {
        std::fs::read_to_string(directory.path().join(name)).expect("it was just written")
    };
    let (config, history) =
        faultline_trace::history::read(&read("history-acks=1-7.jsonl")).expect("our own history");
    let expected = config.texts("expected").expect("what the checker expects");
    assert!(expected["lost-write"].contains("acks=1"), "{expected:?}");
    assert_eq!(history.len(), outcomes[1].history.len());
    insta::assert_snapshot!("trace", read("trace-acks=1-7.jsonl"));
    let page = read("report.html");
    assert!(!page.contains("http://") && !page.contains("https://"), "self-contained");
    assert_eq!(page.matches("src=").count(), 1, "it only tests whether its neighbours are there");
    let page = page.replace(env!("CARGO_PKG_VERSION"), "[version]");
    let page = page.replace(include_str!("templates/page.css"), "[common styles]");
    let script = crate::script::link(crate::modules!("script": language));
    let page = page.replace(&script, "[common script]");
    insta::assert_snapshot!("page", without_charts(&without_player(&page)));
}

/// Keeps only the title of each chart. The charts have their own tests.
fn without_charts(page: &str) -> String {
    let mut parts = page.split("<figure");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |page, part| {
        let title = if part.starts_with(" class=\"sequence\"") {
            "a sequence diagram"
        } else {
            part.split(['<', '>']).skip_while(|it| *it != "title").nth(1).expect("a title")
        };
        format!("{page}[chart: {title}]{}", part.split_once("</figure>").expect("a figure ends").1)
    })
}

/// Cuts out the player, which `tests/suites/pages` tests in a browser.
fn without_player(page: &str) -> String {
    let (before, rest) =
        page.split_once("<style>\n.player").expect("a player begins with its styles");
    let (_, after) = rest.rsplit_once("</script>").expect("a player ends with its script");
    format!("{before}[player]{after}")
}

#[test]
fn each_known_defect_has_one_name_as_a_cause_as_a_mode_and_as_a_page() {
    use faultline_statement::Confirmed;
    let mut modes = Vec::new();
    for cause in faultline_checker::Cause::ALL {
        let mode = faultline_explanation::mode_of(*cause);
        let page = mode.and_then(|mode| match mode.defect()? {
            Confirmed::On(_) => Some(format!("docs/findings/{}.md", mode.name())),
            Confirmed::Nowhere => Some("docs/findings/unconfirmed.md".to_owned()),
        });
        assert_eq!(page, cause.page());
        let is_unconfirmed = cause.page().is_some_and(|page| page.ends_with("unconfirmed.md"));
        assert_eq!(faultline_explanation::is_suspected(*cause), is_unconfirmed);

        if page.is_some() {
            assert_eq!(serde_json::json!(cause), serde_json::json!(mode));
            modes.extend(mode);
        }
    }
    modes.sort();
    assert!(crate::Mode::ALL.iter().filter(|it| it.defect().is_some()).eq(&modes));
}

#[test]
fn a_report_says_that_it_has_left_out_a_rejected_statement() {
    let mut report = checked("1", true);
    let explanation = &mut report.explanations[0];
    explanation.rejected = explanation.statements.drain(..1).collect();
    assert!(
        human(&[report], Look::plain(1_000), Detail::Brief)
            .contains("1 statement failed its check")
    );
}

#[test]
fn the_note_of_a_row_has_each_metric_once() {
    for verdict in
        [Verdict::AsExpected, Verdict::Unexpected, Verdict::Unfinished, Verdict::Panicked]
    {
        let mut report = checked("1", true);
        report.conclusion.verdict = verdict;
        report.metrics.values.insert((View::SOURCE, Metric::Reordered), 701);
        report.metrics.values.insert((View::SOURCE, Metric::Unprocessed), 703);
        (
            report.metrics.counts.unconfirmed,
            report.metrics.counts.unprocessed,
            report.metrics.counts.aborted,
        ) = (702, 703, 704);
        report.metrics.consumers.partitions.push(Default::default());
        let note = &crate::table::Line::of(&report, 0, crate::Language::English)[0].note;
        for metric in ["701", "702", "703", "704"] {
            assert_eq!(note.matches(metric).count(), 1, "{verdict:?}: {note}");
        }
    }
}
