//! The JSON Schema of scenario files, for editors. It is made from the catalogue, so it knows keys,
//! types and words. Only the reader checks what depends on another part of the file, such as
//! whether a topic exists.

use faultline_config::{Kind, Scope};
use faultline_protocol::defect::{self, Defect, Release};
use faultline_world::sim::Numbers;
use serde_json::{Map, Value, json};

use super::catalogue::{
    Absent, CLUSTER, FAULT, Form, Key, METRICS, TOP, TOPIC, WORKLOAD, workload_keys,
};
use super::draft::is_edited_axis;
use super::faults::disk::SURVIVALS;
use super::faults::{self, ActionSyntax, STOPS, STOPS_OF_CLIENTS, entries, requests};
use super::hardware;
use super::overrides::names_of_file_keys;
use super::vocabulary::*;

pub(super) const TOPIC_NAME: &str = "^[a-zA-Z0-9._-]+$";

/// Returns the JSON Schema (draft 2020-12) of scenario files.
pub fn schema() -> Value {
    let mut schema = table(TOP.keys);
    schema["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    schema["title"] = json!("A Faultline scenario");
    schema["description"] =
        json!("A claim about a cluster, the load, the faults, and what is expected.");
    schema["$defs"] = definitions();
    schema
}

pub(super) fn array(items: Value, items_min: u64) -> Value {
    json!({"type": "array", "items": items, "minItems": items_min})
}

pub(super) fn named(definition: &str) -> Value {
    json!({"$ref": format!("#/$defs/{definition}")})
}

/// A text of a command, in which variables may stand for secrets.
pub(crate) fn word() -> Value {
    let variable = json!({
        "type": "object",
        "properties": {"env": {"type": "string", "pattern": "^[A-Za-z_][A-Za-z0-9_]*$"}},
        "required": ["env"],
        "additionalProperties": false,
    });
    let text = json!({"type": ["string", "number", "boolean"]});
    let parts = json!({"type": "array", "items": {"anyOf": [text, variable]}, "minItems": 1});
    json!({"anyOf": [text, variable, parts]})
}

pub(crate) fn command() -> Value {
    json!({"type": "array", "items": word(), "minItems": 1})
}

pub(crate) fn words() -> Value {
    json!({"type": "object", "additionalProperties": word()})
}

/// Returns the patterns of the strings that [`Form::Named`] refers to.
fn definitions() -> Value {
    let number = r"[0-9]+(\.[0-9]+)?";
    let duration = format!(r"{number} *({})", UNITS.join("|"));
    let range = format!(r"{duration}(\.\.{duration})?");
    let share = format!(r"{number} *%");

    json!({
        "duration": pattern(format!("^{duration}$"), "2s"),
        "durations": pattern(format!("^{range}$"), "2s..6s"),
        "latency": pattern(format!(r"^ *({range}|({})\(.+\)) *$", DISTRIBUTIONS.join("|")), "0.2ms..0.5ms"),
        "bandwidth": pattern(format!(r"^ *{number} *({}) *$", names(BANDWIDTH_UNITS).join("|")), "100Mbit/s"),
        "share": pattern(format!("^ *{share} *$"), "5%"),
        "shift": pattern(format!(r"^ *[+-]?{duration}$"), "-10s"),
        "drift": pattern(r"^ *[+-]?[0-9]+ *ppm$".to_owned(), "200ppm"),
        "target": pattern(target(&|_| true), "leader(orders-0)"),
        // These targets always mean the same machines.
        "machine": pattern(
            target(&|name| !["leader", "follower", "isr", "coordinator", "group", "fault"]
                .contains(&name)),
            "broker(1)"
        ),
        // These targets can be stopped.
        "server": pattern(target(&|name| !["client", "machines"].contains(&name)),
            "leader(orders-0)"),
        "disk": pattern(format!(r"^ *({})\(.+\) *$", DISK_TARGETS.join("|")), "disk(1)"),
        "condition": pattern(format!(r"^ *({})\(.+\).*$", CONDITIONS.join("|")), "acked(orders) >= 200"),
        "comparison": {"anyOf": [
            {"type": "integer", "minimum": 0},
            pattern(format!(r"^ *(==|!=|<=|>=|<|>) *[0-9]+({})? *$", UNITS.join("|")), "> 0"),
        ]},
    })
}

/// Returns the schema of a string that matches a regular expression.
fn pattern(pattern: String, example: &str) -> Value {
    json!({"type": "string", "pattern": pattern, "examples": [example]})
}

/// Returns a regular expression for the kinds of target that `is_meant` selects.
fn target(is_meant: &dyn Fn(&str) -> bool) -> String {
    let names: Vec<&str> = TARGETS.iter().copied().filter(|name| is_meant(name)).collect();
    // A target may also be the name that reports give a machine.
    let roles =
        [("broker", "broker"), ("controller", "controller"), ("client", "producer|consumer")];
    let roles: Vec<&str> =
        roles.into_iter().filter(|(name, _)| is_meant(name)).map(|(_, roles)| roles).collect();
    format!(r"^ *(({})(\(.*\))?|({})-[0-9]+) *$", names.join("|"), roles.join("|"))
}

fn described(mut schema: Value, description: &str) -> Value {
    schema["description"] = json!(description);
    schema
}

/// Returns the schema of a table with these properties and no others.
fn closed(properties: Map<String, Value>) -> Value {
    json!({"type": "object", "properties": properties, "additionalProperties": false})
}

/// Returns the schema of a table without a `config`.
pub(super) fn table(keys: &[Key]) -> Value {
    configured_table(keys, Scope::Broker)
}

/// Returns the schema of a table whose `config` has the properties of `scope`.
fn configured_table<'a>(keys: impl IntoIterator<Item = &'a Key>, scope: Scope) -> Value {
    let mut properties = Map::new();
    let mut required = Vec::new();
    for key in keys {
        // A key with several meanings has several rows.
        let earlier: Option<&Value> = properties.get(key.name);
        let description = match earlier.and_then(|earlier| earlier["description"].as_str()) {
            Some(earlier) => format!("{earlier}; {}", key.description),
            None => key.description.to_owned(),
        };
        properties.insert(key.name.to_owned(), described(value_of(key, scope), &description));
        if key.default == Absent::Required {
            required.push(key.name);
        }
    }

    let mut table = closed(properties);
    table["required"] = json!(required);
    table
}

