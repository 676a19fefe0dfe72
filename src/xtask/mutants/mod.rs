//! `cargo xtask mutants` measures how many wrong decisions the fuzzer notices.
//!
//! All mutants of `mutants.toml` go into one copy of the source, behind one switch. A pass without
//! any mutant shows in which seeds each would change a decision. Each mutant then runs only those
//! seeds, until one raises an alarm.
//!
//! A miss means little if the mutant is harmless. So a mutant can have a scenario in
//! `tests/fixtures/mutants`, whose `[expect]` must be met without the mutant, and fail with it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use anyhow::{Context, Result, ensure};
use faultline_run_report::Expectations;
use faultline_runner::pool::cores;
use faultline_testkit::{Sweep, sample};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml_edit::{DocumentMut, Item, Table};

use crate::root;

const DRIVER_MANIFEST: &str = r#"
package = { name = "mutated", edition.workspace = true }

[dependencies]
faultline-allocator.workspace = true
faultline-fuzz.workspace = true
faultline-protocol.workspace = true
faultline-runner.workspace = true
faultline-scenario.workspace = true
faultline-verdict.workspace = true
serde_json.workspace = true
"#;

/// Plant wrong decisions in a copy of the source, and see which of them the fuzzer finds.
#[derive(clap::Args, Debug)]
pub struct MutantsArgs {
    /// The mutants to try. Without any, all are tried, and reports/mutants.md is written.
    names: Vec<String>,
    /// The length of the campaign. Mutants of the mirror get seeds of its own profile.
    #[arg(long, default_value_t = 1_200)]
    seeds: u64,
}

struct Mutant {
    name: String,
    /// The reason for which the fuzzer is known to miss it.
    missed: Option<String>,
    /// Whether its first campaign found it, if it belongs to the latest blind round.
    first_try: Option<bool>,
    edits: Vec<Edit>,
}

impl Mutant {
    /// The profile of the fuzzer that runs its code.
    fn profile(&self) -> &'static str {
        if self.edits[0].file.starts_with("src/kafka/mirror") { "mirror" } else { "all" }
    }
}

struct Edit {
    file: String,
    text: String,
    becomes: String,
}

/// The line that `driver.rs` prints for a seed.
#[derive(Deserialize)]
struct SeedLine {
    seed: u64,
    reached: Vec<usize>,
    alarm: Option<String>,
}

/// The line that `driver.rs` prints for a scenario.
#[derive(Deserialize)]
struct ScenarioResult {
    expectations: Expectations,
    problems: Vec<String>,
}

impl ScenarioResult {
    /// An expectation that was not checked is no evidence of harm.
    fn shows_harm(&self) -> bool {
        self.expectations == Expectations::Failed
    }
}

