"""Operator mode: what an account's JWT gives, and what a new one does to running connections. nats-server passes these checks, too."""

import json
import signal

import pytest

from harness import timing
from harness.leaves import cluster
from harness.operators import VIOLATION, OperatorSite, comes_to_reach, reaches
from harness.server import is_ringbus
from harness.tokens import JETSTREAM, Key, now, scope

pytestmark = pytest.mark.paired

EXPIRED = ["-ERR 'Account Authentication Expired'"]


def imported(exporter, subject, kind="stream", **more):
    return {"account": exporter.public, "subject": subject, "type": kind, **more}


def test_revocations(binary):
    """Also CVE-2020-26892: a revocation was compared with the present time, not with that of the token."""
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account)
        users = [account.user(top={"iat": now() - age}) for age in (100, 100, 10)]
        named, old, young = [site.client(node, user) for user in users]
        site.push(node, account.change(revocations={users[0].public: now() - 100, users[2].public: now() - 50}))
        assert named.end() == ["-ERR 'User Authentication Revoked'"]
        site.refuses(node, users[0], "User authentication revoked")
        assert old.answers() and young.answers(), "other users are closed"
        site.push(node, account.change(revocations={"*": now() - 50}))
        assert old.end() == ["-ERR 'User Authentication Revoked'"]
        assert young.answers(), "a later JWT is revoked"


def test_signing_keys(binary):
    with OperatorSite() as site:
        plain, scoped, kept = Key("A"), Key("A"), Key("A")
        account = site.account(signing_keys=[plain.public, scope(scoped), scope(kept)])
        node = site.serve(binary, account)
        users = (account.user(plain), account.user(scoped, scoped=True), account.user(bearer_token=True))
        clients, stays = [site.client(node, user) for user in users], site.client(node, account.user(kept, scoped=True))
        site.push(node, account.change({"disallow_bearer": True}, signing_keys=[scope(scoped, subs=5), scope(kept)]))
        assert [client.end() for client in clients] == [[], [], VIOLATION]
        assert stays.answers(), "the user of an unchanged scope is closed"
        site.refuses(node, users[0], "User JWT issuer is not known")
        site.client(node, users[1])


def test_limits(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account)
        busy, calm, late = [site.client(node, account) for _ in range(3)]
        for sid in "123":
            busy.sub(sid, "a")
        busy.flush()
        site.push(node, account.change({"conn": 2}))
        assert late.end() == ["-ERR 'maximum account active connections exceeded'"]
        site.push(node, account.change({"subs": 2, "payload": 10}))
        assert busy.end() == ["-ERR 'maximum subscriptions exceeded'"]
        calm.pub("a", bytes(11))
        assert calm.end() == ["-ERR 'Maximum Payload Violation'"]


def test_default_permissions_and_mappings(binary):
    with OperatorSite() as site:
        account = site.account(mappings={"old.*": [{"subject": "new.{{wildcard(1)}}"}]})
        node = site.serve(binary, account)
        plain, own = site.client(node, account), site.client(node, account.user(pub={"deny": ["x"]}))
        assert reaches(own, plain, "old.a", "new.a") and not reaches(own, plain, "old.a"), "no mapping"
        for client in (plain, own):
            client.sub("secret", "secret")
            client.flush()
        site.push(node, account.change(default_permissions={"sub": {"deny": ["secret"]}}, mappings={}))
        assert plain.errors() == ["-ERR 'Permissions Violation for Subscription to \"secret\" (sid \"secret\")'"]
        assert reaches(plain, own, "secret") and not plain.bodies("secret") and reaches(own, plain, "old.a"), "the new JWT does not hold"


