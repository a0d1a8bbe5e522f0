"""A server with every listener, and a peer for each of them; used by login_matrix.py and withdrawals.py."""

import contextlib
import dataclasses
import functools
import itertools
import json
import re
import socket
import ssl
import threading

from harness import callout, mqtt_wire, natsclient, wsclient
from harness import server as servers
from harness.configs import tls_block
from harness.operators import OperatorSite
from harness.tokens import Key

BLOCKS = {"client": "top", "WebSocket": "websocket", "MQTT": "mqtt", "MQTT over WebSocket": "websocket", "leaf": "leafnodes",
          "leaf over WebSocket": "websocket", "route": "cluster", "gateway": "gateway", "replication": "cluster", "distant replication": "gateway"}
OF_USERS, OF_SERVERS = list(BLOCKS)[:6], list(BLOCKS)[6:]
PORTS = ("websocket", "mqtt", "leafnodes", "cluster", "gateway")
_numbers = itertools.count()


@dataclasses.dataclass(frozen=True)
class Proof:
    user: str = ""
    password: str = ""
    token: str = ""
    nkey: str = ""
    jwt: str = ""
    signer: Key | None = None  # of the nonce
    cert: str = ""
    connects: bool = True  # False: the peer leaves CONNECT out


@functools.cache
def context(certs, name):
    return natsclient.tls(cert=name and "%s/%s.pem" % (certs, name))


class Listeners(OperatorSite):
    """One server. It has either the listeners OF_USERS or, since MQTT in a cluster needs more servers, those OF_SERVERS."""

    def __init__(self, binary, certs, listeners=OF_USERS):
        super().__init__(len(PORTS))
        self.binary, self.certs, self.listeners, self.server, self.parts = binary, certs, listeners, None, {}

    def configure(self, **parts):
        """Starts or reloads the server. `parts`: what its blocks say beside their addresses; "TLS(options)" is a tls block, which trusts `ca_file`."""
        self.parts = parts
        own = {"cluster": "name: C, pool_size: -1, compression: off", "gateway": "name: C"} if self.listeners is OF_SERVERS else {
            "websocket": "no_tls: true" * (not self.has_tls("websocket")), "mqtt": "", "leafnodes": "compression: off"}
        text = parts.get("top", "") + "\n" + self.jetstream("one") * ("mqtt" in own)
        for name, options in own.items():
            part = parts.get(name, "")
            text += '%s { listen: "127.0.0.1:%d"\n%s\n%s\n%s\n}\n' % (name, self.port(name), options, part, "authorization { }" * ("authorization" not in part))
        text = re.sub(r"TLS\((.*?)\)", lambda found: tls_block(self.certs, more=found.group(1)), text)
        text = text.replace(self.certs + "/ca.pem", parts.get("ca_file", self.certs + "/ca.pem"))
        if self.server:
            self.server.rewrite(text)
        else:
            self.server = self.node(self.binary, "one", text, "")

    def has_tls(self, block):
        return "TLS(" in self.parts.get(block, "")

    def port(self, block):
        return self.server.port if block == "top" else self.ports[PORTS.index(block)]

    def peer(self, listener, proof):
        """It has made its handshakes, and has yet to log in."""
        return self.enter_context(contextlib.closing((MqttPeer if "MQTT" in listener else Peer)(self, listener, proof)))

    def admitted(self, listener, proof, **options):
        peer = self.peer(listener, proof)
        assert peer.log_in(**options), "%s refuses %s" % (listener, proof)
        return peer

    def serve_callout(self, user, signer, decide):
        """Runs a service in a thread. decide(service, request) returns a user's JWT, or None."""
        service = callout.Service(self.client(self.server, user), signer)

        def serve():
            while service.client.wait(lambda client: client.got.get("auth"), float("inf")):
                request = service.take()
                jwt = decide(service, request)
                service.answer(request, **({"jwt": jwt} if jwt else {"error": "unknown"}))

        def stop():
            with contextlib.suppress(OSError):
                service.client.sock.shutdown(socket.SHUT_RDWR)
            thread.join()
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        self.callback(stop)


