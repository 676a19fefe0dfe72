//! Each limit of `docs/reference/limits.md` is the program's own, and more is refused.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use faultline_scenario::{FileKind, parse};
use itertools::Itertools as _;

const REFERENCE: &str = include_str!("../../docs/reference/limits.md");

const TOPIC: &str = "[[topic]]\nname = 'orders'\nreplication-factor = 3\n";
const PRODUCER: &str = "[[workload]]\nkind = 'produce'\ntopic = 'orders'\nacks = 'all'\n";
const MEMBER: &str = "[[workload]]\nkind = 'consume'\ntopic = 'orders'\ngroup = 'billing'\n";
const CRASH: &str = "[[fault]]\ndo = 'crash'\ntarget = 'broker(1)'\n";
const LINK: &str = "[[fault]]\nat = '1s'\nfrom = 'broker(1)'\nto = 'broker(2)'\n";

/// A scenario with `top` before its tables. `end` continues its producer of ten records.
fn scenario(top: &str, end: &str) -> String {
    format!("# Limits.\n{top}\n{TOPIC}{PRODUCER}records = 10\n{end}\n")
}

/// Runs a shell's line, in which `faultline` is the program. Returns the exit code, and all output
/// with single blanks between the words.
fn shell(directory: &Path, line: &str) -> (i32, String) {
    let line = line.replace("faultline", "exec \"$0\"");
    let mut command = Command::new("sh");
    command.args(["-c", &line, env!("CARGO_BIN_EXE_faultline")]).current_dir(directory);

    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let words = text.split_whitespace().filter(|word| *word != "|");
    (output.status.code().expect("no signal has ended it"), Vec::from_iter(words).join(" "))
}

/// The same in a new directory, in which `a.toml` has this text.
fn with_file(text: &str, line: &str) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("a.toml"), text).unwrap();
    shell(directory.path(), line)
}

#[track_caller]
fn assert_refused(text: &str, message: &str) {
    let (code, output) = with_file(text, "faultline run a.toml");
    let beginning = String::from_iter(output.chars().take(500));
    assert!(code == 2 && output.contains(message), "no `{message}`, exit {code}: {beginning}");
}

/// The rows of the table with this first heading: the subject, the number, and whether that is a
/// minimum.
fn rows(heading: &str) -> Vec<(&'static str, u64, bool)> {
    let lines = REFERENCE.lines().skip_while(|line| !line.starts_with(&format!("| {heading} |")));
    let mut rows = Vec::new();
    for line in lines.skip(2).take_while(|line| line.starts_with('|')) {
        let (subject, limit) = line.trim_matches(['|', ' ']).split_once(" | ").unwrap();
        let digits = String::from_iter(limit.chars().filter(char::is_ascii_digit));
        rows.push((subject, digits.parse().unwrap(), limit.starts_with("at least")));
    }
    assert!(!rows.is_empty(), "the reference has no table `{heading}`");
    rows
}

#[test]
fn the_reference_has_the_size_of_each_kind_of_file() {
    use FileKind::*;
    let kinds = [Scenario, Properties, Cluster, Records, Report, Shard, History];
    let stated = rows("File").into_iter().map(|(_, mebibytes, _)| mebibytes << 20);
    assert_eq!(stated.collect_vec(), kinds.map(FileKind::bytes_max));
}

#[test]
fn a_file_beyond_its_size_is_refused_unread() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    for (file, bytes, line) in [
        ("big.log", 200_000_000, "run big.log"),
        ("big.log", 200_000_000, "replay big.log"),
        ("report.json", FileKind::Report.bytes_max() + 1, "replay report.json"),
        ("fuzz-1-of-1.jsonl", FileKind::Shard.bytes_max() + 1, "merge ."),
    ] {
        // The file is sparse, and it would not fit into the memory that the command gets.
        File::create(here.join(file)).unwrap().set_len(bytes).unwrap();
        let (code, output) = shell(here, &format!("ulimit -v 700000; faultline {line}"));
        assert!(code == 2 && output.contains("MiB, which is the limit for"), "{line}: {output}");
    }
}

/// Tables that have `total` in a key together, with at most 1,000 in each.
fn spread(total: u64, table: impl Fn(u64, u64) -> String) -> String {
    (0..total.div_ceil(1_000)).map(|nth| table(nth, (total - nth * 1_000).min(1_000))).collect()
}

