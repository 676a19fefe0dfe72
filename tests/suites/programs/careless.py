"""A service that copies most orders to `invoices`, and never waits in its work. The argument names its mistake.

fixed           has none.
commits-first    commits before it works.
acks-1           takes the leader's word for a copy.
ignores-errors   does not look at the results of its sends.
gives-up         does not look either, and gives a send only 3 s.
commits-outside  writes in transactions, but commits its position outside them.
job              has no mistake. It ends when no order has come for 5 s.
job-from-latest  is such a job, which begins at the end of the topic if its group has no position.
batches          has no mistake. It writes one record for all orders of a poll.
"""
import os
import sys

from confluent_kafka import Consumer, Producer

mistake = sys.argv[1]


def on_delivery(error, _):
    if error and mistake not in ("ignores-errors", "gives-up"):
        os._exit(1)


brokers = {"bootstrap.servers": "localhost:9092"}
settings = {
    "acks-1": {"acks": 1},
    "gives-up": {"enable.idempotence": True, "message.timeout.ms": 3000},
    "commits-outside": {"transactional.id": "careless"},
}
producer = Producer({**brokers, **settings.get(mistake, {"enable.idempotence": True})})
reset = "latest" if mistake == "job-from-latest" else "earliest"
group = {"group.id": "careless", "auto.offset.reset": reset, "enable.auto.commit": False, "session.timeout.ms": 10000}
consumer = Consumer({**brokers, **group})
in_transactions = mistake == "commits-outside"
if in_transactions:
    producer.init_transactions()
consumer.subscribe(["orders"])
idle = 0
while not (mistake.startswith("job") and idle == 5):
    orders = [order.value().decode().strip() for order in consumer.consume(100, timeout=1) if not order.error()]
    idle = 0 if orders else idle + 1
    if not orders:
        continue
    if mistake == "commits-first":
        consumer.commit(asynchronous=False)
    if in_transactions:
        producer.begin_transaction()
    for invoice in [" ".join(orders)] if mistake == "batches" else [order for order in orders if int(order) % 10]:
        producer.produce("invoices", invoice, on_delivery=on_delivery)
    producer.commit_transaction() if in_transactions else producer.flush()
    for order in orders:
        print("copied", order)
    if mistake != "commits-first":
        consumer.commit(asynchronous=False)
consumer.close()
