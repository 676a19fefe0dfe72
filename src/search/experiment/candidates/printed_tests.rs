//! Applies every key that a candidate can set to each library and to the servers, and collects what
//! a Fix would print. The suites `client-fixes` and `kafka-fixes` give that to the real things.

use std::collections::BTreeSet;
use std::path::Path;

use faultline_config::{ClientProfile, Kind, ModelledKey, canonical_name};
use faultline_scenario::{ShareKey, parse};
use faultline_verdict::{Owner, Step};
use serde_json::{Value as Json, json};

use super::*;
use crate::edit::File;
use crate::parts::{Part, Parts};
use crate::{libraries, servers};
use faultline_trial::lab::Case;

/// A run decides the numbers of most rows, so these span all that one can give.
const NUMBERS: [&str; 4] = ["1000", "20000", "600000", "2147483647"];

/// A broker rejects other sessions, in a trial too.
const SESSIONS: [&str; 4] = ["6000", "20000", "600000", "1800000"];

/// The other keys of clients, each with a value that a candidate replaces, and with its own.
const WORDS: &[(&str, &str, &str)] = &[
    ("acks", "1", "all"),
    ("enable.idempotence", "false", "true"),
    ("max.in.flight.requests.per.connection", "2", "1"),
    ("partitioner.class", "round-robin", "null"),
    ("transactional.id", "other", "writer"),
    ("metadata.recovery.strategy", "none", "rebootstrap"),
    ("enable.auto.offset.store", "true", "false"),
    ("auto.offset.reset", "latest", "earliest"),
    ("isolation.level", "read_uncommitted", "read_committed"),
    ("partition.assignment.strategy", "range", "roundrobin"),
    ("group.protocol", "classic", "consumer"),
    ("group.remote.assignor", "range", "uniform"),
    ("watch.partitions", "false", "true"),
    ("share.acquire.mode", "batch_optimized", "record_limit"),
];

/// The keys that change without a row: see `timers` and `Candidates::throttles`.
const WITHOUT_ROW: &[(Place, &str)] = &[
    (Place::Producer, "transaction.timeout.ms"),
    (Place::Consumer, "fetch.max.wait.ms"),
    (Place::Cluster, "broker.heartbeat.interval.ms"),
    (Place::Cluster, "log.initial.task.delay.ms"),
    (Place::Cluster, "group.initial.rebalance.delay.ms"),
    (Place::Topic, "leader.replication.throttled.replicas"),
];

fn keys_of_rows(place: Place) -> BTreeSet<&'static str> {
    let without_row = WITHOUT_ROW.iter().filter(|(own, _)| *own == place);
    let mut keys = BTreeSet::from_iter(without_row.map(|(_, key)| *key));
    for &candidate_kind in CandidateKind::ALL {
        if let CandidateEdit::Rows(rows) = candidate_edit(candidate_kind) {
            keys.extend(rows.iter().filter(|row| row.place == place).map(|row| row.key));
        }
    }
    keys.retain(|key| Edit::new(place, key, "").is_property() || *key == "partitions");
    keys
}

/// The keys that a change can set back to their defaults.
fn keys_with_default(place: Place, scope: Scope) -> Vec<ModelledKey> {
    let has_candidate = |key: &str| {
        let mut edits = CandidateKind::ALL.iter().map(|it| candidate_edit(*it));
        edits.any(|edit| matches!(edit, CandidateEdit::DefaultOf(own) if own == key))
    };
    let mut keys = modelled(scope);
    keys.retain(|key| has_candidate(key.name) || may_return_to_default(place, key.name));
    keys
}

/// The steps of one edit. `None` if the search would not try it.
fn fix(text: &str, place: Place, key: &str, value: &str) -> Option<Vec<Step>> {
    let scenario = parse("test", "", text).ok()?;
    let file = File::new(&scenario, scenario.variants.len() - 1, text);

    let edit = Edit { topics: vec!["orders".to_owned()], ..Edit::new(place, key, value) };
    let change = Change::of(vec![libraries::accepted(edit, file.variant())]);
    let parts = Parts::NONE.with(Part::all_of(change, Case::Seed(1), &[]))?;
    file.edited(&parts.change(file.variant()), false)?;
    Some(parts.steps(&file.own))
}

