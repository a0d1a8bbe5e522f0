"""Mirrors and sources, compared with nats-server: rules, what is stored, gaps, filters, starts, transforms, retention, promotion."""

import re

import pytest

from harness import jetstream
from harness.jetstream import LONG, S, scenario, wait_for

pytestmark = pytest.mark.replicated

DIFFERS = {
    # nats-server waits in silence for an API that nobody serves.
    "said_missing/sources": [
        {"name": "O", "lag": 0, "active": -1, "error": {"code": 404, "err_code": 10059, "description": "stream not found"}},
        {"name": "X", "external": {"api": "$JS.strange.API", "deliver": ""}, "lag": 0, "active": -1,
         "error": {"code": 500, "err_code": 10045, "description": "the origin does not answer: check its link, exports and permissions"}}],
}


def settle(js, name, count, member="messages"):
    wait_for(lambda: js.raw("STREAM.INFO." + name).get("state", {}).get(member) == count)


def times_equal(js, one, other, seqs):
    return [js.raw("STREAM.MSG.GET." + one, {"seq": seq})["message"]["time"] ==
            js.raw("STREAM.MSG.GET." + other, {"seq": seq})["message"]["time"] for seq in seqs]


def stored(js, name, first, last):
    """The messages; what follows the fifth word of the source is the identity of a stream."""
    found = []
    for seq in range(first, last + 1):
        message = js.message(name, seq)
        if "hdrs" in message:
            message["hdrs"] = re.sub(r"(Nats-Stream-Source: (?:[^ ]+ ){4}[^ \r]+) \w+", r"\1 <identity>", message["hdrs"])
        found.append({key: message[key] for key in ("subject", "seq", "data", "hdrs") if key in message} or message)
    return found


def about(js, name):
    """Mirror and sources of the info."""
    info = js.api("STREAM.INFO." + name)
    return {key: info[key] for key in ("mirror", "sources") if key in info}


def copies(info):
    return [info["mirror"]] if "mirror" in info else info["sources"]


def current(js, name):
    """Mirror and sources of the info, once each has heard from its origin and has all of it."""
    def caught_up():
        info = about(js, name)
        return all(one["active"] != -1 and not one["lag"] for one in copies(info)) and info
    return wait_for(caught_up)


def create(js, name, **config):
    answer = js.api("STREAM.CREATE." + name, {"name": name, **config})
    return answer.get("error") or answer["config"]


