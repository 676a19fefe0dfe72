"""Copies `sales` to one partition of `invoices`. Usage: one_partition.py PARTITION PROTOCOL"""
import sys

from confluent_kafka import Producer
from orders import subscribe

producer = Producer({"bootstrap.servers": "kafka"})
consumer = subscribe({"enable.auto.commit": True, "group.protocol": sys.argv[2]}, "sales")
while True:
    for record in consumer.consume(100, 1):
        producer.produce("invoices", record.value(), partition=int(sys.argv[1]))
    producer.flush()
