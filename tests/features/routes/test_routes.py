"""Clusters of ringbus, of nats-server, and of both: the same story of clients must give the same deliveries, however the servers meet.

The deliveries of a cluster of nats-servers are in expected/routes.json; mixed clusters need $NATS_SERVER.
The part "long" tells the story with every mixture of servers, pool size, dedicated accounts, TLS and start order; that takes some minutes.
"""

import itertools
import time

import pytest

from harness import marks, peers, timing
from harness import server as servers
from harness.checks import Failed, expect, expect_recorded
from harness.marks import each, mixtures
from harness.peers import Client, Cluster, sync
from harness.relay import Relay
from harness.routes import HASH, story

pytestmark = pytest.mark.paired


def check_story(binaries, order=None, **options):
    with Cluster(binaries, **options) as cluster:
        cluster.start(order)
        cluster.wait_met()
        try:
            for user in ("a", "b"):
                expect_recorded("routes", "story", story(cluster, user))
        except (AssertionError, Failed) as error:
            raise Failed("%s\n%s" % (error, cluster.log())) from None


POOLS = {"pool -1": "pool_size: -1", "pool 1": "pool_size: 1", "pool 3": "pool_size: 3",
         "account alone": "pool_size: 3, accounts: [B]"}


@mixtures("rr nr rn")
def test_shrinks(binaries):
    """Text that one node sends to the other becomes much less on its way."""
    text = b"".join(b'{"station": %d, "temperature": 21.5, "humidity": 40, "state": "normal"}\n' % number for number in range(500))
    ports = peers.free_ports(2)
    relay = Relay(ports[1])
    nodes = [peers.Node(binary, "n%d" % at, ports[at], """
cluster { name: C, listen: "127.0.0.1:%d", compression: s2_fast, no_advertise: true, pool_size: -1, routes: [%s] }
%s""" % (ports[at], '"nats-route://127.0.0.1:%d"' % relay.port if at == 0 else "", peers.ACCOUNTS)) for at, binary in enumerate(binaries)]
    try:
        clients = [Client(node.start()) for node in reversed(nodes)]
        clients[1].sub("text", "text")
        sync(clients)
        before = relay.returned_bytes
        for _ in range(100):
            clients[0].pub("text", text)
        sync(clients)
        got = clients[1].got["text"]
        expect(len(got) == 100 and all(body.encode() == text for _, _, body in got), "%d of 100 messages" % len(got))
        expect(relay.returned_bytes - before < len(text) * 100 / 4, "%d bytes became %d" % (len(text) * 100, relay.returned_bytes - before))
    finally:
        for node in nodes:
            node.stop()


def check_quiet(binaries, count, **options):
    """All nodes dial each other at once: so many connections stay, and nobody tries again."""
    with Cluster(binaries, **options) as cluster:
        for node in cluster.nodes:
            node.spawn()
        for node in cluster.nodes:
            expect(node.wait_line(lambda line: servers.READY in line), node.log())
        cluster.wait_quiet(count)
        cluster.wait_met()
        cluster[1].stop()
        cluster[1].start() # with another id
        cluster.wait_quiet(count)
        cluster.wait_met()


# Who meets whom.

@mixtures("rrrr nrrn* rnrn")
@pytest.mark.bounded
def test_gossip(binaries):
    """All name one server only, and meet each other; also when that one is gone and another one returns."""
    with Cluster(binaries, cluster="pool_size: 3", routes=((), (0,), (0,), (0,))[:len(binaries)]) as cluster:
        cluster.start()
        cluster.wait_met()
        count = len(binaries) * (len(binaries) - 1) // 2 * 4
        cluster.wait_quiet(count)
        cluster[0].stop()
        cluster.wait_met(cluster.nodes[1:])
        cluster[0].start()
        cluster.wait_met()
        cluster.wait_quiet(count)


def check_strangers(binaries, cluster, **options):
    """Servers that only hear of each other's address log in and verify each other all the same."""
    with Cluster(binaries, cluster="pool_size: -1, " + cluster, routes=((), (0,), (0,)), **options) as nodes:
        nodes.start()
        nodes.wait_met()


