//! Faults of disks. To add one that lasts, implement it as a [`DiskFault`] of the simulated disk.
//! Then add a row of `actions!`, and follow the compiler.

use std::fmt;

use faultline_world::sim::{DiskFault, DiskScope, Numbers, Survival, Survivors};
use glob::Pattern;

use super::network::needed_bandwidth;
use super::{Action, ActionSyntax, Names, ReadAction, checked, target};
use crate::diagnostics::Diagnostics;
use crate::expression::{self, ParseError};
use crate::model::Target;
use crate::table::{Section, Text};
use crate::vocabulary::{DISK_TARGETS, name_of};

/// An action on the disks that [`DiskScope`] selects, on the machines of
/// [`Fault::target`](crate::Fault::target).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskAction {
    /// Disk operations fail or slow down while the fault lasts.
    Fault(DiskFault),
    /// One byte of each file changes.
    BitRot(BitRot),
    /// The page cache forgets its clean pages.
    DropCache,
    /// The machine loses power and gets an empty disk or log directory. Power returns when the
    /// fault ends.
    Replace,
}

/// The bit of a file that flips.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BitRot {
    /// Selects one of the matching files: the last by name, or the first if there are several.
    /// `None` selects all.
    pub segment: Option<SegmentChoice>,
    pub place: RotPlace,
    /// The bit, from 0 (lowest) to 7.
    pub bit: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SegmentChoice {
    Active,
    Sealed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RotPlace {
    /// A position in the file. A negative one counts from the end, so -1 is the last byte.
    Byte(i64),
    /// The last byte of a field of a record batch, which is the lowest byte of a number.
    Field(BatchChoice, BatchField),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchChoice {
    First,
    Middle,
    Last,
}

/// The fields of a record batch. The CRC covers only the fields after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchField {
    BaseOffset,
    BatchLength,
    LeaderEpoch,
    Magic,
    Crc,
    LastOffsetDelta,
    MaxTimestamp,
    /// The payload: the batch's last byte.
    Records,
}

impl BatchField {
    /// The values of `field`.
    pub const NAMES: &[(&str, BatchField)] = &[
        ("base-offset", BatchField::BaseOffset),
        ("batch-length", BatchField::BatchLength),
        ("leader-epoch", BatchField::LeaderEpoch),
        ("magic", BatchField::Magic),
        ("crc", BatchField::Crc),
        ("last-offset-delta", BatchField::LastOffsetDelta),
        ("max-timestamp", BatchField::MaxTimestamp),
        ("records", BatchField::Records),
    ];

    /// Position of the field's last byte in a batch of `size_bytes`.
    pub fn last_byte(self, size_bytes: u64) -> u64 {
        match self {
            BatchField::BaseOffset => 7,
            BatchField::BatchLength => 11,
            BatchField::LeaderEpoch => 15,
            BatchField::Magic => 16,
            BatchField::Crc => 20,
            BatchField::LastOffsetDelta => 26,
            BatchField::MaxTimestamp => 42,
            BatchField::Records => size_bytes - 1,
        }
    }
}

/// The words that `pages` and `entries` accept in addition to lists of numbers.
pub(crate) const SURVIVALS: &[(&str, Survival)] = &[
    ("nothing", Survival::Nothing),
    ("prefix", Survival::Prefix),
    ("subset", Survival::Subset),
    ("everything", Survival::Everything),
];

pub(crate) const SEGMENTS: &[(&str, SegmentChoice)] =
    &[("active", SegmentChoice::Active), ("sealed", SegmentChoice::Sealed)];

pub const BATCHES: &[(&str, BatchChoice)] =
    &[("first", BatchChoice::First), ("middle", BatchChoice::Middle), ("last", BatchChoice::Last)];

/// Formats the target of a disk fault: `disk(1)`, `file(leader(orders-0), "orders-0/*.log")`.
pub(crate) struct DiskTarget<'a> {
    pub machines: &'a Target,
    pub scope: &'a DiskScope,
}

impl fmt::Display for DiskTarget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machines = inner_target(self.machines);
        match (&self.scope.files, &self.scope.log_dir) {
            (Some(files), _) => write!(f, "file({machines}, \"{files}\")"),
            (None, Some(log_dir)) => write!(f, "disk({machines}, {log_dir})"),
            (None, None) => write!(f, "disk({machines})"),
        }
    }
}

/// Formats the machines inside `disk(…)` or `file(…)`, where a broker is only its id.
fn inner_target(machines: &Target) -> String {
    if let Target::Broker(id) = machines { id.to_string() } else { machines.to_string() }
}

/// Returns the word for `survival`, or its list of numbers.
pub(crate) fn survival_text(survival: Survival) -> String {
    match survival {
        Survival::Chosen(numbers) => format!("{:?}", numbers.iter().collect::<Vec<_>>()),
        Survival::Nothing | Survival::Everything | Survival::Prefix | Survival::Subset => {
            name_of(SURVIVALS, &survival).to_owned()
        }
    }
}

