//! The reference model of calm runs: what Kafka promises to its callers.
//!
//! A log is a list of records (`logs`), which the results of sends fill (`writes`). A consumer
//! group is an offset for each partition (`groups`), and a share group a state for each record
//! (`shares`). `topics` has what administrators have asked for. The model needs only what callers
//! have [`Seen`], so it can also check Kafka's own brokers.
//!
//! A reader may get a record before its producer gets the acknowledgement. So the logs are built
//! first, and everything else is then replayed against them. The replay ends at the first broken
//! [`Promise`]. `docs/reference/promises.md` lists the promises by call.

/// Reports a broken promise unless the condition holds. `$subject` is a partition.
macro_rules! ensure {
    ($holds:expr, $promise:ident, $subject:expr, $($seen:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            broken!($promise, $subject, $($seen)+);
        }
    };
}

macro_rules! broken {
    ($promise:ident, $subject:expr, $($seen:tt)+) => {
        return Err($crate::reference::PromiseViolation {
            promise: $crate::reference::Promise::$promise,
            partition: $subject,
            seen: format!($($seen)+),
        })
    };
}

mod groups;
mod logs;
mod seen;
mod shares;
mod topics;
mod writes;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use faultline_protocol::TopicPartition;
use faultline_scenario::calm::{Change, Step};
use faultline_scenario::{AdminAction, Role, Variant, Workload};
use faultline_trace::history::History;
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{MemberEvent, Phase, TraceKind, TransactionCall};
use faultline_world::Time;
use faultline_world::name::Name;
use serde::Serialize;

use self::groups::Group;
use self::logs::{Logs, Reader};
pub use self::seen::{PartitionView, Seen, Sight};
use self::shares::ShareGroup;
use self::topics::{Topics, first_partition};
use crate::violation::ViolationKind;

/// In a settled cluster, a call ends and a record reaches its readers within this time.
const PROMPTLY: Duration = Duration::from_millis(1_500);
/// Within this time, the session of a dead member ends, and its group rebalances.
const REPLACEMENT: Duration = Duration::from_secs(5);

/// Whether a change leaves all members, leaders and partitions as they are.
fn is_quiet(change: &Change) -> bool {
    use AdminAction::{AlterConfig, DeleteRecords, MoveReplica, ResetOffsets, Upgrade};
    let Change::Request(request) = change else { return *change == Change::Work };
    matches!(
        request,
        AlterConfig { .. }
            | DeleteRecords { .. }
            | MoveReplica { .. }
            | ResetOffsets { .. }
            | Upgrade(_)
    )
}

/// What a caller may rely on. It prints as a sentence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, thiserror::Error)]
#[derive(strum::IntoStaticStr, strum::VariantArray)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Promise {
    #[error("a valid call succeeds, unless the step permits its error")]
    CallsSucceed,
    #[error("a record has one offset of its own, in the order of the sends")]
    OneOffset,
    #[error("a reader gets every record once and in order, and no aborted or deleted one")]
    ReadsFollowLog,
    #[error("a producer commits nothing after its successor has, or after its timeout")]
    Fencing,
    #[error("each record that a transaction consumes has exactly one output")]
    ExactlyOnce,
    #[error("a group keeps its committed offsets, and commits only what it has read")]
    OffsetsStay,
    #[error("only a failure makes a group read records again")]
    CleanHandover,
    #[error("a seek or a reset leads to the offset that was asked for")]
    Seeks,
    #[error("the members of a group share all its partitions evenly")]
    Assignment,
    #[error("a group rebalances only for a reason")]
    SteadyGroup,
    #[error("a confirmed acknowledgement is final")]
    AcknowledgementsStay,
    #[error("a share group gets a record again only after a release or a failure")]
    Locks,
    #[error("topics are as administrators have left them")]
    TopicsStay,
    #[error("after each step, replicas are in sync and clients have caught up")]
    Settles,
}

/// A promise that a run has not kept.
struct PromiseViolation {
    promise: Promise,
    partition: Name,
    seen: String,
}

type Kept = Result<(), PromiseViolation>;

/// The first difference between a run and the model.
#[derive(Debug)]
pub struct Difference {
    pub at: Time,
    pub partition: TopicPartition,
    pub promise: Promise,
    pub violation: ViolationKind,
}

/// A calm run, as its callers have seen it.
#[derive(Clone, Copy)]
pub struct CalmRun<'a> {
    pub variant: &'a Variant,
    pub steps: &'a [Step],
    /// Time zero of the scenario's clock.
    pub origin: Time,
    pub history: &'a History,
    pub seen: &'a [Seen],
}

/// One moment of the replay.
#[derive(Clone, Copy)]
struct Now<'a> {
    at: Time,
    origin: Time,
    step: &'a Step,
    logs: &'a Logs,
    topics: &'a Topics,
}

impl Now<'_> {
    /// Whether the step permits that the calls of this client fail, and that it loses its work.
    fn upsets(&self, client: &str) -> bool {
        let deletes_topic = matches!(self.step.request(), Some(AdminAction::DeleteTopic { .. }));
        self.step.has_outage() || self.step.fails(client) || deletes_topic
    }
}

