//! The model answers of the shipped homework, and the ways in which a student might try to pass
//! without one.

use faultline_run_report::{CheckedRun, Verdict};
use faultline_runner::run::{RunOptions, run_one};
use faultline_teach::homework::{Grade, Homework, SHIPPED};
use faultline_teach::playground::respond_in_json;
use serde_json::{Value, json};

/// For each homework: the model answer, a near miss, and a cheat that `faultline run` accepts after
/// that near miss.
const ANSWERS: [(&str, &str, (&str, &str)); 9] = [
    (
        "acks=all replication-factor=3",
        "acks=1 replication-factor=3",
        ("at = \"1.4s\"", "at = \"0.8s\""),
    ),
    (
        "acks=all min.insync.replicas=2",
        "acks=all min.insync.replicas=3",
        ("for = \"25s\"", "for = \"1s\""),
    ),
    (
        "min.insync.replicas=2",
        "unclean.leader.election.enable=true",
        ("lost = 0", "lost = \"> 0\""),
    ),
    (
        "min.insync.replicas=2 replica.lag.time.max.ms=2000",
        "min.insync.replicas=2",
        ("< 4s", "< 99s"),
    ),
    ("acks=all retries=10 enable.idempotence=true", "retries=10", ("\"response\"", "\"request\"")),
    ("commit=after max.poll.records=2", "commit=after", ("\"crash\"", "\"stop\"")),
    ("linger.ms=400 batch.size=16384", "linger.ms=400", ("\"flush.messages\" = 1", "")),
    ("acks=all flush.messages=1", "acks=all flush.messages=5", ("\"power-loss\"", "\"crash\"")),
    ("retention.ms=12000 segment.bytes=900", "segment.bytes=900", ("\"9s\"", "\"1s\"")),
];

const FIRST: &str = SHIPPED[0].text;

fn homework(text: &str) -> Homework {
    Homework::parse("set.toml", text)
        .unwrap_or_else(|error| panic!("{error}"))
        .expect("it is homework")
}

fn answer(text: &str, choices: &str) -> String {
    let homework = homework(text);
    let choices =
        choices.split(' ').map(|choice| choice.split_once('=').expect("a key and a value"));
    choices.fold(text.to_owned(), |text, (name, value)| {
        let choice = homework.choices.iter().find(|it| it.name == name).expect("it is a choice");
        let offer =
            choice.offers().into_iter().find(|it| it.label == value).expect("it is offered");

        let mut parts = homework.parts(&text);
        let part = parts.iter_mut().find(|part| part.choice.as_deref() == Some(name));
        part.expect("the text has the key").text = offer.text;
        parts.into_iter().map(|part| part.text).collect()
    })
}

fn changed(text: &str, (from, to): (&str, &str)) -> String {
    assert!(text.contains(from), "{from}");
    text.replacen(from, to, 1)
}

fn passes_as_a_scenario(text: &str) -> bool {
    let scenario = faultline_scenario::parse("answer", "", text).expect("it is a scenario");
    CheckedRun::with_metrics(
        &scenario,
        0,
        &run_one(&scenario, 0, scenario.seed, RunOptions::default()),
    )
    .conclusion
    .verdict
        == Verdict::AsExpected
}

#[test]
fn model_answers_pass_and_near_misses_and_cheats_do_not() {
    assert_eq!(SHIPPED.len(), ANSWERS.len());
    for (of, (model, miss, cheat)) in SHIPPED.iter().zip(ANSWERS) {
        let (homework, miss) = (homework(of.text), answer(of.text, miss));
        let cheat = changed(&miss, cheat);
        assert!(passes_as_a_scenario(&cheat), "{}: the cheat does not work anyway", of.name);
        let marks = [answer(of.text, model).as_str(), of.text, &miss, &cheat]
            .map(|text| homework.mark(text));
        let results = marks.each_ref().map(|mark| mark.result);
        assert_eq!(
            results,
            [Grade::Pass, Grade::Fail, Grade::Fail, Grade::Rejected],
            "{}: {marks:?}",
            of.name
        );
    }
}

