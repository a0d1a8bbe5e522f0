"""JetStream across gateways: one meta group for clusters with equal domains, and requests that stay apart otherwise.

Mixed super-clusters need $NATS_SERVER.
"""

import contextlib
import json
import signal
import tempfile
import threading

import pytest

from harness import leaves, timing
from harness.configs import JS_ACCOUNTS, tls_block
from harness.js_sites import Api, expect_once, servers_of, wait_meta
from harness.marks import mixtures
from harness.relay import Relay
from harness.sites import Site
from harness.superclusters import cluster_of, gateway_urls, request, settle, start_gateway

pytestmark = pytest.mark.paired


def start(site, binary, cluster, domain="", **options):
    """All servers of a cluster. `domain` None: without JetStream."""
    def text():
        return JS_ACCOUNTS.replace("jetstream: enabled, ", "") if domain is None else 'server_tags: [%s]\njetstream { store_dir: "%s", %s }%s' % (
            cluster, tempfile.mkdtemp(dir=site.folder), domain and "domain: " + domain, JS_ACCOUNTS)
    return [start_gateway(site, binary, cluster, at, text=text(), **options) for at in range(len(site.route_ports[cluster]))]


@pytest.mark.fixed_leaders
def test_shared(binary, certs):
    """Streams are placed by cluster, and are used, mirrored and moved from the other one."""
    block = 'authorization { user: gate, password: secret }\n' + tls_block(certs, "peer-name")
    with Site(east=3, west=3, edge=1) as site:
        options = {"remotes": gateway_urls(site, ["east", "west"], host="localhost"), "block": block}
        nodes = start(site, binary, "east", **options)
        assert timing.until(lambda: "gateway west: no connection" in nodes[0].ailment()), nodes[0].ailment()
        nodes += start(site, binary, "west", **options)
        wait_meta(nodes)
        assert "".join(node.log() for node in nodes).count("founded by 6 servers") == 1, "not founded once"
        options["block"] += "\nadvertise: localhost"  # no other cluster knows the name in its certificate
        east, west, edge = apis = [Api(site, node) for node in (nodes[1], nodes[5], *start(site, binary, "edge", None, **options))]
        settle([api.client for api in apis])
        for api, name, config, cluster in ((east, "E", {}, "east"), (west, "W", {}, "west"), (east, "P", {"placement": {"cluster": "west"}}, "west"),
                                           (west, "T", {"placement": {"tags": ["east"]}}, "east"), (edge, "G", {"placement": {"cluster": "east"}}, "east")):
            api.create(name, subjects=[name.lower()], num_replicas=3, **config)
            info = west.holds(name, 0)
            assert info["cluster"]["name"] == cluster and servers_of(info) == [cluster + digit for digit in "012"], "%r" % info
        for config in ({"num_replicas": 5}, {"placement": {"cluster": "edge"}}):
            assert east.ask("STREAM.CREATE.X", {"name": "X", **config})["error"]["err_code"] == 10005, "placed: %r" % config
        west.create("M", mirror={"name": "E"})
        east.create("S", sources=[{"name": "E"}, {"name": "W"}])
        for number, api in enumerate(apis):
            assert [api.until(subject, number)["seq"] for subject in "ew"] == [number + 1] * 2, "publish from " + api.client.node.name
        assert east.holds("M", 3)["cluster"]["name"] == "west" and west.holds("S", 6)["cluster"]["name"] == "east", "mirror and source"
        assert [other["cluster"] for other in edge.holds("E", 3)["alternates"]] == ["east", "west"], "alternates"
        west.until("CONSUMER.CREATE.E.C", {"stream_name": "E", "config": {"durable_name": "C", "ack_policy": "explicit"}})
        settle([west.client, *map(site.client, nodes[:3])])
        for _, reply, _ in list(request(west.client, "$JS.API.CONSUMER.MSG.NEXT.E.C", b"3", 3)):
            request(west.client, reply)
        edge.until("CONSUMER.INFO.E.C", good=lambda info: info["ack_floor"]["stream_seq"] == 3)
        east.until("STREAM.UPDATE.M", {"name": "M", "mirror": {"name": "E"}, "num_replicas": 3})
        east.until("STREAM.INFO.M", good=lambda info: servers_of(info) == ["west0", "west1", "west2"])
        assert len(edge.ask("STREAM.LIST")["streams"]) == 7, "list"
        expect_once(apis)
        Api(site, nodes[0], user="sys").until("META.LEADER.STEPDOWN", {"placement": {"cluster": "west"}})
        assert timing.until(lambda: nodes[0].page("/jsz")["meta_cluster"].get("leader", "").startswith("west")), "meta leader"


