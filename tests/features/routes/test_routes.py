"""Clusters of ringbus, of nats-server, and of both: the same story of clients must give the same deliveries, however the servers meet.

The deliveries of a cluster of nats-servers are in expected/routes.json; mixed clusters need $NATS_SERVER.
The part "long" tells the story with every mixture of servers, pool size, dedicated accounts, TLS and start order; that takes some minutes.
"""

import itertools
import time

import pytest

from harness import marks, timing
from harness.checks import expect_recorded
from harness.clusters import Cluster
from harness.configs import HASH, cluster_block, tls_block
from harness.marks import each, mixtures
from harness.natsclient import logged_in, sync
from harness.ports import free_ports
from harness.relay import Relay
from harness.routes import story

pytestmark = pytest.mark.paired


def check_story(binaries, order=(), **options):
    with Cluster(binaries, **options) as cluster:
        cluster.start(*order)
        cluster.wait_met()
        for user in ("a", "b"):
            expect_recorded("routes", "story", story(cluster, user))


POOLS = {"pool -1": "pool_size: -1", "pool 1": "pool_size: 1", "pool 3": "pool_size: 3",
         "account alone": "pool_size: 3, accounts: [B]"}


@mixtures("rr nr rn")
def test_shrinks(binaries):
    """Text that one node sends to the other becomes much less on its way."""
    text = b"".join(b'{"station": %d, "temperature": 21.5, "humidity": 40, "state": "normal"}\n' % number for number in range(500))
    with Cluster(binaries, block="compression: s2_fast, no_advertise: true, pool_size: -1", routes=((), ())) as cluster, Relay(cluster.ports[1]) as relay:
        cluster[0].configure(routes=["127.0.0.1:%d" % relay.port])
        clients = [logged_in(node.start()) for node in reversed(cluster.nodes)]
        clients[1].sub("text", "text")
        sync(clients)
        before = relay.returned_bytes
        for _ in range(100):
            clients[0].pub("text", text)
        sync(clients)
        got = clients[1].got["text"]
        assert len(got) == 100 and all(body.encode() == text for _, _, body in got), "%d of 100 messages" % len(got)
        assert relay.returned_bytes - before < len(text) * 100 / 4, "%d bytes became %d" % (len(text) * 100, relay.returned_bytes - before)


def check_quiet(binaries, count, **options):
    """All nodes dial each other at once: so many connections stay, and nobody tries again."""
    with Cluster(binaries, **options) as cluster:
        for node in cluster.nodes:
            node.spawn()
        for node in cluster.nodes:
            node.wait_ready()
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
    with Cluster(binaries, block="pool_size: 3", routes=((), (0,), (0,), (0,))[:len(binaries)]) as cluster:
        cluster.start().wait_met()
        count = len(binaries) * (len(binaries) - 1) // 2 * 4
        cluster.wait_quiet(count)
        cluster[0].stop()
        cluster.wait_met(cluster.nodes[1:])
        cluster[0].start()
        cluster.wait_met()
        cluster.wait_quiet(count)


def check_strangers(binaries, cluster, **options):
    """Servers that only hear of each other's address log in and verify each other all the same."""
    with Cluster(binaries, block="pool_size: -1, " + cluster, routes=((), (0,), (0,)), **options) as nodes:
        nodes.start()
        nodes.wait_met()


@mixtures("rrr nrr rnn*")
def test_names(binaries):
    """Without a name they agree on one; a server with a name of another one is refused, and the others go on."""
    with Cluster(binaries, block=("", "", "name: GIVEN"), routes=((), (0,), (0,)), name="") as cluster:
        nodes = cluster.nodes
        clients = [logged_in(node.start()) for node in nodes]
        sync(clients)
        cluster.node(binaries[1], "n0", cluster_block(free_ports(1)[0], cluster.ports[:1], name="GIVEN"))
        nodes[0].wait_log('duplicate name: "n0"')
        sync(clients)


@pytest.mark.live
@pytest.mark.timed
def test_move(binary, nats):
    """A cluster of nats-servers becomes one of ringbus, a node at a time; clients of the others miss nothing."""
    with Cluster([nats] * 3, block="pool_size: 3") as cluster:
        cluster.start().wait_met()
        for at in range(3):
            others = [node for node in cluster.nodes if node is not cluster[at]]
            sender, receiver = logged_in(others[0]), logged_in(others[1])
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
            assert got == list(range(sent)), "node %d: %d of %d messages, or in another order" % (at, len(got), sent)
            cluster.wait_met()
            for client in (sender, receiver):
                client.close()


# A nats-server with a leaf node: interest in one subject for two reasons.

@each("leaf_cluster", {"alone": "", "of a cluster": 'cluster { name: L, listen: "127.0.0.1:-1" }'})
@pytest.mark.live
def test_leaf(binary, nats, leaf_cluster):
    """Of a client and a leaf node that want the same, each gets it until it does not want it any more."""
    port, = free_ports(1)
    account = "accounts { A { users: [{ user: a, password: a }] } }\n"
    remote = 'leafnodes { remotes: [{ url: "nats-leaf://a:a@127.0.0.1:%d", account: A }] }\n' % port
    with Cluster([binary, nats], (account, account + 'leafnodes { listen: "127.0.0.1:%d" }' % port), routes=((1,), (0,))) as cluster:
        sender, plain = (logged_in(node.start()) for node in cluster.nodes)
        far = logged_in(cluster.node(nats, "leaf", remote + leaf_cluster, account))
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
            assert (len(got[0]), len(got[1])) == (10 * rest, 10), "step %d: %d and %d" % (step, len(got[0]), len(got[1]))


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
    check_story(binaries, order=order, block=POOLS[pool] + (", " + tls_block(certs) if tls else ""))


@mixtures("rrr rnr*")
@pytest.mark.bounded
def test_all_dial_at_once(binaries):
    check_quiet(binaries, 12, block=POOLS["pool 3"])


@mixtures("rrr* nrn")
@pytest.mark.bounded
def test_all_dial_at_once_without_a_pool(binaries):
    check_quiet(binaries, 3, block=POOLS["pool -1"])


@mixtures("rrr rrn")
@pytest.mark.bounded
def test_all_dial_at_once_with_an_account_alone(binaries):
    check_quiet(binaries, 15, block=POOLS["account alone"])


@mixtures("rrr")
def test_compressed_fast(binaries):
    check_story(binaries, block="pool_size: 3, compression: s2_fast")


@mixtures("rrr rnr")
def test_compressed_best_with_tls(binaries, certs):
    check_story(binaries, block="pool_size: 3, compression: s2_best, " + tls_block(certs))


@mixtures("rrr nrn")
def test_compressed_auto(binaries):
    check_story(binaries, block="pool_size: 3, compression: s2_auto")


@mixtures("rrn*")
def test_compressed_better(binaries):
    check_story(binaries, block="pool_size: 3, compression: s2_better")


@mixtures("rrr rnr nrn*")
def test_pools_differ(binaries):
    check_story(binaries, block=("pool_size: 1", "pool_size: 5", "pool_size: 3"))


@mixtures("rrr nrr")
def test_strangers_with_a_hashed_password(binaries):
    check_strangers(binaries, 'authorization { user: peer, password: "%s" }' % HASH, host="peer:secret@127.0.0.1")


@mixtures("rrr nrr")
def test_strangers_with_certificates_without_addresses(binaries, certs):
    check_strangers(binaries, tls_block(certs, "peer-name"), host="localhost")
