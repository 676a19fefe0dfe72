//! Where the records are, and how they got there. Each flight ends at the change that is its
//! arrival.

use std::collections::BTreeMap;

use faultline_protocol::{BrokerId, Offset};
use faultline_scenario::MIRROR;
use faultline_timeline::scene::{Departure, Message};

use super::{Builder, Cargo, Kind, Look, Node, Track};
use crate::player::{Change, Removal, Scene};

/// The facts about a record that decide whether it is drawn as lost.
#[derive(Clone, Copy, Default)]
pub(super) struct Fate {
    /// How its producer sees it.
    outcome: Option<Look>,
    /// It was acknowledged, or sent with acks=0.
    is_promised: bool,
    has_no_copy: bool,
    /// It reaches the mirror's target at some time. A copy on its way is not lost.
    is_mirrored: bool,
    is_missing: bool,
}

pub(super) fn fates(scene: &Scene) -> BTreeMap<i64, Fate> {
    let mirrored = scene.changes.iter().filter_map(|(_, change)| match change {
        Change::Mirrored(value, _) => {
            Some((*value as i64, Fate { is_mirrored: true, ..Fate::default() }))
        }
        _ => None,
    });
    mirrored.collect()
}

impl<'a> Builder<'a> {
    pub(super) fn move_records(&mut self, change: &Change) {
        match *change {
            Change::Sent(value, _) => self.send(value),
            Change::Acked(value, _) => self.acknowledge(value, self.acknowledgement(value as i64)),
            Change::NoAck(value, _) => self.decide(value, |fate| fate.is_promised = true),
            Change::Failed(value, ..) => {
                self.decide(value, |fate| fate.outcome = Some(Look::Failed))
            }
            Change::Lost(_, Removal::Expired | Removal::Compacted | Removal::TopicDeleted) => {}
            Change::Lost(value, _) | Change::Unwritten(value) => {
                self.decide(value, |fate| fate.has_no_copy = true)
            }
            Change::Back(value) => self.decide(value, |fate| fate.has_no_copy = false),
            Change::Missing(value) => self.decide(value, |fate| fate.is_missing = true),
            Change::Has(broker, first, _, ref values) => {
                for (slot, value) in (self.slot(first)..).zip(values) {
                    self.append(broker, slot, *value);
                }
            }
            Change::Gone(broker, from, to, ..) => self.remove(broker, from, to),
            Change::Read(reader, first, ref values) => {
                let reader = &self.scene.readers[reader];
                for (offset, value) in (first.0..).zip(values) {
                    self.read(&reader.name, *value, self.fetch(Offset(offset), *value));
                }
            }
            Change::Mirrored(value, offset) => self.mirror(value as i64, offset),
            Change::Redirected(value) => self.redirect(value),
            Change::ReadThere(ref reader, value) => {
                let arrival = |node| Some((self.arrival(node, value as i64)?, node));
                let source = self.all(Kind::Target).into_iter().find_map(arrival);
                self.read(reader, value as i64, source);
            }
            _ => {}
        }
    }

    fn send(&mut self, value: u64) {
        if let Some(node) = self.sender(value)
            && self.find(node, value as i64).is_none()
        {
            self.push(node, value as i64, Look::Sent);
        }
        self.decide(value, |fate| fate.outcome = Some(Look::Sent));
    }

    /// `source` is the time at which the response left, and its node.
    fn acknowledge(&mut self, value: u64, source: Option<(u64, usize)>) {
        if let Some(((since, from), to)) = source.zip(self.sender(value)) {
            self.fly(since, Cargo::Ack, &[Some(from), Some(to)], self.find(to, value as i64));
        }
        self.decide(value, |fate| {
            fate.outcome = Some(Look::Acked);
            fate.is_promised = true;
        });
    }

