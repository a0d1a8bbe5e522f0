"""OCSP: staples, their file and renewal, routes and gateways, ocsp_peer and its cache, with a responder that is down, slow or wrong.

The checks hold for nats-server, too, and with $NATS_SERVER they run against it. Those in OWN are about ringbus's differences.
"""

import base64
import contextlib
import hashlib
import json
import os
import re
import resource
import ssl
import subprocess
import threading
import time

import pytest

from harness import server as servers
from harness import timing
from harness.checks import until
from harness.configs import cluster_block
from harness.marks import mixtures, on_both
from harness.ports import free_ports
from harness.responder import AUTHORITY, MUST_STAPLE, OCSP_SIGNER, P256, Authority, Handler, Listener, extension, openssl
from harness.server import Server

pytestmark = pytest.mark.paired

ALWAYS, FIRST = "ocsp { mode: always }\n", "handshake_first: true"
SYSTEM = "accounts { SYS { users: [{user: sys, password: sys}] }, A { users: [{user: a, password: a}] } }, system_account: SYS, no_auth_user: a\n"
PATIENT = 'ca_timeout: "600s"'
LENIENT = PATIENT + ", allow_when_ca_unreachable: true"
REFUSED = (500, b"")


def node(binary, config, name="one", cluster=None, routes=()):
    return Server(binary, name=name, config=("" if cluster is None else cluster_block(-1, routes, cluster)) + config, shards=4)


def refusal(server):
    """What a server says that must not start."""
    try:
        server.start().stop()
    except servers.ServerError as error:
        return str(error)
    raise AssertionError("the server starts:\n" + server.log())


def staple(port, *words):
    """The status in the staple of a listener that begins with TLS; "none" without a staple, "refused" without a handshake."""
    text = subprocess.run(["openssl", "s_client", "-status", "-connect", "127.0.0.1:%d" % port, *words], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=timing.LIMIT, check=False).stdout
    found = re.search(r"Cert Status: (\w+)", text)
    return found.group(1) if found else "none" if "no response sent" in text else "refused"


# Staples

@on_both
def test_modes(binary, ca):
    plain, must = ca.issue("plain"), ca.issue("must", MUST_STAPLE)
    with node(binary, ca.tls(plain, FIRST)) as server:
        for option, cert, wanted in (("", plain, "none"), ("", must, "good"), ("ocsp: true", plain, "none"), ("ocsp: false", must, "none"),
                                     ("ocsp { mode: must }", plain, "none"), ("ocsp { mode: must }", must, "good"), (ALWAYS, plain, "good")):
            server.reload(node(binary, ca.tls(cert, FIRST) + option).config)
            assert staple(server.port) == wanted, "%s with %s: not %s" % (option, cert.file, wanted)
        server.wait_log("has MustStaple but OCSP is disabled")
        server.wait_log("Found OCSP status for Client certificate at '%s': good, next update" % plain.file)


@on_both
def test_listeners(binary, ca):
    ws, https, route, gateway = free_ports(4)
    tls = ca.tls(ca.issue("server", url=""), "timeout: 600")
    config = tls + 'ocsp { mode: always, url: "%s/" }\nhttps: "127.0.0.1:%d"\n' % (ca.url, https) + "".join(
        '%s { %s listen: "127.0.0.1:%d", %s }\n' % (block, name, port, tls)
        for block, name, port in (("websocket", "", ws), ("cluster", "name: C,", route), ("gateway", "name: C,", gateway)))
    with servers.Server(binary, config=config):
        for port in (ws, https, route, gateway):
            until("a staple at port %d" % port, lambda port=port: staple(port) == "good")
        assert staple(ws, "-tls1_2") == "good", "no staple with TLS 1.2"


@on_both
def test_start(binary, ca):
    cert = ca.issue("server", MUST_STAPLE)
    tls = ca.tls(cert, FIRST)
    cert.status = "revoked"
    assert "found existing OCSP status for certificate at '%s': revoked" % cert.file in refusal(node(binary, tls + "ocsp { mode: must }")), "must"
    with node(binary, tls) as server:
        assert staple(server.port) == "revoked", "auto leaves the decision to the client"
    for cert.reply in (REFUSED, (200, b"garbage")):
        assert "bad OCSP status update for certificate at" in refusal(node(binary, tls)), str(cert.reply)


