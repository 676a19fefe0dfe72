"""The server under attack, and a well-behaved client of it."""
import resource
import subprocess
import threading
import time

from wire import API_VERSIONS, ask, connect, create_topic, plain_batch, produce, receive, request

MEMORY_MAX = 512 << 20
WAIT_MAX = 1.0


class Server:
    """`faultline serve`, ready for clients. Port 0 means free ports. `ulimit` has options of that command."""

    def __init__(self, faultline, data, brokers=1, port=0, ulimit=None):
        command = [faultline, "serve", "--brokers", str(brokers), "--listen", f"127.0.0.1:{port}", "--data-dir", data]
        if ulimit:
            command = ["sh", "-c", f'ulimit {ulimit} && exec "$0" "$@"', *command]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self.said = []
        for line in self.process.stderr:
            self.said.append(line)
            if line.startswith("data in "):
                break
        else:
            raise ChildProcessError("the server does not start:\n" + self.last_words())
        self.ports = [int(line.rsplit(":", 1)[1]) for line in self.said if " listens on " in line]
        self.port = self.ports[0]
        self.listener = threading.Thread(target=lambda: self.said.extend(self.process.stderr), daemon=True)
        self.listener.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.listener.join()

    def has_ended(self):
        return self.process.poll() is not None

    def responds(self):
        try:
            return bool(ask(self.port, request(API_VERSIONS, 0, b""), 10))
        except OSError:
            return False

    def last_words(self):
        return "".join(self.said[-20:])

    def memory(self):
        try:
            with open(f"/proc/{self.process.pid}/statm") as statm:
                return int(statm.read().split()[1]) * resource.getpagesize()
        except OSError:
            return 0


class Bystander(threading.Thread):
    """Produces a record to the topic `other` every 20 ms, with acks=all. Notes the longest wait and the server's memory."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.server, self.memory, self.slowest, self.error, self.is_over = server, 0, 0.0, None, False
        ask(server.port, create_topic("other"))
        time.sleep(0.5)
        self.sock = connect(server.port, 30)
        self.start()

    def run(self):
        record = produce("other", plain_batch(b"hello"))
        with self.sock:
            while not self.is_over and not self.error:
                begin = time.monotonic()
                try:
                    self.sock.sendall(record)
                    if not receive(self.sock):
                        self.error = "closed"
                except OSError as error:
                    self.error = repr(error)
                self.slowest = max(self.slowest, time.monotonic() - begin)
                self.memory = max(self.memory, self.server.memory())
                time.sleep(0.02)

    def stop(self):
        self.is_over = True
        self.join()

    def findings(self):
        checks = [
            (self.server.has_ended(), "the server has ended"),
            (self.error, f"another client lost its connection: {self.error}"),
            (self.memory >= MEMORY_MAX, "the server takes too much memory"),
            (self.slowest >= WAIT_MAX, "another client waits too long"),
        ]
        return [text for is_found, text in checks if is_found]

    def metrics(self):
        return f"{self.memory >> 20} MiB, others wait {self.slowest:.2f} s"
