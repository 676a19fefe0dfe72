"""Prints the input of a producer's driver: `feed.py RECORDS RATE KEYS`. A pipe holds it all, so a blocked driver does not delay it."""

import sys
import time

records, rate, keys = map(int, sys.argv[1:])
start = time.monotonic()
for value in range(records):
    time.sleep(max(0, start + value / rate - time.monotonic()))
    print(value, f"key-{value % keys}", flush=True)
