//! The machines around a partition's logs: clients, controllers, a mirror and its target. The map
//! shows them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use faultline_protocol::observe::{Observation, QuorumEvent, ResponseEvent};
use faultline_protocol::{BrokerId, Offset};
use faultline_scenario::{Fault, Side};
use faultline_trace::{
    MirrorEvent, OperationError, TraceEvent, TraceKind, broker_of, is_controller,
};
use faultline_world::Time;

use super::builder::SceneBuilder;
use super::{Change, Track};
use crate::Metric;
use crate::groups::GroupRecord;

/// The most records that are shown of those that producers send after a failover.
const REDIRECTED_MAX: usize = 8;

/// The facts that the map needs beside the changes.
#[derive(Clone, Debug, Default)]
pub struct Cast {
    /// The clients that have a place even if they touch none of the records.
    pub producers: Vec<String>,
    pub consumers: Vec<super::Reader>,
    pub controllers: BTreeSet<String>,
    /// The producer of each record. After a rebalance, another member of a group may send the same
    /// output again.
    pub senders: BTreeMap<u64, Track<String>>,
    /// The requests and responses about the records, in the order in which they were sent.
    pub departures: Vec<Departure>,
    /// The records that groups have skipped, in all partitions.
    pub skipped: Vec<GroupRecord>,
    /// The faults that began, with the machines that their targets meant.
    pub faults: BTreeMap<usize, Fault>,
    /// The rack of each machine that has one.
    pub racks: BTreeMap<String, String>,
    /// `replica.lag.time.max.ms`
    pub replica_lag_max_ms: u64,
    pub has_mirror: bool,
    /// The name of the partition's copy on the mirror's target, if anything was copied.
    pub copy: Option<String>,
}

/// A message that a client sent to a broker, or a broker to a client.
#[derive(Clone, Debug)]
pub struct Departure {
    pub at: u64,
    pub broker: BrokerId,
    pub message: Message,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    Produce(Vec<u64>),
    Acknowledgement(Range<Offset>),
    Fetched(Range<Offset>),
}

impl Cast {
    /// The clients that send any of the records.
    pub fn all_senders(&self) -> BTreeSet<&String> {
        self.senders.values().flat_map(|track| &track.0).map(|(_, name)| name).collect()
    }

    /// Adds the cast of another partition.
    pub(super) fn join(&mut self, other: &Cast) {
        self.senders.extend(other.senders.clone());
        self.departures.extend(other.departures.iter().cloned());
        self.departures.sort_by_key(|departure| departure.at);
    }
}

