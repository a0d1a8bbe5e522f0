"""Pull requests and acknowledgements to the letter, compared with nats-server: what ends a request, what each verb does."""

import json
import os
import signal

import pytest

from harness import jetstream, timing
from harness.jetstream import LONG, MS, S, filled, masked, records, scenario, wait_for

pytestmark = pytest.mark.replicated


# Records in which ringbus is another on purpose.
DIFFERS = {
    # A message that several filters match counts once; nats-server counts it once per filter when it is stored.
    "overlapping_filters/pending, more": [11, 6],
}


def told(messages):
    return [one.status or one.body.decode() for one in messages]


@scenario()
@pytest.mark.timed
def test_waits_and_ends(js, rec):
    filled(js, 3, subjects=1)
    js.consumer("S", "C")
    sid = js.begin("S", "C", {"batch": 5, "expires": 2000 * MS})
    js.collect(sid, 3)
    js.store("s.x", "4")
    rec("partly filled", records(js.collect(sid, 2)))
    sid = js.begin("S", "C", {"batch": 5, "max_bytes": 5000, "expires": 2000 * MS})
    js.store("s.x", "5")
    rec("partly filled, bytes", records(js.collect(sid, 2)))
    sid = js.begin("S", "C", {"batch": 5, "no_wait": True, "expires": LONG})
    js.flush()
    js.store("s.x", "6")
    rec("no wait, expires: ends behind the first", records(js.collect(sid, 2)))
    rec("no batch", records(js.fetch("S", "C", {"expires": 200 * MS})))
    rec("info", js.about("S", "C"))


