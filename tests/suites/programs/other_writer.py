"""A companion that writes one record to `invoices`."""
import socket
import time

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "kafka"})
producer.produce("invoices", "other")
producer.flush()

server = socket.create_server(("", 8080))
time.sleep(9999)
