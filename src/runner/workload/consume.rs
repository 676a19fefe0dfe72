//! Consumers without a group: those of a scenario, and the final reader.

use std::collections::BTreeMap;

use faultline_checker::Mark;
use faultline_client::{ConsumerRecord, LookupId};
use faultline_config::{ConsumerConfig, Isolation, OffsetReset};
use faultline_protocol::{Offset, TopicPartition};
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{MirrorEvent, TraceKind};
use faultline_world::name::Name;
use faultline_world::{Endpoint, Event, HostPort, Process, Time, World};
use serde_json::Value as Json;

use super::{into_value, number_of, trace_resets_and_errors};
use crate::clients::{Clients, Consumer};
use crate::recorder::{ProcessId, Recorder, RunState};
use crate::topics::Topics;

/// A consumer with assigned partitions that polls for as long as the run lasts.
pub(crate) struct ConsumeProcess {
    world: World,
    recorder: Recorder,
    name: Name,
    consumer: Consumer,
    process: ProcessId,
    partitions: Vec<TopicPartition>,
    /// For the final reader: the partitions that are not fully read, each with its end offset once
    /// that is known.
    until: Option<BTreeMap<TopicPartition, Option<Offset>>>,
    /// The partitions of each pending lookup of end offsets.
    asked: BTreeMap<LookupId, Vec<TopicPartition>>,
    finished: bool,
}

impl ConsumeProcess {
    pub fn new(
        world: World,
        name: Name,
        partitions: Vec<TopicPartition>,
        config: ConsumerConfig,
        clients: &Clients,
        recorder: Recorder,
    ) -> ConsumeProcess {
        let consumer = clients.consumer(&world, config);
        let process = recorder.new_process(world.now(), name);
        let asked = BTreeMap::new();
        ConsumeProcess {
            world,
            recorder,
            name,
            consumer,
            process,
            partitions,
            until: None,
            asked,
            finished: false,
        }
    }

