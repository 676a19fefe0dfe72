//! Connections that clients and brokers opened to us: one request of each is processed at a time
//! (`SocketServer`: a channel is muted until its response is sent).
//!
//! The time of the disk belongs to the request that the server is working for
//! ([`Connections::work_for`]), and delays only that request's response. Disk calls without an
//! owner delay no response.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use faultline_protocol::wire;
use faultline_world::{BytesList, ConnId, Disk, Endpoint, IoWait, Time, World};
use kafka_protocol::protocol::{Request, StrBytes};
use rustc_hash::FxHashMap;

/// The destination of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplyTo {
    pub conn: ConnId,
    pub correlation_id: i32,
    pub api_version: i16,
}

struct Connection {
    /// The client's address as Kafka prints it: `/127.0.0.1` (`InetAddress.toString`).
    client_host: StrBytes,
    is_muted: bool,
    /// The requests that have arrived, in order. A real socket is not read until its request has
    /// ended, so it has at most one here. In a simulation this queue stands for the buffers of TCP,
    /// and has no limit.
    waiting: VecDeque<Bytes>,
    /// The client id and the size of the last request. They are recorded only if there are quotas.
    client: (StrBytes, usize),
    /// The client exceeded its quota, so the connection stays muted until then.
    throttled_until: Option<Time>,
    /// The disk I/O that the current request waits for.
    wait: Option<IoWait>,
    /// The last request had no response, because it was sent with acks=0.
    was_silent: bool,
    /// The client has closed the connection, but requests that it sent before still wait.
    is_closing: bool,
    /// The last time at which it carried a request or a response.
    used_at: Time,
}

/// A response that waits for its disk I/O. A real broker's request handler thread would be blocked.
struct Held {
    conn: ConnId,
    /// `None` if the request has no response.
    frame: Option<BytesList>,
    wait: IoWait,
}

/// The next step for a received frame.
pub enum Received {
    /// The frame came on a connection that we opened.
    NotOurs,
    /// The request must be processed now. Its connection is muted.
    Request(Bytes),
    /// The request waits behind others of its connection, or until processing is enabled.
    Waits,
}

/// The accepted connections of one server.
pub struct Connections {
    by_id: FxHashMap<ConnId, Connection>,
    /// The connections that have waiting requests and are not muted.
    runnable: VecDeque<ConnId>,
    /// Requests are processed only after the broker was first unfenced
    /// (`SocketServer.enableRequestProcessing`).
    is_enabled: bool,
    /// When this many requests are blocked on the disk, no other request is served.
    io_threads: usize,
    disk: Disk,
    held: Vec<Held>,
    /// Connections that stay muted until a time.
    throttled: Vec<(Time, ConnId)>,
    /// The connection whose request the current disk calls belong to.
    owner: Option<ConnId>,
    world: World,
    /// `connections.max.idle.ms`
    max_idle: Option<Duration>,
    /// No connection has been idle for that long before this time.
    idle_check_at: Option<Time>,
}

impl Connections {
    pub fn new(world: &World, io_threads: usize, max_idle: Option<Duration>) -> Connections {
        Connections {
            by_id: FxHashMap::default(),
            runnable: VecDeque::new(),
            is_enabled: false,
            io_threads,
            disk: world.disk(),
            held: Vec::new(),
            throttled: Vec::new(),
            owner: None,
            world: world.clone(),
            max_idle,
            idle_check_at: None,
        }
    }

    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// From now on, disk calls are made for the request of `owner`. Those so far belong to the
    /// previous owner.
    pub fn work_for(&mut self, owner: Option<ConnId>) {
        let previous = std::mem::replace(&mut self.owner, owner);
        let wait = self.disk.take_wait();
        if let Some(previous) = previous
            && wait.is_some()
        {
            self.delay(previous, wait);
        }
    }

    /// The response to the current request of `conn` also waits for this.
    pub fn delay(&mut self, conn: ConnId, wait: Option<IoWait>) {
        if let Some(connection) = self.by_id.get_mut(&conn) {
            connection.wait = IoWait::both(connection.wait, wait);
        }
    }

