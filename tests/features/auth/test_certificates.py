"""Which certificates a server accepts, on every listener and when it dials, and how it writes their subjects. All holds for nats-server, too."""

import contextlib
import os
import socket
import ssl

import pytest

from harness import server as servers
from harness import timing
from harness.marks import each, on_both
from harness.ports import free_ports
from harness.responder import AUTHORITY, P256, openssl
from harness.server import Server

V12, V13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
HERE, ANY_USE = "subjectAltName=IP:127.0.0.1", "extendedKeyUsage=anyExtendedKeyUsage"
CLIENT, SERVER = "as a client", "as a server"
GOOD, BAD = (CLIENT, SERVER), ()


class Certificates:
    """None has key identifiers unless it asks for them. `roles` says for each peer where it must be accepted."""

    def __init__(self, folder):
        self.folder, self.roles = folder, {}

    def make(self, name, issuer, *extensions, subject=None, key=P256, options="", trusted=False):
        path = self.folder / name
        path.with_suffix(".ext").write_text("\n".join(("subjectKeyIdentifier=none", "authorityKeyIdentifier=none", *extensions)))
        request = openssl("req", "-new", "-config", os.devnull, *key.split(), "-noenc", "-subj", subject or "/CN=" + name, "-keyout", "%s.key" % path)
        signer = ("-CA", self.folder / issuer, "-CAkey", self.folder / (issuer + ".key")) if issuer else ("-key", "%s.key" % path)
        path.write_bytes(openssl("x509", "-req", *signer, "-extfile", path.with_suffix(".ext"), *options.split(), data=request))
        if trusted:
            self.append("trusted", name)
        return name

    def append(self, name, *others):
        with open(self.folder / name, "ab") as file:
            file.writelines((self.folder / other).read_bytes() for other in others)

    def root(self, name, *extensions, trusted=True, **how):
        return self.make(name, None, AUTHORITY, *extensions, trusted=trusted, **how)

    def peer(self, roles, name, issuer, *extensions, sends=(), **how):
        self.append(self.make(name, issuer, HERE, *extensions, **how), *sends)
        self.roles[name] = roles

    def below(self, roles, name, issuer, *extensions, **how):
        """A peer that sends its intermediate authority, which the arguments describe."""
        between = self.make(name + "-ca", issuer, *extensions, **how)
        self.peer(roles, name, between, sends=[between])

    def block(self, more=""):
        return 'tls {{ cert_file: "{0}/plain", key_file: "{0}/plain.key", ca_file: "{0}/trusted", {1} }}'.format(self.folder, more)

    def context(self, name, version=V13, side=ssl.PROTOCOL_TLS_CLIENT):
        context = ssl.SSLContext(side)
        context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        context.load_cert_chain(self.folder / name, self.folder / (name + ".key"))
        return context

    def judge(self, role, accepts):
        wrong = [name for name, roles in self.roles.items() if accepts(name) != (role in roles)]
        assert not wrong, "wrong verdicts %s: %s" % (role, wrong)


def add_namesakes(c):
    c.peer(GOOD, "second-root", c.root("second", subject="/CN=root"))
    c.peer(BAD, "expired-root", c.root("expired", subject="/CN=root", options="-days -1"))
    c.peer(BAD, "forged-root", c.root("forged", subject="/CN=root", trusted=False), sends=["forged"])
    c.peer(GOOD, "named-like-root", "root", subject="/CN=root")
    c.peer(BAD, "named-like-forged", "forged", subject="/CN=root")
    c.peer(BAD, "self-signed", None, subject="/CN=root")
    c.peer(BAD, "by-a-peer", "named-like-root", sends=["named-like-root"])
    c.below(GOOD, "rolled-over", "second", AUTHORITY, subject="/CN=root")
    c.below(BAD, "rolled-over-forged", "forged", AUTHORITY, subject="/CN=root")
    c.peer(GOOD, "detour", "rolled-over-ca", sends=["forged", "rolled-over-ca", "second"])
    c.peer(BAD, "maze", "forged", sends=["forged", "root", "second", "self-signed", "expired", "rolled-over-ca"] * 8)
    c.peer(GOOD, "listed", "forged", trusted=True)
    c.peer(BAD, "like-listed", "forged", subject="/CN=listed")
    c.peer(BAD, "by-listed", "listed")
    c.peer(BAD, "listed-expired", None, trusted=True, options="-days -1")


