"""Whom a server dials, and with what: names with several addresses, load balancers, a silent name server, a changed password, a taken name."""

import contextlib
import os
import random
import select
import signal
import socket
import threading

import pytest

from harness import peers, timing
from harness import server as servers
from harness.checks import expect
from harness.peers import Client, sync
from harness.route_dials import Site, make_resolver

pytestmark = pytest.mark.paired

HASH = "$2a$04$Vw0zKhCqDwHGKuMCeFdzFO7rJmXkzlfWsR1MJ74BLix2rKSl4WKkm"  # of "secret"


@pytest.fixture(scope="module")
def resolver(tmp_path_factory):
    return make_resolver(tmp_path_factory.mktemp("dials"))


@pytest.fixture
def site(binary, resolver):
    with Site(binary, resolver) as made:
        yield made


class Balancer(threading.Thread):
    """Relays each connection to one of `targets`, at random."""

    def __init__(self, targets):
        super().__init__(daemon=True)
        self.targets, self.draw, self.ends, self.cuts = targets, random.Random(1), False, False
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=128)
        self.route = "127.0.0.1:%d" % self.listener.getsockname()[1]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *unused):
        self.ends = True
        self.join()

    def cut(self):
        self.cuts = True
        timing.until(lambda: not self.cuts)

    def run(self):
        other: dict[socket.socket, socket.socket] = {}
        while not self.ends:
            for sock in select.select([self.listener, *other], [], [], timing.POLL)[0]:
                if sock is self.listener:
                    near, far = sock.accept()[0], socket.socket()
                    other |= {near: far, far: near}
                    far.connect_ex(self.draw.choice(self.targets))
                elif sock in other and not self.passes(sock, other[sock]):
                    other.pop(other.pop(sock)).close()
            if self.cuts:
                other.clear()  # closes them
                sock = near = far = self.listener
                self.cuts = False
        self.listener.close()

    @staticmethod
    def passes(source, target):
        with contextlib.suppress(OSError):
            data = source.recv(65536)
            target.sendall(data)
            if data:
                return True
        target.close()
        return False


def wait_one(nodes, jetstream):
    """All have their routes to each other, and are one JetStream, founded once."""
    def one():
        if any(node.page("/varz")["routes"] != 4 * (len(nodes) - 1) for node in nodes):
            return False
        metas = [node.page("/jsz").get("meta_cluster", {}) for node in nodes]
        return not jetstream or ({meta.get("cluster_size") for meta in metas} == {len(nodes)} and len({meta.get("leader") for meta in metas} - {None, ""}) == 1)

    def log():
        return "\n---\n".join(node.log() for node in nodes)

    expect(timing.until(one), "no cluster:\n" + log())
    expect(log().count("JetStream cluster: founded") == jetstream, log())
    sync([Client(node) for node in nodes])


@pytest.mark.parametrize("jetstream", [False, True])
def test_name(site, jetstream):
    """The name has the first server's own address only, then all three, of which one does not answer yet."""
    port, nobody = peers.free_ports(2)
    hosts, route = ["127.0.0.%d" % at for at in (2, 3, 4)], "bus.test:%d" % port
    advertise = 'advertise: "127.0.0.1:%d"' % nobody  # what servers tell each other is of no use
    site.name("bus.test", hosts[:1])
    nodes = [site.start("n0", hosts[0], port, [route], advertise, jetstream=jetstream)]
    if jetstream:
        nodes[0].lacks("route %s: it has led to no other server than this one" % route)
    site.name("bus.test", hosts)
    nodes.append(site.start("n1", hosts[1], port, [route], advertise, jetstream=jetstream))
    if jetstream:
        nodes[1].lacks("route %s (%s): no connection" % (route, hosts[2]))
    nodes.append(site.start("n2", hosts[2], port, [route], advertise, jetstream=jetstream))
    wait_one(nodes, jetstream)
    if jetstream:
        expect("founded by 3 servers" in "".join(node.log() for node in nodes), nodes[0].log())


def check_balancer(site, count, jetstream):
    """The first server meets itself only, until the others are behind the load balancer."""
    targets = [("127.0.0.1", port) for port in peers.free_ports(count)]
    balancer = site.enter_context(Balancer(targets[:1]))
    nodes = []
    for at, target in enumerate(targets):
        nodes.append(site.start("n%d" % at, *target, [balancer.route], jetstream=jetstream))
        if jetstream and at == 0:
            nodes[0].lacks("it has led to no other server than this one")
        balancer.targets = targets
    wait_one(nodes, jetstream)


