"""The driver of aiokafka. Its handler awaits, so the client's tasks continue meanwhile."""

import asyncio
import inspect
import sys
import time

from aiokafka import AIOKafkaClient, AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.errors import KafkaError
from common import GROUP, TOPIC, begin, brokers, commits, keywords, record, report, role, say, work


def brake(update):
    """Without a leader, the client asks for metadata again as soon as it has the response. That is slow to simulate."""
    in_a_row, ended_at = 0, 0.0

    async def braked(*arguments):
        nonlocal in_a_row, ended_at
        in_a_row = in_a_row + 1 if time.monotonic() - ended_at < 0.01 else 0
        if in_a_row > 3:
            await asyncio.sleep(0.1)
        result = await update(*arguments)
        ended_at = time.monotonic()
        return result

    return braked


AIOKafkaClient._metadata_update = brake(AIOKafkaClient._metadata_update)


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
