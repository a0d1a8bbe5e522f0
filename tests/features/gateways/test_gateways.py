"""Super-clusters of ringbus, and of ringbus and nats-server: who gets which message, and whom a server dials or refuses.

Mixed super-clusters need $NATS_SERVER.
"""

import contextlib
import hashlib
import itertools
import json
import signal
import socket

import pytest

from harness import natsclient, route_rules, routes, timing
from harness import server as servers
from harness.checks import expect_recorded
from harness.configs import HASH, tls_block
from harness.marks import mixtures
from harness.ports import free_ports
from harness.route_dials import make_resolver, resolving, set_addresses
from harness.server import Server
from harness.sites import Site
from harness.superclusters import ACCOUNTS, cluster_of, gateway_urls, request, settle, start_gateway

pytestmark = pytest.mark.paired

LOGIN = 'authorization { user: gate, password: "%s" }'
OUTBOUND = 'Outbound gateway connection to "%s"'


# Messages

def start_three(site, binaries, **options):
    """One server in the east, without a cluster block, and two in the west."""
    return [start_gateway(site, binary, *place, **options) for binary, place in zip(binaries, (("east", 0), ("west", 0), ("west", 1)), strict=True)]


def check_story(binaries, shards, certs=None):
    """The deliveries are those of one cluster."""
    with Site(east=1, west=2) as site:
        start_three(site, binaries, shards=shards, block=tls_block(certs) if certs else "")
        for user in "ab":
            expect_recorded("routes", "story", routes.story(site, user, settle))


@pytest.mark.dealt_out
@mixtures("rrrr rnnr nrrr")
def test_queues(binaries):
    """A group is served in the publisher's cluster, else in one other; a message names many groups."""
    with Site(east=1, west=2, north=1) as site:
        nodes = [*start_three(site, binaries[:3], shards=4), start_gateway(site, binaries[3], "north", shards=4)]
        east, _, west, north = clients = [site.client(node) for node in nodes]
        for client in (east, west, north):
            client.sub("team", "work", "team")
        for group in range(300):
            (west, north)[group % 2].sub("g%d" % group, "wide", "g%d" % group)
            north.sub("both%d" % group, "wide", "g%d" % group)
        settle(clients)
        for client in clients:
            client.pub("work", cluster_of(client.node).encode())
        east.pub("wide")
        settle(clients)
        got = [client.bodies("team") for client in (east, west, north)]
        assert got == [["east"], ["west", "west"], ["north"]], "members of the own cluster first: %r" % got
        served = [len(west.bodies("g%d" % group) + north.bodies("g%d" % group) + north.bodies("both%d" % group)) for group in range(300)]
        assert served == [1] * 300, "each group once: %r" % served
        for leaver in (east, north):
            leaver.send(b"UNSUB team\r\n")
            settle(clients)
            for _ in range(20):
                east.pub("work", b"after " + cluster_of(leaver.node).encode())
            settle(clients)
        assert (west.bodies("team") + north.bodies("team")).count("after east") == 20, "served once"
        assert west.bodies("team").count("after north") == 20, "served by the last cluster with members"


def serve(client, sid, count):
    assert client.wait(lambda _: len(client.got.get(sid, ())) >= count), "no request"
    for _, reply, _ in client.got.pop(sid):
        assert not reply.startswith("_GR_."), "a client sees " + reply
        client.pub(reply, b"answer")


