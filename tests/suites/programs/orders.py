"""The clients of the small programs in this folder."""
from confluent_kafka import Consumer, Producer


def subscribe(settings=None, topic="orders"):
    usual = {
        "bootstrap.servers": "kafka",
        "group.id": "g",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
    consumer = Consumer(usual | (settings or {}))
    consumer.subscribe([topic])
    return consumer


def idempotent_producer():
    return Producer({"bootstrap.servers": "kafka", "enable.idempotence": True})
