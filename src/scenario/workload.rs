//! A workload is one machine beside the cluster, and its [`Role`] says what runs there.
//!
//! Code that treats roles differently matches all of them, so that a new role breaks the build.
//! Code that needs one fact asks for it here, and gets `None` from a role that lacks it.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::{ClientProfile, ConsumerConfig, Isolation, ProducerConfig};
use faultline_protocol::defect::Release;
use faultline_world::Rng;

use crate::{Command, Membership, Output, ProduceLoad, Sharing};

/// One client and its work.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    /// The name of its machine. Simulated clients are numbered in the order of the file, from
    /// `producer-1` and `consumer-1`.
    pub name: String,
    pub start: Duration,
    pub role: Role,
    /// A Rust test may replace any simulated client by its own program. It must replace this one,
    /// because the file gives it a `program`.
    pub is_placeholder: bool,
    /// The file does not set `enable.idempotence`, and another setting has switched it off. So a
    /// change of that setting, such as acks=all, switches it on again.
    pub has_yielded_idempotence: bool,
    /// The file does not set `delivery.timeout.ms`, and the client has raised it to `linger.ms` +
    /// `request.timeout.ms`. So it follows a change of these.
    pub has_raised_delivery_timeout: bool,
}

/// What runs on the machine of a workload.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "a scenario has few workloads")]
pub enum Role {
    /// A producer of unique values.
    Producer { topic: String, load: ProduceLoad, config: ProducerConfig },
    /// A consumer without a group, which reads all partitions of its topic.
    Consumer { topic: String, config: ConsumerConfig },
    /// A member of a consumer group. Its `config` has the `group.id`, and that of a static member
    /// also has a `group.instance.id`. It subscribes to at least one topic.
    GroupMember { topics: Vec<String>, config: ConsumerConfig, membership: Membership },
    /// A member of a share group (KIP-932).
    ShareMember { topic: String, config: ConsumerConfig, membership: Membership, sharing: Sharing },
    /// A user's async Rust program, which a test supplies.
    Program { topic: String },
    /// A user's unmodified program.
    Command { topic: String, command: Command },
    /// A command that serves the other commands, as a database does.
    Companion { command: Command },
}

impl Workload {
    pub fn new(name: String, start: Duration, role: Role) -> Workload {
        Workload {
            name,
            start,
            role,
            is_placeholder: false,
            has_yielded_idempotence: false,
            has_raised_delivery_timeout: false,
        }
    }

    pub fn name(&self) -> &String {
        &self.name
    }

    pub fn start(&self) -> Duration {
        self.start
    }

    /// The topics that it writes or reads, without its `output`.
    pub fn topics(&self) -> &[String] {
        match &self.role {
            Role::Producer { topic, .. }
            | Role::Consumer { topic, .. }
            | Role::ShareMember { topic, .. }
            | Role::Program { topic }
            | Role::Command { topic, .. } => std::slice::from_ref(topic),
            Role::GroupMember { topics, .. } => topics,
            Role::Companion { .. } => &[],
        }
    }

    pub fn has_topic(&self, topic: &str) -> bool {
        self.topics().iter().any(|own| own == topic)
    }

