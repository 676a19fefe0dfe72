//! Estimates the memory of a run before it starts.
//!
//! The constants are rounded from the peaks of runs that grow in one dimension each. The estimate
//! decides whether a run starts, a warning and the number of parallel trials, but never a result.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use anyhow::ensure;
use faultline_scenario::{Scenario, Variant};

use super::inform;

const RUN_BYTES: f64 = 80e6;
const PROCESS_BYTES: f64 = 500e3;
const REPLICA_BYTES: f64 = 20e3;
/// The cost of a record in the history, the timeline and the checks.
const RECORD_BYTES: f64 = 650.0;
/// The further cost of a record if the scenario has consumers.
const READ_BYTES: f64 = 700.0;
/// A simulated disk does not store the padding of a value, so one copy takes only this much.
const COPY_BYTES: f64 = 40.0;
/// The events and the frames of a record, until a run has too many to keep them.
const EARLY_RECORD_BYTES: f64 = 2_500.0;
const EARLY_RECORDS: f64 = 100_000.0;
/// The copies of the value that a producer is just sending.
const VALUE_COPIES: f64 = 3.0;
/// The estimate is rough, so only a run that exceeds the machine by this factor is refused.
const REFUSED_FROM: f64 = 3.0;

/// The peak of one run, in bytes, by what it grows with.
#[derive(Default)]
struct Estimate {
    machines: f64,
    replicas: f64,
    records: f64,
    values: f64,
}

/// Fails for a run that needs several times the memory of this machine.
pub(crate) fn ensure_possible(scenario: &Scenario, variant: &Variant) -> anyhow::Result<()> {
    let Some(machine) = *MACHINE_BYTES else { return Ok(()) };
    let run = estimate(scenario, variant);
    ensure!(run.bytes() < REFUSED_FROM * machine, shortage(&scenario.name, &run, 1, machine));
    Ok(())
}

/// Warns if `jobs` runs of the largest of these variants may not fit into this machine.
pub fn warn<'a>(variants: impl IntoIterator<Item = (&'a Scenario, usize)>, jobs: usize) {
    let Some(machine) = *MACHINE_BYTES else { return };
    let estimates = variants
        .into_iter()
        .map(|(scenario, variant)| (scenario, estimate(scenario, &scenario.variants[variant])));
    let Some((scenario, run)) = estimates.max_by(|a, b| a.1.bytes().total_cmp(&b.1.bytes())) else {
        return;
    };

    if run.bytes() * jobs as f64 > machine {
        inform(&format!("warning: {}", shortage(&scenario.name, &run, jobs, machine)));
    }
}

/// Lowers `jobs` until so many runs of a scenario fit into this machine.
pub(crate) fn fitting_jobs(scenario: &Scenario, jobs: usize) -> usize {
    let Some(machine) = *MACHINE_BYTES else { return jobs };
    let run = scenario
        .variants
        .iter()
        .map(|variant| estimate(scenario, variant).bytes())
        .fold(RUN_BYTES, f64::max);
    ((machine / run) as usize).clamp(1, jobs)
}

/// Says what to do about `jobs` runs that do not fit into this machine.
fn shortage(name: &str, run: &Estimate, jobs: usize, machine_bytes: f64) -> String {
    let advice = match (machine_bytes / run.bytes()) as usize {
        0 => format!("Lower {}.", run.costliest_keys()),
        fitting => format!("{jobs} runs at a time may not fit, so use --jobs {fitting}."),
    };
    format!(
        "a run of {name} may need about {:.1} GB of memory, and this machine has {:.1} GB. \
         {advice}",
        run.bytes() / 1e9,
        machine_bytes / 1e9
    )
}

impl Estimate {
    fn bytes(&self) -> f64 {
        RUN_BYTES + self.machines + self.replicas + self.records + self.values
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
    let machines = f64::from(variant.cluster.brokers) + variant.workloads.len() as f64;
    let mut bytes = Estimate { machines: machines * PROCESS_BYTES, ..Estimate::default() };

    let mut copies: f64 = 1.0;
    for topic in &variant.topics {
        let replicas = f64::from(topic.replication_factor);
        bytes.replicas += f64::from(topic.partitions) * replicas * REPLICA_BYTES;
        copies = copies.max(replicas);
    }

    let has_readers = variant.workloads.iter().any(|workload| workload.load().is_none());
    let overhead = if has_readers { RECORD_BYTES + READ_BYTES } else { RECORD_BYTES };
    let mut all_records = 0.0;
    for (_, load, config) in variant.producers() {
        let mut records = load.records as f64;
        if let (Some(duration), Some(rate)) = (scenario.duration, &load.rate)
            && !load.is_past
        {
            records = records.min(duration.as_secs_f64() * rate.records_per_second());
        }
        all_records += records;

        // An outage fills the producer's buffer with whole values.
        let value = load.value_bytes as f64;
        bytes.values += (records * value).min(config.buffer_memory as f64) + VALUE_COPIES * value;
    }

    bytes.records = all_records.min(EARLY_RECORDS) * EARLY_RECORD_BYTES
        + all_records * (overhead + copies * COPY_BYTES);
    bytes
}

static MACHINE_BYTES: LazyLock<Option<f64>> = LazyLock::new(machine_bytes);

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
    fn the_advice_depends_on_how_many_runs_fit() {
        let large = Estimate { records: 3e9, ..Estimate::default() };
        assert!(shortage("a", &large, 3, 8e9).ends_with("use --jobs 2."));

        let too_large = Estimate { replicas: 6e9, ..large };
        assert!(shortage("a", &too_large, 1, 8e9).ends_with("Lower `partitions`."));
    }
}