@scenario()
def test_mirror_rules(js, rec):
    js.stream("O", max_msg_size=1000)
    for label, config in (
            ("first seq", {"mirror": {"name": "O"}, "first_seq": 5}),
            ("subjects", {"mirror": {"name": "O"}, "subjects": ["m.>"]}),
            ("sources", {"mirror": {"name": "O"}, "sources": [{"name": "P"}]}),
            ("counters", {"mirror": {"name": "O"}, "allow_msg_counter": True}),
            ("atomic", {"mirror": {"name": "O"}, "allow_atomic": True}),
            ("batched", {"mirror": {"name": "O"}, "allow_batched": True}),
            ("schedules", {"mirror": {"name": "O"}, "allow_msg_schedules": True}),
            ("filter and transforms", {"mirror": {"name": "O", "filter_subject": "o.x", "subject_transforms": [{"src": "o.>", "dest": "p.>"}]}}),
            ("bad transform source", {"mirror": {"name": "O", "subject_transforms": [{"src": "o..x", "dest": "p"}]}}),
            ("bad transform destination", {"mirror": {"name": "O", "subject_transforms": [{"src": "o.*", "dest": "p.{{wildcard(3)}}"}]}}),
            ("overlap", {"mirror": {"name": "O", "subject_transforms": [{"src": "o.*", "dest": "p.$1"}, {"src": "o.x", "dest": "q"}]}}),
            ("overlap, none given", {"mirror": {"name": "O", "subject_transforms": [{"src": "", "dest": "p.>"}, {"src": "", "dest": "q.>"}]}}),
            ("bad name", {"mirror": {"name": "O.x"}}),
            ("no name", {"mirror": {"name": ""}}),
            ("small", {"mirror": {"name": "O"}, "max_msg_size": 10}),
            ("marker", {"mirror": {"name": "O"}, "subject_delete_marker_ttl": 5 * S}),
            ("bad filter", {"mirror": {"name": "O", "filter_subject": "o..x"}}),
            ("itself", {"mirror": {"name": "M"}}),
            ("consumer with start", {"mirror": {"name": "O", "opt_start_seq": 5, "consumer": {"name": "C", "deliver_subject": "d"}}}),
            ("consumer with filter", {"mirror": {"name": "O", "filter_subject": "o.x", "consumer": {"name": "C", "deliver_subject": "d"}}}),
            ("consumer without name", {"mirror": {"name": "O", "consumer": {"deliver_subject": "d"}}}),
            ("consumer, bad name", {"mirror": {"name": "O", "consumer": {"name": "C.x", "deliver_subject": "d"}}}),
            ("consumer, wildcards", {"mirror": {"name": "O", "consumer": {"name": "C", "deliver_subject": "d.*"}}}),
            ("consumer with transforms", {"mirror": {"name": "O", "subject_transforms": [{"src": "o.*", "dest": "p.$1"}],
                                                     "consumer": {"name": "C", "deliver_subject": "d"}}}),
            ("deliver prefix", {"mirror": {"name": "O", "external": {"api": "$JS.x.API", "deliver": "o.*"}}}),
            ("deliver overlaps", {"mirror": {"name": "O", "external": {"api": "$JS.x.API", "deliver": "m"}}}),
            ("api wildcard", {"mirror": {"name": "O", "external": {"api": "$JS.*.API", "deliver": ""}}}),
            ("api overlaps", {"mirror": {"name": "O", "external": {"api": "$JS.API", "deliver": ""}}}),
            ("mirror direct without", {"subjects": ["m.>"], "mirror_direct": True}),
            ("dedup window", {"mirror": {"name": "O"}, "duplicate_window": S}),
    ):
        rec(label, create(js, "M", **config))
        js.raw("STREAM.DELETE.M")
    js.stream("D", allow_direct=True)
    rec("direct of a direct origin", create(js, "M", mirror={"name": "D"}))
    js.raw("STREAM.DELETE.M")
    rec("direct, pedantic", create(js, "M", mirror={"name": "D"}, pedantic=True))
    js.raw("STREAM.DELETE.M")
    rec("plain", create(js, "M", mirror={"name": "O"}))
    rec("again", create(js, "M", mirror={"name": "O"}))
    rec("other origin", js.api("STREAM.UPDATE.M", {"name": "M", "mirror": {"name": "D"}}))
    rec("publish to its name", js.store("M", "m"))