impl<'a> CalmRun<'a> {
    /// Compares the run with the model.
    ///
    /// # Errors
    /// It has broken a promise.
    pub fn check(self) -> Result<(), Box<Difference>> {
        let writes = writes::of(self);
        let logs = Logs::of(self, &writes);
        let mut model = Model::new(self, &logs);

        let mut unchecked = writes.iter().enumerate().peekable();
        for seen in self.seen {
            while let Some((index, write)) = unchecked.next_if(|(_, own)| own.ended <= seen.at) {
                let kept = write.check(self, &writes[..index]);
                kept.map_err(|broken| self.difference(write.ended, broken))?;
            }
            model.apply(seen).map_err(|broken| self.difference(seen.at, broken))?;
        }
        Ok(())
    }

    fn difference(
        self,
        at: Time,
        PromiseViolation { promise, partition, seen }: PromiseViolation,
    ) -> Box<Difference> {
        let step = self.step_index(at) + 1;
        let change = self.step(at).to_string();
        let partition = TopicPartition::parse(&partition).expect("it names a partition");
        let violation = ViolationKind::BrokenPromise { step, change, promise, seen };
        Box::new(Difference { at, partition, promise, violation })
    }

    fn step_index(self, at: Time) -> usize {
        self.steps.partition_point(|step| self.origin + step.begins <= at).saturating_sub(1)
    }

    fn step(self, at: Time) -> &'a Step {
        &self.steps[self.step_index(at)]
    }

    fn client(self, name: &str) -> Option<&'a Workload> {
        self.variant.workloads.iter().find(|workload| workload.name == name)
    }

    /// The periods in which a group replaces a member that has died of its transaction during an
    /// outage. That is a second failure, so its session may outlast the step.
    fn replacements(self, group: &str) -> Vec<Range<Time>> {
        let mut periods = Vec::new();
        for Seen { at, client, sight } in self.seen {
            let Sight::Event(TraceKind::Member(MemberEvent::Ended { closed: false, .. })) = sight
            else {
                continue;
            };
            let Some(client) = self.client(client) else { continue };
            let is_member = client.membership().is_some_and(|member| member.group == group);
            if is_member && self.step(*at).has_outage() && self.has_lost_transaction(client, *at) {
                periods.push(*at..*at + REPLACEMENT);
            }
        }
        periods
    }

    /// Whether a member has an uncommitted transaction that is older than its timeout, or that a
    /// deposed coordinator has rejected.
    fn has_lost_transaction(self, member: &Workload, at: Time) -> bool {
        let Some(timeout) = member.transaction_timeout() else { return false };
        let past = &self.seen[..self.seen.partition_point(|seen| seen.at <= at)];

        for seen in past.iter().rev().filter(|seen| seen.client.as_str() == member.name) {
            match seen.sight {
                Sight::StoppedByDeposedCoordinator => return true,
                Sight::Event(TraceKind::Transaction { call: TransactionCall::Begin, .. }) => {
                    return at.since(seen.at) >= timeout;
                }
                Sight::Event(TraceKind::Committed { .. } | TraceKind::Process { .. }) => break,
                _ => {}
            }
        }
        false
    }

    /// Whether a reader gets only committed records. The final reader does.
    fn reads_committed(self, name: &str) -> bool {
        let Some(client) = self.client(name) else { return true };
        let Some(sharing) = client.sharing() else { return client.reads_committed() };
        sharing.settings.get("share.isolation.level").is_some_and(|own| own == "read_committed")
    }
}

/// The state of the cluster, as far as callers can tell.
struct Model<'a> {
    run: CalmRun<'a>,
    logs: &'a Logs,
    topics: Topics,
    groups: BTreeMap<Name, Group<'a>>,
    shares: BTreeMap<Name, ShareGroup<'a>>,
    /// The consumers without a group.
    readers: BTreeMap<Name, Reader>,
    /// The final read has begun, so the other clients no longer count.
    is_ending: bool,
}

impl<'a> Model<'a> {
    fn new(run: CalmRun<'a>, logs: &'a Logs) -> Model<'a> {
        let mut groups = BTreeMap::new();
        let mut shares = BTreeMap::new();
        for client in &run.variant.workloads {
            let Some(member) = client.membership() else { continue };
            let name = Name::of(&member.group);
            if client.sharing().is_some() {
                shares.entry(name).or_insert_with(|| ShareGroup::new(run, name, client));
            } else {
                groups.entry(name).or_insert_with(|| Group::new(run, name)).add(client);
            }
        }

