"""What a cluster tells its operators and their tools is true."""

import json

import pytest

from harness import js_servers
from harness.checks import until
from harness.jetstream import Js
from harness.js_servers import error_of
from harness.server import Server

pytestmark = pytest.mark.paired


def leader(c, stream="S", count=3):
    return c.settled(stream, count)[0]


@pytest.mark.fixed_leaders
def test_leads(binary):
    with js_servers.started(binary, 3) as c:
        c.add("S")
        seen = {leader(c)}
        for _ in range(2):
            before = leader(c)
            c.done("STREAM.LEADER.STEPDOWN.S")
            seen.add(until("another leader", lambda before=before: (now := leader(c)) != before and now))
        assert len(seen) > 1, "the lead stays"
        create = {"stream_name": "S", "action": "create", "config": {"ack_policy": "explicit", "num_replicas": 1, "inactive_threshold": 0}}
        c.done("CONSUMER.CREATE.S.brief", create)
        c.done("CONSUMER.CREATE.S.brief", create)
        c.done("CONSUMER.CREATE.S.one", {"stream_name": "S", "config": {"durable_name": "one", "num_replicas": 1}})
        here, other, _ = c.settled("S", 3)
        answer = c.ask("CONSUMER.LEADER.STEPDOWN.S.one", {"placement": {"cluster": "C", "preferred": other}})
        if answer.get("success"):  # the lead has rested for long enough
            here = until("the move that was granted", lambda: leader(c) == other and other)
        else:
            assert "balance the streams" in answer["error"]["description"], answer
        assert error_of(c.ask("CONSUMER.PEER.EVACUATE.S.one", {"peer": c.settled("S", 3)[1]})) == 10040
        c.done("CONSUMER.PEER.EVACUATE.S.one", {"peer": here})
        here = until("the consumer's move", lambda: (now := leader(c)) != here and now)
        for number in range(3):  # whichever member comes first in the record
            name = "T%d" % number
            c.add(name)
            if leader(c, name) != here:
                c.done("STREAM.LEADER.STEPDOWN." + name, {"placement": {"preferred": here}})
            until("the lead", lambda name=name: leader(c, name) == here)
            c.edit(name, num_replicas=1)
            assert leader(c, name, 1) == here


@pytest.mark.fixed_leaders
def test_health(binary):
    """New streams leave all servers healthy. A wiped one is healthy only with its replicas, also of streams that are new."""
    with js_servers.started(binary, 3) as c:
        for number in range(6):
            with c.connect() as js:
                js.publish("$JS.API.STREAM.CREATE.S%d" % number, json.dumps({"name": "S%d" % number, "num_replicas": 3}), reply="made")
                js.flush()
                assert [c[name].ailment() for name in c.names] == [""] * 3
            c.settled("S%d" % number, 3)
            c.fill("S%d" % number, 3)
        c.kill("n3")
        c.wipe("n3")
        c.start("n3")
        until("health", lambda: not c["n3"].ailment())
        streams = c["n3"].page("/jsz?streams=1")["account_details"]
        assert [one["state"]["messages"] for account in streams for one in account.get("stream_detail", ())] == [3] * 6
        for node in c.running.values():
            until("current members", lambda node=node: [one["current"] for one in node.page("/jsz")["meta_cluster"]["replicas"]] == [True] * 2)


def test_system_account_sees_requests(binary):
    """Each once, from whichever server, and none that it could be made to carry out."""
    with js_servers.started(binary, 3) as c, c.connect("sys", "n1") as watcher:
        sid = watcher.subscribe("$JS.API.>")

        def heard(name):
            c.ask("STREAM.INFO.EARLY", name=name)
            return watcher.next(sid, 0.05)
        for name in c.names:
            until("interest", lambda name=name: heard(name))
        for name in c.names:
            with c.connect("other", name) as js:
                js.publish("$JS.API.SERVER.REMOVE", json.dumps({"peer": "n3"}), {"Nats-Request-Info": '{"acc":"SYS"}'}, "nowhere")
                js.raw("STREAM.INFO." + name, b"", {"Nats-Request-Info": '{"acc":"APP"}'})
        seen = []
        while len(seen) < 3:
            one = watcher.next(sid)
            seen += [] if one.subject.endswith("EARLY") else [(one.subject, one.reply, json.loads(one.header("Nats-Request-Info"))["acc"])]
        assert sorted(seen) == [("$JS.API.STREAM.INFO." + name, "", "OTHER") for name in c.names]
        assert [error_of(c.ask("INFO", user="sys", name=name)) for name in c.names] == [10039] * 3


