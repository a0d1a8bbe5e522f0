"""The way back from a swapped cluster to $NATS_SERVER with all later writes, by the commands of the guide."""

import pytest

from harness import js_servers
from harness.checks import expect_same, until
from harness.js_migration import Terminal, blocks
from harness.nats_stores import FOREVER, ack, publish, pull, seq_of, shown

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired]


def work(js, numbers):
    for number in numbers:
        for subject in ("ORDERS", "jobs.a", "news.a", "feed.a", "$KV.keys.k%d" % (number % 2)):
            assert "seq" in publish(js, subject, str(number))
    for stream in ("JOBS", "NEWS"):
        ack(js, pull(js, stream, "work", 2, first=True))
    until("the copies", lambda: js.state("COPIED")["last_seq"] == numbers[-1] and js.state("FEED")["messages"] == 0)


def content(cluster):
    """A restore gives streams and consumers another time of creation."""
    found = shown(cluster["n1"], ["app"])
    found.pop("app MEMORY", None)
    for stream in found.values():
        for one in (stream, *stream["consumers"].values()):
            del one["created"]
    return found


def test_back_by_backup(binary, nats):
    backup, move, restore = blocks("Going back with all later writes")
    with js_servers.started(nats, 3) as cluster:
        shell = Terminal(cluster.folder)

        def run(block):
            shell.run(block.replace("secret", "app").replace("4222", str(cluster["n1"].port)))
        until("three servers for a stream", lambda: cluster.add("ORDERS"))
        with cluster.connect() as js:
            for name, retention in (("JOBS", "workqueue"), ("NEWS", "interest"), ("FEED", "workqueue")):
                js.stream(name, retention=retention, num_replicas=3)
            js.stream("COPIED", subjects=None, sources=[{"name": "FEED"}], num_replicas=3)
            js.stream("KV_keys", subjects=["$KV.keys.>"], max_msgs_per_subject=1, num_replicas=3)
            js.stream("MEMORY", storage="memory")
            for stream in ("JOBS", "NEWS"):
                js.consumer(stream, "work", ack_wait=FOREVER)
            work(js, range(1, 4))
        cluster.stop()
        js_servers.swap(cluster, binary)
        with cluster.connect() as js:
            work(js, range(4, 7))
            js.stream("LATER", num_replicas=3)
            publish(js, "later.a", "only ringbus has it")
        expected = content(cluster)
        run(backup)
        cluster.stop()
        for name in cluster.names:
            run(move.replace("/var/lib/nats", cluster.store(name)))
        js_servers.swap(cluster, nats)
        until("three servers for a stream", lambda: cluster.add("PROBE"))
        cluster.done("STREAM.DELETE.PROBE")
        run(restore)
        until("the streams as they were", lambda: expect_same(expected, content(cluster)) or True)
        cluster.settled("JOBS", 3)
        with cluster.connect() as js:
            assert seq_of(pull(js, "JOBS", "work", 1, first=True)[0]) == 5, "the worker has lost its place"
            assert publish(js, "ORDERS", "7")["seq"] == 7
            publish(js, "feed.a", "7")
            until("the source", lambda: js.state("COPIED")["last_seq"] >= 7 and js.state("FEED")["messages"] == 0)
            assert js.message("COPIED", 7)["data"] == "7"
