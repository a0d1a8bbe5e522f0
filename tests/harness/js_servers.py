"""Servers that are one JetStream, with stores that outlive their processes, and the `nats` tool beside them.

Server n1 has the tags "n1" and "az:1", n2 "n2" and "az:2", n3 "n3" and "az:3", n4 "n4" and "az:1".
"""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import urllib.error

from harness import clusters, jetstream, timing
from harness import server as servers
from harness.checks import Failed, Skipped, expect
from harness.ports import free_ports

PATIENCE = timing.LIMIT
LOST = 20.0  # seconds after which a request counts as lost, so that until() can repeat it
CONFIG = """
server_tags: [%(name)s, "az:%(zone)d"]
jetstream { store_dir: "%(store)s", max_file_store: 1G, max_memory_store: 256M, %(jetstream)s }
accounts { APP { jetstream: enabled, users: [{user: app, password: app}] }
           OTHER { jetstream: enabled, users: [{user: other, password: other}] }
           SYS { users: [{user: sys, password: sys}] } }
system_account: SYS
"""


def until(what, condition, seconds=PATIENCE):
    """The first value of `condition` that is true. A Failed in it means "not yet"."""
    seen = None

    def look():
        nonlocal seen
        try:
            seen = condition()
        except Failed as error:
            seen = error
            return None
        return seen
    value = timing.until(look, seconds)
    expect(value, "waited in vain for %s; last: %s" % (what, seen))
    return value


def error_of(answer):
    """The JetStream code of an answer; 0: it is no error."""
    return answer.get("error", {}).get("err_code", 0)


def find_tool():
    tool = shutil.which("nats") or os.path.expanduser("~/go/bin/nats")
    if not os.access(tool, os.X_OK):
        raise Skipped("the nats tool is not installed")
    return tool


