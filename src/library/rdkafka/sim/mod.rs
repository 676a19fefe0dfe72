//! The modules have rdkafka's names, and each item does what rdkafka documents, unless its comment
//! says otherwise.

pub mod config;
pub mod consumer;
pub mod error;
pub mod message;
pub mod producer;
pub mod topic_partition_list;

pub use config::ClientConfig;
pub use message::{Message, Timestamp};
pub use topic_partition_list::{Offset, TopicPartitionList};

pub mod types {
    pub use super::error::RDKafkaErrorCode;
}

pub mod util {
    use std::time::Duration;

    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Timeout {
        After(Duration),
        Never,
    }

    impl From<Duration> for Timeout {
        fn from(duration: Duration) -> Timeout {
            Timeout::After(duration)
        }
    }

    impl From<Option<Duration>> for Timeout {
        fn from(duration: Option<Duration>) -> Timeout {
            duration.map_or(Timeout::Never, Timeout::After)
        }
    }
}

fn topic_name(name: &str) -> kafka_protocol::messages::TopicName {
    kafka_protocol::protocol::StrBytes::from_string(name.to_owned()).into()
}
