"""MQTT 3.1.1 on one server. nats-server 2.15.3 passes these checks, too, but for what stands behind `t.ringbus` or only_ringbus()."""

import json
import time

import pytest

from harness import callout, natsclient, timing, tokens
from harness import server as servers
from harness.configs import HASH, tls_block
from harness.marks import each
from harness.mqtt_servers import fields, hear, login
from harness.mqtt_wire import (
    CONNACK,
    CONNECT,
    DISCONNECT,
    PINGREQ,
    PINGRESP,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    SUBACK,
    SUBSCRIBE,
    UNSUBSCRIBE,
    V4,
    Decoder,
    Encoder,
    ack,
    packet,
    text,
    u16,
)
from harness.natsclient import try_login
from harness.ports import free_ports

pytestmark = [pytest.mark.paired, pytest.mark.stage(4)]

REFUSED, NOT_AUTHORIZED = 0x80, 5
EVERY_BYTE = bytes(range(256))


# ---------------------------------------------------------------- delivery

def test_qos_matrix(stage):
    """A message arrives once, with the lower QoS."""
    pub, subs = stage.client(), [stage.client().subscribe(stage.topic, qos) for qos in range(3)]
    for sent in range(3):
        pub.publish(stage.topic, EVERY_BYTE * 200, sent)
        pub.publish(stage.topic, "", sent)
        for granted, sub in enumerate(subs):
            assert fields(sub.messages(2), "payload", "qos", "dup", "retain") == \
                [(payload, min(sent, granted), False, False) for payload in (EVERY_BYTE.decode("latin-1") * 200, "")]


def test_order(stage):
    """Packets in one write are acknowledged and delivered in their order."""
    pub, sub, numbers = stage.client(), stage.client().subscribe(stage.topic, 1), range(1, 301)
    for qos in (0, 1):
        pub.send(*(V4.publish(stage.topic, str(number), qos, number=number) for number in numbers))
        assert sub.payloads(300) == [str(number) for number in numbers]
    assert [pub.take(PUBACK).number for _ in numbers] == list(numbers)


def test_duplicates(stage):
    """A repeated PUBLISH is a new message at QoS 1. At QoS 2 it is one only after PUBREL."""
    pub, sub = stage.client(), stage.client().subscribe(stage.topic, 2)
    for qos, payload, dup in ((1, "a", False), (1, "a", True), (2, "b", False), (2, "b", True)):
        pub.send(V4.publish(stage.topic, payload, qos, dup=dup, number=7))
        pub.take(PUBACK if qos == 1 else PUBREC, 7)
    pub.release(7)
    pub.release(7)
    pub.send(V4.publish(stage.topic, "c", 2, number=7))
    pub.release(pub.take(PUBREC, 7).number)
    assert fields(sub.rest(pub, stage.topic, 2), "payload", "dup") == [(payload, False) for payload in "aabc"]


def test_subscriptions(stage):
    """Each filter gets its own copy; the same filter again replaces its QoS."""
    pub, sub, exact, wide = stage.client(), stage.client(), stage.topic + "/a", stage.topic + "/+"
    assert sub.try_subscribe([(exact, 2), ("a/#/b", 0), (wide, 1)]) == [2, REFUSED, 1]
    pub.publish(exact, "x", 2)
    assert sorted(fields(sub.messages(2), "qos")) == [(1,), (2,)]
    sub.unsubscribe(exact, "never")
    for qos in (0, 2):
        sub.subscribe(wide, qos)
        pub.publish(exact, "y", 2)
        assert fields(sub.rest(pub, stage.topic + "/b", 2), "payload", "qos") == [("y", qos)]


def test_ack_wait(stage):
    """PUBLISH and PUBREL come again until they are answered. A reload sets the time for later subscriptions."""
    node = stage.serve()
    node.rewrite(node.text(mqtt='ack_wait: "250ms"'))
    pub = stage.client()
    for qos in (1, 2):
        sub, began = stage.client().subscribe("q%d" % qos, qos), time.monotonic()
        pub.publish("q%d" % qos, "x", qos)
        first, again = sub.take(PUBLISH), sub.take(PUBLISH)
        assert time.monotonic() - began >= 0.24, "the message comes again too early"
        assert fields([first, again], "number", "payload", "dup") == [(first.number, "x", False), (first.number, "x", True)]
    sub.send(ack(PUBREC, first.number))
    sub.take(PUBREL, first.number)
    sub.take(PUBREL, first.number)


def test_max_ack_pending(stage):
    node = stage.serve(mqtt="max_ack_pending: 2")
    for limit in (2, 3):
        pub, sub = stage.client(), stage.client().subscribe("w%d" % limit, 1)
        for number in range(limit + 1):
            pub.publish("w%d" % limit, str(number), 1)
        window = [sub.take(PUBLISH) for _ in range(limit)]
        assert sub.rest(pub, "w%d" % limit) == [], "beyond the window"
        sub.finish(window[0])
        assert sub.payloads(1) == [str(limit)]
        node.rewrite(node.text(mqtt="max_ack_pending: 3"))


