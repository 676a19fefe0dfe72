//! The errors of wall clocks, which make things look older than they are.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use faultline_protocol::BrokerId;
use faultline_scenario::{ClockAction, Variant, topology};
use faultline_trace::{broker_of, machine_of};
use faultline_world::Time;

/// A frozen clock loses a million parts per million.
const MILLION: i64 = 1_000_000;

/// A coordinator reports a decision a little after it has read its clock, because it waits for a
/// commit.
const READING_AGE_MAX: Duration = Duration::from_secs(10);

/// The errors of each machine's clock.
#[derive(Default)]
pub(crate) struct Clocks(BTreeMap<String, Vec<ClockError>>);

/// A step and a drift, which are negative for a clock that is behind. The end of a fault takes a
/// step back, but leaves what a drift has added up.
struct ClockError {
    fault: Option<usize>,
    since: Time,
    until: Option<Time>,
    step_ns: i64,
    drift_ppm: i64,
}

impl Clocks {
    pub fn of(variant: &Variant) -> Clocks {
        let errors = topology::machines(variant).into_iter().map(|(machine, model)| {
            let (step_ns, drift_ppm) = (model.clock_offset_ns, model.clock_drift_ppm);
            (
                machine,
                vec![ClockError {
                    fault: None,
                    since: Time::ZERO,
                    until: None,
                    step_ns,
                    drift_ppm,
                }],
            )
        });
        Clocks(errors.collect())
    }

    pub fn disturb(&mut self, fault: usize, since: Time, action: &ClockAction, machine: &str) {
        let (step_ns, drift_ppm) = match *action {
            ClockAction::Step { by_ns } | ClockAction::Strobe { by_ns, .. } => (by_ns, 0),
            ClockAction::Drift { drift_ppm } => (0, drift_ppm),
            ClockAction::Freeze => (0, -MILLION),
        };
        let error = ClockError { fault: Some(fault), since, until: None, step_ns, drift_ppm };
        self.0.entry(machine.to_owned()).or_default().push(error);
    }

    /// A step without a duration ends as it begins, and stays.
    pub fn end(&mut self, fault: usize, now: Time) {
        for error in self
            .0
            .values_mut()
            .flatten()
            .filter(|error| error.fault == Some(fault) && error.since < now)
        {
            error.until.get_or_insert(now);
        }
    }

    /// Healing also takes back the steps that had no duration.
    pub fn heal(&mut self, now: Time) {
        for error in self.0.values_mut().flatten().filter(|error| error.fault.is_some()) {
            error.until.get_or_insert(now);
        }
    }

    /// The most by which a broker's clock is ahead. Retention and the cleaner read it as they
    /// decide.
    pub fn ahead(&self, broker: BrokerId, now: Time) -> Duration {
        self.error(&machine_of(broker), 1, now..=now)
    }

    /// The most by which a machine's clock was behind within a period.
    pub fn behind(&self, machine: &str, period: RangeInclusive<Time>) -> Duration {
        self.error(machine, -1, period)
    }

    /// The most by which two readings of brokers' clocks since `from` can overstate the time
    /// between them.
    pub fn spread(&self, from: Time, now: Time) -> Duration {
        let from = Time::ZERO + from.since(Time::ZERO + READING_AGE_MAX);
        let brokers = || self.0.keys().filter(|machine| broker_of(machine).is_some());
        let most = |sign| {
            brokers().map(|broker| self.error(broker, sign, from..=now)).max().unwrap_or_default()
        };
        most(1) + most(-1)
    }

    /// The sum of a machine's errors in one direction that were in force within a period.
    fn error(&self, machine: &str, sign: i64, period: RangeInclusive<Time>) -> Duration {
        let (from, to) = period.into_inner();
        let parts =
            self.0.get(machine).into_iter().flatten().filter(|error| error.since <= to).flat_map(
                |error| {
                    let is_stepped = error.until.is_none_or(|until| from <= until);
                    let drifted = error.until.map_or(to, |until| until.min(to)).since(error.since);
                    let drifted_ms =
                        i64::try_from(drifted.as_millis()).unwrap_or(i64::MAX).saturating_add(1);
                    [
                        if is_stepped { error.step_ns } else { 0 },
                        drifted_ms.saturating_mul(error.drift_ppm),
                    ]
                },
            );
        parts
            .filter(|ns| ns.signum() == sign)
            .map(|ns| Duration::from_nanos(ns.unsigned_abs()))
            .sum()
    }
}
