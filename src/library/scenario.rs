//! Scenarios as users of the library hold them.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{ScenarioError, Variant, Workload, with_overrides};
use faultline_trial::Changes;

use crate::{Fault, FaultKind, Run, saved};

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
    /// The longer load, the slow links and the absent clients of a drawn case. They decide which
    /// metrics its run can check.
    pub(crate) changes: Changes,
    /// The text that it was read from, unless a search has made it.
    text: Option<Arc<str>>,
}

impl Scenario {
    fn read(inner: faultline_scenario::Scenario, text: &str) -> Scenario {
        Scenario { inner, is_drawn: false, changes: Changes::default(), text: Some(text.into()) }
    }

    pub(crate) fn of_search(mut inner: faultline_scenario::Scenario, changes: Changes) -> Scenario {
        // The user's file has other faults, so reports must not name it in a command.
        inner.file.clear();
        Scenario { inner, is_drawn: true, changes, text: None }
    }

    /// The same, as one whose faults may come too late or never.
    pub(crate) fn with_drawn_faults(self, is_drawn: bool) -> Scenario {
        Scenario { is_drawn, ..self }
    }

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
        let text =
            faultline_scenario::read_text(file.as_ref()).map_err(|it| Error(it.to_string()))?;
        Ok(Scenario::read(inner, &text))
    }

    /// Reads the text of a scenario file. Its first line is a comment that states the claim.
    ///
    /// # Errors
    /// If the text has mistakes. The error shows each mistake with its line.
    pub fn parse(text: &str) -> Result<Scenario, Error> {
        let inner = faultline_scenario::parse("scenario", "scenario.toml", text)
            .map_err(|error| Error::of(&error))?;
        // No such file exists, so reports must not name it in a command.
        Ok(Scenario::read(faultline_scenario::Scenario { file: String::new(), ..inner }, text))
    }

    /// The same scenario with one setting changed, as by `--set KEY=VALUE`.
    ///
    /// ```
    /// let file = faultline_sim::Scenario::load("scenarios/acks/leader-power-loss.toml")?;
    /// let changed = file.set("acks", "all")?.set("min.insync.replicas", 2)?;
    /// assert_eq!(changed.run().lost(), 0);
    /// # Ok::<(), faultline_sim::Error>(())
    /// ```
    ///
    /// # Errors
    /// If the key is unknown, concerns nothing in this scenario, or cannot have this value.
    pub fn set(&self, key: &str, value: impl fmt::Display) -> Result<Scenario, Error> {
        let text = self.text.as_deref().map_or_else(|| self.to_string(), str::to_owned);
        let setting = format!("{key}={value}");
        let (text, mut inner) = with_overrides(&self.inner, &text, std::slice::from_ref(&setting))
            .map_err(|why| Error(format!("{setting}: {why}")))?;

        // The text has all variants, also if one was chosen. The setting may have changed an axis.
        let was_chosen = |new: &Variant| {
            let is_same = |pin: &(String, String)| pin.0 == key || new.point.contains(pin);
            self.inner.variants.iter().any(|old| old.point.iter().all(is_same))
        };
        if inner.variants.iter().any(was_chosen) {
            inner.variants.retain(was_chosen);
        }

        inner.seed = self.inner.seed;
        // A command that named the file would lack this setting.
        inner.file.clear();
        let inner = inner.with_secrets(&self.inner.secrets());
        Ok(Scenario { inner, text: Some(text.into()), ..*self })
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
        Ok(Scenario { inner, text: self.text.clone(), ..*self })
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
            ..self.clone()
        }
    }

    /// Its faults, in the order of its file.
    pub fn faults(&self) -> Vec<Fault> {
        Fault::all_of(&self.inner)
    }

    /// The kinds of fault that no search adds to it, because its `[tolerate]` lacks them or
    /// spares all clients that they could hit. It is empty without that table. The budget of racks
    /// and machines limits the other kinds further.
    pub fn excluded_kinds(&self) -> Vec<FaultKind> {
        let variant = &self.inner.variants[0];
        let Some(tolerance) = &variant.tolerance else { return Vec::new() };

        let spares_all = |clients: Vec<&Workload>| {
            !clients.is_empty() && !clients.into_iter().any(|client| tolerance.lets_away(client))
        };
        let is_excluded = |kind: &FaultKind| match kind {
            _ if !tolerance.has_kind(*kind) => true,
            FaultKind::ClientCrash => spares_all(variant.workloads.iter().collect()),
            FaultKind::MemberCrash => spares_all(
                variant.workloads.iter().filter(|it| it.membership().is_some()).collect(),
            ),
            _ => false,
        };
        FaultKind::all().filter(is_excluded).collect()
    }

    /// Runs the scenario in simulated time, heals the cluster, reads every partition, and checks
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
        let chosen = if is_chosen { faultline_trial::single(&self.inner, 0) } else { None };
        f.write_str(&faultline_scenario::render(chosen.as_ref().unwrap_or(&self.inner), &[]))
    }
}

impl fmt::Debug for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")?;
        let Some(file) = saved::find(self) else { return Ok(()) };

        // Only a test has the code of a user's async program.
        let mut clients = self.inner.variants.iter().flat_map(|variant| &variant.workloads);
        if clients.any(|client| client.rust_program().is_some()) {
            let test = format!("Test::new(Scenario::load({file:?})?)");
            return writeln!(f, "\n# Reproduce: {test}.program(…).verify(…).run_once().check()");
        }

        let command = self.inner.needs().run_command(&file.display().to_string());
        writeln!(f, "\n# Reproduce: {command}")
    }
}
