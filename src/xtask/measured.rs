//! Writes measured metrics into documents, between `<!-- measured: NAME -->` and `<!-- end -->`.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::root;

/// The commit whose code a measurement is about to run.
///
/// # Errors
/// If the code has uncommitted changes, because no commit would then give these metrics.
pub fn commit() -> anyhow::Result<String> {
    let changes = git(&["status", "--short", "Cargo.*", "src", "benches", "scenarios", ".ci"])?;
    ensure!(
        changes.is_empty(),
        "commit these changes first, because a metric names its commit:\n{changes}"
    );

    git(&["rev-parse", "--short=10", "HEAD"])
}

/// Runs git at the top of the repository, and returns its output.
fn git(arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("git")
        .args(arguments)
        .current_dir(root())
        .output()
        .context("cannot start git")?;

    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "git {}: {}", arguments[0], error.trim());
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

/// Replaces the block with this name in a document.
pub fn write(document: &str, name: &str, text: &str) -> anyhow::Result<()> {
    let path = root().join(document);
    let old = fs::read_to_string(&path).with_context(|| document.to_owned())?;
    let new = replaced(&old, name, text)
        .with_context(|| format!("{document} has no block `measured: {name}`"))?;
    eprintln!("writing {document}");
    fs::write(path, new).with_context(|| document.to_owned())
}

fn replaced(document: &str, name: &str, text: &str) -> Option<String> {
    let start = format!("<!-- measured: {name} -->");
    let end = "<!-- end -->";
    let (before, rest) = document.split_once(&start)?;
    let (_, after) = rest.split_once(end)?;
    Some([before, &start, text, end, after].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_block_changes() {
        let document = "<!-- measured: a -->1<!-- end --> <!-- measured: b -->2<!-- end -->";
        assert_eq!(replaced(document, "a", "3"), Some(document.replace('1', "3")));
        assert_eq!(replaced(document, "c", "3"), None);
    }
}
