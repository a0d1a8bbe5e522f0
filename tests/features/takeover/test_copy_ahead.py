"""Copies the store of a running $NATS_SERVER ahead, and compares the swap with a plain take-over of the same files."""

import concurrent.futures
import contextlib
import itertools
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile

import pytest

from harness import js_servers, nats_stores, timing
from harness.checks import expect_same, until
from harness.js_servers import swap
from harness.nats_stores import FOREVER, KEYS, S, ack, client, done, files_of, node, publish, pull, shown
from harness.takeover import PREFIX, copy_ahead, differences_of, expect_cluster, go_on, read_whole, report_of, run_command

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired]

SHARDS = "shards: 2\n"


@pytest.fixture(name="store")
def store_fixture():
    with tempfile.TemporaryDirectory(prefix="interop-copy-ahead-") as folder:
        yield folder


def await_written(store):
    looks = []
    until("a quiet store", lambda: nats_stores.states_written(store, looks))


@contextlib.contextmanager
def swapped(binary, store, options="", whole=()):
    """Starts on the copy, which must give what a take-over without it gives. Only the streams `whole` are read anew."""
    with tempfile.TemporaryDirectory(prefix="interop-copy-ahead-") as other:
        with node(binary, other, options + '\ntake_over: "%s"' % store, SHARDS) as plain:
            expected, report = shown(plain), report_of(plain) + differences_of(plain)
    with node(binary, store, options, SHARDS) as new:
        assert "reading the rest" in new.log() and sorted(read_whole(new.log())) == sorted(whole), new.log()
        expect_same(expected, shown(new))
        assert report_of(new) + differences_of(new) == report
        yield new
        until("no other files", lambda: len(list(pathlib.Path(store).glob("jetstream/[0-9]/streams/*"))) == len(expected))


def change(js):
    """Removes copied messages in each way, and adds some."""
    done(js, "STREAM.PURGE.GAPS", {"seq": 4})
    done(js, "STREAM.PURGE.GAPS", {"filter": "gaps.0"})
    done(js, "STREAM.MSG.DELETE.GAPS", {"seq": 9})
    done(js, "STREAM.MSG.DELETE.GAPS", {"seq": 20})
    done(js, "STREAM.PURGE.PURGED")
    ack(js, pull(js, "QUEUE", "worker", 12, first=True)[2:])
    for number in range(5):
        for name in ("ring", "keys", "queue", "lives"):
            publish(js, "%s.%d" % (name, number), "later")
    until("the source", lambda: js.state("COPIES")["last_seq"] == 25)
    until("the acks", lambda: js.state("QUEUE")["messages"] == 15)


def fill_changing(js, **common):
    configs = {"GAPS": {}, "PURGED": {}, "RING": {"max_msgs": 10}, "KEYS": {"max_msgs_per_subject": 2},
               "QUEUE": {"retention": "workqueue"}, "LIVES": {"allow_msg_ttl": True}}
    for name, config in configs.items():
        js.stream(name, **config, **common)
        for number in range(20):
            publish(js, "%s.%d" % (name.lower(), number % 3), "%d " % number * 30, {"Nats-TTL": "400000h"} if name == "LIVES" else None)
    js.stream("COPIES", subjects=None, sources=[{"name": "LIVES"}], **common)
    js.consumer("QUEUE", "worker", ack_wait=FOREVER)
    until("the source", lambda: js.state("COPIES")["last_seq"] == 20)


@pytest.mark.parametrize("cipher", KEYS)
def test_same_result(binary, nats, store, cipher):
    with node(nats, store, KEYS[cipher]) as old, client(old) as js:
        fill_changing(js)
        assert "7 streams ahead" in copy_ahead(binary, old, "--shards", "3")
        nats_stores.fill(old, nats_stores.version_of(nats))
        await_written(store)
        before = files_of(store)
        copy_ahead(binary, old, "--shards", "3")
        assert files_of(store) == before, "files of nats-server have changed"
        change(js)
        await_written(store)
    with swapped(binary, store, KEYS[cipher]) as new:
        assert "no difference" in new.log(), new.log()
        go_on(new, shown(new))
        after = shown(new)
        new.stop(signal.SIGKILL)
    with node(binary, store, KEYS[cipher], SHARDS) as new:
        expect_same(after, shown(new))


