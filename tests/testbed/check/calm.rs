//! The state-machine test of the cluster, and the tests of its reference model.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_checker::reference::{CalmRun, Promise, Seen, Sight};
use faultline_checker::{Rule, RunOutcome, examine};
use faultline_config::GroupProtocol;
use faultline_fuzz::generate::{scenario, scenarios};
use faultline_fuzz::{Profile, campaign};
use faultline_protocol::Placement;
use faultline_protocol::defect::{Defect, Defects};
use faultline_run_report::{Check, CheckedRun, Language, Obstacle, Verdict, mechanism};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, When, calm, parse, render};
use faultline_testkit::{sample, sample_size};
use faultline_trace::history::{EventType, Function, History, MicroOp, Value};
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{MemberEvent, OperationError, TraceKind, TransactionCall};
use faultline_trial::failure::failure_of;
use faultline_trial::reparsed;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use strum::VariantArray as _;

const SMALL_FILE: &str = include_str!("../../fixtures/cases/calm.toml");

fn run(scenario: &Scenario) -> RunOutcome {
    run_one(scenario, 0, scenario.seed, RunOptions::default())
}

fn broken_promise(outcome: &RunOutcome) -> Option<String> {
    let found = outcome.violations.iter().find(|found| found.rule == Rule::BrokenPromise)?;
    Some(found.kind.to_string())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: sample_size(4, 200),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_cluster_behaves_like_its_reference_model(drawn in scenarios(Profile::Calm)) {
        let outcome = run(&drawn);
        prop_assert!(outcome.seen.is_some(), "{:?}", drawn.notes);
        prop_assert_eq!(examine(&outcome), None, "{}", render(&drawn, &[]));
    }

    /// A shrinker makes such changes, and must not create a failure with them.
    #[test]
    fn a_run_without_some_of_its_parts_breaks_no_promise(
        mut drawn in scenarios(Profile::Calm),
        kept in prop::collection::vec(prop::bool::weighted(0.7), 64),
    ) {
        let mut kept = kept.into_iter();
        drawn.variants[0].faults.retain(|_| kept.next().unwrap_or(true));
        drawn.variants[0].workloads.retain(|_| kept.next().unwrap_or(true));
        let smaller = reparsed(&drawn).ok_or_else(|| TestCaseError::reject("it is invalid"))?;
        prop_assume!(calm::steps(&smaller.variants[0], smaller.duration).is_ok());

        let outcome = run(&smaller);
        prop_assert!(outcome.seen.is_some(), "{}", render(&smaller, &[]));
        prop_assert_eq!(broken_promise(&outcome), None, "{}", render(&smaller, &[]));
    }
}

#[test]
fn the_small_file_is_calm_and_breaks_no_promise() {
    let file = parse("calm", "", SMALL_FILE).expect("it is valid");
    let checked = CheckedRun::of(&file, 0, &run(&file));
    assert_eq!(checked.conclusion.expectations[0].check, Check::Met, "{:?}", file.notes);
}

#[test]
fn one_note_names_all_wrong_settings() {
    let text = SMALL_FILE.replace("= 2000", "= 2100");
    let file = parse("calm", "", &text).expect("it is valid");
    let note = file.notes.iter().find(|note| note.contains("is not calm")).expect("it has one");
    for part in [
        "the cluster needs broker.session.timeout.ms=2000, controller.socket.timeout.ms=2000",
        "producer-1 needs request.timeout.ms=2000",
        "consumer-1 needs request.timeout.ms=2000",
    ] {
        assert!(note.contains(part), "{note}");
    }

    let checked = CheckedRun::of(&file, 0, &run(&file));
    assert_eq!(checked.conclusion.expectations[0].check, Check::Unchecked(Obstacle::NotCalm));
}

#[test]
fn a_file_that_is_not_calm_fails_without_expectations_but_is_no_finding_of_a_search() {
    let mut file = parse("calm", "", &SMALL_FILE.replace("= 2000", "= 2100")).expect("it is valid");
    file.variants[0].expect.clear();

    let checked = CheckedRun::of(&file, 0, &run(&file));
    assert_eq!(checked.conclusion.verdict, Verdict::Unexpected);
    assert_eq!(checked.conclusion.unchecked(), ["broken-promise"]);
    assert_eq!(failure_of(&checked), None);
}

