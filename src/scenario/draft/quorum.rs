//! Decides how many brokers and controllers a cluster has, and whether they share their machines.
//!
//! A key of `[cluster]` counts first, then the file of its `properties`, and then the default.

use itertools::Itertools as _;

use crate::diagnostics::Diagnostics;
use crate::edit::DEFAULT_BROKERS;
use crate::properties::{self, QUORUM_SERVERS, ROLES, VOTERS};
use crate::settings::Property;
use crate::table::Section;

/// The bound of `controllers`.
const CONTROLLERS_MAX: u32 = 5;

pub(super) struct Nodes {
    pub brokers: u32,
    /// Voters and observers.
    pub controllers: u32,
    pub observers: u32,
    pub is_combined: bool,
}

pub(super) fn nodes(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Nodes {
    let mut number = |key| section.whole(key, diagnostics).map(|number| number.value as u32);
    let own_brokers = number("brokers");
    let own_controllers = number("controllers");
    let own_observers = section.whole("observers", diagnostics);
    let observers = own_observers.as_ref().map_or(0, |observers| observers.value as u32);
    let own_combined = section.boolean("combined", diagnostics);

    let entries = properties::entries(section, diagnostics).unwrap_or_default();
    let has_both_roles = value_of(&entries, ROLES)
        .is_some_and(|roles| roles.contains("broker") && roles.contains("controller"));
    let mut is_combined = own_combined.as_ref().map_or(has_both_roles, |own| own.value);

    let controllers = match own_controllers {
        Some(controllers) => controllers,
        None => voters(section, &entries, diagnostics).map_or(1, |voters| voters + observers),
    };
    let brokers = match own_brokers {
        Some(brokers) => brokers,
        // Each voter of such a file is also a broker.
        None if has_both_roles && is_combined => controllers.max(DEFAULT_BROKERS),
        None => DEFAULT_BROKERS,
    };

    if own_controllers.is_none() && controllers > CONTROLLERS_MAX {
        let message = format!(
            "this file gives the cluster {controllers} controllers, and at most \
             {CONTROLLERS_MAX} are simulated"
        );
        diagnostics.add(&section.span_of("properties"), message).help("set `controllers`");
    }
    if let Some(own) = own_observers.filter(|_| observers >= controllers) {
        diagnostics
            .add(&own.span, "no controller is left to vote")
            .help("`controllers` counts voters and observers");
    }

    let mut controllers = controllers.min(CONTROLLERS_MAX);
    if is_combined && controllers > brokers && own_controllers.is_none() {
        controllers = brokers;
        let note = "each of its controllers needs a broker, so `brokers` limits their number.";
        properties::note(section, note, diagnostics);
    }

    let lacks_brokers = controllers > brokers;
    let has_own_racks = section.has("controller-racks");
    if is_combined && own_combined.is_none() && (lacks_brokers || has_own_racks) {
        is_combined = false;
        let key = if has_own_racks { "controller-racks" } else { "controllers" };
        let note = format!(
            "your controllers run on the brokers. Here they have machines of their own, because \
             of `{key}`."
        );
        properties::note(section, &note, diagnostics);
    }
    if let Some(own) = own_combined.filter(|_| is_combined && lacks_brokers) {
        diagnostics
            .add(&own.span, "each combined controller needs a broker")
            .help("raise `brokers`, or lower `controllers`");
    }
    if is_combined && has_own_racks {
        diagnostics.add(
            &section.span_of("controller-racks"),
            "a combined controller is in the rack of its broker",
        );
    }
    Nodes { brokers, controllers, observers, is_combined }
}

/// Returns the number of voters in a `server.properties`, and notes what it has to assume.
fn voters(
    section: &Section<'_>,
    entries: &[Property],
    diagnostics: &mut Diagnostics,
) -> Option<u32> {
    let mut note = |text: &str| properties::note(section, text, diagnostics);
    let items = |key| {
        let list = value_of(entries, key).unwrap_or_default().split(',').map(str::trim);
        list.filter(|item| !item.is_empty()).sorted().dedup().collect_vec()
    };

    // A placeholder for a whole item may stand for any number of them.
    let voters = items(VOTERS);
    if !voters.is_empty() && voters.iter().all(|voter| voter.contains('@')) {
        return Some(voters.len() as u32);
    }

    // Unlike the voters, this list need not be complete (KIP-853).
    let servers = items(QUORUM_SERVERS);
    if !servers.is_empty() && servers.iter().all(|server| server.contains(':')) {
        let count = servers.len();
        note(&format!("`controllers = {count}` is assumed, as in `{QUORUM_SERVERS}`."));
        return Some(count as u32);
    }

    if !voters.is_empty() || !servers.is_empty() || value_of(entries, ROLES).is_some() {
        note("it does not list the voters, so `controllers = 1` is assumed.");
    }
    None
}

fn value_of<'a>(entries: &'a [Property], key: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str())
}
