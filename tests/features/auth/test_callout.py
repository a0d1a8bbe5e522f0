"""Auth callout, with and without an operator. nats-server 2.15.3 passes these checks, too, but for the log, no_way_around and signers."""

import json
import pathlib
import time

import pytest

from harness import mqtt_wire, natsclient, timing, tokens
from harness.callout import REQUESTS, Service, config
from harness.configs import tls_block
from harness.leaves import block, cluster, remote, url
from harness.marks import each
from harness.natsclient import logged_in
from harness.operators import VIOLATION, OperatorSite, comes_to_reach, reaches
from harness.tokens import Key, now, scope

pytestmark = pytest.mark.paired
SEALED = {"plain": False, "sealed": True}


def start(site, binary, more="", xkey=None, text="", **options):
    issuer = Key("A")
    node = site.node(binary, "one", config(issuer.public, more + (xkey and "\nxkey: " + xkey.public or ""), **options) + text, "")
    return node, Service(site.try_login(node, "auth"), issuer, xkey)


def granted(site, node, service, name="joe", **options):
    client = site.try_login(node, name, waits=False)
    request = service.take()
    service.answer(request, jwt=service.user(request, **options))
    assert client.answers(), "the login is refused: %s" % client.got
    return client


def expect_refusal(node, client, reason):
    assert client.end() == VIOLATION
    assert not node.ringbus or reason in node.log(), "the log lacks %r" % reason


@pytest.mark.dealt_out
@each("sealed", SEALED)
def test_granted(binary, sealed):
    with OperatorSite(shards=4) as site:
        node, service = start(site, binary, "allowed_accounts: [APP]", sealed and Key("X"), "server_tags: [north]\n")
        client = site.try_login(node, "joe", waits=False, name="till", lang="c", version="1", auth_token="t", jwt="foreign")
        client.send(b"SUB early 1\r\nPUB early 2\r\nhi\r\n")
        request = service.take()
        assert request["connect_opts"] == {"user": "joe", "pass": "joe", "auth_token": "t", "name": "till", "lang": "c", "version": "1", "protocol": 1}
        assert request["client_info"] == {"host": "127.0.0.1", "id": client.info["client_id"], "user": "joe", "name": "till", "kind": "Client", "type": "nats"}
        assert {key: request["server_id"][key] for key in ("name", "id", "tags")} == {"name": "one", "id": client.info["server_id"], "tags": ["north"]}
        service.answer(request, jwt=service.user(request, top={"name": "Joe Doe"}, pub={"deny": ["no"]}))
        assert client.wait(lambda _: client.bodies("1")), "what came behind CONNECT is lost"
        about = client.ask("$SYS.REQ.USER.INFO")["data"]
        assert (about["user"], about["account"], about["permissions"]["publish"]["deny"]) == ("Joe Doe", "APP", ["no"])
        assert reaches(client, granted(site, node, service, "app"), "a"), "a configured user is not delegated"
        assert granted(site, node, service, top={"name": ""}).ask("$SYS.REQ.USER.INFO")["data"]["user"] == "joe"
        assert reaches(granted(site, node, service, subs=0), client, "b"), "a user without subscriptions cannot publish"
        assert site.try_login(node, "own").admitted and not service.client.got["auth"], "a user of another account is delegated"
        assert '"joe"' not in json.dumps(node.page("/connz?auth=1")).replace('"authorized_user": "joe"', ""), "the monitor shows the password"


