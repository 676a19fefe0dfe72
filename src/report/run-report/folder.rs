//! [`OutputFolder`] does all writing and cleaning of results, and spares every other file.
//!
//! Each directory lists the files that Faultline has written there in [`MANIFEST`], with a hash of
//! their content. Any other file is foreign, and so is one of ours that somebody has changed.
//!
//! A file is written under a temporary name and then renamed, so a full disk or a killed process
//! never leaves a part of it. Nothing is flushed, because a report can be made again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use faultline_scenario::escape::file_name;
use xxhash_rust::xxh3::xxh3_64;

/// The name of the list in each directory.
pub const MANIFEST: &str = ".faultline-files";

const HEADER: &str =
    "# Faultline replaces or deletes a file here only if this list has its hash.\n";

/// The name of a file while it is written. The next write removes one that a killed process left.
const PARTIAL: &str = ".faultline-partial";

/// A folder for results, which need not exist yet. Threads and processes may share it.
///
/// Its methods take names relative to it, such as `runs/broker-1.toml`. Every error names its file.
/// A foreign file is an error of the kind [`ErrorKind::AlreadyExists`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutputFolder {
    path: PathBuf,
}

impl OutputFolder {
    pub fn new(path: impl Into<PathBuf>) -> OutputFolder {
        OutputFolder { path: path.into() }
    }

    /// The current directory, in which a name is any path that a user has given.
    pub fn current() -> OutputFolder {
        OutputFolder::new("")
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of a file in this folder. A name may come from a stranger's file, so it cannot lead
    /// out of the folder.
    pub fn path_of(&self, name: impl AsRef<Path>) -> PathBuf {
        if *self == OutputFolder::current() {
            return name.as_ref().to_owned();
        }

        let mut path = self.path.clone();
        for step in name.as_ref() {
            path.push(file_name(&step.to_string_lossy()));
        }
        path
    }

    pub fn subfolder(&self, name: impl AsRef<Path>) -> OutputFolder {
        OutputFolder::new(self.path_of(name))
    }

    /// Checks that files with these names could be written, and changes nothing. A command calls it
    /// before long work.
    pub fn check(&self, names: impl IntoIterator<Item = impl AsRef<Path>>) -> io::Result<()> {
        for name in names {
            let path = self.path_of(name);
            check(&path).map_err(|error| located(&path, error))?;
        }
        Ok(())
    }

    /// Writes a file, or replaces one of ours. Returns its path.
    pub fn write(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<PathBuf> {
        self.write_with(name.as_ref(), content.as_ref(), Permission::Read)
    }

    /// Like [`write`](Self::write), for a script that a user can start.
    pub fn write_script(&self, name: impl AsRef<Path>, text: &str) -> io::Result<PathBuf> {
        self.write_with(name.as_ref(), text.as_bytes(), Permission::Execute)
    }

    /// Writes a scenario without replacing any other. If `a.toml` has another text, it takes
    /// `a-2.toml`. Returns the name that it took.
    pub fn add_scenario(&self, name: &str, text: &str) -> io::Result<String> {
        let stem = name.trim_end_matches(".toml");
        let numbered = (2..).map(|number| format!("{stem}-{number}.toml"));
        let is_usable = |name: &String| {
            let path = self.path_of(name);
            let is_same = fs::read_to_string(&path).is_ok_and(|old| old == text);
            path.symlink_metadata().is_err() || (is_same && check(&path).is_ok())
        };

        let mut names = [name.to_owned()].into_iter().chain(numbered);
        let name = names.find(is_usable).expect("some number is free");
        self.write(&name, text)?;
        Ok(name)
    }

    /// Opens a file for reading and appending, and creates it if it is missing. Such a file keeps
    /// changing, so no hash can show who wrote it. The caller must recognize its content.
    pub fn open_log(&self, name: &str) -> io::Result<File> {
        let path = self.path_of(name);
        let opened = fs::create_dir_all(&self.path)
            .and_then(|()| File::options().read(true).append(true).create(true).open(&path));
        opened.map_err(|error| located(&path, error))
    }

    /// Deletes a file if it is ours.
    pub fn remove(&self, name: impl AsRef<Path>) -> io::Result<()> {
        let path = self.path_of(name);
        if path.symlink_metadata().is_err() {
            return Ok(());
        }

        let removed = split(&path).and_then(|(parent, name)| Directory::lock(parent)?.remove(name));
        removed.map_err(|error| located(&path, error))
    }

    /// Deletes all our files in and below the folder, and each directory that is then empty.
    pub fn clear(&self) -> io::Result<()> {
        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(|error| located(&self.path, error))?,
        };
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                self.subfolder(entry.file_name()).clear()?;
            } else {
                self.remove(entry.file_name())?;
            }
        }

