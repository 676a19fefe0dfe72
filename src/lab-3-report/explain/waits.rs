//! The account of a producer's wait, for a pause and for a send that ended with an error. The wait is split by the
//! state of the partition and of the producer's oldest request, and the longest parts are told.

use std::ops::Range;
use std::time::Duration;

use faultline_config::{ClientProfile, ProducerConfig};
use faultline_protocol::coordinators::TRANSACTION_TOPIC;
use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, LogEvent, Observation, QuorumEvent, ReplicaEvent, ResponseEvent,
};
use faultline_protocol::{BrokerId, ErrorCode, topic_of};
use faultline_scenario::{Action, ProcessAction, Workload};
use faultline_timeline::Timeline;
use faultline_timeline::logs::holders;
use faultline_timeline::writes::{PAUSE_BEYOND, Pause};
use faultline_trace::{ClientError, OperationError, TraceKind, broker_of, is_controller};
use faultline_world::name::Name;
use indexmap::IndexMap;

use super::course::Decision;
use super::loss::ended_value;
use super::prose::{brokers, count, list, machines, seconds};
use super::story::{ESSENTIAL, MOMENTS_MAX, Story};
use super::{Explanation, Facts, Kind};

/// A part of a wait is told if it is at least this fraction of the whole.
pub(super) const PART_MIN: u32 = 8;

/// The thing that a producer waits for.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Wait {
    NoLeader,
    /// The controller's leader does not run.
    LeaderDown(BrokerId),
    TooFewInSync,
    /// The leader has appended the batch, and has not acknowledged it. The number is the event that decided the ISR.
    Replication(BrokerId, usize),
    Unanswered(BrokerId),
    /// The producer retries after responses with this error.
    Error(OperationError),
    Backoff,
    /// The leader keeps acknowledging earlier records.
    Queued,
    /// The producer sends nothing to this leader.
    Unsent(BrokerId),
}

/// The time that was spent on one [`Wait`].
struct Part {
    /// The event that shows the state.
    shown_by: usize,
    events: Range<usize>,
    time: Duration,
    /// The batch that waited last, and its append.
    batch: Option<(usize, BatchInfo)>,
}

/// A request without a response.
struct Request<'a> {
    at: usize,
    crc: u32,
    broker: BrokerId,
    values: &'a [u64],
    /// The append, until the leader has acknowledged it.
    appended: Option<(usize, BatchInfo)>,
}

/// The requests of one producer to one partition.
#[derive(Default)]
struct Requests<'a> {
    in_flight: Vec<Request<'a>>,
    /// The last error since an acknowledgement.
    error: Option<(usize, OperationError)>,
}

impl<'a> Requests<'a> {
    fn apply(&mut self, at: usize, what: &'a TraceKind, machine: Name, producer: Name) {
        let broker = broker_of(&machine);
        let mut at_broker = self.in_flight.iter_mut().filter(|request| Some(request.broker) == broker);
        match what {
            TraceKind::Observed(Observation::Log(_, LogEvent::Appended { as_leader: true, batches, .. })) => {
                for request in at_broker {
                    let own = batches.iter().find(|batch| batch.crc == request.crc);
                    request.appended = own.map(|batch| (at, *batch)).or(request.appended);
                }
            }
            TraceKind::Observed(Observation::Response(_, ResponseEvent::Acknowledged { last_offset, .. })) => {
                let is_it = |it: &&mut Request| it.appended.is_some_and(|(_, batch)| batch.last_offset == *last_offset);
                if let Some(request) = at_broker.find(is_it) {
                    request.appended = None;
                }
            }
            _ if machine != producer => {}
            TraceKind::BatchSent { crc, broker, values, .. } => {
                self.in_flight.push(Request { at, crc: *crc, broker: *broker, values, appended: None });
            }
            TraceKind::BatchRetried { crc, error, .. } => {
                self.in_flight.retain(|request| request.crc != *crc);
                self.error = Some((at, *error));
            }
            what if let Some(value) = ended_value(what) => {
                self.in_flight.retain(|request| request.values.last() != Some(&value));
                self.error = self.error.filter(|_| !matches!(what, TraceKind::Acked { .. }));
            }
            _ => {}
        }
    }
}

/// Whether a broker sent this error. The producer itself reports the others.
fn is_response(error: OperationError) -> bool {
    !matches!(error.code(), Some(ErrorCode::NetworkException | ErrorCode::RequestTimedOut))
}

/// The pauses of each partition. The partition with the longest sum comes first.
pub(super) fn longest_first(timeline: &Timeline) -> Vec<Vec<Pause>> {
    let mut all = timeline.pauses();
    all.sort_by_key(|pauses| std::cmp::Reverse(pauses.iter().map(Pause::length).sum::<Duration>()));
    all
}

