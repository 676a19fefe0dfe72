//! A member of a consumer group as a process: the application around the product's consumer. It polls, works on what it
//! got for as long as the scenario says, commits before or after, and may stop, fail or crash on the way and come back.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use faultline_client::{CommitId, CommitResult, Consumer, GroupError, ProducerRecord, RebalanceEvent};
use faultline_config::{ConsumerConfig, GroupProtocol, OffsetReset, ProducerConfig};
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use faultline_scenario::{CommitStyle, Ending, EndingKind, Membership, Pause, PoisonReaction, Seek, SeekTo};
use faultline_trace::TraceKind;
use faultline_world::name::Name;
use faultline_world::{Endpoint, Event, HostPort, Process, Rng, Time, World};
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use rand::RngExt;
use serde_json::Value as Json;

use super::groups::DeliveryGuarantee;
use super::recorder::{GroupPoll, ProcessId, Recorder, Sent, Write};
use super::transactions::{End, Writer};
use super::workload::{into_value, payload, sample_of, sample_value, trace_mishaps};

/// How long it takes until an application runs again that an exception of its consumer has ended.
const RESTART: Duration = Duration::from_secs(1);

/// What a member does.
#[derive(Clone, Debug)]
pub struct MemberSpec {
    pub name: Name,
    pub topic: String,
    pub membership: Membership,
    /// With `group.id` set.
    pub config: ConsumerConfig,
    /// When the workloads began.
    pub started_at: Time,
    /// Members of its group may fall silent without a goodbye.
    pub may_miss_others: bool,
    /// The network forgets connections sooner than a rebalance may take, so that a response to JoinGroup can get lost each time.
    pub loses_idle_connections: bool,
}

impl MemberSpec {
    fn promise(&self) -> DeliveryGuarantee {
        let Membership { commit, ending, seek, poison, workers, output, .. } = &self.membership;
        let most = self.membership.processing + self.membership.processing_spread;
        let batch = most.saturating_mul(u32::try_from(self.config.max_poll_records).unwrap_or(u32::MAX));
        let commits_too_much = match commit {
            CommitStyle::Before => true,
            // What is behind the last record that is done, whatever is still in work before it.
            CommitStyle::After if *workers > 1 => true,
            // On close, whatever was processed.
            CommitStyle::Transaction => false,
            CommitStyle::Automatic | CommitStyle::After => {
                self.config.enable_auto_commit && ending.is_some_and(|ending| ending.kind == EndingKind::Fail)
            }
        };
        let passes_over = poison.is_some() || seek.is_some_and(|seek| seek.to == SeekTo::End);
        let reads_all = self.config.auto_offset_reset == OffsetReset::Earliest && !passes_over;
        // It says nothing when it stops (`AbstractCoordinator.shouldSendLeaveGroupRequest`).
        let is_static = self.config.group_instance_id.is_some();
        let stays_paused = self.membership.pause.is_some_and(|pause| pause.lasts > Duration::from_secs(300));
        DeliveryGuarantee {
            keeps_up: !stays_paused
                && !self.loses_idle_connections
                && batch < self.config.max_poll_interval
                && poison.is_none_or(|poison| poison.reaction != PoisonReaction::Crash),
            is_at_least_once: reads_all && !commits_too_much,
            // A member that writes continues to the end, because the final read waits for its records.
            reaches_end: match output {
                Some(_) => self.config.auto_offset_reset != OffsetReset::None,
                None => reads_all && !commits_too_much,
            },
            patience: if self.may_miss_others || is_static { self.config.session_timeout } else { Duration::ZERO }
                + self.config.heartbeat_interval * 2
                + batch
                + Duration::from_secs(10),
            longest_join: self.config.max_poll_interval,
            metadata_age: match self.config.group_protocol {
                GroupProtocol::Classic => self.config.metadata_max_age,
                GroupProtocol::Consumer => Duration::ZERO,
            },
        }
    }

