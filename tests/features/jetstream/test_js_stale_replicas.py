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
