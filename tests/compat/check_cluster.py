#!/usr/bin/env python3
"""check_cluster.py RINGBUS [--record] [ARCHIVE...]: do three of this server form the cluster whose stores an earlier release left, and serve it whole?

Each cluster-*.tar.gz beside this file is unpacked and opened by three servers, at other ports than before. Each of them in turn leads all streams
that it has, and all is compared with expected-*-cluster.json. Then the cluster goes on: publishes, fetches, a new stream, a stream with more
replicas, a publish while a server is away. All is read again after a restart of all three. Differences are printed; exit code 1 when there is one.
An archive with an edge is read on both sides instead, and goes on with publishes, fetches and a new stream at the edge.
An election changes what fetches give, so unless RINGBUS_CHECKS is "timed" or "all" a cluster goes on with that last publish alone, and an edge is only read.
One with a bucket goes on with uploads and deletions, and with those checks also with publishes and fetches. Then n3 loses its store, and has to serve all again.
--record writes the expected file instead: only with the release that made the archives.
"""
import contextlib, os, shutil, signal, sys, tempfile

import check_store, make_store, mqtt
from check_store import compare
from kit import LIMIT, TIMED, Client, Cluster, Server, expect, until


def observe(cluster, name, users):
    """All that the accounts have stored, and on which servers, as a client of this server sees it. Where TAIL ends depends on who is elected."""
    def read(user):
        with cluster.client(name, user, 5) as c:
            seen = check_store.observe(c)
        errors = [source["error"]["description"] for one in seen.values() for source in [one.get("mirror", {}), *one.get("sources", [])] if "error" in source]
        expect(not any("temporarily unavailable" in text for text in errors), "a source still waits for its origin's leader")
        return seen

    replicas, seen = cluster.settle(), {}
    for user in users:
        seen[user] = until(lambda: read(user))  # on a busy machine an election may come between
        seen[user].pop("TAIL", None)
        for one in seen[user].values():
            one.get("mirror", {}).pop("error", None)  # there for a while after its origin's server was away
            for consumer in one["consumers"].values():
                consumer.pop("cluster", None)  # who leads, and since when
        for (account, stream), held in replicas.items():  # also one that no list has
            if account == user.upper() and stream != "TAIL" and not stream.startswith("$MQTT_"):
                seen[user].setdefault(stream, {})["servers"] = sorted(held)
    return seen


def differences(wanted, got, where):
    return [line for user in wanted for line in compare(wanted[user], got[user], "%s, account of %s" % (where, user))]


def tail_kept(cluster, name, description):
    """What was confirmed in the last moment and is not there, in words."""
    def read():
        with cluster.client(name, timeout=5) as c:
            return list(make_store.kept(c, {int(seq): body for seq, body in description["confirmed"].items()}, description["acknowledged"]))[:5]

    return until(read)


def go_on(cluster, description, stored, before):
    """As one server goes on; then what needs the meta group, and a majority without n1."""
    more = {}
    with cluster.client("n2", "team") as c:
        details = "details" in description and check_store.use_details(c)
    for user, plan in description["publish"].items():
        with cluster.client("n2", user) as c:
            more[user] = check_store.go_on(c, plan, stored[user], before and before[user])
    if details:
        more["team"]["details"] = details
    with cluster.client("n3") as c:
        if "held" in description:
            more["app"]["held"] = check_store.release_held(c, description["held"])
            more["app"]["mqtt"] = mqtt.go_on(cluster.servers["n3"], description["mqtt"], before and before["app"]["mqtt"], "app")
        make_store.stream(c, "DELETED", num_replicas=3)
        c.js("STREAM.UPDATE.ONLY_n2", dict(c.js("STREAM.INFO.ONLY_n2")["config"], num_replicas=3, placement=None))
        c.js("STREAM.DELETE.AGAIN")
        cluster.settle()
        more["app"]["new"] = c.store([("deleted.new", "the first"), ("only_n2.1", "on three")])
    more["app"]["without n1"] = publish_without_n1(cluster)
    return more


def publish_without_n1(cluster):
    """The sequence that n2 and n3 give a message while n1 is away."""
    cluster.lead("n1")
    cluster.servers["n1"].end(signal.SIGKILL)

    def publish():
        with cluster.client("n2", timeout=1) as c:
            return c.store([("three.1", "without n1", {"Nats-Msg-Id": "without-n1"})])[0]["seq"]

    seq = until(publish)
    cluster.servers["n1"].start()
    return seq


def client_of(server, timeout=LIMIT):
    return Client(server.port, timeout, user="app", **{"pass": "app"})


@contextlib.contextmanager
def extended(binary, description, folder):
    """A cluster, and a leaf node that is part of its JetStream."""
    with Cluster(binary, description["configuration"], folder, description["shards"]) as cluster:
        os.makedirs(os.path.join(folder, "edge"), exist_ok=True)
        text = description["edge"].replace("@HUB@", str(cluster.servers["n1"].port_of("leafnodes")))
        with Server(binary, text, ("-shards", "1"), os.path.join(folder, "edge")) as edge:
            until(lambda: expect(edge.get("/healthz")[0] == 200 and edge.document("/leafz")["leafnodes"] == 2, "the edge does not join: " + edge.tail()))
            cluster.settle()
            yield cluster, edge


