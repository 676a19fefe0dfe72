//! Homework is a scenario whose claims fail, with a `[homework]` table that names the keys that a
//! student may change.
//!
//! An answer is a changed copy of that file. It is not trusted, so it is never run, and never even
//! read as a scenario. [`Homework::mark`] takes the permitted values from it, puts them into the
//! teacher's file, and runs that. `faultline mark` and the playground both call it.

mod keys;

use std::collections::BTreeMap;

use faultline_run_report::player::{LANGUAGES, Texts};
use faultline_run_report::{CheckedRun, Text, Verdict};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, ShippedScenario};
use itertools::Itertools as _;
use serde::Serialize;
use serde_json::json;
use toml_edit::{Document, DocumentMut, Item, Value};

use self::keys::{Keys, Path, plain};
use crate::lesson::{reject_unknown_keys, texts};

macro_rules! shipped {
    ($($name:literal)*) => {
        &[$(ShippedScenario {
            folder: "homework",
            name: $name,
            text: include_str!(concat!("../../../examples/homework/", $name, ".toml")),
        }),*]
    };
}

/// Three exercises for each lecture. They are not among the scenarios, because their claims fail.
pub const SHIPPED: &[ShippedScenario] = shipped!(
    "1a-keep-orders" "1b-two-copies" "1c-keep-selling"
    "2a-slow-follower" "2b-one-parcel" "2c-bill-everyone"
    "3a-slow-disk" "3b-blackout" "3c-long-weekend"
);

/// The tables in which a student may be allowed to change something.
const OPEN_TABLES: [&str; 4] = ["cluster", "topic", "workload", "mirror"];
/// Enough seeds to expose most lucky answers, and few enough for the playground.
const SEEDS: u64 = 5;
const SEEDS_MAX: i64 = 1000;

pub fn shipped(name: &str) -> Option<&'static ShippedScenario> {
    SHIPPED.iter().find(|homework| homework.name == name)
}

/// A mistake in the teacher's file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct HomeworkError(String);

/// The teacher's file.
#[derive(Clone, Debug)]
pub struct Homework {
    pub task: Texts,
    pub choices: Vec<Choice>,
    /// The claims must hold under this many consecutive seeds.
    pub seeds: u64,
    document: DocumentMut,
}

/// A key that a student may change.
#[derive(Clone, Debug)]
pub struct Choice {
    pub name: String,
    path: Path,
    values: Vec<Value>,
}

/// A permitted value of a choice.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Offer {
    /// The value without quotes.
    pub label: String,
    /// The value in TOML.
    pub text: String,
}

/// A piece of an answer's text. To make a choice, replace its piece by an [`Offer`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Part {
    pub text: String,
    /// The name of the choice whose value this is.
    pub choice: Option<String>,
    /// The label of that value, if it is a permitted one.
    pub label: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Mark {
    pub result: Grade,
    /// The student's value of each choice. It is empty if the answer was rejected.
    pub chosen: BTreeMap<String, String>,
    /// Why the answer did not pass.
    pub reason: Option<Text>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, strum::Display)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Grade {
    /// Every claim was checked and holds, in every variant and under every seed.
    Pass,
    /// The answer keeps to the rules, but does not solve the task.
    Fail,
    /// The answer cannot be read, or it changes something that is fixed.
    Rejected,
}

impl Mark {
    pub fn rejected(reason: Text) -> Mark {
        Mark { result: Grade::Rejected, chosen: BTreeMap::new(), reason: Some(reason) }
    }
}

impl Homework {
    /// Reads a teacher's file. Returns `None` for a scenario without `[homework]`.
    ///
    /// # Errors
    /// Says what is wrong, and where.
    pub fn parse(file: &str, text: &str) -> Result<Option<Homework>, HomeworkError> {
        let scenario = faultline_scenario::parse("homework", file, text)
            .map_err(|mistakes| HomeworkError(mistakes.render(false, 100)))?;
        let document: DocumentMut = text.parse().expect("the scenario could be read");
        let Some(table) = document.get("homework") else { return Ok(None) };

        let in_table = |what| HomeworkError(format!("{file}: [homework]: {what}"));
        check_markable(&scenario).map_err(in_table)?;
        Homework::read(&document, table).map(Some).map_err(in_table)
    }

