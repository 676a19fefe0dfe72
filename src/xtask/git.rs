//! Asks git which code is checked out.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

/// The top of a work tree.
#[derive(Clone, Copy)]
pub struct Repository<'a>(pub &'a Path);

impl Repository<'_> {
    /// The abbreviated hash of the current commit.
    pub fn head(self) -> anyhow::Result<String> {
        self.git(&["rev-parse", "--short=10", "HEAD"])
    }

    /// The number of commits since this one. `None` if this clone does not have it.
    pub fn commits_since(self, commit: &str) -> Option<u64> {
        self.git(&["rev-list", "--count", &format!("{commit}..HEAD")]).ok()?.parse().ok()
    }

    /// The files among `pathspecs` in which the work tree differs from a commit, including new
    /// files.
    pub fn changed_since(self, commit: &str, pathspecs: &[&str]) -> anyhow::Result<Vec<String>> {
        let changed = self.git(&[&["diff", "--name-only", commit, "--"], pathspecs].concat())?;
        let new =
            self.git(&[&["ls-files", "--others", "--exclude-standard", "--"], pathspecs].concat())?;
        Ok(changed.lines().chain(new.lines()).map(str::to_owned).collect())
    }

    /// Runs git, and returns its output.
    pub fn git(self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = Command::new("git")
            .args(arguments)
            .current_dir(self.0)
            .output()
            .context("cannot start git")?;
        ensure!(
            output.status.success(),
            "git {}: {}",
            arguments[0],
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }
}
