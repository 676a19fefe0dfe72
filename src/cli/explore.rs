//! `faultline explore` tries each fault at each moment, and finds the fewest failures that lose a
//! record.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use faultline_explore::{Explored, Options, Outcome, Reductions, Round, Space, Tally};
use faultline_fuzz::shard::{Block, Plan, Shard};
use faultline_run_report::chart::counted;
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::{SCHEMA, wrap};
use faultline_runner::pool::lock;
use faultline_scenario::escape::shell_word;
use faultline_scenario::{Scenario, Shipped, parse_duration};
use faultline_search_report::explored;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::admission::{admit, consent_option};
use super::shard::{self, Log};
use super::{
    Choice, Exit, HumanOrJson, RunFormat, inform, interrupt, length, memory, pool, stdout_look,
    stop_on_signal, to_json,
};

/// Each block of a sharded search has this share of every round.
const BLOCKS: u64 = 256;

/// Find the fewest failures that lose a record, by trying each fault at each moment.
///
/// Each fault is put between every two events of a run, and each further fault between the events
/// of that run. Slow messages are tried too, and do not count as failures. The file's own faults
/// stay and are not counted, and its expectations are ignored. Keep the scenario small: with three
/// records, one failure takes seconds and two take minutes. If there are too many schedules, a
/// sample is drawn, and the result says so. The table `[tolerate]` limits the kinds of fault, and
/// the servers that are unhealthy at once. `faultline help searches.md` has more.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  faultline explore three-records
  faultline explore mine.toml --max-faults 2 --variant acks=all
  faultline explore mine.toml --max-faults 3 --set tolerate.kinds=crash,power-loss
  faultline explore mine.toml --max-faults 4 --set tolerate.racks=1 --time 10m
  faultline explore mine.toml --max-faults 2 --shard 1/8 --out search; faultline merge search

Exit codes:
  0  no schedule that was tried lost a record or violated an invariant
  1  one did
  2  wrong usage, or a bad file
  3  a run could not finish, or the search was stopped before it had reached --max-faults")]
pub struct ExploreArgs {
    /// A scenario: a file, or the name of a shipped one.
    #[arg(value_name = "SCENARIO")]
    scenario: PathBuf,
    /// The maximum number of failures in a schedule. An operator's action counts as one.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u8).range(0..=20)
    )]
    max_faults: u8,
    #[command(flatten)]
    choice: Choice,
    /// Sample a number of failures that has more schedules than this [default: up to 200,000, fewer
    /// for a large run]
    #[arg(long, value_name = "N")]
    schedules: Option<usize>,
    /// The size of each sample [default: up to 2,000, fewer for a large run]
    #[arg(long, value_name = "N")]
    samples: Option<usize>,
    /// After a loss, still try all schedules with more failures, and not only a sample. They may
    /// break a rule.
    #[arg(long)]
    keep_going: bool,
    /// Also try the moments and brokers that are equivalent to one already tried.
    #[arg(long)]
    no_reductions: bool,
    /// Stop after this time, and say how far the search was complete. Ctrl-C does the same, but
    /// shrinks nothing.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    time: Option<Duration>,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Run the I-th of N parts, for `faultline merge`. The same command continues a part that was
    /// interrupted.
    #[arg(long, value_name = "I/N", requires = "out", conflicts_with_all = ["time", "format"])]
    shard: Option<Shard>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = RunFormat::Human)]
    format: RunFormat,
    /// Directory for the scenarios that were found, and their pages [default: reports/explore/NAME]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl ExploreArgs {
    fn options(&self) -> Options {
        Options {
            schedules: self.schedules,
            samples: self.samples,
            keeps_going: self.keep_going,
            reductions: if self.no_reductions { Reductions::NONE } else { Reductions::ALL },
            ..Options::up_to(self.max_faults.into())
        }
    }

    /// The command line, with the options that decide the result.
    fn command(&self) -> String {
        let values = [
            ("max-faults", self.max_faults.to_string()),
            ("variant", self.choice.variant.join(",")),
            ("seed", self.choice.seed.iter().join("")),
            ("schedules", self.schedules.iter().join("")),
            ("samples", self.samples.iter().join("")),
        ];

        let mut command =
            format!("faultline explore {}", shell_word(&self.scenario.display().to_string()));
        command += consent_option();
        command += &faultline_run_report::set_options(&self.choice.set);
        for (name, value) in values {
            if !value.is_empty() {
                command += &format!(" --{name} {}", shell_word(&value));
            }
        }
        if self.keep_going {
            command += " --keep-going";
        }
        if self.no_reductions {
            command += " --no-reductions";
        }
        command
    }
}

