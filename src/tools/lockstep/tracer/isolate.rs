//! Gives a command the same surroundings in every run: process ids, host names, files and no
//! network.

use std::fs;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, CpuSet, sched_getcpu, sched_setaffinity, setns, unshare};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use nix::unistd::{ForkResult, Pid, getgid, getuid, sethostname};
use seccompiler::{SeccompAction, SeccompFilter, TargetArch};

use super::{calls, devices, sys};
use crate::{Launch, PRIVATE_DIRECTORY};

pub const FORBIDDEN: &str = "this system or container forbids it";

/// Servers keep their sockets and locks here. Runs at the same time must not meet there.
pub const RUNTIME_DIRECTORIES: [&str; 4] =
    ["/run/postgresql", "/run/mysqld", "/run/redis", PRIVATE_DIRECTORY];

const NONE: Option<&str> = None;

/// Covers a directory with a copy, in new namespaces that tracers can join.
pub fn hold(directory: &Path, changes: &Path) -> Result<()> {
    leave(CloneFlags::CLONE_NEWNS)?;
    overlay(directory, changes)
        .with_context(|| format!("cannot make a copy of {}", directory.display()))
}

/// Moves to new namespaces. Only root can do that without a new user namespace.
fn leave(spaces: CloneFlags) -> Result<()> {
    let user = getuid();
    let group = getgid();
    let as_user = || -> Result<()> {
        unshare(spaces | CloneFlags::CLONE_NEWUSER)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
        Ok(fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?)
    };
    unshare(spaces)
        .or_else(|_| as_user())
        .and_then(|()| Ok(mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?))
        .with_context(|| format!("cannot create namespaces, because {FORBIDDEN}"))
}

fn join(holder: u32) -> Result<()> {
    let [users, mounts] =
        ["user", "mnt"].map(|kind| fs::File::open(format!("/proc/{holder}/ns/{kind}")));
    // This fails if the holder needed no user namespace of its own.
    _ = setns(users?, CloneFlags::CLONE_NEWUSER);
    Ok(setns(mounts?, CloneFlags::CLONE_NEWNS)?)
}

/// Returns in the first process of new namespaces. When that process ends, the kernel kills all
/// others in them.
pub fn enter(launch: &Launch) -> Result<()> {
    if let Some(files) = &launch.files {
        join(files.holder)
            .with_context(|| format!("cannot join namespaces, because {FORBIDDEN}"))?;
    }
    leave(
        CloneFlags::CLONE_NEWPID
            | CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWNET
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWUTS,
    )?;

    set_pdeathsig(Signal::SIGKILL)?;
    if let ForkResult::Parent { child } = sys::fork()? {
        sys::wait(child.as_raw())?;
        process::exit(0);
    }

    set_pdeathsig(Signal::SIGKILL)?;
    sethostname(&launch.host_name)?;
    // Handing over to a thread on the same core is several times cheaper.
    let mut core = CpuSet::new();
    core.set(sched_getcpu()?)?;
    sched_setaffinity(Pid::from_raw(0), &core)?;
    mount_all(launch)
}

fn mount_all(launch: &Launch) -> Result<()> {
    mount(Some("proc"), "/proc", Some("proc"), MsFlags::empty(), NONE)
        .with_context(|| format!("cannot mount /proc, because {FORBIDDEN}"))?;

    let others: String =
        launch.hosts.iter().map(|(address, name)| format!("{address} {name}\n")).collect();
    let has_address = launch.hosts.iter().any(|(_, name)| *name == launch.host_name);
    let own = if has_address { "" } else { &launch.host_name };
    let hosts = format!("127.0.0.1 localhost {own}\n{others}");
    replace(Path::new("/etc/hosts"), hosts.as_bytes())?;

    if let Some(files) = &launch.files {
        let shared = fs::File::open(&launch.directory)?;
        // A user may not cover /tmp if something is mounted below it. The program then sees the
        // real one.
        _ = overlay(Path::new("/tmp"), &files.changes);
        for directory in
            RUNTIME_DIRECTORIES.into_iter().filter(|directory| Path::new(directory).is_dir())
        {
            mount(Some("tmpfs"), directory, Some("tmpfs"), MsFlags::empty(), NONE)
                .context(directory)?;
        }

        // The working directory may lie below one of these mounts.
        fs::create_dir_all(&launch.directory)?;
        let source = format!("/proc/self/fd/{}", shared.as_raw_fd());
        mount(
            Some(source.as_str()),
            &launch.directory,
            NONE,
            MsFlags::MS_BIND | MsFlags::MS_REC,
            NONE,
        )?;
    }

    if !launch.bound.is_empty() {
        bind_all(&launch.bound)?;
    }
    for (path, contents) in &launch.replaced_files {
        if path.is_file() {
            replace(path, contents)?;
        } else if path.starts_with(PRIVATE_DIRECTORY) {
            fs::write(path, contents)?;
        }
    }
    Ok(())
}

