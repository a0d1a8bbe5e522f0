"""Servers of one cluster on loopback, of any mixture of binaries; used by the tests of clusters."""

import json
import re
import urllib.request

from harness import natsclient, timing
from harness import server as servers
from harness.checks import expect, expect_recorded

ROUTES = re.compile(r"Listening for route connections on 127\.0\.0\.1:(\d+)")
MONITOR = re.compile(r"Starting http monitor on 127\.0\.0\.1:(\d+)")
NAMES = ("one", "two", "three")


class Node(servers.Server):
    """A server with a monitor and, unless `cluster` is None, a route listener."""

    def __init__(self, binary, name, config, cluster, routes, port=-1):
        block = "\n" if cluster is None else """cluster { name: C, listen: "127.0.0.1:%d", %s
  routes: [%s] }""" % (port, cluster, ", ".join('"nats-route://127.0.0.1:%d"' % port for port in routes))
        super().__init__(binary, config="""
server_name: "%s"
http: "127.0.0.1:-1"
%s
%s""" % (name, block, servers.patient(config)))
        self.name = name
        self.ringbus = servers.is_ringbus(binary)

    def port_of(self, pattern):
        if not self.wait_line(pattern.search):  # nats-server is ready before it listens for routes
            raise AssertionError("no line %r in the log:\n%s" % (pattern.pattern, self.log()))
        return int(pattern.search(self.log()).group(1))

    def client(self, **options):
        return natsclient.Client(self.address, **options)

    def page(self, path):
        """A page of the monitor as a document."""
        url = "http://127.0.0.1:%d%s" % (self.port_of(MONITOR), path)
        with urllib.request.urlopen(url, timeout=timing.LIMIT) as answer:
            text = answer.read().decode()
        return json.loads(text) if text.startswith(("{", "[")) else text


class Cluster:
    """One server per binary, named one, two, three; ready when each has its routes to all others."""

    def __init__(self, binaries, config="", cluster="", own=""):
        self.binaries, self.config, self.cluster, self.own = binaries, config, cluster, own
        self.nodes, self.marks = [], 0

    def __enter__(self):
        try:
            ports: list[int] = []
            for binary, name in zip(self.binaries, NAMES):
                config = self.config + (self.own if servers.is_ringbus(binary) else "")
                node = Node(binary, name, config, self.cluster, ports)
                self.nodes.append(node.start())
                ports.append(node.port_of(ROUTES))
            self.wait_joined()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *unused):
        ends = [(node, node.stop()) for node in reversed(self.nodes)]
        for node, code in ends:
            expect(not node.ringbus or code == 0, "%s ended with %s:\n%s" % (node.name, code, node.log()[-3000:]))

    def __getitem__(self, index):
        return self.nodes[index]

    def wait_known(self, *clients):
        """Returns when all servers know what these clients have subscribed to so far."""
        wanted = set()
        for client in clients:
            self.marks += 1
            wanted.add("known.%d" % self.marks)
            client.sock.sendall(b"SUB known.%d known%d\r\n" % (self.marks, self.marks))

        def known():
            # A subject is seen by all servers but the one that the client is on.
            seen = [subject for node in self.nodes for route in node.page("/routez?subs=1")["routes"]
                    for subject in set(route.get("subscriptions_list", []))]
            return all(seen.count(subject) >= len(self.nodes) - 1 for subject in wanted)

        expect(timing.until(known), "other servers do not know all subscriptions")

    def wait_joined(self, count=None):
        """Returns when each server that runs has all routes to `count` others: those of its pool, and that of "$SYS"."""
        peers = len(self.nodes) - 1 if count is None else count
        routes = peers * (1 if "pool_size: -1" in self.cluster else 4)

        def joined():
            pages = [node.page("/varz") for node in self.nodes if node.process.poll() is None]
            return all((page["remotes"], page["routes"]) == (peers, routes) for page in pages)

        expect(timing.until(joined), "no cluster:\n" + "\n---\n".join(node.log() for node in self.nodes))


def compared(title, name, scenario, binaries, config, cluster=""):
    """Compares what the scenario yields in a cluster of its own, (label, comparable), with expected/TITLE.json."""
    with Cluster(binaries, config, cluster, "shards: 2\n") as running:
        expect_recorded(title, name, dict(scenario(running)))


def eventually(condition, seconds=timing.LIMIT):
    """Whether the condition came true in time."""
    return bool(timing.until(condition, seconds))
