"""MQTT under load, while servers are killed and ended, and clients drop, leave and take over their own sessions.

All sessions are persistent. Publishers repeat what is unanswered. A round is a second of faults of clients, then one of a server.
At the end each subscription has every message, once if its QoS is 2, and first arrivals are in the order of their topic. The last
values are retained, and when the sessions are cleaned the streams are empty. It runs on one server with four shards, then on three.
"""

import collections
import contextlib
import random
import select
import signal
import tempfile
import threading

import pytest

from harness import leaves, mqtt_servers, mqtt_wire, timing
from harness.mqtt_cluster import again
from harness.mqtt_wire import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, ack
from harness.ports import free_ports

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed, pytest.mark.stage(5)]

WINDOW = 8  # of a publisher
IDS = 20  # so few that each packet id is soon used again
TOPICS = 3  # of a publisher; the first is retained
BURST = 32  # messages that a publisher begins before each fault
# Requests that a killed server takes with it, and deliveries to a shared group, are repeated only after these times.
TIMES = 'ack_wait: "2s", js_api_timeout: "2s"'


class Actor(threading.Thread):
    """A client that connects again and again, to any server. `fault` ends its present connection."""

    def __init__(self, nodes, chance, name, version, **options):
        super().__init__(name=name, daemon=True)
        self.nodes, self.chance, self.version, self.options = nodes, random.Random(chance.random()), version, options
        self.fault, self.error, self.ends, self.count = None, None, False, 0

    def connect(self, clean=False):
        client = mqtt_wire.MqttClient(self.chance.choice(self.nodes).mqtt_port, self.version)
        if client.connect(self.name, clean, session_expiry=0 if clean else 3600, **self.options) != 0:
            client.close()
            raise ConnectionRefusedError(self.name)
        return client

    def run(self):
        old = None  # a connection that is being taken over
        try:
            while not self.ends:
                try:
                    client = self.connect()
                except ConnectionError:
                    timing.pause(0.05)
                    continue
                if old:
                    old.close()
                assert client.connack.present, "the session is lost"
                self.serve(client)
                fault, self.fault, old = self.fault, None, client
                if fault == "leave":
                    client.send(client.encode.disconnect())
                if fault != "take over":
                    client.close()
        except (AssertionError, OSError, LookupError) as error:
            self.error = "%s: %r" % (self.name, error)

    def serve(self, client):
        self.resume(client)
        while not self.ends and not self.fault:
            self.act(client)
            if client.input or select.select([client.sock], [], [], 0.02)[0]:
                if not (got := client.read()):
                    return
                self.take(client, got)

    def prepare(self, client):
        """On the session's first connection."""

    def resume(self, client):
        """On each later one."""

    def act(self, client):
        """Between packets."""


class MqttPublisher(Actor):
    """Its messages are the numbers below `count`."""

    def __init__(self, nodes, chance, name, version, qos):
        super().__init__(nodes, chance, name, version)
        self.qos, self.limit = qos, 0
        self.open = {}  # packet id: the number, and whether PUBREC has come

    def topic(self, number):
        return "load/%s/%d" % (self.name, number % TOPICS)

    def send(self, client, packet_id, dup):
        number, received = self.open[packet_id]
        client.send(ack(PUBREL, packet_id) if received else
                    client.encode.publish(self.topic(number), str(number), self.qos, number % TOPICS == 0, dup, packet_id))

    def resume(self, client):
        for packet_id, (number, _) in self.open.items():
            self.send(client, packet_id, True)

    def act(self, client):
        while len(self.open) < WINDOW and self.count < self.limit and (packet_id := self.count % IDS + 1) not in self.open:
            self.open[packet_id] = [self.count, False]
            self.count += 1
            self.send(client, packet_id, False)

    def take(self, client, got):
        if got.kind in (PUBACK, PUBREC):
            assert got.code == 0, "the answer to a message"
        if got.kind == PUBREC:
            self.open[got.number][1] = True
            self.send(client, got.number, False)
        elif got.kind in (PUBACK, PUBCOMP):
            del self.open[got.number]


class MqttSubscriber(Actor):
    """`filters`: their QoS. Several need MQTT 5, whose subscription identifiers tell them apart."""

    def __init__(self, nodes, chance, name, version, filters, **options):
        super().__init__(nodes, chance, name, version, **options)
        self.filters, self.unreleased = filters, set()
        self.got = {one: [] for one in filters}  # pairs of topic and number

    def prepare(self, client):
        for at, (one, qos) in enumerate(self.filters.items()):
            client.subscribe(one, qos, sub_id=at + 1)

    def take(self, client, got):
        if got.kind == PUBLISH:
            if got.qos == 1 or got.number not in self.unreleased:
                self.got[list(self.filters)[got.properties.get("sub_id", [1])[0] - 1]].append((got.topic, int(got.payload)))
            if got.qos == 2:
                self.unreleased.add(got.number)
            client.send(ack(PUBACK if got.qos == 1 else PUBREC, got.number))
        elif got.kind == PUBREL:
            self.unreleased.discard(got.number)
            client.send(ack(PUBCOMP, got.number))


