//! Searches for a schedule in which a setting loses records.
//!
//! Random moments rarely hit the few milliseconds in which a record has only one copy. So the faults wait for an
//! acknowledgement or for a small ISR, and a slow link keeps the followers behind. The load is light, which makes a
//! run cheap. The cluster keeps its own timeouts.

use crate::fault_table;
use std::cell::Cell;

use faultline_fuzz::shrink::FewestFaults;
use faultline_runner::run::run_one;
use faultline_scenario::{Rate, Scenario, Variant, Workload, parse, render};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngAlgorithm, TestError, TestRng, TestRunner};
use serde::{Deserialize, Serialize};

use super::Run;
use super::incidents::{Incident, incident};

/// Records per second.
const RATE: u64 = 10;
/// The load outlasts `broker.session.timeout.ms` by this many seconds, so that records follow a failover.
const AFTER_FAILOVER_S: u64 = 10;

/// An incident, and the schedules that count as that incident.
pub struct Class {
    pub incident: &'static Incident,
    /// The heading of its row.
    pub heading: &'static str,
    /// Says which schedules the search draws, beyond the moment, the duration and a slow link.
    pub drawn: &'static str,
    /// The incidents that a reader takes for milder forms of this one.
    pub milder: &'static [&'static str],
    faults: fn(&Draw, &str) -> String,
}

/// The result of a search.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Search {
    /// The schedules that ran as drawn, up to the first one that lost records.
    pub schedules: u32,
    /// The file of a scenario that loses records, and that loses none without any one of its faults.
    pub smallest: Option<String>,
}

const LEADER_RESTART: Incident = Incident {
    name: "leader-restart",
    title: "the leader is restarted in good order",
    load_s: 6,
    faults: |p, _| fault_table("at = \"1s..3s\"", "controlled-shutdown", &format!("leader({p})"), "12s..13s"),
};

/// The power fails at a time, because the moment at which the ISR shrinks differs between settings. With Kafka's
/// default session of 9 s, the leader is alone by then.
const LAST_REPLICA: Incident = Incident {
    faults: |p, brokers| {
        incident("two-away").faults(p, brokers)
            + &fault_table("at = \"13s..16s\"", "power-loss", &format!("leader({p})"), "5s..15s")
    },
    ..*incident("last-replica")
};

/// The loss is what the disks have not yet written, so the moments cover one whole cycle of Linux's writeback.
const ALL_DARK: Incident = Incident {
    load_s: 45,
    faults: |_, _| fault_table("at = \"5s..40s\"", "power-loss", "brokers", "5s..15s"),
    ..*incident("all-dark")
};

