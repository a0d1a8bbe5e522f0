"""What is withdrawn ends: every grant, everything that can hold it, and reload, push and expiry. Holders of other grants go on.

Expiry is timed. nats-server lets many of these holders go on (docs/differences.md), so nothing is recorded.
"""

import dataclasses
import functools
import hashlib
import itertools
import json
import pathlib
import subprocess

import pytest

from harness import bindings, configs, leaves, timing
from harness.configs import HASH, tls_block
from harness.leaves import leafs_of, wait_leafs
from harness.listeners import OF_SERVERS, OF_USERS, Listeners, Proof
from harness.marks import each
from harness.operators import comes_to_reach
from harness.sites import Site
from harness.superclusters import settle
from harness.tokens import JETSTREAM, Key, now, scope

pytestmark = pytest.mark.paired
EXPIRY = pytest.param("expiry", marks=pytest.mark.timed)

JOE, ANN = Proof("joe", "joe", cert="client"), Proof("ann", "ann", cert="peer")
LEAFS, OWN_TLS = ["leaf", "leaf over WebSocket"], ["client", "MQTT", "leaf"]
SIGNING = [listener for listener in OF_USERS if "MQTT" not in listener]
LIFE_SECONDS = 6  # of what expires
_numbers = itertools.count()


@functools.cache
def pin(certs, name):
    key = subprocess.run(["openssl", "pkey", "-in", "%s/%s-key.pem" % (certs, name), "-pubout", "-outform", "der"], capture_output=True, check=True)
    return hashlib.sha256(key.stdout).hexdigest()


def pinned(certs, *names):
    return "pinned_certs: %s" % json.dumps([pin(certs, name) for name in names])


def login(text):
    return "authorization { %s }\n" % text


def accounts(joe="user: joe, password: joe", in_b="", more=""):
    return "accounts { A { jetstream: on, users: [{ user: ann, password: ann }%s] %s }, B { jetstream: on, users: [{ user: auth, password: auth }%s] } }\n" % (
        joe and ", { %s }" % joe, more, in_b and ", { %s }" % in_b)


def verify(grant, wrong, text):
    assert not wrong, "%s: %s: %s" % (grant, text, ", ".join(wrong))


def withdraw_login(site, grant, listeners, loser, keeper, change):
    """change(False) applies settings that withdraw nothing, change(True) takes the loser's login away. A proof may be None."""
    losers, keepers = ([site.admitted(listener, proof) for listener in listeners if proof] for proof in (loser, keeper))
    late = [site.peer(listener, loser) for listener in listeners if grant == "pinned certificate"]
    change(False)
    verify(grant, [peer.listener for peer in losers + keepers if not peer.answers()], "closed without a reason")
    change(True)
    timing.until(lambda: not any(peer.answers() for peer in losers))
    verify(grant, [peer.listener for peer in losers if peer.answers()], "stays")
    verify(grant, [peer.listener for peer in late if peer.log_in()], "gets in after an early handshake")
    verify(grant, [peer.listener for peer in keepers if not peer.answers()], "another's connection is closed")
    for peer in losers + keepers + late:
        peer.close()


# Logins of the configuration

@dataclasses.dataclass
class Row:
    grant: str
    before: dict
    after: dict  # the blocks that change
    listeners: list | None = None  # None: all
    loser: Proof | None = JOE
    keeper: Proof | None = ANN


def of_users(certs):
    usual, key, joe = {"top": accounts()}, Key("U"), "user: joe, password: joe"
    yield Row("user", usual, {"top": accounts("")})
    yield Row("password", usual, {"top": accounts("user: joe, password: new")})
    yield Row("account", usual, {"top": accounts("", joe)})
    yield Row("connection type", usual, {"top": accounts(joe + ", allowed_connection_types: [IN_PROCESS]")})
    yield Row("login without a proxy", usual, {"top": accounts(joe + ", proxy_required: true")})
    yield Row("nkey", {"top": accounts("nkey: " + key.public)}, usual, SIGNING, Proof(nkey=key.public, signer=key))
    yield Row("login by name", {"top": accounts("user: joe")}, {"leafnodes": "TLS(verify_and_map: true)"}, OF_USERS[:4], Proof("joe"))
    yield Row("login without a certificate", usual | {"leafnodes": "TLS()"}, {"leafnodes": "TLS(verify_and_map: true)"}, LEAFS, keeper=None)
    yield Row("room for leaf nodes", usual, {"top": accounts(more=", limits { max_leafnodes: 0 }")}, LEAFS, keeper=Proof("auth", "auth"))
    ann = "users: [{ user: ann, password: ann, account: A }%s]"
    yield Row("top level's user as a leaf node", usual, {"leafnodes": login(ann % "")}, LEAFS)
    yield Row("user of leaf nodes", usual | {"leafnodes": login(ann % ", { user: joe, password: joe }")}, {"leafnodes": login(ann % "")}, LEAFS)


