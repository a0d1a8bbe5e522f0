"""MQTT 5 on one server. ../mqtt5-statements.tsv names the checks for each normative statement of the specification.
--server may be mosquitto: 2.0.11 passes, but for what stands behind `t.ringbus` or only_ringbus(), and what needs NATS.
"""

import collections
import signal
import time

import pytest

from harness import TESTS, timing
from harness.mqtt_servers import fields, gather, hear, login
from harness.mqtt_wire import (
    AS_PUBLISHED,
    AUTH,
    CONNACK,
    CONNECT,
    DISCONNECT,
    NO_LOCAL,
    NO_RETAINED,
    PINGREQ,
    PINGRESP,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    RETAINED_IF_NEW,
    SUBACK,
    SUBSCRIBE,
    UNSUBACK,
    UNSUBSCRIBE,
    V5,
    Encoder,
    ack,
    packet,
    text,
    u16,
)

STATEMENTS = TESTS / "interop/mqtt5-statements.tsv"
BEYOND_THE_STANDARD = {"headers", "requests", "queue_groups", "statements"}
STATEMENT_COUNT = 251
# The shared server. Nobody may publish or subscribe below denied/.
CONFIG = """max_payload: 100000, no_auth_user: any
authorization { users: [{ user: a, password: a },
  { user: any, password: any, permissions: { publish: { deny: "denied.>" }, subscribe: { deny: "denied.>" } } }] }"""
MALFORMED, PROTOCOL_ERROR, NOT_AUTHORIZED, TAKEN_OVER = 0x81, 0x82, 0x87, 0x8E
PROPERTIES = {"utf8": 1, "content_type": "text/plain; charset=ü", "response_topic": "answers/a.b//c", "correlation": b"\0\xff\r\n: ",
              "user": [("b", "1"), ("a", "2"), ("b", "1"), ("", ""), ("a b:", " c "), ("ü", "\ufeff€"), ("Content-Type", "other"),
                       ("Nats-Msg-Id", "same"), ("Nats-Expected-Stream", "none"), ("Nmqtt-Pub", "0"), ("z", "last")]}


pytestmark = [pytest.mark.paired, pytest.mark.stage(5, text=CONFIG)]


def expect_end(t, client, *codes, what=""):
    """mosquitto often closes without a word."""
    code = client.end()
    assert code in codes or not t.ringbus and code is None, "%s ends with the code %s, not with one of %s" % (what, code, codes)


def let_pass(t, seconds):
    """Returns when the server's clock has gone that far: a delayed will is the marker."""
    watcher = t.client().subscribe(t.topic + "-clock")
    t.client(session_expiry=seconds, will={"topic": t.topic + "-clock", "will_delay": seconds}).close()
    watcher.message()
    watcher.disconnect()


# ---------------------------------------------------------------- connections

def test_connack(stage):
    """What the server offers, although the client asks for more."""
    offers = stage.client(want_response_info=1, alias_max=10, keep_alive=600, user=[("a", "b")]).connack.properties
    assert offers["alias_max"] > 0 and 99900 <= offers["packet_max"] <= 100000, offers
    assert [offers.get(name, 1) for name in ("has_retain", "has_wildcards", "has_sub_ids", "has_shared")] == [1] * 4
    assert offers.keys() & {"qos_max", "assigned_id", "server_keep_alive", "response_info", "server_reference", "auth_method", "auth_data"} == set()
    assert not stage.ringbus or offers["receive_max"] == 1024, offers


def test_client_ids(stage):
    """An assigned id is new, and names a session like any other."""
    first, second = stage.raw(), stage.raw()
    assert [first.connect("", session_expiry=3600), second.connect("", clean=not stage.ringbus)] == [0, 0]
    names = [client.connack.properties["assigned_id"] for client in (first, second)]
    assert all(names) and names[0] != names[1], names
    first.disconnect()
    for name, present in ((names[0], True), ("7", False), ("0123456789abcxyzABCXYZ5", False), ("a.b *> ü", False), ("x" * 1000, False)):
        client = stage.raw()
        assert (client.connect(name, clean=False), client.connack.present) == (0, present), name


def test_logins(stage):
    """A password needs no user name. Nothing behind a refused CONNECT counts."""
    stage.only_ringbus("needs users")
    stage.serve("authorization { token: secret }")
    sub = stage.client(login=(None, "secret")).subscribe("a", 1)
    for pair in ((None, None), (None, "wrong"), ("secret", None), ("any", b"\xff\0")):
        client = stage.raw()
        client.send(V5.connect(stage.topic, login=pair, will={"topic": "a"}), V5.publish("a", "behind a refusal", 1))
        expect_end(stage, client, 0x86, NOT_AUTHORIZED, what=pair)
        assert len(client.held) == 1
    assert sub.rest(stage.client(login=("any", "secret")), "a", 1) == []


def test_early_packets(stage):
    """A client need not wait for CONNACK."""
    client = stage.raw()
    client.send(V5.connect(stage.topic), V5.subscribe([(stage.topic, 1)], 65535), V5.publish(stage.topic, "x", 1, number=256), packet(PINGREQ))
    assert client.read().kind == CONNACK
    assert (client.take(SUBACK, 65535).codes, client.take(PUBACK, 256).code, client.payloads(1)) == ((1,), 0, ["x"])
    client.take(PINGRESP)
    client.disconnect(reason="done", user=[("a", "b")])
    assert client.held == []


def test_keep_alive(stage):
    sub, began = stage.client().subscribe(stage.topic), time.monotonic()
    expect_end(stage, stage.client(keep_alive=1, will={"topic": stage.topic}), 0x8D)
    assert time.monotonic() - began >= (1.45 if stage.ringbus else 0.95), "closed too early"
    assert sub.payloads(1) == ["gone"]


