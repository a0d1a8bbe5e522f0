"""A server with little memory, whose links bring more than fits."""

import contextlib

import pytest

from harness import confined
from harness.checks import until
from harness.configs import cluster_block
from harness.jetstream import Js
from harness.memory_loads import Loads
from harness.server import connect
from harness.sites import Site

pytestmark = [pytest.mark.part("limits"), pytest.mark.timed]

SMALL = 'memory_budget: 32MB, ping_interval: "1s", ping_max: 200\n'
AGAIN = 1  # seconds after which until() sends a message again


def route(ports, at, more=""):
    return cluster_block(ports[at], ports, more)


def gateway(ports, at):
    return 'gateway { name: G%d, listen: "127.0.0.1:%d", gateways: [{name: G%d, url: "nats://127.0.0.1:%d"}] }' % (at, ports[at], 1 - at, ports[1 - at])


def hub(site, binary):
    text = 'leafnodes { listen: "127.0.0.1:%d" }, jetstream { store_dir: "%s", max_file_store: 1G }' % (site.ports[0], site.store("hub"))
    return site.node(binary, "small", SMALL + text, "")


def subscribe_too_much(loads, small):
    for first in range(2, 40_000, 1000):
        loads.feeder.socket.sendall(b"".join(b"SUB wide.%01000d %d\r\n" % (i, i) for i in range(first, first + 1000)))
        loads.feeder.flush()
    confined.assert_reported(small, "memory", "subscriptions")


def check_logins(server):
    """On each shard."""
    for _ in range(4):
        with Loads(server.port) as loads:
            loads.stand_by()


def arrives(writer, reader, subject):
    writer.publish(subject)
    return reader.next(subject, AGAIN)


@pytest.mark.parametrize("link", [route, gateway])
def test_interest_of_a_larger_server(binary, link):
    with Site(2) as site:
        small, large = site.node(binary, "small", SMALL + link(site.ports, 0), ""), site.node(binary, "large", link(site.ports, 1), "")
        writer, reader = site.enter_context(Js(small)), site.enter_context(Js(large))
        with Loads(large.port) as loads:
            subscribe_too_much(loads, small)
            check_logins(small)
            assert 'server "large" gets all messages' in small.log()
            reader.unsubscribe(reader.subscribe(">"))
            reader.subscribe("job", "workers")
            until("the queue group is known", lambda: arrives(writer, reader, "job"))
            late = "late." + "x" * 2000
            reader.subscribe(late)
            until("a message arrives", lambda: arrives(writer, reader, late))
        assert until("the interest is exact again", lambda: writer.request("nobody", seconds=AGAIN)).status == "503"
        until("a message arrives", lambda: arrives(writer, reader, late))


@pytest.mark.parametrize("export", ['{ deny: "secret" }', '{ allow: ["wide.>", "open"] }'])
def test_permissions_hold_without_memory(binary, export):
    with Site(2) as site:
        small = site.node(binary, "small", SMALL + route(site.ports, 0, "permissions { export: %s }" % export), "")
        large = site.node(binary, "large", route(site.ports, 1), "")
        writer, reader = site.enter_context(Js(small)), site.enter_context(Js(large))
        reader.subscribe("secret")
        reader.subscribe("open")
        until("the route is there", lambda: arrives(writer, reader, "open"))
        subscribe_too_much(site.enter_context(Loads(large.port)), small)
        writer.publish("secret")
        writer.publish("open", "last")
        until("the last message", lambda: reader.next("open").body == b"last")
        assert not reader.came("secret")


def test_interest_of_a_larger_leaf_node(binary):
    with Site() as site:
        small = hub(site, binary)
        remote = 'leafnodes { remotes: [{url: "nats://127.0.0.1:%d"}] }' % site.ports[0]
        large, stranger = (site.node(binary, name, remote, "") for name in ("large", "stranger"))
        writer, reader = site.enter_context(Js(small)), site.enter_context(Js(large))
        reader.subscribe("late")
        writer.stream("S", subjects=["s"])
        far = site.enter_context(Js(stranger))
        until("the stream is known", lambda: far.request("s").body)
        with Loads(large.port) as loads:
            subscribe_too_much(loads, small)
            until("the hub has closed it again", lambda: far.store("s") and small.log().count("Memory Budget Spent - Remote: large") >= 3)
            assert "Out of memory for messages" not in small.log()
            large.wait_log("maximum subscriptions exceeded")
        until("a message arrives", lambda: arrives(writer, reader, "late"))
        assert "connection closed" not in stranger.log()


def test_many_leaf_nodes(binary):
    confined.allow_all_files()
    with Site() as site:
        small = hub(site, binary)
        js = site.enter_context(Js(small))
        js.stream("S", subjects=["s"])

        def join(crowd, number):
            sock = crowd.enter_context(connect(("127.0.0.1", site.ports[0])))
            sock.sendall(b'CONNECT {"name":"leaf%d","version":"2.15.3"}\r\nPING\r\n' % number)
            with sock.makefile("rb") as lines:
                return next(line for line in lines if line.startswith((b"PONG", b"-ERR")))
        with contextlib.ExitStack() as crowd:
            assert next(line for number in range(10_000) if (line := join(crowd, number)) != b"PONG\r\n") == b"-ERR 'maximum connections exceeded'\r\n"
            confined.assert_reported(small, "memory", "connections")
            check_logins(small)
            assert '"seq":1' in js.store("s")
        until("a leaf node gets in", lambda: join(site, 0) == b"PONG\r\n")