def test_retained(stage):
    pub, live, root = stage.client(), stage.client().subscribe(stage.topic + "/0"), stage.topic
    for level, payload, qos, retain in (("0", "old", 1, True), ("0", "a", 0, True), ("0", "passing", 1, False), ("0/x", "gone", 1, True),
                                        ("0/x", "", 1, True), ("1", "b", 1, True), ("2", "c", 2, True)):
        pub.publish(root + "/" + level, payload, qos, retain=retain)
    assert sorted(fields(live.messages(3), "payload", "retain")) == [("a", False), ("old", False), ("passing", False)]
    pub.disconnect()
    sub = stage.client()
    for granted in (2, 2, 1, 0):  # each SUBSCRIBE brings them again
        sub.subscribe(root + "/#", granted)
        assert sorted(fields(sub.messages(3), "topic", "payload", "qos", "retain")) == \
            [("%s/%d" % (root, qos), "abc"[qos], min(qos, granted), True) for qos in range(3)]
        assert sub.rest(live, root + "/end", granted) == []


def test_wills(stage):
    """Every end but DISCONNECT publishes the will."""
    sub = stage.client().subscribe(stage.topic, 2)
    stage.client(will={"topic": stage.topic, "payload": "dropped", "qos": 1}).disconnect()
    for qos, end in enumerate((lambda one: one.close(), lambda one: one.send(packet(PINGRESP)), lambda one: one.close())):
        end(stage.client(will={"topic": stage.topic, "payload": "will %d" % qos, "qos": qos, "retain": qos == 1}))
        assert fields(sub.messages(1), "payload", "qos", "retain") == [("will %d" % qos, qos, False)]
    assert fields(stage.client().subscribe(stage.topic, 2).messages(1), "payload", "qos", "retain") == [("will 1", 1, True)]


def test_keep_alive(stage):
    sub, began = stage.client().subscribe(stage.topic), time.monotonic()
    silent = stage.client(keep_alive=1, will={"topic": stage.topic})
    assert (silent.end(), silent.held) == (None, [])
    assert time.monotonic() - began >= (1.45 if stage.ringbus else 0.95), "closed too early"  # nats-server rounds down to seconds
    assert sub.payloads(1) == ["gone"]


@pytest.mark.timed
def test_pings_keep_alive(stage):
    client = stage.client(keep_alive=1)
    for _ in range(4):
        timing.pause(0.7)
        client.ping()


# ---------------------------------------------------------------- sessions

def test_session(stage):
    """Subscriptions and messages of QoS 1 and 2 wait for their client, until a clean session discards them."""
    pub, sub = stage.client(), stage.session()
    pub.publish(stage.topic + "/0", "kept", retain=True)
    assert sub.try_subscribe([(stage.topic + "/0", 0), (stage.topic + "/2", 2), (stage.topic + "/left", 1)]) == [0, 2, 1]
    assert sub.payloads(1) == ["kept"]
    sub.unsubscribe(stage.topic + "/left")
    sub.disconnect()
    for level, qos in (("/left", 1), ("/0", 0), ("/2", 0), ("/2", 1), ("/2", 2)):
        pub.publish(stage.topic + level, level, qos)
    sub = stage.resume()
    assert fields(sub.rest(pub, stage.topic + "/2", 1), "payload", "qos") == [("/2", 1), ("/2", 2)]
    assert sub.rest(pub, stage.topic + "/0") == []
    sub.disconnect()
    pub.publish(stage.topic + "/2", "discarded", 1)
    stage.client("s").disconnect()
    sub = stage.session().subscribe(stage.topic + "/end", 1)
    pub.publish(stage.topic + "/2", "unsubscribed", 1)
    assert sub.rest(pub, stage.topic + "/end", 1) == []


def test_same_client_id(stage):
    """The newcomer gets the session, and the old connection leaves its will, which nats-server drops."""
    watcher = stage.client().subscribe(stage.topic + "/will")
    old = stage.session(will={"topic": stage.topic + "/will"}).subscribe(stage.topic, 1)
    new = stage.resume()
    old.end()
    assert new.rest(watcher, stage.topic, 1) == []
    assert fields(watcher.rest(new, stage.topic + "/will"), "payload") == [("gone",)] * stage.ringbus


def test_client_ids(stage):
    anonymous = [stage.raw(), stage.raw()]
    assert [client.connect("") for client in anonymous] == [0, 0]
    anonymous[0].ping()
    assert stage.raw().connect("", clean=False) == 2
    for name in ("x" * 300, "zürich/$1#+"):
        stage.client(name)
    names = [stage.topic + odd for odd in (".a", "*", ">", " a", "_a")]
    for present in (False, True)[:1 + stage.ringbus]:
        for name in names:
            client = stage.raw()
            assert client.connect(name, clean=False) == (0 if stage.ringbus or "_" in name else 2), name
            assert client.connack.present == present, name


