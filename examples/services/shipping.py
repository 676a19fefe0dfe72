"""Writes a shipment for each order, with kafka-python.

Its bug: it trusts the leader alone (acks=1). With the argument `fixed` it waits for all replicas.
"""
import sys

from kafka import KafkaConsumer, KafkaProducer

safety = {"acks": "all"} if "fixed" in sys.argv else {"acks": 1, "enable_idempotence": False}
producer = KafkaProducer(bootstrap_servers="localhost:9092", **safety)
consumer = KafkaConsumer(
    "orders",
    bootstrap_servers="localhost:9092",
    group_id="shipping",
    auto_offset_reset="earliest",
    enable_auto_commit=False,
)
while True:
    orders = [order for records in consumer.poll(timeout_ms=1000).values() for order in records]
    shipments = [producer.send("shipments", b"one parcel") for _ in orders]
    for order, shipment in zip(orders, shipments, strict=True):
        shipment.get()
        print(f"shipped {order.partition}/{order.offset}")
    if orders:
        consumer.commit_async()
