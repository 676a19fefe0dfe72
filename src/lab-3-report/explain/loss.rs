//! The story of one record that is gone, or is not: who sent it, who held it when, and which event decided its fate.

use std::time::Duration;

use faultline_judge::{Cause, Rule, Ruling, Stored};
use faultline_protocol::observe::{
    ControllerEvent, LogEvent, LogStartReason, Observation, ReplicaEvent, ResponseEvent, TruncationReason,
};
use faultline_protocol::{BrokerId, ErrorName, Offset, topic_of};
use faultline_scenario::{Workload, format_duration};
use faultline_timeline::logs::{Holding, holders};
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{CommandEvent, OperationError, TraceKind, broker_of};
use faultline_world::name::Name;

use super::course::Decision;
use super::prose::{brokers, machines, seconds};
use super::story::{ESSENTIAL, MOMENTS_MAX, Story};
use super::{Facts, Kind};

/// The events of one send of a record.
pub struct Send {
    pub partition: Name,
    pub value: u64,
    pub sent: usize,
    /// The requests that carried the record, and the errors that led to another.
    pub attempts: Vec<usize>,
    /// The event with which the application learned the outcome.
    pub outcome: Option<usize>,
}

/// The way in which a record ended. Each has the event after which no leader held the record again.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fate {
    /// The last leader holds it.
    Kept,
    /// This election had replaced the leader before that leader appended the record.
    Deposed(usize),
    /// The new leader lacked the record, while others had it.
    Election(usize),
    /// A broker lost the last copy, or lost its copy and led without it.
    CopyLost(usize),
    TopicDeleted(usize),
}

impl Fate {
    fn at(self) -> Option<usize> {
        match self {
            Fate::Kept => None,
            Fate::Deposed(at) | Fate::Election(at) | Fate::CopyLost(at) | Fate::TopicDeleted(at) => Some(at),
        }
    }
}

impl<'a> Facts<'a> {
    /// The last send of a value before event `until`.
    pub(super) fn send(&self, partition: Name, value: u64, until: usize) -> Option<Send> {
        Some(self.send_from(partition, value, self.judge().sent(&partition, value, until)?.0))
    }

    pub(super) fn send_from(&self, partition: Name, value: u64, sent: usize) -> Send {
        let (mut send, mut crcs) = (Send { partition, value, sent, attempts: Vec::new(), outcome: None }, Vec::new());
        for (at, what) in
            self.own(partition, sent..usize::MAX).filter(|(at, _)| self.machine(*at) == self.machine(sent))
        {
            match what {
                TraceKind::BatchSent { crc, values, .. } if values.contains(&value) => {
                    crcs.push(*crc);
                    send.attempts.push(at);
                }
                TraceKind::BatchRetried { crc, .. } if crcs.last() == Some(crc) => send.attempts.push(at),
                what if ended_value(what) == Some(value) => return Send { outcome: Some(at), ..send },
                _ => {}
            }
        }
        send
    }

    /// The append that put a value at `offset`, or else its last append.
    pub(super) fn copy(&self, partition: Name, value: u64, offset: Option<i64>) -> Option<Stored> {
        match offset {
            Some(offset) => self.judge().copy_at(&partition, value, Offset(offset)),
            None => self.judge().copies_of(&partition, value).last().copied(),
        }
    }

