//! The results of experiments on a run, and their statements. `faultline-experiment` carries the
//! experiments out.

use faultline_explain::{Explanation, Kind};
use faultline_judge::check::Anomaly;
use faultline_judge::{Class, Damage};
use faultline_protocol::defect::Defects;
use faultline_statement::{Amounts, Fact, Need, Role, Statement, Suspect};
use faultline_timeline::Figure;
use faultline_timeline::groups::LATE;
use faultline_timeline::seconds;
use faultline_timeline::writes::PAUSE_BEYOND;
use itertools::Itertools as _;
use serde::Serialize;
use serde_json::json;

use crate::{Account, Language, MirrorHarm, RunReport, TopicReport, count};

/// A kind of damage that can be measured in every run. It is serialized as its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Harm {
    /// The cases of a broken rule that have at least this
    /// [severity](faultline_judge::Ruling::severity).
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
    /// Retention deleted records. That is damage only if they were old on arrival, or a group
    /// missed them.
    Deleted,
    /// Records were harmed between two clusters.
    Across(MirrorHarm),
}

impl Harm {
    /// The kinds that count in a run with one cluster, the worst first.
    pub const ALL: [Harm; 11] = {
        use Harm::*;
        [
            Gone,
            Skipped,
            Unprocessed,
            Repeated,
            DeadLettered,
            Failed,
            Aborted,
            Reordered,
            Paused,
            Stalled,
            Late,
        ]
    };

    /// The kinds that count in this run.
    pub fn all_in(run: &RunReport) -> impl Iterator<Item = Harm> {
        MirrorHarm::ALL
            .map(Harm::Across)
            .into_iter()
            .chain(Harm::ALL)
            .filter(|harm| harm.counts_in(run))
    }

