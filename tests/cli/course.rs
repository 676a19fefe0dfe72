//! The commands of a course, and the pages that are committed for readers who build nothing.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Returns the exit code and stdout.
fn faultline(args: &str, directory: &Path) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_faultline"));
    let output = command
        .current_dir(directory)
        .env("LC_ALL", "C")
        .args(args.split(' '))
        .output()
        .expect("it runs");
    (
        output.status.code().expect("not killed"),
        String::from_utf8(output.stdout).expect("it prints text"),
    )
}

#[test]
fn every_file_of_a_hostile_folder_gets_one_harmless_row() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let dir = directory.path();
    let write =
        |name: &str, content: &[u8]| fs::write(dir.join(name), content).expect("it is writable");
    let (_, set) = faultline("learn 1c-keep-selling --print", dir);
    let right = set.replace("replicas\" = 1", "replicas\" = 2");
    fs::create_dir_all(dir.join("in/ada")).expect("it is writable");
    assert_eq!(faultline("mark 1c-keep-selling in", dir).0, 2, "there are no answers");
    write("in/ada/a.toml", right.as_bytes());
    assert_eq!(faultline("mark 1c-keep-selling in", dir).0, 0);
    assert_eq!(faultline("mark in/ada/a.toml in", dir).0, 2, "there is nothing to solve");
    write("=1+1", b"\xff");
    write("in/b\",pass\n;=1", b"\xff");
    write(
        "in/command",
        format!("{right}[[workload]]\nkind = \"companion\"\ncommand = [\"true\"]\n").as_bytes(),
    );
    write("in/huge", (right + &"\n".repeat(300_000)).as_bytes());
    std::os::unix::fs::symlink("ada/a.toml", dir.join("in/link")).expect("it is writable");
    std::os::unix::fs::symlink(".", dir.join("in/loop")).expect("it is writable");
    let csv = "file,result,min.insync.replicas,unclean.leader.election.enable,reason\n\
        '=1+1,rejected,,,line 1 is not UTF-8. Save the file as UTF-8\n\
        in/ada/a.toml,pass,2,false,\n\
        \"in/b\"\",pass\u{fffd}\u{fffd}=1\",rejected,,,line 1 is not UTF-8. \
        Save the file as UTF-8\n\
        in/command,rejected,,,`workload.2.command` may not be added\n\
        in/huge,rejected,,,it has more than 262144 bytes\n\
        in/link,rejected,,,it is not a regular file\n\
        in/loop,rejected,,,it is not a regular file\n";
    assert_eq!(faultline("mark 1c-keep-selling in =1+1", dir), (1, csv.to_owned()));
    assert!(
        faultline("mark 1c-keep-selling in/ada --format json", dir)
            .1
            .contains("\"result\": \"pass\"")
    );
}

#[test]
fn lessons_are_listed_and_scenarios_are_found_in_chinese() {
    assert!(faultline("learn --lang zh", Path::new(".")).1.contains("1  一台服务器，一份日志"));
    assert!(faultline("scenarios 丢失 断电", Path::new(".")).1.contains("leader-power-loss"));
}

#[test]
fn a_word_finds_its_lesson() {
    let (code, text) = faultline("learn Compaction --print", Path::new("."));
    assert_eq!((code, text.contains("can a log be a table?")), (0, true), "{text}");
    assert_eq!(faultline("learn zebra --print", Path::new(".")).0, 2);
}

#[test]
fn our_own_lessons_have_each_text_in_both_languages() {
    let lessons = fs::read_dir(Path::new(env!("FAULTLINE_ROOT")).join("scenarios/lessons"));
    for path in lessons.unwrap().map(|entry| entry.unwrap().path()) {
        let text = fs::read_to_string(&path).unwrap();
        let keys = |suffix| {
            let keys = text.lines().filter_map(|line| line.split_once(" = "));
            Vec::from_iter(keys.filter_map(|(key, _)| key.strip_suffix(suffix)))
        };
        assert_eq!(keys(".en"), keys(".zh"), "{}", path.display());
    }
}

