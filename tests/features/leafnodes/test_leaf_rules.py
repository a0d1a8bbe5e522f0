"""Leaf nodes: logins, permissions, refusals, reloads, and peers that misbehave.

Mixtures with nats-server ("n") need $NATS_SERVER.
"""

import base64
import json
import os
import signal
import socket
import tempfile
import threading

import pytest

from harness import timing
from harness.configs import ACCOUNTS, HASH, tls_block
from harness.leaves import block, cluster, leafs_of, raw_leaf, remote, url, wait_leafs, wait_wanted
from harness.marks import each, mixtures
from harness.natsclient import sync
from harness.route_dials import make_resolver, resolving, set_addresses
from harness.sites import Site

pytestmark = pytest.mark.paired

SEED = "SUABRICL7E77CA2VCHV46YVZ6Y4YJV5IU7DMGFFFECK52VUHIQGQPHBIAY"  # made up for tests
PUBLIC = "UDRFS26H4QNUTPQNDCUROX6FWYBS2XJFDPRC5YEWFE3KUQADBC6AEYOY"
SYSTEM = """
accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, SYS { users: [{ user: sys, password: sys }] } }
system_account: SYS
"""


def joined(site, hub, leaf, hub_user="a"):
    wait_leafs(hub, 1)
    clients = [site.client(hub, hub_user), site.client(leaf)]
    sync(clients)
    return clients


def limited(permissions):
    return "accounts { A { users: [{ user: a, password: a }, { user: l, password: l, permissions: { %s } }] } }\n" % permissions


# Logins

LOGINS = {
    "a user of the block": ("authorization { user: l, password: secret, account: B }", "l:secret", "", "b"),
    "a hashed password": ('authorization { users: [{ user: k, password: k }, { user: l, password: "%s", account: B }] }' % HASH, "l:secret", "", "b"),
    "an nkey of the block": ("authorization { nkey: %s, account: B }" % PUBLIC, "", "nkey: " + SEED, "b"),
    "a user of an account": ("", "b:b", "", "b"),
}


def check_login(binaries, listener, login, more, user):
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0], more=listener))
        leaf = site.node(binaries[1], "leaf", block(remotes=[remote(url(site.ports[0], login), more=more)]))
        joined(site, hub, leaf, user)


@mixtures("rr rn nr")
def test_token(binaries):
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]), "authorization { token: secret }\n")
        site.node(binaries[1], "leaf", block(remotes=[remote(url(site.ports[0], "secret"))]))
        wait_leafs(hub, 1)


def test_wrong_logins(binary):
    """A wrong login gets nothing, and the log says why, without the secret."""
    only_clients = "accounts { A { users: [{ user: a, password: a }, { user: c, password: c, allowed_connection_types: [STANDARD] }] } }\n"
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]), only_clients)
        own = site.client(hub)
        own.sub("1", "secret.subject")
        own.flush()
        for fields, why in (({"pass": "guessed"}, "wrong password"), ({"user": "nobody"}, "unknown user"),
                            ({"user": "c", "pass": "c"}, "connection type not allowed")):
            raw = raw_leaf(site, site.ports[0], **fields)
            raw.send(b"LS+ >\r\nLMSG secret.subject 1\r\nx\r\n")
            assert raw.end() == "-ERR 'Authorization Violation'\r\n", "%r got %r" % (fields, raw.stream)
            hub.wait_log("authentication error: " + why)
        for first in (b"LS+ >\r\n", b"LMSG secret.subject 0\r\n\r\n", b"PING\r\n", b"INFO {}\r\nINFO {}\r\n"):
            raw = raw_leaf(site, site.ports[0])
            raw.send(first)
            assert raw.end() == "-ERR 'Authorization Violation'\r\n", "%r got %r" % (first, raw.stream)
        for first in (b"CONNECT " + b" " * 70000, b"LMSG a 1000000\r\n", b"CONNECT {\r\n", b"GET / HTTP/1.1\r\n\r\n"):
            raw = raw_leaf(site, site.ports[0])
            raw.send(first)
            assert "secret" not in raw.end(), "%.20r got %r" % (first, raw.stream)
        own.flush()
        assert not own.got and "guessed" not in hub.log(), "a stranger has published, or the log has a password"
        leaf = site.node(binary, "leaf", block(remotes=[remote(url(site.ports[0], "a:guessed"))]))
        leaf.wait_log("(attempt 1): the server answers: Authorization Violation")
        assert "guessed" not in leaf.log(), "the log has the password"


