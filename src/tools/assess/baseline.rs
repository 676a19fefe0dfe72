//! Compares an assessment with an earlier one, for a pull request.

use std::collections::BTreeMap;

use faultline_inventory::NodeId;
use faultline_report::Language;
use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::words::{Text, say, some};
use super::{Assessment, Kind, Verdict, is_avoidable};

/// The part of a `report.json` that is compared.
#[derive(Deserialize)]
pub struct Baseline {
    incidents: Vec<Incident>,
    topics: Vec<Topic>,
    internal_topics: Vec<Topic>,
    #[serde(default)]
    restart: Vec<Restart>,
}

#[derive(Deserialize)]
struct Incident {
    name: String,
    kind: Kind,
    keeps_quorum: bool,
}

#[derive(Deserialize)]
struct Topic {
    name: String,
    #[serde(default)]
    is_assumed: bool,
    is_stopped: bool,
    incidents: BTreeMap<String, Verdict>,
}

#[derive(Deserialize)]
struct Restart {
    node: NodeId,
    safe: Option<bool>,
}

/// One sentence for each difference.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Comparison {
    pub less_safe: Vec<Text>,
    pub safer: Vec<Text>,
}

impl Baseline {
    /// The worst verdict in each kind of incident, and the number of single failures that have it.
    fn verdicts(&self, topic: &Topic) -> BTreeMap<Kind, (Verdict, usize)> {
        let mut worst = BTreeMap::new();
        for (kind, verdict) in
            self.incidents.iter().filter_map(|it| Some((it.kind, *topic.incidents.get(&it.name)?)))
        {
            let known = worst.entry(kind).or_insert((verdict, 0));
            *known = (*known).max((verdict, 0));
            known.1 += usize::from(known.0 == verdict);
        }
        worst
    }

    fn all_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().chain(&self.internal_topics)
    }

    fn keeps_quorum(&self, kind: Kind) -> Option<bool> {
        self.incidents.iter().filter(|it| it.kind == kind).map(|it| it.keeps_quorum).min()
    }

    /// Finds what became safer or less safe. A stop in a double failure is the price of the usual
    /// advice, and does not count. A new topic is compared with one that follows that advice.
    pub fn compare(&self, assessment: &Assessment) -> Comparison {
        let now: Baseline = serde_json::to_value(assessment)
            .and_then(serde_json::from_value)
            .expect("it is a report");
        let mut comparison = Comparison::default();
        let mut note = |is_worse: bool, text: Text| {
            if is_worse { &mut comparison.less_safe } else { &mut comparison.safer }.push(text);
        };
        let earlier = BTreeMap::from_iter(self.all_topics().map(|topic| (&topic.name, topic)));
        let mut topics: IndexMap<(bool, Text), Vec<Text>> = IndexMap::new();
        for topic in now.all_topics() {
            let name = if topic.is_assumed {
                say!("assumed-name", name = topic.name)
            } else {
                Text::verbatim(&topic.name)
            };
            let differences = self.differences(earlier.get(&topic.name).copied(), &now, topic);
            for is_worse in [true, false] {
                let own = Vec::from_iter(
                    differences.iter().filter(|it| it.0 == is_worse).map(|it| it.1.clone()),
                );
                if !own.is_empty() {
                    topics.entry((is_worse, Text::joined(&own))).or_default().push(name.clone());
                }
            }
        }
        for ((is_worse, changes), names) in topics {
            note(is_worse, say!("changed-topics", names = some(names, 20), changes));
        }
        for kind in Kind::ALL.into_iter().filter(|kind| kind.is_single()) {
            match (self.keeps_quorum(kind), now.keeps_quorum(kind)) {
                (Some(_), None) if kind != Kind::Split => {
                    note(true, say!("changed-unchecked", kind = kind.heading()))
                }
                (Some(old), Some(keeps)) if old != keeps => {
                    note(old, say!("changed-quorum", keeps, when = kind.clause()))
                }
                _ => {}
            }
        }
        for safe in [false, true] {
            let has_turned = |new: &&Restart| {
                new.safe == Some(safe)
                    && self
                        .restart
                        .iter()
                        .any(|old| old.node == new.node && old.safe == Some(!safe))
            };
            if let Some(names) = some(now.restart.iter().filter(has_turned).map(|it| it.node), 20) {
                note(!safe, say!("changed-restart", names, safe));
            }
        }
        comparison
    }

    /// Each difference of one topic, and whether it is for the worse.
    fn differences(&self, old: Option<&Topic>, now: &Baseline, new: &Topic) -> Vec<(bool, Text)> {
        let mut all = Vec::new();
        if old.is_some_and(|old| old.is_stopped) != new.is_stopped {
            all.push((new.is_stopped, say!("changed-writes", is_stopped = new.is_stopped)));
        }
        let earlier = old.map(|old| self.verdicts(old));
        for (kind, (after, ways)) in now.verdicts(new) {
            let Some(earlier) = &earlier else {
                let text =
                    || (true, say!("changed-new", kind = kind.heading(), after = after.text()));
                all.extend(is_avoidable((&kind, &after)).then(text));
                continue;
            };
            // A topic that takes no writes loses none, which is no gain.
            let is_compared = |(before, _): &&(Verdict, usize)| {
                let counts = kind.is_single() || after.max(*before) == Verdict::Loses;
                counts
                    && !(new.is_stopped && after < *before)
                    && !(old.is_some_and(|it| it.is_stopped) && after > *before)
            };
            let Some(&(before, ways_before)) = earlier.get(&kind).filter(is_compared) else {
                continue;
            };
            if before != after {
                all.push((
                    after > before,
                    say!(
                        "changed-verdict",
                        kind = kind.heading(),
                        before = before.text(),
                        after = after.text()
                    ),
                ));
            } else if after != Verdict::Safe && ways != ways_before {
                all.push((
                    ways > ways_before,
                    say!(
                        "changed-ways",
                        kind = kind.heading(),
                        after = after.text(),
                        ways,
                        ways_before
                    ),
                ));
            }
        }
        all
    }
}

impl Comparison {
    pub fn markdown(&self, language: Language) -> String {
        let sections = [(say!("less-safe"), &self.less_safe), (say!("safer"), &self.safer)];
        let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
        let text: String = sections
            .map(|(heading, lines)| super::render::bullets(&heading, lines, language))
            .collect();
        if text.is_empty() {
            format!("{}\n", say!("unchanged").get(language))
        } else {
            text.trim_start().to_owned()
        }
    }
}
