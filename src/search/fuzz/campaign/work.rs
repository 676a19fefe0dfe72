//! Hands the seeds of a campaign to its threads, and collects them into blocks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use faultline_protocol::defect::Defect;
use faultline_runner::pool::lock;
use faultline_trial::Workers;

use super::attempt::{Attempt, attempt};
use super::{Block, Campaign, PATIENCE, Tally};
use crate::rules::hunt::{self, Reached};
use crate::shard::Shard;

/// The part of a campaign to run now, and its limits.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub shard: Shard,
    /// Blocks of the shard that are done already.
    pub blocks_done: u64,
    /// No new run starts after this much wall time.
    pub time: Option<Duration>,
    pub jobs: usize,
    /// Stop once this many failures with distinct signatures are found.
    pub failures_max: usize,
    /// Before that stop, look a little longer for a [harmful case](Campaign::harmful_case).
    pub seeks_harm: bool,
}

impl Part {
    /// The whole campaign, without limits.
    pub fn whole(jobs: usize) -> Part {
        Part {
            shard: Shard::WHOLE,
            blocks_done: 0,
            time: None,
            jobs,
            failures_max: usize::MAX,
            seeks_harm: false,
        }
    }
}

/// One run to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Task {
    seed: u64,
    block: u64,
    is_variation: bool,
}

/// A block of which some runs are not done.
#[derive(Default)]
struct Started {
    seeds_left: u64,
    variations_left: usize,
    /// The seeds that have reached each decision.
    reached: BTreeMap<Defect, Vec<Reached>>,
    tally: Tally,
}

impl Started {
    /// The variations that follow the seeds of block number `block`.
    fn variations(&self, campaign: &Campaign, block: u64) -> Vec<u64> {
        let end = (block + 1) * hunt::BLOCK;
        let is_whole = end <= campaign.seeds;
        if campaign.defects.is_empty() && is_whole {
            return Vec::from_iter(hunt::rare_variations(&self.reached));
        }

        let hunted = campaign.defects.iter().filter_map(|defect| self.reached.get(&defect));
        let mut runs = Vec::from_iter(hunted.flatten().copied());
        runs.sort_unstable();
        runs.dedup_by_key(|run| run.seed);
        hunt::variations(&runs, end).collect()
    }
}

/// The remaining work and the results so far.
#[derive(Default)]
struct Work {
    /// Seeds of the shard that were taken so far, those of an earlier process included.
    taken: u64,
    started: BTreeMap<u64, Started>,
    variations: VecDeque<Task>,
    tally: Tally,
    /// The number of runs when enough failures had been found.
    enough_at: Option<u64>,
    has_harmful_case: bool,
}

impl Work {
    /// Whether enough failures are known, and the further search for a harmful case is over.
    fn has_enough(&self, part: &Part) -> bool {
        let Some(enough_at) = self.enough_at else { return false };
        !part.seeks_harm || self.has_harmful_case || self.tally.runs - enough_at >= PATIENCE
    }

    /// Takes the next run: a waiting variation, or else the shard's next seed.
    fn take(&mut self, campaign: &Campaign, shard: Shard) -> Option<Task> {
        if let Some(variation) = self.variations.pop_front() {
            return Some(variation);
        }

        let block = shard.block(self.taken / hunt::BLOCK);
        let start = block.saturating_mul(hunt::BLOCK);
        let number = start.saturating_add(self.taken % hunt::BLOCK);
        if number >= campaign.seeds {
            return None;
        }

        self.taken += 1;
        self.started.entry(block).or_insert_with(|| {
            let seeds_left = hunt::BLOCK.min(campaign.seeds - start);
            Started { seeds_left, ..Started::default() }
        });

        let seed = campaign.first_seed.wrapping_add(number);
        Some(Task { seed, block, is_variation: false })
    }