def test_credentials_file(binary):
    """The JWT and a signature go to the hub, from a file as Windows saves it; a missing file is named, and read when it is there."""
    text = "\ufeff-----BEGIN NATS USER JWT-----\r\nthe.token.itself\r\n------END NATS USER JWT------\r\n\r\n** Keep it secret **\r\n\r\n" \
           "-----BEGIN USER NKEY SEED-----\r\n%s \r\n------END USER NKEY SEED------" % SEED
    with Site() as site, tempfile.TemporaryDirectory() as folder, socket.create_server(("127.0.0.1", site.ports[0])) as listener:
        path = os.path.join(folder, "leaf.creds")
        with open(path, "w", encoding="utf-8") as file:
            file.write("nothing yet")
        leaf = site.node(binary, "leaf", block(remotes=[remote(url(site.ports[0], ""), more='credentials: "%s"' % path)]))
        listener.settimeout(timing.LIMIT)

        def first_line():
            with listener.accept()[0] as sock:
                sock.sendall(b'INFO {"server_id":"HUB","client_id":1,"nonce":"abc","info_on_connect":true}\r\n')
                return sock.makefile("rb").readline()

        assert first_line() == b"", "a CONNECT without credentials"
        leaf.wait_log("leaf.creds has no JWT and seed")
        with open(path, "w", encoding="utf-8", newline="") as file:
            file.write(text)
        connect = json.loads(timing.until(first_line)[8:])
        assert connect["jwt"] == "the.token.itself" and len(base64.urlsafe_b64decode(connect["sig"] + "==")) == 64 and "nkey" not in connect, \
            "CONNECT is %r" % connect


REFUSALS = (({"lang": "go"}, "attempted to connect to leaf node port"),
            ({"gateway": "G"}, 'Rejecting connection from gateway "G" on the leafnode port'),
            ({"cluster": "two words"}, "cluster name cannot contain spaces"),
            ({"cluster": "_"}, "cluster name is reserved"),
            ({"cluster": "HUB"}, "remote leafnode has same cluster name"),
            ({"version": "2.9.25"}, 'connection rejected since minimum version required is "2.10.0"'))


@mixtures("r n")
def test_refusals(binaries):
    with Site(2) as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0], more='min_version: "2.10.0"') +
                        'cluster { name: HUB, listen: "127.0.0.1:%d" }' % site.ports[1],
                        "accounts { A { users: [{ user: a, password: a }], limits { max_leafnodes: 1 } } }\n")
        for fields, text in REFUSALS:
            found = raw_leaf(site, site.ports[0], **fields).end()
            assert "-ERR '%s'" % text in found, "%r got %r" % (fields, found)
        raw_leaf(site, site.ports[0], name="first").lines()
        assert "maximum account active connections exceeded" in raw_leaf(site, site.ports[0], name="second").end(), "max_leafnodes does not count"
        if hub.ringbus:
            assert "cannot contain spaces" in raw_leaf(site, site.ports[0], cluster="a\r\nRS+").end(), "a line break in the cluster's name"


def test_wrong_port(binary):
    with Site() as site:
        hub = site.node(binary, "hub", "")
        site.node(binary, "leaf", block(remotes=[remote(hub.port)])).wait_log("(attempt 1): attempted to connect to wrong port")


def test_addresses(binary):
    """A dead URL, a name without an address and a name whose first address may be closed do not keep the leaf node from its hub."""
    with Site(2) as site:
        hub = site.node(binary, "hub", block(site.ports[0]))
        urls = url(site.ports[1]), url(site.ports[0], host="no..name"), url(site.ports[0], host="localhost")
        leaf = site.node(binary, "leaf", block(remotes=[remote(*urls, more="no_randomize: true")]).replace("100ms", "1h"))
        wait_leafs(hub, 1)
        for text in ("refused or unreachable", "the name has no address"):
            leaf.wait_log(text)


def test_names(binary):
    """Each address of a name is tried, although the name of another remote is never resolved."""
    with Site() as site:
        set_addresses(site, "hub.test", ["127.0.0.%d" % at for at in range(9, 0, -1)])
        hub = site.node(binary, "hub", block(site.ports[0]))
        remotes = [remote(url(site.ports[0], "b:b", host="silent.test"), account="B"), remote(url(site.ports[0], host="hub.test"))]
        site.shards = 1
        leaf = site.node(binary, "leaf", block(remotes=remotes).replace("100ms", "1h"), launcher=resolving(site, make_resolver(site.folder)))
        sync([site.client(hub), site.client(leaf)])
        assert leaf.stop() == 0, "the silent name server holds up the end"


