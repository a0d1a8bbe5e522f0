"""Every listener, every way to define a user, and every proof: who gets in, and into which account; compared with nats-server.

A record has one word for each listener, in the order of listeners.py: the account, "in" for a server, or "-" for a refusal.
nats-server takes a replication link for a route or gateway.
"""

import pytest

from harness import checks, timing
from harness.configs import HASH
from harness.listeners import OF_SERVERS, OF_USERS, Listeners, Proof
from harness.marks import each
from harness.tokens import JETSTREAM, Account, Key, Operator, scope

pytestmark = pytest.mark.paired

KEY, OTHER_KEY, ISSUER = Key("U"), Key("U"), Key("A")
MAIL = "derek@example.org"  # in the certificate "client"
MAP, VERIFY = "TLS(verify_and_map: true)", "TLS(verify: true)"
# Where ringbus answers otherwise than the recording (docs/differences.md).
DIFFERENT = {"all map, with no_auth_user: address, no CONNECT": "- - - - - -"} | {
    "leaf nodes map, with a single user: address, " + proof: "- - - - A -" if proof in ("right", "alone") else "- - - - - -"
    for proof in ("none", "wrong", "nobody's", "another's", "right", "alone")}


# The ways to define a user, each with its proofs

def nobody(cert=""):
    return {"none": Proof(cert=cert), "no CONNECT": Proof(cert=cert, connects=False)}


def password(name, cert=""):
    secrets = {"none": "", "wrong": "secre", "the hash": HASH, "another's": "other", "right": "secret"}
    return {proof: Proof(name, secret, cert=cert) for proof, secret in secrets.items()} | {"no name": Proof("", "secret", cert=cert)}


def token():
    return {proof: Proof(token=secret) for proof, secret in {"wrong": "secre", "the hash": HASH, "another's": "other", "right": "secret"}.items()}


def signature(key, **shown):
    return {proof: Proof(signer=signer, **shown) for proof, signer in {"none": None, "wrong": Key("U"), "another's": OTHER_KEY, "right": key}.items()}


def nkey():
    return signature(KEY, nkey=KEY.public) | {"as a name": Proof(KEY.public)}


def certificate(name, cert, secret=""):
    shown = {"none": "", "wrong": "other-client", "nobody's": "client-multi", "another's": "peer", "right": cert}
    return {proof: Proof(name, secret, cert=one) for proof, one in shown.items()} | {"alone": Proof(cert=cert)}


# The configurations

def accounts(*users):
    return """accounts { A { jetstream: on, users: [%s] }
B { jetstream: on, users: [{ user: other, password: other }, { nkey: %s }, { user: "CN=peer,O=ringbus tests" }] } }
""" % (", ".join("{ %s }" % user for user in users), OTHER_KEY.public)


def login(text):
    return "authorization { %s }\n" % text


def of_users():
    """Name, blocks, and ways."""
    joe, hashed = "user: joe, password: secret", 'user: hashed, password: "%s"' % HASH
    types = ("STANDARD", "WEBSOCKET", "MQTT", "MQTT_WS", "LEAFNODE", "LEAFNODE_WS")
    yield "single user", {"top": login(joe)}, {"password": password("joe"), "token": token()}
    yield "token", {"top": login('token: "%s"' % HASH)}, {"password": password("joe"), "token": token()}
    yield "users", {"top": accounts(joe, hashed, "nkey: " + KEY.public, "user: bare", "user: proxied, password: secret, proxy_required: true", *(
        "user: %s, password: secret, allowed_connection_types: [%s]" % (one, one) for one in types))}, {
            "password": password("joe"), "bcrypt": password("hashed"), "nkey": nkey(), "no password": password("bare"), "proxy": password("proxied"),
            "token": token(), "types": {one: Proof(one, "secret") for one in types}}
    yield "no_auth_user", {"top": accounts(joe) + "no_auth_user: joe"}, {"password": password("joe"), "token": token()}
    yield "no_auth_user of listeners", {"top": accounts(joe), "websocket": "no_auth_user: joe", "mqtt": "no_auth_user: other"}, {"password": password("joe")}
    yield "logins of listeners", {"top": login("user: other, password: other"), "websocket": login(joe), "mqtt": login("token: secret"), "leafnodes": login(hashed)}, {
        "password": password("joe"), "bcrypt": password("hashed"), "token": token(), "top level": password("other")}
    yield "nkey of leaf nodes", {"top": accounts(), "leafnodes": login("account: A, nkey: " + KEY.public)}, {"nkey": nkey(), "top level": password("other")}
    yield "users of leaf nodes", {"top": accounts() + "no_auth_user: other", "leafnodes": login("users: [{ %s, account: A }, { %s, account: B }]" % (joe, hashed))}, {
        "password": password("joe"), "bcrypt": password("hashed")}
    mapped = accounts(joe, 'user: "%s"' % MAIL, "user: \"CN=peer\", password: secret")
    ways = {"address": certificate(MAIL, "client"), "subject and password": certificate("CN=peer", "peer-name", "secret"),
            "password": {"right": Proof("joe", "secret", cert="client-multi")}}
    yield "clients map", {"top": mapped + MAP}, ways
    yield "WebSocket maps", {"top": mapped, "websocket": MAP}, ways
    yield "MQTT maps", {"top": mapped, "mqtt": MAP, "websocket": VERIFY}, ways
    yield "leaf nodes map", {"top": mapped.replace("CN=peer,O=ringbus tests", "O=ringbus tests, CN=peer"), "leafnodes": MAP, "websocket": VERIFY}, ways
    yield "leaf nodes map to their users", {"top": accounts("user: bare"), "leafnodes": login('users: [{ user: "%s", account: A }]' % MAIL) + MAP}, {
        "address": certificate(MAIL, "client"), "no password": {"none": Proof("bare")}}
    yield "leaf nodes map, with a single user", {"top": accounts(), "leafnodes": login('user: "%s", account: A' % MAIL) + MAP}, {"address": certificate(MAIL, "client")}
    yield "all map, with no_auth_user", {"top": mapped + "no_auth_user: other\n" + MAP, "websocket": MAP, "mqtt": MAP, "leafnodes": MAP}, {
        "nobody's certificate": nobody("client-multi"), "address": nobody("client")}


