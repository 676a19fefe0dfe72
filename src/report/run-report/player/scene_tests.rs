//! The scenes of simulated runs.

use std::collections::BTreeSet;

use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::Scenario;
use faultline_trace::TraceKind;
use faultline_trace::history::{EventType, MicroOp};

use super::*;

fn scenario(acks: &str) -> Scenario {
    let text = format!(
        "# A claim.\n[cluster.config]\n\"broker.session.timeout.ms\" = 2000\n\
             \"broker.heartbeat.interval.ms\" = 300\n\n\
             [[topic]]\nname = \"orders\"\nreplication-factor = 3\n\n\
             [[workload]]\nkind = \"produce\"\ntopic = \"orders\"\nrecords = 60\nrate = 30\n\
             acks = \"{acks}\"\n\n\
             [[fault]]\nat = \"500ms\"\ndo = \"delay\"\nfrom = \"broker(1)\"\nto = \"brokers\"\n\
             by = \"500ms\"\n\
             for = \"2s\"\n\n\
             [[fault]]\nat = \"1s\"\ndo = \"power-loss\"\ntarget = \"leader(orders-0)\"\n\
             for = \"4s\"\n"
    );
    faultline_scenario::parse("a", "a", &text)
        .unwrap_or_else(|error| panic!("{}", error.render(false, 100)))
}

/// Compares the page's last moment with the run's final read.
#[test]
fn the_last_moment_is_what_the_run_ended_with() {
    for acks in ["1", "all"] {
        let scenario = scenario(acks);
        let outcome = run_one(&scenario, 0, 1, RunOptions::default());
        let settings = Settings::of(&scenario.variants[0]);
        let partition = TopicPartition::parse("orders-0").expect("a partition");
        let scene = scene(
            &settings,
            &outcome,
            &outcome.trace,
            &Focus { partition, offset: Some(Offset(30)), at: outcome.ended_at },
        );
        assert_eq!(scene.to.0 - scene.from.0, 20);
        let mut logs: BTreeMap<BrokerId, BTreeMap<i64, i64>> = BTreeMap::new();
        for (_, change) in &scene.changes {
            match change {
                Change::Has(broker, from, _, values) => {
                    logs.entry(*broker).or_default().extend((from.0..).zip(values.iter().copied()));
                }
                Change::Gone(broker, from, to, ..) => {
                    logs.entry(*broker)
                        .or_default()
                        .retain(|offset, _| !(from.0..to.0).contains(offset));
                }
                _ => {}
            }
        }
        let mut read = BTreeMap::new();
        for op in outcome
            .history
            .to_events()
            .iter()
            .filter(|event| event.kind == EventType::Ok)
            .flat_map(|event| event.ops())
        {
            let MicroOp::Poll { records } = op else { continue };
            for (offset, value) in records.get("orders-0").into_iter().flatten() {
                let offset = offset.expect("polls tell offsets");
                if (scene.from.0..scene.to.0).contains(&offset) {
                    read.insert(offset, value.as_i64().expect("a number"));
                }
            }
        }
        assert_eq!(logs.len(), 3);
        assert!(logs.values().all(|log| *log == read), "acks={acks}: {logs:?} and {read:?}");
    }
}

/// Runs the playground's scenario with acks=all and these faults.
fn played(faults: &str) -> (RunOutcome, Scene) {
    let text = format!("{}\n{faults}", include_str!("../../../teach/playground/playground.toml"));
    let text = text.replace("acks = \"1\"", "acks = \"all\"");
    let scenario = faultline_scenario::parse("a", "a", &text)
        .unwrap_or_else(|error| panic!("{}", error.render(false, 100)));
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());
    let partition = TopicPartition::parse("orders-0").expect("a partition");
    let focus = Focus { partition, offset: None, at: outcome.ended_at };
    let scene =
        super::scene(&Settings::of(&scenario.variants[0]), &outcome, &outcome.trace, &focus);
    (outcome, scene)
}

#[test]
fn a_copy_on_its_way_is_not_lost() {
    // The power fails while the followers' copies of a record are on their way, which takes 300 ms.
    let (_, scene) = played(
        "[[fault]]\nat = \"1s\"\ndo = \"delay\"\nfrom = \"broker(1)\"\nto = \"brokers\"\n\
             by = \"300ms\"\n\n\
             [[fault]]\nwhen = \"sent(orders) >= 8\"\nafter = \"200ms\"\ndo = \"power-loss\"\n\
             target = \"broker(1)\"\n",
    );
    let down =
        scene.changes.iter().position(|(_, change)| *change == Change::Down(BrokerId(1), true));
    let (before, after) = scene.changes.split_at(down.expect("the power fails"));
    let copies = |changes: &[(u64, Change)]| -> BTreeSet<i64> {
        let copies = changes.iter().filter_map(|(_, change)| match change {
            Change::Has(BrokerId(2 | 3), _, LeaderEpoch(0), values) => Some(values.clone()),
            _ => None,
        });
        copies.flatten().collect()
    };
    assert!(
        !copies(after).is_subset(&copies(before)),
        "no copy was on its way: {:?}",
        scene.changes
    );
    let lost: Vec<&(u64, Change)> =
        scene.changes.iter().filter(|(_, change)| matches!(change, Change::Lost(..))).collect();
    assert!(lost.is_empty(), "{lost:?}");
}

#[test]
fn records_that_no_log_ever_had_are_shown() {
    let (outcome, scene) = played(
        "[[fault]]\nat = \"2s\"\ndo = \"partition\"\ngroups = [[\"broker(1)\", \"broker(2)\"], \
             [\"broker(3)\"]]\n\n\
             [[fault]]\nat = \"6.674s\"\ndo = \"power-loss\"\ntarget = \"broker(1)\"\n\n\
             [[fault]]\nat = \"8.376s\"\ndo = \"power-loss\"\ntarget = \"broker(2)\"\n",
    );
    let failed =
        outcome.trace.iter().filter(|event| matches!(event.what, TraceKind::Failed { .. })).count();
    assert!(failed > 1, "{failed}");
    let count =
        |is: fn(&Change) -> bool| scene.changes.iter().filter(|(_, change)| is(change)).count();
    assert_eq!(count(|change| matches!(change, Change::Sent(..))), 24);
    assert_eq!(count(|change| matches!(change, Change::Failed(..))), failed);
}

#[test]
fn an_open_transaction_holds_back_the_last_stable_offset() {
    let text = include_str!("../../../../scenarios/lessons/18-transactions.toml");
    let scenario = faultline_scenario::parse("a", "a", text).expect("it is shipped");
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let partition = TopicPartition::parse("orders-0").expect("a partition");
    let focus = Focus { partition, offset: None, at: outcome.ended_at };
    let scene =
        super::scene(&Settings::of(&scenario.variants[0]), &outcome, &outcome.trace, &focus);
    let (mut open, mut ended, mut stable) = (BTreeSet::<u64>::new(), Vec::new(), Vec::new());
    for (_, change) in &scene.changes {
        match change {
            Change::Open(values) => open.extend(values),
            Change::Ended(_, _, is_commit, values) => {
                assert!(values.iter().all(|value| open.remove(value)));
                ended.push((*is_commit, values.len()));
            }
            Change::Stable(offset) => stable.push(offset.0),
            _ => {}
        }
    }
    assert!(open.is_empty(), "{open:?}");
    assert_eq!(ended, [(true, 3), (false, 2)]);
    assert!(
        stable.is_sorted() && stable.contains(&4),
        "the second transaction begins at offset 4: {stable:?}"
    );
    assert_eq!(stable.last(), Some(&scene.log_end.0));
}
