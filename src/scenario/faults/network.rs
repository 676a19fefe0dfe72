//! Faults of links and of the messages on them. To add one, add a variant of [`NetworkAction`] and
//! a row of `actions!`, and follow the compiler.

use std::time::Duration;

use faultline_protocol::{ErrorCode, ErrorName};
use faultline_world::name::Name;
use faultline_world::sim::{Direction, LinkConditions, MessageEffect, Ppm};
use itertools::Itertools as _;
use kafka_protocol::messages::ApiKey;

use super::{
    ActionSyntax, Affected, BadReference, Cycle, Machines, Names, Strike, WrongTarget, checked,
    checked_target, target,
};
use crate::diagnostics::{Diagnostics, did_you_mean};
use crate::draft::element_text;
use crate::model::{Links, Target};
use crate::quantity;
use crate::table::{Section, Spanned, Text, type_of};
use crate::vocabulary::{DIRECTIONS, names};

/// A fault of links, or of single messages.
#[derive(Clone, Debug, PartialEq)]
pub enum NetworkAction {
    /// Cut the target off from every other machine, both ways.
    Isolate,
    /// Cut the links between the groups. With `one_way`, cut only those from the first group to the
    /// second.
    Partition { groups: Vec<Vec<Target>>, one_way: bool },
    /// Add latency to links, and up to `jitter` more.
    Delay { links: Links, by: Duration, jitter: Duration },
    /// Add latency to links for the first part of each cycle.
    DelayLoop { links: Links, by: Duration, cycle: Cycle },
    /// Limit links to `bandwidth` bytes per second.
    Throttle { links: Links, bandwidth: u64 },
    /// Lose a share of the segments on links: each costs a retransmission timeout.
    PacketLoss { links: Links, loss: Ppm },
    /// Cut links, again and again: for the first part of each cycle.
    Flap { links: Links, cycle: Cycle },
    /// Delay requests or responses of one kind.
    DelayMessage { messages: Messages, by: Duration },
    /// Drop requests or responses of one kind, which ends their connections.
    DropMessage { messages: Messages },
    /// Respond to the requests of clients with an error, and do not execute them. The target is a
    /// client or brokers.
    RejectClient(Rejection),
    /// Remove all network faults.
    Heal,
}

/// The messages that a fault hits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Messages {
    /// Kafka's name of the request, and its key.
    pub request: (String, i16),
    pub direction: Direction,
    /// The sender. `None` means any.
    pub from: Option<Target>,
    /// The receiver. `None` means any.
    pub to: Option<Target>,
    /// The number of messages. `None` means all until the fault ends.
    pub count: Option<u32>,
}

/// The requests that `reject-client` hits, and their error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// `None` means all that can be rejected.
    pub request: Option<ApiKey>,
    /// Only the records for this topic are rejected. The request is then Produce.
    pub topic: Option<Name>,
    /// Only the broker that leads this partition at the start of the fault rejects requests.
    pub leader_of: Option<Name>,
    pub error: ErrorCode,
    /// The number of requests. `None` means all until the fault ends.
    pub count: Option<u32>,
}

impl Rejection {
    /// The requests with which clients produce and consume. `faultline_server::injected` builds
    /// their responses.
#[rustfmt::skip]
    pub const REQUESTS: [ApiKey; 18] = {
        use ApiKey::*;
        [
            Produce, Fetch, ListOffsets, OffsetForLeaderEpoch, Metadata, FindCoordinator, JoinGroup,
            SyncGroup,
            Heartbeat, LeaveGroup, ConsumerGroupHeartbeat, OffsetCommit, OffsetFetch,
            InitProducerId,
            AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn,
        ]
    };

    /// Finds a request by its name. The error is a message, and may come with a help.
    pub fn request_named(name: &str) -> Result<ApiKey, BadReference> {
        let names = Self::REQUESTS.map(|key| format!("{key:?}"));
        let found = names.iter().position(|known| known == name).map(|at| Self::REQUESTS[at]);
        found.ok_or_else(|| {
            (
                format!("`{name}` cannot be rejected"),
                Some(format!("choose one of {}", names.join(", "))),
            )
        })
    }

