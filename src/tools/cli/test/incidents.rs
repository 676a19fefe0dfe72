//! The incidents of `faultline test`. Each is aimed with the times of a run without faults.

use std::ops::Range;
use std::time::Duration;

use faultline_scenario::format_duration;

use super::baseline::{Baseline, Companion, Output};

pub(super) const NO_FAULT: &str = "no-fault";
/// The number of seeds for an incident whose result depends on the moment that its seed draws.
const SEVERAL: u64 = 2;
/// The seconds of a long outage. It outlasts the 300 s of librdkafka's `message.timeout.ms`, and
/// most retry loops.
pub(super) const LONG_OUTAGE: u64 = 330;
/// The time in which later records overtake one that hangs. It is shorter than the usual timeouts
/// of calls.
const OVERTAKING: Duration = Duration::from_millis(600);
const INSTANT: Duration = Duration::from_micros(2);

const CRASH: &str = "do = 'crash'\ntarget = 'SELF'\nfor = '1s'";
const REJECT: &str = "do = 'reject-client'\ntarget = 'SELF'\nrequest = 'Produce'";
const LEADER_CRASH: &str = "do = 'crash'\ntarget = 'leader(PARTITION)'\nfor = '15s'";
/// Computing takes no simulated time, so only a crash that waits for a message falls between two
/// steps of the work.
const AT_THE_MESSAGE: &str = "when = 'fault(1).ended'";

#[derive(Clone)]
pub(super) struct Incident {
    pub name: String,
    /// The time for which its faults last.
    pub lasts: Duration,
    /// The keys of each `[[fault]]`. `SELF` is the program, `SECOND` its second instance, and
    /// `PARTITION` the first one that it writes or else reads.
    pub faults: Vec<String>,
    pub seeds: Seeds,
    /// A topic that the program writes only in this incident.
    pub topic: Option<String>,
    /// The start of a second instance.
    pub second_instance: Option<Duration>,
    /// The same outage for minutes. It runs only if the program has waited for the end of this one.
    pub longer: Option<Box<Incident>>,
}

#[derive(Clone, Copy)]
pub(super) enum Seeds {
    /// So many, unless the user has said how many.
    Any(u64),
    /// The incident is timed for this seed.
    Only(u64),
}

impl Incident {
    pub fn new(name: impl Into<String>, lasts_seconds: u64) -> Incident {
        let lasts = Duration::from_secs(lasts_seconds);
        Incident {
            name: name.into(),
            lasts,
            faults: Vec::new(),
            seeds: Seeds::Any(1),
            topic: None,
            second_instance: None,
            longer: None,
        }
    }

    /// An outage of so many seconds, with a long one to follow.
    fn outage(name: &str, seconds: u64, start: &str, keys: &str) -> Incident {
        let of = |name: &str, seconds| {
            Incident::new(name, seconds).fault(start, &format!("{keys}\nfor = '{seconds}s'"))
        };
        Incident {
            longer: Some(Box::new(of(&format!("{name}-for-long"), LONG_OUTAGE))),
            ..of(name, seconds)
        }
    }

    /// No client minds this pause. It shows whether the number of the program's records depends on
    /// timing.
    pub fn short_pause(baseline: &Baseline) -> Incident {
        Incident::new("short-pause", 3)
            .fault(&baseline.at_work(), "do = 'pause'\ntarget = 'SELF'\nfor = '3s'")
    }

    /// Adds a crash just after a moment of the run with this seed.
    pub fn with_crash_at(
        self,
        name: &str,
        at: Duration,
        seed: u64,
        baseline: &Baseline,
    ) -> Incident {
        let start = format!("at = '{}'", format_duration(at + Duration::from_micros(1)));
        let lasts = self.lasts.max((at + Duration::from_secs(3)).saturating_sub(baseline.duration));
        Incident {
            name: name.to_owned(),
            lasts,
            seeds: Seeds::Only(seed),
            ..self.fault(&start, CRASH)
        }
    }

