#!/usr/bin/env python3
"""Measures the take-over of a store of nats-server (docs/internals/takeover.md).

  takeover.py pause RINGBUS NATS_SERVER [--megabytes N] [--streams N] [--servers N] [--rounds N] [--ways restart,ahead,plain]

fills a cluster of nats-servers in $TMPDIR, with a consumer on each stream. Each way then stops all servers and starts all: nats-server
again, ringbus after --copy-ahead, or ringbus without it. A pause lasts from the signal until a stream acknowledges a publish, or its
consumer delivers. The table has that of the last stream, and standard error also that of the median one.

  takeover.py speed RINGBUS STORE_DIR [--rounds N] [--flags "FLAG..."]

takes a store of a stopped nats-server that ringbus has not run on. Each round copies it with `cp` and `sync`, writes as many bytes
with `dd`, and takes it over, each time from a cold page cache and into a directory beside it.
"""

import argparse
import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))
from harness import jetstream, js_servers
from harness import server as servers
from harness.checks import until
from harness.clusters import Cluster

MIB = 1 << 20
PATIENCE = 1800.0  # seconds for a start, or a pause
WINDOW_BYTES = 4 * MIB
WAYS = ("restart", "ahead", "plain")


# ---- the pause

def on_all(cluster: Any, action: Callable[[Any], object]) -> None:
    with concurrent.futures.ThreadPoolExecutor(len(cluster.nodes)) as pool:
        list(pool.map(action, cluster.nodes))


def start_all(cluster: Any, binary: str) -> None:
    def start(node: Any) -> None:
        node.binary = binary
        node.configure().start()
    on_all(cluster, start)


def await_health(cluster: Any) -> None:
    until("healthy servers", lambda: not any(node.ailment() for node in cluster.nodes), PATIENCE)


