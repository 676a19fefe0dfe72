//! Whether a cluster that has just started is complete.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::metadata::MetadataImage;
use crate::protocol::{BrokerEpoch, BrokerId};

/// The unfenced brokers in the metadata of one broker.
type View = BTreeMap<BrokerId, BrokerEpoch>;

/// The view of each broker of the server. Clones share it.
#[derive(Clone)]
pub struct Readiness(watch::Sender<BTreeMap<BrokerId, View>>);

impl Readiness {
    pub fn of(brokers: impl Iterator<Item = BrokerId>) -> Readiness {
        Readiness(watch::Sender::new(brokers.map(|id| (id, View::new())).collect()))
    }

    /// The broker has acted on this image.
    pub fn note(&self, broker: BrokerId, image: &MetadataImage) {
        let view = image.brokers.values().filter(|other| !other.fenced).map(|other| (other.id, other.epoch)).collect();
        self.0.send_modify(|views| drop(views.insert(broker, view)));
    }

    /// Returns when every broker knows all brokers as unfenced.
    pub async fn complete(&self) {
        self.0.subscribe().wait_for(is_complete).await.expect("`self` is a sender");
    }
}

/// Epochs must match, because a view may still have a registration from before the server's start.
fn is_complete(views: &BTreeMap<BrokerId, View>) -> bool {
    views.iter().all(|(id, own)| own.contains_key(id) && views.values().all(|view| view.get(id) == own.get(id)))
}