    /// A consumer that reads every partition from its beginning to its end, and then exits. It is
    /// always our own.
    pub fn final_reader(
        world: World,
        partitions: Vec<TopicPartition>,
        has_transactions: bool,
        bootstrap: Vec<HostPort>,
        recorder: Recorder,
    ) -> ConsumeProcess {
        // If retention overtakes the reader, it continues at the new log start offset.
        let auto_offset_reset = OffsetReset::Earliest;
        let isolation_level =
            if has_transactions { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let client_id = FINAL_READER.to_owned();
        let config = ConsumerConfig {
            client_id,
            auto_offset_reset,
            isolation_level,
            ..ConsumerConfig::default()
        };

        let mut until = BTreeMap::new();
        for &partition in &partitions {
            until.insert(partition, known_end(&recorder.state(), partition, has_transactions));
        }

        let reader = ConsumeProcess::new(
            world,
            Name::of(FINAL_READER),
            partitions,
            config,
            &Clients::Own(bootstrap),
            recorder,
        );
        ConsumeProcess { until: Some(until), ..reader }
    }

    fn step(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        loop {
            self.poll(now, net);
            if !self.consumer.has_fetched() {
                break;
            }
        }
        trace_resets_and_errors(now, self.name, &mut self.consumer, &self.recorder);

        if self.until.is_some() {
            self.learn_end_offsets(now, net);
            self.finish_read_partitions();
        } else {
            self.note_positions();
        }
    }

    fn poll(&mut self, now: Time, net: &mut Endpoint) {
        let mut records = self.consumer.poll(now, net);
        let mut state = self.recorder.state();

        // Dead letters go only into the trace. A broker has written them, so the history has no
        // send for them.
        records.retain(|record| {
            let Some(letter) = dead_letter(record, &state.topics) else { return true };
            state.push(now, self.name, letter);
            false
        });
        if records.is_empty() {
            return;
        }

        if self.until.is_some() {
            state.note_contents(&records);
        }
        let records: Vec<(TopicPartition, Offset, Json)> =
            records.into_iter().map(|record| into_value(record, &state.topics)).collect();
        state.polled(now, self.process, &records);

        for (copy, to, value) in &records {
            self.recorder.relay(now, self.name, || MirrorEvent::Held {
                copy: copy.name,
                to: to.0,
                value: number_of(value),
            });
        }
    }

    /// Stores the end offsets that the final reader has received, and retries failed lookups.
    fn learn_end_offsets(&mut self, now: Time, net: &mut Endpoint) {
        let Some(until) = &mut self.until else { return };
        let Some(consumer) = self.consumer.own() else { return };

        let mut unanswered = Vec::new();
        for lookup in consumer.take_lookups() {
            let asked = self.asked.remove(&lookup.id).unwrap_or_default();
            match lookup.result {
                Ok(ends) => {
                    for (partition, end) in ends {
                        until.entry(partition).and_modify(|known| *known = Some(end));
                    }
                }
                Err(_) => unanswered.extend(asked),
            }
        }

        // Each partition is retried alone, because one failing partition fails a whole lookup.
        for partition in unanswered {
            let id = consumer.end_offsets(now, &[partition], net);
            self.asked.insert(id, vec![partition]);
        }
    }

    /// Tells the supervisor which partitions the final reader has read to their end.
    fn finish_read_partitions(&mut self) {
        let Some(until) = &mut self.until else { return };
        let mut state = self.recorder.state();

        let mut positions = 0;
        let read = until.extract_if(.., |partition, end| {
            let Some(end) = *end else { return false };
            let Some(position) = self.consumer.position(partition) else { return false };
            let latest = state.topics.latest(*partition);
            let is_read = position >= end || state.cluster.has_nothing_from(&latest, position);
            if !is_read {
                positions += position.0;
            }
            is_read
        });
        let read: Vec<TopicPartition> = read.map(|(partition, _)| partition).collect();
        state.final_positions = positions;

        // Finished partitions are paused, so that fetches do not wait for them.
        self.consumer.pause(&read);
        if !read.is_empty() {
            state.unread = Some(until.keys().copied().collect());
            self.recorder.notify();
        }
        self.finished = until.is_empty();
    }

    /// Tells the supervisor the consumer's positions. This also runs before the workloads end,
    /// because the consumer may later wait for a dead broker and take no step.
    fn note_positions(&mut self) {
        let mut state = self.recorder.state();
        for partition in &self.partitions {
            let key = (self.name, state.topics.latest(*partition));
            if let Some(position) = self.consumer.position(partition) {
                state.positions.insert(key, position);
            } else if !state.cluster.groups.has_ended() {
                state.positions.remove(&key);
            }
        }

        if state.cluster.groups.has_ended() {
            self.recorder.notify();
        }
    }
}

impl Process for ConsumeProcess {
    fn start(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        let from_beginning = self.until.is_some();
        self.consumer.assign(self.partitions.clone(), net);

        if let Some(until) = &self.until {
            self.consumer.seek_to_beginning(&self.partitions);
            let mut unknown = self.partitions.clone();
            unknown.retain(|partition| until.get(partition) == Some(&None));
            if let Consumer::Own(consumer) = &mut self.consumer
                && !unknown.is_empty()
            {
                let id = consumer.end_offsets(now, &unknown, net);
                self.asked.insert(id, unknown);
            }
        }

        self.recorder.state().assigned(now, self.process, &self.partitions, from_beginning);
        self.step(net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.consumer.on_event(&mut event, net);
        self.step(net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.consumer.on_timer(net);
        self.step(net);
    }

    fn deadline(&self) -> Option<Time> {
        self.consumer.deadline()
    }

    fn is_finished(&self) -> bool {
        self.finished
    }
}

/// The end of a partition according to the checker, or `None` if the final reader can ask a broker.
///
/// With transactions, a broker would report the last stable offset, which hides the records behind
/// a hanging transaction. A deposed leader would report the end of its own log.
fn known_end(
    state: &RunState,
    partition: TopicPartition,
    has_transactions: bool,
) -> Option<Offset> {
    let id = state.topics.latest(partition);
    let has_deposed_leader = state.cluster.has_deposed_leader(&id);
    Mark::FinalReadBesideDeposedLeader.hit_if(has_deposed_leader && !has_transactions);

    if has_transactions || has_deposed_leader {
        Some(state.cluster.readable_end(&id))
    } else {
        None
    }
}

/// The event for a dead letter of a share group, or `None` for any other record (KIP-1191).
fn dead_letter(record: &ConsumerRecord, topics: &Topics) -> Option<TraceKind> {
    let header = |name: &str| {
        let found = record
            .headers
            .iter()
            .find(|header| header.key.strip_prefix("__dlq.errors.") == Some(name))?;
        str::from_utf8(found.value.as_ref()?).ok()
    };

    let partition = TopicPartition::new(header("topic")?, header("partition")?.parse().ok()?);
    let offset = header("offset")?.parse().ok()?;
    Some(TraceKind::DeadLetter {
        group: Name::of(header("group")?),
        partition: topics.of_letter(partition, Offset(offset), record.timestamp_ms).name,
        offset,
    })
}
