//! The results of experiments on a run, and their statements. `faultline-experiment` carries the
//! experiments out.

use faultline_explanation::{Explanation, Harm};
use faultline_protocol::defect::Defect;
use faultline_statement::{Amounts, Fact, Need, Role, Statement, Suspect, Verdict};
use faultline_world::name::Name;
use itertools::Itertools as _;
use serde::Serialize;

use crate::{CheckedRun, ExpectationReport, Language, Metric, Mode, Occurrence, Text};

/// The amounts of one kind of harm without and with a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Effect {
    pub harm: Harm,
    /// Records, or milliseconds if the harm [is a time](Harm::is_time).
    pub before: u64,
    pub after: u64,
}

/// What a change has to reach on every seed, so that it is a fix.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct Goal {
    /// The metric in question. Its amount is zero while it keeps its limit, if it has one.
    pub harm: Harm,
    /// The file fails, and has to pass. Otherwise it demonstrates harm or expects nothing, and only
    /// the amount of `metric` has to be zero.
    pub must_pass: bool,
}

/// One change that was tried. Its trials have ended at the first seed that missed the goal, unless
/// it is the closest change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct TriedChange {
    /// `replication-factor=3`, or `acks=all and min.insync.replicas=2`
    pub change: Text,
    /// The worst value of the metric in question, or `None` if some seed could not measure it.
    pub worst: Option<u64>,
    pub seeds: usize,
    /// The seeds on which it reached the goal.
    pub passed: usize,
    /// The run that has checked the trials on a small copy.
    pub full_size: Option<FullSizeRun>,
    /// It has ended the harm in question, and this other expectation has rejected it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<String>,
    /// It has had an effect, or there was a reason to expect one.
    #[serde(skip)]
    pub is_of_interest: bool,
}

/// The result of a change on the seed of the run, with the file's own load.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct FullSizeRun {
    pub value: Option<u64>,
    pub has_passed: bool,
}

/// The best change that was tried.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Fix {
    pub kind: FixKind,
    #[serde(flatten)]
    pub tried: TriedChange,
    /// The arguments for `--set`, or `None` if the change needs an edit of the file.
    pub set: Option<Vec<String>>,
    /// The label of the changed variant, if `set` leaves others beside it.
    pub variant: Option<String>,
    /// The same change for those who have to apply it.
    pub steps: Vec<Step>,
    /// The worst miss of an expectation that remains.
    pub unmet: Option<ExpectationReport>,
    /// The other harm that rose, each on the seed with its median rise.
    pub costs: Vec<Effect>,
    #[serde(flatten)]
    pub calm: CalmPrice,
    /// It misses the goal if the faults last three times as long.
    pub needs_short_faults: bool,
    /// A known price that these runs need not show. Each is a name in the table of words, or a
    /// client's own note.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "in_english")]
    pub caveats: Vec<&'static str>,
    /// It is `None` if Apache Kafka cannot confirm the change.
    #[serde(skip)]
    pub confirmation: Option<Confirmation>,
    /// The text of the changed file, with only the variant of the run.
    #[serde(skip)]
    pub scenario: String,
    /// The run of that file with the same seed and the full load, if there was one.
    #[serde(skip)]
    pub run: Option<Box<CheckedRun>>,
}

/// One change for all failures that a search has found and could fix. Its fields are as in a
/// [`Fix`].
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct SettingsList {
    pub change: Text,
    pub set: Option<Vec<String>>,
    pub variant: Option<String>,
    pub steps: Vec<Step>,
    #[serde(flatten)]
    pub calm: CalmPrice,
    pub needs_short_faults: bool,
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "in_english")]
    pub caveats: Vec<&'static str>,
    /// It plays the first failure that had a search of its own.
    #[serde(skip)]
    pub confirmation: Option<Confirmation>,
    #[serde(skip)]
    pub scenario: String,
}

/// One thing that one owner has to change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Step {
    pub owner: Owner,
    /// `socket.timeout.ms=5000` as its owner spells it, or an action in words.
    pub change: Text,
    /// The old value in the same spelling, if it is known.
    pub before: Option<String>,
    /// The command that makes the change, or the line for a file or for an application's source.
    pub line: Option<String>,
    /// The expectations that fail without it, or else the metric of the harm. A precaution has
    /// none.
    pub limits: Vec<String>,
}

