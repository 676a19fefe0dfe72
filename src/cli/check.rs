//! `faultline check` finds the anomalies in a history.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io;
use std::path::Path;

use anyhow::{anyhow, ensure};
use faultline_checker::check::{
    self, Anomalies, Anomaly, Context, Evidence, Exemption, Expiry, GroupMetrics, LostWrite,
    Measured, Options, Percentiles, Unseen, allowed, records,
};
use faultline_protocol::topic_of;
use faultline_run_report::{Look, SCHEMA, wrap};
use faultline_scenario::escape::{printable, shell_word};
use faultline_scenario::{FileKind, Source};
use faultline_trace::history::{self, HistoryConfig, HistoryEvent, Joined, MicroOp};
use faultline_world::name::Name;
use serde::Serialize;

use super::expect::Found;
use super::{CheckArgs, Exit, HumanOrJson, SHIPPED, print, stdout_look, to_json};

/// The most cases of each anomaly in the text output. The JSON has every case.
const EVIDENCE_MAX: usize = 8;

/// Settings that many clients have, some by default: librdkafka has no idempotence. A history that
/// does not name its settings is checked against safer ones.
const COMMON_SETTINGS: [(&str, &str); 3] =
    [("enable.idempotence", "false"), ("acks", "1"), ("auto.offset.reset", "latest")];

/// The most keys whose time without a successful send is printed. The longest times come first.
const KEYS_MAX: usize = 8;

#[derive(Serialize)]
struct Checked<'a> {
    schema: u32,
    /// No harm is certain to be a bug.
    valid: bool,
    /// Harm that only an event could allow which the history does not show.
    not_known: Vec<String>,
    /// Harm that retention could allow, in a history without the times that would tell.
    not_checked: Vec<&'static str>,
    /// The failures of `--expect`, if it was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    unmet: Option<&'a [String]>,
    /// Every case of each anomaly, including the allowed ones.
    anomalies: BTreeMap<Anomaly, &'a [Evidence]>,
    /// The anomalies that do not make the history invalid.
    allowed: BTreeSet<Anomaly>,
    /// The reason that allows each of them.
    reasons: &'a [Exemption],
    /// A history shows what clients saw; violations need an omniscient observer.
    violations: [(); 0],
    measured: &'a Measured,
}

/// The result of checking a history.
struct Outcome {
    name: String,
    anomalies: Anomalies,
    /// The anomalies that are allowed in topics without an entry in `of_topics`.
    table: Vec<Exemption>,
    /// The allowed anomalies of each topic that has anomalies or skipped records.
    of_topics: BTreeMap<String, Vec<Exemption>>,
    /// Whether retention can explain the cases of an anomaly, in each topic that has a limit.
    expiries: BTreeMap<(String, Anomaly), Expiry>,
    /// Common settings that the history does not mention, each with the anomalies that it would
    /// allow.
    unstated: Vec<(&'static str, &'static str, Vec<Exemption>)>,
    /// The history is from a simulated run, whose checker knew more than the history shows.
    is_checked: bool,
    measured: Measured,
    overwritten: BTreeSet<(String, String)>,
    /// The failures of `--expect`, if it was given.
    unmet: Option<Vec<String>>,
}