def test_killed(stage):
    """All that was acknowledged is there after kill -9, and so is each half-done exchange."""
    node = stage.serve(mqtt="" if stage.ringbus else 'ack_wait: "1s"')  # nats-server sends nothing again before that
    pub, away = stage.session("pub"), stage.session("away").subscribe("queue/#", 2)
    subs = [stage.session(name).subscribe(name, qos) for name, qos in (("unacked", 1), ("unreceived", 2), ("released", 2))]
    pub.publish("queue/done", "done", 1)
    away.message()
    away.disconnect()
    for topic, qos in (("queue/1", 1), ("queue/2", 2), ("unacked", 1), ("unreceived", 2), ("released", 2)):
        pub.publish(topic, topic, qos)
    sent = [sub.take(PUBLISH) for sub in subs]
    subs[2].send(ack(PUBREC, sent[2].number))
    subs[2].take(PUBREL)
    pub.send(V4.publish("queue/half", "queue/half", 2, number=900))
    pub.take(PUBREC, 900)
    pub.publish("kept", "kept", 1, retain=True)
    node.restart()
    pub = stage.resume("pub")
    pub.send(V4.publish("queue/half", "queue/half", 2, dup=True, number=900))
    pub.release(pub.take(PUBREC, 900).number)
    assert fields(stage.resume("away").rest(pub, "queue/end", 1), "payload", "qos") == [("queue/1", 1), ("queue/2", 2), ("queue/half", 2)]
    for first in sent[:2]:
        again = stage.resume(first.topic).message()
        assert (again.payload, again.qos) == (first.payload, first.qos)
        assert not stage.ringbus or (again.number, again.dup) == (first.number, True), "%s after %s" % (again, first)
    released = stage.resume("released")
    released.send(ack(PUBCOMP, released.take(PUBREL, sent[2].number).number))
    assert released.rest(pub, "released", 2) == []
    assert fields(stage.client().subscribe("kept", 1).messages(1), "payload", "retain") == [("kept", True)]


def test_resent_on_resume(stage):
    stage.only_ringbus("nats-server waits for ack_wait")
    pub, sub = stage.client(), stage.session().subscribe(stage.topic, 2)
    for qos in (1, 2, 1):
        pub.publish(stage.topic, "x", qos)
    sent = [sub.take(PUBLISH) for _ in range(3)]
    sub.close()
    assert fields(stage.resume().messages(3), "number", "qos", "dup") == [(one.number, one.qos, True) for one in sent]


# ---------------------------------------------------------------- topics and subjects

SUBJECTS = {"a/b": "a.b", "/a": "/.a", "a/": "a./", "a//b": "a./.b", "//a": "/./.a", "/": "/./", "a.b/c": "a//b.c", "a/1.5": "a.1//5",
            "ä/€": "ä.€", "a*/b>": "a*.b>"}
# filter: the topics of TOPICS that it matches
TOPICS = "a A a/b a/b/c a/ /a b/b $own/a".split()
MATCHES = {"a": "a", "a/#": "a a/b a/b/c a/", "a/+": "a/b a/", "+": "a A", "+/+": "a/b a/ /a b/b", "+/b/#": "a/b a/b/c b/b", "/#": "/a",
           "#": "a A a/b a/b/c a/ /a b/b", "$own/#": "$own/a", "+/a": "/a"}


def test_conversion(stage):
    stage.serve()
    client, nats = stage.client(), stage.nats()
    for topic, subject in SUBJECTS.items():
        sid = nats.subscribe(subject)
        client.publish(topic, "from MQTT", 1)
        message = hear(nats, sid)
        assert (message.body, message.header("Nmqtt-Pub")) == (b"from MQTT", "1"), topic
        client.subscribe(topic, 1)
        nats.publish(subject, "from NATS", {"Any": "header"})
        assert fields(client.messages(1), "topic", "payload", "qos") == [(topic, "from NATS", 0)]


def test_wildcards(stage):
    """Live at QoS 0 and 1, and retained."""
    stage.serve()
    pub = stage.client()
    for qos, retain in ((0, False), (1, True)):
        subs = {pattern: stage.client().subscribe(pattern, qos) for pattern in MATCHES}
        for topic in TOPICS:
            pub.publish(topic, "x", qos, retain=retain)
        late = {pattern: stage.client().subscribe(pattern, qos) for pattern in MATCHES
                if retain and (stage.ringbus or pattern not in ("#", "+/+", "+/a"))}  # nats-server gives these the retained $own/a
        for pattern, sub in [*subs.items(), *late.items()]:
            assert sorted(one.topic for one in sub.messages(len(MATCHES[pattern].split()))) == sorted(MATCHES[pattern].split()), pattern
        for pattern, sub in [*subs.items(), *late.items()]:
            assert sub.subscribe("$own/%d" % id(sub), qos).rest(pub, "$own/%d" % id(sub), qos) == [], pattern
            sub.disconnect()


def test_invalid_filters(stage):
    """Control characters would be protocol lines on a route (advisory 2026-22)."""
    filters = ["a/#/b", "a\tb", "a\r\nPUB b 0", "a\x7f", *["a#", "a/+b", "a\x01"] * stage.ringbus]
    assert stage.client().try_subscribe([(one, qos) for one in filters for qos in (0, 1)]) == [REFUSED] * 2 * len(filters)


def plain_levels(t, *levels):
    """Blanks, and the wildcards of NATS, are characters like others."""
    t.only_ringbus("nats-server refuses blanks, and takes * and > for wildcards")
    pub = t.client()
    for level in levels:
        topic = "%s/%s" % (t.topic, level)
        sub = t.client().subscribe(topic, 1)
        pub.publish(t.topic + "/other", "other", 1)
        pub.publish(topic, "x", 1, retain=True)
        assert fields(sub.messages(1) + t.client().subscribe(topic).messages(1), "topic", "payload") == [(topic, "x")] * 2


