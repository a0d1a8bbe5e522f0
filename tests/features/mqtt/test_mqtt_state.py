"""What ringbus keeps for MQTT: large backlogs, limits, what is left of sessions that end, and streams that fail. Only ringbus passes."""

import json
import signal
import time

import pytest

from harness import leaves, mqtt_cluster, timing
from harness.mqtt_servers import contents, expect_empty, fields, hear, login
from harness.mqtt_wire import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, V5, ack
from harness.ports import free_ports

pytestmark = [pytest.mark.paired, pytest.mark.stage(5)]

SMALL = "max_payload: 128KB\nmax_pending: 512KB\n"
LARGE = "x" * 40000
MESSAGES = "$MQTT_msgs"
UNAVAILABLE, BUSY, QUOTA = 0x88, 0x89, 0x97


def accounts(**settings):
    return "accounts { %s }" % ", ".join("%s { %s\nusers: [{ user: %s, password: %s }] }" % (name.upper(), text, name, name)
                                         for name, text in settings.items())


def publish_all(client, messages, **options):
    """`messages`: pairs of topic and payload."""
    client.send(*(client.encode.publish(topic, payload, 1, number=at + 1, **options) for at, (topic, payload) in enumerate(messages)))
    assert {client.take(PUBACK).code for _ in messages} == {0}, "PUBACK"


@pytest.mark.parametrize("qos", [1, 2])
def test_backlog(stage, qos):
    """Several times max_pending reach a subscriber that does not read, and one that was away, whole and in order."""
    stage.serve(SMALL)
    pub, slow = stage.client(), stage.session("slow", receive_max=2).subscribe("a", qos)
    stage.session().subscribe("a", qos).disconnect()
    payloads = [str(number) + LARGE for number in range(50)]
    for payload in payloads:
        pub.publish("a", payload, qos)
    for sub in (slow, stage.resume()):
        assert sub.payloads(len(payloads)) == payloads, "the messages differ"
        assert sub.rest(pub, "a", qos) == []