    /// Whether it is static, and rebalances cooperatively.
    fn keeps_place(&self) -> bool {
        self.config.group_protocol == GroupProtocol::Classic
            && self.config.group_instance_id.is_some()
            && self.config.partition_assignment_strategy.is_cooperative()
    }
}

/// What the application does just now.
enum Doing {
    /// Inside of a poll.
    Polling,
    /// Waiting for a synchronous commit, with records still to be processed or not.
    Committing(CommitId),
    /// With the first record of the batch, until then.
    Processing(Time),
    /// Waiting for a transaction to begin and to end.
    Writing,
    /// Inside of close.
    Closing,
    /// Not there.
    Away,
}

/// Something that the application does between two polls.
#[derive(Clone, Copy)]
enum Deed {
    Pause,
    Resume,
    Seek(SeekTo),
}

/// A record with what the application needs of it.
struct Work {
    partition: TopicPartition,
    offset: Offset,
    value: Json,
    /// The `value` of a JSON record.
    sample: Option<u64>,
    /// When one of several workers is done with it.
    done_at: Time,
}

pub struct MemberProcess {
    spec: MemberSpec,
    world: World,
    recorder: Recorder,
    bootstrap: Vec<HostPort>,
    consumer: Consumer,
    process: ProcessId,
    doing: Doing,
    batch: VecDeque<Work>,
    /// The batch is to be committed when it is processed.
    is_commit_due: bool,
    endings: VecDeque<Ending>,
    /// In the order of their times.
    deeds: VecDeque<(Time, Deed)>,
    /// What its workers have committed, by partition.
    done: BTreeMap<TopicPartition, Offset>,
    /// The leader epoch of the last polled record. A transaction commits it with the offset, so that the next owner does not
    /// believe a deposed leader (`ConsumerRecords.nextOffsets`, KIP-1094).
    epochs: BTreeMap<TopicPartition, LeaderEpoch>,
    rng: Rng,
    /// What it has processed since it last printed.
    window: Vec<(TopicPartition, Offset, bool)>,
    back_at: Option<Time>,
    rebalanced: Vec<Vec<TopicPartition>>,
    committed: BTreeMap<TopicPartition, Offset>,
    /// Assigned, and nothing of it was handed out since.
    fresh: BTreeSet<TopicPartition>,
    /// The generation that it has joined, and the one whose assignment it has; -1: none.
    generations: (i32, i32),
    /// How often it has joined one.
    joins: u64,
    /// How often it has left its group, or learned that it is out of it.
    memberships: u32,
    /// With `output`.
    writer: Option<Writer>,
    /// What it has processed of the last poll, and not written yet.
    unwritten: Vec<(TopicPartition, Offset, u64)>,
}

impl MemberProcess {
    pub fn new(world: World, spec: MemberSpec, bootstrap: Vec<HostPort>, recorder: Recorder) -> MemberProcess {
        let consumer = Consumer::new(&world, spec.config.clone(), bootstrap.clone());
        let process = recorder.new_process(world.now(), spec.name);
        let endings = spec.membership.ending.into_iter().collect();
        let (deeds, rng) = (deeds(&spec), world.rng("processing"));
        let writer = writer_of(&spec, &world, &bootstrap, &recorder);
        MemberProcess {
            spec,
            world,
            recorder,
            bootstrap,
            consumer,
            process,
            doing: Doing::Polling,
            batch: VecDeque::new(),
            is_commit_due: false,
            endings,
            deeds,
            done: BTreeMap::new(),
            epochs: BTreeMap::new(),
            rng,
            window: Vec::new(),
            back_at: None,
            rebalanced: Vec::new(),
            committed: BTreeMap::new(),
            fresh: BTreeSet::new(),
            generations: (-1, -1),
            joins: 0,
            memberships: 0,
            writer,
            unwritten: Vec::new(),
        }
    }

    fn who(&self) -> (&str, &str) {
        (&self.spec.membership.group, &self.spec.name)
    }

