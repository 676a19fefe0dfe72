"""Runs each real client inside the simulation, and compares it with its profile on two questions.

Does it reorder the records that it retries? Does it stop consuming while its coordinator is down?
"""

import json
import re
import shlex
import shutil
import subprocess
import sys

import simulated
import tomllib
from clients import CLIENTS, FAULTLINE, HERE, TOOLS

# Each situation has the kind of damage that answers its question.
QUESTIONS = {"requests-fail-together": "reordered", "coordinator-away": "delayed"}


def ask(clients):
    """Returns whether each client agrees with its profile."""
    words = [compare(situation, client) for situation in QUESTIONS for client in clients]
    print(f"{words.count('agrees')} of {len(words)} answers to the two questions agree")
    return "DIFFERS" not in words


def compare(situation, client):
    folder = TOOLS / "questions" / situation / client.replace(" ", "-")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    text, kind = (HERE / f"situations/{situation}.toml").read_text(), QUESTIONS[situation]
    (folder / "profile.toml").write_text(text.replace('client = "java"', f'client = "{client}"'))
    (folder / "real.toml").write_text(with_driver(text, client))
    predicted = [damage[kind] for damage in simulated.run(folder / "profile.toml")]
    real = {"reordered": reordered, "delayed": delayed}[kind](*run(folder / "real.toml"))
    word = "agrees" if bool(real) in map(bool, predicted) else "DIFFERS"
    print(f"{word:9} {situation:23} {client:16} {kind}: real {real}, simulated {predicted}", flush=True)
    return word


def with_driver(situation, client):
    """The scenario in which the client's driver replaces the workload under test."""
    (tested,) = (table for table in situation.split("\n\n") if 'client = "java"' in table)
    (workload,) = tomllib.loads(tested)["workload"]
    settings = " ".join(f"{key}={value}" for key, value in workload.get("config", {}).items())
    driver = f"{shlex.join(map(str, CLIENTS[client]))} {workload['kind']} $BOOTSTRAP_SERVERS {settings}"
    if workload["kind"] == "produce":
        # The first record has 5 s for itself, because a new producer is slow.
        rest = f"for it in $(seq {workload['records'] - 1}); do echo $it; sleep {1 / workload['rate']}; done"
        script = f"(echo 0; sleep 5; {rest}) | {driver} acks={workload['acks']}"
    else:
        script = f"exec {driver} work.ms=0"
    keys = {"kind": "application", "program": "driver", "topic": "orders", "command": ["sh", "-c", script]}
    table = "\n".join(["[[workload]]", *(f"{key} = {json.dumps(value)}" for key, value in keys.items())])
    # A scenario does not know the group of a command. Broker 1 has the only partition of offsets.
    situation = situation.replace(tested, table).replace("coordinator(billing)", "broker(1)")
    return situation.replace("[cluster]\n", 'duration = "90s"\n\n[cluster]\n')


def run(scenario):
    """Returns the history of the run, and the seconds, verb and value of each line of the driver."""
    out = scenario.parent / "real"
    options = ["--allow-commands", "--no-experiments", "--keep", "history", "--log", "client=info", "--out", out]
    done = subprocess.run([FAULTLINE, "run", scenario, *options], capture_output=True, text=True)
    scenario.with_suffix(".log").write_text(done.stderr + done.stdout)
    if done.returncode:
        sys.exit(f"the run failed: see {scenario.with_suffix('.log')}")
    history = [json.loads(line) for line in (out / "history.jsonl").read_text().splitlines()[1:]]
    lines = re.findall(r"([\d.]+)s INFO +client +driver: printed: (\w+) (\d+)", done.stderr)
    return history, [(float(at), verb, int(value)) for at, verb, value in lines]


def reordered(history, lines):
    """The history numbers the records in the order in which they first left the client."""
    assert sum(verb in ("acked", "failed") for _, verb, _ in lines) == 60, "each record needs a result"
    polls = [step for event in history for step in simulated.steps(event, "poll")]
    log = [(key, value) for step in polls for key, records in step.get("records", {}).items() for _, value in records]
    assert log, "the final read is empty"
    return simulated.reordered(log)


def delayed(history, lines):
    sends = [(event, step) for event in history if event["type"] == "ok" for step in simulated.steps(event, "send")]
    acked_at = {step["value"]: event["time"] / 1e9 for event, step in sends}
    began_at = {value: at for at, verb, value in reversed(lines) if verb == "began"}
    assert acked_at and acked_at.keys() == began_at.keys(), "the consumer must get each record"
    assert began_at[min(began_at)] < 9, "the consumer must work before its coordinator fails"
    return simulated.delayed([], acked_at, began_at)