def test_mappings(stage):
    stage.serve('mappings { "from.*": "to.{{wildcard(1)}}" }')
    pub, sub = stage.client(), stage.client().subscribe("+/x", 2)
    for qos in range(3):
        pub.publish("from/x", "mapped", qos)
        assert fields(sub.rest(pub, "end/x", qos), "topic", "qos") == [("to/x", qos)]


def test_imports(stage):
    """Accounts share only what they import: neither client ids nor retained messages. nats-server loses an imported message of
    QoS 1 for a subscription of QoS 1, unless a mapping of the exporter changes its subject."""
    stage.serve("""accounts {
      A { jetstream: on, users: [{ user: a, password: a }], exports: [{ stream: "news.>" }]
          imports: [{ service: { account: B, subject: "in.>" }, to: "out.>" }] }
      B { jetstream: on, users: [{ user: b, password: b }], exports: [{ service: "in.>" }], mappings { in.old: in.new }
          imports: [{ stream: { account: A, subject: "news.>" }, prefix: a }] } }""")
    a, b = stage.session(**login("a")), stage.session(**login("b"))
    a.publish("private", "x", 1, retain=True)
    b.subscribe("private").subscribe("a/news/0").subscribe("a/news/1", 1).subscribe("in/#", 1)
    for topic, qos, wanted in (("news/0", 0, "a/news/0"), ("news/0", 1, "a/news/0"), ("news/1", 0, "a/news/1"), ("out/x", 0, "in/x"),
                               ("out/old", 1, "in/new"), *[("out/x", 1, "in/x"), ("news/1", 1, "a/news/1")] * stage.ringbus):
        a.publish(topic, "x", qos)
        assert fields(b.messages(1), "topic") == [(wanted,)]
    b.disconnect()
    a.publish("out/old", "stored", 1)
    assert fields(stage.resume(**login("b")).rest(a, "out/old", 1), "payload", "qos") == [("stored", 1)]


def test_sparkplug(stage):
    """Births are kept as certificates, and a death gets the time of its delivery in field 1."""
    pub, root, began = stage.client(), "spBv1.0/" + stage.topic, int(time.time() * 1000)
    births, live = [root + "/DBIRTH/node/device", root + "/NBIRTH/node"], stage.client().subscribe("$sparkplug/certificates/" + root + "/#")
    for topic in (root + "/NDATA/node", *births):
        pub.publish(topic, "birth")
    wanted = [("$sparkplug/certificates/" + topic, "birth", True) for topic in births]
    assert sorted(fields(live.messages(2), "topic", "payload", "retain")) == wanted
    pub.publish(stage.topic, "stored behind them", 1)
    assert sorted(fields(stage.client().subscribe("$sparkplug/certificates/" + root + "/#").messages(2), "topic", "payload", "retain")) == wanted
    sub = stage.client().subscribe(root + "/NDEATH/+")
    stage.client(will={"topic": root + "/NDEATH/node", "payload": b"\x08\x01\x18\x07"}).close()
    death = Decoder(sub.message().payload.encode("latin-1"))
    assert death.take(1) == b"\x08"
    digits = death.take(6)
    assert began <= sum((digit & 127) << 7 * at for at, digit in enumerate(digits)) <= time.time() * 1000, "the time is %r" % digits
    assert death.rest == b"\x18\x07"


# ---------------------------------------------------------------- transports and logins

def test_tls(stage):
    block = tls_block(stage.certs, "server-ecdsa")
    stage.serve(mqtt=block, websocket=block)
    context = natsclient.tls(stage.certs + "/ca.pem")
    sub = stage.client(tls=context, websocket=True).subscribe("a", 1)
    stage.client(tls=context).publish("a", "x" * 100000, 1)
    assert sub.payloads(1) == ["x" * 100000]
    plain = stage.raw()
    plain.send(V4.connect("plain"))
    assert not plain.receive().startswith(b"\x20"), "CONNACK without TLS"


def test_split_packets(stage):
    """Neither segments nor WebSocket frames need to end where packets end."""
    for websocket in (False, True):
        for step in (1, 7, 1000):
            client = stage.raw(websocket=websocket)
            stream = V4.connect() + V4.subscribe([(stage.topic, 1)]) + V4.publish(stage.topic, "x" * 200, 1, number=2)
            for at in range(0, len(stream), step):
                client.send(stream[at:at + step])
            assert (client.read().kind, client.take(SUBACK).codes, client.take(PUBACK).number, client.payloads(1)) == (CONNACK, (1,), 2, ["x" * 200])
            client.disconnect()
    assert client.ws.headers["sec-websocket-protocol"] == "mqtt"


USERS = """authorization { users: [{ user: a, password: a }, { user: hashed, password: "%s" }
  { user: tcp, password: tcp, allowed_connection_types: [MQTT] }, { user: ws, password: ws, allowed_connection_types: [MQTT_WS] }
  { user: nats, password: nats, allowed_connection_types: [STANDARD, WEBSOCKET] }] }""" % HASH
