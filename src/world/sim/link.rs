//! One directed link. It computes arrival times, and holds packets back while it is blocked.

use std::time::Duration;

use super::holds::{Brake, Holds};
use super::latency::{Draw, Uniform, happens};
use super::model::{LinkConditions, LinkModel, Ppm};
use super::net::Packet;
use crate::{ConnId, Event, Rng, Time, streams};

/// The delay before resending a packet that a blocked link or a dead machine lost: Linux's minimum
/// retransmission timeout. Only lossy links back off exponentially, because a scenario that heals a
/// link expects traffic soon.
pub(super) const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// Linux's longest retransmission timeout (`TCP_RTO_MAX`).
const RETRANSMISSION_TIMEOUT_MAX: Duration = Duration::from_secs(120);
/// Linux's `tcp_retries2`. Linux would then abort the connection, but here the segment gets
/// through.
const RETRANSMISSIONS_MAX: u32 = 15;
/// The payload of one Ethernet segment, and the size of its IP and TCP headers.
const SEGMENT_BYTES: usize = 1_460;
const HEADER_BYTES: usize = 40;

/// A packet that waits for its link, and when it would have arrived.
pub(super) struct Held {
    pub(super) at: Time,
    pub(super) to: ConnId,
    pub(super) packet: Packet,
}

/// One direction between two machines.
pub(super) struct Link {
    rng: Rng,
    draw: Draw,
    model: LinkModel,
    /// Delay, jitter, a bandwidth limit or loss. Most links have none.
    impairment: Option<Box<Impairment>>,
    /// The number of times the link became impaired. Each episode has its own random streams.
    episodes: u32,
    pub(super) is_blocked: bool,
    /// Held packets, in sending order per connection.
    pub(super) held: Vec<Held>,
    pub(super) holds: Holds,
}

impl Link {
    /// The link's random streams depend only on `seed` and the `names` of sender and receiver, not
    /// on other links.
    pub(super) fn new(seed: u64, names: [&str; 2], model: LinkModel) -> Link {
        let mut link = Link {
            rng: streams::fork(seed, &["link", names[0], names[1]]),
            draw: Draw::new(model.latency),
            model,
            impairment: None,
            episodes: 0,
            is_blocked: false,
            held: Vec::new(),
            holds: Holds::default(),
        };
        link.set_conditions(seed, names, LinkConditions::default());
        link
    }

    /// Applies `conditions`, on top of the link's model, to packets sent from now on.
    pub(super) fn set_conditions(
        &mut self,
        seed: u64,
        names: [&str; 2],
        conditions: LinkConditions,
    ) {
        let LinkModel { latency: _, jitter, bandwidth, loss, forgets_idle: _ } = self.model;
        let conditions =
            conditions.and(LinkConditions { delay: Duration::ZERO, jitter, bandwidth, loss });
        if conditions == LinkConditions::default() {
            self.impairment = None;
            return;
        }

        let episodes = &mut self.episodes;
        let impairment = self.impairment.get_or_insert_with(|| {
            *episodes += 1;
            let stream =
                |what| streams::fork(seed, &[what, names[0], names[1], &episodes.to_string()]);
            let jitter_rng = stream("link-jitter");
            let loss_rng = stream("link-loss");
            Box::new(Impairment { conditions, free_at: Time::ZERO, jitter_rng, loss_rng })
        });
        impairment.conditions = conditions;
    }

    /// Replaces the model. It applies in full after the next [`Link::set_conditions`].
    pub(super) fn set_model(&mut self, model: LinkModel) {
        self.draw = Draw::new(model.latency);
        self.model = model;
    }

    /// Attributes the delays of a brake to a fault. A bandwidth limit is not blamed for the packets
    /// that were already queued when it began.
    pub(super) fn blame(&mut self, brake: Brake, fault: Option<usize>, now: Time) {
        let since = match &self.impairment {
            Some(impairment) if brake == Brake::Bandwidth => impairment.free_at.max(now),
            _ => now,
        };
        self.holds.blame(brake, fault, since);
    }

    /// Whether the link has dropped a connection that has been idle since `silent_since`.
    pub(super) fn has_forgotten(&self, silent_since: Time, now: Time) -> bool {
        self.model.forgets_idle.is_some_and(|limit| now.since(silent_since) > limit)
    }

    /// Holds a packet until the link is unblocked.
    #[cold]
    pub(super) fn hold(&mut self, packet: Held) {
        assert!(self.is_blocked);
        self.held.push(packet);
    }

    /// The arrival time of a packet sent `now`, with an extra delay of `lateness`.
    pub(super) fn arrival(
        &mut self,
        now: Time,
        conn: ConnId,
        packet: &Packet,
        lateness: Duration,
    ) -> Time {
        // Nobody waits for the packet that closes a connection, so its delay is not recorded.
        let awaited =
            if matches!(packet, Packet::Event(Event::Closed(_))) { None } else { Some(conn) };
        let at = self.arrival_of(now, awaited, || payload_bytes(packet));
        if lateness.is_zero() { at } else { at + lateness }
    }

