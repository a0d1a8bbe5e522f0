"""Priority groups of pull consumers, compared with nats-server: who is served, who is passed over, what they are told."""

import json
import time

import pytest

from harness import jetstream
from harness.jetstream import LONG, MS, Js, S, filled, masked, records, scenario

pytestmark = pytest.mark.replicated

GROUP = {"priority_groups": ["A"]}


def told(messages):
    """Bodies, and statuses with what they say is left of the request."""
    return [" ".join([one.status] + [value for name, value in one.headers if "Pending" in name]) if one.status
            else one.body.decode() for one in messages]


def ask(js, **body):
    return js.begin("S", "C", {"group": "A", "expires": LONG, **body})


def fetch(js, **body):
    return js.fetch("S", "C", {"group": "A", **body}, 1)


def bodies(js, sid, count):
    """The next messages of a request, without its heartbeats."""
    return [js.take(lambda one: isinstance(one, jetstream.Message) and one.sid == sid and one.body) for _ in range(count)]


def pin_of(js):
    return fetch(js, batch=1, expires=LONG)[0].header("Nats-Pin-Id")


@scenario()
def test_configs(js, rec):
    js.stream("S")
    for label, config in (("no groups", {"priority_policy": "overflow"}),
                          ("two groups", {"priority_policy": "overflow", "priority_groups": ["A", "B"]}),
                          ("a group twice", {"priority_policy": "overflow", "priority_groups": ["A", "A"]}),
                          ("bad name", {"priority_policy": "overflow", "priority_groups": ["a b"]}),
                          ("17 characters", {"priority_policy": "overflow", "priority_groups": ["a" * 17]}),
                          ("16 characters", {"priority_policy": "overflow", "priority_groups": ["a" * 16]}),
                          ("empty name", {"priority_policy": "overflow", "priority_groups": [""]}),
                          ("push", {"priority_policy": "overflow", "deliver_subject": "x", **GROUP}),
                          ("groups without a policy", GROUP), ("timeout without a policy", {"priority_timeout": S}),
                          ("overflow with timeout", {"priority_policy": "overflow", "priority_timeout": S, **GROUP}),
                          ("small timeout", {"priority_policy": "pinned_client", "priority_timeout": 1, **GROUP}),
                          ("negative timeout", {"priority_policy": "pinned_client", "priority_timeout": -5, **GROUP}),
                          ("unknown policy", {"priority_policy": "x", **GROUP}), ("none", {"priority_policy": "none"}),
                          ("pinned", {"priority_policy": "pinned_client", **GROUP}),
                          ("prioritized", {"priority_policy": "prioritized", "ack_policy": "all", **GROUP})):
        rec(label, js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {
            "durable_name": "C", "ack_policy": "explicit", **config}}))
        js.raw("CONSUMER.DELETE.S.C")


@scenario()
def test_updates(js, rec):
    """Not from pinned to another policy: nats-server keeps the pin then, and serves nobody."""
    filled(js, 20)
    for label, config in (("overflow", {"priority_policy": "overflow", "priority_groups": ["A"]}),
                          ("another group", {"priority_policy": "overflow", "priority_groups": ["B"]}), ("none", {}),
                          ("prioritized", {"priority_policy": "prioritized", "priority_groups": ["B"]}),
                          ("pinned", {"priority_policy": "pinned_client", "priority_groups": ["B"]}),
                          ("timeout", {"priority_policy": "pinned_client", "priority_groups": ["B"], "priority_timeout": LONG})):
        js.consumer("S", "C", **config)
        rec(label, [told(js.fetch("S", "C", {"batch": 1, "no_wait": True, **more}, 1)) for more in ({}, {"group": "B"})])
        rec(label + ", info", js.api("CONSUMER.INFO.S.C"))


@scenario()
def test_overflow(js, rec):
    js.stream("S")
    js.consumer("S", "C", priority_policy="overflow", **GROUP)
    plain, extra = ask(js, batch=2), ask(js, batch=10, min_pending=3)
    for i in range(8):
        js.store("s.x", str(i))
    rec("plain", told(js.collect(plain, 2)))
    rec("from 3 pending", told(js.collect(extra, 4)))
    behind = ask(js, batch=10, min_ack_pending=5)
    for i in range(4):
        js.store("s.x", str(i + 8))
    rec("from 5 unacked", told(js.collect(behind, 6, rest=True)))
    rec("more from 3 pending", told(js.collect(extra, 0, rest=True)))
    rec("info", js.about("S", "C"))


@scenario()
def test_minima(js, rec):
    filled(js, 10, subjects=1)
    js.consumer("S", "C", priority_policy="overflow", **GROUP)
    for pending, unacked, met in ((20, 0, False), (0, 20, False), (20, 20, False), (5, 20, True), (20, 1, True), (10, 0, False),
                                  (9, 0, False), (8, 1, True), (9, 1, True), (-1, 0, True)):
        body = {name: value for name, value in (("min_pending", pending), ("min_ack_pending", unacked)) if value}
        rec("%d pending, %d unacked" % (pending, unacked), told(fetch(js, batch=1, expires=LONG if met else 200 * MS, **body)))
    rec("unmet, no wait", told(fetch(js, batch=1, no_wait=True, min_pending=50)))
    rec("unmet, no wait, expires", told(fetch(js, batch=2, no_wait=True, min_ack_pending=50, expires=200 * MS)))


