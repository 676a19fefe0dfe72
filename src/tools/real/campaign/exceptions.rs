//! Reads the logs of Kafka's servers for uncaught exceptions and fatal faults.
//!
//! Kafka logs many exceptions that it expects, such as those of a closed connection. So an entry
//! counts only if it has the words of a handler of last resort, or shows a programming error.

use std::sync::LazyLock;

use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;
use regex::Regex;

/// A line of a log, with its simulated time.
pub type Line = (Time, String);

/// An entry can quote a whole request.
const DETAIL_CHARS_MAX: usize = 300;

static ENTRY: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"\] (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) |^Exception in thread"));
static ERROR: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"\] (ERROR|FATAL) |^Exception in thread"));
/// The words of the JVM, `KafkaThread`, `KafkaScheduler`, `ShutdownableThread`, `FaultHandler`,
/// `KafkaApis` and the coordinators.
static LAST_RESORT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        "(?i)^Exception in thread|uncaught|\\bfatal\\b|Error due to|Encountered .*fault:\
         |Unexpected error handling|hit an unexpected exception",
    )
});
static PROGRAMMING_ERROR: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        "^(NullPointer|IllegalState|IllegalArgument|NoSuchElement|ClassCast|Arithmetic\
         |ConcurrentModification|\\w*IndexOutOfBounds)Exception|Error$",
    )
});
static THROWN: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r#"^(?:Caused by: |Exception in thread ".*" )?(?:\w+\.)+([\w$]*(?:Exception|Error))\b"#)
});
/// The class and the method of a frame in Kafka's code, without the number of a closure.
static FRAME: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"^\s+at (?:org\.apache\.)?kafka\.(?:\w+\.)*([\w$]+)\.(?:lambda\$|\$anonfun\$)?([\w<>]+)",
    )
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// An entry that Kafka should never have to log.
pub struct Exception {
    pub at: Time,
    /// It is the same on every server and in every run.
    pub cause: String,
    pub detail: String,
}

/// The earliest entry of each cause.
pub fn first_of_each<'a>(logs: impl IntoIterator<Item = (Name, &'a [Line])>) -> Vec<Exception> {
    let mut found = Vec::new();
    for (machine, lines) in logs {
        for entry in lines.chunk_by(|_, (_, next)| !ENTRY.is_match(next)) {
            let Some(cause) = cause_of(entry) else { continue };
            let (at, head) = &entry[0];
            let detail = format!("{machine} logged: {head:.DETAIL_CHARS_MAX$}");
            found.push(Exception { at: *at, cause, detail });
        }
    }

    found.sort_by_key(|exception| (exception.cause.clone(), exception.at));
    found.into_iter().dedup_by(|a, b| a.cause == b.cause).collect()
}

/// Returns `None` for an entry that raises no alarm.
fn cause_of(entry: &[Line]) -> Option<String> {
    let (_, head) = &entry[0];
    let level = ERROR.find(head)?;

    // The last exception of a stack trace has caused the others.
    let mut thrown = None;
    let mut place = None;
    let mut has_error_code = false;
    for (_, line) in entry {
        if let Some(class) = THROWN.captures(line) {
            thrown = Some(class[1].to_owned());
            place = None;
            has_error_code = class[0].contains("org.apache.kafka.common.errors.")
                && &class[1] != "UnknownServerException";
        } else if let Some(frame) = FRAME.captures(line) {
            place.get_or_insert(format!("{}.{}", &frame[1], &frame[2]));
        }
    }

    // `ControllerApis` also calls it unexpected when it rejects a request with an ordinary error.
    if has_error_code && head.contains("Unexpected error handling") {
        return None;
    }

    let is_programming_error = thrown.as_ref().is_some_and(|it| PROGRAMMING_ERROR.is_match(it));
    if !is_programming_error && !LAST_RESORT.is_match(head) {
        return None;
    }

    Some(match (thrown, place) {
        (Some(thrown), Some(place)) => format!("{thrown} in {place}"),
        (Some(thrown), None) => thrown,
        (None, _) => {
            let words = head[level.end()..].split(' ');
            words.filter(|word| !word.contains(char::is_numeric)).take(12).join(" ")
        }
    })
}
