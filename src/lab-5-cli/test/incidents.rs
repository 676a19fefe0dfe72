//! The incidents of `faultline test`, and their scenario files.

use std::fs;
use std::time::Duration;

use anyhow::Context as _;
use faultline_scenario::{Scenario, name_of_command};
use serde_json::json;

use super::TestArgs;
use super::baseline::Baseline;

/// The topic of a program that names none.
const NO_TOPIC: &str = "faultline-test";
/// The input begins when a new group has had the time to form.
pub(super) const INPUT_START: Duration = Duration::from_secs(8);

pub(super) struct Incident {
    pub name: &'static str,
    pub applies: fn(&Baseline) -> bool,
    /// The time for which its faults last, in seconds.
    lasts: u64,
    /// `SELF` is the program, `PARTITION` the one that it writes or else reads, and `COMMIT` its request for a commit.
    faults: &'static [(Start, &'static str)],
}

#[derive(Clone, Copy)]
enum Start {
    /// Within the first 2 s of the program's work.
    AtWork,
    /// After a consumer's first automatic commit, which is due every 5 s (`auto.commit.interval.ms`).
    Late,
    /// So early that some work still follows.
    Early,
    BeforeOutput,
    /// With the program's first Produce request.
    AtOutput,
    Written(&'static str),
}

const CRASH: &str = "do = 'crash'\ntarget = 'SELF'\nfor = '1s'";
const LEADER_CRASH: &str = "do = 'crash'\ntarget = 'leader(PARTITION)'\nfor = '15s'";
/// Computing takes no simulated time, so only a crash that waits for a message falls between a commit and the work.
const CRASH_AT_THE_MESSAGE: (Start, &str) = (Start::Written("when = 'fault(1).ended'"), CRASH);

const fn always(name: &'static str, lasts: u64, faults: &'static [(Start, &'static str)]) -> Incident {
    Incident { name, applies: |_| true, lasts, faults }
}

pub(super) const NO_FAULT: Incident = always("no-fault", 0, &[]);
/// No client minds this pause. It shows whether the program's output depends on timing.
pub(super) const SHORT_PAUSE: Incident =
    always("short-pause", 3, &[(Start::AtWork, "do = 'pause'\ntarget = 'SELF'\nfor = '3s'")]);

pub(super) const INCIDENTS: [Incident; 14] = [
    NO_FAULT,
    always("program-crashes", 1, &[(Start::AtWork, CRASH)]),
    Incident { applies: |of| of.input.is_some(), ..always("program-crashes-later", 1, &[(Start::Late, CRASH)]) },
    Incident {
        name: "crash-before-a-commit",
        applies: |of| of.commit.is_some(),
        lasts: 1,
        faults: &[
            (Start::Early, "do = 'drop-message'\nrequest = 'COMMIT'\ndirection = 'request'\nfrom = 'SELF'\ncount = 1"),
            CRASH_AT_THE_MESSAGE,
        ],
    },
    Incident {
        name: "crash-after-a-commit",
        applies: |of| of.commit.is_some(),
        lasts: 1,
        faults: &[
            (Start::Early, "do = 'drop-message'\nrequest = 'COMMIT'\ndirection = 'response'\nto = 'SELF'\ncount = 1"),
            CRASH_AT_THE_MESSAGE,
        ],
    },
    always("program-is-redeployed", 1, &[(Start::AtWork, "do = 'controlled-shutdown'\ntarget = 'SELF'\nfor = '1s'")]),
    always("program-pauses", 50, &[(Start::AtWork, "do = 'pause'\ntarget = 'SELF'\nfor = '50s'")]),
    always(
        "program-is-cut-off",
        50,
        &[(Start::AtWork, "do = 'partition'\ngroups = [['SELF'], ['brokers']]\nfor = '50s'")],
    ),
    always("leader-crashes", 15, &[(Start::AtWork, LEADER_CRASH)]),
    always(
        "leader-loses-power",
        15,
        &[(Start::AtWork, "do = 'power-loss'\ntarget = 'leader(PARTITION)'\nfor = '15s'")],
    ),
    // The cut outlasts the election. Otherwise the dead leader's kernel could still deliver its last fetch response.
    Incident {
        name: "followers-are-behind",
        applies: |of| !of.outputs.is_empty(),
        lasts: 17,
        faults: &[
            (
                Start::AtOutput,
                "do = 'partition'\ngroups = [['leader(PARTITION)'], ['follower(PARTITION)']]\nfor = '15s'",
            ),
            (Start::Written("when = 'fault(1).started'\nafter = '500ms..1500ms'"), LEADER_CRASH),
        ],
    },
    // A leader's crash may also stop the program's input or its commits, so that it sends nothing meanwhile.
    Incident {
        name: "writes-are-rejected",
        applies: |of| !of.outputs.is_empty(),
        lasts: 20,
        faults: &[(
            Start::BeforeOutput,
            "do = 'reject-client'\ntarget = 'SELF'\nrequest = 'Produce'\nerror = 'NOT_ENOUGH_REPLICAS'\nfor = '20s'",
        )],
    },
    // No client retries this error. An outage would have to last for minutes until a send fails as finally.
    Incident {
        name: "one-send-fails",
        applies: |of| !of.outputs.is_empty(),
        lasts: 0,
        faults: &[(
            Start::BeforeOutput,
            "do = 'reject-client'\ntarget = 'SELF'\nrequest = 'Produce'\nerror = 'TOPIC_AUTHORIZATION_FAILED'\n\
             count = 1",
        )],
    },
    Incident {
        name: "acknowledgement-is-lost",
        applies: |of| !of.outputs.is_empty(),
        lasts: 0,
        faults: &[(
            Start::AtOutput,
            "do = 'drop-message'\nrequest = 'Produce'\ndirection = 'response'\nto = 'SELF'\ncount = 1",
        )],
    },
];

impl Incident {
    /// Writes its scenario file, and reads it back. The run lasts at least for `least`.
    pub fn scenario(&self, args: &TestArgs, baseline: &Baseline, least: Duration) -> anyhow::Result<Scenario> {
        let name = name_of_command(&args.command);
        let seconds = least.as_secs() + self.lasts;
        let claim = format!("{name} loses nothing in the incident {}, and no retry writes a record twice.", self.name);
        let mut text = format!("# {claim}\nduration = '{seconds}s'\n{}", setup(args, baseline));
        let partition = format!("{}-0", baseline.outputs.first().map_or(main_topic(baseline), |of| &of.topic));
        for (start, fault) in self.faults {
            let fault = fault.replace("COMMIT", baseline.commit.unwrap_or_default());
            let fault = fault.replace("PARTITION", &partition).replace("SELF", &format!("client({name})"));
            text += &format!("\n[[fault]]\n{}\n{fault}\n", start.text(baseline));
        }
        text += &expectations(args, baseline);
        let file = args.out.join(format!("{}.toml", self.name));
        let written = fs::create_dir_all(&args.out).and_then(|()| fs::write(&file, text));
        written.with_context(|| format!("cannot write {}", file.display()))?;
        Ok(faultline_scenario::load(&file)?)
    }
}

impl Start {
    fn text(self, baseline: &Baseline) -> String {
        let from = baseline.work.start.as_millis();
        let length = (baseline.work.end.as_millis() - from).clamp(1, 2000);
        let after = |from: u128, length: u128| {
            format!("when = 'sent({}) >= 1'\nafter = '{from}ms..{}ms'", main_topic(baseline), from + length)
        };
        match self {
            Start::AtWork => after(from, length),
            Start::Late => after(from + 5000, 1000),
            Start::Early if length >= 1000 => after(from, length / 2),
            Start::Early => format!("when = 'sent({}) >= 1'", main_topic(baseline)),
            Start::BeforeOutput => format!("at = '{}s'", baseline.first_output.as_secs().saturating_sub(3)),
            Start::AtOutput => format!("when = 'sent({}) >= 1'", baseline.outputs[0].topic),
            Start::Written(text) => text.to_owned(),
        }
    }
}

/// The topic whose first record begins the program's work.
pub(super) fn main_topic(baseline: &Baseline) -> &str {
    baseline.input.as_ref().or(baseline.outputs.first().map(|of| &of.topic)).map_or(NO_TOPIC, String::as_str)
}

/// The cluster, the topics and the workloads. Strings and lists in JSON are also TOML.
fn setup(args: &TestArgs, baseline: &Baseline) -> String {
    let (main, here) = (main_topic(baseline), json!(std::env::current_dir().unwrap_or_default()));
    let mut text = "\n[cluster.config]\n'default.replication.factor' = 3\n'min.insync.replicas' = 2\n".to_owned();
    let others = baseline.outputs.iter().map(|of| of.topic.as_str()).filter(|topic| *topic != main);
    for topic in std::iter::once(main).chain(others) {
        text += &format!("\n[[topic]]\nname = '{topic}'\nreplication-factor = 3\n");
    }
    let application = format!("\n[[workload]]\nkind = 'application'\ntopic = '{main}'\ndirectory = {here}\n");
    text += &format!("{application}command = {}\n", json!(args.command));
    if baseline.input.is_none() {
        return text;
    }
    text.extend(args.processed.iter().map(|processed| format!("processed = {}\n", json!(processed))));
    let input = match &args.input {
        Some(input) => format!("{application}program = 'input'\ncommand = {}\n", json!(["sh", "-c", input])),
        None => {
            format!("\n[[workload]]\nkind = 'produce'\ntopic = '{main}'\nrecords = 1000\nrate = 200\nacks = 'all'\n")
        }
    };
    let start = format!("start = '{}s'\n", INPUT_START.as_secs());
    if baseline.is_job { text + &start + &input } else { text + &input + &start }
}

fn expectations(args: &TestArgs, baseline: &Baseline) -> String {
    let mut text = "\n[expect]\n".to_owned();
    if args.processed.is_some() && baseline.input.is_some() {
        let once = if args.exactly_once { ", reprocessed = 0" } else { "" };
        text += &format!("'*' = {{ skipped = 0, unprocessed = 0{once} }}\n");
    }
    for output in &baseline.outputs {
        let mut figures = "gone = 0, duplicate = 0".to_owned();
        if let Some((distinct @ 1.., redundant)) = output.expected {
            figures += &format!(", distinct = '>= {distinct}'");
            if redundant > 0 {
                figures += &format!(", read = '>= {}'", distinct + redundant);
            }
            if args.exactly_once {
                figures += &format!(", redundant = '<= {redundant}'");
            }
        }
        text += &format!("'topic={}' = {{ {figures} }}\n", output.topic);
    }
    text
}
