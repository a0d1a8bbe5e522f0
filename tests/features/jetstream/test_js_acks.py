"""Acknowledgements, compared with nats-server: each word and policy, redelivery, and how many may be outstanding."""

import hashlib
import json
import time

import pytest

from harness import timing
from harness.jetstream import LONG, MS, S, filled, masked, records, scenario

pytestmark = pytest.mark.replicated


def account_hash(name):
    """How ack subjects of the new form name an account."""
    digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
    return "".join(digits[byte % 62] for byte in hashlib.sha256(name.encode()).digest()[:8])


@scenario()
def test_acks(js, rec):
    filled(js, 12, subjects=1)
    js.consumer("S", "C")
    sid = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.>")
    got = js.fetch("S", "C", {"batch": 12, "expires": LONG}, 12)
    rec("replies", [masked(one.reply) for one in got])

    def answer(label, message, payload, headers=None, reply=None):
        reply = js.request(message.reply if reply is None else reply, payload, headers,
                           silent=label in ("beyond what was delivered", "text for a number"))
        rec(label, (None if reply is None else reply.record(), js.about("S", "C")["ack_floor"],
                    js.about("S", "C")["num_ack_pending"]))

    answer("+ACK", got[0], "+ACK")
    answer("empty", got[1], "")
    answer("+OK", got[2], "+OK")
    answer("unknown word", got[3], "hello")
    answer("+ACK with more", got[3], "+ACK thanks")
    answer("+WPI", got[3], "+WPI")
    answer("+TERM", got[4], "+TERM")
    answer("+TERM with a reason", got[5], "+TERM it is broken")
    answer("again", got[0], "+ACK")
    answer("with headers", got[3], "+ACK", {"A": "b"})
    answer("out of order", got[7], "+ACK")
    answer("of the gap", got[6], "+ACK")
    answer("-NAK with delay", got[8], '-NAK {"delay": 3600000000000}')
    answer("-NAK with text", got[9], "-NAK 3600s")
    answer("-NAK with nonsense", got[10], "-NAK whatever")
    rec("redelivered", records(js.fetch("S", "C", {"batch": 1, "expires": LONG})))
    answer("-NAK", got[11], "-NAK")
    rec("redelivered at once", records(js.fetch("S", "C", {"batch": 1, "expires": LONG})))
    parts = got[0].reply.split(".")
    for label, reply in (("beyond what was delivered", ".".join(parts[:4] + ["1", "500", "500"] + parts[7:])),
                         ("sequence 0", ".".join(parts[:4] + ["1", "0", "0"] + parts[7:])),
                         ("too few tokens", "$JS.ACK.S.C.1.1"), ("text for a number", ".".join(parts[:5] + ["x"] + parts[6:])),
                         ("of an unknown consumer", "$JS.ACK.S.X." + ".".join(parts[4:])),
                         ("new form, another account", "$JS.ACK._.ABCDEFGH.S.C." + ".".join(parts[4:])),
                         ("new form", "$JS.ACK._.%s.S.C." % account_hash("$G") + ".".join(parts[4:])),
                         ("new form with more", "$JS.ACK._.%s.S.C." % account_hash("$G") + ".".join(parts[4:]) + ".x.y"),
                         ("new form, sequence 9", "$JS.ACK._.%s.S.C.1.9.9." % account_hash("$G") + ".".join(got[8].reply.split(".")[7:])),
                         ("new form, another domain", "$JS.ACK.hub.%s.S.C." % account_hash("$G") + ".".join(parts[4:]))):
        answer(label, got[0], "+ACK", None, reply)
    rec("+NXT", records(js_next(js, got[8].reply, "+NXT", 0)))
    js.store("s.x", "13")
    js.store("s.x", "14")
    rec("+NXT with batch", records(js_next(js, got[9].reply, '+NXT {"batch": 2}', 1)))
    rec("info", js.about("S", "C"))
    advisories = sorted(js.collect(sid, 6, rest=True), key=lambda one: one.body.split(b"timestamp")[-1])
    rec("advisories", [(one.subject, masked(json.loads(one.body))) for one in advisories])


def js_next(js, reply, payload, count):
    inbox = "_INBOX.next." + payload[4:].strip(' {"}:').replace('"', "").replace(": ", "_").replace(" ", "_") + "x"
    sid = js.subscribe(inbox)
    js.publish(reply, payload, None, inbox)
    return js.collect(sid, count, rest=True)


