"""Leaf nodes and gateways in the monitor and the system account, compared with real nats-servers.

Pages and events are compared with expected/link_monitor.json. With $NATS_SERVER the other side of each link is also a nats-server.
"""

import contextlib
import json

from harness import prom, timing
from harness import server as servers
from harness.checks import expect_recorded
from harness.marks import mixtures
from harness.ports import free_ports
from harness.server import Server
from harness.system import answer_to, before_marker, probe

ACCOUNTS = """
system_account: S
accounts {
  S { users: [{user: admin, password: pw}] }
  A { users: [{user: a, password: a}, {user: edge, password: secret}] }
  L { users: [{user: l, password: l}], limits: { max_connections: 1, max_leafnodes: 1 } }
}
"""
HUB = ACCOUNTS + 'leafnodes { listen: "127.0.0.1:-1", compression: off }\n'
EDGE = ACCOUNTS + 'leafnodes { remotes: [{ url: "nats://edge:secret@127.0.0.1:%d", account: A, deny_exports: private }] }\n'
GATEWAY = HUB + 'gateway { name: %s, listen: "127.0.0.1:-1", connect_retries: 3, gateways: [%s] }\n'
# Of these members only the presence is compared.
VARYING = set("""server_id now id cid gwid sid port urls start stop last_activity rtt uptime idle timestamp pending_bytes subscriptions
                 num_subs num_subscriptions server""".split())


def fixed(value, varying=frozenset()):
    """The document without what varies and without the servers' own subscriptions; objects as pairs, so that their order counts."""
    if isinstance(value, dict):
        return [(key, "..." if key in VARYING | varying else fixed(item, varying)) for key, item in value.items()]
    if isinstance(value, list):
        subjects = [item.get("subject", "") if isinstance(item, dict) else item for item in value]
        return sorted((fixed(item, varying) for item, subject in zip(value, subjects) if not subject.startswith(("$", "_"))), key=repr)
    return value


def running(binary, name, config):
    return Server(binary, name=name, config=config, shards=2)


def wait_page(node, path, text):
    assert timing.until(lambda: text in json.dumps(node.page(path))), "%s never has %s: %s" % (path, text, node.page(path))


def send_across(near, far, page):
    """Subscribes at `far`, and sends a message there when `page` of `near` shows that."""
    receiver = probe(far, "a", "a")
    receiver.drain(b"SUB work.* workers 1\r\nSUB orders.eu 2\r\n")
    wait_page(near, page, "work.*")
    wait_page(near, page, "orders.eu")
    with probe(near, "a", "a") as sender:
        sender.drain(b"PUB orders.eu 5\r\nhello\r\n")
    assert receiver.message().body == b"hello", "the message has changed"
    wait_page(near, "/varz", '"connections": 0')
    return receiver


def ask(admin, subject, **options):
    return json.loads(answer_to(admin, subject, json.dumps(options))[1])


def raw_leaf(hub, name, user="edge", password="secret", subjects=()):
    """A connection that logs in as a leaf node."""
    sock = servers.connect(("127.0.0.1", hub.port_of("leafnode")))
    sock.makefile("rb").readline()
    login = {"user": user, "pass": password, "name": name, "server_id": name.upper(), "cluster": name, "version": "2.15.3"}
    sock.sendall(("CONNECT %s\r\n%s" % (json.dumps(login), "".join("LS+ %s\r\n" % subject for subject in subjects))).encode())
    return sock


# --- scenarios: each yields (label, comparable) ---------------------------------------------------

def hub_pages(binary, other):
    with running(binary, "hub", HUB) as hub, running(other, "edge", EDGE % hub.port_of("leafnode")) as edge:
        with send_across(hub, edge, "/leafz?subs=1"):
            for path in ("/leafz", "/leafz?subs=1&acc=A", "/leafz?acc=L", "/leafz?acc=unknown", "/connz?auth=1&subs=detail", "/connz?acc=L"):
                yield path, fixed(hub.page(path))
            varz = hub.page("/varz")
            yield "/varz", fixed({key: varz[key] for key in ("cluster", "leaf", "leafnodes", "connections", "out_client_msgs")})
            yield "/accstatz", fixed([each for each in hub.page("/accstatz")["account_statz"] if each["acc"] == "A"])
            detail = hub.page("/accountz?acc=A")["account_detail"]
            yield "/accountz", [detail["leafnode_connections"], detail["client_connections"]]
            yield "/subsz", fixed(hub.page("/subsz?subs=1&acc=A").get("subscriptions_list", []))
            with probe(hub, "admin", "pw") as admin:
                yield "LEAFZ", fixed(ask(admin, "$SYS.REQ.SERVER.PING.LEAFZ", subscriptions=True))
                yield "LEAFZ of an account", [ask(admin, "$SYS.REQ.ACCOUNT.%s.LEAFZ" % name)["data"]["leafnodes"] for name in "AL"]


