#!/usr/bin/env python3
"""app_js_sync with several numbers of shards, on a drive that QEMU throttles.

An emulated server keeps only about 30 writes a second busy, so that is the limit. The table has medians, and the rate of writes
by QEMU's count, which shows whether the drive was at its limit. It needs what "./dev sweep cards" installs, and mkfs.ext4.
"""

import argparse
import collections
import contextlib
import json
import pathlib
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tests"))
from harness import guest

MODULES = ["virtio_pci", "virtio_blk", "crc32c_generic", "ext4"]
INIT = f"""#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /dev /proc /sys /tmp /disk && mount -t proc proc /proc && mount -t sysfs sysfs /sys && mount -t devtmpfs dev /dev
modprobe -a {" ".join(MODULES)} && mount -t ext4 /dev/vda /disk
ip link set lo up
stty -echo
echo "<<<0>>>"
PS1= PS2= exec sh -s +i
"""


def make_image(root: pathlib.Path, programs: dict[str, str]) -> pathlib.Path:
    libraries = re.findall(r"(?:=> |\t)(/\S+)", guest.output_of("ldd", *programs))
    copies = {path: path[1:] for path in libraries} | guest.module_files(MODULES) | programs | {str(shutil.which("busybox")): "bin/busybox"}
    for source, target in copies.items():
        (root / target).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / target)
    return guest.pack_image(root, INIT)


class Machine(guest.Shell):
    def __init__(self, process: subprocess.Popen[bytes], monitor: pathlib.Path) -> None:
        self.process, self.monitor = process, monitor

    def ask_qemu(self, command: str) -> dict[str, int]:
        """Returns the drive's counters afterwards."""
        with socket.socket(socket.AF_UNIX) as sock, sock.makefile("r", errors="replace") as answers:
            sock.connect(str(self.monitor))
            sock.sendall(f"{command}\ninfo blockstats\n".encode())
            return {name: int(value) for name, value in re.findall(r"(\w+)=(\d+)", next(line for line in answers if "wr_operations" in line))}

    def measure(self, shards: int, percent: int, limit: int) -> tuple[float, ...]:
        """Seconds, CPU seconds, writes, and writes a second. Only the publishes are throttled and counted."""
        self.run(f"echo 'shards: {shards}, jetstream {{ store_dir: /disk/store }}' >/tmp/conf; ringbus -c /tmp/conf >/tmp/log 2>&1 & server=$!")
        self.run("until grep -q 'Server is ready' /tmp/log; do sleep 0.2; done")
        self.run("ringbus_apps -N 4222:$server -n 1 app_js_sync && sync")
        before, began = self.ask_qemu(f"block_set_io_throttle disk 0 0 0 0 0 {limit}"), time.monotonic()
        self.run(f"ringbus_apps -N 4222:$server -n {percent} app_js_sync >/tmp/report & apps=$!")
        while self.attempt("sleep 1; [ -s /tmp/report ]")[0] != 0:
            pass
        writes, took = self.ask_qemu("block_set_io_throttle disk 0 0 0 0 0 0")["wr_operations"] - before["wr_operations"], time.monotonic() - began
        report = json.loads(self.run("wait $apps; cat /tmp/report"))
        if not report["ok"]:
            sys.exit(report["error"])
        self.run("kill $server && wait $server && rm -r /disk/store /tmp/report")
        return report["time_ms"] / 1000, report["cpu_ms"] / 1000, writes, writes / took


@contextlib.contextmanager
def machine(programs: dict[str, str]) -> Iterator[Machine]:
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        guest.output_of("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", "-T", "largefile", folder / "disk", "8G")
        argv = [guest.QEMU, "-m", "2G", "-cpu", "Westmere", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-serial", "stdio",
                "-monitor", f"unix:{folder}/monitor,server,nowait", "-kernel", str(next(guest.LINUX.glob("boot/vmlinuz-*"))),
                "-initrd", str(make_image(folder / "root", programs)), "-append", "console=ttyS0 quiet panic=-1 no_timer_check",
                "-drive", f"id=disk,file={folder}/disk,format=raw,if=virtio,cache=unsafe"]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            try:
                made = Machine(process, folder / "monitor")
                made.outcome()
                yield made
            finally:
                process.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ringbus", default=str(ROOT / "build/ringbus"))
    parser.add_argument("--apps", default=str(ROOT / "build-tools/bin/ringbus_apps"), help='the generator, which "./dev bench" builds')
    parser.add_argument("--shards", type=int, nargs="+", default=[1, 8, 32, 64])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--percent", type=int, default=10, help="of the scenario's publishes")
    parser.add_argument("--writes", type=int, default=30, help="the drive's limit for a second")
    options = parser.parse_args()
    samples = collections.defaultdict(list)
    with machine({options.ringbus: "bin/ringbus", options.apps: "bin/ringbus_apps"}) as emulated:
        for _ in range(options.rounds):
            for shards in options.shards:
                samples[shards].append(emulated.measure(shards, options.percent, options.writes))
    medians = {shards: [statistics.median(column) for column in zip(*rounds, strict=True)] for shards, rounds in samples.items()}
    first = medians[options.shards[0]]
    print("| shards | time | CPU time | writes | writes a second |\n|---:|---:|---:|---:|---:|")
    for shards, row in medians.items():
        print(f"| {shards} | {row[0]:.1f} s ({row[0] / first[0]:.2f}) | {row[1]:.1f} s ({row[1] / first[1]:.2f}) | {row[2]:.0f} | {row[3]:.1f} |")


if __name__ == "__main__":
    main()
