"""Copies its inbox to `done`. After a restart, it waits for a lease of so many seconds."""
import sys
import time
from pathlib import Path

from orders import subscribe

inbox = Path("inbox")
due = time.time()
if inbox.exists():
    due += int(sys.argv[1])
lines = inbox.open("a", buffering=1)

consumer = subscribe()
while True:
    if records := consumer.consume(100, 1):
        lines.writelines(record.value().decode() + "\n" for record in records)
        consumer.commit(asynchronous=False)

    if time.time() >= due:
        Path("done").write_text(inbox.read_text())
