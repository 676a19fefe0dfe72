//! Three voters in every order of events: any message may arrive next, be late or be lost, any time
//! may run out, and a voter may crash and restart. There are two epochs, one record of a client,
//! one crash and two messages in flight at most. The debug profile explores less.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use faultline_protocol::{BrokerId, LeaderEpoch};
use faultline_world::Time;
use rustc_hash::{FxHashSet, FxHasher};

use super::Response;
use super::testing::{Bench, Message, Neglect, Payload};

/// After this, every timer has run out.
const LONG: Duration = Duration::from_secs(10);

/// The id of a request whose sender has crashed. Other ids begin at 1.
const ORPHAN: u64 = 0;

#[derive(Clone, Copy)]
struct Bounds {
    epoch: LeaderEpoch,
    records: u32,
    crashes: u32,
    snapshots: u32,
    /// A leader may remove one of three voters (`kraft.version` 1).
    removes: bool,
    /// Voter 1 already leads epoch 1, and all have its first record. This leaves out the many
    /// orders of the first election.
    is_led: bool,
    /// The maximum number of messages in flight. Beyond that the oldest is lost.
    messages: usize,
}

/// One election, and nothing else.
const ELECTION: Bounds = Bounds {
    epoch: LeaderEpoch(1),
    records: 0,
    crashes: 0,
    snapshots: 0,
    removes: false,
    is_led: false,
    messages: 2,
};

#[derive(Clone)]
struct Node {
    bench: Bench,
    now: Time,
    records: u32,
    crashes: u32,
    snapshots: u32,
}

impl Node {
    /// Nodes with the same key have the same future.
    fn key(&self) -> u64 {
        let mut hasher = FxHasher::default();
        (self.records, self.crashes, self.snapshots, &self.bench.committed).hash(&mut hasher);
        for voter in self.bench.voters.values() {
            (&voter.log, voter.snapshot, &voter.stored).hash(&mut hasher);
            let quorum = voter.quorum.as_ref();
            quorum
                .map(|q| (q.election, q.high_watermark, q.state.without_times()))
                .hash(&mut hasher);
        }
        // Their order means nothing.
        self.bench.network.iter().map(key_of).fold(hasher.finish(), u64::wrapping_add)
    }

    /// Messages that would change nothing only make more states.
    fn tidy(&mut self, bounds: Bounds) {
        let voters = &self.bench.voters;
        let counts = |m: &Message| match &m.payload {
            Payload::Request(request) => request.epoch <= bounds.epoch,
            Payload::Response(..) | Payload::Failure => voters[&m.to]
                .quorum
                .as_ref()
                .is_some_and(|q| q.requests.awaited().any(|known| known == (m.from, m.id))),
        };
        self.bench.network.retain(counts);
        let excess = self.bench.network.len().saturating_sub(bounds.messages);
        self.bench.network.drain(..excess);
    }

    /// Its requests may still arrive. The next process uses their ids again, but has new
    /// connections and gets no responses.
    fn crash(&mut self, id: BrokerId) {
        self.crashes += 1;
        self.bench.stop(id);
        let is_its_request =
            |m: &&mut Message| m.from == id && matches!(m.payload, Payload::Request(_));
        for request in self.bench.network.iter_mut().filter(is_its_request) {
            request.id = ORPHAN;
        }
    }

    fn successors(&self, bounds: Bounds) -> Vec<Node> {
        let mut successors = Vec::new();
        let mut step = |act: &dyn Fn(&mut Node)| {
            let mut next = self.clone();
            act(&mut next);
            next.tidy(bounds);
            successors.push(next);
        };
        for index in 0..self.bench.network.len() {
            step(&|next| {
                let message = next.bench.network.remove(index);
                next.bench.deliver(next.now, message);
            });
        }
        for (&id, voter) in &self.bench.voters {
            match &voter.quorum {
                Some(quorum) => {
                    if quorum.epoch() < bounds.epoch {
                        step(&|next| {
                            next.now += LONG;
                            next.bench.settle(next.now, id);
                        });
                    }
                    if quorum.is_leader() && self.records < bounds.records {
                        step(&|next| {
                            next.records += 1;
                            next.bench.append(next.now, id, next.records);
                        });
                    }
                    if bounds.removes
                        && quorum.is_leader()
                        && quorum.are_voters_committed()
                        && quorum.voters().voters.len() == 3
                    {
                        for gone in self.bench.voters.keys() {
                            step(&|next| next.bench.remove(next.now, id, *gone));
                        }
                    }
                    let committed = quorum.high_watermark().map_or(0, |offset| offset.0 as usize);
                    if self.snapshots < bounds.snapshots && committed > voter.snapshot {
                        step(&|next| {
                            next.snapshots += 1;
                            next.bench.take_snapshot(id);
                        });
                    }
                    if self.crashes < bounds.crashes {
                        step(&|next| next.crash(id));
                    }
                }
                None => step(&|next| next.bench.start(next.now, id)),
            }
        }
        successors
    }
}

