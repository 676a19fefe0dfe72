//! The one table of changes that may be remedies. A row says only when a change is worth a run, and
//! takes its value from the run. Whether it helps is for the trials.

use std::time::Duration;

use faultline_config::{
    Acks, BrokerConfig, ConsumerConfig, EffectiveTopicConfig, Heartbeats, Partitioner,
    ProducerConfig, Scope, modelled,
};
use faultline_judge::Damage;
use faultline_judge::check::Anomaly;
use faultline_report::{Harm, RunReport};
use faultline_scenario::{
    CommitStyle, FailoverOffsets, Membership, OnError, OnSendError, ProduceLoad, Topic, Variant,
    Workload,
};

use super::edit::{Change, Edit, Place};
use super::schedule::Procedure;
use super::{Lab, Survey};

/// The order in which candidates are tried. A later rank is tried only if no earlier one is enough.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rank {
    /// The change removes a defect.
    Fix,
    Usual,
    /// The change is the usual advice for durability as a whole.
    Package,
    /// The change returns a setting of the scenario to Kafka's default.
    Default,
    LastResort,
}

struct Row {
    rank: Rank,
    harms: &'static [Harm],
    place: Place,
    key: &'static str,
    /// The value for one topic, or `None` if the change does not apply to it.
    value: fn(&Seen<'_>) -> Option<String>,
    /// The name of its price, among the `caveats` in the words of `faultline-statement`.
    caveat: Option<&'static str>,
    /// It can also help a group that has failed over.
    helps_across: bool,
}

const fn row(
    harms: &'static [Harm],
    place: Place,
    key: &'static str,
    value: fn(&Seen<'_>) -> Option<String>,
) -> Row {
    Row { rank: Rank::Usual, harms, place, key, value, caveat: None, helps_across: false }
}

impl Row {
    const fn but(self, caveat: &'static str) -> Row {
        Row { caveat: Some(caveat), ..self }
    }

    const fn across(self) -> Row {
        Row { helps_across: true, ..self }
    }

    const fn last(self) -> Row {
        Row { rank: Rank::LastResort, ..self }
    }
}

fn when(condition: bool, value: impl ToString) -> Option<String> {
    condition.then(|| value.to_string())
}

/// A consumer read records of a transaction that was not committed.
pub const ABORTED_READ: Harm = Harm::Rule(Damage::Anomaly(Anomaly::AbortedRead), None);

const ROWS: &[Row] = {
    use Harm::*;
    use Place::*;
    const STALLS: &[Harm] = &[WriteOutage, Failed];
    const GROUP_STALLS: &[Harm] = &[Reprocessed, Unprocessed, Late, Failed, Aborted];
    &[
        row(&[Lost, Skipped, MirrorMissing], Producer, "acks", |it| {
            when(it.producer()?.acks != Acks::All, "all")
        }),
        // More replicas would fill more disks, which the faults of the scenario do not say.
        row(&[Lost, WriteOutage, Failed, Unprocessed, Late], Topic, "replication-factor", |it| {
            when(it.topic.replication_factor < 3 && !it.does("disk-full"), 3)
        })
        .but("replica-cost"),
        row(&[Lost, MirrorExtra], Topic, "min.insync.replicas", |it| {
            when(it.config.min_insync_replicas < 2 && it.topic.replication_factor > 1, 2)
        }),
        row(
            &[Lost, Skipped, Duplicated, Reprocessed, MirrorMissing, MirrorExtra],
            Topic,
            "unclean.leader.election.enable",
            |it| when(it.config.unclean_leader_election_enable, false),
        )
        .but("stays-offline"),
        row(&[Lost, WriteOutage, Failed], Cluster, "rack-aware", |it| {
            when(!it.variant.cluster.rack_aware, true)
        }),
        row(STALLS, Topic, "min.insync.replicas", |it| {
            when(
                it.config.min_insync_replicas >= it.topic.replication_factor.into()
                    && it.topic.replication_factor > 2,
                it.topic.replication_factor - 1,
            )
        }),
        row(STALLS, Cluster, "controllers", |it| {
            when(it.variant.cluster.controllers < 3 && it.hits("controller"), 3)
        }),
        row(
            &[Unprocessed, Late, Skipped, Reprocessed],
            Cluster,
            "offsets.topic.replication.factor",
            |it| {
                it.internal_replicas(it.broker().groups.offsets_topic_replication_factor)
                    .filter(|_| it.member().is_some())
            },
        ),
        row(&[Failed, Unprocessed], Cluster, "transaction.state.log.replication.factor", |it| {
            it.internal_replicas(it.broker().transactions.topic_replication_factor)
                .filter(|_| it.variant.has_transactions())
        }),
        row(&[Failed, Unprocessed], Cluster, "transaction.state.log.min.isr", |it| {
            when(it.variant.has_transactions() && it.variant.cluster.brokers == 1, 1)
        }),
        row(&[Duplicated, Reordered], Producer, "enable.idempotence", |it| {
            when(!it.producer()?.enable_idempotence, true)
        }),
        row(&[Duplicated, Reordered], Producer, "acks", |it| {
            when(
                it.producer()?.acks == Acks::One
                    && it.producer()?.client.producer().enable_idempotence,
                "all",
            )
        })
        .but("idempotence-default"),
        row(&[Reordered], Producer, "partitioner.class", |it| {
            when(it.producer()?.partitioner != Partitioner::Default, "null")
        })
        .but("keys-move"),
        row(&[Reordered], Producer, "max.in.flight.requests.per.connection", |it| {
            when(!it.producer()?.enable_idempotence, 1)
        })
        .but("one-in-flight"),
        row(&[Failed], Producer, "retries", |it| {
            when(it.producer()?.retries < i32::MAX as u32, i32::MAX)
        })
        .but("retry-repeats"),
        row(&[Failed], Producer, "delivery.timeout.ms", |it| {
            above(it.outage(), it.producer()?.delivery_timeout)
        })
        .but("still-waits"),
        row(&[Failed], Producer, "max.block.ms", |it| above(it.outage(), it.producer()?.max_block))
            .but("send-blocks"),
        row(&[Failed, Unprocessed], Producer, "exit-after", |it| {
            it.load()?.exits_after.map(|_| "never".to_owned())
        })
        .but("means-flush"),
        row(&[Failed], Producer, "buffer.memory", |it| {
            roomier(it.load()?.records * it.record_bytes()?, it.producer()?.buffer_memory as u64)
        }),
        row(&[Failed, Lost], Producer, "max.request.size", |it| {
            roomier(it.record_bytes()?, it.producer()?.max_request_size as u64)
        }),
        row(&[Failed, Lost], Topic, "max.message.bytes", |it| {
            roomier(it.record_bytes()?, it.config.log.max_message_bytes)
        }),
        row(&[Failed, Lost], Topic, "segment.bytes", |it| {
            roomier(
                it.record_bytes()?.max(it.producer()?.batch_size as u64),
                it.config.log.segment_bytes,
            )
        }),
        row(&[Failed, Aborted], Producer, "transaction.timeout.ms", |it| {
            above(it.length(), it.transactional()?.transaction_timeout)
        })
        .but("hanging-transaction"),
        row(&[Late], Producer, "transaction.timeout.ms", |it| {
            below(10, it.transactional()?.transaction_timeout)
        })
        .but("long-transaction"),
        row(STALLS, Cluster, "broker.session.timeout.ms", |it| {
            below(4, it.broker().broker_session_timeout).filter(|_| it.hits("broker"))
        })
        .but("broker-pause"),
        row(STALLS, Producer, "request.timeout.ms", |it| {
            below(5, it.producer()?.request_timeout).filter(|_| it.has_faults())
        })
        .but("slow-broker"),
        row(STALLS, Cluster, "replica.lag.time.max.ms", |it| {
            below(10, it.broker().replica_lag_time_max).filter(|_| it.hits("broker"))
        })
        .but("isr-shrinks"),
        row(STALLS, Producer, "socket.connection.setup.timeout.ms", |it| {
            below(2, it.producer()?.socket_connection_setup_timeout).filter(|_| it.has_faults())
        }),
        row(STALLS, Producer, "connections.max.idle.ms", |it| it.below_idle_limit()),
        row(&[WriteOutage, Failed, Late], Cluster, "connections.max.idle.ms", |it| {
            it.below_idle_limit()
        })
        .but("all-clients"),
        row(STALLS, Producer, "metadata.max.age.ms", |it| it.below_idle_limit()),
        row(STALLS, Producer, "reconnect.backoff.ms", |it| {
            when(it.producer()?.reconnect_backoff_max < it.producer()?.retry_backoff, 2000)
        }),
        row(STALLS, Producer, "metadata.recovery.rebootstrap.trigger.ms", |it| {
            when(it.does("change-address"), 10_000)
        }),
        row(STALLS, Producer, "metadata.recovery.strategy", |it| {
            when(it.does("change-address"), "rebootstrap")
        }),
        row(&[Skipped], Consumer, "enable.auto.offset.store", |it| {
            when(it.consumer()?.client.has("enable.auto.offset.store"), false)
        }),
        row(&[Skipped, Reprocessed], Consumer, "commit", |it| {
            when(
                matches!(it.member()?.commit, CommitStyle::Before | CommitStyle::Automatic),
                "after",
            )
        })
        .across(),
        row(&[Skipped, Reordered, Reprocessed], Consumer, "workers", |it| {
            when(it.member()?.workers > 1, 1)
        })
        .but("pool-by-key"),
        row(&[Skipped, Unprocessed], Consumer, "auto.offset.reset", |it| {
            it.consumer().map(|_| "earliest".to_owned())
        })
        .across(),
        row(&[Skipped, Reprocessed], Cluster, "offsets.retention.minutes", |it| {
            when(
                it.member().is_some()
                    && u64::from(it.broker().groups.offsets_retention_minutes) * 60
                        < it.length().as_secs(),
                10_080,
            )
        })
        .but("offsets-still-expire"),
        row(&[Late, Skipped, Unprocessed], Consumer, "metadata.max.age.ms", |it| {
            below(5, it.consumer()?.metadata_max_age).filter(|_| it.does("create-partitions"))
        })
        .but("next-refresh"),
        row(&[Deleted, Skipped, Failed], Topic, "message.timestamp.type", |it| {
            when(it.load()?.timestamp_offset_ms != 0, "LogAppendTime")
        })
        .but("broker-time"),
        row(&[ABORTED_READ], Consumer, "isolation.level", |_| Some("read_committed".to_owned())),
        row(&[Skipped, Unprocessed, Deleted, MirrorMissing], Topic, "retention.ms", |it| {
            above(
                it.length() * 2,
                Duration::from_millis(it.config.log.retention_ms.try_into().ok()?),
            )
            .filter(|_| it.run.counts.deleted > 0)
        })
        .but("falls-behind"),
        row(&[Skipped], Topic, "retention.ms", |it| {
            when(it.does("clock-step") && it.run.counts.deleted > 0, -1)
        })
        .but("unbounded-log"),
        row(&[Skipped], Topic, "delete.retention.ms", |it| {
            above(it.length(), it.config.log.compaction.delete_retention)
                .filter(|_| it.run.counts.compacted > 0)
        })
        .but("tombstones-still-expire"),
        row(&[Skipped, Unprocessed, Deleted, MirrorMissing], Topic, "retention.bytes", |it| {
            when(it.config.log.retention_bytes >= 0 && it.run.counts.deleted > 0, -1)
        }),
        row(GROUP_STALLS, Consumer, "max.poll.records", |it| {
            let fitting = it.consumer()?.max_poll_interval.as_millis()
                / 2
                / it.processing()?.as_millis().max(1);
            when(
                fitting > 0 && fitting < it.consumer()?.max_poll_records as u128 / 2,
                10_u128.pow(fitting.max(1).ilog10()),
            )
        }),
        row(GROUP_STALLS, Consumer, "max.poll.interval.ms", |it| {
            above(it.poll_time()?.max(it.outage()), it.consumer()?.max_poll_interval)
        }),
        row(&[Reprocessed, Failed], Consumer, "session.timeout.ms", |it| {
            above(it.outage(), it.consumer()?.session_timeout).filter(|_| it.hits("consumer"))
        })
        .but("slow-takeover"),
        row(GROUP_STALLS, Consumer, "session.timeout.ms", |it| {
            above(
                it.processing()?,
                it.consumer()
                    .filter(|it| it.client.heartbeats == Heartbeats::BetweenRecords)?
                    .session_timeout,
            )
        })
        .but("heartbeat-in-handler"),
        row(&[Late], Consumer, "session.timeout.ms", |it| {
            below(10, it.consumer()?.session_timeout).filter(|_| {
                it.hits("consumer") || it.member().is_some_and(|it| it.ending.is_some())
            })
        })
        .but("member-pause"),
        row(&[Reprocessed], Consumer, "auto.commit.interval.ms", |it| {
            below(1, it.consumer().filter(|it| it.enable_auto_commit)?.auto_commit_interval)
        }),
        row(&[Reprocessed], Consumer, "max.poll.records", |it| {
            when(
                it.member()?.commit == CommitStyle::After && it.consumer()?.max_poll_records > 10,
                10,
            )
        }),
        row(&[Late, Skipped, Unprocessed], Consumer, "clients", |it| {
            when(
                it.processing().is_some() && it.members() < it.topic.partitions as usize,
                it.topic.partitions,
            )
        }),
        row(&[Late, Skipped, Unprocessed], Producer, "keys", |it| {
            when(
                it.processing().is_some()
                    && it.topic.partitions > 1
                    && it.load()?.keys < Some(10 * it.topic.partitions as u64),
                1000,
            )
        })
        .but("order-by-key"),
        row(&[Late, Reprocessed], Consumer, "group.protocol", |it| {
            when(it.members() > 1, "consumer")
        }),
        row(&[Skipped, Reprocessed, Reordered, DeadLettered, Late], Consumer, "on-error", |it| {
            when(it.on_error()? != OnError::Retry, "retry")
        })
        .but("retry-blocks"),
        row(&[Skipped, DeadLettered], Consumer, "attempts", |it| {
            let errors = &it.member().filter(|_| it.on_error().is_some())?.errors;
            errors.attempts.map(|_| {
                (it.outage().as_millis() / errors.backoff.as_millis().max(1) + 2).to_string()
            })
        }),
        row(&[Skipped, Unprocessed, Reprocessed], Consumer, "on-error", |it| {
            when(it.on_error()? != OnError::DeadLetter, "dead-letter")
        })
        .but("read-dead-letters"),
        row(&[Reprocessed], Consumer, "checkpoint-interval", |it| {
            when(it.member()?.commit == CommitStyle::Checkpoint, "1s")
        }),
        row(&[Duplicated], Producer, "checkpoint-interval", |it| {
            below(1, it.load()?.resumption?.checkpoint_interval).map(|_| "1s".to_owned())
        })
        .but("still-repeats"),
        row(&[Lost], Producer, "on-error", |it| {
            when(it.load()?.on_error == OnSendError::Ignore, "resend")
        })
        .but("resend-repeats"),
        row(&[Lost, Duplicated, Reordered], Producer, "delivery.timeout.ms", |it| {
            above(it.outage(), it.producer()?.delivery_timeout)
                .filter(|_| it.load().is_some_and(|load| load.on_error != OnSendError::Log))
        })
        .but("producer-retries"),
        row(&[Reordered], Producer, "keys", |it| {
            when(it.load()?.keys.is_none() && it.topic.partitions > 1, 1)
        })
        .but("one-key"),
        row(&[Late, Skipped, Unprocessed], Consumer, "workers", |it| {
            when(it.processing().is_some() && it.member()?.workers == 1, 8)
        })
        .last()
        .but("workers-reorder"),
        row(&[Lost], Topic, "flush.messages", |it| when(it.config.log.flush_messages > 1, 1))
            .last()
            .but("fsync-cost"),
        row(&[WriteOutage, Failed, Late], Topic, "min.insync.replicas", |it| {
            when(it.config.min_insync_replicas > 1 && it.run.under_replicated_ms > 0, 1)
        })
        .last()
        .but("single-copy"),
        row(&[WriteOutage, Failed, Unprocessed], Topic, "unclean.leader.election.enable", |it| {
            when(it.topic.replication_factor > 1 && it.run.under_replicated_ms > 0, true)
        })
        .last()
        .but("unclean-loss"),
    ]
};

/// The rows for a mirror and its target.
#[rustfmt::skip]
const MIRROR_ROWS: &[Row] = {
    use Harm::*;
    use Place::{Mirror, Remote};
    const POSITIONS: &[Harm] = &[Skipped, Reprocessed, Unprocessed];
    const TRANSACTIONS: &[Harm] = &[MirrorAborted];
    &[
        row(POSITIONS, Mirror, "sync.group.offsets.enabled", |it| when(it.resumes_synced(), true)),
        row(POSITIONS, Mirror, "emit.checkpoints.enabled", |it| when(it.translates(), true)),
        row(POSITIONS, Mirror, "emit.checkpoints.interval.seconds", |it| {
            it.lowers("emit.checkpoints.interval.seconds", 1).filter(|_| it.translates())
        }).but("mirror-polls"),
        row(POSITIONS, Mirror, "sync.group.offsets.interval.seconds", |it| {
            it.lowers("sync.group.offsets.interval.seconds", 1).filter(|_| it.resumes_synced())
        }).but("mirror-polls"),
        row(POSITIONS, Mirror, "refresh.groups.interval.seconds", |it| {
            let has_late_start = it.variant.workloads.iter()
                .any(|workload| !workload.start().is_zero());
            it.lowers("refresh.groups.interval.seconds", 5)
                .filter(|_| it.translates() && has_late_start)
        }),
        row(&[Reprocessed], Mirror, "offset.lag.max", |it| it.lowers("offset.lag.max", 0)
            .filter(|_| it.translates()))
            .but("more-syncs"),
        row(POSITIONS, Mirror, "refresh.groups.enabled", |it| when(it.translates(), true)),
        row(&[MirrorMissing], Mirror, "refresh.topics.enabled",
            |it| when(it.does("create-partitions"), true)),
        row(&[MirrorMissing], Mirror, "refresh.topics.interval.seconds", |it| {
            it.lowers("refresh.topics.interval.seconds", 5).filter(|_| it.does("create-partitions"))
        }),
        row(&[MirrorMissing], Mirror, "replication.factor", |it| when(it.hits_target(), 3))
            .but("replica-cost"),
        row(&[MirrorMissing], Remote, "min.insync.replicas", |it| when(it.hits_target(), 2)),
        row(&[MirrorMissing], Remote, "unclean.leader.election.enable",
            |it| when(it.hits_target(), false))
            .but("stays-offline"),
        row(&[MirrorMissing], Mirror, "producer.max.request.size", |it| {
            roomier(it.record_bytes()?, it.variant.mirror.as_ref()?.config()
                .max_request_size as u64)
        }),
        row(&[MirrorMissing], Remote, "message.max.bytes", |it| {
            let limit = it.topic.effective_config(&it.variant.mirror.as_ref()?.target.config)
                .log.max_message_bytes;
            when(limit < it.config.log.max_message_bytes, it.config.log.max_message_bytes)
        }),
        row(&[MirrorMissing], Remote, "log.flush.interval.messages", |it| when(it.hits_target(), 1))
            .last().but("fsync-cost"),
        row(TRANSACTIONS, Mirror, "consumer.isolation.level", |_| when(true, "read_committed"))
            .but("mirror-waits"),
        row(&[MirrorDuplicated], Mirror, EXACTLY_ONCE, |_| when(true, "enabled"))
            .but("target-transactions"),
        row(&[MirrorDuplicated], Mirror, "offset.flush.interval.ms",
            |it| it.lowers("offset.flush.interval.ms", 1_000)),
    ]
};

const EXACTLY_ONCE: &str = "exactly.once.source.support";

/// The settings that make up the usual advice for durability.
const PACKAGE: [&str; 4] =
    ["acks", "replication-factor", "min.insync.replicas", "unclean.leader.election.enable"];

/// Keys with one of these parts are not returned to their defaults. They choose what the scenario
/// is about, or only make some housekeeping happen within a short run.
const NO_DEFAULT: &[&str] = &[
    "acks",
    "auto.offset.reset",
    "check.interval",
    "clean",
    "client.",
    "commit.enable",
    "enable.auto",
    "delay",
    "flush.",
    "group.id",
    "group.instance",
    "insync",
    "isolation",
    "num.partitions",
    "replication.factor",
    "roll",
    "segment",
    "transactional.id",
    "metadata.version",
    "kraft.version",
    "retention.ms",
    "retention.bytes",
];

/// The candidates for the damage of a survey, in the order of the table.
pub fn all(lab: &Lab<'_>, survey: &Survey, has_defect: bool) -> Vec<(Rank, Change)> {
    let (variant, run, harm) = (lab.variant(), &survey.damaged[0].report, survey.gauge.harm);
    let is_harmed = |topic: &&Topic| {
        run.is_across(harm)
            || run.topics.get(&topic.name).and_then(|it| it.has(harm)).unwrap_or(true)
    };
    let seen: Vec<Seen<'_>> = variant
        .topics
        .iter()
        .filter(is_harmed)
        .flat_map(|topic| Seen::all(variant, run, topic))
        .collect();
    let topics = Vec::from_iter(seen.iter().map(|it| it.topic.name.clone()));
    let edit = |place, key: &str, value: &str| Edit {
        place,
        key: key.into(),
        value: value.into(),
        topics: topics.clone(),
        caveat: None,
    };
    let one = |edit| Change { edits: vec![edit], procedure: None, parts: 1 };
    let fixes = [edit(Place::Cluster, "defects", "none"), edit(Place::Cluster, "kafka", "4.4")];
    let mut all: Vec<(Rank, Change)> =
        fixes.into_iter().filter(|_| has_defect).map(|fix| (Rank::Fix, one(fix))).collect();
    for procedure in Procedure::all(variant, run) {
        all.push((Rank::Usual, Change { edits: Vec::new(), procedure: Some(procedure), parts: 1 }));
    }
    let is_across = run.is_across(harm);
    let remedied = match harm {
        // The changes that help a late record can also end a stall.
        Harm::Stall => Harm::Late,
        Harm::Lost if is_across => Harm::MirrorMissing,
        Harm::UnreadableRecords => Harm::Lost,
        _ => harm,
    };
    // A member that processes a record again also writes its output again.
    let has_output = variant.consumers().any(|(.., it)| it.is_some_and(|it| it.output.is_some()));
    let is_of_input = harm == Harm::Duplicated && has_output;
    let is_of_rule = matches!(harm, Harm::Rule(..))
        && !run.findings.iter().any(|finding| finding.ruling.is_bug());
    let of_source = ROWS
        .iter()
        .filter(|row| !is_across || row.helps_across || Harm::OF_MIRROR.contains(&remedied));
    for row in MIRROR_ROWS.iter().filter(|_| is_across).chain(of_source).filter(|row| {
        row.harms.contains(&remedied)
            || (is_of_rule && row.harms.contains(&Harm::Unprocessed))
            || (is_of_input && row.harms.contains(&Harm::Reprocessed))
    }) {
        let values: Vec<_> =
            seen.iter().filter_map(|it| Some((it.topic.name.clone(), (row.value)(it)?))).collect();
        let Some((_, value)) = values.first() else { continue };
        let topics = values.iter().map(|(topic, _)| topic.clone()).collect();
        let mut change =
            one(Edit { topics, caveat: row.caveat, ..edit(row.place, row.key, value) });
        if value == "dead-letter"
            && seen.iter().filter_map(Seen::member).all(|it| it.errors.dead_letters.is_none())
        {
            let topics = change.edits[0].topics.clone();
            change.edits.push(Edit {
                topics,
                ..edit(row.place, "dead-letters", &format!("{}-dead", values[0].0))
            });
        }
        if row.key == "replication-factor" && variant.cluster.brokers < 3 {
            change.edits.insert(0, edit(Place::Cluster, "brokers", "3"));
        }
        if row.key == EXACTLY_ONCE {
            change.edits.push(edit(Place::Mirror, "consumer.isolation.level", "read_committed"));
        }
        let property = |edit: &Edit| {
            variant.mirror.as_ref().filter(|_| edit.place == Place::Mirror)?.property(&edit.key)
        };
        change.edits.retain(|edit| property(edit) != Some(&edit.value));
        all.extend((!change.edits.is_empty()).then_some((row.rank, change)));
    }
    // An offset reaches the target only if all of its steps are switched on and quick.
    let edits = Vec::from_iter(
        all.iter().flat_map(|it| &it.1.edits).filter(|it| it.place == Place::Mirror).cloned(),
    );
    if is_across && [Harm::Skipped, Harm::Reprocessed].contains(&harm) && edits.len() > 2 {
        all.push((Rank::Usual, Change { parts: edits.len(), edits, procedure: None }));
    }
    if variant.cluster.release.is_some() && !has_defect {
        // Newer releases cap `min.insync.replicas` at the replication factor (KIP-966).
        let is_capped = seen
            .iter()
            .any(|it| it.topic.replication_factor == 1 && it.config.min_insync_replicas > 1);
        let caveat = is_capped.then_some("single-copy");
        all.push((Rank::Usual, one(Edit { caveat, ..edit(Place::Cluster, "kafka", "4.4") })));
    }
    if remedied == Harm::Lost {
        let parts = all
            .iter()
            .filter(|(_, it)| it.edits.iter().any(|edit| PACKAGE.contains(&edit.key.as_str())));
        let mut edits: Vec<Edit> = parts.flat_map(|(_, change)| change.edits.clone()).collect();
        if seen.iter().any(|it| it.topic.replication_factor == 1) {
            edits.push(edit(Place::Topic, "min.insync.replicas", "2"));
        }
        all.extend(
            (edits.len() > 2)
                .then_some((Rank::Package, Change { parts: edits.len(), edits, procedure: None })),
        );
    }
    // A default of the source can only keep records away from a mirror that still has its gap.
    if is_across {
        return all;
    }
    // A producer that hears of new partitions later moves its keys all the same.
    let postpones = |key: &str| harm == Harm::Reordered && key == "metadata.max.age.ms";
    for (place, key, value) in
        defaults(variant, &seen).into_iter().filter(|(_, key, _)| !postpones(key))
    {
        let outlasts_run =
            key.ends_with(".ms") && value.parse().is_ok_and(|ms: u64| ms > run.sim_ms);
        let caveat = outlasts_run.then_some("outlasts-run");
        all.push((Rank::Default, one(Edit { caveat, ..edit(place, key, &value) })));
    }
    all
}

/// The keys that the scenario sets to something else than Kafka's default, each with that default.
fn defaults(variant: &Variant, seen: &[Seen<'_>]) -> Vec<(Place, &'static str, String)> {
    let mut sets = vec![(
        Place::Cluster,
        variant.cluster.config.entries(),
        variant.cluster.defaults().entries(),
    )];
    let mut all = Vec::new();
    for it in seen {
        sets.extend(
            it.producer()
                .map(|own| (Place::Producer, own.entries(), own.client.producer().entries())),
        );
        sets.extend(
            it.consumer()
                .map(|own| (Place::Consumer, own.entries(), own.client.consumer().entries())),
        );
        let own =
            modelled(Scope::Topic).into_iter().filter(|key| it.topic.config.contains_key(key.name));
        all.extend(own.map(|key| (Place::Topic, key.name, key.default.to_owned())));
    }
    for (place, own, defaults) in sets {
        all.extend(
            defaults
                .into_iter()
                .filter(|(key, default)| own.get(key) != Some(default))
                .map(|(key, default)| (place, key, default)),
        );
    }
    let mut known = std::collections::BTreeSet::new();
    let is_wanted = |key: &str| {
        key.ends_with("expiration.ms") || !NO_DEFAULT.iter().any(|part| key.contains(part))
    };
    all.retain(|(_, key, _)| is_wanted(key) && known.insert(*key));
    all
}

/// One topic of the run under test, with one of its producers and one of its members.
struct Seen<'a> {
    variant: &'a Variant,
    run: &'a RunReport,
    topic: &'a Topic,
    config: EffectiveTopicConfig,
    producer: Option<(&'a ProduceLoad, &'a ProducerConfig)>,
    member: Option<(&'a Membership, &'a ConsumerConfig)>,
}

impl<'a> Seen<'a> {
    /// Views of a topic in which each of its clients occurs.
    fn all(variant: &'a Variant, run: &'a RunReport, topic: &'a Topic) -> Vec<Seen<'a>> {
        let (mut producers, mut members) = (Vec::new(), Vec::new());
        for workload in &variant.workloads {
            match workload {
                Workload::Produce { topic: of, load, config, .. }
                    if *of == topic.name && !load.is_past =>
                {
                    producers.push((load, config))
                }
                Workload::Consume { topic: of, membership: Some(it), config, .. }
                    if *of == topic.name =>
                {
                    members.push((it, config))
                }
                Workload::Produce { .. } | Workload::Consume { .. } => {}
            }
        }
        let see = |nth: usize| {
            let (producer, member) = (
                producers.iter().cycle().nth(nth).copied(),
                members.iter().cycle().nth(nth).copied(),
            );
            Seen {
                variant,
                run,
                topic,
                config: topic.effective_config(&variant.cluster.config),
                producer,
                member,
            }
        };
        (0..producers.len().max(members.len()).max(1)).map(see).collect()
    }

    fn broker(&self) -> &BrokerConfig {
        &self.variant.cluster.config
    }

    fn producer(&self) -> Option<&ProducerConfig> {
        self.producer.map(|(_, config)| config)
    }

    fn transactional(&self) -> Option<&ProducerConfig> {
        self.producer().filter(|config| !config.transactional_id.is_empty())
    }

    fn load(&self) -> Option<&ProduceLoad> {
        self.producer.map(|(load, _)| load)
    }

    /// The size of a record, with room for its headers.
    fn record_bytes(&self) -> Option<u64> {
        Some(self.load()?.value_bytes as u64 + 100)
    }

    fn member(&self) -> Option<&Membership> {
        self.member.map(|(member, _)| member)
    }

    fn consumer(&self) -> Option<&ConsumerConfig> {
        self.member.map(|(_, config)| config)
    }

    /// The member's reaction to errors, if its processing has failed.
    fn on_error(&self) -> Option<OnError> {
        self.member().filter(|_| self.does("processing-fails")).map(|member| member.errors.on_error)
    }

    /// The size of the member's group.
    fn members(&self) -> usize {
        let group = self.member().map(|member| &member.group);
        self.run
            .settings
            .consumers
            .values()
            .filter(|it| group.is_some() && it.group_id.as_ref() == group)
            .count()
    }

    /// The longest time for one record, if it takes any.
    fn processing(&self) -> Option<Duration> {
        self.member()
            .map(|member| member.processing + member.processing_spread)
            .filter(|time| !time.is_zero())
    }

    /// The longest time for the records of one poll.
    fn poll_time(&self) -> Option<Duration> {
        let records = (self.consumer()?.max_poll_records as u64).min(self.run.counts.acked);
        let errors = &self.member()?.errors;
        let retries =
            if errors.on_error == OnError::Retry { errors.attempts.unwrap_or(2) - 1 } else { 0 };
        Some(self.processing().unwrap_or_default() * records as u32 + errors.backoff * retries)
    }

    /// A time in milliseconds that is safely shorter than that after which the network forgets a
    /// connection.
    fn below_idle_limit(&self) -> Option<String> {
        self.run.settings.forgets_idle_ms.map(|idle| (idle * 3 / 4).to_string())
    }

    /// A lower value for a property of the mirror.
    fn lowers(&self, key: &str, value: u64) -> Option<String> {
        when(
            self.variant.mirror.as_ref()?.property(key)?.trim().parse::<u64>().ok()? > value,
            value,
        )
    }

    fn resumes_synced(&self) -> bool {
        self.variant.failover() == Some(FailoverOffsets::Synced)
    }

    /// Whether groups fail over by the offsets that the mirror has translated.
    fn translates(&self) -> bool {
        self.resumes_synced() || self.variant.failover() == Some(FailoverOffsets::Checkpoints)
    }

    fn hits_target(&self) -> bool {
        self.variant.mirror.as_ref().is_some_and(|mirror| self.hits(&mirror.host("")))
    }

    fn has_faults(&self) -> bool {
        !self.run.faults.is_empty() || self.run.settings.forgets_idle_ms.is_some()
    }

    fn hits(&self, machine: &str) -> bool {
        self.run.faults.iter().any(|fault| fault.resolved.contains(machine))
    }

    fn does(&self, action: &str) -> bool {
        self.run.faults.iter().any(|fault| fault.action == action)
    }

    /// The longest fault, or the longest time without writes. Without either, a client is
    /// overloaded for the whole run.
    fn outage(&self) -> Duration {
        if self.run.faults.is_empty() && self.run.counts.failed_or_unconfirmed() > 0 {
            return self.length();
        }
        let faults =
            self.run.faults.iter().filter_map(|fault| Some(fault.ended_ms? - fault.at_ms?));
        Duration::from_millis(faults.fold(self.run.unavailable_ms, u64::max))
    }

    fn length(&self) -> Duration {
        Duration::from_millis(self.run.sim_ms)
    }

    /// As many replicas for an internal topic as the brokers allow, up to three.
    fn internal_replicas(&self, now: i16) -> Option<String> {
        let possible = self.variant.cluster.brokers.min(3) as i16;
        when(now != possible, possible)
    }
}

/// A round timeout in milliseconds that is well above a wait, unless the timeout is that already.
fn above(wait: Duration, now: Duration) -> Option<String> {
    const SECONDS: [u64; 12] = [5, 10, 20, 30, 60, 120, 300, 600, 1_800, 3_600, 21_600, 86_400];
    let round =
        SECONDS.map(Duration::from_secs).into_iter().find(|round| *round >= wait * 3 / 2)?;
    when(round > now, round.as_millis())
}

/// A timeout of so many seconds in milliseconds, unless the timeout is nearly that short already.
fn below(seconds: u64, now: Duration) -> Option<String> {
    when(Duration::from_secs(seconds) * 3 / 2 < now, seconds * 1000)
}

/// A limit above a size, unless the limit is that already.
fn roomier(bytes: u64, now: u64) -> Option<String> {
    when(bytes > now, bytes.next_power_of_two())
}

#[test]
fn every_caveat_has_words() {
    for caveat in ROWS.iter().chain(MIRROR_ROWS).filter_map(|row| row.caveat) {
        assert!(
            faultline_report::Language::English.listed("caveats", caveat).is_some(),
            "{caveat}"
        );
    }
}