        // This fails if a foreign file is left, and then the directory must stay.
        let _ = fs::remove_dir(&self.path);
        Ok(())
    }

    fn write_with(
        &self,
        name: &Path,
        content: &[u8],
        permission: Permission,
    ) -> io::Result<PathBuf> {
        let path = self.path_of(name);
        let written = split(&path).and_then(|(parent, name)| {
            fs::create_dir_all(parent)?;
            Directory::lock(parent)?.write(name, content, permission)
        });
        written.map_err(|error| located(&path, error))?;
        Ok(path)
    }
}

/// The most that others may do with a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Permission {
    Read,
    Execute,
}

/// One directory and its manifest. Other writers wait until it is dropped.
struct Directory<'a> {
    path: &'a Path,
    /// The name and the hash of each of our files. A name has two while its file is replaced.
    listed: BTreeSet<(String, String)>,
    _lock: File,
}

impl<'a> Directory<'a> {
    fn lock(path: &'a Path) -> io::Result<Directory<'a>> {
        // Some network file systems have no locks. Only shards share those, and use other names.
        let lock = File::open(path)?;
        let _ = lock.lock();

        let manifest = match fs::read_to_string(path.join(MANIFEST)) {
            Err(error) if error.kind() == ErrorKind::NotFound => HEADER.to_owned(),
            text => text?,
        };
        let Some(lines) = manifest.strip_prefix(HEADER) else {
            return Err(io::Error::other(format!("{MANIFEST} beside it is not Faultline's list")));
        };

        let entries = lines.lines().filter_map(|line| line.split_once(' '));
        let listed = entries.map(|(hash, name)| (name.to_owned(), hash.to_owned())).collect();
        Ok(Directory { path, listed, _lock: lock })
    }

    fn is_foreign(&self, name: &str) -> io::Result<bool> {
        let path = self.path.join(name);
        let metadata = match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            metadata => metadata?,
        };

        let has_name = self.listed.iter().any(|(listed, _)| listed == name);
        if !has_name || !metadata.is_file() {
            return Ok(true);
        }
        Ok(!self.listed.contains(&(name.to_owned(), hash_of(&fs::read(path)?))))
    }

    fn ensure_not_foreign(&self, name: &str) -> io::Result<()> {
        if !self.is_foreign(name)? {
            return Ok(());
        }
        let message = "Faultline has not written that file, or it was changed since. Move it or \
            its folder, or choose another place with --out";
        Err(io::Error::new(ErrorKind::AlreadyExists, message))
    }

    fn write(mut self, name: &str, content: &[u8], permission: Permission) -> io::Result<()> {
        self.ensure_not_foreign(name)?;

        // The list first gets both hashes, so the file is ours wherever this process is killed.
        let entry = (name.to_owned(), hash_of(content));
        let is_new = self.listed.insert(entry.clone());
        if is_new {
            self.save_manifest()?;
        }
        self.replace(name, content, permission)?;

        let count = self.listed.len();
        self.listed.retain(|listed| listed.0 != name || *listed == entry);
        if self.listed.len() < count {
            self.save_manifest()?;
        }
        Ok(())
    }

    fn remove(mut self, name: &str) -> io::Result<()> {
        if self.is_foreign(name)? {
            return Ok(());
        }

        remove_if_present(&self.path.join(name))?;
        self.listed.retain(|(listed, _)| listed != name);
        self.save_manifest()
    }

    fn save_manifest(&self) -> io::Result<()> {
        if self.listed.is_empty() {
            return remove_if_present(&self.path.join(MANIFEST));
        }

        let mut text = HEADER.to_owned();
        for (name, hash) in &self.listed {
            text += &format!("{hash} {name}\n");
        }
        self.replace(MANIFEST, text.as_bytes(), Permission::Read)
    }

    /// Puts a whole file in the place of `name`, or leaves that as it is.
    fn replace(&self, name: &str, content: &[u8], permission: Permission) -> io::Result<()> {
        let partial = self.path.join(PARTIAL);
        let replaced = self.create_partial().and_then(|mut file| {
            file.write_all(content)?;
            if permission == Permission::Execute {
                make_executable(&file)?;
            }
            fs::rename(&partial, self.path.join(name))
        });

        if replaced.is_err() {
            let _ = fs::remove_file(&partial);
        }
        replaced
    }

    fn create_partial(&self) -> io::Result<File> {
        let partial = self.path.join(PARTIAL);
        remove_if_present(&partial)?;
        File::create_new(partial)
    }
}

