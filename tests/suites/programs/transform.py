"""Copies `orders` to `invoices` in transactions, with confluent-kafka.

It aborts its third transaction. The argument is `fixed`, or a bug: `commits-outside` or `does-not-seek`.
"""
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

kind, count = sys.argv[1], 0
brokers = {"bootstrap.servers": "localhost:9092"}
producer = Producer({**brokers, "transactional.id": "transform"})
producer.init_transactions()
settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "session.timeout.ms": 6000}
consumer = Consumer({**brokers, **settings, "group.id": "transform"})
consumer.subscribe(["orders"])
while True:
    orders = [order for order in consumer.consume(50, timeout=1) if not order.error()]
    if not orders:
        continue
    producer.begin_transaction()
    for order in orders:
        producer.produce("invoices", order.value())
        print("copied", order.value().decode())
        time.sleep(0.01)
    count += 1
    if kind == "commits-outside":
        producer.commit_transaction()
        if count % 10 == 0:
            consumer.commit(asynchronous=False)
    elif count == 3:
        producer.flush()
        producer.abort_transaction()
        if kind == "fixed":
            consumer.seek(TopicPartition("orders", 0, orders[0].offset()))
    else:
        positions = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
        producer.commit_transaction()