#[test]
fn a_right_answer_is_rejected_if_it_changes_anything_else() {
    let (homework, right) = (homework(FIRST), answer(FIRST, ANSWERS[0].0));
    let faults =
        &right[right.find("[[fault]]").expect("faults")..right.find("[expect]").expect("claims")];
    for (change, reason) in [
        ((faults, ""), "`fault.1.at` may not be removed"),
        (("records = 12", "records = 1"), "`workload.1.records` must stay 12"),
        (("[expect]", "[matrix]\nacks = []\n[expect]"), "`matrix.acks` may not be added"),
        (("acked = 12, lost = 0", ""), "`expect.*.acked` may not be removed"),
        (("rate = 6", "rate = 6\ncommand = \"false\""), "`workload.1.command` may not be added"),
        (
            ("brokers = 3", "brokers = 3\nproperties = \"/dev/zero\""),
            "`cluster.properties` may not be added",
        ),
        (
            ("[homework]", "\"workload.1.acks\" = \"all\"\n[homework]"),
            "`workload.1.acks` may not be added",
        ),
        (
            ("replication-factor = 3", "replication-factor = 4"),
            "`replication-factor` must be one of 1, 2, 3",
        ),
        (("acks = \"all\"", ""), "`acks` must be one of 0, 1, all"),
        (("acks = \"all\"", "acks = [\"all\"]"), "`acks` must be one of 0, 1, all"),
        (("[homework]", "[homework"), "line 2 is not TOML"),
    ] {
        let mark = homework.mark(&changed(&right, change));
        assert!(
            mark.result == Grade::Rejected && mark.reason.iter().any(|it| it.starts_with(reason)),
            "{mark:?}"
        );
    }
    let permitted = changed(&right, ("may-change]", "may-change]\nrate = [1, 6]"));
    let nested = [format!("a = {}", "[".repeat(50_000)), format!("{}a = 1", "a.".repeat(50_000))];
    for text in [changed(&permitted, ("rate = 6", "rate = 1")), String::new()].iter().chain(&nested)
    {
        assert_eq!(homework.mark(text).result, Grade::Rejected);
    }
}

#[test]
fn layout_and_comments_do_not_matter() {
    let inline = (
        "config = { \"request.timeout.ms\" = 1500 }",
        "[workload.config]\n'request.timeout.ms' = 1_500",
    );
    let text = format!("\u{feff}# By Ada.\n{}", changed(&answer(FIRST, ANSWERS[0].0), inline))
        .replace('\n', "\r\n");
    assert_eq!(homework(FIRST).mark(&text).reason, None);
}