def test_changed_meanwhile(binary, nats, store):
    """Streams are made anew, deleted and given other settings, and nats-server restarts."""
    def fill(js, name, count, body):
        for number in range(count):
            publish(js, name.lower() + ".a", body, {"Nats-Msg-Id": body + str(number)})
    with node(nats, store) as old, client(old) as js:
        configs = {name: js.stream(name, max_msgs=10, duplicate_window=3600 * S)["config"]
                   for name in ("ANEW", "TWICE", "DELETED", "LOWERED", "RAISED", "WINDOW")}
        js.stream("EMPTY")
        for name in configs:
            fill(js, name, 15, "first")
        copy_ahead(binary, old)
        for name in ("TWICE", "ANEW", "DELETED"):
            done(js, "STREAM.DELETE." + name)
            if name != "DELETED":
                js.stream(name)
                fill(js, name, 17, "other")
            if name == "TWICE":
                copy_ahead(binary, old)
        for name, more in (("LOWERED", {"max_msgs": 3}), ("RAISED", {"max_msgs": 100}), ("WINDOW", {"duplicate_window": FOREVER})):
            done(js, "STREAM.UPDATE." + name, configs[name] | more)
    with node(nats, store) as old, client(old) as js:
        for name in ("LOWERED", "RAISED"):
            fill(js, name, 2, "second")
    with swapped(binary, store, whole=["WINDOW"]) as new, client(new) as js:
        assert [js.state(name)["messages"] for name in ("ANEW", "LOWERED", "RAISED")] == [17, 3, 12]
        new.stop(signal.SIGKILL)
    with node(binary, store, more=SHARDS) as new, client(new) as js:
        fill(js, "LOWERED", 2, "third")
        assert js.state("LOWERED")["messages"] == 3, "the copy's settings are in force"


def test_lifetimes(binary, nats, store):
    """A copy expires nothing, since the limit may be raised, and keeps the lifetimes."""
    with node(nats, store) as old, client(old) as js:
        config = js.stream("AGED", max_age=3600 * S)["config"]
        js.stream("TTL", allow_msg_ttl=True)
        publish(js, "aged.a", "old")
        publish(js, "ttl.a", "stays", {"Nats-TTL": "400000h"})
        publish(js, "ttl.a", "goes", {"Nats-TTL": "4s"})
        copy_ahead(binary, old)
        done(js, "STREAM.UPDATE.AGED", config | {"max_age": 4 * S, "duplicate_window": S})
    with node(binary, store, more=SHARDS) as new, client(new) as js:
        assert not read_whole(new.log()), new.log()
        until("the ends", lambda: (js.state("AGED")["messages"], js.state("TTL")["messages"]) == (0, 1))


def test_copies_that_do_not_fit(binary, nats, store):
    """OTHER is put back to an earlier state, and gets other messages of the same size. HOLE lacks a block while it is copied."""
    streams = pathlib.Path(store, "jetstream/APP/streams")
    with node(nats, store) as old, client(old) as js:
        js.stream("OTHER")
        js.stream("HOLE", max_bytes=100000)  # that makes blocks small
        for number in range(80):
            publish(js, "hole.a", "%04d" % number * 250)
        publish(js, "other.a", "both")
    shutil.copytree(streams / "OTHER", store + "/saved")
    with node(nats, store) as old, client(old) as js:
        publish(js, "other.a", "copy")
        await_written(store)
        block = streams / "HOLE/msgs/2.blk"
        block.rename(store + "/block")
        copy_ahead(binary, old)
        shutil.move(store + "/block", block)
    shutil.rmtree(streams / "OTHER")
    shutil.move(store + "/saved", streams / "OTHER")
    with node(nats, store) as old, client(old) as js:
        publish(js, "other.a", "real")
    with swapped(binary, store, whole=["HOLE", "OTHER"]) as new, client(new) as js:
        assert js.message("OTHER", 2)["data"] == "real" and js.state("HOLE")["messages"] == 80