class Servers:
    """Servers n1, n2, ...; each has routes to all."""

    def __init__(self, binary, count, options=""):
        self.binary, self.options, self.ringbus = binary, options, servers.is_ringbus(binary)
        self.names = ["n%d" % (number + 1) for number in range(count)]
        self.shards = {name: number % 2 + 2 for number, name in enumerate(self.names)}
        self.ports = dict(zip(self.names, free_ports(count)))
        self.directory = tempfile.mkdtemp(prefix="interop-js-servers-")
        self.nodes = {}

    def __enter__(self):
        try:
            self.start(*self.names)
            self.wait_whole()
        except BaseException:
            self.__exit__(True)
            raise
        return self

    def __exit__(self, failed, *unused):
        try:
            for node in self.nodes.values():
                node.stop(signal.SIGKILL if failed or not self.ringbus else signal.SIGTERM)
        finally:
            shutil.rmtree(self.directory, ignore_errors=True)

    def store(self, name):
        return os.path.join(self.directory, name)

    def start(self, *names):
        for name in names:
            number = self.names.index(name)
            config = CONFIG % {"name": name, "zone": number % 3 + 1, "store": self.store(name), "jetstream": self.options}
            own = "shards: %d\n" % self.shards[name] if self.ringbus else ""
            self.nodes[name] = clusters.Node(self.binary, name, config + own, "", self.ports.values(), self.ports[name]).start()

    def kill(self, *names):
        for name in names:
            node = self.nodes.pop(name)
            ended = node.process.poll()
            node.stop(signal.SIGKILL)
            expect(ended is None, "%s had ended with %s:\n%s" % (name, ended, node.log()[-3000:]))

    def wipe(self, *names):
        for name in names:
            shutil.rmtree(self.store(name))

    def health(self, name, query=""):
        """What /healthz finds wrong; "": nothing."""
        try:
            self.nodes[name].page("/healthz" + query)
        except urllib.error.HTTPError as answer:
            with answer:
                return json.load(answer)["error"]
        return ""

    def meta_leader(self):
        """The server that all take for the leader of the meta group."""
        def agreed():
            leaders = {node.page("/jsz").get("meta_cluster", {}).get("leader") for node in self.nodes.values()}
            return len(leaders) == 1 and leaders <= set(self.nodes) and leaders.pop()
        return until("a meta leader", agreed)

    def wait_whole(self):
        """Returns when all servers that run are healthy, and the meta leader knows that they have all records."""
        def whole():
            replicas = self.nodes[self.meta_leader()].page("/jsz")["meta_cluster"].get("replicas", [])
            for name in self.nodes:
                wrong = self.health(name)
                expect(not wrong, "%s: %s" % (name, wrong))
            return sum(one["current"] for one in replicas) == len(self.nodes) - 1
        until("healthy servers", whole)

    # ---- clients

    def client(self, user="app", name=None):
        return jetstream.Js(self.nodes[name or min(self.nodes)], user=user, **{"pass": user})

    def ask(self, subject, body=None, user="app", name=None, seconds=LOST):
        """The answer to a request of the API."""
        with self.client(user, name) as js:
            answer = js.request("$JS.API." + subject, b"" if body is None else json.dumps(body), seconds=seconds)
        expect(answer is not None and answer.body, "no answer to " + subject)
        return json.loads(answer.body)

    def done(self, subject, body=None, user="app"):
        """The same for a request that has to succeed."""
        answer = self.ask(subject, body, user)
        expect("error" not in answer, "%s: %s" % (subject, answer.get("error")))
        return answer

    def add(self, stream, **config):
        return self.done("STREAM.CREATE." + stream, {"name": stream, "subjects": [stream], "num_replicas": 3, **config})

    def edit(self, stream, **changes):
        return self.ask("STREAM.UPDATE." + stream, {**self.done("STREAM.INFO." + stream)["config"], **changes})

    def nats(self, *arguments, user="app", code=0, name=None):
        """What the tool prints; it has to end with `code`. `name`: the server that it connects to."""
        done = subprocess.run([find_tool(), "--no-context", "--server", "nats://%s:%d" % self.nodes[name or min(self.nodes)].address,
                               "--user", user, "--password", user, *arguments], capture_output=True, text=True, check=False,
                              stdin=subprocess.DEVNULL, timeout=PATIENCE,
                              env=dict(os.environ, HOME=self.directory, XDG_CONFIG_HOME=self.directory, NO_COLOR="1"))
        said = done.stdout + done.stderr
        expect(done.returncode == code, "nats %s ended with %d:\n%s" % (" ".join(arguments), done.returncode, said))
        return said

    # ---- streams

    def settled(self, stream, count, consumer=None):
        """The leader, then the other servers of a stream or consumer, once they are `count`, all current, and none is to change."""
        def look():
            cluster = self.done("CONSUMER.INFO.%s.%s" % (stream, consumer) if consumer else "STREAM.INFO." + stream)["cluster"]
            replicas = cluster.get("replicas", [])
            expect("leader" in cluster and "desired" not in cluster and len(replicas) == count - 1 and
                   all(one["current"] for one in replicas), cluster)
            return [cluster["leader"]] + [one["name"] for one in replicas]
        return until("%d current replicas of %s" % (count, stream), look)

    def holders(self, stream):
        """Number of messages by server, of those that have a replica."""
        return {name: detail["state"]["messages"] for name, node in self.nodes.items()
                for account in node.page("/jsz?streams=1").get("account_details", [])
                for detail in account.get("stream_detail", []) if detail["name"] == stream}

    def fill(self, stream, count, first=1):
        """Publishes messages whose body is their sequence."""
        with self.client() as js:
            for seq in range(first, first + count):
                def stored(seq=seq):
                    answer = js.request(stream, str(seq), {"Nats-Msg-Id": seq}, seconds=2.0)
                    return answer is not None and answer.body and json.loads(answer.body).get("seq")
                expect(until("an acknowledgement", stored) == seq, "message %d of %s has another sequence" % (seq, stream))

    def expect_messages(self, stream, seqs):
        """The stream has these messages of fill(), and no others."""
        state = self.done("STREAM.INFO." + stream)["state"]
        expect(state["messages"] == len(seqs), "%s has %d messages, not %d" % (stream, state["messages"], len(seqs)))
        self.done("CONSUMER.CREATE.%s.reader" % stream, {"stream_name": stream, "config": {"name": "reader", "ack_policy": "none"}})
        with self.client() as js:
            found = [int(one.body) for one in js.fetch(stream, "reader", {"batch": len(seqs)}, len(seqs), PATIENCE)]
        self.done("CONSUMER.DELETE.%s.reader" % stream)
        expect(found == list(seqs), "%s delivers %s" % (stream, found))


class Publisher:
    """Goes on with fill() beside the block of a `with`; at its end the stream must have all that was acknowledged."""

    def __init__(self, cluster, stream, first=1):
        self.cluster, self.stream, self.next = cluster, stream, first
        self.ends, self.failure = threading.Event(), None
        self.thread = threading.Thread(target=self.run)

    def run(self):
        try:
            while not self.ends.wait(0.02):
                self.cluster.fill(self.stream, 5, self.next)
                self.next += 5
        except (Failed, OSError) as error:
            self.failure = error

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, failed, *unused):
        self.ends.set()
        self.thread.join()
        if failed is None:
            expect(self.failure is None, self.failure)
            self.cluster.expect_messages(self.stream, range(1, self.next))
