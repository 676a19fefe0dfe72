//! Each test draws scenarios of a kind that once got a wrong answer. The truth follows from how the
//! case was built, or from the events of its run.

mod waits;

use std::collections::BTreeSet;
use std::ops::Range;

use faultline_checker::RunOutcome;
use faultline_config::{ClientProfile, Trait};
use faultline_experiment::{Budget, investigate};
use faultline_explanation::{Wanted, explain};
use faultline_protocol::observe::{GroupEvent, Observation};
use faultline_run_report::{
    Answer, Check, CheckedRun, Experiment, FixKind, Harm, Language, Look, Mode, answer,
};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse};
use faultline_testkit::sample;
use faultline_trace::TraceKind;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// One broker is enough for these cases, and is the cheapest to simulate.
const CLUSTER: &str = "[cluster]
brokers = 1
[cluster.config]
'offsets.topic.replication.factor' = 1
'offsets.topic.num.partitions' = 1
'transaction.state.log.replication.factor' = 1
'transaction.state.log.min.isr' = 1
'transaction.state.log.num.partitions' = 1";

const MEMBER: &str = "client(consumer-1)";

/// The text of a scenario while it is drawn.
struct Case {
    number: u64,
    rng: Xoshiro256PlusPlus,
    text: String,
}

fn cases(short: usize, long: u64) -> impl Iterator<Item = Case> {
    sample(short, 0..long).into_iter().map(|number| Case {
        number,
        rng: Xoshiro256PlusPlus::seed_from_u64(number),
        text: format!("# A case.\nseed = {}\n{CLUSTER}\n", number + 1),
    })
}

impl Case {
    fn draw(&mut self, range: Range<u64>) -> u64 {
        self.rng.random_range(range)
    }

    fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        *options.choose(&mut self.rng).unwrap()
    }

    /// Successive cases take successive options, so that a small sample has all of them.
    fn alternate<T: Copy>(&self, options: &[T]) -> T {
        options[self.number as usize % options.len()]
    }

    /// Adds lines to the last table.
    fn with(&mut self, lines: &str) -> &mut Case {
        self.text += lines;
        self.text += "\n";
        self
    }

    fn setting(&mut self, key: &str, value: u64) -> &mut Case {
        self.with(&format!("config.'{key}' = {value}"))
    }

    fn start(&mut self, second: u64) -> &mut Case {
        self.with(&format!("start = '{second}s'"))
    }

    fn processing_ms(&mut self, ms: u64) -> &mut Case {
        self.with(&format!("processing = '{ms}ms'"))
    }

    fn topic(&mut self, name: &str, partitions: u64) {
        self.with(&format!("[[topic]]\nname = '{name}'\npartitions = {partitions}"));
        self.with("replication-factor = 1");
    }

    fn producer(&mut self, topic: &str, records: u64) -> &mut Case {
        self.with("[[workload]]\nkind = 'produce'\nacks = 'all'");
        self.with(&format!("topic = '{topic}'\nrecords = {records}"))
    }

    /// The group has the name of its topic.
    fn member(&mut self, topic: &str) -> &mut Case {
        self.with(&format!("[[workload]]\nkind = 'consume'\ntopic = '{topic}'\ngroup = '{topic}'"))
    }

    /// The fault begins half a second late, which is between two sends at a rate of one.
    fn fault(&mut self, action: &str, target: &str, seconds: Range<u64>) -> &mut Case {
        let Range { start, end } = seconds;
        self.with(&format!("[[fault]]\ndo = '{action}'\ntarget = '{target}'"));
        self.with(&format!("at = '{start}.5s'\nfor = '{}s'", end - start))
    }

    fn expect(&mut self, selector: &str, expectations: &str) {
        self.with(&format!("[expect]\n'{selector}' = {{ {expectations} }}"));
    }
}

struct Played {
    text: String,
    scenario: Scenario,
    outcome: RunOutcome,
    run: CheckedRun,
}

fn play(text: &str) -> Played {
    let scenario = parse("case", "", text).unwrap_or_else(|it| panic!("{}", it.render(false, 120)));
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let run = CheckedRun::of(&scenario, 0, &outcome);
    Played { text: text.to_owned(), scenario, outcome, run }
}

impl Played {
    fn investigated(mut self) -> Played {
        investigate(&self.scenario, 0, &self.text, &mut self.run, Budget::RUN);
        self
    }

    fn why(&self) -> Option<Mode> {
        self.run.first_explanation()?.mode
    }

    fn has_mode(&self, mode: Mode) -> bool {
        self.run.modes.iter().any(|it| it.mode == Some(mode))
    }

    /// Whether the fix is of this kind, and has these words in its name.
    fn offers(&self, kind: FixKind, words: &str) -> bool {
        self.run.fix.as_ref().is_some_and(|it| it.kind == kind && it.tried.change.contains(words))
    }

    fn experiment(&self) -> &Experiment {
        self.run.experiment.as_ref().unwrap_or_else(|| panic!("no experiment:\n{}", self.text))
    }

