"""Operator mode: where servers get the JWTs of accounts, how they store them, and that the servers of a cluster agree.

Mixtures with nats-server ("n") need $NATS_SERVER.
"""

import base64
import contextlib
import hashlib
import http.server
import os
import pathlib
import signal
import ssl
import threading

import pytest

from harness import server as servers
from harness import timing
from harness.leaves import cluster
from harness.marks import mixtures
from harness.operators import OperatorSite, comes_to_reach
from harness.resolvers import EXPIRED, files, member, outcome, tokens_of, wait_files
from harness.tokens import Account, Key, Operator, now

pytestmark = pytest.mark.paired

UPDATE = "$SYS.REQ.CLAIMS.UPDATE"


def test_requests(binary):
    with OperatorSite() as site:
        first, second = site.account(), site.account()
        node = site.serve(binary)
        admin = site.admin(node)
        answer = admin.ask(UPDATE, first.jwt)
        assert (answer["server"]["name"], answer["data"]) == ("one", {"account": first.public, "code": 200, "message": "jwt updated"})
        assert outcome(admin.ask("$SYS.ACCOUNT.%s.CLAIMS.UPDATE" % second.public, second.jwt)) == "jwt updated"
        wanted = tokens_of(site, first, second)
        assert files(site) == wanted
        assert sorted(admin.ask("$SYS.REQ.CLAIMS.LIST")["data"]) == sorted(wanted)
        assert [admin.request("$SYS.REQ.ACCOUNT.%s.CLAIMS.LOOKUP" % key) for key in (first.public, Key("A").public)] == [first.jwt, ""]
        assert sorted(admin.gather("$SYS.REQ.CLAIMS.PACK", "", lambda got: "" in got)) == sorted(["", *map("|".join, wanted.items())])
        digest = 0
        for token in wanted.values():
            digest ^= int.from_bytes(hashlib.sha256(token.encode()).digest())
        assert admin.request("$SYS.REQ.CLAIMS.PACK", digest.to_bytes(32)) == ""
        tenant = site.client(node, first)
        assert "data" not in tenant.ask(UPDATE, site.account().jwt) and files(site) == wanted, "a tenant has pushed"


def test_refused_pushes(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account, options="limit: 2")
        admin, client = site.admin(node), site.client(node, account)

        def changed(issuer=site.operator, top=(), **nats):
            return issuer.issue("account", account.public, account.nats | nats, **dict(top))

        for token, reason in [
            ("", "expected 3 chunks"), (account.jwt[:-3], "signature verification"), (account.user().jwt, 'its type is "user"'),
            (changed(Operator()), "not signed by a trusted operator"), (changed(account), "not a valid operator public key"),
            (changed(top={"nbf": now() + 1000}), "not yet valid"), (changed(exports=[None]), 'item 1 of "exports" is not an object'),
            (changed(mappings={"a": [{"subject": "b.{{wildcard(1)}}"}]}), 'mapping "a"'),
            (changed(signing_keys=["x\r\n[1] [INF] forged"]), "signing key"), (site.account().jwt, "jwt store is full"),
        ]:
            answer = admin.ask(UPDATE, token)
            assert "error" in answer and reason in outcome(answer) and outcome(answer) in node.log(), "%r lacks %r" % (answer, reason)
        assert "does not match" in outcome(admin.ask("$SYS.REQ.ACCOUNT.%s.CLAIMS.UPDATE" % Key("A").public, account.jwt)), "another subject"
        assert admin.request("$SYS.REQ.ACCOUNT./etc/passwd.CLAIMS.LOOKUP") == ""
        assert client.answers() and files(site) == tokens_of(site, account) and "\n[1] [INF]" not in node.log(), "a refused JWT has had an effect"


def test_names_are_no_paths(binary):
    """CVE-2022-28357: an answer to PACK could name any file."""
    with OperatorSite() as site:
        node = site.serve(binary, options='interval: "100ms"')
        admin, account = site.admin(node), site.account()
        evil = site.operator.issue("account", "../evil", account.nats)
        assert "error" in admin.ask(UPDATE, evil), "a path is taken as an account"
        admin.sub("packs", "$SYS.REQ.CLAIMS.PACK")
        assert admin.wait(lambda _: admin.bodies("packs")), "the resolver sends no PACK"
        for line in ("../evil|" + evil, "../evil|" + account.jwt, "%s|%s" % (Key("A").public, account.jwt), "|", "%s|%s" % (account.public, account.jwt)):
            admin.pub(admin.got["packs"][0][1], line.encode())
        assert timing.until(lambda: account.public in files(site)), "the good JWT is not stored"
        assert sorted(path.stem for path in pathlib.Path(site.folder).rglob("*") if path.is_file()) == sorted(tokens_of(site, account))