fn key_of(message: &Message) -> u64 {
    let mut hasher = FxHasher::default();
    (message.from, message.to, message.id == ORPHAN).hash(&mut hasher);
    match &message.payload {
        Payload::Request(request) => request.hash(&mut hasher),
        Payload::Response(Response { error, epoch, leader, vote_granted }, content) => {
            (error.map(|error| error.code()), epoch, leader, vote_granted, content)
                .hash(&mut hasher);
        }
        Payload::Failure => {}
    }
    hasher.finish()
}

fn first_node(bounds: Bounds, neglect: Neglect) -> Node {
    let mut bench = Bench::new(3, 0, neglect);
    if bounds.removes {
        bench.format(3);
    }
    // The election timer of voter 1 runs out first if the others start later.
    let mut now = if bounds.is_led { Time::ZERO + LONG } else { Time::ZERO };
    for (id, at) in [(1, Time::ZERO), (2, now), (3, now)] {
        bench.start(at, BrokerId(id));
    }
    while bounds.is_led
        && (bench.committed.is_empty() || bench.voters.values().any(|voter| voter.log.is_empty()))
    {
        now += Duration::from_millis(10);
        for id in 1..=3 {
            bench.settle(now, BrokerId(id));
        }
        for message in std::mem::take(&mut bench.network) {
            bench.deliver(now, message);
        }
    }
    Node { bench, now, records: 0, crashes: 0, snapshots: 0 }
}

/// Returns the number of states, or a description of a violation.
fn explore(bounds: Bounds, neglect: Neglect) -> Result<usize, String> {
    visit_all(bounds, neglect, |_| {})
}

/// As [`explore`], and shows each state to `visit`.
fn visit_all(
    bounds: Bounds,
    neglect: Neglect,
    mut visit: impl FnMut(&Node),
) -> Result<usize, String> {
    let first = first_node(bounds, neglect);
    let mut seen = FxHashSet::from_iter([first.key()]);
    let mut open = VecDeque::from([first]);
    while let Some(node) = open.pop_front() {
        visit(&node);
        let successors = catch_unwind(AssertUnwindSafe(|| node.successors(bounds)));
        let successors = successors
            .map_err(|panic| panic.downcast_ref::<String>().cloned().unwrap_or_default())?;
        open.extend(successors.into_iter().filter(|next| seen.insert(next.key())));
    }
    Ok(seen.len())
}

#[test]
fn no_order_of_events_breaks_a_promise() {
    // The larger one has some 400,000 states.
    let (epoch, records) = faultline_testkit::sweep((LeaderEpoch(1), 1), (LeaderEpoch(2), 0));
    let bounds = Bounds { epoch, records, ..ELECTION };
    let states = explore(bounds, Neglect::Nothing).expect("every promise is kept");
    assert!(states > 10_000, "only {states} states were reached");
}

#[test]
fn a_crash_of_any_voter_breaks_no_promise() {
    // With the election, there are some 270,000 states.
    let bounds = Bounds {
        records: 1,
        crashes: 1,
        is_led: faultline_testkit::sweep(true, false),
        ..ELECTION
    };
    explore(bounds, Neglect::Nothing).expect("every promise is kept");
    explore(bounds, Neglect::Flush).expect_err("a crash loses a record");
}

#[test]
fn a_record_across_a_leader_change_breaks_no_promise() {
    // The larger one has some 1,200,000 states.
    let (crashes, messages) = faultline_testkit::sweep((0, 1), (1, 2));
    let bounds =
        Bounds { epoch: LeaderEpoch(2), records: 1, crashes, is_led: true, messages, ..ELECTION };
    let mut is_inherited = false;
    let visit = |node: &Node| {
        is_inherited |= node.bench.committed.iter().map(|record| record.epoch).eq([1, 1, 2])
    };
    visit_all(bounds, Neglect::Nothing, visit).expect("every promise is kept");
    assert!(is_inherited, "no second leader committed a log with the record of the first");
}

#[test]
fn a_snapshot_in_place_of_the_log_breaks_no_promise() {
    let bounds = Bounds { snapshots: 1, ..ELECTION };
    let without = Bounds { snapshots: 0, ..bounds };
    let [with, without] =
        [bounds, without].map(|bounds| explore(bounds, Neglect::Nothing).expect("all are kept"));
    assert!(with > without, "nobody took a snapshot in {with} states");
}

#[test]
fn a_voter_that_forgets_its_vote_is_noticed() {
    let bounds = Bounds { crashes: 1, ..ELECTION };
    let broken = explore(bounds, Neglect::Vote).expect_err("it votes twice");
    assert!(broken.contains("epoch 1 has two leaders"), "{broken}");
}

#[test]
#[ignore = "a sweep, which `cargo xtask test unit-sweeps` runs"]
fn the_removal_of_any_voter_breaks_no_promise() {
    let bounds = Bounds { removes: true, ..ELECTION };
    let without = Bounds { removes: false, ..bounds };
    let [with, without] =
        [bounds, without].map(|bounds| explore(bounds, Neglect::Nothing).expect("all are kept"));
    assert!(with > without, "nobody was removed in {with} states");
}
