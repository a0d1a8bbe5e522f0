"""Clients of a cluster that lose their servers, and what each may rely on; used by js_cluster.py and js_matrix.py.

  Writer  numbered messages with ids, many at a time; without an answer one is sent again, perhaps through another server
  Puller  a consumer of them with explicit acks, each of which is confirmed
  Keys    a KV bucket, one put after the other, half of them with the revision that they replace
  Jobs    a work queue: what was acknowledged is gone, and nothing else

run() works until `ending`; then settle() ends what is open, and check() compares a replica with what was promised. A request without an
answer may take effect much later, when a server goes on that was suspended with it.
"""

import base64
import json
import random
import threading
import time

from harness import timing
from harness.jetstream import Js, Message
from harness.natsclient import Client

S = 1_000_000_000
FLIGHT = 24
ANSWER = 3.0 # seconds after which a client tries something else
LOG_KEEPS = 2000
HISTORY = 5
BATCH = 50
NOT_FOUND = 10037
LOGINS = {stream: {"user": user, "pass": user} for stream, user in (("LOG", "a"), ("QUEUE", "a"), ("KV_k", "b"))}


def connect(address, **login):
    """None: nobody is there."""
    try:
        js = Js(None, Client(address, seconds=1.0), **login)
    except (OSError, ValueError):
        return None
    if js.client.error or js.client.info is None or "PONG" not in js.said:
        js.client.close()
        return None
    return js


def is_answer(inbox):
    return lambda one: isinstance(one, Message) and one.subject == inbox


def document_of(js, inbox):
    one = js.take(is_answer(inbox), 20)
    assert one is not None and one.body, "a message that is asked for: no answer"
    return json.loads(one.body)


def stored(message):
    """(subject, headers, body)"""
    head = base64.b64decode(message.get("hdrs", "")).decode().split("\r\n")[1:]
    return (message["subject"], dict(line.split(": ", 1) for line in head if line), base64.b64decode(message.get("data", "")).decode())


def read_leader(js, stream, chunk=500):
    """{sequence: (subject, headers, body)} of the replica that leads; any may answer direct gets."""
    inbox, found = js.inbox(), {}
    js.publish("$JS.API.STREAM.INFO." + stream, "", None, inbox)
    state = document_of(js, inbox)["state"]
    for begin in range(state["first_seq"], state["last_seq"] + 1, chunk):
        asked = {seq: js.inbox() for seq in range(begin, min(begin + chunk, state["last_seq"] + 1))}
        for seq, inbox in asked.items():
            js.publish("$JS.API.STREAM.MSG.GET." + stream, json.dumps({"seq": seq}), None, inbox)
        for seq, inbox in asked.items():
            document = document_of(js, inbox)
            code = document.get("error", {}).get("err_code", 0)
            assert code in (0, NOT_FOUND), "%s: message %d: %s" % (stream, seq, document)
            if code == 0:
                found[seq] = stored(document["message"])
    return found


