"""Plays a situation with the real client inside the simulation, and keeps what it printed."""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from clients import FAULTLINE

from . import measure, scenario
from .result import NoResult, Result
from .situation import Situation

# In real seconds. A client that polls busily is slow to simulate.
PATIENCE_S = 300


def play(situation: Situation, folder: Path, seed: int, reuse: bool) -> Result:
    path, text = folder / "real.toml", scenario.of_real(situation)
    if not path.exists() or path.read_text() != text:
        for stale in folder.glob("real-*"):
            stale.unlink()
        path.write_text(text)

    log, report = folder / f"real-{seed}.log", folder / f"real-{seed}.json"
    if not (reuse and report.exists()):
        report.write_text(simulate(path, seed, log))
    if not report.read_text():
        raise NoResult(f"the real client did not finish: see {log}")

    (run,) = json.loads(report.read_text())["runs"]
    lines = re.findall(r"([\d.]+)s INFO +client +[\w-]+: printed: (acked|failed|stored|processed|lacks) (\S+)(.*)", log.read_text())
    return measure.result(situation, run, [measure.Line(float(at), verb, value, rest) for at, verb, value, rest in lines])


def simulate(path: Path, seed: int, log: Path) -> str:
    """Returns the report as JSON, which is empty if the run did not finish."""
    out = path.parent / "report"
    options = ["--seed", str(seed), "--allow-commands", "--no-experiments", "--format", "json", "--out", out]
    command = [FAULTLINE, "run", path, *options, "--log", "client=info,faults=info"]
    with log.open("w") as errors, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, text=True, process_group=0) as run:
        try:
            report, _ = run.communicate(timeout=PATIENCE_S)
        except subprocess.TimeoutExpired:
            return ""
        finally:
            if run.poll() is None:
                os.killpg(run.pid, signal.SIGKILL)
    shutil.rmtree(out, ignore_errors=True)
    return report if run.returncode in (0, 1) else ""