fn value_of(key: &Key, scope: Scope) -> Value {
    let mut value = match key.form {
        Form::Named(name) => named(name),
        Form::Bool => json!({"type": "boolean"}),
        Form::Text => json!({"type": "string"}),
        Form::Integer(min, i64::MAX) => json!({"type": "integer", "minimum": min}),
        Form::Integer(min, max) => json!({"type": "integer", "minimum": min, "maximum": max}),
        Form::Words(words) => json!({"enum": words()}),
        Form::Config => configuration(scope),
        Form::Custom(schema) => schema(),
    };
    // TOML and JSON write everything but tables alike.
    if let Ok(example) = serde_json::from_str::<Value>(key.example) {
        value["examples"] = json!([example]);
    }
    value
}

pub(super) fn cluster() -> Value {
    configured_table(CLUSTER.keys, Scope::Broker)
}

pub(super) fn remote() -> Value {
    let keys = CLUSTER.keys.iter().filter(|key| !crate::mirror::NOT_REMOTE.contains(&key.name));
    let mut remote = configured_table(keys, Scope::Broker);
    remote["properties"]["topic"] = array(topic(), 0);
    remote
}

pub(super) fn disk() -> Value {
    let own = hardware::DISK_KEYS
        .into_iter()
        .zip(["duration", "bandwidth"])
        .map(|(key, of)| (key.to_owned(), named(of)));
    json!({"anyOf": [{"enum": names(hardware::DISKS)}, closed(own.collect())]})
}

