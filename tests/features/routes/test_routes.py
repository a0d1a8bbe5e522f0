#!/usr/bin/env python3
"""Clusters of ringbus, of nats-server, and of both: the same story of clients must give the same deliveries, however the servers meet.

  routes.py --server PATH [--only TEXT] [--all] [--record]

The deliveries of a cluster of nats-servers are in expected/routes.json; mixed clusters need $NATS_SERVER.
--all tells the story with every mixture of servers, pool size, dedicated accounts, TLS and start order; that takes some minutes. The last
line printed is "routes: N passed, N failed, N skipped".
"""

import itertools
import sys
import time

import peers
import server as servers
import timing
from checks import Failed, expect, expect_recorded, given
from peers import Client, Cluster, mixtures, sync
from relay import Relay

HASH = "$2a$04$Vw0zKhCqDwHGKuMCeFdzFO7rJmXkzlfWsR1MJ74BLix2rKSl4WKkm"  # of "secret"
HEADERS = b"NATS/1.0\r\nKind: story\r\n\r\n"


def listen(clients):
    """Clients on three nodes: plain subscriptions, wildcards, two queue groups, responders."""
    for at, client in enumerate(clients):
        client.sub("own", "own.%d" % at)
        client.sub("all", "all")
        client.sub("star", "tree.*")
        client.sub("tail", "tree.>")
        client.sub("gone", "gone")
        client.sub("two", "two")
        client.send(b"UNSUB two 2\r\n")
        client.sub("work", "work.*", "team")
        client.sub("inbox", "inbox.%d.>" % at)
    clients[0].sub("other", "work.*", "other")
    clients[2].sub("ask", "ask", "responders")


def talk(client, at):
    client.pub("own.%d" % ((at + 1) % 3), b"to the next")
    client.pub("all", b"from %d" % at, "inbox.%d.never" % at)
    client.pub("tree.a", b"a%d" % at, headers=HEADERS)
    client.pub("tree.a.b", b"b%d" % at)
    client.pub("tree", b"nobody")
    client.pub("empty.all", b"")
    client.pub("gone", b"before %d" % at)
    client.pub("all", b"x" * 70000)
    for number in range(6):
        client.pub("work.%d" % number, b"%d of %d" % (number, at))
    client.pub("ask", b"question", "inbox.%d.answer" % at)
    client.pub("nobody.there", b"question", "inbox.%d.none" % at)


def answer(clients):
    expect(clients[2].wait(lambda client: len(client.got.get("ask", ())) == 3), "questions: %r" % clients[2].got.get("ask"))
    for _, reply, body in clients[2].got["ask"]:
        clients[2].pub(reply, b"answer to a " + body.encode())


def by_sender(messages):
    """Order holds for each publisher, not between them: bodies end with their publisher's number, or are all alike."""
    return sorted((subject, reply, len(body), body[:80]) for subject, reply, body in messages)


def outcome(clients):
    """What each subscription got; of a queue group what all members got together."""
    groups, result = {}, {}
    for at, client in enumerate(clients):
        for sid, messages in client.got.items():
            if sid in ("work", "other"):
                groups.setdefault(sid, []).extend(messages)
            else:
                result["%s at %d" % (sid, at)] = by_sender(messages)
    result.update((sid, by_sender(messages)) for sid, messages in groups.items())
    return result


def story(cluster, user, sync=sync):
    clients = [Client(node, user) for node in cluster.nodes]
    try:
        listen(clients)
        sync(clients)
        for at, client in enumerate(clients):
            talk(client, at)
            sync(clients) # "two" counts what came: no two publishers at once
        answer(clients)
        sync(clients)
        for client in clients:
            client.send(b"UNSUB gone\r\nUNSUB star\r\n")
        sync(clients)
        for at, client in enumerate(clients):
            client.pub("gone", b"after %d" % at)
            client.pub("tree.late", b"late %d" % at)
            client.pub("two", b"%d" % at)
            sync(clients)
        sync(clients)
        return outcome(clients)
    finally:
        for client in clients:
            client.sock.close()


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


def few(certs):
    """What a whole test run has time for: each pool, each mixture, once."""
    yield "rrr", "pool 3", (0, 1, 2), ""
    yield "rrr", "pool -1", (2, 1, 0), certs
    yield "rrr", "account alone", (1, 0, 2), certs
    yield "rrr", "pool 1", (0, 2, 1), ""
    yield "rnr", "account alone", (1, 0, 2), certs
    yield "nrn", "pool 3", (0, 2, 1), ""
    yield "nrr", "pool -1", (2, 0, 1), ""
    yield "rnn", "pool 1", (0, 1, 2), ""


COMPRESSED = (("rrr", "s2_fast", ""), ("rrr rnr", "s2_best", "TLS"), ("rrr nrn", "s2_auto", ""), ("rrn", "s2_better", ""))