def test_deletion(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, options="")
        site.push(node, account)
        assert "delete must be enabled" in outcome(site.delete(node, account)), "deleting needs no option"
        for options, kept in (("allow_delete: true, hard_delete: true", False), ("allow_delete: true", True)):
            node.stop()
            node = site.serve(binary, options=options)
            site.push(node, account.change())
            client = site.client(node, account)
            assert "not trusted" in outcome(site.delete(node, account, signer=Key("O"))), "anybody may delete"
            assert "not allowed to delete system account" in outcome(site.delete(node, site.operator.system)), "the system account is gone"
            assert outcome(site.delete(node, account)) == "deleted 1 accounts"
            assert (client.end(), files(site)) == (EXPIRED, tokens_of(site))
            assert os.path.exists("%s/%s.jwt.deleted" % (site.directory("one"), account.public)) == kept


def test_reloaded_full(binary):
    with OperatorSite() as site:
        first, second = site.account(), site.account()
        node = site.serve(binary, options='interval: "1h"')
        admin = site.admin(node)
        admin.sub("packs", "$SYS.REQ.CLAIMS.PACK")
        site.push(node, first)
        node.rewrite(site.config("one", options='limit: 2, allow_delete: true, hard_delete: true, interval: "50ms"'))
        assert "jwt store is full" in outcome(admin.ask(UPDATE, second.jwt)), "the limit is not in force"
        assert outcome(site.delete(node, first)) == "deleted 1 accounts"
        assert not os.path.exists("%s/%s.jwt.deleted" % (site.directory("one"), first.public)), "the deleted JWT is kept"
        assert admin.wait(lambda _: len(admin.bodies("packs")) > 3), "the interval is not in force"


def test_reloaded_cache(binary):
    """A client of the system account stands in for the servers that have all JWTs."""
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account, kind="cache", options='timeout: "1h"')
        admin = site.admin(node)
        admin.sub("lookups", "$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP")
        admin.flush()
        assert timing.until(lambda: account.public in files(site)), "the preloaded JWT is not stored"
        node.rewrite(site.config("one", kind="cache", options='timeout: "100ms", ttl: "100ms"'))
        site.refuses(node, site.account().user(), "timed out")
        assert timing.until(lambda: account.public not in files(site)), "the JWT outlives its ttl"


def test_bootstrap(binary):
    """Without a preload, the system account's own user may push its JWT."""
    with OperatorSite() as site:
        node = site.serve(binary, system=False)
        site.refuses(node, site.operator.system.user(Key("A")), "account jwt not found")
        site.push(node, site.operator.system)
        assert files(site) == tokens_of(site)
        site.admin(node)


def test_memory_reload(binary):
    with OperatorSite() as site:
        stays, goes, comes = site.account(), site.account(), site.account()
        node = site.serve(binary, stays, goes, kind="MEMORY")
        admin, kept, closed = site.admin(node), site.client(node, stays), site.client(node, goes)
        assert outcome(admin.ask("$SYS.REQ.ACCOUNT.%s.CLAIMS.UPDATE" % comes.public, comes.jwt)) == "jwt update skipped"
        node.rewrite(site.config("one", [stays.change({"payload": 5}), comes], "MEMORY"))
        closed.end()
        site.client(node, comes)
        kept.pub("a", b"too long")
        assert kept.end() == ["-ERR 'Maximum Payload Violation'"]
        other = site.config("one", [], "MEMORY").replace(site.operator.jwt, Operator(system_account=site.operator.system.public).jwt)
        assert "TrustedOperators" in node.reload(node.compose(other)), "the operator can change"


