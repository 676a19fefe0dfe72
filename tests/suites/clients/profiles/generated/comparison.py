"""Compares a real client with its profile in one situation."""

from dataclasses import dataclass, field

from clients import TOOLS

from . import profile_side, real_side
from .result import NoResult, Result, agrees, missed_harms, most_agree
from .situation import Situation

REAL_SEEDS = 3


@dataclass
class Comparison:
    situation: Situation
    real: list[Result] = field(default_factory=list)
    profile: list[Result] = field(default_factory=list)
    # Why one side has no result. Such a situation does not count as one that agrees.
    problem: str | None = None

    def agrees(self) -> bool:
        return not self.problem and most_agree(self.real, self.profile)

    def is_false_pass(self) -> bool:
        return not self.problem and len(self.real) == REAL_SEEDS and bool(missed_harms(self.real, self.profile))

    def word(self) -> str:
        if self.problem:
            return "NO RESULT"
        if self.is_false_pass():
            return "FALSE PASS"
        return "agrees" if self.agrees() else "DIFFERS"

    def __str__(self) -> str:
        real = " / ".join(map(str, self.real))
        parts = [f"{self.word():10} {self.situation.name:22} {self.situation}", f"real: {real}", f"profile: {summary(self.profile)}"]
        return " | ".join([*parts, self.problem] if self.problem else parts)


def compare(situation: Situation, reuse: bool) -> Comparison:
    folder = TOOLS / "inside" / situation.name
    folder.mkdir(parents=True, exist_ok=True)
    comparison = Comparison(situation)
    try:
        comparison.real.append(real_side.play(situation, folder, 1, reuse))
        comparison.profile = profile_side.play(situation, folder)
        if not agrees(comparison.real[0], comparison.profile):
            for seed in range(2, REAL_SEEDS + 1):
                comparison.real.append(real_side.play(situation, folder, seed, reuse))
    except NoResult as problem:
        comparison.problem = str(problem)
    return comparison


def summary(results: list[Result]) -> str:
    """One example of each combination of harms, and the range of the waits."""
    examples = {tuple(result.harms): str(Result(result.harms, None)) for result in reversed(results)}
    waits = [result.wait_ms / 1000 for result in results if result.wait_ms is not None]
    return " or ".join(examples.values()) + (f" {min(waits):.1f}..{max(waits):.1f}s" if waits else "")
