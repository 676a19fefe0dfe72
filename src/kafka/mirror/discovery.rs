//! Finds the topics to copy, and gives the target their partitions and settings
//! (`MirrorSourceConnector`).

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use faultline_client::{Admin, AdminOutcome, NewTopic};
use faultline_protocol::TopicPartition;
use faultline_world::{Endpoint, Time, World};
use kafka_protocol::messages::{DescribeConfigsResponse, TopicName};

use crate::{CLIENT_ID, Options, Timer};

/// `ConfigSource.TOPIC_CONFIG`
const SET_ON_TOPIC: i8 = 1;
/// A mirror that could not start tries again after this time, as under a supervisor.
const RETRY: Duration = Duration::from_secs(1);

/// A round takes these steps. Each begins when all calls of the one before have ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    Describing,
    Creating,
    Updating,
}

pub struct Discovery {
    options: Rc<Options>,
    source: Admin,
    target: Admin,
    refresh: Timer,
    start_at: Option<Time>,
    stage: Stage,
    has_failed: bool,
    /// The copies that this round wants, by their names on the source.
    wanted: BTreeMap<TopicName, NewTopic>,
    /// The partitions that have a copy, in the order in which they were found. `None` until a round
    /// has succeeded.
    pub partitions: Option<Vec<TopicPartition>>,
}

impl Discovery {
    drives!(source, target);

    pub fn new(world: &World, options: Rc<Options>) -> Discovery {
        Discovery {
            source: Admin::new(world, CLIENT_ID, options.source.clone()),
            target: Admin::new(world, CLIENT_ID, options.target.clone()),
            refresh: options.timer(world, "topics", options.config.topic_refresh_interval),
            options,
            start_at: Some(world.now()),
            stage: Stage::Idle,
            has_failed: false,
            wanted: BTreeMap::new(),
            partitions: None,
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.clients_deadline(), self.refresh.due, self.start_at])
    }

    pub fn step(&mut self, now: Time, net: &mut Endpoint) {
        let is_due = self.refresh.fires(now) | self.start_at.take_if(|at| *at <= now).is_some();
        for result in Vec::from_iter(self.source.take_results().chain(self.target.take_results())) {
            match result.outcome {
                Ok(AdminOutcome::Described(cluster)) => {
                    for topic in
                        cluster.topics.into_iter().filter(|topic| !topic.partitions.is_empty())
                    {
                        let config = &self.options.config;
                        let Some(name) = topic.name.filter(|name| config.copies_topic(name)) else {
                            continue;
                        };
                        let copy = new_topic(config.copy_of(&name), config.replication_factor);
                        self.wanted.insert(
                            name,
                            NewTopic { partitions: topic.partitions.len() as i32, ..copy },
                        );
                    }
                    self.source.describe_configs(
                        now,
                        &Vec::from_iter(self.wanted.keys().cloned()),
                        net,
                    );
                }
                Ok(AdminOutcome::ConfigsDescribed(response)) => self.note_settings(response),
                outcome => self.has_failed |= !outcome.is_ok_and(|outcome| outcome.check().is_ok()),
            }
        }
        if self.source.pending() + self.target.pending() > 0 {
            return;
        }
        if std::mem::take(&mut self.has_failed) {
            (self.stage, self.start_at) =
                (Stage::Idle, self.partitions.is_none().then(|| now + RETRY));
        }
        self.stage = match self.stage {
            Stage::Idle if !is_due => Stage::Idle,
            Stage::Idle => {
                self.wanted.clear();
                self.source.describe(now, None, net);
                Stage::Describing
            }
            Stage::Describing => self.create(now, net),
            Stage::Creating => self.update(now, net),
            Stage::Updating => self.publish(),
        };
    }

    fn note_settings(&mut self, response: DescribeConfigsResponse) {
        for topic in response.results {
            self.has_failed |= topic.error_code != 0;
            let Some(copy) = self.wanted.get_mut(&TopicName(topic.resource_name)) else { continue };
            let own = topic.configs.into_iter().filter(|it| it.config_source == SET_ON_TOPIC);
            let copied = own.filter(|it| self.options.config.copies_property(&it.name));
            copy.configs
                .extend(copied.filter_map(|it| Some((it.name.to_string(), it.value?.to_string()))));
        }
    }

    fn create(&mut self, now: Time, net: &mut Endpoint) -> Stage {
        let config = &self.options.config;
        let compacted = |name, replicas| NewTopic {
            configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            ..new_topic(name, replicas)
        };
        self.source.create_topics(
            now,
            &[compacted(config.syncs_topic(), config.syncs_replication_factor)],
            net,
        );
        let own = [
            compacted(config.positions_topic(), config.positions_replication_factor),
            compacted(config.checkpoints_topic(), config.checkpoints_replication_factor),
        ];
        self.target.create_topics(
            now,
            &Vec::from_iter(self.wanted.values().cloned().chain(own)),
            net,
        );
        Stage::Creating
    }

    /// A copy that existed before may lack partitions or settings.
    fn update(&mut self, now: Time, net: &mut Endpoint) -> Stage {
        let mut counts = BTreeMap::new();
        for copy in self.wanted.values() {
            let name = TopicName(copy.name.clone().into());
            if !copy.configs.is_empty() {
                let configs =
                    copy.configs.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
                self.target.alter_configs(now, Some(&name), &configs.collect(), net);
            }
            counts.insert(name, copy.partitions);
        }
        self.target.create_partitions(now, &counts, net);
        Stage::Updating
    }

    fn publish(&mut self) -> Stage {
        let known = self.partitions.get_or_insert_default();
        for (name, copy) in &self.wanted {
            for partition in (0..copy.partitions).map(|index| TopicPartition::new(name, index)) {
                if !known.contains(&partition) {
                    known.push(partition);
                }
            }
        }
        Stage::Idle
    }
}

fn new_topic(name: String, replication_factor: i16) -> NewTopic {
    NewTopic {
        name,
        partitions: 1,
        replication_factor,
        assignments: Vec::new(),
        configs: BTreeMap::new(),
    }
}
