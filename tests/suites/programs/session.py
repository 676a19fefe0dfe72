"""Prints each order, with kafka-python, which uses fetch sessions."""
from kafka import KafkaConsumer

for order in KafkaConsumer("orders", bootstrap_servers="localhost:9092", group_id="readers", auto_offset_reset="earliest"):
    print("read", order.offset)
