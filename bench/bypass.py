#!/usr/bin/env python3
"""ringbus and its load without the kernel on either side, beside io_uring and nats-server on loopback (method: README.md).

  bench/bypass.py [options]        needs two cores and a build with DPDK ("./dev build dpdk"); prints a table
"""

import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, "tests"))
from harness import server as servers
from harness import timing

SERVER, GENERATOR = "10.99.0.2", "10.99.0.1"
MTUS = {"DPDK": 1500, "DPDK, MTU 9000": 9000}
# title, key, scale, the highest ratio of DPDK to io_uring that meets the target
ROWS = (("request and reply, p50, us", "p50_us", 1.0, 0.25), ("request and reply, p99, us", "p99_us", 1.0, 0.25),
        ("one to one, 128 B, CPU per message, ns", "cpu_ns", 1.0, float("inf")),
        ("one to one, 128 B, million messages/s", "msgs_per_s", 1e-6, float("inf")))


def eal(folder: str, mtu: int, role: str) -> list[str]:
    return ["--no-huge", "-m", "256", "--single-file-segments",
            "--vdev=net_memif0,%s,socket=%s/memif,socket-abstract=no,rsize=8,bsize=%d" % (role, folder, 2048 if mtu <= 1500 else 16384)]


def measure(options: argparse.Namespace, label: str, scenario: str) -> dict[str, float]:
    server_core, load_core = (str(core) for core in sorted(os.sched_getaffinity(0))[-2:])
    with contextlib.ExitStack() as stack:
        def start_load(*words: str) -> subprocess.Popen[bytes]:
            return stack.enter_context(subprocess.Popen(["taskset", "-c", load_core, options.load, scenario, str(options.seconds), *words],
                                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE))

        def start_server(config: str) -> servers.Server:
            binary = options.nats if label == "nats-server" else options.ringbus
            return stack.enter_context(servers.Server("taskset", ["-c", server_core, binary], config, base_args=()))

        if label in MTUS:
            # Only memif's client can leave all copies to its peer, as a server leaves them to a card. So the load starts first.
            folder, mtu = stack.enter_context(tempfile.TemporaryDirectory()), MTUS[label]
            load = start_load(SERVER, "4222", GENERATOR, str(mtu), *eal(folder, mtu, "role=server"))
            timing.until(lambda: os.path.exists(folder + "/memif") or load.poll() is not None)
            server = start_server('host: "%s"\ntransport { dpdk { address: "%s/24", idle: busy, mtu: %d, eal: %s } }' % (
                SERVER, SERVER, mtu, json.dumps(eal(folder, mtu, "role=client,zero-copy=yes"))))
        else:
            server = start_server('listen: "127.0.0.1:-1"')
            load = start_load("127.0.0.1", str(server.port))
        before = server.cpu_seconds()
        line = load.stdout.readline() if load.stdout else b""
        if not line:
            raise SystemExit("%s failed on %s:\n%s" % (scenario, label, server.log()))
        result = json.loads(line)
        if scenario == "flow":
            # A port that polls takes its core all the time, also before the load has connected.
            result["cpu_ns"] = 1e9 / result["msgs_per_s"] if label in MTUS else (server.cpu_seconds() - before) * 1e9 / result["messages"]
    return result


def print_table(found: dict[str, list[dict[str, float]]]) -> None:
    ports = [label for label in found if label in MTUS]
    titles = [*found, *(label + " / io_uring" for label in ports)]
    print("| measure | %s |\n|---|%s" % (" | ".join(titles), "---:|" * len(titles)))
    for title, key, scale, highest in ROWS:
        medians = {label: statistics.median(result[key] for result in results if key in result) * scale for label, results in found.items()}
        base = medians.get("nats-server")
        cells = ["%.1f" % value + (" (%.2f)" % (value / base) if base and label != "nats-server" else "") for label, value in medians.items()]
        ratios = [medians[label] / medians["io_uring"] for label in ports]
        cells += [("%.2f" if ratio <= highest else "**%.2f**") % ratio for ratio in ratios]
        print("| %s | %s |" % (title, " | ".join(cells)))


def compare(options: argparse.Namespace, run: Callable[[argparse.Namespace, str, str], dict[str, float]], ports: list[str]) -> None:
    """Measures the servers in interleaved rounds, and prints the table."""
    found: dict[str, list[dict[str, float]]] = {label: [] for label in ("nats-server", "io_uring", *ports) if options.nats or label != "nats-server"}
    for _ in range(options.rounds):
        for scenario in ("latency", "flow"):
            for label, results in found.items():
                results.append(run(options, label, scenario))
    print_table(found)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-r", "--rounds", type=int, default=5)
    parser.add_argument("-d", "--seconds", type=float, default=1.0, help="how long each measurement takes")
    parser.add_argument("--ringbus", default=os.path.join(ROOT, "build-dpdk", "ringbus"))
    parser.add_argument("--load", default=os.path.join(ROOT, "build-dpdk", "bench", "ringbus_bypass"))
    parser.add_argument("--nats", default=servers.find_oracle() or shutil.which("nats-server"), help="without one, its column is left out")
    options = parser.parse_args()
    if len(os.sched_getaffinity(0)) < 2 or not os.access(options.load, os.X_OK):
        parser.error('this needs two cores and %s, which "./dev build dpdk" makes' % options.load)
    servers.stop_servers_at_exit()
    compare(options, measure, list(MTUS))


if __name__ == "__main__":
    main()
