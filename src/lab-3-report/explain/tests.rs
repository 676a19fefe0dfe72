//! Hand-made runs for what no shipped scenario does: broken rules, wrong reads, and where an explanation ends.

use faultline_judge::breach::Breach;
use faultline_judge::{Cause, ClusterState, Violation};
use faultline_protocol::defect::Asked;
use faultline_protocol::observe::{
    BatchInfo, GroupEvent, LogEvent, LogStartReason, Observation, ReplicaEvent, ResponseEvent, TruncationReason,
};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, ResetReason, TopicPartition};
use faultline_scenario::Scenario;
use faultline_trace::history::{EventType, Function, History, HistoryEvent, MicroOp, Value};
use faultline_trace::outcome::End;
use faultline_trace::{OperationError, TraceEvent};
use faultline_world::Time;

use super::*;

/// A run written event by event; every event takes a millisecond.
struct Run {
    trace: Vec<TraceEvent>,
    history: History,
    violations: Vec<Violation>,
    scenario: Scenario,
}

const SCENARIO: &str = r#"# A run written by hand.
[[topic]]
name = "orders"
replication-factor = 3
config = { "min.insync.replicas" = 2 }
[[workload]]
kind = "produce"
topic = "orders"
records = 1
acks = "ACKS"
config = { "enable.idempotence" = false }
[[workload]]
kind = "consume"
topic = "orders"
config = { "auto.offset.reset" = "latest" }
"#;

fn orders() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

fn batch(offset: i64, epoch: i32, value: u64) -> BatchInfo {
    let (base_offset, leader_epoch) = (Offset(offset), LeaderEpoch(epoch));
    BatchInfo { base_offset, last_offset: base_offset, leader_epoch, crc: 1_000 + value as u32 }
}

impl Run {
    /// Three replicas, broker 1 leads, consumer-1 is process 1, producer-1 process 0.
    fn with(acks: &str) -> Run {
        let scenario = faultline_scenario::parse("run", "", &SCENARIO.replace("ACKS", acks)).expect("a good scenario");
        let run = Run { trace: Vec::new(), history: History::default(), violations: Vec::new(), scenario };
        run.event("producer-1", TraceKind::Process { process: 0 })
            .event("consumer-1", TraceKind::Process { process: 1 })
            .elects(1, 0, &[1, 2, 3])
            .leads(1, 0)
            .event("lab", TraceKind::Phase(Phase::Workload))
    }

    fn now(&self) -> Time {
        Time::from_millis(self.trace.len() as u64 + 1)
    }

    fn event(mut self, machine: &str, what: TraceKind) -> Run {
        let at = self.now();
        self.trace.push(TraceEvent { at, machine: machine.into(), what, because: None });
        self
    }

    fn leads(self, broker: i32, epoch: i32) -> Run {
        let name = format!("broker-{broker}");
        let is_append = |event: &&TraceEvent| {
            *event.machine == *name
                && matches!(event.what, TraceKind::Observed(Observation::Log(_, LogEvent::Appended { .. })))
        };
        let log_end = Offset(self.trace.iter().filter(is_append).count() as i64);
        let (leader_epoch, isr) = (LeaderEpoch(epoch), Vec::new());
        self.observes(broker, Observation::Replica(orders(), ReplicaEvent::BecameLeader { leader_epoch, log_end, isr }))
    }

    fn observes(self, broker: i32, observation: Observation) -> Run {
        self.event(&format!("broker-{broker}"), TraceKind::Observed(observation))
    }

    fn elects(self, leader: i32, epoch: i32, isr: &[i32]) -> Run {
        let change = faultline_testkit::partition_changed(orders(), leader, (epoch, epoch), isr, false);
        self.event("controller", TraceKind::Observed(change))
    }

    fn appends(self, broker: i32, offset: i64, epoch: i32, value: u64, as_leader: bool) -> Run {
        let (batches, leader_epoch) = (vec![batch(offset, epoch, value)], LeaderEpoch(epoch));
        self.observes(
            broker,
            Observation::Log(
                orders(),
                LogEvent::Appended { as_leader, leader_epoch, batches: batches.into(), sequences: None },
            ),
        )
    }

