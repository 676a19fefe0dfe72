//! Estimates the memory of a run before it starts.
//!
//! The constants are rounded from the peaks of runs that grow in one dimension each. The estimate
//! decides whether a run starts, a warning and the number of parallel trials, but never a result.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::ensure;
use faultline_config::ProducerConfig;
use faultline_runner::pool::cores;
use faultline_scenario::{ProduceLoad, Scenario, Variant};
use rustix::process::{Resource, getrlimit};

use super::inform;

const RUN_BYTES: f64 = 80e6;
const PROCESS_BYTES: f64 = 500e3;
const REPLICA_BYTES: f64 = 20e3;
/// The cost of a record in the history, the timeline and the checks.
const RECORD_BYTES: f64 = 650.0;
/// The further cost of a record for each group that reads it, or consumer without a group.
const READ_BYTES: f64 = 700.0;
/// A simulated disk does not store the padding of a value, so one copy takes only this much.
const COPY_BYTES: f64 = 40.0;
/// The further cost of each copy of a batch. At a low rate, every record has a batch of its own.
const BATCH_COPY_BYTES: f64 = 450.0;
/// The events and the frames of a record and of a batch, until a run has too many to keep them.
const EARLY_RECORD_BYTES: f64 = 600.0;
const EARLY_BATCH_BYTES: f64 = 2_300.0;
const EARLY_COUNT: f64 = 100_000.0;
/// The copies of the value that a producer is just sending.
const VALUE_COPIES: f64 = 3.0;
/// Parallel runs leave the rest of a machine's memory to its other programs, and to the errors of
/// the estimate.
const USABLE_SHARE: f64 = 0.75;
/// The estimate is rough, so only a run that exceeds the machine by this factor is refused.
const REFUSED_FROM: f64 = 1.5;
/// `ulimit -v` also counts address space that holds no memory: the program's code, what each thread
/// reserves, and the unused part of growing tables.
const RESERVED_ADDRESSES: f64 = 400e6;
const ADDRESSES_PER_BYTE: f64 = 1.5;

/// The memory that all runs of this process have together.
#[derive(Clone, Copy)]
struct Available {
    bytes: f64,
    /// It comes before the number in a sentence.
    source: &'static str,
}

/// The peak of one run, in bytes, by what it grows with.
#[derive(Default)]
struct Estimate {
    machines: f64,
    replicas: f64,
    records: f64,
    values: f64,
}

/// Fails for a run that clearly needs more memory than there is.
pub(crate) fn ensure_possible(scenario: &Scenario, variant: &Variant) -> anyhow::Result<()> {
    let Some(available) = *AVAILABLE else { return Ok(()) };
    let run = estimate(scenario, variant);
    ensure!(run.may_start_with(available.bytes), shortage(&scenario.name, &run, available));
    Ok(())
}

/// The number of parallel runs: one per core or the `wanted` number, but no more than fit into this
/// machine together. It warns if even one run of the largest of these variants may not fit.
pub fn fitting_jobs<'a>(
    variants: impl IntoIterator<Item = (&'a Scenario, usize)>,
    wanted: Option<u16>,
) -> u16 {
    let jobs = wanted.unwrap_or_else(|| u16::try_from(cores()).unwrap_or(u16::MAX));
    let Some(available) = *AVAILABLE else { return jobs };
    let estimates = variants
        .into_iter()
        .map(|(scenario, variant)| (scenario, estimate(scenario, &scenario.variants[variant])));
    let Some((scenario, run)) = estimates.max_by(|a, b| a.1.bytes().total_cmp(&b.1.bytes())) else {
        return jobs;
    };

    let fitting = run.fitting_into(available.bytes).min(jobs);
    if run.bytes() > available.bytes {
        inform(&format!("warning: {}", shortage(&scenario.name, &run, available)));
    } else if fitting < jobs && wanted.is_some() {
        inform(&format!("note: only {fitting} of {jobs} runs at a time fit into the memory"));
    }
    fitting
}