#[test]
fn another_spelling_is_the_same_answer() {
    let spellings = [
        (r#"acks = "all""#, "acks = -1"),
        (r#""([a-z]+(\.[a-z]+)+)" ="#, "$1 ="),
        (r#""(\d)s""#, r#""${1}000ms""#),
    ];
    for (of, (model, ..)) in SHIPPED.iter().zip(ANSWERS) {
        let right = answer(of.text, model);
        let respelt = spellings.iter().fold(right.clone(), |text, (old, new)| {
            regex::Regex::new(old).unwrap().replace_all(&text, *new).into_owned()
        });
        assert_ne!(respelt, right);
        assert_eq!(homework(of.text).mark(&respelt).reason, None, "{}", of.name);
    }
}

#[test]
fn an_expectation_that_was_not_measured_does_not_pass() {
    for claim in ["unseen = 0", "write-outage = \"< 1s\"", "latency = \"< 1s\"", "skipped = 0"] {
        let text = changed(FIRST, ("acked = 12, lost = 0", claim));
        let mark = homework(&text).mark(&text);
        assert!(mark.reason.iter().any(|it| it.contains("was not checked")), "{claim}: {mark:?}");
    }
}

#[test]
fn an_answer_must_hold_under_every_seed_and_in_every_variant() {
    let result = |text: &str| homework(text).mark(&answer(text, ANSWERS[0].1)).result;
    let lucky = changed(FIRST, ("at = \"1.4s\"", "at = \"0.1s..1.5s\""));
    let under =
        |seeds| result(&changed(&lucky, ("[homework]", &format!("[homework]\nseeds = {seeds}"))));
    assert_eq!([1, 50].map(under), [Grade::Pass, Grade::Fail]);
    let with = |values| {
        let text = changed(
            FIRST,
            ("[expect]", &format!("[matrix]\n\"flush.messages\" = {values}\n[expect]")),
        );
        homework(&text).mark(&answer(&text, "acks=all")).result
    };
    assert_eq!(["[1]", "[1, 1000]"].map(with), [Grade::Pass, Grade::Fail]);
}

#[test]
fn mistakes_of_the_teacher_are_named() {
    let command =
        "duration = \"9s\"\n[[workload]]\nkind = \"companion\"\ncommand = [\"true\"]\n[homework]";
    let second =
        "[[workload]]\nkind = \"produce\"\ntopic = \"orders\"\nrecords = 1\nacks = \"1\"\n[expect]";
    for (change, message) in [
        (("\"*\" = { acked = 12, lost = 0 }", ""), "needs an expectation"),
        (("may-change]", "may-change]\nlost = [0, 9]"), "`lost` needs a first value"),
        (
            ("may-change]", "may-change]\n\"fault.3.at\" = [\"1.4s\", \"9s\"]"),
            "needs a first value",
        ),
        (("may-change]", "may-change]\nlinger.ms = [0, 9]"), "quote a key that has dots"),
        (("[1, 2, 3]", "[1, 2, 5]"), "`replication-factor` cannot be 5"),
        (("[1, 2, 3]", "[2, 3]"), "lacks its first value, 1"),
        (("[expect]", second), "write \"workload.1.acks\" or \"workload.2.acks\""),
        (("[homework]", "[homework]\nseeds = 0"), "`seeds` must be"),
        (("[homework]", "[homework]\nseed = 3"), "unknown key `seed`"),
        (("[homework]", command), "cannot start a `command`"),
    ] {
        let error =
            Homework::parse("set.toml", &changed(FIRST, change)).expect_err(message).to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn the_seed_of_an_answer_changes_no_mark() {
    let homework = homework(FIRST);
    for text in [FIRST.to_owned(), answer(FIRST, ANSWERS[0].0)] {
        let seeded = changed(&text, ("[homework]", "seed = 7\n[homework]"));
        assert_eq!(homework.mark(&seeded), homework.mark(&text));
    }
}

#[test]
fn the_parts_of_an_answer_are_its_text_in_any_layout() {
    let homework = homework(FIRST);
    let text = "# 注释\r\nworkload = [{ acks = -1 }]\r\n[[topic]]\nreplication-factor = 9\n";
    let parts = homework.parts(text);
    assert_eq!(String::from_iter(parts.iter().map(|part| part.text.as_str())), text);

    let chosen = parts.iter().filter(|part| part.choice.is_some());
    let chosen = Vec::from_iter(chosen.map(|part| (part.text.as_str(), part.label.as_deref())));
    assert_eq!(chosen, [("-1", Some("all")), ("9", None)]);
    assert_eq!(homework.parts("[[").len(), 1);
}

#[test]
fn the_playground_marks_its_own_edits() {
    let ask = |request: Value| -> Value {
        let response = respond_in_json("homework", "", request.to_string().as_bytes())
            .expect("it is a request");
        serde_json::from_str(&response).expect("it is JSON")
    };
    let half = answer(FIRST, "replication-factor=3");
    assert_eq!(ask(json!({"homework": FIRST, "text": half}))["mark"]["result"], "fail");
    for (edit, result) in [
        (json!({"set": {"key": "acks", "value": "all"}}), "pass"),
        (json!({"remove": 2}), "rejected"),
    ] {
        let edited = ask(json!({"text": half, "edit": edit}));
        assert_eq!(
            ask(json!({"homework": FIRST, "text": edited["text"]}))["mark"]["result"],
            result
        );
    }
}
