"""publisher_header: on each way in, and with each false form, a message has the true name of its publisher or none."""

import json
import re

import pytest

from harness import leaves, wsclient
from harness.checks import until
from harness.configs import cluster_block
from harness.mqtt_servers import Stage
from harness.natsclient import sync
from harness.operators import OperatorSite
from harness.sites import Site

ACCOUNTS = """accounts {
  A { publisher_header: %s, jetstream: enabled
      users: [{ user: a, password: a }, { user: link, password: link }, { user: trusted, password: trusted, pass_publishers: true }]
      exports: [{ stream: "out.>" }, { service: "ask.a" }]
      imports: [{ stream: { account: B, subject: "in.stream" } }, { service: { account: B, subject: "ask.b" } }] }
  B { users: [{ user: b, password: b }], exports: [{ stream: "in.stream" }, { service: "ask.b" }]
      imports: [{ stream: { account: A, subject: "out.>" } }, { service: { account: A, subject: "ask.a" }, to: "in.service" }] }
}
"""
CLAIM = b'Ringbus-Publisher: {"acc":"A","user":"forged"}'
SOUND = {"none": None, "plain": CLAIM, "twice": CLAIM + b"\r\n" + CLAIM, "lower case": CLAIM.lower(), "upper case": CLAIM.upper(),
         "blank behind": CLAIM.replace(b":", b" :", 1), "blank before": b" " + CLAIM, "tab": b"\t" + CLAIM, "wide blank": "\u00a0".encode() + CLAIM,
         "bare line feed": b"X: y\n" + CLAIM, "bare return": b"X: y\r" + CLAIM}
FORMS = {name: line and b"NATS/1.0\r\nKept: 1\r\n%s\r\n\r\n" % line for name, line in SOUND.items()} | {
    "status line": b"NATS/1.0%s\r\nKept: 1\r\n\r\n" % CLAIM}
BROKEN = {"no end": b"NATS/1.0\r\n" + CLAIM, "half an end": b"NATS/1.0\r\n%s\r\n" % CLAIM, "no beginning": CLAIM + b"\r\n",
          "early end": b"NATS/1.0\r\n\r\n%s\r\n\r\n" % CLAIM}


def name_of(text):
    """The user, in a message's headers and body."""
    assert "forged" not in text.lower(), text
    found = re.findall(r"(?i)ringbus-publisher\W*?: (.*)\r\n", text)
    assert len(found) <= 1 and text.lower().count("ringbus-publisher") == len(found), text
    return found and json.loads(found[0]) == {"acc": "A", "user": json.loads(found[0])["user"]} and json.loads(found[0])["user"] or None


def expect_names(receiver, send, user, takes_broken=False):
    """`send(body, headers)` publishes to the receiver's subscription "1". A block that cannot take a name is refused, or has none."""
    for form, headers in (BROKEN | FORMS).items():
        send("<%s>" % form, headers)
    assert receiver.wait(lambda _: any("<status line>" in body for body in receiver.bodies("1")))
    got = {re.search("<(.*)>$", body)[1]: body for _, _, body in receiver.got.pop("1")}
    assert {form: name_of(body) for form, body in got.items()} == dict.fromkeys(BROKEN if takes_broken else ()) | dict.fromkeys(FORMS, user)
    assert all("Kept: 1\r\n" in got[form] for form in FORMS if form != "none")


def listening(site, node, subject, user="a"):
    client = site.client(node, user)
    client.sub("1", subject)
    client.flush()
    return client


@pytest.fixture
def stage(binary):
    with Stage(binary, None, 5) as site:
        site.serve("max_payload: 2000\n" + ACCOUNTS % "true")
        yield site


def nats_client(stage, user="a", subject=None):
    return listening(super(Stage, stage), stage.broker, subject or "none", user)


def test_clients_and_importers(stage):
    here, importer, sender = nats_client(stage, "a", "out.x"), nats_client(stage, "b", "out.x"), nats_client(stage, "link")
    expect_names(here, lambda body, headers: sender.pub("out.x", body, headers=headers), "link")
    expect_names(importer, lambda *_: None, "link")
    assert sender.errors() == ["-ERR 'Malformed Headers'"] * len(BROKEN)
    with wsclient.connect(stage.broker.ws_port) as socket:
        socket.send(b'CONNECT {"user":"trusted","pass":"trusted","headers":true}\r\n')
        sender.send = socket.send
        expect_names(here, lambda body, headers: sender.pub("out.x", body, headers=headers), "trusted")


@pytest.mark.parametrize("sent, heard", [("in.stream", "in.stream"), ("in.service", "ask.a")])
def test_from_an_account_without_the_option(stage, sent, heard):
    sender = nats_client(stage, "b")
    expect_names(nats_client(stage, "a", heard), lambda body, headers: sender.pub(sent, body, headers=headers), None, True)


@pytest.mark.parametrize("asker, responder, subject, heard, user", [("a", "b", "ask.b", "ask.b", None), ("b", "a", "in.service", "ask.a", "a")])
def test_answers(stage, asker, responder, subject, heard, user):
    asker, responder = nats_client(stage, asker, "inbox"), nats_client(stage, responder, heard)

    def answer(body, headers):
        asker.pub(subject, reply="inbox")
        assert responder.wait(lambda _: responder.got.get("1"))
        responder.pub(responder.got.pop("1")[0][1], body, headers=headers)
    expect_names(asker, answer, user, user is None)


