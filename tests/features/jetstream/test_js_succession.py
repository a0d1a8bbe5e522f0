"""No client notices a planned change of leader. The simulator has the faults (tests/sim/system/uploads.h).

A server that stalls for a second changes the leader with refusals, so the tests of errors are timed.
"""

import concurrent.futures
import itertools
import json
import os
import signal
import threading
import time

import pytest

from harness import js_servers, timing
from harness.checks import until
from harness.relay import Relay

pytestmark = pytest.mark.fixed_leaders

MINUTE = 60 * 10**9
WINDOW = 200


@pytest.fixture
def cluster(binary):
    with js_servers.started(binary, 3) as running:
        running.add("S", subjects=["a", "b"], allow_atomic=True, allow_batched=True, allow_direct=True)
        running.settled("S", 3)
        yield running


def step_down(cluster, stream="S"):
    former = cluster.settled(stream, 3)[0]
    cluster.done("STREAM.LEADER.STEPDOWN." + stream)
    until("another leader", lambda: cluster.settled(stream, 3)[0] != former)


def during(cluster, names, works, change):
    """Repeats each work(js) in a client of each of these servers until change() returns. Returns the number of rounds."""
    ended = threading.Event()

    def repeat(name, work):
        with cluster.connect(name=name) as js:
            rounds = 0
            while rounds == 0 or not ended.is_set():
                work(js)
                rounds += 1
            js.flush()
            assert not [one.record() for one in js.got if not isinstance(one, bytes)], "second answers"
            return rounds

    with concurrent.futures.ThreadPoolExecutor(len(names) * len(works)) as pool:
        clients = [pool.submit(repeat, name, work) for name in names for work in works]
        try:
            change()
        finally:
            ended.set()
        return sum(client.result() for client in clients)


def publish(js):
    inboxes = [js.inbox() for _ in range(WINDOW)]
    for inbox, subject in zip(inboxes, itertools.cycle("ab")):
        js.publish(subject, "x", reply=inbox)
    seqs = []
    for inbox in inboxes:
        answer = js.answer(inbox, js_servers.LOST)
        assert answer is not None and answer.body and b"error" not in answer.body, answer and answer.record()
        seqs.append(json.loads(answer.body)["seq"])
    assert seqs == sorted(seqs)


def expect_first(js, inboxes):
    answers = [js.answer(inbox, js_servers.LOST) for inbox in inboxes]
    assert {one and (one.status or one.body) for one in answers} == {b"first"}


def get(js):
    inboxes = [js.inbox() for _ in range(WINDOW)]
    for inbox in inboxes:
        js.publish("b", "x")
        js.publish("$JS.API.DIRECT.GET.S", '{"seq":1}', reply=inbox)
    expect_first(js, inboxes)


def ask(js):
    """A second delete would fail, and a second pull take the second message."""
    name = "c%d" % js.number
    js.consumer("S", name)
    assert [one.body or one.status for one in js.fetch("S", name, {"batch": 1, "no_wait": True}, seconds=js_servers.LOST)] == [b"first"]
    assert js.about("S", name)["delivered"]["consumer_seq"] == 1
    for subject, body in (("STREAM.INFO.S", b""), ("STREAM.MSG.GET.S", {"seq": 1}), ("CONSUMER.NAMES.S", b""), ("CONSUMER.DELETE.S." + name, b"")):
        assert not js_servers.error_of(js.raw(subject, body, seconds=js_servers.LOST)), subject


@pytest.mark.timed
def test_publishes(cluster):
    rounds = during(cluster, cluster.names, [publish], lambda: [step_down(cluster) for _ in range(12)])
    assert cluster.done("STREAM.INFO.S")["state"]["messages"] == rounds * WINDOW


@pytest.mark.timed
def test_requests(cluster):
    with cluster.connect() as js:
        js.store("a", "first")
        js.store("a", "second")
    during(cluster, cluster.names, [ask, ask], lambda: [step_down(cluster) for _ in range(24)])


