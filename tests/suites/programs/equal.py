"""Sends 300 equal records. The argument is the value of acks."""
import sys
import time

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "localhost:9092", "acks": sys.argv[1], "linger.ms": 1})
for _ in range(300):
    producer.produce("orders", "the same")
    time.sleep(0.005)
producer.flush()