@pytest.mark.dealt_out
@mixtures("rrr rnn nrr rnr")
def test_replies(binaries):
    """Answers reach new inboxes on each server once, and so do other subscribers; also through imports, with their latency."""
    with Site(east=1, west=2) as site:
        nodes = start_three(site, binaries, shards=4)
        own, importers = ([site.client(node, user) for node in nodes] for user in "ab")
        settle([site.client(node, "sys") for node in nodes])
        for at, to in ((0, 1), (0, 2), (1, 0), (2, 0)):
            name = "%d-%d" % (at, to)
            own[to].sub("help", "help")
            own[to].sub(name, "inbox." + name)
            own[at].sub("times" + name, "times")
            importers[at].sub("news" + name, "news." + name)
            settle(importers)
            settle(own)
            own[to].pub("news." + name, b"news")
            for asker in (own[at], importers[at]):
                asker.sub(name, "inbox." + name)
                asker.pub("help", b"", "inbox." + name)
            serve(own[to], "help", 2)
            assert own[at].wait(lambda client, name=name: client.bodies("times" + name)), "no latency " + name
            times = json.loads(own[at].bodies("times" + name)[0])
            assert times["status"] == 200 and times["responder"]["acc"] == "A", "%r" % times
            for client, sid in ((own[at], name), (own[to], name), (importers[at], name), (importers[at], "news" + name)):
                assert client.wait(lambda client, sid=sid: sid in client.got), "nothing for %s at %s" % (sid, client.node.name)
            own[to].send(b"UNSUB help\r\n")
            settle(own)
            settle(importers)
            assert [len(client.got[name]) for client in (own[at], own[to], importers[at])] == [1, 1, 1], "doubled " + name


@mixtures("rrr rnn nrr")
def test_system(binaries):
    """Each server answers a request to all once, and reports its part of a trace."""
    with Site(east=1, west=2) as site:
        nodes = start_three(site, binaries)
        clients = [site.client(node, "sys") for node in nodes]
        settle(clients)
        for client in clients:
            answers = request(client, "$SYS.REQ.SERVER.PING", count=3)
            settle(clients)
            names = sorted(json.loads(body)["server"]["name"] for _, _, body in answers)
            assert names == ["east0", "west0", "west1"], "%r at %s" % (names, client.node.name)
        west, east = clients = [site.client(nodes[1]), site.client(nodes[0])]
        west.sub("trace", "trace")
        east.sub("traced", "traced")
        settle(clients)
        west.pub("traced", headers=b"NATS/1.0\r\nNats-Trace-Dest: trace\r\n\r\n")
        assert west.wait(lambda client: len(client.bodies("trace")) == 2), "traces: %r" % west.bodies("trace")
        kinds = {trace["server"]["name"]: [event["kind"] for event in trace["events"]] for trace in map(json.loads, west.bodies("trace"))}
        assert kinds == {"west0": [0, 2], "east0": [2, 0]}


@mixtures("rrrr rrrn nrrr rnnr")
def test_leaf_nodes(binaries):
    """Leaf nodes at two clusters and a client between them hear each other once, and answer new inboxes."""
    with Site(east=1, west=2) as site:
        ports = free_ports(2)
        hubs = [start_gateway(site, binary, *place, text=ACCOUNTS + (port and 'leafnodes { listen: "127.0.0.1:%d" }' % port))
                for binary, place, port in zip(binaries, (("east", 0), ("west", 0), ("west", 1)), (ports[0], "", ports[1]), strict=False)]
        for at, port in enumerate(ports):
            remote = 'leafnodes { remotes: [{ url: "nats://a:a@127.0.0.1:%d", account: A }] }' % port
            site.keep(Server(binaries[3], name="leaf%d" % at, config=ACCOUNTS + remote)).start()
        clients = [site.client(node) for node in (*site.nodes[3:], hubs[1])]
        for at, client in enumerate(clients):
            client.sub("all", "all")
            client.sub("help", "help.%d" % at, "team")
        settle(clients)
        for at, to in itertools.permutations(range(3), 2):
            clients[at].sub("inbox", "inbox.%d.%d" % (at, to))
            clients[at].pub("help.%d" % to, b"", "inbox.%d.%d" % (at, to))
            clients[at].pub("all")
            serve(clients[to], "help", 1)
            assert clients[at].wait(lambda client: "inbox" in client.got), "no answer from %d to %d" % (to, at)
            clients[at].send(b"UNSUB inbox\r\n")
            settle(clients)
            assert len(clients[at].got.pop("inbox")) == 1 and "help" not in clients[to].got, "doubled from %d to %d" % (at, to)
        assert [len(client.got["all"]) for client in clients] == [6] * 3, "%r" % [client.got["all"] for client in clients]


