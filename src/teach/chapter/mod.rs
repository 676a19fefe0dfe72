//! A chapter is a lesson with a handle. The reader drags the moment of a fault, or the value of a
//! setting, and sees what becomes of the records.
//!
//! Each position of the handle is a whole run. [`Chapter::play`] computes them all, so the page
//! needs no simulator. Each variant leaves a strip, which has a bar of harmed records for each
//! position. Every sentence is checked against every run that shows it.

mod numbers;
pub mod page;
mod play;
#[cfg(test)]
mod tests;

use std::time::Duration;

use faultline_run_report::player::{Row, Texts};
use faultline_scenario::{Scenario, ShippedScenario, When, label_has, parse_duration};
use itertools::Itertools as _;
use toml_edit::{Document, Item, TableLike};

use self::numbers::Claim;
pub use self::play::{Played, PlayedStrip, Position};
use crate::lesson::{
    LessonError, homework_of, lists, optional_texts, reject_unknown_keys, rows_of, shown_partition,
    texts,
};

/// A phone has a few pixels for each of so many bars.
const POSITIONS_MAX: usize = 100;

/// A scenario with a handle, and the texts for its runs.
#[derive(Clone, Debug)]
pub struct Chapter {
    pub scenario: Scenario,
    pub title: Texts,
    /// The shipped homework that follows this chapter.
    pub homework: Option<&'static ShippedScenario>,
    pub handle: Handle,
    /// The text of the scenario, which the values of a setting change.
    text: String,
    /// The partition to show, or a topic with all its partitions.
    partition: String,
    rows: Option<Vec<Row>>,
    /// A name for each fault of the schedule.
    faults: Vec<Texts>,
    strips: Vec<Strip>,
    outcomes: Vec<Outcome>,
}

/// What the reader drags.
#[derive(Clone, Debug)]
pub struct Handle {
    /// The index of the fault at whose start the picture shows the cluster.
    fault: usize,
    pub positions: Positions,
    /// The label of a position, which has `{}` in place of the seconds or of the value.
    name: Texts,
    /// What the bars count.
    pub bars: Texts,
    /// The course shows the strips of earlier chapters with the same series above a chapter's own.
    pub series: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Positions {
    /// The times at which the fault begins, in their order.
    Moments(Vec<Duration>),
    Values {
        setting: String,
        values: Vec<String>,
    },
}

/// A variant, and the texts around its runs.
#[derive(Clone, Debug)]
struct Strip {
    variant: usize,
    name: Texts,
    say: Texts,
    task: Texts,
    /// It replaces the task when the reader has solved that.
    then: Texts,
    price: Option<Texts>,
    /// The text of the button that leads to the next strip.
    next: Option<Texts>,
    expect: Vec<Claim>,
}

/// A sentence about a run. A run shows the first one whose conditions it meets.
#[derive(Clone, Debug)]
struct Outcome {
    conditions: Vec<Claim>,
    expect: Vec<Claim>,
    say: Texts,
}

impl Chapter {
    /// Whether the text of a scenario has a lesson with a handle.
    pub fn is_in(text: &str) -> bool {
        let Ok(document) = Document::parse(text) else { return false };
        document.get("lesson").is_some_and(|lesson| lesson.get("handle").is_some())
    }

