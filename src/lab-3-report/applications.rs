//! What the commands of a run did with the records of their topics, and the events that show why.

use std::collections::{BTreeMap, BTreeSet};

use faultline_judge::RunOutcome;
use faultline_protocol::{TopicPartition, topic_of};
use faultline_scenario::{Service, Variant};
use faultline_trace::history::EventType;
use faultline_trace::outcome::{ABORTED, End};
use faultline_trace::{CommandEvent, TraceEvent, TraceKind, seconds};
use faultline_world::name::Name;
use serde::Serialize;

use super::model::RunReport;
use crate::explain::count;

/// The number of its last lines of output that a report keeps.
const OUTPUT_LINES: usize = 5;

/// The machines that run one command on one topic. The figures count the records of the final read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Application {
    pub name: String,
    pub topic: String,
    /// False without a `processed` pattern. The four figures are then zero.
    pub is_measured: bool,
    pub processed: u64,
    pub reprocessed: u64,
    /// Records that it never processed, although it committed, processed or began at a later offset.
    pub skipped: u64,
    /// Records that it never reached.
    pub unprocessed: u64,
    /// No line was understood, and no restart explains that.
    #[serde(skip)]
    is_unmatched: bool,
    /// Its producers' settings, its failures, and the addresses that it missed.
    pub remarks: Vec<String>,
    /// A sentence on the first record that was harmed, and the events around it.
    pub story: Vec<String>,
    /// The end of its output, with simulated times.
    pub output: Vec<String>,
}

/// A record at its offset.
type Place = (Name, i64);

/// The events of one service.
struct Seen<'a> {
    outcome: &'a RunOutcome,
    variant: &'a Variant,
    /// Each event has its index in the trace.
    events: Vec<(usize, &'a CommandEvent)>,
}

impl Application {
    fn of(service: &Service<'_>, variant: &Variant, outcome: &RunOutcome) -> Application {
        let seen = Seen::of(service, variant, outcome);
        let printed: Vec<usize> = seen.all(|what| matches!(what, CommandEvent::Printed { .. })).collect();
        let remarks = seen.events.iter().filter(|(_, what)| match what {
            CommandEvent::Exited { code } => *code != 0 && *code != 128 + 15,
            _ => matches!(
                what,
                CommandEvent::Sends { .. }
                    | CommandEvent::CommitsInTransactions
                    | CommandEvent::Refused { .. }
                    | CommandEvent::RunAgain
            ),
        });
        let mut application = Application {
            name: service.machines.join(" and "),
            topic: service.topic.to_owned(),
            is_measured: service.command.processed.is_some() && outcome.end == End::Complete,
            remarks: remarks.map(|(_, what)| what.to_string()).collect::<BTreeSet<_>>().into_iter().collect(),
            output: printed[printed.len().saturating_sub(OUTPUT_LINES)..].iter().map(|at| seen.line(*at)).collect(),
            ..Application::default()
        };
        if application.is_measured {
            application.count(&seen);
        }
        application
    }

    fn count(&mut self, seen: &Seen<'_>) {
        let (records, mut reached) = (final_records(seen.outcome, &self.topic), BTreeMap::<Name, i64>::new());
        let mut times: BTreeMap<Place, Vec<usize>> = records.keys().map(|place| (*place, Vec::new())).collect();
        for (at, event) in &seen.events {
            let (CommandEvent::Processed { partition, offset, .. }
            | CommandEvent::Committed { partition, offset }
            | CommandEvent::Began { partition, offset }) = **event
            else {
                continue;
            };
            reached.entry(partition).and_modify(|known| *known = offset.max(*known)).or_insert(offset);
            // After a loss another record may have had this offset.
            if let CommandEvent::Processed { value, .. } = event
                && (value.is_none() || records.get(&(partition, offset)) == Some(value))
            {
                times.entry((partition, offset)).and_modify(|times| times.push(*at));
            }
        }
        if seen.all(|what| *what == CommandEvent::CommitsInTransactions).next().is_some() {
            for (place, times) in &mut times {
                seen.drop_aborted(*place, times);
            }
        }
        let (done, missed): (Vec<_>, Vec<_>) = times.into_iter().partition(|(_, times)| !times.is_empty());
        let is_passed = |(partition, offset): &Place| reached.get(partition) > Some(offset);
        let (skipped, left): (Vec<Place>, Vec<Place>) = missed.into_iter().map(|(place, _)| place).partition(is_passed);
        let repeated: Vec<_> = done.iter().filter(|(_, times)| times.len() > 1).collect();
        [self.processed, self.reprocessed, self.skipped, self.unprocessed] =
            [done.len(), repeated.len(), skipped.len(), left.len()].map(|count| count as u64);
        let launches = Vec::from_iter(seen.all(|what| *what == CommandEvent::Launched));
        let last_fetch = seen.all(|what| matches!(what, CommandEvent::Fetched { .. })).next_back();
        let ended_early = last_fetch.is_some_and(|fetch| launches.last() > Some(&fetch));
        self.is_unmatched = done.is_empty() && skipped.len() + left.len() > 0 && !ended_early;
        self.story = match (skipped.first(), left.first(), repeated.first()) {
            (Some(place), ..) if !self.is_unmatched => seen.skip(*place),
            (_, Some(place), _) if !self.is_unmatched => seen.halt(*place),
            (.., Some((place, times))) => seen.repetition(*place, times[0], times[1]),
            _ => Vec::new(),
        };
    }

