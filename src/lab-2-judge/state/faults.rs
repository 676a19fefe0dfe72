//! The faults of the schedule: when they were in force, and what they have done to disks, clocks and settings.

use std::time::Duration;

use faultline_protocol::{BrokerId, TopicPartition};
use faultline_scenario::Action;
use faultline_scenario::disk::DiskAction;
use faultline_trace::{broker_of, is_controller};
use faultline_world::Time;
use faultline_world::name::Name;
use faultline_world::sim::{DiskFault, DiskScope};

use super::ClusterState;
use crate::{Allowance, Cause, Subject};

/// After a fault, a request and then a connection may still time out.
const AFTERMATH: Duration = Duration::from_secs(60);

/// The starts and ends of faults, in order.
#[derive(Default)]
pub(crate) struct Faults(Vec<(Time, Change)>);

enum Change {
    Started(Vec<String>),
    Ended(Vec<String>),
    /// Faults that have no end of their own end here.
    Healed,
}

/// The faults that may make somebody wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disturbers {
    /// Those of brokers, controllers, and everything between them.
    Servers,
    /// Also those of this client.
    ServersAnd(Name),
    All,
}

impl Faults {
    pub fn healed(&mut self, at: Time) {
        self.0.push((at, Change::Healed));
    }

    /// How long no fault was in force between two times, nor had just ended.
    pub fn calm(&self, from: Time, to: Time, by: Disturbers) -> Duration {
        self.calm_after(AFTERMATH, from, to, by)
    }

    /// The same with another `aftermath`, which is the time that each fault counts beyond its end.
    pub fn calm_after(&self, aftermath: Duration, from: Time, to: Time, by: Disturbers) -> Duration {
        let is_meant = |targets: &[String]| {
            let is_server = |target: &String| target.starts_with("broker-") || is_controller(target);
            let is_own = |target: &String| matches!(by, Disturbers::ServersAnd(client) if *client == **target);
            by == Disturbers::All || targets.is_empty() || targets.iter().any(|of| is_server(of) || is_own(of))
        };
        let (mut in_force, mut calm, mut calm_from) = (0_u32, Duration::ZERO, from);
        for (at, change) in &self.0 {
            let before = in_force;
            in_force = match change {
                Change::Started(targets) => before + u32::from(is_meant(targets)),
                Change::Ended(targets) => before.saturating_sub(u32::from(is_meant(targets))),
                Change::Healed => 0,
            };
            match (before, in_force) {
                (0, 1..) => calm += to.min(*at).since(calm_from),
                (1.., 0) => calm_from = from.max(*at + aftermath),
                _ => {}
            }
        }
        if in_force == 0 { calm + to.since(calm_from) } else { calm }
    }
}

impl ClusterState {
    /// `targets` are machines, or files with their machine before a colon.
    pub(super) fn fault_started(&mut self, index: usize, targets: &[String]) {
        self.faults.0.push((self.now.at, Change::Started(targets.to_vec())));
        self.brokers.fault_changed(self.now.at, targets, 1);
        let Some(action) = self.settings.actions.get(index).cloned() else { return };
        for target in targets {
            let (machine, file) = target.split_once(':').unwrap_or((target, ""));
            match (&action, broker_of(machine)) {
                (Action::Clock(action), _) => self.clocks.disturb(self.now.at, action, machine),
                (Action::Disk { what, on }, Some(broker)) => self.disturb_disk(broker, what, on, file),
                _ => {}
            }
        }
        self.settings.start(action);
    }

    pub(super) fn fault_ended(&mut self, targets: &[String]) {
        self.faults.0.push((self.now.at, Change::Ended(targets.to_vec())));
        self.brokers.fault_changed(self.now.at, targets, -1);
    }

    /// Nothing repairs a disk, so its precedents last. A disk that is slow or full, or that reports its errors, has none.
    fn disturb_disk(&mut self, broker: BrokerId, action: &DiskAction, scope: &DiskScope, file: &str) {
        use DiskFault::{SyncFail, SyncLie, WriteLost, WriteMisdirected};
        match action {
            DiskAction::BitRot(_) => {
                let partition = file.split('/').nth(1).and_then(TopicPartition::parse);
                self.ledger.note(self.now, Subject::Files(broker, partition), Cause::UntrustedDisk).lasting();
            }
            // After a failed fsync the pages count as clean, and the next one does not write them.
            DiskAction::Fault(SyncFail | SyncLie | WriteLost | WriteMisdirected) => {
                self.ledger.begin(self.now, Subject::Disk(broker), Cause::UntrustedDisk);
                let marker = format!("{}/.kafka_cleanshutdown", scope.log_dir.as_deref().unwrap_or_default());
                self.brokers.entry(broker).may_keep_marker |= scope.matches(&marker);
            }
            DiskAction::DropCache => self.drop_page_cache(broker),
            // The runner reports each log that goes with a replaced disk.
            DiskAction::Fault(_) | DiskAction::Replace => {}
        }
    }

    /// Without the page cache, it shows what a disk has not kept.
    pub(super) fn drop_page_cache(&mut self, broker: BrokerId) {
        if let Some(fault) = self.precedent(Subject::Disk(broker), &[Cause::UntrustedDisk]).find() {
            self.ledger.follow(self.now, Subject::Files(broker, None), fault).lasting();
            self.brokers.entry(broker).has_holes = true;
        }
    }

    /// The fault after which the files of a replica may differ from what was written.
    pub(crate) fn corruption(&self, partition: TopicPartition, broker: BrokerId) -> Option<Allowance> {
        let of = |files| self.precedent(Subject::Files(broker, files), &[Cause::UntrustedDisk]).find();
        of(Some(partition.plain())).or_else(|| of(None))
    }

    /// The fault after which a replica may lose even what it has flushed.
    pub(crate) fn untrusted_disk(&self, partition: TopicPartition, broker: BrokerId) -> Option<Allowance> {
        let forgets = || self.precedent(Subject::Disk(broker), &[Cause::UntrustedDisk]).find();
        self.corruption(partition, broker).or_else(forgets)
    }
}
