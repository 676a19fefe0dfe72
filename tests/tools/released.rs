//! An assessment that an earlier program has written still serves as a baseline. `serve.rs` opens
//! the released data of a server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use faultline_run_report::SCHEMA;

use crate::FAULTLINE;

pub fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/released").join(name)
}

/// Assesses a listing, and returns the exit code and all output.
fn assess(listing: &str, baseline: &str) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("topics.txt"), listing).unwrap();
    fs::write(directory.path().join("report.json"), baseline).unwrap();

    let mut command = Command::new(FAULTLINE);
    command.args(["assess", "topics.txt", "--baseline", "report.json"]).env("LC_ALL", "C");
    let output = command.current_dir(directory.path()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[test]
fn the_released_assessment_is_a_baseline_unless_its_schema_is_higher() {
    let listing = fs::read_to_string(released("assess/topics.txt")).unwrap();
    let baseline = fs::read_to_string(released("assess/report.json")).unwrap();

    let (code, text) = assess(&listing, &baseline);
    assert_eq!(code, 0, "{text}");

    let (code, text) = assess(&listing.replacen("replicas=2", "replicas=1", 1), &baseline);
    assert!(code == 1 && text.contains("payments") && !text.contains("orders"), "{text}");

    let newer = baseline.replacen("\"schema\": 1", &format!("\"schema\": {}", SCHEMA + 1), 1);
    let (code, text) = assess(&listing, &newer);
    assert!(code == 2 && text.contains("use a newer Faultline"), "{text}");
}
