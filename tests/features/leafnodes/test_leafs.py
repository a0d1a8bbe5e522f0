"""Leaf nodes: clients get the same from hubs and leaf nodes of ringbus, of nats-server and of both, as from one cluster.

Mixtures with nats-server ("n") need $NATS_SERVER.
"""

import json
import signal

import pytest

from harness import routes, timing
from harness.checks import expect_recorded
from harness.leaves import block, cluster, leafs_of, remote, url, wait_leafs, wait_wanted
from harness.marks import mixtures
from harness.natsclient import sync
from harness.sites import Site

pytestmark = pytest.mark.paired

WEBSOCKET = 'websocket { listen: "127.0.0.1:%d", no_tls: true, compression: true }\n'


def tell_story(nodes, users=("a",)):
    """The story of routes.py, whose deliveries a cluster of three nats-servers has given."""
    class Three:
        pass
    three = Three()
    three.nodes = nodes
    for user in users:
        expect_recorded("routes", "story", routes.story(three, user))


def check_star(binaries, shards, listener="", dialler=""):
    """Two accounts, of which one has another name on the leaf nodes."""
    edge = "accounts { A { users: [{ user: a, password: a }] }, EDGE { users: [{ user: b, password: b }] } }\n"
    with Site(shards=shards) as site:
        port = site.ports[0]
        remotes = [remote(port, more=dialler), remote(url(port, "b:b"), account="EDGE", more=dialler)]
        first = site.node(binaries[1], "one", block(remotes=remotes), edge)  # before its hub
        hub = site.node(binaries[0], "hub", block(port, more=listener))
        second = site.node(binaries[2], "two", block(remotes=remotes), edge)
        wait_leafs(hub, 4)
        tell_story([first, hub, second], "ab")


@mixtures("rrr nrn rnr")
def test_chain(binaries):
    """The server in the middle is spoke of one and hub of the other, which it has dialled as well."""
    with Site(2) as site:
        top = site.node(binaries[0], "top", block(site.ports[0]))
        bottom = site.node(binaries[2], "bottom", block(site.ports[1]))
        middle = site.node(binaries[1], "middle", block(remotes=[remote(site.ports[0]), remote(site.ports[1], more="hub: true")]))
        wait_leafs(middle, 2)
        tell_story([top, middle, bottom])


@mixtures("rrr rnr nrn")
@pytest.mark.parametrize("remote_options", ["ws_compression: false", "ws_compression: true, ws_no_masking: true"])
def test_websocket(binaries, remote_options):
    with Site(2) as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]) + WEBSOCKET % site.ports[1])
        leafs = [site.node(binary, "leaf%d" % at, block(remotes=[remote(url(site.ports[1], scheme="ws"), more=remote_options)]))
                 for at, binary in enumerate(binaries[1:])]
        wait_leafs(hub, 2)
        tell_story([hub, *leafs])


def two_clusters(site, binaries):
    """Two hubs and two leaf nodes, each with a hub of its own."""
    hub_routes, edge_routes, ports = site.ports[:2], site.ports[2:4], site.ports[4:6]
    hubs = [site.node(binaries[at], "hub%d" % at, cluster("HUB", hub_routes, at) + block(ports[at])) for at in (0, 1)]
    edges = [site.node(binaries[2 + at], "edge%d" % at, cluster("EDGE", edge_routes, at) +
                       block(remotes=[remote(ports[at], more="ignore_discovered_servers: true")])) for at in (0, 1)]
    for hub in hubs:
        wait_leafs(hub, 1)
    return hubs, edges


def check_clusters(binaries, picks):
    with Site(6) as site:
        hubs, edges = two_clusters(site, binaries)
        sync([site.client(node) for node in hubs + edges])
        tell_story([(hubs + edges)[at] for at in picks])


