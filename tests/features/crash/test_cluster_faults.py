"""Three nodes, and one of them fails in every way that a machine has: what the other two tell each other must not suffer.

Clients on the first two nodes publish and subscribe all the time, numbered messages of several sizes. Meanwhile the third node, which wants
them all, too, is stopped, killed, suspended and cut off from the network, and comes back. Between the first two nothing may be lost, doubled
or reordered, and a long wait is printed; a node that takes nothing costs bounded memory and is named in the log. --peer: another binary for the
third node, as nats-server.
"""

import contextlib
import functools
import itertools
import re
import selectors
import signal
import socket
import threading
import time

import pytest

from harness import server as servers
from harness import timing
from harness.clusters import Cluster
from harness.marks import each
from harness.natsclient import connected
from harness.publisher import Publisher

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed]

SIZES = (16, 200, 5000)
LARGE = 40000
PAUSE = 0.002
WAIT_MAX = 3.0  # between two deliveries; a longer wait is printed
BULK = 65536
BULK_MAX = 300 << 20
MEMORY_MAX = 160 << 20  # more than before: output of a route, four times max_pending, in blocks


class Gate:
    """Passes connections on to a port until it is closed; then it keeps them and says nothing, as a network that is cut."""

    def __init__(self, target):
        self.target, self.open, self.ended = target, True, False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.selector, self.other = selectors.DefaultSelector(), {}
        self.selector.register(self.listener, selectors.EVENT_READ)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def accept(self):
        near, far = self.listener.accept()[0], socket.socket()
        try:
            far.connect(("127.0.0.1", self.target))
        except OSError:
            near.close()
            far.close()
            return
        self.other[near], self.other[far] = far, near
        for sock in (near, far):
            self.selector.register(sock, selectors.EVENT_READ)

    def drop(self, sock):
        for one in (sock, self.other.pop(sock)):
            self.other.pop(one, None)
            self.selector.unregister(one)
            one.close()

    def run(self):
        while not self.ended:
            if not self.open:
                timing.pause(0.01)
                continue
            for key, _ in self.selector.select(0.05):
                if key.fileobj is self.listener:
                    self.accept()
                elif key.fileobj in self.other:
                    try:
                        data = key.fileobj.recv(1 << 18)
                        self.other[key.fileobj].sendall(data)
                    except OSError:
                        data = b""
                    if not data:
                        self.drop(key.fileobj)

    def end(self):
        self.ended = True
        self.thread.join()
        for sock in [self.listener, *self.other]:
            sock.close()


_flows = itertools.count()


def connect(node, *subjects):
    client = connected(node.address)
    client.subscribe(*subjects)
    return client


def publish(client, subject, count):
    client.pub(subject, (b"%010d" % count).ljust(LARGE if count % 50 == 0 else SIZES[count % len(SIZES)], b"."))


class Subscriber(threading.Thread):
    """Wants all numbers of each publisher in their order."""

    def __init__(self, node, flow):
        super().__init__(daemon=True)
        self.name_of = node.name
        self.client = connect(node, "flow%d.*" % flow)
        self.next, self.wrong, self.longest, self.last = {}, [], 0.0, time.monotonic()

    def run(self):
        with contextlib.suppress(OSError, ValueError):
            for subject, _, _, body in iter(self.client.message, None):
                number = int(body[:10])
                now = time.monotonic()
                self.longest, self.last = max(self.longest, now - self.last), now
                if number != self.next.get(subject, 0):
                    self.wrong.append("%s: %s %d after %d" % (
                        self.name_of, subject, number, self.next.get(subject, 0) - 1))
                self.next[subject] = number + 1


# Faults of the third node, from their beginning to their end.

def restart(nodes):
    nodes[2].stop()
    timing.pause(1)
    nodes[2].start()


def kill(nodes):
    nodes[2].stop(signal.SIGKILL)
    timing.pause(1)
    nodes[2].start()


