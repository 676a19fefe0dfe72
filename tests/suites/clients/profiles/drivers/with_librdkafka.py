"""The driver of librdkafka, through confluent-kafka."""

import sys
import threading
from contextlib import closing

from common import GROUP, TOPIC, brokers, commits, process, record, report, role, say, settings
from confluent_kafka import Consumer, KafkaException, Producer


def produce():
    if settings.pop("partitioner.class", None) == "null":
        settings["partitioner"] = "murmur2_random"
    producer = Producer({"bootstrap.servers": brokers, **settings})

    def deliver():
        while True:
            producer.poll(1)

    threading.Thread(target=deliver, daemon=True).start()
    say("ready")
    for key, value in map(record, sys.stdin):
        producer.produce(TOPIC, value, key, on_delivery=lambda error, message: report(message.value(), error))
    producer.flush()


def consume():
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": GROUP, **settings})
    consumer.subscribe([TOPIC])
    say("ready")
    with closing(consumer):
        poll(consumer)


def poll(consumer):
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        try:
            if message.error():
                raise KafkaException(message.error())
            process(message.value())
            if commits:
                consumer.commit(message, asynchronous=False)
            elif settings.get("enable.auto.offset.store") == "false":
                consumer.store_offsets(message)
        except KafkaException as error:
            print(error, file=sys.stderr)


{"produce": produce, "consume": consume}[role]()
