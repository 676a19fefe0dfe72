//! Applies the changes of a replica's role, of its view of the ISR, and of its high watermark.
//!
//! The committed log changes only here. It grows when a leader raises its high watermark, and it
//! loses records when a new leader lacks them.

use faultline_protocol::observe::ReplicaEvent;
use faultline_trace::range;

use crate::rules::controller::partition_change;
use crate::rules::prelude::*;
use crate::rules::replication::*;

/// For this long after a fault of the servers, a leader may not have heard of a changed setting.
const SETTING_DELAY_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
}

impl ClusterState {
    pub(crate) fn observe_replica(
        &mut self,
        broker: BrokerId,
        id: TopicPartition,
        event: &ReplicaEvent,
    ) {
        let index = self.index_of(id);

        match *event {
            ReplicaEvent::HighWatermark { offset, as_leader, .. } => {
                self.high_watermark_moved(index, broker, offset, as_leader)
            }
            ReplicaEvent::BecameFollower { leader_epoch, log_end, .. } => {
                self.change_role(index, broker, leader_epoch, log_end, Role::Follower)
            }
            ReplicaEvent::BecameLeader { leader_epoch, log_end, .. } => {
                self.change_role(index, broker, leader_epoch, log_end, Role::Leader);
                self.report(
                    id,
                    partition_change::check_role(&self.partitions[index], broker, leader_epoch),
                );
                self.became_leader(index, broker, leader_epoch);
            }
            ReplicaEvent::IsrView { ref isr, ref maximal_isr, pending, refused } => {
                self.partitions[index].proposals.viewed(isr, maximal_isr, pending, refused);
                self.isr_viewed(index, broker, isr, maximal_isr, pending);
            }
            ReplicaEvent::BeyondSegment | ReplicaEvent::BeforeLogEnd => {
                if let Some(reason) = liveness::why_follower_stops(self, id, event) {
                    self.exemptions
                        .follow(self.now, Progress, Subject::Replica(id, broker), reason)
                        .lasting();
                }
            }
        }
    }

    fn change_role(
        &mut self,
        index: usize,
        broker: BrokerId,
        epoch: LeaderEpoch,
        log_end: Offset,
        role: Role,
    ) {
        let leads = role == Role::Leader;
        let partition = &mut self.partitions[index];
        let led = partition.replica_mut(broker).leads;
        let mut between = partition
            .elections
            .iter()
            .filter(|other| led.is_some_and(|led| led < other.epoch) && other.epoch < epoch);
        let has_missed_deposition = between.any(|other| other.leader != broker);

        let replica = partition.replica_mut(broker);
        // A power loss can remove a log's whole directory. The broker then creates an empty log.
        if log_end == Offset::ZERO && replica.log.log_end() > Offset::ZERO {
            replica.start_over();
        }

        replica.log.begin(epoch, leads, log_end);
        let went_back = leader_epoch_went_back::check_replica(replica, epoch);
        replica.leader_epoch = Some(epoch);
        replica.leads = if leads { Some(epoch) } else { None };
        replica.truncations = 0;
        if leads {
            let leadership = &mut replica.leadership;
            leadership.high_watermark = None;
            leadership.stale_to = if has_missed_deposition { Some(log_end) } else { None };
            leadership.maximal_isr.clear();
        }

        let id = partition.id;
        self.report(id, went_back);
        if self.disks.has_struck {
            self.note_hidden_divergence(index, broker, epoch);
        }
    }

    fn became_leader(&mut self, index: usize, broker: BrokerId, epoch: LeaderEpoch) {
        let partition = &mut self.partitions[index];
        let id = partition.id;
        let second_leader = one_leader_per_epoch::check(partition, broker, epoch);
        partition.leaders.insert(epoch, broker);
        partition.replica_mut(broker).led_after_power_loss.get_or_insert(epoch);
        partition.note_log_start(self.now.event, broker);

        // With acks=1, the records that only another replica has may be lost now.
        let others = partition
            .logs
            .iter()
            .map(|other| other.broker)
            .chain(partition.replicas.iter().copied());
        for other in others.filter(|other| *other != broker) {
            let subject = Subject::Replica(id, other);
            self.exemptions.note(self.now, Durability, subject, Cause::LeadershipMoved);
        }

        // The leader's log start is accepted only as far as some replica has deleted records.
        let log_start = partition.replica_mut(broker).log.log_start();
        partition.led_from = partition.led_from.max(partition.expired_to.min(log_start));
        self.report(id, second_leader);
        self.coordinator_moved(index, broker);

        // A broker may hear of its election late. Its log still decides, unless another broker was
        // elected.
        let elections = &self.partitions[index].elections;
        let is_deposed =
            elections.iter().any(|later| epoch < later.epoch && later.leader != broker);
        if is_deposed {
            self.deposed_leader_began(index, broker, epoch);
        } else {
            self.leader_took_over(index, broker, epoch);
        }
    }

