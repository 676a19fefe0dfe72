"""The driver of aiokafka. Its handler awaits, so the client's tasks continue meanwhile."""

import asyncio
import inspect
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.errors import KafkaError
from common import GROUP, TOPIC, begin, brokers, commits, keywords, record, report, role, say, work


async def produce():
    arguments = keywords(inspect.signature(AIOKafkaProducer).parameters)
    async with AIOKafkaProducer(bootstrap_servers=brokers.split(","), **arguments) as producer:
        say("ready")
        while line := await asyncio.to_thread(sys.stdin.readline):
            key, value = record(line)
            try:
                future = await producer.send(TOPIC, value, key)
                future.add_done_callback(lambda future, value=value: report(value, future.exception()))
            except KafkaError as error:
                report(value, error)


async def consume():
    arguments = keywords(inspect.signature(AIOKafkaConsumer).parameters, RoundRobinPartitionAssignor)
    async with AIOKafkaConsumer(TOPIC, bootstrap_servers=brokers.split(","), group_id=GROUP, **arguments) as consumer:
        say("ready")
        async for message in consumer:
            begin(message.value)
            await asyncio.sleep(work)
            say("processed", message.value)
            if commits:
                try:
                    await consumer.commit()
                except KafkaError as error:
                    print(repr(error), file=sys.stderr)


async def defaults():
    import python_defaults

    python_defaults.of_aiokafka(brokers)


asyncio.run({"produce": produce, "consume": consume, "defaults": defaults}[role]())
