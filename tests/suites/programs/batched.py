"""Passes its input on in batches, to topics or to an HTTP server. Its arguments choose one mistake.

usage: batched.py MISTAKE SECONDS   collects each batch for so long
       batched.py serve | count     runs the server, or prints how many records it has

With NOISE=pings it also asks the server about its health. With NOISE=status it also writes one status record.
"""
import contextlib
import os
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

URL = "http://api:8080"
STORED = set()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        STORED.update(self.rfile.read(int(self.headers["content-length"])).split())
        self.do_GET()

    def do_GET(self):
        body = b"%d" % len(STORED)
        self.send_response(200)
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)


def ping():
    while True:
        time.sleep(0.5)
        with contextlib.suppress(OSError):
            urlopen(URL, timeout=30).read()


def main(mistake, seconds):
    from confluent_kafka import Consumer, Producer

    producer = Producer({"bootstrap.servers": "kafka", "enable.idempotence": True})
    consumer = Consumer({"bootstrap.servers": "kafka", "group.id": "batched", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "session.timeout.ms": 10000})

    def delivered(error, record):
        if error and mistake == "hangs":
            time.sleep(1e6)
        elif error and mistake != f"ignores-{record.topic()}":
            os._exit(1)

    def send(topic, values):
        for value in values:
            producer.produce(topic, value, on_delivery=delivered)
        producer.flush()

    if os.environ.get("NOISE") == "pings":
        threading.Thread(target=ping, daemon=True).start()
    elif os.environ.get("NOISE") == "status":
        producer.produce("status", "started", "batched")
    consumer.subscribe(["orders"])
    while True:
        values = [record.value() for record in consumer.consume(2000, float(seconds)) if not record.error()]
        if not values:
            continue
        if mistake == "commits-first":
            consumer.commit(asynchronous=False)
            time.sleep(0.2)
            # The number of these records depends on timing.
            send("invoices", [b" ".join(values)])
            print("\n".join(f"done {value.decode()}" for value in values), flush=True)
            continue
        if mistake.endswith("calls"):
            try:
                urlopen(URL, b" ".join(values), timeout=30).read()
            except OSError:
                if mistake == "checks-calls":
                    raise
        else:
            send("invoices", values)
            send("audit", [value for value in values if int(value) % 5 == 0])
        consumer.commit(asynchronous=False)


if sys.argv[1] == "serve":
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()
elif sys.argv[1] == "count":
    print(urlopen(URL).read().decode())
else:
    main(*sys.argv[1:])