def test_wrong_answers(binary):
    with OperatorSite() as site:
        node, service = start(site, binary)
        service.client.sub("refusals", "$SYS.ACCOUNT.CLIENT.AUTH.ERR")
        stranger, earlier = Key("A"), []

        def user(**options):
            return lambda request: service.token(request, jwt=service.user(request, **options))

        for make, reason in [
            (lambda request: service.token(request, error="no such\r\n[1] [INF] user"), "Auth callout service returned an error: no such"),
            (lambda request: b"", '"no reason supplied"'),
            (lambda request: b"yes", "expected 3 chunks"),
            (lambda request: service.user(request).encode(), 'its type is "user"'),
            (lambda request: service.token(request, stranger, jwt=service.user(request)), "signing key is unknown"),
            (lambda request: service.token(request, top={"aud": Key("N").public}, jwt=service.user(request)), "is not for server"),
            (lambda request: user()(earlier[0]), "is not for expected user"),
            (lambda request: service.token(request, jwt=service.user(earlier[0])), "Expected authorized user"),
            (user(signer=stranger), "Wrong issuer"),
            (user(account="NOBODY"), 'No valid account "NOBODY"'),
            (user(issuer_account=stranger.public), "attempted to use issuer_account"),
            (user(top={"exp": now() - 10}), "claim is expired"),
            (user(src=["10.0.0.0/8"]), "Bad src Ip"),
            (user(allowed_connection_types=["WEBSOCKET"]), "Connection type not allowed"),
        ]:
            client = site.try_login(node, "joe", waits=False)
            earlier.append(service.take())
            service.answer(earlier[-1], make(earlier[-1]))
            expect_refusal(node, client, reason)
        assert not node.ringbus or "\n[1] [INF]" not in node.log(), "a service has written a line of the log"
        assert service.client.wait(lambda client: len(client.bodies("refusals")) == len(earlier)), "advisories are missing"
        assert "no such" in json.loads(service.client.bodies("refusals")[0])["reason"], "the advisory lacks the reason"


def test_requests_stay_secret(binary):
    """A user that the service has placed in its own account reads no passwords, and answers nothing."""
    with OperatorSite() as site:
        node, service = start(site, binary)
        spy = granted(site, node, service, account="AUTH")
        spy.sub("all", ">")
        spy.flush()
        victim = site.try_login(node, "victim", waits=False)
        request = service.take()
        spy.pub(request["reply"], service.token(request, jwt=service.user(request)))
        spy.pub(REQUESTS, b"x")
        service.client.pub(REQUESTS, b"x")
        assert (len(spy.errors()), len(service.client.errors())) == (2, 1)
        service.answer(request, error="no")
        assert victim.end() == VIOLATION
        spy.flush()
        assert not [subject for subject in spy.subjects("all") if subject == REQUESTS or "_INBOX" in subject], "the spy got %s" % spy.subjects("all")


def test_no_way_around(binary):
    """Advisories 2026-16 and 2026-24 with a callout: neither no_auth_user nor an operation before CONNECT skips it."""
    with OperatorSite() as site:
        node, service = start(site, binary, text="no_auth_user: app\n")
        witness = granted(site, node, service)
        witness.sub("all", ">")
        witness.flush()
        hasty = site.enter_context(natsclient.Client(node.address))
        hasty.send(b"PUB a 1\r\nx\r\n")
        service.answer(service.take(), error="no")
        assert "Authorization Violation" in hasty.rest(), "an operation before CONNECT is carried out"
        silent = site.try_login(node, None, waits=False)
        silent.pub("a", b"x")
        service.answer(service.take(), error="no")
        assert (silent.end(), witness.answers(), witness.subjects("all")) == (VIOLATION, True, [])
        welcome = site.enter_context(natsclient.Client(node.address))
        welcome.send(b"PING\r\n")
        request = service.take()
        service.answer(request, jwt=service.user(request))
        welcome.receive_until(lambda stream: b"\r\n" in stream)
        assert welcome.stream[:6] == b"PONG\r\n"


def test_slow_service(binary):
    """While logins wait, others come and work; the service may answer in any order, and for clients that have left."""
    with OperatorSite(shards=1) as site:
        node, service = start(site, binary, "allowed_accounts: [APP]")
        first = granted(site, node, service)
        waiting = {"u%d" % at: site.try_login(node, "u%d" % at, waits=False) for at in range(50)}
        requests = [service.take() for _ in waiting]
        assert site.try_login(node, "own").admitted and reaches(first, granted(site, node, service), "a"), "others have to wait"
        waiting.pop("u0").sock.close()
        for request in reversed(requests):
            service.answer(request, jwt=service.user(request, top={"name": request["connect_opts"]["user"]}))
            service.answer(request, error="second thoughts")
        assert [client.ask("$SYS.REQ.USER.INFO")["data"]["user"] for client in waiting.values()] == list(waiting)


