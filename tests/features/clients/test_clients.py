"""Real clients and what they log in with: password, token, nkey, certificate, WebSocket; a request over an import.

The program of a library is started once per case, with a JSON document of what to log in with as its last argument. It sends "ping" to
the subject "ask" and prints the reply, or "refused: WHY", or "skip: WHY".
"""

import contextlib
import json
import os
import subprocess
import threading

import pytest

from harness import compare, natsclient, timing, wire
from harness import server as servers
from harness.marks import each

pytestmark = pytest.mark.part("clients")

SEED = "SUAHDHSTJZLCESZZGTUHC5FTMLRPNRS7X5SUMFAYCP2JRZEBXYYWVB53SM"  # made for these tests; it opens nothing else
CERTS = "cert_file: \"CERTS/server-rsa.pem\", key_file: \"CERTS/server-rsa-key.pem\""
SHARED = """accounts {
  A { users: [{ user: service, password: s }], exports: [{ service: "svc.*" }] }
  B { users: [USERS], imports: [{ service: { account: A, subject: "svc.ask" }, to: "ask" }] }
}
"""


def configs(certs, key):
    """Name -> configuration of a server."""
    users = '{ user: ann, password: "p w" }, { nkey: %s }' % key
    websocket = 'websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true }\n'
    secure = "tls { %s }\n" % CERTS
    mapped = 'tls { %s, ca_file: "CERTS/ca.pem", verify_and_map: true }\n' % CERTS
    return {
        "users": SHARED.replace("USERS", users) + websocket,
        "secure": (SHARED.replace("USERS", users) + secure).replace("CERTS", certs),
        "token": "authorization { token: \"t0ken\" }\n",
        "mapped": (SHARED.replace("USERS", '{ user: "derek@example.org" }').replace(
            "user: service, password: s", 'user: "CN=inter", password: s') + mapped).replace("CERTS", certs),
    }


CASES = (  # name, server, what to log in with, what must come
    ("user and password", "users", {"user": "ann", "pass": "p w"}, "pong"),
    ("wrong password", "users", {"user": "ann", "pass": "x"}, "refused"),
    ("nkey", "users", {"nkey": True}, "pong"),
    ("user over TLS", "secure", {"user": "ann", "pass": "p w", "ca": "ca.pem"}, "pong"),
    ("an authority that made nothing here", "secure", {"user": "ann", "pass": "p w", "ca": "other-ca.pem"}, "refused"),
    ("nkey over TLS", "secure", {"nkey": True, "ca": "ca.pem"}, "pong"),
    ("WebSocket", "users", {"user": "ann", "pass": "p w", "ws": True}, "pong"),
    ("WebSocket, wrong password", "users", {"user": "ann", "pass": "x", "ws": True}, "refused"),
    ("token", "token", {"token": "t0ken"}, "pong"),
    ("wrong token", "token", {"token": "x"}, "refused"),
    ("client certificate", "mapped", {"ca": "ca.pem", "cert": "client.pem"}, "pong"),
    ("no client certificate", "mapped", {"ca": "ca.pem"}, "refused"),
)


class Responder(threading.Thread):
    """Answers "ping" with "pong" on svc.ask and ask."""

    def __init__(self, client, **login):
        super().__init__(daemon=True)
        self.client, self.ended = client, False
        self.said = client.connect(headers=True, **login)
        client.send(b"SUB svc.ask 1\r\nSUB ask 2\r\n")
        client.ping()

    def run(self):
        while not self.ended:
            if not self.client.receive(0.2):
                continue
            messages = wire.split(self.client.stream)
            self.client.stream = messages.pop()
            for message in messages:
                if message == b"PING\r\n":
                    self.client.send(b"PONG\r\n")
                elif wire.is_delivery(message):
                    self.client.send(b"PUB %s 4\r\npong\r\n" % wire.last_reply(message))


def run_case(program, document):
    try:
        done = subprocess.run(program + [json.dumps(document)], capture_output=True, timeout=timing.LIMIT, check=False)
    except subprocess.TimeoutExpired:
        return "took too long"
    lines = (done.stdout or done.stderr).decode("utf-8", "replace").strip().split("\n")
    return lines[-1] if done.returncode == 0 else "ended with %d: %s" % (done.returncode, " | ".join(lines[-3:]))


@pytest.fixture(scope="module")
def key(options, certs):
    with open(os.path.join(certs, "user.nk"), "w", encoding="ascii") as file:
        file.write(SEED + "\n")
    return compare.nkey("public", SEED)[0]


@pytest.fixture(scope="module")
def running(options, certs, key):
    """A server for each configuration, with a client that answers requests."""
    with contextlib.ExitStack() as stack:
        started = {which: stack.enter_context(servers.Server(options.server, config=text)) for which, text in configs(certs, key).items()}
        for which, server in started.items():
            tls = None
            if which in ("secure", "mapped"):
                tls = natsclient.tls(ca=os.path.join(certs, "ca.pem"), cert=os.path.join(certs, "client-inter-chain.pem"),
                                     key=os.path.join(certs, "client-inter-key.pem"))
            user = {"user": "service", "pass": "s"}
            login = {"users": user, "secure": user, "token": {"auth_token": "t0ken"}, "mapped": {"pass": "s"}}[which]
            responder = Responder(natsclient.Client(server.address, tls=tls), **login)
            stack.callback(setattr, responder, "ended", True)
            responder.start()
            assert "PONG" in responder.said, "%s: the responder was told %r" % (which, responder.said)
        yield started


@each("case", {name: case for name, *case in CASES})
@pytest.mark.parametrize("library", ["nats_c", "nats_js", "nats_py", "nats_tool"])
def test_login(programs, case, running, certs, key):
    which, login, want = case
    server = running[which]
    document = dict(login, host=server.host, port=server.port)
    if document.get("nkey"):
        document.update(nkey=key, seed=SEED, seed_file=os.path.join(certs, "user.nk"))
    for file in ("ca", "cert"):
        if file in document:
            document[file] = os.path.join(certs, document[file])
    if "cert" in document:
        document["key"] = document["cert"].replace(".pem", "-key.pem")
    if document.get("ws"):
        document["port"] = server.port_of("websocket")
    got = run_case(programs[0], document)
    if got.startswith("skip:"):
        pytest.skip(got.removeprefix("skip: "))
    assert got.startswith(want), got