/// Says what to do about a run that does not fit into this machine.
fn shortage(name: &str, run: &Estimate, available: Available) -> String {
    format!(
        "a run of {name} may need about {:.1} GB of memory, and {} {:.1} GB. Lower {}.",
        run.bytes() / 1e9,
        available.source,
        available.bytes / 1e9,
        run.costliest_keys()
    )
}

impl Estimate {
    fn bytes(&self) -> f64 {
        RUN_BYTES + self.machines + self.replicas + self.records + self.values
    }

    fn may_start_with(&self, available_bytes: f64) -> bool {
        self.bytes() < REFUSED_FROM * available_bytes
    }

    /// The number of such runs that a machine can have at a time. It is at least one.
    fn fitting_into(&self, machine_bytes: f64) -> u16 {
        ((machine_bytes * USABLE_SHARE / self.bytes()) as u16).max(1)
    }

    /// The keys of a scenario that decide the largest part.
    fn costliest_keys(&self) -> &'static str {
        let parts = [
            (self.machines, "`clients` or `brokers`"),
            (self.replicas, "`partitions`"),
            (self.records, "`records`, or else `rate` or `duration`"),
            (self.values, "`value-bytes` or `buffer.memory`"),
        ];
        let (_, keys) = parts.into_iter().max_by(|a, b| a.0.total_cmp(&b.0)).expect("it has parts");
        keys
    }
}

/// It assumes that retention deletes nothing.
fn estimate(scenario: &Scenario, variant: &Variant) -> Estimate {
    let brokers = f64::from(variant.cluster.brokers);
    let machines = brokers + variant.workloads.len() as f64;
    let mut bytes = Estimate { machines: machines * PROCESS_BYTES, ..Estimate::default() };

    let mut copies: f64 = 1.0;
    for topic in &variant.topics {
        let replicas = f64::from(topic.replication_factor);
        bytes.replicas += f64::from(topic.partitions) * replicas * REPLICA_BYTES;
        copies = copies.max(replicas);
    }

    if variant.workloads.iter().any(|client| client.membership().is_some()) {
        let groups = &variant.cluster.config.groups;
        let replicas = f64::from(groups.offsets_topic_replication_factor).min(brokers);
        bytes.replicas += f64::from(groups.offsets_topic_num_partitions) * replicas * REPLICA_BYTES;
    }

    let mut all_records = 0.0;
    let mut all_batches = 0.0;
    let mut all_reads = 0.0;
    for (topic, load, config) in variant.producers() {
        let mut records = load.records as f64;
        if let (Some(duration), Some(rate)) = (scenario.duration, &load.rate)
            && !load.is_past
        {
            records = records.min(duration.as_secs_f64() * rate.records_per_second());
        }

        let (writes, reads) = writes_and_reads(variant, topic);
        all_records += records * writes as f64;
        all_batches += records * writes as f64 / records_per_batch(variant, topic, load, config);
        all_reads += records * reads as f64;

        // An outage fills the producer's buffer with whole values.
        let value = load.value_bytes as f64;
        bytes.values += (records * value).min(config.buffer_memory as f64) + VALUE_COPIES * value;
    }

    bytes.records = all_records.min(EARLY_COUNT) * EARLY_RECORD_BYTES
        + all_batches.min(EARLY_COUNT) * EARLY_BATCH_BYTES
        + all_records * (RECORD_BYTES + copies * COPY_BYTES)
        + all_batches * copies * BATCH_COPY_BYTES
        + all_reads * READ_BYTES;
    bytes
}

/// A batch has the records that arrive while it lingers, as far as they fit.
fn records_per_batch(
    variant: &Variant,
    topic: &str,
    load: &ProduceLoad,
    config: &ProducerConfig,
) -> f64 {
    let fitting = config.batch_size as f64 / load.value_bytes as f64;
    let Some(rate) = load.rate else { return fitting.max(1.0) };

    // Records without a key stick to one partition until its batch is sent.
    let partitions =
        variant.topics.iter().find(|it| it.name == topic).map_or(1, |it| it.partitions);
    let open_batches = load.keys.map_or(1.0, |keys| (keys as f64).min(partitions.into()));

    // Even without `linger.ms`, records gather while earlier requests are in flight.
    let wait = config.linger.max(Duration::from_millis(1));
    let arriving = rate.records_per_second() * wait.as_secs_f64() / open_batches;
    arriving.min(fitting).max(1.0)
}

