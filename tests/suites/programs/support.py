"""Calls `faultline` for the tests. Each call begins with the exit code that it must have."""
import json
import os
import subprocess
from pathlib import Path

PROGRAMS = Path(__file__).resolve().parent
ROOT = PROGRAMS.parents[2]
SERVICES = ROOT / "examples/services"
FAULTLINE = os.path.abspath(os.environ.get("FAULTLINE", ROOT / "target/release/faultline"))

PASSES = 0
FAILS = 1
CANNOT_TELL = 2
UNFINISHED = 3

# The options for a program that sends its records to the server of batched.py.
WITH_HTTP_SERVER = [
    "--with", f"api=python {PROGRAMS}/batched.py serve",
    "--check", f"python {PROGRAMS}/batched.py count",
]


def faultline(code, *arguments, **process_options):
    command = [FAULTLINE, *map(str, arguments)]
    # `test` must work without the option, because its own command line names the program.
    if arguments[0] != "test":
        command.insert(1, "--allow-commands")
    done = subprocess.run(command, capture_output=True, text=True, check=False, **process_options)

    output = f"{done.stdout[-5000:]}{done.stderr}"
    assert done.returncode == code, f"exit code {done.returncode} from {command}\n{output}"
    return done


def python(program, *arguments):
    """The end of a command line of `faultline test`, for a program in this folder."""
    return ["--", "python", PROGRAMS / program, *arguments]


def unwrapped(text):
    return " ".join(text.split())


def runs_of(code, *arguments):
    """The runs of `faultline run`, which saves them in `report`."""
    done = faultline(code, "run", *arguments, "--format", "json", "--out", "report")
    return json.loads(done.stdout)["runs"]


def explanation_of_saved_run():
    return unwrapped(faultline(PASSES, "replay", "report").stdout)


def text_of(code, *arguments, cwd=None):
    """What `faultline test` prints."""
    out = Path("reports/test").absolute()
    return faultline(code, "test", "--out", out, *arguments, cwd=cwd).stdout


def rows_of(text):
    """The result of each incident, from the table with which that text begins."""
    lines = text.partition("\n\n")[0].splitlines()
    return dict(line.split(maxsplit=1) for line in lines[1:])


def report_of(code, *arguments, cwd=None):
    """The JSON of `faultline test`."""
    return json.loads(text_of(code, "--format", "json", *arguments, cwd=cwd))


def failed_incidents(code, *arguments, cwd=None):
    """Also checks that each failure repeats, and that it contradicts an expectation."""
    runs = report_of(code, *arguments, cwd=cwd)["runs"]
    for run in runs:
        assert not run.get("is_unrepeatable"), run["problems"]
        assert run["verdict"] == "as-expected" or run["claim"] == "refuted", run["problems"]

    return {run["scenario"] for run in runs if run["claim"] == "refuted"}


def input_file(values):
    """Writes the values to a file, and returns the option that names it."""
    file = Path("input.jsonl").absolute()
    file.write_text("".join(json.dumps(value) + "\n" for value in values))
    return ["--input", file]


def scenario_file(text):
    file = Path("own.toml")
    file.write_text(text)
    return file