    /// A broker begins to lead in an epoch that is over. Nothing is lost, but this can happen:
    ///
    /// 1. The broker wins an unclean election with a short log.
    /// 2. The controller elects another broker before the first one hears of its election.
    /// 3. Clients with old metadata reach the first broker, and believe its short log.
    fn deposed_leader_began(&mut self, index: usize, broker: BrokerId, epoch: LeaderEpoch) {
        let (partition, leader) = self.view(index, broker);
        let id = partition.id;
        let end = partition.high_watermark;
        let elected = partition.elections.iter().find(|election| election.epoch == epoch);
        let Some(election) = elected else { return };

        let search = self.exemptions.search(election.event, Durability, Subject::Partition(id));
        if let Some(unclean) = search.by(Cause::UncleanElection).find() {
            let from = partition.first_lacking(leader, Offset::ZERO).unwrap_or(end);
            Mark::UncleanLeaderWakesLate.hit_if(from < end);
            self.exemptions.follow(self.now, Order, Subject::Offsets(id), unclean).over(from..end);
        }
    }

    /// The controller's choice begins to lead, so its log replaces the committed log.
    fn leader_took_over(&mut self, index: usize, broker: BrokerId, epoch: LeaderEpoch) {
        let (partition, leader) = self.view(index, broker);
        let id = partition.id;
        let lacks = partition.first_lacking(leader, Offset::ZERO);
        Mark::LossAtFirstOfTwoElections
            .hit_if(lacks.is_some() && epoch < partition.elected_epoch());
        let violation = leader_completeness::check(partition, broker, epoch, lacks);
        self.note_allowed_losses(index, broker, lacks);
        self.note_forgotten_offsets(index, broker, lacks);

        // An unclean change in a later epoch has yet to take effect.
        let subject = Subject::Partition(id);
        let is_unclean_pending = epoch < self.partitions[index].unclean_epoch;
        Mark::TakeoverBeforeUncleanChange.hit_if(is_unclean_pending);

        // These causes have had their effect, and must not exempt a later takeover.
        if !is_unclean_pending {
            self.exemptions.end(self.now, Durability, subject, Cause::UncleanElection);
        }
        self.exemptions.end(
            self.now,
            Durability,
            Subject::Replica(id, broker),
            Cause::EligibleButMoved,
        );
        if lacks.is_some() {
            self.exemptions.end(self.now, Durability, subject, Cause::MissedReplacement);
            self.exemptions.end(self.now, Durability, subject, Cause::RaisedMinIsrUnheard);
        }

        self.partitions[index].take_over(self.now, broker, epoch, lacks);
        if id.topic.0.as_str() == TRANSACTION_TOPIC {
            self.transaction_log_taken_over(index);
        }
        self.report(id, violation);
    }

    /// Files the offsets that a new leader may lack. `lacks` is the first committed offset that it
    /// does not have.
    fn note_allowed_losses(&mut self, index: usize, broker: BrokerId, lacks: Option<Offset>) {
        let (partition, leader) = self.view(index, broker);
        let id = partition.id;
        let end = partition.high_watermark;
        let loss = leader_completeness::loss(self, partition, leader, lacks);

        // A damaged log can have holes, in addition to the loss that its election allows.
        let holes = lacks.unwrap_or(end)..leader.log.log_end();
        let damage = self.corruption(id, broker, &[FileKind::Log], holes.clone());

        // The leader will also commit the holes above the high watermark.
        let later_holes = Vec::from_iter(leader.log.holes_from(end).filter_map(|hole| {
            Some((self.corruption(id, broker, &[FileKind::Log], hole.clone())?, hole))
        }));
        for (damage, hole) in later_holes {
            Mark::HoleAboveHighWatermark.hit();
            self.exemptions.follow(self.now, Durability, Subject::Records(id), damage).over(hole);
        }

        if let Some((loss, offsets)) = loss {
            let reused_from = if lacks.is_some() { offsets.start } else { end };
            let reused = reused_from..end.min(offsets.end);
            if self.is_real {
                self.note_lost_markers(index, reused.clone(), loss);
            }
            self.exemptions.follow(self.now, Order, Subject::Offsets(id), loss).over(reused);
            self.exemptions.follow(self.now, Durability, Subject::Records(id), loss).over(offsets);
            if lacks.is_some()
                && let Some(damage) = damage
            {
                Mark::UncleanLeaderWithHoles.hit_if(loss.cause() == Cause::UncleanElection);
                self.exemptions
                    .follow(self.now, Durability, Subject::Records(id), damage)
                    .over(holes);
            }
        }
    }