def of_certificates(certs):
    def blocks(*names):
        tls = "TLS(verify: true, %s)" % pinned(certs, *names)
        return {"top": accounts() + tls, "mqtt": tls, "leafnodes": tls}
    yield Row("pinned certificate", blocks("client", "peer"), blocks("peer"), OWN_TLS)
    yield Row("connection in clear", blocks("peer") | {"top": accounts(), "leafnodes": ""}, blocks("peer"), ["client", "leaf"], keeper=None)
    yield Row("nothing, with a new verify", blocks("peer") | {"top": accounts() + "TLS()"}, {"top": accounts() + "TLS(verify: true)"}, ["client"], None)


def of_one_login(certs):
    yield Row("open port", {}, {"top": login("token: new")}, None, Proof(), None)
    yield Row("token", {"top": login("token: old")}, {"top": login("token: new")}, None, Proof(token="old"), None)
    yield Row("single user", {"top": login("user: joe, password: joe")}, {"top": login("user: joe, password: new")}, keeper=None)
    yield Row("open port for leaf nodes", {}, {"leafnodes": login("user: ann, password: ann")}, LEAFS, keeper=None)
    yield Row("account of leaf nodes", {"top": "accounts { A {}, B {} }", "leafnodes": login("account: A")}, {"leafnodes": login("account: B")}, LEAFS, keeper=None)


def of_servers(certs):
    def row(grant, before, after, **proofs):
        return Row(grant, {"cluster": before, "gateway": before}, {"cluster": after, "gateway": after}, ["route", "gateway"], **proofs)
    hashed, mapped = login('user: joe, password: "%s"' % HASH), login('user: "%s", password: none') + "TLS(verify_and_map: true)"
    yield row("open port", "", login("user: ann, password: ann"))
    yield row("password", login("user: joe, password: joe"), login("user: joe, password: new"), keeper=None)
    yield row("hashed password", hashed, login("user: joe, password: new"), loser=Proof("joe", "secret"), keeper=None)
    yield row("open port, to one who knows the hash", "", hashed, loser=Proof("joe", HASH), keeper=None)
    yield row("nothing, as the port opens", login("user: ann, password: ann"), "", loser=None)
    yield row("pinned certificate", "TLS()", "TLS(%s)" % pinned(certs, "peer"))
    yield row("connection in clear", "", "TLS(%s)" % pinned(certs, "peer"), keeper=None)
    yield row("connection without a certificate", "", "TLS()", keeper=None)
    yield row("any certificate", "TLS()", mapped % "localhost")
    yield row("mapped certificate", mapped % "derek@example.org", mapped % "localhost", keeper=None)
    yield row("unknown host", "TLS()", "TLS(verify_cert_and_check_known_urls: true)", keeper=None)


def run_rows(site, rows):
    for row in rows:
        site.configure(**row.before)
        withdraw_login(site, row.grant, row.listeners or site.listeners, row.loser, row.keeper,
                       lambda withdrawn: site.configure(**row.before | (row.after if withdrawn else {})))


@pytest.mark.parametrize("rows", [of_users, of_certificates, of_one_login, of_servers])
def test_configured(binary, certs, rows):
    with Listeners(binary, certs, OF_SERVERS if rows is of_servers else OF_USERS) as site:
        run_rows(site, rows(certs))


@each("listeners", {"users": OF_USERS, "servers": OF_SERVERS})
def test_authorities(binary, certs, listeners):
    """One authority goes, and the other is issued anew with its key."""
    with Listeners(binary, certs, listeners) as site:
        both, renewed, tls = site.folder + "/both.pem", site.folder + "/renewed.pem", "TLS(verify: true)"
        pathlib.Path(both).write_text("".join(pathlib.Path(certs, name).read_text() for name in ("ca.pem", "other-ca.pem")))
        subprocess.run(["openssl", "x509", "-in", certs + "/ca.pem", "-signkey", certs + "/ca-key.pem", "-days", "9", "-out", renewed], capture_output=True, check=True)
        before = dict.fromkeys(("mqtt", "leafnodes", "cluster", "gateway"), tls) | {"top": accounts() + tls, "ca_file": both}
        run_rows(site, [Row("authority", before, {"ca_file": renewed}, OWN_TLS if listeners is OF_USERS else ["route", "gateway"], Proof("joe", "joe", cert="other-client"))])