/// All that decides the result of a search.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Search {
    command: String,
    name: String,
    file: String,
    text: String,
    /// The notes on the user's files, whose ignored keys the text lacks.
    #[serde(default)]
    notes: Vec<String>,
    seed: u64,
    variants: Vec<usize>,
    options: Options,
}

/// The result of one block, for each variant.
#[derive(Clone, Serialize, Deserialize)]
pub struct Share {
    variants: Vec<Tally>,
}

impl Plan for Search {
    const NAME: &'static str = "explore";
    type Result = Share;

    fn blocks(&self) -> u64 {
        BLOCKS
    }

    fn command(&self) -> String {
        self.command.clone()
    }

    fn changed_input(&self, _: &Search) -> String {
        format!("the scenario {}", self.name)
    }
}

/// One variant during a search.
struct Part {
    /// `None` if the scenario has no matrix.
    label: Option<String>,
    space: Space,
}

impl Search {
    fn parts(&self) -> anyhow::Result<Vec<Part>> {
        let scenario = Scenario {
            seed: self.seed,
            ..faultline_scenario::parse(&self.name, &self.file, &self.text)?
        };
        admit(self.variants.iter().map(|index| (&scenario, &scenario.variants[*index])))?;
        if scenario.variants[0].mirror.is_some() {
            bail!("cannot explore {}: the search does not know a second cluster", self.name);
        }

        let mut parts = Vec::new();
        for &index in &self.variants {
            let variant = &scenario.variants[index];
            let space = Space::of(&scenario, index, self.options.clone());
            let label = if variant.point.is_empty() { None } else { Some(variant.label()) };
            if let Some(reason) = space.vacuous() {
                bail!(
                    "cannot explore {}: {reason}",
                    [&self.name].into_iter().chain(&label).join(" with ")
                );
            }
            parts.push(Part { label, space });
        }
        Ok(parts)
    }
}

impl Part {
    fn announce(&self, round: &Round) {
        if round.failures == 0 {
            return;
        }

        let noun = if round.is_sampled() { "sampled schedule" } else { "schedule" };
        let size = counted(round.size as u64, noun);
        let failures = counted(round.failures as u64, "failure");
        match &self.label {
            Some(label) => inform(&format!("{label}: {size} with {failures}")),
            None => inform(&format!("{size} with {failures}")),
        }
    }
}

pub fn explore(args: &ExploreArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let source = shipped.find(&args.scenario)?;
    let (text, scenario) = super::choice::read(&source, &args.choice.set)?;
    admit(args.choice.of(&scenario))?;
    for note in &scenario.notes {
        inform(&format!("note: {note}"));
    }
    if let Some(tolerance) = &scenario.variants[0].tolerance {
        super::fuzz::check_known_defects(&tolerance.known_defects)?;
    }

    let variants = args.choice.variants(&scenario)?;
    length::warn(&scenario);
    let jobs = memory::fitting_jobs(variants.iter().map(|it| (&scenario, *it)), args.jobs);
    let args = &ExploreArgs { jobs: Some(jobs), ..args.clone() };

    let out = args.out.clone().unwrap_or_else(|| Path::new("reports/explore").join(&scenario.name));
    let out = OutputFolder::new(out);
    if args.shard.is_none() {
        out.check(["report.json"])?;
    }

    let search = Search {
        command: args.command(),
        text,
        seed: args.choice.seed.unwrap_or(scenario.seed),
        variants,
        options: args.options(),
        name: scenario.name,
        file: scenario.file,
        notes: scenario.notes,
    };

    let spinner = pool::spinner("running the scenario without added faults");
    let parts =
        interrupt::watch(|| search.parts(), || Ok(interrupt::say("no schedule was tried")))?;
    drop(spinner);

    match args.shard {
        Some(shard) => interrupt::watch(
            || run_shard(search, &parts, shard, args.jobs, &out),
            || Ok(shard::interrupted()),
        ),
        None => {
            let tallies = parts.iter().map(|_| Mutex::default()).collect_vec();
            let report =
                |is_cut_short| report_whole(&search, &parts, &tallies, is_cut_short, &out, args);
            let is_cut_short =
                interrupt::watch(|| run_whole(&parts, &tallies, args), || report(true));
            report(is_cut_short)
        }
    }
}

