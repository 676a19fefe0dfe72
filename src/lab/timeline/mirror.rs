//! Follows records into a second cluster by their values, and counts what a mirror and a failover
//! have cost.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::topic_of;
use faultline_scenario::Variant;
use faultline_trace::{MemberEvent, MirrorEvent, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use serde::Serialize;

use crate::records::{Outcome, Record};
use crate::{Figure, Timeline};

/// The result across both clusters. [`crate::Figure`] defines each count. Moments count from the
/// workloads' start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Failover {
    pub source: String,
    pub target: String,
    /// `None` if the clients have stayed on the source.
    pub at_ms: Option<u64>,
    /// The records of mirrored topics that their producers treat as written, on either cluster.
    pub written: u64,
    pub missing: u64,
    pub rpo_ms: u64,
    /// `None` without a group that failed over, or if one has processed nothing on the target.
    pub rto_ms: Option<u64>,
    /// These three are `None` without a group that failed over.
    pub skipped: Option<u64>,
    pub repeated: Option<u64>,
    pub unprocessed: Option<u64>,
    pub unconfirmed: Option<u64>,
    pub duplicated: u64,
    pub aborted: u64,
    pub extra: Option<u64>,
    pub groups: Vec<MovedGroup>,
    /// The records behind the counts.
    #[serde(skip)]
    pub cases: Vec<Case>,
}

/// The ways in which a record can be harmed between two clusters, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MirrorHarm {
    Missing,
    Skipped,
    Unprocessed,
    Repeated,
    Aborted,
    Extra,
    Duplicated,
    Unconfirmed,
    /// A group stood still until it processed this record on the target. The amount is a time.
    Outage,
}

impl MirrorHarm {
    /// Those that count records.
    pub const ALL: [MirrorHarm; 8] = {
        use MirrorHarm::*;
        [Missing, Skipped, Unprocessed, Repeated, Aborted, Extra, Duplicated, Unconfirmed]
    };

    /// The figure that defines and counts it.
    pub fn figure(self) -> Figure {
        match self {
            MirrorHarm::Missing => Figure::MirrorMissing,
            MirrorHarm::Skipped => Figure::FailoverSkipped,
            MirrorHarm::Unprocessed => Figure::FailoverUnprocessed,
            MirrorHarm::Repeated => Figure::FailoverRepeated,
            MirrorHarm::Aborted => Figure::MirrorAborted,
            MirrorHarm::Extra => Figure::MirrorExtra,
            MirrorHarm::Outage => Figure::Rto,
            MirrorHarm::Duplicated => Figure::MirrorDuplicated,
            MirrorHarm::Unconfirmed => Figure::FailoverUnconfirmed,
        }
    }
}

/// One harmed record. It has a group if the harm is that of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Case {
    pub harm: MirrorHarm,
    pub value: u64,
    pub group: Option<Name>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct MovedGroup {
    pub group: Name,
    pub skipped: u64,
    pub repeated: u64,
    pub unprocessed: u64,
    pub rto_ms: Option<u64>,
}

/// Records by their values.
pub type Records = BTreeMap<u64, Record>;
/// A partition and an offset on the target, for each value.
type Places = BTreeMap<u64, (Name, i64)>;

#[derive(Default)]
pub(crate) struct Mirrored {
    names: (String, String),
    /// The mirrored topics.
    topics: BTreeSet<String>,
    /// The group of each member, by its machine on either cluster.
    members: BTreeMap<Name, Name>,
    groups: BTreeMap<Name, Group>,
    began: Option<Time>,
    failed_over: Option<Time>,
    /// The offsets on the source from which each value was copied.
    copied: BTreeMap<u64, BTreeSet<(Name, i64)>>,
    /// The values that producers have sent to the target, and whether they treat them as written.
    sent: BTreeMap<u64, bool>,
    /// The last value that the target has acknowledged at each offset.
    acknowledged: BTreeMap<(Name, i64), u64>,
    log_starts: BTreeMap<Name, i64>,
    held: BTreeMap<(Name, i64), u64>,
}

