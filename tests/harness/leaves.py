"""Hubs and leaf nodes: their blocks, what they show of each other, and a test as a leaf node."""

import json
import re

from harness import natsclient, timing
from harness.configs import cluster_block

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
    """The block of a server that has routes to all."""
    return cluster_block(ports[at], ports, name=name)


def leafs_of(node):
    return node.page("/leafz?subs=1")["leafs"] or []


def wait_leafs(node, count):
    assert timing.until(lambda: len(leafs_of(node)) == count), "%s has not %d leaf nodes" % (node.name, count)


def wanted_by(node, name):
    """What the server of that name has announced, without the subjects that servers subscribe to themselves."""
    return sorted(subject for leaf in leafs_of(node) if leaf["name"] == name for subject in leaf.get("subscriptions_list", [])
                  if not re.match(r"\$|_R_|_GR_|mark\.", subject))


def wait_wanted(node, name, subjects):
    assert timing.until(lambda: wanted_by(node, name) == sorted(subjects)), \
        "%s wants %r of %s, not %r" % (name, wanted_by(node, name), node.name, subjects)


def raw_leaf(site, port, **connect):
    return site.enter_context(RawLeaf(port, **connect))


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
        assert self.error, "the connection stays open after %r" % self.stream[-200:]
        return self.stream.decode("latin-1")
