"""The result of one run, and the rule by which a real client and its profile agree."""

from dataclasses import dataclass

# These are metrics of a run. A group cannot do the harm of a producer, so each role has its own.
HARMS_OF_PRODUCERS = ("lost", "duplicated", "reordered", "failed")
HARMS_OF_GROUPS = ("skipped", "reprocessed", "unprocessed")

# A profile must not pass where the real client does one of these.
GRAVE = {"lost", "duplicated", "skipped", "reprocessed"}


@dataclass(frozen=True)
class Result:
    # The number of records for each kind of harm that happened.
    harms: dict[str, int]
    # There is none with acks=0, or if some records were never processed.
    wait_ms: int | None

    def __str__(self) -> str:
        harms = " ".join(f"{kind}:{count}" for kind, count in self.harms.items()) or "none"
        return harms if self.wait_ms is None else f"{harms} {self.wait_ms / 1000:.1f}s"


class NoResult(Exception):
    """A run was refused, or did not finish."""


def agrees(real: Result, profile: list[Result]) -> bool:
    """Some seed has the same kinds of harm, and the wait is within a fifth or 2 s of the range of all seeds."""
    if all(real.harms.keys() != seed.harms.keys() for seed in profile):
        return False

    waits = [seed.wait_ms for seed in profile if seed.wait_ms is not None]
    if real.wait_ms is None:
        return len(waits) < len(profile)
    if not waits:
        return False
    least, most = min(waits), max(waits)
    return least - max(2000, least / 5) <= real.wait_ms <= most + max(2000, most / 5)


def most_agree(real: list[Result], profile: list[Result]) -> bool:
    return 2 * sum(agrees(seed, profile) for seed in real) > len(real)


def missed_harms(real: list[Result], profile: list[Result]) -> set[str]:
    """The grave harms that each seed of the real client has, and no seed of the profile."""
    return GRAVE.intersection(*(seed.harms for seed in real)).difference(*(seed.harms for seed in profile))