class Peer:
    """A client, leaf node, route, gateway or replication link. A connection that fails counts as closed."""

    def __init__(self, site, listener, proof):
        block = BLOCKS[listener]
        self.listener, self.proof, self.name = listener, proof, "peer%d" % next(_numbers)
        self.sock, self.ws, self.input, self.info = None, None, b"", {}
        tls = context(site.certs, proof.cert) if site.has_tls(block) else None
        with contextlib.suppress(ConnectionError, ssl.SSLError, wsclient.ClosedError):
            self.open(site.port(block), tls)

    def open(self, port, tls):
        if "WebSocket" in self.listener:
            self.ws = wsclient.connect(port, tls=tls, path="/leafnode" if "leaf" in self.listener else "/")
        self.sock = self.ws.socket if self.ws else servers.connect(("127.0.0.1", port))
        if tls and self.listener in OF_SERVERS:
            self.sock = tls.wrap_socket(self.sock)
        if self.hears(b"\r\n"):
            info = json.loads(self.input.partition(b"\r\n")[0][5:])
            if tls and self.listener in ("client", "leaf"):
                self.sock = tls.wrap_socket(self.sock)
            self.info = info

    def close(self):
        if self.sock:
            self.sock.close()

    def send(self, data):
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            (self.ws.send if self.ws else self.sock.sendall)(data)

    def hears(self, text):
        """Reads until `input` has the text; False at the end of the connection."""
        with contextlib.suppress(ConnectionError, ssl.SSLError, wsclient.ClosedError):
            while text not in self.input and (data := self.ws.receive().data if self.ws else self.sock.recv(1 << 16)):
                self.input += data
        return text in self.input

    def answers(self):
        self.input = self.input.replace(b"PONG\r\n", b"")
        self.send(b"PING\r\n")
        return self.hears(b"PONG\r\n")

    def log_in(self):
        proof = self.proof
        if not self.info:
            return False
        fields = {"name": self.name, "user": proof.user, "pass": proof.password, "auth_token": proof.token, "nkey": proof.nkey, "jwt": proof.jwt,
                  "sig": proof.signer and proof.signer.sign(self.info.get("nonce", "")),
                  "cluster": BLOCKS[self.listener] == "cluster" and "C", "gateway": BLOCKS[self.listener] == "gateway" and self.name,
                  "ringbus_lane": "replication" in self.listener and {"version": 1, "home": 0, "lane": 0, "serial": 1}}
        if proof.connects:
            self.send(b"CONNECT %s\r\n" % json.dumps({"verbose": False} | {name: value for name, value in fields.items() if value}).encode())
        return self.answers() or b"takes no frames" in self.input  # a server without JetStream says so behind the login

    def subscribe(self, subject):
        self.send((b"LS+ %s\r\n" if "leaf" in self.listener else b"SUB %%s %d\r\n" % next(_numbers)) % subject.encode())
        self.answers()
        return self

    def has(self, text):
        self.answers()
        return text.encode() in self.input


class MqttPeer(Peer):
    client = None

    def open(self, port, tls):
        self.client = mqtt_wire.MqttClient(port, 4, tls, "WebSocket" in self.listener)
        self.sock = self.client.sock

    def answers(self):
        with contextlib.suppress(ssl.SSLError):
            self.client.send(mqtt_wire.packet(mqtt_wire.PINGREQ))
        while (got := self.client.read()) and got.kind != mqtt_wire.PINGRESP:
            self.client.held.append(got)
        return bool(got)

    def log_in(self, name=None, version=4, **options):
        secret = self.proof.password or self.proof.token or self.proof.jwt
        login = (self.proof.user or self.proof.nkey or secret and "anybody" or None, secret or None)
        if self.client:
            self.client.encode = mqtt_wire.Encoder(version)
            with contextlib.suppress(ssl.SSLError):
                return self.client.connect(name or self.name, login=login, **options) == 0 if self.proof.connects else self.answers()
        return False

    def subscribe(self, subject, qos=0):
        self.client.subscribe(subject.replace(".", "/"), qos)
        return self

    def has(self, text):
        self.answers()
        return any(packet.payload == text for packet in self.client.held)
