//! Saves the failure of a property as a scenario file. proptest keeps only a seed, which means a
//! different scenario as soon as the strategy changes.

use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::PathBuf;

use proptest::strategy::{BoxedStrategy, NewTree, Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use crate::Scenario;

/// Draws and shrinks as `scenarios` does, and writes the smallest failing scenario to
/// `target/faultline`. proptest's message names the file.
///
/// Wrap your own strategies in it. Those of this crate that draw whole scenarios already do this.
/// Nothing is saved if proptest never begins to shrink the scenario.
pub fn saved(scenarios: impl Strategy<Value = Scenario> + 'static) -> BoxedStrategy<Scenario> {
    Saved(scenarios.boxed()).boxed()
}

/// The file in which this scenario is saved, if there is one.
pub(crate) fn find(scenario: &Scenario) -> Option<PathBuf> {
    file_of(scenario).canonicalize().ok()
}

/// The directory for shrunk scenarios.
pub(crate) fn target_dir() -> PathBuf {
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from);
    target.join("faultline")
}

#[derive(Debug)]
struct Saved(BoxedStrategy<Scenario>);

struct SavedTree {
    inner: Box<dyn ValueTree<Value = Scenario>>,
    last_failure: Option<Scenario>,
}

impl Strategy for Saved {
    type Tree = SavedTree;
    type Value = Scenario;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        Ok(SavedTree { inner: self.0.new_tree(runner)?, last_failure: None })
    }
}

impl ValueTree for SavedTree {
    type Value = Scenario;

    fn current(&self) -> Scenario {
        self.inner.current()
    }

    /// proptest simplifies only a value that has failed.
    fn simplify(&mut self) -> bool {
        self.last_failure = Some(self.inner.current());
        self.inner.simplify()
    }

    fn complicate(&mut self) -> bool {
        self.inner.complicate()
    }
}

/// proptest has no call for the end of shrinking, but it drops the tree before it prints the value.
impl Drop for SavedTree {
    fn drop(&mut self) {
        if let Some(scenario) = &self.last_failure {
            save(scenario);
        }
    }
}

/// The test fails anyway, so a file that cannot be written is only reported.
pub(crate) fn save(scenario: &Scenario) {
    let file = file_of(scenario);
    let written =
        fs::create_dir_all(target_dir()).and_then(|()| fs::write(&file, scenario.to_string()));
    if let Err(error) = written {
        eprintln!("cannot save the failure as {}: {error}", file.display());
    }
}

/// The name has a hash of the text, so that one failure never overwrites another.
fn file_of(scenario: &Scenario) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    hasher.write(scenario.to_string().as_bytes());
    target_dir().join(format!("{}-{:08x}.toml", scenario.inner.name, hasher.finish() >> 32))
}
