//! Former false alarms of the reference model. Each has a twin: the same run without the fact that
//! permits it. The twin must still break its promise, which also shows that the case was reached.

use std::time::Duration;

use faultline_checker::reference::{CalmRun, Seen, Sight};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Role, Variant, calm, parse};
use faultline_trace::{MemberEvent, TraceKind, TransactionCall};
use faultline_world::name::Name;

/// The model's input for one run.
struct Evidence {
    variant: Variant,
    seen: Vec<Seen>,
}

/// Runs one seed after another, until the twin of a run is reported with `message`.
fn check(file: &str, make_twin: fn(&mut Evidence), message: &str) {
    let file = parse("calm", "", file).expect("it is valid");
    let variant = &file.variants[0];
    let steps = &calm::steps(variant, None).expect("it is calm");

    for seed in file.seed..file.seed + 100 {
        let outcome = run_one(&file, 0, seed, RunOptions::default());
        let seen = outcome.seen.as_ref().expect("it was compared");
        let history = &outcome.history;
        let run = CalmRun { variant, steps, origin: outcome.started_at, history, seen };
        run.check().unwrap_or_else(|found| panic!("seed {seed}: {}", found.violation));

        let mut evidence = Evidence { variant: variant.clone(), seen: seen.to_vec() };
        make_twin(&mut evidence);
        let twin = CalmRun { variant: &evidence.variant, seen: &evidence.seen, ..run };
        if twin.check().is_err_and(|found| found.violation.to_string().contains(message)) {
            return;
        }
    }
    panic!("no twin was reported with `{message}`");
}

/// The small calm file with a short load, a late fault, and a member that seeks.
fn file_with_seek(at: &str, to: &str) -> String {
    include_str!("../../fixtures/cases/calm.toml")
        .replace("records = 200", "records = 30")
        .replace("at = \"5s\"", "at = \"12s\"")
        .replace("\ngroup =", &format!("\nseek-at = {at:?}\nseek-to = {to:?}\ngroup ="))
}

#[test]
fn only_the_death_of_a_member_lets_its_group_settle_after_the_step() {
    let close_cleanly = |evidence: &mut Evidence| {
        for seen in &mut evidence.seen {
            let Sight::Event(TraceKind::Member(event)) = &mut seen.sight else { continue };
            if let MemberEvent::Ended { closed, .. } = event {
                *closed = true;
            }
        }
    };
    check(
        include_str!("../../fixtures/cases/member-dies-after-outage.toml"),
        close_cleanly,
        "has 0 owners",
    );
}

fn is_end(seen: &Seen) -> bool {
    matches!(seen.sight, Sight::Event(TraceKind::Member(MemberEvent::Ended { .. })))
}

fn is_commit(seen: &Seen) -> bool {
    matches!(seen.sight, Sight::Event(TraceKind::Committed { .. }))
}

/// Repeats an earlier event of the first member that ends, just before that end.
fn repeat_before_end(evidence: &mut Evidence, is_wanted: fn(&Seen) -> bool) {
    let seen = &mut evidence.seen;
    let Some(end) = seen.iter().position(is_end) else { return };
    let earlier = seen[..end].iter().rfind(|own| own.client == seen[end].client && is_wanted(own));
    let repeated = Seen { at: seen[end].at, ..earlier.expect("it has worked").clone() };
    seen.insert(end, repeated);
}

#[test]
fn a_member_that_dies_without_an_expired_transaction_gains_its_group_no_time() {
    fn is_begin(seen: &Seen) -> bool {
        let Sight::Event(TraceKind::Transaction { call, .. }) = seen.sight else { return false };
        call == TransactionCall::Begin
    }

    let file = include_str!("../../fixtures/cases/member-dies-after-outage.toml");
    check(file, |evidence| repeat_before_end(evidence, is_begin), "has 0 owners");
    check(file, |evidence| repeat_before_end(evidence, is_commit), "has 0 owners");
}

#[test]
fn a_deposed_coordinator_exempts_only_the_transaction_that_it_has_rejected() {
    fn rejections(evidence: &mut Evidence) -> impl Iterator<Item = &mut Seen> {
        let seen = evidence.seen.iter_mut();
        seen.filter(|own| matches!(own.sight, Sight::StoppedByDeposedCoordinator))
    }

    let reject_another = |evidence: &mut Evidence| {
        for rejection in rejections(evidence) {
            rejection.client = "producer-2".into();
        }
    };
    let reject_later = |evidence: &mut Evidence| {
        for rejection in rejections(evidence) {
            rejection.at += Duration::from_millis(100);
        }
        evidence.seen.sort_by_key(|own| own.at);
    };

    let file = include_str!("../../fixtures/cases/commit-at-deposed-coordinator.toml");
    check(file, reject_another, "ended with INVALID_TXN_STATE");
    check(file, reject_later, "ended with INVALID_TXN_STATE");
}

const INTERRUPTED_INITIALIZATION: &str =
    include_str!("../../fixtures/cases/share-initialization-interrupted.toml");

/// The partitions of each assignment.
fn assignments(evidence: &mut Evidence) -> impl Iterator<Item = &mut Vec<Name>> {
    evidence.seen.iter_mut().filter_map(|seen| match &mut seen.sight {
        Sight::Event(TraceKind::Member(MemberEvent::Owns { partitions })) => Some(partitions),
        _ => None,
    })
}

