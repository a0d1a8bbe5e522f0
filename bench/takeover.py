#!/usr/bin/env python3
"""Measures the take-over of a store of nats-server against the disk (docs/internals/takeover.md).

  takeover.py RINGBUS STORE_DIR [RUNS [FLAG...]]

STORE_DIR is a store of a stopped nats-server that ringbus has not run on. Each run copies it with `cp` and `sync`, writes as many bytes
with `dd`, and takes it over, each time from a cold page cache and into a directory beside it.
"""

import os
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
import time

MIB = 1 << 20


def copy(store, target, unused):
    subprocess.run(["cp", "-r", "--reflink=never", store, target], check=True)
    os.sync()


def write(unused, target, size):
    subprocess.run(["dd", "if=/dev/zero", "of=%s/zeros" % target, "bs=4M", "count=%d" % (size // (4 * MIB)), "oflag=direct", "conv=fsync",
                    "status=none"], check=True)


def take_over(store, target, unused):
    """Returns the peak of resident memory."""
    command = [sys.argv[1], "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", target, "--take-over", store, *sys.argv[4:]]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        if not any("Server is ready" in line for line in server.stderr or ()):
            sys.exit("%s has failed" % " ".join(command))
        status = pathlib.Path("/proc/%d/status" % server.pid).read_text(encoding="utf-8")
        server.kill()
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) * 1024


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    store = os.path.abspath(sys.argv[2])
    files = [path for path in pathlib.Path(store).rglob("*") if path.is_file()]
    size = sum(path.stat().st_size for path in files)
    speeds: dict[str, list[float]] = {}
    memory = 0
    for _ in range(int(sys.argv[3]) if len(sys.argv) > 3 else 3):
        for job in (copy, write, take_over):
            os.sync()
            for path in files:
                with open(path, "rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            with tempfile.TemporaryDirectory(dir=os.path.dirname(store)) as target:
                begun = time.monotonic()
                memory = max(memory, job(store, target, size) or 0)
                speeds.setdefault(job.__name__, []).append(size / MIB / (time.monotonic() - begun))
    medians = {name: statistics.median(values) for name, values in speeds.items()}
    for name, values in speeds.items():
        print("%-10s %4.0f MiB/s (%.0f to %.0f); the take-over has %.2f of that" %
              (name, medians[name], min(values), max(values), medians["take_over"] / medians[name]))
    print("%.2f GiB; at most %d MiB of memory" % (size / MIB / 1024, memory // MIB))


if __name__ == "__main__":
    main()
