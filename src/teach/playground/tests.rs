use faultline_run_report::player::Change;
use serde_json::{Value, json};

use super::*;

pub(super) fn asked(text: &str, edit: Value) -> PlayResponse {
    let request = serde_json::from_value(json!({ "text": text, "edit": edit }))
        .expect("the page asks like this");
    respond("playground", "", &request)
}

pub(super) fn played(response: &PlayResponse) -> &Played {
    match &response.result {
        Outcome::Played(played) => played,
        Outcome::Mistakes { text, .. } => panic!("{text}\n{}", response.text),
    }
}

/// The times at which brokers stopped and started, in microseconds.
fn stops(played: &Played) -> Vec<(u64, &'static str)> {
    let changes = played.tabs[0].scene.changes.iter().filter(|(at, _)| *at > 0);
    let kinds = changes.filter_map(|(at, change)| match change {
        Change::Down(_, true) => Some((*at, "power lost")),
        Change::Down(_, false) => Some((*at, "killed")),
        Change::Up(_) => Some((*at, "started")),
        _ => None,
    });
    kinds.collect()
}

#[test]
fn a_click_adds_a_fault_that_a_second_one_ends() {
    let fault = json!({ "fault": { "at": "1.5s", "do": "power-loss", "target": "broker(1)" } });
    let broken = asked(PLAYGROUND, fault);
    assert!(
        broken.text.starts_with(PLAYGROUND),
        "the rest of the text stays as it was:\n{}",
        broken.text
    );
    assert!(
        broken.text.ends_with(
            "\n\n[[fault]]\nat = \"1.5s\"\ndo = \"power-loss\"\ntarget = \"broker(1)\"\n"
        )
    );
    assert_eq!(stops(played(&broken))[0], (1_500_000, "power lost"));

    let fixed = asked(&broken.text, json!({ "end": { "fault": 0, "lasts": 1_200_000 } }));
    assert!(fixed.text.ends_with("target = \"broker(1)\"\nfor = \"1200ms\"\n"), "{}", fixed.text);
    assert_eq!(stops(played(&fixed)), [(1_500_000, "power lost"), (2_700_000, "started")]);

    let healthy = asked(&fixed.text, json!({ "remove": 0 }));
    assert_eq!(stops(played(&healthy)), []);
    assert_eq!(played(&healthy).runs[0].headline["en"], "nothing lost");
    let claimed = format!("{PLAYGROUND}\n[expect]\n\"*\" = {{ lost = \"> 0\" }}\n");
    assert_eq!(
        played(&asked(&claimed, Value::Null)).runs[0].headline["en"],
        "nothing lost",
        "whatever was claimed"
    );
    assert!(!played(&healthy).runs[0].is_bug);
    assert!(played(&healthy).runs[0].is_harmless);
}

#[test]
fn a_setting_replaces_every_other_value_of_it() {
    const TEXT: &str = "# The claim.\n[matrix]\nacks = [\"0\", \"1\"]\n\n[[topic]]\nname = \"t\"\n\
        replication-factor = 3\n\n\
                        [[workload]]\nkind = \"produce\"\ntopic = \"t\"\nrecords = 3\n\n[expect]\n\
                        \"acks=0\" = { lost = 0 }\n";
    assert_eq!(played(&asked(TEXT, Value::Null)).runs.len(), 2);
    let set = |text: &str, key: &str, value: Value| {
        asked(text, json!({ "set": { "key": key, "value": value } }))
    };
    let all = set(TEXT, "acks", json!("all"));
    assert!(all.text.starts_with("# The claim.\n"), "{}", all.text);
    assert_eq!(played(&all).runs[0].settings.producers["producer-1"].acks, "all");
    let two = set(&all.text, "min.insync.replicas", json!(2));
    assert_eq!(played(&two).runs[0].settings.topics["t"].min_insync_replicas, 2);
    let default = set(&two.text, "min.insync.replicas", Value::Null);
    assert_eq!(default.text, all.text);
    assert_eq!(played(&set(TEXT, "seed", json!(7))).seed, 7);
}

#[test]
fn mistakes_are_shown_with_their_places() {
    let wrong = PLAYGROUND.replace("rate = 3", "rat = 3");
    let Outcome::Mistakes { text, line } = asked(&wrong, Value::Null).result else {
        panic!("`rat` is no key")
    };
    assert!(text.contains("did you mean `rate`?"), "{text}");
    assert_eq!(wrong.lines().nth(line - 1), Some("rat = 3"));

    let refused = |text: &str, edit: Value| match asked(text, edit).result {
        Outcome::Mistakes { text, .. } => text,
        Outcome::Played(_) => panic!("it was played"),
    };
    assert!(refused("[[", json!({ "remove": 0 })).starts_with("this is not TOML"));
    assert_eq!(refused(PLAYGROUND, json!({ "remove": 0 })), "there is no such fault");
    let many = PLAYGROUND.replace("records = 24", "records = 1000000");
    assert!(refused(&many, Value::Null).starts_with("1000000 records are too many"));
    let command = "# A claim.\nduration = '5s'\n[[topic]]\nname = 'orders'\n\
                   replication-factor = 1\n\
                   [[workload]]\nkind = 'application'\ntopic = 'orders'\ncommand = ['true']";
    let mirror = include_str!("../../../tests/suites/kafka/mirror/crash.toml");
    for text in [command, mirror] {
        let reason = refused(text, Value::Null);
        assert!(reason.starts_with("This scenario starts a command"), "{reason}");
    }
}

