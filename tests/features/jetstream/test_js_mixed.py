"""JetStream in a cluster of both kinds of servers."""

import contextlib
import json
import re

import pytest

from harness import checks, clusters, js_servers
from harness import server as servers
from harness.checks import expect
from harness.js_servers import until
from harness.operators import same

pytestmark = [pytest.mark.part("migration"), pytest.mark.live]


@pytest.fixture
def other_kind(binary):
    if not servers.is_ringbus(binary):
        raise checks.Skipped("the server is a nats-server itself")
    return servers.find_oracle()


@contextlib.contextmanager
def joined(c, binary, jetstream=""):
    """A further server, "new"."""
    config = js_servers.CONFIG % {"name": "new", "zone": 1, "store": c.store("new"), "jetstream": jetstream}
    with clusters.Node(binary, "new", config, "", c.ports.values()) as new:
        c.nodes["new"] = new
        try:
            yield new
        finally:
            del c.nodes["new"]


def names_in_answers(js, requests, seconds):
    """Of all answers within that time; "" for an error."""
    inbox = js.inbox()
    for path, body in requests.items():
        js.publish("$JS.API." + path, body, reply=inbox)
    return sorted(json.loads(one.body or "{}").get("config", {}).get("name", "") for one in js.collect(inbox, len(requests) + 1, seconds))


def test_beside_nats_server(binary, other_kind):
    """A nats-server with JetStream joins: it is named, and gets no replica."""
    with js_servers.Servers(binary, 3) as c:
        c.add("S")
        c.fill("S", 5)
        with joined(c, other_kind) as new:
            for name in c.names:
                node = c.nodes[name]
                expect(node.wait_line(lambda line: 'JetStream of "new" stays apart' in line, js_servers.PATIENCE), node.log())
            c.fill("S", 5, 6)
            same((c.nodes["n1"].page("/jsz")["meta_cluster"]["cluster_size"], new.page("/jsz")["streams"]), (3, 0))
        c.expect_messages("S", range(1, 11))


def test_nats_server_without_jetstream(binary, other_kind):
    """It sends a request in the client's account and in the system account, and the client gets one answer and no further rights."""
    with js_servers.Servers(binary, 3) as c:
        c.add("S")
        with joined(c, other_kind, "enabled: false"), c.client(name="new") as js:
            until("the routes", lambda: "S" in names_in_answers(js, {"STREAM.INFO.S": ""}, 0.2))
            same(names_in_answers(js, {"STREAM.CREATE.T": json.dumps({"name": "T"}), "STREAM.INFO.S": ""}, 3), ["S", "T"])
            names_in_answers(js, {"ACCOUNT.PURGE.APP": ""}, 3)
        same(c.done("STREAM.NAMES")["streams"], ["S", "T"])


def test_among_nats_servers(binary, other_kind):
    """A server joins a JetStream of nats-servers: it says why it stays out, answers nothing, and changes nothing."""
    with js_servers.Servers(other_kind, 3) as c:
        c.add("S")
        c.fill("S", 5)
        with joined(c, binary) as new:
            expect(new.wait_line(lambda line: "JetStream does not start" in line, js_servers.PATIENCE), new.log())
            until("a finding", lambda: re.search(r'"n\d" is a nats-server with JetStream', c.health("new") or ""))
            with c.client(name="n1") as js, c.client(name="new") as unserved:
                requests = {"STREAM.CREATE.T": json.dumps({"name": "T"}), "STREAM.INFO.S": ""}
                same(names_in_answers(js, requests, 6), ["S", "T"])
                same(names_in_answers(unserved, {"STREAM.PURGE.S": ""}, 12), [])  # longer than a wait for a meta leader
            same(new.page("/jsz")["streams"], 0)
        c.expect_messages("S", range(1, 6))
