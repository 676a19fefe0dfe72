//! The scenarios that the binary contains, and their lookup by a name on the command line.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use itertools::Itertools as _;

use super::escape::printable;
use super::settings::Foreign;
use super::{Scenario, ScenarioError, find_files, load, parse};

/// The least similarity of a suggested name (Sørensen–Dice, from 0 to 1).
const SIMILARITY_MIN: f64 = 0.6;
const SUGGESTIONS_MAX: usize = 3;

/// The scenarios that the binary contains. The library does not, so that editing one does not
/// rebuild it.
#[derive(Clone, Copy, Debug)]
pub struct Shipped {
    /// The scenarios, sorted by folder and name.
    pub scenarios: &'static [ShippedScenario],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShippedScenario {
    /// The subject: the folder below `scenarios/`.
    pub folder: &'static str,
    /// The name, which is unique over all folders.
    pub name: &'static str,
    /// The whole file.
    pub text: &'static str,
}

/// The place that a scenario is read from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    File(PathBuf),
    Shipped(&'static ShippedScenario),
}

/// A name is neither a path nor a shipped scenario.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub struct UnknownName {
    name: String,
    nearest: Vec<&'static str>,
}

impl Shipped {
    /// Resolves `path` to an existing path, or else to a shipped scenario by its name. The folder
    /// and the extension may be left out.
    ///
    /// # Errors
    /// The error names the most similar scenarios.
    pub fn find(self, path: &Path) -> Result<Source, UnknownName> {
        if self.is_file(path) {
            return Ok(Source::File(path.to_owned()));
        }
        self.named(path).map(Source::Shipped).ok_or_else(|| {
            let name = bare(path);
            UnknownName { nearest: self.nearest(&name), name: path.display().to_string() }
        })
    }

    /// Returns each scenario that `paths` mean once, files first. A path may also be a directory or
    /// a shipped folder such as `acks`, and `scenarios` means all shipped ones.
    ///
    /// # Errors
    /// An unknown name, or a directory that has no scenarios or cannot be read.
    pub fn find_all(self, paths: &[PathBuf]) -> io::Result<Vec<Source>> {
        let mut files = Vec::new();
        let mut shipped = Vec::new();
        for path in paths {
            let before = shipped.len();
            if !self.is_file(path) {
                let folder = bare(path);
                shipped.extend(
                    self.scenarios.iter().filter(|s| folder == "scenarios" || folder == s.folder),
                );
            }
            if shipped.len() > before {
                continue;
            }

            let source = self
                .find(path)
                .map_err(|unknown| io::Error::new(io::ErrorKind::NotFound, unknown.to_string()))?;
            match source {
                Source::File(path) => files.push(path),
                Source::Shipped(scenario) => shipped.push(scenario),
            }
        }

        shipped.sort_by_key(|scenario| (scenario.folder, scenario.name));
        shipped.dedup();
        let files = find_files(&files)?.into_iter().map(Source::File);
        Ok(files.chain(shipped.into_iter().map(Source::Shipped)).collect())
    }

    /// Returns whether the path exists. A directory without scenarios, such as a report's, does not
    /// hide a shipped scenario of the same name.
    fn is_file(self, path: &Path) -> bool {
        let has_scenarios = || find_files(&[path.to_owned()]).is_ok();
        path.is_file() || (path.is_dir() && (self.named(path).is_none() || has_scenarios()))
    }

    fn named(self, path: &Path) -> Option<&'static ShippedScenario> {
        let name = bare(path);
        let (folder, name) =
            name.rsplit_once('/').map_or((None, &*name), |(folder, name)| (Some(folder), name));
        let is_meant = |scenario: &&ShippedScenario| {
            scenario.name == name && folder.is_none_or(|folder| scenario.folder == folder)
        };
        self.scenarios.iter().find(is_meant)
    }

    /// Names that contain `name` or resemble it, the most similar one first.
    fn nearest(self, name: &str) -> Vec<&'static str> {
        let name = name.rsplit('/').next().unwrap_or(name).to_lowercase().replace('_', "-");
        let similarity = |other: &str| {
            if !name.is_empty() && other.contains(&name) {
                1.0
            } else {
                strsim::sorensen_dice(&name, other)
            }
        };

        let mut near: Vec<(f64, &str)> = self
            .scenarios
            .iter()
            .map(|scenario| (similarity(scenario.name), scenario.name))
            .collect();
        near.retain(|(similarity, _)| *similarity >= SIMILARITY_MIN);
        near.sort_by(|one, other| other.0.total_cmp(&one.0));
        near.into_iter().take(SUGGESTIONS_MAX).map(|(_, name)| name).collect()
    }
}

