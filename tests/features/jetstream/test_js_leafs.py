"""JetStream domains on both sides of a leaf node: the API, mirrors and sources, buckets, and what happens without the link.

With $NATS_SERVER each check runs with nats-server as the hub and as the edge, too.
"""

import base64
import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile

import pytest

from harness import clusters, jetstream, timing
from harness import server as servers
from harness.checks import Failed, expect
from harness.js_servers import find_tool, until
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


class Site:
    """The servers of one domain. `leafs`: the leafnodes block of each; `options` None: no JetStream."""

    def __init__(self, binary, domain, folder, leafs, options="", text=""):
        self.domain, self.folder, self.ringbus, self.nodes = domain, folder, servers.is_ringbus(binary), []
        self.prefix = "$JS.%s.API." % domain
        ports = free_ports(len(leafs))
        for at, block in enumerate(leafs):
            name = "%s%d" % (domain, at)
            config = ("shards: 2\n" if self.ringbus else "") + "server_tags: [%s]\n" % name
            config += "leafnodes { %s }\n%s\n%s" % (block, text, ACCOUNTS % ("" if options is None else "jetstream: enabled,"))
            if options is not None:
                config += 'jetstream { store_dir: "%s/%s", domain: %s, %s }\n' % (folder, name, domain, options)
            if len(leafs) > 1:
                config += 'cluster { name: %s, listen: "127.0.0.1:%d", routes: %s }\n' % (
                    domain, ports[at], json.dumps(["nats-route://127.0.0.1:%d" % port for port in ports]))
            self.nodes.append(clusters.Node(binary, name, config, None, ()))

    def start(self):
        for node in self.nodes:
            node.lines = []
            node.start()

    def stop(self, sig=signal.SIGTERM):
        for node in self.nodes:
            node.stop(sig)

    def client(self, user="app", at=0):
        return jetstream.Js(self.nodes[at], user=user, **{"pass": user})

    def done(self, subject, body=b"", prefix="$JS.API.", user="app"):
        """Repeats a request until it succeeds."""
        def answer():
            with self.client(user) as js:
                got = js.raw(subject, body, seconds=LOST, prefix=prefix)
            expect(isinstance(got, dict) and "type" in got and "error" not in got, got)
            return got
        return until(prefix + subject, answer)

    def add(self, name, **config):
        return self.done("STREAM.CREATE." + name, {"name": name, "num_replicas": len(self.nodes), **config})

    def fill(self, subject, numbers):
        with self.client() as js:
            for number in numbers:
                until("an acknowledgement", lambda number=number: b'"seq"' in getattr(
                    js.request(subject, str(number), {"Nats-Msg-Id": number}, LOST), "body", b""))

    def expect_stream(self, name, numbers):
        """Waits for the last of the numbers, and compares all."""
        def message(js, request):
            got = js.raw("STREAM.MSG.GET." + name, request, seconds=LOST)
            expect("message" in got, got)
            return got["message"]
        want = [base64.b64encode(b"%d" % number).decode() for number in numbers]
        with self.client() as js:
            until("the last message of " + name, lambda: message(js, {"last_by_subj": ">"})["data"] == want[-1])
            state = js.raw("STREAM.INFO." + name)["state"]
            expect(state["messages"] == len(want), "%s has %d messages, not %d" % (name, state["messages"], len(want)))
            expect([message(js, {"seq": seq + 1})["data"] for seq in range(len(want))] == want, "%s has other messages" % name)

    def nats(self, *arguments):
        done = subprocess.run([find_tool(), "--no-context", "-s", "nats://app:app@%s:%d" % self.nodes[0].address, *arguments],
                              capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL, timeout=timing.LIMIT,
                              env=dict(os.environ, HOME=self.folder, XDG_CONFIG_HOME=self.folder))
        expect(done.returncode == 0, "nats %s:\n%s" % (" ".join(arguments), done.stdout + done.stderr))
        return done.stdout.strip()

    def links(self):
        return sum(node.page("/leafz")["leafnodes"] for node in self.nodes)