    /// Fails the first send to a topic that the program writes only after an error, such as a retry
    /// topic.
    pub fn with_failed_send(self, topic: &str, seed: u64) -> Incident {
        let name = format!("{}-and-one-send-fails-{topic}", self.name);
        Incident {
            name,
            topic: Some(topic.to_owned()),
            seeds: Seeds::Only(seed),
            ..self.fault("at = '0s'", &failed_send(topic))
        }
    }

    fn fault(mut self, start: &str, keys: &str) -> Incident {
        self.faults.push(format!("{start}\n{keys}"));
        self
    }

    fn several(self) -> Incident {
        Incident { seeds: Seeds::Any(SEVERAL), ..self }
    }
}

/// No client retries this error. An outage would have to last for minutes until a send fails as
/// finally.
fn failed_send(topic: &str) -> String {
    format!("{REJECT}\nerror = 'TOPIC_AUTHORIZATION_FAILED'\ncount = 1\ntopic = '{topic}'")
}

fn just_before(at: Duration) -> String {
    format!("at = '{}'", format_duration(at.saturating_sub(INSTANT)))
}

impl Baseline {
    /// All incidents that apply to the program.
    pub fn incidents(&self) -> Vec<Incident> {
        let at_work = |name, lasts, keys| Incident::new(name, lasts).fault(&self.at_work(), keys);
        let mut all =
            vec![Incident::new(NO_FAULT, 0), at_work("program-crashes", 1, CRASH).several()];
        if self.input.is_some() {
            // A consumer's first automatic commit is due after 5 s (`auto.commit.interval.ms`).
            let late = self.work.start + Duration::from_secs(5);
            all.push(
                Incident::new("program-crashes-later", 1)
                    .fault(&self.between(late..late + Duration::from_secs(1)), CRASH),
            );
        }
        all.extend(self.of_commits());
        all.extend(self.of_flushes());
        all.extend([
            at_work(
                "program-is-redeployed",
                1,
                "do = 'controlled-shutdown'\ntarget = 'SELF'\nfor = '1s'",
            ),
            at_work("program-pauses", 50, "do = 'pause'\ntarget = 'SELF'\nfor = '50s'"),
            at_work(
                "program-is-cut-off",
                50,
                "do = 'partition'\ngroups = [['SELF'], ['brokers']]\nfor = '50s'",
            ),
        ]);
        all.extend(self.has_group.then(|| self.second_instance()));
        all.extend([
            at_work("leader-crashes", 15, LEADER_CRASH),
            at_work(
                "leader-loses-power",
                15,
                "do = 'power-loss'\ntarget = 'leader(PARTITION)'\nfor = '15s'",
            ),
        ]);
        all.extend(self.of_output());
        all.extend(self.companions.iter().flat_map(|companion| self.of_companion(companion)));
        all
    }

    fn of_commits(&self) -> Vec<Incident> {
        let Some(request) = self.commit else { return Vec::new() };
        let lost = |name, start: &str, message| {
            let keys = format!("do = 'drop-message'\nrequest = '{request}'\n{message}\ncount = 1");
            Incident::new(name, 1).fault(start, &keys).fault(AT_THE_MESSAGE, CRASH)
        };
        let (early, own_request) =
            (&self.early_in(&self.work), "direction = 'request'\nfrom = 'SELF'");
        let mut all = vec![
            // Without a committed offset, `auto.offset.reset` decides where the next process
            // begins.
            lost("crash-before-any-commit", &self.at_first_record(), own_request),
            lost("crash-before-a-commit", early, own_request),
            lost("crash-after-a-commit", early, "direction = 'response'\nto = 'SELF'"),
        ];
        // A program that writes in batches holds the rest of its input in memory then.
        let (first, last) = (self.commit_requests.first(), self.commit_requests.last());
        for (name, at) in [
            ("crash-at-first-commit", first.filter(|_| first != last)),
            ("crash-at-last-commit", last),
        ] {
            all.extend(at.map(|at| Incident::new(name, 1).with_crash_at(name, *at, 1, self)));
        }
        all
    }

