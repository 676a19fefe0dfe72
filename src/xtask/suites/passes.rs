//! Reads and writes `tests/suites/passes.tsv`, which has the last pass of each long suite.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::{fmt, fs};

use anyhow::{Context as _, bail};
use xxhash_rust::xxh3::xxh3_64;

use super::Suite;
use crate::git::Repository;

const FILE: &str = "tests/suites/passes.tsv";
const HEADER: &str = "# The last pass of each long suite. Only a passing `cargo xtask test SUITE` \
    writes its line.\n\
    # suite\tcommit\tseconds\thash of its commands\n";

/// The time that is planned for a suite that has never passed. Most suites take less.
const FIRST_RUN_SECONDS: u64 = 600;

struct Pass {
    commit: String,
    seconds: u64,
    commands: String,
}

/// A long suite that has not passed on the present code.
pub struct Stale<'a> {
    pub suite: &'a Suite,
    /// The wall time of its last pass.
    pub seconds: Option<u64>,
    pub reason: Reason,
    /// The number of commits since its last pass.
    age: Option<u64>,
}

#[derive(PartialEq, Eq, Debug)]
pub enum Reason {
    NeverPassed,
    UnknownCommit(String),
    CommandsChanged,
    /// The list of files is never empty.
    FilesChanged {
        since: String,
        files: Vec<String>,
    },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::NeverPassed => write!(f, "no pass is recorded"),
            Reason::UnknownCommit(commit) => {
                write!(f, "passed on {commit}, which this clone does not have")
            }
            Reason::CommandsChanged => write!(f, "its commands have changed"),
            Reason::FilesChanged { since, files } => match files.len() - 1 {
                0 => write!(f, "changed since {since}: {}", files[0]),
                more => write!(f, "changed since {since}: {} and {more} more", files[0]),
            },
        }
    }
}

/// The stale ones among `suites`, the oldest first. Uncommitted changes count.
pub fn stale<'a>(
    repository: Repository<'_>,
    suites: &'a [Suite],
) -> anyhow::Result<Vec<Stale<'a>>> {
    let passes = read(repository)?;
    let mut stale = Vec::new();
    for suite in suites {
        let Some(paths) = suite.paths() else { continue };
        let pass = passes.get(suite.name);
        let age = pass.and_then(|pass| repository.commits_since(&pass.commit));
        let reason = match pass {
            None => Reason::NeverPassed,
            Some(pass) if age.is_none() => Reason::UnknownCommit(pass.commit.clone()),
            Some(pass) if pass.commands != hash_of_commands(suite) => Reason::CommandsChanged,
            Some(pass) => match repository.changed_since(&pass.commit, &paths)? {
                files if files.is_empty() => continue,
                files => Reason::FilesChanged { since: pass.commit.clone(), files },
            },
        };
        stale.push(Stale { suite, seconds: pass.map(|pass| pass.seconds), reason, age });
    }
    stale.sort_by_key(|stale| stale.age.map(Reverse));
    Ok(stale)
}

/// Takes suites in their order, and skips each one that no longer fits into the time.
pub fn fitting<'a>(stale: &[Stale<'a>], mut seconds_left: u64) -> Vec<&'a Suite> {
    let mut chosen = Vec::new();
    for Stale { suite, seconds, .. } in stale {
        if let Some(rest) = seconds_left.checked_sub(seconds.unwrap_or(FIRST_RUN_SECONDS)) {
            seconds_left = rest;
            chosen.push(*suite);
        }
    }
    chosen
}

/// The commit that a long suite would test now. `None` if no commit has the present state of its
/// files.
pub fn tested_commit(repository: Repository<'_>, suite: &Suite) -> Option<String> {
    repository.head().ok().filter(|head| is_unchanged(repository, suite, head))
}

/// Records that a suite has passed on its [`tested_commit`], unless its files have changed. Returns
/// whether it did.
pub fn record(
    repository: Repository<'_>,
    suite: &Suite,
    commit: Option<String>,
    seconds: u64,
) -> anyhow::Result<bool> {
    let Some(commit) = commit.filter(|commit| is_unchanged(repository, suite, commit)) else {
        return Ok(false);
    };
    // Suites may run in several terminals at once.
    let lock = fs::File::open(repository.0.join(FILE)).context(FILE)?;
    lock.lock()?;
    let mut passes = read(repository)?;
    passes
        .insert(suite.name.to_owned(), Pass { commit, seconds, commands: hash_of_commands(suite) });
    let mut text = HEADER.to_owned();
    for (name, Pass { commit, seconds, commands }) in passes {
        text += &format!("{name}\t{commit}\t{seconds}\t{commands}\n");
    }
    fs::write(repository.0.join(FILE), text).context(FILE)?;
    Ok(true)
}

