//! The verbs of golden tests, and the events that they stand for.

use std::time::Duration;

use faultline_protocol::detail::Detail;
use faultline_protocol::observe::*;
use faultline_protocol::share::RecordState;
use faultline_protocol::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, Placement, ResetReason,
};
use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp, Rebalance, Value};
use faultline_trace::{Phase, TraceKind, TransactionCall, machine_of};
use faultline_world::Time;
use faultline_world::name::Name;

use super::golden::{FAULTS, GoldenTest, Step, Verdict};
use crate::check::Anomaly;
use crate::state::members::MemberDetail;
use crate::state::partition::Replica;
use crate::violation::ViolationKind;
use crate::{Checker, check};

const HEALTHY: &str =
    "elect 1/0 123; p1 sends a b; b123 appends a@0 b@1; b1 hw 2; p1 acked a@0 b@1";

impl GoldenTest {
    /// Returns the rulings on anomalies, if the step asks for them.
    pub(super) fn perform(&mut self, step: &Step) -> Vec<Verdict> {
        let (kind, digits) = step.words[0].split_at(1);
        match (kind, digits.parse::<i64>()) {
            ("b", Ok(_)) => {
                for broker in brokers(digits) {
                    self.of_broker(broker, step);
                }
            }
            ("p", Ok(number)) => self.of_producer(&format!("producer-{number}"), number, step),
            ("c", Ok(number)) => self.of_consumer(&format!("consumer-{number}"), 10 + number, step),
            ("s", Ok(number)) => self.of_share_leader(&format!("broker-{number}"), step),
            ("q", Ok(number)) => self.of_voter(&format!("controller-{number}"), step),
            _ if ["lost", "finds"].contains(&step.words[0]) => return self.anomalies(step),
            _ => self.of_runner(step),
        }
        Vec::new()
    }

    /// `lost` rules on records that nobody finds any more, and `finds` on all cases of an anomaly
    /// in the history.
    fn anomalies(&self, step: &Step) -> Vec<Verdict> {
        let checker = Checker::new(&self.state, &self.history);
        let partition = step.partition();
        let verdict = |rule: &str, ruling| Verdict {
            rule: rule.to_owned(),
            partition: Some(partition),
            ruling,
        };
        if step.words[0] == "lost" {
            let lost = |(value, offset): (u64, i64)| {
                checker.lost(&partition.name, Some(offset), &value.into())
            };
            return records(step).map(|record| verdict("lost", lost(record))).collect();
        }
        let anomaly = Anomaly::named(step.words[1]).expect("an anomaly");
        let found = check::analyze(&self.history);
        found
            .evidence(anomaly)
            .iter()
            .map(|case| verdict(anomaly.name(), checker.anomaly(anomaly, case)))
            .collect()
    }

    pub(super) fn observe(&mut self, machine: &str, observation: Observation) {
        self.push(machine, TraceKind::Observed(observation));
    }

    /// The third word is the offset of a record, if it is a number.
    fn of_share_leader(&mut self, broker: &str, step: &Step) {
        use RecordState::{Acknowledged, Acquired, Available};
        let offset = step.words.get(2).and_then(|word| word.parse().ok()).map(Offset);
        let delivery_count = step.option("count").unwrap_or(1);
        let of = |state| {
            Vec::from_iter(offset.map(|at| StateRange {
                first: at,
                last: at,
                state,
                delivery_count,
            }))
        };
        let stored = of(step.option::<String>("as").map_or(Available, |_| Acknowledged));
        let since = self.now;
        let start = Offset(step.option("start").unwrap_or(0));
        let changed = |state| ShareStep::Changed {
            by: DeliveryEnd::Acknowledged,
            member: step.option("by"),
            batches: of(state),
        };
        let what = match step.words[1] {
            "loads" => ShareStep::Loaded {
                since,
                leader_epoch: LeaderEpoch(step.option("epoch").unwrap_or(0)),
                state_epoch: step.option("state-epoch").unwrap_or(0),
                start,
                by: if step.has("latest") { Placement::Latest } else { Placement::Committed },
                batches: stored,
                stored_in: 0,
            },
            verb @ ("gives" | "renews") => ShareStep::Acquired {
                member: step.option("to").expect("a member"),
                batches: of(Acquired),
                is_renewal: verb == "renews",
            },
            "requests" => {
                ShareStep::Requested { state_epoch: step.option("state-epoch").unwrap_or(0) }
            }
            "initializes" => {
                ShareStep::Initializing { state_epoch: step.option("state-epoch").unwrap_or(0) }
            }
            "releases" => changed(Available),
            "accepts" => changed(Acknowledged),
            verb @ ("stores" | "fails") => {
                let error_code = (verb == "fails").then(|| ErrorCode::RequestTimedOut.code());
                ShareStep::Stored { since, start, batches: stored, error_code }
            }
            other => panic!("a leader of a share partition cannot `{other}`"),
        };
        if let Some(Offset(offset)) =
            offset.filter(|_| step.words[1] == "accepts" && !step.has("unasked"))
        {
            let partition = step.partition().name;
            self.push("consumer-5", TraceKind::Processed { partition, offset, value: None });
        }
        let event =
            ShareEvent { group: "jobs".into(), topic_id: Default::default(), load: 0, step: what };
        self.observe(broker, Observation::Share(step.partition(), Box::new(event)));
    }

