//! Follows what of a real server's files is durable: what it has synced, and what Linux would have
//! written back. A power loss truncates each file to that. It undoes no rename, and tears no page.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use faultline_scenario::playable::is_playable;
use faultline_world::sim::{DiskFault, DiskScope, FaultId, Survival, Survivors};
use faultline_world::writeback::{DirtyFile, Flusher};
use faultline_world::{Rng, Time};

/// The disk of one server. Paths are relative to its directory.
pub struct PageCache {
    directory: PathBuf,
    /// With `None`, nothing is written back.
    flusher: Option<Flusher>,
    /// The time that an `fsync` takes without a fault.
    fsync: Duration,
    /// The key is the inode, because files are renamed.
    files: BTreeMap<u64, File>,
    faults: BTreeMap<FaultId, (DiskFault, DiskScope)>,
    struck: BTreeSet<FaultId>,
}

#[derive(Default)]
struct File {
    length: u64,
    /// The length that survives a power loss, if the file's name does.
    durable: u64,
    dirty: DirtyFile,
    /// The time at which the journal commits its name.
    named_at: Option<Time>,
}

/// One call of `fsync` or `msync`.
pub struct Flush {
    pub path: PathBuf,
    /// The length of the file at the call.
    pub length: u64,
    pub done_at: Time,
    pub fails: bool,
    /// The file that becomes durable. A flush that lies or fails has none.
    inode: Option<u64>,
}

impl File {
    /// Takes in what the kernel has written back by now.
    fn advance(&mut self, flusher: &Flusher, now: Time) {
        if let Some(length) = self.dirty.advance(flusher, now, self.length) {
            self.durable = self.durable.max(length);
        }
    }
}

impl PageCache {
    pub fn new(directory: PathBuf, flusher: Option<Flusher>, fsync: Duration) -> PageCache {
        let (files, faults, struck) = Default::default();
        PageCache { directory, flusher, fsync, files, faults, struck }
    }

    /// Notes that a file was written or truncated. One that is gone by now does not matter.
    pub fn changed(&mut self, path: &Path, now: Time) {
        let Ok(found) = fs::metadata(self.directory.join(path)) else { return };
        let file = self.files.entry(found.ino()).or_default();
        if let Some(flusher) = &self.flusher {
            file.named_at.get_or_insert(flusher.commit_after(now));
            file.advance(flusher, now);
            if found.len() < file.length {
                file.durable = file.durable.max(file.dirty.commit_now().unwrap_or(0));
            }
            if found.len() != file.length {
                file.dirty.on_write(flusher, now);
            }
        }
        // The journal soon has the shorter length, so what is cut off does not come back.
        file.length = found.len();
        file.durable = file.durable.min(found.len());
    }

    /// Begins a flush. The caller must [`finish`](PageCache::finish) it at its time, unless the
    /// process ends earlier.
    pub fn flush(&mut self, path: PathBuf, now: Time) -> Flush {
        self.changed(&path, now);
        let found = fs::metadata(self.directory.join(&path)).ok().filter(fs::Metadata::is_file);
        let length = found.as_ref().map_or(0, fs::Metadata::len);
        let inode = found.map(|metadata| metadata.ino());

        // A file system does not wait for its device if nothing has changed.
        let is_clean =
            inode.is_some_and(|inode| self.files[&inode].durable == length && length > 0);
        let done_at = now + if is_clean { Duration::ZERO } else { self.fsync };
        let mut flush = Flush { path, length, done_at, fails: false, inode };

        let name = flush.path.to_string_lossy().into_owned();
        for (id, (fault, _)) in self.faults.iter().filter(|(_, (_, scope))| scope.matches(&name)) {
            self.struck.insert(*id);
            match fault {
                DiskFault::SyncSlow(by) => flush.done_at += *by,
                _ => {
                    flush.inode = None;
                    flush.fails |= *fault == DiskFault::SyncFail;
                }
            }
        }
        flush
    }

    pub fn finish(&mut self, flush: &Flush) {
        let Some(file) = flush.inode.and_then(|inode| self.files.get_mut(&inode)) else { return };
        file.durable = file.durable.max(flush.length).min(file.length);
        file.named_at = Some(Time::ZERO);
        if file.durable == file.length {
            file.dirty = DirtyFile::default();
        }
    }

    pub fn begin_fault(&mut self, id: FaultId, fault: DiskFault, scope: DiskScope) {
        assert!(is_playable(&fault), "other faults are refused before the run");
        self.faults.insert(id, (fault, scope));
    }

    /// Ends one fault, or all.
    pub fn end_faults(&mut self, only: Option<FaultId>) {
        self.faults.retain(|id, _| only.is_some_and(|only| only != *id));
    }

    pub fn has_struck(&self, fault: FaultId) -> bool {
        self.struck.contains(&fault)
    }

    /// Forgets all files and faults.
    pub fn replace(&mut self) {
        self.files.clear();
        self.faults.clear();
    }

    /// Makes all files durable.
    pub fn sync_all(&mut self) -> io::Result<()> {
        for path in files_below(&self.directory)? {
            let found = fs::metadata(path)?;
            let file = self.files.entry(found.ino()).or_default();
            file.length = found.len();
            file.durable = found.len();
            file.named_at = Some(Time::ZERO);
        }
        Ok(())
    }