def test_taken_over(stage):
    """The old connection's will is published, unless it is delayed and the session goes on."""
    watcher = stage.client().subscribe(stage.topic)
    for name, delay, clean, wanted in (("a", 0, True, 1), ("b", 3600, False, 0), *[("c", 0, False, 1), ("d", 3600, True, 1)] * stage.ringbus):
        old = stage.session(name, will={"topic": stage.topic, "will_delay": delay})
        new = stage.session(name, present=not clean, clean=clean)
        expect_end(stage, old, TAKEN_OVER)
        assert watcher.payloads(wanted) + watcher.rest(new, stage.topic) == ["gone"] * wanted, name


def test_shutdown(stage):
    node, client = stage.serve(), stage.client()
    node.stop(signal.SIGTERM)
    expect_end(stage, client, 0x8B)


def test_websocket(stage):
    for step in (1, 7, 1000):
        client, stream = stage.raw(websocket=True), V5.connect() + V5.subscribe([(stage.topic, 0)]) + V5.publish(stage.topic, "x" * 200)
        assert client.ws.headers["sec-websocket-protocol"] == "mqtt"
        for at in range(0, len(stream), step):
            client.send(stream[at:at + step])
        assert client.payloads(1) == ["x" * 200]
    if stage.ringbus:
        client.ws.send_text("0\x04\0\1a\0")  # a PUBLISH, but in a text frame
        client.end()


# ---------------------------------------------------------------- sessions and wills

def test_session(stage):
    """Clean Start discards a session, and an expiry of 0 ends it with the connection."""
    pub = stage.client()
    for clean, expiry, present in ((False, 3600, False), (False, 0xFFFFFFFF, True), (True, 3600, False), (False, 0, True), (False, 0, False)):
        sub = stage.session(present=present, clean=clean, session_expiry=expiry).subscribe(stage.topic + "/end", 1)
        assert fields(sub.messages(present) + sub.rest(pub, stage.topic + "/end", 1), "payload") == [("waits",)] * present
        sub.subscribe(stage.topic, 1).disconnect()
        pub.publish(stage.topic, "waits", 1)


def test_session_expiry(stage):
    """The time runs only without a connection, and DISCONNECT may change it. Retained messages outlast the session."""
    pub, stays = stage.client(), stage.session("stays", session_expiry=1).subscribe(stage.topic, 1)
    short = stage.session("short", session_expiry=1)
    short.publish(stage.topic + "/kept", "kept", 1, retain=True)
    short.disconnect()
    stage.session("shortened").disconnect(session_expiry=1)
    stage.session("ended").disconnect(session_expiry=0)
    stage.session("extended", session_expiry=1).disconnect(session_expiry=3600)
    stage.session("ended")
    let_pass(stage, 2)
    for name, present in (("short", False), ("shortened", False), ("extended", True)):
        stage.session(name, present)
    assert stays.rest(pub, stage.topic, 1) == []
    assert pub.subscribe(stage.topic + "/kept").payloads(1) == ["kept"]


def test_restart(stage):
    """Sessions keep their expiry, options and identifiers, and messages their properties and packet ids, across kill -9."""
    node, pub = stage.serve(), stage.client()
    sub = stage.session().subscribe("a", 2 | AS_PUBLISHED | NO_LOCAL, sub_id=77)
    pub.publish("a", "sent", 1, retain=True, **PROPERTIES)
    sent = sub.take(PUBLISH)
    stage.session("short", session_expiry=1).disconnect()
    stage.session("open", session_expiry=1)
    node.restart()
    sub = stage.resume()
    assert fields(sub.messages(1), "number", "dup", "retain", "properties") == [(sent.number, True, True, sent.properties)]
    assert stage.client().subscribe("a").message().properties == PROPERTIES
    if stage.ringbus:
        sub.publish("a", "own", 1)
        stage.client().publish("a", "later", 1, retain=True)
        assert fields(sub.messages(1), "payload", "retain", "properties") == [("later", True, {"sub_id": [77]})]
        let_pass(stage, 2)
        stage.session("short")
        stage.session("open")


def test_wills(stage):
    """Every end but DISCONNECT with the code 0 publishes the will, once."""
    sub = stage.client().subscribe(stage.topic, 2)
    stage.client(will={"topic": stage.topic, "payload": "dropped"}).disconnect()
    for qos, end in enumerate((lambda one: one.close(), lambda one: one.disconnect(4), lambda one: one.send(packet(0)))):
        end(stage.session(str(qos), will={"topic": stage.topic, "payload": str(qos), "qos": qos, "retain": qos == 1, "will_delay": 0, **PROPERTIES}))
        assert fields(sub.messages(1), "payload", "qos", "retain", "properties") == [(str(qos), qos, False, PROPERTIES)]
    stage.resume("0").close()
    assert sub.rest(stage.client("0"), stage.topic) == []
    assert fields(stage.client().subscribe(stage.topic).messages(1), "payload", "retain") == [("1", True)]


def test_will_delay(stage):
    """A will waits for its delay or the end of its session, and a client that comes back in time cancels it."""
    sub = stage.client().subscribe(stage.topic)

    def leave(name, delay, expiry):
        stage.session(name, session_expiry=expiry, will={"topic": stage.topic, "payload": name, "will_delay": delay}).disconnect(4)

    if stage.ringbus:
        leave("no session", 3600, 0)
        assert sub.payloads(1) == ["no session"]
    leave("back", 3600, 3600)
    stage.resume("back").disconnect(session_expiry=0)
    began = time.monotonic()
    leave("delay", 1, 3600)
    leave("expiry", 3600, 1)
    first = sub.payloads(1)
    assert time.monotonic() - began >= 0.95 or not stage.ringbus, "a will comes before its time"  # mosquitto counts whole seconds
    assert sorted(first + sub.payloads(1)) == ["delay", "expiry"]


