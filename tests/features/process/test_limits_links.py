"""A server with little memory, whose links bring or get more than fits."""

import contextlib
import os
import re

import pytest

from harness import confined, js_servers
from harness.checks import until
from harness.configs import cluster_block
from harness.jetstream import Js
from harness.memory_loads import MB, Loads, publish
from harness.relay import Relay
from harness.server import connect
from harness.sites import Site

pytestmark = [pytest.mark.part("limits"), pytest.mark.timed, pytest.mark.dealt_out]

SMALL = 'memory_budget: 32MB, ping_interval: "1s", ping_max: 200\n'
AGAIN = 1  # seconds after which until() sends a message again


def route(ports, at, more=""):
    return cluster_block(ports[at], ports, more)


def gateway(ports, at):
    return 'gateway { name: G%d, listen: "127.0.0.1:%d", gateways: [{name: G%d, url: "nats://127.0.0.1:%d"}] }' % (at, ports[at], 1 - at, ports[1 - at])


def leaf(ports, at):
    return ('leafnodes { remotes: [{url: "nats://127.0.0.1:%d"}] }' if at == 0 else 'leafnodes { listen: "127.0.0.1:%d" }') % ports[1]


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


class FullServer:
    """A stream has taken the memory of `small`, but for some MiB. A subscriber on the linked server has room for all of "feed"."""

    def __init__(self, site, binary, small_text, large_text, publisher_count):
        own = 'jetstream { store_dir: "%s", max_mem: %s }\n'
        large = site.node(binary, "large", own % (site.store("large"), "0") + 'max_pending: 512MB, write_deadline: "50s"\n' + large_text, "")
        self.small = site.node(binary, "small", own % (site.store("small"), "1G") + "memory_budget: 156MB\n" + small_text, "")
        near, self.far = site.enter_context(Loads(self.small.port)), site.enter_context(Loads(large.port))
        self.publishers = [near.peer("in.%d" % at) for at in range(publisher_count)]
        self.far.peer("feed")
        self.writer, self.reader = site.enter_context(Js(self.small)), site.enter_context(Js(large))
        self.reader.subscribe("stranger")
        self.check_link()
        js_servers.ask(self.writer, "STREAM.CREATE.S", {"name": "S", "storage": "memory", "max_bytes": 500 * MB})
        assert near.fill(160) > 0

    def check_link(self):
        until("a message arrives", lambda: arrives(self.writer, self.reader, "stranger"))

    def flood(self, size, megabytes):
        """Ends when the server has taken all, or closed the publisher."""
        self.far.send_together(self.publishers, publish("feed", os.urandom(size)) * (megabytes * MB // size))
        for peer in self.publishers:
            with contextlib.suppress(ConnectionError):
                peer.flush()

    def closed_links(self):
        return re.findall(r"(?:connection|frames) closed: (Slow|Memory)", self.small.log())


@pytest.mark.parametrize(("shards", "size"), [(1, 5000), (4, 5000), (4, 100_000), (4, MB)])
@pytest.mark.parametrize("link", [route, gateway, leaf])
def test_flood_at_a_full_server_closes_no_link(binary, link, shards, size):
    with Site(2, shards) as site:
        full = FullServer(site, binary, link(site.ports, 0), link(site.ports, 1), 100)
        full.flood(size, 2)
        full.check_link()
        assert full.closed_links() == []
        assert js_servers.ask(full.writer, "STREAM.PURGE.S")["purged"] > 0


@pytest.mark.parametrize("fault", ["none", "stands still", "holds nobody"])
def test_slow_link_of_a_full_server_stays_while_it_can_stop_its_publishers(binary, fault):
    with Site(2) as site, Relay(site.ports[1]) as relay:
        option = "no_fast_producer_stall: %s\n" % ("true" if fault == "holds nobody" else "false")
        full = FullServer(site, binary, option + leaf([0, relay.port], 0), leaf(site.ports, 1), 1)
        relay.pause_seconds = 0.004
        if fault == "stands still":
            relay.stall()
        full.flood(5000, 40)
        assert full.closed_links()[:1] == ([] if fault == "none" else ["Slow"])
        assert not full.publishers[0].is_closed()
        relay.mend()
