"""An HTTP server that keeps a number in a file. Its paths are /add/N and /set/N."""
import contextlib
import socket
from pathlib import Path

total = Path("total")
if not total.exists():
    total.write_text("0")

server = socket.create_server(("", 8080))
while True:
    with server.accept()[0] as peer, contextlib.suppress(OSError):
        peer.settimeout(1)
        request = peer.recv(1000).decode()
        if not request:
            continue

        _, verb, amount = request.split()[1].split("/")
        number = int(amount)
        if verb == "add":
            number += int(total.read_text())

        total.write_text(str(number))
        peer.sendall(b"HTTP/1.0 200 OK\r\n\r\n%d" % number)
