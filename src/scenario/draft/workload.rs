//! Reads the keys that all kinds of `[[workload]]` have, and gives each client its name.

use std::time::Duration;

use faultline_config::Scope;

use super::cluster::check_name;
use super::consumer::consume;
use super::producer::produce;
use super::{
    Draft, Kind, Setting, WorkloadDraft, element_text, find_setting, report_unknown_topic, settings,
};
use crate::catalogue::workload_keys;
use crate::diagnostics::Diagnostics;
use crate::table::{Section, Spanned, Text};
use crate::vocabulary::{CLIENT, INSTANCE_ID, PAST, WORKLOAD_KINDS};
use crate::{Command, Role, clients, command, machines, properties};

/// Adds the clients of every `[[workload]]` to the draft.
pub(super) fn workloads(root: &Section<'_>, draft: &mut Draft, diagnostics: &mut Diagnostics) {
    let mut producers = 0_u64;
    let mut consumers = 0_u64;
    let sections = root.tables("workload", diagnostics);
    draft.gives_records = sections.iter().any(|it| it.has("rate") && it.has("records"));
    for section in &sections {
        let Some(kind) = section.needed_text("kind", "produce", diagnostics) else {
            draft.workloads_are_complete = false;
            continue;
        };

        let (scope, earlier_clients) = match kind.value.as_str() {
            "produce" => (Scope::Producer, &mut producers),
            // The last two take a number among the consumers, although they have their own names.
            "consume" | "share" | "application" | "companion" => (Scope::Consumer, &mut consumers),
            other => {
                diagnostics
                    .add(&kind.span, format!("unknown kind of workload `{other}`"))
                    .suggest(other, WORKLOAD_KINDS.iter().copied());
                draft.workloads_are_complete = false;
                continue;
            }
        };

        section.allow(&Vec::from_iter(workload_keys(&kind.value).map(|key| key.name)), diagnostics);
        if kind.value == "share" {
            section.require("group", "\"jobs\"", diagnostics);
        }
        if kind.value == "companion" || (kind.value == "application" && !section.has("program")) {
            section.require("command", "[\"python\", \"billing.py\"]", diagnostics);
        }

        let program = program(section, draft, diagnostics);
        let (name, command) = match command::read(section, program.as_deref(), draft, diagnostics) {
            Some((name, command)) => (Some(name), Some(command)),
            None => (program, None),
        };
        let clients = section.whole("clients", diagnostics).map_or(1, |n| n.value as u64);
        let racks = machines::client_racks(section, &draft.cluster, diagnostics);
        match workload(section, name, command, scope, draft, diagnostics) {
            Some(workload) => {
                let mut racks = racks.iter().cycle();
                for client in clients_of(&workload, clients, *earlier_clients) {
                    draft.workloads.push(WorkloadDraft { rack: racks.next().cloned(), ..client });
                }
            }
            None => draft.workloads_are_complete = false,
        }
        *earlier_clients += clients;
    }

    if sections.is_empty() && !root.has("workload") {
        diagnostics
            .add(&root.span, "the scenario has no workload: nothing would be sent")
            .help("add a [[workload]] with kind = \"produce\"");
    }
}

/// Reads the name of the program that replaces the workload when a test runs the scenario.
fn program(section: &Section<'_>, draft: &Draft, diagnostics: &mut Diagnostics) -> Option<String> {
    let name = section.text("program", diagnostics)?;
    let is_plain =
        name.value.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'));
    let wrong = if name.value.is_empty() || !is_plain {
        "a program's name has letters, digits, `.`, `_` and `-`"
    } else if command::is_reserved(&name.value) {
        "a program needs a name that no other machine of a scenario has"
    } else if draft.workload(&name.value).is_some() {
        "two workloads have the same program"
    } else {
        return Some(name.value);
    };
    diagnostics.add(&name.span, wrong).help("for example `program = \"invoices\"`");
    None
}

