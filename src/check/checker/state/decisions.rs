//! Applies the [`Detail`]s of single decisions, and asks their rules. It keeps the facts that later
//! decisions depend on.

use std::collections::BTreeMap;

use faultline_protocol::detail::{Decision, Detail, PositionStep, Registration, Trigger};
use faultline_protocol::{BrokerEpoch, ErrorCode, Placement};

use crate::rules::controller::{broker_change, partition_change};
use crate::rules::groups::consumer_position::{self, Position, Wrong};
use crate::rules::prelude::*;
use crate::rules::producers::undue_error;

#[derive(Default)]
pub(crate) struct Decisions {
    /// A deposed controller may still decide, so each has its own sessions.
    sessions: BTreeMap<Name, Sessions>,
    /// The offset of each registration in the metadata log.
    pub registered: BTreeMap<(BrokerId, BrokerEpoch), Offset>,
    /// The controller that last changed each partition, and the `min.insync.replicas` that it knew
    /// then.
    min_isr: BTreeMap<TopicPartition, (Name, Option<usize>)>,
    pub positions: BTreeMap<(Name, TopicPartition), Position>,
    /// The producer ids and epochs that coordinators have begun to end, by transactional id.
    pub fencings: BTreeMap<Name, Vec<(i64, i16)>>,
    pub members: BTreeMap<Name, Member>,
}

/// The latest process of a group's member.
pub(crate) struct Member {
    pub group: Name,
    pub instance: Option<Name>,
    pub started: Moment,
    pub has_predecessor: bool,
    /// How often the coordinator has replaced the member id of its instance since it started.
    pub replacements: u32,
    /// The coordinator has added it to the group since it started.
    pub is_admitted: bool,
    pub has_joined: bool,
    pub is_group_deleted: bool,
}

/// The heartbeats that one controller has received since it became active.
#[derive(Default)]
pub(crate) struct Sessions {
    /// When the unfenced brokers got new sessions. Brokers that are known to be dead get none.
    pub began: Option<Time>,
    /// The last heartbeat of each broker.
    pub heartbeats: BTreeMap<(BrokerId, BrokerEpoch), Heartbeat>,
    /// The offset of the record that moved the last leadership away from a broker that shuts down.
    pub handed_over: BTreeMap<(BrokerId, BrokerEpoch), Offset>,
}

pub(crate) struct Heartbeat {
    pub at: Time,
    /// The last offset of the metadata log that the broker had applied.
    pub applied: Offset,
}

/// The registrations of a decision's broker before and after it.
pub(crate) fn registrations(decision: &Decision) -> [Option<Registration>; 2] {
    let find = |all: &Vec<Registration>| {
        all.iter().find(|known| Some(known.id) == decision.broker).copied()
    };
    [&decision.brokers_before, &decision.brokers_after].map(find)
}

impl ClusterState {
    pub(super) fn observe_detail(&mut self, machine: Name, detail: &Detail) {
        let Decisions { sessions, fencings, members, .. } = &mut self.decisions;

        match *detail {
            Detail::Raft(ref step) => self.observe_raft(machine, step),
            Detail::Published(end) => self.metadata_published(machine, end),
            Detail::Activated { are_brokers_dead } => {
                let began = if are_brokers_dead { None } else { Some(self.now.at) };
                sessions.insert(machine, Sessions { began, ..Sessions::default() });
            }
            Detail::Decided(ref decision) => self.controller_decided(machine, decision),
            Detail::Position(partition, step) => self.position_changed(machine, partition, step),
            Detail::Fencing { transactional_id, producer_id, producer_epoch } => {
                fencings.entry(transactional_id).or_default().push((producer_id, producer_epoch));
            }
            Detail::EpochBump { transactional_id } => {
                self.transactions.bumps.entry(transactional_id).or_insert(self.now.event);
            }
            Detail::TransactionRejected { transactional_id } => {
                self.transaction_rejected(machine, transactional_id)
            }
            Detail::StaleCommit { group, generation, current } => {
                self.report(
                    Subject::Group(group),
                    Some(ViolationKind::StaleCommit { generation, current }),
                );
            }
            Detail::ProducerFailed { transactional_id: id, producer_id, producer_epoch, error } => {
                self.note_error(machine, ErrorCode::try_from_code(error));
                let violation = undue_error::check_producer(
                    self,
                    machine,
                    id,
                    (producer_id, producer_epoch),
                    error,
                );
                self.report(Subject::Client(machine), violation);
            }
            Detail::MemberStarted { group, instance } => {
                self.member_started(machine, group, instance)
            }
            Detail::MemberReplaced { group, instance } => {
                let replaced = members
                    .values_mut()
                    .filter(|member| (member.group, member.instance) == (group, Some(instance)));
                for member in replaced {
                    member.replacements += 1;
                }
            }
            Detail::AssignedIdTakenBack { group, generation } => {
                self.groups.misassigned.insert(group, generation);
                self.exemptions.begin(
                    self.now,
                    Progress,
                    Subject::Group(group),
                    Cause::MemberIdTakenBack,
                );
            }
            Detail::ProposedUnregistered(id, follower) => {
                let index = self.index_of(id);
                self.partitions[index].proposals.unregistered = Some(follower);
            }
            Detail::WrongEpochs(id, ref offsets) => {
                self.wrong_epochs_loaded(machine, id, offsets.clone());
            }
            Detail::FollowerBacksOff(_)
            | Detail::FollowerResumes(_)
            | Detail::SentToFollower(..) => {}
            Detail::OffsetPending { group, producer_id } => {
                if let Some(log) = self.coordinator_log(OFFSETS_TOPIC, &group) {
                    self.note_transactional_write(log.id, producer_id);
                }
            }
            Detail::OffsetsDeleted { topic } => {
                self.topic_dropped(machine, topic);
                self.offsets_deleted(machine, topic);
            }
            Detail::JoinInDoubt => {
                // A run on Kafka does not see the decisions of a coordinator.
                if let Some(member) = members.get(&machine)
                    && member.instance.is_some()
                    && !member.has_joined
                    && (member.is_admitted || self.is_real)
                {
                    self.set_join_in_doubt(machine, true);
                }
            }
            Detail::MemberFailed { error } => {
                self.note_error(machine, ErrorCode::try_from_code(error));
                self.report(
                    Subject::Client(machine),
                    undue_error::check_member(self, machine, error),
                );
            }
        }
    }

