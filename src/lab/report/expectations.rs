//! Judges the lines of `[expect]`. Each is met, has failed, or could not be checked, and only the
//! first of these passes.

use std::fmt;

use faultline_judge::Damage;
use faultline_judge::check::Anomaly;
use faultline_scenario::{Expectation, MetricKind, Scenario, Side, metric};
use faultline_timeline::{Figure, seconds};
use serde::Serialize;
use serde::ser::SerializeStruct as _;

use crate::{Harm, RunReport, Verdict, count};

/// The result of all expectations of a run, a topic or a scenario. It is serialized under the names
/// that the key `claim` has always had.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expectations {
    /// `[expect]` says nothing.
    None,
    #[serde(rename = "holds")]
    Met,
    /// Those that could be checked are met, and others could not be checked.
    PartlyChecked,
    /// The run did not happen as written, or it could check none.
    Unchecked,
    #[serde(rename = "refuted")]
    Failed,
}

impl Expectations {
    /// The cell of a table.
    pub fn text(self) -> &'static str {
        match self {
            Expectations::None => "none",
            Expectations::Met => "met",
            Expectations::PartlyChecked | Expectations::Unchecked => "unchecked",
            Expectations::Failed => "failed",
        }
    }

    /// The result for all runs of a scenario.
    pub fn of(runs: &[RunReport]) -> Expectations {
        use Expectations::*;
        let has = |result| runs.iter().any(|run| run.result_of_expectations() == result);
        match (has(Met), has(PartlyChecked), has(Unchecked)) {
            _ if has(Failed) => Failed,
            (true, false, false) => Met,
            (false, false, true) => Unchecked,
            (false, false, false) => None,
            _ => PartlyChecked,
        }
    }

    /// The end of a sentence about a scenario.
    pub(crate) fn sentence(self) -> &'static str {
        match self {
            Expectations::None => "nothing was expected, because [expect] is empty",
            Expectations::Met => "all expectations are met",
            Expectations::PartlyChecked => "some expectations could not be checked",
            Expectations::Unchecked => "no expectation could be checked",
            Expectations::Failed => "an expectation failed",
        }
    }
}

/// The result of one expectation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Check {
    Met,
    Failed,
    Unchecked(Obstacle),
}

/// JSON has the two flags `passed` and `checked`.
impl Serialize for Check {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut flags = serializer.serialize_struct("Check", 2)?;
        flags.serialize_field("passed", &(*self == Check::Met))?;
        flags.serialize_field("checked", &!matches!(self, Check::Unchecked(_)))?;
        flags.end()
    }
}

/// The reason why an expectation could not be checked. It prints as a clause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Obstacle {
    NothingSent,
    NothingAcknowledged,
    NoProducerWaits,
    NoGroup,
    NoCommit,
    NoRecovery,
    /// So many records may or may not be lost, or have had a duplicate.
    Unreadable(u64),
    FaultsTooLate,
    /// The history has no polls of share consumers.
    ShareGroupUnseen,
    NotMeasured,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Obstacle::NothingSent => "nothing was sent",
            Obstacle::NothingAcknowledged => "no record was acknowledged",
            Obstacle::NoProducerWaits => "no producer waits for acknowledgements",
            Obstacle::NoGroup => "no group reads these records",
            Obstacle::NoCommit => {
                "a group has not committed what it processed, or is a share group"
            }
            Obstacle::NoRecovery => "a group never continued on the target",
            Obstacle::Unreadable(records) => {
                return write!(f, "{} could not be read", count(*records, "record"));
            }
            Obstacle::FaultsTooLate => "every fault began after all work had ended",
            Obstacle::ShareGroupUnseen => "the checks on polls do not see share consumers",
            Obstacle::NotMeasured => "nothing in this run shows it",
        })
    }
}

/// One line of `[expect]`, judged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ExpectationReport {
    pub metric: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// `source` or `target`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<&'static str>,
    /// The metric, unless it is the name of a check.
    #[serde(skip)]
    pub figure: Option<Figure>,
    /// The violation or anomaly that the metric counts, if it does so for the whole run.
    #[serde(skip)]
    pub damage: Option<Damage>,
    /// `> 0`
    pub expected: String,
    /// It is zero if the metric was not measured.
    pub actual: u64,
    /// The number of records that an expectation of `distinct` misses.
    #[serde(skip)]
    pub missing: u64,
    #[serde(flatten)]
    pub check: Check,
    /// A value of zero does not meet this expectation.
    #[serde(skip)]
    pub is_positive: bool,
}