@contextlib.contextmanager
def linked(binaries, sizes=(1, 1), hub=None, edge=None, remote="compression: off", users=("app",)):
    """Yields a hub, an edge, and the relay through which each server of the edge dials. `hub`, `edge`: further arguments of Site."""
    with tempfile.TemporaryDirectory(prefix="interop-js-leafs-") as folder, contextlib.ExitStack() as stack:
        ports = free_ports(sizes[0])
        relays = [stack.enter_context(Relay(ports[at % len(ports)])) for at in range(sizes[1])]
        remotes = [", ".join('{ url: "nats://%s:%s@127.0.0.1:%d", account: %s, ignore_discovered_servers: true, %s }' % (
            user, user, relay.port, user.upper(), remote) for user in users) for relay in relays]
        sites = (Site(binaries[0], "hub", folder, ['listen: "127.0.0.1:%d"' % port for port in ports], **hub or {}),
                 Site(binaries[1], "edge", folder, ['reconnect: "100ms", remotes: [%s]' % text for text in remotes], **edge or {}))
        for site in sites:
            stack.callback(site.stop)
            site.start()
        try:
            until("all links", lambda: sites[0].links() == sites[1].links() == sizes[1] * len(users))
            yield *sites, relays
        except Failed as error:
            raise Failed("%s\n%s" % (error, "\n".join(node.log()[-800:] for site in sites for node in site.nodes))) from error


def answered(js, subject, body=b""):
    """Repeats a request while it has no responder."""
    def answer():
        got = js.request(subject, body, seconds=LOST)
        return got is not None and not got.status.startswith("503") and got
    return until("an answer to " + subject, answer)


def use_api(here, there):
    """A client `here` uses a bucket of the domain `there`."""
    name = "KV_" + there.domain
    key = "$KV.%s.key" % there.domain
    expect(here.done("INFO", prefix=there.prefix)["domain"] == there.domain, "another domain answers")
    here.done("STREAM.CREATE." + name, {"name": name, "subjects": [key], "num_replicas": len(there.nodes), "allow_direct": True}, there.prefix)
    here.done("CONSUMER.CREATE.%s.c" % name, {"stream_name": name, "config": {"durable_name": "c", "ack_policy": "explicit"}}, there.prefix)
    with here.client() as js:
        ack = json.loads(answered(js, there.prefix + key, "value").body)
        expect((ack["domain"], ack["seq"]) == (there.domain, 1), ack)
        until("a direct get", lambda: answered(js, "%sDIRECT.GET.%s.%s" % (there.prefix, name, key)).body == b"value")
        if not there.ringbus:  # each server of a cluster that has dialled answers a direct get
            js = here.client()
        pulled = until("a message", lambda: next((one for one in [js.next(js.begin(name, "c", "1", prefix=there.prefix), LOST)]
                                                  if one is not None and not one.status), None))
        expect((pulled.subject, pulled.body) == (key, b"value"), pulled.record(True))
        expect(not js.request(pulled.reply, "+ACK").status, "the acknowledgement is not confirmed")
        info = js.raw("CONSUMER.INFO.%s.c" % name, prefix=there.prefix)
        expect(info["ack_floor"]["stream_seq"] == info["delivered"]["stream_seq"] == 1, info)
        expect(js.raw("STREAM.INFO." + name, prefix=there.prefix)["state"]["messages"] == 1, "the value was stored twice")
        expect(js.request(key, "local").status.startswith("503"), "a key without the domain crosses the link")
        expect(name not in (here.done("STREAM.NAMES")["streams"] or []), "the other domain answers without its prefix")
        js.flush()
        again = [one.record(True) for one in js.got if isinstance(one, jetstream.Message)]
        expect(not again, "requests are answered twice: %s" % again)


