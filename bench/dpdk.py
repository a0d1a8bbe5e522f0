#!/usr/bin/env python3
"""ringbus on a DPDK port beside the kernel's TCP and nats-server, over the same cable (method: README.md).

  bench/dpdk.py [options]        needs root, a build with DPDK ("./dev build dpdk") and a nats-server

The cable is a veth pair with the servers in a network of their own (tests/harness/network.py); frames of 1,500 bytes, no work
left to a card that is not there. The result goes to bench/results/<date>-NAME.md.
"""

import argparse
import collections
import datetime
import json
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(HERE)
sys.path.insert(0, os.path.join(ROOT, "tests"))
from harness import network
from harness import server as servers
from harness.network import SERVER

# label: kind, options of the port
LABELS = {"af_packet busy": ("af_packet", "idle: busy"), "af_packet adaptive": ("af_packet", "idle: adaptive"),
          "af_xdp busy": ("af_xdp", "idle: busy"), "af_xdp adaptive": ("af_xdp", "idle: adaptive"),
          "uring": ("uring", ""), "epoll": ("epoll", ""), "nats-server": ("nats", "")}
PROFILE_SECONDS = 3
SAMPLES_MIN = 1000
SCENARIOS = "pub16,1to1_128,1to1_16k,fan20_128,latency"

# Whose a function is, by the library that it is in.
LAYERS = (("lwIP", "transport/dpdk/librblwip.a"), ("the driver (transport/dpdk)", "transport/dpdk/librbdpdk.a"))
# What the kernel works on, by the outermost function of its stack that says so.
PORT_SENDS = "kernel: the virtual port's sends, with the clients' TCP that they run into"
KERNEL = (("packet_sendmsg", PORT_SENDS), ("xsk_sendmsg", PORT_SENDS), ("io_uring_enter", "kernel: waiting, wakes"),
          ("", "kernel: interrupts and the rest"))


def start(options, label):
    kind, dpdk = LABELS[label]
    binary = options.nats if kind == "nats" else options.ringbus
    own = "" if kind == "nats" else "shards: 1\n"
    return network.Cabled(binary, kind, config=own, dpdk=dpdk)


def frames_between(before, after):
    return sum(after[name] - before[name] for name in ("received_frames_total", "sent_frames_total"))


def run_load(options, server, scenario, seconds):
    done = subprocess.run([options.load, "-a", SERVER, "-p", "4222", "-P", str(server.pid), "-d", str(seconds), "-w", "0.3",
                           scenario], capture_output=True, text=True, timeout=120, check=False)
    result = json.loads(done.stdout)
    if not result["ok"]:
        raise servers.ServerError("%s: %s\n%s" % (scenario, result["error"], server.log()[-500:]))
    return result


def measure(options, label, scenario):
    with start(options, label) as server:
        before = server.metrics() if server.kind in network.KINDS else {}
        result = run_load(options, server, scenario, options.seconds)
        if before:
            result["frames"] = frames_between(before, server.metrics())
        return result


# ---------------------------------------------------------------- the profile


def symbols_of(build):
    """function -> layer, of the static libraries."""
    found = {}
    for layer, path in LAYERS:
        names = subprocess.run(["nm", "--defined-only", os.path.join(build, path)], capture_output=True, text=True, check=True)
        for line in names.stdout.splitlines():
            words = line.split()
            if len(words) == 3 and words[1] in "tT":
                found[words[2].split(".")[0]] = layer
    return found


def layer_of(stack, layers):
    """stack: (function, object) from the innermost."""
    symbol, dso = stack[0]
    if "kernel" in dso or dso == "[unknown]":
        names = " ".join(name for name, _ in stack)
        return next(layer for word, layer in KERNEL if word in names)
    if "librte_net" in dso:
        return "DPDK's virtual port"
    return layers.get(symbol, "DPDK" if "librte" in dso else "ringbus and libc")


def read_stacks(data):
    """One list of (function, object) per sample."""
    text = subprocess.run(["perf", "script", "-i", data, "-F", "ip,sym,dso"], capture_output=True, text=True, check=False).stdout
    for block in text.split("\n\n"):
        stack = [(match[1].split(".")[0].split("+")[0], match[2])
                 for match in re.finditer(r"^\s*[0-9a-f]+ (.+?) \((.+)\)$", block, re.MULTILINE)]
        if stack:
            yield stack