    fn truncates(self, broker: i32, from: i64, to: i64, reason: TruncationReason) -> Run {
        let (from, to) = (Offset(from), Offset(to));
        self.observes(broker, Observation::Log(orders(), LogEvent::Truncated { from, to, reason }))
    }

    fn high_watermark(self, broker: i32, offset: i64) -> Run {
        let offset = Offset(offset);
        self.observes(
            broker,
            Observation::Replica(orders(), ReplicaEvent::HighWatermark { offset, as_leader: true, follower: None }),
        )
    }

    fn operation(mut self, process: i64, kind: EventType, op: MicroOp) -> Run {
        let f = if matches!(op, MicroOp::Send { .. }) { Function::Send } else { Function::Poll };
        let (index, time) = (self.history.len() as u64, self.now().as_nanos());
        let value = Some(Value::Ops(vec![op].into()));
        let (error, seek_to_beginning, rebalance_log) = (None, None, None);
        self.history.push(HistoryEvent {
            index,
            process,
            kind,
            f,
            time,
            value,
            error,
            seek_to_beginning,
            rebalance_log,
            group: None,
            committed: None,
            after_event: self.trace.len() - 1,
        });
        self
    }

    fn sends(self, value: u64, attempt: u32, broker: i32) -> Run {
        let partition = "orders-0".to_owned();
        let run = if attempt == 1 {
            let op = MicroOp::send(partition.clone(), value.into(), None);
            let run = self.operation(0, EventType::Invoke, op);
            run.event("producer-1", TraceKind::Sent { partition: partition.clone().into(), value })
        } else {
            self
        };
        let (crc, values, broker) = (1_000 + value as u32, vec![value], BrokerId(broker));
        run.event(
            "producer-1",
            TraceKind::BatchSent {
                partition: partition.into(),
                crc,
                values: values.into(),
                attempt,
                broker,
                restated: false,
            },
        )
    }

    fn acknowledged(self, leader: i32, value: u64, offset: i64, required_acks: i16) -> Run {
        let (base_offset, last_offset) = (Offset(offset), Offset(offset));
        let answer =
            Observation::Response(orders(), ResponseEvent::Acknowledged { required_acks, base_offset, last_offset });
        let partition = "orders-0".to_owned();
        let op = MicroOp::send(partition.clone(), value.into(), Some(offset));
        let run = self.observes(leader, answer).operation(0, EventType::Ok, op);
        run.event("producer-1", TraceKind::Acked { partition: partition.into(), value, offset: Some(offset) })
    }

    fn fails(self, value: u64) -> Run {
        let (partition, error) = ("orders-0".to_owned(), "NOT_ENOUGH_REPLICAS".to_owned());
        let op = MicroOp::send(partition.clone(), value.into(), None);
        self.operation(0, EventType::Fail, op).event(
            "producer-1",
            TraceKind::Failed { partition: partition.into(), value, error: OperationError::parse(&error) },
        )
    }

    fn polls(self, process: i64, records: &[(i64, u64)]) -> Run {
        let records = records.iter().map(|(offset, value)| (Some(*offset), Json::from(*value))).collect();
        let records = [("orders-0".into(), records)].into_iter().collect();
        self.operation(process, EventType::Ok, MicroOp::Poll { records })
    }

    fn reads_back(self, records: &[(i64, u64)]) -> Run {
        let run = self.event("final-reader", TraceKind::Process { process: 9 });
        run.event("lab", TraceKind::Phase(Phase::FinalRead)).polls(9, records)
    }

    /// Every replica has the record and the producer knows it.
    fn commits(self, offset: i64, value: u64) -> Run {
        let run = self.sends(value, 1, 1).appends(1, offset, 0, value, true);
        let run = run.appends(2, offset, 0, value, false).appends(3, offset, 0, value, false);
        run.high_watermark(1, offset + 1).acknowledged(1, value, offset, -1)
    }

