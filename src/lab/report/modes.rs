//! Divides the harm of a run among its failure modes, and gives each of them a story.

use std::cmp::Reverse;

use faultline_explain::{Explanation, Run};
use faultline_judge::Rule;
use faultline_judge::check::Anomaly;
use faultline_protocol::topic_of;
use faultline_scenario::Variant;
use faultline_statement::Mode;
use faultline_timeline::Figure;
use faultline_timeline::writes::OUTAGE_BEYOND;
use indexmap::IndexMap;
use itertools::Itertools as _;
use serde::Serialize;

use crate::story::Worded;
use crate::{Account, Harm, Harmed, Language, RunReport};

/// The name of the harm that has no mode.
const NOT_KNOWN: &str = "not-known";

/// The part of one harm that has one failure mode.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Occurrence {
    /// The name of the mode. A bug that needs a switch of `defects` has the name of that.
    #[serde(rename = "mode")]
    pub name: String,
    /// `None` if no mode fits.
    #[serde(skip)]
    pub mode: Option<Mode>,
    pub harm: Harm,
    /// Milliseconds if the harm [is a time](Harm::is_time), and otherwise records or cases.
    pub amount: u64,
    /// It also occurs without any fault, end of a client or late start. Only experiments fill in
    /// this and the next field.
    pub without_faults: Option<bool>,
    /// The faults that it needs, counted from 1. If several sets are each enough, it has all.
    pub needs: Option<Vec<usize>>,
    #[serde(skip)]
    pub story: Option<Explanation>,
}

impl Occurrence {
    fn new(harm: Harm, mode: Option<Mode>, amount: u64, story: Option<Explanation>) -> Occurrence {
        let name = mode.map_or(NOT_KNOWN, Mode::name).to_owned();
        Occurrence { name, mode, harm, amount, without_faults: None, needs: None, story }
    }
}

/// Whether the modes of a harm depend on the decisions of a group's coordinator. Real Kafka does
/// not show those.
fn needs_coordinator(harm: Harm) -> bool {
    matches!(
        harm,
        Harm::Stall | Harm::Late | Harm::CommitOutage | Harm::Unprocessed | Harm::Reprocessed
    )
}

impl RunReport {
    /// The amount of one harm that has a mode.
    pub fn amount_in(&self, harm: Harm, mode: Option<Mode>) -> u64 {
        self.modes.iter().filter(|it| (it.harm, it.mode) == (harm, mode)).map(|it| it.amount).sum()
    }

    /// The occurrences that have a line in the answer, in its order. The others say the same
    /// again, or are less than a second or a tenth of a wait.
    pub fn answered(&self) -> impl Iterator<Item = &Occurrence> {
        self.modes.iter().filter(|it| self.has_line(it))
    }

    /// Whether it is a small part of a wait, and not its largest.
    fn is_minor(&self, own: &Occurrence) -> bool {
        own.harm.is_time()
            && (u128::from(own.amount) < OUTAGE_BEYOND.as_millis()
                || own.amount * 10 < self.amount(own.harm))
            && self.modes.iter().any(|it| it.harm == own.harm && it.amount > own.amount)
    }

    fn has_line(&self, own: &Occurrence) -> bool {
        let is_expected = |harm| self.unexpected_harm() != Some(harm);
        let repeats = |other: &Occurrence| match other.harm {
            _ if other.harm == own.harm => self.is_minor(own),
            Harm::Rule(_, Some(_)) => {
                own.mode == other.mode
                    && !matches!(own.harm, Harm::Rule(..))
                    && is_expected(own.harm)
            }
            // One outage makes producers, groups and records wait, in the order of these harms.
            _ => {
                own.harm.is_time()
                    && other.harm.is_time()
                    && own.mode == other.mode
                    && own.mode.is_some()
                    && !self.is_minor(other)
                    && is_expected(own.harm)
                    && (other.harm < own.harm || !is_expected(other.harm))
                    && other.amount * 2 >= own.amount
            }
        };
        !self.modes.iter().any(repeats)
    }

    /// Whether there is anything for [`RunReport::add_modes`] to find.
    pub(crate) fn has_story(&self) -> bool {
        !self.harms.is_empty()
            || self.counts.deleted + self.counts.written_unacknowledged > 0
            || self.broken_rule().is_some()
            || self.has_rewound()
            || self.has_failed_over()
    }

    /// The records that consumers read although their transactions were not committed.
    pub fn aborted_reads(&self) -> u64 {
        self.metric(Anomaly::AbortedRead.name())
    }

    /// Whether the order of records without a common key counts as harm. Nearly every group of
    /// several partitions changes it, so it does only where an expectation names it, or where the
    /// scenario has no expectations, no faults and no other harm.
    pub fn is_about_order(&self) -> bool {
        let is_named = self.expectations.iter().any(|it| it.figure == Some(Figure::Overtaken));
        self.shown(Figure::Overtaken) > 0
            && (is_named
                || (self.expectations.is_empty()
                    && self.faults.is_empty()
                    && Harm::ALL.iter().all(|it| self.amount(*it) == 0)))
    }