@mixtures("rr rn nr")
@each("sizes", SIZES)
def test_api(binaries, sizes):
    with linked(binaries, sizes, users=("app", "sys")) as (hub, edge, _):
        for here, there in ((edge, hub), (hub, edge)):
            use_api(here, there)
        for here, there in ((edge, hub), (hub, edge)):
            here.done("ACCOUNT.PURGE.APP", prefix=there.prefix, user="sys")
            until("the purge", lambda there=there: not there.done("STREAM.NAMES")["streams"])
            expect(there is edge or edge.done("STREAM.NAMES")["streams"], "the purge of one domain empties the other")


@mixtures("rr rn nr")
def test_own_domain(binaries):
    """The permissions of "$JS.API" hold under the server's own domain."""
    with linked(binaries) as (_, edge, _), edge.client("reader") as js:
        edge.add("S")
        js.publish(edge.prefix + "STREAM.DELETE.S", reply=js.inbox())
        js.flush()
        expect(any(b"Permissions Violation" in one for one in js.got if isinstance(one, bytes)), "the request is permitted")


@mixtures("rr rn nr")
def test_default_domain(binaries):
    with linked(binaries, edge={"options": None, "text": "default_js_domain { APP: hub }"}) as (hub, edge, _):
        edge.done("STREAM.CREATE.KV_b", {"name": "KV_b", "subjects": ["$KV.b.>"]})
        edge.fill("$KV.b.key", [1])
        hub.expect_stream("KV_b", [1])


def add_copies(site, origin):
    """A mirror with the name of its origin, and a source."""
    external = {"api": origin.prefix[:-1]}
    site.add(origin.domain, mirror={"name": origin.domain, "external": external})
    site.add("SOURCED", sources=[{"name": origin.domain, "external": {**external, "deliver": "deliver." + site.domain}}])


@mixtures("rr rn nr")
@each("sizes", SIZES)
def test_copies(binaries, sizes):
    """Both sides go on alone, and are killed: the consumers at the origins are gone when the link returns."""
    with linked(binaries, sizes) as (hub, edge, relays):
        pairs = ((hub, edge), (edge, hub))

        def expect_copies(count):
            for site, origin in pairs:
                site.expect_stream(origin.domain, range(count))
                site.expect_stream("SOURCED", range(count))

        for site, origin in pairs:
            origin.add(origin.domain, subjects=["in." + origin.domain])
            origin.fill("in." + origin.domain, range(10))
            add_copies(site, origin)
        expect_copies(10)
        for relay in relays:
            relay.cut()
        for site in (hub, edge):
            site.fill("in." + site.domain, range(10, 20))
            site.stop(signal.SIGKILL if site.ringbus else signal.SIGTERM)
            site.start()
            site.fill("in." + site.domain, range(20, 30))
        for relay in relays:
            relay.mend()
        expect_copies(30)


@mixtures("rr nr")
def test_first_deliveries_lost(binaries):
    """The link swallows the first messages of a consumer, and returns while that consumer lives."""
    with linked(binaries) as (hub, edge, (relay,)):
        hub.add("hub", subjects=["in.hub"])
        add_copies(edge, hub)
        until("both consumers", lambda: edge.done("STREAM.INFO.hub")["mirror"]["active"] >= 0 and
              edge.done("STREAM.INFO.SOURCED")["sources"][0]["active"] >= 0)
        relay.swallow()
        hub.fill("in.hub", range(3))
        until("the deliveries", lambda: relay.swallowed.count(b"Nats-Msg-Id: 2") >= 2)
        relay.cut()
        relay.mend()
        edge.done("INFO", prefix=hub.prefix)
        hub.fill("in.hub", [3])
        edge.expect_stream("hub", range(4))
        edge.expect_stream("SOURCED", range(4))


@mixtures("rr rn nr")
def test_flow_control(binaries):
    """More bytes than a consumer sends without a confirmation."""
    with linked(binaries) as (hub, edge, _), hub.client() as js:
        hub.add("hub", subjects=["in.hub"])
        for _ in range(48):
            js.request("in.hub", bytes(256 << 10))
        edge.add("hub", mirror={"name": "hub", "external": {"api": hub.prefix[:-1]}})
        until("all messages", lambda: edge.done("STREAM.INFO.hub")["state"]["messages"] == 48)


