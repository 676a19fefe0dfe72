"""Sends 50 records whose timestamps are eight days old."""
import time

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "localhost:9092"})
for number in range(50):
    producer.produce("orders", str(number), timestamp=int((time.time() - 8 * 86400) * 1000))
    time.sleep(0.01)
producer.flush()
