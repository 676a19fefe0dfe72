//! The results of experiments on a run, and their words. `faultline-apps` carries the experiments out.

use faultline_judge::check::Anomaly;
use faultline_judge::{Class, Damage};
use faultline_protocol::defect::Defects;
use faultline_timeline::Figure;
use faultline_timeline::groups::LATE;
use faultline_timeline::writes::PAUSE_BEYOND;
use faultline_trace::seconds;
use itertools::Itertools as _;
use serde::Serialize;

use crate::explain::{Kind, count, list};
use crate::{RunReport, TopicReport};

/// A kind of damage that can be measured in every run. It is serialized as its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Harm {
    /// The cases of a broken rule that have at least this [severity](faultline_judge::Ruling::severity).
    Rule(Damage, Option<Class>),
    Gone,
    Skipped,
    Unprocessed,
    Repeated,
    DeadLettered,
    /// Sends ended with an error, and their records cannot be read.
    Failed,
    Aborted,
    Reordered,
    Paused,
    /// A group had records waiting and finished none, for much longer than one record takes.
    Stalled,
    Late,
    /// Retention deleted records. That is damage only if they were old on arrival, or a group missed them.
    Deleted,
}

impl Harm {
    /// The kinds that count in every run, the worst first.
    pub const ALL: [Harm; 11] = {
        use Harm::*;
        [Gone, Skipped, Unprocessed, Repeated, DeadLettered, Failed, Aborted, Reordered, Paused, Stalled, Late]
    };

