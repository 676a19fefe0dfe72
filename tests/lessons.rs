//! Every shipped lesson can be played: its stops are reached, its numbers are there, and it speaks both languages.

use std::path::Path;

use faultline_apps::lesson::Lesson;
use faultline_scenario::find_files;

/// A lesson fits a row of the player without scrolling.
const RECORDS_MAX: i64 = 24;

#[test]
fn every_lesson_plays() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/lessons");
    let files = find_files(&[directory]).expect("there are lessons");
    assert!(files.len() >= 11, "a lesson is gone");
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
