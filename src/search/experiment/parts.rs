//! A change as a list of parts, each of which can be left out. Each part knows the limits that it
//! is for, and becomes the steps that its owners have to take.

use std::ops::{Index, IndexMut};

use faultline_scenario::{Scenario, Variant};
use faultline_verdict::{Step, View};
use faultline_world::name::Name;

use crate::candidates::with_heartbeat;
use crate::edit::schedule::Procedure;
use crate::edit::{Change, Edit, Place, without_repeats};
use crate::{libraries, owners};
use faultline_trial::goal::BrokenLimit;

/// A smaller number is a count of replicas or a switch, such as `flush.messages=1`. Its neighbours
/// mean something else, and are no milder forms of it.
const AMOUNT_MIN: u64 = 10;

/// So many topics or groups of one part are tried without it.
pub(crate) const SUBJECTS_MAX: usize = 8;

/// One edit, one alteration or one procedure.
#[derive(Clone, Debug)]
pub(crate) struct Part<Case> {
    change: Change,
    /// A case that fails without it.
    pub case: Case,
    /// The expectations that fail there, or else the harm.
    pub limits: Vec<BrokenLimit>,
    /// Those that fail if only one of its [subjects](Part::subjects) lacks it, as far as known.
    pub of_subjects: Vec<(View, Vec<BrokenLimit>)>,
}

/// The values of a setting without and with a part, in the unit of Apache Kafka.
pub(crate) struct Number {
    pub old: u64,
    pub new: u64,
    pub is_time: bool,
}

/// The parts of a change, in the order in which they were added.
#[derive(Clone, Debug)]
pub(crate) struct Parts<Case> {
    all: Vec<Part<Case>>,
    witnesses: usize,
}

impl<Case: Copy> Part<Case> {
    /// The parts of a change that is tried against the witness of a `case`.
    pub fn all_of(change: Change, case: Case, limits: &[BrokenLimit]) -> Vec<Part<Case>> {
        let empty = || Change::of(Vec::new());
        let mut changes = Vec::from_iter(change.edits.into_iter().map(|it| Change::of(vec![it])));
        for alteration in change.alterations {
            changes.push(Change { alterations: vec![alteration], ..empty() });
        }
        if change.procedure.is_some() {
            changes.push(Change { procedure: change.procedure, ..empty() });
        }
        let part = |change| Part { change, case, limits: limits.to_vec(), of_subjects: Vec::new() };
        changes.into_iter().map(part).collect()
    }

    fn edit(&self) -> Option<&Edit> {
        self.change.edits.first()
    }

    /// The groups whose members it changes, or else the topics. The value of an axis reaches all,
    /// so that has none.
    pub fn subjects(&self, variant: &Variant) -> Vec<View> {
        let Some(edit) = self.edit() else { return Vec::new() };
        if variant.point.iter().any(|(axis, _)| edit.is_axis(axis)) {
            return Vec::new();
        }

        let clients = || variant.workloads.iter().filter(|client| edit.is_meant_for(client));
        let topics = without_repeats(&edit.topics).into_iter();
        match edit.place {
            Place::Cluster | Place::Mirror | Place::Remote => Vec::new(),
            Place::Topic => topics.map(|topic| View::topic(topic)).collect(),
            Place::Producer => {
                let written = topics.filter(|topic| clients().any(|client| client.uses(topic)));
                written.map(|topic| View::topic(topic)).collect()
            }
            Place::Consumer => {
                let groups = clients().filter_map(|client| Some(&client.membership()?.group));
                without_repeats(groups).into_iter().map(|it| View::Group(Name::of(it))).collect()
            }
        }
    }

    /// A part for each subject, if their limits are known apart.
    fn by_subject(&self, variant: &Variant) -> Vec<Part<Case>> {
        if self.of_subjects.is_empty() {
            return vec![self.clone()];
        }

        let mut parts = Vec::new();
        for subject in self.subjects(variant) {
            let mut part = self.clone();
            let edit = &mut part.change.edits[0];
            match subject {
                View::Topic(topic) => edit.topics = vec![topic.to_string()],
                View::Group(group) => edit.groups = vec![group.to_string()],
                View::Cluster(_) => unreachable!("a subject is a topic or a group"),
            }
            if let Some((_, limits)) = self.of_subjects.iter().find(|it| it.0 == subject) {
                part.limits.clone_from(limits);
            }
            parts.push(part);
        }
        parts
    }

    /// Whether it is for a limit on harm to records.
    pub fn is_for_records(&self) -> bool {
        self.limits.iter().any(|limit| limit.is_on_records)
    }

    /// Returns `None` unless it sets an amount that could be nearer to the old one. A default is
    /// what its library recommends, so it stays.
    pub fn number(&self, variant: &Variant) -> Option<Number> {
        let edit = self.edit().filter(|edit| edit.is_property())?;
        let new: u64 = edit.value.parse().ok().filter(|new| *new >= AMOUNT_MIN)?;

        let holders = owners::of(edit, variant);
        if holders.iter().any(|holder| holder.default.as_ref() == Some(&edit.value)) {
            return None;
        }

        let values = holders.iter().map(|holder| holder.value.as_ref()?.parse::<u64>().ok());
        let old =
            values.collect::<Option<Vec<_>>>()?.into_iter().min_by_key(|it| it.abs_diff(new))?;
        Some(Number { old, new, is_time: edit.key.ends_with(".ms") })
    }

