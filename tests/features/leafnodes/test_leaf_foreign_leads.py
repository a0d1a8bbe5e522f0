"""A stream's new leader beside nats-servers: none learns of its queue group, so none of their mappings hides a message."""

import pytest

from harness.js_sites import Api, wait_meta
from harness.leaves import block, cluster, remote
from harness.marks import LIVE
from harness.sites import Site
from harness.superclusters import request, settle

ACCOUNTS = "system_account: SYS\naccounts {\n SYS {}\n A { users: [{ user: a, password: a }], %s }\n}\n"
GATEWAY = 'gateway { name: %s, listen: "127.0.0.1:%d", gateways: [{ name: E, url: "nats://127.0.0.1:%d" }] }\n'


@LIVE
@pytest.mark.parametrize("link", ["hub", "spoke", "route", "gateway"])
def test_change_of_leader_hides_nothing(binary, nats, link):
    with Site(10) as site:
        routes, gateways, (own_leafs, their_leafs) = site.ports[:4], site.ports[4:8], site.ports[8:]
        ours = {"hub": lambda at: block(remotes=[remote(their_leafs)]), "spoke": lambda at: block(own_leafs * (at == 0)),
                "route": lambda at: "", "gateway": lambda at: GATEWAY % ("E", gateways[at], gateways[0])}[link]
        theirs = {"route": cluster("E", routes, 3), "gateway": GATEWAY % ("F", gateways[3], gateways[0])}.get(link, "")
        theirs += block(their_leafs, [remote(own_leafs)] * (link == "spoke"))
        middle = site.node(nats, "middle", theirs, ACCOUNTS % 'mappings { "orders.*": "orders.$1.eu" }')
        shop = site.node(nats, "shop", block(remotes=[remote(their_leafs)]), ACCOUNTS % "")
        nodes = [site.node(binary, name, 'jetstream { store_dir: "%s" }\n' % site.store(name) + cluster("E", routes[:3], at) + ours(at),
                           ACCOUNTS % "jetstream: enabled") for at, name in enumerate("abc")]
        wait_meta(nodes)
        api, till, worker = Api(site, nodes[0]), site.client(shop), site.client(middle)
        first = api.create("ORDERS", subjects=["orders.>"], num_replicas=3)["cluster"]["leader"]
        worker.sub("w", "orders.*.*", "workers")
        api.until("STREAM.LEADER.STEPDOWN.ORDERS")
        api.until("STREAM.INFO.ORDERS", good=lambda info: info["cluster"].get("leader") not in (None, first))
        for _ in range(2):  # the second round follows the PONG
            settle([api.client, till, worker])
        for number in range(10):
            assert '"seq":%d' % (number + 1) in request(till, "orders.%d" % number)[0][2]
        assert worker.wait(lambda _: len(worker.bodies("w")) == 10)
        assert "_rb_lead_" not in str([middle.page(page + "subs=detail") for page in ("/routez?", "/gatewayz?accs=1&")])
