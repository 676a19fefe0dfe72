//! Offsets to commit.

use faultline_protocol::TopicPartition;

use super::error::KafkaResult;

/// Only numbers are simulated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Offset {
    Offset(i64),
}

#[derive(Clone, Default, Debug)]
pub struct TopicPartitionList(pub(super) Vec<(TopicPartition, i64)>);

impl TopicPartitionList {
    pub fn new() -> TopicPartitionList {
        TopicPartitionList::default()
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn add_partition_offset(
        &mut self,
        topic: &str,
        partition: i32,
        offset: Offset,
    ) -> KafkaResult<()> {
        let Offset::Offset(offset) = offset;
        self.0.push((TopicPartition::new(&super::topic_name(topic), partition), offset));
        Ok(())
    }
}
