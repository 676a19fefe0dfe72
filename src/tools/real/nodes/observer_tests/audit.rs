//! Compares the inferred events with the true ones, after each step of a server.
//!
//! Events become [`Fact`]s, which leave out what the observer cannot know.
//! `docs/reference/on-kafka.md` lists the main limits.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, GroupEvent, LogEvent, Observation, QuorumEvent,
    ReplicaEvent, ResponseEvent,
};
use faultline_protocol::{Offset, TopicPartition};
use faultline_trace::Replica;
use faultline_world::Time;
use faultline_world::name::Name;

#[derive(Default)]
pub struct Audit {
    truth: Side,
    inferred: Side,
    /// The true facts of earlier steps that may be inferred later.
    earlier: BTreeSet<Fact>,
    /// The partitions that an event of this step was about.
    touched: BTreeSet<TopicPartition>,
    /// The end of the metadata that some controller has replayed.
    replayed: Option<Offset>,
    /// The running controller replays a record that was reported before.
    is_repeating: bool,
    /// The first mistake of each kind.
    pub mistakes: BTreeMap<&'static str, String>,
    /// The number of inferred facts of each kind.
    pub compared: BTreeMap<&'static str, usize>,
}

/// What follows from the true events, or from the inferred ones.
#[derive(Default)]
struct Side {
    /// The facts of this step.
    facts: Vec<Fact>,
    decisions: Vec<ControllerEvent>,
    logs: BTreeMap<(Name, TopicPartition), Replica>,
    /// The highest high watermark that each log has had, apart from truncated records.
    high_watermarks: BTreeMap<(Name, TopicPartition), Offset>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Fact {
    kind: &'static str,
    seen: Seen,
    text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    /// The observer must report it in the step in which it happens.
    AtOnce,
    /// It shows in a later frame, if the broker ever sends that.
    Later,
}

impl Audit {
    pub fn note_true(&mut self, machine: Name, observation: &Observation) {
        if let Observation::Quorum(QuorumEvent::Committed { offset, .. }) = *observation {
            self.is_repeating = Some(offset) <= self.replayed;
            self.replayed = self.replayed.max(Some(offset));
        }
        if self.is_repeating && matches!(observation, Observation::Controller(_)) {
            return;
        }

        self.touched.extend(observation.partition());
        self.truth.apply(machine, observation);
    }

    pub fn note_inferred(&mut self, machine: Name, observation: &Observation) {
        self.touched.extend(observation.partition());
        self.inferred.apply(machine, observation);
    }

    pub fn end_step(&mut self, now: Time, machine: Name) {
        self.compare_facts(now);
        self.compare_decisions(now);
        for partition in std::mem::take(&mut self.touched) {
            self.compare_replica(now, machine, partition);
        }
    }

    /// Checks that nothing is still late after the final read from the leader of a partition.
    pub fn end_run(&mut self, now: Time, leader: Name, partition: TopicPartition) {
        let key = (leader, partition);
        let readable = |side: &Side| {
            let start = side.logs.get(&key)?.log_start();
            Some(start..*side.high_watermarks.get(&key)?)
        };

        let truth = readable(&self.truth);
        let inferred = readable(&self.inferred);
        if inferred != truth {
            let text = format!("{leader} {partition} has {inferred:?} instead of {truth:?}");
            self.note_mistake(now, "readable", text);
        }
    }

    fn note_mistake(&mut self, now: Time, kind: &'static str, text: String) {
        self.mistakes.entry(kind).or_insert_with(|| format!("at {now:?}, {text}"));
    }

    fn compare_facts(&mut self, now: Time) {
        let mut due = Vec::new();
        for fact in std::mem::take(&mut self.truth.facts) {
            match fact.seen {
                Seen::AtOnce => due.push(fact),
                Seen::Later => _ = self.earlier.insert(fact),
            }
        }

        for fact in std::mem::take(&mut self.inferred.facts) {
            *self.compared.entry(fact.kind).or_default() += 1;
            if let Some(index) = due.iter().position(|other| *other == fact) {
                due.remove(index);
            } else if !self.earlier.contains(&fact) {
                self.note_mistake(now, fact.kind, format!("invented {}", fact.text));
            }
        }
        for fact in due {
            self.note_mistake(now, fact.kind, format!("missed {}", fact.text));
        }
    }

    /// The observer knows a decision first, because it does not wait for flushes and fetches.
    fn compare_decisions(&mut self, now: Time) {
        let decisions = std::mem::take(&mut self.truth.decisions);
        let count = decisions.len().min(self.inferred.decisions.len());
        let inferred = Vec::from_iter(self.inferred.decisions.drain(..count));

        *self.compared.entry("decision").or_default() += count;
        if inferred != decisions {
            self.note_mistake(now, "decision", format!("{inferred:?} instead of {decisions:?}"));
        }
    }