/// Reads one `[[workload]]`. Without a `name`, [`clients_of`] numbers its clients.
fn workload(
    section: &Section<'_>,
    name: Option<String>,
    command: Option<Command>,
    scope: Scope,
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) -> Option<WorkloadDraft> {
    let start = start(section, scope, draft, diagnostics);

    let config = settings(section, "the workload's config", scope, diagnostics);
    let mut output_config = Vec::new();
    if scope == Scope::Consumer && section.has("output") {
        output_config = settings(section, "the workload's config", Scope::Producer, diagnostics);
    }
    if let Some(Setting { key, .. }) =
        find_setting(&output_config, "transactional.id", Scope::Producer)
    {
        diagnostics
            .add(&key.span, "each member with an `output` has its own `transactional.id`")
            .help(
                "remove this key. The id of consumer-1 in the group billing is billing-consumer-1",
            );
    }
    if let Some(Setting { value: id, .. }) = find_setting(&config, INSTANCE_ID, scope) {
        check_name(&Text::elsewhere(id.value.clone(), id.span.clone()), INSTANCE_ID, diagnostics);
    }

    let topics = topics_of_workload(section, diagnostics);
    let kind = if scope == Scope::Producer {
        let lasts = draft.duration.map(|end| end.saturating_sub(start.value));
        produce(section, &config, lasts, diagnostics)
    } else if section.is("kind", "companion") {
        command.map(|command| Kind::Foreign(Role::Companion { command }))
    } else if section.is("kind", "application") {
        let topic = topics.first()?.value.clone();
        Some(Kind::Foreign(match command {
            Some(command) => Role::Command { topic, command },
            None => Role::Program { topic },
        }))
    } else {
        consume(section, start.value, draft, diagnostics)
    };
    if let Some(Kind::Produce { load, .. }) = &kind
        && let Some((after, end)) = load.resumes_after().zip(draft.duration)
        && start.value + after >= end
    {
        let message = format!("this producer restarts after the scenario's end ({end:?})");
        diagnostics.add(&section.span_of("back-after"), message);
    }

    if topics.is_empty() && !section.is("kind", "companion") {
        return None;
    }
    for topic in &topics {
        let is_unknown = report_unknown_topic(topic, draft, diagnostics);
        if is_unknown {
            return None;
        }
    }

    let named =
        section.text(CLIENT, diagnostics).and_then(|name| clients::named(&name, diagnostics));
    let mut client = named;
    if client.is_none() && draft.axes.iter().all(|axis| axis.name.value != CLIENT) {
        client = properties::client(section, scope, diagnostics);
    }
    let dead_letters = section.text("dead-letters", diagnostics);
    if let Some(topic) = dead_letters
        && draft.topic(&topic.value).is_some()
    {
        diagnostics
            .add(
                &topic.span,
                "a dead letter topic is only counted, and is no topic of the simulated cluster",
            )
            .help("remove that [[topic]]; a write of a dead letter cannot fail here");
    }

    Some(WorkloadDraft {
        is_named: name.is_some(),
        name: name.unwrap_or_default(),
        topics,
        start,
        rack: None,
        client,
        config,
        output_config,
        kind: kind?,
        span: section.span.clone(),
    })
}

/// Reads `start`. If it is absent or in the past, the result is zero and has no place in the file.
fn start(
    section: &Section<'_>,
    scope: Scope,
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) -> Spanned<Duration> {
    let is_past = section.is("start", PAST);
    if is_past && (scope != Scope::Producer || section.has("program")) {
        let help = "it writes the records that the logs hold at time zero";
        diagnostics
            .add(
                &section.span_of("start"),
                "only a producer without a `program` can start in the past",
            )
            .help(help);
    }

    let start = if is_past { None } else { section.duration("start", diagnostics) };
    let start = start.unwrap_or(Spanned { value: Duration::ZERO, span: 0..0 });
    if let Some(end) = draft.duration
        && start.value >= end
        && !start.span.is_empty()
    {
        diagnostics
            .add(&start.span, format!("this workload starts after the scenario's end ({end:?})"));
    }
    start
}

/// Reads `topic`, which is one name or a list of names.
fn topics_of_workload(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Vec<Text> {
    if section.is("kind", "companion") {
        return Vec::new();
    }
    if !section.is_array("topic") {
        return Vec::from_iter(section.needed_text("topic", "orders", diagnostics));
    }

    let values = section.array("topic", "a list of topics", diagnostics).unwrap_or_default();
    let is_member = section.is("kind", "consume") && section.has("group");
    if values.is_empty() {
        diagnostics.add(&section.span_of("topic"), "the list of topics is empty");
    } else if values.len() > 1 && !is_member {
        diagnostics
            .add(&section.span_of("topic"), "only a member of a consumer group has several topics")
            .help("write one [[workload]] for each topic");
    }

    let mut topics: Vec<Text> = Vec::new();
    for value in values {
        let Some(topic) = element_text(value, "a topic", section.file(), diagnostics) else {
            continue;
        };
        if topics.iter().any(|earlier| earlier.value == topic.value) {
            diagnostics.add(&topic.span, format!("topic `{}` is listed twice", topic.value));
        }
        topics.push(topic);
    }
    topics
}

/// Splits a workload into named clients. Each producer sends its share of the records. The
/// producers start one after another, so their records together are as evenly spaced as those of
/// one producer.
fn clients_of(workload: &WorkloadDraft, clients: u64, earlier_clients: u64) -> Vec<WorkloadDraft> {
    if workload.is_named {
        return vec![workload.clone()];
    }

    let nth_client = |index: u64| {
        let mut client = workload.clone();
        let number = earlier_clients + index + 1;
        match &mut client.kind {
            Kind::Produce { load, .. } => {
                client.name = format!("producer-{number}");
                client.start.value += load.rate.map_or(Duration::ZERO, |rate| rate.due(index));
                load.records = load.records / clients + u64::from(index < load.records % clients);
                load.rate = load.rate.map(|rate| rate.shared_by(clients));
            }
            Kind::Consume { .. } | Kind::Foreign(_) => client.name = format!("consumer-{number}"),
        }
        client
    };

    let count = match &workload.kind {
        Kind::Produce { load, .. } => clients.min(load.records),
        Kind::Consume { .. } | Kind::Foreign(_) => clients,
    };
    (0..count).map(nth_client).collect()
}