    /// A new leader that has forgotten its deleted records gives their offsets to new ones. That
    /// exempts exactly these offsets, so any later record that it lacks needs a reason of its own.
    fn note_forgotten_offsets(&mut self, index: usize, broker: BrokerId, lacks: Option<Offset>) {
        let (partition, leader) = self.view(index, broker);
        let id = partition.id;
        let from = lacks.unwrap_or(leader.log.log_end());
        let (_, forgotten) = leader.log.removal(from);

        let defect = candidate_completeness::forgotten_offset(self, partition, broker, from);
        let Some(defect) = defect else { return };
        for (guarantee, subject) in
            [(Order, Subject::Offsets(id)), (Durability, Subject::Records(id))]
        {
            self.exemptions.follow(self.now, guarantee, subject, defect).over(forgotten.clone());
        }
    }

    /// A leader reports its ISR. `is_pending` means that it has asked the controller for a change.
    fn isr_viewed(
        &mut self,
        index: usize,
        broker: BrokerId,
        isr: &[BrokerId],
        maximal_isr: &[BrokerId],
        is_pending: bool,
    ) {
        let now = self.now.at;
        let partition = &mut self.partitions[index];
        let id = partition.id;
        let counts_all = partition.isr.iter().all(|member| maximal_isr.contains(member));

        // A leader knows of at least as many replicas as it has in its ISR.
        partition.replicas_min =
            partition.replicas_min.max(isr.len().min(partition.replicas.len()));
        let replicas_min = partition.replicas_min;
        let is_deposed = !partition.is_led_by(broker);

        let view = &mut partition.replica_mut(broker).leadership;
        // A deposed leader does not hear of the replicas that its successor gets.
        view.replicas_min =
            if is_deposed { view.replicas_min.min(replicas_min) } else { replicas_min };

        let asks_now = is_pending && !view.asks_for_isr;
        if view.maximal_isr.is_empty() && !is_pending {
            // A new leader treats the members of its ISR as caught up
            // (`Replica.resetReplicaState`).
            view.appended_at = Some(now);
            view.replicated_at = Some(now);
        } else if maximal_isr.iter().any(|member| !view.maximal_isr.contains(member)) {
            // A new member may not have fetched the last append.
            view.appended_at = None;
            view.replicated_at = None;
        }

        view.isr_size = isr.len();
        view.maximal_isr = maximal_isr.to_vec();
        view.asks_for_isr = is_pending;

        // The leader wants to remove a follower. If an older request is still under way, it asks
        // again at its next check.
        let shrinks = is_pending && isr == maximal_isr;
        if shrinks && partition.is_led_by(broker) {
            partition.lags.keep(&[]);
        }

        if counts_all {
            self.exemptions.end(self.now, Durability, Subject::Partition(id), Cause::LateIsrChange);
        }
        if shrinks && asks_now {
            let (_, leader) = self.view(index, broker);
            self.report(id, isr_shrunk_early::check(self, leader));
        }
        self.report(id, quorum_superset::check(&self.partitions[index]));
    }

    fn high_watermark_moved(
        &mut self,
        index: usize,
        broker: BrokerId,
        offset: Offset,
        as_leader: bool,
    ) {
        let partition = &mut self.partitions[index];
        let id = partition.id;
        let committed_to = partition.high_watermark;
        partition.reached = partition.reached.max(offset);
        let replica = partition.replica_mut(broker);
        let before = replica.high_watermark;
        let compared = replica.compared;
        replica.high_watermark = offset;

        // Truncation can take several rounds, so a follower that lowers its high watermark is not
        // checked.
        if !as_leader && offset <= before {
            return;
        }

        replica.compared = compared.max(offset.min(committed_to));
        if as_leader {
            let went_back = high_watermark_went_back::check(replica, before);
            replica.leadership.high_watermark = Some(offset);
            if offset == replica.log.log_end() {
                replica.leadership.replicated_at = replica.leadership.appended_at;
            }
            if offset > before {
                let (partition, leader) = self.view(index, broker);
                self.report(id, committed_under_min_isr::check(self, partition, leader));
            }
            self.report(id, went_back);
        }

        self.compare_with_committed(index, broker, compared, before, as_leader);
        if as_leader && offset > committed_to {
            self.commit(index, broker, before, offset);
        }
    }

