"""Keys of ML-DSA in JWTs, logins and configurations. nats-server 2.15.4 confirms the tests that run on both."""

import copy
import os
import pathlib
import subprocess

import pytest

from harness import callout, ml_dsa, timing, tokens
from harness import server as servers
from harness.checks import until
from harness.marks import mixtures, on_both
from harness.ml_dsa import Account, Key, Operator
from harness.operators import VIOLATION, OperatorSite, comes_to_reach, reaches
from harness.sites import Site
from harness.tools import lacks

pytestmark = pytest.mark.skipif(not ml_dsa.SYSTEM_HAS_IT and not ml_dsa.NEWER.exists(), reason="needs micromamba, for OpenSSL 3.5")

FORGED, UNKNOWN = "claim failed V2 signature verification", "User JWT issuer is not known"


@pytest.fixture(autouse=True)
def newer_openssl(monkeypatch):
    if not ml_dsa.SYSTEM_HAS_IT:
        monkeypatch.setenv("LD_LIBRARY_PATH", str(ml_dsa.NEWER / "lib"))


def site_of(level=44, ports=0, **claims):
    site = OperatorSite(ports)
    site.operator = Operator(level, **claims)
    return site


def impostor(key):
    """Has the names of `key`, and another secret."""
    other = copy.copy(key)
    other.secret = Key("A", int(key.algorithm[-2:])).secret
    return other


def refusal(binary, folder, text):
    (folder / "t.conf").write_text(text + "\n")
    code, said = servers.try_config(binary, str(folder / "t.conf"))
    assert code == 1, said
    return said


def push_error(site, node, jwt):
    return site.admin(node).ask("$SYS.REQ.CLAIMS.UPDATE", jwt).get("error", {}).get("description", "")


@on_both
@pytest.mark.parametrize("level", ml_dsa.SETS)
def test_life_of_an_account(binary, level):
    """A push, a stream, a restart from the resolver's directory, a revocation and a deletion."""
    signer = Key("O", level)
    with site_of(level, signing_keys=[signer.whole]) as site:
        account = Account(signer, level, limits=tokens.JETSTREAM)
        node = site.serve(binary, text=site.jetstream("one"))
        site.push(node, account)
        client = site.client(node, account.joe)
        assert "error" not in client.ask("$JS.API.STREAM.CREATE.S", {"name": "S"}) and client.ask("S")["seq"] == 1
        assert node.page("/varz")["key_algorithms"][0] == account.algorithm
        node.stop()
        node.start()
        assert account.public in site.admin(node).ask("$SYS.REQ.CLAIMS.LIST")["data"]
        client = site.client(node, account.joe)
        assert client.ask("S")["seq"] == 2
        site.push(node, account.change(revocations={account.joe.public: tokens.now()}))
        assert "User Authentication Revoked" in client.end()[0]
        assert "error" in site.delete(node, account, signer=impostor(signer))
        assert "error" not in site.delete(node, account, signer=signer)
        assert not os.path.exists(os.path.join(site.directory("one"), account.public + ".jwt"))


@on_both
def test_logins(binary):
    with site_of() as site:
        signer, scoped, old = Key("A", 65), Key("A"), tokens.Key("A")
        account = Account(site.operator, signing_keys=[signer.whole, tokens.scope(scoped, pub={"deny": ["b"]}) | {"key": scoped.whole}, old.public])
        node = site.serve(binary, account)
        for user in (account.joe, account.user(signer), tokens.Account.user(account), tokens.Account.user(account, old)):
            site.client(node, user)
        limited = site.client(node, account.user(scoped, True))
        assert reaches(limited, limited, "a") and not reaches(limited, limited, "b")
        as_leaf, stranger = copy.copy(account.joe), ml_dsa.User()
        as_leaf.context = ml_dsa.LEAF
        stranger.jwt = account.claims(account.joe.public, public_key=stranger.whole)
        for user, reason in (
                (impostor(account).user(), FORGED), (impostor(account).user(bearer_token=True), FORGED), (account.user(impostor(signer)), FORGED),
                (account.user(Key("A")), UNKNOWN), (impostor(account.joe), "Signature not verified"), (as_leaf, "Signature not verified"),
                (stranger, "public_key is not the key of its subject"), (account.user(public_key=""), "public_key"),
                (account.user(old), "the issuer cannot be of Ed25519"), (account.user(top={"version": 1, "alg": "ML-DSA-44"}), "version 1"),
                (account.user(top={"alg": "ed25519-nkey"}), "another algorithm"),
                (tokens.Account.user(account, old, top={"alg": "ML-DSA-44"}), "another algorithm")):
            site.refuses(node, user, reason)