fn is_unchanged(repository: Repository<'_>, suite: &Suite, commit: &str) -> bool {
    suite.paths().is_some_and(|paths| {
        repository.changed_since(commit, &paths).is_ok_and(|files| files.is_empty())
    })
}

/// All suites are defined in one file, so a change of that file does not say which of them it
/// affects.
fn hash_of_commands(suite: &Suite) -> String {
    format!("{:08x}", xxh3_64(suite.steps.join("\n").as_bytes()) >> 32)
}

fn read(repository: Repository<'_>) -> anyhow::Result<BTreeMap<String, Pass>> {
    let text = fs::read_to_string(repository.0.join(FILE)).context(FILE)?;
    let mut passes = BTreeMap::new();
    for (number, line) in
        (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let [name, commit, seconds, commands] = line.split('\t').collect::<Vec<_>>()[..] else {
            bail!(
                "{FILE}, line {number}: expected a suite, a commit, seconds and a hash, separated \
                 by tabs"
            );
        };
        let seconds = seconds
            .parse()
            .with_context(|| format!("{FILE}, line {number}: `{seconds}` is not a number"))?;
        passes.insert(
            name.to_owned(),
            Pass { commit: commit.to_owned(), seconds, commands: commands.to_owned() },
        );
    }
    Ok(passes)
}

#[cfg(test)]
mod tests {
    use super::super::Schedule;
    use super::*;

    const LOG: Suite = Suite {
        name: "log",
        about: "",
        schedule: Schedule::Rotation(&["src/log-*"]),
        needs: &[],
        steps: &["true"],
    };
    const ALL: Suite = Suite { name: "all", schedule: Schedule::Rotation(&["src"]), ..LOG };

    fn write(repository: Repository<'_>, file: &str, text: &str) {
        let path = repository.0.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn commit(repository: Repository<'_>, file: &str, text: &str) {
        write(repository, file, text);
        repository.git(&["add", "."]).unwrap();
        repository
            .git(&[
                "-c",
                "user.name=a",
                "-c",
                "user.email=a@b",
                "commit",
                "--no-gpg-sign",
                "-m",
                file,
            ])
            .unwrap();
    }

    fn new(directory: &tempfile::TempDir) -> Repository<'_> {
        let repository = Repository(directory.path());
        repository.git(&["init"]).unwrap();
        commit(repository, FILE, HEADER);
        repository
    }

    fn pass(repository: Repository<'_>, suite: &Suite, seconds: u64) -> bool {
        record(repository, suite, tested_commit(repository, suite), seconds).unwrap()
    }

    fn due(repository: Repository<'_>, seconds: u64) -> Vec<&'static str> {
        fitting(&stale(repository, &[ALL, LOG]).unwrap(), seconds)
            .iter()
            .map(|suite| suite.name)
            .collect()
    }

    #[test]
    fn a_change_makes_its_suites_stale_and_the_oldest_that_fit_are_chosen() {
        let directory = tempfile::tempdir().unwrap();
        let repository = new(&directory);
        assert_eq!(due(repository, u64::MAX), ["all", "log"]);
        assert!(pass(repository, &LOG, 100) && pass(repository, &ALL, 10));
        assert!(due(repository, u64::MAX).is_empty());
        commit(repository, "src/broker/lib.rs", "");
        assert_eq!(due(repository, u64::MAX), ["all"]);
        assert!(pass(repository, &ALL, 10));
        write(repository, "src/log-1/new.rs", "");
        assert_eq!(
            [110, 109, 99].map(|seconds| due(repository, seconds)),
            [&["log", "all"][..], &["log"], &["all"]]
        );
    }

    #[test]
    fn a_pass_counts_only_for_code_that_was_committed_throughout() {
        let directory = tempfile::tempdir().unwrap();
        let repository = new(&directory);
        let began_on = tested_commit(repository, &ALL);
        write(repository, "src/lib.rs", "");
        assert!(!pass(repository, &ALL, 1));
        commit(repository, "src/lib.rs", "");
        assert!(!record(repository, &ALL, began_on, 1).unwrap());
        assert!(read(repository).unwrap().is_empty());
    }

    #[test]
    fn other_commands_or_an_unknown_commit_make_a_suite_stale() {
        let directory = tempfile::tempdir().unwrap();
        let repository = new(&directory);
        assert!(pass(repository, &ALL, 1));
        assert_eq!(
            stale(repository, &[Suite { steps: &["false"], ..ALL }]).unwrap()[0].reason,
            Reason::CommandsChanged
        );
        write(repository, FILE, "all\t0123456789\t1\t0\n");
        assert_eq!(
            stale(repository, &[ALL]).unwrap()[0].reason,
            Reason::UnknownCommit("0123456789".to_owned())
        );
    }
}
