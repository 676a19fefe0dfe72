//! A run as Chrome's trace event format, which <https://ui.perfetto.dev> opens: a process per machine, with roles and outages
//! as spans, sends from the application to the acknowledgement, and log ends and high watermarks as counters.

use std::collections::BTreeMap;

use faultline_judge::RunOutcome;
use faultline_protocol::TopicPartition;
use faultline_protocol::observe::{LogEvent, Observation, ReplicaEvent};
use faultline_trace::{Line, TraceEvent, TraceKind};
use serde_json::{Value, json};

/// The JSON. `faults`: what each fault of the schedule does.
pub fn perfetto(outcome: &RunOutcome, faults: &[String]) -> String {
    let mut file = File { outcome, events: Vec::new(), machines: BTreeMap::new(), open: BTreeMap::new() };
    for event in &outcome.trace {
        file.add(event, faults);
    }
    let end = file.micros(outcome.ended_at);
    for (key, (name, since)) in std::mem::take(&mut file.open) {
        file.span(&key, &name, since, end);
    }
    for (machine, pid) in &file.machines {
        file.events.push(json!({"name": "process_name", "ph": "M", "pid": pid, "args": {"name": machine}}));
    }
    serde_json::to_string(&json!({"traceEvents": file.events, "displayTimeUnit": "ms"})).expect("strings and numbers")
}

/// A lane of a machine: a partition, or what the machine itself does.
type Lane = (String, String);

struct File<'a> {
    outcome: &'a RunOutcome,
    events: Vec<Value>,
    machines: BTreeMap<String, usize>,
    /// Spans that have begun: name and time.
    open: BTreeMap<Lane, (String, f64)>,
}

impl File<'_> {
    /// Since the workloads began.
    fn micros(&self, at: faultline_world::Time) -> f64 {
        at.since(self.outcome.started_at).as_nanos() as f64 / 1e3
    }

    fn pid(&mut self, machine: &str) -> usize {
        let next = self.machines.len() + 1;
        *self.machines.entry(machine.to_owned()).or_insert(next)
    }

    fn span(&mut self, (machine, lane): &Lane, name: &str, since: f64, until: f64) {
        let pid = self.pid(machine);
        // Spans of one thread may not overlap, so each lane is a thread.
        let tid = lane.bytes().fold(7_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())) >> 1;
        self.events.push(json!({"name": "thread_name", "ph": "M", "pid": pid, "tid": tid, "args": {"name": lane}}));
        self.events.push(json!({"name": name, "ph": "X", "pid": pid, "tid": tid, "ts": since, "dur": until - since}));
    }

    /// Begins a span, which ends the one before it in this lane.
    fn begin(&mut self, machine: &str, lane: &str, name: Option<String>, at: f64) {
        let key = (machine.to_owned(), lane.to_owned());
        if let Some((name, since)) = self.open.remove(&key) {
            self.span(&key, &name, since, at);
        }
        if let Some(name) = name {
            self.open.insert(key, (name, at));
        }
    }

    fn counter(&mut self, machine: &str, partition: &TopicPartition, name: &str, at: f64, value: i64) {
        let pid = self.pid(machine);
        let name = format!("{partition} {name}");
        self.events.push(json!({"name": name, "ph": "C", "pid": pid, "ts": at, "args": {"offset": value}}));
    }

    /// A send, from its beginning (`b`) to its end (`e`).
    fn send(&mut self, event: &TraceEvent, phase: &str, partition: &str, value: u64) {
        let (pid, at) = (self.pid(&event.machine), self.micros(event.at));
        let name = format!("{partition} record {value}");
        let id = format!("{partition}/{value}");
        self.events.push(json!({"name": name, "cat": "send", "ph": phase, "id": id, "pid": pid, "ts": at}));
    }

    fn add(&mut self, event: &TraceEvent, faults: &[String]) {
        let (machine, at) = (&*event.machine, self.micros(event.at));
        match &event.what {
            TraceKind::Sent { partition, value } => self.send(event, "b", partition, *value),
            TraceKind::Acked { partition, value, .. }
            | TraceKind::Failed { partition, value, .. }
            | TraceKind::Unknown { partition, value, .. } => self.send(event, "e", partition, *value),
            TraceKind::FaultStarted { index, .. } => {
                let name = faults.get(*index).cloned().unwrap_or_default();
                self.begin("faults", &format!("fault {}", index + 1), Some(name), at);
            }
            TraceKind::FaultEnded { index, .. } => self.begin("faults", &format!("fault {}", index + 1), None, at),
            TraceKind::Stopped { power_lost } => {
                let roles: Vec<Lane> = self.open.keys().filter(|(of, _)| of == machine).cloned().collect();
                roles.iter().for_each(|(_, lane)| self.begin(machine, lane, None, at));
                let name = if *power_lost { "no power" } else { "stopped" };
                self.begin(machine, "process", Some(name.to_owned()), at);
            }
            TraceKind::Started => self.begin(machine, "process", None, at),
            TraceKind::Observed(Observation::Log(partition, LogEvent::Appended { batches, .. })) => {
                let end = batches.last().map_or(0, |batch| batch.last_offset.0 + 1);
                self.counter(machine, partition, "log end", at, end);
            }
            TraceKind::Observed(Observation::Replica(partition, ReplicaEvent::HighWatermark { offset, .. })) => {
                self.counter(machine, partition, "high watermark", at, offset.0);
            }
            TraceKind::Observed(Observation::Replica(partition, ReplicaEvent::BecameLeader { leader_epoch, .. })) => {
                self.begin(machine, &partition.name, Some(format!("leads in epoch {leader_epoch}")), at)
            }
            TraceKind::Observed(Observation::Replica(
                partition,
                ReplicaEvent::BecameFollower { leader, leader_epoch, .. },
            )) => {
                let name = format!("follows broker-{leader} in epoch {leader_epoch}");
                self.begin(machine, &partition.name, Some(name), at);
            }
            TraceKind::Observed(Observation::Response(..) | Observation::Log(_, LogEvent::Flushed { .. }))
            | TraceKind::BatchSent { .. }
            | TraceKind::Processed { .. }
            | TraceKind::Process { .. } => {}
            _ => {
                let pid = self.pid(machine);
                self.events
                    .push(json!({"name": description(event), "ph": "i", "s": "p", "pid": pid, "tid": 0, "ts": at}));
            }
        }
    }
}

/// Describes an event without its time and machine.
fn description(event: &TraceEvent) -> String {
    let line = Line(event).to_string();
    line.splitn(3, ' ').nth(2).unwrap_or_default().to_owned()
}