def test_streams_and_mirrors(stage):
    js = stage.nats("link")
    js.stream("S", subjects=["s", "in.stream"])
    js.stream("M", subjects=None, mirror={"name": "S"})
    js.store("s", "1", FORMS["plain"])
    nats_client(stage, "b").pub("in.stream", "2", headers=FORMS["plain"])
    until("the mirror", lambda: js.state("M")["messages"] == 2)
    assert [name_of(js.message(stream, seq)["hdrs"]) for stream in "SM" for seq in (1, 2)] == ["link", None] * 2


def test_mqtt(stage):
    false = [("Ringbus-Publisher", "forged"), ("ringbus-publisher ", "forged"), ("Ringbus-Publisher", " forged")]
    hearer = stage.client(login=("a", "a")).subscribe("t", 2)
    sender = stage.client(login=("link", "link"), will={"topic": "t", "qos": 1, "user": false})
    for qos in range(3):
        sender.publish("t", "x", qos, user=false, retain=True)
    nats_client(stage, "link").pub("t", headers={"Nmqtt-Property": "Ringbus%2DPublisher=forged"})
    got = hearer.messages(4) + stage.client(login=("a", "a")).subscribe("t").messages(1)
    sender.close()
    assert [one.properties["user"] for one in [*got, hearer.message()]] == [[("Ringbus-Publisher", '{"acc":"A","user":"link"}')]] * 6
    hearer.send(hearer.encode.publish("t", "x" * 1970))
    assert hearer.end() == 0x95


def test_a_message_that_would_outgrow_max_payload(stage):
    hearer, sender = nats_client(stage, "a", "t"), nats_client(stage)
    room = 2000 - len('NATS/1.0\r\nRingbus-Publisher: {"acc":"A","user":"a"}\r\n\r\n')
    for size in (room + 1, room):
        sender.pub("t", "x" * size)
    assert sender.errors() == ["-ERR 'Maximum Payload Violation'"]
    assert hearer.wait(lambda _: hearer.bodies("1")) and [len(body) for body in hearer.bodies("1")] == [2000]


def routes(at, ports, _):
    return cluster_block(ports[at], ports[:1])


def gateways(at, ports, _):
    return 'gateway { name: G%d, listen: "127.0.0.1:%d", gateways: [{ name: G%d, url: "nats://127.0.0.1:%d" }] }' % (at, ports[at], 1 - at, ports[1 - at])


def from_leaf(at, ports, login):
    return leaves.block(remotes=[leaves.remote(leaves.url(ports[0], "%s:%s" % (login, login)))]) if at else leaves.block(ports[0])


def from_hub(at, ports, login):
    return from_leaf(1 - at, ports, login)


@pytest.mark.parametrize("links, login, far, user", [
    *((links, "link", far, user) for links in (routes, gateways, from_hub) for far, user in (("true", "a"), ("false", None))),
    *((from_leaf, "link", far, "link") for far in ("true", "false")),
    *(pytest.param(links, "link", "nats", "link" if links is from_leaf else None, marks=pytest.mark.part("migration"))
      for links in (routes, gateways, from_hub, from_leaf)),
    (from_leaf, "trusted", "true", "a"), (from_leaf, "trusted", "false", "trusted")])
def test_links(request, binary, links, login, far, user):
    """`far`: the option of the publisher's server, or that it is a nats-server."""
    plain = "accounts { A { users: [{ user: a, password: a }, { user: link, password: link }] } }\n"
    other = request.getfixturevalue("nats") if far == "nats" else binary
    with Site(2) as site:
        here = site.node(binary, "here", links(0, site.ports, login), ACCOUNTS.replace(", jetstream: enabled", "") % "true")
        there = site.node(other, "there", links(1, site.ports, login), plain.replace("A {", "A { publisher_header: true,") if far == "true" else plain)
        hearer, sender = listening(site, here, "t"), site.client(there)
        sync([hearer, sender])
        expect_names(hearer, lambda body, headers: sender.pub("t", body, headers=headers), user, far != "true")


def test_a_leaf_nodes_largest_message_goes_on_without_a_name(binary):
    with Site() as site:
        hub = site.node(binary, "hub", "max_payload: 2000\n" + from_leaf(0, site.ports, "link"), ACCOUNTS.replace(", jetstream: enabled", "") % "true")
        hearer, sender = listening(site, hub, "t"), site.client(site.node(binary, "leaf", from_leaf(1, site.ports, "link")))
        sync([hearer, sender])
        sender.pub("t", "x" * 2000)
        assert hearer.wait(lambda _: hearer.bodies("1") == ["x" * 2000])


def test_a_reload_turns_it_on(stage):
    client = nats_client(stage, "a", "t")
    for option, wanted in (("false", 0), ("true", 1)):
        stage.broker.rewrite(stage.broker.text("max_payload: 2000\n" + ACCOUNTS % option))
        client.pub("t")
        client.flush()
        assert client.got.pop("1")[0][2].count("Ringbus-Publisher") == wanted


def test_tags_of_a_jwt(binary):
    with OperatorSite() as site:
        account = site.account(tags=["ringbus.publisher_header:true"])
        user = account.user(bearer_token=True)
        client = site.client(site.serve(binary, account), user)
        client.sub("1", "t")
        client.pub("t", headers=FORMS["plain"])
        client.flush()
        assert client.bodies("1") == ['NATS/1.0\r\nKept: 1\r\nRingbus-Publisher: {"acc":"%s","user":"%s"}\r\n\r\n' % (account.public, user.public)]
        site.refuses(site.nodes[0], account.user(tags=["ringbus.pass_publishers:perhaps"]), "is neither true nor false")