@scenario()
def test_ack_all(js, rec):
    filled(js, 10)
    js.consumer("S", "C", ack_policy="all")
    js.consumer("S", "N", ack_policy="none")
    got = js.fetch("S", "C", {"batch": 8, "expires": LONG}, 8)
    rec("5", (js.request(got[4].reply, "+ACK").record(), js.about("S", "C")))
    rec("3 after 5", js.about("S", "C") if js.request(got[2].reply, "+ACK") else None)
    rec("8", js.about("S", "C") if js.request(got[7].reply, "+ACK") else None)
    rec("nak of acked", (js.request(got[1].reply, "-NAK") is not None, js.about("S", "C")["num_ack_pending"]))
    none = js.fetch("S", "N", {"batch": 3, "expires": LONG}, 3)
    rec("none, replies", [masked(one.reply) for one in none])
    rec("none, ack", js.request(none[0].reply, "+ACK") and "answered")
    rec("none, info", js.about("S", "N"))


@scenario()
def test_redelivery(js, rec):
    filled(js, 4, subjects=1)
    js.consumer("S", "C", max_deliver=2)
    sid = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>")
    first = js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    rec("first", records(first))
    again = js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    js.consumer("S", "C", ack_wait=300 * MS, max_deliver=2)
    again += js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    rec("again", sorted(masked(one.reply) for one in again))
    rest = js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2) + js.fetch("S", "C", {"batch": 2, "expires": 1000 * MS})
    rec("the rest", sorted(masked(one.reply) or one.status for one in rest))
    found = js.collect(sid, 4)
    rec("advisories", sorted(json.dumps(masked(json.loads(one.body)), sort_keys=True) for one in found))
    rec("info", js.about("S", "C"))
    rec("stream", js.state("S"))


def delivery_times(js, backoff):
    """Seconds from before the first of four deliveries to the arrival of each."""
    filled(js, 1)
    js.consumer("S", "C", backoff=backoff, max_deliver=4)
    times, start = [], time.monotonic()
    for _ in range(4):
        js.fetch("S", "C", {"batch": 1, "expires": LONG})
        times.append(time.monotonic() - start)
    return times


@scenario()
def test_backoff(js, rec):
    times = delivery_times(js, [200 * MS, 600 * MS])
    rec("not before 0.2, 0.8, 1.4 s", [times[1] > 0.19, times[2] > 0.79, times[3] > 1.39])
    rec("no more", [one.status for one in js.fetch("S", "C", {"batch": 1, "expires": 1000 * MS})])
    js.consumer("S", "D")
    reply, start = js.fetch("S", "D")[0].reply, time.monotonic()
    js.request(reply, "-NAK 300ms")
    rec("NAK, not before its delay", (masked(js.fetch("S", "D")[0].reply), time.monotonic() - start > 0.29))


@scenario()
@pytest.mark.timed
def test_backoff_in_time(js, rec):
    times = delivery_times(js, [S, 3 * S])
    rec("within 1.5 s of 1, 4, 7 s", [due - 0.01 < at < due + 1.5 for at, due in zip(times[1:], (1, 4, 7))])


@scenario()
@pytest.mark.timed
def test_working(js, rec):
    """+WPI keeps it; a NAK with delay comes when it is due."""
    filled(js, 2, subjects=1)
    js.consumer("S", "C", ack_wait=2500 * MS)
    one = js.fetch("S", "C")[0]
    for _ in range(5):
        timing.pause(0.7)
        js.request(one.reply, "+WPI")
    rec("not redelivered", [masked(two.reply) or two.status for two in js.fetch("S", "C", {"batch": 2, "expires": 1000 * MS}, 2)])
    js.request(one.reply, "+ACK")
    reply, start = js.fetch("S", "C", {"batch": 1, "expires": LONG})[0].reply, time.monotonic()
    js.request(reply, '-NAK {"delay": 3500000000}')
    got = js.fetch("S", "C", {"batch": 1, "expires": LONG})
    rec("delayed", (masked(got[0].reply), 3.4 < time.monotonic() - start < 5.5))


