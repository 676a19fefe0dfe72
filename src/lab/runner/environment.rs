//! Derives the parameters of a simulated world from a variant: its links, its clocks and its frame
//! reader.

use faultline_scenario::topology::{links, machines, names};
use faultline_scenario::{Action, ProcessAction, Target, Variant};
use faultline_trace::outcome::FINAL_READER;
use faultline_world::sim::{LinkModel, SimConfig};

use super::nemesis::{FRAME_READER, needs_frame_reader};

/// The configuration of a variant's world before any fault.
pub fn sim_config(variant: &Variant) -> SimConfig {
    let changes_address =
        |action: &Action| *action == Action::Process(ProcessAction::ChangeAddress);
    let mut links = links(variant);
    // The final read is our instrument, and must not time out on a narrow network.
    for broker in names(&Target::Brokers, variant)
        .into_iter()
        .filter(|_| variant.cluster.link.bandwidth.is_some())
    {
        links.insert(
            (broker, FINAL_READER.to_owned()),
            LinkModel { bandwidth: None, ..variant.cluster.link },
        );
    }
    let mut models = machines(variant);
    if let Some(mirror) = &variant.mirror {
        models.extend(
            machines(&mirror.site(variant))
                .into_iter()
                .map(|(name, model)| (mirror.host(&name), model)),
        );
    }
    SimConfig {
        has_addresses: variant.faults.iter().any(|fault| changes_address(&fault.action)),
        link: variant.cluster.link,
        links,
        machines: models,
        frame_reader: needs_frame_reader(variant).then_some(FRAME_READER),
    }
}
