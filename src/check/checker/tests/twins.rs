//! Each exemption has a twin: the same harm without the allowing event or setting, which is a
//! bug.
//! The golden tests are in `testdata/twins.txt`.
//!
//! Both must keep their rulings when unrelated events are inserted anywhere. The twin must also
//! stay a bug when the allowing steps happen after the harm.

use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::golden::{self, GoldenTest, Step, Verdict};
use super::scripts::{self, Script};
use crate::{Cause, Ruling};

static TWINS: LazyLock<Vec<Script>> = LazyLock::new(|| scripts::load("twins"));

/// Events that concern no golden test. `HERE` is a new partition of the same topic, and `THERE` one
/// of another topic.
const NOISE: &[&str] = &[
    "b4 crashes; b4 starts; b4 registered 1",
    "fault lie broker-4; b4 loses-power; b4 starts; b4 registered 1",
    FOLLOWER_RESTART,
    "elect 1/0 1 in=HERE; b1 appends a@0 b@1 c@2 in=HERE; b1 hw 3 in=HERE; elect 2/1 2 unclean \
     in=HERE",
    "elect 4/0 4 in=THERE; b4 appends a@0 b@1 in=THERE; b4 hw 2 in=THERE
     b4 loses-power; b4 loads in=THERE; elect 4/1 4 in=THERE",
    "elect 1/0 1 in=HERE; b1 appends a@0 b@1 c@2 in=HERE; b1 hw 3 in=HERE; b1 deletes 3 requested \
     in=HERE",
    "elect 1/0 1 in=HERE; b1 appends a@0 b@1 c@2 in=HERE; b1 hw 3 in=HERE; b1 compacts 3 c@2 \
     in=HERE",
    "elect 1/0 1 in=HERE; b1 forgets 7 in=HERE; b1 reloads in=HERE; elect 1/1 1 in=HERE",
    "elect 1/0 1 in=HERE; p2 sends a b in=HERE; p2 retries a b in=HERE; b1 marks m@0 in=HERE",
    "c3 resets 2 0 by-follower in=HERE; c1 seeks 0 in=HERE; group unclaimed in=HERE",
    "elect 1/0 1 in=THERE; b1 appends a@0 b@1 in=THERE; b1 hw 2 in=THERE; delete in=THERE",
    "elect 1/0 1 in=THERE; fault rot broker-1 in=THERE; b1 serves 0 in=THERE",
    "elect 1/0 1 in=THERE; isr -/1 - in=THERE; clear-elr in=THERE",
    "group expires 9 of=shipping; group downgraded 3 of=shipping; group unclaimed of=shipping",
];

/// This is noise only in golden tests in which broker 3 has no part of its own.
const FOLLOWER_RESTART: &str = "b3 crashes; b3 starts; b3 reloads; b3 registered 1";

/// A fatal error is a bug only while no fault has touched a server, so a fault is no noise for that
/// rule.
fn is_noise(events: &str, golden: &str) -> bool {
    let has_fault = events.contains("fault ") || events.contains("requested");
    (events != FOLLOWER_RESTART || !golden.contains("b3"))
        && !(has_fault && golden.contains("undue-error"))
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(faultline_testkit::sample_size(3, 60))
    })]

    #[test]
    fn each_exemption_has_a_twin_whatever_else_happens(
        noise in prop::collection::vec((any::<Index>(), select(NOISE)), 1..6),
        is_allowed_late in any::<bool>(),
    ) {
        for cause in Cause::ALL { check(*cause, &noise, is_allowed_late); }
    }
}

/// This is the ratchet. A false alarm is fixed by correcting the scope of an exemption, and not by
/// a longer list.
#[test]
fn these_kinds_of_event_suspend_a_promise() {
    let kinds =
        std::collections::BTreeSet::from_iter(Cause::ALL.iter().filter_map(|cause| cause.event()));
    let listed = "{LeaderChange, UncleanElection, PowerLoss, DiskReplacement, DiskDamage, \
        BrokerRetirement, ClockSetBack, RecordDeletion, Compaction, TopicDeletion, Retry, Resend, \
        NewProducerEpoch, ProducerExpiry, Abort, LateRequest, Rebalance, Seek, OffsetExpiry, \
        StaleResponse, Rejection, KnownDefect}";
    assert_eq!(format!("{kinds:?}"), listed);
    let own = Cause::ALL.iter().filter(|cause| cause.event().is_some() && cause.page().is_none());
    assert_eq!(own.count(), 34, "a new cause within a kind widens that kind");
}

