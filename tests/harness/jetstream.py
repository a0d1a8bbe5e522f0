"""What the tests of JetStream share: a raw client of JetStream, records without what differs by nature, and the comparison.

    @jetstream.scenario()
    def test_names(js, rec):                    # js: Js, connected; rec(label, record)
        rec("none", js.api("STREAM.NAMES"))

Each scenario of test_NAME.py runs once on the server under test and, where $NATS_SERVER names one, on the real nats-server. The records of both must
be those in expected/NAME.json, which was recorded from nats-server (--record) and reviewed.

A scenario waits for the number of messages that must come, and proves with a marker (Js.sync) that no more do. Timers that must not fire
are set to LONG; others are waited for. A scenario that needs a timer not to have fired yet has the mark `timed`, and leaves a second or more on each side of every timer.

The dictionary DIFFERS of a module holds records ("scenario/label") in which ringbus is another on purpose: what it must say then, and a comment why.
"""

import base64
import functools
import itertools
import json
import re
import signal
import time

from harness import checks, compare, offloading, replicas, timing, wire
from harness import server as servers

CONFIG = 'server_name: one\njetstream { store_dir: "STORE", %s }\n%s\n'
ANSWER = timing.LIMIT
S = 1_000_000_000 # what documents count in
MS = 1_000_000
LONG = 3600 * S # for timers that must not fire
MARKER = b"marker.of.sync"


# Text that differs by nature: present time, ids, nanoseconds of now.
MASKS = ((re.compile(r"20(?:2[4-9]|3[0-4])-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z"), "<now>"),
         (re.compile(r"(?<![0-9])1[6-9]\d{17}(?![0-9])"), "<ns>"),
         (re.compile(r"(?<![0-9A-Za-z])[0-9A-Za-z]{22}(?![0-9A-Za-z])"), "<nuid>"),
         (re.compile(r"N[A-Z2-7]{55}"), "<server id>"),
         (re.compile(r"(\$JS\.FC\.[^.]+\.[^.]+\.)[0-9A-Za-z]{4}(?![0-9A-Za-z])"), r"\1<any>"))
# Members whose value differs by nature, when it is not zero.
VARYING = {"created", "ts", "first_ts", "last_ts", "last_active", "timestamp", "start", "stop", "end", "rtt", "ack_time", "active",
           "pause_remaining", "pinned_ts", "_nats.ver", "ver", "host", "client_id"}
ZERO_TIME = "0001-01-01T00:00:00Z"


def masked(value, key=""):
    """A document without what differs by nature."""
    value = replicas.masked(offloading.masked(value))
    if isinstance(value, dict):
        return {name: masked(one, name) for name, one in value.items()}
    if isinstance(value, (list, tuple)):
        return [masked(one, key) for one in value]
    if key in VARYING and value not in (0, "", None, ZERO_TIME, -1):
        return "<%s>" % key
    if key == "id" and isinstance(value, int):
        return "<id>"
    if isinstance(value, str):
        for pattern, text in MASKS:
            value = pattern.sub(text, value)
    return value


class Message:
    """One MSG or HMSG."""

    def __init__(self, raw):
        head, _, rest = raw.partition(b"\r\n")
        found = wire.HMSG.match(raw) or wire.MSG.match(raw)
        kind, self.subject, self.sid, self.reply, *sizes = (one.decode() if one else "" for one in found.groups())
        size = int(sizes[0]) if kind == "HMSG" else 0
        self.head, self.body = rest[:size], rest[size:-2]
        self.line = head
        lines = self.head.decode("utf-8", "replace").split("\r\n")
        self.status = lines[0][len("NATS/1.0"):].strip()
        self.headers = [tuple(part.strip() for part in one.split(":", 1)) for one in lines[1:] if one]

    def header(self, name):
        return dict(self.headers).get(name)

    def record(self, subject=False):
        """What is compared: nothing that is empty."""
        result = {"subject": re.sub(r"_INBOX\.(\w+)\.[\d.]+", r"_INBOX.\1", self.subject)} if subject else {}
        if self.reply:
            result["reply"] = re.sub(r"_INBOX\.(\w+)\.[\d.]+", r"_INBOX.\1", self.reply)
        if self.status:
            result["status"] = self.status
        if self.headers:
            result["headers"] = ["%s: %s" % one for one in self.headers]
        if self.body:
            text = self.body.decode("utf-8", "replace")
            result["body"] = text if len(text) < 600 else "%d bytes" % len(self.body)
        return masked(result)


