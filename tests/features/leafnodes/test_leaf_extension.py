"""A JetStream that extends over leaf node links of the system account (docs/leafnodes.md#one-jetstream-for-hub-and-edge)."""

import tempfile

import pytest

from harness import timing
from harness.configs import JS_ACCOUNTS, cluster_block
from harness.js_sites import Api, expect_once, servers_of, wait_meta
from harness.leaves import block, cluster, remote, url, wait_leafs
from harness.relay import Relay
from harness.sites import Site
from harness.superclusters import request, settle

HUB, ROUTES, EDGE_ROUTES = 0, slice(1, 3), slice(3, 5)  # of the site's ports


def jetstream(site, more):
    return 'jetstream { store_dir: "%s", domain: all, %s }\n' % (site.enter_context(tempfile.TemporaryDirectory()), more)


def start_hub(site, binary):
    nodes = [site.node(binary, "hub%d" % at, jetstream(site, "") + cluster("hub", site.ports[ROUTES], at) + block(None if at else site.ports[HUB]), JS_ACCOUNTS)
             for at in range(2)]
    wait_meta(nodes)
    return nodes


def remotes(port):
    return block(remotes=[remote(url(port, "%s:%s" % (name.lower(), name.lower())), account=name) for name in ("A", "SYS")])


def start_edge(site, binary, port, text=""):
    return site.node(binary, "edge", jetstream(site, "extension_hint: will_extend") + remotes(port) + text, JS_ACCOUNTS)


def test_single_edge(binary):
    """Each side makes its streams at home, and uses those of the other one. The edge's stream works without the link."""
    with Site(3) as site:
        hubs, line = start_hub(site, binary), site.enter_context(Relay(site.ports[HUB]))
        edge = start_edge(site, binary, line.port, text="max_payload: 4096\n")
        wait_meta([*hubs, edge])
        assert edge.page("/jsz")["meta_cluster"]["quorum_needed"] == 2 and hubs[0].page("/jsz")["meta_cluster"]["cluster_size"] == 3, "members"
        apis = far, near = Api(site, hubs[1]), Api(site, edge)
        near.create("first", placement={"cluster": "edge"})  # the hub has heard of the account's link
        for api, other, name in ((far, near, "hub"), (near, far, "edge")):
            assert api.create(name, subjects=["$KV.%s.>" % name], allow_direct=True)["cluster"]["name"] == name, "the place of " + name
            other.until("CONSUMER.CREATE.%s.C" % name, {"stream_name": name, "config": {"durable_name": "C"}})
            settle([site.client(hubs[0]), far.client, near.client])
            assert other.ask("$KV.%s.key" % name, 7)["seq"] == 1, "put"
            for subject, body in (("DIRECT.GET." + name, b'{"seq":1}'), ("CONSUMER.MSG.NEXT.%s.C" % name, b"")):
                assert request(other.client, "$JS.API." + subject, body)[0][2].endswith("7"), subject
        expect_once(apis)
        for _ in range(100):
            far.until("$KV.hub.key", "x" * 3000)
        far.until("STREAM.UPDATE.hub", {"name": "hub", "subjects": ["$KV.hub.>"], "placement": {"cluster": "edge"}})
        near.until("STREAM.INFO.hub", good=lambda info: servers_of(info) == ["edge"] and "desired" not in info["cluster"])
        line.cut()
        wait_leafs(edge, 0)
        assert near.until("$KV.hub.key", 8)["seq"] == 102, "a publish without the link"
        line.mend()
        settle([site.client(node, "sys") for node in (*hubs, edge)])
        wait_meta([*hubs, edge])
        far.holds("hub", 102)


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_answer_waits_for_the_route(binary):
    """The record of a move to the edge overtakes the meta leader's subscription to the answer."""
    with Site(3) as site:
        ports = site.ports[ROUTES]
        route = site.enter_context(Relay(ports[0]))
        texts = (cluster_block(ports[0], ports[:1], name="hub") + block(site.ports[HUB]), cluster_block(ports[1], [route.port], name="hub") + block(None))
        hubs = [site.node(binary, "hub%d" % at, "server_tags: [hub%d]\n" % at + jetstream(site, "") + text, JS_ACCOUNTS) for at, text in enumerate(texts)]
        wait_meta(hubs)
        wait_meta([*hubs, start_edge(site, binary, site.ports[HUB])])
        holder = next(node for node in hubs if node.page("/jsz")["meta_cluster"]["leader"] != node.name)
        api = Api(site, holder)
        api.create("S", placement={"tags": [holder.name]})
        route.delay_at = b" _R_."
        assert "error" not in api.ask("STREAM.UPDATE.S", {"name": "S", "placement": {"cluster": "edge"}})
        assert route.delay_at is None, "no subscription was late"


