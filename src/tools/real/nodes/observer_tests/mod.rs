//! Tests the observer of real servers against the truth. It reads the frames and the files of our
//! own servers, whose true events are known.

mod audit;
mod files;
mod orders;
mod servers;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use faultline_checker::{Rule, RunOutcome, sees_all_losses};
use faultline_config::BrokerConfig;
use faultline_fuzz::shrink::without;
use faultline_fuzz::{Profile, generate};
use faultline_run_report::CheckedRun;
use faultline_runner::pool::lock;
use faultline_runner::run::{RunOptions, StartServers, records_of, run_one};
use faultline_scenario::Scenario;
use faultline_scenario::playable::{missing_for, missing_in_cluster};
use faultline_testkit::{sample, sweep};
use faultline_trace::machine_of;
use faultline_trace::outcome::End;
use faultline_trial::reparsed;
use itertools::Itertools as _;

use self::audit::Audit;
use super::kafka::directory_in_memory;

/// The seeds use these profiles in turn. Kafka cannot play a mirror.
const PROFILES: [Profile; 6] = [
    Profile::Replication,
    Profile::Storage,
    Profile::Groups,
    Profile::Transactions,
    Profile::All,
    Profile::Share,
];

/// The rules that rest on inferred events alone.
const REPLICATION_RULES: [Rule; 4] =
    [Rule::LogMatching, Rule::LeaderCompleteness, Rule::CandidateCompleteness, Rule::StrongIsr];

/// A run whose checker has seen only the inferred events.
struct Observed {
    outcome: RunOutcome,
    audit: Audit,
}

fn observe(scenario: &Scenario) -> Observed {
    let directory = directory_in_memory().unwrap();
    let path = directory.path().to_owned();
    let audit = Arc::<Mutex<Audit>>::default();
    let shared = audit.clone();
    let start: StartServers = Box::new(move |sim, recorder, variant| {
        Ok(servers::start(sim, recorder, variant, shared, path))
    });

    let options = RunOptions { real_servers: Some(start), ..RunOptions::default() };
    let outcome = run_one(scenario, 0, scenario.seed, options);
    let mut audit = std::mem::take(&mut *lock(&audit));
    if outcome.end != End::Complete {
        audit.mistakes.insert("end", format!("{:?}", outcome.end));
    }
    for violation in &outcome.violations {
        if REPLICATION_RULES.contains(&violation.rule)
            && violation.ruling.is_bug()
            && sees_all_losses(&scenario.variants[0])
        {
            audit.mistakes.insert("false alarm", violation.kind.to_string());
        }
    }

    for topic in &scenario.variants[0].topics {
        for partition in outcome.state.partitions_of(&topic.name) {
            let leader = machine_of(outcome.state.partitions[&partition].leader);
            audit.end_run(outcome.ended_at, leader.into(), partition.plain());
        }
    }
    Observed { outcome, audit }
}

/// The fuzzer's scenario without the faults that Kafka cannot play. Returns `None` if Kafka
/// cannot play its cluster, or if it has so many records that the test would be slow.
fn generated(profile: Profile, seed: u64) -> Option<Scenario> {
    let mut scenario = generate::scenario(profile, seed);
    let variant = &mut scenario.variants[0];
    variant.cluster.config.producer_id_block_size = BrokerConfig::default().producer_id_block_size;
    if missing_in_cluster(variant).is_some() || records_of(variant) > sweep(200, 500) {
        return None;
    }

    // Each write makes the test compare all files, so many partitions would take most of its time.
    for (key, value) in variant.cluster.config.entries() {
        if key.ends_with(".num.partitions") && value.parse::<u32>().unwrap() > 3 {
            variant.cluster.config.set(key, "3").unwrap();
        }
    }

    let unplayable = variant.faults.iter().positions(|fault| missing_for(fault).is_some());
    variant.faults = without(&variant.faults, &Vec::from_iter(unplayable), &[]);
    reparsed(&scenario)
}

