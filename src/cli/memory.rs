//! Estimates the memory of a run before it starts.
//!
//! The constants are rounded from the peaks of runs that grow in one dimension each. The estimate
//! decides only a warning and the number of parallel trials, and never a result.

use std::fs;
use std::path::Path;
use std::process::Command;

use faultline_scenario::{Scenario, Variant};

use super::inform;

const RUN_BYTES: f64 = 80e6;
const MACHINE_BYTES: f64 = 500e3;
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

/// Warns if `jobs` runs of the largest of these variants may not fit into this machine.
pub fn warn<'a>(variants: impl IntoIterator<Item = (&'a Scenario, usize)>, jobs: usize) {
    let Some(machine) = machine_bytes() else { return };
    let estimates = variants
        .into_iter()
        .map(|(scenario, variant)| (scenario, estimate(scenario, &scenario.variants[variant])));
    let Some((scenario, run)) = estimates.max_by(|a, b| a.1.total_cmp(&b.1)) else { return };

    if let Some(warning) = warning(&scenario.name, run, jobs, machine) {
        inform(&warning);
    }
}

/// Lowers `jobs` until so many runs of a scenario fit into this machine.
pub(crate) fn fitting_jobs(scenario: &Scenario, jobs: usize) -> usize {
    let Some(machine) = machine_bytes() else { return jobs };
    let run = scenario
        .variants
        .iter()
        .map(|variant| estimate(scenario, variant))
        .fold(RUN_BYTES, f64::max);
    ((machine / run) as usize).clamp(1, jobs)
}

fn warning(name: &str, run_bytes: f64, jobs: usize, machine_bytes: f64) -> Option<String> {
    let advice = match (machine_bytes / run_bytes) as usize {
        fitting if fitting >= jobs => return None,
        0 => "Use fewer records, or fewer partitions.".to_owned(),
        fitting => format!("{jobs} runs at a time may not fit, so use --jobs {fitting}."),
    };
    Some(format!(
        "warning: a run of {name} may need about {:.1} GB of memory, and this machine has \
         {:.1} GB. {advice}",
        run_bytes / 1e9,
        machine_bytes / 1e9
    ))
}

/// The peak of one run, in bytes. It assumes that retention deletes nothing.
fn estimate(scenario: &Scenario, variant: &Variant) -> f64 {
    let machines = f64::from(variant.cluster.brokers) + variant.workloads.len() as f64;
    let mut bytes = RUN_BYTES + machines * MACHINE_BYTES;

    let mut copies: f64 = 1.0;
    for topic in &variant.topics {
        let replicas = f64::from(topic.replication_factor);
        bytes += f64::from(topic.partitions) * replicas * REPLICA_BYTES;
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
        bytes += (records * load.value_bytes as f64).min(config.buffer_memory as f64);
    }

    bytes += all_records.min(EARLY_RECORDS) * EARLY_RECORD_BYTES;
    bytes + all_records * (overhead + copies * COPY_BYTES)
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
    fn the_advice_depends_on_how_many_runs_fit() {
        assert_eq!(warning("a", 3e9, 2, 8e9), None);
        assert!(warning("a", 3e9, 3, 8e9).unwrap().ends_with("use --jobs 2."));
        assert!(warning("a", 9e9, 1, 8e9).unwrap().ends_with("fewer partitions."));
    }
}
