#!/usr/bin/env python3
"""What a long stream of small messages in a bucket costs its server: disk, memory and the time of a restart.

  objects_index.py [--messages N] [--server PATH]

Each kind of stream gets N messages of about 100 bytes, and then ten times as many on the same subjects. The bucket is MinIO.
"""

import argparse
import pathlib
import random
import statistics
import time
from collections.abc import Callable

import objects
from objects import MIB, Client, Server

RESTARTS = 7
CYCLE = 200_000  # messages, after which a load repeats itself
# kind: its subjects, and the subject and size of each message
KINDS: dict[str, tuple[int, Callable[[int], tuple[int, int]]]] = {
    "1,000 subjects in turn, one size": (1000, lambda at: (at % 1000, 100)),
    "10,000 subjects in turn, one size": (10_000, lambda at: (at % 10_000, 100)),
    "1,000 subjects and 100 sizes at random": (1000, lambda _: (random.randrange(1000), random.randrange(50, 150))),
    "10,000 subjects at random, one size": (10_000, lambda _: (random.randrange(10_000), 100)),
}


def wait_offloaded(server: Server, count: int) -> None:
    with Client(server.port) as client:
        while (info := client.ask("$JS.API.STREAM.INFO.S"))["object_storage"]["local_bytes"] > 2 * MIB:
            time.sleep(0.05)
        assert info["state"]["messages"] >= count, info


def wait_for_short_log(server: Server) -> None:
    """A start reads the log, whose length follows the last seconds of load and not the stream."""
    while sum(path.stat().st_size for path in list(server.store.rglob("*.wal")) if path.exists()) > 16 * MIB:
        time.sleep(0.5)


def restart_s(server: Server) -> float:
    """Until the stream answers."""
    server.stop()
    begun = time.monotonic()
    server.start(awaits_bucket=False)
    with Client(server.port) as client:
        client.ask("$JS.API.STREAM.INFO.S")
    return time.monotonic() - begun


def measure(server: Server, subjects: int, count: int) -> list[float]:
    wait_offloaded(server, count)
    loaded = server.resident_bytes()
    wait_for_short_log(server)
    seconds = statistics.median(restart_s(server) for _ in range(RESTARTS))
    with Client(server.port) as client:
        client.send_all([b"".join(objects.publication(b"s.%d" % at, 100) for at in range(subjects))], subjects, subjects)
    disk = sum(path.stat().st_blocks * 512 for path in server.store.rglob("*.ckpt"))
    return [disk / count, loaded / MIB, server.resident_bytes() / MIB, seconds * 1000]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--messages", type=int, default=2_000_000)
    parser.add_argument("--server", type=pathlib.Path, default=objects.ROOT / "build/ringbus")
    args = parser.parse_args()
    print("| stream | messages | bytes of index for each | MiB after the load | MiB after a restart and a publish to each subject | restart, ms |")
    print("|---|---:|---:|---:|---:|---:|")
    for kind, (subjects, message) in KINDS.items():
        lines = [objects.publication(b"s.%d" % subject, size) for subject, size in map(message, range(CYCLE))]
        batches = [b"".join(lines[at:at + 500]) for at in range(0, CYCLE, 500)]
        with objects.minio() as bucket, objects.running(args.server, bucket, 1) as server:
            with Client(server.port) as client:
                client.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "metadata": {"ringbus.local_bytes": "1MB"}})
            for before, count in ((0, args.messages), (args.messages, 10 * args.messages)):
                with Client(server.port) as client:
                    client.send_all(batches, 500, count - before)
                disk, loaded, restarted, restart_ms = measure(server, subjects, count)
                print(f"| {kind} | {count} | {disk:.1f} | {loaded:.0f} | {restarted:.0f} | {restart_ms:.0f} |", flush=True)


if __name__ == "__main__":
    main()
