"""The driver of librdkafka, through confluent-kafka."""

import sys
import threading
from contextlib import closing

from common import GROUP, TOPIC, brokers, commits, process, record, report, role, say
from common import settings as given
from confluent_kafka import Consumer, KafkaException, Producer

# Java's keys that librdkafka calls differently. It has a `request.timeout.ms` too, with another meaning.
OWN_NAMES = {
    "request.timeout.ms": "socket.timeout.ms",
    "produce.timeout.ms": "request.timeout.ms",
    "metadata.max.age.ms": "topic.metadata.refresh.interval.ms",
    "max.request.size": "message.max.bytes",
    "fetch.max.wait.ms": "fetch.wait.max.ms",
}
settings = {OWN_NAMES.get(key, key): value for key, value in given.items()}


def produce():
    if settings.pop("partitioner.class", None) == "null":
        settings["partitioner"] = "murmur2_random"
    if "buffer.memory" in settings:
        settings["queue.buffering.max.kbytes"] = int(settings.pop("buffer.memory")) // 1024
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


def defaults():
    import python_defaults

    python_defaults.of_librdkafka()


{"produce": produce, "consume": consume, "defaults": defaults}[role]()
