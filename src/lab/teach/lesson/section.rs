//! A `[[lesson.section]]` stands below the run. It shows what a run cannot: code to type, or a path
//! through a machine.

use faultline_report::player::Texts;
use serde::Serialize;
use toml_edit::{Item, Table};

use super::{lists, reject_unknown_keys, texts};

#[derive(Clone, Debug, Serialize)]
pub struct Section {
    pub say: Texts,
    /// Boxes with arrows between them.
    path: Vec<Texts>,
    /// The name under which the student saves `code`.
    file: Option<String>,
    code: Option<String>,
    /// A command that the student types. Faultline only shows it.
    pub run: Option<String>,
    prints: Option<String>,
}

pub fn read(item: &Item) -> Result<Vec<Section>, String> {
    let tables = item.as_array_of_tables().ok_or("write each section as [[lesson.section]]")?;
    let read = |(at, table)| section(table).map_err(|what| format!("section {}: {what}", at + 1));
    tables.iter().enumerate().map(read).collect()
}

fn section(table: &Table) -> Result<Section, String> {
    reject_unknown_keys(table, &["say", "path", "file", "code", "run", "prints"])?;
    let text = |key: &str| {
        let text = |item: &Item| {
            item.as_str().map(str::to_owned).ok_or_else(|| format!("`{key}` must be a text"))
        };
        table.get(key).map(text).transpose()
    };
    Ok(Section {
        say: texts(table, "say")?,
        path: table.get("path").map_or(Ok(Vec::new()), lists)?,
        file: text("file")?,
        code: text("code")?,
        run: text("run")?,
        prints: text("prints")?,
    })
}
