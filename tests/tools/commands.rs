//! Unmodified programs on simulated time. These tests need only a shell.
//! `tests/suites/programs` has real clients.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::FAULTLINE;

/// Returns the exit code, and stdout followed by stderr.
fn faultline(directory: &Path, arguments: &[&str]) -> (i32, String) {
    let output = Command::new(FAULTLINE).args(arguments).current_dir(directory).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

/// Returns a directory to work in. On a system that cannot trace programs, it checks the refusal
/// and returns `None`. Where `CI` is set, as in `.ci/run`, such a system fails the test.
pub fn place() -> Option<tempfile::TempDir> {
    let directory = tempfile::tempdir().unwrap();
    let (code, text) = faultline(directory.path(), &["simulate", "--", "true"]);
    let is_refused =
        code == 2 && (text.contains("forbids it") || text.contains("needs Linux on x86_64"));
    assert!(code == 0 || is_refused, "{text}");
    assert!(code == 0 || std::env::var_os("CI").is_none(), "these tests need tracing: {text}");
    (code == 0).then_some(directory)
}

fn shell(directory: &Path, seed: &str, script: &str) -> (i32, String) {
    faultline(directory, &["simulate", "--seed", seed, "--", "sh", "-c", script])
}

/// Writes `job.toml`, whose application is this script.
fn write_scenario(directory: &Path, script: &str, rest: &str) {
    let text = format!(
        "# A script runs.\nduration = '10s'\n[[topic]]\nname = 'orders'\nreplication-factor = 3\n\
         [[workload]]\nkind = 'application'\ncommand = ['sh', 'job.sh']\ntopic = 'orders'\n{rest}"
    );
    fs::write(directory.join("job.sh"), script)
        .and_then(|()| fs::write(directory.join("job.toml"), text))
        .unwrap();
}

/// Runs a scenario whose application is this script, and returns its log with the report.
fn scenario(directory: &Path, script: &str, rest: &str) -> (i32, String) {
    write_scenario(directory, script, rest);
    let (code, text) =
        faultline(directory, &["run", "job.toml", "--allow-commands", "--log", "client=info"]);
    (code, text.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn children_wait_on_simulated_time() {
    let Some(here) = place() else { return };
    let (code, text) =
        shell(here.path(), "1", "(sleep 1200; echo late) & sleep 600; date +%F-%R; wait");
    assert_eq!(code, 0, "{text}");
    assert!(text.starts_with(" 600.0") && text.contains("s 2024-01-01-00:10\n1200.0"), "{text}");
}

/// The suite `kafka-mirror` has MirrorMaker itself.
#[test]
fn a_mirror_gets_its_properties_and_has_no_metrics_unless_it_reads() {
    let Some(here) = place() else { return };
    let run = |script: &str| {
        let mirror = format!("[mirror]\ncommand = ['sh', '-c', '{script}']");
        let text =
            include_str!("../../scenarios/mirror/mirror-crash.toml").replace("[mirror]", &mirror);
        fs::write(here.path().join("job.toml"), text).unwrap();
        let (code, text) =
            faultline(here.path(), &["run", "job.toml", "--allow-commands", "--format", "json"]);
        assert!(code != 0 && !text.contains("rpo_ms"), "{text}");
        text
    };
    let said = run("grep -e $TARGET_BOOTSTRAP_SERVERS -e once -e level $MM2_PROPERTIES; exit 3");
    for part in [
        "mirror exited with code 3",
        "west.bootstrap.servers=10.99.0.4:9092,",
        "west.exactly.once.source.support=enabled",
        "east.consumer.isolation.level=read_committed",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert!(run("sleep 9999").contains("the mirror to catch up"));
}

#[test]
fn the_seed_decides_random_bytes_and_process_ids_are_fixed() {
    let Some(here) = place() else { return };
    let [first, again, other] =
        ["1", "1", "2"].map(|seed| shell(here.path(), seed, "echo $$; od -N16 -x /dev/urandom"));
    assert_eq!(first, again);
    assert_ne!(first, other);
}

/// `stat` asks with `statx`, and `find` with `newfstatat`.
#[test]
fn runs_at_the_same_time_see_the_same_numbers_for_their_mounts() {
    const SCRIPT: &str = "echo $(stat -c %d . /proc) $(find . /proc -maxdepth 0 -printf '%D ') end";
    let Some(here) = place() else { return };
    let texts = std::thread::scope(|scope| {
        let runs = [(); 4].map(|()| scope.spawn(|| shell(here.path(), "1", SCRIPT).1));
        runs.map(|run| run.join().unwrap())
    });
    assert!(texts.iter().all(|text| *text == texts[0]), "{texts:?}");

    // The host's own files may have no disk either, and then take a number too.
    let has =
        |[own, other]: [u8; 2]| texts[0].contains(&format!("s {own} {other} {own} {other} end"));
    assert!([[1, 2], [2, 1], [2, 3], [3, 2], [1, 3], [3, 1]].into_iter().any(has), "{texts:?}");
}

#[test]
fn a_write_that_exceeds_a_pipe_waits_for_its_reader() {
    let Some(here) = place() else { return };
    let (_, text) = shell(
        here.path(),
        "1",
        "dd if=/dev/zero bs=1000000 count=1 2>/dev/null | (sleep 5; wc -c)",
    );
    assert!(text.contains("s 1000000\n"), "{text}");
}

#[test]
fn a_call_that_is_not_simulated_is_named() {
    let Some(here) = place() else { return };
    let (code, text) = shell(here.path(), "1", "mkfifo pipe; cat pipe");
    assert!(code == 3 && text.contains("`cat` waits in the system call `openat`"), "{text}");
}

#[test]
fn a_loop_that_never_waits_ends_the_run_with_its_name() {
    let Some(here) = place() else { return };
    let (code, text) = scenario(here.path(), "while :; do :; done", "");
    assert!(code == 3 && text.contains("`sh` has computed for 10 s without waiting"), "{text}");
}

#[test]
fn the_counters_of_the_host_are_hidden() {
    let Some(here) = place() else { return };
    let (code, text) =
        shell(here.path(), "1", "echo bytes: $(cat /proc/self/mountinfo /proc/self/io | wc -c)");
    assert!(code == 0 && text.contains("bytes: 0\n"), "{text}");
}

#[test]
fn no_child_outlives_a_killed_faultline() {
    for signal in ["-KILL", "-INT"] {
        no_child_outlives(signal);
    }
}

fn no_child_outlives(signal: &str) {
    let Some(here) = place() else { return };
    let marker = format!("{}", here.path().display());
    let script = format!(
        "sh -c 'sleep 3000' {marker} & echo running; sleep 1; while :; do :; done # {marker}"
    );
    // A shell starts its background jobs with SIGINT ignored, and their children inherit that.
    let mut command = Command::new("env");
    command.args(["--default-signal=INT", FAULTLINE]);
    command
        .args(["simulate", "--keep-files", "--", "sh", "-c", &script])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let count = || {
        let lines = fs::read_dir("/proc")
            .unwrap()
            .filter_map(|entry| fs::read(entry.ok()?.path().join("cmdline")).ok());
        lines.filter(|line| String::from_utf8_lossy(line).contains(&marker)).count()
    };
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    assert!(count() >= 2);
    assert!(
        Command::new("sh")
            .args(["-c", &format!("kill {signal} {}", child.id())])
            .status()
            .unwrap()
            .success()
    );
    // The tracer shares this pipe, which ends with it.
    child.stderr.take().unwrap().read_to_end(&mut Vec::new()).unwrap();
    assert_ne!(
        child.wait().unwrap().code(),
        Some(3),
        "the signal ends it, and not the limit on computing"
    );
    assert!((0..10_000).any(|_| count() == 0));
}

#[test]
fn a_command_reaches_the_brokers_and_its_files_last_for_one_run() {
    let Some(here) = place() else { return };
    let script = format!(
        "echo life >> lives; echo lives: $(wc -l < lives)\n\
         for at in localhost:9092 $BOOTSTRAP_SERVERS; do echo sees $('{FAULTLINE}' topics list \
         --bootstrap-server $at); done\n\
         trap 'echo goodbye; exit' TERM; sleep 1000 & wait"
    );
    let fault = |at, action| {
        format!("[[fault]]\nat = '{at}'\ndo = '{action}'\ntarget = 'client(job)'\nfor = '1s'\n")
    };
    let (code, text) = scenario(
        here.path(),
        &script,
        &(fault("2s", "crash") + &fault("5s", "controlled-shutdown")),
    );
    assert_eq!(code, 0, "{text}");
    let counts = ["printed: sees orders", "printed: goodbye", "printed: lives: 3"]
        .map(|line| text.matches(line).count());
    assert_eq!(counts, [6, 1, 1], "{text}");
    assert!(!here.path().join("lives").exists());
}

#[test]
fn a_command_sees_its_wrong_clock_and_stands_still_in_a_pause() {
    let Some(here) = place() else { return };
    let faults = "[[clock]]\ntarget = 'client(job)'\noffset = '2h'\n\
                  [[fault]]\nat = '1s'\ndo = 'pause'\ntarget = 'client(job)'\nfor = '6s'";
    let (_, text) = scenario(
        here.path(),
        "a=$(date +%s); sleep 2; echo hour $(date +%H), slept $((($(date +%s) - a) / 3))",
        faults,
    );
    assert!(text.contains("printed: hour 02, slept 2"), "{text}");
}

#[test]
fn a_command_that_fails_at_its_start_ends_the_run_with_its_output() {
    let Some(here) = place() else { return };
    let (code, text) = scenario(here.path(), "echo no module named kafka; exit 4", "");
    assert_eq!(code, 3, "{text}");
    assert!(
        text.contains(
            "job exited with code 4 before it connected to a broker. It printed: no module"
        ),
        "{text}"
    );
}

#[test]
fn a_command_that_processes_nothing_does_not_pass() {
    let Some(here) = place() else { return };
    let rest = "processed = 'billed {value}'\n[[workload]]\nkind = 'produce'\ntopic = 'orders'\n\
         records = 5\nacks = 'all'";
    let (code, text) = scenario(here.path(), "echo billed 1", rest);
    assert!(code == 1 && text.contains("no line of job fits `processed`"), "{text}");
}

#[test]
fn a_timer_sends_its_signal_on_simulated_time() {
    let Some(here) = place() else { return };
    let (_, text) = shell(here.path(), "1", "timeout 100 sleep 200; echo code $?");
    assert!(text.starts_with(" 100.0") && text.contains("code 124"), "{text}");
}

const CRASH: &str = "[[fault]]\nat = '2s'\ndo = 'crash'\ntarget = 'client(job)'\nfor = '1s'\n";

#[test]
fn a_check_rules_only_if_it_is_steady_and_can_fail() {
    let Some(here) = place() else { return };
    let cases = [
        ("sort -u rows", 0, "The output of the check is the same as without faults"),
        ("wc -l < rows", 1, "without faults (-) and in this run (+): - 1 + 2"),
        ("test $(wc -l < rows) = 1", 1, "+ (exit code 1)"),
        ("cat rows; date +%N", 3, "differs between two runs without faults"),
        ("echo fine", 3, "prints the same with and without input"),
        ("cat nothing", 3, "fails without any fault"),
    ];
    for (check, expected, words) in cases {
        let (code, text) = scenario(
            here.path(),
            "echo row >> rows; sleep 5",
            &format!("check = '{check}'\n{CRASH}"),
        );
        assert!(code == expected && text.contains(words), "{check}: {text}");
    }
}

#[test]
fn a_failure_is_told_before_its_further_runs_and_ctrl_c_keeps_it() {
    // A single run gets experiments, and the runs of a sweep are only repeated.
    for seeds in ["1", "2"] {
        let Some(here) = place() else { return };

        // The many processes make each run much slower than a signal.
        let script = "echo row >> rows; for n in $(seq 100); do env true; done; sleep 5";
        write_scenario(here.path(), script, &format!("check = 'wc -l < rows'\n{CRASH}"));
        let mut child = Command::new(FAULTLINE)
            .args([
                "run",
                "job.toml",
                "--allow-commands",
                "--seeds",
                seeds,
                "--jobs",
                "1",
                "--out",
                "out",
            ])
            .current_dir(here.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        let mut text = String::new();
        stdout.read_line(&mut text).unwrap();
        let kill = format!("kill -INT {}", child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());

        stdout.read_to_string(&mut text).unwrap();
        child.stderr.take().unwrap().read_to_string(&mut text).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(3), "{text}");

        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("in this run (+): - 1 + 2"), "{text}");
        assert!(text.contains("but not the further runs"), "{text}");
    }
}

#[test]
fn instances_share_their_directory_and_its_locks_but_not_tmp() {
    let Some(here) = place() else { return };
    let script = "echo x | tee -a shared >> /tmp/lives-of-job; flock -n shared sleep 3 || echo \
                  locked\n\
                  echo sees $(wc -l < shared) and $(wc -l < /tmp/lives-of-job)";
    let second = "[[workload]]\nkind = 'application'\nprogram = 'job-2'\n\
         command = ['sh', 'job.sh']\n\
         topic = 'orders'";
    let (_, text) = scenario(here.path(), script, &format!("{second}\nstart = '1s'"));
    assert!(
        text.contains("job-2: printed: locked") && text.contains("job-2: printed: sees 2 and 1"),
        "{text}"
    );
}

/// The companion is a server with a topic for each start of the service.
#[test]
fn a_companion_answers_under_any_name_and_outlives_the_service() {
    let Some(here) = place() else { return };
    let serve = format!("sleep 1; exec \"{FAULTLINE}\" serve --listen 127.0.0.1:7000");
    let companion = format!(
        "[[workload]]\nkind = 'companion'\nprogram = 'db'\ncommand = ['sh', '-c', '{serve}']\n"
    );
    let script = format!(
        "topics() {{ '{FAULTLINE}' topics $@; }}; echo x >> lives\n\
         topics create --bootstrap-server db:7000 --topic life-$(wc -l < lives)\n\
         for at in localhost db.example.com; do echo $at has $(topics list --bootstrap-server \
         $at:7000); done; sleep 9"
    );
    let (code, text) = scenario(here.path(), &script, &(companion + &CRASH.replace("2s", "6s")));
    assert_eq!(code, 0, "{text}");
    assert!(
        text.contains("localhost has life-1 life-2")
            && text.contains("example.com has life-1 life-2"),
        "{text}"
    );
}

#[test]
fn a_bad_line_of_input_is_named() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("in.jsonl"), "{\"id\": 1}\n{id: 2}\n").unwrap();
    let (code, text) = faultline(here.path(), &["test", "--input", "in.jsonl", "--", "true"]);
    assert!(code == 2 && text.contains("in.jsonl:2:2: each line"), "{text}");
}