def test_configured_callout(binary, certs):
    with Listeners(binary, certs) as site:
        issuer, joe, own = Key("A"), "user: joe, password: joe", Proof("auth", "auth")

        def top(text):
            return {"top": text + login("auth_callout { issuer: %s, account: B, auth_users: [auth] }" % issuer.public)}
        usual = top(accounts())
        site.configure(**usual)
        site.serve_callout("auth", issuer, lambda service, request: service.user(request, "A"))
        run_rows(site, [Row("server's tags", usual, top(accounts() + "server_tags: [new]\n"), keeper=own),
                        Row("login without a proxy", usual, top(accounts(joe + ", proxy_required: true")), keeper=own),
                        Row("user", usual, top(accounts("")), keeper=own),
                        Row("callout for leaf nodes", usual, {"leafnodes": login("user: ann, password: new")}, LEAFS, keeper=None),
                        Row("nothing, with other permissions", usual, top(accounts(joe + ", permissions { publish: a }")), loser=None, keeper=JOE)])


# Logins by JWT

class Signed(Listeners):
    """Puts JWTs in force by a reload, or else by a push."""

    def __init__(self, binary, certs, means):
        super().__init__(binary, certs)
        self.means, self.known = means, {}
        self.configure(top=self.config("one", kind="MEMORY" if means == "reload" else "full"))

    def apply(self, *changed):
        self.known |= {account.public: account for account in changed}
        if self.means == "reload":
            self.configure(top=self.config("one", self.known.values(), "MEMORY"))
        else:
            for account in changed:
                self.push(self.server, account)

    def remove(self, account):
        del self.known[account.public]
        if self.means == "reload":
            self.apply()
        else:
            self.delete(self.server, account)


def bearer(account, *args, **options):
    return Proof(jwt=account.user(*args, bearer_token=True, **options).jwt)


@pytest.mark.parametrize("means", ["reload", "push", EXPIRY])
def test_jwts(binary, certs, means):
    """A row says whether a callout decides, and what the account of the client's own JWT then becomes; None: it is removed."""
    with Signed(binary, certs, means) as site:
        home, signer, answerer, user = site.account(limits=JETSTREAM), Key("A"), Key("A"), Key("U")
        rows = [(grant, delegated, claims) for delegated in (False, True) for grant, claims in (
            [("user", {}), ("account", {})] if means == "expiry" else
            [("user", {"revocations": {user.public: now() + 3600}}), ("signing key", {"signing_keys": [answerer.public]}),
             ("scope", {"signing_keys": [scope(signer), answerer.public]}), ("bearer", {"limits": {"disallow_bearer": True}}), ("account", None)])]
        service = home.user()
        callout = {"auth_users": [service.public], "allowed_accounts": [home.public]}
        if means != "expiry":
            rows += [("login without a callout", False, {"authorization": callout}), ("callout", True, {"authorization": {}}),
                     ("service's key", True, {"signing_keys": [signer.public]})]
            rows += [(name, True, {"authorization": callout | {name: value}}) for name, value in (
                ("allowed_accounts", []), ("auth_users", [Key("U").public]), ("xkey", Key("X").public))]
        for grant, delegated, claims in rows:
            life = {"exp": now() + LIFE_SECONDS} if means == "expiry" else {}
            account = site.account(limits=JETSTREAM, signing_keys=[signer.public, answerer.public], authorization=callout if delegated else {})
            site.apply(home, account)
            if delegated:
                service.jwt = account.claims(service.public)
                site.serve_callout(service, answerer, lambda _, request: home.claims(request["user_nkey"]))

            def change(withdrawn):
                if not withdrawn:
                    site.apply(home.change(), account.change())
                elif claims is None:
                    site.remove(account)
                else:
                    site.apply(account.change(top=life if grant == "account" else {}, **claims))
            loser = Proof(jwt=account.claims(user.public, signer, bearer_token=True, top=life if grant == "user" else {}))
            withdraw_login(site, grant + " of a callout" * delegated, OF_USERS, loser, bearer(account if grant == "user" else home), change)


# Imports and permissions

EXPORTS = [("stream", "news", None), ("stream", "copies.>", None), ("service", "help", None), ("service", "$JS.FC.>", None),
           ("service", "$JS.API.CONSUMER.>", "owner.CONSUMER.>")]


def api(client, subject, **request):
    answer = client.ask(subject, request)
    assert "error" not in answer, "%s: %s" % (subject, answer)
    return answer


def hears(client, sid):
    return lambda text: client.answers() and any(body.endswith(text) for body in client.bodies(sid))