@mixtures("rr rn nr")
@pytest.mark.timed  # it needs the nats tool
def test_buckets(binaries):
    with linked(binaries) as (hub, edge, (relay,)):
        hub.nats("kv", "add", "settings")
        hub.nats("kv", "put", "settings", "colour", "blue")
        edge.nats("kv", "add", "settings", "--mirror", "settings", "--mirror-domain", "hub")
        edge.nats("kv", "put", "settings", "size", "large")
        expect(hub.nats("kv", "get", "settings", "size", "--raw") == "large", "a put to the mirror does not reach its origin")
        edge.nats("--js-domain", "hub", "object", "add", "files")
        edge.nats("--js-domain", "hub", "object", "put", "files", __file__, "--name", "script", "--no-progress")
        copy = os.path.join(edge.folder, "script")
        edge.nats("--js-domain", "hub", "object", "get", "files", "script", "--output", copy, "--no-progress")
        expect(servers.text_of(copy) == servers.text_of(__file__), "the object differs")
        until("the mirror", lambda: edge.nats("kv", "get", "settings", "size", "--raw") == "large")
        relay.cut()
        expect(edge.nats("kv", "get", "settings", "colour", "--raw") == "blue", "the mirror needs the link")


@mixtures("rr rn")
@pytest.mark.timed  # likewise
def test_restored_together(binaries):
    """The backup of the origin is older than that of the aggregate, so new messages get sequences that the aggregate has seen."""
    with linked(binaries) as (hub, _, _):
        hub.add("ORDERS", subjects=["in"])
        hub.add("TOTAL", sources=[{"name": "ORDERS"}])
        for name, count in (("ORDERS", 5), ("TOTAL", 8)):
            hub.fill("in", range(count))
            hub.expect_stream("TOTAL", range(count))
            hub.nats("backup", "stream", name, os.path.join(hub.folder, name))
        for name in ("TOTAL", "ORDERS"):
            hub.done("STREAM.DELETE." + name)
        for name in ("ORDERS", "TOTAL"):
            hub.nats("backup", "restore", "stream", os.path.join(hub.folder, name))
        hub.fill("in", range(8, 13))
        hub.expect_stream("TOTAL", range(13))


@mixtures("rr rn nr")
def test_namesakes(binaries):
    """With js_ack_fc_v2 an acknowledgement is only for its own domain's consumer."""
    flag = {"text": "feature_flags { js_ack_fc_v2: true }"}
    with linked(binaries, hub=flag, edge=flag) as (hub, edge, _), hub.client() as at_hub, edge.client() as at_edge:
        for site in (hub, edge):
            site.add("S", subjects=["in." + site.domain])
            site.fill("in." + site.domain, [1])
        for js in (at_hub, at_edge):
            js.consumer("S", "c")
            (pulled,) = js.fetch("S", "c", "1")
        expect(pulled.reply.startswith("$JS.ACK.edge."), pulled.reply)
        expect(not at_edge.request(pulled.reply, "+ACK").status, "the acknowledgement is not confirmed")
        waiting = [at_edge.raw("CONSUMER.INFO.S.c", prefix=site.prefix)["num_ack_pending"] for site in (hub, edge)]
        expect(waiting == [1, 0], "unacknowledged at hub and edge: %s" % waiting)


