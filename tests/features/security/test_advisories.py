"""What nats-server's security advisories were about, tried on a server (docs/internals/advisories.md).

Each check starts its own server and names the advisories it belongs to. A check whose configuration
ringbus refuses as not supported yet is skipped with that reason, so it runs as soon as it can.
What raw exchanges can show is in exchanges/10-advisories.txt.
"""

import base64
import contextlib
import json
import os
import random
import re
import shutil
import socket
import ssl
import struct
import subprocess
import tempfile

import pytest

from harness import natsclient, timing, wsclient
from harness import server as servers
from harness.checks import Skipped
from harness.natsclient import connected
from harness.probes import MIB, Growth, alive, collect, hpub, login, round_trip_as, start, start_or_log
from harness.wsclient import BINARY, deflate

HUGE = 9223372036854775807
WS_LOGIN = """
authorization { user: u, password: u }
websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true }
"""


# --- WebSocket -----------------------------------------------------------------------------------

def upgraded(server, **request):
    """A connection that has the answer to its upgrade, whichever that is."""
    ws = wsclient.WebSocket(server.port_of("websocket"))
    ws.raw(ws.request_lines(**request))
    with contextlib.suppress(wsclient.ClosedError):
        ws.read_response()
    return ws


def header(length, opcode=BINARY, **how):
    """The bytes before a payload, which the mask leaves as it is."""
    return wsclient.frame(opcode, length=length, mask=bytes(4), **how)


def closed(ws):
    """Whether the server ends the connection; what it sends before is dropped."""
    try:
        while ws.socket.recv(65536):
            pass
    except OSError as error:
        return not isinstance(error, TimeoutError)
    return True


def finish(ws):
    """Returns when the server has dealt with all that was sent."""
    with contextlib.suppress(OSError):
        ws.socket.shutdown(socket.SHUT_WR)
    assert closed(ws)


def test_websocket_frame_lengths(binary):
    """2026-03: a frame length with its top bit set, and other lengths that cannot be."""
    frames = {
        "top bit": header(1 << 63, form=8),
        "all bits": header((1 << 64) - 1, form=8),
        "all bits, not final": header((1 << 64) - 1, form=8, fin=False),
        "all bits, ping": header((1 << 64) - 1, opcode=9, form=8),
        "top bit, compressed": header(1 << 63, form=8, rsv=4),
        "long ping": header(126, opcode=9, form=2),
        "ping in pieces": header(1, opcode=9, fin=False),
        "close of one byte": header(1, opcode=8) + b"x",
        "continuation of nothing": header(1, opcode=0) + b"x",
        "unknown opcode": header(1, opcode=3) + b"x",
    }
    with start(binary, WS_LOGIN) as server:
        for name, frame in frames.items():
            with upgraded(server) as ws:
                assert ws.status == 101, "no upgrade: %r" % ws.headers
                ws.raw(frame + b"x" * 64)
                assert closed(ws), "%s: the connection stays open" % name
            alive(server)
        with Growth(server) as growth, upgraded(server) as ws:  # huge, no overflow
            ws.raw(header(1 << 62, form=8) + b"x" * 64)
            finish(ws)
            growth.check(100 * MIB)
        alive(server)


def test_websocket_compression_bomb(binary):
    """2026-02: 256 MiB out of a frame of 256 KiB, before CONNECT."""
    bombs = {"blanks": deflate(b" " * (256 * MIB), 9),
             "one long PUB": deflate(b"PUB a 268435456\r\n" + bytes(256 * MIB), 9)}
    with start(binary, WS_LOGIN) as server, Growth(server) as growth:
        for name, bomb in bombs.items():
            for _ in range(3):
                with upgraded(server, deflate=True) as ws:
                    assert "permessage-deflate" in ws.head, "compression was not agreed"
                    ws.send_frame(BINARY, bomb, rsv=4)
                    assert closed(ws), "%s: the connection stays open" % name
            alive(server)
        growth.check(100 * MIB)