    fn subscribe(&mut self) {
        let now = self.world.now();
        self.consumer.subscribe(vec![TopicName(StrBytes::from_string(self.spec.topic.clone()))]);
        let mut state = self.recorder.state();
        let partitions = state.ghost.partitions_of(&self.spec.topic);
        let names: Vec<TopicPartition> = partitions.iter().map(|partition| partition.plain()).collect();
        state.groups.announce(self.who(), &names, self.spec.promise(), self.spec.keeps_place());
        state.subscribed(now, self.process, &partitions, &self.spec.membership.group);
    }

    fn step(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        self.come_back(now);
        if let Some(writer) = &mut self.writer {
            writer.start(now, net);
        }
        loop {
            self.take_news(now);
            self.end_if_due(now, net);
            let goes_on = match self.doing {
                Doing::Away => false,
                Doing::Closing => self.finish_closing(now),
                Doing::Committing(id) => self.finish_commit(now, id),
                Doing::Processing(until) => until <= now && self.process_next(now, net),
                Doing::Writing => self.write(now, net),
                Doing::Polling => self.poll(now, net),
            };
            if !goes_on {
                break;
            }
        }
    }

    /// True if there is more to do at once.
    fn poll(&mut self, now: Time, net: &mut Endpoint) -> bool {
        self.do_deeds(now);
        let records = self.consumer.poll(now, net);
        self.take_news(now);
        self.note_positions();
        if records.is_empty() {
            return self.consumer.has_fetched();
        }
        // What it wrote now, the final read might not see.
        if self.writer.is_some() && self.recorder.state().unread.is_some() {
            return true;
        }
        self.epochs.extend(records.iter().map(|record| (record.partition, record.leader_epoch)));
        let samples: Vec<Option<u64>> = match self.spec.membership.window {
            Some(_) => records.iter().map(sample_of).collect(),
            None => Vec::new(),
        };
        let records: Vec<(TopicPartition, Offset, Json)> = {
            let state = self.recorder.state();
            records.into_iter().map(|record| into_value(record, &state.topics)).collect()
        };
        let poll = GroupPoll {
            records: &records,
            rebalanced: std::mem::take(&mut self.rebalanced),
            committed: std::mem::take(&mut self.committed),
        };
        self.recorder.state().polled_as_member(now, self.process, poll);
        self.note_handed_out(now, &records);
        let samples = samples.into_iter().chain(std::iter::repeat(None));
        self.batch = records
            .into_iter()
            .zip(samples)
            .map(|((partition, offset, value), sample)| Work { partition, offset, value, sample, done_at: now })
            .collect();
        if self.spec.membership.workers > 1 {
            self.share_out(now);
        }
        self.is_commit_due = self.spec.membership.commit == CommitStyle::After;
        self.process_first(now);
        if self.spec.membership.commit == CommitStyle::Before
            && let Some(id) = self.consumer.commit(now, None, true, net)
        {
            self.doing = Doing::Committing(id);
        }
        true
    }

    /// Each record goes to the worker that is free first. The batch is in the order in which they are done.
    fn share_out(&mut self, now: Time) {
        let mut free_at = vec![now; self.spec.membership.workers];
        for index in 0..self.batch.len() {
            let takes = self.draw_processing();
            let worker = free_at.iter_mut().min().expect("there is more than one");
            *worker += takes;
            self.batch[index].done_at = *worker;
        }
        self.batch.make_contiguous().sort_by_key(|work| work.done_at);
    }

    fn draw_processing(&mut self) -> Duration {
        let Membership { processing, processing_spread, .. } = &self.spec.membership;
        let more = u64::try_from(processing_spread.as_nanos()).unwrap_or(u64::MAX);
        if more == 0 { *processing } else { *processing + Duration::from_nanos(self.rng.random_range(0..=more)) }
    }

