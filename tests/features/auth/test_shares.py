"""Every form of exports and imports: whether a server takes it, and who receives what then; compared with nats-server.

A form is the text of an export and of an import. Each is tried alone with -t. Those that are taken run in one server, each between
two accounts of its own; the same subjects are published in both, and answered in the exporting one.
"""

import itertools
import json
import re
import tempfile

import pytest

from harness import server as servers
from harness import timing, wire
from harness.compare import scenario
from harness.shares import FROM, SERVICE_NAMES, STREAM, STREAM_NAMES, TOGETHER, accounts, collect, exchange, forms, heard, received, user

pytestmark = pytest.mark.dealt_out

SHARDS = "shards: 3"


def refusal(text):
    """The first complaint, without places and names that differ by nature."""
    line = next((one for one in text.strip().split("\n") if one), "")
    line = re.sub(r"^\S*nats-server\S*: |^\S*ringbus\S*: ", "", line)
    return re.sub(r"^\S*\.conf:\d+:\d+: ", "", line)


def tried(binary, text):
    """None when the server takes the configuration, else its words."""
    with tempfile.NamedTemporaryFile("w", suffix=".conf") as file:
        file.write(text + "\n")
        file.flush()
        code, words = servers.try_config(binary, file.name)
        return None if code == 0 else refusal(words)


def wait_delivery(c):
    """Until a whole message has come."""
    c.receive_until(lambda stream: any(map(wire.is_delivery, wire.split(stream)[:-1])))


def beyond(lines, usual):
    """What came beside, or instead of, what comes without any import."""
    rest = list(usual)
    more = []
    for line in lines:
        if line in rest:
            rest.remove(line)
        else:
            more.append(line)
    return more + ["missing " + line for line in rest]


def short(document, usual):
    return {key: [beyond(*pair) for pair in zip(value, usual[key])] if key != "answered" else value for key, value in document.items()}


def matrix(s, kind, names):
    tried_forms = list(forms(kind, names))
    words = [tried(s.binary, "accounts {\n" + accounts(0, *form[1:]) + "}") for form in tried_forms]
    result = {form[0]: why for form, why in zip(tried_forms, words) if why is not None}
    taken = [("none", '{ stream: "none" }', '{ stream: { account: FROM, subject: "none" } }')]
    taken += [form for form, why in zip(tried_forms, words) if why is None]
    text = "accounts {\n" + "".join(accounts(i, *form[1:]) for i, form in enumerate(taken)) + "}\n"
    with servers.Server(s.binary, config=servers.patient(text + (SHARDS if s.ringbus else ""))) as server:
        documents = exchange(server, len(taken))
        for form, document in zip(taken[1:], documents[1:]):
            result[form[0]] = short(document, documents[0])
    return result


@scenario()
def test_streams(s):
    return matrix(s, "stream", STREAM_NAMES)


@scenario()
def test_services(s):
    return matrix(s, "service", SERVICE_NAMES)


@scenario()
def test_together(s):
    result = {}
    for name, (exports, imports, *back) in TOGETHER.items():
        export_back, import_back = back or ("", "")
        text = ("accounts {\nF0 { users: [{user: f0, password: p}], exports: [%s], imports: [%s] }\n"
                "T0 { users: [{user: t0, password: p}], imports: [%s], exports: [%s] }\n}\n" %
                (", ".join(exports), import_back, ", ".join(imports).replace("FROM", "F0"), export_back))
        why = tried(s.binary, text)
        if why is None:
            with servers.Server(s.binary, config=servers.patient(text + (SHARDS if s.ringbus else ""))) as server:
                result[name] = exchange(server, 1)[0]
        else:
            result[name] = why
    return result


TWO_NAMES = {
    "prefix": ([STREAM % "a.>"], [FROM % ("stream", "a.>", ", prefix: p"), FROM % ("stream", "a.>", ", prefix: q")]),
    "to": ([STREAM % "a.*"], [FROM % ("stream", "a.*", ', to: "b.*"'), FROM % ("stream", "a.*", ', to: "c.*"')]),
}


@scenario(differs=True)
def test_two_names(s):
    """A stream that is imported under two names comes under both, to a queue group under either. nats-server refuses the file: "stream import
    already exists"."""
    result = {}
    for name, (exports, imports) in TWO_NAMES.items():
        text = "accounts {\n" + accounts(0, ", ".join(exports), ", ".join(imports)) + "}\n"
        with servers.Server(s.binary, config=servers.patient(text + SHARDS)) as server:
            result[name] = exchange(server, 1)[0]
    heard_there = result["to"]["published there"][1]
    heard_there[:] = sorted("9 b.x or c.x f" if line in ("9 b.x f", "9 c.x f") else line for line in heard_there)
    return result


KINDS = ("single", "stream", "chunked")
ANSWERS = {"headers only": b"HPUB %s 12 12\r\nNATS/1.0\r\n\r\n\r\n", "text": b"PUB %s 1\r\n1\r\n", "empty": b"PUB %s 0\r\n\r\n"}
RESPONSES = "accounts {\nF0 { users: [{user: f0, password: p}], exports: [%s] }\nT0 { users: [{user: t0, password: p}], imports: [%s] }\n}\n" % (
    ", ".join("{ service: %s, response_type: %s }" % (kind, kind) for kind in KINDS),
    ", ".join("{ service: { account: F0, subject: %s } }" % kind for kind in KINDS))


