//! The rows of the table: incidents that happen to clusters. Their times are ranges, so every seed
//! hits another moment.

use faultline_scenario::fault_table;

/// Something that happens to a cluster now and then.
pub struct Incident {
    /// Its name in the terminal and in the JSON.
    pub name: &'static str,
    /// Completes "when …".
    pub title: &'static str,
    /// The duration of the load in seconds, from before the incident until writes succeed again.
    pub load_s: u64,
    /// The incidents that a reader treats as milder forms of this one.
    pub milder: &'static [&'static str],
    /// Writes the `[[fault]]` tables for a partition.
    pub faults: fn(&str) -> String,
}

/// The day without an incident, and then the incidents from the most common one to the rarest.
pub const INCIDENTS: [Incident; 12] = [
    Incident {
        name: "ordinary-day",
        title: "nothing happens",
        load_s: 10,
        milder: &[],
        faults: |_| String::new(),
    },
    Incident {
        name: "leader-restart",
        title: "the leader is restarted cleanly",
        load_s: 6,
        milder: &[],
        faults: |partition| {
            once("1s..3s", "controlled-shutdown", &format!("leader({partition})"), "12s..13s")
        },
    },
    Incident {
        name: "process-killed",
        title: "the leader's process is killed",
        load_s: 14,
        milder: &["leader-restart"],
        faults: |partition| once("1s..3s", "crash", &format!("leader({partition})"), "2s..15s"),
    },
    Incident {
        name: "power-lost",
        title: "the leader loses power",
        load_s: 14,
        milder: &["process-killed"],
        faults: |partition| leader_loses_power("1s..3s", partition),
    },
    Incident {
        name: "dead-disk",
        title: "the leader's disk dies",
        load_s: 14,
        milder: &["power-lost"],
        faults: |partition| {
            once("1s..3s", "disk-replace", &format!("disk(leader({partition}))"), "5s..15s")
        },
    },
    Incident {
        name: "network-split",
        title: "the leader is cut off from the cluster",
        load_s: 20,
        milder: &[],
        faults: |partition| {
            let groups =
                format!("[['leader({partition})'], ['follower({partition})', 'controllers']]");
            format!(
                "\n[[fault]]\nat = '1s..3s'\ndo = 'partition'\ngroups = {groups}\nfor = '2s..20s'\n"
            )
        },
    },
    Incident {
        name: "two-away",
        title: "both followers are away",
        load_s: 30,
        milder: &[],
        faults: two_away,
    },
    // The power fails at a time, because the moment at which the ISR shrinks differs between
    // settings. With Kafka's default session of 9 s, the leader is alone by then.
    Incident {
        name: "last-replica",
        title: "both followers are away, then the leader loses power",
        load_s: 30,
        milder: &["power-lost", "two-away"],
        faults: |partition| two_away(partition) + &leader_loses_power("13s..16s", partition),
    },
    Incident {
        name: "rack-dark",
        title: "two brokers lose power",
        load_s: 14,
        milder: &["power-lost"],
        faults: |partition| {
            leader_loses_power("1s..3s", partition)
                + &fault_table(
                    "when = 'fault(1).started'",
                    "power-loss",
                    &format!("follower({partition}, 1)"),
                    "5s..15s",
                )
        },
    },
    // The loss is what the disks have not yet written, so the moments cover one whole cycle of
    // Linux's writeback.
    Incident {
        name: "all-dark",
        title: "all brokers lose power",
        load_s: 45,
        milder: &["rack-dark"],
        faults: |_| once("5s..40s", "power-loss", "brokers", "5s..15s"),
    },
    // No incident counts as milder, because this one loses all that was written, which depends only
    // on the load.
    Incident {
        name: "cluster-lost",
        title: "the whole cluster is lost",
        load_s: 6,
        milder: &[],
        faults: |_| once(CLUSTER_LOST_AT, "disk-replace", "disk(brokers)", "5s..15s"),
    },
    // Only the records on the target count, so it does not matter that the source returns after the
    // failover.
    Incident {
        name: MIRRORED,
        title: "the whole cluster is lost, but it has a mirror",
        load_s: 6,
        milder: &[],
        faults: |_| {
            once(CLUSTER_LOST_AT, "power-loss", &format!("cluster({SOURCE})"), "5s..15s")
                + "\n[[fault]]\nat = '6s'\ndo = 'failover'\n"
        },
    },
];

const CLUSTER_LOST_AT: &str = "4s..5s";
/// The incident that needs a second cluster. It comes last, because not every load can be simulated
/// with a mirror.
pub const MIRRORED: &str = "mirror-failover";
/// The name of the user's cluster in that incident.
pub const SOURCE: &str = "source";
/// The latency between the two sites, in each direction. It is about that between the coasts of a
/// continent.
pub const MIRROR_LATENCY: &str = "40ms";

fn once(at: &str, action: &str, target: &str, lasts: &str) -> String {
    fault_table(&format!("at = \"{at}\""), action, target, lasts)
}

fn leader_loses_power(at: &str, partition: &str) -> String {
    once(at, "power-loss", &format!("leader({partition})"), "5s..15s")
}

/// One follower is stopped for maintenance, and the network cuts off another.
fn two_away(partition: &str) -> String {
    let stopped =
        once("0s..1s", "controlled-shutdown", &format!("follower({partition}, 1)"), "25s..30s");
    stopped + &once("1s..2s", "isolate", &format!("follower({partition}, 2)"), "25s..30s")
}