    /// Begins with the batch, or continues with it.
    fn process_first(&mut self, now: Time) {
        let done_at = match self.batch.front() {
            Some(work) if self.spec.membership.workers > 1 => work.done_at.max(now),
            // The last one's time is over too: continue with the batch's end at once.
            None => now,
            Some(_) => now + self.draw_processing(),
        };
        self.doing = Doing::Processing(done_at);
    }

    /// One of several workers commits what is behind the last record that is done, of each partition.
    fn commit_done(&mut self, now: Time, partition: TopicPartition, next: Offset, net: &mut Endpoint) {
        if self.done.get(&partition).is_none_or(|done| *done < next) {
            self.done.insert(partition, next);
            self.consumer.commit(now, Some(vec![(partition.plain(), next, LeaderEpoch::NONE)]), false, net);
        }
    }

    fn note_handed_out(&mut self, now: Time, records: &[(TopicPartition, Offset, Json)]) {
        let mut state = self.recorder.state();
        let state = &mut *state;
        let mut batches = Vec::new();
        for of_partition in records.chunk_by(|a, b| a.0 == b.0) {
            let ((partition, first, _), (_, last, _)) = (&of_partition[0], &of_partition[of_partition.len() - 1]);
            batches.push((*partition, first.0..=last.0));
            state.groups.handed(&self.spec.membership.group, partition, *last + 1);
            if self.fresh.remove(&partition.plain()) {
                let generation = self.consumer.generation();
                let who = (self.spec.membership.group.as_str(), self.spec.name.as_str());
                state.groups.began(now, who, generation, partition, *first, &mut state.ghost);
            }
        }
        state.groups.works(self.who(), batches);
        state.trace_violations();
        if state.groups.has_ended() {
            self.recorder.notify();
        }
    }

    fn process_next(&mut self, now: Time, net: &mut Endpoint) -> bool {
        let Some(work) = self.batch.pop_front() else {
            if self.writer.is_some() && !self.unwritten.is_empty() {
                self.doing = Doing::Writing;
                return true;
            }
            self.rest();
            self.doing = Doing::Polling;
            if std::mem::take(&mut self.is_commit_due)
                && let Some(id) = self.consumer.commit(now, None, true, net)
            {
                self.doing = Doing::Committing(id);
            }
            return true;
        };
        let (partition, next) = (work.partition, work.offset + 1);
        match self.spec.membership.poison.filter(|poison| work.value == poison.value).map(|poison| poison.reaction) {
            None => self.process(now, work),
            Some(PoisonReaction::Skip) => {}
            Some(PoisonReaction::Crash) => {
                self.back_at = Some(now + RESTART);
                self.go_away(now);
                return false;
            }
        }
        if self.spec.membership.workers > 1 && self.is_commit_due {
            self.commit_done(now, partition, next, net);
        }
        self.process_first(now);
        true
    }

    fn process(&mut self, now: Time, work: Work) {
        let Work { partition, offset, value, sample, done_at: _ } = work;
        let group = &self.spec.membership.group;
        let number = value.as_u64();
        {
            let mut state = self.recorder.state();
            // What a member writes is done when its transaction is committed.
            if self.writer.is_none() || number.is_none() {
                state.groups.processed(group, &partition, offset, number);
            }
            let what = TraceKind::Processed { partition: partition.name, offset: offset.0, value: number };
            state.push(now, self.spec.name, what);
        }
        if let Some(number) = number.filter(|_| self.writer.is_some()) {
            self.unwritten.push((partition, offset, number));
        }
        let (Some(size), Some(sample)) = (self.spec.membership.window, sample) else { return };
        let is_right = value.as_u64().map(sample_value) == Some(sample);
        self.window.push((partition, offset, is_right));
        if self.window.len() >= size {
            self.recorder.state().groups.printed(group, &self.window);
            self.window.clear();
        }
    }

