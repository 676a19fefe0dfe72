//! The stories of records that a user's program skipped, never reached, processed twice or did not write.

use std::collections::BTreeSet;

use faultline_judge::RunOutcome;
use faultline_protocol::topic_of;
use faultline_scenario::{Service, Variant};
use faultline_timeline::programs::{Place, Program};
use faultline_trace::{CommandEvent, OperationError, TraceEvent, TraceKind, seconds};
use faultline_world::Time;
use faultline_world::name::Name;

use super::count;

pub(crate) struct ProgramStory<'a> {
    program: Program<'a>,
    variant: &'a Variant,
    trace: &'a [TraceEvent],
    started_at: Time,
}

impl<'a> ProgramStory<'a> {
    pub fn of(service: &Service<'_>, variant: &'a Variant, outcome: &'a RunOutcome) -> ProgramStory<'a> {
        let trace = outcome.trace.whole().expect("a run with commands keeps its events");
        ProgramStory {
            program: outcome.timeline.program(&service.machines),
            variant,
            trace,
            started_at: outcome.started_at,
        }
    }

    pub fn skip(&self, place @ (partition, offset): Place) -> Vec<String> {
        let commit = self.program.steps(partition, true, |committed| committed > offset).next();
        let next = self.program.steps(partition, false, |processed| processed > offset).next();
        let fetch = self.program.fetches(place).rfind(|at| commit.or(next).is_none_or(|passed| *at < passed));
        let before = self.program.steps(partition, false, |processed| processed == offset - 1).next_back();
        let done = self.program.steps(partition, false, |processed| processed == offset).next_back();
        if let Some(abort) =
            done.and_then(|done| self.program.all(|what| *what == CommandEvent::Aborted).find(|at| *at > done))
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
        let mut launches = self.program.all(|what| *what == CommandEvent::Launched);
        let is_unanswered = |asked: &usize| launches.any(|at| (*asked..commit.unwrap_or(usize::MAX)).contains(&at));
        let unanswered = self.program.all(passes).next().filter(is_first).filter(is_unanswered);
        let began = self.program.all(|what| matches!(*what, CommandEvent::Began { partition: of, offset: at } if of == partition && at > offset)).next();
        let asks =
            |what: &CommandEvent| matches!(*what, CommandEvent::AskedToCommit { partition: of, .. } if of == partition);
        let has_position = |at: usize| {
            self.program.all(asks).chain(self.program.steps(partition, true, |_| true)).any(|asked| asked < at)
        };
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

    pub fn halt(&self, place @ (partition, offset): Place) -> Vec<String> {
        let head =
            format!("The application never reached offset {offset} of {partition}, although all faults had ended.");
        let last = self.program.steps(partition, false, |_| true).next_back();
        self.tell(head, [last, self.program.fetches(place).next_back()], true)
    }

    pub fn repetition(&self, place @ (partition, offset): Place, first: usize, second: usize) -> Vec<String> {
        let commit = self.program.steps(partition, true, |_| true).rfind(|at| *at < second);
        let head = format!("The application processed offset {offset} of {partition} twice.");
        self.tell(
            head,
            [commit, Some(first), self.program.fetches(place).rfind(|at| *at < second), Some(second)],
            false,
        )
    }

    /// Tells of a topic in which records are missing, unless the service has sent nothing to it.
    pub fn shortfall(&self, service: &Service<'_>, topic: &str, missing: u64) -> Option<Vec<String>> {
        let trace = self.trace;
        let own = || (0..trace.len()).filter(|at| service.machines.contains(&trace[*at].machine.as_str()));
        let is_meant = |partition: &Name| topic_of(partition) == topic;
        let is_sent = |at: &usize| matches!(&trace[*at].what, TraceKind::Sent { partition, .. } if is_meant(partition));
        own().find(is_sent)?;
        let open = own().filter_map(|at| match &trace[at].what {
            TraceKind::Unknown { partition, value, error }
                if is_meant(partition) && *error != OperationError::Aborted =>
            {
                Some((*value, None))
            }
            TraceKind::Failed { partition, value, error } if is_meant(partition) => Some((*value, Some(error))),
            _ => None,
        });
        let (open, lacks) = (Vec::from_iter(open), format!("Topic {topic} lacks {}.", count(missing, "record")));
        let mut commits = self.program.all(|what| matches!(what, CommandEvent::AskedToCommit { .. }));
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
        let (mut told, trace) = (BTreeSet::from_iter(events.into_iter().flatten()), self.trace);
        let span = told.first().map_or(0, |at| *at)..told.last().filter(|_| !is_open).map_or(trace.len(), |at| *at);
        let lives = self.program.all(|what| {
            matches!(what, CommandEvent::Launched | CommandEvent::Terminated | CommandEvent::Exited { .. })
        });
        let faults = span.clone().filter(|at| matches!(trace[*at].what, TraceKind::FaultStarted { .. }));
        let between: BTreeSet<usize> = lives.filter(|at| span.contains(at)).chain(faults).collect();
        told.extend(between.into_iter().take(BETWEEN_MAX));
        std::iter::once(head).chain(told.into_iter().map(|at| self.line(at))).collect()
    }

    pub fn line(&self, at: usize) -> String {
        let TraceEvent { at, machine, what, .. } = &self.trace[at];
        let time = seconds(at.since(self.started_at).as_millis() as u64);
        match what {
            TraceKind::FaultStarted { index, targets } => {
                format!("{time} fault: {} of {}", self.variant.faults[*index].text.0, targets.join(", "))
            }
            what => format!("{time} {machine} {}", faultline_trace::What(what)),
        }
    }
}
