"""Consumers, compared with nats-server: pull statuses, push, flow control, priority groups."""

import json
import time

import pytest

from harness import jetstream, timing
from harness.jetstream import LONG, MS, Js, S, filled, masked, records, scenario, wait_for

pytestmark = pytest.mark.replicated


# Records in which ringbus is another on purpose.
DIFFERS = {
    # When something was acked last is known after a restart, too.
    "after_restart/floor": {"consumer_seq": 2, "stream_seq": 2, "last_active": "<last_active>"},
}


@scenario()
def test_pull(js, rec):
    filled(js)
    js.consumer("S", "C")
    rec("no body", records(js.fetch("S", "C")))
    rec("number", records(js.fetch("S", "C", "2", 2)))
    rec("text", records(js.fetch("S", "C", "what?", 1)))
    rec("batch 0", records(js.fetch("S", "C", {"batch": 0, "no_wait": True}, 1, rest=True)))
    rec("object", records(js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)))
    rec("info", js.about("S", "C"))
    js.fetch("S", "C", "3", 3)
    rec("nothing, no wait", records(js.fetch("S", "C", {"batch": 2, "no_wait": True})))
    rec("nothing, expires", records(js.fetch("S", "C", {"batch": 2, "expires": 200 * MS})))
    rec("nothing, no wait and expires", records(js.fetch("S", "C", {"batch": 2, "no_wait": True, "expires": 200 * MS})))
    rec("nothing, two heartbeats", records(js.fetch("S", "C", {"batch": 2, "expires": LONG, "idle_heartbeat": 100 * MS}, 2)))
    waits = js.begin("S", "C", {"batch": 2, "expires": LONG})
    rec("waiting", wait_for(lambda: js.raw("CONSUMER.INFO.S.C")["num_waiting"] == 1) and js.about("S", "C"))
    js.store("s.1", "late")
    rec("arrives", records(js.collect(waits, 1)))
    js.unsubscribe(waits)
    js.store("s.1", "after the interest went")
    rec("still undelivered", [js.raw("CONSUMER.INFO.S.C")[key] for key in ("num_pending", "num_ack_pending")])
    rec("unknown consumer", [one.record() for one in js.fetch("S", "X")])
    rec("level", records(js.fetch("S", "C", "1", headers={"Nats-Required-Api-Level": "99"})))


@scenario()
@pytest.mark.timed
def test_pull_expires(js, rec):
    """What comes before a request expires."""
    filled(js)
    js.consumer("S", "C")
    js.fetch("S", "C", "7", 7)
    rec("batch beyond the end, expires", records(js.fetch("S", "C", {"batch": 20, "expires": 1000 * MS}, 20)))
    rec("nothing, heartbeat", records(js.fetch("S", "C", {"batch": 2, "expires": 5500 * MS, "idle_heartbeat": 2 * S}, 3)))
    js.consumer("S", "P", max_ack_pending=1)
    rec("at max ack pending", [one.status or one.body.decode() for one in js.fetch(
        "S", "P", {"batch": 3, "no_wait": True, "expires": 1000 * MS}, 2)])


@scenario()
@pytest.mark.timed
def test_pull_expires_paused(js, rec):
    filled(js, 3)
    js.consumer("S", "C")
    js.raw("CONSUMER.PAUSE.S.C", {"pause_until": "2060-01-01T00:00:00Z"})
    rec("paused, heartbeats", records(js.fetch("S", "C", {"batch": 1, "expires": 5500 * MS, "idle_heartbeat": 2 * S}, 3)))


