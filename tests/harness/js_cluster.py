"""What the tests of features/crash/test_js_cluster.py share with others."""

import concurrent.futures
import contextlib
import json
import random
import sys
import time

from harness import cluster_load as load
from harness import cluster_net, timing
from harness.server import Server

SERVERS = 3
PARTS = (load.Writer, load.Puller, load.Keys, load.Jobs)
STREAMS = {kind.stream: kind.config for kind in PARTS if kind.config}
HEAL_SECONDS = timing.LIMIT


class Rig:
    """Three servers in network namespaces, and the faults of their processes, cables and disks."""

    def __init__(self, options, directory, seed, shards=None):
        self.chance, self.streams = random.Random(seed), list(STREAMS)
        self.net = cluster_net.Net(SERVERS)
        self.nodes = [cluster_net.Isolated(self.net, options.server, number, SERVERS, directory, options.jetstream, shards)
                      for number in range(1, SERVERS + 1)]
        self.addresses = [(cluster_net.address(node.number), 4222) for node in self.nodes]
        self.asked = self.addresses # those of them that get requests
        self.began = time.monotonic()

    def start(self):
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait_ready()

    def stop_all(self):
        """Each server that runs has to end cleanly."""
        with concurrent.futures.ThreadPoolExecutor(SERVERS) as pool:
            list(pool.map(Server.stop, self.nodes))

    def end(self):
        for node in self.nodes:
            node.end()
        self.net.end()

    def say(self, text, *values):
        print("     %7.1f %s" % (time.monotonic() - self.began, text % values))
        sys.stdout.flush()

    # ---- faults: of one server, from beginning to end

    def pause(self, least=0.2, most=4.0):
        timing.pause(self.chance.uniform(least, most))

    def kill(self, node):
        node.kill()
        self.pause()
        node.spawn()
        if self.chance.random() < 0.2: # again while it starts
            self.pause(0, 0.3)
            node.kill()
            node.spawn()
        node.wait_ready()

    def stop(self, node):
        began = time.monotonic()
        code = node.stop()
        assert code == 0, "%s ended with %s" % (node.name, code)
        self.say("%s took %.1f s to end", node.name, time.monotonic() - began)
        self.pause(0.1, 2)
        node.spawn()
        node.wait_ready()

    def suspend(self, node):
        node.suspend(True)
        self.pause()
        node.suspend(False)

    def cut(self, node, directions):
        """From all others, or from one of them."""
        others = [other.number for other in self.nodes if other is not node]
        for other in others if self.chance.random() < 0.5 else [self.chance.choice(others)]:
            if directions != "in":
                self.net.cut(node.number, other)
            if directions != "out":
                self.net.cut(other, node.number)
        self.pause(0.5, 8)
        self.net.heal()

    def fill(self, node):
        node.fill()
        self.pause(1, 6)
        node.drain()

    def wipe(self, node):
        """Only when all have everything, and until it has everything again: no majority may lose its disks."""
        self.wait_whole()
        node.kill()
        node.wipe()
        self.pause(0.1, 3)
        node.spawn()
        node.wait_ready()
        self.wait_whole()

    def all_at_once(self, end):
        order = list(self.nodes)
        self.chance.shuffle(order)
        with concurrent.futures.ThreadPoolExecutor(SERVERS) as pool:
            codes = list(pool.map(end, order))
        assert end is Server.kill or set(codes) == {0}, "servers that were ended together: exit codes %s" % (codes,)
        for node in order:
            self.pause(0, 1)
            node.spawn()
        for node in order:
            node.wait_ready()

    def faults(self):
        found = {"kill": self.kill, "stop": self.stop, "suspend": self.suspend, "wipe": self.wipe,
                 "all killed": lambda _: self.all_at_once(Server.kill), "all ended": lambda _: self.all_at_once(Server.stop),
                 "cut": lambda node: self.cut(node, "both"), "in": lambda node: self.cut(node, "in"), "out": lambda node: self.cut(node, "out")}
        if all(node.mounted for node in self.nodes):
            found["full"] = self.fill
        return found

    # ---- what the servers say

    def ask_all(self, options):
        """{server: /jsz}; a server that does not answer is missing."""
        found = {}
        for node, address in zip(self.nodes, self.addresses):
            js = load.connect(address, user="sys", **{"pass": "sys"})
            if js is None:
                continue
            with js:
                server = js.client.info["server_id"]
                answer = js.request("$SYS.REQ.SERVER.%s.JSZ" % server, json.dumps(options), None, 3)
            if answer is not None and answer.body:
                found[node.name] = json.loads(answer.body).get("data") or {}
        return found

    def states(self):
        """{stream: {server: state}}"""
        found = {}
        for name, jsz in self.ask_all({"accounts": True, "streams": True}).items():
            for account in jsz.get("account_details") or []:
                for stream in account.get("stream_detail") or []:
                    found.setdefault(stream["name"], {})[name] = stream["state"]
        return found

    def wait_equal(self):
        """Until all replicas say the same of each stream."""
        limit, before, states = time.monotonic() + HEAL_SECONDS, None, {}
        while time.monotonic() < limit:
            states = self.states()
            short = {name: {node: [state[key] for key in ("messages", "bytes", "first_seq", "last_seq")] for node, state in of.items()}
                     for name, of in states.items()}
            equal = all(len(short.get(name, {})) == SERVERS and len({tuple(one) for one in short[name].values()}) == 1 for name in self.streams)
            if equal and short == before:
                return
            before = short if equal else None
            timing.pause(0.2)
        raise AssertionError("replicas differ after %d s: %s" % (HEAL_SECONDS, short))

    def behind(self):
        """The replicas that lack something, or do not vote; those of the meta group, too."""
        groups = {name: self.call("STREAM.INFO." + name, {}).get("cluster", {}) for name in self.streams}
        metas = {name: jsz.get("meta_cluster", {}) for name, jsz in self.ask_all({}).items()}
        groups["meta"] = next((meta for name, meta in metas.items() if meta.get("leader") == name), {})
        whole = {(name, one["name"]) for name, group in groups.items() for one in group.get("replicas", []) if one["current"]}
        whole |= {(name, group.get("leader")) for name, group in groups.items()}
        return {(name, node.name) for name in groups for node in self.nodes} - whole

    def wait_whole(self):
        """Until each replica had everything for a moment, under load."""
        limit, missing = time.monotonic() + HEAL_SECONDS, None
        while missing is None or missing:
            assert time.monotonic() < limit, "replicas have not caught up after %d s: %s" % (HEAL_SECONDS, missing)
            missing = self.behind() if missing is None else missing & self.behind()
            timing.pause(0.05)

    def call(self, subject, body, seconds=timing.LIMIT, login=None):
        """Asks until a server answers without an error that ends by itself; without `login` the subject names the stream."""
        limit, document = time.monotonic() + seconds, None
        login = login or next(load.LOGINS[token] for token in subject.split(".") if token in load.LOGINS)
        while time.monotonic() < limit:
            js = load.connect(self.chance.choice(self.asked), **login)
            if js is not None:
                with js:
                    one = js.request("$JS.API." + subject, json.dumps(body), None, 5)
                document = json.loads(one.body) if one is not None and one.body else None
                if document is not None and "error" not in document:
                    return document
            timing.pause(0.1)
        raise AssertionError("%s: %s" % (subject, document))

    def leader(self, stream):
        return self.call("STREAM.INFO." + stream, {}).get("cluster", {}).get("leader")

    def lead(self, stream, node):
        """The replica of this server leads."""
        limit, again = time.monotonic() + HEAL_SECONDS, 0.0
        while self.leader(stream) != node.name:
            assert time.monotonic() < limit, "%s does not get the lead of %s" % (node.name, stream)
            if time.monotonic() > again:
                with contextlib.suppress(AssertionError): # it may have got the lead meanwhile
                    self.call("STREAM.LEADER.STEPDOWN." + stream, {"placement": {"preferred": node.name}}, 0.5)
                again = time.monotonic() + 0.3
            timing.pause(0.01)

    def routes_ended(self):
        return sum(node.log().count("Router connection closed") for node in self.nodes)

    def read(self, stream, may_repeat=True):
        """A route that one side gave up during a cut may end only when it is used, and requests on it are lost."""
        ended = self.routes_ended()
        js = load.connect(self.chance.choice(self.asked), **load.LOGINS[stream])
        assert js is not None, "a server that is ready takes no client"
        try:
            with js:
                return load.read_leader(js, stream)
        except AssertionError:
            if not may_repeat or self.routes_ended() == ended:
                raise
        return self.read(stream, False)


