//! Prints the log lines of machines on stderr, for `--log` and `RUST_LOG`.
//!
//! A line has a time, a level, a target, a machine, and the request that the machine was handling.
//! A server prints each line at once. A simulated run keeps its lines until it ends, so that runs
//! on several threads do not mix.

use std::fmt::{self, Write as _};
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::bail;
use clap::Args;
use faultline_checker::RunOutcome;
use faultline_scenario::escape::printable;
use faultline_world::Time;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Registry;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

/// The short name of each target, and the start of its module path. The first match counts.
const TARGETS: [(&str, &str); 9] = [
    ("broker", "faultline_broker"),
    ("log", "faultline_log"),
    ("quorum", "faultline_controller::quorum"),
    ("controller", "faultline_controller"),
    ("coordinator", "faultline_coordinator"),
    ("client", "faultline_client"),
    ("requests", "faultline_server"),
    ("network", "faultline_world"),
    ("faults", "faultline"),
];

#[derive(Args, Clone, Debug)]
pub struct LogArgs {
    /// Print what the machines log, on stderr: a level (error, warn, info, debug, trace), or
    /// TARGET=LEVEL, or several of these with commas. Targets: broker, log, quorum, controller,
    /// coordinator, client, requests, network, faults [default: RUST_LOG]
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
}

impl LogArgs {
    /// Starts logging. Targets that the filter does not name have the level `default`.
    pub fn start(&self, default: LevelFilter) -> anyhow::Result<()> {
        let levels = match (&self.log, std::env::var("RUST_LOG")) {
            (Some(filter), _) => {
                Levels::parse(filter, default, false).map_err(|error| error.context("--log"))?
            }
            (None, Ok(filter)) => {
                Levels::parse(&filter, default, true).map_err(|error| error.context("RUST_LOG"))?
            }
            (None, Err(_)) => Levels([default; TARGETS.len()]),
        };
        if levels.0.iter().any(|level| *level != LevelFilter::OFF) {
            tracing::subscriber::set_global_default(Registry::default().with(levels))?;
        }
        Ok(())
    }
}

static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// Ends the log, so that the trials of experiments are not in it.
pub fn stop() {
    IS_STOPPED.store(true, Ordering::Relaxed);
}

/// Runs a simulation, and then prints its lines under `heading`. Their times count from the start
/// of the workloads, as those of a report do.
pub fn of_run(heading: impl FnOnce() -> String, run: impl FnOnce() -> RunOutcome) -> RunOutcome {
    let (outcome, lines) = captured(run);
    if let Some(lines) = lines {
        let mut text = format!("==> {} <==\n", printable(&heading()));
        for (at, line) in lines {
            let sign = if at < outcome.started_at { "-" } else { "" };
            let distance = Time::from_nanos(at.as_nanos().abs_diff(outcome.started_at.as_nanos()));
            let time = format!("{sign}{distance}");
            let _ = writeln!(text, "{time:>11} {line}");
        }
        let _ = io::stderr().write_all(text.as_bytes());
    }
    outcome
}

/// Runs a simulation, and returns its lines instead of printing them.
fn captured(run: impl FnOnce() -> RunOutcome) -> (RunOutcome, Option<Vec<(Time, String)>>) {
    let span = tracing::error_span!("run");
    let outcome = span.in_scope(run);
    let lines = span.with_subscriber(|(id, subscriber)| {
        subscriber
            .downcast_ref::<Registry>()?
            .span(id)?
            .extensions_mut()
            .remove::<Vec<(Time, String)>>()
    });
    (outcome, lines.flatten())
}

/// The level of each of the [`TARGETS`].
#[derive(PartialEq, Debug)]
struct Levels([LevelFilter; TARGETS.len()]);

