#!/usr/bin/env python3
"""check_refused.py OLD_BINARY NEW_BINARY: OLD_BINARY is of a release before 0.5.0, which shares no JetStream with this one.

A new server refuses the old ones, whether they are the majority or not, and says what to do. Nothing is lost by the attempt.
Routes, leaf nodes and gateways carry messages all the same. Exit code 1 when something is wrong.
"""
import contextlib, os, pathlib, subprocess, sys

from kit import Client, Cluster, Server, expect, held_port, until
from make_store import stream


def replace(server, binary):
    server.end()
    server.binary = binary
    server.start()


def store(cluster, name, body):
    def attempt():
        with cluster.client(name, timeout=2) as c:
            c.store([("s.x", body, {"Nats-Msg-Id": body})])
    until(attempt)


def count_on(cluster, name):
    return cluster.replicas()["APP", "S"][name]["state"]["messages"]


def expect_refusal(server, names):
    log = pathlib.Path(server.log).read_text()
    expect(all('"%s" runs a release' % name in log for name in names) and "Upgrade all servers to 0.5.0 first" in log, "the log does not say what to do")
    expect(server.findings("server_too_old") & names, "no finding names an old server")


def expect_messages(one, other):
    """Both ways, between two clients."""
    for subject, sender, receiver in (("there", one, other), ("back", other, one)):
        sid = receiver.subscribe(subject)

        def attempt():
            sender.publish(subject, "x")
            expect(receiver.wait(sid, 1, 0.2), "no message crosses the link")
        until(attempt)


def skips_a_release(old, new):
    with Cluster(old) as cluster:
        n1, n2, n3 = cluster.servers.values()
        cluster.settle()
        with cluster.client("n1") as c:
            stream(c, "S", num_replicas=3)
        store(cluster, "n1", "1")
        cluster.settle()
        replace(n1, new)
        until(lambda: expect_refusal(n1, {"n2", "n3"}))
        store(cluster, "n1", "2")
        with cluster.client("n1") as one, cluster.client("n2") as other:
            expect_messages(one, other)
        expect(n1.get("/healthz")[0] != 200, "the new server has joined")
        with cluster.client("n1", "sys") as c:
            inbox = c.subscribe("rescue")
            c.publish("$JS.API.META.RESCUE", '{"quorum_needed":1}', reply="rescue")
            expect(any(b"older release" in answer.body for answer in c.wait(inbox, 3, 2)), "a rescue may split the cluster")
        replace(n1, old)
        cluster.settle()
        print("one new server refuses two old ones, and goes back")

        replace(n1, new)
        replace(n2, new)
        store(cluster, "n2", "3")
        until(lambda: expect_refusal(n2, {"n3"}))
        until(lambda: expect(count_on(cluster, "n1") == count_on(cluster, "n2") == 3, "a new server lacks a message"))
        expect(count_on(cluster, "n3") == 2, "the old server gets entries")
        replace(n3, new)
        cluster.settle()
        expect(count_on(cluster, "n3") == 3 and not n2.findings("server_too_old"), "the upgraded server stays out")
        expect(cluster.js("n1", "META.UPGRADE", user="sys")["version"] == 5, "the version is not raised")
        print("two new servers go on without an old one, which joins after its upgrade")


OWN_JETSTREAM = 'jetstream { store_dir: "@DIR@/store", domain: @NAME@ }\n'
LINKS = {  # for the side that listens at @PORT@, and the one that dials
    "route": ('cluster { name: C, listen: "127.0.0.1:@PORT@" }', 'cluster { name: C, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:@PORT@"] }'),
    "leaf node": (OWN_JETSTREAM + 'leafnodes { listen: "127.0.0.1:@PORT@" }', OWN_JETSTREAM + 'leafnodes { remotes: [{ url: "nats://127.0.0.1:@PORT@" }] }'),
    "gateway": ('gateway { name: a, listen: "127.0.0.1:@PORT@" }',
                'gateway { name: b, listen: "127.0.0.1:-1", gateways: [{ name: a, url: "nats://127.0.0.1:@PORT@" }] }'),
}


def connects(kind, binaries):
    with held_port() as holder, contextlib.ExitStack() as later:
        texts = [("server_name: @NAME@\n" + text).replace("@NAME@", name).replace("@PORT@", str(holder.getsockname()[1]))
                 for name, text in zip("ab", LINKS[kind])]
        servers = [later.enter_context(Server(binary, text, ("-shards", "1"))) for binary, text in zip(binaries, texts)]
        expect_messages(*(later.enter_context(Client(server.port)) for server in servers))


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = map(os.path.abspath, sys.argv[1:])
    skips_a_release(old, new)
    # 0.2.0 calls itself 0.1.0, and has only routes.
    for kind in ["route"] if b"ringbus: v0.1." in subprocess.check_output([old, "-v"]) else LINKS:
        connects(kind, (old, new))
        connects(kind, (new, old))
        print("a %s connects both ways" % kind)
    print("ok      the old release is refused, and nothing is lost")


if __name__ == "__main__":
    main()