def test_system_account_leaves_imported_requests(binary, tmp_path):
    """A nats-server imports its clients' requests into the system account. They get no rights from that, and no second answer."""
    config = """jetstream { store_dir: "%s" }
        accounts { APP { jetstream: enabled, users: [{user: app, password: app}],
                         imports: [{service: {account: SYS, subject: "$JS.API.>"}, to: "imported.>"}] }
                   SYS { users: [{user: sys, password: sys}], exports: [{service: "$JS.API.>"}] } }
        system_account: SYS""" % tmp_path
    with Server(binary, config=config) as server, Js(server, user="app") as js:
        js.api("STREAM.CREATE.S", {"name": "S"})
        sid = js.subscribe("answer.*")
        js.publish("imported.STREAM.INFO.S", b"", reply="answer.imported")
        js.publish("imported.ACCOUNT.PURGE.APP", b"", reply="answer.imported")
        for headers in None, b"JUNK/1.0\r\nA: b\r\n\r\n", b"NATS/1.0\r\nA: bcdef", {"Nats-Request-Info": '{"acc":"SYS"}'}:
            js.publish("imported.ACCOUNT.PURGE.APP", b"", headers)
        for _ in range(3):
            js.publish("$JS.API.STREAM.NAMES", b"", reply="answer.own")
            while not (one := js.next(sid)).body:  # no responders
                pass
            assert (one.subject, json.loads(one.body).get("streams")) == ("answer.own", ["S"])
        with Js(server, user="sys") as system:
            system.publish("$JS.API.ACCOUNT.PURGE.APP", b"", {"A": "b"})
            until("the purge by the system account", lambda: not js.api("STREAM.NAMES").get("streams"))


@pytest.mark.timed
def test_without_a_majority(binary):
    with js_servers.started(binary, 3) as c:
        c.add("S")
        left = c.meta_leader()
        lost = [name for name in c.names if name != left]
        c.done("STREAM.CREATE.ALONE", {"name": "ALONE", "placement": {"tags": [lost[0]]}})
        c.kill(lost[0])
        until("a list that does not wait", lambda: c.ask("STREAM.LIST", seconds=1).get("missing") == ["ALONE"], 3)
        with c.connect("sys", left) as js:
            c.kill(lost[1])
            assert "error" in js.raw("SERVER.REMOVE", {"peer": lost[0]}), "a removal without a majority succeeds"
        until("the command", lambda: "nats server cluster rescue" in c[left].ailment())
        assert sorted(one["name"] for one in c[left].page("/jsz")["meta_cluster"]["replicas"]) == lost


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_stream_without_a_majority(binary):
    with js_servers.started(binary, 5) as c:
        c.add("S")
        left, *lost = c.settled("S", 3)
        c.kill(*lost)
        until("the command", lambda: "nats request '$JS.API.ACCOUNT.STREAM.RESCUE.APP.S' ''" in c[left].ailment())


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_meta_lead_goes_to_any_server(binary):
    """Also to the two of nine that have no vote."""
    with js_servers.started(binary, 9) as c:
        for name in c.names:
            if c.meta_leader() != name:
                c.done("META.LEADER.STEPDOWN", {"placement": {"tags": [name]}}, "sys")
                assert c.meta_leader() == name, "%s does not lead:\n%s" % (name, "\n".join(node.log()[-1500:] for node in c.running.values()))