def observe_edge(cluster, edge, asked):
    """What a client of the server `asked` sees, and which streams the edge has."""
    def read():
        with client_of(asked, 5) as c:
            seen = check_store.observe(c)
        expect({"FEW", "HUB"} <= set(seen), "the list of streams is %s" % sorted(seen))
        expect(not any("error" in source for source in seen["HUB"]["sources"]), "the source does not reach the edge")
        return seen

    cluster.settle()
    seen = until(read)
    own = [one["name"] for account in edge.document("/jsz?accounts=1&streams=1")["account_details"] for one in account.get("stream_detail") or []]
    for name, one in seen.items():
        one["at the edge"] = name in own
        for consumer in one["consumers"].values():
            consumer.pop("cluster", None)
    return seen


def seen_alone(binary, configuration, folder):
    """What an edge that has left its hub shows to its own account APP, which no link has bound to the hub's."""
    with Server(binary, configuration, ("-shards", "1"), shutil.copytree(os.path.join(folder, "edge"), os.path.join(folder, "alone"))) as edge:
        answer = Client(edge.port, user="stranger", **{"pass": "stranger"}).request("$JS.API.STREAM.MSG.GET.FEW", '{"seq":1}')
    return ["an edge without its hub gives the hub's messages to another account"] * (b'"message"' in answer.body)


def use_edge(binary, description, folder, wanted):
    leaks = seen_alone(binary, description["alone"], folder) if "alone" in description else []
    with extended(binary, description, folder) as (cluster, edge):
        seen = observe_edge(cluster, edge, edge)
        stored = wanted["stored"] if wanted else seen
        wrong = leaks + compare(stored, seen, "at the edge") + compare(stored, observe_edge(cluster, edge, cluster.servers["n2"]), "at the hub")
        if wanted and not TIMED:
            return None, wrong
        with client_of(edge) as c:
            more = check_store.go_on(c, description["publish"], stored, wanted and wanted["more"])
            make_store.stream(c, "NEW")
        more["at the edge"] = {name: one["at the edge"] for name, one in observe_edge(cluster, edge, edge).items()}
    return dict(stored=stored, more=more), wrong + (compare(wanted["more"], more, "going on") if wanted else [])


def use_bucket(binary, description, folder, wanted):
    stored, wrong = wanted and wanted["stored"], []
    with Cluster(binary, description["configuration"], folder, description["shards"]) as cluster:
        for name in cluster.servers:
            cluster.lead(name)
            seen = observe(cluster, name, ["app"])
            stored = stored or seen
            wrong += differences(stored, seen, "led by " + name)
            if wrong:
                return None, wrong
        with cluster.client("n2") as c:
            more = check_store.go_on(c, description["publish"], stored["app"], wanted and wanted["more"]) if TIMED or not wanted else None
            check_store.uploaded(c, os.path.join(folder, "bucket"), description["garbage"])
        last = observe(cluster, "n1", ["app"])
        cluster.servers["n3"].end()
        shutil.rmtree(os.path.join(folder, "n3", "store"))
        cluster.servers["n3"].start()
        cluster.lead("n3")
        wrong += differences(last, observe(cluster, "n3", ["app"]), "led by n3, which had lost its store")
    return dict(stored=stored, more=more), wrong + (compare(wanted["more"], more, "going on") if wanted and more else [])


def use(binary, archive, wanted):
    """Opens one archive and goes on with it. Gives what was seen, and in words what is not as `wanted` (None: nothing is expected)."""
    with tempfile.TemporaryDirectory(prefix="compat-") as folder:
        description = check_store.unpack(archive, folder)
        if "edge" in description or "garbage" in description:
            return (use_edge if "edge" in description else use_bucket)(binary, description, folder, wanted)
        plans, wrong = description["publish"], []
        stored = wanted and wanted["stored"]
        with Cluster(binary, description["configuration"], folder, description["shards"]) as cluster:
            for name in cluster.servers:
                cluster.lead(name)
                seen = observe(cluster, name, plans)
                stored = stored or seen
                wrong += tail_kept(cluster, name, description) + differences(stored, seen, "led by " + name)
                if wrong:
                    return None, wrong
            if min(make_store.metric(server, "meta_version") for server in cluster.servers.values()) < description.get("version", 0):
                wrong.append("the cluster's version is lower than it was")
            more = go_on(cluster, description, stored, wanted and wanted["more"]) if TIMED or not wanted else None
            if more is None and publish_without_n1(cluster) != stored["app"]["THREE"]["state"]["last_seq"] + 1:
                wrong.append("THREE does not go on at its next sequence")
            last = observe(cluster, "n1", plans)
            for user in more or ():
                more[user]["counts"] = check_store.counts(last[user])
            wrong += differences(wanted["more"], more, "going on") if wanted and more else []
            cluster.end()
            for server in cluster.servers.values():
                server.start()
            wrong += differences(last, observe(cluster, "n3", plans), "restarted")
    return dict(stored=stored, more=more), wrong


if __name__ == "__main__":
    sys.exit(check_store.main(use, "cluster-*.tar.gz", __doc__))
