"""A service whose work has several steps.

store JOURNAL one|two   marks an order as seen and as done, in one transaction of SQLite or in two.
send TOPIC              writes to the topics all, some and few, and ignores the errors of this one.
call COUNT GAP          makes COUNT calls to Redis for an order. A crash after call number GAP loses the order.
"""
import os
import socket
import sqlite3
import sys

from confluent_kafka import Consumer, Producer


def store(order):
    is_new = database.execute("insert or ignore into seen values (?)", [order]).rowcount
    if sys.argv[3] == "two":
        database.commit()
    if is_new:
        database.execute("insert into done values (?)", [order])
    database.commit()


def on_delivery(error, record):
    if error and record.topic() != sys.argv[2]:
        os._exit(1)


def send(order):
    for topic, every in [("all", 1), ("some", 3), ("few", 50)]:
        if order % every == 0:
            producer.produce(topic, str(order), on_delivery=on_delivery)


def redis(command):
    cache.write(command + "\r\n")
    cache.flush()
    return cache.readline().strip()


def call(order):
    count, gap = map(int, sys.argv[2:])
    for number in range(1, count + 1):
        command = {gap: f"sadd seen {order}", gap + 1: f"sadd done {order}"}.get(number, "ping")
        if redis(command) == ":0":
            return


brokers = {"bootstrap.servers": "localhost:9092"}
work = {"store": store, "send": send, "call": call}[sys.argv[1]]
if work is call:
    cache = socket.create_connection(("cache", 6379)).makefile("rw")
if work is store:
    database = sqlite3.connect("steps.db")
    database.executescript(f"""pragma journal_mode = {sys.argv[2]};
        create table if not exists seen (id primary key); create table if not exists done (id)""")
producer = Producer({**brokers, "enable.idempotence": True})
consumer = Consumer({**brokers, "group.id": "steps", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    if orders := [int(order.value()) for order in consumer.consume(100, timeout=1) if not order.error()]:
        for order in orders:
            work(order)
        producer.flush()
        consumer.commit(asynchronous=False)