impl Outcome {
    fn found(&self) -> Found<'_> {
        Found {
            anomalies: &self.anomalies,
            measured: &self.measured,
            overwritten: &self.overwritten,
        }
    }

    /// Returns why an anomaly is allowed, if the topic of every case allows it.
    fn reason(&self, name: Anomaly) -> Option<&Exemption> {
        self.exemption(name, self.anomalies.evidence(name).iter().map(Evidence::key))
    }

    /// Returns why an anomaly is allowed, if all of these partitions allow it.
    fn exemption<'a>(
        &self,
        name: Anomaly,
        keys: impl Iterator<Item = Option<&'a str>>,
    ) -> Option<&Exemption> {
        let reasons = keys.map(|key| {
            let table =
                key.and_then(|key| self.of_topics.get(topic_of(key))).unwrap_or(&self.table);
            table.iter().find(|row| row.anomaly == name)
        });
        reasons.collect::<Option<Vec<&Exemption>>>()?.into_iter().min_by_key(|row| row.is_certain)
    }

    /// Returns why a group may skip its records.
    fn reason_to_skip(&self, group: &GroupMetrics) -> Option<&Exemption> {
        let keys = group.first_skipped.iter().map(|record| Some(record.key.as_str()));
        self.exemption(group.skip_anomaly(), keys)
    }

    /// Returns whether retention explains an anomaly in the topics that do not allow it, or `None`
    /// if none of them has a limit.
    fn expiry(&self, name: Anomaly) -> Option<Expiry> {
        let mut worst = None;
        for ((topic, anomaly), &expiry) in &self.expiries {
            let is_allowed = self.of_topics[topic].iter().any(|row| row.anomaly == name);
            if *anomaly == name && !is_allowed {
                worst = worst.max(Some(expiry));
            }
        }
        worst
    }

    /// Returns the anomalies that are not allowed only because the history has no times.
    fn not_checked(&self) -> Vec<Anomaly> {
        let lacks_times = |&name: &Anomaly| {
            let mut forbidding = Vec::new();
            for (topic, anomaly) in self.harms() {
                if anomaly == name && self.of_topics[topic].iter().all(|row| row.anomaly != name) {
                    forbidding.push(self.expiries.get(&(topic.to_owned(), name)));
                }
            }
            !forbidding.is_empty() && forbidding.iter().all(|it| *it == Some(&Expiry::NeedsTimes))
        };

        let names: BTreeSet<Anomaly> = self.expiries.keys().map(|(_, name)| *name).collect();
        names.into_iter().filter(lacks_times).collect()
    }

    /// Returns each topic with each of its anomalies, including those of groups that skip.
    fn harms(&self) -> BTreeSet<(&str, Anomaly)> {
        let mut harms = BTreeSet::new();
        for (name, cases) in self.anomalies.iter() {
            harms.extend(cases.iter().filter_map(Evidence::key).map(|key| (topic_of(key), name)));
        }
        for group in self.skipping() {
            let keys = group.all_skipped.iter().map(|(key, _)| topic_of(key.as_str()));
            harms.extend(keys.map(|topic| (topic, group.skip_anomaly())));
        }
        harms
    }

    /// Returns whether some harm is a problem even if the records were old enough to expire.
    fn has_failed(&self) -> bool {
        let not_checked = self.not_checked();
        let is_idle = !self.is_checked
            && self.measured.values.acknowledged > 0
            && !self.found().idleness().is_empty();

        let skips = self.skipping().filter(|group| self.reason_to_skip(group).is_none());
        let shown = self.shown_cases().into_iter().map(|(name, _)| name);
        let mut forbidden = skips
            .map(GroupMetrics::skip_anomaly)
            .chain(shown.filter(|name| self.reason(*name).is_none()));
        is_idle || forbidden.any(|name| !not_checked.contains(&name))
    }

    /// Returns the groups that skipped records, unless the checker of a run has already decided
    /// about them.
    fn skipping(&self) -> impl Iterator<Item = &GroupMetrics> {
        self.measured.groups.iter().filter(|group| group.skipped > 0 && !self.is_checked)
    }

    /// Says that Kafka lost records, if the history proves it and no checker has ruled on it.
    fn loss(&self) -> Option<String> {
        let count = self.overwritten.len();
        if count == 0 || self.is_checked {
            return None;
        }

        let noun = if count == 1 { "record" } else { "records" };
        Some(format!("Kafka lost {count} acknowledged {noun}"))
    }

    /// Returns the cases to print. An overwritten or skipped record is not repeated as lost, and a
    /// lost record is not repeated as unseen.
    fn shown_cases(&self) -> Vec<(Anomaly, Vec<&Evidence>)> {
        let mut missing: BTreeSet<(Name, i64)> =
            self.skipping().flat_map(|group| &group.all_skipped).copied().collect();

        let mut shown = Vec::new();
        for (name, cases) in self.anomalies.iter() {
            let mut new_cases = Vec::new();
            for case in cases {
                let is_new = match case {
                    Evidence::LostWrite(LostWrite { key, value, .. })
                    | Evidence::Unseen(Unseen { key, value, .. })
                        if !self.is_checked
                            && self.overwritten.contains(&(key.clone(), value.to_string())) =>
                    {
                        false
                    }
                    Evidence::LostWrite(LostWrite { key, offset: Some(offset), .. })
                    | Evidence::Unseen(Unseen { key, offset: Some(offset), .. }) => {
                        missing.insert((Name::of(key), *offset))
                    }
                    _ => true,
                };
                if is_new {
                    new_cases.push(case);
                }
            }
            if !new_cases.is_empty() {
                shown.push((name, new_cases));
            }
        }
        shown
    }

    /// Returns the check results that make the history invalid.
    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if !self.is_checked && self.measured.values.acknowledged > 0 {
            problems.extend(self.found().idleness());
        }
        problems.extend(self.check_results(|exemption| exemption.is_none()));
        problems
    }

    fn not_known(&self) -> Vec<String> {
        self.check_results(|reason| reason.is_some_and(|reason| !reason.is_certain))
    }

    fn check_results(&self, is_wanted: fn(Option<&Exemption>) -> bool) -> Vec<String> {
        let mut check_results = Vec::new();
        for metrics in self.skipping() {
            if is_wanted(self.reason_to_skip(metrics)) {
                check_results.push(format!(
                    "group {} skipped {}",
                    metrics.group,
                    records(metrics.skipped)
                ));
            }
        }

        for (anomaly, _) in self.shown_cases() {
            if is_wanted(self.reason(anomaly)) {
                check_results.push(match self.loss() {
                    Some(loss) if anomaly == Anomaly::InconsistentOffsets => loss,
                    _ => anomaly.to_string(),
                });
            }
        }
        check_results
    }
}

