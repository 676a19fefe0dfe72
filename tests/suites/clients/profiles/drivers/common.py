"""What the Python drivers share. ../README.md describes their command line."""

import logging
import sys
import time

TOPIC, GROUP = "orders", "billing"
role, brokers, *pairs = sys.argv[1:]
settings = dict(pair.split("=", 1) for pair in pairs)
work = int(settings.pop("work.ms", 0)) / 1000
fails_at = settings.pop("fail.at", "").encode()
commits = settings.pop("commit", None) == "after"
if commits:
    settings["enable.auto.commit"] = "false"

logging.basicConfig(level=logging.WARNING, format="%(name)s: %(message)s")


def say(*words):
    sys.stdout.write(" ".join(word.decode() if isinstance(word, bytes) else str(word) for word in words) + "\n")
    sys.stdout.flush()


def lacks(key):
    say("lacks", key)
    sys.exit()


def keywords(known, round_robin=None):
    """The settings as keyword arguments. kafka-python and aiokafka write Java's keys with underscores."""
    arguments = {}
    # Their default hash is Java's.
    settings.pop("partitioner.class", None)
    for key, value in settings.items():
        name = key.replace(".", "_")
        if name not in known:
            lacks(key)
        arguments[name] = int(value) if value.isdigit() else {"true": True, "false": False}.get(value, value)
    if arguments.get("partition_assignment_strategy") == "roundrobin":
        arguments["partition_assignment_strategy"] = [round_robin]
    return arguments


def record(line):
    """The key and the value in a line of the standard input."""
    value, _, key = line.strip().encode().partition(b" ")
    return key or None, value


def report(value, error):
    if error:
        say("failed", value, repr(error))
    else:
        say("acked", value)


def begin(value):
    say("began", value)
    if value == fails_at:
        sys.exit("the application fails")


def process(value):
    begin(value)
    time.sleep(work)
    say("processed", value)
