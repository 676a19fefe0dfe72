//! What a reader must survive, as a scenario with `[tolerate]`.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_scenario::{FaultKind, Rate, Role, Scenario, Tolerance, Variant, Workload};
use serde::{Deserialize, Serialize};

use super::Plan;
use super::cluster::{ACKS_1, FLUSH, MIN_ISR_2, SETTINGS};
use super::columns::{LOAD_S, stretch};
use super::demand::{Demand, is_about_loss, no_loss};

const ZONES: [&str; 3] = ["a", "b", "c"];
/// A light load keeps the scenarios of the usual situations cheap to fuzz.
const RECORDS_PER_SECOND: u64 = 10;
/// The longest incident is over after this many seconds, with Kafka's default timeouts.
const DURATION_S: u64 = 60;
/// These lose records without an operator, and no setting prevents that. The report names both.
const ACCEPTED_DEFECTS: [&str; 2] = ["equal-epoch-drops-pending", "missed-replacement"];

const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

/// One row of the table with which the report begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Situation {
    SomeLoss,
    OneZone,
    OneZoneWithoutElr,
    AllPower,
    /// The `[tolerate]` and `[expect]` of the user's file.
    Yours,
}

impl Situation {
    /// Its name in files, in the JSON and in the table of words.
    pub fn name(self) -> &'static str {
        match self {
            Situation::SomeLoss => "some-loss",
            Situation::OneZone => "one-zone",
            Situation::OneZoneWithoutElr => "one-zone-without-elr",
            Situation::AllPower => "all-power",
            Situation::Yours => "yours",
        }
    }
}

impl Plan {
    pub(crate) fn situations(&self) -> Vec<Situation> {
        if self.demand.is_some() {
            return vec![Situation::Yours];
        }

        let mut situations = vec![Situation::SomeLoss];
        if self.has_elr() {
            situations.push(Situation::OneZone);
        }
        situations.extend([Situation::OneZoneWithoutElr, Situation::AllPower]);
        situations
    }

