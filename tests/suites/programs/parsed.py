"""Prints parsed orders, and copies them to two topics in shared requests. It ignores the errors of `unchecked`."""
import json

from kafka import KafkaConsumer, KafkaProducer

# With idempotence, the failed batch can also end the program, which then repeats that order.
producer = KafkaProducer(acks="all", linger_ms=5, enable_idempotence=False)
consumer = KafkaConsumer("orders", group_id="parsed", auto_offset_reset="earliest", enable_auto_commit=False)
for topic in ["checked", "unchecked"]:
    producer.partitions_for(topic)
for order in consumer:
    print({"order": json.loads(order.value)})
    producer.send("unchecked", order.value)
    for sent in [producer.send("checked", order.value, partition=index) for index in range(3)]:
        sent.get()
    consumer.commit()
