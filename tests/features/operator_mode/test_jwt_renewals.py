"""Operator mode: what a newer JWT or a deletion has ended stays ended, also on servers that were away.

Mixtures with nats-server ("n") need $NATS_SERVER.
"""

import copy
import json
import os
import pathlib

import pytest

from harness import timing
from harness.leaves import block, cluster, remote, url, wait_leafs
from harness.marks import mixtures
from harness.operators import OperatorSite, comes_to_reach
from harness.relay import Relay
from harness.resolvers import EXPIRED, files, member, outcome, wait_files
from harness.tokens import JETSTREAM, Account, Key, now

pytestmark = pytest.mark.paired

REVOKED = ["-ERR 'User Authentication Revoked'"]
OFTEN = 'allow_delete: true, interval: "300ms"'


def earlier(account, seconds=100):
    return copy.copy(account.change(top={"iat": now() - seconds}))


def try_push(admin, account):
    return outcome(admin.ask("$SYS.REQ.ACCOUNT.%s.CLAIMS.UPDATE" % account.public, account.jwt))


def both_ways(site, *nodes):
    for pair in (nodes, nodes[::-1]):
        comes_to_reach(*map(site.admin, pair), "hello")


# Older JWTs

@pytest.mark.parametrize("kind", ["full", "cache", "MEMORY"])
def test_older(binary, kind):
    """`twin` has both JWTs from one second, and `idle` is not loaded when they come."""
    with OperatorSite() as site:
        account, twin, idle, second = site.account(), site.account(), site.account(), {"iat": now()}
        old = [earlier(account), copy.copy(twin.change(top=second)), earlier(idle)]
        users, resolver = [account.user(), twin.user()], {"kind": kind, "options": ""}
        node = site.serve(binary, *old, **resolver)
        admin = site.admin(node)
        for one, user in zip((account, twin), users):
            site.client(node, user)
            site.push(node, one.change(top=second, revocations={user.public: now()}))
        assert "is older" in try_push(admin, old[0]), "an older push is taken"
        node.rewrite(site.config("one", old, **resolver))
        for user in users:
            site.refuses(node, user, "authentication revoked")
        if kind != "MEMORY":
            site.push(node, idle.change())
            assert "is older" in try_push(admin, old[2]), "an older push replaces a file"
            node.stop()
            node.start()
            for user in users:
                site.refuses(node, user, "authentication revoked")
            pathlib.Path(site.directory("one"), account.public + ".jwt").write_text(old[0].jwt)
            node.rewrite(site.config("one", old, **resolver))
            site.refuses(node, users[0], "authentication revoked")
        site.push(node, old[1])
        site.client(node, users[1])


def test_older_after_the_end(binary):
    """The newer JWT has expired or was deleted, so its file is gone. The second server was away."""
    with OperatorSite(2) as site:
        expired, deleted = site.account(), site.account()
        old = [earlier(expired), earlier(deleted)]
        node = site.serve(binary, *old, name="n0", text=cluster("C", site.ports, 0), options=OFTEN)
        site.push(node, expired.change(top={"exp": now() - 1}))
        site.push(node, deleted.change())
        site.delete(node, deleted)
        node.rewrite(site.config("n0", old, options=OFTEN) + cluster("C", site.ports, 0))
        wait_files(site, 0)
        for account in old:
            assert "is older" in try_push(site.admin(node), account), "an older push is taken"
        away = site.serve(binary, old[0], name="n1", text=cluster("C", site.ports, 1), options=OFTEN)
        site.try_login(away, expired.user()).end()
        site.refuses(node, expired.user(), "Account JWT has expired")


def test_older_lookup(binary):
    """A cache has dropped the file of an account in use."""
    with OperatorSite() as site:
        account, other = site.account(), site.account()
        old, user = earlier(account), account.user()
        node = site.serve(binary, account.change(revocations={user.public: now()}), other, kind="cache", options='ttl: "100ms"')
        client, marker, admin = site.client(node, account), site.client(node, other), site.admin(node)
        node.rewrite(site.config("one", [], "cache", 'ttl: "100ms"'))
        assert timing.until(lambda: account.public not in files(site)), "the file outlives its ttl"
        assert "is older" in try_push(admin, old), "an older push is taken"
        for one in (old, other.change(revocations={"*": now()})):
            admin.sub(one.public, "$SYS.REQ.ACCOUNT.%s.CLAIMS.LOOKUP" % one.public)
            assert admin.wait(lambda _: admin.bodies(one.public)), "the cache does not ask again"
            admin.pub(admin.got[one.public][0][1], one.jwt.encode())
        assert marker.end() == REVOKED
        site.refuses(node, user, "authentication revoked")
        reply = admin.got[account.public][0][1]  # for a deleted account, nats-server's answer is empty
        assert timing.until(lambda: admin.pub(reply, b"") or not client.answers()), "the cache keeps an account that no server has"