    /// How far it has read is asked once the workloads are over. A record does not always tell: it may have begun behind the
    /// last one, and markers at the end of a partition are nobody's records.
    fn note_positions(&self) {
        let mut state = self.recorder.state();
        if !state.groups.has_ended() {
            return;
        }
        let mut is_further = false;
        for partition in self.consumer.assignment() {
            if let Some(position) = self.consumer.position(&partition) {
                let partition = state.topics.latest(partition);
                is_further |= state.groups.handed(&self.spec.membership.group, &partition, position);
            }
        }
        if is_further {
            self.recorder.notify();
        }
    }

    /// Writes what it has made of the last poll, in one transaction with the offsets behind it (KIP-447).
    fn write(&mut self, now: Time, net: &mut Endpoint) -> bool {
        let next = self.next_offsets();
        let writer = self.writer.as_mut().expect("a member that writes has a writer");
        let end = writer.advance(now, net);
        if writer.fatal_error().is_some() {
            self.back_at = Some(now + RESTART);
            self.go_away(now);
            return false;
        }
        if let Some(end) = end {
            self.finish_writing(now, end);
            self.rest();
            return true;
        }
        if !writer.is_ready() {
            return false;
        }
        let output = self.spec.membership.output.as_deref().expect("a member that writes has a topic to write to");
        let partitions = self.recorder.state().ghost.partitions_of(output);
        // What comes from one partition goes to one partition, so that a second output of a record is next to the first.
        let write = |(from, _, value): &(TopicPartition, Offset, u64)| {
            // A compacted topic needs keys.
            let sent = Sent { at: now, value: *value, record_key: Some(value.to_string()), tombstone: false };
            Write::new(sent, partitions[from.partition as usize % partitions.len()])
        };
        writer.begin(now, self.unwritten.iter().map(write).collect());
        let record = |write: &Write| ProducerRecord {
            topic: write.partition.topic.clone(),
            partition: Some(write.partition.partition),
            key: write.sent.record_key.clone().map(Bytes::from),
            value: Some(payload(write.sent.value, 0)),
            headers: Vec::new(),
            timestamp_ms: None,
        };
        while writer.send(now, record, net) {}
        let group = self.consumer.group_metadata().cloned();
        let offset =
            |(partition, next): (TopicPartition, Offset)| (partition.plain(), next, self.epochs[&partition.plain()]);
        let offsets = next.into_iter().map(offset).collect();
        let is_exact = self.spec.membership.commit == CommitStyle::Transaction;
        writer.end(now, End::Committed, group.filter(|_| is_exact).map(|group| (group, offsets)), net);
        true
    }

    /// The records of the last poll have their outputs, or may have.
    fn note_written(&self) {
        let mut state = self.recorder.state();
        for (partition, offset, number) in &self.unwritten {
            state.groups.processed(&self.spec.membership.group, partition, *offset, Some(*number));
        }
    }

    /// Behind what was processed of the last poll.
    fn next_offsets(&self) -> BTreeMap<TopicPartition, Offset> {
        self.unwritten.iter().map(|(partition, offset, _)| (*partition, *offset + 1)).collect()
    }

    fn finish_writing(&mut self, now: Time, end: End) {
        let next = self.next_offsets();
        if end == End::Committed {
            self.note_written();
        }
        let mut state = self.recorder.state();
        let state = &mut *state;
        let group = &self.spec.membership.group;
        match end {
            // Now the offsets are committed.
            End::Committed if self.spec.membership.commit != CommitStyle::Transaction => {
                self.unwritten.clear();
                self.doing = Doing::Processing(now);
                return;
            }
            End::Committed => {
                for (partition, offset) in &next {
                    state.groups.committed(now, group, partition, *offset);
                    let what = TraceKind::Committed { partition: partition.name, offset: offset.0 };
                    state.push(now, self.spec.name, what);
                }
                self.committed.extend(next);
            }
            // The next poll begins where the group has committed: before the first record of this one.
            End::Aborted => {
                self.is_commit_due = false;
                for (partition, first, _) in self.unwritten.iter().rev() {
                    self.consumer.seek(&partition.plain(), *first);
                    state.groups.sought_back(group, partition, *first);
                }
            }
        }
        self.unwritten.clear();
        self.doing = Doing::Polling;
    }

