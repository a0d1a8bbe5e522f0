#!/usr/bin/env python3
"""MQTT across three servers, and on leaf nodes. nats-server 2.15.3 passes these checks, too, but for what needs MQTT 5.

  mqtt_cluster.py --server PATH [--only TEXT]
"""

import itertools
import signal
import sys

import leaves
import mqtt_servers
import timing
from checks import Failed, expect
from mqtt_servers import fields, hear, login
from mqtt_wire import PUBLISH, PUBREC, V4, same
from ports import free_ports

# A request that an election loses must not take the whole limit of a check.
TIMEOUT = 'js_api_timeout: "4s", '
ACCOUNT = "accounts { A { %s users: [{ user: a, password: a }] }, SYS { } }\nsystem_account: SYS\nno_auth_user: a\nauthorization { }\n"
_numbers = itertools.count()


def again(action):
    """The result of an action that may fail while leaders are elected. A client tries again then, too."""
    errors = []

    def attempt():
        try:
            return [action()]
        except (Failed, OSError) as error:
            errors.append(error)
            return None

    done = timing.until(attempt)
    expect(done, "it fails for good: %s" % errors[-1:])
    return done[0]


def wait_ready(t, nodes):
    """Until a message of QoS 1 gets from a new client of each server to itself."""
    def loop(node, topic):
        client = t.client(node=node).subscribe(topic, 1)
        client.rest(client, topic, 1)
        client.disconnect()

    for node in nodes:
        again(lambda: loop(node, "ready/%d" % next(_numbers)))


def three_servers(t):
    ports = free_ports(3)
    nodes = [t.serve(leaves.cluster("C", ports, at), mqtt=TIMEOUT + "stream_replicas: 3", name="n%d" % at, shards=2) for at in range(3)]
    expect(timing.until(lambda: all(node.page("/jsz").get("meta_cluster", {}).get("leader") for node in nodes)), "no meta leader")
    wait_ready(t, nodes)
    return nodes


def comes(client, action):
    """The first message that `client` gets while `action` is repeated: interest and retained messages take their time to spread."""
    def arrived():
        action()
        client.ping()
        return any(one.kind == PUBLISH for one in client.held)

    expect(timing.until(arrived), "no message comes")
    return client.message()


def expect_messages(t, here, there, topic):
    """Each QoS gets from one server to another, once, and to a NATS subscriber."""
    pub, sub, nats = t.client(node=here), t.client(node=there).subscribe(topic, 2), t.nats(node=there)
    comes(sub, lambda: pub.publish(topic, "first"))
    sub.rest(pub, topic)
    sid = nats.subscribe(topic)
    for qos in range(3):
        pub.publish(topic, "x", qos)
        same(fields(sub.rest(pub, topic, qos), "payload", "qos"), [("x", qos)])
    same(hear(nats, sid).header("Nmqtt-Pub"), "0")


def expect_retained(t, here, others, topic):
    pub = t.client(node=here)
    pub.publish(topic, "kept", 1, retain=True)
    for node in others:
        sub = t.client(node=node)
        while not (got := comes(sub, lambda: sub.subscribe(topic, 1))).retain:
            pass  # the message itself may still be under way
        same((got.payload, got.qos), ("kept", 1))
    pub.publish(topic, "", 1, retain=True)
    for node in others:
        expect(timing.until(lambda: not (sub := t.client(node=node).subscribe(topic)).rest(sub, topic)), "a deleted message is retained")


def expect_move(t, here, there, name):
    """A session takes its subscriptions, its queue and its half-done publish along."""
    pub, client = t.client(node=here), t.session(name, node=here).subscribe(name + "/#", 2)
    client.send(V4.publish(name + "/half", "half", 2, number=900))
    client.take(PUBREC, 900)
    client.disconnect()
    for qos in (1, 2):
        pub.publish(name + "/queued", str(qos), qos)
    client = t.resume(name, node=there)
    same(client.payloads(2), ["1", "2"])
    client.release(900)
    same(fields(client.rest(pub, name + "/end", 2), "payload"), [("half",)])
    comes(client, lambda: pub.publish(name + "/live", "x"))
    client.disconnect()


def expect_take_over(t, here, there):
    watcher = t.client(node=here).subscribe("will", 1)
    old = t.session("twice", node=here, will={"topic": "will", "qos": 1}).subscribe("twice", 1)
    new = t.resume("twice", node=there)
    old.end()
    same(new.rest(watcher, "twice", 1), [])
    t.client(node=there, will={"topic": "will", "payload": "of another", "qos": 1}).close()
    same(watcher.payloads(1), ["of another"])