@pytest.mark.dealt_out
@mixtures("r n")
def test_return(binaries):
    """A leaf node that returns takes the place of its old connection, which still hangs, on whatever shard."""
    with Site(shards=4) as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]))
        own, old = site.client(hub), None
        for _ in range(8):
            new = raw_leaf(site, site.ports[0], name="edge", cluster="edge", remote_account="A")
            new.send(b"LS+ work team 1\r\n")
            new.lines()
            assert old is None or "Duplicate Remote LeafNode Connection" in old.end(), "the old connection stays"
            old = new
        wait_wanted(hub, "edge", ["work"])
        own.pub("work", b"x")
        assert old.receive_until(lambda stream: b"LMSG work | team 1" in stream.replace(b"  ", b" ")), "the work went to an old connection"


# Permissions

def passed(clients, subjects):
    """For each direction, the subjects that arrive; both sides subscribe to all."""
    for client in clients:
        client.sub("all", "t.>")
    sync(clients)
    for at, client in enumerate(clients):
        for subject in subjects:
            client.pub(subject, b"%d" % at)
    sync(clients)
    return [[subject for subject, _, body in client.got.get("all", ()) if body != str(at)] for at, client in enumerate(clients)]


def check_permissions(binaries, padding):
    """The leaf node's user decides what passes, and what is forbidden does not end the connection."""
    many = "".join(', "unused.subject.number.%d"' % number for number in range(padding))
    rules = 'publish { allow: ["t.up.>", "t.both", "mark.>"%s], deny: ["t.up.no"] }, subscribe { allow: ["t.down.*", "t.both", "mark.>"] }' % many
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]), limited(rules))
        leaf = site.node(binaries[1], "leaf", block(remotes=[remote(url(site.ports[0], "l:l"))]))
        clients = joined(site, hub, leaf)
        clients[1].sub("forbidden", "t.none")
        found = passed(clients, ["t.up.yes", "t.up.no", "t.down.yes", "t.both", "t.none"])
        assert found == [["t.up.yes", "t.both"], ["t.down.yes", "t.both"]], "passed: %r" % found
        assert "Violation" not in hub.log(), "the leaf node broke the rules"


@mixtures("rr rn nr")
def test_deny_lists(binaries):
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]))
        leaf = site.node(binaries[1], "leaf", block(remotes=[remote(site.ports[0], more='deny_imports: ["t.in.>"], deny_exports: ["t.out", "t.{{account-hash()}}"]')]))
        found = passed(joined(site, hub, leaf), ["t.in.x", "t.out", "t.free", "t.NUmM6cRx"])
        assert found == [["t.in.x", "t.free"], ["t.out", "t.free", "t.NUmM6cRx"]], "passed: %r" % found


@mixtures("r n")
def test_violations(binaries):
    """The hub does not rely on the leaf node."""
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]), limited('publish: "up", subscribe: "down"'))
        own = site.client(hub)
        own.sub("1", "*")
        own.flush()
        login = {"user": "l", "pass": "l"}
        for line, text in ((b"LMSG other 0\r\n\r\n", 'Publish to "other"'), (b"LS+ other\r\n", 'Subscription to "other"')):
            raw = raw_leaf(site, site.ports[0], **login)
            raw.send(line)
            assert "-ERR 'Permissions Violation for %s'" % text in raw.end(), "%r got %r" % (line, raw.stream)
        raw = raw_leaf(site, site.ports[0], **login)
        raw.send(b"LS+ >\r\n")
        raw.lines()
        own.pub("other")
        own.pub("down")
        raw.receive_until(lambda stream: b"LMSG down" in stream)
        assert b"LMSG other" not in raw.stream, "a wildcard got what is forbidden"
        own.flush()
        assert [subject for subject, _, _ in own.got["1"]] == ["other", "down"], "the client got %r" % own.got