#[test]
fn only_a_calm_file_without_the_consumer_protocol_may_delete_empty_groups_early() {
    let mut protocols = BTreeSet::new();
    for seed in 1..=20 {
        let variant = &mut scenario(Profile::Calm, seed).variants[0];
        variant.cluster.config.groups.offsets_retention_check_interval = Duration::from_secs(2);

        let members = variant.workloads.iter().filter(|client| client.sharing().is_none());
        let mut configs = members.filter_map(|client| client.consumer_config());
        let has_protocol = configs.any(|config| config.group_protocol == GroupProtocol::Consumer);
        assert_eq!(calm::steps(variant, None).is_err(), has_protocol, "seed {seed}");
        protocols.insert(has_protocol);
    }
    assert_eq!(protocols.len(), 2);
}

#[test]
fn a_file_that_is_no_longer_calm_says_so_and_is_not_checked() {
    let edits: [fn(&mut Scenario); 3] = [
        |file| file.variants[0].cluster.config.min_insync_replicas = 1,
        |file| {
            let steps = calm::steps(&file.variants[0], None).expect("it is calm");
            file.duration = steps.last().map(|last| last.settled - Duration::from_millis(1));
        },
        |file| {
            for fault in &mut file.variants[0].faults {
                fault.when = When::At(Duration::from_secs(1));
            }
        },
    ];

    for edit in edits {
        let mut file = scenario(Profile::Calm, 1);
        edit(&mut file);
        let file = reparsed(&file).expect("it is still valid");
        assert!(file.notes.iter().any(|note| note.contains("is not calm")), "{:?}", file.notes);
        assert!(run(&file).seen.is_none());
    }
}

#[test]
fn the_file_of_a_broken_promise_repeats_it() {
    let defects = Defects::NONE.with(Defect::IgnoreLastStableOffset);
    let (drawn, message) = (1..=40)
        .map(|seed| campaign::scenario(Profile::Calm, defects, seed))
        .filter(|drawn| drawn.variants[0].has_transactions())
        .find_map(|drawn| broken_promise(&run(&drawn)).map(|message| (drawn, message)))
        .expect("the model notices the defect");

    let checked = CheckedRun::of(&drawn, 0, &run(&drawn));
    let why = mechanism(&checked, Language::English).expect("it has an explanation");
    assert!(why.contains("and Kafka promises that"), "{why}");

    assert!(message.contains("which was aborted. That was in step"), "{message}");
    assert_eq!(broken_promise(&run(&reparsed(&drawn).expect("it is valid"))), Some(message));
}

#[test]
fn the_explanation_of_a_broken_promise_has_no_later_event() {
    let defects = Defects::NONE.with(Defect::IgnoreLastStableOffset);
    let mut explanations = 0;
    for seed in sample(12, 1..=100) {
        let drawn = campaign::scenario(Profile::Calm, defects, seed);
        if !drawn.variants[0].has_transactions() {
            continue;
        }
        let outcome = run(&drawn);
        let mut violations = outcome.violations.iter();
        let Some(broken) = violations.find(|it| it.rule == Rule::BrokenPromise) else { continue };

        let checked = CheckedRun::of(&drawn, 0, &outcome);
        for explanation in
            checked.explanations.iter().filter(|explanation| explanation.is(broken.rule.into()))
        {
            for anchor in explanation.statements.iter().filter_map(|statement| statement.anchor) {
                let at = outcome.started_at + Duration::from_nanos(anchor.ns);
                assert!(at <= broken.at, "seed {seed}: {anchor:?}");
            }
            explanations += 1;
        }
    }
    assert!(explanations > 0);
}