impl<'a> Facts<'a> {
    /// Tells the longest pause of each partition, the longest first.
    pub(super) fn pauses(&self) -> impl Iterator<Item = Explanation> {
        let all = longest_first(&self.outcome.timeline).into_iter();
        all.filter(|pauses| pauses.iter().all(|pause| self.subject.has(pause.partition)))
            .filter_map(|pauses| self.tell_pause(&pauses))
    }

    fn tell_pause(&self, pauses: &[Pause]) -> Option<Explanation> {
        let longest = pauses.iter().rev().max_by_key(|pause| pause.length())?;
        let (partition, from, to) = (longest.partition, longest.from.event, longest.until.event);
        let (time, began, ended) = (seconds(longest.length()), self.time(from), self.time(to));
        let mut summary = format!(
            "For {time}, from {began} to {ended}, no send to {partition} was acknowledged although a producer tried."
        );
        if pauses.len() > 1 {
            let sum = seconds(pauses.iter().map(Pause::length).sum());
            summary += &format!(" It was the longest of {} pauses, {sum} in all.", pauses.len());
        }
        let mut story = Story::new(self, Kind::Unavailable, partition, to, summary);
        let start = match self.trace[from].what {
            TraceKind::Acked { .. } => "got its last response before the pause",
            TraceKind::Observed(_) => "created the partition",
            _ => "began to wait",
        };
        story.add(from, ESSENTIAL, start);
        let end = match self.trace[to].what {
            TraceKind::Acked { .. } => "got the first acknowledgement after it",
            TraceKind::Phase(_) => "ended the run",
            _ => "stopped waiting",
        };
        story.add(to, ESSENTIAL, end);
        // A transactional producer may have waited for its coordinator, which the partition's events do not show.
        match self.workload(longest.producer).and_then(|workload| workload.transactional_id()) {
            Some(_) => {
                story.show_changes(from..to, MOMENTS_MAX);
                story.cause_unknown();
            }
            None => self.tell_wait(&mut story, partition, longest.producer, from..to),
        }
        Some(story.end())
    }

    /// Tells the first send to each partition that ended with each error, the most frequent error first.
    pub(super) fn errors(&self) -> impl Iterator<Item = Explanation> {
        let mut all: IndexMap<(Name, OperationError, bool), Vec<usize>> = IndexMap::new();
        for (at, event) in self.trace.numbered() {
            let (TraceKind::Failed { partition, error, .. } | TraceKind::Unknown { partition, error, .. }) =
                &event.what
            else {
                continue;
            };
            if !matches!(*error, OperationError::NotAwaited | OperationError::Aborted) {
                all.entry((*partition, *error, matches!(event.what, TraceKind::Failed { .. }))).or_default().push(at);
            }
        }
        let mut all: Vec<_> = all.into_iter().collect();
        all.sort_by_key(|(_, ends)| (std::cmp::Reverse(ends.len()), ends[0]));
        let told = all
            .into_iter()
            .filter_map(|((partition, error, is_certain), ends)| self.tell_error(partition, error, is_certain, &ends));
        self.no_transactions().into_iter().chain(told)
    }