@mixtures("rrr nrr rnn*")
def test_names(binaries):
    """Without a name they agree on one; a server with a name of another one is refused, and the others go on."""
    ports = peers.free_ports(3)
    text = 'cluster { %s listen: "127.0.0.1:%d", routes: [%s] }\n' + peers.ACCOUNTS
    nodes = [peers.Node(binary, "n%d" % at, ports[at], text % (
        "name: GIVEN, " if at == 2 else "", ports[at], "" if at == 0 else '"nats-route://127.0.0.1:%d"' % ports[0])) for at, binary in enumerate(binaries)]
    try:
        clients = [Client(node.start()) for node in nodes]
        try:
            sync(clients)
        except AssertionError as error:
            raise Failed("%s\n%s" % (error, "\n--\n".join(node.log() for node in nodes))) from None
        twin = peers.Node(binaries[1], "n0", 0, text % ("name: GIVEN, ", peers.free_ports(1)[0], '"nats-route://127.0.0.1:%d"' % ports[0]))
        nodes.append(twin)
        twin.start()
        expect(nodes[0].wait_line(lambda line: 'duplicate name: "n0"' in line), nodes[0].log())
        sync(clients)
    finally:
        for node in nodes:
            node.stop()


@pytest.mark.live
@pytest.mark.timed
def test_move(binary, nats):
    """A cluster of nats-servers becomes one of ringbus, a node at a time; clients of the others miss nothing."""
    with Cluster([nats] * 3, cluster="pool_size: 3") as cluster:
        cluster.start()
        cluster.wait_met()
        for at in range(3):
            others = [node for node in cluster.nodes if node is not cluster[at]]
            sender, receiver = Client(others[0]), Client(others[1])
            receiver.sub("all", "all")
            sync([sender, receiver])
            sent = 0
            cluster[at].stop()
            cluster[at].binary = binary
            cluster[at].start()
            limit = time.monotonic() + 4
            while time.monotonic() < limit:
                sender.pub("all", b"%d" % sent)
                sent += 1
                timing.pause(0.002)
            sync([sender, receiver])
            got = [int(body) for _, _, body in receiver.got.get("all", ())]
            expect(got == list(range(sent)), "node %d: %d of %d messages, or in another order" % (at, len(got), sent))
            cluster.wait_met()
            for client in (sender, receiver):
                client.sock.close()


# A nats-server with a leaf node: interest in one subject for two reasons.

@each("leaf_cluster", {"alone": "", "of a cluster": 'cluster { name: L, listen: "127.0.0.1:-1" }'})
@pytest.mark.live
def test_leaf(binary, nats, leaf_cluster):
    """Of a client and a leaf node that want the same, each gets it until it does not want it any more."""
    ports = peers.free_ports(3)
    block = 'cluster { name: C, listen: "127.0.0.1:%d", routes: ["nats-route://127.0.0.1:%d"] }\naccounts { A { users: [{ user: a, password: a }] } }\n'
    hub = peers.Node(nats, "hub", ports[0], block % (ports[0], ports[1]) + 'leafnodes { listen: "127.0.0.1:%d" }' % ports[2])
    node = peers.Node(binary, "node", ports[1], block % (ports[1], ports[0]))
    leaf = peers.Node(nats, "leaf", 0, """
accounts { A { users: [{ user: a, password: a }] } }
leafnodes { remotes: [{ url: "nats-leaf://a:a@127.0.0.1:%d", account: A }] }
%s""" % (ports[2], leaf_cluster))
    try:
        sender, plain, far = Client(node.start()), Client(hub.start()), Client(leaf.start())
        sync([sender, plain, far])
        for client in (plain, far):
            client.sub("same", "same")
            client.sub("team", "team", "team")
        sync([sender, plain, far])
        for step, (leaver, rest) in enumerate(((None, 2), (plain, 1))):
            if leaver is not None:
                leaver.send(b"UNSUB same\r\nUNSUB team\r\n")
                sync([sender, plain, far])
            for number in range(10):
                sender.pub("same", b"%d" % step)
                sender.pub("team", b"%d" % step)
            sync([sender, plain, far])
            got = [[body for client in (plain, far) for _, _, body in client.got.get(sid, ()) if body == str(step)] for sid in ("same", "team")]
            expect((len(got[0]), len(got[1])) == (10 * rest, 10), "step %d: %d and %d" % (step, len(got[0]), len(got[1])))
    finally:
        for server in (leaf, node, hub):
            server.stop()