    /// Its library, if that has an option for this key in a client of this kind.
    pub fn library_with(&self, key: &str) -> Option<&'static ClientProfile> {
        let library = self.client()?;
        let is_for_role = self.writer().is_some() || !library.is_only_for_producers(key);
        if library.has(key) && is_for_role { Some(library) } else { None }
    }

    /// Its name, if it runs a user's code of any kind.
    pub fn program(&self) -> Option<&str> {
        match self.role {
            Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => {
                Some(&self.name)
            }
            _ if self.is_placeholder => Some(&self.name),
            Role::Producer { .. }
            | Role::Consumer { .. }
            | Role::GroupMember { .. }
            | Role::ShareMember { .. } => None,
        }
    }

    /// Its name, if only a test in Rust can run it.
    pub fn rust_program(&self) -> Option<&str> {
        if self.command().is_some() {
            return None;
        }
        self.program()
    }

    /// The process of the host that it starts.
    pub fn command(&self) -> Option<&Command> {
        match &self.role {
            Role::Command { command, .. } | Role::Companion { command } => Some(command),
            Role::Producer { .. }
            | Role::Consumer { .. }
            | Role::GroupMember { .. }
            | Role::ShareMember { .. }
            | Role::Program { .. } => None,
        }
    }

    /// The records of a [`Role::Producer`].
    pub fn load(&self) -> Option<&ProduceLoad> {
        let Role::Producer { load, .. } = &self.role else { return None };
        Some(load)
    }

    /// The settings of a [`Role::Producer`].
    pub fn producer_config(&self) -> Option<&ProducerConfig> {
        let Role::Producer { config, .. } = &self.role else { return None };
        Some(config)
    }

    /// What a member writes.
    pub fn output(&self) -> Option<&Output> {
        self.membership()?.output.as_deref()
    }

    /// The topic and the settings of its producer, whether that is all of it or writes an `output`.
    pub fn writer(&self) -> Option<(&str, &ProducerConfig)> {
        if let Role::Producer { topic, config, .. } = &self.role {
            return Some((topic, config));
        }
        self.output().map(|output| (output.topic.as_str(), &output.config))
    }

    /// The settings of [`Workload::writer`].
    pub fn writer_config(&self) -> Option<&ProducerConfig> {
        self.writer().map(|(_, config)| config)
    }

    /// The settings of a simulated consumer, with or without a group.
    pub fn consumer_config(&self) -> Option<&ConsumerConfig> {
        match &self.role {
            Role::Consumer { config, .. }
            | Role::GroupMember { config, .. }
            | Role::ShareMember { config, .. } => Some(config),
            Role::Producer { .. }
            | Role::Program { .. }
            | Role::Command { .. }
            | Role::Companion { .. } => None,
        }
    }

    pub fn consumer_config_mut(&mut self) -> Option<&mut ConsumerConfig> {
        match &mut self.role {
            Role::Consumer { config, .. }
            | Role::GroupMember { config, .. }
            | Role::ShareMember { config, .. } => Some(config),
            Role::Producer { .. }
            | Role::Program { .. }
            | Role::Command { .. }
            | Role::Companion { .. } => None,
        }
    }

    /// The behaviour of a member of a consumer group or a share group.
    pub fn membership(&self) -> Option<&Membership> {
        match &self.role {
            Role::GroupMember { membership, .. } | Role::ShareMember { membership, .. } => {
                Some(membership)
            }
            Role::Producer { .. }
            | Role::Consumer { .. }
            | Role::Program { .. }
            | Role::Command { .. }
            | Role::Companion { .. } => None,
        }
    }

    pub fn membership_mut(&mut self) -> Option<&mut Membership> {
        match &mut self.role {
            Role::GroupMember { membership, .. } | Role::ShareMember { membership, .. } => {
                Some(membership)
            }
            Role::Producer { .. }
            | Role::Consumer { .. }
            | Role::Program { .. }
            | Role::Command { .. }
            | Role::Companion { .. } => None,
        }
    }

    /// The settings that only a [`Role::ShareMember`] has.
    pub fn sharing(&self) -> Option<&Sharing> {
        let Role::ShareMember { sharing, .. } = &self.role else { return None };
        Some(sharing)
    }

    /// Whether this is a producer that is done before time zero.
    pub fn is_past(&self) -> bool {
        self.load().is_some_and(|load| load.is_past)
    }

    /// Whether this is a member without a `start`.
    pub fn prefers_warm_start(&self) -> bool {
        self.start.is_zero() && self.membership().is_some_and(|member| member.prefers_warm_start)
    }

    /// The library that a simulated client stands for.
    pub fn client(&self) -> Option<&'static ClientProfile> {
        match &self.role {
            Role::Producer { config, .. } => Some(config.client),
            Role::Consumer { config, .. }
            | Role::GroupMember { config, .. }
            | Role::ShareMember { config, .. } => Some(config.client),
            Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => None,
        }
    }

    /// Returns the values of the client's settings, and the defaults of its library. Only the
    /// defaults of Java's client depend on the `release`. No setting of a user's code is known.
    ///
    /// A member with an `output` also has the settings of its producer. Those whose key its
    /// consumer has too begin with `producer.`.
    pub fn entries(&self, release: Option<Release>) -> [Entries; 2] {
        match &self.role {
            Role::Producer { config, .. } => producer_entries(config, release),
            Role::Consumer { config, .. } => consumer_entries(config, release),
            Role::GroupMember { config, membership, .. } => {
                let mut both = consumer_entries(config, release);
                if let Some(output) = &membership.output {
                    let config = &output.config;
                    let mut defaults = Output::new(output.topic.clone(), config.client, release);
                    defaults
                        .config
                        .follow_transaction_timeout(config.transaction_timeout, |_| false);
                    both[0].extend(output.entries());
                    both[1].extend(defaults.entries());
                }
                both
            }
            Role::ShareMember { config, sharing, .. } => {
                let mut both = consumer_entries(config, release);
                for (entries, own) in both.iter_mut().zip(sharing.entries()) {
                    entries.retain(|key, _| Sharing::takes(key));
                    entries.extend(own);
                }
                both
            }
            Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => {
                [Entries::new(), Entries::new()]
            }
        }
    }

    /// The `transactional.id` of its producer, if it is known to write in transactions.
    pub fn transactional_id(&self) -> Option<String> {
        match &self.role {
            Role::Producer { config, .. } if config.transactional_id.is_empty() => None,
            Role::Producer { config, .. } => Some(config.transactional_id.clone()),
            Role::GroupMember { membership, .. } => membership.transactional_id(&self.name),
            Role::Consumer { .. }
            | Role::ShareMember { .. }
            | Role::Program { .. }
            | Role::Command { .. }
            | Role::Companion { .. } => None,
        }
    }

    /// The `transaction.timeout.ms` of its producer, if it is known to write in transactions.
    pub fn transaction_timeout(&self) -> Option<Duration> {
        self.transactional_id()?;
        Some(self.writer_config()?.transaction_timeout)
    }

    /// Draws the times at which a member ends, pauses and seeks in one run.
    pub fn draw_times(&mut self, rng: &mut Rng) {
        if let Some(membership) = self.membership_mut() {
            membership.draw_times(rng);
        }
    }

    /// Returns when its last scheduled action begins, counted from the start of the workloads. It
    /// is zero for a producer, because a run waits for the producer itself.
    pub fn last_scheduled_time(&self) -> Duration {
        match &self.role {
            Role::Producer { .. } => Duration::ZERO,
            Role::GroupMember { membership, .. } | Role::ShareMember { membership, .. } => {
                let times = [
                    membership.ending.map(|end| end.at + end.back_after.unwrap_or_default()),
                    membership.pause.map(|pause| pause.at),
                    membership.seek.map(|seek| seek.at),
                ];
                times.into_iter().flatten().fold(self.start, Duration::max)
            }
            Role::Consumer { .. }
            | Role::Program { .. }
            | Role::Command { .. }
            | Role::Companion { .. } => self.start,
        }
    }

    /// Whether this is one of its topics or its `output`.
    pub fn uses(&self, topic: &str) -> bool {
        self.has_topic(topic) || self.output().is_some_and(|output| output.topic == topic)
    }

    /// Whether it reads or writes the topic in transactions.
    pub fn uses_in_transactions(&self, topic: &str) -> bool {
        self.uses(topic) && self.transactional_id().is_some()
    }

    /// Whether it is a member with several workers that can have records at the same time.
    pub fn works_in_parallel(&self) -> bool {
        let (Some(config), Some(member)) = (self.consumer_config(), self.membership()) else {
            return false;
        };
        member.workers > 1 && (member.queue.is_some() || config.max_poll_records > 1)
    }

    /// Whether it reads with `isolation.level=read_committed`.
    pub fn reads_committed(&self) -> bool {
        self.consumer_config()
            .is_some_and(|config| config.isolation_level == Isolation::ReadCommitted)
    }
}