# Servers that were away

def test_deletions(binary):
    with OperatorSite(2) as site:
        account = earlier(site.account())
        nodes = [member(site, binary, at, options=OFTEN) for at in range(2)]
        site.push(nodes[0], account)
        wait_files(site, 1, account)
        nodes[1].stop()
        request = site.operator.issue("generic", site.operator.public, {"accounts": [account.public]}, iat=now() - 50)
        assert outcome(site.admin(nodes[0]).ask("$SYS.REQ.CLAIMS.DELETE", request)) == "deleted 1 accounts"
        os.utime("%s/%s.jwt" % (site.directory("n1"), account.public))
        nodes[1].start()
        assert timing.until(lambda: files(site, "n0") == files(site, "n1")) and account.public not in files(site, "n0"), "the account is back"
        nodes[1].stop()  # now it misses the push that undoes the deletion
        site.push(nodes[0], account)
        client = site.client(nodes[0], account)
        nodes[1].start()
        wait_files(site, 1, account)
        assert client.answers(), "the deletion has come back"


def hub_link(site, port):
    path = pathlib.Path(site.folder, "system.creds")
    path.write_text(site.operator.system.user().creds())
    return block(remotes=[remote(url(port, ""), account=site.operator.system.public, more='credentials: "%s", ignore_discovered_servers: true' % path)])


@mixtures("rr nr")
def test_edge_cluster(binaries):
    with OperatorSite(3) as site, Relay(site.ports[2]) as line:
        account, link = earlier(site.account()), hub_link(site, line.port)
        hub = site.serve(binaries[0], account, name="hub", text=block(site.ports[2]))
        line.cut()
        edges = [site.serve(binaries[1], account, name="n%d" % at, text=cluster("E", site.ports[:2], at) + link, options=OFTEN) for at in range(2)]
        both_ways(site, *edges)
        clients = [site.client(edge, account) for edge in edges]
        site.push(hub, account.change(revocations={"*": now()}))
        line.mend()
        assert [client.end() for client in clients] == [REVOKED] * 2


def test_far_cluster(binary):
    """A server's PACK goes to its leaf node, and never through its gateway."""
    with OperatorSite(3) as site:
        account = earlier(site.account())
        remotes = ", ".join('{ name: g%d, url: "nats://127.0.0.1:%d" }' % item for item in enumerate(site.ports[:2]))
        gateways = ['gateway { name: g%d, listen: "127.0.0.1:%d", gateways: [%s] }\n' % (at, site.ports[at], remotes) for at in range(2)]
        hub = "system_account: %s\n" % site.operator.system.public + block(site.ports[2])
        near = site.serve(binary, account, name="near", text=gateways[0] + hub, options=OFTEN)
        edge = site.serve(binary, account, name="edge", text=hub_link(site, site.ports[2]), options=OFTEN)
        both_ways(site, near, edge)
        clients = [site.client(node, account) for node in (near, edge)]
        site.serve(binary, account.change(revocations={"*": now()}), name="far", text=gateways[1])
        assert [client.end() for client in clients] == [REVOKED] * 2


@mixtures("rr nr")
def test_cache(binaries):
    with OperatorSite(1) as site, Relay(site.ports[0]) as line:
        revoked, deleted, kept = accounts = [earlier(site.account()) for _ in range(3)]
        hub = site.serve(binaries[0], *accounts, name="hub", text=block(site.ports[0]))
        edge = site.serve(binaries[1], text=hub_link(site, line.port), kind="cache", options='ttl: "500ms"')
        for account in accounts:
            assert timing.until(lambda: site.try_login(edge, account.user()).admitted), "the cache does not get an account"
        clients = [site.client(edge, account) for account in accounts]
        line.cut()
        wait_leafs(hub, 0)
        site.push(hub, revoked.change(revocations={"*": now()}))
        site.delete(hub, deleted)
        assert timing.until(lambda: list(files(site)) in ([], [site.operator.system.public])), "files outlive their ttl"
        site.client(edge, kept)
        line.mend()
        assert clients[0].end() == REVOKED
        assert clients[1].end() == EXPIRED
        assert clients[2].answers(), "an unchanged account has ended"


