"""The driver of all releases of kafka-python."""

import sys
from contextlib import closing

from brakes import BrakedConsumer, BrakedSelector
from common import GROUP, TOPIC, brokers, commits, keywords, process, record, report, role, say
from kafka import KafkaConsumer, KafkaProducer
from kafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from kafka.errors import KafkaError


def produce():
    producer = KafkaProducer(bootstrap_servers=brokers.split(","), selector=BrakedSelector, **keywords(KafkaProducer.DEFAULT_CONFIG))
    say("ready")
    for key, value in map(record, sys.stdin):
        try:
            future = producer.send(TOPIC, value, key)
            future.add_callback(lambda _, value=value: report(value, None))
            future.add_errback(lambda error, value=value: report(value, error))
        except KafkaError as error:
            report(value, error)
    producer.flush()


def consume():
    arguments = keywords(KafkaConsumer.DEFAULT_CONFIG, RoundRobinPartitionAssignor)
    consumer = BrakedConsumer(TOPIC, bootstrap_servers=brokers.split(","), group_id=GROUP, selector=BrakedSelector, **arguments)
    say("ready")
    with closing(consumer):
        for message in consumer:
            process(message.value)
            if commits:
                try:
                    consumer.commit()
                except KafkaError as error:
                    print(repr(error), file=sys.stderr)


def defaults():
    import python_defaults

    python_defaults.of_kafka_python(brokers)


{"produce": produce, "consume": consume, "defaults": defaults}[role]()
