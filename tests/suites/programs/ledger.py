"""orders -> a database. Usage: ledger.py sqlite|pg MODE

idempotent  correct: a primary key absorbs repeats, the offset is committed after the database
plain       wrong:   no key, so a repeat is booked twice
early       wrong:   the offset is committed before the database
lazy        wrong:   like early, but it logs each row when it inserts it, before COMMIT
outbox      correct: the row and an outbox row in one transaction; a relay sends, then deletes
outbox-bad  wrong:   the relay deletes before the send is acknowledged
"""
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

kind, mode = sys.argv[1:3]
if kind == "pg":
    import psycopg
    db, mark = psycopg.connect("host=127.0.0.1 user=shop dbname=postgres"), "%s"
else:
    import sqlite3
    db, mark = sqlite3.connect("ledger.db"), "?"
key = "" if mode == "plain" else "primary key"
db.execute(f"create table if not exists ledger (id bigint {key})")
db.execute("create table if not exists outbox (id bigint primary key)")
db.commit()
consumer = Consumer({"bootstrap.servers": "localhost:9092", "group.id": "ledger", "auto.offset.reset": "earliest",
                     "enable.auto.commit": False, "session.timeout.ms": 6000})
producer = Producer({"bootstrap.servers": "localhost:9092", "enable.idempotence": True}) if "outbox" in mode else None


def commit():
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("no commit:", error)


def relay():
    rows, done = [row[0] for row in db.execute("select id from outbox order by id").fetchall()], []
    for id in rows:
        producer.produce("booked", str(id), on_delivery=lambda error, _, id=id: error or done.append(id))
    if mode == "outbox":
        producer.flush()
    for id in done if mode == "outbox" else rows:
        db.execute(f"delete from outbox where id = {mark}", (id,))
    db.commit()
    producer.poll(0)


consumer.subscribe(["orders"])
while True:
    ids = [int(m.value()) for m in consumer.consume(50, 1) if not m.error()]
    if ids and mode == "early":
        commit()
    for id in ids:
        new = db.execute(f"insert into ledger values ({mark}) on conflict do nothing", (id,)).rowcount
        if producer is not None and new:
            db.execute(f"insert into outbox values ({mark})", (id,))
        time.sleep(0.005)
        if mode == "lazy":
            print("stored", id)
    if ids and mode == "lazy":
        commit()
    db.commit()
    if mode != "lazy":
        for id in ids:
            print("stored", id)
    if ids and mode not in ("early", "lazy"):
        commit()
    if producer is not None:
        relay()
    if ids:
        print("TABLE rows, distinct:", *db.execute("select count(*), count(distinct id) from ledger").fetchone())
        db.commit()
