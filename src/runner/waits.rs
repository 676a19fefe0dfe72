//! Records what clients wait for. A client reports that after each of its steps, and a wait enters
//! the trace when it ends.

use std::time::Duration;

use faultline_client::{Wait, WaitingPartition};
use faultline_protocol::TopicPartition;
use faultline_timeline::writes::OUTAGE_BEYOND;
use faultline_trace::{Awaited, MemberEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

use crate::recorder::RunState;

/// Some waits are routine: every batch lingers and awaits a response, and every record is
/// processed. They are recorded only if they last at least this long.
const ROUTINE: Duration = Duration::from_millis(200);

/// The waits that are in progress.
#[derive(Default)]
pub(crate) struct Waits {
    clients: IndexMap<Name, Client, FxBuildHasher>,
    /// The final read has begun, so no record waits any more.
    is_over: bool,
}

struct Client {
    topic: Name,
    last_report: Vec<Wait>,
    /// The buffer for the next report, which is kept to save an allocation in each step.
    report: Vec<Wait>,
    /// One wait for each partition that has any, with its start, in the order of the partitions.
    open: Vec<(Wait, Time)>,
    /// The start of a member's oldest pending commit, for which its application need not wait.
    committing_since: Option<Time>,
}

impl Waits {
    /// Returns the client of this name, and adds it if it is new.
    fn client_or_insert(&mut self, name: Name, topic: &str) -> &mut Client {
        self.clients.entry(name).or_insert_with(|| Client {
            topic: Name::of(topic),
            last_report: Vec::new(),
            report: Vec::new(),
            open: Vec::new(),
            committing_since: None,
        })
    }
}

impl Client {
    /// Opens the waits of the new report. Returns those that have ended and belong in the trace,
    /// each with its start.
    fn apply_report(&mut self, now: Time) -> Vec<(Wait, Time)> {
        self.last_report.clone_from(&self.report);
        self.report.sort_by_key(|wait| wait.partition);
        self.report.dedup_by_key(|wait| wait.partition);

        let before = std::mem::take(&mut self.open);
        self.open = self.report.iter().map(|wait| (*wait, now)).collect();

        let mut ended = Vec::new();
        for (wait, since) in before {
            let found = self.report.binary_search_by_key(&wait.partition, |new| new.partition);
            if let Ok(index) = found
                && self.report[index] == wait
            {
                // The wait continues, so it keeps its start.
                self.open[index] = (wait, since);
            } else if is_worth_an_event(wait.awaited, now.since(since)) {
                ended.push((wait, since));
            }
        }
        ended
    }
}

impl RunState {
    /// Notes what a client waits for from now on. Only the first wait of each partition counts.
    /// `topic` completes the waits that have only an index.
    pub(crate) fn note_waits(
        &mut self,
        now: Time,
        name: Name,
        topic: &str,
        fill_report: impl FnOnce(&mut Vec<Wait>),
    ) {
        if self.waits.is_over {
            return;
        }

        let client = self.waits.client_or_insert(name, topic);
        client.report.clear();
        fill_report(&mut client.report);
        if client.report == client.last_report {
            return;
        }

        for (Wait { partition, awaited, broker, error }, since) in client.apply_report(now) {
            let partition = partition.map(|partition| match partition {
                WaitingPartition::Index(index) => TopicPartition::new(topic, index),
                WaitingPartition::Assigned(partition) => partition,
            });
            let partition = partition.map(|partition| self.topics.latest(partition).name);
            let error = error.map(Into::into);
            self.push(now, name, TraceKind::Waited { partition, since, awaited, broker, error });
        }
    }

    /// Notes that the machine of a client has stopped, which the client cannot report itself.
    pub(crate) fn await_machine(&mut self, now: Time, machine: Name) {
        if let Some(client) = self.waits.clients.get(&machine) {
            let topic = client.topic;
            self.note_waits(now, machine, &topic, |waits| waits.push(Wait::of(Awaited::Restart)));
        }
    }

    /// Notes further waits of a client, whose other waits go on.
    pub(crate) fn add_waits(&mut self, now: Time, name: Name, topic: &str, waits: &[Wait]) {
        if self.waits.is_over || waits.is_empty() {
            return;
        }

        let client = self.waits.client_or_insert(name, topic);
        for &wait in waits {
            let place = client.open.binary_search_by_key(&wait.partition, |(it, _)| it.partition);
            if let Err(index) = place {
                client.open.insert(index, (wait, now));
                client.last_report.push(wait);
            }
        }
    }

    /// Notes the start of a member's oldest pending commit, after the member has noted its waits.
    pub(crate) fn note_pending_commit(&mut self, member: Name, since: Option<Time>) {
        if let Some(client) = self.waits.clients.get_mut(&member) {
            client.committing_since = since;
        }
    }

    /// Records the wait for a commit, if it was long enough to be an outage.
    pub(crate) fn end_commit_wait(&mut self, now: Time, member: Name, since: Time) {
        if now.since(since) > OUTAGE_BEYOND {
            self.push(now, member, TraceKind::Member(MemberEvent::CommitDelayed { since }));
        }
    }

    /// Ends the waits of all clients.
    pub(crate) fn end_waits(&mut self, now: Time) {
        for index in 0..self.waits.clients.len() {
            let (&name, client) = self.waits.clients.get_index(index).expect("none is removed");
            let Client { topic, committing_since, .. } = *client;
            self.note_waits(now, name, &topic, |_| {});
            if let Some(since) = committing_since {
                self.end_commit_wait(now, name, since);
            }
        }
        self.waits.is_over = true;
    }
}

fn is_worth_an_event(awaited: Awaited, lasted: Duration) -> bool {
    use Awaited::*;
    match awaited {
        Linger | Response | Transaction | Offsets | Output | Fetch | Poll | Resume | Processing
        | Commit => lasted >= ROUTINE,
        _ => !lasted.is_zero(),
    }
}
