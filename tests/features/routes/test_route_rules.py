"""What a server of a cluster takes and tells: logins, certificates, INFO, permissions, reloads, addresses for clients, lame duck mode.

ringbus is compared with nats-server's results in expected/route_rules.json; mixed clusters need $NATS_SERVER.
"""

import json
import re
import signal
import subprocess
import time

import pytest

from harness import configs, natsclient, timing
from harness import server as servers
from harness.checks import expect_recorded
from harness.clusters import Cluster
from harness.configs import HASH, cluster_block, tls_block
from harness.marks import mixtures, on_both
from harness.natsclient import Client, logged_in, sync
from harness.ports import free_ports
from harness.route_rules import PERMISSIONS, check_permissions, peer_connect, said
from harness.server import Server
from harness.sites import Site

pytestmark = pytest.mark.paired


# Addresses that clients are told, and lame duck mode.

LAME_DUCK = 'lame_duck_duration: "30s"\nlame_duck_grace_period: "1s"\n'


@mixtures("rrr rnr nrn")
def test_addresses(binaries):
    """Each client hears of all servers, and of each that comes or goes."""
    with Cluster(binaries, block="pool_size: 3", text=configs.ACCOUNTS + LAME_DUCK) as cluster:
        cluster[0].start()
        client = logged_in(cluster[0])

        def told(nodes):
            wanted = sorted("127.0.0.1:%d" % node.port for node in nodes)
            found = client.wait(lambda client: sorted(client.infos[-1].get("connect_urls", ())) == wanted)
            assert found, "%r, not %r\n%s" % (client.infos[-1], wanted, cluster.log())

        assert "connect_urls" not in client.infos[-1], "addresses of nobody: %r" % client.infos[-1]
        cluster[1].start()
        told(cluster.nodes[:2])
        cluster[2].start()
        told(cluster.nodes)
        cluster[2].stop()
        told(cluster.nodes[:2])
        other = logged_in(cluster[1])
        cluster[1].process.send_signal(signal.SIGUSR2)
        told(cluster.nodes[:1])
        assert other.wait(lambda client: client.infos[-1].get("ldm")), "no lame duck mode"
        assert other.infos[-1].get("connect_urls") == ["127.0.0.1:%d" % cluster[0].port], repr(other.infos[-1])


@pytest.mark.dealt_out
def test_stop(binary):
    """The last INFO of a server that stops still has the others."""
    with Cluster([binary] * 2, shards=4) as cluster:
        cluster.start().wait_met()
        other = "127.0.0.1:%d" % cluster[1].port
        clients = [logged_in(cluster[0]) for _ in range(16)]
        for client in clients:
            assert client.wait(lambda client: other in client.infos[-1].get("connect_urls", ())), cluster.log()
        cluster[0].stop()
        for client in clients:
            client.wait(lambda client: False)  # until the connection ends
            assert other in client.infos[-1].get("connect_urls", ()), repr(client.infos[-1])


@mixtures("rrr nrn")
@pytest.mark.timed
def test_lame_duck(binaries):
    """Requests go on to be answered, each once, while one of the servers sends its responders away."""
    with Cluster(binaries, block="pool_size: 3", text=configs.ACCOUNTS + LAME_DUCK) as cluster:
        cluster.start().wait_met()
        responders = [logged_in(node) for node in cluster.nodes[1:]]
        for responder in responders:
            responder.sub("ask", "ask", "responders")
        asker = logged_in(cluster[0])
        asker.sub("inbox", "inbox.*")
        sync([asker] + responders)
        cluster[1].process.send_signal(signal.SIGUSR2)
        asked, limit = 0, time.monotonic() + 15
        while cluster[1].process.poll() is None and time.monotonic() < limit:
            asker.pub("ask", b"", "inbox.%d" % asked)
            asked += 1
            for responder in responders:
                responder.receive(0.0005)
                responder.take_all()
                for _, reply, _ in responder.got.pop("ask", ()):
                    responder.pub(reply)
        assert cluster[1].process.poll() is not None, "it does not end\n" + cluster.log()

        def done(client):
            responders[1].receive(0.001)
            responders[1].take_all()
            for _, reply, _ in responders[1].got.pop("ask", ()):
                responders[1].pub(reply)
            return len(client.got.get("inbox", ())) >= asked

        asker.wait(done)
        answers = [subject for subject, _, _ in asker.got.get("inbox", ())]
        assert len(answers) == len(set(answers)) == asked, "%d answers, %d different, to %d requests" % (len(answers), len(set(answers)), asked)