@scenario()
def test_source_rules(js, rec):
    js.stream("O", max_msg_size=1000)
    for label, config in (
            ("no name", {"sources": [{"name": ""}]}),
            ("bad name", {"sources": [{"name": "O.x"}]}),
            ("twice", {"sources": [{"name": "O"}, {"name": "O"}]}),
            ("twice, other filter", {"sources": [{"name": "O", "filter_subject": "o.a"}, {"name": "O", "filter_subject": "o.b"}]}),
            ("twice, other start", {"sources": [{"name": "O", "opt_start_seq": 5}, {"name": "O"}]}),
            ("filter and transforms", {"sources": [{"name": "O", "filter_subject": "o.x", "subject_transforms": [{"src": "o.>", "dest": "p.>"}]}]}),
            ("bad transform source", {"sources": [{"name": "O", "subject_transforms": [{"src": "o..x", "dest": "p"}]}]}),
            ("bad transform destination", {"sources": [{"name": "O", "subject_transforms": [{"src": "o.*", "dest": "p.{{wildcard(3)}}"}]}]}),
            ("overlap", {"sources": [{"name": "O", "subject_transforms": [{"src": "o.*", "dest": "p.$1"}, {"src": "o.x", "dest": "q"}]}]}),
            ("overlap, the same", {"sources": [{"name": "O", "subject_transforms": [{"src": "o.x", "dest": "p"}, {"src": "o.x", "dest": "q"}]}]}),
            ("overlap, none given", {"sources": [{"name": "O", "subject_transforms": [{"src": "", "dest": "p.>"}, {"src": "", "dest": "q.>"}]}]}),
            ("overlap, none and all", {"sources": [{"name": "O", "subject_transforms": [{"src": "", "dest": "p.>"}, {"src": ">", "dest": "q.>"}]}]}),
            ("small", {"sources": [{"name": "O"}], "max_msg_size": 10}),
            ("schedules", {"sources": [{"name": "O"}], "allow_msg_schedules": True}),
            ("bad filter", {"sources": [{"name": "O", "filter_subject": "o..x"}]}),
            ("itself", {"sources": [{"name": "M"}]}),
            ("consumer with start", {"sources": [{"name": "O", "opt_start_seq": 5, "consumer": {"name": "C", "deliver_subject": "d"}}]}),
            ("consumer without name", {"sources": [{"name": "O", "consumer": {"deliver_subject": "d"}}]}),
            ("consumer twice", {"sources": [{"name": "O", "consumer": {"name": "C", "deliver_subject": "d"}},
                                            {"name": "O", "consumer": {"name": "C", "deliver_subject": "d"}}]}),
            ("two consumers", {"sources": [{"name": "O", "consumer": {"name": "C", "deliver_subject": "d"}},
                                           {"name": "O", "consumer": {"name": "D", "deliver_subject": "e"}}]}),
            ("consumer and none", {"sources": [{"name": "O", "consumer": {"name": "C", "deliver_subject": "d"}}, {"name": "O"}]}),
            ("deliver prefix", {"sources": [{"name": "O", "external": {"api": "$JS.x.API", "deliver": "o.*"}}]}),
            ("deliver overlaps", {"sources": [{"name": "O", "external": {"api": "$JS.x.API", "deliver": "m"}}], "subjects": ["m.>"]}),
            ("api wildcard", {"sources": [{"name": "O", "external": {"api": "$JS.*.API", "deliver": ""}}]}),
            ("api overlaps", {"sources": [{"name": "O", "external": {"api": "$JS.API", "deliver": ""}}]}),
            ("with subjects", {"sources": [{"name": "O"}], "subjects": ["m.>"]}),
            ("missing origin", {"sources": [{"name": "NONE"}]}),
            ("transforms", {"sources": [{"name": "O", "subject_transforms": [{"src": "o.*", "dest": "p.$1"}, {"src": "o.x.y", "dest": ""}]}]}),
    ):
        rec(label, create(js, "M", **config))
        js.raw("STREAM.DELETE.M")
    create(js, "A", subjects=["a"], sources=[{"name": "B"}])
    rec("cycle", create(js, "B", subjects=["b"], sources=[{"name": "A"}]))
    rec("cycle by three", [create(js, "C", sources=[{"name": "A"}]).get("name"), create(js, "B", subjects=["b"], sources=[{"name": "C"}])])
    rec("cycle, other filters", create(js, "B", subjects=["b"], sources=[{"name": "A", "filter_subject": "none"}]).get("name", "refused"))


@scenario()
def test_mirrors(js, rec):
    js.stream("O", allow_direct=True)
    for i in range(5):
        js.store("o.%d" % (i % 2), "message %d" % i, {"Nats-Msg-Id": str(i), "Nats-Expected-Stream": "O", "Other": "x"})
    js.raw("STREAM.MSG.DELETE.O", {"seq": 3})
    create(js, "M", mirror={"name": "O"})
    settle(js, "M", 4)
    rec("state", js.state("M"))
    rec("stored", stored(js, "M", 1, 5))
    rec("times", times_equal(js, "M", "O", (1, 2, 4, 5)))
    rec("info", current(js, "M"))
    rec("consumers of the origin", [js.raw("CONSUMER.NAMES.O")["total"], js.raw("STREAM.INFO.O")["state"]["consumer_count"]])
    js.store("o.9", "later")
    settle(js, "M", 5)
    rec("later", stored(js, "M", 6, 6))
    js.raw("STREAM.PURGE.O")
    js.store("o.9", "after the purge")
    settle(js, "M", 6)
    rec("purges are not followed", js.state("M"))
    js.consumer("M", "C")
    rec("consumer", [one.body.decode() for one in js.fetch("M", "C", {"batch": 3, "expires": LONG}, 3)])
    answer = js.request("$JS.API.DIRECT.GET.O", '{"seq":7}').record()
    answer["headers"] = answer["headers"][1:]  # a mirror that has caught up may answer as well, and says so in the first
    rec("direct get of the origin", answer)
    rec("direct get of the mirror", js.request("$JS.API.DIRECT.GET.M", '{"seq":7}').record())
    rec("purge of the mirror", js.api("STREAM.PURGE.M"))
    js.store("o.9", "after its own purge")
    settle(js, "M", 1)
    rec("after its own purge", js.state("M"))


