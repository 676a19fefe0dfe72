//! Checks the path of a long wait by experiment, on generated services with mixed libraries and
//! both group protocols. Each timeout is halved in turn, and Why must name one that then matters.

use std::convert::Infallible;
use std::time::Duration;

use faultline_fuzz::generate::service::{Service, Settings};
use faultline_run_report::{CheckedRun, Language, Metric, View, answer};
use faultline_runner::pool::{cores, in_order};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, Variant, Workload, parse, with_overrides};
use faultline_testkit::sample;
use itertools::Itertools as _;
use regex::Regex;
use serde_json::Value;

use super::laws::service_of;

const OF_CLIENTS: [&str; 5] = [
    "session.timeout.ms",
    "transaction.timeout.ms",
    "request.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "max.poll.interval.ms",
];
const OF_BROKERS: [&str; 3] =
    ["broker.session.timeout.ms", "group.consumer.session.timeout.ms", "replica.lag.time.max.ms"];

/// Brokers would otherwise reject half a session.
const BOUNDS: &str = "group.min.session.timeout.ms=1000 and \
                      group.consumer.min.session.timeout.ms=10000";

/// A shorter wait has too few steps to tell timeouts apart.
const LONG_MS: u64 = 15_000;

/// One long wait, with its answer and with its length when a timeout is halved.
struct Wait {
    seed: u64,
    text: String,
    ms: u64,
    answer: Value,
    halved: Vec<(&'static str, u64)>,
}

impl Wait {
    fn of(seed: u64) -> Option<Wait> {
        let metric = [Metric::ProcessingDelay, Metric::WriteOutage][seed as usize % 2];
        let text = with_long_fault(service_of(Settings::Textbook, seed), metric)?.text();
        Wait::in_file(seed, &text, View::SOURCE, metric)
    }

    /// The wait of the last group alone, after a member of its stage has failed with an output. For
    /// a reader of committed records, that is in an open transaction, and otherwise not yet sent.
    fn behind_stage(seed: u64) -> Option<Wait> {
        let mut service = service_of(Settings::Textbook, seed);
        service.faults.clear();
        service.duration = Duration::from_secs(150);
        service.remove_records();
        service.expect = "'group=billing' = { processing-delay = '< 5s' }".to_owned();

        let mut text = service.text();
        service.scenario().variants[0].workloads.iter().find_map(Workload::output)?;

        let mut when = "client(consumer-1).has-open-transaction";
        if seed.is_multiple_of(2) {
            when = "fault(1).ended";
            text = text.replace("read_committed", "read_uncommitted");
            text += "[[fault]]\nat = '10s'\ndo = 'drop-message'\nrequest = 'Produce'\n\
                     direction = 'request'\nfrom = 'client(consumer-1)'\ncount = 1\n";
        }

        let action = ["crash", "power-loss", "pause", "isolate"][seed as usize / 2 % 4];
        text += &format!(
            "[[fault]]\nat = '10s'\nwhen = '{when}'\ndo = '{action}'\n\
             target = 'client(consumer-1)'\nfor = '100s'\n"
        );
        Wait::in_file(seed, &text, View::Group("billing".into()), Metric::ProcessingDelay)
    }

    fn in_file(seed: u64, text: &str, view: View, metric: Metric) -> Option<Wait> {
        let own = parse("service", "", text).unwrap();
        let (text, scenario) = with_overrides(&own, text, &[BOUNDS.to_owned()]).unwrap();

        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let run = CheckedRun::of(&scenario, 0, &outcome);
        let ms = run.metrics.get_in(view, metric).filter(|ms| *ms >= LONG_MS)?;
        if run.first_occurrence()?.harm.metric() != Some(metric) {
            return None;
        }

        let answer = serde_json::to_value(answer(&run, Language::English)).unwrap();
        let mut halved = Vec::new();
        for key in OF_CLIENTS.into_iter().chain(OF_BROKERS) {
            let mut settings = halving(&scenario.variants[0], key);

            // The session of another group must not save a path that blames the wrong one.
            if key == "session.timeout.ms" && answer["why"]["key"] == key {
                let blamed = blamed_groups(&answer, &scenario.variants[0], key);
                settings.retain(|it| blamed.iter().any(|group| it.starts_with(group)));
            }
            if !settings.is_empty()
                && let Ok((_, shorter)) = with_overrides(&scenario, &text, &settings)
            {
                halved.extend(measured(&shorter, view, metric).map(|ms| (key, ms)));
            }
        }

        Some(Wait { seed, text, ms, answer, halved })
    }

    fn named(&self) -> Option<&str> {
        self.answer["why"]["key"].as_str()
    }

    /// `None` unless halving some timeout saves a fifth of the wait.
    fn names_one_that_decided(&self) -> Option<bool> {
        let deciding = self.halved.iter().filter(|(_, ms)| ms * 5 <= self.ms * 4).collect_vec();
        if deciding.is_empty() {
            return None;
        }
        Some(deciding.iter().any(|(key, _)| Some(*key) == self.named()))
    }

