"""What the tests of features/protocol/test_trace.py share with others."""

import gzip
import json
import re

from harness import natsclient, timing, wire
from harness.probes import hpub

RESPONSE = re.compile(r"_R_\.[0-9A-Za-z]+(\.[0-9A-Za-z]+)*")
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[-+]\d\d:\d\d)")
ACCOUNTS = """
accounts {
  A { users: [{ user: a, password: a }]
      exports: [{ service: "open.>", allow_trace: true }, { service: "shut.>" }, { stream: "news.>" }] }
  B { users: [{ user: b, password: b }]
      imports: [{ service: { account: A, subject: "open.*.req" }, to: "my.*.req" }
                { service: { account: A, subject: "shut.req" } }
                { stream: { account: A, subject: "news.>" }, prefix: "far", allow_trace: true } ]
      exports: [{ service: "my.*.req", allow_trace: true }] }
  C { users: [{ user: c, password: c }]
      imports: [{ service: { account: B, subject: "my.x.req" }, to: "chain" }
                { stream: { account: A, subject: "news.>" } }] }
}
"""


class Tracers(list):
    """The clients of a server or of a cluster; `between` is for natsclient.settle."""

    def __init__(self, between=lambda: None):
        super().__init__()
        self.between = between


TRACERS: dict[object, Tracers] = {}  # by server


class Tracer(natsclient.Client):
    """A client whose messages are kept as documents."""

    def __init__(self, s, name, user=None, **fields):
        super().__init__(s.address, lingers=True)  # or the next trace would show its subscriptions
        login = {"user": user, "pass": user} if user else {}
        self.seen = []
        self.others = TRACERS.setdefault(s, Tracers())
        self.others.append(self)
        self.connect(name=name, headers=True, no_responders=True, **login, **fields)

    def subscribe(self, *subjects):
        for sid, subject in enumerate(subjects, 1):
            self.send(b"SUB %s %d\r\n" % (subject.encode(), sid))
        self.seen += self.settle()
        return self

    def settle(self):
        """Messages up to a PONG."""
        self.send(b"PING\r\n")
        self.receive_until(lambda stream: b"PONG\r\n" in wire.split(stream))
        stream, self.stream = self.stream, b""
        return [plain(m) for m in wire.split(stream) if m and m not in (b"PONG\r\n", b"PING\r\n")]

    def publish(self, subject, headers, reply="", body=b"hello"):
        self.send(hpub(subject, headers, body, reply))
        return self.settle()

    def documents(self, count):
        """All that comes until there are `count` messages, and all else that the clients of this server have caused."""
        def enough():
            self.seen += self.settle()
            return len(self.seen) >= count or self.error

        timing.until(enough)
        natsclient.settle(self.others, self.others.between)
        self.seen += self.settle()
        seen, self.seen = self.seen, []
        return seen


def mask(text):
    return RESPONSE.sub("_R_.*", text)


def trace_document(body):
    """A trace with its varying values blanked; keys stay in their order. What happened to the receivers has no order of its
    own, but what happened in another account comes after the step into it."""
    document = json.loads(body)
    server = document["server"]
    for key in ("name", "host", "id", "ver", "seq", "time", "feature_flags", "flags", "jetstream"):
        assert key in server, "no %s in %r" % (key, server)
    document["server"] = "*"
    entered = set()
    for event in document["events"]:
        assert TIME.fullmatch(event["ts"]), "no time: %r" % event
        event["ts"] = "*"
        if "cid" in event:
            assert event["cid"] > 0, "no client: %r" % event
            event["cid"] = "*"
        if event["type"] in ("si", "se"):
            entered.add(event["acc"])
        elif event["type"] == "eg" and "acc" in event:
            assert event["acc"] in entered, "an account before the step into it: %r" % document
    begin = [event for event in document["events"] if event["type"] in ("in", "sm")]
    rest = document["events"][len(begin):]
    document["events"] = begin + sorted(rest, key=json.dumps)
    assert begin[0]["type"] == "in" and all(event["type"] in ("si", "se", "eg") for event in rest), "events of another kind or order: %r" % document
    return mask(json.dumps(document))


def plain(message):
    """A message as text, sizes left out; -ERR as it is."""
    match = wire.HMSG.match(message) or wire.MSG.match(message)
    if not match:
        return message.decode("latin-1")
    verb, subject, sid, reply = (part.decode() if part else "" for part in match.groups()[:4])
    payload = message[match.end():-2]
    header_len = int(match.group(5)) if verb == "HMSG" else 0
    header, body = payload[:header_len], payload[header_len:]
    lines = header.decode("latin-1").split("\r\n")
    lines = ["Nats-Request-Info: *" if line.startswith("Nats-Request-Info:") else line
             for line in lines if line]
    if "Content-Encoding: gzip" in lines:
        body = gzip.decompress(body)
    if body.startswith(b'{"server":'):
        body = trace_document(body).encode()
    text = body.decode("latin-1")
    return mask(" ".join([verb, subject, sid, reply]) + " " + json.dumps(sorted(lines)) + " " +
                text)


def dest(*more):
    return [b"Nats-Trace-Dest: trace", *more]


ONLY = b"Nats-Trace-Only: true"
