"""JetStream on a disk that is full, and on one that is slow: the real binary on a small file system of its own.

  full     an ext4 image of 192 MB, filled by publishes and by somebody else's file. Publishes are refused with E10023 (503) at once,
           reads, deletes, acks and a restart go on, and publishing resumes by itself when there is room again
  ext2     the same where files cannot be preallocated; btrfs: where that reserves nothing
  xfs      the same on XFS; cloned: in a store whose blocks are shared with another one
  sparse   a filtered purge leaves all segments of a full disk less than half full; compaction frees the rest
  shards   the streams of eight shards fill a slow disk together, and a purge frees it
  limits   max_file of the server, then of an account, reached by publishes in flight: never passed, refused by name
  memory   max_mem, and the memory budget of the whole server
  slow     the same image behind a limit of 8 MB/s (cgroup blkio): publishers are held back, every publish is answered

In all of them: what was acknowledged is there, once, at its sequence. Parts that need a mount or a cgroup are skipped, visibly,
without the rights for it.
"""

import concurrent.futures
import contextlib
import json
import os
import signal
import subprocess
import tempfile
import threading
import time

import pytest

from harness import server as servers
from harness import timing
from harness.checks import Skipped
from harness.jetstream import Js
from harness.js_disk import BODY, MB, Disk, Ledger, expect_refusal, make, run, until_refused, until_taken
from harness.js_kill import answer

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed, pytest.mark.dealt_out]

ANSWER_SECONDS = 15  # a publish that waits longer for its answer is printed
SLOW_BYTES = 8 * MB  # per second
CGROUP = "/sys/fs/cgroup/blkio"


def fetch_and_ack(js, stream, consumer, count):
    """Delivered and confirmed sequences."""
    found = set()
    for one in js.fetch(stream, consumer, {"batch": count, "expires": int(timing.LIMIT) * 10**9}, count):
        if one.reply:
            assert js.request(one.reply, "+ACK") is not None, "%s: an ack was not confirmed" % (stream,)
            found.add(int(one.reply.split(".")[5]))
    return found


def purge(js, stream, **request):
    purged = answer(js, "$JS.API.STREAM.PURGE." + stream, json.dumps(request))
    assert purged.get("success"), "%s: a full disk is not purged: %s" % (stream, purged)


