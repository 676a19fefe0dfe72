//! The report of a campaign as text, JSON and HTML. `faultline fuzz` and `faultline merge` print
//! it.

mod charts;
mod fix;
mod incidents;
mod modes;
mod pairs;
mod table;
mod tested;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use faultline_checker::{Cause, Guarantee, Guaranteed};
use faultline_protocol::defect::Defect;
use faultline_run_report::page::{self, Neighbours};
use faultline_run_report::{
    Answer, CheckedRun, Language, Look, SCHEMA, Text, Verdict, confirming_command, count, list,
    wrap,
};
use faultline_scenario::{FaultKind, Needs, Scenario, render};
use itertools::Itertools as _;
use minijinja::value::Serde;
use minijinja::{Value, context};
use serde::Serialize;

pub use self::fix::FixReport;
use self::incidents::{Exclusion, IncidentReport};
use self::modes::ModeReport;
use self::pairs::PairsReport;
pub use self::table::Printer;
use self::tested::TestedReport;
use crate::found::{self, Origin};
use faultline_fuzz::campaign::{CONFIRMATIONS_MAX, Campaign, Found, Known, Tally};
use faultline_fuzz::coverage::Discovery;
use faultline_fuzz::own::incidents::Table;
use faultline_fuzz::rules::cross_check::Explained;
use faultline_fuzz::shard::Plan as _;
use faultline_trial::failure::is_no_bug;
use faultline_trial::known::is_accepted;

/// The number of seeds that a report lists for each failure.
const SEEDS_NAMED: usize = 10;

/// It follows a failed expectation of a scenario that has no `[tolerate]`.
const HINT: &str = "Faults could hit any number of servers at once. To say what must be survived, \
    add [tolerate] with `racks = 1` or `machines = 1` (faultline help fuzzing.md).";

/// The results of a campaign, or of its merged shards.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    schema: u32,
    profile: &'static str,
    defects: Vec<&'static str>,
    first_seed: u64,
    /// The number of runs, including variations.
    seeds_run: u64,
    failing_runs: usize,
    /// The failing runs by their signature. `failures` lacks those that an incident has shown too.
    #[serde(skip)]
    ways: Vec<(String, u64)>,
    /// The named incidents, which a user's scenario meets before the seeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    incidents: Option<Vec<IncidentReport>>,
    /// The failures of a small copy that did not recur at full size.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    only_on_copy: Vec<String>,
    /// The campaign was stopped before it could repeat the failures of a small copy.
    #[serde(skip)]
    has_unconfirmed: bool,
    /// It says how to exclude the kinds of fault that alone break a limit on waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    exclusion: Option<Exclusion>,
    #[serde(skip)]
    tables: Vec<table::TablePage>,
    /// What a user's scenario was put through.
    #[serde(skip_serializing_if = "Option::is_none")]
    tested: Option<TestedReport>,
    /// The reason why the campaign does not pass, although no run has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<String>,
    /// The search is still running, or was stopped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_unfinished: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<&'static str>,
    /// The speed of a single process. Merged shards have none, because they ran on several
    /// machines.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    speed: Option<Speed>,
    failures: Vec<FailureReport>,
    /// One for each variant of a user's scenario for whose failures settings were found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fixes: Vec<FixReport>,
    /// The failure modes, which are counted only for a scenario without expectations.
    #[serde(skip_serializing_if = "Option::is_none")]
    modes: Option<Vec<ModeReport>>,
    /// Known defects of Kafka fail a campaign only by breaking a user's expectation.
    known_defects: Vec<KnownReport>,
    /// The records under each guarantee, in a sample of the runs.
    guarantees: BTreeMap<Guarantee, Guaranteed>,
    explained: Explained,
    /// Only a campaign of generated scenarios has pairs of features.
    #[serde(skip_serializing_if = "Option::is_none")]
    pairs: Option<PairsReport>,
    /// The coverage, which only a merged campaign reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Discovery>,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Speed {
    wall_ms: u64,
    runs_per_second: f64,
}

/// One known defect of Kafka in a report.
#[derive(Clone, Debug, Serialize)]
struct KnownReport {
    cause: String,
    reason: String,
    page: String,
    help: String,
    /// `[tolerate]` names it.
    accepted: bool,
    /// The command that runs the saved scenario of its seed. Only a user's scenario gets one.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
    #[serde(flatten)]
    known: Known,
}