    /// A pattern that matches nothing would otherwise pass a test that expects no repetition.
    pub fn problem(&self) -> Option<String> {
        let Application { name, topic, .. } = self;
        self.is_unmatched
            .then(|| format!("no line of {name} fits `processed` and names a record that it had fetched from {topic}"))
    }

    /// One sentence with its figures and remarks.
    pub fn summary(&self) -> String {
        let Application { name, topic, reprocessed, skipped, unprocessed, .. } = self;
        let figures = match self.is_measured {
            true => format!(
                "{name} processed {} of {topic}, {reprocessed} of them more than once. It skipped {skipped}, and never \
                 reached {unprocessed}.",
                count(self.processed, "record")
            ),
            false => format!("{name} does not say what it has processed."),
        };
        self.remarks.iter().fold(figures, |text, remark| format!("{text} It {remark}."))
    }
}

impl<'a> Seen<'a> {
    fn of(service: &Service<'_>, variant: &'a Variant, outcome: &'a RunOutcome) -> Seen<'a> {
        let events = outcome.trace.iter().enumerate().filter_map(|(at, event)| match &event.what {
            TraceKind::Command(what) if service.machines.contains(&event.machine.as_str()) => Some((at, what)),
            _ => None,
        });
        Seen { outcome, variant, events: events.collect() }
    }

    fn all(&self, is_meant: impl Fn(&CommandEvent) -> bool) -> impl DoubleEndedIterator<Item = usize> {
        self.events.iter().filter(move |(_, what)| is_meant(what)).map(|(at, _)| *at)
    }

    fn fetches(&self, (of, offset): Place) -> impl DoubleEndedIterator<Item = usize> {
        self.all(move |what| {
            matches!(*what, CommandEvent::Fetched { partition, first, last } if partition == of && (first..=last).contains(&offset))
        })
    }

    /// The commits, or else the processed records, of a partition with offsets that `fit`.
    fn steps(&self, of: Name, are_commits: bool, fit: impl Fn(i64) -> bool) -> impl DoubleEndedIterator<Item = usize> {
        self.all(move |what| match *what {
            CommandEvent::Committed { partition, offset } => are_commits && partition == of && fit(offset),
            CommandEvent::Processed { partition, offset, .. } => !are_commits && partition == of && fit(offset),
            _ => false,
        })
    }

    /// Removes the times at which a record was processed in a transaction that did not commit. It then was aborted, or
    /// the record was processed again, before any commit had passed the record.
    fn drop_aborted(&self, (partition, offset): Place, times: &mut Vec<usize>) {
        let committed = self.steps(partition, true, |committed| committed > offset).next().unwrap_or(usize::MAX);
        times.drain(..times.partition_point(|at| *at < committed).saturating_sub(1));
        let (Some(&first), trace) = (times.first(), &self.outcome.trace) else { return };
        let mut turns = self.all(|what| matches!(what, CommandEvent::Aborted | CommandEvent::Launched));
        // After a crash the commit may have succeeded unseen.
        let next = turns.find(|at| (first..committed).contains(at) && trace[*at].machine == trace[first].machine);
        if next.is_some_and(|at| matches!(trace[at].what, TraceKind::Command(CommandEvent::Aborted))) {
            times.remove(0);
        }
    }

    fn skip(&self, place @ (partition, offset): Place) -> Vec<String> {
        let commit = self.steps(partition, true, |committed| committed > offset).next();
        let next = self.steps(partition, false, |processed| processed > offset).next();
        let fetch = self.fetches(place).rfind(|at| commit.or(next).is_none_or(|passed| *at < passed));
        let before = self.steps(partition, false, |processed| processed == offset - 1).next_back();
        let done = self.steps(partition, false, |processed| processed == offset).next_back();
        if let Some(abort) = done.and_then(|done| self.all(|what| *what == CommandEvent::Aborted).find(|at| *at > done))
        {
            let head =
                format!("The application aborted its work on offset {offset} of {partition}, and did not repeat it.");
            return self.tell(head, [done, Some(abort), commit], false);
        }
        // A commit may succeed although its response never arrives.
        let passes = |what: &CommandEvent| match *what {
            CommandEvent::AskedToCommit { partition: of, offset: asked } => of == partition && asked > offset,
            _ => false,
        };
        let is_first = |at: &usize| next.is_none_or(|next| *at < next);
        let mut launches = self.all(|what| *what == CommandEvent::Launched);
        let is_unanswered = |asked: &usize| launches.any(|at| (*asked..commit.unwrap_or(usize::MAX)).contains(&at));
        let unanswered = self.all(passes).next().filter(is_first).filter(is_unanswered);
        let began = self.all(|what| matches!(*what, CommandEvent::Began { partition: of, offset: at } if of == partition && at > offset)).next();
        let asks =
            |what: &CommandEvent| matches!(*what, CommandEvent::AskedToCommit { partition: of, .. } if of == partition);
        let has_position =
            |at: usize| self.all(asks).chain(self.steps(partition, true, |_| true)).any(|asked| asked < at);
        if began.is_some_and(|at| is_first(&at) && !has_position(at)) {
            let head = format!(
                "The application never processed offset {offset} of {partition}. It began behind that record, before \
                 it had committed any offset. A consumer then begins at the end, unless it has \
                 auto.offset.reset=earliest."
            );
            return self.tell(head, [fetch, before, began], false);
        }
        let how = match (fetch, commit) {
            (None, _) => "It began to read behind that record",
            _ if unanswered.is_some() => "It asked to commit a later offset before it had processed that record",
            (Some(_), Some(commit)) if is_first(&commit) => {
                "It committed a later offset before it had processed that record"
            }
            (Some(_), _) => "It fetched that record, and continued with a later one",
        };
        let head = format!("The application never processed offset {offset} of {partition}. {how}.");
        self.tell(head, [fetch, unanswered.or(commit), before, next.or(began)], next.or(began).is_none())
    }

    fn halt(&self, place @ (partition, offset): Place) -> Vec<String> {
        let head =
            format!("The application never reached offset {offset} of {partition}, although all faults had ended.");
        let last = self.steps(partition, false, |_| true).next_back();
        self.tell(head, [last, self.fetches(place).next_back()], true)
    }

    fn repetition(&self, place @ (partition, offset): Place, first: usize, second: usize) -> Vec<String> {
        let commit = self.steps(partition, true, |_| true).rfind(|at| *at < second);
        let head = format!("The application processed offset {offset} of {partition} twice.");
        self.tell(head, [commit, Some(first), self.fetches(place).rfind(|at| *at < second), Some(second)], false)
    }

    /// Tells of a topic in which records are missing, unless the service has sent nothing to it.
    fn shortfall(&self, service: &Service<'_>, topic: &str, missing: u64) -> Option<Vec<String>> {
        let trace = &self.outcome.trace;
        let own = || (0..trace.len()).filter(|at| service.machines.contains(&trace[*at].machine.as_str()));
        let is_meant = |partition: &Name| topic_of(partition) == topic;
        let is_sent = |at: &usize| matches!(&trace[*at].what, TraceKind::Sent { partition, .. } if is_meant(partition));
        own().find(is_sent)?;
        let open = own().filter_map(|at| match &trace[at].what {
            TraceKind::Unknown { partition, value, error } if is_meant(partition) && error != ABORTED => {
                Some((*value, None))
            }
            TraceKind::Failed { partition, value, error } if is_meant(partition) => Some((*value, Some(error))),
            _ => None,
        });
        let (open, lacks) = (Vec::from_iter(open), format!("Topic {topic} lacks {}.", count(missing, "record")));
        let mut commits = self.all(|what| matches!(what, CommandEvent::AskedToCommit { .. }));
        let fault = trace.iter().rposition(|event| matches!(event.what, TraceKind::FaultStarted { .. }));
        let Some((first, error)) = open.first() else {
            let head =
                format!("{lacks} No send was left without a result, so the program never sent them, or aborted them.");
            return Some(self.tell(head, [commits.rfind(|at| fault.is_none_or(|fault| *at < fault)), fault], true));
        };
        let sends = count(open.iter().filter(|of| of.1 == *error).count() as u64, "send");
        let head = match error {
            Some(error) => format!("{lacks} The brokers rejected {sends} with {error}."),
            None => format!("{lacks} The program never got an acknowledgement for {sends}."),
        };
        let sent = own().find(|at| matches!(trace[*at].what, TraceKind::Sent { value, .. } if value == *first));
        Some(self.tell(head, [fault, sent, commits.find(|at| Some(*at) > sent)], true))
    }

    /// Tells these events with the faults, starts and exits between them. An open story continues to the run's end.
    fn tell<const N: usize>(&self, head: String, events: [Option<usize>; N], is_open: bool) -> Vec<String> {
        const BETWEEN_MAX: usize = 6;
        let (mut told, trace) = (BTreeSet::from_iter(events.into_iter().flatten()), &self.outcome.trace);
        let span = told.first().map_or(0, |at| *at)..told.last().filter(|_| !is_open).map_or(trace.len(), |at| *at);
        let lives = self.all(|what| {
            matches!(what, CommandEvent::Launched | CommandEvent::Terminated | CommandEvent::Exited { .. })
        });
        let faults = span.clone().filter(|at| matches!(trace[*at].what, TraceKind::FaultStarted { .. }));
        let between: BTreeSet<usize> = lives.filter(|at| span.contains(at)).chain(faults).collect();
        told.extend(between.into_iter().take(BETWEEN_MAX));
        std::iter::once(head).chain(told.into_iter().map(|at| self.line(at))).collect()
    }

    fn line(&self, at: usize) -> String {
        let TraceEvent { at, machine, what } = &self.outcome.trace[at];
        let time = seconds(at.since(self.outcome.started_at).as_millis() as u64);
        match what {
            TraceKind::FaultStarted { index, targets } => {
                format!("{time} fault: {} of {}", self.variant.faults[*index].text.0, targets.join(", "))
            }
            what => format!("{time} {machine} {}", faultline_trace::What(what)),
        }
    }
}

/// The value at each offset of a topic, as the final read found it.
fn final_records(outcome: &RunOutcome, topic: &str) -> BTreeMap<Place, Option<u64>> {
    let from = outcome.timeline.final_read_at().map_or(u64::MAX, |at| at.as_nanos());
    let polls = outcome.history.iter().filter(|event| event.kind == EventType::Ok && event.time > from);
    let is_meant = |key: &Name| TopicPartition::parse(key).is_some_and(|of| of.topic.0.as_str() == topic);
    let records = polls.flat_map(|event| event.polled()).filter(|(key, ..)| is_meant(key));
    records.filter_map(|(key, offset, value)| Some(((key, offset?), value.as_u64()))).collect()
}

impl RunReport {
    /// Reports on the commands, and adds their figures to those of their topics.
    pub(crate) fn add_applications(&mut self, variant: &Variant, outcome: &RunOutcome) {
        self.applications = variant.services().iter().map(|of| Application::of(of, variant, outcome)).collect();
        if !self.applications.is_empty() {
            self.count_distinct(outcome);
        }
        for application in self.applications.iter().filter(|application| application.is_measured) {
            self.counts.unprocessed += application.unprocessed;
            let Some(topic) = self.topics.get_mut(&application.topic) else { continue };
            topic.counts.unprocessed += application.unprocessed;
            *topic.processed.get_or_insert(0) += application.processed;
            *topic.reprocessed.get_or_insert(0) += application.reprocessed;
            *topic.skipped.get_or_insert(0) += application.skipped;
        }
    }