    /// The answer on one line.
    fn answer(&self) -> String {
        let answer = Answer::of(std::slice::from_ref(&self.run), Language::English);
        let text = answer.text(Look::plain(200));
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn assert(&self, holds: bool) {
        assert!(holds, "{}\n{}", self.text, self.answer());
    }
}

#[test]
fn a_lag_has_the_why_of_a_pause_only_if_it_grew_in_that_pause() {
    for mut case in cases(6, 90) {
        let resumed = case.draw(30..40);
        let burst = case.draw(100..200);
        let is_in_pause = case.alternate(&[false, true]);
        let sent_at = if is_in_pause { case.draw(8..25) } else { resumed + case.draw(10..20) };
        let metric = case.alternate(&["lag", "lag", "committed-lag"]);

        case.topic("t", 1);
        case.producer("t", 10).with("rate = 1");
        case.producer("t", burst).start(sent_at);
        case.member("t").with("commit = 'after'").processing_ms(20);
        case.fault("pause", MEMBER, 3..resumed);
        case.expect("*", &format!("{metric} = '< 50'"));

        let played = play(&case.text);
        played.assert(played.has_mode(Mode::ClientPaused));
        played.assert((played.why() == Some(Mode::ClientPaused)) == is_in_pause);
        played.assert(played.why().is_some() == played.answer().contains("Why"));
    }
}

#[test]
fn a_pause_explains_the_lag_in_every_partition_and_topic_of_its_group() {
    for mut case in cases(6, 60) {
        let partitions = case.draw(3..7);
        let resumed = case.draw(30..40);
        let burst = case.draw(100..200);
        let sent_at = case.draw(12..25);
        let busy = case.alternate(&["t", "u"]);
        let metric = case.alternate(&["lag", "lag", "committed-lag"]);

        // One of a few early records waits longest, but a later burst on one key makes the lag.
        case.topic("t", partitions);
        case.topic("u", partitions);
        case.producer("t", 10).with("rate = 1\nkeys = 100");
        case.producer(busy, burst).with("keys = 1").start(sent_at);
        case.with("[[workload]]\nkind = 'consume'\ntopic = ['t', 'u']\ngroup = 'g'");
        case.fault("pause", MEMBER, 5..resumed);
        let selector = if metric == "lag" { format!("topic={busy}") } else { "*".to_owned() };
        case.expect(&selector, &format!("{metric} = '< 50'"));

        let played = play(&case.text);
        played.assert(played.run.conclusion.expectations[0].has_failed());
        played.assert(played.why() == Some(Mode::ClientPaused));
    }
}

#[test]
fn a_metric_that_only_falls_short_has_no_why() {
    for mut case in cases(2, 20) {
        let records = case.draw(1..20);
        let expected = records + case.draw(1..100);
        let metric = case.alternate(&["acked", "sent"]);

        case.topic("t", 1);
        case.producer("t", records);
        case.expect("*", &format!("{metric} = {expected}"));

        let played = play(&case.text);
        played.assert(played.run.conclusion.expectations[0].has_failed());
        played.assert(!played.answer().contains("Why"));
    }
}

#[test]
fn the_backlog_of_one_topic_does_not_have_the_why_of_another() {
    for mut case in cases(2, 40) {
        let resumed = case.draw(30..40);
        let records = case.draw(20..40);

        case.topic("paused", 1);
        case.topic("slow", 1);
        case.producer("paused", 50).with("rate = 2");
        case.producer("slow", records);
        case.member("paused");
        case.member("slow").processing_ms(300);
        case.fault("pause", MEMBER, 3..resumed);
        case.expect("topic=slow", case.alternate(&["lag = '< 5'", "processing-delay = '< 2s'"]));

        let played = play(&case.text);
        played.assert(played.run.conclusion.expectations[0].has_failed());
        played.assert(played.has_mode(Mode::ClientPaused));
        played.assert(matches!(played.why(), None | Some(Mode::ConsumerBacklog)));
    }
}

#[test]
fn a_long_rebalance_does_not_have_the_why_of_another_wait() {
    for mut case in cases(4, 60) {
        let partitions = case.draw(2..5);
        let records = case.draw(1..4);
        let job_ms = case.draw(30_000..50_000);
        let joined = case.draw(2..8);
        let poll_interval_ms = case.alternate(&[25_000, 300_000]);

        // The second member has to wait for the job of the first.
        case.topic("t", partitions);
        case.producer("t", records);
        case.member("t").with("commit = 'before'").processing_ms(job_ms);
        case.setting("max.poll.interval.ms", poll_interval_ms);
        case.member("t").start(joined);
        case.expect("*", "rebalancing = '< 5s'");

        let played = play(&case.text);
        played.assert(played.run.conclusion.expectations[0].has_failed());
        played.assert(played.run.metric("processing-delay") > 20_000);
        played.assert(matches!(played.why(), None | Some(Mode::Rebalance)));
    }
}

#[test]
fn time_without_an_owner_has_the_why_of_a_wait_only_if_that_had_no_owner() {
    for mut case in cases(4, 40) {
        let partitions = case.draw(2..5);
        let ended = case.draw(35..45);
        let action = case.alternate(&["pause", "crash"]);

        // The second member leaves early. A pause is within the session, so it moves no partition.
        case.topic("t", partitions);
        case.producer("t", 20).with("rate = 1\nkeys = 20");
        case.member("t");
        case.member("t").with("end = 'stop'\nend-at = '1s'");
        case.fault(action, MEMBER, 10..ended);
        case.expect("*", "total-unowned = 0");

        let played = play(&case.text);
        played.assert(played.run.conclusion.expectations[0].has_failed());
        played.assert(played.run.metrics.total(Harm::Stall).amount > 0);
        let why = if action == "crash" { Mode::DeadMember } else { Mode::Rebalance };
        played.assert(played.why() == Some(why));
    }
}

#[test]
fn a_deploy_is_not_answered_with_the_order_across_partitions() {
    for mut case in cases(4, 40) {
        let partitions = case.draw(4..7);
        let second = case.draw(2..5);
        let stop = format!("end = 'stop'\nend-at = '{second}s'");
        let restart = format!("{stop}\nback-after = '1s'");
        let start = format!("start = '{second}s'");
        let step = case.alternate(&["", &stop, &restart, &start]);

        case.topic("t", partitions);
        case.producer("t", 160).with("rate = 20\nkeys = 20");
        case.member("t");
        case.member("t").with(step);

        let played = play(&case.text);
        played.assert(played.run.metrics.total(Harm::Overtaken).amount > 0);
        played.assert(played.has_mode(Mode::NoOrderAcrossPartitions) == step.is_empty());
    }
}

#[test]
fn a_fix_shortens_a_wait_that_is_harm_only_by_an_expectation() {
    let mut fixes = 0;
    for mut case in cases(2, 12) {
        let metric = case.alternate(&["stall", "read-delay"]);
        let resumed = case.draw(8..12);
        let records = case.draw(10..15);

        case.topic("t", 1);
        if metric == "stall" {
            case.producer("t", 5).with("rate = 1");
            case.member("t");
            case.fault("pause", MEMBER, 1..resumed);
        } else {
            case.topic("results", 1);
            case.producer("t", records);
            case.member("t").with("commit = 'transaction'\noutput = 'results'");
            case.setting("max.poll.records", 1).processing_ms(400);
        }
        case.expect("*", &format!("{metric} = '< 1500ms'"));

        let played = play(&case.text).investigated();
        played.assert(played.run.conclusion.expectations[0].has_failed());
        played.assert(played.experiment().is_testable);
        if let Some(fix) = &played.run.fix {
            let left = play(&fix.scenario).run.metric(metric);
            let is_closer = left * 4 <= played.run.metric(metric) * 3;
            played.assert(left < 1_500 || (is_closer && played.offers(FixKind::Closest, "")));
            fixes += 1;
        }
    }
    assert!(fixes > 0, "no case has a fix");
}

#[test]
fn an_eviction_claims_a_missed_commit_only_if_one_was_missed() {
    for mut case in cases(3, 40) {
        let poll_interval_ms = case.draw(10_000..20_000);
        let job_ms = case.draw(25_000..40_000);
        let protocol = case.alternate(&["classic", "consumer"]);

        case.topic("t", 1);
        case.producer("t", 1);
        case.member("t").with("commit = 'before'").processing_ms(job_ms);
        case.setting("max.poll.interval.ms", poll_interval_ms);
        case.with(&format!("config.'group.protocol' = '{protocol}'"));

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::EvictedWhileProcessing));
        played.assert(played.run.measured("failed-commits") == Some(0));
        for sentence in played.answer().split(". ") {
            played.assert(!sentence.contains("commit") || sentence.contains("if any"));
        }
    }
}

