//! The partitions that each member reads from this broker (`ShareSessionCache`). A session opens
//! with the epoch 0, counts up with each request, and ends with -1 or with its connection.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::ErrorCode;
use faultline_protocol::share::{CLOSES_SESSION, OPENS_SESSION};
use faultline_world::ConnId;
use kafka_protocol::protocol::StrBytes;

use crate::Key;

/// A group and one of its members.
pub(super) type Member = (StrBytes, StrBytes);

struct Session {
    conn: ConnId,
    next_epoch: i32,
    partitions: Vec<Key>,
}

#[derive(Default)]
pub(super) struct Sessions {
    sessions: BTreeMap<Member, Session>,
    /// The last session that began on each open connection, even if it has ended.
    connections: BTreeMap<ConnId, Member>,
}

impl Sessions {
    /// Replaces the member's session.
    pub fn open(&mut self, member: &Member, conn: ConnId, limit: usize) -> Result<(), ErrorCode> {
        self.sessions.remove(member);
        if self.sessions.len() >= limit {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let session = Session { conn, next_epoch: 1, partitions: Vec::new() };
        self.sessions.insert(member.clone(), session);
        self.connections.insert(conn, member.clone());
        Ok(())
    }

    /// Checks the epoch of a later request.
    pub fn advance(&mut self, member: &Member, epoch: i32) -> Result<(), ErrorCode> {
        match self.sessions.get_mut(member) {
            _ if epoch == OPENS_SESSION => Err(ErrorCode::InvalidShareSessionEpoch),
            None => Err(ErrorCode::ShareSessionNotFound),
            Some(_) if epoch == CLOSES_SESSION => Ok(()),
            Some(session) if epoch == session.next_epoch => {
                session.next_epoch = epoch.checked_add(1).unwrap_or(1);
                Ok(())
            }
            Some(_) => Err(ErrorCode::InvalidShareSessionEpoch),
        }
    }

    /// Adds and removes partitions, and returns all. The first one changes with the epoch, so that
    /// none starves (`PartitionRotateStrategy`).
    pub fn update(&mut self, member: &Member, added: &[Key], removed: &[Key]) -> Vec<Key> {
        let Some(Session { partitions, next_epoch, .. }) = self.sessions.get_mut(member) else {
            return Vec::new();
        };
        let mut known = BTreeSet::from_iter(partitions.iter().copied());
        partitions.extend(added.iter().filter(|key| known.insert(**key)));
        let removed = BTreeSet::from_iter(removed);
        partitions.retain(|key| !removed.contains(key));
        let mut rotated = partitions.clone();
        rotated.rotate_left((*next_epoch as usize - 1) % partitions.len().max(1));
        rotated
    }

    /// Ends a session, and returns its partitions.
    pub fn close(&mut self, member: &Member) -> Vec<Key> {
        self.sessions.remove(member).map(|session| session.partitions).unwrap_or_default()
    }

    /// Forgets closed connections. Returns their members, each with whether its session was still
    /// on that connection.
    pub fn take_closed(&mut self, is_closed: impl Fn(ConnId) -> bool) -> Vec<(Member, bool)> {
        let closed = self.connections.extract_if(.., |conn, _| is_closed(*conn));
        let with_session = |(conn, member): (ConnId, Member)| {
            let is_current = self.sessions.get(&member).is_some_and(|it| it.conn == conn);
            (member, is_current)
        };
        closed.map(with_session).collect()
    }

    pub fn has_group(&self, group: &StrBytes) -> bool {
        self.sessions.keys().any(|(of, _)| of == group)
    }

    pub fn has_connections(&self) -> bool {
        !self.connections.is_empty()
    }
}