    /// A commit of an embedded database has one to four flushes. So one of these falls between its
    /// first two commits.
    fn of_flushes(&self) -> impl Iterator<Item = Incident> {
        [1, 2, 3, 5].into_iter().filter_map(|number| {
            let name = format!("crash-at-fsync-{number}");
            Some(Incident::new(&name, 1).with_crash_at(
                &name,
                *self.flushes.get(number - 1)?,
                1,
                self,
            ))
        })
    }

    /// The first instance notices the second with its next heartbeat, which is at most 3 s away.
    fn second_instance(&self) -> Incident {
        let dies = self.work.start + Duration::from_millis(3_500);
        let joins = self.origin + self.work.start;
        Incident {
            second_instance: Some(Duration::from_secs(joins.as_secs().max(1))),
            ..Incident::new("second-instance", 1)
        }
        .fault(
            &self.between(dies..dies + Duration::from_secs(1)),
            "do = 'crash'\ntarget = 'SECOND'",
        )
    }

    fn of_output(&self) -> Vec<Incident> {
        let Some(output) = self.outputs.first() else { return Vec::new() };
        let at_output = &format!("when = 'sent({}) >= 1'", output.topic);
        let before_output = &format!("at = '{}s'", self.first_output.as_secs().saturating_sub(3));
        let cut = "do = 'partition'\ngroups = [['leader(PARTITION)'], ['follower(PARTITION)']]\n\
             for = '15s'";
        let drop = "do = 'drop-message'\nrequest = 'Produce'\ndirection = 'response'\nto = 'SELF'\n\
             count = 1";
        let waits = &format!("{REJECT}\nerror = 'NOT_ENOUGH_REPLICAS'");
        let mut all = vec![
            // The cut outlasts the election. Otherwise the dead leader's kernel could deliver its
            // last fetch response.
            Incident::new("followers-are-behind", 17)
                .fault(at_output, cut)
                .fault("when = 'fault(1).started'\nafter = '500ms..1500ms'", LEADER_CRASH),
            // A leader's crash may also stop the program's input or its commits, so that it sends
            // nothing meanwhile.
            Incident::outage("writes-are-rejected", 20, before_output, waits),
        ];
        all.extend(
            self.gets_acks
                .then(|| Incident::new("acknowledgement-is-lost", 0).fault(at_output, drop)),
        );
        // A program may check and await its sends to one topic, and not those to another.
        for Output { topic, first, .. } in &self.outputs {
            let suffix = if self.outputs.len() > 1 { format!("-{topic}") } else { String::new() };
            all.push(
                Incident::new(format!("one-send-fails{suffix}"), 0)
                    .fault(before_output, &failed_send(topic)),
            );
            // The client retries in the background, so any commit that does not wait for the send
            // passes it.
            all.extend(first.filter(|_| self.commit.is_some()).map(|first| {
                let (name, crash) =
                    (format!("crash-during-a-send{suffix}"), self.after_next_commit(first));
                let length = format_duration(crash - first + Duration::from_millis(500));
                Incident::new(&name, 1)
                    .fault(
                        &just_before(first),
                        &format!("{waits}\ntopic = '{topic}'\nfor = '{length}'"),
                    )
                    .with_crash_at(&name, crash, 1, self)
            }));
        }
        all
    }

    /// The time by which work that began after `at` has been committed, unless the program waits
    /// for earlier work.
    fn after_next_commit(&self, at: Duration) -> Duration {
        let next = self.commit_requests.iter().find(|commit| **commit >= at + OVERTAKING);
        next.map_or(at + OVERTAKING, |commit| *commit) + Duration::from_millis(200)
    }

    /// One call never arrives, and its caller hears nothing. Other calls succeed until the program
    /// crashes.
    fn one_call_hangs(
        &self,
        name: &str,
        companion: &Companion,
        drop_call: &str,
    ) -> Option<Incident> {
        // The call comes shortly before a commit, so that it has no time to expire. Other calls
        // must follow it.
        let requests = &companion.requests[..(companion.requests.len() * 3).div_ceil(4)];
        let first = requests.first()?;
        let commit = self.commit_requests.iter().find(|at| **at >= *first + 2 * OVERTAKING);
        let call = *commit
            .and_then(|commit| requests.iter().rfind(|at| **at + OVERTAKING <= *commit))
            .unwrap_or(first);
        let (start, crash) = (just_before(call), self.after_next_commit(call));
        // Only the reset of the connection is delayed. A delayed call would still arrive, or keep
        // its locks.
        let silence = format!(
            "do = 'delay'\nfrom = 'client({})'\nto = 'SELF'\nby = '{}s'\nfor = '{}'",
            companion.name,
            (crash - call).as_secs() + 1,
            format_duration(2 * INSTANT)
        );
        Some(
            Incident::new(name, 1)
                .fault(&start, drop_call)
                .fault(&start, &silence)
                .with_crash_at(name, crash, 1, self),
        )
    }

