//! The share partitions that this broker leads, and their writes (`SharePartitionManager`,
//! `SharePartitionCache`).

use faultline_config::features::SHARE_VERSION;
use faultline_coordinator::ShareKey;
use faultline_protocol::share::{PartitionState, StateOperation, StateResult, UNRESOLVED};
use faultline_protocol::{ErrorCode, LeaderEpoch};
use faultline_world::Time;
use kafka_protocol::protocol::StrBytes;

use super::partition::{Rules, SharePartition, Write};
use super::{Caller, Id, Shares};
use crate::context::{Context, Host};
use crate::groups::Groups;

/// A share partition. One that was evicted stays until its locks and writes have ended.
pub(super) struct Cached {
    pub key: ShareKey,
    leader_epoch: LeaderEpoch,
    state_epoch: i32,
    /// `None` while the state is being read.
    pub partition: Option<SharePartition>,
    /// The reads, writes and dead letters under way.
    pub awaited: usize,
}

pub(super) fn rules<'a>(cx: &Context, groups: &'a Groups, group: &StrBytes) -> Rules<'a> {
    let config = &groups.config_of(group).share;
    let is_allowed = cx.env.image.level_of(SHARE_VERSION, &cx.file_config) >= 2;
    Rules { config, has_dead_letters: is_allowed && config.dead_letter_topic.is_some() }
}

impl Shares {
    /// The share partition for a key. The first call begins to read its state.
    pub(super) fn open(&mut self, host: &Host<'_>, key: ShareKey) -> Result<Id, ErrorCode> {
        if let Some(id) = self.current.get(&key) {
            return Ok(*id);
        }
        let leadership = host.replicas.leadership(host.cx, (key.topic, key.partition));
        let Some((true, leader_epoch)) = leadership else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let (id, state) = (self.next_id(), PartitionState::of(key.partition));
        let state = PartitionState { leader_epoch, ..state };
        self.persister.call(StateOperation::Read, key.clone(), state, Caller::Load(id));
        self.current.insert(key.clone(), id);
        self.cached
            .insert(id, Cached { key, leader_epoch, state_epoch: 0, partition: None, awaited: 1 });
        Ok(id)
    }

    /// The loaded share partition, unless it was evicted.
    pub(super) fn active(&mut self, id: Id) -> Option<&mut SharePartition> {
        let cached = self.cached.get_mut(&id)?;
        cached.partition.as_mut().filter(|_| self.current.get(&cached.key) == Some(&id))
    }

    /// Makes the next fetch read the state again.
    pub(super) fn evict(&mut self, id: Id) {
        self.current.retain(|_, current| *current != id);
    }

    pub(super) fn drop_evicted(&mut self) {
        self.cached.retain(|id, it| {
            let has_locks = || it.partition.as_ref().is_some_and(|it| it.deadline().is_some());
            self.current.get(&it.key) == Some(id) || it.awaited > 0 || has_locks()
        });
    }

    pub(super) fn on_loaded(
        &mut self,
        host: &mut Host<'_>,
        groups: &Groups,
        id: Id,
        read: StateResult,
    ) {
        let cached = self.cached.get_mut(&id).expect("its read was awaited");
        cached.awaited -= 1;
        let key = (cached.key.topic, cached.key.partition);
        let start = match (read.error, read.start) {
            (Some(error), _) => Err(for_client(error)),
            // The offset is stored only with the next write. Until then, each leader resolves it
            // again, and so does this one after it has lost all members.
            (None, UNRESOLVED) => {
                let reset = groups.config_of(&cached.key.group).share.offset_reset;
                host.replicas.share_start(host.cx, key, reset)
            }
            (None, start) => Ok(start),
        };
        let load =
            |start| SharePartition::load(start, &read.batches).ok_or(ErrorCode::UnknownServerError);
        match start.and_then(load) {
            Ok(partition) => {
                let unfinished = partition.archiving();
                (cached.state_epoch, cached.partition) = (read.state_epoch, Some(partition));
                self.write_dead_letters(host, groups, id, unfinished);
            }
            Err(error) => {
                self.evict(id);
                self.fail_fetches(id, error, read.message);
            }
        }
    }

    /// Stores a change. `request` waits for the result.
    pub(super) fn store(&mut self, id: Id, write: Write, request: Option<Id>) {
        let cached = self.cached.get_mut(&id).expect("it has just changed");
        let partition = cached.partition.as_ref().expect("it has just changed");
        let state = PartitionState {
            partition: cached.key.partition,
            state_epoch: cached.state_epoch,
            leader_epoch: cached.leader_epoch,
            start: partition.start(),
            finished: partition.finished(),
            batches: write.batches.clone(),
        };
        cached.awaited += 1;
        let caller = Caller::Write { partition: id, write, request };
        self.persister.call(StateOperation::Write, cached.key.clone(), state, caller);
    }

    pub(super) fn on_stored(
        &mut self,
        host: &mut Host<'_>,
        groups: &Groups,
        (id, write, request): (Id, Write, Option<Id>),
        result: StateResult,
    ) {
        let cached = self.cached.get_mut(&id).expect("its write was awaited");
        cached.awaited -= 1;
        let (key, rules) = (cached.key.clone(), rules(host.cx, groups, &cached.key.group));
        let partition = cached.partition.as_mut().expect("it has written");
        let dead = partition.on_written((host.cx.now, rules), write, result.error.is_none());
        self.write_dead_letters(host, groups, id, dead);
        let error = result.error.map(for_client);
        // Another leader or an operator has taken over (`fencedSharePartitionHandler`).
        use ErrorCode::{GroupIdNotFound, NotLeaderOrFollower, UnknownTopicOrPartition};
        if matches!(error, Some(NotLeaderOrFollower | GroupIdNotFound | UnknownTopicOrPartition)) {
            self.evict(id);
        }
        if let Some(request) = request {
            self.on_acknowledged(request, (key.topic, key.partition), error, result.message);
        }
    }

    pub(super) fn expire_locks(&mut self, cx: &Context, groups: &Groups) {
        let expire = |(id, it): (&Id, &mut Cached)| {
            let rules = rules(cx, groups, &it.key.group);
            Some((*id, it.partition.as_mut()?.expire_locks((cx.now, rules))?))
        };
        for (id, write) in Vec::from_iter(self.cached.iter_mut().filter_map(expire)) {
            self.store(id, write, None);
        }
    }

    pub(super) fn earliest_lock_end(&self) -> Option<Time> {
        self.cached.values().filter_map(|it| it.partition.as_ref()?.deadline()).min()
    }

    /// Ends a member's session, and gives back its records (`releaseSession`).
    pub(super) fn close_session(
        &mut self,
        cx: &Context,
        groups: &Groups,
        member: &(StrBytes, StrBytes),
    ) {
        let (group, rules) = (&member.0, rules(cx, groups, &member.0));
        for (topic, partition) in self.sessions.close(member) {
            if let Some(&id) =
                self.current.get(&ShareKey { group: group.clone(), topic, partition })
                && let Some(write) = self.active(id).and_then(|it| it.release(rules, &member.1))
            {
                self.store(id, write, None);
            }
        }
    }
}

/// The error that a client gets for one of the share coordinator (`fetchPersisterError`).
fn for_client(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error,
        _ => ErrorCode::UnknownServerError,
    }
}
