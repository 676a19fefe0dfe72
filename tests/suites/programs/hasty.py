"""Copies `orders` to `invoices`. Its bug: it commits while the copies still wait in the producer's buffer."""
from confluent_kafka import Consumer, Producer

brokers = {"bootstrap.servers": "localhost:9092"}
producer = Producer({**brokers, "enable.idempotence": True, "linger.ms": 1000})
settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "session.timeout.ms": 6000}
consumer = Consumer({**brokers, **settings, "group.id": "hasty"})
consumer.subscribe(["orders"])
while True:
    orders = [order for order in consumer.consume(20, timeout=1) if not order.error()]
    for order in orders:
        producer.produce("invoices", order.value())
        print("copied", order.value().decode())
    if orders:
        consumer.commit(asynchronous=False)