@pytest.mark.parametrize("qos, connect", [(1, {}), (1, {"receive_max": 2}), (2, {})], ids=["unread", "unacknowledged", "qos2"])
def test_consumer_waits_for_its_client(stage, qos, connect):
    """Most of a backlog stays in the stream, where no ack wait runs."""
    node, count = stage.serve('write_deadline: "10m"'), 1000  # the client reads nothing until all are published
    pub, slow = stage.client(), stage.session("slow", **connect).subscribe("a", qos)
    for number in range(count):
        pub.publish("a", str(number) + LARGE, qos)
    (consumer,) = [one for account in node.page("/jsz?accounts=1&streams=1&consumers=1")["account_details"]
                   for stream in account["stream_detail"] for one in stream.get("consumer_detail", [])]
    assert consumer["num_ack_pending"] < (100 if connect else count // 2)
    assert [int(slow.message().payload.rstrip("x")) for _ in range(count)] == list(range(count))


def test_many_retained(stage):
    """They are loaded as the client takes them. Values that change meanwhile end as the last one."""
    stage.serve()
    pub, sub, topics = stage.client(), stage.client(receive_max=1), ["r/%d" % number for number in range(120)]
    publish_all(pub, [(topic, LARGE) for topic in topics], retain=True)
    sub.subscribe("r/#", 1)
    publish_all(pub, [(topic, "new") for topic in topics[::7]], retain=True)
    last = {one.topic: one.payload[:3] for one in sub.rest(pub, "r/end", 1)}
    assert last == dict.fromkeys(topics, "xxx") | dict.fromkeys(topics[::7], "new")


@pytest.mark.bounded
def test_retained_on_disk(stage):
    """A shard starts the read for a SUBSCRIBE before it sleeps."""
    node, topics = stage.serve(shards=1), ["r/%d" % number for number in range(40)]
    publish_all(stage.client(), [(topic, LARGE) for topic in topics], retain=True)
    node.restart(signal.SIGTERM)
    sub, start = stage.client(), time.monotonic()
    for topic in topics[::-2]:
        assert sub.subscribe(topic).message().topic == topic
    assert time.monotonic() - start < timing.bound(1), "the reads wait for a timer"


def test_many_subscriptions(stage):
    """JetStream's default limit of 1,000 consumers is not for them."""
    node, sub = stage.serve(), stage.client()
    assert sub.try_subscribe([("a/%d" % number, 1) for number in range(1010)]) == [1] * 1010
    sub.publish("a/1009", "x", 1)
    assert fields(sub.messages(1), "topic", "qos") == [("a/1009", 1)]
    sub.disconnect()
    expect_empty(node)


def test_record_limit(stage):
    """It holds for new filters, and for those whose QoS is raised."""
    node, filters = stage.serve(), ["%d/%s" % (number, "x" * 3000) for number in range(80)]
    raised = stage.client()
    assert raised.try_subscribe([(one, 0) for one in filters]) == [0] * 80
    for client in (raised, stage.session()):
        codes = client.try_subscribe([(one, 1) for one in filters])
        assert (codes[0], codes[-1]) == (1, QUOTA)
    node.wait_log("the session's record would exceed")
    stage.client().publish(filters[0], "x", 1)
    assert stage.resume().payloads(1) == ["x"]


def leave_traces(t, name, **options):
    """A client with consumers, a message on its way, and one that waits for its PUBREL."""
    client = t.client(name, **options).subscribe(name + "/#", 2).subscribe("$share/%s/jobs" % name, 1)
    client.publish(name, "x", 2)
    client.send(V5.publish(name, "half", 2, number=900))
    client.take(PUBREC, 900)
    return client


def test_ended_sessions(stage):
    node = stage.serve()
    leave_traces(stage, "clean").close()
    leave_traces(stage, "expires", session_expiry=1).close()
    leave_traces(stage, "shortened", session_expiry=3600).disconnect(session_expiry=0)
    leave_traces(stage, "replaced", session_expiry=3600)
    stage.client("replaced").disconnect()
    expect_empty(node)


def test_ended_sessions_after_a_kill(stage):
    """The account's first client starts the search for them."""
    node = stage.serve()
    leave_traces(stage, "clean")
    leave_traces(stage, "expires", session_expiry=1)
    leave_traces(stage, "left", session_expiry=1).disconnect()
    node.restart()
    stage.client().disconnect()
    expect_empty(node)


def test_wills_at_the_end(stage):
    """SIGTERM stores them. A delayed one comes after the restart."""
    node = stage.serve()
    stage.session().subscribe("will/+", 1).disconnect()
    stage.client(will={"topic": "will/plain", "qos": 1})
    stage.client(will={"topic": "kept", "retain": True})
    stage.session("late", will={"topic": "will/late", "qos": 1, "will_delay": 1})
    node.restart(signal.SIGTERM)
    sub = stage.resume()
    assert fields(sub.messages(2), "topic") == [("will/plain",), ("will/late",)]
    assert fields(sub.subscribe("kept").messages(1), "payload", "retain") == [("gone", True)]
    assert sub.rest(sub, "will/end", 1) == []


def test_last_member(stage):
    """A group's consumer stays for a member that is away."""
    node, group = stage.serve(), "$share/g/jobs"
    stage.session().subscribe(group, 1).disconnect()
    other = stage.client().subscribe(group, 1)
    other.unsubscribe(group)
    other.publish("jobs", "x", 1)
    last = stage.resume()
    assert last.payloads(1) == ["x"]
    last.unsubscribe(group)
    assert contents(node)[MESSAGES][1] == 0, "consumers"


def test_limits_of_accounts(stage):
    node = stage.serve(accounts(none="", few="jetstream { max_consumers: 1 }", full="jetstream { max_file: 200KB }"))
    assert stage.client(**login("few")).try_subscribe([("a", 1), ("b", 1), ("c", 0)]) == [1, QUOTA, 0]
    node.wait_log("MQTT subscription refused: stream $MQTT_msgs: maximum consumers")
    assert stage.raw().connect("a", **login("none")) == UNAVAILABLE
    node.wait_log("JetStream not enabled for account")

    stage.session(**login("full")).subscribe("a", 1).disconnect()
    pub, old = stage.client(**login("full")), stage.client(version=4, **login("full"))
    assert {pub.publish("a", LARGE, 1) for _ in range(8)} == {0, QUOTA}
    node.wait_log("MQTT message not stored: stream $MQTT_msgs: resource limits exceeded")
    old.send(old.encode.publish("a", LARGE, 1))
    assert (old.end(), old.held) == (None, [])
    for size in (4000, 400, 1):
        while pub.publish("a", "x" * size, 1) == 0:
            pass
    assert stage.resume(**login("full")).payloads(1) == [LARGE], "the backlog of a full account"


def test_deleted_streams(stage):
    """Subscribers have lost their consumers, so they must connect again. That makes the streams anew."""
    node = stage.serve()
    sub, nats = stage.session().subscribe("a", 1), stage.nats()
    assert nats.raw("STREAM.DELETE." + MESSAGES)["success"], "not deleted"
    assert sub.end() == BUSY
    node.wait_log("its stream was deleted")
    sub = stage.resume()
    assert sub.rest(sub, "a", 1) == []
    for name in sorted(contents(node), reverse=True):
        assert nats.raw("STREAM.DELETE." + name)["success"], "not deleted"
    sub.end()
    sub = stage.session().subscribe("a", 2)
    assert sub.rest(sub, "a", 2) == []


def test_removed_account(stage):
    node = stage.serve(accounts(a="jetstream: on", b="jetstream: on"))
    gone, stays = leave_traces(stage, "s", session_expiry=3600, will={"topic": "will", "qos": 1}, **login("a")), stage.client(**login("b"))
    stage.session("sleeps", session_expiry=60, **login("a")).disconnect()
    node.rewrite(node.text(accounts(b="jetstream: on")))
    assert gone.end() == 0x87
    assert stays.subscribe("a", 1).rest(stays, "a", 1) == []
    assert stage.raw().connect("s", **login("a")) == 0x87
    node.rewrite(node.text(accounts(a="jetstream: on", b="jetstream: on")))
    stage.resume("sleeps", **login("a"))


def test_lowered_qos(stage):
    """A delivery ends although its consumer is gone, and the backlog does not block later ones."""
    stage.serve(SMALL)
    pub, sub = stage.client(), stage.session(receive_max=1).subscribe("a", 2)
    for _ in range(10):
        pub.publish("a", LARGE, 2)
    first = sub.take(PUBLISH)
    sub.subscribe("a", 0).finish(first)
    sub.subscribe("a", 1).rest(pub, "a", 1)
    sub.disconnect()
    assert stage.resume().rest(pub, "a", 1) == []


def test_delivery_without_subscription(stage):
    """The client keeps the id of a QoS 2 message until a PUBREL, and would take the next message with it for a duplicate."""
    sub = stage.session().subscribe(stage.topic, 2)
    stage.client().publish(stage.topic, "x", 2)
    number = sub.take(PUBLISH).number
    sub.unsubscribe(stage.topic)
    sub.disconnect()
    sub = stage.resume()
    sub.ping()
    assert fields(sub.held, "kind", "number") == [(PUBREL, number)]


def test_waiting_deliveries(stage):
    """The record keeps the ids that the client holds, also while Receive Maximum lets their messages wait."""
    stage.serve()
    sub, nats = stage.session().subscribe("a", 2), stage.nats()
    for _ in range(3):
        sub.publish("a", "x", 2)
    numbers = [sub.take(PUBLISH).number for _ in range(3)]
    sub.disconnect()
    sub = stage.resume(receive_max=1)
    sub.take(PUBLISH, numbers[0])
    sid = nats.subscribe("$MQTT.sess.*")
    nats.sync()
    sub.subscribe("b")
    assert sorted(flight[0] for flight in json.loads(hear(nats, sid).body)["flights"]) == sorted(numbers)


def test_retained_on_their_way(stage):
    """After a kill, one of QoS 2 comes again, or its PUBREL if it is not retained any more."""
    node, topics = stage.serve(), ("r/stays", "r/goes")
    for topic in topics:
        stage.client().publish(topic, "x", 2, retain=True)
    sub = stage.session().subscribe("r/+", 2)
    stays, goes = (sub.take(PUBLISH).number for _ in topics)
    stage.client().publish("r/goes", "", retain=True)
    node.restart()
    sub = stage.resume()
    sub.take(PUBLISH, stays)
    sub.take(PUBREL, goes)


def test_deleted_consumer(stage):
    """A session whose last ack has nobody to confirm it still writes its record."""
    stage.serve()
    sub, nats = stage.session().subscribe("a", 2), stage.nats()
    sub.publish("a", "x", 2)
    number = sub.take(PUBLISH).number
    nats.raw("CONSUMER.DELETE.%s.%s" % (MESSAGES, nats.raw("CONSUMER.NAMES." + MESSAGES)["consumers"][0]))
    sid = nats.subscribe("$MQTT.sess.*")
    sub.send(ack(PUBREC, number))
    sub.send(ack(PUBCOMP, sub.take(PUBREL, number).number))
    sub.disconnect()
    while b'"owner"' in hear(nats, sid).body:
        pass


def test_gateways(stage):
    """Two clusters have one set of streams."""
    ports = free_ports(6)
    remotes = ", ".join('{ name: G%d, url: "nats://127.0.0.1:%d" }' % (at, ports[3 + at]) for at in (0, 2))
    nodes = [stage.serve('gateway { name: G%d, listen: "127.0.0.1:%d", gateways: [%s] }\n' % (at & 2, ports[3 + at], remotes)
                     + (leaves.cluster("G0", ports[:2], at) if at < 2 else "") + mqtt_cluster.ACCOUNT % ("jetstream: on," * (at < 2)),
                     mqtt=mqtt_cluster.TIMEOUT, js="" if at < 2 else None, name="n%d" % at, shards=2) for at in range(3)]
    mqtt_cluster.wait_ready(stage, nodes)
    stage.version = 4
    here, there = nodes[0], nodes[2]
    mqtt_cluster.expect_messages(stage, here, there, "plain")
    mqtt_cluster.expect_retained(stage, there, [here], "kept")
    mqtt_cluster.expect_move(stage, here, there, "moves")
    mqtt_cluster.expect_take_over(stage, there, here)
    mqtt_cluster.expect_version_5(stage, here, there)