@pytest.mark.timed
def test_large_balancer(site):
    check_balancer(site, 5, True)


def test_silent_names(site):
    """Lookups that never end hold up neither a login with a hashed password nor the stop."""
    port, = peers.free_ports(1)
    node = site.start("n0", "127.0.0.1", port, ["n%d.test:%d" % (at, port) for at in range(8)],
                      more='accounts { H { users: [{ user: secret, password: "%s" }] } }' % HASH)

    def lookups():
        return sum(servers.text_of("/proc/%d/task/%s/comm" % (node.pid, task)) == "rb-lookup\n" for task in os.listdir("/proc/%d/task" % node.pid))

    expect(timing.until(lambda: lookups() == 8), "%d lookups" % lookups())
    Client(node, "secret")
    expect(node.stop() == 0, node.log())


def test_password(site):
    """After a reload routes are dialled with the new password."""
    ports = peers.free_ports(2)
    balancer = site.enter_context(Balancer([("127.0.0.1", ports[1])]))

    def terms(password, dials):
        return ["route:%s@%s" % (password, balancer.route)] * dials, "authorization { user: route, password: %s }" % password

    nodes = [site.start("n%d" % at, "127.0.0.1", ports[at], *terms("first", at == 0)) for at in (1, 0)]
    wait_one(nodes, False)
    nodes[1].rewrite(nodes[1].text(*terms("second", True)))
    nodes[0].rewrite(nodes[0].text(*terms("second", False)))
    nodes[1].says("Router connection closed")
    expect(timing.until(lambda: nodes[0].log().count("Route connection created") >= 8), nodes[0].log())
    wait_one(nodes, False)


def test_missing(site):
    """The log and /healthz name each route that is missing, and why, without its password."""
    ports = peers.free_ports(4)
    site.name("none.test", [])
    site.start("stranger", "127.0.0.1", ports[1], [], cluster="D")
    site.start("locked", "127.0.0.1", ports[2], [], "authorization { user: route, password: other }")
    wanted = {"127.0.0.1:%d" % ports[1]: 'its cluster name "D" does not match "C"', "127.0.0.1:%d" % ports[2]: "the server answers: Authorization Violation",
              "127.0.0.1:%d" % ports[3]: "no connection: refused", "none.test:1": "the name has no address"}
    node = site.start("n0", "127.0.0.1", ports[0], ["route:hidden@" + route for route in wanted], jetstream=True)
    for route, why in wanted.items():
        node.says("%s: %s" % (route, why))
        node.lacks("route %s: %s" % (route, why))
    expect("hidden" not in node.log() + repr(node.page("/healthz")), node.log())


def test_lanes(site):
    """Connections for frames are not logged as routes."""
    ports = peers.free_ports(2)
    nodes = [site.start("n%d" % at, "127.0.0.1", ports[at], ["127.0.0.1:%d" % ports[0]] * at, jetstream=True) for at in (0, 1)]
    wait_one(nodes, True)
    expect(nodes[0].log().count("Route connection created") == 4, nodes[0].log())


@pytest.mark.timed
def test_taken_name(site):
    """A clone does not displace its original. It takes the place of one that hangs, also at a server that only heard of it."""
    ports = peers.free_ports(4)
    seed = ["127.0.0.1:%d" % ports[0]]
    nodes = [site.start(name, "127.0.0.1", port, seed) for name, port in zip(("n0", "n1", "twin"), ports)]
    wait_one(nodes, False)
    clone = site.start("twin", "127.0.0.1", ports[3], seed)
    clone.says("the server answers: Duplicate Server Name")
    timing.pause(7)
    expect("takes its name" not in nodes[0].log() and nodes[2].page("/varz")["remotes"] == 2, nodes[0].log())
    nodes[2].process.send_signal(signal.SIGSTOP)
    sync([Client(node) for node in (*nodes[:2], clone)], 25)


@pytest.mark.parametrize("jetstream", [False, True])
def test_balancer(site, jetstream):
    check_balancer(site, 3, jetstream)
