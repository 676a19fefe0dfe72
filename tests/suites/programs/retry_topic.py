"""A service that sends a record to a retry topic if its call fails. With `checked`, it exits if that send fails."""
import sys
import time

from composed import call
from confluent_kafka import Consumer, Producer

brokers = {"bootstrap.servers": "kafka:9092"}
group = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False, "session.timeout.ms": 6000}
consumer, producer = Consumer(brokers | group), Producer(brokers)
consumer.subscribe(["orders", "retries"])
while True:
    if (record := consumer.poll(0.5)) and not record.error():
        if not call(record.value()):
            errors = []
            producer.produce("retries", record.value(), on_delivery=lambda error, _: errors.append(error))
            producer.flush()
            if errors[0] and sys.argv[1] == "checked":
                sys.exit(1)
            time.sleep(5)
        consumer.commit(record, asynchronous=False)
