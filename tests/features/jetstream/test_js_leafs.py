"""JetStream domains on both sides of a leaf node: the API, mirrors and sources, buckets, and what happens without the link.

With $NATS_SERVER each check runs with nats-server as the hub and as the edge, too.
"""

import base64
import contextlib
import json
import os
import shutil
import signal

import pytest

from harness import jetstream
from harness import server as servers
from harness.checks import until
from harness.clusters import Cluster
from harness.marks import each, mixtures
from harness.ports import free_ports
from harness.relay import Relay

pytestmark = pytest.mark.paired
SIZES = {"clusters": (3, 3), "single servers": (1, 1)}

ACCOUNTS = """
accounts { APP { %s users: [{user: app, password: app},
                            {user: reader, password: reader, permissions: {publish: {deny: "$JS.API.STREAM.DELETE.>"}}}] }
           SYS { users: [{user: sys, password: sys}] } }
system_account: SYS
"""
LOST = 2.0  # seconds after which a request is repeated


def domain(binary, name, leafs, options="", text=""):
    """The cluster of one domain. `leafs`: the leafnodes block of each server; `options` None: no JetStream."""
    def config(server, block):
        store = "" if options is None else 'jetstream { store_dir: "STORE/%s", domain: %s, %s }\n' % (server, name, options)
        return "server_tags: [%s]\nleafnodes { %s }\n%s\n%s%s" % (server, block, text, ACCOUNTS % (store and "jetstream: enabled,"), store)
    names = ["%s%d" % (name, at) for at in range(len(leafs))]
    return Cluster([binary] * len(leafs), list(map(config, names, leafs)), "" if len(leafs) > 1 else None, names=names, shards=2, name=name)


def prefix_of(site):
    return "$JS.%s.API." % site.name


def done(site, subject, body=b"", prefix="$JS.API.", user="app"):
    """Repeats a request until it succeeds."""
    def answer():
        with site.connect(user) as js:
            got = js.raw(subject, body, seconds=LOST, prefix=prefix)
        assert isinstance(got, dict) and "type" in got and "error" not in got, got
        return got
    return until(prefix + subject, answer)


def add(site, name, **config):
    return done(site, "STREAM.CREATE." + name, {"name": name, "num_replicas": len(site.nodes), **config})


def fill(site, subject, numbers):
    with site.connect() as js:
        for number in numbers:
            until("an acknowledgement", lambda number=number: b'"seq"' in getattr(
                js.request(subject, str(number), {"Nats-Msg-Id": number}, LOST), "body", b""))


def expect_stream(site, name, numbers):
    """Waits for the last of the numbers, and compares all."""
    def message(js, request):
        got = js.raw("STREAM.MSG.GET." + name, request, seconds=LOST)
        assert "message" in got
        return got["message"]
    want = [base64.b64encode(b"%d" % number).decode() for number in numbers]
    with site.connect() as js:
        until("the last message of " + name, lambda: message(js, {"last_by_subj": ">"})["data"] == want[-1])
        state = js.raw("STREAM.INFO." + name)["state"]
        assert state["messages"] == len(want), "%s has %d messages, not %d" % (name, state["messages"], len(want))
        assert [message(js, {"seq": seq + 1})["data"] for seq in range(len(want))] == want, "%s has other messages" % name


def links(site):
    return sum(node.page("/leafz")["leafnodes"] for node in site.nodes)


@contextlib.contextmanager
def linked(binaries, sizes=(1, 1), hub=None, edge=None, remote="compression: off", users=("app",)):
    """Yields a hub, an edge, and the relay through which each server of the edge dials. `hub`, `edge`: further arguments of domain()."""
    with contextlib.ExitStack() as stack:
        ports = free_ports(sizes[0])
        relays = [stack.enter_context(Relay(ports[at % len(ports)])) for at in range(sizes[1])]
        remotes = [", ".join('{ url: "nats://%s:%s@127.0.0.1:%d", account: %s, ignore_discovered_servers: true, %s }' % (
            user, user, relay.port, user.upper(), remote) for user in users) for relay in relays]
        sites = (domain(binaries[0], "hub", ['listen: "127.0.0.1:%d"' % port for port in ports], **hub or {}),
                 domain(binaries[1], "edge", ['reconnect: "100ms", remotes: [%s]' % text for text in remotes], **edge or {}))
        for site in sites:
            stack.enter_context(site).start()
        until("all links", lambda: links(sites[0]) == links(sites[1]) == sizes[1] * len(users))
        yield *sites, relays


def answered(js, subject, body=b""):
    """Repeats a request while it has no responder."""
    def answer():
        got = js.request(subject, body, seconds=LOST)
        return got is not None and not got.status.startswith("503") and got
    return until("an answer to " + subject, answer)


