"""Large messages and objects in a stream with three replicas."""

import json
import random
import re

import pytest

from harness import js_servers
from harness.checks import until
from harness.clusters import LOST

BODY = random.Random(1).randbytes(100_000)
BURST = 40


def body_of(seq):
    return b"%08d" % seq + BODY


def burst(js, subject, first):
    """Publishes BURST messages without waiting; returns the next sequence."""
    inboxes = [js.inbox() for _ in range(BURST)]
    for seq, inbox in enumerate(inboxes, first):
        js.publish(subject, body_of(seq), reply=inbox)
    for seq, inbox in enumerate(inboxes, first):
        answer = js.answer(inbox, LOST)
        assert answer is not None and json.loads(answer.body).get("seq") == seq, "message %d got %s" % (seq, answer and answer.body)
    return first + BURST


def staged(node):
    return sum(map(int, re.findall(r"^ringbus_jetstream_staged_messages_total\S* (\d+)", node.page("/metrics"), re.M)))


@pytest.mark.fixed_leaders
def test_staged_bodies_reach_a_follower_and_survive_kills(binary):
    with js_servers.started(binary, 3) as c:
        until("the version", lambda: c.done("META.UPGRADE", user="sys"))
        until("a stream", lambda: c.add("S"))
        leader, away, _ = c.settled("S", 3)
        seq = 1
        with c.connect(name=leader) as js:
            while not all(staged(node) for node in c.running.values()):
                assert seq < 100 * BURST, "a replica stages nothing"
                seq = burst(js, "S", seq)
            c.kill(away)
            seq = burst(js, "S", seq)
        c.kill(*list(c.running))
        for node in c.nodes:
            node.shards = 1
        c.start()
        c.settled("S", 3)
        for name in c.names:
            until("the lead on " + name, lambda name=name: c.settled("S", 3)[0] == name or
                  not c.done("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": name}}))
            c.done("CONSUMER.CREATE.S." + name, {"stream_name": "S", "config": {"name": name, "ack_policy": "none"}})
            with c.connect(name=name) as js:
                for first in range(1, seq, BURST):
                    found = [one.body for one in js.fetch("S", name, {"batch": BURST}, BURST, LOST)]
                    assert found == [body_of(one) for one in range(first, first + BURST)], "%s has other bodies from %d on" % (name, first)
            assert "damaged" not in c[name].log(), c[name].log()


@pytest.mark.fixed_leaders
def test_only_the_leader_finds_objects(binary):
    def answering(stream):
        """The servers that have told others of their interest in its direct gets."""
        return sorted({route["remote_name"] for node in c.running.values() for route in node.page("/routez?subs=1")["routes"]
                       if any("DIRECT.GET." + stream in one for one in route.get("subscriptions_list", []))})

    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("OBJ_B", allow_direct=True))
        c.fill("OBJ_B", 1)
        first = c.settled("OBJ_B", 3)[0]
        c.done("STREAM.LEADER.STEPDOWN.OBJ_B")
        until("another leader", lambda: c.settled("OBJ_B", 3)[0] != first)
        until("a stream", lambda: c.add("KV_B", allow_direct=True))
        until("the followers of a younger stream", lambda: answering("KV_B") == c.names)
        until("the leader alone", lambda: answering("OBJ_B") == c.settled("OBJ_B", 3)[:1])
        for seq, name in enumerate(c.names, 2):
            c.fill("OBJ_B", 1, seq)
            with c.connect(name=name) as js:
                found = until("an answer", lambda js=js: (one := js.request("$JS.API.DIRECT.GET.OBJ_B.OBJ_B", seconds=2.0)) and one.body)
            assert found == b"%d" % seq, name + " has an older object"