@mixtures("rrrr rnrn nrnr")
def test_interest_stays_home(binaries):
    """What a cluster of leaf nodes wants is not announced back to it, and ends with the subscription."""
    with Site(6) as site:
        hubs, edges = two_clusters(site, binaries)
        clients = [site.client(node) for node in hubs + edges]
        clients[0].sub("1", "at.hub")
        clients[2].sub("1", "at.edge")
        clients[2].sub("2", "work", "team")
        sync(clients)
        sync(clients)
        wait_wanted(edges[1], "hub1", ["at.hub"])
        wait_wanted(hubs[0], "edge0", ["at.edge", "work"])
        wait_wanted(hubs[1], "edge1", [])
        clients[0].send(b"UNSUB 1\r\n")
        clients[2].send(b"UNSUB 1\r\nUNSUB 2\r\n")
        wait_wanted(edges[1], "hub1", [])
        wait_wanted(hubs[0], "edge0", [])


@mixtures("rrr rnn nrr")
def test_queue_order(binaries):
    """Members in the publisher's cluster come first, then those behind leaf nodes, by their number."""
    with Site(3) as site:
        hubs = [site.node(binaries[at], "hub%d" % at, cluster("HUB", site.ports[:2], at) + block(site.ports[2] if at else None))
                for at in (0, 1)]
        leafs = [site.node(binaries[2], "leaf%d" % at, block(remotes=[remote(site.ports[2])])) for at in (0, 1)]
        clients = publisher, near, few, many = [site.client(node) for node in hubs + leafs]
        near.sub("w", "work", "team")
        few.sub("w", "work", "team")
        few.sub("plain", "work")
        for at in range(4):
            many.sub("w%d" % at, "work", "team")

        def spread(count):
            for client in clients:
                client.got.clear()
            sync(clients)
            for _ in range(count):
                publisher.pub("work")
            sync(clients)
            assert len(few.got.get("plain", ())) == count, "the plain subscriber got %d of %d" % (len(few.got.get("plain", ())), count)
            return [sum(len(got) for sid, got in client.got.items() if sid != "plain") for client in (near, few, many)]

        sync(clients)
        assert spread(50) == [50, 0, 0], "leaf nodes got work of the cluster"
        near.send(b"UNSUB w\r\n")
        counts = spread(1000)
        assert counts[0] == 0 and sum(counts) == 1000 and 80 < counts[1] < 350, "1 and 4 members got %r" % counts


@pytest.mark.dealt_out
@mixtures("rr rn nr")
def test_many_groups(binaries):
    """A message names 600 groups on its way from one leaf node through both hubs to another."""
    with Site(4, shards=3) as site:
        hubs = [site.node(binaries[0], "hub%d" % at, cluster("HUB", site.ports[:2], at) + block(site.ports[2 + at])) for at in (0, 1)]
        leafs = [site.node(binaries[1], "leaf%d" % at, block(remotes=[remote(site.ports[2 + at], more="ignore_discovered_servers: true")]))
                 for at in (0, 1)]
        clients = [site.client(node) for node in leafs + hubs]
        for number in range(600):
            clients[1 + number // 590].sub("g%d" % number, "work", "group%d" % number)
        sync(clients)
        sync(clients)
        clients[0].pub("work", b"once")
        sync(clients)
        counts = [len(got) for client in clients for got in client.got.values()]
        assert counts == [1] * 600, "%d of 600 groups got it, %d times" % (len(counts), sum(counts))


def check_isolation(binaries, listener, dialler):
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0], more=listener))
        leafs = [site.node(binaries[1], name, block(remotes=[remote(site.ports[0], more=dialler)])) for name in ("one", "two")]
        center, one, two = [site.client(node) for node in [hub, *leafs]]
        one.sub("1", "of.one")
        wait_wanted(hub, "one", ["of.one"])
        center.sub("1", "of.hub")
        wait_wanted(leafs[1], "hub", ["of.hub"])
        center.pub("of.one", b"down")
        two.pub("of.hub", b"up")
        assert one.wait(lambda client: client.bodies("1") == ["down"]) and center.wait(lambda client: client.bodies("1") == ["up"]), \
            "no messages between hub and leaf nodes"