def use_api(here, there):
    """A client `here` uses a bucket of the domain `there`."""
    name = "KV_" + there.name
    key = "$KV.%s.key" % there.name
    assert done(here, "INFO", prefix=prefix_of(there))["domain"] == there.name, "another domain answers"
    done(here, "STREAM.CREATE." + name, {"name": name, "subjects": [key], "num_replicas": len(there.nodes), "allow_direct": True}, prefix_of(there))
    done(here, "CONSUMER.CREATE.%s.c" % name, {"stream_name": name, "config": {"durable_name": "c", "ack_policy": "explicit"}}, prefix_of(there))
    with here.connect() as js:
        ack = json.loads(answered(js, prefix_of(there) + key, "value").body)
        assert (ack["domain"], ack["seq"]) == (there.name, 1), ack
        until("a direct get", lambda: answered(js, "%sDIRECT.GET.%s.%s" % (prefix_of(there), name, key)).body == b"value")
        if not there[0].ringbus:  # each server of a cluster that has dialled answers a direct get
            js = here.connect()
        pulled = until("a message", lambda: next((one for one in [js.next(js.begin(name, "c", "1", prefix=prefix_of(there)), LOST)]
                                                  if one is not None and not one.status), None))
        assert (pulled.subject, pulled.body) == (key, b"value"), pulled.record(True)
        assert not js.request(pulled.reply, "+ACK").status, "the acknowledgement is not confirmed"
        info = js.raw("CONSUMER.INFO.%s.c" % name, prefix=prefix_of(there))
        assert info["ack_floor"]["stream_seq"] == info["delivered"]["stream_seq"] == 1, info
        assert js.raw("STREAM.INFO." + name, prefix=prefix_of(there))["state"]["messages"] == 1, "the value was stored twice"
        assert js.request(key, "local").status.startswith("503"), "a key without the domain crosses the link"
        assert name not in (done(here, "STREAM.NAMES")["streams"] or []), "the other domain answers without its prefix"
        js.flush()
        again = [one.record(True) for one in js.got if isinstance(one, jetstream.Message)]
        assert not again, "requests are answered twice: %s" % again


@mixtures("rr rn nr")
@each("sizes", SIZES)
def test_api(binaries, sizes):
    with linked(binaries, sizes, users=("app", "sys")) as (hub, edge, _):
        for here, there in ((edge, hub), (hub, edge)):
            use_api(here, there)
        for here, there in ((edge, hub), (hub, edge)):
            done(here, "ACCOUNT.PURGE.APP", prefix=prefix_of(there), user="sys")
            until("the purge", lambda there=there: not done(there, "STREAM.NAMES")["streams"])
            assert there is edge or done(edge, "STREAM.NAMES")["streams"], "the purge of one domain empties the other"


@mixtures("rr rn nr")
def test_own_domain(binaries):
    """The permissions of "$JS.API" hold under the server's own domain."""
    with linked(binaries) as (_, edge, _), edge.connect("reader") as js:
        add(edge, "S")
        js.publish(prefix_of(edge) + "STREAM.DELETE.S", reply=js.inbox())
        js.flush()
        assert any(b"Permissions Violation" in one for one in js.got if isinstance(one, bytes)), "the request is permitted"


@mixtures("rr rn nr")
def test_default_domain(binaries):
    with linked(binaries, edge={"options": None, "text": "default_js_domain { APP: hub }"}) as (hub, edge, _):
        done(edge, "STREAM.CREATE.KV_b", {"name": "KV_b", "subjects": ["$KV.b.>"]})
        fill(edge, "$KV.b.key", [1])
        expect_stream(hub, "KV_b", [1])


def add_copies(site, origin):
    """A mirror with the name of its origin, and a source."""
    external = {"api": prefix_of(origin)[:-1]}
    add(site, origin.name, mirror={"name": origin.name, "external": external})
    add(site, "SOURCED", sources=[{"name": origin.name, "external": {**external, "deliver": "deliver." + site.name}}])


@mixtures("rr rn nr")
@each("sizes", SIZES)
def test_copies(binaries, sizes):
    """Both sides go on alone, and are killed: the consumers at the origins are gone when the link returns."""
    with linked(binaries, sizes) as (hub, edge, relays):
        pairs = ((hub, edge), (edge, hub))

        def expect_copies(count):
            for site, origin in pairs:
                expect_stream(site, origin.name, range(count))
                expect_stream(site, "SOURCED", range(count))

        for site, origin in pairs:
            add(origin, origin.name, subjects=["in." + origin.name])
            fill(origin, "in." + origin.name, range(10))
            add_copies(site, origin)
        expect_copies(10)
        for relay in relays:
            relay.cut()
        for site in (hub, edge):
            fill(site, "in." + site.name, range(10, 20))
            site.stop(signal.SIGKILL if site[0].ringbus else signal.SIGTERM)
            site.start()
            fill(site, "in." + site.name, range(20, 30))
        for relay in relays:
            relay.mend()
        expect_copies(30)


