//! The tracer. A seccomp filter stops a thread at each call of `calls::TRACED`, and ptrace hands it
//! over.
//!
//! All threads except one stand at such a stop. A call that would block never reaches the kernel:
//! the thread waits in a table here. When all threads wait, the turn is over.

mod calls;
mod devices;
mod files;
mod isolate;
mod memory;
mod net;
mod signalfd;
mod sys;
mod threads;
mod timers;
mod watchdog;
mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::process;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::Result;
use nix::libc;
use nix::poll::{PollFd, PollTimeout, poll};
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;

use self::calls::Outcome;
use self::sys::Clock;
use self::threads::{Process, Thread, Woken};
use crate::{Connection, Input, Job, Launch, Output, Report, Turn, receive, send};

const MICROSECOND: i64 = 1_000;
const MILLISECOND: i64 = 1_000_000;
const SECOND: i64 = 1_000_000_000;
const NEVER: i64 = i64::MAX;
/// What the monotonic clock shows at time zero. Some programs treat a small reading as "never".
const UPTIME: i64 = 1_000 * SECOND;
/// A busy program hands back after this time, so that it cannot run ahead of the faults.
const TURN_MAX: i64 = MILLISECOND;
/// A wait that ends this early in a turn is not worth another turn. It is below the round trip of a
/// network.
const SHORT_WAIT: i64 = 100 * MICROSECOND;

struct Tracer {
    clock: &'static Clock,
    clock_id: i32,
    /// Decides the order of threads.
    order: Xoshiro256PlusPlus,
    /// The random bytes that programs ask for.
    entropy: Xoshiro256PlusPlus,
    first_process: i32,
    threads: BTreeMap<i32, Thread>,
    processes: BTreeMap<i32, Process>,
    /// New threads whose first stop was reported before their parent's.
    early: BTreeSet<i32>,
    links: BTreeMap<Connection, net::Link>,
    /// Counts waits, sockets and ports, whichever needs a new number.
    serial: u32,
    /// A descriptor may have become ready since the last look.
    is_dirty: bool,
    devices: devices::Devices,
    /// The device number of the terminal.
    terminal: u64,
    watched_file: Option<PathBuf>,
    watched_directory: Option<PathBuf>,
    /// The threads that flush a file there. Each has the result of its call, once that is known.
    flushes: BTreeMap<i32, Option<i64>>,
    /// Incomplete lines, by process and descriptor. The watched file has the descriptor `None`.
    lines: BTreeMap<(i32, Option<i32>), Vec<u8>>,
    timers: BTreeMap<timers::Key, timers::Timer>,
    /// The signals that each `signalfd` takes, by process and descriptor.
    signalfds: BTreeMap<(i32, i32), u64>,
    /// Signals were sent or taken since the last look.
    have_signals_changed: bool,
    /// The file that takes the place of stdout.
    captured: Option<File>,
    report: Report,
}

pub fn main() -> ! {
    if let Err(error) = serve() {
        fail(format!("{error:#}"));
    }
    process::exit(0)
}

/// Answers with an error, and ends all processes.
fn fail(why: String) -> ! {
    end_with(Err(why))
}

/// Sends a last answer, and ends all processes.
fn end_with(answer: Result<Report, String>) -> ! {
    _ = answers().and_then(|mut answers| send(&mut answers, &answer));
    process::exit(1)
}

/// Returns stdout without its line buffer.
fn answers() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}

