"""Loads that use a server's memory up: "python3 memory_loads.py PORT LOAD NUMBER...". Each is bounded, and returns what the server has refused.

A bystander exchanges messages meanwhile, and fails the load if it is closed. This file also runs in a guest with Debian's python3-minimal.
"""

import contextlib
import select
import socket
import sys
import time
from collections.abc import Callable

PATIENCE = 120
MB = 1_000_000


def publish(subject: str, body: bytes, reply: str = "") -> bytes:
    return b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), reply.encode(), len(body), body)


class Peer:
    def __init__(self, port: int, subject: str, host: str = "127.0.0.1") -> None:
        self.socket = socket.create_connection((host, port), PATIENCE)
        self.subject, self.lines = subject, self.socket.makefile("rb")
        self.socket.sendall(b'CONNECT {"verbose":false}\r\nSUB %s 1\r\n' % subject.encode())
        self.flush()

    def close(self) -> None:
        self.lines.close()
        self.socket.close()

    def expect(self, start: bytes) -> bytes:
        while not (line := self.lines.readline()).startswith(start):
            if not line or line.startswith(b"-ERR"):
                raise ConnectionError(f"the client of {self.subject} has got {line!r}")
        return line

    def flush(self) -> None:
        self.socket.sendall(b"PING\r\n")
        self.expect(b"PONG")

    def message(self) -> bytes:
        return self.lines.read(int(self.expect(b"MSG").split()[-1]) + 2)

    def request(self, subject: str, body: bytes = b"") -> bytes:
        self.socket.sendall(publish(subject, body, self.subject))
        return self.message()

    def is_closed(self) -> bool:
        return self.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != b"\1"


class Loads(contextlib.ExitStack):
    """`sample` is called whenever the bystander has had its turn."""

    def __init__(self, port: int, sample: Callable[[], object] = lambda: None) -> None:
        super().__init__()
        self.port, self.sample = port, sample
        self.bystander, self.feeder = self.peer("bystander"), self.peer("feeder")

    def peer(self, subject: str) -> Peer:
        return self.enter_context(contextlib.closing(Peer(self.port, subject)))

    def stand_by(self) -> None:
        assert len(self.bystander.request("bystander", bytes(200_000))) == 200_002
        self.sample()

    def stream(self, storage: str = "file", name: str = "S") -> None:
        answer = self.feeder.request("$JS.API.STREAM.CREATE." + name, f'{{"name": "{name}", "storage": "{storage}"}}'.encode())
        assert b'"error"' not in answer, answer

    def fill(self, megabytes: int) -> int:
        return sum(b"10023" in self.feeder.request("S", bytes(MB // 10)) for _ in range(megabytes * 10))

    def subscribers(self, count: int, subjects: int, megabytes: int, read_bytes: int = 0, size: int = 60_000) -> int:
        """For each message they read `read_bytes`. Those that read anything connect again."""
        peers, closed = [self.peer(f"feed.{i % subjects}") for i in range(count)], 0
        burst = b"".join(publish(f"feed.{i}", bytes(size)) for i in range(subjects))
        for _ in range(megabytes * MB // len(burst)):
            self.feeder.socket.sendall(burst)
            self.feeder.flush()
            self.stand_by()
            for i, peer in enumerate(peers if read_bytes else []):
                if peer.is_closed():
                    peer.close()
                    peers[i], closed = self.peer(peer.subject), closed + 1
                else:
                    with contextlib.suppress(ConnectionError):
                        peer.socket.recv(read_bytes)
        return closed + sum(peer.is_closed() for peer in peers)

    def send_together(self, peers: list[Peer], data: bytes) -> None:
        left, turn = {peer.socket: memoryview(data) for peer in peers}, 0.0
        while left:
            ready = select.select([], list(left), [], PATIENCE)[1]
            assert ready, "the server neither reads nor closes"
            for sock in ready:
                try:
                    left[sock] = left[sock][sock.send(left[sock][:MB]):]
                except ConnectionError:
                    left[sock] = left[sock][:0]
                if not left[sock]:
                    del left[sock]
            if time.monotonic() > turn or not left:
                self.stand_by()
                turn = time.monotonic() + 0.05

    def until_closed(self, peers: list[Peer], count: int) -> int:
        end = time.monotonic() + PATIENCE
        while (closed := sum(peer.is_closed() for peer in peers)) < count and time.monotonic() < end:
            self.stand_by()
            select.select([], [], [], 0.05)
        return closed

    def unfinished(self, count: int) -> int:
        peers = [self.peer(f"in.{i}") for i in range(count)]
        self.send_together(peers, publish("nobody", bytes(MB))[:-10])
        return self.until_closed(peers, count // 2)

    def publishers(self, count: int, megabytes: int, rounds: int) -> int:
        self.stream()
        peers = [self.peer(f"in.{i}") for i in range(count)]
        for _ in range(rounds):
            self.send_together(peers, publish("S", bytes(megabytes * MB)))
        return self.until_closed(peers, 1)

    def memory_stream(self, megabytes: int, stopped: int = 0) -> int:
        self.stream("memory")
        refused = self.fill(megabytes)
        self.stand_by()
        return self.subscribers(stopped, stopped, 4 * stopped) if stopped else refused

    def consumers(self, count: int) -> int:
        """A thousand for each stream."""
        for first in range(0, count, 100):
            name = f"S{first // 1000 or ''}"
            if first % 1000 == 0:
                self.stream(name=name)
            numbers = range(first, min(first + 100, count))
            body = '{"stream_name": "%s", "config": {"durable_name": "c%d", "ack_policy": "explicit"}}'
            self.feeder.socket.sendall(b"".join(publish(f"$JS.API.CONSUMER.CREATE.{name}.c{i}", (body % (name, i)).encode(), "feeder") for i in numbers))
            if sum(b'"error"' in self.feeder.message() for _ in numbers):
                return count - first
        return 0

    def workers(self, count: int, megabytes: int) -> int:
        assert self.consumers(count) == 0 and self.fill(megabytes) == 0
        peers = [self.peer(f"in.{i}") for i in range(count)]
        for i, peer in enumerate(peers):
            peer.socket.sendall(publish(f"$JS.API.CONSUMER.MSG.NEXT.S.c{i}", b"%d" % (megabytes * 10), peer.subject))
        return self.until_closed(peers, count)


if __name__ == "__main__":
    with Loads(int(sys.argv[1])) as loads:
        print("refused", getattr(loads, sys.argv[2])(*map(int, sys.argv[3:])))
