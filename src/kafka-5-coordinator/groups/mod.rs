//! Group coordination (`GroupCoordinatorService` and what is below it): which members a group has, who consumes what, and
//! how far they have come. Every group belongs to one partition of `__consumer_offsets`; the broker that leads it is the
//! group's coordinator.
//!
//! By subject: `classic` (a group of the classic protocol) and `membership` (join, sync, heartbeat, leave: the
//! rebalance); `consumer` (a group of KIP-848), `heartbeat` and `advance` (what moves it), `migration` (from one protocol to
//! the other); `offsets` (commits), `shard` (the groups of one partition, their expiry), `record` (what is written),
//! `runtime` (which request is decided where, and what follows an append).

mod advance;
mod classic;
mod consumer;
mod embedded;
mod heartbeat;
mod membership;
mod migration;
mod offsets;
mod record;
mod request;
mod runtime;
mod shard;
#[cfg(test)]
mod tests;
mod timers;
mod topics;

use std::collections::BTreeMap;

use faultline_config::GroupCoordinatorConfig;
use faultline_log::EndMarker;
use faultline_protocol::coordinators::partition_for;
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset};
use faultline_world::{IoWait, Rng, Time};
use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;
use rand::RngExt;
use uuid::Uuid;

pub use self::record::{GroupMetadataValue, GroupRecord, MemberMetadata, OffsetAndMetadata, TopicMetadata};
pub use self::request::{GroupRequest, RequestContext, Response, transactional_commit_failed};
use self::shard::{Moment, Shard};
use self::topics::Topics;
use super::runtime::Runtime;
use super::{CoordinatorLog, Ticket};

/// What an observer of groups wants to know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GroupNews {
    /// The group is not there any more, or begins again.
    Deleted(StrBytes),
    /// A partition goes to others although nobody has heard that the member of a consumer group releases it. It was
    /// assigned it and says what it consumes, not naming it (nor before, if it was asked to give it up), and may be about to
    /// take it up; or, of the classic protocol, it was taken out, has not heard of that, and comes back with it; or the group
    /// moves to the classic protocol while it consumes what is to be another's, and would move back
    /// with that taken for done; or a group moves to the consumer protocol in a rebalance, and what a member had before it has
    /// been withdrawn already.
    Unclaimed { group: StrBytes, topic: StrBytes, partition: i32 },
    /// A SyncGroup came of a member that had sent none in this generation, and it was not waited for any more.
    UnawaitedSync(StrBytes),
    /// A member of a consumer group that begins again is asked to begin again.
    RefusedJoin(StrBytes),
    /// A member's session ends although its last heartbeat is less than a session timeout old.
    ExpiredEarly(StrBytes),
    /// A consumer group becomes a classic one of this generation because a member is gone, and is to be shared out again:
    /// that is nowhere written, and the next coordinator treats it as stable.
    Downgraded { group: StrBytes, generation: i32 },
    /// The wall clock is behind the time of the last target assignment, so there is no new one until it has caught up
    /// (`group.consumer.assignment.interval.ms`).
    AssignmentAwaitsClock(StrBytes),
    /// A commit has been kept for `offsets.retention.minutes` and is removed.
    OffsetExpired { group: StrBytes, topic: StrBytes, partition: i32, offset: i64, is_rebalancing: bool },
}

/// The coordinator of one broker. Every call may yield responses: [`GroupCoordinator::take_responses`].
pub struct GroupCoordinator {
    config: GroupCoordinatorConfig,
    runtime: Runtime<Shard>,
    metadata: Metadata,
    rng: Rng,
}

/// What groups need of the cluster's metadata.
#[derive(Default)]
struct Metadata {
    topics: Topics,
    configs: GroupConfigs,
}

/// The settings of the groups that have some of their own (`GroupConfigManager`).
type GroupConfigs = std::collections::BTreeMap<StrBytes, GroupCoordinatorConfig>;

impl Metadata {
    fn at(&self, now: Time, wall_ms: i64) -> Moment<'_> {
        Moment { now, wall_ms, topics: &self.topics, configs: &self.configs }
    }
}

impl GroupCoordinator {
    /// `rng`: for member ids.
    pub fn new(config: GroupCoordinatorConfig, rng: Rng) -> GroupCoordinator {
        GroupCoordinator { config, runtime: Runtime::default(), metadata: Metadata::default(), rng }
    }