#[test]
fn a_fault_of_a_link_names_its_ends() {
    let link = json!({
        "fault": { "at": "1s", "do": "partition",
            "groups": [["broker(1)"], ["client(producer-1)"]] },
    });
    let cut = asked(PLAYGROUND, link);
    assert_eq!(
        played(&cut).faults[0].ends,
        Some(["broker(1)".to_owned(), "client(producer-1)".to_owned()])
    );
    let role = json!({
        "fault": { "at": "1s", "do": "delay", "from": "leader(orders-0)", "to": "brokers",
            "by": "1s" },
    });
    assert_eq!(played(&asked(PLAYGROUND, role)).faults[0].ends, None);
}

#[test]
fn an_address_holds_the_scenario() {
    use std::io::Read as _;
    for text in ["", "# A claim.\n", PLAYGROUND] {
        let letters = address(text);
        let sextets =
            letters.strip_prefix("#//").expect("the third part").bytes().map(
                |letter| match letter {
                    b'A'..=b'Z' => letter - b'A',
                    b'a'..=b'z' => letter - b'a' + 26,
                    b'0'..=b'9' => letter - b'0' + 52,
                    b'-' => 62,
                    b'_' => 63,
                    _ => panic!("{letters}"),
                },
            );
        let bits: Vec<u8> =
            sextets.flat_map(|sextet| (0..6).rev().map(move |bit| sextet >> bit & 1)).collect();
        let bytes: Vec<u8> = bits
            .as_chunks::<8>()
            .0
            .iter()
            .map(|bits| bits.iter().fold(0, |byte, bit| byte << 1 | bit))
            .collect();
        let mut read = String::new();
        flate2::read::DeflateDecoder::new(&*bytes).read_to_string(&mut read).expect("it is whole");
        assert_eq!(read, text);
    }
}

#[test]
fn only_a_scenario_without_claims_is_about_the_order_between_partitions() {
    let lesson = "# Two partitions have no common order.
        cluster = { brokers = 3, latency = '1ms..40ms' }
        topic = [{ name = 'orders', replicas = [[1], [2]] }]
        [[workload]]\nkind = 'produce'\ntopic = 'orders'\nrecords = 10\nrate = 2\nkeys = 3
        [[workload]]\nkind = 'consume'\ntopic = 'orders'\ngroup = 'billing'\nstart = '6s'
        config = { 'auto.offset.reset' = 'earliest' }
        [expect]\n'*' = { lost = 0 }";
    let has_account = |text: &str| played(&asked(text, Value::Null)).runs[0].account.is_some();
    assert!(!has_account(lesson));
    assert!(has_account(lesson.split_once("[expect]").expect("it has claims").0));
}

#[test]
fn a_headline_counts_all_lost_records_in_both_languages() {
    let homework = crate::homework::shipped("1a-keep-orders").expect("it is shipped");
    let response = asked(homework.text, Value::Null);
    let headline = &played(&response).runs[0].headline;

    assert!(headline["en"].contains("12 records lost"), "{headline:?}");
    assert!(headline["zh"].contains("丢失了 12 条"), "{headline:?}");
}

/// The hint after these faults, each of which is a delay or a power loss at a time.
fn hint(acks: &str, faults: &[(&str, &str)]) -> Option<Hint> {
    let mut response = asked(PLAYGROUND, json!({ "set": { "key": "acks", "value": acks } }));
    for &(action, at) in faults {
        let keys = match action {
            "delay" => json!({
                "at": at, "do": action, "from": "brokers", "to": "broker(1)", "by": "1500ms",
            }),
            _ => json!({ "at": at, "do": action, "target": "broker(1)" }),
        };
        response = asked(&response.text, json!({ "fault": keys }));
    }
    played(&response).runs[0].hint.clone()
}

#[test]
fn a_hint_says_only_what_its_run_shows() {
    let early = [("delay", "2.1s"), ("power-loss", "3.5s")];
    let late = [("delay", "2.1s"), ("power-loss", "7.9s")];

    assert_eq!(hint("1", &[]), Some(Hint::SlowFollowers));
    assert_eq!(hint("1", &early[..1]), Some(Hint::CutPower));
    assert_eq!(hint("1", &early[1..]), Some(Hint::AllCopied));
    assert_eq!(hint("1", &early), Some(Hint::Lost { alone: vec![8, 9, 10], truncated: vec![] }));
    assert_eq!(hint("all", &early), Some(Hint::Saved));
    assert_eq!(
        hint("1", &late),
        Some(Hint::Lost { alone: Vec::from_iter(21..24), truncated: Vec::from_iter(0..21) })
    );
    assert_eq!(hint("0", &early), None);
}