#[test]
fn inferred_events_are_the_true_ones() {
    let mut mistakes = Vec::new();
    let mut compared = BTreeMap::<_, usize>::new();
    for seed in sample(40, 1..=300) {
        let profile = PROFILES[seed as usize % PROFILES.len()];
        let Some(scenario) = generated(profile, seed) else { continue };

        let audit = observe(&scenario).audit;
        for (kind, text) in audit.mistakes {
            mistakes.push(format!("{profile:?}, seed {seed}, {kind}: {text}"));
        }
        for (kind, count) in audit.compared {
            *compared.entry(kind).or_default() += count;
        }
    }

    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));

    // An observer that reports nothing invents nothing, so each kind must have occurred.
    let late = ["follows", "acknowledged", "refused", "served", "log start"];
    let others = ["decision", "elected", "loaded", "leads", "replicated", "truncated", "marker"];
    for kind in late.into_iter().chain(others) {
        assert!(compared.get(kind) > Some(&0), "no scenario has compared `{kind}`");
    }
}

fn observe_without_mistakes(text: &str) -> RunOutcome {
    let scenario = faultline_scenario::parse("case", "", text).unwrap();
    let Observed { outcome, audit } = observe(&scenario);
    assert_eq!(audit.mistakes, BTreeMap::new());
    outcome
}

#[test]
fn replica_that_returns_empty_is_seen_before_it_fetches() {
    let text = include_str!("../../../../../scenarios/reassignment/moved-back-loses-all.toml");
    let outcome = observe_without_mistakes(text);
    let mut rules = outcome.violations.iter().map(|violation| violation.rule);
    assert!(rules.contains(&Rule::CandidateCompleteness));
}

#[test]
fn brokers_own_produce_request_is_no_response() {
    observe_without_mistakes(include_str!("../testdata/dead-letter-written.toml"));
}

#[test]
fn only_the_tombstone_of_an_old_commit_is_an_expiry() {
    let shipped = include_str!("../../../../../scenarios/groups/expired-offsets.toml");
    let deletion = "[[fault]]\nat = '30s'\ndo = 'delete-topic'\ntarget = 'orders'\n";

    for (fault, expiries) in [("", Some(&2)), (deletion, None)] {
        let text = shipped.replace("records = 1300", "records = 50") + fault;
        let scenario = faultline_scenario::parse("case", "", &text).unwrap();
        let Observed { outcome, audit } = observe(&scenario);

        assert_eq!(audit.mistakes, BTreeMap::new());
        assert_eq!(audit.compared.get("expired"), expiries);
        assert!(outcome.violations.iter().all(|violation| !violation.ruling.is_bug()));
    }
}

#[test]
fn a_write_outage_has_the_same_modes_with_inferred_events() {
    let faults = [
        "do = 'crash'\ntarget = 'broker(N)'",
        "do = 'pause'\ntarget = 'broker(N)'",
        "do = 'isolate'\ntarget = 'broker(N)'",
        "do = 'partition'\ngroups = [['broker(N)'], ['broker(M)', 'broker(3)', 'controller']]",
    ];
    let modes = |run: CheckedRun| {
        Vec::from_iter(run.explanations.iter().map(|explanation| explanation.mode))
    };

    for (fault, [broker, other]) in faults.into_iter().cartesian_product([["1", "2"], ["2", "1"]]) {
        let fault = fault.replace('N', broker).replace('M', other);
        let text = format!(
            "# A claim.\n[[topic]]\nname = 'orders'\nreplicas = [[1, 3, 2]]\n\
             [[workload]]\nkind = 'produce'\ntopic = 'orders'\nacks = 'all'\n\
             records = 30\nrate = 2\n[[fault]]\nat = '1s'\nfor = '12s'\n{fault}\n"
        );
        let scenario = faultline_scenario::parse("case", "", &text).unwrap();

        let on_model = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let truth = modes(CheckedRun::of(&scenario, 0, &on_model));
        let observed = observe(&scenario).outcome;
        let inferred = modes(CheckedRun::on_kafka(&scenario, 0, &observed, String::new()));

        assert!(!truth.is_empty(), "{fault}");
        assert_eq!(inferred, truth, "{fault}");
    }
}
