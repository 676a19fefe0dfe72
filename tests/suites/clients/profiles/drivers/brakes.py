"""Slows down the loops in which kafka-python polls busily, as a slow processor would.

It does that while a heartbeat is overdue or a connection is pending. Without brakes, a simulated minute of it costs real minutes.
"""

import selectors
import socket
import time

from kafka import KafkaConsumer

# The pause is below each back-off that matters, and far below the tolerance of a comparison.
PAUSE_S = 0.05


class Brake:
    """Pauses each round of a loop, once so many rounds in a row have done nothing and taken no time."""

    def __init__(self, free_rounds):
        self.free_rounds = free_rounds
        self.idle_rounds = 0
        self.ended_at = 0.0

    def end_round(self, did_work):
        is_idle = not did_work and time.monotonic() - self.ended_at < PAUSE_S / 5
        self.idle_rounds = self.idle_rounds + 1 if is_idle else 0
        if self.idle_rounds > self.free_rounds:
            time.sleep(PAUSE_S)
        self.ended_at = time.monotonic()


class BrakedSelector(selectors.DefaultSelector):
    def __init__(self):
        super().__init__()
        self.brake = Brake(free_rounds=30)

    def select(self, timeout=None):
        ready = super().select(timeout)
        # The client also wakes itself, through a pair of local sockets.
        self.brake.end_round(any(key.fileobj.family == socket.AF_INET for key, _ in ready))
        return ready


class BrakedConsumer(KafkaConsumer):
    brake = Brake(free_rounds=3)

    def _poll_once(self, *arguments, **keywords):
        records = super()._poll_once(*arguments, **keywords)
        self.brake.end_round(bool(records))
        return records