    fn read(document: &DocumentMut, table: &Item) -> Result<Homework, String> {
        let table = table.as_table_like().ok_or("it must be a table")?;
        reject_unknown_keys(table, &["task", "seeds", "may-change"])?;

        let task = match table.get("task").and_then(Item::as_str) {
            Some(task) => LANGUAGES.map(|language| (language, task.to_owned())).into(),
            None => texts(table, "task")?,
        };
        let seeds = match table.get("seeds").map(Item::as_integer) {
            None => SEEDS,
            Some(Some(seeds @ 1..=SEEDS_MAX)) => seeds.unsigned_abs(),
            Some(_) => return Err(format!("`seeds` must be a number from 1 to {SEEDS_MAX}")),
        };

        let open =
            table.get("may-change").and_then(Item::as_table_like).filter(|open| !open.is_empty());
        let open = open.ok_or(
            "[homework.may-change] needs a key with its values, such as acks = [\"1\", \"all\"]",
        )?;
        let keys = keys::of(document);
        if keys.keys().any(|path| path.is_named("properties")) {
            return Err(
                "students get only this file, so write the settings of `properties` into it"
                    .to_owned(),
            );
        }

        let choices =
            open.iter().map(|(name, values)| Choice::read(name, values, &keys)).try_collect()?;
        let homework = Homework { task, choices, seeds, document: document.clone() };
        homework.check_values()?;
        Ok(homework)
    }

    /// Each permitted value must be valid, alone or with a change of one other choice. Otherwise a
    /// student would fail for a mistake of the teacher.
    fn check_values(&self) -> Result<(), String> {
        let all = || {
            self.choices
                .iter()
                .flat_map(|choice| choice.values.iter().map(move |value| (choice, value)))
        };
        let read = |changes: [(&Choice, &Value); 2]| {
            let mut document = self.document.clone();
            for (choice, value) in changes {
                choice
                    .path
                    .set(&mut document, value.clone())
                    .ok_or("quote the whole name of its key")?;
            }
            scenario_of(&document.to_string())
        };

        for own @ (choice, value) in all() {
            if let Err(why) = read([own, own])
                && all().all(|other| read([other, own]).is_err())
            {
                return Err(format!("`{}` cannot be {}: {why}", choice.name, plain(value)));
            }
        }
        Ok(())
    }

    /// Marks the text of a student's file.
    pub fn mark(&self, answer: &str) -> Mark {
        let values = match self.values_in(answer) {
            Ok(values) => values,
            Err(reason) => return Mark::rejected(reason),
        };

        let mut document = self.document.clone();
        let mut chosen = BTreeMap::new();
        for (choice, value) in self.choices.iter().zip(values) {
            choice
                .path
                .set(&mut document, value.clone())
                .expect("the path was found in this document");
            chosen.insert(choice.name.clone(), plain(value));
        }

        let reason = self.check_claims(&document.to_string()).err();
        Mark { result: if reason.is_none() { Grade::Pass } else { Grade::Fail }, chosen, reason }
    }

    /// Cuts an answer before and after the value of each choice. A text that is not TOML stays
    /// whole.
    pub fn parts(&self, answer: &str) -> Vec<Part> {
        let fixed = |text: &str| Part { text: text.to_owned(), choice: None, label: None };
        let Ok(document) = Document::parse(answer) else { return vec![fixed(answer)] };

        let mut spans = BTreeMap::new();
        for choice in &self.choices {
            if let Some(span) = choice.path.span(&document) {
                spans.insert(span.start, (span, choice));
            }
        }

        let given = keys::of(&document.into_mut());
        let mut parts = Vec::new();
        let mut end = 0;
        for (span, choice) in spans.into_values() {
            parts.push(fixed(&answer[end..span.start]));
            end = span.end;
            parts.push(Part {
                text: answer[span].to_owned(),
                choice: Some(choice.name.clone()),
                label: given.get(&choice.path).and_then(|value| choice.find(value)).map(plain),
            });
        }
        parts.push(fixed(&answer[end..]));
        parts
    }