    pub(super) fn fate(&self, partition: Name, copy: &Stored) -> Fate {
        let (course, appended) = (self.course(partition), copy.event.0);
        let holdings = course.holdings.of(&copy.batch, copy.offset, appended);
        let holds = |broker: BrokerId, at: usize| holders(&holdings, at).contains(&broker);
        let appender = broker_of(&self.machine(appended)).unwrap_or(BrokerId::NONE);
        let elections =
            course.decisions.iter().filter(|it| it.is_election && it.leader_epoch > copy.batch.leader_epoch);
        let last_leader = elections.clone().next_back().map_or(appender, |election| election.leader);
        let otherwise = course.deleted.map_or(Fate::Kept, Fate::TopicDeleted);
        if holds(last_leader, usize::MAX - 1) {
            return otherwise;
        }
        let is_cleanup = |at: &usize| {
            use LogEvent::{Compacted, StartMoved};
            matches!(
                self.trace[*at].what,
                TraceKind::Observed(Observation::Log(_, StartMoved { .. } | Compacted { .. }))
            )
        };
        let leads = |holding: &&Holding| {
            holding.lost_event().and_then(|at| course.before(at)).is_some_and(|it| it.leader == holding.broker)
        };
        if let Some(at) =
            holdings.iter().filter(leads).filter_map(|holding| holding.lost_event()).filter(is_cleanup).min()
        {
            return Fate::CopyLost(at);
        }
        let has_it = |it: &&Decision| if it.at < appended { it.leader == appender } else { holds(it.leader, it.at) };
        let last_loss = |by: Option<BrokerId>, before: usize| {
            let own = holdings.iter().filter(|holding| by.is_none_or(|broker| broker == holding.broker));
            own.filter_map(|holding| holding.lost_event()).filter(|at| *at < before).max()
        };
        let Some(election) = elections.rev().take_while(|election| !has_it(election)).last() else {
            return last_loss(Some(last_leader), usize::MAX).map_or(otherwise, Fate::CopyLost);
        };
        // A log that was cleaned up is no shorter for that, so the election of its broker truncates nothing.
        let loss = match holders(&holdings, election.at).is_empty() {
            true => last_loss(None, election.at),
            false => last_loss(Some(election.leader), election.at).filter(is_cleanup),
        };
        match loss {
            _ if election.at < appended => Fate::Deposed(election.at),
            Some(at) => Fate::CopyLost(at),
            None => Fate::Election(election.at),
        }
    }

    /// Tells what became of a record that was at `offset`. `None` if the trace does not know the record.
    pub(super) fn tell_record(
        &self,
        kind: Kind,
        (partition, value, offset): (Name, u64, Option<i64>),
        ruling: Option<Ruling>,
    ) -> Option<Story<'_, 'a>> {
        let copy = self.copy(partition, value, offset);
        let send = self.send(partition, value, copy.map_or(usize::MAX, |copy| copy.event.0))?;
        let Some(copy) = copy else { return Some(self.tell_unappended(kind, &send, offset, ruling)) };
        let fate = self.fate(partition, &copy);
        let is_compacted = ruling.as_ref().and_then(Ruling::cause) == Some(Cause::Compacted);
        let end = if fate == Fate::Kept && !is_compacted { "The last leader has it." } else { "It no longer exists." };
        let summary = format!("{} {end}", self.outcome_text(&send, copy.offset));
        let mut story = Story::new(self, kind, partition, send.outcome.unwrap_or(send.sent), summary);
        story.about(Some(value), Some(copy.offset));
        let holdings = self.course(partition).holdings.of(&copy.batch, copy.offset, copy.event.0);
        self.show_send(&mut story, &send, "it");
        self.show_append(&mut story, &copy, "it");
        let promise = self.show_copies(&mut story, partition, &copy, &holdings, fate);
        let rule = match fate.at() {
            Some(at) => self.tell_fate(&mut story, partition, (fate, at), &copy, &holdings),
            None if is_compacted => "compaction keeps the latest record of every key".to_owned(),
            None if kind.is_loss() => self.tell_unread(&mut story, partition, &copy),
            None => "a consumer gets every committed record".to_owned(),
        };
        self.tell_age(&mut story, &send, fate);
        self.tell_reaction(&mut story, &send);
        if let Some(ruling) = ruling {
            let is_deleted = matches!(ruling.cause(), Some(Cause::Expired | Cause::Compacted | Cause::TopicDeleted));
            story.ruled(ruling, &rule);
            for (at, text) in promise.into_iter().filter(|_| fate != Fate::Kept && !is_deleted) {
                story.says(at, text);
            }
        }
        Some(story)
    }

    /// Tells of a timestamp that made a young record old enough for retention.
    fn tell_age(&self, story: &mut Story<'_, 'a>, send: &Send, fate: Fate) {
        let Fate::CopyLost(at) = fate else { return };
        let stamped = |event: &faultline_trace::TraceEvent| match event.what {
            // A batch that has only waited in the client's buffer is not worth a sentence.
            TraceKind::Command(CommandEvent::Stamped { first, last, age_ms })
                if (first..=last).contains(&send.value) =>
            {
                Some(if age_ms < 1_000 { 0 } else { age_ms })
            }
            _ => None,
        };
        let backdated_ms = match self.workload(self.machine(send.sent)) {
            Some(Workload::Produce { load, .. }) => load.timestamp_offset_ms.min(0).unsigned_abs(),
            _ => self.trace.iter().find_map(stamped).unwrap_or(0),
        };
        let by_age = LogStartReason::RetentionTime;
        if backdated_ms > 0
            && matches!(self.trace[at].what, TraceKind::Observed(Observation::Log(_, LogEvent::StartMoved { reason, .. })) if reason == by_age)
        {
            let (age, offset) =
                (seconds(self.between(send.sent, at)), format_duration(Duration::from_millis(backdated_ms)));
            story.says(
                at,
                format!(
                    "The record was sent {age} before, with a timestamp {offset} in the past. Retention \
                goes by timestamps."
                ),
            );
        }
    }

