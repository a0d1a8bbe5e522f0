"""How a leaf node link opens: TLS in either order, WebSocket, HTTP proxies and compression, and what the log says when it cannot.

With $NATS_SERVER the links are made with nats-server on either side, too.
"""

import base64
import random
import ssl

import pytest

from harness import server as servers
from harness.checks import until
from harness.configs import tls_block
from harness.marks import each, mixtures
from harness.natsclient import logged_in, sync
from harness.ports import free_ports
from harness.relay import Relay
from harness.server import Server
from harness.sites import Site

pytestmark = pytest.mark.paired

LOGIN = b"Proxy-Authorization: Basic " + base64.b64encode(b"pu:pp")
PROXY = 'proxy { url: "%s://localhost:PROXY", username: pu, password: pp, timeout: "60s", %s }'
HTTP, HTTPS = PROXY % ("http", ""), PROXY % ("https", "tls { ca_file: 'CERTS/ca.pem' }")
TLS = tls_block("CERTS")
FIRST, FALLBACK = tls_block("CERTS", more="handshake_first: true"), tls_block("CERTS", more='handshake_first: "%s"')
PLAIN_WS, BEST = "no_tls: true, compression: true", "compression: s2_best"
# name: the URL's scheme, options of the hub's listener and of the remote, the compression in /leafz
LINKS = {
    "TLS after INFO": ("tls", TLS, TLS + ", " + BEST, "s2_best"),
    "TLS first": ("tls", FIRST, FIRST + ", compression: off", "off"),
    "TLS first where it is optional": ("tls", FALLBACK % "60s", FIRST + ", " + BEST, "s2_best"),
    "TLS after the fallback": ("tls", FALLBACK % "10ms", TLS + ", " + BEST, "s2_best"),
    "WebSocket, masked": ("ws", PLAIN_WS, "compression: off", "off"),
    "WebSocket, not masked": ("ws", PLAIN_WS, "compression: off, ws_no_masking: true", "off"),
    "WebSocket with S2": ("ws", PLAIN_WS, BEST, "s2_best"),
    "WebSocket that deflates": ("ws", PLAIN_WS, "ws_compression: true, " + BEST, "off"),
    "WebSocket with TLS and S2": ("wss", TLS, TLS + ", " + BEST, "s2_best"),
    "proxy": ("nats", "", HTTP + ", " + BEST, "s2_best"),
    "proxy, WebSocket with TLS": ("wss", TLS, ", ".join((HTTP, TLS, BEST)), "s2_best"),
    "proxy with TLS": ("nats", "", HTTPS + ", compression: off", "off"),
    "proxy with TLS, TLS after INFO": ("tls", TLS, ", ".join((HTTPS, TLS, BEST)), "s2_best"),
    "proxy with TLS, WebSocket with TLS": ("wss", TLS, ", ".join((HTTPS, TLS, "compression: off")), "off"),
}


def answer_connect(sock, port):
    """The part of an HTTP proxy that leads only to the hub."""
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        byte = sock.recv(1)
        if not byte:
            return None
        head += byte
    good = head.startswith(b"CONNECT localhost:%d HTTP/1.1\r\n" % port) and LOGIN + b"\r\n" in head
    sock.sendall(b"HTTP/1.1 200 OK\r\n\r\n" if good else b"HTTP/1.1 407 No\r\nContent-Length: 0\r\n\r\n")
    return sock if good else None


def proxy_to(port, certs, secure):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certs + "/peer.pem", certs + "/peer-key.pem")
    return Relay(port, lambda sock: answer_connect(context.wrap_socket(sock, server_side=True) if secure else sock, port))


def node(binary, name, text, certs):
    return Server(binary, name=name, config=text, shards=2, certs=certs)


def edge_node(binary, url, remote, proxy, certs):
    text = 'leafnodes { remotes: [{ url: "%s", first_info_timeout: "60s", %s }] }' % (url, remote.replace("PROXY", str(proxy.port)))
    return node(binary, "edge", text, certs)


