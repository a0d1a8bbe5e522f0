"""The authority of the links between servers is replaced in three reloads: trust both, renew the certificates, drop the old one.

The links stay, so no message is lost. A server that has kept its old certificate is shut out.
"""

import pathlib

import pytest

from harness import timing
from harness.responder import AUTHORITY, P256, openssl
from harness.sites import Site

STEPS = [("old", "old", "new"), ("new", "old", "new"), ("new", "new")]
HOST = "127.0.0.1"


def make_authority(folder, name, key=P256):
    at = "%s/%s" % (folder, name)
    common = ["req", "-x509", "-nodes", "-days", "2"]
    openssl(*common, *P256.split(), "-subj", "/CN=" + name, "-keyout", at + "-ca.key", "-out", at + "-ca.pem", "-addext", AUTHORITY)
    openssl(*common, *key.split(), "-subj", "/CN=node", "-CA", at + "-ca.pem", "-CAkey", at + "-ca.key", "-keyout", at + ".key", "-out", at + ".pem",
            "-addext", "basicConstraints=CA:false", "-addext", "subjectAltName=IP:" + HOST)


def install(site, name, own, *trusted):
    """Writes the files of that server, and returns its tls block without the closing brace."""
    folder = pathlib.Path(site.folder)
    (folder / (name + "-cert.pem")).write_text((folder / (own + ".pem")).read_text())
    (folder / (name + "-key.pem")).write_text((folder / (own + ".key")).read_text())
    (folder / (name + "-trusted.pem")).write_text("".join((folder / (one + "-ca.pem")).read_text() for one in trusted))
    return 'tls { cert_file: "%s-cert.pem", key_file: "%s-key.pem", ca_file: "%s-trusted.pem", timeout: 30' % ((folder / name,) * 3)


def routes(at, ports, tls):
    return 'cluster { name: C, listen: "%s:%d", routes: ["nats://%s:%d"], %s } }' % (HOST, ports[at], HOST, ports[0], tls)


def gateways(at, ports, tls):
    return 'gateway { name: G%d, listen: "%s:%d", gateways: [{ name: G%d, url: "nats://%s:%d" }], %s } }' % (at, HOST, ports[at], 1 - at, HOST, ports[1 - at], tls)


def leaf(at, ports, tls):
    if at == 0:
        return 'leafnodes { listen: "%s:%d", %s, verify: true } }' % (HOST, ports[0], tls)
    return 'leafnodes { remotes: [{ url: "tls://a:a@%s:%d", account: A, %s } }] }' % (HOST, ports[0], tls)


def leaf_over_websocket(at, ports, tls):
    if at == 0:
        return 'leafnodes { listen: "%s:%d" }\nwebsocket { listen: "%s:%d", %s, verify: true } }' % (HOST, ports[1], HOST, ports[0], tls)
    return 'leafnodes { remotes: [{ url: "wss://a:a@%s:%d", account: A, %s } }] }' % (HOST, ports[0], tls)


class Pair:
    """Two linked servers, each with a client that hears the other's."""

    def __init__(self, site, binary, links, key=P256):
        make_authority(site.folder, "old")
        make_authority(site.folder, "new", key)
        self.site, self.count = site, 0
        self.nodes = [site.node(binary, "n%d" % at, links(at, site.ports, install(site, "n%d" % at, "old", "old"))) for at in range(2)]
        self.clients = [site.client(node) for node in self.nodes]
        for at, client in enumerate(self.clients):
            client.sub("1", "to.%d" % at)
            client.sub("2", "probe.%d" % at)
            client.flush()
        for at in range(2):
            assert timing.until(lambda at=at: self.probe(at))

    def probe(self, at):
        self.clients[1 - at].pub("probe.%d" % at)
        self.clients[1 - at].flush()
        self.clients[at].flush()
        return self.clients[at].bodies("2")

    def send(self):
        self.count += 1
        for at, client in enumerate(self.clients):
            client.pub("to.%d" % (1 - at), str(self.count))
            client.flush()

    def reload(self, at, step):
        install(self.site, "n%d" % at, *step)
        assert self.nodes[at].reload().startswith("Reloaded")

    def expect_all(self):
        self.send()
        for client in self.clients:
            client.wait(lambda client=client: len(client.bodies("1")) >= self.count)
            assert len(client.bodies("1")) == self.count


def rotate(binary, links, key=P256):
    with Site(2) as site:
        pair = Pair(site, binary, links, key)
        for step in STEPS:
            for at in range(2):
                pair.reload(at, step)
                pair.expect_all()
        assert "certificate not" not in site.log()


@pytest.mark.parametrize("links", [routes, gateways, leaf, leaf_over_websocket])
def test_links_outlast_the_rotation(binary, links):
    rotate(binary, links)


@pytest.mark.parametrize("key", ["-newkey rsa:2048", "-newkey ed25519"])
def test_other_keys(binary, key):
    rotate(binary, routes, key)


@pytest.mark.parametrize("links", [routes, gateways, leaf])
@pytest.mark.parametrize("late", [0, 1])
def test_a_server_with_the_old_certificate_is_shut_out(binary, links, late):
    with Site(2) as site:
        pair = Pair(site, binary, links)
        pair.reload(late, STEPS[0])
        for step in STEPS:
            pair.expect_all()
            pair.reload(1 - late, step)
        pair.nodes[1 - late].wait_log("certificate not trusted")