/// Parses a setting such as `acks=1`.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) =
        text.split_once('=').ok_or_else(|| format!("expected KEY=VALUE, not `{text}`"))?;
    let mut config = HistoryConfig::default();
    config.set(key, value);
    match config.mistake() {
        Some(mistake) => Err(mistake),
        None => Ok((key.to_owned(), value.to_owned())),
    }
}

pub fn check(args: &CheckArgs) -> anyhow::Result<Exit> {
    let mut outcome = analyze(args)?;
    if !args.expect.is_empty() {
        outcome.unmet = Some(outcome.found().unmet(&args.expect));
    }

    print(&match args.format {
        HumanOrJson::Human => human(&outcome, stdout_look()),
        HumanOrJson::Json => json(&outcome),
    })?;

    let failures = outcome.unmet.clone().unwrap_or_else(|| outcome.problems());
    Ok(if failures.is_empty() { Exit::AsExpected } else { Exit::Unexpected })
}

/// Reads the histories, and finds their anomalies and what the settings allow.
fn analyze(args: &CheckArgs) -> anyhow::Result<Outcome> {
    let Joined { mut config, mut events, has_times, is_dated } = read(args)?;
    let names: Vec<String> = args.histories.iter().map(|path| name(path)).collect();
    let name = names.join(", ");
    ensure!(!events.is_empty(), "{name}: no operation in it");
    for (key, value) in &args.config {
        config.set(key, value.as_str());
    }

    history::tell_apart(&mut events);
    let context = Context::of_history(&config, &events);
    let mut anomalies = check::analyze_with(&events, Options { ww_deps: context.ww_deps });
    let sends = |op: &MicroOp| matches!(op, MicroOp::Send { .. });
    if !events.iter().flat_map(HistoryEvent::ops).any(sends) {
        // No producer kept a history, so every record would count as never sent.
        anomalies.remove(Anomaly::Phantom);
    }

    if has_times {
        let start = events.iter().map(|event| event.time).min().unwrap_or(0);
        for event in &mut events {
            event.time -= start;
        }
    }
    let mut measured = check::measure(&events);
    if !has_times {
        measured.realtime_lag_ms = None;
        measured.worst_realtime_lag = None;
        measured.end_to_end_latency_ms = None;
    }

    let keys = anomalies.iter().flat_map(|(_, cases)| cases).filter_map(Evidence::key);
    let skipped =
        measured.groups.iter().flat_map(|group| &group.all_skipped).map(|(key, _)| key.as_str());
    let topics: BTreeSet<&str> = keys.chain(skipped).map(topic_of).collect();
    let expiries = check::expiries(&config, &events, is_dated, &anomalies, &measured.groups);

    let mut of_topics = BTreeMap::new();
    for topic in topics {
        let context = Context::of_history(&config.of_topic(topic), &events);
        of_topics.insert(topic.to_owned(), table_of(&context, &expiries, Some(topic)));
    }

    let mut unstated = Vec::new();
    for (key, value) in COMMON_SETTINGS {
        if config.text(key).is_none() {
            let mut config = config.clone();
            config.set(key, value);
            let context = Context::of_history(&config, &events);
            unstated.push((key, value, table_of(&context, &expiries, None)));
        }
    }

    let table = table_of(&context, &expiries, None);
    let is_checked = context.expected.is_some();
    let overwritten = check::overwritten(&events, &anomalies);
    Ok(Outcome {
        name,
        anomalies,
        table,
        of_topics,
        expiries,
        unstated,
        is_checked,
        measured,
        overwritten,
        unmet: None,
    })
}

