"""A member of a queue group that may not see a message leaves it to a member on another server, whichever shard has the publisher."""

import pytest

from harness.configs import cluster_block
from harness.leaves import block, remote
from harness.marks import each, on_both
from harness.sites import Site
from harness.superclusters import settle, start_gateway

pytestmark = [pytest.mark.paired, pytest.mark.dealt_out]

SHARDS = 4
ACCOUNTS = """
accounts { A { users: [{ user: a, password: a }, { user: shy, password: shy, permissions: { subscribe: { deny: "work.secret" } } }] } }
"""


def payloads(client, sid):
    """Sorted, and without headers."""
    return sorted(body.rpartition("\r\n")[2] for body in client.bodies(sid))


def routed(site, binary):
    return [site.node(binary, "n%d" % at, cluster_block(site.ports[at], site.ports[:2]), ACCOUNTS) for at in (0, 1)]


def hub_and_leaf(site, binary):
    return [site.node(binary, "hub", block(site.ports[0]), ACCOUNTS), site.node(binary, "leaf", block(remotes=[remote(site.ports[0])]), ACCOUNTS)]


def leaf_and_hub(site, binary):
    return hub_and_leaf(site, binary)[::-1]


def leaf_of_a_peer(site, binary):
    hubs = [site.node(binary, "hub%d" % at, cluster_block(site.ports[at], site.ports[:2]) + block(site.ports[2 + at]), ACCOUNTS) for at in (0, 1)]
    return [hubs[0], site.node(binary, "leaf", block(remotes=[remote(site.ports[3], more="ignore_discovered_servers: true")]), ACCOUNTS)]


def gateways(site, binary):
    return [start_gateway(site, binary, name, text=ACCOUNTS, shards=SHARDS) for name in ("east", "west")]


@on_both
@each("start", {start.__name__: start for start in (routed, hub_and_leaf, leaf_and_hub, leaf_of_a_peer, gateways)})
@pytest.mark.parametrize("shy_count", [1, SHARDS])
def test_member_on_another_server(binary, start, shy_count):
    with Site(4, shards=SHARDS, east=1, west=1) as site:
        near, far = start(site, binary)
        publishers = [site.client(near) for _ in range(SHARDS)]
        shy = [site.client(near, "shy") for _ in range(shy_count)]
        worker = site.client(far)
        for member in [*shy, worker]:
            member.sub("w", "work.*", "team")
        publishers[0].sub("plain", "work.*")
        settle([*publishers, *shy, worker])
        sent = sorted("%d.%d" % (at, number) + "x" * 20000 * (number % 10 == 0) for at in range(SHARDS) for number in range(50))
        for body in sent:
            publishers[int(body[0])].pub("work.secret", body, headers={"Nats-Trace-Dest": "trace"} if body.endswith("1") else None)
        worker.wait(lambda _: len(worker.bodies("w")) >= len(sent))
        settle([*publishers, *shy, worker])
        assert payloads(worker, "w") == sent, "the worker got %d of %d" % (len(worker.bodies("w")), len(sent))
        assert payloads(publishers[0], "plain") == sent
        assert not any(member.bodies("w") for member in shy)


@on_both
@each("start", {start.__name__: start for start in (routed, hub_and_leaf, leaf_of_a_peer, gateways)})
def test_plain_subscriber_gets_no_repeat(binary, start):
    with Site(4, shards=SHARDS, east=1, west=1) as site:
        near, far = start(site, binary)
        publishers = [site.client(near) for _ in range(SHARDS)]
        shy, worker = site.client(near, "shy"), site.client(far)
        for member in (shy, worker):
            member.sub("w", "work.*", "team")
        worker.sub("plain", "work.*")
        settle([*publishers, shy, worker])
        for at, publisher in enumerate(publishers):
            publisher.pub("work.secret", b"%d" % at)
        for _ in range(2):  # a message that is passed on takes a longer way than the first round
            settle([*publishers, shy, worker])
        assert payloads(worker, "plain") == [str(at) for at in range(SHARDS)]


@on_both
@pytest.mark.parametrize("headers", [None, {"Nats-Trace-Dest": "trace"}], ids=["plain", "traced"])
def test_member_beside_a_plain_subscriber_of_a_peer(binary, headers):
    with Site(4, shards=SHARDS) as site:
        near, far = routed(site, binary)
        publishers = [site.client(near) for _ in range(SHARDS)]
        shy, worker = site.client(near, "shy"), site.client(far)
        watchers = [site.client(far) for _ in range(SHARDS)]
        for member in (shy, worker):
            member.sub("w", "work.*", "team")
        for watcher in watchers:
            watcher.sub("plain", "work.*")
        everybody = [*publishers, shy, worker, *watchers]
        settle(everybody)
        sent = sorted("%d.%d" % (at, number) for at in range(SHARDS) for number in range(50))
        for body in sent:
            publishers[int(body[0])].pub("work.secret", body, headers=headers)
        worker.wait(lambda _: len(worker.bodies("w")) >= len(sent))
        settle(everybody)
        assert payloads(worker, "w") == sent, "the worker got %d of %d" % (len(worker.bodies("w")), len(sent))
        assert all(payloads(watcher, "plain") == sent for watcher in watchers)
