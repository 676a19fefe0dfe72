//! The names and definitions of the metrics of a run.

use std::sync::LazyLock;

use strum::IntoEnumIterator as _;

/// A count or a time of a run. Times are simulated milliseconds. `[expect]` names a metric in kebab
/// case.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Debug,
    strum::EnumIter,
    strum::EnumString,
    strum::IntoStaticStr
)]
#[cfg_attr(test, derive(strum::EnumMessage, strum::EnumCount))]
#[strum(serialize_all = "kebab-case")]
pub enum Metric {
    /// Records handed to producers.
    Sent,
    /// Records that were acknowledged.
    Acked,
    /// Records whose send failed, and those that are not in the log after their send timed out or
    /// never ended.
    Failed,
    /// Records of transactions that their application aborted.
    Aborted,
    /// Records whose outcome nobody knows.
    Unknown,
    /// Records read.
    Read,
    /// Records that were acknowledged, or sent with acks=0 or `on-error = "ignore"`, and that no
    /// longer exist although nobody deleted them.
    Lost,
    /// Records that may be `lost`, because their partition could not be read to its end. `lost` is
    /// then not checked.
    UnreadableRecords,
    /// Records that are in the log more than once.
    Duplicated,
    /// Records that would be `lost`, but that retention or a client deleted.
    Deleted,
    /// Acknowledged records that compaction removed: tombstones, or older records of their key.
    Compacted,
    /// Committed records at the end, where those with equal keys and values count once; only where
    /// there are commands.
    Distinct,
    /// The other committed records at the end, which equal one of these; only where there are
    /// commands.
    Redundant,
    /// Checks and output topics of commands that end differently than without faults; any fails the
    /// run unless it is expected.
    WrongResults,
    /// Records that the members of groups processed; each counts once per group. Members with
    /// `output` have processed a record when its output is committed.
    Processed,
    /// Records that a group processed more than once.
    Reprocessed,
    /// Written records that no member processed, although the group committed past them, or
    /// `auto.offset.reset` jumped over them. Deleted records need no commit if the group still
    /// reads their partition, or runs after the deletion of their topic.
    Skipped,
    /// Records that a group moved to its dead letter topic. They are not lost, skipped or
    /// unprocessed.
    DeadLettered,
    /// Records that a share group gave up after their last delivery, and that have no dead letter.
    /// They are not skipped or unprocessed.
    Exhausted,
    /// Written records still in the log at the end, which a group has neither processed nor
    /// skipped; each counts once per group.
    Unprocessed,
    /// The most records that waited for one group in one partition.
    Lag,
    /// The highest lag that `kafka-consumer-groups.sh` would have shown for a partition: its high
    /// watermark minus the group's committed offset.
    CommittedLag,
    /// Offset commits that ended with an error.
    FailedCommits,
    /// The longest time in which a member tried to commit offsets, and no commit succeeded.
    CommitOutage,
    /// The longest time from the wish to send a record until a group had processed it. A stage's
    /// output counts from its first send.
    ProcessingDelay,
    /// Generations of groups in which the assignment changed. A group that forms before time zero
    /// begins with none.
    Rebalances,
    /// The longest time in which some member of a group waited for a rebalance to end.
    Rebalancing,
    /// Averages and maxima that members printed, see `window`.
    Windows,
    /// Those of them whose records were not consecutive records of one partition with the values
    /// that were sent.
    BrokenWindows,
    /// How long partitions of a group had no owner, summed over partitions. The time counts from
    /// when all had an owner until the workloads ended.
    TotalUnowned,
    /// The longest time in which a partition of the scenario's topics had fewer in-sync replicas
    /// than replicas.
    UnderReplicated,
    /// The longest time in which some producer wanted to write to a partition and got no
    /// acknowledgement. Waits up to one second count as zero, as does a `pause` or `isolate` of one
    /// member of a stage while another one runs.
    WriteOutage,
    /// All write outages of the worst partition together.
    TotalWriteOutage,
    /// The longest time in which a group had records waiting in a partition and finished none of
    /// them.
    Stall,
    /// The time from the first fault until a group's lag, summed over its partitions, last returned
    /// to its peak before that fault. A rise of up to one second does not count. It is not measured
    /// if the producers stop first.
    Recovery,
    /// The time from the wish to send within which 99 % of the acknowledgements came, in whole
    /// milliseconds.
    Latency,
    /// Acknowledged records per second, from the first wish to send until the last wish or
    /// acknowledgement.
    Throughput,
    /// Errors that ended a producer or a member of a group. Each restart can add one.
    FatalError,
    /// Clients that still waited when the run gave up on them; any fails the run
    /// unless it is expected.
    Hung,
    /// The longest time until a consumer had read an acknowledged record; only where there are
    /// transactions.
    ReadDelay,
    /// Records that were written after a later one of their producer, or that a group processed
    /// after a newer one of the same key. Each partition counts with the larger of the two.
    Reordered,
    /// Records that their producers treat as written, and that the mirror's target lacks at the
    /// end.
    MirrorMissing,
    /// Records that the mirror has written to its target more than once.
    MirrorDuplicated,
    /// Records that the source has aborted, and that are ordinary records on the mirror's target.
    MirrorAborted,
    /// Records on the mirror's target that the source has lost; only without a failover.
    MirrorExtra,
    /// The age of the oldest record that the mirror's target lacks, at the source's last
    /// acknowledgement.
    Rpo,
    /// The longest time from the source's end of service until a group could read from the mirror's
    /// target.
    Rto,
}