impl SceneBuilder<'_> {
    /// Records the stops and restarts of machines other than brokers, and the messages of clients.
    pub(super) fn record_cast(&mut self) {
        let mut stopped = BTreeSet::new();
        let mut exited = BTreeSet::new();
        for event in self.run.trace {
            let machine = event.machine.as_str();
            if is_controller(machine) && !self.cast.controllers.contains(machine) {
                self.cast.controllers.insert(machine.to_owned());
            }

            match &event.what {
                TraceKind::Sent { partition, value } if self.is_followed(partition, *value) => {
                    self.note_sender(event.at, *value, machine.to_owned());
                }
                TraceKind::Stopped { power_lost } if broker_of(machine).is_none() => {
                    stopped.insert(machine);
                    exited.remove(machine);
                    self.record(event.at, Change::Halted(machine.to_owned(), *power_lost));
                }
                TraceKind::Started if stopped.contains(machine) => {
                    stopped.remove(machine);
                    self.record(event.at, Change::Restarted(machine.to_owned()));
                }
                // A program that ends within a transaction leaves only these failures in a trace.
                TraceKind::Failed { error: OperationError::Abandoned, .. }
                    if !stopped.contains(machine) && !exited.contains(machine) =>
                {
                    exited.insert(machine);
                    self.record(event.at, Change::Halted(machine.to_owned(), false));
                }
                TraceKind::Process { .. } if exited.contains(machine) => {
                    exited.remove(machine);
                    self.record(event.at, Change::Restarted(machine.to_owned()));
                }
                _ => {
                    if let Some(departure) = self.departure(event) {
                        self.cast.departures.push(departure);
                    }
                }
            }
        }
    }

    fn note_sender(&mut self, at: Time, value: u64, machine: String) {
        let at = self.micros(at);
        self.cast.senders.entry(value).or_default().set(at, machine);
    }

    /// Records which of the cast's controllers is active, if there are several.
    pub(super) fn record_quorum(&mut self) {
        if self.cast.controllers.len() < 2 {
            return;
        }

        for event in self.run.trace {
            let TraceKind::Observed(Observation::Quorum(what)) = &event.what else { continue };
            let change = match what {
                QuorumEvent::Elected { .. } => Change::Elected(event.machine.to_string()),
                QuorumEvent::Deposed { .. } => Change::Deposed(event.machine.to_string()),
                _ => continue,
            };
            self.record(event.at, change);
        }
    }

    /// Whether any of these offsets is in the scene.
    fn shows_any(&self, offsets: Range<Offset>) -> bool {
        offsets.start < self.to && offsets.end > self.from
    }

    fn departure(&self, event: &TraceEvent) -> Option<Departure> {
        let (broker, message) = match &event.what {
            TraceKind::BatchSent { partition, values, broker, .. }
                if values.iter().any(|value| self.is_followed(partition, *value)) =>
            {
                (*broker, Message::Produce(values.to_vec()))
            }
            TraceKind::Observed(Observation::Response(partition, response))
                if partition == self.partition =>
            {
                let message = match *response {
                    ResponseEvent::Acknowledged { base_offset, last_offset, .. }
                        if self.shows_any(base_offset..last_offset + 1) =>
                    {
                        Message::Acknowledgement(base_offset..last_offset + 1)
                    }
                    ResponseEvent::Served { from, to } if self.shows_any(from..to) => {
                        Message::Fetched(from..to)
                    }
                    _ => return None,
                };
                (broker_of(&event.machine)?, message)
            }
            _ => return None,
        };
        Some(Departure { at: self.micros(event.at), broker, message })
    }

    /// Records what becomes of the records on a mirror's target. Those that are sent after a
    /// failover belong to the scene only if it shows the end of the log.
    pub(super) fn record_mirror(&mut self, shows_end: bool) {
        let own = self.partition.name;
        let mut copied = BTreeSet::new();
        let mut redirected = BTreeSet::new();
        let mut failover = None;

        for event in self.run.trace {
            // A client keeps its name when it moves to the target's site.
            let moved = faultline_trace::on_target(&event.machine);
            let client = || moved.unwrap_or(&event.machine).to_owned();
            if moved.is_some()
                && let TraceKind::Processed { value: Some(value), .. } = event.what
                && (self.wanted.contains(&value) || redirected.contains(&value))
            {
                self.record(event.at, Change::ReadThere(client(), value));
            }

            let TraceKind::Mirror(what) = event.what else { continue };
            match what {
                MirrorEvent::Placed { partition, .. } if partition == own => {
                    self.cast.has_mirror = true
                }
                MirrorEvent::Copied { partition, offset, value, copy, .. } if partition == own => {
                    self.cast.copy.get_or_insert_with(|| copy.to_string());
                    if self.wanted.contains(&value) {
                        copied.insert(value);
                        self.record(event.at, Change::Mirrored(value, Some(Offset(offset))));
                    }
                }
                MirrorEvent::FailedOver => {
                    failover = Some(event.at);
                    self.cast.has_mirror = true;
                    self.record(event.at, Change::FailedOver(()));
                }
                MirrorEvent::Sent { copy, value, to: Some(_), .. }
                    if copy == own && shows_end && redirected.len() < REDIRECTED_MAX =>
                {
                    redirected.insert(value);
                    self.note_sender(event.at, value, client());
                    self.record(event.at, Change::Redirected(value));
                }
                _ => {}
            }
        }

        if let Some(at) = failover {
            self.record_result_of_failover(at, &copied);
        }
    }

    /// Records which records the target has. Only the final read shows the copies that were on
    /// their way when the mirror was stopped. `copied` has those that the target has acknowledged.
    fn record_result_of_failover(&mut self, at: Time, copied: &BTreeSet<u64>) {
        let Some(result) = self.run.timeline.failover() else { return };
        let lacking =
            result.cases.iter().filter(|it| matches!(it.harm, Metric::Lost | Metric::Failed));
        let lacking = BTreeSet::from_iter(lacking.map(|it| it.value));
        let on_target = self.run.timeline.records_on(Side::Target).filter(|it| it.is_read_back);
        let held = BTreeSet::from_iter(on_target.filter_map(|it| it.value));

        for value in self.wanted.clone() {
            match (copied.contains(&value), lacking.contains(&value)) {
                (false, true) => self.record(at, Change::Missing(value)),
                (true, true) => self.record(self.run.period.end, Change::Missing(value)),
                (false, false) if held.contains(&value) => {
                    self.record(at, Change::Mirrored(value, None))
                }
                (_, false) => {}
            }
        }
    }
}
