//! `faultline` hands a command to `faultline-tools`, or says in one line why it cannot.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::FAULTLINE;

const WITH_COMMAND: &str = "# A script runs.\nduration = '2s'\n[[topic]]\nname = 'orders'\n\
    replication-factor = 3\n\
    [[workload]]\nkind = 'application'\ncommand = ['sleep', '1']\ntopic = 'orders'\n";

/// Returns the exit code and stderr.
fn said(command: &mut Command, directory: &Path, line: &str) -> (Option<i32>, String) {
    let output = command.args(line.split(' ')).current_dir(directory).output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn without_the_second_program_the_testbed_works_and_each_tool_says_what_to_type() {
    // A hard link needs the same file system. A copy could still be open in the child of another
    // test.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (here, alone) = (directory.path(), directory.path().join("release/faultline"));
    fs::create_dir(here.join("release")).unwrap();
    fs::hard_link(FAULTLINE, &alone).unwrap();
    fs::write(here.join("job.toml"), WITH_COMMAND).unwrap();
    fs::create_dir(here.join("real")).unwrap();
    fs::write(here.join(format!("real/{}-1-of-1.jsonl", faultline_fuzz::shard::REAL_CAMPAIGN)), "")
        .unwrap();
    // With both programs, this leaves a report and a shard whose scenario has a command.
    for line in ["run job.toml", "fuzz job.toml --seeds 1 --shard 1/1 --out shards"] {
        let (code, text) = said(Command::new(FAULTLINE).arg("--allow-commands"), here, line);
        assert!(code != Some(2) && !text.contains("faultline-tools"), "{line}: {text}");
    }
    let run =
        |line| said(Command::new(&alone).env("PATH", here).arg("--allow-commands"), here, line);
    for line in ["run healthy-cluster", "help serve", "assess --help", "completions bash"] {
        assert_eq!(run(line).0, Some(0), "{line}");
    }
    for line in [
        "serve",
        "node crash 1",
        "topics list --bootstrap-server localhost:1",
        "assess topics.txt",
        "test -- true",
        "simulate -- true",
        "run healthy-cluster --on kafka",
        "fuzz --on kafka",
        "merge real",
        "run healthy-cluster job.toml",
        "fuzz job.toml",
        "merge shards",
        "explore job.toml",
        "shrink job.toml",
        "replay reports/job",
        "replay reports/job --format markdown",
    ] {
        let expected = "error: this needs the program faultline-tools, which is missing: run \
             `cargo build --release`\n";
        assert_eq!(run(line), (Some(2), expected.to_owned()), "{line}");
    }
}

#[test]
fn the_second_program_refuses_a_caller_from_another_build() {
    let mut tools = Command::new(env!("CARGO_BIN_EXE_faultline-tools"));
    let (code, text) =
        said(tools.env("FAULTLINE_CALLER_BUILD", "0"), Path::new("."), "--an-option-of-that-build");
    assert_eq!((code, text.lines().count()), (Some(2), 1), "{text}");
    assert!(text.contains("are from different builds: run `cargo build"), "{text}");
}
