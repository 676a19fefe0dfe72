//! The same service on the real rdkafka and tokio, against `faultline serve`.

#![cfg(not(madsim))]

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message};

#[tokio::test]
async fn an_order_gets_its_invoice() {
    let mut command = Command::new(std::env::var("FAULTLINE").unwrap_or("faultline".to_owned()));
    let mut server = command
        .args(["serve", "--temporary"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let brokers = BufReader::new(server.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let mut config = ClientConfig::new();
    let producer: FutureProducer = config.set("bootstrap.servers", &brokers).create().unwrap();
    // The first record of each topic creates it.
    for (topic, text) in [("orders", "7"), ("invoices", "start")] {
        producer
            .send(FutureRecord::to(topic).key("all").payload(text), Duration::ZERO)
            .await
            .unwrap();
    }
    let reader: StreamConsumer =
        config.set("group.id", "test").set("auto.offset.reset", "earliest").create().unwrap();
    reader.subscribe(&["invoices"]).unwrap();
    let service = tokio::spawn(invoices::run_fixed(vec![brokers]));
    for expected in ["start", "invoice for 7"] {
        let record =
            tokio::time::timeout(Duration::from_secs(60), reader.recv()).await.unwrap().unwrap();
        assert_eq!(record.payload_view(), Some(Ok(expected)));
    }
    // The consumers leave their groups while the broker still runs.
    service.abort();
    drop((service.await, reader));
    assert!(server.wait().unwrap().success());
}
