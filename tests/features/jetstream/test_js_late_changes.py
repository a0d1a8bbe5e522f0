"""Streams and consumers when a request is refused, a setting changes late, or nobody wants a message."""

import json

import pytest

from harness import timing
from harness.configs import JS_ACCOUNTS
from harness.jetstream import LONG, MS
from harness.js_stage import replay, single

PINNED = {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": LONG}


def held(js, stream):
    return js.state(stream)["messages"]


def test_only_a_delivery_pins(binary):
    with single(binary) as (_, _, js):
        js.stream("S")
        js.store("s.a", "x" * 2000)
        js.consumer("S", "C", **PINNED)
        assert [one.status[:3] for one in js.fetch("S", "C", {"group": "g", "max_bytes": 100})] == ["409"]
        js.request("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps({"group": "other"}))
        js.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps({"group": "g"}), reply="nobody.listens")
        got = js.fetch("S", "C", {"group": "g"})[0]
        assert got.header("Nats-Pin-Id") == js.raw("CONSUMER.INFO.S.C")["priority_groups"][0]["pinned_client_id"]
        js.consumer("S", "PLAIN", **PINNED)
        assert len(js.fetch("S", "PLAIN", "1")[0].body) == 2000


def test_created_paused(binary):
    with single(binary) as (_, _, js):
        js.stream("S")
        sid = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.S.*")
        js.consumer("S", "RUNS")
        js.consumer("S", "C", pause_until="2099-01-01T00:00:00Z")
        assert [(one["consumer"], one["paused"]) for one in (json.loads(one.body) for one in js.collect(sid, 1, rest=True))] == [("C", True)]


@pytest.mark.parametrize(("kind", "left"), [("all", 0), ("sub", 1)])
def test_rollup_that_nobody_wants(binary, kind, left):
    with single(binary) as (site, node, js):
        js.stream("S", retention="interest", allow_rollup_hdrs=True)
        js.consumer("S", "C", filter_subject="s.kept")
        js.store("s.kept")
        js.store("s.reset", "", {"Nats-Rollup": kind})
        assert (held(js, "S"), js.about("S", "C")["num_pending"]) == (left, left)
        assert held(replay(site, node), "S") == left


@pytest.mark.parametrize("copies", [{"sources": [{"name": "O"}]}, {"mirror": {"name": "O"}}], ids=["source", "mirror"])
def test_lifetimes_allowed_later(binary, copies):
    with single(binary) as (site, node, js):
        config = js.stream("COPY", subjects=None, **copies)["config"]
        js.stream("O", allow_msg_ttl=True)
        js.store("o.stays", "", {"Nats-TTL": "1h"})
        assert timing.until(lambda: held(js, "COPY") == 1), "waited in vain for the first copy"
        js.store("o.goes", "", {"Nats-TTL": "1s"})
        assert timing.until(lambda: held(js, "O") == 1), "waited in vain for the end at the origin"
        js = replay(site, node)
        copied = held(js, "COPY")
        js.raw("STREAM.UPDATE.COPY", config | {"allow_msg_ttl": True})
        assert held(js, "COPY") == 1
        assert held(replay(site, node), "COPY") == 1
        if copied != 2:
            pytest.skip("the machine stood still for the message's whole life")


def test_inactive_after_a_late_ack(binary):
    with single(binary) as (_, _, js):
        js.stream("S")
        js.store("s.a")
        js.consumer("S", "C", inactive_threshold=LONG)
        job = js.fetch("S", "C")[0]
        js.consumer("S", "C", inactive_threshold=50 * MS)
        js.consumer("S", "IDLE", inactive_threshold=100 * MS)
        assert timing.until(lambda: js.state("S")["consumer_count"] == 1), "waited in vain for the end of the idle one"
        assert js.request(job.reply, "+ACK").status == ""
        assert timing.until(lambda: js.state("S")["consumer_count"] == 0), "waited in vain for the end of the consumer"


def test_max_deliver_lowered(binary):
    with single(binary) as (_, _, js):
        js.stream("S")
        js.store("s.a", "poison")
        js.consumer("S", "C")
        sid = js.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.C")
        for _ in range(3):
            js.request(js.fetch("S", "C")[0].reply, "-NAK")
        js.consumer("S", "C", max_deliver=2)
        js.store("s.a", "next")
        assert js.fetch("S", "C")[0].body == b"next"
        assert json.loads(js.next(sid).body)["deliveries"] == 3


def test_floor_passes_redeliveries(binary):
    with single(binary) as (site, node, js):
        js.stream("S")
        js.consumer("S", "C", ack_policy="all")
        for _ in range(3):
            js.store("s.a")
        js.request(js.fetch("S", "C", {"batch": 3}, 3)[2].reply, "-NAK")
        js.request(js.fetch("S", "C")[0].reply, "+ACK")
        for client in (lambda: js, lambda: replay(site, node)):
            floor = client().about("S", "C")["ack_floor"]
            assert (floor["consumer_seq"], floor["stream_seq"]) == (4, 3)


def test_account_limit_before_the_default(binary):
    accounts = JS_ACCOUNTS.replace("jetstream: enabled", "jetstream { max_consumers: 3 }")
    with single(binary, accounts=accounts, js="limits { default_max_consumers: 1 }") as (_, _, js):
        js.stream("S")
        for name in "ABC":
            js.consumer("S", name)
        assert js.raw("CONSUMER.CREATE.S.D", {"stream_name": "S", "config": {"durable_name": "D"}})["error"]["err_code"] == 10026


def test_batches_at_their_edges(binary):
    with single(binary) as (_, _, js):
        js.stream("S", allow_batched=True, allow_atomic=True)
        sid, last = js.subscribe("fast.>"), 2 ** 64 - 1
        for seq, operation in ((1, 0), (last - 1, 1)):
            js.publish("s.a", reply="fast.id.1.ok.%d.%d.$FI" % (seq, operation))
        gaps = [told for told in (json.loads(one.body) for one in js.collect(sid, 4)) if told["type"] == "gap"]
        assert [(gap["last_seq"], gap["seq"]) for gap in gaps] == [(2, last - 1)]
        js.publish("s.a", reply="fast.id.1.ok.%d.2.$FI" % last)
        assert "pattern" in json.loads(js.next(sid).body)["error"]["description"], "the last number is taken"
        traces = js.subscribe("trace")
        headers = {"Nats-Trace-Dest": "trace", "Nats-Trace-Only": "true", "Nats-Batch-Id": "b", "Nats-Batch-Sequence": 1, "Nats-Batch-Commit": 1}
        assert js.store("s.a", "", headers, silent=True) == "nothing came"
        assert [(event.get("subject"), event.get("error")) for event in json.loads(js.next(traces).body)["events"][1:]] == [("s.a", None)]


def test_mirror_answers_for_its_origin(binary):
    """Once it has caught up, and until the origin promises the latest value."""
    def answering():
        return {js.request("$JS.API.DIRECT.GET.O.o.key").header("Nats-Stream") for _ in range(40)}

    with single(binary) as (_, _, js):
        config = js.stream("O", allow_direct=True)["config"]
        js.store("o.key", "value")
        for name in ("M1", "M2"):
            js.stream(name, subjects=None, mirror={"name": "O"}, mirror_direct=True)
        assert timing.until(lambda: answering() == {"O", "M1", "M2"}), "waited in vain for answers of all"
        js.request("$JS.API.DIRECT.GET.O.o.key")
        js.sync()
        assert js.got == []
        assert "error" not in js.raw("STREAM.UPDATE.O", config | {"metadata": {"ringbus.read_after_write": "true"}}), "no update"
        assert timing.until(lambda: answering() == {"O"}), "waited in vain for answers of the origin alone"
