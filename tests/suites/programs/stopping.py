"""Copies `in` to `out`. After a failed send, it does what its argument says."""
import sys
import time

from confluent_kafka import Consumer, Producer

reaction = sys.argv[1]
brokers = {"bootstrap.servers": "localhost:9092"}
settings = {"group.id": "copy", "auto.offset.reset": "earliest", "enable.auto.commit": False}
if reaction == "starts-at-latest":
    settings["auto.offset.reset"] = "latest"
if reaction == "reads-uncommitted":
    settings["isolation.level"] = "read_uncommitted"

source = Consumer(brokers | settings)
sink = Producer(brokers | {"enable.idempotence": True})
errors = []


def note(error, _):
    if error:
        errors.append(error)


def stop():
    source.close()
    if reaction == "ends":
        sys.exit(0)
    if reaction == "ends-later":
        time.sleep(200)
        sys.exit(0)
    while reaction == "sleeps":
        time.sleep(60)
    while reaction == "spins":
        pass
    sys.exit(1)


source.subscribe(["in"])
while True:
    if records := [record for record in source.consume(100, 1) if not record.error()]:
        for record in records:
            sink.produce("out", record.value(), on_delivery=note)
        sink.flush()
        if errors:
            stop()
        source.commit(asynchronous=False)
