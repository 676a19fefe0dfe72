//! `faultline merge` joins the shards of a campaign into one result.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use faultline_checker::Signature;
use faultline_fuzz::campaign::{Campaign, Tally};
use faultline_fuzz::coverage::Discovery;
use faultline_fuzz::shard::{JoinError, Joined, Kept, Plan, REAL_CAMPAIGN, join};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::page::Neighbours;
use faultline_scenario::FileKind;
use faultline_scenario::escape::shell_word;
use faultline_search_report::campaign::{FailureReport, Report};
use faultline_search_report::found;
use faultline_search_report::stored::{StoredCampaign, StoredSearch, Summary};
use serde::Deserialize;

use super::admission::{admit_whole, consent_option};
use super::explore::{self, Search};
use super::fuzz::{exit, incidents, save_example, write_page, write_plain_page};
use super::{BUILD, Exit, HumanOrJson, announce_report, inform, pool, print, schema, stdout_look};

/// Join the shards of a campaign, and shrink each failure once.
///
/// The result matches one machine's. After `faultline fuzz --shard` it is a page with a section for
/// each failure, report.json, and scenario files in found/ that reproduce the failures. Shards that
/// are missing are named with the command that runs them.
///
/// If another build of Faultline wrote the shards, the result has only their stored counts and
/// failures. Nothing is played or shrunk then.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline merge campaign                           all shards wrote to one directory
  faultline merge machine-1 machine-2 --out campaign
  faultline merge nightly/2026-12-20 --known nightly new failures first

Exit codes:
  0  no failure; with --known, none that is new
  1  a failure
  2  wrong usage, a bad file, or a shard that is missing or from another campaign
  3  a run panicked or could not finish")]
pub struct MergeArgs {
    /// The directories to which the shards of `faultline fuzz` or `explore` wrote their results.
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// A merged campaign, or a directory of them. Their failures do not count as new.
    #[arg(long, value_name = "DIR")]
    known: Vec<PathBuf>,
    /// Directory for the result [default: the first DIR]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// The number of failures to shrink in parallel [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = HumanOrJson::Human)]
    pub format: HumanOrJson,
    /// Open the page in the browser.
    #[arg(long)]
    open: bool,
}

impl MergeArgs {
    /// The directory for the result.
    pub fn out(&self) -> OutputFolder {
        OutputFolder::new(self.out.as_ref().unwrap_or(&self.directories[0]))
    }
}

const NO_SHARD: &str = "there is no shard; `faultline fuzz --help` tells how to run one";

/// The kinds of work that can have shards.
const PLANS: [&str; 3] = [Campaign::NAME, Search::NAME, REAL_CAMPAIGN];

/// Whether the shards are those of `faultline fuzz --on`.
pub fn has_real_shards(args: &MergeArgs) -> anyhow::Result<bool> {
    Ok(plan_of(args)? == REAL_CAMPAIGN)
}

/// Returns the one of [`PLANS`] that the shards belong to.
fn plan_of(args: &MergeArgs) -> anyhow::Result<&'static str> {
    let paths = entries(&args.directories)?;
    let present = PLANS.into_iter().filter(|plan| paths.iter().any(|path| is_shard(path, plan)));
    match Vec::from_iter(present)[..] {
        [] => bail!(NO_SHARD),
        [only] => Ok(only),
        _ => bail!(
            "there are shards of different commands: give each command a directory of its own"
        ),
    }
}

fn is_shard(path: &Path, plan: &str) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with(&format!("{plan}-")) && name.ends_with(".jsonl")
}

pub fn merge(args: &MergeArgs) -> anyhow::Result<Exit> {
    let plan = plan_of(args)?;
    if let Some(build) = other_build(args, plan)? {
        return merge_stored(args, plan, &build);
    }

    match plan {
        Campaign::NAME => merge_campaign(args, &read(args)?),
        Search::NAME => {
            let shards = read::<Search>(args)?;
            let (search, blocks) = join_all(args, &shards)?;
            let shares = blocks.into_iter().map(|(_, block)| &block.result);
            explore::merge(search, shares, &args.out(), args.format)
        }
        plan => unreachable!("the second program merges {plan}"),
    }
}

/// The build that wrote one of the shards, unless this build wrote them all.
fn other_build(args: &MergeArgs, plan: &str) -> anyhow::Result<Option<String>> {
    #[derive(Deserialize)]
    struct Head {
        build: String,
    }

    for (_, text) in texts(args, plan)? {
        // `read` reports a head that is not valid.
        let head = serde_json::from_str::<Head>(text.lines().next().unwrap_or_default());
        if let Ok(Head { build }) = head
            && build != BUILD
        {
            return Ok(Some(build));
        }
    }
    Ok(None)
}

