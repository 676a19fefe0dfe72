//! Who waits, and who is waited for at one moment of that wait.

use faultline_account::Period;
use faultline_protocol::observe::ClientPart;
use faultline_protocol::{BrokerId, topic_of};
use faultline_statement::Mode;
use faultline_timeline::groups::Wait as RecordWait;
use faultline_trace::{Awaited, TraceKind, broker_of};
use faultline_world::Time;
use faultline_world::name::Name;

use super::walk::REACTION;
use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::settings::Owner;
use crate::waiting::{CoordinatorOf, Needs, ROUND_TRIP, ROUTINE, Wait};

/// One wait that needs a path.
#[derive(Clone, Copy)]
pub(crate) struct Subject {
    pub waiting: Waiting,
    /// It is empty for a wait of a whole member.
    pub partition: Name,
    pub period: Period,
}

#[derive(Clone, Copy)]
pub(crate) enum Waiting {
    /// A producer gets no acknowledgement. Its own `outage` may have begun before the period.
    Producer {
        producer: Name,
        outage: Period,
    },
    Send {
        producer: Name,
    },
    /// A member waits for its group to rebalance.
    Member(Name),
    Group(Name),
    Record {
        group: Name,
        wait: RecordWait,
    },
    Reader(Name),
    /// A member cannot commit.
    Commit(Name),
    /// The end of a transaction waits for its records in the partition.
    Partition,
}

/// The party that a walk follows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Party {
    /// The client that waits, or the owner of a group's partition.
    Waiter,
    /// A member, for as long as something holds it up.
    Member(Name),
    /// A member that the rebalance which began with this event has waited for.
    Joiner { member: Name, rebalance: usize },
    /// The delay with which an empty group awaits further members, after this one has joined.
    Delay { member: Name, rebalance: usize },
    /// A member that has lost its place in the group with this event, by a timeout.
    Removed { member: Name, event: usize },
    /// The coordinator of this member, for as long as it does not work.
    Coordinator(Name),
    /// A member, for as long as it has not found its coordinator.
    Seeker(Name),
}

/// What holds a wait up at one moment, as far as the decision of its mode has found that.
#[derive(Clone, Copy, Default)]
pub(crate) struct Blocker {
    /// The wait that a client has reported.
    pub wait: Option<Wait>,
    /// The timer of a server that is running, and whose end will release the wait.
    pub timer: Option<usize>,
    /// A setting that says how long the wait lasts, but leaves no event.
    pub setting: Option<(Owner, &'static str)>,
    /// The client that has yet to end an open transaction.
    pub writer: Option<Name>,
    /// The mode of that client's own wait.
    pub mode_of_writer: Option<Mode>,
}

/// The connections on which a client waits for a response.
#[derive(Clone, Copy)]
pub(super) struct Connections {
    pub client: Name,
    pub part: ClientPart,
    /// `None` if any broker may be meant.
    pub broker: Option<BrokerId>,
}

impl IndexedRun<'_> {
    /// The group in whose partition or rebalance a subject waits.
    pub(super) fn waiting_group(&self, waiting: Waiting) -> Option<Name> {
        match waiting {
            Waiting::Group(group) | Waiting::Record { group, .. } => Some(group),
            Waiting::Member(member) | Waiting::Reader(member) => self.group_of(member),
            Waiting::Producer { .. }
            | Waiting::Send { .. }
            | Waiting::Commit(_)
            | Waiting::Partition => None,
        }
    }

    /// If a stage has sent the record of a subject again, the time of that. Until then, the record
    /// has waited for the stage to process its input, which is the second value.
    pub(super) fn wait_for_stage(&self, subject: Subject) -> Option<(Time, Subject)> {
        let Waiting::Record { wait, .. } = subject.waiting else { return None };
        let sent = self.last_send(subject.partition, wait);
        if sent == wait.sent {
            return None;
        }

        let member = self.machine(sent);
        let mut own = (0..sent).rev().filter(|at| self.machine(*at) == member);
        let input = own.find_map(|at| match self.trace[at].what {
            TraceKind::Processed { partition, value, .. } if value == Some(wait.value) => {
                Some(partition)
            }
            _ => None,
        })?;
        let waiting = Waiting::Group(self.group_of(member)?);
        Some((self.trace[sent].at, Subject { waiting, partition: input, ..subject }))
    }

    /// The silent broker without a role that a wait is for, and the timer that will end that wait.
    /// Without a timer, the wait names the broker, or ends with its silence.
    fn awaited_silent_broker(&self, wait: Wait, now: Time) -> Option<(BrokerId, Option<usize>)> {
        let Connections { client, part, .. } = self.connections_of(wait)?;
        let end = wait.period.until;
        let rest = self.during(Period { from: now, until: end });
        let is_lost = |broker: BrokerId| {
            self.is_silent_to(client, broker, now) && !self.leads_any(broker, rest.start)
        };

        for (at, event) in self.timers(rest.clone()) {
            if self.machine(at) == client
                && event.part == Some(part)
                && self.period_of_timer(at).from <= now
                && let Some(broker) = event.about.and_then(|about| broker_of(&about))
                && is_lost(broker)
            {
                return Some((broker, Some(at)));
            }
        }
        if wait.period.length() < REACTION {
            return None;
        }

        let all = (1..=self.variant.cluster.brokers).map(|id| BrokerId(id as i32));
        let returning = all.filter(|broker| {
            self.is_silent_to(client, *broker, end.before(REACTION))
                && !self.is_silent_to(client, *broker, end + ROUTINE)
        });
        let broker = wait.broker.into_iter().chain(returning).find(|broker| is_lost(*broker))?;
        Some((broker, None))
    }

