//! The settings that an explanation names.

use std::time::Duration;

use faultline_config::Scope;
use faultline_protocol::topic_of;
use faultline_scenario::vocabulary::SEND_ERROR_REACTIONS;
use faultline_scenario::{
    Action, AdminAction, CommitStyle, MIRROR, ProcessAction, Topic, Workload, format_duration,
    output,
};
use faultline_statement::{Fact, Role};
use faultline_world::name::Name;

use crate::explanation::ExplanationBuilder;
use crate::{IndexedRun, Setting};

/// The holder of a setting.
#[derive(Clone, Copy)]
pub(crate) enum Owner {
    Cluster,
    /// The topic of this partition.
    Topic(Name),
    Client(Name),
    Mirror,
}

/// The time by which a producer dates its records back, if it does.
fn backdating(workload: &Workload) -> Option<Duration> {
    let load = workload.load()?;
    if load.timestamp_offset_ms >= 0 {
        return None;
    }
    Some(Duration::from_millis(load.timestamp_offset_ms.unsigned_abs()))
}

/// `text` is the key with its value, as its owner spells them.
fn setting_fact(owner: Option<Name>, key: &str, text: String) -> Fact {
    let is_unset = text == format!("{key}=null");
    Fact::Setting { owner, key: key.to_owned(), is_unset, text }
}

impl<'a> IndexedRun<'a> {
    pub(crate) fn topic(&self, partition: Name) -> Option<&'a Topic> {
        self.variant.topics.iter().find(|topic| topic.name == topic_of(&partition))
    }

    /// Returns `None` if the owner has no such setting.
    fn setting(&self, owner: Owner, key: &str) -> Option<Fact> {
        let cluster = &self.variant.cluster;
        let (owner, value) = match owner {
            Owner::Cluster => (None, cluster.config.entries().remove(key)?),
            Owner::Mirror => {
                (Some(MIRROR.into()), self.variant.mirror.as_ref()?.property(key)?.to_owned())
            }
            Owner::Topic(partition) => {
                let topic = self.topic(partition)?;
                (Some(Name::of(&topic.name)), topic.setting(key, &cluster.config)?)
            }
            Owner::Client(client) => return self.client_setting(client, key),
        };
        Some(setting_fact(owner, key, format!("{key}={value}")))
    }

    /// The same for a step of a path.
    pub(crate) fn value_of(&self, owner: Owner, key: &str) -> Option<Setting> {
        let Fact::Setting { text, .. } = self.setting(owner, key)? else { return None };
        Setting::of(key, &text, None)
    }

    /// A key of the client's `[[workload]]`, or else a property of its Kafka client.
    fn client_setting(&self, client: Name, key: &str) -> Option<Fact> {
        let workload = self.workload(client)?;
        let value = match (key, workload.load()) {
            ("on-error", Some(load)) => {
                let mut reactions = SEND_ERROR_REACTIONS.iter();
                let &(name, _) = reactions.find(|(_, reaction)| *reaction == load.on_error)?;
                name.to_owned()
            }
            ("timestamp-offset", _) => {
                format!("-{}", format_duration(backdating(workload)?))
            }
            ("client", _) => workload.client()?.name.to_owned(),
            ("workers", _) => workload.membership()?.workers.to_string(),
            ("checkpoint-interval", _) => {
                format_duration(workload.membership()?.checkpoint_interval)
            }
            _ => return Some(setting_fact(Some(client), key, self.spelled_setting(client, key)?)),
        };
        Some(setting_fact(Some(client), key, format!("{key}={value}")))
    }

    /// The setting by which a member commits without regard to its unfinished records, if it does.
    pub(crate) fn maker_of_commits(&self, member: Name) -> Option<&'static str> {
        let workload = self.workload(member)?;
        let membership = workload.membership()?;
        match membership.commit {
            CommitStyle::Automatic if workload.consumer_config()?.enable_auto_commit => {
                Some("enable.auto.commit")
            }
            CommitStyle::After if membership.workers > 1 => Some("workers"),
            _ => None,
        }
    }

    /// A property of a client as `name=value`, in the spelling of its library.
    pub(crate) fn spelled_setting(&self, client: Name, key: &str) -> Option<String> {
        let workload = self.workload(client)?;
        let library = workload.client().filter(|library| library.has(key))?;
        let [entries, _] = workload.entries(self.variant.cluster.release);
        let value = entries.get(key)?;

        // An explanation does not know which client of a stage it is about.
        let of_output = entries.get(output::key_for(Scope::Producer, key).as_str());
        if of_output.is_some_and(|other| other != value) {
            return None;
        }
        Some(library.spell(key, value))
    }

    /// The fault that has given a setting the value that it has before an event, and that value.
    pub(crate) fn change_of(
        &self,
        owner: Owner,
        key: &str,
        before: usize,
    ) -> Option<(usize, &'a String)> {
        let faults = self.faults_among(Some(self.reconfigurations()), before);
        faults.rev().find_map(|(at, action, _)| {
            let config = match (action, owner) {
                (_, Owner::Client(_) | Owner::Mirror) => return None,
                (
                    Action::Admin(AdminAction::AlterConfig { topic: Some(topic), config }),
                    Owner::Topic(partition),
                ) if topic == topic_of(&partition) => config,
                (
                    Action::Admin(AdminAction::AlterConfig { topic: None, config })
                    | Action::Process(ProcessAction::Restart { config }),
                    _,
                ) => config,
                _ => return None,
            };
            let (_, value) = config.iter().find(|(name, _)| name.ends_with(key))?;
            Some((at, value))
        })
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Adds a client's setting as a cause. No fault changes such a setting.
    pub fn note_client_setting(&mut self, client: Name, key: &str) {
        self.note_initial_setting(Owner::Client(client), key);
    }

    /// Adds a setting that says how long a wait lasts, although it leaves no event.
    pub fn note_duration(&mut self, owner: Owner, key: &'static str) {
        self.blocker.setting = Some((owner, key));
        self.note_initial_setting(owner, key);
    }

    /// Adds a setting as a cause, with the value that it had before the first event.
    pub fn note_initial_setting(&mut self, owner: Owner, key: &str) {
        self.note_setting(owner, key, 0);
    }

    /// Adds a setting as a cause, or the fault that had changed it before an event.
    pub fn note_setting(&mut self, owner: Owner, key: &str, before: usize) {
        let key = key.to_owned();
        self.when_told(move |explanation| {
            if let Some((change, _)) = explanation.run.change_of(owner, &key, before) {
                explanation.follow(change);
            } else if let Some(setting) = explanation.run.setting(owner, &key) {
                explanation.say(Role::Cause, setting);
            }
        });
    }

    /// Mentions a setting, unless a fault changes it.
    pub fn mention(&mut self, owner: Owner, key: &'static str) {
        self.when_told(move |explanation| {
            if explanation.run.change_of(owner, key, usize::MAX).is_none()
                && let Some(setting) = explanation.run.setting(owner, key)
            {
                explanation.say(Role::Note, setting);
            }
        });
    }
}
