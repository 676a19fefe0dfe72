//! Keeps a copy of a simulated disk in real files, and reports its changes as the tracer does.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use faultline_world::sim::{SimDisk, SimFile};

pub struct DiskCopy {
    pub root: PathBuf,
    disk: SimDisk,
    files: BTreeMap<String, Copied>,
}

struct Copied {
    /// The handle keeps its content when another file takes its name.
    handle: SimFile,
    content: Bytes,
}

impl Copied {
    fn is_replaced_by(&self, new: &Copied) -> bool {
        self.content != new.content && content(&self.handle) != new.content
    }
}

fn content(file: &SimFile) -> Bytes {
    file.read_at(0, file.len() as usize).unwrap()
}

impl DiskCopy {
    /// Copies the disk to `root`, in place of an earlier copy.
    pub fn new(disk: SimDisk, root: PathBuf) -> DiskCopy {
        if root.exists() {
            fs::remove_dir_all(&root).unwrap();
        }
        let mut copy = DiskCopy { root, disk, files: BTreeMap::new() };
        copy.update();
        copy
    }

    /// Returns the paths that were written, renamed or removed since the last call.
    pub fn update(&mut self) -> Vec<PathBuf> {
        let mut files = BTreeMap::new();
        for log_dir in self.disk.read_dir("").unwrap() {
            self.collect(log_dir, &mut files);
        }

        let mut changed = self.remove_old(&files);
        for (name, new) in &files {
            if self.files.get(name).is_some_and(|old| old.content == new.content) {
                continue;
            }

            let path = self.root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            if self.files.get(name).is_some_and(|old| old.is_replaced_by(new)) {
                let temporary = self.root.join("replacement");
                fs::write(&temporary, &new.content).unwrap();
                fs::rename(&temporary, &path).unwrap();
            } else {
                fs::write(&path, &new.content).unwrap();
            }

            // The tracer does not report that an empty file was created.
            if self.files.contains_key(name) || !new.content.is_empty() {
                changed.push(path);
            }
        }

        self.files = files;
        changed
    }

    fn collect(&self, path: String, files: &mut BTreeMap<String, Copied>) {
        if let Ok(handle) = self.disk.open(&path) {
            files.insert(path, Copied { content: content(&handle), handle });
            return;
        }

        for name in self.disk.read_dir(&path).unwrap() {
            // Indexes and the snapshots of producers would only take time.
            if !name.contains("index") && !name.contains(".snapshot") {
                self.collect(format!("{path}/{name}"), files);
            }
        }
    }

    /// Removes the logs and the files that `files` no longer has, and returns their paths.
    fn remove_old(&mut self, files: &BTreeMap<String, Copied>) -> Vec<PathBuf> {
        let mut deleted_logs = Vec::new();
        for (name, old) in &self.files {
            if let Some(log) = name.strip_suffix("/partition.metadata")
                && files.get(name).is_none_or(|new| old.is_replaced_by(new))
            {
                deleted_logs.push(log.to_owned());
            }
        }

        let mut removed = Vec::new();
        for log in deleted_logs {
            self.files.retain(|name, _| !name.starts_with(&format!("{log}/")));
            fs::remove_dir_all(self.root.join(&log)).unwrap();
            removed.push(self.root.join(log));
        }
        for name in self.files.keys().filter(|name| !files.contains_key(*name)) {
            fs::remove_file(self.root.join(name)).unwrap();
            removed.push(self.root.join(name));
        }
        removed
    }
}
