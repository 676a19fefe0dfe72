//! One run of an experiment: its plan, and what is kept of it.

use std::collections::BTreeMap;

use faultline_account::{Account, Servers};
use faultline_checker::RunOutcome;
use faultline_explanation::{
    Explanation, IndexedRun, ProgramHarm, explain_program, explain_result,
};
use faultline_protocol::defect::Asked;
use faultline_runner::results::Reference;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Action, DiskAction, Fault, Role, Scenario, Service, Variant};
use faultline_statement::Mode;
use faultline_trace::CommandEvent;
use faultline_trace::outcome::FiredFault;
use faultline_verdict::{CheckedRun, Goal, Verdict};
use faultline_world::Time;
use faultline_world::sim::{DiskFault, Latency};
use itertools::Itertools as _;

use crate::{goal, with_only};

/// A scenario with one variant, which is to be tried.
#[derive(Clone, PartialEq)]
pub struct Plan {
    pub scenario: Scenario,
    pub(super) detail: Detail,
}

/// What the report of a run has beside its metrics.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Detail {
    None,
    Modes,
    /// The series for a page. If it misses this goal, also the explanations, which suggest the next
    /// change.
    OfChange(Goal),
}

impl Plan {
    pub fn of(scenario: Scenario) -> Plan {
        Plan { scenario, detail: Detail::None }
    }

    /// A plan that is derived from that of a change needs only metrics.
    pub fn variant_mut(&mut self) -> &mut Variant {
        self.detail = Detail::None;
        &mut self.scenario.variants[0]
    }

    /// The same plan with the `latency` of the user's file, if it is one on slow links.
    #[must_use]
    pub fn on_own_links(mut self, latency: Option<Latency>) -> Plan {
        if let Some(latency) = latency {
            self.variant_mut().cluster.link.latency = latency;
        }
        self
    }

    /// The same plan without its faults, and without the ends of its members.
    #[must_use]
    pub fn calm(&self) -> Plan {
        let mut calm = self.clone();
        let variant = calm.variant_mut();
        variant.faults.clear();
        for workload in &mut variant.workloads {
            if let Role::GroupMember { membership, .. } | Role::ShareMember { membership, .. } =
                &mut workload.role
            {
                membership.ending = None;
            }
        }
        if calm.scenario == self.scenario { self.clone() } else { calm }
    }

    /// A `reference` checks the results of its programs, in place of further runs without faults.
    pub(super) fn run(&self, seed: u64, reference: Option<&Reference>) -> LabRun {
        let scenario = &self.scenario;
        let outcome = match reference {
            Some(reference) => {
                let mut outcome = run_one(scenario, 0, seed, RunOptions::without_results());
                reference.check(&scenario.variants[0], &mut outcome);
                outcome
            }
            None => run_one(scenario, 0, seed, RunOptions::default()),
        };

        let mut report = match self.detail {
            Detail::OfChange(_) => CheckedRun::with_series(scenario, 0, &outcome),
            Detail::None | Detail::Modes => CheckedRun::with_metrics(scenario, 0, &outcome),
        };
        match self.detail {
            Detail::Modes if !report.harms.is_empty() => {
                report = CheckedRun::with_modes(scenario, 0, &outcome);
            }
            Detail::OfChange(goal) if !goal::is_met(goal, &report) => {
                report = CheckedRun::of(scenario, 0, &outcome);
            }
            Detail::None | Detail::Modes | Detail::OfChange(_) => {}
        }
        LabRun::of(scenario, &outcome, report)
    }
}

/// What experiments need of the run under test. It is far smaller than the run's outcome.
pub struct Original(pub(super) LabRun);

