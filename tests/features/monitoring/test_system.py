"""The system account, compared with the real nats-server: every event and every request service.

What comes back is compared with nats-server's answers in expected/system.json: headers, keys, their order, the types of
values, and the texts that do not vary by nature. With $NATS_SERVER the steps run against it, too. The checks with the `nats`
tool, which has time limits of its own, are timed.
"""

import contextlib
import gzip
import os
import subprocess
import tempfile

import pytest

from harness import server as servers
from harness import timing
from harness.checks import expect_recorded
from harness.clusters import find_tool
from harness.marks import on_both
from harness.server import Server
from harness.system import answer_to, before_marker, document, probe

pytestmark = pytest.mark.dealt_out

CONFIG = """
server_name: one
server_tags: ["az:1", "east"]
server_metadata: { rack: "7" }
accounts {
  $SYS { users: [{user: admin, password: pw}] }
  A { users: [
      {user: a, password: a}
      {user: p, password: p, permissions: {
        publish: {allow: ["foo", "$SYS.REQ.>"], deny: ["bar"]}
        subscribe: {allow: [">"], deny: ["baz q"]}
        allow_responses: {max: 3, ttl: "5s"} }}
    ] }
  B { users: [{user: b, password: b}] }
}
"""


# --- scenarios: each yields (label, comparable) ---------------------------------------------------

def server_id_of(conn):
    return conn.info["server_id"]


def events(server):
    """Connect, disconnect, refused login, accounts' connections."""
    with probe(server, "admin", "pw") as system:
        sid = server_id_of(system)
        system.subscribe("$SYS.ACCOUNT.>", "$SYS.SERVER.ACCOUNT.>", "$SYS.SERVER.*.CLIENT.AUTH.ERR")
        messages = []

        def gather(*ends):
            while not all(any(message.subject.endswith(end) for message in messages) for end in ends):
                messages.append(system.message())

        with probe(server, "a", "a") as client:
            gather(".A.CONNECT")
            client.drain(b"PUB x 3\r\nabc\r\n")
        with contextlib.suppress(ConnectionError):
            probe(server, "a", "wrong")
        gather(".A.DISCONNECT", ".$G.DISCONNECT", ".AUTH.ERR")
        found = [(subject.replace(sid, "ID"), document(payload, sid)) for subject, _, _, payload in messages + before_marker(system)
                 if ".$SYS." not in subject]  # our own: nats-server tells of it before or after we listen
        # Events of different connections may cross.
        for subject in sorted({subject for subject, _ in found}):
            yield subject, [doc for name, doc in found if name == subject]
        mine = [subject for subject, _ in found if ".A." in subject]
        yield "order", mine


def statsz(server):
    with probe(server, "admin", "pw") as system:
        sid = server_id_of(system)
        system.subscribe("$SYS.SERVER.*.STATSZ")
        yield "heartbeat", [system.message().subject.replace(sid, "ID")]
        system.send(b"PUB $SYS.REQ.SERVER.PING 0\r\n\r\n")  # no reply: broadcast now
        message = system.message()
        yield "broadcast", document(message.body, sid)


def requests(server):
    names = ("IDZ STATSZ VARZ SUBSZ CONNZ ROUTEZ GATEWAYZ LEAFZ ACCOUNTZ JSZ HEALTHZ PROFILEZ EXPVARZ "
             "RAFTZ").split()
    with probe(server, "admin", "pw") as system, probe(server, "a", "a") as client:
        client.subscribe("orders")
        sid = server_id_of(system)
        for name in names:
            for target in ("PING", sid):
                head, payload = answer_to(system, "$SYS.REQ.SERVER.%s.%s" % (target, name))
                found = document(payload, sid)
                if name == "EXPVARZ":
                    found = sorted(found[1][1])
                yield "%s.%s" % (target.replace(sid, "ID"), name), (head, found)
        head, payload = answer_to(system, "$SYS.REQ.SERVER.PING")
        yield "PING", (head, document(payload, sid))
        for account in ("A", "nope", "PING"):
            for name in "SUBSZ CONNZ LEAFZ JSZ INFO STATZ CONNS".split():
                silent = (account, name) in (("nope", "STATZ"), ("nope", "CONNS"), ("PING", "CONNS"))
                answer = answer_to(system, "$SYS.REQ.ACCOUNT.%s.%s" % (account, name), silent=silent)
                found = answer and document(answer[1], sid)
                yield "ACCOUNT.%s.%s" % (account, name), found


FOR_OTHERS = ('{"server_name":"on","exact_match":true}', '{"tags":["east","west"]}', '{"cluster":"c"}', '{"domain":"d"}')