impl Levels {
    /// Parses `info,broker=debug`. A target without a level logs everything. Other programs also
    /// read a filter that `is_shared`, so it may name their targets.
    fn parse(filter: &str, mut default: LevelFilter, is_shared: bool) -> anyhow::Result<Levels> {
        let level_of =
            |word: &str| if word.is_empty() { None } else { word.parse::<LevelFilter>().ok() };
        let mut named = [None; TARGETS.len()];
        for directive in filter.split(',').map(str::trim).filter(|directive| !directive.is_empty())
        {
            if let Some(level) = level_of(directive) {
                default = level;
                continue;
            }

            let (target, level) = directive.split_once('=').unwrap_or((directive, "trace"));
            let Some(index) = TARGETS.iter().position(|(name, _)| *name == target) else {
                if is_shared {
                    super::inform(&format!(
                        "note: RUST_LOG names `{target}`, which is no target of Faultline"
                    ));
                    continue;
                }
                bail!(
                    "`{target}` is neither a level nor a target. The targets are {}",
                    TARGETS.map(|of| of.0).join(", ")
                );
            };
            let Some(level) = level_of(level) else {
                bail!("`{level}` is no level. The levels are off, error, warn, info, debug, trace");
            };
            named[index] = Some(level);
        }
        Ok(Levels(named.map(|level| level.unwrap_or(default))))
    }
}

fn target_of(metadata: &Metadata<'_>) -> Option<usize> {
    TARGETS.iter().position(|(_, path)| metadata.target().starts_with(path))
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Levels {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        target_of(metadata)
            .is_some_and(|target| metadata.is_span() || *metadata.level() <= self.0[target])
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.0.into_iter().max()
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let inherited =
            span.parent().and_then(|parent| parent.extensions().get::<Fields>().cloned());
        let mut fields = Fields { others: String::new(), ..inherited.unwrap_or_default() };
        attributes.record(&mut fields);
        span.extensions_mut().insert(fields);
        if span.name() == "run" {
            span.extensions_mut().insert(Vec::<(Time, String)>::new());
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        if IS_STOPPED.load(Ordering::Relaxed) {
            return;
        }
        let Some(target) = target_of(event.metadata()) else { return };

        let span = context.event_span(event);
        let mut fields = span
            .as_ref()
            .and_then(|span| span.extensions().get::<Fields>().cloned())
            .unwrap_or_default();
        let request = std::mem::take(&mut fields.others);
        let request =
            if request.is_empty() { request } else { format!(" {{{}}}", request.trim_start()) };
        event.record(&mut fields);
        let Fields { at, machine, message, others } = fields;
        let line = format!(
            "{:5} {:11} {machine}{request}: {message}{others}",
            event.metadata().level(),
            TARGETS[target].0
        );

        // The lines of a simulation are collected, and printed when it has ended.
        if let Some(run) = span.and_then(|span| span.scope().last())
            && let Some(lines) = run.extensions_mut().get_mut::<Vec<(Time, String)>>()
        {
            lines.push((at, line));
            return;
        }

        let mut now = String::new();
        let _ = SystemTime.format_time(&mut Writer::new(&mut now));
        super::inform(&format!("{now} {line}"));
    }
}

/// The fields of a line, from its event and the spans around it.
#[derive(Clone, Default)]
struct Fields {
    at: Time,
    machine: String,
    message: String,
    /// ` api=Produce client=producer-1 id=7`
    others: String,
}

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "ns" => self.at = Time::from_nanos(value),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Clients choose names, and must not be able to forge a line or to control the terminal.
        let value = printable(&format!("{value:?}")).into_owned();
        match field.name() {
            "machine" => self.machine = value,
            "message" => self.message = value,
            name => _ = write!(self.others, " {name}={value}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_keeps_its_level_wherever_the_general_level_stands() {
        let parse = |filter| Levels::parse(filter, LevelFilter::OFF, false).unwrap();
        assert_eq!(
            parse("broker=debug,warn,log").0[..3],
            [LevelFilter::DEBUG, LevelFilter::TRACE, LevelFilter::WARN]
        );
        assert_eq!(parse("log=info").0[..2], [LevelFilter::OFF, LevelFilter::INFO]);
    }
}