    /// After a failover, no client sees what the source has lost or has not delivered. Without the
    /// result across both clusters, the source was not read either.
    pub(crate) fn counts_in(self, run: &RunReport) -> bool {
        match self {
            Harm::Across(_) => run.has_mirror,
            Harm::Rule(_, Some(_)) => true,
            _ => !run.has_mirror || run.failover.as_ref().is_some_and(|it| it.at_ms.is_none()),
        }
    }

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
            Harm::Across(harm) => harm.figure().name(),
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
            Kind::OutOfOrder
            | Kind::Overtaken
            | Kind::Found(Damage::Anomaly(Anomaly::NonmonotonicSend)) => Harm::Reordered,
            Kind::Unavailable => Harm::Paused,
            Kind::Late => Harm::Late,
            Kind::Across(harm) => Harm::Across(harm),
            Kind::Found(rule) => Harm::Rule(rule, None),
        })
    }

    /// Whether a story of this kind tells this damage. A stall is told by the record that waited
    /// longest.
    pub fn is_told_by(self, kind: Kind) -> bool {
        match self {
            Harm::Stalled => matches!(kind, Kind::Late | Kind::Unprocessed),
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
            "rto" => Some(Harm::Across(MirrorHarm::Outage)),
            "rpo" => Some(Harm::Across(MirrorHarm::Missing)),
            _ => Harm::ALL
                .into_iter()
                .chain(MirrorHarm::ALL.map(Harm::Across))
                .find(|harm| harm.name() == metric),
        }
    }

    /// Whether its amounts are milliseconds. The others count records, or cases of a rule.
    pub fn is_time(self) -> bool {
        matches!(self, Harm::Paused | Harm::Stalled | Harm::Late | Harm::Across(MirrorHarm::Outage))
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
            Harm::Failed => run.counts.failed_or_unconfirmed(),
            Harm::Aborted => run.counts.aborted,
            Harm::Deleted => run.counts.deleted,
            Harm::Across(harm) => run.shown(harm.figure()),
            // A leader that loses records gives their offsets to later ones. That is no reordering.
            Harm::Reordered => {
                let is_retry = |it: &&faultline_judge::Finding| {
                    use faultline_judge::Cause::{NewProducerEpoch, RetryOvertaken};
                    it.rule == Anomaly::NonmonotonicSend.into()
                        && matches!(it.ruling.cause(), Some(RetryOvertaken | NewProducerEpoch))
                };
                run.shown(Figure::OutOfOrder)
                    .max(run.findings.iter().filter(is_retry).map(|it| it.count).sum())
            }
            Harm::Paused => run.unavailable_ms,
            Harm::Stalled => run.consumers.stalled().map_or(0, |stall| stall.unread_ms),
            // The time before the group's start does not count, because no remedy changes it.
            Harm::Late => {
                run.consumers.latest().map_or(0, |(_, wait)| wait.lasted.as_millis() as u64)
            }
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
            Harm::Failed => topic.counts.failed_or_unconfirmed(),
            Harm::Paused => topic.unavailable_ms.unwrap_or(0),
            Harm::Across(_)
            | Harm::Rule(..)
            | Harm::Unprocessed
            | Harm::Aborted
            | Harm::Reordered
            | Harm::Stalled
            | Harm::Late => {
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
            Harm::Across(_) => {
                Language::English.say("damage", json!({ "harm": self, "amount": amount }))
            }
            _ => format!("{} {}", count(amount, "record"), self.name()),
        }
    }

    /// Its name in statements. A loss has one name there, whichever check has found it.
    fn stated(self) -> String {
        if matches!(self, Harm::Rule(rule, _) if rule.is_loss()) { Harm::Gone } else { self }
            .name()
            .to_owned()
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

impl Effect {
    fn amounts(&self) -> Amounts {
        let Effect { damage, before, after } = *self;
        let floor = if damage == Harm::Paused { PAUSE_BEYOND } else { LATE };
        Amounts {
            harm: damage.stated(),
            before,
            after,
            floor_ms: damage.is_time().then_some(floor.as_millis() as u64),
        }
    }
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
    /// A known price that these runs need not show. Each is a name in the table of words, or a
    /// client's own note.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "in_english")]
    pub caveats: Vec<&'static str>,
    /// The text of the changed scenario.
    #[serde(skip)]
    pub scenario: String,
}

fn in_english<S: serde::Serializer>(caveats: &[&str], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(
        caveats
            .iter()
            .map(|it| Language::English.listed("caveats", it).unwrap_or((*it).to_owned())),
    )
}

impl Remedy {
    pub fn sentence(&self) -> String {
        Language::English.fact(&self.fact())
    }

    pub(crate) fn fact(&self) -> Fact {
        Fact::Remedy {
            change: self.change.clone(),
            topics: self.topics.clone(),
            gain: Box::new(self.effect.amounts()),
            seeds: self.seeds,
            costs: self.costs.iter().map(Effect::amounts).collect(),
            p99_rise: self.p99_rise_ms,
            caveats: self.caveats.iter().map(ToString::to_string).collect(),
        }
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

impl Factor {
    pub(crate) fn fault(self) -> Option<usize> {
        match self {
            Factor::Defect(_) => None,
            Factor::Fault(number) => Some(number),
        }
    }
}

/// The outcome of the search for the causes of some damage.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Causes {
    /// The damage was too rare, or the budget too small, or the trace does not link the faults that
    /// the damage needs.
    #[default]
    NotKnown,
    /// Each of these sets does the damage, and needs all of its members for that. An empty set
    /// means that the settings and the load do the damage alone.
    Sets(Vec<Vec<Factor>>),
}

/// The experiments on one kind of damage of one run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Experiment {
    pub damage: Harm,
    /// The amount in the run itself.
    pub amount: u64,
    /// The seeds on which the unchanged scenario was run, and on how many of them it did this
    /// damage.
    pub seeds: usize,
    pub recurs: usize,
    /// The damage recurs often enough to tell an effect from chance.
    pub is_testable: bool,
    pub causes: Causes,
    /// If there are several sets of causes and the budget has lasted: the damage with all factors,
    /// and with each set alone.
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
    /// Adds the results of experiments, and [revises](RunReport::revise) the stories.
    pub fn add_experiments(&mut self, experiments: Vec<Experiment>, remedies: Vec<Remedy>) {
        (self.experiments, self.remedies) = (experiments, remedies);
        for Account { mut told, .. } in std::mem::take(&mut self.accounts) {
            self.revise(&mut told);
            self.accounts.push(Account::of(told));
        }
    }

    pub(crate) fn experiment_on(&self, story: &Explanation) -> Option<&Experiment> {
        self.experiments.iter().find(|it| match it.damage {
            Harm::Rule(..) if story.severity().is_some() => true,
            harm => harm.is_told_by(story.kind),
        })
    }

    /// Names the defects that the damage of a story needs as its first causes.
    pub fn revise(&self, story: &mut Explanation) {
        let Some(Experiment { causes: Causes::Sets(sets), .. }) = self.experiment_on(story) else {
            return;
        };
        let defects =
            sets.iter().flatten().filter(|factor| factor.fault().is_none()).sorted().dedup();
        let defects = Vec::from_iter(defects.map(|factor| {
            let defect = self.suspect(*factor);
            let release = self
                .settings
                .release
                .filter(|it| Defects::of(*it).iter().any(|it| it.name() == defect.name));
            let (release, does) = (
                release.map(|it| it.to_string()),
                self.settings.defects.get(&defect.name).cloned(),
            );
            let fact = Fact::Needed {
                need: Need::Defect,
                factors: vec![defect],
                alone: None,
                release,
                does,
            };
            Statement { fact, role: Role::Cause, anchor: None }
        }));
        if !defects.is_empty() {
            story
                .statements
                .retain(|it| !matches!(it.fact, Fact::Unknown { .. } | Fact::Needed { .. }));
            let first = story.statements.partition_point(|it| it.role < Role::Cause);
            story.statements.splice(first..first, defects);
        }
    }

    /// Gives a cause to each wrong result that has none. `experiment` receives the index of a
    /// service, and returns the numbers of the faults without any one of which its result is right.
    pub fn blame_wrong_results(&mut self, experiment: impl Fn(usize) -> Vec<usize>) {
        for index in 0..self.applications.len() {
            let application = &self.applications[index];
            let is_wrong = application.results.iter().any(crate::ResultReport::is_wrong);
            let Some(mut story) = application.told.clone().filter(|it| is_wrong && !it.is_known)
            else {
                continue;
            };
            story.root = experiment(index);
            if story.root.is_empty() {
                continue;
            }
            let fact = self.needed(
                Need::All,
                &Vec::from_iter(story.root.iter().copied().map(Factor::Fault)),
                None,
            );
            story.statements.retain(|it| !matches!(it.fact, Fact::Unknown { .. }));
            let first = story.statements.partition_point(|it| it.role < Role::Cause);
            story.statements.insert(first, Statement { fact, role: Role::Cause, anchor: None });
            self.applications[index].tell(story);
        }
    }

    fn suspect(&self, factor: Factor) -> Suspect {
        let name = match factor {
            Factor::Defect(name) => name.to_owned(),
            Factor::Fault(number) => {
                let fault = &self.faults[number - 1];
                format!("{} {}", fault.action, fault.target).trim_end().to_owned()
            }
        };
        Suspect { fault: factor.fault(), name }
    }

    fn needed(&self, need: Need, factors: &[Factor], alone: Option<&Effect>) -> Fact {
        let factors = factors.iter().map(|factor| self.suspect(*factor)).collect();
        Fact::Needed { need, factors, alone: alone.map(Effect::amounts), release: None, does: None }
    }

    /// States the faults and defects that do the damage.
    pub(crate) fn needs(&self, Experiment { causes, alone, .. }: &Experiment) -> Vec<Fact> {
        let Causes::Sets(sets) = causes else {
            return vec![self.needed(Need::NotKnown, &[], None)];
        };
        let need = |set: &[Factor]| match (set, sets.len()) {
            ([], _) => Need::Nothing,
            (_, 1) => Need::All,
            _ => Need::Enough,
        };
        sets.iter()
            .enumerate()
            .map(|(nth, set)| self.needed(need(set), set, alone.get(nth)))
            .collect()
    }

    /// States how often the damage recurs, and its causes.
    pub(crate) fn cause_facts(&self, experiment: &Experiment) -> Vec<Fact> {
        let Experiment { damage, amount, seeds, recurs, is_testable, ref worsened_by, .. } =
            *experiment;
        let (harm, keeps_endings) = (damage.stated(), is_testable && experiment.keeps_endings);
        let is_cut_short = experiment.is_cut_short && !is_testable;
        let mut facts = vec![Fact::Recurs {
            harm,
            amount,
            seeds,
            recurs,
            is_testable,
            keeps_endings,
            is_cut_short,
        }];
        if is_testable {
            facts.extend(self.needs(experiment));
            facts.extend(
                (!worsened_by.is_empty()).then(|| self.needed(Need::Worsens, worsened_by, None)),
            );
        }
        facts
    }

    pub(crate) fn remedies_of(&self, experiment: &Experiment) -> impl Iterator<Item = &Remedy> {
        self.remedies.iter().filter(|remedy| remedy.effect.damage == experiment.damage)
    }

    /// States the remedies, the best first, or else that none is known.
    pub(crate) fn remedy_facts(&self, experiment: &Experiment) -> Vec<Fact> {
        let Experiment { ref in_vain, others_in_vain: others, is_cut_short, .. } = *experiment;
        match Vec::from_iter(self.remedies_of(experiment).map(Remedy::fact)) {
            none if none.is_empty() => {
                vec![Fact::NoRemedy { tried: in_vain.clone(), others, is_cut_short }]
            }
            remedies => remedies,
        }
    }

    /// Says what the experiments showed. Each kind of damage has a paragraph, and each of its
    /// remedies an item.
    pub fn tried(&self, language: Language) -> Vec<String> {
        let mut lines = Vec::new();
        for experiment in &self.experiments {
            lines
                .push(language.paragraph(
                    self.cause_facts(experiment).iter().map(|fact| language.fact(fact)),
                ));
            if experiment.is_testable {
                lines.extend(
                    self.remedy_facts(experiment)
                        .iter()
                        .map(|fact| format!("- {}", language.fact(fact))),
                );
            }
        }
        lines
    }

    /// The same in English.
    pub fn all_tried(&self) -> Vec<String> {
        self.tried(Language::English)
    }
}
