"""Whom a server dials, and with what: names with several addresses, load balancers, a silent name server, a changed password, a taken name."""

import contextlib
import os
import random
import select
import signal
import socket
import threading

import pytest

from harness import server as servers
from harness import timing
from harness.configs import ACCOUNTS, HASH, cluster_block
from harness.natsclient import logged_in, sync
from harness.ports import free_ports
from harness.route_dials import make_resolver, resolving, set_addresses
from harness.server import Server
from harness.sites import Site

pytestmark = pytest.mark.paired


@pytest.fixture(scope="module")
def resolver(tmp_path_factory):
    return make_resolver(tmp_path_factory.mktemp("dials"))


@pytest.fixture
def site():
    with Site() as made:
        yield made


@pytest.fixture
def start(site, binary, resolver):
    """Starts a server, whose change() takes `routes` and `block`."""
    def started(name, host, port, routes, block="", more="", jetstream=False, cluster="C"):
        def config(routes=routes, block=block):
            return cluster_block(port, routes, block, cluster, host) + ACCOUNTS + more + '\njetstream { store_dir: "%s" }' % site.store(name) * jetstream
        return site.keep(Server(binary, name=name, config=config, shards=2, launcher=resolving(site, resolver))).start()
    return started


def lacks(node, text):
    assert timing.until(lambda: text in node.ailment()), node.ailment()


class Balancer(threading.Thread):
    """Relays each connection to one of `targets`, at random."""

    def __init__(self, targets):
        super().__init__(daemon=True)
        self.targets, self.draw, self.ends = targets, random.Random(1), False
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=128)
        self.route = "127.0.0.1:%d" % self.listener.getsockname()[1]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *unused):
        self.ends = True
        self.join()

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

    assert timing.until(one), "no cluster:\n" + log()
    assert log().count("JetStream cluster: founded") == jetstream, log()
    sync([logged_in(node) for node in nodes])


@pytest.mark.parametrize("jetstream", [False, True])
def test_name(site, start, jetstream):
    """The name has the first server's own address only, then all three, of which one does not answer yet."""
    port, nobody = free_ports(2)
    hosts, route = ["127.0.0.%d" % at for at in (2, 3, 4)], "bus.test:%d" % port
    advertise = 'advertise: "127.0.0.1:%d"' % nobody  # what servers tell each other is of no use
    set_addresses(site, "bus.test", hosts[:1])
    nodes = [start("n0", hosts[0], port, [route], advertise, jetstream=jetstream)]
    if jetstream:
        lacks(nodes[0], "route %s: it has led to no other server than this one" % route)
    set_addresses(site, "bus.test", hosts)
    nodes.append(start("n1", hosts[1], port, [route], advertise, jetstream=jetstream))
    if jetstream:
        lacks(nodes[1], "route %s (%s): no connection" % (route, hosts[2]))
    nodes.append(start("n2", hosts[2], port, [route], advertise, jetstream=jetstream))
    wait_one(nodes, jetstream)
    if jetstream:
        assert "founded by 3 servers" in "".join(node.log() for node in nodes), nodes[0].log()


def check_balancer(site, start, count, jetstream):
    """The first server meets itself only, until the others are behind the load balancer."""
    targets = [("127.0.0.1", port) for port in free_ports(count)]
    balancer = site.enter_context(Balancer(targets[:1]))
    nodes = []
    for at, target in enumerate(targets):
        nodes.append(start("n%d" % at, *target, [balancer.route], jetstream=jetstream))
        if jetstream and at == 0:
            lacks(nodes[0], "it has led to no other server than this one")
        balancer.targets = targets
    wait_one(nodes, jetstream)


@pytest.mark.timed
def test_large_balancer(site, start):
    check_balancer(site, start, 5, True)


def test_silent_names(start):
    """Lookups that never end hold up neither a login with a hashed password nor the stop."""
    port, = free_ports(1)
    node = start("n0", "127.0.0.1", port, ["n%d.test:%d" % (at, port) for at in range(8)],
                      more='accounts { H { users: [{ user: secret, password: "%s" }] } }' % HASH)

    def lookups():
        return sum(servers.text_of("/proc/%d/task/%s/comm" % (node.pid, task)) == "rb-lookup\n" for task in os.listdir("/proc/%d/task" % node.pid))

    assert timing.until(lambda: lookups() == 8), "%d lookups" % lookups()
    logged_in(node, "secret")
    assert node.stop() == 0, node.log()


def test_password(site, start):
    """After a reload routes are dialled with the new password."""
    ports = free_ports(2)
    balancer = site.enter_context(Balancer([("127.0.0.1", ports[1])]))

    def terms(password, dials):
        return {"routes": ["route:%s@%s" % (password, balancer.route)] * dials, "block": "authorization { user: route, password: %s }" % password}

    nodes = [start("n%d" % at, "127.0.0.1", ports[at], **terms("first", at == 0)) for at in (1, 0)]
    wait_one(nodes, False)
    nodes[1].change(**terms("second", True))
    nodes[0].change(**terms("second", False))
    nodes[1].wait_log("Router connection closed")
    assert timing.until(lambda: nodes[0].log().count("Route connection created") >= 8), nodes[0].log()
    wait_one(nodes, False)


def test_missing(site, start):
    """The log and /healthz name each route that is missing, and why, without its password."""
    ports = free_ports(4)
    set_addresses(site, "none.test", [])
    start("stranger", "127.0.0.1", ports[1], [], cluster="D")
    start("locked", "127.0.0.1", ports[2], [], "authorization { user: route, password: other }")
    wanted = {"127.0.0.1:%d" % ports[1]: 'its cluster name "D" does not match "C"', "127.0.0.1:%d" % ports[2]: "the server answers: Authorization Violation",
              "127.0.0.1:%d" % ports[3]: "no connection: refused", "none.test:1": "the name has no address"}
    node = start("n0", "127.0.0.1", ports[0], ["route:hidden@" + route for route in wanted], jetstream=True)
    for route, why in wanted.items():
        node.wait_log("%s: %s" % (route, why))
        lacks(node, "route %s: %s" % (route, why))
    assert "hidden" not in node.log() + node.fetch("/healthz")[1], node.log()


def test_lanes(start):
    """Connections for frames are not logged as routes."""
    ports = free_ports(2)
    nodes = [start("n%d" % at, "127.0.0.1", ports[at], ["127.0.0.1:%d" % ports[0]] * at, jetstream=True) for at in (0, 1)]
    wait_one(nodes, True)
    assert nodes[0].log().count("Route connection created") == 4, nodes[0].log()


@pytest.mark.timed
def test_taken_name(start):
    """A clone does not displace its original. It takes the place of one that hangs, also at a server that only heard of it."""
    ports = free_ports(4)
    seed = ["127.0.0.1:%d" % ports[0]]
    nodes = [start(name, "127.0.0.1", port, seed) for name, port in zip(("n0", "n1", "twin"), ports)]
    wait_one(nodes, False)
    clone = start("twin", "127.0.0.1", ports[3], seed)
    clone.wait_log("the server answers: Duplicate Server Name")
    timing.pause(7)
    assert "takes its name" not in nodes[0].log() and nodes[2].page("/varz")["remotes"] == 2, nodes[0].log()
    nodes[2].process.send_signal(signal.SIGSTOP)
    sync([logged_in(node) for node in (*nodes[:2], clone)], 25)


@pytest.mark.parametrize("jetstream", [False, True])
def test_balancer(site, start, jetstream):
    check_balancer(site, start, 3, jetstream)