def test_files_as_saved(binary):
    with OperatorSite() as site:
        accounts = [site.account() for _ in range(5)]
        folder = pathlib.Path(site.directory("one"))
        folder.mkdir(parents=True)
        texts = ["%s\r\n", "\ufeff  %s\n\n", "Ours:\r\n-----BEGIN NATS ACCOUNT JWT-----\r\n%s\r\n------END NATS ACCOUNT JWT------\r\n", "%.100s", "%.0s"]
        for account, text in zip(accounts, texts):
            (folder / (account.public + ".jwt")).write_bytes((text % account.jwt).encode())
        (folder / "README").write_text("not a JWT")
        (folder / "operator.txt").write_bytes((texts[2] % site.operator.jwt).encode())
        node = site.node(binary, "one", site.config("one").replace(site.operator.jwt, '"%s/operator.txt"' % folder), "")
        for account in accounts[:3]:
            site.client(node, account)
        for account in accounts[3:]:
            site.refuses(node, account.user(), "expected 3 chunks")
            site.push(node, account)
            site.client(node, account)


def check_kills(binary, rounds):
    """Each file is whole, and at least as new as the last push that was answered."""
    with OperatorSite() as site:
        accounts = [site.account(tags=["x" * 20000]) for _ in range(4)]
        node = site.serve(binary, *accounts)
        for round_number in range(rounds):
            admin, before = site.admin(node), files(site)
            pushes = [(account.public, account.change().jwt) for _ in range(10) for account in accounts]
            admin.sub("done", "done")
            for _, token in pushes:
                admin.pub(UPDATE, token.encode(), "done")
            admin.wait(lambda _: len(admin.bodies("done")) > round_number % 20)
            node.stop(signal.SIGKILL)
            admin.end()
            answered = len(admin.bodies("done"))
            for key, token in files(site).items():
                assert token == (before | dict(pushes[:answered]))[key] or (key, token) in pushes[answered:], "a file is old or damaged"
            node = site.serve(binary)
            for account in accounts:
                site.client(node, account)
        site.admin(node).ask("$SYS.REQ.CLAIMS.LIST")
        assert len(os.listdir(site.directory("one"))) == len(accounts) + 1


@mixtures("rr nr rn")
def test_swapped_binary(binaries):
    with OperatorSite() as site:
        kept, deleted = site.account(), site.account()
        node = site.serve(binaries[0])
        site.push(node, kept)
        site.push(node, deleted)
        site.delete(node, deleted)
        node.stop()
        node = site.serve(binaries[1])
        site.client(node, kept)
        assert sorted(site.admin(node).ask("$SYS.REQ.CLAIMS.LIST")["data"]) == sorted(tokens_of(site, kept))


@mixtures("rrr nnr rrn")
def test_agreement(binaries):
    """The third server misses a new account and a new JWT."""
    with OperatorSite(3) as site:
        options = 'interval: "1s"' if not all(map(servers.is_ringbus, binaries)) else ""
        early, late = site.account().change(top={"iat": now() - 10}), site.account()
        nodes = [member(site, binary, at, options=options) for at, binary in enumerate(binaries)]
        for node in nodes[1:]:
            comes_to_reach(site.admin(nodes[0]), site.admin(node), "hello")
        site.push(nodes[0], early, 3)
        comes_to_reach(site.client(nodes[1], early), site.client(nodes[2], early), "a")
        nodes[2].stop(signal.SIGKILL)
        user = early.user()
        site.push(nodes[0], early.change(revocations={user.public: now()}), 2)
        site.push(nodes[1], late, 2)
        nodes[2].start()
        for at in range(3):
            wait_files(site, at, early, late)
        assert timing.until(lambda: not site.try_login(nodes[2], user).admitted), "the revocation does not hold"
        comes_to_reach(site.client(nodes[0], late), site.client(nodes[2], late), "a")


def test_missed_deletion(binary):
    with OperatorSite(2) as site:
        account = site.account()
        nodes = [member(site, binary, at) for at in range(2)]
        site.push(nodes[0], account)
        wait_files(site, 1, account)
        nodes[1].stop()
        site.delete(nodes[0], account)
        nodes[1].start()
        wait_files(site, 1)
        assert files(site, "n0") == tokens_of(site)
        site.push(nodes[1], account, 2)
        site.client(nodes[0], account)