/// The scenarios in which the subject of a row has the value `n`.
fn scenarios_with(subject: &str, n: u64) -> Vec<String> {
    let hours = n * 24;
    let key = subject.split('`').nth(1).unwrap_or_default();
    let topic = |nth, partitions| {
        TOPIC.replace("orders", &format!("t{nth}")) + &format!("partitions = {partitions}\n")
    };

    let one = match subject {
        "`duration`" => scenario(&format!("duration = '{hours}h'"), ""),
        "the end of the last fault or workload, without a `duration`" => {
            let flap = "do = 'flap'\nperiod = '1h'\nduty = '50%'";
            let slow = format!("{PRODUCER}records = {}\nrate = 0.001", n * 86_400 / 1_000);
            let ends = [
                format!("{CRASH}at = '{hours}h'"),
                format!("{CRASH}at = '1s..{hours}h'"),
                format!("{CRASH}at = '24h'\nfor = '{}h'", hours - 24),
                format!("{LINK}{flap}\ncount = {}", hours - 1),
                format!("{MEMBER}end = 'stop'\nend-at = '{hours}h'"),
                slow,
            ];
            return ends.map(|end| scenario("", &end)).into();
        }
        "a latency, a delay, or any other time that cannot be a range" => {
            return vec![
                scenario(&format!("cluster.latency = '1ms..{hours}h'"), ""),
                scenario(&format!("cluster.jitter = '{hours}h'"), ""),
                scenario("duration = '5s'", &format!("{LINK}do = 'delay'\nby = '{hours}h'")),
            ];
        }
        "`period` of a fault" => {
            let micros = (n * 1_000).max(999);
            scenario("", &format!("{LINK}do = 'flap'\nperiod = '{micros}us'\nduty = '50%'"))
        }
        "faults" => scenario("", &format!("{CRASH}at = '1s'\n").repeat(n as usize)),
        "variants" => scenario(&format!("matrix.'linger.ms' = [{}]", (1..=n).join(", ")), ""),
        "variants times the sum of topics, clients and faults" => {
            let matrix = format!("matrix.'linger.ms' = [{}]", (1..=200).join(", "));
            let faults = n.div_ceil(200) as usize - 2;
            scenario(&matrix, &format!("{CRASH}at = '1s'\n").repeat(faults))
        }
        "`brokers`" | "`controllers`" | "`log-dirs`" => {
            scenario(&format!("cluster.{key} = {n}"), "")
        }
        "topics" => scenario("", &String::from_iter((1..n).map(|nth| topic(nth, 1)))),
        "`partitions` of a topic" => scenario("", &topic(1, n)),
        "partitions of all topics" => scenario("", &spread(n - 1, topic)),
        "clients of all workloads" => {
            scenario("", &spread(n - 1, |_, clients| format!("{MEMBER}clients = {clients}\n")))
        }
        "`rate`" | "`value-bytes`" => scenario("", &format!("{key} = {n}")),
        "`clients` of a workload" | "`workers`" | "`queue`" | "`window`" => {
            scenario("", &format!("{MEMBER}{key} = {n}"))
        }
        "`group.share.heartbeat.interval.ms`" => {
            let highest = "'group.share.max.heartbeat.interval.ms' = 40000";
            scenario(&format!("cluster.config = {{ '{key}' = {n}, {highest} }}"), "")
        }
        _ if key.contains('.') => {
            let transactional = "config.'transactional.id' = 'job'";
            scenario(&format!("cluster.config.'{key}' = {n}"), transactional)
        }
        _ => panic!("the reference has a limit without a test: {subject}"),
    };
    vec![one]
}

#[test]
fn a_scenario_may_reach_each_limit_and_is_refused_beyond_it() {
    for (subject, limit, is_minimum) in [rows("Quantity"), rows("Property")].concat() {
        for text in scenarios_with(subject, limit) {
            if let Err(error) = parse("a", "a.toml", &text) {
                panic!("{subject}: {}", error.diagnostics[0]);
            }
        }

        let beyond = if is_minimum { limit - 1 } else { limit + 1 };
        for text in scenarios_with(subject, beyond) {
            let error = parse("a", "a.toml", &text).expect_err(subject);
            let message = &error.diagnostics[0].message;
            let mut numbers = message.split(|letter: char| !letter.is_ascii_digit());
            assert!(numbers.contains(&limit.to_string().as_str()), "{subject}: {message}");
            assert_refused(&text, message);
        }
    }
}

#[test]
fn nesting_ends_at_its_limit_and_never_fills_the_stack() {
    let (toml, yaml, remote) =
        rows("Nesting").into_iter().map(|row| row.1).collect_tuple().unwrap();
    let nested = |open: &str, inner: &str, close: &str, levels: u64| {
        format!("{}{inner}{}", open.repeat(levels as usize), close.repeat(levels as usize))
    };

    let arrays = |levels| scenario("", &format!("[lesson]\na = {}", nested("[", "1", "]", levels)));
    assert!(parse("a", "a.toml", &arrays(toml)).is_ok());
    for levels in [toml + 1, 100_000] {
        assert_refused(&arrays(levels), "recurs");
    }

    let lists = |levels| faultline_scenario::settings::yaml::parse(&nested("[", "1", "]", levels));
    assert!(lists(yaml).is_ok());
    assert!(lists(yaml + 1).is_err() && lists(100_000).is_err());

    let target = |levels| {
        let crash = CRASH.replace("broker(1)", &nested("remote(", "broker(1)", ")", levels));
        scenario("", &format!("{crash}at = '1s'"))
    };
    assert_refused(&target(remote), "`remote(broker(1))` needs");
    for levels in [remote + 1, 100_000] {
        assert_refused(&target(levels), "`remote` cannot contain `remote`");
    }
}