fn serve() -> Result<()> {
    let mut turns = io::stdin().lock();
    let mut answers = answers()?;
    let launch = match receive(&mut turns)? {
        Job::Trace(launch) => *launch,
        Job::Hold { directory, changes } => {
            isolate::hold(&directory, &changes)?;
            send(&mut answers, &Ok::<_, String>(Report::default()))?;
            return Ok(turns.read_to_end(&mut Vec::new()).map(drop)?);
        }
    };

    isolate::enter(&launch)?;
    let terminal = nix::pty::openpty(None, None)?;
    let mut tracer = Tracer::start(&launch, &terminal.slave)?;
    watchdog::start();

    send(&mut answers, &Ok::<_, String>(Report::default()))?;
    while let Ok(turn) = receive(&mut turns) {
        send(&mut answers, &Ok::<_, String>(tracer.run(turn)?))?;
    }

    // The kernel would kill them too, but then nobody would count their processor time. Only this
    // namespace is hit.
    assert_eq!(process::id(), 1, "a tracer is the first process of its namespace");
    sys::signal(-1, None, libc::SIGKILL);
    while sys::wait(-1).is_ok() {}
    Ok(())
}

impl Tracer {
    fn start(launch: &Launch, terminal: &OwnedFd) -> Result<Tracer> {
        let (clock, clock_id) = Clock::create()?;
        for id in [
            libc::CLOCK_MONOTONIC,
            libc::CLOCK_MONOTONIC_RAW,
            libc::CLOCK_MONOTONIC_COARSE,
            libc::CLOCK_BOOTTIME,
        ] {
            clock.zeros[id as usize].store(UPTIME, Relaxed);
        }

        let mut order = Xoshiro256PlusPlus::seed_from_u64(launch.seed);
        let captured =
            if launch.captures_stdout { Some(tempfile::tempfile_in("/tmp")?) } else { None };
        let mut tracer = Tracer {
            clock,
            clock_id,
            entropy: Xoshiro256PlusPlus::seed_from_u64(order.random()),
            order,
            first_process: isolate::spawn(launch, terminal, captured.as_ref())?,
            captured,
            timers: BTreeMap::new(),
            signalfds: BTreeMap::new(),
            have_signals_changed: false,
            threads: BTreeMap::new(),
            processes: BTreeMap::new(),
            early: BTreeSet::new(),
            links: BTreeMap::new(),
            serial: 0,
            is_dirty: false,
            devices: devices::Devices::default(),
            terminal: nix::sys::stat::fstat(terminal)?.st_rdev,
            watched_file: launch.watched_file.as_ref().map(|file| launch.directory.join(file)),
            watched_directory: launch.watched_directory.clone(),
            flushes: BTreeMap::new(),
            lines: BTreeMap::new(),
            report: Report::default(),
        };
        tracer.adopt_first()?;
        Ok(tracer)
    }

    fn run(&mut self, Turn { now, wall_clock_zero, inputs }: Turn) -> Result<Report> {
        let began = now as i64;
        self.clock.now.fetch_max(began, Relaxed);
        for id in [libc::CLOCK_REALTIME, libc::CLOCK_REALTIME_COARSE, libc::CLOCK_TAI] {
            self.clock.zeros[id as usize].store(wall_clock_zero, Relaxed);
        }

        for input in inputs {
            match input {
                Input::Incoming(connection, port) => self.admit(connection, port)?,
                Input::Connected(connection) => self.establish(connection)?,
                Input::Received(connection, bytes) => self.deliver(connection, &bytes),
                Input::Closed(connection) => self.hang_up(connection),
                Input::Flushed { thread, has_failed } => self.end_flush(thread, has_failed),
                Input::Terminate => self.signal_process(self.first_process, libc::SIGTERM)?,
            }
        }

        let wake_at = loop {
            self.fire_timers()?;
            self.refresh_signalfds();
            self.poll_descriptors()?;
            if self.report.exit_code.is_some() || self.clock.now() >= began + TURN_MAX {
                break self.clock.now();
            }
            match self.choose() {
                Ok(tid) => while self.step(tid)? && self.clock.now() < began + TURN_MAX {},
                Err(deadline) if deadline <= began + SHORT_WAIT => {
                    self.clock.now.store(deadline, Relaxed)
                }
                Err(deadline) => break deadline,
            }
        };
        watchdog::rest();

        if self.report.exit_code.is_some()
            && let Some(mut file) = self.captured.take()
        {
            let mut bytes = Vec::new();
            file.rewind().and_then(|()| file.read_to_end(&mut bytes))?;
            self.report
                .outputs
                .push(Output::Captured(String::from_utf8_lossy(&bytes).into_owned()));
        }
        self.report.wake_at = if wake_at == NEVER { None } else { Some(wake_at as u64) };
        Ok(std::mem::take(&mut self.report))
    }