/// Who has to apply a change. A `library` is a value of `client` in a scenario.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Owner {
    Operator,
    /// These two change machines, such as their number.
    Controllers,
    Brokers,
    /// The levels of the cluster's features.
    Features,
    /// The servers read these three at their next start.
    ServerFiles,
    ControllerFiles,
    BrokerFiles,
    /// The value that the cluster stores for all brokers.
    ClusterDefault,
    Topic {
        name: String,
    },
    /// The settings that the cluster stores for a group.
    GroupOnBrokers {
        name: String,
    },
    Producers {
        topic: String,
        library: &'static str,
    },
    Group {
        name: String,
        library: &'static str,
    },
    /// The producer with which the members of a group write their output.
    ProducerOfGroup {
        name: String,
        library: &'static str,
    },
    /// Consumers without a group.
    Consumers {
        topic: String,
        library: &'static str,
    },
    Mirror,
    /// The brokers of a mirror's target.
    TargetBrokers,
}

/// The price of a change in runs without faults.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct CalmPrice {
    /// The rise of the producers' median latency.
    pub latency_rise_ms: u64,
    /// The metrics that are worse.
    #[serde(rename = "costs_without_faults")]
    pub shifts: Vec<Shift>,
    /// An expectation that only the unchanged scenario meets.
    #[serde(rename = "broken_without_faults")]
    pub broken: Option<ExpectationReport>,
}

/// The values of a metric without and with a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Shift {
    #[serde(serialize_with = "by_name")]
    pub metric: Metric,
    pub before: u64,
    pub after: u64,
    /// Only the second value counts as harm.
    pub is_new_harm: bool,
}

fn by_name<S: serde::Serializer>(metric: &Metric, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(metric.name())
}

impl CalmPrice {
    /// Whether the change breaks a limit, or brings a harm that was absent.
    pub fn is_trade(&self) -> bool {
        self.broken.is_some() || self.shifts.iter().any(|shift| shift.is_new_harm)
    }

    /// Keeps only what the price on an `other` seed has too.
    pub fn keep_common(&mut self, other: &CalmPrice) {
        self.latency_rise_ms = self.latency_rise_ms.min(other.latency_rise_ms);
        if other.broken.is_none() {
            self.broken = None;
        }

        self.shifts.retain_mut(|own| {
            let same = other.shifts.iter().find(|it| it.metric == own.metric);
            own.is_new_harm &= same.is_some_and(|it| it.is_new_harm);
            same.is_some()
        });
    }

    /// Adds the price of a change that was made after this one.
    pub fn add(&mut self, later: CalmPrice) {
        self.latency_rise_ms += later.latency_rise_ms;
        self.shifts.retain(|own| later.shifts.iter().all(|it| it.metric != own.metric));
        self.shifts.extend(later.shifts);
        self.broken = later.broken.or(self.broken.take());
    }
}

/// The texts of two scenarios that Apache Kafka can play. The first passes only if it has the harm,
/// and the second only if a change has ended it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirmation {
    pub before: String,
    pub after: String,
}

/// The best kind comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FixKind {
    /// It reaches the goal on every seed.
    Fix,
    /// It does too, but it weakens a guarantee, lowers the load, harms other records, or does harm
    /// without any fault.
    Trade,
    /// No change reaches the goal, and this one lowers the metric on every seed.
    Closest,
}

fn in_english<S: serde::Serializer>(caveats: &[&str], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(
        caveats.iter().map(|caveat| {
            Language::English.listed("caveats", caveat).unwrap_or((*caveat).to_owned())
        }),
    )
}

/// The copy of a large scenario on which its experiments have run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct SmallCopy {
    /// The number of records that its run has sent.
    pub records: u64,
    /// It has the harm in question. Otherwise only the run at full size shows that a change helps.
    pub shows_harm: bool,
    /// Each has the size and the processing time of all those that it stands for.
    pub is_weighted: bool,
    /// The last value of the metric in question that is no harm there, if that metric has a limit.
    pub limit: Option<u64>,
    /// The text of its file.
    #[serde(skip)]
    pub scenario: String,
}

/// Something that an experiment can leave out of a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Factor {
    Defect(&'static str),
    /// The number of the fault, from 1.
    Fault(usize),
    /// The scenario ends or crashes this client.
    End(Name),
    /// This member starts after time zero.
    Start(Name),
}

impl Factor {
    pub fn fault(self) -> Option<usize> {
        if let Factor::Fault(number) = self { Some(number) } else { None }
    }
}

/// The outcome of the search for the causes of some harm.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Causes {
    /// The harm was too rare, or the budget too small.
    #[default]
    NotKnown,
    /// Each of these sets does the harm, and needs all of its members for that. An empty set
    /// means that the settings and the load do the harm alone.
    Sets(Vec<Vec<Factor>>),
}

