//! Ends a program that keeps the turn: it computes forever, or the kernel blocks it in a call that
//! is not simulated.

use std::fs;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use syscalls::Sysno;

use crate::Report;

/// A busy host only makes a program slow, so the limit is on processor time. Its unit is a
/// hundredth of a second.
const COMPUTING_MAX: u64 = 1_000;
/// The number of looks in a row at which the thread may sleep in the kernel.
const SLEEPING_MAX: u32 = 3;

/// The thread that runs, or 0 between two turns.
static RUNNING: AtomicI32 = AtomicI32::new(0);
/// Counts the calls of [`watch`]. A thread is stuck while this does not change.
static STEPS: AtomicU64 = AtomicU64::new(0);

struct ThreadState {
    name: String,
    /// It sleeps in the kernel.
    is_asleep: bool,
    /// Its processor time, in hundredths of a second.
    computed: u64,
}

/// Notes that this thread begins a new step.
pub fn watch(tid: i32) {
    RUNNING.store(tid, Relaxed);
    STEPS.fetch_add(1, Relaxed);
}

/// Notes that no thread runs.
pub fn rest() {
    watch(0);
}

/// Starts the watchdog, which looks at the running thread once a second.
pub fn start() {
    std::thread::spawn(|| {
        let mut seen = 0;
        let mut computed_before = None;
        let mut sleeping = 0;
        loop {
            #[allow(
                clippy::disallowed_methods,
                reason = "it watches real time, and can only end a run"
            )]
            std::thread::sleep(Duration::from_secs(1));

            let steps = STEPS.load(Relaxed);
            let tid = RUNNING.load(Relaxed);
            let stuck_thread = if steps == seen { state_of(tid) } else { None };
            let Some(ThreadState { name, is_asleep, computed }) = stuck_thread else {
                seen = steps;
                computed_before = None;
                sleeping = 0;
                continue;
            };

            sleeping = if is_asleep { sleeping + 1 } else { 0 };
            if sleeping >= SLEEPING_MAX {
                let call = call_of(tid).map_or("?", |call| call.name());
                super::fail(format!(
                    "`{name}` waits in the system call `{call}`, which is not simulated"
                ));
            }

            let computed_at_first = *computed_before.get_or_insert(computed);
            if computed.saturating_sub(computed_at_first) >= COMPUTING_MAX {
                super::end_with(Ok(Report { spinning_thread: Some(name), ..Report::default() }));
            }
        }
    });
}

fn state_of(tid: i32) -> Option<ThreadState> {
    // The positions among the fields after the name (`proc_pid_stat(5)`).
    const STATE: usize = 0;
    const UTIME: usize = 11;
    const STIME: usize = 12;

    let stat = fs::read_to_string(format!("/proc/{tid}/task/{tid}/stat")).ok()?;
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
    let fields: Vec<&str> = rest.split(' ').collect();
    let computed =
        fields.get(UTIME..=STIME)?.iter().filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    Some(ThreadState { name: name.to_owned(), is_asleep: fields[STATE] == "S", computed })
}

fn call_of(tid: i32) -> Option<Sysno> {
    let text = fs::read_to_string(format!("/proc/{tid}/syscall")).ok()?;
    let number = text.split(' ').next()?.parse().ok()?;
    Sysno::new(number)
}