/// Returns the anomalies that are allowed in one topic, or in all. Retention allows one only if
/// it can have removed every missing record.
fn table_of(
    context: &Context,
    expiries: &BTreeMap<(String, Anomaly), Expiry>,
    topic: Option<&str>,
) -> Vec<Exemption> {
    let mut unexplained = BTreeSet::new();
    for ((of_topic, anomaly), expiry) in expiries {
        if *expiry != Expiry::Possible && topic.is_none_or(|topic| topic == of_topic) {
            unexplained.insert(*anomaly);
        }
    }

    let without_retention = allowed(&Context { records_expire: false, ..context.clone() });
    let mut table = Vec::new();
    for row in allowed(context) {
        if unexplained.contains(&row.anomaly) {
            table.extend(without_retention.iter().find(|it| it.anomaly == row.anomaly).cloned());
        } else {
            table.push(row);
        }
    }
    table
}

fn read(args: &CheckArgs) -> anyhow::Result<Joined> {
    for path in &args.histories {
        ensure!(
            !is_scenario(path),
            "{} is a scenario, not a history. To run it and check its expectations: faultline \
             run {}",
            path.display(),
            shell_word(&name(path))
        );
    }

    // Only one text is in memory at a time.
    let files = args.histories.iter().map(|path| (path.as_path(), text_of(path)));
    history::join(files, args.group.as_deref()).map_err(|(path, error)| {
        let name = name(path);
        if is_report(path) {
            return anyhow!(
                "{name} is a report, not a history; `faultline run NAME --keep history` saves the \
                 history of a run"
            );
        }
        anyhow::Error::new(error).context(name)
    })
}

fn name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Returns whether this is a scenario file, or the name of a shipped scenario.
fn is_scenario(path: &Path) -> bool {
    if path.exists() {
        return path.extension().is_some_and(|extension| extension == "toml");
    }
    matches!(SHIPPED.find(path), Ok(Source::Shipped(_)))
}

/// Returns whether this is a report.json of `faultline run`.
fn is_report(path: &Path) -> bool {
    // A pipe cannot be read twice.
    if !path.is_file() {
        return false;
    }
    let Ok(text) = FileKind::Report.read(path) else { return false };
    serde_json::from_str::<serde_json::Value>(&text).is_ok_and(|json| json.get("runs").is_some())
}

fn text_of(path: &Path) -> io::Result<String> {
    if path == Path::new("-") {
        return FileKind::History.read_from(io::stdin().lock());
    }
    FileKind::History.read(path)
}

fn json(outcome: &Outcome) -> String {
    let checked = Checked {
        schema: SCHEMA,
        valid: outcome.problems().is_empty(),
        not_known: outcome.not_known(),
        not_checked: outcome.not_checked().into_iter().map(Anomaly::name).collect(),
        unmet: outcome.unmet.as_deref(),
        anomalies: outcome.anomalies.iter().collect(),
        allowed: outcome.table.iter().map(|row| row.anomaly).collect(),
        reasons: &outcome.table,
        violations: [],
        measured: &outcome.measured,
    };
    to_json(&checked).expect("string keys and finite numbers")
}

fn human(outcome: &Outcome, look: Look) -> String {
    let mut text = format!("{}: {}\n", printable(&outcome.name), verdict(outcome, look));
    if let Some(loss) = outcome.loss() {
        wrap(&mut text, &format!("{loss}: it gave the same offsets to other records."), "", look);
    }
    for group in &outcome.measured.groups {
        write_group(&mut text, outcome, group, look);
    }

    let (fine, bad): (Vec<_>, Vec<_>) =
        outcome.shown_cases().into_iter().partition(|(name, _)| outcome.reason(*name).is_some());
    for (name, evidence) in bad.into_iter().chain(fine) {
        write_anomaly(&mut text, outcome, name, &evidence, look);
    }

    if outcome.unmet.is_none() {
        write_measured(&mut text, &outcome.measured, look);
        write_exemptions(&mut text, outcome, look);
    }
    text
}