    fn append(&mut self, broker: BrokerId, slot: usize, value: i64) {
        let Some(node) = self.broker(broker) else { return };
        self.map.nodes[node].slots[slot].set(self.now, (value, Look::Held));
        if let Some((since, from)) = self.supplier(broker, value) {
            self.fly(since, Cargo::Record, &[Some(from), Some(node)], Some(slot));
        }
    }

    /// Returns when a record left for this broker, and from which node. A leader gets a record from
    /// its producer, and a follower from the broker that it follows.
    fn supplier(&self, broker: BrokerId, value: i64) -> Option<(u64, usize)> {
        let (leader, since) = *self.views.get(&broker)?;
        let number = u64::try_from(value).ok()?;
        let from = if leader == broker { self.sender(number) } else { self.broker(leader) }?;

        let request = self.departures().find(|departure| match &departure.message {
            Message::Produce(values) => values.contains(&number) && departure.broker == broker,
            _ => false,
        });
        let requested_at = request.map_or(0, |request| request.at);
        Some((since.max(self.arrival(from, value)?).max(requested_at), from))
    }

    fn remove(&mut self, broker: BrokerId, from: Offset, to: Offset) {
        let Some(node) = self.broker(broker) else { return };
        let slots = self.slot(from)..self.slot(to);
        for slot in &mut self.map.nodes[node].slots[slots] {
            if let Some((value, _)) = slot.last() {
                slot.set(self.now, (value, Look::Gone));
            }
        }
    }

    fn read(&mut self, reader: &str, value: i64, source: Option<(u64, usize)>) {
        // A member that writes its output is also on the map as a producer.
        let is_reader = |node: &Node| node.kind == Kind::Consumer && node.name == reader;
        let Some(node) = self.map.nodes.iter().position(is_reader) else { return };
        let slot = match self.find(node, value) {
            // A negative value is unknown, so it cannot be recognized as a repetition.
            Some(slot) if value >= 0 => {
                self.map.nodes[node].slots[slot].set(self.now, (value, Look::Again));
                slot
            }
            _ => self.push(node, value, Look::Read),
        };

        if let Some((since, from)) = source {
            self.fly(since, Cargo::Record, &[Some(from), Some(node)], Some(slot));
        }
    }

    fn mirror(&mut self, value: i64, offset: Option<Offset>) {
        let Some(&target) = self.all(Kind::Target).first() else { return };
        let slot = self.push(target, value, Look::Held);
        if let Some((since, from)) = offset.and_then(|offset| self.fetch(offset, value)) {
            self.fly(
                since,
                Cargo::Record,
                &[Some(from), self.node(MIRROR), Some(target)],
                Some(slot),
            );
        }
    }

    /// The run has only the end of a send to the target, so the record arrives together with its
    /// acknowledgement.
    fn redirect(&mut self, value: u64) {
        let Some(target) = self.node(&self.scene.partition) else { return };
        self.send(value);
        let slot = self.push(target, value as i64, Look::Held);
        self.fly(self.now, Cargo::Record, &[self.sender(value), Some(target)], Some(slot));
        self.acknowledge(value, None);
    }

    /// Changes the fate of a record, and its look at its producer and in the logs that no longer
    /// have it.
    fn decide(&mut self, value: u64, change: impl FnOnce(&mut Fate)) {
        let sender = self.sender(value);
        let value = value as i64;
        let fate = self.fates.entry(value).or_default();
        change(fate);
        let is_lost =
            fate.is_promised && (fate.is_missing || (fate.has_no_copy && !fate.is_mirrored));

        for (index, node) in self.map.nodes.iter_mut().enumerate() {
            for slot in &mut node.slots {
                let Some((_, look)) = slot.last().filter(|(other, _)| *other == value) else {
                    continue;
                };
                let otherwise = match (node.kind, look) {
                    (Kind::Producer, _) if sender != Some(index) => continue,
                    (Kind::Producer, _) => fate.outcome.unwrap_or(look),
                    (_, Look::Gone | Look::Lost) => Look::Gone,
                    (Kind::Target, _) if fate.is_missing => Look::Gone,
                    _ => continue,
                };
                slot.set(self.now, (value, if is_lost { Look::Lost } else { otherwise }));
            }
        }
    }

