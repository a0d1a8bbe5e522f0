"""The turns that a shard takes for a client that waits (docs/internals/shards.md#short-turns)."""

import pytest

from harness import timing
from harness.buckets import metric
from harness.server import Server

PINGS = 500


@pytest.mark.timed
@pytest.mark.parametrize("shards", [1, 4])
def test_the_end_of_a_send_takes_no_turn(binary, shards):
    with Server(binary, shards=shards, config='http: "127.0.0.1:-1"') as server, server.client() as client:
        before = metric(server, "ringbus_loop_seconds_count")
        for _ in range(PINGS):
            client.expect_pong()
            timing.pause(0.0005)  # or one poll brings the end of the send and the next PING
        turns = metric(server, "ringbus_loop_seconds_count") - before
        assert PINGS <= turns < PINGS * (1.5 if "transport uring" in server.log() else 2.5)