@on_both
def test_staple_file(binary, ca):
    cert = ca.issue("server")
    config = ca.tls(cert, FIRST) + ALWAYS + 'store_dir: "%s"' % ca.folder
    path = "%s/ocsp/%s" % (ca.folder, hashlib.sha256(cert.der()).hexdigest())
    node(binary, config).start().stop()
    cert.reply = REFUSED
    with node(binary, config) as server:
        assert staple(server.port) == "good" and cert.requests == 1, "the file is not used"
    os.truncate(path, 100)
    assert "bad OCSP status update" in refusal(node(binary, config)), "a damaged file is used"


@on_both
@pytest.mark.timed
def test_renewal(binary, ca):
    cert = ca.issue("server")
    cert.next_update = 3
    with node(binary, ca.tls(cert, FIRST) + ALWAYS) as server:
        server.wait_log("Received OCSP status for Client certificate '%s': good" % cert.file)
        cert.reply = REFUSED
        server.wait_log("Bad OCSP status update for certificate")
        assert staple(server.port) == "good", "a current staple is dropped"
        until("the end of the staple", lambda: staple(server.port) == "refused")
        cert.reply = ()
        assert staple(server.port) == "good", "the first handshake after the responder's return"


@on_both
@pytest.mark.timed
def test_revoked_while_running(binary, ca):
    cert = ca.issue("server")
    cert.next_update = 3
    with node(binary, ca.tls(cert) + ALWAYS) as server:
        cert.status = "revoked"
        assert server.wait_exit() == 0, "the server does not shut down"
        server.wait_log("Received OCSP status for Client certificate '%s': revoked" % cert.file)


def test_issuer_among_namesakes(binary, ca):
    cert = ca.issue("server", "authorityKeyIdentifier=none")
    namesake = openssl("req", "-x509", *P256.split(), "-noenc", "-keyout", ca.folder + "/namesake.key", "-subj", "/O=Test/CN=root")
    with open(ca.folder + "/both.pem", "w", encoding="ascii") as both:
        both.write(namesake.decode() + servers.text_of(ca.root.file))
    with node(binary, ca.tls(cert, FIRST).replace(ca.root.file, both.name) + ALWAYS) as server:
        assert staple(server.port) == "good", "no staple"


def test_reload_without_responder(binary, ca):
    cert, other = ca.issue("server"), ca.issue("other")
    with node(binary, ca.tls(cert, FIRST) + ALWAYS) as server:
        cert.reply = other.reply = REFUSED
        assert server.reload(server.config).startswith("Reloaded"), "the staple in force does not serve"
        assert "bad OCSP status update" in server.reload(server.config.replace("/server.", "/other.")), "a certificate without a staple"
        assert staple(server.port) == "good", "the staple is lost"


def test_several_urls_and_certs(binary, ca):
    first, second = ca.issue("first", MUST_STAPLE), ca.issue("second", MUST_STAPLE, url="")
    second.status = "unknown"
    pairs = ", ".join('{cert_file: "%s", key_file: "%s"}' % (cert.file, cert.key) for cert in (second, first))
    config = 'tls { certs: [%s], ca_file: "%s", %s }\nocsp { urls: ["http://127.0.0.1:%d", "%s/moved"] }'
    with node(binary, config % (pairs, ca.root.file, FIRST, free_ports(1)[0], ca.url)) as server:
        assert staple(server.port) == "unknown" and first.requests == 1, "each certificate has its own staple"