    /// The observer saw an invariant broken by the event before.
    fn violates(mut self, breach: Breach) -> Run {
        let (name, detail, mut state) = (breach.rule().to_string(), breach.to_string(), self.state());
        state.violate(self.now(), orders(), breach);
        self.violations.extend(state.violations.pop());
        self.event("lab", TraceKind::Violated { name, partition: "orders-0".to_owned(), detail })
    }

    fn state(&self) -> ClusterState {
        ClusterState::replay(&self.scenario.variants[0], &self.trace)
    }

    fn explain(&self, wanted: &Wanted) -> Result<Vec<Explanation>, Unknown> {
        let outcome = RunOutcome {
            timeline: faultline_timeline::Timeline::replay(&self.scenario.variants[0], &self.trace, &self.history)
                .into(),
            contents: faultline_trace::outcome::Contents::new(),
            seed: 1,
            end: End::Complete,
            history: self.history.clone(),
            dropped: None,
            trace: std::sync::Arc::new(self.trace.clone().into()),
            faults: Vec::new(),
            pinned: std::collections::BTreeMap::new(),
            violations: self.violations.clone(),
            state: self.state().into(),
            groups: None,
            digest: 0,
            started_at: Time::ZERO,
            ended_at: self.now(),
            wall_ms: 0,
            cpu: None,
            asked: Asked::default(),
            messages: 0,
            events: self.trace.len() as u64,
        };
        explain(&self.scenario.variants[0], &outcome, wanted)
    }

    fn only(&self, kind: &str) -> Explanation {
        let all = self.explain(&Wanted::All).expect("nothing in particular is asked for");
        let found: Vec<&Explanation> = all.iter().filter(|e| e.kind.name() == kind).collect();
        let kinds: Vec<&str> = all.iter().map(|e| e.kind.name()).collect();
        assert_eq!(found.len(), 1, "{kind} among {kinds:?}");
        found[0].clone()
    }
}

fn why(explanation: &Explanation) -> String {
    explanation.reasons.iter().map(|reason| reason.text.as_str()).collect::<Vec<_>>().join(" ")
}

fn text(explanation: &Explanation) -> String {
    human(std::slice::from_ref(explanation), false, 110)
}

#[test]
fn a_committed_record_that_an_in_sync_leader_never_had_breaks_leader_completeness() {
    let run = Run::with("all").sends(7, 1, 1).appends(1, 0, 0, 7, true).high_watermark(1, 1).acknowledged(1, 7, 0, -1);
    let run = run.elects(2, 1, &[1, 2, 3]).truncates(1, 1, 0, TruncationReason::DivergingEpoch).reads_back(&[]);
    let lost = run.only("unseen");
    assert!(lost.is_bug());
    assert_eq!((lost.holders.as_deref(), lost.isr.as_deref()), (Some(&[1][..]), Some(&[1, 2, 3][..])));
    insta::assert_snapshot!(text(&lost));
}

#[test]
fn truncation_to_the_own_high_watermark_is_named_as_the_rule_before_kip_101() {
    let run = Run::with("all").commits(0, 7).truncates(2, 1, 0, TruncationReason::HighWatermark);
    let run = run.elects(2, 1, &[1, 2, 3]).truncates(1, 1, 0, TruncationReason::DivergingEpoch);
    let run = run.truncates(3, 1, 0, TruncationReason::DivergingEpoch).reads_back(&[]);
    let lost = run.only("unseen");
    assert!(lost.is_bug(), "{:?}", lost.ruling);
    assert!(why(&lost).contains("KIP-101"), "{}", why(&lost));
    assert_eq!(lost.holders.as_deref(), Some(&[1, 3][..]), "before the election of broker-2");
    insta::assert_snapshot!(text(&lost));
}

