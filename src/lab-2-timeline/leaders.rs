//! Who led each partition and who was in sync, as the controller decided it.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_protocol::{BrokerId, TopicPartition};
use faultline_world::Time;
use faultline_world::name::Name;

use crate::{Moment, Timeline};

/// The state of a partition, which lasts until the next one of the same partition.
#[derive(Clone, Debug)]
pub struct Leadership {
    pub partition: TopicPartition,
    pub from: Moment,
    pub leader: Option<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// A partition that was deleted has none.
    pub replicas: Vec<BrokerId>,
}

#[derive(Default)]
pub(crate) struct Leaders(Vec<Leadership>);

impl Leaders {
    /// Returns the partition, if the controller has created or changed one.
    pub fn observe(&mut self, from: Moment, observation: &Observation) -> Option<Name> {
        match observation {
            Observation::Controller(ControllerEvent::PartitionChanged { partition, leader, isr, replicas, .. }) => {
                let leader = Some(*leader).filter(|leader| *leader != BrokerId::NONE);
                self.0.push(Leadership {
                    partition: *partition,
                    from,
                    leader,
                    isr: isr.clone(),
                    replicas: replicas.clone(),
                });
                Some(partition.name)
            }
            &Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. }) => {
                self.0.push(Leadership { partition, from, leader: None, isr: Vec::new(), replicas: Vec::new() });
                None
            }
            _ => None,
        }
    }
}

impl Timeline {
    /// The time before `end` in which at least one partition was in a state that `matches`.
    pub fn time_with(&self, end: Time, matches: impl Fn(&Leadership) -> bool) -> Duration {
        let states = &self.leaders.0;
        let ends = states.iter().skip(1).map(|next| next.from.at).chain([end]);
        let (mut matching, mut time) = (BTreeSet::new(), Duration::ZERO);
        for (state, until) in states.iter().zip(ends) {
            match matches(state) {
                true => matching.insert(state.partition.name),
                false => matching.remove(&state.partition.name),
            };
            if !matching.is_empty() {
                time += until.since(state.from.at);
            }
        }
        time
    }
}