    fn outcome_text(&self, send: &Send, offset: Offset) -> String {
        let (producer, name, partition) = (self.machine(send.sent), self.record_name(send.value), send.partition);
        let how = match send.outcome.map(|at| (at, &self.trace[at].what)) {
            Some((at, TraceKind::Acked { .. })) => {
                let time = self.time(at);
                return format!(
                    "Record {name} of {producer} was acknowledged at {partition} offset {offset} at {time}."
                );
            }
            Some((_, TraceKind::Unknown { error, .. })) if *error == OperationError::NotAwaited => {
                " with acks=0".to_owned()
            }
            Some((_, TraceKind::Unknown { error, .. })) => format!(" and never learned the outcome ({error})"),
            Some((_, TraceKind::Failed { error, .. })) => format!(" and got an error ({error})"),
            Some(_) | None => String::new(),
        };
        format!("{producer} sent {name} to {partition}{how}. It was appended at offset {offset}.")
    }

    /// Adds the attempts of a send and its outcome. `it` is the record's name after the first mention.
    pub(super) fn show_send(&self, story: &mut Story<'_, 'a>, send: &Send, it: &str) {
        let name = self.record_name(send.value);
        if send.attempts.is_empty() {
            story.add(send.sent, ESSENTIAL, format!("took {name} from the application"));
        }
        for (nth, at) in send.attempts.iter().copied().enumerate() {
            // The first and the last attempts tell the story of a hundred.
            let rank = if nth < 2 || nth + 2 >= send.attempts.len() { 1 } else { 4 };
            match &self.trace[at].what {
                TraceKind::BatchSent { broker, values, .. } if nth == 0 => {
                    let with =
                        if values.len() > 1 { format!(" in a batch of {}", values.len()) } else { String::new() };
                    story.add(at, ESSENTIAL, format!("sent {name}{with} to broker-{broker}"));
                }
                _ if rank > 1 && send.attempts.len() > MOMENTS_MAX / 2 => {}
                TraceKind::BatchSent { attempt, broker, .. } => {
                    story.add(at, rank, format!("sent {it} again to broker-{broker} (attempt {attempt})"));
                }
                TraceKind::BatchRetried { attempt, error, .. } => {
                    story.add(at, rank, format!("got {error} for attempt {attempt} to send {it}"));
                }
                _ => {}
            }
        }
        let Some(at) = send.outcome else { return };
        match &self.trace[at].what {
            TraceKind::Unknown { error, .. } if *error == OperationError::NotAwaited => {
                story.add(at, 2, format!("counted {it} as done (acks=0)"))
            }
            TraceKind::Unknown { error, .. } => story.add(at, ESSENTIAL, format!("stopped waiting for {it}: {error}")),
            TraceKind::Failed { error, .. } => story.add(at, ESSENTIAL, format!("reported an error for {it}: {error}")),
            _ => story.add(at, ESSENTIAL, format!("got the acknowledgement for {it}")),
        }
    }

    pub(super) fn show_append(&self, story: &mut Story<'_, 'a>, copy: &Stored, it: &str) {
        let (offset, epoch) = (copy.offset, copy.batch.leader_epoch);
        story.add(copy.event.0, ESSENTIAL, format!("appended {it} at offset {offset} as leader in epoch {epoch}"));
    }

