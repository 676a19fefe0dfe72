//! The way from a program's sockets into the network of the simulation that it runs in.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use madsim::net::{NetSim, ToSocketAddrs, lookup_host};
use madsim::task::NodeId;
use madsim_tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The network of a simulation, as one program sees it. A connection has a number.
pub trait Network {
    fn connect(&self, to: SocketAddr) -> u64;
    /// Whether it is established, once that is known.
    fn poll_connected(&self, connection: u64, context: &mut Context<'_>) -> Poll<bool>;
    /// Puts what has arrived into `into`; nothing at the end.
    fn poll_read(&self, connection: u64, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>>;
    fn write(&self, connection: u64, bytes: &[u8]) -> io::Result<()>;
    fn close(&self, connection: u64);
    /// The program has ended.
    fn exited(&self);
}

thread_local! {
    /// By the node of madsim on which a program runs. A run has one thread.
    static NETWORKS: RefCell<BTreeMap<NodeId, Rc<dyn Network>>> = const { RefCell::new(BTreeMap::new()) };
}

/// From now on programs on the node connect through this network.
pub fn attach(node: NodeId, network: Rc<dyn Network>) {
    NETWORKS.with_borrow_mut(|networks| networks.insert(node, network));
}

/// No connection leads anywhere any more.
pub fn detach(node: NodeId) {
    drop(NETWORKS.with_borrow_mut(|networks| networks.remove(&node)));
}

/// The program that is running has ended.
pub fn exited() {
    if let Ok(network) = network_of(madsim::plugin::node()) {
        network.exited();
    }
}

fn network_of(node: NodeId) -> io::Result<Rc<dyn Network>> {
    let network = NETWORKS.with_borrow(|networks| networks.get(&node).cloned());
    network.ok_or_else(|| io::ErrorKind::NetworkUnreachable.into())
}

/// Lets programs look up a name.
pub fn add_name(name: &str, address: IpAddr) {
    NetSim::current().add_dns_record(name, address);
}

/// `tokio::net::TcpStream` inside a simulation. It may move from task to task: it knows its network by the node.
#[derive(Debug)]
pub struct TcpStream {
    node: NodeId,
    peer: SocketAddr,
    connection: u64,
}

impl TcpStream {
    pub async fn connect<A: ToSocketAddrs>(to: A) -> io::Result<TcpStream> {
        let node = madsim::plugin::node();
        for peer in lookup_host(to).await? {
            let connection = network_of(node)?.connect(peer);
            let stream = TcpStream { node, peer, connection };
            let is_connected = poll_fn(|context| match network_of(node) {
                Ok(network) => network.poll_connected(connection, context),
                Err(_) => Poll::Ready(false),
            });
            if is_connected.await {
                return Ok(stream);
            }
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.peer)
    }

    /// It says nothing: nobody connects to a program.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 0).into())
    }

    /// Frames are never held back.
    pub fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    pub fn nodelay(&self) -> io::Result<bool> {
        Ok(true)
    }

    pub fn into_split(self) -> (crate::net::tcp::OwnedReadHalf, crate::net::tcp::OwnedWriteHalf) {
        madsim_tokio::io::split(self)
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        // A program that was killed has no network any more, and its connections were reset.
        if let Ok(network) = network_of(self.node) {
            network.close(self.connection);
        }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        network_of(self.node)?.poll_read(self.connection, context, into)
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        network_of(self.node)?.write(self.connection, bytes)?;
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        network_of(self.node)?.close(self.connection);
        Poll::Ready(Ok(()))
    }
}

/// Programs that ask the kernel for randomness past libc's `getrandom`, which madsim replaces, get the same answers as others:
/// the crates `getrandom` 0.2 and `rand` 0.8 do.
#[cfg(target_os = "linux")]
mod kernel {
    use std::ffi::{c_char, c_long, c_void};
    use std::sync::OnceLock;

    type Syscall = unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

    const GETRANDOM: c_long = if cfg!(target_arch = "x86_64") { 318 } else { 278 };

    unsafe extern "C" {
        fn dlsym(handle: *mut c_void, symbol: *const c_char) -> *mut c_void;
        fn getrandom(buffer: *mut c_void, length: usize, flags: u32) -> isize;
    }

    #[unsafe(no_mangle)]
    unsafe extern "C" fn syscall(
        number: c_long,
        a: c_long,
        b: c_long,
        c: c_long,
        d: c_long,
        e: c_long,
        f: c_long,
    ) -> c_long {
        static LIBC: OnceLock<Syscall> = OnceLock::new();
        if number == GETRANDOM {
            // SAFETY: the same arguments, for the same call.
            return unsafe { getrandom(a as *mut c_void, b as usize, c as u32) as c_long };
        }
        let libc = LIBC.get_or_init(|| {
            /// `RTLD_NEXT`: the definition after this one.
            const NEXT: *mut c_void = -1_isize as *mut c_void;
            // SAFETY: libc has a function of this name and type; it takes up to six arguments after the number.
            unsafe { std::mem::transmute::<*mut c_void, Syscall>(dlsym(NEXT, c"syscall".as_ptr())) }
        });
        // SAFETY: the caller's own arguments.
        unsafe { libc(number, a, b, c, d, e, f) }
    }
}