impl Original {
    pub fn of(scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> Original {
        let only = with_only(scenario, variant);
        Original(LabRun::of(&only, outcome, CheckedRun::with_metrics(&only, 0, outcome)))
    }
}

/// What experiments keep of one run. Its events are dropped, so that many fit into memory.
pub struct LabRun {
    pub report: CheckedRun,
    pub fired: Vec<FiredFault>,
    /// The faults that began, with their drawn times and the machines that their targets meant.
    pub pinned: BTreeMap<usize, Fault>,
    /// The defects that its decisions have reached.
    pub asked: Asked,
    pub ended_at: Time,
    /// The times at which groups first processed a record.
    pub processed: Vec<Time>,
    /// Sends still waited when the test repaired everything, and no fault had ended by itself
    /// during that wait.
    pub waits_for_healing: bool,
    /// What each service has done, in the order of the report's applications.
    pub services: Vec<Conduct>,
}

impl LabRun {
    fn of(scenario: &Scenario, outcome: &RunOutcome, report: CheckedRun) -> LabRun {
        let variant = &scenario.variants[0];
        let ends_by_itself_after = |since: Time| {
            outcome.faults.iter().any(|fired| {
                let Some(length) = variant.faults[fired.index].duration else { return false };
                let end = fired.at.since(Time::ZERO) + length;
                outcome.started_at + end > since && scenario.duration.is_none_or(|it| end <= it)
            })
        };
        let outage = outcome.timeline.outage_at_healing();
        let first_processings = outcome.timeline.first_processings().into_values().flatten();

        LabRun {
            report,
            waits_for_healing: outage.is_some_and(|since| !ends_by_itself_after(since)),
            fired: outcome.faults.clone(),
            pinned: outcome.pinned.clone(),
            asked: outcome.asked.clone(),
            ended_at: outcome.ended_at,
            processed: first_processings.map(|at| at.at).sorted().collect(),
            services: outcome
                .services(variant)
                .iter()
                .map(|it| Conduct::of(it, variant, outcome))
                .collect(),
        }
    }

    pub fn seed(&self) -> u64 {
        self.report.seed
    }

    /// The faults of its `variant`, with the times and the targets that they had in this run.
    pub fn pinned_faults(&self, variant: &Variant) -> Vec<Fault> {
        let mut faults = variant.faults.clone();
        for (index, fault) in &self.pinned {
            faults[*index] = fault.clone();
        }
        faults
    }

    /// Whether the run reached its end, and every fault took effect that had taken effect in
    /// `other`.
    pub fn is_like(&self, other: &LabRun) -> bool {
        let mut wanted = other.fired.iter().filter(|it| it.refused.is_none());
        let has_new_hang =
            other.report.conclusion.is_complete && !self.report.conclusion.is_complete;
        self.report.conclusion.verdict < Verdict::Unfinished
            && !has_new_hang
            && wanted.all(|it| self.has_fault(it.index))
    }

    fn has_fault(&self, index: usize) -> bool {
        if self.fired.iter().any(|it| it.index == index && it.refused.is_none()) {
            return true;
        }

        // A limit of space holds also if nothing reaches it.
        let Some(fault) = self.pinned.get(&index) else { return false };
        matches!(fault.action, Action::Disk { what: DiskAction::Fault(DiskFault::Full { .. }), .. })
    }
}

/// What the events of a trial show of one service, whether its result is right or wrong.
pub struct Conduct {
    pub machines: Vec<String>,
    mechanisms: Vec<Mode>,
    pub has_restarted: bool,
    /// The explanation for a wrong result whose mechanism is not known.
    pub bare_explanation: Option<Explanation>,
}

impl Conduct {
    fn of(service: &Service<'_>, variant: &Variant, outcome: &RunOutcome) -> Conduct {
        let program = outcome.timeline.program(&service.machines);
        let launches = program.all(|event| *event == CommandEvent::Launched);

        let account = Account::of(variant, outcome, Servers::Model);
        let run = IndexedRun::of(&account, &outcome.trace);
        let explanations = explain_result(&run, service);
        Conduct {
            machines: service.machines.iter().map(ToString::to_string).collect(),
            mechanisms: explanations.iter().filter_map(|it| it.mode).collect(),
            has_restarted: launches.count() > service.machines.len(),
            bare_explanation: explain_program(&run, service, ProgramHarm::WrongResult),
        }
    }

    pub fn shows(&self, mode: Mode) -> bool {
        self.mechanisms.contains(&mode)
    }
}
