//! `faultline fuzz --on kafka`, and `faultline merge` for its shards.

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use faultline_cli::fuzz::{FOUND, FuzzArgs, ProfileArg};
use faultline_cli::merge::{self, MergeArgs};
use faultline_cli::shard::Log;
use faultline_cli::tools::real::RealArgs;
use faultline_cli::{Exit, RunFormat, inform, stop_on_signal, to_json};
use faultline_fuzz::shard::{Block, Shard};
use faultline_real::campaign::{Played, RealCampaign, RealReport, Totals};
use faultline_real::comparison::Bench;
use faultline_real::nodes::Software;
use faultline_run_report::folder::OutputFolder;
use faultline_runner::interrupt;
use faultline_runner::pool::{cores, for_each, lock};

use crate::processor_seconds;
use crate::real::software;

/// Runs a campaign on Apache Kafka.
pub fn fuzz(args: &FuzzArgs) -> anyhow::Result<Exit> {
    if args.profile == ProfileArg::Share && args.real.java_client {
        bail!("--profile share cannot be used with --java-client, which plays no share consumer");
    }
    if args.profile == ProfileArg::Mirror {
        bail!("--profile mirror cannot be used with --on, which starts only one cluster");
    }

    let software = software(&args.real)?;
    let campaign = RealCampaign {
        on: software.name(),
        options: options(&args.real),
        profile: args.profile.profile(),
        first_seed: args.first_seed(),
        seeds: args.seeds.unwrap_or(u64::from(u32::MAX)),
        shrinks: !args.no_shrink,
    };

    #[allow(clippy::disallowed_types, reason = "a budget in real time")]
    let clock = std::time::Instant::now();
    let has_no_budget = args.time.is_none() && args.seeds.is_none();
    let time = if has_no_budget { Some(Duration::from_secs(60)) } else { args.time };
    let is_over = || time.is_some_and(|time| clock.elapsed() >= time);
    play(&campaign, &software, args, is_over)
}

/// The options as a command line has them.
fn options(args: &RealArgs) -> String {
    let release = args.release().map(|release| format!("-{release}"));
    let client = if args.java_client { " --java-client" } else { "" };
    format!("--on kafka{}{client}", String::from_iter(release))
}

/// Joins the shards of such a campaign.
pub fn merge(args: &MergeArgs) -> anyhow::Result<Exit> {
    let shards = merge::read::<RealCampaign>(args)?;
    let (campaign, blocks) = merge::join_all(args, &shards)?;
    let played = blocks.into_iter().map(|(_, block)| block.result.clone()).collect();
    conclude(campaign, played, &args.out(), args.format.into())
}

/// Plays the seeds of a campaign, or those of one shard. Without a shard, `is_over` can end it
/// early.
fn play(
    campaign: &RealCampaign,
    software: &Software,
    args: &FuzzArgs,
    is_over: impl Fn() -> bool + Sync,
) -> anyhow::Result<Exit> {
    let shard = args.shard;
    let jobs = args.jobs.map_or_else(cores, usize::from);
    let out = &OutputFolder::new(args.out.as_deref().unwrap_or(Path::new(FOUND)));
    if shard.is_none() {
        out.check(["report.json"])?;
    }

    let stop = stop_on_signal();
    let log = shard.map(|shard| Log::open(campaign.clone(), shard, out, stop)).transpose()?;
    let blocks = (log.as_ref().map_or(0, Log::done)..)
        .map(|index| shard.unwrap_or(Shard::WHOLE).block(index));
    let blocks = Mutex::new(blocks.take_while(|block| *block < campaign.seeds));
    let all = Mutex::new(Vec::new());
    let next = || {
        let block = lock(&blocks).next()?;
        if stop.load(Ordering::Relaxed) || is_over() { None } else { Some(block) }
    };

    let counted_ms = AtomicU64::new(processor_ms());
    for_each(jobs, next, |block| {
        let say = |what: &str| inform(&format!("seed {}: {what}", campaign.first_seed + block));
        let played = interrupt::catch(|| campaign.play(Bench { software, say: &say }, block, out));
        let Some(mut played) = played else { return };
        match &mut played {
            Ok(played) => {
                let now_ms = processor_ms();
                let before_ms = counted_ms.fetch_max(now_ms, Ordering::Relaxed);
                played.processor_ms = now_ms.saturating_sub(before_ms);

                say(&Totals::of([&*played]).to_string());
                if let Some(log) = &log {
                    log.add(Block { block, result: played.clone() });
                }
            }
            Err(_) => stop.store(true, Ordering::Relaxed),
        }
        lock(&all).push(played);
    });

    let all = lock(&all).drain(..).collect::<Result<Vec<Played>, _>>()?;
    match log {
        Some(log) => {
            log.finish(|blocks| Totals::of(blocks.iter().map(|block| &block.result)).to_string())
        }
        None => conclude(campaign, all, out, args.format),
    }
}

fn processor_ms() -> u64 {
    (processor_seconds().unwrap_or(0.0) * 1e3) as u64
}

/// Writes `report.json` and the scenarios with alarms, and prints the result of a campaign.
fn conclude(
    campaign: &RealCampaign,
    mut all: Vec<Played>,
    out: &OutputFolder,
    format: RunFormat,
) -> anyhow::Result<Exit> {
    all.sort_by_key(|played| played.seed);
    let report = RealReport::of(campaign, &all);
    let json = to_json(&report)?;

    let mut files = report.files();
    files.insert("report.json".to_owned(), &json);
    for (name, text) in files {
        out.write(name, text)?;
    }

    let mut exit = exit_of(report.summary);
    if exit == Exit::AsExpected && interrupt::is_requested() {
        inform(&format!("interrupted: only {} episodes were played", report.summary.episodes));
        exit = Exit::Broken;
    }
    format.print("fuzz", exit, &report.text(out.path()), &json)
}

/// Kafka is the subject, so a known defect fails the campaign too.
fn exit_of(totals: Totals) -> Exit {
    if totals.new_alarms + totals.known_alarms > 0 {
        Exit::Unexpected
    } else if totals.not_played > 0 || totals.episodes == 0 {
        Exit::Broken
    } else {
        Exit::AsExpected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_passes_only_if_all_clusters_were_checked_without_an_alarm() {
        let healthy = Totals { episodes: 9, ..Totals::default() };
        assert_eq!(exit_of(healthy), Exit::AsExpected);
        assert_eq!(exit_of(Totals { new_alarms: 1, ..healthy }), Exit::Unexpected);
        assert_eq!(exit_of(Totals { known_alarms: 1, ..healthy }), Exit::Unexpected);
        assert_eq!(exit_of(Totals { not_played: 1, ..healthy }), Exit::Broken);
        assert_eq!(exit_of(Totals::default()), Exit::Broken);
    }
}
