//! The lives of threads and processes: their start, `exec`, signals and end.

use std::fs;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context as _, Result, ensure};
use nix::libc;
use nix::poll::PollFlags;
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use syscalls::Sysno;

use super::calls::FutexKey;
use super::isolate::FORBIDDEN;
use super::memory::{Memory, Syscall};
use super::sys::{self, Clock};
use super::timers::Handle;
use super::{MICROSECOND, NEVER, Tracer, UPTIME, devices};

pub struct Process {
    pub pidfd: OwnedFd,
    /// The address of its vDSO, until the process has the clock's page.
    pub vdso: Option<u64>,
    parent: i32,
}

#[derive(Default)]
pub struct Thread {
    pub pid: i32,
    /// The call at which it stands. A new thread has none, and neither has the parent of a `vfork`.
    pub call: Option<Syscall>,
    pub wait: Option<Wait>,
    pub deadline: i64,
    /// Why its call is performed again, or `None` at the first attempt.
    pub woken: Option<Woken>,
    /// Our copies of the descriptors that it waits for.
    pub watched: Vec<(OwnedFd, PollFlags)>,
    /// The bytes of a blocking write that are done.
    pub written: usize,
    /// A signal is pending, so its call must not block.
    pub is_signalled: bool,
    pub is_paused: bool,
    pub calls_without_rest: u32,
    /// The futex that is woken when it ends (`CLONE_CHILD_CLEARTID`).
    pub exit_futex: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    Time,
    /// The waiter with the lowest `ticket` is woken first.
    Futex {
        at: FutexKey,
        bits: u32,
        ticket: u32,
    },
    Descriptors,
    Child,
    Signal,
    Vfork {
        child: i32,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Woken {
    Event,
    Time,
    Signal,
}

impl Thread {
    pub fn wake(&mut self, why: Woken) {
        self.watched.clear();
        self.wait = None;
        self.woken = Some(why);
    }
}

/// Sets of signals from `/proc/TID/status`, joined. Bit 0 is signal 1.
pub fn signal_set(tid: i32, fields: &[&str]) -> u64 {
    let status = fs::read_to_string(format!("/proc/{tid}/status")).unwrap_or_default();
    let sets = status
        .lines()
        .filter_map(|line| line.split_once(":\t"))
        .filter(|(name, _)| fields.contains(name));
    sets.fold(0, |all, (_, set)| all | u64::from_str_radix(set, 16).unwrap_or(0))
}

pub fn pending_signals(tid: i32) -> u64 {
    signal_set(tid, &["SigPnd", "ShdPnd"])
}

impl Tracer {
    pub(super) fn adopt_first(&mut self) -> Result<()> {
        let pid = self.first_process;
        ensure!(
            libc::WIFSTOPPED(sys::wait(pid)?.1),
            "it is no program that this system can execute"
        );
        let children = Options::PTRACE_O_TRACECLONE
            | Options::PTRACE_O_TRACEFORK
            | Options::PTRACE_O_TRACEVFORK;
        let others = Options::PTRACE_O_TRACESECCOMP
            | Options::PTRACE_O_TRACEEXEC
            | Options::PTRACE_O_EXITKILL;
        ptrace::setoptions(Pid::from_raw(pid), children | others)?;
        self.add_process(pid, 0, None)?;
        pidfd_getfd(&self.processes[&pid].pidfd, 1, PidfdGetfdFlags::empty())
            .with_context(|| format!("cannot use pidfd_getfd, because {FORBIDDEN}"))?;
        self.prepare_image(pid)
    }

    fn add_process(&mut self, pid: i32, parent: i32, vdso: Option<u64>) -> Result<()> {
        let pidfd = pidfd_open(
            rustix::process::Pid::from_raw(pid).context("no process")?,
            PidfdFlags::empty(),
        )?;
        self.processes.insert(pid, Process { pidfd, vdso, parent });
        self.threads.insert(pid, Thread { pid, ..Thread::default() });
        Ok(())
    }

    /// Lets a thread run until its next traced call.
    pub(super) fn resume(&mut self, mut tid: i32) -> Result<()> {
        let thread = self.thread(tid);
        let pid = thread.pid;
        let call = thread.call.take();
        let mut signal = 0;
        thread.woken = None;
        thread.written = 0;
        thread.is_signalled = false;

        loop {
            sys::resume(tid, std::mem::take(&mut signal));
            let Some(status) = self.next_stop(pid, tid)? else {
                // Every other end of a thread is the end of its process.
                return if call.is_some_and(|call| call.name == Sysno::exit) {
                    Ok(())
                } else {
                    self.reap(pid)
                };
            };

            match status >> 16 {
                libc::PTRACE_EVENT_SECCOMP => {
                    let next = Syscall::of(pid, tid)?;
                    if !devices::CALLS.contains(&next.name) {
                        self.thread(tid).call = Some(next);
                        return Ok(());
                    }
                    self.devices.perform(next)?;
                }
                libc::PTRACE_EVENT_EXEC => {
                    tid = pid;
                    self.threads.retain(|_, thread| thread.pid != pid);
                    self.threads.insert(pid, Thread { pid, ..Thread::default() });
                    self.prepare_image(pid)?;
                    self.timers.retain(|(owner, handle), _| {
                        *owner != pid || matches!(handle, Handle::Interval(_))
                    });
                    self.signalfds.retain(|(owner, _), _| *owner != pid);
                    self.wake_all(|thread| thread.wait == Some(Wait::Vfork { child: pid }));
                }
                0 if libc::WSTOPSIG(status) == libc::SIGSEGV && self.emulate_rdtsc(tid)? => {}
                0 => signal = libc::WSTOPSIG(status),
                libc::PTRACE_EVENT_VFORK => {
                    let child = self.adopt_child(pid, tid)?;
                    let thread = self.thread(tid);
                    thread.wait = Some(Wait::Vfork { child });
                    thread.deadline = NEVER;
                    return Ok(());
                }
                _ => drop(self.adopt_child(pid, tid)?),
            }
        }
    }

    /// Returns the status of a thread's next stop, or `None` if it ends. A thread that calls `exec`
    /// gets the id `pid`.
    fn next_stop(&mut self, pid: i32, tid: i32) -> Result<Option<i32>> {
        loop {
            // The first thread of a process ends only after the others have been waited for.
            let (who, status) = sys::wait(-1)?;
            if !libc::WIFSTOPPED(status) {
                self.bury(who, status)?;
                if who == tid {
                    return Ok(None);
                }
            } else if who == tid || who == pid {
                return Ok(Some(status));
            } else {
                self.early.insert(who);
            }
        }
    }

    fn adopt_child(&mut self, pid: i32, tid: i32) -> Result<i32> {
        let child = ptrace::getevent(Pid::from_raw(tid))? as i32;
        let call = Syscall::of(pid, tid)?;
        let has_stopped_already = self.early.remove(&child);
        if !has_stopped_already {
            sys::wait(child)?;
        }

        if call.name == Sysno::clone && call.arguments[0] & libc::CLONE_THREAD as u64 != 0 {
            self.threads
                .insert(child, Thread { pid, exit_futex: call.arguments[3], ..Thread::default() });
        } else {
            self.add_process(child, pid, self.processes[&pid].vdso)?;
            let inherited =
                self.signalfds.clone().into_iter().filter(|((owner, _), _)| *owner == pid);
            self.signalfds.extend(inherited.map(|((_, fd), mask)| ((child, fd), mask)));
        }
        Ok(child)
    }

    /// Waits until all threads of a dying process are gone.
    fn reap(&mut self, pid: i32) -> Result<()> {
        while self.processes.contains_key(&pid) {
            self.next_stop(pid, pid)?;
        }
        Ok(())
    }

    fn bury(&mut self, tid: i32, status: i32) -> Result<()> {
        let Some(thread) = self.threads.remove(&tid) else { return Ok(()) };
        self.is_dirty = true;
        let Some(Process { parent, .. }) = self.processes.remove(&tid) else {
            // The kernel has woken its own futex, on which nobody waits. `pthread_join` waits on
            // ours.
            self.wake_futex(FutexKey::Private(thread.pid, thread.exit_futex), 1, u32::MAX, None);
            return Ok(());
        };

        self.end_lines(tid);
        self.timers.retain(|(owner, _), _| *owner != tid);
        self.signalfds.retain(|(owner, _), _| *owner != tid);
        if tid == self.first_process {
            let code = if libc::WIFEXITED(status) {
                libc::WEXITSTATUS(status)
            } else {
                128 + libc::WTERMSIG(status)
            };
            self.report.exit_code = Some(code);
        }

        self.wake_all(|thread| {
            thread.wait == Some(Wait::Child) || thread.wait == Some(Wait::Vfork { child: tid })
        });
        // The kernel's own SIGCHLD wakes no thread that waits here.
        if signal_set(parent, &["SigCgt", "SigBlk"]) >> (libc::SIGCHLD - 1) & 1 == 1 {
            self.signal_process(parent, libc::SIGCHLD)?;
        }
        Ok(())
    }

    fn wake_all(&mut self, is_meant: impl Fn(&Thread) -> bool) {
        self.is_dirty = true;
        for thread in self.threads.values_mut().filter(|thread| is_meant(thread)) {
            thread.wake(Woken::Event);
        }
    }

    /// Sends a signal to the first thread that does not block it. The kernel would choose one by
    /// itself.
    pub(super) fn signal_process(&mut self, pid: i32, signal: i32) -> Result<()> {
        let threads = self.threads.iter().filter(|(_, thread)| thread.pid == pid);
        let tids: Vec<i32> = threads.map(|(tid, _)| *tid).collect();
        if signal == libc::SIGKILL {
            sys::signal(pid, None, signal);
            return self.reap(pid);
        }
        if signal == libc::SIGSTOP || signal == libc::SIGCONT {
            for tid in &tids {
                self.thread(*tid).is_paused = signal == libc::SIGSTOP;
            }
        } else if !tids.is_empty() {
            let receiver = tids.into_iter().find(|tid| self.interrupt(*tid, signal));
            sys::signal(pid, receiver, signal);
        }
        Ok(())
    }

    /// Prepares a thread for a signal that is about to be sent. Returns false if the thread blocks
    /// that signal.
    pub(super) fn interrupt(&mut self, tid: i32, signal: i32) -> bool {
        let Some(thread) = self.threads.get_mut(&tid) else { return false };
        let is_taken = signal_set(tid, &["SigBlk"]) >> (signal - 1) & 1 == 0;
        thread.is_signalled |= is_taken;
        self.have_signals_changed = true;
        match thread.wait {
            Some(Wait::Signal) => thread.wake(Woken::Event),
            Some(Wait::Vfork { .. }) | None => {}
            Some(_) if is_taken => thread.wake(Woken::Signal),
            // `ppoll` and its relatives may unblock the signal while they wait.
            Some(Wait::Descriptors) => thread.wake(Woken::Event),
            Some(_) => {}
        }
        is_taken
    }

    /// Whether `wait4` would return at once. `wanted` is a process id, or not above zero for any
    /// child.
    pub(super) fn has_child_to_report(&self, pid: i32, wanted: i32) -> bool {
        let lives = |child: &i32| self.processes.contains_key(child);
        if wanted > 0 {
            return !lives(&wanted);
        }
        let threads = self.threads.iter().filter(|(_, thread)| thread.pid == pid);
        let lists = threads.filter_map(|(tid, _)| {
            fs::read_to_string(format!("/proc/{pid}/task/{tid}/children")).ok()
        });
        let children: Vec<i32> =
            lists.collect::<String>().split(' ').filter_map(|child| child.parse().ok()).collect();
        children.is_empty() || !children.iter().all(lives)
    }

    /// Takes the host's clock and randomness out of a new program. `AT_RANDOM` seeds the hash maps
    /// of Go.
    fn prepare_image(&mut self, pid: i32) -> Result<()> {
        let memory = Memory(pid);
        let stack = ptrace::getregs(Pid::from_raw(pid))?.rsp;
        // The stack has the number of arguments, the arguments, the environment, and then the
        // auxiliary vector.
        let mut at = stack + 8 * (memory.words::<1>(stack)[0] + 2);
        while memory.words(at) != [0] {
            at += 8;
        }

        let entries = (at + 8..).step_by(16).map(|at| memory.words(at));
        for [key, value] in entries.take_while(|[key, _]| *key != libc::AT_NULL) {
            if key == libc::AT_RANDOM {
                self.write_random(memory, value, 16);
            } else if key == libc::AT_SYSINFO_EHDR {
                patch_vdso(pid, value, false)?;
                self.processes.entry(pid).and_modify(|process| process.vdso = Some(value));
            }
        }
        Ok(())
    }

    /// Gives a process the clock's page, at its first reading of the clock.
    pub(super) fn attach_clock(&mut self, call: Syscall) -> Result<()> {
        let Some(vdso) = self.processes.get_mut(&call.pid).and_then(|process| process.vdso.take())
        else {
            return Ok(());
        };
        let address = call
            .replace(Sysno::shmat, [self.clock_id as u64, sys::PAGE, libc::SHM_EXEC as u64, 0])?;
        if address == sys::PAGE as i64 { patch_vdso(call.tid, vdso, true) } else { Ok(()) }
    }

    /// Performs `rdtsc` or `rdtscp`, if that is what the thread has faulted at.
    fn emulate_rdtsc(&mut self, tid: i32) -> Result<bool> {
        let mut registers = ptrace::getregs(Pid::from_raw(tid))?;
        match Memory(tid).read(registers.rip, 3)[..] {
            [0x0f, 0x31, _] => registers.rip += 2,
            [0x0f, 0x01, 0xf9] => (registers.rip, registers.rcx) = (registers.rip + 3, 0),
            _ => return Ok(false),
        }
        let count = (UPTIME + self.clock.now.fetch_add(MICROSECOND, Relaxed)) as u64;
        registers.rax = count & 0xffff_ffff;
        registers.rdx = count >> 32;
        ptrace::setregs(Pid::from_raw(tid), registers)?;
        Ok(true)
    }
}

/// Turns the functions of the vDSO into system calls. In a process with the clock's page, they jump
/// there instead.
fn patch_vdso(tid: i32, vdso: u64, has_page: bool) -> Result<()> {
    // mov eax, N; syscall; ret
    const CALL: u64 = 0xc305_0f00_0000_00b8;
    // mov eax, N; jmp rax; ret
    const JUMP: u64 = 0xc3e0_ff00_0000_00b8;

    let functions = [
        (c"__vdso_clock_gettime", Sysno::clock_gettime),
        (c"__vdso_gettimeofday", Sysno::gettimeofday),
        (c"__vdso_time", Sysno::time),
        (c"__vdso_getcpu", Sysno::getcpu),
        // `rseq` returns ENOSYS here, so the caller uses the system call `getrandom`.
        (c"__vdso_getrandom", Sysno::rseq),
    ];
    ensure!(
        sys::vdso_offset(functions[0].0).is_some(),
        "this build cannot find the kernel's clock functions"
    );

    for (index, (name, call)) in functions.into_iter().enumerate() {
        let Some(offset) = sys::vdso_offset(name) else { continue };
        let code = match Clock::functions().get(index) {
            Some(address) if has_page => JUMP | address << 8,
            _ => CALL | (call.id() as u64) << 8,
        };
        ptrace::write(Pid::from_raw(tid), (vdso + offset) as ptrace::AddressType, code as i64)?;
    }
    Ok(())
}