#[test]
fn retention_is_the_cause_whether_the_broker_led_then_or_was_elected_later() {
    let deletes = |broker| {
        let moved = LogEvent::StartMoved {
            from: Offset(0),
            to: Offset(1),
            reason: LogStartReason::RetentionTime,
            log_bytes: 0,
        };
        Run::with("all").commits(0, 7).observes(broker, Observation::Log(orders(), moved))
    };
    let cause = |run: Run| why(&run.reads_back(&[]).explain(&Wanted::All).expect("nothing is asked for")[0]);
    let leading = cause(deletes(1));
    assert!(leading.starts_with("Cause: broker-1 deleted its log below offset 1 (retention.ms)."), "{leading}");
    let elected_later = cause(deletes(2).elects(2, 1, &[1, 2, 3]));
    assert!(elected_later.starts_with("Cause: broker-2 deleted its log below offset 1"), "{elected_later}");
}

#[test]
fn an_acknowledgement_without_an_append_breaks_the_promise() {
    let run = Run::with("1").sends(7, 1, 1).acknowledged(1, 7, 0, 1).reads_back(&[]);
    let lost = run.only("unseen");
    assert!(lost.is_bug(), "{:?}", lost.ruling);
    assert!(lost.summary.contains("no leader ever appended it"), "{}", lost.summary);
}

#[test]
fn a_record_of_a_deposed_leader_is_decided_by_the_election_that_it_missed() {
    let run = Run::with("1").commits(0, 6).elects(2, 1, &[2, 3]).leads(2, 1);
    let run = run.sends(7, 1, 1).appends(1, 1, 0, 7, true).acknowledged(1, 7, 1, 1);
    let run = run.truncates(1, 2, 1, TruncationReason::DivergingEpoch).reads_back(&[(0, 6)]);
    let lost = run.only("unseen");
    assert_eq!(lost.cause(), Some(Cause::LeadershipMoved));
    insta::assert_snapshot!(text(&lost));
}

#[test]
fn a_record_that_failed_and_was_read_breaks_a_rule() {
    let run =
        Run::with("1").sends(7, 1, 1).appends(1, 0, 0, 7, true).fails(7).polls(1, &[(0, 7)]).reads_back(&[(0, 7)]);
    let read = run.only("aborted-read");
    assert!(read.is_bug(), "{:?}", read.ruling);
    insta::assert_snapshot!(text(&read));
}

#[test]
fn a_value_that_nobody_sent_is_told_with_its_reader() {
    let run = Run::with("1").commits(0, 7).polls(1, &[(0, 99)]).reads_back(&[(0, 7)]);
    let phantom = run.only("phantom");
    assert_eq!((phantom.is_bug(), phantom.offset), (true, Some(0)));
    assert!(phantom.summary.starts_with("consumer-1 read 99"), "{}", phantom.summary);
}

#[test]
fn a_skip_after_a_reset_is_explained_by_the_reset() {
    let run = Run::with("all").commits(0, 6).commits(1, 7).commits(2, 8).polls(1, &[(0, 6)]);
    let (from, to, reason) = (Offset(0), Offset(2), faultline_protocol::observe::LogStartReason::DeleteRecords);
    let run = run.observes(1, Observation::Log(orders(), LogEvent::StartMoved { from, to, reason, log_bytes: 0 }));
    let (partition, reason) = ("orders-0".to_owned(), ResetReason::OutOfRange);
    let run = run.event("consumer-1", TraceKind::PositionReset { partition: partition.into(), from: 1, to: 2, reason });
    let run = run.polls(1, &[(2, 8)]).reads_back(&[(0, 6), (1, 7), (2, 8)]);
    let skip = run.only("poll-skip");
    assert_eq!(skip.cause(), Some(Cause::BeganAtEnd));
    insta::assert_snapshot!(text(&skip));
}

