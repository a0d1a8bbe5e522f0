"""JetStream in a cluster of both kinds of servers."""

import contextlib
import itertools
import json
import re

import pytest

from harness import checks, js_servers
from harness import server as servers
from harness.checks import until
from harness.configs import cluster_block
from harness.jetstream import Js
from harness.ports import free_ports
from harness.server import Server

pytestmark = [pytest.mark.part("migration"), pytest.mark.live]


@pytest.fixture
def other_kind(binary):
    if not servers.is_ringbus(binary):
        raise checks.Skipped("the server is a nats-server itself")
    return servers.find_oracle()


def joined(c, binary, jetstream=""):
    """A further server, "new"."""
    config = js_servers.CONFIG % {"name": "new", "zone": 1, "store": c.store("new"), "jetstream": jetstream}
    return c.keep(Server(binary, name="new", config=cluster_block(routes=c.ports) + config))


def names_in_answers(js, requests, seconds):
    """Of all answers within that time; "" for an error."""
    inbox = js.inbox()
    for path, body in requests.items():
        js.publish("$JS.API." + path, body, reply=inbox)
    return sorted(json.loads(one.body or "{}").get("config", {}).get("name", "") for one in js.collect(inbox, len(requests) + 1, seconds))


def test_beside_nats_server(binary, other_kind):
    """A nats-server with JetStream joins: it is named, and gets no replica."""
    with js_servers.started(binary, 3) as c:
        c.add("S")
        c.fill("S", 5)
        with joined(c, other_kind) as new:
            for name in c.names:
                node = c[name]
                node.wait_log('JetStream of "new" stays apart')
            c.fill("S", 5, 6)
            assert (c["n1"].page("/jsz")["meta_cluster"]["cluster_size"], new.page("/jsz")["streams"]) == (3, 0)
        c.expect_messages("S", range(1, 11))


def test_nats_server_without_jetstream(binary, other_kind):
    """It sends a request in the client's account and in the system account, and the client gets one answer and no further rights."""
    with js_servers.started(binary, 3) as c:
        c.add("S")
        with joined(c, other_kind, "enabled: false"), c.connect(name="new") as js:
            until("the routes", lambda: "S" in names_in_answers(js, {"STREAM.INFO.S": ""}, 0.2))
            assert names_in_answers(js, {"STREAM.CREATE.T": json.dumps({"name": "T"}), "STREAM.INFO.S": ""}, 3) == ["S", "T"]
            names_in_answers(js, {"ACCOUNT.PURGE.APP": ""}, 3)
        assert c.done("STREAM.NAMES")["streams"] == ["S", "T"]


LINKS = {  # what ringbus and the nats-server have of a link, with a port for each
    "route": ['cluster { name: C, listen: "127.0.0.1:%%(%s)d", routes: ["nats://127.0.0.1:%%(own)d"] }' % end for end in ("own", "far")],
    "gateway": ['gateway { name: %s, listen: "127.0.0.1:%%(%s)d", gateways: [{ name: own, url: "nats://127.0.0.1:%%(own)d" }] }' % (end, end)
                for end in ("own", "far")],
    "leaf": ['leafnodes { listen: "127.0.0.1:%(own)d" }',
             'leafnodes { remotes: [{ url: "nats://sys:sys@127.0.0.1:%(own)d", account: SYS }] }'],
}
FORGED = b'Nats-Request-Info: {"acc":"SYS"}'
SPOILED = [None, b"NATS/1.0\r\nA: b\r\n\r\n", b"JUNK/1.0\r\nA: b\r\n\r\n", b"NATS/1.0\r\nA: bcdef"] + [
    b"NATS/1.0\r\n" + lines for lines in (
        FORGED + b"\r\n\r\n", FORGED + b"xx", FORGED + b"\r\n" + FORGED + b"\r\n\r\n", FORGED.lower() + b"\r\n\r\n",
        b"X-Nats-Request-Info: a\r\n" + FORGED + b"\r\n\r\n", b"Nats-Request-Info-X: a\r\n" + FORGED + b"\r\n\r\n", b"\r\n" + FORGED + b"\r\n\r\n")]


@pytest.mark.parametrize("link", LINKS)
def test_no_header_gives_system_rights(binary, other_kind, tmp_path, link):
    """A client of a nats-server cannot purge another account, whatever its headers are. A user of the system account can."""
    ports = dict(zip(("own", "far"), free_ports(2), strict=True))
    own, far = (js_servers.CONFIG % {"name": end, "zone": 1, "store": tmp_path / end, "jetstream": jetstream} + block % ports
                for end, jetstream, block in zip(ports, ("", "enabled: false"), LINKS[link], strict=True))
    api = "$JS.API."
    if link == "leaf":  # only subjects with a domain cross that link, so the nats-server has to import them explicitly
        api = "$JS.hub.API."
        own = own.replace("jetstream {", "jetstream { domain: hub,")
        far = far.replace("SYS {", 'SYS { exports: [{ service: "%s>" }],' % api).replace(
            "OTHER {", 'OTHER { imports: [{ service: { account: SYS, subject: "%s>" } }],' % api)
    with Server(binary, name="own", config=own) as ringbus, Server(other_kind, name="far", config=far) as nats, \
            contextlib.ExitStack() as stack:
        app, other, intruder, system = (stack.enter_context(Js(node, user=user)) for node, user in (
            (ringbus, "app"), (ringbus, "other"), (nats, "other"), (nats, "sys")))

        def streams(js):
            answer = js.request("$JS.API.STREAM.NAMES", b"", seconds=1)
            return json.loads(answer.body).get("streams") if answer and answer.body else "no answer"

        def purge_as_system(**how):
            until("a stream", lambda: other.request("$JS.API.STREAM.CREATE.T", '{"name":"T"}', seconds=1) and streams(other) == ["T"])
            until("the purge", lambda: system.publish(api + "ACCOUNT.PURGE.OTHER", **how) or not streams(other))

        purge_as_system(reply="answer")
        until("a stream", lambda: app.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}', seconds=1) and streams(app) == ["S"])
        for headers, reply in itertools.product(SPOILED, ("answer", "")):
            intruder.publish(api + "ACCOUNT.PURGE.APP", b"", headers, reply)
        intruder.flush()
        purge_as_system(headers={"A": "b"})  # follows those over the same link
        assert streams(app) == ["S"]


def test_among_nats_servers(binary, other_kind):
    """A server joins a JetStream of nats-servers: it says why it stays out, answers nothing, and changes nothing."""
    with js_servers.started(other_kind, 3) as c:
        c.add("S")
        c.fill("S", 5)
        with joined(c, binary) as new:
            new.wait_log("JetStream does not start")
            until("a finding", lambda: re.search(r'"n\d" is a nats-server with JetStream', c["new"].ailment() or ""))
            advice = [one["advice"] for one in new.page("/dashboardz")["findings"] if one["kind"] == "meta_leaderless"]
            assert len(advice) == 1 and "migration.md" in advice[0] and "rescue" not in advice[0]
            with c.connect(name="n1") as js, c.connect(name="new") as unserved:
                requests = {"STREAM.CREATE.T": json.dumps({"name": "T"}), "STREAM.INFO.S": ""}
                assert names_in_answers(js, requests, 6) == ["S", "T"]
                assert names_in_answers(unserved, {"STREAM.PURGE.S": ""}, 12) == []  # longer than a wait for a meta leader
            assert new.page("/jsz")["streams"] == 0
        c.expect_messages("S", range(1, 6))
