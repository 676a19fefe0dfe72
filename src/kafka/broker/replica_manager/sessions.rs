//! In an incremental fetch session, a fetcher names its partitions once, and responses contain only
//! those that changed (KIP-227: `FetchManager`, `FetchSession`, `FetchContext`).

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_protocol::fetch::{
    FetchRequest, FetchResponse, FetchedTopic, PartitionRequest, PartitionResponse,
};
use faultline_protocol::{BrokerId, ErrorCode, Few, Offset};
use faultline_world::{Rng, Time};
use indexmap::IndexMap;
use kafka_protocol::messages::TopicName;
use rand::RngExt;
use rustc_hash::FxBuildHasher;
use uuid::Uuid;

/// `max.incremental.fetch.session.cache.slots`
const SESSIONS_MAX: usize = 1_000;
/// `ServerConfigs.MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`
const EVICTED_AFTER: Duration = Duration::from_secs(120);

/// Epochs of requests (`FetchMetadata`).
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// From this version on, topics have ids instead of names.
const HAS_IDS: i16 = 13;

/// A partition by topic and index. Either the topic's name or its id is set.
type Named = (TopicName, Uuid, i32);

/// The state of a partition in a session.
struct Cached {
    request: PartitionRequest,
    /// The offsets that the fetcher last received.
    high_watermark: Offset,
    log_start: Offset,
}

struct FetchSession {
    /// The epoch that the next request must have.
    epoch: i32,
    has_ids: bool,
    is_of_follower: bool,
    created_at: Time,
    used_at: Time,
    /// A partition that returned records moves to the end, so that none starves.
    partitions: IndexMap<Named, Cached, FxBuildHasher>,
}

/// The session of a fetch.
pub(super) enum InSession {
    /// The response may start a session for these partitions.
    New { has_ids: bool, is_of_follower: bool, requests: Few<PartitionRequest> },
    /// The session expects this epoch in the next request.
    Known { id: i32, epoch: i32 },
}

pub(super) struct FetchSessions {
    rng: Rng,
    by_id: BTreeMap<i32, FetchSession>,
}

/// The partitions of a message with their topics.
fn named<T>(topics: &[FetchedTopic], partitions: &[T], index: impl Fn(&T) -> i32) -> Vec<Named> {
    let mut partitions = partitions.iter();
    let of_topic = |topic: &FetchedTopic| -> Vec<Named> {
        let of_topic = partitions.by_ref().take(topic.partitions);
        of_topic.map(|partition| (topic.name.clone(), topic.id, index(partition))).collect()
    };
    topics.iter().flat_map(of_topic).collect()
}