    /// `None` unless Why names a timeout that can be halved.
    fn named_one_saves_time(&self) -> Option<bool> {
        let (_, ms) = self.halved.iter().find(|(key, _)| Some(*key) == self.named())?;
        let quarter_ms = self.answer["why"]["ms"].as_u64().unwrap() / 4;
        let room_ms = self.answer["next_limit"]["earlier_ms"].as_u64();
        Some(ms + quarter_ms <= self.ms || room_ms.is_some_and(|room_ms| room_ms < quarter_ms))
    }

    fn steps_ms(&self, is_wanted: impl Fn(&Value) -> bool) -> u64 {
        let steps = self.answer["path"].as_array().unwrap().iter();
        steps.filter(|step| is_wanted(step)).map(|step| step["ms"].as_u64().unwrap()).sum()
    }

    /// Whether a wait of milliseconds is the evidence for a step of half a minute.
    fn quotes_a_moment(&self) -> bool {
        let moment = Regex::new(r"waited [0-9]+ ms").unwrap();
        self.answer["why"]["ms"].as_u64() >= Some(30_000)
            && moment.is_match(self.answer["cause"].as_str().unwrap())
    }

    fn is_explained(&self) -> bool {
        self.steps_ms(|step| step["text"] == "Not explained") * 10 <= self.ms
    }
}

/// A service whose fault outlasts every default timeout of a wait, under a load that outlasts it.
fn with_long_fault(mut service: Service, metric: Metric) -> Option<Service> {
    let fault = &mut service.faults[0];
    if matches!(fault.action, "rolling-restart" | "restart" | "controlled-shutdown") {
        return None;
    }

    fault.length = Some(Duration::from_secs(100));
    service.duration = Duration::from_secs(150);
    service.remove_records();
    service.expect = format!("'*' = {{ {} = '< 5s' }}", metric.name());
    Some(service)
}

fn measured(scenario: &Scenario, view: View, metric: Metric) -> Option<u64> {
    let outcome = run_one(scenario, 0, scenario.seed, RunOptions::default());
    CheckedRun::with_metrics(scenario, 0, &outcome).metrics.get_in(view, metric)
}

/// The arguments of `--set` that give each holder of a timeout half of its own value.
fn halving(variant: &Variant, key: &str) -> Vec<String> {
    let half = |value: Option<&String>| Some(value?.parse::<u64>().ok()? / 2);
    if OF_BROKERS.contains(&key) {
        let ms = half(variant.cluster.config.entries().get(key)).unwrap();
        return vec![format!("broker.{key}={ms}")];
    }

    let mut settings = Vec::new();
    for client in &variant.workloads {
        if let Some((topic, config)) = client.writer()
            && config.client.has(key)
            && (key != "transaction.timeout.ms" || client.transactional_id().is_some())
        {
            let ms = half(config.entries().get(key));
            settings.extend(ms.map(|ms| format!("topic({topic}).producer.{key}={ms}")));
        }
        if let Some((member, config)) = client.membership().zip(client.consumer_config())
            && takes(client, key)
        {
            let ms = half(config.entries().get(key));
            settings.extend(ms.map(|ms| format!("group({}).consumer.{key}={ms}", member.group)));
        }
    }
    settings.into_iter().sorted().dedup().collect()
}

/// The prefixes for `--set` of the groups whose members the steps with this `key` name.
fn blamed_groups(answer: &Value, variant: &Variant, key: &str) -> Vec<String> {
    let steps = answer["path"].as_array().unwrap().iter().filter(|step| step["key"] == key);
    let words = steps.flat_map(|step| step["text"].as_str().unwrap().split(' ')).collect_vec();

    let named = variant.workloads.iter().filter(|client| words.contains(&client.name.as_str()));
    let groups = named.filter_map(Workload::membership).map(|it| format!("group({}).", it.group));
    let groups = groups.collect_vec();
    assert!(!groups.is_empty(), "no member is named: {answer}");
    groups
}

fn takes(member: &Workload, key: &str) -> bool {
    let config = member.consumer_config().unwrap();
    let is_classic = config.entries()["group.protocol"] == "classic";
    config.client.has(key)
        && !config.client.is_only_for_producers(key)
        && (is_classic || key != "session.timeout.ms")
}

/// Asserts that a law holds for so many `percent` of the waits that it applies to. It cannot hold
/// for all, because another timeout also changes what the clients do afterwards.
fn assert_share(waits: &[Wait], name: &str, percent: usize, law: impl Fn(&Wait) -> Option<bool>) {
    let (held, broken): (Vec<_>, Vec<_>) =
        waits.iter().filter(|wait| law(wait).is_some()).partition(|wait| law(wait) == Some(true));
    let applied = held.len() + broken.len();
    println!("{name}: {} of {applied}", held.len());
    for wait in &broken {
        let why = &wait.answer["why"]["text"];
        println!("  service {}: {} ms, {why}, halved: {:?}", wait.seed, wait.ms, wait.halved);
    }

    assert!(applied * 3 >= waits.len(), "{name}: only {applied} of {} apply", waits.len());

    // Among the half dozen waits of the short sample, one miss says nothing about such a share.
    let allowed = (applied * (100 - percent) / 100).max(1);
    assert!(broken.len() <= allowed, "{name}:\n{}", broken.iter().map(|it| &it.text).join("\n"));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn why_names_the_timeout_that_decided_a_long_wait() {
    assert_paths_hold(sample(24, 1..=240), Wait::of);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn why_names_the_timeout_of_a_stage_that_decided_the_wait_of_its_reader() {
    assert_paths_hold(sample(16, 1..=120), Wait::behind_stage);
}

fn assert_paths_hold(seeds: Vec<u64>, wait_of: fn(u64) -> Option<Wait>) {
    let mut waits = Vec::new();
    let collect = |wait| {
        waits.extend(wait);
        Ok::<(), Infallible>(())
    };
    let Ok(()) = in_order(seeds, cores(), wait_of, |_| false, collect);
    assert!(waits.len() >= 4, "only {} services have a long wait", waits.len());

    for wait in &waits {
        assert_eq!(wait.steps_ms(|_| true), wait.ms, "{}", wait.text);
        assert!(!wait.quotes_a_moment(), "{}\n{}", wait.answer["cause"], wait.text);
    }
    assert_share(&waits, "a tenth at most is not explained", 95, |wait| Some(wait.is_explained()));
    assert_share(&waits, "Why names a timeout that decided", 90, Wait::names_one_that_decided);
    assert_share(&waits, "halving it saves a quarter", 95, Wait::named_one_saves_time);
}

/// The limit is on the last group alone, so the record that waits is an output of the stage.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_output_of_a_dead_member_waits_for_its_stage_and_not_for_its_return() {
    let small = "# Customers hear soon.
        duration = '110s'
        topic = [{ name = 'scans', partitions = 2, replication-factor = 3 },
            { name = 'tracking', replication-factor = 3 }]
        workload = [
            { kind = 'produce', topic = 'scans', rate = 200, records = 1000, keys = 8, acks = 1 },
            { kind = 'consume', topic = 'scans', group = 'router', clients = 2,
                output = 'tracking', commit = 'transaction', processing = '3ms' },
            { kind = 'consume', topic = 'tracking', group = 'notifier',
                config = { 'isolation.level' = 'read_committed' } }]
        fault = [{ at = '2s', when = 'client(consumer-1).has-open-transaction', do = 'crash',
            target = 'client(consumer-1)', for = '100s' }]
        expect.'group=notifier' = { processing-delay = '< 5s' }";
    let in_zone = include_str!("../../fixtures/cases/stage-member-dies.toml");
    let in_zone = ["power-loss", "isolate", "pause"]
        .map(|action| (in_zone.replace("power-loss", action), "session.timeout.ms"));

    for (text, key) in in_zone.into_iter().chain([(small.to_owned(), "transaction.timeout.ms")]) {
        let scenario = parse("stage", "", &text).unwrap();
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let answer = answer(&CheckedRun::of(&scenario, 0, &outcome), Language::English);

        let answer = serde_json::to_value(answer).unwrap();
        assert!(answer["why"].to_string().contains(key), "{answer}");
        assert!(!answer.to_string().contains("producer had crashed"), "{answer}");
    }
}

/// The key that Why names if a group's coordinator has a fault with these `keys`.
fn key_after_coordinator_fails(keys: &str) -> Value {
    let text = format!(
        "# A member continues soon.
        duration = '400s'
        cluster.config = {{ 'offsets.topic.num.partitions' = 1 }}
        topic = [{{ name = 't', replicas = [[2, 3]] }}]
        workload = [{{ kind = 'produce', topic = 't', rate = 1, acks = 'all' }},
            {{ kind = 'consume', topic = 't', group = 'g', client = 'librdkafka', start = '5s',
                config = {{ 'auto.offset.reset' = 'earliest' }} }}]
        fault = [{{ target = 'coordinator(g)', {keys} }}]
        expect.'*' = {{ processing-delay = '< 5s' }}"
    );
    let scenario = parse("join", "", &text).unwrap();
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let answer = answer(&CheckedRun::of(&scenario, 0, &outcome), Language::English);

    let mut answer = serde_json::to_value(answer).unwrap();
    assert_eq!(answer["metric"], "processing-delay", "{answer}");
    answer["why"]["key"].take()
}

#[test]
fn only_a_join_that_is_never_answered_waits_for_the_poll_interval() {
    const KEY: &str = "max.poll.interval.ms";
    assert_eq!(key_after_coordinator_fails("at = '6s', do = 'power-loss'"), KEY);

    // The coordinator responds before that timeout, or has failed before the join was sent.
    assert_ne!(key_after_coordinator_fails("at = '6s', do = 'pause', for = '200s'"), KEY);
    assert_ne!(key_after_coordinator_fails("at = '4s', do = 'power-loss'"), KEY);
}
