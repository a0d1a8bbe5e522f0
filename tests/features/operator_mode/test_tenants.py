"""Accounts that reloads add and remove in a cluster with JetStream: a server gives their slots to later accounts."""

import json

import pytest

from harness import js_servers, timing
from harness.checks import until
from harness.js_servers import error_of

pytestmark = pytest.mark.part("clients")

SLOTS = 65536  # RB_ACCOUNTS_MAX
LAST = "SYS { users"  # new accounts go before this one


def configure(cluster, names, options="jetstream: enabled"):
    """Reloads each server with these accounts beside the usual ones. A user has its account's name."""
    accounts = "".join("%s { %s, users: [{user: %s, password: %s}] }\n" % (name, options, name, name) for name in names)
    for node in cluster.running.values():
        said = node.reload(node.config.replace(LAST, accounts + LAST))
        assert "Reloaded" in said, said


def expect_exchange(cluster, user):
    """A message of the account crosses a route. Returns its subscriber."""
    receiver = cluster.connect(user, "n1")
    receiver.send(b"SUB shared 2\r\n")
    with cluster.connect(user, "n2") as sender:
        def arrives():
            sender.send(b"PUB shared 0\r\n\r\n")
            return receiver.client.receive_until(lambda stream: b"MSG shared 2" in stream, 0.05)
        assert timing.until(arrives), "no message of %s arrives" % user
    return receiver


def expect_stored(cluster, user, seq):
    """The account's stream gives the next message this sequence."""
    def stored():
        with cluster.connect(user, "n3") as js:
            answer = js.request("s", user, {"Nats-Msg-Id": seq}, seconds=2.0)
        return answer is not None and answer.body and json.loads(answer.body).get("seq")
    assert until("an acknowledgement for " + user, stored) == seq, "the stream of %s has lost or gained a message" % user


def test_successors(binary):
    """An account sees no stream and no subscription of one that was removed, and that one finds its stream again."""
    names = ["t%d" % number for number in range(6)]
    with js_servers.started(binary, 3) as cluster:
        for name in names:
            configure(cluster, [name])
            with cluster.connect(name, "n2") as js:
                answer = js.request("shared", b"")
                assert answer is not None and answer.status == "503", "%s has a subscriber that it did not make" % name
            assert error_of(cluster.ask("STREAM.INFO.S", user=name)) == 10059, "%s has a stream that it did not make" % name
            cluster.done("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3}, name)
            expect_stored(cluster, name, 1)
            with expect_exchange(cluster, name):
                configure(cluster, [])
        configure(cluster, names[::-1])
        for name in names:
            expect_stored(cluster, name, 2)
        for node in cluster.running.values():
            assert "Router parser ERROR" not in node.log(), "a reload has broken a route:\n" + node.log()


def test_many(binary):
    """More accounts come and go than a server has slots."""
    count = 8000
    with js_servers.started(binary, 2) as cluster:
        for first in range(0, SLOTS + count, count):
            names = ["t%d" % number for number in range(first, first + count)]
            configure(cluster, names, "jetstream: disabled")
            with expect_exchange(cluster, names[-1]):
                pass
