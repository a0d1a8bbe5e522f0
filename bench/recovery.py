#!/usr/bin/env python3
"""How long a new cluster takes to recover all streams of a lost one from the bucket, beside a download of that bucket.

  recovery.py [-r ROUNDS] [--mib MIB] [--streams N] [--volume MIB] [--server PATH] [--bucket minio|light]

It needs root, since each of the three new servers gets a small volume. The bucket answers 30 ms late, as in objects.py.
"""

import argparse
import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import Any

from objects import MIB, ROOT, Client, Server, download_s, free_port, s3, slow_bucket

BODY_BYTES = 1024
BATCH_MESSAGES = 256
WAIT_S = 600


def answer_of(client: Client, subject: str, body: Any = None) -> Any:
    """Asks again while the cluster has no leader for the request."""
    for _ in range(WAIT_S * 10):
        answer = json.loads(client.request(subject, json.dumps(body or {}).encode()))
        if answer.get("error", {}).get("code") != 503:
            assert "error" not in answer, answer
            return answer
        time.sleep(0.1)
    raise TimeoutError(subject)


@contextlib.contextmanager
def volume(folder: pathlib.Path, size: int) -> Iterator[None]:
    image = folder.with_suffix(".image")
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", image, f"{size // 1024}k"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop", image, folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", folder], check=True)


@contextlib.contextmanager
def cluster(program: pathlib.Path, bucket: s3.Endpoint, volume_bytes: int | None) -> Iterator[list[Server]]:
    """Its servers are killed at the end."""
    routes = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-store.", dir=ROOT / "build")))
        servers = []
        for number, route in enumerate(routes):
            store = folder / f"n{number}"
            store.mkdir()
            if volume_bytes is not None:
                stack.enter_context(volume(store, volume_bytes))
            server = Server(program, store, bucket, 1)
            with (store / "server.conf").open("a", encoding="utf-8") as config:
                config.write(f'server_name: n{number}\naccounts {{ "$SYS" {{ users: [{{ user: sys, password: sys }}] }} }}\n'
                             f'cluster {{ name: C, listen: "{route}", routes: {json.dumps([f"nats://{one}" for one in routes])} }}\n')
            server.start()
            stack.callback(server.kill)
            servers.append(server)
        yield servers


def fill(client: Client, streams: int, each: int) -> None:
    """Returns when the bucket has a manifest with all messages of each stream."""
    for number in range(streams):
        config = {"name": f"S{number}", "subjects": [f"s{number}.*"], "num_replicas": 3, "metadata": {"ringbus.local_bytes": "1MB"}}
        answer_of(client, f"$JS.API.STREAM.CREATE.S{number}", config)
        batches = [b"".join(b"PUB s%d.%d r %d\r\n%s\r\n" % (number, key, BODY_BYTES, os.urandom(BODY_BYTES))
                            for key in range(BATCH_MESSAGES)) for _ in range(4)]
        client.send_all(batches, BATCH_MESSAGES, each)
    for number in range(streams):
        while (info := answer_of(client, f"$JS.API.STREAM.INFO.S{number}"))["object_storage"].get("manifest", "") < info["state"]["last_ts"]:
            time.sleep(0.2)


def has_all_replicas(client: Client, stream: str, count: int) -> bool:
    info = answer_of(client, "$JS.API.STREAM.INFO." + stream)
    assert info["state"]["messages"] == count
    return sum(replica["current"] for replica in info["cluster"].get("replicas", [])) == 2


def recover(servers: list[Server], streams: int, each: int) -> dict[str, float]:
    with Client(servers[0].port, user="sys") as admin, Client(servers[0].port) as client:
        answer_of(client, "$JS.API.STREAM.NAMES")
        begun = time.monotonic()
        while not (answer := answer_of(admin, "$JS.API.META.RECOVER"))["done"]:
            pass
        figures = {"all streams serve, s": time.monotonic() - begun}
        assert answer["recovered"] == streams
        for number in range(streams):
            while not has_all_replicas(client, f"S{number}", each):
                time.sleep(0.05)
    disks = [os.statvfs(server.store) for server in servers]
    return figures | {"all have three replicas, s": time.monotonic() - begun,
                      "read, MiB": sum(server.metric("ringbus_bucket_received_bytes_total") for server in servers) / MIB,
                      "uploaded, MiB": sum(server.metric("ringbus_bucket_sent_bytes_total") for server in servers) / MIB,
                      "the fullest volume, MiB": max((disk.f_blocks - disk.f_bfree) * disk.f_frsize for disk in disks) / MIB}


def wait_for_marks(bucket: s3.Endpoint) -> None:
    """A recovery waits until the marks of the lost servers have expired. New servers take longer than that to arrive."""
    until_ns = max((int(name.rsplit("-", 1)[1], 16) for name in bucket.names("owners/")), default=0)
    time.sleep(max(0, until_ns / 1e9 - time.time()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-r", "--rounds", type=int, default=3)
    parser.add_argument("--mib", type=int, default=4096, help="that all streams have together")
    parser.add_argument("--streams", type=int, default=100)
    parser.add_argument("--volume", type=int, default=512, help="MiB of each new server's disk")
    parser.add_argument("--server", type=pathlib.Path, default=ROOT / "build/ringbus")
    parser.add_argument("--bucket", choices=("minio", "light"), default="minio")
    args = parser.parse_args()
    each = -(-args.mib * MIB // (BODY_BYTES * args.streams * BATCH_MESSAGES)) * BATCH_MESSAGES
    rounds = []
    with slow_bucket(args.bucket) as bucket:
        with cluster(args.server, bucket, None) as servers, Client(servers[0].port) as client:
            fill(client, args.streams, each)
        for _ in range(args.rounds):
            downloaded = {"a download of the bucket, s": download_s(bucket)}
            wait_for_marks(bucket)
            with cluster(args.server, bucket, args.volume * MIB) as servers:
                rounds.append(recover(servers, args.streams, each) | downloaded)
    print(f"| {args.mib} MiB in {args.streams} streams | median |\n|---|---:|")
    for name in rounds[0]:
        print(f"| {name} | {statistics.median(one[name] for one in rounds):.1f} |")


if __name__ == "__main__":
    main()