# ---------------------------------------------------------------- messages

def test_qos_matrix(stage):
    pub, subs = stage.client(), [stage.client().subscribe(stage.topic, qos) for qos in range(3)]
    for sent in range(3):
        payloads = ["x" * size for size in (0, 127, 128, 16384, 90000)]
        for payload in payloads:
            assert (pub.publish(stage.topic, payload, sent, dup=sent > 0) or 0) == 0
        for granted, sub in enumerate(subs):
            assert fields(sub.messages(5), "payload", "qos", "dup", "properties") == [(one, min(sent, granted), False, {}) for one in payloads]
    assert [pub.publish(stage.topic + "/nobody", "x", qos) for qos in (1, 2)] == [0 if stage.ringbus else 0x10, 0]


def test_order(stage):
    pub, sub, numbers = stage.client(), stage.client().subscribe(stage.topic, 2), range(1, 20)
    for qos in range(3):
        pub.send(*(V5.publish(stage.topic, str(number), qos, number=number) for number in numbers))
        for number in numbers if qos else ():
            pub.take(PUBACK if qos == 1 else PUBREC, number)
        for number in numbers if qos == 2 else ():
            pub.release(number)
        got = [sub.take(PUBLISH) for _ in numbers]
        assert [one.payload for one in got] == [str(number) for number in numbers]
        assert len({one.number for one in got}) == (len(got) if qos else 1), "different packet ids"
        sub.send(*(ack(PUBACK if qos == 1 else PUBREC, one.number) for one in got if qos))
        for one in got if qos == 2 else ():
            sub.send(ack(PUBCOMP, sub.take(PUBREL, one.number).number))


def test_duplicates(stage):
    """A packet id is free again after PUBACK, after PUBCOMP, and after a PUBREC that refuses."""
    pub, sub = stage.session(), stage.client().subscribe(stage.topic, 2)
    refused = [(2, "denied/a", "-", False)] * stage.ringbus  # mosquitto closes behind a refusal
    for qos, topic, payload, dup in ((1, stage.topic, "a", False), (1, stage.topic, "a", True), *refused, (2, stage.topic, "b", False), (2, stage.topic, "b", True)):
        pub.send(V5.publish(topic, payload, qos, dup=dup, number=7))
        assert pub.take(PUBACK if qos == 1 else PUBREC, 7).code == (0 if topic == stage.topic else NOT_AUTHORIZED)
    pub.close()
    pub = stage.resume()
    assert [pub.release(7), pub.release(7)] == [0, 0x92 if stage.ringbus else 0]
    pub.send(V5.publish(stage.topic, "c", 2, number=7))
    pub.release(pub.take(PUBREC, 7).number)
    assert [one.payload for one in sub.rest(pub, stage.topic, 2)] == list("aabc")


def test_no_resending(stage):
    """Neither PUBLISH nor PUBREL comes again on the same connection."""
    stage.serve(mqtt='ack_wait: "100ms"')
    pub, sub = stage.client(), stage.session().subscribe("a", 2)
    for qos in (1, 2, 2):
        pub.publish("a", "x", qos)
        number = sub.take(PUBLISH).number
    sub.send(ack(PUBREC, number))
    sub.take(PUBREL, number)
    let_pass(stage, 1)
    sub.disconnect()
    assert sub.held == []


def test_resending(stage):
    """On a new connection, in order and with the old ids; not what the client has refused, and PUBREL for what it has received."""
    stage.serve()
    pub, sub = stage.client(), stage.session().subscribe("a", 2)
    for qos in (1, 2, 2, 1, 2, 1):
        pub.publish("a", "x", qos)
    sent = [sub.take(PUBLISH) for _ in range(6)]
    sub.send(ack(PUBACK, sent[0].number, 0x80), ack(PUBREC, sent[1].number, 0x80), ack(PUBREC, sent[2].number))
    sub.take(PUBREL, sent[2].number)
    sub.disconnect()
    sub = stage.resume()
    sub.send(ack(PUBCOMP, sub.take(PUBREL, sent[2].number).number))
    assert fields(sub.rest(pub, "a", 1), "number", "qos", "dup") == [(one.number, one.qos, True) for one in sent[3:]]
    sub.disconnect()
    sub = stage.resume()
    assert sub.rest(pub, "a", 1) + sub.held == []


def test_properties(stage):
    """They reach live, stored and retained deliveries unchanged, and clients of 3.1.1 not at all."""
    pub, old, subs = stage.client(), stage.client(version=4).subscribe(stage.topic, 1), [stage.client().subscribe(stage.topic, qos) for qos in (0, 2)]
    for qos in (0, 1, 1, 2):  # twice, because JetStream must not read Nats-Msg-Id
        pub.publish(stage.topic, "ü", qos, retain=True, **PROPERTIES)
        assert [sub.message().properties for sub in subs] == [PROPERTIES] * 2
        assert old.payloads(1) == ["Ã¼"]
    assert stage.client().subscribe(stage.topic).message().properties == PROPERTIES
    old.publish(stage.topic, "plain", 1)
    assert fields(subs[1].messages(1), "payload", "properties") == [("plain", {})]


