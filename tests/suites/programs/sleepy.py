"""Appends orders to `done`. Once the search has begun, it only sleeps."""
import os
import time

from orders import subscribe

if os.path.exists("reports/test/search.toml"):
    time.sleep(9999)

consumer = subscribe({"enable.auto.commit": True})
while True:
    with open("done", "ab") as done:
        done.writelines(record.value() + b"\n" for record in consumer.consume(100, 1))
