//! Every shipped lesson can be played: its stops are reached, its numbers are there, and it speaks both languages.

use std::path::Path;

use faultline_apps::lesson::Lesson;
use faultline_protocol::TopicPartition;
use faultline_runner::run::{run_one, run_with_files};
use faultline_scenario::find_files;

/// A lesson fits a row of the player without scrolling.
const RECORDS_MAX: i64 = 24;

#[test]
fn every_lesson_plays() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/lessons");
    let files = find_files(&[directory]).expect("there are lessons");
    assert!(files.len() >= 17, "a lesson is gone");
    for file in files {
        let name = file.file_stem().expect("it has a name").to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&file).expect("a readable file");
        let lesson = Lesson::parse(&name, &text).unwrap_or_else(|error| panic!("{error}"));
        let tabs = lesson.play().unwrap_or_else(|error| panic!("{error}"));
        for tab in tabs {
            assert!(tab.scene.to.0 - tab.scene.from.0 <= RECORDS_MAX, "{name}: too many records");
            assert!(tab.stops.iter().any(|stop| stop.ask.is_some()), "{name} asks nothing");
            assert!(tab.stops.is_sorted_by_key(|stop| stop.at), "{name}: its stops are out of order");
        }
    }
}

/// Changes a lesson as a student would, and returns what `say` becomes at the end of its first variant.
fn said_after(text: &str, (from, to): (&str, &str), say: &str) -> String {
    let (scenario, _) = text.split_once("[[stop]]").expect("it has stops");
    assert!(scenario.contains(from), "{from}");
    let text = format!("{}[[stop]]\nsay.en = \"{say}\"\nsay.zh = \"-\"\n", scenario.replacen(from, to, 1));
    let tabs = Lesson::parse("changed", &text).and_then(|lesson| lesson.play_changed());
    let said = &tabs.unwrap_or_else(|error| panic!("{error}")).0[0].stops[0].say["en"];
    said.rsplit("true: ").next().expect("a warning may precede it").to_owned()
}

const BY_TIME: &str = include_str!("../../scenarios/lessons/16-by-time.toml");

#[test]
fn the_solutions_of_exercises_are_what_the_runs_do() {
    let kafka = include_str!("../../scenarios/lessons/00-what-is-kafka.toml");
    assert_eq!(said_after(kafka, ("\"shipping\"", "\"billing\""), "{processed} {reprocessed}"), "10 0");
    let batches = include_str!("../../scenarios/lessons/13-batches.toml");
    let sizes = said_after(batches, ("\"linger.ms\" = 1500, ", ""), "{batches} {batches(5)} {batches(12)}");
    let sizes: Vec<u32> = sizes.split(' ').filter_map(|word| word.parse().ok()).collect();
    assert!(matches!(sizes[..], [13, plain, compressed] if compressed > plain), "{sizes:?}");
    let cache = include_str!("../../scenarios/lessons/14-page-cache.toml");
    assert_eq!(said_after(cache, ("\"23s\"", "\"70s\""), "{acked} {lost}"), "10 0");
    let retention = include_str!("../../scenarios/lessons/15-retention.toml");
    assert_eq!(said_after(retention, ("= 900", "= 2000"), "{processed} {segments(10)}"), "14 0.log · 1870 B");
    assert_eq!(said_after(BY_TIME, ("\"4.5s\"", "\"2.5s\""), "{placed} {reprocessed}"), "3 9");
}

#[test]
fn a_changed_lesson_plays_and_warns_where_its_text_may_be_wrong() {
    let cache = include_str!("../../scenarios/lessons/14-page-cache.toml");
    let changed = |from, to| Lesson::parse("changed", &cache.replacen(from, to, 1)).expect("it can be read");
    let later = changed("\"23s\"", "\"70s\"");
    assert!(later.play().is_err(), "a shipped lesson must not differ");
    let (tabs, differences) = later.play_changed().expect("it plays");
    assert_eq!(differences.last().expect("it differs"), "step 6: `lost` is 0, not 4");
    let stops = &tabs[0].stops;
    assert!(!stops[0].say["en"].starts_with('⚠') && stops[5].say["zh"].starts_with("⚠ 运行"));
    assert!(stops.iter().all(|stop| stop.ask.is_none()), "the answer is no longer six");
    // The stops after one that is never reached remain.
    let (tabs, differences) = changed("acked(orders) >= 4", "acked(orders) >= 40").play_changed().expect("it plays");
    assert_eq!((tabs[0].stops.len(), &differences[..]), (5, &["step 1: the run does not reach it".to_owned()][..]));
    let (tabs, _) = changed("[expect]", "[[fault]]\nat = \"30s\"\ndo = \"crash\"\ntarget = \"broker(1)\"\n[expect]")
        .play_changed()
        .expect("it plays");
    assert_eq!(tabs[0].faults[3]["en"], "crash broker(1)");
}

#[test]
fn a_seek_to_a_time_after_the_last_record_goes_to_the_end() {
    assert_eq!(said_after(BY_TIME, ("\"4.5s\"", "\"1h\""), "{placed} {reprocessed}"), "12 0");
}

#[test]
fn reading_the_files_of_a_log_changes_no_run() {
    let scenario = Lesson::parse("by-time", BY_TIME).expect("it is shipped").scenario;
    let (outcome, files) = run_with_files(&scenario, 0, 1, TopicPartition::parse("orders-0").expect("a partition"));
    assert!(files.len() >= 12, "{}", files.len());
    assert_eq!(outcome.digest, run_one(&scenario, 0, 1).digest);
}