def subscribers(site, proof):
    """Holders by name. Each is a function that tells whether a message has reached it."""
    return {listener: site.admitted(listener, proof).subscribe("news").has for listener in OF_USERS}


def consumers(client, prefix):
    name = "c%d" % next(_numbers)
    for kind, config in (("push", {"deliver_subject": "copies.push" + name}), ("pull", {})):
        client.sub(kind, "copies." + kind + name)
        api(client, "%s.CONSUMER.CREATE.NEWS.%s" % (prefix, kind + name), stream_name="NEWS", config={"durable_name": kind + name, "ack_policy": "none"} | config)
    client.pub("%s.CONSUMER.MSG.NEXT.NEWS.pull%s" % (prefix, name), b'{"batch":1000000}', "copies.pull" + name)
    return {"push consumer": hears(client, "push"), "waiting pull": hears(client, "pull")}


def importers(site, proof, client, owner):
    origin, name = {"name": "NEWS", "external": {"api": "owner", "deliver": "copies.to"}}, "i%d" % next(_numbers)
    holders = subscribers(site, proof) | consumers(client, "owner")

    def has_stored(stream, text):
        return "".join(client.gather("$JS.API.DIRECT.GET.%s.news" % stream, "", len)).endswith(text)

    def is_served(text):
        client.pub("help", (name + text).encode())
        return client.answers() and hears(owner, "help")(name + text)
    for stream, config in (("mirror", {"mirror": origin}), ("source", {"sources": [origin]}), ("stream", {"subjects": ["news"]})):
        api(client, "$JS.API.STREAM.CREATE." + stream, name=stream, storage="memory", allow_direct=True, **config)
        holders[stream] = functools.partial(has_stored, stream)
    return holders | {"caller": is_served}


def make_owner(client):
    api(client, "$JS.API.STREAM.CREATE.NEWS", name="NEWS", subjects=["news"], storage="memory")
    client.sub("help", "help")
    return client


def withdraw_messages(grant, owner, losers, keepers, withdraw):
    def spread(holders, repeats=False):
        text = "text%d." % next(_numbers)
        owner.pub("news", text.encode())
        timing.until(lambda: all(has(text) for has in holders.values()) or repeats and owner.pub("news", text.encode()))
        verify(grant, [name for name, has in holders.items() if not has(text)], "a permitted message is missing")
        return text
    spread(losers, True)
    spread(keepers, True)
    withdraw()
    text = spread(keepers)
    verify(grant, [name for name, has in losers.items() if has(text)], "goes on")


def test_configured_imports(binary, certs):
    def top(*names):
        """Each reload changes the imports of the account that keeps them, and two of these overlap."""
        exports = [{kind: subject, "accounts": names} | ({"response_type": "stream"} if to else {}) for kind, subject, to in EXPORTS]
        imports = [{kind: {"account": "own", "subject": subject}} | ({"to": to} if to else {})
                   for kind, subject, to in [*EXPORTS, ("stream", "copies.to.>", None), ("stream", "copies.%d" % len(names), None)]]
        return "accounts: " + json.dumps({name: {"jetstream": True, "users": [{"user": name, "password": name}], "imports": imports * (name in names),
                                                 "exports": exports * (name == "own")} for name in ("own", "joe", "ann")}, indent=1)
    with Listeners(binary, certs) as site:
        site.configure(top=top("joe", "ann"))
        owner = make_owner(site.client(site.server, "own"))
        losers, keepers = (importers(site, proof, site.client(site.server, proof.user), owner) for proof in (JOE, ANN))
        withdraw_messages("export", owner, losers, keepers, lambda: site.configure(top=top("ann")))


@pytest.mark.parametrize("means", ["reload", "push", EXPIRY])
def test_signed_imports(binary, certs, means):
    with Signed(binary, certs, means) as site:
        exporter = site.account(limits=JETSTREAM)

        def export(**more):
            site.apply(exporter.change(exports=[{"type": kind, "subject": subject} | ({"response_type": "Stream"} if to else {}) | more for kind, subject, to in EXPORTS]))

        def take(account, activated, **top):
            site.apply(account.change(imports=[
                {"type": kind, "subject": subject, "account": exporter.public} | ({"local_subject": to} if to else {})
                | ({"token": exporter.activation(account, subject, kind, **top)} if activated else {}) for kind, subject, to in EXPORTS]))

        def holders(account, activated):
            take(account, activated)
            return importers(site, bearer(account), site.client(site.server, account), owner)

        def expire(account):
            take(account, True, exp=now() + 2)
            timing.pause(4)
        rows = [("activation", True, expire)] if means == "expiry" else [
            ("public export", False, lambda _: export(token_req=True)), ("import", False, lambda account: site.apply(account.change(imports=[]))),
            ("activation", True, lambda account: export(token_req=True, revocations={account.public: now() + 3600}))]
        export()
        owner = make_owner(site.client(site.server, exporter))
        keepers = holders(site.account(limits=JETSTREAM), True)
        for grant, activated, withdraw in rows:
            export(token_req=activated)
            account = site.account(limits=JETSTREAM)
            withdraw_messages(grant, owner, holders(account, activated), keepers, lambda: withdraw(account))


