"""A server is chosen for a queue group whose members there are denied the message. Another member gets it, and no plain subscriber twice."""

import pytest

from harness import timing
from harness.leaves import block, cluster, remote
from harness.sites import Site
from harness.superclusters import settle, start_gateway

ACCOUNTS = """
system_account: SYS
accounts { SYS {}, A { users: [{ user: a, password: a }, { user: d, password: d, permissions: { subscribe: { deny: "jobs.secret" } } }] } }
"""
COUNT = 40


def start(site, binary, kind):
    """The publisher's server comes first."""
    if kind == "gateways":
        return [start_gateway(site, binary, name, text=ACCOUNTS) for name in "XYZ"]
    if kind == "routes":
        return [site.node(binary, name, cluster("C", site.ports, at), ACCOUNTS) for at, name in enumerate("bdace")]
    if kind == "leaf nodes":
        return [site.node(binary, name, block(site.ports[0]) if name == "hub" else block(remotes=[remote(site.ports[0])]), ACCOUNTS)
                for name in ("hub", "one", "two")]
    hubs = [site.node(binary, "hub%d" % at, cluster("H", site.ports[:2], at) + block(site.ports[2 + at]), ACCOUNTS) for at in range(2)]
    return [hubs[0], *(site.node(binary, "edge%d" % at, block(remotes=[remote(site.ports[2 + at])]), ACCOUNTS) for at in range(2))]


@pytest.mark.parametrize("allowed_at", [1, 2])
@pytest.mark.parametrize("kind", ["routes", "leaf nodes", "leaf nodes of a cluster", "gateways"])
def test_another_member_gets_it(binary, kind, allowed_at):
    with Site(5, X=1, Y=1, Z=1) as site:
        nodes = start(site, binary, kind)
        listeners = [site.client(node) for node in nodes]
        workers = [site.client(node, "a" if at == allowed_at else "d") for at, node in enumerate(nodes) if at > 0]
        for client in listeners:
            client.sub("all", "jobs.>")
        for client in workers:
            client.sub("work", "jobs.>", "workers")
        settle(listeners + workers)
        for number in range(COUNT):
            listeners[0].pub("jobs.secret", str(number))
        worker = workers[allowed_at - 1]
        assert worker.wait(lambda _: len(worker.bodies("work")) >= COUNT), "it has %d" % len(worker.bodies("work"))
        settle(listeners + workers)
        assert sorted(map(int, worker.bodies("work"))) == list(range(COUNT))
        assert [len(client.bodies("all")) for client in listeners] == [COUNT] * len(nodes)


@pytest.mark.parametrize("kind", ["routes", "leaf nodes", "leaf nodes of a cluster", "gateways"])
def test_message_ends_when_all_are_denied(binary, kind):
    with Site(5, X=1, Y=1, Z=1) as site:
        nodes = start(site, binary, kind)
        workers = [site.client(node, "d") for node in nodes]
        for client in workers:
            client.sub("work", "jobs.>", "workers")
        settle(workers)
        workers[0].pub("jobs.secret")

        def dropped():
            return sum(float(line.split()[-1]) for node in nodes for line in node.page_text("/metrics").splitlines()
                       if line.startswith("ringbus_queue_dropped_messages"))
        assert timing.until(dropped) == 1