/// Returns whether every scenario shows the harm of its mutant, and every mutant was found that is
/// not recorded as missed.
pub fn mutants(MutantsArgs { names, seeds }: &MutantsArgs) -> Result<bool> {
    let mutants = catalogue()?;
    let copy = root().join("target/mutants");

    let mut names = names.clone();
    if names.is_empty() && matches!(Sweep::asked_for(), Sweep::Sample { .. }) {
        names = sample(1, mutants.iter().map(|mutant| mutant.name.clone()));
    }
    for name in &names {
        ensure!(mutants.iter().any(|mutant| mutant.name == *name), "there is no mutant `{name}`");
    }
    build(&copy, &mutants)?;

    let is_chosen = |mutant: &Mutant| names.is_empty() || names.contains(&mutant.name);
    let mut has_passed = true;
    for (number, mutant) in mutants.iter().enumerate().filter(|(_, mutant)| is_chosen(mutant)) {
        has_passed &= check_scenario(&copy, number, &mutant.name)?;
    }

    let mut clean = BTreeMap::new();
    for profile in ["all", "mirror"] {
        if !mutants.iter().any(|mutant| is_chosen(mutant) && mutant.profile() == profile) {
            continue;
        }
        let mut runs = run_seeds(&copy, profile, None, &Vec::from_iter(1..=*seeds))?;
        for SeedLine { seed, alarm, .. } in runs.extract_if(.., |run| run.alarm.is_some()) {
            let alarm = alarm.unwrap_or_default();
            println!(
                "Seed {seed} of {profile} is left out, because it fails without a mutant: {alarm}"
            );
        }
        clean.insert(profile, runs);
    }

    let mut rows = String::new();
    let mut found = 0;
    for (number, mutant) in mutants.iter().enumerate().filter(|(_, mutant)| is_chosen(mutant)) {
        let Mutant { name, missed, .. } = mutant;
        let profile = mutant.profile();
        let reaching = clean[profile].iter().filter(|run| run.reached.contains(&number));
        let reaching = Vec::from_iter(reaching.map(|run| run.seed));
        let reached = reaching.len();
        let runs = run_seeds(&copy, profile, Some(number), &reaching)?;

        let result = if let Some(SeedLine { seed, alarm: Some(alarm), .. }) = runs.last() {
            found += 1;
            format!("{seed} | {alarm}")
        } else {
            has_passed &= missed.is_some();
            let kind = if reached == 0 { "Not reached" } else { "No harm seen" };
            format!("| **{kind}.** {}", missed.as_deref().unwrap_or("It was found before."))
        };
        let row = format!("| `{name}` | {reached} | {} | {result} |\n", runs.len());
        print!("{row}");
        rows += &row;
    }

    if names.is_empty() {
        let first_tries = Vec::from_iter(mutants.iter().filter_map(|mutant| mutant.first_try));
        let blind = first_tries.len();
        let at_once = first_tries.iter().filter(|was_found| **was_found).count();
        let report = format!(
            "# Mutants\n\n**In a blind test, the fuzzer found {at_once} of {blind} mutants.** \
             They were written without sight of the checker and the fuzzer, and end the table.\n\n\
             It finds {found} of all {} mutants within {seeds} seeds. That metric flatters \
             it, because checks were added for many of them. It also counts `cross-check`, \
             which is an alarm about Faultline itself. `cargo xtask mutants` writes this \
             file.\n\n| Mutant | Seeds that reach it | Of those, tried | Found by seed | Alarm |\n\
             |---|---|---|---|---|\n{rows}",
            mutants.len()
        );
        fs::write(root().join("reports/mutants.md"), report)?;
    }
    Ok(has_passed)
}

fn catalogue() -> Result<Vec<Mutant>> {
    let document: DocumentMut =
        fs::read_to_string(root().join("src/xtask/mutants/mutants.toml"))?.parse()?;
    let text = |table: &Table, key| Some(table.get(key)?.as_str()?.to_owned());
    let edit = |table| {
        Some(Edit {
            file: text(table, "file")?,
            text: text(table, "text")?,
            becomes: text(table, "becomes")?,
        })
    };

    let mut mutants = Vec::new();
    for (name, item) in document.iter() {
        let edits = item
            .get("edit")
            .and_then(Item::as_array_of_tables)
            .and_then(|all| all.iter().map(edit).collect());
        let edits = edits
            .with_context(|| format!("`{name}` needs edits with `file`, `text` and `becomes`"))?;
        mutants.push(Mutant {
            name: name.to_owned(),
            missed: item.as_table().and_then(|table| text(table, "missed")),
            first_try: item.get("found-at-first-try").and_then(Item::as_bool),
            edits,
        });
    }
    Ok(mutants)
}

/// The files in which the copy differs from the repository.
fn mutated_files(mutants: &[Mutant]) -> Result<BTreeMap<&str, String>> {
    let read = |file: &str| fs::read_to_string(root().join(file)).with_context(|| file.to_owned());
    let mut files = BTreeMap::from([
        (
            "src/kafka/protocol/lib.rs",
            read("src/kafka/protocol/lib.rs")?
                + "pub mod switch;\nextern crate self as faultline_protocol;\n",
        ),
        ("src/kafka/protocol/switch.rs", read("src/xtask/mutants/switch.rs")?),
        ("src/search/mutated/src/main.rs", read("src/xtask/mutants/driver.rs")?),
        ("src/search/mutated/Cargo.toml", DRIVER_MANIFEST.to_owned()),
    ]);

    for (number, Mutant { name, edits, .. }) in mutants.iter().enumerate() {
        for Edit { file, text, becomes } in edits {
            let source = files.entry(file).or_insert(read(file)?);
            ensure!(
                source.matches(text).count() == 1,
                "the text of `{name}` must occur once in {file}: {text}"
            );
            ensure!(becomes.contains("MUTANT"), "`{name}` would always be on");
            let switch = format!("faultline_protocol::switch::is_on({number})");
            *source = source.replace(text, &becomes.replace("MUTANT", &switch).replace('@', text));
        }
    }
    Ok(files)
}