#[derive(Default)]
struct Group {
    /// The topics that it reads on the target.
    topics: BTreeSet<String>,
    /// The lowest position that it has had in each partition of the source.
    began: BTreeMap<Name, i64>,
    processed: BTreeSet<u64>,
    /// The values that came again on the target.
    repeated: BTreeSet<u64>,
    last_on_source: Option<Time>,
    /// The time and the value.
    first_on_target: Option<(Time, u64)>,
    reached: BTreeMap<Name, i64>,
}

impl Group {
    fn begin(&mut self, partition: Name, offset: i64) {
        let began = self.began.entry(partition).or_insert(offset);
        *began = offset.min(*began);
    }

    fn reach(&mut self, copy: Name, offset: i64) {
        let reached = self.reached.entry(copy).or_insert(offset);
        *reached = offset.max(*reached);
    }
}

impl Mirrored {
    pub fn new(variant: &Variant) -> Option<Mirrored> {
        let mirror = variant.mirror.as_ref()?;
        let (config, mut new) = (mirror.config(), Mirrored::default());
        let topics = variant.topics.iter().filter(|topic| config.copies_topic(&topic.name));
        new.topics = topics.map(|topic| topic.name.clone()).collect();
        for workload in &variant.workloads {
            let Some(group) = workload.membership().map(|member| Name::of(&member.group)) else {
                continue;
            };
            new.members.extend([
                (Name::of(workload.name()), group),
                (Name::of(&mirror.host(workload.name())), group),
            ]);
            let topics = [workload.topic().to_owned(), config.copy_of(workload.topic())];
            new.groups.entry(group).or_default().topics.extend(topics);
        }
        Some(Mirrored { names: (config.source, config.target), ..new })
    }

    pub fn apply(&mut self, event: &TraceEvent) {
        match event.what {
            TraceKind::Phase(faultline_trace::Phase::Workload) => self.began = Some(event.at),
            TraceKind::Processed { partition, offset, value }
                if let Some(group) = self.group_of(event.machine) =>
            {
                group.processed.extend(value);
                group.last_on_source = Some(event.at);
                group.begin(partition, offset);
            }
            TraceKind::Member(MemberEvent::Placed { partition, offset, .. })
                if let Some(group) = self.group_of(event.machine) =>
            {
                group.begin(partition, offset)
            }
            TraceKind::Mirror(what) => self.follow(event.at, event.machine, what),
            _ => {}
        }
    }

    fn follow(&mut self, at: Time, machine: Name, event: MirrorEvent) {
        match event {
            MirrorEvent::Copied { partition, offset, value, copy, to } => {
                self.copied.entry(value).or_default().insert((partition, offset));
                self.acknowledged.insert((copy, to), value);
            }
            MirrorEvent::FailedOver => self.failed_over = Some(at),
            MirrorEvent::Sent { copy, value, to, is_written } => {
                *self.sent.entry(value).or_default() |= is_written;
                self.acknowledged.extend(to.map(|to| ((copy, to), value)));
            }
            MirrorEvent::Resumed { copy, to, .. } => {
                let Some(group) = self.group_of(machine) else { return };
                group.reach(copy, to);
            }
            MirrorEvent::Processed { copy, to, value } => {
                let Some(group) = self.group_of(machine) else { return };
                group.first_on_target.get_or_insert((at, value));
                group.reach(copy, to);
                if !group.processed.insert(value) {
                    group.repeated.insert(value);
                }
            }
            MirrorEvent::Begins { copy, to } => _ = self.log_starts.insert(copy, to),
            MirrorEvent::Held { copy, to, value } => _ = self.held.insert((copy, to), value),
            MirrorEvent::Placed { .. }
            | MirrorEvent::Found { .. }
            | MirrorEvent::Translated { .. }
            | MirrorEvent::Failed { .. }
            | MirrorEvent::SyncRead { .. }
            | MirrorEvent::Synced { .. }
            | MirrorEvent::TargetLost { .. } => {}
        }
    }

