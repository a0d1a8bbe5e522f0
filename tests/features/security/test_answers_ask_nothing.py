"""A client names a request as the reply subject of another one. The server's answer is not carried out, whatever it passes."""

import json

from harness import timing
from harness.js_sites import Api
from harness.leaves import block, cluster, raw_leaf, remote, wait_leafs
from harness.marks import each
from harness.sites import Site
from harness.superclusters import request, settle

ACCOUNTS = """
system_account: SYS
accounts {
  SYS { users: [{ user: sys, password: sys }], exports: [{ service: "$SYS.REQ.SERVER.>" }] }
  SHOP { jetstream: enabled, users: [{ user: shop, password: shop }], exports: [{ service: "$JS.API.>" }, { service: "alias.>" }]
         mappings { "alias.>": "$JS.API.>" } }
  A { jetstream: enabled, users: [{ user: a, password: a }], mappings { "mapped.>": "imported.>" }
      imports: [{ service: { account: SHOP, subject: "$JS.API.>" }, to: "imported.>" }, { service: { account: SHOP, subject: "alias.>" } }
                { service: { account: SYS, subject: "$SYS.REQ.SERVER.>" }, to: "server.>" }] }
}
"""
PLAIN = "accounts { A { jetstream: enabled, users: [{ user: a, password: a }] } }\n"
PURGE = "STREAM.PURGE.ORDERS"


def jetstream(site, name):
    return 'jetstream { store_dir: "%s", domain: %s, strict: false }\n' % (site.store(name), name)


def fill_shop(site, node):
    shop = Api(site, node, user="shop")
    shop.create("ORDERS", subjects=["orders"])
    shop.until("orders")
    return shop


def provoke(client, prefix, reply):
    """Has JetStream send a status, a document, a PubAck and a delivery to `reply`."""
    client.pub(prefix + "DIRECT.GET.OPEN", '{"seq":99}', reply)
    client.pub(prefix + "STREAM.NAMES", "", reply)
    client.pub("open", "{}", reply)
    client.pub(prefix + "CONSUMER.MSG.NEXT.OPEN.c", "1", reply)
    request(client, prefix + "DIRECT.GET.OPEN", b'{"seq":99}')


def open_stream(api):
    api.create("OPEN", subjects=["open"], allow_direct=True)
    api.until("CONSUMER.CREATE.OPEN.c", {"stream_name": "OPEN", "config": {"durable_name": "c", "ack_policy": "explicit"}})
    api.until("open", {})


def orders_in(client):
    """Asks on the way of the answers, so they have arrived."""
    return json.loads(request(client, "imported.STREAM.INFO.ORDERS")[0][2])["state"]["messages"]


@each("reply", {"import": "imported.", "mapping of the exporter": "alias."})
def test_on_one_server(binary, reply):
    with Site() as site:
        node = site.node(binary, "hub", jetstream(site, "hub"), ACCOUNTS)
        fill_shop(site, node)
        api = Api(site, node)
        open_stream(api)
        provoke(api.client, "$JS.API.", reply + PURGE)
        api.client.pub("$SYS.REQ.USER.INFO", "", reply + PURGE)
        request(api.client, "$SYS.REQ.USER.INFO")
        assert orders_in(api.client) == 1
        assert api.ask(reply + PURGE)["purged"] == 1, "a client's own request is not carried out"


@each("reply", {"import": "imported.", "mapping": "mapped.", "mapping of the exporter": "alias."})
@each("relays", {"one link": False, "two links": True})
def test_across_leaf_nodes(binary, reply, relays):
    with Site(2) as site:
        hub = site.node(binary, "hub", jetstream(site, "hub") + block(site.ports[0]), ACCOUNTS)
        if relays:
            site.node(binary, "middle", block(site.ports[1], [remote(site.ports[0])]))
        edge = site.node(binary, "edge", jetstream(site, "edge") + block(remotes=[remote(site.ports[relays])]), PLAIN)
        fill_shop(site, hub)
        api = Api(site, edge)
        open_stream(api)
        reader = site.client(hub)
        settle([api.client, reader])
        provoke(reader, "$JS.edge.API.", reply + PURGE)
        assert api.until("CONSUMER.INFO.OPEN.c", good=lambda info: info["num_ack_pending"] == 1)
        assert orders_in(api.client) == 1
        assert api.ask(reply + PURGE)["purged"] == 1, "a client's own request is not carried out"


