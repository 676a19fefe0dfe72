//! How much older than it is a record can look to a broker, because some wall clock is wrong.

use std::collections::BTreeMap;

use faultline_log::TimestampType;
use faultline_scenario::{Action, ClockAction, Variant, Workload, topology};
use faultline_trace::{TraceEvent, TraceKind};
use faultline_world::Time;

#[derive(Default)]
pub(super) struct Clocks {
    /// By machine: from when on its clock may be ahead by so many nanoseconds more, or behind if that is negative.
    errors: BTreeMap<String, Vec<(Time, i64)>>,
    /// The machines whose clocks give records their timestamps.
    stampers: Vec<String>,
    /// The most that a producer dates its records back, in nanoseconds.
    backdated: u64,
}

impl Clocks {
    pub fn of(variant: &Variant, trace: &[TraceEvent]) -> Clocks {
        let run = trace.last().map_or(0, |last| i64::try_from(last.at.as_nanos()).unwrap_or(i64::MAX));
        let gained = |drift_ppm: i64| (run / 1_000_000 + 1).saturating_mul(drift_ppm);
        let mut clocks = Clocks::default();
        for (machine, model) in topology::machines(variant) {
            let errors = [model.clock_offset_ns, gained(model.clock_drift_ppm)].map(|ns| (Time::ZERO, ns));
            clocks.errors.insert(machine, errors.to_vec());
        }
        for event in trace {
            let TraceKind::FaultStarted { index, targets } = &event.what else { continue };
            let Some(Action::Clock(action)) = variant.faults.get(*index).map(|fault| &fault.action) else { continue };
            let ns = match *action {
                ClockAction::Step { by_ns } | ClockAction::Strobe { by_ns, .. } => by_ns,
                ClockAction::Drift { drift_ppm } => gained(drift_ppm),
                ClockAction::Freeze => -run,
            };
            targets.iter().for_each(|machine| clocks.errors.entry(machine.clone()).or_default().push((event.at, ns)));
        }
        for workload in &variant.workloads {
            clocks.stampers.push(workload.name().clone());
            if let Workload::Produce { load, .. } = workload {
                clocks.backdated = clocks.backdated.max(load.timestamp_offset_ms.min(0).unsigned_abs() * 1_000_000);
            }
        }
        let mut configs = variant.topics.iter().map(|topic| topic.loosest_config(variant));
        if configs.any(|config| config.log.message_timestamp_type == TimestampType::LogAppendTime) {
            clocks.stampers = clocks.errors.keys().cloned().collect();
        }
        clocks
    }

    /// In nanoseconds: the broker's own clock may be ahead, and the clock that stamped the record behind.
    pub fn extra_age(&self, broker: &str, at: Time) -> u64 {
        let error = |machine: &str, sign: i64| {
            let errors = self.errors.get(machine).into_iter().flatten();
            let errors = errors.filter(|(from, ns)| *from <= at && ns.signum() == sign);
            errors.fold(0_u64, |sum, (_, ns)| sum.saturating_add(ns.unsigned_abs()))
        };
        let behind = self.stampers.iter().map(|machine| error(machine, -1)).max().unwrap_or(0);
        error(broker, 1).saturating_add(behind).saturating_add(self.backdated)
    }
}
