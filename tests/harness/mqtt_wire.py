"""A raw client of MQTT 3.1.1 (version 4) and 5, over TCP, TLS or WebSocket. It sends anything, and reads strictly: a packet that
breaks the encoding rules fails the check that reads it. Properties are keywords; `user` and `sub_id` are lists."""

import contextlib
import dataclasses
import itertools

from harness import server as servers
from harness import wsclient

CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK, PINGREQ, PINGRESP, DISCONNECT, AUTH = range(1, 16)
NO_LOCAL, AS_PUBLISHED, RETAINED_IF_NEW, NO_RETAINED = 0x04, 0x08, 0x10, 0x20  # options of a filter, beside its QoS
# name: identifier, and the bytes of a number or another type
PROPERTIES = {
    "utf8": (1, 1), "expiry": (2, 4), "content_type": (3, "text"), "response_topic": (8, "text"), "correlation": (9, "data"),
    "sub_id": (11, "varint"), "session_expiry": (17, 4), "assigned_id": (18, "text"), "server_keep_alive": (19, 2),
    "auth_method": (21, "text"), "auth_data": (22, "data"), "want_problems": (23, 1), "will_delay": (24, 4), "want_response_info": (25, 1),
    "response_info": (26, "text"), "server_reference": (28, "text"), "reason": (31, "text"), "receive_max": (33, 2), "alias_max": (34, 2),
    "alias": (35, 2), "qos_max": (36, 1), "has_retain": (37, 1), "user": (38, "pair"), "packet_max": (39, 4), "has_wildcards": (40, 1),
    "has_sub_ids": (41, 1), "has_shared": (42, 1)}
NAMES = {number: (name, kind) for name, (number, kind) in PROPERTIES.items()}
LISTS = ("user", "sub_id")
# The reason codes that a server may send in MQTT 5.
ACK_CODES = b"\x00\x10\x80\x83\x87\x90\x91\x97\x99"
CODES = {CONNACK: b"\x00\x80\x81\x82\x83\x84\x85\x86\x87\x88\x89\x8a\x8c\x90\x95\x97\x99\x9a\x9b\x9c\x9d\x9f", PUBACK: ACK_CODES, PUBREC: ACK_CODES,
         PUBREL: b"\x00\x92", PUBCOMP: b"\x00\x92", SUBACK: b"\x00\x01\x02\x80\x83\x87\x8f\x91\x97\x9e\xa1\xa2", UNSUBACK: b"\x00\x11\x80\x83\x87\x8f\x91",
         DISCONNECT: b"\x00\x80\x81\x82\x83\x87\x89\x8b\x8d\x8e\x8f\x90" + bytes(range(0x93, 0xA3))}


def raw(value):
    return value.encode() if isinstance(value, str) else value


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def u16(number):
    return number.to_bytes(2, "big")


def text(value):
    return u16(len(raw(value))) + raw(value)


def packet(kind, body=b"", flags=None):
    return bytes([kind << 4 | (2 * (kind in (PUBREL, SUBSCRIBE, UNSUBSCRIBE)) if flags is None else flags)]) + varint(len(body)) + body


class Encoder:
    """The packets of one version. A list as a property's value repeats the property, and `more` adds bytes to the properties."""

    def __init__(self, version):
        self.version = version

    def properties(self, more=b"", **values):
        writers = {"text": text, "data": text, "varint": varint, "pair": lambda pair: text(pair[0]) + text(pair[1])}
        body = b"".join(bytes([number]) + (writers[kind](one) if kind in writers else one.to_bytes(kind, "big"))
                        for name, value in values.items() for number, kind in [PROPERTIES[name]]
                        for one in (value if isinstance(value, list) else [value])) + more
        return varint(len(body)) + body if self.version == 5 else b""

    def connect(self, name="", clean=True, keep_alive=0, login=(None, None), will=None, flip=0, protocol="MQTT", tail=b"", **properties):
        """`will`: the keywords of will(). `flip`: the flags to invert."""
        flags, will_fields = self.will(**will) if will else (0, b"")
        flags |= 2 * clean | 0x80 * (login[0] is not None) | 0x40 * (login[1] is not None)
        return packet(CONNECT, text(protocol) + bytes([self.version, flags ^ flip]) + u16(keep_alive) + self.properties(**properties) + text(name)
                      + will_fields + b"".join(text(part) for part in login if part is not None) + tail)

    def will(self, topic, payload="gone", qos=0, retain=False, **properties):
        return 4 | qos << 3 | retain << 5, self.properties(**properties) + text(topic) + text(payload)

    def publish(self, topic, payload="", qos=0, retain=False, dup=False, number=1, **properties):
        return packet(PUBLISH, text(topic) + (u16(number) if qos else b"") + self.properties(**properties) + raw(payload), dup << 3 | qos << 1 | retain)

    def subscribe(self, filters, number=1, **properties):
        """`filters`: pairs of a filter and its options."""
        return packet(SUBSCRIBE, u16(number) + self.properties(**properties) + b"".join(text(one) + bytes([options]) for one, options in filters))

    def unsubscribe(self, filters, number=1, **properties):
        return packet(UNSUBSCRIBE, u16(number) + self.properties(**properties) + b"".join(map(text, filters)))

    def disconnect(self, code=0, **properties):
        return packet(DISCONNECT, bytes([code]) + self.properties(**properties) if code or properties else b"")


