//! Configures the client of each workload. Its library gives the defaults, and the workload's own
//! settings and the axis `acks` override them.

use std::time::Duration;

use faultline_config::{
    ClientProfile, ClientSettings, ConfigError, ConsumerConfig, ProducerConfig, Scope,
    canonical_name,
};
use faultline_protocol::defect::Release;

use super::{AxisValue, CHECKED, release, report_conflict};
use crate::clients::{self, Written};
use crate::diagnostics::Diagnostics;
use crate::draft::{Draft, Kind, Setting, WorkloadDraft, same_key};
use crate::model::{CommitStyle, Membership};
use crate::vocabulary::{ACKS_AXIS, CLIENT, INSTANCE_ID};
use crate::workload::{consumer_defaults, producer_defaults};
use crate::{ProduceLoad, Role, ShareKey, Sharing, Workload, share};

/// Returns the workload as it runs at this point of the matrix.
pub(super) fn resolve(
    written: &WorkloadDraft,
    draft: &Draft,
    point: &[AxisValue<'_>],
    diagnostics: &mut Diagnostics,
) -> Workload {
    match &written.kind {
        Kind::Produce { load, .. } => producer(written, load.clone(), draft, point, diagnostics),
        Kind::Consume { membership, sharing, .. } => {
            let role =
                consumer(written, membership.clone(), sharing.clone(), draft, point, diagnostics);
            with_role(written, role)
        }
        Kind::Foreign(role) => with_role(written, role.clone()),
    }
}

fn with_role(written: &WorkloadDraft, role: Role) -> Workload {
    let is_placeholder = written.is_named && !matches!(written.kind, Kind::Foreign(_));
    Workload { is_placeholder, ..Workload::new(written.name.clone(), written.start.value, role) }
}

fn producer(
    written: &WorkloadDraft,
    load: ProduceLoad,
    draft: &Draft,
    point: &[AxisValue<'_>],
    diagnostics: &mut Diagnostics,
) -> Workload {
    let scope = Scope::Producer;
    let library = library(written, point);
    let settings = supported_settings(written, scope, draft, point, diagnostics);
    let is_set = |key: &str| settings.iter().any(|(own, _)| same_key(own, key, Some(scope)));

    // KIP-91 replaced the old rule (`ProducerBatch.maybeExpire`) in Kafka 2.1.
    let release = release(draft, point);
    let has_old_expiry = library.is_java() && release.is_some_and(|it| it < Release(2, 1));
    if has_old_expiry && !is_set("delivery.timeout.ms") {
        diagnostics.note_once(
            "before Kafka 2.1, a batch expired after it had waited `request.timeout.ms` (30 s by \
             default) to be sent. That is not modelled, so batches get `delivery.timeout.ms` \
             (120 s by default), and too few sends may fail. To come close, set \
             `delivery.timeout.ms` to `request.timeout.ms` plus `linger.ms`",
        );
    }

    let defaults = producer_defaults(library, release);
    let mut config = ProducerConfig { client_id: written.name.clone(), ..defaults };
    for (key, value) in &settings {
        config.set(key, value).expect(CHECKED);
    }
    if library.is_java() {
        settle_reconnect_backoff(
            is_set,
            config.reconnect_backoff,
            &mut config.reconnect_backoff_max,
        );
    }

    let was_idempotent = config.enable_idempotence;
    let earlier_timeout = config.delivery_timeout;
    let names = check_own_names(&settings, scope, || config.settings());
    let settled = config.settle(is_set);
    if let Err(error) = names.and(settled) {
        report_conflict(&error, scope, &written.config, point, &written.span, diagnostics);
    }
    let has_yielded_idempotence = was_idempotent && !config.enable_idempotence;
    let has_raised_delivery_timeout =
        config.client.is_java() && config.delivery_timeout > earlier_timeout;

    let topic = written.topics[0].value.clone();
    let role = Role::Producer { topic, load, config };
    Workload { has_yielded_idempotence, has_raised_delivery_timeout, ..with_role(written, role) }
}

fn consumer(
    written: &WorkloadDraft,
    mut membership: Option<Membership>,
    mut sharing: Option<Sharing>,
    draft: &Draft,
    point: &[AxisValue<'_>],
    diagnostics: &mut Diagnostics,
) -> Role {
    let scope = Scope::Consumer;
    let library = library(written, point);
    let settings = supported_settings(written, scope, draft, point, diagnostics);
    let is_set = |key: &str| settings.iter().any(|(own, _)| same_key(own, key, Some(scope)));

    let defaults = consumer_defaults(library, release(draft, point));
    let mut config = ConsumerConfig { client_id: written.name.clone(), ..defaults };
    for (key, value) in &settings {
        match *key {
            INSTANCE_ID => {}
            _ if let Some(key) = ShareKey::named(key) => {
                let sharing = sharing.as_mut().expect("it takes the key");
                sharing.settings.insert(key.name, (*value).to_owned());
            }
            _ => config.set(key, value).expect(CHECKED),
        }
    }
    if library.is_java() {
        settle_reconnect_backoff(
            is_set,
            config.reconnect_backoff,
            &mut config.reconnect_backoff_max,
        );
    }

    if let Some(membership) = &mut membership {
        config.group_id = Some(membership.group.clone());
        let instance = settings.iter().find(|(key, _)| *key == INSTANCE_ID);
        config.group_instance_id = instance.map(|(_, id)| (*id).to_owned());
        // A consumer that commits by hand has automatic commits off, unless the file sets them.
        if membership.commit != CommitStyle::Automatic && !is_set("enable.auto.commit") {
            config.enable_auto_commit = false;
        }
        if let Some(output) = &mut membership.output {
            output.config = producer_of_output(written, draft, point, diagnostics);
        }
    }
    let names = check_own_names(&settings, scope, || config.settings());
    if let Err(error) = names.and_then(|()| config.validate(is_set)) {
        report_conflict(&error, scope, &written.config, point, &written.span, diagnostics);
    }

    let topic = written.topics[0].value.clone();
    match (membership, sharing) {
        (None, _) => Role::Consumer { topic, config },
        (Some(membership), None) => {
            let topics = written.topics.iter().map(|topic| topic.value.clone()).collect();
            Role::GroupMember { topics, config, membership }
        }
        (Some(membership), Some(mut sharing)) => {
            share::settle(&membership, &mut sharing);
            Role::ShareMember { topic, config, membership, sharing }
        }
    }
}

/// Checks the `written` options that have the library's own names against `all` its settings.
fn check_own_names(
    written: &[(&str, &str)],
    scope: Scope,
    all: impl FnOnce() -> ClientSettings,
) -> Result<(), ConfigError> {
    let keys = || written.iter().map(|(key, _)| *key);
    if keys().all(|key| canonical_name(scope, key) == key) {
        return Ok(());
    }

    let name_of = |java: &str| keys().rfind(|own| canonical_name(scope, own) == java);
    all().check_own_names(
        |java| name_of(java).is_some(),
        |java| name_of(java).is_some_and(|own| own != java),
    )
}

/// Configures the transactional producer of a member with `output`.
fn producer_of_output(
    written: &WorkloadDraft,
    draft: &Draft,
    point: &[AxisValue<'_>],
    diagnostics: &mut Diagnostics,
) -> ProducerConfig {
    let scope = Scope::Producer;
    let mut library = library(written, point);
    if !library.has("transactional.id") {
        let note = format!("{} has no transactions, so Java writes its `output`.", library.name);
        diagnostics.note_once(note);
        library = ClientProfile::java();
    }

    let compared = compared_libraries(written, draft);
    let mut config = producer_defaults(library, release(draft, point));
    let mut keys = Vec::new();
    for Setting { key, value } in &written.output_config {
        let setting =
            Written { scope, key: &key.value, value: &value.value, span: key.span.clone() };
        if clients::check_setting(library, &compared, setting, diagnostics) {
            config.set(&key.value, &value.value).expect(CHECKED);
            keys.push(&key.value);
        }
    }
    let is_set = |key: &str| keys.iter().any(|own| same_key(own, key, Some(scope)));
    if library.is_java() {
        settle_reconnect_backoff(
            is_set,
            config.reconnect_backoff,
            &mut config.reconnect_backoff_max,
        );
    }

    config.transactional_id.clone_from(&written.name);
    if let Err(error) = config.settle(|key| key == "transactional.id" || is_set(key)) {
        report_conflict(&error, scope, &written.output_config, point, &written.span, diagnostics);
    }
    config.transactional_id.clear();
    config
}

/// Returns the workload's own client library, or else that of the matrix, or else Java's.
fn library(written: &WorkloadDraft, point: &[AxisValue<'_>]) -> &'static ClientProfile {
    let axis = point.iter().find(|axis| axis.name == CLIENT);
    let from_matrix = axis.and_then(|axis| ClientProfile::named(axis.value));
    written.client.or(from_matrix).unwrap_or_else(ClientProfile::java)
}

/// Returns the libraries that the matrix compares for this workload.
fn compared_libraries(written: &WorkloadDraft, draft: &Draft) -> Vec<&'static ClientProfile> {
    if written.client.is_some() {
        return Vec::new();
    }
    let names =
        draft.axes.iter().filter(|axis| axis.name.value == CLIENT).flat_map(|axis| &axis.values);
    names.filter_map(|name| ClientProfile::named(&name.value)).collect()
}

/// Returns the key and the value of each requested setting that the workload's library has.
fn supported_settings<'a>(
    written: &'a WorkloadDraft,
    scope: Scope,
    draft: &Draft,
    point: &[AxisValue<'a>],
    diagnostics: &mut Diagnostics,
) -> Vec<(&'a str, &'a str)> {
    let library = library(written, point);
    let compared = compared_libraries(written, draft);

    let mut supported = Vec::new();
    for setting in requested_settings(written, scope, point) {
        let Written { key, value, .. } = setting;
        if !written.takes(key) {
            continue;
        }

        let is_share_key = ShareKey::named(key).is_some();
        let applies =
            is_share_key || clients::check_setting(library, &compared, setting, diagnostics);
        if applies {
            supported.push((key, value));
        }
    }
    supported
}

/// Returns all that the file sets for a workload. A later setting overrides an earlier one.
fn requested_settings<'a>(
    written: &'a WorkloadDraft,
    scope: Scope,
    point: &[AxisValue<'a>],
) -> Vec<Written<'a>> {
    let mut settings = Vec::new();
    let mut add = |key, value, span| settings.push(Written { scope, key, value, span });

    // Only an axis that the file has written replaces the `acks` of a producer.
    let acks = point.iter().find(|axis| axis.name == ACKS_AXIS && scope == Scope::Producer);
    if let Some(AxisValue { value, span: None, .. }) = acks {
        add(ACKS_AXIS, *value, written.span.clone());
    }
    for setting in &written.config {
        add(&setting.key.value, &setting.value.value, setting.key.span.clone());
    }

    match &written.kind {
        Kind::Produce { acks: Some(acks), .. } => {
            add(&acks.key.value, &acks.value.value, acks.key.span.clone());
        }
        Kind::Consume { is_static: true, .. } => {
            add(INSTANCE_ID, &written.name, written.span.clone());
        }
        _ => {}
    }

    if let Some(AxisValue { value, span: Some(span), .. }) = acks {
        add(ACKS_AXIS, value, span.clone());
    }
    settings
}

/// Java's clients stop backing off exponentially when only the first wait is set
/// (`CommonClientConfigs.postProcessReconnectBackoffConfigs`).
fn settle_reconnect_backoff(is_set: impl Fn(&str) -> bool, first: Duration, max: &mut Duration) {
    if is_set("reconnect.backoff.ms") && !is_set("reconnect.backoff.max.ms") {
        *max = first;
    }
}
