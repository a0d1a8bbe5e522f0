"""A container's limit changes while the server runs, as when a pod is resized. The server sees made-up cgroup files in a mount namespace of its own."""

import contextlib
import os
import subprocess

import pytest

from harness import timing
from harness.checks import Skipped
from harness.jetstream import Js
from harness.js_disk import MB, make
from harness.server import Server

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed]
BODY = b"x" * (MB // 2)


def set_limit(folder, limit):
    for name in ("memory.max", "memory/memory.limit_in_bytes"):
        (folder / "next").write_text("%d\n" % limit)
        os.replace(folder / "next", folder / name)


@contextlib.contextmanager
def contained(binary, folder, limit, config=""):
    (folder / "memory").mkdir()
    set_limit(folder, limit)
    launcher = ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" /sys/fs/cgroup && exec "$@"', str(folder)]
    if subprocess.run([*launcher, "true"], check=False).returncode != 0:
        raise Skipped("no mount namespace can be made")
    with Server(binary, config='http: "127.0.0.1:-1"\njetstream { store_dir: "%s/store" }\n%s\n' % (folder, config), launcher=launcher) as server:
        yield server


def budget(server):
    return sum(float(line.split()[-1]) for line in server.page_text("/metrics").splitlines() if line.startswith("ringbus_memory_limit_bytes"))


def resize(server, folder, limit):
    set_limit(folder, limit)
    assert timing.until(lambda: server.page("/jsz")["config"]["max_memory"] == limit // 4 * 3)


def fill(js):
    """The bytes of the stream when it refuses a message."""
    while "error" not in js.store("m.a", BODY):
        pass
    return js.raw("STREAM.INFO.M")["state"]["bytes"]


def test_the_default_budget_follows(binary, tmp_path):
    with contained(binary, tmp_path, 128 * MB) as server, Js(server) as js:
        make(js, "M", storage="memory")
        make(js, "F")
        small = fill(js)
        assert 30 * MB < small < 72 * MB

        resize(server, tmp_path, 384 * MB)
        assert timing.until(lambda: budget(server) > 200 * MB)
        large = fill(js)
        assert 140 * MB < large < 252 * MB

        resize(server, tmp_path, 128 * MB)  # below what the server holds
        assert fill(js) == large
        assert "error" not in js.store("f.a", "small")
        assert js.raw("STREAM.PURGE.M")["success"]
        assert timing.until(lambda: budget(server) <= 72 * MB)
        assert 30 * MB < fill(js) < 72 * MB


def test_a_configured_budget_stays(binary, tmp_path):
    with contained(binary, tmp_path, 512 * MB, "memory_budget: 100MB") as server:
        resize(server, tmp_path, 1024 * MB)
        server.wait_log("1024 MiB of memory now, and a budget of 100 MiB")
        assert 80 * MB < budget(server) <= 100 * MB
