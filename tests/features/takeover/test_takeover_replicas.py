"""The other replicas of a stream that a cluster takes over from $NATS_SERVER: their own copies, and the first acknowledgement."""

import json
import pathlib
import re
import shutil
import signal

import pytest

from harness import js_servers, nats_stores
from harness.checks import expect_same, until
from harness.nats_stores import FOREVER, ack, done, publish, pull, shown

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired]


def await_equal(cluster, *streams):
    for stream in streams:
        count = cluster.done("STREAM.INFO." + stream)["state"]["messages"]
        until("equal replicas of " + stream, lambda stream=stream, count=count: set(cluster.holders(stream).values()) == {count})


def await_leaders(cluster, *streams):
    for stream in streams:
        until("a leader", lambda stream=stream: cluster.done("STREAM.INFO." + stream)["cluster"].get("leader") in cluster.running)


def outcome(node, stream):
    """What the server has done with its copy."""
    pattern = r'stream "%s" of account "APP" ((?:keeps|cannot keep) its own copy: .*|gets a snapshot)' % stream
    return re.findall(pattern, node.log())


def lead(cluster, stream, name):
    if cluster.settled(stream, 3)[0] != name:
        js_servers.ask(cluster.connect(), "STREAM.LEADER.STEPDOWN." + stream, {"placement": {"preferred": name}})
    until("the lead of " + name, lambda: cluster.settled(stream, 3)[0] == name)


def test_the_first_acknowledgement(binary, nats):
    """With four servers, the replicas stay where their copies are."""
    streams = ["S%d" % number for number in range(4)]
    with js_servers.started(nats, 4) as cluster:
        for stream in streams:
            until("servers for a stream", lambda stream=stream: cluster.add(stream))
            cluster.fill(stream, 5)
        await_equal(cluster, *streams)
        members = {stream: sorted(cluster.holders(stream)) for stream in streams}
        cluster.stop()
        for node in cluster.nodes:
            node.binary = binary
        cluster.start()
        with cluster.connect() as js:
            for stream in streams:
                def stored(stream=stream):
                    answer = js.request(stream, "6")
                    return answer and answer.body and json.loads(answer.body).get("seq")
                assert until("an acknowledgement", stored) == 6
                assert list(cluster.holders(stream).values()).count(0) == 0, "a replica was empty"
                assert sorted(cluster.holders(stream)) == members[stream]
        assert [line for node in cluster.nodes for stream in streams for line in outcome(node, stream)] == [
            "keeps its own copy: 0 messages removed, 0 added"] * 8
        lost = cluster.done("STREAM.INFO.S3")["cluster"]["leader"]
        cluster.kill(lost)
        cluster.wipe(lost)
        await_leaders(cluster, "S3")
        cluster.expect_messages("S3", range(1, 7))


def messages_folder(store, stream):
    return pathlib.Path(store, "jetstream/APP/streams", stream, "msgs")


def replace_folder(source, target):
    shutil.rmtree(target)
    shutil.copytree(source, target)


def spoil(nats, store):
    """DAMAGED gets a wrong byte. A single nats-server gives FORKED other messages of the same sizes, and takes one out of HOLED."""
    block, alone = messages_folder(store, "DAMAGED") / "1.blk", store + "-alone"
    block.write_bytes(block.read_bytes().replace(b"message 002", b"massage 002"))
    with nats_stores.node(nats, alone) as server, nats_stores.client(server) as js:
        for stream in ("FORKED", "HOLED"):
            js.stream(stream, subjects=[stream])
        for number in range(1, 101):
            publish(js, "FORKED", "another %03d" % number)
    replace_folder(messages_folder(store, "HOLED"), messages_folder(alone, "HOLED"))
    with nats_stores.node(nats, alone) as server, nats_stores.client(server) as js:
        done(js, "STREAM.MSG.DELETE.HOLED", {"seq": 50, "no_erase": True})
    for stream in ("FORKED", "HOLED"):
        replace_folder(messages_folder(alone, stream), messages_folder(store, stream))


@pytest.mark.fixed_leaders
def test_copies_that_differ(binary, nats):
    """n3 has missed the last changes, and three of its replicas are spoiled. In the end it serves what the others had."""
    spoiled = ("DAMAGED", "FORKED", "HOLED")
    streams = ("BEHIND", *spoiled)
    with js_servers.started(nats, 3) as cluster:
        for stream in spoiled:
            until("servers for a stream", lambda stream=stream: cluster.add(stream))
        with cluster.connect() as js:
            js.stream("BEHIND", num_replicas=3, duplicate_window=FOREVER)
            for number in range(1, 101):
                for subject in ("behind.%d" % (number % 3), *spoiled):
                    publish(js, subject, "message %03d" % number)
        await_equal(cluster, *streams)
        cluster["n3"].stop()
        spoil(nats, cluster.store("n3"))
        await_leaders(cluster, *streams)
        cluster.meta_leader()
        with cluster.connect() as js:
            for subject in spoiled:
                publish(js, subject, "message 101")
            done(js, "STREAM.PURGE.BEHIND", {"seq": 81})
            for seq in (85, 86, 100):
                done(js, "STREAM.MSG.DELETE.BEHIND", {"seq": seq, "no_erase": True})
            for number in range(101, 106):
                publish(js, "behind.new", str(number) * 30000, {"Nats-Msg-Id": number})
            done(js, "STREAM.MSG.DELETE.BEHIND", {"seq": 103, "no_erase": True})
            js.consumer("BEHIND", "work", ack_wait=FOREVER)
            ack(js, pull(js, "BEHIND", "work", 4, first=True)[1:3])
        await_equal(cluster, *streams)
        for name in cluster.running:
            looks = []
            until("a quiet store", lambda name=name, looks=looks: nats_stores.states_written(cluster.store(name), looks))
        expected = shown(cluster["n1"], ["app"])
        cluster.stop()
        js_servers.swap(cluster, binary)
        for stream in streams:
            cluster.settled(stream, 3)
        assert {stream: outcome(cluster["n3"], stream) for stream in streams} == {
            "BEHIND": ["keeps its own copy: 83 messages removed, 4 added"],
            "DAMAGED": ["keeps its own copy: 0 messages removed, 100 added"],
            "FORKED": ["cannot keep its own copy: the copy lacks a message, or has another one in its place", "gets a snapshot"],
            "HOLED": ["cannot keep its own copy: the copy has other counts or times than the stream", "gets a snapshot"]}
        cluster.stop(signal.SIGKILL)
        cluster.start().wait_whole()
        for stream in streams:
            lead(cluster, stream, "n3")
        expect_same(expected, shown(cluster["n3"], ["app"]))
        with cluster.connect() as js:
            assert publish(js, "behind.new", "again", {"Nats-Msg-Id": 104}) == {"stream": "BEHIND", "seq": 104, "duplicate": True}
        assert "snapshot" not in cluster["n3"].log(), "a copy has not outlived the kill"
        folders = pathlib.Path(cluster.store("n3"), "jetstream")
        until("only the stores of the streams and the meta group", lambda: len(list(folders.glob("[0-9]*/streams/*"))) == len(streams) + 1)
