"""One server, or a cluster of three, with JetStream and something to show; for tests of what watches servers.

The account has a stream with 20 messages and two consumers, one of which stands still at its max_ack_pending of 5, a mirror of that
stream, a stream that has it as a source, and a client with subscriptions. In a cluster the first stream has three replicas.
"""

import contextlib
import dataclasses

from harness import timing
from harness.clusters import Cluster
from harness.jetstream import Js

CONFIG = """
jetstream { store_dir: "STORE/%d", max_mem: 64M, max_file: 1G }
accounts {
  $SYS { users: [{user: admin, password: pw}] }
  '%s' { jetstream: %s, users: [{user: '%s', password: a}] }
}
"""


@dataclasses.dataclass(frozen=True)
class Names:
    """What operators and users have named."""

    servers: tuple[str, ...] = ("one", "two", "three")
    account: str = "A"
    user: str = "a"
    client: str = "worker"
    stream: str = "ORDERS"
    consumer: str = "billing"
    subject: str = "orders.new"
    queue: str = "workers"


PLAIN = Names()


class Watched:
    """`nodes` are the servers, `js` is a client on the first one."""

    def __init__(self, binaries, names=PLAIN, limits="enabled"):
        texts = [CONFIG % (at, names.account, limits, names.user) for at in range(len(binaries))]
        self.cluster = Cluster(binaries, texts, "" if len(binaries) > 1 else None, names=names.servers, shards=2)
        self.names, self.nodes = names, self.cluster.nodes

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.cluster).start()
            self.wait_healthy()
            self.fill()
            stack.pop_all()
        return self

    def __exit__(self, *failure):
        self.cluster.__exit__(*failure)

    def wait_healthy(self):
        assert timing.until(lambda: not any(node.ailment() for node in self.nodes))

    def connect(self, node=None, system=False, **more):
        login = {"user": "admin", "pass": "pw"} if system else {"user": self.names.user, "pass": "a"}
        return self.cluster.enter_context(Js(node or self.nodes[0], **login, **more))

    def fill(self):
        names = self.names
        js = self.js = self.connect(name=names.client)
        config = {"name": names.stream, "subjects": [names.subject], "num_replicas": len(self.nodes)}
        # A new cluster needs a moment until it can place a stream.
        assert timing.until(lambda: "config" in js.raw("STREAM.CREATE." + names.stream, config, seconds=2)), "no stream"
        js.stream("COPY", subjects=None, mirror={"name": names.stream})
        js.stream("ALL", subjects=None, sources=[{"name": names.stream}])
        js.consumer(names.stream, names.consumer, max_ack_pending=5, ack_wait=3600 * 10**9)
        js.consumer(names.stream, "audit")
        for number in range(20):
            assert '"seq"' in js.store(names.subject, "order %d" % number), "a message was not stored"
        assert len(js.fetch(names.stream, names.consumer, {"batch": 5}, until=5)) == 5, "the consumer did not deliver"
        for message in js.fetch(names.stream, "audit", {"batch": 20}, until=20):
            js.request(message.reply, "+ACK")
        js.subscribe("seen." + names.subject, names.queue)
        assert timing.until(lambda: all(js.state(name).get("messages") == 20 for name in ("COPY", "ALL"))), "no copies"
        # A follower that has not heard of its stream yet is healthy, too.
        assert timing.until(lambda: sum(node.page("/jsz")["messages"] for node in self.nodes) == 20 * (len(self.nodes) + 2)), "a replica is behind"
        # The meta leader calls a server that has just joined current once that has answered it.
        assert timing.until(lambda: all(peer["current"] for node in self.nodes for peer in node.page("/jsz").get("meta_cluster", {}).get("replicas", []))), \
            "a member of the meta group is not current"
        self.wait_healthy()

    def leader(self):
        """The server that leads the first stream."""
        name = self.js.raw("STREAM.INFO." + self.names.stream).get("cluster", {}).get("leader")
        return next((node for node in self.nodes if node.name == name), self.nodes[0])


def monitor_of(node):
    return "http://127.0.0.1:%d" % node.port_of("monitor")