def test_clock_skew(binary, ca):
    """It holds for the own staple, and for that of a route."""
    early, late = ca.issue("early", MUST_STAPLE), ca.issue("late", MUST_STAPLE)
    early.this_update, late.this_update, late.next_update = 1800, -3600, -1800
    skew = 'ocsp { allowed_clockskew: "1h" }'
    assert "is future time" in refusal(node(binary, ca.tls(early) + "ocsp { allowed_clockskew: 60 }")), "beyond the skew"
    with node(binary, skew, "one", ca.tls(early)) as one, node(binary, skew, "two", ca.tls(late), [one.port_of("route")]):
        until("the route", lambda: one.page("/routez")["num_routes"] > 0)


def test_reloaded_staple(binary, ca):
    plain, early = ca.issue("plain", url=""), ca.issue("early")
    early.this_update = 1800
    with node(binary, ca.tls(plain, FIRST)) as server:
        for cert, option in ((plain, 'url: "%s/"' % ca.url), (early, 'allowed_clockskew: "1h"')):
            assert server.reload(node(binary, ca.tls(cert, FIRST) + ALWAYS).config).startswith("Failed"), "a staple without " + option
            server.reload(node(binary, ca.tls(cert, FIRST) + "ocsp { mode: always, %s }" % option).config)
            assert cert.requests and staple(server.port) == "good", "no staple with " + option


def test_redirected_post(binary, ca):
    seen = []

    def proxy(handler):
        seen.append(handler.command)
        if len(seen) < 3:
            handler.rfile.read(int(handler.headers["Content-Length"]))
            handler.send(306 + len(seen), b"", "Location", "/")
        return len(seen) < 3
    ca.proxy = proxy
    with node(binary, ca.tls(ca.issue("server")) + ALWAYS):
        assert seen == ["POST"] * 3


# Routes and gateways

@on_both
def test_routes(binary, ca):
    certs = [ca.issue(name, MUST_STAPLE) for name in ("one", "two", "three")]
    certs[2].status = "revoked"
    with node(binary, "", "one", ca.tls(certs[0])) as one:
        port = one.port_of("route")
        with node(binary, "", "two", ca.tls(certs[1]), [port]):
            until("the route", lambda: one.page("/routez")["num_routes"] > 0)
            assert certs[1].requests == 1, "the responder is asked although the peer has a staple"
        with node(binary, "", "three", ca.tls(certs[2]), [port]):
            one.wait_log("bad status for OCSP Staple from Router peer: revoked")
        with node(binary, "", "four", ca.tls(ca.issue("four", url="")), [port]):
            one.wait_log("Router peer missing OCSP Staple")


def test_route_without_staple(binary, ca):
    """ringbus asks the responder about a server that dials without a staple, as a nats-server must."""
    stapled, bare = ca.issue("one", MUST_STAPLE), ca.issue("two")
    bare.status = "revoked"
    with node(binary, "", "one", ca.tls(stapled)) as one, node(binary, "", "two", ca.tls(bare), [one.port_of("route")]):
        one.wait_log("bad status for OCSP Staple from Router peer: revoked")
        bare.status = "good"
        until("the route", lambda: one.page("/routez")["num_routes"] > 0)


@on_both
def test_gateways(binary, ca):
    ports = free_ports(2)

    def gateway(at, cert):
        return node(binary, 'gateway { name: G%d, listen: "127.0.0.1:%d", %s gateways: [{name: G%d, url: "nats://127.0.0.1:%d"}] }'
                    % (at, ports[at], ca.tls(cert), 1 - at, ports[1 - at]), "server%d" % at)
    with gateway(0, ca.issue("bare")) as bare, gateway(1, ca.issue("one", MUST_STAPLE)) as one:
        one.wait_log("Gateway peer missing OCSP Staple")
        bare.stop()
        with gateway(0, ca.issue("two", MUST_STAPLE)):
            until("both gateways", lambda: all(one.page("/gatewayz")[key] for key in ("outbound_gateways", "inbound_gateways")))


# Peers

def checking(binary, ca, options="", more="", cache=""):
    tls = ca.tls(ca.certs.get(2) or ca.issue("server", url=""), "verify: true, ocsp_peer { verify: true, %s }" % (options or PATIENT))
    return node(binary, tls + 'ocsp_cache { local_store: "%s/cache", %s }\n' % (ca.folder, cache) + more)


