//! Scenarios as users of the library hold them.

use std::fmt;
use std::path::Path;

use faultline_report::page::run_command;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::ScenarioError;

use crate::{FaultKind, Run, saved};

/// A scenario that cannot be read, a variant or metric that does not exist, or a server that does
/// not start.
///
/// `Display` and `Debug` both print the whole message, so `unwrap` and `?` show the wrong lines of
/// a scenario.
pub struct Error(pub(crate) String);

impl Error {
    fn of(error: &ScenarioError) -> Error {
        Error(format!("{error}\n{}", error.render(false, 100)))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

/// A cluster, its clients, a schedule of faults, and what is expected of them. It has been checked,
/// and is ready to run.
///
/// A scenario has one *variant* for each point of its matrix. `acks` is an axis of the matrix
/// unless the producers set it.
///
/// `Display` and `Debug` print it as a scenario file. If it was [saved](crate::saved()) as the
/// failure of a property, `Debug` also names that file.
#[derive(Clone)]
pub struct Scenario {
    pub(crate) inner: faultline_scenario::Scenario,
    /// A strategy drew the faults. Some of them may then never take effect, which is no failure.
    pub(crate) is_drawn: bool,
}

impl Scenario {
    /// Reads a scenario file.
    ///
    /// ```
    /// let scenario = faultline_sim::Scenario::load("scenarios/acks/leader-power-loss.toml")?;
    /// assert_eq!(scenario.variants(), ["acks=0", "acks=1", "acks=all"]);
    /// # Ok::<(), faultline_sim::Error>(())
    /// ```
    ///
    /// # Errors
    /// If the file cannot be read or has mistakes. The error shows each mistake with its line.
    pub fn load(file: impl AsRef<Path>) -> Result<Scenario, Error> {
        let inner = faultline_scenario::load(file.as_ref()).map_err(|error| Error::of(&error))?;
        Ok(Scenario { inner, is_drawn: false })
    }

    /// Reads the text of a scenario file. Its first line is a comment that states the claim.
    ///
    /// # Errors
    /// If the text has mistakes. The error shows each mistake with its line.
    pub fn parse(text: &str) -> Result<Scenario, Error> {
        let inner = faultline_scenario::parse("scenario", "scenario.toml", text)
            .map_err(|error| Error::of(&error))?;
        // No such file exists, so reports must not name it in a command.
        Ok(Scenario {
            inner: faultline_scenario::Scenario { file: String::new(), ..inner },
            is_drawn: false,
        })
    }

    /// The labels of all variants, such as `acks=1,min.insync.replicas=2`. Without a matrix, the
    /// only label is `-`.
    pub fn variants(&self) -> Vec<String> {
        self.inner.variants.iter().map(faultline_scenario::Variant::label).collect()
    }

    /// The scenario that has only the variant with this label, and what `[expect]` says of it.
    ///
    /// # Errors
    /// If `label` is none of [`Scenario::variants`].
    pub fn variant(&self, label: &str) -> Result<Scenario, Error> {
        let labels = self.variants();
        let Some(index) = labels.iter().position(|known| known == label) else {
            return Err(Error(format!(
                "the scenario has no variant `{label}`; it has `{}`",
                labels.join("`, `")
            )));
        };
        let inner = faultline_scenario::Scenario {
            variants: vec![self.inner.variants[index].clone()],
            ..self.inner.clone()
        };
        Ok(Scenario { inner, ..*self })
    }

    /// The same scenario with another seed. The seed decides every delay and every time that is
    /// given as a range.
    ///
    /// A scenario file holds 63 bits of a seed, so the highest bit is ignored.
    #[must_use]
    pub fn with_seed(&self, seed: u64) -> Scenario {
        Scenario {
            inner: faultline_scenario::Scenario {
                seed: seed & (u64::MAX >> 1),
                ..self.inner.clone()
            },
            ..*self
        }
    }

    /// The number of faults in the schedule.
    pub fn fault_count(&self) -> usize {
        self.inner.variants[0].faults.len()
    }

    /// The kind of each fault in the schedule, as `[tolerate]` names it. Faults without a kind,
    /// such as `heal`, are left out.
    pub fn fault_kinds(&self) -> Vec<FaultKind> {
        let variant = &self.inner.variants[0];
        variant.faults.iter().filter_map(|fault| FaultKind::of(fault, variant)).collect()
    }

    /// Runs the scenario in simulated time, heals the cluster, reads every partition, and judges
    /// the result.
    ///
    /// A run that does not finish, or that meets a bug of Faultline, is also a [`Run`]:
    /// [`Run::check`] reports it.
    ///
    /// # Panics
    /// If the scenario has several variants. Choose one with [`Scenario::variant`].
    pub fn run(&self) -> Run {
        #[cfg(feature = "commands")]
        faultline_services::install();
        Run::new(self, run_one(self.only_variant(), 0, self.inner.seed, RunOptions::default()))
    }

    pub(crate) fn only_variant(&self) -> &faultline_scenario::Scenario {
        let labels = self.variants();
        assert!(
            labels.len() == 1,
            "the scenario has the variants {labels:?}: choose one with `.variant({:?})`",
            labels[0]
        );
        &self.inner
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A chosen variant is written without the matrix that it came from.
        let is_chosen = self.inner.variants.len() == 1;
        let chosen = if is_chosen { faultline_fuzz::single(&self.inner, 0) } else { None };
        f.write_str(&faultline_scenario::render(chosen.as_ref().unwrap_or(&self.inner), &[]))
    }
}

impl fmt::Debug for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")?;
        if let Some(file) = saved::find(self) {
            let command = run_command(&file.display().to_string(), self.inner.has_commands());
            writeln!(f, "\n# Reproduce: {command}")?;
        }
        Ok(())
    }
}
