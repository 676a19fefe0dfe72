//! Three voters in every order of events: any message may arrive next, be late or be lost, any time may run out, and
//! voters crash and restart. Epochs and logs are kept small.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rustc_hash::{FxHashSet, FxHasher};

use super::Response;
use super::bench::{Bench, Message, Neglect, Payload};
use crate::protocol::{BrokerId, LeaderEpoch};
use crate::world::Time;

/// After this, every timer has run out.
const LONG: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
struct Bounds {
    epoch: LeaderEpoch,
    records: u32,
    crashes: u32,
    snapshots: u32,
    /// A leader may remove one of three voters (`kraft.version` 1).
    removes: bool,
    /// Messages on their way at the same time. Beyond that the oldest is lost.
    messages: usize,
}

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
            quorum.map(|q| (q.election, q.high_watermark, q.state.without_times())).hash(&mut hasher);
        }
        // Their order means nothing.
        self.bench.network.iter().map(key_of).fold(hasher.finish(), u64::wrapping_add)
    }

    /// Messages that would change nothing only make more states.
    fn tidy(&mut self, bounds: Bounds) {
        let voters = &self.bench.voters;
        let counts = |m: &Message| match &m.payload {
            Payload::Request(request) => request.epoch <= bounds.epoch,
            Payload::Response(..) | Payload::Failure => {
                voters[&m.to].quorum.as_ref().is_some_and(|q| q.requests.awaited().any(|known| known == (m.from, m.id)))
            }
        };
        self.bench.network.retain(counts);
        let excess = self.bench.network.len().saturating_sub(bounds.messages);
        self.bench.network.drain(..excess);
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
                        self.bench.voters.keys().for_each(|gone| step(&|next| next.bench.remove(next.now, id, *gone)));
                    }
                    let committed = quorum.high_watermark().map_or(0, |offset| offset.0 as usize);
                    if self.snapshots < bounds.snapshots && committed > voter.snapshot {
                        step(&|next| {
                            next.snapshots += 1;
                            next.bench.take_snapshot(id);
                        });
                    }
                    if self.crashes < bounds.crashes {
                        step(&|next| {
                            next.crashes += 1;
                            next.bench.stop(id);
                        });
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
    (message.from, message.to).hash(&mut hasher);
    match &message.payload {
        Payload::Request(request) => request.hash(&mut hasher),
        Payload::Response(Response { error, epoch, leader, vote_granted }, content) => {
            (error.map(|error| error.code()), epoch, leader, vote_granted, content).hash(&mut hasher);
        }
        Payload::Failure => {}
    }
    hasher.finish()
}

/// Returns how many states there are, or what is wrong with one.
fn explore(bounds: Bounds, neglect: Neglect) -> Result<usize, String> {
    let mut bench = Bench::new(3, 0, neglect);
    if bounds.removes {
        bench.format(3);
    }
    for id in 1..=3 {
        bench.start(Time::ZERO, BrokerId(id));
    }
    let first = Node { bench, now: Time::ZERO, records: 0, crashes: 0, snapshots: 0 };
    let mut seen = FxHashSet::from_iter([first.key()]);
    let mut open = VecDeque::from([first]);
    while let Some(node) = open.pop_front() {
        let successors = catch_unwind(AssertUnwindSafe(|| node.successors(bounds)));
        let successors = successors.map_err(|panic| panic.downcast_ref::<String>().cloned().unwrap_or_default())?;
        open.extend(successors.into_iter().filter(|next| seen.insert(next.key())));
    }
    Ok(seen.len())
}

#[test]
fn no_order_of_events_breaks_a_promise() {
    // The larger one has some 400,000 states.
    let (epoch, records) = if cfg!(debug_assertions) { (LeaderEpoch(1), 1) } else { (LeaderEpoch(2), 0) };
    let bounds = Bounds { epoch, records, crashes: 0, snapshots: 0, removes: false, messages: 2 };
    let states = explore(bounds, Neglect::Nothing).expect("every promise is kept");
    assert!(states > 10_000, "only {states} states were reached");
}

#[test]
fn a_snapshot_in_place_of_the_log_breaks_no_promise() {
    let bounds = Bounds { epoch: LeaderEpoch(1), records: 0, crashes: 0, snapshots: 1, removes: false, messages: 2 };
    let without = Bounds { snapshots: 0, ..bounds };
    let [with, without] = [bounds, without].map(|bounds| explore(bounds, Neglect::Nothing).expect("all are kept"));
    assert!(with > without, "nobody took a snapshot in {with} states");
}

#[test]
fn a_voter_that_forgets_its_vote_is_noticed() {
    let bounds = Bounds { epoch: LeaderEpoch(1), records: 0, crashes: 1, snapshots: 0, removes: false, messages: 2 };
    let broken = explore(bounds, Neglect::Vote).expect_err("it votes twice");
    assert!(broken.contains("epoch 1 has two leaders"), "{broken}");
}

#[test]
fn the_removal_of_any_voter_breaks_no_promise() {
    let bounds = Bounds { epoch: LeaderEpoch(1), records: 0, crashes: 0, snapshots: 0, removes: true, messages: 2 };
    let without = Bounds { removes: false, ..bounds };
    let [with, without] = [bounds, without].map(|bounds| explore(bounds, Neglect::Nothing).expect("all are kept"));
    assert!(with > without, "nobody was removed in {with} states");
}