@pytest.mark.dealt_out
def test_imports(binary):
    """The exporter has no client until the importer has subscribed, and comes after the importer."""
    with OperatorSite(shards=4) as site:
        exporter = site.account(exports=[
            {"type": "stream", "subject": "news.>"}, {"type": "service", "subject": "help.*", "response_type": "Stream"},
            {"type": "stream", "subject": "mail.*.>", "account_token_position": 2}])
        importer = site.account()
        importer.change(imports=[
            imported(exporter, "news.a.*", local_subject="got.$1"), imported(exporter, "news.b", to="old"),
            imported(exporter, "help.*", "service", local_subject="ask.*", share=True),
            imported(exporter, "mail.%s.>" % importer.public), imported(exporter, "mail.other.>"), imported(exporter, "private")])
        node = site.serve(binary, importer, *[] if is_ringbus(binary) else [exporter])  # nats-server would wait for it
        taker = site.client(node, importer)
        taker.sub("early", "got.*")
        taker.flush()
        site.push(node, exporter)
        giver = site.client(node, exporter)
        comes_to_reach(giver, taker, "news.a.x", "got.x")
        assert taker.bodies("early") and reaches(giver, taker, "news.b", "old.news.b"), "a stream is missing"
        assert [reaches(giver, taker, subject) for subject in ("mail.%s.x" % importer.public, "mail.other.x", "private")] == [True, False, False]
        giver.sub("help", "help.*")
        giver.flush()
        taker.sub("answers", "answers")
        taker.pub("ask.me", reply="answers")
        assert giver.wait(lambda _: giver.bodies("help")), "no request"
        subject, reply, body = giver.got["help"][0]
        about = json.loads(body.split("Nats-Request-Info: ")[1].split("\r\n")[0])
        assert (subject, about["acc"], about["jwt"], about["name_tag"]) == ("help.me", importer.public, taker.user.jwt, "joe")
        site.client(node, importer.user(tags=["<" * 1500])).pub("ask.long")
        assert giver.wait(lambda _: len(giver.bodies("help")) == 2) and importer.public in giver.bodies("help")[1], "long tags hide the account"
        giver.pub(reply, b"1")
        giver.pub(reply, b"2")
        assert taker.wait(lambda _: taker.bodies("answers") == ["1", "2"]), "no stream of answers"
        site.push(node, exporter.change(exports=[]))
        assert not reaches(giver, taker, "news.a.x", "got.x") and not reaches(taker, giver, "ask.me", "help.me"), "the exports stay"


def test_activations(binary):
    """CVE-2021-3127: a token for one account let every account import."""
    with OperatorSite() as site:
        signer = Key("A")
        exporter = site.account(signing_keys=[signer.public], exports=[{"type": "stream", "subject": "paid.>", "token_req": True}])
        friend, thief = site.account(), site.account()
        node = site.serve(binary, exporter, friend, thief)
        giver, taker, other = [site.client(node, account) for account in (exporter, friend, thief)]
        token = exporter.activation(friend, "paid.a", "stream", signer, iat=now() - 10)
        site.push(node, friend.change(imports=[imported(exporter, "paid.a", token=token)]))
        assert reaches(giver, taker, "paid.a"), "the token does not count"
        for name, stolen in {
            "no token": "", "another's": token, "its own": thief.activation(thief, "paid.a", "stream"),
            "of another subject": exporter.activation(thief, "paid.b", "stream"),
            "of a service": exporter.activation(thief, "paid.a", "service"),
            "of an unknown signing key": exporter.activation(thief, "paid.a", "stream", Key("A")),
            "expired": exporter.activation(thief, "paid.a", "stream", exp=now() - 10),
        }.items():
            site.admin(node).ask("$SYS.REQ.CLAIMS.UPDATE", thief.change(imports=[imported(exporter, "paid.a", token=stolen)]).jwt)
            assert not reaches(giver, other, "paid.a"), "%s opens the export" % name
        exporter.nats["exports"][0]["revocations"] = {friend.public: now()}
        site.push(node, exporter.change())
        assert not reaches(giver, taker, "paid.a"), "a revoked token counts"


