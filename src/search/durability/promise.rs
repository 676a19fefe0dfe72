//! What the settings of a scenario promise. A run that keeps its records without a promise had
//! luck.

use faultline_config::Acks;
use faultline_fuzz::own::incidents::Incident;
use faultline_scenario::{Variant, Workload};

/// Whether the settings of all writers are meant to keep acknowledged records in this incident.
pub(crate) fn is_promised(variant: &Variant, incident: Incident) -> bool {
    let mut writers = variant.workloads.iter().filter_map(Workload::writer);
    writers.all(|(name, producer)| {
        let topic = variant.topics.iter().find(|topic| topic.name == name);
        let topic = topic.expect("a valid scenario has the topics of its writers");
        let config = topic.effective_config(&variant.cluster.config);

        let is_replicated = producer.acks == Acks::All && topic.replication_factor > 1;
        match need_of(incident) {
            Need::Leader => producer.acks != Acks::Zero,
            Need::Isr => is_replicated,
            Need::TwoReplicas => {
                is_replicated
                    && config.min_insync_replicas >= 2
                    && !config.unclean_leader_election_enable
            }
            Need::Disks => is_replicated && config.log.flush_messages == 1,
        }
    })
}

/// Where a record must be at its acknowledgement to outlast an incident.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    Leader,
    Isr,
    /// The ISR shrinks before the failure, and only its members may be elected.
    TwoReplicas,
    Disks,
}

pub fn need_of(incident: Incident) -> Need {
    use Incident::*;
    match incident {
        NoFault | Deployment | SlowBroker | LostResponse | ClientCrash | ClientFreeze
        | ClientCut => Need::Leader,
        // A coordinator leads other partitions too, and so does a controller that is a broker.
        OwnFaults | RollingRestart | LeaderCrash | Outage | FrozenServers | StrandedClient
        | LostDisks | Coordinator | Controller | SplitNetwork => Need::Isr,
        CutThenFailure | ShrunkenIsr => Need::TwoReplicas,
        AllReplicas => Need::Disks,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is promised in an incident of each [`Need`].
    fn promises(acks: &str, topic: &str) -> [bool; 4] {
        let text = format!(
            "# Ours.
            topic = [{{ name = 't', {topic} }}]
            workload = [{{ kind = 'produce', topic = 't', records = 1, acks = '{acks}' }}]"
        );
        let variant = &faultline_scenario::parse("ours", "", &text).unwrap().variants[0];
        use Incident::*;
        [LostResponse, Outage, ShrunkenIsr, AllReplicas].map(|it| is_promised(variant, it))
    }

    #[test]
    fn each_setting_promises_one_step_more() {
        let with = |config: &str| format!("replication-factor = 3, config = {{ {config} }}");
        let two = "'min.insync.replicas' = 2";
        for (acks, topic, steps) in [
            ("0", with(two), 0),
            ("1", with(two), 1),
            ("all", "replication-factor = 1".to_owned(), 1),
            ("all", with(""), 2),
            ("all", with(&format!("{two}, 'unclean.leader.election.enable' = true")), 2),
            ("all", with(two), 3),
            ("all", with(&format!("{two}, 'flush.messages' = 1")), 4),
        ] {
            assert_eq!(promises(acks, &topic), [0, 1, 2, 3].map(|it| it < steps), "{acks} {topic}");
        }
    }
}
