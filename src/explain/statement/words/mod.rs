//! The words of statements, in every language. The table is in `words/*.ftl`, in the syntax of
//! Project Fluent.
//!
//! The message of a statement has the name of its kind. Its arguments are the statement's
//! serialized fields, and the `machine` and the time (`at`) of its anchor. So a message cannot say
//! anything else about the run.

mod text;

use std::sync::LazyLock;

use faultline_protocol::defect::{Defect, Release};
use fluent_bundle::concurrent::FluentBundle;
use fluent_bundle::{FluentArgs, FluentResource, FluentValue};
use serde_json::{Value as Json, json};

pub use self::text::Text;
use crate::{Fact, Mode, Statement};

/// The fields that are measured lengths of time. A moment keeps its milliseconds, so that it can be
/// found in a trace.
const LENGTHS: [&str; 3] = ["total_ms", "idle_ms", "needs_ms"];

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Language {
    #[default]
    English,
    Chinese,
}

impl Language {
    pub const ALL: [Language; 2] = [Language::English, Language::Chinese];

    pub fn code(self) -> &'static str {
        self.choose("en", "zh")
    }

    /// The language of a code or a locale, such as `zh_CN.UTF-8`. It is English unless the table
    /// has the language.
    pub fn of_locale(locale: &str) -> Language {
        Language::ALL
            .into_iter()
            .find(|language| locale.starts_with(language.code()))
            .unwrap_or_default()
    }

    /// The statement as a sentence with its time.
    pub fn sentence(self, statement: &Statement) -> String {
        let at = statement
            .anchor
            .map(|anchor| self.say("at", json!({ "ns": anchor.ns, "ms": anchor.ns / 1_000_000 })));
        self.worded(&statement.fact, statement.anchor.map(|anchor| anchor.machine.as_str()), at)
    }

    /// The statement as a sentence for a timeline, where the time has its own column.
    pub fn entry(self, statement: &Statement) -> String {
        match &statement.fact {
            fact @ Fact::Polled { .. } => self.say("polled-entry", json!(fact)),
            fact => self.worded(fact, statement.anchor.map(|anchor| anchor.machine.as_str()), None),
        }
    }

    /// The statement as a line of "What happened", without its time and its full stop.
    pub fn line(self, statement: &Statement) -> String {
        let short = format!("line-{}", <&str>::from(&statement.fact));
        let sentence = if self.bundle().has_message(&short) {
            let mut fields = json!(statement.fact);
            fields["machine"] = json!(statement.anchor.map(|anchor| anchor.machine));
            fields["at"] = json!("");
            capitalized(self.say(&short, fields))
        } else {
            self.entry(statement)
        };

        let mut line = sentence.trim_end_matches(['.', '。']).to_owned();
        if matches!(statement.fact, Fact::Fault { .. })
            && let Some(initial) = line.get_mut(..1)
        {
            initial.make_ascii_uppercase();
        }
        line
    }

    /// The wait that the timer of a statement has ended, as a clause.
    pub fn wait_of_timer(self, timer: &Statement) -> String {
        let mut fields = json!(timer.fact);
        fields["machine"] = json!(timer.anchor.map(|anchor| anchor.machine));
        self.say("wait-of-timer", fields)
    }

    /// A length of time with the precision that a person would use: `31 ms`, `9.6 s`, `120 s`.
    pub fn duration(self, ms: u64) -> String {
        match ms {
            0 => format!("0 {}", self.choose("s", "秒")),
            1..1_000 => format!("{ms} {}", self.choose("ms", "毫秒")),
            1_000..99_950 => self.seconds((ms + 50) / 100 * 100),
            _ => format!("{} {}", ms.saturating_add(500) / 1_000, self.choose("s", "秒")),
        }
    }

    /// A length of time with all of its digits: `31 ms`, `15 s`, `15.004 s`.
    pub fn exact_duration(self, ms: u64) -> String {
        if ms < 1_000 { self.duration(ms) } else { self.seconds(ms).replace(".0 ", " ") }
    }

    /// The statement as a note on its machine's lane in a diagram.
    pub fn note(self, statement: &Statement) -> String {
        let short = format!("note-{}", <&str>::from(&statement.fact));
        if self.bundle().has_message(&short) {
            self.say(&short, json!(statement.fact))
        } else {
            self.entry(statement)
        }
    }

    /// As [`Language::say`], for a text that stands alone.
    pub fn capitalized(self, message: &str, fields: Json) -> String {
        let mut text = self.say(message, fields);
        if self == Language::English
            && let Some(initial) = text.get_mut(..1)
        {
            initial.make_ascii_uppercase();
        }
        text
    }

    /// The name of a machine above its lane. It has no article: "Controller", "MirrorMaker".
    pub fn machine_title(self, name: &str) -> String {
        capitalized(self.machine(name)).replace("The c", "C").replace("The mirror", "MirrorMaker")
    }

    /// A fact without an anchor as a sentence.
    pub fn fact(self, fact: &Fact) -> String {
        self.worded(fact, None, None)
    }

    /// Joins sentences to a paragraph.
    pub fn paragraph(self, sentences: impl IntoIterator<Item = String>) -> String {
        Vec::from_iter(sentences).join(self.choose(" ", ""))
    }

    /// Formats a message with the fields of an object. An unknown message or field appears in
    /// braces.
    pub fn say(self, message: &str, fields: Json) -> String {
        let Some(pattern) = self.bundle().get_message(message).and_then(|message| message.value())
        else {
            return format!("{{{message}}}");
        };

        let mut errors = Vec::new();
        let arguments = self.arguments(&fields);
        let text = self.bundle().format_pattern(pattern, Some(&arguments), &mut errors);
        debug_assert!(errors.is_empty(), "{message}: {errors:?}");
        text.replace('\n', self.choose(" ", ""))
    }

    /// A message without fields.
    pub fn plain(self, message: &str) -> String {
        self.say(message, Json::Null)
    }

    /// As [`Language::listed`], for a name that the list must have. Another one appears in braces.
    pub fn label(self, list: &str, name: &str) -> String {
        self.listed(list, name).unwrap_or_else(|| format!("{{{list}.{name}}}"))
    }

    /// Words an error, given in the form that identifies it in a trace. Kafka's errors stay.
    pub fn error(self, saved: &str) -> String {
        let name = saved.replace("()", "").replace(' ', "-");
        self.listed("own-errors", &name).unwrap_or_else(|| saved.to_owned())
    }

    /// The name of a failure mode for people.
    pub fn mode_name(self, mode: Mode) -> String {
        self.say(&format!("mode-{}", mode.name()), Json::Null)
    }

    /// The sentences on what should have protected a record from this mode, and why it did not.
    pub fn mode_rule(self, mode: Mode) -> String {
        self.listed(&format!("mode-{}", mode.name()), "rule").expect("every mode has a rule")
    }

    /// The same for one explanation. Of several alternatives, it has only the one that the
    /// `statements` show.
    pub fn recorded_rule(self, mode: Mode, statements: &[Statement]) -> String {
        let rule = self.listed(&format!("mode-{}", mode.name()), mode.rule_for(statements));
        rule.expect("every alternative has words")
    }

    /// The rule for a wait that the end of a fault has released, if the mode has its own.
    pub fn rule_of_fault(self, mode: Mode) -> Option<String> {
        self.listed(&format!("mode-{}", mode.name()), "of-fault")
    }

    /// General advice against a mode. A defect that real Kafka has not shown has none.
    pub fn mode_fix(self, mode: Mode) -> Option<String> {
        self.listed(&format!("mode-{}", mode.name()), "fix")
    }

    /// Says how a mode occurred in one explanation. The slots are the fields of its `statements`,
    /// of which the first of each kind counts, and those of `place`. Of several texts, this takes
    /// the first that has all its slots.
    pub fn mode_seen(
        self,
        mode: Mode,
        statements: &[Statement],
        mut place: Json,
    ) -> Option<String> {
        let message = self.bundle().get_message(&format!("mode-{}", mode.name()))?;

        // The cause of a stage's output can be in its input, where the record has another offset.
        for statement in statements {
            if let Fact::Placed { partition, .. } = statement.fact
                && place["partition"] != *partition
            {
                place = json!({ "partition": partition });
            }
        }

        // Going backwards lets the first statement of each kind overwrite the later ones.
        let mut settings = Vec::new();
        for statement in statements.iter().rev() {
            let mut fields = json!(statement.fact);
            fields["machine"] = json!(statement.anchor.map(|anchor| anchor.machine));
            for (name, value) in fields.as_object()?.iter().filter(|(_, it)| !it.is_null()) {
                place[format!("{}-{name}", <&str>::from(&statement.fact))] = value.clone();
            }
            if statement.role == crate::Role::Cause
                && let Fact::Setting { text, .. } = &statement.fact
            {
                settings.insert(0, text);
            }
        }
        if !settings.is_empty() {
            place["settings"] = json!(settings);
        }

        let arguments = self.arguments(&place);
        let mut texts = message.attributes().filter(|attribute| attribute.id().starts_with("seen"));
        texts.find_map(|attribute| {
            let mut errors = Vec::new();
            let text =
                self.bundle().format_pattern(attribute.value(), Some(&arguments), &mut errors);
            if !errors.is_empty() {
                return None;
            }
            Some(capitalized(text.replace('\n', self.choose(" ", ""))))
        })
    }

    /// Turns the fields of an object into the arguments of a message. A list also gives its length
    /// as `NAME_count`. Plain numbers stay numbers, so that a message can choose a plural.
    fn arguments(self, fields: &Json) -> FluentArgs<'_> {
        let mut arguments = FluentArgs::new();
        for (name, value) in fields.as_object().into_iter().flatten() {
            if let Json::Array(items) = value {
                arguments.set(format!("{name}_count"), items.len());
            }
            if !name.ends_with("_ms")
                && let Some(number) = value.as_f64()
            {
                arguments.set(name, number);
            } else {
                // A slot of a mode has the kind of its statement before the name of its field.
                let field = name.rsplit('-').next().unwrap_or(name);
                arguments.set(name, self.field(field, value));
            }
        }
        arguments
    }

    /// The entry with this name in one of the table's lists, such as `caveats`.
    pub fn listed(self, list: &str, name: &str) -> Option<String> {
        let pattern = self.bundle().get_message(list)?.get_attribute(name)?.value();
        let text = self.bundle().format_pattern(pattern, None, &mut Vec::new());
        Some(text.replace('\n', self.choose(" ", "")))
    }

    /// The sentence of a fact, with the machine and the time of its anchor.
    fn worded(self, fact: &Fact, machine: Option<&str>, at: Option<String>) -> String {
        // The evidence of a check exists only in English, so a translation quotes it.
        if let Fact::CheckFailed { check, detail, .. } = fact
            && let Some(demand) = self.listed("demands", check)
        {
            let fields = json!({ "check": check, "demand": demand, "detail": quoted(detail) });
            return self.say("demand-not-met", fields);
        }

        let mut fields = json!(fact);
        if let Fact::Needed { factors, does: Some(_), .. } = fact
            && let Some(name) = factors.first().and_then(|factor| factor.name.as_deref())
            && let Some(does) = self.listed("defect-sentences", name)
        {
            fields["does"] = json!(does);
            fields["release"] = json!(self.releases_with(name));
        }

        fields["machine"] = json!(machine);
        fields["at"] = json!(at.unwrap_or_default());
        capitalized(self.say(fact.into(), fields))
    }

    /// The range of the known releases of Kafka that have a defect.
    fn releases_with(self, defect: &str) -> Option<String> {
        let releases = Defect::named(defect)?.releases();
        let mut known = Release::ALL.into_iter().filter(|release| releases.contain(*release));
        let first = known.next()?.to_string();
        let last = known.next_back().map(|release| release.to_string());
        Some(self.say("defect-releases", json!({ "first": first, "last": last })))
    }

    /// The text of a field. Its name says whether it is a time, a machine, or an entry of a list in
    /// the table.
    fn field(self, name: &str, value: &Json) -> String {
        match value {
            Json::Number(number) if LENGTHS.contains(&name) => {
                self.duration(number.as_u64().unwrap_or(0))
            }
            Json::Number(number) if name.ends_with("_ms") => {
                self.seconds(number.as_u64().unwrap_or(0))
            }
            Json::String(text)
                if matches!(name, "machine" | "machines" | "from" | "to" | "about") =>
            {
                self.machine(text)
            }
            Json::String(text) if name == "error" => self.error(text),
            Json::String(text) => self.listed(name, text).unwrap_or_else(|| text.clone()),
            Json::Object(_) => self.say(name, value.clone()),
            Json::Array(items) => {
                let items = Vec::from_iter(items.iter().map(|item| self.field(name, item)));
                match (name, &items[..]) {
                    ("isr" | "replicas", _) => format!("[{}]", items.join(", ")),
                    (_, [] | [_]) => self.paragraph(items),
                    (_, [all @ .., last]) => {
                        all.join(self.choose(", ", "、")) + self.choose(" and ", "、") + last
                    }
                }
            }
            Json::Null | Json::Bool(_) | Json::Number(_) => value.to_string(),
        }
    }

    /// The name of a machine within a sentence, such as "broker 1".
    fn machine(self, name: &str) -> String {
        match name.split_once('-').filter(|(_, id)| id.parse::<u32>().is_ok()) {
            Some(("broker", id)) => format!("{} {id}", self.choose("broker", "Broker")),
            Some(("controller", id)) => format!("{} {id}", self.choose("controller", "Controller")),
            _ if name == "controller" => self.choose("the controller", "Controller").to_owned(),
            _ if name == "mirror" => self.choose("the mirror", "MirrorMaker").to_owned(),
            _ => name.to_owned(),
        }
    }

    /// `2.0 s`, `1.564 s`
    fn seconds(self, ms: u64) -> String {
        let fraction = format!("{:03}", ms % 1000);
        format!("{}.{:0<1} {}", ms / 1000, fraction.trim_end_matches('0'), self.choose("s", "秒"))
    }

    fn choose<T>(self, english: T, chinese: T) -> T {
        match self {
            Language::English => english,
            Language::Chinese => chinese,
        }
    }

    fn table(self) -> &'static str {
        // A browser has no `assess` and no comparisons, so it need not load their words.
        if cfg!(target_family = "wasm") {
            return self.choose(
                concat!(
                    include_str!("en.ftl"),
                    include_str!("en-modes.ftl"),
                    include_str!("en-report.ftl"),
                    include_str!("en-diagram.ftl")
                ),
                concat!(
                    include_str!("zh.ftl"),
                    include_str!("zh-modes.ftl"),
                    include_str!("zh-report.ftl"),
                    include_str!("zh-diagram.ftl")
                ),
            );
        }

        self.choose(
            concat!(
                include_str!("en.ftl"),
                include_str!("en-modes.ftl"),
                include_str!("en-report.ftl"),
                include_str!("en-diagram.ftl"),
                include_str!("en-compare.ftl"),
                include_str!("en-assess.ftl")
            ),
            concat!(
                include_str!("zh.ftl"),
                include_str!("zh-modes.ftl"),
                include_str!("zh-report.ftl"),
                include_str!("zh-diagram.ftl"),
                include_str!("zh-compare.ftl"),
                include_str!("zh-assess.ftl")
            ),
        )
    }

    fn bundle(self) -> &'static FluentBundle<FluentResource> {
        static ENGLISH: LazyLock<FluentBundle<FluentResource>> =
            LazyLock::new(|| Language::English.load());
        static CHINESE: LazyLock<FluentBundle<FluentResource>> =
            LazyLock::new(|| Language::Chinese.load());
        LazyLock::force(self.choose(&ENGLISH, &CHINESE))
    }

    fn load(self) -> FluentBundle<FluentResource> {
        let mut bundle = FluentBundle::new_concurrent(vec![
            self.code().parse().expect("it is a language's code"),
        ]);
        // The marks for text that runs from right to left would show in a terminal.
        bundle.set_use_isolating(false);

        for source in [self.table(), self.choose("", include_str!("zh-catalogue.ftl"))] {
            let table = FluentResource::try_new(source.to_owned()).map_err(|(_, errors)| errors);
            bundle
                .add_resource(table.expect("the table is valid"))
                .expect("each message has its own name");
        }

        let added = bundle.add_function("GROUPED", |values, _| match values {
            [FluentValue::Number(amount)] => number(amount.value as u64).into(),
            _ => FluentValue::Error,
        });
        added.expect("no message has this name");

        let added = bundle.add_function("SECONDS", move |values, _| match values {
            [FluentValue::Number(ms)] => self.seconds(ms.value as u64).into(),
            _ => FluentValue::Error,
        });
        added.expect("no message has this name");

        let added = bundle.add_function("DURATION", move |values, _| match values {
            [FluentValue::Number(ms)] => self.duration(ms.value as u64).into(),
            _ => FluentValue::Error,
        });
        added.expect("no message has this name");
        bundle
    }
}

/// Capitalizes a sentence that begins with one of our own words. The name of a client keeps its
/// spelling.
pub fn capitalized(mut text: String) -> String {
    if ["broker ", "controller ", "the ", "fault "].iter().any(|word| text.starts_with(word)) {
        text[..1].make_ascii_uppercase();
    }
    text
}

/// Marks a text that a translation leaves as it is. Quotations cannot be nested.
pub fn quoted(original: &str) -> String {
    format!("`{}`", original.replace('`', "'"))
}

/// `a, b and c`
pub fn list(names: &[String]) -> String {
    match names {
        [] => "nobody".to_owned(),
        [one] => one.clone(),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

/// `1 record`, `2 records`
pub fn count(n: u64, noun: &str) -> String {
    if n == 1 { format!("1 {noun}") } else { format!("{n} {noun}s") }
}

/// `12,500`
pub fn number(value: u64) -> String {
    match value {
        ..1_000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1_000), value % 1_000),
    }
}

/// `1 record`, `12,500 records`
pub fn counted(value: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(value), if value == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests;