/// Returns the blocks of all shards. It fails if a block is missing, or if their builds differ.
pub fn join_all<'a, P: Plan>(
    args: &MergeArgs,
    shards: &'a BTreeMap<String, Kept<P>>,
) -> anyhow::Result<(&'a P, Vec<Joined<'a, P>>)> {
    let directory = args.directories[0].to_string_lossy();
    let other = shards.values().map(|kept| &kept.head.build).find(|build| *build != BUILD);
    match (join(shards, &directory), other) {
        (Err(error @ JoinError::Incomplete { .. }), Some(build)) => {
            bail!("{error}\nRun them with the build of Faultline that began them, {build}.")
        }
        (joined, _) => Ok(joined?),
    }
}

/// Reports what the shards of another `build` store.
fn merge_stored(args: &MergeArgs, plan: &str, build: &str) -> anyhow::Result<Exit> {
    let summary = if plan == StoredCampaign::NAME {
        let shards = read::<StoredCampaign>(args)?;
        let (campaign, blocks) = join_all(args, &shards)?;
        let tallies = blocks.into_iter().map(|(_, block)| &block.result);
        campaign.summary(build, tallies, known(args)?.as_ref())
    } else {
        let shards = read::<StoredSearch>(args)?;
        let (search, blocks) = join_all(args, &shards)?;
        search.summary(build, blocks.into_iter().map(|(_, block)| &block.result))
    };

    let out = folder_of_summary(args, &summary);
    out.check(["report.json", "report.html"])?;
    out.write("report.json", summary.json())?;
    let page = out.write("report.html", summary.page(&command(args))?)?;

    print(&match args.format {
        HumanOrJson::Human => summary.text(stdout_look()),
        HumanOrJson::Json => summary.json(),
    })?;
    announce_report(&page, args.open);
    Ok(Exit::of_verdict(summary.verdict))
}

/// A summary must not replace the result of a full merge, which this build cannot make again.
fn folder_of_summary(args: &MergeArgs, summary: &Summary) -> OutputFolder {
    let out = args.out();
    match fs::read(out.path_of("report.json")) {
        Ok(earlier) if earlier != summary.json().as_bytes() => out.subfolder("stored"),
        Ok(_) | Err(_) => out,
    }
}

fn merge_campaign(
    args: &MergeArgs,
    shards: &BTreeMap<String, Kept<Campaign>>,
) -> anyhow::Result<Exit> {
    let out = &args.out();
    let (campaign, blocks) = join_all(args, shards)?;
    if let Some(own) = &campaign.own {
        admit_whole(&own.scenario()?)?;
    }

    out.check(["report.json", "report.html", "campaign.svg", "coverage.svg"])?;

    let discovery =
        Discovery::of(blocks.iter().map(|(_, block)| (block.result.runs, &block.result.coverage)));
    let mut tally = Tally::sum(blocks.into_iter().map(|(_, block)| block));
    let known = known(args)?;

    // The incidents are few, so the shards leave them to this step.
    let is_for_people = args.format == HumanOrJson::Human;
    let shown = incidents::Shown { is_for_people, has_all_columns: false, keep: &|_| () };
    let mut tables = incidents::play(campaign, args.jobs, &shown);
    incidents::confirm(&mut tables);
    let of_incidents = incidents::signatures(&tables);
    campaign.confirm(&mut tally, &of_incidents);

    let mut found = Vec::from_iter(&tally.found);
    found.retain(|found| !of_incidents.contains(&found.failure.signature));
    if !found.is_empty() {
        inform(&format!("failures to shrink: {}, up to a minute each", found.len()));
    }
    let shrunk = faultline_runner::table::map(&pool::of(args.jobs), found.len(), |at| {
        FailureReport::shrunk(found[at], campaign, &|_| ())
    });

    let mut failures = Vec::new();
    let mut names = BTreeMap::new();
    for (mut failure, file) in incidents::failures(campaign, &tables).into_iter().chain(shrunk) {
        let count = names.entry(file.name.clone()).or_insert(0);
        *count += 1;
        let stem = file.name.trim_end_matches(".toml");
        let name = if *count == 1 { stem.to_owned() } else { format!("{stem}-{count}") };
        write_failure(&mut failure, out, &name, &file)?;
        failure.is_new = known.as_ref().map(|known| !known.contains(&failure.signature));
        failures.push(failure);
    }

    let mut report = Report::of(campaign, &tally, &tables, failures);
    report.coverage = Some(discovery);
    report.add_examples(campaign, &tally, |name, text| save_example(out, name, text))?;
    if let Some(own) = &campaign.own {
        let neighbours = Neighbours { home: Some("../report.html"), picture: "../campaign.svg" };
        report.add_pages(&own.file, |file| write_plain_page(out, file, neighbours))?;
    }
    out.write("report.json", report.json())?;
    report.charts().iter().try_for_each(|(name, picture)| picture.save(out, name))?;
    let page = out.write("report.html", report.page(&command(args))?)?;

    print(&match args.format {
        HumanOrJson::Human => report.text(),
        HumanOrJson::Json => report.json(),
    })?;
    announce_report(&page, args.open);

    let is_known = |signature: &Signature| {
        known.as_ref().is_some_and(|known| known.contains(&signature.to_string()))
    };
    Ok(exit(campaign, &tally, &tables, is_known))
}

