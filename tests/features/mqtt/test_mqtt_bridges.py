"""MQTT 3.1, bridges, and retained messages that a setting hides. mosquitto passes the first two, too."""

import shutil
import subprocess
import types

import pytest

from harness.mqtt_servers import fields, login
from harness.mqtt_wire import SUBACK, Encoder
from harness.ports import free_ports

pytestmark = pytest.mark.stage(4)


def connect(client, name, level, protocol="MQTT", **options):
    client.encode = Encoder(level)
    code = client.connect(name, protocol=protocol, **options)
    client.encode = Encoder(4)
    return code


def test_version_3_1(stage):
    """It has no flag for a session that is present, needs an id, and may repeat a SUBSCRIBE with DUP."""
    if not stage.mosquitto:
        stage.only_ringbus("nats-server lacks 3.1")
    publisher, old = stage.client(), stage.raw()
    assert connect(old, stage.topic, 3, "MQIsdp", clean=False) == 0
    subscribe = old.encode.subscribe([(stage.topic, 2)])
    old.send(bytes([subscribe[0] | 8]) + subscribe[1:])
    assert old.take(SUBACK).codes == (2,)
    old.disconnect()
    publisher.publish(stage.topic, "waits", 2)
    old = stage.raw()
    assert (connect(old, stage.topic, 3, "MQIsdp", clean=False), old.connack.present, old.payloads(1)) == (0, False, ["waits"])
    assert [connect(stage.raw(), *one) for one in (("", 3, "MQIsdp"), ("a", 4, "MQIsdp"), ("a", 3, "MQTT"))] == [2, 1, 1]


@pytest.mark.parametrize(("level", "protocol"), [(0x84, "MQTT"), (0x83, "MQIsdp")])
@pytest.mark.parametrize("qos", [0, 1])
def test_bridge(stage, level, protocol, qos):
    """No echo, and the retain flag is kept; also in a session that it resumes."""
    if not stage.mosquitto:
        stage.only_ringbus("nats-server knows no bridges")
    other, topic = stage.client(), stage.topic + "/t"
    for first in (True, False):
        bridge = stage.raw()
        assert connect(bridge, stage.topic, level, protocol, clean=False) == 0
        if first:
            bridge.subscribe(stage.topic + "/#", qos)
        bridge.publish(topic, "own", qos)
        other.publish(topic, "kept", qos, retain=True)
        assert fields(bridge.rest(other, stage.topic + "/end", qos), "payload", "retain") == [("kept", True)]
        bridge.disconnect()


@pytest.mark.timed
def test_real_bridge(stage):
    if not shutil.which("mosquitto"):
        pytest.skip("mosquitto is not installed")
    here, port = stage.client().subscribe(stage.topic + "/#", 1), free_ports(1)[0]
    with open(stage.folder + "/bridge.conf", "w", encoding="ascii") as file:
        file.write("user root\nlistener %d 127.0.0.1\nallow_anonymous true\nconnection to-ringbus\naddress 127.0.0.1:%d\ntopic %s/# both 1\n" % (
            port, stage.broker.mqtt_port, stage.topic))
    here.publish(stage.topic + "/up", "yes", 1, retain=True)
    broker = subprocess.Popen(["mosquitto", "-c", file.name], stderr=subprocess.PIPE, text=True)
    stage.callback(broker.communicate)
    stage.callback(broker.terminate)
    assert any(line.endswith(" running\n") for line in broker.stderr), "mosquitto does not start"
    far = types.SimpleNamespace(mqtt_port=port)
    there = stage.client(node=far).subscribe(stage.topic + "/#", 1)
    assert (there.payloads(1), here.payloads(1)) == (["yes"], ["yes"])
    there.publish(stage.topic + "/a", "once", 1)
    assert here.payloads(1) == ["once"]
    here.publish(stage.topic + "/b", "kept", 1, retain=True)
    assert there.payloads(2) == ["once", "kept"]
    assert fields(stage.client(node=far).subscribe(stage.topic + "/b").messages(1), "payload", "retain") == [("kept", True)]


def test_hidden_retained_messages(stage):
    """Of a user who has lost the permission, and of QoS 2 where that is refused."""
    users = 'authorization { users: [{ user: a, password: a, permissions { publish: "%s" } }, { user: b, password: b }] }\n'
    node = stage.serve(users % "kept.*")
    for user, topic, qos in (("a", "kept/a", 1), ("b", "kept/b", 1), ("b", "kept/two", 2)):
        stage.client(**login(user)).publish(topic, topic, qos, retain=True)
    reader = stage.client(**login("b"))
    node.rewrite(node.text(users % "other", "reject_qos2_publish: true"))
    assert fields(reader.subscribe("kept/#", 1).rest(reader, "kept/end", 1), "payload") == [("kept/b",)]
