"""Draws a situation: a library, its role, its settings and one incident."""

import math
from dataclasses import dataclass
from random import Random

from . import settings
from .settings import Settings

# Broker 1 leads orders-0, broker 2 leads orders-1, and broker 3 coordinates the group.
REPLICAS = [[1, 2, 3], [2, 3, 1]]
LEADER, COORDINATOR = "broker(1)", "broker(3)"

# It stands for the first member of the group, whose machine has another name on each side.
MEMBER = "client(MEMBER)"

# It is long enough for a refresh of the metadata with Java's default.
NEW_PARTITION_S = 330


@dataclass(frozen=True)
class Incident:
    name: str
    # The keys of its `[[fault]]`, except the start.
    fault: dict[str, object]
    # The load continues for this long after the start, and then for a while.
    length_s: int


@dataclass(frozen=True)
class Situation:
    client: str
    name: str
    is_group: bool
    settings: Settings
    replicas: list[list[int]]
    incident: Incident

    def __str__(self) -> str:
        role = "group" if self.is_group else "producer"
        pairs = " ".join(f"{key}={value}" for key, value in self.settings.items()) or "defaults"
        return f"{role}, {len(self.replicas)}x{len(self.replicas[0])} replicas, {pairs}, {self.incident.name}"


def draw(seed: int, client: str, number: int) -> Situation:
    """A situation depends only on these three, so a longer round begins with the same ones."""
    random = Random(f"{seed} {client} {number}")
    is_group = random.random() < 0.5
    chosen = settings.draw(random, client, settings.OF_MEMBERS if is_group else settings.OF_PRODUCERS)
    replicas = REPLICAS if is_group else REPLICAS[: random.choice([1, 2])]

    # The timeouts of clients spread over this range by factors, so the lengths do too.
    length_s = round(math.exp(random.uniform(math.log(5), math.log(400))))
    of_group = ["leader", "leader", "only replica", "coordinator", "coordinator", "coordinator", "response", "member", "member", "partition"]
    of_producer = ["leader", "leader", "leader", "only replica", "only replica", "follower", "response"]
    subject = random.choice(of_group if is_group else of_producer)

    match subject:
        case "leader" | "coordinator":
            action = random.choice(["crash", "power-loss", "pause"])
            fault = {"do": action, "target": LEADER if subject == "leader" else COORDINATOR, "for": f"{length_s}s"}
            incident = Incident(f"{action} of the {subject} for {length_s} s", fault, length_s)
        case "only replica":
            # Without a failover, the client meets the whole length. A power loss would be about the disk.
            replicas = [brokers[:1] for brokers in replicas]
            action = random.choice(["crash", "isolate", "pause"])
            fault = {"do": action, "target": LEADER, "for": f"{length_s}s"}
            incident = Incident(f"{action} of the only replica for {length_s} s", fault, length_s)
        case "follower":
            fault = {"do": "partition", "groups": [[LEADER], ["broker(3)"]], "for": f"{length_s}s"}
            incident = Incident(f"a follower cannot fetch for {length_s} s", fault, length_s)
        case "response":
            # With the default of kafka-go, a broker sends no response.
            if client == "kafka-go" and not is_group:
                chosen |= {"acks": "all"}
            incident = lost_response(random, is_group, chosen)
        case "member":
            fault = {"do": "crash", "target": MEMBER, "for": f"{length_s}s"}
            incident = Incident(f"a member dies for {length_s} s", fault, length_s)
        case _:
            incident = Incident("a new partition", {"do": "create-partitions", "target": "orders", "count": 3}, NEW_PARTITION_S)

    name = f"{client.replace(' ', '-')}-{seed}-{number:02}"
    return Situation(client, name, is_group, chosen, replicas, incident)


def lost_response(random: Random, is_group: bool, chosen: Settings) -> Incident:
    fault: dict[str, object] = {"do": "drop-message", "direction": "response", "count": 1}
    if is_group:
        heartbeat = "ConsumerGroupHeartbeat" if "group.protocol" in chosen else "Heartbeat"
        fault |= {"request": random.choice(["Fetch", "OffsetCommit", heartbeat]), "to": MEMBER}
    else:
        fault |= {"request": "Produce"}
    return Incident(f"a lost response to {fault['request']}", fault, 0)
