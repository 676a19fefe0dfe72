//! The keys of `[[fault]]`. The `ENTRIES` of each family of faults say which keys an action takes.

use faultline_protocol::ErrorName;
use faultline_world::sim::DiskFault;
use serde_json::json;

use super::Absent::{Is, Means, Required};
use super::Form::{Bool, Config, Custom, Integer, Named, Text, Words};
use super::{
    Absent, BROKERS, Clients, Form, Key, LOG_DIRS, PARTITIONS, REPLICATION_FACTOR, Table, at_least,
};
use crate::Action::{Admin, Clock, Disk, Network, Process};
use crate::disk::{BATCHES, BatchField, BitRot, DiskAction, DiskTarget, RotPlace, SEGMENTS};
use crate::render::quantity::{self, drawn};
use crate::render::{ToToml, Verbatim};
use crate::schema::{self, array, named};
use crate::vocabulary::{DIRECTIONS, name_of, names};
use crate::{
    AdminAction, Affected, ClockAction, Fault, Links, Messages, NetworkAction, ProcessAction, When,
    faults,
};

/// Evaluates to the value of the first pattern that matches, and to `None` if none does.
macro_rules! pick {
    ($from:expr, $($pattern:pat => $value:expr),+ $(,)?) => {
        match &$from {
            $($pattern => $value.to_toml(),)+
            _ => None,
        }.map(Verbatim)
    };
}

/// Each action that takes the key requires it.
const NEEDED: Absent = Means("required");
const COUNT: Form = Integer(1, u32::MAX as i64);

