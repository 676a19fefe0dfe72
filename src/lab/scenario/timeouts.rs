//! The lengths of faults that are certainly below, or certainly above, the timeouts of a variant.

use std::time::Duration;

use faultline_config::BrokerConfig;
use itertools::Itertools as _;

use crate::{OnSendError, Variant, Workload};

/// A timeout above this is treated as switched off.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// Whether a broker's session ends before its next heartbeat, so that it is fenced without a fault.
pub fn is_session_too_short(config: &BrokerConfig) -> bool {
    config.broker_session_timeout <= config.broker_heartbeat_interval
}

#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Messages of brokers and clients can take this much longer, and nobody is treated as dead.
    pub short: Duration,
    /// The same between a broker and a controller.
    pub short_for_metadata: Duration,
    /// The same between controllers.
    pub short_for_quorum: Duration,
    /// This is longer than all timeouts.
    pub long: Duration,
    /// The time that a restarted broker may need to join the cluster again.
    pub recovery: Duration,
}

impl Timeouts {
    pub fn of(variant: &Variant) -> Timeouts {
        let config = &variant.cluster.config;
        let mut all = timeouts(variant);
        all.push(config.socket_connection_setup_timeout.min(TIMEOUT_MAX));
        let (shortest, longest) = all.into_iter().minmax().into_option().expect("one was added");

        // A new connection and one replicated write take eight trips, and all of them can be slow.
        let short = Duration::from_millis((shortest.as_millis() as u64 / 9).max(1));
        let quorum = &config.quorum;
        let short_for_metadata = short.min(quorum.request_timeout.min(quorum.fetch_timeout) / 4);

        Timeouts {
            short,
            short_for_metadata,
            short_for_quorum: short_for_metadata.min(quorum.election_timeout / 8),
            // A leader looks for lagging followers at intervals of half its timeout
            // (`ReplicaManager.startup`).
            long: Duration::from_secs((longest * 5 / 3).as_secs().max(1)),
            recovery: 2 * config.broker_session_timeout.min(TIMEOUT_MAX),
        }
    }

    /// The distinct timeouts after which one machine stops waiting for another, shortest first.
    pub fn each_of(variant: &Variant) -> Vec<Duration> {
        timeouts(variant).into_iter().sorted().dedup().collect()
    }
}

/// The timeouts after which one machine stops waiting for another.
fn timeouts(variant: &Variant) -> Vec<Duration> {
    let config = &variant.cluster.config;
    let mut all = vec![
        config.broker_session_timeout,
        config.replica_lag_time_max,
        config.replica_socket_timeout,
    ];

    for (_, load, producer) in variant.producers() {
        // A send that times out is a loss only if the application ignores its result.
        if load.on_error == OnSendError::Ignore {
            all.extend([producer.delivery_timeout, producer.max_block]);
        }
        all.push(producer.request_timeout);
        if !producer.transactional_id.is_empty() {
            all.push(producer.transaction_timeout);
        }
    }

    for output in variant.workloads.iter().filter_map(Workload::output) {
        all.extend([output.config.request_timeout, output.config.transaction_timeout]);
    }

    for (_, consumer, _) in variant.consumers().filter(|(.., membership)| membership.is_some()) {
        let groups = &config.groups;
        all.extend([
            consumer.session_timeout,
            groups.consumer_session_timeout,
            groups.offsets_commit_timeout,
        ]);
    }

    all.retain(|timeout| *timeout <= TIMEOUT_MAX);
    all
}