    /// Adds how the copies came and went. Returns a sentence on who had the record when it was acknowledged.
    fn show_copies(
        &self,
        story: &mut Story<'_, 'a>,
        partition: Name,
        copy: &Stored,
        holdings: &[Holding],
        fate: Fate,
    ) -> Option<(usize, String)> {
        let (course, appended) = (self.course(partition), copy.event.0);
        let sealed = fate.at().unwrap_or(usize::MAX);
        for holding in holdings {
            if holding.gained.event > appended && holding.gained.event < sealed {
                story.add(holding.gained.event, 2, "replicated it");
            }
            if let Some(at) = holding.lost_event() {
                let left = match holders(holdings, at).as_slice() {
                    [] => "no copy was left".to_owned(),
                    others => format!("it was still on {}", machines(others)),
                };
                story.add(at, u8::from(at > sealed), format!("{}; {left}", self.loss_text(holding, at)));
            }
        }
        for election in course.since(appended).iter().filter(|it| it.is_election && it.at <= sealed) {
            let has = if holders(holdings, election.at).contains(&election.leader) { "had" } else { "did not have" };
            let text = self.notable(partition, election.at).map_or_else(String::new, |(_, text)| text);
            story.add(election.at, 1, format!("{text}; that broker {has} the record"));
        }
        story.show_changes(appended..sealed.max(appended), MOMENTS_MAX);
        let leader_lost = holdings.first().and_then(|holding| holding.lost_event()).unwrap_or(usize::MAX);
        let (at, acks) = self.own(partition, appended..leader_lost).find_map(|(at, what)| match what {
            TraceKind::Observed(Observation::Response(
                _,
                ResponseEvent::Acknowledged { required_acks, last_offset, .. },
            )) if *last_offset == copy.batch.last_offset && self.machine(at) == self.machine(appended) => {
                Some((at, *required_acks)).filter(|_| *required_acks != 0)
            }
            _ => None,
        })?;
        let (had, isr) = (holders(holdings, at), &course.before(at)?.isr);
        let only = if had.len() == 1 { "only " } else { "" };
        let name = if acks == -1 { "all" } else { "1" };
        story.add(
            at,
            ESSENTIAL,
            format!("acknowledged it (acks={name}): {only}{} had it; ISR {}", machines(&had), brokers(isr)),
        );
        let in_sync = had.iter().filter(|id| isr.contains(id)).count();
        let text = match (isr.len(), self.settings.topics.get(topic_of(&partition))) {
            (1, Some(topic)) if topic.replication_factor == 1 => "The topic has only one replica.".to_owned(),
            (1, Some(topic)) if acks == -1 => format!(
                "acks=all waits only for replicas that are in sync. Only {} was, and {} allows that.",
                machines(isr),
                self.setting("min.insync.replicas", topic.min_insync_replicas)
            ),
            (replicas, _) => {
                format!("When the leader acknowledged it, {in_sync} of {replicas} in-sync replicas had it.")
            }
        };
        Some((at, text))
    }

    /// Says how a broker lost its copy at event `at`. The broker is the subject.
    fn loss_text(&self, holding: &Holding, at: usize) -> String {
        match &self.trace[at].what {
            _ if self.is_disk_replaced(at) => "lost its disk".to_owned(),
            TraceKind::Stopped { .. } if holding.was_flushed => {
                "lost power, and lost the record although it was flushed".to_owned()
            }
            TraceKind::Stopped { .. } => "lost power while the record was only in its page cache".to_owned(),
            TraceKind::Observed(Observation::Log(_, LogEvent::Truncated { from, to, reason })) => {
                format!("truncated its log from {from} to {to} ({reason})")
            }
            TraceKind::Observed(Observation::Log(_, LogEvent::StartMoved { to, reason, .. })) => {
                format!("deleted its log below offset {to} ({reason})")
            }
            TraceKind::Observed(Observation::Log(_, LogEvent::Compacted { .. })) => {
                "compacted the record away".to_owned()
            }
            TraceKind::Observed(Observation::Log(_, LogEvent::Loaded { dropped_bytes: bytes @ 1.., .. })) => {
                format!("dropped {bytes} bytes with the record in its recovery")
            }
            _ => "came back without the record".to_owned(),
        }
    }