    pub fn config(&self) -> &GroupCoordinatorConfig {
        &self.config
    }

    /// This broker leads `partition` since `leader_epoch`: its groups are loaded (`onElection`).
    pub fn on_election(
        &mut self,
        (now, wall_ms): (Time, i64),
        partition: i32,
        leader_epoch: LeaderEpoch,
        log: &mut dyn CoordinatorLog,
    ) {
        let moment = self.metadata.at(now, wall_ms);
        let (shard, load_bytes) = (Shard::new(self.config.clone()), self.config.offsets_load_buffer_size);
        self.runtime.on_election(moment, (partition, leader_epoch), shard, load_bytes, log);
    }

    /// Another broker leads `partition`, or nobody, or it is gone (`onResignation`).
    pub fn on_resignation(&mut self, (now, wall_ms): (Time, i64), partition: i32) {
        self.runtime.on_resignation(self.metadata.at(now, wall_ms), partition);
    }

    /// Partitions whose loading the disk still has to finish.
    pub fn loading(&self) -> impl Iterator<Item = IoWait> {
        self.runtime.loading()
    }

    /// Ends the loading of what the disk has read.
    pub fn finish_loading(
        &mut self,
        (now, wall_ms): (Time, i64),
        log: &mut dyn CoordinatorLog,
        is_over: impl Fn(IoWait) -> bool,
    ) {
        self.runtime.finish_loading(self.metadata.at(now, wall_ms), log, is_over);
    }

    /// Asks the coordinator of `partition`, which the group of the request belongs to ([`partition_for`]).
    pub fn handle(
        &mut self,
        (now, wall_ms): (Time, i64),
        partition: i32,
        context: &RequestContext,
        request: &GroupRequest,
        ticket: Ticket,
        log: &mut dyn CoordinatorLog,
    ) {
        let moment = self.metadata.at(now, wall_ms);
        let rng = &mut self.rng;
        let member_id = |prefix: &StrBytes| new_member_id(prefix, rng);
        match validate(&self.config, request).and_then(|()| self.runtime.active(partition)) {
            Ok(partition) => runtime::handle(partition, moment, log, (context, request), member_id, ticket),
            Err(error) => self.runtime.respond(ticket, request.failed(error)),
        }
    }

    /// Writes the marker that ends a producer's transaction in `partition`; returns the log end.
    pub fn end_transaction(
        &mut self,
        (now, wall_ms): (Time, i64),
        partition: i32,
        producer: (i64, i16),
        marker: (EndMarker, i16),
        log: &mut dyn CoordinatorLog,
    ) -> Result<Offset, ErrorCode> {
        let moment = self.metadata.at(now, wall_ms);
        self.runtime.active(partition)?.end_transaction(moment, log, producer, marker)
    }

