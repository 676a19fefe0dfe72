//! How long a client waits for each kind of request, and how long it lets the broker wait.
//!
//! Java has one `request.timeout.ms` for both. Other libraries derive these times from several
//! settings, which [`Deadlines`] and [`Connects`] name.

use std::time::Duration;

use crate::{
    ClientProfile, Connects, ConsumerConfig, Deadlines, Handshakes, ProducerConfig, Trait,
};

/// A JoinGroup times out this long after the rebalance timeout (`JOIN_GROUP_TIMEOUT_LAPSE`).
pub const JOIN_TIMEOUT_LAPSE: Duration = Duration::from_secs(5);

/// kafka-go leaves this time for the response to a fetch (`defaultRTT`).
const FETCH_RESPONSE_TIME: Duration = Duration::from_secs(1);

/// kafka-go's `PartitionWatchInterval`.
const PARTITION_WATCH_INTERVAL: Duration = Duration::from_secs(5);

impl ClientProfile {
    /// How long a client waits for the API versions on a new connection. A frozen broker accepts
    /// the connection, and then uses this time up.
    pub fn versions_timeout(&self, request: Duration, connection: Duration) -> Duration {
        match self.handshakes {
            Handshakes::AsConnection => connection,
            Handshakes::AsRequest => request,
            // sarama asks twice, and then sends its request anyway (`Broker.Open`).
            Handshakes::ThreeRequests => request * 3,
            // librdkafka's `api.version.request.timeout.ms`
            Handshakes::TenSeconds => Duration::from_secs(10).min(request).min(connection),
            // Half of kafka-python's `api_version_auto_timeout_ms`
            Handshakes::OneSecond => Duration::from_secs(1),
        }
    }
}

impl ProducerConfig {
    /// The timeout inside a Produce request, after which the leader stops waiting for followers.
    pub fn replication_timeout(&self) -> Duration {
        match self.client.deadlines {
            // `Client.timeout` in kafka-go
            Deadlines::Shared => self.request_timeout / 2,
            _ if self.produce_timeout.is_zero() => self.request_timeout,
            _ => self.produce_timeout,
        }
    }

    /// How long the producer waits for the response to a Produce request.
    pub fn produce_deadline(&self) -> Duration {
        // `connTimeouter.timeouts` in franz-go
        if self.client.deadlines == Deadlines::AddedToAll {
            return self.replication_timeout() + self.request_timeout;
        }
        self.request_timeout
    }

    /// The first and the longest timeout for opening a connection.
    pub fn connection_timeouts(&self) -> (Duration, Duration) {
        let own = (self.socket_connection_setup_timeout, self.socket_connection_setup_timeout_max);
        connection_timeouts(self.client.connects, own, self.request_timeout)
    }
}

impl ConsumerConfig {
    /// kafka-go takes a `MaxWait` of zero for its default (`NewReader`).
    fn effective_fetch_wait(&self) -> Duration {
        if self.client.deadlines == Deadlines::Shared && self.fetch_max_wait.is_zero() {
            return self.client.consumer().fetch_max_wait;
        }
        self.fetch_max_wait
    }

    /// How long the broker may hold a fetch that has too few records.
    pub fn fetch_wait_at_broker(&self) -> Duration {
        let wait = self.effective_fetch_wait();
        match self.client.deadlines {
            // `adjustDeadlineForRTT` in kafka-go
            Deadlines::Shared if wait <= FETCH_RESPONSE_TIME => wait * 3 / 4,
            Deadlines::Shared => wait - FETCH_RESPONSE_TIME,
            Deadlines::LongerJoin
            | Deadlines::OneForAll
            | Deadlines::AddedToFetch
            | Deadlines::AddedToAll => wait,
        }
    }

    /// How long the consumer waits for the response to a fetch.
    pub fn fetch_deadline(&self) -> Duration {
        match self.client.deadlines {
            Deadlines::LongerJoin | Deadlines::OneForAll => self.request_timeout,
            Deadlines::AddedToFetch | Deadlines::AddedToAll => {
                self.fetch_max_wait + self.request_timeout
            }
            Deadlines::Shared => self.effective_fetch_wait(),
        }
    }

    /// How long the coordinator of a classic group waits for this member in a rebalance.
    pub fn rebalance_timeout(&self) -> Duration {
        // `AIOKafkaConsumer.__init__`
        if self.client.is(Trait::RebalancesForSession) {
            return self.session_timeout;
        }
        self.max_poll_interval
    }

    /// How long the member waits for the response to a JoinGroup, which waits for the others.
    pub fn join_deadline(&self) -> Duration {
        match self.client.deadlines {
            // `AbstractCoordinator.sendJoinGroupRequest`
            Deadlines::LongerJoin | Deadlines::AddedToFetch => {
                self.request_timeout.max(self.rebalance_timeout() + JOIN_TIMEOUT_LAPSE)
            }
            Deadlines::OneForAll => self.request_timeout,
            Deadlines::AddedToAll | Deadlines::Shared => {
                self.rebalance_timeout() + self.request_timeout
            }
        }
    }

    /// The first and the longest timeout for opening a connection.
    pub fn connection_timeouts(&self) -> (Duration, Duration) {
        let own = (self.socket_connection_setup_timeout, self.socket_connection_setup_timeout_max);
        connection_timeouts(self.client.connects, own, self.request_timeout)
    }

    /// How often the member looks for new partitions, if its library has a watcher for that.
    pub fn partition_watch_interval(&self) -> Option<Duration> {
        let has_watcher = self.watches_partitions && self.client.has("watch.partitions");
        if has_watcher { Some(PARTITION_WATCH_INTERVAL) } else { None }
    }

    /// The longest time until a classic member starts a rebalance for a new partition.
    pub fn new_partition_delay(&self) -> Duration {
        if !self.watches_partitions {
            return Duration::MAX;
        }
        self.partition_watch_interval().unwrap_or(self.metadata_max_age)
    }
}

fn connection_timeouts(
    connects: Connects,
    (first, longest): (Duration, Duration),
    request_timeout: Duration,
) -> (Duration, Duration) {
    match connects {
        Connects::Growing => (first, longest),
        Connects::Fixed => (first, first),
        Connects::AsRequest => (request_timeout, request_timeout),
    }
}