@contextlib.contextmanager
def authority():
    with Authority() as ca:
        ca.issue("server", url="")
        yield ca


def begin(server, ca, cert, sent=b"", user="a", **options):
    """A client that has sent its login and a PING. With TLS 1.3 it does not wait for the server's check."""
    client = server.client(tls=ca.context(cert, **options))
    if client.error is None:
        login = {"verbose": False, **({"user": user, "pass": user} if "SYS" in server.config else {})}
        client.send(b"CONNECT %s\r\n%sPING\r\n" % (json.dumps(login).encode(), sent))
    return client


def answered(client):
    return client.error is None and client.receive_until(lambda stream: b"PONG" in stream)


def gets_in(server, ca, cert, **options):
    with begin(server, ca, cert, **options) as client:
        return answered(client)


@on_both
def test_responses(binary, ca):
    """Each kind of response under each option."""
    delegate, stranger, other = ca.issue("delegate", OCSP_SIGNER), ca.issue("stranger"), ca.issue("other")
    foreign = ca.issue("foreign", OCSP_SIGNER, issuer=ca.issue("foreign-ca", AUTHORITY))
    everywhere, nowhere = ("", "unknown_is_good", "allow_when_ca_unreachable"), ()
    kinds = {"good": ({}, everywhere), "revoked": ({"status": "revoked"}, nowhere), "unknown": ({"status": "unknown"}, ("unknown_is_good",)),
             "delegated": ({"signer": delegate}, everywhere), "unauthorized": ({"signer": stranger}, nowhere),
             "foreign-signer": ({"signer": foreign}, nowhere), "about-another": ({"named": other}, nowhere),
             "expired": ({"this_update": -7200, "next_update": -3600}, nowhere), "early": ({"this_update": 3000}, nowhere),
             "undated": ({"next_update": None}, everywhere), "undated-old": ({"next_update": None, "this_update": -7200}, nowhere),
             "garbage": ({"reply": (200, b"garbage")}, nowhere), "huge": ({"reply": (200, b"0" * 300000)}, nowhere),
             "try-later": ({"reply": (200, bytes.fromhex("30030a0103"))}, nowhere),
             "status-500": ({"reply": REFUSED}, ("allow_when_ca_unreachable",)), "hangs-up": ({"reply": None}, ("allow_when_ca_unreachable",))}
    cert = ca.issue("client")
    defaults = dict(vars(cert))
    with checking(binary, ca, cache="type: none") as server:
        for option in (*everywhere, "warn_only"):
            server.reload(checking(binary, ca, PATIENT + (option and ", %s: true" % option), cache="type: none").config)
            for name, (changes, passes) in kinds.items():
                vars(cert).update(defaults | changes)
                assert gets_in(server, ca, cert) == (option in (*passes, "warn_only")), "%s with %r:\n%s" % (name, option, server.log()[-900:])
        server.reload(checking(binary, ca, PATIENT + ', allowed_clockskew: "1h", cache_ttl_when_next_update_unset: 7000', cache="type: none").config)
        for name in ("early", "undated-old"):
            vars(cert).update(defaults | kinds[name][0])
            assert gets_in(server, ca, cert), name + " with longer times"


def test_reloaded_peer(binary, ca):
    cert = ca.issue("client")
    cert.status = "revoked"
    server = checking(binary, ca, cache="type: none")
    checked, server.config = server.config, server.config.replace("ocsp_peer { verify: true", "ocsp_peer { verify: false")
    with server:
        assert gets_in(server, ca, cert), "the peer is checked before the reload"
        server.reload(checked)
        assert not gets_in(server, ca, cert), "the peer is not checked"
        cert.gate.clear()
        server.reload(checked.replace(PATIENT, "ca_timeout: 0.1"))
        assert not gets_in(server, ca, cert), "a peer gets in without an answer"
        server.wait_log("exhausted OCSP responders")


