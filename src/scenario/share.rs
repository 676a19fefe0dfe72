//! Members of share groups (KIP-932): their settings, and what a file may say about them.
//!
//! Kafka keeps most of these settings for a group, and not in its clients. A scenario has them in
//! the `config` of the members, and an administrator sets them before the workloads begin.

use std::collections::BTreeMap;

use faultline_config::{BrokerConfig, ShareGroupConfig};

use crate::diagnostics::Diagnostics;
use crate::draft::Draft;
use crate::table::Section;
use crate::{CommitStyle, Membership, OnError, Role, Variant, Workload};

/// A key that only the `config` of a share consumer has.
pub struct ShareKey {
    pub name: &'static str,
    /// `None` if the brokers' key of the same name with `group.` in front is the default.
    pub default: Option<&'static str>,
    /// Its values, if it belongs to the client. Brokers check the keys of a group.
    words: Option<[&'static str; 2]>,
    pub description: &'static str,
}

const ACKNOWLEDGEMENT_MODE: &str = "share.acknowledgement.mode";
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";
const ACQUIRE_MODE: &str = "share.acquire.mode";

/// The keys of share consumers, and then those of their groups.
pub const SHARE_KEYS: [ShareKey; 8] = {
    const fn of_group(
        name: &'static str,
        default: Option<&'static str>,
        description: &'static str,
    ) -> ShareKey {
        ShareKey { name, default, words: None, description }
    }
    [
        ShareKey {
            name: ACKNOWLEDGEMENT_MODE,
            default: Some("implicit"),
            words: Some(["implicit", "explicit"]),
            description: "`implicit`: a poll accepts the records of the last one. `explicit`: the \
                application decides on each. `renew`, \"release\" and \"reject\" imply `explicit`",
        },
        ShareKey {
            name: ACQUIRE_MODE,
            default: Some("batch_optimized"),
            words: Some(["batch_optimized", "record_limit"]),
            description: "with `record_limit`, `max.poll.records` holds even within a batch",
        },
        of_group(
            "share.auto.offset.reset",
            Some("latest"),
            "where the group begins: `earliest`, `latest` or `by_duration:PT1H`",
        ),
        of_group(
            "share.isolation.level",
            Some("read_uncommitted"),
            "with `read_committed`, the group gets only committed transactions",
        ),
        of_group(
            "share.record.lock.duration.ms",
            None,
            "time for which a member holds a record before another may get it",
        ),
        of_group(
            "share.delivery.count.limit",
            None,
            "deliveries after which the group gives a record up",
        ),
        of_group("share.partition.max.record.locks", None, "most records in flight in a partition"),
        of_group(
            DEAD_LETTERS,
            Some(""),
            "the `[[topic]]` for rejected and exhausted records. Its name begins with `dlq.`, and \
             it needs `errors.deadletterqueue.group.enable=true`",
        ),
    ]
};

/// The keys of consumers that Kafka rejects for a share consumer (`ShareConsumerConfig`).
const UNSUPPORTED: [&str; 8] = [
    "auto.offset.reset",
    "enable.auto.commit",
    "isolation.level",
    "partition.assignment.strategy",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "group.protocol",
    "group.remote.assignor",
];

/// The keys of `[[workload]]` that a share consumer takes.
pub(crate) const WORKLOAD_KEYS: &str = "kind topic client group commit processing end end-at \
    back-after on-error renew clients rack start config";

/// The settings that only a member of a share group has.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Sharing {
    /// The application renews its locks whenever half of their time has passed (KIP-1222).
    pub renews: bool,
    /// The [`SHARE_KEYS`] that the scenario sets.
    pub settings: BTreeMap<&'static str, String>,
}

impl ShareKey {
    pub fn named(name: &str) -> Option<&'static ShareKey> {
        SHARE_KEYS.iter().find(|key| key.name == name)
    }

    /// Whether the brokers store it for the group, so that no client sets it.
    pub fn is_of_group(&self) -> bool {
        self.words.is_none()
    }
}

impl Sharing {
    /// Whether a share consumer takes a key of the `config` of consumers.
    pub fn takes(key: &str) -> bool {
        !UNSUPPORTED.contains(&key)
    }

