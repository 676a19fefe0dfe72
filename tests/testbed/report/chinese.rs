//! The Chinese view of a page has no English prose, and one term for each thing.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use faultline_checker::Rule;
use faultline_checker::check::Anomaly;
use faultline_experiment::{Budget, investigate};
use faultline_fuzz::{Profile, campaign};
use faultline_protocol::defect::{Defect, Defects};
use faultline_run_report::files::{self, Keep, Kept};
use faultline_run_report::{CheckedRun, Column, Language};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, find_files, parse, render};
use faultline_testkit::{sample, spread_sample};
use faultline_trace::OperationError;
use regex::Regex;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Each term, and the words that must not stand in its place.
const GLOSSARY: &[(&str, &str)] = &[
    ("消息", "条记录 记录丢失"),
    ("Topic", "主题"),
    ("Leader", "领导者 主副本"),
    ("Follower", "跟随者 追随者"),
    ("Controller", "控制器"),
    ("offset", "偏移量 位移 位点"),
    ("epoch", "纪元 任期"),
    ("消费组", "消费者组"),
    ("协调器", "协调者 Coordinator"),
    ("再均衡", "再平衡 重平衡"),
    ("刷盘", "落盘"),
    ("断电", "停电 掉电"),
    ("序列号", "序号"),
    ("日志压缩", "压实 日志清理"),
    ("Unclean 选举", "不干净 非同步副本"),
    ("classic 协议", "经典协议"),
    ("源集群", "主集群"),
    ("目标集群", "备集群 镜像集群"),
    ("副本数", "副本因子"),
    ("末尾", "末端"),
];

/// The Latin words that Chinese engineers use as they are: terms, values, requests and products.
const LATIN: &str = "Broker Leader Follower Controller Topic Unclean offset epoch key poll acks id \
    fence fsync bootstrap bug panic classic consumer latest ms Produce Fetch Metadata Heartbeat \
    Kafka Connect Java Future Faultline Mermaid";

