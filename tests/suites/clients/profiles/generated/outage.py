"""The metric `write-outage`, for the sends of a real client. The rules are those of src/check/timeline/writes.rs."""

from collections import defaultdict
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

FAILS_AGAIN_WITHIN_S = 10
OUTAGE_BEYOND_S = 1


class Step(IntEnum):
    WISH = 1
    ACK = 2
    FAILURE = 3


class Event(NamedTuple):
    at_s: float
    step: Step
    partition: int
    # The time of the wish for this record.
    wished_at_s: float


@dataclass
class Partition:
    waiting: int = 0
    # The start of the wait that is in progress.
    since_s: float | None = None
    # A failed send keeps its wait open, until any partition acknowledges a record.
    has_failed: bool = False
    is_in_doubt: bool = False
    # The start and the end of a wait that another partition has ended. The next send may continue it.
    suspended: tuple[float, float] | None = None


def longest_s(events: list[Event]) -> float:
    partitions: dict[int, Partition] = defaultdict(Partition)
    longest = 0.0
    for at_s, step, index, wished_at_s in sorted(events):
        own = partitions[index]
        if step == Step.WISH:
            own.waiting += 1
            if own.since_s is None:
                own.since_s = at_s
            continue

        own.waiting -= 1
        if step == Step.FAILURE:
            own.has_failed = own.is_in_doubt = True
        if step == Step.FAILURE or at_s - wished_at_s > OUTAGE_BEYOND_S:
            resume(own, wished_at_s)
        longest = max(longest, at_s - own.since_s)
        if step == Step.ACK:
            acknowledge(own, list(partitions.values()), at_s)
    return longest


def resume(own: Partition, wished_at_s: float) -> None:
    if own.suspended and wished_at_s - own.suspended[1] <= FAILS_AGAIN_WITHIN_S:
        own.since_s = own.suspended[0]
    own.suspended = None


def acknowledge(own: Partition, partitions: list[Partition], at_s: float) -> None:
    has_recovered = own.is_in_doubt
    own.has_failed = own.is_in_doubt = False
    own.since_s = at_s if own.waiting else None

    for partition in partitions:
        if partition.has_failed:
            partition.has_failed = False
            partition.suspended = (partition.since_s, at_s)
            if not partition.waiting:
                partition.since_s = None
        if has_recovered:
            partition.suspended = None
