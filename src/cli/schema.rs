//! The rule of every reader of stored JSON: an older `schema` stays readable, and a higher one is
//! refused, because one of its fields may mean something else.

use anyhow::ensure;
use faultline_run_report::SCHEMA;
use serde::Deserialize;

#[derive(Deserialize)]
struct Numbered {
    schema: u64,
}

/// Fails if the first value of `json` has a schema that this build does not know. Call it before
/// you parse the rest, whose error would name the wrong cause. It leaves all other errors to you.
pub fn ensure_known(json: &str) -> anyhow::Result<()> {
    let mut values = serde_json::Deserializer::from_str(json).into_iter();
    if let Some(Ok(Numbered { schema })) = values.next() {
        ensure!(
            schema <= u64::from(SCHEMA),
            "its schema is {schema}, and this Faultline reads up to schema {SCHEMA}: use a newer \
             Faultline"
        );
    }
    Ok(())
}
