"""Servers that are one JetStream, with stores that outlive their processes.

Server n1 has the tags "n1" and "az:1", n2 "n2" and "az:2", n3 "n3" and "az:3", n4 "n4" and "az:1".
"""

import contextlib
import signal

from harness.checks import until
from harness.clusters import LOST, Cluster
from harness.server import Server

CONFIG = """
server_tags: [%(name)s, "az:%(zone)d"]
jetstream { store_dir: "%(store)s", max_file_store: 1G, max_memory_store: 256M, %(jetstream)s }
accounts { APP { jetstream: enabled, users: [{user: app, password: app}] }
           OTHER { jetstream: enabled, users: [{user: other, password: other}] }
           SYS { users: [{user: sys, password: sys}] } }
system_account: SYS
"""
ALONE = """
shards: %d
jetstream { store_dir: "%s", max_file_store: 1G }
accounts { APP { jetstream { %s }, users: [{user: app, password: app}] }, SYS { users: [{user: sys, password: sys}] } }
system_account: SYS
"""


def error_of(answer):
    """The JetStream code of an answer; 0: it is no error."""
    return answer.get("error", {}).get("err_code", 0)


def config(name, options=""):
    """`options`: more of the jetstream block."""
    return CONFIG % {"name": name, "zone": (int(name[1:]) - 1) % 3 + 1, "store": "STORE/" + name, "jetstream": options}


@contextlib.contextmanager
def prepared(binary, count, options=""):
    """A cluster of n1, n2, ..., of which none runs yet. At the end nats-servers are killed, and after a failure all."""
    names = ["n%d" % (at + 1) for at in range(count)]
    with Cluster([binary] * count, [config(name, options) for name in names], names=names, shards=[at % 2 + 2 for at in range(count)]) as cluster:
        cluster.callback(cluster.stop, signal.SIGKILL)
        yield cluster
        for node in cluster.nodes:
            if node.ringbus:
                node.stop()


@contextlib.contextmanager
def started(binary, count, options=""):
    """The same, running and whole."""
    with prepared(binary, count, options) as cluster:
        cluster.start().wait_whole()
        yield cluster


def swap(cluster, binary):
    """Starts another program on the stores."""
    for node in cluster.nodes:
        node.binary = binary
    cluster.start().wait_whole()


def alone(binary, store, shards, limits):
    """One server. `limits`: those of the account APP."""
    return Server(binary, name="one", config=ALONE % (shards, store, limits))


def ask(js, subject, body=b""):
    """The answer to a request that is repeated until it succeeds."""
    def answer():
        found = js.raw(subject, body, seconds=LOST)
        assert isinstance(found, dict) and "type" in found and not error_of(found), "%s: %s" % (subject, found)
        return found
    return until(subject, answer)
