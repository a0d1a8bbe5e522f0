"""MQTT across three servers, and on leaf nodes. nats-server 2.15.3 passes these checks, too, but for what needs MQTT 5."""

import signal

import pytest

from harness import leaves, timing
from harness.leaves import wait_leafs
from harness.mqtt_cluster import (
    ACCOUNT,
    TIMEOUT,
    _numbers,
    again,
    comes,
    expect_messages,
    expect_move,
    expect_retained,
    expect_take_over,
    expect_version_5,
    wait_ready,
)
from harness.mqtt_servers import fields, login
from harness.mqtt_wire import V4
from harness.ports import free_ports

pytestmark = [pytest.mark.paired, pytest.mark.stage(4)]


def three_servers(t):
    ports = free_ports(3)
    nodes = [t.serve(leaves.cluster("C", ports, at), mqtt=TIMEOUT + "stream_replicas: 3", name="n%d" % at, shards=2) for at in range(3)]
    assert timing.until(lambda: all(node.page("/jsz").get("meta_cluster", {}).get("leader") for node in nodes)), "no meta leader"
    wait_ready(t, nodes)
    return nodes


@pytest.mark.fixed_leaders
def test_cluster(stage):
    one, two, three = three_servers(stage)
    expect_messages(stage, one, two, "plain")
    expect_retained(stage, one, (two, three), "kept")
    expect_move(stage, one, three, "moves")
    expect_take_over(stage, two, three)
    if stage.ringbus:
        expect_version_5(stage, one, two)


@pytest.mark.fixed_leaders
def test_lost_server(stage):
    """Nothing that was acknowledged is lost with the server that the clients were on. That one serves them again when it is back."""
    lost, *others = three_servers(stage)
    pub = stage.client(node=lost)
    stage.session(node=lost).subscribe("queue", 1).disconnect()
    pub.publish("kept", "kept", 1, retain=True)
    for number in range(20):
        pub.publish("queue", str(number), 1)
    lost.stop(signal.SIGKILL)
    wait_ready(stage, others)
    sub = again(lambda: stage.resume(node=others[0]))
    assert sub.payloads(20) == [str(number) for number in range(20)]
    assert sub.rest(stage.client(node=others[1]), "queue", 1) == []
    sub.disconnect()
    wait_ready(stage, [lost.start()])
    stage.client(node=others[1]).publish("queue", "later", 1)
    sub = again(lambda: stage.resume(node=lost))
    while sub.message().payload != "later":
        pass  # QoS 1 may repeat
    assert comes(sub, lambda: sub.subscribe("kept")).payload == "kept"


def hub_and_leafs(t, count, **leaf_options):
    port, = free_ports(1)
    hub = t.serve(ACCOUNT % "jetstream: on," + leaves.block(port), js="domain: hub", name="hub", shards=2)
    text = ACCOUNT % ("jetstream: on," * bool(leaf_options["js"])) + leaves.block(remotes=[leaves.remote(port)])
    leafs = [t.serve(text, name="leaf%d" % at, shards=2, **leaf_options) for at in range(count)]
    wait_leafs(hub, count)
    wait_ready(t, [hub, *leafs])
    return hub, *leafs


def test_leafs_without_jetstream(stage):
    """They keep everything in the hub's streams, so a session moves between them."""
    hub, one, two = hub_and_leafs(stage, 2, js=None, mqtt=TIMEOUT + "js_domain: hub")
    expect_messages(stage, one, two, "across")
    expect_messages(stage, hub, one, "down")
    expect_retained(stage, one, (hub, two), "kept")
    expect_move(stage, one, two, "moves")
    expect_take_over(stage, one, two)
    if stage.ringbus:
        expect_version_5(stage, one, two)


def test_leaf_without_its_hub(stage):
    """A message that cannot be stored is not acknowledged: its connection ends, at the latest after js_api_timeout."""
    hub, leaf = hub_and_leafs(stage, 1, js=None, mqtt='js_domain: hub, js_api_timeout: "1s"')
    again(lambda: stage.session("s%d" % next(_numbers), node=leaf).subscribe("a", 1).disconnect())
    pub = again(lambda: stage.client(node=leaf))
    hub.stop(signal.SIGKILL)
    pub.send(V4.publish("a", "x", 1))
    assert (pub.end(), pub.held) == (None, [])


def test_leaf_with_own_domain(stage):
    """Messages cross the link, but each side has its own sessions, and the leaf's work without the hub."""
    hub, leaf = hub_and_leafs(stage, 1, js="domain: leaf")
    upper, lower = stage.session(node=hub, **login("a")).subscribe("up"), stage.session(node=leaf).subscribe("down").subscribe("local", 1)
    assert comes(upper, lambda: lower.publish("up", "x", 1)).topic == "up"
    assert comes(lower, lambda: upper.publish("down", "x", 1)).topic == "down"
    lower.disconnect()
    hub.stop()
    pub = stage.client(node=leaf)
    pub.publish("local", "alone", 1)
    assert fields(stage.resume(node=leaf).rest(pub, "local", 1), "payload") == [("alone",)]