def test_killed_nats_server(binary, nats, store):
    with node(nats, store) as old, client(old) as js:
        js.stream("S", max_msgs=3)
        for _ in range(2):
            copy_ahead(binary, old)
            for number in range(5):
                publish(js, "s.a", str(number))
            await_written(store)
        copy_ahead(binary, old)
        old.stop(signal.SIGKILL)
    with swapped(binary, store, whole=["S"]) as new:
        assert "index.db is not current" in new.log()


def fill_big(js, count):
    for _ in range(count):
        publish(js, "big.a", bytes(500000))


def test_killed_copy(binary, nats, store):
    def written():
        with contextlib.suppress(FileNotFoundError):
            return sum(path.stat().st_size for path in pathlib.Path(store).glob("jetstream/[0-9]/streams/*/*"))
        return 0
    with node(nats, store) as old, client(old) as js:
        js.stream("BIG")
        fill_changing(js)
        for enough in (lambda: pathlib.Path(store, "jetstream/0").exists(), lambda: written() > 5000000, lambda: written() > 25000000):
            fill_big(js, 30)
            with subprocess.Popen([binary, "-c", old.config_path, "--copy-ahead"], stdout=subprocess.DEVNULL) as copy:
                while not enough() and copy.poll() is None:
                    pass
                copy.kill()
        # As if the kill had come just before the marker was written:
        copy_ahead(binary, old)
        marker = pathlib.Path(store, "jetstream/.takeover/state")
        before = marker.read_bytes()
        change(js)
        copy_ahead(binary, old)
        marker.write_bytes(before)
        done(js, "STREAM.MSG.DELETE.LIVES", {"seq": 23})
        await_written(store)
    with swapped(binary, store) as new:
        assert "no difference" in new.log(), new.log()


def test_under_load(binary, nats, store):
    """nats-server appends to small blocks, and compresses, compacts and removes them, while they are copied."""
    configs = {"RING": {"max_bytes": 100000}, "PACKED": {"compression": "s2", "max_bytes": 3000000}, "KEYS": {"max_msgs_per_subject": 1},
               "QUEUE": {"retention": "workqueue"}}

    def work(js, number):
        inbox = js.inbox()
        for name in configs:
            for key in range(10):
                js.publish("%s.%d" % (name.lower(), (number * key) % 47), "%d " % number * 300, None, inbox)
        assert len(js.collect(inbox, 40, timing.LIMIT)) == 40
        ack(js, pull(js, "QUEUE", "worker", 10)[number % 9 == 0:])
    with node(nats, store, KEYS["chacha"]) as old, client(old) as js, concurrent.futures.ThreadPoolExecutor(1) as pool:
        for name, config in configs.items():
            js.stream(name, **config)
        js.consumer("QUEUE", "worker", ack_wait=FOREVER, max_ack_pending=-1)
        copies = pool.submit(lambda: [copy_ahead(binary, old) for _ in range(5)])
        for number in itertools.takewhile(lambda unused: not copies.done(), range(2000)):
            work(js, number)
        copies.result()
        await_written(store)
    with swapped(binary, store, KEYS["chacha"]) as new:
        assert "no difference" in new.log(), new.log()


@pytest.mark.parametrize("cipher", ["plain", "aes"])
def test_start_reads_only_the_rest(binary, nats, cipher):
    """The copied part of each block is overwritten, so a start that read it would report damage."""
    with tempfile.TemporaryDirectory(prefix="interop-copy-ahead-") as store:
        with node(nats, store, KEYS[cipher]) as old, client(old) as js:
            js.stream("BIG")
            fill_big(js, 40)
            publish(js, "big.a", "the last that is copied")
            await_written(store)
            copy_ahead(binary, old)
            sizes = {path: path.stat().st_size for path in pathlib.Path(store).glob("jetstream/APP/streams/BIG/msgs/*.blk")}
            publish(js, "big.a", "new")
            expected = shown(old)
            check = subprocess.run([binary, "-c", old.config_path, "--check-store", store], capture_output=True, text=True,
                                   timeout=timing.LIMIT, check=True)
        assert len(sizes) > 1 and re.search(r"The start has 0\.\d\d KB to copy", check.stdout), check
        for path, size in sizes.items():
            with open(path, "r+b") as block:
                block.write(b"x" * (size - 100))
        with node(binary, store, KEYS[cipher], SHARDS) as new:
            assert "no difference" in new.log() and re.search(r"read 0\.\d\d KB of message blocks", new.log()), new.log()
            expect_same(expected, shown(new))