#[test]
fn a_skip_after_a_followers_out_of_range_breaks_a_rule_if_the_leader_had_the_position() {
    let run = Run::with("all").commits(0, 6).commits(1, 7).commits(2, 8);
    let run = run.observes(
        1,
        Observation::Response(orders(), ResponseEvent::ReferredTo { offset: Offset(0), replica: BrokerId(2) }),
    );
    let (from, to, reason) = (Offset(0), Offset(2), faultline_protocol::observe::LogStartReason::RetentionTime);
    let run = run.polls(1, &[(0, 6)]);
    let run = run.observes(2, Observation::Log(orders(), LogEvent::StartMoved { from, to, reason, log_bytes: 0 }));
    let (partition, reason) = ("orders-0".to_owned(), ResetReason::OutOfRange);
    let run = run.event("consumer-1", TraceKind::PositionReset { partition: partition.into(), from: 1, to: 2, reason });
    let skip = run.polls(1, &[(2, 8)]).reads_back(&[(0, 6), (1, 7), (2, 8)]).only("poll-skip");
    assert!(skip.is_bug());
    insta::assert_snapshot!(text(&skip));
}

#[test]
fn going_back_is_explained_by_whose_answer_it_was_and_by_who_had_deleted_what() {
    let goes_back = |answer| {
        let run = Run::with("all").commits(0, 6).commits(1, 7).polls(1, &[(0, 6)]).polls(1, &[(1, 7)]);
        let (from, to, reason) = (Offset(0), Offset(3), faultline_protocol::observe::LogStartReason::RetentionTime);
        let run = run.observes(1, Observation::Log(orders(), LogEvent::StartMoved { from, to, reason, log_bytes: 0 }));
        let (partition, reason) = ("orders-0".to_owned(), answer);
        let run =
            run.event("consumer-1", TraceKind::PositionReset { partition: partition.into(), from: 2, to: 0, reason });
        run.polls(1, &[(0, 6)]).reads_back(&[(0, 6), (1, 7)]).only("nonmonotonic-poll")
    };
    insta::assert_snapshot!(text(&goes_back(ResetReason::OutOfRange)));
    insta::assert_snapshot!(text(&goes_back(ResetReason::OutOfRangeAtFollower)));
}

#[test]
fn a_skip_without_a_reason_breaks_a_rule() {
    let run = Run::with("all").commits(0, 6).commits(1, 7).commits(2, 8).polls(1, &[(0, 6)]).polls(1, &[(2, 8)]);
    let skip = run.reads_back(&[(0, 6), (1, 7), (2, 8)]).only("poll-skip");
    assert!(skip.is_bug(), "{:?}", skip.ruling);
    assert!(why(&skip).starts_with("The cause is not known"), "{}", why(&skip));
}

const DIVERGED: Breach = Breach::Diverged { broker: BrokerId(1), offset: Offset(1), high_watermark: Offset(2) };

#[test]
fn a_violation_has_the_event_that_revealed_it_and_the_judges_ruling() {
    let broken = Run::with("all").commits(0, 6).high_watermark(1, 2).violates(DIVERGED).only("log-matching");
    assert!(broken.is_bug(), "{:?}", broken.ruling);
    let marked = broken.timeline.iter().find(|moment| moment.decisive).expect("the event before it");
    assert_eq!(marked.text, "moved the high watermark of orders-0 to 2 as leader");
    let told = text(&broken);
    assert!(told.contains("and not the decision that led to it.") && !told.contains("Cause"), "{told}");
    // The power loss of another replica excuses nothing.
    let dark = Run::with("all").commits(0, 6).event("broker-2", TraceKind::Stopped { power_lost: true });
    assert!(dark.high_watermark(1, 2).violates(DIVERGED).only("log-matching").is_bug());
}

