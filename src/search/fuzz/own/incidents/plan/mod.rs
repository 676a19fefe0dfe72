//! Turns each incident into faults for the racks, leaders, coordinators and clients of one variant,
//! within its `[tolerate]`.

mod clients;
mod placement;
mod schedule;
mod servers;
mod stranded;

use std::time::Duration;

use faultline_runner::nemesis::fits_budget;
use faultline_scenario::{Fault, FaultKind, Target, Timeouts, Variant, Workload};
use itertools::Itertools as _;

pub use self::clients::limits_skips;
use self::schedule::failure;
pub use self::schedule::{Aim, Preparation, Schedule};
use super::focus::Focus;
use super::title::{Incident, Title, Unit};
use crate::lengths::Lengths;
use crate::own::conditions::{Conditions, Setup};

/// The kinds that take a server away, with the one that others notice last at the front.
const SILENT: [FaultKind; 5] = {
    use FaultKind::*;
    [PowerLoss, Isolate, Pause, Crash, Stop]
};

/// The kinds that end a server, with the one that destroys most at the front.
const DESTRUCTIVE: [FaultKind; 3] = [FaultKind::LostDisk, FaultKind::PowerLoss, FaultKind::Crash];

/// The time for which a restarted machine is away, and a lone leader takes writes.
const MOMENT: Duration = Duration::from_secs(5);

/// One run of an incident with its full lengths, and with those that are enough without a
/// standstill.
#[derive(Clone, Debug)]
pub(super) struct Planned {
    pub long: Schedule,
    pub short: Schedule,
}

/// Aims the incidents at one variant.
pub(super) struct Planner<'a> {
    variant: &'a Variant,
    /// There is at least one.
    foci: &'a [Focus],
    has_slow_links: bool,
    timeouts: Timeouts,
    lengths: Lengths,
    /// The time in which nearly every message crosses a link.
    trip: Duration,
    /// Another variant that gets the same faults.
    other: Option<&'a Variant>,
}

