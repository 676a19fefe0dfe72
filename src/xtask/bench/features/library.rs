//! Calls the Rust library as a user's test does. This is a process of its own, so that it has its
//! own peak of memory.
//!
//! The verdicts are only printed, because a fresh seed may find a bug.

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::Args;
use faultline_sim::{Profile, Scenario, incidents, schedules};
use proptest::strategy::{Strategy as _, ValueTree as _};

use super::inputs::runner;

/// Play the incidents of a scenario with the library.
#[derive(Args, Debug)]
pub struct LibraryArgs {
    scenario: PathBuf,
    /// Play this many cases of proptest instead.
    #[arg(long)]
    cases: Option<u32>,
    /// The seed of these cases.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub fn play(args: &LibraryArgs) -> Result<()> {
    let scenario = Scenario::load(&args.scenario)?;
    match args.cases {
        Some(cases) => play_cases(&scenario, cases, args.seed)?,
        None => print!("{}", incidents(&scenario)?),
    }
    Ok(())
}

fn play_cases(scenario: &Scenario, cases: u32, seed: u64) -> Result<()> {
    let strategy = schedules(scenario, Profile::All);
    let mut runner = runner(seed);

    let mut passed = 0;
    for _ in 0..cases {
        let case = strategy.new_tree(&mut runner).map_err(|reason| anyhow!("{reason}"))?.current();
        if case.run().check().is_ok() {
            passed += 1;
        }
    }
    println!("{passed} of {cases} cases passed");
    Ok(())
}
