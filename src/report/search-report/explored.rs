//! Prints the result of `faultline explore`, and writes the scenarios that it has found.

use std::io;
use std::path::Path;

use faultline_explore::{Explored, Witness};
use faultline_run_report::files::{self, Keep, Kept};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::{Look, wrap};
use faultline_scenario::SavedScenario;
use itertools::Itertools as _;

/// The result for a terminal.
pub fn text(explored: &Explored, look: Look) -> String {
    let label = explored.variant.iter().map(|(key, value)| format!("{key}={value}")).join(", ");
    let mut text = if label.is_empty() { label } else { format!("{}\n", look.bold(&label)) };
    wrap(&mut text, &explored.sentence, "", look);

    for witness in explored.witnesses() {
        wrap(&mut text, &format!("{}:", witness.heading()), "  ", look);
        for (_, line) in &witness.faults {
            wrap(&mut text, line, "  - ", look);
        }
        let needs = witness.parsed().map(|scenario| scenario.needs()).unwrap_or_default();
        text += &format!("    {}\n", needs.run_command(&witness.file));
    }
    text
}

/// Writes the scenario and the page of a witness. A relative path starts at `folder`.
pub fn write_witness(witness: &Witness, folder: &OutputFolder) -> io::Result<()> {
    folder.write(&witness.file, &witness.scenario)?;

    let (mut report, outcome) = witness.run()?;
    report.saved = Some(SavedScenario::of(&witness.parsed()?, &witness.scenario).into());
    let kept = vec![(0, Kept::of(&report, &outcome, Keep::default())?)];
    let of_page = folder.subfolder(Path::new(&witness.file).with_extension(""));
    files::write(&of_page, &mut [report], kept, files::UNLISTED)
}