pub(super) fn writeback() -> Value {
    let numbers = [hardware::EXPIRE, hardware::INTERVAL, hardware::BACKGROUND_BYTES];
    let numbers = numbers.map(|key| (key.to_owned(), json!({"type": "integer", "minimum": 1})));
    let own = numbers.into_iter().chain([(hardware::COMMIT.to_owned(), named("duration"))]);
    json!({"anyOf": [{"enum": names(hardware::WRITEBACKS)}, closed(own.collect())]})
}

pub(super) fn topic() -> Value {
    let mut topic = configured_table(TOPIC.keys, Scope::Topic);
    topic["anyOf"] = json!([{"required": ["replication-factor"]}, {"required": ["replicas"]}]);
    topic
}

pub(super) fn survival() -> Value {
    let number = json!({"type": "integer", "minimum": 0, "maximum": Numbers::MAX});
    json!({"anyOf": [{"enum": names(SURVIVALS)}, array(number, 1)]})
}

pub(super) fn acks() -> Value {
    setting(Kind::Choice(&["0", "1", "all", "-1"]))
}

pub(super) fn error() -> Value {
    let names = faultline_protocol::ErrorName::all().map(|error| error.to_string());
    json!({
        "enum": Vec::from_iter(names.filter(|name| faults::Rejection::error_named(name).is_ok())),
    })
}

pub(super) fn request() -> Value {
    json!({"enum": requests().into_iter().map(|(name, _)| name).collect::<Vec<_>>()})
}

/// Returns the schema of a table with Kafka's properties of one scope.
fn configuration(scope: Scope) -> Value {
    let mut properties = Map::new();
    // A member with an `output` has a producer.
    let of_writer = faultline_config::modelled(Scope::Producer)
        .into_iter()
        .filter(|key| scope == Scope::Consumer && !crate::output::is_fixed(key.name))
        .map(|key| (Scope::Producer, key));
    let own = faultline_config::modelled(scope).into_iter().map(|key| (scope, key));

    for (scope, key) in of_writer.chain(own) {
        let mut schema =
            described(setting(key.kind), faultline_config::description(scope, key.name));
        schema["default"] = json!(key.default);
        for name in key.names() {
            insert_dotted(&mut properties, name, &schema);
        }
        let any = described(setting(Kind::Text), &format!("Java's `{}`", key.name));
        for name in own_names(scope, key.name).filter(|name| name != key.name) {
            insert_dotted(&mut properties, &name, &any);
        }
    }

    if scope == Scope::Consumer {
        for key in &crate::SHARE_KEYS {
            insert_dotted(
                &mut properties,
                key.name,
                &described(setting(Kind::Text), key.description),
            );
        }
        let id = described(setting(Kind::Text), "the id of a static member (KIP-345)");
        insert_dotted(&mut properties, crate::vocabulary::INSTANCE_ID, &id);
    }

    // Any other key may be one that is ignored with a note.
    json!({"type": "object", "properties": properties})
}

/// Returns the names that client libraries have for a key of Java.
fn own_names(scope: Scope, key: &'static str) -> impl Iterator<Item = String> {
    let is_client = matches!(scope, Scope::Producer | Scope::Consumer);
    let profiles = if is_client { faultline_config::ClientProfile::all() } else { &[] };
    profiles.iter().flat_map(|profile| profile.names_of(key))
}

/// Allows a dotted key with and without quotes. Without them, TOML reads its first part as a table.
fn insert_dotted(properties: &mut Map<String, Value>, name: &str, schema: &Value) {
    properties.insert(name.to_owned(), schema.clone());
    if let Some((first, _)) = name.split_once('.') {
        properties.entry(first).or_insert(json!({"type": "object"}));
    }
}

