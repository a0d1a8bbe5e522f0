"""MQTT at edges that use their hub's JetStream."""

import pytest

from harness import leaves, timing
from harness.configs import JS_ACCOUNTS
from harness.js_sites import Api, expect_once, wait_meta
from harness.leaves import wait_leafs
from harness.mqtt_cluster import TIMEOUT, expect_messages, wait_ready
from harness.ports import free_ports
from harness.relay import Relay
from harness.sites import Site
from harness.superclusters import settle

pytestmark = pytest.mark.stage(4)
WITH = JS_ACCOUNTS + "no_auth_user: a\n"
OPEN = 'default_js_domain { A: "" }\n'
WITHOUT = WITH.replace("jetstream: enabled,", "")


@pytest.mark.parametrize("size", [1, 2])
def test_streams_at_the_edge(stage, size: int) -> None:
    """The hub's devices use them over the link, and the edge's connect and publish without it."""
    leaf_ports, hub_ports, edge_ports = free_ports(2), free_ports(2), free_ports(2)
    hubs = [stage.serve(WITH + leaves.cluster("hub", hub_ports, at) + leaves.block(leaf_ports[at], more="no_advertise: true"),
                        mqtt=TIMEOUT, name="hub%d" % at, shards=2) for at in range(2)]
    lines = [stage.enter_context(Relay(port)) for port in leaf_ports]
    remotes = leaves.block(remotes=[leaves.remote(lines[0].port), leaves.remote(leaves.url(lines[1].port, "sys:sys"), account="SYS")])
    edges = [stage.serve(WITH + remotes + leaves.cluster("edge0", edge_ports, at) * (size > 1), js="extension_hint: will_extend",
                         mqtt=TIMEOUT, name="edge%d" % at, shards=2) for at in range(size)]
    wait_meta(hubs + edges)
    api = Api(stage.enter_context(Site()), edges[0])
    api.create("first", placement={"cluster": "edge0"}, num_replicas=size)  # the hub has heard of the account's links
    wait_ready(stage, edges[:1])
    assert [api.until("STREAM.INFO.$MQTT_" + name)["cluster"]["name"] for name in ("sess", "msgs", "qos2in", "rmsgs")] == ["edge0"] * 4
    wait_ready(stage, hubs)
    for line in lines:
        line.cut()
    for edge in edges:
        wait_leafs(edge, 0)
    wait_ready(stage, edges)


@pytest.mark.parametrize("size", [1, 2])
def test_account_of_the_hub(stage, size: int) -> None:
    """With default_js_domain "", an edge with JetStream leaves an account to its hub, also one that a reload has taken it from."""
    port, *routes = free_ports(3)
    hub = stage.serve(WITH + OPEN + leaves.block(port), name="hub", shards=2)
    texts = [OPEN + leaves.block(remotes=[leaves.remote(port)]) + leaves.cluster("edge", routes, at) * (size > 1)
             for at in range(size)]
    edges = [stage.serve((WITHOUT if at else WITH) + texts[at], js="domain: edge", mqtt=TIMEOUT, name="edge%d" % at, shards=2) for at in range(size)]
    assert timing.until(lambda: not any(edge.ailment() for edge in edges)), "the edge has no JetStream"
    edges[0].rewrite(edges[0].text(WITHOUT + texts[0], TIMEOUT))
    wait_leafs(hub, size)
    site = stage.enter_context(Site())
    apis = [Api(site, node) for node in (hub, *edges)]
    apis[0].create("KV_b", subjects=["$KV.b.>"], allow_direct=True)
    settle([api.client for api in apis])
    for number, api in enumerate(apis, 1):
        assert api.ask("$KV.b.key", number)["seq"] == number
        assert api.ask("DIRECT.GET.KV_b.$KV.b.key") == number
        assert api.ask("STREAM.NAMES").get("streams") == ["KV_b"]
    expect_once(apis)
    wait_ready(stage, edges)
    expect_messages(stage, edges[0], edges[-1], "across")