    /// Returns the disk I/O that the last held response waits for.
    pub fn last_wait(&self) -> Option<IoWait> {
        self.held.iter().rfind(|held| self.owns(held.conn)).map(|held| held.wait)
    }

    /// Returns when [`Connections::release`] has work. A response that waits for a stall to end has
    /// no deadline.
    pub fn deadline(&self) -> Option<Time> {
        if self.held.is_empty() && self.throttled.is_empty() {
            self.idle_check_at
        } else {
            self.deadline_of_held()
        }
    }

    #[cold]
    fn deadline_of_held(&self) -> Option<Time> {
        let held = self.held.iter().filter_map(|held| self.disk.over_at(held.wait));
        held.chain(self.throttled.iter().map(|(until, _)| *until)).chain(self.idle_check_at).min()
    }

    /// Closes idle connections, even those with a request in progress
    /// (`Selector.maybeCloseOldestConnection`).
    #[cold]
    fn close_idle(&mut self, now: Time, limit: Duration, net: &mut Endpoint) {
        let idle = self.by_id.extract_if(|_, connection| connection.used_at + limit <= now);
        let mut idle: Vec<ConnId> = idle.map(|(conn, _)| conn).collect();
        // The order of a hash map must not reach the network.
        idle.sort_unstable();
        for conn in idle {
            net.close(conn);
        }

        self.idle_check_at = self.by_id.values().map(|connection| connection.used_at + limit).min();
    }

    /// Sends the responses that the disk has released, ends throttling that is over, and closes
    /// idle connections.
    pub fn release(&mut self, now: Time, net: &mut Endpoint) {
        if let Some(limit) = self.max_idle
            && self.idle_check_at.is_some_and(|at| at <= now)
        {
            self.close_idle(now, limit, net);
        }

        if !self.throttled.is_empty() {
            let due: Vec<_> = self.throttled.extract_if(.., |(until, _)| *until <= now).collect();
            for (_, conn) in due {
                self.complete(conn, None, net);
            }
        }

        if self.held.is_empty() {
            return;
        }
        let (over, held): (Vec<_>, Vec<_>) = std::mem::take(&mut self.held)
            .into_iter()
            .partition(|held| self.disk.is_over(now, held.wait));
        self.held = held;
        for Held { conn, frame, .. } in over {
            self.complete(conn, frame, net);
        }
    }

    fn is_serving(&self) -> bool {
        self.is_enabled && self.held.len() < self.io_threads
    }

    /// Ends a request, either at once or when its disk I/O is done.
    fn finish(&mut self, conn: ConnId, frame: Option<BytesList>, net: &mut Endpoint) {
        if self.owner == Some(conn) {
            self.work_for(None);
        }
        self.complete(conn, frame, net);
    }

    fn complete(&mut self, conn: ConnId, frame: Option<BytesList>, net: &mut Endpoint) {
        let Some(connection) = self.by_id.get_mut(&conn) else { return };
        connection.was_silent = frame.is_none();
        if let Some(wait) = connection.wait.take() {
            return self.held.push(Held { conn, frame, wait });
        }
        if connection.is_closing && (frame.is_some() || connection.waiting.is_empty()) {
            return self.forget(conn);
        }

        if let Some(frame) = frame {
            connection.used_at = self.world.now();
            net.send(conn, frame);
        }

        assert!(connection.is_muted, "a request is answered once");
        if let Some(until) = connection.throttled_until.take() {
            return self.throttled.push((until, conn));
        }
        connection.is_muted = false;
        net.unmute(conn);
        if !connection.waiting.is_empty() {
            self.runnable.push_back(conn);
        }
    }

    /// Ends a request that has no response.
    pub fn finish_silently(&mut self, conn: ConnId, net: &mut Endpoint) {
        self.finish(conn, None, net);
    }

    pub fn open(&mut self, conn: ConnId, net: &Endpoint) {
        let client_host = StrBytes::from_string(format!("/{}", net.peer_host(conn)));
        let connection = Connection {
            client_host,
            is_muted: false,
            waiting: VecDeque::new(),
            client: Default::default(),
            throttled_until: None,
            wait: None,
            was_silent: false,
            is_closing: false,
            used_at: self.world.now(),
        };
        self.idle_check_at =
            self.idle_check_at.or(self.max_idle.map(|limit| connection.used_at + limit));
        self.by_id.insert(conn, connection);
    }

