//! Which links a fault means.

use super::Nemesis;
use crate::scenario::{Link, Links, Target};

impl Nemesis {
    pub(super) fn links_around(&self, targets: &[String]) -> Vec<Link> {
        let mut links = Vec::new();
        for inside in targets {
            for outside in self.everyone().into_iter().filter(|m| !targets.contains(m)) {
                links.push((inside.clone(), outside.clone()));
                links.push((outside, inside.clone()));
            }
        }
        links
    }

    /// With the machines at their ends.
    pub(super) fn links_between(&self, groups: &[Vec<Target>], one_way: bool) -> (Vec<Link>, Vec<String>) {
        let groups: Vec<Vec<String>> =
            groups.iter().map(|group| group.iter().flat_map(|t| self.resolve_nodes(t)).collect()).collect();
        let mut links = Vec::new();
        for (i, from) in groups.iter().enumerate() {
            for (j, to) in groups.iter().enumerate() {
                if i == j || (one_way && i > j) {
                    continue;
                }
                for a in from {
                    links.extend(to.iter().filter(|b| *b != a).map(|b| (a.clone(), b.clone())));
                }
            }
        }
        (links, groups.concat())
    }

    /// Each link once, with the machines at their ends.
    pub(super) fn links_of(&self, links: &Links) -> (Vec<Link>, Vec<String>) {
        let (from, to) = (self.resolve_nodes(&links.from), self.resolve_nodes(&links.to));
        let mut directed = Vec::new();
        for a in &from {
            for b in to.iter().filter(|b| *b != a) {
                directed.push((a.clone(), b.clone()));
                if links.both_ways {
                    directed.push((b.clone(), a.clone()));
                }
            }
        }
        directed.sort();
        directed.dedup();
        let mut ends = from;
        ends.extend(to.into_iter().filter(|machine| !ends.contains(machine)).collect::<Vec<_>>());
        (directed, ends)
    }
}
