//! The keys at the top of a file, and those of `[cluster]`, `[[link]]`, `[[clock]]` and
//! `[[topic]]`.

use faultline_protocol::defect::Defect;
use serde_json::json;

use super::Absent::{Is, Means, Required};
use super::Form::{Bool, Config, Custom, Integer, Named, Text};
use super::{BROKERS, Clients, Key, LOG_DIRS, PARTITIONS, REPLICATION_FACTOR, Table, at_least};
use crate::render::{ToToml, non_empty, quantity};
use crate::schema::{self, array};
use crate::{
    ClockSetting, Cluster, FaultKind, LinkSetting, Scenario, Tolerance, Topic, hardware, storage,
};

keys! {
    TOP of Scenario:
    /// decides everything that is random
    "seed": at_least(0), Is("1") => |scenario| scenario.seed;
    /// when producers stop, all faults end and everything is healed. Consumers then finish what is
    /// left
    "duration": Named("duration"), Means(UNTIL_DONE) => |scenario| scenario.duration;
    /// true: the run is also compared with the reference model of [calm runs](../concepts/calm.md)
    "calm": Bool, Is("false") => |scenario| scenario.variants[0].is_calm;
    /// the brokers, the controllers and their network
    "cluster": Custom(schema::cluster), Means("3 brokers");
    /// a second cluster, with the keys of `[cluster]` and its own `[[remote.topic]]`; see
    /// [mirrors](../guides/mirror.md)
    "remote": Custom(schema::remote), Means("none");
    /// the MirrorMaker 2 that copies `[cluster]` to `[remote]`
    "mirror": Custom(|| schema::table(MIRROR.keys)), Means("none");
    /// links that differ from the others
    "link": Custom(|| array(schema::table(LINK.keys), 0)), Means("none");
    /// wall clocks that are wrong from the start
    "clock": Custom(|| array(schema::table(CLOCK.keys), 0)), Means("none");
    /// the topics that exist from the start
    "topic": Custom(|| array(schema::topic(), 1)), Required;
    /// settings to compare: each combination of their values is a variant
    "matrix": Custom(schema::matrix), Means("`acks`");
    /// the producers and consumers
    "workload": Custom(|| array(schema::workload(), 1)), Required;
    /// the faults, and when they start
    "fault": Custom(|| array(schema::fault(), 0)), Means("none");
    /// the faults that must be survived. Runs and searches stay within them
    "tolerate": Custom(|| schema::table(TOLERATE.keys)), Means("no limit");
    /// the metrics that each variant must have
    "expect": Custom(schema::expect), Means("nothing that is not allowed");
    /// what `faultline learn` shows with the run; see [teaching](../guides/teaching.md)
    "lesson": Custom(|| json!({"type": "object"})), Means("none");
    /// a task for students, and the keys that they may change; see
    /// [teaching](../guides/teaching.md)
    "homework": Custom(|| json!({"type": "object"})), Means("none");
    /// a moment at which a lesson stops, and what it says there
    "stop": Custom(|| array(json!({"type": "object", "required": ["say"]}), 0)), Means("none");
}

const UNTIL_DONE: &str = "until the producers are done, the last fault is over, and every consumer \
                          has started, ended, paused or moved as written";