def test_mapping_beside_a_new_leader(binary):
    """The queue group of a stream's new leader and those of clients do not hide each other behind a mapping."""
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]), "accounts { A { users: [{ user: a, password: a }], mappings { old: new } } }\n")
        worker, leader, sender = site.client(hub), raw_leaf(site, site.ports[0], name="leader"), raw_leaf(site, site.ports[0], name="sender")
        worker.sub("w", "new", "workers")
        worker.flush()
        leader.send(b"LS+ new _rb_lead_1_ 1\r\n")
        leader.lines()
        sender.send(b"LMSG old | _rb_lead_1_ 1\r\na\r\nLMSG old | workers 1\r\nb\r\n")
        assert worker.wait(lambda _: "b" in worker.bodies("w")) and sorted(worker.bodies("w")) == ["a", "b"], repr(worker.got)
        leader.receive_until(lambda stream: b"\r\nb\r\n" in stream)
        assert leader.stream.count(b"| _rb_lead_1_ 1") == 2, repr(leader.stream)


@each("spoke_maps", {"hub": False, "spoke": True})
def test_mapping_serves_each_group_once(binary, spoke_maps):
    """The sender chooses among the groups that match the mapping's source, and knows nothing of the others."""
    mapped = "accounts { A { users: [{ user: a, password: a }], mappings { 'orders.v1': 'orders.v2' } } }\n"
    with Site() as site:
        blocks = [block(site.ports[0]), block(remotes=[remote(site.ports[0])])]
        mapper = site.client(site.node(binary, "mapper", blocks[spoke_maps], mapped))
        sender = site.client(site.node(binary, "sender", blocks[not spoke_maps]))
        mapper.sub("workers", "orders.v2", "workers")
        mapper.sub("clerks", "orders.*", "clerks")
        sender.sub("clerks", "orders.*", "clerks")
        for count, auditor in enumerate((None, "auditors"), 1):
            if auditor:
                mapper.sub(auditor, "orders.>", auditor)
            sync([mapper, sender])
            sender.pub("orders.v1")
            sync([mapper, sender])
            assert [len(mapper.bodies("workers")), len(mapper.bodies("clerks")), len(sender.bodies("clerks"))] == [count, 0, count]
        assert mapper.subjects("auditors") == ["orders.v2"]


def test_mapped_replies(binary):
    """A gateway's prefix gets no subject past the permissions, in either direction."""
    rights = limited('publish: "up", subscribe: "down", allow_responses: true').replace("{", "{ S {},", 1) + "system_account: S\n"
    with Site(3) as site:
        gateway = 'gateway { name: %s, listen: "127.0.0.1:%d", gateways: [{ name: H, url: "nats://127.0.0.1:%d" }] }'
        hub = site.node(binary, "hub", block(site.ports[0]) + gateway % ("H", site.ports[1], site.ports[1]), rights)
        far, own = site.client(site.node(binary, "far", gateway % ("F", site.ports[2], site.ports[1]), rights)), site.client(hub)
        raw = raw_leaf(site, site.ports[0], user="l", **{"pass": "l"})
        raw.send(b"LS+ down\r\nLS+ _GR_.>\r\n")
        sync([far, own])

        def mapped_reply():
            far.send(b"UNSUB 1\r\nSUB * 1\r\nPUB down asked 0\r\n\r\n")  # a gateway maps the reply to a new subscription
            return next((line.split()[2] for line in raw.lines() if line.startswith("LMSG down _GR_.")), None)

        prefix = timing.until(mapped_reply).removesuffix("asked")
        raw.send("".join("LMSG %s%s 0\r\n\r\n" % (prefix, subject) for subject in ("other", "asked", "up")).encode())
        far.wait(lambda client: ("up", "", "") in client.got.get("1", ()))
        assert [subject for subject, _, _ in far.got["1"] if subject != "down"] == ["asked", "up"], "the client got %r" % far.got
        raw.send(b"LMSG up _GR_.AAAAAA.AAAAAA.secret 0\r\n\r\n")
        raw.lines()
        own.pub("secret")
        own.pub("down", b"end")
        raw.receive_until(lambda stream: b"end" in stream)
        assert b"secret" not in raw.stream, "the leaf node got %r" % raw.stream