@scenario()
def test_max_ack_pending(js, rec):
    filled(js, 10, subjects=1)
    js.consumer("S", "C", max_ack_pending=3)
    sid = js.begin("S", "C", {"batch": 10, "expires": LONG})
    first = js.collect(sid, 3, rest=True)
    rec("three", [one.body.decode() for one in first])
    rec("info", js.about("S", "C"))
    js.request(first[1].reply, "+ACK")
    rec("one more", [one.body.decode() for one in js.collect(sid, 1, rest=True)])
    js.request(first[0].reply, "-NAK")
    rec("redelivery is not held", [one.body.decode() for one in js.collect(sid, 1, rest=True)])
    js.consumer("S", "C", max_ack_pending=5)
    rec("raised", [one.body.decode() for one in js.collect(sid, 2, rest=True)])


POLICIES = ("none", "all", "explicit", "flow_control")
ACK_FIELDS = ({}, {"max_ack_pending": 7}, {"max_ack_pending": -1}, {"max_ack_pending": 5000}, {"ack_wait": 5 * S}, {"ack_wait": -1}, {"max_deliver": 3},
              {"max_deliver": 0}, {"backoff": [S, 2 * S]}, {"backoff": [S, 2 * S], "max_deliver": 1}, {"backoff": [S, 2 * S], "max_deliver": 2},
              {"backoff": [0, S]}, {"backoff": [-1]}, {"backoff": []}, {"backoff": [30 * S]}, {"backoff": [5 * S], "ack_wait": 5 * S},
              {"backoff": [5 * S], "ack_wait": 6 * S})
ACK_MEMBERS = ("ack_wait", "max_deliver", "max_ack_pending", "backoff", "flow_control", "idle_heartbeat", "max_batch", "inactive_threshold")


def acks_of_each_policy(js, rec, stream):
    """What each policy refuses, and what it fills in."""
    for policy in POLICIES:
        for push in (False, True):
            for pedantic in (False, True):
                found = {}
                for fields in ACK_FIELDS:
                    config = {"durable_name": "c", "ack_policy": policy, **fields, **({"deliver_subject": "d"} if push else {})}
                    answer = js.raw("CONSUMER.CREATE.%s.c" % stream, {"stream_name": stream, "config": config, "pedantic": pedantic})
                    js.raw("CONSUMER.DELETE.%s.c" % stream)
                    found[json.dumps(fields)] = answer["error"]["description"] if "error" in answer else " ".join(
                        "%s=%s" % (key, answer["config"][key]) for key in ACK_MEMBERS if key in answer["config"])
                rec("%s, %s, %s%s" % (stream, policy, "push" if push else "pull", ", pedantic" if pedantic else ""), found)


@scenario()
def test_acks_of_policies(js, rec):
    js.stream("S")
    js.stream("L", consumer_limits={"max_ack_pending": 100, "inactive_threshold": 20 * S})
    for stream in "SL":
        acks_of_each_policy(js, rec, stream)
    for stream, limits in (("M", {"max_ack_pending": -1}), ("N", {"inactive_threshold": -1})):
        rec(stream, js.raw("STREAM.CREATE." + stream, {"name": stream, "consumer_limits": limits}).get("error"))


@scenario("limits { max_ack_pending: 50, max_request_batch: 20 }")
def test_acks_within_the_server(js, rec):
    js.stream("S")
    acks_of_each_policy(js, rec, "S")


@scenario()
@pytest.mark.timed
def test_acks_in_force(js, rec):
    """What of it counts for messages."""
    filled(js, 5, subjects=1)
    names = []
    for policy in POLICIES[:3]:
        for label, fields in (("plain", {"ack_wait": 3 * S}), ("full", {"ack_wait": 3 * S, "max_ack_pending": 2}),
                              ("often", {"ack_wait": 3 * S, "max_deliver": 2}), ("steps", {"backoff": [S, LONG]}),
                              ("full and steps", {"backoff": [S, LONG], "max_ack_pending": 2, "max_deliver": 2})):
            name = "%s-%s" % (policy, label.replace(" ", "-"))
            js.consumer("S", name, ack_policy=policy, **fields)
            names.append(name)
    sids = [(name, js.begin("S", name, {"batch": 12, "expires": LONG})) for name in names]
    timing.pause(4.3)
    js.flush()
    for name, sid in sids:
        rec(name, [one.status or "%s %s" % (one.body.decode(), one.reply.split(".")[4]) for one in js.came(sid)])
