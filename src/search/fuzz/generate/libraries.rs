//! Gives the clients of a scenario other libraries than Java's.

use std::time::Duration;

use faultline_config::{ClientProfile, ConsumerConfig, GroupProtocol};
use faultline_scenario::{Output, Role, Variant, Workload};
use proptest::prelude::*;

/// The library of each workload in turn, by its index among the profiles, and whether it keeps the
/// drawn settings.
#[derive(Clone, Debug)]
pub(super) struct Libraries(Vec<(usize, bool)>);

pub(super) fn libraries() -> BoxedStrategy<Libraries> {
    let one = (0..ClientProfile::all().len(), any::<bool>());
    prop::collection::vec(one, 1..4).prop_map(Libraries).boxed()
}

/// The keys that decide the outcome, and that users most often leave at the default of their
/// library.
const LEFT_ALONE: &[&str] =
    &["acks", "enable.idempotence", "retries", "max.in.flight.requests.per.connection"];

const STRATEGY: &str = "partition.assignment.strategy";

/// A library must support the drawn values of these keys. Others are dropped if it does not.
const REQUIRED: &[&str] = &["transactional.id", "group.protocol", STRATEGY, "isolation.level"];

impl Libraries {
    /// A workload keeps Java's client if the library has no transactions or no static members, and
    /// the workload does.
    pub fn apply(self, variant: &mut Variant) {
        let choices = self.0.into_iter().cycle();
        for (workload, (index, keeps_all)) in variant.workloads.iter_mut().zip(choices) {
            let keeps_all = keeps_all || workload.transactional_id().is_some();
            change_library(workload, &ClientProfile::all()[index], keeps_all);
        }
    }
}

/// Moves each setting that a client's library would refuse to the nearest value that it accepts.
pub(super) fn correct(variant: &mut Variant) {
    for workload in &mut variant.workloads {
        if let Role::Producer { config, .. } = &mut workload.role {
            for (key, value) in config.settings().corrections() {
                config.set(key, &value).expect("the library accepts it");
            }
        } else if let Some(config) = workload.consumer_config_mut() {
            for (key, value) in config.settings().corrections() {
                config.set(key, &value).expect("the library accepts it");
            }
        }
    }
}

fn change_library(workload: &mut Workload, client: &'static ClientProfile, keeps_all: bool) {
    let [drawn, java] = workload.entries(None);
    let (kept, unsupported): (Vec<_>, Vec<_>) = drawn
        .into_iter()
        .filter(|(key, value)| java[key] != *value || (keeps_all && *key == "acks"))
        .filter(|(key, _)| keeps_all || !LEFT_ALONE.contains(key))
        .partition(|(key, value)| client.allows(key, value));
    let lacks_transactions = workload.output().is_some() && !client.has("transactional.id");
    if client.is_java()
        || lacks_transactions
        || unsupported.iter().any(|(key, _)| REQUIRED.contains(key))
    {
        return;
    }

    match &mut workload.role {
        Role::Producer { config, .. } => {
            let mut own = client.producer();
            for (key, value) in &kept {
                own.set(key, value).expect("it was drawn for Java");
            }
            own.client_id = config.client_id.clone();
            own.defects = config.defects;
            if !own.transactional_id.is_empty() {
                // librdkafka would refuse most of the timeouts that were drawn for Java.
                own.follow_transaction_timeout(own.transaction_timeout, |_| false);
            }

            let is_set = |wanted: &str| kept.iter().any(|(key, _)| *key == wanted);
            let mut settled = own.settle(is_set);
            if settled.is_err() {
                for (key, value) in own.settings().corrections() {
                    own.set(key, &value).expect("the library accepts it");
                }
                settled = own.settle(is_set);
            }
            if settled.is_ok() {
                *config = own;
            }
        }
        Role::Consumer { config, .. } | Role::GroupMember { config, .. }
            if config.group_instance_id.is_none() || client.has("group.instance.id") =>
        {
            let mut own = client.consumer();
            let consumer_keys = own.entries();
            let is_taken =
                |key| consumer_keys.contains_key(key) && !client.is_only_for_producers(key);
            for (key, value) in kept.iter().filter(|(key, _)| is_taken(*key)) {
                own.set(key, value).expect("it was drawn for Java");
            }
            copy_essentials(config, &mut own, client);
            own.enable_auto_offset_store = keeps_all || !client.has("enable.auto.offset.store");
            *config = own;
        }
        Role::Consumer { .. }
        | Role::GroupMember { .. }
        | Role::ShareMember { .. }
        | Role::Program { .. }
        | Role::Command { .. }
        | Role::Companion { .. } => {}
    }

    if workload.client() == Some(client)
        && let Some(output) = workload.membership_mut().and_then(|it| it.output.as_mut())
    {
        let drawn_ms = output.config.transaction_timeout.as_millis() as i64;
        **output = Output::new(output.topic.clone(), client, None);
        let timeout_ms = output.config.settings().nearest("transaction.timeout.ms", drawn_ms);
        let timeout = Duration::from_millis(timeout_ms.unsigned_abs());
        output.config.transaction_timeout = timeout;
        output.config.follow_transaction_timeout(timeout, |_| false);
    }
}

/// Copies the settings of a consumer that must not return to the defaults of its new library.
fn copy_essentials(drawn: &ConsumerConfig, own: &mut ConsumerConfig, client: &ClientProfile) {
    // The members of a group need a common assignor.
    let has_assignor = client.allows(STRATEGY, &drawn.entries()[STRATEGY]);
    if has_assignor && drawn.group_protocol == GroupProtocol::Classic {
        own.partition_assignment_strategy = drawn.partition_assignment_strategy;
    }

    // The fetch has to end before its request times out.
    own.fetch_max_wait = drawn.fetch_max_wait;

    own.auto_offset_reset = drawn.auto_offset_reset;
    own.group_id.clone_from(&drawn.group_id);
    own.group_instance_id.clone_from(&drawn.group_instance_id);
    own.client_id.clone_from(&drawn.client_id);
    own.defects = drawn.defects;
}