def test_reloaded_cache(binary, ca):
    cert, moved = ca.issue("client"), ca.folder + "/moved"
    with checking(binary, ca, cache="type: none") as server:
        assert gets_in(server, ca, cert) and gets_in(server, ca, cert) and cert.requests == 2, "without a cache"
        server.reload(checking(binary, ca, cache='type: local, save_interval: 1, local_store: "%s"' % moved).config)
        assert gets_in(server, ca, cert) and gets_in(server, ca, cert) and cert.requests == 3, "with a cache"
        until("the cache's file", lambda: "good" in (servers.text_of(moved + "/cache.json") or ""))


def test_weak_responses(binary, ca):
    middle = ca.issue("middle", AUTHORITY, url="", options="-newkey rsa:2048")
    cert = ca.issue("client", issuer=middle)
    with open(cert.file + ".chain", "w", encoding="ascii") as file:
        file.write(servers.text_of(cert.file) + servers.text_of(middle.file))
    cert.file, cert.signature = cert.file + ".chain", "sha256"

    def delegated(name, *more, options=P256):
        return {"signer": ca.issue(name, OCSP_SIGNER, *more, issuer=middle, options=options), "signature": "sha256" if "rsa" in options else "ecdsa"}
    sound = [{}, {"signature": "pss"}, {"single_extensions": extension(False), "extensions": extension(False)}, delegated("fine", "noCheck=critical,yes")]
    weak = [{"signature": "md5"}, {"signature": "pss-md5"}, {"single_extensions": extension(True)}, {"extensions": extension(True)},
            delegated("md5", options=P256 + " -md5"), delegated("short", options="-newkey rsa:512"), delegated("odd", "2.999.1=critical,DER:0500")]
    defaults = dict(vars(cert))
    with checking(binary, ca, LENIENT, cache="type: none") as server:
        for changes in sound + weak:
            vars(cert).update(defaults | changes)
            assert gets_in(server, ca, cert) == (changes in sound), "%s:\n%s" % (changes, server.log()[-900:])
        assert "exhausted" not in server.log(), server.log()


@on_both
def test_proxies(binary, ca):
    """The way to the responder has every kind of redirect, demands HTTP/1.1, and ends with https and chunks."""
    def proxy(handler):
        def send_chunks(code, body):
            handler.wfile.write(b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 %d\r\nTransfer-Encoding: chunked\r\n\r\n" % code +
                                b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (body[:100], body[100:], b"")))
        folder, _, request = handler.path.rpartition("/")
        if handler.request_version != "HTTP/1.1" or ("Authorization" in handler.headers) != bool(folder):
            handler.send(426, b"")
        elif folder:
            handler.send(hops[folder][0], b"", "Location", hops[folder][1] + request)
        else:
            handler.send = send_chunks
            return False
        return True
    ca.proxy = proxy
    cert = ca.issue("client", url=ca.url.replace("//", "//joe:secret@") + "/a")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca.certs[2].file, ca.certs[2].key)
    with Listener(("127.0.0.1", 0), Handler) as secure, contextlib.ExitStack() as stack:
        secure.authority, secure.socket = ca, context.wrap_socket(secure.socket, server_side=True)  # type: ignore[attr-defined]
        threading.Thread(target=secure.serve_forever, args=(timing.POLL,), daemon=True).start()
        stack.callback(secure.shutdown)
        hops = {"/a": (301, "b/"), "/a/b": (302, "../../c/"), "/c": (303, "/d/"), "/d": (307, "/e/"),
                "/e": (308, "https://localhost:%d/" % secure.server_port)}
        server = checking(binary, ca, LENIENT, cache="type: none")
        server.launcher = ["env", "SSL_CERT_FILE=" + ca.root.file]
        stack.enter_context(server)
        for cert.status in ("revoked", "good"):
            assert gets_in(server, ca, cert) == (cert.status == "good"), server.log()
        hops["/e"] = (308, "/a/")
        assert gets_in(server, ca, cert) and cert.requests == 2 and "secret" not in server.log(), "a loop of redirects:\n" + server.log()