#[test]
fn a_member_that_has_returned_from_a_crash_is_not_treated_as_dead() {
    for mut case in cases(2, 40) {
        let crashed = case.draw(2..6);
        let silent = case.draw(30..40);
        let silence = case.alternate(&["pause", "isolate"]);

        // The member is idle at its crash, and in the middle of a record when it falls silent.
        case.topic("t", 1);
        case.producer("t", 1);
        case.producer("t", 20).with("rate = 1").start(silent - 2);
        case.member("t").with("commit = 'after'").processing_ms(900);
        case.setting("session.timeout.ms", 6_000);
        case.fault("crash", MEMBER, crashed..crashed + 1);
        case.fault(silence, MEMBER, silent..silent + 12);
        case.expect("*", "reprocessed = 0");

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::SessionExpired));
    }
}

#[test]
fn commits_do_not_fail_for_an_eviction_from_which_the_member_has_recovered() {
    for mut case in cases(4, 40) {
        // At 60 s, the member has rejoined, but has not yet committed.
        let after_commits = case.draw(65..75);
        let cut = case.alternate(&[after_commits, 60]);
        let healed = cut + case.draw(30..40);

        // Only the pause outlasts the session of 45 s.
        case.topic("t", 1);
        case.producer("t", 60).with("rate = 1").start(60);
        case.member("t").with("commit = 'after'").processing_ms(900);
        case.fault("pause", MEMBER, 1..50);
        case.fault("isolate", MEMBER, cut..healed);

        let played = play(&case.text);
        played.assert(played.run.metrics.total(Harm::CommitOutage).amount > 0);
        played.assert(played.run.amount_in(Harm::CommitOutage, Some(Mode::SessionExpired)) == 0);
    }
}

