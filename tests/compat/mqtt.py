"""MQTT 3.1, 3.1.1 and 5, as far as the checks need it: `fill` leaves sessions and retained messages, `go_on` tells what their clients get when they return."""
import re, socket, struct

from kit import LIMIT, expect, until

CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, PINGREQ, PINGRESP, DISCONNECT = 1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 13, 14
LISTENER = 'mqtt { listen: "127.0.0.1:-1", js_api_timeout: "20s" }\n'
EVER = struct.pack(">I", 100 * 365 * 86400)


def text(value):
    return struct.pack(">H", len(value.encode())) + value.encode()


def port_of(server):
    """The ports file does not have it."""
    with open(server.log, errors="replace") as f:
        found = re.findall(r"^\[%d\].* Listening for MQTT clients on \S+:(\d+)" % server.process.pid, f.read(), re.M)
    expect(found, "the log names no port for MQTT")
    return int(found[-1])


def properties_of(data):
    """Those of a PUBLISH, in an order of their own. What is left of a message's expiry is of the moment."""
    found = []
    while data:
        end = {0x01: 2, 0x02: 5, 0x0b: 2}.get(data[0]) or 3 + data[2]
        end += 2 + data[end + 1] if data[0] == 0x26 else 0
        found.append("expires" if data[0] == 0x02 else data[:end].hex())
        data = data[end:]
    return sorted(found)


class Client:
    """Packets are shorter than 128 bytes. The session lasts, unless it is `clean`; a `will` waits for the session's end."""

    def __init__(self, server, name, version=4, clean=False, will=None, user=None):
        self.socket = socket.create_connection(("127.0.0.1", until(lambda: port_of(server))), LIMIT)
        self.five, self.number, self.early = version == 5, 0, []
        head = text("MQIsdp" if version == 3 else "MQTT") + bytes([version, 2 * clean | 12 * bool(will) | 192 * bool(user), 0, 0]) + self.properties(b"" if clean else b"\x11" + EVER)
        last = self.properties(b"\x18" + EVER) + text(will) + text("gone") if will else b""
        self.send(CONNECT, head + text(name) + last + (text(user) * 2 if user else b""))
        answer = self.wait(CONNACK)
        expect(answer[1] == 0, "MQTT client %s is refused with code %d" % (name, answer[1]))
        self.present = bool(answer[0])

    def properties(self, data):
        return bytes([len(data)]) + data if self.five else b""

    def send(self, kind, body=b"", flags=0):
        self.socket.sendall(bytes([kind << 4 | (2 if kind in (PUBREL, SUBSCRIBE) else flags), len(body)]) + body)

    def exactly(self, count):
        data = b""
        while len(data) < count:
            more = self.socket.recv(count - len(data))
            expect(more, "the server closed an MQTT connection")
            data += more
        return data

    def read(self):
        first, size = self.exactly(2)
        return first >> 4, first & 15, self.exactly(size)

    def wait(self, kind):
        while (packet := self.read())[0] != kind:
            self.early.append(packet)
        return packet[2]

    def new_id(self):
        self.number += 1
        return struct.pack(">H", self.number)

    def subscribe(self, topic, options, properties=b""):
        self.send(SUBSCRIBE, self.new_id() + self.properties(properties) + text(topic) + bytes([options]))
        expect(self.wait(SUBACK)[-1] < 0x80, "the subscription to %s is refused" % topic)

    def publish(self, topic, body, qos=1, retain=False, properties=b"", release=True):
        packet = self.new_id()
        self.send(PUBLISH, text(topic) + packet + self.properties(properties) + body.encode(), qos << 1 | retain)
        self.wait(PUBACK if qos == 1 else PUBREC)
        if qos == 2 and release:
            self.release(packet)

    def release(self, packet):
        self.send(PUBREL, packet)
        self.wait(PUBCOMP)

    def take(self, count, seconds=LIMIT):
        """What comes, `count` packets unless time is up, and what follows them at once: (words, packet id) of each."""
        try:
            while True:
                self.socket.settimeout(seconds if len(self.early) < count else 0.1)
                self.early.append(self.read())
        except socket.timeout:
            self.socket.settimeout(LIMIT)
        packets, self.early = self.early, []
        return [self.describe(*packet) for packet in packets]

    def describe(self, kind, flags, body):
        if kind != PUBLISH:
            return "PUBREL" if kind == PUBREL else "packet of type %d" % kind, body[:2]
        qos, at = flags >> 1 & 3, 2 + body[1]
        topic, packet, rest = body[2:at].decode(), body[at:at + 2], body[at + 2 * bool(qos):]
        properties, rest = (properties_of(rest[1:1 + rest[0]]), rest[1 + rest[0]:]) if self.five else ([], rest)
        return ", ".join(["%s: %s" % (topic, rest.decode()), "QoS %d" % qos] + ["retained"] * (flags & 1) + properties), packet

    def leave(self, reason=b""):
        self.send(DISCONNECT, reason)
        while self.socket.recv(4096):
            pass
        self.socket.close()