@scenario()
def test_budgets(js, rec):
    """Each request finds six messages."""
    filled(js, 6, subjects=1)
    for label, body in (("bytes, no wait", {"batch": 9, "no_wait": True, "max_bytes": 200}),
                        ("bytes, no wait, expires", {"batch": 9, "no_wait": True, "max_bytes": 200, "expires": LONG}),
                        ("enough bytes, no wait", {"batch": 9, "no_wait": True, "max_bytes": 20000}),
                        ("enough bytes, no wait, expires", {"batch": 9, "no_wait": True, "max_bytes": 20000, "expires": LONG}),
                        ("all, no wait", {"batch": 6, "no_wait": True}), ("all, no wait, expires", {"batch": 6, "no_wait": True, "expires": LONG}),
                        ("all, enough bytes", {"batch": 6, "max_bytes": 20000, "expires": LONG}),
                        ("one byte", {"batch": 6, "max_bytes": 1, "expires": LONG}),
                        ("heartbeats", {"batch": 9, "no_wait": True, "expires": LONG, "idle_heartbeat": LONG // 4})):
        js.consumer("S", "C")
        rec(label, [one.record() for one in js.fetch("S", "C", body, 6 if label.startswith("all, no wait") else 7, rest=True)])
        rec(label + ", info", js.about("S", "C"))
        js.raw("CONSUMER.DELETE.S.C")


@scenario()
def test_least_bytes(js, rec):
    """The smallest max_bytes with which a message comes."""
    js.stream("S")
    js.store("s.x", "12345")
    js.store("s.x", "12345", {"A": "b"})
    js.consumer("S", "C", ack_policy="none")
    for seq in (1, 2):
        low, high = 1, 400
        while low < high:
            middle = (low + high) // 2
            js.raw("CONSUMER.RESET.S.C", {"seq": seq})
            came = js.fetch("S", "C", {"batch": 1, "max_bytes": middle, "no_wait": True})[0].body
            low, high = (low, middle) if came else (middle + 1, high)
        rec("message %d" % seq, low)


@scenario()
def test_requests_of_the_gone(js, rec):
    """They make room, and are not counted as pending."""
    filled(js, 3, subjects=1)
    js.consumer("S", "C", max_waiting=3, max_ack_pending=1)
    rec("one, then the limit", told(js.fetch("S", "C", {"batch": 3, "no_wait": True}, 1, rest=True)))
    rec("no wait, expires", records(js.fetch("S", "C", {"batch": 3, "no_wait": True, "expires": 200 * MS})))
    js.consumer("S", "E", deliver_policy="new", max_waiting=3)
    sids = [js.begin("S", "E", {"batch": 1, "expires": LONG}) for _ in range(3)]
    rec("full", told(js.fetch("S", "E", {"batch": 1, "expires": LONG})))
    for sid in sids:
        js.unsubscribe(sid)
    rec("room", wait_for(lambda: told(js.fetch("S", "E", {"batch": 1, "expires": 200 * MS})) == ["408 Request Timeout"]))


@pytest.mark.dealt_out
@scenario()
def test_shutdown(js, rec, running):
    """Whoever waits hears of it, on whatever shard."""
    js.stream("S")
    js.consumer("S", "C")
    sids = [js.begin("S", "C", {"batch": 2, "expires": LONG, "max_bytes": 100}), js.begin("S", "C", {"batch": 1, "expires": LONG})]
    js.flush()
    with jetstream.Js(running) as other: # on another shard of two
        sids.append(other.begin("S", "C", {"batch": 7, "expires": LONG}))
        wait_for(lambda: js.raw("CONSUMER.INFO.S.C")["num_waiting"] == 3)
        os.kill(running.pid, signal.SIGTERM)
        rec("told", [records(who.collect(sid, 1)) for who, sid in zip((js, js, other), sids)])
    running.wait_exit()
    jetstream.restart(running)


@scenario()
def test_next_forms(js, rec):
    filled(js, 40, subjects=1)
    js.consumer("S", "C", max_batch=3)
    for word, count in (("+NXT 2", 2), ("+NXT3", 3), ('+NXT {"batch": 2, "expires": 3600000000000}', 2), ('+NXT{"batch":1}', 1),
                        ('+NXT {"batch": "x"}', 1), ("+NXT what", 1), ('+NXT {"batch": 9}', 1), ('+NXT {"batch": 3, "no_wait": true}', 3),
                        ("+nxt", 0), ("+NXT\t2", 2)):
        got = js.fetch("S", "C", {"batch": 1, "expires": LONG})
        inbox = js.inbox().replace(".r.", ".next.")
        sid = js.subscribe(inbox)
        js.publish(got[0].reply, word, None, inbox)
        rec(word, told(js.collect(sid, count, rest=True)))
        js.unsubscribe(sid)
    rec("info", js.about("S", "C"))


@scenario()
def test_nak_forms(js, rec):
    """What comes next, and which time."""
    filled(js, 30, subjects=1)
    js.consumer("S", "C")
    for word in ('-NAK {"delay": 4000000000000}', '-NAK{"delay":4000000000000}', "-NAK 4000000ms", "-NAK   0.4h  ",
                 '-NAK {"delay": "1s"}', "-NAK 4000000000000", '-NAK {"delay": 4000000000000, "x": 1}', "-NAKx", "-nak"):
        got = js.fetch("S", "C", {"batch": 1, "expires": LONG})
        answered = js.request(got[0].reply, word, None) is not None
        after = js.fetch("S", "C", {"batch": 1, "expires": LONG})
        rec(word, (answered, masked(after[0].reply)))
        for one in (after[0], got[0]):
            js.request(one.reply, "+ACK")
    rec("info", js.about("S", "C"))


@scenario()
@pytest.mark.timed
def test_nak_of_the_overdue(js, rec):
    """It waits for its next delivery already."""
    filled(js, 5, subjects=1)
    js.consumer("S", "C", ack_wait=S)
    got = js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    timing.pause(2)
    js.request(got[0].reply, '-NAK {"delay": 3600000000000}')
    rec("next", [masked(one.reply) for one in js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)])


@scenario()
def test_order_of_redelivery(js, rec):
    filled(js, 10, subjects=1)
    js.consumer("S", "C")
    got = js.fetch("S", "C", {"batch": 6, "expires": LONG}, 6)
    for at in (4, 1, 3):
        js.request(got[at].reply, "-NAK")
    rec("refused", [masked(one.reply) for one in js.fetch("S", "C", {"batch": 5, "expires": LONG}, 5)])


@scenario()
@pytest.mark.timed
def test_order_of_the_overdue(js, rec):
    filled(js, 10, subjects=1)
    js.consumer("S", "D", ack_wait=S)
    js.fetch("S", "D", {"batch": 6, "expires": LONG}, 6)
    timing.pause(2)
    rec("overdue", [masked(one.reply) for one in js.fetch("S", "D", {"batch": 8, "expires": LONG}, 8)])


@scenario()
def test_verbs_with_ack_all(js, rec):
    """+TERM acknowledges what is before it, too."""
    filled(js, 10, subjects=1)
    js.consumer("S", "C", ack_policy="all")
    got = js.fetch("S", "C", {"batch": 8, "expires": LONG}, 8)
    for number, verb in ((3, "+TERM"), (5, "-NAK"), (6, "+WPI"), (6, "+NXT"), (2, "+ACK"), (8, "+TERM why"), (7, "-NAK")):
        answered = js.request(got[number - 1].reply, verb, silent=verb == "+NXT") is not None
        if verb == "+NXT":
            js.next("s.0") # the next message comes under its own subject
        rec("%s %d" % (verb, number), (answered, js.about("S", "C")))
    rec("left", told(js.fetch("S", "C", {"batch": 9, "no_wait": True}, 9)))


@scenario()
def test_given_up(js, rec):
    """Delivered as often as allowed in a work queue: it stays there, a late ack removes it, the floor waits."""
    js.stream("S", retention="workqueue")
    for i in range(8):
        js.store("s.x", str(i))
    js.consumer("S", "C", max_deliver=1)
    events = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>")
    got = js.fetch("S", "C", {"batch": 6, "expires": LONG}, 6)
    js.request(got[0].reply, "+ACK")
    js.request(got[1].reply, "+TERM")
    js.consumer("S", "C", max_deliver=1, ack_wait=200 * MS)
    rec("advisories", sorted(json.dumps(masked(json.loads(one.body)), sort_keys=True) for one in js.collect(events, 4)))
    rec("info", js.about("S", "C"))
    for number in (4, 6, 5, 3):
        js.request(got[number - 1].reply, "+ACK")
        rec("late ack of %d" % number, (js.about("S", "C"), js.state("S")["messages"]))


@scenario()
def test_max_deliver_raised(js, rec):
    filled(js, 4, subjects=1)
    js.consumer("S", "C", max_deliver=2)
    for count in (1, 2, 3):
        got = js.fetch("S", "C", {"batch": 1, "expires": LONG})
        rec("refused %d" % count, [masked(one.reply) for one in got])
        js.request(got[0].reply, "-NAK")
    js.consumer("S", "C", max_deliver=4)
    got = js.fetch("S", "C", {"batch": 3, "expires": LONG}, 3) + js.fetch("S", "C", {"batch": 1, "expires": 200 * MS})
    rec("raised", [one.status or masked(one.reply) for one in got])
    rec("info", js.about("S", "C"))


@scenario()
def test_overlapping_filters(js, rec):
    """Filters may have subjects in common, but none may be part of another."""
    js.stream("S")
    for i in range(12):
        js.store("s.%d.%s" % (i % 3, "ab"[i % 2]), str(i + 1))
    for filters in (["s.*.a", "s.1.*"], ["s.*.a", "s.1.>"], ["s.a", "s.*"], ["s.*", "s.a"], ["s.a", "s.a"], ["s.>", "s.*.a"], ["s.*.a", "s.*.b"]):
        answer = js.raw("CONSUMER.CREATE.S.X", {"stream_name": "S", "config": {"name": "X", "filter_subjects": filters}})
        rec(" ".join(filters), answer.get("error") or answer["num_pending"])
        js.raw("CONSUMER.DELETE.S.X")
    filters = ["s.*.a", "s.1.*", "s.2.b"]
    js.consumer("S", "A", filter_subjects=filters)
    js.consumer("S", "L", filter_subjects=filters, deliver_policy="last_per_subject")

    def pending():
        return [js.raw("CONSUMER.INFO.S." + name)["num_pending"] for name in "AL"]

    rec("pending", pending())
    js.store("s.1.a", "13")
    rec("pending, more", pending())
    js.raw("STREAM.MSG.DELETE.S", {"seq": 13})
    js.store("s.0.b", "14")
    rec("came", [told(js.fetch("S", name, {"batch": 50, "no_wait": True}, 50)) for name in "AL"])
    js.stream("I", retention="interest")
    js.consumer("I", "A", filter_subjects=["i.*.a", "i.1.*"])
    for subject in ("i.1.a", "i.1.b", "i.2.a", "i.2.b"):
        js.store(subject, subject)
    for one in js.fetch("I", "A", {"batch": 3, "expires": LONG}, 3):
        js.request(one.reply, "+ACK")
    rec("interest", (wait_for(lambda: js.state("I")["messages"] == 0), js.about("I", "A")["ack_floor"]))


REQUESTS = (
    ("no wait", {"no_wait": True}),
    ("no wait, expires", {"no_wait": True, "expires": 2500 * MS}),
    ("no wait, heartbeat", {"no_wait": True, "expires": 2500 * MS, "idle_heartbeat": 700 * MS}),
    ("no wait, heartbeat, bytes", {"no_wait": True, "expires": 2500 * MS, "idle_heartbeat": 700 * MS, "max_bytes": 5000}),
    ("expires", {"expires": 2500 * MS}),
    ("heartbeat", {"expires": 2500 * MS, "idle_heartbeat": 700 * MS}),
    ("no wait, one byte", {"no_wait": True, "max_bytes": 1}),
    ("bytes", {"expires": 2500 * MS, "max_bytes": 5000}),
)


def each_request(js, rec, prepare=None, group=None, **config):
    """Each kind of request for five messages, to a consumer of its own: what comes in 3.5 s, and what comes to it still when there
    are more messages and room for them."""
    pulls = []
    for at, (label, body) in enumerate(REQUESTS):
        name = "C%d" % at
        js.consumer("S", name, **config)
        if prepare:
            prepare(name)
        pulls.append((name, label, js.begin("S", name, {"batch": 5, **(group or {}), **body})))
    timing.pause(3.5)
    js.flush()
    for name, label, sid in pulls:
        got = js.came(sid)
        beats = sum(one.status.startswith("100") for one in got)
        rec(label, [one.record() for one in got if not one.status.startswith("100")] + ["heartbeats"] * (beats > 0))
        for one in got:
            if one.reply:
                js.publish(one.reply, "+ACK")
    js.sync()
    js.store("s.0", "later")
    timing.pause(1)
    js.flush()
    for name, label, sid in pulls:
        rec(label + ", later", told(js.came(sid)))


@scenario()
@pytest.mark.timed
def test_ends_without_messages(js, rec):
    js.stream("S")
    each_request(js, rec)


@scenario()
@pytest.mark.timed
def test_ends_with_some(js, rec):
    filled(js, 3, subjects=1)
    each_request(js, rec)


@scenario()
@pytest.mark.timed
def test_ends_filtered(js, rec):
    filled(js, 6, subjects=3)
    each_request(js, rec, filter_subject="s.0")


@scenario()
@pytest.mark.timed
def test_ends_when_full(js, rec):
    """max_ack_pending is reached in the middle, with more behind it."""
    filled(js, 6, subjects=1)
    each_request(js, rec, max_ack_pending=3)


@scenario()
@pytest.mark.timed
def test_ends_when_full_at_the_end(js, rec):
    """max_ack_pending is reached with the last message."""
    filled(js, 3, subjects=1)
    each_request(js, rec, max_ack_pending=3)


@scenario()
@pytest.mark.timed
def test_ends_when_full_before(js, rec):
    """max_ack_pending was reached by an earlier request."""
    filled(js, 6, subjects=1)
    each_request(js, rec, lambda name: js.fetch("S", name, {"batch": 3, "no_wait": True}, 3), max_ack_pending=3)


@scenario()
@pytest.mark.timed
def test_ends_when_paused(js, rec):
    filled(js, 6, subjects=1)
    each_request(js, rec, lambda name: js.raw("CONSUMER.PAUSE.S." + name, {"pause_until": "2100-01-01T00:00:00Z"}))


@scenario()
@pytest.mark.timed
def test_ends_beside_another(js, rec):
    """The heartbeat of another request ends those that do not wait."""
    filled(js, 6, subjects=1)
    others = {}

    def prepare(name):
        js.fetch("S", name, {"batch": 3, "no_wait": True}, 3)
        others[name] = js.begin("S", name, {"batch": 1, "expires": LONG, "idle_heartbeat": 1200 * MS})

    each_request(js, rec, prepare, max_ack_pending=3)


@scenario()
@pytest.mark.timed
def test_ends_in_overflow(js, rec):
    """Fewer messages are pending than the request wants to see."""
    filled(js, 6, subjects=1)
    each_request(js, rec, group={"group": "A", "min_pending": 5}, priority_groups=["A"], priority_policy="overflow")


@scenario()
@pytest.mark.timed
def test_ends_when_another_is_pinned(js, rec):
    filled(js, 6, subjects=1)
    each_request(js, rec, lambda name: js.fetch("S", name, {"batch": 1, "group": "A", "no_wait": True}), group={"group": "A"},
                 priority_groups=["A"], priority_policy="pinned_client")


@scenario()
@pytest.mark.timed
def test_ends_prioritized(js, rec):
    filled(js, 3, subjects=1)
    each_request(js, rec, group={"group": "A", "priority": 3}, priority_groups=["A"], priority_policy="prioritized", max_ack_pending=3)