#[test]
fn a_share_partition_may_await_its_initialization_only_if_no_member_has_had_it() {
    let assign_earlier = |evidence: &mut Evidence| {
        assignments(evidence).next().expect("it has a member").push("orders-1".into());
    };
    check(
        INTERRUPTED_INITIALIZATION,
        assign_earlier,
        "no member of jobs has it. That was in step 4",
    );
}

#[test]
fn an_interrupted_initialization_must_be_retried() {
    let never_assign = |evidence: &mut Evidence| {
        for partitions in assignments(evidence) {
            partitions.retain(|partition| partition.as_str() != "orders-1");
        }
    };
    check(INTERRUPTED_INITIALIZATION, never_assign, "no member of jobs has it. That was in step 5");
}

#[test]
fn only_a_new_coordinator_of_the_group_interrupts_an_initialization() {
    let elect_for_other_groups = |evidence: &mut Evidence| {
        for seen in &mut evidence.seen {
            if let Sight::CoordinatorElected { index } = &mut seen.sight {
                *index += 1;
            }
        }
    };
    check(
        INTERRUPTED_INITIALIZATION,
        elect_for_other_groups,
        "no member of jobs has it. That was in step 4",
    );
}

#[test]
fn only_an_automatic_commit_may_be_late_after_an_invalid_position() {
    let commit_manually = |evidence: &mut Evidence| {
        for client in &mut evidence.variant.workloads {
            if let Some(config) = client.consumer_config_mut() {
                config.enable_auto_commit = false;
            }
        }
    };

    let with_outage = include_str!("../../fixtures/cases/commit-meets-validation.toml");
    check(with_outage, commit_manually, "has not committed");
    check(&file_with_seek("4900ms", "end"), commit_manually, "has not committed");
}

#[test]
fn an_outage_postpones_only_the_commit_of_a_position_that_needs_validation() {
    let validate_another = |evidence: &mut Evidence| {
        for seen in &mut evidence.seen {
            if let Sight::Validated { partition } = &mut seen.sight {
                *partition = "orders-9".into();
            }
        }
    };

    let file = include_str!("../../fixtures/cases/commit-meets-validation.toml");
    check(file, validate_another, "has not committed");
}

fn never_commit(evidence: &mut Evidence) {
    evidence.seen.retain(|own| !is_commit(own));
}

#[test]
fn a_postponed_commit_must_still_come() {
    let quiet_step = "[[fault]]\nat = '26s'\ndo = 'delete-records'\ntarget = 'orders'\n";
    check(&(file_with_seek("4900ms", "end") + quiet_step), never_commit, "has not committed");
}

#[test]
fn a_commit_must_come_although_every_step_is_an_outage() {
    let mut file = include_str!("../../fixtures/cases/calm.toml")
        .replace("records = 200", "records = 30")
        .replace("partitions = 4", "partitions = 1")
        .replace("broker(1)", "leader(orders-0)");
    for second in [15, 25] {
        file += &format!("[[fault]]\nat = '{second}s'\nfor = '2s'\n");
        file += "do = 'crash'\ntarget = 'leader(orders-0)'\n";
    }
    check(&file, never_commit, "has not committed");
}

#[test]
fn a_seek_to_a_time_may_pass_only_records_that_its_lookup_could_not_find() {
    let look_up_later = |evidence: &mut Evidence| {
        for client in &mut evidence.variant.workloads {
            if let Role::GroupMember { membership, .. } = &mut client.role {
                membership.seek.as_mut().expect("it seeks").at += Duration::from_secs(3);
            }
        }
    };
    check(&file_with_seek("1s", "1100ms"), look_up_later, "on the wrong side");
}

#[test]
fn a_member_may_be_replaced_while_it_closes_if_it_reads_no_more() {
    let small = include_str!("../../fixtures/cases/calm.toml");
    let member = small.split("\n\n").find(|table| table.contains("billing")).expect("it has one");
    let text = format!("{small}{member}\nend = 'stop'\nend-at = '15s'\n");
    let file = parse("calm", "", &text).expect("it is valid");
    let variant = &file.variants[0];
    let steps = &calm::steps(variant, None).expect("it is calm");
    let outcome = run_one(&file, 0, file.seed, RunOptions::default());
    let history = &outcome.history;

    let mut seen = outcome.seen.clone().expect("it was compared");
    seen.iter_mut().find(|own| is_end(own)).expect("one stops").at += Duration::from_secs(2);
    seen.sort_by_key(|own| own.at);
    let run = CalmRun { variant, steps, origin: outcome.started_at, history, seen: &seen };
    run.check().expect("`close` may return late");

    let mut without_stop = variant.clone();
    if let Role::GroupMember { membership, .. } = &mut without_stop.workloads[2].role {
        membership.ending.as_mut().expect("it stops").at += Duration::from_secs(2);
    }
    let found = CalmRun { variant: &without_stop, ..run }.check().expect_err("it has two owners");
    assert!(found.violation.to_string().contains("while consumer-2 owned it"), "{found:?}");

    let end = seen.iter().position(is_end).expect("one stops");
    let mut own = seen.iter().filter(|own| own.client == seen[end].client);
    let poll = own.rfind(|own| matches!(own.sight, Sight::Polled { .. })).expect("it has read");
    let mut with_poll = seen.clone();
    with_poll.insert(end, Seen { at: seen[end].at, ..poll.clone() });
    let found = CalmRun { seen: &with_poll, ..run }.check().expect_err("it reads on");
    assert!(found.violation.to_string().contains("without owning it"), "{found:?}");
}
