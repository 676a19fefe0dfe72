//! The network between real processes. Every connection passes through here, so that links can be
//! cut, slowed down and listened to. The rules for messages and the arithmetic of links are those
//! of the simulated network.
//!
//! Each server has its own address on the loopback interface. It reaches each server at one more
//! address, which leads here and identifies both ends of the connection. Our clients send their
//! names, and Java's are known by the `client.id` of their first request.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use faultline_runner::nemesis::FRAME_READER;
use faultline_world::real::{Dial, RealWorld, read_frame};
use faultline_world::sim::{LinkConditions, LinkTiming, MessageTap, SimConfig};
use faultline_world::{BytesList, ConnId, Time};
use futures_util::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_local;
use xxhash_rust::xxh3::Xxh3;

use super::java::Bridge;

/// The number of messages that may wait per connection and direction before the sender is blocked.
const QUEUED_MAX: usize = 1_024;

/// The system's timers are no more precise than this. A message that is due sooner leaves at once.
const TIMER_PRECISION: Duration = Duration::from_millis(1);

/// The delay after the system has refused to accept a connection.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The first byte that a client reads on an established connection.
const ESTABLISHED: u8 = b'+';

/// A machine's name, in the type that message rules use.
type Machine = Arc<str>;

pub struct Network {
    world: RealWorld,
    seed: u64,
    config: SimConfig,
    servers: Vec<Machine>,
    /// The port of all servers, which differ only in their addresses.
    port: u16,
    /// The address that clients connect to.
    gateway: SocketAddr,
    links: RefCell<BTreeMap<(Machine, Machine), Link>>,
    without_power: RefCell<BTreeSet<Machine>>,
    tap: RefCell<MessageTap>,
    /// Signals that a link may have opened.
    opened: Notify,
    connections: Cell<u64>,
    digest: RefCell<Xxh3>,
}

struct Link {
    timing: LinkTiming,
    is_cut: bool,
}

/// One direction of a connection.
struct Leg {
    conn: ConnId,
    is_request: bool,
    from: Machine,
    to: Machine,
    /// The `client.id` of a Java client that sends on this leg. Nothing passes once it has no
    /// machine.
    sender: Option<(String, Rc<Bridge>)>,
}

/// The two machines of the connections to one listener.
#[derive(Clone)]
enum Ends {
    Servers([Machine; 2]),
    /// One of our clients sends both names.
    Sent,
    /// A Java client connects to this server.
    Java(Rc<Bridge>, Machine),
}

/// The number that stands for all Java clients in an [`address`].
const JAVA: usize = 250;

/// The address at which server `from` reaches server `to`. Without `from`, the address at which
/// `to` listens.
fn address(from: Option<usize>, to: usize) -> Ipv4Addr {
    let octet = |number: usize| u8::try_from(number).expect("a cluster has fewer than 250 servers");
    Ipv4Addr::new(127, 77, octet(from.map_or(0, |from| from + 1)), octet(to + 1))
}

/// The most ports that are tried.
const PORTS_MAX: usize = 10;

/// Finds a port that is free on every address, and listens on it for each pair of servers.
async fn listen(servers: usize) -> io::Result<(u16, Vec<([usize; 2], TcpListener)>)> {
    let port = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).await?.local_addr()?.port();
    let mut listeners = Vec::new();
    for from in 0..servers {
        // A broker sends the markers of transactions to itself over the network too.
        for to in 0..servers {
            listeners.push(([from, to], TcpListener::bind((address(Some(from), to), port)).await?));
        }
    }
    Ok((port, listeners))
}

