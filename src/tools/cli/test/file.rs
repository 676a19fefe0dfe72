//! Writes an incident of `faultline test` as a scenario file. Strings and lists in JSON are also
//! TOML.

use std::path::PathBuf;
use std::time::Duration;

use faultline_run_report::folder::OutputFolder;
use faultline_scenario::escape::comment;
use faultline_scenario::{Scenario, parse_duration, separate};
use itertools::Itertools as _;
use serde_json::json;

use super::baseline::Baseline;
use super::incidents::{ProgramIncident, Seeds};
use super::{TestArgs, machine_name};

/// The input begins when a new group has had the time to form.
pub(super) const INPUT_START: Duration = Duration::from_secs(8);
/// The machine of `--input`.
pub(super) const INPUT: &str = "input";
/// The machine that writes the input without that option.
pub(super) const DEFAULT_INPUT: &str = "producer-1";
/// The machine and the transactional id of the producer that aborts.
pub(super) const ABORTED: &str = "aborted-input";

impl ProgramIncident {
    /// Writes its file, and reads it back. The run lasts for `least` and the time of its faults.
    pub fn scenario(
        &self,
        args: &TestArgs,
        baseline: &Baseline,
        least: Duration,
    ) -> anyhow::Result<Scenario> {
        let name = machine_name(args);
        let last = self.faults.iter().filter_map(|fault| start_of(fault)).max().unwrap_or_default();
        let seconds = (least + self.lasts).max(last + Duration::from_secs(3)).as_secs();
        let claim = match args.check {
            Some(_) => "ends with the right result",
            None => "loses nothing, and no retry writes a record twice,",
        };

        let mut text = comment(&format!("{name} {claim} in the incident {}.", self.name));
        text += &format!("#\n{}", comment(&self.summary));
        if let Seeds::Only(seed) = self.seeds {
            text += &format!("seed = {seed} # The faults are timed for this seed.\n");
        }
        text +=
            &format!("duration = '{seconds}s'\n{}", cluster(args, baseline, self.topic.as_ref()));

        let (own_start, input_start) = match baseline.job_start {
            Some(start) => (start, Duration::ZERO),
            None => (Duration::ZERO, INPUT_START + self.input_delay),
        };
        text += &instance(args, baseline, &name, own_start);
        if let Some(start) = self.second_instance {
            text += &instance(args, baseline, &format!("{name}-2"), start);
        }
        for (name, command) in &args.with {
            text += &workload(args, "companion", name, &shell(command));
        }

        if baseline.is_at_work && baseline.input.is_some() {
            text += &format!(
                "{}start = '{}s'\n",
                input(args, baseline.main_topic())?,
                input_start.as_secs()
            );
        }
        if let Some(start) = self.aborted_input {
            text += &format!("{}start = '{}s'\n", aborted(args, baseline)?, start.as_secs());
        }

        text.extend(self.faults.iter().map(|fault| format!("\n[[fault]]\n{fault}")));
        text += &expectations(args, baseline, self);

        let inherited = args.env.iter().filter(|variable| variable.is_inherited);
        let inherited = inherited.map(|variable| variable.name.as_str()).collect_vec();
        let (text, secrets) = separate(&text, &inherited);
        Ok(faultline_scenario::load(&save(args, &self.name, &text)?)?.with_secrets(&secrets))
    }
}

/// Writes the scenario file with this name, and returns its path.
pub(super) fn save(args: &TestArgs, name: &str, text: &str) -> anyhow::Result<PathBuf> {
    Ok(OutputFolder::new(&args.out).write(format!("{name}.toml"), text)?)
}

fn cluster(
    TestArgs { partitions, .. }: &TestArgs,
    baseline: &Baseline,
    further: Option<&String>,
) -> String {
    let mut text = format!(
        "\n[cluster.config]\n'default.replication.factor' = 3\n'min.insync.replicas' = 2\n\
         'num.partitions' = {partitions}\n"
    );
    let main = baseline.main_topic();
    for topic in std::iter::once(main).chain(
        baseline
            .topics
            .iter()
            .merge(further)
            .dedup()
            .map(String::as_str)
            .filter(|topic| *topic != main),
    ) {
        text += &format!(
            "\n[[topic]]\nname = '{topic}'\npartitions = {partitions}\nreplication-factor = 3\n"
        );
    }
    text
}

