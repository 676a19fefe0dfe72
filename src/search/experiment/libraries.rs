//! Fits a change to the client libraries that get it, so that the real clients start with it.
//!
//! For example, librdkafka refuses a session that is longer than its `max.poll.interval.ms`. So a
//! change to `session.timeout.ms=600000` raises both. If no other setting can make a value valid,
//! the changed scenario is refused, and the search does not try it.

use faultline_config::ClientSettings;
use faultline_scenario::{Variant, Workload};

use crate::edit::{Edit, Place};
use crate::owners;

/// The edit with the nearest number that the libraries of its clients accept.
pub(crate) fn accepted(mut edit: Edit, variant: &Variant) -> Edit {
    let Ok(mut value) = edit.value.parse::<i64>() else { return edit };
    for (_, settings) in clients(&edit, variant) {
        value = settings.nearest(&edit.key, value);
    }
    edit.value = value.to_string();
    edit
}

/// Makes sure that an edit which is meant to shorten a time lengthens nobody's. All its holders get
/// one value, so that is at most their shortest. Returns `None` if it would shorten none.
pub(crate) fn only_shorter(mut edit: Edit, variant: &Variant) -> Option<Edit> {
    let wanted: i64 = edit.value.parse().ok()?;

    // A negative time means never.
    let holders = owners::of(&edit, variant).into_iter();
    let times = holders.filter_map(|holder| holder.value?.parse::<i64>().ok());
    let times = Vec::from_iter(times.map(|time| if time < 0 { i64::MAX } else { time }));
    if times.iter().all(|time| *time <= wanted) {
        return None;
    }

    edit.value = times.into_iter().fold(wanted, i64::min).to_string();
    Some(edit)
}

/// The edits that the libraries need beside this one, unless one of the `others` has their key.
pub(crate) fn companions(edit: &Edit, others: &[&Edit], variant: &Variant) -> Vec<Edit> {
    let mut all = Vec::<Edit>::new();
    for (workload, settings) in clients(edit, variant) {
        let mut needed = settings.companions(&edit.key, &edit.value);

        // In the model, idempotence returns with `acks=all`. This application has an option that
        // would keep it off.
        let has_option = settings.library.is_removal("enable.idempotence", "true");
        if edit.key == "acks" && workload.has_yielded_idempotence && has_option {
            needed.push(("enable.idempotence", "true".to_owned()));
        }

        for (key, value) in needed {
            let is_set = |other: &&Edit| other.key == key && other.is_meant_for(workload);
            if !others.iter().any(is_set) {
                add(&mut all, Edit::new(edit.place, key, &value), workload);
            }
        }
    }
    all
}

/// Lets an edit of `all` reach a workload. Of two numbers for one key, the higher suits both.
fn add(all: &mut Vec<Edit>, new: Edit, workload: &Workload) {
    let index = all.iter().position(|it| it.key == new.key).unwrap_or(all.len());
    if index == all.len() {
        all.push(new);
    } else if new.value.parse::<i64>().ok() > all[index].value.parse().ok() {
        all[index].value = new.value;
    }

    let edit = &mut all[index];
    if edit.place == Place::Producer {
        edit.topics.extend(workload.writer().map(|(topic, _)| topic.to_owned()));
    } else {
        edit.topics.extend_from_slice(workload.topics());
        edit.groups.extend(workload.membership().map(|member| member.group.clone()));
    }
}

/// The clients whose library gets an edit, each with its settings before that.
fn clients<'a>(edit: &Edit, variant: &'a Variant) -> Vec<(&'a Workload, ClientSettings)> {
    let mut clients = Vec::new();
    for workload in variant.workloads.iter().filter(|it| edit.is_meant_for(it)) {
        let settings = if edit.place == Place::Producer || edit.key == "transaction.timeout.ms" {
            workload.writer_config().map(|config| config.settings())
        } else {
            workload.consumer_config().map(|config| config.settings())
        };
        if let Some(settings) = settings.filter(|it| it.library.has(&edit.key)) {
            clients.push((workload, settings));
        }
    }
    clients
}
