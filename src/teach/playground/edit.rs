//! Applies a click to the text of a scenario. The rest of the text stays as it was written.

use std::time::Duration;

use faultline_scenario::format_duration;
use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use toml_edit::{Array, ArrayOfTables, DocumentMut, InlineTable, Item, Table, Value, value};

/// Keys and values, in the order in which they are written.
type Keys = IndexMap<String, Json>;

/// One click.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Edit {
    /// Adds a `[[fault]]` with these keys.
    Fault(Keys),
    /// Ends fault number `fault`, counted from 0, after `lasts` microseconds.
    End { fault: usize, lasts: u64 },
    /// Removes a fault.
    Remove(usize),
    /// Adds a `[[workload]]` with these keys.
    Workload(Keys),
    /// Replaces every value of a setting by this one. `null` restores Kafka's default.
    Set { key: String, value: Json },
}

/// The load of the first producer.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
pub struct Load {
    pub records: Option<i64>,
    /// Records per second.
    pub rate: Option<f64>,
}

impl Load {
    /// Reads it from the text, where producers that share a load are still one workload.
    pub fn of(text: &str) -> Load {
        let document = text.parse::<DocumentMut>().unwrap_or_default();
        let workloads = document.get("workload").and_then(Item::as_array_of_tables);
        let is_producer =
            |workload: &&Table| workload.get("kind").and_then(Item::as_str) == Some("produce");
        let Some(producer) = workloads.and_then(|workloads| workloads.iter().find(is_producer))
        else {
            return Load::default();
        };

        let rate = producer
            .get("rate")
            .and_then(|rate| rate.as_float().or(rate.as_integer().map(|rate| rate as f64)));
        Load { records: producer.get("records").and_then(Item::as_integer), rate }
    }
}

/// These tables describe the original scenario, and need not hold after a change.
const CLAIMS: [&str; 3] = ["expect", "lesson", "stop"];

impl Edit {
    /// The changed text.
    ///
    /// # Errors
    /// If the text is not TOML, or has its tables in a form that cannot be extended.
    pub fn apply(&self, text: &str) -> Result<String, String> {
        let mut document: DocumentMut =
            text.parse().map_err(|error| format!("this is not TOML: {error}"))?;
        // The claims of homework are its task.
        if !document.contains_key("homework") {
            document.retain(|key, _| !CLAIMS.contains(&key));
        }

        match self {
            Edit::Fault(keys) => tables(&mut document, "fault")?.push(table(keys)?),
            Edit::Workload(keys) => tables(&mut document, "workload")?.push(table(keys)?),
            Edit::End { fault, lasts } => {
                let tables = tables(&mut document, "fault")?;
                let fault = tables.get_mut(*fault).ok_or("there is no such fault")?;
                fault.insert("for", value(format_duration(Duration::from_micros(*lasts))));
            }
            Edit::Remove(fault) => {
                let tables = tables(&mut document, "fault")?;
                if *fault >= tables.len() {
                    return Err("there is no such fault".to_owned());
                }
                tables.remove(*fault);
            }
            Edit::Set { key, value } => set(&mut document, key, value)?,
        }

        let changed = document.to_string();
        // The claim is attached to the first table, so removing that table also removes the claim.
        let claim =
            text.lines().next().filter(|line| line.starts_with('#') && !changed.starts_with(line));
        Ok(claim.map_or(changed.clone(), |claim| format!("{claim}\n{}", changed.trim_start())))
    }
}

/// Gives a setting one value everywhere. A key that belongs to no workload is set on all topics.
fn set(document: &mut DocumentMut, key: &str, to: &Json) -> Result<(), String> {
    if let Some(matrix) = document.get_mut("matrix").and_then(Item::as_table_like_mut) {
        matrix.remove(key);
        if matrix.is_empty() {
            document.remove("matrix");
        }
    }

    let to = if to.is_null() { None } else { Some(toml(to)?) };
    match key {
        "seed" => put(document.as_table_mut(), key, to),
        "acks" | "records" | "rate" => {
            for workload in tables(document, "workload")?.iter_mut() {
                if workload.get("kind").and_then(Item::as_str) == Some("produce") {
                    put(workload, key, to.clone());
                }
            }
        }
        _ => {
            for topic in tables(document, "topic")?.iter_mut() {
                let config = topic.entry("config").or_insert_with(|| value(InlineTable::new()));
                let config =
                    config.as_table_like_mut().ok_or("`config` of a topic is not a table")?;
                if let Some(to) = to.clone() {
                    config.insert(key, Item::Value(to));
                } else {
                    config.remove(key);
                }
                if config.is_empty() {
                    topic.remove("config");
                }
            }
        }
    }
    Ok(())
}

fn put(table: &mut Table, key: &str, to: Option<Value>) {
    match to {
        Some(to) => table[key] = Item::Value(to),
        None => {
            table.remove(key);
        }
    }
}

/// Returns the tables `[[name]]`, and creates the list if it is missing.
fn tables<'a>(document: &'a mut DocumentMut, name: &str) -> Result<&'a mut ArrayOfTables, String> {
    let item = document.entry(name).or_insert_with(|| Item::ArrayOfTables(ArrayOfTables::new()));
    item.as_array_of_tables_mut()
        .ok_or_else(|| format!("write each `{name}` as a table of its own, [[{name}]]"))
}

fn table(keys: &Keys) -> Result<Table, String> {
    let mut table = Table::new();
    for (key, json) in keys {
        table.insert(key, Item::Value(toml(json)?));
    }
    table.decor_mut().set_prefix("\n");
    Ok(table)
}

fn toml(json: &Json) -> Result<Value, String> {
    match json {
        Json::Bool(flag) => Ok(Value::from(*flag)),
        Json::String(text) => Ok(Value::from(text.as_str())),
        Json::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(number), _) => Ok(Value::from(number)),
            (None, Some(number)) => Ok(Value::from(number)),
            (None, None) => Err(format!("{number} is not a number")),
        },
        Json::Array(values) => {
            values.iter().map(toml).collect::<Result<Array, _>>().map(Value::from)
        }
        Json::Object(keys) => {
            let pairs = keys.iter().map(|(key, json)| Ok((key.as_str(), toml(json)?)));
            pairs.collect::<Result<InlineTable, String>>().map(Value::from)
        }
        Json::Null => Err("a value is a text, a number, a list or a table".to_owned()),
    }
}
