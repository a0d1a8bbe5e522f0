"""A majority of stores is lost: the steps of docs/operations.md, and what becomes of servers that return with their old stores.

Each check has a cluster of its own; they mostly wait, so they run beside each other.
"""

import glob
import json
import os
import time

import pytest

from harness import js_servers, timing
from harness.checks import until
from harness.clusters import LOST
from harness.js_servers import error_of

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed, pytest.mark.paired, pytest.mark.fixed_leaders]


def reports(c, name, *texts):
    def found():
        said = c[name].ailment()
        assert all(text in said for text in texts), said
        return True
    until("/healthz of %s to say %s" % (name, texts), found)


def refused(answer, text):
    assert error_of(answer) == 10224 and text in answer["error"]["description"], "not refused with %r: %s" % (text, answer)


def takes_nothing(c, stream, name, seconds=1.0):
    """No message is acknowledged for so long."""
    limit = time.monotonic() + seconds
    with c.connect(name=name) as js:
        while time.monotonic() < limit:
            answer = js.request(stream, "0", seconds=0.5)
            assert answer is None or not answer.body or "error" in json.loads(answer.body), "%s acknowledges a message" % stream
            timing.pause(0.05)


def rescue_meta(c, quorum, count):
    """Asks until `count` servers have allowed it."""
    allowed = set()

    def ask():
        with c.connect("sys") as js:
            inbox = js.inbox()
            js.publish("$JS.API.META.RESCUE", json.dumps({"quorum_needed": quorum}), reply=inbox)
            answers = [json.loads(one.body) for one in js.collect(inbox, len(c.running), LOST)]
        assert len(answers) == len(c.running), "not each server answers: %s" % answers
        allowed.update(one["server"] for one in answers if one.get("new_quorum") == quorum)
        return len(allowed) == count
    until("the rescue to be allowed", ask)
    return c.meta_leader()


def rescue_stream(c, stream):
    """Asks until the old leader is forgotten, and removals are known."""
    return until("the rescue of " + stream, lambda: c.done("ACCOUNT.STREAM.RESCUE.APP." + stream, user="sys"))["cluster"]["leader"]


def fill_all(c, stream, count, first=1):
    c.fill(stream, count, first)
    group = c.done("STREAM.INFO." + stream)["cluster"]
    running = {group["leader"], *(one["name"] for one in group.get("replicas", ()))} & set(c.running)
    until("all replicas to have all", lambda: c.holders(stream) == dict.fromkeys(running, first + count - 1))


def stores_of(c, name):
    """The inodes of their directories, since a start may move a store to another home."""
    return {os.stat(path).st_ino for path in glob.glob(os.path.join(c.store(name), "jetstream", "*", "streams", "*"))}


