"""The metadata key ringbus.max_deliver_rate (docs/jetstream.md), on one server and on three.

A slow machine only lowers a rate, so these tests check that messages do not come early. tests/unit/js/consumer/test_js_rate.c has exact times.
"""

import signal
import tempfile
import time

import pytest
from harness import js_servers
from harness.checks import until
from harness.clusters import LOST
from harness.jetstream import LONG, Js, Message
from harness.js_servers import alone, ask

RATE = 50
MESSAGES = 3000


def configure(js, rate, **config):
    metadata = {"ringbus.max_deliver_rate": str(rate)}
    ask(js, "CONSUMER.CREATE.JOBS.W", {"stream_name": "JOBS", "config": {
        "durable_name": "W", "ack_policy": "none", "metadata": metadata, **config}})


def fill(js, replicas):
    ask(js, "STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": ["jobs"], "num_replicas": replicas})

    def full():
        missing = MESSAGES - ask(js, "STREAM.INFO.JOBS")["state"]["messages"]
        for _ in range(missing):
            js.publish("jobs")
        return missing <= 0
    until("a full stream", full)


class Meter:
    """Counts deliveries, and fails when they exceed one burst and the rate since its start."""

    def __init__(self):
        self.start, self.count = time.monotonic(), 0

    def read(self, js, count, pulls=True):
        """Reads `count` deliveries, and those that came with them."""
        wanted = self.count + count

        def enough():
            if pulls:
                came = js.fetch("JOBS", "W", {"batch": 2 * RATE, "no_wait": True}, 2 * RATE, LOST)
            else:
                js.pull(0.1)
                came = [one for one in js.got if isinstance(one, Message)]
                js.got.clear()
            self.count += sum(one.reply.startswith("$JS.ACK.") for one in came)
            return self.count >= wanted
        until("deliveries", enough)
        seconds = time.monotonic() - self.start
        assert self.count <= RATE * (1 + seconds) + 1, "%d deliveries in %.2f s" % (self.count, seconds)


def test_updates_and_restarts_give_no_burst(binary):
    with tempfile.TemporaryDirectory() as folder:
        with alone(binary, folder, 4, "max_streams: -1") as server, Js(server, user="app") as js:
            fill(js, 1)
            meter = Meter()
            for number in range(3):
                configure(js, RATE, description=str(number))
                meter.read(js, 10 if number else RATE)
            server.stop(signal.SIGKILL)
        for _ in range(2):
            with alone(binary, folder, 4, "max_streams: -1") as server, Js(server, user="app") as js:
                meter.read(js, 10)


def test_why_names_the_rate_until_an_update_removes_it(binary):
    with tempfile.TemporaryDirectory() as folder, alone(binary, folder, 4, "max_streams: -1") as server, Js(server, user="app") as js:
        fill(js, 1)
        configure(js, 1)
        sid = js.begin("JOBS", "W", {"batch": MESSAGES})
        why = "ringbus.max_deliver_rate of 1 a second is reached"
        until("the reason in the info", lambda: ask(js, "CONSUMER.INFO.JOBS.W").get("why") == why)
        for page in ("/jsz?accounts=1&consumers=1", "/dashboardz"):
            until("the reason in " + page, lambda page=page: why in str(server.page(page)))
        configure(js, "")
        assert len(js.collect(sid, MESSAGES)) == MESSAGES, "the limit stays"


@pytest.mark.fixed_leaders
@pytest.mark.parametrize("config", [{}, {"ack_policy": "explicit", "ack_wait": LONG, "max_ack_pending": -1},
                                    {"ack_policy": "explicit", "ack_wait": 1_000_000, "deliver_subject": "push"}],
                         ids=["no_acks", "acks", "push_with_redeliveries"])
def test_a_new_leader_gives_no_burst(binary, config):
    pulls = "deliver_subject" not in config
    with js_servers.started(binary, 3) as c:
        with c.connect() as js:
            fill(js, 3)
            js.subscribe("push")
            meter = Meter()
            configure(js, RATE, **config)
            meter.read(js, RATE, pulls)
            for _ in range(4):
                leader = c.settled("JOBS", 3)[0]
                ask(js, "STREAM.LEADER.STEPDOWN.JOBS")
                until("another leader", lambda leader=leader: c.settled("JOBS", 3)[0] != leader)
                meter.read(js, 10, pulls)
        c.kill(c.settled("JOBS", 3)[0])
        with c.connect() as js:
            js.subscribe("push")
            meter.read(js, 10, pulls)