def check_paused(binary, kind, loses_routes):
    """A server that was paused during a revocation ends the user's connection when it wakes."""
    with OperatorSite(2) as site:
        account = site.account()
        pings = 'ping_interval: "500ms"\n' if loses_routes else ""
        awake = site.serve(binary, name="n0", text=pings + cluster("C", site.ports, 0))
        paused = member(site, binary, 1, kind=kind, options="")
        site.push(awake, account)
        comes_to_reach(site.admin(paused), site.admin(awake), "hello")
        comes_to_reach(site.admin(awake), site.admin(paused), "hello")
        assert kind == "cache" or timing.until(lambda: account.public in files(site, "n1")), "n1 lacks the account"
        user = account.user()
        client = site.client(paused, user)
        paused.process.send_signal(signal.SIGSTOP)
        assert not loses_routes or timing.until(lambda: awake.page("/routez")["num_routes"] == 0), "the routes stay"
        site.push(awake, account.change(revocations={"*": now()}))
        paused.process.send_signal(signal.SIGCONT)
        assert client.end() == ["-ERR 'User Authentication Revoked'"]
        assert not site.try_login(paused, user).admitted, "the revoked user logs in"


@mixtures("rr nr rn")
def test_cache(binaries):
    with OperatorSite(2) as site:
        accounts = [site.account() for _ in range(4)]
        full = site.serve(binaries[0], *accounts, name="n0", text=cluster("C", site.ports, 0))
        cache = member(site, binaries[1], 1, kind="cache", options="limit: 3")
        comes_to_reach(site.admin(cache), site.admin(full), "hello")
        comes_to_reach(site.admin(full), site.admin(cache), "hello")
        clients = [site.client(cache, account) for account in accounts]
        assert len(files(site, "n1")) <= 3 and accounts[-1].public in files(site, "n1"), "the cache has %s" % list(files(site, "n1"))
        site.push(full, accounts[0].change(revocations={"*": now()}), 2)
        assert clients[0].end() == ["-ERR 'User Authentication Revoked'"]
        site.delete(full, accounts[3])
        assert clients[3].end() == EXPIRED
        if full.ringbus and cache.ringbus:  # nats-server may wait for the time-out
            site.refuses(cache, site.account().user(), "account jwt not found")


# URLs