def test_crowd(binary, ca):
    """All are asked about at once. The responder answers one, fails under the others, and is asked again."""
    certs = [ca.issue("client%d" % number) for number in range(40)]
    release, arrivals = threading.Event(), []

    def proxy(handler):
        with ca.lock:
            arrivals.append(handler.path)
            fails = 1 < len(arrivals) <= len(certs)
        return fails and release.wait(timing.LIMIT)
    ca.proxy = proxy
    for cert in certs[1::2]:
        cert.status = "revoked"
    with checking(binary, ca, LENIENT) as server, contextlib.ExitStack() as stack:
        assert gets_in(server, ca, certs[0]), "the first"
        clients = [stack.enter_context(begin(server, ca, cert)) for cert in certs[1:]]
        until("all requests", lambda: len(arrivals) == len(certs))
        release.set()
        assert [answered(client) for client in clients] == [cert.status == "good" for cert in certs[1:]], server.log()


def test_no_descriptors(binary, ca):
    """With all of them taken the spare one serves. Without that one too, nobody gets in."""
    def gets_in_with(server, cert, limit=None):
        before = resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE)
        with servers.connect(server.address) as plain, contextlib.ExitStack() as stack:
            plain.makefile("rb").readline()
            # The limit bounds the numbers of descriptors, so connections fill the gaps below the spare one.
            while max(taken := set(map(int, os.listdir("/proc/%d/fd" % server.process.pid)))) >= len(taken):
                stack.enter_context(servers.connect(server.address)).recv(1)
            resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (limit or len(taken), before[1]))
            stack.callback(resource.prlimit, server.process.pid, resource.RLIMIT_NOFILE, before)
            with contextlib.suppress(OSError), ca.context(cert).wrap_socket(plain, server_hostname="localhost") as secure:
                secure.sendall(b"CONNECT {}\r\nPING\r\n")
                return b"PONG\r\n" in secure.makefile("rb")
            return False
    good, bad = ca.issue("good"), ca.issue("bad", url=ca.url.replace("127.0.0.1", "localhost"))
    bad.status = "revoked"
    with checking(binary, ca, LENIENT, cache="type: none") as server:
        assert gets_in_with(server, good) and good.requests == 1, server.log()
        server.reload(server.config.replace(PATIENT, "ca_timeout: 0.1"))
        assert not any(gets_in_with(server, cert, 3) for cert in (good, bad)), server.log()
        server.wait_log("exhausted OCSP responders")


@pytest.mark.timed
def test_queue(binary, ca):
    """With few descriptors 32 requests run at once. The others wait longer than their timeout, and still get all of it."""
    certs = [ca.issue("client%d" % number) for number in range(100)]
    ca.proxy = lambda handler: timing.pause(2)
    for cert in certs[::2]:
        cert.status = "revoked"
    with checking(binary, ca, "ca_timeout: 4, allow_when_ca_unreachable: true") as server, contextlib.ExitStack() as stack:
        resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (168, 168))  # just enough for these clients, beside the reserves
        clients = [stack.enter_context(begin(server, ca, cert)) for cert in certs]
        assert [answered(client) for client in clients] == [cert.status == "good" for cert in certs], server.log()


@on_both
def test_chains(binary, ca):
    middle = ca.issue("middle", AUTHORITY)
    client, bare, moved = ca.issue("client", issuer=middle), ca.issue("bare", url=""), ca.issue("moved", url=ca.url + "/moved")
    with open(client.file, "a", encoding="ascii") as file:
        file.write(servers.text_of(middle.file))
    with checking(binary, ca, cache="type: none") as server:
        assert all(gets_in(server, ca, cert) for cert in (client, bare, moved)), "a good peer is refused:\n" + server.log()
        assert gets_in(server, ca, client, version=ssl.TLSVersion.TLSv1_2), "a good peer with TLS 1.2"
        middle.status = "revoked"
        assert not gets_in(server, ca, client) and not gets_in(server, ca, client, version=ssl.TLSVersion.TLSv1_2), "a revoked authority"
        server.wait_log("OCSP verify fail for [CN=middle,O=Test] with CA status [revoked]")
        server.wait_log("client not OCSP valid")
    assert "requires TLS verify (mTLS)" in refusal(node(binary, ca.tls(bare, "ocsp_peer: true"))), "without verify"