    /// Records a finished run, and returns its block if that is now complete. A block's variations
    /// are queued once all its seeds are done, so they do not depend on the order of completion.
    fn done(&mut self, campaign: &Campaign, task: Task, attempt: Attempt) -> Option<Block> {
        let Task { seed, block, is_variation } = task;
        self.tally.add_run(seed, &attempt);
        let started = self.started.get_mut(&block).expect("a block stays until all of it is done");
        started.tally.add_run(seed, &attempt);
        started.tally.coverage.add_run(&attempt.points);

        if is_variation {
            started.variations_left -= 1;
        } else {
            for (defect, at) in attempt.decisions {
                started.reached.entry(defect).or_default().push(Reached { seed, at });
            }

            started.seeds_left -= 1;
            if started.seeds_left == 0 {
                let variations = started.variations(campaign, block);
                started.variations_left = variations.len();
                let tasks =
                    variations.into_iter().map(|seed| Task { seed, block, is_variation: true });
                self.variations.extend(tasks);
            }
        }

        if started.seeds_left > 0 || started.variations_left > 0 {
            return None;
        }

        let mut result = self.started.remove(&block)?.tally;
        result.sort();
        Some(Block { block, result })
    }
}

impl Campaign {
    /// Runs one seed, and returns its results.
    pub fn try_seed(&self, seed: u64) -> Tally {
        let mut tally = Tally::default();
        tally.add_run(seed, &attempt(self, seed));
        tally
    }
}

/// Runs a part of a campaign until it is done or `stop` is set. `progress` receives the tally after
/// every run, and `complete` receives each finished block.
///
/// Failures are sorted by their lowest seed. Unless the campaign ends early, they do not depend on
/// the number of jobs.
pub fn run(
    campaign: &Campaign,
    part: &Part,
    stop: &AtomicBool,
    progress: impl Fn(&Tally) + Sync,
    complete: impl Fn(Block) + Sync,
) -> Tally {
    run_with(campaign, part, stop, |seed| attempt(campaign, seed), progress, complete)
}

#[allow(clippy::disallowed_types, reason = "a campaign is bounded in real time")]
fn run_with(
    campaign: &Campaign,
    part: &Part,
    stop: &AtomicBool,
    attempt: impl Fn(u64) -> Attempt + Sync,
    progress: impl Fn(&Tally) + Sync,
    complete: impl Fn(Block) + Sync,
) -> Tally {
    let clock = std::time::Instant::now();
    let work = Mutex::new(Work { taken: part.blocks_done * hunt::BLOCK, ..Work::default() });
    let next = || {
        let mut work = lock(&work);
        if work.enough_at.is_none() && work.tally.found.len() >= part.failures_max {
            work.enough_at = Some(work.tally.runs);
        }

        let is_over = part.time.is_some_and(|time| clock.elapsed() >= time)
            || stop.load(Ordering::Relaxed)
            || work.has_enough(part);
        if is_over { None } else { work.take(campaign, part.shard) }
    };

    Workers::new(part.jobs).run_all(next, |task| {
        let attempt = attempt(task.seed);
        let is_harmful =
            part.seeks_harm && attempt.failure.is_some() && campaign.shows_harm(task.seed);

        let mut work = lock(&work);
        work.has_harmful_case |= is_harmful;
        let block = work.done(campaign, task, attempt);
        work.tally.wall = clock.elapsed();
        progress(&work.tally);
        if let Some(block) = block {
            complete(block);
        }
    });

    let mut tally = std::mem::take(&mut lock(&work).tally);
    tally.wall = clock.elapsed();
    tally.sort();
    tally
}

#[cfg(test)]
mod tests {
    use faultline_checker::{Failure, Signature};
    use faultline_protocol::defect::Defects;

    use super::*;
    use crate::Profile;
    use crate::campaign::Known;
    use crate::rules::decisions::Decisions;

    /// Seven blocks, the last one short.
    const CAMPAIGN: Campaign = Campaign::plain(Profile::All, 7 * hunt::BLOCK - 40);

    /// The variations from three blocks in which every seventh seed reaches the defect, finished in
    /// the given order.
    fn variations(order: impl Fn(&mut Vec<Task>)) -> Vec<u64> {
        let defects = Defects::NONE.with(Defect::IgnoreMinIsr);
        let campaign = Campaign { defects, seeds: 3 * hunt::BLOCK, ..CAMPAIGN };
        let mut work = Work::default();
        let mut next = || work.take(&campaign, Shard::WHOLE);
        let mut taken: Vec<Task> = std::iter::from_fn(&mut next).collect();
        assert!(taken.iter().map(|task| task.seed).eq(1..=campaign.seeds));
        order(&mut taken);
        for task in taken {
            work.done(&campaign, task, pretend(task.seed));
        }
        std::iter::from_fn(|| work.take(&campaign, Shard::WHOLE).map(|task| task.seed)).collect()
    }

