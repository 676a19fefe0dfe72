//! Tells a golden test to a [`ClusterState`], and checks the rulings at each step.
//!
//! Most golden tests are in the files that `scripts.rs` loads. Steps end with a semicolon or with
//! their line, and take a millisecond. `steps.rs` and `member_steps.rs` have the verbs.
//!
//! ```text
//! # Broker 1 leads orders-0 in epoch 0, with the ISR [1, 2, 3].
//! elect 1/0 123
//! # Brokers 2 and 3 append record a at offset 0, and the batch b, c of epoch 2 at offset 1.
//! b23 appends a@0 bc@1e2
//! # `p` is a producer and `c` a consumer. `in` names another partition.
//! p1 sends a in=other-0
//! # This step breaks a rule, and that is a bug. A step without `!` must break none.
//! b3 hw 2 ! log-matching
//! # The violation is allowed for this cause. `rule=?` means that the checker does not know.
//! b3 leads 1 ! rule=Cause
//! # The golden test runs once for each alternative. All braces need the same number.
//! b3 appends {x|b}@1
//! # This changes the scenario, wherever it stands.
//! set orders flush.messages 2
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use faultline_protocol::TopicPartition;
use faultline_scenario::Variant;
use faultline_trace::history::{History, HistoryEvent};
use faultline_trace::{TraceEvent, TraceKind};
use faultline_world::Time;

use crate::{ClusterState, EventId, Ruling};

/// Angle brackets stand for the settings of that name.
/// `p1` is idempotent, `p2` has acks=1, `p3` acks=0, and `p4` writes in
/// transactions. `c1` and the static `c2` are members of `billing`, `c3` has no group, and `c4`
/// copies in transactions.
const SCENARIO: &str = r#"# A golden test.
topic = [
    { name = "orders", partitions = 9, replication-factor = 3, config = { <orders> } },
    { name = "other", partitions = 9, replication-factor = 3, config = { <other> } },
]
workload = [
    { kind = "produce", topic = "orders", records = 9, acks = "all", <writer>, config = { <p1> } },
    { kind = "produce", topic = "orders", records = 9, acks = "1", config = { <p2> } },
    { kind = "produce", topic = "orders", records = 9, acks = "0", config = { <p3> } },
    { kind = "produce", topic = "orders", records = 9, acks = "all", config = { <p4> } },
    { kind = "consume", topic = "orders", group = "billing", commit = "after", config = { <c1> } },
    { kind = "consume", topic = "orders", group = "billing", commit = "after", static = true, config = { <c2> } },
    { kind = "consume", topic = "orders", <reader>, config = { <c3> } },
    { kind = "consume", topic = "other", group = "copiers", output = "orders", <copier>, config = { <c4> } },
    SHARE
]
fault = [
    { at = "1s", do = "crash", target = "broker(1)" },
    { at = "1s", do = "fsync-lie", target = "disk(1)" },
    { at = "1s", do = "disk-full", target = "disk(1)", free-bytes = 0 },
    { at = "1s", do = "drop-cache", target = "disk(1)" },
    { at = "1s", do = "bit-rot", target = 'file(1, "orders-0/*.log")', byte = 7 },
    { at = "1s", do = "clock-step", target = "broker(1)", by = "-10m" },
    { at = "1s", do = "delete-records", target = "orders" },
    { at = "1s", do = "delete-records", target = "other" },
    { at = "1s", do = "alter-config", target = "orders", config = { "min.insync.replicas" = 1 } },
    { at = "1s", do = "alter-config", target = "orders", config = { "min.insync.replicas" = 2 } },
    { at = "1s", do = "reject-client", target = "brokers", error = "TOPIC_AUTHORIZATION_FAILED" },
    { at = "1s", do = "reject-client", target = "brokers", error = "OFFSET_OUT_OF_RANGE" },
    { at = "1s", do = "change-id", target = "broker(2)", new-id = 5 },
    { at = "1s", do = "delay", from = "broker(1)", to = "broker(2)", by = "1ms" },
    { at = "1s", do = "clock-step", target = "broker(1)", by = "200h" },
    { at = "1s", do = "cancel-reassignment", target = "orders-0" },
    { at = "1s", do = "move-replica", target = "orders-0", broker = 3, log-dir = 2 },
]
cluster = { brokers = 5, log-dirs = 2, racks = ["a", "a", "a", "a", "a"], <network>, config = { <cluster> } }
matrix = { <matrix> }
"#;

