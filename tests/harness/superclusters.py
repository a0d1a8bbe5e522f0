"""Clusters that are joined by gateways, as an operator configures them."""

import itertools
import json

from harness import timing
from harness.configs import cluster_block
from harness.server import Server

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


def gateway_urls(site, names, login="", host="127.0.0.1"):
    """The first server of each of those clusters."""
    return {name: ["nats://%s%s:%d" % (login, host, site.gateway_ports[name][0])] for name in names}


def start_gateway(site, binary, cluster, at=0, remotes=None, block="", text=ACCOUNTS, shards=2, **options):
    """Starts a server of one of the site's clusters. Its change() takes `remotes`, `block` and `text`.

    `remotes`: the URLs of other clusters by name; by default of all. `block`: more of the gateway block. `text`: the rest of the file."""
    ports = site.route_ports[cluster]

    def config(remotes=remotes, block=block, text=text):
        urls = gateway_urls(site, site.gateway_ports) if remotes is None else remotes
        others = ", ".join("{ name: %s, urls: %s }" % (name, json.dumps(urls[name])) for name in urls)
        return '%sgateway { name: %s, listen: "127.0.0.1:%d", gateways: [%s]\n %s }\n%s' % (
            cluster_block(ports[at], ports, name=cluster) * (len(ports) > 1), cluster, site.gateway_ports[cluster][at], others, block, text)
    return site.keep(Server(binary, name="%s%d" % (cluster, at), config=config, shards=shards, **options)).start()


def cluster_of(node):
    return node.name.rstrip("0123456789")


def settle(clients):
    """As natsclient.sync. Interest and messages take different connections between clusters, so each round subscribes anew."""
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

    assert timing.until(heard), "not all of %s hear each other" % [client.node.name for client in clients]
    for client in clients:
        client.send(b"UNSUB %s\r\n" % subject.encode())
        client.flush()
        del client.got[subject]


def request(client, subject, body=b"", count=1):
    """Asks from a new inbox, and returns the list of its answers, which goes on growing, when it has `count`."""
    inbox = "_INBOX.%d" % next(_rounds)
    client.sub(inbox, inbox)
    client.pub(subject, body, inbox)
    assert client.wait(lambda _: len(client.got.get(inbox, ())) >= count), "no answer to %s at %s" % (subject, client.node.name)
    return client.got.setdefault(inbox, [])