fn report_whole(
    search: &Search,
    parts: &[Part],
    tallies: &[Mutex<Tally>],
    is_cut_short: bool,
    out: &OutputFolder,
    args: &ExploreArgs,
) -> anyhow::Result<Exit> {
    let tallies = tallies.iter().map(|tally| lock(tally).clone()).collect_vec();
    if interrupt::is_interrupted() && tallies.iter().all(|tally| tally.schedules() == 0) {
        return Ok(interrupt::say("no schedule was tried"));
    }

    let least = if is_cut_short { Exit::Broken } else { Exit::AsExpected };
    let exit = conclude(search, parts, &tallies, out, args.format, least)?;
    if exit == Exit::Broken && is_cut_short {
        inform(&format!(
            "not checked: the search was stopped before it had finished --max-faults {}. \
             Allow more --time, or ask for fewer faults.",
            args.max_faults
        ));
    }
    Ok(exit)
}

/// The variants take turns, so that a search that is stopped has got about equally far with each.
/// Returns whether it was stopped.
fn run_whole(parts: &[Part], tallies: &[Mutex<Tally>], args: &ExploreArgs) -> bool {
    let _spinner = pool::spinner("searching");
    let pool = pool::of(args.jobs);
    let stop = stop_on_signal();
    if let Some(time) = args.time {
        std::thread::spawn(move || {
            #[allow(clippy::disallowed_methods, reason = "the limit is in real time")]
            std::thread::sleep(time);
            stop.store(true, Ordering::Relaxed);
        });
    }

    let mut searches = parts.iter().map(|part| part.space.rounds(&pool, stop)).collect_vec();
    let mut is_cut_short = false;
    for _ in 0..=args.max_faults {
        for ((part, rounds), tally) in parts.iter().zip(&mut searches).zip(tallies) {
            let round = rounds.next().expect("each number of failures has a round");
            if !stop.load(Ordering::Relaxed) {
                part.announce(&round);
            }
            let tried = part.space.run_into(&round, &pool, stop, tally);
            is_cut_short |= stop.load(Ordering::Relaxed) && tried < round.size;
        }
    }
    is_cut_short
}

fn run_shard(
    search: Search,
    parts: &[Part],
    shard: Shard,
    jobs: Option<u16>,
    out: &OutputFolder,
) -> anyhow::Result<Exit> {
    let pool = pool::of(jobs);
    let stop = stop_on_signal();
    let log = Log::open(search, shard, out, stop)?;
    let rounds = |part: &Part| {
        part.space.rounds(&pool, stop).inspect(|round| part.announce(round)).collect_vec()
    };
    let rounds = std::cell::LazyCell::new(|| parts.iter().map(rounds).collect_vec());

    for block in (log.done()..shard.share(BLOCKS)).map(|index| shard.block(index)) {
        let share = Shard::new(block + 1, BLOCKS).expect("it is one of the blocks");
        let mut variants = vec![Tally::default(); parts.len()];
        for ((part, rounds), tally) in parts.iter().zip(&*rounds).zip(&mut variants) {
            for round in rounds {
                tally.add(&part.space.run(round, share, &pool, stop));
            }
        }
        if stop.load(Ordering::Relaxed) {
            break;
        }
        log.add(Block { block, result: Share { variants } });
    }

    log.finish(|blocks| {
        let schedules: usize =
            blocks.iter().flat_map(|block| &block.result.variants).map(Tally::schedules).sum();
        counted(schedules as u64, "schedule")
    })
}