impl Network {
    /// Begins to listen for the named servers. It must be called on a `LocalSet`.
    pub async fn open(
        world: RealWorld,
        seed: u64,
        config: SimConfig,
        servers: &[String],
    ) -> io::Result<Rc<Network>> {
        // The port is free for a moment before it is used, so somebody else can take it. Another
        // port is tried then.
        let mut attempts = 1;
        let (port, listeners) = loop {
            match listen(servers.len()).await {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts < PORTS_MAX => {
                    attempts += 1
                }
                result => break result?,
            }
        };
        let gateway = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let network = Rc::new(Network {
            world,
            seed,
            config,
            servers: servers.iter().map(|name| name.as_str().into()).collect(),
            port,
            gateway: gateway.local_addr()?,
            links: RefCell::default(),
            without_power: RefCell::default(),
            tap: RefCell::new(MessageTap::new(FRAME_READER)),
            opened: Notify::new(),
            connections: Cell::new(0),
            digest: RefCell::default(),
        });
        spawn_local(network.clone().accept(gateway, Ends::Sent));
        for (ends, listener) in listeners {
            spawn_local(
                network
                    .clone()
                    .accept(listener, Ends::Servers(ends.map(|end| network.servers[end].clone()))),
            );
        }
        Ok(network)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// A hash of every message so far, with its time and its two machines.
    pub fn digest(&self) -> u64 {
        self.digest.borrow().digest()
    }

    fn number(&self, server: &str) -> Option<usize> {
        self.servers.iter().position(|name| **name == *server)
    }

    /// The address at which a server must listen.
    pub fn listen_address(&self, server: &str) -> SocketAddrV4 {
        SocketAddrV4::new(
            address(None, self.number(server).expect("it is one of the servers")),
            self.port,
        )
    }

    /// The addresses at which one server reaches all servers, in the format of `/etc/hosts`.
    pub fn hosts(&self, server: &str) -> String {
        let from = self.number(server).expect("it is one of the servers");
        let line = |(to, name): (usize, &Machine)| format!("{} {name}\n", address(Some(from), to));
        self.servers.iter().enumerate().map(line).collect()
    }

    /// The function with which a client connects to servers.
    pub fn dial(&self, client: &str) -> Dial {
        let (gateway, client) = (self.gateway, client.to_owned());
        Arc::new(move |to| {
            let ends = format!("{client} {}\n", to.host);
            Box::pin(async move {
                let mut stream = TcpStream::connect(gateway).await?;
                stream.write_all(ends.as_bytes()).await?;
                // The connection ends if the server refuses it.
                stream.read_u8().await?;
                Ok(stream)
            })
        })
    }

    /// Begins to listen for Java clients. Returns the addresses at which they reach all servers, as
    /// [`Network::hosts`] does.
    pub async fn admit(self: &Rc<Network>, bridge: &Rc<Bridge>) -> io::Result<String> {
        let mut hosts = String::new();
        for (to, name) in self.servers.iter().enumerate() {
            let listener = TcpListener::bind((address(Some(JAVA), to), self.port)).await?;
            spawn_local(self.clone().accept(listener, Ends::Java(bridge.clone(), name.clone())));
            hosts += &format!("{} {name}\n", address(Some(JAVA), to));
        }
        Ok(hosts)
    }

    async fn accept(self: Rc<Network>, listener: TcpListener, ends: Ends) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(spawn_local(self.clone().serve(stream, ends.clone()))),
                Err(error) => {
                    tracing::warn!("a connection cannot be accepted: {error}");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    async fn serve(self: Rc<Network>, mut near: TcpStream, ends: Ends) {
        let (is_client, mut sender) = (matches!(ends, Ends::Sent), None);
        let ends = match ends {
            Ends::Servers(ends) => Some(ends),
            Ends::Sent => read_ends(&mut near).await,
            Ends::Java(bridge, to) => {
                sender = peek_client_id(&near).await.map(|client| (client, bridge));
                sender.as_ref().and_then(|(client, bridge)| {
                    Some([bridge.machine_of(client)?.as_str().into(), to])
                })
            }
        };
        let Some([from, to]) = ends else { return };
        let Some(server) = self.number(&to) else { return };
        // The TCP handshake needs both directions.
        self.until(|| self.is_open(&from, &to) && self.is_open(&to, &from)).await;
        let Ok(mut far) = TcpStream::connect((address(None, server), self.port)).await else {
            return;
        };
        if is_client && near.write_u8(ESTABLISHED).await.is_err() {
            return;
        }
        for stream in [&mut near, &mut far] {
            // A failure only makes the connection slower.
            let _ = stream.set_nodelay(true);
        }
        let conn = self.connections.replace(self.connections.get() + 2);
        let there = Leg {
            conn: ConnId(conn),
            is_request: true,
            from: from.clone(),
            to: to.clone(),
            sender,
        };
        let back =
            Leg { conn: ConnId(conn + 1), is_request: false, from: to, to: from, sender: None };
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        select(
            pin!(self.forward(&there, near_in, far_out)),
            pin!(self.forward(&back, far_in, near_out)),
        )
        .await;
        self.tap.borrow_mut().forget(there.conn);
    }

    /// Forwards messages until the sender closes the connection or a message is dropped. Earlier
    /// messages are still delivered.
    async fn forward(&self, leg: &Leg, reader: OwnedReadHalf, mut writer: OwnedWriteHalf) {
        let (queue, mut queued) = mpsc::channel(QUEUED_MAX);
        let reading = async move {
            let mut reader = BufReader::new(reader);
            while let Ok(Some(frame)) = read_frame(&mut reader, None).await {
                let at = self.world.now().as_nanos().to_le_bytes();
                let parts = [&at[..], leg.from.as_bytes(), leg.to.as_bytes(), &frame];
                for part in parts {
                    self.digest.borrow_mut().update(part);
                }
                if let Some((client, bridge)) = &leg.sender {
                    bridge.note_request(client, &frame);
                }
                let mut frame = BytesList::from(frame);
                let Some(due) = self.arrival(leg, &mut frame) else { return };
                if queue.send((due, frame.into_bytes())).await.is_err() {
                    return;
                }
            }
        };
        let writing = async move {
            while let Some((due, frame)) = queued.recv().await {
                let left = due.since(self.world.now());
                if left > TIMER_PRECISION {
                    tokio::time::sleep(left).await;
                }
                self.until(|| self.is_open(&leg.from, &leg.to)).await;
                let length =
                    u32::try_from(frame.len()).expect("a frame says its length in 32 bits");
                if writer.write_u32(length).await.is_err()
                    || writer.write_all(&frame).await.is_err()
                {
                    return;
                }
            }
            // A cut link also holds back the end of the connection.
            self.until(|| self.is_open(&leg.from, &leg.to)).await;
        };
        if let Either::Left(((), writing)) = select(pin!(reading), pin!(writing)).await {
            writing.await;
        }
    }

    /// The time at which a message is delivered, or `None` if it is dropped.
    fn arrival(&self, leg: &Leg, frame: &mut BytesList) -> Option<Time> {
        let now = self.world.now();
        let Leg { conn, is_request, from, to, sender } = leg;
        if let Some((client, bridge)) = sender {
            bridge.machine_of(client)?;
        }
        let effect = self.tap.borrow_mut().effect_on(*conn, *is_request, frame, [from, to], now);
        let at = self.link(from, to, |link| link.timing.arrival(now, frame.len()));
        match effect {
            Some(effect) => Some(at + effect.delay()?),
            None => Some(at),
        }
    }

    fn link<T>(&self, from: &str, to: &str, act: impl FnOnce(&mut Link) -> T) -> T {
        let mut links = self.links.borrow_mut();
        act(links.entry((from.into(), to.into())).or_insert_with(|| {
            let names = [from.to_owned(), to.to_owned()];
            let model = *self
                .config
                .links
                .get(&(from.to_owned(), to.to_owned()))
                .unwrap_or(&self.config.link);
            Link { timing: LinkTiming::new(self.seed, names, model), is_cut: false }
        }))
    }

    /// A machine without power neither sends nor receives.
    fn is_open(&self, from: &str, to: &str) -> bool {
        let without_power = self.without_power.borrow();
        !without_power.contains(from)
            && !without_power.contains(to)
            && !self.link(from, to, |link| link.is_cut)
    }

    async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            let mut opened = pin!(self.opened.notified());
            opened.as_mut().enable();
            if !holds() {
                opened.await;
            }
        }
    }

