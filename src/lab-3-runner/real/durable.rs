//! Simulates a power loss for real processes. A preloaded library (`tests/kafka/powerloss`) notes the synced length on
//! each file, and this module truncates the files to it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use faultline_world::sim::{DiskFault, DiskScope, FaultId, Survival, Survivors};
use rustix::fs::{XattrFlags, getxattr, setxattr};

const SOURCE: &str = include_str!("durable.c");

/// The extended attribute with the length that is durable, as text.
const NOTE: &str = "user.durable";

/// Compiles the library to preload in `directory`, and returns its path.
pub fn library(directory: &Path) -> io::Result<PathBuf> {
    let (source, library) = (directory.join("durable.c"), directory.join("durable.so"));
    fs::write(&source, SOURCE)?;
    let compiled = Command::new("cc")
        .args(["-O2", "-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .args(["-ldl", "-lpthread"])
        .output()
        .map_err(|error| io::Error::other(format!("a power loss needs a C compiler, `cc`: {error}")))?;
    match compiled.status.success() {
        true => Ok(library),
        false => Err(io::Error::other(String::from_utf8_lossy(&compiled.stderr).into_owned())),
    }
}

/// The faults of one server's `fsync`. Each is a file that the library reads at every call: `fault-N` says what happens
/// to which files, and the library creates `struck-N` when it has happened.
pub struct SyncFaults {
    pub directory: PathBuf,
}

impl SyncFaults {
    /// The library's name for a fault, with a delay in milliseconds. Returns `None` if the library cannot inject it.
    pub fn effect(fault: &DiskFault) -> Option<String> {
        match fault {
            DiskFault::SyncSlow(by) => Some(format!("slow {}", by.as_millis())),
            DiskFault::SyncFail => Some("fail 0".to_owned()),
            DiskFault::SyncLie => Some("lie 0".to_owned()),
            _ => None,
        }
    }

    pub fn begin(&self, FaultId(id): FaultId, fault: &DiskFault, scope: &DiskScope) -> io::Result<()> {
        let effect = SyncFaults::effect(fault).ok_or(io::ErrorKind::Unsupported)?;
        let log_dir = scope.log_dir.as_deref().unwrap_or("*");
        let files = scope.files.as_ref().map_or("*", |files| files.as_str());
        fs::create_dir_all(&self.directory)?;
        fs::write(self.directory.join(format!("fault-{id}")), format!("{effect} */{log_dir}/{files}\n"))
    }

    /// Ends a fault, unless it has ended already.
    pub fn end(&self, FaultId(id): FaultId) {
        let _ = fs::remove_file(self.directory.join(format!("fault-{id}")));
    }

    pub fn end_all(&self) {
        let _ = for_each_file(&self.directory, &mut |path| fs::remove_file(path));
    }

    pub fn has_struck(&self, FaultId(id): FaultId) -> bool {
        self.directory.join(format!("struck-{id}")).exists()
    }
}

/// Marks all files below `directory` as durable at their current length.
pub fn note_all(directory: &Path) -> io::Result<()> {
    for_each_file(directory, &mut |path| {
        let length = fs::metadata(path)?.len().to_string();
        setxattr(path, NOTE, length.as_bytes(), XattrFlags::empty()).map_err(|error| {
            let place = path.display();
            io::Error::other(format!("{place}: a power loss needs a file system with extended attributes: {error}"))
        })
    })
}

/// Cuts every file below `directory` to what was synced, unless the pages survive. Files that were never synced are
/// gone, or empty if their names survive.
pub fn cut(directory: &Path, survivors: Survivors) -> io::Result<()> {
    if survivors.pages == Survival::Everything {
        return Ok(());
    }
    for_each_file(directory, &mut |path| {
        let mut note = [0; 24];
        let durable = getxattr(path, NOTE, &mut note[..]).ok();
        let durable = durable.and_then(|length| std::str::from_utf8(&note[..length]).ok()?.parse::<u64>().ok());
        if durable.is_none() && survivors.entries != Survival::Everything {
            return fs::remove_file(path);
        }
        let file = fs::File::options().write(true).open(path)?;
        let durable = durable.unwrap_or(0);
        if durable < file.metadata()?.len() { file.set_len(durable) } else { Ok(()) }
    })
}

fn for_each_file(directory: &Path, act: &mut dyn FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let (path, kind) = entry.and_then(|entry| Ok((entry.path(), entry.file_type()?)))?;
        if kind.is_dir() {
            for_each_file(&path, act)?;
        } else if kind.is_file() {
            act(&path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fsync_fails_or_lies_for_the_files_of_a_fault() {
        let directory = tempfile::tempdir().unwrap();
        let (data, library) = (directory.path().join("data"), library(directory.path()).unwrap());
        fs::create_dir(&data).unwrap();
        let faults = SyncFaults { directory: directory.path().join("faults") };
        let syncs = |file: &str| {
            fs::write(data.join(file), "1").unwrap();
            let variables = [("LD_PRELOAD", &library), ("DURABLE_FAULTS", &faults.directory)];
            Command::new("sync").arg(data.join(file)).envs(variables).output().unwrap().status.success()
        };
        for (id, fault, files) in [(0, DiskFault::SyncFail, "fail*"), (1, DiskFault::SyncLie, "lie*")] {
            faults.begin(FaultId(id), &fault, &DiskScope { log_dir: None, files: files.parse().ok() }).unwrap();
        }
        assert!(syncs("sound") && !faults.has_struck(FaultId(0)));
        assert!(!syncs("failed") && faults.has_struck(FaultId(0)) && syncs("lied"));
        faults.end(FaultId(0));
        assert!(syncs("failed-once"));
        cut(&data, Survivors::NOTHING).unwrap();
        let left = ["sound", "failed", "lied", "failed-once"].map(|file| data.join(file).exists());
        assert_eq!(left, [true, false, false, true]);
    }

    #[test]
    fn what_was_not_synced_is_gone_with_the_power() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        fs::create_dir(&data).unwrap();
        // A shell whose `sync` goes through the library.
        let script = "printf 12345 >synced; sync synced; printf 678 >>synced; printf 9 >never";
        let done = Command::new("sh")
            .args(["-c", script])
            .current_dir(&data)
            .env("LD_PRELOAD", library(directory.path()).unwrap())
            .status();
        assert!(done.unwrap().success());
        cut(&data, Survivors { pages: Survival::Nothing, entries: Survival::Everything }).unwrap();
        let read = |name: &str| fs::read_to_string(data.join(name)).ok();
        assert_eq!((read("synced"), read("never")), (Some("12345".to_owned()), Some(String::new())));
        fs::write(data.join("new"), "1").unwrap();
        cut(&data, Survivors::NOTHING).unwrap();
        assert_eq!(read("new"), None);
        note_all(&data).unwrap();
        cut(&data, Survivors::NOTHING).unwrap();
        assert_eq!(read("synced"), Some("12345".to_owned()));
    }
}