def options(server):
    bodies = [("STATSZ", body) for body in (
        "null", "{", "x", "[]", "1", '"a"', " ", "tru", '{"a":}', '{"a" 1}', '{"a":1,}', '{"a":"\\x"}',
        '{"server_name":1}', '{"tags":"a"}', '{"tags":[1]}', '{"exact_match":1}', '{"server_name":"one"} x',
        '{"server_name":"on"}', '{"SERVER_NAME":"one"}', '{"tags":["EAST"]}', '{"host":"127"}', *FOR_OTHERS)]
    bodies += [("CONNZ", body) for body in (
        "{", "[]", '{"server_name":1}', '{"limit":"a"}', '{"cid":-1}', '{"sort":"zz"}', '{"sort":1}',
        '{"limit":1}', '{"acc":"A"}', '{"user":"admin","auth":true}', '{"state":1}')]
    bodies += [("SUBSZ", '{"subscriptions":1}'), ("ACCOUNTZ", '{"account":"nope"}'),
               ("ACCOUNTZ", '{"account":"A"}'), ("PROFILEZ", '{"name":"zzz"}')]
    with probe(server, "admin", "pw") as system:
        sid = server_id_of(system)
        for name, body in bodies:
            answer = answer_to(system, "$SYS.REQ.SERVER.PING." + name, body, silent=body in FOR_OTHERS)
            yield "%s %s" % (name, body), answer and (answer[0], document(answer[1], sid))


def commands(server):
    with probe(server, "admin", "pw") as system:
        sid = server_id_of(system)
        for name in ("KICK", "LDM"):
            for body in ("", "{", '{"cid":999}', '{"cid":"a"}', '{"cid":999,"server_name":"zz"}'):
                answer = answer_to(system, "$SYS.REQ.SERVER.%s.%s" % (sid, name), body, silent=body != '{"cid":999}')
                yield "%s %s" % (name, body), answer and document(answer[1], sid)
        with probe(server, "a", "a") as client:
            body = '{"cid":%d}' % client.info["client_id"]
            client.drain()
            answer = answer_to(system, "$SYS.REQ.SERVER.%s.LDM" % sid, body)
            yield "LDM", document(answer[1], sid)
            client.send(b"PING\r\n")  # nats-server sends the INFO along with something else
            while True:
                line = client.line()
                if line.startswith(b"INFO ") and b'"ldm":true' in line:
                    break
            answer = answer_to(system, "$SYS.REQ.SERVER.%s.KICK" % sid, body)
            yield "KICK", document(answer[1], sid)
            try:
                while True:
                    client.line()
            except ConnectionError:
                pass


def imported(server):
    with probe(server, "a", "a") as a, probe(server, "p", "p") as p, \
            probe(server, "b", "b"), probe(server, "admin", "pw") as system:
        sid = server_id_of(a)
        for who, conn in (("a", a), ("p", p), ("admin", system)):
            answer = answer_to(conn, "$SYS.REQ.USER.INFO")
            yield "USER.INFO of " + who, document(answer[1], sid)
        for subject in ("$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ",
                        "$SYS.REQ.ACCOUNT.PING.STATZ"):
            for body in ("", '{"acc":"B","accounts":["B"]}', "{", '{"server_name":"zz"}'):
                answer = answer_to(a, subject, body, silent="zz" in body)
                yield "%s %s" % (subject, body), answer and document(answer[1], sid)
        for subject in ("$SYS.REQ.SERVER.PING", "$SYS.REQ.ACCOUNT.A.CONNZ", "$SYS.REQ.SERVER.PING.VARZ",
                        "$SYS.REQ.USER.A.INFO", "$SYS.DEBUG.SUBSCRIBERS", "$SYS.REQ.SERVER.%s.KICK" % sid):
            yield subject.replace(sid, "ID"), answer_to(a, subject)[0].replace(sid.encode(), b"ID")


def counted(server):
    with probe(server, "a", "a") as a, probe(server, "p", "p") as p, \
            probe(server, "admin", "pw") as system:
        for conn in (a, p):
            conn.subscribe("orders.eu")
            conn.drain(b"SUB orders.* workers 2\r\n")
        for body in ('{"acc":"A","subject":"orders.eu"}', '{"acc":"A","subject":"orders.>"}',
                     '{"acc":"A","subject":"orders.us"}',
                     '{"acc":"A","subject":"orders.eu","queue":"d29ya2Vycw=="}', '{"acc":"nope","subject":"a"}',
                     "", "{"):
            yield "NSUBS " + body, answer_to(system, "$SYS.REQ.ACCOUNT.NSUBS", body, silent='"A"' not in body)
        for body in ("", "orders.eu", "_INBOX.none", "a b"):
            yield "SUBSCRIBERS " + body, answer_to(system, "$SYS.DEBUG.SUBSCRIBERS", body)