@pytest.mark.parametrize("means", ["reload", "push"])
def test_permissions(binary, certs, means):
    """Of a configured user by a reload, and the default ones of an account by a push."""
    with Signed(binary, certs, means) if means == "push" else Listeners(binary, certs) as site:
        denied, account = {"deny": ["news", "copies.>"]}, site.account(limits=JETSTREAM)
        if means == "push":
            site.apply(account)
            users = [account.user(bearer_token=True), account.user(bearer_token=True, sub={"allow": [">"]})]
            proofs = [Proof(jwt=user.jwt) for user in users]
        else:
            site.configure(top=accounts())
            users, proofs = ["joe", "ann"], [JOE, ANN]

        def withdraw():
            if means == "push":
                site.apply(account.change(default_permissions={"sub": denied}))
            else:
                site.configure(top=accounts("user: joe, password: joe, permissions { subscribe: %s }" % json.dumps(denied)))
            wait_leafs(site.server, len(LEAFS))

        def session(proof, name, stored):
            def resume():
                return site.admitted("MQTT", proof, name=name, clean=False)
            peer = resume().subscribe("news", 1).subscribe("marker", 1)
            if stored:
                peer.client.disconnect()
            return resume if stored else lambda: peer
        owner, device = make_owner(site.client(site.server, users[1])), site.admitted("MQTT", proofs[1]).client
        losers, keepers = (subscribers(site, proof) | consumers(site.client(site.server, user), "$JS.API") for user, proof in zip(users, proofs))
        sessions = {(keeps, stored): session(proofs[keeps], "s%d%d" % (keeps, stored), stored) for keeps in (1, 0) for stored in (0, 1)}
        withdraw_messages("permission", owner, losers, keepers, withdraw)
        device.publish("news", "kept", 1)
        device.publish("marker", "marker", 1)
        for (keeps, stored), resume in sessions.items():
            peer = resume()
            assert timing.until(lambda: peer.has("kept" if keeps else "marker")) and peer.has("kept") == keeps, "a session with QoS 1 (stored: %d)" % stored


@pytest.mark.parametrize("means", ["reload", "push"])
def test_wills(binary, certs, means):
    """Of a connection, of a stored session, and one that is retained already. A new session makes the will of the stored one due."""
    with Signed(binary, certs, means) if means == "push" else Listeners(binary, certs) as site:
        account = site.account(limits=JETSTREAM)
        user = account.user(bearer_token=True)
        loser, keeper = (Proof(jwt=user.jwt), bearer(account)) if means == "push" else (JOE, ANN)
        rows = {"user": None} if means == "push" else {
            "user": accounts(""), "account": accounts("", "user: joe, password: joe"), "permission": accounts("user: joe, password: joe, permissions { publish: a }")}
        for grant, after in rows.items():
            def leave(proof, name, retain=False, **will):
                return site.admitted("MQTT", proof, name=grant + name, version=5, session_expiry=3600,
                                     will={"topic": "%s/%s" % (grant, name), "payload": name, "retain": retain} | will)

            def is_retained():
                message = reader.ask("$JS.API.STREAM.MSG.GET.$MQTT_rmsgs", {"last_by_subj": "$MQTT.rmsgs.%s.retained" % grant})
                return message.get("message", {}).get("data")
            if after:
                site.configure(top=accounts())
                reader = site.client(site.server, "ann")
                leave(loser, "retained", True).close()
                assert timing.until(is_retained), "the will is not retained"
            else:
                site.apply(account)
            watcher, connected = site.admitted("MQTT", keeper).subscribe(grant + ".+"), leave(loser, "connected")
            for proof, name in ((loser, "stored"), (keeper, "kept")):
                leave(proof, name, will_delay=3000).client.disconnect(4)
            if after:
                site.configure(top=after)
                assert timing.until(lambda: not is_retained()), "%s: the retained will stays" % grant
            else:
                site.apply(account.change(revocations={user.public: now() + 3600}))
            connected.close()
            for name in ("connected", "stored", "kept"):
                site.admitted("MQTT", keeper, name=grant + name, version=5)
            assert timing.until(lambda: watcher.has("kept")), "%s: another's will is lost" % grant
            verify(grant, [name for name in ("connected", "stored") if watcher.has(name)], "the will is published")


