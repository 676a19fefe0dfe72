//! The state machine that draws calm runs: one step at a time, each possible in the state that the
//! earlier ones have left. `setup` draws the first state, `clients` the workloads, and `steps` the
//! transitions. `faultline_checker::reference` is the model against which the run is checked.
//! `series` draws longer runs for Kafka's own code.
//!
//! `proptest-state-machine` does not fit. It applies each transition to a live system, and shrinks
//! its own list of transitions. Here the steps become a scenario file, which runs as a whole and
//! shrinks like any other.

mod clients;
mod series;
mod setup;
mod steps;

use faultline_scenario::calm::{required_of_brokers, required_of_client};
use faultline_scenario::{Role, Scenario, Variant, calm};
use faultline_trial::reparsed;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRng, TestRunner};

use self::clients::{Group, Member};
pub use self::series::Series;
use self::setup::Setup;
use super::dice::{Dice, Table};

/// No step takes this long.
const SLOT_MS: u64 = 200_000;
/// No run has more steps.
const STEPS_MAX: u64 = 32;
/// An administrator inspects the cluster between two steps.
const INSPECTION_MS: u64 = 200;

/// The servers for which a run is drawn.
#[derive(Clone, Copy)]
enum Purpose {
    /// A short run, which avoids most of Kafka's known defects.
    Model,
    /// One of several long runs for the same cluster.
    Kafka { series: Series, candidate: u64 },
}

/// A strategy for calm scenarios.
pub fn scenarios() -> BoxedStrategy<Scenario> {
    Just(()).prop_perturb(|(), rng| scenario(rng, Purpose::Model)).boxed()
}

/// The time that a step needs depends on the whole file. So the same steps are drawn twice: first
/// far apart, and then each as soon as the last one has settled.
fn scenario(rng: TestRng, purpose: Purpose) -> Scenario {
    let sparse =
        Machine::run(rng.clone(), purpose, (0..STEPS_MAX).map(|step| step * SLOT_MS).collect());
    let steps = calm::steps(&sparse.variants[0], None).expect("the machine draws calm steps");

    let mut starts_ms = vec![0];
    for slot in 0..STEPS_MAX {
        let ends_ms = steps.iter().map(|step| step.settled.as_millis() as u64);
        let end_ms = ends_ms.filter(|end_ms| end_ms / SLOT_MS == slot).max().unwrap_or(0);
        starts_ms.push(starts_ms[slot as usize] + end_ms % SLOT_MS + INSPECTION_MS);
    }
    reparsed(&Machine::run(rng, purpose, starts_ms)).expect("the required settings are valid")
}

/// The state after some steps, and the tables that lead to it.
struct Machine {
    dice: Dice,
    purpose: Purpose,
    setup: Setup,
    /// The start of each step.
    starts_ms: Vec<u64>,
    step: usize,
    /// The present number of partitions of `orders`.
    partitions: u32,
    groups: Vec<Group>,
    members: Vec<Member>,
    producers: Vec<Table>,
    consumers: Vec<Table>,
    faults: Vec<Table>,
}

impl Machine {
    fn run(rng: TestRng, purpose: Purpose, starts_ms: Vec<u64>) -> Scenario {
        let mut dice = Dice(TestRunner::new_with_rng(Config::default(), rng));
        let setup = match purpose {
            Purpose::Model => Setup::draw(&mut dice),
            Purpose::Kafka { series, .. } => Setup::draw_for(series.profile, &mut dice),
        };
        let mut text = setup.text(&mut dice);

        // From here on, each candidate has a random stream of its own.
        if let Purpose::Kafka { candidate, .. } = purpose {
            for _ in 0..candidate {
                dice = Dice(TestRunner::new_with_rng(Config::default(), dice.0.new_rng()));
            }
        }

        let mut machine = Machine {
            dice,
            purpose,
            partitions: setup.partitions,
            setup,
            starts_ms,
            step: 0,
            groups: Vec::new(),
            members: Vec::new(),
            producers: Vec::new(),
            consumers: Vec::new(),
            faults: Vec::new(),
        };
        machine.take_steps();

        for workload in machine.producers.iter().chain(&machine.consumers) {
            text += &workload.text("[[workload]]");
        }
        for fault in &machine.faults {
            text += &fault.text("[[fault]]");
        }
        let mut scenario =
            faultline_scenario::parse("generated", "", &text).unwrap_or_else(|error| {
                panic!("a drawn scenario is valid: {}\n{text}", error.render(false, 120))
            });
        make_calm(&mut scenario.variants[0]);
        scenario
    }

    fn start_ms(&self) -> u64 {
        self.starts_ms[self.step]
    }
}

/// Adds the settings that a calm scenario requires. They replace drawn values.
fn make_calm(variant: &mut Variant) {
    const VALID: &str = "a required setting is valid";
    variant.is_calm = true;
    for (key, value) in required_of_brokers(variant) {
        variant.cluster.config.set(key, value).expect(VALID);
    }

    for index in 0..variant.workloads.len() {
        for (key, value) in required_of_client(&variant.workloads[index], variant) {
            let workload = &mut variant.workloads[index];
            match &mut workload.role {
                Role::Producer { config, .. } => config.set(key, value).expect(VALID),
                Role::GroupMember { membership, .. } if key.starts_with("producer.") => {
                    membership.output.as_mut().expect(VALID).set(key, value);
                }
                Role::ShareMember { sharing, .. } if key.starts_with("share.") => {
                    sharing.settings.insert(key, value.to_owned());
                }
                _ => workload.consumer_config_mut().expect(VALID).set(key, value).expect(VALID),
            }
        }
    }
}
