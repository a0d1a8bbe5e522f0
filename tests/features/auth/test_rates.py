"""Publish rate limits with real processes. tests/unit/core/test_throttle.c has the exact rates and shares, in virtual time.

A bucket is *in debt* here when a large message has used it up for longer than any test runs: what still passes then does not count.
"""

import concurrent.futures
import json
import socket
import time

import pytest

from harness import ROOT, mqtt_wire, natsclient, prom, timing, wsclient
from harness.callout import Service, config
from harness.clusters import Cluster, joined
from harness.configs import HASH, cluster_block, tls_block
from harness.leaves import block, raw_leaf, remote, url, wait_leafs, wait_wanted
from harness.marks import each
from harness.operators import OperatorSite, comes_to_reach
from harness.server import try_config
from harness.sites import Site
from harness.tokens import Key

pytestmark = [pytest.mark.waits, pytest.mark.dealt_out]

SHARDS = {"one shard": 1, "four shards": 4}
TINY = "max_publish_bytes_rate: 1"
TINY_TAG = "ringbus.max_publish_bytes_rate:1"
LARGE = b"x" * 100000
TURN = 0.01  # seconds of a limit that a connection may take in advance


def accounts(account="", user="", more="", other=""):
    """The user "u" has limits of its own, and "a" only those of the account."""
    return """accounts {
      A { limits { %s }, users: [{ user: a, password: a }, { user: u, password: u, limits { %s } }]\n%s }
      B { users: [{ user: b, password: b }]\n%s } }\n""" % (account, user, more, other)


def unlimited(**parts):
    """For nats-server, whose users have no limits."""
    return accounts(**parts).replace(", limits {  }", "")


def connection_of(node, client):
    return node.page("/connz?cid=%d" % client.info["client_id"])["connections"][0]


def throttle_of(node, client):
    return connection_of(node, client).get("throttle", {})


def wait_held(node, client):
    found = timing.until(lambda: (throttle := throttle_of(node, client)).get("held") and throttle)
    assert found, "the client is not held back"
    return found


def run_into_debt(client):
    client.pub("debt", LARGE)
    client.flush()


def is_held(node, client, subject="x", body="", **more):
    """In a bucket that is in debt: whether the message waits. If not, the server has carried it out. The empty headers make it cost some bytes."""
    client.marks.discard("pong")
    client.pub(subject, body, **{"headers": {}} | more)
    client.send(b"PING\r\n")
    assert timing.until(lambda: client.wait(lambda _: "pong" in client.marks, 0.01) or throttle_of(node, client).get("held"))
    return "pong" not in client.marks


def numbered(count, form=b"PUB n %d\r\n%s\r\n"):
    return b"".join(form % (len(body), body) for body in bodies(count))


def bodies(count):
    return [(b"%d " % number).ljust(number % 200, b"x") for number in range(count)]


def listener(site, node):
    client = site.client(node)
    client.sub("n", "n")
    client.flush()
    return client


def expect_all(client, count):
    assert client.wait(lambda _: len(client.bodies("n")) >= count), "only %d of %d arrive" % (len(client.bodies("n")), count)
    assert [body.rpartition("\r\n")[2].encode() for body in client.bodies("n")] == bodies(count)


# Rates

@each("shards", SHARDS)
@each("limits", {"account": {"account": "max_publish_rate: 1000"}, "user": {"user": "max_publish_bytes_rate: 100k"}})
def test_connections_share_a_limit(binary, shards, limits):
    with Site(shards=shards) as site:
        node = site.node(binary, "one", "", accounts(**limits))
        clients, start = [site.client(node, "u") for _ in range(4)], time.monotonic()
        for is_burst in (True, False):
            for client in clients:
                client.send(b"PUB x 100\r\n%s\r\n" % LARGE[:100] * (245 if is_burst else 255))
            for client in clients:
                client.flush()
            assert not is_burst or not any(throttle_of(node, client) for client in clients), "the burst waits"
        assert time.monotonic() - start >= 1 - TURN