    fn of_runner(&mut self, step: &Step) {
        // The runner checks progress only after a long wait.
        if matches!(
            step.words[..],
            ["check", "whole" | "readable" | "owners" | "positions" | "shares", ..]
        ) && !step.has("at-once")
        {
            self.now += crate::progress::RECOVERY;
        }

        let id = step.partition();
        let now = self.now;
        match step.words[..] {
            ["set", ..] => {}
            ["on", "kafka"] => self.state.is_real = true,
            ["check", "shares", ..] => {
                let due = if step.has("due") { vec![id] } else { Vec::new() };
                self.state.check_share_group(now, &self.history, "jobs".into(), &due);
            }
            ["healthy"] => self.also(HEALTHY),
            ["readmit", broker] => self.also(&format!("unfence {broker}; wait 1")),
            ["repeat", _, ..] => {
                for _ in 0_u32..step.at(1) {
                    self.also(&step.words[2..].join(" "));
                }
            }
            ["at", _] => self.now = Time::from_millis(step.at(1)),
            ["wait", _] => {
                self.now += Duration::from_secs(step.at(1));
                self.observe(
                    "broker-4",
                    Observation::Response(id, ResponseEvent::Refused { error_code: 0 }),
                );
            }
            ["phase", "workload"] => self.push("lab", TraceKind::Phase(Phase::Workload)),
            ["phase", "healed"] => self.push("lab", TraceKind::Phase(Phase::Healed)),
            ["phase", "final-read"] => self.push("lab", TraceKind::Phase(Phase::FinalRead)),
            [verb @ ("fault" | "begin" | "end"), name, machine, ..] => {
                let index = fault_index(name);
                let file =
                    if name == "rot" { format!(":data/{id}/0.log byte 7") } else { String::new() };
                let targets = vec![format!("{machine}{file}")];
                if verb != "end" {
                    self.push("lab", TraceKind::FaultStarted { index, targets: targets.clone() });
                }
                if verb != "begin" {
                    self.push("lab", TraceKind::FaultEnded { index, targets });
                }
            }
            ["reject", client, name] => {
                let index = fault_index(name);
                self.push(
                    client,
                    TraceKind::FaultHit {
                        index,
                        detail: String::new(),
                        from: client.into(),
                        to: "broker-1".into(),
                    },
                );
            }
            ["confirm", name] => self.state.confirmed(fault_index(name)),
            ["check", "whole", ..] => {
                self.state.violate(now, id, self.state.partitions[&id].why_not_whole())
            }
            ["check", "readable", ..] => {
                if self.state.final_read.is_none() {
                    self.also("phase final-read");
                }
                self.state.violate(now, id, ViolationKind::Unreadable { seconds: 600 });
            }
            ["check", "markers"] => self.state.check_markers(now),
            ["check", "owners", ..] => self.state.check_groups(now, false, true),
            ["check", "positions", ..] => self.state.check_groups(now, true, false),
            ["check", "skips"] => self.state.check_skips(&self.history),
            ["check", "resignations"] => self.state.check_resignations(&self.variant),
            ["group", ..] => self.of_group_coordinator(step),
            ["job", ..] => self.of_transaction_coordinator(step),
            _ => self.of_controller(step),
        }
    }

