"""Replicas that may lack messages: one without a leader answers no get, and an empty one is not called current."""

import json

import pytest

from harness import js_servers
from harness.checks import until

GETS = [("S", {"seq": 1}), ("S.S", None), ("S", {"multi_last": ["S"]}), ("S", {"seq": 1, "batch": 2}), ("GONE.GONE", None)]


def statuses(cluster, name):
    """Of the first answer to each form of get; "" for a message."""
    with cluster.connect(name=name) as js:
        answers = [js.request("$JS.API.DIRECT.GET." + subject, json.dumps(body) if body else b"", seconds=2) for subject, body in GETS]
    return {answer and answer.status for answer in answers}


@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
@pytest.mark.fixed_leaders
def test_a_replica_without_a_leader_answers_no_get(binary, role):
    """The mirror answers for its origin, which is deleted."""
    with js_servers.started(binary, 3) as cluster:
        for stream in ("S", "GONE"):
            cluster.add(stream, allow_direct=True)
            cluster.fill(stream, 1)
        cluster.add("M", subjects=[], mirror={"name": "GONE"}, allow_direct=True, mirror_direct=True)
        until("the copies", lambda: list(cluster.holders("M").values()) == [1] * 3)
        cluster.done("STREAM.DELETE.GONE")
        alone = cluster.settled("S", 3)[role]
        others = [name for name in cluster.names if name != alone]
        until("answers", lambda: statuses(cluster, alone) == {""})
        cluster.kill(*others)
        until("no responders", lambda: statuses(cluster, alone) == {"503"})
        cluster.start(*others)
        until("answers", lambda: statuses(cluster, alone) == {""})


@pytest.mark.fixed_leaders
def test_an_empty_replica_is_not_current(binary):
    with js_servers.started(binary, 3) as cluster:
        cluster.add("S")
        cluster.fill("S", 1)
        with cluster.connect() as js:
            for _ in range(16):
                js.store("S", bytes(500_000))
            js.consumer("S", "C")
        leader, emptied, third = cluster.settled("S", 3)

        def views():
            yield cluster.ask("STREAM.INFO.S", name=leader)
            yield cluster.ask("CONSUMER.INFO.S.C", name=leader)
            yield cluster[leader].page("/jsz?streams=1")["account_details"][0]["stream_detail"][0]

        cluster.kill(emptied)
        until("its absence", lambda: not any(one["current"] for one in next(views())["cluster"]["replicas"] if one["name"] == emptied))
        cluster.wipe(emptied)
        cluster.start(emptied)
        lies = []

        def is_current():
            said = [one for view in views() for one in view.get("cluster", {}).get("replicas", []) if one["name"] == emptied and one["current"]]
            if said and not cluster.holders("S").get(emptied):
                lies.extend(said)
            return len(said) == 3
        until("a current replica", is_current)
        assert not lies
        until("the same at the other follower", lambda: [
            one["current"] for one in cluster[third].page("/jsz?streams=1")["account_details"][0]["stream_detail"][0]["cluster"]["replicas"]] == [True] * 2)
