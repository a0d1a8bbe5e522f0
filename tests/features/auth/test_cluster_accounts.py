"""Accounts in a cluster, compared with a cluster of real nats-servers: what crosses accounts and servers at once.

Their results are in expected/cluster_accounts.json. With $NATS_SERVER the steps also run in a mixed cluster and in one of nats-servers.
"""

import contextlib
import re

import pytest

from harness import shares, timing
from harness.accounts import deliveries, metric, request, user
from harness.checks import recording
from harness.clusters import compared
from harness.marks import mixtures
from harness.trace import ACCOUNTS, ONLY, TRACERS, Tracer, Tracers, dest

EVERY = 12  # of the forms that shares.py tries on one server
GROUP_MESSAGES = 2000


def forms(expected):
    """Forms of exports and imports that are no errors, some of them."""
    found = []
    for kind, names in (("stream", shares.STREAM_NAMES), ("service", shares.SERVICE_NAMES)):
        found += [form for form in shares.forms(kind, names) if not isinstance(expected[kind + "s"].get(form[0]), str)]
    return found[::EVERY]


def together(expected):
    """Several exports and imports between a pair."""
    for name, (exports, imports, *back) in shares.TOGETHER.items():
        export_back, import_back = back or ("", "")
        if not isinstance(expected["together"][name], str):
            yield name, ("F0 { users: [{user: f0, password: p}], exports: [%s], imports: [%s] }\n"
                         "T0 { users: [{user: t0, password: p}], imports: [%s], exports: [%s] }\n" %
                         (", ".join(exports), import_back, ", ".join(imports).replace("FROM", "F0"), export_back))


def numbered(text, number):
    for letter in "FTft":
        text = text.replace(letter + "0", "%s%d" % (letter, number))
    return text


FORMS = forms(recording("shares"))
TOGETHER = list(together(recording("shares")))
CONFIG = ACCOUNTS.strip()[:-1] + "%s%s%s}\n" % (
    "".join(shares.accounts(i, *form[1:]) for i, form in enumerate(FORMS)),
    "".join(numbered(text, len(FORMS) + i) for i, (_, text) in enumerate(TOGETHER)), """
M { users: [{user: m, password: m}]
    mappings: { "old.*": "new.{{wildcard(1)}}", here: [{ destination: "there", weight: 100%, cluster: C }],
                away: [{ destination: "nowhere", weight: 100%, cluster: D }] } }
K { users: [{user: k, password: k}] }
E { users: [{user: e, password: e}], exports: [{ service: timed, latency: { sampling: 100%, subject: lat } }] }
I { users: [{user: i, password: i}], imports: [{ service: { account: E, subject: timed }, share: true }] }
""")


@contextlib.contextmanager
def route_marker(cluster):
    """Gives a function that returns when all that is on the one route between the servers has arrived."""
    with user(cluster[0], "k", echo=False) as one, user(cluster[1], "k", echo=False) as two:
        for client in (one, two):
            client.send(b"SUB marker 1\r\n")
        cluster.wait_known(one, two)

        def cross():
            for sender, receiver in ((one, two), (two, one)):
                sender.send(b"PUB marker 0\r\n\r\n")
                assert deliveries(receiver, 1), "no marker comes"
        yield cross


def across(scenario):
    """A scenario whose Tracers count as clients of one server: each waits for what the others have caused."""
    def run(cluster):
        with route_marker(cluster) as cross:
            TRACERS[cluster[0]] = TRACERS[cluster[1]] = Tracers(cross)
            yield from scenario(cluster)
    return run


def exchanged(cluster):
    """Exporters on one server, importers on the other."""
    names = [form[0] for form in FORMS] + [name for name, _ in TOGETHER]
    with route_marker(cluster) as cross:
        return list(zip(names, shares.exchange(cluster[0], len(names), cluster[1], cluster.wait_known, cross)))


@across
def mapped(cluster):
    with Tracer(cluster[0], "near", "m") as near, Tracer(cluster[1], "far", "m") as far:
        far.subscribe(">")
        cluster.wait_known(far)
        for subject in ("old.x", "new.y", "here", "there", "away"):
            near.publish(subject, [])
        yield "subjects", far.documents(5)


@across
def own_messages(cluster):
    """`echo: false` keeps a client's own messages from it, nobody else's."""
    with Tracer(cluster[0], "quiet", "m", echo=False) as quiet, Tracer(cluster[1], "far", "m") as far:
        quiet.subscribe("word")
        far.subscribe("word")
        cluster.wait_known(quiet, far)
        yield "quiet says", [quiet.publish("word", [], body=b"quiet"), quiet.documents(0), far.documents(1)]
        yield "far says", [far.publish("word", [], body=b"far"), far.documents(0), quiet.documents(1)]


