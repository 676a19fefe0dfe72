//! The keys of `[[workload]]`.

use std::collections::BTreeMap;

use serde_json::json;

use super::Absent::{Is, Means, Required};
use super::Form::{Bool, Config, Custom, Integer, Named, Text, Words};
use super::{Clients, Form, Key, Table, at_least};
use crate::render::ToToml;
use crate::render::quantity::{drawn, format_duration};
use crate::vocabulary::{
    ARRIVALS, COMMIT_STYLES, ENDINGS, ERROR_REACTIONS, INSTANCE_ID, PAST, SEEKS,
    SEND_ERROR_REACTIONS, VALUE_FORMATS, WORKLOAD_KINDS, name_of, names,
};
use crate::{Membership, ProduceLoad, Rate, Role, SeekTo, Workload, schema};

/// A workload with the Kafka properties that its table must set.
pub(crate) struct Client {
    pub workload: Workload,
    /// The name of its library, unless an axis sets that.
    pub library: Option<&'static str>,
    pub acks: Option<String>,
    pub rack: Option<String>,
    pub config: BTreeMap<&'static str, String>,
}

impl Client {
    fn load(&self) -> Option<&ProduceLoad> {
        self.workload.load()
    }

    fn member(&self) -> Option<&Membership> {
        self.workload.membership()
    }

    fn kind(&self) -> &'static str {
        match self.workload.role {
            Role::Producer { .. } => "produce",
            Role::Consumer { .. } | Role::GroupMember { .. } => "consume",
            Role::ShareMember { .. } => "share",
            Role::Program { .. } | Role::Command { .. } => "application",
            Role::Companion { .. } => "companion",
        }
    }

    /// Its `config`, with a `group.instance.id` that `static` does not give it.
    fn properties(&self) -> BTreeMap<&'static str, String> {
        let mut properties = self.config.clone();
        if let Some(config) = self.workload.consumer_config()
            && let Some(id) = &config.group_instance_id
            && *id != self.workload.name
        {
            properties.insert(INSTANCE_ID, id.clone());
        }
        properties
    }

    /// The value of `start`, unless its absence means the same.
    fn start(&self) -> Option<String> {
        let workload = &self.workload;
        if workload.is_past() {
            return Some(PAST.to_owned());
        }
        if workload.prefers_warm_start() || (workload.start.is_zero() && self.member().is_none()) {
            return None;
        }
        Some(format_duration(workload.start))
    }

    fn is_static(&self) -> bool {
        let Role::GroupMember { config, .. } = &self.workload.role else { return false };
        config.group_instance_id.is_some()
    }
}

/// One topic is written as a string, and several as a list.
struct Topics<'a>(&'a [String]);

impl ToToml for Topics<'_> {
    fn to_toml(&self) -> Option<String> {
        match self.0 {
            [] => None,
            [topic] => topic.to_toml(),
            several => several.to_vec().to_toml(),
        }
    }
}

/// Returns the keys that a workload of this `kind` may have.
pub(crate) fn workload_keys(kind: &str) -> impl Iterator<Item = &'static Key> {
    WORKLOAD.keys.iter().filter(move |key| match kind {
        "produce" => matches!(key.clients, Clients::All | Clients::Producers),
        "consume" => {
            !matches!(key.clients, Clients::Producers | Clients::Commands) && key.name != "renew"
        }
        "share" => {
            key.clients != Clients::Producers
                && crate::share::WORKLOAD_KEYS.split(' ').any(|name| name == key.name)
        }
        "companion" => ["kind", "program", "command", "directory", "environment", "start", "rack"]
            .contains(&key.name),
        _ => {
            key.clients == Clients::Commands
                || ["kind", "topic", "program", "start", "rack"].contains(&key.name)
        }
    })
}

const ATTEMPTS: Form = Integer(1, u32::MAX as i64);

