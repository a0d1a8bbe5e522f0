"""Hubs and leaf nodes on loopback, of any mixture of binaries; used by the leaf*.py and link_load.py."""

import contextlib
import json
import re
import urllib.error
import urllib.request

from harness import natsclient, peers, timing
from harness import server as servers
from harness.checks import Failed, expect
from harness.clusters import MONITOR
from harness.ports import free_ports

ACCOUNTS = """
accounts {
  A { users: [{ user: a, password: a }] }
  B { users: [{ user: b, password: b }] }
}
"""
QUICK = "reconnect: 100ms"


def url(port, login="a:a", scheme="nats", host="127.0.0.1"):
    return '"%s://%s%s:%d"' % (scheme, login and login + "@", host, port)


def remote(*urls, account="A", more=""):
    """`urls`: as url() writes them, or ports."""
    texts = [url(one) if isinstance(one, int) else one for one in urls]
    return '{ urls: [%s], account: "%s", first_info_timeout: 60s, dial_timeout: 60s%s }' % (", ".join(texts), account, more and ", " + more)


def block(listen=None, remotes=(), more=""):
    """A leafnodes block."""
    parts = [QUICK, more]
    if listen:
        parts.append('listen: "127.0.0.1:%d"' % listen + ("" if "authorization" in more else "\nauthorization { }"))
    if remotes:
        parts.append("remotes: [%s]" % ", ".join(remotes))
    return "leafnodes {\n%s\n}\n" % "\n".join(parts)


def cluster(name, ports, at):
    return 'cluster { name: %s, listen: "127.0.0.1:%d", routes: [%s] }\n' % (
        name, ports[at], ", ".join('"nats-route://127.0.0.1:%d"' % port for port in ports))


class Node(peers.Node):
    def __init__(self, binary, name, text, shards):
        self.own = 'http: "127.0.0.1:-1"\n' + ("shards: %d\n" % shards if servers.is_ringbus(binary) else "")
        super().__init__(binary, name, None, self.own + text)

    def rewrite(self, text):
        super().rewrite(self.own + text)

    def client(self):
        return natsclient.Client(self.address)

    def page(self, path):
        address = "http://127.0.0.1:%s%s" % (MONITOR.search(self.log()).group(1), path)
        with urllib.request.urlopen(address, timeout=timing.LIMIT) as answer:
            return json.loads(answer.read())

    def ailment(self):
        """What /healthz finds wrong; "": nothing."""
        try:
            return self.page("/healthz").get("error", "")
        except urllib.error.HTTPError as answer:
            with answer:
                return json.load(answer)["error"]

    def leafs(self):
        return self.page("/leafz?subs=1")["leafs"] or []

    def wait_leafs(self, count):
        expect(timing.until(lambda: len(self.leafs()) == count), "%s has not %d leaf nodes" % (self.name, count))

    def wanted_by(self, name):
        """What the server of that name has announced, without the subjects that servers subscribe to themselves."""
        return sorted(subject for leaf in self.leafs() if leaf["name"] == name for subject in leaf.get("subscriptions_list", [])
                      if not re.match(r"\$|_R_|_GR_|mark\.", subject))

    def wait_wanted(self, name, subjects):
        expect(timing.until(lambda: self.wanted_by(name) == sorted(subjects)),
               "%s wants %r of %s, not %r" % (name, self.wanted_by(name), self.name, subjects))

    def wait_log(self, text):
        expect(self.wait_line(lambda line: text in line), "%s does not log %r" % (self.name, text))


class Site(contextlib.ExitStack):
    """Servers and clients that end together; a failure shows their logs."""

    def __init__(self, port_count=1, shards=2):
        super().__init__()
        self.ports, self.shards, self.nodes = free_ports(port_count), shards, []

    def __exit__(self, kind, error, trace):
        logs = "\n---\n".join("%s (%s)\n%s" % (node.name, node.binary, node.log()[-4000:]) for node in self.nodes)
        super().__exit__(kind, error, trace)
        if isinstance(error, (Failed, AssertionError)):
            raise Failed("%s\n%s" % (error, logs)) from None

    def node(self, binary, name, text, accounts=ACCOUNTS):
        node = Node(binary, name, accounts + text, self.shards)
        self.nodes.append(node)
        self.callback(node.stop)
        return node.start()

    def client(self, node, user="a", **fields):
        return self.enter_context(peers.Client(node, user, **fields))

    def raw(self, port, **connect):
        return self.enter_context(RawLeaf(port, **connect))


class RawLeaf(natsclient.Client):
    """Speaks the protocol of a leaf node, as the side that dials; without fields it sends no CONNECT."""

    def __init__(self, port, receive_bytes=None, **connect):
        super().__init__(("127.0.0.1", port), receive_bytes=receive_bytes)
        if connect:
            self.send(b"CONNECT %s\r\n" % json.dumps({"version": "2.15.3", "headers": True, "user": "a", "pass": "a", **connect}).encode())

    def lines(self):
        """All that has come before the answer to a PING, or before the end."""
        self.send(b"PING\r\n")
        self.receive_until(lambda stream: b"PONG\r\n" in stream)
        text, _, self.stream = self.stream.partition(b"PONG\r\n")
        return [line for line in text.decode("latin-1").split("\r\n") if line and line != "PING"]

    def end(self):
        """All that comes until the server closes the connection."""
        self.receive_until(lambda stream: False)
        expect(self.error, "the connection stays open after %r" % self.stream[-200:])
        return self.stream.decode("latin-1")


def bodies(client, sid):
    return sorted(body for _, _, body in client.got.get(sid, ()))
