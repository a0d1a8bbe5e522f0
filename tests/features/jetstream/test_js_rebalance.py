"""Growing and draining a cluster: META.REBALANCE, and a server that was evacuated."""

import collections
import json
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from harness import js_servers, timing
from harness.checks import until
from harness.js_servers import error_of


def replicas(c):
    """The streams of each server."""
    return {name: {detail["name"] for account in node.page("/jsz?streams=1").get("account_details", []) for detail in account.get("stream_detail", [])}
            for name, node in c.running.items()}


def rebalance(c, **wish):
    def answer():
        found = c.done("META.REBALANCE", wish, user="sys")
        return found["state"] != "planning" and found
    return until("a plan", answer)


def rebalanced(c):
    def done():
        found = rebalance(c)
        assert found["state"] != "stopped", found
        return found["state"] == "done" and found
    return until("the last move", done)


def grow(c, *names):
    c.start(*names).wait_whole()
    until("their facts", lambda: len(rebalance(c, dry_run=True)["servers"]) == len(c.running))


def publish_until(c, streams, ended):
    """Each publish is sent once, and has to succeed. Returns their number for each stream."""
    count = 0
    with c.connect() as js:
        while not ended.wait(0.02):
            count += 1
            for stream in streams:
                assert json.loads(js.request(stream, str(count), seconds=timing.LIMIT).body) == {"stream": stream, "seq": count}
    return count


@pytest.fixture
def c(binary, request):
    """Three of five servers run."""
    with js_servers.prepared(binary, 5, getattr(request, "param", "")) as cluster:
        for node in cluster.nodes:
            node.configure(routes=range(3))
        cluster.start("n1", "n2", "n3").wait_whole()
        yield cluster


def test_from_three_to_five(c):
    streams = {"R3-%d" % number: 3 for number in range(5)} | {"R1-%d" % number: 1 for number in range(4)}
    for name, count in streams.items():
        c.add(name, num_replicas=count)
        c.done("CONSUMER.CREATE.%s.C" % name, {"stream_name": name, "config": {"durable_name": "C"}})
    c.add("PINNED", num_replicas=1, placement={"tags": ["n1"]})
    grow(c, "n4", "n5")
    before = replicas(c)
    plan = rebalance(c, dry_run=True)
    assert plan["state"] == "planned" and plan["left"] == len(plan["moves"]) > 0 and replicas(c) == before
    assert {one["name"]: (one["replicas_before"], one["replicas_after"]) for one in plan["servers"]} == {name: (len(has), 4) for name, has in before.items()}
    ended = Event()
    with ThreadPoolExecutor() as threads:
        publisher = threads.submit(publish_until, c, streams, ended)
        try:
            rebalanced(c)
        finally:
            ended.set()
    until("even counts", lambda: [len(has) for has in replicas(c).values()] == [4] * 5)
    assert collections.Counter(name for has in replicas(c).values() for name in has) == {**streams, "PINNED": 1} and "PINNED" in replicas(c)["n1"]
    for name in streams:
        c.expect_messages(name, range(1, publisher.result() + 1))
        assert c.done("CONSUMER.INFO.%s.C" % name)["num_pending"] == publisher.result()


@pytest.mark.parametrize("c", ['unique_tag: "az:"'], indirect=True)
def test_zones_and_a_stop(c):
    for number in range(12):
        c.add("S%d" % number)
    grow(c, "n4")
    assert {(*one["from"], *one["to"]) for one in rebalance(c, dry_run=True)["moves"]} == {("n1", "n4")}
    with c.connect("sys", c.meta_leader()) as js:
        inbox = js.inbox()
        js.client.send(b'PUB $JS.API.META.REBALANCE begun 0\r\n\r\nPUB $JS.API.META.REBALANCE %s 13\r\n{"stop":true}\r\n' % inbox.encode())
        stopped = json.loads(js.next(inbox, timing.LIMIT).body)
    assert stopped["state"] == "stopped" and "request" in stopped["reason"]
    for number in range(12):
        c.settled("S%d" % number, 3)
    assert len(replicas(c)["n4"]) <= 4
    rebalanced(c)
    until("even zones", lambda: {name: len(has) for name, has in replicas(c).items()} == {"n1": 6, "n2": 12, "n3": 12, "n4": 6})
    assert "dryrun" in c.ask("META.REBALANCE", {"dryrun": True}, user="sys")["error"]["description"]


def test_an_evacuated_server_gets_no_stream(c):
    def pinned(name):
        return c.ask("STREAM.CREATE." + name, {"name": name, "placement": {"tags": ["n3"]}})

    for number in range(3):
        c.add("S%d" % number, num_replicas=1)
    c.done("SERVER.EVACUATE", {"peer": "n3"}, user="sys")
    until("its replicas to leave", lambda: not replicas(c)["n3"])
    for number in range(3, 9):
        c.add("S%d" % number, num_replicas=1)
    assert "server was evacuated" in pinned("P")["error"]["description"]
    assert [one["name"] for one in rebalanced(c)["servers"] if one.get("evacuated")] == ["n3"] and not replicas(c)["n3"]
    c.done("SERVER.CANCEL_EVACUATE", {"peer": "n3"}, user="sys")
    until("a stream on it", lambda: not error_of(pinned("P")))
    c.done("STREAM.DELETE.P")
    c.done("SERVER.EVACUATE", {"peer": "n3"}, user="sys")
    until("a refusal", lambda: error_of(pinned("Q")) or not c.done("STREAM.DELETE.Q"))
    c["n3"].stop()
    c.start("n3").wait_whole()
    until("a stream after its restart", lambda: not error_of(pinned("R")))
