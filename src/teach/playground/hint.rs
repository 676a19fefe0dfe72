//! The hint above the first scenario. It leads a beginner to a loss, and then to the setting that
//! prevents it. Whatever it says about records is decided here, and `js/hint.js` only words it.

use faultline_checker::RunOutcome;
use faultline_protocol::{BrokerId, Offset};
use faultline_run_report::CheckedRun;
use faultline_scenario::{Scenario, Variant};
use faultline_timeline::logs::Holdings;
use faultline_timeline::records::Record;
use serde::Serialize;

use super::{Fault, PLAYGROUND};

/// The first leader of the scenario's only partition.
const LEADER: BrokerId = BrokerId(1);

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "step", rename_all = "camelCase")]
pub enum Hint {
    SlowFollowers,
    CutPower,
    /// The power loss was harmless, because a follower had each acknowledged record.
    AllCopied,
    /// With acks=1, these records are lost. Only the leader ever had those that were `alone`, and
    /// a follower had the `truncated` ones too.
    Lost {
        alone: Vec<u64>,
        truncated: Vec<u64>,
    },
    /// With acks=all, nothing is lost.
    Saved,
}

impl Hint {
    /// Returns `None` if the visitor has gone another way.
    pub(super) fn of(
        scenario: &Scenario,
        faults: &[Fault],
        run: &CheckedRun,
        outcome: &RunOutcome,
    ) -> Option<Hint> {
        let acks = ["1", "all"].into_iter().find(|acks| is_first_scenario(scenario, acks))?;
        let has_both =
            matches!(faults, [first, second] if slows_followers(first) && cuts_power(second));

        match (acks, faults) {
            ("1", []) => Some(Hint::SlowFollowers),
            ("1", [only]) if slows_followers(only) => Some(Hint::CutPower),
            ("1", [only]) if cuts_power(only) => after_power_loss(run, outcome),
            ("1", _) if has_both => after_power_loss(run, outcome),
            ("all", _) if has_both && run.metrics.counts.lost == 0 => Some(Hint::Saved),
            _ => None,
        }
    }
}

/// Whether the scenario is [`PLAYGROUND`] with these `acks`, and with any faults.
fn is_first_scenario(scenario: &Scenario, acks: &str) -> bool {
    let [variant] = scenario.variants.as_slice() else { return false };
    let without_faults = Variant { faults: Vec::new(), ..variant.clone() };

    let text = PLAYGROUND.replace("acks = \"1\"", &format!("acks = \"{acks}\""));
    let first = faultline_scenario::parse("playground", "", &text).expect("a test plays it");
    first.seed == scenario.seed && first.variants == [without_faults]
}

fn slows_followers(fault: &Fault) -> bool {
    let ends = ["brokers".to_owned(), format!("broker({LEADER})")];
    fault.action == "delay" && fault.ends == Some(ends)
}

fn cuts_power(fault: &Fault) -> bool {
    fault.action == "power-loss" && fault.target == format!("broker({LEADER})")
}

fn after_power_loss(run: &CheckedRun, outcome: &RunOutcome) -> Option<Hint> {
    let timeline = &outcome.timeline;
    let holdings = timeline.holdings(timeline.records().next()?.partition);

    let mut alone = Vec::new();
    let mut truncated = Vec::new();
    for lost in &run.metrics.lost {
        let value = lost.value?;
        if has_reached_follower(&timeline.record(lost.partition, value)?, &holdings) {
            truncated.push(value);
        } else {
            alone.push(value);
        }
    }
    if !run.metrics.lost.is_empty() {
        return Some(Hint::Lost { alone, truncated });
    }

    let mut acked = timeline.records().filter(|record| record.acked().is_some());
    if acked.all(|record| has_reached_follower(&record, &holdings)) {
        Some(Hint::AllCopied)
    } else {
        None
    }
}

/// Whether another broker than [`LEADER`] ever had an acknowledged record.
fn has_reached_follower(record: &Record, holdings: &Holdings) -> bool {
    let (Some(offset), Some(acked)) = (record.offset, record.acked()) else { return false };

    // A later leader may have given the same offset to another record.
    let earlier = holdings.at(Offset(offset)).filter(|(_, all)| all[0].gained.at <= acked.at);
    let own = earlier.max_by_key(|(epoch, _)| *epoch);
    own.is_some_and(|(_, all)| all.iter().any(|holding| holding.broker != LEADER))
}
