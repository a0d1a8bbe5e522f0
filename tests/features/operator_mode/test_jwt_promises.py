"""What an account gets in operator mode without asking, and what it does not get although its JWT promises it."""

import pytest

from harness import leaves, timing
from harness.js_sites import wait_meta
from harness.operators import OperatorSite

MIB = 1 << 20


def error_of(answer):
    return answer.get("error", {}).get("err_code", 0)


def test_own_connections(binary):
    """The system account exports them to each account, and to that one only."""
    with OperatorSite() as site:
        own, other = site.account(), site.account()
        own.change(imports=[{"type": "service", "account": site.operator.system.public, "subject": "$SYS.REQ.ACCOUNT.%s.CONNZ" % account.public,
                             "local_subject": name} for name, account in (("own", own), ("other", other))])
        client = site.client(site.serve(binary, own, other), own)
        assert client.ask("own")["data"]["num_connections"] == 1
        assert error_of(client.ask("other")) == 503


def test_lookup_service(binary):
    """The server's own empty answer comes first, and does not end the login."""
    with OperatorSite() as site:
        account, node = site.account(), site.serve(binary)
        service = site.admin(node)
        service.sub("lookups", "$SYS.REQ.ACCOUNT.%s.CLAIMS.LOOKUP" % account.public)
        service.flush()
        client = site.try_login(node, account.user(), waits=False)
        assert service.wait(lambda _: service.got.get("lookups")), "no lookup"
        service.ask("$SYS.REQ.CLAIMS.LIST")  # the resolver has answered by then
        service.pub(service.got["lookups"][0][1], account.jwt.encode())
        assert client.answers(), "the login is refused: %s" % client.got


def test_pinned_accounts_count(binary):
    with OperatorSite() as site:
        pinned, other = site.account(), site.account()
        node = site.serve(binary, pinned, other, text="resolver_pinned_accounts: [%s]\n" % pinned.public)
        site.refuses(node, other.user(), "not listed as operator pinned account")
        assert node.page("/varz")["pinned_account_fails"] == 1


def test_limits_above_the_server(binary):
    with OperatorSite() as site:
        account = site.account(limits={"disk_storage": 2 * MIB, "disk_max_stream_bytes": MIB, "streams": -1, "consumer": -1})
        node = site.serve(binary, account, text=site.jetstream("one"))
        client = site.client(node, account)
        assert [error_of(client.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "max_bytes": size * MIB})) for size in (3, 2, 1)] == [10047, 10122, 0]
        site.push(node, account.change(limits={"disk_storage": 2048 * MIB}))
        assert client.ask("$JS.API.INFO")["limits"]["max_storage"] == 2 * MIB
        site.push(node, account.change(limits={"disk_storage": 3 * MIB}))
        assert timing.until(lambda: client.ask("$JS.API.INFO")["limits"]["max_storage"] == 3 * MIB), "the next JWT does not count"


@pytest.mark.paired
def test_tier_of_a_consumer(binary):
    def create(name, replicas):
        return error_of(client.ask("$JS.API.CONSUMER.CREATE.S." + name, {"stream_name": "S", "config": {"durable_name": name, "num_replicas": replicas}}))

    def counts():
        return {name: tier["consumers"] for name, tier in client.ask("$JS.API.INFO").get("tiers", {}).items()}

    with OperatorSite(2) as site:
        tiers = {name: {"disk_storage": MIB, "streams": 1, "consumer": most} for name, most in (("R1", 2), ("R2", 1))}
        account = site.account(limits={"tiered_limits": tiers})
        nodes = [site.serve(binary, account, name=name, text=site.jetstream(name) + leaves.cluster("C", site.ports, at)) for at, name in enumerate("ab")]
        wait_meta(nodes)
        client = site.client(nodes[0], account)
        assert timing.until(lambda: "config" in client.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 2})), "no stream"
        assert [create(*one) for one in (("a", 1), ("b", 0), ("c", 2), ("d", 1), ("e", 1))] == [0, 0, 10026, 0, 10026]
        assert timing.until(lambda: counts() == {"R1": 2, "R2": 1}), "%r" % counts()
        client.ask("$JS.API.CONSUMER.DELETE.S.b")
        assert create("a", 2) == 0
        assert timing.until(lambda: counts() == {"R1": 1, "R2": 1}), "%r" % counts()
        site.push(nodes[0], account.change(limits={"tiered_limits": {"R1": tiers["R1"]}}), 2)
        assert timing.until(lambda: error_of(client.ask("s", "x")) == 10120), "a stream without its tier takes messages"