@contextlib.contextmanager
def publishing(clients, pause=0.005):
    """Each client publishes to "s" meanwhile. Gives the list of all bodies; the answer to one goes to "acks.<body>"."""
    ends, sent = threading.Event(), []

    def publish(client):
        client.sub("acks", "acks.%s.*" % client.node.name)
        while not ends.wait(pause):
            body = "%s.%d" % (client.node.name, len(sent))
            sent.append(body)
            client.pub("s", body.encode(), "acks." + body)
            client.flush()
    threads = [threading.Thread(target=publish, args=(client,)) for client in clients]
    try:
        for thread in threads:
            thread.start()
        yield sent
    finally:
        ends.set()
        for thread in threads:
            thread.join()


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_step_down(binary):
    """Each publish from another cluster is answered while the lead moves."""
    with Site(east=1, west=3) as site:
        nodes = start(site, binary, "west") + start(site, binary, "east", None)
        wait_meta(nodes[:3])
        api, client = Api(site, nodes[0]), site.client(nodes[3])
        api.create("S", subjects=["s"], num_replicas=3)
        settle([client, *map(site.client, nodes[:3])])
        with publishing([client], 0) as sent:
            for _ in range(20):
                before = api.until("STREAM.INFO.S", good=lambda info: info["cluster"].get("leader"))
                api.until("STREAM.LEADER.STEPDOWN.S")
                api.until("STREAM.INFO.S", good=lambda info, before=before: info["state"]["messages"] > before["state"]["messages"] + 50)
        assert client.wait(lambda _: len(client.got["acks"]) >= len(sent)), "%d of %d are answered" % (len(client.got["acks"]), len(sent))


def test_move(binary):
    """A stream moves to another cluster while it gets messages: each acknowledged one is there, and none that was refused."""
    with Site(east=3, west=3) as site:
        nodes = start(site, binary, "east") + start(site, binary, "west")
        wait_meta(nodes)
        api, config = Api(site, nodes[0]), {"name": "S", "subjects": ["s"], "num_replicas": 3}
        api.create(**config)
        api.until("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit", "max_ack_pending": -1}})
        publishers = [site.client(nodes[at]) for at in (1, 4)]
        for client in publishers:
            client.sub("watch", "s")
        with publishing(publishers):
            api.until("STREAM.INFO.S", good=lambda info: info["state"]["messages"] > 20)
            api.until("STREAM.UPDATE.S", {**config, "placement": {"cluster": "west"}})
            info = api.until("STREAM.INFO.S", good=lambda info: servers_of(info) == ["west0", "west1", "west2"] and "desired" not in info["cluster"])
        assert info["cluster"]["name"] == "west", "%r" % info
        settle([api.client, *publishers, *map(site.client, nodes[3:])])
        count = api.until("s", 0)["seq"]
        stored = [body for _, _, body in request(api.client, "$JS.API.CONSUMER.MSG.NEXT.S.C", b"%d" % count, count)]
        answers = [(subject.removeprefix("acks."), body) for client in publishers for subject, _, body in client.got["acks"]]
        wrong = [answer for answer in answers if (stored[json.loads(answer[1])["seq"] - 1] != answer[0] if answer[1].startswith('{"stream"')
                                                  else answer[1].startswith("NATS/1.0 503") and answer[0] in stored)]
        assert not wrong and len(set(stored)) == count, "%r" % wrong


def test_loss(binary):
    """Two clusters go on without the third, which has its streams when it is back."""
    with Site(east=2, west=2, north=2) as site:
        nodes = [node for name in site.route_ports for node in start(site, binary, name, shards=1)]
        wait_meta(nodes)
        Api(site, nodes[4]).create("N", subjects=["n"], num_replicas=2)
        api = Api(site, nodes[0])
        settle([api.client, *(site.client(node) for node in nodes[4:])])
        api.until("n", 1)
        for node in nodes[4:]:
            node.stop(signal.SIGKILL)
        wait_meta(nodes[:4], 6)
        api.create("W", placement={"cluster": "west"})
        for node in nodes[4:]:
            node.start()
        wait_meta(nodes)
        api = Api(site, nodes[5])
        settle([api.client, *(site.client(node) for node in nodes[:5])])
        assert [api.holds(name, count)["cluster"]["name"] for name, count in (("N", 1), ("W", 0))] == ["north", "west"], "streams"


@pytest.mark.timed
def test_voters(binary):
    """Most servers are in one cluster, but not most voters."""
    with Site(east=6, west=2, north=2) as site:
        nodes = [node for name in site.route_ports for node in start(site, binary, name, shards=1)]
        wait_meta(nodes)
        assert timing.until(lambda: [sum(not node.page("/raftz")["SYS"]["_meta_"].get("observer") for node in part)
                                     for part in (nodes[:6], nodes[6:])] == [3, 4]), "voters are not spread"
        for node in nodes[:6]:
            node.stop(signal.SIGKILL)
        wait_meta(nodes[6:], 10)


