"""Sends orders to the server of batched.py. Its mistakes need a wait, and no second instance."""
import sys
import time
from urllib.request import urlopen

from orders import subscribe

mistake = sys.argv[1]
consumer = subscribe({"enable.auto.commit": True})
last_work = time.time()
while True:
    records = consumer.consume(2000, 0.2)
    if not records:
        continue

    now = time.time()
    if mistake == "drops-old":
        records = [record for record in records if now - record.timestamp()[1] / 1000 < 2]
    elif mistake == "cuts-batches":
        records = records[:200]
    elif mistake == "drops-after-idling" and now - last_work >= 15:
        records = []
    last_work = now

    if records:
        urlopen("http://api:8080", b" ".join(record.value() for record in records)).read()
