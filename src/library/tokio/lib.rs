//! tokio for a program that is tested inside a simulated Kafka cluster. A program names this crate
//! in its place:
//!
//! ```toml
//! tokio = { package = "faultline-tokio", version = "0.1", features = ["rt", "time"] }
//! ```
//!
//! Built as usual, it is tokio. Built with `--cfg madsim`, it is `madsim-tokio`. It also removes
//! two sources of chance that `madsim-tokio` leaves open, so that a run is a function of its seed.

#[cfg(all(madsim, target_os = "linux"))]
mod getrandom;

pub use madsim_tokio::*;

/// tokio's begins with a branch that it draws outside the simulation; here the first one that is
/// ready is taken.
#[cfg(madsim)]
#[macro_export]
macro_rules! select {
    (biased; $($branches:tt)*) => { $crate::__select! { biased; $($branches)* } };
    ($($branches:tt)*) => { $crate::__select! { biased; $($branches)* } };
}

#[cfg(madsim)]
#[doc(hidden)]
pub use madsim_tokio::select as __select;