def edge_pages(binary, other):
    with running(other, "hub", HUB) as hub, running(binary, "edge", EDGE % hub.port_of("leafnode")) as edge:
        with send_across(edge, hub, "/leafz?subs=1"):
            for path in ("/leafz?subs=1", "/connz?auth=1"):
                yield path, fixed(edge.page(path))
            varz = edge.page("/varz")
            yield "/varz", fixed({key: varz[key] for key in ("cluster", "leaf", "leafnodes")})
            yield "urls", varz["leaf"]["remotes"][0]["urls"] == ["127.0.0.1:%d" % hub.port_of("leafnode")]
            with probe(edge, "admin", "pw") as admin:
                yield "cluster of events", ask(admin, "$SYS.REQ.SERVER.PING")["server"].get("cluster")


def leaf_events(binary, _):
    def events(count):
        found = [admin.message() for _ in range(count)]
        return sorted((subject.replace(admin.info["server_id"], "ID"), fixed(json.loads(body), {"rtt"})) for subject, _, _, body in found)

    with running(binary, "hub", GATEWAY % ("X", "")) as hub, probe(hub, "admin", "pw") as admin:
        admin.subscribe("$SYS.ACCOUNT.A.>", "$SYS.ACCOUNT.$G.>", "$SYS.SERVER.*.CLIENT.AUTH.ERR")
        with raw_leaf(hub, "edge"):
            yield "connected", events(3)
        yield "closed", [(subject, [pair for pair in body if pair[0] != "reason"]) for subject, body in events(2)]
        with raw_leaf(hub, "edge", password="wrong"):
            yield "refused", events(1)
        wait_page(hub, "/connz?state=closed", "Authentication Failure")
        yield "no further event", before_marker(admin)
        yield "/connz", [each["kind"] for each in hub.page("/connz?state=closed&acc=A")["connections"]]


@contextlib.contextmanager
def gateway_pair(binary, other):
    with running(other, "far", GATEWAY % ("Y", "")) as far:
        with running(binary, "near", GATEWAY % ("X", '{ name: Y, url: "nats://127.0.0.1:%d" }' % far.port_of("gateways"))) as near:
            wait_page(near, "/gatewayz", '"Y": [')
            yield near, far


def gateway_pages(binary, other):
    traffic = {"name", "in_msgs", "out_msgs", "in_bytes", "out_bytes"}  # the name is a server's id; the system account's events count
    with gateway_pair(binary, other) as (near, far), send_across(near, far, "/gatewayz?acc_name=A&subs=1"):
        for query in ("", "gw_name=Y&acc_name=A&subs=1", "acc_name=A&subs=detail", "acc_name=unknown"):
            yield "/gatewayz?" + query, fixed(near.page("/gatewayz?" + query), traffic | {"msgs"})
        page = near.page("/gatewayz?accs=1")
        yield "accounts", sorted(each["name"] for each in page["outbound_gateways"]["Y"]["accounts"])
        yield "names", [page["name"], page["outbound_gateways"]["Y"]["connection"]["name"] == far.page("/varz")["server_id"]]
        yield "another name", near.page("/gatewayz?gw_name=Z")["inbound_gateways"]
        varz = near.page("/varz")
        yield "/varz", fixed({key: varz[key] for key in ("cluster", "gateway")})
        yield "/accstatz", fixed([each for each in near.page("/accstatz?unused=1")["account_statz"] if each["acc"] == "A"])
        with probe(near, "admin", "pw") as admin:
            own = "$SYS.REQ.SERVER.%s." % admin.info["server_id"]
            yield "GATEWAYZ", fixed(ask(admin, own + "GATEWAYZ", name="Y"), traffic)
            assert timing.until(lambda: ask(admin, own + "STATSZ")["statsz"]["active_servers"] == 2), "the other server does not count"
            statsz = ask(admin, own + "STATSZ")
            yield "STATSZ", [statsz["server"]["cluster"], fixed(statsz["statsz"]["gateways"], {"msgs", "bytes"})]
            far.stop()
            assert timing.until(lambda: ask(admin, own + "STATSZ")["statsz"]["active_servers"] == 1), "a server that ended still counts"


def check_scenario(name, scenario, binary, other):
    expect_recorded("link_monitor", name, dict(scenario(binary, other)))


