//! The story of a broken rule: the events of its subject that led there, and the judge's ruling.

use faultline_judge::{Rule, Subject, Violation};
use faultline_world::name::Name;
use indexmap::IndexMap;

use super::groups::GROUP_MACHINES;
use super::story::Story;
use super::{Explanation, Facts};

/// The most events that are told of what led to a violation.
const LEADING_MAX: usize = 12;

impl Facts<'_> {
    /// Tells the first violation of each rule in each place. `is_wanted` chooses the rules.
    pub(super) fn violations(&self, is_wanted: impl Fn(Rule) -> bool) -> Vec<Explanation> {
        let mut all: IndexMap<_, Explanation> = IndexMap::new();
        for violation in self.outcome.violations.iter().filter(|violation| is_wanted(violation.rule)) {
            let place = violation.subject.partition().map_or(violation.subject, Subject::from);
            let known = all.entry((violation.rule, place, violation.ruling.severity()));
            known.or_insert_with(|| self.tell_violation(violation)).same_fate.records += 1;
        }
        all.into_values().collect()
    }

    fn tell_violation(&self, violation: &Violation) -> Explanation {
        let Violation { rule, event, subject, breach, ruling, at: time } = violation;
        let (at, place) = (event.0, Name::of(&subject.to_string()));
        let time = super::prose::seconds(time.since(self.outcome.started_at));
        let mut story = Story::new(self, (*rule).into(), place, at, format!("At {time}: {breach}."));
        // A rule can depend on any process, through the metadata or a coordinator.
        story.depends_on = GROUP_MACHINES;
        let group = breach.group().or(matches!(subject, Subject::Group(_)).then_some(place.as_str()));
        let member = self.settings.groups().into_iter().find(|(_, of)| Some(of.as_str()) == group);
        if let Some((member, _)) = &member {
            self.show_group(&mut story, Name::of(member), 0..at + 1);
        }
        if !self.tell_transaction_behind(&mut story, violation) {
            story.show_changes(0..at + 1, if member.is_some() { LEADING_MAX / 3 } else { LEADING_MAX });
            if ruling.allowance().is_some() {
                self.tell_allowance(&mut story, ruling);
            } else {
                // The event before a violation may only reveal it. For example, batches are checked once they are
                // committed.
                story.mark(at);
                story.says(at, "The trace shows the breach, and not the decision that led to it.");
            }
        }
        story.ruled(ruling.clone(), rule.sentence());
        story.end()
    }
}