def ack(kind, number, code=0):
    return packet(kind, u16(number) + (bytes([code]) if code else b""))


V4, V5 = Encoder(4), Encoder(5)


@dataclasses.dataclass
class Packet:
    kind: int
    size: int
    number: int = 0
    code: int = 0
    codes: tuple = ()
    present: bool = False
    topic: str = ""
    payload: str = ""  # as Latin-1, which keeps every byte
    qos: int = 0
    retain: bool = False
    dup: bool = False
    properties: dict = dataclasses.field(default_factory=dict)


class Decoder:
    """Takes values from the front of `data`; IndexError when they are not all there."""

    def __init__(self, data):
        self.rest = data

    def take(self, count):
        if count > len(self.rest):
            raise IndexError("a packet of the server ends too early")
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken

    def number(self, count):
        return int.from_bytes(self.take(count), "big")

    def varint(self):
        digits = [self.number(1)]
        while digits[-1] > 127:
            digits.append(self.number(1))
        assert len(digits) == 1 or digits[-1] and len(digits) <= 4, "a variable integer is longer than it needs to be"
        return sum((digit & 127) << 7 * at for at, digit in enumerate(digits))

    def data(self):
        return self.take(self.number(2))

    def text(self):
        value = self.data().decode()
        assert "\0" not in value, "a string has U+0000"
        return value

    def pair(self):
        return self.text(), self.text()

    def properties(self):
        inner, found = Decoder(self.take(self.varint())), {}
        while inner.rest:
            name, kind = NAMES[inner.varint()]
            value = inner.number(kind) if isinstance(kind, int) else getattr(inner, kind)()
            assert name in LISTS or name not in found, "the property %s comes twice" % name
            found[name] = found.get(name, []) + [value] if name in LISTS else value
        return found


def decode(first, body, size, version):
    got, flags, reader = Packet(first >> 4, size), first & 15, Decoder(body)
    assert got.kind in (PUBLISH, PINGRESP, *CODES) and (version == 5 or got.kind != DISCONNECT), "the server sends a packet of type %d" % got.kind
    if got.kind == PUBLISH:
        got.dup, got.qos, got.retain, got.topic = bool(flags & 8), flags >> 1 & 3, bool(flags & 1), reader.text()
        got.number = reader.number(2) if got.qos else 0
        assert got.qos < 3 and (got.number if got.qos else not got.dup) and got.topic and not set("+#") & set(got.topic), "a wrong %s" % got
    else:
        assert flags == 2 * (got.kind == PUBREL), "the flags of type %d" % got.kind
    if got.kind == CONNACK:
        got.present, got.code = reader.number(1), reader.number(1)
        assert got.present <= (got.code == 0), "a wrong %s" % got
    elif PUBACK <= got.kind <= UNSUBACK:
        got.number = reader.number(2)
    if version == 5 and got.kind in (PUBACK, PUBREC, PUBREL, PUBCOMP, DISCONNECT) and reader.rest:
        got.code = reader.number(1)
    if version == 5 and (reader.rest or got.kind in (CONNACK, PUBLISH, SUBACK, UNSUBACK)):
        got.properties = reader.properties()
    if got.kind == PUBLISH:
        got.payload = reader.rest.decode("latin-1")
    elif got.kind == SUBACK or got.kind == UNSUBACK and version == 5:
        got.codes = tuple(reader.rest)
    else:
        assert reader.rest == b"", "the end of %s" % got
    assert version != 5 or got.kind not in CODES or set(got.codes or [got.code]) <= set(CODES[got.kind]), "an unknown reason code in %s" % got
    return got


