"""The number of threads has a bound, and a server goes on when the system refuses one (docs/sizing.md#threads)."""

import collections
import os
import pathlib
import re
import resource
import subprocess

import pytest

from harness import TESTS, confined, timing
from harness.checks import until
from harness.jetstream import Js

THREADS_MAX, TAKEOVER_THREADS_MAX, OCSP_THREADS_MAX = 480, 64, 1024
# The limit of threads does not bind root. This user still reaches the program and the store.
NOBODY = ["setpriv", "--reuid=65534", "--securebits=+no_setuid_fixup", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"] if os.geteuid() == 0 else []


def threads(server):
    """How many have each name. That of an io_uring worker has its shard's id."""
    def name(task):
        try:
            return (task / "comm").read_text().strip()
        except OSError:
            return "ended"
    return collections.Counter(map(name, pathlib.Path("/proc/%d/task" % server.pid).iterdir()))


def limit_threads(server, count):
    subprocess.run([*NOBODY, "prlimit", "--pid", str(server.pid), "--nproc=%s:" % (count if count >= 0 else "unlimited")], check=True)


def test_unit_has_room():
    unit = (TESTS.parent / "docs/deploy/ringbus.service").read_text()
    assert int(re.search(r"^TasksMax=(\d+)", unit, re.M)[1]) > THREADS_MAX + TAKEOVER_THREADS_MAX + OCSP_THREADS_MAX


@pytest.mark.part("long")
@pytest.mark.parametrize("transport", ["uring", "epoll"])
def test_bound(binary, tmp_path, transport):
    with confined.alone(binary, tmp_path, 64, (), "transport: " + transport) as server, Js(server, user="app") as js:
        confined.create_streams(js, 600)
        for _ in range(3):
            confined.publish_to_all(js, 600, 100_000)
            found = threads(server)
            assert found.total() <= THREADS_MAX and all(count <= 4 for name, count in found.items() if name.startswith("iou-")), found


@pytest.mark.parametrize("transport", ["uring", "epoll"])
def test_refused(binary, tmp_path, transport):
    with confined.alone(binary, tmp_path, 2, NOBODY, "transport: " + transport) as server, Js(server, user="app") as js:
        limit_threads(server, 1)
        until("the disks' helper threads end", lambda: threads(server)["rb-work"] == 2)
        timing.until(lambda: not any(name.startswith("iou-") for name in threads(server)), 8)  # older kernels keep a worker
        confined.create_streams(js, 20)
        for seq in range(1, 4):
            assert confined.publish_to_all(js, 20, 300_000) == {seq}
        confined.read_from_all(js, 20)
        assert js.raw("STREAM.PURGE.S0")["success"] and js.raw("STREAM.DELETE.S1")["success"]
        confined.assert_reported(server, "threads", "files")
        assert not server.ailment() and "input/output" not in server.log().lower()
        limit_threads(server, resource.getrlimit(resource.RLIMIT_NPROC)[0])
