//! The lines of `[expect]` as a type.

use std::time::Duration;

use faultline_scenario::format_duration;
use toml_edit::{DocumentMut, Item, Value};

use crate::{Error, Metric};

/// A limit on one metric of a run, for [`Builder::expect`](crate::Builder::expect).
///
/// ```
/// use std::time::Duration;
/// use faultline_sim::{Expect, Metric};
///
/// Expect::none(Metric::Lost);
/// Expect::at_most(Metric::Reprocessed, 500).group("billing");
/// Expect::shorter_than(Metric::WriteOutage, Duration::from_secs(15)).topic("orders");
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Expect {
    /// The parts of its line's key, such as `topic=orders`.
    scope: Vec<String>,
    metric: Metric,
    /// Such as `<= 500`.
    limit: String,
}

impl Expect {
    fn new(metric: Metric, limit: String) -> Expect {
        Expect { scope: Vec::new(), metric, limit }
    }

    /// The metric must be zero.
    pub fn none(metric: Metric) -> Expect {
        Expect::new(metric, "== 0".to_owned())
    }

    /// A count must not be above this one.
    pub fn at_most(metric: Metric, count: u64) -> Expect {
        Expect::new(metric, format!("<= {count}"))
    }

    /// A count must not be below this one.
    pub fn at_least(metric: Metric, count: u64) -> Expect {
        Expect::new(metric, format!(">= {count}"))
    }

    /// A time must be below this one.
    pub fn shorter_than(metric: Metric, time: Duration) -> Expect {
        Expect::new(metric, format!("< {}", format_duration(time)))
    }

    /// Counts only this topic, in place of the whole run.
    #[must_use]
    pub fn topic(mut self, name: &str) -> Expect {
        self.scope.push(format!("topic={name}"));
        self
    }

    /// Counts only this group, in place of the whole run.
    #[must_use]
    pub fn group(mut self, name: &str) -> Expect {
        self.scope.push(format!("group={name}"));
        self
    }

    /// Adds its line to a scenario file, which may have other expectations already.
    pub(crate) fn add_to(&self, file: &mut DocumentMut) -> Result<(), Error> {
        let key = if self.scope.is_empty() { "*".to_owned() } else { self.scope.join(",") };
        let all = file.entry("expect").or_insert_with(toml_edit::table).as_table_like_mut();
        let empty = Item::Value(Value::InlineTable(Default::default()));
        let line = all.and_then(|all| all.entry(&key).or_insert(empty).as_table_like_mut());
        let line = line.ok_or_else(|| Error("`expect` must be a table of tables".to_owned()))?;

        let name = self.metric.name();
        match line.insert(name, toml_edit::value(&self.limit)) {
            Some(_) => Err(Error(format!("`{name}` has two expectations for \"{key}\": keep one"))),
            None => Ok(()),
        }
    }
}
