"""Pulls and fast batches through service imports, between shards, servers and leaf nodes."""

import json

import pytest

from harness import leaves, timing
from harness.js_sites import wait_meta
from harness.js_stage import serve
from harness.leaves import wait_leafs
from harness.sites import Site

pytestmark = pytest.mark.dealt_out

PULLS = "$JS.API.CONSUMER.MSG.NEXT.*.*"
ACCOUNTS = """
system_account: SYS
accounts {
  A { jetstream: enabled, users: [{ user: a, password: a }], exports: [{ service: "%(pulls)s", response_type: stream }, { service: "s.>" }] }
  B { users: [{ user: b, password: b }], exports: [{ service: "%(pulls)s", response_type: stream }]
      imports: [{ service: { account: A, subject: "%(pulls)s" } }, { service: { account: A, subject: "s.>" } }] }
  C { users: [{ user: c, password: c }], imports: [{ service: { account: B, subject: "%(pulls)s" } }] }
  SYS { users: [{ user: sys, password: sys }] }
}
""" % {"pulls": PULLS}


def pull(worker, prefix="$JS.API."):
    """Repeats the request while its interest has not reached the worker's server."""
    def taken():
        sids.append(worker.begin("S", "C", {"batch": 3}, prefix=prefix))
        worker.flush()
        return not worker.came(sids[-1])
    sids = []
    assert timing.until(taken), "waited in vain for a responder"
    return sids[-1]


def expect_replaced(owner, workers, prefix="$JS.API."):
    """The pull of a worker that has left ends, and the next worker gets all messages, also empty ones."""
    def waiting():
        return owner.about("S", "C")["num_waiting"]

    for worker in workers:
        sid = pull(worker, prefix)
        assert timing.until(lambda: waiting() == 1), "waited in vain for the pull"
        worker.unsubscribe(sid)
        assert timing.until(lambda: waiting() == 0), "waited in vain for the end of the pull"
    sid = pull(workers[0], prefix)
    assert timing.until(lambda: waiting() == 1), "waited in vain for the pull"
    for body in ("1", "", "3"):
        owner.store("s.a", body)
    assert [one.body for one in workers[0].collect(sid, 3)] == [b"1", b"", b"3"]


def test_worker_leaves(binary):
    with Site(2) as site:
        nodes = [serve(site, binary, "n%d" % at, leaves.cluster("C", site.ports, at), ACCOUNTS) for at in range(2)]
        wait_meta(nodes)
        owner = site.js(nodes[0])
        owner.stream("S")
        owner.consumer("S", "C")
        expect_replaced(owner, [site.js(node, user) for node in nodes for user in "bc"])


def test_worker_behind_a_leaf_node(binary):
    edge_accounts = """accounts {
      B { users: [{ user: b, password: b }], exports: [{ service: "$JS.hub.API.>", response_type: stream }] }
      C { users: [{ user: c, password: c }], imports: [{ service: { account: B, subject: "$JS.hub.API.>" } }] }
    }
    """
    with Site() as site:
        hub = serve(site, binary, "hub", leaves.block(site.ports[0]), ACCOUNTS, "domain: hub")
        edge = site.node(binary, "edge", leaves.block(remotes=[leaves.remote(leaves.url(site.ports[0], "b:b"), account="B")]), edge_accounts)
        owner = site.js(hub)
        owner.stream("S")
        owner.consumer("S", "C")
        wait_leafs(edge, 1)
        expect_replaced(owner, [site.js(edge, user) for user in "cb"], "$JS.hub.API.")


def test_fast_batch(binary):
    """The export allows one answer to each request; the batch gets all of its own, on the subjects of its messages."""
    with Site(shards=4) as site:
        node = serve(site, binary, accounts=ACCOUNTS)
        owner, publishers = site.js(node), [site.js(node, "b") for _ in range(2)]
        owner.stream("S", allow_batched=True)
        sids = [publisher.subscribe("in.%d.>" % at) for at, publisher in enumerate(publishers)]
        for seq in range(1, 26):
            for at, publisher in enumerate(publishers):
                publisher.publish("s.a", str(seq), reply="in.%d.batch%d.10.fail.%d.%d.$FI" % (at, at, seq, (seq > 1) + (seq == 25)))
        for at, publisher in enumerate(publishers):
            told = publisher.collect(sids[at], 30, last=lambda one: b'"type"' not in one.body)
            assert (json.loads(told[0].body)["type"], told[0].subject) == ("ack", "in.%d.batch%d.10.fail.1.0.$FI" % (at, at))
            assert [json.loads(told[-1].body).get(key) for key in ("batch", "count")] == ["batch%d" % at, 25]
        assert owner.state("S")["messages"] == 50