    /// Finds an error by its name. The error is a message, and may come with a help.
    pub fn error_named(name: &str) -> Result<ErrorCode, BadReference> {
        let names = Vec::from_iter(ErrorName::all().map(|error| error.to_string()));
        match ErrorName::all().find(|error| error.to_string() == name) {
            Some(ErrorName(ErrorCode::DuplicateSequenceNumber)) => Err((
                format!("{name} is no rejection: a producer treats it as an acknowledgement"),
                None,
            )),
            Some(ErrorName(error)) => Ok(error),
            None => Err((
                format!("Kafka has no error `{name}`"),
                did_you_mean(&name.to_uppercase(), names.iter().map(String::as_str)),
            )),
        }
    }
}

actions! {
    NetworkAction:
    /// all links to every other machine are cut
    Self::Isolate => "isolate", ["target"], ["for"];
    /// the links between the groups are cut
    Self::Partition { .. } => "partition", ["groups"], ["one-way", "for"];
    /// packets on the links take longer
    Self::Delay { .. } => "delay", ["from", "to", "by"], ["jitter", "both-ways", "for"];
    /// the links are slow and fast, over and over
    Self::DelayLoop { .. }
        => "delay-loop", ["from", "to", "by", "period", "duty"], ["count", "both-ways", "for"];
    /// the links are slower
    Self::Throttle { .. } => "throttle", ["from", "to", "bandwidth"], ["both-ways", "for"];
    /// the links lose TCP segments, which are sent again
    Self::PacketLoss { .. } => "packet-loss", ["from", "to", "loss"], ["both-ways", "for"];
    /// the links are cut and healed, over and over
    Self::Flap { .. } => "flap", ["from", "to", "period", "duty"], ["count", "both-ways", "for"];
    /// requests or responses of one kind arrive late
    Self::DelayMessage { .. }
        => "delay-message", ["request", "direction", "by"], ["from", "to", "count", "for"];
    /// requests or responses of one kind never arrive
    Self::DropMessage { .. }
        => "drop-message", ["request", "direction"], ["from", "to", "count", "for"];
    /// brokers respond to the requests of clients with an error, and do not execute them
    Self::RejectClient(_)
        => "reject-client", ["target", "error"], ["request", "topic", "leader-of", "count", "for"];
    /// all network faults end
    Self::Heal => "heal", [], [];
}