    /// The groups of all partitions. An error while one is being loaded.
    pub fn list_groups(&self, states: &[StrBytes], types: &[StrBytes]) -> Result<Vec<ListedGroup>, ErrorCode> {
        if self.loading().next().is_some() {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let all = self.runtime.all();
        Ok(all.flat_map(|(_, context)| context.shard.list_groups(states, types, context.committed())).collect())
    }

    /// The high watermark of a partition has advanced.
    pub fn on_high_watermark(
        &mut self,
        (now, wall_ms): (Time, i64),
        partition: i32,
        offset: Offset,
        log: &mut dyn CoordinatorLog,
    ) {
        self.runtime.on_high_watermark(self.metadata.at(now, wall_ms), partition, offset, log);
    }

    /// Replaces the settings of all groups. A member gets them with its next heartbeat.
    pub fn on_configs(&mut self, configs: GroupConfigs) {
        self.metadata.configs = configs;
    }

    /// Topics that are new or have more partitions. What has not changed is ignored.
    pub fn on_topics(&mut self, topics: impl IntoIterator<Item = (StrBytes, TopicMetadata)>) {
        let mut changed = Vec::new();
        for (name, topic) in topics {
            if self.metadata.topics.put(&name, topic) {
                changed.push(name);
            }
        }
        if !changed.is_empty() {
            self.runtime.all_mut().for_each(|context| context.shard.on_topics_changed(&changed));
        }
    }

    /// Topics are gone, and with them what was committed for them.
    pub fn on_topics_deleted(
        &mut self,
        (now, wall_ms): (Time, i64),
        deleted: &[(Uuid, StrBytes)],
        log: &mut dyn CoordinatorLog,
    ) {
        deleted.iter().for_each(|(id, _)| self.metadata.topics.remove(id));
        let topics: Vec<StrBytes> = deleted.iter().map(|(_, name)| name.clone()).collect();
        for context in self.runtime.all_mut() {
            context.shard.on_topics_changed(&topics);
        }
        for context in self.runtime.all_mut().filter(|context| context.loading.is_none()) {
            for topic in &topics {
                let outcome = context.shard.forget_topic(topic);
                context.execute(self.metadata.at(now, wall_ms), log, outcome);
            }
        }
    }

    /// The partitions that this broker coordinates.
    pub fn partitions(&self) -> impl Iterator<Item = i32> {
        self.runtime.all().map(|(partition, _)| partition)
    }

    /// Whether a partition is being loaded, as of the last [`GroupCoordinator::take_responses`].
    pub fn is_loading(&self) -> bool {
        self.runtime.is_loading()
    }

    /// Of what is loaded, as of the last [`GroupCoordinator::take_responses`].
    pub fn deadline(&self) -> Option<Time> {
        self.runtime.deadline()
    }

    pub fn on_timer(&mut self, (now, wall_ms): (Time, i64), log: &mut dyn CoordinatorLog) {
        self.runtime.on_timer(self.metadata.at(now, wall_ms), log);
    }

    /// Every response since the last call; called after all others. A ticket may come more than once: the first one counts.
    pub fn take_responses(&mut self) -> Vec<(Ticket, Response)> {
        self.runtime.take_responses()
    }

    /// What happened to groups since the last call.
    pub fn take_news(&mut self) -> Vec<GroupNews> {
        self.runtime.all_mut().flat_map(|context| std::mem::take(&mut context.shard.news)).collect()
    }
}

/// What Kafka checks before it asks a partition.
fn validate(config: &GroupCoordinatorConfig, request: &GroupRequest) -> Result<(), ErrorCode> {
    let needs_group = match request {
        GroupRequest::Join(_)
        | GroupRequest::Sync(_)
        | GroupRequest::Heartbeat(_)
        | GroupRequest::Leave(_)
        | GroupRequest::TransactionalCommit(..)
        | GroupRequest::OffsetDelete(_) => true,
        // Once there were consumers with an empty group id.
        GroupRequest::Commit(_)
        | GroupRequest::Fetch { .. }
        | GroupRequest::Describe(_)
        | GroupRequest::ConsumerDescribe(_)
        | GroupRequest::Delete(_) => false,
        // Refused with a message.
        GroupRequest::ConsumerHeartbeat(_) => false,
    };
    // A name that does not fit a record cannot be remembered (Kafka: UNKNOWN_SERVER_ERROR).
    if needs_group && request.group_id().is_empty() || request.group_id().len() > i16::MAX as usize {
        return Err(ErrorCode::InvalidGroupId);
    }
    if let GroupRequest::Join(request) = request {
        let timeout_ms = i128::from(request.session_timeout_ms);
        let (min, max) = (config.min_session_timeout, config.max_session_timeout);
        if timeout_ms < min.as_millis() as i128 || timeout_ms > max.as_millis() as i128 {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
    }
    Ok(())
}

/// The partition of each group, with the groups that it has, in their order.
pub fn by_partition(groups: &[GroupId], partitions: i32) -> BTreeMap<i32, Vec<GroupId>> {
    let mut by_partition: BTreeMap<i32, Vec<GroupId>> = BTreeMap::new();
    for group in groups {
        by_partition.entry(partition_for(&group.0, partitions)).or_default().push(group.clone());
    }
    by_partition
}

/// `<client id or instance id>-<UUID>` (`ClassicGroup.generateMemberId`)
fn new_member_id(prefix: &StrBytes, rng: &mut Rng) -> StrBytes {
    let random = rng.random::<u128>().to_be_bytes();
    let uuid = Uuid::from_bytes(random);
    StrBytes::from_string(format!("{}-{uuid}", prefix.as_str()))
}