/// Reports a search from the shares of all its blocks.
pub fn merge<'a>(
    search: &Search,
    shares: impl Iterator<Item = &'a Share>,
    out: &OutputFolder,
    format: HumanOrJson,
) -> anyhow::Result<Exit> {
    out.check(["report.json"])?;

    let mut tallies = vec![Tally::default(); search.variants.len()];
    for (variant, tally) in shares.flat_map(|share| share.variants.iter().enumerate()) {
        tallies[variant].add(tally);
    }
    conclude(search, &search.parts()?, &tallies, out, format.into(), Exit::AsExpected)
}

#[derive(Serialize)]
struct Report<'a> {
    schema: u32,
    command: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    notes: &'a [String],
    variants: &'a [Explored],
}

/// Shrinks what the search has found, prints the result and writes the pages.
/// `without_check_results` is the exit code if it has found nothing.
fn conclude(
    search: &Search,
    parts: &[Part],
    tallies: &[Tally],
    out: &OutputFolder,
    format: RunFormat,
    without_check_results: Exit,
) -> anyhow::Result<Exit> {
    let conclude_each = |conclude: fn(&Space, &Tally, &str) -> Explored| {
        let is_unfit = |letter: char| !letter.is_ascii_alphanumeric() && !"=,._-".contains(letter);
        let mut variants = Vec::new();
        for (part, tally) in parts.iter().zip(tallies) {
            let name = part.label.as_ref().unwrap_or(&search.name).replace(is_unfit, "_");
            variants.push(conclude(
                &part.space,
                tally,
                &format!("{}-", out.path_of(name).display()),
            ));
        }
        variants
    };

    let report_unshrunk = || {
        let variants = conclude_each(Space::conclude_unshrunk);
        let exit = report(search, &variants, out, format, without_check_results)?;
        if variants.iter().flat_map(Explored::witnesses).next().is_some() {
            interrupt::say("the scenarios are saved as they were found, and were not shrunk");
        }
        Ok(exit)
    };
    if interrupt::is_interrupted() {
        return report_unshrunk();
    }

    let spinner = pool::spinner("shrinking");
    let variants = interrupt::watch(|| conclude_each(Space::conclude), report_unshrunk);
    drop(spinner);

    let exit = report(search, &variants, out, format, without_check_results)?;
    for witness in variants.iter().flat_map(Explored::witnesses) {
        if interrupt::is_interrupted() {
            break;
        }
        interrupt::watch(
            || explored::write_witness(witness, &OutputFolder::current()),
            || Ok(exit),
        )?;
        inform(&format!("report: {}", witness.page()));
    }
    Ok(exit)
}

/// Prints and saves all that needs no further run.
fn report(
    search: &Search,
    variants: &[Explored],
    out: &OutputFolder,
    format: RunFormat,
    without_check_results: Exit,
) -> anyhow::Result<Exit> {
    let notes = &search.notes;
    let json = to_json(&Report { schema: SCHEMA, command: &search.command, notes, variants })?;
    out.write("report.json", &json)?;
    let witnesses = || variants.iter().flat_map(Explored::witnesses);

    let mut text = variants.iter().map(|variant| explored::text(variant, stdout_look())).join("\n");
    let left_out =
        variants.iter().flat_map(|variant| &variant.left_out).sorted().dedup().join("; ");
    if !left_out.is_empty() {
        text.push('\n');
        wrap(&mut text, &format!("Left out: {left_out}."), "", stdout_look());
    }

    // The other formats leave the notes to standard error and to the JSON.
    if format == RunFormat::Junit {
        text.extend(notes.iter().map(|note| format!("note: {note}\n")));
    }

    let mut exits = Vec::new();
    for witness in witnesses().filter(|witness| witness.outcomes != [Outcome::AcceptedDefect]) {
        exits.push(if witness.outcomes[0].is_unknown() { Exit::Broken } else { Exit::Unexpected });
    }
    let first_round = search.options.failures.min(1);
    let have_all_begun = variants
        .iter()
        .all(|variant| variant.rounds.get(first_round).is_some_and(|round| round.tried > 0));
    if !have_all_begun {
        exits.push(Exit::Broken);
    }

    let exit = exits.into_iter().min().unwrap_or(without_check_results);
    let exit = format.print(&search.command, exit, &text, &json)?;

    // A foreign file under one of these names must not cost the answer.
    for witness in witnesses() {
        OutputFolder::current().write(&witness.file, &witness.scenario)?;
    }
    Ok(exit)
}
