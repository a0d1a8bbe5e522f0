"""A leader stalls with requests under way, and answers them as a follower."""

import json
import signal

import pytest

from harness import js_servers, timing
from harness.checks import until

pytestmark = [pytest.mark.fixed_leaders, pytest.mark.waits]

STREAMS = ["S%d" % number for number in range(18)]  # so that some have a command under way at any moment


def ask_as_sources(js, inbox, rounds):
    """The answers to these requests have the stream's epochs."""
    config = {"name": "copy", "deliver_subject": "copies", "direct": True, "sourcing": True, "ack_policy": "none"}
    for stream in STREAMS * rounds:
        js.publish("$JS.API.CONSUMER.CREATE.%s.copy" % stream, json.dumps({"stream_name": stream, "config": config}), reply=inbox)
        js.publish("$JS.API.CONSUMER.RESET.%s.C" % stream, "{}", {"Nats-Stream-Identity": ""}, inbox)


def leaders_by(node):
    streams = [one for account in node.page("/jsz?streams=true")["account_details"] for one in account.get("stream_detail", [])]
    return [one["cluster"].get("leader") for one in streams]


def test_a_former_leader_answers_sources(binary):
    with js_servers.started(binary, 3) as cluster:
        for stream in STREAMS:
            cluster.add(stream)
            cluster.done("CONSUMER.CREATE.%s.C" % stream, {"stream_name": stream, "config": {"durable_name": "C"}})
        answers = []
        for _ in range(2):
            leaders = [cluster.settled(stream, 3)[0] for stream in STREAMS]
            former = cluster[max(leaders, key=leaders.count)]
            others = {node.name for node in cluster.nodes} - {former.name}
            with cluster.connect(name=former.name) as js:
                inbox = js.inbox()
                ask_as_sources(js, inbox, 20)
                answers += js.collect(inbox, len(STREAMS), timing.LIMIT)
                former.process.send_signal(signal.SIGSTOP)
                until("other leaders", lambda others=others: set(leaders_by(cluster[min(others)])) <= others)
                former.process.send_signal(signal.SIGCONT)
                cluster.wait_whole()
                js.flush()
                answers += js.came(inbox)
        granted = [dict(one.headers) for one in answers if b'"config"' in one.body]
        assert granted and all(headers["Ringbus-Stream-Epochs"] for headers in granted)
