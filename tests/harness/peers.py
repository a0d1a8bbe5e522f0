"""Servers of one cluster that name each other in their configurations, as an operator writes them: every one has a fixed port for
routes and may start at any time."""

import itertools
import json
import os
import signal
import time

from harness import natsclient, timing, wire
from harness import server as servers
from harness.checks import expect
from harness.ports import free_ports

QUIET_SECONDS = 2.0
RELOADED = "Reloaded server configuration"
ACCOUNTS = """
accounts {
  A { users: [{ user: a, password: a }] }
  B { users: [{ user: b, password: b }] }
}
"""


def tls_block(certs, name="peer", more=""):
    return "tls { cert_file: '%s/%s.pem', key_file: '%s/%s-key.pem', ca_file: '%s/ca.pem'%s }" % (certs, name, certs, name, certs, more and ", " + more)


class Node(servers.Server):
    """One server of a cluster."""

    def __init__(self, binary, name, port, text, client_port=-1):
        super().__init__(binary, config="server_name: %s\n%s" % (name, servers.patient(text)), # also in rewrite()
                         base_args=("-a", "127.0.0.1", "-p", str(client_port)))
        self.name, self.route_port = name, port
        self.ringbus = servers.is_ringbus(binary)

    def rewrite(self, text):
        """Another configuration, while it runs; returns when it is in force."""
        before = self.log().count(RELOADED)
        with open(os.path.join(self._directory, "server.conf"), "w", encoding="utf-8") as file:
            file.write("server_name: %s\n%s" % (self.name, servers.patient(text)))
        self.process.send_signal(signal.SIGHUP)
        expect(timing.until(lambda: self.log().count(RELOADED) > before), "no reload:\n" + self.log())

    def spawn(self):
        self.lines = [] # of a process before
        return super().spawn()


class Cluster:
    """One node per binary. `cluster`: what the cluster block says beside name, port and routes, for all or for each; `text`: the rest of each file."""

    def __init__(self, binaries, cluster="", text=ACCOUNTS, routes=None, login="", own="", host="127.0.0.1"):
        self.ports = free_ports(len(binaries))
        self.nodes = []
        for at, binary in enumerate(binaries):
            named = range(len(binaries)) if routes is None else routes[at]
            urls = ", ".join('"nats-route://%s%s:%d"' % (login, host, self.ports[other]) for other in named)
            self.nodes.append(Node(binary, "n%d" % at, self.ports[at], """
cluster { name: C, listen: "127.0.0.1:%d", routes: [%s]
  %s }
%s
%s""" % (self.ports[at], urls, cluster if isinstance(cluster, str) else cluster[at], text, own if servers.is_ringbus(binary) else "")))

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        for node in self.nodes:
            node.stop()

    def __getitem__(self, at):
        return self.nodes[at]

    def start(self, order=None):
        for at in order or range(len(self.nodes)):
            self.nodes[at].start()
        return self

    def connections(self):
        """Established connections between the nodes."""
        with open("/proc/net/tcp", encoding="ascii") as file:
            lines = [line.split() for line in file.readlines()[1:]]
        return sum(int(line[1].rpartition(":")[2], 16) in self.ports and line[3] == "01" for line in lines)

    def routes_made(self):
        return sum(node.log().count("Route connection created") for node in self.nodes)

    def wait_quiet(self, count):
        """Returns when there are `count` connections between the nodes; outside the gate, when no others have come for a while, too."""
        def quiet():
            if self.connections() != count:
                return False
            if timing.GATE:
                return True
            made = self.routes_made()
            timing.pause(QUIET_SECONDS)
            return made == self.routes_made() and self.connections() == count

        expect(timing.until(quiet, min(timing.LIMIT, timing.bound(20))),
               "%d connections, not %d, or others come and go\n%s" % (self.connections(), count, self.log()))

    def log(self):
        return "\n---\n".join("%s (%s)\n%s" % (node.name, node.binary, node.log()) for node in self.nodes if node.process)

    def wait_met(self, nodes=None, accounts=("a", "b")):
        """Returns when a message of each account gets from each node to each other one."""
        nodes = nodes or self.nodes
        for user in accounts:
            clients = [Client(node, user) for node in nodes]
            try:
                sync(clients)
            except AssertionError as error:
                raise AssertionError("%s\n%s" % (error, self.log())) from None
            finally:
                for client in clients:
                    client.sock.close()


