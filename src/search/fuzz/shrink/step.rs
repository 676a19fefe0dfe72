//! Cuts one step out of a calm run. It needs no search, so it also suits slow runs on Kafka.

use std::time::Duration;

use faultline_scenario::calm::{self, Step};
use faultline_scenario::{Action, AdminAction, Scenario, SeekTo, Target, Variant, When, Workload};
use faultline_trial::reparsed;

/// The new time of the step. The clients that it needs have settled by then.
const BEGINS: Duration = Duration::from_secs(10);
/// Members that had joined in different steps still join one after another.
const JOIN_INTERVAL: Duration = Duration::from_secs(1);

/// The step with this index on a new cluster, with the first records, and with the consumers and
/// partitions of its time. Returns `None` if that is no calm scenario with two steps.
pub fn step_alone(scenario: &Scenario, index: usize) -> Option<Scenario> {
    let steps = calm::steps(&scenario.variants[0], scenario.duration).ok()?;
    let step = &steps[index];
    let mut alone = scenario.clone();
    let variant = &mut alone.variants[0];

    for mut fault in std::mem::take(&mut variant.faults) {
        let When::At(at) = fault.when else { unreachable!("a calm fault has a time") };
        if is_during(step, at) {
            fault.when = When::At(moved(step, at));
            variant.faults.push(fault);
        } else if at < step.begins
            && let Action::Admin(AdminAction::CreatePartitions { topic, count }) = fault.action
        {
            variant.topics.iter_mut().find(|own| own.name == topic)?.partitions = count as _;
        }
    }

    variant.workloads.retain(|client| is_needed(client, &steps[0], step));
    renumber_targets(variant);

    let mut last_join = Duration::ZERO;
    for client in &mut variant.workloads {
        if is_during(step, client.start) {
            client.start = moved(step, client.start);
        } else if !client.start.is_zero() {
            if client.membership().is_some() {
                last_join += JOIN_INTERVAL;
            }
            client.start = last_join;
        }
        keep_own_plans(client, step);
    }

    let alone = reparsed(&alone)?;
    let steps = calm::steps(&alone.variants[0], alone.duration).ok()?;
    if steps.len() == 2 { Some(alone) } else { None }
}

fn is_during(step: &Step, at: Duration) -> bool {
    (step.begins..=step.settled).contains(&at)
}

fn moved(step: &Step, at: Duration) -> Duration {
    (at + BEGINS).saturating_sub(step.begins)
}

fn is_needed(client: &Workload, first: &Step, step: &Step) -> bool {
    if client.start >= step.begins {
        return is_during(step, client.start);
    }
    if let Some(load) = client.load() {
        let sending = load.rate.map_or(Duration::ZERO, |rate| rate.due(load.records));
        return is_during(first, client.start + sending);
    }

    let ending = client.membership().and_then(|member| member.ending);
    ending.is_none_or(|ending| ending.at >= step.begins || ending.back_after.is_some())
}

/// Clients are numbered in the order of the file, so those that are left will get new names.
fn renumber_targets(variant: &mut Variant) {
    for fault in &mut variant.faults {
        let Some(Target::Client(name)) = &mut fault.target else { continue };
        let prefix = name.trim_end_matches(char::is_numeric);
        let alike = variant.workloads.iter().filter(|client| client.name.starts_with(prefix));
        let earlier = alike.take_while(|client| client.name != *name).count();
        *name = format!("{prefix}{}", earlier + 1);
    }
}

/// Removes a member's end and seek if they belong to other steps.
fn keep_own_plans(client: &mut Workload, step: &Step) {
    let Some(member) = client.membership_mut() else { return };

    member.ending = member.ending.filter(|ending| is_during(step, ending.at));
    if let Some(ending) = &mut member.ending {
        ending.at = moved(step, ending.at);
    }

    member.seek = member.seek.filter(|seek| is_during(step, seek.at));
    if let Some(seek) = &mut member.seek {
        seek.at = moved(step, seek.at);
        if let SeekTo::Time(time) = &mut seek.to {
            *time = moved(step, *time);
        }
    }
}