    fn of_companion(&self, companion: &Companion) -> Vec<Incident> {
        let Companion { name, calls, steps, flushes, stores, .. } = companion;
        let Some(calls) = calls else { return Vec::new() };
        let suffix = if self.companions.len() > 1 { format!("-{name}") } else { String::new() };
        let incident = |what, lasts, keys: &str| {
            Incident::new(format!("{what}{suffix}"), lasts).fault(&self.early_in(calls), keys)
        };
        let cut = |seconds: u64| {
            format!("do = 'partition'\ngroups = [['SELF'], ['client({name})']]\nfor = '{seconds}s'")
        };
        let kind = if *flushes { "TcpAfterFsync" } else { "Tcp" };
        let drop = format!(
            "do = 'drop-message'\nrequest = '{kind}'\ndirection = 'response'\n\
             from = 'client({name})'\nto = 'SELF'\n\
             count = 1"
        );
        let drop_calls = format!(
            "do = 'drop-message'\nrequest = 'Tcp'\ndirection = 'request'\nfrom = 'SELF'\n\
             to = 'client({name})'"
        );
        let drop_call = format!("{drop_calls}\ncount = 1");
        let crash = format!("do = 'crash'\ntarget = 'client({name})'\nfor = '5s'");
        let mut all = Vec::from_iter(stores.then(|| incident("companion-crashes", 5, &crash)));
        all.extend([
            incident("companion-is-cut-off", LONG_OUTAGE, &cut(LONG_OUTAGE)),
            // A call without a timeout outlasts any cut, so only errors use up its retries.
            Incident::outage(&format!("calls-fail{suffix}"), 3, &self.early_in(calls), &drop_calls),
            incident("companion-response-is-lost", 0, &drop).several(),
            // An automatic commit passes the record that waits for the companion, and that call
            // never arrives. A power loss would leave the connection half open, so a database would
            // keep its locks from a correct program.
            incident("crash-during-a-call", 8, &cut(7))
                .fault("when = 'fault(1).started'", &drop_call)
                .fault(
                    "when = 'fault(1).started'\nafter = '6s'",
                    "do = 'crash'\ntarget = 'SELF'\nfor = '2s'",
                ),
        ]);
        all.extend(self.one_call_hangs(&format!("one-call-hangs{suffix}"), companion, &drop_call));
        all.extend(steps.iter().zip(1..).map(|(at, number)| {
            let name = format!("crash-after-a-call{suffix}-{number}");
            Incident::new(&name, 1).with_crash_at(&name, *at, 1, self)
        }));
        all
    }

    /// The start of a fault within the first 2 s of the program's work.
    fn at_work(&self) -> String {
        self.between(self.work.start..self.work.end.min(self.work.start + Duration::from_secs(2)))
    }

    /// A start so early in a period that something still follows.
    fn early_in(&self, Range { start, end }: &Range<Duration>) -> String {
        match (*end - *start).min(Duration::from_secs(2)) {
            length if length >= Duration::from_secs(1) => self.between(*start..*start + length / 2),
            _ => self.at_first_record(),
        }
    }

    fn at_first_record(&self) -> String {
        format!("when = 'sent({}) >= 1'", self.main_topic())
    }

    fn between(&self, Range { start, end }: Range<Duration>) -> String {
        let (from, until) = (start.as_millis(), end.as_millis());
        format!(
            "when = 'sent({}) >= 1'\nafter = '{from}ms..{}ms'",
            self.main_topic(),
            until.max(from + 1)
        )
    }
}
