use std::collections::{BTreeMap, BTreeSet};

use strum::VariantNames as _;

use super::*;
use crate::{Anchor, Role, Stop};

/// The source of each message, by its name.
fn messages(language: Language) -> BTreeMap<&'static str, String> {
    let (mut all, mut name) = (BTreeMap::<_, String>::new(), "");
    for line in language.table().lines().filter(|line| !line.starts_with('#')) {
        if line.starts_with(char::is_alphabetic) {
            name = first_word(line);
        }
        all.entry(name).or_default().extend([line, "\n"]);
    }
    all
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c)).next().unwrap()
}

fn words_after<'a>(text: &'a str, mark: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(mark).skip(1).map(first_word).filter(|word| !word.is_empty())
}

/// The source of a message, and of those that it includes.
fn expanded(all: &BTreeMap<&str, String>, name: &str) -> String {
    let included = words_after(&all[name], "{")
        .filter(|word| !["SECONDS", "DURATION", "GROUPED"].contains(word));
    included.fold(all[name].clone(), |text, other| text + &expanded(all, other))
}

/// The names and types of the fields of a kind. They are read from the source, so that no kind
/// needs a sample.
fn fields(kind: &str) -> Vec<(&'static str, &'static str)> {
    let is_it = |rest: &&str| first_word(rest).eq_ignore_ascii_case(&kind.replace('-', ""));
    let source = include_str!("../lib.rs").split_once("pub enum Fact").unwrap().1;
    let rest = source
        .match_indices("\n    ")
        .map(|(at, indent)| &source[at + indent.len()..])
        .find(is_it)
        .unwrap();
    let body = rest[first_word(rest).len()..]
        .strip_prefix(" {")
        .map_or("", |body| body.split_once('}').unwrap().0);
    body.split(',').filter_map(|field| field.trim().split_once(": ")).collect()
}

#[test]
fn every_kind_has_words_that_name_only_its_own_fields() {
    for language in Language::ALL {
        let all = messages(language);
        for kind in Fact::VARIANTS {
            assert!(language.bundle().has_message(kind), "{language:?} lacks {kind}");
            for name in
                words_after(&expanded(&all, kind), "$").map(|name| name.trim_end_matches("_count"))
            {
                let is_own = fields(kind).iter().any(|(field, _)| *field == name);
                assert!(
                    is_own || matches!(name, "machine" | "at"),
                    "{language:?}: {kind} names {name}"
                );
            }
        }
    }
}

/// A value without its own words would silently get those of the default.
#[test]
fn every_value_of_a_closed_set_has_its_own_words() {
    macro_rules! complaints {
        ($($term:ident)*) => {
            [$((stringify!($term), serde_json::from_value::<crate::$term>(json!("?")).unwrap_err()
                .to_string())),*]
        };
    }
    let complaints = complaints!(
        Act Awaited DecisionReason EndedBy Handling Limit LogStartReason Loss MessageEffect Need
        MirrorAct Placement RebalanceReason ResetReason SendOutcome Stop TransactionAct Verdict);
    for (all, kind) in Language::ALL
        .map(messages)
        .iter()
        .flat_map(|all| Fact::VARIANTS.iter().map(move |it| (all, it)))
    {
        for (_, complaint) in
            complaints.iter().filter(|(term, _)| fields(kind).iter().any(|field| field.1 == *term))
        {
            // The complaint about an unknown value lists all known ones.
            for value in words_after(complaint, "`") {
                assert!(
                    expanded(all, kind).contains(&format!("[{value}]")),
                    "{kind} lacks {value}"
                );
            }
        }
    }
}

/// A slot that no statement has would silently leave a mode without its own text.
#[test]
fn every_mode_has_words_whose_slots_are_fields_of_statements() {
    for language in Language::ALL {
        let all = messages(language);
        for mode in Mode::ALL {
            let text = &all[format!("mode-{}", mode.name()).as_str()];
            let needs_advice = mode.defect() != Some(crate::Confirmed::Nowhere);
            assert!(
                text.contains(".rule = ") && text.contains(".fix = ") == needs_advice,
                "{mode:?}"
            );
            for slot in words_after(text, "$") {
                let is_field = |(kind, name): (&str, &str)| {
                    Fact::VARIANTS.contains(&kind)
                        && (name == "machine" || fields(kind).iter().any(|it| it.0 == name))
                };
                assert!(
                    matches!(slot, "settings" | "offsets" | "partition")
                        || slot.rsplit_once('-').is_some_and(is_field),
                    "{language:?}: {mode:?} names {slot}"
                );
            }
        }
    }
}

