//! Two ways in which rskafka 0.6 fails when a leader does, and what its users can do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_sim::{Builder, Record, Test};
use rskafka::client::ClientBuilder;
use rskafka::client::partition::UnknownTopicHandling;
use tokio::time::timeout;

const ORDERS: usize = 200;
const FOREVER: Duration = Duration::from_secs(100_000);

/// Sends orders one after another. It connects again if a step takes longer than `limit`.
async fn shop(brokers: Vec<String>, limit: Duration) {
    let connect = async || {
        let client = ClientBuilder::new(brokers.clone()).build().await?;
        client.partition_client("orders", 0, UnknownTopicHandling::Retry).await
    };
    let mut next = 0;
    while next < ORDERS {
        let Ok(Ok(orders)) = timeout(limit, connect()).await else { continue };
        while next < ORDERS && matches!(timeout(limit, invoices::write(&orders, next.to_string())).await, Ok(Ok(())))
        {
            next += 1;
        }
    }
}

fn leader_fails(how: &str, limit: Duration, duplicates: &str) -> Test {
    let scenario = Builder::new("20s")
        .topic("orders", 1)
        .application("shop", "orders")
        .fault("50ms..150ms", how, "leader(orders-0)", "15s")
        .toml(&format!("[expect]\n'*' = {{ duplicate = '{duplicates}' }}"))
        .build();
    Test::new(scenario.unwrap()).program("shop", move |brokers| shop(brokers, limit))
}

fn every_order_arrives(topics: &BTreeMap<String, Vec<Record>>) -> Result<(), String> {
    let distinct: BTreeSet<_> = topics.get("orders").into_iter().flatten().map(|record| &record.value).collect();
    if distinct.len() == ORDERS { Ok(()) } else { Err(format!("the shop hangs after {} orders", distinct.len())) }
}

/// rskafka retries without idempotence. Give each record an id, and let consumers ignore an id that they know.
#[test]
#[should_panic(expected = "duplicate")]
fn a_crash_of_the_leader_duplicates_a_record() {
    leader_fails("crash", FOREVER, "== 0").run();
}

/// rskafka has no request timeout, and a machine without power does not close its connections.
#[test]
#[should_panic(expected = "the shop hangs")]
fn a_power_loss_of_the_leader_blocks_the_producer_forever() {
    leader_fails("power-loss", FOREVER, "<= 1").verify(every_order_arrives).run();
}

#[test]
fn a_timeout_around_each_call_ends_the_wait() {
    leader_fails("power-loss", Duration::from_secs(5), "<= 1").verify(every_order_arrives).run();
}
