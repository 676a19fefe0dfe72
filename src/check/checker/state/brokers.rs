//! The brokers' processes, and their registrations with the controller.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::BrokerEpoch;
use faultline_protocol::observe::{BrokerEvent, ControllerEvent};
use faultline_trace::{Gone, broker_of, is_controller, machine_of};

use crate::rules::controller::*;
use crate::rules::prelude::*;

#[derive(Default)]
pub(crate) struct Brokers {
    all: BTreeMap<BrokerId, Broker>,
    /// Since when each unfenced broker has been dead, and the controller undisturbed.
    pub dead_since: BTreeMap<BrokerId, Time>,
    /// The faults in force that may keep the controller from deciding.
    controller_faults: u32,
    /// When the controller last fenced or unfenced a broker. It changes the partitions concerned at
    /// the same time.
    unchecked_since: Option<Time>,
    /// The brokers that registered at that time without an orderly shutdown.
    pub returned_uncleanly: Vec<BrokerId>,
    /// The logs that the latest process of each broker has found at its start.
    found_logs: BTreeMap<BrokerId, BTreeSet<TopicPartition>>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Broker {
    /// The epoch of the registration that the controller has.
    pub epoch: Option<BrokerEpoch>,
    pub is_unfenced: bool,
    /// The epoch that the living process has received.
    own_epoch: Option<BrokerEpoch>,
    /// The controller's registration replaced one that was fenced.
    replaced_while_fenced: bool,
    /// The epoch that an operator unregistered last. A running broker never registers again.
    unregistered: Option<BrokerEpoch>,
    /// It has shut down in an orderly way, and has not registered since.
    pub has_shut_down: bool,
    /// Only a restart brings a failed log directory back.
    pub has_failed_dir: bool,
    last_dir_failure: Option<Moment>,
}

impl Brokers {
    pub fn get(&self, broker: BrokerId) -> Broker {
        self.all.get(&broker).copied().unwrap_or_default()
    }

    pub fn ids(&self) -> impl Iterator<Item = BrokerId> {
        self.all.keys().copied()
    }

    pub(super) fn entry(&mut self, broker: BrokerId) -> &mut Broker {
        self.all.entry(broker).or_default()
    }

    /// A fault has started (`step` is 1) or ended (-1).
    pub(super) fn fault_changed(&mut self, at: Time, targets: &[String], step: i32) {
        if targets.is_empty() || targets.iter().any(|target| is_controller(target)) {
            self.controller_faults = self.controller_faults.saturating_add_signed(step);
            for since in self.dead_since.values_mut() {
                *since = at;
            }
        }
    }

    #[inline]
    pub(super) fn is_check_due(&self, now: Time, session_timeout: Duration) -> bool {
        let is_overdue = |since: &Time| not_fenced::is_overdue(now.since(*since), session_timeout);
        self.unchecked_since.is_some_and(|since| since < now)
            || (!self.dead_since.is_empty()
                && self.controller_faults == 0
                && self.dead_since.values().any(is_overdue))
    }
}

impl ClusterState {
    /// The number of brokers that the controller has unfenced.
    pub fn unfenced_brokers(&self) -> usize {
        self.brokers.all.values().filter(|broker| broker.is_unfenced).count()
    }

    /// Whether the present process of a running broker is unfenced, and in sync wherever it has a
    /// replica. Its peers must be in sync too, except those that are exempted.
    pub fn is_broker_in_sync(&self, id: BrokerId, is_exempted: impl Fn(BrokerId) -> bool) -> bool {
        // A killed process stays unfenced, and in every ISR, until its session ends.
        let broker = self.brokers.get(id);
        if !broker.is_unfenced || broker.own_epoch != broker.epoch || broker.has_failed_dir {
            return false;
        }

        let mut hosted =
            self.partitions.values().filter(|partition| partition.replicas.contains(&id));
        hosted.all(|partition| {
            let mut missing =
                partition.replicas.iter().filter(|peer| !partition.isr.contains(peer));
            partition.is_led() && missing.all(|&peer| peer != id && is_exempted(peer))
        })
    }