    /// It is done with what it was handed.
    fn rest(&self) {
        let mut state = self.recorder.state();
        state.groups.rests(self.who());
        if state.groups.has_ended() {
            self.recorder.notify();
        }
    }

    /// What it was handed and has not done is left to the next owner. The run waits for a member that will be back.
    fn drop_work(&mut self) {
        {
            let mut state = self.recorder.state();
            let unwritten = self.unwritten.iter().map(|(partition, offset, _)| (partition, *offset));
            let unprocessed = self.batch.iter().map(|work| (&work.partition, work.offset));
            for (partition, offset) in unwritten.chain(unprocessed) {
                state.groups.undone(&self.spec.membership.group, partition, offset);
            }
        }
        self.batch.clear();
        self.is_commit_due = false;
        match self.back_at {
            Some(_) => self.recorder.state().groups.works(self.who(), Vec::new()),
            None => self.rest(),
        }
    }

    /// What the scenario says to do by now.
    fn do_deeds(&mut self, now: Time) {
        while self.deeds.front().is_some_and(|(at, _)| *at <= now) {
            let Some((_, deed)) = self.deeds.pop_front() else { return };
            let assigned = self.consumer.assignment();
            match deed {
                Deed::Pause => self.consumer.pause(&assigned),
                Deed::Resume => self.consumer.resume(&assigned),
                Deed::Seek(SeekTo::End) => self.consumer.seek_to_end(&assigned),
                Deed::Seek(SeekTo::Beginning) => {
                    self.consumer.seek_to_beginning(&assigned);
                    let mut state = self.recorder.state();
                    for partition in &assigned {
                        let partition = state.topics.latest(*partition);
                        state.groups.sought_back(&self.spec.membership.group, &partition, Offset::ZERO);
                    }
                }
            }
        }
    }

    /// The commit that is waited for has ended, one way or another: commits that fail are not tried by hand.
    fn finish_commit(&mut self, now: Time, id: CommitId) -> bool {
        if self.consumer.is_committing(id) {
            return false;
        }
        match self.batch.is_empty() {
            true => self.doing = Doing::Polling,
            false => self.process_first(now),
        }
        true
    }

    fn finish_closing(&mut self, now: Time) -> bool {
        if self.consumer.is_closed() {
            self.go_away(now);
        }
        false
    }

    fn end_if_due(&mut self, now: Time, net: &mut Endpoint) {
        let Some(ending) = self.endings.front().copied() else { return };
        let is_due = self.spec.started_at + ending.at <= now;
        // An orderly stop lets the batch be finished.
        let is_in_batch = matches!(self.doing, Doing::Processing(_) | Doing::Committing(_) | Doing::Writing);
        if !is_due || matches!(self.doing, Doing::Away | Doing::Closing) {
            return;
        }
        if ending.kind == EndingKind::Stop && is_in_batch {
            return;
        }
        self.endings.pop_front();
        self.back_at = ending.back_after.map(|after| now + after);
        self.drop_work();
        match ending.kind {
            EndingKind::Crash => self.go_away(now),
            EndingKind::Stop | EndingKind::Fail => {
                self.consumer.close(now, net);
                self.doing = Doing::Closing;
            }
        }
    }

    fn go_away(&mut self, now: Time) {
        self.drop_work();
        if let Some(writer) = &mut self.writer {
            writer.crash(now);
            if writer.may_have_committed() {
                self.note_written();
            }
        }
        self.recorder.state().groups.gone(now, self.who());
        self.recorder.notify();
        self.doing = Doing::Away;
    }