    /// Names the cause. Returns the rule that is broken if the judge does not allow the loss.
    fn tell_fate(
        &self,
        story: &mut Story<'_, 'a>,
        partition: Name,
        (fate, at): (Fate, usize),
        copy: &Stored,
        holdings: &[Holding],
    ) -> String {
        let course = self.course(partition);
        let (left, before) = (holders(holdings, at), course.before(at));
        story.told.holders = Some(left.iter().map(|id| id.0).collect());
        story.told.isr = before.map(|before| before.isr.iter().map(|id| id.0).collect());
        let elected = course.since(at).first().map_or(BrokerId::NONE, |election| election.leader);
        let mut earlier = None;
        let (cause, rule) = match fate {
            Fate::Deposed(_) => (
                format!(
                    "the controller had elected broker-{elected}. The old leader, {}, did not know that yet, and \
                     appended a record that it had to truncate later",
                    self.machine(copy.event.0)
                ),
                "a deposed leader cannot commit a record, because the ISR no longer fetches from it",
            ),
            Fate::Election(_) => {
                let lacks =
                    holdings.iter().rfind(|it| it.broker == elected && it.lost_event().is_some_and(|lost| lost < at));
                earlier = lacks.and_then(|holding| Some((holding.lost_event()?, holding)));
                let lacks = if lacks.is_some() { "no longer had" } else { "did not have" };
                let had = machines(&left);
                (
                    format!(
                        "the controller elected broker-{elected}, which {lacks} the record. So {had} had to truncate it"
                    ),
                    "every replica that may lead holds all committed records (leader completeness)",
                )
            }
            Fate::CopyLost(_)
                if let Some(holding) = holdings.iter().find(|holding| holding.lost_event() == Some(at)) =>
            {
                let rest = if left.is_empty() {
                    "No other broker had a copy"
                } else {
                    "It led the partition without the record"
                };
                let rule = match &self.trace[at].what {
                    TraceKind::Observed(Observation::Log(_, LogEvent::Truncated { .. })) => {
                        "a follower never truncates a committed record"
                    }
                    TraceKind::Observed(Observation::Log(_, LogEvent::StartMoved { .. })) => {
                        "retention deletes only what is older than retention.ms or beyond retention.bytes"
                    }
                    TraceKind::Observed(Observation::Log(_, LogEvent::Compacted { .. })) => {
                        "compaction keeps the latest record of every key"
                    }
                    _ => "a committed record stays as long as one in-sync replica keeps its disk",
                };
                (format!("broker-{} {}. {rest}", holding.broker, self.loss_text(holding, at)), rule)
            }
            _ => ("the topic was deleted".to_owned(), "a record stays as long as its topic exists"),
        };
        story.cause(at, cause);
        if let Some((at, holding)) = earlier {
            story.says(at, format!("At {}, broker-{elected} {}.", self.time(at), self.loss_text(holding, at)));
        }
        let is_to_watermark = |at: usize| {
            let reason = TruncationReason::HighWatermark;
            matches!(self.trace[at].what, TraceKind::Observed(Observation::Log(_, LogEvent::Truncated { reason: of, .. })) if of == reason)
        };
        match holdings.iter().filter_map(|holding| holding.lost_event()).any(|lost| lost <= at && is_to_watermark(lost))
        {
            true => {
                "a follower truncates where its epochs diverge from the leader's, not at its high watermark (KIP-101)"
                    .to_owned()
            }
            false => rule.to_owned(),
        }
    }

    /// Tells why a record that the last leader holds was not read back. Returns the rule that this breaks.
    fn tell_unread(&self, story: &mut Story<'_, 'a>, partition: Name, copy: &Stored) -> String {
        story.told.summary += " Nobody read it back.";
        let last = |is_it: &dyn Fn(usize, &TraceKind) -> bool| {
            self.own(partition, 0..usize::MAX).rfind(|(at, what)| is_it(*at, what))
        };
        let marker = self.own(partition, copy.event.0..usize::MAX).find(|(_, what)| {
            matches!(what, TraceKind::Observed(Observation::Log(_, LogEvent::TransactionEnded { producer_id, .. })) if Some(*producer_id) == copy.producer_id)
        });
        let is_abort = |what: &TraceKind| {
            matches!(
                what,
                TraceKind::Observed(Observation::Log(_, LogEvent::TransactionEnded { is_commit: false, .. }))
            )
        };
        if let Some((at, _)) =
            marker.filter(|(_, what)| is_abort(what) && self.judge().is_aborted(&partition, copy.offset))
        {
            story.cause(at, "a marker aborted its transaction, so consumers with read_committed skip it");
            return "a transaction that was committed is committed in all of its partitions".to_owned();
        }
        let course = self.course(partition);
        let watermark = last(&|_, what| {
            matches!(
                what,
                TraceKind::Observed(Observation::Replica(_, ReplicaEvent::HighWatermark { as_leader: true, .. }))
            )
        });
        let failure =
            last(&|at, what| matches!(what, TraceKind::ReadFailed { .. }) && *self.machine(at) == *FINAL_READER);
        match (course.decisions.last(), watermark, failure) {
            (Some(last), ..) if last.leader == BrokerId::NONE => {
                let is_cleared = matches!(
                    self.trace[last.at].what,
                    TraceKind::Observed(Observation::Controller(ControllerEvent::ElrCleared { .. }))
                );
                let after = if is_cleared { " after it had forgotten who is eligible" } else { "" };
                story.cause(last.at, format!("the controller elected no leader again{after}"));
            }
            (
                _,
                Some((at, TraceKind::Observed(Observation::Replica(_, ReplicaEvent::HighWatermark { offset, .. })))),
                _,
            ) if *offset <= copy.offset => {
                story.cause(at, format!("the high watermark stayed at {offset}, and consumers read only below it"));
            }
            (.., Some((at, TraceKind::ReadFailed { error, .. }))) => {
                story.cause(at, format!("the final reader stopped: {error}"))
            }
            _ => story.cause_unknown(),
        }
        Rule::Unreadable.sentence().to_owned()
    }

