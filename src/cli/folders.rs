//! Where reports go without `--out`.
//!
//! In a clone of Faultline, `reports` also has committed reports, which the documents show. A
//! command only overwrites these if `--out` names their folder.

use std::path::{Path, PathBuf};

use faultline_scenario::escape::file_name;

pub(crate) const REPORTS: &str = "reports";

/// The folders in [`REPORTS`] that have committed files.
const COMMITTED: [&str; 4] = ["clients", "durability", "example", "lessons"];

/// Returns the default folder for the report on a scenario or of a command.
pub(crate) fn default_for(name: &str) -> PathBuf {
    // The file system of macOS ignores case.
    if COMMITTED.iter().any(|folder| folder.eq_ignore_ascii_case(name)) {
        return Path::new(REPORTS).join(format!("my-{name}"));
    }
    Path::new(REPORTS).join(file_name(name))
}

/// Returns the folder of one scenario among several, below `--out` if that is given.
pub fn of_scenario(out: Option<&Path>, name: &str) -> PathBuf {
    match out {
        Some(out) => out.join(file_name(name)),
        None => default_for(name),
    }
}