@pytest.mark.dealt_out
@mixtures("rrr nrr")
def test_interest(binaries):
    """Interest that was there before the connection, that has ended while it was lost, and of an account that a reload adds."""
    later = ACCOUNTS.replace("accounts {", "accounts { C { users: [{ user: c, password: c }] }")
    with Site(east=1, west=2) as site:
        west = [start_gateway(site, binaries[1 + at], "west", at, {}, text=(ACCOUNTS, later)[at], shards=4) for at in range(2)]
        many, early = site.client(west[1]), site.client(west[1], "c")
        early.sub("early", "early")
        for number in range(5000):
            many.sub("many%d" % number, "many.%d" % number)
        settle([many, site.client(west[0])])
        east = start_gateway(site, binaries[0], "east", shards=4)
        senders = [site.client(east) for _ in range(4)]

        def all_heard():
            for number in range(5000):
                if "many%d" % number not in many.got:
                    senders[number % 4].pub("many.%d" % number)
            settle([*senders, many])
            return len(many.got) == 5000
        assert timing.until(all_heard), "%d of 5000" % len(many.got)
        for node in (east, west[0]):
            node.change(text=later)
        late = site.client(east, "c")
        assert timing.until(lambda: late.pub("early") or early.flush() or "early" in early.got), "no message in the added account"
        for node in west:
            node.stop(signal.SIGKILL)
        west[0].start()
        settle([*senders, site.client(west[0])])
        for sender in senders:
            assert "503" in request(sender, "many.7")[0][2], "a responder that is gone"


# Dialling

@mixtures("rrrr nrnr rnrn")
def test_gossip(binaries):
    """Only one server knows two other clusters; all meet. A server is found that no configuration names."""
    with Site(east=1, west=2, north=1) as site:
        nodes = [start_gateway(site, binaries[0], "east", 0, {}), start_gateway(site, binaries[3], "north", 0, {})]
        nodes += [start_gateway(site, binaries[1 + at], "west", at, gateway_urls(site, ["east", "north"][:2 - 2 * at])) for at in range(2)]
        settle([site.client(node) for node in nodes])
        nodes.pop(2).stop()
        settle([site.client(node) for node in nodes])


def test_forgotten(binary):
    """A discovered cluster is dialled `connect_retries` more times."""
    with Site(east=1, west=1) as site:
        east, west = start_gateway(site, binary, "east", 0, {}, block="connect_retries: 1"), start_gateway(site, binary, "west")
        settle([site.client(east), site.client(west)])
        west.stop()
        east.wait_log('Error connecting to implicit gateway "west"')
        east.wait_log('Gateway "west" is forgotten after 2 attempts')
        west.start()
        settle([site.client(east), site.client(west)])


def test_told_again_during_the_last_attempt(binary):
    """North has come back while an attempt hangs. West will not tell of it a third time."""
    with Site(east=1) as site, socket.create_server(("127.0.0.1", 0)) as west, socket.create_server(("127.0.0.1", 0)) as north:
        start_gateway(site, binary, "east", 0, {"west": ["nats://127.0.0.1:%d" % west.getsockname()[1]]})
        gossip = b'INFO {"server_id":"N","gateway":"north","gateway_cmd":1,"gateway_urls":["127.0.0.1:%d"]}\r\n' % north.getsockname()[1]
        west.settimeout(timing.LIMIT)
        north.settimeout(timing.LIMIT)
        with west.accept()[0] as link, link.makefile("rb") as lines:
            link.settimeout(timing.LIMIT)
            link.sendall(b'INFO {"server_id":"W","gateway":"west","gateway_iom":true,"gateway_nrp":true,"headers":true}\r\n' + gossip)
            with north.accept()[0]:
                link.sendall(gossip + b"PING\r\n")
                assert b"PONG\r\n" in lines
            north.accept()[0].close()