class Part(threading.Thread):
    """One client with a connection at a time."""

    stream, config = "", {}

    def __init__(self, addresses, seed):
        super().__init__(daemon=True)
        self.addresses, self.random = addresses, random.Random(seed)
        self.js, self.ending, self.problem, self.done_count, self.hint = None, False, None, 0, ""
        self.last_ns, self.longest = time.monotonic(), 0.0

    def again(self):
        """A thread runs once: another one goes on with what this one knows."""
        other = self.__class__.__new__(self.__class__)
        threading.Thread.__init__(other, daemon=True)
        other.__dict__.update({key: value for key, value in self.__dict__.items() if not key.startswith("_")})
        other.ending, other.longest, other.last_ns = False, 0.0, time.monotonic()
        return other

    def leave(self):
        if self.js is not None:
            self.js.client.close()
            self.js = None

    def attach(self):
        """False: not yet."""
        if self.js is not None and self.js.client.error:
            self.leave()
            self.lost()
        if self.js is None:
            self.js = connect(self.random.choice(self.addresses), **LOGINS[self.stream])
            if self.js is None:
                timing.pause(0.05)
        return self.js is not None

    def lost(self):
        """The connection is gone, with all that was open on it."""

    def done(self):
        now = time.monotonic()
        self.done_count += 1
        self.longest, self.last_ns = max(self.longest, now - self.last_ns), now

    def run(self):
        try:
            while not self.ending:
                if self.attach():
                    self.work()
        except AssertionError as wrong:
            self.problem = "%s while working: %s" % (self.stream, wrong)
        except Exception as error:  # pylint: disable=broad-except # told with the round
            self.problem = "%s while working: %r" % (self.stream, error)

    def ask(self, subject, body="", headers=None):
        """The document; None: nobody knows."""
        inbox = self.js.inbox()
        self.js.publish(subject, body, headers, inbox)
        one = self.js.take(is_answer(inbox), ANSWER)
        if one is None:
            self.leave() # another server may do better
            self.lost()
            return None
        if one.status:
            timing.pause(0.02)
            return {"error": {"description": one.status, "err_code": 503}}
        return json.loads(one.body) if one.body else {}

    def until(self, step, text):
        """Repeats a step until it returns true."""
        limit = time.monotonic() + timing.LIMIT
        while not (self.attach() and step()):
            assert time.monotonic() < limit, "%s: %s; %s" % (self.stream, text, self.hint)
            timing.pause(0.01)

    def work(self):
        raise NotImplementedError

    def settle(self):
        """Servers and network are whole."""

    def check(self, there, where):
        """`there`: {sequence: (subject, headers, body)} of one replica."""
        raise NotImplementedError

    def forget(self, there):
        """All is checked: a new round begins."""


def body_of(number):
    return "body %d " % number + "x" * (number * 97 % 6000 if number % 5 == 0 else 0)


class Writer(Part):
    stream = "LOG"
    config = {"max_msgs": LOG_KEEPS, "duplicate_window": 600 * S}

    def __init__(self, addresses, seed):
        super().__init__(addresses, seed)
        self.next, self.flight, self.todo, self.acked, self.refused = 0, {}, [], {}, {}

    def lost(self):
        self.todo += [number for number, _ in self.flight.values()]
        self.flight = {}

    def send(self, more):
        while len(self.flight) < FLIGHT and (self.todo or more):
            if not self.todo:
                self.next += 1
            number = self.todo.pop() if self.todo else self.next
            inbox = self.js.inbox()
            self.flight[inbox] = (number, time.monotonic())
            self.js.publish("log.%d" % (number % 17), body_of(number), {"Nats-Msg-Id": "id-%d" % number}, inbox)

    def hear(self):
        one = self.js.take(lambda one: isinstance(one, Message) and one.subject in self.flight, ANSWER / 2)
        if one is None:
            if self.flight and min(since for _, since in self.flight.values()) < time.monotonic() - ANSWER:
                self.leave()
                self.lost()
            return
        number, _ = self.flight.pop(one.subject)
        document = {} if one.status else json.loads(one.body)
        if not document.get("seq"):
            why = one.status or document.get("error", {}).get("description", "?")
            self.refused[why] = self.refused.get(why, 0) + 1
            self.todo.append(number)
            timing.pause(0.01)
            return
        seq = document["seq"]
        assert self.acked.get(seq, number) == number, "log: %d and %d were both acknowledged as %d" % (number, self.acked.get(seq, 0), seq)
        self.acked[seq] = number
        self.done()

    def work(self):
        self.send(True)
        self.hear()
        timing.pause(0.001)

    def settle(self):
        def step():
            if self.todo or self.flight:
                self.send(False)
                self.hear()
            return not self.todo and not self.flight
        self.until(step, "messages are not acknowledged after all has healed: %s" % self.refused)

    def check(self, there, where):
        first, bodies = min(there, default=1 << 60), {}
        for seq, (subject, headers, body) in there.items():
            number = int(body.split()[1])
            assert number not in bodies, "%s: message %d is at %d and at %d" % (where, number, bodies.get(number, 0), seq)
            bodies[number] = seq
            assert body == body_of(number) and headers.get("Nats-Msg-Id") == "id-%d" % number and subject == "log.%d" % (number % 17), \
                "%s: %d is damaged: %s %s %r" % (where, seq, subject, headers, body[:40])
            assert self.acked.get(seq) == number, "%s: %d at %d was never acknowledged there" % (where, number, seq)
        for seq, number in self.acked.items():
            assert seq < first or seq in there, "%s: message %d, acknowledged as %d, is missing (%d to %d are there)" % (where, number, seq, first, max(there, default=0))
        assert len(there) == min(LOG_KEEPS, len(self.acked)), "%s: %d messages are there, %d were acknowledged" % (where, len(there), len(self.acked))