#[test]
fn every_promise_is_seen_broken() {
    let mut unseen = BTreeSet::from_iter(Promise::VARIANTS.iter().copied());
    for seed in 1..=60 {
        let drawn = scenario(Profile::Calm, seed);
        let variant = &drawn.variants[0];
        let steps = &calm::steps(variant, None).expect("it is calm");
        let outcome = run(&drawn);
        assert_eq!(broken_promise(&outcome), None, "seed {seed}");

        unseen.retain(|promise| {
            let history = &falsified_history(*promise, &outcome.history);
            let all = outcome.seen.iter().flatten().cloned();
            let seen = &Vec::from_iter(all.flat_map(|seen| falsified(*promise, seen)));
            let run = CalmRun { variant, steps, origin: outcome.started_at, history, seen };
            !run.check().is_err_and(|difference| difference.promise == *promise)
        });
        if unseen.is_empty() {
            return;
        }
    }
    panic!("the model never missed {unseen:?}");
}

/// A change to what callers have seen, and a part of the message that must report it.
struct Forgery {
    message: &'static str,
    apply: fn(&mut Vec<Seen>, &mut History),
}

const FORGERIES: [Forgery; 9] = [
    Forgery {
        message: "got no metadata",
        apply: |seen, _| seen.retain(|own| !matches!(own.sight, Sight::Partitions(_))),
    },
    Forgery {
        message: "got no settings",
        apply: |seen, _| seen.retain(|own| !matches!(own.sight, Sight::Config { .. })),
    },
    Forgery {
        message: "got no offsets",
        apply: |seen, _| seen.retain(|own| !matches!(own.sight, Sight::Offsets { .. })),
    },
    Forgery {
        message: FINAL_READER,
        apply: |seen, _| seen.retain(|own| own.client.as_str() != FINAL_READER),
    },
    Forgery { message: "had taken its id", apply: |seen, _| start_successor(seen) },
    Forgery { message: "after a write", apply: write_long_ago },
    Forgery { message: "in one transaction", apply: |_, history| reverse_transactions(history) },
    Forgery { message: "instead of", apply: |seen, _| move_internal_replicas(seen) },
    Forgery { message: "ended with", apply: |_, history| fail_last_transaction(history) },
];

#[test]
fn missing_or_forged_evidence_is_reported() {
    let mut unseen = Vec::from(FORGERIES);
    for seed in 1..=30 {
        let drawn = scenario(Profile::Calm, seed);
        let variant = &drawn.variants[0];
        let steps = &calm::steps(variant, None).expect("it is calm");
        let outcome = run(&drawn);
        assert_eq!(broken_promise(&outcome), None, "seed {seed}");

        unseen.retain(|forgery| {
            let seen = &mut outcome.seen.clone().expect("it was compared");
            let history = &mut outcome.history.clone();
            (forgery.apply)(seen, history);
            let run = CalmRun { variant, steps, origin: outcome.started_at, history, seen };
            !run.check().is_err_and(|found| found.violation.to_string().contains(forgery.message))
        });
        if unseen.is_empty() {
            return;
        }
    }
    panic!("never reported: {:?}", Vec::from_iter(unseen.iter().map(|own| own.message)));
}

fn is_call(seen: &Seen, wanted: TransactionCall) -> bool {
    matches!(seen.sight, Sight::Event(TraceKind::Transaction { call, .. }) if call == wanted)
}

/// The last producer begins a transaction just before the first commit of the run.
fn start_successor(seen: &mut Vec<Seen>) {
    let Some(commit) = seen.iter().position(|own| is_call(own, TransactionCall::Commit)) else {
        return;
    };
    let last = seen.iter().rfind(|own| is_call(own, TransactionCall::Begin)).expect("one began");
    let begin = Seen { at: seen[commit].at, ..last.clone() };
    let start = Seen { sight: Sight::Event(TraceKind::Process { process: i64::MAX }), ..begin };
    seen.splice(commit..commit, [start, begin]);
}

/// All transactions have written their records at the start of the run.
fn write_long_ago(seen: &mut Vec<Seen>, history: &mut History) {
    *history = falsified_history(Promise::Fencing, history);
    seen.retain(|own| !is_call(own, TransactionCall::Begin));

    let start = seen[0].at;
    for written in seen.iter_mut().filter(|own| matches!(own.sight, Sight::Written)) {
        written.at = start;
    }
    seen.sort_by_key(|own| own.at);
}