    fn of_controller(&mut self, step: &Step) {
        let partition = step.partition();
        let event = match step.words[0] {
            "isr" | "elect" => return self.change_partition(step),
            verb @ ("fence" | "unfence") => {
                let broker = BrokerId(step.at(1));
                let epoch =
                    step.option("epoch").map(BrokerEpoch).or(self.state.brokers.get(broker).epoch);
                ControllerEvent::Fenced {
                    broker,
                    broker_epoch: epoch.unwrap_or(BrokerEpoch(1)),
                    fenced: verb == "fence",
                }
            }
            "unregister" => ControllerEvent::Unregistered { broker: BrokerId(step.at(1)) },
            "clear-elr" => ControllerEvent::ElrCleared { partition },
            "delete" => {
                ControllerEvent::PartitionDeleted { partition, topic_id: uuid::Uuid::nil() }
            }
            _ => panic!("no such step: {:?}", step.words),
        };
        self.observe("controller", Observation::Controller(event));
    }

    /// `isr LEADER/EPOCH MEMBERS` is the controller's decision. With `elect`, the leader also takes
    /// over. A leader that stays hears of its new ISR, unless that is `unheard`.
    fn change_partition(&mut self, step: &Step) {
        let partition = step.partition();
        let members = step.words[2];
        let (leader, epoch) = step.words[1].split_once('/').expect("leader/epoch");
        let leader = brokers(leader).pop().unwrap_or(BrokerId::NONE);
        let leader_epoch = LeaderEpoch(epoch.parse().expect("an epoch"));
        let known = self.state.partitions.get(&partition);
        let next = known.map_or(0, |known| known.partition_epoch.0 + 1);
        let stays = known
            .is_some_and(|known| known.is_led_by(leader) && known.leader_epoch == leader_epoch);
        let hears = stays && !step.has("unheard");
        let list = |name| step.option::<String>(name).map(|digits| brokers(&digits));
        let change = ControllerEvent::PartitionChanged {
            partition,
            leader,
            leader_epoch,
            partition_epoch: PartitionEpoch(step.option("partition-epoch").unwrap_or(next)),
            isr: brokers(members),
            replicas: list("replicas").unwrap_or(brokers("123")),
            elr: list("elr").unwrap_or_default(),
            last_known_leader: step.option("last").map(BrokerId),
            unclean: step.has("unclean"),
        };
        if hears {
            self.also(&format!("b{leader} views {members} 1234 in={}", alias(step)));
        }
        self.observe("controller", Observation::Controller(change));
        if hears {
            self.also(&format!("b{leader} views {members} {members} in={}", alias(step)));
        } else if step.words[0] == "elect" {
            self.also(&format!("b{leader} leads {epoch} in={}", alias(step)));
        }
    }

    fn replica(&self, broker: BrokerId, step: &Step) -> Option<&Replica> {
        self.state.known(step.partition())?.replica(broker)
    }

    /// A disk that has lied loses its marker of a clean shutdown, and its records from the offset
    /// `unkept` on.
    fn expose_lie(&mut self, broker: BrokerId, step: &Step) {
        if self.state.has_lied(broker) {
            let offsets = Offset(step.option("unkept").unwrap_or(0))
                ..self.replica(broker, step).map_or(Offset::ZERO, |of| of.log.log_end());
            self.state.write_is_lost(
                broker,
                &format!("data/{}/0.log", step.partition()),
                Some(offsets),
            );
            self.state.write_is_lost(broker, "data/.kafka_cleanshutdown", None);
        }
    }