@mixtures("rr rn")
def test_fast_publisher(binaries):
    """Twenty times what may wait for the hub's disk: the link is slowed, and no publish is refused. With one shard no mail adds to that."""
    count = 20000
    limited = {"options": "max_buffered_msgs: %d" % (count // 20), "text": "shards: 1"}
    with linked(binaries, hub=limited, remote="compression: s2_fast") as (hub, edge, _), edge.client() as js:
        hub.add("S", subjects=["in"])
        edge.fill("in", [0])
        js.send(b"PUB in 500\r\n%s\r\n" % bytes(500) * count)
        seq = json.loads(js.request("in").body).get("seq")
        expect(seq == count + 2, "the last publish has sequence %s" % seq)


@mixtures("rr rn")
def test_burst_for_another_server(binaries):
    """The same where the stream is on the other server of the hub: the route is slowed, and with it the link."""
    count = 20000
    limited = {"options": "max_buffered_msgs: %d" % (count // 4), "text": "shards: 1"}
    with linked(binaries, (2, 1), hub=limited) as (hub, edge, _), edge.client() as js:
        hub.add("S", subjects=["in"], num_replicas=1, placement={"tags": ["hub1"]})
        edge.fill("in", [0])
        js.send(b"PUB in 500\r\n%s\r\n" % bytes(500) * count)
        seq = json.loads(js.request("in").body).get("seq")
        expect(seq == count + 2, "the last publish has sequence %s" % seq)


@mixtures("rr rn")
def test_wiped_edge(binaries):
    """The new messages of a work queue have the sequences of those before. A source takes them; a mirror leaves them there."""
    with linked(binaries) as (hub, edge, _):
        def make(numbers):
            for name in ("A", "B"):
                edge.add(name, subjects=[name], retention="workqueue")
                edge.fill(name, numbers)

        make(range(5))
        hub.add("SOURCED", duplicate_window=10 ** 8, sources=[{"name": "A", "external": {"api": edge.prefix[:-1]}}])
        hub.add("MIRROR", mirror={"name": "B", "external": {"api": edge.prefix[:-1]}})
        for name in ("SOURCED", "MIRROR"):
            hub.expect_stream(name, range(5))
        for site in (hub, edge):
            site.stop()
        shutil.rmtree(os.path.join(edge.folder, "edge0"))
        edge.start()
        make(range(5, 8))
        hub.start()
        hub.expect_stream("SOURCED", range(8))
        until("the mirror's error", lambda: "another history" in json.dumps(hub.done("STREAM.INFO.MIRROR")["mirror"]))
        edge.expect_stream("B", range(5, 8))


@mixtures("rr")
def test_restored_edge(binaries):
    """The edge's image has a backlog, which the hub has had and removed. Only what the edge stores after the restore is new."""
    with linked(binaries) as (hub, edge, _):
        store = os.path.join(edge.folder, "edge0")

        def new_messages():
            with hub.client() as js:
                got = [js.raw("STREAM.MSG.GET.SOURCED", {"seq": seq}) for seq in (10, 11, 12)]
            return [base64.b64decode(one["message"]["data"]) for one in got if "message" in one]

        edge.add("A", subjects=["A"], retention="workqueue")
        edge.fill("A", range(5))
        edge.stop()
        shutil.copytree(store, store + ".image")
        edge.start()
        edge.fill("A", range(5, 9))
        hub.add("SOURCED", duplicate_window=10 ** 8, sources=[{"name": "A", "external": {"api": edge.prefix[:-1]}}])
        hub.expect_stream("SOURCED", range(9))
        hub.done("STREAM.PURGE.SOURCED")
        for site in (hub, edge):
            site.stop()
        shutil.rmtree(store)
        os.rename(store + ".image", store)
        edge.start()
        edge.fill("A", (20, 21))
        hub.start()
        until("an empty origin", lambda: edge.done("STREAM.INFO.A")["state"]["messages"] == 0)
        expect(new_messages() == [b"20", b"21"], "the hub has got %s" % new_messages())


@mixtures("rr nr")
def test_migrate(binaries):
    def leader():
        return edge.done("STREAM.INFO.S")["cluster"].get("leader")

    with linked(binaries, (1, 3), remote="jetstream_cluster_migrate: true") as (hub, edge, relays):
        edge.add("S", subjects=["in"])
        first = until("a leader", leader)
        relays[int(first[-1])].cut()
        until("another leader", lambda: leader() not in (None, first))
        hub.fill("in", [1])
        for relay in relays:
            relay.cut()
        until("no links", lambda: edge.links() == 0)
        edge.fill("in", [2])
        edge.expect_stream("S", [1, 2])