def test_refused_accounts(binary, folder):
    old = tokens.Key("O")
    with site_of(signing_keys=[old.public]) as site:
        node, operator = site.serve(binary), site.operator
        forged, weak = Account(impostor(operator)), "the issuer cannot be of Ed25519"
        x_wing = tokens.key_text(ml_dsa.head("X", 22) + bytes(1216 + 1312))
        for account, words in (
                (forged, FORGED), (Account(Key("O")), "not signed by a trusted operator"), (Account(old), weak),
                (tokens.Account(old, signing_keys=[Key("A").whole]), weak), (Account(operator, public_key=""), "public_key"),
                (Account(operator, signing_keys=[Key("A").public]), "the id of an ML-DSA key"),
                (Account(operator, authorization={"xkey": x_wing}), "does not support X-Wing"),
                (Account(operator, authorization={"auth_users": [Key("U").public]}), "auth callout that is signed with ML-DSA")):
            assert words in push_error(site, node, account.jwt)
        assert FORGED in refusal(binary, folder, site.config("two", [forged]))
        for issuer, words in ((impostor(operator), FORGED), (Key("O"), "than the operator's own"), (old, weak)):
            assert words in refusal(binary, folder, "resolver: MEMORY, operator: " + issuer.issue("operator", operator.public, operator.nats))
        assert "auth callout that is signed with ML-DSA" in refusal(binary, folder, callout.config(forged.whole))
        assert forged.seed not in refusal(binary, folder, "trusted_keys: " + forged.seed)


def test_system_account_without_jwt(binary):
    """No key is known that could verify its users."""
    with site_of() as site:
        site.refuses(site.serve(binary, system=False), impostor(site.operator.system).user(), UNKNOWN)


@on_both
def test_new_key_of_an_account(binary):
    """It keeps its name of Ed25519, which no longer signs users or activation tokens."""
    with site_of() as site:
        account, new, importer = site.account(exports=[{"type": "stream", "subject": "*", "token_req": True}]), Key("A"), Account(site.operator)
        signers = {"old": None, "new": new, "forged": impostor(new)}
        importer.change(imports=[{"type": "stream", "account": account.public, "subject": name, "token": account.activation(importer, name, "stream", signer)}
                                 for name, signer in signers.items()])
        node = site.serve(binary, account.change(public_key=new.whole), importer)
        site.refuses(node, account.user(), UNKNOWN)
        giver, taker = site.client(node, account.user(new)), site.client(node, importer)
        assert [name for name in signers if reaches(giver, taker, name)] == ["new"]


@on_both
def test_allowed_algorithms(binary):
    operator = Key("O")
    with Site() as site:
        wide = Key("A", 65)
        account, other = Account(operator, signing_keys=[wide.whole]), tokens.Account(operator)
        node = site.node(binary, "one", 'allowed_algorithms: ["ML-DSA-44"], trusted_keys: %s, resolver: MEMORY\nresolver_preload {\n%s\n}\n'
                         % (operator.whole, "\n".join("%s: %s" % (one.public, one.jwt) for one in (account, other))), "")
        users = (account.joe, account.user(wide), tokens.Account.user(account), other.user())
        assert [site.try_login(node, user).admitted for user in users] == [True, False, False, False]


class Signing:
    """Logs in with a configured key, or as a proxy."""

    def __init__(self, key, context, proxy=None, proxy_context=ml_dsa.PROXY):
        self.login = lambda nonce: {"nkey": key.whole, "sig": key.sign(nonce, context)} | ({"proxy_sig": proxy.sign(nonce, proxy_context)} if proxy else {})


@on_both
def test_configured_keys(binary):
    user, barred, proxy = Key("U", 87), Key("U", 65), Key("U")
    with Site() as site:
        node = site.node(binary, "one", 'allowed_algorithms: [ed25519, "ML-DSA-44", "ML-DSA-87"], proxies { trusted: [{ key: %s }] }\n' % proxy.whole,
                         "accounts { A { users: [{ nkey: %s }, { nkey: %s }] } }\n" % (user.whole, barred.whole))
        logins = (Signing(user, ml_dsa.CLIENT), Signing(user, ml_dsa.CLIENT, proxy), Signing(user, ""), Signing(impostor(user), ml_dsa.CLIENT),
                  Signing(barred, ml_dsa.CLIENT), Signing(user, ml_dsa.CLIENT, proxy, ml_dsa.CLIENT))
        assert [site.try_login(node, one).admitted for one in logins] == [True, True, False, False, False, False]


@mixtures("rr rn nr")
def test_leaf_nodes(binaries):
    with site_of(87, 2) as site:
        account, user = Account(site.operator, 87), Key("U", 65)
        creds = pathlib.Path(site.folder, "edge.creds")
        creds.write_text(account.joe.creds())
        hub = site.serve(binaries[0], account, name="hub", text='leafnodes { listen: "127.0.0.1:%d", authorization { } }\n' % site.ports[0])
        plain = site.node(binaries[0], "plain", 'leafnodes { listen: "127.0.0.1:%d", authorization { nkey: %s, account: A } }\n' % (site.ports[1], user.whole))
        edge = site.node(binaries[1], "edge", 'leafnodes { remotes: [{ url: "nats://127.0.0.1:%d", account: A, credentials: "%s" }\n'
                         '{ url: "nats://127.0.0.1:%d", account: B, nkey: %s }] }\n' % (site.ports[0], creds, site.ports[1], user.seed))
        comes_to_reach(Site.client(site, edge, "a"), site.client(hub, account.joe), "up")
        comes_to_reach(Site.client(site, edge, "b"), Site.client(site, plain, "a"), "up")