def groups(cluster):
    """Members of a queue group share by number, wherever they are: one near the publisher, three far from it."""
    peers = [Tracer(cluster[0], "near", "m")] + [Tracer(cluster[1], "far", "m") for _ in range(3)]
    try:
        for peer in peers:
            peer.send(b"SUB job.* group 1\r\n")
            peer.settle()
        cluster.wait_known(*peers)
        counts = [0] * len(peers)

        def all_came():
            for number, peer in enumerate(peers):
                counts[number] += len(peer.settle())
            return sum(counts) >= GROUP_MESSAGES

        with Tracer(cluster[0], "pub", "m") as publisher:
            publisher.send(b"PUB job.x 1\r\nx\r\n" * GROUP_MESSAGES)
            publisher.settle()
        timing.until(all_came)
        yield "all", sum(counts)
        yield "shares", [round(4 * count / GROUP_MESSAGES) for count in counts]
    finally:
        for peer in peers:
            peer.__exit__()


@across
def traced(cluster):
    """Each server that a message comes to tells of its part."""
    with Tracer(cluster[0], "watch", "m") as watch, Tracer(cluster[0], "near", "m") as near, Tracer(cluster[1], "far", "m") as far, \
            Tracer(cluster[1], "other", "m") as other, Tracer(cluster[0], "pub", "m") as pub:
        watch.subscribe("trace")
        near.subscribe("foo")
        far.subscribe("foo", "new.>")
        other.send(b"SUB foo q 1\r\nSUB far q 2\r\n")
        other.settle()
        cluster.wait_known(watch, near, far, other)
        for label, subject, headers, count in (
                ("both", "foo", dest(), 2), ("only", "foo", dest(ONLY), 2), ("group", "far", dest(), 2), ("mapped", "old.x", dest(), 2),
                ("own hop", "foo", dest(b"Nats-Trace-Hop: 7"), 2), ("nobody", "none", dest(), 1),
                ("disabled", "foo", [b"Nats-Trace-Dest: trace disabled"], 0)):
            yield label, [pub.publish(subject, headers), sorted(watch.documents(count)), near.documents(0), far.documents(0), other.documents(0)]


def blanked(documents):
    """Traces in an order, without what the requestor's server says of the requestor, and the size that depends on it."""
    return sorted(re.sub(r'"msgsize": \d+', '"msgsize": 0', re.sub(r'("Nats-Request-Info": \[").*?"\]', r'\1*"]', text)) for text in documents)


@across
def traced_across(cluster):
    """Traces of messages into other accounts whose receivers are on the other server."""
    with Tracer(cluster[0], "watch b", "b") as watch, Tracer(cluster[0], "watch a", "a") as watch_a, Tracer(cluster[0], "ask", "b") as ask, \
            Tracer(cluster[0], "say", "a") as say, Tracer(cluster[0], "chain", "c") as chain, Tracer(cluster[0], "watch c", "c") as watch_c, \
            Tracer(cluster[1], "serve", "a") as serve, Tracer(cluster[1], "read", "b") as read, Tracer(cluster[1], "read c", "c") as read_c:
        watch.subscribe("trace")
        watch_a.subscribe("trace")
        watch_c.subscribe("trace")
        serve.subscribe("open.>", "shut.>")
        read.subscribe("far.news.>")
        read_c.subscribe("news.>")
        cluster.wait_known(watch, watch_a, watch_c, serve, read, read_c)
        for label, who, subject, headers, seen, count in (
                ("service", ask, "my.x.req", dest(), watch, 2), ("service only", ask, "my.x.req", dest(ONLY), watch, 2),
                ("service without traces", ask, "shut.req", dest(), watch, 1), ("stream", say, "news.x", dest(), watch_a, 2),
                ("stream only", say, "news.x", dest(ONLY), watch_a, 2), ("chain", chain, "chain", dest(), watch_c, 2)):
            yield label, [who.publish(subject, headers), blanked(seen.documents(count)), serve.documents(0), read.documents(0),
                          read_c.documents(0)]


def latency(cluster):
    """Latency of a service whose responder is on the other server: both measure their part."""
    with user(cluster[0], "i", name="requestor") as requestor, user(cluster[1], "e", name="responder") as responder, \
            user(cluster[0], "e") as near, user(cluster[1], "e") as far:
        responder.send(b"SUB timed 1\r\n")
        requestor.send(b"SUB inbox 1\r\n")
        for client in (near, far):
            client.send(b"SUB lat 1\r\n")
        for client in (requestor, responder, near, far):
            client.ping()
        cluster.wait_known(requestor, responder, near, far)
        for label in ("first", "second"):
            yield label + " request", request(responder, requestor, b"PUB timed inbox 1\r\nq\r\n")
            yield label + " answer", len(deliveries(requestor, 1))
            yield label + " metric", [metric(near), metric(far)]


SCENARIOS = {"exchanged": exchanged, "mapped": mapped, "own messages": own_messages, "groups": groups, "traced": traced, "traced across": traced_across, "latency": latency}


@mixtures("rr rn nn")
@pytest.mark.parametrize("name", SCENARIOS)
def test_in_a_cluster(name, binaries):
    compared("cluster_accounts", name, SCENARIOS[name], binaries, CONFIG, "pool_size: -1")