#[test]
fn an_earlier_rejection_of_commits_does_not_hide_a_later_cause() {
    use Mode::{ClientCutOff, ClientPaused, NoCoordinator, RequestRejected, SessionExpired};
    let modes = [SessionExpired, RequestRejected, ClientCutOff, NoCoordinator, ClientPaused];
    for mut case in cases(10, 100) {
        let mode = case.alternate(&modes);
        let healed = case.draw(45..55);
        let within_session = case.draw(30..40);

        case.topic("t", 1);
        case.producer("t", 25).with("rate = 1");
        case.member("t").with("commit = 'after'").processing_ms(900);
        if mode == SessionExpired {
            // No commit succeeds between the rejections and the pause.
            case.setting("session.timeout.ms", 6_000);
            case.fault("pause", MEMBER, 9..healed);
        } else if mode == ClientCutOff {
            case.fault("isolate", MEMBER, 9..within_session);
        } else if mode == ClientPaused {
            case.fault("pause", MEMBER, 9..within_session);
        } else if mode == NoCoordinator {
            let action = case.choose(&["crash", "pause"]);
            case.fault(action, "broker(1)", 9..within_session);
        } else {
            // This commit is retried, so the last error is that of an outage that has ended.
            case.fault("reject-client", MEMBER, 20..healed);
            case.with("request = 'OffsetCommit'\nerror = 'REQUEST_TIMED_OUT'");
        }
        case.fault("reject-client", MEMBER, 5..9);
        if mode == ClientPaused {
            // Only a commit that is being retried waits for the end of the pause.
            case.with("request = 'OffsetCommit'\nerror = 'COORDINATOR_LOAD_IN_PROGRESS'");
        } else {
            case.with("request = 'OffsetCommit'\nerror = 'GROUP_AUTHORIZATION_FAILED'");
        }

        let played = play(&case.text);
        let whole = played.run.metrics.total(Harm::CommitOutage).amount;
        played.assert(played.run.amount_in(Harm::CommitOutage, Some(mode)) * 2 > whole);
    }
}

#[test]
fn an_earlier_rejection_of_sends_or_fetches_does_not_hide_a_later_cause() {
    for mut case in cases(6, 60) {
        let harm = case.alternate(&[Harm::WriteOutage, Harm::Stall]);
        let action = case.alternate(&["isolate", "crash", "pause"]);
        let healed = case.draw(30..40);
        let client = if harm == Harm::Stall { MEMBER } else { "client(producer-1)" };
        let target = if action == "isolate" { client } else { "broker(1)" };
        let mode = if action == "isolate" { Mode::ClientCutOff } else { Mode::OfflinePartition };

        case.topic("t", 1);
        case.producer("t", 25).with("rate = 1");
        case.member("t").with("commit = 'after'").processing_ms(900);
        case.fault(action, target, 9..healed);
        case.fault("reject-client", client, 5..9);
        if harm == Harm::Stall {
            case.with("request = 'Fetch'\nerror = 'NOT_LEADER_OR_FOLLOWER'");
        } else {
            case.with("request = 'Produce'\nerror = 'NOT_ENOUGH_REPLICAS'");
        }

        let played = play(&case.text);
        let rejected = played.run.amount_in(harm, Some(Mode::RequestRejected));
        played.assert(rejected > 0);
        played.assert(played.run.amount_in(harm, Some(mode)) > rejected);
    }
}

#[test]
fn a_few_failed_commits_have_their_own_why() {
    let modes = [Mode::EvictedWhileProcessing, Mode::RequestRejected, Mode::SessionExpired];
    for mut case in cases(6, 60) {
        let mode = case.alternate(&modes);
        let seconds = case.draw(8..12);

        case.topic("t", 1);
        case.producer("t", 10).with("rate = 1");
        case.member("t").with("commit = 'after'").processing_ms(900);
        if mode == Mode::RequestRejected {
            case.fault("reject-client", MEMBER, 5..seconds);
            case.with("request = 'OffsetCommit'\nerror = 'GROUP_AUTHORIZATION_FAILED'");
        } else if mode == Mode::SessionExpired {
            case.setting("session.timeout.ms", 6_000);
            case.fault("pause", MEMBER, 5..5 + seconds);
        } else {
            // Only the poll that returns this burst takes too long.
            case.setting("max.poll.interval.ms", 5_000).with("end = 'crash'\nend-at = '26s'");
            case.producer("t", seconds).start(12);
        }

        // The commit of another group is delayed for much longer, but it does not fail.
        if case.alternate(&[false, true]) {
            case.topic("u", 1);
            case.producer("u", 10).with("rate = 1");
            case.member("u").with("commit = 'after'").processing_ms(900);
            case.fault("isolate", "client(consumer-2)", 5..30);
        }
        case.expect("*", "failed-commits = 0");

        let played = play(&case.text);
        played.assert(played.run.measured("failed-commits") > Some(0));
        played.assert(played.why() == Some(mode));

        // The JSON report and a replay agree with the answer.
        played.assert(played.run.modes[0].name == mode.name());
        let variant = &played.scenario.variants[0];
        let mut told = explain(variant, &played.outcome, &Wanted::All).unwrap();
        played.run.add_explanations_of_metrics(&mut told);
        let first = told.iter().find(|explanation| explanation.is(Harm::CommitOutage));
        played.assert(first.is_some_and(|explanation| explanation.mode == Some(mode)));
    }
}

fn is_unclaimed(what: &TraceKind) -> bool {
    matches!(what, TraceKind::Observed(Observation::Group(_, GroupEvent::Unclaimed { .. })))
}

