//! Builds the report on one run: the outcome of the records, the findings with the judge's rulings, and the verdict
//! against the scenario's expectations.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::Deref;

use faultline_config::{Acks, ReplicaSelector};
use faultline_judge::check::{self, Anomalies, Evidence};
use faultline_judge::{Keys, Ruling};
use faultline_judge::{RunOutcome, Violation};
use faultline_protocol::observe::{LogEvent, Observation};
use faultline_scenario::{Expectation, Scenario, Variant, Workload, metric};
use faultline_trace::history::{EventType, MicroOp, RecordMap};
use faultline_trace::outcome::{ABORTED, End, FINAL_READER};
use faultline_trace::{Phase, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use super::gone;
use super::model::{Account, Counts, ExpectationReport, FaultReport, RunReport, Verdict, ViolationReport};
use super::service::{self, Pauses};
use crate::explain::{self, Case, Explanation, Facts, Settings};
use crate::player::Story;

/// The most cases that are kept of each anomaly.
const EVIDENCE_MAX: usize = 8;

/// The most events in an account.
const ACCOUNT_EVENTS_MAX: usize = 8;

/// Trace lines shown before a violation or the point where a run got stuck.
const LEADING_EVENTS_MAX: usize = 12;

/// The title of the account of records that a group skipped.
const SKIPPED: &str = "records that nobody processed";

/// Metrics that say that acknowledged records are gone.
const LOSSES: [&str; 3] = ["lost-write", "unseen", "lost"];

/// These findings follow when a bug has lost committed records. A scenario that claims the loss need not name them.
const FOLLOWS_FROM_LOSS: [&str; 17] = [
    "candidate-completeness",
    "committed-too-far",
    "high-watermark-went-back",
    "inconsistent-offsets",
    "latest-offset-went-back",
    "leader-completeness",
    "log-matching",
    "lost-latest",
    "lost-write",
    "nonmonotonic-poll",
    "nonmonotonic-send",
    "offset-rewind",
    "owned-twice",
    "poll-skip",
    "skipped-record",
    "strong-isr",
    "unseen",
];

impl RunReport {
    /// Reports on run `outcome` of `scenario`'s variant number `variant`.
    ///
    /// A metric that an expectation names is judged by the expectation alone. Every other anomaly or violation that the
    /// judge calls a bug makes the run unexpected. So does a fault that never took effect or that the cluster refused,
    /// because the scenario did not happen as written.
    pub fn of(scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> RunReport {
        let variant = &scenario.variants[variant];
        let anomalies = anomalies_of(outcome);
        let findings = faultline_judge::findings(outcome, &anomalies);
        let mut report = RunReport::begin(scenario, variant, outcome, &anomalies, findings);
        let case = LazyCell::new(|| Case::of_run(variant, outcome));
        let facts = LazyCell::new(|| Facts::of(&case, &anomalies));
        report.add_accounts(outcome, &facts);
        report.conclude(outcome, &variant.expect);
        // A member did process the input of an aborted transaction, so only the violation shows that it was skipped.
        let needs_account = variant.has_transactions() && report.destroyed() == 0;
        let needs_account = needs_account && report.accounts.iter().all(|account| account.title != SKIPPED);
        let skipped = report.findings.iter().find(|finding| needs_account && finding.rule == "skipped-record");
        if let Some(rule) = report.broken_rule().or(skipped).map(|finding| finding.rule) {
            let first = explain::broken(&facts, rule);
            report.accounts.splice(0..0, first.map(|explanation| Account { title: rule, ..Account::of(explanation) }));
        }
        report
    }

    /// Reports on a run on real processes, which `on` names. Expectations that only a simulation can check are skipped
    /// and listed. `simulated` is the report on the simulated run.
    pub fn on_real_processes(
        scenario: &Scenario,
        variant: usize,
        outcome: &RunOutcome,
        simulated: &RunReport,
        on: String,
    ) -> RunReport {
        let variant = &scenario.variants[variant];
        let anomalies = anomalies_of(outcome);
        let findings = faultline_judge::findings_from_outside(variant, outcome, &anomalies, &simulated.findings);
        let is_seen = |expectation: &Expectation| faultline_judge::is_seen_from_outside(&expectation.metric);
        let (expect, hidden): (Vec<Expectation>, Vec<Expectation>) = variant.expect.iter().cloned().partition(is_seen);
        let mut report = RunReport::begin(scenario, variant, outcome, &anomalies, findings);
        report.on = Some(on);
        report.counts.deleted = below_log_start(outcome).min(report.counts.lost);
        report.not_observed = hidden.into_iter().map(|expectation| expectation.metric).collect();
        report.conclude(outcome, &expect);
        report
    }

    /// The value of a metric of `[expect]`: a count, or a time in milliseconds. An anomaly that was not found is 0.
    pub fn metric(&self, metric: &str) -> u64 {
        let counts = &self.counts;
        let groups = self.groups.unwrap_or_default();
        match metric {
            "sent" => counts.sent,
            "acked" => counts.acked,
            "failed" => counts.failed,
            "unknown" => counts.unknown,
            "read" => counts.read,
            "lost" => counts.lost,
            "deleted" => counts.deleted,
            "compacted" => counts.compacted,
            "sent-and-missing" | "sent_and_missing" => counts.sent_and_missing,
            "out-of-order" => self.out_of_order,
            "under-replicated" => self.under_replicated_ms,
            "unavailable" => self.unavailable_ms,
            "aborted" => counts.aborted,
            "read-delay" => self.read_delay_ms.unwrap_or(0),
            "read-from-followers" | "read_from_followers" => self.read_from_followers.unwrap_or(0),
            "processed" => groups.processed,
            "reprocessed" => groups.reprocessed,
            "skipped" => groups.skipped,
            "rebalances" => groups.rebalances,
            "windows" => groups.windows,
            "broken-windows" => groups.broken_windows,
            "unowned" => groups.unowned_ms,
            name => {
                let violations = self.violations.iter().find(|violation| violation.name == name);
                self.anomalies.get(name).copied().or(violations.map(|violation| violation.count)).unwrap_or(0)
            }
        }
    }

    /// Fills in everything except the verdict and the accounts.
    fn begin(
        scenario: &Scenario,
        variant: &Variant,
        outcome: &RunOutcome,
        anomalies: &Anomalies,
        findings: Vec<faultline_judge::Finding>,
    ) -> RunReport {
        let topics = variant.topics.iter().map(|topic| topic.name.as_str()).collect();
        let mut report = RunReport {
            scenario: scenario.name.clone(),
            file: scenario.file.clone(),
            on: None,
            variant: variant.point.iter().cloned().collect(),
            label: variant.label(),
            title: scenario.title.clone(),
            seed: outcome.seed,
            verdict: Verdict::AsExpected,
            problems: Vec::new(),
            counts: counts(outcome),
            anomalies: anomalies.iter().map(|(name, evidence)| (name.to_owned(), evidence.len() as u64)).collect(),
            evidence: first_evidence(anomalies),
            violations: group_violations(&outcome.violations, outcome.started_at),
            findings,
            read_from_followers: (variant.cluster.config.replica_selector != ReplicaSelector::Leader)
                .then(|| check::read_from_followers(&outcome.trace)),
            groups: outcome.groups,
            unavailable_ms: 0,
            unavailable_measured: waits_for_acks(variant),
            expectations: Vec::new(),
            not_observed: Vec::new(),
            faults: fault_reports(variant, outcome),
            settings: Settings::of(variant),
            accounts: Vec::new(),
            pauses: Pauses::of(&outcome.history),
            produce_latency_ms: service::produce_latency(&outcome.history),
            read_delay_ms: variant.has_transactions().then(|| service::read_delay(&outcome.history)),
            under_replicated_ms: service::under_replicated(outcome, &topics).as_millis() as u64,
            out_of_order: 0,
            leading_events: leading_events(outcome),
            digest: format!("{:016x}", outcome.digest),
            event_digests: Vec::new(),
            sim_ms: outcome.ended_at.as_millis(),
            wall_ms: outcome.wall_ms,
            messages: outcome.messages,
            events: outcome.events,
            trace: None,
            history: None,
        };
        if !report.unavailable_measured {
            report.pauses = Pauses::default();
        }
        report.unavailable_ms = report.pauses.sum_ms;
        if report.groups.is_some() {
            let groups = report.settings.groups();
            report.out_of_order = explain::out_of_order(&outcome.trace, &outcome.history, &groups).len() as u64;
        }
        report
    }

    /// Adds the accounts of harm to records and clients.
    fn add_accounts<'a>(&mut self, outcome: &RunOutcome, facts: &impl Deref<Target = Facts<'a>>) {
        let has_lost = outcome.end == End::Complete && self.counts.lost > 0;
        let has_harmed_clients = self.has_harmed_clients();
        if has_lost || has_harmed_clients {
            if has_lost {
                self.counts.deleted = explain::deleted(facts).min(self.counts.lost);
                self.accounts.extend(account(facts));
            }
            if has_harmed_clients {
                self.accounts.extend(explain::noticed(facts).into_iter().map(Account::of));
            }
            // Records that were deleted on purpose matter less than those that a group skipped.
            let has_skipped = self.groups.is_some_and(|groups| groups.skipped > 0);
            if has_lost && self.destroyed() == 0 && has_skipped && !self.accounts.is_empty() {
                self.accounts.rotate_left(1);
            }
        }
    }

    fn conclude(&mut self, outcome: &RunOutcome, expect: &[Expectation]) {
        (self.verdict, self.problems) = match &outcome.end {
            End::Panicked(message) => (Verdict::Panicked, vec![format!("panicked: {message}")]),
            End::Unfinished(waiting) => (Verdict::Unfinished, vec![format!("did not finish: {waiting}")]),
            End::Complete => self.judge_complete(expect),
        };
    }

    fn judge_complete(&mut self, expect: &[Expectation]) -> (Verdict, Vec<String>) {
        let mut problems = Vec::new();
        for expectation in expect {
            let judged = judge_expectation(expectation, self);
            if !judged.passed {
                let found = written(&judged.metric, judged.actual);
                problems.push(format!("expected {} {}, found {found}", judged.metric, judged.expected));
            }
            if check::ANOMALIES.contains(&judged.metric.as_str()) {
                self.anomalies.entry(judged.metric.clone()).or_insert(0);
            }
            self.expectations.push(judged);
        }
        for finding in self.unnamed_bugs() {
            let site = match &finding.ruling {
                Ruling::Bug(site) if !site.is_empty() => format!(" ({site})"),
                _ => String::new(),
            };
            problems.push(format!("a bug: {}{site}, found {}: {}", finding.rule, finding.count, finding.first));
        }
        for (index, fault) in self.faults.iter().enumerate() {
            let went_wrong = match (&fault.refused, fault.at_ms) {
                (Some(error), _) => format!("was refused: {error}"),
                (None, None) => "never took effect".to_owned(),
                (None, Some(_)) => continue,
            };
            let place = if fault.line > 0 { format!(", line {}", fault.line) } else { String::new() };
            let what = [fault.action.as_str(), fault.target.as_str()].join(" ");
            problems.push(format!("fault {} ({}{place}) {went_wrong}", index + 1, what.trim_end()));
        }
        (if problems.is_empty() { Verdict::AsExpected } else { Verdict::Unexpected }, problems)
    }

    /// Formats the value of a metric of `[expect]`. The suffix `-s` gives a time in seconds: `unavailable-s`.
    pub fn number(&self, metric: &str) -> Option<String> {
        let time = metric.strip_suffix("-s").filter(|name| faultline_scenario::metric(name).is_some());
        if let Some(time) = time {
            return Some(format!("{:.1}", self.metric(time) as f64 / 1000.0));
        }
        faultline_scenario::metric(metric).map(|_| self.metric(metric).to_string())
    }

    /// Whether clients noticed any harm other than lost records.
    fn has_harmed_clients(&self) -> bool {
        let groups = self.groups.unwrap_or_default();
        let harm = [
            self.counts.failed,
            if self.unavailable_measured { self.counts.unknown } else { 0 },
            groups.skipped,
            groups.reprocessed,
            self.out_of_order,
            self.pauses.count,
        ];
        harm.iter().any(|count| *count > 0) || self.has_rewound()
    }

    /// The invariant that this run is about: a bug broke it, the scenario claims that it breaks, or nothing could be sent.
    /// `None` if records were lost, skipped or duplicated, because that matters more. An aborted read always counts, unless its
    /// consumer asked for uncommitted records.
    pub fn broken_rule(&self) -> Option<&faultline_judge::Finding> {
        let duplicated = self.anomalies.get("duplicate").copied().unwrap_or(0);
        if self.destroyed() + self.groups.unwrap_or_default().skipped + duplicated > 0 {
            return None;
        }
        let is_claimed = |rule| self.expectations.iter().any(|claim| claim.metric == rule && claim.is_positive);
        let invariants = self.findings.iter().filter(|finding| !check::ANOMALIES.contains(&finding.rule));
        let is_unwanted = |finding: &&faultline_judge::Finding| {
            finding.ruling.cause() != Some(faultline_judge::Cause::ReadUncommitted)
        };
        let aborted_reads = self.findings.iter().filter(|finding| finding.rule == "aborted-read").filter(is_unwanted);
        invariants
            .filter(|finding| finding.ruling.is_bug() || is_claimed(finding.rule) || self.counts.sent == 0)
            .chain(aborted_reads)
            .min_by_key(|finding| !finding.ruling.is_bug())
    }

    /// Whether a consumer went back in a partition on its own.
    pub fn has_rewound(&self) -> bool {
        self.findings.iter().any(|finding| finding.rule == "nonmonotonic-poll" && !finding.ruling.is_wanted_move())
    }

    /// Bugs that no expectation names.
    pub fn unnamed_bugs(&self) -> impl Iterator<Item = &faultline_judge::Finding> {
        let named = |name: &str| self.expectations.iter().find(|expectation| expectation.metric == name);
        // `lost-write = "> 0"`: only a loss meets it, and this one is a bug.
        let claims_loss =
            |name: &&str| named(name).is_some_and(|claim| claim.is_positive) && (self.is_bug(name) || *name == "lost");
        let names_loss = LOSSES.iter().any(claims_loss);
        let is_named = move |name: &str| named(name).is_some() || (names_loss && FOLLOWS_FROM_LOSS.contains(&name));
        self.findings.iter().filter(move |finding| finding.ruling.is_bug() && !is_named(finding.rule))
    }
}

impl Account {
    /// Summarises harm that clients noticed.
    fn of(explanation: Explanation) -> Account {
        let title = match explanation.kind.as_str() {
            "duplicate" => "records written twice",
            "failed" => "sends that failed",
            "skipped" => SKIPPED,
            "out-of-order" => "records out of order",
            "nonmonotonic-poll" => "records read again",
            "reprocessed" => "records processed again",
            _ => "the longest pause",
        };
        let ((lines, events), story) = (explanation.lines(ACCOUNT_EVENTS_MAX), Story::of(&explanation));
        let key_events = explanation.key_events();
        let Explanation { partition, offset, value, .. } = explanation;
        Account { title, partition, offset, value: value.unwrap_or_default(), lines, events, key_events, story }
    }
}

/// Finds the anomalies. `unseen` needs the final read, so an incomplete run has none.
fn anomalies_of(outcome: &RunOutcome) -> Anomalies {
    let mut anomalies = check::analyze(&outcome.history);
    if outcome.end != End::Complete {
        anomalies.remove("unseen");
    }
    anomalies
}

/// Summarises the loss of the first lost record.
fn account(facts: &Facts<'_>) -> Option<Account> {
    let (explanation, all) = explain::first_lost(facts)?;
    let partition = &explanation.partition;
    let is_kept = explanation.ruling == Some(Ruling::Unknown);
    let deleted = match explanation.cause() {
        Some(faultline_judge::Cause::Expired) => Some("Deleted"),
        Some(faultline_judge::Cause::TopicDeleted) => Some("Deleted with the topic"),
        _ => None,
    };
    let title = match (deleted, is_kept) {
        (Some(_), _) => "the first deleted record",
        (None, true) => "the first unreadable record",
        (None, false) => "the first lost record",
    };
    let total = match (all.text(), is_kept) {
        (Some(offsets), _) if let Some(deleted) = deleted => {
            format!("{deleted}: offsets {offsets} of {partition}.")
        }
        (Some(lost), false) if all.offsets.is_empty() => format!("Lost in all: {lost} of {partition}."),
        (Some(lost), false) => format!("Lost in all: offsets {lost} of {partition}."),
        (None, false) => format!("It is the only acknowledged record of {partition} that was lost."),
        (Some(unread), true) => {
            format!("The final read did not return the acknowledged offsets {unread} of {partition}.")
        }
        (None, true) => {
            format!("It is the only acknowledged record of {partition} that the final read did not return.")
        }
    };
    let mut account = Account { title, ..Account::of(explanation) };
    account.lines.push(total);
    Some(account)
}

fn judge_expectation(expectation: &Expectation, report: &RunReport) -> ExpectationReport {
    let Expectation { metric, compare, value } = expectation;
    let actual = report.metric(metric);
    ExpectationReport {
        metric: metric.clone(),
        expected: format!("{compare} {}", written(metric, *value)),
        actual,
        passed: compare.holds(actual, *value),
        is_positive: !compare.holds(0, *value),
    }
}

/// The value of a metric as scenario files write it.
fn written(name: &str, value: u64) -> String {
    metric(name).map_or_else(|| value.to_string(), |metric| metric.format_value(value))
}

/// The outcome of each value.
struct Values<'a> {
    all: RecordMap<ValueOutcome<'a>>,
    /// The record keys, if something was compacted in the run.
    keys: Option<Keys<'a>>,
}