    #[test]
    fn what_is_hunted_for_is_looked_for_in_the_same_variations_in_whatever_order_seeds_are_done() {
        let in_order = variations(|_| ());
        assert!(in_order.len() > hunt::BLOCK as usize / 2, "{} variations", in_order.len());
        assert_eq!(variations(|seeds| seeds.reverse()), in_order);
        assert_eq!(variations(|seeds| seeds.rotate_left(100)), in_order);
    }

    /// Some seeds reach a defect, and some of those fail in one of three ways.
    fn pretend(seed: u64) -> Attempt {
        let rule = ["lost-write", "duplicate", "unseen"][(seed % 3) as usize].to_owned();
        let signature = Signature { rule: rule.clone().into(), site: String::new() };
        let broken = BTreeMap::from([(rule, format!("seed {seed}"))]);
        let failure = seed.is_multiple_of(49).then_some(Failure { signature, broken });
        let points = [("leader: just elected", ["crash", "pause"][(seed % 2) as usize])].into();
        let known = seed.is_multiple_of(300).then_some("lost-revocation").into_iter().collect();

        let mut decisions = Decisions::new();
        if seed.is_multiple_of(7) {
            decisions.insert(Defect::IgnoreMinIsr, Duration::ZERO);
        }
        Attempt { decisions, failure, known, points, ..Attempt::default() }
    }

    /// The blocks of a part, and all of its runs.
    fn pretend_to_run(part: &Part, stop_after: u64) -> (Vec<Block>, Tally) {
        let stop = AtomicBool::new(false);
        let blocks = Mutex::new(Vec::new());
        let progress = |tally: &Tally| stop.store(tally.runs >= stop_after, Ordering::Relaxed);
        let tally =
            run_with(&CAMPAIGN, part, &stop, pretend, progress, |block| lock(&blocks).push(block));
        let mut blocks = blocks.into_inner().expect("nobody panicked");
        blocks.sort_by_key(|block| block.block);
        (blocks, Tally { wall: Duration::ZERO, ..tally })
    }

    #[test]
    fn shards_find_together_what_one_machine_finds() {
        let (blocks, whole) = pretend_to_run(&Part::whole(1), u64::MAX);
        assert!(whole.runs > CAMPAIGN.seeds && whole.found.len() == 3, "{whole:?}");
        assert!(
            matches!(whole.known["lost-revocation"], Known { runs: 5.., seed: 300 }),
            "{whole:?}"
        );
        for of in [1, 2, 3, 7, 9] {
            let mut joined = Tally::default();
            let mut all = Vec::new();
            for number in 1..=of {
                let shard = Shard::new(number, of).expect("it is one of them");
                let (blocks, tally) = pretend_to_run(&Part { shard, ..Part::whole(4) }, u64::MAX);
                joined.add(tally);
                all.extend(blocks);
            }
            joined.sort();
            all.sort_by_key(|block| block.block);
            assert_eq!((joined, all), (whole.clone(), blocks.clone()), "{of} shards");
        }
    }

    #[test]
    fn a_shard_that_was_stopped_continues_with_the_blocks_that_are_missing() {
        let part = Part { shard: Shard::new(1, 2).expect("it is one of them"), ..Part::whole(3) };
        let (whole, _) = pretend_to_run(&part, u64::MAX);
        for stop_after in [1, 300, 700] {
            let (mut blocks, _) = pretend_to_run(&part, stop_after);
            assert!(blocks.len() < whole.len(), "stopped too late");
            // Blocks after a gap are not kept.
            blocks = (0..)
                .zip(blocks)
                .take_while(|(at, block)| block.block == part.shard.block(*at))
                .map(|(_, block)| block)
                .collect();
            let rest = Part { blocks_done: blocks.len() as u64, ..part };
            blocks.extend(pretend_to_run(&rest, u64::MAX).0);
            assert_eq!(blocks, whole, "stopped after {stop_after} runs");
        }
    }
}