def test_wiped(binary):
    """Two of three stores are wiped, and their servers run again."""
    with js_servers.started(binary, 3) as c:
        c.add("S")
        c.add("M", storage="memory")
        c.add("ONE", num_replicas=1, placement={"tags": ["n1"]})
        c.done("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
        fill_all(c, "S", 50)
        with c.connect() as js:
            for message in js.fetch("S", "C", {"batch": 10}, 10):
                assert js.request(message.reply) is not None, "no answer to an acknowledgement"
        for stream in ("M", "ONE"):
            fill_all(c, stream, 50)
        fill_all(c, "S", 1, 51)
        refused(c.ask("META.RESCUE", {"quorum_needed": 1}, "sys"), "leader is known")
        refused(c.ask("META.RESCUE", {"quorum_needed": 3}, "sys"), "between 1 and current quorum")
        assert error_of(c.ask("META.RESCUE", None, "sys")) == 10003, "an empty request is taken"
        refused(c.ask("STREAM.RESCUE.S"), "has a leader")
        refused(c.ask("STREAM.RESCUE.ONE"), "has a leader")
        c.kill("n2", "n3")
        c.wipe("n2", "n3")
        reports(c, "n1", "meta leader")  # else the first to return gets records from n1
        c.start("n2", "n3")
        reports(c, "n1", "1 of 3 voters", '"n2" has lost its store', '"n3" has lost its store')
        reports(c, "n2", "has no records")
        c["n1"].wait_log("JetStream cluster has no meta leader: 1 of 3 voters")
        takes_nothing(c, "S", "n2")
        with c.connect("sys") as js:
            sid = js.subscribe("$JS.EVENT.ADVISORY.SERVER.META_RESCUE")
            assert rescue_meta(c, 1, 1) == "n1", "an empty server leads"
            assert [json.loads(one.body)["server"] for one in js.collect(sid, 1)] == ["n1"], "no advisory"
        reports(c, "n1", "is not current: its group has no leader")
        c["n1"].wait_log('stream "S" of account "APP" has no leader')
        takes_nothing(c, "S", "n1")
        assert "leader" not in c.done("STREAM.INFO.S")["cluster"], "a leader is shown"
        for stream in ("S", "M"):
            assert rescue_stream(c, stream) == "n1", "an empty replica leads"
        c.fill("S", 9, 52)
        c.kill("n1")
        c.start("n1")
        for stream in ("S", "M"):
            c.settled(stream, 3)
        c.wait_whole()
        c.expect_messages("ONE", range(1, 51))
        c.kill("n1")
        until("a leader", lambda: c.done("CONSUMER.INFO.S.C"))
        assert c.done("CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 10, "acknowledgements are forgotten"
        c.expect_messages("S", range(1, 61))
        until("a leader", lambda: c.done("STREAM.INFO.M")["cluster"].get("leader"))
        c.expect_messages("M", range(1, 51))
        c.meta_leader()
        c.add("NEW", num_replicas=1)


def test_returning(binary):
    """Three of five servers are away during a rescue, and return with their stores. Of the two others one is behind."""
    with js_servers.started(binary, 5) as c:
        away = ("n3", "n4", "n5")
        c.add("S", num_replicas=5)
        c.add("KEPT", num_replicas=2, placement={"tags": ["!" + name for name in away]})
        c.add("GONE", placement={"tags": ["!n1", "!n2"]})
        for stream in ("S", "KEPT", "GONE"):
            fill_all(c, stream, 10)
        c.kill("n1")
        c.meta_leader()
        c.add("LATE", num_replicas=1, placement={"tags": ["n2"]})
        fill_all(c, "S", 10, 11)
        c.kill(*away, "n2")
        c.start("n1", "n2")
        reports(c, "n1", "2 of 5 voters", "is down")
        assert rescue_meta(c, 2, 2) == "n2", "the server that is behind leads"
        assert rescue_stream(c, "S") == "n2", "the replica that is behind leads"
        refused(c.ask("STREAM.RESCUE.GONE"), "no server that is online has a replica")
        until("a leader", lambda: c.done("STREAM.INFO.KEPT")["cluster"].get("leader"))
        refused(c.ask("STREAM.RESCUE.KEPT"), "has a leader")
        c.fill("S", 5, 21)
        c.settled("S", 2)
        before = {name: stores_of(c, name) for name in away}
        c.start(*away)
        takes_nothing(c, "GONE", "n3", 4.0)
        for name in away:
            reports(c, name, "set aside")
            c[name].wait_log("JetStream is set aside")
        c.fill("S", 5, 26)
        c.kill("n1", "n2", *away)
        c.start(*away)  # among themselves they are a majority of the former cluster
        for name in away:
            reports(c, name, "set aside")
        for stream in ("S", "GONE"):
            takes_nothing(c, stream, "n3", 2.0)
        c.kill(*away)
        for name in away:
            assert before[name] and before[name] <= stores_of(c, name), "stores are deleted: %s" % (before[name] - stores_of(c, name))
        c.wipe(*away)
        c.start()
        c.settled("S", 5)
        c.expect_messages("S", range(1, 31))
        c.settled("KEPT", 2)
        c.expect_messages("KEPT", range(1, 11))
        c.settled("LATE", 1)


def test_one_stream(binary):
    """The meta group keeps its majority, a stream loses its own."""
    with js_servers.started(binary, 5) as c:
        leader = c.meta_leader()
        others = [name for name in c.names if name != leader]
        left, away = others[1], others[2:]
        c.add("S", placement={"tags": ["!" + leader, "!" + others[0]]})
        assert error_of(c.edit("S", placement=None)) == 0, "the placement stays"
        fill_all(c, "S", 10)
        c.kill(*away)
        until("a refusal", lambda: "is down, and may have newer messages" in str(c.ask("STREAM.RESCUE.S")))
        for name in away:
            c.done("SERVER.REMOVE", {"peer": name}, "sys")
        assert rescue_stream(c, "S") == left, "another server leads"
        c.fill("S", 5, 11)
        members = c.settled("S", 3)
        c.start(*away)
        for name in away:
            reports(c, name, "set aside")
        c.fill("S", 5, 16)
        c.kill(*members, *away)
        c.start(*away)
        takes_nothing(c, "S", away[0], 4.0)
        c.kill(*away)
        c.start(*members)
        c.settled("S", 3)
        c.expect_messages("S", range(1, 21))