    fn group_of(&mut self, member: Name) -> Option<&mut Group> {
        self.groups.get_mut(self.members.get(&member)?)
    }

    fn ms(&self, at: Time) -> u64 {
        self.began.map_or(0, |began| at.since(began.min(at)).as_millis() as u64)
    }

    /// The last place of each value on the target. A record that the target's retention has deleted
    /// did arrive.
    fn arrived(&self) -> Places {
        let expired =
            self.acknowledged.iter().filter(|((copy, to), _)| self.log_starts.get(copy) > Some(to));
        expired.chain(&self.held).map(|(place, value)| (*value, *place)).collect()
    }

    /// The records that have not arrived. `sent` says of each value whether its producer treats it
    /// as written.
    fn lacking(
        &self,
        sent: &BTreeMap<u64, bool>,
        arrived: &Places,
        on_source: &Records,
    ) -> Vec<Case> {
        let harm_of = |value: &u64| match on_source.get(value).and_then(|record| record.outcome) {
            _ if sent[value] => Some(MirrorHarm::Missing),
            Some(Outcome::Aborted) => None,
            _ => self.failed_over.map(|_| MirrorHarm::Unconfirmed),
        };
        let absent = sent.keys().filter(|value| !arrived.contains_key(value));
        absent
            .filter_map(|value| Some(Case { harm: harm_of(value)?, value: *value, group: None }))
            .collect()
    }

    /// A duplicate that the source has too is not the mirror's.
    fn duplicated(&self, on_source: &Records) -> impl Iterator<Item = Case> {
        let mut times: BTreeMap<u64, usize> = BTreeMap::new();
        for value in self.held.values().filter(|value| on_source.contains_key(value)) {
            *times.entry(*value).or_default() += 1;
        }
        times.retain(|value, times| *times > self.copied.get(value).map_or(1, BTreeSet::len));
        times.into_keys().map(|value| Case { harm: MirrorHarm::Duplicated, value, group: None })
    }

    /// Adds the harm of a group to `cases`. `due` has the written records that have arrived.
    fn moved(
        &self,
        name: Name,
        due: &Places,
        on_source: &Records,
        cases: &mut Vec<Case>,
    ) -> MovedGroup {
        let (group, case) = (&self.groups[&name], |harm, value: &u64| Case {
            harm,
            value: *value,
            group: Some(name),
        });
        // A group that began at the end of the source never wanted the records before that.
        let is_older = |it: &Record| {
            it.offset.zip(group.began.get(&it.partition)).is_some_and(|(at, from)| at < *from)
        };
        let left = due.iter().filter(|(value, (copy, _))| {
            group.topics.contains(topic_of(copy))
                && !group.processed.contains(value)
                && !on_source.get(value).is_some_and(is_older)
        });
        for (value, (copy, to)) in left {
            let is_passed = group.reached.get(copy) > Some(to);
            cases.push(case(
                if is_passed { MirrorHarm::Skipped } else { MirrorHarm::Unprocessed },
                value,
            ));
        }
        cases.extend(group.repeated.iter().map(|value| case(MirrorHarm::Repeated, value)));
        let amount =
            |harm| count(cases.iter().filter(|it| (it.harm, it.group) == (harm, Some(name))));
        let pause = group.last_on_source.or(self.failed_over).zip(group.first_on_target);
        MovedGroup {
            group: name,
            skipped: amount(MirrorHarm::Skipped),
            repeated: amount(MirrorHarm::Repeated),
            unprocessed: amount(MirrorHarm::Unprocessed),
            rto_ms: pause.map(|(last, (first, _))| first.since(last.min(first)).as_millis() as u64),
        }
    }
}

