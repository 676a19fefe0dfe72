"""Prints its orders. After a restart it waits for a file lock, which cannot be simulated."""
import contextlib
import fcntl
import os

from confluent_kafka import KafkaException
from orders import subscribe

if os.path.exists("started"):
    files = [open("started"), open("started")]
else:
    files = [open("started", "w")]
for file in files:
    fcntl.flock(file, fcntl.LOCK_EX)

consumer = subscribe()
while True:
    records = consumer.consume(100, 1)
    if not records:
        continue

    for record in records:
        print("done", record.value().decode(), flush=True)
    with contextlib.suppress(KafkaException):
        consumer.commit(asynchronous=False)