def full(server, disk):
    first, second = Ledger("full.a"), Ledger("full.b")
    with Js(server) as js:
        make(js, "FULL")
        make(js, "QUEUE", retention="workqueue")
        answer(js, "$JS.API.CONSUMER.CREATE.QUEUE.W", json.dumps({"stream_name": "QUEUE", "config": {
            "durable_name": "W", "ack_policy": "explicit"}}))
        jobs = Ledger("queue.a", "job")
        jobs.publish(js, 50)
        # The first refusals may be for what the server has yet to write.
        assert timing.until(lambda: until_refused(js, first, 503, 10023) or disk.free() < 40 * MB), "refused with %d MB free" % (disk.free() // MB,)
        first.check(js, "FULL")
        done = fetch_and_ack(js, "QUEUE", "W", 20)
        assert len(done) == 20, "a full disk: %d of 20 jobs were delivered" % (len(done),)
        deleted = sorted(first.acked)[5:10]
        for seq in deleted:
            assert answer(js, "$JS.API.STREAM.MSG.DELETE.FULL", json.dumps({"seq": seq})).get("success"), "%d was not deleted" % (seq,)
    server.stop(signal.SIGKILL)
    server.start()
    with Js(server) as js:
        first.check(js, "FULL", deleted)
        jobs.check(js, "QUEUE", done)
        expect_refusal(first.publish(js, 50), 503, 10023)
        purge(js, "FULL", keep=100)
        kept = sorted(set(first.acked) - set(deleted))[-100:]
        first.acked = {seq: number for seq, number in first.acked.items() if seq in kept}
        until_taken(js, second)
        # Somebody else takes the room, and gives it back.
        ballast = os.path.join(disk.path, "ballast")
        with open(ballast, "wb") as file, contextlib.suppress(OSError): # the server takes room at the same time
            for at in range(disk.size // MB):
                if disk.free() <= 4 * MB:
                    break
                os.posix_fallocate(file.fileno(), at * MB, MB)
        timing.pause(2) # the server asks for the room once a second
        until_refused(js, second, 503, 10023)
        os.remove(ballast)
        until_taken(js, second)
        first.acked.update(second.acked)
        first.check(js, "FULL")


def sparse(server, _disk):
    with Js(server) as js:
        make(js, "SPARSE")
        kept, purged = Ledger("sparse.kept"), Ledger("sparse.purged")
        for _ in range(1000):
            if len(kept.publish(js, 30)) + len(purged.publish(js, 70)) == 100:
                break
        until_refused(js, purged, 503, 10023)
        purge(js, "SPARSE", filter=purged.subject)
        until_taken(js, kept)
        kept.check(js, "SPARSE")


def shards(server, disk):
    """Each shard has much to write when the disk's room ends."""
    names = ["S%d" % at for at in range(16)]
    publishers = [Ledger(name.lower() + ".a") for name in names]

    def fill(publisher):
        with Js(server) as own:
            for _ in range(1000):
                if [error["err_code"] for error in publisher.publish(own, 100).values()] == [10023] * 100:
                    return

    with Js(server) as js:
        for name in names:
            make(js, name)
        with Throttle(server.pid, disk.device(), 8 * SLOW_BYTES), concurrent.futures.ThreadPoolExecutor(len(names)) as threads:
            list(threads.map(fill, publishers))
        for name in names[1:]:
            purge(js, name, keep=1)
        until_taken(js, publishers[0])
        publishers[0].check(js, names[0])


ACCOUNTS = """accounts {
  A { jetstream: { max_file: 20M, max_mem: 10M }, users: [ { user: a, password: a } ] }
  B { jetstream: enabled, users: [ { user: b, password: b } ] }
  SYS { users: [ { user: s, password: s } ] }
}
system_account: SYS"""


def used(js):
    document = answer(js, "$JS.API.INFO")
    return document["storage"], document["memory"]


def limits(server, _disk):
    """Streams of one account together, then of all accounts, with many publishes in flight. One message may go beyond each limit."""
    one = len(BODY) + 100
    with Js(server, user="a", **{"pass": "a"}) as a, Js(server, user="b") as b:
        for js, name, storage in ((a, "AF", "file"), (a, "AG", "file"), (a, "AM", "memory"), (b, "BF", "file"), (b, "BM", "memory")):
            make(js, name, storage=storage)
        files = [Ledger("af.a"), Ledger("ag.a")]
        for _ in range(8):
            for publisher in files:
                expect_refusal(publisher.publish(a, 100), 400, 10002)
        until_refused(a, files[0], 400, 10002)
        until_refused(a, Ledger("am.a"), 400, 10002)
        assert 20_000_000 - one <= used(a)[0] <= 20_000_000 + one, "account A may have 20 MB of files, it has %d" % (used(a)[0],)
        assert 10_000_000 - one <= used(a)[1] <= 10_000_000 + one, "account A may have 10 MB of memory, it has %d" % (used(a)[1],)
        other, memory = Ledger("bf.a"), Ledger("bm.a")
        until_refused(b, other, 503, 10023)
        until_refused(b, memory, 503, 10023)
        for at, limit in ((0, 50_000_000), (1, 30_000_000)):
            both = used(a)[at] + used(b)[at]
            assert limit - one <= both <= limit + one, "the server may have %d bytes, it has %d" % (limit, both)
        assert answer(b, "$JS.API.STREAM.PURGE.BF", json.dumps({"keep": 10})).get("success"), "BF is not purged"
        until_taken(b, other, 10)
        for publisher, name in zip(files, ("AF", "AG")):
            publisher.check(a, name)
        memory.check(b, "BM")


def memory_budget(server, _disk):
    """Memory ends before the limits do: refused by name, and the server goes on."""
    with Js(server) as js:
        make(js, "MEM", storage="memory")
        make(js, "FILE")
        publisher = Ledger("mem.a")
        until_refused(js, publisher, 503, 10023, 1000)
        assert server.rss_bytes() < 300 * MB, "%d MB are used of a budget of 200" % (server.rss_bytes() // MB,)
        publisher.check(js, "MEM", batch=50) # what waits for a connection is in the same budget
        assert answer(js, "$JS.API.STREAM.PURGE.MEM").get("success"), "MEM is not purged"
        until_taken(js, Ledger("mem.b"), 10)
        assert not Ledger("file.a").publish(js, 100), "files are refused though there is room"


class Throttle:
    """Writes of a process to a device, so many bytes a second."""

    def __init__(self, pid, device, write_bytes):
        self.pid, self.rule = pid, "%s %d" % (device, write_bytes)
        self.path = os.path.join(CGROUP, "js-disk-%d" % os.getpid())

    def put(self, name, text):
        with open(os.path.join(self.path, name), "w", encoding="ascii") as file:
            file.write(text)

    def __enter__(self):
        try:
            os.mkdir(self.path)
            self.put("blkio.throttle.write_bps_device", self.rule)
            self.put("cgroup.procs", str(self.pid))
        except OSError as error:
            self.__exit__()
            raise Skipped("no limit for a disk can be set: %s" % error) from error
        return self

    def __exit__(self, *unused):
        try:
            with open(os.path.join(CGROUP, "cgroup.procs"), "w", encoding="ascii") as file:
                file.write(str(self.pid))
            os.rmdir(self.path)
        except OSError:
            pass


def slow(server, disk):
    """Who publishes faster than the disk writes is held back or refused at once (429); the rest is acknowledged in time."""
    with Js(server) as js:
        make(js, "SLOW")
        publisher = Ledger("slow.a")
        publisher.publish(js, 100)
        with Throttle(server.pid, disk.device(), SLOW_BYTES):
            publisher.publish(js, 2000, 2000) # it learns how fast the disk is
            publisher.slowest = 0
            began, refused = time.monotonic(), {}
            while time.monotonic() - began < 15:
                refused.update(publisher.publish(js, 2000, 2000))
            seconds = time.monotonic() - began
        expect_refusal(refused, 429, 10167)
        if publisher.slowest >= ANSWER_SECONDS:
            print("LATE an answer took %.1f s" % publisher.slowest)
        held = server.page("/varz")["stalled_clients"]
        assert held, "%d messages in %d s, and their publisher was never held back" % (len(publisher.acked), seconds)
        print("     slow: %d acknowledged, %d refused in %d s, held back %d times, the slowest answer took %.1f s" %
              (len(publisher.acked), len(refused), seconds, held, publisher.slowest))
        until_taken(js, publisher)
        publisher.check(js, "SLOW")


class Ballast(threading.Thread):
    """Somebody else writes until the disk has no block left, while the block runs."""

    def __init__(self, disk):
        super().__init__(daemon=True)
        self.path, self.going = os.path.join(disk.path, "ballast"), True

    def run(self):
        with open(self.path, "wb", buffering=0) as file:
            size = MB
            while self.going:
                try:
                    file.write(os.urandom(size))
                    os.fsync(file.fileno())
                except OSError:
                    size = max(size // 2, 4096)
                    timing.pause(0.01 if size == 4096 else 0)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *unused):
        self.going = False
        self.join()
        os.remove(self.path)


def taken(server, disk):
    """The disk fills up by others while publishes are in flight."""
    with Js(server) as js:
        make(js, "TAKEN")
        publisher = Ledger("taken.a")
        for _ in range(3):
            publisher.publish(js, 200)
            with Ballast(disk):
                for _ in range(2000):
                    refused = publisher.publish(js, 100, patient=True)
                    expect_refusal(refused, 503, 10023)
                    if len(refused) == 100:
                        break
                assert len(refused) == 100, "nothing is refused"
            publisher.finish(js, timing.LIMIT)
            until_taken(js, publisher)
        publisher.check(js, "TAKEN")


def cloned(server, disk):
    """The store is a copy that shares its blocks with the first one, so files that were written full of zeroes need room as well."""
    with Js(server) as js:
        make(js, "OLD")
        Ledger("old.a").publish(js, 100)
    server.stop()
    store = os.path.join(disk.path, "store")
    os.rename(store, store + ".first")
    run("cp", "-a", "--reflink=always", store + ".first", store)
    server.start()
    taken(server, disk)


KINDS = {"ext2": "ext2", "btrfs": "btrfs", "xfs": "xfs", "taken-btrfs": "btrfs", "taken-xfs": "xfs", "cloned": "xfs"}
PARTS = {
    "full": (full, 192 * MB, "max_file: 10G, max_mem: 1G", ""),
    "ext2": (full, 192 * MB, "max_file: 10G, max_mem: 1G", ""),
    "sparse": (sparse, 640 * MB, "max_file: 10G, max_mem: 1G", "shards: 2"),
    "shards": (shards, 900 * MB, "max_file: 10G, max_mem: 1G", "shards: 8"),
    "btrfs": (full, 512 * MB, "max_file: 10G, max_mem: 1G", ""),
    "xfs": (full, 400 * MB, "max_file: 10G, max_mem: 1G", ""),
    "taken": (taken, 400 * MB, "max_file: 10G, max_mem: 1G", ""),
    "taken-btrfs": (taken, 512 * MB, "max_file: 10G, max_mem: 1G", ""),
    "taken-xfs": (taken, 400 * MB, "max_file: 10G, max_mem: 1G", ""),
    "cloned": (cloned, 800 * MB, "max_file: 10G, max_mem: 1G", ""),
    "limits": (limits, 640 * MB, "max_file: 50M, max_mem: 30M", ACCOUNTS),
    "memory": (memory_budget, 640 * MB, "max_file: 10G, max_mem: 10G", "memory_budget: 200M\nshards: 1"),
    "slow": (slow, 640 * MB, "max_file: 10G, max_mem: 1G", "http: \"127.0.0.1:-1\""),
}


@pytest.mark.parametrize("name", PARTS)
def test_disk(options, name):
    play_part, size, jetstream, more = PARTS[name]
    directory = tempfile.mkdtemp(prefix="js-disk-", dir=options.directory )
    try:
        with Disk(directory, size, KINDS.get(name, "ext4")) as disk:
            config = "server_name: one\njetstream { store_dir: \"%s/store\", %s }\n%s\n" % (disk.path, jetstream, more)
            server = servers.Server(options.server, config=config)
            try:
                server.start()
                play_part(server, disk)
            except AssertionError as wrong:
                wrong.add_note("\n".join([disk.usage(), *server.lines[-30:]]))
                raise
            finally:
                server.stop()

    finally:
        if not os.path.ismount(os.path.join(directory, "disk")):
            subprocess.run(["rm", "-rf", directory], check=False)
