//! Says what a user's scenario was put through, and what the campaign has left untried.

use std::cmp::Reverse;
use std::time::Duration;

use faultline_fuzz::campaign::{Campaign, Tally};
use faultline_fuzz::lengths::Lengths;
use faultline_fuzz::load::end_of_load;
use faultline_fuzz::own::conditions::largest_random_load;
use faultline_fuzz::own::incidents::Table;
use faultline_fuzz::own::tested::{Tested, Worst};
use faultline_run_report::{count, list};
use faultline_scenario::{FaultKind, Scenario, Variant, format_duration};
use itertools::Itertools as _;
use serde::Serialize;

const NO_INCIDENTS: &str = "No named incident was played. Incidents need simulated clients in one \
    cluster.";

#[derive(Clone, Debug, Serialize)]
pub(super) struct TestedReport {
    /// The budget in words, or `None` if the scenario has none.
    pub budget: Option<String>,
    #[serde(flatten)]
    tested: Tested,
    /// The tolerated kinds of which no fault took effect.
    untried_kinds: Vec<FaultKind>,
    /// The fewest brokers that held a record at its acknowledgement, in any incident.
    fewest_copies: Option<usize>,
    /// Whether some runs were made on a small copy.
    is_on_copy: bool,
    /// The ways in which the scenario makes a pass weaker than it looks.
    notes: Vec<String>,
    /// What was ignored or assumed when the scenario was read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    scenario_notes: Vec<String>,
}

impl TestedReport {
    /// The campaign has a user's scenario.
    pub fn of(campaign: &Campaign, tally: &Tally, tables: &[Table]) -> TestedReport {
        let user = campaign.own.as_ref().expect("it has one");
        let own = &user.scenario().expect("the campaign has run it");
        let tolerance = own.variants[0].tolerance.as_ref();

        let mut all_notes = Vec::new();
        if tolerance.is_some()
            && let Some(searched) = largest_random_load(&user.variants()[0])
        {
            all_notes = notes(own, &searched);
        }
        if tables.is_empty() && campaign.defects.is_empty() && !campaign.lacks_expectations() {
            all_notes.push(NO_INCIDENTS.to_owned());
        }

        let with_incidents =
            Tested::sum(tally.tested.as_ref(), tables.iter().map(|table| &table.tested));
        for table in tables {
            let names = table.never_checked().iter().map(|name| format!("`{name}`")).collect_vec();
            if !names.is_empty() {
                all_notes.push(format!("No incident could check {}.", list(&names)));
            }
        }

        TestedReport {
            budget: tolerance
                .filter(|tolerance| tolerance.racks.is_some())
                .map(ToString::to_string),
            tested: tally.tested.clone().unwrap_or_default(),
            untried_kinds: untried_kinds(&with_incidents, &own.variants[0]),
            fewest_copies: tables.iter().filter_map(|table| table.fewest_copies).min(),
            is_on_copy: campaign.has_copy() || tables.iter().any(|table| table.rates().is_some()),
            notes: all_notes,
            scenario_notes: own.notes.clone(),
        }
    }

    /// Pairs of a label and its text, for the terminal and the page.
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        let Tested { schedules, faults, never_admitted, worst } = &self.tested;
        let mut rows = Vec::new();

        if *schedules > 0 {
            let within = self.budget.as_ref().map(|budget| format!(", on {budget}"));
            let schedules = count(*schedules, "schedule");
            rows.push((
                "Tried",
                format!("{schedules} whose faults took effect{}", within.unwrap_or_default()),
            ));

            let faults = faults.iter().sorted_by_key(|(_, count)| Reverse(**count));
            rows.push(("Faults", faults.map(|(kind, count)| format!("{count} {kind}")).join(", ")));
        }

        for (expectation, worst) in worst {
            if let Some(worst) = worst {
                let Worst { text, seed, .. } = worst;
                let place = if self.is_on_copy { " on the copy" } else { "" };
                let text = format!(
                    "{expectation}: at worst {text}{place} in random schedules, with seed {seed}"
                );
                rows.push(("Expect", text));
            }
        }

        if let Some(fewest) = self.fewest_copies {
            let brokers = count(fewest as u64, "broker");
            let text = format!(
                "in the incidents, each acknowledged record had reached at least {brokers}"
            );
            rows.push(("Closest", text));
        }
        if self.is_on_copy {
            let text =
                "These runs were on a small copy. Harm that needs your full load can be missing.";
            rows.push(("Note", text.to_owned()));
        }

        if !self.untried_kinds.is_empty() {
            rows.push(("Untried", self.untried_kinds.iter().map(|kind| kind.name()).join(", ")));
        }
        if *never_admitted > 0 {
            let faults = count(*never_admitted, "drawn fault");
            rows.push((
                "Untried",
                format!("{faults}, beyond the budget or still waiting at the end"),
            ));
        }
        for note in &self.notes {
            rows.push(("Note", note.clone()));
        }
        rows.extend(self.scenario_rows());
        rows
    }

    /// The rows that also apply to a campaign with a failure.
    pub fn scenario_rows(&self) -> Vec<(&'static str, String)> {
        self.scenario_notes.iter().map(|note| ("Note", note.clone())).collect()
    }
}

/// The kinds that a search may add to a variant, and of which no fault has taken effect.
pub(super) fn untried_kinds(tested: &Tested, variant: &Variant) -> Vec<FaultKind> {
    let Some(tolerance) = &variant.tolerance else { return Vec::new() };

    let mut kinds = tested.untried_kinds(tolerance);
    let mut members = variant.workloads.iter().filter(|client| client.membership().is_some());
    if !members.any(|member| tolerance.lets_away(member)) {
        kinds.retain(|kind| *kind != FaultKind::MemberCrash);
    }
    kinds
}

/// `searched` is the first variant as the random schedules have played it.
fn notes(own: &Scenario, searched: &Scenario) -> Vec<String> {
    let variant = &own.variants[0];
    let mut notes = Vec::new();

    let seconds = |time: Duration| format_duration(Duration::from_secs(time.as_secs()));
    let load = end_of_load(searched);
    let needed = Lengths::of(variant).servers;
    if load > end_of_load(own) {
        notes.push(format!(
            "Random schedules ran with the load extended to at most {}.",
            seconds(load)
        ));
    } else if load < needed {
        notes.push(format!(
            "Random faults after {} may meet no new write, but it takes {} to outlast every \
             timeout and limit. Send for longer, and raise `duration` with it.",
            seconds(load),
            seconds(needed)
        ));
    }

    let cluster = &variant.cluster;
    if !cluster.racks.is_empty() && cluster.controller_racks.is_empty() && !cluster.is_combined {
        notes.push(
            "No rack has a controller, so none failed with one. Set `controller-racks`.".to_owned(),
        );
    }
    if cluster.controllers == 1 && cluster.controller_racks.is_empty() && !cluster.is_combined {
        notes.push(
            "The only controller kept its disk. The cluster would not survive its loss.".to_owned(),
        );
    }
    notes
}