impl<'a> Planner<'a> {
    pub fn new(setup: &'a Setup, foci: &'a [Focus]) -> Planner<'a> {
        let variant = &setup.base.variants[0];
        Planner {
            variant,
            foci,
            has_slow_links: setup.conditions == Conditions::SlowLinks,
            timeouts: Timeouts::of(variant),
            lengths: Lengths::of(variant),
            trip: variant.cluster.link.latency.slow(),
            other: None,
        }
    }

    /// Makes each fault long enough for a second variant too.
    pub fn outlasting(self, other: Option<&'a Variant>) -> Planner<'a> {
        let planner = Planner { other, ..self };
        Planner { lengths: planner.longer(Lengths::of), ..planner }
    }

    fn longer(&self, lengths: fn(&Variant) -> Lengths) -> Lengths {
        let [own, other] = [self.variant, self.other.unwrap_or(self.variant)].map(lengths);
        Lengths {
            servers: own.servers.max(other.servers),
            consumers: own.consumers.max(other.consumers),
            producers: own.producers.max(other.producers),
        }
    }

    /// Returns `None` if the variant lacks the subject of the incident, and no run if `[tolerate]`
    /// excludes it. The table itself has the runs without faults, and those with the file's own.
    pub fn plan(&self, incident: Incident) -> Option<(Title, Vec<Planned>)> {
        let (title, long) = self.plan_with_own_lengths(incident)?;

        let mut lengths = self.longer(Lengths::without_standstill);
        match incident {
            _ if self.has_slow_links => {}
            // A frozen member has to miss its next poll, for which the links make no difference.
            Incident::ClientFreeze => {
                let missing_poll = self.longer(Lengths::without_limits).consumers;
                lengths.consumers = lengths.consumers.max(missing_poll);
            }
            // Such a client waits on, although the rest of its service has recovered.
            Incident::StrandedClient => lengths = self.lengths,
            _ => {}
        }
        let (_, short) = Planner { lengths, ..*self }.plan_with_own_lengths(incident)?;

        let both = long.into_iter().zip_eq(short).map(|(long, short)| Planned { long, short });
        Some((title, both.collect()))
    }

    fn plan_with_own_lengths(&self, incident: Incident) -> Option<(Title, Vec<Schedule>)> {
        use Incident::*;

        let silent = self.first_tolerated(&SILENT);
        let worst = self.first_tolerated(&DESTRUCTIVE);
        let Timeouts { recovery, .. } = self.timeouts;
        let whole = self.unit(0);
        let part = self.unit(1);

        let (unit, struck_by, mut schedules) = match incident {
            OwnFaults | NoFault => (whole, None, Vec::new()),
            RollingRestart => (whole, None, vec![self.rolling_restart()]),
            Deployment => (whole, None, self.deployments()),
            SlowBroker => (whole, None, Vec::from_iter(self.slow_broker())),
            LeaderCrash => {
                (whole, None, self.foci.iter().map(|it| self.leader_crash(it)).collect())
            }
            LostResponse => (whole, None, self.lost_responses()),
            Outage => (whole, Some(silent), self.outages(silent, self.lengths.servers)),
            FrozenServers if silent == FaultKind::Pause => return None,
            FrozenServers => (whole, Some(FaultKind::Pause), self.freezes()),
            StrandedClient => {
                let kind = self.first_tolerated(&[FaultKind::Isolate, FaultKind::Pause]);
                (whole, Some(kind), self.strandings(kind))
            }
            LostDisks => {
                let kind = FaultKind::LostDisk;
                (whole, Some(kind), self.outages(kind, recovery))
            }
            Coordinator => (whole, None, self.coordinator_failures(silent, worst)),
            Controller => {
                let leaders = Unit { racks: 0, brokers: usize::from(self.lets_two_fail()) };
                (leaders, Some(silent), vec![self.controller_failure(silent)])
            }
            ClientCrash => (whole, self.kind_of_client_crash(), self.client_crashes()),
            ClientFreeze => (whole, None, self.client_freezes()),
            ClientCut => (whole, None, self.cuts_of_producers()),
            SplitNetwork => (part, None, self.splits(part)),
            CutThenFailure => (part, Some(worst), self.cuts_and_failures(part, worst)),
            ShrunkenIsr => (whole, Some(worst), self.failures_of_shrunken_isrs(worst)),
            AllReplicas => (whole, None, self.power_losses_of_all_replicas()),
        };
        if schedules.is_empty() && !matches!(incident, OwnFaults | NoFault) {
            return None;
        }

        if matches!(incident, ShrunkenIsr | AllReplicas) {
            schedules.retain(|schedule| self.covers_replicas_hit_by(schedule));
        }
        schedules.retain(|it| it.faults.iter().all(|fault| self.admits(incident, it, fault)));
        Some((Title { name: incident, unit, struck_by }, schedules))
    }

    fn admits(&self, incident: Incident, schedule: &Schedule, fault: &Fault) -> bool {
        if incident == Incident::Deployment {
            let members = fault.held_clients(self.variant);
            return self.tolerates(FaultKind::Stop) && members.iter().all(|it| self.lets_away(it));
        }

        // Slow links bring a lag of their own, whatever `kinds` says.
        let only_aims = match FaultKind::of(fault, self.variant) {
            Some(FaultKind::Slow) => incident != Incident::SlowBroker,
            Some(FaultKind::Pause) => schedule.preparation == Some(Preparation::WholeBatch),
            Some(FaultKind::LostResponse) => {
                schedule.preparation == Some(Preparation::UnsentOutput)
            }
            _ => false,
        };
        only_aims || self.allows(fault)
    }

    fn tolerates(&self, kind: FaultKind) -> bool {
        self.variant.tolerance.as_ref().is_none_or(|tolerance| tolerance.has_kind(kind))
    }

    fn lets_away(&self, client: &Workload) -> bool {
        self.variant.tolerance.as_ref().is_none_or(|tolerance| tolerance.lets_away(client))
    }

    /// If none of the `kinds` is tolerated, the first one names the excluded incident.
    fn first_tolerated(&self, kinds: &[FaultKind]) -> FaultKind {
        kinds.iter().copied().find(|kind| self.tolerates(*kind)).unwrap_or(kinds[0])
    }

    fn allows(&self, fault: &Fault) -> bool {
        let Some(tolerance) = &self.variant.tolerance else { return true };

        let is_free = matches!(fault.target, Some(Target::Client(_) | Target::Group(_)))
            || matches!(
                FaultKind::of(fault, self.variant),
                Some(FaultKind::LostResponse | FaultKind::Slow)
            );
        let lets_server_fail = tolerance.racks != Some(0) || tolerance.machines > 0;
        tolerance.allows(fault, self.variant) && (is_free || lets_server_fail)
    }

    /// Whether the budget covers all replicas of the partition whose leader a schedule hits.
    fn covers_replicas_hit_by(&self, schedule: &Schedule) -> bool {
        let is_hit = |focus: &&Focus| {
            schedule.faults.iter().any(|fault| fault.target == Some(focus.leader()))
        };
        let known = self.foci.iter().filter(is_hit).filter_map(|focus| focus.replicas.clone());
        known.map(Target::Fixed).all(|replicas| {
            let start = self.foci[0].start();
            fits_budget(&failure(FaultKind::Crash, replicas, start, MOMENT), self.variant)
        })
    }

    /// At its moment, every topic has its load.
    fn last_focus(&self) -> &'a Focus {
        self.foci.iter().max_by_key(|focus| focus.at).expect("there is one")
    }

    /// The focus on a record that a client sends to this topic, or processes there.
    fn focus_in(&self, topic: &str, client: &Workload) -> Option<Focus> {
        let focus = self.foci.iter().find(|focus| focus.topic == topic)?;
        Some(focus.of_client(&client.name).unwrap_or_else(|| focus.clone()))
    }

    /// The focus on a record that a run has shown in the hands of a client. A transaction begins
    /// with the record that it writes.
    fn own_focus(&self, client: &Workload) -> Option<Focus> {
        let written = client.writer().filter(|_| client.transactional_id().is_some());
        let output =
            self.foci.iter().filter(|it| written.is_some_and(|(name, _)| name == it.topic));
        let input = self.foci.iter().filter(|focus| client.has_topic(&focus.topic));
        output.chain(input).find_map(|focus| focus.of_client(&client.name))
    }

    fn focus_of(&self, client: &Workload) -> Focus {
        let of_topic = || self.foci.iter().find(|focus| client.has_topic(&focus.topic));
        self.own_focus(client).unwrap_or_else(|| of_topic().unwrap_or(self.last_focus()).clone())
    }
}
