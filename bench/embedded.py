#!/usr/bin/env python3
"""What a test pays for a server of its own: the start, a stream with one message, the stop, and the removal of the store.

ringbus runs in this process by its Python package, and nats-server as a child. They take turns; the table has medians.
The library is the one in build/, unless the package is installed.
"""

import argparse
import contextlib
import os
import pathlib
import resource
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager

ROOT = pathlib.Path(__file__).resolve().parent.parent
CORES = len(os.sched_getaffinity(0))
STEPS = ("start", "first stream", "stop", "all three", "CPU time")


@contextlib.contextmanager
def ringbus_server(shards: int) -> Iterator[int]:
    import ringbus

    with ringbus.Server(shards=shards) as server:
        yield int(server.client_url.rpartition(":")[2])


@contextlib.contextmanager
def nats_server(program: str, shards: int) -> Iterator[int]:
    env = os.environ | {"GOMAXPROCS": str(max(shards, CORES))}
    with tempfile.TemporaryDirectory() as store, subprocess.Popen([program, "-js", "-sd", store, "-a", "127.0.0.1", "-p", "-1"], env=env,
                                                                  stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stderr is not None
            port = next(int(line.rpartition(":")[2]) for line in process.stderr if "Listening for client connections" in line)
            yield port
        finally:
            process.terminate()


def use_first_stream(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port), 30) as client, client.makefile("rb") as answers:
        answers.readline()
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.sendall(b'CONNECT {"verbose":false}\r\nSUB answer 1\r\n')
        for subject, body, wanted in ((b"$JS.API.STREAM.CREATE.FIRST", b'{"name":"FIRST","subjects":["first"]}', b'"did_create":true'),
                                      (b"first", b"hello", b'"seq":1')):
            client.sendall(b"PUB %s answer %d\r\n%s\r\n" % (subject, len(body), body))
            answer = answers.readline() + answers.readline()
            if wanted not in answer:
                sys.exit(f"the server answered {answer!r}")


def cpu_seconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def measure(server: AbstractContextManager[int]) -> tuple[float, ...]:
    """Returns the seconds of STEPS."""
    cpu, began = cpu_seconds(), time.perf_counter()
    with server as port:
        started = time.perf_counter()
        use_first_stream(port)
        used = time.perf_counter()
    ended = time.perf_counter()
    return started - began, used - started, ended - used, ended - began, cpu_seconds() - cpu


def find_package() -> None:
    try:
        import ringbus  # noqa: F401
    except ImportError:
        os.execve(sys.executable, [sys.executable, *sys.argv],
                  os.environ | {"PYTHONPATH": str(ROOT / "packaging/python"), "LD_LIBRARY_PATH": str(ROOT / "build")})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-r", "--rounds", type=int, default=51)
    parser.add_argument("--shards", default="1,2,32", help="a row for each number (default: %(default)s)")
    parser.add_argument("--nats-server", default=shutil.which("nats-server") or ROOT / "build-tools/bin/nats-server")
    args = parser.parse_args()
    if not shutil.which(args.nats_server):
        sys.exit("needs nats-server: see bench/README.md")
    find_package()
    print("| shards | " + " | ".join(STEPS) + " |\n|" + "---:|" * (len(STEPS) + 1))
    for shards in map(int, args.shards.split(",")):
        rounds = [(measure(ringbus_server(shards)), measure(nats_server(args.nats_server, shards))) for _ in range(args.rounds)]
        ours, theirs = ([statistics.median(step) * 1e3 for step in zip(*server)] for server in zip(*rounds))
        print(f"| {shards} | " + " | ".join(f"{a / b:.2f} ({a:.1f} / {b:.1f} ms)" for a, b in zip(ours, theirs)) + " |")


if __name__ == "__main__":
    main()
