"""A transactional producer of librdkafka. It prints how each transaction ended, and after how many seconds."""

import json
import os
import sys
import time

from confluent_kafka import KafkaException, Producer

producer = Producer({"bootstrap.servers": os.environ["BOOTSTRAP_SERVERS"], **json.loads(sys.argv[1])})
producer.init_transactions()

for transaction in range(20):
    began = time.monotonic()
    producer.begin_transaction()
    try:
        for record in range(10):
            producer.produce("orders", f"{transaction}-{record}")
            time.sleep(0.2)
        producer.commit_transaction()
        print("committed", time.monotonic() - began, flush=True)
    except KafkaException:
        print("aborted", time.monotonic() - began, flush=True)
        producer.abort_transaction()
