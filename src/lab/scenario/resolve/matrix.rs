//! Finds the axes of a scenario, and reports those that have no effect or an unclear one.

use faultline_config::Scope;

use crate::diagnostics::Diagnostics;
use crate::draft::{
    AxisDraft, Draft, Kind, Setting, WorkloadDraft, find_setting, same_key, sets_no_key,
};
use crate::model::{Axis, Membership};
use crate::overrides::is_edited_axis;
use crate::vocabulary::{CLIENT, DEFECTS_AXIS, RELEASE_AXIS};

/// Returns the axes of `[matrix]`. `acks` comes before them, unless it is one of them or every
/// producer sets it.
pub(crate) fn axes(draft: &Draft) -> Vec<Axis> {
    let declared = draft.axes.iter().map(|axis| Axis {
        name: axis.name.value.clone(),
        values: axis.values.iter().map(|value| value.value.clone()).collect(),
    });
    let needs_acks = draft.workloads.iter().any(|workload| match &workload.kind {
        // Transactions need acks=all.
        Kind::Produce { acks, .. } => {
            acks.is_none() && !workload.sets("transactional.id") && workload.client.is_none()
        }
        Kind::Consume { .. } | Kind::Foreign(_) => false,
    });

    let mut axes: Vec<Axis> = Vec::new();
    // A release and a client library have their own defaults for `acks`.
    let decides_acks = |axis: &AxisDraft| {
        [RELEASE_AXIS, CLIENT].contains(&&*axis.key)
            || same_key(&axis.key, "acks", Some(Scope::Producer))
    };
    if needs_acks && draft.broker.kafka.is_none() && !draft.axes.iter().any(decides_acks) {
        axes.push(Axis {
            name: "acks".to_owned(),
            values: ["0", "1", "all"].map(str::to_owned).to_vec(),
        });
    }
    axes.extend(declared);
    axes
}

/// Reports axes that change nothing, or whose key is also set elsewhere.
pub(crate) fn check_axes(draft: &Draft, diagnostics: &mut Diagnostics) {
    // An edited axis replaces the value of the file, and its edit knows whether it has a subject.
    for axis in draft.axes.iter().filter(|axis| !is_edited_axis(&axis.name.value)) {
        let name = &axis.name.value;
        if let Some(place) = fixed_elsewhere(draft, axis) {
            diagnostics
                .add(&axis.name.span, format!("`{name}` is an axis and is also set in {place}"))
                .help("which one counts would be a guess: remove one of them");
        }

        check_has_client(draft, axis, diagnostics);
    }
}

/// Reports an axis with a property of clients that no client of the scenario has.
fn check_has_client(draft: &Draft, axis: &AxisDraft, diagnostics: &mut Diagnostics) {
    let name = &axis.name.value;
    let is_for_clients = !sets_no_key(name) && !axis.scopes.contains(&Scope::Broker);
    if !is_for_clients || !draft.workloads_are_complete {
        return;
    }
    if draft.workloads.iter().any(|client| axis.reaches(client) && client.takes(&axis.key)) {
        return;
    }

    let mut missing = Vec::new();
    for &scope in &axis.scopes {
        if draft.workloads.iter().any(|client| client.scope() == Some(scope)) {
            missing.push(format!("{scope} with this key"));
        } else {
            missing.push(scope.to_string());
        }
    }
    let message = format!("axis `{name}` changes nothing: there is no {}", missing.join(" or "));
    diagnostics.add(&axis.name.span, message);
}

impl AxisDraft {
    /// Whether the axis sets a property of this kind of client.
    fn reaches(&self, workload: &WorkloadDraft) -> bool {
        workload.scope().is_some_and(|scope| self.scopes.contains(&scope))
    }
}

/// Returns the other place that sets the key of an axis, if there is one.
fn fixed_elsewhere(draft: &Draft, axis: &AxisDraft) -> Option<String> {
    if axis.key == CLIENT {
        let has_own = |workload: &WorkloadDraft| workload.client.is_some();
        if draft.workloads.iter().all(has_own) {
            return Some("every workload".to_owned());
        }
        return None;
    }

    if sets_no_key(&axis.name.value) {
        let is_set = match axis.name.value.as_str() {
            DEFECTS_AXIS => draft.broker.defects.is_some(),
            // `mirror` checks its own axes.
            name if name.starts_with(crate::mirror::AXIS) => false,
            _ => draft.broker.kafka.is_some(),
        };
        return if is_set { Some("[cluster]".to_owned()) } else { None };
    }

    let sets =
        |settings: &[Setting], scope: Scope| find_setting(settings, &axis.key, scope).is_some();
    if axis.scopes.contains(&Scope::Broker) {
        if sets(&draft.broker.config, Scope::Broker) {
            return Some("[cluster.config]".to_owned());
        }
        let topic = draft.topics.iter().find(|topic| sets(&topic.config, Scope::Broker));
        return topic.map(|topic| format!("the config of topic `{}`", topic.name));
    }

    let has_conflicting_acks = |workload: &WorkloadDraft| {
        same_key(&axis.key, "acks", Some(Scope::Producer))
            && matches!(workload.kind, Kind::Produce { acks: Some(_), .. })
    };
    let workload = draft
        .workloads
        .iter()
        .filter(|workload| axis.reaches(workload) || axis.key == Membership::TIMEOUT_KEY)
        .find(|workload| workload.sets(&axis.key) || has_conflicting_acks(workload));
    workload.map(|workload| format!("the workload of `{}`", workload.name))
}
