"""For programs that use Kafka. History records what a client does, and `faultline check` finds what went wrong. Cluster starts
Kafka brokers that a test can break."""
import functools
import json
import os
import random
import subprocess
import sys
import tempfile
import threading
import time


def program():
    """Returns the program faultline: the one that the variable FAULTLINE names, the one of this package, or the one in PATH."""
    return os.environ.get("FAULTLINE") or _bundled() or "faultline"


@functools.cache
def _bundled():
    # This import takes some time, and a service that only records its history does not need it.
    from importlib import metadata

    # The installer chooses the folder for programs. That folder is not in PATH unless the environment was activated.
    files = (file for package in metadata.distributions(name="faultline-sim") for file in package.files or [])
    paths = (os.path.normpath(file.locate()) for file in files if file.name == "faultline")
    return next(filter(os.path.isfile, paths), None)


class History:
    """Appends to a file what one client does. Other clients may write to the same file."""

    def __init__(self, path="history.jsonl", group=None):
        """group: the consumer group of this client."""
        self.path = path
        self.file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.group = group
        # A client that starts again is another one, and in a container it has the same process id.
        self.process = random.randrange(1 << 31)
        # The events of the open transaction.
        self.held = None
        if group:
            self._write("subscribe", "ok", [])

    def of_group(self, group):
        """Returns the History of a consumer in this group, which writes to the same file."""
        return History(self.path, group)

    def acknowledged(self, topic, partition, offset, value):
        """Kafka acknowledged a record that this client sent."""
        sent = {"op": "send", "key": f"{topic}-{partition}", "value": _text(value), "offset": offset}
        self._write("send", "ok", [sent])

    def failed(self, topic, partition, value, error):
        """A send ended with an error. The record may have been written all the same."""
        sent = {"op": "send", "key": f"{topic}-{partition}", "value": _text(value)}
        self._write("send", "info", [sent], error=str(error))

    def processed(self, topic, partition, offset, value):
        """This client has processed a record: call it after your own code."""
        polled = {"op": "poll", "records": {f"{topic}-{partition}": [[offset, _text(value)]]}}
        self._write("poll", "ok", [polled])

    def committed(self, topic, partition, offset):
        """The group has committed its position: the offset of the next record."""
        self._write("poll", "ok", [], committed={f"{topic}-{partition}": offset})

    def transaction_began(self):
        """What this client notes from now on counts only if its transaction is committed."""
        self.held = []

    def transaction_committed(self):
        """Call it when the commit has succeeded."""
        held, self.held = self.held or [], None
        for function, outcome, value, more in held:
            self._write(function, outcome, value, **more)

    def transaction_aborted(self):
        """Nobody may read the records of this transaction, and its work must be done again."""
        held, self.held = self.held or [], None
        for function, _, value, _ in held:
            if function == "send":
                self._write("send", "fail", value, error="aborted")

    def assert_no_loss(self):
        """Fails unless every acknowledged record was processed."""
        __tracebackhide__ = True
        self.expect("lost=0")

    def assert_no_duplicates(self):
        """Fails if Kafka has a record twice, or a group processed one twice. A value that you send again is a new record."""
        __tracebackhide__ = True
        self.expect("duplicated=0,reprocessed=0")

    def expect(self, metrics):
        """Fails unless the whole file has these metrics, such as "lost=0,reprocessed<=5"."""
        __tracebackhide__ = True
        _run("check", self.path, "--expect", metrics)

    def _write(self, function, outcome, value, **more):
        if self.held is not None:
            self.held.append((function, outcome, value, more))
            return
        event = {"process": self.process, "time": time.time_ns(), "type": outcome, "f": function, "value": value, **more}
        if self.group:
            event["group"] = self.group
        # One call, so that no other client writes into the line.
        os.write(self.file, (json.dumps(event) + "\n").encode())


def _text(value):
    return value.decode(errors="replace") if isinstance(value, bytes) else value


def _run(*arguments):
    """Runs a command of faultline, and fails with its output unless it succeeds."""
    __tracebackhide__ = True
    done = subprocess.run([program(), *map(str, arguments)], capture_output=True, text=True)
    if done.returncode != 0:
        raise AssertionError(done.stdout + done.stderr)


def assert_survives(command, *options):
    """Runs `faultline test`, and fails with its finding unless the program passes.

    command: the program and its arguments. options: those of `faultline test`, such as "--check", "cat totals"."""
    __tracebackhide__ = True
    _run("test", *options, "--", *command)


class Cluster:
    """Kafka brokers on free ports, for `with Cluster("--brokers", "3") as kafka:`. Their records are deleted at the end of the
    block, or when this program ends. The block fails if a fault has never fired.

    A node is the id of a broker, or a name such as "controller-1"."""

    def __init__(self, *options):
        """options: those of `faultline serve`."""
        command = [program(), "serve", "--temporary", *options]
        self.log = tempfile.TemporaryFile("a+")
        self.server = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True)
        self.lock = threading.Lock()
        # What clients call bootstrap.servers.
        self.addresses = self.server.stdout.readline().strip()
        if not self.addresses:
            self.close()

    def create_topic(self, topic, partitions=1):
        _run("topics", "create", "--bootstrap-server", self.addresses, "--topic", topic, "--partitions", partitions)

    def leader(self, topic, partition):
        """Waits until the partition has a leader that clients can reach, and returns its id."""
        return int(self._ask(f"leader {topic}-{partition}"))

    def wait_until(self, condition):
        """Waits for a condition of scenarios, such as "acked(orders) >= 100" or "isr(orders-0).size == 3"."""
        self._ask(f"wait {condition}")

    def crash(self, node):
        """Ends a node as kill -9 does. What it has written stays."""
        self._ask(f"crash {node}")

    def power_loss(self, node):
        """The node falls silent, and loses what it has not flushed."""
        self._ask(f"power-loss {node}")

    def stop(self, node):
        """Shuts a node down. Other brokers first take over its partitions."""
        self._ask(f"stop {node}")

    def start(self, node):
        """Starts a node after a crash, a power loss or a stop."""
        self._ask(f"start {node}")

    def pause(self, node):
        """Freezes a node as kill -STOP does."""
        self._ask(f"pause {node}")

    def isolate(self, node):
        """Cuts a node off from clients and all other nodes."""
        self._ask(f"isolate {node}")

    def slow(self, node):
        """Delays everything that a node sends or receives by 500 ms."""
        self._ask(f"slow {node}")

    def resume(self, node):
        """Ends a node's pause, and all faults of its network."""
        self._ask(f"resume {node}")

    def fault(self, keys):
        """Adds any other fault, as a dict with the keys of a scenario's [[fault]]. Without "when", it begins now."""
        self._ask(f"fault {json.dumps(keys)}")

    def close(self):
        """Ends the cluster. It raises an error if a fault has never fired, or if the server has failed."""
        __tracebackhide__ = True
        if self.log.closed:
            return
        # This closes its standard input, and waits.
        self.server.communicate()
        with self.log:
            self.log.seek(0)
            log = self.log.read()
        if self.server.returncode != 0:
            raise AssertionError(log)
        sys.stderr.write(log)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        __tracebackhide__ = True
        self.close()

    def _ask(self, request):
        with self.lock:
            print(request, file=self.server.stdin, flush=True)
            outcome, _, text = self.server.stdout.readline().strip().partition(" ")
        if outcome != "ok":
            raise RuntimeError(f"{request}: {text or 'the server has ended'}")
        return text
