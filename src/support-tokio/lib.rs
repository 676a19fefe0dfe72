//! tokio for a program that is tested inside a simulated Kafka cluster.
//!
//! A program, or a copy of the Kafka client that it uses, names this crate in place of tokio:
//!
//! ```toml
//! tokio = { package = "faultline-tokio", version = "0.1", features = ["net", "rt", "time"] }
//! ```
//!
//! Built as usual, it is tokio. Built with `--cfg madsim`, its tasks and timers are those of madsim, so a run is a function of
//! its seed, and a [`net::TcpStream`] ends in the network of the simulation.

#[cfg(madsim)]
mod simulated;

pub use madsim_tokio::*;
#[cfg(madsim)]
pub use simulated::{Network, add_name, attach, detach, exited};

/// Connections of a program in a simulation.
#[cfg(madsim)]
pub mod net {
    pub use madsim_tokio::net::{TcpListener, ToSocketAddrs, UdpSocket, lookup_host};

    pub use super::simulated::TcpStream;

    /// The two halves of a [`TcpStream`].
    pub mod tcp {
        use super::TcpStream;

        pub type OwnedReadHalf = crate::io::ReadHalf<TcpStream>;
        pub type OwnedWriteHalf = crate::io::WriteHalf<TcpStream>;
    }
}

/// tokio's begins with a branch that it draws outside the simulation; here the first one that is ready is taken.
#[cfg(madsim)]
#[macro_export]
macro_rules! select {
    (biased; $($branches:tt)*) => { $crate::__select! { biased; $($branches)* } };
    ($($branches:tt)*) => { $crate::__select! { biased; $($branches)* } };
}

#[cfg(madsim)]
#[doc(hidden)]
pub use madsim_tokio::select as __select;
