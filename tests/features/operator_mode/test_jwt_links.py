"""Operator mode with routes, leaf nodes, gateways, WebSocket and the monitor.

Mixtures with nats-server ("n") need $NATS_SERVER.
"""

import json
import pathlib

import pytest

from harness import timing, wsclient
from harness.leaves import block, cluster, remote, url, wait_leafs
from harness.marks import mixtures
from harness.natsclient import logged_in
from harness.operators import OperatorSite, comes_to_reach
from harness.tokens import JETSTREAM, User, now

pytestmark = pytest.mark.paired


def sharing(site, **options):
    """An account that exports a stream and a service, and one that imports them."""
    exports = [{"type": "stream", "subject": "news"}, {"type": "service", "subject": "help"}]
    exporter = site.account(exports=exports, **options)
    return exporter, site.account(imports=[export | {"account": exporter.public} for export in exports])


def expect_shared(site, accounts, nodes):
    """Each account has clients on one of the servers only."""
    giver, taker = (site.client(node, account) for node, account in zip(nodes, accounts))
    comes_to_reach(giver, taker, "news")
    giver.sub("help", "help")

    def answered():
        giver.flush()
        for _, reply, _ in giver.got.pop("help", ()):
            giver.pub(reply, b"yes")
        taker.pub("help", reply="answers")
        taker.flush()
        return "yes" in taker.bodies("answers")

    taker.sub("answers", "answers")
    assert timing.until(answered), "the service does not answer"


@mixtures("rr rn nr")
def test_routes(binaries):
    with OperatorSite(2) as site:
        accounts, limited, pinned = sharing(site), site.account(limits={"conn": 1}), site.account()
        nodes = [site.serve(binary, *accounts, limited, pinned, name="n%d" % at,
                            text=cluster("C", site.ports, at).replace("name:", "accounts: [%s], name:" % pinned.public))
                 for at, binary in enumerate(binaries)]
        expect_shared(site, accounts, nodes)
        comes_to_reach(site.client(nodes[0], pinned), site.client(nodes[1], pinned), "a")
        site.client(nodes[0], limited)
        comes_to_reach(*map(site.admin, nodes), "behind.the.count")

        def is_full():
            with site.try_login(nodes[1], limited.user()) as client:
                return client.errors() == ["-ERR 'maximum account active connections exceeded'"]
        assert not nodes[1].ringbus or timing.until(is_full), "the limit does not count the other server"


@mixtures("rr rn nr")
def test_gateways(binaries):
    """The servers also listen for leaf nodes, which needs a system account: only the operator's JWT names it."""
    with OperatorSite(4) as site:
        accounts, late = sharing(site), site.account()
        remotes = ", ".join('{ name: g%d, url: "nats://127.0.0.1:%d" }' % item for item in enumerate(site.ports[:2]))
        nodes = [site.serve(binary, *accounts, name="n%d" % at,
                            text='gateway { name: g%d, listen: "127.0.0.1:%d", gateways: [%s] }\n' % (at, site.ports[at], remotes) +
                            block(site.ports[2 + at]))
                 for at, binary in enumerate(binaries)]
        expect_shared(site, accounts, nodes)
        for pair in (nodes, nodes[::-1]):
            comes_to_reach(*map(site.admin, pair), "hello")
        site.push(nodes[0], late, 2)
        comes_to_reach(site.client(nodes[1], late), site.client(nodes[0], late), "a")


def dial(site, binary, name, creds, account="A", text=None):
    path = pathlib.Path(site.folder, name + ".creds")
    path.write_bytes(creds.encode())
    links = block(remotes=[remote(url(site.ports[0], ""), account=account, more='credentials: "%s"' % path)])
    return site.node(binary, name, links) if text is None else site.node(binary, name, text + links, "")


@mixtures("rr rn nr")
def test_leafs(binaries):
    """One leaf node has plain accounts, the other the hub's operator."""
    with OperatorSite(1) as site:
        account, local = site.account(limits=JETSTREAM), site.account()
        hub = site.serve(binaries[0], account, name="hub", text=block(site.ports[0]) + site.jetstream("hub").replace("{", "{ domain: hub,"))
        user = account.user(allowed_connection_types=["LEAFNODE"], pub={"deny": ["private"]})
        edge = dial(site, binaries[1], "edge", user.creds())
        dial(site, binaries[1], "twin", account.user().creds(), local.public, site.config("twin", [local]))
        inside, outside = site.client(hub, account), site.enter_context(logged_in(edge))
        inside.sub("private", "private")
        comes_to_reach(outside, inside, "up")
        outside.pub("private")
        comes_to_reach(outside, inside, "again")
        assert inside.bodies("private") == []
        twin = site.client(site.nodes[-1], local)
        assert timing.until(lambda: "streams" in twin.ask("$JS.hub.API.INFO", seconds=1)), "the hub's JetStream does not answer"
        site.push(hub, account.change(mappings={"old": [{"subject": "new"}]}))
        comes_to_reach(twin, inside, "old", "new")
        site.push(hub, account.change(revocations={user.public: now()}))
        wait_leafs(hub, 1)
        site.push(hub, account.change({"leaf": 0}))
        wait_leafs(hub, 0 if hub.ringbus else 1)


