//! Looks up in the scenario each value that a process says it has applied.

use faultline_config::{BrokerConfig, ConsumerConfig, TopicConfig};
use faultline_protocol::observe::{Limit, LimitEvent, Observation};
use faultline_protocol::topic_of;
use faultline_scenario::{Action, AdminAction, ProcessAction, Variant, Workload};
use faultline_trace::{Trace, TraceKind};
use faultline_world::name::Name;

/// Describes the first limit whose value the scenario had not given to that machine by then.
pub fn wrong_limit(variant: &Variant, trace: &Trace) -> Option<String> {
    let mut begun = Vec::new();
    for event in trace {
        match &event.what {
            TraceKind::FaultStarted { index, .. } => begun.push(&variant.faults[*index].action),
            TraceKind::Observed(Observation::Limit(applied)) => {
                let Some(values) = values_of(variant, &begun, event.machine, applied) else {
                    continue;
                };
                if !values.contains(&applied.value.to_string()) {
                    return Some(format!("{} {applied}, but has one of {values:?}", event.machine));
                }
            }
            _ => {}
        }
    }
    None
}

/// The values that a setting can have after the faults that have `begun`. A change reaches each
/// server at its own time, so the earlier values are among them. Returns `None` if the scenario
/// does not decide the value.
fn values_of(
    variant: &Variant,
    begun: &[&Action],
    machine: Name,
    applied: &LimitEvent,
) -> Option<Vec<String>> {
    use Limit::*;
    let key = applied.setting.as_str();
    let workload = |name: Name| variant.workloads.iter().find(|it| *it.name() == *name);

    match applied.limit {
        RequestTimeout | ConnectionTimeout | DeliveryTimeout | Retries | MaxBlock | RequestSize
        | PollInterval | SilentCoordinator => of_client(variant, workload(machine)?, key),
        FetchBytes | FetchWait | MemberSession => {
            of_client(variant, workload(applied.about?)?, key)
        }
        RebalanceTimeout => {
            let group = &workload(applied.about?)?.membership()?.group;
            let is_member = |it: &&Workload| it.membership().is_some_and(|it| it.group == *group);
            let members = variant.workloads.iter().filter(is_member);
            Some(members.filter_map(|it| of_client(variant, it, key)).flatten().collect())
        }
        TransactionTimeout => {
            let id = applied.about?;
            let has_id = |it: &&Workload| it.transactional_id().is_some_and(|own| *own == *id);
            let timeouts =
                variant.workloads.iter().filter(has_id).filter_map(Workload::transaction_timeout);
            let values = Vec::from_iter(timeouts.map(|timeout| timeout.as_millis().to_string()));
            if values.is_empty() { None } else { Some(values) }
        }
        RecordLock => {
            let group = applied.about?;
            let members =
                variant.workloads.iter().filter_map(|it| it.membership().zip(it.sharing()));
            let own = members.filter(|(member, _)| member.group == *group);
            let mut values = of_servers(variant, begun, "group.share.record.lock.duration.ms");
            values.extend(own.filter_map(|(_, sharing)| sharing.settings.get(key).cloned()));
            Some(values)
        }
        MinIsr | MessageSize | SegmentSize | RetentionTime | RetentionSize | TombstoneRetention => {
            of_topic(variant, begun, topic_of(&applied.partition?.name), applied.limit)
        }
        BrokerSession
        | QuorumFetch
        | ReplicaLag
        | ProducerExpiration
        | ConsumerSession
        | OffsetsRetention
        | TransactionalIdExpiration => Some(of_servers(variant, begun, key)),
    }
}

/// A member with an output also has a producer, and a producer with `polls` has a consumer with
/// Java's defaults. Nobody knows the settings of a user's program.
fn of_client(variant: &Variant, workload: &Workload, key: &str) -> Option<Vec<String>> {
    workload.client()?;
    let [mut own, _] = workload.entries(variant.cluster.release);

    let mut values = Vec::from_iter(own.remove(key));
    if let Some(output) = workload.output() {
        values.extend(output.config.entries().remove(key));
    }
    if workload.load().is_some_and(|load| load.polls.is_some()) {
        values.extend(ConsumerConfig::default().entries().remove(key));
    }
    Some(values)
}

fn of_servers(variant: &Variant, begun: &[&Action], key: &str) -> Vec<String> {
    server_configs(variant, begun).iter().filter_map(|it| it.entries().remove(key)).collect()
}

/// The first configuration of the servers, and that after each change.
fn server_configs(variant: &Variant, begun: &[&Action]) -> Vec<BrokerConfig> {
    let mut configs = vec![variant.cluster.config.clone()];
    for action in begun {
        let (Action::Admin(AdminAction::AlterConfig { topic: None, config })
        | Action::Process(ProcessAction::Restart { config })) = action
        else {
            continue;
        };

        let mut next = configs[configs.len() - 1].clone();
        for (key, value) in config {
            next.set(key, value).expect("the reader has checked it");
        }
        configs.push(next);
    }
    configs
}

/// Internal topics have settings of their own, which the scenario does not list.
fn of_topic(variant: &Variant, begun: &[&Action], name: &str, limit: Limit) -> Option<Vec<String>> {
    let mut own = vec![variant.topics.iter().find(|topic| topic.name == name)?.config.clone()];
    for action in begun {
        if let Action::Admin(AdminAction::AlterConfig { topic: Some(topic), config }) = action
            && topic == name
        {
            // The request may have failed, so any earlier state can be the one that it changes.
            let changed = own.iter().map(|before| before.clone().into_iter().chain(config.clone()));
            own.extend(Vec::from_iter(changed.map(FromIterator::from_iter)));
        }
    }

    let mut values = Vec::new();
    for servers in server_configs(variant, begun) {
        for settings in &own {
            let config = TopicConfig::from_map(settings).ok()?.effective(&servers);
            values.push(match limit {
                Limit::MinIsr => config.min_insync_replicas.to_string(),
                Limit::MessageSize => config.log.max_message_bytes.to_string(),
                Limit::SegmentSize => config.log.segment_bytes.to_string(),
                Limit::RetentionTime => config.log.retention_ms.to_string(),
                Limit::RetentionSize => config.log.retention_bytes.to_string(),
                _ => config.log.compaction.delete_retention.as_millis().to_string(),
            });
        }
    }
    Some(values)
}