impl Metric {
    pub fn all() -> impl Iterator<Item = Metric> {
        Metric::iter()
    }

    /// Its name in `[expect]`.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Its entry in the catalogue of `[expect]`.
    pub fn info(self) -> faultline_scenario::MetricInfo {
        static ALL: LazyLock<Vec<faultline_scenario::MetricInfo>> = LazyLock::new(|| {
            let infos = Metric::iter().map(|metric| faultline_scenario::metric_info(metric.name()));
            infos.map(|info| info.expect("the catalogue has every metric")).collect()
        });
        ALL[self as usize]
    }

    /// Whether its values are milliseconds.
    pub fn is_time(self) -> bool {
        self.info().kind == faultline_scenario::MetricKind::Millis
    }

    /// Whether it compares the two clusters of a mirror.
    pub fn is_of_mirror(self) -> bool {
        use Metric::*;
        matches!(self, MirrorMissing | MirrorDuplicated | MirrorAborted | MirrorExtra | Rpo | Rto)
    }

    /// Whether it is about waits or groups. Only a fault during the workloads can change it.
    pub fn is_of_service(self) -> bool {
        use Metric::*;
        match self {
            Sent | Acked | Failed | Aborted | Unknown | Read | Lost | UnreadableRecords
            | Duplicated | Deleted | Compacted | Distinct | Redundant | WrongResults
            | UnderReplicated | MirrorMissing | MirrorDuplicated | MirrorAborted | MirrorExtra
            | Rpo | FatalError | Hung => false,
            Recovery | Processed | Reprocessed | Skipped | DeadLettered | Exhausted
            | Unprocessed | Lag | CommittedLag | FailedCommits | CommitOutage | ProcessingDelay
            | Rebalances | Rebalancing | Windows | BrokenWindows | TotalUnowned | WriteOutage
            | TotalWriteOutage | Stall | Latency | ReadDelay | Reordered | Rto | Throughput => true,
        }
    }

    /// Whether it counts records that are lost, repeated, passed over or out of order.
    pub fn is_harm_to_records(self) -> bool {
        use Metric::*;
        let of_log = matches!(self, Lost | UnreadableRecords | Duplicated | Redundant | Reordered);
        let of_groups = matches!(self, Skipped | Reprocessed | DeadLettered | Exhausted);
        of_log || of_groups || matches!(self, BrokenWindows | WrongResults)
    }

    /// Whether less of it is better. The others count work that was done.
    pub fn is_cost(self) -> bool {
        use Metric::*;
        !matches!(
            self,
            Sent | Acked | Unknown | Read | Compacted | Distinct | Processed | Windows | Throughput
        )
    }

    /// Whether it can be measured only if the members show their failed commits.
    pub fn is_of_commit_failures(self) -> bool {
        matches!(self, Metric::CommitOutage | Metric::FailedCommits)
    }
}

#[cfg(test)]
mod tests {
    use faultline_scenario::{METRICS, MetricKind};
    use strum::{EnumCount, EnumMessage};

    use super::*;

    #[test]
    fn the_reference_of_scenarios_has_every_metric_with_the_same_definition() {
        let metrics = METRICS
            .iter()
            .filter(|metric| matches!(metric.kind, MetricKind::Count | MetricKind::Millis));
        assert_eq!(metrics.clone().count(), Metric::COUNT);
        for metric in metrics {
            let definition = metric.name.parse::<Metric>().unwrap().get_documentation().unwrap();
            assert_eq!(
                definition.trim().replace('\n', " ").to_lowercase(),
                metric.description.to_lowercase() + "."
            );
        }
    }
}