@on_both
def test_advisories(binary, ca):
    good, bad = ca.issue("good"), ca.issue("bad")
    bad.status = "revoked"
    about = {"subject": "CN=bad,O=Test", "issuer": "CN=root,O=Test", "fingerprint": base64.b64encode(hashlib.sha256(bad.der()).digest()).decode(),
             "raw": base64.b64encode(bad.der()).decode()}
    with checking(binary, ca, more=SYSTEM) as server, begin(server, ca, good, b"SUB $SYS.SERVER.*.OCSP.> 1\r\nSUB leak 2\r\n", "sys") as system:
        assert answered(system) and not gets_in(server, ca, bad, sent=b"PUB leak 0\r\n\r\n", user="sys"), "the logins"
        system.receive_until(lambda stream: stream.count(b'"reason"') == 2 and stream.endswith(b"}\r\n"))
        events = [(subject, [(key, value) for key, value in json.loads(body).items() if key not in ("id", "timestamp", "server")])
                  for subject, body in re.findall(r"MSG \$SYS.SERVER.\w+.(\S+) .*\r\n(.*)\r\n", system.stream.decode())]
        assert "MSG leak" not in system.ping(), "a refused peer has published"
        assert events == [
            ("OCSP.PEER.LINK.INVALID", [("type", "io.nats.server.advisory.v1.ocsp_peer_link_invalid"), ("link", about), ("peer", about),
                                        ("reason", "Invalid OCSP response status: revoked")]),
            ("OCSP.PEER.CONN.REJECT", [("type", "io.nats.server.advisory.v1.ocsp_peer_reject"), ("kind", "Client"), ("peer", about),
                                       ("reason", "client not OCSP valid")])]


def check_cache(binary, ca, successor=None):
    good, bad = ca.issue("good"), ca.issue("bad")
    bad.status = "revoked"
    counts = {"cache_type": "local", "cached_responses": 2, "cached_revoked_responses": 1, "cached_good_responses": 1}
    for program, traffic in ((binary, {"cache_hits": 2, "cache_misses": 2}), (successor or binary, {"cache_hits": 4})):
        with checking(program, ca) as server:
            assert [gets_in(server, ca, cert) for cert in (good, good, bad, bad)] == [True, True, False, False], server.log()
            varz = server.page("/varz")
            assert varz["tls_ocsp_peer_verify"] and varz["ocsp_peer_cache"] == counts | traffic, str(varz["ocsp_peer_cache"])
    assert good.requests == bad.requests == 1, "the responder is asked again"
    os.truncate(ca.folder + "/cache/cache.json", 100)
    with checking(binary, ca) as server:
        server.wait_log("Unable to load OCSP peer cache")
        assert gets_in(server, ca, good) and good.requests == 2, "after a damaged file"


@on_both
def test_preserve_revoked(binary, ca):
    """The revocation is outdated once the clock skew is lower."""
    cert = ca.issue("client")
    cert.status, cert.this_update, cert.next_update = "revoked", -1200, -600
    for preserve, wanted in (("true", [False, False]), ("false", [False, True])):
        cert.reply = ()
        with checking(binary, ca, PATIENT + ", allowed_clockskew: 3600") as server:
            assert not gets_in(server, ca, cert), "revoked"
            cert.reply = REFUSED
            server.reload(checking(binary, ca, PATIENT + ", allow_when_ca_unreachable: true", cache="preserve_revoked: " + preserve).config)
            assert [gets_in(server, ca, cert) for _ in wanted] == wanted, "preserve_revoked: " + preserve