class Client(natsclient.Client):
    """Logged in to a node; keeps the messages of each subscription."""

    def __init__(self, node, user="a", **fields):
        super().__init__(node.address)
        self.node, self.user, self.got, self.marks, self.infos = node, user, {}, set(), [self.info]
        self.log_in({"verbose": False, "headers": True, "no_responders": True, "protocol": 1, **fields})

    def log_in(self, fields):
        if self.user:
            fields.update(user=self.user, **{"pass": self.user})
        self.send(b"CONNECT " + json.dumps(fields).encode() + b"\r\nSUB mark.*.* mark\r\n")
        self.flush()

    def take_all(self):
        """Sorts what came by subscription."""
        *messages, self.stream = wire.split(self.stream)
        for message in messages:
            match = wire.HMSG.match(message) or wire.MSG.match(message)
            if match is None:
                if message.startswith(b"INFO "):
                    self.infos.append(json.loads(message[5:]))
                elif message == b"PING\r\n":
                    self.send(b"PONG\r\n")
                elif message == b"PONG\r\n":
                    self.marks.add("pong")
                elif message.startswith(b"-ERR"):
                    self.got.setdefault("errors", []).append(message.decode().strip())
                continue
            subject, sid, reply = (match.group(at).decode() if match.group(at) else "" for at in (2, 3, 4))
            body = message[match.end():-2].decode("latin-1")
            if sid == "mark":
                self.marks.add(subject)
            else:
                self.got.setdefault(sid, []).append((subject, reply, body))

    def wait(self, enough, seconds=timing.LIMIT):
        """Reads until enough(self); False when the time is over or the connection ended."""
        limit = time.monotonic() + seconds
        self.take_all()
        while not enough(self):
            left = limit - time.monotonic()
            if left <= 0 or self.error:
                return False
            self.receive(min(left, 0.5))
            self.take_all()
        return True

    def flush(self, seconds=timing.LIMIT):
        self.marks.discard("pong")
        self.send(b"PING\r\n")
        if not self.wait(lambda client: "pong" in client.marks, seconds):
            raise AssertionError("no PONG from %s: %s" % (self.node.name, self.error))

    def sub(self, sid, subject, queue=""):
        self.send(b"SUB %s %s %s\r\n" % (subject.encode(), queue.encode(), sid.encode()))

    def pub(self, subject, body=b"", reply="", headers=b""):
        if headers:
            self.send(b"HPUB %s %s %d %d\r\n%s%s\r\n" % (subject.encode(), reply.encode(), len(headers),
                                                         len(headers) + len(body), headers, body))
        else:
            self.send(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), reply.encode(), len(body), body))


_rounds = itertools.count()


def sync(clients, seconds=timing.LIMIT):
    """Everything that each client asked of its node is known to all nodes, and what they published has arrived. Clients of one account."""
    number = next(_rounds)
    for client in clients:
        client.flush(seconds)
    limit = time.monotonic() + seconds
    missing = {(at, to) for at in range(len(clients)) for to in range(len(clients))}
    while missing:
        if time.monotonic() > limit:
            raise AssertionError("no message of account %s from %s" % (clients[0].user, ", ".join(
                "%s to %s" % (clients[at].node.name, clients[to].node.name) for at, to in sorted(missing))))
        for at in {at for at, _ in missing}:
            clients[at].pub("mark.%d.%d" % (number, at))
        for to in {to for _, to in missing}:
            wanted = {"mark.%d.%d" % (number, at) for at, other in missing if other == to}
            clients[to].wait(lambda client, wanted=wanted: wanted <= client.marks, 0.2)
        missing = {(at, to) for at, to in missing if "mark.%d.%d" % (number, at) not in clients[to].marks}
