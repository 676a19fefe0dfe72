"""Saves real results for `cargo test`. ../README.md describes the format."""

import json

from clients import ROOT

from . import scenario
from .comparison import Comparison

FOLDER = ROOT / "tests/fixtures/clients/real"


def write(client: str, comparisons: list[Comparison]) -> None:
    entries = [entry(comparison) for comparison in comparisons if not comparison.problem]
    FOLDER.mkdir(parents=True, exist_ok=True)
    (FOLDER / f"{client.replace(' ', '-')}.json").write_text(json.dumps(entries, indent=2) + "\n")


def entry(comparison: Comparison) -> dict[str, object]:
    situation = comparison.situation
    return {
        "name": situation.name,
        "role": "group" if situation.is_group else "producer",
        "scenario": scenario.of_profile(situation),
        "real": [{"harms": list(result.harms), "wait_ms": result.wait_ms} for result in comparison.real],
        "agrees": comparison.agrees(),
    }