def add_usages(c):
    for roles, usage in ((GOOD, "anyExtendedKeyUsage"), ([CLIENT], "clientAuth"), ([SERVER], "serverAuth"), (BAD, "codeSigning")):
        c.peer(roles, usage, "root", "extendedKeyUsage=" + usage)
        c.peer(roles, "root-" + usage, c.root("for-" + usage, "extendedKeyUsage=" + usage), ANY_USE)
        c.below(roles, "below-" + usage, "root", AUTHORITY, "extendedKeyUsage=" + usage)
    c.peer(BAD, "narrower-than-root", "for-anyExtendedKeyUsage", "extendedKeyUsage=1.2.3.4")
    c.peer(GOOD, "enciphers", "root", "keyUsage=dataEncipherment", "nsCertType=email")
    c.peer(BAD, "enciphers-forged", "forged", "keyUsage=dataEncipherment", ANY_USE)
    c.below(BAD, "may-not-sign", "root", AUTHORITY, "keyUsage=digitalSignature")


def add_constraints(c):
    c.root("narrow", "nameConstraints=critical,permitted;DNS:bus.test,excluded;DNS:not.bus.test")
    c.peer(GOOD, "dotted", "narrow", subject="/CN=ann.other")
    c.peer(GOOD, "inside", "narrow", HERE + ",DNS:a.bus.test")
    c.peer(BAD, "excluded", "narrow", HERE + ",DNS:not.bus.test", subject="/CN=narrow")
    c.peer(BAD, "outside", c.make("narrow-ca", "narrow", AUTHORITY), HERE + ",DNS:ann.other", sends=["narrow-ca"])
    c.peer(BAD, "root-no-authority", c.make("unmarked", None, "keyUsage=keyCertSign", trusted=True))
    c.below(BAD, "below-no-authority", "root", "keyUsage=keyCertSign")
    c.below(BAD, "below-bare", "root", subject="/CN=root")
    c.peer(GOOD, "short-path", c.root("short", AUTHORITY + ",pathlen:0"))
    c.below(BAD, "long-path", "short", AUTHORITY, subject="/CN=short")


def add_flaws(c):
    c.peer([CLIENT], "other-host", "root", "subjectAltName=IP:127.0.0.2", subject="/CN=127.0.0.1")
    c.peer(GOOD, "p384", "root", key=P256.replace("256", "384"))
    for name, extension, how in (("old", "", {"options": "-days -1"}), ("sha1", "", {"options": "-sha1"}), ("weak", "", {"key": "-newkey rsa:768"}),
                                 ("critical", "1.2.3.4=critical,DER:0500", {})):
        c.below(BAD, "below-" + name, "root", AUTHORITY, extension, **how)
        c.peer(BAD, name, "root", extension, **how)
    c.below(BAD, "below-malformed", "root", AUTHORITY, "nameConstraints=DER:0500")
    c.below(BAD, "below-unnamed-curve", "root", AUTHORITY, key=P256 + " -pkeyopt ec_param_enc:explicit")


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    c = Certificates(tmp_path_factory.mktemp("certificates"))
    c.peer(GOOD, "plain", c.root("root"))
    for add in (add_namesakes, add_usages, add_constraints, add_flaws):
        add(c)
    return c


def shakes_hands(context, sock, **side):
    with sock, contextlib.suppress(ssl.SSLError, ConnectionError), context.wrap_socket(sock, **side):
        return True
    return False