/// One distinct failure in a report.
#[derive(Clone, Debug, Serialize)]
pub struct FailureReport {
    pub signature: String,
    /// No earlier campaign found it. `None` if the campaign was not compared with earlier ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_new: Option<bool>,
    /// The name of the incident, unless a random schedule has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    incident: Option<&'static str>,
    /// The same as a clause, and the metrics that it has broken.
    #[serde(skip)]
    when: Option<String>,
    #[serde(skip)]
    values: Vec<String>,
    /// How its links and its rate differ from those of the user's scenario, if they do.
    #[serde(skip_serializing_if = "Option::is_none")]
    conditions: Option<String>,
    /// The lowest seed that fails this way.
    pub seed: u64,
    /// The lowest ten seeds that fail this way.
    seeds: Vec<u64>,
    /// Runs that failed like this.
    runs: usize,
    /// Its scenario starts a program of this machine.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_commands: bool,
    #[serde(skip)]
    needs: Needs,
    /// The command that reruns the lowest seed.
    command: String,
    /// The file that shows it; `null` if it was not shrunk.
    pub scenario: Option<String>,
    /// The page that plays its runs, relative to the report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<String>,
    faults_before: usize,
    faults_after: usize,
    shrink_ms: u64,
    certificate: Option<&'static str>,
    /// Every broken rule and its first case.
    broken: BTreeMap<String, String>,
    /// The same in the shrunk scenario.
    #[serde(skip)]
    broken_after: Option<BTreeMap<String, String>>,
    /// The kinds of its faults. `None` if nobody has removed the needless ones.
    #[serde(skip)]
    kinds: Option<BTreeSet<FaultKind>>,
    /// The fate of the first lost or duplicated record, and its cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub explanation: Vec<String>,
    /// The failing run of the shrunk scenario.
    #[serde(skip)]
    pub run: Option<Box<CheckedRun>>,
}

const LOOK: Look = Look::plain(80);

/// The unshrunk scenario of a failure, as a file.
pub fn as_drawn(found: &Found, campaign: &Campaign) -> found::File {
    let seed = found.seed();
    let rule = &found.failure.signature.rule;
    let scenario = campaign.saved_scenario(seed);
    let title = format!("As drawn from seed {seed}: {rule}.");
    let text = render(&Scenario { title, ..scenario }, &[]);
    found::File {
        name: format!("{}-{seed}.toml", campaign.profile.name()),
        text,
        verdict: Verdict::Unexpected,
    }
}

/// Saves a user's scenario under the faults of one seed. Returns the command that runs it.
fn save_run<E>(
    campaign: &Campaign,
    seed: u64,
    save: impl Fn(&str, &str) -> Result<PathBuf, E>,
) -> Result<String, E> {
    let own = campaign.own.as_ref().expect("the campaign has a user's scenario");
    let name = Path::new(&own.file).file_stem().unwrap_or_default().to_string_lossy();
    let title = format!("The scenario {name} under the faults of seed {seed}.");
    let scenario = Scenario { title, ..campaign.saved_scenario(seed) };

    let path = save(&format!("{name}-seed-{seed}.toml"), &render(&scenario, &[]))?;
    Ok(scenario.needs().run_command(&path.display().to_string()))
}

impl KnownReport {
    fn of(name: &str, known: Known, accepted: bool) -> Option<KnownReport> {
        let (reason, page, help) = match Cause::ALL.iter().find(|cause| cause.name() == name) {
            Some(&cause) => (faultline_run_report::rule_of(cause), cause.page()?, cause.help()?),
            None => {
                let defect = Defect::named(name)?;
                let (page, help) = match defect.page() {
                    Some(page) => (format!("docs/findings/{page}.md"), format!("{page}.md")),
                    None => ("docs/reference/known-defects.md".to_owned(), "defects".to_owned()),
                };
                (defect.sentence().to_owned(), page, format!("faultline help {help}"))
            }
        };

        let reason = reason.trim_end_matches('.').to_owned();
        Some(KnownReport {
            cause: name.to_owned(),
            reason,
            page,
            help,
            accepted,
            command: None,
            known,
        })
    }
}