def test_forged_prefixes(binary):
    """No subscriber gets a forbidden subject that ends like a permitted one, be it through a mapping."""
    rights = limited('publish: ["up", "*.*.inner"]').replace("users:", 'mappings: { "*.orders.>": "orders.{{wildcard(1)}}.>" }, users:', 1)
    with Site() as site:
        own = site.client(site.node(binary, "hub", block(site.ports[0]), rights))
        own.sub("1", ">")
        own.flush()
        raw = raw_leaf(site, site.ports[0], user="l", **{"pass": "l"})
        for subject in ("$GR.abcd.up", "$GR.a.b..up", "$GR.abcd.inner", "_GR_.AAAAAA.AAAAAA.$GR.abcd.inner", "_GR_.orders.AAAAAA.up",
                        "_R_.orders.new", "up"):
            raw.send(b"LMSG %s 0\r\n\r\n" % subject.encode())
        own.wait(lambda client: ("up", "", "") in client.got.get("1", ()))
        assert [subject for subject, _, _ in own.got["1"]] == ["_R_.orders.new", "up"], "the client got %r" % own.got


def test_isolated_messages(binary):
    """An isolated leaf node gets nothing of another one, on any server, and a queue group's message goes to a member that may get it."""
    with Site(4) as site:
        hubs = [site.node(binary, "hub%d" % at, block(site.ports[at]) + cluster("H", site.ports[2:], at)) for at in range(2)]
        clients = [site.client(hub) for hub in hubs]
        isolated = [raw_leaf(site, site.ports[at], isolate=True) for at in (0, 0, 1)]
        sender, member = raw_leaf(site, site.ports[0], isolate=True), raw_leaf(site, site.ports[0], isolate=False)
        for raw in (*isolated, member):
            raw.send(b"LS+ news\r\n" + (b"" if raw is isolated[2] else b"LS+ jobs crew 1\r\n"))
            raw.lines()
        for client in clients:
            client.sub("1", "news")
        sync(clients)
        sender.send(b"LMSG jobs | crew 0\r\n\r\n" * 20 + b"LMSG news 7\r\nprivate\r\n")
        member.receive_until(lambda stream: b"private" in stream)
        assert member.stream.count(b"LMSG jobs") == 20, "the member got %r" % member.stream
        assert all(client.wait(lambda client: client.bodies("1")) for client in clients), "the hub's clients got nothing"
        clients[1].pub("news", b"public")
        for raw in isolated:
            raw.receive_until(lambda stream: b"public" in stream)
            assert raw.stream.count(b"LMSG") == 1, "an isolated leaf node got %r" % raw.stream


@pytest.mark.dealt_out
def test_isolated_clusters(binary):
    """Isolation holds across a gateway, also for a subject with the prefix of a reply."""
    accounts = ACCOUNTS.replace("{", "{ S {},", 1) + "system_account: S\n"
    with Site(4) as site:
        gateway = 'gateway { name: G%d, listen: "127.0.0.1:%d", gateways: [{ name: G0, url: "nats://127.0.0.1:%d" }] }'
        near, far = (site.client(site.node(binary, "hub%d" % at, block(site.ports[at]) + gateway % (at, site.ports[2 + at], site.ports[2]), accounts))
                     for at in range(2))
        senders = [raw_leaf(site, site.ports[0], isolate=True) for _ in range(4)]  # on both shards
        isolated, other = raw_leaf(site, site.ports[1], isolate=True), raw_leaf(site, site.ports[1], isolate=False)
        for raw in (isolated, other, senders[0]):
            raw.send(b"LS+ ask\r\n" if raw is senders[0] else b"LS+ news\r\n")
            raw.lines()
        sync([near, far])

        def prefix():
            far.send(b"UNSUB 1\r\nSUB asked 1\r\nPUB ask asked 0\r\n\r\n")
            return next((line.split()[2].removesuffix("asked") for line in senders[0].lines() if line.startswith("LMSG ask _GR_.")), None)

        def arrives():
            near.pub("news", b"public")
            return "public" in other.lines()

        mapped = timing.until(prefix).encode()
        assert timing.until(arrives), "the interest does not cross"
        for raw in senders:
            raw.send(b"LMSG news 7\r\nprivate\r\nLMSG %snews 7\r\nprivate\r\n" % mapped)
        other.receive_until(lambda stream: stream.count(b"private") == 8)
        assert other.stream.count(b"private") == 8, "the other leaf node got %r" % other.stream
        near.pub("news", b"last")
        isolated.receive_until(lambda stream: b"last" in stream)
        assert b"last" in isolated.stream and b"private" not in isolated.stream, "the isolated leaf node got %r" % isolated.stream


