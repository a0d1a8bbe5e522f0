"""What the tests of features/mqtt/test_mqtt_cluster.py share with others."""

import itertools

from harness import mqtt_servers, timing
from harness.checks import until
from harness.mqtt_servers import fields, hear
from harness.mqtt_wire import PUBLISH, PUBREC, V4

# A request that an election loses must not take the whole limit of a check.
TIMEOUT = 'js_api_timeout: "4s", '
ACCOUNT = "accounts { A { %s users: [{ user: a, password: a }] }, SYS { } }\nsystem_account: SYS\nno_auth_user: a\nauthorization { }\n"
_numbers = itertools.count()


def again(action):
    """The result of an action that may fail while leaders are elected. A client tries again then, too."""
    return until("an attempt that succeeds", lambda: [action()], not_yet=(AssertionError, OSError))[0]


def wait_ready(t, nodes):
    """Until a message of QoS 1 gets from a new client of each server to itself."""
    def loop(node, topic):
        client = t.client(node=node).subscribe(topic, 1)
        client.rest(client, topic, 1)
        client.disconnect()

    for node in nodes:
        again(lambda: loop(node, "ready/%d" % next(_numbers)))


def comes(client, action):
    """The first message that `client` gets while `action` is repeated: interest and retained messages take their time to spread."""
    def arrived():
        action()
        client.ping()
        return any(one.kind == PUBLISH for one in client.held)

    assert timing.until(arrived), "no message comes"
    return client.message()


def expect_messages(t, here, there, topic):
    """Each QoS gets from one server to another, once, and to a NATS subscriber."""
    pub, sub, nats = t.client(node=here), t.client(node=there).subscribe(topic, 2), t.nats(node=there)
    comes(sub, lambda: pub.publish(topic, "first"))
    sub.rest(pub, topic)
    sid = nats.subscribe(topic)
    for qos in range(3):
        pub.publish(topic, "x", qos)
        assert fields(sub.rest(pub, topic, qos), "payload", "qos") == [("x", qos)]
    assert hear(nats, sid).header("Nmqtt-Pub") == "0"


def expect_retained(t, here, others, topic):
    pub = t.client(node=here)
    pub.publish(topic, "kept", 1, retain=True)
    for node in others:
        sub = t.client(node=node)
        while not (got := comes(sub, lambda: sub.subscribe(topic, 1))).retain:
            pass  # the message itself may still be under way
        assert (got.payload, got.qos) == ("kept", 1)
    pub.publish(topic, "", 1, retain=True)
    for node in others:
        assert timing.until(lambda: not (sub := t.client(node=node).subscribe(topic)).rest(sub, topic)), "a deleted message is retained"


def expect_move(t, here, there, name):
    """A session takes its subscriptions, its queue and its half-done publish along."""
    pub, client = t.client(node=here), t.session(name, node=here).subscribe(name + "/#", 2)
    client.send(V4.publish(name + "/half", "half", 2, number=900))
    client.take(PUBREC, 900)
    client.disconnect()
    for qos in (1, 2):
        pub.publish(name + "/queued", str(qos), qos)
    client = t.resume(name, node=there)
    assert client.payloads(2) == ["1", "2"]
    client.release(900)
    assert fields(client.rest(pub, name + "/end", 2), "payload") == [("half",)]
    comes(client, lambda: pub.publish(name + "/live", "x"))
    client.disconnect()


def expect_take_over(t, here, there):
    watcher = t.client(node=here).subscribe("will", 1)
    old = t.session("twice", node=here, will={"topic": "will", "qos": 1}).subscribe("twice", 1)
    new = t.resume("twice", node=there)
    old.end()
    assert new.rest(new, "twice", 1) == []
    if t.ringbus:  # nats-server drops this will
        assert watcher.payloads(1) == ["gone"]
    t.client(node=there, will={"topic": "will", "payload": "of another", "qos": 1}).close()
    assert watcher.payloads(1) == ["of another"]


def expect_version_5(t, here, there):
    """Properties, the reason of a take-over, and a shared subscription with members on two servers."""
    properties = {"content_type": "a/b", "response_topic": "answers", "correlation": b"\0", "user": [("a", "1"), ("a b", "2")]}
    old = t.session("five", node=here, version=5).subscribe("five", 1, sub_id=3)
    sub, pub = t.resume("five", node=there, version=5), t.client(node=here, version=5)
    assert old.end() == 0x8E
    pub.publish("five", "x", 1, **properties)
    assert sub.message().properties == properties | {"sub_id": [3]}
    assert comes(sub, lambda: pub.publish("five", "x", **properties)).properties == properties | {"sub_id": [3]}
    members = [t.client(node=node, version=5).subscribe("$share/g/jobs", 1) for node in (here, there)]
    for number in range(40):
        pub.publish("jobs", str(number), 1)
    assert sorted(int(one.payload) for own in mqtt_servers.gather(members, 40) for one in own) == list(range(40))