@mixtures("rrr")
@pytest.mark.bounded
def test_reload(binaries):
    """A server takes new routes, compression, permissions and a new pool while it runs."""
    with Cluster(binaries, block="pool_size: 3", routes=((), (), ())) as cluster:
        cluster.start()
        for routes, more, count in (((1,), "pool_size: 3", 4), ((1, 2), "pool_size: 3", 12),
                                    ((1, 2), "pool_size: 3, compression: s2_fast", 12),
                                    ((1, 2), "pool_size: 3, accounts: [B]", 14), ((1, 2), "pool_size: -1", 6)):
            cluster[0].change(routes=routes, block=more)
            cluster.wait_met(cluster.nodes[:1 + len(routes)])
            cluster.wait_quiet(count)


@pytest.mark.parametrize("count", [0, 1200])
def test_wider(binary, count):
    """An allow must cover a peer's whole subscription; a deny that covers a part holds back that part. `count`: further subjects in each list."""
    more = "".join(', "tenant.%d.>"' % at for at in range(count))
    rules = 'permissions { import: ["mark.>"%s], export: { allow: ["mark.>", "a.*", "b.>"%s], deny: ["b.*"] } }' % (more, more)
    with Cluster([binary] * 3, block=[rules, "", ""], routes=((), (0,), (0,)), shards=2) as cluster:
        near, far, third = (logged_in(node) for node in cluster.start().nodes)
        for subject in ("a.*", "a.>", "b.*", "b.>"):
            far.sub(subject, subject)
        sync([near, far, third])
        for subject in ("a.open", "a.secret.plan", "b.denied", "b.open.plan"):
            near.pub(subject)
        sync([near, far])
        got = {subject for messages in far.got.values() for subject, _, _ in messages}
        assert got == {"a.open", "b.open.plan"}


def test_added_account(binary):
    """Interest of a peer in an account counts when a reload has added the account, unless it ended or was forbidden meanwhile."""
    with Cluster([binary] * 2, block="pool_size: -1", routes=((), (0,)), shards=2) as cluster:
        early, late = cluster.start().nodes
        accounts = configs.ACCOUNTS.replace("  B {", "  NEW { users: [{ user: new, password: new }] }\n  B {")

        def reload(node, text, rules=""):
            node.change(routes=(0,), block="pool_size: -1\n" + rules, text=text)

        reload(early, accounts)
        subscriber = logged_in(early, "new")
        for subject in ("stays", "ends", "forbidden"):
            subscriber.sub(subject, subject)
        subscriber.send(b"UNSUB ends\r\n")
        subscriber.flush()
        cluster.wait_met(accounts="a")  # on the same route, behind the interest
        rules = 'permissions { export: ["mark.>", "stays", "ends"] }'
        reload(late, configs.ACCOUNTS, rules)
        reload(late, accounts, rules)
        publisher = logged_in(late, "new")
        publisher.sub("inbox", "inbox")

        def is_unwanted(subject):
            publisher.got.clear()
            publisher.pub(subject, reply="inbox")
            publisher.flush()
            return "inbox" in publisher.got

        assert timing.until(lambda: is_unwanted("forbidden")) and is_unwanted("ends") and not is_unwanted("stays"), cluster.log()
        assert subscriber.wait(lambda client: "stays" in client.got), cluster.log()


@on_both
def test_logins(binary):
    text = """port: -1
cluster { name: C, listen: "127.0.0.1:%d", pool_size: -1, compression: off
  authorization { user: peer, password: "%s" } }
authorization { users: [{ user: client, password: client }] }
"""
    port, = free_ports(1)
    with Server(binary, config=servers.patient(text % (port, HASH))) as server:
        log = server.log
        server.wait_log("Listening for route connections")
        for name, fields, answer, logged in (
                ("right", {"user": "peer", "pass": "secret"}, "PONG|", None),
                ("wrong password", {"user": "peer", "pass": "wrong"}, "-ERR 'Authorization Violation'|", "authentication error"),
                ("the hash itself", {"user": "peer", "pass": HASH}, "-ERR 'Authorization Violation'|", None),
                ("no login", {}, "-ERR 'Authorization Violation'|", None),
                ("a client's login", {"user": "client", "pass": "client"}, "-ERR 'Authorization Violation'|", None),
                ("a client", {"user": "peer", "pass": "secret", "lang": "go"}, "-ERR 'attempted to connect to route port'|",
                 "attempted to connect to route port"),
                ("a gateway", {"user": "peer", "pass": "secret", "gateway": "g"},
                 "-ERR 'Rejecting connection from gateway \"g\" on the Route port'|", "Rejecting connection from gateway"),
                ("another cluster", {"user": "peer", "pass": "secret", "cluster": "D"},
                 "-ERR 'Rejecting connection, cluster name \"D\" does not match \"C\"'|", 'cluster name "D" does not match "C"')):
            got = said(port, peer_connect(**fields))
            assert got == answer, "%s: %r" % (name, got)
            if logged is not None:
                found = server.wait_line(lambda line, logged=logged: logged in line and "127.0.0.1:" in line)
                assert found, "%s: no line with the address in\n%s" % (name, log())
        assert said(port, b"SUB a 1\r\nPING\r\n") == "-ERR 'Authorization Violation'|", "an operation before CONNECT"
        client = natsclient.Client(server.address)
        got = client.connect(user="peer", **{"pass": "secret"})
        assert "Authorization Violation" in got, "the cluster's login at the clients' port: %r" % got