@contextlib.contextmanager
def account_server(known, certs=None):
    """Serves `known`, a dictionary of tokens; for an event it waits, and then has nothing. Yields its port and its requests."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append((self.path, self.headers.get("Authorization")))
            token = (known | {"": ""}).get(self.path.removeprefix("/jwt/v1/accounts/"))
            if isinstance(token, threading.Event):
                token = None if token.wait(timing.LIMIT) else ""
            with contextlib.suppress(OSError):
                self.send_response(404 if token is None else 200)
                self.end_headers()
                self.wfile.write((token or "").encode())

        def log_message(self, *unused):
            pass

    requests = []
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as web:
        if certs:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certs + "/peer.pem", certs + "/peer-key.pem")
            web.socket = context.wrap_socket(web.socket, server_side=True)
        threading.Thread(target=web.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield web.server_port, requests
        finally:
            web.shutdown()


def refused_start(site, binary, **resolver):
    try:
        site.serve(binary, **resolver)
    except servers.ServerError as error:
        return str(error)
    return ""


def check_url(binary, certs):
    with OperatorSite() as site:
        account, second, slow, swapped, release = site.account(), site.account(), site.account(), site.account(), threading.Event()
        known = tokens_of(site, account, second) | {slow.public: release, swapped.public: account.jwt}
        with account_server(known, certs) as (port, requests):
            resolver = {"kind": 'URL("%s://joe:p%%40ss@localhost:%d/jwt/v1/accounts")' % ("https" if certs else "http", port), "system": False}
            if certs:
                assert "certificate" in refused_start(site, binary, **resolver), "an unknown authority is trusted"
            node = site.serve(binary, text='resolver_tls { ca_file: "%s/ca.pem" }\n' % certs if certs else "", **resolver)
            client = site.client(node, account)
            assert ("/jwt/v1/accounts/" + account.public, "Basic " + base64.b64encode(b"joe:p@ss").decode()) in requests, "requests: %s" % requests
            site.refuses(node, site.account().user(), "404")
            site.refuses(node, swapped.user(), "subject does not match")
            waiting = threading.Thread(target=site.refuses, args=(node, slow.user(), "timed out"))
            waiting.start()
            assert timing.until(lambda: any(slow.public in path for path, _ in requests)), "no request"
            site.client(node, second)
            assert waiting.is_alive(), "a slow answer has delayed another account"
            waiting.join()
            release.set()
            site.push(node, account.change(revocations={"*": now()}))
            assert client.end() == ["-ERR 'User Authentication Revoked'"]
            assert "p%40ss" not in node.log() and (not node.ringbus or "timed out" in node.log()), "the log is wrong"
        assert "could not fetch" in refused_start(site, binary, **resolver), "it starts without its resolver"


def test_wrong_configurations(binary):
    with OperatorSite() as site:
        operator, system = "operator: %s\n" % site.operator.jwt, site.operator.system
        good, path = site.config("one"), os.path.join(site.folder, "wrong.conf")
        for text, words in [
            (operator, "operators require an account resolver to be configured"),
            ("operator: missing.jwt\nresolver: MEMORY", "missing.jwt: No such file"),
            ("operator: %s\nresolver: MEMORY" % system.jwt, 'its type is "account"'),
            (operator + "resolver: MEMORY", "error resolving system account"),
            (operator + "resolver: { type: full }", "dir has no value"),
            (operator + 'resolver: { type: full, dir: "%s" }' % path, "dir needs to point to an accessible directory"),
            (operator + "resolver: { type: cache, dir: x, allow_delete: true }", "CACHE does not accept allow_delete"),
            (operator + "resolver: URL(ftp://x)", "must begin with http"),
            (good.partition("\n")[2], "needs an operator or trusted_keys"),
            (good + "accounts { A {} }", "operators do not allow Accounts"),
            (good + "authorization { users: [{ user: a, password: a }] }", "operators do not allow users"),
            (good + "authorization { auth_callout { issuer: %s, auth_users: [a] } }" % system.public, "operators do not allow authorization callouts"),
            (good + "system_account: " + Key("A").public, "must be identical"),
            (good + "trusted_keys: " + site.operator.public, "conflicting options"),
            (good + "resolver_pinned_accounts: " + system.seed, "that is a seed"),
            (good + "default_sentinel: " + system.user().jwt, "default sentinel must be a bearer token"),
            (good + 'leafnodes { remotes: [{ url: "nats://127.0.0.1:1" }] }', "operator mode requires account nkeys in remotes"),
            (good.replace(system.jwt, system.jwt[:-5]), "invalid account JWT"),
            (good.replace(site.operator.jwt, Operator(system_account=system.public, assert_server_version="3.0.0").jwt), "expected major version 3"),
        ]:
            pathlib.Path(path).write_text(text + "\n", encoding="utf-8")
            code, said = servers.try_config(binary, path, site.folder)
            assert code == 1 and words in said and "wrong.conf:" in said and system.seed not in said, "%r lacks %r" % (said, words)
        foreign = Account(Operator())
        assert "no trusted key has signed it" in site.serve(binary, foreign).log(), "no warning of a foreign preload"


def test_kills(binary):
    check_kills(binary, 2)


@pytest.mark.timed
def test_many_kills(binary):
    check_kills(binary, 40)


@pytest.mark.parametrize("kind", ["full", "cache"])
def test_paused(binary, kind):
    check_paused(binary, kind, False)


@pytest.mark.parametrize("kind", ["full", "cache"])
@pytest.mark.timed
def test_paused_without_routes(binary, kind):
    check_paused(binary, kind, True)


@pytest.mark.timed  # a URL has 1.9 s
def test_url(binary):
    check_url(binary, None)


@pytest.mark.timed  # a URL has 1.9 s
def test_url_with_tls(binary, certs):
    check_url(binary, certs)


@pytest.mark.timed  # a URL has 1.9 s
def test_reload_changes_the_authority_of_a_url(binary, certs):
    with OperatorSite() as site:
        first, second = site.account(), site.account()
        with account_server(tokens_of(site, first, second), certs) as (port, _):
            resolver = {"kind": 'URL("https://localhost:%d/jwt/v1/accounts")' % port, "system": False}
            trusted, other = ('resolver_tls { ca_file: "%s/%s.pem" }\n' % (certs, name) for name in ("ca", "other-ca"))
            node = site.serve(binary, text=trusted, **resolver)
            node.rewrite(site.config("one", **resolver) + other)
            site.refuses(node, first.user(), "certificate")
            node.rewrite(site.config("one", **resolver) + trusted)
            site.client(node, second)