impl FailureReport {
    pub fn of(found: &Found, campaign: &Campaign) -> FailureReport {
        let scenario = campaign.deciding(found.seed());
        let faults = scenario.variants[0].faults.len();
        let own = campaign.own.as_ref().map(|own| own.variant_of(found.seed()));
        FailureReport {
            conditions: own.and_then(|own| incidents::conditions_of(&scenario, &own)),
            signature: found.failure.signature.to_string(),
            is_new: None,
            incident: None,
            when: None,
            values: Vec::new(),
            kinds: None,
            seed: found.seed(),
            seeds: found.seeds.iter().copied().take(SEEDS_NAMED).collect(),
            runs: found.seeds.len(),
            has_commands: scenario.has_commands(),
            needs: scenario.needs(),
            command: Campaign { first_seed: found.seed(), seeds: 1, ..campaign.clone() }.command(),
            scenario: None,
            page: None,
            faults_before: faults,
            faults_after: faults,
            shrink_ms: 0,
            certificate: None,
            broken: found.failure.broken.clone(),
            broken_after: None,
            explanation: Vec::new(),
            run: None,
        }
    }

    /// Shrinks the scenario of a failure. The caller writes the file.
    pub fn shrunk(
        found: &Found,
        campaign: &Campaign,
        on_smaller: &dyn Fn(&Scenario),
    ) -> (FailureReport, found::File) {
        let case = campaign.harmful_case(found).unwrap_or_else(|| found.clone());
        let shrunk = campaign.shrink(&case, on_smaller);
        let variant = &shrunk.scenario.variants[0];
        let kinds = variant.faults.iter().filter_map(|fault| FaultKind::of(fault, variant));
        let report = FailureReport {
            kinds: Some(kinds.collect()),
            broken_after: Some(shrunk.failure.broken.clone()),
            faults_before: shrunk.faults_before,
            faults_after: shrunk.faults_after,
            shrink_ms: shrunk.time.as_millis() as u64,
            certificate: Some(shrunk.certificate()),
            ..FailureReport::of(found, campaign)
        };
        let origin = match &campaign.own {
            Some(own) => Origin::File(&own.file),
            None => Origin::Fuzzer { profile: campaign.profile, seed: case.seed() },
        };
        (report, found::file(&shrunk, origin))
    }

    fn is_known(&self) -> bool {
        self.is_new == Some(false)
    }

    /// The answer on its run. One of the `fixes` that repairs it replaces the fix of it alone.
    fn answer(&self, fixes: &[FixReport], language: Language) -> Option<Answer> {
        let run = std::slice::from_ref(self.run.as_deref()?);
        if fixes.iter().any(|fix| fix.repairs(self)) {
            Some(Answer::without_fix(run, language))
        } else {
            Some(Answer::of(run, language))
        }
    }

    /// The shrunk faults, the answer, and the command.
    fn write_briefly(&self, text: &mut String, fixes: &[FixReport], look: Look) {
        let (Some(run), Some(file)) = (&self.run, &self.scenario) else {
            if let Some(when) = &self.when {
                let what =
                    if self.values.is_empty() { &self.signature } else { &list(&self.values) };
                wrap(text, &format!("When {when}{}: {what}", self.conditions()), "", look);
                let run = |file: &String| self.needs.run_command(file);
                let command = self.scenario.as_ref().map_or(self.command.clone(), run);
                let _ = writeln!(text, "{} {command}", look.bold("Reproduce:"));
                return;
            }
            for (rule, detail) in &self.broken {
                wrap(text, &format!("{rule}{}: {detail}", self.conditions()), "", look);
            }
            let _ = writeln!(text, "{} {}", look.bold("Reproduce:"), self.command);
            if let Some(file) = &self.scenario {
                let command = self.needs.run_command(file);
                let _ = writeln!(text, "{} {command}", look.bold("Saved:"));
            }
            return;
        };

        wrap(text, &self.origin(), "", look);

        let answer = self.answer(fixes, look.language).expect("it has a run");
        text.extend(["\n", &answer.first_part(look), &answer.second_part(look)]);

        let command = self.needs.run_command(file);
        let _ = writeln!(text, "\n{} {command}", look.bold("Reproduce:"));

        // A confirmation plays only this failure, and could pass while the file is still unsafe.
        if fixes.is_empty()
            && self.when.is_none()
            && let Some(command) = confirming_command(run)
        {
            let _ = writeln!(text, "{} {command}", look.bold("Confirm the change:"));
        }
    }

    /// Its conditions after a comma, or nothing.
    fn conditions(&self) -> String {
        self.conditions.as_ref().map_or_else(String::new, |conditions| format!(", {conditions}"))
    }