/// The incidents, from the most common one to the rarest.
pub const CLASSES: [Class; 8] = [
    Class {
        incident: &LEADER_RESTART,
        heading: "The leader is restarted in good order",
        drawn: "The leader hands over before it stops, as in a rolling restart.",
        milder: &[],
        faults: |draw, p| fault_table(&draw.moment, "controlled-shutdown", &format!("leader({p})"), draw.lasts[0]),
    },
    Class {
        incident: incident("process-killed"),
        heading: "The leader's process is killed",
        drawn: "The page cache survives.",
        milder: &["leader-restart"],
        faults: |draw, p| fault_table(&draw.moment, "crash", &format!("leader({p})"), draw.lasts[0]),
    },
    Class {
        incident: incident("power-lost"),
        heading: "The leader loses power",
        drawn: "Of the pages that are not yet on the disk, none or some survive.",
        milder: &["process-killed"],
        faults: |draw, p| draw.power_loss(&draw.moment, &format!("leader({p})"), 0),
    },
    Class {
        incident: incident("network-split"),
        heading: "The leader is cut off from the cluster",
        drawn: "The leader loses its followers, the controller, or both. Producers still reach it.",
        milder: &[],
        faults: |draw, p| {
            let (followers, controller) = (format!("\"follower({p})\""), "\"controller\"".to_owned());
            let others = &[format!("{followers}, {controller}"), followers, controller][draw.choice % 3];
            let groups = format!("[[\"leader({p})\"], [{others}]]");
            format!(
                "\n[[fault]]\n{}\ndo = \"partition\"\ngroups = {groups}\nfor = \"{}\"\n",
                draw.moment, draw.lasts[0]
            )
        },
    },
    Class {
        incident: incident("two-away"),
        heading: "Both followers are away",
        drawn: "Each follower is stopped in good order, or cut off. None is killed.",
        milder: &[],
        faults: Draw::followers_away,
    },
    Class {
        incident: &LAST_REPLICA,
        heading: "Both followers are away, then the leader loses power",
        drawn: "The power fails once the leader is alone in the ISR. The brokers return in any order.",
        milder: &["power-lost", "two-away"],
        faults: |draw, p| {
            let alone = format!("when = \"isr({p}).size == 1\"\nafter = \"{}\"", draw.gap);
            draw.followers_away(p) + &draw.power_loss(&alone, &format!("leader({p})"), 0)
        },
    },
    Class {
        incident: incident("rack-dark"),
        heading: "Two brokers lose power (the search may also stop the third)",
        drawn: "The leader and a follower lose power within 2 s. The third broker may be in a restart.",
        milder: &["power-lost"],
        faults: |draw, p| {
            let third = fault_table("at = \"0s\"", "controlled-shutdown", &format!("follower({p}, 2)"), "20s");
            draw.both_lose_power(p, &format!("follower({p}, 1)")) + if draw.choice % 2 == 0 { "" } else { &third }
        },
    },
    Class {
        incident: &ALL_DARK,
        heading: "All brokers lose power",
        drawn: "They lose power within 2 s, and return in any order.",
        milder: &["rack-dark"],
        faults: |draw, p| draw.both_lose_power(p, &format!("follower({p})")),
    },
];

/// The free choices of one schedule.
#[derive(Clone, Debug)]
struct Draw {
    /// The trigger of the first fault.
    moment: String,
    /// The time between two faults.
    gap: &'static str,
    /// The durations of two faults.
    lasts: [&'static str; 2],
    /// The pages that survive a power loss although they were not flushed.
    pages: &'static str,
    /// Picks one of the forms of an incident.
    choice: usize,
    /// A fault that delays fetches, or nothing.
    slow: String,
    seed: u64,
}

impl Draw {
    fn strategy(topic: &str) -> impl Strategy<Value = Draw> + use<> {
        let (acked, p) = (format!("acked({topic})"), format!("{topic}-0"));
        let moment = (1..=2 * RATE, select(&["0s", "1ms", "5ms", "50ms"][..]))
            .prop_map(move |(count, after)| format!("when = \"{acked} >= {count}\"\nafter = \"{after}\""));
        // Some faults end before Kafka's default session of 9 s, and some after its default lag of 30 s.
        let lasts = || select(&["1s", "5s", "15s", "45s"][..]);
        // The followers stay in the ISR with these delays.
        let slow =
            (select(&["", ", 1", ", 2"][..]), select(&["20ms", "200ms", "1s"][..])).prop_map(move |(which, by)| {
                let link = format!("from = \"follower({p}{which})\"\nto = \"leader({p})\"");
                format!("\n[[fault]]\nat = \"0s\"\ndo = \"delay\"\n{link}\nby = \"{by}\"\nfor = \"5s\"\n")
            });
        let slow = prop_oneof![1 => Just(String::new()), 3 => slow];
        let (gap, pages) = (select(&["0s", "5ms", "500ms", "2s"][..]), select(&["nothing", "prefix", "subset"][..]));
        (moment, gap, [lasts(), lasts()], pages, 0..12_usize, slow, 1..1_000_u64).prop_map(
            |(moment, gap, lasts, pages, choice, slow, seed)| Draw { moment, gap, lasts, pages, choice, slow, seed },
        )
    }

    fn power_loss(&self, trigger: &str, target: &str, number: usize) -> String {
        fault_table(trigger, "power-loss", target, self.lasts[number]) + &format!("pages = \"{}\"\n", self.pages)
    }

