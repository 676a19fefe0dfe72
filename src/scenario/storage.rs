//! Reads `storage`, which says whether the disks of the servers survive a restart.

use serde_json::{Value, json};

use crate::diagnostics::Diagnostics;
use crate::draft::element_text;
use crate::expression;
use crate::model::Target;
use crate::render::{ToToml as _, Verbatim};
use crate::table::Section;

const KEY: &str = "storage";
const EPHEMERAL: &str = "ephemeral";
const VOLUME: &str = "volume";

const ALL_SERVERS: [Target; 2] = [Target::Brokers, Target::Controllers];

/// Returns the servers whose disks are ephemeral, in a cluster of this size.
pub(crate) fn read(
    cluster: &Section<'_>,
    (brokers, controllers): (u32, u32),
    diagnostics: &mut Diagnostics,
) -> Vec<Target> {
    if !cluster.is_table(KEY) {
        let is_ephemeral = cluster.word(KEY, &[(VOLUME, false), (EPHEMERAL, true)], diagnostics);
        return if is_ephemeral == Some(Some(true)) { ALL_SERVERS.into() } else { Vec::new() };
    }

    let table = cluster.table(KEY, "`storage`", diagnostics).expect("it is a table");
    table.allow(&[EPHEMERAL], diagnostics);
    table.require(EPHEMERAL, "[\"brokers\"]", diagnostics);

    let mut servers = Vec::new();
    for value in table.array(EPHEMERAL, "a list of servers", diagnostics).unwrap_or_default() {
        let text = element_text(value, "a server", table.file(), diagnostics);
        let Some(target) = text.and_then(|text| text.read(expression::target, diagnostics)) else {
            continue;
        };

        let is_server = match target.value {
            Target::Broker(id) => (1..=brokers).contains(&id),
            Target::ControllerNode(id) => (1..=controllers).contains(&id),
            ref other => ALL_SERVERS.contains(other),
        };
        if is_server {
            servers.push(target.value);
        } else {
            let help = format!(
                "write brokers, controllers, broker(1) to broker({brokers}), or controller(1) to \
                 controller({controllers})"
            );
            let message = format!("`{}` names no server of this cluster", target.value);
            diagnostics.add(&target.span, message).help(help);
        }
    }
    servers
}

/// The value of `storage` as TOML.
pub(crate) fn toml(ephemeral: &[Target]) -> Option<Verbatim> {
    if ephemeral.is_empty() {
        return VOLUME.to_toml().map(Verbatim);
    }
    if ephemeral == ALL_SERVERS {
        return EPHEMERAL.to_toml().map(Verbatim);
    }

    let servers = Vec::from_iter(ephemeral.iter().map(Target::to_string)).to_toml()?;
    Some(Verbatim(format!("{{ {EPHEMERAL} = {servers} }}")))
}

/// The JSON Schema of `storage`.
pub(crate) fn schema() -> Value {
    let server = json!({"type": "string", "pattern": r"^(broker|controller)(s|\(\d+\))$"});
    let some = json!({
        "type": "object",
        "properties": {EPHEMERAL: {"type": "array", "items": server}},
        "required": [EPHEMERAL],
        "additionalProperties": false,
    });
    json!({"anyOf": [{"enum": [VOLUME, EPHEMERAL]}, some]})
}