/// Fails if the file is foreign, or if nothing can be created where it or its directory would be.
fn check(path: &Path) -> io::Result<()> {
    let (parent, name) = split(path)?;
    let nearest = parent.ancestors().find(|above| above.exists()).unwrap_or(Path::new("."));

    let directory = Directory::lock(nearest)?;
    if nearest == parent {
        directory.ensure_not_foreign(name)?;
    }
    directory.create_partial()?;
    fs::remove_file(nearest.join(PARTIAL))
}

/// Returns the directory and the name of a file.
fn split(path: &Path) -> io::Result<(&Path, &str)> {
    let name = path.file_name().and_then(|name| name.to_str()).filter(|name| !name.contains('\n'));
    let name = name.ok_or_else(|| io::Error::other("that is not a usable name for a file"))?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok((parent.unwrap_or(Path::new(".")), name))
}

fn hash_of(content: &[u8]) -> String {
    format!("{:016x}", xxh3_64(content))
}

fn located(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(unix)]
fn make_executable(file: &File) -> io::Result<()> {
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o755))
}

#[cfg(not(unix))]
fn make_executable(_: &File) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder() -> (tempfile::TempDir, OutputFolder) {
        let directory = tempfile::tempdir().unwrap();
        let folder = OutputFolder::new(directory.path().join("out"));
        (directory, folder)
    }

    fn read(folder: &OutputFolder, name: &str) -> Option<String> {
        fs::read_to_string(folder.path_of(name)).ok()
    }

    #[test]
    fn a_check_creates_nothing_and_our_own_files_can_be_replaced() {
        let (directory, folder) = folder();
        folder.check(["a/b"]).unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);

        folder.write("a/b", "1").unwrap();
        folder.check(["a/b"]).unwrap();
        folder.write("a/b", "2").unwrap();
        assert_eq!(read(&folder, "a/b").unwrap(), "2");
        assert_eq!(read(&folder, &format!("a/{MANIFEST}")).unwrap().lines().count(), 2);
    }

    #[test]
    fn a_file_that_somebody_has_written_changed_or_linked_is_foreign() {
        let (_directory, folder) = folder();
        for name in ["changed", "linked", "target"] {
            folder.write(name, "ours").unwrap();
        }
        fs::write(folder.path_of("written"), "theirs").unwrap();
        fs::write(folder.path_of("changed"), "theirs").unwrap();
        fs::remove_file(folder.path_of("linked")).unwrap();
        std::os::unix::fs::symlink("target", folder.path_of("linked")).unwrap();

        for name in ["written", "changed", "linked"] {
            let before = read(&folder, name);
            assert_eq!(folder.check([name]).unwrap_err().kind(), ErrorKind::AlreadyExists);
            assert_eq!(folder.write(name, "new").unwrap_err().kind(), ErrorKind::AlreadyExists);
            folder.remove(name).unwrap();
            assert_eq!(read(&folder, name), before);
        }
    }

    #[test]
    fn clearing_leaves_only_foreign_files() {
        let (_directory, folder) = folder();
        folder.write("a/ours", "1").unwrap();
        folder.write("b/ours", "1").unwrap();
        fs::write(folder.path_of("b/theirs"), "2").unwrap();

        folder.clear().unwrap();
        assert!(!folder.path_of("a").exists());
        assert_eq!(fs::read_dir(folder.path_of("b")).unwrap().count(), 1);
        assert_eq!(read(&folder, "b/theirs").unwrap(), "2");
    }

    #[test]
    fn a_name_cannot_leave_the_folder() {
        let (_directory, folder) = folder();
        assert_eq!(folder.write("../a", "1").unwrap(), folder.path().join("__/a"));
        assert_eq!(folder.subfolder("/a").path(), folder.path().join("_/a"));
    }

    #[test]
    fn a_scenario_gets_a_number_unless_it_is_there_already() {
        let (_directory, folder) = folder();
        let names = ["1", "2", "1"].map(|text| folder.add_scenario("a.toml", text).unwrap());
        assert_eq!(names, ["a.toml", "a-2.toml", "a.toml"]);
    }

    #[test]
    fn writers_that_share_a_folder_keep_each_others_entries() {
        let (_directory, folder) = folder();
        let name = |writer: u32, file: u32| format!("{writer}-{file}");
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let folder = &folder;
                scope.spawn(move || {
                    for file in 0..20 {
                        folder.write(name(writer, file), "1").unwrap();
                    }
                });
            }
        });

        folder.clear().unwrap();
        assert!(!folder.path().exists());
    }
}