def test_message_expiry(stage):
    """A message that waits, queued or retained, loses its time. One that is under way stays."""
    pub, started = stage.session("pub"), stage.session("started").subscribe(stage.topic + "/started", 2)
    stage.session().subscribe(stage.topic + "/q/+", 1).disconnect()
    pub.publish(stage.topic + "/q/short", "x", 1, retain=True, expiry=1)
    pub.publish(stage.topic + "/q/long", "x", 1, retain=True, expiry=1000)
    pub.publish(stage.topic + "/started", "x", 2, expiry=3)
    pub.send(V5.publish(stage.topic + "/held", "x", 2, number=99, expiry=1))
    pub.take(PUBREC, 99)
    sent = started.take(PUBLISH)
    started.close()
    let_pass(stage, 3)
    for sub in (stage.resume(), stage.client().subscribe(stage.topic + "/q/+", 1)):
        got = sub.messages(1) + sub.rest(pub, stage.topic + "/q/end", 1)
        assert fields(got, "topic") == [(stage.topic + "/q/long",)]
        assert 1000 - timing.LIMIT - 3 <= got[0].properties["expiry"] <= 998, got
    assert pub.release(99) == 0
    if stage.ringbus:
        assert fields(stage.resume("started").messages(1), "number", "dup") == [(sent.number, True)]


def test_topic_aliases(stage):
    """An alias belongs to one connection and one direction, and may be given anew."""
    pub, sub = stage.session(), stage.client(alias_max=5).subscribe(stage.topic + "/+", 1)
    last = pub.connack.properties["alias_max"]
    for topic, alias, wanted in (("/a", 1, "/a"), ("/b", last, "/b"), ("", 1, "/a"), ("", last, "/b"), ("/c", 1, "/c"), ("", 1, "/c")):
        pub.publish(topic and stage.topic + topic, "x", 1, alias=alias)
        assert fields(sub.messages(1), "topic", "properties") == [(stage.topic + wanted, {})]
    pub.disconnect()
    for client, topic, alias in ((stage.resume(), "", 1), *[(stage.client(), "a", last + 1)] * (last < 65535)):
        client.send(V5.publish(topic, alias=alias))
        expect_end(stage, client, 0x94, *[PROTOCOL_ERROR] * (alias == 1))


def test_receive_maximum(stage):
    """The client's window spans its subscriptions and retained messages, and holds back nothing but PUBLISH. Each connection has its own."""
    pub, sub = stage.client(), stage.session(receive_max=2).subscribe(stage.topic + "/a", 1).subscribe(stage.topic + "/b", 1)

    def expect_window(count):
        window = [sub.take(PUBLISH) for _ in range(count)]
        sub.subscribe(stage.topic + "/other", 1).publish(stage.topic + "/nobody", "x", 2)
        sub.ping()
        assert sub.held == [], "beyond the window"
        return window

    pub.publish(stage.topic + "/kept", "x", 1, retain=True)
    for level in "ababab":
        pub.publish(stage.topic + "/" + level, "x", 1)
    window = expect_window(2)
    if stage.ringbus:  # mosquitto sends too much after an acknowledgement
        sub.subscribe(stage.topic + "/kept", 1).finish(window[0])
        expect_window(1)
        sub.close()
        sub = stage.resume(receive_max=1)
        for _ in range(6):
            sub.finish(*expect_window(1))


def test_receive_maximum_of_qos2(stage):
    """A message of QoS 2 fills the window until PUBCOMP, or until a PUBREC that refuses."""
    pub, sub = stage.client(), stage.client(receive_max=1).subscribe(stage.topic, 2)
    for payload in "abc":
        pub.publish(stage.topic, payload, 2)
    number = sub.take(PUBLISH).number
    sub.send(ack(PUBREC, number))
    sub.take(PUBREL, number)
    sub.publish(stage.topic + "/nobody", "x", 1)
    assert sub.held == []
    sub.send(ack(PUBCOMP, number))
    sub.send(ack(PUBREC, sub.take(PUBLISH).number, 0x80))
    assert sub.payloads(1) == ["c"]


def test_server_limits(stage):
    client = stage.client()
    offers = client.connack.properties
    client.send(V5.publish(stage.topic, "x" * offers["packet_max"])[:200])
    expect_end(stage, client, 0x95)
    client = stage.client()
    client.send(*(V5.publish(stage.topic, "x", 2, number=number + 1) for number in range(offers["receive_max"])))
    assert {client.take(PUBREC).code for _ in range(offers["receive_max"])} == {0}
    client.send(V5.publish(stage.topic, "x", 2, number=65535))
    expect_end(stage, client, 0x93)


def test_maximum_packet_size(stage):
    """A message that is one byte too long counts as delivered, and others get it. Answers leave out what does not fit."""
    pub, other = stage.client(), stage.client().subscribe(stage.topic, 1)
    for qos in (0, 1):
        sub = stage.client(packet_max=100, **{"receive_max": 1} if stage.ringbus else {}).subscribe(stage.topic, qos)
        room = 100 - len(V5.publish(stage.topic, "", qos))
        sizes = [room + (1 if stage.ringbus else 3), room]  # mosquitto does not count the fixed header
        for size in sizes:
            pub.publish(stage.topic, "x" * size, 1)
        assert [len(one) for one in other.payloads(2) + sub.payloads(1)] == [*sizes, room]
    stage.only_ringbus("mosquitto closes behind a refusal")
    client = stage.client(packet_max=32)
    client.send(V5.publish("denied/a", qos=1), V5.publish("denied/a", qos=2, number=2), ack(PUBREL, 3), V5.subscribe([("denied/a", 0)], 4),
                V5.unsubscribe(["never"], 5))
    answers = [client.connack, *(client.take(kind) for kind in (PUBACK, PUBREC, PUBCOMP, SUBACK, UNSUBACK))]
    client.send(packet(0))
    client.end()
    assert all(one.size <= 32 for one in answers + client.held), answers + client.held