    /// Whether a share consumer takes a key of consumers, in its `[[workload]]` or its `config`.
    pub fn has_key(key: &str) -> bool {
        if key.contains('.') {
            Sharing::takes(key)
        } else {
            WORKLOAD_KEYS.split(' ').any(|name| name == key)
        }
    }

    /// Whether only a share consumer takes such a key.
    pub fn is_own_key(key: &str) -> bool {
        key == "renew" || ShareKey::named(key).is_some()
    }

    pub fn is_explicit(&self) -> bool {
        self.settings.get(ACKNOWLEDGEMENT_MODE).is_some_and(|mode| mode == "explicit")
    }

    pub fn is_record_limit(&self) -> bool {
        self.settings.get(ACQUIRE_MODE).is_some_and(|mode| mode == "record_limit")
    }

    /// The keys that are set for the group.
    pub fn of_group(&self) -> BTreeMap<String, String> {
        let keys = SHARE_KEYS.iter().filter(|key| key.words.is_none());
        keys.filter_map(|key| Some((key.name.to_owned(), self.settings.get(key.name)?.clone())))
            .collect()
    }

    /// The settings of the group on these brokers.
    pub fn config(&self, brokers: &BrokerConfig) -> ShareGroupConfig {
        brokers.of_group(&self.of_group()).share
    }

    /// The values of the keys, and their defaults.
    pub(crate) fn entries(&self) -> [BTreeMap<&'static str, String>; 2] {
        let defaults =
            SHARE_KEYS.iter().filter_map(|key| Some((key.name, key.default?.to_owned())));
        [defaults.clone().chain(self.settings.clone()).collect(), defaults.collect()]
    }
}

impl Variant {
    /// The name, the topic, the membership and the settings of each member of a share group.
    pub fn share_members(&self) -> impl Iterator<Item = (&str, &str, &Membership, &Sharing)> {
        self.workloads.iter().filter_map(|workload| {
            let Role::ShareMember { topic, membership, sharing, .. } = &workload.role else {
                return None;
            };
            Some((workload.name.as_str(), topic.as_str(), membership, sharing))
        })
    }

    /// The settings of the first member of a share group, or `None` for any other name.
    pub fn sharing(&self, group: &str) -> Option<&Sharing> {
        let (.., sharing) = self.share_members().find(|(_, _, member, _)| member.group == group)?;
        Some(sharing)
    }
}

/// Reads what only a share consumer has, and rejects the values that belong to the other kind of
/// member. Returns `None` for that kind.
pub(crate) fn read(
    section: &Section<'_>,
    (commit, on_error): (CommitStyle, OnError),
    diagnostics: &mut Diagnostics,
) -> Option<Sharing> {
    let is_shared = section.is("kind", "share");
    let fits = match on_error {
        OnError::Crash | OnError::Skip => true,
        OnError::Release | OnError::Reject => is_shared,
        OnError::Retry | OnError::RetryTopic | OnError::DeadLetter => !is_shared,
    };
    if !fits {
        let (message, help) = if is_shared {
            (
                "a share group retries by itself, and its dead letters need \
                         `errors.deadletterqueue.topic.name`",
                r#"write "release", "reject", "skip" or "crash""#,
            )
        } else {
            (
                "only a member of a share group acknowledges records",
                r#"write "retry", "dead-letter", "skip" or "crash""#,
            )
        };
        diagnostics.add(&section.span_of("on-error"), message).help(help);
    }

    if is_shared && !matches!(commit, CommitStyle::Automatic | CommitStyle::After) {
        diagnostics
            .add(&section.span_of("commit"), "a share consumer commits no offsets")
            .help("\"automatic\" acknowledges with the next poll, and \"after\" with commitSync()");
    }

    let renews = section.boolean("renew", diagnostics).is_some_and(|renews| renews.value);
    if !is_shared {
        return None;
    }
    Some(Sharing { renews, settings: BTreeMap::new() })
}

/// Whether the application decides on single records.
fn needs_explicit(member: &Membership, sharing: &Sharing) -> bool {
    matches!(member.errors.on_error, OnError::Release | OnError::Reject) || sharing.renews
}

