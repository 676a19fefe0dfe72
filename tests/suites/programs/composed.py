"""A service that is composed from options, such as `workers=pool retry=bounded`. `api` runs its companion instead."""
import concurrent.futures
import itertools
import os
import socket
import sys
import time

# The first value of each option is its default.
OPTIONS = {
    "sink": ["call", "send"],
    "workers": ["one", "pool"],
    # It commits a record when all records up to it are done, when that record is done, or before its work.
    "commit": ["in-order", "when-done", "before"],
    "reset": ["earliest", "latest"],
    # After two minutes of failures it continues to retry, exits, or skips the record.
    "retry": ["forever", "exit", "bounded"],
}


def mistakes(workers, commit, reset, retry, **_):
    """The reasons for which these options lose records."""
    found = {
        "overtakes": workers == "pool" and commit == "when-done",
        "commits-first": commit == "before",
        "begins-at-end": reset == "latest",
        "skips": retry == "bounded",
    }
    return [name for name, is_made in found.items() if is_made]


def combinations():
    return [dict(zip(OPTIONS, values, strict=True)) for values in itertools.product(*OPTIONS.values())]


def api():
    """It serves one connection at a time, so a connection that a fault leaves open would block it."""
    server, done = socket.create_server(("", 8080)), set()
    while True:
        with server.accept()[0] as peer:
            try:
                if (value := peer.recv(100).strip()).isdigit():
                    done.add(value)
                peer.sendall(b"%d\n" % len(done))
            except OSError:
                pass


def call(value):
    try:
        with socket.create_connection(("api", 8080), timeout=5) as peer:
            peer.sendall(value)
            return peer.recv(100)
    except OSError:
        return None


def serve(sink, workers, commit, reset, retry):
    from confluent_kafka import Consumer, Producer

    brokers = {"bootstrap.servers": "kafka:9092"}
    group = {"group.id": "g", "auto.offset.reset": reset, "enable.auto.commit": False, "session.timeout.ms": 6000}
    consumer, pool, pending = Consumer(brokers | group), concurrent.futures.ThreadPoolExecutor(4), []
    settings = brokers | {"enable.idempotence": True, "message.timeout.ms": 30000}
    producers = {topic: Producer(settings) for topic in ["usual", "rare"] if sink == "send"}

    def send(value):
        topic, errors = "rare" if int(value) % 25 == 17 else "usual", []
        producers[topic].produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        while not errors:
            producers[topic].poll(1)
        return not errors[0]

    def work(record):
        # The first retry is immediate, so that only a call that hangs lets other workers overtake it.
        start, waits = time.time(), itertools.chain([0], itertools.repeat(5))
        while not (send if sink == "send" else call)(record.value()):
            if retry != "forever" and time.time() > start + 120:
                return os._exit(1) if retry == "exit" else None
            time.sleep(next(waits))

    consumer.subscribe(["orders"])
    while True:
        if (record := consumer.poll(0.5)) and not record.error():
            if commit == "before":
                consumer.commit(record, asynchronous=False)
            pending.append((record, pool.submit(work, record)))
            concurrent.futures.wait([pending[-1][1]], None if workers == "one" else 0.02)
        select = itertools.takewhile if commit == "in-order" else filter
        for entry in list(select(lambda entry: entry[1].done(), pending)):
            entry[1].result()
            pending.remove(entry)
            if commit != "before":
                consumer.commit(entry[0], asynchronous=False)


if __name__ == "__main__":
    if sys.argv[1:] == ["api"]:
        api()
    elif sys.argv[1:] == ["count"]:
        print(int(call(b"count")))
    else:
        serve(**combinations()[0] | dict(word.split("=") for word in sys.argv[1:]))
