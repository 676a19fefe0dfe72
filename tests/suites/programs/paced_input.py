"""Sends the first 100 payments, with so many seconds between them."""
import sys
import time
from pathlib import Path

from orders import idempotent_producer

producer = idempotent_producer()
lines = Path("payments.jsonl").read_text().splitlines(keepends=True)
for number, line in enumerate(lines[:100]):
    producer.produce("payments", line, partition=number % 3)
    producer.flush()
    time.sleep(float(sys.argv[1]))