    /// The settings to try, from the cheapest. Weaker ones than `min.insync.replicas=2` promise
    /// only one copy, so schedules that they happen to survive do not recommend them.
    pub fn candidates(&self, situation: Situation) -> &'static [usize] {
        if situation == Situation::SomeLoss {
            &[ACKS_1]
        } else if self.demand.as_ref().is_some_and(Demand::allows_loss) {
            &[ACKS_1, MIN_ISR_2, FLUSH]
        } else {
            &[MIN_ISR_2, FLUSH]
        }
    }

    /// The scenario of a situation under one setting. It has no faults.
    pub fn in_situation(&self, situation: Situation, setting: usize) -> Scenario {
        let mut scenario = if situation == Situation::Yours {
            self.full.clone()
        } else {
            self.in_three_zones(setting)
        };
        let variant = &mut scenario.variants[0];
        SETTINGS[setting].apply(variant);
        forbid_unclean_elections(variant);

        let mut tolerance = Tolerance::of_racks(1);
        tolerance.known_defects = ACCEPTED_DEFECTS.map(str::to_owned).into();
        variant.expect = vec![no_loss()];
        let claim = match situation {
            Situation::SomeLoss => {
                variant.expect.clear();
                "One zone fails at a time, and some records may be lost."
            }
            Situation::OneZone => "Only known defects lose records while one zone fails at a time.",
            Situation::OneZoneWithoutElr => {
                variant.cluster.config.eligible_leader_replicas_version = 0;
                let mut kinds = FaultKind::defaults();
                kinds.retain(|kind| ![FaultKind::LostDisk, FaultKind::MemberCrash].contains(kind));
                tolerance = tolerance.with_kinds(kinds);
                "Without ELR, only known defects lose records if one zone fails with intact disks."
            }
            Situation::AllPower => {
                tolerance.racks = Some(ZONES.len() as u32);
                let kinds = [FaultKind::Slow, FaultKind::Crash, FaultKind::PowerLoss];
                tolerance = tolerance.with_kinds(BTreeSet::from(kinds));
                "Only known defects lose records when all zones lose power together."
            }
            Situation::Yours => {
                let demand = self.demand.as_ref().expect("only such a file has this situation");
                tolerance = demand.tolerance.clone();
                variant.expect = demand.limits.clone();
                "Your cluster keeps its records within [tolerate]."
            }
        };
        variant.tolerance = Some(tolerance);

        // A leader drops a silent follower after up to one and a half times the allowed lag.
        let until_alone = variant.cluster.config.replica_lag_time_max * 2;
        let duration = Duration::from_secs(DURATION_S * stretch(variant)).max(until_alone);
        without_readers(&Scenario { title: claim.to_owned(), duration: Some(duration), ..scenario })
    }

    /// The user's scenario with its own settings, and only its limits on lost records. `None` if
    /// the file has no `[tolerate]`, or leaves its settings to a matrix.
    pub(crate) fn as_written(&self) -> Option<Scenario> {
        let demand = self.demand.as_ref().filter(|demand| demand.has_setting)?;
        let mut scenario = self.written.clone();
        scenario.title = "Your cluster keeps its records within [tolerate].".to_owned();
        scenario.variants[0].tolerance = Some(demand.tolerance.clone());
        scenario.variants[0].expect =
            demand.limits.iter().filter(|it| is_about_loss(it)).cloned().collect();
        Some(without_readers(&scenario))
    }

    /// The user's situation under one setting, with the unclean elections that the file allows.
    /// `None` if it allows none.
    pub(crate) fn with_unclean_elections(&self, setting: usize) -> Option<Scenario> {
        let own = &self.full.variants[0];
        let mut scenario = self.in_situation(Situation::Yours, setting);
        let mut has_any = false;
        for (topic, written) in scenario.variants[0].topics.iter_mut().zip(&own.topics) {
            if written.effective_config(&own.cluster.config).unclean_leader_election_enable {
                topic.config.insert(UNCLEAN_ELECTIONS.to_owned(), "true".to_owned());
                has_any = true;
            }
        }
        if has_any { Some(scenario) } else { None }
    }

    /// The user's brokers and three controllers in three zones, with one partition.
    fn in_three_zones(&self, setting: usize) -> Scenario {
        let mut scenario = self.three_records(setting);
        let variant = &mut scenario.variants[0];
        variant.topics[0].replicas.clear();

        let seconds = LOAD_S * stretch(variant);
        if let Role::Producer { load, .. } = &mut variant.workloads[0].role {
            load.rate = Some(Rate::per_second(RECORDS_PER_SECOND));
            load.records = RECORDS_PER_SECOND * seconds;
        }

        let cluster = &mut variant.cluster;
        let zones = ZONES.map(str::to_owned);
        cluster.racks = zones.iter().cycle().take(cluster.brokers as usize).cloned().collect();
        cluster.rack_aware = true;
        cluster.client_racks.clear();
        cluster.controllers = ZONES.len() as u32;
        cluster.observers = 0;
        cluster.controller_racks = if cluster.is_combined { Vec::new() } else { zones.into() };
        scenario
    }
}

/// A consumer that writes nothing can neither lose a record nor duplicate one. It stays only if
/// some other part of the file names it.
fn without_readers(scenario: &Scenario) -> Scenario {
    let is_reader =
        |client: &Workload| client.consumer_config().is_some() && client.output().is_none();

    let names_clients = |tolerance: &Tolerance| {
        let kinds = [FaultKind::MemberCrash, FaultKind::ClientCrash];
        tolerance.clients.is_some() || kinds.iter().any(|it| tolerance.named_kinds.contains(it))
    };
    let Variant { workloads, tolerance, .. } = &scenario.variants[0];
    if !workloads.iter().any(is_reader) || tolerance.as_ref().is_some_and(names_clients) {
        return scenario.clone();
    }

    let mut fewer = scenario.clone();
    let variant = &mut fewer.variants[0];
    for reader in variant.workloads.extract_if(.., |client| is_reader(client)) {
        variant.cluster.client_racks.remove(&reader.name);
    }
    variant.expect.retain(|expected| expected.group.is_none());
    faultline_trial::single(&fewer, 0).unwrap_or_else(|| scenario.clone())
}

fn forbid_unclean_elections(variant: &mut Variant) {
    for topic in &mut variant.topics {
        topic.config.insert(UNCLEAN_ELECTIONS.to_owned(), "false".to_owned());
    }
}
