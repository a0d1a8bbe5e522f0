"""Three nodes, and one of them fails in every way that a machine has: what the other two tell each other must not suffer.

Clients on the first two nodes publish and subscribe all the time, numbered messages of several sizes. Meanwhile the third node, which wants
them all, too, is stopped, killed, suspended and cut off from the network, and comes back. Between the first two nothing may be lost, doubled
or reordered, and a long wait is printed; a node that takes nothing costs bounded memory and is named in the log. --peer: another binary for the
third node, as nats-server.
"""

import contextlib
import itertools
import re
import selectors
import signal
import socket
import threading
import time

import pytest

from harness import peers, timing
from harness import server as servers
from harness.checks import Failed, expect
from harness.marks import each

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


class Nodes:
    """The first two name each other; the third one and they reach each other through gates only."""

    def __init__(self, binary, peer):
        ports = peers.free_ports(3)
        self.gates = [Gate(port) for port in (*ports, ports[2])]
        to_first, to_second, from_first, from_second = (gate.port for gate in self.gates)
        routes = ((ports[1], from_first), (ports[0], from_second), (to_first, to_second))
        advertised = (to_first, to_second, from_first)
        self.nodes = [peers.Node(binary if at < 2 else peer, "n%d" % at, ports[at], """
cluster { name: C, listen: "127.0.0.1:%d", advertise: "127.0.0.1:%d", pool_size: -1, routes: [%s]
  ping_interval: "2s", ping_max: 1 }
max_pending: 16MB
""" % (ports[at], advertised[at], ", ".join('"nats-route://127.0.0.1:%d"' % port for port in routes[at]))) for at in range(3)]

    def __enter__(self):
        for node in self.nodes:
            node.start()
        self.wait_met()
        return self

    def __exit__(self, *unused):
        for node in self.nodes:
            with contextlib.suppress(OSError):
                node.process.send_signal(signal.SIGCONT)
            node.stop()
        for gate in self.gates:
            gate.open = True
            gate.end()

    def wait_met(self):
        clients = [peers.Client(node, "") for node in self.nodes]
        try:
            peers.sync(clients, timing.LIMIT)
        except AssertionError as error:
            raise Failed("%s\n%s" % (error, self.log())) from None
        finally:
            for client in clients:
                client.sock.close()

    def log(self):
        return "\n---\n".join("%s\n%s" % (node.name, node.log()) for node in self.nodes)


_flows = itertools.count()


def connect(node, subscribe=b""):
    sock = servers.connect(node.address)
    file = sock.makefile("rb", 1 << 18)
    file.readline()
    sock.sendall(b'CONNECT {"verbose":false}\r\n' + subscribe + b"PING\r\n")
    while file.readline() != b"PONG\r\n":
        pass
    return sock, file


class Publisher(threading.Thread):
    """Numbers its messages."""

    def __init__(self, node, flow):
        super().__init__(daemon=True)
        self.sock, self.file = connect(node)
        self.subject, self.count, self.ending = b"flow%d.%s" % (flow, node.name.encode()), 0, False

    def run(self):
        while not self.ending:
            size = LARGE if self.count % 50 == 0 else SIZES[self.count % len(SIZES)]
            body = (b"%010d" % self.count).ljust(size, b".")
            self.sock.sendall(b"PUB %s %d\r\n%s\r\n" % (self.subject, size, body))
            self.count += 1
            timing.pause(PAUSE)


class Subscriber(threading.Thread):
    """Wants all numbers of each publisher in their order."""

    def __init__(self, node, flow):
        super().__init__(daemon=True)
        self.name_of = node.name
        self.sock, self.file = connect(node, b"SUB flow%d.* 1\r\n" % flow)
        self.next, self.wrong, self.longest, self.last = {}, [], 0.0, time.monotonic()

    def run(self):
        with contextlib.suppress(OSError, ValueError):
            while line := self.file.readline():
                if not line.startswith(b"MSG "):
                    if line == b"PING\r\n":
                        self.sock.sendall(b"PONG\r\n")
                    continue
                _, subject, _, size = line.split()
                number = int(self.file.read(int(size) + 2)[:10])
                now = time.monotonic()
                self.longest, self.last = max(self.longest, now - self.last), now
                if number != self.next.get(subject, 0):
                    self.wrong.append("%s: %s %d after %d" % (
                        self.name_of, subject.decode(), number, self.next.get(subject, 0) - 1))
                self.next[subject] = number + 1