    fn of_broker(&mut self, broker: BrokerId, step: &Step) {
        let machine = machine_of(broker);
        let id = step.partition();
        let registered = |epoch| {
            Observation::Broker(BrokerEvent::Registered { broker_epoch: BrokerEpoch(epoch) })
        };
        match step.words[1] {
            "starts" => self.push(&machine, TraceKind::Started),
            "crashes" => self.push(&machine, TraceKind::Stopped { power_lost: false }),
            "loses-power" => {
                self.expose_lie(broker, step);
                self.push(&machine, TraceKind::Stopped { power_lost: true });
            }
            "loses-index" => self.state.write_is_lost(broker, "data/orders-0/0.txnindex", None),
            "loses-epochs" => {
                let path = format!("data/{id}/leader-epoch-checkpoint");
                self.state.write_is_lost(broker, &path, None);
            }
            "has-wrong-epochs" => {
                let wrong = Detail::WrongEpochs(id, Offset(step.at(2))..Offset(step.at(3)));
                self.observe(&machine, Observation::Detail(wrong));
            }
            "drops-topic" => {
                let topic = id.topic.0.as_str().into();
                self.observe(&machine, Observation::Detail(Detail::OffsetsDeleted { topic }));
            }
            "proposes-unregistered" => {
                let proposed = Detail::ProposedUnregistered(id, BrokerId(step.at(2)));
                self.observe(&machine, Observation::Detail(proposed));
            }
            "drops-cache" => self.expose_lie(broker, step),
            "loses-disk" => self.state.log_is_gone(&machine, &id),
            "shuts-down" => self.observe(&machine, Observation::Broker(BrokerEvent::CleanShutdown)),
            "loses-dir" => self.observe(
                &machine,
                Observation::Broker(BrokerEvent::LogDirFailed {
                    log_dir: "data".into(),
                    is_full: false,
                    largest: None,
                }),
            ),
            "cannot-create" => {
                let rejected = BrokerEvent::TopicRejected {
                    topic: id.topic.to_string(),
                    error_code: ErrorCode::InvalidReplicationFactor.code(),
                    replicas: 5,
                    brokers: 4,
                };
                self.observe(&machine, Observation::Broker(rejected));
            }
            "registered" => self.observe(&machine, registered(step.at(2))),
            "holds-corrupt" => self.state.violate(
                self.now,
                id,
                ViolationKind::CorruptCopy { broker, offset: Offset(step.at(2)) },
            ),
            "leads" | "follows" | "views" | "hw" | "stops-fetching" => {
                self.of_replica(broker, step)
            }
            "acks" | "serves" | "refers" | "ends-at" | "rejects" | "oversleeps" | "refuses" => {
                self.observe(&machine, Observation::Response(id, response(step)));
            }
            "marks" => {
                self.also(&format!("b{broker} appends {} in={}", step.words[2], alias(step)));
                let offset = batches(step)[0].base_offset;
                let producer_id = step.option("producer").unwrap_or(7);
                let ended = LogEvent::TransactionEnded {
                    offset,
                    producer_id,
                    is_commit: step.has("commit"),
                };
                self.observe(&machine, Observation::Log(id, ended));
            }
            _ => {
                if step.words[1] == "deletes" && step.has("requested") {
                    self.also(&format!("fault delete-{} lab", id.topic.0.as_str()));
                }
                self.observe(
                    &machine,
                    Observation::Log(id, log_change(self.replica(broker, step), step)),
                );
            }
        }
    }

    fn of_replica(&mut self, broker: BrokerId, step: &Step) {
        let id = step.partition();
        let replica = self.replica(broker, step);
        let log_end = step
            .option("end")
            .map(Offset)
            .or(replica.map(|of| of.log.log_end()))
            .unwrap_or(Offset::ZERO);
        let as_leader = replica.is_some_and(|replica| replica.leads.is_some());
        let view = |isr, maximal_isr| ReplicaEvent::IsrView {
            isr,
            maximal_isr,
            pending: step.has("pending"),
            refused: step.has("refused"),
        };
        let events = match step.words[1] {
            "leads" => {
                let isr = self
                    .state
                    .known(id)
                    .map(|known| known.isr.clone())
                    .filter(|isr| isr.contains(&broker));
                let isr = isr.unwrap_or(vec![broker]);
                let leader_epoch = LeaderEpoch(step.at(2));
                vec![
                    ReplicaEvent::BecameLeader { leader_epoch, log_end, isr: isr.clone() },
                    view(isr.clone(), isr),
                ]
            }
            "follows" => {
                vec![ReplicaEvent::BecameFollower {
                    leader_epoch: LeaderEpoch(step.at(2)),
                    leader: BrokerId::NONE,
                    log_end,
                }]
            }
            "views" => vec![view(brokers(step.words[2]), brokers(step.words[3]))],
            "hw" => vec![ReplicaEvent::HighWatermark {
                offset: Offset(step.at(2)),
                as_leader,
                follower: None,
            }],
            _ if step.has("beyond-segment") => vec![ReplicaEvent::BeyondSegment],
            _ => vec![ReplicaEvent::BeforeLogEnd],
        };
        for event in events {
            self.observe(&machine_of(broker), Observation::Replica(id, event));
        }
    }