def test_callout(binary):
    """A service of Ed25519 admits users to an account of ML-DSA."""
    with site_of() as site:
        signer, worker, target = tokens.Key("A"), tokens.User(), Account(site.operator)
        account = Account(site.operator, signing_keys=[signer.public], authorization={"auth_users": [worker.public], "allowed_accounts": [target.public]})
        worker.jwt = account.claims(worker.public)
        node = site.serve(binary, account, target)
        service = callout.Service(site.client(node, worker), signer)
        for answering, issuer, reason in ((signer, target, ""), (signer, impostor(target), FORGED), (account, target, "auth callout that is signed with ML-DSA")):
            client = site.try_login(node, account.joe, waits=False)
            request = service.take()
            service.answer(request, signer=answering, jwt=issuer.claims(request["user_nkey"]), issuer_account=account.public)
            assert client.answers() == (not reason) and node.logged(reason)
            assert client.got.get("errors") == (VIOLATION if reason else None)


def test_openssl_of_the_system(binary, folder, monkeypatch):
    """It takes the keys from 3.5 on. Before that each refusal names this version."""
    monkeypatch.delenv("LD_LIBRARY_PATH", raising=False)
    operator, user = Operator(), Key("U")
    for text in ("resolver: MEMORY, operator: " + operator.jwt, "resolver: MEMORY, trusted_keys: " + operator.whole,
                 "authorization { users: [{ nkey: %s }] }" % user.whole, 'leafnodes { remotes: [{ url: "nats://127.0.0.1:1", nkey: %s }] }' % user.seed):
        (folder / "t.conf").write_text(text + "\n")
        code, said = servers.try_config(binary, str(folder / "t.conf"))
        assert (code, "ML-DSA needs OpenSSL 3.5 or later" in said) == ((0, False) if ml_dsa.SYSTEM_HAS_IT else (1, True)), said


@mixtures("rr rn")
@pytest.mark.part("clients")
@pytest.mark.skipif(bool(lacks("nsc") or lacks("ringbus-monitor")), reason=lacks("nsc") or lacks("ringbus-monitor"))
def test_what_nsc_makes(binaries):
    """nsc without --alg. Its push reaches both servers of a cluster. ringbus-monitor logs in with nats.go."""
    with OperatorSite(4) as site:
        def run(*words):
            done = subprocess.run(words, cwd=site.folder, env={"PATH": os.environ["PATH"], "HOME": site.folder}, capture_output=True, text=True,
                                  timeout=timing.LIMIT, check=False)
            assert done.returncode == 0, done.stdout + done.stderr

        url = "nats://127.0.0.1:%d" % site.ports[2]
        run("nsc", "init", "--name", "shop", "--dir", site.folder + "/nsc")
        run("nsc", "edit", "operator", "--account-jwt-server-url", url, "--service-url", url)
        run("nsc", "generate", "creds", "--account", "shop", "--name", "shop", "--output-file", "shop.creds")
        run("nsc", "generate", "config", "--nats-resolver", "--sys-account", "SYS", "--config-file", "resolver.conf")
        config = pathlib.Path(site.folder, "resolver.conf").read_text()
        assert "system_account: APQ" in config
        nodes = [site.node(binary, "n%d" % at, config.replace("./jwt", site.store("jwt%d" % at)) +
                           '\ncluster { name: C, listen: "127.0.0.1:%d", routes: ["nats://127.0.0.1:%d"] }\n' % (site.ports[at], site.ports[0]), "",
                           base_args=("-a", "127.0.0.1", "-p", str(site.ports[2 + at]))) for at, binary in enumerate(binaries)]
        until("a route", lambda: nodes[0].page("/varz")["remotes"] == 1)
        run("nsc", "push", "--all")
        user = ml_dsa.User.of_creds(pathlib.Path(site.folder, "shop.creds").read_text())
        comes_to_reach(*(until("a login", lambda node=node: site.client(node, user)) for node in nodes), "a")
        run("nsc", "add", "user", "--account", "shop", "--name", "older", "--alg", "ed25519")
        run("nsc", "generate", "creds", "--account", "shop", "--name", "older", "--output-file", "older.creds")
        run("nats", "-s", url, "--creds", "older.creds", "publish", "a", "b")
        run("nsc", "generate", "creds", "--account", "SYS", "--name", "sys", "--output-file", "sys.creds")
        with subprocess.Popen(["ringbus-monitor", "-s", url, "-creds", "sys.creds", "-port", "0"], cwd=site.folder, stderr=subprocess.PIPE, text=True) as monitor:
            started = any("The dashboard is at" in line for line in monitor.stderr)
            monitor.kill()
        assert started, "nats.go cannot log in"