class Puller(Part):
    """Deliveries are counted by the consumer: one after a confirmed ack has a number above all that may have been given out before."""

    stream = "LOG"

    def __init__(self, addresses, seed):
        super().__init__(addresses, seed)
        self.seen, self.confirmed, self.bound = set(), {}, 0
        self.pulled, self.left, self.acks, self.quiet = None, 0, {}, 0

    def lost(self):
        self.pulled, self.acks = None, {}

    def prepare(self):
        return self.ask("$JS.API.CONSUMER.CREATE.LOG.C", json.dumps({"stream_name": "LOG", "config": {
            "durable_name": "C", "ack_policy": "explicit", "ack_wait": 5 * S, "max_ack_pending": 5000}}))

    def end_pull(self):
        self.bound -= self.left
        self.js.unsubscribe(self.pulled)
        self.pulled = None

    def work(self):
        if self.pulled is None:
            self.pulled = self.js.begin("LOG", "C", {"batch": BATCH, "expires": 2 * S})
            self.left, self.since = BATCH, time.monotonic()
            self.bound += BATCH
        one = self.js.take(lambda one: isinstance(one, Message), ANSWER)
        if one is None:
            self.leave()
            self.lost()
        elif one.subject in self.acks:
            seq = self.acks.pop(one.subject)
            if not one.status: # else nobody listened
                self.confirmed[seq] = self.bound
                self.done()
        elif one.sid == self.pulled and one.reply:
            self.take(one)
        elif one.sid == self.pulled:
            self.end_pull()
            if one.status.startswith("503"):
                timing.pause(0.02)

    def take(self, one):
        count, seq, number = (int(token) for token in one.reply.split(".")[4:7])
        assert number <= self.confirmed.get(seq, number), \
            "consumer: %d was delivered again (%d times, as %d), its ack was confirmed before %d" % (seq, count, number, self.confirmed.get(seq, 0))
        self.seen.add(seq)
        inbox = self.js.inbox()
        self.acks[inbox] = seq
        self.js.publish(one.reply, "+ACK", None, inbox)
        self.left -= 1
        if self.left == 0:
            self.end_pull()

    def settle(self):
        def step():
            while self.js is not None and time.monotonic() < self.quiet:
                self.work()
            if self.js is None:
                return False
            self.quiet = time.monotonic() + 0.5
            self.hint = about = self.ask("$JS.API.CONSUMER.INFO.LOG.C")
            if about is None or "delivered" not in about or about["num_pending"] or about["num_ack_pending"]:
                return False
            if self.pulled is not None:
                self.leave() # ends its request
                self.lost()
            self.bound = about["delivered"]["consumer_seq"]
            return True
        self.until(step, "the consumer does not get everything after all has healed")

    def check(self, there, where):
        missing = [seq for seq in there if seq not in self.seen]
        assert not missing, "consumer: %d messages were never delivered, %s first" % (len(missing), missing[:3])