#[test]
fn the_committed_pages_are_those_of_today() {
    const BYTES_MAX: usize = 3_000_000;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (fresh, saved) = (directory.path(), Path::new(env!("FAULTLINE_ROOT")).join("reports"));
    assert_eq!(faultline("learn --out lessons", fresh).0, 0);
    assert_eq!(faultline("run leader-power-loss --out example", fresh).0, 0);
    // The page of a lesson that no longer exists is stale too. The JSON of a report has wall-clock
    // times.
    let lessons = [fresh, &saved]
        .into_iter()
        .flat_map(|root| fs::read_dir(root.join("lessons")))
        .flatten()
        .flatten();
    let lessons = lessons.map(|entry| format!("lessons/{}", entry.file_name().display()));
    let mut names: BTreeSet<String> =
        lessons.filter(|name| !name.starts_with("lessons/.")).collect();
    let example =
        ["report.html", "incident.svg", "sequence.svg", "sequence.zh.svg", "sequence.mmd"];
    names.extend(example.map(|name| format!("example/{name}")));
    let mut bytes = 0;
    for name in names {
        let (content, path) = (fs::read(fresh.join(&name)).ok(), saved.join(&name));
        if std::env::var_os("FAULTLINE_BLESS").is_some() {
            let folder = faultline_run_report::folder::OutputFolder::new(&saved);
            match &content {
                Some(content) => _ = folder.write(&name, content).expect("it is writable"),
                None => folder.remove(&name).expect("it is writable"),
            }
        }
        let is_current = fs::read(&path).ok() == content;
        assert!(
            is_current,
            "reports/{name} is stale: FAULTLINE_BLESS=1 cargo test --release --test cli course::"
        );
        bytes += content.map_or(0, |content| content.len());
    }
    assert!(bytes <= BYTES_MAX, "the pages have {bytes} bytes");
}

/// The model cannot play the first finding, and lacks the next two. The harm of the others is in no
/// explanation of a record.
const WITHOUT_DIAGRAM: [&str; 5] = [
    "last-two-voters",
    "upgrade-in-first-rebalance",
    "tied-assignor-vote",
    "deleted-records-return",
    "way-back-never-ends",
];

/// The experiments change the diagrams of these findings. The others are drawn without experiments,
/// which cost ten times as much as the run.
const WITH_EXPERIMENTS: [&str; 3] =
    ["forgotten-isr-proposal", "late-assignment-ack", "missed-replacement"];

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn each_finding_shows_the_diagram_of_its_scenario() {
    let fresh = tempfile::tempdir().expect("a temporary directory");
    let folder = Path::new(env!("FAULTLINE_ROOT")).join("docs/findings");
    let files = fs::read_dir(&folder).unwrap().flatten().map(|it| it.file_name().into_string());
    let names =
        BTreeSet::from_iter(files.filter_map(|it| Some(it.ok()?.strip_suffix(".md")?.into())));
    let is_finding = |name: &&String| {
        !["README", "unconfirmed"].iter().chain(&WITHOUT_DIAGRAM).any(|it| it == name)
    };
    for name in names.iter().filter(is_finding) {
        let page = fs::read_to_string(folder.join(format!("{name}.md"))).unwrap();
        assert!(page.contains(&format!("]({name}.svg)")), "{name}");

        let mut command = format!("run {name} --out {name}");
        if !WITH_EXPERIMENTS.contains(&name.as_str()) {
            command += " --no-experiments";
        }
        assert_eq!(faultline(&command, fresh.path()).0, 0);

        let diagram = fs::read(fresh.path().join(name).join("sequence.svg")).expect(name);
        let path = folder.join(format!("{name}.svg"));
        if std::env::var_os("FAULTLINE_BLESS").is_some() {
            fs::write(&path, &diagram).expect("it is writable");
        }
        assert!(fs::read(&path).is_ok_and(|it| it == diagram), "{name}.svg: set FAULTLINE_BLESS=1");
    }
}