/// Returns the schema of a Kafka property, whose value may also be written as a string.
fn setting(kind: Kind) -> Value {
    let whole = json!({"type": ["integer", "string"], "pattern": "^-?[0-9]+$"});
    let bounded = |minimum: i64, maximum: Option<i64>| {
        let mut schema = whole.clone();
        schema["minimum"] = json!(minimum);
        if let Some(maximum) = maximum {
            schema["maximum"] = json!(maximum);
        }
        schema
    };

    match kind {
        Kind::Int { min, max: i64::MAX } => bounded(min, None),
        Kind::Int { min, max } | Kind::Millis { min, max } => bounded(min, Some(max)),
        Kind::Seconds { min } => bounded(min, None),
        Kind::Bool => json!({"enum": [true, false, "true", "false"]}),
        Kind::Ratio => {
            json!({"anyOf": [{"type": "number", "minimum": 0, "maximum": 1}, {"type": "string"}]})
        }
        Kind::Text | Kind::Replicas => json!({"type": ["string", "integer", "boolean"]}),
        Kind::Choice(words) | Kind::ChoiceInAnyCase(words) => {
            let numbers = words
                .iter()
                .filter_map(|word| word.parse::<i64>().ok())
                .map(|number| json!(number));
            let words = words.iter().map(|word| json!(word));
            json!({"enum": words.chain(numbers).collect::<Vec<_>>()})
        }
    }
}

pub(super) fn defect_names() -> Vec<&'static str> {
    Defect::ALL.iter().map(|defect| defect.name()).collect()
}

pub(super) fn release() -> Value {
    json!({"enum": Release::ALL.iter().map(Release::to_string).collect::<Vec<_>>()})
}

pub(super) fn matrix() -> Value {
    let defects = [defect_names(), vec![defect::NONE]].concat().join("|");
    let set = json!({"type": "string", "pattern": format!(r"^({defects})(\{}({defects}))*$", defect::SEPARATOR)});
    let mut properties = Map::new();
    properties.insert(DEFECTS_AXIS.to_owned(), array(set, 1));
    properties.insert(RELEASE_AXIS.to_owned(), array(release(), 1));
    properties.insert(
        crate::vocabulary::CLIENT.to_owned(),
        array(json!({"enum": crate::clients::names()}), 1),
    );

    let values = array(json!({"type": ["string", "integer", "number", "boolean"]}), 1);
    for (key, _) in faultline_config::mirror::PROPERTIES {
        insert_dotted(&mut properties, &format!("{}{key}", crate::mirror::AXIS), &values);
    }
    for key in &crate::SHARE_KEYS {
        insert_dotted(&mut properties, key.name, &values);
    }
    for name in names_of_file_keys().iter().filter(|name| is_edited_axis(name)) {
        insert_dotted(&mut properties, name, &values);
    }

    for scope in Scope::ALL {
        for key in faultline_config::modelled(scope) {
            for name in key.names() {
                insert_dotted(&mut properties, name, &values);
            }
            for name in own_names(scope, key.name) {
                insert_dotted(&mut properties, &name, &values);
            }
            // An axis may name the scope of its key: `producer.compression.type`.
            insert_dotted(&mut properties, &format!("{scope}.{}", key.name), &values);
        }
    }

    let mut matrix = closed(properties);
    matrix["patternProperties"] = json!({ r"^(topic|group|fault)\(.+\)\..+$": values });
    matrix
}

pub(super) fn workload() -> Value {
    let kinds = WORKLOAD_KINDS.iter().map(|&kind| {
        let mut schema = configured_table(
            workload_keys(kind),
            if kind == "produce" { Scope::Producer } else { Scope::Consumer },
        );
        schema["properties"]["kind"] = json!({"const": kind});
        if kind == "application" {
            schema["anyOf"] = json!([{"required": ["command"]}, {"required": ["program"]}]);
        } else if kind == "share" {
            schema["anyOf"] = json!([{"required": ["group"]}]);
        } else if kind == "companion" {
            schema["anyOf"] = json!([{"required": ["command"]}]);
        }

        let condition = json!({"properties": {"kind": {"const": kind}}, "required": ["kind"]});
        json!({"if": condition, "then": schema})
    });

    let kind = table(WORKLOAD.keys)["properties"]["kind"].take();
    json!({
        "type": "object",
        "required": ["kind"],
        "properties": {"kind": kind},
        "allOf": kinds.collect::<Value>(),
    })
}