/// The experiments on the metric in question.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Experiment {
    /// The harm and the mode that lead the answer.
    pub harm: Harm,
    pub mode: Option<Mode>,
    /// The amount of that harm in the run itself.
    pub amount: u64,
    pub goal: Goal,
    /// If there is one, all further fields are about it.
    pub small_copy: Option<SmallCopy>,
    /// The seeds on which the unchanged scenario was run, and on how many of them the metric was
    /// beyond its limit.
    pub seeds: usize,
    pub recurs: usize,
    /// The harm recurs often enough to tell an effect from chance.
    pub is_testable: bool,
    pub causes: Causes,
    /// The faults that the harm does not need, and that at least double it.
    pub worsened_by: Vec<Factor>,
    /// The metric on the seed of the run, with all factors and without those that only enlarge it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enlarged: Option<Effect>,
    /// The best is first.
    pub trials: Vec<TriedChange>,
    /// It is `None` if the experiments have reached their end.
    pub stopped_by: Option<Limit>,
}

/// The reason why experiments have ended early.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Limit {
    Budget,
    /// No command has a larger budget.
    LargestBudget,
    Interrupt,
}

impl CheckedRun {
    /// Adds the results of experiments. They do not change what the answer is about.
    pub fn add_experiment(&mut self, experiment: Experiment, fix: Option<Fix>) {
        self.experiment = Some(experiment);
        self.fix = fix;

        let mut modes = std::mem::take(&mut self.modes);
        for occurrence in &mut modes {
            if let Some(Experiment { causes: Causes::Sets(sets), .. }) =
                self.experiment_for(occurrence)
            {
                let factors = || sets.iter().flatten();
                let is_defect = |factor: &Factor| matches!(factor, Factor::Defect(_));
                let faults = factors().filter_map(|factor| factor.fault());
                occurrence.without_faults = Some(sets.iter().any(|set| set.iter().all(is_defect)));
                occurrence.needs = Some(faults.sorted().dedup().collect());
                if occurrence.mode == Some(Mode::Bug)
                    && let Some(Factor::Defect(name)) = factors().next()
                {
                    (*name).clone_into(&mut occurrence.name);
                }
            }
            if let Some(explanation) = &mut occurrence.explanation {
                self.revise(explanation);
            }
        }
        self.modes = modes;
        self.sort_modes();
    }

    /// Gives the wrong result of a service the explanation that experiments have chosen. Its first
    /// cause is the faults with the `needed` numbers.
    pub fn add_cause_of_result(
        &mut self,
        service: usize,
        mut explanation: Explanation,
        needed: Vec<usize>,
    ) {
        if !needed.is_empty() {
            let factors = needed.iter().copied().map(Factor::Fault).collect_vec();
            let fact = self.needed(Need::All, &factors, None);
            explanation.statements.retain(|statement| !matches!(statement.fact, Fact::Unknown));
            let first =
                explanation.statements.partition_point(|statement| statement.role < Role::Cause);
            explanation
                .statements
                .insert(first, Statement { fact, role: Role::Cause, anchor: None });
        }

        explanation.root = needed;
        self.applications[service].told = Some(explanation);
    }

    pub fn experiment_for(&self, occurrence: &Occurrence) -> Option<&Experiment> {
        self.experiment.as_ref().filter(|experiment| {
            (experiment.harm, experiment.mode) == (occurrence.harm, occurrence.mode)
        })
    }

    /// The statements of all explanations, and then those of the experiments.
    pub fn statements(&self) -> Vec<Statement> {
        let tried = self.experiment.iter().flat_map(|experiment| self.cause_facts(experiment));
        let told =
            self.all_explanations().flat_map(|explanation| explanation.statements.iter().cloned());
        told.chain(tried.map(|fact| Statement { fact, role: Role::Note, anchor: None })).collect()
    }

    /// States the faults that a mode needs. Without experiments, its explanation can only name
    /// some.
    pub fn needs_of(
        &self,
        mode: Option<&Occurrence>,
        explanation: Option<&Explanation>,
    ) -> Vec<Fact> {
        let named = explanation
            .iter()
            .flat_map(|explanation| &explanation.root)
            .copied()
            .map(Factor::Fault)
            .collect_vec();
        let is_bug = explanation.is_some_and(|explanation| explanation.mode == Some(Mode::Bug));
        let defects = self.checks.defects_reached.iter().copied().map(Factor::Defect).collect_vec();
        let mut statements = explanation.iter().flat_map(|explanation| &explanation.statements);
        let is_told =
            statements.any(|told| matches!(told.fact, Fact::Needed { need: Need::All, .. }));

        match mode.and_then(|mode| self.experiment_for(mode)) {
            Some(experiment) if experiment.causes != Causes::NotKnown => self.needs(experiment),
            _ if is_told => Vec::new(),
            _ if is_bug && !defects.is_empty() => vec![self.needed(Need::Reached, &defects, None)],
            _ if named.is_empty() => Vec::new(),
            _ => vec![self.needed(Need::Named, &named, None)],
        }
    }

