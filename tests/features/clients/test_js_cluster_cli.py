#!/usr/bin/env python3
"""What operators do with a JetStream of four servers, with the `nats` tool and the API: leaders, placement, moves, reports, checks.

The checks hold for nats-server, too: give it as --server. They share one cluster, and each begins without streams.
Those that wait for long run only with --all.
"""

import contextlib
import itertools
import json
import pathlib
import random
import re
import sys

import checks
import clusters
import js_servers
import server as servers
from checks import expect
from js_servers import Publisher, error_of, until


def equal(got, want, what):
    expect(got == want, "%s: %r, not %r" % (what, got, want))


def says(text, *patterns):
    for pattern in patterns:
        expect(re.search(pattern, text), "%r is not in:\n%s" % (pattern, text))


def documents(text):
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


def add_consumer(c, stream, name):
    c.done("CONSUMER.CREATE.%s.%s" % (stream, name), {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit"}})


def spare(c, members):
    return min(set(c.nodes) - set(members))


# ---- leaders

def stream_step_down(c):
    c.add("S")
    with Publisher(c, "S"):
        before = c.settled("S", 3)
        says(c.nats("stream", "cluster", "step-down", "S"), "New leader elected")
        after = c.settled("S", 3)
        expect(after[0] != before[0], "the leader stays")
        c.nats("stream", "cluster", "step-down", "S", "--preferred", after[2])
        equal(c.settled("S", 3)[0], after[2], "leader")
        says(c.nats("stream", "cluster", "step-down", "S", "--preferred", after[2], code=1), "is already leader")
        says(c.nats("stream", "cluster", "step-down", "S", "--preferred", spare(c, after), code=1), "not known")


def consumer_step_down(c):
    c.add("S")
    add_consumer(c, "S", "C")
    add_consumer(c, "S", "D")
    for _ in range(2):
        wanted = c.settled("S", 3, "C")[1]
        says(c.nats("consumer", "cluster", "step-down", "S", "C", "--preferred", wanted), "New leader elected")
        equal(c.settled("S", 3, "C")[0], wanted, "leader")
    c.nats("consumer", "cluster", "step-down", "S", "C")
    expect(c.settled("S", 3, "C")[0] != wanted, "the leader stays")


def meta_step_down(c):
    before = c.meta_leader()
    says(c.nats("server", "cluster", "step-down", "-f", user="sys"), "New leader elected")
    expect(c.meta_leader() != before, "the leader stays")
    for option in ("--host", "--tags"):
        c.wait_whole()
        wanted = spare(c, [c.meta_leader()])
        c.nats("server", "raft", "step-down", "-f", option, wanted, user="sys")
        equal(c.meta_leader(), wanted, "leader")
    says(c.nats("server", "raft", "step-down", "-f", "--cluster", "elsewhere", user="sys", code=1), "no replacement peer connected")
    c.wait_whole()


def balance(c):
    names = ["B%d" % number for number in range(6)]
    for name in names:
        c.add(name, placement={"tags": ["!n4"]})
        if c.settled(name, 3)[0] != "n1":
            c.done("STREAM.LEADER.STEPDOWN." + name, {"placement": {"preferred": "n1"}})
            until("n1 to lead", lambda name=name: c.settled(name, 3)[0] == "n1")
    says(c.nats("stream", "cluster", "balance"), r"Balanced [1-9]")
    until("two leads on each server", lambda: sorted(c.settled(name, 3)[0] for name in names) == ["n1", "n1", "n2", "n2", "n3", "n3"])
    for name in "XYZ":
        add_consumer(c, "B0", name)
    says(c.nats("consumer", "cluster", "balance", "B0"), r"Balanced \d")
    for name in "XYZ":
        c.settled("B0", 3, name)


# ---- placement

def placement(c):
    c.nats("stream", "add", "T", "--subjects", "T", "--tag", "n2", "--cluster", "C", "--defaults")
    equal(c.settled("T", 1), ["n2"], "servers")
    c.add("NOT", placement={"tags": ["!n1"]})
    equal(sorted(c.settled("NOT", 3)), ["n2", "n3", "n4"], "servers")
    for config, code, text in (({"placement": {"tags": ["none"]}}, 10005, r"tags not matched \['none'\]"),
                               ({"placement": {"cluster": "elsewhere"}}, 10005, "no suitable peers for placement"),
                               ({"placement": {"preferred": "n1"}}, 10052, "preferred server not permitted"),
                               ({"num_replicas": 5}, 10005, "no suitable peers for placement"),
                               ({"max_bytes": 2 << 30}, 10047, "insufficient storage")):
        answer = c.ask("STREAM.CREATE.R", {"name": "R", **config})
        says("%d %s" % (error_of(answer), answer.get("error")), "^(%d|10005) " % code, text)


def scaling(c, storage):
    c.add("S", num_replicas=1, storage=storage)
    c.fill("S", 20)
    add_consumer(c, "S", "C")
    with c.client() as js:
        for message in js.fetch("S", "C", {"batch": 7}, 7)[:5]:
            expect(js.request(message.reply) is not None, "no answer to an acknowledgement")
    with Publisher(c, "S", 21):
        for count in (3, 2, 4, 1, 3):
            c.nats("stream", "edit", "S", "--replicas", str(count), "-f")
            members = c.settled("S", count)
            until("replicas on %s only" % members, lambda members=members: set(c.holders("S")) == set(members))
        c.nats("stream", "cluster", "step-down", "S")
        c.settled("S", 3, "C")
    info = c.done("CONSUMER.INFO.S.C")
    equal((info["delivered"]["stream_seq"], info["ack_floor"]["stream_seq"], info["num_ack_pending"]), (7, 5, 2), "consumer")


def move_by_placement(c):
    c.add("S", num_replicas=1, placement={"tags": ["n1"]})
    with Publisher(c, "S"):
        c.nats("stream", "edit", "S", "--tag", "n3", "-f")
        until("the move", lambda: c.settled("S", 1) == ["n3"] and list(c.holders("S")) == ["n3"])
        equal(error_of(c.edit("S", num_replicas=3, placement={"tags": ["!n3"]})), 10123, "move and scale")


def move_by_request(c):
    c.add("S")
    with Publisher(c, "S"):
        for user in ("sys", "app"):
            before = c.settled("S", 3)
            answer = c.done("ACCOUNT.STREAM.MOVE.APP.S", {"server": before[0]}, user)
            equal((answer["type"], answer["config"]["name"]), ("io.nats.jetstream.api.v1.stream_update_response", "S"), "answer")
            until("the move", lambda before=before: set(c.settled("S", 3)) == set(c.nodes) - {before[0]})
    for subject, body, code in (("APP.S", {"server": "nobody"}, 10044), ("APP.S", {"server": before[0]}, 10040),
                                ("APP.S", {"tags": ["none"]}, 10005), ("APP.S", {"server": 1}, 10025), ("APP.NONE", {}, 10059),
                                ("OTHER.S", {}, 10059), ("SYS.S", {}, 10059), ("NONE.S", {}, 10035)):
        equal(error_of(c.ask("ACCOUNT.STREAM.MOVE." + subject, body, "sys")), code, "%s %s" % (subject, body))
    with c.client("other") as js:
        answer = js.request("$JS.API.ACCOUNT.STREAM.MOVE.APP.S", "{}", seconds=0.5)
        expect(answer is None or not answer.body, "another account gets an answer")
    c.add("ONE", num_replicas=1, storage="memory")
    c.fill("ONE", 10)
    wanted = spare(c, c.settled("ONE", 1))
    expect("placement" not in c.done("ACCOUNT.STREAM.MOVE.APP.ONE", {"tags": [wanted]}, "sys")["config"], "the tags stay")
    until("the move", lambda: c.settled("ONE", 1) == [wanted])
    c.expect_messages("ONE", range(1, 11))


def cancel_move(c):
    """A server that is down keeps a move from ending."""
    down = max(set(c.nodes) - {"n1", c.meta_leader()})
    c.add("S", placement={"tags": ["!" + down]})
    before = c.settled("S", 3)
    equal(error_of(c.ask("STREAM.CANCEL_MOVE.S")), 10129, "without a move")
    equal(error_of(c.ask("ACCOUNT.STREAM.CANCEL_MOVE.APP.NONE", user="sys")), 10059, "without a stream")
    c.kill(down)
    try:
        with Publisher(c, "S"):
            for cancel in (lambda: says(c.nats("stream", "cluster", "cancel-move", "S", "-f"), "Canceled move"),
                           lambda: equal(c.done("ACCOUNT.STREAM.CANCEL_MOVE.APP.S", user="sys")["type"],
                                         "io.nats.jetstream.api.v1.stream_cancel_move_response", "type")):
                equal(error_of(c.edit("S", placement={"tags": ["!n1"]})), 0, "move")
                desired = c.done("STREAM.INFO.S")["cluster"]["desired"]
                equal(sorted(one["name"] for one in desired["replicas"]), ["n2", "n3", "n4"], "desired servers")
                equal(desired["origin"], {"replicas": 3, "placement": {"tags": ["!" + down]}}, "origin")
                equal(error_of(c.edit("S", placement={"tags": ["!n2", "!x"]})), 10124, "second move")
                cancel()
                equal(sorted(c.settled("S", 3)), sorted(before), "servers")
                equal(c.done("STREAM.INFO.S")["config"]["placement"], {"tags": ["!" + down]}, "placement")
            equal(error_of(c.edit("S", placement=None)), 0, "no placement")
            equal(error_of(c.edit("S", num_replicas=4)), 0, "scale")
            equal(c.done("STREAM.CANCEL_MOVE.S")["config"]["num_replicas"], 3, "replicas")
            equal(sorted(c.settled("S", 3)), sorted(before), "servers")
    finally:
        c.start(down)
        c.wait_whole()


def stream_peers(c):
    c.add("S")
    add_consumer(c, "S", "C")
    with Publisher(c, "S"):
        for command, place in (("peer-remove", 1), ("evacuate", 0)):
            gone = c.settled("S", 3)[place]
            c.nats("stream", "cluster", command, "S", gone, "-f")
            until("another server", lambda gone=gone: set(c.settled("S", 3)) == set(c.nodes) - {gone})
    says(c.nats("stream", "cluster", "peer-remove", "S", gone, "-f", code=1), "10040")
    says(c.nats("consumer", "cluster", "evacuate", "S", "C", gone, "-f", code=1), "10040")
    says(c.nats("consumer", "cluster", "evacuate", "S", "C", c.settled("S", 3, "C")[1], "-f", code=1), "10075")


def objects_are_found_at_once(c):
    sent, got = (pathlib.Path(c.directory, name) for name in ("sent", "got"))
    c.nats("object", "add", "B", "--replicas", "3")
    for number, (first, second) in enumerate(itertools.product(c.nodes, repeat=2)):
        sent.write_bytes(random.Random(number).randbytes(1_000_000))
        c.nats("object", "put", "B", str(sent), "--name", str(number), "--no-progress", name=first)
        c.nats("object", "get", "B", str(number), "--output", str(got), "--no-progress", "--force", name=second)
        expect(got.read_bytes() == sent.read_bytes(), "%s has another object than %s stored" % (second, first))


# ---- reports and checks

def reports(c):
    c.add("S")
    c.fill("S", 12)
    add_consumer(c, "S", "C")
    members, leader = c.settled("S", 3), c.meta_leader()
    says(c.nats("stream", "report"), r"S .*File.* 12 .*%s\*" % members[0], *members)
    says(c.nats("stream", "report", "--leaders"), r"%s +│ C +│ 1 " % members[0])
    says(c.nats("consumer", "report", "S"), r"C .*Pull.* 12 / 100%%.*%s\*" % c.settled("S", 3, "C")[0])
    says(c.nats("stream", "info", "S"), "Leader: " + members[0], "Replica: %s, current" % members[1], "Cluster Group: S-R3F-")
    until("all replicas to have all", lambda: set(c.holders("S").values()) == {12})
    says(c.nats("server", "report", "jetstream", "4", user="sys"), r"%s\*" % leader, r"%s +│ \w{8} │ yes +│ true +│ true" % leader,
         *[r"%s\*? +│ C +│ 1 +│ 1 +│ 12 " % name for name in members],
         *[r"%s +│ \w{8} │ +│ true +│ true" % name for name in c.nodes if name != leader])
    says(c.nats("server", "report", "health", "4", user="sys"), *[r"%s .* ok \(200\)" % name for name in c.nodes])


def health_checks(c):
    c.add("S")
    c.fill("S", 3)
    add_consumer(c, "S", "C")
    c.nats("kv", "add", "K", "--replicas", "3")
    c.nats("kv", "put", "K", "key", "value")
    stream = ("server", "check", "stream", "--stream", "S", "--peer-lag-critical", "10", "--peer-seen-critical", "10s", "--peer-expect")
    meta = ("server", "check", "meta", "--lag-critical", "10", "--seen-critical", "10s", "--expect")
    says(until("a good stream", lambda: c.nats(*stream, "3")), "^OK S", "3 peers")
    says(c.nats(*stream, "5", code=2), "^CRITICAL")
    says(c.nats(*meta, "4", user="sys"), "^OK", "4 peers led by " + c.meta_leader())
    says(c.nats(*meta, "5", user="sys", code=2), "4 peers of expected 5")
    says(until("good replicas", lambda: c.nats("server", "check", "jetstream")), "^OK", "streams=2", "replicas_ok=2")
    says(c.nats("server", "check", "kv", "--bucket", "K", "--key", "key"), "^OK K", "key key found", "replicas=3")
    says(c.nats("server", "check", "kv", "--bucket", "K", "--key", "none", code=2), "key none not found")
    says(c.nats("server", "check", "consumer", "--stream", "S", "--consumer", "C", "--unprocessed-critical", "2", code=2), "^CRITICAL")
    down = max(set(c.settled("S", 3)[1:]) - {"n1"})
    c.kill(down)
    try:
        c.meta_leader()
        strict = [word.replace("10s", "1s") for word in stream]
        says(until("a finding", lambda: c.nats(*strict, "3", code=2)), "^CRITICAL", "inactive|offline")
        says(until("a finding", lambda: c.nats(*[word.replace("10s", "2s") for word in meta], "4", user="sys", code=2)), "inactive|offline")
    finally:
        c.start(down)
        c.wait_whole()


def requests(c):
    c.add("S")
    add_consumer(c, "S", "C")
    members, group = c.settled("S", 3), c.done("STREAM.INFO.S")["cluster"]["raft_group"]
    found = documents(c.nats("server", "request", "jetstream", "4", "--all", "--raft", user="sys"))
    details = {one["server"]["name"]: stream for one in found for account in one["data"]["account_details"]
               for stream in account.get("stream_detail", [])}
    equal(sorted(details), sorted(members), "servers with the stream")
    for detail in details.values():
        equal((detail["stream_raft_group"], detail["cluster"]["leader"]), (group, members[0]), "group")
        equal(detail["consumer_raft_groups"], [{"name": "C", "raft_group": c.done("CONSUMER.INFO.S.C")["cluster"]["raft_group"]}], "groups")
    found = documents(c.nats("server", "request", "jetstream", "1", "--leader", user="sys"))
    equal([one["server"]["name"] for one in found], [c.meta_leader()], "servers that answer")
    found = documents(c.nats("server", "request", "jetstream-health", "4", user="sys"))
    equal([one["data"]["status"] for one in found], ["ok"] * 4, "health")
    found = documents(c.nats("server", "request", "raft", user="sys"))
    equal(sorted(one["data"]["SYS"]["_meta_"]["state"] for one in found), ["FOLLOWER"] * 3 + ["LEADER"], "meta group")
    found = documents(c.nats("server", "request", "raft", "--account", "APP", "--group", group, user="sys"))
    equal({one["server"]["name"]: list(one["data"]["APP"]) for one in found if one["data"]}, {name: [group] for name in members}, "groups")


def raftz(c):
    c.add("S")
    c.add("ONE", num_replicas=1)
    add_consumer(c, "S", "C")
    c.fill("S", 5)
    members, cluster = c.settled("S", 3), c.done("STREAM.INFO.S")["cluster"]
    name, of_consumer = cluster["raft_group"], c.done("CONSUMER.INFO.S.C")["cluster"]["raft_group"]
    node = c.nodes[members[0]]
    groups = node.page("/raftz?acc=APP")
    equal({account: sorted(groups[account]) for account in groups}, {"APP": [of_consumer, name]}, "groups")
    group = groups["APP"][name]
    equal(set(group), {"id", "state", "size", "quorum_needed", "committed", "applied", "leader", "leader_since", "ever_had_leader", "term",
                       "voted_for", "pterm", "pindex", "system_account", "traffic_account", "ipq_proposal_len", "ipq_entry_len",
                       "ipq_resp_len", "ipq_apply_len", "wal", "peers"}, "members")
    equal([group[key] for key in ("state", "size", "quorum_needed", "leader", "pterm", "traffic_account")],
          ["LEADER", 3, 2, group["id"], group["term"], "SYS"], "group")
    expect(5 <= group["committed"] <= group["pindex"] == group["wal"]["last_seq"], group)
    equal({peer: (one["name"], one["known"]) for peer, one in group["peers"].items()},
          {one["peer"]: (one["name"], True) for one in cluster["replicas"]}, "peers")
    expect(all(one["last_replicated_index"] >= 5 and one["last_seen"].endswith("s") for one in group["peers"].values()), group)
    follower = c.nodes[members[1]].page("/raftz?acc=APP&group=" + name)["APP"]
    equal((list(follower), follower[name]["state"], follower[name]["leader"]), ([name], "FOLLOWER", group["id"]), "follower")
    equal({account: list(found) for account, found in node.page("/raftz").items()}, {"SYS": ["_meta_"]}, "default")
    equal(node.page("/raftz?group=_meta_")["SYS"]["_meta_"]["size"], 4, "size of the meta group")
    for query in ("acc=OTHER", "acc=NONE", "group=" + name, "acc=APP&group=_meta_"):
        equal(node.page("/raftz?" + query), {}, query)
    for query in ("js-enabled-only=1", "js-server-only=1", "js-meta-only=1", "account=APP", "account=APP&stream=S&consumer=C"):
        equal(c.health(members[1], "?" + query), "", query)
    says(c.health(members[1], "?account=APP&stream=NONE"), 'stream "NONE" not found')
    equal(c.nodes[spare(c, members)].page("/raftz?acc=APP"), {}, "without a replica")


def server_leaves(c):
    """The last check: the cluster has three servers afterwards."""
    gone = max(set(c.nodes) - {c.meta_leader()})
    c.add("S", placement={"tags": ["!n1"]})
    c.add("ONE", num_replicas=1, placement={"tags": [gone]})
    for stream in ("S", "ONE"):
        equal(error_of(c.edit(stream, placement=None)), 0, "no placement")
    c.fill("ONE", 10)
    with Publisher(c, "S"):
        says(c.nats("server", "cluster", "evacuate", gone, "-f", user="sys"), "Streams: 0 Consumers: 0")
        expect(gone not in c.settled("S", 3) + c.settled("ONE", 1), "a replica stays")
        c.nats("server", "cluster", "peer-remove", gone, "-f", user="sys")
        c.kill(gone)
        until("three servers", lambda: c.nats("server", "check", "meta", "--expect", "3", "--lag-critical", "10", "--seen-critical", "10s",
                                              user="sys"))
    c.expect_messages("ONE", range(1, 11))
    says(c.nats("server", "cluster", "rescue", user="sys"), "healthy with a leader")


def limits(binary):
    with js_servers.Servers(binary, 4, 'unique_tag: "az:", limits { max_ha_assets: 2 }') as c:
        for name in ("A", "B"):
            c.add(name)
            expect({"n2", "n3"} < set(c.settled(name, 3)), "two replicas are in one zone")
        answer = c.ask("STREAM.CREATE.C", {"name": "C", "num_replicas": 3})
        says(str(answer), "10005", "miscellaneous issue")
        c.add("ONE", num_replicas=1)
        c.done("STREAM.DELETE.A")
        says(str(c.edit("B", num_replicas=4)), "10005", "server tag not unique")
        until("room for another", lambda: c.add("C"))


def other_kind(binary):
    """nats-server, for a check that needs both kinds."""
    if not servers.is_ringbus(binary):
        raise checks.Skipped("the server is a nats-server itself")
    return servers.find_oracle()


def beside_nats_server(binary):
    """A nats-server with JetStream joins: it is named, and gets no replica."""
    oracle = other_kind(binary)
    with js_servers.Servers(binary, 3) as c:
        c.add("S")
        c.fill("S", 5)
        config = js_servers.CONFIG % {"name": "stranger", "zone": 1, "store": c.store("stranger"), "jetstream": ""}
        with clusters.Node(oracle, "stranger", config, "", c.ports.values()) as stranger:
            for node in c.nodes.values():
                expect(node.wait_line(lambda line: 'JetStream of "stranger" stays apart' in line, js_servers.PATIENCE), node.log())
            c.fill("S", 5, 6)
            equal((c.nodes["n1"].page("/jsz")["meta_cluster"]["cluster_size"], stranger.page("/jsz")["streams"]), (3, 0), "members, streams")
        c.expect_messages("S", range(1, 11))


def among_nats_servers(binary):
    """A server joins a JetStream of nats-servers: it says why it stays out, and answers nothing."""
    oracle = other_kind(binary)
    with js_servers.Servers(oracle, 3) as c:
        c.add("S")
        c.fill("S", 5)
        config = js_servers.CONFIG % {"name": "new", "zone": 1, "store": c.store("new"), "jetstream": ""}
        with clusters.Node(binary, "new", config, "", c.ports.values()) as new:
            expect(new.wait_line(lambda line: "JetStream does not start" in line, js_servers.PATIENCE), new.log())
            c.nodes["new"] = new
            try:
                says(until("a finding", lambda: "nats-server" in c.health("new") and c.health("new")), r'"n\d" is a nats-server with JetStream')
                with c.client(name="n1") as js:
                    inbox = js.inbox()
                    js.publish("$JS.API.STREAM.CREATE.T", json.dumps({"name": "T"}), reply=inbox)
                    js.publish("$JS.API.STREAM.INFO.S", "", reply=inbox)
                    answers = [json.loads(one.body) for one in js.collect(inbox, 3, 12)]  # longer than a wait for a meta leader
                equal(sorted(one.get("config", {}).get("name", "") for one in answers), ["S", "T"], "answers")
                equal(new.page("/jsz")["streams"], 0, "streams")
            finally:
                del c.nodes["new"]
        c.expect_messages("S", range(1, 6))


SHARED = (stream_step_down, consumer_step_down, meta_step_down, balance, placement, ("scaling files", lambda c: scaling(c, "file")),
          ("scaling memory", lambda c: scaling(c, "memory")), move_by_placement, move_by_request, cancel_move, stream_peers,
          objects_are_found_at_once, reports, health_checks, requests, raftz, server_leaves)
LONG = ("consumer step down", "scaling files", "scaling memory", "health checks", "server leaves", "limits", "beside nats-server",
        "among nats-servers")


def cases(binary):
    with contextlib.ExitStack() as stack:
        running = []

        def run(check):
            js_servers.find_tool()
            if not running:
                running.append(stack.enter_context(js_servers.Servers(binary, 4)))
            for stream in running[0].done("STREAM.NAMES")["streams"] or []:
                running[0].done("STREAM.DELETE." + stream)
            check(running[0])

        for one in SHARED:
            name, check = one if isinstance(one, tuple) else (one.__name__.replace("_", " "), one)
            yield name, lambda check=check: run(check)
    yield "limits", lambda: limits(binary)
    if servers.find_oracle():
        yield "beside nats-server", lambda: beside_nats_server(binary)
        yield "among nats-servers", lambda: among_nats_servers(binary)


def short_cases(binary):
    return ((name, check) for name, check in cases(binary) if name not in LONG)


if __name__ == "__main__":
    whole = "--all" in sys.argv
    if whole:
        sys.argv.remove("--all")
    sys.exit(checks.run_checks("js_cluster_cli", __doc__, cases if whole else short_cases))
