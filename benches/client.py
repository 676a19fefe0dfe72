"""Writes records to three brokers of the fixture `Cluster` with confluent-kafka, and reads them.

Usage: benches/client.py RECORDS

It prints both rates. `cargo xtask-release bench serve` runs it.
"""
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from faultline_sim import Cluster

TOPIC = "orders"
PARTITIONS = 6
VALUE = b"x" * 100
# A healthy cluster never makes a client wait this long.
TIMEOUT_S = 60


def write(addresses: str, records: int) -> float:
    """Returns the records a second that were acknowledged."""
    producer = Producer({
        "bootstrap.servers": addresses,
        "enable.idempotence": True,
        "queue.buffering.max.messages": records,
    })
    # The first record waits for the topic, its leaders and the producer's id.
    producer.produce(TOPIC, VALUE)
    assert producer.flush(TIMEOUT_S) == 0, "the first record was not acknowledged"

    start = time.monotonic()
    for nth in range(1, records):
        producer.produce(TOPIC, VALUE, partition=nth % PARTITIONS)
    assert producer.flush(TIMEOUT_S) == 0, "not all records were acknowledged"
    return records / (time.monotonic() - start)


def read(addresses: str, records: int) -> float:
    """Returns the records a second that were read."""
    consumer = Consumer({
        "bootstrap.servers": addresses,
        "group.id": "bench",
        # By default, librdkafka stops fetching for a second whenever its queue is full.
        "fetch.queue.backoff.ms": 10,
    })
    consumer.assign([TopicPartition(TOPIC, nth, OFFSET_BEGINNING) for nth in range(PARTITIONS)])

    start = time.monotonic()
    left = records
    while left:
        batch = consumer.consume(min(left, 10_000), TIMEOUT_S)
        assert batch, f"{left} records are missing"
        assert not any(record.error() for record in batch), "the consumer got an error"
        left -= len(batch)
    seconds = time.monotonic() - start

    consumer.close()
    return records / seconds


records = int(sys.argv[1])
with Cluster("--brokers", "3", "--config", f"num.partitions={PARTITIONS}") as kafka:
    writes = write(kafka.addresses, records)
    reads = read(kafka.addresses, records)
print(f"{writes:,.0f} records/s written, {reads:,.0f} read")
