//! The types of configuration values, and their conversion from and to text (`ConfigDef.Type`).

use std::fmt;
use std::time::Duration;

use faultline_log::Ratio;

use crate::ThrottledReplicas;

/// The values that a key accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Int {
        min: i64,
        max: i64,
    },
    Bool,
    /// A number of milliseconds.
    Millis {
        min: i64,
        max: i64,
    },
    /// A number of seconds, at least `min`.
    Seconds {
        min: i64,
    },
    /// A decimal number from 0 to 1.
    Ratio,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// One of these words, in any case (`ConfigDef.CaseInsensitiveValidString`).
    ChoiceInAnyCase(&'static [&'static str]),
    /// Any text. An empty text means that the key is unset.
    Text,
    /// See [`ThrottledReplicas`].
    Replicas,
}

/// The largest duration of the type LONG, about 68 years. Kafka accepts any, but no simulation
/// lasts that long.
pub(super) const DURATION_MAX_MS: i64 = i32::MAX as i64 * 1_000;

/// Reads a value of the type BOOLEAN, in any case and with blanks around it
/// (`ConfigDef.parseType`).
pub fn boolean(text: &str) -> Option<bool> {
    text.trim().to_ascii_lowercase().parse().ok()
}

impl Kind {
    /// The same choice, in any case.
    pub(super) const fn in_any_case(self) -> Kind {
        let Kind::Choice(words) = self else { panic!("only words have a case") };
        Kind::ChoiceInAnyCase(words)
    }

    /// Reads a value without blanks around it, as `ConfigDef.parseType` does.
    pub(super) fn parse(self, text: &str) -> Option<Setting> {
        let whole =
            |min: i64, max: i64| text.parse::<i64>().ok().filter(|n| (min..=max).contains(n));
        match self {
            Kind::Int { min, max } => whole(min, max).map(Setting::Int),
            Kind::Bool => boolean(text).map(Setting::Bool),
            Kind::Millis { min, max } => {
                whole(min, max).map(|n| Setting::Span(Duration::from_millis(n as u64)))
            }
            Kind::Seconds { min } => whole(min, DURATION_MAX_MS / 1_000)
                .map(|n| Setting::Span(Duration::from_secs(n as u64))),
            Kind::Ratio => Ratio::parse(text).map(Setting::Ratio),
            Kind::Choice(words) => {
                // A word with commas is a value of the type LIST, whose items may have blanks.
                let is_same = |word: &str| word.split(',').eq(text.split(',').map(str::trim));
                words.iter().copied().find(|word| is_same(word)).map(Setting::Word)
            }
            Kind::ChoiceInAnyCase(words) => Kind::Choice(words).parse(&text.to_ascii_lowercase()),
            Kind::Text => Some(Setting::Text(text.to_owned())),
            Kind::Replicas => {
                ThrottledReplicas::parse(text).map(|replicas| Setting::Text(replicas.to_string()))
            }
        }
    }

    pub(super) fn print(self, setting: Setting) -> String {
        match (setting, self) {
            (Setting::Int(n), _) => n.to_string(),
            (Setting::Bool(b), _) => b.to_string(),
            (Setting::Span(span), Kind::Seconds { .. }) => span.as_secs().to_string(),
            (Setting::Span(span), _) => span.as_millis().to_string(),
            (Setting::Ratio(ratio), _) => ratio.to_string(),
            (Setting::Word(word), _) => word.to_owned(),
            (Setting::Text(text), _) => text,
        }
    }
}

impl fmt::Display for Kind {
    /// Completes "it must be …".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const INT_MAX: i64 = i32::MAX as i64;
        match self {
            Kind::Int { min, max: i64::MAX | INT_MAX } => write!(f, "an integer, at least {min}"),
            Kind::Int { min, max } => write!(f, "an integer from {min} to {max}"),
            Kind::Bool => f.write_str("true or false"),
            Kind::Millis { min, max: DURATION_MAX_MS } => {
                write!(f, "a whole number of milliseconds, at least {min}")
            }
            Kind::Millis { min, max } => {
                write!(f, "a whole number of milliseconds from {min} to {max}")
            }
            Kind::Seconds { min } => write!(f, "a whole number of seconds, at least {min}"),
            Kind::Ratio => f.write_str("a decimal number from 0 to 1"),
            Kind::Choice(words) | Kind::ChoiceInAnyCase(words) => {
                let (last, rest) = words.split_last().expect("a choice has words");
                let rest: Vec<_> = rest.iter().map(|word| format!("\"{word}\"")).collect();
                write!(f, "{} or \"{last}\"", rest.join(", "))
            }
            Kind::Text => f.write_str("a text"),
            Kind::Replicas => f.write_str("*, or PARTITION:BROKER with commas between"),
        }
    }
}

/// A parsed value on its way between text and field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    Int(i64),
    Bool(bool),
    Span(Duration),
    Ratio(Ratio),
    Word(&'static str),
    Text(String),
}
