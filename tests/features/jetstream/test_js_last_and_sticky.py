"""The metadata keys ringbus.last and ringbus.sticky (docs/jetstream.md)."""

import json
import random

import pytest

from harness import js_servers, timing
from harness.checks import until
from harness.jetstream import Js

STICKY = {"ringbus.order_by": "2", "ringbus.sticky": "true"}


@pytest.fixture
def js(binary, folder):
    with js_servers.alone(binary, folder, 2, "max_streams: -1") as server, Js(server, user="app") as client:
        client.stream("S")
        yield client


def fill(js, subjects):
    for at in range(0, len(subjects), 500):
        inbox, part = js.inbox(), subjects[at:at + 500]
        for subject in part:
            js.publish(subject, reply=inbox)
        assert len(js.collect(inbox, len(part))) == len(part)


def refusal(js, name="C", **config):
    answer = js.raw("CONSUMER.CREATE.S." + name, {"stream_name": "S", "config": {"durable_name": name, "ack_policy": "explicit", **config}})
    return answer.get("error", {}).get("description", "")


def sequences(js, name, count):
    return [int(one.reply.split(".")[5]) for one in js.fetch("S", name, {"batch": count}, count)]


def test_the_last_n_among_gaps(js):
    chance = random.Random(1)
    subjects = ["s.%d.%s" % (chance.randrange(900), "rare" if chance.random() < 0.03 else "usual") for _ in range(3000)] + ["s.late.usual"] * 600
    fill(js, subjects)
    gone = [seq for seq, subject in enumerate(subjects, 1) if subject.endswith("rare")][::3] + [3600, 3590]
    for seq in gone:
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})["success"]
    for number, (filters, fits) in enumerate([(None, lambda _: True), (["s.*.rare"], lambda one: one.endswith("rare")),
                                              (["s.7.*", "s.*.rare"], lambda one: one.endswith("rare") or one.startswith("s.7."))]):
        matches = [seq for seq, subject in enumerate(subjects, 1) if fits(subject) and seq not in gone]
        for count in (1, 2, 40, 10000):
            name = "C%d-%d" % (number, count)
            made = js.consumer("S", name, ack_policy="none", deliver_policy="last", filter_subjects=filters, metadata={"ringbus.last": " %d" % count})
            assert made["num_pending"] == len(matches[-count:]) and sequences(js, name, min(count, 40)) == matches[-count:][:40]


def test_an_ordered_consumer_that_is_made_anew_does_not_go_back(js):
    fill(js, ["s.x"] * 20)
    js.consumer("S", "C", deliver_policy="by_start_sequence", opt_start_seq=19, metadata={"ringbus.last": "10"})
    assert sequences(js, "C", 2) == [19, 20]


def test_refusals(js):
    for value in ("0", "10001", "ten"):
        assert "from 1 to 10000" in refusal(js, deliver_policy="last", metadata={"ringbus.last": value})
    assert "needs deliver policy last" in refusal(js, metadata={"ringbus.last": "2"})
    assert "needs the key ringbus.order_by" in refusal(js, metadata={"ringbus.sticky": "true"})
    assert "needs a pull consumer" in refusal(js, deliver_subject="out", metadata=STICKY)
    assert not refusal(js, deliver_policy="last", metadata={"ringbus.last": "2"})
    assert "can not be updated" in refusal(js, deliver_policy="last", metadata={"ringbus.last": "3"})


def pull(js, inbox, batch=1000):
    js.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps({"batch": batch}), reply=inbox)


def workers_of(js, inboxes, keys):
    """Publishes a message of each key, and acknowledges it. Returns the number of the inbox that has got each."""
    fill(js, ["s.%d" % key for key in keys])
    found = {}

    def have_all():
        for number, inbox in enumerate(inboxes):
            while one := js.next(inbox, 0.001):
                found[int(one.subject[2:])] = number
                assert js.request(one.reply, "+ACK")
        return len(found) == len(keys)
    assert timing.until(have_all)
    return found


def open_pulls(js, count):
    inboxes = [js.subscribe("worker.%d" % number) for number in range(count)]
    for number in range(count):
        pull(js, "worker.%d" % number)
    until("the pulls", lambda: js.about("S", "C")["num_waiting"] == count)
    return inboxes


def test_keys_stay_and_only_a_share_moves(js):
    js.consumer("S", "C", metadata=STICKY)
    inboxes, keys = open_pulls(js, 4), range(200)
    first = workers_of(js, inboxes, keys)
    assert workers_of(js, inboxes, keys) == first and set(first.values()) == {0, 1, 2, 3}
    fifth = js.subscribe("worker.new")
    pull(js, "worker.new")
    second = workers_of(js, [*inboxes, fifth], keys)
    moved = [key for key in keys if second[key] != first[key]]
    assert 20 <= len(moved) <= 60 and {second[key] for key in moved} == {4}
    js.unsubscribe(fifth)
    assert workers_of(js, inboxes, keys) == first


def test_a_worker_that_does_not_pull_again_loses_its_keys(js):
    js.consumer("S", "C", metadata=STICKY)
    inboxes = [js.subscribe("worker.%d" % number) for number in range(2)]
    pull(js, "worker.0", 2)
    pull(js, "worker.1")
    assert list(workers_of(js, inboxes, range(50)).values()).count(0) == 2


@pytest.mark.fixed_leaders
def test_both_outlast_the_leader(binary):
    with js_servers.started(binary, 3) as c:
        c.add("S", subjects=["s.>"])
        lost, name, _ = c.settled("S", 3)
        with c.connect(name=name) as js:
            fill(js, ["s.1", "s.2"] * 10)
            js.consumer("S", "LAST", deliver_policy="last", filter_subject="s.1", metadata={"ringbus.last": "3"})
            js.consumer("S", "C", deliver_policy="new", metadata=STICKY)
            inboxes = open_pulls(js, 3)
            before = workers_of(js, inboxes, range(100, 130))
        c.kill(lost)
        until("another leader", lambda: c.ask("STREAM.INFO.S", seconds=2).get("cluster", {}).get("leader") not in (None, lost))
        with c.connect(name=name) as js:
            js_servers.ask(js, "CONSUMER.INFO.S.C")
            assert sequences(js, "LAST", 3) == [15, 17, 19]
            assert workers_of(js, open_pulls(js, 3), range(100, 130)) == before
