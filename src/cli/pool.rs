//! Runs a list of tasks on worker threads, with a progress bar.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use faultline_runner::pool::{cores, for_each, lock};
use faultline_runner::run::runs_started;
use faultline_trial::Workers;
use indicatif::{
    FormattedDuration, MultiProgress, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle,
};

/// One run. `scenario` and `variant` are indexes into the scenarios and their variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Task {
    pub scenario: usize,
    pub variant: usize,
    pub seed: u64,
}

/// Starts `tasks` in their order, `jobs` at a time. No task starts after `stop` is set.
pub(crate) fn run_until(
    tasks: &[Task],
    jobs: Option<u16>,
    stop: &AtomicBool,
    work: impl Fn(usize, Task) + Sync,
) {
    let progress = progress_bar(tasks.len());
    run_numbered(tasks.len(), jobs, stop, progress, &|index| work(index, tasks[index]));
}

/// Returns a [`Pool`](faultline_runner::table::Pool) of `jobs` threads. A search gives it many sets
/// of runs in turn, so its bar estimates no time.
pub fn of(jobs: Option<u16>) -> impl Fn(usize, &(dyn Fn(usize) + Sync)) {
    move |count, work| {
        let progress = bar_of_runs(count, "{bar:40} {pos}/{len} runs");
        run_numbered(count, jobs, &AtomicBool::new(false), progress, work);
    }
}

fn run_numbered(
    count: usize,
    jobs: Option<u16>,
    stop: &AtomicBool,
    progress: ProgressBar,
    work: &(dyn Fn(usize) + Sync),
) {
    let waiting = Mutex::new(0..count);
    let next = || {
        if stop.load(Ordering::Relaxed) {
            return None;
        }
        lock(&waiting).next()
    };

    for_each(jobs.map_or_else(cores, usize::from).min(count), next, |index| {
        work(index);
        progress.inc(1);
    });
    progress.finish_and_clear();
}

static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Bars need a terminal on stderr that has no log lines.
fn has_bars() -> bool {
    !faultline_world::is_logging() && io::stderr().is_terminal()
}

/// Calls `write`, which prints whole lines.
pub(crate) fn above_bars<T>(write: impl FnOnce() -> T) -> T {
    if has_bars() { BARS.suspend(write) } else { write() }
}

/// Removes all bars for good, including those of work that is still running.
pub(crate) fn hide_bars() {
    let _ = BARS.clear();
    BARS.set_draw_target(ProgressDrawTarget::hidden());
}

/// Shows a message and the elapsed time, until it is dropped.
pub(crate) fn spinner(message: impl Into<Cow<'static, str>>) -> ProgressBar {
    if !has_bars() {
        return ProgressBar::hidden();
    }

    let style = ProgressStyle::with_template("{spinner} {elapsed} {wide_msg}");
    let bar = BARS.add(ProgressBar::new_spinner());
    bar.set_style(style.expect("the template is valid"));
    bar.set_message(message);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

/// Shows a step of a long command, with the number of all runs so far and the steps that may
/// follow. Their length depends on what this one finds, so no time is estimated.
pub(crate) fn step(doing: &str, then: &str) -> ProgressBar {
    let runs = |_: &ProgressState, out: &mut dyn fmt::Write| {
        let _ = write!(out, "{}", runs_started());
    };
    let style = ProgressStyle::with_template("{spinner} {elapsed} run {runs}: {wide_msg}");
    let style = style.expect("the template is valid").with_key("runs", runs);
    spinner(format!("{doing}; then {then}")).with_style(style)
}

/// A spinner that counts trials. Their final number is not known beforehand.
pub(crate) fn spinner_of_experiments(workers: Arc<Workers>) -> ProgressBar {
    let trials = move |_: &ProgressState, out: &mut dyn fmt::Write| {
        let _ = write!(out, "{}", workers.finished_trials());
    };
    let style = ProgressStyle::with_template("{spinner} {elapsed} {msg}: {trials} runs so far");
    let style = style.expect("the template is valid").with_key("trials", trials);
    spinner("experiments for Needs and Fix").with_style(style)
}

/// Calls `run`, and shows its simulated time if it takes more than a second. `run` gets the counter
/// of its simulated seconds, which should reach about `length`.
pub fn with_clock<T>(
    name: &str,
    length: Duration,
    run: impl FnOnce(Option<Arc<AtomicU64>>) -> T,
) -> T {
    if !has_bars() {
        return run(None);
    }

    let seconds = &Arc::new(AtomicU64::new(0));
    let (running, ended) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut bar = None;
            while ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
                let style = ProgressStyle::with_template("{bar:40} {wide_msg}")
                    .expect("the template is valid");
                let bar = bar.get_or_insert_with(|| {
                    BARS.add(ProgressBar::new(length.as_secs()).with_style(style))
                });

                let now = seconds.load(Ordering::Relaxed);
                bar.set_position(now);
                bar.set_message(format!(
                    "{} simulated, {name}",
                    FormattedDuration(Duration::from_secs(now))
                ));
            }
        });

        // The thread above ends when this sender is dropped, even if `run` panics.
        let _running = running;
        run(Some(seconds.clone()))
    })
}

/// Shows a bar and the time that is left, if there are several tasks.
pub fn progress_bar(tasks: usize) -> ProgressBar {
    bar_of_runs(tasks, "{bar:40} {pos}/{len} runs, {eta} left")
}

fn bar_of_runs(runs: usize, template: &str) -> ProgressBar {
    if runs < 2 || !has_bars() {
        return ProgressBar::hidden();
    }
    let bar = BARS.add(ProgressBar::new(runs as u64));
    bar.set_style(ProgressStyle::with_template(template).expect("the template is valid"));
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_in_the_order_of_the_tasks() {
        for jobs in [1, 7] {
            let results = faultline_runner::table::map(&of(Some(jobs)), 100, |index| {
                if index % 3 == 0 {
                    std::thread::yield_now();
                }
                index
            });
            assert_eq!(results, Vec::from_iter(0..100));
        }
    }
}
