//! The errors of wall clocks so far, which make things look older than they are.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_log::TimestampType;
use faultline_scenario::{ClockAction, Variant, Workload, topology};
use faultline_world::Time;

/// A frozen clock loses a million parts per million.
const MILLION: i64 = 1_000_000;

#[derive(Default)]
pub(crate) struct Clocks {
    errors: BTreeMap<String, Vec<ClockError>>,
    /// The machines whose clocks give records their timestamps.
    stampers: Vec<String>,
    /// The most that a producer dates its records back.
    backdated: Duration,
}

/// A step and a drift. Both are negative for a clock that is behind.
struct ClockError {
    since: Time,
    step_ns: i64,
    drift_ppm: i64,
}

impl Clocks {
    pub fn of(variant: &Variant) -> Clocks {
        let mut clocks = Clocks::default();
        for (machine, model) in topology::machines(variant) {
            let error =
                ClockError { since: Time::ZERO, step_ns: model.clock_offset_ns, drift_ppm: model.clock_drift_ppm };
            clocks.errors.insert(machine, vec![error]);
        }
        for workload in &variant.workloads {
            clocks.stampers.push(workload.name().clone());
            if let Workload::Produce { load, .. } = workload {
                let backdated = Duration::from_millis(load.timestamp_offset_ms.min(0).unsigned_abs());
                clocks.backdated = clocks.backdated.max(backdated);
            }
        }
        let mut configs = variant.topics.iter().map(|topic| topic.loosest_config(variant));
        if configs.any(|config| config.log.message_timestamp_type == TimestampType::LogAppendTime) {
            clocks.stampers = clocks.errors.keys().cloned().collect();
        }
        clocks
    }

    pub fn disturb(&mut self, since: Time, action: &ClockAction, machine: &str) {
        let (step_ns, drift_ppm) = match *action {
            ClockAction::Step { by_ns } | ClockAction::Strobe { by_ns, .. } => (by_ns, 0),
            ClockAction::Drift { drift_ppm } => (0, drift_ppm),
            ClockAction::Freeze => (0, -MILLION),
        };
        self.errors.entry(machine.to_owned()).or_default().push(ClockError { since, step_ns, drift_ppm });
    }

    /// How much older a record can look to a broker, whose clock may be ahead of the one that stamped the record.
    pub fn extra_age(&self, broker: &str, now: Time) -> Duration {
        let behind = self.stampers.iter().map(|machine| self.error(machine, -1, now)).max().unwrap_or_default();
        self.error(broker, 1, now) + behind + self.backdated
    }

    /// The most by which any two readings of wall clocks can overstate the time between them.
    pub fn spread(&self, now: Time) -> Duration {
        let most = |sign| self.errors.keys().map(|machine| self.error(machine, sign, now)).max().unwrap_or_default();
        most(1) + most(-1)
    }

    /// The sum of a machine's errors in one direction.
    fn error(&self, machine: &str, sign: i64, now: Time) -> Duration {
        let parts = self.errors.get(machine).into_iter().flatten().flat_map(|error| {
            let elapsed_ms = i64::try_from(now.since(error.since).as_millis()).unwrap_or(i64::MAX);
            [error.step_ns, elapsed_ms.saturating_add(1).saturating_mul(error.drift_ppm)]
        });
        parts.filter(|ns| ns.signum() == sign).map(|ns| Duration::from_nanos(ns.unsigned_abs())).sum()
    }
}
