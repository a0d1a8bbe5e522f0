"""What clients see right after the answer to a request that removes a consumer, a stream or a server, or that begins a restore."""

import tempfile

import pytest

from harness.checks import expect
from harness.js_sites import ACCOUNTS, Api, servers_of, wait_meta
from harness.leaves import Node, Site, cluster
from harness.superclusters import request, settle


def jetstream(site: Site) -> str:
    return 'jetstream { store_dir: "%s", domain: all }\n' % site.enter_context(tempfile.TemporaryDirectory())


def start_cluster(site: Site, binary: str) -> list[Node]:
    nodes = [site.node(binary, "n%d" % at, jetstream(site) + cluster("C", site.ports, at), ACCOUNTS) for at in range(len(site.ports))]
    wait_meta(nodes)
    return nodes


@pytest.mark.parametrize("deletion", ["CONSUMER.DELETE.S.C", "STREAM.DELETE.S"])
def test_pull_after_deletion(binary: str, deletion: str) -> None:
    """A silent subscriber stands for a follower that lags. The next consumer of that name is served."""
    with Site(3) as site:
        apis = [Api(site, node, domain) for node, domain in zip(start_cluster(site, binary), ("", "all", ""), strict=True)]
        apis[0].client.sub("lags", "$JS.API.CONSUMER.MSG.NEXT.S.C")
        for api in apis:
            api.create("S", num_replicas=3, storage="memory")
            api.until("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
            settle([one.client for one in apis])
            pull = api.prefix + "CONSUMER.MSG.NEXT.S.C"
            served = request(api.client, pull, b'{"no_wait":true}')
            api.until(deletion)
            settle([one.client for one in apis])
            refused = request(api.client, pull)
            expect([body[9:12] for _, _, body in served + refused] == ["404", "503"], "%r, then %r" % (served, refused))


@pytest.mark.timed
@pytest.mark.parametrize("leads", [False, True])
def test_removed_server_is_not_listed(binary: str, leads: bool) -> None:
    with Site(4) as site:
        nodes = start_cluster(site, binary)
        api = Api(site, nodes[0])
        group = api.create("S", num_replicas=3)["cluster"]
        name = group["leader"] if leads else group["replicas"][0]["name"]
        Api(site, nodes[0], user="sys").until("SERVER.REMOVE", {"peer": name})
        expect(name not in servers_of(api.until("STREAM.INFO.S")), name + " is listed")
