"""What the advisories programs share: servers that may lack something, and the growth of memory."""

import re
import threading

from harness import server as servers
from harness import wire
from harness.checks import Skipped
from harness.natsclient import connected
from harness.server import Server, ServerError

MIB = 1024 * 1024
NOT_YET = re.compile(r"[^\n]*not supported by ringbus[^\n]*")


def start(binary, config=None, args=None):
    """A running server; Skipped when ringbus says that it lacks something."""
    try:
        return Server(binary, config=None if config is None else servers.patient(config), args=args).start()
    except ServerError as error:
        missing = NOT_YET.search(str(error))
        if missing:
            raise Skipped(missing.group(0).strip()) from error
        raise


def start_or_log(binary, config):
    """A server, or None and the log of one that did not become ready."""
    try:
        return start(binary, config), None
    except ServerError as error:
        return None, str(error)


def login(server, user, more=""):
    return connected(server.address, '{"verbose":false,"headers":true,"user":"%s","pass":"%s"%s}'
                  % (user, user, more))


def collect(client):
    """Everything the server sent up to the answer to a PING of ours, as messages, without its PINGs."""
    client.send(b"PING\r\n")
    while b"PONG\r\n" not in wire.split(client.stream):
        client.fill()
    messages = wire.split(client.stream)
    at = messages.index(b"PONG\r\n")
    client.stream = b"".join(messages[at + 1:])
    return [message for message in messages[:at] if message != b"PING\r\n"]


def hpub(subject, headers, payload=b"x", reply=""):
    block = b"NATS/1.0\r\n" + b"".join(h + b"\r\n" for h in headers) + b"\r\n"
    head = "HPUB %s %s%d %d\r\n" % (subject, reply + " " if reply else "", len(block),
                                    len(block) + len(payload))
    return head.encode() + block + payload + b"\r\n"


def alive(server):
    assert server.process.poll() is None, "the server ended:\n" + server.log()[-2000:]


class Growth:
    """How much more memory the process has resident at its peak than at the begin, while inside.

    It is sampled too, because not every kernel keeps the peak (VmHWM).
    """

    def __init__(self, server):
        self.server, self.begin, self.peak = server, server.rss_bytes(), 0
        self._done = threading.Event()
        self._sampler = threading.Thread(target=self._sample, daemon=True)

    def __enter__(self):
        self._sampler.start()
        return self

    def __exit__(self, *unused):
        self._done.set()
        self._sampler.join()

    def _look(self):
        try:
            self.peak = max(self.peak, self.server.rss_bytes())
            with open("/proc/%d/status" % self.server.pid, encoding="ascii") as file:
                found = re.search(r"VmHWM:\s+(\d+)", file.read())
            self.peak = max(self.peak, int(found.group(1)) * 1024 if found else 0)
        except (OSError, IndexError, ValueError):
            pass  # it is gone; alive() says so

    def _sample(self):
        while not self._done.wait(0.005):
            self._look()

    def check(self, most):
        self._look()
        grown = self.peak - self.begin
        assert grown < most, "the server grew by %d MiB" % (grown // MIB)


def round_trip_as(server, user):
    with login(server, user) as client:
        client.send(b"SUB t 1\r\nPUB t 1\r\nx\r\n")
        assert b"MSG t 1 1\r\nx\r\n" in collect(client), "no message comes back"