    fn origin(&self) -> String {
        if let Some(when) = &self.when {
            return format!("When {when}{}:", self.conditions());
        }

        let before = count(self.faults_before as u64, "fault");
        let after = self.faults_after;
        let is_certified = self.certificate == Some("complete") && after > 1;
        let needed = if is_certified { ", and each is needed" } else { "" };
        let shrunk = format!("Seed {} was shrunk from {before} to {after}{needed}.", self.seed);
        match &self.conditions {
            Some(conditions) => format!("{shrunk} It runs {conditions}."),
            None => shrunk,
        }
    }

    fn text(&self) -> String {
        let mut text = String::new();
        let mark = if self.is_new == Some(true) { "new: " } else { "" };
        let origin = match &self.when {
            Some(when) => format!("when {when}"),
            None => format!("seed {}, {}", self.seed, count(self.runs as u64, "run")),
        };
        let _ = writeln!(text, "\n{mark}{} ({origin})", self.signature);
        for (rule, detail) in self.broken_after.as_ref().unwrap_or(&self.broken) {
            wrap(&mut text, &format!("{rule}: {detail}"), "  ", LOOK);
        }

        if let (Some(scenario), Some(certificate)) = (&self.scenario, self.certificate) {
            let needed = if certificate == "complete" && self.faults_after > 0 {
                ", and each is needed"
            } else {
                ""
            };
            let _ = writeln!(
                text,
                "  shrunk from {} to {} faults in {:.1} s{needed}\n  {}",
                self.faults_before,
                self.faults_after,
                self.shrink_ms as f64 / 1000.0,
                self.needs.run_command(scenario)
            );
        } else if let (Some(scenario), Some(_)) = (&self.scenario, self.incident) {
            let _ = writeln!(text, "  {}", self.needs.run_command(scenario));
        }
        text
    }
}

impl Report {
    /// Builds a report that lists new failures first.
    pub fn of(
        campaign: &Campaign,
        tally: &Tally,
        tables: &[Table],
        mut failures: Vec<FailureReport>,
    ) -> Report {
        failures.sort_by_key(|failure| failure.is_known());
        let speed = if tally.wall.is_zero() {
            None
        } else {
            Some(Speed {
                wall_ms: tally.wall.as_millis() as u64,
                runs_per_second: (tally.runs_per_second() * 10.0).round() / 10.0,
            })
        };

        let own = campaign.own.as_ref().map(|own| own.scenario().expect("the campaign has run it"));
        let tested = campaign.own.as_ref().map(|_| TestedReport::of(campaign, tally, tables));
        let gap = if failures.is_empty() { campaign.gap(tally, tables) } else { None };

        let cases = tables.iter().flat_map(Table::failures).map(|(_, case)| &case.failure);
        let needs_hint = tested.as_ref().is_some_and(|tested| tested.budget.is_none())
            && tally.found.iter().map(|found| &found.failure).chain(cases).any(is_no_bug);

        let tolerance = own.as_ref().and_then(|own| own.variants[0].tolerance.as_ref());
        let incidents = IncidentReport::all(tables);
        let mut only_on_copy = Vec::new();
        for incident in incidents.iter().filter(|it| it.row.fails_only_on_copy) {
            only_on_copy.push(incident.label());
        }
        for found in &tally.only_on_copy {
            let rule = &found.failure.signature.rule;
            let seeds = count(found.seeds.len() as u64, "seed");
            let repeated = found.seeds.len().min(CONFIRMATIONS_MAX);
            only_on_copy.push(format!("{rule} with {seeds}, of which {repeated} ran again"));
        }

        let file = campaign.own.as_ref().map_or("", |own| &own.file);
        let page = |table: &Table| Printer::new(table, file, LOOK).page(table);

        let known = |(name, &known): (&String, &Known)| {
            let accepted = own.as_ref().is_some_and(|own| is_accepted(&own.variants[0], name));
            KnownReport::of(name, known, accepted)
        };

        let way = |found: &Found| (found.failure.signature.to_string(), found.seeds.len() as u64);

        Report {
            schema: SCHEMA,
            profile: campaign.profile.name(),
            defects: campaign.defects.iter().map(Defect::name).collect(),
            first_seed: campaign.first_seed,
            seeds_run: tally.runs,
            failing_runs: tally.failing_runs(),
            ways: tally.found.iter().map(way).collect(),
            incidents: own.as_ref().map(|_| incidents),
            only_on_copy,
            has_unconfirmed: !tally.unconfirmed.is_empty(),
            exclusion: tolerance.and_then(|it| incidents::exclusion(tables, &failures, it)),
            tables: tables.iter().map(page).collect(),
            tested,
            gap,
            is_unfinished: false,
            hint: if needs_hint { Some(HINT) } else { None },
            speed,
            failures,
            fixes: Vec::new(),
            known_defects: tally.known.iter().filter_map(known).collect(),
            guarantees: tally.guarantees.clone(),
            explained: tally.explained,
            modes: None,
            pairs: tally.pairs.as_ref().map(|pairs| PairsReport::of(pairs, campaign.profile)),
            coverage: None,
        }
    }

