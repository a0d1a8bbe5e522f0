"""Servers of one cluster on the loopback, of any mixture of binaries."""

import contextlib
import functools
import json
import os
import shutil
import signal
import subprocess

from harness import jetstream, timing
from harness.checks import Skipped, expect_recorded, until
from harness.configs import ACCOUNTS, cluster_block
from harness.natsclient import logged_in, sync
from harness.server import Server
from harness.sites import Site

QUIET_SECONDS = 2.0
LOST = 20.0  # seconds after which a request counts as lost, so that until() can repeat it


def find_tool():
    tool = shutil.which("nats") or os.path.expanduser("~/go/bin/nats")
    if not os.access(tool, os.X_OK):
        raise Skipped("the nats tool is not installed")
    return tool


class Cluster(Site):
    """A server for each binary, by default n0, n1, ... Each has a fixed port for routes, and none runs before start().

    `block` is what the cluster block says beside name, port and routes; None: there is no such block. `text` is the rest of the file, where
    STORE stands for the site's folder. These two and `shards` are for all servers, or a sequence with one for each.
    `routes` has for each server the numbers of those that it dials at `host`; by default all. A server's change() takes the three, too.
    """

    def __init__(self, binaries, text=ACCOUNTS, block="", routes=None, names=None, shards=None, name="C", host="127.0.0.1"):
        count = len(binaries)
        super().__init__(count)
        self.name, self.host, self.marks = name, host, 0
        self.names = list(names[:count]) if names else ["n%d" % at for at in range(count)]
        text, block, shards = (one if isinstance(one, (list, tuple)) else [one] * count for one in (text, block, shards))
        for at, binary in enumerate(binaries):
            config = functools.partial(self._config, at, text=text[at], block=block[at], routes=routes[at] if routes else range(count))
            self.keep(Server(binary, name=self.names[at], config=config, shards=shards[at]))

    def _config(self, at, text, block, routes):
        """A route may also be an address, as text."""
        urls = [route if isinstance(route, str) else "%s:%d" % (self.host, self.ports[route]) for route in routes]
        return ("" if block is None else cluster_block(self.ports[at], urls, block, self.name)) + text.replace("STORE", self.folder)

    def __getitem__(self, key):
        """A server by its number or name."""
        return self.nodes[key] if isinstance(key, int) else {node.name: node for node in self.nodes}[key]

    @property
    def running(self):
        """The servers that are ready and that the test has not stopped, by name."""
        return {node.name: node for node in self.nodes if node.ready}

    def start(self, *keys):
        """These servers in this order, or all; each with the binary and the shards that it has now."""
        for key in keys or self.names:
            self[key].configure().start()
        return self

    def stop(self, sig=signal.SIGTERM):
        for node in self.nodes:
            node.stop(sig)

    def kill(self, *keys):
        for key in keys:
            ended = self[key].process.poll()
            self[key].kill()
            assert ended is None, "%s had ended before" % key

    # ---- routes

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

        assert timing.until(quiet, min(timing.LIMIT, timing.bound(20))), "%d connections, not %d, or others come and go" % (self.connections(), count)

    def wait_met(self, nodes=None, accounts=("a", "b")):
        """Returns when a message of each account gets from each node to each other one."""
        for user in accounts:
            with contextlib.ExitStack() as stack:
                sync([stack.enter_context(logged_in(node, user)) for node in nodes or self.nodes])

    def wait_known(self, *clients):
        """Returns when all servers know what these clients have subscribed to so far."""
        wanted = set()
        for client in clients:
            self.marks += 1
            wanted.add("known.%d" % self.marks)
            client.sock.sendall(b"SUB known.%d known%d\r\n" % (self.marks, self.marks))

        def known():
            # A subject is seen by all servers but the one that the client is on.
            seen = [subject for node in self.nodes for route in node.page("/routez?subs=1")["routes"]
                    for subject in set(route.get("subscriptions_list", []))]
            return all(seen.count(subject) >= len(self.nodes) - 1 for subject in wanted)

        assert timing.until(known), "other servers do not know all subscriptions"

    # ---- JetStream, with the accounts and stores of js_servers.py

    def wipe(self, *names):
        for name in names:
            shutil.rmtree(self.store(name))

    def meta_leader(self):
        """The server that all take for the leader of the meta group."""
        def agreed():
            leaders = {node.page("/jsz").get("meta_cluster", {}).get("leader") for node in self.running.values()}
            return len(leaders) == 1 and leaders <= set(self.running) and leaders.pop()
        return until("a meta leader", agreed)

    def wait_whole(self):
        """Returns when all servers that run are healthy, and the meta leader knows that they have all records."""
        def whole():
            replicas = self[self.meta_leader()].page("/jsz")["meta_cluster"].get("replicas", [])
            for name in self.running:
                wrong = self[name].ailment()
                assert not wrong, "%s: %s" % (name, wrong)
            return sum(one["current"] for one in replicas) == len(self.running) - 1
        until("healthy servers", whole)

    def connect(self, user="app", name=None):
        return jetstream.Js(self[name or min(self.running)], user=user)

    def ask(self, subject, body=None, user="app", name=None, seconds=LOST):
        """The answer to a request of the API."""
        with self.connect(user, name) as js:
            answer = js.request("$JS.API." + subject, b"" if body is None else json.dumps(body), seconds=seconds)
        assert answer is not None and answer.body, "no answer to " + subject
        return json.loads(answer.body)

    def done(self, subject, body=None, user="app"):
        """The same for a request that has to succeed."""
        answer = self.ask(subject, body, user)
        assert "error" not in answer, "%s: %s" % (subject, answer.get("error"))
        return answer

    def add(self, stream, **config):
        return self.done("STREAM.CREATE." + stream, {"name": stream, "subjects": [stream], "num_replicas": 3, **config})

    def edit(self, stream, **changes):
        return self.ask("STREAM.UPDATE." + stream, {**self.done("STREAM.INFO." + stream)["config"], **changes})

    def nats(self, *arguments, user="app", code=0, name=None):
        """What the tool prints; it has to end with `code`. `name`: the server that it connects to."""
        done = subprocess.run([find_tool(), "--no-context", "--server", "nats://%s:%d" % self[name or min(self.running)].address,
                               "--user", user, "--password", user, *arguments], capture_output=True, text=True, check=False,
                              stdin=subprocess.DEVNULL, timeout=timing.LIMIT,
                              env=dict(os.environ, HOME=self.folder, XDG_CONFIG_HOME=self.folder, NO_COLOR="1"))
        said = done.stdout + done.stderr
        assert done.returncode == code, "nats %s ended with %d:\n%s" % (" ".join(arguments), done.returncode, said)
        return said

    def settled(self, stream, count, consumer=None):
        """The leader, then the other servers of a stream or consumer, once they are `count`, all current, and none is to change."""
        def look():
            cluster = self.done("CONSUMER.INFO.%s.%s" % (stream, consumer) if consumer else "STREAM.INFO." + stream)["cluster"]
            replicas = cluster.get("replicas", [])
            assert ("leader" in cluster and "desired" not in cluster and len(replicas) == count - 1 and
                    all(one["current"] for one in replicas)), cluster
            return [cluster["leader"]] + [one["name"] for one in replicas]
        return until("%d current replicas of %s" % (count, stream), look)

    def holders(self, stream):
        """Number of messages by server, of those that have a replica."""
        return {name: detail["state"]["messages"] for name, node in self.running.items()
                for account in node.page("/jsz?streams=1").get("account_details", [])
                for detail in account.get("stream_detail", []) if detail["name"] == stream}

    def fill(self, stream, count, first=1):
        """Publishes messages whose body is their sequence."""
        with self.connect() as js:
            for seq in range(first, first + count):
                def stored(seq=seq):
                    answer = js.request(stream, str(seq), {"Nats-Msg-Id": seq}, seconds=2.0)
                    return answer is not None and answer.body and json.loads(answer.body).get("seq")
                assert until("an acknowledgement", stored) == seq, "message %d of %s has another sequence" % (seq, stream)

    def expect_messages(self, stream, seqs):
        """The stream has these messages of fill(), and no others."""
        state = self.done("STREAM.INFO." + stream)["state"]
        assert state["messages"] == len(seqs), "%s has %d messages, not %d" % (stream, state["messages"], len(seqs))
        self.done("CONSUMER.CREATE.%s.reader" % stream, {"stream_name": stream, "config": {"name": "reader", "ack_policy": "none"}})
        with self.connect() as js:
            found = [int(one.body) for one in js.fetch(stream, "reader", {"batch": len(seqs)}, len(seqs), timing.LIMIT)]
        self.done("CONSUMER.DELETE.%s.reader" % stream)
        assert found == list(seqs), "%s delivers %s" % (stream, found)


@contextlib.contextmanager
def joined(binaries, text="", block="", shards=None):
    """Servers one, two and three, which dial those before them, once each has all its routes: those of its pool, and that of "$SYS"."""
    others = len(binaries) - 1
    wanted = (others, others * (1 if "pool_size: -1" in block else 4))
    with Cluster(binaries, text, block, [range(at) for at in range(others + 1)], ("one", "two", "three"), shards) as cluster:
        for node in cluster.nodes:
            node.start().listener("route")
        assert timing.until(lambda: {(page["remotes"], page["routes"]) for page in (node.page("/varz") for node in cluster.nodes)} == {wanted})
        yield cluster
        for node in reversed(cluster.nodes):
            assert node.stop() == 0 or not node.ringbus, node.name


def compared(title, name, scenario, binaries, config, cluster=""):
    """Compares what the scenario yields in a cluster of its own, (label, comparable), with expected/TITLE.json."""
    with joined(binaries, config, cluster, shards=2) as running:
        expect_recorded(title, name, dict(scenario(running)))
