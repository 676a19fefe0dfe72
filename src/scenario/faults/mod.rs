//! Reads `[[fault]]`, and rejects faults that have no target or could never start. Each family of
//! faults has its own file.

/// Declares the `ENTRIES` of a family and the `name` of its actions.
/// A row is `pattern => "name", [required keys], [optional keys];` below its description.
macro_rules! actions {
    ($family:ident: $($(#[doc = $description:literal])+ $action:pat
        => $name:literal, $needed:tt, $optional:tt;)+) => {
        pub(crate) const ENTRIES: &[ActionSyntax] = &[$(ActionSyntax {
            name: $name,
            needed: &$needed,
            optional: &$optional,
            description: concat!($($description),+).trim_ascii_start(),
        }),+];

        impl $family {
            /// Returns the value of `do`.
            pub(super) fn name(&self) -> &'static str {
                match self {
                    $($action => $name,)+
                }
            }
        }
    };
}

mod action;
pub(super) mod admin;
mod clock;
pub mod disk;
mod kind;
mod links;
mod names;
mod network;
mod process;

use std::sync::LazyLock;
use std::time::Duration;

pub use action::{Action, Affected, Cycle, Link, Machines, Strike};
pub use admin::AdminAction;
pub use clock::ClockAction;
pub use kind::FaultKind;
pub use links::Resolve;
pub(super) use names::{BadReference, Names, checked};
pub use network::{Messages, NetworkAction, Rejection};
pub(super) use network::{between, loss, requests};
pub use process::{ProcessAction, Roll};
pub(super) use process::{STOPS, STOPS_OF_CLIENTS};

use crate::diagnostics::{Diagnostics, Lines};
use crate::draft::Draft;
use crate::model::{Condition, Fault, Leeway, Target, When};
use crate::table::{Section, Spanned, Text};
use crate::vocabulary::START_KEYS;
use crate::{Role, expression};

/// Reads the schedule of a scenario whose cluster, topics and workloads are `draft`'s.
pub(super) fn read(root: &Section<'_>, draft: &Draft, diagnostics: &mut Diagnostics) -> Vec<Fault> {
    let sections = root.tables("fault", diagnostics);
    let lines = Lines::of(root.file());
    let mut faults = Vec::new();
    for (index, section) in sections.iter().enumerate() {
        let names = Names { draft, faults: sections.len(), own: index + 1 };
        match fault(section, lines.line(section.span.start), &names, diagnostics) {
            Some(fault) => faults.push(fault),
            // A file without diagnostics is accepted. It would run without its faults, and pass.
            None if diagnostics.is_empty() => {
                diagnostics.add(&section.span, "this fault is incomplete or invalid");
            }
            None => {}
        }
    }

    // Faults refer to each other by position, so a schedule with a gap cannot be checked further.
    if faults.len() < sections.len() {
        faults.clear();
    }

    check_references(&faults, &sections, diagnostics);
    process::check_new_ids(&faults, &sections, draft, diagnostics);
    faults
}

/// One value of `do`, with its required keys and its optional keys. Every action also takes
/// [`START_KEYS`].
#[derive(Clone, Copy, Debug)]
pub(super) struct ActionSyntax {
    pub name: &'static str,
    pub needed: &'static [&'static str],
    pub optional: &'static [&'static str],
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes it into the reference"))]
    pub description: &'static str,
}

impl ActionSyntax {
    /// Returns whether this is an admin request, whose target may be a topic or a partition.
    pub(super) fn is_of_admin(&self) -> bool {
        admin::ENTRIES.iter().any(|entry| entry.name == self.name)
    }

    pub(super) fn is_of_disks(&self) -> bool {
        disk::ENTRIES.iter().any(|entry| entry.name == self.name)
    }
}