#[test]
fn repeats_after_a_reset_are_not_blamed_on_a_harmless_lost_revocation() {
    const COPIER: &str = "commit = 'transaction'\noutput = 'results'\nend = 'stop'";

    for mut case in cases(3, 30) {
        let records = case.draw(30..50);
        let partitions = case.draw(3..6);
        let upgraded = case.draw(2..6);
        let offset = case.draw(0..2);

        case.topic("t", partitions);
        case.topic("results", 1);
        case.producer("t", records).with("keys = 100");

        // The group upgrades and downgrades between two heartbeats of its idle first member. That
        // member then still has a partition that is meant for the third.
        case.member("t").with(COPIER).with("end-at = '30s'\nback-after = '10s'");
        case.setting("heartbeat.interval.ms", 14_000);
        case.member("t").with(COPIER).start(upgraded).with("end-at = '10s'");
        case.with("config.'group.protocol' = 'consumer'");
        case.member("t").with(COPIER).start(upgraded + 2).with("end-at = '30s'");

        case.with("[[fault]]\ndo = 'reset-offsets'\ntarget = 't'\ngroup = 't'\nat = '35s'");
        case.with(&format!("to-offset = {offset}"));

        let played = play(&case.text);
        played.assert(played.outcome.trace.iter().any(|event| is_unclaimed(&event.what)));
        played.assert(played.run.amount_in(Harm::Duplicated, Some(Mode::OffsetsMoved)) > 0);
        played.assert(!played.has_mode(Mode::LostRevocation));
    }
}