@scenario()
def test_pull_refusals(js, rec):
    filled(js)
    js.consumer("S", "C", max_batch=5, max_expires=S, max_bytes=200, max_waiting=2)
    js.consumer("S", "PUSH", deliver_subject="push")
    for label, body in (("cut json", '{"batch":1'), ("wrong type", '{"batch":"x"}'), ("unknown field", '{"batch":1,"nope":2}'),
                        ("heartbeat too large", {"batch": 1, "expires": LONG, "idle_heartbeat": LONG // 2 + 1}),
                        ("heartbeat without expires", {"batch": 1, "idle_heartbeat": 100 * MS}),
                        ("heartbeat half", {"batch": 1, "expires": LONG, "idle_heartbeat": LONG // 2}),
                        ("batch", {"batch": 6, "expires": LONG}), ("expires", {"batch": 1, "expires": 2 * S}),
                        ("bytes", {"batch": 1, "expires": LONG, "max_bytes": 201}), ("negative batch", {"batch": -1, "expires": LONG}),
                        ("negative expires", {"batch": 1, "expires": -S}), ("group without priority", {"batch": 1, "group": "A"}),
                        ("min pending", {"batch": 1, "min_pending": 1}), ("min ack pending", {"batch": 1, "min_ack_pending": 1}),
                        ("id", {"batch": 1, "id": "x"}), ("priority", {"batch": 1, "priority": 3}),
                        ("priority above 9", {"batch": 1, "priority": 12}), ("negative priority", {"batch": 1, "priority": -1}),
                        ("negative expires, no wait", {"batch": 1, "expires": -S, "no_wait": True}),
                        ("array", "[]"), ("blank", " "), ("large number", "99"), ("negative number", "-1")):
        js.raw("CONSUMER.DELETE.S.C") # each begins anew: what one of them takes is no matter to the next
        js.consumer("S", "C", max_batch=5, max_expires=S if label == "expires" else LONG, max_bytes=200, max_waiting=2)
        rec(label, records(js.fetch("S", "C", body, 1)))
    rec("push consumer", records(js.fetch("S", "PUSH")))
    js.consumer("S", "E", deliver_policy="new", max_waiting=2)
    sids = [js.begin("S", "E", {"batch": 1, "expires": LONG}) for _ in range(2)]
    rec("one too many", records(js.fetch("S", "E", {"batch": 1, "expires": LONG})))
    rec("one too many, with heartbeat", records(js.fetch("S", "E", {"batch": 1, "expires": LONG, "idle_heartbeat": 200 * MS}, 0, rest=True)))
    rec("waiting", js.raw("CONSUMER.INFO.S.E")["num_waiting"])
    js.raw("CONSUMER.DELETE.S.E")
    rec("deleted", [records(js.collect(sid, 1)) for sid in sids])


@scenario()
def test_pull_bytes(js, rec):
    filled(js, 10, subjects=1)
    js.consumer("S", "C", ack_policy="none")
    rec("one does not fit", records(js.fetch("S", "C", {"batch": 2, "max_bytes": 10, "expires": LONG}, 1)))
    rec("some fit", [one.status or one.body.decode() for one in
                     js.fetch("S", "C", {"batch": 10, "max_bytes": 150, "expires": LONG}, 4, rest=True)])
    rec("all of the batch", [one.record() for one in js.fetch("S", "C", {"batch": 1, "max_bytes": 1000, "expires": LONG}, 2, rest=True)])
    rec("info", js.about("S", "C"))


@scenario()
def test_pull_no_wait(js, rec):
    filled(js, 3)
    js.consumer("S", "C")
    rec("more than there is", [one.status or one.body.decode() for one in js.fetch("S", "C", {"batch": 5, "no_wait": True}, 4)])
    js.consumer("S", "D")
    rec("more than there is, expires", [one.status or one.body.decode() for one in js.fetch(
        "S", "D", {"batch": 5, "no_wait": True, "expires": LONG}, 4)])
    js.consumer("S", "Q")
    sid = js.begin("S", "Q", {"batch": 50, "expires": LONG})
    js.collect(sid, 3)
    js.store("s.0", "fourth")
    js.collect(sid, 1)
    rec("requests are before", records(js.fetch("S", "Q", {"batch": 1, "no_wait": True}, 1)))


@scenario()
def test_round_robin(js, rec):
    filled(js, 0)
    js.consumer("S", "C", ack_policy="none")
    first = js.begin("S", "C", {"batch": 3, "expires": LONG})
    second = js.begin("S", "C", {"batch": 2, "expires": LONG})
    wait_for(lambda: js.raw("CONSUMER.INFO.S.C")["num_waiting"] == 2)
    for i in range(5):
        js.store("s.x", str(i))
    rec("first", [one.body.decode() for one in js.collect(first, 3)])
    rec("second", [one.body.decode() for one in js.collect(second, 2)])
    rec("waiting", js.raw("CONSUMER.INFO.S.C")["num_waiting"])


@scenario()
def test_start_positions(js, rec):
    filled(js, 9, subjects=3)
    js.raw("STREAM.MSG.DELETE.S", {"seq": 1})
    js.raw("STREAM.MSG.DELETE.S", {"seq": 5})
    when = js.raw("STREAM.MSG.GET.S", {"seq": 4})["message"]["time"]
    number = 0
    for label, config in (("all", {}), ("last", {"deliver_policy": "last"}), ("new", {"deliver_policy": "new"}),
                          ("sequence 5", {"deliver_policy": "by_start_sequence", "opt_start_seq": 5}),
                          ("sequence 1", {"deliver_policy": "by_start_sequence", "opt_start_seq": 1}),
                          ("sequence 50", {"deliver_policy": "by_start_sequence", "opt_start_seq": 50}),
                          ("time of 4", {"deliver_policy": "by_start_time", "opt_start_time": when}),
                          ("time past", {"deliver_policy": "by_start_time", "opt_start_time": "2001-01-01T00:00:00Z"}),
                          ("time future", {"deliver_policy": "by_start_time", "opt_start_time": "2060-01-01T00:00:00Z"}),
                          ("last per subject", {"deliver_policy": "last_per_subject", "filter_subject": "s.>"}),
                          ("last per subject of some", {"deliver_policy": "last_per_subject", "filter_subjects": ["s.0", "s.2"]}),
                          ("last of filter", {"deliver_policy": "last", "filter_subject": "s.1"}),
                          ("last of filters", {"deliver_policy": "last", "filter_subjects": ["s.0", "s.1"]}),
                          ("last of none", {"deliver_policy": "last", "filter_subject": "s.none"}),
                          ("filter", {"filter_subject": "s.1"}), ("filters", {"filter_subjects": ["s.0", "s.2"]}),
                          ("filter wild", {"filter_subject": "*.0"}), ("filter of none", {"filter_subject": "s.none"}),
                          ("sequence of filter", {"deliver_policy": "by_start_sequence", "opt_start_seq": 3, "filter_subject": "s.0"}),
                          ("time of filter", {"deliver_policy": "by_start_time", "opt_start_time": when, "filter_subject": "s.2"})):
        number += 1
        name = "C%d" % number
        made = js.consumer("S", name, ack_policy="none", **config)
        rec(label + ", created", masked({key: made[key] for key in ("delivered", "ack_floor", "num_pending")}))
        rec(label, [one.status or masked(one.reply).replace(name, "C") for one in js.fetch("S", name, {"batch": 9, "no_wait": True}, 10, rest=True)])
    js.stream("E")
    for policy in ("all", "last", "new"):
        made = js.consumer("E", policy, deliver_policy=policy)
        rec("empty, " + policy, masked({key: made[key] for key in ("delivered", "ack_floor", "num_pending")}))


@scenario()
def test_pending_counts(js, rec):
    filled(js, 10, subjects=3)
    for name, config in (("ALL", {}), ("F", {"filter_subject": "s.1"}), ("M", {"filter_subjects": ["s.0", "s.2"]}),
                         ("L", {"deliver_policy": "last_per_subject", "filter_subject": "s.*"})):
        js.consumer("S", name, **config)

    def counts():
        return {name: js.raw("CONSUMER.INFO.S." + name)["num_pending"] for name in ("ALL", "F", "M", "L")}

    rec("at first", counts())
    for name in ("ALL", "F", "M", "L"):
        js.fetch("S", name, {"batch": 2, "expires": LONG}, 2)
    rec("two delivered", counts())
    js.store("s.1", "more")
    rec("one more of s.1", counts())
    js.raw("STREAM.MSG.DELETE.S", {"seq": 8})
    rec("8 deleted", counts())
    js.raw("STREAM.MSG.DELETE.S", {"seq": 1})
    rec("1 deleted", (counts(), {name: js.raw("CONSUMER.INFO.S." + name)["num_ack_pending"] for name in ("ALL", "F", "M", "L")}))
    js.raw("STREAM.PURGE.S", {"filter": "s.2"})
    rec("s.2 purged", wait_for(lambda: js.raw("CONSUMER.INFO.S.M")["num_pending"] < 4) and counts())
    js.raw("STREAM.PURGE.S", {"seq": 7})
    rec("purged below 7", [js.about("S", name) for name in ("ALL", "F", "M")])
    js.raw("STREAM.PURGE.S")
    rec("purged", [js.about("S", name) for name in ("ALL", "F", "M", "L")])
    js.store("s.0", "again")
    rec("one again", counts())


@scenario()
def test_push(js, rec):
    filled(js, 3)
    js.consumer("S", "C", deliver_subject="push.c")
    rec("nobody", js.about("S", "C"))
    sid = js.subscribe("push.c")
    got = js.collect(sid, 3)
    rec("delivered", records(got))
    rec("bound", js.about("S", "C"))
    js.request(got[0].reply, "+ACK")
    js.store("s.x", "live")
    rec("live", records(js.collect(sid, 1)))
    js.unsubscribe(sid)
    rec("unbound", wait_for(lambda: "push_bound" not in js.raw("CONSUMER.INFO.S.C")))
    js.store("s.x", "while away")
    sid = js.subscribe("push.c")
    rec("after coming back", records(js.collect(sid, 1)))
    js.consumer("S", "G", deliver_subject="push.g", deliver_group="workers", ack_policy="none")
    plain = js.subscribe("push.g")
    rec("plain subscriber of a group", [records(js.collect(plain, 0, rest=True)), "push_bound" in js.raw("CONSUMER.INFO.S.G")])
    js.unsubscribe(plain)
    one, two = js.subscribe("push.g", "workers"), js.subscribe("push.g", "workers")
    found = [js.take(lambda message: isinstance(message, jetstream.Message) and message.sid in (one, two)) for _ in range(5)]
    rec("group gets each once", sorted(message.body.decode() for message in found))
    js.consumer("S", "H", deliver_subject="push.h", headers_only=True, ack_policy="none")
    heads = js.subscribe("push.h")
    got = js.collect(heads, 5)
    js.store("s.x", "12 bytes now", {"A": "b"})
    rec("headers only", records(got + js.collect(heads, 1)))


def without_heartbeats(js, sid, count):
    """The next messages that are no heartbeats, which may come at any time."""
    return [wait_for(lambda: (one := js.next(sid)).status != "100 Idle Heartbeat" and one) for _ in range(count)]


@scenario()
def test_push_heartbeat(js, rec):
    filled(js, 2)
    js.consumer("S", "C", deliver_subject="push.c", idle_heartbeat=300 * MS, ack_policy="none")
    sid = js.subscribe("push.c")
    rec("messages, then heartbeats", records(without_heartbeats(js, sid, 2) + js.collect(sid, 2)))
    js.raw("STREAM.MSG.DELETE.S", {"seq": 2})
    js.store("s.x", "third")
    rec("third", records(without_heartbeats(js, sid, 1) + js.collect(sid, 1)))


@scenario()
def test_flow_control(js, rec):
    js.stream("S", storage="memory")
    for i in range(100):
        js.store("s.x", "x" * 65536)
    js.consumer("S", "C", deliver_subject="push.c", idle_heartbeat=300 * MS, flow_control=True, ack_policy="none")
    sid = js.subscribe("push.c")
    count, requests, sizes, stalled = 0, [], [], []
    while count < 100:
        one = js.next(sid)
        count += not one.status
        if one.status == "100 FlowControl Request":
            requests.append(one)
            sizes.append(count)
            if stalled:
                js.publish(one.reply, "")
        elif not stalled and count >= 32 and one.header("Nats-Consumer-Stalled"): # the first request is open, and the window of 2 MB full
            stalled = [one.record()]
            rec("stopped while it waits", count < 60)
            js.publish(requests[0].reply, "")
    rec("all came", count)
    rec("requests", (masked(requests[0].record()), len(requests) >= 2))
    rec("first request after", sizes[0])
    rec("stalled", stalled)


@scenario()
def test_flow_control_policy(js, rec):
    filled(js, 6, subjects=1)
    answer = js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {
        "durable_name": "C", "ack_policy": "flow_control", "deliver_subject": "push.c", "idle_heartbeat": S, "flow_control": True,
        "max_ack_pending": 3}})
    rec("create", answer)
    sid = js.subscribe("push.c")
    got = without_heartbeats(js, sid, 4)
    rec("three and a request", [one.status or one.body.decode() for one in got])
    if len(got) == 4:
        js.publish(got[3].reply, "", {"Nats-Last-Consumer": "3", "Nats-Last-Stream": "3"})
        rec("then", [one.status or one.body.decode() for one in without_heartbeats(js, sid, 3)])
        wait_for(lambda: js.raw("CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 3) # ringbus: once it is on disk
        rec("info", js.about("S", "C"))


@scenario()
def test_rate_limit(js, rec):
    js.stream("S")
    for _ in range(3):
        js.store("s.x", "x" * 1000)
    js.consumer("S", "R", deliver_subject="push.r", rate_limit_bps=8 * 4000, ack_policy="none")
    rec("limited", len(js.collect(js.subscribe("push.r"), 3)))


@scenario()
@pytest.mark.timed
def test_replay(js, rec):
    js.stream("S")
    for _ in range(3):
        js.store("s.x", "x" * 1000)
        timing.pause(1)
    js.consumer("S", "O", deliver_subject="push.o", replay_policy="original", ack_policy="none")
    start = time.monotonic()
    sid = js.subscribe("push.o")
    rec("original", [len(one.body) for one in js.collect(sid, 3)])
    rec("original takes its time", 1.5 < time.monotonic() - start < 4)


@scenario()
def test_inactivity(js, rec):
    js.stream("S")
    js.consumer("S", "D")
    js.subscribe("push.b")
    sid = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.DELETED.>")
    answer = js.raw("CONSUMER.CREATE.S.E", {"stream_name": "S", "config": {"name": "E", "ack_policy": "explicit",
                                                                           "inactive_threshold": 500 * MS}})
    rec("created", masked(answer))
    js.raw("CONSUMER.CREATE.S.P", {"stream_name": "S", "config": {"name": "P", "deliver_subject": "push.p", "inactive_threshold": 500 * MS}})
    js.raw("CONSUMER.CREATE.S.B", {"stream_name": "S", "config": {"name": "B", "deliver_subject": "push.b", "inactive_threshold": 500 * MS}})
    wait_for(lambda: js.raw("CONSUMER.NAMES.S")["total"] == 2)
    rec("left", js.api("CONSUMER.NAMES.S"))
    rec("advisories", sorted(json.dumps(masked(json.loads(one.body)), sort_keys=True) for one in js.collect(sid, 2)))
    rec("default threshold", js.api("CONSUMER.CREATE.S.X", {"stream_name": "S", "config": {"name": "X"}})["config"])


@scenario()
def test_pause(js, rec):
    filled(js, 3)
    js.consumer("S", "C")
    rec("pause", js.api("CONSUMER.PAUSE.S.C", {"pause_until": "2060-01-01T00:00:00Z"}))
    rec("paused, pull", records(js.fetch("S", "C", {"batch": 1, "expires": 300 * MS}, 1)))
    rec("paused, no wait", records(js.fetch("S", "C", {"batch": 1, "no_wait": True}, 1)))
    js.raw("CONSUMER.PAUSE.S.C", {}) # a pull that waits already may not notice in nats-server
    rec("resumed", records(js.fetch("S", "C", {"batch": 1, "expires": LONG})))
    soon = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 2))
    js.raw("CONSUMER.PAUSE.S.C", {"pause_until": soon})
    rec("resumes alone", records(js.fetch("S", "C", {"batch": 1, "expires": LONG}, 1)))
    js.consumer("S", "H", deliver_subject="push.h", idle_heartbeat=200 * MS, ack_policy="none", pause_until="2060-01-01T00:00:00Z")
    sid = js.subscribe("push.h")
    rec("push, paused", records(js.collect(sid, 2)))


@scenario()
def test_gone_messages(js, rec):
    """What is deleted while it waits for an ack."""
    filled(js, 6, subjects=1)
    js.consumer("S", "C")
    sid = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>")
    js.fetch("S", "C", {"batch": 4, "expires": LONG}, 4)
    js.raw("STREAM.MSG.DELETE.S", {"seq": 3})
    js.raw("STREAM.PURGE.S", {"seq": 2})
    got = js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    js.consumer("S", "C", ack_wait=400 * MS)
    got += js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    rec("left", sorted(one.body.decode() for one in got))
    rec("advisories", sorted(json.dumps(masked(json.loads(one.body)), sort_keys=True) for one in js.collect(sid, 1, rest=True)))
    rec("info", {key: js.about("S", "C")[key] for key in ("num_pending",)})


@scenario()
def test_overflow(js, rec):
    filled(js, 10)
    js.consumer("S", "C", priority_policy="overflow", priority_groups=["A"])
    for label, body in (("no group", {"batch": 1, "no_wait": True}), ("other group", {"batch": 1, "no_wait": True, "group": "B"}),
                        ("plain", {"batch": 1, "no_wait": True, "group": "A"}),
                        ("min pending met", {"batch": 1, "expires": LONG, "group": "A", "min_pending": 5}),
                        ("min pending not met", {"batch": 1, "expires": 300 * MS, "group": "A", "min_pending": 50}),
                        ("min ack pending met", {"batch": 1, "expires": LONG, "group": "A", "min_ack_pending": 1}),
                        ("min ack pending not met", {"batch": 1, "expires": 300 * MS, "group": "A", "min_ack_pending": 50}),
                        ("id", {"batch": 1, "no_wait": True, "group": "A", "id": "x"}),
                        ("priority", {"batch": 1, "no_wait": True, "group": "A", "priority": 2}),
                        ("priority too high", {"batch": 1, "no_wait": True, "group": "A", "priority": 12})):
        rec(label, records(js.fetch("S", "C", body, 1)))
    rec("info", js.about("S", "C"))


@scenario()
def test_pinned(js, rec):
    filled(js, 20)
    events = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.*.S.C")
    js.consumer("S", "C", priority_policy="pinned_client", priority_groups=["A"], priority_timeout=LONG)
    rec("info, unpinned", js.about("S", "C"))
    first = js.fetch("S", "C", {"batch": 2, "expires": LONG, "group": "A"}, 2)
    rec("first is pinned", records(first))
    pin = first[0].header("Nats-Pin-Id")
    rec("info, pinned", js.about("S", "C"))
    rec("without id waits", records(js.fetch("S", "C", {"batch": 1, "expires": 300 * MS, "group": "A"}, 1)))
    rec("wrong id", records(js.fetch("S", "C", {"batch": 1, "expires": LONG, "group": "A", "id": "wrong"}, 1)))
    rec("right id", records(js.fetch("S", "C", {"batch": 1, "expires": LONG, "group": "A", "id": pin}, 1)))
    rec("min pending", records(js.fetch("S", "C", {"batch": 1, "expires": LONG, "group": "A", "min_pending": 1}, 1)))
    sid = js.begin("S", "C", {"batch": 1, "expires": LONG, "group": "A"})
    rec("unpin", js.api("CONSUMER.UNPIN.S.C", {"group": "A"}))
    second = js.collect(sid, 1)
    rec("next is pinned", [second[0].header("Nats-Pin-Id") not in (None, pin), second[0].body.decode()])
    rec("stale id", records(js.fetch("S", "C", {"batch": 1, "expires": LONG, "group": "A", "id": pin}, 1)))
    rec("unpin of another group", js.api("CONSUMER.UNPIN.S.C", {"group": "B"}))
    rec("advisories", [masked(json.loads(one.body)) for one in js.collect(events, 4, rest=True)])


@scenario()
def test_pin_timeout(js, rec):
    filled(js, 2)
    events = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.*.S.C")
    js.consumer("S", "C", priority_policy="pinned_client", priority_groups=["A"], priority_timeout=500 * MS)
    start = time.monotonic()
    first, second = (js.fetch("S", "C", {"batch": 1, "expires": LONG, "group": "A"})[0].header("Nats-Pin-Id") for _ in range(2))
    rec("after the timeout", (time.monotonic() - start > 0.49, second not in (None, first)))
    rec("advisories", [masked(json.loads(one.body)) for one in js.collect(events, 4)])


@scenario()
def test_prioritized(js, rec):
    filled(js, 0)
    js.consumer("S", "C", priority_policy="prioritized", priority_groups=["A"], ack_policy="none")
    sids = {}
    for label, priority in (("five", 5), ("one", 1), ("nine", 9), ("one again", 1), ("none", None)):
        body = {"batch": 1, "expires": LONG, "group": "A"}
        if priority is not None:
            body["priority"] = priority
        sids[js.begin("S", "C", body)] = label
    wait_for(lambda: js.raw("CONSUMER.INFO.S.C")["num_waiting"] == 5)
    order = []
    for i in range(5):
        js.store("s.x", "m%d" % i)
        one = js.take(lambda one: isinstance(one, jetstream.Message) and one.sid in sids)
        order.append(sids[one.sid])
    rec("order", order)
    rec("out of range", records(js.fetch("S", "C", {"batch": 1, "no_wait": True, "group": "A", "priority": 10}, 1)))
    rec("negative", records(js.fetch("S", "C", {"batch": 1, "no_wait": True, "group": "A", "priority": -1}, 1)))


@scenario()
def test_updates_that_matter(js, rec):
    filled(js, 10)
    js.consumer("S", "C", filter_subject="s.0")
    rec("one", [one.body.decode() for one in js.fetch("S", "C", {"batch": 1, "expires": LONG})])
    js.consumer("S", "C", filter_subject="s.1")
    rec("info after", js.about("S", "C"))
    rec("two", [one.body.decode() for one in js.fetch("S", "C", {"batch": 3, "expires": LONG}, 3)])
    js.consumer("S", "C")
    rec("info unfiltered", js.about("S", "C"))
    rec("three", [one.body.decode() for one in js.fetch("S", "C", {"batch": 3, "expires": LONG}, 3)])
    js.consumer("S", "W")
    js.fetch("S", "W", {"batch": 1, "expires": LONG})
    js.consumer("S", "W", ack_wait=LONG // 2)
    rec("shorter ack wait", sorted(masked(one.reply) for one in js.fetch("S", "W", {"batch": 2, "expires": LONG}, 2)))
    js.consumer("S", "D", deliver_subject="push.d")
    old = js.subscribe("push.d")
    js.collect(old, 10)
    rec("deliver subject in use", js.api("CONSUMER.CREATE.S.D", {"stream_name": "S", "config": {
        "durable_name": "D", "ack_policy": "explicit", "deliver_subject": "push.e"}}))
    js.unsubscribe(old)
    wait_for(lambda: "push_bound" not in js.raw("CONSUMER.INFO.S.D"))
    js.consumer("S", "D", deliver_subject="push.e")
    new = js.subscribe("push.e")
    js.store("s.x", "elsewhere")
    rec("new deliver subject", [one.body.decode() for one in js.collect(new, 1)])


@scenario()
def test_reset(js, rec):
    filled(js, 6, subjects=1)
    js.consumer("S", "C")
    for one in js.fetch("S", "C", {"batch": 4, "expires": LONG}, 4)[:2]:
        js.request(one.reply, "+ACK")
    rec("reset", js.api("CONSUMER.RESET.S.C"))
    rec("again from the floor", records(js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)))
    rec("reset to 5", js.api("CONSUMER.RESET.S.C", {"seq": 5}))
    rec("from 5", records(js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)))
    rec("reset to 1", js.api("CONSUMER.RESET.S.C", {"seq": 1}))
    rec("from 1", records(js.fetch("S", "C", {"batch": 1, "expires": LONG})))


@scenario()
def test_reset_last_per_subject(js, rec):
    """A reset finds the last message of each subject behind the floor, also those that were stored after the consumer was made."""
    filled(js, 4)
    js.consumer("S", "C", deliver_policy="last_per_subject", filter_subject="s.*")
    for subject in ("s.0", "s.2", "s.2"):
        js.store(subject, "later")
    got = js.fetch("S", "C", {"batch": 9, "no_wait": True}, 5)
    rec("before", records(got))
    js.request(got[0].reply, "+ACK")
    rec("reset", js.api("CONSUMER.RESET.S.C"))
    rec("not acknowledged", records(js.fetch("S", "C", {"batch": 9, "no_wait": True}, 9, rest=True)))
    js.store("s.3", "last")
    got = js.fetch("S", "C", {"batch": 9, "no_wait": True}, 1)
    rec("goes on", records(got))
    js.request(got[0].reply, "+ACK")
    rec("reset again", js.api("CONSUMER.RESET.S.C"))
    rec("the same", records(js.fetch("S", "C", {"batch": 9, "no_wait": True}, 9, rest=True)))


@scenario()
def test_reset_forwards(js, rec):
    """Messages that a reset skips are released where the last consumer that needs them decides."""
    filled(js, 0, retention="interest")
    js.consumer("S", "C")
    js.consumer("S", "D", filter_subject="s.1")
    for i in range(8):
        js.store("s.%d" % (i % 2), str(i + 1))
    js.fetch("S", "C", {"batch": 2, "no_wait": True}, 2)
    rec("reset", js.api("CONSUMER.RESET.S.C", {"seq": 5}))
    rec("state", wait_for(lambda: js.raw("STREAM.INFO.S")["state"]["messages"] == 6) and js.state("S"))
    rec("from 5", records(js.fetch("S", "C", {"batch": 1, "no_wait": True})))


@scenario()
def test_after_restart(js, rec, running):
    """Confirmed acks hold over SIGTERM; what was not acked comes again."""
    filled(js, 8, subjects=1)
    js.consumer("S", "C")
    js.consumer("S", "P", deliver_subject="push.p", ack_policy="all")
    got = js.fetch("S", "C", {"batch": 5, "expires": LONG}, 5)
    for one in (got[0], got[1], got[3]):
        js.request(one.reply, "+ACK")
    js.consumer("S", "C", ack_wait=S)
    js.linger(0.5)
    jetstream.restart(running, 15)
    with Js(running) as again:
        rec("floor", again.about("S", "C")["ack_floor"])
        found = []
        for _ in range(5): # each is acknowledged before the next request, so none comes twice
            found += again.fetch("S", "C")
            again.request(found[-1].reply, "+ACK")
        rec("not acked, and new", sorted(one.body.decode() for one in found))
        rec("times delivered", sorted(masked(one.reply).split(".")[4] for one in found))
        sid = again.subscribe("push.p")
        rec("push", [one.body.decode() for one in again.collect(sid, 8)])


@scenario()
def test_wildcard_listener(js, rec):
    """A wildcard alone is no interest in nats-server; beside a plain subscription it hears what that one does."""
    filled(js, 2)
    wild = js.subscribe("some.>")
    js.consumer("S", "C", deliver_subject="some.deep.subject")
    rec("wildcard alone", (records(js.collect(wild, 0, rest=True)), "push_bound" in js.raw("CONSUMER.INFO.S.C")))
    plain = js.subscribe("some.deep.subject")
    got = js.collect(plain, 2)
    rec("plain", records(got))
    rec("wildcard", records(js.collect(wild, 2)))
    if got:
        js.publish(got[0].reply, "")
    rec("acked without a reply", wait_for(lambda: js.raw("CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 1))


@scenario()
def test_zero_time(js, rec):
    """Go's zero time is a time like others where its documents have a pointer: clients send it."""
    zero = "0001-01-01T00:00:00Z"
    js.stream("S")
    js.store("s.1", "x")
    for policy in ("all", "new", "last_per_subject", "by_start_sequence", "by_start_time"):
        config = {"name": "c", "deliver_policy": policy, "opt_start_time": zero, "inactive_threshold": LONG}
        rec("start with " + policy, js.api("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config}))
    rec("what it gets", [one.record() for one in js.fetch("S", "c", {"batch": 1, "no_wait": True})])
    rec("the same again", js.api("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config}))
    rec("pause", js.api("CONSUMER.CREATE.S.d", {"stream_name": "S", "config": {"name": "d", "pause_until": zero}}))
    rec("get", js.api("STREAM.MSG.GET.S", {"start_time": zero}))
    rec("source", js.api("STREAM.CREATE.T", {"name": "T", "sources": [{"name": "S", "opt_start_time": zero}]})["config"]["sources"])


@scenario()
@pytest.mark.timed
def test_thresholds(js, rec):
    """How long an ephemeral consumer may idle stays said when it is asked for again, and when it is updated."""
    js.stream("S")
    js.stream("L", consumer_limits={"inactive_threshold": 20 * S})
    for stream, member, action in ((a, b, c) for a in "SL" for b in ("name", "durable_name") for c in ("", "create", "update")):
        answers = []
        for more in ({"inactive_threshold": 10 * S}, {}, {"description": "d"}, {"inactive_threshold": 7 * S}):
            answer = js.raw("CONSUMER.CREATE.%s.c" % stream, {"stream_name": stream, "action": action if answers else "",
                                                              "config": {member: "c", **more}})
            answers.append(answer.get("error") or answer["config"].get("inactive_threshold"))
        rec("%s, %s, %s" % (stream, member, action), answers)
        js.raw("CONSUMER.DELETE.%s.c" % stream)


@scenario("limits { default_max_consumers: 2 }")
def test_consumers_of_a_stream(js, rec):
    """The server's limit holds for streams that have none of their own."""
    js.stream("S")
    js.stream("T", max_consumers=3)
    for stream in "ST":
        rec(stream, [js.raw("CONSUMER.CREATE.%s.c%d" % (stream, i), {"stream_name": stream, "config": {
            "name": "c%d" % i, "inactive_threshold": LONG}}).get("error") for i in range(4)])
