//! `cargo xtask defects`: writes `reports/defects.md`.

mod table;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::{fs, io};

use anyhow::{Context as _, anyhow};
use clap::Args;
use faultline_fuzz::Profile;
use faultline_protocol::defect::Defect;
use faultline_runner::pool::cores;
use faultline_testkit::{Sweep, sample};

use self::table::{Kept, Search};

/// Measure how long the fuzzer takes to find each known defect. This takes hours.
///
/// Each defect is searched for in several campaigns. The table and the progress (a .jsonl file
/// beside the table) are saved all the time, so the same command continues a search that was
/// stopped. Delete the .jsonl file to start again.
#[derive(Args, Debug)]
pub struct DefectsArgs {
    /// Search only for this defect; may be given several times.
    #[arg(long = "defect", value_name = "NAME")]
    #[arg(value_parser = |name: &str| Defect::named(name).ok_or("see `faultline help defects`"))]
    defects: Vec<Defect>,
    /// The profile of the fuzzer [default: the one that each defect belongs to]
    #[arg(
        long,
        value_parser = |name: &str| Profile::named(name).ok_or("`faultline fuzz --help` lists them")
    )]
    profile: Option<Profile>,
    /// The first seed.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// The most seeds that a campaign tries.
    #[arg(long, value_name = "N", default_value_t = table::SEEDS_MAX)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The campaigns for each defect.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    campaigns: u64,
    /// Runs at the same time.
    #[arg(long, value_name = "N", default_value_t = cores())]
    jobs: usize,
    /// The file for the table [default: reports/defects.md]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Returns whether every campaign found its defect.
pub fn defects(args: &DefectsArgs) -> anyhow::Result<bool> {
    let &DefectsArgs { profile, seed: first_seed, seeds, campaigns, jobs, .. } = args;
    let search =
        Search { profile, first_seed, seeds, campaigns, jobs, shrinking: table::SHRINKING };
    let mut defects =
        if args.defects.is_empty() { Defect::ALL.to_vec() } else { args.defects.clone() };
    let mut out = args.out.clone().unwrap_or_else(|| crate::root().join("reports/defects.md"));

    let sweep = Sweep::asked_for();
    if let Sweep::Sample { .. } = sweep {
        defects = sample(1, defects);
        out = crate::root().join("target/defects.md");
    }

    let progress = out.with_extension("jsonl");
    let text = match fs::read_to_string(&progress) {
        // A suite tests this build, so it never continues an earlier search.
        _ if sweep != Sweep::Quick => String::new(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text.with_context(|| progress.display().to_string())?,
    };
    let kept = Kept::parse(&text, &search).map_err(|(line, error)| {
        anyhow!("{}, line {line}: {error}; delete it to start again", progress.display())
    })?;

    let save = |kept: &Kept| {
        replace(&progress, &kept.to_text())?;
        replace(&out, &table::markdown(&defects, kept, &search, cores()))
    };
    save(&kept)?;
    let kept = table::search(&defects, &search, kept, &AtomicBool::new(false), |kept, ended| {
        for campaign in ended {
            eprintln!(
                "{} ({} campaigns are over, after {} seeds)",
                campaign.line(),
                kept.ended(),
                kept.tried()
            );
        }
        save(kept).unwrap_or_else(|error| eprintln!("{error:#}"));
    });
    save(&kept)?;

    eprintln!("table: {}", out.display());
    Ok(table::all_found(&defects, &kept, &search))
}

/// Replaces a file in one step, so that Ctrl-C never leaves half of it.
fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    let next = path.with_added_extension("new");
    let place = || format!("cannot write {}", path.display());
    path.parent().map_or(Ok(()), fs::create_dir_all).with_context(place)?;
    fs::write(&next, text).and_then(|()| fs::rename(&next, path)).with_context(place)
}