    /// Notes since when each follower in the ISR has lacked a record of its leader.
    pub(super) fn update_lags(&mut self) {
        let leader = self.broker(self.leader).filter(|_| self.believes_it_leads(self.leader));
        for &id in &self.scene.brokers {
            let Some(node) = self.broker(id) else { continue };
            let leader = leader.filter(|_| self.isr.contains(&id));
            let since = leader.and_then(|leader| self.oldest_lacked(node, leader));

            let track = &mut self.map.nodes[node].lacks_since;
            if since.is_some() || !track.0.is_empty() {
                track.set(self.now, since);
            }
        }
    }

    /// The time at which a leader got the oldest of its records that a follower has not copied.
    fn oldest_lacked(&self, follower: usize, leader: usize) -> Option<u64> {
        let [theirs, own] = [leader, follower].map(|node| &self.map.nodes[node].slots);
        let lacked = theirs.iter().zip(own).filter_map(|(theirs, own)| {
            let &(since, (value, look)) = theirs.0.last()?;
            let was_copied = own.last().is_some_and(|(copy, _)| copy == value);
            if look == Look::Held && !was_copied { Some(since) } else { None }
        });
        lacked.min()
    }

    /// The latest response that acknowledged a record.
    fn acknowledgement(&self, value: i64) -> Option<(u64, usize)> {
        self.departures().find_map(|departure| {
            let Message::Acknowledgement(offsets) = &departure.message else { return None };
            (offsets.start.0..offsets.end.0)
                .find_map(|offset| self.source(departure, Offset(offset), value))
        })
    }

    /// The latest response that handed a record to a consumer.
    fn fetch(&self, offset: Offset, value: i64) -> Option<(u64, usize)> {
        let has_it = |departure: &&Departure| {
            matches!(
                &departure.message,
                Message::Fetched(offsets) if offsets.contains(&offset)
            )
        };
        self.departures().filter(has_it).find_map(|departure| self.source(departure, offset, value))
    }

    /// The time and the node of a response, if its broker then had this record at this offset.
    fn source(&self, departure: &Departure, offset: Offset, value: i64) -> Option<(u64, usize)> {
        if offset < self.scene.from {
            return None;
        }

        let node = self.broker(departure.broker)?;
        let (held, _) = self.map.nodes[node].slots.get(self.slot(offset))?.at(departure.at)?;
        if held == value { Some((departure.at, node)) } else { None }
    }

    /// The messages that have left so far, the latest first.
    fn departures(&self) -> impl Iterator<Item = &'a Departure> + use<'a> {
        let all = &self.scene.cast.departures;
        all[..all.partition_point(|departure| departure.at <= self.now)].iter().rev()
    }

    fn sender(&self, value: u64) -> Option<usize> {
        self.node(&self.scene.cast.senders.get(&value)?.at(self.now)?)
    }

    fn slot(&self, offset: Offset) -> usize {
        (offset.0 - self.scene.from.0) as usize
    }

    /// The slot of a node that has this record now.
    fn find(&self, node: usize, value: i64) -> Option<usize> {
        self.map.nodes[node]
            .slots
            .iter()
            .position(|slot| slot.last().is_some_and(|(other, _)| other == value))
    }

    /// The last time at which a node got a record.
    fn arrival(&self, node: usize, value: i64) -> Option<u64> {
        let all = self.map.nodes[node].slots.iter().flat_map(|slot| &slot.0);
        all.filter(|(_, state)| [(value, Look::Held), (value, Look::Sent)].contains(state))
            .map(|(at, _)| *at)
            .max()
    }

    /// Puts a record into a new slot of a node, and returns that slot.
    fn push(&mut self, node: usize, value: i64, look: Look) -> usize {
        let slots = &mut self.map.nodes[node].slots;
        slots.push(Track(vec![(self.now, (value, look))]));
        slots.len() - 1
    }
}
