"""Leaf node links and gateways come and go under load. Nothing is ever doubled, and with all links up nothing is missing.

  far --leaf--> edge0, edge1 --leaf--> east0, east1 <--gateway--> west0 <--leaf-- shop

Mixtures with nats-server ("n") need $NATS_SERVER.
"""

import collections
import itertools
import random
import signal

import pytest

from harness import timing
from harness.leaves import block, cluster, remote
from harness.marks import mixtures
from harness.relay import Relay
from harness.sites import Site
from harness.superclusters import ACCOUNTS, settle

pytestmark = pytest.mark.paired

NAMES = ("east0", "east1", "west0", "edge0", "edge1", "shop", "far")
BURST = 40  # messages of each client
FAULTS = 3 if timing.GATE else 10


def start(site, binaries):
    """Returns the servers, and the relays through which all their leaf node links and gateways go."""
    ports = iter(site.ports)
    routes = {name: [next(ports), next(ports)] for name in ("east", "edge")}
    gates, hubs = ({name: site.enter_context(Relay(next(ports))) for name in names} for names in (NAMES[:3], NAMES[:5]))

    def gateway(name):
        others = ", ".join('{ name: %s, url: "nats://127.0.0.1:%d" }' % (other[:-1], gates[other].port) for other in ("east0", "west0"))
        return 'gateway { name: %s, listen: "127.0.0.1:%d", advertise: "127.0.0.1:%d", gateways: [%s] }\n' % (
            name[:-1], gates[name].to, gates[name].port, others)

    def leafnodes(name, *dialled):
        return block(name in hubs and hubs[name].to, [remote(*(hubs[hub].port for hub in dialled))] if dialled else (),
                     'advertise: "127.0.0.1:%d"' % hubs[name].port if name in hubs else "")

    texts = [*(cluster("east", routes["east"], at) + gateway(NAMES[at]) + leafnodes(NAMES[at]) for at in range(2)),
             gateway("west0") + leafnodes("west0"),
             *(cluster("edge", routes["edge"], at) + leafnodes(NAMES[3 + at], "east0", "east1") for at in range(2)),
             leafnodes("shop", "west0"), leafnodes("far", "edge0", "edge1")]
    return [site.node(*each, accounts=ACCOUNTS) for each in zip(binaries, NAMES, texts, strict=True)], [*gates.values(), *hubs.values()]


class Load:
    """A client on each server subscribes to everything, and two of them are a queue group. Each message has a number."""

    def __init__(self, site, nodes):
        self.site, self.numbers, self.clients, self.ended = site, itertools.count(), [], []
        for node in nodes:
            self.connect(node)

    def connect(self, node):
        client = self.site.client(node)
        client.sub("all", "load.*")
        if node.name in ("west0", "edge1"):
            client.sub("team", "load.*", "team")
        self.clients.append(client)

    def lose(self, node):
        self.ended += [client for client in self.clients if client.node is node]
        self.clients = [client for client in self.clients if client.node is not node]

    def burst(self):
        """Returns the numbers while the messages are under way."""
        sent = set()
        for client, _ in itertools.product(self.clients, range(BURST)):
            number = next(self.numbers)
            client.pub("load." + client.node.name, b"%-200d" % number)
            sent.add(number)
        return sent

    def counts(self, sid, clients):
        return collections.Counter(int(body) for client in clients for _, _, body in client.got.get(sid, ()))

    def missing(self, sent):
        for client in self.clients:
            client.flush()
        lacks = {client.node.name: sent - set(self.counts("all", [client])) for client in self.clients}
        lacks["team"] = sent - set(self.counts("team", self.clients))
        return {name: len(numbers) for name, numbers in lacks.items() if numbers}

    def check(self):
        """Waits for all links, and then demands a whole burst."""
        settle(self.clients)
        sent = self.burst()
        assert timing.until(lambda: not self.missing(sent)), "missing: %r" % self.missing(sent)
        everybody = self.clients + self.ended
        for sid, clients in [("team", everybody), *(("all", [client]) for client in everybody)]:
            doubled = [number for number, count in self.counts(sid, clients).items() if count > 1]
            assert not doubled, "%s at %s got these twice: %r" % (sid, clients[0].node.name, doubled[:10])


def check_faults(binaries, seed):
    draw = random.Random(seed)
    with Site(12) as site:
        nodes, relays = start(site, binaries)
        load = Load(site, nodes)
        load.check()
        for at in range(FAULTS):
            node, cut = draw.choice(nodes), draw.sample(relays, draw.choice((2, 4, len(relays))))
            load.burst()
            if at % 2 == 1:
                load.lose(node)
                node.stop(draw.choice((signal.SIGKILL, signal.SIGTERM)))
                load.burst()
                load.connect(node.start())
            else:
                for relay in cut:
                    relay.cut()
                load.burst()
                for relay in cut:
                    relay.mend()
            load.burst()
            load.check()


@mixtures("rrrrrrr")
def test_faults(binaries):
    check_faults(binaries, 0)


@mixtures("rnrnrnr")
def test_faults_with_ringbus_first(binaries):
    check_faults(binaries, 1)


@mixtures("nrnrnrn")
def test_faults_with_nats_server_first(binaries):
    check_faults(binaries, 2)
