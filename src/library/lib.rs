//! Faultline runs a whole Kafka cluster in a simulation, breaks it on purpose, and says what was
//! lost and why.
//!
//! A [`Scenario`] describes a cluster, its clients and its faults. Load one from a file, or make
//! one with a [`Builder`]. Running it gives a [`Run`], and the same scenario and seed always give
//! the same run.
//!
//! ```
//! use faultline_sim::{Builder, Fault, Target};
//!
//! // The leader is cut off from its followers, accepts some more records, and then loses power.
//! let scenario = Builder::new("12s")
//!     .topic("orders", 1)
//!     .producer("orders", 100, 50)
//!     .toml(r#"[[fault]]
//!              at = "500ms"
//!              do = "partition"
//!              groups = [["broker(1)"], ["broker(2)"], ["broker(3)"]]
//!              for = "1s""#)
//!     .fault("1s", Fault::PowerLoss, Target::Leader("orders", 0), "10s")
//!     .build()?;
//!
//! assert!(scenario.variant("acks=1")?.run().lost() > 0);
//! assert_eq!(scenario.variant("acks=all")?.run().lost(), 0);
//! # Ok::<(), faultline_sim::Error>(())
//! ```
//!
//! - [`schedules`] and [`scenarios`] are strategies for proptest, which draw faults and shrink
//!   those that fail.
//! - [`Server`] serves real Kafka clients in a test, on real sockets.
//! - In a build with `--cfg madsim`, `Test` runs your own async code inside the simulation, on
//!   madsim.
//!
//! `docs/library.md` is the guide, and `docs/scenario-reference.md` lists all that a scenario can
//! say.

#![warn(missing_docs)]

mod fault;
#[cfg(madsim)]
mod programs;
mod run;
mod scenario;
mod server;
mod strategy;

pub use fault::{Fault, Target};
pub use faultline_report::Figure;
#[cfg(madsim)]
pub use programs::{Record, Test};
pub use run::Run;
pub use scenario::{Builder, Error, Scenario};
pub use server::{Server, ServerOptions};
pub use strategy::{Profile, scenarios, schedules};

/// The examples of the guide run as tests.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library.md")]
struct Guide;