    fn tell_error(
        &self,
        partition: Name,
        error: OperationError,
        is_certain: bool,
        ends: &[usize],
    ) -> Option<Explanation> {
        let (ended, value) = (ends[0], ended_value(&self.trace[ends[0]].what)?);
        let (send, producer) = (self.send(partition, value, ended)?, self.machine(ended));
        let appended = ends.iter().filter(|at| self.is_appended(partition, **at)).count();
        let id = self.workload(producer).and_then(|workload| workload.transactional_id());
        let own_name = self.workload(producer).and_then(|workload| workload.client().timeout_error());
        let name = own_name.filter(|_| error == OperationError::TIMEOUT).map_or(error.to_string(), str::to_owned);
        let (records, sends) = (count(ends.len() as u64, "record"), count(ends.len() as u64, "send"));
        let (kind, what) = match (is_certain, appended) {
            (true, _) if id.is_some() => {
                (Kind::Failed, format!("The transactions of {records} to {partition} were not committed ({name})."))
            }
            (true, 0) => (Kind::Failed, format!("{records} to {partition} failed ({name}).")),
            (_, 0) => (
                Kind::Unconfirmed,
                format!(
                    "The outcome of {sends} to {partition} is unknown to the producer ({name}). No leader appended \
                     their records."
                ),
            ),
            (_, appended) => (
                Kind::Unconfirmed,
                format!(
                    "The outcome of {sends} to {partition} is unknown to the producer ({name}). Leaders appended \
                     {appended} of these records, so sending them again can repeat them."
                ),
            ),
        };
        let config = self
            .workload(producer)
            .and_then(|it| if let Workload::Produce { config, .. } = it { Some(config) } else { None });
        let wanted_at =
            self.outcome.timeline.record(partition, value).and_then(|record| record.sent).map(|sent| sent.wanted_at);
        // A send that ends without a partition has its `Sent` only at its end.
        let is_blocked = self.between(send.sent, ended).is_zero()
            && matches!(error, OperationError::Client(ClientError::Timeout | ClientError::BufferExhausted));
        let blocked = wanted_at.zip(config).filter(|_| is_blocked);
        let began = blocked.map_or(send.sent, |(wanted_at, _)| self.trace.partition_point(|it| it.at < wanted_at));
        let mut story =
            Story::new(self, kind, partition, ended, format!("{what} The first was {}.", self.record_name(value)));
        story.about(Some(value), None);
        story.told.same_fate.records = ends.len() as u64;
        if let Some((_, config)) = blocked {
            story.add(ended, ESSENTIAL, format!("got {name} before the record had a partition"));
            let (key, limit) = config.placement_timeout();
            if config.client.has(key) {
                let setting = self.spelled(producer, key, limit.as_millis());
                story.says(ended, format!("The producer stops waiting after {setting}."));
            }
        } else {
            self.show_send(&mut story, &send, "it");
        }
        let limit = config.map(|config| config.delivery_timeout);
        let is_expired =
            limit.filter(|limit| self.between(send.sent, ended) >= *limit * 9 / 10).map(|limit| limit.as_millis());
        if let Some(id) = &id {
            self.tell_end_of_transaction(&mut story, id, send.sent);
        }
        // A record of a transaction waits for its application once it is appended.
        let has_waited =
            self.between(began, ended) > PAUSE_BEYOND || (error == OperationError::TIMEOUT && is_expired.is_some());
        if has_waited && (id.is_none() || self.judge().copies_of(&partition, value).is_empty()) {
            self.tell_wait(&mut story, partition, producer, began..ended);
        }
        let last = ends.last().copied().unwrap_or(ended);
        // After a fatal error, the sends fail that follow the rejection.
        let since = if self.between(send.sent, ended).is_zero() { 0 } else { send.sent };
        let rejected = self.tell_rejections(&mut story, since..last, |client, of| client == producer && of == error);
        if let Some(at) = rejected {
            story.mark(at);
        }
        match (meaning(error).filter(|_| rejected.is_none()), is_expired) {
            (Some(meaning), _) => {
                let keys = limits(error).iter().filter(|key| config.is_none_or(|config| config.client.has(key)));
                let keys: Vec<String> = keys.map(|key| key.to_string()).collect();
                story.says(
                    ended,
                    if keys.is_empty() { meaning.to_owned() } else { format!("{meaning} See {}.", list(&keys)) },
                );
            }
            (None, Some(ms)) => {
                let has_own = config.is_none_or(|config| config.client.has("delivery.timeout.ms"));
                let key = if has_own { "delivery.timeout.ms" } else { "request.timeout.ms" };
                story.says(ended, format!("The producer stops waiting after {}.", self.spelled(producer, key, ms)))
            }
            (None, None) if self.settings.producers.get(&*producer).is_some_and(|producer| producer.retries == 0) => {
                story.show_changes(send.sent..ended, MOMENTS_MAX);
                story.says(ended, format!("Its only attempt ended with {error}, and retries=0 allows no other."));
            }
            (None, None)
                if let Some(ProducerConfig { client, retries, .. }) = config
                    && error.code().is_some_and(|code| code.is_retriable())
                    && *retries < i32::MAX as u32 =>
            {
                story.show_changes(send.sent..ended, MOMENTS_MAX);
                let (limit, counts) = (client.spell("retries", &retries.to_string()), client.retry_counts.means());
                story.says(
                    ended,
                    format!("The producer had no retry left with {limit}. The client {} counts {counts}.", client.name),
                );
            }
            (None, None) if story.told.reasons.is_empty() => story.cause_unknown(),
            (None, None) => {}
        }
        self.tell_reaction(&mut story, &send);
        Some(story.end())
    }

    /// `key=ms` as the library of a client spells it, or only the time if it has no such setting.
    fn spelled(&self, client: Name, key: &str, ms: impl std::fmt::Display) -> String {
        let client = self.workload(client).map_or(ClientProfile::java(), Workload::client);
        if client.has(key) { client.spell(key, &ms.to_string()) } else { format!("{ms} ms") }
    }

