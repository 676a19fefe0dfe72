//! Waits that depend on the network, in a cluster of three brokers.

use std::collections::BTreeSet;
use std::ops::Range;

use faultline_run_report::{FixKind, Harm, Mode, Owner, tab};
use faultline_statement::Fact;

use super::{Case, MEMBER, Played, cases, play};

const PRODUCER: &str = "client(producer-1)";

impl Case {
    /// Replaces the cluster. Broker 1 leads the topic `t`, and broker 2 would follow it as leader.
    fn three_brokers(&mut self, latency_ms: u64) {
        let seed = self.number + 1;
        self.text = format!(
            "# A case.
            seed = {seed}
            [cluster]
            brokers = 3
            racks = ['a', 'b', 'c']
            latency = '{latency_ms}ms'
            [cluster.config]
            'broker.session.timeout.ms' = 3000
            'broker.heartbeat.interval.ms' = 500
            'offsets.topic.num.partitions' = 1
            'transaction.state.log.num.partitions' = 1
            'replica.selector.class' = 'org.apache.kafka.common.replica.RackAwareReplicaSelector'
            [[topic]]
            name = 't'
            replicas = [[1, 2, 3]]
            "
        );
    }

    /// Takes the topic off broker 1, which stays the coordinator.
    fn spare_topic(&mut self) {
        self.text = self.text.replace("[[1, 2, 3]]", "[[2, 3]]");
    }

    /// The producer soon finds a new leader, so the member always has records to read.
    fn steady_load(&mut self) -> &mut Case {
        self.producer("t", 60).with("rate = 2");
        self.setting("request.timeout.ms", 2_000).setting("metadata.max.age.ms", 1_000);
        self.setting("reconnect.backoff.ms", 1_000);
        self.setting("socket.connection.setup.timeout.ms", 500);
        self.setting("socket.connection.setup.timeout.max.ms", 500);
        self.member("t")
    }

    /// Adds a second group that reads `t`.
    fn other_group(&mut self) -> &mut Case {
        self.with("[[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'other'")
    }

    /// Separates a client from some brokers. It begins half a second before a [`Case::fault`].
    fn cut(&mut self, client: &str, brokers: &str, seconds: Range<u64>) {
        let Range { start, end } = seconds;
        self.with(&format!("[[fault]]\ndo = 'partition'\ngroups = [['{client}'], ['{brokers}']]"));
        self.with(&format!("at = '{start}s'\nfor = '{}s'", end - start));
    }
}

impl Played {
    /// Whether a fix of any kind has this text in its name.
    fn recommends(&self, text: &str) -> bool {
        self.run.fix.as_ref().is_some_and(|it| it.tried.change.contains(text))
    }

    /// The changes that have a row.
    fn rows(&self) -> impl Iterator<Item = &str> {
        self.experiment().trials.iter().map(|tried| tried.change.as_str())
    }
}