def exchange(hub, edge):
    """Small and large messages pass in both directions."""
    bodies = [b"x", b"text " * 100_000, random.Random(1).randbytes(700_000), b""]
    with logged_in(hub, "") as one, logged_in(edge, "") as other:
        for client in (one, other):
            client.send(b"SUB to.%s 1\r\n" % client.node.name.encode())
        sync([one, other])
        for source, target in ((one, other), (other, one)):
            source.send(b"".join(b"PUB to.%s %d\r\n%s\r\n" % (target.node.name.encode(), len(body), body) for body in bodies))
            assert target.wait(lambda client: len(client.got.get("1", ())) == len(bodies)), "messages are missing"
            assert [body.encode("latin-1") for _, _, body in target.got["1"]] == bodies, "messages differ"


def check_link(binaries, certs, scheme, listener, remote, compression):
    port, other_port = free_ports(2)
    websocket = scheme.startswith("ws")
    text = ('websocket { listen: "127.0.0.1:%d", %s }\nleafnodes { listen: "127.0.0.1:%d" }' % (port, listener, other_port) if websocket
            else 'leafnodes { listen: "127.0.0.1:%d", %s }' % (port, listener))
    url = "%s://localhost:%d%s" % (scheme, port, "/a/path" if websocket else "")
    with proxy_to(port, certs, "https" in remote) as proxy, Site() as site:
        hub = site.keep(node(binaries[0], "hub", text, certs)).start()
        edge = site.keep(edge_node(binaries[1], url, remote, proxy, certs)).start()
        until("the link", lambda: hub.page("/leafz")["leafnodes"] == edge.page("/leafz")["leafnodes"] == 1)
        varz = hub.page("/varz")
        clients = (varz["total_connections"], varz["connections"], hub.page("/connz?state=closed")["connections"])
        assert not hub.ringbus or clients == (0, 0, []), "the link counts as a client: %s" % (clients,)
        exchange(hub, edge)
        used = edge.page("/leafz")["leafs"][0]["compression"]
        assert used == compression, "compression is %s" % used
        assert (proxy.returned_bytes > 0) == ("proxy" in remote), "the proxy has passed %d bytes" % proxy.returned_bytes


def answering(text):
    """In place of a proxy or hub: reads a request, and sends `text`."""
    def greet(sock):
        sock.recv(4096)
        sock.sendall(text)
        sock.recv(1)
    return Relay(0, greet)


def check_failure(binary, certs, scheme, remote, answer, why):
    with answering(answer) as other, edge_node(binary, "%s://127.0.0.1:%d" % (scheme, other.port), remote, other, certs) as edge:
        edge.wait_log(why)


def test_block_before_login(binary, certs):
    """The head of an S2 stream, and of a chunk of 1 MiB."""
    (port,) = free_ports(1)
    with node(binary, "hub", 'leafnodes { listen: "127.0.0.1:%d", authorization { user: u, password: p } }' % port, certs) as hub, \
            servers.connect(("127.0.0.1", port)) as sock:
        sock.sendall(b'INFO {"server_id":"X","compression":"s2_fast"}\r\n\xff\x06\x00\x00S2sTwO\x01\x00\x00\x10')
        hub.wait_log("chunk is too long")


FAILURES = (
    ("nats", HTTP, b"HTTP/1.1 407 No\r\n\r\n", "the proxy answers CONNECT with status 407"),
    ("nats", HTTP, b"HTTP/1.1 200 OK\r\n" + b"X: y\r\n" * 3000, "proxy: the answer is too long"),
    ("nats", HTTP.replace("60s", "500ms"), b"HTTP/1.1 200", ": timed out"),
    ("nats", HTTPS, b"HTTP/1.1 400 Bad Request\r\n\r\n", "proxy: tls: first record does not look like a TLS handshake"),
    ("ws", "", b"INFO {}\r\n", "WebSocket upgrade: the answer is not HTTP"),
    ("ws", "", b"HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n", "wrong Sec-WebSocket-Accept"),
)


@mixtures("rr rn nr")
@each("link", LINKS)
def test_link(binaries, certs, link):
    check_link(binaries, certs, *link)


@each("failure", {row[-1]: row for row in FAILURES})
def test_failure(binary, certs, failure):
    check_failure(binary, certs, *failure)
