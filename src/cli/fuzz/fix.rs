//! Finds one list of settings for all failures of a user's variant, and saves its files.

use std::path::Path;

use faultline_experiment::{Progress, Repaired, repair_table};
use faultline_fuzz::own::UserScenario;
use faultline_fuzz::own::incidents::Table;
use faultline_run_report::files::save_confirmation;
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::set_options;
use faultline_scenario::Scenario;
use faultline_scenario::escape::{printable, shell_word};
use faultline_search_report::campaign::FixReport;
use faultline_trial::Workers;

use crate::inform;

/// `shrunk` has the scenario of each failed seed of the table's variant. `keep` gets the list
/// whenever it has changed. Returns `None` if no setting was found for any failure.
pub(super) fn find(
    own: &UserScenario,
    table: &Table,
    shrunk: &[(u64, Scenario)],
    jobs: usize,
    out: &OutputFolder,
    keep: &dyn Fn(FixReport),
) -> anyhow::Result<Option<FixReport>> {
    if table.failed_trials().is_empty() && shrunk.is_empty() {
        return Ok(None);
    }

    let name = Path::new(&own.file).file_stem().unwrap_or_default().to_string_lossy();
    let whole = faultline_scenario::parse(&name, &own.file, &own.text).expect("it was read before");
    let variant = whole.variants.iter().position(|it| it.label() == table.variant);
    let variant = variant.expect("the table is of this file");

    let suffix = if whole.variants.len() > 1 { format!("-{}", variant + 1) } else { String::new() };
    let folder = out.subfolder(format!("{name}{suffix}-fix"));
    folder.clear()?;

    let on_progress = |progress: Progress<'_>| {
        let (Progress::Grown(list) | Progress::Round(list)) = progress;
        let mut report = FixReport::untested(list.clone(), table);
        if list.set.is_none() {
            // The whole report writes this file again, and fails then.
            let path = folder.write("fix.toml", &list.scenario);
            report.scenario = path.ok().map(|path| path.display().to_string());
        }
        keep(report);

        let change = list.set.as_deref().map_or(format!(" {}", list.change.as_str()), set_options);
        let step = match progress {
            Progress::Grown(_) => "Some failed runs pass with",
            Progress::Round(_) => "Playing the incidents with",
        };
        inform(&format!("{step}{}", printable(&change)));
    };

    inform("Searching for one list of settings.");
    let further = Vec::from_iter(shrunk.iter().map(|(_, scenario)| scenario));
    let (source, workers) = ((&whole, own.text.as_str()), Workers::new(jobs));
    let repaired = repair_table(source, variant, (table, &further), &workers, &on_progress);
    let Some(Repaired { list, table: changed, newly_failed, further }) = repaired else {
        return Ok(None);
    };

    let seeds = Vec::from_iter(shrunk.iter().map(|(seed, _)| *seed).zip(further));
    let mut report = FixReport::new(list.clone(), [table, &changed], &newly_failed, &seeds);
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