    /// Gives each failure mode and each known defect of a user's scenario a file. `save` gets its
    /// name and its text, and returns its path.
    pub fn add_examples<E>(
        &mut self,
        campaign: &Campaign,
        tally: &Tally,
        save: impl Fn(&str, &str) -> Result<PathBuf, E>,
    ) -> Result<(), E> {
        if campaign.own.is_none() {
            return Ok(());
        }

        self.modes = ModeReport::all(campaign, tally, &save)?;
        for defect in &mut self.known_defects {
            defect.command = Some(save_run(campaign, defect.known.seed, &save)?);
        }
        Ok(())
    }

    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("metrics are finite") + "\n"
    }

    /// Notes that the search has not reached its end, so that it cannot pass.
    pub fn note_unfinished(&mut self) {
        self.is_unfinished = true;
        if self.failures.is_empty() {
            self.gap = Some("the search has not reached its end".to_owned());
        }
    }

    fn verdict(&self) -> String {
        let new = self.failures.iter().filter(|failure| failure.is_new == Some(true)).count();
        let verdict = match self.failures.len() {
            0 if let Some(gap) = &self.gap => format!("no pass ({gap})"),
            0 if self.known_defects.is_empty() && self.modes.is_none() => {
                "nothing found".to_owned()
            }
            0 => "no failure".to_owned(),
            1 => "1 failure".to_owned(),
            n => format!("{n} distinct failures"),
        };

        let is_compared = self.failures.iter().any(|failure| failure.is_new.is_some());
        match (self.failures.len(), new) {
            _ if !is_compared => verdict,
            (1, 0) => format!("{verdict} (not new)"),
            (1, _) => format!("{verdict} (new)"),
            (_, 0) => format!("{verdict} (none new)"),
            _ => format!("{verdict} ({new} new)"),
        }
    }

    /// Summarises how many runs were made and how many failed.
    fn what(&self) -> String {
        let Report { profile, defects, first_seed, seeds_run, failing_runs, .. } = self;
        let with = if defects.is_empty() {
            String::new()
        } else {
            format!(" with {}", defects.join(", "))
        };
        let speed = self.speed.map_or_else(String::new, |Speed { wall_ms, runs_per_second }| {
            format!(" {:.1} s, {runs_per_second:.1} runs per second,", wall_ms as f64 / 1000.0)
        });
        format!(
            "{} of profile {profile}{with}, seeds from {first_seed} on:{speed} {}",
            count(*seeds_run, "run"),
            count(*failing_runs as u64, "failing run")
        )
    }

    /// Estimates whether more seeds are worth their time. The chance that the next run finds a new
    /// failure is about the share of runs whose failure was unique (Good and Turing).
    fn outlook(&self) -> String {
        let once = self.ways.iter().filter(|(_, runs)| *runs == 1).count() as u64;
        // The rule of three gives this bound with 95 % confidence.
        let bound = self.seeds_run / 3;

        match self.seeds_run.checked_div(once) {
            None if self.gap.is_some() => "These runs say nothing about further ones.".to_owned(),
            None if bound < 2 => "These runs are too few to predict further ones.".to_owned(),
            None if self.ways.is_empty() => format!("Fewer than one in {bound} such runs fails."),
            None => format!("Fewer than one in {bound} further runs would show another failure."),
            Some(..2) => "More seeds will find more: most runs show a new failure.".to_owned(),
            Some(runs) => {
                format!("More seeds will find more: about one run in {runs} shows a new failure.")
            }
        }
    }

    /// Summarises the coverage, and estimates in the same way whether more runs would add to it.
    fn reach(&self) -> String {
        let Some(Discovery { points, reached_once, never_reached, phases_never_reached, .. }) =
            &self.coverage
        else {
            return String::new();
        };

        let never: usize = never_reached.values().map(Vec::len).sum();
        let outlook = match self.seeds_run.checked_div(*reached_once) {
            Some(0 | 1) => "Almost every further run would reach a new point.".to_owned(),
            Some(runs) => format!("About one in {runs} further runs would reach a new point."),
            None => "More seeds will hardly reach another point.".to_owned(),
        };

        let phases = count(phases_never_reached.len() as u64, "phase");
        let never = count(never as u64, "other point");
        format!(
            "Coverage: {points} points were reached.\n\
             Never reached: {phases} and {never}.\n\
             {outlook}\n"
        )
    }

    /// How many runs failed, and the answer for each distinct failure.
    pub fn brief(&self, look: Look) -> String {
        let Report { failing_runs, seeds_run, failures, .. } = self;
        if let Some(modes) = &self.modes
            && failures.is_empty()
            && self.gap.is_none()
        {
            let notes = self.tested.iter().flat_map(TestedReport::scenario_rows);
            let mut text = modes::text(modes, *seeds_run, look);
            for (label, note) in notes {
                wrap(&mut text, &note, &format!("{label:<9}"), look);
            }
            return text + &self.known_text();
        }

        let runs = count(*seeds_run, "run");
        let ways = self.ways.len();
        let of_seeds = match (*failing_runs, ways) {
            _ if *seeds_run == 0 => None,
            (0, _) if self.has_unconfirmed || !self.only_on_copy.is_empty() => {
                Some(format!("No failure in {runs} was confirmed at full size."))
            }
            (0, _) => Some(format!("None of {runs} failed.")),
            (_, ..=1) => Some(format!("{failing_runs} of {runs} failed.")),
            _ => Some(format!("{failing_runs} of {runs} failed, in {ways} different ways.")),
        };
        let of_incidents = self.incidents.as_deref().and_then(IncidentReport::summary);
        let headline = match &self.gap {
            Some(gap) => format!("Not passed after {runs}: {gap}."),
            None => of_incidents.into_iter().chain(of_seeds).join(" "),
        };

        let mut lines = String::new();
        wrap(&mut lines, &headline, "", look);

        let mut text = look.bold(lines.trim_end()) + "\n";
        for failure in failures {
            text.push('\n');
            failure.write_briefly(&mut text, &self.fixes, look);
        }
        text.extend(self.fixes.iter().map(|fix| fix.text(look)));

        if failures.is_empty() {
            text += &self.pairs_text(look);
        }
        text + &self.tested_text(look) + &self.modes_text(look) + &self.known_text()
    }

    /// What a campaign without a failure has tried, and the notes on its scenario.
    fn tested_rows(&self) -> Vec<(&'static str, String)> {
        match &self.tested {
            Some(tested) if self.failures.is_empty() => tested.rows(),
            Some(tested) => tested.scenario_rows(),
            None => Vec::new(),
        }
    }

    fn tested_text(&self, look: Look) -> String {
        let mut text = String::new();
        for (label, row) in self.tested_rows() {
            wrap(&mut text, &row, &format!("{label:<9}"), look);
        }

        // The terminal shows a table before its confirmation, and so without this note.
        let rows = self.incidents.iter().flatten().map(|incident| &incident.row);
        let late_note = table::close_pass(rows.filter(|row| row.fails_only_on_copy));
        for remark in self.remarks().into_iter().chain(late_note) {
            text.push('\n');
            wrap(&mut text, &remark, "", look);
        }
        if let Some(Exclusion { reason, set }) = &self.exclusion {
            text.push('\n');
            wrap(&mut text, reason, "", look);
            let _ = writeln!(text, "  --set {set}");
        }
        text
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if !self.only_on_copy.is_empty() {
            let all = self.only_on_copy.join("; ");
            remarks.push(format!("These failed on the copy, but not at full size: {all}."));
        }
        remarks.extend(self.hint.map(str::to_owned));
        remarks
    }

    fn pairs_text(&self, look: Look) -> String {
        let mut text = String::new();
        if let Some(pairs) = &self.pairs {
            wrap(&mut text, &pairs.text(), "", look);
        }
        text
    }

    fn modes_text(&self, look: Look) -> String {
        let Some(modes) = &self.modes else { return String::new() };
        format!("\n{}", modes::text(modes, self.seeds_run, look))
    }

    /// Every metric of the campaign.
    pub fn text(&self) -> String {
        let failures: String = self.failures.iter().map(FailureReport::text).collect();
        // A single process may have stopped early, so only a merged campaign gets an outlook.
        let outlook = if self.speed.is_none() {
            self.outlook() + "\n" + &self.reach()
        } else {
            String::new()
        };
        let mut text = String::new();
        wrap(&mut text, &format!("{} in {}", self.verdict(), self.what()), "", LOOK);
        text + &outlook
            + &self.pairs_text(LOOK)
            + &failures
            + &String::from_iter(self.fixes.iter().map(|fix| fix.text(LOOK)))
            + &self.tested_text(LOOK)
            + &self.modes_text(LOOK)
            + &self.known_text()
            + &self.guarantees_text()
            + &self.explained_text()
    }

    fn explained_text(&self) -> String {
        let Explained { records, records_not_known, waited_ms, waited_ms_not_known } =
            self.explained;
        if records + waited_ms == 0 {
            return String::new();
        }
        format!(
            "\nNo failure mode is known, in the runs that were explained:\n  \
             for {records_not_known} of {records} harmed records\n  \
             for {} of {} seconds of waiting\n",
            waited_ms_not_known.div_ceil(1000),
            waited_ms.div_ceil(1000)
        )
    }

    /// A campaign finds no bug in records that are under no guarantee, so these shares say how much
    /// it has checked.
    fn guarantees_text(&self) -> String {
        let mut text = String::new();
        for (guarantee, Guaranteed { sent, granted, in_force }) in &self.guarantees {
            if *granted == 0 {
                continue;
            }
            let given = 100 * granted / sent;
            let applying = 100 * in_force / granted;
            let _ = writeln!(
                text,
                "  {guarantee:<14}given to {given:>3} %, and applies to {applying:>3} % of those"
            );
        }

        if text.is_empty() {
            text
        } else {
            format!("\nRecords under each guarantee, in a sample of the runs:\n{text}")
        }
    }

    fn known_text(&self) -> String {
        if self.known_defects.is_empty() {
            return String::new();
        }

        let remark = match self.tested {
            Some(_) => "`known-defects` in [tolerate] can accept",
            None => "do not count as failures",
        };
        let mut text = "\n".to_owned();
        wrap(
            &mut text,
            &format!("Known or suspected defects of Kafka that did harm, which {remark}:"),
            "",
            LOOK,
        );
        for KnownReport { cause, reason, help, accepted, command, known, .. } in &self.known_defects
        {
            let mark = if *accepted { " (accepted)" } else { "" };
            let runs = count(known.runs, "run");
            let line =
                format!("{cause}{mark}, in {runs}, first seed {}: {reason} ({help})", known.seed);
            wrap(&mut text, &line, "  - ", LOOK);
            if let Some(command) = command {
                let _ = writeln!(text, "    {command}");
            }
        }
        text
    }

    /// Renders a self-contained HTML page. `command` is the command that reproduces it.
    pub fn page(&self, command: &str) -> Result<String, minijinja::Error> {
        let charts = self.charts();
        let charts =
            Vec::from_iter(charts.iter().map(|(_, picture)| picture.html(Language::English)));
        let origin = page::Origin {
            input: Text::verbatim(format!(
                "scenarios that the fuzzer drew with the profile {}",
                self.profile
            )),
            seeds: (self.seeds_run > 0).then(|| page::seeds(self.first_seed, self.seeds_run)),
            command: Some(command.to_owned()),
            neighbours: Some(Neighbours::beside("campaign.svg")),
        };
        let first = self.failures.first().and_then(|failure| {
            Some((failure.origin(), failure.answer(&self.fixes, Language::English)?))
        });
        let fixes = Vec::from_iter(self.fixes.iter().map(|fix| (fix.answer(), fix.result())));
        let run_commands =
            Vec::from_iter(self.failures.iter().map(|failure| {
                failure.scenario.as_ref().map(|file| failure.needs.run_command(file))
            }));
        let values = context! {
            charts,
            run_commands => Value::from(Serde(run_commands)),
            verdict => self.verdict(),
            what => self.what(),
            outlook => self.outlook(),
            tested => Value::from(Serde(self.tested_rows())),
            pairs => self.pairs.as_ref().map(PairsReport::text),
            remarks => self.remarks(),
            exclusion => Value::from(Serde(&self.exclusion)),
            tables => Value::from(Serde(&self.tables)),
            incidents => Value::from(Serde(&self.incidents)),
            summary => self.incidents.as_deref().and_then(IncidentReport::summary),
            has_passed => self.failures.is_empty() && self.gap.is_none(),
            is_unfinished => self.is_unfinished,
            has_seeds => self.seeds_run > 0,
            failing_runs => self.failing_runs,
            seeds_run => self.seeds_run,
            fixes => Value::from(Serde(fixes)),
            first => Value::from(Serde(first)),
            failures => Value::from(Serde(&self.failures)),
            known_defects => Value::from(Serde(&self.known_defects)),
            reach => self.reach(),
            coverage => Value::from(Serde(&self.coverage)),
        };
        page::render(include_str!("campaign.html"), &origin, values)
    }
}