    /// Gives all harm its modes. With `has_stories`, each gets the story of its largest case.
    pub(crate) fn add_modes(&mut self, variant: &Variant, run: &Run<'_>, has_stories: bool) {
        for Harmed { kind, amount } in self.harms.clone() {
            let mut modes: IndexMap<Option<Mode>, Occurrence> = IndexMap::new();
            let mut add = |mode, part: u64, story: &dyn Fn() -> Option<Explanation>| {
                let new = || Occurrence::new(kind, mode, 0, has_stories.then(story).flatten());
                modes.entry(mode).or_insert_with(new).amount += part;
            };
            if let Harm::Rule(rule, _) = kind {
                let story = run.broken(rule);
                add(story.as_ref().and_then(|it| it.mode), amount, &|| story.clone());
            } else if self.is_across(kind) {
                for story in run.across(Some(kind)) {
                    add(
                        story.mode,
                        if kind.is_time() { amount } else { story.same_fate.records },
                        &|| Some(story.clone()),
                    );
                }
            } else if self.on.is_none() || !needs_coordinator(kind) {
                // A topic with a failed expectation comes before others.
                for case in run
                    .cases(kind)
                    .iter()
                    .sorted_by_key(|it| !self.has_failed_in(topic_of(&it.partition)))
                {
                    add(case.mode, case.amount, &|| Some(run.tell(case)));
                }
            }
            // A user's program has one story, about its worst harm.
            let rest = amount.saturating_sub(modes.values().map(|it| it.amount).sum());
            let story =
                self.applications.iter().filter_map(|it| it.told.as_ref()).find(|it| it.is(kind));
            if rest > 0 && (!kind.is_time() || modes.is_empty()) {
                let mode = story.and_then(|it| it.mode);
                modes.entry(mode).or_insert(Occurrence::new(kind, mode, 0, None)).amount += rest;
            } else if let Some(largest) = modes.values_mut().max_by_key(|it| it.amount) {
                // Each part of a wait is rounded down to a millisecond.
                largest.amount += rest;
            }
            self.modes.extend(modes.into_values().sorted_by_key(|it| Reverse(it.amount)));
        }
        if has_stories {
            self.accounts = self.other_stories(variant, run).into_iter().map(Account::of).collect();
        }
        self.sort_modes();
    }

    /// The stories of what is no harm, or is only a part of one, and may still surprise a reader.
    fn other_stories(&self, variant: &Variant, run: &Run<'_>) -> Vec<Explanation> {
        let is_listed = |kind: Harm| self.harms.iter().any(|it| it.kind.name() == kind.name());
        // A member did process the input of an aborted transaction, so only the violation shows
        // that it was skipped.
        let skipped = self
            .findings
            .iter()
            .find(|it| variant.has_transactions() && it.rule == Rule::SkippedRecord.into());
        let findings = self
            .broken_rule()
            .or(self.worst_defect())
            .into_iter()
            .chain(skipped.filter(|_| !is_listed(Harm::Skipped)));
        let mut all = Vec::from_iter(
            findings
                .filter(|it| !is_listed(Harm::Rule(it.rule, None)))
                .filter_map(|it| run.broken(it.rule)),
        );
        let unknown =
            if self.unavailable_measured { self.counts.written_unacknowledged } else { 0 };
        for (kind, amount) in [(Harm::Deleted, self.counts.deleted), (Harm::Unconfirmed, unknown)] {
            if amount > 0 && !is_listed(kind) && !self.has_failed_over() {
                all.extend(run.cases(kind).first().map(|case| run.tell(case)));
            }
        }
        all.extend(
            (self.has_rewound() && !self.has_failed_over()).then(|| run.rewound()).flatten(),
        );
        all.extend(
            (!is_listed(Harm::Rto)).then(|| run.across(Some(Harm::Rto))).into_iter().flatten(),
        );
        all
    }

    /// Puts the modes, the harms and the accounts into the order of the answer. What the faults
    /// caused comes first, and among waits the longest.
    pub(crate) fn sort_modes(&mut self) {
        let keys = Vec::from_iter(self.modes.iter().map(|it| {
            let is_enlarged = self.experiment_for(it).is_some_and(|it| !it.worsened_by.is_empty());
            let (place, length) =
                (self.place(it.harm), if it.harm.is_time() { it.amount } else { 0 });
            (
                !self.has_line(it),
                it.without_faults == Some(true) && !is_enlarged,
                place,
                Reverse(length),
            )
        }));
        let modes = std::mem::take(&mut self.modes).into_iter().zip(keys);
        self.modes = modes.sorted_by_key(|(_, key)| *key).map(|(it, _)| it).collect();
        let modes = &self.modes;
        self.harms.sort_by_key(|harm| modes.iter().position(|it| it.harm == harm.kind));
        let told = Vec::from_iter(self.answered().filter_map(|it| it.story.clone()));
        let is_of_mode = |it: &Account| {
            self.modes.iter().filter_map(|it| it.story.as_ref()).any(|story| {
                (story.kind, story.mode, story.is_across)
                    == (it.told.kind, it.told.mode, it.told.is_across)
            })
        };
        let others = Vec::from_iter(self.accounts.iter().filter(|it| !is_of_mode(it)).cloned());
        self.accounts = told.into_iter().map(Account::of).chain(others).collect();
    }
}

impl Account {
    pub(crate) fn of(told: Explanation) -> Account {
        let worded = Worded(&told, Language::English);
        let (title, lines) = (worded.title(), worded.lines());
        Account {
            title,
            partition: told.partition.clone(),
            offset: told.offset,
            value: told.value,
            lines,
            told,
        }
    }
}