def test_import_cycles(binary):
    """CVE-2020-28466 and CVE-2022-42709: accounts that import each other, or themselves, ended the server."""
    with OperatorSite() as site:
        accounts = [site.account(exports=[{"type": "service", "subject": "ask.>"}, {"type": "stream", "subject": ">"}]) for _ in range(12)]
        for account in accounts:
            account.change(imports=[one for other in accounts for one in (
                imported(other, "ask.>", "service"), imported(other, ">"), imported(other, "more.>", local_subject="more.more.>"))])
        timed = site.account(exports=[{"type": "service", "subject": "b", "service_latency": {"sampling": 100, "results": "a"}}])
        timed.change(imports=[imported(timed, "b", "service", local_subject="a")])
        accounts[1].change(exports=[{"type": "service", "subject": "ask.>", "service_latency": {"sampling": 100, "results": "ask.times"}}])
        node = site.serve(binary, *accounts, timed)
        clients = [site.client(node, account) for account in (*accounts[:2], timed)]
        clients[2].pub("a")
        for client in clients:
            client.sub("all", ">")
            client.flush()
        for subject in ("ask.x", "more.x"):
            clients[0].pub(subject, reply="answer")
        assert all(client.answers() for client in clients * 2), "a connection has ended"
        assert 0 < len(clients[0].bodies("all")) < 20000, "%d copies" % len(clients[0].bodies("all"))


@pytest.mark.timed
def test_activation_expiry(binary):
    with OperatorSite() as site:
        exporter, importer = site.account(exports=[{"type": "stream", "subject": "paid", "token_req": True}]), site.account()
        importer.change(imports=[imported(exporter, "paid", token=exporter.activation(importer, "paid", "stream", exp=now() + 3))])
        node = site.serve(binary, exporter, importer)
        giver, taker = site.client(node, exporter), site.client(node, importer)
        assert reaches(giver, taker, "paid") and timing.until(lambda: not reaches(giver, taker, "paid"), 5), "the token does not expire"


# JetStream

def create(client, name, seconds=timing.LIMIT, **config):
    """0, or the number of the error."""
    return client.ask("$JS.API.STREAM.CREATE." + name, {"name": name, "subjects": [name], **config}, seconds).get("error", {}).get("err_code", 0)


def stored(client, name):
    """The number of its messages; None: the stream is not there."""
    return client.ask("$JS.API.STREAM.INFO." + name, seconds=5).get("state", {}).get("messages")


def test_jetstream_limits(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account, text=site.jetstream("one"))
        client = site.client(node, account)
        assert create(client, "S") == 10039
        site.push(node, account.change(JETSTREAM | {"mem_storage": 0, "disk_storage": 4096, "streams": 1, "consumer": 1}))
        assert [create(client, "M", storage="memory"), create(client, "S"), create(client, "T")] == [10028, 0, 10027]
        assert [client.ask("S", bytes(size)).get("error", {}).get("err_code") for size in (100, 5000)] == [None, 10002]
        site.push(node, account.change({"disk_storage": 1 << 20, "streams": 2, "max_bytes_required": True}))
        assert [client.ask("S", bytes(5000))["seq"], create(client, "T"), create(client, "T", max_bytes=1000)] == [2, 10113, 0]


@pytest.mark.dealt_out
def test_data_stays(binary):
    """Through expiry, deletion and a JWT without JetStream, with a restart in each state."""
    with OperatorSite(shards=4) as site:
        account = site.account(limits=JETSTREAM)
        node = site.serve(binary, text=site.jetstream("one"))
        site.push(node, account)
        client = site.client(node, account)
        assert create(client, "S") == 0
        ends = [lambda: site.push(node, account.change(top={"exp": now() - 10})), lambda: site.delete(node, account),
                lambda: site.push(node, account.change({"mem_storage": 0, "disk_storage": 0}))]
        for count, end in enumerate(ends * 2 if node.ringbus else ends[1:2], 1):
            assert client.ask("S", "m")["seq"] == count
            end()
            if end is ends[2]:
                client.pub("S", b"refused")
                assert stored(client, "S") == None
            else:
                assert client.end() == EXPIRED
                assert not site.try_login(node, account.user()).admitted, "a login is admitted"
            if count > len(ends):
                node.stop(signal.SIGKILL)
                node.start()
            site.push(node, account.change(JETSTREAM))
            client = site.client(node, account)
            assert timing.until(lambda: stored(client, "S") == count), "%s messages, not %d" % (stored(client, "S"), count)