def test_refusals(stage):
    """Each has its code, and no more than that for a client that wants no problem information."""
    stage.only_ringbus("mosquitto closes behind a refusal")
    sub, client = stage.client(**login("a")).subscribe("denied/" + stage.topic, 1), stage.client(want_problems=0)
    client.send(*(V5.publish("denied/" + stage.topic, "x", qos, number=qos) for qos in range(3)), V5.unsubscribe(["never"], 3))
    assert fields([client.take(PUBACK, 1), client.take(PUBREC, 2), client.take(UNSUBACK, 3)], "code", "codes", "properties") == \
        [(NOT_AUTHORIZED, (), {}), (NOT_AUTHORIZED, (), {}), (0, (0x11,), {})]
    assert sub.rest(sub, "denied/" + stage.topic, 1) == []
    invalid = ["a/#/b", "a#", "a/+b", "a\r\nb", "$share/g", "$share//a", "$share/g/", "$share/+/a", "$share/g#/a", "$share/g/a/#/b"]
    client.send(V5.subscribe([(stage.topic, 2), ("denied/a", 1), ("$share/g/denied/a", 0), *((one, 1) for one in invalid), (stage.topic + "/a", 0)]))
    assert fields([client.take(SUBACK)], "codes", "properties") == [((2, NOT_AUTHORIZED, NOT_AUTHORIZED, *[0x8F] * len(invalid), 0), {})]


def test_maximum_qos(stage):
    stage.only_ringbus("needs reject_qos2_publish")
    stage.serve(mqtt="reject_qos2_publish: true")
    client = stage.client()
    assert client.connack.properties["qos_max"] == 1
    assert client.try_subscribe([("a", 2)]) in ([1], [2]), "a subscription with QoS 2 is refused"
    client.send(V5.publish("a", "x", 2))
    expect_end(stage, client, 0x9B)
    assert stage.raw().connect(will={"topic": "a", "qos": 2}) == 0x9B


# ---------------------------------------------------------------- subscriptions

def test_matching(stage):
    """Byte by byte, with nothing normalized or trimmed."""
    levels = ["a", "A", "a ", " a", "\ufeffa", "é", "e\u0301", "a.b", "a/b", "a//b", "a/", "%20", "*", ">", "x" * 2000]
    pub, sub = stage.client(), stage.client()
    for at, level in enumerate(levels):
        sub.subscribe("%s/%s" % (stage.topic, level), 1, sub_id=at + 1)
    for at, level in enumerate(levels):
        pub.publish("%s/%s" % (stage.topic, level), "x", 1)
        assert fields(sub.messages(1), "topic", "properties") == [("%s/%s" % (stage.topic, level), {"sub_id": [at + 1]})]
    assert sub.rest(pub, stage.topic + "/a", 1) == []


def test_dollar_topics(stage):
    pub, own, wide = stage.client(), stage.client().subscribe("$own/" + stage.topic, 1), stage.client().subscribe("+/" + stage.topic, 1)
    for qos in (0, 1):
        pub.publish("$own/" + stage.topic, "x", qos, retain=True)
        assert (own.payloads(1), wide.subscribe("+/" + stage.topic, 1).rest(pub, "end/" + stage.topic, qos)) == (["x"], [])


def test_retained(stage):
    pub, live = stage.client(), stage.client().subscribe(stage.topic + "/+", 1)
    sent = [("a", "old", True), ("a", "new", True), ("a", "passing", False), ("b", "gone", True), ("b", "", True)]
    for level, payload, retain in sent:
        pub.publish(stage.topic + "/" + level, payload, 1, retain=retain)
    assert fields(live.messages(5), "payload", "retain") == [(payload, False) for _, payload, _ in sent]
    for handling, counts in ((0, (1, 1)), (RETAINED_IF_NEW, (1, 0)), (NO_RETAINED, (0, 0))):
        sub = stage.client()
        for count in counts:
            sub.subscribe(stage.topic + "/+", 1 | handling)
            assert fields(sub.messages(count) + sub.rest(pub, stage.topic + "/end", 1), "payload", "retain") == [("new", True)] * count


def test_subscription_options(stage):
    """No Local goes by the client id, also for what was published on an earlier connection."""
    other = stage.client()
    for qos in range(3):
        topic = "%s/%d" % (stage.topic, qos)
        sub = stage.session(str(qos)).subscribe(topic, qos | NO_LOCAL | AS_PUBLISHED)
        sub.publish(topic, "own", qos)
        sub.disconnect()
        sub = stage.resume(str(qos))
        sub.publish(topic, "own", qos)
        for retain in (True, False):
            other.publish(topic, "other", qos, retain=retain)
        assert fields(sub.messages(2), "payload", "retain") == [("other", True), ("other", False)]
        if stage.ringbus:  # mosquitto keeps the old options
            sub.subscribe(topic, qos | NO_RETAINED).publish(topic, "own", qos, retain=True)
            assert fields(sub.messages(1), "payload", "retain") == [("own", False)]


def test_subscription_identifiers(stage):
    """Each of overlapping subscriptions gets a copy with its own QoS and identifier."""
    pub, sub = stage.client(), stage.client()
    pub.publish(stage.topic + "/a", "kept", retain=True)
    assert sub.subscribe(stage.topic + "/a", 2, sub_id=268435455).message().properties == {"sub_id": [268435455]}
    assert sub.try_subscribe([(stage.topic + "/+", 1 | NO_RETAINED), (stage.topic + "/#", NO_RETAINED)], sub_id=128) == [1, 0]
    for last in ([268435455], []):
        pub.publish(stage.topic + "/a", "x", 2)
        assert sorted((one.qos, one.properties.get("sub_id", [])) for one in sub.messages(3)) == [(0, [128]), (1, [128]), (2, last)]
        sub.subscribe(stage.topic + "/a", 2 | NO_RETAINED)


