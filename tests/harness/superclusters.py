"""Clusters that are joined by gateways, as an operator configures them. Used by gateways.py and gateway_js.py."""

import contextlib
import itertools
import json
import tempfile
import urllib.error
import urllib.request

from harness import clusters, peers, timing
from harness import server as servers
from harness.checks import Failed, expect
from harness.peers import Client

ACCOUNTS = """
system_account: SYS
accounts {
  A { users: [{ user: a, password: a }], exports: [{ service: "help", latency: { subject: "times" } }, { stream: "news.>" }] }
  B { users: [{ user: b, password: b }],
      imports: [{ service: { account: A, subject: "help" } }, { stream: { account: A, subject: "news.>" } }] }
  SYS { users: [{ user: sys, password: sys }] }
}
"""
_rounds = itertools.count()


class Node(peers.Node):
    """A server with a gateway block. `remotes`: the URLs of other clusters by name."""

    def __init__(self, site, binary, cluster, at, remotes, block="", text=ACCOUNTS, shards=2):
        self.cluster, self.at, self.site = cluster, at, site
        self.remotes, self.block, self.text = remotes, block, text
        self.own = "shards: %d\n" % shards if servers.is_ringbus(binary) else ""
        self.gateway_port = site.gateway_ports[cluster][at]
        super().__init__(binary, "%s%d" % (cluster, at), site.route_ports[cluster][at], self.compose())

    def compose(self):
        ports = self.site.route_ports[self.cluster]
        routes = json.dumps(["nats://127.0.0.1:%d" % port for port in ports])
        cluster = 'cluster { name: %s, listen: "127.0.0.1:%d", routes: %s }' % (self.cluster, ports[self.at], routes)
        remotes = ", ".join("{ name: %s, urls: %s }" % (name, json.dumps(urls)) for name, urls in self.remotes.items())
        return '%shttp: "127.0.0.1:-1"\n%s\ngateway { name: %s, listen: "127.0.0.1:%d", gateways: [%s]\n %s }\n%s' % (
            self.own, cluster if len(ports) > 1 else "", self.cluster, self.gateway_port, remotes, self.block, self.text)

    def change(self, **parts):
        """Reloads with other `remotes`, `block` or `text`."""
        vars(self).update(parts)
        self.rewrite(self.compose())

    def says(self, text, count=1):
        expect(timing.until(lambda: self.log().count(text) >= count), "not %d lines with %r" % (count, text))

    def page(self, path):
        try:
            with urllib.request.urlopen("http://127.0.0.1:%s%s" % (clusters.MONITOR.findall(self.log())[0], path), timeout=timing.LIMIT) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            return json.load(error)

    def ailment(self):
        """What /healthz finds wrong; "": nothing."""
        return self.page("/healthz").get("error", "")


class Site(contextlib.ExitStack):
    """Clusters of the given sizes. A failure inside is reported with the logs of all servers."""

    def __init__(self, **sizes):
        super().__init__()
        ports = iter(peers.free_ports(2 * sum(sizes.values())))
        self.route_ports = {name: [next(ports) for _ in range(size)] for name, size in sizes.items()}
        self.gateway_ports = {name: [next(ports) for _ in range(size)] for name, size in sizes.items()}
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="interop-gateways-"))
        self.nodes = []

    def __exit__(self, kind, error, trace):
        log = "\n---\n".join("%s (%s)\n%s" % (node.name, node.binary, node.log()) for node in self.nodes if error)
        super().__exit__(kind, error, trace)
        if isinstance(error, (AssertionError, Failed)):
            raise Failed("%s\n%s" % (error, log)) from None

    def urls(self, names, login="", host="127.0.0.1"):
        """The first server of each of those clusters."""
        return {name: ["nats://%s%s:%d" % (login, host, self.gateway_ports[name][0])] for name in names}

    def start(self, binary, cluster, at=0, remotes=None, kind=Node, **options):
        node = kind(self, binary, cluster, at, self.urls(self.gateway_ports) if remotes is None else remotes, **options)
        self.nodes.append(node)
        return self.enter_context(node)

    def client(self, node, user="a"):
        client = Client(node, user)
        self.callback(client.sock.close)
        return client


def settle(clients):
    """As peers.sync. Interest and messages take different connections between clusters, so each round subscribes anew."""
    subject = "settle.%d" % next(_rounds)
    for at, client in enumerate(clients):
        client.sub(subject, "%s.%d" % (subject, at))
        client.flush()

    def heard():
        missing = [(at, to) for to, client in enumerate(clients) for at in range(len(clients))
                   if (subject + ".%d" % to, "", str(at)) not in client.got.get(subject, ())]
        for at, to in missing:
            clients[at].pub("%s.%d" % (subject, to), b"%d" % at)
        for client in clients:
            client.flush()
        return not missing

    expect(timing.until(heard), "not all of %s hear each other" % [client.node.name for client in clients])
    for client in clients:
        client.send(b"UNSUB %s\r\n" % subject.encode())
        client.flush()
        del client.got[subject]


def bodies(client, sid):
    return [body for _, _, body in client.got.get(sid, ())]


def request(client, subject, body=b"", count=1):
    """Asks from a new inbox, and returns the list of its answers, which goes on growing, when it has `count`."""
    inbox = "_INBOX.%d" % next(_rounds)
    client.sub(inbox, inbox)
    client.pub(subject, body, inbox)
    expect(client.wait(lambda _: len(client.got.get(inbox, ())) >= count), "no answer to %s at %s" % (subject, client.node.name))
    return client.got.setdefault(inbox, [])