    pub fn name(self) -> &'static str {
        match self {
            Harm::Rule(rule, _) => rule.name(),
            Harm::Gone => "gone",
            Harm::Skipped => "skipped",
            Harm::Unprocessed => "unprocessed",
            Harm::Repeated => "repeated",
            Harm::DeadLettered => "dead-lettered",
            Harm::Failed => "failed",
            Harm::Aborted => "aborted",
            Harm::Reordered => "reordered",
            Harm::Paused => "paused",
            Harm::Stalled => "stalled",
            Harm::Late => "late",
            Harm::Deleted => "deleted",
        }
    }

    /// The kind of damage that a story tells.
    pub fn of(kind: Kind) -> Option<Harm> {
        Some(match kind {
            Kind::Compacted | Kind::Kept | Kind::Transaction => return None,
            _ if kind.is_loss() => Harm::Gone,
            Kind::Lost | Kind::SentAndMissing => Harm::Gone,
            Kind::Skipped => Harm::Skipped,
            Kind::DeadLettered => Harm::DeadLettered,
            Kind::Unprocessed => Harm::Unprocessed,
            Kind::Reprocessed | Kind::Found(Damage::Anomaly(Anomaly::Duplicate)) => Harm::Repeated,
            Kind::Failed | Kind::Unconfirmed => Harm::Failed,
            Kind::OutOfOrder | Kind::Overtaken | Kind::Found(Damage::Anomaly(Anomaly::NonmonotonicSend)) => {
                Harm::Reordered
            }
            Kind::Unavailable => Harm::Paused,
            Kind::Late => Harm::Late,
            Kind::Found(rule) => Harm::Rule(rule, None),
        })
    }

    /// Whether a story of this kind tells this damage. A stall is told by the record that waited longest.
    pub fn is_told_by(self, kind: Kind) -> bool {
        match self {
            Harm::Stalled => kind == Kind::Late,
            Harm::Deleted => kind.is_loss(),
            Harm::Rule(rule, _) => kind == Kind::Found(rule),
            _ => Harm::of(kind) == Some(self),
        }
    }

    /// The kind of damage that a metric of `[expect]` counts.
    pub(crate) fn counted_by(metric: &str) -> Option<Harm> {
        match metric {
            "lost" | "sent-and-missing" => Some(Harm::Gone),
            "reprocessed" => Some(Harm::Repeated),
            "out-of-order" | "overtaken" => Some(Harm::Reordered),
            "unavailable" => Some(Harm::Paused),
            "unread" => Some(Harm::Stalled),
            "unconfirmed" => Some(Harm::Failed),
            "lag" | "processing-delay" => Some(Harm::Late),
            _ if let Some(damage) = Damage::named(metric) => Harm::of(Kind::Found(damage)),
            _ => Harm::ALL.into_iter().find(|harm| harm.name() == metric),
        }
    }

    /// Whether its amounts are milliseconds. The others count records, or cases of a rule.
    pub fn is_time(self) -> bool {
        matches!(self, Harm::Paused | Harm::Stalled | Harm::Late)
    }

    /// The amount of this damage in a run.
    pub fn amount(self, run: &RunReport) -> u64 {
        match self {
            Harm::Rule(rule, severity) => run
                .findings
                .iter()
                .filter(|it| it.rule == rule && it.ruling.severity() >= severity)
                .map(|it| it.count)
                .sum(),
            Harm::Gone => run.counts.gone,
            Harm::Skipped => run.shown(Figure::Skipped),
            Harm::Unprocessed => run.counts.unprocessed,
            Harm::DeadLettered => run.shown(Figure::DeadLettered),
            Harm::Repeated => run.repeated(),
            Harm::Failed => run.counts.failed + run.counts.unconfirmed,
            Harm::Aborted => run.counts.aborted,
            Harm::Deleted => run.counts.deleted,
            // A leader that loses records gives their offsets to later ones. That is no reordering.
            Harm::Reordered => {
                let is_retry = |it: &&faultline_judge::Finding| {
                    use faultline_judge::Cause::{NewProducerEpoch, RetryOvertaken};
                    it.rule == Anomaly::NonmonotonicSend.into()
                        && matches!(it.ruling.cause(), Some(RetryOvertaken | NewProducerEpoch))
                };
                run.shown(Figure::OutOfOrder).max(run.findings.iter().filter(is_retry).map(|it| it.count).sum())
            }
            Harm::Paused => run.unavailable_ms,
            Harm::Stalled => run.consumers.stalled().map_or(0, |stall| stall.unread_ms),
            // The time before the group's start does not count, because no remedy changes it.
            Harm::Late => run.consumers.latest().map_or(0, |(_, wait)| wait.lasted.as_millis() as u64),
        }
    }

    /// Whether a topic has this damage. `None` if it is not counted by topic.
    pub fn is_in(self, topic: &TopicReport) -> Option<bool> {
        let amount = match self {
            Harm::Gone => topic.counts.gone,
            Harm::Deleted => topic.counts.deleted,
            Harm::Skipped => topic.skipped.unwrap_or(0),
            Harm::DeadLettered => topic.dead_lettered.unwrap_or(0),
            Harm::Repeated => topic.repeated(),
            Harm::Failed => topic.counts.failed + topic.counts.unconfirmed,
            Harm::Paused => topic.unavailable_ms.unwrap_or(0),
            Harm::Rule(..) | Harm::Unprocessed | Harm::Aborted | Harm::Reordered | Harm::Stalled | Harm::Late => {
                return None;
            }
        };
        Some(amount > 0)
    }

    /// `47 records gone`, `no writes for 9.012s`
    pub fn text(self, amount: u64) -> String {
        match self {
            Harm::Rule(rule, _) if rule.is_loss() => format!("{} gone", count(amount, "record")),
            Harm::Rule(rule, _) => format!("{} of {rule}", count(amount, "case")),
            Harm::Paused => format!("no writes for {}", seconds(amount)),
            Harm::Stalled => format!("no reads for {}", seconds(amount)),
            Harm::Late => format!("a record waited {} for its group", seconds(amount)),
            Harm::Unprocessed => format!("{} never processed", count(amount, "record")),
            Harm::Failed => format!("{} not written", count(amount, "record")),
            _ => format!("{} {}", count(amount, "record"), self.name()),
        }
    }

    /// `the pause falls from 60.000s to 9.000s`
    fn change(self, before: u64, after: u64) -> String {
        let (verb, verbs) = if after < before { ("fall", "falls") } else { ("rise", "rises") };
        let subject = match self {
            Harm::Rule(rule, _) if rule.is_loss() => "records gone".to_owned(),
            Harm::Rule(rule, _) => format!("cases of {rule}"),
            Harm::Paused => "the pause".to_owned(),
            Harm::Stalled => "the time without reads".to_owned(),
            Harm::Late => "the longest wait".to_owned(),
            Harm::Gone => "records gone".to_owned(),
            Harm::Failed => "records not written".to_owned(),
            _ => format!("{} records", self.name()),
        };
        match self {
            Harm::Stalled if after == 0 => format!(
                "{subject} falls from {} to below {}s plus the work on one record",
                seconds(before),
                LATE.as_secs()
            ),
            // A wait below the limit is not measured.
            _ if self.is_time() && after == 0 => {
                let limit = if self == Harm::Late { LATE } else { PAUSE_BEYOND };
                format!("{subject} falls from {} to below {}s", seconds(before), limit.as_secs())
            }
            _ if self.is_time() && before == 0 => format!("{subject} rises to {}", seconds(after)),
            _ if self.is_time() => format!("{subject} {verbs} from {} to {}", seconds(before), seconds(after)),
            _ => format!("{subject} {verb} from {before} to {after}"),
        }
    }
}

faultline_protocol::shown_as_name!(Harm);