@pytest.mark.timed
def test_timeouts(binary):
    with OperatorSite() as site:
        node, service = start(site, binary, timeout="1s")
        ending = granted(site, node, service, top={"exp": now() + 2})
        assert node.page("/connz?auth=1&user=auth")["num_connections"] == 1
        for reason in ("not received in time", "no service listens"):
            began = time.monotonic()
            client = site.try_login(node, "joe", waits=False)
            assert client.end() in (VIOLATION, ["-ERR 'Authentication Timeout'"] * (not node.ringbus)), "no refusal"
            assert 0.9 < time.monotonic() - began < 2.2 and (not node.ringbus or reason in node.log()), "no time-out with %r" % reason
            service.client.close()
            assert timing.until(lambda: node.page("/connz?auth=1&user=auth")["num_connections"] == 0), "the service stays"
        assert ending.end() == ["-ERR 'User Authentication Expired'"]


def test_issuers_and_late_service(binary):
    """Several issuers; a login waits for a service that is not there yet; a reload of permissions keeps the service's users."""
    with OperatorSite() as site:
        issuers = [Key("A"), Key("A")]
        text = config("[%s, %s]" % tuple(key.public for key in issuers))
        node = site.node(binary, "one", text, "")
        early = site.try_login(node, "early", waits=False)
        service = Service(site.try_login(node, "auth"), issuers[1])
        request = service.take()
        service.answer(request, jwt=service.user(request, signer=issuers[0]))
        assert early.answers(), "the early login is refused"
        node.rewrite(text.replace("password: own", "password: own, permissions { publish: a }"))
        assert reaches(early, granted(site, node, service), "a"), "a reload has closed a user"


def test_links(binary, certs):
    """The service is on another server of the cluster, and decides on a leaf node and on a client with a certificate."""
    with OperatorSite(3) as site:
        issuer = Key("A")
        text = config(issuer.public)
        first = site.node(binary, "a", text + cluster("C", site.ports[:2], 0), "")
        second = site.node(binary, "b", text + cluster("C", site.ports[:2], 1) + block(site.ports[2]) + tls_block(certs, more="verify: true"), "")
        service = Service(site.try_login(first, "auth"), issuer)
        assert timing.until(lambda: any(REQUESTS in route.get("subscriptions_list", []) for route in second.page("/routez?subs=1")["routes"])), "no route"
        leaf, authority, stray = (pathlib.Path(certs, name + ".pem").read_text("ascii") for name in ("peer", "ca", "other-ca"))
        pathlib.Path(certs, "padded.pem").write_text(leaf + stray, "ascii")
        secure = site.enter_context(natsclient.Client(second.address, natsclient.tls(certs + "/ca.pem", certs + "/padded.pem", certs + "/peer-key.pem")))
        secure.send(b"CONNECT {}\r\n")
        request = service.take()
        assert (request["client_tls"]["version"], request["client_tls"]["verified_chains"]) == ("1.3", [[leaf, authority]])
        service.answer(request, jwt=service.user(request))
        assert "PONG" in secure.ping(), "the client with a certificate is refused"
        edge = site.node(binary, "edge", block(remotes=[remote(url(site.ports[2], "shop:shop"))]))
        request = service.take()
        assert (request["client_info"]["kind"], request["connect_opts"]["pass"]) == ("Leafnode", "shop")
        service.answer(request, jwt=service.user(request))
        comes_to_reach(site.enter_context(logged_in(edge)), granted(site, first, service), "a")