def flood(nodes):
    """For a node that takes nothing, until the first one gives its route up."""
    first = nodes[0]
    before, most = first.rss_bytes(), 0
    client = connect(first)
    message = b"PUB bulk %d\r\n%s\r\n" % (BULK, b"x" * BULK)

    def given_up():
        return len(re.findall(r"closed: (Slow Consumer|Stale Connection).*Remote: n2", first.log()))

    ended = given_up()
    with client:
        for _ in range(BULK_MAX // BULK):
            client.send(message)
            most = max(most, first.rss_bytes())
            if given_up() > ended:
                break
    assert timing.until(lambda: given_up() > ended), "no word of a peer that took nothing\n" + first.log()
    assert most - before < MEMORY_MAX, "%d MiB for a peer that took nothing" % ((most - before) >> 20)


@contextlib.contextmanager
def suspended(node):
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def suspend_long(nodes):
    """Its subscriber wants more than a route may hold."""
    client = connect(nodes[2], "bulk")
    nodes.wait_met(accounts=[None])
    with client, suspended(nodes[2]):
        flood(nodes)
        timing.pause(1)


def suspend(nodes):
    with suspended(nodes[2]):
        timing.pause(2)


def cut(nodes):
    """Until both sides have given the other up."""
    for gate in nodes.gates:
        gate.open = False
    noticed = nodes[0].wait_line(lambda line: "Stale" in line, timing.LIMIT)
    timing.pause(1)
    for gate in nodes.gates:
        gate.open = True
    assert noticed, "a route that was cut has not ended\n" + nodes[0].log()


FAULTS = (("restart", restart), ("kill", kill), ("suspended", suspend), ("suspended for long", suspend_long), ("cut off", cut))


def check(nodes, fault):
    """The stable ones are always there; who is on the third node comes and goes with it."""
    flow = next(_flows)
    subscribers = [Subscriber(node, flow) for node in nodes.nodes[:2]]
    nodes.wait_met(accounts=[None])
    with contextlib.ExitStack() as stack:
        publishers = {}
        for node, subscriber in zip(nodes.nodes, subscribers):
            subscriber.start()
            subject = "flow%d.%s" % (flow, node.name)
            publishers[subject] = stack.enter_context(Publisher(functools.partial(publish, nodes.enter_context(connect(node)), subject), PAUSE))
        timing.pause(0.3)
        fault(nodes)
        nodes.wait_met(accounts=[None])
        timing.pause(0.3)
    wanted = {subject: publisher.count for subject, publisher in publishers.items()}
    timing.until(lambda: all(client.next == wanted for client in subscribers))
    for subscriber in subscribers:
        subscriber.client.close()
    for client in subscribers:
        assert not client.wrong, "; ".join(client.wrong[:5])
        assert client.next == wanted, "%s has %r of %r" % (client.name_of, client.next, wanted)
        if client.longest >= WAIT_MAX:
            print("LATE %s waited %.1f s for a message" % (client.name_of, client.longest))
    print("     %d messages, longest wait %.0f ms" % (
        sum(wanted.values()), 1000 * max(client.longest for client in subscribers)))


@pytest.fixture(scope="module", params=["rrr", pytest.param("rrn", marks=pytest.mark.live)])
def nodes(request, options):
    """The first two name each other. The third one, ringbus or nats-server, and they reach each other through `gates` only."""
    third = servers.find_oracle() if "n" in request.param else options.server
    with Cluster([options.server, options.server, third], "max_pending: 16MB") as cluster:
        cluster.gates = [Gate(port) for port in (*cluster.ports, cluster.ports[2])]
        to_first, to_second, from_first, from_second = doors = ["127.0.0.1:%d" % gate.port for gate in cluster.gates]
        for node, door, routes in zip(cluster.nodes, doors, ((1, from_first), (0, from_second), (to_first, to_second))):
            node.configure(routes=routes, block='advertise: "%s", pool_size: -1, ping_interval: "2s", ping_max: 1' % door)
        cluster.start().wait_met(accounts=[None])
        yield cluster
    for gate in cluster.gates:
        gate.end()


@each("fault", dict(FAULTS))
def test_fault(nodes, fault):
    check(nodes, fault)
