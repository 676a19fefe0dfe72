"""Writes to `usual` and `rare`. It waits only 5 s for a send to the topic in its argument."""
import sys

from orders import idempotent_producer, subscribe

producer = idempotent_producer()
consumer = subscribe()
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue

    topic = "rare" if record.offset() % 10 == 5 else "usual"
    producer.produce(topic, f"{record.partition()} {record.offset()}")
    producer.flush(5 if topic == sys.argv[1] else -1)
    consumer.commit(record, asynchronous=False)
