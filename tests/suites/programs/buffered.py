"""Collects payments in memory, writes them to SQLite every few seconds, and then commits. It has one mistake.

usage: buffered.py REBALANCE SECONDS MISTAKE
       buffered.py feed NUMBER      writes 20 transactions of ten payments, and aborts the one with this number
"""
import contextlib
import json
import signal
import sqlite3
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer
from gated import REBALANCES


def feed(aborted):
    producer = Producer({"bootstrap.servers": "kafka", "transactional.id": "feed"})
    producer.init_transactions()
    for number in range(20):
        producer.begin_transaction()
        for payment in range(10 * number, 10 * number + 10):
            producer.produce("payments", json.dumps({"id": payment}), partition=payment % 3)
        producer.flush()
        producer.abort_transaction() if number == int(aborted) else producer.commit_transaction()
        time.sleep(0.2)


def main(rebalance, seconds, mistake):
    db, pending, stopped = sqlite3.connect("buffered.db"), [], []
    db.execute("create table if not exists booked (id primary key)")
    level = "read_uncommitted" if mistake == "reads-uncommitted" else "read_committed"
    consumer = Consumer({"bootstrap.servers": "kafka", "group.id": "buffered", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "isolation.level": level} | REBALANCES[rebalance])

    def finish(moment):
        if not pending:
            return
        if mistake != f"drops-{moment}":
            with db:
                step = 2 if mistake == f"halves-{moment}" else 1
                db.executemany("insert or ignore into booked values (:id)", pending[::step])
        pending.clear()
        with contextlib.suppress(KafkaException):
            consumer.commit(asynchronous=False)

    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    consumer.subscribe(["payments"], on_revoke=lambda *_: finish("on-revoke"))
    due = time.time() + float(seconds)
    while not stopped:
        pending += [json.loads(record.value()) for record in consumer.consume(20, 0.5) if not record.error()]
        if time.time() >= due:
            finish("when-due")
        if not pending:
            due = time.time() + float(seconds)
    finish("on-sigterm")
    consumer.close()


if sys.argv[1] == "feed":
    feed(sys.argv[2])
else:
    main(*sys.argv[1:])
