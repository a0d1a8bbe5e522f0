"""Volumes that are small, hide a quota or tell no size: what tests/sim/limits cannot show."""

import contextlib
import itertools
import os
import pathlib
import random
import signal

import pytest

from harness import prom, timing
from harness.configs import cluster_block
from harness.dashboards import expect_findings, findings
from harness.jetstream import Js
from harness.js_disk import MB, Disk, Ledger, make, run, until_refused, until_taken
from harness.ports import free_ports
from harness.server import Server

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed, pytest.mark.dealt_out]

FULL = ("storage_failed", "", "", "disk")


def server_in(binary, store, jetstream="max_file: 10G", more="", name="one"):
    return Server(binary, name=name, config='%s\nshards: 2\njetstream { store_dir: "%s", %s }' % (more, store, jetstream))


def fill(server, js, ledger):
    """Until the disk stays full, also when the log has given its files back."""
    for _ in range(50):
        until_refused(js, ledger, 503, 10023)
        timing.pause(2)
        if FULL in findings(server):
            return
    raise AssertionError("the disk does not stay full")


@pytest.mark.parametrize("quota", [32, 100])
def test_btrfs_quota(binary, evidence, quota):
    with Disk(evidence, 1024 * MB, "btrfs") as disk:
        store = disk.path + "/store"
        run("btrfs", "subvolume", "create", store)
        run("btrfs", "quota", "enable", disk.path)
        run("btrfs", "qgroup", "limit", "%dM" % quota, store)
        with server_in(binary, store) as server:
            with Js(server) as js:
                make(js, "S")
            for restarts in (False, True, False):
                ledger = Ledger("s.a")
                with Js(server) as js:
                    while len(ledger.acked) * 16000 < quota * MB // 4:  # btrfs returns purged space with its next commit
                        until_taken(js, ledger)
                        fill(server, js, ledger)
                    assert server.page("/healthz") == {"status": "ok"}
                    sizes = run("find", store, "-ignore_readdir_race", "-name", "*.wal", "-printf", "%s ")  # the log renames its files
                    assert max(map(int, sizes.split())) <= quota * MB // 16
                if restarts:
                    server.stop(signal.SIGKILL)
                    server.start()
                with Js(server) as js:
                    ledger.check(js, "S")
                    assert js.raw("STREAM.PURGE.S").get("success")
            with Js(server) as js:
                until_taken(js, ledger)
                fill(server, js, ledger)
                run("btrfs", "qgroup", "limit", "none", store)
                assert timing.until(lambda: not ledger.publish(js, 4000)), "the server keeps a quota that is gone"
            assert "direct writes" not in server.log()


def test_full_disk_is_told_and_copies_stop(binary, evidence):
    """A source fills the disk, since its origin is in memory."""
    with Disk(evidence, 96 * MB) as disk, server_in(binary, disk.path) as server, Js(server) as js:
        make(js, "KV", allow_rollup_hdrs=True)
        assert '"seq":1' in js.store("kv.a", "x" * 1000).replace(" ", "")
        make(js, "ORIGIN", storage="memory")
        make(js, "COPY", sources=[{"name": "ORIGIN"}], max_bytes=200 * MB)
        expect_findings(server, {("disk_overbooked", "", "", ""): "to reach their max_bytes"}, ())
        assert not Ledger("origin.a").publish(js, 7000)
        server.wait_log('Out of disk space for messages: stream "COPY"')
        assert timing.until(lambda: "the largest stream is COPY" in findings(server).get(FULL, {"cause": ""})["cause"])
        assert prom.samples(server.page("/metrics"))["ringbus_refusals_total"][0][0] == {"resource": "disk space", "user": "messages"}
        assert server.page("/healthz") == {"status": "ok"}
        assert "error" not in js.store("kv.a", "", {"Nats-Rollup": "sub"})
        assert timing.until(lambda: js.raw("STREAM.PURGE.COPY").get("success") and js.state("COPY")["last_seq"] == 7000), "the source does not resume"


@pytest.mark.parametrize("size", [128, 512])
def test_default_limit_holds_small_messages(binary, evidence, size):
    with Disk(evidence, size * MB) as disk, server_in(binary, disk.path, "max_mem: 1M") as server:
        limit = server.page("/jsz")["config"]["max_storage"]
        for turn in (1.3, 1.6):
            with Js(server) as js:
                make(js, "S", max_bytes=limit)
                while js.state("S")["last_seq"] * 133 < limit * turn:
                    js.send(b"PUB s.a 100\r\n%s\r\n" % (b"x" * 100) * 4000)
                    assert "error" not in js.store("s.a", "x" * 100), disk.usage()
            server.stop()
            server.start()