    fn of_voter(&mut self, machine: &str, step: &Step) {
        if step.words[1] == "loses-disk" {
            self.state.quorum.voters = step.at(2);
            let leader_epoch = LeaderEpoch(1);
            self.observe(machine, Observation::Quorum(QuorumEvent::Deposed { leader_epoch }));
            return self.state.controller_lost_its_disk(Name::of(machine));
        }
        let epoch = LeaderEpoch(step.at(2));
        let event = match step.words[1] {
            "elected" => QuorumEvent::Elected {
                leader_epoch: epoch,
                log_end: Offset(step.at(3)),
                last_epoch: LeaderEpoch(1),
            },
            "stores" => QuorumEvent::Stored { log_end: Offset(step.at(3)), last_epoch: epoch },
            "commits" => QuorumEvent::Committed {
                offset: Offset(step.at(3)),
                leader_epoch: epoch,
                as_leader: true,
            },
            "keeps" => QuorumEvent::Voters { machines: vec![format!("controller-{epoch}")] },
            "resigns" => QuorumEvent::Deposed { leader_epoch: epoch },
            _ => panic!("no such step: {:?}", step.words),
        };
        self.state.quorum.voters = 3;
        self.observe(machine, Observation::Quorum(event));
    }

    fn of_group_coordinator(&mut self, step: &Step) {
        let partition = step.partition();
        let event = match step.words[1] {
            "accepts-stale" => {
                let accepted =
                    Detail::StaleCommit { group: Name::of("billing"), generation: 1, current: 2 };
                return self.observe("broker-1", Observation::Detail(accepted));
            }
            "takes-id-back" => {
                let group = Name::of("billing");
                let taken = Detail::AssignedIdTakenBack { group, generation: step.at(2) };
                return self.observe("broker-1", Observation::Detail(taken));
            }
            "holds-offset" => {
                let group = Name::of("billing");
                let producer_id = step.option("producer");
                let held = Detail::OffsetPending { group, producer_id: producer_id.unwrap_or(7) };
                return self.observe("broker-1", Observation::Detail(held));
            }
            "removes" => GroupEvent::Removed {
                client: format!("consumer-{}", step.words[2]),
                reason: RebalanceReason::SessionExpired,
            },
            "deleted" => GroupEvent::Deleted,
            "misses-sync" => GroupEvent::UnawaitedSync,
            "refuses-join" => GroupEvent::RefusedJoin,
            "ends-session" => GroupEvent::ExpiredEarly,
            "downgraded" => GroupEvent::Downgraded { generation: step.at(2) },
            "awaits-clock" => GroupEvent::AssignmentAwaitsClock,
            verb @ ("evicts" | "admits") => {
                use RebalanceReason::{Joined, SessionExpired};
                let reason = if verb == "evicts" { SessionExpired } else { Joined };
                GroupEvent::Rebalance { client: format!("consumer-{}", step.words[2]), reason }
            }
            "unclaimed" => GroupEvent::Unclaimed { partition },
            "expires" => GroupEvent::OffsetExpired {
                partition,
                offset: Offset(step.at(2)),
                is_rebalancing: step.has("rebalancing"),
            },
            _ => panic!("no such step: {:?}", step.words),
        };
        self.observe(
            "broker-1",
            Observation::Group(step.option("of").unwrap_or("billing".to_owned()), event),
        );
    }

    /// The transactional id `job` has the producer id 7.
    fn of_transaction_coordinator(&mut self, step: &Step) {
        let producer_id = step.option("producer").unwrap_or(7);
        let producer_epoch = step.option("epoch").unwrap_or(0);
        let partitions = vec![step.partition()];
        let log = self.state.coordinator_log("__transaction_state", "job");
        let coordinator = step.option("on").map(BrokerId).or(log.map(|log| log.leader));
        let machine = machine_of(coordinator.unwrap_or(BrokerId(1)));
        let transactional_id = Name::of("job");
        let decided = |by| TransactionEvent::Decided { is_commit: step.words[1] == "commits", by };
        let event = match step.words[1] {
            "bumps" => {
                return self.observe(
                    &machine,
                    Observation::Detail(Detail::EpochBump { transactional_id }),
                );
            }
            "rejects" => {
                return self.observe(
                    &machine,
                    Observation::Detail(Detail::TransactionRejected { transactional_id }),
                );
            }
            "initialized" => TransactionEvent::Initialized { producer_id, producer_epoch },
            "begins" | "adds" => TransactionEvent::Added {
                producer_id,
                producer_epoch,
                partitions,
                begins: step.has("begins"),
            },
            "commits" | "aborts" => decided(EndedBy::Producer),
            "times-out" => decided(EndedBy::Timeout),
            "fenced" => decided(EndedBy::Successor),
            "awaits-clock" => TransactionEvent::AwaitsClock { partitions },
            "marked" => TransactionEvent::Marked { partitions },
            "completed" => TransactionEvent::Completed,
            _ => panic!("no such step: {:?}", step.words),
        };
        self.observe(
            &machine,
            Observation::Transaction(step.option("of").unwrap_or("job".to_owned()), event),
        );
    }

