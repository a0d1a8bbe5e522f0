"""Real MQTT clients, in both versions: mosquitto_pub, mosquitto_sub, mosquitto_rr and Paho. --server may be nats-server or mosquitto."""

import json
import queue
import shutil
import socket
import subprocess

import pytest

from harness import timing
from harness.checks import Skipped
from harness.configs import tls_block
from harness.marks import each
from harness.mqtt_servers import fields, hear

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired, pytest.mark.stage(4)]
SECURE = {"plain": False, "TLS": True}


try:
    from paho.mqtt import client as paho
    from paho.mqtt.packettypes import PacketTypes
    from paho.mqtt.properties import Properties
except ImportError:
    paho = None

DEVICES = 600


def start(t, version, secure=False):
    if version == 5 and not (t.ringbus or t.mosquitto) or secure and t.mosquitto:
        raise Skipped("this server is not set up for it")
    block = tls_block(t.certs, "server-ecdsa")
    return t.serve(mqtt=block, websocket=block) if secure else t.broker


# ---------------------------------------------------------------- mosquitto's tools, which have no WebSocket

class Tools:
    def __init__(self, t, version, secure):
        if not shutil.which("mosquitto_rr"):
            raise Skipped("needs mosquitto-clients")
        self.t, port = t, start(t, version, secure).mqtt_port
        self.words = ["-h", "127.0.0.1", "-p", str(port), "-V", "5" if version == 5 else "311", *["--cafile", t.certs + "/ca.pem"] * secure]

    def spawn(self, tool, words):
        process = self.t.enter_context(subprocess.Popen(["mosquitto_" + tool, *self.words, *words.split()], stdout=subprocess.PIPE,
                                                        stderr=subprocess.STDOUT, stdin=subprocess.PIPE, text=True))
        self.t.callback(process.kill)
        return process

    def run(self, tool, words, lines=""):
        return output_of(self.spawn(tool, words), lines)


def output_of(process, lines=""):
    output = process.communicate(lines, timing.LIMIT)[0]
    assert process.returncode == 0, "%s printed %r and ended with" % (process.args, output)
    return output.split()


@pytest.mark.parametrize("version", [4, 5])
@each("secure", SECURE)
def test_tools(stage, version, secure):
    """A session collects what is published while its subscriber is away."""
    tool, topic = Tools(stage, version, secure), stage.topic
    session = "-c -i %s -q 2 -t %s/# " % (topic, topic)
    tool.run("sub", session + "-E")
    tool.run("pub", "-q 1 -t %s/a -l" % topic, "".join("%d\n" % number for number in range(15)))
    tool.run("pub", "-q 2 -t %s/b -m last" % topic)
    assert tool.run("sub", session + "-C 16 -F %t,%q,%p") == ["%s/a,1,%d" % (topic, number) for number in range(15)] + [topic + "/b,2,last"]
    tool.run("pub", "-q 1 -r -t %s-kept -m kept" % topic)
    assert tool.run("sub", "-t %s-kept -C 1 -F %%r,%%p" % topic) == ["1,kept"]
    if not secure:
        watcher = stage.client().subscribe(topic + "-will")
        dying = tool.spawn("sub", "-t %s-kept --will-topic %s-will --will-payload gone" % (topic, topic))
        assert dying.stdout.readline() == "kept\n"
        dying.kill()
        assert watcher.payloads(1) == ["gone"]
    if version == 5:
        tool.run("pub", "-q 1 -r -t %s-five -m x -D publish content-type a/b -D publish user-property k v -D publish response-topic r" % topic)
        assert tool.run("sub", "-t %s-five -C 1 -D subscribe subscription-identifier 7 -F %%C,%%P,%%R,%%S" % topic) == ["a/b,k:v,r,7"]


@pytest.mark.parametrize("version", [4, 5])
def test_request_tool(stage, version):
    """In 3.1.1 the responder must know the topic for the answer. In 5 it may be a NATS service."""
    tool, topic = Tools(stage, version, False), stage.topic
    responder = stage.client(version=version).subscribe(topic + "/ask")
    asking = tool.spawn("rr", "-t %s/ask -e %s/answer -m question" % (topic, topic))
    request = responder.message()
    responder.publish(request.properties["response_topic"] if version == 5 else topic + "/answer", request.payload.upper())
    assert output_of(asking) == ["QUESTION"]
    if version == 5 and stage.ringbus:
        nats = stage.nats()
        sid = nats.subscribe(topic + ".service")
        asking = tool.spawn("rr", "-t %s/service -e %s/answer -m question" % (topic, topic))
        nats.publish(hear(nats, sid).reply, "served")
        assert output_of(asking) == ["served"]


# ---------------------------------------------------------------- Paho

def properties_of(kind, **values):
    properties = Properties(kind)
    for name, value in values.items():
        setattr(properties, name, value)
    return properties


