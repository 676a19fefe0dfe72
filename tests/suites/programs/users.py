"""With `write`, it sends users as Avro. Otherwise it appends their names to a file, with automatic commits."""
import sys
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

registry = SchemaRegistryClient({"url": "http://schemas.example.com:8081"})
context, settings = SerializationContext("users", MessageField.VALUE), {"bootstrap.servers": "kafka:29092"}
if "write" in sys.argv:
    encode = AvroSerializer(registry, '{"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}]}')
    producer = Producer(settings | {"enable.idempotence": True})
    for number in range(100):
        producer.produce("users", encode({"name": f"user {number}"}, context))
    sys.exit(producer.flush())
consumer, decode = Consumer(settings | {"group.id": "names", "auto.offset.reset": "earliest"}), AvroDeserializer(registry)
consumer.subscribe(["users"])
while True:
    if (record := consumer.poll(1)) and not record.error():
        time.sleep(0.1)
        with open("names.txt", "a") as names:
            print(decode(record.value(), context)["name"], file=names)
        print("stored", record.partition(), record.offset())