#[test]
fn two_owners_are_traced_to_the_coordinator_that_gave_the_partition_away_or_to_their_joining() {
    let told = |unclaimed: bool| {
        let text = SCENARIO.replace("ACKS", "all") + "group = \"billing\"\nclients = 2\n";
        let scenario = faultline_scenario::parse("run", "", &text).expect("a good scenario");
        let run = Run { scenario, ..Run::with("all") }.event("consumer-1", TraceKind::Joined { generation: 3 });
        let group = "billing".to_owned();
        let run = if unclaimed {
            run.observes(1, Observation::Group(group, GroupEvent::Unclaimed { partition: orders() }))
        } else {
            run
        };
        let run = run.event("consumer-2", TraceKind::Joined { generation: 3 });
        let members = ["consumer-1", "consumer-2"].map(str::to_owned);
        run.violates(Breach::OwnedTwice { group: "billing".to_owned(), members, generation: 3 }).only("owned-twice")
    };
    let cause = |told: &Explanation| {
        let decisive = told.timeline.iter().find(|moment| moment.decisive).expect("there is a cause");
        (decisive.machine.clone(), decisive.text.clone())
    };
    let by_coordinator = told(true);
    assert_eq!(by_coordinator.cause(), Some(Cause::NotLetGo));
    assert_eq!(cause(&by_coordinator).0, "broker-1");
    assert_eq!(by_coordinator.timeline.iter().filter(|moment| moment.text == "joined generation 3").count(), 2);
    let broken = told(false);
    assert!(broken.is_bug(), "{:?}", broken.ruling);
    assert_eq!(cause(&broken), ("consumer-2".to_owned(), "joined generation 3".to_owned()));
}

#[test]
fn a_healthy_record_has_a_life_and_no_anomaly() {
    let run = Run::with("all").commits(0, 6).reads_back(&[(0, 6)]);
    assert_eq!(run.explain(&Wanted::All), Ok(Vec::new()));
    let wanted = Wanted::Record { partition: "orders-0".to_owned(), offset: 0 };
    let lives = run.explain(&wanted).expect("it is there");
    assert_eq!((lives.len(), lives[0].kind.name(), lives[0].ruling.clone()), (1, "kept", None));
    insta::assert_snapshot!(text(&lives[0]));
}

#[test]
fn an_unknown_record_names_the_nearest() {
    let run = Run::with("all").commits(0, 6).commits(1, 7).reads_back(&[(0, 6), (1, 7)]);
    let ask = |partition: &str, offset: i64| {
        let wanted = Wanted::Record { partition: partition.to_owned(), offset };
        run.explain(&wanted).expect_err("there is no such record").to_string()
    };
    assert_eq!(ask("orders-0", 512), "no record is known at orders-0@512; the nearest is orders-0@1");
    assert_eq!(ask("orders-1", 0), "no record was sent to orders-1; there are orders-0");
}

#[test]
fn records_of_one_fate_are_told_once() {
    let mut run = Run::with("1");
    for offset in 0..3 {
        let value = 6 + offset as u64;
        run = run.sends(value, 1, 1).appends(1, offset, 0, value, true).acknowledged(1, value, offset, 1);
    }
    let run = run.elects(2, 1, &[1, 2, 3]).truncates(1, 3, 0, TruncationReason::DivergingEpoch).reads_back(&[]);
    let lost = run.only("unseen");
    assert_eq!(lost.same_fate, SameFate { records: 3, offsets: vec![(0, 2)] });
    assert_eq!(lost.same_fate_text().as_deref(), Some("The same happened to offsets 0 to 2, 3 records of orders-0."));
}

#[test]
fn a_record_that_is_there_and_was_not_read_is_not_told_as_gone() {
    let kept = Run::with("1").commits(0, 6).sends(7, 1, 1).appends(1, 1, 0, 7, true).acknowledged(1, 7, 1, 1);
    let above = kept.reads_back(&[(0, 6)]).only("unseen");
    assert_eq!(above.offset, Some(1));
    assert!(above.summary.ends_with("The last leader has it. Nobody read it back."), "{}", above.summary);
    assert_eq!(above.reasons[0].text, "Cause: the high watermark stayed at 1, and consumers read only below it.");
    let error = "corrupt records in orders-0 at position 0: batch at offset 0: unsupported magic 34".to_owned();
    let stuck = Run::with("all").commits(0, 6).reads_back(&[]);
    let stuck = stuck
        .event("final-reader", TraceKind::ReadFailed { partition: Some(orders().name), error: error.clone() })
        .only("unseen");
    assert_eq!(stuck.reasons[0].text, format!("Cause: the final reader stopped: {error}."));
}
