"""Commits a record's own offset minus its argument, so it repeats work after any restart."""
import signal
import sys
import time

from confluent_kafka import TopicPartition
from orders import subscribe

stopped = []
signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))

consumer = subscribe()
while not stopped:
    record = consumer.poll(1)
    if record is None or record.error():
        continue

    time.sleep(0.01)
    with open("done", "a") as done:
        done.write("one\n")

    offset = max(record.offset() - int(sys.argv[1]), 0)
    position = TopicPartition("orders", record.partition(), offset)
    consumer.commit(offsets=[position], asynchronous=False)
consumer.close()
