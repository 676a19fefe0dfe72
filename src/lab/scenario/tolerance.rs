//! `[tolerate]`: the faults that a scenario must survive.
//!
//! Searches draw only faults that [`Tolerance::allows`]. The runner keeps every fault within the
//! budget of racks and machines, because only a run shows when a server has recovered.

use std::collections::BTreeSet;
use std::fmt;

use crate::catalogue::TOLERATE;
use crate::diagnostics::Diagnostics;
use crate::draft::element_text;
use crate::table::Section;
use crate::{Action, Cluster, Fault, FaultKind, NetworkAction, ProcessAction, Variant};

/// The kinds of fault that must be survived, and how many servers may be unhealthy at once.
#[derive(Clone, Debug, PartialEq)]
pub struct Tolerance {
    /// The racks that may be unhealthy at the same time. With `None`, there is no budget, and only
    /// the kinds are limited.
    pub racks: Option<u32>,
    /// Further unhealthy servers, in any rack.
    pub machines: u32,
    pub kinds: BTreeSet<FaultKind>,
    /// The known defects of Kafka whose damage does not fail a search. Only the judge knows
    /// their names, so they are not checked here.
    pub known_defects: Vec<String>,
}

impl Tolerance {
    /// So many racks at a time, with the default kinds.
    pub fn of_racks(racks: u32) -> Tolerance {
        Tolerance {
            racks: Some(racks),
            machines: 0,
            kinds: FaultKind::defaults(),
            known_defects: Vec::new(),
        }
    }

    /// Whether a search may add this fault to `variant`. It does not look at the budget.
    pub fn allows(&self, fault: &Fault, variant: &Variant) -> bool {
        fault.action.is_repair()
            || FaultKind::of(fault, variant).is_some_and(|kind| self.kinds.contains(&kind))
    }
}

impl Action {
    /// Whether it only undoes other faults.
    pub fn is_repair(&self) -> bool {
        matches!(
            self,
            Action::Process(ProcessAction::Resume) | Action::Network(NetworkAction::Heal)
        )
    }
}

/// The budget: `1 rack and 2 servers at a time`.
impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |count: u32, noun: &str| match count {
            1 => format!("1 {noun}"),
            _ => format!("{count} {noun}s"),
        };

        let servers = counted(self.machines, "server");
        match self.racks {
            None => write!(f, "any number of servers at a time"),
            Some(0) => write!(f, "{servers} at a time"),
            Some(racks) if self.machines == 0 => write!(f, "{} at a time", counted(racks, "rack")),
            Some(racks) => write!(f, "{} and {servers} at a time", counted(racks, "rack")),
        }
    }
}

pub(crate) fn read(
    root: &Section<'_>,
    cluster: &Cluster,
    diagnostics: &mut Diagnostics,
) -> Option<Tolerance> {
    let section = root.table("tolerate", "[tolerate]", diagnostics)?;
    section.allow(&TOLERATE.names(), diagnostics);

    let racks =
        section.integer("racks", 0..=100, diagnostics).map_or(0, |count| count.value as u32);
    if racks > 0 && cluster.racks.is_empty() {
        diagnostics
            .add(&section.span_of("racks"), "the cluster has no racks")
            .help(format!("write `machines = {racks}`, or {}", cluster.racks_help()));
    }

    let machines = section.integer("machines", 0..=100, diagnostics);
    let has_budget = section.has("racks") || section.has("machines");
    if has_budget && root.has("mirror") {
        diagnostics
            .add(&section.span, "a budget is for one cluster, and this scenario has two")
            .help("remove `racks` and `machines`");
    }

    Some(Tolerance {
        racks: if has_budget { Some(racks) } else { None },
        machines: machines.map_or(0, |count| count.value as u32),
        kinds: kinds(&section, diagnostics).unwrap_or_else(FaultKind::defaults),
        known_defects: known_defects(&section, diagnostics).unwrap_or_default(),
    })
}

/// The values of `do` that are often taken for the name of their kind.
const KINDS_OF_ACTIONS: &[(&str, FaultKind)] = &[
    ("controlled-shutdown", FaultKind::Stop),
    ("rolling-restart", FaultKind::Stop),
    ("restart", FaultKind::Crash),
    ("partition", FaultKind::PartialCut),
    ("disk-replace", FaultKind::LostDisk),
];

fn kinds(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<BTreeSet<FaultKind>> {
    let values = section.array("kinds", "a list of kinds of fault", diagnostics)?;
    if values.is_empty() {
        diagnostics
            .add(&section.span_of("kinds"), "`kinds` is empty, so no fault would be tried")
            .help("for example `kinds = [\"crash\", \"power-loss\"]`");
    }

    let mut kinds = BTreeSet::new();
    for value in values {
        let text = element_text(value, "a kind of fault", section.file(), diagnostics)?;
        if let Ok(kind) = text.value.parse() {
            kinds.insert(kind);
            continue;
        }

        let found = diagnostics.add(&text.span, format!("unknown kind of fault `{}`", text.value));
        match KINDS_OF_ACTIONS.iter().find(|(action, _)| *action == text.value) {
            Some((_, kind)) => found.help(format!("this action is of the kind `{}`", kind.name())),
            None => found.suggest(&text.value, FaultKind::all().map(FaultKind::name)),
        };
    }
    Some(kinds)
}

fn known_defects(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for value in section.array("known-defects", "a list of names", diagnostics)? {
        names.push(element_text(value, "a known defect", section.file(), diagnostics)?.value);
    }
    Some(names)
}