@pytest.mark.parametrize("means", ["push", EXPIRY])
def test_signed_wills(binary, certs, means):
    """A row has the options of the loser's JWT, and what the account becomes while the will waits."""
    with Signed(binary, certs, means) as site:
        signer, other = Key("A"), Key("A")
        keys = [scope(key, bearer_token=True, pub={"allow": [">"]}) for key in (signer, other)]
        rows = [("user", {"bearer_token": True, "top": {"exp": now() + LIFE_SECONDS}}, None)] if means == "expiry" else [
            ("scope", {"signer": signer, "scoped": True}, {"signing_keys": [scope(signer, bearer_token=True, pub={"deny": [">"]}), keys[1]]}),
            ("default permissions", {"bearer_token": True}, {"default_permissions": {"pub": {"deny": ["will.lost", "will.scoped"]}}})]
        for grant, options, claims in rows:
            account = site.account(limits=JETSTREAM, signing_keys=keys)
            site.apply(account)
            proofs = {"lost": Proof(jwt=account.user(**options).jwt), "plain": bearer(account), "scoped": Proof(jwt=account.user(other, True).jwt)}
            for name, proof in proofs.items():
                site.admitted("MQTT", proof, name=name, version=5, session_expiry=3600,
                              will={"topic": "will/" + name, "payload": name, "will_delay": 3000}).client.disconnect(4)
            watcher = site.admitted("MQTT", proofs["plain"]).subscribe("will.+")
            if claims:
                site.apply(account.change(**claims))
            else:
                site.admitted("MQTT", proofs["lost"], will={"topic": "will/connected", "payload": "connected"})
                assert timing.until(lambda: watcher.has("connected")), "no will reports the end of the connection"
                timing.pause(1)
            for name in proofs:
                site.admitted("MQTT", proofs["plain"], name=name, version=5)
            assert timing.until(lambda: watcher.has("plain") and watcher.has("scoped")), "%s: another's will is lost" % grant
            assert not watcher.has("lost"), "%s: the will is published" % grant


# Links that a server has dialled, and replication links

@pytest.mark.parametrize("kind, grant", [*itertools.product(("route", "gateway", "replication"), ("pin", "login")), ("leaf", "pin")])
def test_links(binary, certs, kind, grant):
    with Listeners(binary, certs) as site:
        site.shards = 1 if kind == "replication" else 2  # else the end of a route may close them before their own check

        def text(at, withdrawn=False):
            tls = tls_block(certs, more="verify: true, " * (kind == "leaf" and at) + pinned(certs, "client" if withdrawn else "peer"))
            terms = login("user: new, password: new" * withdrawn) if grant == "login" else login("") + tls
            port, other = site.ports[at], '"nats://127.0.0.1:%d"' % site.ports[1 - at]
            dials = at == (grant == "login")
            if kind == "leaf":
                return leaves.block(remotes=[leaves.remote(site.ports[1], more=tls)]) if dials else leaves.block(port, more=tls)
            if kind == "gateway":
                return 'gateway { name: g%d, listen: "127.0.0.1:%d", gateways: [%s]\n%s }' % (at, port, "{ name: g%d, url: %s }" % (1 - at, other) * dials, terms)
            return site.jetstream("n%d" % at) * (kind == "replication") + 'cluster { name: C, listen: "127.0.0.1:%d", routes: [%s]\n%s }' % (
                port, other * (dials or kind == "replication"), terms)

        def count():
            if kind == "gateway":
                return sum(len(own.page("/gatewayz").get(key) or ()) for key in ("inbound_gateways", "outbound_gateways"))
            return len(leafs_of(own)) if kind == "leaf" else own.page("/routez")["num_routes"]
        other, own = (site.node(binary, "n%d" % at, text(at)) for at in (1, 0))
        clients = [site.client(node, "a") for node in (own, other)]
        comes_to_reach(*clients, "before")
        if kind == "replication":
            assert timing.until(lambda: own.page("/jsz").get("meta_cluster", {}).get("leader")), "no meta leader"
        own.rewrite(configs.ACCOUNTS + text(0))
        comes_to_reach(*clients, "still")
        assert "authentication error" not in own.log() and "not pinned" not in own.log(), "closed without a reason"
        own.rewrite(configs.ACCOUNTS + text(0, True))
        if kind == "replication":
            own.wait_log("Connection for frames closed: " + ("Authentication" if grant == "login" else "TLS"))
        else:
            assert timing.until(lambda: count() == 0), "the link stays"
        node, at = (other, 1) if grant == "login" else (own, 0)
        node.rewrite(configs.ACCOUNTS + text(at, grant == "login"))
        comes_to_reach(*clients, "again")