    pub fn set_cut(&self, from: &str, to: &str, is_cut: bool) {
        self.link(from, to, |link| link.is_cut = is_cut);
        self.opened.notify_waiters();
    }

    pub fn set_conditions(&self, from: &str, to: &str, conditions: LinkConditions) {
        self.link(from, to, |link| link.timing.set_conditions(conditions));
    }

    pub fn set_power(&self, machine: &str, has_power: bool) {
        match has_power {
            true => self.without_power.borrow_mut().remove(machine),
            false => self.without_power.borrow_mut().insert(machine.into()),
        };
        self.opened.notify_waiters();
    }

    /// Removes every block, condition and rule.
    pub fn heal(&self) {
        for link in self.links.borrow_mut().values_mut() {
            link.is_cut = false;
            link.timing.set_conditions(LinkConditions::default());
        }
        self.tap.borrow_mut().remove_all();
        self.opened.notify_waiters();
    }

    /// The rules for messages.
    pub fn tap<T>(&self, act: impl FnOnce(&mut MessageTap) -> T) -> T {
        act(&mut self.tap.borrow_mut())
    }
}

/// Reads a client's first line, which has its own name and the server's.
async fn read_ends(stream: &mut TcpStream) -> Option<[Machine; 2]> {
    let mut line = Vec::new();
    loop {
        match stream.read_u8().await.ok()? {
            b'\n' => break,
            byte => line.push(byte),
        }
    }
    let (from, to) = std::str::from_utf8(&line).ok()?.split_once(' ')?;
    Some([from.into(), to.into()])
}

