//! Writes the files that the features read. The same seed and size give the same files.

use std::fs;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use faultline_fuzz::generate::service::{Service, Settings, services};
use faultline_trace::history::{self, HistoryConfig};
use proptest::strategy::{Strategy, ValueTree as _};
use proptest::test_runner::{Config, RngSeed, TestRunner};

use crate::bench::checkers::healthy_history;

/// A file or a folder, and how to write it.
pub struct Input {
    pub name: &'static str,
    pub write: fn(&Path, Draw) -> io::Result<()>,
}

#[derive(Clone, Copy)]
pub struct Draw {
    pub seed: u64,
    pub size: u64,
}

/// A service that passes. The size multiplies its load.
pub const SERVICE: Input =
    Input { name: "service.toml", write: |file, draw| fs::write(file, service(draw).text()) };

/// The same service with twice the partitions.
pub const CHANGED: Input = Input {
    name: "changed.toml",
    write: |file, draw| {
        let mut changed = service(draw);
        changed.multiply(&["partitions"], 2);
        fs::write(file, changed.text())
    },
};

/// The same service with a fault and a limit that make it fail.
pub const FAILING: Input =
    Input { name: "failing.toml", write: |file, draw| fs::write(file, failing(draw)) };

/// Like [`FAILING`], for a command whose size is not the load.
pub const FAILING_AS_DRAWN: Input = Input {
    name: "failing.toml",
    write: |file, draw| fs::write(file, failing(Draw { size: 1, ..draw })),
};

/// A folder of different services with safe settings.
pub const SERVICES: Input = Input { name: "services", write: write_services };

pub const MEMBERS: Input =
    Input { name: "members.toml", write: |file, draw| fs::write(file, base(draw.size)) };

pub const FAULTS: Input =
    Input { name: "faults.toml", write: |file, draw| fs::write(file, many_faults(draw.size)) };

pub const HISTORY: Input = Input { name: "history.jsonl", write: write_history };

/// The output of `kafka-topics --describe`.
pub const TOPICS: Input =
    Input { name: "topics.txt", write: |file, draw| fs::write(file, topics(draw.size)) };

/// A runner that draws the same values for the same seed.
pub fn runner(seed: u64) -> TestRunner {
    TestRunner::new(Config { rng_seed: RngSeed::Fixed(seed), ..Config::default() })
}

/// It has the settings that Kafka advises and one fault that they tolerate, so it loses nothing.
fn service(Draw { seed, size }: Draw) -> Service {
    let small = services(Settings::Textbook).prop_filter("it is too large", is_small);
    let mut service = small.new_tree(&mut runner(seed)).expect("a third are small").current();
    service.multiply(&["rate", "records"], size);
    service.tolerate = "racks = 1".to_owned();
    service.expect = r#""*" = { lost = 0 }"#.to_owned();
    service
}

/// Leaves out the larger services, so that the benchmark keeps to its time with any seed.
fn is_small(service: &Service) -> bool {
    let text = service.text();
    text.contains("\nbrokers = 3\n") && text.matches("[[workload]]").count() <= 3
}

/// Each partition has a replica in the zone, so writes wait until its brokers are fenced after 9 s.
fn failing(draw: Draw) -> String {
    let mut service = service(draw);
    service.faults.clear();
    service.expect = r#""*" = { lost = 0, write-outage = "< 5s" }"#.to_owned();

    // No setting helps a client that fails with its zone, so the experiments would have no work.
    let text = service.text();
    let lines = Vec::from_iter(text.lines().filter(|line| !line.starts_with("rack = ")));
    lines.join("\n") + "\n" + &fault(10_000_000, "power-loss", "rack(a)", "40s")
}

fn write_services(folder: &Path, Draw { seed, size }: Draw) -> io::Result<()> {
    fs::create_dir(folder)?;
    for seed in seed..seed + size {
        let text = service(Draw { seed, size: 1 }).text();
        fs::write(folder.join(format!("service-{seed}.toml")), text)?;
    }
    Ok(())
}