def test_streams_work_without_logins(binary):
    """After a restart a stream takes the messages that its account imports, though none of its users has come."""
    with OperatorSite() as site:
        exporter = site.account(exports=[{"type": "stream", "subject": "S"}])
        account = site.account(limits=JETSTREAM, imports=[imported(exporter, "S")])
        node = site.serve(binary, account, exporter, text=site.jetstream("one"))
        assert create(site.client(node, account), "S") == 0
        node.stop()
        node.start()
        site.client(node, exporter).pub("S", b"m")
        assert timing.until(lambda: node.page("/jsz")["messages"] == 1), "the message is not stored"


def start_cluster(site, binary, *accounts):
    nodes = [site.serve(binary, *accounts, name=name, text=cluster("C", site.ports, at) + site.jetstream(name)) for at, name in enumerate("abc")]
    assert timing.until(lambda: all(len(node.page("/jsz")["meta_cluster"].get("replicas", [])) == 2 for node in nodes
                                    if node.page("/jsz")["meta_cluster"].get("leader") == node.name)
                        and all(node.page("/jsz")["meta_cluster"].get("leader") for node in nodes)), "no leader"
    return nodes


def check_purge_after_deletion(binary, count=1):
    with OperatorSite(3, shards=4) as site:
        account = site.account(limits=JETSTREAM)
        nodes = start_cluster(site, binary, account) if count == 3 else [site.serve(binary, account, text=site.jetstream("one"))]
        client = site.client(nodes[0], account)
        for name in "ABC":
            assert timing.until(lambda: create(client, name, 5, num_replicas=count) == 0), "no stream"
        site.delete(nodes[0], account)
        assert timing.until(lambda: not any(account.public in node.page("/accountz")["accounts"] for node in nodes if node.ringbus)), "it stays"
        site.admin(nodes[0]).ask("$JS.API.ACCOUNT.PURGE." + account.public)
        assert timing.until(lambda: not any(node.page("/jsz")["streams"] for node in nodes)), "the streams stay"


@pytest.mark.fixed_leaders
def test_purge_in_a_cluster(binary):
    check_purge_after_deletion(binary, 3)


@pytest.mark.fixed_leaders
def test_tiers(binary):
    with OperatorSite(3) as site:
        tiers = {"R1": JETSTREAM | {"streams": 1}, "R3": JETSTREAM | {"disk_storage": 10000, "mem_storage": 0}}
        account = site.account(limits={"tiered_limits": tiers})
        client = site.client(start_cluster(site, binary, account)[0], account)
        assert timing.until(lambda: "tiers" in client.ask("$JS.API.INFO", seconds=5)), "no tiers"
        assert timing.until(lambda: create(client, "R", 5, num_replicas=3, max_bytes=6000) == 0), "no replicated stream"
        assert [create(client, "A"), create(client, "B"), create(client, "C", num_replicas=2), create(client, "D", num_replicas=3, max_bytes=6000),
                create(client, "E", num_replicas=3, max_bytes=4000)] == [0, 10027, 10120, 10047, 0]
        assert timing.until(lambda: "seq" in client.ask("R", bytes(1000))), "no message is stored"

        def usage():
            found = client.ask("$JS.API.INFO")["tiers"]
            return {name: (tier["streams"], tier["storage"] // 1000, tier["reserved_storage"], tier["limits"]["max_storage"]) for name, tier in found.items()}
        assert timing.until(lambda: usage() == {"R1": (1, 0, 0, -1), "R3": (2, 3, 10000, 10000)}), "the usage is %r" % usage()


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_first_request_in_a_cluster(binary):
    """No server but the client's has loaded the account."""
    with OperatorSite(3) as site:
        accounts = [site.account(limits=JETSTREAM) for _ in range(9)]
        nodes = start_cluster(site, binary, *accounts)
        timing.pause(2)
        for at, account in enumerate(accounts):
            client = site.client(nodes[at % 3], account)
            assert (create(client, "S", num_replicas=1 + at // 3), client.ask("S", "m").get("seq")) == (0, 1)


@pytest.mark.fixed_leaders
def test_purge_after_deletion(binary):
    check_purge_after_deletion(binary)