/// The names of the scenario's faults, in their order.
pub const FAULTS: [&str; 17] = [
    "crash",
    "lie",
    "full",
    "drop-cache",
    "rot",
    "clock",
    "delete-orders",
    "delete-other",
    "min-isr-1",
    "min-isr-2",
    "unauthorized",
    "out-of-range",
    "change-id",
    "slight-delay",
    "clock-ahead",
    "cancel",
    "move",
];

const START: &str = r#"
    set cluster replica.lag.time.max.ms 30000; set cluster offsets.retention.minutes 1
    set cluster producer.id.expiration.ms 1000; set cluster unclean.leader.election.enable true
    set orders retention.ms 1000; set orders retention.bytes 100; set other retention.bytes 100
    set p1 enable.idempotence true; set p2 enable.idempotence false; set p3 enable.idempotence false
    set p4 transactional.id "job"; set p4 transaction.timeout.ms 10000
    set c1 auto.offset.reset "earliest"; set c2 auto.offset.reset "earliest"; set c3 auto.offset.reset "earliest"
    set c3 isolation.level "read_committed"; set copier commit "transaction"; set reader client "java"
    set c5 share.auto.offset.reset "earliest"; set c5 share.delivery.count.limit 3
    set writer client "java"; set network latency "200us..500us"
    unfence 1; unfence 2; unfence 3; unfence 4; b1234 registered 1; phase workload"#;

/// Checks every version of a golden test, and that they reach these marks.
pub fn check(text: &str, marks: &[String]) {
    let ((), hit) = faultline_protocol::mark::collect(|| {
        for version in &versions(text) {
            drop(told(version));
        }
    });

    for mark in marks {
        assert!(hit.contains(mark.as_str()), "this golden test does not reach {mark}:\n{text}");
    }
}

/// Tells a golden test without alternatives, and checks each of its steps.
pub fn told(text: &str) -> GoldenTest {
    let steps = steps(text);
    let mut golden = GoldenTest::new(&steps);
    let mut wrong = String::new();
    for step in &steps {
        let found: Vec<String> = golden.tell(step).verdicts.iter().map(Verdict::text).collect();
        if found != step.expected {
            writeln!(wrong, "`{}` gives {found:?}, not {:?}", step.words.join(" "), step.expected)
                .unwrap();
        }
    }
    assert!(wrong.is_empty(), "{wrong}in this golden test:\n{text}");
    golden
}

/// The golden test with the first alternative of all braces, then with the second, and so on.
pub fn versions(text: &str) -> Vec<String> {
    let parts: Vec<Vec<&str>> =
        text.split(['{', '}']).map(|part| part.split('|').collect()).collect();
    let count = parts.get(1).map_or(1, Vec::len);
    assert!(
        parts.iter().skip(1).step_by(2).all(|choices| choices.len() == count),
        "unequal braces in:\n{text}"
    );
    (0..count)
        .map(|index| parts.iter().map(|choices| choices[index % choices.len()]).collect())
        .collect()
}

pub fn steps(text: &str) -> Vec<Step<'_>> {
    let steps = text.lines().flat_map(|line| line.split(';'));
    steps.map(str::trim).filter(|step| !step.is_empty()).map(Step::parse).collect()
}

#[derive(Clone, Debug)]
pub struct Step<'a> {
    pub words: Vec<&'a str>,
    pub expected: Vec<&'a str>,
    /// A star before a step says that a later ruling names its event.
    pub is_named: bool,
}

impl<'a> Step<'a> {
    fn parse(text: &'a str) -> Step<'a> {
        let (words, expected) = text.split_once('!').unwrap_or((text, ""));
        let words = words.trim_start_matches('*').split_whitespace().collect();
        Step {
            words,
            expected: expected.split_whitespace().collect(),
            is_named: text.starts_with('*'),
        }
    }

    /// The word at a position, as a number or the like.
    pub fn at<T: FromStr>(&self, position: usize) -> T {
        let parsed = self.words.get(position).and_then(|word| word.parse().ok());
        parsed.unwrap_or_else(|| panic!("word {position} of {:?} is wrong", self.words))
    }

    /// The value of `name=value`.
    pub fn option<T: FromStr>(&self, name: &str) -> Option<T> {
        let value =
            self.words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))?;
        Some(value.parse().unwrap_or_else(|_| panic!("{name} of {:?} is wrong", self.words)))
    }

    pub fn has(&self, flag: &str) -> bool {
        self.words.contains(&flag)
    }

    pub fn partition(&self) -> TopicPartition {
        let name = self.option::<String>("in").unwrap_or("orders-0".to_owned());
        let name = name
            .replace("offsets", "__consumer_offsets")
            .replace("shares", "__share_group_state")
            .replace("transactions", "__transaction_state");
        TopicPartition::parse(&name).expect("a partition")
    }
}

