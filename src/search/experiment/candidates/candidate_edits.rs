//! The table that says how each candidate changes a scenario. A row names one key, says when the
//! change applies, and takes its value from the run.

use std::time::Duration;

use faultline_config::{
    Acks, Commits, GroupProtocol, Heartbeats, Partitioner, ShareOffsetReset, Trait,
};
use faultline_scenario::{CommitStyle, OnError, OnSendError, Variant};
use faultline_statement::CandidateKind;
use faultline_verdict::{CheckedRun, Metric};
use itertools::Itertools as _;

use super::Rank;
use super::seen::{Seen, above, below, roomier, rounded_down, when};
use crate::edit::RETRY_REPEATS;
use crate::edit::schedule;
use crate::edit::schedule::Procedure;
use crate::edit::{Edit, Place};

/// How a candidate changes a scenario.
pub(super) enum CandidateEdit {
    /// It sets the key of each row that applies.
    Rows(Vec<Row>),
    /// It sets this property back to Kafka's default.
    DefaultOf(&'static str),
    Upgrade,
    Throttles,
    Procedure(fn(&Variant, &CheckedRun) -> Option<Procedure>),
}

pub(super) struct Row {
    pub rank: Rank,
    pub place: Place,
    pub key: &'static str,
    /// The value for one topic, or `None` if the change does not apply to it.
    pub value: fn(&Seen<'_>) -> Option<String>,
    /// Whether the scenario has what the key configures, such as a group.
    applies: fn(&Seen<'_>) -> bool,
    /// The name of its price, among the `caveats` in the words of `faultline-statement`.
    pub caveat: Option<&'static str>,
    /// Its value is a time that must not be longer than before for anybody.
    pub shortens: bool,
}

/// sarama allocates memory for each possible retry of each partition (`newPartitionProducer`).
/// These last a quarter of an hour.
const SARAMA_RETRIES_MAX: u32 = 10_000;

fn row(place: Place, key: &'static str, value: fn(&Seen<'_>) -> Option<String>) -> Row {
    Row { rank: Rank::Usual, place, key, value, applies: |_| true, caveat: None, shortens: false }
}

fn shorter(place: Place, key: &'static str, value: fn(&Seen<'_>) -> Option<String>) -> Row {
    Row { shortens: true, ..row(place, key, value) }
}

impl Row {
    fn but(self, caveat: &'static str) -> Row {
        Row { caveat: Some(caveat), ..self }
    }