fn verdict(outcome: &Outcome, look: Look) -> String {
    match outcome.unmet.as_deref() {
        Some([]) => return look.paint("32", "every expectation holds"),
        Some(unmet) => return look.paint("1;31", &printable(&unmet.join(", "))),
        None => {}
    }

    let problems = outcome.problems();
    let not_known = outcome.not_known();
    let is_whole = outcome.shown_cases().is_empty() && outcome.skipping().next().is_none();
    match (problems.is_empty(), is_whole) {
        (true, true) if outcome.measured.groups.iter().any(|group| group.reprocessed > 0) => {
            look.paint("33", "passed, but some records were processed again")
        }
        (true, true) => look.paint("32", "passed: no check found anything"),
        (true, false) if !not_known.is_empty() => {
            look.paint("33", &format!("not known whether allowed: {}", not_known.join(", ")))
        }
        (true, false) => look.paint("33", "passed, with harm that these settings allow"),
        (false, _) if !outcome.has_failed() => {
            look.paint("1;31", &format!("not checked without `time`: {}", problems.join(", ")))
        }
        (false, _) => look.paint("1;31", &format!("failed: {}", problems.join(", "))),
    }
}

fn write_anomaly(
    text: &mut String,
    outcome: &Outcome,
    name: Anomaly,
    evidence: &[&Evidence],
    look: Look,
) {
    let reason = outcome.reason(name);
    let checked = match reason {
        Some(row) => format!(" ({})", ruled(row)),
        None if outcome.not_checked().contains(&name) => " (not checked)".to_owned(),
        None => " (not allowed)".to_owned(),
    };
    let checked = if outcome.unmet.is_none() { &checked } else { "" };
    let mut heading = String::new();
    wrap(&mut heading, &format!("{}: {}{checked}", name.name(), evidence.len()), "", look);
    text.extend(["\n", &look.bold(name.name()), &heading[name.name().len()..]]);

    if let Some(metric) =
        faultline_scenario::METRICS.iter().find(|metric| metric.name == name.name())
    {
        wrap(text, &format!("This check counts {}.", metric.description), "  ", look);
    }
    for case in evidence.iter().take(EVIDENCE_MAX) {
        wrap(text, &case.to_string(), "  ", look);
    }
    if evidence.len() > EVIDENCE_MAX {
        let _ =
            writeln!(text, "  … {} more (--format json has all)", evidence.len() - EVIDENCE_MAX);
    }
    if name == Anomaly::Unseen {
        let doubt = "The history does not show whether Kafka has these records. The consumers \
                     may have stopped early.";
        wrap(text, doubt, "  ", look);
    }
    write_expiry(text, outcome, name, look);

    // The hint about a setting is left out with `--expect`, which no setting changes. After a loss
    // only `acks` is suggested, because offsets then go back even without a retry.
    let is_relevant =
        |key: &str| outcome.unmet.is_none() && (key == "acks" || outcome.loss().is_none());
    let mut unstated = outcome.unstated.iter().filter(|(key, ..)| is_relevant(key));
    let unstated = unstated.find(|(.., table)| table.iter().any(|row| row.anomaly == name));
    if let (None, Some((key, value, _))) = (reason, unstated) {
        let hint = format!(
            "Kafka allows this with {key}={value}, which is the default of some clients. If \
             yours has it, add --config {key}={value}."
        );
        wrap(text, &hint, "  ", look);
    }
}

/// Says why a limit on retention does not allow an anomaly.
fn write_expiry(text: &mut String, outcome: &Outcome, name: Anomaly, look: Look) {
    if outcome.unmet.is_some() {
        return;
    }

    let note = match outcome.expiry(name) {
        Some(Expiry::NeedsTimes) => {
            "Retention removes only records that are older than retention.ms, and the history \
             does not show their age. Give every send and poll a `time`, in nanoseconds."
        }
        Some(Expiry::Impossible) => {
            "Retention does not explain this. A record was too young for retention.ms, or too \
             few records followed it for retention.bytes."
        }
        Some(Expiry::Possible) | None => return,
    };
    wrap(text, note, "  ", look);
}

fn write_exemptions(text: &mut String, outcome: &Outcome, look: Look) {
    let table: Vec<&Exemption> =
        outcome.table.iter().filter(|row| !row.anomaly.is_interleaving()).collect();
    if !table.is_empty() {
        let _ = writeln!(text, "\nWhat these settings can allow");
    }
    for rows in table.chunk_by(|a, b| a.reason == b.reason) {
        let names: Vec<&str> = rows.iter().map(|row| row.anomaly.name()).collect();
        wrap(text, &format!("{}: {}", names.join(", "), rows[0].reason), "  - ", look);
    }
}