    /// Takes from this part what a `later` one sets again. Returns whether anything is left.
    fn yield_to(&mut self, later: &mut Part<Case>) -> bool {
        let (Some(own), Some(new)) =
            (self.change.edits.first_mut(), later.change.edits.first_mut())
        else {
            return true;
        };
        if (own.place, &own.key) != (new.place, &new.key) {
            return true;
        }

        // A subject that needs the later value has the later limits too.
        self.of_subjects.retain(|(subject, _)| match subject {
            View::Topic(topic) => !new.topics.iter().any(|it| **it == **topic),
            View::Group(group) => {
                !new.groups.is_empty() && !new.groups.iter().any(|it| **it == **group)
            }
            View::Cluster(_) => false,
        });

        // Whoever has the earlier value gets the later one too, so that a key has one value.
        new.topics.append(&mut own.topics);
        if own.groups.is_empty() || new.groups.is_empty() {
            new.groups.clear();
        } else {
            new.groups.append(&mut own.groups);
        }
        later.of_subjects.append(&mut self.of_subjects);
        for limit in self.limits.drain(..) {
            if !later.limits.contains(&limit) {
                later.limits.push(limit);
            }
        }
        false
    }
}

impl<Case: Copy> Parts<Case> {
    pub const NONE: Parts<Case> = Parts { all: Vec::new(), witnesses: 0 };

    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// The number of witnesses for which parts were added.
    pub fn witnesses(&self) -> usize {
        self.witnesses
    }

    /// Adds the parts for one more witness. Returns `None` if that makes two procedures, each of
    /// which knows only the faults of the unchanged file.
    pub fn with(&self, further: impl IntoIterator<Item = Part<Case>>) -> Option<Self> {
        let mut all = self.all.clone();
        let mut added = Vec::new();
        for mut part in further {
            if part.change.procedure.is_some() && self.procedure().is_some() {
                return None;
            }
            all.retain_mut(|earlier| earlier.yield_to(&mut part));
            added.push(part);
        }
        all.extend(added);
        Some(Parts { all, witnesses: self.witnesses + 1 })
    }

    #[must_use]
    pub fn without(&self, nth: usize) -> Self {
        let mut parts = self.clone();
        parts.all.remove(nth);
        parts
    }

    /// The same with one of the [subjects](Part::subjects) of a part unchanged. `None` if that is
    /// its last one.
    pub fn without_subject(&self, nth: usize, subject: View, variant: &Variant) -> Option<Self> {
        let mut others = self.all[nth].subjects(variant);
        others.retain(|other| *other != subject);
        if others.is_empty() {
            return None;
        }

        let mut parts = self.clone();
        let edit = &mut parts.all[nth].change.edits[0];
        match subject {
            View::Topic(topic) => edit.topics.retain(|own| **own != *topic),
            _ => {
                let name =
                    |view| if let View::Group(it) = view { Some(it.to_string()) } else { None };
                edit.groups = others.into_iter().filter_map(name).collect();
            }
        }
        Some(parts)
    }

    /// The same with another value for the part that has a [`Part::number`].
    #[must_use]
    pub fn with_number(&self, nth: usize, value: u64) -> Self {
        let mut parts = self.clone();
        parts.all[nth].change.edits[0].value = value.to_string();
        parts
    }

    /// Whether it changes each key that the `other` parts change, and has their procedure.
    pub fn includes(&self, other: &Self) -> bool {
        let is_same = |one: &Part<Case>, other: &Part<Case>| match (one.edit(), other.edit()) {
            (Some(one), Some(other)) => (one.place, &one.key) == (other.place, &other.key),
            _ => one.change == other.change,
        };
        other.all.iter().all(|part| self.all.iter().any(|own| is_same(own, part)))
    }

    pub fn procedure(&self) -> Option<&Procedure> {
        self.all.iter().find_map(|part| part.change.procedure.as_ref())
    }

    pub fn has_key(&self, key: &str) -> bool {
        self.all.iter().filter_map(Part::edit).any(|edit| edit.key == key)
    }

    /// All parts as one change of a `variant`.
    pub fn change(&self, variant: &Variant) -> Change {
        let mut whole = Change::of(Vec::new());
        for part in &self.all {
            let change = self.completed(part, variant);
            whole.edits.extend(change.edits);
            whole.alterations.extend(change.alterations);
        }
        whole.procedure = self.procedure().cloned();
        whole
    }

    /// The change of one part, with the settings that cannot be left out beside it.
    fn completed(&self, part: &Part<Case>, variant: &Variant) -> Change {
        let mut change = part.change.clone();
        if let Some(edit) = part.edit() {
            let all = Vec::from_iter(self.all.iter().filter_map(Part::edit));
            change.edits = with_heartbeat(edit, variant);
            change.edits.extend(libraries::companions(edit, &all, variant));
        }
        change
    }

    /// What each owner has to do. `scenario` has only the unchanged variant.
    pub fn steps(&self, scenario: &Scenario) -> Vec<Step> {
        let mut steps = Vec::new();
        let variant = &scenario.variants[0];
        for part in self.all.iter().flat_map(|part| part.by_subject(variant)) {
            let change = self.completed(&part, variant);
            steps.extend(owners::steps(&change, scenario, &part.limits));
        }
        owners::in_order(steps)
    }
}

impl<Case> Index<usize> for Parts<Case> {
    type Output = Part<Case>;

    fn index(&self, nth: usize) -> &Part<Case> {
        &self.all[nth]
    }
}

impl<Case> IndexMut<usize> for Parts<Case> {
    fn index_mut(&mut self, nth: usize) -> &mut Part<Case> {
        &mut self.all[nth]
    }
}

impl<Case> IntoIterator for Parts<Case> {
    type Item = Part<Case>;
    type IntoIter = std::vec::IntoIter<Part<Case>>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.into_iter()
    }
}