    /// Tells why no transaction could begin, if the topic of their coordinators could not be created.
    fn no_transactions(&self) -> Option<Explanation> {
        let (at, replicas, brokers) = self.trace.numbered().find_map(|(at, event)| match &event.what {
            TraceKind::Observed(Observation::Broker(BrokerEvent::TopicRejected {
                topic, replicas, brokers, ..
            })) => (topic == TRANSACTION_TOPIC && *replicas as u32 > self.variant.cluster.brokers)
                .then_some((at, replicas, brokers)),
            _ => None,
        })?;
        let mut story = Story::new(self, Kind::Failed, Name::of(""), at, "No transaction could begin.".to_owned());
        let (setting, brokers) =
            (format!("transaction.state.log.replication.factor={replicas}"), count(*brokers as u64, "broker"));
        story.cause(at, format!("{TRANSACTION_TOPIC} could not be created with {setting} on {brokers}"));
        Some(story.end())
    }

    /// Tells what a producer waited for between two events.
    pub(super) fn tell_wait(&self, story: &mut Story<'_, 'a>, partition: Name, producer: Name, events: Range<usize>) {
        story.depends_on = &["controller"];
        let parts = self.parts_of_wait(partition, producer, events.clone());
        let whole: Duration = parts.values().map(|part| part.time).sum();
        let longest = parts.values().map(|part| part.time).max();
        for (wait, part) in parts.iter().filter(|(_, part)| part.time * PART_MIN >= whole || Some(part.time) == longest)
        {
            self.tell_part(story, partition, producer, *wait, part);
            if Some(part.time) == longest {
                story.mark(part.shown_by);
            }
        }
        if story.told.kind == Kind::Unavailable || !parts.keys().any(|wait| matches!(wait, Wait::Error(_))) {
            self.tell_rejections(story, events.clone(), |client, _| client == producer);
        }
        story.show_changes(events, MOMENTS_MAX);
    }

    fn parts_of_wait(&self, partition: Name, producer: Name, events: Range<usize>) -> IndexMap<Wait, Part> {
        let (course, mut requests, mut parts) = (self.course(partition), Requests::default(), IndexMap::new());
        let settings = self.settings.producers.get(&*producer);
        let backoff = Duration::from_millis(settings.map_or(0, |settings| settings.retry_backoff_ms));
        let min_isr = |replicas: usize| self.settings.effective_min_isr(topic_of(&partition), replicas);
        let waits_for_all = settings.is_none_or(|settings| settings.acks == "all");
        // The oldest request that is still open began no earlier than its record.
        let mut ends =
            self.own(partition, events.start + 1..usize::MAX).filter(|(at, _)| self.machine(*at) == producer);
        let oldest = ends.find_map(|(_, what)| ended_value(what));
        let is_oldest =
            |(_, what): &(usize, &TraceKind)| matches!(what, TraceKind::Sent { value, .. } if Some(*value) == oldest);
        let first = self.own(partition, 0..events.start + 1).rfind(is_oldest).map_or(events.start, |(at, _)| at);
        let (mut all, mut down) = (self.events(partition, first.min(events.start)..events.end + 1), None);
        // A wait may begin at an event of something else.
        if all.first().is_none_or(|(at, _)| *at > events.start) {
            all.insert(0, (events.start, &self.trace[events.start].what));
        }
        let first = all[0].0;
        let is_ack = |(at, what): &&(usize, &TraceKind)| {
            self.machine(*at) == producer && matches!(what, TraceKind::Acked { .. })
        };
        let acks = Vec::from_iter(all.iter().filter(is_ack).map(|(at, _)| *at));
        let is_flowing = |at: usize| {
            let next = acks.partition_point(|ack| *ack <= at);
            next > 0
                && acks.get(next).is_some_and(|ack| {
                    self.between(acks[next - 1], *ack) * PART_MIN < self.between(events.start, events.end)
                })
        };
        for ((at, what), (next, _)) in all.iter().copied().zip(all.iter().copied().skip(1)) {
            requests.apply(at, what, self.machine(at), producer);
            let Some(decided) = course.before(at + 1) else { continue };
            let may_change = self.is_stop(what)
                || matches!(what, TraceKind::Observed(Observation::Replica(_, ReplicaEvent::BecameLeader { .. })));
            if at == first || at == decided.at || may_change {
                down = self.down_since(partition, decided.leader, at + 1);
            }
            let is_short = waits_for_all && decided.isr.len() < min_isr(decided.replicas.len());
            let (wait, shown_by) =
                classify(decided, down, is_short, &requests).unwrap_or((Wait::Unsent(decided.leader), at));
            let wait = if is_flowing(at) { Wait::Queued } else { wait };
            let mut time = if at < events.start { Duration::ZERO } else { self.between(at, next) };
            let mut spend = |wait: Wait, shown_by: usize, time: Duration| {
                if !time.is_zero() {
                    let part = parts.entry(wait).or_insert(Part {
                        shown_by,
                        events: at..next,
                        time: Duration::ZERO,
                        batch: None,
                    });
                    part.batch = requests.in_flight.first().and_then(|request| request.appended);
                    (part.events.end, part.time) = (next, part.time + time);
                }
            };
            if let (Wait::Unsent(_), Some((failed, _))) = (wait, requests.error) {
                let rest = backoff.saturating_sub(self.between(failed, at)).min(time);
                spend(Wait::Backoff, failed, rest);
                time -= rest;
            }
            spend(wait, shown_by, time);
        }
        parts
    }