NOBODY = (None, None)
# name: the server's text, that of the mqtt block, logins that are accepted, logins that are refused
LOGINS = {
    "none": ("", "", [NOBODY, ("any", "thing")], []),
    "user": ("authorization { user: a, password: a }", "", [("a", "a")], [NOBODY, ("a", None), ("a", "b"), ("b", "a")]),
    "token": ("authorization { token: secret }", "", [("any", "secret")], [NOBODY, ("secret", None), ("any", "wrong")]),
    "mqtt user": ("authorization { user: a, password: a }", "authorization { user: m, password: m }", [("m", "m")], [NOBODY, ("a", "a")]),
    "mqtt token": ("authorization { token: other }", "authorization { token: secret }", [("any", "secret")], [NOBODY, ("any", "other")]),
    "users": (USERS, "", [("a", "a"), ("hashed", "secret"), ("tcp", "tcp")], [NOBODY, ("hashed", HASH), ("ws", "ws"), ("nats", "nats")]),
    "no_auth_user": (USERS + "\nno_auth_user: a", "", [NOBODY], [("a", "wrong")]),
    "mqtt no_auth_user": (USERS + "\nno_auth_user: nats", "no_auth_user: tcp", [NOBODY], [("tcp", "wrong")]),
}


def expect_logins(t, accepted, refused, **options):
    for pair in accepted:
        t.client(login=pair, **options).publish("a", "x", 1)
    for pair in refused:
        assert t.raw(**options).connect("refused", login=pair) == NOT_AUTHORIZED, pair


def logins(t, config, mqtt, accepted, refused):
    t.serve(config, mqtt=mqtt)
    expect_logins(t, accepted, refused)
    if config == USERS:
        expect_logins(t, [("ws", "ws")], [("tcp", "tcp"), ("nats", "nats")], websocket=True)
        assert "Authorization Violation" in t.nats("tcp").said, "a user for MQTT logs in with NATS"


def test_certificates(stage):
    stage.serve('authorization { users: [{ user: "derek@example.org" }] }', mqtt=tls_block(stage.certs, "server-ecdsa", "verify_and_map: true"))
    for name, accepted, refused in (("client", [NOBODY], []), ("client-multi", [], [NOBODY, ("derek@example.org", "")])):
        expect_logins(stage, accepted, refused, tls=natsclient.tls(stage.certs + "/ca.pem", "%s/%s.pem" % (stage.certs, name)))
    assert stage.raw(tls=natsclient.tls(stage.certs + "/ca.pem")).connect("without") == None


def test_bearer_tokens(stage):
    """MQTT has no nonce to sign, so the JWT in the password must be a bearer token."""
    operator = tokens.Operator()
    account, stranger = (tokens.Account(one, limits=tokens.JETSTREAM) for one in (operator, tokens.Operator()))
    stage.serve("operator: %s\nresolver: MEMORY\nresolver_preload { %s }" % (
        operator.jwt, ", ".join("%s: %s" % (one.public, one.jwt) for one in (operator.system, account))))
    good = [account.user(bearer_token=True), account.user(bearer_token=True, allowed_connection_types=["MQTT"])]
    bad = [account.user(), stranger.user(bearer_token=True), account.user(bearer_token=True, allowed_connection_types=["STANDARD"]),
           account.user(bearer_token=True, top={"exp": tokens.now() - 100})]
    expect_logins(stage, [("any", user.jwt) for user in good], [NOBODY, *(("any", user.jwt) for user in bad)])


def test_auth_callout(stage):
    issuer = tokens.Key("A")
    node = stage.serve(callout.config(issuer.public).replace("APP {", "APP { jetstream: on,"))
    service = callout.Service(stage.enter_context(try_login(node, "auth")), issuer)
    for code in (NOT_AUTHORIZED, 0):
        client = stage.raw()
        client.send(V4.connect("device", login=("joe", "secret")), V4.publish("a", "behind CONNECT", 1, retain=True))
        request = service.take()
        assert [request["connect_opts"][key] for key in ("user", "pass")] + [request["client_info"][key] for key in ("type", "mqtt_id")] == \
            ["joe", "secret", "mqtt", "device"]
        service.answer(request, **{"error": "no"} if code else {"jwt": service.user(request)})
        assert client.take(CONNACK).code == code
    client.take(PUBACK)
    assert client.subscribe("a").payloads(1) == ["behind CONNECT"]


def test_login_timeout(stage):
    """An unfinished CONNECT does not keep its connection (advisory 2026-25)."""
    stage.serve(mqtt="authorization { user: m, password: m, timeout: 0.25 }")
    began, client = time.monotonic(), stage.raw()
    client.send(V4.connect("slow", login=("m", "m"))[:-1])
    client.end()
    assert time.monotonic() - began >= 0.24, "closed before the timeout"


# ---------------------------------------------------------------- permissions

def guarded(deny="open.secret"):
    return """authorization { users: [{ user: a, password: a }, { user: b, password: b }, { user: few, password: few, permissions: {
      publish: { allow: ["open.>"], deny: ["open.fixed"] }, subscribe: { allow: ["open", "open.>"], deny: ["%s"] } } }] }""" % deny


def test_publish_permissions(stage):
    """A denied message is acknowledged, but neither delivered, stored, retained nor left as a will."""
    stage.serve(guarded())
    sub, few = stage.client(**login("a")).subscribe("+/+", 2), stage.client(will={"topic": "open/fixed", "retain": True}, **login("few"))
    for qos in range(3):
        few.publish("closed/x", "denied", qos, retain=True)
        few.publish("open/fixed", "denied", qos, retain=True)
        assert sub.rest(few, "open/x", qos) == []
    few.send(packet(PINGRESP))
    few.end()
    for one in (sub, stage.client(**login("a")).subscribe("+/+", 2)):
        assert one.rest(one, "open/x", 1) == []