def profile(options, label, scenario):
    """Shares of the server's time by layer, and what a frame costs."""
    layers = symbols_of(os.path.dirname(options.ringbus))
    data = os.path.join(tempfile.gettempdir(), "ringbus-perf.%d" % os.getpid())
    with start(options, label) as server:
        perf = subprocess.Popen(["perf", "record", "-q", "-g", "-e", "cpu-clock", "-F", "2000", "-p", str(server.pid), "-o", data],
                                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        while not os.path.exists(data) and perf.poll() is None:
            time.sleep(0.05)
        time.sleep(0.5)  # it has made its file, and begins
        before, cpu = server.metrics(), server.cpu_seconds()
        run_load(options, server, scenario, PROFILE_SECONDS)
        cpu = server.cpu_seconds() - cpu
        frames = frames_between(before, server.metrics())
        perf.send_signal(signal.SIGINT)
        perf.wait()
    shares: collections.Counter[str] = collections.Counter()
    functions: collections.Counter[str] = collections.Counter()
    for stack in read_stacks(data):
        shares[layer_of(stack, layers)] += 1
        functions[stack[0][0]] += 1
    os.unlink(data)
    if shares.total() < SAMPLES_MIN:
        raise servers.ServerError("perf gave %d samples only" % shares.total())
    return {"shares": shares, "functions": functions, "ns_per_frame": cpu * 1e9 / max(frames, 1), "frames": frames}


def ghz():
    """Of the time stamp counter."""
    with open("/proc/cpuinfo", encoding="ascii") as file:
        found = re.search(r"cpu MHz\s*: ([0-9.]+)", file.read())
    if found is None:
        raise servers.ServerError("/proc/cpuinfo does not say the frequency: --no-profile leaves it out")
    return float(found[1]) / 1000


# ---------------------------------------------------------------- the table


def cell(results, key, scale=1.0):
    values = [result[key] * scale for result in results if key in result]
    if not values:
        return "-"
    middle = statistics.median(values)
    return "%.0f" % middle if middle >= 100 else "%.1f" % middle


def write_table(out, found, labels, scenarios):
    out.append("| scenario | measure | " + " | ".join(labels) + " |")
    out.append("|---|---|" + "---:|" * len(labels))
    for scenario in scenarios:
        rows = ([("p50, us", "p50_us"), ("p99, us", "p99_us")] if scenario == "latency" else
                [("server's CPU per message, ns", "cpu_ns_per_msg"), ("clients' CPU per message, ns", "gen_cpu_ns_per_msg"),
                 ("1,000 messages/s", "msgs_per_s")])
        for title, key in rows:
            scale = 0.001 if key == "msgs_per_s" else 1
            cells = [cell(found[label, scenario], key, scale) for label in labels]
            out.append("| %s | %s | %s |" % (scenario, title, " | ".join(cells)))


def write_profile(out, label, scenario, result):
    clock = ghz()
    out += ["", "## Where the time goes: %s, %s" % (label, scenario), "",
            "%d frames in and out, %.0f ns of the server's CPU for each (%.0f cycles at %.2f GHz), of which:" %
            (result["frames"], result["ns_per_frame"], result["ns_per_frame"] * clock, clock), "",
            "| layer | share | cycles per frame |", "|---|---:|---:|"]
    samples = result["shares"].total()
    for layer, count in result["shares"].most_common():
        out.append("| %s | %.1f %% | %.0f |" % (layer, 100 * count / samples, count / samples * result["ns_per_frame"] * clock))
    out += ["", "The dearest functions: " + ", ".join("`%s` %.1f %%" % (name, 100 * count / samples)
                                                      for name, count in result["functions"].most_common(12)) + "."]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-r", "--rounds", type=int, default=5)
    parser.add_argument("-d", "--seconds", type=float, default=1.0, help="how long each flow is measured")
    parser.add_argument("-s", "--scenarios", default=SCENARIOS)
    parser.add_argument("-l", "--labels", default=",".join(LABELS))
    parser.add_argument("-n", "--name", default="dpdk")
    parser.add_argument("--ringbus", default=os.path.join(ROOT, "build-dpdk", "ringbus"))
    parser.add_argument("--load", default=os.path.join(ROOT, "build-dpdk", "bench", "ringbus_load"))
    parser.add_argument("--nats", default=servers.find_oracle() or shutil.which("nats-server") or os.path.expanduser("~/go/bin/nats-server"))
    parser.add_argument("--no-profile", action="store_true")
    options = parser.parse_args()
    labels, scenarios = options.labels.split(","), options.scenarios.split(",")
    servers.stop_servers_at_exit()
    network.enter()
    found: dict[tuple[str, str], list[dict]] = {}
    for number in range(options.rounds):
        for scenario in scenarios:
            print("round %d of %d: %s" % (number + 1, options.rounds, scenario), file=sys.stderr)
            for label in labels:
                found.setdefault((label, scenario), []).append(measure(options, label, scenario))
    commit = subprocess.run(["git", "-C", ROOT, "describe", "--always", "--dirty"], capture_output=True, text=True, check=False)
    out = ["# Benchmark, %s, %s" % (datetime.date.today(), options.name), "",
           "- Machine: %d cores, Linux %s" % (os.cpu_count() or 1, os.uname().release),
           "- ringbus: commit %s, one shard; %s" % (commit.stdout.strip(), servers.version_text(options.nats)),
           "- Command: `bench/dpdk.py %s`" % " ".join(sys.argv[1:]),
           "- Rounds: %d, interleaved; %g s per flow after 0.3 s of warm-up; medians" % (options.rounds, options.seconds), ""]
    out += ["`af_packet` and `af_xdp` are ringbus on a DPDK port of that kind, the others use the kernel's TCP.", ""]
    write_table(out, found, labels, scenarios)
    if not options.no_profile:
        for label in labels:
            if LABELS[label][0] in network.KINDS:
                write_profile(out, label, "1to1_128", profile(options, label, "1to1_128"))
    text = "\n".join(out) + "\n"
    target = os.path.join(HERE, "results", "%s-%s.md" % (datetime.date.today(), options.name))
    with open(target, "w", encoding="utf-8") as file:
        file.write(text)
    print(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
