"""Transactions of confluent-kafka (librdkafka) against `faultline serve` (address in $BROKER)."""

import os
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BROKER = os.environ["BROKER"]
ADMIN = AdminClient({"bootstrap.servers": BROKER})
# So that the checks can be repeated against the same data.
RUN = f"{time.time_ns() // 1_000_000 % 100_000_000}"


def create(topic, partitions):
    for future in ADMIN.create_topics([NewTopic(topic, partitions, 1)]).values():
        future.result(30)


def transactional(name, **config):
    producer = Producer({"bootstrap.servers": BROKER, "transactional.id": f"{name}-{RUN}", **config})
    producer.init_transactions(30)
    return producer


def send(producer, topic, values, partitions=1):
    for value in values:
        producer.produce(topic, str(value).encode(), partition=value % partitions)
    assert producer.flush(30) == 0


def read(topic, isolation, partitions=1):
    """Every value up to the end that this isolation level sees."""
    consumer = Consumer({
        "bootstrap.servers": BROKER, "group.id": "unused", "enable.auto.commit": False,
        "isolation.level": isolation, "enable.partition.eof": True,
    })
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
    values, ends = [], 0
    while ends < partitions:
        message = consumer.poll(10)
        assert message is not None, "no end of the partition"
        if message.error() is None:
            values.append(int(message.value()))
        else:
            ends += 1
    consumer.close()
    return sorted(values)


def aborted_records_are_hidden():
    topic = f"transactions-{RUN}"
    create(topic, 3)
    producer = transactional("writer")
    for first, commits in [(0, True), (10, False), (20, True), (30, False)]:
        producer.begin_transaction()
        send(producer, topic, range(first, first + 10), 3)
        producer.commit_transaction(30) if commits else producer.abort_transaction(30)
    committed = [*range(0, 10), *range(20, 30)]
    assert read(topic, "read_committed", 3) == committed
    assert read(topic, "read_uncommitted", 3) == list(range(40))
    producer.begin_transaction()
    send(producer, topic, range(40, 50), 3)
    assert read(topic, "read_committed", 3) == committed, "an open transaction is not read"
    producer.commit_transaction(30)
    assert read(topic, "read_committed", 3) == committed + list(range(40, 50))
    print("ok: confluent-kafka's transactions are read as a whole or not at all")


def a_second_producer_fences_the_first():
    topic = f"fencing-{RUN}"
    create(topic, 1)
    first = transactional("fenced")
    first.begin_transaction()
    send(first, topic, [1])
    second = transactional("fenced")
    second.begin_transaction()
    send(second, topic, [2])
    second.commit_transaction(30)
    try:
        first.commit_transaction(30)
        raise AssertionError("the first producer is not fenced")
    except KafkaException as error:
        assert error.args[0].fatal(), error
    assert read(topic, "read_committed") == [2]
    print("ok: a producer with the same transactional.id fences confluent-kafka's first")


def consume_transform_produce():
    source, sink, group = f"source-{RUN}", f"sink-{RUN}", f"transform-{RUN}"
    create(source, 2)
    create(sink, 2)
    plain = Producer({"bootstrap.servers": BROKER})
    send(plain, source, range(100), 2)
    producer = transactional("transform")
    rounds = 0
    while True:
        # Every second transaction is aborted, and its consumer begins again where the last commit was.
        consumer = Consumer({
            "bootstrap.servers": BROKER, "group.id": group, "enable.auto.commit": False,
            "auto.offset.reset": "earliest", "isolation.level": "read_committed",
        })
        consumer.subscribe([source])
        messages = []
        deadline = time.monotonic() + 10
        while not messages and time.monotonic() < deadline:
            messages = [m for m in consumer.consume(20, 3) if m.error() is None]
        if not messages:
            consumer.close()
            break
        producer.begin_transaction()
        for message in messages:
            producer.produce(sink, message.value(), partition=message.partition())
        positions = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(
            [p for p in positions if p.offset >= 0], consumer.consumer_group_metadata(), 30)
        rounds += 1
        producer.abort_transaction(30) if rounds % 2 else producer.commit_transaction(30)
        consumer.close()
    assert rounds > 2
    values = read(sink, "read_committed", 2)
    assert values == list(range(100)), values
    print("ok: confluent-kafka's consume-transform-produce has every record once")


aborted_records_are_hidden()
a_second_producer_fences_the_first()
consume_transform_produce()