def fill(server, user=None):
    """Gives the packet ids that the client `three` remembers: with another one, a message of QoS 2 would count twice."""
    three, five, writer = Client(server, "three", user=user), Client(server, "five", 5, user=user), Client(server, "writer", 5, user=user)
    Client(server, "dying", 5, will="five/will", user=user).leave(b"\x04")
    three.subscribe("least/#", 1)
    three.subscribe("once/+", 2)
    five.subscribe("five/#", 1 | 8, b"\x0b\x07")  # retain as published; an identifier
    five.subscribe("$share/crew/shared/+", 1)
    five.leave()
    writer.publish("once/3", "not released", 2, release=False)  # its first packet
    for topic, body, qos in (("least/1", "acknowledged", 1), ("least/2", "not acknowledged", 1), ("once/1", "not completed", 2), ("once/2", "not received", 2)):
        writer.publish(topic, body, qos)
    ids = {words.split(":")[0]: packet for words, packet in three.take(4)}
    three.send(PUBACK, ids["least/1"])
    three.send(PUBREC, ids["once/1"])
    three.wait(PUBREL)
    three.leave()
    described = b"\x01\x01\x02" + EVER + b"\x03" + text("text/plain") + b"\x08" + text("answer/here") + b"\x09" + text("42") + b"\x26" + text("a b") + text("c")
    for topic in ("least", "least/3", "shared/1"):
        writer.publish(topic, "waits")
    writer.publish("five/1", "waits", 1, True, described)
    for topic, body in (("kept/a", "old"), ("kept/a", "new"), ("kept/Living Room/v1.2//*", "odd"), ("kept/gone", "old"), ("kept/gone", "")):
        writer.publish(topic, body, retain=True)
    writer.publish("kept/five", "described", 2, True, described)
    writer.leave()
    return sorted(ids[topic].hex() for topic in ("once/1", "once/2"))


def go_on(server, ids, before, user=None):
    """`ids`: what `fill` gave. `before`: what this gave in the old release, None to find out."""
    writer = Client(server, "writer", 5, user=user)
    writer.release(b"\0\1")
    writer.publish("least/4", "one more")
    Client(server, "dying", 5, clean=True, user=user).leave()
    clients = dict(three=Client(server, "three", user=user), five=Client(server, "five", 5, user=user), new=Client(server, "new", 5, clean=True, user=user))
    clients["new"].subscribe("kept/#", 1)
    seen = {}
    for name, client in clients.items():
        got = client.take(*(100, 2) if before is None else (len(before[name]["got"]),))
        seen[name] = dict(present=client.present, got=sorted(words + ", its old id" * (name == "three" and packet.hex() in ids and "QoS 1" not in words) for words, packet in got))
        client.leave()
    writer.leave()
    return seen


def fill_more(server):
    """Sessions that releases before e4f690b cannot have. Gives a client with a will, which has to stay connected until the server ends."""
    first, lowered, heir, writer = Client(server, "first", 3), Client(server, "lowered"), Client(server, "heir"), Client(server, "sender", clean=True)
    for client, topic in ((first, "first/#"), (lowered, "lowered/+"), (heir, "wills/+")):
        client.subscribe(topic, 1)
    first.leave()
    heir.leave()
    writer.publish("first/1", "waits")
    writer.publish("lowered/1", "not acknowledged")
    writer.leave()
    lowered.take(1)
    lowered.subscribe("lowered/+", 0)
    lowered.leave()
    return Client(server, "connected", will="wills/connected")


def go_on_more(server):
    """After a kill the will comes when its client has had twice js_api_timeout to return."""
    seen = {}
    for name, version in (("first", 3), ("lowered", 4), ("heir", 4)):
        client = Client(server, name, version)
        seen[name] = dict(present=client.present, got=[words for words, _ in client.take(1)])
        client.leave()
    return seen