@pytest.mark.timed
@each("shards", SHARDS)
@pytest.mark.parametrize("rate", [1000, 100000])
def test_rate_and_shares(binary, shards, rate):
    def counts():
        return time.monotonic(), [conn["in_msgs"] for conn in node.page("/connz")["connections"]]
    with concurrent.futures.ThreadPoolExecutor(5) as threads, Site(shards=shards) as site:
        node = site.node(binary, "one", "", accounts("max_publish_rate: %d" % rate))
        for client in [site.client(node) for _ in range(5)]:
            threads.submit(client.send, b"PUB x 16\r\n0123456789abcdef\r\n" * 5 * rate)
        timing.pause(0.5)
        start, before = counts()
        timing.pause(10)
        end, after = counts()
        node.kill()
        shares = [(last - first) / (end - start) for first, last in zip(before, after)]
        assert sum(shares) == pytest.approx(rate, rel=0.05) and shares == pytest.approx([rate / 5] * 5, rel=0.2)


@each("shards", SHARDS)
def test_a_flooder_starves_nobody(binary, shards):
    with Site(shards=shards) as site:
        node = site.node(binary, "one", "", accounts("max_publish_rate: 100"))
        flooder, other = site.client(node), site.client(node)
        flooder.send(b"PUB x 0\r\n\r\n" * 20000)  # for longer than a test may take
        wait_held(node, flooder)
        for _ in range(20):
            other.pub("x")
            other.flush()
        assert throttle_of(node, flooder)["held"]


def test_held_input_does_not_use_memory_up(binary):
    with Site() as site:
        node = site.node(binary, "one", "memory_budget: 128MB", accounts=accounts("max_publish_rate: 100"))
        flooders = [site.client(node) for _ in range(100)]
        flood = numbered(20000)
        for client in flooders:
            client.sock.setblocking(False)
            client.sock.send(flood)
        assert timing.until(lambda: node.page("/varz")["in_msgs"] > 400), "the flooders are not served"
        assert node.page("/varz")["connections"] == len(flooders), "flooders are closed"


def test_a_new_login_does_not_refill(binary):
    with Site(shards=4) as site:
        node = site.node(binary, "one", "", accounts(user=TINY))
        with site.client(node, "u") as client:
            run_into_debt(client)
        assert timing.until(lambda: node.page("/varz")["connections"] == 0)
        assert is_held(node, site.client(node, "u"))
        assert not is_held(node, site.client(node, "a"))


def test_no_connect(binary):
    with Site() as site:
        node = site.node(binary, "one", "no_auth_user: u\n", accounts(user=TINY))
        run_into_debt(site.client(node, "u"))
        assert is_held(node, site.enter_context(natsclient.Client(node.address)), body="x", headers=None)


# Protocols

def by_tls(site, node, count):
    client = site.enter_context(natsclient.Client(node.address, tls=natsclient.tls()))
    client.connect(**{"user": "u", "pass": "u"})
    client.send(numbered(count))


def by_websocket(site, node, count):
    client = site.enter_context(wsclient.connect(node.port_of("websocket")))
    client.send(b'CONNECT {"verbose":false,"user":"u","pass":"u"}\r\n' + numbered(count))


def by_mqtt(site, node, count):
    client = mqtt_client(site, node)
    assert client.connect("m", keep_alive=1, login=("u", "u")) == 0
    client.send(*(client.encode.publish("n", body) for body in bodies(count)))


def by_leaf(site, node, count):
    raw_leaf(site, node.port_of("leafnode"), name="edge", **{"user": "u", "pass": "u"}).send(numbered(count, b"LMSG n %d\r\n%s\r\n"))


@each("send", {"tls": by_tls, "websocket": by_websocket, "mqtt": by_mqtt, "leaf": by_leaf})
def test_protocol(binary, certs, send):
    """The input is larger than a receive, and is held for longer than the keep alive of MQTT."""
    with Site() as site:
        node = site.node(binary, "one", block(site.ports[0]) + """
            jetstream { store_dir: "%s" }, mqtt { listen: "127.0.0.1:-1" }, websocket { listen: "127.0.0.1:-1", no_tls: true }
            allow_non_tls: true, %s\n""" % (site.store("one"), tls_block(certs)), accounts(user="max_publish_rate: 1000", more="jetstream: enabled"))
        receiver, start = listener(site, node), time.monotonic()
        send(site, node, 3000)
        expect_all(receiver, 3000)
        assert time.monotonic() - start >= 2 - TURN