fn with_client(role: &str, library: &str, settings: &[(&str, &str)]) -> String {
    let own = if role == "produce" { "records = 1" } else { "group = 'billing'" };
    let config = settings.iter().map(|(key, value)| format!("'{key}' = '{value}'")).join(", ");
    format!(
        "# A test.\ntopic = [{{ name = 'orders', replication-factor = 3 }}]\n\
         workload = [{{ kind = '{role}', topic = 'orders', client = '{library}', {own}, \
         config = {{ {config} }} }}]"
    )
}

/// One library as a producer or as a consumer.
struct Client {
    library: &'static ClientProfile,
    place: Place,
    scope: Scope,
    role: &'static str,
}

impl Client {
    /// The lines with which the client gets `key`, if its scenario had the value `old`.
    fn lines(&self, key: &str, old: Option<&str>, new: &str) -> Option<Vec<String>> {
        // Some keys have an effect only beside another.
        let needed = match key {
            "transaction.timeout.ms" => Some(("transactional.id", "writer")),
            "group.remote.assignor" => Some(("group.protocol", "consumer")),
            _ => None,
        };
        let mut lines = Vec::new();
        if let Some((key, value)) = needed {
            lines = self.lines(key, None, value)?;
        }

        // An application that had an id has what transactions need.
        if let ("transactional.id", Some(old)) = (key, old) {
            lines = self.lines(key, None, old)?.split_off(1);
        }

        let settings = Vec::from_iter(needed.into_iter().chain(old.map(|old| (key, old))));
        let text = with_client(self.role_for(key), self.library.name, &settings);
        for step in fix(&text, self.place, key, new)? {
            let is_call = key == "max.poll.records";
            let is_removal = step.change.starts_with("remove ");
            assert!(step.line.is_some() || is_call || is_removal, "{step:?}");
            lines.extend(step.line);
        }
        Some(lines)
    }

    fn role_for(&self, key: &str) -> &'static str {
        if ShareKey::named(key).is_some() { "share" } else { self.role }
    }

    /// The line of a value by itself, if our rules say that the library refuses that.
    fn refused(&self, key: &str, value: &str) -> Option<Vec<String>> {
        let scenario = parse("test", "", &with_client(self.role, self.library.name, &[])).unwrap();
        let workload = &scenario.variants.last()?.workloads[0];
        let mut settings = match workload.producer_config() {
            Some(config) => config.settings(),
            None => workload.consumer_config()?.settings(),
        };
        value.clone_into(settings.entries.get_mut(key)?);

        // franz-go takes one request in flight with idempotence, but ignores it.
        let is_key = |other: &str| other == key;
        let is_refused = settings.check(is_key).and(settings.check_own_names(is_key, is_key));
        if is_refused.is_ok() || key == "max.in.flight.requests.per.connection" {
            return None;
        }
        Some(vec![self.library.source_line(self.scope, key, value)?])
    }

    fn cases(&self) -> Vec<Json> {
        let defaults = match self.scope {
            Scope::Producer => self.library.producer().entries(),
            _ => self.library.consumer().entries(),
        };

        let mut changes = Vec::new();
        for key in keys_of_rows(self.place) {
            if ShareKey::named(key).is_some_and(ShareKey::is_of_group) {
                continue;
            }
            if let Some((_, old, new)) = WORDS.iter().find(|(own, ..)| *own == key) {
                changes.extend([(key, None, *new), (key, Some((*old).to_owned()), *new)]);
            } else if let Some(default) = defaults.get(key) {
                assert!(default.parse::<i64>().is_ok(), "WORDS lacks {key}");
                let numbers = if key == "session.timeout.ms" { SESSIONS } else { NUMBERS };
                changes.extend(numbers.map(|number| (key, None, number)));
            }
        }
        for key in keys_with_default(self.place, self.scope) {
            let default = &defaults[key.name];
            let number: i64 = default.parse().unwrap();
            let near = [number - 1, number + 1];
            changes.extend(near.map(|old| (key.name, Some(old.to_string()), default.as_str())));
        }

        let mut cases = BTreeSet::new();
        for (key, old, new) in changes {
            let is_of_other_role =
                self.scope == Scope::Consumer && self.library.is_only_for_producers(key);
            if !self.library.has(key) || is_of_other_role {
                continue;
            }
            let role = self.role_for(key);
            cases.extend(self.lines(key, old.as_deref(), new).map(|lines| (role, lines, true)));
            cases.extend(self.refused(key, new).map(|lines| (role, lines, false)));
        }

        let library = self.library.name;
        let mut all = Vec::new();
        for (role, lines, starts) in cases {
            all.push(json!({ "library": library, "role": role, "lines": lines, "starts": starts }));
        }
        all
    }
}