type Entries = BTreeMap<&'static str, String>;

/// The values of a producer's settings, and the defaults that its library has with them.
pub fn producer_entries(config: &ProducerConfig, release: Option<Release>) -> [Entries; 2] {
    let mut defaults = producer_defaults(config.client, release);
    if !config.transactional_id.is_empty() {
        defaults.follow_transaction_timeout(config.transaction_timeout, |_| false);
    }
    [config.entries(), defaults.entries()]
}

fn consumer_entries(config: &ConsumerConfig, release: Option<Release>) -> [Entries; 2] {
    [config.entries(), consumer_defaults(config.client, release).entries()]
}

/// The defaults of a library's producer. Only Java's client is a part of a release of Kafka.
pub(crate) fn producer_defaults(
    client: &'static ClientProfile,
    release: Option<Release>,
) -> ProducerConfig {
    match release {
        Some(release) if client.is_java() => ProducerConfig::of_release(release),
        _ => client.producer(),
    }
}

/// The defaults of a library's consumer. Only Java's client is a part of a release of Kafka.
pub(crate) fn consumer_defaults(
    client: &'static ClientProfile,
    release: Option<Release>,
) -> ConsumerConfig {
    match release {
        Some(release) if client.is_java() => ConsumerConfig::of_release(release),
        _ => client.consumer(),
    }
}
