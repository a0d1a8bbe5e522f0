"""Few sessions and streams, which grow after the server has admitted them."""

import contextlib
import json

import pytest

from harness import confined, js_servers, prom, timing
from harness.clusters import Cluster
from harness.jetstream import Js
from harness.memory_loads import Loads
from harness.mqtt_wire import PUBREC, MqttClient

pytestmark = [pytest.mark.part("limits"), pytest.mark.timed, pytest.mark.dealt_out]

CONFIG = 'memory_budget: 32MB, jetstream { store_dir: "STORE/%d", max_file_store: 1G }, mqtt { listen: "127.0.0.1:-1" }'
LISTS = {
    "subjects": lambda name: ["%s.%080d" % (name, at) for at in range(2000)],
    "sources": lambda name: [{"name": "%s_%d" % (name, at)} for at in range(300)],
    "metadata": lambda name: {"%s_%d" % (name, at): "x" * 10 for at in range(6000)},
}


def servers(binary, count):
    return Cluster([binary] * count, [CONFIG % at for at in range(count)], None if count == 1 else "", shards=2)


def check_strangers(server):
    """A login and a purge, on each shard."""
    for _ in range(3):
        with Loads(server.port) as loads:
            loads.stand_by()
            assert b'"success":true' in loads.feeder.request("$JS.API.STREAM.PURGE.W")


def long_filters(device, name):
    for at in range(30):
        device.try_subscribe([("%s/%03500d" % (name, at), 0)])


def topic_aliases(device, name):
    for at in range(1, 65):
        device.publish("%s/%03500d" % (name, at), alias=at)


def unreleased_messages(device, name):
    for at in range(1, 26):
        device.send(device.encode.publish(name, "x" * 10_000, 2, number=at))
        device.take(PUBREC, at)


@pytest.mark.parametrize(("grow", "user"), [(long_filters, "subscriptions"), (topic_aliases, "MQTT sessions"), (unreleased_messages, "MQTT sessions")])
def test_sessions(binary, grow, user):
    with servers(binary, 1) as site:
        server = site.start()[0]
        js_servers.ask(site.enter_context(Js(server)), "STREAM.CREATE.W", {"name": "W"})
        devices = {"d%d" % at: site.enter_context(contextlib.closing(MqttClient(server.port_of("MQTT"), 5))) for at in range(150)}
        assert {device.connect(name) for name, device in devices.items()} == {0}
        for name, device in devices.items():
            with contextlib.suppress(AssertionError, ConnectionError):  # the server has closed it
                grow(device, name)
        confined.assert_reported(server, "memory", user)
        check_strangers(server)


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("field", LISTS)
def test_configurations(binary, field, count):
    with servers(binary, count) as site:
        js, names = site.enter_context(Js(site.start()[0])), ["S%d" % at for at in range(60)]
        for name in ("W", *names):
            js_servers.ask(js, "STREAM.CREATE." + name, {"name": name})
        answers = [js.raw("STREAM.UPDATE." + name, {"name": name, field: LISTS[field](name)}) for name in names]
        assert {one.get("error", {}).get("err_code") for one in answers} == {None, 10023}
        assert any("Out of memory for streams" in server.log() for server in site.nodes)
        js_servers.ask(js, "STREAM.UPDATE.S0", {"name": "S0", field: LISTS[field]("S0"), "max_msgs": 1})
        for server in site.nodes:
            check_strangers(server)
        assert not any("is offline" in server.log() for server in site.nodes)
        site.stop()
        js = site.enter_context(Js(site.start()[0]))
        for name in names:
            js_servers.ask(js, "STREAM.INFO." + name)


def test_refused_subjects_change_no_memory(binary):
    def used():
        return sum(value for _, value in prom.samples(server.page_text("/metrics"))["ringbus_memory_used_bytes"])
    with servers(binary, 1) as site:
        server, names = site.start()[0], ["S%d" % at for at in range(60)]
        js, refused = site.enter_context(Js(server)), 0
        for name in names:
            js_servers.ask(js, "STREAM.CREATE." + name, {"name": name})
        for name in names:
            if "error" not in js.raw("STREAM.UPDATE." + name, {"name": name, "subjects": LISTS["subjects"](name)}):
                admitted = used()
                continue
            refused += 1
            assert timing.until(lambda admitted=admitted: -2_000_000 < used() - admitted < 1_000_000), name
        assert refused > 40


@pytest.mark.parametrize("count", [1, 3])
def test_requests_that_find_no_memory_are_answered(binary, count):
    """Each of them once. A purge that has lost its filter would take all messages."""
    with servers(binary, count) as site:
        js, names = site.enter_context(Js(site.start()[0])), ["S%d" % at for at in range(60)]
        for name in ("W", *names):
            js_servers.ask(js, "STREAM.CREATE." + name, {"name": name, "num_replicas": count})
        js.request("W", "kept")
        for name in names:
            js.raw("STREAM.UPDATE." + name, {"name": name, "num_replicas": count, "metadata": LISTS["metadata"](name)})
        requests = [("STREAM.UPDATE.S0", {"name": "S0", "num_replicas": count}), ("STREAM.PURGE.W", {"filter": "other"})] * 100
        inboxes = [js.inbox() for _ in requests]
        for (path, body), inbox in zip(requests, inboxes, strict=True):
            js.publish("$JS.API." + path, json.dumps(body).ljust(5000), reply=inbox)
        answers = [js.answer(inbox) for inbox in inboxes]
        assert None not in answers
        assert {json.loads(one.body).get("error", {}).get("err_code") for one in answers} <= {None, 10023}
        assert any("requests to JetStream" in server.log() for server in site.nodes)
        assert js_servers.ask(js, "STREAM.INFO.W")["state"]["messages"] == 1 and not js.got