impl ExpectationReport {
    pub(crate) fn of(expectation: &Expectation, run: &RunReport) -> ExpectationReport {
        let Expectation { ref topic, cluster, compare, value, .. } = *expectation;
        let metric = metric(&expectation.metric).expect("the reader knows every metric");
        let figure = metric.name.parse::<Figure>().ok();
        let is_on_target = cluster.map_or(run.has_failed_over(), |side| side == Side::Target);
        let measure = |figure: Figure| match topic {
            Some(topic) => run.topics.get(topic)?.figure(figure),
            None if is_on_target => run.failover.as_ref()?.figure(figure),
            None => run.figure_of_source(figure),
        };
        let measured = figure.map_or_else(|| run.measured(metric.name), measure);
        // Only a read shows that a record is in the log twice.
        let own = topic.as_ref().and_then(|topic| run.topics.get(topic));
        let counts = own.map_or(run.counts, |topic| topic.counts);
        let unreadable = match figure.filter(|_| !is_on_target) {
            Some(Figure::Lost) => counts.unreadable,
            Some(Figure::Duplicated | Figure::Repeated) => {
                counts.unreadable + counts.deleted_unread
            }
            _ => 0,
        };
        let check = match measured {
            None => Check::Unchecked(run.obstacle_to(figure, topic.as_deref())),
            Some(actual) => {
                let holds = compare.holds(actual, value);
                if (actual..=actual + unreadable).any(|it| compare.holds(it, value) != holds) {
                    Check::Unchecked(Obstacle::Unreadable(unreadable))
                } else if !holds {
                    Check::Failed
                } else if Anomaly::named(metric.name).is_some_and(Anomaly::is_about_polls)
                    && run.figure(Figure::Exhausted).is_some()
                    && !compare.holds(u64::MAX, value)
                {
                    Check::Unchecked(Obstacle::ShareGroupUnseen)
                } else if run.are_faults_too_late && figure.is_some_and(|it| run.is_of_service(it))
                {
                    Check::Unchecked(Obstacle::FaultsTooLate)
                } else {
                    Check::Met
                }
            }
        };
        let duplicates = (figure == Some(Figure::Duplicated) && !is_on_target)
            .then_some(Damage::Anomaly(Anomaly::Duplicate));
        let actual = measured.unwrap_or(0);
        let is_short = figure == Some(Figure::Distinct) && check == Check::Failed;
        ExpectationReport {
            metric: metric.name,
            topic: topic.clone(),
            cluster: cluster.map(Side::name),
            figure,
            // An expectation about one topic must not excuse a bug in another.
            damage: Damage::named(metric.name).or(duplicates).filter(|_| topic.is_none()),
            expected: format!("{compare} {}", metric.format_value(value)),
            actual,
            missing: if is_short { value.saturating_sub(actual) } else { 0 },
            check,
            is_positive: !compare.holds(0, value),
        }
    }

    /// Whether the run contradicts it. One that could not be checked has not failed.
    pub fn has_failed(&self) -> bool {
        self.check == Check::Failed
    }

    pub fn is_checked(&self) -> bool {
        !matches!(self.check, Check::Unchecked(_))
    }

    /// `lost`, or `lost in topic payments`
    pub(crate) fn subject(&self) -> String {
        let mut text = self.metric.to_owned();
        text.extend(self.topic.as_ref().map(|topic| format!(" in topic {topic}")));
        text.extend(self.cluster.map(|cluster| format!(" on the {cluster}")));
        text
    }

    /// The actual value in the unit of the tables.
    pub(crate) fn found(&self) -> String {
        let is_time = metric(self.metric).is_some_and(|metric| metric.kind == MetricKind::Millis);
        if is_time { seconds(self.actual) } else { self.actual.to_string() }
    }

    /// Says why it does not pass, if it does not.
    pub(crate) fn problem(&self) -> Option<String> {
        let (subject, expected) = (self.subject(), &self.expected);
        match self.check {
            Check::Met => None,
            Check::Failed => {
                Some(format!("expected {subject} {expected}, but the run has {}", self.found()))
            }
            Check::Unchecked(obstacle) => {
                Some(format!("{subject} {expected} was not checked, because {obstacle}"))
            }
        }
    }
}

impl RunReport {
    pub fn result_of_expectations(&self) -> Expectations {
        self.result_of(self.expectations.iter(), self.not_observed.len())
    }

    /// The result of the expectations that name this topic.
    pub fn result_in_topic(&self, topic: &str) -> Expectations {
        self.result_of(self.expectations.iter().filter(|of| of.topic.as_deref() == Some(topic)), 0)
    }

    pub(crate) fn has_failed_in(&self, topic: &str) -> bool {
        self.result_in_topic(topic) == Expectations::Failed
    }

    /// The first kind of harm of which the run has more than was expected.
    pub fn unexpected_harm(&self) -> Option<Harm> {
        let failed = self.expectations.iter().filter(|of| of.has_failed() && !of.is_positive);
        failed.filter_map(|of| self.harm_counted_by(of)).next()
    }

