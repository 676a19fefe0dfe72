//! Transactions in a cluster: coordinators and leaders that die between the decision and its
//! markers.

use faultline_testkit::log::transactional;
use kafka_protocol::messages::end_txn_response::EndTxnResponse;
use kafka_protocol::messages::{EndTxnRequest, FindCoordinatorRequest, TransactionalId};

use super::*;

fn id() -> TransactionalId {
    TransactionalId(StrBytes::from_static_str("payments"))
}

fn config() -> BrokerConfig {
    let mut config = quick();
    config.transactions.topic_num_partitions = 1;
    config.transactions.timeout_interval = Duration::from_millis(500);
    config
}

impl Client {
    async fn transaction_coordinator(&mut self) -> i32 {
        let request =
            FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![id().0]);
        for _ in 0..400 {
            for broker in 1..=BROKERS {
                let Some(response) = self.call(broker, 4, &request).await else { continue };
                let found = &response.coordinators[0];
                // A broker may believe in one that has just died.
                if found.error_code == 0 && self.connect(found.node_id.0).await.is_some() {
                    return found.node_id.0;
                }
            }
            self.sleep(Duration::from_millis(50)).await;
        }
        panic!("there is no coordinator");
    }

    /// A producer id and epoch.
    async fn begin_producer(&mut self, timeout_ms: i32) -> (i64, i16) {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(id()))
            .with_transaction_timeout_ms(timeout_ms);
        for _ in 0..400 {
            let coordinator = self.transaction_coordinator().await;
            match self.call(coordinator, 4, &request).await {
                Some(response) if response.error_code == 0 => {
                    return (response.producer_id.0, response.producer_epoch);
                }
                Some(_) | None => self.sleep(Duration::from_millis(50)).await,
            }
        }
        panic!("the producer gets no id");
    }

    /// One record of a transaction; the partition joins it by that (KIP-890).
    async fn write(&mut self, (producer_id, epoch): (i64, i16), sequence: i32, number: i64) -> i16 {
        let mut request = produce_request(-1, number).with_transactional_id(Some(id()));
        let data = &mut request.topic_data[0].partition_data[0];
        data.records = Some(transactional(&batch_of(1, 20, number), producer_id, epoch, sequence));
        let leader = self.leader_other_than(-1).await;
        let response = self.call(leader, 12, &request).await.unwrap();
        response.responses[0].partition_responses[0].error_code
    }

    async fn end(&mut self, (producer_id, epoch): (i64, i16), commits: bool) -> EndTxnResponse {
        let request = EndTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(producer_id.into())
            .with_producer_epoch(epoch)
            .with_committed(commits);
        for _ in 0..400 {
            let coordinator = self.transaction_coordinator().await;
            let retriable = [
                ErrorCode::NotCoordinator,
                ErrorCode::CoordinatorLoadInProgress,
                ErrorCode::ConcurrentTransactions,
            ];
            match self.call(coordinator, 5, &request).await {
                Some(response)
                    if !retriable.iter().any(|error| error.code() == response.error_code) =>
                {
                    return response;
                }
                Some(_) | None => self.sleep(Duration::from_millis(50)).await,
            }
        }
        panic!("the transaction does not end");
    }

    /// Reads from the start with read_committed. Returns the last stable offset, the numbers and
    /// the count of aborted transactions. A leader that has just died yields nothing.
    async fn read_committed(&mut self) -> (i64, Vec<i64>, usize) {
        let (topic_id, partition) =
            self.partition_when(|p| p.error_code == 0 && p.leader_id.0 >= 0).await;
        let request = fetch_request(topic_id, 0).with_isolation_level(1);
        let Some(response) = self.call(partition.leader_id.0, 16, &request).await else {
            return (-1, Vec::new(), 0);
        };
        let data = &response.responses[0].partitions[0];
        let mut records = data.records.clone().unwrap_or_default();
        let sets = RecordBatchDecoder::decode_all(&mut records).unwrap();
        let data_records =
            sets.iter().flat_map(|set| &set.records).filter(|record| !record.control);
        let numbers = data_records.map(|record| record.timestamp).collect();
        (data.last_stable_offset, numbers, data.aborted_transactions.as_ref().map_or(0, Vec::len))
    }

    /// Waits until it sees this. A coordinator that has just been elected may write a marker a
    /// second time, so offsets say nothing.
    async fn reads_committed(&mut self, numbers: &[i64], aborted: usize) {
        let mut seen = (0, Vec::new(), 0);
        for _ in 0..400 {
            seen = self.read_committed().await;
            if (seen.1.as_slice(), seen.2) == (numbers, aborted) {
                return;
            }
            self.sleep(Duration::from_millis(50)).await;
        }
        panic!("instead of {numbers:?} and {aborted} aborted: {seen:?}");
    }
}

#[test]
fn a_transaction_is_committed_although_its_coordinator_and_its_leader_die() {
    with_cluster(21, config(), |mut client| async move {
        // Our timestamps are small numbers, and those of markers are the time: the log would roll
        // between them.
        client.create_topic(&[("min.insync.replicas", "2"), ("segment.ms", "9000000000000")]).await;
        let producer = client.begin_producer(60_000).await;
        assert_eq!(client.write(producer, 0, 1).await, 0);
        assert_eq!(client.write(producer, 1, 2).await, 0);
        assert_eq!(client.read_committed().await, (0, vec![], 0), "the transaction is open");
        let leader = client.leader_other_than(-1).await;
        client.order(Order::Kill(leader));
        let ended = client.end(producer, true).await;
        assert_eq!((ended.error_code, ended.producer_epoch), (0, producer.1 + 1));
        let coordinator = client.transaction_coordinator().await;
        client.order(Order::Start(leader));
        client.sleep(Duration::from_secs(5)).await;
        client.order(Order::Kill(coordinator));
        client.reads_committed(&[1, 2], 0).await;
        client.order(Order::Start(coordinator));
        // The next transaction has the epoch that came with the response.
        let producer = (ended.producer_id.0, ended.producer_epoch);
        let mut error = client.write(producer, 0, 3).await;
        while error != 0 {
            client.sleep(Duration::from_millis(100)).await;
            error = client.write(producer, 0, 3).await;
        }
        assert_eq!(client.end(producer, false).await.error_code, 0);
        // The consumer leaves out what was aborted.
        client.reads_committed(&[1, 2, 3], 1).await;
    });
}

#[test]
fn an_abandoned_transaction_holds_readers_back_until_its_timeout() {
    with_cluster(22, config(), |mut client| async move {
        client.create_topic(&[]).await;
        let producer = client.begin_producer(3_000).await;
        assert_eq!(client.write(producer, 0, 1).await, 0);
        client.produce_surely(-1, 2).await;
        client.sleep(Duration::from_millis(2_500)).await;
        assert_eq!(client.read_committed().await, (0, vec![], 0));
        client.reads_committed(&[1, 2], 1).await;
        let late = client.write(producer, 1, 3).await;
        assert_eq!(late, ErrorCode::InvalidProducerEpoch.code(), "its epoch is over");
    });
}