    /// Draws the next thread. If all threads wait, the error is their first deadline.
    fn choose(&mut self) -> Result<i32, i64> {
        let now = self.clock.now();
        let mut next = self.next_timer();
        let mut ready = Vec::new();
        for (tid, thread) in self.threads.iter_mut().filter(|(_, thread)| !thread.is_paused) {
            if thread.wait.is_some() && thread.deadline <= now {
                thread.wake(Woken::Time);
            }
            match thread.wait {
                Some(_) => next = next.min(thread.deadline),
                None => ready.push(*tid),
            }
        }

        if ready.is_empty() {
            Err(next)
        } else {
            Ok(ready[self.order.random_range(0..ready.len())])
        }
    }

    /// Performs the call at which a thread stands, and runs it to the next one. Returns whether it
    /// may continue.
    fn step(&mut self, tid: i32) -> Result<bool> {
        let mut is_free = false;
        if let Some(call) = self.threads[&tid].call {
            self.refresh_signalfds();
            match self.perform(call)? {
                Outcome::Blocked => return Ok(false),
                // The thread has killed its own process.
                _ if !self.threads.contains_key(&tid) => return Ok(false),
                Outcome::Free => is_free = true,
                Outcome::Native => {}
                Outcome::Returns(result) => call.finish(result)?,
            }
        }

        if !is_free {
            let thread = self.thread(tid);
            thread.calls_without_rest += 1;
            // Time passes faster for a thread that polls without a pause, so that its wait ends.
            let tick = match thread.calls_without_rest {
                ..1_000 => MICROSECOND,
                1_000..100_000 => 20 * MICROSECOND,
                _ => 200 * MICROSECOND,
            };
            self.clock.tick.store(tick, Relaxed);
            self.clock.now.fetch_add(tick, Relaxed);
            self.clock.free_readings.store(self.order.random_range(0..64), Relaxed);
            watchdog::watch(tid);
        }

        self.resume(tid)?;
        let can_run =
            self.threads.get(&tid).is_some_and(|thread| thread.wait.is_none() && !thread.is_paused);
        Ok(can_run && (is_free || !self.order.random_ratio(1, 16)))
    }

    /// Moves the bytes of connections, and wakes the threads whose descriptors have become ready.
    fn poll_descriptors(&mut self) -> Result<()> {
        while std::mem::take(&mut self.is_dirty) {
            self.flush_links();
            let of_links = self.links.values().map(net::Link::interest);
            let watched = self.threads.values().flat_map(|thread| &thread.watched);
            let mut all: Vec<PollFd> = of_links
                .chain(watched.map(|(fd, events)| PollFd::new(fd.as_fd(), *events)))
                .collect();
            if poll(&mut all, PollTimeout::ZERO)? == 0 {
                break;
            }
            let ready: Vec<bool> = all.iter().map(|fd| fd.any() != Some(false)).collect();

            // The results are in the order of `all`: first the links, and then each thread's
            // descriptors.
            let (of_links, mut of_threads) = ready.split_at(self.links.len());
            let readable: Vec<Connection> = self
                .links
                .keys()
                .zip(of_links)
                .filter(|(_, is_ready)| **is_ready)
                .map(|(connection, _)| *connection)
                .collect();
            for thread in self.threads.values_mut() {
                let (own, rest) = of_threads.split_at(thread.watched.len());
                of_threads = rest;
                if own.contains(&true) {
                    thread.wake(Woken::Event);
                }
            }
            for connection in readable {
                self.pick_up(connection);
            }
        }
        Ok(())
    }

    fn thread(&mut self, tid: i32) -> &mut Thread {
        self.threads.get_mut(&tid).expect("a thread that runs is known")
    }

    fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }
}