def expect_version_5(t, here, there):
    """Properties, the reason of a take-over, and a shared subscription with members on two servers."""
    properties = {"content_type": "a/b", "response_topic": "answers", "correlation": b"\0", "user": [("a", "1"), ("a b", "2")]}
    old = t.session("five", node=here, version=5).subscribe("five", 1, sub_id=3)
    sub, pub = t.resume("five", node=there, version=5), t.client(node=here, version=5)
    same(old.end(), 0x8E)
    pub.publish("five", "x", 1, **properties)
    same(sub.message().properties, properties | {"sub_id": [3]})
    same(comes(sub, lambda: pub.publish("five", "x", **properties)).properties, properties | {"sub_id": [3]})
    members = [t.client(node=node, version=5).subscribe("$share/g/jobs", 1) for node in (here, there)]
    for number in range(40):
        pub.publish("jobs", str(number), 1)
    same(sorted(int(one.payload) for own in mqtt_servers.gather(members, 40) for one in own), list(range(40)))


def cluster(t):
    one, two, three = three_servers(t)
    expect_messages(t, one, two, "plain")
    expect_retained(t, one, (two, three), "kept")
    expect_move(t, one, three, "moves")
    expect_take_over(t, two, three)
    if t.ringbus:
        expect_version_5(t, one, two)


def lost_server(t):
    """Nothing that was acknowledged is lost with the server that the clients were on. That one serves them again when it is back."""
    lost, *others = three_servers(t)
    pub = t.client(node=lost)
    t.session(node=lost).subscribe("queue", 1).disconnect()
    pub.publish("kept", "kept", 1, retain=True)
    for number in range(20):
        pub.publish("queue", str(number), 1)
    lost.stop(signal.SIGKILL)
    wait_ready(t, others)
    sub = again(lambda: t.resume(node=others[0]))
    same(sub.payloads(20), [str(number) for number in range(20)])
    same(sub.rest(t.client(node=others[1]), "queue", 1), [])
    sub.disconnect()
    wait_ready(t, [lost.start()])
    t.client(node=others[1]).publish("queue", "later", 1)
    sub = again(lambda: t.resume(node=lost))
    while sub.message().payload != "later":
        pass  # QoS 1 may repeat
    same(comes(sub, lambda: sub.subscribe("kept")).payload, "kept")


def hub_and_leafs(t, count, **leaf_options):
    port, = free_ports(1)
    hub = t.serve(ACCOUNT % "jetstream: on," + leaves.block(port), js="domain: hub", name="hub", shards=2)
    text = ACCOUNT % ("jetstream: on," * bool(leaf_options["js"])) + leaves.block(remotes=[leaves.remote(port)])
    leafs = [t.serve(text, name="leaf%d" % at, shards=2, **leaf_options) for at in range(count)]
    hub.wait_leafs(count)
    wait_ready(t, [hub, *leafs])
    return hub, *leafs


def leafs_without_jetstream(t):
    """They keep everything in the hub's streams, so a session moves between them."""
    hub, one, two = hub_and_leafs(t, 2, js=None, mqtt=TIMEOUT + "js_domain: hub")
    expect_messages(t, one, two, "across")
    expect_messages(t, hub, one, "down")
    expect_retained(t, one, (hub, two), "kept")
    expect_move(t, one, two, "moves")
    expect_take_over(t, one, two)
    if t.ringbus:
        expect_version_5(t, one, two)


def leaf_without_its_hub(t):
    """A message that cannot be stored is not acknowledged: its connection ends, at the latest after js_api_timeout."""
    hub, leaf = hub_and_leafs(t, 1, js=None, mqtt='js_domain: hub, js_api_timeout: "1s"')
    again(lambda: t.session("s%d" % next(_numbers), node=leaf).subscribe("a", 1).disconnect())
    pub = again(lambda: t.client(node=leaf))
    hub.stop(signal.SIGKILL)
    pub.send(V4.publish("a", "x", 1))
    same((pub.end(), pub.held), (None, []))


def leaf_with_own_domain(t):
    """Messages cross the link, but each side has its own sessions, and the leaf's work without the hub."""
    hub, leaf = hub_and_leafs(t, 1, js="domain: leaf")
    upper, lower = t.session(node=hub, **login("a")).subscribe("up"), t.session(node=leaf).subscribe("down").subscribe("local", 1)
    same(comes(upper, lambda: lower.publish("up", "x", 1)).topic, "up")
    same(comes(lower, lambda: upper.publish("down", "x", 1)).topic, "down")
    lower.disconnect()
    hub.stop()
    pub = t.client(node=leaf)
    pub.publish("local", "alone", 1)
    same(fields(t.resume(node=leaf).rest(pub, "local", 1), "payload"), [("alone",)])


if __name__ == "__main__":
    CHECKS = [lost_server, cluster, leafs_without_jetstream, leaf_without_its_hub, leaf_with_own_domain]
    sys.exit(mqtt_servers.run("mqtt_cluster", CHECKS, 4, with_certs=False))