    /// A broker also stops by itself, when its only log directory fails.
    fn is_stop(&self, what: &TraceKind) -> bool {
        let has_failed = matches!(what, TraceKind::Observed(Observation::Broker(BrokerEvent::LogDirFailed { .. })));
        matches!(what, TraceKind::Stopped { .. }) || (has_failed && self.variant.cluster.log_dirs.len() == 1)
    }

    /// The stop of a broker before event `at`, unless it has taken a role in the partition since.
    pub(super) fn down_since(&self, partition: Name, broker: BrokerId, at: usize) -> Option<usize> {
        let is_its = |at: usize| broker_of(&self.machine(at)) == Some(broker);
        let (stop, _) = self.common(0..at).rfind(|(at, what)| is_its(*at) && self.is_stop(what))?;
        let is_role = |what: &TraceKind| {
            use ReplicaEvent::{BecameFollower, BecameLeader};
            matches!(what, TraceKind::Observed(Observation::Replica(_, BecameLeader { .. } | BecameFollower { .. })))
        };
        (!self.own(partition, stop..at).any(|(at, what)| is_its(at) && is_role(what))).then_some(stop)
    }

    fn tell_part(&self, story: &mut Story<'_, 'a>, partition: Name, producer: Name, wait: Wait, part: &Part) {
        let (course, time, at) = (self.course(partition), seconds(part.time), part.shown_by);
        let Some(decided) = course.before(part.events.start + 1) else { return };
        let settings = self.settings.producers.get(&*producer);
        let errors = || {
            self.own(partition, part.events.start..part.events.end + 1).filter_map(|(at, what)| match what {
                TraceKind::BatchRetried { error, .. } if self.machine(at) == producer => Some((at, *error)),
                _ => None,
            })
        };
        match wait {
            Wait::NoLeader => self.tell_no_leader(story, partition, decided, part),
            Wait::LeaderDown(leader) => {
                story.says(
                    at,
                    format!("For {time} the leader, broker-{leader}, was down and the controller had not replaced it."),
                );
                self.tell_failover(story, leader, part);
            }
            Wait::TooFewInSync => {
                let min = self.settings.topics.get(topic_of(&partition)).map_or(1, |topic| topic.min_insync_replicas);
                let (isr, replicas) = (brokers(&decided.isr), decided.replicas.len());
                let min = self.setting("min.insync.replicas", min);
                story.says(
                    decided.at,
                    format!(
                        "For {time} the ISR was {isr} of {replicas} replicas, which is below \
                    {min}. acks=all is not possible then."
                    ),
                );
            }
            Wait::Replication(leader, _) => self.tell_replication(story, partition, leader, part),
            Wait::Unanswered(broker) => {
                story.says(at, format!("For {time} {producer} waited for a response from broker-{broker}."));
                self.tell_idle_connection(story, partition, at);
                if let Some((settings, (at, _))) =
                    settings.zip(errors().find(|(_, error)| *error == ErrorCode::RequestTimedOut.into()))
                {
                    story.says(
                        at,
                        format!(
                            "It waits {} before it retries.",
                            self.spelled(producer, "request.timeout.ms", settings.request_timeout_ms)
                        ),
                    );
                }
                if let Some(other) = course
                    .election_before(part.events.end)
                    .filter(|it| it.leader != broker && it.leader != BrokerId::NONE)
                {
                    story.says(
                        other.at,
                        format!("broker-{} had been the leader since {}.", other.leader, self.time(other.at)),
                    );
                }
            }
            Wait::Error(error) => {
                let times = count(errors().filter(|(_, of)| *of == error).count().max(1) as u64, "time");
                story.says(at, format!("For {time} {producer} retried. It got {error} {times}."));
            }
            Wait::Queued => self.tell_queue(story, partition, producer, part),
            Wait::Backoff => {
                let ms = settings.map_or(0, |settings| settings.retry_backoff_ms);
                let backoff = self.spelled(producer, "retry.backoff.ms", ms);
                story.says(at, format!("For {time} {producer} waited {backoff} before it retried."));
            }
            Wait::Unsent(leader) => {
                story.says(
                    decided.at,
                    format!("For {time} broker-{leader} was the leader, and {producer} sent it no records."),
                );
                self.tell_unsent(story, leader, part);
            }
        }
    }