class Keys(Part):
    stream = "KV_k"
    config = {"subjects": ["$KV.k.>"], "max_msgs_per_subject": HISTORY, "discard": "new", "allow_rollup_hdrs": True, "deny_delete": True}

    def __init__(self, addresses, seed):
        super().__init__(addresses, seed)
        self.next, self.last, self.acked, self.maybe = 0, {}, {}, {}

    def work(self):
        self.next += 1
        key, value = "$KV.k.%d" % self.random.randrange(20), "value %d" % self.next
        compare = self.random.random() < 0.5
        document = self.ask(key, value, {"Nats-Expected-Last-Subject-Sequence": self.last.get(key, 0)} if compare else None)
        code = 0 if document is None else document.get("error", {}).get("err_code", 0)
        if document is not None and document.get("seq"):
            assert document["seq"] > self.last.get(key, 0), "kv: revision %d of %s after %d" % (document["seq"], key, self.last.get(key, 0))
            self.last[key] = document["seq"]
            self.acked[document["seq"]] = (key, value)
            self.done()
        elif code == 10071:
            assert compare and key in self.maybe, "kv: %s has not revision %d: %s" % (key, self.last.get(key, 0), document)
        elif code != 503:
            self.maybe.setdefault(key, set()).add(value)
        timing.pause(0.002)

    def check(self, there, where):
        of_key = {}
        for seq, (key, _, value) in there.items():
            of_key.setdefault(key, []).append(seq)
            assert self.acked.get(seq, (key, value)) == (key, value), "%s: revision %d is %s %s, acknowledged was %s" % (where, seq, key, value, self.acked.get(seq))
            assert seq in self.acked or value in self.maybe.get(key, ()), "%s: nobody put %s at %d" % (where, value, seq)
        for seq, (key, value) in self.acked.items():
            newer = sum(other > seq for other in of_key.get(key, ()))
            assert seq in there or newer >= HISTORY, "%s: revision %d of %s (%s) is missing: %s" % (where, seq, key, value, of_key.get(key))

    def forget(self, there):
        for seq, (key, _, _) in there.items():
            self.last[key] = max(seq, self.last.get(key, 0))
        self.acked = {seq: (key, value) for seq, (key, _, value) in there.items()}
        self.maybe = {}


class Jobs(Part):
    stream, config = "QUEUE", {"retention": "workqueue", "duplicate_window": 600 * S}

    def __init__(self, addresses, seed):
        super().__init__(addresses, seed)
        self.next, self.open, self.waiting, self.maybe, self.gone = 0, None, {}, set(), set()

    def prepare(self):
        return self.ask("$JS.API.CONSUMER.CREATE.QUEUE.W", json.dumps({"stream_name": "QUEUE", "config": {
            "durable_name": "W", "ack_policy": "explicit", "ack_wait": 3 * S}}))

    def put(self):
        """One job, with the same id until it is acknowledged."""
        if self.open is None:
            self.next += 1
            self.open = self.next
        document = self.ask("queue.%d" % (self.open % 3), "job %d" % self.open, {"Nats-Msg-Id": "job-%d" % self.open})
        if document is not None and document.get("seq"):
            self.waiting[self.open] = document["seq"]
            self.open = None
            self.done()

    def work(self):
        self.put()
        if self.js is None or len(self.waiting) < self.random.randint(1, 10):
            return
        for one in self.js.fetch("QUEUE", "W", {"batch": self.random.randint(1, 10), "no_wait": True}, 10, 0.05):
            if not one.reply or self.js is None:
                continue
            job = int(one.body.split()[1])
            self.maybe.add(job)
            if self.random.random() < 0.9 and self.ask(one.reply, "+ACK") == {}:
                self.gone.add(job)

    def settle(self):
        def step():
            if self.open is not None:
                self.put()
            return self.open is None
        self.until(step, "a job is not acknowledged after all has healed")

    def check(self, there, where):
        jobs = {int(body.split()[1]): seq for seq, (_, _, body) in there.items()}
        for job in jobs:
            assert job not in self.gone, "%s: job %d is there, its ack was confirmed" % (where, job)
            assert self.waiting.get(job) == jobs[job], "%s: job %d is at %d, acknowledged was %s" % (where, job, jobs[job], self.waiting.get(job))
        for job, seq in self.waiting.items():
            assert job in jobs or job in self.maybe, "%s: job %d (acknowledged as %d) is missing" % (where, job, seq)

    def forget(self, there):
        jobs = {int(body.split()[1]) for _, _, body in there.values()}
        self.waiting = {job: seq for job, seq in self.waiting.items() if job in jobs}
        self.maybe, self.gone = self.maybe & jobs, set()