def check_discovered(binary, certs, kind, old, order, staged):
    """All know only the seed n0. The stranger n3 lets everybody in. `staged`: the others' URL has the new login from the start."""
    with Listeners(binary, certs) as site:
        def text(at, password):
            given_as = "new" if staged and at < 3 else password
            url = leaves.url(site.ports[0], given_as and "user:" + given_as)
            terms = 'listen: "127.0.0.1:%d"\n%s' % (site.ports[at], login("user: user, password: " + password if password and at < 3 else ""))
            if kind == "gateway":
                # The stranger's TLS fails, so only the seed sees its login.
                fails = "".join(", { name: n%d, url: %s, %s }" % (to, leaves.url(site.ports[to], ""), tls_block(certs)) for to in (1, 2) if at == 3)
                return "gateway { name: n%d, gateways: [%s], %s }" % (at, "{ name: n0, url: %s }" % url * (at > 0) + fails, terms)
            return "cluster { name: C, routes: [%s], %s }" % (url * (at > 0), terms)

        def reached(node):
            if kind == "gateway":
                return set(node.page("/gatewayz").get("outbound_gateways") or ())
            return {route["remote_name"] for route in node.page("/routez").get("routes") or ()}

        def await_mesh(members):
            names = {node.name for node in members}
            assert timing.until(lambda: all(reached(node) == names - {node.name} for node in members[:3])), \
                "no mesh of %s: %s" % (sorted(names), [reached(node) for node in members])
        nodes = []
        for at in range(4):
            nodes.append(site.node(binary, "n%d" % at, text(at, old)))
            await_mesh(nodes)
        for at in order:
            nodes[at].rewrite(configs.ACCOUNTS + text(at, "new"))
            assert timing.until(lambda: "n3" not in reached(nodes[at])), "n%d keeps the stranger" % at
        await_mesh(nodes[:3])
        for sender, receiver in itertools.permutations([site.client(node, "a") for node in nodes[:3]], 2):
            comes_to_reach(sender, receiver, "from." + sender.node.name + receiver.node.name)
        verify("login", [node.name for node in nodes[:3] if "n3" in reached(node)], "dials the stranger again")


@pytest.mark.parametrize("kind", ["route", "gateway"])
@each("row", {"first login, seed last": ("", (1, 2, 0), False), "another login": ("old", (1, 0, 2), False), "staged login, seed first": ("", (0, 2, 1), True)})
def test_discovered(binary, certs, kind, row):
    check_discovered(binary, certs, kind, *row)


# Accounts that a leaf node link binds

class Bound(Site):
    """An edge and its hub. `ends` are the two servers with clients, between which all links of that kind lie."""

    def start(self, binary, kind, naming, **options):
        self.kind, self.options = kind, options
        port, other = self.ports[:2]
        self.texts = [leaves.block(port), ""]
        if kind == "WebSocket":
            self.texts[0] = leaves.block(other) + 'websocket { listen: "127.0.0.1:%d", no_tls: true }\n' % port
        beside = [None, None]
        if kind == "routes":
            for side, ports in enumerate((self.ports[2:4], self.ports[4:6])):
                self.texts[side] += leaves.cluster("c%d" % side, ports, 0)
                beside[side] = leaves.cluster("c%d" % side, ports, 1) + leaves.block(other) * (side == 0)
        elif kind == "gateway":
            gateway = 'gateway { name: g%d, listen: "127.0.0.1:%d", gateways: [{ name: g0, url: "nats://127.0.0.1:%d" }] }\n'
            self.texts[0] += gateway % (0, self.ports[2], self.ports[2])
            beside[0] = gateway % (1, self.ports[3], self.ports[2])
        self.hub = self.node(binary, "hub", self.hub_text(naming), "")
        logins = {local: "for" + local for local in naming} | {"ADMIN": "SYS"}
        if kind == "chain":
            turned = {"A": "C", "B": "A", "ADMIN": "ROOT"}
            self.node(binary, "middle", leaves.block(other, bindings.remotes(port, {turned[local]: user for local, user in logins.items()})), bindings.accounts("ROOT"))
            port, logins = other, {local: turned[local] for local in logins}
        dials = leaves.block(remotes=bindings.remotes(port, logins, "ws" if kind == "WebSocket" else "nats", "hub: true" * (kind == "dialled by the hub")))
        edge = self.node(binary, "edge", self.texts[1] + dials, bindings.accounts("ADMIN", **options))
        if beside[1]:
            self.node(binary, "edge1", beside[1] + dials, bindings.accounts("ADMIN", **options))
        self.ends = self.node(binary, "hub1", beside[0], bindings.accounts(**options)) if beside[0] else self.hub, edge
        self.admins = [self.client(node, user) for node, user in zip(self.ends, ("SYS", "ADMIN"))]

    def hub_text(self, naming):
        return bindings.accounts(logins={"for" + local: remote for local, remote in naming.items()}, **self.options) + self.texts[0]

    def pairs(self, naming):
        """Returns the sides and names of bound accounts in both directions, once their links are up."""
        for local, remote in naming.items():
            with self.client(self.ends[0], remote) as far, self.client(self.ends[1], local) as near:
                settle([far, near])
        settle(self.admins)
        return {(1, local, remote) for local, remote in naming.items()} | {(0, remote, local) for local, remote in naming.items()}