    fn count_distinct(&mut self, outcome: &RunOutcome) {
        let equal = outcome.trace.iter().filter_map(|event| match event.what {
            TraceKind::Command(CommandEvent::Equal { number, earlier }) => Some((number, earlier)),
            _ => None,
        });
        let equal: BTreeMap<u64, u64> = equal.collect();
        for (name, topic) in &mut self.topics {
            let records = final_records(outcome, name);
            let firsts: BTreeSet<_> = records.values().flatten().map(|of| equal.get(of).unwrap_or(of)).collect();
            (topic.distinct, topic.redundant) =
                (Some(firsts.len() as u64), Some((records.len() - firsts.len()) as u64));
        }
    }

    /// Missing output matters more than a repetition, so it becomes the story of the service that writes it.
    pub(crate) fn tell_missing(&mut self, variant: &Variant, outcome: &RunOutcome) {
        let Some(claim) = self.expectations.iter().find(|of| of.missing > 0 && self.counts.gone == 0) else { return };
        let Some(topic) = &claim.topic else { return };
        for (service, application) in variant.services().iter().zip(&mut self.applications) {
            let story = Seen::of(service, variant, outcome).shortfall(service, topic, claim.missing);
            if let Some(story) = story.filter(|_| application.skipped + application.unprocessed == 0) {
                application.story = story;
            }
        }
    }

    /// The number of records that the claims on `distinct` miss.
    pub fn missing(&self) -> u64 {
        self.expectations.iter().map(|of| of.missing).sum()
    }

    /// The redundant records of the topics in which they refute the claim.
    pub fn repeated_outputs(&self) -> u64 {
        self.expectations.iter().filter(|of| !of.passed && of.metric == "redundant").map(|of| of.actual).sum()
    }

    pub(crate) fn of_applications(&self, figure: fn(&Application) -> u64) -> u64 {
        self.applications.iter().map(figure).sum()
    }
}