class MqttClient:
    """One connection. `tls`: a context; `websocket`: whether `port` is that of WebSocket."""

    def __init__(self, port, version, tls=None, websocket=False):
        self.encode, self.numbers, self.input, self.held, self.connack = Encoder(version), itertools.count(1), b"", [], None
        self.ws = wsclient.connect(port, tls=tls, path="/mqtt", headers={"Sec-WebSocket-Protocol": "mqtt"}) if websocket else None
        self.sock = self.ws.socket if self.ws else servers.connect(("127.0.0.1", port))
        if tls and not websocket:
            self.sock = tls.wrap_socket(self.sock, server_hostname="localhost")

    def close(self):
        """Without DISCONNECT."""
        self.sock.close()

    def send(self, *packets):
        """To a server that has closed the connection, too: the next read tells."""
        with contextlib.suppress(ConnectionError):
            (self.ws.send if self.ws else self.sock.sendall)(b"".join(packets))

    def receive(self):
        try:
            if not self.ws:
                return self.sock.recv(1 << 16)
            message = self.ws.receive()
            assert message.opcode == wsclient.BINARY, "the type of a frame"
            return message.data
        except TimeoutError:
            raise TimeoutError("the server sends nothing more; unread: %.600r" % self.held) from None
        except (OSError, wsclient.ClosedError):
            return b""

    def read(self):
        """The next packet from the wire; None when the connection has ended."""
        while True:
            reader = Decoder(self.input)
            try:
                first, body = reader.number(1), reader.take(reader.varint())
                break
            except IndexError:
                if not (data := self.receive()):
                    return None
                self.input += data
        size, self.input = len(self.input) - len(reader.rest), reader.rest
        return decode(first, body, size, self.encode.version)

    def take(self, kind, number=None):
        """The next packet of that kind, which must have that packet id. Others wait in `held`."""
        while not (found := [at for at, one in enumerate(self.held) if one.kind == kind]):
            got = self.read()
            assert got, "closed while a packet of type %d is due; unread: %.600r" % (kind, self.held)
            self.held.append(got)
        got = self.held.pop(found[0])
        assert number in (None, got.number), "%s has not the id %s" % (got, number)
        return got

    def end(self):
        """Reads until the server closes. The code of its last CONNACK or DISCONNECT, behind which nothing may come; None without one."""
        self.held += iter(self.read, None)
        ends = [one for one in self.held if one.kind == DISCONNECT or one.kind == CONNACK and one.code]
        assert not ends or ends[0] is self.held[-1], "packets follow the end: %.600r" % self.held
        assert not ends or ends[0].kind == CONNACK or "session_expiry" not in ends[0].properties, "DISCONNECT has a session expiry"
        return ends[0].code if ends else None

    def connect(self, *args, **options):
        """The code of CONNACK; None when the server closes without one. A refusal must end the connection."""
        self.send(self.encode.connect(*args, **options))
        self.connack = self.read()
        if self.connack is None:
            return None
        assert self.connack.kind == CONNACK, "the first packet"
        assert self.connack.code == 0 or self.read() is None, "a packet follows a refusal"
        return self.connack.code

    def disconnect(self, *args, **options):
        """Returns when the server has closed the connection."""
        self.send(self.encode.disconnect(*args, **options))
        assert self.end() == None, "the answer to DISCONNECT"

    def ping(self):
        self.send(packet(PINGREQ))
        self.take(PINGRESP)

    def publish(self, topic, payload="", qos=0, **options):
        """The whole exchange, which for QoS 0 is a ping. Returns the code of PUBACK or PUBREC."""
        number = next(self.numbers)
        self.send(self.encode.publish(topic, payload, qos, number=number, **options))
        if qos == 0:
            return self.ping()
        code = self.take(PUBACK if qos == 1 else PUBREC, number).code
        if qos == 2 and code < 0x80:
            assert self.release(number) == 0, "PUBCOMP"
        return code

    def release(self, number):
        self.send(ack(PUBREL, number))
        return self.take(PUBCOMP, number).code

    def try_subscribe(self, filters, **properties):
        number = next(self.numbers)
        self.send(self.encode.subscribe(filters, number, **properties))
        return list(self.take(SUBACK, number).codes)

    def subscribe(self, topic, options=0, **properties):
        assert self.try_subscribe([(topic, options)], **properties) == [options & 3], "SUBACK for " + topic
        return self

    def unsubscribe(self, *filters):
        number = next(self.numbers)
        self.send(self.encode.unsubscribe(filters, number))
        return list(self.take(UNSUBACK, number).codes)

    def finish(self, message):
        """Acknowledges a message."""
        if message.qos:
            self.send(ack(PUBACK if message.qos == 1 else PUBREC, message.number))
        if message.qos == 2:
            self.send(ack(PUBCOMP, self.take(PUBREL, message.number).number))
        return message

    def message(self):
        return self.finish(self.take(PUBLISH))

    def messages(self, count):
        return [self.message() for _ in range(count)]

    def payloads(self, count):
        return [one.payload for one in self.messages(count)]

    def rest(self, publisher, topic, qos=0):
        """The messages before a marker, which is sent to `topic` now."""
        publisher.publish(topic, "marker", qos)
        return list(itertools.takewhile(lambda one: one.payload != "marker", iter(self.message, None)))
