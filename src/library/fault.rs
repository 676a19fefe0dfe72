//! The usual faults and their targets as types, so that the compiler finds a misspelt one.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use faultline_scenario::format_duration;

use crate::builder::Keys;

/// What happens to some machines. It begins with the workloads and lasts to their end, unless you
/// say otherwise. [`Builder::toml`](crate::Builder::toml) adds any other fault.
#[derive(Clone)]
#[must_use]
pub struct Fault {
    pub(crate) keys: Keys,
    /// A strategy drew it, so a run does not fail if it never takes effect.
    pub(crate) is_drawn: bool,
}

/// The machines that a fault hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Target<'a> {
    /// The broker with this id, from 1.
    Broker(u32),
    /// All brokers.
    Brokers,
    /// The leader of a topic's partition when the fault begins.
    Leader(&'a str, u32),
    /// The followers of a topic's partition when the fault begins.
    Followers(&'a str, u32),
    /// The client or program with this name.
    Client(&'a str),
}

impl Fault {
    fn new(action: &str) -> Fault {
        Fault { keys: Keys::default().text("do", action), is_drawn: false }.at(Duration::ZERO)
    }

    fn of(action: &str, target: Target<'_>) -> Fault {
        Fault::new(action).text("target", &target.text())
    }

    fn text(self, key: &str, value: &str) -> Fault {
        Fault { keys: self.keys.text(key, value), ..self }
    }

    /// The process is killed, and the page cache survives.
    pub fn crash(target: Target<'_>) -> Fault {
        Fault::of("crash", target)
    }

    /// The machine loses everything that it has not flushed.
    pub fn power_loss(target: Target<'_>) -> Fault {
        Fault::of("power-loss", target)
    }

    /// The process shuts down cleanly.
    pub fn controlled_shutdown(target: Target<'_>) -> Fault {
        Fault::of("controlled-shutdown", target)
    }

    /// The process freezes, and its connections stay open.
    pub fn pause(target: Target<'_>) -> Fault {
        Fault::of("pause", target)
    }

    /// The machine is cut off from all others.
    pub fn isolate(target: Target<'_>) -> Fault {
        Fault::of("isolate", target)
    }

    /// A network partition between two sides. Both still reach all other machines.
    pub fn partition(one: Target<'_>, other: Target<'_>) -> Fault {
        let groups = format!("[[{:?}], [{:?}]]", one.text(), other.text());
        let fault = Fault::new("partition");
        Fault { keys: fault.keys.with("groups", groups), ..fault }
    }

    /// The packets from one side to the other take longer.
    pub fn delay(from: Target<'_>, to: Target<'_>, by: Duration) -> Fault {
        let fault = Fault::new("delay").text("from", &from.text()).text("to", &to.text());
        fault.text("by", &format_duration(by))
    }

    /// Sets its start, since the workloads began.
    pub fn at(self, start: Duration) -> Fault {
        self.text("at", &format_duration(start))
    }

    /// Lets the seed draw its start from a range.
    pub fn within(self, Range { start, end }: Range<Duration>) -> Fault {
        self.text("at", &format!("{}..{}", format_duration(start), format_duration(end)))
    }

    /// Ends it after this time. A machine that has stopped then starts again.
    pub fn lasting(self, time: Duration) -> Fault {
        self.text("for", &format_duration(time))
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fault({:?})", self.keys)
    }
}

impl Target<'_> {
    /// Its form in a scenario file.
    pub(crate) fn text(self) -> String {
        match self {
            Target::Broker(id) => format!("broker({id})"),
            Target::Brokers => "brokers".to_owned(),
            Target::Leader(topic, partition) => format!("leader({topic}-{partition})"),
            Target::Followers(topic, partition) => format!("follower({topic}-{partition})"),
            Target::Client(name) => format!("client({name})"),
        }
    }
}