@pytest.mark.fixed_leaders
def test_server_without_jetstream(binary):
    """Its requests reach hub and edge."""
    with Site(3) as site:
        hubs = start_hub(site, binary)
        edge = start_edge(site, binary, site.ports[HUB])
        bare = site.node(binary, "bare", "jetstream { enabled: false, domain: all }\n" + remotes(site.ports[HUB]), JS_ACCOUNTS)
        wait_meta([*hubs, edge])
        apis = [Api(site, node) for node in (hubs[1], edge, bare)]
        settle([site.client(node, "sys") for node in (*hubs, edge, bare)])
        for api, name, place in zip(apis, "ABC", ("edge", "hub", "edge"), strict=True):
            assert api.create(name, placement={"cluster": place})["cluster"]["name"] == place, name
        for api in apis:
            assert [info["config"]["name"] for info in api.ask("STREAM.LIST")["streams"]] == list("ABC"), "the list"
        operator = Api(site, edge, user="sys")
        assert operator.ask("META.LEADER.STEPDOWN", {"placement": {"preferred": "edge"}})["error"]["err_code"] == 10005, "an edge leads"


def test_requests_stay_in_their_account(binary):
    """Neither a header of its own nor an import lets a client of an edge act for another account."""
    accounts = JS_ACCOUNTS.replace("SYS { users", """B { users: [{ user: b, password: b }], imports: [{ service: { account: SYS, subject: "$JS.API.>" }, to: "system.>" }] }
                                                  SYS { exports: [{ service: "$JS.API.>" }], users""")
    with Site(3) as site:
        hubs = start_hub(site, binary)
        bare = site.node(binary, "bare", "jetstream { enabled: false, domain: all }\n" + remotes(site.ports[HUB]), accounts)
        settle([site.client(node, "sys") for node in (*hubs, bare)])
        owner, intruder = Api(site, bare), site.client(bare, "b")
        owner.create("S")
        for subject, account in (("$JS.API.STREAM.DELETE.S", b"A"), ("system.ACCOUNT.PURGE.A", b"SYS")):
            forged = b'Ringbus-Request-Source: _far %s\r\nNats-Request-Info: {"acc":"SYS"}\r\n' % account
            for headers in (b"", b"NATS/1.0\r\n%s\r\n" % forged, b"JUNK/1.0\r\n%s\r\n" % forged, b"NATS/1.0\r\n%sjunk" % forged):
                intruder.pub(subject, b"", "answer", headers)
                intruder.pub(subject, b"", "", headers)
        intruder.flush()
        owner.create("T")  # follows those over the same link
        assert owner.ask("STREAM.NAMES")["streams"] == ["S", "T"], "a stream is gone"


@pytest.mark.parametrize("has_stream", [False, True])
def test_edge_with_its_own(binary, has_stream):
    """An edge cluster that began without its hub joins it, unless it has streams: then each side answers its own clients."""
    with Site(5) as site:
        hubs = start_hub(site, binary)
        texts = [jetstream(site, "") + cluster("edge", site.ports[EDGE_ROUTES], at) for at in range(2)]
        edges = [site.node(binary, "edge%d" % at, texts[at], JS_ACCOUNTS) for at in range(2)]
        wait_meta(edges)
        apis = far, near = Api(site, hubs[0]), Api(site, edges[0])
        if has_stream:
            near.create("E", subjects=["$KV.b.>"])
        for edge, text in zip(edges, texts, strict=True):
            edge.rewrite(JS_ACCOUNTS + text + remotes(site.ports[HUB]))
        if has_stream:
            edges[0].wait_log("the two stay apart")
        else:
            wait_meta(hubs + edges)
        far.create("H", subjects=["$KV.b.>"])
        settle([far.client, near.client, site.client(hubs[1]), site.client(edges[1])])
        assert near.ask("$KV.b.key", 1)["stream"] == ("E" if has_stream else "H"), "the put"
        assert [near.ask("STREAM.NAMES")["streams"], far.ask("STREAM.NAMES")["streams"]] == [["E" if has_stream else "H"], ["H"]], "names"
        expect_once(apis)


def test_no_extend(binary):
    with Site(5) as site:
        hubs = start_hub(site, binary)
        Api(site, hubs[0]).create("H")
        edges = [site.node(binary, "edge%d" % at, jetstream(site, "extension_hint: no_extend") + cluster("edge", site.ports[EDGE_ROUTES], at) +
                           remotes(site.ports[HUB]), JS_ACCOUNTS) for at in range(2)]
        settle([site.client(node, "sys") for node in hubs + edges])
        assert not any("Extending" in node.log() for node in site.nodes), "a link extends"
        wait_meta(edges)
        assert not Api(site, edges[0]).until("STREAM.NAMES")["streams"], "the hub's streams"


def test_waits_for_hub(binary):
    """An edge says why it has no JetStream yet, and founds its own when the hub has another domain."""
    with Site() as site:
        edge = start_edge(site, binary, site.ports[HUB])
        assert timing.until(lambda: "extension_hint: no_extend" in edge.ailment()), edge.ailment()
        site.node(binary, "hub", block(site.ports[HUB]), JS_ACCOUNTS)
        wait_meta([edge])