def test_the_system_carries_out_no_answer(binary):
    with Site() as site:
        node = site.node(binary, "hub", jetstream(site, "hub"), ACCOUNTS)
        api, victim = Api(site, node), site.client(node, "shop")
        open_stream(api)
        kick, body = "server.%s.KICK" % victim.info["server_id"], {"cid": victim.info["client_id"]}
        api.until("open", body)
        api.client.pub("$JS.API.CONSUMER.MSG.NEXT.OPEN.c", "2", kick)
        assert request(api.client, "$JS.API.CONSUMER.MSG.NEXT.OPEN.c", b"1"), "a delivery that nobody takes stays with its consumer"
        request(api.client, "server.PING")
        assert victim.answers(), "the delivery has closed the connection that it names"
        request(api.client, kick, json.dumps(body).encode())
        assert timing.until(lambda: not victim.answers()), "a client's own request is not carried out"


def test_statuses_and_deliveries_of_other_servers(binary):
    """A server that marks nothing is known by what it sends."""
    with Site() as site:
        hub = site.node(binary, "hub", jetstream(site, "hub") + block(site.ports[0]), ACCOUNTS)
        fill_shop(site, hub)
        edge, to = raw_leaf(site, site.ports[0], name="edge"), b"imported." + PURGE.encode()
        edge.send(b"HMSG %s 16 16\r\nNATS/1.0 404\r\n\r\n\r\nLMSG %s $JS.ACK.S.c.1.1.1.1.0@open 0\r\n\r\n" % (to, to))
        edge.lines()
        assert orders_in(site.client(hub)) == 1
        edge.send(b"LS+ answer\r\nLMSG %s answer 0\r\n\r\n" % to)
        assert edge.receive_until(lambda stream: b'"purged":1' in stream), "its request is not carried out"


def test_no_answer_leaves_as_a_request(binary):
    """A nats-server would carry it out."""
    with Site() as site:
        hub = site.node(binary, "hub", jetstream(site, "hub") + block(site.ports[0]), ACCOUNTS)
        edge, client = raw_leaf(site, site.ports[0], name="edge"), site.client(hub)
        edge.send(b"LS+ $SYS.REQ.>\r\nLS+ marker\r\n")
        edge.lines()
        client.pub("$JS.API.INFO", "", "$SYS.REQ.SERVER.PING")
        client.pub("$JS.API.INFO", "", "marker")
        assert edge.receive_until(lambda stream: b"LMSG marker" in stream) and b"LMSG $SYS.REQ" not in edge.stream


def test_mirror_has_the_headers_of_its_origin(binary):
    """The link ends on one server, and a route brings the deliveries to the mirror."""
    with Site(3) as site:
        store = 'server_tags: [%s]\njetstream { store_dir: "%s", domain: hub }\n'
        hubs = [site.node(binary, name, store % (name, site.store(name)) + cluster("H", site.ports[:2], at) + block(site.ports[2] * (at == 0)), PLAIN)
                for at, name in enumerate(("near", "far"))]
        edge = site.node(binary, "edge", jetstream(site, "edge") + block(remotes=[remote(site.ports[2])]), PLAIN)
        wait_leafs(edge, 1)
        there, here = Api(site, edge), Api(site, hubs[0])
        there.create("SALES", subjects=["sales"])
        there.until("sales", "one")
        here.create("COPY", placement={"tags": ["far"]}, mirror={"name": "SALES", "external": {"api": "$JS.edge.API"}})
        here.holds("COPY", 1)
        assert "hdrs" not in here.until("STREAM.MSG.GET.COPY", {"seq": 1})["message"]
