//! What a voter can be, and what it keeps while it is that.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::QuorumConfig;
use faultline_protocol::{BrokerId, Offset, ReplicaKey};
use faultline_world::Time;

use super::{LogEnd, VoterSet};

/// The states of `QuorumState`, whose comment has the transitions between them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum State {
    /// Knows no leader that it could fetch from.
    Unattached {
        election_at: Time,
    },
    /// Asks whether it would be elected.
    Prospective {
        election_at: Time,
        votes: Votes,
    },
    /// Asks for votes, in an epoch of its own.
    Candidate {
        election_at: Time,
        votes: Votes,
    },
    Leader(Leader),
    /// `has_fetched`: the leader has answered in this epoch. `snapshot`: the one that is being fetched, and from where on.
    Follower {
        fetch_by: Time,
        has_fetched: bool,
        snapshot: Option<(LogEnd, u64)>,
    },
    /// Has led in this epoch, and stopped.
    Resigned {
        until: Time,
        unacknowledged: Vec<BrokerId>,
        successors: Vec<BrokerId>,
    },
}

/// `EpochElection`
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Votes {
    voters: usize,
    granted: BTreeMap<BrokerId, bool>,
}

impl Votes {
    /// With the nominee's own.
    pub fn new(nominee: BrokerId, voters: usize) -> Votes {
        Votes { voters, granted: BTreeMap::from([(nominee, true)]) }
    }

    pub fn record(&mut self, voter: BrokerId, is_granted: bool) {
        self.granted.insert(voter, is_granted);
    }

    fn count(&self, is_granted: bool) -> usize {
        self.granted.values().filter(|granted| **granted == is_granted).count()
    }

    pub fn are_granted(&self) -> bool {
        self.count(true) > self.voters / 2
    }

    /// There is no majority to be had any more.
    pub fn are_rejected(&self) -> bool {
        self.voters - self.count(false) <= self.voters / 2
    }

    /// Who has not voted yet; nobody once it is decided.
    pub fn missing(&self, others: &[BrokerId]) -> Vec<BrokerId> {
        others.iter().filter(|voter| !self.are_rejected() && !self.granted.contains_key(voter)).copied().collect()
    }
}

/// What a leader remembers of a replica that fetches its log (`LeaderState.ReplicaState`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Progress {
    pub log_end: Offset,
    pub last_fetch: Time,
    pub last_caught_up: Option<Time>,
    /// Where the leader's log ended at the last fetch.
    leader_end: Offset,
}

/// `LeaderState`
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Leader {
    id: BrokerId,
    /// Its own log is flushed up to here.
    log_end: Offset,
    /// Voters and observers that have fetched.
    pub replicas: BTreeMap<ReplicaKey, Progress>,
    /// Records from here on are of its own epoch.
    epoch_start: Offset,
    /// Where the log of each voter ends, as far as the leader knows.
    log_ends: BTreeMap<BrokerId, Option<Offset>>,
    last_fetches: BTreeMap<BrokerId, Time>,
    /// Voters that have fetched since the majority was last complete.
    fetched: Vec<BrokerId>,
    /// `None` for the only voter.
    majority_by: Option<Time>,
    remind_at: Option<Time>,
    fetch_timeout: Duration,
}

impl Leader {
    pub fn new(now: Time, id: BrokerId, voters: &VoterSet, epoch_start: Offset, config: &QuorumConfig) -> Leader {
        let mut leader = Leader {
            id,
            log_end: epoch_start,
            replicas: BTreeMap::new(),
            epoch_start,
            log_ends: BTreeMap::new(),
            last_fetches: BTreeMap::new(),
            fetched: Vec::new(),
            majority_by: None,
            remind_at: None,
            fetch_timeout: config.fetch_timeout,
        };
        leader.set_voters(now, voters);
        leader
    }

    /// `updateVoterAndObserverStates`
    pub fn set_voters(&mut self, now: Time, voters: &VoterSet) {
        self.log_ends.retain(|id, _| voters.get(*id).is_some());
        self.fetched.retain(|id| voters.get(*id).is_some());
        for voter in &voters.voters {
            self.log_ends.entry(voter.id).or_insert(self.replicas.get(&voter.key()).map(|progress| progress.log_end));
        }
        let has_others = self.log_ends.keys().any(|voter| *voter != self.id);
        self.remind_at = has_others.then(|| self.remind_at.unwrap_or(now));
        // With a single voter the leader never resigns, even if that voter is another one (`timeUntilCheckQuorumExpires`).
        self.majority_by =
            (self.log_ends.len() > 1).then(|| self.majority_by.unwrap_or(now + self.check_quorum_timeout()));
    }