    fn position_changed(&mut self, consumer: Name, partition: TopicPartition, step: PositionStep) {
        let position = self.decisions.positions.entry((consumer, partition.plain()));
        let mut wrong = position.or_insert(Position::UNKNOWN).check(step);
        if let PositionStep::Placed { offset, by, .. } = step {
            match by {
                Placement::Committed => {
                    wrong = consumer_position::check_start(self, consumer, partition, offset);
                }
                Placement::Latest | Placement::Sought | Placement::Reset => {
                    self.note_jump(consumer, partition, offset)
                }
                Placement::Earliest => {}
            }
        }
        let Some(wrong) = wrong else { return };

        let is_exempt = matches!(wrong, Wrong::NotValidated(_))
            && self.settings.client_is(consumer, |client| client.skips_validation);
        if !is_exempt {
            self.report(partition, Some(ViolationKind::ConsumerPosition { consumer, wrong }));
        }
    }

    fn member_started(&mut self, machine: Name, group: Name, instance: Option<Name>) {
        let members = &mut self.decisions.members;
        let member = Member {
            group,
            instance,
            started: self.now,
            has_predecessor: members.contains_key(&machine),
            replacements: 0,
            is_admitted: false,
            has_joined: false,
            is_group_deleted: false,
        };
        members.insert(machine, member);
        self.set_join_in_doubt(machine, false);
    }

    /// While a static member does not know of its admission, its retry counts as a second member.
    pub(super) fn set_join_in_doubt(&mut self, member: Name, is_in_doubt: bool) {
        let subject = Subject::Client(member);
        let cause = Cause::JoinRetryRejected;
        self.exemptions.set(self.now, NoDuplicates, subject, cause, is_in_doubt);
    }

    fn controller_decided(&mut self, controller: Name, decision: &Decision) {
        for transition in &decision.partitions {
            let last = self
                .decisions
                .min_isr
                .insert(transition.partition, (controller, transition.min_isr));
            let min_isr_before =
                last.filter(|(by, _)| *by == controller).and_then(|(_, min_isr)| min_isr);

            if let Some((by, Some(min_isr))) = last
                && by != controller
                && let Some(before) = &transition.before
            {
                let differs = transition.min_isr.is_some_and(|own| own != min_isr);
                Mark::ControllersDifferOnMinIsr.hit_if(differs && !before.elr.is_empty());
            }

            let wrong = partition_change::check(decision, transition, min_isr_before);
            self.report(
                transition.partition,
                wrong.map(|wrong| ViolationKind::PartitionChange { wrong }),
            );
        }

        let Some(broker) = decision.broker else { return };
        let Some(sessions) = self.decisions.sessions.get(&controller) else { return };
        let wrong = broker_change::check(self, sessions, decision);
        self.report(
            Subject::Broker(broker),
            wrong.map(|wrong| ViolationKind::BrokerChange { broker, wrong }),
        );
        self.update_session(controller, broker, decision);
    }

    /// Remembers the heartbeat or the registration that has led to a decision.
    fn update_session(&mut self, controller: Name, broker: BrokerId, decision: &Decision) {
        let [before, Some(after)] = registrations(decision) else { return };
        let sessions = self.decisions.sessions.entry(controller).or_default();
        let key = (broker, after.epoch);
        let last_offset = decision.log_end + -1;
        match decision.trigger {
            Trigger::Heartbeat { applied, .. } if decision.broker_epoch == Some(after.epoch) => {
                sessions.heartbeats.insert(key, Heartbeat { at: self.now.at, applied });
                if after.is_shutting_down && before.is_some_and(|before| !before.is_shutting_down) {
                    sessions.handed_over.insert(key, last_offset);
                }
            }
            Trigger::Registration { .. } if before != Some(after) => {
                // Two controllers may give out the same epoch, and only one of their records is
                // committed.
                let offset = self.decisions.registered.entry(key).or_insert(last_offset);
                *offset = last_offset.min(*offset);
            }
            _ => {}
        }
    }
}
