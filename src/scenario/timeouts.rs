//! The lengths of faults that are certainly below, or certainly above, the timeouts of a variant.

use std::time::Duration;

use faultline_config::{Acks, BrokerConfig};
use faultline_world::sim::Latency;
use itertools::Itertools as _;

use crate::{OnSendError, Role, Variant, Workload};

/// A timeout above this is treated as switched off.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The latency of slow links. With it, 24 records a second had the races of 2,000 on usual links in
/// nine of ten runs, because the requests in flight are the rate times the latency.
const SLOW_LATENCY_MAX: Duration = Duration::from_millis(60);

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

    /// The same with the names of their settings, also if they are very long, and in no order.
    pub fn named(variant: &Variant) -> Vec<(&'static str, Duration)> {
        let config = &variant.cluster.config;
        let mut all = vec![
            ("broker.session.timeout.ms", config.broker_session_timeout),
            ("replica.lag.time.max.ms", config.replica_lag_time_max),
            ("replica.socket.timeout.ms", config.replica_socket_timeout),
        ];

        for (_, load, producer) in variant.producers() {
            // A send that times out is a loss only if the application ignores its result.
            if load.on_error == OnSendError::Ignore {
                all.push(("delivery.timeout.ms", producer.delivery_timeout));
                all.push(("max.block.ms", producer.max_block));
            }
        }

        for writer in &variant.workloads {
            let request = writer.writer_config().map(|config| config.produce_deadline());
            all.extend(request.map(|timeout| ("request.timeout.ms", timeout)));
            let at_broker = writer.writer_config().map(|config| config.replication_timeout());
            if at_broker != request {
                all.extend(at_broker.map(|timeout| ("produce.timeout.ms", timeout)));
            }
            all.extend(writer.transaction_timeout().map(|it| ("transaction.timeout.ms", it)));
        }

        for (_, consumer, _) in variant.consumers().filter(|(.., member)| member.is_some()) {
            all.extend([
                ("session.timeout.ms", consumer.session_timeout),
                ("group.consumer.session.timeout.ms", config.groups.consumer_session_timeout),
                ("offsets.commit.timeout.ms", config.groups.offsets_commit_timeout),
            ]);
        }
        all
    }
}

impl Variant {
    /// A latency that brings the races of a busy service to a thin load. It stays below every
    /// timeout, and the producers can bear it. It is the variant's own if that is higher.
    pub fn slow_latency(&self) -> Latency {
        let allowed = SLOW_LATENCY_MAX.min(Timeouts::of(self).short_for_quorum / 2);
        let borne = self.workloads.iter().filter_map(|client| self.latency_borne_by(client));
        let max_ms = borne.fold(allowed, Duration::min).as_millis() as u64;
        let [min, max] = [max_ms / 3, max_ms].map(Duration::from_millis);

        let own = self.cluster.link.latency;
        if own.slow() < max { Latency::Uniform { min, max } } else { own }
    }

    /// A broker answers one request of a connection at a time, which takes up to three trips with
    /// acks=all. A producer with few requests in flight then fills larger batches. One without such
    /// a limit, as librdkafka is by default, queues requests until they time out.
    fn latency_borne_by(&self, client: &Workload) -> Option<Duration> {
        let Role::Producer { topic, load, config } = &client.role else { return None };
        if config.acks != Acks::All || config.max_in_flight_requests_per_connection <= 5 {
            return None;
        }

        let partitions = self.topics.iter().find(|it| it.name == *topic)?.partitions as u32;
        let between_records = load.rate?.due(1);
        let survivors = (self.cluster.brokers * 2 / 3).max(1);
        Some(between_records * partitions.min(survivors) / 3)
    }
}

/// The timeouts that are not switched off.
fn timeouts(variant: &Variant) -> Vec<Duration> {
    let all = Timeouts::named(variant).into_iter().map(|(_, timeout)| timeout);
    all.filter(|timeout| *timeout <= TIMEOUT_MAX).collect()
}