/// Reads the files of shards, and returns them by path. There is at least one.
pub fn read<P: Plan>(args: &MergeArgs) -> anyhow::Result<BTreeMap<String, Kept<P>>> {
    let mut files = BTreeMap::new();
    for (name, text) in texts(args, P::NAME)? {
        let kept = Kept::parse(&text);
        let kept = kept.with_context(|| format!("{name} is not the file of a shard"))?;
        if let Some(kept) = kept {
            files.insert(name, kept);
        }
    }
    ensure!(!files.is_empty(), NO_SHARD);
    Ok(files)
}

/// The path and the text of each shard of a plan. This build knows their schemas.
fn texts(args: &MergeArgs, plan: &str) -> anyhow::Result<Vec<(String, String)>> {
    let mut texts = Vec::new();
    for path in entries(&args.directories)?.into_iter().filter(|path| is_shard(path, plan)) {
        let name = path.display().to_string();
        let text = FileKind::Shard.read(&path).with_context(|| name.clone())?;
        schema::ensure_known(&text).with_context(|| name.clone())?;
        texts.push((name, text));
    }
    Ok(texts)
}

fn entries(directories: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for directory in directories {
        let place = || directory.display().to_string();
        for entry in fs::read_dir(directory).with_context(place)? {
            paths.push(entry.with_context(place)?.path());
        }
    }
    Ok(paths)
}

/// Returns the signatures that the campaigns of `--known` found, or `None` without that option. It
/// skips the output directory of this campaign.
fn known(args: &MergeArgs) -> anyhow::Result<Option<BTreeSet<String>>> {
    #[derive(Deserialize)]
    struct Earlier {
        failures: Vec<Failure>,
    }
    #[derive(Deserialize)]
    struct Failure {
        signature: String,
    }

    let directories = &args.known;
    if directories.is_empty() {
        return Ok(None);
    }

    let mut signatures = BTreeSet::new();
    let own = fs::canonicalize(args.out().path()).ok();
    let below = entries(directories)?;
    for directory in
        directories.iter().chain(&below).filter(|path| fs::canonicalize(path).ok() != own)
    {
        let path = directory.join("report.json");
        if path.exists() {
            let place = || path.display().to_string();
            let text = FileKind::Report.read(&path).with_context(place)?;
            schema::ensure_known(&text).with_context(place)?;
            let earlier: Earlier = serde_json::from_str(&text).with_context(|| {
                format!("{} is not a result of `faultline merge`", path.display())
            })?;
            signatures.extend(earlier.failures.into_iter().map(|failure| failure.signature));
        }
    }
    Ok(Some(signatures))
}

/// Writes a failure's scenario and its page.
fn write_failure(
    failure: &mut FailureReport,
    out: &OutputFolder,
    name: &str,
    file: &found::File,
) -> anyhow::Result<()> {
    let path = out.write(format!("found/{name}.toml"), &file.text)?;

    let neighbours = Neighbours { home: Some("../../report.html"), picture: "../../campaign.svg" };
    let jobs = Some(1);
    write_page(failure, out, &path, neighbours, jobs)
}

/// Returns the command line that gives the same page.
fn command(args: &MergeArgs) -> String {
    let mut command = format!("faultline merge{}", consent_option());
    for directory in &args.directories {
        command += &format!(" {}", shell_word(&directory.to_string_lossy()));
    }
    for known in &args.known {
        command += &format!(" --known {}", shell_word(&known.to_string_lossy()));
    }
    if let Some(out) = &args.out {
        command += &format!(" --out {}", shell_word(&out.to_string_lossy()));
    }
    command
}