def test_reload(binary):
    """Gateways are added and removed; a new password counts for the next connection."""
    def terms(password):
        return {"block": "reject_unknown_cluster: true\n" + LOGIN % password}

    with Site(east=1, west=1) as site:
        east, west = start_gateway(site, binary, "east", 0, {}, **terms("first")), start_gateway(site, binary, "west", **terms("first"))
        east.wait_log('Rejecting connection from gateway "west"')
        west.wait_log('Connection to gateway "east" rejected')
        east.change(remotes=gateway_urls(site, ["west"]))
        clients = [site.client(east), site.client(west)]
        settle(clients)
        clients[1].sub("service", "service")
        settle(clients)
        east.change(remotes={})
        east.wait_log("Gateway connection closed: Route Removed", 2)
        east.change(**terms("second"))
        assert "503" in request(clients[0], "service")[0][2], "a responder behind a removed gateway"
        west.wait_log("Authorization Violation")
        west.change(remotes=gateway_urls(site, ["east"], "gate:secret@"), **terms("second"))
        east.change(remotes=gateway_urls(site, ["west"], "gate:second@"), **terms(HASH))
        settle(clients)


def test_names(binary):
    """Each address of a name is tried, although another name is never resolved."""
    with Site(east=1, west=1, north=1) as site:
        launcher = resolving(site, make_resolver(site.folder))
        set_addresses(site, "west.test", ["127.0.0.%d" % at for at in range(9, 0, -1)])
        west = start_gateway(site, binary, "west", 0, {})
        east = start_gateway(site, binary, "east", 0, gateway_urls(site, ["west"], host="west.test") | gateway_urls(site, ["north"], host="north.test"), launcher=launcher, shards=1)
        settle([site.client(east), site.client(west)])
        assert "attempt 2" not in east.log() and east.stop() == 0, "more than one round"


def check_certificates(binaries, certs, rule, login):
    """A certificate is the login. It has only a name, though the second server is gossiped by its address."""
    with Site(east=1, west=2) as site:
        nodes = start_three(site, binaries, remotes=gateway_urls(site, ["east", "west"], host="localhost"),
                            block=login + "\n" + tls_block(certs, "peer-name", rule))
        settle([site.client(node) for node in nodes])
        stranger = natsclient.tls(ca=certs + "/ca.pem", cert=certs + "/client.pem")
        got = route_rules.said(nodes[0].port_of("gateways"), route_rules.peer_connect(gateway="west"), stranger)
        assert got == "-ERR 'Authorization Violation'|"
        nodes.pop(1).stop()
        settle([site.client(node) for node in nodes])


# The test as the other side

def info_line(**fields):
    return b"INFO %s\r\n" % json.dumps({"server_id": "PEER", "server_name": "peer", "gateway": "west", "gateway_iom": True, "headers": True,
                                        **fields}).encode()


def hello(**fields):
    return route_rules.peer_connect(**{"gateway": "west", "user": "gate", "pass": "secret", **fields}).replace(b"PING\r\n", b"")


def read_until(sock, text):
    stream = b""
    while text not in stream:
        part = sock.recv(65536)
        assert part, "no %r in %r" % (text, stream)
        stream += part
    return stream


def test_refusals(binary):
    with Site(east=1) as site:
        east = start_gateway(site, binary, "east", block=LOGIN % HASH)
        site.client(east).sub("secret", "secret")
        for data, answer, logged in (
                (hello(**{"pass": "wrong"}) + info_line(), "Authorization Violation", "authentication error"),
                (hello(user="a", **{"pass": "a"}) + info_line(), "Authorization Violation", "authentication error"),
                (info_line(), "Authorization Violation", "parser ERROR"),
                (hello(gateway=""), "attempted to connect to gateway port", "attempted to connect to gateway port"),
                (hello(gateway="east"), 'Connection to gateway "east" rejected', "the name of this cluster"),
                (hello(gateway="a b") + info_line(gateway="a b"), 'Connection to gateway "east" rejected', "its name is invalid"),
                (hello() + info_line(gateway_iom=False), 'Gateway "west" needs nats-server 2.9 or later', "2.9 or later"),
                (hello() + info_line(server_name="east0"), "", 'duplicate name: "east0"'),
                (hello() + b"INFO {\r\n", "", "Error unmarshalling INFO"),
                (hello() + b"RMSG A secret 0\r\n\r\n", "", "unexpected message from gateway on inbound"),
                (hello() + b"RS+ A x\r\n", "", "unexpected interest from gateway on inbound")):
            got = route_rules.said(east.port_of("gateways"), data + b"PING\r\n")
            assert got == (answer and "-ERR '%s'|" % answer), "%r: %r" % (data, got)
            east.wait_log(logged)