keys! {
    FAULT of Fault:
    /// start at this time; with `when`, at the first moment from then on at which that holds
    "at": Named("durations"), Means("see `when`"), like "1s"
        => |fault| match fault.when {
            When::At(at) => Some(drawn(at, fault.leeway.start)),
            When::Condition(_) => fault.not_before.map(|(least, most)| drawn(least, most - least)),
        };
    /// start as soon as this condition is true; a fault needs `at`, `when` or both
    "when": Named("condition"), Means("see `at`"), like "acked(orders) >= 1"
        => |fault| pick!(fault.when, When::Condition(condition) => condition.to_string());
    /// with `when`: stop waiting for the condition at this time, and start the fault anyway
    "latest": Named("duration"), Means("no limit"), like "1s"
        => |fault| pick!(fault.when, When::Condition(_) => fault.latest?);
    /// with `when`: start this long after the condition became true for the first time
    "after": Named("durations"), Is("0s"), like "1s"
        => |fault| pick!(fault.when, When::Condition(_) => drawn(fault.after, fault.leeway.start));
    /// what happens: see the tables of actions
    "do": Words(|| faults::entries().map(|entry| entry.name).collect()), Required, like "crash"
        => |fault| fault.action.name();
    /// what the fault hits: machines, disks, or the subject of an administrator's request
    "target": Form::Text, NEEDED => |fault| match (&fault.action, &fault.target) {
        (Admin(action), _) => action.target()?,
        (Disk { on: scope, .. }, Some(machines)) => DiskTarget { machines, scope }.to_string(),
        (_, target) => target.as_ref()?.to_string(),
    };
    /// after a power loss: which unsynced pages (4 KiB) survive. "nothing", "everything", "prefix"
    /// or "subset". The seed draws a prefix or a subset of each file. A list such as `[0, 2]` names
    /// those of each file, from 0 to 63. The truncation of a file survives with "everything", and
    /// with a "prefix" that is not empty. With "subset" it has a draw of its own, and with a list
    /// it never survives
    "pages": Custom(schema::survival), Is("nothing"), like "subset"
        => |fault| pick!(fault.action, Process(ProcessAction::PowerLoss(survivors))
            => survivors.pages);
    /// the same for the unsynced entries of each directory, which count in the order of their
    /// changes. If entries survive without pages, a rename can be durable before the data of its
    /// file
    "entries": Custom(schema::survival), Is("nothing"), like "subset"
        => |fault| pick!(fault.action, Process(ProcessAction::PowerLoss(survivors))
            => survivors.entries);
    /// two or more lists of targets: `groups = [["leader(orders-0)"], ["follower(orders-0)",
    /// "controller"]]`. Machines in no group keep all their links
    "groups": Custom(|| array(array(named("target"), 1), 2)), NEEDED,
        like [["broker(1)"], ["broker(2)"]]
        => |fault| pick!(fault.action.subject(), Affected::Groups { groups, .. }
            => groups.to_vec());
    /// with two groups: only messages from the first to the second group are cut
    "one-way": Bool, Is("false"), like true
        => |fault| pick!(fault.action.subject(), Affected::Groups { one_way, .. } => one_way);
    /// the request's name in Kafka's protocol, such as "Fetch" or "AlterPartition". "Tcp" is any
    /// data between two commands, and "TcpAfterFsync" a companion's response that has waited for an
    /// `fsync`
    "request": Custom(schema::request), NEEDED, like "Produce"
        => |fault| messages(fault)?.request.0;
    /// "request" or "response"; a response belongs to the kind of its request
    "direction": Words(|| names(DIRECTIONS)), NEEDED, like "response"
        => |fault| name_of(DIRECTIONS, &messages(fault)?.direction);
    /// the sending end of the links or messages. A target that means several machines means several
    /// links
    "from": Named("target"), Means("of messages: any"), like "broker(1)"
        => |fault| links(fault).map(|links| &links.from).or_else(|| messages(fault)?.from.as_ref());
    /// the receiving end of the links or messages
    "to": Named("target"), Means("of messages: any"), like "broker(2)"
        => |fault| links(fault).map(|links| &links.to).or_else(|| messages(fault)?.to.as_ref());
    /// also from `to` to `from`
    "both-ways": Bool, Is("false"), like true => |fault| links(fault)?.both_ways;
    /// of `delay-message` and `drop-message`: the number of messages
    "count": COUNT, Means("all while the fault lasts"), like 2 => |fault| messages(fault)?.count;
    /// of `reject-client`: the name of the error code in Kafka's protocol, such as
    /// "NOT_ENOUGH_REPLICAS"
    "error": Custom(schema::error), NEEDED, like "NOT_ENOUGH_REPLICAS"
        => |fault| ErrorName(fault.action.rejection()?.error).to_string();
    /// of `reject-client`: the only kind of request that is rejected
    "request": Custom(schema::request), Means("all with which clients produce and consume"),
        like "Produce"
        => |fault| format!("{:?}", fault.action.rejection()?.request?);
    /// of `reject-client` with Produce: the only topic whose records are rejected
    "topic": Text, Means("all"), like "orders"
        => |fault| fault.action.rejection()?.topic?.to_string();
    /// of `reject-client`: only the broker that leads this partition when the fault starts rejects
    "leader-of": Text, Means("any broker"), like "orders-0"
        => |fault| fault.action.rejection()?.leader_of?.to_string();
    /// of `reject-client`: the number of requests
    "count": COUNT, Means("all while the fault lasts"), like 2
        => |fault| fault.action.rejection()?.count;
    /// how much: the added time, or how far a clock jumps, "10m" or "-10m"
    "by": Custom(|| json!({"anyOf": [named("duration"), named("shift")]})), NEEDED, like "1s"
        => |fault| pick!(
        fault.action,
        Process(ProcessAction::SlowCpu { by }) => by,
        Network(NetworkAction::Delay { by, .. } | NetworkAction::DelayLoop { by, .. }) => by,
        Network(NetworkAction::DelayMessage { by, .. }) => by,
        Disk { what: DiskAction::Fault(DiskFault::SyncSlow(by) | DiskFault::ReadSlow(by)), .. }
            => by,
        Disk { what: DiskAction::Fault(DiskFault::WriteSlow(by)), .. } => by,
        Clock(ClockAction::Step { by_ns } | ClockAction::Strobe { by_ns, .. })
            => quantity::shift(*by_ns),
    );
    /// adds up to this much to each packet
    "jitter": Named("duration"), Is("0s"), like "1s"
        => |fault| pick!(fault.action, Network(NetworkAction::Delay { jitter, .. }) => jitter);
    /// bytes or bits per second: "1MB/s", "8Mbit/s"
    "bandwidth": Named("bandwidth"), NEEDED, like "1MB/s"
        => |fault| quantity::bandwidth(match fault.action {
        Process(ProcessAction::SlowDrain { bandwidth }) => bandwidth,
        Network(NetworkAction::Throttle { bandwidth, .. }) => bandwidth,
        Disk { what: DiskAction::Fault(DiskFault::Throttle { bytes_per_second }), .. }
            => bytes_per_second,
        _ => return None,
    });
    /// share of TCP segments, up to 90%
    "loss": Named("share"), NEEDED, like "10%"
        => |fault| pick!(fault.action, Network(NetworkAction::PacketLoss { loss, .. }) => loss);
    /// parts per million: "200ppm", "-50ppm"
    "drift": Named("drift"), NEEDED, like "-50ppm"
        => |fault| pick!(fault.action, Clock(ClockAction::Drift { drift_ppm })
            => quantity::drift(*drift_ppm));
    /// of faults that repeat: the length of a cycle. Each cycle begins with the fault on
    "period": Named("duration"), NEEDED, like "1s" => |fault| fault.action.cycle()?.period;
    /// of faults that repeat: the share of a cycle during which the fault is on
    "duty": Named("share"), NEEDED, like "10%" => |fault| fault.action.cycle()?.duty;
    /// of faults that repeat: the number of cycles
    "count": COUNT, Means("all while the fault lasts"), like 2
        => |fault| fault.action.cycle()?.count;
    /// of `rolling-restart`: how long each machine stays away after its process has ended
    "down": Named("duration"), Is("5s"), like "1s" => |fault| fault.action.roll()?.down;
    /// of `rolling-restart`: the time from one stop to the next, whether or not the last machine
    /// has recovered
    "interval": Named("duration"), Means("it waits for the recovery"), like "1s"
        => |fault| fault.action.roll()?.interval;
    /// of `processing-fails`: only the record with this number fails, and without `for` it always
    /// does
    "record": at_least(0), Means("all records"), like 3
        => |fault| pick!(fault.action, Process(ProcessAction::ProcessingFails { record })
            => record);
    /// of `failover`: where groups continue. "synced" takes what the target has, which may be
    /// nothing. With "checkpoints" or "timestamp", the operator first sets their offsets
    "offsets": Words(|| names(crate::FailoverOffsets::WORDS)), Is("synced"), like "timestamp"
        => |fault| fault.action.failover()?.word();
    /// of `failover` to a timestamp: how long before the failover that is
    "rewind": Named("duration"), Means("none"), like "30s"
        => |fault| pick!(fault.action.failover()?, crate::FailoverOffsets::Timestamp(rewind)
            => rewind);
    /// of `change-id`: the new `node.id`. It counts among `brokers`, and does not run before this
    /// fault
    "new-id": BROKERS, NEEDED, like 4 => |fault| fault.action.new_id();
    /// of `disk-full`: how many more bytes its files may hold
    "free-bytes": at_least(0), NEEDED, like 3 => |fault| pick!(
        fault.action,
        Disk { what: DiskAction::Fault(DiskFault::Full { free_bytes }), .. } => free_bytes,
    );
    /// of `bit-rot`, if several files of a directory match: "active" is the last by name, "sealed"
    /// the first if there are others
    "segment": Words(|| names(SEGMENTS)), Means("all files"), like "sealed"
        => |fault| name_of(SEGMENTS, &bit_rot(fault)?.segment?);
    /// of `bit-rot`: the byte that changes, counted from the beginning of the file or, if negative,
    /// from its end
    "byte": Custom(|| json!({"type": "integer"})), Means("required without `field`"), like 0
        => |fault| pick!(bit_rot(fault)?.place, RotPlace::Byte(byte) => byte);
    /// of `bit-rot` with a `field`: the "first", the "middle" or the "last" record batch
    "batch": Words(|| names(BATCHES)), Means("the last"), like "first"
        => |fault| pick!(bit_rot(fault)?.place, RotPlace::Field(batch, _)
            => name_of(BATCHES, batch));
    /// of `bit-rot`: what changes in a record batch. "base-offset", "batch-length", "leader-epoch",
    /// "magic", "crc", "last-offset-delta" and "max-timestamp" mean the last byte of that field,
    /// "records" a byte of the records. The CRC covers only what comes after it, so not the first
    /// four fields
    "field": Words(|| names(BatchField::NAMES)), Means("required without `byte`"), like "records"
        => |fault| pick!(bit_rot(fault)?.place, RotPlace::Field(_, field)
            => name_of(BatchField::NAMES, field));
    /// of `bit-rot`: which bit of the byte, 0 to 7
    "bit": Integer(0, 7), Is("0"), like 3 => |fault| bit_rot(fault)?.bit;
    /// of `create-partitions`: the new number of partitions
    "count": COUNT, NEEDED, like 2
        => |fault| pick!(fault.action, Admin(AdminAction::CreatePartitions { count, .. }) => count);
    /// of `create-topic`: the partitions of the new topic
    "partitions": PARTITIONS, Means("that of its `[[topic]]`"), like 4
        => |fault| pick!(fault.action, Admin(AdminAction::CreateTopic { partitions, .. })
            => partitions);
    /// of `create-topic`: the replicas of each partition
    "replication-factor": REPLICATION_FACTOR, Means("that of its `[[topic]]`"), like 3
        => |fault| pick!(fault.action,
            Admin(AdminAction::CreateTopic { replication_factor: factor, .. }) => factor);
    /// of `reassign`: the ids of the brokers, the preferred leader first
    "replicas": Custom(|| array(json!({"type": "integer", "minimum": 1}), 1)), NEEDED, like [2, 1]
        => |fault| pick!(fault.action, Admin(AdminAction::Reassign { replicas, .. }) => replicas);
    /// of `delete-records`: the first offset that stays
    "before-offset": at_least(0), Means("the high watermark"), like 3
        => |fault| pick!(fault.action, Admin(AdminAction::DeleteRecords { before, .. }) => before);
    /// of `reset-offsets`: the `group.id`
    "group": Custom(|| json!({"type": "string"})), NEEDED, like "billing"
        => |fault| pick!(fault.action, Admin(AdminAction::ResetOffsets { group, .. }) => group);
    /// of `reset-offsets`: an offset, "earliest" or "latest". An offset outside a log becomes its
    /// nearer end
    "to-offset": Custom(|| json!({
        "anyOf": [{"enum": ["earliest", "latest"]}, {"type": "integer", "minimum": 0}],
    })),
        NEEDED, like 3 => |fault|
            pick!(fault.action, Admin(AdminAction::ResetOffsets { to, .. }) => to);
    /// for `move-replica`: the node id of the broker
    "broker": BROKERS, NEEDED, like 1
        => |fault| pick!(fault.action, Admin(AdminAction::MoveReplica { broker, .. }) => broker);
    /// for `move-replica`: the number of the log directory, so 2 is `data-2`
    "log-dir": LOG_DIRS, NEEDED, like 2
        => |fault| pick!(fault.action, Admin(AdminAction::MoveReplica { log_dir, .. }) => log_dir);
    /// of `restart`: broker configuration that the process has from then on, in addition to its
    /// own. Of `alter-config`: the settings that change, with Kafka's names
    "config": Config, Means("of `restart`: none"), like { "min.insync.replicas" = 2 }
        => |fault| pick!(
        fault.action,
        Process(ProcessAction::Restart { config }) => config,
        Admin(AdminAction::AlterConfig { config, .. } | AdminAction::Upgrade(config)) => config,
    );
    /// how long it lasts. Without it, until another fault ends it or the run heals everything. Not
    /// for what happens at once
    "for": Named("durations"), Means("no end of its own"), like "1s"
        => |fault| drawn(fault.duration?, fault.leeway.duration);
}

fn links(fault: &Fault) -> Option<&Links> {
    if let Affected::Links(links) = fault.action.subject() { Some(links) } else { None }
}

fn messages(fault: &Fault) -> Option<&Messages> {
    if let Affected::Messages(messages) = fault.action.subject() { Some(messages) } else { None }
}

fn bit_rot(fault: &Fault) -> Option<&BitRot> {
    if let Disk { what: DiskAction::BitRot(rot), .. } = &fault.action { Some(rot) } else { None }
}
