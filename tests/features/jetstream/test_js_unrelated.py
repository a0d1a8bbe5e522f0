"""Requests that skip unrelated streams, consumers and messages still see the related ones. tests/costs counts what they take."""

import pytest

from harness import js_servers
from harness.jetstream import Js

OVERLAP = 10100


@pytest.fixture
def js(binary, tmp_path):
    with js_servers.alone(binary, tmp_path, 1, "") as server, Js(server, user="app") as client:
        yield client


def test_work_queue(js):
    def refusal(name, subject):
        config = {"durable_name": name, "ack_policy": "explicit", "filter_subject": subject}
        return js_servers.error_of(js.raw("CONSUMER.CREATE.W." + name, {"stream_name": "W", "config": config}))
    js.stream("W", retention="workqueue")
    assert not any(refusal("C%d" % at, "w.%d.%s" % (at, "a*>"[at % 3])) for at in range(30))
    assert {refusal("N", subject) for subject in ("w.0.*", "w.28.x", "w.29.x.y", "w.*.z", "w.>")} == {OVERLAP}
    assert (refusal("C0", "w.0.>"), refusal("C0", "w.*.a"), refusal("N", "w.0.b")) == (0, OVERLAP, OVERLAP)
    for at in range(30):
        assert js.raw("CONSUMER.DELETE.W.C%d" % at)["success"]
        assert (refusal("D%d" % at, "w.%d.a" % at), refusal("N", "w.%d.*" % at)) == (0, OVERLAP)


def test_purge(js):
    js.stream("S")
    for subject in "ababab":
        js.store("s." + subject)
    js.consumer("S", "all")
    js.consumer("S", "b", filter_subject="s.b")
    js.consumer("S", "last", filter_subject="s.*", deliver_policy="last_per_subject")
    js.fetch("S", "all", b"2", 2)
    assert js.raw("STREAM.PURGE.S", {"filter": "s.a"})["purged"] == 3
    infos = js.raw("CONSUMER.LIST.S")["consumers"]
    assert [(one["num_pending"], one["num_ack_pending"]) for one in infos] == [(2, 1), (3, 0), (1, 0)]


@pytest.mark.parametrize(("start", "fetched"), [({}, 0), ({}, 2), ({"deliver_policy": "by_start_sequence", "opt_start_seq": 100}, 0)])
def test_interest(js, start, fetched):
    """A consumer takes along all that the stream has kept for it alone."""
    js.stream("I", retention="interest")
    js.consumer("I", "stays", filter_subject="i.a")
    js.consumer("I", "leaves", filter_subject="i.*", **start)
    for subject in "bbabcc":
        js.store("i." + subject)
    for _ in range(fetched):
        js.fetch("I", "leaves")
    js.consumer("I", "leaves", filter_subject="i.b", **start)
    assert js.raw("STREAM.INFO.I")["state"]["messages"] == (1 if start else 4)
    assert js.raw("CONSUMER.DELETE.I.leaves")["success"]
    assert js.raw("STREAM.INFO.I")["state"]["messages"] == 1


def test_names(js):
    def names(*subjects):
        return [js.raw("STREAM.NAMES", {"subject": subject})["streams"] for subject in subjects]
    js.stream("A", subjects=["a.>", "x.1"])
    js.stream("B", subjects=["x.2"])
    assert names("a.b", "x.2", "x.*", "y") == [["A"], ["B"], ["A", "B"], None]
    js.raw("STREAM.UPDATE.A", {"name": "A", "subjects": ["y"]})
    js.stream("C", subjects=["a.b.c", "x.1"])
    assert names("a.>", "a.b", "x.1", "y") == [["C"], None, ["C"], ["A"]]