fn build(copy: &Path, mutants: &[Mutant]) -> Result<()> {
    let mutated = mutated_files(mutants)?;
    let list = ["ls-files", "--cached", "--others", "--exclude-standard"];
    let listed =
        String::from_utf8(Command::new("git").args(list).current_dir(root()).output()?.stdout)?;

    for file in
        listed.lines().filter(|file| root().join(file).is_file()).chain(mutated.keys().copied())
    {
        let content = mutated
            .get(file)
            .map_or_else(|| fs::read(root().join(file)), |text| Ok(text.clone().into()))?;

        // A file that keeps its time is not compiled again.
        let path = copy.join(file);
        if fs::read(&path).ok().as_ref() != Some(&content) {
            fs::create_dir_all(path.parent().expect("it is inside the copy"))?;
            fs::write(&path, content)?;
            if let Ok(original) = root().join(file).metadata() {
                fs::set_permissions(path, original.permissions())?;
            }
        }
    }

    let build = ["build", "--release", "--quiet", "--target-dir", "target", "--bin", "mutated"];
    ensure!(
        Command::new("cargo").args(build).current_dir(copy).status()?.success(),
        "the mutants do not compile"
    );
    Ok(())
}

/// Returns false, and prints the reason, if the mutant has a scenario that does not show its harm.
fn check_scenario(copy: &Path, number: usize, name: &str) -> Result<bool> {
    let file = format!("tests/fixtures/mutants/{name}.toml");
    if !root().join(&file).exists() {
        return Ok(true);
    }

    let clean: ScenarioResult = run_driver(copy, "scenario", None, &file)?;
    if clean.expectations != Expectations::Met {
        println!("{file} fails without its mutant: {}", clean.problems.join("; "));
        return Ok(false);
    }

    let mutated: ScenarioResult = run_driver(copy, "scenario", Some(number), &file)?;
    if !mutated.shows_harm() {
        let result = mutated.expectations.text();
        println!("{file} shows no harm, because its expectations are {result} with its mutant.");
    }
    Ok(mutated.shows_harm())
}

/// Runs the seeds on all cores, and returns the runs in the order of `seeds`. With a mutant, they
/// end with the first alarm. Each run has its own process, because the switch is global.
fn run_seeds(
    copy: &Path,
    profile: &str,
    mutant: Option<usize>,
    seeds: &[u64],
) -> Result<Vec<SeedLine>> {
    let next = AtomicUsize::new(0);
    let end = AtomicUsize::new(seeds.len());
    let work = || {
        let mut results = Vec::new();
        loop {
            let index = next.fetch_add(1, Relaxed);
            if index >= end.load(Relaxed) {
                return results;
            }

            let result: Result<SeedLine> =
                run_driver(copy, profile, mutant, &seeds[index].to_string());
            let is_last = match &result {
                Ok(run) => mutant.is_some() && run.alarm.is_some(),
                Err(_) => true,
            };
            if is_last {
                end.fetch_min(index + 1, Relaxed);
            }
            results.push((index, result));
        }
    };

    let mut results = BTreeMap::new();
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..cores()).map(|_| scope.spawn(work)));
        for worker in workers {
            results.extend(worker.join().expect("a worker returns its errors"));
        }
    });

    // Later runs may have begun before the alarm. They would make the report depend on timing.
    results.into_values().take(end.into_inner()).collect()
}

/// Runs the driver for one seed or scenario, and parses the line that it prints.
fn run_driver<T: DeserializeOwned>(
    copy: &Path,
    mode: &str,
    mutant: Option<usize>,
    input: &str,
) -> Result<T> {
    let mutant = mutant.map_or("none".to_owned(), |number| number.to_string());
    let output = Command::new(copy.join("target/release/mutated"))
        .args([mode, &mutant, input])
        .current_dir(root())
        .stderr(Stdio::null())
        .output()?;
    ensure!(
        output.status.success(),
        "`mutated {mode} {mutant} {input}` ended with {}",
        output.status
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::{Expectations, ScenarioResult};

    #[test]
    fn only_a_failed_expectation_shows_harm() {
        use Expectations::{Failed, Met, PartlyChecked, Unchecked};
        for expectations in [Met, PartlyChecked, Unchecked, Failed] {
            let line = serde_json::json!({ "expectations": expectations, "problems": [] });
            let result: ScenarioResult = serde_json::from_value(line).unwrap();
            assert_eq!(result.shows_harm(), expectations == Failed);
        }
    }

    #[test]
    fn every_mutant_finds_its_text() {
        super::mutated_files(&super::catalogue().unwrap()).unwrap();
    }
}
