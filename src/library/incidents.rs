//! The table of named incidents that `faultline fuzz` plays, as one call.

use std::fmt;

pub use faultline_fuzz::own::incidents::IncidentResult;
use faultline_fuzz::own::incidents::Table;
use faultline_run_report::{Language, Look};
use faultline_runner::pool::cores;
use faultline_search_report::campaign::Printer;
use faultline_trial::{Changes, Workers};

use crate::{Error, Scenario, saved};

/// The result of each named incident. `Display` and `Debug` print the table of `faultline fuzz`,
/// with what it has assumed and left out.
pub struct Incidents(Table);

/// One row of the table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IncidentRow {
    /// Its name in `docs/reference/searches.md`, such as `leader-crash`.
    pub name: &'static str,
    /// A clause such as "a rack loses power".
    pub title: String,
    /// Whether it has passed, has failed, was not reached, or is excluded by `[tolerate]`.
    pub result: IncidentResult,
    /// The scenario of its worst run that has failed. It fails by itself.
    pub failure: Option<Scenario>,
}

/// Plays the scenario and all its named incidents on all cores, and checks them by its
/// expectations. That is sixty runs or more, and a large load gets a small copy.
///
/// # Errors
/// If the scenario expects nothing, or if it has a mirror or a program of your own.
///
/// # Panics
/// If the scenario has several variants. Choose one with [`Scenario::variant`].
pub fn incidents(scenario: &Scenario) -> Result<Incidents, Error> {
    let own = scenario.only_variant();
    let Some(mut table) = Table::new(own, 0, own.seed) else {
        let why = "incidents need an expectation, and simulated clients in one cluster";
        return Err(Error(why.to_owned()));
    };

    table.play_all(&Workers::new(cores()));
    table.confirm();
    Ok(Incidents(table))
}

impl Incidents {
    /// All incidents that the scenario has a subject for, also those that are excluded.
    pub fn rows(&self) -> Vec<IncidentRow> {
        let mut rows = Vec::new();
        for row in &self.0.rows {
            let case = row.cases.iter().find(|case| case.is_confirmed);
            rows.push(IncidentRow {
                name: row.title.name.name(),
                title: row.title.say(Language::English),
                result: row.result,
                failure: case
                    .map(|it| Scenario::of_search(it.scenario.clone(), Changes::default())),
            });
        }
        rows
    }

    /// Tells whether the table passes, as the exit code of `faultline fuzz` does.
    ///
    /// # Errors
    /// The table and its first failure, whose scenario is [saved](saved()) as a file. Or the reason
    /// why the table says too little, such as that most incidents did not come about, or that
    /// `[tolerate]` names a kind of fault that only [`schedules`](crate::schedules) draws.
    pub fn check(&self) -> Result<(), Error> {
        if let Some((row, case)) = self.0.failures().first() {
            let failure = Scenario::of_search(case.scenario.clone(), Changes::default());
            saved::save(&failure);
            let when = row.title.say(Language::English);
            return Err(Error(format!("\n{self}When {when}: {}\n{failure:?}", case.failure)));
        }

        let tolerance = self.0.own.variants[0].tolerance.as_ref();
        match self.0.gap().or_else(|| self.0.tested.gap(tolerance)) {
            Some(gap) => Err(Error(format!("\n{self}Not passed: {gap}."))),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Incidents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let printer = Printer::new(&self.0, &self.0.own.name, Look::plain(80));
        f.write_str(&printer.heading())?;
        for row in &self.0.rows {
            f.write_str(&printer.row(row))?;
        }
        f.write_str(&printer.footer(&self.0))?;

        for metric in self.0.never_checked() {
            writeln!(f, "No incident could check `{metric}`.")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Incidents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")
    }
}
