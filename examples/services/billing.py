"""Bills orders, with confluent-kafka.

Its bug: it commits its position before it has billed the orders. With the argument `fixed` it commits afterwards.
"""
import os
import sys
import time

from confluent_kafka import Consumer, KafkaException

is_fixed = "fixed" in sys.argv
consumer = Consumer({
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092"),
    "group.id": "billing",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
    "session.timeout.ms": 6000,
})


def commit():
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("cannot commit:", error)


consumer.subscribe(["orders"])
while True:
    orders = [order for order in consumer.consume(50, timeout=1) if not order.error()]
    if orders and not is_fixed:
        commit()
    for order in orders:
        time.sleep(0.01)  # This is where an order is billed.
        print("billed", order.value().decode())
    if orders and is_fixed:
        commit()