/// A small cluster with one crash, so that the cost of what is added to it stands out.
fn base(members: u64) -> String {
    let setup = format!(
        r#"# A group survives one crash.
duration = "20s"
cluster = {{ brokers = 3 }}
topic = [{{ name = "orders", partitions = 3, replication-factor = 3 }}]
workload = [
    {{ kind = "produce", topic = "orders", rate = 50, acks = "all" }},
    {{ kind = "consume", topic = "orders", group = "billing", clients = {members} }},
]
expect."*" = {{ lost = 0 }}
"#
    );
    setup + &fault(15_000_000, "crash", "broker(1)", "2s")
}

/// The base, with short pauses of the brokers in turn before its crash.
fn many_faults(faults: u64) -> String {
    let mut text = base(2);
    for nth in 1..faults {
        let at_us = 2_000_000 + nth * 10_000_000 / faults;
        text += &fault(at_us, "pause", &format!("broker({})", 1 + nth % 3), "1ms");
    }
    text
}

fn fault(at_us: u64, action: &str, target: &str, length: &str) -> String {
    format!("[[fault]]\nat = '{at_us}us'\ndo = '{action}'\ntarget = '{target}'\nfor = '{length}'\n")
}

fn write_history(file: &Path, draw: Draw) -> io::Result<()> {
    let mut out = BufWriter::new(fs::File::create(file)?);
    history::write(&mut out, &HistoryConfig::default(), healthy_history(draw.size))?;
    out.flush()
}

/// Topics with six partitions on nine brokers. Their replicas and their minimum vary, but they form
/// few classes, and the cost of an assessment should follow those.
fn topics(count: u64) -> String {
    let mut text = String::new();
    for nth in 0..count {
        let factor = 1 + nth % 3;
        let minimum = 1 + nth % 2;
        text += &format!(
            "Topic: topic-{nth}\tPartitionCount: 6\tReplicationFactor: {factor}\t\
             Configs: min.insync.replicas={minimum}\n"
        );

        let step = 1 + nth % 7 / 3;
        for partition in 0..6 {
            let broker = |replica: u64| 1 + (nth / 6 + partition + replica * step) % 9;
            let leader = broker(0);
            let replicas = Vec::from_iter((0..factor).map(|it| broker(it).to_string())).join(",");
            text += &format!(
                "\tTopic: topic-{nth}\tPartition: {partition}\tLeader: {leader}\t\
                 Replicas: {replicas}\tIsr: {replicas}\n"
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use faultline_scenario::{Variant, parse};

    use super::*;

    fn variant(text: &str) -> Variant {
        let scenario = parse("bench", "", text);
        scenario.unwrap_or_else(|error| panic!("{}", error.render(false, 100))).variants.remove(0)
    }

    fn rates(text: &str) -> Vec<u64> {
        let rates = text.lines().filter_map(|line| line.strip_prefix("rate = "));
        rates.map(|rate| rate.parse().unwrap()).collect()
    }

    #[test]
    fn a_large_service_is_valid_and_has_ten_times_the_load() {
        for seed in 0..20 {
            let [small, large] = [20, 200].map(|size| failing(Draw { seed, size }));
            assert_eq!(variant(&large).faults.len(), 1);

            let tenfold = Vec::from_iter(rates(&small).into_iter().map(|rate| 10 * rate));
            assert!(!tenfold.is_empty());
            assert_eq!(rates(&large), tenfold);
        }
    }

    #[test]
    fn the_seed_decides_the_service() {
        let text = |seed| service(Draw { seed, size: 1 }).text();
        assert_eq!(text(1), text(1));
        assert_ne!(text(1), text(2));
    }

    #[test]
    fn the_size_counts_members_faults_and_topics() {
        assert_eq!(variant(&base(100)).workloads.len(), 1 + 100);
        assert_eq!(variant(&many_faults(100)).faults.len(), 100);
        assert_eq!(topics(100).matches("PartitionCount").count(), 100);
    }
}