actions! {
    DiskAction:
    /// each fsync takes this much longer
    Self::Fault(DiskFault::SyncSlow(_)) => "fsync-slow", ["target", "by"], ["for"];
    /// fsync fails with EIO. The file's data then counts as clean, but is not on the disk
    /// ("fsyncgate"). The next successful fsync makes directory entries durable
    Self::Fault(DiskFault::SyncFail) => "fsync-fail", ["target"], ["for"];
    /// fsync succeeds, but the data stays in a cache of the device that has no battery. It can be
    /// read until the power fails. An honest fsync later makes it durable
    Self::Fault(DiskFault::SyncLie) => "fsync-lie", ["target"], ["for"];
    /// each read takes this much longer
    Self::Fault(DiskFault::ReadSlow(_)) => "read-slow", ["target", "by"], ["for"];
    /// reads fail with EIO
    Self::Fault(DiskFault::ReadFail) => "read-fail", ["target"], ["for"];
    /// a read returns only half of what was requested, so several reads are needed
    Self::Fault(DiskFault::ReadShort) => "read-short", ["target"], ["for"];
    /// each write, creation, rename and removal takes this much longer
    Self::Fault(DiskFault::WriteSlow(_)) => "write-slow", ["target", "by"], ["for"];
    /// these operations fail with EIO
    Self::Fault(DiskFault::WriteFail) => "write-fail", ["target"], ["for"];
    /// written data is in the page cache and never reaches the disk, with or without fsync
    Self::Fault(DiskFault::WriteLost) => "write-lost", ["target"], ["for"];
    /// written data is in the page cache, but reaches the disk one page (4 KiB) too early and
    /// overwrites what was there
    Self::Fault(DiskFault::WriteMisdirected) => "write-misdirected", ["target"], ["for"];
    /// no operation completes until the fault ends
    Self::Fault(DiskFault::Stall) => "disk-stall", ["target"], ["for"];
    /// reads and writes share this bandwidth
    Self::Fault(DiskFault::Throttle { .. }) => "disk-throttle", ["target", "bandwidth"], ["for"];
    /// only this much space is left. An operation that needs more fails with ENOSPC, and so does a
    /// new file when none is left
    Self::Fault(DiskFault::Full { .. }) => "disk-full", ["target", "free-bytes"], ["for"];
    /// the machine loses power and finds an empty disk or log directory, without the faults of the
    /// old one; power returns after `for`
    Self::Replace => "disk-replace", ["target"], ["for"];
    /// the page cache forgets clean pages, so reads return what the disk really has, or its own
    /// cache after a lying fsync
    Self::DropCache => "drop-cache", ["target"], [];
    /// one bit of each file changes, on the disk and in the page cache
    Self::BitRot(_) => "bit-rot", ["target"], ["segment", "batch", "field", "byte", "bit"];
}