/// Reads the `client.id` of the first request, and leaves the request in the stream.
async fn peek_client_id(stream: &TcpStream) -> Option<String> {
    // The id follows the frame's length, the API key, its version and the correlation id. All are
    // written at once.
    let mut start = [0; 512];
    let length = stream.peek(&mut start).await.ok()?;
    let (size, rest) = start[..length].get(12..)?.split_first_chunk()?;
    String::from_utf8(rest.get(..usize::from(u16::from_be_bytes(*size)))?.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use faultline_world::sim::{Direction, MessageEffect, MessageRule};
    use tokio::task::LocalSet;

    use super::*;

    const FETCH: [u8; 8] = [0, 1, 0, 12, 0, 0, 0, 7];

    /// Runs a test with a client that is connected to a broker. The broker responds to each request
    /// with its correlation id.
    fn with_connection(test: impl AsyncFnOnce(Rc<Network>, TcpStream)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        LocalSet::new().block_on(&runtime, async {
            let world = RealWorld::new(std::env::temp_dir()).unwrap();
            let servers = ["broker-1".to_owned(), "broker-2".to_owned()];
            let network = Network::open(world, 1, SimConfig::default(), &servers).await.unwrap();
            let listener = TcpListener::bind(network.listen_address("broker-1")).await.unwrap();
            spawn_local(async move {
                let (stream, _) = listener.accept().await.unwrap();
                let (reader, mut writer) = stream.into_split();
                let mut reader = BufReader::new(reader);
                while let Ok(Some(request)) = read_frame(&mut reader, None).await {
                    writer.write_all(&[&[0, 0, 0, 4], &request[4..8]].concat()).await.unwrap();
                }
            });
            let stream = network.dial("client")(faultline_world::HostPort::new("broker-1", 1))
                .await
                .unwrap();
            test(network, stream).await;
        });
    }

    async fn ask(stream: &mut TcpStream) -> io::Result<u32> {
        stream.write_all(&[&[0, 0, 0, 8], &FETCH[..]].concat()).await?;
        stream.read_u32().await?;
        stream.read_u32().await
    }

    #[test]
    fn a_cut_link_holds_messages_until_it_is_whole_again() {
        with_connection(async |network, mut stream| {
            assert_eq!(ask(&mut stream).await.unwrap(), 7);
            network.set_cut("broker-1", "client", true);
            {
                let mut asking = pin!(ask(&mut stream));
                assert!(
                    tokio::time::timeout(Duration::from_millis(50), asking.as_mut()).await.is_err()
                );
                network.heal();
                assert_eq!(asking.await.unwrap(), 7);
            }
            network.set_power("broker-1", false);
            assert!(
                tokio::time::timeout(Duration::from_millis(50), ask(&mut stream)).await.is_err()
            );
        });
    }

    #[test]
    fn messages_of_one_kind_are_late_or_end_their_connection() {
        with_connection(async |network, mut stream| {
            let late = Duration::from_millis(60);
            let rule = |effect| MessageRule {
                kinds: vec![1],
                topic: None,
                direction: Direction::Request,
                from: None,
                to: Some(vec!["broker-1".to_owned()]),
                effect,
                count: Some(1),
            };
            network.tap(|tap| tap.add(rule(MessageEffect::Delay(late))));
            let before = network.world.now();
            assert_eq!(ask(&mut stream).await.unwrap(), 7);
            assert!(network.world.now().since(before) >= late);
            let hits = network.tap(MessageTap::take_hits);
            assert_eq!(
                hits.iter().map(|hit| (&*hit.from, &*hit.to)).collect::<Vec<_>>(),
                [("client", "broker-1")]
            );
            network.tap(|tap| tap.add(rule(MessageEffect::Drop)));
            assert!(ask(&mut stream).await.is_err());
        });
    }

    #[test]
    fn a_server_knows_all_servers_by_addresses_of_its_own() {
        with_connection(async |network, _| {
            assert_eq!(network.hosts("broker-2"), "127.77.2.1 broker-1\n127.77.2.2 broker-2\n");
            let nobody =
                network.dial("client")(faultline_world::HostPort::new("broker-2", 1)).await;
            assert!(nobody.is_err(), "nothing listens there");
        });
    }
}