#[cfg(test)]
mod tests {
    use faultline_checker::{Failure, Signature};

    use super::*;
    use faultline_fuzz::Profile;

    /// A merged campaign of 3,000 runs. `failing` gives the number of runs for each failure.
    fn merged(failing: &[u64]) -> Report {
        let found = |(at, runs): (usize, &u64)| Found {
            confirmed: None,
            failure: Failure {
                signature: Signature { rule: format!("rule-{at}").into(), site: String::new() },
                broken: BTreeMap::from([(format!("rule-{at}"), "<record 7>".to_owned())]),
            },
            seeds: (1..=*runs).collect::<BTreeSet<u64>>(),
        };
        let campaign = Campaign::plain(Profile::All, 3_000);
        let tally = Tally {
            runs: 3_000,
            found: failing.iter().enumerate().map(found).collect(),
            ..Tally::default()
        };
        let report = |found: &Found| FailureReport {
            is_new: Some(found.failure.signature.rule.to_string() == "rule-1"),
            ..FailureReport::of(found, &campaign)
        };
        let failures = tally.found.iter().map(report).collect();
        Report::of(&campaign, &tally, &[], failures)
    }

    #[test]
    fn a_report_says_whether_more_seeds_are_worth_their_time() {
        assert!(merged(&[]).text().ends_with("Fewer than one in 1000 such runs fails.\n"));
        assert!(
            merged(&[2, 9])
                .text()
                .contains("Fewer than one in 1000 further runs would show another")
        );
        assert!(merged(&[1, 9, 1]).text().contains("about one run in 1500 shows a new failure"));
    }