/// How often one record of a topic is written and read. Each stage writes it once more.
fn writes_and_reads(variant: &Variant, topic: &str) -> (usize, usize) {
    let mut topics = vec![topic];
    let mut readers = BTreeSet::new();

    let mut next = 0;
    while let Some(&topic) = topics.get(next) {
        next += 1;
        let clients = variant.workloads.iter().filter(|client| client.has_topic(topic));
        for reader in clients.filter(|client| client.load().is_none()) {
            let name = reader.membership().map_or(&reader.name, |membership| &membership.group);
            let is_new = readers.insert((topic, name));
            if is_new && let Some(output) = reader.output() {
                topics.push(&output.topic);
            }
        }
    }
    (topics.len(), readers.len())
}

static AVAILABLE: LazyLock<Option<Available>> = LazyLock::new(available);

fn available() -> Option<Available> {
    let of_machine = machine_bytes().map(|bytes| Available { bytes, source: "this machine has" });
    let of_process = getrlimit(Resource::As).current.map(|addresses| Available {
        bytes: (addresses as f64 - RESERVED_ADDRESSES).max(0.0) / ADDRESSES_PER_BYTE,
        source: "`ulimit -v` leaves it",
    });
    of_machine.into_iter().chain(of_process).min_by(|a, b| a.bytes.total_cmp(&b.bytes))
}

/// The memory of this machine, or the lower limit of its container.
fn machine_bytes() -> Option<f64> {
    if cfg!(target_os = "macos") {
        let output = Command::new("sysctl").args(["-n", "hw.memsize"]).output().ok()?;
        return String::from_utf8(output.stdout).ok()?.trim().parse().ok();
    }

    let info = fs::read_to_string("/proc/meminfo").ok()?;
    let total = info.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: f64 = total.split_whitespace().next()?.parse().ok()?;

    let limits = ["memory.max", "memory/memory.limit_in_bytes"].into_iter().filter_map(|file| {
        fs::read_to_string(Path::new("/sys/fs/cgroup").join(file)).ok()?.trim().parse().ok()
    });
    Some(limits.fold(kibibytes * 1024.0, f64::min))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_as_many_runs_fit_as_leave_some_memory() {
        let large = Estimate { records: 2.9e9, ..Estimate::default() };
        assert_eq!([16e9, 8e9, 7e9, 1e9].map(|machine| large.fitting_into(machine)), [4, 2, 1, 1]);

        let too_large = Estimate { replicas: 6e9, ..large };
        let available = Available { bytes: 8e9, source: "this machine has" };
        assert!(shortage("a", &too_large, available).ends_with("Lower `partitions`."));
    }

    #[test]
    fn every_shipped_scenario_fits_into_8_gb() {
        for shipped in crate::SHIPPED.scenarios {
            let scenario = faultline_scenario::parse(shipped.name, "", shipped.text).unwrap();
            for variant in &scenario.variants {
                let bytes = estimate(&scenario, variant).bytes();
                assert!(bytes < 8e9 * USABLE_SHARE, "{}: {bytes}", shipped.name);
            }
        }
    }

    #[test]
    fn a_stage_writes_each_record_again_and_each_group_reads_it() {
        let text = "# A pipeline.
            topic = [
              { name = 'in', replication-factor = 1 },
              { name = 'out', replication-factor = 1 },
            ]
            workload = [
              { kind = 'produce', topic = 'in', records = 5 },
              { kind = 'consume', topic = 'in', group = 'stage', clients = 2, output = 'out', \
                commit = 'after' },
              { kind = 'consume', topic = 'in', group = 'audit' },
              { kind = 'consume', topic = 'out' },
            ]";
        let scenario = faultline_scenario::parse("", "", text).unwrap();
        assert_eq!(writes_and_reads(&scenario.variants[0], "in"), (2, 3));
    }
}