    fn tell_unappended(&self, kind: Kind, send: &Send, offset: Option<i64>, ruling: Option<Ruling>) -> Story<'_, 'a> {
        let (producer, name, partition) = (self.machine(send.sent), self.record_name(send.value), send.partition);
        let summary = format!("{producer} sent {name} to {partition}, and no leader ever appended it.");
        let mut story = Story::new(self, kind, partition, send.outcome.unwrap_or(send.sent), summary);
        story.about(Some(send.value), offset.map(Offset));
        self.show_send(&mut story, send, "it");
        let last = send.attempts.iter().rev().find_map(|at| match self.trace[*at].what {
            TraceKind::BatchSent { broker, .. } => Some((*at, broker)),
            _ => None,
        });
        match (last, offset) {
            (Some((at, broker)), Some(offset)) => {
                story.cause(
                    at,
                    format!("broker-{broker} acknowledged it with offset {offset}, which has another record"),
                );
            }
            (Some((at, broker)), None)
                if send.outcome.is_some_and(|at| matches!(self.trace[at].what, TraceKind::Acked { .. })) =>
            {
                story.cause(at, format!("broker-{broker} acknowledged it without having appended it"));
            }
            (Some((at, broker)), None) => self.tell_not_received(&mut story, partition, broker, at),
            (None, _) => self.tell_wait(&mut story, partition, producer, send.sent..send.outcome.unwrap_or(send.sent)),
        }
        self.tell_reaction(&mut story, send);
        if let Some(ruling) = ruling {
            story.ruled(ruling, "a leader acknowledges only records that it has appended");
        }
        story
    }

    /// Tells why a broker did not append the request of event `sent`: it was down, or it rejected the request.
    fn tell_not_received(&self, story: &mut Story<'_, 'a>, partition: Name, broker: BrokerId, sent: usize) {
        if let Some(at) = self.down_since(partition, broker, sent) {
            return story.cause(at, format!("broker-{broker} was down, and the producer had not noticed"));
        }
        let is_its = |at: usize| broker_of(&self.machine(at)) == Some(broker);
        let stop =
            self.common(sent..usize::MAX).find(|(at, what)| is_its(*at) && matches!(what, TraceKind::Stopped { .. }));
        let next = self.own(partition, sent..stop.map_or(usize::MAX, |(at, _)| at)).find(|(at, what)| {
            is_its(*at)
                && matches!(
                    what,
                    TraceKind::Observed(
                        Observation::Response(_, ResponseEvent::Refused { .. })
                            | Observation::Log(_, LogEvent::Appended { as_leader: true, .. })
                    )
                )
        });
        match next.or(stop) {
            Some((at, TraceKind::Observed(Observation::Response(_, ResponseEvent::Refused { error_code })))) => {
                let error = ErrorName::of(*error_code);
                story.cause(at, format!("broker-{broker} rejected its next produce request with {error}"));
            }
            Some((at, TraceKind::Stopped { .. })) => {
                story.cause(at, format!("broker-{broker} stopped before it handled the request"))
            }
            _ => story.cause_unknown(),
        }
    }
}

/// The value whose send an event ends.
pub fn ended_value(what: &TraceKind) -> Option<u64> {
    match what {
        TraceKind::Acked { value, .. } | TraceKind::Failed { value, .. } | TraceKind::Unknown { value, .. } => {
            Some(*value)
        }
        _ => None,
    }
}