/// The text of a page that a reader of Chinese sees, without code and quotations.
fn chinese_view(page: &str) -> Vec<String> {
    let unseen = Regex::new(r"(?s)<head>.*?</head>|<script.*?</script>|<style.*?</style>").unwrap();
    let page = unseen.replace_all(page, "");
    let tag = Regex::new(r#"<(/?)(\w+)((?:"[^"]*"|[^>"])*)>([^<]*)"#).unwrap();
    let entity = Regex::new(r"&#?\w+;").unwrap();

    let mut texts: Vec<String> = Vec::new();
    // The outermost hidden element, and the open ones with its name inside it.
    let mut hidden = Vec::new();
    for found in tag.captures_iter(&page) {
        let (_, [slash, name, attributes, text]) = found.extract();
        let is_english = name != "html" && attributes.contains(r#"lang="en""#);
        let is_quoted = ["code", "pre"].contains(&name) || attributes.contains(r#"translate="no""#);
        let hides = is_english || is_quoted || name == "noscript";

        let is_same = hidden.last() == Some(&name);
        if slash.is_empty() && (is_same || hidden.is_empty() && hides) {
            hidden.push(name);
        } else if is_same {
            hidden.pop();
        }

        if !hidden.is_empty() {
            continue;
        }

        let text = entity.replace_all(&text.trim().replace("&#x2f;", "/"), " ").into_owned();
        match texts.last_mut() {
            // A diagram can break a quotation into several lines.
            Some(last) if last.matches('`').count() % 2 == 1 => last.push_str(&text),
            _ => texts.push(text),
        }
    }
    texts
}

/// The texts with an English word or a missing message. `names` are those of the user.
fn english_in(page: &str, names: &BTreeSet<String>) -> BTreeSet<String> {
    // A chart has the key of its metric below the title. Only that of `stall` looks like a word.
    let identifier = Regex::new(r"`[^`]*`|“[a-z]+”|(指标|检查|预期) [a-z]+|^stall, ").unwrap();
    // A setting with a list, such as cleanup.policy=compact,delete, is one token.
    let token = Regex::new(r"[a-z.]+=[a-z]+(,[a-z]+)+|[A-Za-z0-9_.=/(-]+").unwrap();
    let word = Regex::new(r"^[A-Za-z][a-z]+$").unwrap();
    let is_english = |token: &str| {
        word.is_match(token) && !names.contains(token) && LATIN.split(' ').all(|it| it != token)
    };

    let mut found = BTreeSet::new();
    for text in chinese_view(page) {
        let prose = identifier.replace_all(&text, " ");
        let mut tokens = token.find_iter(&prose).map(|it| it.as_str().trim_end_matches('.'));
        if prose.contains('{') || tokens.any(|token| is_english(token.trim_start_matches('('))) {
            found.insert(text);
        }
    }
    found
}

/// The names that a scenario gives to itself, its topics, its groups and so on.
fn names_in(scenario: &Scenario) -> BTreeSet<String> {
    let quoted = Regex::new(r#""([A-Za-z]+)""#).unwrap();
    let mut names = BTreeSet::from([scenario.name.clone()]);
    let text = render(scenario, &[]);
    names.extend(quoted.captures_iter(&text).map(|found| found[1].to_owned()));
    names
}

fn english_in_report(
    scenario: &Scenario,
    seeds: u64,
    amend: impl Fn(usize, &mut CheckedRun),
) -> BTreeSet<String> {
    let mut runs = Vec::new();
    let mut kept = Vec::new();
    for variant in 0..scenario.variants.len() {
        for seed in scenario.seed..scenario.seed + seeds {
            let outcome = run_one(scenario, variant, seed, RunOptions::for_diagram());
            let mut run = CheckedRun::of(scenario, variant, &outcome);
            if seed == scenario.seed {
                kept.push((runs.len(), Kept::of(&run, &outcome, Keep::default()).unwrap()));
                amend(variant, &mut run);
            }
            runs.push(run);
        }
    }

    let folder = tempfile::tempdir().unwrap();
    let out = faultline_run_report::folder::OutputFolder::new(folder.path());
    files::write(&out, &mut runs, kept, files::LISTED).unwrap();
    let page = fs::read_to_string(folder.path().join("report.html")).unwrap();
    assert!(chinese_view(&page).iter().any(|text| text == "版本"), "the footer is read too");
    english_in(&page, &names_in(scenario))
}

#[test]
fn the_reports_of_shipped_scenarios_are_chinese() {
    let mut found = BTreeSet::new();
    let all = find_files(&[Path::new(ROOT).join("scenarios")]).unwrap();
    for file in spread_sample(60, &all) {
        let scenario = parse("a-1", "", &fs::read_to_string(file).unwrap()).unwrap();
        found.extend(english_in_report(&scenario, 1, |_, _| ()));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn the_reports_of_drawn_scenarios_are_chinese() {
    let mut found = BTreeSet::new();
    for seed in sample(4, 1..=200) {
        let scenario = Scenario { seed, ..campaign::scenario(Profile::All, Defects::NONE, seed) };
        let texts = english_in_report(&scenario, 1, |_, _| ());
        found.extend(texts.into_iter().map(|text| (seed, text)));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn failed_expectations_fixes_and_the_table_of_seeds_are_chinese() {
    let text = r#"# All brokers restart together.
topic = [{ name = "orders", replication-factor = 3 }, { name = "idle", replication-factor = 1 }]
workload = [{ kind = "produce", topic = "orders", records = 40, rate = 4, acks = "all" }]
fault = [
    { at = "1s", do = "controlled-shutdown", target = "brokers", for = "6s" },
    { at = "30s", do = "crash", target = "broker(1)", for = "1s" },
]
expect."*" = { write-outage = "< 2s", skipped = 0 }"#;
    let scenario = parse("a-1", "", text).unwrap();

    let found = english_in_report(&scenario, 2, |variant, run| {
        investigate(&scenario, variant, text, run, Budget::RUN);
        assert!(run.conclusion.problems.len() > 1 && run.fix.is_some());
    });
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn english_is_noticed_unless_it_is_hidden_or_a_name() {
    let page = r#"<html lang="en"><span lang="en"><span>one</span> two</span><th>lost</th>
<p>orders 的 Leader 在 acks=all 时调用 send()</p><code>raw text</code><b>{no-message}</b>"#;
    let found = english_in(page, &BTreeSet::from(["orders".to_owned()]));
    assert_eq!(Vec::from_iter(found), ["lost", "{no-message}"]);
}

#[test]
fn every_check_defect_and_column_is_in_the_chinese_catalogue() {
    let chinese = Language::Chinese;
    let rules = Rule::ALL.iter().map(|rule| rule.name());
    for name in rules.chain(Anomaly::ALL.iter().map(|anomaly| anomaly.name())) {
        assert!(chinese.listed("demands", name).is_some(), "{name}");
    }
    for defect in Defect::ALL {
        assert!(chinese.listed("defect-sentences", defect.name()).is_some(), "{}", defect.name());
    }
    for column in Column::all() {
        for list in ["column-titles", "column-meanings"] {
            assert!(column.translated(list, chinese).is_some(), "{list}: {}", column.name);
        }
    }
}

#[test]
fn the_errors_that_kafka_does_not_name_have_chinese_words() {
    use OperationError::{Abandoned, Aborted, Exited, Ignored, Unanswered};

    for error in [Aborted, Abandoned, Exited, Ignored, Unanswered] {
        assert!(!Language::Chinese.error(&error.to_string()).is_ascii(), "{error}");
    }
}

/// The files below `path` in which words for pages are written.
fn worded_files(path: PathBuf) -> Vec<PathBuf> {
    if path.ends_with("target") || path.ends_with("node_modules") {
        return Vec::new();
    }
    if let Ok(entries) = fs::read_dir(&path) {
        return entries.flat_map(|entry| worded_files(entry.unwrap().path())).collect();
    }

    let extension = path.extension().unwrap_or_default();
    let has_words = ["ftl", "json", "toml", "html", "js", "md"].iter().any(|it| extension == *it);
    if has_words { vec![path] } else { Vec::new() }
}

#[test]
fn each_thing_has_one_chinese_term() {
    let places = ["src", "scenarios", "examples", "README.zh.md", "reports/lost-record.toml"];
    let chinese = Regex::new(r"\p{Han}").unwrap();

    let mut found = Vec::new();
    for file in places.iter().flat_map(|place| worded_files(Path::new(ROOT).join(place))) {
        let text = fs::read_to_string(&file).unwrap();
        for mut line in text.lines().filter(|line| chinese.is_match(line)) {
            // `faultline help` also finds a term under its other names.
            if file.ends_with("terms.toml") && line.starts_with("zh =") {
                line = line.split('|').next().unwrap();
            }

            for (term, rivals) in GLOSSARY {
                // The definition of a term may add its other name in brackets.
                let is_used = |rival: &&str| {
                    line.replace(&format!("**{term}**（{rival}）"), "").contains(rival)
                };
                for rival in rivals.split(' ').filter(is_used) {
                    found.push(format!("{}: write {term} for {rival}", file.display()));
                }
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}