    /// A client starts with its first step, and again with each step `starts`.
    fn start_client(&mut self, client: &str, process: i64, step: &Step) {
        if step.words[1] == "starts" || !self.state.groups.first_started.contains_key(client) {
            self.push(client, TraceKind::Process { process });
        }
    }

    fn of_producer(&mut self, client: &str, process: i64, step: &Step) {
        self.start_client(client, process, step);

        let id = step.partition();
        let producer = Name::of(client);
        let partition = id.name;
        let send = |(value, offset): (u64, i64)| {
            let record_key = step.option::<String>("key").map(Into::into);
            let tombstone = step.has("tombstone");
            MicroOp::Send {
                key: partition,
                value: value.into(),
                offset: if step.has("without-offset") { None } else { Some(offset) },
                record_key,
                tombstone,
            }
        };
        let operation = |kind, f, ops| HistoryEvent::new(process, kind, f, Some(Value::Ops(ops)));

        match step.words[1] {
            "sends" | "retries" | "renumbers" => self.send_batches(client, step),
            "acked" => {
                for (value, offset) in records(step) {
                    self.push(client, TraceKind::Acked { partition, value, offset: Some(offset) });
                    self.record(operation(
                        EventType::Ok,
                        Function::Send,
                        [send((value, offset))].into(),
                    ));
                }
            }
            verb @ ("requeues" | "splits" | "retries-after-timeout") => {
                let (crc, error) = match verb {
                    "requeues" => (crc(step.words[2]), faultline_trace::OperationError::TIMEOUT),
                    "splits" => (crc(step.words[2]), ErrorCode::MessageTooLarge.into()),
                    _ => (crc(step.words[2]), ErrorCode::RequestTimedOut.into()),
                };
                self.push(client, TraceKind::BatchRetried { partition, crc, attempt: 1, error });
            }
            "abandons" => {
                let value = step.words[2].as_bytes()[0].into();
                self.push(
                    client,
                    TraceKind::Unknown {
                        partition,
                        value,
                        error: faultline_trace::OperationError::TIMEOUT,
                    },
                );
            }
            "backdates" => {
                let value = step.words[2].as_bytes()[0].into();
                let stamped = faultline_trace::CommandEvent::Stamped {
                    first: value,
                    last: value,
                    age_ms: step.at(3),
                };
                self.push(client, TraceKind::Command(stamped));
            }
            "resumes" => {
                let from = step.words[2].as_bytes()[0].into();
                self.push(
                    client,
                    TraceKind::Send(faultline_trace::SendEvent::Resumed {
                        from,
                        reached: from + 1,
                    }),
                );
            }
            "resends" => self.push(
                client,
                TraceKind::Resent { partition, value: step.words[2].as_bytes()[0].into() },
            ),
            verb @ ("succeeded" | "failed" | "unsure") => {
                let kind = match verb {
                    "succeeded" => EventType::Ok,
                    "failed" => EventType::Fail,
                    _ => EventType::Info,
                };
                self.record(operation(kind, Function::Txn, records(step).map(send).collect()));
            }
            "blocked" => {
                self.state.violate(self.now, id, ViolationKind::ProducerBlocked { producer })
            }
            "refused" => {
                let violation = ViolationKind::SequenceRefused {
                    producer,
                    records: 1,
                    ms: 1,
                    error: String::new(),
                };
                self.state.violate(self.now, id, violation);
            }
            _ => self.of_transactional_producer(client, step),
        }
    }

    /// Each word after the verb is a batch, and each of its letters a record.
    fn send_batches(&mut self, client: &str, step: &Step) {
        let verb = step.words[1];
        let partition = step.partition().name;
        for letters in step.words[2..].iter().filter(|word| !word.contains('=')) {
            let values = letters.bytes().map(u64::from);
            if verb == "sends" {
                for value in values.clone() {
                    self.push(client, TraceKind::Sent { partition, value });
                }
            }

            let batch = TraceKind::BatchSent {
                partition,
                crc: crc(letters),
                values: values.collect(),
                attempt: 1,
                broker: BrokerId(step.option("to").unwrap_or(1)),
                restated: verb == "renumbers",
            };
            self.push(client, batch);
        }
    }

