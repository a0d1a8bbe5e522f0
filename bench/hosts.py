#!/usr/bin/env python3
"""ringbus over DPDK and over io_uring between two hosts (method: README.md). Run it on the one that makes the load.

  bench/hosts.py --on "ssh root@far" --kernel 10.0.1.2 --dpdk 10.0.0.2/24      both hosts have a build with DPDK at the same path
  bench/hosts.py --namespaces                                                  tries it on this machine; needs root
"""

import argparse
import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator

from bypass import ROOT, compare

sys.path.insert(0, os.path.join(ROOT, "tests"))
from harness import network, timing

END = "end of the command"
START = """folder=$(mktemp -d)
printf %%s %s >"$folder/server.conf"
%s -c "$folder/server.conf" >"$folder/log" 2>&1 </dev/null &
server=$!
trap 'kill $server; wait $server; rm -r "$folder"' EXIT
trap exit HUP PIPE"""


class Remote:
    """A server on the other host. A shell there takes commands from its input, and ends the server when that input ends."""

    def __init__(self, on: str, command: str, config: str) -> None:
        self.shell = subprocess.Popen([*shlex.split(on), "sh"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.ask(START % (shlex.quote(config), command))

    def ask(self, command: str) -> str:
        assert self.shell.stdin and self.shell.stdout
        with contextlib.suppress(BrokenPipeError):
            print("%s\necho '%s'" % (command, END), file=self.shell.stdin, flush=True)
        lines: list[str] = []
        while (line := self.shell.stdout.readline()).strip() != END:
            if not line:
                raise SystemExit("the shell on the other host has ended")
            lines.append(line)
        return "".join(lines)

    def log(self) -> str:
        return self.ask('cat "$folder/log"')

    def wait_until_ready(self) -> None:
        timing.until(lambda: "Server is ready" in self.log() or not self.ask("kill -0 $server 2>/dev/null && echo runs"))
        if "Server is ready" not in self.log():
            raise SystemExit("the server does not start:\n" + self.log())

    def cpu_ns(self) -> int:
        return sum(int(line.split()[0]) for line in self.ask("cat /proc/$server/task/*/schedstat").splitlines())

    def close(self) -> None:
        self.shell.communicate()


def measure(options: argparse.Namespace, label: str, scenario: str) -> dict[str, float]:
    address, own_port = options.kernel, []
    config = "" if label == "nats-server" else "shards: 1\n"
    if label == "DPDK":
        address = options.dpdk.partition("/")[0]
        block = {"address": options.dpdk, "idle": "busy", "mtu": options.mtu, "eal": shlex.split(options.eal)}
        config += "transport { dpdk %s }\n" % json.dumps(block | ({"port": options.port} if options.port else {}))
        own_port = [options.own_address, str(options.mtu), *shlex.split(options.own_eal)] if options.own_address else []
    command = "taskset -c %d %s" % (options.core, shlex.quote(options.nats if label == "nats-server" else options.ringbus))
    with contextlib.closing(Remote(options.on, command, config + 'listen: "%s:4222"\n' % address)) as server:
        server.wait_until_ready()
        if label == "DPDK":
            timing.until(lambda: "the link is up" in server.log(), 10)
        before = server.cpu_ns()
        load = subprocess.run(["taskset", "-c", str(options.own_core), options.load, scenario, str(options.seconds), address, "4222", *own_port],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False)
        if load.returncode != 0:
            raise SystemExit("%s failed on %s:\n%s" % (scenario, label, server.log()))
        result = json.loads(load.stdout)
        if scenario == "flow":
            # A port that polls takes its core all the time, also before the load has connected.
            result["cpu_ns"] = 1e9 / result["msgs_per_s"] if label == "DPDK" else (server.cpu_ns() - before) / result["messages"]
    return result


@contextlib.contextmanager
def namespaces(options: argparse.Namespace) -> Iterator[None]:
    """Makes this process and another network the two hosts, with one cable for the kernel and one for DPDK."""
    network.enter()
    with network.namespace() as far:
        for name, own in (("kernel", "10.99.1.1/24"), ("dpdk", "10.99.0.1/24")):
            network.cable(name, name + "-far")
            network.ip("link", "set", name + "-far", "up", "netns", far)
            network.ip("address", "add", own, "dev", name)
            network.ip("link", "set", name, "up")
        network.ip("address", "add", "10.99.1.2/24", "dev", "kernel-far", of=far)
        options.on, options.kernel, options.dpdk = "nsenter --net=/proc/%d/ns/net" % far, "10.99.1.2", "10.99.0.2/24"
        options.eal, options.nats = "--no-huge -m 256 --vdev=net_af_packet0,iface=dpdk-far,framecnt=8192", options.nats or shutil.which("nats-server")
        options.core = min(os.sched_getaffinity(0))
        yield


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--on", help="the command that runs another command on the server's host")
    parser.add_argument("--kernel", help="an address of that host's kernel")
    parser.add_argument("--dpdk", help="the address for its DPDK port, with the network's bits")
    parser.add_argument("--port", help="its card, if several are bound")
    parser.add_argument("--eal", default="", help="further arguments for its DPDK, as in --eal='-m 1024'")
    parser.add_argument("--mtu", type=int, default=1500)
    parser.add_argument("--own-address", help="the load on DPDK uses this host's bound card, with this address in a network of 24 bits; else the kernel")
    parser.add_argument("--own-eal", default="")
    parser.add_argument("--core", type=int, default=1, help="of the server")
    parser.add_argument("--own-core", type=int, default=max(os.sched_getaffinity(0)))
    parser.add_argument("--namespaces", action="store_true", help="both hosts are network namespaces of this machine")
    parser.add_argument("-r", "--rounds", type=int, default=5)
    parser.add_argument("-d", "--seconds", type=float, default=1.0, help="how long each measurement takes")
    parser.add_argument("--ringbus", default=os.path.join(ROOT, "build-dpdk", "ringbus"), help="on the server's host")
    parser.add_argument("--nats", help="nats-server on the server's host; without it, its column is left out")
    parser.add_argument("--load", default=os.path.join(ROOT, "build-dpdk", "bench", "ringbus_bypass"))
    options = parser.parse_args()
    if not options.namespaces and not (options.on and options.kernel and options.dpdk):
        parser.error("this needs --on, --kernel and --dpdk, or --namespaces")
    if not os.access(options.load, os.X_OK):
        parser.error('this needs %s, which "./dev build dpdk" makes' % options.load)
    with namespaces(options) if options.namespaces else contextlib.nullcontext():
        compare(options, measure, ["DPDK"])


if __name__ == "__main__":
    main()