@pytest.mark.dealt_out
@each("sealed", SEALED)
def test_operator(binary, sealed):
    with OperatorSite(shards=4) as site:
        xkey, own, signer, team = sealed and Key("X"), tokens.User(), Key("A"), Key("A")
        app, closed = site.account(signing_keys=[scope(team, pub={"allow": ["{{name()}}.>"]})]), site.account()
        auth = site.account("auth", signing_keys=[signer.public], authorization={
            "auth_users": [own.public], "allowed_accounts": [app.public], "xkey": xkey.public if xkey else ""})
        own.jwt = auth.claims(own.public)
        sentinel = auth.user(bearer_token=True, top={"exp": now() + 1000}, pub={"deny": [">"]}, sub={"deny": [">"]})
        node = site.serve(binary, auth, app, closed, text="default_sentinel: %s\n" % sentinel.jwt)
        service = Service(site.client(node, own), signer, xkey)

        def try_as(account, *args, fields=(), **options):
            client = site.try_login(node, "joe", waits=False, **dict(fields))
            request = service.take()
            assert (request["connect_opts"]["pass"], request["connect_opts"]["jwt"]) == ("joe", sentinel.jwt)
            service.answer(request, jwt=account.claims(request["user_nkey"], *args, **options), issuer_account=auth.public)
            return client

        plain, scoped, direct = try_as(app, fields={"jwt": sentinel.jwt}), try_as(app, team, scoped=True), site.client(node, app)
        assert reaches(plain, direct, "a") and reaches(scoped, direct, "joe.a") and not reaches(scoped, direct, "a"), "the users have other rights"
        assert 0 < plain.ask("$SYS.REQ.USER.INFO")["data"].get("expires", 0) <= 1000e9, "a user outlives its sentinel"
        expect_refusal(node, try_as(closed), "not permitted as valid account option")
        expect_refusal(node, try_as(app, signer), "User JWT issuer is not known")
        if node.ringbus:  # nats-server asks in an account where nobody answers
            site.refuses(node, tokens.User(auth.user().jwt), "Signature not verified")
        site.push(node, app.change(signing_keys=[]))
        scoped.end()
        site.push(node, app.change(revocations={"*": now()}))
        assert plain.end() == ["-ERR 'User Authentication Revoked'"]


@each("sealed", SEALED)
def test_signers(binary, sealed):
    """An answer needs an issuer, or an unscoped key of the service's account."""
    with OperatorSite() as site:
        xkey, own, signer, team = sealed and Key("X"), tokens.User(), Key("A"), Key("A")
        node, service = start(site, binary, xkey=xkey)
        client = site.try_login(node, "joe", waits=False)
        request = service.take()
        service.answer(request, signer=Key("A"), jwt=service.user(request))
        assert not client.answers(), "a stranger's answer counts"
        auth = site.account(signing_keys=[signer.public, scope(team)], authorization={"auth_users": [own.public], "xkey": xkey.public if xkey else ""})
        own.jwt = auth.claims(own.public, signer)
        node = site.serve(binary, auth, name="two")
        service = Service(site.client(node, own), signer, xkey)

        def counts(key):
            client = site.try_login(node, auth.user(signer), waits=False)
            request = service.take()
            service.answer(request, signer=key, jwt=auth.claims(request["user_nkey"], signer), issuer_account=auth.public)
            return bool(client.answers())

        assert [counts(key) for key in (auth, signer, team, Key("A"))] == [True, True, False, False]
        site.push(node, auth.change(strict_signing_key_usage=True))
        assert [counts(key) for key in (auth, signer)] == [False, True]


def test_what_the_service_is_told(binary):
    """The name of a cluster without a port, and an MQTT client's JWT. A user without a name is known by its nkey."""
    with OperatorSite(1) as site:
        node, service = start(site, binary, text='cluster { name: HUB }\nmqtt { listen: "127.0.0.1:%d" }\n' % site.ports[0] + site.jetstream("one"))
        token = site.account().user().jwt
        device = mqtt_wire.MqttClient(site.ports[0], 4)
        site.callback(device.close)
        device.send(device.encode.connect("meter", login=("meter", token)))
        request = service.take()
        assert (request["server_id"]["cluster"], request["connect_opts"]["jwt"]) == ("HUB", token)
        key = Key("U")
        client = site.try_login(node, "", waits=False, nkey=key.public)
        request = service.take()
        service.answer(request, jwt=service.user(request, top={"name": ""}))
        assert client.answers(), "the login is refused: %s" % client.got
        assert client.ask("$SYS.REQ.USER.INFO")["data"]["user"] == key.public


def test_proxy_required_whatever_the_service_says(binary):
    with OperatorSite() as site:
        issuer = Key("A")
        node = site.node(binary, "one", config(issuer.public).replace("password: app", "password: app, proxy_required: true"), "")
        service = Service(site.try_login(node, "auth"), issuer)
        service.client.sub("events", "$SYS.ACCOUNT.CLIENT.AUTH.ERR")
        client = site.try_login(node, "app", waits=False)
        request = service.take()
        service.answer(request, jwt=service.user(request))
        assert client.end() == VIOLATION
        assert service.client.wait(lambda own: own.bodies("events")), "no event"
        assert json.loads(service.client.bodies("events")[0])["reason"].lower() == "proxy connection required"