    fn come_back(&mut self, now: Time) {
        if !matches!(self.doing, Doing::Away) || self.back_at.is_none_or(|at| at > now) {
            return;
        }
        self.back_at = None;
        self.consumer = Consumer::new(&self.world, self.spec.config.clone(), self.bootstrap.clone());
        self.process = self.recorder.new_process(now, self.spec.name);
        self.rebalanced.clear();
        self.committed.clear();
        self.fresh.clear();
        self.done.clear();
        self.window.clear();
        self.generations = (-1, -1);
        self.joins = 0;
        self.writer = writer_of(&self.spec, &self.world, &self.bootstrap, &self.recorder);
        self.unwritten.clear();
        self.doing = Doing::Polling;
        self.subscribe();
        self.rest();
    }

    /// Names what it is in its group for as long as it is in it without a break. In the classic protocol that is its member
    /// id: a member that is out is given another one. In the consumer protocol the id is the consumer's, and a member that is fenced or
    /// has left joins again with it.
    fn membership(&self) -> String {
        let id = self.consumer.member_id();
        match self.spec.config.group_protocol {
            GroupProtocol::Classic => id.to_owned(),
            GroupProtocol::Consumer => format!("{id} ({})", self.memberships),
        }
    }

    /// What the consumer has to tell: rebalances, commits, mishaps.
    fn take_news(&mut self, now: Time) {
        let generations = (self.consumer.joined_generation(), self.consumer.generation());
        let joins = std::mem::replace(&mut self.joins, self.consumer.joins());
        if generations != self.generations || joins != self.joins {
            let (joined, stored) = generations;
            let before = std::mem::replace(&mut self.generations, generations);
            self.memberships += u32::from(before.0 >= 0 && joined < 0);
            let mut state = self.recorder.state();
            let state = &mut *state;
            if joined >= 0 && (joined != before.0 || joins != self.joins) {
                let coordinator = self.consumer.coordinator();
                let reign = coordinator.and_then(|broker| state.ghost.reign(self.who().0, broker));
                let membership = self.membership();
                let asked_at = self.consumer.joined_asked_at();
                state.groups.joined(self.who(), (joined, &membership), reign, asked_at);
                if joined != before.0 {
                    state.push(now, self.spec.name, TraceKind::Joined { generation: joined });
                }
            }
            state.groups.stored(now, self.who(), stored, &mut state.ghost);
            state.trace_violations();
        }
        for rebalance in self.consumer.take_rebalances() {
            self.note_rebalance(now, rebalance);
        }
        for CommitResult { offsets, result, is_retried, .. } in self.consumer.take_commits() {
            // The coordinator treats them as the topic that exists now, whatever the consumer has read.
            let offsets = {
                let state = self.recorder.state();
                offsets
                    .into_iter()
                    .map(|(partition, offset)| (state.topics.latest(partition), offset))
                    .collect::<Vec<_>>()
            };
            if is_retried || result.is_err() {
                let mut state = self.recorder.state();
                for (partition, offset) in &offsets {
                    state.groups.maybe_committed(&self.spec.membership.group, partition, *offset);
                }
            }
            if result.is_ok() {
                let mut state = self.recorder.state();
                let state = &mut *state;
                let generation = self.consumer.generation();
                for (partition, offset) in &offsets {
                    // Automatic commits are of positions: nothing may have been handed out yet.
                    if self.fresh.remove(&partition.plain()) {
                        state.groups.began(now, self.who(), generation, partition, *offset, &mut state.ghost);
                    }
                    state.groups.committed(now, &self.spec.membership.group, partition, *offset);
                    let what = TraceKind::Committed { partition: partition.name, offset: offset.0 };
                    state.push(now, self.spec.name, what);
                }
                state.trace_violations();
                self.committed.extend(offsets);
            } else if let Err(error) = result {
                let what = TraceKind::ReadFailed { partition: None, error: format!("commit: {error}") };
                self.recorder.state().push(now, self.spec.name, what);
            }
        }
        trace_mishaps(now, self.spec.name, &mut self.consumer, &self.recorder);
        let of_group = self.consumer.take_group_errors();
        if of_group.contains(&GroupError(ErrorCode::GroupMaxSizeReached)) {
            self.recorder.state().groups.turned_away(&self.spec.membership.group);
        }
        for error in &of_group {
            let what = TraceKind::ReadFailed { partition: None, error: error.to_string() };
            self.recorder.state().push(now, self.spec.name, what);
        }
        // Its consumer will do nothing more: the exception ends the application, and its supervisor starts it again.
        if !of_group.is_empty() && !matches!(self.doing, Doing::Away) {
            self.back_at = Some(now + RESTART);
            self.go_away(now);
        }
    }

