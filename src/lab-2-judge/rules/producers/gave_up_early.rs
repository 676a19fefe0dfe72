//! A producer with unlimited retries must not fail a record early for an error that is retriable. The runner sees that.

use crate::rules::prelude::*;

pub const RULE: Definition =
    Definition::new("gave-up-early", "a producer retries until delivery.timeout.ms is over (KIP-91)").seen_by_clients();