def judge(name, qos, got, publishers, ordered=True):
    counts = collections.Counter(got)
    for publisher in publishers:
        sent = [(publisher.topic(number), number) for number in range(publisher.count)]
        assert [one for one in sent if not counts[one]] == [], name + " lacks"
        if qos == publisher.qos == 2:
            assert [one for one in sent if counts[one] > 1] == [], name + " got twice"
    last = {}
    for topic, number in counts if ordered else ():
        assert number > last.get(topic, -1), "%s got %d of %s after %s" % (name, number, topic, last.get(topic))
        last[topic] = number


def is_drained(nodes):
    """All replicas have to agree: that of a server that has just started may be empty because it is behind."""
    states = [stream["state"] for node in nodes for account in node.page("/jsz?accounts=1&streams=1").get("account_details", [])
              for stream in account.get("stream_detail", []) if stream["name"] == "$MQTT_msgs"]
    return len(states) == len(nodes) and all((one["messages"], one["last_seq"]) == (0, states[0]["last_seq"]) for one in states)


def play(t, nodes, options):
    chance = random.Random(options.seed)
    publishers = [MqttPublisher(nodes, chance, "p%d%d" % (version, qos), version, qos) for version in (4, 5) for qos in (1, 2)]
    subscribers = [MqttSubscriber(nodes, chance, "s41", 4, {"load/#": 1}), MqttSubscriber(nodes, chance, "s42", 4, {"load/+/+": 2}),
                   MqttSubscriber(nodes, chance, "s51", 5, {"load/+/+": 1}, receive_max=3),
                   MqttSubscriber(nodes, chance, "s52", 5, {"#": 2, "load/#": 2, "+/+/+": 1}, receive_max=40)]
    members = [MqttSubscriber(nodes, chance, "m%d" % version, version, {"$share/g/load/#": 1}, receive_max=5) for version in (4, 5)]
    actors = publishers + subscribers + members

    def visit(actor, clean):
        with contextlib.closing(actor.connect(clean)) as client:
            if not clean:
                actor.prepare(client)
            client.disconnect()

    def wait(condition, what):
        done = timing.until(lambda: any(one.error for one in actors) or condition())
        assert [one.error for one in actors if one.error] == [], "errors of clients"
        assert done, "%s: %s" % (what, mqtt_servers.contents(nodes[0]))

    for actor in actors:
        again(lambda: visit(actor, False))
    t.callback(lambda: [setattr(actor, "ends", True) for actor in actors])
    for actor in actors:
        actor.start()
    for _ in range(options.rounds):
        for last in [False] * 10 + [True]:
            timing.pause(chance.uniform(0, 0.2))
            before = [one.count for one in publishers]
            for publisher in publishers:
                publisher.limit = publisher.count + BURST
            wait(lambda: any(one.count > count for one, count in zip(publishers, before)), "the publishers stand still")
            if last:
                chance.choice(nodes).restart(chance.choice((signal.SIGKILL, signal.SIGKILL, signal.SIGTERM)))
            else:
                chance.choice(actors).fault = chance.choice(("drop", "leave", "take over"))
    wait(lambda: all(one.count >= one.limit and not one.open for one in publishers), "messages stay unanswered")
    wait(lambda: is_drained(nodes), "messages stay undelivered")
    for actor in actors:
        actor.ends = True
    for actor in actors:
        actor.join()
    print("     %d messages" % sum(one.count for one in publishers))

    for subscriber in subscribers:
        for one, qos in subscriber.filters.items():
            judge("%s at %s" % (subscriber.name, one), qos, subscriber.got[one], publishers)
    shared = [one for member in members for got in member.got.values() for one in got]
    judge("the group", 1, shared, publishers, ordered=False)
    client = again(lambda: t.client("last", node=nodes[0]))
    for publisher in publishers:
        assert client.subscribe(publisher.topic(0)).message().payload == str((publisher.count - 1) // TOPICS * TOPICS), "the retained value"
        client.unsubscribe(publisher.topic(0))
        client.publish(publisher.topic(0), "", 1, retain=True)
    client.disconnect()
    for actor in actors:
        again(lambda: visit(actor, True))
    mqtt_servers.expect_empty(nodes[0])


def test_one_server(stage, options):
    play(stage, [stage.serve(mqtt=TIMES)], options)


def test_three_servers(stage, options):
    ports = free_ports(3)
    play(stage, [stage.serve(leaves.cluster("C", ports, at), mqtt=TIMES + ", stream_replicas: 3", name="n%d" % at, shards=2)
             for at in range(3)], options)


@pytest.fixture(autouse=True)
def on_a_real_disk(monkeypatch, options):
    monkeypatch.setattr(tempfile, "tempdir", options.directory)