def make_streams(cluster):
    for name, config in STREAMS.items():
        cluster.call("STREAM.CREATE." + name, {"name": name, "subjects": [name.lower() + ".>"], "num_replicas": SERVERS, "allow_direct": True,
                                               **config})


def make_parts(cluster):
    """The clients, with their streams and consumers."""
    make_streams(cluster)
    parts = [kind(cluster.addresses, cluster.chance.randrange(1 << 32)) for kind in PARTS]
    for part in parts:
        if hasattr(part, "prepare"):
            part.until(lambda part=part: "config" in (part.prepare() or {}), "its consumer cannot be made")
    return parts


def work(cluster, parts, chosen):
    """The faults of one round while the clients work."""
    faults = cluster.faults()
    for part in parts:
        part.start()
    timing.pause(0.3)
    for name in chosen:
        node = cluster.chance.choice(cluster.nodes)
        cluster.say("%s %s", name, "" if name.startswith("all") else node.name)
        faults[name](node)
    for part in parts:
        part.ending = True
    for part in parts:
        part.join(timing.LIMIT)
        assert not part.is_alive(), "%s: a client hangs" % (part.stream,)
        assert part.problem is None


def check(cluster, parts):
    """Each replica of each stream leads in turn, and has what was acknowledged."""
    began = time.monotonic()
    for part in parts:
        part.settle()
    settled = time.monotonic()
    cluster.wait_equal()
    equal = time.monotonic()
    for name in STREAMS:
        there = {}
        leader = cluster.leader(name)
        for node in sorted(cluster.nodes, key=lambda node, first=leader: node.name != first):
            cluster.lead(name, node)
            there = cluster.read(name)
            for part in parts:
                if part.stream == name:
                    part.check(there, "%s on %s" % (name, node.name))
        for part in parts:
            if part.stream == name:
                part.forget(there)
    cluster.say("clients content after %.1f s, replicas equal after %.1f s, read in %.1f s", settled - began, equal - settled,
                time.monotonic() - equal)