    /// The machines of the brokers that run with a failed log directory.
    pub fn with_failed_dirs(&self) -> Vec<String> {
        self.brokers
            .ids()
            .filter(|broker| self.brokers.get(*broker).has_failed_dir)
            .map(machine_of)
            .collect()
    }

    /// Notes that a replica's log is gone, because its disk was replaced while the machine had no
    /// power.
    pub fn log_is_gone(&mut self, machine: &str, partition: &TopicPartition) {
        let Some((broker, partition)) = broker_of(machine).zip(self.partitions.get_mut(partition))
        else {
            return;
        };
        let replica = partition.replica_mut(broker);
        replica.log.remove_from(Offset::ZERO, Gone::FlushedAndLost);
        replica.start_over();
        replica.is_replaced = true;
    }

    pub(super) fn started(&mut self, machine: Name) {
        let Some(broker) = broker_of(&machine) else { return };
        // A broker that has halted by itself starts again without having been stopped.
        let known = self.brokers.entry(broker);
        known.own_epoch = None;
        known.has_failed_dir = false;
        self.note_registration(broker);

        self.brokers.found_logs.remove(&broker);
        self.exemptions.end(self.now, Progress, Subject::Broker(broker), Cause::UntrustedDisk);
    }

    /// If a directory fails just as a moved replica replaces its old log, both logs stay. The
    /// broker then cannot start until an operator has deleted one (`LogManager.loadLog`).
    pub(super) fn note_found_log(&mut self, broker: BrokerId, id: TopicPartition) {
        let known = self.brokers.get(broker);
        let Some(failure) = known.last_dir_failure else { return };
        if known.own_epoch.is_some() || !self.settings.has_moved_replica(id, broker) {
            return;
        }

        let is_first = self.brokers.found_logs.entry(broker).or_default().insert(id);
        if !is_first {
            Mark::LogInTwoDirectories.hit();
            let failure = Exemption::of_event(failure, Cause::UntrustedDisk);
            self.exemptions.follow(self.now, Progress, Subject::Broker(broker), failure).lasting();
        }
    }

    pub(super) fn stopped(&mut self, machine: Name, power_lost: bool) {
        self.quorum.stopped(machine);
        let Some(broker) = broker_of(&machine) else { return };
        self.brokers.entry(broker).has_failed_dir = false;
        if self.brokers.get(broker).is_unfenced {
            self.brokers.dead_since.insert(broker, self.now.at);
        }

        for partition in self.deleted.values_mut() {
            partition.note_loaded(broker, false);
        }
        for partition in
            self.partitions.values_mut().filter(|partition| partition.replica(broker).is_some())
        {
            let replica = partition.replica_mut(broker);
            replica.leads = None;
            replica.is_loaded = false;
            if !power_lost {
                continue;
            }

            replica.log.power_lost = true;
            replica.is_loss_unheard = true;
            replica.is_replaced &= replica.log.log_end() == Offset::ZERO;
            replica.led_after_power_loss = None;
            if partition.may_lead(broker) {
                self.exemptions.begin(
                    self.now,
                    Durability,
                    Subject::Replica(partition.id, broker),
                    Cause::InSyncReplicaLostPower,
                );
            }
        }
    }

    pub(super) fn observe_broker(&mut self, broker: BrokerId, event: &BrokerEvent) {
        let known = self.brokers.entry(broker);
        match event {
            BrokerEvent::Registered { broker_epoch } => {
                known.own_epoch = Some(*broker_epoch);
                known.has_shut_down = false;
                self.note_registration(broker);
            }
            BrokerEvent::Recovering { .. } => {}
            BrokerEvent::TopicRejected { topic, .. } => {
                self.limits.rejected_topics.entry(Name::of(topic)).or_insert(self.now);
            }
            BrokerEvent::CleanShutdown => {
                known.has_shut_down = true;
                for replica in self.replicas_of(broker) {
                    replica.is_closed = true;
                }
            }
            BrokerEvent::LogDirFailed { .. } => {
                known.has_failed_dir = true;
                known.last_dir_failure = Some(self.now);
            }
        }
    }

