"""A password changes in three reloads: add the new one, put it first, drop the old one. No link or client with a listed password closes."""

import json
import re

import pytest

from features.auth.test_rotation import HOST, Pair
from harness import js_servers
from harness.checks import until
from harness.configs import ACCOUNTS, HASH
from harness.server import Server, try_config
from harness.sites import Site

STEPS = [["old", "new"], ["new", "old"], "new"]
USERS = {"user": "authorization { user: u, password: %s }", "users": "authorization { users: [{ user: u, password: %s }] }",
         "account": "accounts { A { users: [{ user: u, pass: %s }] } }"}


@pytest.mark.parametrize("form", USERS)
@pytest.mark.parametrize("listed, given", [("new", "new"), (HASH, "secret")])
def test_clients(binary, form, listed, given):
    with Site() as site:
        server = site.node(binary, "n", USERS[form] % '"old"', accounts="")
        early = site.client(server, "u", **{"pass": "old"})
        server.rewrite(USERS[form] % json.dumps(["old", listed]))
        late, new = (site.client(server, "u", **{"pass": one}) for one in ("old", given))
        for wrong in ("", "other", HASH):
            assert site.try_login(server, "u", **{"pass": wrong}).end() == ["-ERR 'Authorization Violation'"]
        server.rewrite(USERS[form] % json.dumps([listed, "old"]))
        for client in (early, late, new):
            client.flush()
        server.rewrite(USERS[form] % json.dumps(listed))
        for client in (early, late):
            client.end()
        new.flush()


@pytest.mark.parametrize("passwords", ["[]", "[a, b, c]", '[a, ""]'])
def test_wrong_lists(binary, folder, passwords):
    (folder / "server.conf").write_text(USERS["users"] % passwords)
    assert "a list of passwords needs one or two" in try_config(binary, folder / "server.conf")[1]


def routes(at, ports, passwords):
    return 'cluster { name: C, listen: "%s:%d", routes: ["nats://%s:%d"], authorization { user: r, password: %s } }' % (
        HOST, ports[at], HOST, ports[0], json.dumps(passwords))


def gateways(at, ports, passwords):
    return 'gateway { name: G%d, listen: "%s:%d", gateways: [{ name: G%d, url: "nats://%s:%d" }], authorization { user: r, password: %s } }' % (
        at, HOST, ports[at], 1 - at, HOST, ports[1 - at], json.dumps(passwords))


def change(pair, at, links, passwords):
    pair.nodes[at].rewrite(ACCOUNTS + links(at, pair.site.ports, passwords))


@pytest.mark.parametrize("links", [routes, gateways])
@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_links_stay(binary, links, order):
    with Site(2) as site:
        pair = Pair(site, binary, lambda at, ports, _: links(at, ports, "old"))
        for step in STEPS:
            for at in order:
                change(pair, at, links, step)
                pair.expect_all()
        assert "authentication error" not in site.log()


@pytest.mark.parametrize("links", [routes, gateways])
def test_a_server_with_the_old_password_is_shut_out(binary, links):
    with Site(2) as site:
        pair = Pair(site, binary, lambda at, ports, _: links(at, ports, "old"))
        for step in STEPS:
            pair.expect_all()
            change(pair, 0, links, step)
        pair.nodes[0].wait_log("authentication error")


def test_replication_goes_on(binary):
    def block(passwords):
        return "authorization { user: r, password: %s }" % json.dumps(passwords)

    with js_servers.prepared(binary, 3) as c:
        for node in c.nodes:
            node.configure(block=block("old"))
        c.start().wait_whole()
        c.add("S")
        for number, step in enumerate(STEPS):
            for node in c.nodes:
                node.change(block=block(step))
            c.fill("S", 5, first=5 * number + 1)
            until("all replicas", lambda number=number: set(c.holders("S").values()) == {5 * number + 5})
        assert not any("authentication error" in node.log() for node in c.nodes)


def test_the_system_account_learns_the_release(binary):
    with Server(binary, config="accounts { $SYS { users: [{ user: s, password: s }] } }") as server, Site() as site:
        client = site.client(server, "s")
        told = client.ask("$SYS.REQ.SERVER.PING")["server"]["ver"]
        assert told == "%s+ringbus.%s" % re.search(r"Version: +(\S+) \(ringbus (\S+)\)", server.log()).groups() and told.startswith(client.info["version"] + "+")