/// The coordinator expires the unused transactional id of a member. That member then dies at its
/// next record, and only afterwards does its group wait for it.
fn crash_loop(mut case: Case) -> Played {
    let expiration = case.draw(10..30);
    let woken = expiration + case.draw(20..35);
    let records = case.draw(2..5);

    case.with(&format!("'transactional.id.expiration.ms' = {}", expiration * 1_000));
    case.with("'transaction.remove.expired.transaction.cleanup.interval.ms' = 5000");
    case.topic("t", 1);
    case.topic("results", 1);
    case.producer("t", records).with("rate = 2");
    case.producer("t", records).with("rate = 2").start(woken);
    case.member("t").with("commit = 'transaction'\noutput = 'results'");
    case.expect("*", "fatal-error = 0");

    let played = play(&case.text);
    played.assert(played.run.metric("fatal-error") > 1);
    played
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_later_mode_does_not_explain_a_crash_loop() {
    for played in cases(2, 12).map(crash_loop) {
        played.assert(played.why() == Some(Mode::TransactionalIdUnknown));
        played.assert(played.has_mode(Mode::DeadMember));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_shorter_crash_loop_is_not_called_a_fix() {
    // A run waits longer for such a member, so it dies more often.
    const PATIENT: &str = "config.'max.poll.interval.ms' = 3600000\n[expect]";

    let mut shorter_loops = 0;
    for usual in cases(2, 12).map(crash_loop) {
        let played = play(&usual.text.replace("[expect]", PATIENT)).investigated();
        let experiment = played.experiment();
        played.assert(experiment.harm == Harm::FatalError && experiment.is_testable);
        if let Some(fix) = &played.run.fix {
            played.assert(play(&fix.scenario).run.metric("fatal-error") == 0);
        }

        // The search changes the settings of the file, and with the default the run ends sooner.
        let left = usual.run.metric("fatal-error");
        if (1..=played.run.metric("fatal-error") / 2).contains(&left) {
            shorter_loops += 1;
        }
    }
    assert!(shorter_loops > 0, "no case has a change that only halves the deaths");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_fix_does_not_depend_on_the_place_of_the_failing_record_in_its_poll() {
    for mut case in cases(2, 12) {
        let failing = 10 * case.draw(3..7);
        let following = case.alternate(&[0, 15]);
        let named = format!("record = {failing}");

        // The failing record is the first of its poll, and may be the last of the log.
        case.topic("t", 1);
        case.producer("t", failing + 1 + following).with("start = 'past'");
        case.member("t").processing_ms(110).start(0);
        case.setting("max.poll.records", 10).setting("auto.commit.interval.ms", 30_000);
        case.with("config.'auto.offset.reset' = 'earliest'");
        case.fault("processing-fails", "group(t)", 0..20).with(&named);
        case.expect("*", "reprocessed = 0");

        let played = play(&case.text).investigated();
        played.assert(played.offers(FixKind::Fix, "") || played.offers(FixKind::Trade, ""));

        let fix = played.run.fix.as_ref().unwrap();
        let other = format!("record = {}", failing - case.draw(2..10));
        let moved = play(&fix.scenario.replace(&named, &other));
        moved.assert(moved.run.metric("reprocessed") == 0);
    }
}

#[test]
fn a_met_expectation_is_named_before_harm_that_it_is_not_about() {
    for mut case in cases(4, 40) {
        let restarted = case.draw(6..15);
        let is_asked = case.alternate(&[false, true]);
        let outage = if is_asked { ", write-outage = '> 1s'" } else { "" };
        let selector = case.alternate(&["*", "*", "topic=t", "*"]);
        let place = if selector == "*" { "" } else { " in topic t" };
        let of_run = case.choose(&["lost", "duplicated", "reordered", "failed", "fatal-error"]);
        let other = if selector == "*" { of_run } else { "lost" };

        case.topic("t", 1);
        case.producer("t", 10).with("rate = 1");
        case.fault("controlled-shutdown", "broker(1)", 2..restarted);
        case.expect(selector, &format!("{other} = 0{outage}"));

        let played = play(&case.text);
        let answer = played.answer();
        played.assert(answer.starts_with(if is_asked { "AS EXPECTED" } else { "PASS" }));
        played.assert(answer.contains(&format!("✓ {other}{place} 0")));
        played.assert(answer.contains("Why") == is_asked);
    }
}

#[test]
fn keys_are_not_said_to_stay_if_one_has_moved() {
    let clients = Vec::from_iter(ClientProfile::all().iter().map(|it| it.name));
    let mut results = BTreeSet::new();
    for mut case in cases(12, 200) {
        let partitions = case.draw(2..7);
        case.topic("t", partitions);
        for start in 0..case.draw(1..4) {
            let client = case.choose(&clients);
            case.producer("t", 4).start(start * 4).with(&format!("keys = 1\nclient = '{client}'"));
        }
        if case.alternate(&[false, false, true]) {
            case.with("[[fault]]\nat = '0s'\ndo = 'create-partitions'\ntarget = 't'\ncount = 7");
        }
        case.expect("*", "key-moved = 0");

        // All records have the same key.
        let played = play(&case.text);
        let used = BTreeSet::from_iter(played.outcome.timeline.records().map(|it| it.partition));
        if played.run.conclusion.expectations[0].check == Check::Met {
            played.assert(used.len() == 1);
            results.insert("met");
        } else if used.len() > 1 {
            results.insert("moved");
        }
    }
    assert_eq!(results, BTreeSet::from(["met", "moved"]));
}

#[test]
fn no_expectation_is_met_by_a_metric_whose_clients_are_missing() {
    const OF_GROUPS: [&str; 6] =
        ["skipped", "reprocessed", "lag", "stall", "processing-delay", "rebalancing"];
    const OF_ACKS: [&str; 2] = ["latency", "write-outage"];

    for mut case in cases(6, 60) {
        let has_acks = case.alternate(&[false, true]);
        let has_group = case.alternate(&[false, false, true]);
        let records = case.draw(1..20);
        let of_groups = case.choose(&OF_GROUPS);
        let of_acks = case.choose(&OF_ACKS);

        case.topic("t", 1);
        case.producer("t", records);
        if !has_acks {
            case.text = case.text.replace("acks = 'all'", "acks = '0'");
        }
        if has_group {
            case.member("t");
        }
        case.expect("*", &format!("{of_groups} = 0, {of_acks} = 0"));

        let played = play(&case.text);
        for expected in &played.run.conclusion.expectations {
            let is_measured = if expected.name == of_groups { has_group } else { has_acks };
            played.assert(expected.is_checked() == is_measured);
        }
    }
}

/// The setting that limits the wait of a send while no broker responds, by
/// `docs/reference/clients.md`.
fn limit_in_outage(client: &ClientProfile) -> &'static str {
    if client.is(Trait::ExpiresWithRequest) {
        "request.timeout.ms"
    } else if client.is(Trait::Queues) {
        "delivery.timeout.ms"
    } else {
        "max.block.ms"
    }
}

#[test]
fn the_sends_of_every_client_expire_in_an_outage_as_configured() {
    const DEFAULT_LIMIT: u64 = 60;

    let clients = Vec::from_iter(ClientProfile::all());
    for mut case in cases(clients.len(), 150) {
        let client = case.alternate(&clients);
        let key = limit_in_outage(client);
        let limit = if client.has(key) { case.draw(25..40) } else { DEFAULT_LIMIT };
        let overdue = case.draw(5..20);

        case.topic("t", 1);
        case.producer("t", limit + overdue + 10).with("rate = 1");
        case.with(&format!("client = '{}'", client.name));
        if client.has(key) {
            case.setting(key, limit * 1_000);
        }
        let calm = case.text.clone();

        case.fault("controlled-shutdown", "broker(1)", 3..3 + limit + overdue);
        let long = play(&case.text);
        long.assert(long.run.metric("failed") >= overdue);

        case.text = calm;
        case.fault("controlled-shutdown", "broker(1)", 3..5);
        let short = play(&case.text);
        // The one record that lingers when the broker stops can use up its retries.
        let may_fail = u64::from(client.producer().linger.as_millis() > 500);
        short.assert(short.run.metric("failed") <= may_fail);
    }
}

#[test]
fn the_advice_for_a_full_group_names_its_limit_and_helps() {
    for mut case in cases(2, 24) {
        let protocol = case.alternate(&["classic", "consumer"]);
        let key = case.alternate(&["group.max.size", "group.consumer.max.size"]);
        let size = case.draw(1..4);
        let limit = format!("'{key}' = {size}");

        case.with(&limit).topic("t", 4);
        case.producer("t", 20).with("rate = 1");
        for _ in 0..=size {
            case.member("t").with(&format!("config.'group.protocol' = '{protocol}'"));
        }
        let last_start = case.draw(5..10);
        case.start(last_start);

        let full = play(&case.text);
        full.assert(full.why() == Some(Mode::MemberRejected));
        full.assert(full.answer().contains(key) && full.answer().contains("help member-rejected"));
        assert!(
            Language::English.mode_fix(Mode::MemberRejected).unwrap().contains("raise its limit")
        );

        let raised = play(&case.text.replace(&limit, &format!("'{key}' = {}", size + 1)));
        raised.assert(!raised.has_mode(Mode::MemberRejected));
    }
}

/// The coordinator flushes its log when the first transaction of `job` is complete. During the
/// second one, it loses the records of `other`, and later that of `job`.
#[test]
fn a_forgotten_transaction_is_not_blamed_on_the_loss_of_another() {
    for mut case in cases(2, 10) {
        let second_loss = case.draw(32..36);

        case.text = case.text.replace("brokers = 1", "brokers = 1\nwriteback = 'never'");
        case.with("'transaction.version' = 0\n'log.flush.interval.messages' = 4");
        case.with("'log.flush.offset.checkpoint.interval.ms' = 500");
        case.with("'log.initial.task.delay.ms' = 500");
        case.topic("t", 1);
        case.setting("flush.messages", 1);
        case.producer("t", 20).with("rate = 0.5\ntransaction = 10\naborts = 2");
        case.with("config.'transactional.id' = 'job'");
        case.producer("t", 9).start(19).with("rate = 1\nexit-after = '300ms'");
        case.with("config.'transactional.id' = 'other'");
        case.fault("power-loss", "broker(1)", 19..20);
        case.fault("power-loss", "broker(1)", second_loss..second_loss + 1);

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::ReplicaLostPower));

        let cause = answer(&played.run, Language::English).cause.unwrap();
        played.assert(cause.contains(&format!("lost power at {second_loss}.5 s")));
    }
}

#[test]
fn a_duplicate_behind_a_transactional_stage_is_blamed_on_its_reader() {
    for mut case in cases(2, 12) {
        let (client, mode) = case.alternate(&[
            ("java", Mode::AbortedRecordsRead),
            ("kafka-go", Mode::ClientReturnsAborted),
            ("sarama", Mode::AbortedRecordsRead),
        ]);
        let crash = case.draw(4..7);

        case.topic("in", 1);
        case.topic("out", 1);
        case.producer("in", 20).with("rate = 100");
        case.member("in").with("output = 'out'\ncommit = 'transaction'");
        case.with("config.'auto.offset.reset' = 'earliest'");

        // This one could read the aborted copies too, but begins behind them.
        case.with("[[workload]]\nkind = 'consume'\ntopic = 'out'\ngroup = 'late'").start(20);
        case.member("out").with(&format!("client = '{client}'"));
        case.with("config.'auto.offset.reset' = 'earliest'");

        case.fault("crash", MEMBER, crash..crash + 2);
        case.with("[[fault]]\ndo = 'drop-message'\nrequest = 'EndTxn'\ndirection = 'request'");
        case.with(&format!("at = '0s'\nfor = '{}s'", crash + 1));
        case.expect("*", "duplicated = 0");

        let played = play(&case.text).investigated();
        played.assert(played.why() == Some(mode) && !played.answer().contains("at least once"));
        played.assert(played.offers(FixKind::Fix, "") && !played.answer().contains("late) starts"));
    }
}

#[test]
fn a_key_that_moves_is_blamed_on_the_partitioner_only_if_that_has_no_hash() {
    for mut case in cases(3, 30) {
        let client = case.alternate(&["kafka-go", "java", "librdkafka"]);
        let count = case.draw(3..8);

        case.topic("t", 2);
        case.producer("t", 80).with(&format!("rate = 20\nkeys = 20\nclient = '{client}'"));
        case.setting("metadata.max.age.ms", 500);
        case.member("t").start(6).with("config.'auto.offset.reset' = 'earliest'");
        case.setting("max.partition.fetch.bytes", 200);
        case.with("[[fault]]\nat = '2s'\ndo = 'create-partitions'\ntarget = 't'");
        case.with(&format!("count = {}", count * 2 + 1));

        let played = play(&case.text);
        played.assert(played.has_mode(Mode::KeyInSeveralPartitions) == (client == "kafka-go"));
        played.assert(played.has_mode(Mode::PartitionCountChanged) == (client != "kafka-go"));
    }
}

#[test]
fn separate_transactional_ids_are_a_trade() {
    for mut case in cases(2, 10) {
        let key = case.alternate(&["'transactional.id'", "transactional.id"]);

        case.topic("t", 1);
        for start in [0, case.draw(1..4)] {
            case.producer("t", 10).start(start).with(&format!("rate = 2\nconfig.{key} = 'job'"));
        }

        let played = play(&case.text).investigated();
        played.assert(played.offers(FixKind::Trade, "a transactional.id for each producer"));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn disks_of_one_fault_take_turns_even_in_a_short_run() {
    for mut case in cases(2, 10) {
        let at = case.draw(3..8);
        let replicas = case.alternate(&[1, 3]);

        case.text = case.text.replace(CLUSTER, "duration = '12s'");
        case.with(&format!("[[topic]]\nname = 't'\nreplication-factor = {replicas}"));
        case.producer("t", 10).with("rate = 1");
        case.fault("disk-replace", "disk(brokers)", at..at + 1);

        let played = play(&case.text).investigated();
        played.assert(played.offers(FixKind::Fix, "one machine at a time"));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn an_operator_is_advised_not_to_enable_unclean_elections() {
    for mut case in cases(2, 10) {
        let at = case.draw(2..6);
        let target = case.alternate(&["t", "brokers"]);

        case.text = case.text.replace(CLUSTER, "");
        case.with("[[topic]]\nname = 't'\nreplicas = [[1, 2]]");
        case.producer("t", 10).with("rate = 1");
        case.fault("controlled-shutdown", "broker(2)", at..13);
        case.fault("crash", "broker(1)", 12..30);
        case.with(&format!("[[fault]]\nat = '1s'\ndo = 'alter-config'\ntarget = '{target}'"));
        case.with("config.'unclean.leader.election.enable' = true");

        let played = play(&case.text).investigated();
        played.assert(played.offers(FixKind::Fix, "election.enable=false in fault 3"));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn more_deliveries_are_a_fix_only_for_a_short_failure() {
    for mut case in cases(2, 10) {
        let seconds = case.alternate(&[1, 20]);
        let ms = case.draw(150..200);

        case.with("'share.coordinator.state.topic.replication.factor' = 1");
        case.with("'share.coordinator.state.topic.min.isr' = 1");
        case.topic("t", 1);
        case.producer("t", 8).with("rate = 1");
        case.with("[[workload]]\nkind = 'share'\ntopic = 't'\ngroup = 'g'\non-error = 'release'");
        case.processing_ms(ms).setting("share.delivery.count.limit", 2);
        case.fault("processing-fails", MEMBER, 2..2 + seconds);

        let played = play(&case.text).investigated();
        played.assert(played.why() == Some(Mode::DeliveriesUsedUp));
        played.assert(played.offers(FixKind::Fix, "count.limit=10") == (seconds == 1));
    }
}

/// The member waits in its commit until the old session of the broker has expired.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_longer_poll_interval_is_offered_if_a_commit_outlasts_a_short_crash() {
    for mut case in cases(2, 10) {
        let at = case.draw(2..6);
        let interval_ms = case.draw(7_000..7_500);

        case.topic("t", 1);
        case.producer("t", 8).with("rate = 1");
        case.text = case.text.replace("acks = 'all'", "acks = '0'");
        case.member("t").with("commit = 'after'").processing_ms(800);
        case.setting("max.poll.records", 1).setting("max.poll.interval.ms", interval_ms);
        case.fault("crash", "broker(1)", at..at + 1);
        case.expect("*", "reprocessed = 0");

        let played = play(&case.text).investigated();
        played.assert(played.why() == Some(Mode::EvictedWhileProcessing));
        played.assert(played.offers(FixKind::Fix, "max.poll.interval.ms"));
    }
}

#[test]
fn the_lag_of_a_slow_member_has_its_why_wherever_the_peak_falls() {
    for mut case in cases(6, 60) {
        let records = 100 + case.number % 4;
        let work_ms = case.choose(&[100, 200, 250]);

        case.topic("t", 1);
        case.producer("t", records).with("rate = 20");
        case.member("t").processing_ms(work_ms);
        case.expect("*", "lag = '< 20'");

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::ConsumerBacklog));

        // The member has its records long before it gets to them.
        played.assert(!played.answer().contains(" to fetch "));
    }
}

#[test]
fn a_stop_lasts_until_some_time_only_if_its_client_returns() {
    for mut case in cases(8, 24) {
        let client = case.alternate(&["client(producer-1)", "client(producer-1)", MEMBER, MEMBER]);
        let returns = case.alternate(&[false, true]);

        case.topic("t", 1);
        case.producer("t", 20).with("rate = 2");
        case.member("t").with("clients = 2");
        let is_clean = client == MEMBER && case.number % 8 > 3;
        case.fault(if is_clean { "controlled-shutdown" } else { "crash" }, client, 3..6);
        if !returns {
            case.text = case.text.replace("for = '3s'", "");
        }
        case.expect("*", "throughput = '> 1000'");

        let played = play(&case.text);
        played.assert(played.answer().contains("3.500s ! "));
        played.assert(played.answer().contains(", until ") == returns);
    }
}

#[test]
fn a_row_has_the_length_of_a_wait_that_is_too_short_to_be_harm() {
    for mut case in cases(1, 6) {
        let crashed = case.draw(3..8);

        case.topic("t", 1);
        case.producer("t", 60).with("rate = 2");
        case.member("t").with("commit = 'after'");
        case.fault("crash", MEMBER, crashed..crashed + 1);

        let played = play(&case.text).investigated();
        let metric = played.experiment().goal.harm.metric().unwrap();
        let fix = played.run.fix.as_ref().unwrap();
        let own = play(&fix.scenario).run.metrics.shown(metric);
        played.assert(metric.is_time() && own > 0 && fix.tried.worst >= Some(own));
    }
}

#[test]
fn no_fix_for_unasked_harm_lets_a_passing_file_fail() {
    for mut case in cases(1, 6) {
        let resumed = case.draw(13..16);

        // The member is removed before its first commit, and then starts at the latest offset.
        case.topic("t", 1);
        case.producer("t", 40).with("rate = 2");
        case.member("t").setting("session.timeout.ms", 6_000);
        case.fault("pause", MEMBER, 4..resumed);
        case.expect("*", "reprocessed = 0");

        let played = play(&case.text).investigated();
        played.assert(played.experiment().harm == Harm::Skipped);

        let fix = played.run.fix.as_ref().unwrap();
        played.assert(play(&fix.scenario).run.metric("reprocessed") == 0);
    }
}
