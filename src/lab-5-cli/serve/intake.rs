//! How much memory the requests to a server may take.

use anyhow::ensure;
use faultline_config::BrokerConfig;
use faultline_world::real::RequestLimits;

/// Requests without records are no longer than this. In memory they take up to thirty times as much, and somebody has to
/// work through them while others wait.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The limits that Kafka has too.
pub fn configured(config: &BrokerConfig) -> anyhow::Result<RequestLimits> {
    let queued = usize::try_from(config.queued_max_request_bytes).ok().filter(|bytes| *bytes > 0);
    let (request, queued) = (config.socket_request_max_bytes, queued.unwrap_or(usize::MAX));
    // As in `KafkaConfig.validateValues`.
    ensure!(queued >= request, "queued.max.request.bytes must be at least socket.request.max.bytes ({request})");
    Ok(RequestLimits::new(request, queued))
}

/// For all brokers of a server together.
pub fn of_brokers(config: &BrokerConfig, files_max: i32) -> anyhow::Result<RequestLimits> {
    const PRODUCE: [u8; 2] = [0, 0];
    Ok(configured(config)?.limited(|first| if first == PRODUCE { usize::MAX } else { REQUEST_BYTES_MAX }, files_max))
}

/// For all controllers together. They need memory of their own, because a broker keeps a request while it forwards a copy.
pub fn of_controllers() -> RequestLimits {
    RequestLimits::new(REQUEST_BYTES_MAX, 32 << 20)
}