def compressed(ringbus, oracle, certs):
    for kinds, mode, secret in COMPRESSED:
        block = "pool_size: 3, compression: %s%s" % (mode, ", " + peers.tls_block(certs) if secret else "")
        yield from mixtures("compressed %s, " + mode + (secret and ", " + secret), check_story, ringbus, oracle, kinds, cluster=block)
    yield from mixtures("pools differ %s", check_story, ringbus, oracle, "rrr rnr nrn", cluster=("pool_size: 1", "pool_size: 5", "pool_size: 3"))
    yield from mixtures("shrinks %s", check_shrinks, ringbus, oracle, "rr nr rn")


def check_shrinks(binaries):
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


def every(certs):
    orders = itertools.cycle(itertools.permutations(range(3)))
    for kinds, pool, secret in itertools.product(itertools.product("rn", repeat=3), POOLS, ("", certs)):
        if "r" in kinds:
            yield "".join(kinds), pool, next(orders), secret


def stories(ringbus, oracle, certs, everything):
    for kinds, pool, order, secret in (every if everything else few)(certs):
        name = "story %%s, %s, %s, started as %s" % (pool, "TLS" if secret else "plain", "".join(map(str, order)))
        block = POOLS[pool] + (", " + peers.tls_block(secret) if secret else "")
        yield from mixtures(name, check_story, ringbus, oracle, kinds, order=order, cluster=block)


@timing.bounded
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


def meetings(ringbus, oracle):
    for kinds, pool, count in (("rrr rnr", "pool 3", 12), ("rrr nrn", "pool -1", 3), ("rrr rrn", "account alone", 15)):
        yield from mixtures("all dial at once %s, " + pool, check_quiet, ringbus, oracle, kinds, count, cluster=POOLS[pool])


# Who meets whom.

@timing.bounded
def check_gossip(binaries):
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


def check_names(binaries):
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


@timing.timed
def check_move(ringbus, oracle):
    """A cluster of nats-servers becomes one of ringbus, a node at a time; clients of the others miss nothing."""
    with Cluster([oracle] * 3, cluster="pool_size: 3") as cluster:
        cluster.start()
        cluster.wait_met()
        for at in range(3):
            others = [node for node in cluster.nodes if node is not cluster[at]]
            sender, receiver = Client(others[0]), Client(others[1])
            receiver.sub("all", "all")
            sync([sender, receiver])
            sent = 0
            cluster[at].stop()
            cluster[at].binary = ringbus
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


def meets(ringbus, oracle, certs):
    yield from mixtures("gossip %s", check_gossip, ringbus, oracle, "rrrr nrrn rnrn")
    yield from mixtures("names %s", check_names, ringbus, oracle, "rrr nrr rnn")
    yield from mixtures("strangers, hashed password %s", check_strangers, ringbus, oracle, "rrr nrr",
                        'authorization { user: peer, password: "%s" }' % HASH, login="peer:secret@")
    yield from mixtures("strangers, certificates without addresses %s", check_strangers, ringbus, oracle, "rrr nrr",
                        peers.tls_block(certs, "peer-name"), host="localhost")
    if oracle:
        yield "move node by node", given(check_move, ringbus, oracle)


# A nats-server with a leaf node: interest in one subject for two reasons.

def check_leaf(ringbus, oracle, leaf_cluster):
    """Of a client and a leaf node that want the same, each gets it until it does not want it any more."""
    ports = peers.free_ports(3)
    block = 'cluster { name: C, listen: "127.0.0.1:%d", routes: ["nats-route://127.0.0.1:%d"] }\naccounts { A { users: [{ user: a, password: a }] } }\n'
    hub = peers.Node(oracle, "hub", ports[0], block % (ports[0], ports[1]) + 'leafnodes { listen: "127.0.0.1:%d" }' % ports[2])
    node = peers.Node(ringbus, "node", ports[1], block % (ports[1], ports[0]))
    leaf = peers.Node(oracle, "leaf", 0, """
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


def leaves(ringbus, oracle):
    for name, text in (("without a cluster", ""), ("of a cluster", 'cluster { name: L, listen: "127.0.0.1:-1" }')):
        if oracle:
            yield "a leaf node " + name, given(check_leaf, ringbus, oracle, text)


# Much like others, and long: for --all.
LONG = ("all dial at once rrr, pool -1", "all dial at once rnr, pool 3", "gossip nrrn", "names rnn", "pools differ nrn", "compressed rrn, s2_better")


def cases(ringbus, oracle, certs):
    everything = "--all" in sys.argv
    return [(name, check) for name, check in itertools.chain(
        stories(ringbus, oracle, certs, everything), meetings(ringbus, oracle), compressed(ringbus, oracle, certs),
        meets(ringbus, oracle, certs), leaves(ringbus, oracle)) if everything or name not in LONG]


if __name__ == "__main__":
    sys.exit(peers.run("routes", cases))
