#!/usr/bin/env python3
"""What object storage costs and gives: a stream with a local limit, beside the same stream without one.

  objects.py [-r ROUNDS] [--shards N] [--mib MIB] [--server PATH] [--bucket minio|light]

The bucket answers 30 ms late. It is MinIO ("./dev setup full" installs it), or a light one that hashes nothing, for machines with
few cores. Each measurement has a fresh server and store in build/, the configurations take turns, and the table has medians.
"""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import json
import multiprocessing
import multiprocessing.connection
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from typing import Any, Self

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.append(str(ROOT / "tests"))
from support import s3

DELAY_S = 0.03
MIB = 1 << 20
WINDOW_BYTES, WINDOW_MAX = 4 * MIB, 1000  # of publishes in flight
DOWNLOADS = 16
DOWNLOADED = "the replay beside plain downloads"
HOT_KEYS = 100
LOCAL = {"ringbus.local_bytes": "32MB"}


# ---------------------------------------------------------------- the bucket

def copy(source: socket.socket, target: socket.socket, answered: threading.Event, asks: bool) -> None:
    """The first bytes after an answer begin a request."""
    out, into = os.pipe()
    with contextlib.suppress(OSError):
        while count := os.splice(source.fileno(), into, MIB):
            if not asks:
                answered.set()
            elif answered.is_set():
                answered.clear()
                time.sleep(DELAY_S)
            while count:
                count -= os.splice(out, target.fileno(), count)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
    os.close(out)
    os.close(into)


def relay(client: socket.socket, port: int) -> None:
    answered = threading.Event()
    answered.set()
    with client, socket.create_connection(("127.0.0.1", port)) as server:
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        back = threading.Thread(target=copy, args=(server, client, answered, False), daemon=True)
        back.start()
        copy(client, server, answered, True)
        back.join()


def delayed(bucket: s3.Endpoint) -> s3.Endpoint:
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            threading.Thread(target=relay, args=(listener.accept()[0], bucket.port), daemon=True).start()
    threading.Thread(target=accept, daemon=True).start()
    return dataclasses.replace(bucket, port=listener.getsockname()[1])


@contextlib.contextmanager
def minio() -> Iterator[s3.Endpoint]:
    """It keeps its objects in memory, since no real bucket shares the server's disk."""
    if s3.program("minio-server") is None:
        sys.exit("MinIO is not installed: run ./dev setup full, with micromamba")
    with tempfile.TemporaryDirectory(prefix="bench-bucket.", dir="/dev/shm") as folder, s3.minio(pathlib.Path(folder)) as bucket:
        yield bucket


class LightBucket(s3.Mock):
    """Verifies only small uploads, such as those with which a server chooses its checksum."""

    def __init__(self) -> None:
        super().__init__()
        self.delay, self.knows_crc32c = DELAY_S, True

    def _put(self, request: s3.Request, body: bytes) -> s3.Reply:
        if len(body) < 1000:
            return super()._put(request, body)
        self.objects[request.name] = body
        return s3.Reply(200, headers={"ETag": '"light"'})


def serve_light(ports: multiprocessing.connection.Connection) -> None:
    with LightBucket() as bucket:
        ports.send(bucket.port)
        ports.recv()


@contextlib.contextmanager
def slow_bucket(kind: str) -> Iterator[s3.Endpoint]:
    if kind == "minio":
        with minio() as bucket:
            yield delayed(bucket)
        return
    own, other = multiprocessing.Pipe()
    multiprocessing.Process(target=serve_light, args=(other,), daemon=True).start()
    yield s3.Endpoint(own.recv())
    own.send("end")


# ---------------------------------------------------------------- a server and its client

def publication(subject: bytes, size: int) -> bytes:
    return b"PUB %s r %d\r\n%s\r\n" % (subject, size, os.urandom(size).hex().encode()[:size])


