//! The command line, with the shipped scenarios built in.
//!
//! The binary lists them, not the library, so that an edited scenario costs a link and not a build of the library.

use faultline::scenario::{Shipped, ShippedScenario};

macro_rules! scenarios {
    ($($folder:literal: { $($name:literal,)+ })+) => {
        &[$($(ShippedScenario {
            folder: $folder,
            name: $name,
            text: include_str!(concat!("../scenarios/", $folder, "/", $name, ".toml")),
        },)+)+]
    };
}

/// A test compares this list with `scenarios/`. Files in `scenarios/found` are regression tests and run by path only.
const SCENARIOS: &[ShippedScenario] = scenarios! {
    "acks": {
        "acknowledged-too-early",
        "broker-crash-loop",
        "hasty-rolling-restart",
        "healthy-cluster",
        "last-replica-power-loss",
        "leader-crash",
        "leader-power-loss",
        "min-isr-1",
        "min-isr-equals-replicas",
        "old-producer-defaults",
        "one-replica-min-isr-2",
        "other-topic-settings",
        "planned-leader-change",
        "power-loss-everywhere",
        "rack-aware-power-loss",
        "rack-unaware-power-loss",
    }
    "clocks": {
        "coordinator-clock-behind",
        "leader-clock-ahead",
        "timestamps-in-the-future",
        "timestamps-in-the-past",
        "transaction-from-the-future",
        "wall-clock-jumps",
    }
    "compaction": {
        "active-segment-not-compacted",
        "cleaned-segment-grows",
        "consumer-misses-deletes",
        "follower-misses-deletes",
        "hidden-epoch-start",
        "latest-value-survives",
        "tombstone-removed-too-early",
    }
    "consumers": {
        "end-offset-goes-back",
        "follower-out-of-range",
        "group-after-unclean-election",
        "late-out-of-range",
        "latest-skips-early-records",
        "latest-skips-new-partition",
        "read-from-own-rack",
        "reread-after-failover",
        "unchecked-crc",
        "uncommitted-records-served",
    }
    "controller": {
        "active-controller-crash",
        "combined-nodes",
        "isolated-active-controller",
        "late-registration",
        "late-registration-fenced",
        "no-controller-majority",
        "replace-controllers",
        "response-before-fsync",
        "restless-quorum",
        "return-through-snapshot",
        "rolling-restart",
        "rolling-upgrade",
        "upgrade-not-finalized",
        "voter-with-empty-disk",
    }
    "disks": {
        "bit-rot-blocks-follower",
        "bit-rot-in-leader-epoch",
        "bit-rot-truncates-log",
        "clean-shutdown",
        "clean-shutdown-lying-disk",
        "container-without-volume",
        "empty-epoch-checkpoint",
        "failed-fsync",
        "failed-log-directory",
        "flush-ms-without-scheduler",
        "flush-without-fsync",
        "follower-copies-corruption",
        "full-disk-during-roll",
        "full-disks",
        "lying-fsync",
        "one-bad-disk",
        "one-slow-disk",
        "recovery-checks-headers-only",
        "rename-refused",
        "slow-disk-shrinks-isr",
        "slow-then-failed-disk",
        "stale-clean-shutdown-marker",
        "torn-writes",
    }
    "elections": {
        "deposed-leader",
        "elected-outside-isr",
        "garbage-collection",
        "lagging-isr-member",
        "missed-replacement",
        "paused-leader",
        "preferred-leader-returns",
        "stale-follower-state",
        "two-replicas-slow-follower",
        "unclean-election",
        "unclean-with-min-isr-2",
    }
    "groups": {
        "auto-commit-on-close",
        "commit-after-processing",
        "commit-before-processing",
        "coordinator-crash",
        "crash-with-auto-commit",
        "earliest-does-not-start-over",
        "expired-offsets",
        "more-partitions-reorder",
        "offsets-during-rebalance",
        "offsets-of-active-group",
        "offsets-topic-on-one-broker",
        "offsets-topic-one-replica",
        "paused-partitions",
        "poison-record-crashes",
        "poison-record-skipped",
        "power-loss-resets-group",
        "processed-records-last-replica",
        "processed-records-min-isr-1",
        "restart-on-a-quiet-topic",
        "sample-app",
        "sample-app-crash",
        "seek-to-beginning",
        "single-offsets-replica",
        "slow-processing",
        "worker-pool-commits",
    }
    "guarantees": {
        "all-machines",
        "last-in-sync",
        "one-machine",
        "two-machines",
    }
    "isr": {
        "committed-below-min-isr",
        "delayed-alter-partition",
        "fetch-from-before-restart",
        "follower-restart",
        "forgotten-isr-proposal",
        "join-before-epoch-start",
        "join-below-high-watermark",
        "join-empty-leader",
        "join-with-nothing-to-fetch",
        "min-isr-change-clears-elr",
        "min-isr-change-while-down",
        "outdated-isr-change",
        "pending-isr-member",
        "rejected-change-succeeds-late",
        "repeated-metadata",
        "restarted-replica",
        "unconfirmed-isr-shrink",
    }
    "lessons": {
        "01-acks",
        "02-committed",
        "03-min-isr",
        "04-who-may-lead",
        "05-epochs",
        "06-slow-follower",
        "07-sent-twice",
        "08-done-or-committed",
        "09-rebalance",
        "10-lights-out",
        "11-transactions",
    }
    "network": {
        "brokers-change-address",
        "distant-replica",
        "flapping-link",
        "half-open-connection",
        "idle-connection-forgotten",
        "isolated-leader",
        "one-reachable-broker",
        "producers-miss-last-broker",
        "slow-and-lossy",
        "slow-follower",
        "slow-link-duplicates",
    }
    "producers": {
        "compressed-batches",
        "compressed-but-too-large",
        "exit-without-flush",
        "expired-producer-id",
        "failed-but-written",
        "first-batches-rejected",
        "full-producer-buffer",
        "lost-acknowledgement",
        "no-retries",
        "one-request-in-flight",
        "order-in-new-epoch",
        "oversized-batch",
        "reordered-retries",
        "retry-after-retention",
        "short-delivery-timeout",
        "silent-gap",
    }
    "reassignment": {
        "cancelled-move",
        "dead-destination",
        "eligible-but-moved",
        "empty-broker-same-id",
        "every-broker-replaced",
        "forgotten-throttle",
        "leader-moves-away",
        "move-between-disks",
        "way-back-never-ends",
    }
    "rebalances": {
        "coordinator-crash-mid-rebalance",
        "crash-versus-close",
        "crash-while-offsets-read-only",
        "downgrade-forgets-rebalance",
        "expired-classic-member",
        "fenced-member",
        "full-group",
        "late-assignment-ack",
        "leader-never-syncs",
        "leave-while-offsets-read-only",
        "lost-leave-request",
        "lost-revocation",
        "pause-ends-with-rebalance",
        "protocol-migration",
        "rolling-restart-eager",
        "rolling-restart-kip-848",
        "rolling-restart-static",
        "slow-batches-rebalance",
        "stale-coordinator-metadata",
        "stale-ownership-claim",
        "static-crash-in-handover",
        "static-leader-misses-growth",
        "static-leader-sees-growth",
        "static-rejoin-mid-rebalance",
        "upgrade-forgets-owner",
    }
    "replication": {
        "diverged-below-high-watermark",
        "epoch-checkpoint-not-synced",
        "epoch-end-without-epoch",
        "fetch-in-old-epoch",
        "follower-log-starts-too-late",
        "log-start-inside-batch",
        "missed-leader-epoch",
        "record-above-fetch-size",
        "stale-fetch-epoch",
        "stale-fetch-offset",
        "truncate-to-high-watermark",
        "truncation-not-synced",
    }
    "retention": {
        "corrupt-time-index",
        "deleted-records-diverge",
        "deleted-records-return",
        "paused-consumer",
        "records-outlive-retention",
        "retention-one-segment",
    }
    "topics": {
        "recreated-topic",
    }
    "transactions": {
        "abandoned-transaction",
        "exactly-once",
        "exactly-once-with-crashes",
        "fenced-predecessor",
        "forgotten-after-commit",
        "late-commit-request",
        "late-verification",
        "marker-for-old-leader",
        "offsets-of-next-transaction",
        "removed-member-commits",
        "repeated-marker",
        "transaction-coordinator-crash",
        "unverified-batch",
    }
};

fn main() -> std::process::ExitCode {
    let former_names = include_str!("../scenarios/former-names.tsv");
    faultline::cli::main(Shipped { scenarios: SCENARIOS, former_names })
}