def test_refusals_and_giving_up(binary, nats, store):
    with node(nats, store) as old, client(old) as js:
        assert "no stream of nats-server" in copy_ahead(binary, old, code=1)
        js.stream("S")
        publish(js, "s.a")
        assert "no other command" in copy_ahead(binary, old, "--check-store", store, code=1)
        before = sorted(pathlib.Path(store, "jetstream").iterdir())
        run_command(copy_ahead(binary, old), "to give up the copy")
        assert sorted(pathlib.Path(store, "jetstream").iterdir()) == before
        copy_ahead(binary, old)
        early = node(binary, store)
        early.args += ["-p", str(old.port)]
        assert early.spawn().wait_exit() == 1 and "The copy of its store stays" in early.log(), early.log()
        early.stop()
    with swapped(binary, store) as new:
        assert "in use by another server" in copy_ahead(binary, new, code=1)
    with node(nats, store) as old:
        assert "ringbus has run on" in copy_ahead(binary, old, code=1)


@pytest.mark.fixed_leaders
def test_cluster_reads_only_the_rest(binary, nats):
    """Neither the blocks nor the entries that a raft log keeps although its snapshot covers them."""
    with js_servers.started(nats, 3, KEYS["aes"]) as cluster:
        until("three servers for a stream", lambda: cluster.add("S"))
        with cluster.connect() as js:
            for _ in range(600):
                publish(js, "S", bytes(2000))
        for name in cluster.names:
            await_written(cluster.store(name))
            copy_ahead(binary, cluster[name])
        with cluster.connect() as js:
            publish(js, "S", "new")
        until("all replicas", lambda: list(cluster.holders("S").values()) == [601] * 3)
        cluster.stop()
        swap(cluster, binary)
        cluster.settled("S", 3)
        assert list(cluster.holders("S").values()) == [601] * 3
        for one in cluster.nodes:
            took, = re.findall(PREFIX + "took .*", one.log())
            assert re.search(r"read \d\d?\.\d+ KB of message blocks and \d+\.\d+ KB of raft logs", took), took


@pytest.mark.fixed_leaders
@pytest.mark.parametrize("copying", [("n1", "n2", "n3"), ("n2",)])
def test_cluster(binary, nats, copying):
    """No server needs a snapshot with files. A first swap is given up, because a server does not come."""
    with js_servers.started(nats, 3, KEYS["chacha"]) as cluster:
        until("three servers for a stream", lambda: cluster.add("ANEW"))
        cluster.fill("ANEW", 9)
        with cluster.connect() as js:
            fill_changing(js, num_replicas=3)
        for name in copying:
            copy_ahead(binary, cluster[name])
        cluster.stop()
        for one in cluster.nodes:
            one.binary = binary
        cluster.start("n1", "n2")["n2"].wait_log("waiting for the servers")
        cluster.stop()
        swap(cluster, nats)
        nats_stores.fill(cluster["n1"], nats_stores.version_of(nats), num_replicas=3)
        for name in copying:
            copy_ahead(binary, cluster[name])
        cluster.done("STREAM.DELETE.ANEW")
        until("a new stream", lambda: cluster.add("ANEW"))
        cluster.fill("ANEW", 3)
        with cluster.connect() as js:
            change(js)
        for name in cluster.names:
            await_written(cluster.store(name))
        expected = shown(cluster["n1"])
        cluster.stop()
        swap(cluster, binary)
        expect_cluster(cluster, expected)
        for one in cluster.nodes:
            assert not differences_of(one) and not read_whole(one.log()) and PREFIX + "damaged" not in one.log(), one.log()
        lines = [line for one in cluster.nodes for line in one.log().splitlines() if "own copy" in line or "gets a snapshot" in line]
        assert len(lines) == 2 * len(expected) and all("keeps its own copy" in line for line in lines), "\n".join(lines)
        go_on(cluster["n3"], expected)