    /// Names the defects that the harm of an explanation needs as its first causes.
    pub fn revise(&self, explanation: &mut Explanation) {
        let is_own = |experiment: &&Experiment| {
            experiment.mode == explanation.mode
                && (explanation.severity().is_some()
                    || Some(experiment.harm) == explanation.counted_as())
        };
        let Some(Experiment { causes: Causes::Sets(sets), .. }) =
            self.experiment.as_ref().filter(is_own)
        else {
            return;
        };

        let needed = Defect::ALL
            .iter()
            .filter(|defect| sets.iter().flatten().contains(&Factor::Defect(defect.name())));
        let facts = needed.flat_map(|defect| self.defect_facts(*defect));
        let causes =
            Vec::from_iter(facts.map(|fact| Statement { fact, role: Role::Cause, anchor: None }));
        if causes.is_empty() {
            return;
        }

        explanation.statements.retain(|statement| {
            !matches!(
                statement.fact,
                Fact::Unknown | Fact::Needed { .. } | Fact::Ruled { allowed_by: None, .. }
            )
        });
        let first =
            explanation.statements.partition_point(|statement| statement.role < Role::Cause);
        explanation.statements.splice(first..first, causes);
    }

    /// States that harm needs this defect, and that it is a known one if a release has it.
    fn defect_facts(&self, defect: Defect) -> Vec<Fact> {
        let is_released = defect.releases().any();
        let needed = Fact::Needed {
            need: Need::Defect,
            factors: vec![self.suspect(Factor::Defect(defect.name()))],
            alone: None,
            release: if is_released { Some(defect.releases().to_string()) } else { None },
            does: Some(defect.sentence().to_owned()),
        };
        if !is_released {
            return vec![needed];
        }

        // The checker has ruled it a bug, because it does not know which defects are on.
        let help = Some(format!("faultline help {}", defect.name()));
        let ruled =
            Fact::Ruled { verdict: Verdict::KnownDefect, allowed_by: None, help, release: None };
        vec![needed, ruled]
    }

    fn suspect(&self, factor: Factor) -> Suspect {
        let fault = factor.fault().map(|number| &self.faults[number - 1]);
        let (kind, name) = match factor {
            Factor::Defect(name) => ("defect", Some(name.to_owned())),
            Factor::End(client) if self.settings.crashing_members.contains(client.as_str()) => {
                ("crash", Some(client.to_string()))
            }
            Factor::End(client) => ("end", Some(client.to_string())),
            Factor::Start(client) => ("start", Some(client.to_string())),
            Factor::Fault(_) => ("fault", None),
        };

        Suspect {
            fault: factor.fault(),
            action: fault.map(|fault| faultline_explanation::faults::fields(&fault.pinned)),
            name,
            at_ms: fault.and_then(|fault| fault.at_ms),
            kind: kind.to_owned(),
        }
    }

    pub fn needed(&self, need: Need, factors: &[Factor], alone: Option<&Effect>) -> Fact {
        let mut factors = Vec::from_iter(factors.iter().map(|factor| self.suspect(*factor)));
        // A fault that only enlarges the harm is named briefly.
        if need == Need::Worsens {
            for factor in &mut factors {
                factor.at_ms = None;
            }
        }

        let amounts = |it: &Effect| Amounts {
            before: it.before,
            after: it.after,
            is_time: it.harm.is_time(),
        };
        Fact::Needed { need, factors, alone: alone.map(amounts), release: None, does: None }
    }

    /// States the factors that do the harm, and those that enlarge it.
    fn needs(&self, experiment: &Experiment) -> Vec<Fact> {
        let Experiment { causes, worsened_by, enlarged, .. } = experiment;
        let Causes::Sets(sets) = causes else {
            return vec![self.needed(Need::NotKnown, &[], None)];
        };

        let mut facts = match &sets[..] {
            [set] => {
                vec![self.needed(if set.is_empty() { Need::Nothing } else { Need::All }, set, None)]
            }
            _ if sets.iter().all(|set| set.len() == 1) => {
                vec![self.needed(Need::Either, &sets.concat(), None)]
            }
            _ => sets.iter().map(|set| self.needed(Need::Enough, set, None)).collect(),
        };
        if !worsened_by.is_empty() {
            facts.push(self.needed(Need::Worsens, worsened_by, enlarged.as_ref()));
        }
        facts
    }

    /// States how often the harm recurs, and its causes.
    pub fn cause_facts(&self, experiment: &Experiment) -> Vec<Fact> {
        let Experiment { harm, amount, seeds, recurs, is_testable, .. } = *experiment;
        let harm = harm.stated().to_owned();
        let recurs = Fact::Recurs { harm, amount, seeds, recurs, is_testable };
        [vec![recurs], if is_testable { self.needs(experiment) } else { Vec::new() }].concat()
    }
}
