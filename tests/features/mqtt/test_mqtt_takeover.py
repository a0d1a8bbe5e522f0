"""MQTT clients go on after ringbus has taken over the store that $NATS_SERVER wrote for them. --server may be that nats-server."""

import signal

import pytest

from harness import server as servers
from harness import timing
from harness.checks import Skipped
from harness.mqtt_servers import fields, login
from harness.mqtt_wire import PUBCOMP, PUBLISH, PUBREC, PUBREL, V4, ack
from harness.takeover import copy_ahead, read_whole

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired, pytest.mark.stage(4)]

ACCOUNTS = "accounts { A { jetstream: on, users: [{ user: a, password: a }] }, B { jetstream: on, users: [{ user: b, password: b }] } }"
A = login("a")
QUEUED = [("queue/a", 1), ("queue", 2), ("queue/a.b/", 1), ("/other/x", 1)]
RETAINED = [("kept/0", "zero", 0), ("kept/1.5", "\0\xff", 1), ("kept/2/", "two", 2)]


def write_store(t, sig, copy):
    """Returns the packet id of the PUBREL that is open."""
    pub, away = t.session("pub", **A), t.session("away", **A)
    assert away.try_subscribe([("queue/#", 2), ("/other/+", 1), ("live", 0), ("left", 1)]) == [2, 1, 0, 1]
    away.unsubscribe("left")
    assert away.rest(pub, "queue/done", 1) == []
    away.disconnect()
    for topic, qos in QUEUED:
        pub.publish(topic, topic, qos)
    copy()
    unacked, released = (t.session(name, **A).subscribe(name, qos) for name, qos in (("unacked", 1), ("released", 2)))
    pub.publish("unacked", "unacked", 1)
    pub.publish("released", "released", 2)
    unacked.take(PUBLISH)
    number = released.take(PUBLISH).number
    released.send(ack(PUBREC, number))
    released.take(PUBREL, number)
    pub.send(V4.publish("queue/half", "half", 2, number=900))
    pub.take(PUBREC, 900)
    deleted = [("kept/gone", "x", 1), ("kept/gone", "", 1)] * (sig == signal.SIGTERM)  # after kill -9, nats-server's store has it again
    for topic, payload, qos in (("kept/0", "old", 1), *deleted, *RETAINED):
        pub.publish(topic, payload.encode("latin-1"), qos, retain=True)
        if payload in ("old", "x"):
            copy()
    clean = t.client("clean", **A).subscribe("queue/#", 1)
    if sig == signal.SIGTERM:  # nats-server may empty the whole stream if it deletes this consumer while it shuts down
        clean.disconnect()
    t.session("away", **login("b")).subscribe("queue/#", 1).publish("mine", "of B", 1, retain=True)
    for _ in range(20):
        timing.let_oracle_catch_up()  # its consumers write their state behind their answers
    return number


def expect_retained(t, pub):
    sub = t.client(**A).subscribe("kept/#", 2)
    assert sorted(fields(sub.messages(3) + sub.rest(pub, "kept/end", 2), "topic", "payload", "qos", "retain")) == [(*one, True) for one in RETAINED]


@pytest.mark.parametrize("sig, version, ahead", [(signal.SIGTERM, 5, False), (signal.SIGKILL, 4, False), (signal.SIGTERM, 4, True)])
def test_taken_over(stage, sig, version, ahead):
    """`version`: of the clients that come back. `ahead`: the store is copied while they work."""
    nats = servers.find_oracle()
    if nats is None:
        raise Skipped("needs nats-server")
    old = stage.serve(ACCOUNTS, nats, mqtt="" if stage.ringbus else 'ack_wait: "4s"')  # nats-server sends nothing again before that
    number = write_store(stage, sig, lambda: ahead and stage.ringbus and copy_ahead(stage.binary, old))
    old.stop(sig)
    node = stage.serve(ACCOUNTS)
    assert not read_whole(node.log()) and ("reading the rest" in node.log()) == (ahead and stage.ringbus), node.log()
    stage.version = version if stage.ringbus else 4
    pub, away = stage.resume("pub", **A), stage.resume("away", **A)
    assert sorted(fields(away.messages(len(QUEUED)), "topic", "payload", "qos")) == sorted((topic, topic, qos) for topic, qos in QUEUED)
    pub.send(pub.encode.publish("queue/half", "half", 2, dup=True, number=900))
    assert pub.release(pub.take(PUBREC, 900).number) == 0
    pub.publish("left", "x", 1)
    assert fields(away.rest(pub, "queue/end", 2), "topic", "payload") == [("queue/half", "half")]
    assert away.rest(pub, "live") == []
    assert stage.resume("unacked", **A).payloads(1) == ["unacked"]
    released = stage.resume("released", **A)
    released.send(ack(PUBCOMP, released.take(PUBREL, number).number))
    assert released.rest(pub, "released", 2) == []
    stage.session("clean", **A)
    other = stage.resume("away", **login("b"))
    assert (other.rest(other, "queue/end", 1), other.subscribe("mine").payloads(1)) == ([], ["of B"])
    expect_retained(stage, pub)
    away.disconnect()
    pub.publish("/other/y", "after the take-over", 1)
    node.restart()
    assert stage.resume("away", **A).payloads(1) == ["after the take-over"]
    expect_retained(stage, stage.client(**A))
