//! Reports settings of a variant that are valid alone, but do not fit together.

use std::collections::BTreeMap;

use faultline_config::{BrokerConfig, ConfigError, Scope, TopicConfig};

use super::{AxisValue, CHECKED, apply, coordinators, origin};
use crate::diagnostics::{Diagnostics, did_you_mean};
use crate::draft::{Draft, Kind, report_config};
use crate::expect::{ExpectDraft, contradiction};
use crate::model::{Cluster, Variant};
use crate::table::Section;
use crate::vocabulary::INSTANCE_ID;
use crate::{Action, ProcessAction, Workload, faults};

/// Reports expectations that no run of the variant can meet together.
pub(super) fn check_expectations(
    expected: &[&ExpectDraft],
    variant: &Variant,
    diagnostics: &mut Diagnostics,
) {
    let Some((first, last)) = contradiction(expected) else { return };
    let one = &first.expectation;
    let other = &last.expectation;
    diagnostics
        .add(
            &last.span,
            format!(
                "`{}` cannot meet every expectation in variant {}",
                other.metric,
                variant.label()
            ),
        )
        .help(format!(
            "{} {} and {} {} are both expected",
            one.compare, one.value, other.compare, other.value
        ));
}

/// Adds a note if the network is too slow for a broker to register within its timeout.
pub(super) fn check_registration_time(
    cluster: &Cluster,
    config: &BrokerConfig,
    diagnostics: &mut Diagnostics,
) {
    // A registration needs a connection, a request and the quorum's commit, each a round trip.
    let round_trip = cluster.link.latency.least() * 2;
    let registration = round_trip * 3;
    if config.has_short_heartbeat_timeout && config.broker_heartbeat_interval < registration {
        diagnostics.note_once(
            "brokers may never register, because their requests to the controller time out after \
             broker.heartbeat.interval.ms (KAFKA-19294): raise it, or lower `latency`",
        );
    }
}

/// Notes a session that ends before the next heartbeat. Kafka starts with such settings.
pub(super) fn check_broker_session(config: &BrokerConfig, diagnostics: &mut Diagnostics) {
    if crate::is_session_too_short(config) {
        diagnostics.note_once(format!(
            "brokers are fenced again and again, because broker.session.timeout.ms={} is not above \
             broker.heartbeat.interval.ms={}",
            config.broker_session_timeout.as_millis(),
            config.broker_heartbeat_interval.as_millis(),
        ));
    }
}