    pub fn set_client(&mut self, conn: ConnId, client: (StrBytes, usize)) {
        if let Some(connection) = self.by_id.get_mut(&conn) {
            connection.client = client;
        }
    }

    /// Returns the client id and the size of the last request.
    pub fn client(&self, conn: ConnId) -> (StrBytes, usize) {
        self.by_id.get(&conn).map(|connection| connection.client.clone()).unwrap_or_default()
    }

    /// Keeps the connection muted after its next response, until `until`.
    pub fn throttle(&mut self, conn: ConnId, until: Time) {
        if let Some(connection) = self.by_id.get_mut(&conn) {
            connection.throttled_until = Some(until);
        }
    }

    pub fn client_host(&self, conn: ConnId) -> StrBytes {
        self.by_id.get(&conn).map(|connection| connection.client_host.clone()).unwrap_or_default()
    }

    pub fn owns(&self, conn: ConnId) -> bool {
        self.by_id.contains_key(&conn)
    }

    /// The client has closed a connection. A producer with acks=0 does that without waiting for
    /// anything, so its requests are still processed (`Selector.maybeReadFromClosingChannel`). The
    /// first response ends that.
    pub fn on_closed(&mut self, conn: ConnId) {
        match self.by_id.get_mut(&conn) {
            Some(connection) if connection.was_silent && !connection.waiting.is_empty() => {
                connection.is_closing = true
            }
            _ => self.forget(conn),
        }
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.by_id.remove(&conn);
    }

    pub fn close(&mut self, conn: ConnId, net: &mut Endpoint) {
        net.close(conn);
        self.forget(conn);
    }

    pub fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Takes the frame if it comes from one of our clients.
    pub fn receive(&mut self, conn: ConnId, frame: &mut BytesList) -> Received {
        let is_serving = self.is_serving();
        let Some(connection) = self.by_id.get_mut(&conn) else { return Received::NotOurs };
        let frame = std::mem::take(frame).into_bytes();
        connection.used_at = self.world.now();

        if is_serving && !connection.is_muted && connection.waiting.is_empty() {
            connection.is_muted = true;
            return Received::Request(frame);
        }
        self.put_off(conn, frame);
        Received::Waits
    }

    /// Returns a request that cannot be processed yet to the front of its connection's queue.
    pub fn put_back(&mut self, conn: ConnId, frame: Bytes) {
        let Some(connection) = self.by_id.get_mut(&conn) else { return };
        connection.is_muted = false;
        connection.waiting.push_front(frame);
        self.runnable.push_back(conn);
    }

    /// Queues a request for [`Connections::next_runnable`].
    #[inline(never)]
    pub fn put_off(&mut self, conn: ConnId, frame: Bytes) {
        let Some(connection) = self.by_id.get_mut(&conn) else { return };
        if !connection.is_muted && connection.waiting.is_empty() {
            self.runnable.push_back(conn);
        }
        connection.waiting.push_back(frame);
    }

    /// Returns the next waiting request that may run, and mutes its connection.
    pub fn next_runnable(&mut self) -> Option<(ConnId, Bytes)> {
        while self.is_serving() {
            let conn = self.runnable.pop_front()?;
            let Some(connection) = self.by_id.get_mut(&conn) else { continue };
            if let Some(frame) = connection.waiting.pop_front() {
                assert!(!connection.is_muted, "a connection has one request processed at a time");
                connection.is_muted = true;
                return Some((conn, frame));
            }
        }
        None
    }

    pub fn respond<R: Request>(&mut self, to: ReplyTo, body: &R::Response, net: &mut Endpoint) {
        match wire::encode_response::<R>(body, to.api_version, to.correlation_id) {
            Ok(frame) => self.respond_with(to, frame.into(), net),
            Err(error) => {
                tracing::warn!("a connection is closed: {error}");
                self.close(to.conn, net);
            }
        }
    }

    /// Sends a response that is already encoded, such as one to Produce or Fetch.
    pub fn respond_with(&mut self, to: ReplyTo, frame: BytesList, net: &mut Endpoint) {
        self.finish(to.conn, Some(frame), net);
    }
}