    fn note_rebalance(&mut self, now: Time, rebalance: RebalanceEvent) {
        let mut state = self.recorder.state();
        let partitions = match rebalance {
            RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                state.groups.released(now, self.who(), Some(&partitions));
                partitions
            }
            RebalanceEvent::Assigned { partitions, generation } => {
                let state = &mut *state;
                state.groups.owned(now, self.who(), generation, &partitions, &mut state.ghost);
                state.trace_violations();
                self.fresh.extend(partitions.iter().cloned());
                partitions
            }
        };
        let partitions: Vec<TopicPartition> = partitions.into_iter().map(|p| state.topics.latest(p)).collect();
        drop(state);
        self.recorder.notify();
        if !partitions.is_empty() {
            self.rebalanced.push(partitions);
        }
    }
}

/// What writes a member's outputs. Its `transactional.id` is the member's own, so that it ends what its predecessor left open.
fn writer_of(spec: &MemberSpec, world: &World, bootstrap: &[HostPort], recorder: &Recorder) -> Option<Writer> {
    let transactional_id = spec.membership.transactional_id(&spec.name)?;
    let config = ProducerConfig {
        client_id: spec.name.to_string(),
        transactional_id,
        defects: spec.config.defects,
        ..ProducerConfig::default()
    };
    Some(Writer::new(world, spec.name, config, bootstrap.to_vec(), recorder.clone()))
}

fn deeds(spec: &MemberSpec) -> VecDeque<(Time, Deed)> {
    let Membership { pause, seek, .. } = &spec.membership;
    let mut deeds = Vec::new();
    if let Some(Pause { at, lasts, .. }) = pause {
        deeds.push((spec.started_at + *at, Deed::Pause));
        deeds.push((spec.started_at + *at + *lasts, Deed::Resume));
    }
    if let Some(Seek { at, to, .. }) = seek {
        deeds.push((spec.started_at + *at, Deed::Seek(*to)));
    }
    deeds.sort_by_key(|(at, _)| *at);
    deeds.into()
}

impl Process for MemberProcess {
    fn start(&mut self, net: &mut Endpoint) {
        self.subscribe();
        self.step(net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        if !matches!(self.doing, Doing::Away) {
            let is_of_consumer = self.consumer.on_event(&mut event, net);
            if let Some(writer) = self.writer.as_mut().filter(|_| !is_of_consumer) {
                writer.on_event(&mut event, net);
            }
        }
        self.step(net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        if !matches!(self.doing, Doing::Away) {
            self.consumer.on_timer(net);
            if let Some(writer) = &mut self.writer {
                writer.on_timer(net);
            }
        }
        self.step(net);
    }

    fn deadline(&self) -> Option<Time> {
        let ending = self.endings.front().map(|ending| self.spec.started_at + ending.at);
        let (consumer, work) = match self.doing {
            Doing::Away => return self.back_at,
            Doing::Processing(until) => (self.consumer.deadline(), Some(until)),
            Doing::Polling | Doing::Committing(_) | Doing::Writing | Doing::Closing => (self.consumer.deadline(), None),
        };
        let writer = self.writer.as_ref().and_then(Writer::deadline);
        let deed = self.deeds.front().map(|(at, _)| *at).filter(|_| matches!(self.doing, Doing::Polling));
        // An ending that is due and waits for the batch is looked at with every step.
        let ending = ending.filter(|at| *at > self.world.now());
        Time::earliest([Time::earliest([consumer, work, ending, deed]), writer])
    }
}