class Js:
    """JetStream's API, through a Client with an inbox of its own."""

    numbers = itertools.count(1)
    has_published = False  # offloading.py

    def __init__(self, running, client=None, **login):
        """`client`: a new one, instead of one to the server `running`. A user's password is the name, unless it is given."""
        if "user" in login:
            login.setdefault("pass", login["user"])
        self.running, self.inboxes, self.sids, self.got = running, 0, 1, []
        self.number = next(Js.numbers) # inboxes of one account are heard by all of it
        self.client = client or running.client()
        self.said = self.client.connect(headers=True, no_responders=True, lang="py", version="1", **{"name": "probe", **login})
        self.send(b"SUB _INBOX.r.%d.> 1\r\n" % self.number)

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.client.close()

    def send(self, data):
        self.client.send(data)

    def publish(self, subject, body=b"", headers=None, reply=""):
        offloading.before_publish(self, subject)
        self.client.pub(subject, body, reply, headers)

    def subscribe(self, subject, queue=""):
        """The sid; flushed."""
        self.sids += 1
        self.client.sub(str(self.sids), subject, queue)
        self.flush()
        return str(self.sids)

    def unsubscribe(self, sid):
        self.client.unsub(sid)
        self.flush()

    def pull(self, seconds):
        """Reads once; True when something came."""
        came = self.client.receive(max(seconds, 0.001))
        messages = wire.split(self.client.stream)
        self.client.stream = messages.pop()
        for one in messages:
            if one == b"PING\r\n":
                self.send(b"PONG\r\n")
            elif not wire.is_delivery(one):
                self.got.append(one)
            elif MARKER not in one: # the audit of a marker is no part of a scenario
                self.got.append(Message(one))
        return came

    def take(self, want, seconds=ANSWER):
        """The first message that is wanted; None when none comes in time."""
        limit = time.monotonic() + seconds
        at = 0
        while True:
            while at < len(self.got):
                if want(self.got[at]):
                    return self.got.pop(at)
                at += 1
            left = limit - time.monotonic()
            if left <= 0 or self.client.error:
                return None
            self.pull(left)

    def flush(self):
        self.send(b"PING\r\n")
        self.take(lambda one: one == b"PONG\r\n")

    def inbox(self):
        self.inboxes += 1
        return "_INBOX.r.%d.%d" % (self.number, self.inboxes)

    def linger(self, seconds):
        """Gives time to nats-server or a cluster, which do not work in the order of the requests. One ringbus gets none."""
        if not self.running.ringbus or replicas.is_on() or offloading.is_on():
            self.take(lambda one: False, seconds)

    def sync(self):
        """Returns when all has come that earlier requests of this connection cause without a timer.

        The marker goes through the account's home, which answers it when all earlier commands are applied. The second one lets the
        consumers run that these have woken."""
        for _ in range(2):
            if self.request("$JS.API.STREAM.NAMES", b'{"subject":"%s"}' % MARKER) is None:
                raise checks.Fatal("the marker was not answered")
        self.linger(0.35)

    def answer(self, inbox, seconds=ANSWER, silent=False):
        """The next message to `inbox`; None: none came. `silent`: none is expected, so it has until a marker is answered."""
        if silent:
            self.sync()
        return self.take(lambda one: isinstance(one, Message) and one.subject == inbox, 0 if silent else seconds)

    def request(self, subject, body=b"", headers=None, seconds=ANSWER, silent=False):
        """The first answer; None: none came."""
        inbox = self.inbox()
        self.publish(subject, body, headers, inbox)
        return self.answer(inbox, seconds, silent)

    def next(self, subject, seconds=ANSWER):
        """The next message that was sent to `subject` (or came for a sid)."""
        return self.take(lambda one: isinstance(one, Message) and subject in (one.subject, one.sid), seconds)

    def came(self, subject):
        """The messages for `subject` that have been read already."""
        return list(iter(lambda: self.next(subject, 0), None))

    def collect(self, subject, count, seconds=ANSWER, rest=False, last=lambda one: False):
        """`count` messages for `subject`, or those up to the `last`; `rest`: and all others that come before a marker's answer."""
        found = []
        limit = time.monotonic() + seconds
        while len(found) < count and not (found and last(found[-1])):
            one = self.next(subject, limit - time.monotonic())
            if one is None:
                break
            found.append(one)
        if rest:
            self.sync()
            found += self.came(subject)
        return found

    def fetch(self, stream, consumer, body=b"", until=1, seconds=ANSWER, rest=False, headers=None):
        """A pull request and what came for it: `until` messages, or those up to the status that ends it."""
        pull = self.begin(stream, consumer, body, headers)
        found = self.collect(pull, until, seconds, rest, lambda one: one.status[:1] not in ("", "1"))
        self.unsubscribe(pull)
        return found

    def begin(self, stream, consumer, body=b"", headers=None, prefix="$JS.API."):
        """A pull request; what comes for it has the sid that is returned (its subjects are those of the messages)."""
        self.inboxes += 1
        inbox = "_INBOX.pull.%d.%d" % (self.number, self.inboxes)
        sid = self.subscribe(inbox)
        body = json.dumps(body) if isinstance(body, dict) else body
        self.publish("%sCONSUMER.MSG.NEXT.%s.%s" % (prefix, stream, consumer), body, headers, inbox)
        return sid

    # ---- the API

    def raw(self, subject, body=b"", headers=None, seconds=ANSWER, prefix="$JS.API.", silent=False):
        """The answer as it came: a document, or what was no document."""
        body = offloading.asked(subject, replicas.asked(subject, body))
        body = json.dumps(body) if isinstance(body, (dict, list)) else body
        reply = self.request(prefix + subject, body, headers, seconds, silent)
        for _ in range(10): # nats-server fails while it removes the files of a stream that was deleted
            if reply is None or b'"error creating store for stream"' not in reply.body or self.running.ringbus:
                break
            self.linger(0.1)
            reply = self.request(prefix + subject, body, headers, seconds)
        if reply is None:
            return "nothing came"
        try:
            return offloading.masked(json.loads(reply.body))
        except ValueError:
            return reply.record()

    def api(self, *args, **options):
        return masked(self.raw(*args, **options))

    def silent(self, subject, body=b"", headers=None):
        return self.api(subject, body, headers, silent=True)

    def stream(self, name, **config):
        """Makes it; asserts that it was made."""
        config = {"name": name, **config}
        config.setdefault("subjects", [name.lower() + ".>"])
        if config["subjects"] is None:
            del config["subjects"]
        answer = self.raw("STREAM.CREATE." + name, config)
        if "error" in answer or "config" not in answer:
            raise checks.Fatal("stream %s: %r" % (name, answer))
        return answer

    def consumer(self, stream, name, **config):
        """Makes or updates a durable one, whose ack wait is LONG unless it is given. None leaves a member out."""
        waits = config.get("ack_policy") not in ("none", "flow_control") and "backoff" not in config
        config = consumer_config({"durable_name": name, "ack_wait": LONG if waits else None, **config})
        answer = self.raw("CONSUMER.CREATE.%s.%s" % (stream, name), {"stream_name": stream, "config": config})
        if "error" in answer or "config" not in answer:
            raise checks.Fatal("consumer %s: %r" % (name, answer))
        return answer

    def store(self, subject, body="", headers=None, seconds=ANSWER, silent=False):
        """A publish and its acknowledgement as text: "nothing came", a status line, or the bytes of the body."""
        reply = self.request(subject, body, headers, seconds, silent)
        if reply is None:
            return "nothing came"
        return masked((reply.status + " " if reply.status else "") + reply.body.decode("utf-8", "replace"))

    def state(self, stream):
        answer = self.raw("STREAM.INFO." + stream, {"deleted_details": True})
        return masked(answer.get("state", answer)) if isinstance(answer, dict) else answer

    def about(self, stream, consumer):
        """Consumer info without its configuration."""
        answer = self.raw("CONSUMER.INFO.%s.%s" % (stream, consumer))
        if isinstance(answer, dict):
            answer.pop("config", None)
        return masked(answer)

    def message(self, stream, seq):
        """A stored message with its bodies readable."""
        answer = self.raw("STREAM.MSG.GET." + stream, {"seq": seq})
        found = answer.get("message") if isinstance(answer, dict) else None
        for member in ("hdrs", "data"):
            if found and member in found:
                found[member] = base64.b64decode(found[member]).decode("utf-8", "replace")
        return masked(found or answer)


