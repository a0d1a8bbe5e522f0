#!/usr/bin/env python3
"""What object storage costs and gives: a stream with a local limit, beside the same stream without one.

  objects.py [-r ROUNDS] [--shards N] [--mib MIB]

The bucket is MinIO ("./dev setup full" installs it), behind a relay that adds 30 ms to each request. Each measurement has a
fresh server and store in build/, the configurations take turns, and the table has medians.
"""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import json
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
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.append(str(ROOT / "tests/support"))
import s3

DELAY_S = 0.03
MIB = 1 << 20
WINDOW_BYTES, WINDOW_MAX = 4 * MIB, 1000  # of publishes in flight
DOWNLOADS = 16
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


# ---------------------------------------------------------------- a server and its client

class Client:
    """Counts what it receives instead of parsing it, so that it is not the limit."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.lines = self.socket.makefile("rb")
        self.lines.readline()
        self.socket.sendall(b'CONNECT {"verbose":false}\r\nSUB r 1\r\n')

    def ask(self, subject: str, body: Any = None) -> Any:
        text = b"" if body is None else json.dumps(body).encode()
        self.socket.sendall(b"PUB %s r %d\r\n%s\r\n" % (subject.encode(), len(text), text))
        while not (line := self.lines.readline()).startswith(b"MSG"):
            self.socket.sendall(b"PONG\r\n")
        answer = json.loads(self.lines.read(int(line.split()[-1]) + 2))
        assert "error" not in answer, answer
        return answer

    def publish(self, count: int, size: int) -> None:
        half = min(WINDOW_BYTES // size, WINDOW_MAX) // 2
        batch = (b"PUB s r %d\r\n%s\r\n" % (size, os.urandom(size // 2).hex().encode())) * half
        sent = answered = 0
        while answered < count:
            while sent < count and sent - answered <= half:
                self.socket.sendall(batch)
                sent += half
            acks = self.socket.recv(MIB)
            assert acks and b"error" not in acks, acks[:300]
            answered += acks.count(b"}")
        while answered < sent:
            answered += self.socket.recv(MIB).count(b"}")

    def replay(self, count: int, size: int) -> None:
        self.ask("$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "ack_policy": "none"}})
        self.socket.sendall(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C r %d\r\n%d\r\n" % (len(str(count)), count))
        buffer, left = bytearray(MIB), count * (size + 50)  # a little less than all, with their first lines
        while left > 0:
            left -= self.socket.recv_into(buffer)


@dataclasses.dataclass
class Server:
    process: subprocess.Popen[bytes]
    port: int
    monitor: int

    def cpu_s(self) -> float:
        return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{self.process.pid}/task").glob("*/schedstat")) / 1e9

    def metric(self, name: str) -> int:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.monitor}/metrics") as page:
            return sum(int(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(name))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextlib.contextmanager
def running(bucket: s3.Endpoint, shards: int) -> Iterator[Server]:
    port, monitor = free_port(), free_port()
    with tempfile.TemporaryDirectory(prefix="bench-store.", dir=ROOT / "build") as store:
        config = pathlib.Path(store, "server.conf")
        config.write_text(f'listen: "127.0.0.1:{port}"\nhttp: "127.0.0.1:{monitor}"\nshards: {shards}\n'
                          f'jetstream {{ store_dir: "{store}/js", {bucket.block()} }}\n', encoding="utf-8")
        with subprocess.Popen([ROOT / "build/ringbus", "-c", config], stderr=subprocess.PIPE) as process:
            try:
                assert process.stderr is not None
                awaited = {b"Server is ready", b"is ready; uploads"}
                while awaited:
                    line = process.stderr.readline()
                    assert line, "the server has ended"
                    awaited = {text for text in awaited if text not in line}
                yield Server(process, port, monitor)
            finally:
                process.terminate()
    os.sync()


# ---------------------------------------------------------------- measurements

def download_rate(bucket: s3.Endpoint) -> float:
    names = bucket.names("objects/")
    begun = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(DOWNLOADS) as pool:
        total = sum(pool.map(lambda name: len(bucket.request("GET", name)[1]), names))
    return total / MIB / (time.monotonic() - begun)


def measure_reads(server: Server, client: Client, bucket: s3.Endpoint, count: int, size: int) -> dict[str, float]:
    before = server.metric('ringbus_bucket_requests_total{verb="get"}'), server.metric("ringbus_bucket_received_bytes_total")
    client.ask("$JS.API.STREAM.MSG.GET.S", {"seq": count // 3})
    figures = {"requests of a get": float(server.metric('ringbus_bucket_requests_total{verb="get"}') - before[0]),
               "KiB of a get": (server.metric("ringbus_bucket_received_bytes_total") - before[1]) / 1024,
               "plain downloads, MiB/s": download_rate(bucket)}
    begun = time.monotonic()
    client.replay(count, size)
    figures["replay, MiB/s"] = count * size / MIB / (time.monotonic() - begun)
    return figures


def measure(bucket: s3.Endpoint, shards: int, count: int, size: int, metadata: dict[str, str]) -> dict[str, float]:
    with running(bucket, shards) as server:
        client = Client(server.port)
        client.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "metadata": metadata})
        begun, cpu_s = time.monotonic(), server.cpu_s()
        client.publish(count, size)
        figures = {"publishes per s": count / (time.monotonic() - begun)}
        while metadata and client.ask("$JS.API.STREAM.INFO.S")["object_storage"]["local_bytes"] > 64 * MIB:
            time.sleep(0.05)
        figures["CPU per message, ns"] = (server.cpu_s() - cpu_s) / count * 1e9
        if metadata:
            figures["requests per GiB"] = server.metric("ringbus_bucket_requests_total") / server.metric("ringbus_bucket_sent_bytes_total") * 1024 * MIB
            figures |= measure_reads(server, client, bucket, count, size)
    for name in bucket.names():
        bucket.request("DELETE", name)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-r", "--rounds", type=int, default=5)
    parser.add_argument("--shards", type=int, default=1)
    parser.add_argument("--mib", type=int, default=1024, help="that the messages of 16 KiB have together; those of 128 B have a quarter")
    args = parser.parse_args()
    if s3.program("minio-server") is None:
        sys.exit("MinIO is not installed: run ./dev setup full, with micromamba")
    print("| message | measure | without | with a local limit | ratio |\n|---|---|---:|---:|---:|")
    with tempfile.TemporaryDirectory(prefix="bench-bucket.") as folder, s3.minio(pathlib.Path(folder)) as direct:
        bucket = delayed(direct)
        for size, count in ((16384, args.mib * 64), (128, args.mib * 2048)):
            rounds = [[measure(bucket, args.shards, count, size, metadata) for metadata in ({}, LOCAL)] for _ in range(args.rounds)]
            plain, tiered = ({name: statistics.median(one[name] for one in column) for name in column[0]} for column in zip(*rounds))
            plain["replay, MiB/s"] = tiered.pop("plain downloads, MiB/s")
            for name, value in tiered.items():
                without = f"{plain[name]:.0f} | {value:.0f} | {value / plain[name]:.2f}" if name in plain else f"| {value:.0f} |"
                print(f"| {size} B | {name} | {without} |", flush=True)


if __name__ == "__main__":
    main()