/// The ruling on a violation or an anomaly.
#[derive(Clone, PartialEq, Debug)]
pub struct Verdict {
    pub rule: String,
    pub partition: Option<TopicPartition>,
    pub ruling: Ruling,
}

impl Verdict {
    pub fn text(&self) -> String {
        match self.ruling.cause() {
            Some(cause) => format!("{}={cause:?}", self.rule),
            None if self.ruling.is_bug() => self.rule.clone(),
            None => format!("{}=?", self.rule),
        }
    }
}

/// The result of one step.
pub struct Told {
    /// For a step without events of its own, this is the last event before it.
    pub events: RangeInclusive<EventId>,
    pub verdicts: Vec<Verdict>,
}

pub struct GoldenTest {
    pub variant: Variant,
    pub state: ClusterState,
    pub trace: Vec<TraceEvent>,
    pub history: History,
    pub now: Time,
}

impl GoldenTest {
    /// A cluster with the settings of these steps, in which all brokers have registered.
    pub fn new(all: &[Step]) -> GoldenTest {
        let start = steps(START);
        let mut settings: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
        for Step { words, .. } in start.iter().chain(all).filter(|step| step.words[0] == "set") {
            settings.entry(words[1]).or_default().insert(words[2], words[3]);
        }
        // Older releases have no share groups, so only the golden tests about them get that member.
        let is_shared = all.iter().any(|step| step.words[0] == "s1" || step.has("shares"));
        let member = r#"{ kind = "share", topic = "orders", group = "jobs", config = { <c5> } },"#;
        let text = SCENARIO.replace("SHARE", if is_shared { member } else { "" });
        let filled = text.split(['<', '>']).enumerate().map(|(index, part)| {
            let pairs = settings
                .get(part)
                .into_iter()
                .flatten()
                .map(|(key, value)| format!("\"{key}\" = {value}"));
            if index % 2 == 0 { part.to_owned() } else { pairs.collect::<Vec<_>>().join(", ") }
        });
        let scenario = faultline_scenario::parse("golden", "", &filled.collect::<String>());
        let variant = scenario
            .unwrap_or_else(|error| panic!("{}", error.render(false, 160)))
            .variants
            .remove(0);
        let state = ClusterState::new(&variant);
        let mut golden = GoldenTest {
            variant,
            state,
            trace: Vec::new(),
            history: History::default(),
            now: Time::ZERO,
        };
        for step in &start {
            drop(golden.tell(step));
        }
        golden
    }

    pub fn tell(&mut self, step: &Step) -> Told {
        let first = self.trace.len();
        let known = self.state.violations.len();
        let anomalies = self.perform(step);
        self.now += Duration::from_millis(1);
        let violations = self.state.violations[known..].iter().map(|violation| Verdict {
            rule: violation.rule.name().to_owned(),
            partition: violation.subject.partition(),
            ruling: violation.ruling.clone(),
        });
        let last = self.trace.len().saturating_sub(1);
        Told {
            events: EventId(first.min(last))..=EventId(last),
            verdicts: violations.chain(anomalies).collect(),
        }
    }

    /// Performs steps as part of another one.
    pub fn also(&mut self, text: &str) {
        for step in &steps(text) {
            drop(self.perform(step));
        }
    }

    pub fn push(&mut self, machine: &str, what: TraceKind) {
        let event = TraceEvent { at: self.now, machine: machine.into(), what, because: None };
        self.state.apply(EventId(self.trace.len()), &event);
        self.trace.push(event);
    }

    pub fn record(&mut self, operation: HistoryEvent) {
        let index = self.history.len() as u64;
        let time = self.now.as_nanos();
        let after_event = self.trace.len() - 1;
        self.history.push(HistoryEvent { index, time, after_event, ..operation });
    }
}