keys! {
    WORKLOAD of Client:
    /// `produce`: sends unique values; `consume`: reads all partitions of the topic; `share`: a
    /// member of a [share group](../concepts/share-groups.md). `application`:
    /// your own `command` or `program`, which may also have `topic`, `start` and `rack`.
    /// `companion`: a `command` that serves applications, such as a database. It has no `topic`
    "kind": Words(|| WORKLOAD_KINDS.to_vec()), Required => |client| client.kind();
    /// the topic that the client writes or reads. A member of a consumer group may subscribe to a
    /// list of topics
    "topic": Custom(|| json!({"anyOf": [
        {"type": "string"},
        {"type": "array", "items": {"type": "string"}, "minItems": 1, "uniqueItems": true},
    ]})),
        Required, like "orders" => |client| Topics(client.workload.topics());
    /// the client library, with its defaults, its names of keys and its behaviour
    /// ([clients.md](clients.md))
    "client": Words(crate::clients::names), Means("java"), like "librdkafka"
        => |client| client.library;
    /// number of records; it is required unless there is a `rate` and the scenario has a `duration`
    "records" for Producers: at_least(1), Means("those of the whole `duration`"), like 500
        => |client| client.load()?.records;
    /// records per second; 0.5 means one every two seconds
    "rate" for Producers: Custom(|| json!({
        "type": "number",
        "minimum": 0.001,
        "maximum": 1_000_000,
    })),
        Means("as fast as acknowledgements come back"), like 100
        => |client| client.load()?.rate.map(Rate::records_per_second);
    /// "even", or "random": a Poisson process with the same average rate
    "arrivals" for Producers: Words(|| names(ARRIVALS)), Is("even"), like "random"
        => |client| name_of(ARRIVALS, &client.load()?.random_arrivals);
    /// size of a record's value, up to 256 MiB. It is at least 16
    "value-bytes" for Producers: Integer(16, 256 << 20), Is("100"), like 100
        => |client| client.load()?.value_bytes;
    /// number of different keys, used in turn; a compacted topic needs them
    "keys" for Producers: at_least(1), Means("records without key"), like 10
        => |client| client.load()?.keys;
    /// keys consist of this text and a number from 0 on
    "key-prefix" for Producers: Text, Is("key-"), like "user-"
        => |client| client.load()?.key_prefix;
    /// every Nth record of a key is a tombstone (no value), which deletes the key from a compacted
    /// topic
    "tombstones" for Producers: at_least(2), Means("none"), like 5
        => |client| client.load()?.tombstones;
    /// how far the records' timestamps are ahead of the producer's clock ("5m") or behind it
    /// ("-720h")
    "timestamp-offset" for Producers: Named("shift"), Is("0ms"), like "-1h"
        => |client| format!("{}ms", client.load()?.timestamp_offset_ms);
    /// the form of the value. "number": a number as text, padded; "json": `{"id": 7, "value": 42,
    /// "timestamp": 1700000000000}`, where the id is the number and the value is between 1 and 100
    "format" for Producers: Words(|| names(VALUE_FORMATS)), Is("number"), like "json"
        => |client| name_of(VALUE_FORMATS, &client.load()?.format);
    /// the program ends this long after its start, without flush() or close(), so the records in
    /// its buffer are lost
    "exit-after" for Producers: Named("duration"), Means("never"), like "10s"
        => |client| client.load()?.exits_after;
    /// records in a transaction of a producer with a `transactional.id`
    "transaction" for Producers: at_least(1), Is("10"), like 10
        => |client| client.load()?.transaction;
    /// within a transaction, the application polls its own topic with `read_committed` after every
    /// so many records. After an abort it reads those records again
    "polls" for Producers: at_least(1), Means("never"), like 2 => |client| client.load()?.polls;
    /// one transaction in this many is aborted
    "aborts" for Producers: at_least(1), Means("never"), like 5 => |client| client.load()?.aborts;
    /// the consumer group that the consumer joins; members share the partitions of the topic
    "group" for Consumers: Text, Means("none"), like "billing" => |client| client.member()?.group;
    /// a static member (KIP-345): `group.instance.id` is its name, unless `config` has that key
    "static" for Members: Bool, Is("false"), like true => |client| client.is_static();
    /// "automatic": as `enable.auto.commit` says. "before" or "after": the application commits the
    /// records of a poll before or after it processes them, and `enable.auto.commit` is false
    /// unless set. "transaction": in the transaction that writes the `output`. "checkpoint":
    /// between two polls, every `checkpoint-interval`
    "commit" for Members: Words(|| names(COMMIT_STYLES)), Is("automatic"), like "after"
        => |client| name_of(COMMIT_STYLES, &client.member()?.commit);
    /// time between two commits with `commit = "checkpoint"`
    "checkpoint-interval" for Members: Named("duration"), Is("60s"), like "10s"
        => |client| client.member()?.checkpoint_interval;
    /// time that the application needs for one record, during which it does not poll. "50ms..500ms"
    /// is drawn for each record
    "processing" for Members: Named("durations"), Is("0s"), like "5ms"
        => |client| client.member()
            .map(|member| drawn(member.processing, member.processing_spread));
    /// number of threads that share the records of a poll. With several threads and `commit =
    /// "after"`, each commits the position after its own record when it has finished, whatever the
    /// others are doing
    "workers" for Members: Integer(1, 10_000), Is("1"), like 4 => |client| client.member()?.workers;
    /// the application polls while its workers are busy, and pauses its partitions when this many
    /// records wait. With `commit = "after"`, it commits each record when that is done. It cannot
    /// have `commit = "checkpoint"`, `output` or `pause-at`
    "queue" for Members: Integer(1, 1_000_000), Means("none"), like 1000
        => |client| client.member()?.queue;
    /// "stop": finishes the records of the last poll and closes; "fail": stops in the middle of
    /// them and closes; "crash": disappears without closing
    "end" for Members: Words(|| names(ENDINGS)), Means("none"), like "stop"
        => |client| name_of(ENDINGS, &client.member()?.ending?.kind);
    /// when that happens. This and the four times below accept ranges, as in `[[fault]]`
    "end-at" for Members: Named("durations"), Means("required with `end`"), like "10s"
        => |client| client.member()?.ending.map(|ending| drawn(ending.at, ending.leeway.start));
    /// the application starts again this long after it ended, as a new process
    "back-after" for Members: Named("durations"), Means("never"), like "5s"
        => |client| client.member()?.ending
            .and_then(|ending| Some(drawn(ending.back_after?, ending.leeway.duration)));
    /// at this time, the member pauses all its partitions (`Consumer.pause`). It continues to poll
    "pause-at" for Members: Named("durations"), Means("never"), like "10s"
        => |client| client.member()?.pause.map(|pause| drawn(pause.at, pause.leeway.start));
    /// the member resumes its partitions after this long
    "pause-for" for Members: Named("durations"), Means("required with `pause-at`"), like "5s"
        => |client| client.member()?.pause.map(|pause| drawn(pause.lasts, pause.leeway.duration));
    /// at this time, the member moves its position in all its partitions
    "seek-at" for Members: Named("durations"), Means("never"), like "10s"
        => |client| client.member()?.seek.map(|seek| drawn(seek.at, seek.leeway));
    /// the new position: "beginning", "end", or a time such as "4s". A time means the first record
    /// with that timestamp or a later one (`offsetsForTimes`), or else the end
    "seek-to" for Members: Custom(|| json!({
        "anyOf": [{"enum": names(SEEKS)}, schema::named("duration")],
    })),
        Means("required with `seek-at`"), like "beginning"
        => |client| match client.member()?.seek?.to {
            SeekTo::Time(time) => format_duration(time),
            to => name_of(SEEKS, &to).to_owned(),
        };
    /// what the application does when `processing-fails` ([failures.md](failures.md)). "crash"
    /// restarts it a second later, "retry" repeats the record in place, and "skip" passes it.
    /// "retry-topic" repeats it later, and "dead-letter" moves it to `dead-letters`. A share
    /// consumer can "release" or "reject" it
    "on-error" for Members: Words(|| names(ERROR_REACTIONS)), Is("crash"), like "skip"
        => |client| name_of(ERROR_REACTIONS, &client.member()?.errors.on_error);
    /// a share consumer renews the locks of its records while it works (KIP-1222)
    "renew" for Members: Bool, Is("false"), like true
        => |client| client.workload.sharing()?.renews;
    /// with "retry" or "retry-topic": the most attempts for one record, including the first
    "attempts" for Members: ATTEMPTS, Means("no limit"), like 3
        => |client| client.member()?.errors.attempts;
    /// the wait between two of these attempts
    "backoff" for Members: Named("duration"), Is("1s"), like "3s"
        => |client| client.member()?.errors.backoff;
    /// the name of the dead letter topic, for records that have no attempt left. It needs no
    /// `[[topic]]`
    "dead-letters" for Members: Text, Means("such records are skipped"), like "orders-dead"
        => |client| client.member()?.errors.dead_letters;
    /// what the application does when a send ends with an error. "log": it notes the error;
    /// "resend": it calls send() again after a timeout or another retriable error. With "ignore" it
    /// never looks, so missing records are `lost`
    "on-error" for Producers: Words(|| names(SEND_ERROR_REACTIONS)), Is("log"), like "resend"
        => |client| name_of(SEND_ERROR_REACTIONS, &client.load()?.on_error);
    /// with "resend": the most sends of one record, including the first
    "attempts" for Producers: ATTEMPTS, Is("10"), like 3 => |client| client.load()?.attempts;
    /// the program starts again this long after `exit-after`, and sends all records from its stored
    /// position on ([failures.md](failures.md))
    "back-after" for Producers: Named("duration"), Means("never"), like "5s"
        => |client| client.load()?.resumption?.back_after;
    /// with `back-after`: time between two stores of that position, as `offset.flush.interval.ms`
    /// of Kafka Connect
    "checkpoint-interval" for Producers: Named("duration"), Is("60s"), like "10s"
        => |client| client.load()?.resumption?.checkpoint_interval;
    /// prints the average and maximum of every this many records that it processed; `windows`
    /// counts them
    "window" for Members: Integer(1, 1_000_000), Means("none"), like 10
        => |client| client.member()?.window;
    /// writes a record to this topic for each one that it processes, one transaction for each poll.
    /// The work on later records of a poll counts against `transaction.timeout.ms`. A key of its
    /// `config` reaches its consumer, its producer, or both if both have it. The prefix `consumer.`
    /// or `producer.` chooses one. Needs `commit = "transaction"` or `commit = "after"`
    "output" for Members: Text, Means("none"), like "invoices"
        => |client| client.workload.output()?.topic;
    /// the name of your own program, which takes this workload's place in a test
    /// ([library.md](../guides/library.md))
    "program": Text, Means("none"), like "invoices" => |client| client.workload.program();
    /// a program and its arguments. It runs unmodified on simulated time
    /// ([your-program.md](../guides/your-program.md)), and only with `--allow-commands`. `program`
    /// names its machine. A word may be `{ env = "NAME" }`, for a [secret](programs.md#secrets)
    "command" for Commands: Custom(schema::command), Means("none")
        => |client| client.workload.command()?.words;
    /// the directory that it runs in, relative to the scenario file. Its changes to files last for
    /// one run
    "directory" for Commands: Text, Means("that of the scenario file")
        => |client| client.workload.command()?.directory;
    /// variables in addition to `BOOTSTRAP_SERVERS`. A value may be `{ env = "NAME" }`
    "environment" for Commands: Custom(schema::words), Means("none")
        => |client| client.workload.command()?.environment;
    /// the text that it prints for each processed record of `topic`, with `{value}` or `{offset}`.
    /// It may also have `{partition}`, and `{}` for any text
    "processed" for Commands: Text, Means("not measured"), like "billed {value}"
        => |client| client.workload.command()?.processed;
    /// the file to which it writes these lines
    "processed-file" for Commands: Text, Means("its output"), like "billed.txt"
        => |client| client.workload.command()?.processed_file;
    /// a shell command that prints its result at the end. The run fails unless it prints the same
    /// as without faults
    "check" for Commands: Custom(schema::word), Means("none"), like "sort billed.txt"
        => |client| client.workload.command()?.check;
    /// it is a service, which nothing starts again if it ends with 0. Otherwise it is a periodic
    /// job, which runs again if it has left work
    "keeps-running" for Commands: Bool, Is("false"), like true
        => |client| client.workload.command()?.keeps_running;
    /// users and their passwords, which the brokers check if it logs in with SASL. A password may
    /// be `{ env = "NAME" }`
    "logins" for Commands: Custom(schema::words), Means("any user")
        => |client| client.workload.command()?.logins;
    /// a PEM file with the certificate authorities that it trusts. In the run, that file has the
    /// brokers' authority
    "ca-file" for Commands: Text, Means("those of the system")
        => |client| client.workload.command()?.ca_file;
    /// this many clients, each with a name of its own. Producers share the records and the rate,
    /// and the members of a `group` share the partitions
    "clients": Integer(1, 1_000), Is("1"), like 8;
    /// the rack that the client runs in, or a list of racks that the `clients` take in turn:
    /// `rack = ["a", "b", "c"]`. A fault that hits the rack also hits the client
    "rack": Custom(|| json!({"type": ["string", "array"], "items": {"type": "string"}})),
        Means("none"), like "a" => |client| client.rack;
    /// when it begins. A member of a group without it
    /// [is running already](../tutorial/write-a-scenario.md#groups-at-time-zero),
    /// and one with "0s" has yet to join.
    /// A producer with "past" writes its records before time zero, and they are
    /// then durable on all replicas. They count as sent, but not in conditions and latencies
    "start": Custom(|| json!({"anyOf": [schema::named("duration"), {"const": PAST}]})),
        Means("time zero, or earlier for a member"), like "1s" => |client| client.start();
    /// "0", "1" or "all"
    "acks" for Producers: Custom(schema::acks), Means("see `[matrix]`"), like "all"
        => |client| client.acks;
    /// [properties](properties.md) of the producer or consumer
    "config": Config, Means("Kafka's defaults") => |client| client.properties();
    /// a properties file of your program, as in `[cluster]`
    "properties": Text, Means("none"), like "server.properties";
}
