"""What clients see right after the answer to a request that removes a consumer, a stream or a server, or that begins a restore."""

import tempfile

import pytest

from harness.configs import JS_ACCOUNTS
from harness.js_sites import Api, servers_of, wait_meta
from harness.leaves import cluster
from harness.server import Server
from harness.sites import Site
from harness.superclusters import request, settle


def jetstream(site: Site) -> str:
    return 'jetstream { store_dir: "%s", domain: all }\n' % site.enter_context(tempfile.TemporaryDirectory())


def start_cluster(site: Site, binary: str) -> list[Server]:
    nodes = [site.node(binary, "n%d" % at, jetstream(site) + cluster("C", site.ports, at), JS_ACCOUNTS) for at in range(len(site.ports))]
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
            assert [body[9:12] for _, _, body in served + refused] == ["404", "503"], "%r, then %r" % (served, refused)


@pytest.mark.fixed_leaders
@pytest.mark.timed
@pytest.mark.parametrize("leads", [False, True])
def test_removed_server_is_not_listed(binary: str, leads: bool) -> None:
    with Site(4) as site:
        nodes = start_cluster(site, binary)
        api = Api(site, nodes[0])
        group = api.create("S", num_replicas=3)["cluster"]
        name = group["leader"] if leads else group["replicas"][0]["name"]
        Api(site, nodes[0], user="sys").until("SERVER.REMOVE", {"peer": name})
        assert name not in servers_of(api.until("STREAM.INFO.S")), name + " is listed"


@pytest.mark.parametrize("replicas", [1, 2])
def test_restore_is_announced_first(binary: str, replicas: int) -> None:
    with Site(2) as site:
        api, other = (Api(site, node) for node in start_cluster(site, binary))
        api.client.sub("told", "$JS.EVENT.ADVISORY.STREAM.>")
        settle([api.client, other.client])
        api.until("STREAM.RESTORE.S", {"config": {"name": "S", "num_replicas": replicas}})
        assert api.client.wait(lambda _: len(api.client.got.get("told", ())) > replicas), "an advisory is missing"
        kinds = [subject.split(".")[4] for subject, _, _ in api.client.got["told"][:1 + replicas]]
        assert kinds == ["RESTORE_CREATE", "CREATED", "LEADER_ELECTED"][:1 + replicas]


@pytest.mark.dealt_out
def test_restore_beyond_limits(binary: str) -> None:
    """A single server refuses it before the upload, whichever shards have the other streams."""
    with Site() as site:
        api = Api(site, site.node(binary, "one", jetstream(site), JS_ACCOUNTS.replace("jetstream: enabled", "jetstream { max_streams: 2, max_file: 3000 }")))
        for name, max_bytes, code in (("A", 2500, 10047), ("B", 500, 10027)):
            api.create(name, max_bytes=1000)
            answer = api.ask("STREAM.RESTORE.S", {"config": {"name": "S", "max_bytes": max_bytes}})
            assert answer.get("error", {}).get("err_code") == code, repr(answer)
        api.until("STREAM.DELETE.B")
        api.until("STREAM.RESTORE.S", {"config": {"name": "S", "max_bytes": 2000}})
        assert api.ask("STREAM.NAMES")["streams"] == ["A"], "the check has made a stream"
