"""Starts a client in Python for each line of the standard input: a role, and then the printed lines."""

import asyncio
import logging
import sys
from logging.handlers import BufferingHandler

library, brokers = sys.argv[1:]


def keywords(lines, **modules):
    return eval("dict(\n" + "\n".join(lines) + "\n)", modules)


def librdkafka(role, lines, group):
    from confluent_kafka import Consumer, Producer

    log = BufferingHandler(1000)
    logger = logging.Logger(group)
    logger.addHandler(log)
    config = {"bootstrap.servers": brokers, "logger": logger} | dict(line.split("=", 1) for line in lines)
    client = Producer(config) if role == "produce" else Consumer(config | {"group.id": group})
    client.list_topics("orders", timeout=30)

    # It only warns of a property that belongs to the other role.
    client.poll(0)
    warnings = [record.getMessage() for record in log.buffer if "will be ignored" in record.getMessage()]
    client.close()
    if warnings:
        raise ValueError(warnings)


def kafka_python(role, lines, group):
    import kafka

    arguments = keywords(lines, kafka=kafka)
    if role == "produce":
        kafka.KafkaProducer(bootstrap_servers=brokers, **arguments).close()
        return

    consumer = kafka.KafkaConsumer("orders", bootstrap_servers=brokers, group_id=group, **arguments)
    # Only a rebalance calls the assignor.
    while "partition_assignment_strategy" in arguments and not consumer.assignment():
        consumer.poll(100)
    consumer.close()


async def with_aiokafka(role, lines, group):
    import aiokafka

    arguments = keywords(lines, aiokafka=aiokafka)
    if role == "produce":
        client = aiokafka.AIOKafkaProducer(bootstrap_servers=brokers, **arguments)
    else:
        client = aiokafka.AIOKafkaConsumer("orders", bootstrap_servers=brokers, group_id=group, **arguments)
    async with client:
        pass


START = {"librdkafka": librdkafka, "aiokafka": lambda *case: asyncio.run(with_aiokafka(*case))}

for number, case in enumerate(sys.stdin):
    role, *lines = case.rstrip("\n").split("\t")
    try:
        START.get(library, kafka_python)(role, lines, f"{library}-{number}")
        print("started")
    except Exception as error:
        print("refused", repr(error))