def test_wrong_cluster(binary):
    with Site(east=1, west=1) as site:
        west = start_gateway(site, binary, "west", 0, {})
        east = start_gateway(site, binary, "east", 0, {"north": gateway_urls(site, ["west"])["west"], "south": ["nats://127.0.0.1:%d" % west.port]})
        east.wait_log('Connection from "east" rejected, wanted to connect to "north", this is "west"')
        east.wait_log('Attempt to connect to gateway "south" using wrong port')


@pytest.mark.dealt_out
def test_first_and_last(binary):
    """Subscribers on all shards are one RS+ and one RS-."""
    with Site(east=1) as site:
        east = start_gateway(site, binary, "east", shards=4)
        clients = [site.client(east) for _ in range(8)]
        sock = site.enter_context(servers.connect(("127.0.0.1", east.port_of("gateways"))))
        last = site.client(east, "sys")  # the first list ends with its account
        last.sub("last", "last")
        last.flush()
        sock.sendall(hello() + info_line())
        read_until(sock, b"RS+ SYS last")
        for line in (b"SUB plain 1\r\n", b"UNSUB 1\r\n", b"SUB end 2\r\n"):
            for client in clients:
                client.send(line)
                client.flush()
        lines = [line for line in read_until(sock, b"RS+ A end").split(b"\r\n") if b"plain" in line]
        assert lines == [b"RS+ A plain", b"RS- A plain"]


def accept_east(site, listener, interest=b""):
    """Answers a dial as the server "peer" of the west."""
    sock = site.enter_context(listener.accept()[0])
    sock.settimeout(timing.LIMIT)
    sock.sendall(info_line())
    read_until(sock, b"PING")
    sock.sendall(b"PONG\r\n" + interest)
    return sock


def listen_as(site, cluster):
    listener = site.enter_context(socket.create_server(("127.0.0.1", site.gateway_ports[cluster][0])))
    listener.settimeout(timing.LIMIT)
    return listener


def test_nearest(binary):
    """The north gets its PING first and answers last, so the west serves the queue group."""
    interest = b"RS+ A work team 1\r\nRS+ A work\r\n"
    with Site(east=1, north=1, west=1) as site:
        listeners = [listen_as(site, name) for name in ("north", "west")]
        east = start_gateway(site, binary, "east", block=LOGIN % "secret", shards=1)
        north = site.enter_context(listeners[0].accept()[0])
        north.settimeout(timing.LIMIT)
        north.sendall(info_line(gateway="north"))
        read_until(north, b"PING")
        west = accept_east(site, listeners[1], interest + b"PING\r\n")
        read_until(west, b"PONG")
        north.sendall(b"PONG\r\n" + interest + b"PING\r\n")
        read_until(north, b"PONG")
        site.client(east).pub("work")
        read_until(west, b"RMSG A work | team 0")
        read_until(north, b"RMSG A work 0")


