//! Validates and describes a topic's configuration, when the topic is created or altered.

use std::collections::BTreeMap;

use faultline_config::reference::{self, ConfigKey, Described, KeyResource, Settings};
use faultline_config::{ConfigError, Scope};
use faultline_protocol::ErrorCode;
use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use kafka_protocol::protocol::StrBytes;

use super::api_error::{ApiError, error};
use super::state::ControllerState;

/// `LogConfig.validate` for one key. Every key that Kafka has is accepted, even if nothing here
/// acts on it.
pub(super) fn check_config(
    state: &ControllerState,
    key: &str,
    value: &str,
) -> Result<(), ApiError> {
    if let Some(known) = reference::find(KeyResource::Topic, key) {
        check_value(state, known, value, ErrorCode::InvalidConfig)?;
    }
    let message = match faultline_config::check(Scope::Topic, key, value) {
        Ok(()) | Err(ConfigError::NotModelled { .. }) => return Ok(()),
        Err(ConfigError::Unknown { .. }) => format!("Unknown topic config name: {key}"),
        Err(ConfigError::Invalid { key, value, expected }) => {
            format!("Invalid value {value} for configuration {key}: it must be {expected}")
        }
        Err(ConfigError::Conflict { message, .. } | ConfigError::Refused { message, .. }) => {
            message
        }
    };
    error(ErrorCode::InvalidConfig, message)
}

/// Checks Kafka's type and bounds of a key, because Kafka may read this metadata log later.
pub(super) fn check_value(
    state: &ControllerState,
    key: &ConfigKey,
    value: &str,
    code: ErrorCode,
) -> Result<(), ApiError> {
    let Some(reason) = key.rejects(value, state.config.allows_small_segments) else {
        return Ok(());
    };
    error(code, format!("Invalid value {value} for configuration {}: {reason}", key.name))
}

/// Checks a topic's `own` keys together with the server's settings
/// (`LogConfig.validateTopicLogConfigValues`).
pub(super) fn check_together(
    state: &ControllerState,
    own: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let defaults = &state.config.log.compaction;
    let number = |key: &str| own.get(key)?.trim().parse::<u128>().ok();
    let min = number("min.compaction.lag.ms").unwrap_or(defaults.min_compaction_lag.as_millis());
    let max = number("max.compaction.lag.ms").unwrap_or(defaults.max_compaction_lag_ms.into());
    if min > max {
        let message = format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms \
             ({max})"
        );
        return error(ErrorCode::InvalidConfig, message);
    }

    let remote_storage = own.get("remote.storage.enable");
    if remote_storage.is_some_and(|value| faultline_config::boolean(value) == Some(true)) {
        let message = "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                       configured with remote log storage.";
        return error(ErrorCode::InvalidConfig, message);
    }
    Ok(())
}

/// Returns all keys of a new topic, given those that it sets (`computeEffectiveTopicConfigs`).
pub(super) fn effective_configs(
    state: &ControllerState,
    own: &BTreeMap<String, String>,
) -> Vec<CreatableTopicConfigs> {
    let all_brokers = state.image.broker_configs.get("");
    let settings =
        Settings { broker: None, all_brokers, file: &state.config, identity: Vec::new() };
    let config = |config: Described| {
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_static_str(config.key.name))
            .with_config_source(config.source() as i8)
            .with_value(config.value.map(StrBytes::from_string))
    };
    settings.of_topic(own).into_iter().map(config).collect()
}