    /// `CHECK_QUORUM_TIMEOUT_FACTOR`: leaves some time for the network.
    fn check_quorum_timeout(&self) -> Duration {
        self.fetch_timeout * 3 / 2
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.majority_by, self.remind_at])
    }

    #[cfg(test)]
    pub fn majority_by(&self) -> Option<Time> {
        self.majority_by
    }

    /// No majority has fetched for a while: others may have another leader by now (KAFKA-15489).
    pub fn has_lost_majority(&self, now: Time) -> bool {
        self.majority_by.is_some_and(|by| by <= now)
    }

    /// A leader that has removed itself from the voters does not count its own log.
    pub fn flushed(&mut self, offset: Offset) {
        self.log_end = offset;
        self.log_ends.entry(self.id).and_modify(|log_end| *log_end = Some(offset));
    }

    /// Notes a Fetch. Only that of a voter can commit something.
    pub fn fetched_by(&mut self, now: Time, replica: ReplicaKey, offset: Offset, is_voter: bool) {
        let last_caught_up = match self.replicas.get(&replica) {
            _ if offset >= self.log_end => Some(now),
            Some(before) if offset >= before.leader_end => Some(before.last_fetch),
            before => before.and_then(|before| before.last_caught_up),
        };
        let progress = Progress { log_end: offset, last_fetch: now, last_caught_up, leader_end: self.log_end };
        self.replicas.insert(replica, progress);
        if is_voter {
            self.log_ends.insert(replica.id, Some(offset));
            self.heard_from(now, replica.id);
        }
    }

    /// A voter that fetches is one of the majority (`updateCheckQuorumForFollowingVoter`).
    pub fn heard_from(&mut self, now: Time, replica: BrokerId) {
        self.last_fetches.insert(replica, now);
        if !self.fetched.contains(&replica) {
            self.fetched.push(replica);
        }
        let itself = usize::from(self.log_ends.contains_key(&self.id));
        if self.fetched.len() + itself > self.log_ends.len() / 2 {
            self.had_majority(now);
        }
    }

    pub fn had_majority(&mut self, now: Time) {
        self.fetched.clear();
        self.majority_by = self.majority_by.map(|_| now + self.check_quorum_timeout());
    }

    /// What a majority has, once that includes a record of this epoch (`maybeUpdateHighWatermark`).
    pub fn committed(&self) -> Option<Offset> {
        let mut log_ends: Vec<Option<Offset>> = self.log_ends.values().copied().collect();
        log_ends.sort_unstable_by(|a, b| b.cmp(a));
        log_ends[log_ends.len() / 2].filter(|offset| *offset > self.epoch_start)
    }

    /// Those of the `others` to tell that we lead: they do not fetch.
    pub fn take_to_remind(&mut self, now: Time, others: &[BrokerId]) -> Vec<BrokerId> {
        if self.remind_at.is_none_or(|at| at > now) {
            return Vec::new();
        }
        let interval = self.fetch_timeout / 2;
        self.remind_at = Some(now + interval);
        let is_silent = |voter: &&BrokerId| self.last_fetches.get(voter).is_none_or(|last| *last + interval <= now);
        others.iter().filter(is_silent).copied().collect()
    }

    /// The best successors first.
    pub fn followers_by_log_end(&self) -> Vec<BrokerId> {
        let mut followers: Vec<_> = self.log_ends.iter().filter(|(voter, _)| **voter != self.id).collect();
        followers.sort_by(|a, b| b.1.cmp(a.1));
        followers.into_iter().map(|(voter, _)| *voter).collect()
    }
}

/// For the exploration, which lets any time pass between two steps.
#[cfg(test)]
impl State {
    pub fn without_times(&self) -> State {
        let mut state = self.clone();
        match &mut state {
            State::Unattached { election_at: at }
            | State::Prospective { election_at: at, .. }
            | State::Candidate { election_at: at, .. }
            | State::Resigned { until: at, .. }
            | State::Follower { fetch_by: at, .. } => *at = Time::ZERO,
            State::Leader(leader) => {
                (leader.majority_by, leader.remind_at) = (None, None);
                leader.last_fetches.clear();
                leader.fetched.clear();
                // Of a voter, `log_ends` has all that counts.
                leader.replicas.retain(|replica, _| !leader.log_ends.contains_key(&replica.id));
                for progress in leader.replicas.values_mut() {
                    progress.last_fetch = Time::ZERO;
                    progress.last_caught_up = progress.last_caught_up.map(|_| Time::ZERO);
                }
            }
        }
        state
    }
}