@scenario(RESPONSES, own=SHARDS)
def test_responses(s):
    """How many answers come back: of each kind of export, each answer several times, and what ends them."""
    result = {}
    responder, requestor = user(s, "f0"), user(s, "t0")
    responder.send(b"SUB * 1\r\n")
    responder.ping()
    requestor.send(b"SUB back.> 1\r\n")
    requestor.ping()
    for kind, (name, answer) in itertools.product(KINDS, ANSWERS.items()):
        requestor.send(b"PUB %s back.%s 1\r\n?\r\n" % (kind.encode(), kind.encode()))
        wait_delivery(responder)
        reply = received(responder)[0][2].encode()
        responder.send(answer % reply * 2 + ANSWERS["text"] % reply)
        wait_delivery(requestor)
        result["%s: %s" % (kind, name)] = heard(collect([requestor, responder])[0])
    return result


@scenario("accounts {\n" + accounts(0, '{ stream: ">" }, { service: "help" }', FROM % ("stream", ">", ", prefix: seen") + "," + FROM % ("service", "help", "")) + "}",
          own=SHARDS)
def test_nobody_answers(s):
    """Those who only import what is published there do not count as responders, wherever they are connected."""
    watchers = [user(s, "t0") for _ in range(6)]
    for c in watchers:
        c.send(b"SUB seen.> 1\r\n")
        c.ping()
    requestor = user(s, "t0")
    requestor.send(b"SUB back 1\r\nPUB help back 1\r\n?\r\n")
    return [heard(messages) for messages in collect([requestor] + watchers)]


@scenario("accounts {\n" + accounts(0, '{ stream: ">" }, { service: "help" }', FROM % ("stream", ">", ", prefix: seen") + "," + FROM % ("service", "help", "")) + "}",
          own="shards: 6")
def test_responder_among_importers(s):
    """A request finds the one responder of a queue group that importers of a stream are in, too."""
    importers = [user(s, "t0") for _ in range(12)]
    for c in importers:
        c.send(b"SUB seen.> q 1\r\n")
        c.ping()
    responder, requestor = user(s, "f0"), user(s, "t0")
    responder.send(b"SUB help q 1\r\n")
    responder.ping()
    requestor.send(b"SUB back 1\r\n" + b"PUB help back 1\r\n?\r\n" * 500)
    requestor.ping()
    wait_delivery(responder)
    return [len(messages) for messages in collect([responder, requestor] + importers)]


STORED = """jetstream { store_dir: "STORE" }
system_account: SYS
accounts {
  SYS { users: [{user: sys, password: p}], exports: [{ stream: "$SYS.ACCOUNT.*.CONNECT" }, { stream: "$SYS.ACCOUNT.*.DISCONNECT" }] }
  F0 { users: [{user: f0, password: p}], exports: [{ stream: "temp.>" }, { stream: "ev.*" }, { service: "ask" }, { stream: "ask" }] }
  T0 {
    jetstream: enabled
    users: [{user: t0, password: p}]
    imports: [{ stream: { account: F0, subject: "temp.>" }, prefix: far }, { stream: { account: F0, subject: "ev.*" }, to: "e.*.v" },
              { stream: { account: SYS, subject: "$SYS.ACCOUNT.*.CONNECT" } }, { stream: { account: F0, subject: "ask" }, to: "asked" },
              { service: { account: F0, subject: "ask" } }]
  }
}
"""


@scenario(STORED, own=SHARDS)
def test_stored(s):
    """A stream stores what its account imports once, as it is named there, whoever published it and wherever."""
    owner, publishers = user(s, "t0"), [user(s, "f0") for _ in range(6)]
    owner.send(b"SUB back.> 1\r\n")

    def api(request, text=""):
        owner.send(b"PUB $JS.API.%s back.api %d\r\n%s\r\n" % (request.encode(), len(text), text.encode()))
        wait_delivery(owner)
        return json.loads(received(owner)[0][3])

    for name, subjects in (("ALL", '"far.temp.>", "e.*.v", "asked"'), ("SYS", '"$SYS.ACCOUNT.*.CONNECT"')):
        api("STREAM.CREATE." + name, '{"name": "%s", "subjects": [%s], "storage": "memory"}' % (name, subjects))
    for number, c in enumerate(publishers):
        c.send(b"SUB own 1\r\n")
        c.ping()
        c.send(b"PUB temp.oven own 1\r\n%d\r\nPUB ev.%d 1\r\nx\r\nPUB ask 1\r\na\r\nPUB far.temp.x 1\r\nn\r\n" % (number, number))
        c.ping()
    owner.send(b"PUB far.temp.here back.ack 1\r\nh\r\nPUB ask 1\r\ns\r\n")
    wait_delivery(owner)
    acks = heard(collect([owner] + publishers)[0])
    last = user(s, "f0")
    state = api("STREAM.INFO.ALL", '{"subjects_filter": ">"}')["state"]
    events = timing.until(lambda: api("STREAM.INFO.SYS")["state"]["messages"])
    last.sock.close()
    return {"subjects": state["subjects"], "messages": state["messages"], "acks": len(acks), "system events": events}
