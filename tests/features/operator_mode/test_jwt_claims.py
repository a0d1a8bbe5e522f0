"""Operator mode: rightly signed JWTs with invalid or odd claims. nats-server 2.15.3 gives the answers of "accounts" and "users", too."""

import pathlib

import pytest

from harness.operators import OperatorSite, reaches
from harness.tokens import JETSTREAM, Account, Key, scope

pytestmark = pytest.mark.paired


def works(site, node, user, subject="a"):
    """Whether the user logs in, and gets its own message."""
    with site.try_login(node, user) as client:
        client.sub("own", subject)
        client.pub(subject, b"x")
        return bool(client.answers() and client.bodies("own"))


def store(site, *accounts):
    folder = pathlib.Path(site.directory("one"))
    folder.mkdir(parents=True)
    for account in accounts:
        (folder / (account.public + ".jwt")).write_text(account.jwt)


def test_accounts(binary):
    with OperatorSite() as site:
        first, second = (site.account(exports=[{"subject": ">", "type": kind} for kind in ("service", "stream")]) for _ in range(2))

        def imports(*items, kind="service"):
            return {"imports": [{"account": first.public, "type": kind, "subject": "s"} | item for item in items]}

        def export(**fields):
            return {"exports": [{"type": "service", "subject": "s"} | fields]}

        def mapping(source, *targets):
            return {"mappings": {source: [{"subject": target, "weight": 40} for target in targets]}}

        invalid = [
            {"top": {"exp": -1}}, {"top": {"jti": 1}}, {"description": "x" * 8193}, {"description": 1},
            *({"info_url": url} for url in ("example.org", "https://", "//a", "http://a b", "http://a:b", "http://me@:1", "http://a/%zz", "http://a/" + "x" * 8192)),
            *({"limits": {name: -2}} for name in ("conn", "subs", "payload", "imports", "exports")), {"limits": {"data": "1"}},
            *({"limits": {"tiered_limits": tiers}} for tiers in ({"": JETSTREAM}, {"gold": 1}, {"gold": {"streams": "1"}})),
            export(info_url="nowhere"), export(description="x" * 8193), export(name=1), export(advertise="yes"), export(subject="s..t"),
            imports({}, {}), imports({"subject": "s.>"}, {"subject": "s.a"}), imports({"to": "t"}, {"subject": "u", "to": "t"}), imports({"name": 1}),
            imports({"subject": "s.*", "local_subject": "l.$1"}, {"local_subject": "l.a"}),
            *(imports({"subject": subject, "local_subject": local}, kind="stream")
              for subject, local in (("s.>", "l"), ("s", "l.>"), ("s", "l.*"), ("s.*", "l"), ("s.*", "l.$2"), ("s", "l.$1"))),
            mapping("m", "b c"), mapping("m", "b..c"), mapping("m", "b", "b", "c"), mapping("m.*", "b.{{partition(2, 1)}}"),
            {"default_permissions": {"pub": {"deny": ["b..c"]}}}, {"signing_keys": [scope(Key("A")) | {"role": 1}]},
        ]
        served = [
            {"top": {"nbf": -1}}, {"description": "x" * 8192}, {"limits": {"data": -2, "leaf": -2}}, {"limits": {"tiered_limits": {"gold": JETSTREAM}}},
            *({"info_url": url} for url in ("https://me:x@example.org:8/a b%20?%#c", "x+y://[::1]:1", "http://[::1]", "http://10.0.0.1")),
            imports({}, {"account": second.public}), imports({}, {"local_subject": "l"}), imports({"subject": "s.*"}, {"subject": "*.t"}),
            imports({"subject": "s.>"}, {"subject": "s.a"}, kind="stream"), imports({"subject": "s.*.*.>", "local_subject": "$SYS.$2.$1.>"}),
            imports({"subject": "s.>.t"}), imports({"local_subject": "l.>.t"}), imports({"to": "t..u"}),
            export(subject="s.>.t"), export(service_latency={"sampling": 1, "results": "r.>.t"}), {"trace": {"dest": "t.>.u"}},
            mapping("m.>.n", "b"), mapping("m", "b.>.c"), mapping("m.*", "b.{{partition(2,1)}}"), {"default_permissions": {"pub": {"deny": ["b.>.c"]}}},
            {"signing_keys": [scope(Key("A"), src=["10.0.0.1"]), scope(Key("A"), times=[{"start": "noon"}])]},
        ]
        accounts = [(claims, site.account().change(**claims)) for claims in invalid + served]
        store(site, first, second, *(account for _, account in accounts))
        node = site.serve(binary)
        assert [repr(claims)[:200] for claims, account in accounts if works(site, node, account.user()) != (claims in served)] == []


