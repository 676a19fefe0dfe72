"""Writes the two scenarios of a situation. They differ only in the workload under test."""

import json
import shlex
import sys

from clients import CLIENTS, DRIVERS

from .situation import MEMBER, Situation

type Table = dict[str, object]

# Records a second. With six keys, each library's hash uses both partitions.
RATE, KEYS = 2, 6
WORK_MS = 100

# A group forms before its load begins. Each seed draws the start of the incident, the same on both sides.
CLIENT_START_S, SUPPLY_START_S, INCIDENT_FROM_S, INCIDENT_UNTIL_S = 5, 20, 35, 40

# The load outlasts the incident by a default session and a rebalance.
AFTERMATH_S = 60

# The producer for a group recovers at once and never gives up, so that the waits are those of the group.
SUPPLIER = {
    "request.timeout.ms": 2000,
    "socket.connection.setup.timeout.ms": 1000,
    "socket.connection.setup.timeout.max.ms": 1000,
    "delivery.timeout.ms": 900000,
    "metadata.max.age.ms": 5000,
}

# These are keys of a workload, and the others belong in its `config`.
OF_WORKLOAD = ("acks", "commit", "static")


def of_profile(situation: Situation) -> str:
    tested: Table = {"topic": "orders", "client": situation.client, "start": f"{CLIENT_START_S}s"}
    tested |= {key: value for key, value in situation.settings.items() if key in OF_WORKLOAD}
    tested["config"] = {key: value for key, value in situation.settings.items() if key not in OF_WORKLOAD}
    if situation.is_group:
        tested = {"kind": "consume", "group": "billing", "clients": 2, "processing": f"{WORK_MS}ms", **tested}
    else:
        tested = {"kind": "produce", "rate": RATE, "records": records(situation), "keys": KEYS, **tested}
    return scenario(situation, [tested], "consumer-1")


def of_real(situation: Situation) -> str:
    if situation.is_group:
        workloads = [member(situation, f"member-{number}") for number in (1, 2)]
    else:
        feed = shlex.join([sys.executable, "-S", str(DRIVERS / "feed.py"), str(records(situation)), str(RATE), str(KEYS)])
        writer = command("writer", f"{feed} | {driver(situation.client, 'produce', situation.settings)}", CLIENT_START_S)
        workloads = [writer, command("reader", f"exec {driver('franz-go', 'read', {})}", load_end_s(situation))]
    return scenario(situation, workloads, "member-1")


def load_start_s(situation: Situation) -> int:
    return SUPPLY_START_S if situation.is_group else CLIENT_START_S


def load_end_s(situation: Situation) -> int:
    return INCIDENT_UNTIL_S + situation.incident.length_s + AFTERMATH_S


def duration_s(situation: Situation) -> int:
    """A command is stopped 90 s after the duration, but a profile when it has finished. So slow members need more time."""
    fault = situation.incident.fault
    waits_305_s = situation.client.startswith("kafka-python 2.") and fault["do"] == "power-loss"
    waits_600_s = situation.client == "sarama" and fault["do"] == "create-partitions"
    is_slow = situation.is_group and (waits_305_s or waits_600_s)
    return load_end_s(situation) + 1 + (300 if is_slow else 0)


def records(situation: Situation) -> int:
    return (load_end_s(situation) - load_start_s(situation)) * RATE


def member(situation: Situation, name: str) -> Table:
    settings = {"work.ms": WORK_MS, **situation.settings}
    if settings.pop("static", False):
        # Only machines with the same command count as one service.
        settings["group.instance.id"] = "$(uname -n)"
    script = f"exec {driver(situation.client, 'consume', settings)}"
    return {**command(name, script, CLIENT_START_S), "processed": "processed {value}"}


def driver(client: str, role: str, settings: Table) -> str:
    pairs = [f"{key}={json.dumps(value).strip('"')}" for key, value in settings.items()]
    return " ".join([shlex.join(map(str, CLIENTS[client])), role, "$BOOTSTRAP_SERVERS", *pairs])


def command(name: str, script: str, start_s: int) -> Table:
    return {"kind": "application", "program": name, "topic": "orders", "start": f"{start_s}s", "command": ["sh", "-c", script]}


def scenario(situation: Situation, workloads: list[Table], first_member: str) -> str:
    topics: list[Table] = [{"name": "orders", "replicas": situation.replicas}]
    faults: list[Table] = [{"at": f"{INCIDENT_FROM_S}s..{INCIDENT_UNTIL_S}s", **situation.incident.fault}]

    if situation.is_group:
        load = {"rate": RATE, "records": records(situation), "keys": KEYS, "start": f"{SUPPLY_START_S}s"}
        supplier = {"kind": "produce", "topic": "orders", "acks": "all", **load, "config": SUPPLIER}

        # Another group creates the topic of offsets, and two moves then make broker 3 its leader with each seed.
        setup = {"kind": "consume", "topic": "setup", "group": "setup", "end": "stop", "end-at": "1s"}
        workloads = [*workloads, supplier, setup]
        topics.append({"name": "setup", "replicas": [[2]]})
        for at, replicas in ("0s", [3]), ("3s", [3, 2, 1]):
            faults.append({"at": at, "do": "reassign", "target": "__consumer_offsets", "replicas": replicas})

    lines = [
        f"# {situation.client}: {situation}.",
        f'duration = "{duration_s(situation)}s"',
        'cluster.config = { "offsets.topic.num.partitions" = 1 }',
    ]
    for name, tables in ("topic", topics), ("workload", workloads), ("fault", faults):
        lines += [f"{name} = [", *(f"  {toml(table)}," for table in tables), "]"]
    return "\n".join(lines).replace(MEMBER, f"client({first_member})") + "\n"


def toml(value: object) -> str:
    if isinstance(value, dict):
        pairs = (f"{json.dumps(key) if '.' in key else key} = {toml(item)}" for key, item in value.items())
        return f"{{ {', '.join(pairs)} }}"
    return json.dumps(value)
