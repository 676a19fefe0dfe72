//! Consumer groups. The number after `joins`, `owns`, `stored` and `begins` is a generation.

use faultline_protocol::TopicPartition;
use faultline_trace::outcome::GroupMetrics;
use faultline_trace::{TraceEvent, TraceKind};

use super::golden::{GoldenTest, told};
use crate::rules::groups::skipped_record;

/// The metrics if the run ended now.
fn metrics(golden: &GoldenTest) -> GroupMetrics {
    golden.state.groups.metrics(golden.now).remove(0)
}

/// The time without an owner of each partition, in milliseconds.
fn unowned(golden: &GoldenTest) -> Vec<u128> {
    let length = |it: &std::ops::Range<faultline_world::Time>| it.end.since(it.start).as_millis();
    metrics(golden).unowned.iter().map(|(_, all)| all.iter().map(length).sum()).collect()
}

fn skipped(golden: &GoldenTest) -> usize {
    timeline(golden).skipped(|_, _| false).len()
}

/// The timeline if the run ended now. It learns of unfinished work from the checker.
fn timeline(golden: &GoldenTest) -> faultline_timeline::Timeline {
    let mut timeline =
        faultline_timeline::Timeline::replay(&golden.variant, &golden.trace, &golden.history);
    for (member, (of, offsets)) in golden.state.groups.unfinished() {
        let what = TraceKind::Unfinished {
            partition: of.name,
            from: *offsets.start(),
            to: *offsets.end(),
        };
        timeline.apply(
            golden.trace.len(),
            &TraceEvent { at: golden.now, machine: member.into(), what, because: None },
        );
    }
    timeline
}

#[test]
fn time_without_an_owner_counts_from_the_first_full_assignment_to_the_end() {
    let mut golden = told(
        "c1 subscribes; c1 subscribes in=orders-1; c1 owns 1; c1 releases; c1 owns 2; c1 owns 2 \
         in=orders-1
         at 200; c1 releases in=orders-1; at 250; c2 owns 3 in=orders-1; at 300; c1 releases; at \
         307",
    );
    golden.state.groups.end(golden.now);
    golden.also("at 400; c2 releases in=orders-1");
    assert_eq!((unowned(&golden), metrics(&golden).rebalances), (vec![7, 50], 3));
}

#[test]
fn time_without_a_topic_is_no_time_without_an_owner() {
    let golden = told(
        "healthy; c1 subscribes; c1 owns 1; delete; c1 releases; at 100; isr 1/0 1 in=orders#2-0; \
         at 107; c1 owns 2",
    );
    assert_eq!(unowned(&golden).iter().sum::<u128>(), 7);
}

#[test]
fn a_generation_of_a_deleted_group_counts_as_a_rebalance_of_its_own() {
    assert_eq!(
        metrics(&told("c1 subscribes; c1 owns 1; c1 releases; group deleted; c1 owns 1"))
            .rebalances,
        2
    );
}

#[test]
fn a_dead_letter_is_not_skipped_and_neither_is_a_record_in_the_retry_topic() {
    let golden = told(
        "healthy; p1 acked cde@2; c1 subscribes; c1 skips 0; c1 postpones 1; c1 dead-letters 1; c1 \
         dead-letters 1
         c1 postpones 2; c1 postpones 3; c1 skips 3; c1 postpones 4; c1 processes e@4; c1 commits \
         5",
    );
    assert_eq!((skipped(&golden), timeline(&golden).dead_lettered().len()), (2, 1));
    let waiting = ("consumer-1".to_owned(), (TopicPartition::new("orders", 0), 2..=2));
    assert_eq!(golden.state.groups.unfinished(), [waiting]);
}

#[test]
fn a_skip_breaks_its_rule_also_beside_a_users_program() {
    for (processed, expected) in [("a@0 b@1", 0), ("b@1", 1)] {
        let mut golden =
            told(&format!("p1 acked ab@0; c1 subscribes; c1 processes {processed}; c1 commits 2"));
        golden.state.settings.has_programs = true;
        let broken = skipped_record::check(&golden.state, &golden.history);
        assert_eq!(broken.len(), expected, "{processed}");
    }
}

#[test]
fn a_committed_record_is_skipped_unless_a_member_has_processed_it_or_still_does() {
    let mut golden =
        told("p1 acked abcde@0; c1 subscribes; c1 processes a@0 b@1 b@1 d@3; c1 commits 4");
    let mut while_working_on = |partition| {
        let batch = (TopicPartition::new("orders", partition), 2..=3);
        golden.state.groups.finished_work(("billing", "consumer-1"));
        golden.state.groups.began_work(("billing", "consumer-1"), batch);
        let timeline = timeline(&golden);
        let processed: u64 = timeline.processed().values().sum();
        (processed, timeline.reprocessed().len(), skipped(&golden))
    };
    assert_eq!([0, 1].map(&mut while_working_on), [(3, 1, 0), (3, 1, 1)]);
    while_working_on(0);
    golden.state.groups.finished_work(("billing", "consumer-1"));
    assert_eq!(skipped(&golden), 1);
}
