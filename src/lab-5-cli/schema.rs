//! `faultline schema`: the JSON Schema of scenario files.

use faultline_scenario::schema;

use super::{Exit, print};

pub fn run() -> anyhow::Result<Exit> {
    let text = serde_json::to_string_pretty(&schema())?;
    print(&format!("{text}\n"))?;
    Ok(Exit::AsExpected)
}