class Paho:
    """A client with its own thread, whose callbacks fill queues."""

    def __init__(self, t, name, version, transport="tcp", secure=False, clean=True, will=None):
        if paho is None:
            raise Skipped("needs paho-mqtt")
        self.events = {kind: queue.Queue() for kind in ("connect", "subscribe", "message", "disconnect")}
        self.client = client = paho.Client(paho.CallbackAPIVersion.VERSION2, t.topic + name, clean if version == 4 else None,
                                           protocol=version, transport=transport, reconnect_on_failure=False)
        for kind, events in self.events.items():
            setattr(client, "on_" + kind, lambda _, __, *args, events=events: events.put(args))
        if secure:
            client.tls_set(t.certs + "/ca.pem")
        if will:
            client.will_set(*will)
        more = {"clean_start": clean, "properties": properties_of(PacketTypes.CONNECT, SessionExpiryInterval=0 if clean else 3600)}
        client.connect("127.0.0.1", t.broker.mqtt_port if transport == "tcp" else t.broker.ws_port, **more if version == 5 else {})
        client.loop_start()
        t.callback(client.loop_stop)
        t.callback(client.disconnect)
        flags, code, _ = self.next("connect")
        assert code == "Success"
        self.present = flags.session_present

    def next(self, kind):
        try:
            return self.events[kind].get(timeout=timing.LIMIT)
        except queue.Empty:
            raise AssertionError("Paho reports no %s" % kind) from None

    def subscribe(self, filters, qos, **values):
        self.client.subscribe([(one, qos) for one in filters], properties=properties_of(PacketTypes.SUBSCRIBE, **values) if values else None)
        assert [code.value for code in self.next("subscribe")[1]] == [qos] * len(filters)

    def publish(self, messages, qos, retain=False, **values):
        """`messages`: pairs of topic and payload, which are all under way at once."""
        properties = properties_of(PacketTypes.PUBLISH, **values) if values else None
        for sent in [self.client.publish(topic, payload, qos, retain, properties) for topic, payload in messages]:
            sent.wait_for_publish(timing.LIMIT)
            assert sent.is_published(), "a publish is not acknowledged"

    def messages(self, count):
        return [self.next("message")[0] for _ in range(count)]

    def leave(self):
        self.client.disconnect()
        self.next("disconnect")


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("transport", ["tcp", "websockets"])
@each("secure", SECURE)
def test_library(stage, version, transport, secure):
    start(stage, version, secure)
    pub, sub = Paho(stage, "pub", version, transport, secure), Paho(stage, "sub", version, transport, secure, clean=False)
    sub.subscribe([stage.topic + "/+"], 2)
    for qos in range(3):
        sent = [("%s/%d" % (stage.topic, number), b"x" * number * 300) for number in range(100)]
        pub.publish(sent, qos)
        assert fields(sub.messages(100), "topic", "payload", "qos") == [(*one, qos) for one in sent]
    sub.leave()
    values = {"ContentType": "a/b", "CorrelationData": b"\0", "ResponseTopic": "r", "UserProperty": [("k", "1"), ("k", "2")]} if version == 5 else {}
    pub.publish([(stage.topic + "/later", "later")], 1, **values)
    sub = Paho(stage, "sub", version, transport, secure, clean=False)
    message, = sub.messages(1)
    assert (sub.present, message.payload, {name: getattr(message.properties, name, None) for name in values}) == (True, b"later", values)


def test_home_automation(stage):
    """As Home Assistant beside zigbee2mqtt: birth and will, retained discovery, then all state topics in one SUBSCRIBE."""
    start(stage, 5)
    stage.serve()
    states = ["zigbee2mqtt/Living Room %d.1" % number for number in range(DEVICES)]
    bridge = Paho(stage, "bridge", 5)
    bridge.subscribe(["homeassistant/status", "zigbee2mqtt/+/set"], 1)
    bridge.publish([("homeassistant/sensor/%d/config" % at, json.dumps({"state_topic": topic, "more": "x" * 800}))
                    for at, topic in enumerate(states)], 1, retain=True)
    bridge.publish([(topic, "off") for topic in states], 1, retain=True)
    for _ in range(2):  # it restarts
        home = Paho(stage, "home", 5, will=("homeassistant/status", "offline", 1))
        home.subscribe(["homeassistant/#"], 0, SubscriptionIdentifier=1)
        found = home.messages(DEVICES)
        assert sorted(json.loads(one.payload)["state_topic"] for one in found) == sorted(states)
        assert {(one.retain, *one.properties.SubscriptionIdentifier) for one in found} == {(True, 1)}
        home.subscribe(states, 1, SubscriptionIdentifier=2)
        assert sorted((one.topic, one.payload, *one.properties.SubscriptionIdentifier) for one in home.messages(DEVICES)) == \
            sorted((topic, b"off", 2) for topic in states)
        home.publish([("homeassistant/status", "online")], 1)
        assert fields(bridge.messages(1) + home.messages(1), "payload") == [(b"online",)] * 2
        home.publish([(states[7] + "/set", "on")], 1)
        assert fields(bridge.messages(1), "topic") == [(states[7] + "/set",)]
        bridge.publish([(states[7], "on")], 0)
        assert fields(home.messages(1), "topic", "payload", "retain") == [(states[7], b"on", False)]
        home.client.socket().shutdown(socket.SHUT_RDWR)
        assert fields(bridge.messages(1), "payload") == [(b"offline",)]