@mixtures("rr nr")
def test_first_deliveries_lost(binaries):
    """The link swallows the first messages of a consumer, and returns while that consumer lives."""
    with linked(binaries) as (hub, edge, (relay,)):
        add(hub, "hub", subjects=["in.hub"])
        add_copies(edge, hub)
        until("both consumers", lambda: done(edge, "STREAM.INFO.hub")["mirror"]["active"] >= 0 and
              done(edge, "STREAM.INFO.SOURCED")["sources"][0]["active"] >= 0)
        relay.swallow()
        fill(hub, "in.hub", range(3))
        until("the deliveries", lambda: relay.swallowed.count(b"Nats-Msg-Id: 2") >= 2)
        relay.cut()
        relay.mend()
        done(edge, "INFO", prefix=prefix_of(hub))
        fill(hub, "in.hub", [3])
        expect_stream(edge, "hub", range(4))
        expect_stream(edge, "SOURCED", range(4))


@mixtures("rr rn nr")
def test_flow_control(binaries):
    """More bytes than a consumer sends without a confirmation."""
    with linked(binaries) as (hub, edge, _), hub.connect() as js:
        add(hub, "hub", subjects=["in.hub"])
        for _ in range(48):
            js.request("in.hub", bytes(256 << 10))
        add(edge, "hub", mirror={"name": "hub", "external": {"api": prefix_of(hub)[:-1]}})
        until("all messages", lambda: done(edge, "STREAM.INFO.hub")["state"]["messages"] == 48)


@mixtures("rr rn nr")
@pytest.mark.timed  # it needs the nats tool
def test_buckets(binaries):
    with linked(binaries) as (hub, edge, (relay,)):
        hub.nats("kv", "add", "settings")
        hub.nats("kv", "put", "settings", "colour", "blue")
        edge.nats("kv", "add", "settings", "--mirror", "settings", "--mirror-domain", "hub")
        edge.nats("kv", "put", "settings", "size", "large")
        assert hub.nats("kv", "get", "settings", "size", "--raw").strip() == "large", "a put to the mirror does not reach its origin"
        edge.nats("--js-domain", "hub", "object", "add", "files")
        edge.nats("--js-domain", "hub", "object", "put", "files", __file__, "--name", "script", "--no-progress")
        copy = os.path.join(edge.folder, "script")
        edge.nats("--js-domain", "hub", "object", "get", "files", "script", "--output", copy, "--no-progress")
        assert servers.text_of(copy) == servers.text_of(__file__), "the object differs"
        until("the mirror", lambda: edge.nats("kv", "get", "settings", "size", "--raw").strip() == "large")
        relay.cut()
        assert edge.nats("kv", "get", "settings", "colour", "--raw").strip() == "blue", "the mirror needs the link"


@mixtures("rr rn")
@pytest.mark.timed  # likewise
def test_restored_together(binaries):
    """The backup of the origin is older than that of the aggregate, so new messages get sequences that the aggregate has seen."""
    with linked(binaries) as (hub, _, _):
        add(hub, "ORDERS", subjects=["in"])
        add(hub, "TOTAL", sources=[{"name": "ORDERS"}])
        for name, count in (("ORDERS", 5), ("TOTAL", 8)):
            fill(hub, "in", range(count))
            expect_stream(hub, "TOTAL", range(count))
            hub.nats("backup", "stream", name, os.path.join(hub.folder, name))
        for name in ("TOTAL", "ORDERS"):
            done(hub, "STREAM.DELETE." + name)
        for name in ("ORDERS", "TOTAL"):
            hub.nats("backup", "restore", "stream", os.path.join(hub.folder, name))
        fill(hub, "in", range(8, 13))
        expect_stream(hub, "TOTAL", range(13))


@mixtures("rr rn nr")
def test_namesakes(binaries):
    """With js_ack_fc_v2 an acknowledgement is only for its own domain's consumer."""
    flag = {"text": "feature_flags { js_ack_fc_v2: true }"}
    with linked(binaries, hub=flag, edge=flag) as (hub, edge, _), hub.connect() as at_hub, edge.connect() as at_edge:
        for site in (hub, edge):
            add(site, "S", subjects=["in." + site.name])
            fill(site, "in." + site.name, [1])
        for js in (at_hub, at_edge):
            js.consumer("S", "c")
            (pulled,) = js.fetch("S", "c", "1")
        assert pulled.reply.startswith("$JS.ACK.edge."), pulled.reply
        assert not at_edge.request(pulled.reply, "+ACK").status, "the acknowledgement is not confirmed"
        waiting = [at_edge.raw("CONSUMER.INFO.S.c", prefix=prefix_of(site))["num_ack_pending"] for site in (hub, edge)]
        assert waiting == [1, 0], "unacknowledged at hub and edge: %s" % waiting