/// The keys that all commands have.
fn workload(args: &TestArgs, kind: &str, name: &str, words: &[String]) -> String {
    let here = json!(std::env::current_dir().unwrap_or_default());
    let text = format!(
        "\n[[workload]]\nkind = '{kind}'\nprogram = '{name}'\ncommand = {}\n",
        json!(words)
    );
    let variables = args.env.iter().map(|it| (it.name.clone(), it.value.clone())).collect_vec();
    format!("{text}directory = {here}\n{}", table("environment", &variables))
}

fn application(args: &TestArgs, name: &str, words: &[String], topic: &str) -> String {
    let security = table("logins", &args.login) + &key("ca-file", &args.ca_file);
    format!("{}topic = '{topic}'\n{security}", workload(args, "application", name, words))
}

fn instance(args: &TestArgs, baseline: &Baseline, name: &str, start: Duration) -> String {
    let mut text = application(args, name, &args.command, baseline.main_topic());
    if baseline.is_at_work {
        text += &key("check", &args.check);
        if baseline.input.is_some() {
            text += &key("processed", &args.processed);
        }
    }
    if baseline.keeps_running {
        text += "keeps-running = true\n";
    }
    text + &format!("start = '{}s'\n", start.as_secs())
}

/// Writes the workload that produces the input. Each default record has a key of its own, so all
/// partitions get their share at all times.
fn input(args: &TestArgs, topic: &str) -> anyhow::Result<String> {
    Ok(match &args.input {
        Some(input) => application(
            args,
            INPUT,
            &super::feed::command(args, topic)?.unwrap_or_else(|| shell(input)),
            topic,
        ),
        None => format!(
            "\n[[workload]]\nkind = 'produce'\ntopic = '{topic}'\nrecords = 1000\nkeys = 1000\n\
             rate = 200\n\
             acks = 'all'\n"
        ),
    })
}

/// The producer whose transaction is aborted. A scenario's own producer would abort without waiting
/// for its sends, so its records might never reach a log.
fn aborted(args: &TestArgs, baseline: &Baseline) -> anyhow::Result<String> {
    let words = super::feed::aborting(args, baseline)?;
    Ok(application(args, ABORTED, &words, baseline.main_topic()))
}

fn shell(command: &str) -> Vec<String> {
    ["sh", "-c", command].map(str::to_owned).into()
}

fn key(name: &str, value: &Option<String>) -> String {
    value.iter().map(|value| format!("{name} = {}\n", json!(value))).collect()
}

/// Writes an inline table, or nothing if it has no pairs. Of two pairs with the same key, the later
/// one counts.
fn table(name: &str, pairs: &[(String, String)]) -> String {
    let pairs = std::collections::BTreeMap::from_iter(pairs.iter().cloned());
    let entries =
        pairs.iter().map(|(key, value)| format!("{} = {}", json!(key), json!(value))).join(", ");
    if entries.is_empty() { entries } else { format!("{name} = {{ {entries} }}\n") }
}

/// The value of `at` in the text of a fault, if it is a fixed time.
fn start_of(fault: &str) -> Option<Duration> {
    let at = fault.lines().find_map(|line| line.strip_prefix("at = "))?;
    parse_duration(at.trim_matches('"')).ok()
}

/// Writes the table `[expect]`. With `--check`, that command decides whether a repetition has done
/// harm.
fn expectations(args: &TestArgs, baseline: &Baseline, incident: &ProgramIncident) -> String {
    let mut of_input = Vec::new();
    if args.processed.is_some() && baseline.input.is_some() {
        of_input.extend(["skipped = 0", "unprocessed = 0"]);
        if args.exactly_once && args.check.is_none() {
            of_input.push("reprocessed = 0");
        }
    }
    // The run without faults is no reference for aborted records, because it may read them too.
    let has_aborted = incident.aborted_input.is_some() || baseline.has_aborted_input;
    if has_aborted && !baseline.is_share_consumer {
        of_input.push("aborted-read = 0");
    }

    let mut text = "\n[expect]\n".to_owned();
    if !of_input.is_empty() {
        text += &format!("'*' = {{ {} }}\n", of_input.join(", "));
    }

    for output in &baseline.outputs {
        let mut metrics = "lost = 0".to_owned();
        if args.exactly_once || args.check.is_none() {
            metrics += ", duplicated = 0";
        }
        if let Some((distinct @ 1.., redundant)) = output.expected {
            metrics += &format!(", distinct = '>= {distinct}'");
            if redundant > 0 {
                metrics += &format!(", read = '>= {}'", distinct + redundant);
            }
            if args.exactly_once {
                metrics += &format!(", redundant = '<= {redundant}'");
            }
        }
        text += &format!("'topic={}' = {{ {metrics} }}\n", output.topic);
    }
    text
}
