"""Real clients inside the simulation. The programs under test are beside this file.

    tests/suites/clients/install
    target/clients-venv/bin/python -m pytest tests/suites/programs [--all] [-n 2] [-k WORD]

`incidents` tests the verdicts of `faultline test`. `services` has the examples, the databases and
the other languages. The variable FAULTLINE names the program, or else it is the release build.
"""
import itertools
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support import ROOT


def pytest_addoption(parser):
    parser.addoption("--all", action="store_true", help="take all cases and seeds, for hours")


def pytest_collection_modifyitems(config, items):
    # A test that is asked for by its name runs in any case.
    if config.getoption("all") or any("::" in argument for argument in config.args):
        return

    left_out = []
    for _, group in itertools.groupby(items, lambda item: item.function):
        cases = list(group)
        kept = [case for case in cases if not case.get_closest_marker("exhaustive")]
        if cases[0].get_closest_marker("sampled"):
            kept = sample_of(kept)
        left_out += [case for case in cases if case not in kept]

    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]


def sample_of(cases):
    """Chooses few cases, in which each value of each parameter occurs."""
    def values_of(case):
        return {(name, repr(value)) for name, value in case.callspec.params.items()}

    sample = []
    missing = set().union(*map(values_of, cases))
    while missing:
        best = max(cases, key=lambda case: len(values_of(case) & missing))
        sample.append(best)
        missing -= values_of(best)
    return sample


@pytest.fixture(autouse=True)
def own_directory(monkeypatch):
    """Each test has an empty directory, and its `python` has the clients."""
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)

    # PostgreSQL may run as another user, who could not enter pytest's `tmp_path`.
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        monkeypatch.chdir(directory)
        yield


@pytest.fixture
def seeds(request):
    """The number of seeds that a correct program must pass."""
    return 50 if request.config.getoption("all") else 3


@pytest.fixture
def postgres(own_directory):
    """Fills the test's directory with the example, whose script `db` starts an empty database."""
    built = shutil.ignore_patterns("target")
    shutil.copytree(ROOT / "examples/postgres", ".", ignore=built, dirs_exist_ok=True)
    subprocess.run(["./db", "init"], check=True)