    pub(crate) fn harm_counted_by(&self, expectation: &ExpectationReport) -> Option<Harm> {
        let is_on_target = match expectation.cluster {
            Some(cluster) => cluster == Side::Target.name(),
            None => self.has_failed_over(),
        };
        let harm = match expectation.figure {
            None => Harm::Rule(Damage::named(expectation.metric)?, None),
            Some(Figure::Repeated) if self.duplicated() == 0 => Harm::Reprocessed,
            Some(Figure::Repeated) => Harm::Duplicated,
            Some(figure) => Harm::of(figure)?,
        };
        Some(match harm.counted_as() {
            Harm::MirrorMissing if self.has_failed_over() => Harm::Lost,
            Harm::Lost if is_on_target && !self.has_failed_over() => Harm::MirrorMissing,
            Harm::Duplicated if is_on_target => Harm::MirrorDuplicated,
            // What the source did after its clients had left has harmed nobody.
            _ if expectation.cluster.is_some() && self.has_failed_over() && !is_on_target => {
                return None;
            }
            harm => harm,
        })
    }

    /// Says what to change if an expectation could not be checked.
    pub(crate) fn advice_on_unchecked(&self, scenario: &Scenario) -> Option<String> {
        let obstacle = self.expectations.iter().find_map(|of| match of.check {
            Check::Unchecked(obstacle) => Some(obstacle),
            Check::Met | Check::Failed => None,
        })?;
        let labels = scenario.variants.iter().map(|variant| variant.label());
        let leave_out = match labels.rev().find(|label| *label != self.label) {
            Some(other) => format!(
                "to leave this variant out, select only others in [expect], as in \"{other}\" = \
                 {{ … }}"
            ),
            None => "to leave this check out, remove it from [expect]".to_owned(),
        };
        Some(match obstacle {
            Obstacle::FaultsTooLate => {
                format!("let a fault begin earlier, or send more records. Or {leave_out}")
            }
            _ => leave_out,
        })
    }

    fn obstacle_to(&self, figure: Option<Figure>, topic: Option<&str>) -> Obstacle {
        let own = topic.and_then(|topic| self.topics.get(topic));
        let counts = own.map_or(self.counts, |topic| topic.counts);
        let has_group = own.map_or(self.groups.is_some(), |topic| topic.processed.is_some());
        match figure {
            Some(Figure::Rto) if self.has_failed_over() && has_group => Obstacle::NoRecovery,
            Some(Figure::Rto) => Obstacle::NotMeasured,
            Some(Figure::Lost) if counts.sent == 0 => Obstacle::NothingSent,
            Some(Figure::WriteOutage) => Obstacle::NoProducerWaits,
            Some(Figure::Latency) | None if counts.acked == 0 => Obstacle::NothingAcknowledged,
            Some(
                Figure::CommittedLag
                | Figure::FinalLag
                | Figure::CommitOutage
                | Figure::FailedCommits,
            ) if has_group => Obstacle::NoCommit,
            Some(Figure::ReadDelay) => Obstacle::NotMeasured,
            Some(figure) if figure.is_of_service() && !has_group => Obstacle::NoGroup,
            _ => Obstacle::NotMeasured,
        }
    }

    /// Without a group, only the log can repeat or reorder records.
    fn is_of_service(&self, figure: Figure) -> bool {
        figure.is_of_service()
            && (self.groups.is_some() || !matches!(figure, Figure::Repeated | Figure::Reordered))
    }

    fn result_of<'a>(
        &self,
        judged: impl Iterator<Item = &'a ExpectationReport> + Clone,
        hidden: usize,
    ) -> Expectations {
        // Harm that was expected and did not come fails nothing if its fault did not come either.
        if judged.clone().any(|of| of.has_failed() && (!of.is_positive || self.is_as_written())) {
            return Expectations::Failed;
        }
        match (judged.clone().filter(|of| of.is_checked()).count(), judged.count() + hidden) {
            _ if !self.is_as_written() => Expectations::Unchecked,
            (_, 0) => Expectations::None,
            (0, _) => Expectations::Unchecked,
            (checked, all) if checked < all => Expectations::PartlyChecked,
            _ => Expectations::Met,
        }
    }

    /// Whether the run reached its end, and every fault took effect.
    pub(crate) fn is_as_written(&self) -> bool {
        self.verdict < Verdict::Unfinished
            && self.faults.iter().all(|of| of.at_ms.is_some() && of.refused.is_none())
    }

    /// The metrics of `[expect]` that this run could not check.
    pub(crate) fn unchecked(&self) -> Vec<String> {
        let unchecked = self.expectations.iter().filter(|of| !of.is_checked());
        unchecked.map(ExpectationReport::subject).chain(self.not_observed.iter().cloned()).collect()
    }
}