#[test]
fn a_member_that_waits_for_a_deposed_leader_has_missed_the_new_one() {
    for mut case in cases(6, 60) {
        let action = case.alternate(&["isolate", "pause", "power-loss"]);
        let healed = case.draw(32..38);

        case.three_brokers(1);
        case.steady_load();
        case.fault(action, "broker(1)", 9..healed);
        if case.alternate(&[false, true]) {
            case.fault("reject-client", MEMBER, 5..8);
            case.with("request = 'Fetch'\nerror = 'NOT_LEADER_OR_FOLLOWER'");
        }

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::ClientMissesLeader));

        // The producer has missed the leader too, but only for a moment.
        played.assert(played.answer().replace(" (group t)", "").contains("consumer-1 waited"));
        played.assert(
            played.run.first_explanation().is_some_and(|explanation| explanation.root == [1]),
        );
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_member_that_has_missed_the_leader_gets_the_timeout_of_its_own_library() {
    let libraries = [
        ("java", Some("request.timeout.ms")),
        ("aiokafka", Some("request_timeout_ms")),
        ("franz-go", None),
    ];
    for mut case in cases(3, 6) {
        let (library, option) = case.alternate(&libraries);
        let healed = case.draw(38..44);

        case.three_brokers(1);
        case.steady_load().with(&format!("client = '{library}'"));
        case.fault("isolate", "broker(1)", 9..healed);

        let played = play(&case.text).investigated();
        played.assert(option.is_none_or(|name| played.recommends(name)));
        played.assert(played.rows().all(|row| !row.contains("ProduceRequestTimeout")));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_recommended_timeout_is_longer_than_any_member_lets_a_fetch_wait() {
    for mut case in cases(2, 6) {
        let held_ms = case.draw(5_000..8_000);
        let healed = case.draw(38..44);

        // The producer's timeout could be shortened too, and both get the same value.
        case.three_brokers(1);
        case.producer("t", 60).with("rate = 2").setting("request.timeout.ms", 6_000);
        case.member("t");
        if case.alternate(&[false, true]) {
            case.other_group();
        }
        case.setting("fetch.max.wait.ms", held_ms);
        case.fault("isolate", "broker(1)", 9..healed);
        case.expect("*", "stall = '< 15s'");

        let played = play(&case.text).investigated();
        let mut timeouts_ms: Vec<u64> = Vec::new();
        for row in played.rows() {
            let words = row.split(' ').map(|word| word.trim_start_matches("consumer."));
            let values = words.filter_map(|word| word.strip_prefix("request.timeout.ms="));
            timeouts_ms.extend(values.map(|value| value.parse::<u64>().unwrap()));
        }
        played.assert(timeouts_ms.iter().min().is_some_and(|shortest| *shortest > held_ms));
    }
}

#[test]
fn a_cut_that_does_not_prolong_a_wait_is_not_its_reason() {
    for mut case in cases(6, 60) {
        let action = case.alternate(&["isolate", "pause", "power-loss"]);
        let brokers = case.alternate(&["broker(2)", "brokers"]);
        let cut = case.draw(11..16)..case.draw(25..36);

        // The member's fetch from broker 1 times out at 39 s, with the cut and without it.
        case.three_brokers(1);
        case.steady_load();
        case.fault(action, "broker(1)", 9..45);
        case.cut(MEMBER, brokers, cut);

        let played = play(&case.text);
        let amount = |mode| played.run.amount_in(Harm::Stall, Some(mode));
        played.assert(amount(Mode::ClientMissesLeader) > 20_000);
    }
}

#[test]
fn a_cut_that_does_not_prolong_the_search_for_a_coordinator_is_not_its_reason() {
    for mut case in cases(3, 30) {
        let action = case.alternate(&["isolate", "pause", "power-loss"]);
        let cut = case.draw(11..16)..case.draw(25..36);

        case.three_brokers(1);
        case.spare_topic();
        case.steady_load().with("commit = 'after'");
        case.fault(action, "coordinator(t)", 9..45);
        case.cut(MEMBER, "brokers", cut);

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::CoordinatorFoundLate));
    }
}