@scenario()
def test_mirror_options(js, rec):
    js.stream("O")
    for i in range(10):
        js.store("o.%s" % "ab"[i % 2], "message %d" % i)
    create(js, "SEQ", mirror={"name": "O", "opt_start_seq": 4})
    create(js, "F", mirror={"name": "O", "filter_subject": "o.b"})
    create(js, "T", mirror={"name": "O", "subject_transforms": [{"src": "o.a", "dest": "t.a"}]})
    create(js, "T2", mirror={"name": "O", "subject_transforms": [{"src": "o.a", "dest": "t.a"}, {"src": "o.b", "dest": ""}]})
    create(js, "TIME", mirror={"name": "O", "opt_start_time": "2099-01-01T00:00:00Z"})
    create(js, "LIMIT", mirror={"name": "O"}, max_msgs=3)
    create(js, "OWN", mirror={"name": "O", "subject_transforms": [{"src": "o.a", "dest": "t.a"}]}, subject_transform={"src": "t.>", "dest": "u.>"})
    settle(js, "LIMIT", 10, member="last_seq")
    for name, count in (("SEQ", 7), ("F", 5), ("T", 5), ("T2", 10), ("LIMIT", 3), ("OWN", 5)):
        settle(js, name, count)
        rec(name, js.state(name))
    rec("filtered", stored(js, "F", 2, 2))
    rec("transformed", stored(js, "T", 1, 1))
    rec("two transforms", stored(js, "T2", 1, 2))
    rec("transformed by itself as well", stored(js, "OWN", 1, 2))
    for name in ("F", "T", "T2", "SEQ", "TIME"):
        rec("info of " + name, current(js, name))
    js.store("o.a", "one more")
    settle(js, "SEQ", 8)
    rec("SEQ after", js.state("SEQ"))


@scenario()
def test_promotion(js, rec):
    js.stream("O")
    for i in range(3):
        js.store("o.x", "message %d" % i)
    create(js, "M", mirror={"name": "O"})
    settle(js, "M", 3)
    answer = js.api("STREAM.UPDATE.M", {"name": "M", "subjects": ["m.>"]})
    rec("promoted", answer.get("error") or answer["config"])
    rec("publish", js.store("m.x", "own"))
    js.store("o.x", "not any more")
    js.sync()
    rec("state", js.state("M"))
    rec("info", about(js, "M"))
    rec("back", js.api("STREAM.UPDATE.M", {"name": "M", "mirror": {"name": "O"}}))
    js.raw("STREAM.PURGE.O")
    create(js, "E", mirror={"name": "O"})
    wait_for(lambda: js.state("E")["last_seq"])
    rec("nothing to copy", js.state("E"))
    js.raw("STREAM.UPDATE.E", {"name": "E", "subjects": ["e"]})
    rec("nothing to copy, promoted", js.store("e", "own"))