    fn tell_queue(&self, story: &mut Story<'_, 'a>, partition: Name, producer: Name, part: &Part) {
        let own = |range| self.own(partition, range).filter(|(at, _)| self.machine(*at) == producer);
        let acks = Vec::from_iter(own(part.events.clone()).filter(|(_, what)| matches!(what, TraceKind::Acked { .. })));
        let balance = |(_, what): (usize, &TraceKind)| {
            i64::from(matches!(what, TraceKind::Sent { .. })) - i64::from(ended_value(what).is_some())
        };
        let (time, ahead) = (seconds(part.time), own(0..part.events.start).map(balance).sum::<i64>());
        if let Some((at, _)) = acks.last() {
            story.says(
                *at,
                format!(
                    "For {time} it queued in {producer} behind {ahead} earlier records. Meanwhile the \
                leader acknowledged {}.",
                    acks.len()
                ),
            );
        }
    }

    /// Tells of a network that forgets idle connections, if the producer had been silent for that long before event
    /// `sent`.
    fn tell_idle_connection(&self, story: &mut Story<'_, 'a>, partition: Name, sent: usize) {
        let is_ack = |(at, what): &(usize, &TraceKind)| {
            self.machine(*at) == self.machine(sent) && matches!(what, TraceKind::Acked { .. })
        };
        let idle = self.own(partition, 0..sent).rfind(is_ack).map(|(at, _)| (at, self.between(at, sent)));
        if let Some(((at, idle), limit)) =
            idle.zip(self.settings.forgets_idle_ms).filter(|((_, idle), ms)| idle.as_millis() > u128::from(*ms))
        {
            let (idle, limit) = (seconds(idle), seconds(Duration::from_millis(limit)));
            story.says(
                at,
                format!(
                    "It had sent no record for {idle}, and the network forgets a connection that is idle for {limit}."
                ),
            );
        }
    }

    fn tell_unsent(&self, story: &mut Story<'_, 'a>, leader: BrokerId, part: &Part) {
        let moved = self.common(0..part.events.end).rfind(|(_, what)| {
            let TraceKind::FaultStarted { index, targets } = what else { return false };
            let moves = self.variant.faults[*index].action == Action::Process(ProcessAction::ChangeAddress);
            moves && targets.iter().any(|target| broker_of(target) == Some(leader))
        });
        match moved {
            Some((at, _)) => story.says(at, format!("broker-{leader} had got a new address at {}.", self.time(at))),
            None => {
                let last = story.told.reasons.last_mut().expect("the part has its sentence");
                last.text += &match self.settings.linger {
                    linger if part.time <= linger => {
                        format!(" A batch waits linger.ms={} for more records.", linger.as_millis())
                    }
                    _ => " The trace does not show whether it lacked the metadata or a connection.".to_owned(),
                };
            }
        }
    }

    fn tell_no_leader(&self, story: &mut Story<'_, 'a>, partition: Name, decided: &Decision, part: &Part) {
        let course = self.course(partition);
        let last_leader = course.decisions.iter().rfind(|it| it.at < decided.at && it.leader != BrokerId::NONE);
        let mut eligible: Vec<BrokerId> = decided.isr.iter().chain(&decided.elr).copied().collect();
        eligible.extend(last_leader.map(|last| last.leader).filter(|_| eligible.is_empty()));
        let who = match decided.replicas.as_slice() {
            [only] => format!("Its only replica is on broker-{only}."),
            _ => format!("Only {} could lead without a loss of committed records.", machines(&eligible)),
        };
        story.says(part.shown_by, format!("For {} the partition had no leader. {who}", seconds(part.time)));
        let next = course.before(part.events.end + 1).map(|it| it.leader).filter(|leader| eligible.contains(leader));
        if let Some(broker) = next.or(eligible.first().copied()) {
            self.tell_absence(story, partition, broker, part);
        }
    }

