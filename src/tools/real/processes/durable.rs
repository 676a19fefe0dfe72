//! Simulates a power loss for real processes. A preloaded library (`durable.c`) notes the synced
//! length on each file, and [`PageCache`] follows what Linux would have written back. A power loss
//! truncates each file to the longer one.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use faultline_world::sim::{DiskFault, DiskScope, FaultId, Survival, Survivors};
use faultline_world::writeback::{DirtyFile, Flusher};
use faultline_world::{Rng, Time};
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
        .map_err(|error| {
            io::Error::other(format!("a power loss needs a C compiler, `cc`: {error}"))
        })?;
    match compiled.status.success() {
        true => Ok(library),
        false => Err(io::Error::other(String::from_utf8_lossy(&compiled.stderr).into_owned())),
    }
}

/// The faults of one server's `fsync`. Each is a file that the library reads at every call:
/// `fault-N` says what happens to which files, and the library creates `struck-N` when it has
/// happened.
pub struct SyncFaults {
    pub directory: PathBuf,
}

impl SyncFaults {
    /// The library's name for a fault, with a delay in milliseconds. Returns `None` if the library
    /// cannot inject it.
    pub fn effect(fault: &DiskFault) -> Option<String> {
        match fault {
            DiskFault::SyncSlow(by) => Some(format!("slow {}", by.as_millis())),
            DiskFault::SyncFail => Some("fail 0".to_owned()),
            DiskFault::SyncLie => Some("lie 0".to_owned()),
            _ => None,
        }
    }

    pub fn begin(
        &self,
        FaultId(id): FaultId,
        fault: &DiskFault,
        scope: &DiskScope,
    ) -> io::Result<()> {
        let effect = SyncFaults::effect(fault).ok_or(io::ErrorKind::Unsupported)?;
        let log_dir = scope.log_dir.as_deref().unwrap_or("*");
        let files = scope.files.as_ref().map_or("*", |files| files.as_str());
        fs::create_dir_all(&self.directory)?;
        fs::write(
            self.directory.join(format!("fault-{id}")),
            format!("{effect} */{log_dir}/{files}\n"),
        )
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
            io::Error::other(format!(
                "{place}: a power loss needs a file system with extended attributes: {error}"
            ))
        })
    })
}

/// The writeback of one server's files. It sees their lengths only at each [`PageCache::look`].
#[derive(Default)]
pub struct PageCache {
    /// With `None`, nothing is written back.
    flusher: Option<Flusher>,
    /// The key is the inode, because files are renamed.
    files: BTreeMap<u64, Seen>,
}

struct Seen {
    len: u64,
    written_back: u64,
    dirty: DirtyFile,
    /// The time at which the journal commits the file's name.
    named_at: Time,
}

impl PageCache {
    pub fn new(flusher: Option<Flusher>) -> PageCache {
        PageCache { flusher, files: BTreeMap::new() }
    }

    /// Notes how the files below `directory` have changed. Those that vanish meanwhile wait for the
    /// next call.
    pub fn look(&mut self, directory: &Path, now: Time) {
        let Some(flusher) = &self.flusher else { return };
        let mut present = Vec::new();
        let walk = for_each_file(directory, &mut |path| {
            let (inode, len) = fs::metadata(path).map(|file| (file.ino(), file.len()))?;
            let new = Seen {
                len: 0,
                written_back: 0,
                dirty: DirtyFile::default(),
                named_at: flusher.commit_after(now),
            };
            let seen = self.files.entry(inode).or_insert(new);
            seen.written_back =
                seen.dirty.advance(flusher, now, seen.len).unwrap_or(seen.written_back).min(len);
            let before = std::mem::replace(&mut seen.len, len);
            if len < before {
                seen.written_back = seen.dirty.commit_now().unwrap_or(seen.written_back).min(len);
            }
            if len != before && synced_length(path) == Some(len) {
                seen.dirty = DirtyFile::default();
            } else if len != before {
                seen.dirty.on_write(flusher, now);
            }
            present.push(inode);
            Ok(())
        });
        if walk.is_ok() {
            self.files.retain(|inode, _| present.contains(inode));
        }
    }