/// Reads an action on disks.
pub(super) fn read(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<ReadAction> {
    let (machines, scope) = disk_target(section, what, names, diagnostics)?;
    let action = match what.value.as_str() {
        "fsync-slow" => DiskAction::Fault(DiskFault::SyncSlow(by(section, diagnostics)?)),
        "fsync-fail" => DiskAction::Fault(DiskFault::SyncFail),
        "fsync-lie" => DiskAction::Fault(DiskFault::SyncLie),
        "read-slow" => DiskAction::Fault(DiskFault::ReadSlow(by(section, diagnostics)?)),
        "read-fail" => DiskAction::Fault(DiskFault::ReadFail),
        "read-short" => DiskAction::Fault(DiskFault::ReadShort),
        "write-slow" => DiskAction::Fault(DiskFault::WriteSlow(by(section, diagnostics)?)),
        "write-fail" => DiskAction::Fault(DiskFault::WriteFail),
        "write-lost" => DiskAction::Fault(DiskFault::WriteLost),
        "write-misdirected" => DiskAction::Fault(DiskFault::WriteMisdirected),
        "disk-stall" => DiskAction::Fault(DiskFault::Stall),
        "disk-throttle" => {
            let (bytes_per_second, _) = needed_bandwidth(section, diagnostics)?;
            DiskAction::Fault(DiskFault::Throttle { bytes_per_second })
        }
        "disk-full" => {
            section.require("free-bytes", "0", diagnostics);
            let free_bytes = section.whole("free-bytes", diagnostics)?.value.unsigned_abs();
            DiskAction::Fault(DiskFault::Full { free_bytes })
        }
        "disk-replace" => DiskAction::Replace,
        "drop-cache" => DiskAction::DropCache,
        "bit-rot" => DiskAction::BitRot(bit_rot(section, diagnostics)?),
        other => unreachable!("`{other}` is no entry of this family"),
    };

    check_scope(section, what, &action, &scope, diagnostics)?;
    let text = DiskTarget { machines: &machines, scope: &scope }.to_string();
    Some((Action::Disk { what: action, on: scope }, Some(machines), text))
}

/// Rejects a scope that does not fit the action: some actions need a whole disk, and bit rot needs
/// files.
fn check_scope(
    section: &Section<'_>,
    what: &Text,
    action: &DiskAction,
    scope: &DiskScope,
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    let (message, help) = match action {
        DiskAction::Replace if scope.files.is_some() => (
            "a disk is replaced as a whole, not file by file",
            "write `disk(1)`, or `disk(1, data-2)` for one log directory",
        ),
        DiskAction::DropCache if *scope != DiskScope::default() => {
            ("a machine has one page cache for all of its files", "write `disk(1)`")
        }
        DiskAction::BitRot(_) if scope.files.is_none() => {
            ("bit rot needs a file", "for example `file(1, \"orders-0/*.log\")`")
        }
        DiskAction::Fault(_)
        | DiskAction::BitRot(_)
        | DiskAction::DropCache
        | DiskAction::Replace => return Some(()),
    };
    let found = diagnostics.add(&section.span_of("target"), message);
    found.help(help).label(format!("target of `{}`", what.value));
    None
}

fn by(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<std::time::Duration> {
    section.needed_duration("by", "50ms", diagnostics)
}

fn bit_rot(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<BitRot> {
    let segment = section.word("segment", SEGMENTS, diagnostics)?;
    let batch = section.word("batch", BATCHES, diagnostics)?;
    let field = section.word("field", BatchField::NAMES, diagnostics)?;
    let bit = section
        .optional(Section::whole, "bit", diagnostics)?
        .map_or(0, |bit| bit.value.unsigned_abs() as u8);

    let place = match (section.has("byte"), field) {
        (true, Some(_)) => {
            diagnostics.add(
                &section.span_of("byte"),
                "bit rot has either a `byte` or a `field` of a batch, not both",
            );
            return None;
        }
        (true, None) => {
            RotPlace::Byte(section.integer("byte", i64::MIN..=i64::MAX, diagnostics)?.value)
        }
        (false, Some(field)) => RotPlace::Field(batch.unwrap_or(BatchChoice::Last), field),
        (false, None) => {
            let help = "write `field = \"records\"`, or `byte = 0`";
            diagnostics
                .add(&section.span, "what rots: a `field` of a batch, or a `byte` of the file?")
                .help(help);
            return None;
        }
    };

    if batch.is_some() && matches!(place, RotPlace::Byte(_)) {
        diagnostics.add(
            &section.span_of("batch"),
            "`batch` goes with `field`: a `byte` counts from the file's ends",
        );
        return None;
    }
    Some(BitRot { segment, place, bit })
}

/// Reads which unsynced changes survive a power loss. Also returns their text for reports.
pub(super) fn survivors(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(Survivors, String)> {
    let pages = survival(section, "pages", diagnostics);
    let entries = survival(section, "entries", diagnostics);
    let survivors = Survivors { pages: pages?, entries: entries? };
    if survivors == Survivors::NOTHING {
        return Some((survivors, String::new()));
    }

    let pages = survival_text(survivors.pages);
    let entries = survival_text(survivors.entries);
    Some((survivors, format!(" leaving pages: {pages}, entries: {entries}")))
}

/// Reads a word or a list of numbers. Nothing survives if the key is absent.
fn survival(section: &Section<'_>, key: &str, diagnostics: &mut Diagnostics) -> Option<Survival> {
    if !section.is_array(key) {
        return section.word(key, SURVIVALS, diagnostics).map(Option::unwrap_or_default);
    }

    let numbers = section.array(key, "an array of numbers", diagnostics)?;
    if numbers.is_empty() {
        diagnostics
            .add(&section.span_of(key), format!("`{key}` names none: nothing would survive"))
            .help(format!("write `{key} = [0]` for the first that is pending, or leave it out"));
        return None;
    }

    let mut read = Vec::new();
    for number in numbers {
        let valid =
            number.as_integer().and_then(|n| u32::try_from(n).ok()).filter(|n| *n <= Numbers::MAX);
        if valid.is_none() {
            let span = number.span().unwrap_or_else(|| section.span_of(key));
            let message = format!("`{key}` counts what is pending, from 0 to {}", Numbers::MAX);
            diagnostics
                .add(&span, message)
                .help(format!("for example `{key} = [0, 2]`: the first and the third"));
        }
        read.push(valid);
    }
    read.into_iter().collect::<Option<Numbers>>().map(Survival::Chosen)
}

/// Reads `target` as machines, and as the part of their disks that the fault hits.
fn disk_target(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(Target, DiskScope)> {
    if !section.has("target") {
        let message = format!("`{}` needs a `target`", what.value);
        diagnostics.add(&what.span, message).help("for example `target = \"disk(1)\"`");
        return None;
    }

    let text = section.text("target", diagnostics)?;
    if !DISK_TARGETS.iter().any(|kind| text.value.trim_start().starts_with(&format!("{kind}("))) {
        // This call reports text that is not a target at all.
        let target = target(section, "target", what, names, diagnostics)?;
        let inner = inner_target(&target.value);
        diagnostics
            .add(
                &target.span,
                format!("`{}` is aimed at disks or files, not at machines", what.value),
            )
            .help(format!("write `disk({inner})`, or `file({inner}, 'orders-0/*.log')`"));
        return None;
    }

    let read = text.read(disk_or_file, diagnostics)?;
    let (machines, scope) = read.value;
    checked(names.target(&machines), &read.span, diagnostics)?;
    if matches!(machines, Target::Client(_)) {
        diagnostics.add(&read.span, "a client has no disk");
        return None;
    }

    let known = &names.draft.cluster.log_dirs;
    if let Some(log_dir) = &scope.log_dir
        && !known.contains(log_dir)
    {
        let help = format!("`log-dirs` of [cluster] makes them: {}", known.join(", "));
        diagnostics.add(&read.span, format!("there is no log directory `{log_dir}`")).help(help);
        return None;
    }
    Some((machines, scope))
}

/// Parses `disk(1)`, `disk(leader(orders-0), data-2)` or `file(1, "orders-0/*.timeindex")`.
fn disk_or_file(text: &str) -> Result<(Target, DiskScope), ParseError> {
    let start = text.len() - text.trim_start().len();
    let open = text.find('(').expect("the caller saw it");
    let Some(close) = text.trim_end().strip_suffix(')').map(str::len) else {
        return Err(ParseError::new(open..text.len(), "the parenthesis is not closed"));
    };

    let (first, second) = split_arguments(&text[open + 1..close]);
    let machines = match first.trim().parse::<u32>() {
        Ok(id) => Target::Broker(id),
        Err(_) => expression::target(first).map_err(|error| error.within(text, first))?,
    };

    let rest = open + 1 + first.len()..close;
    let unquoted = second.map(|second| second.trim().trim_matches(['"', '\'']));
    match (text[start..open].trim(), unquoted) {
        ("file", Some(pattern)) if !pattern.is_empty() => match Pattern::new(pattern) {
            Ok(files) => Ok((machines, DiskScope { log_dir: None, files: Some(files) })),
            Err(error) => Err(ParseError::new(
                rest,
                format!("`{pattern}` is not a file pattern: {}", error.msg),
            )),
        },
        ("file", _) => Err(ParseError::new(open..text.len(), "`file` needs a pattern")
            .help("for example `file(1, 'orders-0/*.log')`, below the log directory")),
        (_, Some("")) => Err(ParseError::new(rest, "a log directory is missing here")
            .help("for example `disk(1, data-2)`")),
        (_, log_dir) => {
            Ok((machines, DiskScope { log_dir: log_dir.map(str::to_owned), files: None }))
        }
    }
}

/// Splits a text at its first comma outside parentheses.
fn split_arguments(text: &str) -> (&str, Option<&str>) {
    let mut depth = 0;
    for (index, character) in text.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            ',' if depth == 0 => return (&text[..index], Some(&text[index + 1..])),
            _ => {}
        }
    }
    (text, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_and_files_print_as_they_are_written() {
        for text in [
            "disk(1)",
            "disk(leader(orders-0))",
            "disk(follower(orders-0, 2), data-2)",
            "disk(controller)",
            "disk(fault(1))",
            "file(1, \"orders-0/*.timeindex\")",
            "file(leader(orders-0), \"**/*.log\")",
        ] {
            let (machines, scope) =
                disk_or_file(text).unwrap_or_else(|error| panic!("{text}: {}", error.message));
            assert_eq!(DiskTarget { machines: &machines, scope: &scope }.to_string(), text);
        }
    }

    #[test]
    fn what_is_no_disk_says_why() {
        for (text, message) in [
            ("disk(1", "the parenthesis is not closed"),
            ("disk(laeder(orders-0))", "unknown target `laeder`"),
            ("disk(1, )", "a log directory is missing here"),
            ("file(1)", "`file` needs a pattern"),
            ("file(1, \"\")", "`file` needs a pattern"),
            (
                "file(1, \"a/***\")",
                "`a/***` is not a file pattern: wildcards are either regular `*` or recursive `**`",
            ),
        ] {
            assert_eq!(disk_or_file(text).unwrap_err().message, message, "{text}");
        }
    }
}