def test_users(binary):
    with OperatorSite() as site:
        roles = {"free": {}, "team": {"pub": {"allow": ["{{tag(Team)}}"]}}, "capital": {"pub": {"allow": ["{{Tag(team)}}"]}}, "maskless": {"src": ["127.0.0.1"]},
                 "noon": {"times": [{"start": "noon", "end": "23:59:59"}]}, "mars": {"times_location": "Mars/Base"}, "none": {"subs": -2},
                 "empty": {"pub": {"allow": [], "deny": ["b"]}}}
        keys = {name: Key("A") for name in roles}
        account = site.account(signing_keys=[scope(keys[name], **template) for name, template in roles.items()])
        lower = site.account(limits={"tiered_limits": {"r1": JETSTREAM}})
        node = site.serve(binary, account, lower, text=site.jetstream("one"))
        assert [(role, claims) for role, claims, wanted in [
            (None, {"times_location": "Mars/Base"}, False), (None, {"times_location": "Europe/Berlin"}, True), (None, {"top": {"jti": 1}}, False),
            (None, {"subs": -2}, False), (None, {"payload": -2}, False), (None, {"data": -2}, True),
            (None, {"pub": {"allow": ["a.>.b"]}}, False), (None, {"sub": {"allow": ["a.>.b"]}}, False), (None, {"pub": {"allow": ["a.>.b", "a"]}}, True),
            (None, {"sub": {"deny": ["a.>.b"]}}, True), (None, {"sub": {"deny": ["b q r"]}}, False),
            (None, {"pub": {"allow": [], "deny": ["b"]}}, False), (None, {"pub": {"allow": []}}, True), (None, {"sub": {"allow": [], "deny": ["b"]}}, True),
            ("empty", {}, False), ("free", {"subs": -2}, False), ("free", {"src": []}, False), ("free", {"sub": {"deny": []}}, False), ("free", {"pub": {}}, True),
            ("team", {"tags": ["team:a"]}, True), ("team", {"tags": ["Team:a"]}, False), ("capital", {"tags": ["team:a"]}, False),
            ("maskless", {}, False), ("noon", {}, False), ("mars", {}, True), ("none", {}, False),
        ] if works(site, node, account.user(keys.get(role), scoped=bool(role), **claims)) != wanted] == []
        site.try_login(node, account.user(top={"exp": -1})).end()
        assert "error" in site.client(node, lower).ask("$JS.API.STREAM.CREATE.S", {"name": "S"}), "the tier r1 counts as R1"


def test_strict_account(binary):
    with OperatorSite() as site:
        signer, taker = Key("A"), site.account()
        exports = [{"subject": subject, "type": "stream", "token_req": True} for subject in ("own", "signed")]
        account, listed = site.account(signing_keys=[signer.public], exports=exports), site.account(strict_signing_key_usage=True)
        taker.change(imports=[{"account": account.public, "subject": subject, "type": "stream", "token": account.activation(taker, subject, "stream", key)}
                              for subject, key in (("own", None), ("signed", signer))])
        node = site.serve(binary, account, taker, listed.change(signing_keys=[listed.public, signer.public]))
        direct, signed, importer = site.client(node, account), site.client(node, account.user(signer)), site.client(node, taker)
        assert reaches(signed, importer, "own"), "the import does not work"
        site.push(node, account.change(strict_signing_key_usage=True))
        for user in (account.user(), account.user(account), listed.user(), listed.user(listed)):
            site.refuses(node, user, "User JWT issuer is not known")
        direct.end()
        assert [reaches(signed, importer, subject) for subject in ("own", "signed")] == [False, True]
        site.client(node, listed.user(signer))
        assert "identity key" in site.admin(node).request("$SYS.REQ.CLAIMS.UPDATE", listed.change().jwt), "a push may list the identity key"


def test_operator_lists_itself(binary):
    with OperatorSite() as site:
        operator, signing, signer = site.operator, Key("O"), Key("A")
        operator.change(strict_signing_key_usage=True, signing_keys=[operator.public, signing.public])
        direct, listed = site.account(signing_keys=[signer.public]), Account(signing)
        node = site.serve(binary, direct, listed.change(signing_keys=[listed.public]), kind="MEMORY")
        site.refuses(node, direct.user(signer), "operator requires issuer to be a signing key")
        site.refuses(node, listed.user(), "User JWT issuer is not known")