def test_payload_limits(binary):
    accounts = "accounts { %s }\n" % ",".join("%s { users: [{ user: %s, password: %s }], limits { max_payload: %d } }" % (user.upper(), user, user, limit)
                                              for user, limit in (("a", 100), ("b", -1), ("c", 200), ("d", 300)))
    of_server, of_client = (b"NATS/1.0\r\n%s: 1\r\n\r\n" % key for key in (b"Nats-Sequence", b"Own"))
    with Site() as site:
        site.node(binary, "hub", "max_payload: 200\n" + block(site.ports[0]), accounts)
        for user, headers, size, passes in (("a", b"", 100, True), ("a", b"", 101, False), ("a", of_server, 100, False), ("b", b"", 201, False),
                                            ("b", of_server, 200, True), ("b", of_server, 201, False), ("b", of_client, 200, False),
                                            ("c", b"", 200, True), ("c", of_server, 200, False), ("d", of_server, 200, True), ("d", b"", 201, False)):
            raw = raw_leaf(site, site.ports[0], user=user, **{"pass": user})
            line = b"HMSG x %d" % len(headers) if headers else b"LMSG x"
            raw.send(b"%s %d\r\n%s\r\n" % (line, len(headers) + size, headers + b"x" * size))
            assert ("-ERR 'Maximum Payload Violation'" not in raw.lines()) == passes, "%s with %r and %d bytes" % (user, headers, size)


def test_forged_headers(binary):
    """Advisories 2026-08 and 2026-20: a leaf node speaks for its own account, and is sent no trace where it may not publish."""
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]), limited('publish: ["up", "trace.ok"]'))
        own, raw = site.client(hub), raw_leaf(site, site.ports[0], **{"user": "l", "pass": "l"})
        own.sub("1", "up")
        own.sub("2", "trace.*")
        own.flush()
        claims = (b'{"acc":"B"}', b'{"ACC":"B"}', b'{"acc":"B","x":"\xff"}', b'{"acc":"B"} x', b'\r\nNats-Request-Info: {"acc":"B"}',
                  b'{"acc":"B"}\r\na line without a colon')
        for line in [*(b"Nats-Request-Info: " + claim for claim in claims), b"Nats-Trace-Dest: trace.no", b"Nats-Trace-Dest: trace.ok"]:
            headers = b"NATS/1.0\r\n%s\r\n\r\n" % line
            raw.send(b"HMSG up inbox %d %d\r\n%s\r\n" % (len(headers), len(headers), headers))
        assert own.wait(lambda client: "2" in client.got), "no trace"
        assert [subject for subject, _, _ in own.got["2"]] == ["trace.ok"], "traces: %r" % own.got["2"]
        got = [body for _, _, body in own.got["1"][:len(claims)]]
        assert all('"acc":"A"' in body and '"B"' not in body for body in got), "the service got %r" % got


@pytest.mark.dealt_out
def test_interest_lines(binary):
    """Interest is announced for its first and last subscriber only, whatever shard or leaf node has them."""
    def news(raw):
        return [line for line in raw.lines() if line.endswith(" wanted")]

    with Site(shards=4) as site:
        hub = site.node(binary, "hub", block(site.ports[0]))
        raws = [raw_leaf(site, site.ports[0], name=name, cluster=name[0]) for name in ("x1", "x2", "y", "z")]
        clients = [site.client(hub) for _ in range(6)]

        def step(actors, line, expected):
            for actor in actors:
                actor.send(line)
                found = [actor.flush()] if actor in clients else news(actor)
                assert not any(found), "its own interest returns: %r" % found
            found = ["".join(line[2] for line in news(raw)) for raw in raws]
            assert found == expected, "after %r: %r, not %r" % (line, found, expected)

        step(raws[:2], b"LS+ wanted\r\n", ["", "", "+", "+"])
        step(raws[2:3], b"LS+ wanted\r\n", ["+", "+", "", ""])
        step(raws[3:], b"LS+ wanted\r\n", ["", "", "", ""])
        step(raws[:3], b"LS- wanted\r\n", ["", "", "", "-"])
        step(clients, b"SUB wanted 1\r\n", ["", "", "", "+"])
        step(raws[3:], b"LS- wanted\r\n", ["", "", "", ""])
        step(clients, b"UNSUB 1\r\n", ["-", "-", "-", "-"])