    fn only_if(self, applies: fn(&Seen<'_>) -> bool) -> Row {
        Row { applies, ..self }
    }

    fn fallback(self) -> Row {
        Row { rank: Rank::Fallback, ..self }
    }

    fn last(self) -> Row {
        Row { rank: Rank::LastResort, ..self }
    }

    /// Some libraries have an option only for their producers.
    fn has_option(&self, seen: &Seen<'_>) -> bool {
        self.place != Place::Consumer
            || seen.consumer().is_none_or(|it| !it.client.is_only_for_producers(self.key))
    }

    /// The edit of all topics to which the row applies. The first of them decides the value.
    pub fn edit(&self, seen: &[Seen<'_>]) -> Option<Edit> {
        let configured = seen.iter().filter(|it| (self.applies)(it) && self.has_option(it));
        let fitting = configured.filter(|it| (self.value)(it).is_some()).collect_vec();
        let value = (self.value)(fitting.first()?)?;

        let mut edit = Edit::new(self.place, self.key, &value);
        edit.topics = fitting.iter().map(|it| it.topic.name.clone()).collect();
        if self.place == Place::Consumer {
            let members = fitting.iter().filter_map(|it| it.member());
            edit.groups = members.map(|it| it.group.clone()).collect();
        }
        if self.caveat != Some(FALLS_BEHIND) || seen.iter().any(|it| it.member.is_some()) {
            edit.caveat = self.caveat;
        }
        Some(edit)
    }
}

fn always(value: impl ToString) -> Option<String> {
    Some(value.to_string())
}

/// This caveat concerns only topics that a group reads.
const FALLS_BEHIND: &str = "falls-behind";
pub(super) const NEWEST_RELEASE: &str = "4.4";
pub(super) const EXACTLY_ONCE: &str = "exactly.once.source.support";

#[expect(clippy::too_many_lines, reason = "a table with one entry for each candidate")]
pub(super) fn candidate_edit(candidate_kind: CandidateKind) -> CandidateEdit {
    use CandidateEdit::Rows;
    use CandidateKind::*;
    use Place::*;

    match candidate_kind {
        AcksAll => {
            Rows(vec![row(Producer, "acks", |it| when(it.producer()?.acks != Acks::All, "all"))])
        }
        // More replicas would fill more disks, which the faults of the scenario do not say.
        ThreeReplicas => Rows(vec![
            row(Topic, "replication-factor", |it| {
                when(it.topic.replication_factor < 3 && !it.has_filled_disk(), 3)
            })
            .but("replica-cost"),
        ]),
        // A client creates a deleted topic again, with the brokers' default.
        ThreeReplicasByDefault => Rows(vec![
            row(Cluster, "default.replication.factor", |it| {
                let is_single = it.broker().default_replication_factor == 1;
                when(is_single && it.variant.cluster.brokers >= 3, 3)
            })
            .fallback()
            .but("replica-cost"),
        ]),
        MinIsrTwo => Rows(vec![row(Topic, "min.insync.replicas", |it| {
            when(
                it.config.min_insync_replicas < 2
                    && (it.topic.replication_factor > 1 || it.is_package),
                2,
            )
        })]),
        // `__consumer_offsets` has no other way to get it.
        MinIsrTwoByDefault => Rows(vec![row(Cluster, "min.insync.replicas", |it| {
            when(it.broker().min_insync_replicas < 2 && it.variant.cluster.brokers >= 3, 2)
        })]),
        NoUncleanElections => Rows(vec![
            row(Topic, "unclean.leader.election.enable", |it| {
                when(it.config.unclean_leader_election_enable, false)
            })
            .but("stays-offline"),
            row(Cluster, "unclean.leader.election.enable", |it| {
                when(it.broker().unclean_leader_election_enable, false)
            })
            .only_if(|it| it.relies_on_broker_defaults())
            .but("stays-offline"),
        ]),
        VerificationOfTransactions => {
            Rows(vec![row(Cluster, "transaction.partition.verification.enable", |it| {
                when(!it.broker().log.transaction_verification, true)
            })])
        }
        RackAwareness => {
            Rows(vec![row(Cluster, "rack-aware", |it| when(!it.variant.cluster.rack_aware, true))])
        }
        Volumes => Rows(vec![
            row(Cluster, "storage", |it| when(!it.variant.cluster.ephemeral.is_empty(), "volume"))
                .but("mount-volume"),
        ]),
        SpareReplica => Rows(vec![
            row(Topic, "min.insync.replicas", |it| {
                when(
                    it.config.min_insync_replicas >= it.topic.replication_factor.into()
                        && it.topic.replication_factor > 2,
                    it.topic.replication_factor - 1,
                )
            })
            .but("fewer-copies"),
        ]),
        SpareShareStateReplica => Rows(vec![
            row(Cluster, "share.coordinator.state.topic.min.isr", |it| {
                let share = &it.broker().shares;
                let replicas = share.topic_replication_factor;
                when(share.topic_min_isr >= replicas && replicas > 2, replicas - 1)
            })
            .but("fewer-copies"),
        ]),
        TransactionVersionTwo => Rows(vec![row(Cluster, "transaction.version", |it| {
            when(
                it.variant.has_transactions() && it.broker().transactions.transaction_version < 2,
                2,
            )
        })]),
        JavaConsumer => Rows(vec![row(Consumer, "client", |it| {
            when(it.consumers().any(|config| !config.client.is_java()), "java")
        })]),
        JavaProducer => Rows(vec![row(Producer, "client", |it| {
            when(it.producer()?.sends_each_alone(), "java")
        })]),
        LongerRequestTimeout => Rows(vec![
            row(Producer, "request.timeout.ms", |it| {
                above(it.slowest_response(), it.producer()?.request_timeout)
            })
            .but("slow-failure"),
            row(Producer, "produce.timeout.ms", |it| {
                let own = it.producer().filter(|config| !config.produce_timeout.is_zero())?;
                above(it.slowest_response(), own.produce_timeout)
            })
            .but("slow-failure"),
            row(Consumer, "request.timeout.ms", |it| {
                above(it.slowest_response(), it.consumers().map(|it| it.request_timeout).min()?)
            })
            .but("slow-failure"),
        ]),
        StaticMembers => Rows(vec![
            row(Consumer, "static", |it| {
                let returns = it.member()?.ending.is_some_and(|end| end.back_after.is_some());
                let is_dynamic = it.consumer()?.group_instance_id.is_none();
                when(is_dynamic && (it.members() > 1 || returns), true)
            })
            .but("static-members"),
        ]),
        CloseBeforeExit => Rows(vec![
            row(Consumer, "end", |it| when(it.has_crashing_member(), "stop")).but("means-close"),
        ]),
        MorePartitions => Rows(vec![
            row(Topic, "partitions", |it| it.doubled_partitions())
                .only_if(|it| it.load().is_some_and(|load| load.keys.is_some()))
                .fallback()
                .but("keys-move"),
            row(Topic, "partitions", |it| it.doubled_partitions()).fallback(),
            row(Consumer, "clients", |it| it.clients_for(it.topic.partitions as usize * 2))
                .only_if(|it| it.doubled_partitions().is_some())
                .fallback(),
        ]),
        ReleaseFailingRecord => Rows(vec![row(Consumer, "on-error", |it| {
            it.share_group().and(when(it.on_error()? == OnError::Reject, "release"))
        })]),
        ThreeControllers => Rows(vec![row(Cluster, "controllers", |it| {
            when(it.variant.cluster.controllers < 3, 3)
        })]),
        OffsetsTopicReplicas => Rows(vec![
            row(Cluster, "offsets.topic.replication.factor", |it| {
                it.internal_replicas(it.broker().groups.offsets_topic_replication_factor)
            })
            .only_if(|it| it.member().is_some())
            .but("existing-topic"),
        ]),
        TransactionLogReplicas => Rows(vec![
            row(Cluster, "transaction.state.log.replication.factor", |it| {
                it.internal_replicas(it.broker().transactions.topic_replication_factor)
            })
            .only_if(|it| it.variant.has_transactions())
            .but("existing-topic"),
        ]),
        TransactionLogMinIsrOne => {
            Rows(vec![row(Cluster, "transaction.state.log.min.isr", |it| {
                when(it.variant.has_transactions() && it.variant.cluster.brokers == 1, 1)
            })])
        }
        Idempotence => Rows(vec![row(Producer, "enable.idempotence", |it| {
            when(!it.producer()?.enable_idempotence, true)
        })]),
        DefaultPartitioner => Rows(vec![
            row(Producer, "partitioner.class", |it| {
                when(it.producer()?.partitioner != Partitioner::Default, "null")
            })
            .but("keys-move"),
        ]),
        OneRequestInFlight => Rows(vec![
            row(Producer, "max.in.flight.requests.per.connection", |it| {
                when(it.lets_batches_overtake()?, 1)
            })
            .but("one-in-flight"),
        ]),
        MoreRetries => Rows(vec![
            row(Producer, "retries", |it| {
                let has_sarama = it.variant.producers().any(|(.., it)| it.client.name == "sarama");
                let most = if has_sarama { SARAMA_RETRIES_MAX } else { i32::MAX as u32 };
                when(it.producer()?.retries < most, most)
            })
            .but(RETRY_REPEATS),
        ]),
        LongerDeliveryTimeout => Rows(vec![
            row(Producer, "delivery.timeout.ms", |it| {
                above(it.outage(), it.producer()?.delivery_timeout)
            })
            .but("still-waits"),
            // librdkafka refuses a delivery timeout that is longer than its transaction.
            row(Producer, "transaction.timeout.ms", |it| {
                let producer = it.transactional().filter(|it| it.client.is(Trait::FitsTransaction));
                above(it.outage(), producer?.transaction_timeout)
            })
            .but("hanging-transaction"),
        ]),
        LongerMaxBlock => Rows(vec![
            row(Producer, "max.block.ms", |it| above(it.outage(), it.producer()?.max_block))
                .but("send-blocks"),
        ]),
        FlushBeforeExit => Rows(vec![
            row(Producer, "exit-after", |it| it.load()?.exits_after.map(|_| "never".to_owned()))
                .but("means-flush"),
        ]),
        LargerBufferMemory => Rows(vec![
            row(Producer, "buffer.memory", |it| {
                let bytes = it.load()?.records * it.record_bytes()?;
                roomier(bytes, it.producer()?.buffer_memory as u64)
            }),
            row(Producer, "queue.buffering.max.messages", |it| {
                let (records, limit) = (it.load()?.records, it.producer()?.buffer_records as u64);
                when((1..records).contains(&limit), records.next_multiple_of(100_000))
            }),
        ]),
        LowerRate => Rows(vec![
            row(Producer, "rate", |it| {
                let carried = it.run.metrics.counts.acked * 800 / it.run.recording.sim_ms.max(1);
                let rate = carried.max(1);
                when(it.load()?.rate.is_none_or(|now| now.records_per_second() > rate as f64), rate)
            })
            .but("less-work"),
        ]),
        HigherLimitsOnSizes => Rows(vec![
            row(Producer, "max.request.size", |it| {
                roomier(it.record_bytes()?, it.producer()?.max_request_size as u64)
            }),
            row(Topic, "max.message.bytes", |it| {
                roomier(it.record_bytes()?, it.config.log.max_message_bytes)
            }),
            row(Topic, "segment.bytes", |it| {
                roomier(
                    it.record_bytes()?.max(it.producer()?.batch_size as u64),
                    it.config.log.segment_bytes,
                )
            }),
        ]),
        LongerTransactionTimeout => Rows(vec![
            row(Producer, "transaction.timeout.ms", |it| {
                above(it.length(), it.transactional()?.transaction_timeout)
            })
            .but("hanging-transaction"),
            row(Consumer, "transaction.timeout.ms", |it| {
                let output = it.member()?.output.as_ref()?;
                above(it.poll_time()?.max(it.outage()), output.config.transaction_timeout)
            })
            .but("hanging-transaction"),
        ]),
        ShorterTransactionTimeout => Rows(vec![
            shorter(Producer, "transaction.timeout.ms", |it| {
                below(10, it.transactional()?.transaction_timeout)
            })
            .but("long-transaction"),
        ]),
        SameTransactionalId => {
            Rows(vec![row(Producer, "transactional.id", |it| it.id_of_predecessor())])
        }
        ShorterBrokerSessionTimeout => Rows(vec![
            shorter(Cluster, "broker.session.timeout.ms", |it| {
                below(4, it.broker().broker_session_timeout)
            })
            .but("broker-pause"),
        ]),
        ShorterRequestTimeout => Rows(vec![
            shorter(Producer, "request.timeout.ms", |it| {
                below(it.short_request_timeout_seconds(), it.producer()?.request_timeout)
            })
            .but("slow-broker"),
            // franz-go waits for the sum of both.
            shorter(Producer, "produce.timeout.ms", |it| {
                let own = it.producer().filter(|it| it.produce_deadline() > it.request_timeout)?;
                below(it.short_request_timeout_seconds(), own.produce_timeout)
            })
            .but("slow-broker"),
            shorter(Consumer, "request.timeout.ms", |it| {
                let consumer = it.consumer()?;
                if !it.group_has_missed_election() {
                    return None;
                }
                below(it.short_request_timeout_seconds(), consumer.request_timeout)
            })
            .but("slow-broker"),
        ]),
        ShorterReplicaLagTimeMax => Rows(vec![
            shorter(Cluster, "replica.lag.time.max.ms", |it| {
                below(10, it.broker().replica_lag_time_max)
            })
            .but("isr-shrinks"),
        ]),
        ShorterSocketConnectionSetupTimeout => Rows(vec![
            shorter(Producer, "socket.connection.setup.timeout.ms", |it| {
                below(2, it.producer()?.socket_connection_setup_timeout)
            }),
            shorter(Consumer, "socket.connection.setup.timeout.ms", |it| {
                if !it.group_has_missed_election() {
                    return None;
                }
                below(2, it.consumer()?.socket_connection_setup_timeout)
            }),
        ]),
        ShorterConnectionsMaxIdle => {
            Rows(vec![shorter(Producer, "connections.max.idle.ms", |it| it.below_idle_limit())])
        }
        ShorterConnectionsMaxIdleOfBrokers => Rows(vec![
            shorter(Cluster, "connections.max.idle.ms", |it| it.below_idle_limit())
                .but("all-clients"),
        ]),
        ShorterMetadataMaxAgeOfProducers => {
            Rows(vec![shorter(Producer, "metadata.max.age.ms", |it| it.below_idle_limit())])
        }
        LongerReconnectBackoff => Rows(vec![row(Producer, "reconnect.backoff.ms", |it| {
            when(it.producer()?.reconnect_backoff_max < it.producer()?.retry_backoff, 2000)
        })]),
        NewBootstrap => Rows(vec![
            shorter(Producer, "metadata.recovery.rebootstrap.trigger.ms", |_| always(10_000))
                .fallback(),
            row(Producer, "metadata.recovery.strategy", |_| always("rebootstrap")).fallback(),
        ]),
        NoAutoOffsetStore => Rows(vec![row(Consumer, "enable.auto.offset.store", |it| {
            when(it.consumer()?.client.has("enable.auto.offset.store"), false)
        })]),
        CommitAfterProcessing => Rows(vec![row(Consumer, "commit", |it| {
            // A pool without a queue has finished its records when its next poll commits them.
            let member = it.member()?;
            let is_in_poll = member.queue.is_none() && it.consumer()?.commits() == Commits::InPoll;
            let applies = match member.commit {
                CommitStyle::Automatic => !(member.workers > 1 && is_in_poll),
                other => other == CommitStyle::Before,
            };
            when(applies, "after")
        })]),
        CommitInTransaction => Rows(vec![
            row(Consumer, "commit", |it| {
                let member = it.member()?;
                when(member.output.is_some() && member.commit == CommitStyle::After, "transaction")
            })
            .but("offsets-in-transaction"),
        ]),
        OneWorker => Rows(vec![
            row(Consumer, "workers", |it| when(it.member()?.workers > 1, 1)).but("pool-by-key"),
        ]),
        ResetToEarliest => Rows(vec![row(Consumer, "auto.offset.reset", |it| {
            it.consumer().map(|_| "earliest".to_owned())
        })]),
        LongerOffsetsRetention => Rows(vec![
            row(Cluster, "offsets.retention.minutes", |it| {
                when(
                    it.member().is_some()
                        && u64::from(it.broker().groups.offsets_retention_minutes) * 60
                            < it.length().as_secs(),
                    10_080,
                )
            })
            .but("offsets-still-expire"),
        ]),
        ShorterMetadataMaxAgeOfConsumers => Rows(vec![
            shorter(Consumer, "metadata.max.age.ms", |it| {
                below(5, it.consumer()?.metadata_max_age)
            })
            .fallback()
            .but("next-refresh"),
        ]),
        WatchPartitions => Rows(vec![
            row(Consumer, "watch.partitions", |it| when(!it.consumer()?.watches_partitions, true))
                .but("next-refresh"),
        ]),
        LogAppendTime => Rows(vec![
            row(Topic, "message.timestamp.type", |it| {
                when(it.load()?.timestamp_offset_ms != 0, "LogAppendTime")
            })
            .but("broker-time"),
        ]),
        ReadCommitted => Rows(vec![
            row(Mirror, "consumer.isolation.level", |_| always("read_committed"))
                .but("mirror-waits"),
            row(Consumer, "isolation.level", |it| {
                when(it.share_group().is_none(), "read_committed")
            }),
            row(Consumer, "share.isolation.level", |it| {
                it.share_group().and(always("read_committed"))
            }),
        ]),
        LongerRetention => Rows(vec![
            row(Topic, "retention.ms", |it| {
                above(
                    it.length() * 2,
                    Duration::from_millis(it.config.log.retention_ms.try_into().ok()?),
                )
            })
            .but(FALLS_BEHIND),
        ]),
        NoRetentionByTime => {
            Rows(vec![row(Topic, "retention.ms", |_| always(-1)).fallback().but("unbounded-log")])
        }
        LongerDeleteRetention => Rows(vec![
            row(Topic, "delete.retention.ms", |it| {
                above(it.length(), it.config.log.compaction.delete_retention)
            })
            .but("tombstones-still-expire"),
        ]),
        NoRetentionBySize => Rows(vec![row(Topic, "retention.bytes", |it| {
            when(it.config.log.retention_bytes >= 0, -1)
        })]),
        // A log keeps `retention.bytes` and up to one more segment. It also grows until the next
        // check, and its deleted files stay for a while.
        FittingRetention => Rows(vec![
            row(Topic, "retention.bytes", |it| {
                let room = it.disk_share()?;
                let own = it.config.log.segment_bytes;
                let segment = it.segment_for_disk().map_or(own, |fitting| fitting.min(own));
                let kept = room.checked_sub(segment).filter(|kept| *kept > 0)?;
                let limit = u64::try_from(it.config.log.retention_bytes).unwrap_or(u64::MAX);
                when(kept < limit, rounded_down(kept))
            })
            .but("deletes-sooner"),
            row(Topic, "segment.bytes", |it| {
                let fitting = it.segment_for_disk()?;
                when(fitting < it.config.log.segment_bytes, fitting)
            }),
            row(Topic, "file.delete.delay.ms", |it| {
                it.time_for_disk(Duration::from_millis(it.config.log.file_delete_delay_ms))
            }),
            row(Cluster, "log.retention.check.interval.ms", |it| {
                it.time_for_disk(it.broker().log_retention_check_interval)
            }),
        ]),
        SmallerPolls => Rows(vec![row(Consumer, "max.poll.records", |it| {
            let fitting = it.time_for_poll()?.as_millis() / 2 / it.processing()?.as_millis().max(1);
            when(
                fitting > 0 && fitting < it.consumer()?.max_poll_records as u128 / 2,
                10_u128.pow(fitting.max(1).ilog10()),
            )
        })]),
        LongerMaxPollInterval => Rows(vec![row(Consumer, "max.poll.interval.ms", |it| {
            above(it.time_between_polls()?, it.consumer()?.max_poll_interval)
        })]),
        LongerSessionTimeout => Rows(vec![
            row(Consumer, "session.timeout.ms", |it| {
                above(
                    it.processing()?,
                    it.consumer()
                        .filter(|it| it.client.heartbeats == Heartbeats::BetweenRecords)?
                        .session_timeout,
                )
            })
            .but("heartbeat-in-handler"),
            row(Consumer, "session.timeout.ms", |it| {
                above(it.outage(), it.consumer()?.session_timeout)
            })
            .but("slow-takeover"),
        ]),
        ShorterSessionTimeout => Rows(vec![
            shorter(Consumer, "session.timeout.ms", |it| below(10, it.consumer()?.session_timeout))
                .but("member-pause"),
        ]),
        ShareResetToEarliest => Rows(vec![row(Consumer, "share.auto.offset.reset", |it| {
            when(it.share_group()?.offset_reset != ShareOffsetReset::Earliest, "earliest")
        })]),
        RenewLocks => Rows(vec![row(Consumer, "renew", |it| {
            when(!it.member?.sharing()?.renews && it.processing().is_some(), true)
        })]),
        OneRecordPerPoll => Rows(vec![
            row(Consumer, "share.acquire.mode", |it| {
                when(!it.member?.sharing()?.is_record_limit(), "record_limit")
            }),
            row(Consumer, "max.poll.records", |it| {
                it.share_group().and(when(it.consumer()?.max_poll_records > 1, 1))
            }),
        ]),
        RejectFailingRecord => Rows(vec![
            row(Consumer, "on-error", |it| {
                it.share_group().and(when(it.on_error()? == OnError::Crash, "reject"))
            })
            .but("read-dead-letters"),
        ]),
        HigherShareDeliveryCountLimit => Rows(vec![
            row(Consumer, "share.delivery.count.limit", |it| {
                let most = it.broker().groups.share.bounds.max_deliveries;
                when(i64::from(it.share_group()?.delivery_count_limit) < i64::from(most), most)
            })
            .but("short-failures"),
        ]),
        LongerLocks => Rows(vec![
            row(Consumer, "share.record.lock.duration.ms", |it| {
                let now = it.share_group()?.lock_duration;
                let enough_ms: u128 = above(it.outage(), now)?.parse().ok()?;
                let most_ms = u128::try_from(it.broker().groups.share.bounds.max_lock_ms).ok()?;
                when(now.as_millis() < most_ms, enough_ms.min(most_ms))
            })
            .but("long-locks"),
        ]),
        ShorterShareRecordLockDuration => {
            Rows(vec![row(Consumer, "share.record.lock.duration.ms", |it| {
                let least = it.broker().groups.share.bounds.min_lock_ms;
                when(it.share_group()?.lock_duration.as_millis() > least as u128, least)
            })])
        }
        MoreFrequentCommits => Rows(vec![
            shorter(Consumer, "auto.commit.interval.ms", |it| {
                below(1, it.consumer().filter(|it| it.enable_auto_commit)?.auto_commit_interval)
            }),
            row(Consumer, "max.poll.records", |it| {
                let records = it.records_between_commits();
                when(
                    it.member()?.commit == CommitStyle::After
                        && it.consumer()?.max_poll_records > records,
                    records,
                )
            }),
            row(Consumer, "checkpoint-interval", |it| {
                when(it.member()?.commit == CommitStyle::Checkpoint, "1s")
            }),
        ]),
        MoreMembers => {
            Rows(vec![row(Consumer, "clients", |it| it.clients_for(it.topic.partitions as usize))])
        }
        AssignorAcrossTopics => Rows(vec![
            row(Consumer, "partition.assignment.strategy", |it| {
                when(it.shares_topics(GroupProtocol::Classic), "roundrobin")
            }),
            row(Consumer, "group.remote.assignor", |it| {
                when(it.shares_topics(GroupProtocol::Consumer), "uniform")
            }),
        ]),
        MoreKeys => Rows(vec![
            row(Producer, "keys", |it| {
                when(
                    it.processing().is_some()
                        && it.topic.partitions > 1
                        && it.load()?.keys < Some(10 * it.topic.partitions as u64),
                    1000,
                )
            })
            .but("order-by-key"),
        ]),
        ConsumerGroupProtocol => {
            Rows(vec![row(Consumer, "group.protocol", |it| when(it.members() > 1, "consumer"))])
        }
        RetryInPlace => Rows(vec![
            row(Consumer, "on-error", |it| {
                when(it.on_error()? != OnError::Retry && it.share_group().is_none(), "retry")
            })
            .but("retry-blocks"),
            // A limit that had no effect so far would end the new retries.
            row(Consumer, "attempts", |it| it.enough_attempts())
                .only_if(|it| !it.retries_records() && it.share_group().is_none()),
        ]),
        MoreAttempts => Rows(vec![
            row(Consumer, "attempts", |it| it.enough_attempts()).only_if(|it| it.retries_records()),
        ]),
        DeadLetterTopic => Rows(vec![
            row(Consumer, "on-error", |it| {
                when(
                    it.on_error()? != OnError::DeadLetter && it.share_group().is_none(),
                    "dead-letter",
                )
            })
            .but("read-dead-letters"),
        ]),
        MoreFrequentCheckpointsOfProducers => Rows(vec![
            row(Producer, "checkpoint-interval", |it| {
                below(1, it.load()?.resumption?.checkpoint_interval).map(|_| "1s".to_owned())
            })
            .but("still-repeats"),
        ]),
        ResendAfterError => Rows(vec![
            row(Producer, "on-error", |it| {
                when(it.load()?.on_error == OnSendError::Ignore, "resend")
            })
            .but("resend-repeats"),
        ]),
        OneKey => Rows(vec![
            row(Producer, "keys", |it| {
                when(it.load()?.keys.is_none() && it.topic.partitions > 1, 1)
            })
            .but("one-key"),
        ]),
        // Workers of a client that polls single records have nothing to share without a queue.
        MoreWorkers => Rows(vec![
            row(Consumer, "queue", |it| {
                let member = it.member().filter(|it| it.workers == 1 && it.queue.is_none());
                when(
                    member.and(it.processing()).is_some() && it.consumer()?.max_poll_records == 1,
                    100,
                )
            }),
            row(Consumer, "workers", |it| {
                when(it.processing().is_some() && it.member()?.workers == 1, 8)
            })
            .last()
            .but("workers-reorder"),
        ]),
        FlushEachRecord => Rows(vec![
            row(Topic, "flush.messages", |it| when(it.config.log.flush_messages > 1, 1))
                .last()
                .but("fsync-cost"),
        ]),
        MinIsrOne => Rows(vec![
            row(Topic, "min.insync.replicas", |it| {
                when(
                    it.config.min_insync_replicas > 1
                        && it.run.metrics.shown(Metric::UnderReplicated) > 0,
                    1,
                )
            })
            .last()
            .but("single-copy"),
        ]),
        UncleanElections => Rows(vec![
            row(Topic, "unclean.leader.election.enable", |it| {
                when(it.topic.replication_factor > 1, true)
            })
            .last()
            .but("unclean-loss"),
        ]),
        SyncedGroupOffsets => Rows(vec![
            row(Mirror, "sync.group.offsets.enabled", |it| when(it.resumes_synced(), true)),
            row(Mirror, "emit.checkpoints.enabled", |it| when(it.translates(), true)),
            row(Mirror, "refresh.groups.enabled", |it| when(it.translates(), true)),
        ]),
        QuickerCheckpoints => Rows(vec![
            row(Mirror, "emit.checkpoints.interval.seconds", |it| {
                it.lowers("emit.checkpoints.interval.seconds", 1)
            })
            .only_if(|it| it.translates())
            .but("mirror-polls"),
            row(Mirror, "sync.group.offsets.interval.seconds", |it| {
                it.lowers("sync.group.offsets.interval.seconds", 1)
            })
            .only_if(|it| it.resumes_synced())
            .but("mirror-polls"),
            row(Mirror, "refresh.groups.interval.seconds", |it| {
                it.lowers("refresh.groups.interval.seconds", 5)
            })
            .only_if(|it| {
                it.translates() && it.variant.workloads.iter().any(|it| !it.start().is_zero())
            }),
        ]),
        SyncEachOffset => Rows(vec![
            row(Mirror, "offset.lag.max", |it| it.lowers("offset.lag.max", 0))
                .only_if(|it| it.translates())
                .but("more-syncs"),
        ]),
        QuickerRefreshOfTopics => Rows(vec![
            row(Mirror, "refresh.topics.enabled", |_| always(true)).fallback(),
            row(Mirror, "refresh.topics.interval.seconds", |it| {
                it.lowers("refresh.topics.interval.seconds", 5)
            })
            .fallback(),
        ]),
        DurableTarget => Rows(vec![
            row(Mirror, "replication.factor", |it| {
                when(it.variant.mirror.as_ref()?.config().replication_factor <= 3, 3)
            })
            .but("replica-cost"),
            row(Remote, "min.insync.replicas", |it| {
                when(it.variant.mirror.as_ref()?.target.config.min_insync_replicas <= 2, 2)
            }),
            row(Remote, "unclean.leader.election.enable", |_| always(false)).but("stays-offline"),
        ]),
        HigherLimitsOfMirror => Rows(vec![
            row(Mirror, "producer.max.request.size", |it| {
                roomier(
                    it.record_bytes()?,
                    it.variant.mirror.as_ref()?.config().max_request_size as u64,
                )
            }),
            row(Remote, "message.max.bytes", |it| {
                let limit = it
                    .topic
                    .effective_config(&it.variant.mirror.as_ref()?.target.config)
                    .log
                    .max_message_bytes;
                when(limit < it.config.log.max_message_bytes, it.config.log.max_message_bytes)
            }),
        ]),
        FlushingTarget => Rows(vec![
            row(Remote, "log.flush.interval.messages", |_| always(1)).last().but("fsync-cost"),
        ]),
        ExactlyOnceMirror => {
            Rows(vec![row(Mirror, EXACTLY_ONCE, |_| always("enabled")).but("target-transactions")])
        }
        ShorterOffsetFlushInterval => Rows(vec![row(Mirror, "offset.flush.interval.ms", |it| {
            it.lowers("offset.flush.interval.ms", 1_000)
        })]),
        DefaultProducerIdExpiration => CandidateEdit::DefaultOf("producer.id.expiration.ms"),
        DefaultMetadataMaxAge => CandidateEdit::DefaultOf("metadata.max.age.ms"),
        DefaultReconnectBackoff => CandidateEdit::DefaultOf("reconnect.backoff.ms"),
        DefaultReconnectBackoffMax => CandidateEdit::DefaultOf("reconnect.backoff.max.ms"),
        DefaultBrokerSessionTimeout => CandidateEdit::DefaultOf("broker.session.timeout.ms"),
        DefaultLinger => CandidateEdit::DefaultOf("linger.ms"),
        DefaultRetryBackoff => CandidateEdit::DefaultOf("retry.backoff.ms"),
        DefaultRetryBackoffMax => CandidateEdit::DefaultOf("retry.backoff.max.ms"),
        DefaultFetchMinBytes => CandidateEdit::DefaultOf("fetch.min.bytes"),
        DefaultFetchMaxWait => CandidateEdit::DefaultOf("fetch.max.wait.ms"),
        ReplicationThrottles => CandidateEdit::Throttles,
        NewestRelease => CandidateEdit::Upgrade,
        OneMachineAtATime => CandidateEdit::Procedure(schedule::one_at_a_time),
        OwnTransactionalIds => CandidateEdit::Procedure(schedule::own_transactional_ids),
        OldMembersStopFirst => CandidateEdit::Procedure(schedule::old_members_stop_first),
        RestartAfterRepair => CandidateEdit::Procedure(schedule::restart_after_repair),
    }
}
