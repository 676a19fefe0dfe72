//! Measures how the machine treated a real run, so that a busy machine is not mistaken for a
//! difference.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use faultline_world::Time;

/// The threads are looked at this often.
const WINDOW: Duration = Duration::from_secs(2);

/// A run is starved if a thread waits this long for a processor within one [`WINDOW`]. Generated
/// scenarios have no timeout below two seconds, so a shorter wait does not end one by itself.
const STARVED: Duration = Duration::from_millis(1_500);

/// The conditions of a run, from the start of its workloads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Conditions {
    /// The longest time that a thread of the clients or of a started server waited for a processor
    /// within one window.
    pub longest_wait: Duration,
    /// The longest time in which some server was starting.
    pub longest_start: Duration,
}

impl Conditions {
    /// Returns the evidence if the run was starved.
    pub fn starvation(self) -> Option<String> {
        let (waited, window) = (self.longest_wait.as_secs_f64(), WINDOW.as_secs());
        (self.longest_wait >= STARVED).then(|| {
            format!(
                "the machine was too busy: within {window} s, a thread stood still for {waited:.1} \
                 s"
            )
        })
    }
}

/// Collects the [`Conditions`].
#[derive(Default)]
pub struct Gauge {
    pub conditions: Conditions,
    starting_for: Duration,
    window_began: Time,
    /// The time that each thread had waited when the window began.
    waited: BTreeMap<PathBuf, Duration>,
}

impl Gauge {
    /// `since` is the time since the last call, which also shows a machine that was suspended.
    /// `servers` are process ids.
    pub fn look(
        &mut self,
        now: Time,
        since: Duration,
        is_starting: bool,
        servers: impl Iterator<Item = u32>,
    ) {
        let Conditions { longest_wait, longest_start } = &mut self.conditions;
        self.starting_for = if is_starting { self.starting_for + since } else { Duration::ZERO };
        (*longest_start, *longest_wait) =
            (self.starting_for.max(*longest_start), since.max(*longest_wait));
        // Simulated time stands still while a thread waits for a processor.
        if now.since(self.window_began) < WINDOW || super::is_repeatable() {
            return;
        }
        let threads = servers.flat_map(|id| {
            fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten()
        });
        let threads =
            threads.map(|thread| thread.path()).chain([PathBuf::from("/proc/thread-self")]);
        let waited: BTreeMap<_, _> =
            threads.filter_map(|thread| Some((thread.clone(), waited(&thread)?))).collect();
        let more =
            waited.iter().filter_map(|(thread, now)| now.checked_sub(*self.waited.get(thread)?));
        *longest_wait = more.fold(*longest_wait, Duration::max);
        (self.window_began, self.waited) = (now, waited);
    }
}

/// The time that a thread has spent in the run queue, which is the second number of `schedstat`.
fn waited(thread: &Path) -> Option<Duration> {
    let text = fs::read_to_string(thread.join("schedstat")).ok()?;
    text.split_whitespace().nth(1)?.parse().ok().map(Duration::from_nanos)
}