def test_long_list(binary):
    """A leaf node gets all of 60,000 subjects that change while it is told of them."""
    count = 60000
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]))
        own, other = site.client(hub), raw_leaf(site, site.ports[0], name="other")
        other.send(b"".join(b"LS+ s.%d\r\n" % number for number in range(count)))
        other.lines()
        raw = raw_leaf(site, site.ports[0], name="late")
        own.send(b"".join(b"SUB s.%d %d\r\n" % (number, number) for number in range(0, count, 2)))
        own.flush()
        other.sock.close()
        told = set()

        def is_right():
            for line in raw.lines():
                if line[3:6] == " s.":
                    (told.add if line[2] == "+" else told.discard)(int(line[6:]))
            return told == set(range(0, count, 2))

        assert timing.until(is_right), "the leaf node knows %d subjects" % len(told)


def test_slow_link(binary):
    """A leaf node that reads slowly holds its publisher back, and loses nothing."""
    count, body = 3000, b"x" * 30000
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0], more="write_deadline: 10m") + "max_pending: 4MB")
        raw, own = raw_leaf(site, site.ports[0], receive_bytes=65536, name="slow"), site.client(hub)
        raw.send(b"LS+ bulk\r\n")
        raw.lines()
        own.sock.settimeout(timing.LIMIT)
        publisher = threading.Thread(target=own.send, args=(b"PUB bulk %d\r\n%s\r\n" % (len(body), body) * count,))
        publisher.start()
        assert timing.until(lambda: hub.page("/varz")["stalled_clients"] > 0), "the publisher is not held back"
        got = 0
        while got < count * len(body) and raw.receive(timing.LIMIT):
            got, raw.stream = got + raw.stream.count(b"x"), b""
        publisher.join()
        assert got == count * len(body), "%d of %d messages came" % (got // len(body), count)


@pytest.mark.timed
def test_stale(binary):
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0], more="ping_interval: 200ms, ping_max: 2"))
        leaf = site.node(binary, "leaf", block(remotes=[remote(site.ports[0])]))
        wait_leafs(hub, 1)
        timing.pause(1.5)
        assert "Stale" not in hub.log(), "a leaf node that answers is stale"
        leaf.process.send_signal(signal.SIGSTOP)
        hub.wait_log("Stale Connection")
        leaf.process.send_signal(signal.SIGCONT)
        joined(site, hub, leaf)


# Reloads and the end

@mixtures("rr nr")
def test_reload_remotes(binaries):
    """A server without leaf nodes gets a remote for a new account, which is disabled, enabled, compressed otherwise and removed."""
    only_b = "accounts { B { users: [{ user: b, password: b }] } }\n"
    with Site() as site:
        hub = site.node(binaries[0], "hub", block(site.ports[0]))
        leaf = site.node(binaries[1], "leaf", "", only_b)
        for more, count in (("", 1), ("disabled: true", 0), ("", 1), ("compression: off", 1)):
            leaf.rewrite(ACCOUNTS + block(remotes=[remote(site.ports[0], more=more)]))
            assert timing.until(lambda count=count, more=more: [one["compression"] == "off" for one in leafs_of(leaf)] == ["off" in more] * count), \
                "with %r: %r" % (more, leafs_of(leaf))
            wait_leafs(hub, count)
        joined(site, hub, leaf)
        leaf.rewrite(only_b)
        wait_leafs(hub, 0)


def test_reload_passwords(binary):
    def hub_text(password):
        return block(site.ports[0], more="authorization { users: [{ user: l, password: %s, account: A }, { user: m, password: m, account: B }] }" % password)

    def leaf_text(password):
        return block(remotes=[remote(url(site.ports[0], "l:" + password))])

    with Site() as site:
        hub, leaf = site.node(binary, "hub", hub_text("old")), site.node(binary, "leaf", leaf_text("old"))
        other = raw_leaf(site, site.ports[0], name="other", user="m", **{"pass": "m"})
        wait_leafs(hub, 2)
        hub.rewrite(ACCOUNTS + hub_text("new"))
        hub.wait_log("authentication error: credentials changed")
        hub.wait_log("authentication error: wrong password")
        leaf.rewrite(ACCOUNTS + leaf_text("new"))
        wait_leafs(hub, 2)
        other.lines()
        assert other.error is None, "a leaf node with the same password was closed"


def test_reload_certificate(binary, certs):
    def leaf_text(name):
        return block(remotes=[remote(url(site.ports[0], scheme="tls"), more=tls_block(certs, name))])

    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0], more=tls_block(certs, more="verify: true")))
        leaf = site.node(binary, "leaf", leaf_text("other-client"))
        hub.wait_log("handshake error")
        leaf.rewrite(ACCOUNTS + leaf_text("client"))
        wait_leafs(hub, 1)