LOGIN = ("u", "secret")


def with_mqtt(site, limit, password="secret"):
    return ('jetstream { store_dir: "%s" }, mqtt { listen: "127.0.0.1:-1" }\n' % site.store("one")
            + accounts(user=limit, more="jetstream: enabled").replace("password: u", 'password: "%s"' % password))


def mqtt_client(site, node):
    client = mqtt_wire.MqttClient(node.port_of("MQTT"), 5)
    site.callback(client.close)
    return client


@each("shards", SHARDS)
def test_wills_count(binary, shards):
    with Site(shards=shards) as site:
        node = site.node(binary, "one", "", with_mqtt(site, "max_publish_rate: 20"))
        receiver, start = listener(site, node), time.monotonic()
        clients = [mqtt_client(site, node) for _ in range(40)]
        for number, client in enumerate(clients):
            client.send(client.encode.connect("m%d" % number, login=LOGIN, will={"topic": "n"}))
        for client in clients:
            assert client.read().code == 0
            client.close()
        assert receiver.wait(lambda _: len(receiver.bodies("n")) == len(clients))
        assert time.monotonic() - start >= 1 - TURN


@each("then", {"raised": "max_publish_bytes_rate: 1GB", "removed": ""})
@each("password", {"plain": "secret", "hashed": HASH})
def test_only_a_login_with_a_will_waits(binary, then, password):
    """One client gives up, and one has sent a message behind its CONNECT and has closed."""
    def held():
        return [conn for conn in node.page("/connz")["connections"] if conn.get("throttle", {}).get("held")]
    with Site(shards=2) as site:
        node = site.node(binary, "one", "", with_mqtt(site, TINY, password))
        receiver, debtor = listener(site, node), mqtt_client(site, node)
        assert debtor.connect("debtor", login=LOGIN) == 0
        debtor.publish("debt", LARGE)
        assert mqtt_client(site, node).connect("none", login=LOGIN) == 0
        stays, leaves, hurries = clients = [mqtt_client(site, node) for _ in range(3)]
        for number, client in enumerate(clients):
            client.send(client.encode.connect("m%d" % number, keep_alive=1, login=LOGIN, will={"topic": "n", "payload": "will %d" % number}))
        hurries.send(hurries.encode.publish("n", "message"), hurries.encode.disconnect())
        assert timing.until(lambda: len(held()) == 3)
        hurries.close()
        leaves.close()
        assert timing.until(lambda: [conn["throttle"]["held_ns"] > 2e9 for conn in held()] == [True] * 2), "the wrong clients wait"
        node.rewrite(with_mqtt(site, then, password))
        assert stays.read().code == 0 and receiver.wait(lambda _: receiver.bodies("n"))
        stays.close()
        assert receiver.wait(lambda _: len(receiver.bodies("n")) == 2)
        assert [body.rpartition("\r\n")[2] for body in receiver.bodies("n")] == ["message", "will 0"]


def test_a_message_counts_where_it_enters(binary):
    """The other server of a cluster, and a leaf node that has dialled, take it although their buckets are in debt."""
    with joined([binary] * 2, accounts(user="max_publish_rate: 1000")) as cluster:
        cluster.nodes[1].change(text=accounts(TINY))
        run_into_debt(cluster.client(cluster.nodes[1]))
        comes_to_reach(cluster.client(cluster.nodes[0]), cluster.client(cluster.nodes[1]), "x")
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]), accounts())
        edge = site.node(binary, "edge", block(remotes=[remote(site.ports[0])]), accounts(TINY))
        run_into_debt(site.client(edge))
        comes_to_reach(site.client(hub), site.client(edge), "x")