#[test]
fn far_beyond_a_limit_the_error_is_the_same() {
    for (subject, n, message) in [
        ("`duration`", 3_650, "`87600h` is longer than the limit of 365 days"),
        ("`duration`", 570 * 365, "is longer than the limit of 365 days"),
        ("partitions of all topics", 1_000_000, "has 1000000 partitions, and the limit is 200000"),
        ("clients of all workloads", 1_000_000, "has 1000000 clients, and the limit is 10000"),
        ("`offsets.topic.num.partitions`", 10_001, "simulated coordinator needs at most 9000"),
    ] {
        assert_refused(&scenarios_with(subject, n)[0], message);
    }

    let flap = format!("{LINK}do = 'flap'\nperiod = '1us'\nduty = '50%'\nfor = '60s'");
    assert_refused(&scenario("", &flap), "`period` must be at least 1ms");
}

#[test]
fn an_error_in_a_very_long_line_has_its_place_and_no_snippet() {
    let text = format!("# Limits.\nseed = [{}?]", "1,".repeat(50_000));
    let (code, output) = with_file(&text, "faultline run a.toml");
    assert!(code == 2 && output.len() < 500, "exit {code} with {} bytes", output.len());
    assert!(output.contains("a.toml:2:100009: this is not TOML"), "{output}");
}

#[test]
fn a_duration_ends_a_fault_of_any_length() {
    let text = scenario("duration = '2s'", &format!("{CRASH}at = '1s'\nfor = '999999h'"));
    let (code, output) = with_file(&text, "faultline run a.toml --no-experiments");
    assert_eq!(code, 0, "{output}");
}

#[test]
fn a_setting_with_which_nothing_can_work_is_no_bug_of_kafka() {
    let setting = "'offsets.topic.num.partitions' = 10001";
    let restart = CRASH.replace("crash", "restart");
    let restart = scenario("", &format!("{restart}at = '1s'\nconfig = {{ {setting} }}"));
    let matrix = scenario("matrix.'offsets.topic.num.partitions' = [50, 10001]", "");
    let remote = format!("[remote]\nname = 'west'\nconfig.{setting}\n[mirror]\nlatency = '1ms'");
    for text in [restart, matrix, scenario("cluster.name = 'east'", &remote)] {
        assert_refused(&text, "needs at most 9000");
    }

    let never = "config = { 'transactional.id' = 'job', 'transaction.timeout.ms' = 0 }";
    assert_refused(&scenario("", never), "the brokers accept only a positive one");

    // A client takes these values, and then never keeps a connection.
    for key in [
        "socket.connection.setup.timeout.ms",
        "socket.connection.setup.timeout.max.ms",
        "metadata.recovery.rebootstrap.trigger.ms",
    ] {
        let text = scenario("", &format!("{MEMBER}config.'{key}' = 0"));
        let (code, output) = with_file(&text, "faultline run a.toml --no-experiments");
        assert!(code == 1 && output.contains("hung") && !output.contains("bug"), "{output}");
    }
}

/// Three partitions that one group reads, for this many seconds at this rate.
fn service(seconds: u64, rate: u64) -> String {
    format!(
        "# An ordinary service.\nduration = '{seconds}s'\n{TOPIC}partitions = 3\n\
         {PRODUCER}rate = {rate}\n{MEMBER}clients = 2\n"
    )
}

#[test]
#[cfg(target_os = "linux")]
fn a_run_that_ulimit_would_abort_is_refused() {
    let line = "ulimit -v 700000; faultline run a.toml --no-experiments --jobs 1";
    let (code, output) = with_file(&service(86_400, 50), line);
    assert_eq!(code, 2, "{output}");
    assert!(output.contains("`ulimit -v` leaves it 0.2 GB. Lower `records`"), "{output}");

    let (code, output) = with_file(&service(20, 50), line);
    assert!(code == 0 && !output.contains("memory"), "{output}");
}

#[test]
#[cfg(target_os = "linux")]
fn the_estimate_of_memory_is_near_the_measured_peak_at_low_and_high_rates() {
    // `/usr/bin/time` gave these peaks, in GB.
    for (seconds, rate, peak) in [(6_000, 50, 1.2), (600, 500, 0.83), (120, 5_000, 1.05)] {
        let line = "ulimit -v 700000; faultline run a.toml";
        let (_, output) = with_file(&service(seconds, rate), line);

        let (_, rest) = output.split_once("may need about ").expect(&output);
        let estimate: f64 = rest.split(' ').next().unwrap().parse().unwrap();
        assert!((0.95..1.25).contains(&(estimate / peak)), "{rate} records/s: {output}");
    }
}