/// Other common names of faults, each with the name that Faultline uses.
const SYNONYMS: &[(&[&str], &str)] = &[
    (&["kill", "sigkill", "kill-9", "terminate", "process-crash"], "crash"),
    (
        &["stop", "shutdown", "sigterm", "graceful-shutdown", "clean-shutdown"],
        "controlled-shutdown",
    ),
    (&["start", "reboot", "boot", "bounce"], "restart"),
    (&["roll", "rollout", "deploy", "deployment", "rolling-update"], "rolling-restart"),
    (&["new-address", "new-ip", "readdress", "reschedule"], "change-address"),
    (&["power-off", "power-cut", "outage", "power-failure"], "power-loss"),
    (&["freeze", "sigstop", "suspend", "gc", "gc-pause", "hang"], "pause"),
    (&["poison", "poison-pill", "exception", "handler-fails"], "processing-fails"),
    (&["unpause", "sigcont"], "resume"),
    (&["disconnect", "cut-off", "unplug"], "isolate"),
    (&["network-partition", "split", "netsplit"], "partition"),
    (&["latency", "slow-network", "slow-link"], "delay"),
    (&["limit", "bandwidth"], "throttle"),
    (&["loss", "drop", "drop-packets"], "packet-loss"),
    (&["reject", "error", "inject-error", "error-response", "auth-failure"], "reject-client"),
    (&["slow-disk", "slow-fsync"], "fsync-slow"),
    (&["disk-fail", "disk-error", "io-error"], "write-fail"),
    (&["corrupt", "corruption", "flip-bit"], "bit-rot"),
    (&["add-partitions", "alter-topic", "more-partitions"], "create-partitions"),
    (&["remove-topic", "drop-topic"], "delete-topic"),
    (&["recreate-topic", "add-topic"], "create-topic"),
    (&["move-partition", "reassign-partitions", "alter-partition-reassignments"], "reassign"),
    (&["set-config", "change-config", "alter-configs"], "alter-config"),
    (&["elect-leader", "elect-leaders", "preferred-election"], "elect-preferred"),
];

/// The families of faults, each with its actions.
pub(super) const FAMILIES: [(&str, &[ActionSyntax]); 5] = [
    ("process", process::ENTRIES),
    ("clock", clock::ENTRIES),
    ("network", network::ENTRIES),
    ("disk", disk::ENTRIES),
    ("admin", admin::ENTRIES),
];

/// Every value of `do`, family by family.
pub(super) fn entries() -> impl Iterator<Item = &'static ActionSyntax> {
    FAMILIES.into_iter().flat_map(|(_, entries)| entries)
}

/// Returns the keys of `[[fault]]` for all actions together.
pub(super) fn keys() -> &'static [&'static str] {
    static KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let of_entries = entries().flat_map(|entry| entry.needed.iter().chain(entry.optional));
        let mut keys = START_KEYS.to_vec();
        for key in of_entries {
            if !keys.contains(key) {
                keys.push(key);
            }
        }
        keys
    });
    &KEYS
}

pub(super) fn entry(name: &str) -> Option<&'static ActionSyntax> {
    entries().find(|entry| entry.name == name)
}