#[test]
fn only_a_cut_can_hide_that_a_process_has_ended() {
    for mut case in cases(4, 40) {
        let action = case.alternate(&["crash", "controlled-shutdown"]);
        let healed = case.draw(31..37);

        // Without the cut, the broker's machine would reset the connections at once.
        case.three_brokers(1);
        case.steady_load();
        case.fault(action, "broker(1)", 10..50);
        case.cut(MEMBER, "brokers", 9..healed);

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::ClientCutOff));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_timeout_that_cannot_reach_the_waiting_client_is_no_fix() {
    let members = [
        "commit = 'after'\nclient = 'kafka-go'\n\
         config.'socket.connection.setup.timeout.ms' = 30000",
        "commit = 'transaction'\noutput = 'o'\n[[topic]]\nname = 'o'\nreplicas = [[2, 3]]",
    ];
    for mut case in cases(6, 12) {
        let member = case.alternate(&members);
        let healed = case.draw(45..50);

        case.three_brokers(1);
        case.spare_topic();
        case.producer("t", 60).with("rate = 2");
        case.member("t").with(member);
        case.fault("power-loss", "broker(1)", 9..healed);

        // kafka-go stalls only if the dead broker is still the coordinator when it looks again.
        let is_stage = member.contains("output");
        if !is_stage {
            case.text = case.text.replace("timeout.ms' = 3000", "timeout.ms' = 9000");
        }

        // The timeout does reach this group. It stalls too if it waits for its commits.
        if let Some(commit) = case.alternate(&[None, Some("automatic"), Some("after")]) {
            case.other_group().with(&format!("commit = '{commit}'"));
        }

        let played = play(&case.text).investigated();
        played.assert(played.why() == Some(Mode::CoordinatorFoundLate));

        // The timeout does reach the producer of a stage.
        played.assert(played.recommends("request.timeout.ms=") == is_stage);
        if !is_stage {
            played.assert(played.experiment().harm == Harm::Stall);
            let has_advice = played.answer().contains("`faultline help coordinator-found-late");
            played.assert(has_advice || played.recommends("broker.session.timeout.ms="));
        }
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_producers_timeout_is_no_fix_for_failing_commits() {
    for mut case in cases(3, 12) {
        let library = case.alternate(&["franz-go", "kafka-go", "kafka-go"]);
        let commit = case.alternate(&["after", "after", "automatic"]);

        case.three_brokers(1);
        case.spare_topic();
        case.producer("t", 60).with("rate = 2");
        case.member("t").with(&format!("commit = '{commit}'\nclient = '{library}'"));
        if case.alternate(&[false, true]) {
            case.other_group();
        }
        case.fault("power-loss", "broker(1)", 9..50);
        case.expect("*", "commit-outage = '< 10s'");

        let played = play(&case.text).investigated();
        played.assert(played.experiment().harm == Harm::CommitOutage);

        // That key also bounds a commit of the other group, which has the Java client.
        let steps = played.run.fix.iter().flat_map(|fix| &fix.steps);
        for step in steps.filter(|step| step.change.contains("request.timeout.ms=")) {
            played.assert(matches!(&step.owner, Owner::Group { name, .. } if name == "other"));
        }
    }
}

#[test]
fn the_wait_for_a_fetch_ends_with_the_stall_that_it_explains() {
    for mut case in cases(3, 30) {
        let healed = case.draw(18..24);

        // The connection survives the cut, and the member goes on fetching over it.
        case.three_brokers(1);
        case.steady_load();
        case.fault("isolate", MEMBER, 9..healed);
        case.expect("*", "stall = '< 5s'");

        let played = play(&case.text);
        let explanation = played.run.first_explanation().expect("the member has stalled");
        let waited_ms = explanation.statements.iter().find_map(|it| match it.fact {
            Fact::Waited { total_ms, .. } => Some(total_ms),
            _ => None,
        });
        let stall_ms = played.run.metrics.total(Harm::Stall).amount;
        played.assert(waited_ms.is_some_and(|waited_ms| waited_ms.abs_diff(stall_ms) < 100));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_producer_that_waits_longer_is_no_fix_for_the_wait_of_a_reader() {
    let readers = [
        ("", "read-delay", Harm::ReadDelay),
        ("group = 'g'\nclient = 'franz-go'", "processing-delay", Harm::ProcessingDelay),
        ("group = 'g'\nclient = 'sarama'", "stall", Harm::Stall),
    ];
    for mut case in cases(3, 9) {
        let (reader, metric, harm) = case.alternate(&readers);
        let healed = case.draw(45..50);

        case.three_brokers(1);
        case.producer("t", 60).with("rate = 2").setting("metadata.max.age.ms", 1_000);
        case.setting("request.timeout.ms", 8_000).setting("reconnect.backoff.ms", 2_000);
        if harm == Harm::ReadDelay {
            // Only runs with transactions have this metric.
            case.producer("t", 1).with("transaction = 1\nconfig.'transactional.id' = 'job'");
        }
        case.with("[[workload]]\nkind = 'consume'\ntopic = 't'").with(reader);
        case.fault("isolate", "broker(1)", 9..healed);
        case.expect("*", &format!("{metric} = '< 10s'"));

        let played = play(&case.text).investigated();
        played.assert(played.experiment().harm == harm);

        // A producer that waits longer leaves less to read, which does not help the reader.
        played.assert(!played.recommends("request.timeout.ms=30000"));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_timeout_that_does_not_help_has_a_row_and_is_no_fix() {
    for mut case in cases(2, 6) {
        let library = case.alternate(&["java", "franz-go"]);
        let healed = case.draw(30..36);

        case.three_brokers(1);
        case.producer("t", 60).with("rate = 2");
        case.member("t").with(&format!("client = '{library}'"));
        case.fault("isolate", PRODUCER, 9..healed);
        case.expect("*", "write-outage = '< 10s'");

        let played = play(&case.text).investigated();
        played.assert(played.rows().any(|row| row.contains("request.timeout.ms=")));
        played.assert(played.run.fix.is_none());
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_change_for_several_libraries_is_one_item_that_names_each_option_once() {
    for mut case in cases(1, 4) {
        let action = case.alternate(&["power-loss", "isolate"]);

        case.three_brokers(1);
        case.spare_topic();
        case.producer("t", 60).with("rate = 2");
        case.member("t").with("commit = 'after'\nclient = 'franz-go'");
        case.other_group();
        case.fault(action, "broker(1)", 9..45);

        let played = play(&case.text).investigated();
        let row = played.rows().find(|row| row.contains("DialTimeout=2s")).unwrap();
        let options = Vec::from_iter(row.split(" and "));
        played.assert(options.len() > 1 && options.len() == BTreeSet::from_iter(&options).len());

        // This library has a request timeout only in its producer.
        played.assert(!played.answer().contains("ProduceRequestTimeout"));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_member_that_connects_to_a_dead_broker_gets_a_shorter_connection_timeout() {
    for mut case in cases(1, 4) {
        let away = case.draw(1..3);

        // The member returns before the controller has noticed the failure.
        case.three_brokers(1);
        case.spare_topic();
        case.steady_load().with("commit = 'after'");
        case.setting("socket.connection.setup.timeout.ms", 25_000);
        case.with(&format!("end = 'stop'\nend-at = '9s'\nback-after = '{away}s'"));
        case.fault("power-loss", "broker(1)", 9..50);
        case.expect("*", "stall = '< 15s'");

        let played = play(&case.text).investigated();
        played.assert(played.why() == Some(Mode::CoordinatorFoundLate));
        played.assert(played.offers(FixKind::Fix, "socket.connection.setup.timeout.ms="));
    }
}

#[test]
fn a_transaction_lacks_a_coordinator_only_until_a_new_one_is_elected() {
    for mut case in cases(6, 30) {
        let action = case.alternate(&["isolate", "pause", "power-loss"]);

        // The failure comes within a transaction, so that the producer waits for the coordinator,
        // or between two, so that the leader does.
        let records = case.alternate(&[1, 3]);

        case.three_brokers(1);
        case.spare_topic();
        case.producer("t", 30).with(&format!("rate = 1\ntransaction = {records}"));
        case.with("config.'transactional.id' = 'job'");
        case.fault(action, "coordinator(job)", 9..50);

        let played = play(&case.text);
        let amount = |mode| played.run.amount_in(Harm::WriteOutage, Some(mode));
        played.assert(amount(Mode::NoCoordinator) < 5_000);
        played.assert(amount(Mode::CoordinatorFoundLate) > 15_000);
    }
}

#[test]
fn a_commit_outage_beyond_its_limit_is_explained_however_short_it_is() {
    for mut case in cases(2, 20) {
        let ended = case.draw(10..20);

        case.topic("t", 1);
        case.producer("t", 25).with("rate = 1");
        case.member("t").with("commit = 'after'");
        case.fault("reject-client", MEMBER, 5..ended);
        case.with("request = 'OffsetCommit'\nerror = 'GROUP_AUTHORIZATION_FAILED'");
        case.expect("*", "commit-outage = '< 3s'");

        let played = play(&case.text).investigated();
        played.assert(played.why() == Some(Mode::RequestRejected));

        // The limit also holds on the other seeds, so the fault is proved to be needed.
        played.assert(played.answer().contains("It needs the fault"));
    }
}

#[test]
fn a_member_that_is_cut_off_together_with_the_old_leader_has_not_missed_the_new_one() {
    for mut case in cases(2, 20) {
        let healed = case.draw(32..50);

        case.three_brokers(1);
        case.steady_load().with("rack = 'a'");
        case.fault("isolate", "rack(a)", 9..healed);

        let played = play(&case.text);
        played.assert(played.why() == Some(Mode::ClientCutOff));
    }
}

#[test]
fn a_group_lacks_a_coordinator_only_until_a_new_one_is_elected() {
    for mut case in cases(6, 60) {
        let action = case.alternate(&["isolate", "pause", "power-loss"]);
        let protocol = case.alternate(&["classic", "consumer"]);
        let commit = case.choose(&["automatic", "after"]);
        let healed = case.draw(32..50);
        let is_cut_off = case.choose(&[false, false, true]);

        case.three_brokers(1);
        if commit == "after" {
            // Such a member commits only while it gets records, so its leader must stay.
            case.spare_topic();
        }
        case.steady_load().with(&format!("commit = '{commit}'"));
        case.with(&format!("config.'group.protocol' = '{protocol}'"));
        case.fault(action, "coordinator(t)", 9..healed);
        if is_cut_off {
            case.fault("isolate", MEMBER, 10..healed + 2);
        }

        // The broker's session expires within four seconds.
        let played = play(&case.text);
        for harm in [Harm::Stall, Harm::ProcessingDelay, Harm::CommitOutage] {
            played.assert(played.run.amount_in(harm, Some(Mode::NoCoordinator)) < 5_000);
        }

        let mode = if is_cut_off { Mode::ClientCutOff } else { Mode::CoordinatorFoundLate };
        let amount = |harm| played.run.amount_in(harm, Some(mode));
        played.assert(amount(Harm::CommitOutage).max(amount(Harm::Stall)) > 15_000);
    }
}

#[test]
fn a_commit_that_is_pending_when_its_member_crashes_counts_as_an_outage() {
    for mut case in cases(4, 20) {
        let commit = case.alternate(&["automatic", "after"]);
        let restart = case.alternate(&["", "", "back-after = '20s'", "back-after = '20s'"]);
        let crashed = case.draw(32..38);

        case.topic("t", 1);
        case.producer("t", 20).with("rate = 1");
        case.member("t").with(&format!("commit = '{commit}'")).processing_ms(900);
        case.setting("auto.commit.interval.ms", 500);
        case.with(&format!("end = 'crash'\nend-at = '{crashed}s'")).with(restart);
        case.fault("isolate", MEMBER, 9..40);

        // The outage begins with a failure, long before the crash.
        case.fault("reject-client", MEMBER, 8..9);
        case.with("request = 'OffsetCommit'\nerror = 'GROUP_AUTHORIZATION_FAILED'");

        let played = play(&case.text);
        let outage_ms = played.run.metrics.total(Harm::CommitOutage).amount;
        played.assert(outage_ms.abs_diff((crashed - 9) * 1_000) < 2_000);
    }
}

#[test]
fn a_pause_after_a_commit_has_failed_for_good_is_a_stall_and_no_commit_outage() {
    for mut case in cases(2, 20) {
        let paused = case.draw(28..32);
        let resumed = paused + case.draw(32..38);

        case.topic("t", 1);
        case.producer("t", 40).with("rate = 1");
        case.member("t").with("commit = 'after'").processing_ms(900);
        case.fault("pause", MEMBER, paused..resumed);
        case.fault("reject-client", MEMBER, 5..paused);
        case.with("request = 'OffsetCommit'\nerror = 'GROUP_AUTHORIZATION_FAILED'");

        let played = play(&case.text);
        let outage_ms = played.run.metrics.total(Harm::CommitOutage).amount;
        played.assert(outage_ms.abs_diff((paused - 5) * 1_000) < 2_000);
        played.assert(played.run.amount_in(Harm::CommitOutage, Some(Mode::ClientPaused)) < 1_000);
        played.assert(played.run.amount_in(Harm::Stall, Some(Mode::RequestRejected)) == 0);
        played.assert(played.why() == Some(Mode::ClientPaused));
    }
}

#[test]
fn a_client_that_can_reach_no_broker_has_not_missed_the_leader() {
    for mut case in cases(6, 60) {
        let client = case.alternate(&[MEMBER, PRODUCER]);
        let harm = if client == MEMBER { Harm::Stall } else { Harm::WriteOutage };
        let action = case.alternate(&["controlled-shutdown", "isolate", "power-loss"]);
        let healed = case.draw(28..36);

        // The leader changes early in the time for which the client is cut off.
        case.three_brokers(1);
        case.steady_load();
        case.fault(action, "broker(1)", 10..16);
        if case.choose(&[false, true]) {
            case.fault("isolate", client, 9..healed);
        } else {
            case.cut(client, "brokers", 9..healed);
        }

        let played = play(&case.text);
        let whole = played.run.metrics.total(harm).amount;
        played.assert(played.run.amount_in(harm, Some(Mode::ClientCutOff)) * 2 > whole);
    }
}

#[test]
fn a_member_that_is_cut_off_from_its_follower_has_not_missed_the_leader() {
    for mut case in cases(4, 20) {
        let healed = case.draw(32..38);
        let (rack, follower) = case.alternate(&[("b", "broker(2)"), ("c", "broker(3)")]);

        case.three_brokers(1);
        case.steady_load().with(&format!("config.'client.rack' = '{rack}'"));

        // The member waits either for its first connection to the follower, or for a fetch.
        let began = case.alternate(&[0, 0, 9, 9]);
        case.cut(MEMBER, follower, began..healed);
        if began > 0 && case.choose(&[false, true]) {
            case.fault("isolate", follower, began + 2..healed);
        }

        let played = play(&case.text);
        played.assert(played.run.amount_in(Harm::Stall, Some(Mode::ClientMissesLeader)) == 0);
        played.assert(played.run.amount_in(Harm::Stall, Some(Mode::ClientCutOff)) > 0);
    }
}

#[test]
fn an_ordinary_wait_within_its_limit_is_no_harm() {
    const METRICS: [&str; 7] = [
        "read-delay",
        "stall",
        "processing-delay",
        "write-outage",
        "commit-outage",
        "rebalancing",
        "latency",
    ];

    for mut case in cases(7, 70) {
        let metric = case.alternate(&METRICS);
        let latency_ms = case.draw(1..8);
        let held_ms = case.draw(100..900);

        case.three_brokers(latency_ms);
        case.producer("t", 30).with("rate = 10\ntransaction = 5").start(6);
        case.with("config.'transactional.id' = 'job'");
        case.member("t").setting("fetch.min.bytes", 100_000).setting("fetch.max.wait.ms", held_ms);

        // Only the first variant runs. The other one makes this metric the file's question.
        case.with("[matrix]\n'linger.ms' = [0, 60000]");
        case.expect("linger.ms=0", &format!("{metric} = '< 20s'"));
        case.with(&format!("'linger.ms=60000' = {{ {metric} = '> 20s' }}"));

        let played = play(&case.text);
        played.assert(played.run.question.is_some_and(|asked| !asked.has_failed));
        played.assert(played.run.first_occurrence().is_none());
    }
}

#[test]
fn an_explanation_outside_the_users_topics_still_has_a_player() {
    let mut case = cases(1, 1).next().unwrap();
    case.three_brokers(1);
    case.steady_load();
    case.fault("crash", "broker(1)", 9..30);
    let mut played = play(&case.text);

    for partition in ["", "__consumer_offsets-0", "__transaction_state-0"] {
        partition.clone_into(&mut played.run.explanations[0].partition);
        let tab = tab(&played.run, &played.outcome, None).expect("the scenario has a topic");

        // The steps of a coordinator's log do not belong to the log in the player.
        played.assert(tab.stops.is_empty() != partition.is_empty());
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_wait_for_an_election_has_its_own_mode_and_needs_no_more_replicas() {
    for mut case in cases(4, 8) {
        let library = case.alternate(&["java", "sarama"]);
        let action = case.alternate(&["crash", "power-loss", "isolate", "pause"]);
        let session_ms = case.draw(3_800..4_000) * if action == "crash" { 4 } else { 1 };

        case.three_brokers(1);
        case.spare_topic();
        case.text = case.text.replace("ms' = 3000", &format!("ms' = {session_ms}"));
        case.steady_load().with(&format!("commit = 'after'\nclient = '{library}'"));
        case.fault(action, "coordinator(t)", 9..45);
        if action == "crash" {
            case.expect("*", "processing-delay = '< 2s'");
        }

        let played = play(&case.text).investigated();

        // The timeout for a silent broker outlasts the election, and so decides the wait.
        let why = if action == "crash" { Mode::NoCoordinator } else { Mode::CoordinatorFoundLate };
        played.assert(played.why() == Some(why));
        played.assert(!played.recommends("replication"));
    }
}

#[test]
fn only_a_broker_that_fell_silent_is_fenced_for_its_session() {
    for mut case in cases(4, 20) {
        let action = case.alternate(&["controlled-shutdown", "crash"]);
        let stopped = case.draw(2..8);

        case.three_brokers(1);
        case.producer("t", 30).with("rate = 2");
        case.fault(action, "broker(1)", stopped..20);
        case.expect("*", "throughput = '> 1000'");

        let played = play(&case.text);
        played.assert(played.answer().contains("fenced broker 1") == (action == "crash"));
    }
}

#[test]
fn a_fix_for_one_of_two_groups_names_it() {
    for mut case in cases(1, 4) {
        let resumed = case.draw(13..16);

        case.three_brokers(1);
        case.steady_load().setting("session.timeout.ms", 6_000);
        case.with("config.'auto.offset.reset' = 'earliest'");
        case.other_group().setting("session.timeout.ms", 100_000);
        case.fault("pause", MEMBER, 4..resumed);
        case.expect("*", "reprocessed = 0");

        let played = play(&case.text).investigated();
        played.assert(played.recommends("group(t).session.timeout.ms="));
    }
}

#[test]
fn no_event_harms_a_record_before_it_is_written() {
    for mut case in cases(2, 12) {
        let sent = case.draw(10..14);

        // The controller has replaced the leader when that gets its first record to lose.
        case.three_brokers(1);
        case.producer("t", 2).with(&format!("rate = {}", 1.0 / sent as f64));
        case.text = case.text.replace("acks = 'all'", "acks = '1'");
        case.with("[[fault]]\ndo = 'partition'\nat = '2s'\nfor = '20s'");
        case.with("groups = [['broker(1)'], ['broker(2)', 'broker(3)', 'controllers']]");
        case.expect("*", "lost = 0");

        let played = play(&case.text);
        let marked = played.run.what_happened().lines.iter().find(|line| line.is_outcome);
        played.assert(played.run.metric("lost") == 1);
        played.assert(marked.is_some_and(|line| line.at_ms + 10 >= sent * 1_000));
    }
}