def check_bound(site, naming):
    """Events, requests to an export and lists of connections pass between bound accounts, and no others."""
    pairs, tag = site.pairs(naming), "r%d" % next(_numbers)
    places = list(itertools.product((0, 1), bindings.NAMES))
    watchers = {(side, name): site.client(site.ends[side], name) for side, name in places}
    for (_, name), client in watchers.items():
        client.sub(tag, "$SYS.ACCOUNT.%s.CONNECT" % name)
        client.flush()
    for admin in site.admins:
        admin.sub(tag, "help.*")
    settle(site.admins)
    for side, name in places:
        client = site.client(site.ends[side], name, name="%s %d %s" % (tag, side, name))
        client.pub("help", b"%d %s" % (side, name.encode()), "answer")
        client.flush()
    settle(site.admins)

    def strangers(side, clients):
        return {client["name"][-1] for client in clients if client.get("name", "").startswith("%s %d" % (tag, 1 - side))}
    for (side, name), watcher in watchers.items():
        bound = {other for at, own, other in pairs if (at, own) == (side, name)}
        timing.until(lambda: strangers(side, [event["client"] for event in bindings.documents(watcher, tag)]) >= bound)
        clients = [event["client"] for event in bindings.documents(watcher, tag)]
        assert strangers(side, clients) == bound and {client["acc"] for client in clients} == {name}, "events of %s at %d: %s" % (name, side, clients)
        asked = {body[-1]: body for subject, _, body in site.admins[side].got[tag] if subject == "help." + name and body[-3] != str(side)}
        assert asked.keys() == bound and all('"acc":"%s"' % name in body for body in asked.values()), "requests of %s at %d: %s" % (name, side, asked)
        if site.kind == "routes":  # a single server asks no others
            def listed(answer):
                return strangers(side, answer["data"].get("connections") or ())
            answers = bindings.comes_to_answer(watcher, "$SYS.REQ.ACCOUNT.PING.CONNZ", lambda answer: listed(answer) == bound)
            assert all(listed(answer) <= bound for answer in answers), "connections of %s at %d" % (name, side)


LINKS = pytest.mark.parametrize("kind", ["TCP", "WebSocket", "dialled by the hub", "routes", "gateway", "chain"])


@LINKS
@each("naming", bindings.NAMINGS)
def test_bindings(binary, kind, naming):
    """Then the hub gives the login of the edge's account A to another account."""
    with Bound(6) as site:
        site.start(binary, kind, naming)
        check_bound(site, naming)
        site.hub.rewrite(site.hub_text(naming | {"A": "C"}))
        check_bound(site, naming | {"A": "C"})


@LINKS
def test_bound_limits(binary, kind):
    """The edge's clients fill the account to which they are bound, and only while they are."""
    def admits(name):
        with site.try_login(site.ends[0], name) as client:
            return client.admitted

    def fill():
        """The edge closes clients while it counts one of the hub."""
        clients[:] = [client for client in clients if client.answers()]
        if len(clients) < 5:
            clients.append(site.try_login(site.ends[1], "A"))
    with Bound(6) as site:
        site.start(binary, kind, {"A": "B"}, limits={"max_connections": 5})
        site.pairs({"A": "B"})
        clients = []
        for full, free in ("BC", "CB"):
            site.hub.rewrite(site.hub_text({"A": full}))
            assert timing.until(lambda: fill() or (len(clients) == 5 and not admits(full))), full + " has room"
            assert admits("A") and timing.until(lambda: admits(free)), "another account is full"