/// The amounts of one kind of damage without and with a change. They are means over the same seeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Effect {
    pub damage: Harm,
    /// Records, or milliseconds for `paused` and `late`.
    pub before: u64,
    pub after: u64,
}

/// A change of the scenario that at least halved some damage on every seed on which it was tried.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Remedy {
    /// `replication.factor=3`, or `acks=all and min.insync.replicas=2`
    pub change: String,
    /// The topics to which it was applied, if those are not all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    #[serde(flatten)]
    pub effect: Effect,
    pub seeds: usize,
    /// The other damage that rose.
    pub costs: Vec<Effect>,
    /// The rise of the producers' p99 latency in a run without faults.
    pub p99_rise_ms: u64,
    /// A known price that these runs need not show.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<&'static str>,
    /// The text of the changed scenario.
    #[serde(skip)]
    pub scenario: String,
}

impl Remedy {
    pub fn sentence(&self) -> String {
        let Effect { damage, before, after } = self.effect;
        let place = if self.topics.is_empty() { String::new() } else { format!(" for {}", list(&self.topics)) };
        let mut text =
            format!("{}{place}: {} (mean of {} seeds).", self.change, damage.change(before, after), self.seeds);
        let costs = Vec::from_iter(self.costs.iter().map(|cost| cost.damage.change(cost.before, cost.after)));
        if !costs.is_empty() {
            text += &format!(" In exchange, {}.", list(&costs));
        }
        match self.p99_rise_ms {
            0 if costs.is_empty() && self.caveats.is_empty() => text += " No cost was seen.",
            0 => {}
            rise => text += &format!(" Without faults, p99 rises by {rise} ms."),
        }
        self.caveats.iter().fold(text, |text, caveat| format!("{text} {caveat}"))
    }
}

/// A fault of the schedule, or a known defect that is switched on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Factor {
    Defect(&'static str),
    /// The number of the fault, from 1.
    Fault(usize),
}

/// The outcome of the search for the causes of some damage.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Causes {
    /// The damage was too rare, or the budget too small, or the trace does not link the faults that the damage needs.
    #[default]
    NotKnown,
    /// Each of these sets does the damage, and needs all of its members for that. An empty set means that the settings
    /// and the load do the damage alone.
    Sets(Vec<Vec<Factor>>),
}

/// The experiments on one kind of damage of one run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Experiment {
    pub damage: Harm,
    /// The amount in the run itself.
    pub amount: u64,
    /// The seeds on which the unchanged scenario was run, and on how many of them it did this damage.
    pub seeds: usize,
    pub recurs: usize,
    /// The damage recurs often enough to tell an effect from chance.
    pub is_testable: bool,
    pub causes: Causes,
    /// If there are several sets of causes and the budget has lasted: the damage with all factors, and with each set
    /// alone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub alone: Vec<Effect>,
    /// A workload ends or crashes a client. That is no factor, so it stays in every trial.
    pub keeps_endings: bool,
    /// The faults that the damage does not need, and that at least double it.
    pub worsened_by: Vec<Factor>,
    /// The single changes that did not halve the damage on every seed.
    pub in_vain: Vec<String>,
    /// The number of combinations and of returns to Kafka's defaults that did not either.
    pub others_in_vain: usize,
    /// The budget ended before all was tried.
    pub is_cut_short: bool,
}

impl RunReport {
    /// Adds the results of experiments. A story then has only the faults that caused its damage, where those are known.
    pub fn add_experiments(&mut self, experiments: Vec<Experiment>, remedies: Vec<Remedy>) {
        (self.experiments, self.remedies) = (experiments, remedies);
        let mut accounts = std::mem::take(&mut self.accounts);
        for account in &mut accounts {
            self.revise(&mut account.told);
            account.renew();
        }
        self.accounts = accounts;
    }

    /// Removes the faults from a story that did not cause its damage, and names a defect that did before all else.
    pub fn revise(&self, story: &mut crate::explain::Explanation) {
        let is_it = |it: &&Experiment| match it.damage {
            Harm::Rule(rule, _) if story.kind == Kind::Found(rule) || story.severity().is_some() => true,
            harm => harm.is_told_by(story.kind),
        };
        let Some(Experiment { causes: Causes::Sets(sets), worsened_by, .. }) = self.experiments.iter().find(is_it)
        else {
            return;
        };
        let is_cause =
            |index: usize| sets.iter().flatten().chain(worsened_by).any(|factor| *factor == Factor::Fault(index + 1));
        let pointed_at: Vec<usize> = story.reasons.iter().map(|reason| reason.event).collect();
        story.timeline.retain(|it| it.decisive || pointed_at.contains(&it.event) || it.fault.is_none_or(is_cause));
        let defects = sets.iter().flatten().filter_map(|factor| match factor {
            Factor::Defect(name) => Some((*name, self.settings.defects.get(*name)?)),
            Factor::Fault(_) => None,
        });
        let known = |name: &str| {
            let release =
                self.settings.release.filter(|it| Defects::of(*it).iter().any(|defect| defect.name() == name));
            release.map(|release| format!(" It is known behaviour of Kafka {release}.")).unwrap_or_default()
        };
        story.defects =
            defects.map(|(name, does)| format!("The defect {name} caused this.{} {does}", known(name))).collect();
        story.defects.dedup();
    }