def of_servers():
    for name, text, ways in (
            ("password", login("user: joe, password: secret"), {"password": password("joe"), "token": token(), "a client": password("other")}),
            ("bcrypt", login('user: joe, password: "%s"' % HASH), {"password": password("joe")}),
            ("certificate", "TLS()", {"address": certificate(MAIL, "client")}),
            ("mapped", login('user: "%s", password: secret' % MAIL) + MAP, {"address": certificate(MAIL, "client", "secret")})):
        yield "servers by " + name, {"top": accounts() + "no_auth_user: other", "cluster": text, "gateway": text}, ways


# The run

def account_of(site, peer):
    if peer.listener in OF_SERVERS:
        return "in"
    path, key = ("/leafz", "leafs") if "leaf" in peer.listener else ("/connz?auth=1", "connections")
    found = timing.until(lambda: [one for one in site.server.page(path)[key] or () if one["port"] == peer.sock.getsockname()[1]])
    return found[0].get("account", "$G")


def outcome(site, listener, proof, names):
    peer = site.peer(listener, proof)
    account = account_of(site, peer) if peer.log_in() else "-"
    peer.close()
    return names.get(account, account)


def compare(site, name, ways, names=()):
    found = {"%s, %s" % (way, label): " ".join(outcome(site, listener, proof, dict(names)) for listener in site.listeners)
             for way, proofs in ({"nobody": nobody()} | ways).items() for label, proof in proofs.items()}
    if not site.server.ringbus:
        checks.expect_recorded("login_matrix", name, found)
        return
    wanted = checks.recording("login_matrix") | DIFFERENT
    wrong = ["%s: %s, not %s" % (key, got, want) for key, got in found.items() if got != (want := wanted["%s: %s" % (name, key)])]
    assert not wrong, "\n  ".join([", ".join(site.listeners), *wrong])


def check_configured(binary, certs, listeners, name, parts, ways):
    with Listeners(binary, certs, listeners) as site:
        site.configure(**parts)
        compare(site, name, ways)


def knows(request):
    return (request["connect_opts"].get("user"), request["connect_opts"].get("pass")) == ("joe", "secret")


def test_callout(binary, certs):
    with Listeners(binary, certs) as site:
        site.configure(top=accounts("user: ann, password: secret") + login("auth_callout { issuer: %s, account: B, auth_users: [other] }" % ISSUER.public))
        site.serve_callout("other", ISSUER, lambda service, request: knows(request) and service.user(request, "A"))
        compare(site, "callout", {"the service's": password("joe"), "configured": password("ann"), "auth_users": password("other")})


def test_operator(binary, certs):
    with Listeners(binary, certs) as site:
        plain, scoped = Key("A"), Key("A")
        app, auth = site.account(limits=JETSTREAM, signing_keys=[plain.public, scope(scoped)]), site.account()
        service, sentinel = auth.user(), auth.user(bearer_token=True)
        auth.change(authorization={"auth_users": [service.public], "allowed_accounts": [app.public]})
        site.configure(top=site.config("one", [app, auth], "MEMORY"))
        site.serve_callout(service, auth, lambda _, request: knows(request) and app.claims(request["user_nkey"]))
        users = {"JWT": app.user(), "signing key": app.user(plain), "scope": app.user(scoped, True)}
        bearers = {"wrong": app.user(Key("A"), bearer_token=True), "another's": Account(Operator()).user(bearer_token=True),
                   "expired": app.user(bearer_token=True, top={"exp": 1}), "right": app.user(bearer_token=True)}
        compare(site, "operator", {way: signature(user, jwt=user.jwt) for way, user in users.items()} | {
            "bearer": {proof: Proof(jwt=user.jwt) for proof, user in bearers.items()}, "nkey": signature(users["JWT"], nkey=users["JWT"].public),
            "callout": {proof: Proof(one.user, one.password, jwt=sentinel.jwt) for proof, one in password("joe").items()}}, {app.public: "A"})


@each("row", {row[0]: row for row in of_users()})
def test_users(binary, certs, row):
    check_configured(binary, certs, OF_USERS, *row)


@each("row", {row[0]: row for row in of_servers()})
def test_servers(binary, certs, row):
    check_configured(binary, certs, OF_SERVERS, *row)