    /// Tells why a broker could not lead: a failed disk, a long recovery, or a stop.
    fn tell_absence(&self, story: &mut Story<'_, 'a>, partition: Name, broker: BrokerId, part: &Part) {
        let own = |range| self.common(range).filter(|(at, _)| broker_of(&self.machine(*at)) == Some(broker));
        let stopped = self.down_since(partition, broker, part.events.start).unwrap_or(part.events.start);
        let began = own(0..stopped).rfind(|(_, what)| **what == TraceKind::Started).map_or(0, |(at, _)| at);
        let (mut recovery, mut running, mut interrupted, mut stops) = (None, None, 0, Vec::new());
        for (at, what) in own(began..part.events.end) {
            match what {
                TraceKind::Observed(Observation::Broker(BrokerEvent::LogDirFailed { .. })) => {
                    return story.says(at, format!("A log directory of broker-{broker} had failed with an I/O error."));
                }
                TraceKind::Observed(Observation::Broker(BrokerEvent::Recovering { needs_ms })) => {
                    let needs = Duration::from_millis(*needs_ms);
                    (recovery, running) = (recovery.max(Some((needs, at))), Some(self.trace[at].at + needs));
                }
                TraceKind::Stopped { .. } | TraceKind::Observed(Observation::Broker(BrokerEvent::CleanShutdown)) => {
                    interrupted += u64::from(running.take().is_some_and(|done| self.trace[at].at < done));
                    stops.push(at);
                }
                _ => {}
            }
        }
        if let Some(stop) = stops.first() {
            let back = own(*stop..part.events.end).rfind(|(_, what)| **what == TraceKind::Started);
            let again = if stops.len() > 1 && interrupted > 0 { "for the last time" } else { "again" };
            let back = back.map_or_else(String::new, |(at, _)| format!(", and started {again} at {}", self.time(at)));
            story.says(*stop, format!("broker-{broker} stopped at {}{back}.", self.time(*stop)));
        }
        if let Some((needs, at)) = recovery.filter(|(needs, _)| *needs > PAUSE_BEYOND) {
            let again = match interrupted {
                0 => String::new(),
                times => format!(" It was stopped {} before it had finished, and began again.", count(times, "time")),
            };
            story.says(
                at,
                format!("After an unclean stop, broker-{broker} needed {} to recover its logs.{again}", seconds(needs)),
            );
        }
        self.tell_controllers(story, part);
    }

    /// Tells how the controller noticed that a broker was silent.
    fn tell_failover(&self, story: &mut Story<'_, 'a>, broker: BrokerId, part: &Part) {
        self.tell_controllers(story, part);
        let until = self.trace.partition_point(|event| event.at <= self.trace[part.events.end].at);
        let fenced = self.common(part.events.start..until).find(|(_, what)| {
            matches!(what, TraceKind::Observed(Observation::Controller(ControllerEvent::Fenced { broker: of, fenced: true, .. })) if *of == broker)
        });
        let timeout = self.setting("broker.session.timeout.ms", self.settings.broker_session_timeout_ms);
        if let Some((at, _)) = fenced {
            story.says(at, format!("The controller waits {timeout} for a heartbeat of broker-{broker}."));
        }
    }

    /// Tells of a time without an active controller within a part.
    fn tell_controllers(&self, story: &mut Story<'_, 'a>, part: &Part) {
        let is_back = |(at, what): &(usize, &TraceKind)| match what {
            TraceKind::Observed(Observation::Quorum(QuorumEvent::Elected { .. })) => true,
            TraceKind::Started => is_controller(&self.machine(*at)) && self.variant.cluster.controllers == 1,
            _ => false,
        };
        if let Some((at, _)) = self.common(part.events.clone()).rfind(is_back) {
            let (controller, time) = (self.machine(at), self.time(at));
            story.says(
                at,
                format!(
                    "Only the active controller changes leaders and ISRs, and {controller} became active at {time}."
                ),
            );
        }
    }

    fn tell_replication(&self, story: &mut Story<'_, 'a>, partition: Name, leader: BrokerId, part: &Part) {
        let (course, time, last) = (self.course(partition), seconds(part.time), part.events.end - 1);
        let Some(((appended, batch), decided)) = part.batch.zip(course.before(last + 1)) else { return };
        let middle = appended.max(part.events.start).midpoint(last.max(appended));
        let had = holders(&course.holdings.of(&batch, batch.last_offset, appended), middle);
        let late: Vec<BrokerId> = decided.isr.iter().copied().filter(|id| *id != leader && !had.contains(id)).collect();
        story.add(appended, ESSENTIAL, format!("appended the batch that waited, at offset {}", batch.base_offset));
        let moved = self.own(partition, appended..part.events.end + 1).find_map(|(at, what)| match what {
            TraceKind::Observed(Observation::Replica(_, ReplicaEvent::HighWatermark { offset, follower, .. })) => {
                follower.filter(|_| *offset > batch.last_offset).map(|follower| (at, follower))
            }
            _ => None,
        });
        if let Some((at, follower)) = moved.filter(|_| late.is_empty()) {
            return story.says(
                at,
                format!(
                    "For {time} broker-{leader} had the batch, and waited for the ISR. The last \
                to confirm it was broker-{follower}."
                ),
            );
        }
        if late.is_empty() {
            story.says(
                appended,
                format!("For {time} broker-{leader} had appended the batch, and had not acknowledged it."),
            );
            return self.tell_controllers(story, part);
        }
        story.says(
            appended,
            format!(
                "For {time} broker-{leader} had the batch, and waited for {} in the ISR to fetch it.",
                machines(&late)
            ),
        );
        self.tell_controllers(story, part);
        let left = course
            .since(appended)
            .iter()
            .take_while(|it| it.at <= part.events.end)
            .find(|it| !it.isr.contains(&late[0]));
        if let Some(left) = left.filter(|left| left.leader == leader) {
            let lag = self.setting("replica.lag.time.max.ms", self.settings.replica_lag_time_max_ms);
            let session = self.setting("broker.session.timeout.ms", self.settings.broker_session_timeout_ms);
            story.says(
                left.at,
                format!("A follower leaves the ISR after {lag}, or after {session} without heartbeats."),
            );
        }
    }
}