def test_replaced_subscription(stage):
    """Messages that wait for the old subscription are not lost."""
    pub, sub = stage.client(), stage.client(receive_max=1).subscribe(stage.topic, 1)
    for payload in "abc":
        pub.publish(stage.topic, payload, 1)
    first = sub.take(PUBLISH)
    sub.subscribe(stage.topic, 2, sub_id=5).finish(first)
    assert [one.payload for one in [first, *sub.rest(pub, stage.topic, 2)]] == list("abc")


def test_unsubscribe(stage):
    """Only the very same filter ends a subscription, and an exchange that has begun is finished."""
    pub, sub = stage.client(), stage.client().subscribe(stage.topic + "/+", 2).subscribe(stage.topic + "/end", 2).subscribe(stage.topic)
    assert sub.unsubscribe(stage.topic + "/a", stage.topic + "/#") == [0x11, 0x11]
    pub.publish(stage.topic + "/a", "begun", 2)
    begun = sub.take(PUBLISH)
    assert sub.unsubscribe(stage.topic + "/+", "never", stage.topic, stage.topic) == [0, 0x11, 0, 0x11]
    sub.finish(begun)
    for qos in (0, 2):
        pub.publish(stage.topic + "/a", "x", qos)
        pub.publish(stage.topic, "x", qos)
        assert sub.rest(pub, stage.topic + "/end", qos) == []


def test_shared(stage):
    """One member of each group gets a message, and none gets retained ones. Both versions share."""
    pub, payloads = stage.client(), sorted(str(number) for number in range(60))
    for qos in range(2):
        topic = "%s/%d" % (stage.topic, qos)
        pub.publish(topic, "kept", 1, retain=stage.ringbus)  # mosquitto would send it
        members = [stage.client(version=version).subscribe("$share/g/" + topic, qos) for version in (5, 4)]
        alone = stage.client().subscribe("$share/other/%s/#" % topic, qos, sub_id=9)
        for payload in payloads:
            pub.publish(topic, payload, qos)
        got = gather(members, 60)
        assert sorted(one.payload for own in got for one in own) == payloads
        assert [set(fields(own, "topic", "qos")) for own in got] == [{(topic, qos)}] * 2
        assert fields(alone.messages(60), "payload", "properties") == [(payload, {"sub_id": [9]}) for payload in payloads]
        assert members[0].unsubscribe(topic, "$share/g/" + topic) == [0x11, 0]
        for payload in "abcdef":
            pub.publish(topic, payload, qos)
        assert members[1].payloads(6) == list("abcdef")


def test_shared_qos(stage):
    """Each member gets its own QoS at most, and each message goes to one. ringbus grants no more than 1."""
    pub, members, payloads = stage.client(), [stage.client(), stage.client()], sorted(str(number) for number in range(60))
    granted = [member.try_subscribe([("$share/g/" + stage.topic, qos)])[0] for member, qos in zip(members, (0, 2))]
    assert granted == [0, 1 if stage.ringbus else 2]
    for payload in payloads:
        pub.publish(stage.topic, payload, 2)
    got = gather(members, 60)
    assert sorted(one.payload for own in got for one in own) == payloads
    assert all(one.qos == qos for own, qos in zip(got, granted) for one in own), got
    members[1].disconnect()
    assert timing.until(lambda: pub.publish(stage.topic, "alone", 1) == 0 and not members[0].ping() and members[0].held), "the last member gets nothing"


def test_shared_sessions(stage):
    """Messages wait while all members are away. One that a member has refused goes to no other, and one that it has left open does."""
    pub, group = stage.client(), "$share/g/" + stage.topic
    stage.session().subscribe(group, 1).disconnect()
    for payload in ("refused", "open"):
        pub.publish(stage.topic, payload, 1)
    first = stage.resume()
    refused, _ = first.take(PUBLISH), first.take(PUBLISH)
    first.send(ack(PUBACK, refused.number, 0x80))
    second = stage.client().subscribe(group, 1)
    first.disconnect(session_expiry=0)
    stage.client("s")
    assert [one.payload for one in second.rest(pub, stage.topic, 1)] == ["open"] * stage.ringbus


# ---------------------------------------------------------------- NATS

def test_headers(stage):
    nats, client = stage.nats(), stage.client()
    sid = nats.subscribe(stage.topic + ".out")
    client.subscribe(stage.topic + "/in", 1)
    for qos in range(3):
        client.publish(stage.topic + "/out", "x", qos, content_type="text/plain",
                       user=[("b", "1"), ("a", "2"), ("Nats-Msg-Id", "7"), ("Nmqtt-Pub", "9"), ("c d", "3"), ("e", "4\r\nf: 5"), ("b", "1")])
        got = hear(nats, sid)
        assert [pair for pair in got.headers if not pair[0].startswith(("Nmqtt-", "Content-Type"))] == [("b", "1"), ("a", "2"), ("b", "1")]
        assert (got.header("Content-Type"), got.header("Nmqtt-Pub"), got.body) == ("text/plain", str(qos), b"x")
    nats.publish(stage.topic + ".in", "x", [("b", "1"), ("Content-Type", "text/plain"), ("a", "2"), ("b", "3")])
    assert client.message().properties == {"content_type": "text/plain", "user": [("b", "1"), ("a", "2"), ("b", "3")]}
    nats.publish(stage.topic + ".in", "x", b"NATS/1.0\r\na: \xff\r\nb: \0\r\n\r\n")  # no strings of MQTT
    assert client.payloads(1) == ["x"]