INFO_OWN = {"server_id": 0, "git_commit": 0, "go": 0, "ringbus": 0, "ringbus_protocol": 0, "nonce": 0, "xkey": 0, "jetstream": 0, "proto": 0}


def info_of(binary, block):
    """INFO as another server reads it; ports by the name of their option."""
    client, websocket, route = ports = free_ports(3)
    with Server(binary, base_args=(), config="""
server_name: one
listen: "127.0.0.1:%d"
websocket { listen: "127.0.0.1:%d", no_tls: true }
cluster { name: C, listen: "127.0.0.1:%d"
  %s }""" % (client, websocket, route, block)) as server:
        server.wait_log("Listening for route connections")
        with Client(("127.0.0.1", route), strict=True) as peer:
            line = json.dumps(peer.info, separators=(",", ":")).encode()
    for port, name in zip(ports, ("CLIENT", "WEBSOCKET", "ROUTE")):
        line = re.sub(rb':%d(?=[,}])' % port, b':"%s"' % name.encode(), line)
        line = re.sub(rb':%d(?=["/])' % port, b":" + name.encode(), line)
    return {key: value for key, value in json.loads(line).items() if key not in INFO_OWN}


@on_both
def test_info(binary):
    blocks = {"plain": "", "no pool": "pool_size: -1, compression: off, no_advertise: true", "permissions": PERMISSIONS,
              "an account": 'compression: s2_auto, accounts: ["$G"]', "advertised": 'cluster_advertise: "10.1.2.3:7777"',
              "login": "authorization { user: a, password: b }"}
    expect_recorded("route_rules", "INFO", {name: info_of(binary, block) for name, block in blocks.items()})


def listening(binary, port, block):
    """A server with this in its cluster block, which gives whoever dials all the time for handshake and login."""
    return Server(binary, config=servers.patient(
        'cluster { name: C, listen: "127.0.0.1:%d", pool_size: -1, compression: off, authorization { }\n%s }\n' % (port, block)))


@on_both
def test_certificates(binary, certs):
    pin = subprocess.run("openssl x509 -in %s/peer.pem -noout -pubkey | openssl pkey -pubin -outform der | sha256sum" % certs,
                         shell=True, capture_output=True, check=True).stdout.split()[0].decode()
    for pinned in ("", pin, "0" * 64):
        port, = free_ports(1)
        with listening(binary, port, tls_block(certs, more=pinned and 'pinned_certs: ["%s"]' % pinned)) as server:
            server.wait_log("Listening for route connections")
            for cert, fits in ((certs + "/peer.pem", pinned in ("", pin)), (certs + "/other-client.pem", False),
                               (certs + "/client.pem", not pinned), (None, False)):
                got = said(port, peer_connect(), natsclient.tls(ca=certs + "/ca.pem", cert=cert))
                assert (got == "PONG|") == fits, "%s, pinned %r: %r\n%s" % (cert, pinned, got, server.log())
            assert server.wait_line(lambda line: "127.0.0.1:" in line and "TLS route handshake error" in line), server.log()


MAPPED = "verify_and_map: true"
KNOWN = "verify_cert_and_check_known_urls: true"
PEER, CLIENT, NAMED = "peer", "client", "named"  # certificates: for localhost; of derek, with many names; for NAME
NAME = "127.0.0.3"  # as a DNS name: servers dial their routes, and must not look for a host elsewhere


def make_named(certs):
    subprocess.run(["openssl", "req", "-x509", "-CA", certs + "/ca.pem", "-CAkey", certs + "/ca-key.pem", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:P-256", "-nodes", "-keyout", NAMED + "-key.pem", "-out", NAMED + ".pem", "-subj", "/CN=named",
                    "-addext", "subjectAltName=DNS:" + NAME, "-addext", "basicConstraints=critical,CA:FALSE"],
                   cwd=certs, capture_output=True, check=True)


