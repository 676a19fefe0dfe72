//! The coordinator reports a first SyncGroup that arrives after it has stopped waiting (KAFKA-12890).

use crate::rules::prelude::*;

pub const RULE: Definition = Definition::new(
    "unawaited-sync",
    "until the rebalance timeout is over a coordinator waits for the SyncGroup of every member, and for no longer",
);