def test_requests(stage):
    """Each side answers the other one's request in its own way."""
    nats, client = stage.nats(), stage.client()
    sid = nats.subscribe(stage.topic + ".nats")
    client.subscribe(stage.topic + "/answers").subscribe(stage.topic + "/mqtt", 1)
    for qos in range(3):
        client.publish(stage.topic + "/nats", "question", qos, response_topic=stage.topic + "/answers", correlation=b"\0\xff\r\n")
        request = hear(nats, sid)
        assert request.reply == stage.topic + ".answers"
        nats.publish(request.reply, "answer", request.head)
        assert [(one.payload, one.properties.get("correlation")) for one in client.messages(1)] == [("answer", b"\0\xff\r\n")]
    inbox = nats.subscribe("_INBOX.%s.1" % stage.topic)
    nats.publish(stage.topic + ".mqtt", "question", reply="_INBOX.%s.1" % stage.topic)
    client.publish(client.message().properties["response_topic"], "answer", 1)
    assert hear(nats, inbox).body == b"answer"


def test_queue_groups(stage):
    """A shared subscription of QoS 0 and NATS subscribers are one group."""
    nats, member = stage.nats(), stage.client()
    sid = nats.subscribe(stage.topic, "g")
    member.subscribe("$share/g/" + stage.topic)
    for number in range(100):
        nats.publish(stage.topic, str(number))
    nats.flush()
    theirs = []

    def enough():
        member.ping()
        nats.flush()
        theirs[:] = [one.body.decode() for one in nats.got if getattr(one, "sid", None) == sid]
        return len(theirs) + len(member.held) >= 100

    assert timing.until(enough) and theirs and member.held, "%d and %d messages" % (len(theirs), len(member.held))
    assert sorted(map(int, theirs + member.payloads(len(member.held)))) == list(range(100))


# ---------------------------------------------------------------- errors

EITHER = (MALFORMED, PROTOCOL_ERROR)  # the specification leaves the choice
WILL = {"topic": "a"}
# what is sent first, and the codes that CONNACK may have; None: there is no CONNACK
WRONG_CONNECTS = {
    "another packet first": (packet(PINGREQ), None), "protocol name": (V5.connect(protocol="MQTX"), None, 0x84),
    "reserved flag": (V5.connect(flip=1), MALFORMED), "will QoS without a will": (V5.connect(flip=8), *EITHER),
    "will retain without a will": (V5.connect(flip=0x20), *EITHER), "will QoS 3": (V5.connect(will=WILL | {"qos": 3}), MALFORMED),
    "missing will": (V5.connect(flip=4), MALFORMED), "missing user": (V5.connect(flip=0x80), MALFORMED),
    "missing password": (V5.connect(flip=0x40), MALFORMED), "field without a flag": (V5.connect(tail=text("a")), MALFORMED),
    "missing client id": (packet(CONNECT, text("MQTT") + b"\5\2\0\0\0"), MALFORMED), "client id not UTF-8": (V5.connect(b"\xff"), MALFORMED, 0x85),
    "user not UTF-8": (V5.connect(login=(b"\xff", None)), MALFORMED), "will topic not UTF-8": (V5.connect(will={"topic": b"\xff"}), MALFORMED),
    "will with a wildcard": (V5.connect(will={"topic": "a/#"}), *EITHER, 0x90), "alias in a will": (V5.connect(will=WILL | {"alias": 1}), *EITHER),
    "will above 128 KiB": (V5.connect(will=WILL | {"correlation": bytes(50000)}), 0x97),
    "will above max_payload": (V5.connect(will=WILL | {"correlation": bytes(40000)}), 0x97),
    "properties of a stored will": (V5.connect(will=WILL | {"qos": 1, "correlation": bytes(25000)}), 0x97),
    "receive maximum 0": (V5.connect(receive_max=0), PROTOCOL_ERROR), "packet size 0": (V5.connect(packet_max=0), PROTOCOL_ERROR),
    "problem information 2": (V5.connect(want_problems=2), PROTOCOL_ERROR), "expiry twice": (V5.connect(session_expiry=[1, 1]), PROTOCOL_ERROR),
    "property of another packet": (V5.connect(alias=1), *EITHER), "authentication method": (V5.connect(auth_method="SCRAM-SHA-1"), 0x8C),
    "authentication data alone": (V5.connect(auth_data="x"), PROTOCOL_ERROR),
}
# what is sent behind a good CONNECT, and the codes that DISCONNECT may have
WRONG_PACKETS = {
    "second CONNECT": (V5.connect(), PROTOCOL_ERROR), "type 0": (packet(0), *EITHER), "SUBACK": (packet(SUBACK, b"\0\1\0\0"), *EITHER),
    "AUTH": (packet(AUTH, b"\x19" + V5.properties(auth_method="a")), PROTOCOL_ERROR), "AUTH flags": (packet(AUTH, flags=1), *EITHER),
    "length of five bytes": (b"\x30\x80\x80\x80\x80\x01", MALFORMED), "padded length": (b"\xc0\x80\x00", MALFORMED),
    "QoS 3": (V5.publish("a", qos=3), MALFORMED), "DUP at QoS 0": (V5.publish("a", dup=True), *EITHER),
    "packet id 0": (V5.publish("a", qos=1, number=0), *EITHER), "empty topic": (V5.publish(""), PROTOCOL_ERROR),
    "topic with +": (V5.publish("a/+"), *EITHER, 0x90), "topic with #": (V5.publish("#"), *EITHER, 0x90),
    "surrogate": (V5.publish(b"\xed\xa0\x80"), MALFORMED), "overlong character": (V5.publish(b"\xc0\xaf"), MALFORMED),
    "U+0000": (V5.publish("a\0"), MALFORMED), "topic with a line end": (V5.publish("a\r\nb"), *EITHER, 0x90),
    "no property length": (packet(PUBLISH, text("a")), MALFORMED), "properties beyond the packet": (packet(PUBLISH, text("a") + b"\5\1"), MALFORMED),
    "unknown property": (V5.publish("a", more=b"\x7f\0"), MALFORMED), "content type twice": (V5.publish("a", content_type=["a", "a"]), PROTOCOL_ERROR),
    "user name not UTF-8": (V5.publish("a", user=(b"\xff", "a")), MALFORMED), "user value not UTF-8": (V5.publish("a", user=("a", b"\xff")), MALFORMED),
    "content type not UTF-8": (V5.publish("a", content_type=b"\xff"), MALFORMED), "alias 0": (V5.publish("a", alias=0), 0x94),
    "response topic not UTF-8": (V5.publish("a", response_topic=b"\xff"), MALFORMED),
    "response topic with a wildcard": (V5.publish("a", response_topic="a/#"), *EITHER, 0x90),
    "identifier in PUBLISH": (V5.publish("a", sub_id=1), *EITHER), "PUBACK flags": (packet(PUBACK, u16(1), 1), MALFORMED),
    "PUBREL flags": (packet(PUBREL, u16(1), 0), MALFORMED), "SUBSCRIBE flags": (b"\x80" + V5.subscribe([("a", 0)])[1:], MALFORMED),
    "SUBSCRIBE of nothing": (V5.subscribe([]), PROTOCOL_ERROR), "SUBSCRIBE of id 0": (V5.subscribe([("a", 0)], 0), *EITHER),
    "filter not UTF-8": (V5.subscribe([(b"\xff", 0)]), MALFORMED), "filter with QoS 3": (V5.subscribe([("a", 3)]), *EITHER),
    "reserved option": (V5.subscribe([("a", 0x40)]), MALFORMED), "retain handling 3": (V5.subscribe([("a", 0x30)]), PROTOCOL_ERROR),
    "shared with No Local": (V5.subscribe([("$share/g/a", NO_LOCAL)]), PROTOCOL_ERROR), "identifier 0": (V5.subscribe([("a", 0)], sub_id=0), PROTOCOL_ERROR),
    "identifier twice": (V5.subscribe([("a", 0)], sub_id=[1, 2]), PROTOCOL_ERROR), "UNSUBSCRIBE of nothing": (V5.unsubscribe([]), PROTOCOL_ERROR),
    "UNSUBSCRIBE flags": (packet(UNSUBSCRIBE, V5.unsubscribe(["a"])[2:], 0), MALFORMED), "UNSUBSCRIBE not UTF-8": (V5.unsubscribe([b"\xff"]), MALFORMED),
    "PINGREQ flags": (packet(PINGREQ, flags=1), MALFORMED), "DISCONNECT flags": (packet(DISCONNECT, flags=1), MALFORMED),
    "expiry at DISCONNECT after none": (V5.disconnect(session_expiry=1), PROTOCOL_ERROR),
    "SUBSCRIBE without options": (packet(SUBSCRIBE, u16(1) + b"\0" + text("a")), MALFORMED),
}
MOSQUITTO_TAKES = ("authentication data alone", "SUBACK", "padded length", "DUP at QoS 0", "response topic with a wildcard", "identifier in PUBLISH",
                   "PUBACK flags", "shared with No Local", "PINGREQ flags")


