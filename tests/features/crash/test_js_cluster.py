#!/usr/bin/env python3
"""JetStream on three servers that fail in every way, under load; after each round all is whole, and every replica has what was promised.

  js_cluster.py --server PATH [--rounds N] [--seconds S] [--seed N] [--directory PATH] [--only LIST] [--jetstream TEXT]

Clients (cluster_load.py) publish numbered messages, put keys, and acknowledge deliveries and jobs all the time. Meanwhile one server at a
time is killed, ended, suspended, cut off in one direction or both, has a full disk or loses what it stored; in some rounds all are killed or
ended at once. Then everything heals, and each replica in turn leads and is read: what was acknowledged is there, once, at its sequence;
confirmed acks are remembered; the consumer skipped nothing. Ends with "js_cluster: N passed, N failed, N skipped": one per round. The seed is printed (the schedule
of the machine is no part of it); stores and logs of a failure are kept. --seconds: as many rounds as there is time for.

Needs the right to make network namespaces, else it is skipped; full disks need that to mount, else they are left out.
"""

import argparse
import concurrent.futures
import contextlib
import json
import os
import random
import shutil
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "interop", "py"))
import cluster_load as load  # noqa: E402 pylint: disable=wrong-import-position
import cluster_net  # noqa: E402 pylint: disable=wrong-import-position
import server as servers  # noqa: E402 pylint: disable=wrong-import-position
import timing  # noqa: E402 pylint: disable=wrong-import-position
from checks import Skipped  # noqa: E402 pylint: disable=wrong-import-position
from cluster_load import Wrong, expect  # noqa: E402 pylint: disable=wrong-import-position

SERVERS = 3
PARTS = (load.Writer, load.Reader, load.Keys, load.Jobs)
STREAMS = {kind.stream: kind.config for kind in PARTS if kind.config}
HEAL_SECONDS = timing.LIMIT


class Cluster:
    def __init__(self, options, directory, seed, shards=None):
        self.chance, self.streams = random.Random(seed), list(STREAMS)
        self.net = cluster_net.Net(SERVERS)
        self.nodes = [cluster_net.Node(self.net, options.server, number, SERVERS, directory, options.jetstream, shards)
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
            list(pool.map(cluster_net.Node.stop, self.nodes))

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
        expect(code == 0, "%s ended with %s", node.name, code)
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
        expect(end is cluster_net.Node.kill or set(codes) == {0}, "servers that were ended together: exit codes %s", codes)
        for node in order:
            self.pause(0, 1)
            node.spawn()
        for node in order:
            node.wait_ready()

    def faults(self):
        found = {"kill": self.kill, "stop": self.stop, "suspend": self.suspend, "wipe": self.wipe,
                 "all killed": lambda _: self.all_at_once(cluster_net.Node.kill), "all ended": lambda _: self.all_at_once(cluster_net.Node.stop),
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
        raise Wrong("replicas differ after %d s: %s" % (HEAL_SECONDS, short))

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
            expect(time.monotonic() < limit, "replicas have not caught up after %d s: %s", HEAL_SECONDS, missing)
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
        raise Wrong("%s: %s" % (subject, document))

    def leader(self, stream):
        return self.call("STREAM.INFO." + stream, {}).get("cluster", {}).get("leader")

    def lead(self, stream, node):
        """The replica of this server leads."""
        limit, again = time.monotonic() + HEAL_SECONDS, 0.0
        while self.leader(stream) != node.name:
            expect(time.monotonic() < limit, "%s does not get the lead of %s", node.name, stream)
            if time.monotonic() > again:
                with contextlib.suppress(Wrong): # it may have got the lead meanwhile
                    self.call("STREAM.LEADER.STEPDOWN." + stream, {"placement": {"preferred": node.name}}, 0.5)
                again = time.monotonic() + 0.3
            timing.pause(0.01)

    def routes_ended(self):
        return sum(node.log().count("Router connection closed") for node in self.nodes)

    def read(self, stream, may_repeat=True):
        """A route that one side gave up during a cut may end only when it is used, and requests on it are lost."""
        ended = self.routes_ended()
        js = load.connect(self.chance.choice(self.asked), **load.LOGINS[stream])
        expect(js is not None, "a server that is ready takes no client")
        try:
            with js:
                return load.read_leader(js, stream)
        except Wrong:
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
        expect(not part.is_alive(), "%s: a client hangs", part.stream)
        expect(part.problem is None, "%s", part.problem)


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


def play(cluster, parts, faults):
    count = cluster.chance.choice((1, 1, 2, 3))
    chosen = [cluster.chance.choice(faults) for _ in range(count)]
    try:
        work(cluster, parts, chosen)
        check(cluster, parts)
    except (Wrong, servers.ServerError) as problem:
        return str(problem)
    return None


def run(options, directory, seed):
    """The number of rounds that passed, of those that failed, and of kinds of faults that were skipped."""
    passed, problem = 0, None
    cluster = Cluster(options, directory, seed)
    faults = [name for name in cluster.faults() if not options.only or name in options.only.split(",")]
    if "full" not in cluster.faults():
        print("SKIP js_cluster: no full disks: no right to mount")
    try:
        cluster.start()
        parts = make_parts(cluster)
        while problem is None and (time.monotonic() - cluster.began < options.seconds if options.seconds else passed < options.rounds):
            problem = play(cluster, parts, faults)
            passed += problem is None
            cluster.say("round %d: %s", passed + (problem is not None),
                        ", ".join("%s %d (%.1f s)" % (part.__class__.__name__, part.done_count, part.longest) for part in parts))
            parts = [part.again() for part in parts]
        if problem is None:
            cluster.stop_all()
    except (Wrong, servers.ServerError) as error:
        problem = str(error)
    finally:
        cluster.end()
    if problem is not None:
        print("FAIL js_cluster round %d, seed %d: %s" % (passed + 1, seed, problem))
    return passed, int(problem is not None), int("full" not in cluster.faults())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", required=True)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--directory", help="where to store (a real disk); default: here")
    parser.add_argument("--only", default="", help="faults, with commas between")
    parser.add_argument("--jetstream", default="")
    options = parser.parse_args()
    timing.CHECKS, timing.GATE = "all", False  # this program is timed as a whole
    try:
        cluster_net.enter()
    except Skipped as why:
        print("SKIP js_cluster: %s" % why)
        print("js_cluster: 0 passed, 0 failed, 1 skipped")
        return 0
    servers.stop_servers_at_exit()
    seed = options.seed
    print("js_cluster: seed %d" % seed)
    directory = tempfile.mkdtemp(prefix="js-cluster-", dir=options.directory or os.getcwd())
    passed, failed, skipped = run(options, directory, seed)
    if failed:
        print("stores and logs are kept: " + directory)
    else:
        shutil.rmtree(directory, ignore_errors=True)
    print("js_cluster: %d passed, %d failed, %d skipped" % (passed, failed, skipped))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