    /// Returns `None` if the wait is for the application.
    pub(super) fn connections_of(&self, wait: Wait) -> Option<Connections> {
        use Awaited::*;
        let workload = self.workload(wait.client)?;
        let is_output = |partition: Name| {
            workload.output().is_some_and(|output| output.topic == topic_of(&partition))
        };

        let part = match wait.awaited {
            Poll | Resume | Seek | Processing | Restart => return None,
            Coordinator | Rebalance | CommittedOffset | Commit => ClientPart::Membership,
            Output | Transaction | Offsets | ProducerId | Memory | Response | Linger => {
                ClientPart::Producer
            }
            _ if workload.load().is_some() || wait.partition.is_some_and(is_output) => {
                ClientPart::Producer
            }
            Fetch | Metadata | Leader | Connection | Backoff => ClientPart::Fetcher,
        };
        let broker = wait.broker.filter(|_| matches!(wait.awaited, Response | Fetch | Connection));
        Some(Connections { client: wait.client, part, broker })
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides why a `party` holds a subject up at one moment. The subject may be the input of a
    /// stage, and then has another partition than the explanation.
    pub fn decide_party(&mut self, subject: Subject, party: Party, now: Time) -> Option<Mode> {
        let own = std::mem::replace(&mut self.partition, subject.partition);
        let period = subject.period;
        let mode = match party {
            Party::Waiter => self.decide_waiter(subject, now),
            Party::Member(member) => self.decide_member(member, period, now),
            Party::Joiner { member, .. } => self.decide_joiner(member, period, now),
            Party::Delay { rebalance, member } => {
                self.note_rebalancing(member, now);
                self.note_duration(Owner::Cluster, "group.initial.rebalance.delay.ms");
                self.decide(rebalance, Mode::Rebalance)
            }
            Party::Removed { member, event } => self.decide_removal(member, event, now),
            Party::Coordinator(member) => self.decide_absent_coordinator(member, now),
            Party::Seeker(member) => {
                let lately = Period::before(now, ROUND_TRIP);
                self.decide_coordinator(member, CoordinatorOf::Group, lately, now)
            }
        };
        let mode = mode.or_else(|| self.decide_silent_broker(self.blocker.wait?, now));

        if let Some(writer) = self.blocker.writer.filter(|_| mode == Some(Mode::OpenTransaction)) {
            self.note_writer(writer, period, now);
        }
        self.partition = own;
        mode
    }

    fn decide_absent_coordinator(&mut self, member: Name, now: Time) -> Option<Mode> {
        let log = self.run.coordinator_partition(member, CoordinatorOf::Group)?;
        self.decide_unavailable(log, now, Needs::Isr).map(|_| Mode::NoCoordinator)
    }

    fn decide_waiter(&mut self, subject: Subject, now: Time) -> Option<Mode> {
        let period = subject.period;
        match subject.waiting {
            Waiting::Producer { producer, outage } => {
                self.decide_producer_wait(producer, outage, now)
            }
            Waiting::Send { producer } => self.decide_send_wait(producer, period, now),
            Waiting::Member(member) => self.decide_member_wait(member, now),
            Waiting::Group(group) => self.decide_group_wait(group, period, now),
            Waiting::Record { group, wait } => self.decide_record_wait(group, wait, now),
            Waiting::Reader(reader) => self.decide_reader_wait(reader, period, now),
            Waiting::Commit(member) => self.decide_commit_wait(member, period, now),
            Waiting::Partition => self.decide_unavailable(self.partition, now, Needs::Isr),
        }
    }

    /// Decides a wait for a silent broker that has lost its roles, so that only the patience of the
    /// client keeps it from the successor.
    pub fn decide_silent_broker(&mut self, wait: Wait, now: Time) -> Option<Mode> {
        use Awaited::*;
        let (broker, timer) = self.run.awaited_silent_broker(wait, now)?;
        self.note_missing_response(Wait { broker: Some(broker), ..wait }, now);

        let mode = match wait.awaited {
            Coordinator | Rebalance | CommittedOffset | Commit | Transaction | Offsets
            | ProducerId => Mode::CoordinatorFoundLate,
            _ => Mode::ClientMissesLeader,
        };
        timer.map_or(Some(mode), |timer| self.decide(timer, mode))
    }

    /// An open transaction waits for whatever its writer waits for.
    fn note_writer(&mut self, writer: Name, period: Period, now: Time) {
        let decisive = self.draft.decisive;
        let with = self.draft.with;

        self.blocker = Blocker::default();
        self.blocker.mode_of_writer = match self.run.group_of(writer) {
            Some(_) => self.decide_member(writer, period, now),
            None => self.decide_send_wait(writer, period, now),
        };
        self.draft.decisive = decisive;
        self.draft.with = with;
    }
}
