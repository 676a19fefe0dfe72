//! People see a client with its group or topic, and programs get its bare name.

use faultline_run_report::{Answer, CheckedRun, Language, Look, answer, capture, diagram};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::parse;

/// The second group has the member that crashes. `TOPIC` stands for the name of the topic.
const SCENARIO: &str = "# A member crashes after its commit.
topic = [{ name = 'TOPIC', partitions = 3, replication-factor = 3 }]
[[workload]]
kind = 'produce'
topic = 'TOPIC'
records = 120
acks = 'all'
[[workload]]
kind = 'consume'
topic = 'TOPIC'
group = 'audit'
[[workload]]
kind = 'consume'
topic = 'TOPIC'
group = 'billing'
commit = 'before'
processing = '200ms'
end = 'crash'
end-at = '7s'
back-after = '1s'
config = { 'auto.offset.reset' = 'earliest', 'session.timeout.ms' = 6000 }
";

/// The run, and its diagram in English.
fn play(text: &str) -> (CheckedRun, String) {
    let scenario = parse("a", "", text).unwrap();
    let outcome = run_one(&scenario, 0, 1, RunOptions::for_diagram());
    let run = CheckedRun::of(&scenario, 0, &outcome);

    let capture = capture(&run, &outcome).unwrap();
    let mermaid = diagram(&run, &capture).unwrap().unwrap().mermaid(Language::English);
    (run, mermaid)
}

fn text_of(run: &CheckedRun, language: Language) -> String {
    Answer::of(std::slice::from_ref(run), language).text(Look { language, ..Look::plain(1_000) })
}

#[test]
fn each_block_names_the_group_of_a_client_once() {
    let (run, mermaid) = play(&SCENARIO.replace("TOPIC", "orders"));
    assert!(mermaid.contains("consumer-2<br/>group billing"), "{mermaid}");

    let groups = [" (group billing)", "（消费组 billing）"];
    for (language, group) in Language::ALL.into_iter().zip(groups) {
        let text = text_of(&run, language);
        let blocks = Vec::from_iter(text.split("\n\n").filter(|it| it.contains("consumer-2")));
        assert!(blocks.len() >= 2, "Why and the timeline name it: {text}");
        assert!(text.matches("consumer-2").count() > blocks.len(), "{text}");

        for block in blocks {
            let (_, after_first) = block.split_once("consumer-2").unwrap();
            assert!(after_first.starts_with(group), "{block}");
            assert_eq!(block.matches(group).count(), 1, "{block}");
        }
    }

    let json = serde_json::to_string(&answer(&run, Language::English)).unwrap();
    assert!(json.contains("consumer-2") && !json.contains("(group billing)"), "{json}");
}

#[test]
fn a_partition_with_the_name_of_a_client_gets_no_group() {
    let (run, _) = play(&SCENARIO.replace("TOPIC", "consumer"));

    let text = text_of(&run, Language::English);
    assert!(text.contains("consumer-2") && !text.contains("(group "), "{text}");
}

#[test]
fn a_target_keeps_the_bare_name() {
    let never = "[[fault]]\nwhen = 'isr(orders-0).size == 1'\ndo = 'pause'\n\
        target = 'client(consumer-1)'\nfor = '1s'";
    let text =
        SCENARIO.replace("TOPIC", "orders").replace("topic = [", "duration = '40s'\ntopic = [");
    let (run, _) = play(&(text + never));

    let text = text_of(&run, Language::English);
    assert!(text.contains("client(consumer-1)"), "{text}");
}