def test_websocket_endless_message(binary):
    """2026-11: a message that never ends, before CONNECT; what is compressed is kept until FIN."""
    piece = random.Random(1).randbytes(65536)
    with start(binary, WS_LOGIN) as server, Growth(server) as growth:
        for compressed in (True, False):
            sent = 0
            with upgraded(server, deflate=True) as ws:
                try:
                    ws.send_frame(BINARY, piece, rsv=4 * compressed, fin=False)
                    while sent < 192 * MIB:
                        ws.send_frame(wsclient.CONTINUE, piece, fin=False)
                        sent += len(piece)
                except OSError:
                    pass
                assert sent < 192 * MIB, "the server took 192 MiB (compressed: %s)" % compressed
            alive(server)
        growth.check(128 * MIB)


def test_websocket_mqtt_path(binary):
    """2026-27: the MQTT path of a server without MQTT."""
    with start(binary, WS_LOGIN) as server:
        for path in ("/mqtt", "/x/mqtt", "/mqtt?x", "/leafnode"):
            with upgraded(server, path=path) as ws:
                assert ws.status != 101 or not path.endswith("/mqtt"), "%s was upgraded" % path
                try:
                    ws.send(b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00")
                except OSError:
                    pass
                finish(ws)
            alive(server)
        with upgraded(server) as ws:
            assert ws.status == 101, "no upgrade afterwards"


# --- the monitor and the log ---------------------------------------------------------------------

PAGES = ["/", "/varz", "/connz", "/connz?auth=1&subs=detail&state=any", "/routez", "/gatewayz",
         "/leafz", "/subsz?subs=1", "/accountz", "/accstatz?unused=1", "/jsz?config=1", "/healthz",
         "/debug/vars", "/stacksz", "/ipqueuesz?all=1", "/raftz"]
SECRET = "s3cretPassw0rd"


def expect_no_secret(text, where):
    assert SECRET not in text and "othersecret" not in text, "a secret shows in " + where


def test_secrets_stay_secret(binary):
    """2026-14, 2026-05: secrets of the command line, of CONNECT and of the file, on every page."""
    cases = {
        "flags": ("", ["--user", "ann", "--pass", SECRET, "-m", "-1", "-DV"], "ann"),
        "file": ("http: '127.0.0.1:-1'\ndebug: true\ntrace: true\n"
                 "authorization { users: [{ user: ann, password: %s }] }\n" % SECRET, [], "ann"),
        "token": ("http: '127.0.0.1:-1'\ndebug: true\ntrace: true\n"
                  "authorization { token: %s }\n" % SECRET, [], None),
    }
    for name, (config, args, user) in cases.items():
        fields = '"user":"%s","pass":"%s"' if user else '%.0s"auth_token":"%s"'
        proof = '{"verbose":false,' + fields + "}"
        with start(binary, config, args) as server:
            with connected(server.address, proof % (user, SECRET)) as client:
                client.expect_pong()
                for other in ("othersecret", SECRET + "x"):
                    with connected(server.address, proof % (user, other)) as wrong:
                        assert b"Authorization" in wrong.line(), "%s: not refused" % name
                for page in PAGES:
                    status, body = server.fetch(page)
                    assert status in (200, 404), "%s: %s says %d" % (name, page, status)
                    expect_no_secret(body, "%s (%s)" % (page, name))
            expect_no_secret(server.log(), "the log (%s)" % name)


def test_connz_pagination(binary):
    """2026-28: offsets and limits whose sum overflows, over HTTP and as a system request."""
    config = """
http: '127.0.0.1:-1'
accounts { A { users: [{ user: a, password: a }] }, SYS { users: [{ user: s, password: s }] } }
system_account: SYS
"""
    with start(binary, config) as server, login(server, "a") as client:
        client.expect_pong()
        pairs = [(HUGE, HUGE), (1, HUGE), (HUGE, 1), (HUGE, -1), (-1, HUGE), (-HUGE - 1, -1)]
        for offset, limit in pairs:
            for page in ("/connz", "/subsz", "/jsz"):
                status, body = server.fetch("%s?subs=1&offset=%d&limit=%d" % (page, offset, limit))
                assert status in (200, 400) and body, "%s says %d" % (page, status)
            alive(server)
        server.fetch("/connz?offset=99999999999999999999&limit=99999999999999999999")
        alive(server)
        client.send(b"SUB answer 1\r\n")
        for offset, limit in pairs:
            body = json.dumps({"offset": offset, "limit": limit}).encode()
            client.send(b"PUB $SYS.REQ.ACCOUNT.PING.CONNZ answer %d\r\n%s\r\n" % (len(body), body))
        for _ in pairs:
            client.expect_message()
        alive(server)
        round_trip_as(server, "a")


# --- accounts and permissions --------------------------------------------------------------------

def test_request_info_is_ours(binary):
    """2026-08, 2026-09: a client's own Nats-Request-Info never reaches the service."""
    config = """
accounts {
  S { users: [{ user: s, password: s }], exports: [{ service: svc }] }
  A { users: [{ user: a, password: a }]
      imports: [{ service: { account: S, subject: svc }, share: true }] }
}
"""
    forged = b'{"acc":"ADMIN","user":"boss","name":"boss","host":"6.6.6.6"}'
    spoofs = [
        [b"Nats-Request-Info: " + forged],
        [b"Nats-Request-Info:" + forged],
        [b"A: b", b"Nats-Request-Info: " + forged, b"C: d"],
        [b"Nats-Request-Info: " + forged, b"Nats-Request-Info: " + forged],
        [b"Nats-Request-Info:"],
        [b"Nats-Request-Info: {"],
        [b"X: Nats-Request-Info: " + forged[:1]],
    ]
    with start(binary, config) as server, login(server, "s") as service, \
            login(server, "a") as client:
        service.send(b"SUB svc 1\r\n")
        service.expect_pong()
        for headers in spoofs:
            client.send(hpub("svc", headers, reply="r"))
            client.expect_pong()
            got = collect(service)
            assert len(got) == 1 and got[0].startswith(b"HMSG svc "), "the request: %r" % got
            infos = re.findall(rb"(?m)^Nats-Request-Info: *(.*?)\r$", got[0])
            assert len(infos) == 1, "not the server's identity alone: %r" % got[0]
            first = json.loads(infos[0])
            assert first.get("acc") == "A" and first.get("user") == "a", "%r is delivered as %r" % (headers, infos[0])


def test_trace_destination(binary):
    """2026-15, 2026-20: a trace goes nowhere its sender may not publish."""
    config = """
authorization { users: [
  { user: root, password: root }
  { user: u, password: u, permissions: { publish: { allow: ["open", "trace.ok"] } } } ] }
"""
    with start(binary, config) as server, login(server, "root") as root, login(server, "u") as user:
        root.send(b"SUB secret.> 1\r\nSUB open 2\r\nSUB $SYS.> 3\r\nSUB _INBOX.> 4\r\n")
        root.expect_pong()
        for dest in (b"secret.x", b"$SYS.REQ.x", b"_INBOX.victim", b"secret.>", b"secret..x"):
            for headers in ([b"Nats-Trace-Dest: " + dest],
                            [b"Nats-Trace-Dest: " + dest, b"Nats-Trace-Only: true"],
                            [b"nats-trace-dest: " + dest],
                            [b"Nats-Trace-Dest: trace.ok", b"Nats-Trace-Dest: " + dest]):
                user.send(hpub("open", headers))
                collect(user)
        root.send(b"SUB trace.ok 5\r\n")
        got = collect(root)
        user.send(hpub("open", [b"Nats-Trace-Dest: trace.ok", b"Marker: last"]))
        timing.until(lambda: got.extend(collect(root)) or any(b" trace.ok 5 " in m and b"Marker" in m for m in got))
        bad = [m for m in got + collect(root) if m.startswith((b"MSG", b"HMSG")) and b" open 2 " not in m and b" trace.ok 5 " not in m]
        assert not bad, "a trace came to a forbidden subject: %r" % bad[:2]


def test_system_events_stay_home(binary):
    """Accounts that reach $SYS: who comes and goes is told to the system account only."""
    config = """
accounts { A { users: [{ user: a, password: a }] }, SYS { users: [{ user: s, password: s }] } }
system_account: SYS
"""
    with start(binary, config) as server, login(server, "a") as tenant, \
            login(server, "s") as system:
        for client in (tenant, system):
            client.send(b"SUB > 1\r\nSUB $SYS.> 2\r\n")
            client.expect_pong()
        for _ in range(3):
            login(server, "a").sock.close()
        told = timing.until(lambda: [m for m in collect(system) if b"$SYS.ACCOUNT.A.DISCONNECT" in m])
        assert told, "the system account hears nothing either, so this proves nothing"
        assert not collect(tenant), "a tenant hears system events"
        tenant.send(b"SUB answer 3\r\nPUB $SYS.REQ.SERVER.PING answer 0\r\n\r\n"
                    b"PUB $SYS.REQ.SERVER.PING.VARZ answer 0\r\n\r\n"
                    b"PUB $SYS.REQ.ACCOUNT.SYS.CONNZ answer 0\r\n\r\n")
        tenant.send(b"PUB $SYS.REQ.ACCOUNT.PING.CONNZ marker 0\r\n\r\n")  # this one a tenant may ask
        got = []
        assert timing.until(lambda: got.extend(collect(tenant)) or any(m.startswith(b"MSG marker") for m in got)), "no marker"
        answers = [m for m in got if m.startswith(b"MSG answer")]
        assert not answers, "a tenant's system request is answered: %r" % answers[:1]


@pytest.mark.bounded
def test_import_loops(binary):
    """Imports that lead back to where they began: refused at the start, or harmless."""
    service = """
accounts {
  A { exports: [{ service: a }], imports: [{ service: { account: %s, subject: %s }, to: a }] }
  B { exports: [{ service: b }], imports: [{ service: { account: A, subject: a }, to: b }] }
}
"""
    stream = """
accounts {
  A { exports: [{ stream: "a.>" }]
      imports: [{ stream: { account: B, subject: "b.>" }, to: "a.>" }] }
  B { exports: [{ stream: "b.>" }]
      imports: [{ stream: { account: A, subject: "a.>" }, to: "b.>" }] }
}
"""
    for config in (service % ("B", "b"), stream):
        server, log = start_or_log(binary, config)
        if server is not None:
            server.stop()
        assert server is None, "the server starts with it"
        assert "cycle" in log or "loop" in log, "the reason is not named:\n" + log[-500:]
    itself = """
accounts { A { users: [{ user: a, password: a }], exports: [{ service: a }]
               imports: [{ service: { account: A, subject: a } }] } }
"""
    server, _ = start_or_log(binary, itself)
    if server is None:
        return
    with server, login(server, "a") as client:
        client.send(b"SUB r 1\r\nSUB a 2\r\nPUB a r 1\r\nx\r\n")
        rounds = [len(collect(client)) for _ in range(10)]
        assert not any(rounds[5:]), "a request goes round and round: %r" % rounds
        if not timing.GATE:
            spent = server.cpu_seconds()
            timing.pause(0.5)
            assert server.cpu_seconds() - spent < 0.2, "a request keeps the server busy"
        round_trip_as(server, "a")


def test_private_exports(binary):
    """CVE-2021-3127: what an account exports to some is imported by no other."""
    config = """
accounts {
  A { users: [{ user: a, password: a }]
      exports: [{ stream: "s.>", accounts: [B] }, { service: "q.>", accounts: [B] }] }
  B { users: [{ user: b, password: b }], imports: [%s] }
  C { users: [{ user: c, password: c }], imports: [%s] }
}
"""
    imports = ['{ stream: { account: A, subject: "s.>" } }', '{ service: { account: A, subject: "q.x" } }']
    with start(binary, config % ("\n".join(imports), "")) as server:
        round_trip_as(server, "c")
    for one in imports + ['{ stream: { account: A, subject: "s.x" }, to: mine }']:
        server, log = start_or_log(binary, config % ("", one))
        if server is not None:
            server.stop()
        assert server is None, "the server starts with %s" % one
        assert "authoriz" in log, "the reason is not named:\n" + log[-500:]


# --- proofs of identity --------------------------------------------------------------------------

def base32_key(prefix, key):
    """An nkey in its text form: prefix, key, CRC-16, base 32."""
    raw, crc = bytes([prefix]) + key, 0
    for byte in raw:
        crc ^= byte << 8
        for _ in range(8):
            crc = (crc << 1 ^ 0x1021 if crc & 0x8000 else crc << 1) & 0xffff
    return base64.b32encode(raw + struct.pack("<H", crc)).decode().rstrip("=")


def jwt(issuer):
    """A user JWT that `issuer` did not sign."""
    def part(data):
        return base64.urlsafe_b64encode(json.dumps(data).encode()).decode().rstrip("=")
    claims = {"jti": "x", "iat": 1, "iss": issuer, "sub": base32_key(20 << 3, bytes(32)),
              "name": "x", "nats": {"type": "user", "version": 2}}
    head = part({"typ": "JWT", "alg": "ed25519-nkey"}) + "." + part(claims)
    return head + "." + base64.urlsafe_b64encode(bytes(64)).decode().rstrip("=")


def test_malformed_keys(binary):
    """2026-23: keys and signatures of a wrong length, before authentication and in the file."""
    good = base32_key(20 << 3, bytes(range(32)))
    short = base32_key(20 << 3, bytes(31))
    config = "authorization { users: [{ nkey: %s }] }\n"
    fields = []
    empty, other = base32_key(20 << 3, b""), base32_key(0, bytes(32))
    for key in (good, short, empty, other, "U", "", "U" * 4000):
        for size in (0, 1, 63, 64, 65):
            sig = base64.urlsafe_b64encode(bytes(size)).decode().rstrip("=")
            fields.append({"nkey": key, "sig": sig})
    fields += [{"nkey": good, "sig": "*"}, {"jwt": "x"}, {"jwt": ".."},
               {"jwt": jwt(base32_key(0, bytes(32))), "sig": "AA"},
               {"jwt": jwt(base32_key(0, bytes(5))), "sig": "AA"}, {"jwt": jwt("A"), "sig": "AA"}]
    for key in (good[:-1], good[:-1] + ("B" if good[-1] == "A" else "A"), "U"):
        server, log = start_or_log(binary, config % key)
        if server is not None:
            server.stop()
        assert server is None, "the server starts with the nkey %s" % key
        assert "nkey" in log, "the reason is not named:\n" + log[-500:]
    for key in (good, short):  # nats-server takes a short key that is well-formed otherwise
        server, _ = start_or_log(binary, config % key)
        if server is not None:
            with server:
                try_keys(server, fields)


def try_keys(server, fields):
    for field in fields:
        with connected(server.address, json.dumps(dict(field, verbose=False))) as client:
            client.send(b"PING\r\n")
            try:
                line = client.line()
            except OSError:
                line = b""
            assert line != b"PONG", "%r is let in" % field
        alive(server)


# --- TLS -----------------------------------------------------------------------------------------

NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


class Certificates:
    """Authorities and certificates in a directory of their own, made with the openssl program."""

    def __init__(self):
        if shutil.which("openssl") is None:
            raise Skipped("the openssl program is not installed")
        self.directory = tempfile.mkdtemp(prefix="advisories-")

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        shutil.rmtree(self.directory, ignore_errors=True)

    def path(self, name):
        return os.path.join(self.directory, name)

    def openssl(self, *args):
        done = subprocess.run(["openssl", *args], cwd=self.directory, capture_output=True,
                              check=False, timeout=timing.LIMIT)
        assert done.returncode == 0, "openssl: " + done.stderr.decode("utf-8", "replace")

    def authority(self, name):
        self.openssl("req", "-x509", *NEW_KEY, "-keyout", name + ".key", "-out", name + ".pem",
                     "-days", "2", "-subj", "/CN=" + name,
                     "-addext", "keyUsage=critical,keyCertSign")

    def issue(self, name, authority, subject, extra=""):
        with open(self.path(name + ".ext"), "w", encoding="ascii") as file:
            file.write("extendedKeyUsage=serverAuth,clientAuth\n" + extra)
        self.openssl("req", "-new", *NEW_KEY, "-keyout", name + ".key", "-out", name + ".csr",
                     "-subj", subject)
        self.openssl("x509", "-req", "-in", name + ".csr", "-CA", authority + ".pem", "-CAkey",
                     authority + ".key", "-CAcreateserial", "-days", "2", "-out", name + ".pem",
                     "-extfile", name + ".ext")

    def tls_block(self, server, authority, verify="verify"):
        return 'tls { cert_file: "%s", key_file: "%s", ca_file: "%s", %s: true }' % (
            self.path(server + ".pem"), self.path(server + ".key"), self.path(authority + ".pem"),
            verify)

    def context(self, client=None):
        return natsclient.tls(cert=client and self.path(client + ".pem"), key=client and self.path(client + ".key"))


def tls_login(address, context, session=None):
    """The answer to CONNECT and PING over TLS, and the session; None when the handshake fails."""
    sock = servers.connect(address)
    while not sock.recv(1, socket.MSG_PEEK):
        pass
    line = b""
    while not line.endswith(b"\r\n"):
        line += sock.recv(1)
    try:
        with context.wrap_socket(sock, session=session) as tls:
            tls.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
            answer = b""
            while b"\r\n" not in answer:
                data = tls.recv(4096)
                if not data:
                    break
                answer += data
            return answer, tls.session
    except OSError:
        return None, None


def test_subject_names(binary):
    """2026-13: a certificate's subject is a user only when all of it is the same."""
    with Certificates() as certs:
        certs.authority("ca")
        certs.issue("server", "ca", "/CN=server", "subjectAltName=IP:127.0.0.1\n")
        subjects = {  # users: CN=x,OU=b,OU=a and CN=twice,OU=c,OU=c
            "/OU=a/OU=b/CN=x": True,
            "/OU=c/OU=c/CN=twice": True,
            "/OU=c/OU=d/CN=twice": False,
            "/OU=d/OU=c/CN=twice": False,
            "/OU=c/CN=twice": False,
            "/OU=a/OU=a/CN=x": False,
            "/OU=b/OU=b/CN=x": False,
            "/OU=a/CN=x": False,
            "/OU=a/OU=b/OU=c/CN=x": False,
            "/OU=a/OU=b/CN=x/CN=x": False,
            "/OU=a/OU=b/CN=y": False,
            "/CN=CN=x,OU=b,OU=a": False,
            "/CN=x": False,
        }
        config = certs.tls_block("server", "ca", "verify_and_map") + """
authorization { users: [
  { user: "CN=x,OU=b,OU=a" }, { user: "CN=twice,OU=c,OU=c" } ] }
"""
        with start(binary, config) as server:
            for at, (subject, wanted) in enumerate(subjects.items()):
                name = "client%d" % at
                certs.issue(name, "ca", subject)
                answer, _ = tls_login(server.address, certs.context(name))
                got = answer is not None and answer.startswith(b"PONG")
                assert got == wanted, "%s is %s: %r" % (subject, "let in" if got else "refused", answer)
            alive(server)


def test_certificate_user_needs_one(binary):
    """A user that only a certificate names is nobody without one, on a listener that maps none."""
    with Certificates() as certs:
        certs.authority("ca")
        certs.issue("server", "ca", "/CN=server", "subjectAltName=IP:127.0.0.1\n")
        certs.issue("client", "ca", "/CN=x")
        config = certs.tls_block("server", "ca", "verify_and_map") + """
authorization { users: [{ user: "CN=x" }, { user: plain, password: plain }] }
websocket { listen: "127.0.0.1:-1", no_tls: true }
"""
        with start(binary, config) as server:
            answer, _ = tls_login(server.address, certs.context("client"))
            assert answer and answer.startswith(b"PONG"), "with the certificate: %r" % answer
            for fields, wanted in (({"user": "CN=x"}, False), ({"user": "CN=x", "pass": ""}, False),
                                   ({"user": "plain", "pass": "plain"}, True), ({}, False)):
                with upgraded(server) as ws:
                    line = json.dumps(dict(fields, verbose=False)).encode()
                    ws.send(b"CONNECT " + line + b"\r\nPING\r\n")
                    got, data = b"", b"-"
                    while data and b"PONG\r\n" not in got and b"-ERR" not in got:
                        data = ws.socket.recv(65536)
                        got += data
                    assert (b"PONG\r\n" in got) == wanted, "%r: %r" % (fields, got[-100:])


def test_sessions_do_not_cross(binary):
    """2026-01: a TLS session of one listener is no proof on another, with other authorities."""
    with Certificates() as certs:
        for authority in ("one", "two"):
            certs.authority(authority)
        certs.issue("server", "one", "/CN=server", "subjectAltName=IP:127.0.0.1\n")
        certs.issue("client", "one", "/CN=client")
        config = "%s\nwebsocket { listen: '127.0.0.1:-1', %s }\n" % (
            certs.tls_block("server", "one"), certs.tls_block("server", "two"))
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            with start(binary, config) as server:
                context = certs.context("client")
                context.maximum_version = version
                answer, session = tls_login(server.address, context)
                assert answer and answer.startswith(b"PONG"), "the first listener: %r" % answer
                assert session is not None, "no session to take along"
                sock = servers.connect(server.listener("websocket"))
                try:
                    with context.wrap_socket(sock, session=session) as tls:
                        tls.sendall(b"GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\n"
                                    b"Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
                                    b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
                        got = tls.recv(4096)
                except OSError:
                    got = b""
                assert not got.startswith(b"HTTP/1.1 101"), "the other listener took the session"
                alive(server)


def test_route_port_needs_a_login(binary):
    """2026-16: no_auth_user is for clients; on the route port nothing but CONNECT with the cluster's login is taken."""
    config = """
accounts { A { users: [{ user: a, password: a }] } }
no_auth_user: a
cluster { name: C, listen: "127.0.0.1:-1", authorization { user: route, password: secret } }
"""
    message = b"RMSG A x 1\r\nx\r\n"
    with start(binary, config) as server, connected(server.address) as client:
        client.send(b"SUB x 1\r\n")
        client.expect_pong()
        for first in (b"", b"PING\r\n", b"CONNECT {}\r\n", b'CONNECT {"user":"a","pass":"a","cluster":"C"}\r\n'):
            with servers.connect(server.listener("route")) as route:
                route.sendall(first + message)
                try:
                    while answer := route.recv(65536):
                        assert b"PONG" not in answer, "%r was answered" % first
                except ConnectionResetError:
                    pass
            assert not collect(client), "a message behind %r was delivered" % first


def test_suites_with_flags(binary):
    """CVE-2021-32026: TLS that comes from flags takes no weaker suites than TLS of the file."""
    suites = {"ECDHE-ECDSA-AES128-GCM-SHA256": True, "ECDHE-ECDSA-CHACHA20-POLY1305": True,
              "ECDHE-ECDSA-AES128-SHA256": False, "ECDHE-ECDSA-AES256-SHA384": False}
    with Certificates() as certs:
        certs.authority("ca")
        certs.issue("server", "ca", "/CN=server", "subjectAltName=IP:127.0.0.1\n")
        flags = ["--tls", "--tlscert", certs.path("server.pem"), "--tlskey", certs.path("server.key")]
        file = 'tls { cert_file: "%s", key_file: "%s" }' % (certs.path("server.pem"), certs.path("server.key"))
        for config, args in ((None, flags), (file, [])):
            with start(binary, config, args) as server:
                for suite, wanted in suites.items():
                    context = certs.context()
                    context.maximum_version = ssl.TLSVersion.TLSv1_2
                    context.set_ciphers(suite)
                    answer, _ = tls_login(server.address, context)
                    assert (answer is not None) == wanted, "%s with %s: %r" % (suite, args[:1] or "a file", answer)