/// Reads the `[[fault]]` that begins in `line`.
fn fault(
    section: &Section<'_>,
    line: usize,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Fault> {
    section.allow(keys(), diagnostics);
    let start = when(section, names, diagnostics);
    let what = section.needed_text("do", "crash", diagnostics)?;
    let Some(entry) = entry(&what.value) else {
        report_unknown_action(section, &what, names, diagnostics);
        return None;
    };

    let keys = [entry.needed, entry.optional].concat();
    let has_foreign_keys = check_keys(section, &what.value, &keys, diagnostics);
    let duration =
        if keys.contains(&"for") { section.positive_durations("for", diagnostics) } else { None };
    let duration = duration.map(|lasts| lasts.value);
    let (action, target, target_text) = action(section, &what, entry, names, diagnostics)?;
    let Start { when, not_before, latest, after, leeway: start } = start?;
    if has_foreign_keys || (section.has("for") && duration.is_none()) {
        return None;
    }

    Some(Fault {
        when,
        not_before,
        latest,
        after,
        action,
        target,
        duration: duration.map(|(least, _)| least),
        leeway: Leeway {
            start,
            duration: duration.map_or(Duration::ZERO, |(least, most)| most - least),
        },
        text: (what.value, target_text),
        line,
    })
}

/// Reports an unknown action, and also its target if that is wrong too.
fn report_unknown_action(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) {
    let found = diagnostics.add(&what.span, format!("unknown action `{}`", what.value));
    let synonym =
        SYNONYMS.iter().find(|(names, _)| names.contains(&what.value.to_lowercase().as_str()));
    let meant = match synonym {
        Some((_, name)) => {
            found.help(format!("it is called `{name}` here"));
            Some(*name)
        }
        None => {
            found.suggest(&what.value, entries().map(|entry| entry.name));
            faultline_config::nearest(&what.value, entries().map(|entry| entry.name))
        }
    };

    let Some(text) = section.text("target", diagnostics) else { return };
    // Disks and topics are targets of other forms.
    let is_of_machines = |entry: &ActionSyntax| !entry.is_of_admin() && !entry.is_of_disks();
    if meant.and_then(entry).is_some_and(is_of_machines) || expression::target(&text.value).is_ok()
    {
        checked_target(&text, names, diagnostics);
    }
}

/// Reports keys that belong to other actions, and returns whether there were any.
fn check_keys(
    section: &Section<'_>,
    action: &str,
    keys: &[&str],
    diagnostics: &mut Diagnostics,
) -> bool {
    let is_foreign =
        |key: &&str| section.has(key) && !START_KEYS.contains(key) && !keys.contains(key);
    let foreign: Vec<&str> = self::keys().iter().copied().filter(is_foreign).collect();
    for &key in &foreign {
        let found = diagnostics.add(&section.span_of(key), format!("`{action}` takes no `{key}`"));
        match (key, keys) {
            ("for", _) if keys.contains(&"down") => {
                found.help("`down` is the time for which each machine is away")
            }
            ("for", _) => found.help("it happens at once and has no end"),
            (_, []) => found.help(format!("`{action}` takes nothing else")),
            (_, keys) => found.help(format!("it takes {}", keys.join(", "))),
        };
    }
    !foreign.is_empty()
}

/// The keys that say when a fault starts.
struct Start {
    when: When,
    not_before: Option<(Duration, Duration)>,
    latest: Option<Duration>,
    after: Duration,
    /// The width of the range from which a time or the delay after a condition is drawn.
    leeway: Duration,
}

/// Reads `at`, or `when` with an optional `at`, `latest` and `after`.
fn when(section: &Section<'_>, names: &Names<'_>, diagnostics: &mut Diagnostics) -> Option<Start> {
    let after = section.durations("after", diagnostics);
    match (section.has("at"), section.has("when")) {
        (false, false) => {
            diagnostics
                .add(&section.span, "this fault never starts: `at` or `when` is missing")
                .help("write `at = \"2s\"`, or `when = \"acked(orders) >= 200\"`");
            None
        }
        (true, false) => {
            if section.has("after") {
                let help =
                    "`after` counts from the moment at which `when` holds: use one time, `at`";
                diagnostics
                    .add(&section.span_of("after"), "`after` goes with `when`, not with `at`")
                    .help(help);
                return None;
            }
            if section.has("latest") {
                diagnostics
                    .add(&section.span_of("latest"), "`latest` goes with `when`")
                    .help("to let each seed draw a time, write a range: `at = \"2s..6s\"`");
                return None;
            }
            let (least, most) = time(section, "at", names, diagnostics)?;
            let (when, leeway) = (When::At(least), most - least);
            Some(Start { when, not_before: None, latest: None, after: Duration::ZERO, leeway })
        }
        (has_time, true) => {
            let mut not_before = None;
            if has_time {
                not_before = Some(time(section, "at", names, diagnostics)?);
            }
            let mut latest = None;
            if section.has("latest") {
                latest = Some(latest_time(section, not_before, names, diagnostics)?);
            }

            let text = section.text("when", diagnostics)?;
            let condition = text.read(expression::condition, diagnostics)?;
            checked(names.condition(&condition.value), &condition.span, diagnostics)?;
            if section.has("after") && after.is_none() {
                return None;
            }
            let (least, most) = after.map_or((Duration::ZERO, Duration::ZERO), |after| after.value);
            let when = When::Condition(condition.value);
            Some(Start { when, not_before, latest, after: least, leeway: most - least })
        }
    }
}

fn latest_time(
    section: &Section<'_>,
    not_before: Option<(Duration, Duration)>,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Duration> {
    let (least, most) = time(section, "latest", names, diagnostics)?;
    if least != most {
        diagnostics.add(&section.span_of("latest"), "`latest` is one time, and no range");
        return None;
    }
    if not_before.is_some_and(|(_, at)| least < at) {
        diagnostics.add(&section.span_of("latest"), "`latest` is before `at`");
        return None;
    }
    Some(least)
}

/// Reads a time or a range of times at which a fault may start.
fn time(
    section: &Section<'_>,
    key: &str,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(Duration, Duration)> {
    let at = section.durations(key, diagnostics)?;
    let (_, latest) = at.value;
    if let Some(end) = names.draft.duration
        && latest >= end
    {
        let message = format!("this fault starts at {latest:?}, after the scenario's end");
        diagnostics.add(&at.span, message).help(format!("`duration` is {end:?}"));
        return None;
    }
    Some(at.value)
}

/// An action, its target if it has one, and the text that reports show for the target.
type ReadAction = (Action, Option<Target>, String);

/// The message and the help for a target that does not fit the action.
type WrongTarget = (&'static str, &'static str);

/// Reads an action with the reader of its family, and checks its target.
fn action(
    section: &Section<'_>,
    what: &Text,
    entry: &ActionSyntax,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<ReadAction> {
    let is_of =
        |family: &[ActionSyntax]| family.iter().any(|of_family| of_family.name == entry.name);
    let action_and_text = if is_of(process::ENTRIES) {
        process::read(section, what, diagnostics)
            .map(|(action, text)| (Action::Process(action), text))
    } else if is_of(clock::ENTRIES) {
        clock::read(section, what, diagnostics).map(|(action, text)| (Action::Clock(action), text))
    } else if is_of(network::ENTRIES) {
        network::read(section, what, names, diagnostics)
            .map(|(action, text)| (Action::Network(action), text))
    } else if entry.is_of_admin() {
        return admin::read(section, what, names, diagnostics);
    } else {
        return disk::read(section, what, names, diagnostics);
    };

    if !entry.needed.contains(&"target") {
        return action_and_text.map(|(action, text)| (action, None, text));
    }

    let target = target(section, "target", what, names, diagnostics)?;
    let (action, how) = action_and_text?;
    if let Some((why, instead)) = action.check_target(&target.value, names.draft) {
        diagnostics.add(&target.span, why).help(instead);
        return None;
    }

    let is_companion = match &target.value {
        Target::Client(name) => matches!(names.foreign_role(name), Some(Role::Companion { .. })),
        _ => false,
    };
    let fails_processing = matches!(action, Action::Process(ProcessAction::ProcessingFails { .. }));
    if fails_processing && !names.are_members(&target.value) && !is_companion {
        let help =
            "write `group(billing)` for all members of a group, or `client(consumer-1)` for one";
        diagnostics
            .add(
                &target.span,
                "only the members of a group process records, and only companions process calls",
            )
            .help(help);
        return None;
    }

    let text = format!("{}{how}", target.value);
    Some((action, Some(target.value), text))
}

fn target(
    section: &Section<'_>,
    key: &str,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Spanned<Target>> {
    if !section.has(key) {
        let message = format!("`{}` needs a `{key}`", what.value);
        diagnostics
            .add(&what.span, message)
            .help(format!("for example `{key} = \"leader(orders-0)\"`"));
        return None;
    }
    checked_target(&section.text(key, diagnostics)?, names, diagnostics)
}

fn checked_target(
    text: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Spanned<Target>> {
    let target = text.read(expression::target, diagnostics)?;
    checked(names.target(&target.value), &target.span, diagnostics)?;
    Some(target)
}

/// Checks references between faults. The other fault must have a target, and must be able to start
/// first.
fn check_references(faults: &[Fault], sections: &[Section<'_>], diagnostics: &mut Diagnostics) {
    for (i, fault) in faults.iter().enumerate() {
        for index in same_as(fault) {
            if faults[index - 1].target.is_none() {
                let message = format!(
                    "fault {index} (`{}`) has no machines to aim at again",
                    faults[index - 1].text.0
                );
                diagnostics.add(&sections[i].span, message);
            }
        }
        if let Some(index) = waits_forever(faults, i + 1) {
            diagnostics
                .add(
                    &sections[i].span,
                    format!("this fault never starts: it and fault {index} wait for each other"),
                )
                .help("let one of them start `at` a time or on another condition");
        }
    }
}

/// Returns the faults (from 1) whose machines this fault targets.
fn same_as(fault: &Fault) -> Vec<usize> {
    let in_action: Vec<&Target> = match fault.action.subject() {
        Affected::Groups { groups, one_way: _ } => groups.iter().flatten().collect(),
        Affected::Links(links) => vec![&links.from, &links.to],
        Affected::Messages(messages) => messages.from.iter().chain(&messages.to).collect(),
        Affected::Target | Affected::Surroundings => Vec::new(),
    };
    let index =
        |target: &Target| if let Target::SameAs(index) = target { Some(*index) } else { None };
    in_action.into_iter().chain(&fault.target).filter_map(index).collect()
}

/// The faults (1-based) that must have started before this one can.
fn waits_for(fault: &Fault) -> Vec<usize> {
    let mut awaited = same_as(fault);
    if let When::Condition(Condition::Fault { index, .. }) = &fault.when {
        awaited.push(*index);
    }
    awaited
}

/// Returns the next fault in a cycle of waiting faults that contains `start` (from 1).
fn waits_forever(faults: &[Fault], start: usize) -> Option<usize> {
    waits_for(&faults[start - 1]).into_iter().find(|next| leads_to(faults, *next, start))
}

/// Whether fault `from` is fault `start`, or waits for it directly or through other faults.
fn leads_to(faults: &[Fault], from: usize, start: usize) -> bool {
    let mut open = vec![from];
    let mut seen = vec![false; faults.len() + 1];
    while let Some(index) = open.pop() {
        if index == start {
            return true;
        }
        if !seen[index] {
            seen[index] = true;
            open.extend(waits_for(&faults[index - 1]));
        }
    }
    false
}
