"""Measures the run of a real client, by the definitions of the metrics in docs/reference/scenario-reference.md."""

from collections import Counter, defaultdict
from itertools import pairwise
from typing import NamedTuple

from . import outage, scenario
from .outage import Event, Step
from .result import NoResult, Result
from .situation import Situation


class Line(NamedTuple):
    """A line that a driver has printed."""

    at_s: float
    verb: str
    value: str
    rest: str


class Copy(NamedTuple):
    """The place of a record in the log."""

    partition: int
    offset: int


def result(situation: Situation, run: dict, lines: list[Line]) -> Result:
    for line in lines:
        if line.verb == "lacks":
            raise NoResult(f"the driver lacks {line.value}")
    if len(run["faults"]) < (3 if situation.is_group else 1):
        raise NoResult("the real client: a fault did not happen")

    # A comparison needs a client that worked before the incident.
    if not any(line.verb in ("acked", "processed") and line.at_s < scenario.INCIDENT_FROM_S for line in lines):
        raise NoResult("the real client did nothing before the incident")
    return of_group(situation, run, lines) if situation.is_group else of_producer(situation, run, lines)


def wished_at_s(situation: Situation, value: int) -> float:
    return scenario.load_start_s(situation) + value / scenario.RATE


def first_times(lines: list[Line], verb: str) -> dict[int, float]:
    return {int(line.value): line.at_s for line in reversed(lines) if line.verb == verb}


def of_group(situation: Situation, run: dict, lines: list[Line]) -> Result:
    """Only the commits tell a skipped record from an unprocessed one, so that count is from the report."""
    processed_at = first_times(lines, "processed")
    metrics = run["topics"]["orders"]["metrics"]
    if metrics["processed"] != len(processed_at):
        raise NoResult("the real client: the report and the lines differ in what was processed")

    times = Counter(line.value for line in lines if line.verb == "processed")
    counts = Counter(
        skipped=metrics["skipped"],
        reprocessed=sum(count > 1 for count in times.values()),
        unprocessed=metrics["distinct"] - len(processed_at) - metrics["skipped"],
    )
    harms = dict(+counts)
    if "unprocessed" in harms:
        return Result(harms, None)
    return Result(harms, round(1000 * max(at - wished_at_s(situation, value) for value, at in processed_at.items())))


def of_producer(situation: Situation, run: dict, lines: list[Line]) -> Result:
    copies: dict[int, list[Copy]] = defaultdict(list)
    for line in lines:
        if line.verb == "stored":
            copies[int(line.value)].append(Copy(*map(int, line.rest.split())))
    if len(copies) != run["topics"]["orders"]["metrics"]["distinct"]:
        raise NoResult("the real client: the reader did not get the whole log")

    acked_at = first_times(lines, "acked")
    sent = range(scenario.records(situation))
    has_acks = situation.client != "kafka-go" or "acks" in situation.settings
    counts = Counter(
        lost=len(acked_at.keys() - copies.keys()),
        duplicated=sum(len(places) > 1 for places in copies.values()),
        reordered=reordered(copies) if has_acks else 0,
        # The metric leaves out a send that ended with an error, but whose record is in the log.
        failed=sum(value not in acked_at and value not in copies for value in sent),
    )
    harms = dict(+counts)
    if not has_acks:
        return Result(harms, None)

    # A send without a result still waits when the run ends.
    ended_at = dict.fromkeys(sent, lines[-1].at_s) | first_times(lines, "failed") | acked_at
    events = []
    for value, partition in partitions(sent, copies).items():
        wished_at = wished_at_s(situation, value)
        events.append(Event(wished_at, Step.WISH, partition, wished_at))
        events.append(Event(ended_at[value], Step.ACK if value in acked_at else Step.FAILURE, partition, wished_at))
    return Result(harms, round(1000 * outage.longest_s(events)))


def reordered(copies: dict[int, list[Copy]]) -> int:
    """How often a record is in front of the one that was sent before it. As in the metric, its last copy counts."""
    offsets = defaultdict(list)
    for value in sorted(copies):
        partition, offset = copies[value][-1]
        offsets[partition].append(offset)
    return sum(later < earlier for own in offsets.values() for earlier, later in pairwise(own))


def partitions(sent: range, copies: dict[int, list[Copy]]) -> dict[int, int]:
    """The partition of each record. One that is not in the log belongs where the last one with its key went."""
    of_key = {value % scenario.KEYS: copies[value][0].partition for value in sorted(copies, reverse=True)}
    of_value = {}
    for value in sent:
        if value in copies:
            of_key[value % scenario.KEYS] = copies[value][0].partition
        of_value[value] = of_key[value % scenario.KEYS]
    return of_value