def test_creds_as_saved(binary):
    with OperatorSite(1) as site:
        account = site.account()
        hub = site.serve(binary, account, name="hub", text=block(site.ports[0]))
        text = account.user().creds()
        forms = [text.replace("\n", "\r\n"), "Dear Ann,\n\nhere it is:\n\n" + text + "\nRegards\n", text + "\n" + site.account().user().creds(),
                 "\ufeff" + text.rstrip(), "".join("  %s\n" % line for line in text.splitlines()), text.replace("\n", "\r"),
                 "\n\n".join(reversed(text.split("\n\n")))]
        forms = [form.encode() for form in forms] + [forms[0].encode("utf-16"), text.encode("utf-16-be")]
        remotes = []
        for at, form in enumerate(forms):
            pathlib.Path(site.folder, str(at)).write_bytes(form)
            remotes.append(remote(url(site.ports[0], ""), account="A%d" % at, more='credentials: "%s/%d"' % (site.folder, at)))
        site.node(binary, "edge", block(remotes=remotes), "accounts { %s }\n" % ", ".join("A%d {}" % at for at in range(len(forms))))
        wait_leafs(hub, len(forms))
        dial(site, binary, "swapped", User(account.user().jwt).creds()).wait_log("Authorization Violation")
        hub.wait_log("Signature not verified")


def test_websocket(binary):
    with OperatorSite(1) as site:
        account = site.account()
        node = site.serve(binary, account, text='websocket { listen: "127.0.0.1:%d", no_tls: true, jwt_cookie: auth }\n' % site.ports[0])

        def admitted(user=None, cookie=""):
            with wsclient.connect(site.ports[0], headers={"Cookie": "auth=" + cookie}) as ws:
                nonce = json.loads(ws.receive().data[5:])["nonce"]
                ws.send(b"CONNECT %s\r\nPING\r\n" % json.dumps((user.login(nonce) if user else {}) | {"verbose": False}).encode())
                return ws.receive().data.startswith(b"PONG")

        assert [admitted(account.user(allowed_connection_types=[kind])) for kind in ("WEBSOCKET", "STANDARD")] == [True, False]
        assert [admitted(cookie=account.user(bearer_token=bearer).jwt) for bearer in (True, False)] == [True, False]
        assert not admitted() and node.process.poll() is None, "a client without a JWT is admitted"


def test_monitor(binary):
    with OperatorSite() as site:
        exporter, importer = sharing(site, tags=["a:b"], limits=JETSTREAM, revocations={"*": 1000})
        node = site.serve(binary, exporter, importer, text=site.jetstream("one"))
        admin = site.admin(node)
        admin.sub("connects", "$SYS.ACCOUNT.%s.CONNECT" % importer.public)
        admin.flush()
        user, bearer = importer.user(tags=["team:red"]), importer.user(bearer_token=True)
        site.client(node, user)
        site.client(node, bearer)
        conns = node.page("/connz?auth=1&acc=" + importer.public)["connections"]
        assert [conns[0].get(key) for key in ("authorized_user", "account", "jwt", "issuer_key", "name_tag", "tags")] == \
            [user.public, importer.public, user.jwt, importer.public, "app", ["team:red"]]
        assert admin.wait(lambda _: len(admin.bodies("connects")) == 2), "no advisories"
        assert json.loads(admin.bodies("connects")[0])["client"]["jwt"] == user.jwt
        assert not node.ringbus or bearer.jwt not in json.dumps([conns, admin.bodies("connects")]), "a bearer's token is shown"
        assert {exporter.public, importer.public, site.operator.system.public} <= set(node.page("/accountz")["accounts"]), "accounts are missing"
        detail = node.page("/accountz?acc=" + exporter.public)["account_detail"]
        assert [detail[key] for key in ("jwt", "issuer_key", "name_tag", "tags", "jetstream_enabled", "expired")] == \
            [exporter.jwt, site.operator.public, "app", ["a:b"], True, False]
        assert (detail["decoded_jwt"]["sub"], list(detail["revoked_user"]), len(detail["exports"])) == (exporter.public, ["*"], 2)
        assert node.page("/varz")["trusted_operators_jwt"] == [site.operator.jwt]
        assert [(one["id"], one["name"]) for one in node.page("/jsz?accounts=1")["account_details"]] == [(exporter.public, "app")]
        assert admin.ask("$SYS.REQ.ACCOUNT.%s.CONNZ" % importer.public)["data"]["num_connections"] == 2
        assert node.page("/healthz") == {"status": "ok"}