def test_a_reload_reaches_a_leaf_node(binary):
    with Site() as site:
        listen = block(site.ports[0], more="authorization { user: a, password: a, account: A }")
        hub = site.node(binary, "hub", listen, accounts())
        edge = site.node(binary, "edge", block(remotes=[remote(site.ports[0])]), accounts())
        wait_leafs(hub, 1)
        receiver, sender = listener(site, hub), site.client(edge)
        comes_to_reach(sender, receiver, "x")
        hub.rewrite(accounts(TINY) + listen)
        run_into_debt(receiver)
        sender.send(numbered(10))
        assert timing.until(lambda: any(conn.get("throttle") for conn in hub.page("/connz")["connections"] if conn["kind"] == "Leafnode"))
        hub.rewrite(accounts() + listen)
        expect_all(receiver, 10)


@pytest.mark.timed
def test_a_held_leaf_node_stays(binary):
    """Two missed deadlines of one send end other links."""
    with concurrent.futures.ThreadPoolExecutor(1) as threads, Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]), accounts(TINY))
        edge = site.node(binary, "edge", block(remotes=[remote(site.ports[0], more="compression: off")], more='write_deadline: "2s"'), accounts())
        receiver, sender = site.client(hub), site.client(edge)
        receiver.sub("n", "n")
        wait_wanted(edge, "hub", ["n"])
        threads.submit(sender.send, b"PUB n %d\r\n%s\r\n" % (len(LARGE), LARGE) * 300)
        assert timing.until(lambda: edge.log().count("Slow Consumer Detected") >= 3 or "connection closed" in edge.log())
        hub.rewrite(accounts() + block(site.ports[0]))
        assert "connection closed" not in edge.log() and receiver.wait(lambda _: len(receiver.bodies("n")) == 300)


# Nothing is lost, and nobody is closed

@each("transport", {"uring": "", "epoll": "transport: epoll\n"})
@each("verbose", {"silent": False, "answered": True})
def test_publish_and_close(binary, transport, verbose):
    """The client closes while its input is in the server's socket. The first +OK after that resets the connection."""
    with Site() as site:
        node = site.node(binary, "one", transport, accounts(user=TINY))
        receiver = listener(site, node)
        run_into_debt(site.client(node, "u"))
        sender, (first, rest) = site.client(node, "u", verbose=verbose), (numbered(1), numbered(300)[len(numbered(1)):])
        sender.flush()
        sender.send(first)
        wait_held(node, sender)
        sender.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sender.send(rest)
        sender.close()
        node.rewrite(accounts(user="max_publish_rate: 200, max_publish_bytes_rate: 20MB") + transport)
        expect_all(receiver, 300)
        assert timing.until(lambda: node.page("/varz")["connections"] == 2), "the connection stays"


def test_a_held_client_is_not_stale(binary):
    """The second client is the clock: it is stale, and has come later."""
    with Site() as site:
        pings = 'ping_interval: "100ms", ping_max: 1\n'
        node = site.node(binary, "one", "", accounts(user=TINY))
        held = site.client(node, "u")
        run_into_debt(held)
        assert is_held(node, held)
        node.rewrite(accounts(user=TINY) + pings)
        for _ in range(12):  # the held one has its first timer after 2 s
            with natsclient.connected(node.address, '{"verbose":false,"user":"a","pass":"a"}') as silent:
                assert b"Stale Connection" in silent.last_words()
        node.rewrite(accounts())
        assert held.wait(lambda _: "pong" in held.marks) and not held.got


@each("transport", {"default": "", "epoll": "transport: epoll\n"})
@each("limit", {"account": {"account": "max_connections: 2"}, "server": {}})
def test_closed_publishers_keep_nobody_out(binary, limit, transport):
    with Site() as site:
        text = transport + "max_connections: 2\n" * (not limit)
        node = site.node(binary, "one", text, accounts(user=TINY, **limit))
        reader = site.client(node)
        reader.sub("x", "x")
        with natsclient.logged_in(node, "u") as debtor:
            run_into_debt(debtor)

        def is_admitted(user):
            with natsclient.try_login(node, user) as client:
                return client.admitted and (user == "a" or client.pub("x", "waits") is None)
        for user in "uuua":
            assert timing.until(lambda user=user: is_admitted(user)), "closed connections keep %s out" % user
        node.rewrite(accounts(**limit) + text)
        assert reader.wait(lambda _: len(reader.bodies("x")) == 3), "a closed publisher has lost its message"