@on_both
def test_leaf_nodes(binary, ca):
    port, = free_ports(1)
    hub_cert, edge_cert = ca.issue("hub"), ca.issue("edge")
    peer = "ocsp_peer { verify: true, %s }" % PATIENT
    hub_cert.status = edge_cert.status = "revoked"
    with node(binary, 'ocsp_cache: false\nleafnodes { listen: "127.0.0.1:%d", %s }' % (port, ca.tls(hub_cert, "verify: true, " + peer))) as hub, \
            node(binary, 'ocsp_cache: false\nleafnodes { reconnect: "50ms", remotes: [{url: "tls://127.0.0.1:%d", %s}] }'
                 % (port, ca.tls(edge_cert, peer)), "edge") as edge:
        edge.wait_log("server not OCSP valid")
        hub_cert.status = "good"
        hub.wait_log("client not OCSP valid")
        assert hub.page("/leafz")["leafnodes"] == 0, "a revoked leaf node is connected"
        edge_cert.status = "good"
        until("the link", lambda: hub.page("/leafz")["leafnodes"] == 1)
        assert hub.page("/varz")["leaf"]["tls_ocsp_peer_verify"] and edge.page("/varz")["leaf"]["remotes"][0]["tls_ocsp_peer_verify"], "/varz"


@on_both
def test_websocket(binary, ca):
    port, = free_ports(1)
    cert = ca.issue("client")
    tls = ca.tls(ca.certs[2], "verify: true, ocsp_peer { verify: true, %s }" % PATIENT)
    with node(binary, 'ocsp_cache: false\nwebsocket { listen: "127.0.0.1:%d", %s }' % (port, tls)) as server:
        for cert.status in ("good", "revoked"):
            with ca.context(cert).wrap_socket(servers.connect(("127.0.0.1", port)), server_hostname="localhost") as sock:
                try:
                    sock.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    answer = sock.recv(4)
                except OSError:
                    answer = b""
            assert (answer == b"HTTP") == (cert.status == "good"), "%s: %r" % (cert.status, answer)
        assert server.page("/varz")["websocket"]["tls_ocsp_peer_verify"], "/varz"


@pytest.mark.bounded
def test_slow_responder(binary, ca):
    """Handshakes share a request, others pass them, and neither a reload nor the end waits for it."""
    slow, fast = ca.issue("slow"), ca.issue("fast")
    slow.gate.clear()
    with checking(binary, ca) as server, contextlib.ExitStack() as stack:
        waiting = [stack.enter_context(begin(server, ca, slow)) for _ in range(12)]
        until("all checks", lambda: server.page("/varz")["ocsp_peer_cache"].get("cache_misses") == len(waiting))
        waiting.pop().sock.close()
        assert gets_in(server, ca, fast) and server.reload(server.config).startswith("Reloaded"), "a login or a reload is refused"
        slow.gate.set()
        assert all(map(answered, waiting)) and slow.requests == 1, "%d requests" % slow.requests
        silent = ca.issue("silent")
        silent.gate.clear()
        stack.enter_context(begin(server, ca, silent))
        until("the request", lambda: silent.requests)
        start = time.monotonic()
        assert server.stop() == 0 and time.monotonic() - start < timing.bound(2), "the server ends late"


@pytest.mark.timed
def test_timeout(binary, ca):
    """The handshake's own timeout does not cut the check short."""
    cert = ca.issue("client")
    cert.gate.clear()
    server = checking(binary, ca, "ca_timeout: 1.5, allow_when_ca_unreachable: true")
    server.config = server.config.replace("verify: true, ocsp", "timeout: 1, verify: true, ocsp")
    with server:
        start = time.monotonic()
        assert gets_in(server, ca, cert) and 1.4 < time.monotonic() - start < 2.5, server.log()


@pytest.mark.live
def test_dialled_by(binary, ca, nats):
    with node(binary, ALWAYS, "one", ca.tls(ca.issue("one"))) as one, \
            node(nats, ALWAYS, "two", ca.tls(ca.issue("two")), [one.port_of("route")]) as two:
        until("the route", lambda: one.page("/routez")["num_routes"] > 0 and two.page("/routez")["num_routes"] > 0)


@pytest.fixture
def ca():
    with authority() as made:
        yield made


@on_both
def test_cache(binary, ca):
    check_cache(binary, ca)


@mixtures("rn nr")
def test_cache_of_the_other_server(binaries, ca):
    check_cache(binaries[0], ca, binaries[1])
