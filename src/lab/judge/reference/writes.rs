//! The sends and transactions of producers, and when they may fail.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_scenario::Workload;
use faultline_scenario::calm::{Change, Step};
use faultline_trace::history::{EventType, Function, SentRecord};
use faultline_trace::{OperationError, SendEvent, TraceKind};
use faultline_world::Time;

use super::{CalmRun, Kept, PROMPTLY, Sight};

/// One send without a transaction, or one transaction, with its result.
pub struct Write<'a> {
    pub client: &'a Workload,
    /// Each start of a client has a number of its own.
    process: i64,
    pub began: Time,
    pub ended: Time,
    pub result: EventType,
    error: Option<OperationError>,
    pub records: Vec<SentRecord<'a>>,
}

/// The writes of a run, in the order of their ends.
pub fn of(run: CalmRun<'_>) -> Vec<Write<'_>> {
    let mut clients = BTreeMap::new();
    let mut send_starts = BTreeMap::new();
    for seen in run.seen {
        match seen.sight {
            Sight::Event(TraceKind::Process { process }) => {
                clients.insert(process, run.client(&seen.client));
            }
            Sight::Event(TraceKind::Send(SendEvent::AwaitsPartition { value, .. })) => {
                send_starts.insert(Some(value), seen.at);
            }
            _ => {}
        }
    }

    let mut transaction_starts = BTreeMap::new();
    let mut writes = Vec::new();
    for operation in run.history.iter() {
        let records = Vec::from_iter(operation.sends());
        let (Some(first), Some(&Some(client))) = (records.first(), clients.get(&operation.process))
        else {
            continue;
        };

        let at = Time::from_nanos(operation.time);
        let process = operation.process;
        let result = operation.kind;
        if result == EventType::Invoke {
            transaction_starts.insert(process, at);
        }
        let began = match operation.f {
            Function::Txn => transaction_starts[&process],
            _ => *send_starts.entry(first.value.as_u64()).or_insert(at),
        };
        if result != EventType::Invoke {
            let error = operation.error();
            writes.push(Write { client, process, began, ended: at, result, error, records });
        }
    }
    writes
}

impl Write<'_> {
    /// The time from which it holds up no reader. The coordinator ends an abandoned transaction.
    pub fn decided(&self) -> Time {
        match (self.error, self.client.transaction_timeout()) {
            (None | Some(OperationError::Aborted), _) | (_, None) => self.ended,
            (Some(_), Some(timeout)) => self.ended + timeout + Duration::from_millis(500),
        }
    }

    pub fn check(&self, run: CalmRun<'_>, earlier: &[Write<'_>]) -> Kept {
        let name = &self.client.name;
        let partition = self.records[0].key;
        if let Some(error) = self.error {
            let is_permitted = error.is_by_application() || self.may_fail(run);
            ensure!(is_permitted, CallsSucceed, partition, "a write of {name} ended with {error}");
            return Ok(());
        }

        self.check_offsets(earlier)?;
        self.check_fencing(run, earlier)
    }

    /// The steps during which it ran.
    fn steps<'a>(&self, run: CalmRun<'a>) -> &'a [Step] {
        &run.steps[run.step_index(self.began)..=run.step_index(self.ended)]
    }

    /// Only a transaction may fail: by its timeout, by a successor, or by a rebalance of the group
    /// whose offsets it commits.
    fn may_fail(&self, run: CalmRun<'_>) -> bool {
        let (Some(id), Some(timeout)) =
            (self.client.transactional_id(), self.client.transaction_timeout())
        else {
            return false;
        };

        let mut changes = self.steps(run).iter().flat_map(|step| &step.changes);
        let may_rebalance =
            self.client.membership().is_some() && changes.any(|change| *change != Change::Work);
        let has_rival = run.variant.workloads.iter().any(|other| {
            other.name != self.client.name
                && other.transactional_id().as_ref() == Some(&id)
                && self.client.start.min(self.steps(run)[0].begins) <= other.start
                && run.origin + other.start <= self.ended
        });
        self.ended.since(self.began) >= timeout || has_rival || may_rebalance
    }

    fn check_offsets(&self, earlier: &[Write<'_>]) -> Kept {
        let name = &self.client.name;
        for record in &self.records {
            let Some(offset) = record.offset else { continue };
            for write in earlier {
                let neighbours = write.records.iter().filter(|other| other.key == record.key);
                let is_before = write.ended < self.began
                    || (write.process == self.process && write.began < self.began);
                for other in neighbours.filter_map(|other| other.offset) {
                    ensure!(
                        other < offset || (other > offset && !is_before),
                        OneOffset,
                        record.key,
                        "{name} got offset {offset}, after an earlier record had got {other}"
                    );
                }
            }
        }
        Ok(())
    }

    fn check_fencing(&self, run: CalmRun<'_>, earlier: &[Write<'_>]) -> Kept {
        let Some(timeout) = self.client.transaction_timeout() else { return Ok(()) };
        let name = &self.client.name;
        let partition = self.records[0].key;

        let took = self.ended.since(self.began);
        let is_delayed = self.steps(run).iter().any(|step| step.has_outage() || step.fails(name));
        ensure!(
            is_delayed || took < timeout + 2 * PROMPTLY,
            Fencing,
            partition,
            "{name} committed a transaction after {took:.1?}"
        );

        let id = self.client.transactional_id();
        let committed = earlier.iter().filter(|other| other.result == EventType::Ok);
        let mut since_own_first = committed.skip_while(|other| other.process != self.process);
        let Some(first) = since_own_first.next() else { return Ok(()) };
        let is_fenced = since_own_first.any(|other| {
            other.process != self.process
                && first.ended < other.began
                && other.ended < self.began
                && other.client.transactional_id() == id
        });
        ensure!(!is_fenced, Fencing, partition, "{name} committed after it was fenced");
        Ok(())
    }
}
