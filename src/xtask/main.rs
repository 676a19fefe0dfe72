//! `cargo xtask`: the chores of Faultline's maintainers, which users of the program do not need.
//!
//! Begin reading at `suites/catalogue.rs`.
//!
//! The exit code is 0 for success, 1 if a check fails, and 2 for wrong usage or any other error.

mod bench;
mod defects;
mod fresh_clone;
mod man;
mod measured;
mod mirror;
mod mutants;
mod reseed;
mod site;
mod suites;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use faultline_scenario::{Shipped, ShippedScenario, find_files};

/// Chores of Faultline's maintainers.
#[derive(Parser, Debug)]
#[command(bin_name = "cargo xtask")]
enum Command {
    Test(suites::TestArgs),
    Long(suites::LongArgs),
    Bench(bench::BenchArgs),
    #[command(flatten)]
    BenchHelper(bench::Helper),
    /// Write all expected outputs again: snapshots, golden scripts, documents and pages.
    Bless,
    /// Count the instructions and cache misses that one record costs, with valgrind.
    Cost,
    /// Measure which lines of the decision code a fuzz campaign of 5,000 seeds reaches.
    Coverage,
    Defects(defects::DefectsArgs),
    /// Build the archive, the wheel, the jar and the npm package into target/dist.
    Dist,
    /// Run .ci/run in a fresh clone, and write its costs into docs/internals.md.
    FreshClone,
    /// Print the manual page of faultline.
    Man,
    Mirror(mirror::MirrorArgs),
    Mutants(mutants::MutantsArgs),
    Reseed(reseed::ReseedArgs),
    Site(site::SiteArgs),
}

fn main() -> ExitCode {
    faultline_lockstep::enter();
    faultline_services::install();
    faultline_allocator::keep_memory();

    let has_passed = match Command::parse() {
        Command::Test(args) => suites::test(&args),
        Command::Long(args) => suites::long(&args),
        Command::Bench(args) => bench::bench(&args).map(|()| true),
        Command::BenchHelper(helper) => helper.run(),
        Command::Bless => suites::BLESS.run(),
        Command::Cost => suites::COST.run(),
        Command::Coverage => suites::COVERAGE.run(),
        Command::Defects(args) => defects::defects(&args),
        Command::Dist => suites::DIST.run(),
        Command::FreshClone => fresh_clone::measure(),
        Command::Man => man::write(&mut std::io::stdout()).map(|()| true),
        Command::Mirror(args) => mirror::compare(&args),
        Command::Mutants(args) => mutants::mutants(&args),
        Command::Reseed(args) => reseed::reseed(&args),
        Command::Site(args) => site::site(&args).map(|()| true),
    };

    match has_passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns the top of the repository.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is src/xtask")
}

/// Returns the profile in which this program was built. The suites test the programs of that one.
fn profile() -> &'static str {
    let program = std::env::current_exe().ok();
    let folder = program.as_deref().and_then(Path::parent).and_then(Path::file_name);
    if folder.is_some_and(|folder| folder == "work") { "work" } else { "release" }
}

/// Reads the scenarios that the program contains, which are all of `scenarios/`.
fn shipped() -> anyhow::Result<Shipped> {
    let leak = |part: Option<&OsStr>| -> &'static str {
        part.unwrap_or_default().to_string_lossy().into_owned().leak()
    };
    let read = |file: PathBuf| {
        let text = std::fs::read_to_string(&file)?.leak();
        Ok(ShippedScenario {
            folder: leak(file.parent().and_then(Path::file_name)),
            name: leak(file.file_stem()),
            text,
        })
    };
    let files = find_files(&[root().join("scenarios")])?;
    let scenarios = files.into_iter().map(read).collect::<anyhow::Result<Vec<_>>>()?;
    Ok(Shipped { scenarios: scenarios.leak() })
}

/// Starts a measurement in real time.
#[allow(clippy::disallowed_types, reason = "benchmarks and test suites take real time")]
fn stopwatch() -> std::time::Instant {
    std::time::Instant::now()
}