    /// Says what the experiments on one kind of damage showed, with at most `remedies_max` remedies.
    pub fn tried(&self, experiment: &Experiment, remedies_max: usize) -> Vec<String> {
        let Experiment {
            damage,
            amount,
            seeds,
            recurs,
            is_testable,
            causes,
            alone,
            keeps_endings,
            worsened_by,
            in_vain,
            others_in_vain,
            is_cut_short,
        } = experiment;
        let mut head = damage.text(*amount);
        head[..1].make_ascii_uppercase();
        let more = if *is_cut_short { " `faultline explain` has a larger budget." } else { "" };
        if *seeds < 2 {
            return vec![format!("{head}. The run is too large for experiments here.{more}")];
        }
        head += &format!(". Such damage occurs on {recurs} of {seeds} seeds.");
        if !is_testable {
            let why = if recurs == seeds { "Those are too few" } else { "That is too rare" };
            return vec![format!("{head} {why} to tell a cause or a remedy from chance.{more}")];
        }
        head += &match (self.causes_text(causes, alone), keeps_endings) {
            (text, false) => format!(" {text}"),
            (text, true) => format!(
                " {} Every trial kept the ends and crashes of clients.",
                text.replace("no fault", "no [[fault]]")
            ),
        };
        if !worsened_by.is_empty() {
            head += &format!(" It is more than twice as large with {}.", self.factors_text(worsened_by));
        }
        let mut lines = vec![head];
        let remedies = Vec::from_iter(self.remedies.iter().filter(|remedy| remedy.effect.damage == *damage));
        lines.extend(remedies.iter().take(remedies_max).map(|remedy| format!("- {}", remedy.sentence())));
        let noun = if in_vain.is_empty() { "change" } else { "further change" };
        let others = (*others_in_vain > 0).then(|| count(*others_in_vain as u64, noun));
        match Vec::from_iter(in_vain.iter().cloned().chain(others)) {
            _ if !remedies.is_empty() => {}
            tried if tried.is_empty() => lines.push(format!("- No remedy is known, and no change was tried.{more}")),
            tried => lines.push(format!("- No remedy is known. Tried in vain: {}.{more}", list(&tried))),
        }
        lines
    }

    fn factors_text(&self, factors: &[Factor]) -> String {
        let name = |factor: &Factor| match factor {
            Factor::Defect(name) => format!("the defect {name}"),
            Factor::Fault(number) => {
                let fault = &self.faults[number - 1];
                format!("fault {number} ({})", format!("{} {}", fault.action, fault.target).trim_end())
            }
        };
        list(&Vec::from_iter(factors.iter().map(name)))
    }

    fn causes_text(&self, causes: &Causes, alone: &[Effect]) -> String {
        let Causes::Sets(sets) = causes else { return "The faults that it needs are not known.".to_owned() };
        let common = Vec::from_iter(sets[0].iter().copied().filter(|it| sets.iter().all(|set| set.contains(it))));
        let rest = |set: &Vec<Factor>| {
            self.factors_text(&Vec::from_iter(set.iter().copied().filter(|it| !common.contains(it))))
        };
        let amount = |nth: usize| match alone.get(nth) {
            Some(&Effect { damage, before, after }) if damage.is_time() => {
                format!(", {} of {}", seconds(after), seconds(before))
            }
            Some(Effect { before, after, .. }) => format!(", {after} of {before}"),
            None => String::new(),
        };
        let choice = sets.iter().enumerate().map(|(nth, set)| rest(set) + &amount(nth)).join("; ");
        match (sets.len(), common.is_empty()) {
            (1, true) => "It needs no fault.".to_owned(),
            (1, false) => format!("It needs {}.", self.factors_text(&common)),
            (_, true) => format!("Each of these does such damage alone: {choice}."),
            (_, false) => format!("It needs {}, and one of these: {choice}.", self.factors_text(&common)),
        }
    }

    /// The lines of all experiments.
    pub fn all_tried(&self) -> Vec<String> {
        self.experiments.iter().flat_map(|experiment| self.tried(experiment, usize::MAX)).collect()
    }
}