/// A topic with a share group.
const SERVERS: &str = "# A test.
    cluster.config = { 'transaction.version' = 1 }
    topic = [{ name = 'orders', replication-factor = 3 }]
    workload = [{ kind = 'share', topic = 'orders', group = 'billing' }]";

/// Some values that differ from the default of a key of servers.
fn other_values(place: Place, key: &str) -> Vec<String> {
    let word = match key {
        "partitions" | "transaction.version" => "2",
        "leader.replication.throttled.replicas" => "*",
        "message.timestamp.type" => "LogAppendTime",
        "share.auto.offset.reset" => "earliest",
        "share.isolation.level" => "read_committed",
        _ => "",
    };
    if !word.is_empty() {
        return vec![word.to_owned()];
    }

    let of_brokers = if place == Place::Consumer { format!("group.{key}") } else { key.to_owned() };
    let name = canonical_name(Scope::Broker, &of_brokers);
    let own = modelled(Scope::Broker).into_iter().find(|it| it.name == name).expect(key);
    if own.kind == Kind::Bool {
        return vec![(own.default == "false" && place != Place::Remote).to_string()];
    }

    // Each place has its own value, so that no other one can stand in for it.
    let step = if place == Place::Cluster { 1 } else { 2 };
    match own.default.parse::<i64>().expect(key) {
        -1 | i64::MAX => vec![(10_000_000 + step).to_string()],
        default => vec![(default + step).to_string(), (default - step).to_string()],
    }
}

/// The owner, the line and the value of a change to a key.
fn step_of_servers(place: Place, key: &str) -> (Owner, Option<String>, String) {
    let mut values = other_values(place, key);
    if place == Place::Remote {
        let edit = Edit::new(place, key, &values.remove(0));
        assert_eq!(servers::owner(&edit), Owner::ClusterDefault, "{key}");
        return (Owner::TargetBrokers, servers::line(&Owner::TargetBrokers, &edit), edit.value);
    }

    let found = values.into_iter().find_map(|it| Some((fix(SERVERS, place, key, &it)?, it)));
    let (mut steps, value) = found.unwrap_or_else(|| panic!("no value of {key} is valid"));
    let Step { owner, line, .. } = steps.remove(0);
    (owner, line, value)
}

fn server_cases() -> Vec<Json> {
    let mut cases = Vec::new();
    for place in [Place::Cluster, Place::Topic, Place::Consumer, Place::Remote] {
        let mut keys = keys_of_rows(place);
        match place {
            Place::Cluster => {
                keys.extend(keys_with_default(place, Scope::Broker).iter().map(|it| it.name));
            }
            Place::Topic => {
                keys.extend(keys_with_default(place, Scope::Topic).iter().map(|it| it.name));
            }
            Place::Consumer => {
                keys.retain(|key| ShareKey::named(key).is_some_and(ShareKey::is_of_group));
            }
            Place::Producer | Place::Mirror | Place::Remote => {}
        }

        for key in keys {
            let (owner, line, value) = step_of_servers(place, key);
            let mut of_topics = modelled(Scope::Topic).into_iter().map(|it| it.name);
            let of_topic = of_topics.find(|name| canonical_name(Scope::Broker, name) == key);
            cases.push(json!({
                "owner": owner, "line": line.expect(key), "key": key, "value": value,
                "key_of_topics": of_topic,
            }));
        }
    }
    cases
}