fn ruled(row: &Exemption) -> String {
    if row.is_certain {
        format!("allowed: {}", row.reason)
    } else {
        format!("allowed only by a cause that the history does not show: {}", row.reason)
    }
}

fn write_group(text: &mut String, outcome: &Outcome, metrics: &GroupMetrics, look: Look) {
    let GroupMetrics {
        group, processed, reprocessed, written_twice, skipped, read_by_others, ..
    } = metrics;
    let _ = writeln!(text, "\nGroup {}", printable(group));
    let _ =
        writeln!(text, "  processed {}, {reprocessed} of them more than once", records(*processed));
    if *written_twice > 0 {
        let _ = writeln!(
            text,
            "    {written_twice} because a producer sent them again, so Kafka has them twice"
        );
    }

    let noun = if *skipped == 1 { "record" } else { "records" };
    let _ = writeln!(
        text,
        "  skipped {skipped} acknowledged {noun}{}",
        if *skipped > 0 { ":" } else { "" }
    );
    for record in &metrics.first_skipped {
        let line = format!("{} at offset {} of {}", record.value, record.offset, record.key);
        let _ = writeln!(text, "    {}", printable(&line));
    }
    if *skipped > metrics.first_skipped.len() as u64 {
        let _ = writeln!(text, "    … {} more", skipped - metrics.first_skipped.len() as u64);
    }
    if *skipped == 0 || outcome.is_checked {
        return;
    }

    let note = match skipped - read_by_others {
        0 => "Other consumers read them, so Kafka has not lost them.".to_owned(),
        unread => format!(
            "Nobody else read {}, so the history does not show the cause. A consumer may have \
             committed before it processed them, or Kafka may have lost them. To find out, add \
             what a consumer reads from the beginning.",
            if unread == *skipped { "them".to_owned() } else { format!("{unread} of them") }
        ),
    };
    wrap(text, &note, "  ", look);
    if let Some(row) = outcome.reason_to_skip(metrics) {
        wrap(text, &format!("This is {}.", ruled(row)), "  ", look);
    } else {
        write_expiry(text, outcome, metrics.skip_anomaly(), look);
    }
}

fn write_measured(text: &mut String, measured: &Measured, look: Look) {
    let _ = writeln!(text, "\nMeasured");
    let mut line = |metrics: &str| wrap(text, metrics, "  ", look);
    let values = &measured.values;
    line(&format!(
        "values: {} sent, {} acknowledged, {} failed, {} unknown ({} of them never read), {} read",
        values.sent,
        values.acknowledged,
        values.failed,
        values.unknown,
        values.sent_and_missing,
        values.read
    ));

    if let Some(spread) = &measured.realtime_lag_ms {
        let worst = measured.worst_realtime_lag.as_ref().filter(|lag| lag.lag_ms > 0.0);
        let worst = worst.map_or_else(String::new, |lag| {
            format!("; the worst by process {} in {} at {} ms", lag.process, lag.key, lag.at_ms)
        });
        line(&format!("consumer lag in time: {}{worst}", spread_text(spread)));
    }
    if let Some(spread) = &measured.end_to_end_latency_ms {
        line(&format!("end-to-end latency: {}", spread_text(spread)));
    }

    let mut stretches: Vec<(&String, &Percentiles)> =
        measured.without_successful_send_ms.iter().collect();
    stretches.sort_by(|a, b| b.1.max.total_cmp(&a.1.max).then(a.0.cmp(b.0)));
    for (key, spread) in stretches.iter().take(KEYS_MAX) {
        line(&format!("without a successful send in {key}: {}", spread_text(spread)));
    }
    if stretches.len() > KEYS_MAX {
        line(&format!("… and in {} more keys", stretches.len() - KEYS_MAX));
    }

    // Groups have metrics of their own.
    if measured.groups.is_empty()
        && let Some(most) = measured.consumed.most.first()
    {
        let again: u64 =
            measured.consumed.distribution.range(2..).map(|(_, records)| records).sum();
        line(&format!(
            "consumed more than once: {again} records; {} of {} {} times by {}",
            most.value, most.key, most.times, most.consumer
        ));
    }
}

fn spread_text(spread: &Percentiles) -> String {
    let Percentiles { samples, p50, p90, p99, max } = spread;
    format!("p50 {p50} ms, p90 {p90} ms, p99 {p99} ms, max {max} ms ({samples} samples)")
}