# Each pool and each mixture once: mixture, pool, order of starting, TLS
FEW = (("rrr", "pool 3", (0, 1, 2), False), ("rrr", "pool -1", (2, 1, 0), True), ("rrr", "account alone", (1, 0, 2), True),
       ("rrr", "pool 1", (0, 2, 1), False), ("rnr", "account alone", (1, 0, 2), True), ("nrn", "pool 3", (0, 2, 1), False),
       ("nrr", "pool -1", (2, 0, 1), False), ("rnn", "pool 1", (0, 1, 2), False))


def story_cases():
    """Each mixture, pool and kind of link, with the orders of starting in turn. Those of FEW are not long."""
    orders = itertools.cycle(itertools.permutations(range(3)))
    every = [("".join(kinds), pool, next(orders), tls) for kinds, pool, tls in itertools.product(
        itertools.product("rn", repeat=3), POOLS, (False, True)) if "r" in kinds]
    for case in dict.fromkeys([*FEW, *every]):
        kinds, pool, order, tls = case
        yield pytest.param(*case, marks=[marks.LIVE] * ("n" in kinds) + [marks.LONG] * (case not in FEW),
                           id="%s, %s, %s, started as %s" % (kinds, pool, "TLS" if tls else "plain", "".join(map(str, order))))


@pytest.mark.parametrize("binaries, pool, order, tls", list(story_cases()), indirect=["binaries"])
def test_story(binaries, certs, pool, order, tls):
    check_story(binaries, order=order, cluster=POOLS[pool] + (", " + peers.tls_block(certs) if tls else ""))


@mixtures("rrr rnr*")
@pytest.mark.bounded
def test_all_dial_at_once(binaries):
    check_quiet(binaries, 12, cluster=POOLS["pool 3"])


@mixtures("rrr* nrn")
@pytest.mark.bounded
def test_all_dial_at_once_without_a_pool(binaries):
    check_quiet(binaries, 3, cluster=POOLS["pool -1"])


@mixtures("rrr rrn")
@pytest.mark.bounded
def test_all_dial_at_once_with_an_account_alone(binaries):
    check_quiet(binaries, 15, cluster=POOLS["account alone"])


@mixtures("rrr")
def test_compressed_fast(binaries):
    check_story(binaries, cluster="pool_size: 3, compression: s2_fast")


@mixtures("rrr rnr")
def test_compressed_best_with_tls(binaries, certs):
    check_story(binaries, cluster="pool_size: 3, compression: s2_best, " + peers.tls_block(certs))


@mixtures("rrr nrn")
def test_compressed_auto(binaries):
    check_story(binaries, cluster="pool_size: 3, compression: s2_auto")


@mixtures("rrn*")
def test_compressed_better(binaries):
    check_story(binaries, cluster="pool_size: 3, compression: s2_better")


@mixtures("rrr rnr nrn*")
def test_pools_differ(binaries):
    check_story(binaries, cluster=("pool_size: 1", "pool_size: 5", "pool_size: 3"))


@mixtures("rrr nrr")
def test_strangers_with_a_hashed_password(binaries):
    check_strangers(binaries, 'authorization { user: peer, password: "%s" }' % HASH, login="peer:secret@")


@mixtures("rrr nrr")
def test_strangers_with_certificates_without_addresses(binaries, certs):
    check_strangers(binaries, peers.tls_block(certs, "peer-name"), host="localhost")