@mixtures("rr rn")
def test_fast_publisher(binaries):
    """Twenty times what may wait for the hub's disk: the link is slowed, and no publish is refused. With one shard no mail adds to that."""
    count = 20000
    limited = {"options": "max_buffered_msgs: %d" % (count // 20), "text": "shards: 1"}
    with linked(binaries, hub=limited, remote="compression: s2_fast") as (hub, edge, _), edge.connect() as js:
        add(hub, "S", subjects=["in"])
        fill(edge, "in", [0])
        js.send(b"PUB in 500\r\n%s\r\n" % bytes(500) * count)
        seq = json.loads(js.request("in").body).get("seq")
        assert seq == count + 2, "the last publish has sequence %s" % seq


@mixtures("rr rn")
def test_burst_for_another_server(binaries):
    """The same where the stream is on the other server of the hub: the route is slowed, and with it the link."""
    count = 20000
    limited = {"options": "max_buffered_msgs: %d" % (count // 4), "text": "shards: 1"}
    with linked(binaries, (2, 1), hub=limited) as (hub, edge, _), edge.connect() as js:
        add(hub, "S", subjects=["in"], num_replicas=1, placement={"tags": ["hub1"]})
        fill(edge, "in", [0])
        js.send(b"PUB in 500\r\n%s\r\n" % bytes(500) * count)
        seq = json.loads(js.request("in").body).get("seq")
        assert seq == count + 2, "the last publish has sequence %s" % seq


@mixtures("rr rn")
def test_wiped_edge(binaries):
    """The new messages of a work queue have the sequences of those before. A source takes them; a mirror leaves them there."""
    with linked(binaries) as (hub, edge, _):
        def make(numbers):
            for name in ("A", "B"):
                add(edge, name, subjects=[name], retention="workqueue")
                fill(edge, name, numbers)

        make(range(5))
        add(hub, "SOURCED", duplicate_window=10 ** 8, sources=[{"name": "A", "external": {"api": prefix_of(edge)[:-1]}}])
        add(hub, "MIRROR", mirror={"name": "B", "external": {"api": prefix_of(edge)[:-1]}})
        for name in ("SOURCED", "MIRROR"):
            expect_stream(hub, name, range(5))
        for site in (hub, edge):
            site.stop()
        shutil.rmtree(os.path.join(edge.folder, "edge0"))
        edge.start()
        make(range(5, 8))
        hub.start()
        expect_stream(hub, "SOURCED", range(8))
        until("the mirror's error", lambda: "another history" in json.dumps(done(hub, "STREAM.INFO.MIRROR")["mirror"]))
        expect_stream(edge, "B", range(5, 8))


@mixtures("rr")
def test_restored_edge(binaries):
    """The edge's image has a backlog, which the hub has had and removed. Only what the edge stores after the restore is new."""
    with linked(binaries) as (hub, edge, _):
        store = os.path.join(edge.folder, "edge0")

        def new_messages():
            with hub.connect() as js:
                got = [js.raw("STREAM.MSG.GET.SOURCED", {"seq": seq}) for seq in (10, 11, 12)]
            return [base64.b64decode(one["message"]["data"]) for one in got if "message" in one]

        add(edge, "A", subjects=["A"], retention="workqueue")
        fill(edge, "A", range(5))
        edge.stop()
        shutil.copytree(store, store + ".image")
        edge.start()
        fill(edge, "A", range(5, 9))
        add(hub, "SOURCED", duplicate_window=10 ** 8, sources=[{"name": "A", "external": {"api": prefix_of(edge)[:-1]}}])
        expect_stream(hub, "SOURCED", range(9))
        done(hub, "STREAM.PURGE.SOURCED")
        for site in (hub, edge):
            site.stop()
        shutil.rmtree(store)
        os.rename(store + ".image", store)
        edge.start()
        fill(edge, "A", (20, 21))
        hub.start()
        until("an empty origin", lambda: done(edge, "STREAM.INFO.A")["state"]["messages"] == 0)
        assert new_messages() == [b"20", b"21"], "the hub has got %s" % new_messages()


@pytest.mark.fixed_leaders
@mixtures("rr nr")
def test_migrate(binaries):
    def leader():
        return done(edge, "STREAM.INFO.S")["cluster"].get("leader")

    with linked(binaries, (1, 3), remote="jetstream_cluster_migrate: true") as (hub, edge, relays):
        add(edge, "S", subjects=["in"])
        first = until("a leader", leader)
        relays[int(first[-1])].cut()
        until("another leader", lambda: leader() not in (None, first))
        fill(hub, "in", [1])
        for relay in relays:
            relay.cut()
        until("no links", lambda: links(edge) == 0)
        fill(edge, "in", [2])
        expect_stream(edge, "S", [1, 2])