#[test]
fn each_exemption_has_a_twin() {
    for cause in Cause::ALL {
        for is_late in [false, true] {
            check(*cause, &[], is_late);
        }
    }
}

#[test]
fn each_twin_is_named_after_a_cause() {
    for script in &*TWINS {
        assert!(Cause::ALL.iter().any(|cause| format!("{cause:?}") == script.name), "{script}");
    }
}

fn check(cause: Cause, noise: &[(Index, &str)], is_allowed_late: bool) {
    // The checker rules only on acknowledged records. `explain` gives this cause for the others.
    if cause == Cause::NotAcknowledged {
        return;
    }

    let name = format!("{cause:?}");
    let Some(script) = TWINS.iter().find(|script| script.name == name) else {
        panic!("testdata/twins.txt needs a script `== {name}`");
    };
    let has_passed = script.run(|text| check_both(text, cause, noise, is_allowed_late));
    assert!(has_passed, "{script} failed");
}

fn check_both(text: &str, cause: Cause, noise: &[(Index, &str)], is_allowed_late: bool) {
    let versions = golden::versions(text);
    let allowed = golden::steps(&versions[0]);
    let mut twin = golden::steps(&versions[1]);

    // A violation has its ruling at once. An anomaly is checked after the run, when later events
    // are known too.
    let lacks_event =
        allowed.iter().any(|step| step.is_named) && !twin.iter().any(|step| step.is_named);
    if is_allowed_late
        && lacks_event
        && twin.last().is_some_and(|last| ["lost", "finds"].contains(&last.words[0]))
    {
        let is_missing =
            |step: &&Step| step.words[0] != "set" && twin.iter().all(|own| own.words != step.words);
        let late: Vec<Step> =
            allowed[..allowed.len() - 1].iter().filter(is_missing).cloned().collect();
        twin.splice(twin.len() - 1..twin.len() - 1, late);
    }

    let noise: Vec<(Index, String)> = (1..)
        .zip(noise.iter().filter(|(_, events)| is_noise(events, text)))
        .map(|(n, (place, events))| {
            (
                *place,
                events
                    .replace("THERE", &format!("other-{n}"))
                    .replace("HERE", &format!("orders-{n}")),
            )
        })
        .collect();

    let (ruling, is_event_right) = rule_on(&allowed, &noise);
    assert_eq!(ruling.cause(), Some(cause), "{}", versions[0]);
    assert!(is_event_right, "{ruling:?} names the wrong event in: {}", versions[0]);

    let (ruling, _) = rule_on(&twin, &noise);
    assert!(ruling.is_bug(), "the twin of {cause:?} is {ruling:?}: {}", versions[1]);
}

/// The ruling on the harm that the last step shows, and whether it names an event of the step
/// with the star.
fn rule_on(steps: &[Step], noise: &[(Index, String)]) -> (Ruling, bool) {
    let mut golden = GoldenTest::new(steps);
    let mut named = None;
    let mut verdicts = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        for (_, events) in noise.iter().filter(|(place, _)| place.index(steps.len()) == index) {
            golden.also(events);
        }
        let told = golden.tell(step);
        if step.is_named {
            named = Some(told.events);
        }
        verdicts = told.verdicts;
    }

    let last = steps.last().expect("a golden test has steps");
    verdicts.retain(|verdict| {
        verdict.rule == last.expected[0] && verdict.partition.is_none_or(|id| id.partition == 0)
    });
    verdicts.dedup();
    let [Verdict { ruling, .. }] = &verdicts[..] else {
        panic!("{:?} gives {verdicts:?}", last.words)
    };

    let event = ruling.exemption().and_then(|exemption| exemption.event());
    (
        ruling.clone(),
        named.map_or(event.is_none(), |named| event.is_some_and(|event| named.contains(&event))),
    )
}