@pytest.mark.timed
def test_object_lookups(cluster):
    def put_and_look_up(js):
        subject, body = "$O.B.M.%d" % js.number, os.urandom(100000)
        assert "error" not in js.store(subject, body)
        answer = js.request("$JS.API.DIRECT.GET.OBJ_B." + subject)
        assert (answer.status, answer.body[:8]) == ("", body[:8])
    cluster.add("OBJ_B", subjects=["$O.B.>"], allow_direct=True, max_msgs_per_subject=1)
    cluster.wait_met(accounts=["app"])
    during(cluster, cluster.names, [put_and_look_up], lambda: [step_down(cluster, "OBJ_B") for _ in range(24)])


@pytest.mark.timed
def test_direct_gets_outlast_a_leader_that_stops(binary):
    """No follower answers for an object store, and the heir's subscription reaches the third server late."""
    def look_up(js):
        inboxes = [js.inbox() for _ in range(WINDOW)]
        for inbox in inboxes:  # an answer that is delayed must not hide the gap
            js.publish("$JS.API.DIRECT.GET.OBJ_B.$O.B.M.x", b"", reply=inbox)
            timing.pause(0.005)
        expect_first(js, inboxes)

    with js_servers.prepared(binary, 3) as cluster, Relay(cluster.ports[1]) as route:
        cluster["n2"].configure(routes=[0]).start()
        cluster["n3"].configure(routes=[0, "127.0.0.1:%d" % route.port]).start()
        cluster.wait_met(cluster.nodes[1:], ["app", "other", "sys"])  # before n1 tells them their own addresses
        cluster.start("n1").wait_whole()
        cluster.add("OBJ_B", subjects=["$O.B.>"], allow_direct=True)
        if cluster.settled("OBJ_B", 3)[0] != "n1":
            cluster.done("STREAM.LEADER.STEPDOWN.OBJ_B", {"placement": {"preferred": "n1"}})
        until("the lead of n1", lambda: cluster.settled("OBJ_B", 3)[0] == "n1")
        with cluster.connect(name="n1") as js:
            js.store("$O.B.M.x", "first")
        until("the end of a former leader's gets", lambda: "GET.OBJ_B" not in str(cluster["n1"].page("/routez?subs=1")))
        cluster.wait_met(accounts=["app"])
        route.delay_at = b"DIRECT.GET.OBJ_B.> "
        during(cluster, ["n2", "n3"], [look_up], cluster["n1"].stop)
        assert route.delay_at is None, "no subscription was late"


@pytest.mark.timed
def test_requests_to_meta_leader(cluster):
    def manage(js):
        name = "T%d" % js.number
        steps = (("STREAM.CREATE." + name, {"name": name}, 0), ("INFO", b"", 0), ("STREAM.NAMES", b"", 0), ("STREAM.INFO.NONE", b"", 10059),
                 ("STREAM.DELETE." + name, b"", 0))
        for subject, body, code in steps:
            answer = js.raw(subject, body, seconds=js_servers.LOST)
            assert "type" in answer and js_servers.error_of(answer) == code, subject

    def change():
        for _ in range(24):
            cluster.done("META.LEADER.STEPDOWN", user="sys")
            cluster.meta_leader()
    during(cluster, cluster.names, [manage], change)


@pytest.mark.timed
def test_a_meta_leader_that_returns_lets_the_other_answer_first(cluster):
    """It keeps the requests that came just after it had lost the lead. Its error for those is due after half a second."""
    pair = [name for name in cluster.names if name != cluster.meta_leader()]
    with cluster.connect("sys") as js:
        start = time.monotonic()
        for name in pair * 2:
            assert js.raw("META.LEADER.STEPDOWN", {"placement": {"preferred": name}}).get("success")
            until("the lead of " + name, lambda name=name: cluster.meta_leader() == name)
        js.flush()
        errors = [one.record() for one in js.got if not isinstance(one, bytes) and b"err_code" in one.body]
        assert not errors or time.monotonic() >= start + 0.5


@pytest.mark.timed
@pytest.mark.parametrize("sig", [signal.SIGTERM, signal.SIGUSR2])
def test_rolling_restart(cluster, sig):
    with cluster.connect() as js:
        js.store("a", "first")
    until("three copies", lambda: set(cluster.holders("S").values()) == {1})
    for _ in range(3):
        leader, *others = cluster.settled("S", 3)

        def restart(leader=leader):
            count = cluster.holders("S")[leader]
            until("publishes", lambda: cluster.holders("S")[leader] > count + WINDOW)
            cluster[leader].stop(sig)
            cluster.start(leader).wait_whole()
        during(cluster, others, [publish, ask, get], restart)


