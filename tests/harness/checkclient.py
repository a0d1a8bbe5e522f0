"""A plain NATS client for programs of checks: a wrong answer fails the check that waits for it."""

import json
import time

from harness.checks import expect
from harness.server import connect


class Client:
    """A connection that has read INFO and sent CONNECT."""

    def __init__(self, address, options='{"verbose":false}', **connect_options):
        self.sock = connect(address, **connect_options)
        self.buffer = b""
        self.info = json.loads(self.line()[len(b"INFO "):])
        self.send(b"CONNECT " + options.encode() + b"\r\n")

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.sock.close()

    def send(self, data):
        self.sock.sendall(data)

    def fill(self):
        data = self.sock.recv(1 << 18)
        if not data:
            raise ConnectionError("closed by the server")
        self.buffer += data

    def line(self):
        while b"\r\n" not in self.buffer:
            self.fill()
        line, _, self.buffer = self.buffer.partition(b"\r\n")
        return line

    def control(self):
        """The next line that is no PING; PINGs are answered."""
        while True:
            line = self.line()
            if line != b"PING":
                return line
            self.send(b"PONG\r\n")

    def delivery(self):
        """The subject and the payload of the next message."""
        line = self.control()
        expect(line.startswith(b"MSG "), "expected a message, got %r" % line[:100])
        size = int(line.rsplit(b" ", 1)[1])
        while len(self.buffer) < size + 2:
            self.fill()
        payload, self.buffer = self.buffer[:size], self.buffer[size + 2:]
        return line.split()[1].decode(), payload

    def message(self):
        """The payload of the next message."""
        return self.delivery()[1]

    def flush(self):
        self.send(b"PING\r\n")
        line = self.control()
        expect(line == b"PONG", "expected PONG, got %r" % line[:100])


def round_trip(address):
    """A message through a fresh pair of connections: the server works. Returns the seconds."""
    start = time.monotonic()
    with Client(address) as receiver, Client(address) as sender:
        receiver.send(b"SUB round.trip 1\r\n")
        receiver.flush()
        sender.send(b"PUB round.trip 5\r\nhello\r\n")
        expect(receiver.message() == b"hello", "a message is damaged")
    return time.monotonic() - start