#[test]
fn both_languages_have_the_same_messages_with_the_same_fields() {
    let [mut english, chinese] = Language::ALL.map(messages);
    // Chinese verbs have no plural, and the Chinese texts need no pronoun for offsets.
    let only_english = ["them", "incident-is", "incident-s", "incident-es"];
    english.extend(only_english.map(|name| (name, String::new())));
    let is_shared = |name: &&&str| **name != "were" && !only_english.contains(name);
    assert_eq!(Vec::from_iter(english.keys().filter(is_shared)), Vec::from_iter(chinese.keys()));
    for name in chinese.keys() {
        let parts = |all| {
            let text = expanded(all, name);
            let parts = words_after(&text, "$").chain(words_after(&text, "\n    ."));
            BTreeSet::from_iter(parts.map(|part| part.trim_end_matches("_count").to_owned()))
        };
        assert_eq!(parts(&english), parts(&chinese), "{name}");
    }
}

#[test]
fn only_a_recorded_reason_or_an_experiment_is_worded_as_a_cause() {
    let allowed = [
        "decided",
        "rebalanced",
        "poll-overdue",
        "position-reset",
        "transaction-decided",
        "needed",
    ];
    for all in Language::ALL.map(messages) {
        for kind in Fact::VARIANTS.iter().filter(|kind| !allowed.contains(kind)) {
            let text = expanded(&all, kind).to_lowercase();
            for word in
                ["because", " so ", "caused", "therefore", "因为", "由于", "所以", "因此", "导致"]
            {
                assert!(!text.contains(word), "{kind} says {word}");
            }
        }
    }
}

#[test]
fn a_sentence_has_its_time_and_an_entry_of_a_timeline_has_none() {
    let anchor = Some(Anchor { event: 1, ns: 2_000_000_000, machine: crate::Name::of("broker-1") });
    let stop = Statement {
        fact: Fact::Stopped { how: Stop::PowerLoss, fault: Some(2) },
        role: Role::Cause,
        anchor,
    };
    assert_eq!(Language::English.sentence(&stop), "Broker 1 lost power at 2.0 s (fault 2).");
    assert_eq!(Language::English.entry(&stop), "Broker 1 lost power (fault 2).");
    assert_eq!(
        Language::of_locale("zh_CN.UTF-8").sentence(&stop),
        "2.0 秒时，Broker 1 断电（故障 2）。"
    );
}

#[test]
fn an_experiment_gives_its_amounts() {
    let pause = crate::Amounts { before: 62_000, after: 8_000, is_time: true };
    let factors = vec![crate::Suspect {
        fault: Some(1),
        action: Some(json!({ "verb": "crash", "from": ["broker-1"], "whole_rack": null })),
        name: None,
        at_ms: Some(2_000),
        kind: "fault".into(),
    }];
    let needed = Fact::Needed {
        need: crate::Need::Worsens,
        factors,
        alone: Some(pause),
        release: None,
        does: None,
    };
    assert_eq!(
        Language::English.fact(&needed),
        "With fault 1 (crash of broker 1) at 2.0 s, it grows from 8.0 s to 62.0 s."
    );
    assert!(Language::Chinese.fact(&needed).contains("从 8.0 秒增加到 62.0 秒"));
}

#[test]
fn a_failed_check_keeps_its_evidence_in_chinese() {
    let detail = "`poll` returned offset 7".to_owned();
    let failed = Fact::CheckFailed { check: "broken-promise".into(), detail, demand: None };
    let text = Language::Chinese.fact(&failed);
    assert!(text.ends_with("原始诊断：`'poll' returned offset 7`。"), "{text}");
}

#[test]
fn a_mode_that_was_seen_in_an_input_does_not_name_the_offsets_of_the_output() {
    let by = faultline_protocol::Placement::Committed;
    let fact = Fact::Placed { partition: "in-0".into(), offset: 7, by, is_shared: false };
    let anchor = serde_json::from_value(json!({ "event": 1, "ns": 0, "machine": "consumer-1" }));
    let statements = [Statement { fact, role: Role::Cause, anchor: Some(anchor.unwrap()) }];

    let seen = |partition: &str| {
        let place = json!({ "partition": partition, "offsets": "offset 9" });
        Language::English.mode_seen(Mode::RebalanceBeforeCommit, &statements, place)
    };
    assert!(seen("in-0").unwrap().contains("took in-0 from its owner before offset 9"));
    assert_eq!(seen("out-0"), None);
}