/// Counts one more partition of a message. It belongs to the last topic, or else starts a new one.
fn count_partition(topics: &mut Few<FetchedTopic>, (name, id, _): &Named) {
    match topics.last_mut().filter(|topic| topic.name == *name && topic.id == *id) {
        Some(topic) => topic.partitions += 1,
        None => topics.push(FetchedTopic { name: name.clone(), id: *id, partitions: 1 }),
    }
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

impl FetchSessions {
    pub fn new(rng: Rng) -> FetchSessions {
        FetchSessions { rng, by_id: BTreeMap::new() }
    }

    /// Expands an incremental request to all partitions of its session. Returns `None` if the fetch
    /// has no session.
    ///
    /// Errors: FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH,
    /// FETCH_SESSION_TOPIC_ID_ERROR.
    pub fn begin(
        &mut self,
        now: Time,
        api_version: i16,
        request: &mut FetchRequest,
    ) -> Result<Option<InSession>, ErrorCode> {
        let (id, epoch, has_ids) =
            (request.session_id, request.session_epoch, api_version >= HAS_IDS);
        if matches!(epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            if id != 0 {
                self.by_id.remove(&id);
            }
            let is_of_follower = request.replica != BrokerId::NONE;
            let new =
                || InSession::New { has_ids, is_of_follower, requests: request.partitions.clone() };
            return Ok((epoch == INITIAL_EPOCH).then(new));
        }
        let session = self.by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.has_ids != has_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let changed = named(&request.topics, &request.partitions, |partition| partition.index);
        for (key, request) in changed.into_iter().zip(request.partitions.iter().copied()) {
            match session.partitions.get_mut(&key) {
                Some(cached) => cached.request = request,
                None => {
                    let unknown = Offset(-1);
                    let cached = Cached { request, high_watermark: unknown, log_start: unknown };
                    session.partitions.insert(key, cached);
                }
            }
        }
        for key in request.forgotten.drain(..) {
            session.partitions.shift_remove(&key);
        }
        if session.partitions.is_empty() {
            self.by_id.remove(&id);
            return Ok(None);
        }
        session.epoch = next_epoch(epoch);
        session.used_at = now;
        request.topics.clear();
        for key in session.partitions.keys() {
            count_partition(&mut request.topics, key);
        }
        request.partitions = session.partitions.values().map(|cached| cached.request).collect();
        Ok(Some(InSession::Known { id, epoch: session.epoch }))
    }

    /// Removes unchanged partitions from an incremental response, or starts a new session.
    pub fn finish(&mut self, now: Time, in_session: InSession, response: &mut FetchResponse) {
        let keys = named(&response.topics, &response.partitions, |partition| partition.index);
        match in_session {
            InSession::New { has_ids, is_of_follower, requests } => {
                if !self.has_room(now, is_of_follower, keys.len()) {
                    return;
                }
                let cached =
                    response.partitions.iter().zip(requests).map(|(response, request)| Cached {
                        request,
                        high_watermark: response.high_watermark,
                        log_start: response.log_start,
                    });
                let session = FetchSession {
                    epoch: next_epoch(INITIAL_EPOCH),
                    has_ids,
                    is_of_follower,
                    created_at: now,
                    used_at: now,
                    partitions: keys.into_iter().zip(cached).collect(),
                };
                response.session_id = self.new_id();
                self.by_id.insert(response.session_id, session);
            }
            InSession::Known { id, epoch } => {
                response.session_id = id;
                let Some(session) =
                    self.by_id.get_mut(&id).filter(|session| session.epoch == epoch)
                else {
                    response.error = Some(ErrorCode::InvalidFetchSessionEpoch);
                    response.topics.clear();
                    response.partitions.clear();
                    return;
                };
                let all = std::mem::take(&mut response.partitions);
                response.topics.clear();
                for (key, partition) in keys.into_iter().zip(all) {
                    if session.must_respond(&key, &partition) {
                        count_partition(&mut response.topics, &key);
                        response.partitions.push(partition);
                    }
                }
            }
        }
    }

    /// Forgets a session. The response then has no session id, so the fetcher continues with full
    /// requests.
    pub fn close(&mut self, session: &InSession) {
        if let InSession::Known { id, .. } = session {
            self.by_id.remove(id);
        }
    }

    fn new_id(&mut self) -> i32 {
        loop {
            let id = self.rng.random_range(1..i32::MAX);
            if !self.by_id.contains_key(&id) {
                return id;
            }
        }
    }

    /// Whether a session of `size` partitions fits, after an eviction if needed
    /// (`FetchSessionCacheShard.tryEvict`).
    fn has_room(&mut self, now: Time, is_of_follower: bool, size: usize) -> bool {
        if self.by_id.len() < SESSIONS_MAX {
            return true;
        }
        let stale = self.by_id.iter().min_by_key(|(_, session)| session.used_at);
        let stale = stale
            .filter(|(_, session)| now.since(session.used_at) > EVICTED_AFTER)
            .map(|(id, _)| *id);
        let rank = |session: &FetchSession| (session.is_of_follower, session.partitions.len());
        let lesser = || {
            let may_go = |session: &FetchSession| {
                now.since(session.created_at) > EVICTED_AFTER
                    || is_of_follower && !session.is_of_follower
            };
            let least = self
                .by_id
                .iter()
                .filter(|(_, session)| may_go(session))
                .min_by_key(|(_, s)| rank(s))?;
            (rank(least.1) < (is_of_follower, size)).then_some(*least.0)
        };
        let Some(evicted) = stale.or_else(lesser) else { return false };
        self.by_id.remove(&evicted);
        true
    }
}

impl FetchSession {
    /// Whether the response must include this partition. Also updates the cache
    /// (`maybeUpdateResponseData`).
    fn must_respond(&mut self, key: &Named, response: &PartitionResponse) -> bool {
        let Some(cached) = self.partitions.get_mut(key) else { return false };
        let has_records = !response.records.is_empty();
        let must_respond = has_records
            || response.error.is_some()
            || response.preferred_read_replica.is_some()
            || response.diverging_epoch.is_some()
            || (cached.high_watermark, cached.log_start)
                != (response.high_watermark, response.log_start);
        cached.high_watermark =
            if response.error.is_some() { Offset(-1) } else { response.high_watermark };
        cached.log_start = response.log_start;
        if has_records && let Some(cached) = self.partitions.shift_remove(key) {
            self.partitions.insert(key.clone(), cached);
        }
        must_respond
    }
}

#[cfg(test)]
mod tests {
    use faultline_protocol::{BrokerEpoch, LeaderEpoch};
    use kafka_protocol::protocol::StrBytes;
    use rand::SeedableRng;

    use super::*;

    fn request(session: (i32, i32), indexes: &[i32]) -> FetchRequest {
        let partition = |index: &i32| PartitionRequest {
            index: *index,
            current_leader_epoch: LeaderEpoch::NONE,
            offset: Offset(0),
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
            bytes_max: 100,
        };
        let topic = FetchedTopic { name: name(), id: Uuid::nil(), partitions: indexes.len() };
        FetchRequest {
            replica: BrokerId::NONE,
            replica_epoch: BrokerEpoch::NONE,
            max_wait_ms: 0,
            bytes_min: 0,
            bytes_max: 100,
            isolation_level: 0,
            session_id: session.0,
            session_epoch: session.1,
            topics: [topic].into_iter().filter(|topic| topic.partitions > 0).collect(),
            partitions: indexes.iter().map(partition).collect(),
            forgotten: Vec::new(),
            rack_id: StrBytes::default(),
        }
    }

    fn name() -> TopicName {
        TopicName(StrBytes::from_static_str("orders"))
    }

    /// A response to `request` with these high watermarks.
    fn response(request: &FetchRequest, high_watermarks: &[i64]) -> FetchResponse {
        let partition = |(request, high_watermark): (&PartitionRequest, &i64)| PartitionResponse {
            error: None,
            high_watermark: Offset(*high_watermark),
            log_start: Offset(0),
            ..PartitionResponse::error(request.index, ErrorCode::UnknownServerError)
        };
        let partitions = request.partitions.iter().zip(high_watermarks).map(partition).collect();
        FetchResponse { topics: request.topics.clone(), partitions, ..FetchResponse::default() }
    }

    #[test]
    fn a_session_tells_only_what_is_new() {
        let mut sessions = FetchSessions::new(Rng::seed_from_u64(0));
        let mut first = request((0, INITIAL_EPOCH), &[0, 1]);
        let in_session = sessions.begin(Time::ZERO, 12, &mut first).unwrap().unwrap();
        let mut sent = response(&first, &[5, 6]);
        sessions.finish(Time::ZERO, in_session, &mut sent);
        let id = sent.session_id;
        assert!(id > 0 && sent.partitions.len() == 2);

        let mut second = request((id, 1), &[]);
        let in_session = sessions.begin(Time::ZERO, 12, &mut second).unwrap().unwrap();
        assert_eq!(second.partitions.len(), 2);
        let mut sent = response(&second, &[5, 7]);
        sessions.finish(Time::ZERO, in_session, &mut sent);
        assert_eq!(
            sent.partitions.iter().map(|partition| partition.index).collect::<Vec<_>>(),
            [1]
        );
        assert_eq!((sent.topics.len(), sent.topics[0].partitions), (1, 1));

        let refused = |sessions: &mut FetchSessions, session, version| {
            sessions.begin(Time::ZERO, version, &mut request(session, &[])).err()
        };
        assert_eq!(refused(&mut sessions, (id, 1), 12), Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(refused(&mut sessions, (id, 2), 13), Some(ErrorCode::FetchSessionTopicIdError));
        assert_eq!(
            refused(&mut sessions, (id + 1, 2), 12),
            Some(ErrorCode::FetchSessionIdNotFound)
        );

        let mut last = request((id, 2), &[]);
        last.forgotten = vec![(name(), Uuid::nil(), 0), (name(), Uuid::nil(), 1)];
        assert!(sessions.begin(Time::ZERO, 12, &mut last).unwrap().is_none());
        assert!(sessions.by_id.is_empty());
    }
}