def consumer_config(fields):
    """The configuration of a durable consumer C; None leaves a member out."""
    config = {"durable_name": "C", "ack_policy": "explicit", **fields}
    return {key: value for key, value in config.items() if value is not None}


def filled(js, count=10, name="S", subjects=2, **config):
    """A stream with messages on some subjects."""
    js.stream(name, **config)
    for i in range(count):
        js.store("%s.%d" % (name.lower(), i % subjects), "message %d" % (i + 1))


def records(messages):
    return [one.record(True) for one in messages]


def wait_for(question, seconds=ANSWER):
    """Asks until the answer is true; the last answer."""
    answer = question()
    if answer:
        return answer
    replicas.while_waiting()
    return timing.until(question, seconds)


def store_anew(js, subject, body, headers):
    """Publishes until the message's id has left the duplicate window; the acknowledgement."""
    return wait_for(lambda: "duplicate" not in (answer := js.store(subject, body, headers)) and answer)


def restart(server, sig=signal.SIGKILL):
    """The same server again, on what it left."""
    server.stop(sig)
    server.start()
    if replicas.is_on():
        with Js(server) as js:
            replicas.wait_for_leaders(js)


def play(run, request, config=CONFIG % ("", ""), login=None, title=""):
    """Compares the records of run(js, rec) or run(js, rec, running) with the recording."""
    def whole(running):
        records = {}
        mover = replicas.Mover(item.name, len(recorded), functools.partial(Js, running), login or {})

        def rec(label, record):
            assert label not in records, "two records are called %r" % label
            records[label] = record
            mover.after_record()

        with Js(running, **login or {}) as js:
            run(js, rec, *([running] if run.__code__.co_argcount == 3 else []))
        return records

    whole.__name__ = run.__name__
    item = compare.Scenario(whole, config, request, title=title, with_certs=False)
    recorded = {} if checks.RECORD else replicas.masked(item.recorded())
    if checks.RECORD:
        item.record()
        return
    differs = getattr(request.module, "DIFFERS", {}) if servers.is_ringbus(item.options.server) else {}
    want = replicas.comparable(item.name, {label: differs.get("%s/%s" % (item.name, label), one) for label, one in recorded.items()})
    if replicas.is_on() and not want:
        raise checks.Skipped("its records are for one server only")
    checks.expect_same(want, replicas.comparable(item.name, item.play(item.options.server)))
    item.ask_oracle(recorded, tries=2)


def scenario(settings="", config="", login=None):
    """settings: inside jetstream { }; config: further lines; login: the fields of CONNECT."""
    return lambda run: compare.as_test(run, functools.partial(play, run, config=CONFIG % (settings, config), login=login))