def encodings(server):
    with probe(server, "admin", "pw") as system:
        sid = server_id_of(system)
        for name in ("IDZ", "STATSZ", "LEAFZ"):
            for encoding in ("gzip", "br", "x, GZIP"):
                head, payload = answer_to(system, "$SYS.REQ.SERVER.PING." + name, headers={"Accept-Encoding": encoding})
                if b"gzip" in head:
                    payload = gzip.decompress(payload)
                yield "%s %s" % (name, encoding), (head, document(payload, sid))


# What nats-server 2.15.2 told its own clients at its end. 2.15.3 has closed them by then, and tells other servers alone.
SHUTDOWN = ("$SYS.SERVER.ID.SHUTDOWN",
            [("name", "one"), ("host", "127.0.0.1"), ("id", "text"), ("ver", "text"), ("tags", ["list", ["'az:1'", "'east'"]]),
             ("metadata", [("rack", "7")]), ("feature_flags", "..."), ("jetstream", False), ("flags", "number"), ("seq", "number"),
             ("time", "text")])


def shutdown(server):
    system = probe(server, "admin", "pw")
    sid = server_id_of(system)
    system.subscribe("$SYS.SERVER.>")
    server.stop()
    try:
        message = next(message for message in iter(system.message, None) if "SHUTDOWN" in message.subject)
        yield "SHUTDOWN", (message.subject.replace(sid, "ID"), document(message.body, sid))
    except ConnectionError:
        if server.ringbus:
            raise
        yield "SHUTDOWN", SHUTDOWN
    system.sock.close()


def start(binary):
    return Server(binary, config=servers.patient(CONFIG), shards=3)


def scenario(name, steps, binary):
    with start(binary) as server:
        expect_recorded("system", name, dict(steps(server)))


# --- the nats tool -------------------------------------------------------------------------------

COMMANDS = [
    ("server list", "one"), ("server ping", "one"), ("server info", "one"),
    ("server report connections", "Connections"), ("server report accounts", "Account"),
    ("server report cpu", "one"), ("server report mem", "one"), ("server report health", "ok (200)"),
    ("server report routes", "Cluster Report"), ("server report gateways", "one"),
    ("server report leafnodes", "Leafnode Report"),
    ("server request variables", "server_id"), ("server request connections", "num_connections"),
    ("server request subscriptions", "num_subscriptions"), ("server request accounts", "accounts"),
    ("server request jetstream-health", "status"), ("server request jetstream", "disabled"),
    ("server request leafnodes", "leafnodes"), ("server request routes", "num_routes"),
    ("server request gateways", "outbound_gateways"), ("server request ipqueue", "server"),
    ("server request raft", "server"),
    ("server account info A", "Account information"), ("account info", "$SYS"),
    ("account report connections", "Connections"), ("account report statistics", "Statistics"),
    ("server check connection", "OK"), ("server check server --name one", "OK"), ("rtt", "127.0.0.1"),
]


@pytest.mark.timed
def test_cli(binary):
    tool = find_tool()
    with start(binary) as server, probe(server, "a", "a"):
        base = [tool, "-s", "nats://admin:pw@127.0.0.1:%d" % server.port]
        for line, wanted in COMMANDS:
            done = subprocess.run(base + line.split(), capture_output=True, timeout=timing.LIMIT, check=False,
                                  stdin=subprocess.DEVNULL, env=dict(os.environ, HOME="/nonexistent"))
            text = (done.stdout + done.stderr).decode("utf-8", "replace")
            assert done.returncode == 0, "nats %s ended with %d: %s" % (line, done.returncode, text[-400:])
            assert wanted in text, "nats %s: %r is not in %s" % (line, wanted, text[:600])


@pytest.mark.timed
def test_cli_events(binary):
    tool = find_tool()
    with start(binary) as server, tempfile.NamedTemporaryFile() as output:
        watch = subprocess.Popen([tool, "-s", "nats://admin:pw@127.0.0.1:%d" % server.port, "events", "--all"],
                                 stdout=output, stderr=output, stdin=subprocess.DEVNULL, env=dict(os.environ, HOME="/nonexistent"))

        def shown():
            with probe(server, "a", "a"):
                return all(wanted in servers.text_of(output.name) for wanted in ("Client Connection", "Client Disconnect"))
        try:
            assert timing.until(shown), "nats events does not show a client come and go: " + servers.text_of(output.name)[:800]
        finally:
            watch.kill()
            watch.wait()


SCENARIOS = {"events": events, "statsz": statsz, "requests": requests, "options": options, "commands": commands, "imported": imported, "counted": counted, "encodings": encodings, "shutdown": shutdown}


@on_both
@pytest.mark.parametrize("name", SCENARIOS)
def test_as_recorded(name, binary):
    scenario(name, SCENARIOS[name], binary)