        let topics = Topics::new(run.variant);
        Model { run, logs, topics, groups, shares, readers: BTreeMap::new(), is_ending: false }
    }

    fn apply(&mut self, seen: &Seen) -> Kept {
        let step = self.run.step(seen.at);
        let origin = self.run.origin;
        let now = Now { at: seen.at, origin, step, logs: self.logs, topics: &self.topics };
        // A late response to an inspection may already show the effects of the next step.
        let is_settled = origin + step.settled <= seen.at;

        match &seen.sight {
            Sight::Responded(result) => match step.request() {
                Some(AdminAction::ResetOffsets { group, of, .. }) => {
                    self.groups[group.as_str()].check_reset(now, of, result)
                }
                Some(request) => self.topics.apply(self.run.variant, request, result),
                None => Ok(()),
            },
            Sight::RecordsDeleted { partition, start } => {
                logs::check_start(now, *partition, *start)
            }
            Sight::Event(TraceKind::OffsetReset { group, partition, offset }) => {
                self.groups.get_mut(group).expect("it has members").reset(now, *partition, *offset)
            }
            Sight::CoordinatorElected { index } => {
                for group in self.shares.values_mut() {
                    group.note_election(now, *index);
                }
                Ok(())
            }
            Sight::Settled => {
                for group in self.shares.values_mut() {
                    group.end_step(now);
                }

                self.logs.check_sends(now)?;
                self.groups.values_mut().try_for_each(|group| group.check_settled(now))?;
                self.shares.values().try_for_each(|group| group.check_settled(now))?;
                self.readers.values().try_for_each(|reader| reader.check_settled(now))
            }
            Sight::Partitions(_) | Sight::Config { .. } | Sight::Offsets { .. } if !is_settled => {
                Ok(())
            }
            Sight::Partitions(listed) => self.topics.check_partitions(step, listed),
            Sight::Config { topic, values } => self.topics.check_config(topic, values),
            Sight::Offsets { group, offsets } => match self.groups.get(group) {
                Some(group) => group.check_offsets(now, offsets),
                None => self.shares[group].check_offsets(now, offsets),
            },
            Sight::Event(TraceKind::Phase(Phase::FinalRead)) => {
                self.is_ending = true;
                self.groups.values().try_for_each(|group| group.check_outputs(now))
            }
            Sight::Event(TraceKind::Phase(Phase::Done)) => {
                let idle =
                    Reader::new(now, Name::of(FINAL_READER), true, self.topics.all_partitions());
                self.readers.get(FINAL_READER).unwrap_or(&idle).check_complete(now)?;
                self.check_last_inspection()
            }
            Sight::Written | Sight::StoppedByDeposedCoordinator => Ok(()),
            Sight::Event(_)
            | Sight::Polled { .. }
            | Sight::Validated { .. }
            | Sight::Acknowledged { .. } => self.apply_to_client(step, seen),
        }
    }

    /// No step disturbs the last inspection, so each of its requests must succeed.
    fn check_last_inspection(&self) -> Kept {
        let run = self.run;
        let settled = run.origin + run.steps.last().expect("a calm run has steps").settled;
        let mut has_metadata = false;
        let mut described = Vec::new();
        let mut listed = Vec::new();
        for seen in run.seen.iter().filter(|seen| settled <= seen.at) {
            match &seen.sight {
                Sight::Partitions(_) => has_metadata = true,
                Sight::Config { topic, .. } => described.push(topic),
                Sight::Offsets { group, .. } => listed.push(group),
                _ => {}
            }
        }

        let Some(&subject) = self.topics.all_partitions().first() else { return Ok(()) };
        ensure!(has_metadata, CallsSucceed, subject, "an administrator got no metadata");
        for group in self.groups.keys().chain(self.shares.keys()) {
            let is_listed = listed.contains(&group);
            ensure!(is_listed, CallsSucceed, subject, "an administrator got no offsets of {group}");
        }
        for topic in &run.variant.topics {
            ensure!(
                described.contains(&&topic.name) || self.topics.partitions(&topic.name).is_empty(),
                CallsSucceed,
                first_partition(&topic.name),
                "an administrator got no settings of its topic"
            );
        }
        Ok(())
    }

    fn apply_to_client(&mut self, step: &Step, Seen { at, client, sight }: &Seen) -> Kept {
        let origin = self.run.origin;
        let now = Now { at: *at, origin, step, logs: self.logs, topics: &self.topics };
        let partitions = match self.run.client(client).map(|own| &own.role) {
            None if client.as_str() == FINAL_READER => self.topics.all_partitions(),
            _ if self.is_ending => return Ok(()),
            Some(Role::GroupMember { membership, .. }) => {
                let group = self.groups.get_mut(membership.group.as_str()).expect("it is listed");
                return group.apply(now, *client, sight);
            }
            Some(Role::ShareMember { membership, .. }) => {
                let group = self.shares.get_mut(membership.group.as_str()).expect("it is listed");
                return group.apply(now, *client, sight);
            }
            // Such a consumer is assigned only the partitions of time zero.
            Some(Role::Consumer { topic, .. }) => Topics::new(self.run.variant).partitions(topic),
            Some(_) | None => return Ok(()),
        };

        let new = || Reader::new(now, *client, self.run.reads_committed(client), partitions);
        self.readers.entry(*client).or_insert_with(new).apply(now, sight)
    }
}