    /// Makes all files durable, with their timers at drawn points, as in a simulation.
    pub fn age(&mut self, directory: &Path, now: Time, rng: &mut Rng) -> io::Result<()> {
        self.look(directory, now);
        if let Some(flusher) = &self.flusher {
            for seen in self.files.values_mut() {
                seen.dirty.draw_age(flusher, now, rng);
            }
        }
        note_all(directory)
    }

    /// Cuts every file below `directory` to what was synced or written back, unless the pages
    /// survive. Other files are gone, or empty if their names survive.
    pub fn lose_power(
        &mut self,
        directory: &Path,
        now: Time,
        survivors: Survivors,
    ) -> io::Result<()> {
        self.look(directory, now);
        let files = std::mem::take(&mut self.files);
        for_each_file(directory, &mut |path| {
            let seen = files.get(&fs::metadata(path)?.ino()).filter(|seen| seen.named_at <= now);
            let durable = synced_length(path).max(seen.map(|seen| seen.written_back));
            if survivors.pages == Survival::Everything {
                return Ok(());
            } else if durable.is_none() && survivors.entries != Survival::Everything {
                return fs::remove_file(path);
            }
            let file = fs::File::options().write(true).open(path)?;
            let durable = durable.unwrap_or(0);
            if durable < file.metadata()?.len() { file.set_len(durable) } else { Ok(()) }
        })?;
        note_all(directory)
    }
}

fn synced_length(path: &Path) -> Option<u64> {
    let mut note = [0; 24];
    let length = getxattr(path, NOTE, &mut note[..]).ok()?;
    std::str::from_utf8(&note[..length]).ok()?.parse().ok()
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
    use faultline_world::writeback::Writeback;
    use rand::SeedableRng as _;

    use super::*;

    fn cut(directory: &Path, survivors: Survivors) -> io::Result<()> {
        PageCache::default().lose_power(directory, Time::ZERO, survivors)
    }

    #[test]
    fn a_power_loss_takes_only_what_linux_has_not_written_back() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache =
            PageCache::new(Some(Flusher::new(Writeback::LINUX, &mut Rng::seed_from_u64(1))));
        let log = directory.path().join("log");
        for second in 1..=100 {
            fs::write(&log, vec![0; second]).unwrap();
            cache.look(directory.path(), Time::from_millis(second as u64 * 1000));
        }
        cache.lose_power(directory.path(), Time::from_millis(100_000), Survivors::NOTHING).unwrap();
        assert!((60..100).contains(&fs::metadata(&log).unwrap().len()));
    }

    #[test]
    fn fsync_fails_or_lies_for_the_files_of_a_fault() {
        let directory = tempfile::tempdir().unwrap();
        let (data, library) = (directory.path().join("data"), library(directory.path()).unwrap());
        fs::create_dir(&data).unwrap();
        let faults = SyncFaults { directory: directory.path().join("faults") };
        let syncs = |file: &str| {
            fs::write(data.join(file), "1").unwrap();
            let variables = [("LD_PRELOAD", &library), ("DURABLE_FAULTS", &faults.directory)];
            Command::new("sync")
                .arg(data.join(file))
                .envs(variables)
                .output()
                .unwrap()
                .status
                .success()
        };
        for (id, fault, files) in
            [(0, DiskFault::SyncFail, "fail*"), (1, DiskFault::SyncLie, "lie*")]
        {
            faults
                .begin(FaultId(id), &fault, &DiskScope { log_dir: None, files: files.parse().ok() })
                .unwrap();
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
        assert_eq!(
            (read("synced"), read("never")),
            (Some("12345".to_owned()), Some(String::new()))
        );
        fs::write(data.join("new"), "1").unwrap();
        cut(&data, Survivors::NOTHING).unwrap();
        assert_eq!(read("new"), None);
        note_all(&data).unwrap();
        cut(&data, Survivors::NOTHING).unwrap();
        assert_eq!(read("synced"), Some("12345".to_owned()));
    }
}
