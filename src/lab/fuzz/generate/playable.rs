//! Draws scenarios that real processes can play in half a minute, on a machine that has other work.
//!
//! They are the fuzzer's swift scenarios with a few of their faults. Timeouts are raised to what a
//! Java process can meet, and links are slow enough to outweigh the time that real brokers need for
//! a request.

use std::time::Duration;

use faultline_config::{BrokerConfig, GroupProtocol};
use faultline_judge::RunOutcome;
use faultline_protocol::defect::Defects;
use faultline_runner::run::run_one;
use faultline_scenario::{
    Action, Cluster, Fault, ProcessAction, Rate, Scenario, Variant, Workload, hardware,
};
use faultline_trace::outcome::End;
use faultline_world::sim::Latency;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Pace, VARIATION};
use crate::shrink::without;
use crate::{Profile, reparsed};

const SERVERS_MAX: u32 = 5;
const FAULTS_MAX: usize = 4;
const FAULT_DURATION_MAX: Duration = Duration::from_secs(6);
/// The longest simulated time from the start of the workloads to the end of the final read.
const LENGTH_MAX: Duration = Duration::from_secs(25);
/// Each run starts a fault up to this much later. Otherwise all seeds would meet the periodic
/// timers in the same phase.
const PHASE: Duration = Duration::from_millis(500);
const TIMEOUT_MIN: Duration = Duration::from_secs(2);
const SESSION_MIN: Duration = Duration::from_millis(2_500);
/// With smaller fetches, real followers cannot keep up with the producers.
const FETCH_BYTES_MIN: i32 = 1_000;
const LINK: Latency =
    Latency::Uniform { min: Duration::from_millis(5), max: Duration::from_millis(15) };

/// Draws scenarios from `seed` until one is left that `can_play` accepts, and that ends soon in a
/// simulation.
pub fn playable(
    profile: Profile,
    seed: u64,
    defects: Defects,
    can_play: impl Fn(&Scenario) -> bool,
) -> Scenario {
    let drawn = (0_u64..).map(|attempt| super::scenario(profile, hash(seed, attempt) % VARIATION));
    let mut fit = drawn
        .filter(is_small)
        .filter_map(|drawn| fitted(Scenario { seed, ..drawn }, defects, &can_play));
    fit.next().expect("the attempts do not end")
}

/// Whether a simulated run is short enough to be played on the wall clock.
pub fn ends_soon(outcome: &RunOutcome) -> bool {
    outcome.end == End::Complete && outcome.ended_at.since(outcome.started_at) <= LENGTH_MAX
}

fn hash(seed: u64, number: u64) -> u64 {
    xxh3_64_with_seed(&number.to_le_bytes(), seed)
}

fn is_small(drawn: &Scenario) -> bool {
    let Cluster { brokers, controllers, observers, is_combined, .. } = drawn.variants[0].cluster;
    let is_swift = drawn.duration == Some(Duration::from_secs(Pace::Swift.seconds()));
    is_swift && brokers + controllers <= SERVERS_MAX && observers == 0 && !is_combined
}

fn fitted(
    mut scenario: Scenario,
    defects: Defects,
    can_play: &impl Fn(&Scenario) -> bool,
) -> Option<Scenario> {
    // A real schedule stands still while a server starts, so a fixed end would cut off its last
    // faults.
    scenario.duration = None;
    let Variant { cluster, workloads, faults, .. } = &mut scenario.variants[0];
    cluster.defects = defects;
    fit_cluster(cluster);
    for workload in workloads.iter_mut() {
        fit_client(workload);
    }
    let mut faults = std::mem::take(faults);
    for fault in &mut faults {
        fit_fault(fault);
    }
    let with = |faults: Vec<Fault>| {
        let mut scenario = scenario.clone();
        scenario.variants[0].faults = faults;
        scenario
    };
    // Each start of a Java process costs seconds.
    let is_loop =
        |fault: &Fault| matches!(fault.action, Action::Process(ProcessAction::CrashLoop { .. }));
    let is_playable =
        |index: &usize| !is_loop(&faults[*index]) && can_play(&with(vec![faults[*index].clone()]));
    let (mut kept, mut dropped): (Vec<usize>, Vec<usize>) =
        (0..faults.len()).partition(is_playable);
    kept.sort_by_key(|index| hash(!scenario.seed, *index as u64));
    dropped.extend(kept.iter().skip(FAULTS_MAX));
    let tried = reparsed(&with(without(&faults, &dropped, &[]))).filter(can_play)?;
    let outcome = run_one(&tried, 0, tried.seed);
    if !ends_soon(&outcome) {
        return None;
    }
    let faults = &tried.variants[0].faults;
    let is_idle = |index: &usize| outcome.faults.iter().all(|fired| fired.index != *index);
    reparsed(&with(without(
        faults,
        &Vec::from_iter((0..faults.len()).filter(is_idle)),
        &outcome.faults,
    )))
}

fn raise(time: &mut Duration, least: Duration) {
    *time = least.max(*time);
}

fn fit_cluster(cluster: &mut Cluster) {
    let defaults = BrokerConfig::default();
    cluster.clocks.clear();
    cluster.disk = hardware::CLOUD;
    if cluster.link.latency.slow() < LINK.slow() {
        cluster.link.latency = LINK;
    }
    let config = &mut cluster.config;
    (config.producer_id_block_size, config.quorum) =
        (defaults.producer_id_block_size, defaults.quorum);
    config.replica_fetch_max_bytes = config.replica_fetch_max_bytes.max(FETCH_BYTES_MIN);
    raise(&mut config.broker_heartbeat_interval, SESSION_MIN / 5);
    raise(&mut config.broker_session_timeout, SESSION_MIN);
    raise(&mut config.groups.consumer_session_timeout, SESSION_MIN);
    for timeout in [
        &mut config.replica_lag_time_max,
        &mut config.replica_socket_timeout,
        &mut config.controller_socket_timeout,
        &mut config.groups.offsets_commit_timeout,
    ] {
        raise(timeout, TIMEOUT_MIN);
    }
}

fn fit_client(workload: &mut Workload) {
    match workload {
        Workload::Produce { config, load, .. } => {
            // A burst would only measure the speed of the machine.
            if load.rate.is_none() && !load.is_past {
                load.rate = Some(Rate::new(load.records.max(1), 5));
            }
            raise(&mut config.request_timeout, TIMEOUT_MIN);
            raise(&mut config.delivery_timeout, config.request_timeout + config.linger);
            raise(&mut config.transaction_timeout, SESSION_MIN);
        }
        Workload::Consume { config, .. } => {
            raise(&mut config.request_timeout, TIMEOUT_MIN + config.fetch_max_wait);
            if config.group_protocol == GroupProtocol::Classic {
                raise(&mut config.session_timeout, SESSION_MIN);
            }
            raise(&mut config.max_poll_interval, SESSION_MIN * 2);
        }
    }
}

/// Faults last twice as long as drawn, so that they still outlast some of the raised timeouts.
fn fit_fault(fault: &mut Fault) {
    let doubled = fault.duration.map(|duration| FAULT_DURATION_MAX.min(duration * 2));
    fault.duration = doubled.or(fault.action.lasts().then_some(FAULT_DURATION_MAX));
    if matches!(fault.when, faultline_scenario::When::At(_)) {
        fault.leeway.start = PHASE;
    }
}