# --- only ringbus ---------------------------------------------------------------------------------

def metric(node, name):
    """[(labels, value)] of a family."""
    return prom.samples(node.page("/metrics")).get(name, [])


def test_remote_down(binary):
    """A remote that is down is named without its password, and does not fail the probe."""
    port = free_ports(1)[0]
    with running(binary, "edge", EDGE % port) as edge:
        wait_page(edge, "/dashboardz", '"why"')
        assert edge.page("/healthz?details=1") == {"status": "ok"}, "the probe fails"
        assert [value for _, value in metric(edge, "ringbus_leaf_remote_up")] == [0], "the remote counts as up"
        assert "secret" not in "".join(str(edge.page(path)) for path in ("/metrics", "/dashboardz", "/varz")), "a page has the password"
        with running(binary, "hub", HUB.replace("127.0.0.1:-1", "127.0.0.1:%d" % port)):
            wait_page(edge, "/dashboardz", '"missing_remotes": []')
            assert [value for _, value in metric(edge, "ringbus_leaf_remote_up")] == [1], "the remote counts as down"


def test_many_leafs(binary):
    """More leaf nodes and subscriptions than one slice copies: each is listed once."""
    names = ["edge%d" % number for number in range(200)]
    with running(binary, "hub", HUB.replace("compression", "isolate: true, compression")) as hub, contextlib.ExitStack() as stack:
        for name in names:
            stack.enter_context(raw_leaf(hub, name, subjects=["%s.%d" % (name, number) for number in range(20)]))
        assert timing.until(lambda: sum(leaf["subscriptions"] for leaf in hub.page("/leafz")["leafs"]) == 4000), "subscriptions are missing"
        leafs = hub.page("/leafz?subs=1")["leafs"]
        assert sorted(leaf["name"] for leaf in leafs) == sorted(names), "not each leaf node once"
        assert all(sorted(leaf["subscriptions_list"]) == sorted("%s.%d" % (leaf["name"], number) for number in range(20)) for leaf in leafs), \
            "not each subscription once"
        assert hub.page("/connz")["total"] == 200, "/connz lacks some"
        assert [value for _, value in metric(hub, "gnatsd_leafz_conn_subscriptions_total")] == [20] * 200, "/metrics lacks some"


def test_gateway_metrics(binary):
    with gateway_pair(binary, binary) as (near, far), send_across(near, far, "/gatewayz?acc_name=A&subs=1"):
        [(labels, sent)] = metric(near, "gnatsd_gatewayz_outbound_gateway_conn_out_msgs")
        assert sent >= 1 and (labels["gateway_name"], labels["remote_gateway_name"]) == ("X", "Y"), "%s is %s" % (labels, sent)
        assert metric(near, "ringbus_gateway_up") == [({"gateway": "Y"}, 1)], "the gateway counts as down"
        far.stop()
        assert timing.until(lambda: metric(near, "ringbus_gateway_up") == [({"gateway": "Y"}, 0)]), "the gateway counts as up"


def test_limit_across(binary):
    """An account's limits include the other cluster's."""
    with gateway_pair(binary, binary) as (near, far), probe(near, "admin", "pw") as admin:
        admin.subscribe("$SYS.SERVER.ACCOUNT.L.CONNS")
        wait_page(far, "/gatewayz?acc_name=S&subs=1", "$SYS.SERVER.ACCOUNT.L.CONNS")
        with probe(far, "l", "l"):
            admin.message()
            answer_to(admin, "$SYS.REQ.SERVER.%s.CONNZ" % admin.info["server_id"])  # the server has acted on that event
            with near.client() as second:
                said = second.connect(user="l", **{"pass": "l"})
            assert "maximum account active connections exceeded" in said, "the second client is told %r" % said
        with raw_leaf(far, "first", "l", "l"):
            while json.loads(admin.message().body)["leafnodes"] == 0:
                pass
            answer_to(admin, "$SYS.REQ.SERVER.%s.CONNZ" % admin.info["server_id"])
            with raw_leaf(near, "second", "l", "l") as second:
                said = second.makefile("rb").readline()
            assert b"maximum account active connections exceeded" in said, "the second leaf node is told %r" % said


@mixtures("rr rn")
def test_hub_pages(binaries):
    check_scenario("hub", hub_pages, *binaries)


@mixtures("rr rn")
def test_edge_pages(binaries):
    check_scenario("edge", edge_pages, *binaries)


def test_leaf_events(binary):
    check_scenario("events", leaf_events, binary, binary)


@mixtures("rr rn")
def test_gateway_pages(binaries):
    check_scenario("gateway", gateway_pages, *binaries)
