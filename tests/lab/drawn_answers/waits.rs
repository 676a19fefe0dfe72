//! Waits that depend on the network, in a cluster of three brokers.

use faultline_report::{Harm, Mode, tab};

use super::{Case, MEMBER, cases, play};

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

    /// The producer soon finds a new leader, so the member always has records to read.
    fn steady_load(&mut self) -> &mut Case {
        self.producer("t", 60).with("rate = 2");
        self.setting("request.timeout.ms", 2_000).setting("metadata.max.age.ms", 1_000);
        self.setting("reconnect.backoff.ms", 1_000);
        self.setting("socket.connection.setup.timeout.ms", 500);
        self.setting("socket.connection.setup.timeout.max.ms", 500);
        self.member("t")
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
        played.assert(played.answer().contains("consumer-1 waited"));
        played.assert(played.run.first_story().is_some_and(|story| story.root == [1]));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_member_that_has_missed_the_leader_gets_the_timeout_of_its_own_library() {
    let libraries = [
        ("java", Some("request.timeout.ms")),
        ("kafkajs", Some("requestTimeout")),
        ("franz-go", None),
    ];
    for mut case in cases(3, 6) {
        let (library, option) = case.alternate(&libraries);
        let healed = case.draw(38..44);

        case.three_brokers(1);
        case.steady_load().with(&format!("client = '{library}'"));
        case.fault("isolate", "broker(1)", 9..healed);

        let played = play(&case.text).investigated();
        let offers = |name| played.run.remedies.iter().any(|it| it.change.contains(name));
        played.assert(option.is_none_or(offers));
        played.assert(!offers("ProduceRequestTimeout"));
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
            case.with("[[fault]]\ndo = 'partition'\nat = '9s'");
            case.with(&format!("groups = [['{client}'], ['brokers']]\nfor = '{}s'", healed - 9));
        }

        let played = play(&case.text);
        let whole = played.run.figures.total(harm).amount;
        played.assert(played.run.amount_in(harm, Some(Mode::ClientCutOff)) * 2 > whole);
    }
}

#[test]
fn a_member_that_is_cut_off_from_its_follower_has_not_missed_the_leader() {
    let mut cut_off = 0;
    for mut case in cases(2, 20) {
        let healed = case.draw(28..36);
        let (rack, follower) = case.alternate(&[("b", "broker(2)"), ("c", "broker(3)")]);

        case.three_brokers(1);
        case.steady_load().with(&format!("config.'client.rack' = '{rack}'"));
        case.fault("isolate", follower, 9..healed);

        let played = play(&case.text);
        played.assert(played.run.amount_in(Harm::Stall, Some(Mode::ClientMissesLeader)) == 0);
        cut_off += played.run.amount_in(Harm::Stall, Some(Mode::ClientCutOff));
    }
    assert!(cut_off > 0, "no member has waited for its follower");
}

#[test]
fn an_ordinary_wait_within_its_limit_is_no_harm() {
    const FIGURES: [&str; 7] = [
        "read-delay",
        "stall",
        "processing-delay",
        "write-outage",
        "commit-outage",
        "rebalancing",
        "latency",
    ];

    for mut case in cases(7, 70) {
        let figure = case.alternate(&FIGURES);
        let latency_ms = case.draw(1..8);
        let held_ms = case.draw(100..900);

        case.three_brokers(latency_ms);
        case.producer("t", 30).with("rate = 10\ntransaction = 5").start(6);
        case.with("config.'transactional.id' = 'job'");
        case.member("t").setting("fetch.min.bytes", 100_000).setting("fetch.max.wait.ms", held_ms);

        // Only the first variant runs. The other one makes this figure the file's question.
        case.with("[matrix]\n'linger.ms' = [0, 60000]");
        case.expect("linger.ms=0", &format!("{figure} = '< 20s'"));
        case.with(&format!("'linger.ms=60000' = {{ {figure} = '> 20s' }}"));

        let played = play(&case.text);
        played.assert(played.run.question.is_some_and(|asked| !asked.has_failed));
        played.assert(played.run.first_occurrence().is_none());
    }
}

#[test]
fn a_story_outside_the_users_topics_still_has_a_player() {
    let mut case = cases(1, 1).next().unwrap();
    case.three_brokers(1);
    case.steady_load();
    case.fault("crash", "broker(1)", 9..30);
    let mut played = play(&case.text);

    for partition in ["", "__consumer_offsets-0", "__transaction_state-0"] {
        partition.clone_into(&mut played.run.stories[0].partition);
        let tab = tab(&played.run, &played.outcome, None).expect("the scenario has a topic");

        // The steps of a coordinator's log do not belong to the log in the player.
        played.assert(tab.stops.is_empty() != partition.is_empty());
    }
}