/// Returns the part of `path` after `scenarios/`, without its extension.
fn bare(path: &Path) -> String {
    let path = path.to_string_lossy();
    let path = path.trim_start_matches("./").trim_end_matches('/').trim_end_matches(".toml");
    path.rsplit_once("scenarios/").map_or(path, |(_, below)| below).to_owned()
}

impl ShippedScenario {
    /// The first line: what the scenario shows.
    pub fn claim(&self) -> &'static str {
        self.text.lines().next().unwrap_or_default().trim_start_matches(['#', ' '])
    }

    /// All comments after the claim, as one line.
    pub fn comments(&self) -> String {
        let lines = self.text.lines().skip(1).filter(|line| line.starts_with('#'));
        lines.flat_map(|line| line.trim_start_matches('#').split_whitespace()).join(" ")
    }
}

impl Source {
    /// Reads the text of the scenario.
    pub fn text(&self) -> io::Result<String> {
        match self {
            Source::File(path) => crate::read_text(path),
            Source::Shipped(scenario) => Ok(scenario.text.to_owned()),
        }
    }

    /// Reads the scenario.
    pub fn load(&self) -> Result<Scenario, ScenarioError> {
        match self {
            Source::File(path) => load(path).map_err(|error| match Foreign::of_file(path) {
                Some(foreign) => {
                    let why = format!(
                        "it is {}, not a scenario. {}",
                        foreign.name(),
                        foreign.advice(path)
                    );
                    ScenarioError::unreadable(&error.file, &io::Error::other(why))
                }
                None => error,
            }),
            // The name also serves as the file, because `run` finds the scenario by it.
            Source::Shipped(scenario) => parse(scenario.name, scenario.name, scenario.text),
        }
    }
}

impl fmt::Display for UnknownName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is neither a file nor a shipped scenario; ", printable(&self.name))?;
        match self.nearest.as_slice() {
            [] => write!(f, "`faultline scenarios` lists them"),
            [only] => write!(f, "did you mean `{only}`?"),
            [others @ .., last] => write!(f, "did you mean `{}` or `{last}`?", others.join("`, `")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# A claim.\n#\n# Why it\n# holds.\n[cluster]\n# More.\n";
    const fn scenario(folder: &'static str, name: &'static str) -> ShippedScenario {
        ShippedScenario { folder, name, text: TEXT }
    }
    const SHIPPED: Shipped = Shipped {
        scenarios: &[
            scenario("acks", "leader-power-loss"),
            scenario("acks", "min-isr-1"),
            scenario("groups", "poison-record-skipped"),
        ],
    };

    fn found(path: &str) -> Option<&'static str> {
        match SHIPPED.find(Path::new(path)) {
            Ok(Source::Shipped(scenario)) => Some(scenario.name),
            Ok(Source::File(_)) | Err(_) => None,
        }
    }

    #[test]
    fn a_name_is_found_with_and_without_folder_and_ending() {
        for path in [
            "leader-power-loss",
            "leader-power-loss.toml",
            "acks/leader-power-loss",
            "no-such-place/scenarios/acks/leader-power-loss.toml",
        ] {
            assert_eq!(found(path), Some("leader-power-loss"), "{path}");
        }
        assert_eq!(found("groups/leader-power-loss"), None);
        assert_eq!(found("mine/leader-power-loss"), None);
        assert_eq!(SHIPPED.find(Path::new("Cargo.toml")), Ok(Source::File("Cargo.toml".into())));
    }

    #[test]
    fn a_folder_means_all_its_scenarios_and_each_is_found_once() {
        let paths = ["leader-power-loss", "acks", "Cargo.toml"].map(PathBuf::from);
        let all = SHIPPED.find_all(&paths).expect("all are known");
        let [first, second, _] = SHIPPED.scenarios else { panic!("three scenarios") };
        assert_eq!(
            all,
            [Source::File("Cargo.toml".into()), Source::Shipped(first), Source::Shipped(second)]
        );
    }

    #[test]
    fn an_unknown_name_gets_the_nearest_ones() {
        let said =
            |path: &str| SHIPPED.find(Path::new(path)).expect_err("it is unknown").to_string();
        assert!(
            said("leader-power-los").ends_with("did you mean `leader-power-loss`?"),
            "{}",
            said("leader-power-los")
        );
        assert!(said("scenarios/power_loss.toml").ends_with("did you mean `leader-power-loss`?"));
        assert!(said("poison").ends_with("did you mean `poison-record-skipped`?"));
        assert!(said("quota").ends_with("`faultline scenarios` lists them"), "{}", said("quota"));
    }

    #[test]
    fn comments_are_one_line_without_the_claim() {
        let [scenario, ..] = SHIPPED.scenarios else { panic!("three scenarios") };
        assert_eq!((scenario.claim(), &*scenario.comments()), ("A claim.", "Why it holds. More."));
    }
}