def test_subscribe_permissions(stage):
    """A deny rule holds for live, retained and stored messages (advisory 2026-26), also one that comes while the client is away."""
    node = stage.serve(guarded())
    pub, few = stage.client(**login("a")), stage.session(**login("few"))
    pub.publish("open/secret", "retained", 1, retain=True)
    assert few.try_subscribe([("closed", 0), ("closed", 1), ("open/secret", 1), ("open/#", 1)]) == [REFUSED, REFUSED, REFUSED, 1]
    for qos in (0, 1):
        pub.publish("open/secret", "live", qos)
        assert few.rest(pub, "open/x", qos) == []
    few.disconnect()
    for topic in ("open/later", "open/x"):
        pub.publish(topic, "stored", 1)
    node.rewrite(node.text(guarded("open.later")))
    assert fields(stage.resume(**login("few")).rest(pub, "open/x", 1), "topic") == [("open/x",)]


def test_reloaded_users(stage):
    """A removed user is disconnected, and a message that its publisher may no longer publish is no longer retained."""
    node = stage.serve(guarded())
    removed, few = stage.client(**login("b")), stage.client(**login("few"))
    for topic in ("open/old", "open/x"):
        few.publish(topic, "x", 1, retain=True)
    node.rewrite(node.text(guarded().replace("open.fixed", "open.old").replace("{ user: b, password: b }, ", "")))
    removed.end()
    sub = stage.client(**login("a")).subscribe("open/+", 1)
    assert fields(sub.messages(1) + sub.rest(few, "open/end", 1), "topic") == [("open/x",)]


def test_internal_subjects(stage):
    """Nothing below $MQTT. can be read, or written past the permissions (advisories 2026-07 and 2026-21)."""
    stage.serve(guarded())
    sub, free, few = stage.client(**login("a")).subscribe("closed", 1), stage.client(**login("a")), stage.client(**login("few"))
    filters = ["$MQTT/#", "$MQTT/msgs/#", "$MQTT/sess/+", "$MQTT/rmsgs/closed", "$MQTT/sub/+", "$MQTT/JSA/#", "$MQTT/deliver/pubrel/+"]
    for client in (free, few):
        assert client.try_subscribe([(one, qos) for one in filters for qos in (0, 1)]) == [REFUSED] * 2 * len(filters)
    for client in (few, free)[:1 + stage.ringbus]:
        client.publish("$MQTT/msgs/closed", "forged", 1)
        client.publish("$MQTT/rmsgs/closed", "forged", 1)
    for one in (sub, stage.client(**login("a")).subscribe("closed", 1)):
        assert one.rest(free, "closed", 1) == []


def test_foreign_session(stage):
    """As MQTT demands, the client id alone names a session. Another user gets of it only what that user may subscribe to."""
    stage.serve(guarded())
    pub, owner = stage.client(**login("a")), stage.session(**login("a")).subscribe("closed", 1).subscribe("open/+", 1)
    owner.disconnect()
    for topic in ("closed", "open/secret", "open/x"):
        pub.publish(topic, "stored", 1)
    other = stage.resume(**login("few"))
    pub.publish("closed", "live")
    assert fields(other.rest(pub, "open/end", 1) + other.rest(pub, "open/end"), "topic") == [("open/x",)]


# ---------------------------------------------------------------- options, limits and the monitor

def test_qos2_options(stage):
    stage.serve(mqtt="reject_qos2_publish: true, downgrade_qos2_subscribe: true")
    client = stage.client()
    assert client.try_subscribe([("a", 2)]) == [1]
    client.send(V4.publish("a", "x", 2))
    assert (client.end(), client.held) == (None, [])
    assert stage.raw().connect("w", will={"topic": "a", "qos": 2}) == 0x10


@pytest.mark.bounded
def test_consumer_options(stage):
    """A session that stays away for the threshold loses the messages that waited."""
    node = stage.serve(mqtt='stream_replicas: 1, consumer_replicas: 1, consumer_memory_storage: true, consumer_inactive_threshold: "1h"')
    pub = stage.client()
    stage.session().subscribe("a", 1).disconnect()
    pub.publish("a", "kept", 1)
    assert stage.resume().payloads(1) == ["kept"]
    node.rewrite(node.text(mqtt='stream_replicas: 1, consumer_memory_storage: false, consumer_inactive_threshold: "100ms"'))
    if timing.GATE:
        return
    stage.session("short").subscribe("b", 1).disconnect()
    pub.publish("b", "lost", 1)
    timing.pause(3)
    sub = stage.raw()
    assert sub.connect(stage.topic + "short", clean=False) == 0
    assert sub.subscribe("end", 1).rest(pub, "end", 1) == []


def test_reloaded_replicas(stage):
    stage.only_ringbus("it waits before it tries an account's streams again")
    node = stage.serve()
    node.rewrite(node.text(mqtt='stream_replicas: 3'))
    assert stage.raw().connect("c") != 0, "a single server makes three replicas"
    node.wait_log("replicas > 1 not supported")