def test_reservation_above_the_default_stays(binary, evidence):
    with Disk(evidence, 512 * MB) as disk:
        size = disk.free() * 7 // 10
        with server_in(binary, disk.path) as server, Js(server) as js:
            make(js, "S", max_bytes=size)
        with server_in(binary, disk.path, "max_mem: 1M") as server, Js(server) as js:
            assert server.page("/jsz")["config"]["max_storage"] > size
            ledger = Ledger("s.a")
            while len(ledger.acked) * 16000 < size * 1.2:
                assert not ledger.publish(js, 1000), disk.usage()


def test_volume_without_size(binary, evidence):
    run("mount", "-t", "tmpfs", "-o", "size=0", "none", evidence)
    try:
        with server_in(binary, evidence, "max_mem: 1M") as server, Js(server) as js:
            make(js, "S", max_bytes=100 * MB)
            assert not Ledger("s.a").publish(js, 500)
            assert "is on tmpfs" in server.log()
            expect_findings(server, {}, ())
    finally:
        run("umount", evidence)


def test_volume_without_inodes(binary, evidence):
    run("mount", "-t", "tmpfs", "-o", "size=2G,nr_inodes=400", "none", evidence)
    try:
        with server_in(binary, evidence) as server:
            with Js(server) as js:
                count = next(i for i in range(400) if "error" in js.raw("STREAM.CREATE.S%d" % i, {"name": "S%d" % i}) or "error" in js.store("S%d" % i))
                assert count > 50 and server.logged(r"Out of disk space for .*\(inodes\)")
            server.stop()
            server.start()
            with Js(server) as js:
                assert all(js.state("S%d" % i)["messages"] == 1 for i in range(count))
                assert server.page("/healthz") == {"status": "ok"} and js.raw("STREAM.PURGE.S0").get("success")
                assert all(js.raw("STREAM.DELETE.S%d" % i).get("success") for i in range(1, 30))
                until_taken(js, Ledger("S0"))
    finally:
        run("umount", evidence)


def test_limit_of_file_size(binary, evidence):
    server = server_in(binary, evidence)
    server.launcher = ["prlimit", "--fsize=%d" % (10 * MB)]
    with server, Js(server) as js:
        make(js, "S")
        ledger = Ledger("s.a")
        assert not ledger.publish(js, 4000)
        ledger.check(js, "S")
        assert "The size of a file is limited to 10.00 MB" in server.log()


def test_small_follower(binary, evidence):
    """It stays behind, fails no probe, and follows a purge. A copy of its store has a sparse ballast."""
    ports = free_ports(3)
    with Disk(evidence, 96 * MB) as disk, contextlib.ExitStack() as stack:
        one, _, small = (stack.enter_context(server_in(binary, store, more=cluster_block(port, ports), name="n%d" % port))
                         for port, store in zip(ports, (evidence + "/a", evidence + "/b", disk.path)))
        js = stack.enter_context(Js(one))
        assert timing.until(lambda: "config" in js.raw("STREAM.CREATE.S", {"name": "S", "subjects": ["s.a"], "num_replicas": 3}, seconds=2))
        ballast = pathlib.Path(disk.path, "jetstream/0/log/ballast")
        assert timing.until(lambda: ballast.exists() and ballast.stat().st_size == 8 * MB)
        small.stop()
        os.truncate(ballast, 0)
        os.truncate(ballast, 8 * MB)
        small.start()
        assert timing.until(lambda: ballast.stat().st_blocks * 512 >= 8 * MB), "the ballast stays sparse"
        assert not Ledger("s.a").publish(js, 8000)
        assert timing.until(lambda: FULL in findings(small) and disk.free() > 2 * MB and small.page("/healthz") == {"status": "ok"})
        assert js.raw("STREAM.PURGE.S", {"keep": 1500}).get("success")
        assert timing.until(lambda: small.page("/jsz")["messages"] == 1500 and not findings(small), 60), small.log()


def test_scattered_purge_of_a_packed_index(binary, evidence):
    """It makes the packed pages longer before it frees anything."""
    with Disk(evidence, 100 * MB) as disk, server_in(binary, disk.path + "/store") as server, Js(server) as js:
        js.stream("S")
        chance, numbers = random.Random(1), itertools.count()
        for _ in range(4):  # a calm server packs the index, and has room again
            while "error" not in js.store("s.a"):
                js.send(b"".join(b"PUB s.%d.%d 100\r\n%s\r\n" % (next(numbers), chance.random() < 0.7, bytes(100)) for _ in range(2000)))
            timing.pause(12)
        assert js.raw("STREAM.PURGE.S", {"filter": "s.*.1"})["purged"] > 100_000
        assert timing.until(lambda: disk.free() > 30 * MB), server.log()
        until_taken(js, Ledger("s.a"))