/// The reason for a wait, and the event that shows it. `None` if the producer could send and does not.
fn classify(decided: &Decision, down: Option<usize>, is_short: bool, requests: &Requests<'_>) -> Option<(Wait, usize)> {
    let lacks_replicas = requests.error.is_some_and(|(_, error)| {
        matches!(error.code(), Some(ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend))
    });
    Some(match (down, requests.in_flight.first(), requests.error) {
        _ if decided.leader == BrokerId::NONE => (Wait::NoLeader, decided.at),
        (Some(stop), ..) => (Wait::LeaderDown(decided.leader), stop),
        _ if is_short => (Wait::TooFewInSync, decided.at),
        (_, Some(Request { appended: Some((at, _)), broker, .. }), _) if *broker == decided.leader => {
            (Wait::Replication(*broker, decided.at), *at)
        }
        (_, Some(request), _) => (Wait::Unanswered(request.broker), request.at),
        (_, None, _) if lacks_replicas && decided.isr.len() < decided.replicas.len() => {
            (Wait::TooFewInSync, decided.at)
        }
        (_, None, Some((at, error))) if is_response(error) => (Wait::Error(error), at),
        (_, None, _) => return None,
    })
}

/// The settings of Java's producer that lead to one of its own errors.
fn limits(error: OperationError) -> &'static [&'static str] {
    match error {
        OperationError::Client(ClientError::RecordTooLarge) => &["max.request.size", "buffer.memory"],
        OperationError::Client(ClientError::BufferExhausted) => &["buffer.memory"],
        _ => &[],
    }
}

/// The meaning of an error that says by itself why a send ended.
fn meaning(error: OperationError) -> Option<&'static str> {
    use ClientError::{Broker, BufferExhausted, RecordTooLarge};
    use ErrorCode::*;
    use OperationError::Client;
    Some(match error {
        OperationError::Exited => {
            "send() only puts a record into the producer's buffer, and the program ended before flush() or close()."
        }
        OperationError::Abandoned => {
            "The program ended within the transaction, so the transaction could only be aborted."
        }
        Client(Broker(UnknownMemberId | IllegalGeneration | StaleMemberEpoch | FencedInstanceId)) => {
            "The group coordinator rejected the offsets of its transaction, because the member was outdated (KIP-447)."
        }
        Client(Broker(InvalidTxnState | TransactionAbortable)) => {
            "The request did not match the state of the transaction at its coordinator."
        }
        Client(Broker(InvalidProducerIdMapping)) => {
            "The coordinator no longer had this producer id for the transactional.id."
        }
        Client(Broker(ProducerFenced | InvalidProducerEpoch)) => "The broker knew a later epoch of this producer id.",
        Client(RecordTooLarge) => "The record is larger than the producer's limit before compression.",
        Client(Broker(MessageTooLarge)) => {
            "The batch is larger than max.message.bytes (message.max.bytes of the broker)."
        }
        Client(Broker(RecordListTooLarge)) => "The batch is larger than segment.bytes.",
        Client(Broker(InvalidTimestamp)) => {
            "The record's timestamp is too far from the leader's clock (message.timestamp.after.max.ms, \
             .before.max.ms)."
        }
        Client(Broker(InvalidRecord)) => {
            "The leader's validation rejected the record. For example, a compacted topic needs a key."
        }
        Client(Broker(NotEnoughReplicas)) => "The leader had fewer in-sync replicas than min.insync.replicas.",
        Client(BufferExhausted) => {
            "The producer's buffer was full of unsent records, and no space became free in time."
        }
        _ => return None,
    })
}
