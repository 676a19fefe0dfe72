//! Tests of the state and the rules, told as stories. `story.rs` describes their language.

/// Makes a test of each story, and lists the stories in `ALL`. With `#[reaches(X)]`, some version
/// of the story must hit that [`Mark`](crate::Mark).
macro_rules! stories {
    ($($(#[reaches($mark:ident)])* $name:ident: $text:literal;)*) => {
        pub const ALL: &[&str] = &[$($text),*];

        $(#[test]
        fn $name() {
            super::story::check($text, &[$(crate::Mark::$mark),*]);
        })*
    };
}

mod controller;
mod groups;
mod losses;
mod producers;
mod replication;
mod shares;
mod steps;
mod storage;
mod story;
mod transactions;
mod twins;
mod waiting;

use crate::Rule;

#[test]
fn every_rule_of_the_state_is_seen_as_a_bug() {
    let areas = [
        controller::ALL,
        groups::ALL,
        losses::ALL,
        producers::ALL,
        replication::ALL,
        shares::ALL,
        storage::ALL,
        transactions::ALL,
        waiting::ALL,
    ];
    let versions: Vec<String> = areas.concat().into_iter().flat_map(story::versions).collect();
    let expected: Vec<&str> = versions
        .iter()
        .flat_map(|text| story::steps(text))
        .flat_map(|step| step.expected)
        .collect();
    let unseen: Vec<Rule> =
        Rule::ALL.iter().copied().filter(|rule| !expected.contains(&rule.name())).collect();
    let with_a_loop = [Rule::LaggardInIsr];
    let of_the_runner = [Rule::KeyMoved];
    let in_decision_tests =
        [Rule::QuorumElection, Rule::QuorumLog, Rule::BrokerChange, Rule::PartitionChange];
    // tests/lab/mirror.rs breaks these.
    let of_mirrors =
        Vec::from_iter(Rule::ALL.iter().copied().filter(|rule| rule.name().starts_with("mirror-")));
    assert_eq!(
        unseen,
        [&with_a_loop[..], &of_the_runner, &in_decision_tests, &of_mirrors].concat()
    );
}
