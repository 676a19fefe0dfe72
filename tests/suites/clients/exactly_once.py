"""Three programs copy a topic in transactions while `kill -9` ends all brokers again and again.

    exactly_once.py FAULTLINE [SECONDS]

Each program reads with confluent-kafka as a member of one group, and commits its offsets in the transaction that
writes the copies. In the end, the copy must have every record of the original once.
"""

import collections
import multiprocessing
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BROKER = f"127.0.0.1:{os.environ.get('PORT', 19392)}"
CLIENT = {"bootstrap.servers": BROKER, "log_level": 0}
PARTITIONS = 3
RECORDS_PER_SECOND = 200
SEND_OFFSETS_TIMEOUT_S = 30


class Server:
    """`faultline serve` with three brokers."""

    def __init__(self, binary, directory):
        self.command = [binary, "serve", "--brokers", "3", "--listen", BROKER, "--data-dir", f"{directory}/kafka"]
        self.log = open(f"{directory}/serve.log", "w")
        self.kills = 0
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, stdout=self.log, stderr=self.log)

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.kills += 1


class Supervisor(threading.Thread):
    """Runs one copier, and starts it again when the alarm of `send_offsets` has ended it."""

    def __init__(self, context, *args):
        super().__init__(daemon=True)
        # A daemon process ends with the test.
        self.new_copier = lambda: context.Process(target=copy, args=args, daemon=True)
        self.hangs = 0

    def run(self):
        while True:
            copier = self.new_copier()
            copier.start()
            # `join` can return without an exit code when another thread starts a process at the same time.
            while copier.exitcode is None:
                time.sleep(0.1)
            if copier.exitcode != -signal.SIGALRM:
                return
            self.hangs += 1


def create_topics():
    admin = AdminClient(CLIENT)
    while len(admin.list_topics(timeout=60).brokers) < 3:
        time.sleep(0.1)
    topics = [NewTopic(topic, PARTITIONS, 3) for topic in ("original", "copy")]
    for future in admin.create_topics(topics, operation_timeout=60).values():
        future.result(90)


def write(stop, written):
    """Numbers from 0 on, each until it is acknowledged."""
    producer = Producer({
        **CLIENT, "enable.idempotence": True, "message.timeout.ms": 0, "linger.ms": 20,
    })
    while not stop.is_set():
        producer.produce("original", str(written.value).encode(), partition=written.value % PARTITIONS)
        written.value += 1
        producer.poll(1 / RECORDS_PER_SECOND)
    assert producer.flush(120) == 0, "records of the original are not acknowledged"


def copy(name, stop, failures):
    """A program that starts again whenever one of its calls fails."""
    while not stop.is_set():
        try:
            copy_until_failure(name, stop)
        except KafkaException:
            failures[name] = failures.get(name, 0) + 1
            time.sleep(0.2)


def copy_until_failure(name, stop):
    producer = Producer({**CLIENT, "transactional.id": name})
    # Ends the transaction of its predecessor.
    producer.init_transactions(60)
    consumer = Consumer({
        **CLIENT, "group.id": "copiers", "enable.auto.commit": False, "session.timeout.ms": 6000,
        "auto.offset.reset": "earliest", "isolation.level": "read_committed",
    })
    consumer.subscribe(["original"])
    try:
        while not stop.is_set():
            messages = [message for message in consumer.consume(100, 0.5) if message.error() is None]
            if not messages:
                continue
            producer.begin_transaction()
            for message in messages:
                producer.produce("copy", message.value(), partition=message.partition())
            next_offsets = {message.partition(): message.offset() + 1 for message in messages}
            offsets = [TopicPartition("original", partition, offset) for partition, offset in next_offsets.items()]
            send_offsets(producer, offsets, consumer.consumer_group_metadata())
            producer.commit_transaction(60)
    finally:
        consumer.close()


def send_offsets(producer, offsets, group):
    """Ends this process with SIGALRM if the call outlasts its own timeout.

    librdkafka decommissions all brokers when all are down, and any broker that a Metadata response omits. It keeps
    such a broker as the group's coordinator, and waits for it without sending a request
    (confluentinc/librdkafka#5511). The call also ignores its timeout (confluentinc/librdkafka#5456).
    """
    signal.alarm(SEND_OFFSETS_TIMEOUT_S + 5)
    try:
        producer.send_offsets_to_transaction(offsets, group, SEND_OFFSETS_TIMEOUT_S)
    finally:
        signal.alarm(0)


def read(topic):
    """How often each value is there, as a consumer with read_committed sees it."""
    consumer = Consumer({
        **CLIENT, "group.id": "unused", "enable.auto.commit": False,
        "isolation.level": "read_committed", "enable.partition.eof": True,
    })
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    values, ends = collections.Counter(), set()
    while len(ends) < PARTITIONS:
        for message in consumer.consume(1000, 1):
            if message.error() is None:
                values[int(message.value())] += 1
            else:
                ends.add(message.partition())
    consumer.close()
    return values


def main(binary, seconds):
    context = multiprocessing.get_context("spawn")
    with tempfile.TemporaryDirectory() as directory, context.Manager() as manager:
        server = Server(binary, directory)
        written, failures = context.Value("q", 0), manager.dict()
        all_written, all_copied = context.Event(), context.Event()
        writer = context.Process(target=write, args=(all_written, written))
        copiers = [Supervisor(context, f"copier-{i}", all_copied, failures) for i in range(3)]
        try:
            create_topics()
            for program in (writer, *copiers):
                program.start()
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                time.sleep(random.uniform(5, 15))
                server.kill()
                time.sleep(random.uniform(0, 2))
                server.start()
            all_written.set()
            writer.join(180)
            assert writer.exitcode == 0, "the original was not written to its end"
            patience = time.monotonic() + 300
            original = read("original")
            while (copied := read("copy")).total() < original.total() and time.monotonic() < patience:
                time.sleep(1)
            all_copied.set()
            for copier in copiers:
                copier.join(120)
            copied, restarts = read("copy"), sum(failures.values())
        finally:
            if writer.pid:
                writer.kill()
            server.kill()
    assert original.keys() == set(range(written.value)), "the original has gaps"
    missing, extra = original - copied, copied - original
    print(f"{server.kills - 1} kills, {original.total()} records, {copied.total()} copies")
    print(f"restarts of copiers: {restarts} after an error, {sum(copier.hangs for copier in copiers)} after a hang")
    assert not missing and not extra, f"missing: {sorted(missing)[:20]}, more than once: {sorted(extra)[:20]}"
    print("ok: every record was copied once")


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]) if len(sys.argv) > 2 else 60)
