"""Load decides which shards work."""

import concurrent.futures
import contextlib
import os
import pathlib
import threading

import pytest

from harness import prom, timing
from harness.checks import until
from harness.jetstream import Js
from harness.natsclient import connected
from harness.server import Server

BATCH = 2000


def server_of(binary, folder, balances=True):
    return Server(binary, name="one", shards=4, config='balance_shards: %s, jetstream { store_dir: "%s" }' % (balances, folder))


def by_shard(server, name, **wanted):
    return [value for labels, value in prom.samples(server.page_text("/metrics"))["ringbus_" + name] if wanted.items() <= labels.items()]


def cpu_of_shards(server):
    threads = sorted(pathlib.Path("/proc/%d/task" % server.pid).iterdir())
    stats = []
    for thread in threads:
        with contextlib.suppress(OSError):  # helper threads come and go
            stats.append((thread / "stat").read_text().split())
    return [int(fields[13]) + int(fields[14]) for fields in stats if fields[1].startswith("(shard-")]


@pytest.mark.parametrize(("balances", "expected"), [(True, [8, 0, 0, 0]), (False, [2, 2, 2, 2])])
def test_light_work_stays_together_unless_the_option_is_off(binary, folder, balances, expected):
    with server_of(binary, folder, balances) as server, contextlib.ExitStack() as stack:
        for number in range(8):
            js = stack.enter_context(Js(server))
            js.stream("S%d" % number, subjects=["s%d" % number])
            js.store("s%d" % number)
        assert by_shard(server, "connections") == expected
        assert by_shard(server, "jetstream_published_messages_total") == expected


def test_one_shard_keeps_all_closed_connections(binary):
    with Server(binary, name="one", shards=4, config="balance_shards: true, max_closed_clients: 8") as server:
        for _ in range(8):
            connected(server.address).close()
        until("all are listed", lambda: server.page("/connz?state=closed")["total"] == 8)


def flood(server, subject, ends):
    """Keeps some batches in flight, and returns the number of messages."""
    batch = b"PUB %s 1\r\n#\r\n" % subject * (BATCH - 1) + b"PUB %s ack.%s 1\r\n#\r\n" % (subject, subject)
    with connected(server.address) as client:
        client.send(b"SUB ack.%s 1\r\n" % subject + 4 * batch)
        count = 4
        while not ends.is_set():
            client.message()
            client.send(batch)
            count += 1
        for _ in range(4):
            client.message()
    return count * BATCH


@pytest.mark.timed
@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two cores")
@pytest.mark.parametrize(("count", "storage"), [(2, "memory"), (2, "file"), (8, "file")])
def test_hot_streams_part_within_five_seconds(binary, folder, count, storage):
    ends = threading.Event()
    with server_of(binary, folder) as server, Js(server) as js, concurrent.futures.ThreadPoolExecutor(count) as pool:
        for number in range(count):
            js.stream("S%d" % number, subjects=["s%d" % number], storage=storage, max_msgs=100000)
        floods = [pool.submit(flood, server, b"s%d" % number, ends) for number in range(count)]
        try:
            timing.pause(5)
            before, moves = cpu_of_shards(server), by_shard(server, "shard_moves_total", kind="stream", reason="busy")
            timing.pause(3)
            used = [now - then for now, then in zip(cpu_of_shards(server), before)]
        finally:
            ends.set()
        assert sum(moves) > 0 and max(used) <= 0.65 * sum(used)
        assert [one.result() for one in floods] == [js.state("S%d" % number)["last_seq"] for number in range(count)]