def check_domains(binary, third):
    """Each domain has its own streams and buckets of the same names. A cluster without JetStream must name one."""
    with Site(east=2, west=1, edge=1) as site:
        nodes = start(site, binary, "east", "e") + start(site, binary, "west", "w") + start(site, third, "edge", None)
        wait_meta(nodes[:2])
        east, west = Api(site, nodes[1]), Api(site, nodes[2])
        far = [Api(site, nodes[2], "e"), Api(site, nodes[3], "e"), Api(site, nodes[3], "w"), Api(site, nodes[0], "w")]
        apis = [east, west, *far]
        settle([api.client for api in apis])
        for api in (east, west):
            api.create("KV_b", subjects=["$KV.b.>"], allow_direct=True)
        far[0].create("E", subjects=["e"])
        west.create("M", mirror={"name": "E", "external": {"api": "$JS.e.API"}})
        east.create("S", sources=[{"name": "M", "external": {"api": "$JS.w.API"}}])
        assert [api.until("e", 1)["seq"] for api in apis] == [1, 2, 3, 4, 5, 6], "publishes"
        east.holds("S", 6)
        assert [api.until("$KV.b.key", cluster_of(api.client.node))["domain"] for api in (east, west)] == ["e", "w"], "a put left its domain"
        assert [api.until("DIRECT.GET.KV_b.$KV.b.key") for api in apis] == ["east", "west", "east", "east", "west", "west"], "gets"
        far[1].until("CONSUMER.CREATE.E.C", {"stream_name": "E", "config": {"durable_name": "C", "ack_policy": "explicit"}})
        settle([far[1].client, *map(site.client, nodes[:2])])
        request(far[1].client, request(far[1].client, "$JS.e.API.CONSUMER.MSG.NEXT.E.C", b"1")[0][1])
        east.until("CONSUMER.INFO.E.C", good=lambda info: info["ack_floor"]["stream_seq"] == 1)
        expect_once(apis)
        edge = far[1].client
        edge.sub("nameless", "nameless")
        assert timing.until(lambda: edge.pub("$JS.API.INFO", b"", "nameless") or any("several would answer" in node.log() for node in nodes)), "not logged"
        settle([api.client for api in apis])
        assert all(body.startswith("NATS/1.0 503") for body in edge.bodies("nameless")), "%r" % edge.got.get("nameless")


def expect_apart(site, nodes):
    apis = [Api(site, node) for node in nodes]
    settle([api.client for api in apis])
    for api in apis:
        api.create(cluster_of(api.client.node))
    settle([api.client for api in apis])
    assert [api.ask("STREAM.NAMES")["streams"] for api in apis] == [[cluster_of(node)] for node in nodes], "streams of the other side"
    expect_once(apis)


def test_single_servers(binary):
    """Without a cluster block there is no meta group."""
    with Site(east=1, west=1) as site:
        nodes = start(site, binary, "east") + start(site, binary, "west")
        nodes[0].wait_log('JetStream is not shared with cluster "west"')
        expect_apart(site, nodes)


def test_founded_apart(binary):
    """Clusters that had JetStream before they had gateways keep their streams."""
    with Site(east=2, west=2) as site:
        nodes = start(site, binary, "east", remotes={}) + start(site, binary, "west", remotes={})
        for cluster in (nodes[:2], nodes[2:]):
            wait_meta(cluster)
            Api(site, cluster[0]).create(cluster_of(cluster[0]))
        nodes[0].change(remotes=gateway_urls(site, ["west"]))
        nodes[0].wait_log("the two stay apart")
        expect_apart(site, nodes[1:3])


@pytest.mark.parametrize("holder", [0, None])
def test_empty_gives_way(binary, holder):
    """A cluster without streams joins the other one."""
    with Site(east=2, west=2) as site:
        nodes = start(site, binary, "east", remotes={}) + start(site, binary, "west", remotes={})
        for cluster in (nodes[:2], nodes[2:]):
            wait_meta(cluster)
        if holder is not None:
            Api(site, nodes[holder]).create("S")
        nodes[0].change(remotes=gateway_urls(site, ["west"]))
        wait_meta(nodes)
        api = Api(site, nodes[3])
        settle([api.client, *map(site.client, nodes[:3])])
        assert api.create("T", placement={"cluster": "east"})["cluster"]["name"] == "east", "placement"
        assert api.ask("STREAM.NAMES")["streams"] == (["T"] if holder is None else ["S", "T"]), "streams"