/// Shows directories of the host at fixed paths.
fn bind_all(bound: &[(PathBuf, String)]) -> Result<()> {
    // They may lie below the directories that are covered next.
    let opened = bound
        .iter()
        .map(|(path, _)| fs::File::open(path).with_context(|| path.display().to_string()));
    let opened = opened.collect::<Result<Vec<_>>>()?;
    for directory in [PRIVATE_DIRECTORY, "/tmp"] {
        mount(Some("tmpfs"), directory, Some("tmpfs"), MsFlags::empty(), NONE)
            .context(directory)?;
    }
    for (source, (_, name)) in opened.iter().zip(bound) {
        let source = format!("/proc/self/fd/{}", source.as_raw_fd());
        let target = Path::new(PRIVATE_DIRECTORY).join(name);
        fs::create_dir(&target)?;
        mount(Some(source.as_str()), &target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?;
    }
    Ok(())
}

fn replace(path: &Path, contents: &[u8]) -> Result<()> {
    let file = tempfile::NamedTempFile::new_in(PRIVATE_DIRECTORY)
        .or_else(|_| tempfile::NamedTempFile::new())?;
    fs::write(&file, contents)?;
    // A server may change to another user.
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644))?;
    mount(Some(file.path()), path, NONE, MsFlags::MS_BIND, NONE)
        .with_context(|| format!("cannot replace {}", path.display()))
}

fn overlay(directory: &Path, changes: &Path) -> Result<()> {
    let upper = changes.join("upper");
    let work = changes.join("work");
    let original = fs::metadata(directory)?;
    fs::create_dir_all(&upper).and_then(|()| fs::create_dir_all(&work))?;
    fs::set_permissions(&upper, original.permissions())?;
    // Only root may give a directory away.
    _ = chown(&upper, Some(original.uid()), Some(original.gid()));

    let lower = directory.display().to_string().replace(',', "\\,").replace(':', "\\:");
    let options =
        format!("lowerdir={lower},upperdir={},workdir={}", upper.display(), work.display());
    let mounted = mount(
        Some("overlay"),
        directory,
        Some("overlay"),
        MsFlags::empty(),
        Some(options.as_str()),
    );
    // The kernel leaves a directory there that its owner could not delete.
    _ = fs::set_permissions(work.join("work"), fs::metadata(&work)?.permissions());
    Ok(mounted?)
}

/// Starts the command, which stops after `exec`. Its output is a terminal, because programs buffer
/// all other output, and a crash would lose lines.
pub fn spawn(launch: &Launch, terminal: &OwnedFd, stdout: Option<&fs::File>) -> Result<i32> {
    let (program, arguments) = launch.command.split_first().context("the command is empty")?;
    std::env::set_current_dir(&launch.directory)
        .with_context(|| launch.directory.display().to_string())?;
    ensure!(
        launch.has_program(),
        "there is no program `{program}` in PATH or {}",
        launch.directory.display()
    );

    let mut traced = calls::TRACED.to_vec();
    if launch.files.is_some() {
        traced.extend(devices::CALLS);
    }
    let filter = SeccompFilter::new(
        traced.iter().map(|call| (call.id().into(), Vec::new())).collect(),
        SeccompAction::Allow,
        SeccompAction::Trace(0),
        TargetArch::x86_64,
    )?;

    let mut command = Command::new(program);
    command.args(arguments).env_clear().envs(&launch.environment).process_group(0);
    command.stdin(Stdio::null()).stdout(terminal.try_clone()?).stderr(terminal.try_clone()?);
    if let Some(file) = stdout {
        command.stdout(file.try_clone()?);
    }

    sys::trace_after_exec(&mut command, filter.try_into()?);
    Ok(command
        .spawn()
        .with_context(|| format!("cannot use ptrace and seccomp, because {FORBIDDEN}"))?
        .id() as i32)
}