SHARES = """
accounts {
  A { users: [{ user: a, password: a }], mappings: { "old.*": "new.{{wildcard(1)}}" }
      imports: [{ stream: { account: B, subject: "news.>" }, prefix: b }, { service: { account: B, subject: ask }, to: ask.b }]
      exports: [{ service: help }] }
  B { users: [{ user: b, password: b }], exports: [{ stream: "news.>" }, { service: ask }]
      imports: [{ service: { account: A, subject: help } }] }
}
"""


@mixtures("rr rn nr")
def test_shares(binaries):
    """Imports and mappings of the hub's account apply to the leaf node's clients."""
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]), SHARES)
        leaf = site.node(binaries[1], "leaf", block(remotes=[remote(site.ports[0])]))
        own, other, edge = site.client(hub), site.client(hub, "b"), site.client(leaf)
        own.sub("new", "new.*", "team")
        other.sub("ask", "ask")
        other.sub("inbox", "inbox")
        for sid, subject, queue in (("one", "b.news.*", ""), ("two", "b.news.>", ""), ("q", "b.news.x", "team"), ("help", "help", ""), ("inbox", "inbox", "")):
            edge.sub(sid, subject, queue)
        other.flush()
        sync([own, edge])
        other.pub("news.x", b"once")
        other.pub("help", b"please", "inbox")
        edge.pub("old.1", b"mapped")
        edge.pub("ask.b", b"question", "inbox", b'NATS/1.0\r\nNats-Request-Info: {"acc":"B"}\r\n\r\n')
        assert other.wait(lambda client: "ask" in client.got) and edge.wait(lambda client: "help" in client.got), "no requests"
        assert '"acc":"A"' in other.got["ask"][0][2] and '"acc":"B"' not in other.got["ask"][0][2], "the request says %r" % other.got["ask"]
        other.pub(other.got["ask"][0][1], b"answer")
        edge.pub(edge.got["help"][0][1], b"here")
        assert edge.wait(lambda client: "inbox" in client.got) and other.wait(lambda client: "inbox" in client.got), "no answers"
        sync([own, edge])
        found = [edge.got.get(sid) for sid in ("one", "two", "q")], own.got.get("new")
        assert found == ([[("b.news.x", "", "once")]] * 3, [("new.1", "", "mapped")]), "deliveries: %r" % (found,)


@mixtures("rr nr")
def test_imports_once(binaries):
    """Each server of the edge gets the hub's request, and one of them passes it to the exporter's workers, wherever those are."""
    accounts = """accounts { A { users: [{ user: a, password: a }], imports: [{ service: { account: B, subject: pay } }] }
                             B { users: [{ user: b, password: b }], exports: [{ service: pay }] } }\n"""
    with Site(4) as site:
        hub = site.node(binaries[0], "hub", block(site.ports[3]))
        edges = [site.node(binaries[1], "edge%d" % at, cluster("EDGE", site.ports[:3], at) + block(remotes=[remote(site.ports[3])]), accounts)
                 for at in range(3)]
        while edges:
            wait_leafs(hub, len(edges))
            asker, watchers, workers = site.client(hub), [site.client(edge) for edge in edges], [site.client(edge, "b") for edge in edges]
            for worker in workers:
                worker.sub("job", "pay", "workers")
            workers[-1].sub("all", "pay")
            for clients in (workers, [asker, *watchers]) * 2:
                sync(clients)
            for number in range(10):
                asker.pub("pay", b"%d" % number)
            for clients in ([asker, *watchers], workers):
                sync(clients)
            for got in (workers[-1].bodies("all"), [body for worker in workers for body in worker.bodies("job")]):
                assert sorted(body[-1] for body in got) == list("0123456789"), "%d servers: %r" % (len(edges), got)
            for worker in workers:
                worker.send(b"UNSUB job\r\n")
            sync(workers)
            edges.sort(key=lambda edge: edge.page("/varz")["server_id"])
            edges.pop(0).stop()  # the one that has applied the import
            assert timing.until(lambda: all(edge.page("/varz")["remotes"] == len(edges) - 1 for edge in edges)), "routes stay"