@on_both
def test_identity(binary, certs):
    """Names in a certificate identify a server that dials; what it says of itself does not count."""
    make_named(certs)
    for rule, user, routes, fitting in (
            (MAPPED, "localhost", "", (PEER,)), (MAPPED, "derek@example.org", "", (CLIENT,)), (MAPPED, "client.example.org", "", (CLIENT,)),
            (MAPPED, "spiffe://example.org/client", "", (CLIENT,)), (MAPPED, "CN=peer,O=ringbus tests", "", (PEER,)),
            (MAPPED, "peer", "", ()), (MAPPED, "", "", ()), (KNOWN, "secret", "LOCALHOST", (PEER,)),
            (KNOWN, "secret", "127.0.0.1", ()), (KNOWN, "localhost", NAME, (NAMED,)),
            (MAPPED + ", " + KNOWN, "localhost", NAME, (PEER, NAMED))):
        port, nobody = free_ports(2)
        login = 'authorization { user: "%s", password: secret }' % user if user else ""
        url = routes and '"nats-route://%s:%d"' % (routes, nobody)
        with listening(binary, port, "routes: [%s], %s\n%s" % (url, tls_block(certs, more=rule), login)) as server:
            server.wait_log("Listening for route connections")
            for name in (PEER, CLIENT, NAMED):
                got = said(port, peer_connect(user="wrong", **{"pass": "wrong"}), natsclient.tls(ca=certs + "/ca.pem", cert="%s/%s.pem" % (certs, name)))
                wanted = "PONG|" if name in fitting else "-ERR 'Authorization Violation'|"
                assert got == wanted, "%s, user %r, routes %r, certificate of %s: %r\n%s" % (rule, user, routes, name, got, server.log())


def check_insecure(binary, other, certs):
    """Without `insecure` a server does not dial one whose certificate has another name; with it, it does, and warns of that."""
    for insecure in (False, True):
        with Site(2, shards=None) as site:
            dialled = site.node(other, "dialled", cluster_block(site.ports[1], (), tls_block(certs), host="127.0.0.2"))  # not in its certificate
            tls = tls_block(certs, more="insecure: %s" % str(insecure).lower())
            dials = site.node(binary, "dials", cluster_block(site.ports[0], ["127.0.0.2:%d" % site.ports[1]], tls))
            warning = "certificate chain and hostname of solicited routes will not be verified"
            if insecure:
                dials.wait_log(warning)
                sync([logged_in(dials), logged_in(dialled)])
            else:
                dials.wait_log("TLS route handshake error")
                assert warning not in dials.log(), dials.log()
                if dials.ringbus:
                    dials.reload(dials.config.replace("insecure: false", "insecure: true"))
                    sync([logged_in(dials), logged_in(dialled)])


@pytest.mark.parametrize("policy", ["", ", write_timeout: close"])
@pytest.mark.bounded
def test_stuck(binary, policy):
    """A peer that joins, wants everything and then reads nothing costs two deadlines, or one with `close`, and no client waits."""
    port, = free_ports(1)
    with listening(binary, port, 'write_deadline: "1s"' + policy) as server:
        server.wait_log("Listening for route connections")
        sock = servers.connect(("127.0.0.1", port), receive_bytes=4096)
        info = {"server_id": "PEER", "server_name": "peer", "cluster": "C", "host": "127.0.0.1", "port": 1, "headers": True,
                "max_payload": 1 << 20, "proto": 1}
        sock.sendall(peer_connect() + b"INFO " + json.dumps(info).encode() + b"\r\nRS+ $G stuck\r\n")
        client = natsclient.Client(server.address)
        client.connect()
        begin = time.monotonic()

        def ended():
            client.send(b"PUB stuck 200000\r\n" + bytes(200000) + b"\r\n")
            asked = time.monotonic()
            assert "PONG" in client.ping(), "the client's connection ended"
            assert time.monotonic() - asked < timing.bound(1), "a client waited for the peer"
            return "Slow Consumer (Write Deadline)" in server.log()
        assert timing.until(ended) and time.monotonic() - begin < timing.bound(15), "the peer stays\n" + server.log()
        sock.close()
        assert server.log().count("Slow Consumer Detected") == 1, server.log()


@mixtures("rr rn nr nn")
def test_permissions(binaries):
    check_permissions(binaries, PERMISSIONS)


@mixtures("rr nn")
def test_no_permissions(binaries):
    check_permissions(binaries, "")


@mixtures("rr nr")
def test_insecure(binaries, certs):
    check_insecure(*binaries, certs)
