"""Servers of one cluster on loopback, of any mixture of binaries; used by the tests of clusters."""

import concurrent.futures
import json
import re
import time
import urllib.request

import natsclient
import server as servers
from checks import expect, no_oracle

ROUTES = re.compile(r"Listening for route connections on 127\.0\.0\.1:(\d+)")
MONITOR = re.compile(r"Starting http monitor on 127\.0\.0\.1:(\d+)")
NAMES = ("one", "two", "three")
JOIN_SECONDS = 15.0


class Node(servers.Server):
    """A server with a monitor and, unless `cluster` is None, a route listener."""

    def __init__(self, binary, name, config, cluster, routes, port=-1):
        block = "\n" if cluster is None else """cluster { name: C, listen: "127.0.0.1:%d", %s
  routes: [%s] }""" % (port, cluster, ", ".join('"nats-route://127.0.0.1:%d"' % port for port in routes))
        super().__init__(binary, config="""
server_name: "%s"
http: "127.0.0.1:-1"
%s
%s""" % (name, block, config))
        self.name = name
        self.ringbus = servers.is_ringbus(binary)

    def port_of(self, pattern):
        if not self.wait_line(pattern.search, 5):  # nats-server is ready before it listens for routes
            raise AssertionError("no line %r in the log:\n%s" % (pattern.pattern, self.log()))
        return int(pattern.search(self.log()).group(1))

    def client(self, **options):
        return natsclient.Client(self.address, **options)

    def page(self, path):
        """A page of the monitor as a document."""
        url = "http://127.0.0.1:%d%s" % (self.port_of(MONITOR), path)
        with urllib.request.urlopen(url, timeout=5) as answer:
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
        limit = time.monotonic() + JOIN_SECONDS
        while time.monotonic() < limit:
            # A subject is seen by all servers but the one that the client is on.
            seen = [subject for node in self.nodes for route in node.page("/routez?subs=1")["routes"]
                    for subject in set(route.get("subscriptions_list", []))]
            if all(seen.count(subject) >= len(self.nodes) - 1 for subject in wanted):
                return
            time.sleep(0.01)
        raise AssertionError("other servers do not know all subscriptions")

    def wait_joined(self, count=None):
        """Returns when each server that runs has all routes to `count` others: those of its pool, and that of "$SYS"."""
        peers = len(self.nodes) - 1 if count is None else count
        routes = peers * (1 if "pool_size: -1" in self.cluster else 4)
        limit = time.monotonic() + JOIN_SECONDS
        while time.monotonic() < limit:
            pages = [node.page("/varz") for node in self.nodes if node.process.poll() is None]
            if all((page["remotes"], page["routes"]) == (peers, routes) for page in pages):
                return
            time.sleep(0.05)
        raise AssertionError("no cluster after %d s:\n%s" % (JOIN_SECONDS, "\n---\n".join(node.log() for node in self.nodes)))


# --- comparisons: scenarios yield (label, comparable) ---------------------------------------------

def difference(want, got, path=""):
    """Where two documents differ first."""
    if want == got:
        return None
    if isinstance(want, (list, tuple)) and isinstance(got, (list, tuple)) and len(want) == len(got):
        name = want[0] if isinstance(want, tuple) and want[0] == got[0] else ""
        found = (difference(a, b, "%s/%s" % (path, name or number)) for number, (a, b) in enumerate(zip(want, got)))
        return next(filter(None, found))
    return "at %s\n  nats-server: %r\n  ringbus:     %r" % (path or "/", want, got)


def check(wanted, found):
    for label, value in wanted.items():
        wrong = difference(value, found.get(label))
        expect(wrong is None, "%s differs %s" % (label, wrong))
    expect(list(found) == list(wanted), "more than nats-server says: %s" % sorted(set(found) - set(wanted)))


def compared(binary, scenarios, config, cluster=""):
    """Checks that run each scenario in a cluster of nats-servers, in one of `binary`, and in a mixed one. All start with the first check
    and go through all scenarios beside each other: they mostly wait."""
    oracle = servers.find_oracle()
    mixtures = {"nats-server": (oracle, oracle), "alone": (binary, binary), "mixed": (binary, oracle)}
    pool = concurrent.futures.ThreadPoolExecutor(len(mixtures))
    outcomes: dict[str, concurrent.futures.Future] = {}

    def outcome(binaries):
        with Cluster(binaries, config, cluster, "shards: 2\n") as running:
            return {name: dict(scenario(running)) for name, scenario in scenarios}

    def run(label, name):
        if oracle is None:
            no_oracle()
        if not outcomes:
            outcomes.update((key, pool.submit(outcome, binaries)) for key, binaries in mixtures.items())
        check(outcomes["nats-server"].result()[name], outcomes[label].result()[name])

    return [("%s, %s" % (name, label), lambda label=label, name=name: run(label, name))
            for name, _ in scenarios for label in ("alone", "mixed")]


def eventually(condition, seconds=10.0):
    """Whether the condition came true in time."""
    limit = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > limit:
            return False
        time.sleep(0.02)
    return True