def test_cause_of_refusal(stage):
    """The log names the stream that JetStream refuses, also if it hears later that other streams are not there yet."""
    stage.only_ringbus("the words of its log")
    node, api, client = stage.serve(mqtt="js_domain: far"), stage.nats(), stage.raw()
    api.subscribe("$JS.far.API.>")
    api.flush()
    client.send(V4.connect("c"))

    def answer(request, error):
        asked = api.take(lambda one: getattr(one, "subject", "") == "$JS.far.API.STREAM." + request, timing.LIMIT)
        api.publish(asked.reply, json.dumps({"error": error} if error else {}))

    missing = {"err_code": 10059, "description": "stream not found"}
    answer("INFO.$MQTT_sess", missing)
    answer("CREATE.$MQTT_sess", {"err_code": 10047, "description": "no room"})
    answer("INFO.$MQTT_out", missing)
    for name in ("msgs", "qos2in", "rmsgs"):
        answer("INFO.$MQTT_" + name, missing)
        answer("CREATE.$MQTT_" + name, None)
    assert client.take(CONNACK).code != 0
    node.wait_log("MQTT session not stored")
    assert "MQTT session not stored: stream $MQTT_sess: no room" in node.log()


def test_reloaded_timeout(stage):
    """Somebody listens for the other domain's API, and does not answer."""
    stage.only_ringbus("the words of its log")
    node, silent = stage.serve(mqtt='js_domain: far, js_api_timeout: "1h"'), stage.nats()
    silent.subscribe("$JS.far.API.>")
    silent.flush()
    node.rewrite(node.text(mqtt='js_domain: far, js_api_timeout: "100ms"'))
    assert stage.raw().connect("c") != 0, "a client gets in without streams"
    node.wait_log("no answer within js_api_timeout")


# the mqtt block, the rest of the file: each is refused
WRONG_CONFIGS = [("max_ack_pending: 65536", "jetstream {}"), ("max_ack_pending: -1", "jetstream {}"), ('ack_wait: "-1s"', "jetstream {}"),
                 ('js_api_timeout: "-1s"', "jetstream {}"), ("unknown: 1", "jetstream {}"), ("no_auth_user: nobody", "jetstream {}\n" + USERS),
                 ("authorization { user: m, password: m }", "jetstream {}\n" + USERS), ("authorization { token: m }", "jetstream {}\n" + USERS),
                 ("", ""), ("", 'cluster { name: C, listen: "127.0.0.1:-1" }')]


def test_configurations(stage):
    for mqtt, rest in [("max_ack_pending: 65535", "jetstream {}"), *WRONG_CONFIGS]:
        with open(stage.folder + "/try.conf", "w", encoding="utf-8") as file:
            file.write('mqtt { host: "127.0.0.1", port: 1883\n%s }\n%s\n' % (mqtt, rest))
        assert servers.try_config(stage.binary, file.name)[0] == int((mqtt, rest) in WRONG_CONFIGS), (mqtt, rest)


def test_refused_reload(stage):
    node, client = stage.serve(), stage.client()
    assert "Failed" in node.reload(node.config.replace(":%d" % node.mqtt_port, ":%d" % free_ports(1)[0])), "a reload moves the listener"
    client.publish("a", "x", 1)


def test_max_payload(stage):
    """The announced length is enough to end a connection, also before CONNECT (advisory 2026-25)."""
    stage.serve("max_payload: 2000")
    sub = stage.client().subscribe("a", 1)
    for client, data in ((stage.client(), V4.publish("a", "x" * 2001)), (stage.client(), V4.publish("a", "x" * 2001, 1)),
                         (stage.client(), b"\x30\xff\xff\xff\x7f"), (stage.raw(), b"\x10\xff\xff\xff\x7f"), (stage.raw(), V4.connect("x" * 2001))):
        client.send(data)
        assert (client.end(), client.held) == (None, [])
    stage.client().publish("a", "x" * 1900, 1)
    assert fields(sub.rest(sub, "a", 1), "payload") == [("x" * 1900,)]


def test_max_connections_and_subscriptions(stage):
    stage.serve("max_connections: 2, max_subscriptions: 3")
    first, second = stage.client(), stage.client()
    assert stage.raw().connect("third") != 0, "a third connection is accepted"
    second.disconnect()
    assert timing.until(lambda: stage.raw().connect("third") == 0), "a closed connection still counts"
    assert first.try_subscribe([(topic, 0) for topic in "abcd"]) == [0, 0, 0, REFUSED]