def test_wrong_connects(stage):
    client = stage.raw(version=4)  # a client of an unknown version is told so in the shortest form, or in that of version 5
    client.send(Encoder(6).connect())
    assert client.receive()[3:4] in (b"\x01", b"\x84"), "version 6 is not refused"
    for name, (data, *codes) in WRONG_CONNECTS.items():
        if stage.ringbus or name not in MOSQUITTO_TAKES:
            client = stage.raw()
            client.send(data)
            expect_end(stage, client, *codes, *EITHER * (not stage.ringbus), what=name)
            assert all(one.kind == CONNACK and one.code for one in client.held), "%s: %s" % (name, client.held)


def test_wrong_packets(stage):
    for name, (data, *codes) in WRONG_PACKETS.items():
        if stage.ringbus or name not in MOSQUITTO_TAKES:
            client = stage.client()
            client.send(data)
            expect_end(stage, client, *codes, *EITHER * (not stage.ringbus), what=name)
            assert all(one.kind == DISCONNECT for one in client.held), "%s: %s" % (name, client.held)
    client = stage.client()
    client.send(V5.subscribe([("", 0)]))  # either answer is right
    answer = client.read()
    assert answer is None or answer.code in EITHER or answer.codes == (0x8F,), answer


def test_statements(stage):
    """The table has each statement once, with checks that exist or a reason, and names every check of the specification."""
    with open(STATEMENTS, encoding="utf-8") as file:
        rows = [line.rstrip("\n").split("\t") for line in file if not line.startswith("#")]
    sections, named = collections.defaultdict(list), set()
    for number, _, cover in rows:
        section, index = number.split("-")
        sections[section].append(int(index))
        if not cover.startswith(("client only", "not offered: ", "by design: ")):
            named.update(cover.split(", "))
    for section, indexes in sections.items():
        assert indexes == list(range(1 + (section == "2.2.1"), indexes[-1] + 1)), section  # there is no 2.2.1-1
    assert len(rows) == STATEMENT_COUNT
    tests = {name.removeprefix("test_") for name in globals() if name.startswith("test_")}
    assert named ^ (tests - BEYOND_THE_STANDARD) == set(), "in the table or among the tests only"
