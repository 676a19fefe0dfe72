"""Appends all orders to `done`, and ends. Once the search has begun, it only sleeps.

A program that keeps running without faults would fail for that sleep.
"""
import os
import time

from orders import subscribe

if os.path.exists("reports/test/search.toml"):
    time.sleep(9999)

consumer = subscribe({"enable.auto.commit": True})
left = 1000
while left:
    records = consumer.consume(100, 1)
    with open("done", "ab") as done:
        done.writelines(record.value() + b"\n" for record in records)
    left -= len(records)
consumer.close()