keys! {
    CLUSTER of Cluster:
    /// the name of one of two clusters, and its alias in MirrorMaker
    "name": Text, Means("none"), like "east" => |cluster| cluster.name;
    /// 1 to 100 brokers with node ids from 1
    "brokers": BROKERS, Means("3"), like 3 => |cluster| cluster.brokers;
    /// 1 to 5 controllers, of which one is active. Choose an odd number
    "controllers": Integer(1, 5), Is("1"), like 3 => |cluster| cluster.controllers;
    /// the last so many of the `controllers` do not vote until `add-controller`; needs
    /// `kraft.version` 1
    "observers": Integer(0, 4), Is("0"), like 0 => |cluster| cluster.observers;
    /// true: controller n runs in broker n (`process.roles=broker,controller`), so a fault hits
    /// both
    "combined": Bool, Is("false"), like true => |cluster| cluster.is_combined;
    /// log directories of each broker (`log.dirs`), named `data`, or `data-1`, `data-2`, …; the
    /// first also stands for the one with the metadata log
    "log-dirs": LOG_DIRS, Is("1"), like 2 => |cluster| non_empty(&cluster.log_dirs)?.len();
    /// one-way latency of every link, drawn for each packet: see below
    "latency": Named("latency"), Is("300us..2ms"), like "1ms" => |cluster| cluster.link.latency;
    /// adds up to this much to each packet, evenly distributed
    "jitter": Named("duration"), Is("0s"), like "1s" => |cluster| cluster.link.jitter;
    /// of every link
    "bandwidth": Named("bandwidth"), Means("unlimited"), like "1MB/s"
        => |cluster| cluster.link.bandwidth.map(quantity::bandwidth);
    /// share of TCP segments that are lost and sent again, at most 90%: see below
    "loss": Named("share"), Is("0%"), like "10%" => |cluster| cluster.link.loss;
    /// links between any two machines forget a connection that was idle for this long: see below
    "forgets-idle": Named("duration"), Means("never"), like "5m"
        => |cluster| cluster.link.forgets_idle;
    /// simulated time that brokers and controller need for each event, such as a request, a
    /// response or a timer
    "event-cost": Named("duration"), Is("0s"), like "10us" => |cluster| cluster.event_cost;
    /// the speed of the servers' disks: "nvme", "cloud", "hdd", "instant", or `{ fsync = "1ms",
    /// bandwidth = "250MB/s" }`. See [machines](differences.md#machines)
    "disk": Custom(schema::disk), Is("cloud"), like "nvme"
        => |cluster| hardware::disk_toml(cluster.disk);
    /// the size of each log directory of a broker. A write that needs more fails with ENOSPC.
    /// Healing adds space
    "disk-bytes": at_least(100_000), Means("unlimited"), like 6_000_000
        => |cluster| cluster.disk_bytes;
    /// "ephemeral": each restart of a server empties its disk, as in a container without a volume.
    /// For only some servers, write `{ ephemeral = ["broker(1)", "controllers"] }`
    "storage": Custom(storage::schema), Is("volume"), like "ephemeral"
        => |cluster| storage::toml(&cluster.ephemeral);
    /// when data becomes durable without an fsync. "linux": within 40 s. "never" is the worst case.
    /// A table has your kernel's settings, such as `{ "vm.dirty_expire_centisecs" = 1000 }`
    "writeback": Custom(schema::writeback), Is("linux"), like "never"
        => |cluster| hardware::writeback_toml(cluster.writeback);
    /// the rack or zone of each broker: `racks = ["a", "a", "b"]`. Fewer racks than brokers are
    /// used in turn. Faults can hit a rack, and brokers have it as `broker.rack`
    "racks": Custom(|| array(json!({"type": "string"}), 1)), Means("none"), like ["a", "b", "c"]
        => |cluster| non_empty(&cluster.racks);
    /// the rack of each controller that has a machine of its own, likewise in turn
    "controller-racks": Custom(|| array(json!({"type": "string"}), 1)), Means("none"), like ["a"]
        => |cluster| non_empty(&cluster.controller_racks);
    /// added to `latency` between brokers in different racks, and between a broker and a consumer
    /// with another `client.rack`
    "rack-latency": Named("duration"), Is("500us"), like "500us"
        => |cluster| if cluster.racks.is_empty() { None } else { Some(cluster.rack_latency) };
    /// whether brokers know their rack, so that Kafka spreads replicas over the racks
    "rack-aware": Bool, Is("true"), like true
        => |cluster| cluster.rack_aware || cluster.racks.is_empty();
    /// `[cluster.config]`: the brokers' [properties](properties.md)
    "config": Config, Means("Kafka's defaults");
    /// your own `server.properties`, relative to the scenario file. Its roles, voters and
    /// `log.dirs` shape the cluster, and `config` overrides it
    "properties": Text, Means("none"), like "server.properties";
    /// known defects to switch on: `defects = ["truncate-to-hw"]`. `faultline help defects` lists
    /// them
    "defects": Custom(|| json!({
        "type": "array",
        "items": {"enum": schema::defect_names()},
    })), Means("none"), like []
        => |cluster| non_empty(&cluster.defects.iter().map(Defect::name).collect::<Vec<_>>());
    /// `kafka = "3.6"`: Kafka's defaults and known defects in that release, see below
    "kafka": Custom(schema::release), Means("the newest rules"), like "4.4"
        => |cluster| cluster.release.map(|release| release.to_string());
}

keys! {
    TOLERATE of Tolerance:
    /// the racks that may be unhealthy at the same time. A controller without a rack counts as one
    "racks": Integer(0, 100), Means("0 with `machines`, and otherwise no limit"), like 0
        => |tolerance| tolerance.racks;
    /// further servers that may be unhealthy, in any rack
    "machines": Integer(0, 100), Is("0"), like 1 => |tolerance| tolerance.machines;
    /// the kinds of fault that a search may add. `"+client-crash"` adds one to the default kinds,
    /// and `"-partial-cut"` removes one
    "kinds": Custom(|| array(json!({"enum": spellings_of_kinds()}), 1)),
        Means("see below"), like ["crash", "power-loss"]
        => |tolerance| non_empty(&tolerance.written_kinds());
    /// the clients that a search may crash, freeze or cut off, as far as `kinds` has such faults:
    /// `["group(billing)", "client(producer-1)"]`, or `[]` for none
    "clients": Custom(|| array(json!({"type": "string"}), 0)), Means("all"), like []
        => |tolerance| tolerance.clients.clone();
    /// the longest time for which such a client is away
    "clients-away": Named("duration"), Means("until its timeouts and limits have passed"),
        like "2m" => |tolerance| tolerance.clients_away;
    /// known defects of Kafka that you accept. `faultline fuzz` names them, and still passes
    "known-defects": Custom(|| array(json!({"type": "string"}), 0)), Means("none"),
        like ["missed-replacement"] => |tolerance| non_empty(&tolerance.known_defects);
}