def test_behind_balancers(binary):
    """No server reaches one of the other cluster at its own address; a stream of 3 MB moves there all the same."""
    with Site(east=2, west=2) as site:
        doors = {name: ["nats://127.0.0.1:%d" % site.enter_context(Relay(ports[0])).port] for name, ports in site.gateway_ports.items()}
        nowhere = site.enter_context(Relay(0))
        nowhere.cut()
        nodes = [node for name in doors for node in start(site, binary, name, remotes=doors, block='advertise: "127.0.0.1:%d"' % nowhere.port)]
        wait_meta(nodes)
        api = Api(site, nodes[1])
        api.create("S", subjects=["s"], num_replicas=2)
        for _ in range(6):
            api.until("s", "x" * 500000)
        api.until("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 2, "placement": {"cluster": "west"}})
        api.until("STREAM.INFO.S", good=lambda info: servers_of(info) == ["west0", "west1"] and info["state"]["messages"] == 6)
        nodes[1].wait_log("through the system account")


@pytest.mark.parametrize("domain", ["", "e"])
@pytest.mark.live
def test_foreign(binary, nats, domain):
    """Beside a nats-server with JetStream, ringbus needs a domain."""
    with Site(east=2, west=3) as site:
        theirs = start(site, nats, "west", remotes={})
        wait_meta(theirs)
        nodes = start(site, binary, "east", domain)
        if domain:
            wait_meta(nodes)
            expect_apart(site, [nodes[0], theirs[0]])
            assert Api(site, theirs[1], domain).ask("STREAM.NAMES")["streams"] == ["east"], "by domain"
        else:
            nodes[0].wait_log("JetStream does not start")
            api = Api(site, theirs[0])
            settle([api.client, site.client(nodes[0])])
            api.create("S")
            expect_once([api, Api(site, nodes[0])])


@pytest.mark.fixed_leaders
def test_burst(binary):
    """Four times what may wait for a stream's disk comes over a gateway, which is slowed: each stream stores all of it."""
    count = 20000
    with Site(east=2, west=1) as site:
        def text(at):
            return 'shards: 1\nserver_tags: [n%d]\njetstream { store_dir: "%s", max_buffered_msgs: %d }%s' % (
                at, tempfile.mkdtemp(dir=site.folder), count // 4, JS_ACCOUNTS)
        nodes = [start_gateway(site, binary, "east", at, text=text(at)) for at in range(2)]
        near, far = Api(site, nodes[0]), Api(site, start(site, binary, "west", None)[0])
        wait_meta(nodes)
        for at in range(2):  # the gateway leads to one of the two
            subject = "in%d" % at
            near.create("S%d" % at, subjects=[subject], placement={"tags": ["n%d" % at]})
            far.until(subject)
            far.client.sock.settimeout(timing.LIMIT)  # of the send, which is slowed
            far.client.send(b"PUB %s 500\r\n%s\r\n" % (subject.encode(), bytes(500)) * count)
            last = far.ask(subject)
            assert last.get("seq") == count + 2, "the last publish gets %r" % last


@mixtures("rr rn")
def test_domains(binaries):
    check_domains(*binaries)


def test_regions(binary):
    """A client gets its region's copy first, and a stream in its region, also from behind a leaf node."""
    with Site(east=2, west=2) as site, Site(2) as edges:
        ports = dict(zip(("east", "west"), edges.ports, strict=True))
        nodes = [start_gateway(site, binary, name, at, text='server_tags: [%s]\njetstream { store_dir: "%s", domain: hub }\n%s%s' % (
            name, tempfile.mkdtemp(dir=site.folder), JS_ACCOUNTS, leaves.block(ports[name]) if at == 0 else "")) for name in ports for at in range(2)]
        wait_meta(nodes)
        east, west = Api(site, nodes[1]), Api(site, nodes[3])
        east.create("FAR", subjects=["key"], allow_direct=True, placement={"cluster": "east"})
        west.create("NEAR", mirror={"name": "FAR"}, mirror_direct=True, placement={"cluster": "west"})
        east.until("key", {})
        west.holds("NEAR", 1)
        for api, name, order in ((east, "FAR", ["east", "west"]), (west, "NEAR", ["west", "east"])):
            api.until("STREAM.INFO.FAR", good=lambda info, order=order: [one["cluster"] for one in info.get("alternates", ())] == order)
            assert timing.until(lambda api=api, name=name: all("Nats-Stream: " + name in request(api.client, "$JS.API.DIRECT.GET.FAR.key")[0][2]
                                                               for _ in range(10))), name + " does not answer in its region"
        refusal = east.ask("STREAM.CREATE.T", {"name": "T", "placement": {"tags": ["west", "east"]}})["error"]["description"]
        assert "tags not matched ['west', 'east']" in refusal
        for name, port in ports.items():
            shop = Api(edges, edges.node(binary, "shop-" + name, leaves.block(remotes=[leaves.remote(port)])), "hub")
            shop.until("INFO")
            assert shop.create(name)["cluster"]["name"] == name, "the stream of %s is elsewhere" % name