    /// Reads the scenario and the tables of its lesson.
    ///
    /// # Errors
    /// Names the table, and what is missing, unknown or wrong in it.
    pub fn parse(name: &str, text: &str) -> Result<Chapter, LessonError> {
        let error = |what: String| LessonError(format!("{name}: {what}"));
        let scenario = faultline_scenario::parse(name, name, text)
            .map_err(|mistakes| error(mistakes.render(false, 100).to_string()))?;
        let document = Document::parse(text).expect("the scenario could be read");
        if document.contains_key("stop") {
            return Err(error("a lesson has a [lesson.handle] or [[stop]]s, not both".to_owned()));
        }

        let lesson = document.get("lesson").and_then(Item::as_table_like);
        let lesson = lesson.ok_or_else(|| error("it has no [lesson]".to_owned()))?;
        let place = |what: String| error(format!("[lesson]: {what}"));
        let keys =
            ["title", "homework", "partition", "rows", "faults", "handle", "strip", "outcome"];
        reject_unknown_keys(lesson, &keys).map_err(place)?;

        let faults = lesson.get("faults").map_or(Ok(Vec::new()), lists).map_err(place)?;
        let scheduled = scenario.variants[0].faults.len();
        if faults.len() != scheduled {
            return Err(place(format!("`faults` names {} of {scheduled} faults", faults.len())));
        }

        let handle = lesson.get("handle").and_then(Item::as_table_like);
        let handle = handle.ok_or_else(|| error("it has no [lesson.handle]".to_owned()))?;
        let handle = parse_handle(handle, &scenario)
            .map_err(|what| error(format!("[lesson.handle]: {what}")))?;

        Ok(Chapter {
            title: texts(lesson, "title").map_err(place)?,
            homework: homework_of(lesson).map_err(place)?,
            partition: shown_partition(lesson, &scenario).map_err(place)?,
            rows: rows_of(lesson).map_err(place)?,
            strips: each_table(lesson, "strip", |table| parse_strip(table, &scenario))
                .map_err(error)?,
            outcomes: each_table(lesson, "outcome", parse_outcome).map_err(error)?,
            text: text.to_owned(),
            faults,
            handle,
            scenario,
        })
    }
}

impl Strip {
    /// The texts that can have numbers.
    fn texts(&self) -> impl Iterator<Item = &Texts> {
        [&self.say, &self.task, &self.then].into_iter().chain(&self.price)
    }
}

impl Positions {
    /// Each position as the page writes it: seconds, or the value.
    pub fn labels(&self) -> Vec<String> {
        match self {
            Positions::Moments(all) => all.iter().map(|at| at.as_secs_f64().to_string()).collect(),
            Positions::Values { values, .. } => values.clone(),
        }
    }
}

/// Reads the tables `[[lesson.NAME]]`, of which there must be one at least.
fn each_table<T>(
    lesson: &dyn TableLike,
    name: &str,
    read: impl Fn(&dyn TableLike) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let tables = lesson.get(name).and_then(Item::as_array_of_tables);
    let tables =
        tables.ok_or_else(|| format!("a lesson with a handle needs a [[lesson.{name}]]"))?;

    let mut all = Vec::new();
    for (number, table) in (1..).zip(tables) {
        all.push(read(table).map_err(|what| format!("[[lesson.{name}]] {number}: {what}"))?);
    }
    Ok(all)
}

fn parse_handle(table: &dyn TableLike, scenario: &Scenario) -> Result<Handle, String> {
    let keys = ["fault", "from", "to", "step", "setting", "values", "name", "bars", "series"];
    reject_unknown_keys(table, &keys)?;

    let faults = &scenario.variants[0].faults;
    let number = table.get("fault").and_then(Item::as_integer);
    let index = number.and_then(|number| usize::try_from(number - 1).ok());
    let Some(fault) = index.filter(|index| *index < faults.len()) else {
        return Err(format!("`fault` must be the number of one of the {} faults", faults.len()));
    };
    if !matches!(faults[fault].when, When::At(_)) || !faults[fault].leeway.start.is_zero() {
        return Err(format!("fault {} needs an `at` with a single time", fault + 1));
    }

    let has_moments = ["from", "to", "step"].iter().any(|key| table.contains_key(key));
    let has_values = ["setting", "values"].iter().any(|key| table.contains_key(key));
    let positions = match (has_moments, has_values) {
        (true, false) => parse_moments(table)?,
        (false, true) => parse_values(table)?,
        _ => {
            return Err("give either `from`, `to` and `step`, or `setting` and `values`".to_owned());
        }
    };
    if !(2..=POSITIONS_MAX).contains(&positions.labels().len()) {
        return Err(format!("a handle has 2 to {POSITIONS_MAX} positions"));
    }

    let series = table.get("series").map(|item| item.as_str().ok_or("`series` must be a name"));
    Ok(Handle {
        fault,
        positions,
        name: texts(table, "name")?,
        bars: texts(table, "bars")?,
        series: series.transpose()?.map(str::to_owned),
    })
}

fn parse_moments(table: &dyn TableLike) -> Result<Positions, String> {
    let time = |key: &str| {
        let text = table.get(key).and_then(Item::as_str);
        let time = parse_duration(text.ok_or(format!("`{key}` must be a time, such as \"2s\""))?)?;
        if time.is_zero() { Err(format!("`{key}` must be more than 0")) } else { Ok(time) }
    };

    let from = time("from")?;
    let to = time("to")?;
    let step = time("step")?;

    let moments = std::iter::successors(Some(from), |at| Some(*at + step));
    Ok(Positions::Moments(moments.take_while(|at| *at <= to).take(POSITIONS_MAX + 1).collect()))
}

fn parse_values(table: &dyn TableLike) -> Result<Positions, String> {
    let setting = table.get("setting").and_then(Item::as_str);
    let setting = setting.ok_or("`setting` must be a name that --set takes")?;
    let values = table.get("values").and_then(Item::as_array).ok_or("`values` must be a list")?;
    Ok(Positions::Values {
        setting: setting.to_owned(),
        values: values.iter().map(numbers::plain).collect(),
    })
}

fn parse_strip(table: &dyn TableLike, scenario: &Scenario) -> Result<Strip, String> {
    let keys = ["variant", "name", "say", "task", "then", "price", "next", "expect"];
    reject_unknown_keys(table, &keys)?;

    let labels = scenario.variants.iter().map(|variant| variant.label()).collect_vec();
    let wanted = table.get("variant").and_then(Item::as_str);
    let is_meant = |label: &String| wanted.is_none_or(|wanted| label_has(label, wanted));
    let Ok(variant) = labels.iter().positions(is_meant).exactly_one() else {
        return Err(format!("`variant` must select one of these: {}", labels.join("; ")));
    };

    Ok(Strip {
        variant,
        name: texts(table, "name")?,
        say: texts(table, "say")?,
        task: texts(table, "task")?,
        then: texts(table, "then")?,
        price: optional_texts(table, "price")?,
        next: optional_texts(table, "next")?,
        expect: Claim::all_in(table, "expect")?,
    })
}

fn parse_outcome(table: &dyn TableLike) -> Result<Outcome, String> {
    reject_unknown_keys(table, &["if", "expect", "say"])?;
    Ok(Outcome {
        conditions: Claim::all_in(table, "if")?,
        expect: Claim::all_in(table, "expect")?,
        say: texts(table, "say")?,
    })
}