struct ValueOutcome<'a> {
    key: &'a str,
    value: &'a serde_json::Value,
    sent: bool,
    failed: bool,
    aborted: bool,
    acked: Option<LostRecord<'a>>,
    read_back: bool,
}

/// An acknowledged record that is gone.
#[derive(Clone, Copy, Debug)]
pub struct LostRecord<'a> {
    pub key: &'a str,
    pub value: &'a serde_json::Value,
    pub offset: Option<i64>,
    pub acked_at: Time,
}

impl<'a> Values<'a> {
    /// If there was no final read, every ok poll counts as read back.
    fn of(outcome: &'a RunOutcome) -> Values<'a> {
        let keys = was_compacted(&outcome.trace).then(|| Keys::of(&outcome.history));
        let mut values = Values { all: RecordMap::with_capacity(outcome.history.len() / 2), keys };
        let read_from = final_read_at(&outcome.trace).unwrap_or(Time::ZERO);
        for event in &outcome.history {
            let at = Time::from_nanos(event.time);
            for op in event.ops() {
                match op {
                    MicroOp::Send { key, value, offset, .. } => {
                        let outcome = values.entry(*key, value);
                        outcome.sent = true;
                        let is_aborted = event.error.as_deref() == Some(ABORTED);
                        outcome.failed |= event.kind == EventType::Fail && !is_aborted;
                        outcome.aborted |= is_aborted;
                        if event.kind == EventType::Ok {
                            outcome.acked.get_or_insert(LostRecord { key, value, offset: *offset, acked_at: at });
                        }
                    }
                    MicroOp::Poll { records } if event.kind == EventType::Ok && at >= read_from => {
                        for (key, records) in records {
                            for (_, value) in records {
                                values.entry(*key, value).read_back = true;
                            }
                        }
                    }
                    MicroOp::Poll { .. } => {}
                }
            }
        }
        values
    }

    /// Whether compaction may have removed the value.
    fn may_be_compacted(&self, outcome: &ValueOutcome<'a>) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.may_be_compacted(outcome.key, outcome.value))
    }

    fn entry(&mut self, key: Name, value: &'a serde_json::Value) -> &mut ValueOutcome<'a> {
        let (sent, failed, aborted, read_back) = Default::default();
        self.all.entry(key, value, || ValueOutcome {
            key: key.as_str(),
            value,
            sent,
            failed,
            aborted,
            acked: None,
            read_back,
        })
    }

    fn counts(&self, complete: bool) -> Counts {
        let mut counts = Counts::default();
        for outcome in self.all.iter() {
            let is_unknown = outcome.sent && outcome.acked.is_none() && !outcome.failed && !outcome.aborted;
            counts.sent += u64::from(outcome.sent);
            counts.acked += u64::from(outcome.acked.is_some());
            counts.failed += u64::from(outcome.failed && outcome.acked.is_none());
            counts.aborted += u64::from(outcome.aborted && !outcome.failed && outcome.acked.is_none());
            counts.unknown += u64::from(is_unknown);
            counts.read += u64::from(outcome.read_back);
            if complete && !outcome.read_back {
                let is_compacted = self.may_be_compacted(outcome);
                counts.lost += u64::from(outcome.acked.is_some() && !is_compacted);
                counts.compacted += u64::from(outcome.acked.is_some() && is_compacted);
                counts.sent_and_missing += u64::from(is_unknown);
            }
        }
        counts
    }

    /// The records that were acknowledged and not read back, in the order of acknowledgement.
    fn lost(&self) -> Vec<LostRecord<'a>> {
        let missing = self.all.iter().filter(|outcome| !outcome.read_back && !self.may_be_compacted(outcome));
        let mut lost: Vec<LostRecord<'a>> = missing.filter_map(|outcome| outcome.acked).collect();
        lost.sort_by(|a, b| (a.acked_at, a.key, a.offset).cmp(&(b.acked_at, b.key, b.offset)));
        lost
    }
}

/// Counts the records of a run by outcome. It leaves `deleted` at zero, because that needs the judge.
pub fn counts(outcome: &RunOutcome) -> Counts {
    Values::of(outcome).counts(outcome.end == End::Complete)
}

/// The time of each loss, in ascending order. It is empty for a run that did not complete.
pub fn lost_times(outcome: &RunOutcome) -> Vec<Time> {
    if outcome.end != End::Complete {
        return Vec::new();
    }
    let values = Values::of(outcome);
    gone::lost_times(outcome, &values.lost())
}

/// Counts the lost records below the offset at which the final reader had to begin.
fn below_log_start(outcome: &RunOutcome) -> u64 {
    let mut starts = BTreeMap::new();
    for event in outcome.trace.iter().filter(|event| event.machine.as_str() == FINAL_READER) {
        if let TraceKind::PositionReset { partition, to, .. } = &event.what {
            starts.insert(partition.as_str(), *to);
        }
    }
    let is_below =
        |lost: &&LostRecord<'_>| lost.offset.zip(starts.get(lost.key)).is_some_and(|(at, start)| at < *start);
    Values::of(outcome).lost().iter().filter(is_below).count() as u64
}

fn was_compacted(trace: &[TraceEvent]) -> bool {
    let is_compaction =
        |what: &TraceKind| matches!(what, TraceKind::Observed(Observation::Log(_, LogEvent::Compacted { .. })));
    trace.iter().any(|event| is_compaction(&event.what))
}

fn final_read_at(trace: &[TraceEvent]) -> Option<Time> {
    trace.iter().find(|event| event.what == TraceKind::Phase(Phase::FinalRead)).map(|event| event.at)
}

fn waits_for_acks(variant: &Variant) -> bool {
    let waits = |workload: &Workload| matches!(workload, Workload::Produce { config, .. } if config.acks != Acks::Zero);
    variant.workloads.iter().any(waits)
}

fn first_evidence(anomalies: &Anomalies) -> BTreeMap<String, Vec<Evidence>> {
    anomalies
        .iter()
        .map(|(name, evidence)| (name.to_owned(), evidence.iter().take(EVIDENCE_MAX).cloned().collect()))
        .collect()
}

fn group_violations(violations: &[Violation], started_at: Time) -> Vec<ViolationReport> {
    let mut groups: Vec<ViolationReport> = Vec::new();
    for Violation { rule, at, subject, breach, .. } in violations {
        let name = rule.name();
        match groups.iter_mut().find(|group| group.name == name) {
            Some(group) => group.count += 1,
            None => groups.push(ViolationReport {
                name,
                count: 1,
                at_ms: at.since(started_at).as_millis() as u64,
                partition: subject.to_string(),
                detail: breach.to_string(),
                facts: breach.clone(),
            }),
        }
    }
    groups
}

fn leading_events(outcome: &RunOutcome) -> Vec<String> {
    let (until, partition) = match outcome.violations.first() {
        Some(violation) => (violation.at, Some(violation.subject.to_string())),
        None if outcome.end == End::Complete => return Vec::new(),
        None => (outcome.trace.last().map_or(Time::ZERO, |event| event.at), None),
    };
    faultline_trace::leading_up_to(&outcome.trace, until, partition.as_deref(), LEADING_EVENTS_MAX)
}

fn fault_reports(variant: &Variant, outcome: &RunOutcome) -> Vec<FaultReport> {
    let report = |(index, fault): (usize, &faultline_scenario::Fault)| {
        let fired = outcome.faults.iter().find(|fired| fired.index == index);
        FaultReport {
            at_ms: fired.map(|fired| fired.at.as_millis()),
            ended_ms: fired.and_then(|fired| fired.ended_at).map(Time::as_millis),
            action: fault.text.0.clone(),
            target: fault.text.1.clone(),
            resolved: fired.map(|fired| fired.resolved.join(", ")).unwrap_or_default(),
            refused: fired.and_then(|fired| fired.refused.clone()),
            line: fault.line,
        }
    };
    variant.faults.iter().enumerate().map(report).collect()
}