@on_both
def test_clients(binary, made):
    def accepts(name):
        with server.client(tls=made.context(name)) as client:
            return client.error is None and "PONG" in client.connect()

    with Server(binary, name="one", config=made.block("verify: true")) as server:
        made.judge(CLIENT, accepts)


@on_both
def test_listeners(binary, made, folder):
    """In TLS 1.2 the handshake itself shows the verdict. The curve for its key exchange says nothing about those of certificates."""
    blocks = dict(zip(("websocket {", "mqtt {", "leafnodes {", "cluster { name: C,", "gateway { name: C,"), free_ports(5), strict=True))
    for block, port in blocks.items():
        tls = made.block("verify: true, curve_preferences: [X25519]" + ", handshake_first: true" * ("leaf" in block))
        store = 'jetstream { store_dir: "%s" }\n' % folder * ("mqtt" in block)
        with Server(binary, name="one", config=store + '%s listen: "127.0.0.1:%d", %s }' % (block, port, tls)) as server:
            assert server.wait_line(lambda line: line.endswith(":%d" % port)), server.log()
            made.judge(CLIENT, lambda name: shakes_hands(made.context(name, V12), servers.connect(("127.0.0.1", port))))
            other_curve = made.context("plain", V12)
            other_curve.set_ecdh_curve("prime256v1")
            assert not shakes_hands(other_curve, servers.connect(("127.0.0.1", port))), "curve_preferences does not hold"


@on_both
@each("link", {
    "route": ('cluster { name: C, listen: "127.0.0.1:-1", TLS, routes: [%s] }', '"nats://127.0.0.1:PORT"'),
    "gateway": ('gateway { name: C, listen: "127.0.0.1:-1", TLS, gateways: [%s] }', '{ name: GPORT, url: "nats://127.0.0.1:PORT" }'),
    "leaf": ("leafnodes { remotes: [%s] }", '{ url: "tls://127.0.0.1:PORT", FIRST }'),
    "leaf-websocket": ("leafnodes { remotes: [%s] }", '{ url: "wss://127.0.0.1:PORT", TLS }'),
})
def test_dialled(binary, made, link):
    def accepts(name):
        listeners[name].settimeout(timing.LIMIT)
        sock = listeners[name].accept()[0]
        sock.settimeout(timing.LIMIT)
        return shakes_hands(made.context(name, side=ssl.PROTOCOL_TLS_SERVER), sock, server_side=True)

    with contextlib.ExitStack() as stack:
        listeners = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for name in made.roles}
        config = link[0] % ",".join(link[1].replace("PORT", str(one.getsockname()[1])) for one in listeners.values())
        with Server(binary, name="one", config=config.replace("TLS", made.block()).replace("FIRST", made.block("handshake_first: true"))):
            with stack.pop_all():  # nats-server does not stop while it waits in a handshake
                made.judge(SERVER, accepts)


@on_both
def test_subject(binary, made):
    subject = "/CN=ann/ST=st/O=o/street=s/C=DE/OU=u/serialNumber=7/L=l/postalCode=1"
    text = "SERIALNUMBER=7,CN=ann,OU=u,O=o,POSTALCODE=1,STREET=s,L=l,ST=st,C=DE"
    good, forged = (made.context(made.make("subject", issuer, HERE, subject=subject)) for issuer in ("root", "forged"))
    for user in (text, "SERIALNUMBER=7,CN=ann,POSTALCODE=1,STREET=s,ST=st,L=l,OU=u,O=o,C=DE"):  # as the monitor of 0.4.0 shows it
        config = made.block("verify_and_map: true") + '\naccounts { A { users: [{ user: "%s" }] } }' % user
        with Server(binary, name="one", config=config) as server, server.client(tls=good) as client:
            assert "PONG" in client.connect(), user + " is refused"
            shown = server.page("/connz?auth=1")["connections"][0]["tls_peer_certs"][0]["subject"]
            assert shown == text
            with server.client(tls=forged):
                assert server.wait_line(lambda line: "unknown authority" in line) and text + " SHA-256" in server.log(), server.log()
