//! Campaigns within `[tolerate]`.

use std::sync::atomic::AtomicBool;

use faultline_checker::{Class, Failure, RunOutcome};
use faultline_fuzz::campaign::{self, Campaign, Part, Tally};
use faultline_fuzz::own::UserScenario;
use faultline_fuzz::shrink::{self, Keep};
use faultline_fuzz::{Profile, generate};
use faultline_run_report::{CheckedRun, Metric};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{FaultKind, Scenario, Target, parse, render};
use faultline_testkit::sample_size;
use faultline_trial::known;

const ONE_ZONE: &str = include_str!("../../fixtures/cases/one-zone.toml");

fn read(text: &str) -> Scenario {
    parse("own", "", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

/// Stops at the first failure.
fn fuzz(text: &str, seeds: u64) -> (Campaign, Tally) {
    let own = UserScenario::new("own.toml", text);
    let campaign = Campaign { own: Some(own), ..Campaign::plain(Profile::All, seeds) };
    let part = Part { failures_max: 1, ..Part::whole(1) };
    let tally = campaign::run(&campaign, &part, &AtomicBool::new(false), |_| (), |_| ());
    (campaign, tally)
}

#[test]
fn the_usual_settings_survive_one_rack() {
    let (_, tally) = fuzz(ONE_ZONE, sample_size(20, 2_000).into());
    assert_eq!(tally.found, []);
    assert!(tally.tested.unwrap().schedules > tally.runs * 3 / 4);
}

#[test]
fn weaker_setups_fail_and_shrink_to_faults_that_fit_the_budget_as_written() {
    let in_one_rack = ONE_ZONE
        .replace(r#"racks = ["a", "b", "c"]"#, "brokers = 4, racks = ['a', 'a', 'a', 'b']")
        .replace("partitions = 3, replication-factor = 3", "replicas = [[1, 2, 3]]");
    let weaker = [
        ONE_ZONE.replace("\"all\"", "'1'"),
        ONE_ZONE.replace("racks = 1", "racks = 3"),
        in_one_rack,
    ];

    for text in weaker {
        let (campaign, tally) = fuzz(&text, 200);
        let shrunk = campaign.shrink(tally.found.first().expect(&text), &|_| ()).scenario;
        let outcome = run_one(&shrunk, 0, shrunk.seed, RunOptions::default());
        assert!(
            CheckedRun::with_metrics(&shrunk, 0, &outcome).metrics.shown(Metric::Lost) > 0,
            "{text}"
        );

        let variant = &shrunk.variants[0];
        let tolerance = variant.tolerance.as_ref().unwrap();
        assert_eq!(variant.tolerance, read(&text).variants[0].tolerance);
        for (index, fault) in variant.faults.iter().enumerate() {
            let admission = &outcome.admissions[&index];
            assert_eq!(admission.admitted_at, Some(admission.due_at), "{fault:?}");
            assert!(tolerance.allows(fault, variant), "{fault:?}");
            assert!(
                fault.duration.is_some() || !fault.action.lasts(),
                "{fault:?} is not shortened"
            );
        }
    }
}

#[test]
fn the_machines_of_a_rack_shrink_to_that_rack_and_to_a_short_fault() {
    let crash = |id| format!("{{ at = '2s', do = 'crash', target = 'broker({id})', for = '17s' }}");
    let text = ONE_ZONE
        .replace(r#"racks = ["a", "b", "c"]"#, "racks = ['a', 'a', 'b']")
        .replace("lost = 0", "write-outage = '< 3s'");
    let own = read(&format!("{text}fault = [{}, {}]", crash(1), crash(2)));

    let both_fail = |scenario: &Scenario, outcome: &RunOutcome| {
        let hit: usize = outcome.faults.iter().map(|fault| fault.resolved.len()).sum();
        shrink::unexpected(scenario, outcome).filter(|_| hit == 2)
    };
    let failure = both_fail(&own, &run_one(&own, 0, own.seed, RunOptions::default())).unwrap();
    let shrunk = shrink::shrink_keeping(Keep::Setup, &own, failure, &both_fail, &|_| ()).scenario;

    let [fault] = &shrunk.variants[0].faults[..] else { panic!("{}", render(&shrunk, &[])) };
    assert_eq!(fault.target, Some(Target::Rack("a".to_owned())));
    assert!(fault.duration.is_some_and(|length| length.as_secs() < 17), "{fault:?}");
}

#[test]
fn writes_that_stop_for_as_long_as_a_rack_is_down_fail_a_limit_above_all_timeouts() {
    let text = ONE_ZONE
        .replace("duration = \"20s\"", "")
        .replace("replicas\" = 2", "replicas\" = 3")
        .replace("racks = 1", "racks = 1, kinds = ['crash']")
        .replace("lost = 0", "write-outage = '< 90s'");

    let (_, tally) = fuzz(&text, 50);
    assert_eq!(tally.found[0].failure.signature.rule.to_string(), "write-outage");
}

#[test]
fn a_tolerated_kind_is_drawn_and_no_other() {
    for kind in FaultKind::all() {
        let table = format!("racks = 1, kinds = ['{}']", kind.name());
        let mut text = ONE_ZONE.replace("racks = 1", &table);
        if kind == FaultKind::MemberCrash {
            let member = "{ kind = 'consume', topic = 'payments', group = 'g', clients = 2 }";
            text = text.replace("workload = [", &format!("workload = [{member}, "));
        }
        let own = read(&text);

        let mut drawn = 0;
        for seed in 1..=5 {
            let variant = generate::schedule(&own, Profile::All, seed).variants.remove(0);
            for fault in variant.faults.iter().filter(|fault| !fault.action.is_repair()) {
                assert_eq!(FaultKind::of(fault, &variant), Some(kind), "{fault:?}");
                drawn += 1;
            }
        }
        assert!(drawn > 0, "{kind:?}");
    }
}

/// Checks a shipped scenario with other expectations, as a campaign would.
fn failure(shipped: &str, accepted: &str, expected: &str) -> Option<Failure> {
    let (body, _) = shipped.split_once("[expect]").unwrap();
    let tables =
        format!("[tolerate]\nknown-defects = ['{accepted}']\n[expect]\n'*' = {{ {expected} }}");
    let own = read(&format!("{body}{tables}"));
    let run = CheckedRun::with_metrics(&own, 0, &run_one(&own, 0, own.seed, RunOptions::default()));
    known::check(&own, &run, Class::Bug).0
}

#[test]
fn a_known_defect_is_named_and_its_name_accepts_only_its_own_harm() {
    let of_checker = include_str!("../../../scenarios/isr/raised-min-isr-unheard.toml");
    let of_release = include_str!("../../../scenarios/isr/forgotten-isr-proposal.toml")
        .replace(r#"defects = ["none", "equal-epoch-drops-pending"]"#, "kafka = ['4.4']");

    for (text, name) in
        [(of_checker, "raised-min-isr-unheard"), (&of_release, "equal-epoch-drops-pending")]
    {
        let site = failure(text, "lost-revocation", "lost = 0").expect(name).signature.site;
        assert!(site.ends_with(&format!("the known defect {name}")), "{site}");
        assert_eq!(failure(text, name, "lost = 0"), None);

        let other = failure(text, name, "lost = 0, write-outage = '< 1s'").expect(name);
        assert_eq!(other.signature.rule.to_string(), "write-outage");

        let with_dead_disks = text.replace(
            "[expect]",
            "[[fault]]\nat = '40s'\ndo = 'disk-replace'\ntarget = 'disk(brokers)'\n\
             for = '1s'\n[expect]",
        );
        assert!(failure(&with_dead_disks, name, "lost = 0").is_some(), "{name}");
    }
}

/// One record of its copy has the bytes of a hundred, and so needs far longer on this network.
fn large(latency: &str) -> Campaign {
    let text = format!(
        "# Orders are acknowledged quickly.
        duration = '7s'
        cluster = {{ bandwidth = '2MB/s' }}
        topic = [{{ name = 'orders', replication-factor = 3 }}]
        workload = [{{ kind = 'produce', topic = 'orders', acks = 'all', rate = 300,
            value-bytes = 1000 }}]
        tolerate = {{ kinds = ['stop'], machines = 1 }}
        expect.'*' = {{ latency = '< {latency}' }}"
    );
    Campaign { own: Some(UserScenario::new("own.toml", &text)), ..Campaign::plain(Profile::All, 1) }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_wait_of_a_seed_on_a_copy_counts_only_if_it_recurs_at_full_size() {
    for (limit, expected) in [("1ms", (1, 0)), ("120ms", (0, 1))] {
        let campaign = large(limit);
        let mut tally = campaign.try_seed(1);
        assert_eq!((tally.found.len(), tally.unconfirmed.len()), (0, 1), "{limit}");

        campaign.confirm(&mut tally, &Default::default());
        assert_eq!(tally.unconfirmed, []);
        assert_eq!((tally.found.len(), tally.only_on_copy.len()), expected, "{limit}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn one_of_the_worst_seeds_confirms_a_wait_and_all_of_them_count() {
    let campaign = large("1ms");
    let runs = (1..=40).map(|seed| campaign.try_seed(seed));
    let mut tally = Tally::default();
    for run in runs.filter(|run| !run.unconfirmed.is_empty()).take(6) {
        tally.add(run);
    }

    // The latest seeds are made the worst.
    let seeds = Vec::from_iter(tally.unconfirmed[0].seeds.clone());
    assert_eq!(tally.excesses.len(), 6);
    tally.excesses = seeds.iter().copied().zip(1..).collect();

    campaign.confirm(&mut tally, &Default::default());
    assert!(seeds[3..].contains(&tally.found[0].seed()), "{:?}", tally.found);
    assert_eq!(tally.failing_runs(), 6);
}