/// Makes the acknowledgements explicit if the application needs that, unless the file says
/// otherwise.
pub(crate) fn settle(member: &Membership, sharing: &mut Sharing) {
    if needs_explicit(member, sharing) {
        sharing.settings.entry(ACKNOWLEDGEMENT_MODE).or_insert_with(|| "explicit".to_owned());
    }
}

/// Rejects the share consumers that Kafka would reject, or that are not simulated.
pub(crate) fn check(draft: &Draft, variant: &Variant, diagnostics: &mut Diagnostics) {
    let names = |metric: &str| variant.expect.iter().any(|expected| expected.metric == metric);
    let forbids_skips = variant.expect.iter().any(|expected| {
        expected.metric == "skipped"
            && !expected.compare.holds(1, expected.value)
            && expected.compare.holds(0, expected.value)
    });
    if forbids_skips && !names("exhausted") && variant.share_members().next().is_some() {
        diagnostics.note_once(
            "[expect] forbids skipped records, and allows a share group to give records up: add \
             `exhausted = 0`",
        );
    }

    for (written, workload) in draft.workloads.iter().zip(&variant.workloads) {
        // The error points at the value of `key`. With an empty key, it points at the workload.
        let mut reject = |key: &str, message: String| {
            let setting = written.config.iter().find(|own| own.key.value == key);
            _ = diagnostics.add(setting.map_or(&written.span, |own| &own.value.span), message);
        };

        let keys = written.config.iter().map(|setting| &setting.key.value);
        for key in keys.filter(|key| !written.takes(key)) {
            let message = match (ShareKey::named(key), ShareKey::named(&format!("share.{key}"))) {
                (Some(_), _) => format!("`{key}` needs `kind = \"share\"`"),
                (_, Some(own)) => {
                    format!("a share consumer has `{}` in place of `{key}`", own.name)
                }
                _ => format!("a share consumer has no `{key}`"),
            };
            reject(key, message);
        }

        for topic in workload.topics() {
            let has_dead_letters = variant
                .share_members()
                .any(|(.., sharing)| sharing.settings.get(DEAD_LETTERS) == Some(topic));
            if has_dead_letters {
                reject(
                    "",
                    format!(
                        "`{topic}` has dead letters, which are only counted at the end: remove \
                         this workload"
                    ),
                );
            }
        }

        check_member(workload, variant, reject);
    }
}

/// Checks a workload that joins a share group. `reject` takes the wrong key, if any, and a message.
fn check_member(workload: &Workload, variant: &Variant, mut reject: impl FnMut(&str, String)) {
    let brokers = &variant.cluster.config;
    let Some(member) = workload.membership() else { return };
    let Some(of_group) = variant.sharing(&member.group) else { return };
    let Some(share) = workload.sharing() else {
        reject("", format!("`{}` is a share group, so it has no other consumers", member.group));
        return;
    };

    if brokers.share_version == 0 {
        reject("", "share groups need Kafka 4.2 or later".to_owned());
    } else if variant.mirror.is_some() {
        reject("", "share groups are not simulated together with a mirror".to_owned());
    } else if workload.client().is_some_and(|client| !client.is_java()) {
        reject("", "only Java's share consumer is simulated".to_owned());
    } else if share.of_group() != of_group.of_group() {
        let group = &member.group;
        reject("", format!("all members of `{group}` need the same settings of their group"));
    }

    for (key, value) in &share.settings {
        let wrong = match ShareKey::named(key).and_then(|known| known.words) {
            Some([one, other]) if value == one || value == other => None,
            Some([one, other]) => Some(format!("`{key}` must be \"{one}\" or \"{other}\"")),
            None => brokers.why_not_for_share_groups(key, value),
        };
        if let Some(message) = wrong {
            reject(key, message);
        }
    }

    if needs_explicit(member, share) && !share.is_explicit() {
        let message = "`renew`, \"release\" and \"reject\" need explicit acknowledgements";
        reject(ACKNOWLEDGEMENT_MODE, message.to_owned());
    }
}