    #[test]
    fn known_defects_are_counted_apart_from_failures() {
        let tally = Tally {
            runs: 9,
            known: [("lost-revocation".to_owned(), Known { runs: 2, seed: 7 })].into(),
            ..Tally::default()
        };
        let report = Report::of(&Campaign::plain(Profile::All, 9), &tally, &[], Vec::new());
        let page = report.page("faultline merge campaign").expect("the template is valid");
        assert!(
            report.text().starts_with("no failure in 9 runs")
                && report.text().contains("2 runs, first seed 7")
        );
        assert!(
            [report.text(), report.json(), page]
                .iter()
                .all(|text| text.contains("lost-revocation.md"))
        );
    }

    #[test]
    fn a_report_says_that_no_failure_is_new() {
        assert!(merged(&[2]).text().starts_with("1 failure (not new) in 3000 runs"));
    }

    #[test]
    fn the_page_says_which_run_it_describes_and_what_no_run_reached() {
        let mut report = merged(&[2]);
        report.failures[0].explanation = vec!["the explanation".to_owned()];
        report.coverage = Some(Discovery::of([].into_iter()));
        let page = report.page("faultline merge campaign").expect("the template is valid");
        let parts = [
            "seed 1, before shrinking",
            "record 7",
            "run of the shrunk",
            "the explanation",
            "follower: truncating",
        ];
        assert!(
            parts
                .map(|part| page.find(part).unwrap_or_else(|| panic!("no {part} in {page}")))
                .is_sorted()
        );
    }

    #[test]
    fn what_is_new_comes_first() {
        let report = merged(&[2, 2, 2]);
        assert!(
            report.text().starts_with("3 distinct failures (1 new) in 3000 runs of profile all")
        );
        let page = report.page("faultline merge campaign").expect("the template is valid");
        let place = |text: &str| page.find(text).unwrap_or_else(|| panic!("no {text} in {page}"));
        assert!(
            place("</span> rule-1") < place("<h2>rule-0")
                && place("<h2>rule-0") < place("<h2>rule-2")
        );
        assert!(page.contains("&lt;record 7&gt;"), "what a run says is text");
    }
}
