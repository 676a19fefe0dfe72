//! Finds one list of settings for all failures of a user's variant, and saves its files.

use std::path::Path;

use faultline_experiment::{Repairs, repair_table};
use faultline_fuzz::campaign::UserScenario;
use faultline_fuzz::incidents::Table;
use faultline_run_report::files::save_confirmation;
use faultline_run_report::folder::OutputFolder;
use faultline_runner::pool::cores;
use faultline_scenario::Scenario;
use faultline_scenario::escape::shell_word;
use faultline_search_report::campaign::FixReport;

use crate::{inform, pool};

/// `shrunk` has the scenario of each failed seed of the table's variant. Returns `None` if no
/// setting was found for any failure.
pub(super) fn find(
    own: &UserScenario,
    table: &Table,
    shrunk: &[(u64, Scenario)],
    jobs: Option<u16>,
    out: &OutputFolder,
) -> anyhow::Result<Option<FixReport>> {
    if table.failed_scenarios().is_empty() && shrunk.is_empty() {
        return Ok(None);
    }

    let name = Path::new(&own.file).file_stem().unwrap_or_default().to_string_lossy();
    let whole = faultline_scenario::parse(&name, &own.file, &own.text).expect("it was read before");
    let variant = whole.variants.iter().position(|it| it.label() == table.variant);
    let variant = variant.expect("the table is of this file");

    inform("Searching for one list of settings, and playing the incidents with it.");
    let mut repairs =
        Repairs::new(&whole, variant, &own.text, jobs.map_or_else(cores, usize::from));
    let further = Vec::from_iter(shrunk.iter().map(|(_, scenario)| scenario));
    let Some(changed) = repair_table(&mut repairs, table, &further, &pool::of(jobs)) else {
        return Ok(None);
    };
    let list = repairs.list().expect("it has changed the table");

    let suffix = if whole.variants.len() > 1 { format!("-{}", variant + 1) } else { String::new() };
    let folder = out.subfolder(format!("{name}{suffix}-fix"));
    folder.clear()?;

    let seeds =
        Vec::from_iter(shrunk.iter().map(|(seed, failure)| (*seed, repairs.passes(failure))));
    let mut report = FixReport::new(list.clone(), [table, &changed], &seeds);
    if list.set.is_none() {
        report.scenario = Some(folder.write("fix.toml", &list.scenario)?.display().to_string());
    }
    if let Some(both) = &list.confirmation
        && report.is_complete()
    {
        let path = save_confirmation(&folder, &name, both)?.path().display().to_string();
        report.confirmation = Some(format!("faultline run {} --on kafka", shell_word(&path)));
    }
    Ok(Some(report))
}
