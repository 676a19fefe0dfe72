"""The settings that a situation can have. They are those that a Fix can print, under Java's keys."""

from dataclasses import dataclass
from random import Random

type Settings = dict[str, int | bool | str]

OLD_PYTHON = {"kafka-python 2.2", "kafka-python 2.0"}
PYTHON = {"kafka-python", *OLD_PYTHON}
GO = {"sarama", "franz-go", "kafka-go"}
ALL = {"java", "librdkafka", "aiokafka", "kafkajs", *PYTHON, *GO}


@dataclass(frozen=True)
class Fix:
    settings: Settings
    # The libraries that have these settings, and another default.
    clients: set[str]
    # The keys beside which a library would refuse it.
    excludes: tuple[str, ...] = ()


OF_PRODUCERS = [
    Fix({"acks": "all"}, {*OLD_PYTHON, "aiokafka", "sarama", "kafka-go"}),
    Fix({"enable.idempotence": True}, {"librdkafka", "kafka-python 2.2", "aiokafka", "sarama", "kafkajs"}),
    Fix({"max.in.flight.requests.per.connection": 1}, {"java", "librdkafka", *PYTHON, "sarama", "kafkajs"}),
    Fix({"retries": 2147483647}, {"kafka-python 2.0", "kafka-go", "kafkajs"}),
    # For each partition, sarama allocates a slot for each retry (newPartitionProducer).
    Fix({"retries": 10000}, {"sarama"}),
    Fix({"delivery.timeout.ms": 600000}, {"java", "librdkafka", "kafka-python", "kafka-python 2.2"}),
    Fix({"max.block.ms": 600000}, {"java", *PYTHON}),
    Fix({"request.timeout.ms": 5000}, ALL),
    Fix({"request.timeout.ms": 60000}, ALL - {"librdkafka"}),
    Fix({"produce.timeout.ms": 20000}, {"sarama", "franz-go"}, excludes=("request.timeout.ms",)),
    Fix({"produce.timeout.ms": 50000}, {"librdkafka"}),
    Fix({"socket.connection.setup.timeout.ms": 2000}, {"java", "librdkafka", *GO}),
    Fix({"metadata.max.age.ms": 30000}, ALL - {"kafka-go"}),
    Fix({"connections.max.idle.ms": 120000}, {"java", "librdkafka", *PYTHON, "aiokafka"}),
    Fix({"metadata.recovery.rebootstrap.trigger.ms": 10000}, {"java", "librdkafka"}),
    Fix({"partitioner.class": "null"}, {"librdkafka", "sarama", "kafka-go"}),
]

SHORT_SESSIONS = {*OLD_PYTHON, "aiokafka", "sarama"}
CLASSIC_ONLY = ("session.timeout.ms", "partition.assignment.strategy")

OF_MEMBERS = [
    Fix({"commit": "after"}, ALL, excludes=("enable.auto.offset.store", "auto.commit.interval.ms")),
    Fix({"static": True}, {"java", "librdkafka", "kafka-python", "aiokafka", "sarama", "franz-go"}),
    Fix({"enable.auto.offset.store": False}, {"librdkafka"}),
    Fix({"auto.offset.reset": "earliest"}, ALL - {"franz-go", "kafka-go"}),
    Fix({"auto.commit.interval.ms": 1000}, {"java", "librdkafka", *PYTHON, "aiokafka", "franz-go"}),
    Fix({"request.timeout.ms": 10000}, {"java", "librdkafka", "kafka-python", "aiokafka", "sarama", "kafkajs"}),
    Fix({"request.timeout.ms": 5000}, {"franz-go"}),
    Fix({"request.timeout.ms": 15000}, OLD_PYTHON, excludes=("session.timeout.ms",)),
    Fix({"socket.connection.setup.timeout.ms": 2000}, {"java", "librdkafka", *GO}),
    Fix({"metadata.max.age.ms": 30000}, ALL - {"kafka-go"}),
    Fix({"watch.partitions": True}, {"kafka-go"}),
    Fix({"session.timeout.ms": 10000}, ALL - SHORT_SESSIONS),
    Fix({"session.timeout.ms": 6000, "heartbeat.interval.ms": 2000}, SHORT_SESSIONS),
    Fix({"session.timeout.ms": 120000}, ALL),
    Fix({"max.poll.interval.ms": 600000}, ALL),
    Fix({"fetch.max.wait.ms": 1000}, {"franz-go", "kafka-go", "kafkajs"}),
    Fix({"partition.assignment.strategy": "roundrobin"}, ALL - {"aiokafka", "kafkajs"}),
    Fix({"group.protocol": "consumer"}, {"java", "librdkafka", "franz-go"}, excludes=CLASSIC_ONLY),
]


def draw(random: Random, client: str, fixes: list[Fix]) -> Settings:
    """No fix, one or two, each with the same chance."""
    chosen: list[Fix] = []
    for _ in range(random.randrange(3)):
        fitting = [fix for fix in fixes if client in fix.clients and all(go_together(fix, other) for other in chosen)]
        chosen.append(random.choice(fitting))
    return {key: value for fix in chosen for key, value in fix.settings.items()}


def go_together(one: Fix, other: Fix) -> bool:
    return one.settings.keys().isdisjoint([*other.settings, *other.excludes]) and other.settings.keys().isdisjoint(one.excludes)
