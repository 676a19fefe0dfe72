"""Takes 40 s for the first record of the topic in its argument, and then commits."""
import sys
import time

from confluent_kafka import Consumer, TopicPartition

consumer = Consumer({"bootstrap.servers": "kafka", "group.id": "g", "enable.auto.commit": False})
consumer.assign([TopicPartition(sys.argv[1], 0, 0)])

consumer.poll()
time.sleep(40)
print("finished")
consumer.commit(asynchronous=False)