@mixtures("rr rn nr")
def test_failover(binaries):
    """A leaf node that knows one hub learns of the other, and moves there."""
    with Site(4) as site:
        hubs = [site.node(binaries[0], "hub%d" % at, cluster("HUB", site.ports[:2], at) + block(site.ports[2 + at])) for at in (0,)]
        leaf = site.node(binaries[1], "leaf", block(remotes=[remote(site.ports[2])]))
        wait_leafs(hubs[0], 1)
        hubs.append(site.node(binaries[0], "hub1", cluster("HUB", site.ports[:2], 1) + block(site.ports[3])))
        edge, far = site.client(leaf), site.client(hubs[1])
        edge.sub("1", "kept")
        sync([edge, far])
        sync([edge, far])
        hubs[0].stop(signal.SIGKILL)
        wait_wanted(hubs[1], "leaf", ["kept"])
        far.pub("kept", b"again")
        assert edge.wait(lambda client: client.bodies("1") == ["again"]), "no message after the move"


def check_loop(binaries, names):
    """Each server dials the next one. `names`: whether they have a name of their own."""
    with Site(len(binaries)) as site:
        nodes = [site.node(binary, "n%d" % at if names else "", block(site.ports[at], [remote(site.ports[at - 1])]))
                 for at, binary in enumerate(binaries)]
        assert timing.until(lambda: any('Loop detected for leafnode account="A"' in node.log() for node in nodes)), "no loop is found"
        assert timing.until(lambda: sum(len(leafs_of(node)) for node in nodes) < 2 * len(nodes)), "the loop stays"


@pytest.mark.dealt_out
@mixtures("rr rn nr")
def test_trace(binaries):
    """Each server on the way reports, with the number of its hop."""
    with Site(shards=3) as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]))
        leafs = [site.node(binaries[1], "leaf%d" % at, block(remotes=[remote(site.ports[0])])) for at in range(4)]
        clients = [site.client(node) for node in [*leafs, hub]]
        clients[0].sub("trace", "trace")
        for client in clients[1:4]:
            client.sub("1", "traced")
        sync(clients)
        sync(clients)
        clients[0].pub("traced", b"x", headers=b"NATS/1.0\r\nNats-Trace-Dest: trace\r\n\r\n")
        assert clients[0].wait(lambda client: len(client.got.get("trace", ())) == 5), "reports: %r" % clients[0].got
        reports = {doc["server"]["name"]: doc for doc in (json.loads(body[body.index("{"):]) for _, _, body in clients[0].got["trace"])}
        sent = {event["name"]: event["hop"] for doc in reports.values() for event in doc["events"] if event["type"] == "eg" and event["kind"] == 4}
        came = {name: doc["request"]["header"]["Nats-Trace-Hop"][0] for name, doc in reports.items() if doc["events"][0]["kind"] == 4}
        assert sent == came and len(set(sent.values())) == 4 and sent["hub"] == "1", "sent %r, came %r" % (sent, came)
        assert (reports["leaf0"]["hops"], reports["hub"]["hops"]) == (1, 3), "hops: %r" % reports


@mixtures("rrr rnn nrr")
def test_star(binaries):
    check_star(binaries, 4)


@mixtures("rrr rnr nrn")
def test_star_with_one_shard_and_no_compression(binaries):
    check_star(binaries, 1, "compression: off")


@mixtures("rrr rnr nrn")
def test_star_with_best_compression(binaries):
    check_star(binaries, 2, "compression: s2_best", "compression: accept")


@mixtures("rrrr rnrn nrnr")
def test_clusters_with_two_at_the_edge(binaries):
    check_clusters(binaries, (0, 2, 3))


@mixtures("rrrr rnnr nrrn")
def test_clusters_with_two_at_the_hub(binaries):
    check_clusters(binaries, (2, 0, 1))


@mixtures("rr rn nr")
def test_isolation_by_the_hub(binaries):
    check_isolation(binaries, "isolate_leafnode_interest: true", "")


@mixtures("rr rn nr")
def test_isolation_on_request(binaries):
    check_isolation(binaries, "", "request_isolation: true")


@mixtures("rr rn rrr rnr")
def test_loop(binaries):
    check_loop(binaries, True)


@mixtures("rr rn rrr")
def test_loop_without_names(binaries):
    check_loop(binaries, False)