    fn of_transactional_producer(&mut self, client: &str, step: &Step) {
        let calls = |call| TraceKind::Transaction { id: Name::of("job"), call };
        match step.words[1] {
            "begins" => self.push(client, calls(TransactionCall::Begin)),
            "commits" => self.push(client, calls(TransactionCall::Commit)),
            "requests-commit" => self.push(client, calls(TransactionCall::CommitSent)),
            "aborts" => self.push(client, calls(TransactionCall::Abort)),
            verb @ ("fenced" | "rejected" | "unknown") => {
                let error = match verb {
                    "fenced" => ErrorCode::ProducerFenced.code(),
                    "rejected" => ErrorCode::InvalidTxnState.code(),
                    _ => ErrorCode::InvalidProducerIdMapping.code(),
                };
                let failed = Detail::ProducerFailed {
                    transactional_id: Name::of("job"),
                    producer_id: 7,
                    producer_epoch: 0,
                    error,
                };
                self.observe(client, Observation::Detail(failed));
            }
            _ => panic!("no such step: {:?}", step.words),
        }
    }

    fn of_consumer(&mut self, client: &str, process: i64, step: &Step) {
        self.start_client(client, process, step);
        let id = step.partition();
        let consumer = Name::of(client);
        let partition = step.partition().name;
        let group = self.state.settings.clients[&consumer].group;
        match step.words[1] {
            "starts" => {}
            "sends" | "succeeded" | "unknown" => self.of_producer(client, process, step),
            "polls" => {
                let polled =
                    records(step).map(|(value, offset)| (Some(offset), value.into())).collect();
                let ops = [MicroOp::Poll { records: [(partition, polled)].into() }].into();
                self.record(HistoryEvent {
                    group,
                    committed: step
                        .option("committed")
                        .map(|offset| Box::new([(partition, offset)].into())),
                    rebalance_log: step
                        .has("rebalanced")
                        .then(|| [Rebalance { keys: vec![partition] }].into()),
                    ..HistoryEvent::new(
                        process,
                        EventType::Ok,
                        Function::Poll,
                        Some(Value::Ops(ops)),
                    )
                });
            }
            "validates" => self.validate(client, step),
            "resets" => {
                let reason = match step.words[4] {
                    "by-leader" => ResetReason::OutOfRange,
                    "by-follower" => ResetReason::OutOfRangeAtFollower,
                    "by-stale-leader" => ResetReason::StaleLeader,
                    _ => ResetReason::Truncation,
                };
                self.push(
                    client,
                    TraceKind::PositionReset {
                        partition,
                        from: step.at(2),
                        to: step.at(3),
                        reason,
                    },
                );
            }
            "is-reset" => self.push(
                "admin-2",
                TraceKind::OffsetReset {
                    group: group.expect("a member"),
                    partition: id.name,
                    offset: step.at(2),
                },
            ),
            "seeks" => self.tell_detail(
                client,
                MemberDetail::Sought { partition: id, back_to: Some(Offset(step.at(2))) },
            ),
            "is-command" => {
                self.state.settings.clients.entry(consumer).or_default().is_command = true
            }
            "stays-at" => self.state.violate(
                self.now,
                id,
                ViolationKind::ConsumerBehind { consumer, position: Offset(step.at(2)) },
            ),
            _ => self.of_member((&group.expect("a member"), client), step),
        }
    }
}