class Client:
    """Counts what it receives instead of parsing it, so that it is not the limit."""

    def __init__(self, port: int, user: str | None = None) -> None:
        """A user's password is its name."""
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.lines = self.socket.makefile("rb")
        self.lines.readline()
        self.inbox = b"r%d" % self.socket.getsockname()[1]
        login = {"verbose": False} | ({"user": user, "pass": user} if user else {})
        self.socket.sendall(b"CONNECT %s\r\nSUB %s 1\r\n" % (json.dumps(login).encode(), self.inbox))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.lines.close()
        self.socket.close()

    def request(self, subject: str, text: bytes) -> bytes:
        self.socket.sendall(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), self.inbox, len(text), text))
        while not (line := self.lines.readline()).startswith(b"MSG"):
            assert line, "the server has closed the connection"
            self.socket.sendall(b"PONG\r\n")
        return self.lines.read(int(line.split()[-1]) + 2)

    def ask(self, subject: str, body: Any = None) -> Any:
        answer = json.loads(self.request(subject, b"" if body is None else json.dumps(body).encode()))
        assert "error" not in answer, answer
        return answer

    def send_all(self, batches: list[bytes], each: int, count: int) -> None:
        """Sends the batches in turn, two at a time, until `count` messages are acknowledged."""
        self.socket.sendall(b"SUB r 2\r\n")
        sent = answered = 0
        while answered < max(count, sent):
            while sent < count and sent - answered <= each:
                self.socket.sendall(batches[sent // each % len(batches)])
                sent += each
            acks = self.socket.recv(MIB)
            assert acks and b"error" not in acks, acks[:300]
            answered += acks.count(b"}")
            if b"PING" in acks:
                self.socket.sendall(b"PONG\r\n")
        self.socket.sendall(b"UNSUB 2\r\n")

    def publish(self, count: int, size: int) -> None:
        half = min(WINDOW_BYTES // size, WINDOW_MAX) // 2
        self.send_all([publication(b"s", size) * half], half, count)

    def replay(self, count: int, size: int) -> None:
        name = "C%d" % time.monotonic_ns()
        self.ask("$JS.API.CONSUMER.CREATE.S." + name, {"stream_name": "S", "config": {"name": name, "ack_policy": "none"}})
        self.socket.sendall(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.%s %s %d\r\n%d\r\n" % (name.encode(), self.inbox, len(str(count)), count))
        buffer, tail, last = bytearray(MIB), b"", b".%d.%d." % (count, count)  # in the reply subject of the last message
        while last not in tail:
            length = self.socket.recv_into(buffer)
            assert length, "the server has closed the connection"
            tail = (tail + buffer[max(0, length - size - 200):length])[-size - 200:]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


class Server:
    process: subprocess.Popen[bytes]

    def __init__(self, program: pathlib.Path, store: pathlib.Path, bucket: s3.Endpoint, shards: int) -> None:
        self.program, self.store, self.port, self.monitor = program, store, free_port(), free_port()
        (store / "server.conf").write_text(f'listen: "127.0.0.1:{self.port}"\nhttp: "127.0.0.1:{self.monitor}"\nshards: {shards}\n'
                                           f'jetstream {{ store_dir: "{store}/js", {bucket.block()} }}\n', encoding="utf-8")

    def start(self, awaits_bucket: bool = True) -> None:
        self.process = subprocess.Popen([self.program, "-c", self.store / "server.conf"], stderr=subprocess.PIPE)
        assert self.process.stderr is not None
        awaited = {b"Server is ready", b"is ready; uploads"} if awaits_bucket else {b"Server is ready"}
        while awaited:
            line = self.process.stderr.readline()
            assert line, "the server has ended"
            awaited = {text for text in awaited if text not in line}
        threading.Thread(target=self.process.stderr.read, daemon=True).start()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def cpu_s(self) -> float:
        return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{self.process.pid}/task").glob("*/schedstat")) / 1e9

    def resident_bytes(self) -> int:
        return int(pathlib.Path(f"/proc/{self.process.pid}/statm").read_text(encoding="ascii").split()[1]) * os.sysconf("SC_PAGESIZE")

    def metric(self, name: str) -> int:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.monitor}/metrics") as page:
            return sum(int(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(name))


@contextlib.contextmanager
def running(program: pathlib.Path, bucket: s3.Endpoint, shards: int) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix="bench-store.", dir=ROOT / "build") as store:
        server = Server(program, pathlib.Path(store), bucket, shards)
        try:
            server.start()
            yield server
        finally:
            server.stop()
    os.sync()


# ---------------------------------------------------------------- measurements

def download_s(bucket: s3.Endpoint) -> float:
    """The time for all objects."""
    names = bucket.names("objects/")
    begun = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(DOWNLOADS) as pool:
        assert all(pool.map(lambda name: bucket.request("GET", name)[0] == 200, names))
    return time.monotonic() - begun


def measure_get(server: Server, client: Client, seq: int) -> dict[str, float]:
    names = {"requests of a get": 'ringbus_bucket_requests_total{verb="get"}', "bytes of a get": "ringbus_bucket_received_bytes_total"}
    before = {figure: server.metric(name) for figure, name in names.items()}
    client.ask("$JS.API.STREAM.MSG.GET.S", {"seq": seq})
    return {figure: server.metric(name) - before[figure] for figure, name in names.items()}


def replay_s(port: int, count: int, size: int) -> float:
    with Client(port) as client:
        begun = time.monotonic()
        client.replay(count, size)
        return time.monotonic() - begun


def seconds_of(client: Client, subject: str, body: Any) -> float:
    begun = time.monotonic()
    client.ask(subject, body)
    return time.monotonic() - begun


def measure_neighbour(server: Server, client: Client, count: int, size: int) -> dict[str, float]:
    """Another client publishes, and gets old messages, while a process of its own replays the stream."""
    keys = range(1, count // 2, count // 2 // HOT_KEYS)
    for seq in 2 * list(keys):
        client.ask("$JS.API.STREAM.MSG.GET.S", {"seq": seq})
    alone = [seconds_of(client, "s", "?") for _ in range(200)]
    publishes: list[float] = []
    gets: list[float] = []
    with concurrent.futures.ProcessPoolExecutor(1) as pool:
        pool.submit(int).result()
        replay = pool.submit(replay_s, server.port, count, size)
        while not replay.done():
            publishes.append(seconds_of(client, "s", "?"))
            gets.append(seconds_of(client, "$JS.API.STREAM.MSG.GET.S", {"seq": keys[len(gets) % HOT_KEYS]}))
        replay.result()
    return {"a publish alone, p50 in us": statistics.median(alone) * 1e6,
            "a publish beside a replay, p50 in us": statistics.median(publishes) * 1e6,
            "the same, p99": statistics.quantiles(publishes, n=100, method="inclusive")[-1] * 1e6,
            "a hot key beside a replay, p50 in us": statistics.median(gets) * 1e6}


def measure(args: argparse.Namespace, bucket: s3.Endpoint, count: int, size: int, metadata: dict[str, str]) -> dict[str, float]:
    with running(args.server, bucket, args.shards) as server, Client(server.port) as client:
        client.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "metadata": metadata})
        begun, cpu_s = time.monotonic(), server.cpu_s()
        client.publish(count, size)
        figures = {"publishes per s": count / (time.monotonic() - begun)}
        while metadata and client.ask("$JS.API.STREAM.INFO.S")["object_storage"]["local_bytes"] > 64 * MIB:
            time.sleep(0.05)
        figures["CPU per publish, ns"] = (server.cpu_s() - cpu_s) / count * 1e9
        if metadata:
            figures["requests per GiB"] = server.metric("ringbus_bucket_requests_total") / server.metric("ringbus_bucket_sent_bytes_total") * 1024 * MIB
            figures |= measure_get(server, client, count // 3)
        cpu_s = server.cpu_s()
        figures["replay, messages per s"] = count / replay_s(server.port, count, size)
        figures["CPU per replayed message, ns"] = (server.cpu_s() - cpu_s) / count * 1e9
        if metadata:
            figures[DOWNLOADED] = count / download_s(bucket)
        figures |= measure_neighbour(server, client, count, size)
    for name in bucket.names():
        bucket.request("DELETE", name)
    return figures


def report(size: int, rounds: list[list[dict[str, float]]]) -> None:
    plain, tiered = ({name: statistics.median(one[name] for one in column) for name in column[0]} for column in zip(*rounds))
    plain[DOWNLOADED], tiered[DOWNLOADED] = tiered[DOWNLOADED], tiered["replay, messages per s"]
    for name, value in tiered.items():
        cells = f"{plain[name]:.0f} | {value:.0f} | {value / plain[name]:.2f}" if name in plain else f"| {value:.0f} |"
        print(f"| {size} B | {name} | {cells} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-r", "--rounds", type=int, default=5)
    parser.add_argument("--shards", type=int, default=1)
    parser.add_argument("--mib", type=int, default=1024, help="that the messages of 16 KiB have together; those of 128 B have half")
    parser.add_argument("--server", type=pathlib.Path, default=ROOT / "build/ringbus")
    parser.add_argument("--bucket", choices=("minio", "light"), default="minio")
    args = parser.parse_args()
    print("| message | measure | without | with a local limit | ratio |\n|---|---|---:|---:|---:|")
    with slow_bucket(args.bucket) as bucket:
        for size, count in ((16384, args.mib * 64), (128, args.mib * 4096)):
            report(size, [[measure(args, bucket, count, size, metadata) for metadata in ({}, LOCAL)] for _ in range(args.rounds)])


if __name__ == "__main__":
    main()