    /// Makes all files durable, with their timers at drawn points, as in a simulation.
    pub fn age(&mut self, now: Time, rng: &mut Rng) -> io::Result<()> {
        self.sync_all()?;
        let Some(flusher) = &self.flusher else { return Ok(()) };
        for path in files_below(&self.directory)? {
            let file = self.files.entry(fs::metadata(path)?.ino()).or_default();
            file.dirty.draw_age(flusher, now, rng);
        }
        Ok(())
    }

    /// Cuts every file to what was synced or written back, unless the pages survive. Other files
    /// are gone, or empty if their names survive.
    pub fn lose_power(&mut self, now: Time, survivors: Survivors) -> io::Result<()> {
        let mut files = std::mem::take(&mut self.files);
        let paths = files_below(&self.directory)?;
        if survivors.pages == Survival::Everything {
            return self.sync_all();
        }

        for path in paths {
            let found = fs::metadata(&path)?;
            let mut file = files.remove(&found.ino()).unwrap_or_default();
            if let Some(flusher) = &self.flusher {
                file.advance(flusher, now);
            }
            let is_named = file.named_at.is_some_and(|at| at <= now);
            if !is_named && survivors.entries != Survival::Everything {
                fs::remove_file(path)?;
            } else if file.durable < found.len() {
                fs::File::options().write(true).open(path)?.set_len(file.durable)?;
            }
        }
        self.sync_all()
    }
}

/// All files below a directory, in the order of their paths.
fn files_below(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() { all.extend(files_below(&path)?) } else { all.push(path) }
    }
    all.sort();
    Ok(all)
}

#[cfg(test)]
mod tests {
    use faultline_world::writeback::Writeback;
    use rand::SeedableRng as _;

    use super::*;

    fn write(cache: &mut PageCache, name: &str, text: &str, now: Time) {
        fs::write(cache.directory.join(name), text).unwrap();
        cache.changed(Path::new(name), now);
    }

    fn sync(cache: &mut PageCache, name: &str) -> Flush {
        let flush = cache.flush(name.into(), Time::ZERO);
        cache.finish(&flush);
        flush
    }

    #[test]
    fn a_power_loss_takes_only_what_linux_has_not_written_back() {
        let directory = tempfile::tempdir().unwrap();
        let flusher = Flusher::new(Writeback::LINUX, &mut Rng::seed_from_u64(1));
        let mut cache = PageCache::new(directory.path().to_owned(), Some(flusher), Duration::ZERO);
        for second in 1..=100 {
            write(&mut cache, "log", &"x".repeat(second), Time::from_millis(second as u64 * 1000));
        }
        cache.lose_power(Time::from_millis(100_000), Survivors::NOTHING).unwrap();
        assert!((60..100).contains(&fs::metadata(directory.path().join("log")).unwrap().len()));
    }

    #[test]
    fn fsync_is_slow_fails_or_lies_for_the_files_of_a_fault() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("data")).unwrap();
        let mut cache = PageCache::new(directory.path().to_owned(), None, Duration::from_millis(1));
        let slow = DiskFault::SyncSlow(Duration::from_millis(30));
        for (id, fault, files) in
            [(0, DiskFault::SyncFail, "fail*"), (1, DiskFault::SyncLie, "lie*"), (2, slow, "slow")]
        {
            cache.begin_fault(
                FaultId(id),
                fault,
                DiskScope { log_dir: None, files: files.parse().ok() },
            );
        }
        let syncs = |cache: &mut PageCache, name: &str| {
            write(cache, &format!("data/{name}"), "1", Time::ZERO);
            let flush = sync(cache, &format!("data/{name}"));
            (flush.fails, flush.done_at.as_millis())
        };
        assert!(syncs(&mut cache, "sound") == (false, 1) && !cache.has_struck(FaultId(0)));
        assert!(syncs(&mut cache, "failed") == (true, 1) && cache.has_struck(FaultId(0)));
        assert_eq!(
            [syncs(&mut cache, "lied"), syncs(&mut cache, "slow")],
            [(false, 1), (false, 31)]
        );
        cache.end_faults(Some(FaultId(0)));
        assert_eq!(syncs(&mut cache, "failed-once"), (false, 1));
        cache.lose_power(Time::ZERO, Survivors::NOTHING).unwrap();
        let left = ["sound", "failed", "lied", "failed-once"]
            .map(|name| directory.path().join("data").join(name).exists());
        assert_eq!(left, [true, false, false, true]);
    }

    #[test]
    fn what_was_not_synced_is_gone_with_the_power() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = PageCache::new(directory.path().to_owned(), None, Duration::ZERO);
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).ok();
        write(&mut cache, "synced", "12345", Time::ZERO);
        sync(&mut cache, "synced");
        write(&mut cache, "synced", "12345678", Time::ZERO);
        // The power goes before this flush is done.
        write(&mut cache, "never", "9", Time::ZERO);
        cache.flush("never".into(), Time::ZERO);
        let names = Survivors { pages: Survival::Nothing, entries: Survival::Everything };
        cache.lose_power(Time::ZERO, names).unwrap();
        assert_eq!(
            (read("synced"), read("never")),
            (Some("12345".to_owned()), Some(String::new()))
        );
        write(&mut cache, "new", "1", Time::ZERO);
        cache.lose_power(Time::ZERO, Survivors::NOTHING).unwrap();
        assert_eq!((read("synced"), read("new")), (Some("12345".to_owned()), None));
    }
}