fn log_change(replica: Option<&Replica>, step: &Step) -> LogEvent {
    let batches = batches(step);
    let offset = |name| step.option(name).map(Offset);
    let (log_start, log_end) =
        replica.map_or((Offset::ZERO, Offset::ZERO), |of| (of.log.log_start(), of.log.log_end()));
    let loaded = |log_start, log_end, batches| {
        let high_watermark = offset("hw").unwrap_or(Offset::ZERO);
        LogEvent::Loaded {
            log_start,
            log_end,
            high_watermark,
            batches,
            dropped_bytes: 0,
            clean: step.has("clean"),
        }
    };
    match step.words[1] {
        "appends" => {
            let sequences = step.option("sequence").map(|first: i32| Sequences {
                producer_id: step.option("producer").unwrap_or(7),
                producer_epoch: step.option("epoch").unwrap_or(0),
                first,
                last: first + (batches[0].last_offset - batches[0].base_offset) as i32,
            });
            let as_leader = replica.is_some_and(|replica| replica.leads.is_some());
            LogEvent::Appended {
                as_leader,
                leader_epoch: batches[0].leader_epoch,
                batches: batches.into(),
                sequences,
            }
        }
        "loads" => {
            let end = offset("end")
                .or(batches.last().map(|last| last.last_offset + 1))
                .unwrap_or(Offset::ZERO);
            loaded(offset("start").unwrap_or(Offset::ZERO), end, batches)
        }
        "reloads" => {
            loaded(log_start, log_end, replica.map(|of| of.log.batches.clone()).unwrap_or_default())
        }
        "truncates" => LogEvent::Truncated {
            from: log_end,
            to: Offset(step.at(2)),
            reason: if step.has("to-hw") {
                TruncationReason::HighWatermark
            } else {
                TruncationReason::DivergingEpoch
            },
        },
        "deletes" => {
            let reason = match step.words[3] {
                "by-age" => LogStartReason::RetentionTime,
                "by-size" => LogStartReason::RetentionSize,
                "as-follower" => LogStartReason::Leader,
                _ => LogStartReason::DeleteRecords,
            };
            let log_bytes = step.option("bytes").unwrap_or(100);
            LogEvent::StartMoved { from: log_start, to: Offset(step.at(2)), reason, log_bytes }
        }
        "compacts" => {
            let to = Offset(step.at(2));
            let tombstones = offset("tombstone").into_iter().collect();
            LogEvent::Compacted {
                from: Offset::ZERO,
                to,
                batches,
                delete_retention_ms: 1_000,
                tombstones,
            }
        }
        "flushes" => LogEvent::Flushed { offset: Offset(step.at(2)) },
        "forgets" => LogEvent::ProducersExpired { producer_ids: vec![step.at(2)] },
        _ => panic!("no such step: {:?}", step.words),
    }
}

fn response(step: &Step) -> ResponseEvent {
    let offset = || Offset(step.at(2));
    match step.words[1] {
        "acks" => ResponseEvent::Acknowledged {
            required_acks: -1,
            base_offset: offset(),
            last_offset: offset(),
        },
        "serves" => ResponseEvent::Served { from: Offset::ZERO, to: offset() },
        "refers" => {
            ResponseEvent::ReferredTo { offset: Offset::ZERO, replica: BrokerId(step.at(2)) }
        }
        "ends-at" => ResponseEvent::LatestOffset { offset: offset() },
        "refuses" => ResponseEvent::Refused { error_code: error_named(step.words[2]).code() },
        "oversleeps" => ResponseEvent::NotWoken,
        _ => ResponseEvent::OutOfSequence { crc: crc(step.words[2]) },
    }
}

/// The partition of a step, as steps write it.
fn alias(step: &Step) -> String {
    step.option("in").unwrap_or("orders-0".to_owned())
}

/// Each digit is a broker, so `-` is none.
fn brokers(digits: &str) -> Vec<BrokerId> {
    digits.chars().filter_map(|digit| digit.to_digit(10)).map(|id| BrokerId(id as i32)).collect()
}

fn crc(letters: &str) -> u32 {
    letters.bytes().fold(0, |crc, letter| crc << 8 | u32::from(letter))
}

/// The words like `bc@1e2`, as letters, base offset and leader epoch.
fn places<'a>(step: &'a Step) -> impl Iterator<Item = (&'a str, i64, i32)> {
    step.words.iter().filter_map(|word| word.split_once('@')).map(|(letters, place)| {
        let (offset, epoch) = place.split_once('e').unwrap_or((place, "0"));
        (letters, offset.parse().expect("an offset"), epoch.parse().expect("an epoch"))
    })
}

fn batches(step: &Step) -> Vec<BatchInfo> {
    let batch = |(letters, offset, epoch): (&str, i64, i32)| BatchInfo {
        base_offset: Offset(offset),
        last_offset: Offset(offset + letters.len() as i64 - 1),
        leader_epoch: LeaderEpoch(epoch),
        crc: crc(letters),
    };
    places(step).map(batch).collect()
}

/// Each record's value, which is the code of its letter, and its offset.
pub(super) fn records(step: &Step) -> impl Iterator<Item = (u64, i64)> {
    places(step).flat_map(|(letters, offset, _)| letters.bytes().map(u64::from).zip(offset..))
}

pub(super) fn error_named(name: &str) -> ErrorCode {
    let mut errors = (-1..200).filter_map(ErrorCode::try_from_code);
    errors.find(|error| format!("{error:?}") == name).expect("an error")
}

fn fault_index(name: &str) -> usize {
    FAULTS.iter().position(|fault| *fault == name).expect("a fault of the scenario")
}
