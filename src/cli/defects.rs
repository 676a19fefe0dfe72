//! `faultline defects` lists the known defects, with their effects and sources.

use std::fmt::Write;

use faultline_protocol::defect::Defect;
use faultline_report::{Look, SCHEMA, wrap};
use serde::Serialize;

use super::{DefectsArgs, Exit, HumanOrJson, print, stdout_look, to_json};

#[derive(Serialize)]
struct Listed {
    schema: u32,
    defects: Vec<Entry>,
}

#[derive(Serialize)]
struct Entry {
    name: &'static str,
    sentence: &'static str,
    source: &'static str,
    /// The path in the repository of the scenario that shows it, or `None` if only the fuzzer finds
    /// it.
    scenario: Option<String>,
}

impl Entry {
    fn of(defect: Defect) -> Entry {
        Entry {
            name: defect.name(),
            sentence: defect.sentence(),
            source: defect.source(),
            scenario: defect.scenario().map(|name| format!("scenarios/{name}.toml")),
        }
    }
}

pub fn defects(args: &DefectsArgs) -> anyhow::Result<Exit> {
    let entries: Vec<Entry> = Defect::ALL.iter().map(|defect| Entry::of(*defect)).collect();
    let text = match args.format {
        HumanOrJson::Human => human(&entries, stdout_look()),
        HumanOrJson::Json => to_json(&Listed { schema: SCHEMA, defects: entries })?,
    };
    print(&text)?;
    Ok(Exit::AsExpected)
}

fn human(entries: &[Entry], look: Look) -> String {
    let mut text = String::new();
    for Entry { name, sentence, source, scenario } in entries {
        let _ = writeln!(text, "{}", look.bold(name));
        wrap(&mut text, sentence, "    ", look);
        wrap(&mut text, &format!("Source: {source}"), "    ", look);
        if let Some(scenario) = scenario {
            let name = scenario.rsplit('/').next().unwrap_or(scenario).trim_end_matches(".toml");
            let _ = writeln!(text, "    To see it: faultline run {name}");
        }
    }
    let _ = writeln!(
        text,
        "\n{} defects. In a scenario: [cluster] defects = [\"{}\"]",
        entries.len(),
        entries[0].name
    );
    text
}