    fn compare_replica(&mut self, now: Time, machine: Name, partition: TopicPartition) {
        let key = (machine, partition);
        let truth = self.truth.logs.entry(key).or_default();
        let inferred = self.inferred.logs.entry(key).or_default();

        // A higher log start offset may show later. Both sides can hold deleted batches below it,
        // because a broker loads whole segments.
        let is_kept = |batch: &&BatchInfo| batch.last_offset >= truth.log_start();
        let is_same = inferred.log_end() == truth.log_end()
            && inferred.log_start() <= truth.log_start()
            && inferred.batches.iter().filter(is_kept).eq(truth.batches.iter().filter(is_kept));
        if !is_same {
            let text = format!("{} instead of {}", extent(inferred), extent(truth));
            self.note_mistake(now, "log", format!("{machine} {partition} has {text}"));
        }

        if self.inferred.high_watermarks.get(&key) > self.truth.high_watermarks.get(&key) {
            self.note_mistake(now, "high watermark", format!("{machine} {partition} is ahead"));
        }
    }
}

fn extent(log: &Replica) -> String {
    format!("{} batches in {}..{}", log.batches.len(), log.log_start(), log.log_end())
}

impl Side {
    fn apply(&mut self, machine: Name, observation: &Observation) {
        match *observation {
            Observation::Log(partition, ref event) => {
                self.logs.entry((machine, partition)).or_default().apply(event, Offset::ZERO);
                self.add_facts_of_log(machine, partition, event);

                let highest =
                    self.high_watermarks.entry((machine, partition)).or_insert(Offset::ZERO);
                match *event {
                    LogEvent::OfTopic { .. } => *highest = Offset::ZERO,
                    LogEvent::Loaded { high_watermark, .. } => *highest = high_watermark,
                    LogEvent::Truncated { to, .. } => *highest = to.min(*highest),
                    LogEvent::StartMoved { to, .. } => *highest = to.max(*highest),
                    _ => {}
                }
            }
            Observation::Replica(partition, ref event) => {
                self.apply_to_replica(machine, partition, event)
            }
            Observation::Response(partition, ref event) => {
                let kind = match event {
                    ResponseEvent::Acknowledged { .. } => "acknowledged",
                    ResponseEvent::Refused { .. } => "refused",
                    ResponseEvent::Served { .. } => "served",
                    _ => return,
                };
                self.add(kind, Seen::Later, format!("{machine} {partition} {event:?}"));
            }
            Observation::Controller(ref event) => self.decisions.push(event.clone()),
            Observation::Quorum(QuorumEvent::Elected { leader_epoch, .. }) => {
                self.add("elected", Seen::AtOnce, format!("{machine} {leader_epoch:?}"))
            }
            Observation::Broker(BrokerEvent::Registered { broker_epoch }) => {
                self.add("registered", Seen::AtOnce, format!("{machine} {broker_epoch:?}"))
            }
            Observation::Group(ref group, GroupEvent::OffsetExpired { partition, offset, .. }) => {
                self.add("expired", Seen::Later, format!("{group} {partition} {offset}"))
            }
            Observation::Quorum(_)
            | Observation::Broker(_)
            | Observation::Group(..)
            | Observation::Transaction(..)
            | Observation::Share(..)
            | Observation::Limit(_)
            | Observation::Detail(_) => {}
        }
    }

    fn add_facts_of_log(&mut self, machine: Name, partition: TopicPartition, event: &LogEvent) {
        let mut add = |kind, seen, details: String| {
            self.add(kind, seen, format!("{machine} {partition} {details}"))
        };
        match event {
            LogEvent::Loaded { log_start, log_end, high_watermark, clean, .. } => {
                let details = format!("{log_start}..{high_watermark}..{log_end}, clean: {clean}");
                add("loaded", Seen::AtOnce, details);
            }
            LogEvent::Appended { as_leader, leader_epoch, batches, sequences } => {
                for batch in batches {
                    let kind = if *as_leader { "appended" } else { "replicated" };
                    add(kind, Seen::AtOnce, format!("{leader_epoch:?} {batch:?} {sequences:?}"));
                }
            }
            LogEvent::OfTopic { .. } => add("topic", Seen::AtOnce, format!("{event:?}")),
            LogEvent::Truncated { .. } => add("truncated", Seen::AtOnce, format!("{event:?}")),
            LogEvent::TransactionEnded { .. } => add("marker", Seen::AtOnce, format!("{event:?}")),
            LogEvent::StartMoved { to, reason, .. } => {
                add("log start", Seen::Later, format!("{to} {reason:?}"))
            }
            // The comparison of the logs shows what a compaction has left.
            LogEvent::Compacted { .. } => add("compacted", Seen::Later, String::new()),
            LogEvent::Flushed { .. } | LogEvent::ProducersExpired { .. } => {}
        }
    }

    fn apply_to_replica(&mut self, machine: Name, partition: TopicPartition, event: &ReplicaEvent) {
        let log = self.logs.entry((machine, partition)).or_default();
        match *event {
            ReplicaEvent::BecameLeader { leader_epoch, log_end, .. } => {
                log.begin(leader_epoch, true, log_end);
                self.add("leads", Seen::AtOnce, format!("{machine} {partition} {event:?}"));
            }
            ReplicaEvent::BecameFollower { leader_epoch, leader, log_end } => {
                log.begin(leader_epoch, false, log_end);
                let text = format!("{machine} {partition} {leader:?} {leader_epoch:?}");
                self.add("follows", Seen::Later, text);
            }
            ReplicaEvent::HighWatermark { offset, .. } => {
                let highest = self.high_watermarks.entry((machine, partition)).or_insert(offset);
                *highest = offset.max(*highest);
            }
            ReplicaEvent::IsrView { .. }
            | ReplicaEvent::BeyondSegment
            | ReplicaEvent::BeforeLogEnd => {}
        }
    }

    fn add(&mut self, kind: &'static str, seen: Seen, text: String) {
        self.facts.push(Fact { kind, seen, text });
    }
}