def test_a_user_leaves_a_bounded_number_of_closed_publishers(binary):
    with Site() as site:
        node = site.node(binary, "one", "", accounts("max_connections: 130", TINY))
        run_into_debt(site.client(node, "u"))

        def is_refused():
            with natsclient.try_login(node, "u") as job:
                job.pub("x", "waits")
            return "too many closed connections of this user" in node.log()
        assert timing.until(is_refused)
        assert timing.until(lambda: site.try_login(node, "a").admitted)


# Acks and pulls

STREAM = {"name": "S", "subjects": ["s"], "storage": "memory"}


def consumer(client, count=5, **more):
    assert timing.until(lambda: "error" not in client.ask("$JS.API.STREAM.CREATE.S", STREAM | more, 5))
    assert "error" not in client.ask("$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    for _ in range(count):
        client.ask("s", "x")


def work(node, worker, pull, count=5):
    worker.sub("in", "in")
    for number in range(1, count + 1):
        assert not is_held(node, worker, pull, json.dumps({"batch": 1}), reply="in"), "a pull counts"
        assert worker.wait(lambda _, number=number: len(worker.bodies("in")) == number)
        assert not is_held(node, worker, worker.got["in"][-1][1], "+ACK"), "an ack counts"


@each("shards", SHARDS)
@each("prefix", {"plain": "$JS.API", "domain": "$JS.here.API"})
def test_acks_and_pulls_pass(binary, shards, prefix):
    with Site(shards=shards) as site:
        node = site.node(binary, "one", 'jetstream { store_dir: "%s", domain: here }\n' % site.store("one"), accounts(user=TINY, more="jetstream: enabled"))
        admin = site.client(node)
        consumer(admin)
        run_into_debt(site.client(node, "u"))
        work(node, site.client(node, "u"), prefix + ".CONSUMER.MSG.NEXT.S.C")
        assert not is_held(node, site.client(node, "u"), "$JS.FC.S.C.abcd")
        assert timing.until(lambda: admin.ask("$JS.API.CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 5)
        assert is_held(node, site.client(node, "u"), prefix + ".CONSUMER.INFO.S.C", reply="in")


@each("pull", {"prefix": "JS.B.API.CONSUMER.MSG.NEXT.S.C", "renamed": "next"})
def test_imported_acks_and_pulls_pass(binary, pull):
    imports = """imports: [{ service: { account: B, subject: "$JS.API.CONSUMER.MSG.NEXT.S.C" }, to: "%s" }, { service: { account: B, subject: "$JS.ACK.>" } }
                           { service: { account: B, subject: "plain.>" }, to: "$JS.FC.>" }]""" % pull
    exports = 'jetstream: enabled, exports: [{ service: "$JS.API.>", response_type: stream }, { service: "$JS.ACK.>" }, { service: "plain.>" }]'
    with Site(shards=3) as site:
        node = site.node(binary, "one", 'jetstream { store_dir: "%s" }\n' % site.store("one"), accounts(TINY, more=imports, other=exports))
        owner = site.client(node, "b")
        consumer(owner)
        run_into_debt(site.client(node))
        work(node, site.client(node), pull)
        assert is_held(node, site.client(node), "$JS.FC.S.C.abcd"), "the import leads to other subjects"


ACK, PULL = "$JS.ACK.S.C.1.1.1.1.0", "$JS.API.CONSUMER.MSG.NEXT.S.C"


@each("shards", SHARDS)
def test_subject_size_and_body_decide(binary, shards):
    with Site(shards=shards) as site:
        node = site.node(binary, "one", 'jetstream { store_dir: "%s" }\n' % site.store("one"),
                         accounts(user=TINY, more='jetstream: enabled, mappings { "$JS.FC.M.>": "mapped.>" }'))
        reader = site.client(node)
        consumer(reader, 0)
        run_into_debt(site.client(node, "u"))

        def counts(subject, *more, **options):  # on each shard
            verdicts = {is_held(node, site.client(node, "u"), subject, *more, **options) for _ in range(shards)}
            assert len(verdicts) == 1
            return verdicts.pop()
        reader.subscribe(">", "$JS.ACK.S.>", "$JS.API.>")
        assert not counts(ACK) and not counts(PULL), "a subscriber makes them count"
        assert counts(ACK, "+TERM".ljust(513), headers=None) and not counts(ACK, "+TERM".ljust(512), headers=None)
        assert not any(counts(ACK, body) for body in ("+OK", "+WPI", '-NAK {"delay":1}', "+NXT 5")) and not counts(PULL, "5")
        assert counts(ACK, "x") and counts(ACK, "{}") and counts(PULL, "+ACK") and counts("$JS.FC.S.C.abcd", "+ACK")
        assert counts(ACK, headers={"Nats-Trace-Dest": "x"}) and not counts(ACK, headers={"a": "b"})
        assert counts("$JS.FC.M.C.abcd")


def test_acks_and_pulls_of_a_replicated_stream_pass(binary):
    texts = ['jetstream { store_dir: "STORE/%d" }\n' % at + accounts(user=TINY, more="jetstream: enabled") for at in range(3)]
    with Cluster([binary] * 3, texts, shards=2) as cluster:
        cluster.start()
        consumer(cluster.client(cluster.nodes[0]), 15, num_replicas=3)
        for node in cluster.nodes:
            client = cluster.client(node)
            assert timing.until(lambda client=client: "error" not in client.ask("$JS.API.CONSUMER.INFO.S.C", "", 5))
            run_into_debt(cluster.client(node, "u"))
            work(node, cluster.client(node, "u"), PULL)


# Each of the two ends is a program and its accounts.

def edge_of(site, port, end, name="edge"):
    return site.node(end[0], name, block(remotes=[remote(port)]), end[1])


def two_by_leaf(site, near, far):
    return [site.node(near[0], "hub", block(site.ports[0]), near[1]), edge_of(site, site.ports[0], far)]


def two_by_two_hops(site, near, far):
    first = site.node(near[0], "near", cluster_block(site.ports[0], site.ports[:2], name="C"), near[1])
    site.node(near[0], "hub", cluster_block(site.ports[1], site.ports[:2], name="C") + block(site.ports[2]), near[1])
    return [first, edge_of(site, site.ports[2], far)]


@each("join", {"leaf": two_by_leaf, "two hops": two_by_two_hops, "to a hub": lambda site, near, far: two_by_leaf(site, far, near)[::-1]})
@pytest.mark.live
def test_acks_and_pulls_pass_to_a_nats_server(binary, nats, join):
    with Site(3) as site:
        stream = 'jetstream { store_dir: "%s", domain: far }\n' % site.store("far") + unlimited(more="jetstream: enabled")
        near, far = join(site, (binary, accounts(user=TINY)), (nats, stream))
        owner = site.client(far)
        consumer(owner, 200)
        comes_to_reach(site.client(near), owner, "x")
        run_into_debt(site.client(near, "u"))
        work(near, site.client(near, "u"), "$JS.far.API.CONSUMER.MSG.NEXT.S.C", 200)
        assert timing.until(lambda: owner.ask("$JS.API.CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 200)


def test_marker_of_the_last_release_closes_no_link(binary):
    """That release announces it whatever its permissions are."""
    text = accounts().replace("users: [", 'users: [{ user: l, password: l, permissions { subscribe: "x" } }, ', 1)
    with Site() as site:
        site.node(binary, "hub", block(site.ports[0]), text)
        leaf = raw_leaf(site, site.ports[0], name="edge", ringbus_protocol=5, **{"user": "l", "pass": "l"})
        leaf.send(b"LS+ $JS.ACK._rb_lookalike_.hidden\r\nPING\r\n")
        assert leaf.receive_until(lambda stream: b"PONG" in stream) and b"-ERR" not in leaf.stream


def test_acks_and_pulls_pass_through_a_leaf_node_and_an_import(binary):
    imports = 'imports: [{ service: { account: B, subject: "$JS.API.>" }, to: "$JS.b.API.>" }, { service: { account: B, subject: "$JS.ACK.>" } }]'
    exports = 'jetstream: enabled, exports: [{ service: "$JS.API.>", response_type: stream }, { service: "$JS.ACK.>" }]'
    with Site() as site:
        text = 'jetstream { store_dir: "%s" }\n' % site.store("hub") + accounts(more=imports, other=exports)
        hub, edge = two_by_leaf(site, (binary, text), (binary, accounts(user=TINY)))
        owner = site.client(hub, "b")
        consumer(owner, 200)
        comes_to_reach(site.client(edge), site.client(hub), "x")
        run_into_debt(site.client(edge, "u"))
        work(edge, site.client(edge, "u"), "$JS.b.API.CONSUMER.MSG.NEXT.S.C", 200)
        assert timing.until(lambda: owner.ask("$JS.API.CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 200)


@pytest.mark.live
def test_acks_and_pulls_of_a_limited_leaf_node_pass(binary, nats):
    with Site() as site:
        stream = 'jetstream { store_dir: "%s", domain: far }\n' % site.store("far") + unlimited(more="jetstream: enabled")
        hub, far = two_by_leaf(site, (binary, accounts(user=TINY)), (nats, stream))
        edge = site.node(binary, "near", block(remotes=[remote(url(site.ports[0], "u:u"))]), accounts())
        owner, worker = site.client(far), site.client(edge)
        consumer(owner, 200)
        comes_to_reach(worker, owner, "x")
        run_into_debt(site.client(hub, "u"))
        work(edge, worker, "$JS.far.API.CONSUMER.MSG.NEXT.S.C", 200)
        assert timing.until(lambda: owner.ask("$JS.API.CONSUMER.INFO.S.C")["ack_floor"]["stream_seq"] == 200)


@each("role", {"stream on the hub": 0, "stream on the leaf node": 1})
def test_acks_and_pulls_pass_to_another_domain(binary, role):
    with Site() as site:
        nodes = [site.node(binary, name, 'jetstream { store_dir: "%s", domain: %s }\n%s' % (site.store(name), name, text),
                           accounts(user=TINY, more="jetstream: enabled"))
                 for name, text in {"hub": block(site.ports[0]), "edge": block(remotes=[remote(site.ports[0])])}.items()]
        far, near = nodes[role], nodes[1 - role]
        owner, pull = site.client(far), "$JS.%s.API.CONSUMER.MSG.NEXT.S.C" % far.name
        consumer(owner)
        comes_to_reach(site.client(near), owner, "x")
        run_into_debt(site.client(near, "u"))
        work(near, site.client(near, "u"), pull)


# Where limits come from

@each("limits", {"account": {"account": TINY}, "user": {"user": TINY}})
@each("then", {"raised": "max_publish_bytes_rate: 1MB", "removed": "", "off": "max_publish_bytes_rate: -1"})
def test_reload(binary, limits, then):
    with Site() as site:
        node = site.node(binary, "one", "", accounts())
        clients = [site.client(node, "u") for _ in range(2)]
        node.rewrite(accounts(**limits))
        run_into_debt(clients[0])
        node.rewrite(accounts(**limits))
        assert all(is_held(node, client) for client in clients)
        node.rewrite(accounts(**dict.fromkeys(limits, then)))
        assert all(client.wait(lambda client: "pong" in client.marks) for client in clients)


@each("place", {"account": "account", "user": "user"})
@pytest.mark.parametrize("value", ["0", "-2", "1.5", "fast", "true"])
def test_wrong_option(binary, folder, place, value):
    (folder / "a.conf").write_text(accounts(**{place: "max_publish_rate: 1k, max_publish_bytes_rate: " + value}))
    code, words = try_config(binary, str(folder / "a.conf"))
    assert code == 1 and "a.conf:2:" in words and "max_publish_bytes_rate must be a positive whole number" in words


def test_example_of_the_manual(binary, folder):
    (folder / "a.conf").write_text((ROOT / "docs/sharing.md").read_text().split("```")[1])
    code, words = try_config(binary, "a.conf", folder)
    assert code == 0, words


def test_tags(binary):
    with OperatorSite(shards=4) as site:
        account = site.account()
        node = site.serve(binary, account)
        user = account.user(tags=["team:a", TINY_TAG])
        with site.client(node, user) as client:
            run_into_debt(client)
        assert is_held(node, site.client(node, user))
        client = site.client(node, account.user(tags=["RINGBUS.MAX_PUBLISH_RATE:1K"]))
        run_into_debt(client)
        site.push(node, account.change(tags=["ringbus.max_publish_bytes_rate:1kb", "ringbus.max_publish_rate:-1"]))
        for _ in range(2):
            client.pub("debt", LARGE * 5)
        client.send(b"PING\r\n")
        client.marks.clear()
        assert wait_held(node, client).items() >= {"scope": "account", "limit": "max_publish_bytes_rate", "rate": 1024}.items()
        site.push(node, account.change(tags=[]))
        assert client.wait(lambda _: "pong" in client.marks)


def test_wrong_tags(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account)
        wrong = [["ringbus.max_publish_rate" + rest] for rest in ("", ":", ":0", ":-2", ":1.5", ":fast", ":1x", ":1kbit", ":99999e", "s:1")]
        for tags in [*wrong, ["ringbus.max_publish_rate:1", "ringbus.max_publish_rate:2"]]:
            answer = site.admin(node).ask("$SYS.REQ.ACCOUNT.%s.CLAIMS.UPDATE" % account.public, account.change(tags=tags).jwt)
            assert 'tag "%s" of account %s' % (tags[-1], account.public) in answer["error"]["description"]
        user = account.user(tags=wrong[2])
        site.refuses(node, user, 'tag "ringbus.max_publish_rate:0" of user ' + user.public)


def test_callout(binary):
    def log_in(name, *tags):
        client = site.try_login(node, "joe", waits=False)
        request = service.take()
        service.answer(request, jwt=service.user(request, top={"name": name}, tags=tags))
        client.admitted = client.answers()
        return client
    with Site(shards=4) as site:
        issuer = Key("A")
        node = site.node(binary, "one", config(issuer.public), "")
        service = Service(site.try_login(node, "auth"), issuer)
        with log_in("ann", TINY_TAG) as client:
            run_into_debt(client)
        assert is_held(node, log_in("ann", TINY_TAG))
        assert not is_held(node, log_in("bob", TINY_TAG))
        assert not log_in("bob", "ringbus.max_publish_rate:many").admitted
        node.wait_log('tag "ringbus.max_publish_rate:many" of user')


# The monitor

def test_monitor(binary):
    def metric(name):
        return prom.samples(node.page_text("/metrics")).get(name, [])
    with Site() as site:
        node = site.node(binary, "one", "", accounts(user=TINY))
        free, client = site.client(node), site.client(node, "u")
        run_into_debt(client)
        assert not throttle_of(node, client) and not metric("ringbus_throttled_connection_seconds")
        assert is_held(node, client)
        first, cid = throttle_of(node, client), client.info["client_id"]
        assert first.items() >= {"held": True, "scope": "user", "limit": "max_publish_bytes_rate", "rate": 1}.items()
        assert throttle_of(node, client)["held_ns"] > first["held_ns"] and not throttle_of(node, free)
        labels = {"account": "A", "scope": "user", "limit": "max_publish_bytes_rate"}
        [(shown, seconds)] = metric("ringbus_throttled_connection_seconds")
        assert shown == labels | {"cid": str(cid), "user": "u"} and seconds * 1e9 > first["held_ns"]
        assert metric("gnatsd_connz_num_connections")[0][1] == 2
        [row] = node.page("/dashboardz?view=server")["throttled"]["rows"]
        assert (row["cid"], row["held_by"]) == (cid, "max_publish_bytes_rate 1 of the user") and row["held_ns"] > first["held_ns"]
        node.rewrite(accounts(user="max_publish_bytes_rate: 1GB"))
        assert timing.until(lambda: not throttle_of(node, client)["held"])
        [(shown, seconds)] = metric("ringbus_throttled_seconds_total")
        assert shown == labels and seconds * 1e9 == pytest.approx(throttle_of(node, client)["total_ns"]) and seconds * 1e9 > row["held_ns"]