/// Reads the action. Also returns the text that a report shows, after the target if the fault has
/// one.
pub(super) fn read(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(NetworkAction, String)> {
    match what.value.as_str() {
        "isolate" => Some((NetworkAction::Isolate, String::new())),
        "partition" => partition(section, names, diagnostics),
        "delay" => {
            let links = links(section, what, names, diagnostics);
            let by = section.needed_duration("by", "500ms", diagnostics);
            let jitter = section.optional(Section::duration, "jitter", diagnostics);
            let (links, text) = links?;
            let by = by?;
            let jitter = jitter?.map_or(Duration::ZERO, |jitter| jitter.value);
            let spread = if jitter.is_zero() { String::new() } else { format!(" +{jitter:?}") };
            Some((NetworkAction::Delay { links, by, jitter }, format!("{text} by {by:?}{spread}")))
        }
        "delay-loop" => {
            let links = links(section, what, names, diagnostics);
            let by = section.needed_duration("by", "500ms", diagnostics);
            let (cycle, cycle_text) = Cycle::read(section, diagnostics)?;
            let (links, text) = links?;
            let by = by?;
            Some((
                NetworkAction::DelayLoop { links, by, cycle },
                format!("{text} by {by:?} {cycle_text}"),
            ))
        }
        "throttle" => {
            let links = links(section, what, names, diagnostics);
            let (bandwidth, limit) = needed_bandwidth(section, diagnostics)?;
            let (links, text) = links?;
            Some((NetworkAction::Throttle { links, bandwidth }, format!("{text} to {limit}")))
        }
        "packet-loss" => {
            let links = links(section, what, names, diagnostics);
            let text = section.needed_text("loss", "5%", diagnostics)?;
            let loss = loss(&text, diagnostics)?;
            if loss.value == Ppm(0) {
                diagnostics.add(&loss.span, "`loss` must be more than nothing");
                return None;
            }
            let (links, ends) = links?;
            Some((
                NetworkAction::PacketLoss { links, loss: loss.value },
                format!("{ends} of {}", text.value),
            ))
        }
        "flap" => {
            let links = links(section, what, names, diagnostics);
            let (cycle, cycle_text) = Cycle::read(section, diagnostics)?;
            let (links, text) = links?;
            Some((NetworkAction::Flap { links, cycle }, format!("{text} {cycle_text}")))
        }
        "delay-message" => {
            let messages = messages(section, names, diagnostics);
            let by = section.needed_duration("by", "8s", diagnostics)?;
            let (messages, text) = messages?;
            Some((NetworkAction::DelayMessage { messages, by }, format!("{text} by {by:?}")))
        }
        "drop-message" => {
            let (messages, text) = messages(section, names, diagnostics)?;
            Some((NetworkAction::DropMessage { messages }, text))
        }
        "reject-client" => rejection(section, names, diagnostics),
        "heal" => Some((NetworkAction::Heal, String::new())),
        other => unreachable!("`{other}` is no entry of this family"),
    }
}

impl NetworkAction {
    pub(super) fn subject(&self) -> Affected<'_> {
        match self {
            NetworkAction::Isolate => Affected::Surroundings,
            NetworkAction::Partition { groups, one_way } => {
                Affected::Groups { groups, one_way: *one_way }
            }
            NetworkAction::Delay { links, .. }
            | NetworkAction::DelayLoop { links, .. }
            | NetworkAction::Throttle { links, .. }
            | NetworkAction::PacketLoss { links, .. }
            | NetworkAction::Flap { links, .. } => Affected::Links(links),
            NetworkAction::DelayMessage { messages, .. }
            | NetworkAction::DropMessage { messages } => Affected::Messages(messages),
            NetworkAction::RejectClient(_) | NetworkAction::Heal => Affected::Target,
        }
    }

    pub(super) fn each_target(&mut self, change: &mut dyn FnMut(&mut Target)) {
        match self {
            NetworkAction::Partition { groups, .. } => {
                for target in groups.iter_mut().flatten() {
                    change(target);
                }
            }
            NetworkAction::Delay { links, .. }
            | NetworkAction::DelayLoop { links, .. }
            | NetworkAction::Throttle { links, .. }
            | NetworkAction::PacketLoss { links, .. }
            | NetworkAction::Flap { links, .. } => {
                change(&mut links.from);
                change(&mut links.to);
            }
            NetworkAction::DelayMessage { messages, .. }
            | NetworkAction::DropMessage { messages } => {
                for target in messages.from.iter_mut().chain(&mut messages.to) {
                    change(target);
                }
            }
            NetworkAction::Isolate | NetworkAction::RejectClient(_) | NetworkAction::Heal => {}
        }
    }

    /// Returns an error if the action cannot be applied to the target.
    pub(super) fn check_target(&self, target: &Target) -> Option<WrongTarget> {
        match (self, target) {
            (NetworkAction::Isolate, Target::Machines) => Some((
                "nobody would be left to be cut off from",
                "write the machines that stay together",
            )),
            (
                NetworkAction::RejectClient(_),
                Target::Controller | Target::Controllers | Target::ControllerNode(_),
            ) => Some((
                "clients send no requests to controllers",
                "write a client, or the brokers that reject all clients",
            )),
            _ => None,
        }
    }

    /// The most that a message takes longer, if the action only delays.
    pub fn delay(&self) -> Option<Duration> {
        match self {
            NetworkAction::Delay { by, jitter, .. } => Some(*by + *jitter),
            NetworkAction::DelayLoop { by, .. } | NetworkAction::DelayMessage { by, .. } => {
                Some(*by)
            }
            _ => None,
        }
    }

    /// Returns the effect of the action on a message, if it hits single messages.
    pub fn on_messages(&self) -> Option<MessageEffect> {
        match self {
            NetworkAction::DelayMessage { by, .. } => Some(MessageEffect::Delay(*by)),
            NetworkAction::DropMessage { .. } => Some(MessageEffect::Drop),
            NetworkAction::RejectClient(rejection) => {
                Some(MessageEffect::Reject(rejection.error.code()))
            }
            _ => None,
        }
    }

    /// Starts the action.
    pub(super) fn begin(&self, strike: &Strike<'_>, cluster: &mut dyn Machines) {
        let none = LinkConditions::default();
        match self {
            NetworkAction::Isolate
            | NetworkAction::Partition { .. }
            | NetworkAction::Flap { .. } => {
                for link in strike.links {
                    cluster.cut(link);
                }
            }
            NetworkAction::Delay { by, jitter, .. } => {
                cluster.set_conditions(
                    strike,
                    Some(LinkConditions { delay: *by, jitter: *jitter, ..none }),
                );
            }
            NetworkAction::DelayLoop { by, .. } => {
                cluster.set_conditions(strike, Some(LinkConditions { delay: *by, ..none }));
            }
            NetworkAction::Throttle { bandwidth, .. } => {
                cluster.set_conditions(
                    strike,
                    Some(LinkConditions { bandwidth: Some(*bandwidth), ..none }),
                );
            }
            NetworkAction::PacketLoss { loss, .. } => {
                cluster.set_conditions(strike, Some(LinkConditions { loss: *loss, ..none }));
            }
            NetworkAction::DelayMessage { messages, .. }
            | NetworkAction::DropMessage { messages } => {
                let effect = self.on_messages().expect("it is aimed at messages");
                cluster.aim_at(strike.fault, &|resolve| messages.rule(effect, resolve));
            }
            NetworkAction::RejectClient(rejection) => cluster
                .aim_at(strike.fault, &|resolve| rejection.rule_for(strike.machines, resolve)),
            NetworkAction::Heal => cluster.heal_network(),
        }
    }

    /// Undoes the action.
    pub(super) fn end(&self, strike: &Strike<'_>, cluster: &mut dyn Machines) {
        match self {
            NetworkAction::Isolate
            | NetworkAction::Partition { .. }
            | NetworkAction::Flap { .. } => {
                for link in strike.links {
                    cluster.reconnect(link);
                }
            }
            NetworkAction::Delay { .. }
            | NetworkAction::DelayLoop { .. }
            | NetworkAction::Throttle { .. }
            | NetworkAction::PacketLoss { .. } => {
                cluster.set_conditions(strike, None);
            }
            NetworkAction::DelayMessage { .. }
            | NetworkAction::DropMessage { .. }
            | NetworkAction::RejectClient(_) => cluster.stop_aiming(strike.fault),
            NetworkAction::Heal => {}
        }
    }

    pub(super) fn cycle(&self) -> Option<Cycle> {
        if let NetworkAction::Flap { cycle, .. } | NetworkAction::DelayLoop { cycle, .. } = self {
            Some(*cycle)
        } else {
            None
        }
    }

    pub(super) fn severity(&mut self) -> Option<&mut Duration> {
        match self {
            NetworkAction::Delay { by, .. }
            | NetworkAction::DelayLoop { by, .. }
            | NetworkAction::DelayMessage { by, .. } => Some(by),
            NetworkAction::Flap { cycle, .. } => Some(&mut cycle.period),
            _ => None,
        }
    }

    /// Returns smaller actions for the shrinker to try.
    pub(super) fn simpler(&self) -> Vec<NetworkAction> {
        let mut simpler = Vec::new();
        let one_way = |links: &Links| Links { both_ways: false, ..links.clone() };
        match self {
            NetworkAction::Partition { groups, one_way } => {
                if *one_way {
                    simpler
                        .push(NetworkAction::Partition { groups: groups.clone(), one_way: false });
                }
                // A machine that is left out keeps all its links, so the fault is smaller.
                for (side, members) in
                    groups.iter().enumerate().filter(|(_, members)| members.len() > 1)
                {
                    for member in 0..members.len() {
                        let mut groups = groups.clone();
                        groups[side].remove(member);
                        simpler.push(NetworkAction::Partition { groups, one_way: *one_way });
                    }
                }
            }
            NetworkAction::Delay { links, by, jitter } => {
                if links.both_ways {
                    simpler.push(NetworkAction::Delay {
                        links: one_way(links),
                        by: *by,
                        jitter: *jitter,
                    });
                }
                if !jitter.is_zero() {
                    simpler.push(NetworkAction::Delay {
                        links: links.clone(),
                        by: *by,
                        jitter: Duration::ZERO,
                    });
                }
            }
            NetworkAction::DelayLoop { links, by, .. } => {
                simpler.push(NetworkAction::Delay {
                    links: links.clone(),
                    by: *by,
                    jitter: Duration::ZERO,
                });
            }
            NetworkAction::Throttle { links, bandwidth } if links.both_ways => {
                simpler
                    .push(NetworkAction::Throttle { links: one_way(links), bandwidth: *bandwidth });
            }
            NetworkAction::PacketLoss { links, loss } if links.both_ways => {
                simpler.push(NetworkAction::PacketLoss { links: one_way(links), loss: *loss });
            }
            NetworkAction::Flap { links, cycle } => {
                let groups = vec![vec![links.from.clone()], vec![links.to.clone()]];
                simpler.push(NetworkAction::Partition { groups, one_way: !links.both_ways });
                if links.both_ways {
                    simpler.push(NetworkAction::Flap { links: one_way(links), cycle: *cycle });
                }
            }
            NetworkAction::DelayMessage { messages, by } => {
                for messages in messages.without_one_end() {
                    simpler.push(NetworkAction::DelayMessage { messages, by: *by });
                }
            }
            NetworkAction::DropMessage { messages } => {
                for messages in messages.without_one_end() {
                    simpler.push(NetworkAction::DropMessage { messages });
                }
            }
            _ => {}
        }
        simpler
    }
}