def test_reload_account(binary):
    """Mappings, imports and permissions of a reload apply to a leaf node that is connected."""
    def accounts(a="", rules=""):
        return """accounts { A { users: [{ user: a, password: a }, { user: l, password: l %s }] %s }
                             B { users: [{ user: b, password: b }], exports: [{ stream: news }] } }\n""" % (rules, a)

    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]), accounts(", mappings: { gone: x }"))
        leaf = site.node(binary, "leaf", block(remotes=[remote(url(site.ports[0], "l:l"))]))
        own, edge = joined(site, hub, leaf)
        edge.sub("1", "news")
        wait_wanted(leaf, "hub", ["gone"])
        wait_wanted(hub, "leaf", ["news"])
        shared = ", mappings: { added: x }, imports: [{ stream: { account: B, subject: news } }]"
        hub.rewrite(accounts(shared) + block(site.ports[0]))
        wait_wanted(leaf, "hub", ["added"])
        site.client(hub, "b").pub("news", b"imported")
        assert edge.wait(lambda client: client.bodies("1") == ["imported"]) and "closed" not in hub.log(), "the import does not apply"
        hub.rewrite(accounts(shared, ', permissions: { subscribe: { deny: "t.no" } }') + block(site.ports[0]))
        assert timing.until(lambda: leaf.log().count("Leafnode connection created") == 2), "the leaf node does not connect again"
        assert passed([own, edge], ["t.no", "t.yes"])[1] == ["t.yes"], "the new permissions do not apply"


def test_lame_duck(binary):
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]) + "lame_duck_grace_period: 1ms, lame_duck_duration: 30s")
        raw = raw_leaf(site, site.ports[0], name="edge")
        raw.lines()
        hub.process.send_signal(signal.SIGUSR2)
        raw.end()
        assert hub.wait_exit() == 0, "the hub does not end"


# System accounts and JetStream

def link_systems(site, binaries, hub_js, leaf_js, leaf_text=""):
    """`hub_js`, `leaf_js`: the domain, or None without JetStream."""
    folder = site.enter_context(tempfile.TemporaryDirectory())

    def jetstream(domain, name):
        return "" if domain is None else 'jetstream { store_dir: "%s/%s" %s }\n' % (folder, name, domain and ", domain: " + domain)

    return (site.node(binaries[0], "hub", block(site.ports[0]) + jetstream(hub_js, "hub"), SYSTEM),
            site.node(binaries[1], "shop", block(remotes=[remote(url(site.ports[0], "sys:sys"), account="SYS")]) + jetstream(leaf_js, "leaf") + leaf_text,
                      SYSTEM))


@mixtures("rr rn nr")
@pytest.mark.parametrize("hub_js, leaf_js", [("", ""), ("same", "same"), ("", None), ("", "edge"), ("hub", "")])
def test_system(binaries, hub_js, leaf_js):
    """Single servers link their system accounts, whatever their domains."""
    with Site() as site:
        hub, leaf = link_systems(site, binaries, hub_js, leaf_js)
        clients = [site.client(hub, "sys"), site.client(leaf, "sys")]
        sync(clients)
        clients[0].sub("1", "inbox")
        clients[0].pub("$SYS.REQ.SERVER.PING", reply="inbox")
        assert clients[0].wait(lambda client: len(client.got.get("1", ())) == 2), "the servers' answers: %r" % clients[0].got
        sync(clients)
        assert "set jetstream" not in hub.log() + leaf.log(), "the connection was refused"


@mixtures("rn nr")
@pytest.mark.parametrize("domain", ["", "same"])
def test_system_of_cluster(binaries, domain):
    """An edge cluster would share its JetStream with a hub of the other kind."""
    with Site(2) as site:
        hub, leaf = link_systems(site, binaries, domain, domain, cluster("site7", site.ports[1:], 0))
        for node in (hub, leaf):
            node.wait_log('set jetstream { domain: "site7" } on the leaf node')


@mixtures("rr rn nr")
@each("login", LOGINS)
def test_login(binaries, login):
    check_login(binaries, *login)


@mixtures("rr rn nr")
def test_permissions(binaries):
    check_permissions(binaries, 0)


@mixtures("rr nr")
def test_long_permissions(binaries):
    check_permissions(binaries, 5000)