    fn replicas_of(
        &mut self,
        broker: BrokerId,
    ) -> impl Iterator<Item = &mut super::partition::Replica> {
        let all = self.partitions.values_mut().flat_map(|partition| &mut partition.logs);
        all.filter(move |replica| replica.broker == broker)
    }

    /// The controller rejects another incarnation only while the registered one has a session, and
    /// a fenced broker has none (`ClusterControlManager.registerBroker`). So a late request of a
    /// dead process can replace the living one.
    fn note_registration(&mut self, id: BrokerId) {
        let Broker { epoch, own_epoch, replaced_while_fenced, unregistered, .. } =
            self.brokers.get(id);
        let is_locked_out = own_epoch.is_some() && own_epoch < epoch && replaced_while_fenced;
        self.exemptions.set(
            self.now,
            Progress,
            Subject::Broker(id),
            Cause::LateRegistrationFenced,
            is_locked_out,
        );

        let is_unregistered = own_epoch.is_some() && own_epoch <= unregistered;
        self.exemptions.set(
            self.now,
            Progress,
            Subject::Broker(id),
            Cause::Unregistered,
            is_unregistered,
        );
    }

    pub(super) fn observe_controller(&mut self, event: &ControllerEvent) {
        match *event {
            ControllerEvent::PartitionChanged { partition, .. } => {
                self.partition_changed(partition, event)
            }
            ControllerEvent::PartitionDeleted { partition, .. } => {
                self.partition_deleted(partition)
            }
            ControllerEvent::ElrCleared { partition: id } => {
                let index = self.index_of(id);
                let partition = &mut self.partitions[index];
                partition.elr = Vec::new();
                partition.last_known_leader = None;
                self.exemptions.set(
                    self.now,
                    Progress,
                    Subject::Partition(id),
                    Cause::MinIsrChangeWhileDown,
                    partition.isr.is_empty(),
                );
            }
            ControllerEvent::Fenced { broker, broker_epoch, fenced } => {
                self.fenced(broker, broker_epoch, fenced)
            }
            ControllerEvent::Unregistered { broker } => {
                let known = self.brokers.entry(broker);
                known.unregistered = known.epoch;
                self.note_registration(broker);
            }
        }
    }

    fn fenced(&mut self, id: BrokerId, epoch: BrokerEpoch, is_fenced: bool) {
        self.brokers.unchecked_since = Some(self.now.at);
        self.brokers.dead_since.remove(&id);
        let broker = self.brokers.entry(id);
        let before = *broker;
        broker.epoch = Some(epoch);
        broker.is_unfenced = !is_fenced;

        if let Some(known) = before.epoch.filter(|known| *known != epoch) {
            broker.replaced_while_fenced = !before.is_unfenced;
            if known < epoch && !before.has_shut_down {
                self.brokers.returned_uncleanly.push(id);
            }
            // The controller now knows that the broker may have lost what it had.
            for replica in self.replicas_of(id) {
                replica.is_loss_unheard = false;
            }
            self.report(Subject::Broker(id), broker_epoch_went_back::check(id, known, epoch));
        }
        self.note_registration(id);
    }

    /// Checks what the controller has to do within a time, at the first event after that time.
    #[cold]
    pub(super) fn check_controller(&mut self) {
        let now = self.now.at;
        for broker in self.brokers.dead_since.keys().copied().collect::<Vec<_>>() {
            if let Some(violation) = not_fenced::check(self, broker) {
                self.brokers.dead_since.remove(&broker);
                self.report(Subject::Broker(broker), Some(violation));
            }
        }

        // The controller may still be changing partitions until time has advanced.
        if self.brokers.unchecked_since.is_none_or(|since| since >= now) {
            return;
        }
        self.brokers.unchecked_since = None;

        for index in 0..self.partitions.len() {
            let partition = &self.partitions[index];
            let checks = [unclean_in_elr::check, fenced_leader::check, fenced_in_isr::check];
            self.report(partition.id, checks.iter().find_map(|check| check(self, partition)));
        }
        self.brokers.returned_uncleanly.clear();
    }
}
