"""Copies orders, and exits if a send takes 3 s. Its arguments are settings of its consumer."""
import os
import sys

from orders import idempotent_producer, subscribe

producer = idempotent_producer()
consumer = subscribe(dict(setting.split("=") for setting in sys.argv[1:]))
while True:
    records = consumer.consume(100, 1)
    if not records:
        continue

    for record in records:
        producer.produce("invoices", record.value())
    unsent = producer.flush(3)
    if unsent:
        os._exit(1)
    consumer.commit(asynchronous=False)