fn non_zero(value: i64) -> Option<i64> {
    if value == 0 { None } else { Some(value) }
}

fn spellings_of_kinds() -> Vec<String> {
    let spellings = |kind: FaultKind| ["", "+", "-"].map(|sign| format!("{sign}{}", kind.name()));
    FaultKind::all().flat_map(spellings).collect()
}

keys! {
    MIRROR of crate::Mirror:
    /// added one way between the two sites. The mirror runs at the site of `[remote]`
    "latency": Named("duration"), Required, like "40ms" => |mirror| mirror.latency;
    /// MirrorMaker's properties, without a prefix. In `[matrix]` they begin with `mirror.`
    "config": Custom(|| json!({"type": "object"})), Means("MirrorMaker's defaults")
        => |mirror| mirror.settings;
    /// your own `mm2.properties`, relative to the scenario file. `config` and `[matrix]` override
    /// it
    "properties": Text, Means("none"), like "mm2.properties";
    /// the real MirrorMaker and its arguments. It runs on simulated time, in place of the simulated
    /// mirror
    "command": Custom(schema::command), Means("none") => |mirror| mirror.command.as_ref()?.words;
    /// the directory that it runs in, relative to the scenario file
    "directory": Text, Means("that of the scenario file")
        => |mirror| mirror.command.as_ref()?.directory;
    /// variables in addition to `MM2_PROPERTIES`, `SOURCE_BOOTSTRAP_SERVERS` and
    /// `TARGET_BOOTSTRAP_SERVERS`
    "environment": Custom(schema::words), Means("none")
        => |mirror| mirror.command.as_ref()?.environment;
}

keys! {
    LINK of LinkSetting:
    /// the sending end; a target that always means the same machines, so no leader, follower, ISR
    /// or fault
    "from": Named("machine"), Required, like "broker(1)" => |link| link.links.from;
    /// the receiving end, a target of the same kind
    "to": Named("machine"), Required, like "broker(2)" => |link| link.links.to;
    /// also from `to` to `from`
    "both-ways": Bool, Is("false"), like true => |link| link.links.both_ways;
    /// one way
    "latency": Named("latency"), Means("the cluster's"), like "1ms" => |link| link.latency;
    /// adds up to this much to each packet
    "jitter": Named("duration"), Means("the cluster's"), like "1s" => |link| link.jitter;
    /// of each direction of the link
    "bandwidth": Named("bandwidth"), Means("the cluster's"), like "1MB/s"
        => |link| link.bandwidth.map(quantity::bandwidth);
    /// share of TCP segments that are lost and sent again
    "loss": Named("share"), Means("the cluster's"), like "10%" => |link| link.loss;
    /// when an idle connection is forgotten
    "forgets-idle": Named("duration"), Means("the cluster's"), like "5m"
        => |link| link.forgets_idle;
}

keys! {
    CLOCK of ClockSetting:
    /// whose clock; a target that always means the same machines
    "target": Named("machine"), Required, like "broker(1)" => |clock| clock.target;
    /// how far the clock is ahead ("2s") or behind ("-2s")
    "offset": Named("shift"), Means("none"), like "-1h"
        => |clock| non_zero(clock.offset_ns).map(quantity::shift);
    /// how fast it gains ("200ppm") or loses time ("-50ppm")
    "drift": Named("drift"), Means("none"), like "-50ppm"
        => |clock| non_zero(clock.drift_ppm).map(quantity::drift);
}

keys! {
    TOPIC of Topic:
    /// a valid topic name in Kafka
    "name": Custom(|| json!({"type": "string", "pattern": schema::TOPIC_NAME})), Required,
        like "orders"
        => |topic| topic.name;
    /// 1 to 1000; they are called `orders-0`, `orders-1`, …
    "partitions": PARTITIONS, Is("1"), like 4 => |topic| topic.partitions;
    /// at most the number of brokers
    "replication-factor": REPLICATION_FACTOR, Means("required without `replicas`"), like 3
        => |topic| topic.replication_factor;
    /// the brokers of each partition, its leader first: `replicas = [[1, 2, 3], [2, 3, 1]]`. It can
    /// replace the two keys above
    "replicas": Custom(|| array(array(json!({"type": "integer", "minimum": 1}), 1), 1)),
        Means("Kafka's placement"), like [[1, 2, 3]]
        => |topic| non_empty(&topic.replicas);
    /// topic configuration, `config = { "min.insync.replicas" = 2 }`
    "config": Config, Means("the cluster's") => |topic| topic.config;
}
