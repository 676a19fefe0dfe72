"""Adds payments to a total in PostgreSQL. Its arguments choose a way to rebalance, and one mistake.

usage: gated.py REBALANCE MISTAKE

The variable BATCH sets the size of a batch.
The tests combine both, so that a mistake cannot hide behind the timing of one assignor.
"""
import json
import os
import signal
import sys
import time

REBALANCES = {
    "eager": {"session.timeout.ms": 10000},
    "cooperative": {"partition.assignment.strategy": "cooperative-sticky"},
    "kip-848": {"group.protocol": "consumer"},
}
# Each mistake, the incident that is made for it, and the failure mode that explains it.
MISTAKES = {
    "updates-without-a-lock": ("two-instances", "concurrent-instances"),
    "does-not-fence": ("instance-stalls", "old-owner-not-fenced"),
    "checks-then-writes": ("instance-stalls-after-a-call", "old-owner-not-fenced"),
    "reads-uncommitted": ("aborted-input", "aborted-records-read"),
    "ignores-errors": ("companion-returns-errors", "committed-after-failed-call"),
    "commits-on-sigterm": ("program-is-redeployed", "harmful-shutdown"),
    "has-no-ids": ("crash-before-a-commit", "delivered-again"),
}


def main(rebalance, mistake):
    import psycopg
    from confluent_kafka import Consumer

    db = psycopg.connect("host=db user=shop dbname=postgres", autocommit=True)
    with db.transaction():
        db.execute("select pg_advisory_xact_lock(1); create table if not exists total as select 0::bigint as cents;"
                   "create table if not exists booked (id int primary key)")
    level = "read_uncommitted" if mistake == "reads-uncommitted" else "read_committed"
    consumer = Consumer({"bootstrap.servers": "kafka:9092", "group.id": "gated", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "isolation.level": level} | REBALANCES[rebalance])

    def book(payment):
        if mistake == "checks-then-writes" and db.execute("select from booked where id = %(id)s", payment).rowcount:
            return
        with db.transaction():
            is_new = db.execute("insert into booked values (%(id)s) on conflict do nothing", payment).rowcount
            if mistake == "updates-without-a-lock" and is_new:
                (cents,) = db.execute("select cents from total").fetchone()
                time.sleep(0.01)
                db.execute("update total set cents = %s", [cents + payment["cents"]])
            elif is_new or mistake in ("has-no-ids", "does-not-fence", "checks-then-writes"):
                db.execute("update total set cents = cents + %(cents)s", payment)

    stopped = []
    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    consumer.subscribe(["payments"])
    while not stopped:
        records = [record for record in consumer.consume(int(os.environ.get("BATCH", 20)), 0.5) if not record.error()]
        payments = [json.loads(record.value()) for record in records]
        if mistake == "does-not-fence" and payments:
            # This absorbs a repeat, unless another instance books the payment after the query.
            booked = {row[0] for row in db.execute("select id from booked")}
            payments = [payment for payment in payments if payment["id"] not in booked]
        for payment in payments:
            time.sleep(0.02)
            if stopped and mistake == "commits-on-sigterm":
                break
            try:
                book(payment)
            except psycopg.DatabaseError:
                if mistake != "ignores-errors" or db.broken:
                    raise
        if records:
            consumer.commit(asynchronous=False)
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