fn reverse_transactions(history: &mut History) {
    for index in 0..history.len() {
        if let Some(Value::Ops(ops)) = &mut history.edit(index).value {
            ops.reverse();
        }
    }
}

fn fail_last_transaction(history: &mut History) {
    let last = history.iter().rfind(|own| own.f == Function::Txn && own.kind == EventType::Ok);
    if let Some(index) = last.map(|own| own.index as usize) {
        history.edit(index).error = Some(OperationError::TIMEOUT);
    }
}

fn move_internal_replicas(seen: &mut [Seen]) {
    for own in seen {
        let Sight::Partitions(listed) = &mut own.sight else { continue };
        if let Some(view) = listed.iter_mut().find(|view| view.id.is_of("__consumer_offsets")) {
            view.replicas.reverse();
            return;
        }
    }
}

/// What a caller would have seen in place of `seen`, if the cluster did not keep a promise.
fn falsified(promise: Promise, mut seen: Seen) -> Vec<Seen> {
    use MemberEvent::{Owns, Placed, Received};
    use Sight::Event;
    use TraceKind::Member;

    let original = seen.clone();
    match (promise, &mut seen.sight) {
        (Promise::ReadsFollowLog, Sight::Polled { offset: 1, .. })
        | (Promise::Assignment, Event(Member(Owns { .. })))
        | (Promise::CleanHandover, Event(TraceKind::Committed { .. }) | Sight::Settled) => {
            return Vec::new();
        }
        (Promise::CleanHandover, Event(Member(Placed { offset, .. }))) => *offset = 0,
        (Promise::OffsetsStay, Sight::Offsets { offsets, .. }) => offsets.clear(),
        (Promise::Seeks, Event(Member(Placed { offset, by, .. }))) => {
            *offset += 3;
            *by = Placement::Latest;
        }
        (Promise::SteadyGroup, Event(TraceKind::Committed { .. }))
            if original.at.as_millis() > 15_000 =>
        {
            seen.sight = Event(Member(Owns { partitions: Vec::new() }));
        }
        (
            Promise::AcknowledgementsStay,
            &mut Event(Member(Received { partition, offset, value, .. })),
        ) => {
            let accepted = Event(TraceKind::Processed { partition, offset, value });
            let confirmed = Sight::Acknowledged { partition, offset, is_confirmed: true };
            let between = [accepted, confirmed].map(|sight| Seen { sight, ..seen });
            return [&[original][..], &between, &[seen]].concat();
        }
        (Promise::Locks, Event(Member(Received { .. }))) => return vec![original, seen],
        (Promise::TopicsStay, Sight::Partitions(listed)) => listed.clear(),
        (Promise::Settles, Sight::Partitions(listed)) => listed[0].isr.truncate(1),
        _ => {}
    }
    vec![seen]
}

/// The same for the results of sends and transactions.
fn falsified_history(promise: Promise, original: &History) -> History {
    let mut history = original.clone();
    for index in 0..history.len() {
        let event = history.edit(index);
        let Some(Value::Ops(ops)) = &mut event.value else { continue };
        let Some(MicroOp::Send { key, offset, .. }) = ops.first_mut() else { continue };

        match (promise, event.kind) {
            (Promise::CallsSucceed, EventType::Ok) => event.error = Some(OperationError::TIMEOUT),
            (Promise::OneOffset, EventType::Ok) if index > original.len() / 2 => *offset = Some(0),
            (Promise::Fencing, EventType::Invoke) if event.f == Function::Txn => event.time = 0,
            (Promise::ExactlyOnce, EventType::Ok) if key.starts_with("invoices") => {
                let mut copy = ops[0].clone();
                if let MicroOp::Send { offset, .. } = &mut copy {
                    *offset = None;
                }
                ops.push(copy);
            }
            _ => {}
        }
    }
    history
}