def store_all(cluster: Any, subjects: list[str], body: bytes) -> None:
    window = max(1, min(200, WINDOW_BYTES // len(body)))
    with cluster.connect() as js:
        for at in range(0, len(subjects), window):
            inbox, part = js.inbox(), subjects[at:at + window]
            for subject in part:
                js.publish(subject, body, None, inbox)
            if sum(b'"seq"' in one.body and b'"error"' not in one.body for one in js.collect(inbox, len(part), PATIENCE)) < len(part):
                sys.exit("nats-server has refused a message")


def fill(cluster: Any, streams: list[str], options: argparse.Namespace) -> None:
    for name in streams:
        until("a stream", lambda name=name: cluster.add(name, num_replicas=min(3, options.servers)))
        config = {"durable_name": "worker", "ack_policy": "explicit", "deliver_policy": "new"}
        until("a consumer", lambda name=name, config=config: cluster.done(f"CONSUMER.CREATE.{name}.worker", {"stream_name": name, "config": config}))
    await_health(cluster)
    store_all(cluster, streams * max(1, options.megabytes * MIB // options.size // len(streams)), os.urandom(options.size))


def probe(js: Any, streams: list[str], begun: float) -> dict[str, list[float]]:
    """Repeats a publish and a pull for each stream until they succeed. Returns the seconds from `begun` to each success."""
    inbox = js.inbox()[:-1]
    ended: dict[str, dict[str, float]] = {"publishers": {}, "workers": {}}
    period = max(0.1, len(streams) / 1000)
    pull = json.dumps({"batch": 1, "expires": int(period * 1e9)})
    while any(len(done) < len(streams) for done in ended.values()):
        for name in streams:
            if name not in ended["publishers"]:
                js.publish(name, "probe", None, inbox + name)
            if name not in ended["workers"]:
                js.publish(f"$JS.API.CONSUMER.MSG.NEXT.{name}.worker", pull, None, inbox + "pull")
        again = time.monotonic() + period
        while one := js.take(lambda one: isinstance(one, jetstream.Message), again - time.monotonic()):
            if one.reply.startswith("$JS.ACK."):
                js.publish(one.reply, "+ACK")
                ended["workers"].setdefault(one.subject, time.monotonic() - begun)
            elif b'"seq"' in one.body and b'"error"' not in one.body:
                ended["publishers"].setdefault(json.loads(one.body)["stream"], time.monotonic() - begun)
        if time.monotonic() > begun + PATIENCE or js.client.error:
            sys.exit("the streams do not come back")
    return {who: list(done.values()) for who, done in ended.items()}


def give_up_ringbus(cluster: Any, nats: str) -> None:
    on_all(cluster, lambda node: node.kill())
    for name in cluster.names:
        store = pathlib.Path(cluster.store(name), "jetstream")
        for path in [*store.glob("[0-9]*"), store / ".takeover"]:
            shutil.rmtree(path)
    start_all(cluster, nats)


def pause_of(way: str, cluster: Any, streams: list[str], options: argparse.Namespace) -> tuple[dict[str, list[float]], str]:
    """Returns the pauses, and what the first server says about its take-over."""
    await_health(cluster)
    if way == "ahead":
        for _ in range(2):
            on_all(cluster, lambda node: subprocess.run([options.ringbus, "-c", node.config_path, "--copy-ahead"], check=True, capture_output=True))
    store_all(cluster, streams, b"after the copy")
    begun = time.monotonic()
    on_all(cluster, lambda node: node.stop())
    start_all(cluster, options.nats_server if way == "restart" else options.ringbus)
    with cluster.connect() as js:
        pauses = probe(js, streams, begun)
    logs = "\n".join(node.log() for node in cluster.nodes)
    said = ""
    if way != "restart":
        said = "the import %s; %d streams read whole, %d snapshots with files" % (
            re.findall("take-over: (took .*)", logs)[0], logs.count("is read whole"), logs.count("gets a snapshot"))
        give_up_ringbus(cluster, options.nats_server)
    return pauses, said


def pause_cell(last: dict[tuple[str, str], list[float]], who: str, way: str) -> str:
    """The median, and its ratio to that of a restart."""
    seconds, restarts = statistics.median(last[who, way]), last.get((who, "restart"))
    return f"{seconds:.1f}" + (f" ({seconds / statistics.median(restarts):.2f})" if restarts and way != "restart" else "")


def measure_pause(options: argparse.Namespace) -> None:
    servers.stop_servers_at_exit()
    servers.START_SECONDS = servers.STOP_SECONDS = PATIENCE
    names = [f"n{at + 1}" for at in range(options.servers)]
    streams = [f"S{at}" for at in range(options.streams)]
    texts = [js_servers.config(name).replace("max_file_store: 1G, ", "") for name in names]
    last: dict[tuple[str, str], list[float]] = {}
    with Cluster([options.nats_server] * len(names), texts, block="" if len(names) > 1 else None, names=names) as cluster:
        cluster.callback(cluster.stop, signal.SIGKILL)
        start_all(cluster, options.nats_server)
        fill(cluster, streams, options)
        for way in options.ways.split(",") * options.rounds:
            pauses, said = pause_of(way, cluster, streams, options)
            for who, seconds in pauses.items():
                last.setdefault((who, way), []).append(max(seconds))
            print("%-8s" % way, *("%s %.1f s, the last %.1f s;" % (who, statistics.median(seconds), max(seconds))
                                  for who, seconds in pauses.items()), said, file=sys.stderr)
    print("| way | publishers, s | workers, s |\n|---|---:|---:|")
    for way in options.ways.split(","):
        print(f"| {way} |", *(pause_cell(last, who, way) + " |" for who in ("publishers", "workers")))


# ---- the speed

def copy(options: argparse.Namespace, target: str, unused: int) -> int:
    subprocess.run(["cp", "-r", "--reflink=never", options.store, target], check=True)
    os.sync()
    return 0


def write(unused: argparse.Namespace, target: str, size: int) -> int:
    subprocess.run(["dd", "if=/dev/zero", "of=%s/zeros" % target, "bs=4M", "count=%d" % (size // (4 * MIB)), "oflag=direct", "conv=fsync",
                    "status=none"], check=True)
    return 0


def take_over(options: argparse.Namespace, target: str, unused: int) -> int:
    """Returns the peak of resident memory."""
    command = [options.ringbus, "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", target, "--take-over", options.store, *options.flags.split()]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        if not any("Server is ready" in line for line in server.stderr or ()):
            sys.exit("%s has failed" % " ".join(command))
        status = pathlib.Path("/proc/%d/status" % server.pid).read_text(encoding="utf-8")
        server.kill()
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) * 1024


def measure_speed(options: argparse.Namespace) -> None:
    files = [path for path in pathlib.Path(options.store).rglob("*") if path.is_file()]
    size = sum(path.stat().st_size for path in files)
    speeds: dict[str, list[float]] = {}
    memory = 0
    jobs: list[Callable[[argparse.Namespace, str, int], int]] = [copy, write, take_over]
    for job in jobs * options.rounds:
        os.sync()
        for path in files:
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with tempfile.TemporaryDirectory(dir=os.path.dirname(options.store)) as target:
            begun = time.monotonic()
            memory = max(memory, job(options, target, size))
            speeds.setdefault(job.__name__, []).append(size / MIB / (time.monotonic() - begun))
    medians = {name: statistics.median(values) for name, values in speeds.items()}
    for name, values in speeds.items():
        print("%-10s %4.0f MiB/s (%.0f to %.0f); the take-over has %.2f of that" %
              (name, medians[name], min(values), max(values), medians["take_over"] / medians[name]))
    print("%.2f GiB; at most %d MiB of memory" % (size / MIB / 1024, memory // MIB))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    pause, speed = commands.add_parser("pause"), commands.add_parser("speed")
    for command, measure in ((pause, measure_pause), (speed, measure_speed)):
        command.add_argument("ringbus", type=os.path.abspath)
        command.add_argument("--rounds", type=int, default=3)
        command.set_defaults(measure=measure)
    pause.add_argument("nats_server", type=os.path.abspath)
    pause.add_argument("--megabytes", type=int, default=200, help="of all streams together")
    pause.add_argument("--size", type=int, default=4096, help="bytes of a message")
    pause.add_argument("--streams", type=int, default=10)
    pause.add_argument("--servers", type=int, default=3)
    pause.add_argument("--ways", default=",".join(WAYS))
    speed.add_argument("store", type=os.path.abspath)
    speed.add_argument("--flags", default="", help="for ringbus")
    options = parser.parse_args()
    if not set(getattr(options, "ways", WAYS[0]).split(",")) <= set(WAYS):
        parser.error("the ways are " + ", ".join(WAYS))
    options.measure(options)


if __name__ == "__main__":
    main()