@scenario()
@pytest.mark.timed
def test_pin(js, rec):
    """The pinned client falls silent, and another one takes its place."""
    filled(js, 30, subjects=1)
    events = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.*.S.C")
    js.consumer("S", "C", priority_policy="pinned_client", priority_timeout=2 * S, **GROUP)
    start = time.monotonic()
    one, two = ask(js, batch=2, idle_heartbeat=300 * MS), ask(js, batch=2, idle_heartbeat=300 * MS)
    got = bodies(js, one, 2)
    first = got[0].header("Nats-Pin-Id")
    rec("first", (told(got), got[1].header("Nats-Pin-Id") == first))
    rec("another one, no wait", told(fetch(js, batch=1, no_wait=True)))
    after = bodies(js, two, 2)
    rec("in time", 1.9 < time.monotonic() - start < 4)
    second = after[0].header("Nats-Pin-Id")
    rec("second", (told(after), second not in (None, first)))
    advisories = []
    for _ in range(2): # until the second pin has ended, too
        advisories += js.collect(events, 9, last=lambda one: ".UNPINNED." in one.subject)
    rec("stale id", told(fetch(js, batch=3, expires=LONG, id=first, max_bytes=1000)))
    rec("its id", told(fetch(js, batch=1, expires=LONG, id=second)))
    js.raw("CONSUMER.UNPIN.S.C", {"group": "A"})
    rec("info", js.about("S", "C"))
    rec("advisories", [(one.subject, masked(json.loads(one.body))) for one in advisories + js.collect(events, 0, rest=True)])


@scenario()
def test_stale_requests(js, rec):
    """Requests with the id of a pin that ended are told so with the next message."""
    js.stream("S")
    js.consumer("S", "C", priority_policy="pinned_client", priority_timeout=LONG, **GROUP)
    js.store("s.x", "0")
    old = pin_of(js)
    before, other, behind = ask(js, batch=5, id=old, max_bytes=1000), ask(js, batch=1), ask(js, batch=3, id=old)
    js.flush()
    js.raw("CONSUMER.UNPIN.S.C", {"group": "A"})
    rec("at once", told(js.collect(before, 0, rest=True)))
    for i, counts in ((1, (1, 1, 0)), (2, (0, 0, 1))):
        js.store("s.x", str(i))
        rec("message %d" % i, [told(js.collect(sid, count, rest=True)) for sid, count in zip((before, other, behind), counts)])


@scenario()
def test_passed_over(js, rec):
    """Requests without the id while somebody is pinned."""
    filled(js, 20, subjects=1)
    js.consumer("S", "C", priority_policy="pinned_client", priority_timeout=LONG, **GROUP)
    pinned = pin_of(js)
    for label, body in (("no wait", {"no_wait": True}), ("no wait, 5", {"no_wait": True, "batch": 5}),
                        ("no wait, expires", {"no_wait": True, "expires": 200 * MS}), ("expires", {"expires": 200 * MS}),
                        ("no wait, bytes", {"no_wait": True, "max_bytes": 500}), ("5 and bytes", {"batch": 5, "expires": 200 * MS, "max_bytes": 500})):
        rec(label, told(fetch(js, **body)))
    sid = ask(js, batch=2, id=pinned, max_bytes=10000) # the id that each message carries costs nothing
    rec("bytes of the pinned one", told(js.collect(sid, 3)))


@scenario()
def test_prioritized(js, rec):
    filled(js, 6, subjects=1)
    js.consumer("S", "C", priority_policy="prioritized", **GROUP)
    rec("alone", told(js.collect(ask(js, batch=6, priority=5), 6)))
    low, high = ask(js, batch=4, priority=5), ask(js, batch=2, priority=0)
    js.flush()
    for i in range(4):
        js.store("s.x", str(i))
    rec("high, low", [told(js.collect(high, 2)), told(js.collect(low, 2))])
    rec("min pending", told(fetch(js, batch=1, no_wait=True, min_pending=1)))
    rec("id", told(fetch(js, batch=1, no_wait=True, id="x")))


@scenario()
def test_after_restart(js, rec, running):
    filled(js, 5, subjects=1)
    js.consumer("S", "C", priority_policy="pinned_client", priority_timeout=LONG, **GROUP)
    old = pin_of(js)
    jetstream.restart(running, 15)
    with Js(running) as again:
        rec("info", again.about("S", "C")["priority_groups"])
        rec("old id", told(fetch(again, batch=1, expires=LONG, id=old)))
        rec("no id", records(fetch(again, batch=1, expires=LONG)))
