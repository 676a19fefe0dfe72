//! The catalogue has one row for each key of the scenario language: its name, form, default,
//! description, and its value in the model. The writer, the JSON Schema and the tables of
//! docs/reference/scenario-reference.md are made from these rows. The reader takes the known keys
//! and the bounds of numbers from them.
//!
//! To add a key, add its row and the line that reads it. The writer writes keys in the order of
//! their rows.

/// Declares a [`Table`]. A row is `"name": form, default, like EXAMPLE => |model| value;` below its
/// description. The value is any [`ToToml`](crate::render::ToToml). A row has none if the model
/// does not keep the key.
macro_rules! keys {
    ($table:ident of $model:ty: $(
        $(#[doc = $description:literal])+
        $name:literal $(for $clients:ident)?: $form:expr, $default:expr $(, like $example:tt)?
        $(=> |$of:ident| $value:expr)?;
    )+) => {
        pub(crate) const $table: Table<$model> = Table {
            keys: &[$(Key {
                name: $name,
                clients: keys!(@first $(Clients::$clients,)? Clients::All,),
                form: $form,
                default: $default,
                example: stringify!($($example)?),
                description: concat!($($description),+).trim_ascii_start(),
            }),+],
            values: &[$(keys!(@first $(|$of| ToToml::to_toml(&$value),)? |_| None,)),+],
        };
    };
    (@first $first:expr, $($other:expr,)?) => { $first };
}

mod cluster;
mod fault;
mod metrics;
mod workload;

pub(crate) use cluster::{CLOCK, CLUSTER, LINK, MIRROR, TOLERATE, TOP, TOPIC};
pub(crate) use fault::FAULT;
pub use metrics::{METRICS, MetricInfo, MetricKind, TARGET_METRICS, USUAL_METRICS, metric_info};
pub(crate) use workload::{Client, WORKLOAD, workload_keys};

/// The keys of one kind of TOML table, and their values in the model `T`.
pub(crate) struct Table<T: 'static> {
    pub keys: &'static [Key],
    /// One function for each key. It returns the value as TOML, or `None` if the model has no
    /// value.
    pub values: &'static [fn(&T) -> Option<String>],
}

impl<T> Table<T> {
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.keys.iter().map(|key| key.name).collect()
    }
}

pub(crate) struct Key {
    pub name: &'static str,
    pub clients: Clients,
    pub form: Form,
    pub default: Absent,
    /// A valid value as TOML, or an empty string.
    pub example: &'static str,
    /// Markdown that fits a cell of a table.
    pub description: &'static str,
}

/// The workloads that may have a key. It is `All` for the keys of other tables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clients {
    All,
    Producers,
    Consumers,
    /// Consumers with a `group`.
    Members,
    /// Applications with a `command`.
    Commands,
}

/// The form of a key's value.
#[derive(Clone, Copy)]
pub(crate) enum Form {
    /// A string whose pattern the schema defines under this name, such as `duration` or `target`.
    Named(&'static str),
    Bool,
    Text,
    /// An integer between these bounds, which are included.
    Integer(i64, i64),
    /// One of these words.
    Words(fn() -> Vec<&'static str>),
    /// A table of Kafka's properties.
    Config,
    /// Any other form, as a JSON Schema.
    Custom(fn() -> serde_json::Value),
}

/// The meaning of a key that a file leaves out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absent {
    Required,
    /// The key has this value, so the writer omits the value.
    Is(&'static str),
    /// The reference shows this text as the default. The writer writes every value that the model
    /// has.
    Means(&'static str),
}

/// This limit catches typing errors: nobody reads the trace of more partitions.
pub(crate) const PARTITIONS_MAX: i64 = 1_000;
const PARTITIONS: Form = Form::Integer(1, PARTITIONS_MAX);
const REPLICATION_FACTOR: Form = Form::Integer(1, i16::MAX as i64);
const BROKERS: Form = Form::Integer(1, 100);
const LOG_DIRS: Form = Form::Integer(1, 16);

const fn at_least(min: i64) -> Form {
    Form::Integer(min, i64::MAX)
}

/// Returns the first row with this name. Integer keys of one name have the same bounds in all
/// tables.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    let tables =
        [TOP.keys, CLUSTER.keys, TOPIC.keys, WORKLOAD.keys, FAULT.keys, LINK.keys, CLOCK.keys];
    tables.into_iter().flatten().find(|key| key.name == name)
}

#[cfg(test)]
mod tests;