@pytest.mark.timed
def test_pull_and_pin(cluster):
    with cluster.connect() as js:
        js.consumer("S", "C", priority_policy="pinned_client", priority_groups=["g"], priority_timeout=10 * MINUTE)
        pull = js.begin("S", "C", {"batch": 4, "max_bytes": 10000, "expires": MINUTE, "group": "g"})
        pins = set()
        for at in range(4):
            step_down(cluster)
            js.store("a", str(at))
            one = js.next(pull)
            assert (one.status, one.body) == ("", b"%d" % at)
            pins.add(one.header("Nats-Pin-Id"))
        assert len(pins) == 1 and js.next(pull).status == "409 Batch Completed"


def test_given_pull_ends_with_its_heir(cluster):
    former, heir, _ = cluster.settled("S", 3)
    with cluster.connect(name=former) as js:
        js.consumer("S", "C")
        cluster.settled("S", 3, "C")
        cluster.wait_met(accounts=["app"])
        pull = js.begin("S", "C", {"batch": 1})
        cluster.done("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": heir}})
        until("the heir's lead", lambda: cluster.settled("S", 3)[0] == heir)
        cluster.kill(heir)
        assert js.next(pull).status == "409 Leadership Change"


@pytest.mark.timed
def test_batches(cluster):
    with cluster.connect() as js:
        fast = js.subscribe("fast.>")
        for seq in range(1, 4):
            js.publish("b", "x", reply="fast.id.100.fail.%d.%d.$FI" % (seq, seq > 1))
            assert js.store("a", "x" * 150000, {"Nats-Batch-Id": "id", "Nats-Batch-Sequence": seq}) == ""
            step_down(cluster)
        js.publish("b", "x", reply="fast.id.100.fail.4.2.$FI")
        assert json.loads(js.collect(fast, 2)[-1].body) == {"stream": "S", "seq": 4, "batch": "id", "count": 4}
        answer = js.store("a", "", {"Nats-Batch-Id": "id", "Nats-Batch-Sequence": 4, "Nats-Batch-Commit": "eob"})
        assert json.loads(answer) == {"stream": "S", "seq": 7, "batch": "id", "count": 3}


@pytest.mark.timed
def test_backup(cluster):
    with cluster.connect() as js:
        js.store("a", os.urandom(20000))
        chunks, size = js.subscribe("backup"), 0
        assert not js_servers.error_of(js.raw("STREAM.SNAPSHOT.S", {"deliver_subject": "backup", "chunk_size": 4096, "window_size": 4096}))
        while (chunk := js.next(chunks)).body:
            size += len(chunk.body)
            step_down(cluster)
            if chunk.reply:
                js.publish(chunk.reply)
        assert chunk.status == "204" and size > 20000


@pytest.mark.timed
@pytest.mark.parametrize("balances", [True, False])
def test_leads_even_out(binary, balances):
    """tests/sim/system/leads.c has the rules."""
    def leads():
        return [one["cluster"]["leader"] for one in cluster.done("STREAM.LIST")["streams"]].count("n3")

    with js_servers.started(binary, 3, "balance_leaders: %s" % balances) as cluster:
        for at in range(12):
            cluster.add("S%d" % at)
        cluster["n3"].stop()
        cluster.start("n3").wait_whole()
        if balances:
            until("a share", lambda: leads() >= 3)
        else:
            timing.pause(20)
            assert leads() == 0
        assert any("count" in node.page("/dashboardz")["jetstream"]["meta"]["leader_moves"] for node in cluster.nodes) == balances
        assert any('ringbus_leader_moves_total{reason="count"} 0' not in node.page("/metrics") for node in cluster.nodes) == balances


def test_new_server_is_offered_replicas(binary):
    def complaining():
        return [node.name for node in cluster.nodes if 'ringbus_finding{kind="few_replicas"' in node.page("/metrics")]

    with js_servers.started(binary, 4, "balance_leaders: true") as cluster:
        for at in range(6):
            cluster.add("S%d" % at, placement={"tags": ["!n4"]})
        until("the finding", lambda: complaining() == ["n4"])
        cluster.add("T", num_replicas=4)
        until("its end", lambda: not complaining())