impl Timeline {
    /// The result across both clusters. `None` without a mirror, or if the target was not read to
    /// its end.
    pub fn failover(&self) -> Option<Failover> {
        let mirror = self.mirror.as_ref().filter(|_| self.final_read.is_some())?;
        let (on_source, mut arrived, mut sent) =
            (self.mirrored_records(), mirror.arrived(), mirror.sent.clone());
        sent.extend(
            on_source.iter().map(|(value, it)| (*value, it.outcome >= Some(Outcome::Assumed))),
        );
        let is_comparable = mirror.failed_over.is_none() && self.unreadable.is_empty();
        let mut cases = mirror.lacking(&sent, &arrived, &on_source);
        cases.extend(mirror.duplicated(&on_source));
        for (&value, record) in
            on_source.iter().filter(|(value, it)| !it.is_read_back && arrived.contains_key(value))
        {
            // With acks=0, only the mirror knows the offset. If nobody does, any deletion may have
            // hit the record.
            let anywhere = BTreeSet::from([(record.partition, 0)]);
            let mut origins = mirror.copied.get(&value).unwrap_or(&anywhere).iter();
            let is_refused = matches!(record.outcome, Some(Outcome::Aborted | Outcome::Failed));
            if !is_refused
                && origins
                    .any(|&(partition, offset)| self.records.deleted(partition, offset).is_some())
            {
                continue;
            }
            if record.outcome <= Some(Outcome::Failed) {
                cases.push(Case { harm: MirrorHarm::Aborted, value, group: None });
            } else if is_comparable {
                cases.push(Case { harm: MirrorHarm::Extra, value, group: None });
            }
        }
        arrived.retain(|value, _| sent.get(value) == Some(&true));
        let moved = mirror.groups.keys().filter(|_| mirror.failed_over.is_some());
        let groups =
            Vec::from_iter(moved.map(|name| mirror.moved(*name, &arrived, &on_source, &mut cases)));

        if let Some(slowest) = groups.iter().max_by_key(|it| it.rto_ms)
            && let Some((_, value)) = mirror.groups[&slowest.group].first_on_target
        {
            cases.push(Case { harm: MirrorHarm::Outage, value, group: Some(slowest.group) });
        }

        let with = |harm| cases.iter().filter(move |it| it.harm == harm);
        let of_groups = |harm| (!groups.is_empty()).then(|| count(with(harm)));
        let oldest = with(MirrorHarm::Missing)
            .filter_map(|it| Some(on_source.get(&it.value)?.sent?.wanted_at))
            .min();
        let window = oldest.zip(on_source.values().filter_map(|it| Some(it.written?.at)).max());
        Some(Failover {
            source: mirror.names.0.clone(),
            target: mirror.names.1.clone(),
            at_ms: mirror.failed_over.map(|at| mirror.ms(at)),
            written: count(sent.values().filter(|is_written| **is_written)),
            missing: count(with(MirrorHarm::Missing)),
            rpo_ms: window.map_or(0, |(from, to)| {
                to.since(from.min(to)).as_nanos().div_ceil(1_000_000) as u64
            }),
            rto_ms: groups
                .iter()
                .map(|it| it.rto_ms)
                .reduce(|one, other| Some(one?.max(other?)))
                .flatten(),
            skipped: of_groups(MirrorHarm::Skipped),
            repeated: of_groups(MirrorHarm::Repeated),
            unprocessed: of_groups(MirrorHarm::Unprocessed),
            unconfirmed: mirror.failed_over.map(|_| count(with(MirrorHarm::Unconfirmed))),
            duplicated: count(with(MirrorHarm::Duplicated)),
            aborted: count(with(MirrorHarm::Aborted)),
            extra: is_comparable.then(|| count(with(MirrorHarm::Extra))),
            groups,
            cases,
        })
    }

    /// The source's records in mirrored topics. One that went to a recreated topic has two rows,
    /// and the better counts.
    pub fn mirrored_records(&self) -> Records {
        let is_mirrored = |it: &Record| {
            self.mirror.as_ref().is_some_and(|of| of.topics.contains(topic_of(&it.partition)))
        };
        // A record that a transaction had only planned has no outcome, and may be sent to the
        // target instead.
        let mut records =
            Vec::from_iter(self.records().filter(is_mirrored).filter(|it| it.outcome.is_some()));
        records.sort_by_key(|it| it.outcome);
        records.into_iter().filter_map(|it| Some((it.value?, it))).collect()
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u64 {
    items.count() as u64
}