@pytest.mark.dealt_out
def test_mapped_reply(binary):
    """An answer finds its way although the other side never says that it wants it, and a request says where it is from."""
    with Site(east=1, west=1) as site:
        listener, east = listen_as(site, "west"), start_gateway(site, binary, "east", shards=4)
        outbound, client = accept_east(site, listener, b"RS+ A ask\r\n"), site.client(east)
        client.sub("help", "help")
        client.sub("new", "new.*")
        client.flush()
        east.wait_log(OUTBOUND % "west")
        inbound = site.enter_context(servers.connect(("127.0.0.1", east.port_of("gateways"))))
        inbound.sendall(hello() + info_line() + b"RMSG A help _GR_.WEST.abcdef.inbox 0\r\n\r\n".replace(b"WEST", cluster_hash("west")))
        serve(client, "help", 1)
        read_until(outbound, b"RMSG A _GR_.%s.abcdef.inbox 6" % cluster_hash("west"))
        client.sub("newer", "newer.*")
        client.pub("ask", b"", "newer.1")
        reply = read_until(outbound, b"newer.1 0").partition(b"RMSG A ask ")[2].split()[0]
        assert reply.startswith(b"_GR_.%s." % cluster_hash("east")), "%r" % reply
        inbound.sendall(b"RMSG A %s 1\r\n1\r\nRMSG A %s 1\r\n2\r\n" % (reply.replace(cluster_hash("east"), b"others"), reply))
        assert client.wait(lambda _: "newer" in client.got) and client.bodies("newer") == ["2"], "%r" % client.got


@pytest.mark.dealt_out
def test_dialled_before_reload(binary):
    """Only a connection that the server has chosen to make under a new login gets the password."""
    with Site(east=1, west=1) as site:
        listener, east = listen_as(site, "west"), start_gateway(site, binary, "east", block=LOGIN % "first", shards=4)
        early = site.enter_context(listener.accept()[0])
        east.change(block=LOGIN % "second")

        def answer(sock):
            sock.settimeout(timing.LIMIT)
            with contextlib.suppress(ConnectionError):
                sock.sendall(info_line())
                return sock.recv(65536)
            return b""

        assert answer(early) == b"", "the server has logged in"
        assert timing.until(lambda: b'"pass":"second"' in answer(site.enter_context(listener.accept()[0]))), "no login with the new password"


def cluster_hash(name):
    return bytes(b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"[byte % 62] for byte in hashlib.sha256(name.encode()).digest()[:6])


def test_returns(binary):
    """A server that has started anew is dialled at once, although its old connection hangs."""
    with Site(east=1, west=1) as site:
        listener, east = listen_as(site, "west"), start_gateway(site, binary, "east", block="ping_max: 100")
        accept_east(site, listener)
        east.wait_log(OUTBOUND % "west")
        site.enter_context(servers.connect(("127.0.0.1", east.port_of("gateways")))).sendall(hello() + info_line(server_id="ANEW"))
        accept_east(site, listener)
        east.wait_log('Server "peer" has started anew')


def test_stale(binary):
    with Site(east=1, west=1) as site:
        listener = listen_as(site, "west")
        start_gateway(site, binary, "east", block='ping_interval: "100ms"')
        read_until(accept_east(site, listener), b"-ERR 'Stale Connection'")
        accept_east(site, listener)


def test_stuck(binary):
    """A cluster that reads nothing costs two deadlines, and clients go on."""
    with Site(east=1, west=1) as site:
        listener, east = listen_as(site, "west"), start_gateway(site, binary, "east", block='write_deadline: "300ms"')
        accept_east(site, listener, b"RS+ A stuck\r\n")
        client = site.client(east)

        def ended():
            client.pub("stuck", bytes(500000))
            client.flush()
            return "Slow Consumer (Write Deadline)" in east.log()
        assert timing.until(ended) and east.log().count("Slow Consumer Detected") == 1, "the connection stays"
        accept_east(site, listener)


@mixtures("rrr rnn")
def test_story(binaries):
    check_story(binaries, 1)


@pytest.mark.dealt_out
@mixtures("rrr nrr rrn")
def test_story_with_four_shards_and_tls(binaries, certs):
    check_story(binaries, 4, certs)


@mixtures("rrr nrr")
def test_verify_and_map(binaries, certs):
    check_certificates(binaries, certs, "verify_and_map: true", "authorization { user: localhost }")


@mixtures("rrr")
def test_known_urls(binaries, certs):
    check_certificates(binaries, certs, "verify_cert_and_check_known_urls: true", "")
