"""What the advisories programs share: servers that may lack something, raw WebSocket connections, and the growth of memory."""

import base64
import contextlib
import http.client
import re
import socket
import struct
import threading
import zlib

from harness import server as servers
from harness import timing, wire
from harness.checkclient import Client
from harness.checks import Skipped, expect
from harness.server import Server, ServerError

MIB = 1024 * 1024
NOT_YET = re.compile(r"[^\n]*not supported by ringbus[^\n]*")


class Running(Server):
    """A server that runs already when the context is entered."""

    def __enter__(self):
        return self


def start(binary, config=None, args=None):
    """A running server; Skipped when ringbus says that it lacks something."""
    try:
        return Running(binary, config=None if config is None else servers.patient(config), args=args).start()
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


def listener(server, words):
    """(host, port) that the log names behind `words`."""
    found = re.search(re.escape(words) + r" (?:\w+://)?(\S+):(\d+)", server.log())
    expect(found is not None, "no %r in the log" % words)
    return (found.group(1).strip("[]"), int(found.group(2)))


def monitor(server):
    return listener(server, "Starting http monitor on")


def websocket(server):
    return listener(server, "Listening for websocket clients on")


def login(server, user, more=""):
    return Client(server.address, '{"verbose":false,"headers":true,"user":"%s","pass":"%s"%s}'
                  % (user, user, more))


def collect(client):
    """Everything the server sent up to the answer to a PING of ours, as messages, without its PINGs."""
    client.send(b"PING\r\n")
    while b"PONG\r\n" not in wire.split(client.buffer):
        client.fill()
    messages = wire.split(client.buffer)
    at = messages.index(b"PONG\r\n")
    client.buffer = b"".join(messages[at + 1:])
    return [message for message in messages[:at] if message != b"PING\r\n"]


def hpub(subject, headers, payload=b"x", reply=""):
    block = b"NATS/1.0\r\n" + b"".join(h + b"\r\n" for h in headers) + b"\r\n"
    head = "HPUB %s %s%d %d\r\n" % (subject, reply + " " if reply else "", len(block),
                                    len(block) + len(payload))
    return head.encode() + block + payload + b"\r\n"


def alive(server):
    expect(server.process.poll() is None, "the server ended:\n" + server.log()[-2000:])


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
        expect(grown < most, "the server grew by %d MiB" % (grown // MIB))


def fetch(address, path):
    """(status, body) of a monitor page."""
    http_conn = http.client.HTTPConnection(address[0], address[1], timeout=timing.LIMIT)
    try:
        http_conn.request("GET", path)
        answer = http_conn.getresponse()
        return answer.status, answer.read()
    finally:
        http_conn.close()


class WebSocket:
    """A raw WebSocket connection: frames as they are told, right or wrong."""

    def __init__(self, address, path="/", deflate=False):
        self.sock = servers.connect(address)
        lines = ["GET %s HTTP/1.1" % path, "Host: x", "Upgrade: websocket",
                 "Connection: Upgrade", "Sec-WebSocket-Version: 13",
                 "Sec-WebSocket-Key: " + base64.b64encode(bytes(16)).decode()]
        if deflate:
            lines.append("Sec-WebSocket-Extensions: permessage-deflate; "
                         "server_no_context_takeover; client_no_context_takeover")
        self.sock.sendall(("\r\n".join(lines) + "\r\n\r\n").encode())
        self.answer = b""
        while b"\r\n\r\n" not in self.answer:
            data = self.sock.recv(65536)
            if not data:
                break
            self.answer += data
        self.status = int(self.answer.split(b" ", 2)[1]) if self.answer else 0

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.sock.close()

    @staticmethod
    def header(length, opcode=2, fin=True, compressed=False, form=None):
        """The bytes before the payload; `form` 126 or 127 forces that length's encoding."""
        first = (0x80 if fin else 0) | (0x40 if compressed else 0) | opcode
        if form == 127 or length > 0xffff:
            return struct.pack("!BBQ", first, 0x80 | 127, length) + bytes(4)
        if form == 126 or length > 125:
            return struct.pack("!BBH", first, 0x80 | 126, length) + bytes(4)
        return struct.pack("!BB", first, 0x80 | length) + bytes(4)  # the mask is zero

    def send(self, payload, **how):
        self.sock.sendall(self.header(len(payload), **how) + payload)

    def closed(self):
        """Whether the server ends the connection; what it sends before is dropped."""
        try:
            while self.sock.recv(65536):
                pass
        except OSError as error:
            return not isinstance(error, TimeoutError)
        return True

    def finish(self):
        """Returns when the server has dealt with all that was sent."""
        with contextlib.suppress(OSError):
            self.sock.shutdown(socket.SHUT_WR)
        expect(self.closed(), "the connection stays open behind its end")


def deflate(data):
    packer = zlib.compressobj(9, zlib.DEFLATED, -15)
    return (packer.compress(data) + packer.flush(zlib.Z_SYNC_FLUSH))[:-4]


def round_trip_as(server, user):
    with login(server, user) as client:
        client.send(b"SUB t 1\r\nPUB t 1\r\nx\r\n")
        expect(b"MSG t 1 1\r\nx\r\n" in collect(client), "no message comes back")