#[test]
#[ignore = "it writes the input of the suites `client-fixes` and `kafka-fixes`"]
fn every_setting_of_a_candidate_has_a_line() {
    let mut clients = Vec::new();
    for library in ClientProfile::all() {
        for (place, scope, role) in [
            (Place::Producer, Scope::Producer, "produce"),
            (Place::Consumer, Scope::Consumer, "consume"),
        ] {
            let cases = Client { library, place, scope, role }.cases();
            assert!(cases.len() >= 10, "{library:?} has only {cases:?}");
            clients.extend(cases);
        }
    }

    let all = json!({ "clients": clients, "servers": server_cases() });
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("printed-fixes.json"), format!("{all:#}")).unwrap();
}

fn changes(text: &str, place: Place, key: &str, value: &str) -> Vec<String> {
    let steps = fix(text, place, key, value).expect("it is valid");
    steps.iter().map(|step| step.change.to_string()).collect()
}

#[test]
fn a_change_brings_the_settings_that_its_library_needs() {
    let member = with_client("consume", "librdkafka", &[]);
    assert_eq!(
        changes(&member, Place::Consumer, "session.timeout.ms", "600000"),
        ["session.timeout.ms=600000", "max.poll.interval.ms=600000"]
    );
    assert_eq!(
        changes(
            &with_client("produce", "sarama", &[]),
            Place::Producer,
            "enable.idempotence",
            "true"
        ),
        ["Producer.Idempotent=true", "Producer.RequiredAcks=WaitForAll", "Net.MaxOpenRequests=1"]
    );
    let one_ack = with_client("produce", "franz-go", &[("acks", "1")]);
    assert_eq!(
        changes(&one_ack, Place::Producer, "acks", "all"),
        ["RequiredAcks=AllISRAcks", "remove DisableIdempotentWrite"]
    );
}

#[test]
fn an_option_under_its_own_name_needs_what_the_library_needs() {
    let is_valid =
        |settings| parse("test", "", &with_client("produce", "franz-go", settings)).is_ok();
    assert!(!is_valid(&[("RequiredAcks", "LeaderAck")]));
    assert!(is_valid(&[("RequiredAcks", "LeaderAck"), ("DisableIdempotentWrite", "true")]));
    assert!(is_valid(&[("acks", "1")]));
}

#[test]
fn a_setting_of_the_cluster_goes_where_kafka_reads_it() {
    let owner = |key, value| fix(SERVERS, Place::Cluster, key, value).unwrap().remove(0).owner;
    assert_eq!(owner("min.insync.replicas", "2"), Owner::ClusterDefault);
    assert_eq!(owner("unclean.leader.election.enable", "true"), Owner::ClusterDefault);
    assert_eq!(owner("broker.session.timeout.ms", "20000"), Owner::ControllerFiles);
    assert_eq!(owner("replica.lag.time.max.ms", "10000"), Owner::BrokerFiles);
    assert_eq!(owner("default.replication.factor", "3"), Owner::ServerFiles);
    assert_eq!(owner("transaction.version", "2"), Owner::Features);
}

#[test]
fn a_shorter_time_is_longer_for_nobody() {
    const KEY: &str = "socket.connection.setup.timeout.ms";
    let shorter = |times: &[u32]| {
        let producer = |ms| {
            format!(
                "{{ kind = 'produce', topic = 'orders', acks = 1, records = 1, \
                 config = {{ '{KEY}' = {ms} }} }}"
            )
        };
        let producers = times.iter().map(producer).join(", ");
        let text = format!(
            "# A test.\ntopic = [{{ name = 'orders', replicas = [[1]] }}]\nworkload = [{producers}]"
        );
        let scenario = parse("test", "", &text).unwrap();
        let edit =
            Edit { topics: vec!["orders".into()], ..Edit::new(Place::Producer, KEY, "2000") };
        libraries::only_shorter(edit, &scenario.variants[0]).map(|edit| edit.value)
    };
    assert_eq!(shorter(&[10_000]).as_deref(), Some("2000"));
    assert_eq!(shorter(&[10_000, 1_000]).as_deref(), Some("1000"));
    assert_eq!(shorter(&[1_000]), None);
}