@scenario()
def test_sources(js, rec):
    js.stream("A")
    js.stream("B")
    for i in range(3):
        js.store("a.%d" % i, "a%d" % i, {"Nats-Msg-Id": "a%d" % i, "Nats-Expected-Stream": "A", "Nats-Batch-Other": "x"})
    create(js, "S", sources=[{"name": "A"}], subjects=["s.>"])
    settle(js, "S", 3)
    rec("from one", stored(js, "S", 1, 3))
    js.store("s.own", "own")
    answer = js.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>"], "sources": [{"name": "A"}, {"name": "B", "filter_subject": "b.x"}]})
    rec("one more", answer.get("error") or answer["config"])
    for i in range(2):
        js.store("b.x", "b%d" % i)
        js.store("b.y", "b%d" % i)
    settle(js, "S", 6)
    rec("from both", stored(js, "S", 4, 6))
    rec("info", current(js, "S"))
    rec("state", js.state("S"))
    js.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>"], "sources": [{"name": "B", "filter_subject": "b.x"}]})
    js.store("a.9", "not any more")
    js.sync()
    js.store("b.x", "still")
    settle(js, "S", 7)
    rec("without the first", stored(js, "S", 7, 7))
    js.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>"], "sources": [{"name": "A"}, {"name": "B", "filter_subject": "b.x"}]})
    settle(js, "S", 8)
    rec("first again", stored(js, "S", 8, 8))
    create(js, "CHAIN", sources=[{"name": "S"}])
    settle(js, "CHAIN", 8)
    rec("chain", stored(js, "CHAIN", 4, 5))
    rec("client's source header", js.store("s.x", "m", {"Nats-Stream-Source": "x"}))