impl Messages {
    /// Returns the same selection without its sender, and without its receiver.
    fn without_one_end(&self) -> impl Iterator<Item = Messages> {
        let mut wider = Vec::new();
        if self.from.is_some() {
            wider.push(Messages { from: None, ..self.clone() });
        }
        if self.to.is_some() {
            wider.push(Messages { to: None, ..self.clone() });
        }
        wider.into_iter()
    }
}

/// A link that loses more is in effect cut.
const LOSS_MAX: Ppm = Ppm(900_000);

/// Kafka's names of requests, in the order of their keys, and then the kinds of messages between
/// commands.
pub(crate) fn requests() -> Vec<(String, i16)> {
    let own = [
        ("Tcp".to_owned(), Messages::TCP),
        ("TcpAfterFsync".to_owned(), Messages::TCP_AFTER_FSYNC),
    ];
    ApiKey::iter().map(|key| (format!("{key:?}"), key as i16)).chain(own).collect()
}

/// Reads `from`, `to` and `both-ways`. Also returns their text for reports.
fn links(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(Links, String)> {
    let from = target(section, "from", what, names, diagnostics);
    let to = target(section, "to", what, names, diagnostics);
    let both_ways = section.boolean("both-ways", diagnostics).is_some_and(|both| both.value);
    let links = between(from?, to?, both_ways, diagnostics)?;
    let text = format!("{} {} {}", links.from, if both_ways { "<->" } else { "->" }, links.to);
    Some((links, text))
}

/// Returns the links between two targets, which must not be the same machine.
pub(crate) fn between(
    from: Spanned<Target>,
    to: Spanned<Target>,
    both_ways: bool,
    diagnostics: &mut Diagnostics,
) -> Option<Links> {
    if from.value == to.value && !from.value.may_be_several() {
        diagnostics.add(&to.span, format!("`{}` is at both ends of the link", to.value));
        return None;
    }
    Some(Links { from: from.value, to: to.value, both_ways })
}

/// Reads `bandwidth`. Also returns its text in the file.
pub(super) fn needed_bandwidth(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(u64, String)> {
    let text = section.needed_text("bandwidth", "1Mbit/s", diagnostics)?;
    let bandwidth = text.read(quantity::bandwidth, diagnostics)?.value;
    Some((bandwidth, text.value))
}

/// Reads a share of lost segments, which must not exceed [`LOSS_MAX`].
pub(crate) fn loss(text: &Text, diagnostics: &mut Diagnostics) -> Option<Spanned<Ppm>> {
    let loss = text.read(quantity::share, diagnostics)?;
    if loss.value > LOSS_MAX {
        let help = "a link that loses everything is cut: `partition` or `isolate`";
        diagnostics.add(&loss.span, "a link can lose 90% at most").help(help);
        return None;
    }
    Some(loss)
}

/// Reads the selection of messages. Also returns its text for reports: `Fetch request broker(2) ->
/// broker(1) x1`.
fn messages(
    section: &Section<'_>,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(Messages, String)> {
    let request = request(section, diagnostics);
    let direction = direction(section, diagnostics);
    let count = section.optional(Section::whole, "count", diagnostics);
    let end = |key: &str, diagnostics: &mut Diagnostics| {
        if !section.has(key) {
            return Some(None);
        }
        let text = section.text(key, diagnostics)?;
        checked_target(&text, names, diagnostics).map(Some)
    };
    let from = end("from", diagnostics);
    let to = end("to", diagnostics);

    let request = request?;
    let (direction_name, direction) = direction?;
    let count = count?;
    let from = from?.map(|from| from.value);
    let to = to?.map(|to| to.value);

    let name =
        |target: &Option<_>| target.as_ref().map_or("anyone".to_owned(), ToString::to_string);
    let mut text = format!("{} {direction_name} {} -> {}", request.0, name(&from), name(&to));
    let count = count.map(|count| count.value as u32);
    if let Some(count) = count {
        text += &format!(" x{count}");
    }
    Some((Messages { request, direction, from, to, count }, text))
}

/// Reads `reject-client`. Also returns its text for reports: ` Produce with NOT_ENOUGH_REPLICAS
/// x3`.
fn rejection(
    section: &Section<'_>,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(NetworkAction, String)> {
    let request = section.optional(Section::text, "request", diagnostics);
    let count = section.optional(Section::whole, "count", diagnostics);
    let topic = section.optional(Section::text, "topic", diagnostics);
    let leader_of = section.optional(Section::text, "leader-of", diagnostics);
    let name = section.needed_text("error", "TOPIC_AUTHORIZATION_FAILED", diagnostics)?;
    let error = checked(Rejection::error_named(&name.value), &name.span, diagnostics);

    let request = match request? {
        Some(text) => {
            Some(checked(Rejection::request_named(&text.value), &text.span, diagnostics)?)
        }
        None => None,
    };
    let topic = match topic? {
        Some(text) if request != Some(ApiKey::Produce) => {
            diagnostics.add(&text.span, "`topic` needs `request = \"Produce\"`");
            return None;
        }
        Some(text) => {
            checked(names.topic(&text.value), &text.span, diagnostics)?;
            Some(Name::of(&text.value))
        }
        None => None,
    };
    let leader_of = match leader_of? {
        Some(text) => {
            checked(names.partition(&text.value), &text.span, diagnostics)?;
            Some(Name::of(&text.value))
        }
        None => None,
    };

    let at = leader_of.map_or_else(String::new, |partition| format!(" at leader({partition})"));
    let to = topic.map_or_else(String::new, |topic| format!(" to {topic}"));
    let error = error?;
    let count = count?.map(|count| count.value as u32);
    let which = request.map_or_else(String::new, |request| format!(" {request:?}"));
    let times = count.map_or_else(String::new, |count| format!(" x{count}"));
    Some((
        NetworkAction::RejectClient(Rejection { request, topic, leader_of, error, count }),
        format!("{which}{to}{at} with {}{times}", name.value),
    ))
}

fn request(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<(String, i16)> {
    let text = section.needed_text("request", "Fetch", diagnostics)?;
    let known = requests();
    let found = known.iter().find(|(name, _)| *name == text.value).cloned();
    if found.is_none() {
        let near = did_you_mean(&text.value, known.iter().map(|(name, _)| name.as_str()));
        let otherwise =
            "write its name as in Kafka's protocol, for example `Produce` or `AlterPartition`";
        let message = format!("Kafka has no request `{}`", text.value);
        diagnostics.add(&text.span, message).help(near.as_deref().unwrap_or(otherwise));
    }
    found
}

fn direction(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(&'static str, Direction)> {
    let text = section.needed_text("direction", "response", diagnostics)?;
    let found = DIRECTIONS.iter().copied().find(|(name, _)| *name == text.value);
    if found.is_none() {
        diagnostics
            .add(&text.span, format!("`direction` cannot be `{}`", text.value))
            .suggest(&text.value, names(DIRECTIONS));
    }
    found
}

fn partition(
    section: &Section<'_>,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(NetworkAction, String)> {
    const EXAMPLE: &str =
        "groups = [[\"leader(orders-0)\"], [\"follower(orders-0)\", \"controller\"]]";
    if !section.has("groups") {
        section.missing("groups", EXAMPLE, diagnostics);
    }
    let lists = section.array("groups", "an array of groups", diagnostics)?;

    let mut groups: Vec<Vec<Spanned<Target>>> = Vec::new();
    for list in &lists {
        let span = list.span().unwrap_or_else(|| section.span_of("groups"));
        let Some(members) = list.as_array() else {
            diagnostics
                .add(&span, format!("a group must be an array of targets, not {}", type_of(list)))
                .help(format!("write {EXAMPLE}"));
            return None;
        };
        if members.is_empty() {
            diagnostics.add(&span, "this group is empty: nothing would be cut off");
            return None;
        }
        let texts = members
            .iter()
            .map(|member| element_text(member, "a target", section.file(), diagnostics));
        let texts: Option<Vec<Text>> = texts.collect();
        let group = texts?
            .iter()
            .map(|text| checked_target(text, names, diagnostics))
            .collect::<Option<Vec<_>>>();
        groups.push(group?);
    }

    if groups.len() < 2 {
        let span = section.span_of("groups");
        diagnostics
            .add(&span, "a partition has at least two groups")
            .help(format!("write {EXAMPLE}"));
        return None;
    }
    check_overlap(&groups, &names.draft.cluster.racks, diagnostics)?;

    let one_way = section.boolean("one-way", diagnostics).is_some_and(|one_way| one_way.value);
    if one_way && groups.len() > 2 {
        let message =
            "a one-way partition has two groups: only frames from the first to the second are cut";
        diagnostics.add(&section.span_of("one-way"), message);
        return None;
    }

    let side = |group: &Vec<Spanned<Target>>| {
        group.iter().map(|member| member.value.to_string()).join(", ")
    };
    let text = groups.iter().map(side).join(if one_way { " -> " } else { " | " });
    let groups = groups
        .into_iter()
        .map(|group| group.into_iter().map(|member| member.value).collect())
        .collect();
    Some((NetworkAction::Partition { groups, one_way }, text))
}

/// Rejects a machine that is on two sides of a partition.
fn check_overlap(
    groups: &[Vec<Spanned<Target>>],
    racks: &[String],
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    for (i, group) in groups.iter().enumerate() {
        for member in group {
            let mut others = groups[..i].iter().flatten();
            let overlapping = others.find(|other| overlaps(&other.value, &member.value, racks));
            if let Some(other) = overlapping {
                let message = if other.value == member.value {
                    format!("the groups overlap: `{}` is in another group too", member.value)
                } else {
                    format!(
                        "the groups overlap: `{}` and `{}` share a machine",
                        other.value, member.value
                    )
                };
                diagnostics
                    .add(&member.span, message)
                    .help("a machine is on one side of a partition");
                return None;
            }
        }
    }
    Some(())
}

/// Returns whether two targets certainly share a machine.
fn overlaps(one: &Target, other: &Target, racks: &[String]) -> bool {
    one == other || includes(one, other, racks) || includes(other, one, racks)
}

/// Returns whether the machines of `whole` certainly include those of `part`.
fn includes(whole: &Target, part: &Target, racks: &[String]) -> bool {
    match (whole, part) {
        (Target::Machines, _) => true,
        (Target::Brokers, part) => is_broker(part),
        (Target::Controllers, part) => {
            matches!(part, Target::Controller | Target::ControllerNode(_))
        }
        (Target::Rack(rack), Target::Broker(id)) => racks.get(*id as usize - 1) == Some(rack),
        (Target::Isr(all), Target::Leader(of)) => all == of,
        (Target::Follower(all, None), Target::Follower(of, _)) => all == of,
        _ => false,
    }
}

fn is_broker(target: &Target) -> bool {
    matches!(
        target,
        Target::Broker(_)
            | Target::Brokers
            | Target::Leader(_)
            | Target::Follower(..)
            | Target::Isr(_)
            | Target::Coordinator(_)
            | Target::ShareCoordinator(..)
            | Target::Rack(_)
    )
}