# The operator's JWT

def health(node, query):
    status, text = node.fetch("/healthz" + query)
    return json.loads(text)["status"] if status == 200 else status


def test_operator_expires(binary):
    with OperatorSite() as site:
        account, idle = site.account(), site.account()
        node = site.serve(binary, account, idle, system=False)
        client = site.client(node, account)
        site.operator.change(top={"exp": now() + 2})
        node.rewrite(site.config("one", system=False))
        assert client.end() == EXPIRED
        for one in (account, idle, site.operator.system):
            site.refuses(node, one.user(), "Operator JWT has expired")
        assert [health(node, query) for query in ("", "?operators-valid", "?operators-valid=true&js-server-only=true", "?operators-valid=false")] == ["ok", 503, 503, "ok"]
        site.operator.change()
        node.rewrite(site.config("one"))
        site.client(node, account)
        assert health(node, "?operators-valid=true") == "ok"


@pytest.mark.parametrize("kind", ["full", "MEMORY"])
def test_operator_keys(binary, kind):
    old, new, signer = Key("O"), Key("O"), Key("A")
    with OperatorSite(signing_keys=[old.public]) as site:
        stays, ends, moves, comes = site.account(), Account(old), Account(old), Account(new, signing_keys=[signer.public])
        accounts = [stays, ends, moves.change(top={"iat": now() + 1000}), comes]
        node = site.serve(binary, *accounts, kind=kind)
        clients = [site.client(node, account) for account in accounts[:3]]
        assert not site.try_login(node, comes.user()).admitted, "an unknown key counts"
        if kind == "full":
            accounts.append(site.account())
            assert outcome(site.delete(node, accounts[-1], signer=old)) == "deleted 1 accounts"
        moves.issuer = new
        moves.change()
        site.operator.change(signing_keys=[new.public])
        node.rewrite(site.config("one", accounts, kind))
        assert clients[1].end() == EXPIRED
        site.refuses(node, ends.user(), "not signed by a trusted operator")
        assert clients[0].answers() and clients[2].answers() and "Reloaded: operator" in node.log(), "a trusted account has ended"
        for deleted in accounts[4:]:
            site.refuses(node, deleted.user(), "account jwt not found")
        closed, kept = [clients[0], site.client(node, comes), site.admin(node)], site.client(node, comes.user(signer))
        site.operator.change(strict_signing_key_usage=True)
        node.rewrite(site.config("one", accounts, kind))
        for client in closed:
            client.end()
        site.refuses(node, site.operator.system.user(), "operator requires issuer to be a signing key")
        assert kept.answers(), "the user of a signing key is closed"


def test_feature_flags(binary):
    """A reload changes them as well. An acknowledgement of the earlier form still counts."""
    with OperatorSite() as site:
        account = site.account(limits=JETSTREAM)
        node = site.serve(binary, account, text=site.jetstream("one"))
        client = site.client(node, account)
        client.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "storage": "memory"})
        client.ask("$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": {"durable_name": "c", "ack_policy": "explicit", "ack_wait": 10**12}})
        client.sub("pulled", "pulled")
        for count, flag in enumerate((False, True, False), 1):
            node.rewrite(site.config("one") + site.jetstream("one") + "feature_flags { js_ack_fc_v2: %s }\n" % flag)
            assert site.admin(node).ask("$SYS.REQ.CLAIMS.LIST")["server"]["feature_flags"]["js_ack_fc_v2"] == flag
            client.ask("S")
            client.pub("$JS.API.CONSUMER.MSG.NEXT.S.c", reply="pulled")
            client.wait(lambda _: len(client.bodies("pulled")) == count)
        replies = [reply for _, reply, _ in client.got["pulled"]]
        assert [reply.split(".")[2] for reply in replies] == ["S", "_", "S"]
        for reply in replies:
            client.request(reply, "+ACK")
        assert client.ask("$JS.API.CONSUMER.INFO.S.c")["num_ack_pending"] == 0