@scenario()
def test_source_options(js, rec):
    js.stream("O")
    for i in range(10):
        js.store("o.%s" % "ab"[i % 2], "message %d" % i)
    create(js, "SEQ", sources=[{"name": "O", "opt_start_seq": 8}])
    create(js, "T", sources=[{"name": "O", "subject_transforms": [{"src": "o.a", "dest": "t.a"}]}])
    create(js, "T2", sources=[{"name": "O", "subject_transforms": [{"src": "o.a", "dest": "t.a"}, {"src": "o.b", "dest": "u.b"}]}])
    create(js, "D", sources=[{"name": "O"}], duplicate_window=LONG)
    create(js, "LIMIT", sources=[{"name": "O"}], max_msgs=3)
    create(js, "ST", sources=[{"name": "O"}], subject_transform={"src": "o.>", "dest": "st.>"})
    settle(js, "LIMIT", 10, member="last_seq")
    for name, count in (("SEQ", 3), ("T", 5), ("T2", 10), ("D", 10), ("LIMIT", 3), ("ST", 10)):
        settle(js, name, count)
        rec(name, js.state(name))
    rec("started", stored(js, "SEQ", 1, 1))
    rec("transformed", stored(js, "T", 1, 1))
    rec("two transforms", stored(js, "T2", 1, 2))
    rec("stream's transform", stored(js, "ST", 1, 1))
    for name in ("SEQ", "T", "T2"):
        rec("info of " + name, current(js, name))
    js.store("o.a", "one", {"Nats-Msg-Id": "same"})
    settle(js, "D", 11)
    js.raw("STREAM.UPDATE.O", {"name": "O", "subjects": ["o.>"], "duplicate_window": S // 10})
    rec("duplicate at the origin's end", jetstream.store_anew(js, "o.a", "two", {"Nats-Msg-Id": "same"}))
    js.store("o.a", "three")
    settle(js, "D", 12)
    rec("deduplicated", [js.state("D"), stored(js, "D", 12, 12)])


@scenario()
def test_discard_new(js, rec):
    js.stream("O")
    for i in range(5):
        js.store("o.x", "message %d" % i)
    create(js, "S", sources=[{"name": "O"}], discard="new", max_msgs=3)
    settle(js, "S", 3)
    js.sync()
    rec("full", js.state("S"))
    js.raw("STREAM.MSG.DELETE.S", {"seq": 1})
    js.raw("STREAM.MSG.DELETE.S", {"seq": 2})
    wait_for(lambda: js.raw("STREAM.INFO.S")["state"]["last_seq"] == 5)
    rec("nothing is lost", stored(js, "S", 4, 5))


@scenario()
def test_missing(js, rec):
    rec("mirror", create(js, "M", mirror={"name": "O"}))
    rec("source", create(js, "S", sources=[{"name": "O"}]))
    infos = [about(js, "M"), about(js, "S")]
    for info in infos:
        copies(info)[0].pop("error", None) # it comes sooner or later: see said_missing
    rec("info", infos)
    js.stream("O")
    js.store("o.x", "m")
    settle(js, "M", 1)
    settle(js, "S", 1)
    rec("appeared", [js.state("M"), js.state("S")])


@scenario()
def test_recreated(js, rec):
    js.stream("O")
    for i in range(3):
        js.store("o.x", "old %d" % i)
    create(js, "S", sources=[{"name": "O"}])
    settle(js, "S", 3)
    js.raw("STREAM.DELETE.O")
    js.stream("O")
    for i in range(2):
        js.store("o.x", "new %d" % i)
    settle(js, "S", 5)
    rec("both", [one.get("data") for one in stored(js, "S", 1, 5)])


@scenario()
def test_restarts(js, rec, running):
    js.stream("O")
    create(js, "M", mirror={"name": "O"})
    create(js, "S", sources=[{"name": "O"}])
    for i in range(3):
        js.store("o.x", "message %d" % i)
    settle(js, "M", 3)
    settle(js, "S", 3)
    jetstream.restart(running, jetstream.signal.SIGTERM)
    with jetstream.Js(running) as js:
        for i in range(3, 5):
            js.store("o.x", "message %d" % i)
        settle(js, "M", 5)
        settle(js, "S", 5)
        js.sync()
        rec("mirror", [js.state("M"), [one["data"] for one in stored(js, "M", 1, 5)]])
        rec("source", [js.state("S"), [one["data"] for one in stored(js, "S", 1, 5)]])


@scenario()
def test_queues(js, rec):
    """Origins that lose what was taken."""
    js.stream("W", retention="workqueue")
    js.stream("I", retention="interest")
    for i in range(3):
        js.store("w.x", "message %d" % i)
    create(js, "SW", sources=[{"name": "W"}])
    create(js, "SI", sources=[{"name": "I"}])
    settle(js, "SW", 3)
    wait_for(lambda: js.raw("STREAM.INFO.I")["state"]["consumer_count"] > 0)
    for i in range(3):
        js.store("i.x", "message %d" % i)
    settle(js, "SI", 3)
    rec("copied", [[one.get("data") for one in stored(js, name, 1, 3)] for name in ("SW", "SI")])
    settle(js, "W", 0)
    settle(js, "I", 0)
    rec("work queue", js.state("W")["messages"])
    rec("interest", js.state("I")["messages"])
    rec("consumers", [js.raw("STREAM.INFO." + name)["state"]["consumer_count"] for name in "WI"])
    js.stream("L", retention="workqueue")
    create(js, "ML", mirror={"name": "L"})
    for i in range(3):
        js.store("l.x", "message %d" % i)
    settle(js, "ML", 3)
    rec("mirrored", [one.get("data") for one in stored(js, "ML", 1, 3)])
    settle(js, "L", 0)
    rec("mirrored work queue", js.state("L")["messages"])


@scenario()
def test_counters(js, rec):
    js.stream("A", allow_msg_counter=True)
    js.stream("B", allow_msg_counter=True)
    create(js, "SUM", sources=[{"name": "A", "subject_transforms": [{"src": "a.>", "dest": "sum.>"}]},
                               {"name": "B", "subject_transforms": [{"src": "b.>", "dest": "sum.>"}]}], allow_msg_counter=True)
    create(js, "PLAIN", sources=[{"name": "A"}])
    create(js, "MIRROR", mirror={"name": "A"})
    js.store("a.x", "", {"Nats-Incr": "5"})
    settle(js, "SUM", 1)
    js.store("b.x", "", {"Nats-Incr": "2"})
    settle(js, "SUM", 2)
    js.store("a.x", "", {"Nats-Incr": "-1"})
    settle(js, "SUM", 3)
    rec("sum", stored(js, "SUM", 1, 3))
    settle(js, "PLAIN", 2)
    rec("plain", stored(js, "PLAIN", 1, 2))
    settle(js, "MIRROR", 2)
    rec("mirror", stored(js, "MIRROR", 1, 2))


def kept(js, stream, name):
    """Of a consumer that was made for a source: where it is."""
    info = js.raw("CONSUMER.INFO.%s.%s" % (stream, name))
    return {key: info.get(key) for key in ("ack_floor", "num_ack_pending", "num_pending")}


def keeper(js, stream, name, **config):
    return js.api("CONSUMER.CREATE.%s.%s" % (stream, name), {"stream_name": stream, "config": {
        "name": name, "durable_name": name, "deliver_subject": "to." + name, "ack_policy": "flow_control", **config}})


def confirmed(js, stream, name, seq):
    wait_for(lambda: (kept(js, stream, name)["ack_floor"] or {}).get("stream_seq") == seq)


@scenario()
def test_made_by_others(js, rec):
    """Durable consumers that were there before the mirror or source."""
    js.stream("O")
    for i in range(5):
        js.store("o.%d" % (i % 2), "message %d" % i)
    js.raw("STREAM.MSG.DELETE.O", {"seq": 3})
    rec("consumer", keeper(js, "O", "CM"))
    keeper(js, "O", "CS", filter_subject="o.1")
    keeper(js, "O", "CL", deliver_policy="by_start_sequence", opt_start_seq=4)
    rec("mirror", create(js, "M", mirror={"name": "O", "consumer": {"name": "CM", "deliver_subject": "to.CM"}}))
    rec("source", create(js, "S", sources=[
        {"name": "O", "consumer": {"name": "CS", "deliver_subject": "to.CS"}},
        {"name": "O", "consumer": {"name": "CL", "deliver_subject": "to.CL"}, "subject_transforms": [{"src": "o.*", "dest": "late.$1"}]}]))
    settle(js, "M", 4)
    settle(js, "S", 4)
    rec("mirrored", [js.state("M"), stored(js, "M", 1, 5)])
    rec("sourced", sorted((stored(js, "S", seq, seq)[0] for seq in range(1, 5)), key=lambda one: (one["hdrs"], one.pop("seq"))))
    for name, seq in (("CM", 5), ("CS", 4), ("CL", 5)):
        confirmed(js, "O", name, seq)
        rec("confirmed to " + name, {**kept(js, "O", name), "ack_floor": kept(js, "O", name)["ack_floor"]["stream_seq"]})
    js.store("o.1", "later")
    settle(js, "M", 5)
    settle(js, "S", 6)
    rec("later", [js.state("M"), js.state("S")["messages"]])
    rec("info", [current(js, "M"), current(js, "S")])
    for name in "MS":
        js.raw("STREAM.DELETE." + name)
    js.sync()
    rec("they stay", js.raw("CONSUMER.NAMES.O")["consumers"])


@scenario()
def test_made_by_others_refused(js, rec):
    js.stream("O")
    js.store("o.x", "message")
    keeper(js, "O", "C", ack_policy="explicit")
    consumer = {"name": "C", "deliver_subject": "to.C"}
    create(js, "M", mirror={"name": "O", "consumer": consumer})
    create(js, "S", sources=[{"name": "O", "consumer": consumer}])
    wait_for(lambda: "error" in about(js, "M")["mirror"] and "error" in about(js, "S")["sources"][0])
    rec("policy", [about(js, "M")["mirror"].get("error"), about(js, "S")["sources"][0].get("error")])
    rec("nothing came", [js.state("M")["messages"], js.state("S")["messages"]])
    js.raw("CONSUMER.DELETE.O.C")
    keeper(js, "O", "C")
    js.raw("STREAM.DELETE.M")
    settle(js, "S", 1)
    rec("replaced", stored(js, "S", 1, 1))


ACCOUNTS = """accounts {
  X: { jetstream: enabled, users: [{user: x, password: x}], exports: [
       {service: "$JS.API.CONSUMER.>"}, {stream: "deliver.>"}, {service: "$JS.FC.>"} ] }
  Y: { jetstream: enabled, users: [{user: y, password: y}], imports: [
       {service: {account: X, subject: "$JS.API.CONSUMER.>"}, to: "JS.X.API.CONSUMER.>"},
       {stream: {account: X, subject: "deliver.>"}}, {service: {account: X, subject: "$JS.FC.>"}} ] }
}
"""


@scenario(config=ACCOUNTS, login={"user": "x", "pass": "x"})
def test_external(js, rec, running):
    js.stream("O")
    for i in range(3):
        js.store("o.x", "message %d" % i)
    with jetstream.Js(running, user="y") as other:
        outside = {"api": "JS.X.API", "deliver": "deliver"}
        rec("mirror", create(other, "M", mirror={"name": "O", "external": outside}))
        rec("source", create(other, "S", sources=[{"name": "O", "external": outside}]))
        settle(other, "M", 3)
        settle(other, "S", 3)
        rec("stored", [stored(other, name, 1, 3) for name in "MS"])
        js.store("o.x", "later")
        settle(other, "M", 4)
        settle(other, "S", 4)
        rec("state", [other.state(name) for name in "MS"])
        rec("info", [current(other, name) for name in "MS"])


@scenario()
def test_said_missing(js, rec):
    """Information names an origin that is not there."""
    strange = {"api": "$JS.strange.API", "deliver": ""}
    js.raw("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "O"}})
    js.raw("STREAM.CREATE.S", {"name": "S", "sources": [{"name": "O"}, {"name": "X", "external": strange}]})
    jetstream.wait_for(lambda: "error" in js.raw("STREAM.INFO.M")["mirror"] and "error" in js.raw("STREAM.INFO.S")["sources"][0])
    rec("mirror", js.api("STREAM.INFO.M")["mirror"])
    rec("sources", sorted(js.api("STREAM.INFO.S")["sources"], key=lambda one: one["name"]))


@scenario()
def test_pedantic_direct(js, rec):
    """Whether a mirror answers direct gets follows its origin; who is pedantic has to say the same."""
    for origin in (False, True):
        js.stream("O", allow_direct=origin)
        for pedantic in (False, True):
            for mirror in (False, True):
                answer = js.api("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "O"}, "mirror_direct": mirror, "pedantic": pedantic})
                rec("%s, %s, %s" % (origin, mirror, pedantic), answer.get("error") or answer["config"]["mirror_direct"])
                js.raw("STREAM.DELETE.M")
        js.raw("STREAM.DELETE.O")


@scenario(config='http: "127.0.0.1:-1"')
def test_monitored(js, rec, running):
    """Exporters read from /jsz how far mirrors and sources are; the account counts the consumers that feed them."""
    js.stream("O")
    for i in range(3):
        js.store("o.x", "message %d" % i)
    js.consumer("O", "C")
    create(js, "M", mirror={"name": "O"})
    create(js, "S", sources=[{"name": "O", "filter_subject": "o.*"}])
    settle(js, "M", 3)
    settle(js, "S", 3)
    for name in "MS":
        current(js, name)
    streams = running.page("/jsz?accounts=true&streams=true")["account_details"][0]["stream_detail"]
    rec("page", {one["name"]: jetstream.masked([one.get("mirror"), one.get("sources")]) for one in streams})
    rec("account", js.api("INFO")["consumers"])


@scenario()
def test_overlapping_transforms(js, rec):
    """Those of a source may have subjects in common, and the first that matches is taken. Those of a mirror may not."""
    js.stream("S")
    transforms = [{"src": "s.*.a", "dest": "one.{{wildcard(1)}}"}, {"src": "s.1.*", "dest": "two.{{wildcard(1)}}"}]
    js.stream("T", subjects=None, sources=[{"name": "S", "subject_transforms": transforms}])
    rec("mirror", js.api("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S", "subject_transforms": transforms}}))
    for subject in ("s.1.a", "s.1.b", "s.2.a", "s.2.b"):
        js.store(subject, subject)
    wait_for(lambda: js.raw("STREAM.INFO.T")["state"]["messages"] >= 3)
    rec("source", js.raw("STREAM.INFO.T", {"subjects_filter": ">"})["state"].get("subjects"))