    fn both_lose_power(&self, p: &str, other: &str) -> String {
        let then = format!("when = \"fault(1).started\"\nafter = \"{}\"", self.gap);
        self.power_loss(&self.moment, &format!("leader({p})"), 0) + &self.power_loss(&then, other, 1)
    }

    fn followers_away(&self, p: &str) -> String {
        let how = |bit: usize| ["controlled-shutdown", "isolate"][self.choice >> bit & 1];
        let lasts = if self.lasts[1] == "45s" { "60s" } else { "20s" };
        let then = format!("when = \"fault(1).started\"\nafter = \"{}\"", self.gap);
        fault_table(&self.moment, how(0), &format!("follower({p}, 1)"), lasts)
            + &fault_table(&then, how(1), &format!("follower({p}, 2)"), "20s")
    }
}

/// The place and the topic of the first producer with a rate, if that topic has three replicas.
pub fn producer(variant: &Variant) -> Option<(usize, String)> {
    let (place, name) = variant.workloads.iter().enumerate().find_map(|(place, workload)| match workload {
        Workload::Produce { topic, load, .. } => load.rate.map(|_| (place, topic)),
        Workload::Consume { .. } => None,
    })?;
    let topic = variant.topics.iter().find(|topic| topic.name == *name)?;
    (topic.replication_factor == 3).then(|| (place, name.clone()))
}

impl Class {
    /// `base` has no faults, and has the setting that `setting` describes.
    pub fn search(&self, base: &Scenario, setting: &str, schedules: u32) -> Search {
        let mut light = base.clone();
        light.title = format!("With {setting}, records can be lost when {}.", self.incident.title);
        let variant = &mut light.variants[0];
        let (place, topic) = producer(variant).expect("the plan has checked that");
        let mut producer = variant.workloads[place].clone();
        if let Workload::Produce { load, .. } = &mut producer {
            load.rate = Some(Rate::per_second(RATE));
            load.records = RATE * (variant.cluster.config.broker_session_timeout.as_secs() + AFTER_FAILOVER_S);
        }
        variant.workloads.retain(Workload::is_past);
        variant.workloads.insert(0, producer);
        let faults = self.faults;
        let scenarios = Draw::strategy(&topic).prop_map(move |draw| {
            let head = render(&Scenario { seed: draw.seed, ..light.clone() }, &[]);
            let text = head + &faults(&draw, &format!("{topic}-0")) + &draw.slow;
            parse("search", "", &text).unwrap_or_else(|error| panic!("{}", error.render(false, 100)))
        });
        let (tried, smallest) = first_loss(FewestFaults(scenarios), schedules);
        let metric = if setting == "acks=0" { "sent-and-missing" } else { "lost" };
        let file = |scenario| format!("{}\n[expect]\n\"*\" = {{ {metric} = \"> 0\" }}\n", render(&scenario, &[]));
        Search { schedules: tried, smallest: smallest.map(file) }
    }
}

/// Returns the number of scenarios that ran as drawn, and the first one that lost records, after shrinking.
fn first_loss(scenarios: impl Strategy<Value = Scenario>, cases: u32) -> (u32, Option<Scenario>) {
    let config = Config {
        cases,
        max_global_rejects: cases,
        max_shrink_iters: 100,
        failure_persistence: None,
        ..Config::default()
    };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let (tried, has_lost) = (Cell::new(0), Cell::new(false));
    let result = runner.run(&scenarios, |scenario| {
        let outcome = run_one(&scenario, 0, scenario.seed);
        let run = Run::of(&scenario, &outcome).filter(|_| outcome.faults.len() == scenario.variants[0].faults.len());
        let run = run.ok_or_else(|| TestCaseError::reject("the schedule did not happen as drawn"))?;
        tried.set(tried.get() + u32::from(!has_lost.get()));
        has_lost.set(has_lost.get() || run.lost > 0);
        prop_assert_eq!(run.lost, 0);
        Ok(())
    });
    match result {
        Err(TestError::Fail(reason, smallest)) => {
            assert!(has_lost.get(), "the search has panicked: {reason}");
            (tried.get(), Some(smallest))
        }
        Ok(()) | Err(TestError::Abort(_)) => (tried.get(), None),
    }
}