    /// The value of each choice, if the answer changes nothing else. Its own `[homework]` and
    /// `seed` are ignored, so a student may watch the seed on which an answer fails.
    fn values_in(&self, answer: &str) -> Result<Vec<&Value>, Text> {
        let document = Document::parse(answer).map_err(|error| {
            let before = answer.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            let fields = json!({ "line": line, "message": error.message().trim_end() });
            Text::say("mark-not-toml", fields)
        })?;

        let set = keys::of(&self.document);
        let given = keys::of(&document.into_mut());
        let is_open = |path: &Path| {
            path.is_in("homework")
                || path.is_in("seed")
                || self.choices.iter().any(|choice| choice.path == *path)
        };
        for path in set.keys().chain(given.keys()).filter(|path| !is_open(path)) {
            let key = path.to_string();
            match (set.get(path), given.get(path)) {
                (None, _) => return Err(Text::say("mark-added", json!({ "key": key }))),
                (_, None) => return Err(Text::say("mark-removed", json!({ "key": key }))),
                (Some(set), Some(given)) if !path.is_same(set, given) => {
                    return Err(Text::say("mark-changed", json!({ "key": key, "value": set })));
                }
                (Some(_), Some(_)) => {}
            }
        }

        let values = self.choices.iter().map(|choice| {
            let value = given.get(&choice.path).and_then(|value| choice.find(value));
            value.ok_or_else(|| {
                let fields = json!({ "key": choice.name, "values": choice.values().join(", ") });
                Text::say("mark-not-offered", fields)
            })
        });
        values.collect()
    }

    fn check_claims(&self, text: &str) -> Result<(), Text> {
        let scenario = scenario_of(text).map_err(Text::verbatim)?;
        check_markable(&scenario).map_err(Text::verbatim)?;
        let seeds = (0..self.seeds).map(|next| scenario.seed.wrapping_add(next));
        let mut runs = seeds.cartesian_product(0..scenario.variants.len());
        runs.try_for_each(|(seed, variant)| check_run(&scenario, variant, seed))
    }
}

fn scenario_of(text: &str) -> Result<Scenario, String> {
    faultline_scenario::parse("homework", "", text).map_err(|mistakes| {
        mistakes.diagnostics.iter().map(|mistake| &mistake.message).join(", and ")
    })
}

fn check_markable(scenario: &Scenario) -> Result<(), String> {
    if scenario.has_commands() {
        return Err("homework cannot start a `command`".to_owned());
    }
    if scenario.variants.iter().all(|variant| !variant.expect.is_empty()) {
        Ok(())
    } else {
        Err("every variant needs an expectation in [expect]".to_owned())
    }
}

fn check_run(scenario: &Scenario, variant: usize, seed: u64) -> Result<(), Text> {
    let report = CheckedRun::with_metrics(
        scenario,
        variant,
        &run_one(scenario, variant, seed, RunOptions::default()),
    );
    if report.conclusion.verdict == Verdict::AsExpected {
        return Ok(());
    }

    let problems = Text::joined(&report.conclusion.problems, "comma-and");
    let label = if scenario.variants.len() > 1 { Some(&report.label) } else { None };
    Err(Text::new(|language| {
        let problems = problems.get(language);
        let fields = json!({ "variant": label, "seed": seed.to_string(), "problems": problems });
        language.say("mark-failed", fields)
    }))
}

impl Choice {
    fn read(name: &str, values: &Item, keys: &Keys) -> Result<Choice, String> {
        let values = values.as_array().filter(|values| values.len() > 1);
        let values = values.ok_or_else(|| {
            format!("`{name}` needs a list of two or more values; quote a key that has dots")
        })?;

        let is_open = |path: &Path| OPEN_TABLES.iter().any(|table| path.is_in(table));
        let paths: Vec<&Path> =
            keys.keys().filter(|path| is_open(path) && path.is_named(name)).collect();
        let path = match paths[..] {
            [path] => path,
            [] => {
                return Err(format!(
                    "`{name}` needs a first value in one of the tables {}",
                    OPEN_TABLES.join(", ")
                ));
            }
            _ => {
                return Err(format!(
                    "`{name}` is ambiguous: write \"{}\"",
                    paths.iter().join("\" or \"")
                ));
            }
        };

        let choice = Choice {
            name: name.to_owned(),
            path: path.clone(),
            values: values.iter().cloned().collect(),
        };
        match choice.find(&keys[path]) {
            Some(_) => Ok(choice),
            None => Err(format!("the list of `{name}` lacks its first value, {}", keys[path])),
        }
    }

    /// The permitted values, without quotes.
    pub fn values(&self) -> Vec<String> {
        self.values.iter().map(plain).collect()
    }

    pub fn offers(&self) -> Vec<Offer> {
        let offer = |value: &Value| Offer {
            label: plain(value),
            text: value.clone().decorated("", "").to_string(),
        };
        self.values.iter().map(offer).collect()
    }

    fn find(&self, value: &str) -> Option<&Value> {
        self.values.iter().find(|permitted| self.path.is_same(&plain(permitted), value))
    }
}
