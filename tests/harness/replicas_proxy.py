"""Stands between a client's program and a cluster, and asks for three replicas of each stream that the program makes or changes.

So the programs that were written for one server run unchanged. Each connection goes to the next server.
"""

import contextlib
import json
import re
import socket
import threading

from harness import replicas

PUBLISH = re.compile(rb"(H?)PUB +(\S+) .*?(?:(\d+) +)?(\d+)\r\n", re.I)
CHANGE = re.compile(rb"\$JS\.API\.(STREAM\.(?:CREATE|UPDATE)\..*)")


def changed(line, found, payload):
    """The whole message, as it goes to the server."""
    request = CHANGE.fullmatch(found.group(2))
    if request:
        head = int(found.group(3)) if found.group(1) else 0
        config = json.loads(payload[head:])
        config["num_replicas"] = 0 if config.get("num_replicas") == 1 else config.get("num_replicas")  # clients send their default
        payload = payload[:head] + json.dumps(replicas.asked(request.group(1).decode(), config)).encode()
        line = line[:found.start(4)] + b"%d\r\n" % len(payload)
    return line + payload + b"\r\n"


def to_server(client, server):
    with contextlib.suppress(OSError), client.makefile("rb") as reader:
        while line := reader.readline():
            found = PUBLISH.fullmatch(line)
            server.sendall(changed(line, found, reader.read(int(found.group(4)) + 2)[:-2]) if found else line)
    with contextlib.suppress(OSError):
        server.shutdown(socket.SHUT_WR)


def serve(client, address):
    with contextlib.suppress(OSError), client, socket.create_connection(address) as server:
        for one in (client, server):
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=to_server, args=(client, server), daemon=True).start()
        try:
            while data := server.recv(1 << 16):
                client.sendall(data)
        finally:
            client.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def before(running):
    """Its port, on loopback."""
    def accept():
        with contextlib.suppress(OSError, ZeroDivisionError):
            while True:
                client = listener.accept()[0]
                threading.Thread(target=serve, args=(client, running.address), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)