    /// Checks a replica's log from `compared` on, after its high watermark has moved from `before`.
    #[inline]
    fn compare_with_committed(
        &mut self,
        index: usize,
        broker: BrokerId,
        compared: Offset,
        before: Offset,
        as_leader: bool,
    ) {
        let (partition, replica) = self.view(index, broker);
        let id = partition.id;
        let offset = replica.high_watermark;
        let diverged = log_matching::check(partition, replica, compared);

        // A deposed leader still serves its own records, at offsets that its successor has filled
        // with others.
        if let Some(ViolationKind::Diverged { offset: from, .. }) = diverged
            && let Some(loss) =
                leader_completeness::unheard_loss(self, partition, broker, from..offset)
        {
            Mark::DeposedLeaderServesOn.hit_if(as_leader);
            self.exemptions
                .follow(self.now, Order, Subject::Offsets(id), loss)
                .over(from.max(before)..offset);
        }
        self.report(id, diverged);
    }

    /// Extends the committed log, because a leader has moved its high watermark from `before` to
    /// `offset`.
    fn commit(&mut self, index: usize, broker: BrokerId, before: Offset, offset: Offset) {
        let (partition, leader) = self.view(index, broker);
        let id = partition.id;
        let from = partition.high_watermark;
        let end = partition.lacked_by_successor(leader, offset).unwrap_or(offset);
        self.note_stale_leader_view(index, broker, from..offset);

        let partition = &mut self.partitions[index];
        partition.high_watermark = end;
        let leader = partition
            .logs
            .iter_mut()
            .find(|replica| replica.broker == broker)
            .expect("it has just reported");
        leader.compared = end;

        // The high watermark may have stood within a batch, which is committed only once.
        let known_to =
            partition.committed.last().map_or(from, |last| from.max(last.last_offset + 1));
        let newly_committed = range(&leader.log.batches, known_to, end);
        partition.committed.extend_from_slice(newly_committed);
        for found in partition.producers.commit(newly_committed) {
            self.committed_out_of_turn(id, found);
        }

        // What a deposed leader commits beyond `end` is only in its own log.
        let (partition, leader) = self.view(index, broker);
        let (from, expected) = if end < offset {
            (from.max(before), &leader.log.batches)
        } else {
            (from, &partition.committed)
        };
        let violations = candidate_completeness::check_commit(
            partition,
            broker,
            range(expected, from, offset),
            from..offset,
        );
        for violation in violations {
            self.report(id, Some(violation));
        }

        // Consumers may read those records, although the successor gives their offsets to others.
        if end < offset {
            let partition = &self.partitions[index];
            let successor = partition.takeovers.last().map_or(broker, |takeover| takeover.leader);
            if let Some(loss) =
                candidate_completeness::why_lacking(self, partition, broker, successor, offset + -1)
            {
                self.exemptions
                    .follow(self.now, Order, Subject::Offsets(id), loss)
                    .over(end..offset);
            }
        }
    }

    /// Files the two known defects by which a leader commits records that an electable replica
    /// lacks.
    #[inline]
    fn note_stale_leader_view(&mut self, index: usize, broker: BrokerId, offsets: Range<Offset>) {
        let (partition, leader) = self.view(index, broker);
        let id = partition.id;
        let offset = offsets.end;
        let is_short = |member: &BrokerId| {
            partition.replica(*member).is_some_and(|replica| replica.log.sure_end() < offset)
        };

        // The leader has missed its own replacement, and relies on fetches from before that.
        let has_missed = Some(offset) <= leader.leadership.stale_to
            && partition.isr.iter().chain(&partition.elr).any(is_short);

        // The leader has not heard of a higher `min.insync.replicas`, by which the controller keeps
        // more replicas eligible. If the leader is deposed, one of those may be in the ISR by now.
        let successors: &[BrokerId] =
            if partition.is_led_by(broker) { &[] } else { &partition.isr };
        let mut eligible = successors.iter().chain(&partition.elr);
        let has_uncounted = eligible
            .any(|member| !leader.leadership.maximal_isr.contains(member) && is_short(member));
        let is_unheard = has_uncounted
            && self.settings.has_raised_min_isr(id, leader.leadership.isr_size)
            && self.faults.has_touched_servers(self.now.at, SETTING_DELAY_MAX);

        let subject = Subject::Partition(id);
        if has_missed {
            let cause = Cause::MissedReplacement;
            self.exemptions
                .note(self.now, Durability, subject, cause)
                .over(offsets.clone())
                .lasting();
        }
        if is_unheard {
            let cause = Cause::RaisedMinIsrUnheard;
            self.exemptions.note(self.now, Durability, subject, cause).over(offsets).lasting();
        }
    }
}
