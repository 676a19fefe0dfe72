//! The settings of a server, and the broker configuration that follows from them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use faultline_config::features::{GROUP_VERSION, SHARE_VERSION, TRANSACTION_VERSION};
use faultline_config::reference::SEGMENT_BYTES_MIN;
use faultline_config::{BrokerConfig, MetadataVersion};
use faultline_world::HostPort;
use tempfile::TempDir;

use super::layout::Layout;

/// The cluster that a server runs. The default is one broker and one controller, without faults.
#[derive(Clone, Default, Debug)]
pub struct Options {
    /// The number of brokers, from 1 to 64.
    pub brokers: Option<u16>,
    /// The number of controllers, from 1 to 5.
    pub controllers: Option<u16>,
    /// Whether each controller runs in a broker (`process.roles=broker,controller`).
    pub combined: bool,
    /// The number of log directories of each broker, from 1 to 16.
    pub log_dirs: Option<u16>,
    /// The racks (`broker.rack`), which are assigned to the brokers round-robin.
    pub racks: Vec<String>,
    /// Kafka's broker properties, such as `("auto.create.topics.enable", "false")`.
    pub config: Vec<(String, String)>,
    /// A TOML file with `[[fault]]` entries. Their times count from the start of the server.
    pub faults: Option<PathBuf>,
    /// Whether clients must use TLS. The data directory then has `ca.pem` and `truststore.jks`.
    pub tls: bool,
    /// Users with their passwords. If there are any, clients must log in with SASL PLAIN or SCRAM.
    pub logins: Vec<(String, String)>,
}

/// The options of a server, with its addresses and its directory.
#[derive(Debug)]
pub struct Settings {
    pub options: Options,
    /// The address of the first broker. The others use the next ports, or any free ones if this
    /// port is 0.
    pub listen: HostPort,
    /// The address that the first broker gives to clients, if it is not `listen`. The others have
    /// the next ports, or those on which they listen if this port is 0.
    pub advertise: Option<HostPort>,
    /// The address of the first controller. `None` means free ports on 127.0.0.1.
    pub controller_listen: Option<HostPort>,
    pub data_dir: PathBuf,
    /// The port of the live page, or 0 for any free one. `None` means that there is no page.
    pub page: Option<u16>,
    /// A temporary server starts empty, and stops without a controlled shutdown. Dropping this
    /// deletes its `data_dir`.
    pub temporary: Option<TempDir>,
}

impl Options {
    pub(crate) fn validate(&self) -> anyhow::Result<()> {
        let Options { brokers, controllers, log_dirs, .. } = *self;
        let limits = [
            ("brokers", brokers, 64),
            ("controllers", controllers, 5),
            ("log directories", log_dirs, 16),
        ];
        for (what, count, max) in limits {
            ensure!(
                (1..=max).contains(&count.unwrap_or(1)),
                "the number of {what} must be from 1 to {max}"
            );
        }
        ensure!(self.racks.iter().all(|rack| !rack.trim().is_empty()), "a rack needs a name");

        for (key, value) in &self.config {
            BrokerConfig::default().set(key, value)?;
            // These become the `segment.bytes` of an internal topic, which the controller would
            // refuse to create.
            let is_of_topic =
                ["offsets.topic.segment.bytes", "transaction.state.log.segment.bytes"]
                    .contains(&&**key);
            let is_too_small =
                is_of_topic && value.parse().is_ok_and(|bytes: i64| bytes < SEGMENT_BYTES_MIN);
            ensure!(!is_too_small, "`{key}` must be at least {SEGMENT_BYTES_MIN}");
        }
        Ok(())
    }
}

impl Settings {
    /// Chooses free ports on 127.0.0.1, and creates a directory in the system's temporary one.
    pub fn temporary(options: Options) -> anyhow::Result<Settings> {
        let directory = TempDir::with_prefix("faultline-").context("no temporary directory")?;
        Ok(Settings {
            options,
            listen: HostPort::new("127.0.0.1", 0),
            advertise: None,
            controller_listen: None,
            data_dir: directory.path().to_owned(),
            page: None,
            temporary: Some(directory),
        })
    }
}

/// Kafka's defaults, adapted to a small cluster on one machine, and then the properties of the
/// options.
pub(crate) fn broker_config(options: &Options, layout: &Layout) -> BrokerConfig {
    let mut config = BrokerConfig {
        metadata_version: MetadataVersion::NEWEST,
        allows_small_segments: false,
        ..BrokerConfig::default()
    };

    if let Some(image) = &layout.image {
        // With other numbers, coordinators would look for groups and transactions in the wrong
        // partitions.
        let offsets = &mut config.groups.offsets_topic_num_partitions;
        let transactions = &mut config.transactions.topic_num_partitions;
        for (topic, partitions) in [
            (faultline_protocol::coordinators::OFFSETS_TOPIC, offsets),
            (faultline_protocol::coordinators::TRANSACTION_TOPIC, transactions),
            (
                faultline_protocol::coordinators::SHARE_STATE_TOPIC,
                &mut config.shares.topic_num_partitions,
            ),
        ] {
            *partitions =
                image.topic(topic).map_or(*partitions, |topic| topic.partitions.len() as i32);
        }
    }

    config.groups.offsets_topic_replication_factor =
        i16::try_from(layout.brokers.len()).unwrap_or(i16::MAX).min(3);
    config.default_replication_factor = config.groups.offsets_topic_replication_factor;
    config.transactions.topic_replication_factor = config.groups.offsets_topic_replication_factor;
    config.transactions.topic_min_isr = if layout.brokers.len() >= 3 { 2 } else { 1 };
    config.shares.topic_replication_factor = config.groups.offsets_topic_replication_factor;
    config.shares.topic_min_isr = if layout.brokers.len() >= 3 { 2 } else { 1 };
    config.groups.initial_rebalance_delay = Duration::ZERO;

    for (key, value) in &options.config {
        config.set(key, value).expect("the options were validated");
    }

    if let Some(image) = &layout.image {
        // A formatted cluster has its features in the metadata. Those that are not there have
        // level 0.
        let level = |feature| image.features.get(feature).copied().unwrap_or(0);
        config.group_version = level(GROUP_VERSION);
        config.transactions.transaction_version = level(TRANSACTION_VERSION);
        config.share_version = level(SHARE_VERSION);
        config.kraft_version = layout.is_dynamic().into();
    }
    config
}

#[cfg(test)]
mod tests {
    use faultline_server::metadata::MetadataImage;

    use super::*;

    /// `kafka-storage format --release-version 3.9` writes no record for them.
    #[test]
    fn features_that_a_directory_lacks_have_level_0() {
        let settings = Settings::temporary(Options::default()).unwrap();
        let image = MetadataImage::default();
        let levels = |layout: &Layout| {
            let config = broker_config(&settings.options, layout);
            [GROUP_VERSION, TRANSACTION_VERSION].map(|feature| image.level_of(feature, &config))
        };
        let new = Layout::of(&settings).unwrap();
        assert_eq!(levels(&new), [1, 2]);
        assert_eq!(levels(&Layout { image: Some(MetadataImage::default()), ..new }), [0, 0]);
    }
}