def test_monitor(stage):
    node = stage.serve("""system_account: SYS
      accounts { A { jetstream: on, users: [{ user: a, password: hunter2 }] }, SYS { users: [{ user: sys, password: sys }] } }""",
                   mqtt="max_ack_pending: 77, downgrade_qos2_subscribe: true")
    admin = stage.nats("sys")
    came, left = (admin.subscribe("$SYS.ACCOUNT.A." + word) for word in ("CONNECT", "DISCONNECT"))
    other, client, name = stage.client(login=("a", "hunter2"), websocket=True), stage.client("seen", login=("a", "hunter2")), stage.topic + "seen"
    client.subscribe("a/+").publish("a/b", "12345")
    client.message()
    page = node.page("/connz?subs=1&auth=1&mqtt_client=" + name)
    assert [(one["type"], one["mqtt_client"], one["authorized_user"], one["account"], one["subscriptions_list"], one["in_msgs"], one["out_msgs"])
            for one in page["connections"]] == [("mqtt", name, "a", "A", ["a.*"], 1, int(stage.ringbus))]  # nats-server counts no deliveries
    block = node.page("/varz")["mqtt"]
    assert [block[key] for key in ("host", "port", "ack_wait", "max_ack_pending")] == ["127.0.0.1", node.mqtt_port, 3600 * 10**9, 77]
    client.disconnect()
    events = [json.loads(admin.take(lambda one, sid=sid: getattr(one, "sid", "") == sid and name.encode() in one.body).body) for sid in (came, left)]
    assert [(one["client"]["client_type"], one["client"]["client_id"], one["client"]["acc"]) for one in events] == [("mqtt", name, "A")] * 2
    assert events[1]["reason"] == "Client Closed"
    assert timing.until(lambda: node.page("/connz?state=closed&auth=1&mqtt_client=" + name)["connections"]), "no closed connection"
    assert "hunter2" not in json.dumps([page, events, node.page("/connz?state=all&auth=1")]) + node.log(), "the password shows (advisory 2026-05)"
    other.ping()


# ---------------------------------------------------------------- malformed packets

# what is sent first, and the code of CONNACK; None: the server closes without one
WRONG_CONNECTS = {
    "another packet first": (packet(PINGREQ), None), "NATS": (b"CONNECT {}\r\nPING\r\n" + b" " * 100, None),
    "protocol name": (V4.connect(protocol="MQTX"), None), "level 6": (Encoder(6).connect(), 1), "header flags": (b"\x11" + V4.connect()[1:], None),
    "reserved flag": (V4.connect(flip=1), None), "will QoS without a will": (V4.connect(flip=8), None),
    "will retain without a will": (V4.connect(flip=0x20), None), "will QoS 3": (V4.connect(will={"topic": "a", "qos": 3}), None),
    "will with a wildcard": (V4.connect(will={"topic": "a/#"}), None), "will without a topic": (V4.connect(will={"topic": ""}), None),
    "password without a user": (V4.connect(login=(None, "p")), None), "missing user": (V4.connect(flip=0x80), None),
    "empty user": (V4.connect(login=("", None)), 4), "user not UTF-8": (V4.connect(login=(b"\xff", None)), 4),
    "client id not UTF-8": (V4.connect(b"\xff"), 2), "too short": (packet(CONNECT, text("MQTT")), None),
}
# what is sent behind a good CONNECT
WRONG_PACKETS = {
    "second CONNECT": V4.connect(), "type 0": packet(0), "type 15": packet(15), "CONNACK": packet(CONNACK, b"\0\0"),
    "length of five bytes": b"\x30\x80\x80\x80\x80\x01", "QoS 3": V4.publish("a", qos=3), "packet id 0": V4.publish("a", qos=1, number=0),
    "empty topic": V4.publish(""), "topic with +": V4.publish("a/+"), "topic with #": V4.publish("#"), "topic not UTF-8": V4.publish(b"a\xc0\x80"),
    "topic with U+0000": V4.publish("a\0"), "topic with a line end": V4.publish("a\r\nb"), "topic beyond the packet": packet(PUBLISH, u16(9) + b"a"),
    "PUBACK of id 0": ack(PUBACK, 0), "long PUBACK": packet(PUBACK, b"\0\1\0"), "PUBREL flags": packet(PUBREL, u16(1), 0),
    "SUBSCRIBE flags": b"\x80" + V4.subscribe([("a", 0)])[1:], "SUBSCRIBE of nothing": V4.subscribe([]), "SUBSCRIBE with QoS 3": V4.subscribe([("a", 3)]),
    "SUBSCRIBE of id 0": V4.subscribe([("a", 0)], 0), "SUBSCRIBE without QoS": packet(SUBSCRIBE, u16(1) + text("a")),
    "empty filter": V4.subscribe([("", 0)]), "filter not UTF-8": V4.subscribe([(b"\xff", 0)]), "UNSUBSCRIBE of nothing": V4.unsubscribe([]),
    "UNSUBSCRIBE flags": packet(UNSUBSCRIBE, u16(1) + text("a"), 0), "long PINGREQ": packet(PINGREQ, b"\0"), "DISCONNECT flags": packet(DISCONNECT, flags=1),
    "PUBCOMP flags": packet(PUBCOMP, u16(1), 2),
}


@pytest.mark.dealt_out
def test_malformed(stage):
    """Each ends its own connection, with a line in the log that has the client's address. One shard would leave some lines out."""
    node, bystander = stage.serve(), stage.client()
    for name, (data, code) in (WRONG_CONNECTS | {name: (data, None) for name, data in WRONG_PACKETS.items()}).items():
        client, seen = stage.raw() if name in WRONG_CONNECTS else stage.client(), len(node.log())
        address = "127.0.0.1:%d" % client.sock.getsockname()[1]
        client.send(data)
        assert (client.end(), len(client.held)) == (code, int(code is not None)), name
        assert timing.until(lambda: address in node.log()[seen:]), "the log has no line for: " + name
    bystander.ping()


def test_blanks_in_topics(stage):
    plain_levels(stage, "Living Room", " ")


def test_nats_wildcards_in_topics(stage):
    plain_levels(stage, "*", ">")


@each("row", LOGINS)
def test_logins(stage, row):
    logins(stage, *row)