/// Reports a transaction timeout of 0, or above the brokers' limit. A coordinator rejects such a
/// producer (`TransactionCoordinator.handleInitProducerId`).
pub(super) fn check_transaction_timeouts(
    draft: &Draft,
    workloads: &[Workload],
    broker: &BrokerConfig,
    point: &[AxisValue<'_>],
    diagnostics: &mut Diagnostics,
) {
    const KEY: &str = "transaction.timeout.ms";
    for (written, workload) in draft.workloads.iter().zip(workloads) {
        let Some(timeout) = workload.transaction_timeout() else { continue };
        let timeout_ms = timeout.as_millis();
        let limit_ms = broker.transactions.timeout_max.as_millis();
        let (reason, remedy) = if timeout_ms == 0 {
            ("and the brokers accept only a positive one".to_owned(), "raise it")
        } else if timeout_ms > limit_ms {
            let reason = format!("above the brokers' `transaction.max.timeout.ms` of {limit_ms}");
            (reason, "lower the one or raise the other")
        } else {
            continue;
        };

        let config =
            if workload.output().is_some() { &written.output_config } else { &written.config };
        let span =
            origin(KEY, Scope::Producer, config, point).unwrap_or_else(|| written.span.clone());
        diagnostics.add(&span, format!("`{KEY}` is {timeout_ms}, {reason}")).help(format!(
            "initTransactions() would always fail with INVALID_TRANSACTION_TIMEOUT, so {remedy}"
        ));
    }
}

/// Reports members with the same instance id. They would fence each other after every restart, so
/// their group would never settle.
pub(super) fn check_instance_ids(
    draft: &Draft,
    workloads: &[Workload],
    diagnostics: &mut Diagnostics,
) {
    let mut holders = BTreeMap::new();
    for (written, workload) in draft.workloads.iter().zip(workloads) {
        let Some(config) = workload.consumer_config() else { continue };
        let Some(id) = &config.group_instance_id else { continue };

        let holder = holders.insert((&config.group_id, id), &written.name);
        if let Some(other) = holder {
            let message = format!(
                "{other} and {} have the same `{INSTANCE_ID}`, which is not simulated",
                written.name
            );
            diagnostics.add(&written.span, message).help(
                "Kafka lets only one of them be a member. `static = true` gives each its own id",
            );
            return;
        }
    }
}

/// Reports a consumer in a rack without brokers. It would never be sent to a replica.
pub(super) fn check_client_racks(
    draft: &Draft,
    workloads: &[Workload],
    point: &[AxisValue<'_>],
    diagnostics: &mut Diagnostics,
) {
    const KEY: &str = "client.rack";
    let racks = &draft.cluster.racks;
    for (written, workload) in draft.workloads.iter().zip(workloads) {
        let Some(config) = workload.consumer_config() else { continue };
        let rack = &config.client_rack;
        if rack.is_empty() || racks.contains(rack) {
            continue;
        }

        let span = origin(KEY, Scope::Consumer, &written.config, point)
            .unwrap_or_else(|| written.span.clone());
        let help = did_you_mean(rack, racks.iter().map(String::as_str))
            .unwrap_or_else(|| draft.cluster.racks_help());
        diagnostics
            .add(&span, format!("`{KEY}` is `{rack}`, but no broker is in that rack"))
            .help(help);
    }
}

/// Rejects faults that a variant's cluster would not allow.
pub(crate) fn check_faults(
    variants: &[Variant],
    root: &Section<'_>,
    diagnostics: &mut Diagnostics,
) {
    let sections = root.tables("fault", diagnostics);
    for variant in variants {
        for (fault, section) in variant.faults.iter().zip(&sections) {
            if let Action::Process(ProcessAction::Restart { config }) = &fault.action {
                check_restart(variant, config, section, diagnostics);
            } else if let Action::Admin(action) = &fault.action {
                faults::admin::check(action, variant, section, diagnostics);
            }
        }
    }
}

/// Rejects a `config` of `restart` that conflicts with the brokers' other settings.
fn check_restart(
    variant: &Variant,
    config: &BTreeMap<String, String>,
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) {
    let mut merged = variant.cluster.config.clone();
    for (key, value) in config {
        merged.set(key, value).expect(CHECKED);
    }
    if let Err(error) = merged.validate().and_then(|()| coordinators::check(&merged)) {
        let span = section.span_of("config");
        report_config(&error, &span, &span, diagnostics);
    }
}

/// Checks the rules for the brokers' settings that involve more than the form of one value.
pub(crate) fn check_brokers(cluster: &Cluster, config: &BrokerConfig) -> Result<(), ConfigError> {
    config.validate()?;
    coordinators::check(config)?;
    check_features(cluster, config)
}

/// Checks that the feature levels allow the cluster's observers and log directories.
fn check_features(cluster: &Cluster, config: &BrokerConfig) -> Result<(), ConfigError> {
    let (key, message) = if cluster.observers > 0 && config.kraft_version == 0 {
        ("kraft.version", "`observers` need `kraft.version` 1")
    } else if cluster.log_dirs.len() > 1
        && config.metadata_version < faultline_config::MetadataVersion::DIRECTORIES
    {
        ("metadata.version", "several `log-dirs` need `metadata.version` 3.7-IV2 or later")
    } else {
        return Ok(());
    };
    Err(ConfigError::Conflict { keys: vec![key], message: message.to_owned() })
}

/// Reports producers without keys for a compacted topic, which would reject their records.
pub(super) fn check_record_keys(
    draft: &Draft,
    broker: &BrokerConfig,
    diagnostics: &mut Diagnostics,
) {
    for workload in &draft.workloads {
        let is_without_keys =
            matches!(&workload.kind, Kind::Produce { load, .. } if load.keys.is_none());
        if !is_without_keys {
            continue;
        }
        let Some(written) = workload.topics.first() else { continue };
        let Some(topic) = draft.topic(&written.value) else { continue };

        let mut config = TopicConfig::default();
        apply(&topic.config, |key, value| config.set(key, value));
        if config.effective(broker).log.cleanup_policy.compacts() {
            let message =
                format!("topic `{}` is compacted and takes no records without a key", topic.name);
            diagnostics
                .add(&written.span, message)
                .help("give the workload `keys`, for example `keys = 10`");
        }
    }
}