    #[inline]
    fn arrival_of(
        &mut self,
        now: Time,
        awaited: Option<ConnId>,
        bytes: impl FnOnce() -> usize,
    ) -> Time {
        let latency = self.draw.draw(&mut self.rng);
        match &mut self.impairment {
            None => Time::from_nanos(now.as_nanos() + latency),
            Some(impairment) => {
                let held = |brake, by| {
                    if awaited.is_some() {
                        self.holds.add(brake, awaited, now, now + by);
                    }
                };
                impairment.arrival(now, bytes(), &self.model, held) + Duration::from_nanos(latency)
            }
        }
    }
}

/// The timing model of a directed link, for a caller that carries real messages.
pub struct LinkTiming {
    seed: u64,
    names: [String; 2],
    link: Link,
}

impl LinkTiming {
    /// `names` are those of the sending and the receiving machine.
    pub fn new(seed: u64, names: [String; 2], model: LinkModel) -> LinkTiming {
        let link = Link::new(seed, [&names[0], &names[1]], model);
        LinkTiming { seed, names, link }
    }

    /// Applies `conditions`, on top of the link's model, to messages sent from now on.
    pub fn set_conditions(&mut self, conditions: LinkConditions) {
        self.link.set_conditions(self.seed, [&self.names[0], &self.names[1]], conditions);
    }

    /// Draws the arrival time of a message of `bytes` bytes that is sent `now`.
    pub fn arrival(&mut self, now: Time, bytes: usize) -> Time {
        self.link.arrival_of(now, None, || bytes)
    }
}

/// A link's state beyond its latency.
struct Impairment {
    conditions: LinkConditions,
    /// The time at which the sender's queue drains.
    free_at: Time,
    jitter_rng: Rng,
    loss_rng: Rng,
}

impl Impairment {
    /// Returns the arrival time without the link's latency. It calls `held` for each delay that is
    /// mostly due to a fault, and for the queue that the `healthy` bandwidth causes by itself.
    #[cold]
    fn arrival(
        &mut self,
        now: Time,
        bytes: usize,
        healthy: &LinkModel,
        mut held: impl FnMut(Brake, Duration),
    ) -> Time {
        let LinkConditions { delay, jitter, bandwidth, loss } = self.conditions;
        let mut at = now + delay;
        if !jitter.is_zero() {
            at += Duration::from_nanos(
                Uniform::new(Duration::ZERO, jitter).draw(&mut self.jitter_rng),
            );
        }
        held(Brake::Delay, if jitter > healthy.jitter * 2 { at - now } else { delay });

        let segments = bytes.div_ceil(SEGMENT_BYTES).max(1);
        if let Some(bandwidth) = bandwidth {
            self.free_at = self.free_at.max(now)
                + transmission((bytes + segments * HEADER_BYTES) as u64, bandwidth);
            at += self.free_at - now;
            if healthy.bandwidth.is_none_or(|own| bandwidth <= own / 2) {
                held(Brake::Bandwidth, self.free_at - now);
            } else if healthy.bandwidth == Some(bandwidth) {
                held(Brake::Capacity, self.free_at - now);
            }
        }

        if loss != Ppm(0) {
            // The segments of a packet are sent together, so the slowest one determines its
            // arrival.
            let late = (0..segments)
                .map(|_| retransmission(loss, &mut self.loss_rng))
                .max()
                .unwrap_or_default();
            at += late;
            if loss.0 > healthy.loss.0 * 2 {
                held(Brake::Loss, late);
            }
        }
        at
    }
}

fn payload_bytes(packet: &Packet) -> usize {
    match packet {
        Packet::Event(Event::Frame(_, bytes)) => bytes.len() + 4,
        Packet::Event(
            Event::Accepted(_)
            | Event::Connected(_)
            | Event::Closed(_)
            | Event::IoReady
            | Event::Terminate,
        )
        | Packet::Probe => 0,
    }
}

/// The time needed to send `bytes` at `bandwidth` bytes per second.
pub(super) fn transmission(bytes: u64, bandwidth: u64) -> Duration {
    let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(bandwidth.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Draws the delay of a segment whose every attempt is lost with probability `loss`. The timeout
/// doubles, as in TCP.
fn retransmission(loss: Ppm, rng: &mut Rng) -> Duration {
    let mut late = Duration::ZERO;
    let mut timeout = RETRANSMISSION_TIMEOUT;
    for _ in 0..RETRANSMISSIONS_MAX {
        if !happens(loss, rng) {
            break;
        }
        late += timeout;
        timeout = (timeout * 2).min(RETRANSMISSION_TIMEOUT_MAX);
    }
    late
}