def memory(node):
    with open("/proc/%d/statm" % node.pid, encoding="ascii") as file:
        return int(file.read().split()[1]) * 4096


# Faults of the third node, from their beginning to their end.

def restart(nodes):
    nodes.nodes[2].stop()
    timing.pause(1)
    nodes.nodes[2].start()


def kill(nodes):
    nodes.nodes[2].stop(signal.SIGKILL)
    timing.pause(1)
    nodes.nodes[2].start()


def flood(nodes):
    """For a node that takes nothing, until the first one gives its route up."""
    first = nodes.nodes[0]
    before, most = memory(first), 0
    sock, _ = connect(first)
    message = b"PUB bulk %d\r\n%s\r\n" % (BULK, b"x" * BULK)

    def given_up():
        return len(re.findall(r"closed: (Slow Consumer|Stale Connection).*Remote: n2", first.log()))

    ended = given_up()
    with sock:
        for _ in range(BULK_MAX // BULK):
            sock.sendall(message)
            most = max(most, memory(first))
            if given_up() > ended:
                break
    expect(timing.until(lambda: given_up() > ended), "no word of a peer that took nothing\n" + first.log())
    expect(most - before < MEMORY_MAX, "%d MiB for a peer that took nothing" % ((most - before) >> 20))


@contextlib.contextmanager
def suspended(node):
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def suspend_long(nodes):
    """Its subscriber wants more than a route may hold."""
    sock, _ = connect(nodes.nodes[2], b"SUB bulk 1\r\n")
    nodes.wait_met()
    with sock, suspended(nodes.nodes[2]):
        flood(nodes)
        timing.pause(1)


def suspend(nodes):
    with suspended(nodes.nodes[2]):
        timing.pause(2)


def cut(nodes):
    """Until both sides have given the other up."""
    for gate in nodes.gates:
        gate.open = False
    noticed = nodes.nodes[0].wait_line(lambda line: "Stale" in line, timing.LIMIT)
    timing.pause(1)
    for gate in nodes.gates:
        gate.open = True
    expect(noticed, "a route that was cut has not ended\n" + nodes.nodes[0].log())


FAULTS = (("restart", restart), ("kill", kill), ("suspended", suspend), ("suspended for long", suspend_long), ("cut off", cut))


def check(nodes, fault):
    """The stable ones are always there; who is on the third node comes and goes with it."""
    flow = next(_flows)
    subscribers = [Subscriber(node, flow) for node in nodes.nodes[:2]]
    nodes.wait_met()
    publishers = [Publisher(node, flow) for node in nodes.nodes[:2]]
    for client in subscribers + publishers:
        client.start()
    try:
        timing.pause(0.3)
        fault(nodes)
        nodes.wait_met()
        timing.pause(0.3)
    finally:
        for client in publishers:
            client.ending = True
            client.join()
    wanted = {client.subject: client.count for client in publishers}
    timing.until(lambda: all(client.next == wanted for client in subscribers))
    for client in subscribers + publishers:
        client.sock.close()
    for client in subscribers:
        expect(not client.wrong, "; ".join(client.wrong[:5]))
        expect(client.next == wanted, "%s has %r of %r" % (client.name_of, client.next, wanted))
        if client.longest >= WAIT_MAX:
            print("LATE %s waited %.1f s for a message" % (client.name_of, client.longest))
    print("     %d messages, longest wait %.0f ms" % (
        sum(wanted.values()), 1000 * max(client.longest for client in subscribers)))


@pytest.fixture(scope="module", params=["rrr", pytest.param("rrn", marks=pytest.mark.live)])
def nodes(request, options):
    """The third one is ringbus, or nats-server."""
    with Nodes(options.server, servers.find_oracle() if "n" in request.param else options.server) as started:
        yield started


@each("fault", dict(FAULTS))
def test_fault(nodes, fault):
    check(nodes, fault)
