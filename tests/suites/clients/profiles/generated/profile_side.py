"""Plays a situation with the profile, and takes the results from the metrics that a user sees."""

import json
import subprocess
from pathlib import Path

from clients import FAULTLINE

from . import scenario
from .result import HARMS_OF_GROUPS, HARMS_OF_PRODUCERS, NoResult, Result
from .situation import Situation

SEEDS = 5


def play(situation: Situation, folder: Path) -> list[Result]:
    path = folder / "profile.toml"
    path.write_text(scenario.of_profile(situation))
    options = ["--seeds", str(SEEDS), "--jobs", "1", "--no-experiments", "--format", "json", "--out", folder / "profile"]
    done = subprocess.run([FAULTLINE, "run", path, *options], capture_output=True, text=True)
    if done.returncode not in (0, 1):
        raise NoResult(f"the profile: {' '.join(done.stderr.split())[:160]}")

    runs = json.loads(done.stdout)["runs"]
    assert len(runs) == SEEDS, "the scenario has one variant"
    return [result(situation, run) for run in runs]


def result(situation: Situation, run: dict) -> Result:
    if len(run["faults"]) < (3 if situation.is_group else 1):
        raise NoResult("the profile: a fault did not happen")

    metrics = run["topics"]["orders"]["metrics"]
    harms = {kind: metrics[kind] for kind in (HARMS_OF_GROUPS if situation.is_group else HARMS_OF_PRODUCERS) if metrics[kind]}
    if "unprocessed" in harms:
        return Result(harms, None)
    return Result(harms, metrics["processing-delay" if situation.is_group else "write-outage"])