/// Returns the schema of a `[[fault]]`.
pub(super) fn fault() -> Value {
    let keys = faults::keys();
    let mut schema = configured_table(FAULT.keys, Scope::Broker);
    schema["allOf"] = entries().map(|entry| keys_of_action(entry, keys)).collect();
    schema["anyOf"] = json!([{"required": ["at"]}, {"required": ["when"]}]);
    schema["dependentRequired"] = json!({"after": ["when"], "latest": ["when"]});

    let of_disks: Vec<&str> =
        entries().filter(|entry| entry.is_of_disks()).map(|entry| entry.name).collect();
    let of_servers: Vec<&str> =
        STOPS.iter().copied().filter(|name| !STOPS_OF_CLIENTS.contains(name)).collect();
    let is_other = |entry: &&ActionSyntax| {
        !entry.is_of_admin() && !entry.is_of_disks() && !of_servers.contains(&entry.name)
    };
    let others: Vec<&str> = entries().filter(is_other).map(|entry| entry.name).collect();

    let all = schema["allOf"].as_array_mut().expect("just set");
    for (actions, target) in
        [(json!(of_servers), "server"), (json!(of_disks), "disk"), (json!(others), "target")]
    {
        let condition = json!({"properties": {"do": {"enum": actions}}, "required": ["do"]});
        all.push(json!({"if": condition, "then": {"properties": {"target": named(target)}}}));
    }
    schema
}

/// Returns the rule that an action needs some of `keys`, may have others, and forbids the rest.
fn keys_of_action(entry: &ActionSyntax, keys: &[&str]) -> Value {
    let ActionSyntax { name: action, needed, optional, .. } = entry;
    let is_its_own =
        |key: &&&str| START_KEYS.contains(key) || needed.contains(key) || optional.contains(key);
    let foreign = keys.iter().filter(|key| !is_its_own(key));
    let mut properties: Map<String, Value> =
        foreign.map(|key| ((*key).to_owned(), json!(false))).collect();

    if entry.is_of_admin() {
        let pattern = match action.rsplit('-').next() {
            Some(role @ ("broker" | "controller")) => format!(r"^{role}\([0-9]+\)$"),
            _ => TOPIC_NAME.to_owned(),
        };
        properties.entry("target").or_insert(json!({"pattern": pattern}));
    }

    let then = json!({"required": needed, "properties": properties});
    json!({"if": {"properties": {"do": {"const": action}}, "required": ["do"]}, "then": then})
}

pub(super) fn expect() -> Value {
    let metrics = |is_allowed: fn(&crate::MetricInfo) -> bool| {
        let property = |metric: crate::MetricInfo| {
            (metric.name.to_owned(), described(named("comparison"), metric.description))
        };
        closed(METRICS.iter().copied().filter(is_allowed).map(property).collect())
    };
    json!({
        "type": "object",
        "patternProperties": {
            "^(.*,)? *topic *=.*$": metrics(|metric| metric.is_of_topics()),
            "^(.*,)? *group *=.*$": metrics(|metric| metric.is_of_groups()),
        },
        "additionalProperties": metrics(|_| true),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_of_a_fault_has_a_row_and_every_row_an_action() {
        let sorted =
            |names: Vec<&'static str>| names.into_iter().collect::<std::collections::BTreeSet<_>>();
        assert_eq!(sorted(faults::keys().to_vec()), sorted(FAULT.names()));
    }

    #[test]
    fn every_action_has_its_keys_and_no_others() {
        for ActionSyntax { name: action, needed, optional, .. } in entries() {
            assert!(needed.iter().all(|key| !optional.contains(key)), "{action}");
        }
    }

    #[test]
    fn descriptions_come_from_the_catalogue() {
        let schema = schema();
        let at = |pointer: &str| {
            schema.pointer(pointer).and_then(Value::as_str).unwrap_or("").to_owned()
        };
        assert!(at("/properties/cluster/properties/brokers/description").contains("node ids"));
        assert!(at("/properties/fault/items/properties/for/description").starts_with("how long"));
        let config = "/properties/cluster/properties/config/properties/min.insync.replicas";
        assert!(at(&format!("{config}/description")).contains("must be in sync"));
        assert_eq!(at(&format!("{config}/default")), "1");
    }
}
