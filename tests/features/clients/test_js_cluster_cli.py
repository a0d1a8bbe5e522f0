"""What operators do with a JetStream of four servers, with the `nats` tool and the API: leaders, placement, moves, reports, checks.

The checks hold for nats-server, too: give it as --server. They share one cluster, and each begins without streams.
Those that wait for long belong to the part "long".
"""

import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import random
import re

import pytest

from harness import js_servers
from harness.checks import until
from harness.clusters import LOST, find_tool
from harness.js_servers import error_of
from harness.publisher import Publisher

pytestmark = [pytest.mark.part("clients"), pytest.mark.fixed_leaders]


def says(text, *patterns):
    for pattern in patterns:
        assert re.search(pattern, text), "%r is not in:\n%s" % (pattern, text)


def documents(text):
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


def add_consumer(c, stream, name):
    c.done("CONSUMER.CREATE.%s.%s" % (stream, name), {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit"}})


@contextlib.contextmanager
def filling(c, stream, first=1):
    """Goes on with fill() beside the block; at its end the stream must have all that was acknowledged."""
    with Publisher(lambda count: c.fill(stream, 5, first + 5 * count), 0.02) as publisher:
        yield
    c.expect_messages(stream, range(1, first + 5 * publisher.count))


def spare(c, members):
    return min(set(c.running) - set(members))


# ---- leaders

def test_stream_step_down(cluster):
    cluster.add("S")
    with filling(cluster, "S"):
        before = cluster.settled("S", 3)
        says(cluster.nats("stream", "cluster", "step-down", "S"), "New leader elected")
        after = cluster.settled("S", 3)
        assert after[0] != before[0], "the leader stays"
        cluster.nats("stream", "cluster", "step-down", "S", "--preferred", after[2])
        assert cluster.settled("S", 3)[0] == after[2], "leader"
        says(cluster.nats("stream", "cluster", "step-down", "S", "--preferred", after[2], code=1), "is already leader")
        says(cluster.nats("stream", "cluster", "step-down", "S", "--preferred", spare(cluster, after), code=1), "not known")


def test_object_put_during_step_down(cluster, tmp_path):
    """A put that reports success has stored the whole object."""
    content, sent, got = random.Random(1).randbytes(20 << 20), tmp_path / "sent", tmp_path / "got"
    sent.write_bytes(content)
    cluster.nats("object", "add", "files", "--replicas", "3")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for name in cluster.names * 2:
            cluster.settled("OBJ_files", 3)
            cluster.done("STREAM.PURGE.OBJ_files")
            put = pool.submit(cluster.nats, "object", "put", "files", str(sent), "--name", "one", "--force", "--no-progress", name=name)
            while not put.done() and cluster.done("STREAM.INFO.OBJ_files")["state"]["messages"] == 0:
                pass
            cluster.done("STREAM.LEADER.STEPDOWN.OBJ_files")
            try:
                put.result()
            except AssertionError as error:
                says(str(error), "out of order|unavailable|no respon|timeout|deadline")
                continue
            until("the object", lambda: cluster.nats("object", "get", "files", "one", "--output", str(got), "--force", "--no-progress"), LOST)
            assert got.read_bytes() == content, "the object differs"


@pytest.mark.part("long")
def test_consumer_step_down(cluster):
    cluster.add("S")
    add_consumer(cluster, "S", "C")
    add_consumer(cluster, "S", "D")
    for _ in range(2):
        wanted = cluster.settled("S", 3, "C")[1]
        says(cluster.nats("consumer", "cluster", "step-down", "S", "C", "--preferred", wanted), "New leader elected")
        assert cluster.settled("S", 3, "C")[0] == wanted, "leader"
    cluster.nats("consumer", "cluster", "step-down", "S", "C")
    assert cluster.settled("S", 3, "C")[0] != wanted, "the leader stays"


def test_meta_step_down(cluster):
    before = cluster.meta_leader()
    says(cluster.nats("server", "cluster", "step-down", "-f", user="sys"), "New leader elected")
    assert cluster.meta_leader() != before, "the leader stays"
    for option in ("--host", "--tags"):
        cluster.wait_whole()
        wanted = spare(cluster, [cluster.meta_leader()])
        cluster.nats("server", "raft", "step-down", "-f", option, wanted, user="sys")
        assert cluster.meta_leader() == wanted, "leader"
    says(cluster.nats("server", "raft", "step-down", "-f", "--cluster", "elsewhere", user="sys", code=1), "no replacement peer connected")
    cluster.wait_whole()


def test_balance(cluster):
    names = ["B%d" % number for number in range(6)]
    for name in names:
        cluster.add(name, placement={"tags": ["!n4"]})
        if cluster.settled(name, 3)[0] != "n1":
            cluster.done("STREAM.LEADER.STEPDOWN." + name, {"placement": {"preferred": "n1"}})
            until("n1 to lead", lambda name=name: cluster.settled(name, 3)[0] == "n1")
    says(cluster.nats("stream", "cluster", "balance"), r"Balanced [1-9]")
    until("two leads on each server", lambda: sorted(cluster.settled(name, 3)[0] for name in names) == ["n1", "n1", "n2", "n2", "n3", "n3"])
    for name in "XYZ":
        add_consumer(cluster, "B0", name)
    says(cluster.nats("consumer", "cluster", "balance", "B0"), r"Balanced \d")
    for name in "XYZ":
        cluster.settled("B0", 3, name)


# ---- placement

def test_placement(cluster):
    cluster.nats("stream", "add", "T", "--subjects", "T", "--tag", "n2", "--cluster", "C", "--defaults")
    assert cluster.settled("T", 1) == ["n2"], "servers"
    cluster.add("NOT", placement={"tags": ["!n1"]})
    assert sorted(cluster.settled("NOT", 3)) == ["n2", "n3", "n4"], "servers"
    for config, code, text in (({"placement": {"tags": ["none"]}}, 10005, r"tags not matched \['none'\]"),
                               ({"placement": {"cluster": "elsewhere"}}, 10005, "no suitable peers for placement"),
                               ({"placement": {"preferred": "n1"}}, 10052, "preferred server not permitted"),
                               ({"num_replicas": 5}, 10005, "no suitable peers for placement"),
                               ({"max_bytes": 2 << 30}, 10047, "insufficient storage")):
        answer = cluster.ask("STREAM.CREATE.R", {"name": "R", **config})
        says("%d %s" % (error_of(answer), answer.get("error")), "^(%d|10005) " % code, text)


@pytest.mark.parametrize("storage", ["file", "memory"])
@pytest.mark.part("long")
def test_scaling(cluster, storage):
    cluster.add("S", num_replicas=1, storage=storage)
    cluster.fill("S", 20)
    add_consumer(cluster, "S", "C")
    with cluster.connect() as js:
        for message in js.fetch("S", "C", {"batch": 7}, 7)[:5]:
            assert js.request(message.reply) is not None, "no answer to an acknowledgement"
    with filling(cluster, "S", 21):
        for count in (3, 2, 4, 1, 3):
            cluster.nats("stream", "edit", "S", "--replicas", str(count), "-f")
            members = cluster.settled("S", count)
            until("replicas on %s only" % members, lambda members=members: set(cluster.holders("S")) == set(members))
        cluster.nats("stream", "cluster", "step-down", "S")
        cluster.settled("S", 3, "C")
    info = cluster.done("CONSUMER.INFO.S.C")
    assert (info["delivered"]["stream_seq"], info["ack_floor"]["stream_seq"], info["num_ack_pending"]) == (7, 5, 2), "consumer"


def test_move_by_placement(cluster):
    cluster.add("S", num_replicas=1, placement={"tags": ["n1"]})
    with filling(cluster, "S"):
        cluster.nats("stream", "edit", "S", "--tag", "n3", "-f")
        until("the move", lambda: cluster.settled("S", 1) == ["n3"] and list(cluster.holders("S")) == ["n3"])
        assert error_of(cluster.edit("S", num_replicas=3, placement={"tags": ["!n3"]})) == 10123, "move and scale"


def test_move_by_request(cluster):
    cluster.add("S")
    with filling(cluster, "S"):
        for user in ("sys", "app"):
            before = cluster.settled("S", 3)
            answer = cluster.done("ACCOUNT.STREAM.MOVE.APP.S", {"server": before[0]}, user)
            assert (answer["type"], answer["config"]["name"]) == ("io.nats.jetstream.api.v1.stream_update_response", "S"), "answer"
            until("the move", lambda before=before: set(cluster.settled("S", 3)) == set(cluster.running) - {before[0]})
    for subject, body, code in (("APP.S", {"server": "nobody"}, 10044), ("APP.S", {"server": before[0]}, 10040),
                                ("APP.S", {"tags": ["none"]}, 10005), ("APP.S", {"server": 1}, 10025), ("APP.NONE", {}, 10059),
                                ("OTHER.S", {}, 10059), ("SYS.S", {}, 10059), ("NONE.S", {}, 10035)):
        assert error_of(cluster.ask("ACCOUNT.STREAM.MOVE." + subject, body, "sys")) == code, "%s %s" % (subject, body)
    with cluster.connect("other") as js:
        answer = js.request("$JS.API.ACCOUNT.STREAM.MOVE.APP.S", "{}", seconds=0.5)
        assert answer is None or not answer.body, "another account gets an answer"
    cluster.add("ONE", num_replicas=1, storage="memory")
    cluster.fill("ONE", 10)
    wanted = spare(cluster, cluster.settled("ONE", 1))
    assert "placement" not in cluster.done("ACCOUNT.STREAM.MOVE.APP.ONE", {"tags": [wanted]}, "sys")["config"], "the tags stay"
    until("the move", lambda: cluster.settled("ONE", 1) == [wanted])
    cluster.expect_messages("ONE", range(1, 11))


def test_cancel_move(cluster):
    """A server that is down keeps a move from ending."""
    down = max(set(cluster.running) - {"n1", cluster.meta_leader()})
    cluster.add("S", placement={"tags": ["!" + down]})
    before = cluster.settled("S", 3)
    assert error_of(cluster.ask("STREAM.CANCEL_MOVE.S")) == 10129, "without a move"
    assert error_of(cluster.ask("ACCOUNT.STREAM.CANCEL_MOVE.APP.NONE", user="sys")) == 10059, "without a stream"

    def cancel_by_api():
        assert cluster.done("ACCOUNT.STREAM.CANCEL_MOVE.APP.S", user="sys")["type"] == "io.nats.jetstream.api.v1.stream_cancel_move_response"

    cluster.kill(down)
    try:
        with filling(cluster, "S"):
            for cancel in (lambda: says(cluster.nats("stream", "cluster", "cancel-move", "S", "-f"), "Canceled move"), cancel_by_api):
                assert error_of(cluster.edit("S", placement={"tags": ["!n1"]})) == 0, "move"
                desired = cluster.done("STREAM.INFO.S")["cluster"]["desired"]
                assert sorted(one["name"] for one in desired["replicas"]) == ["n2", "n3", "n4"], "desired servers"
                assert desired["origin"] == {"replicas": 3, "placement": {"tags": ["!" + down]}}, "origin"
                assert error_of(cluster.edit("S", placement={"tags": ["!n2", "!x"]})) == 10124, "second move"
                cancel()
                assert sorted(cluster.settled("S", 3)) == sorted(before), "servers"
                assert cluster.done("STREAM.INFO.S")["config"]["placement"] == {"tags": ["!" + down]}, "placement"
            assert error_of(cluster.edit("S", placement=None)) == 0, "no placement"
            assert error_of(cluster.edit("S", num_replicas=4)) == 0, "scale"
            assert cluster.done("STREAM.CANCEL_MOVE.S")["config"]["num_replicas"] == 3, "replicas"
            assert sorted(cluster.settled("S", 3)) == sorted(before), "servers"
    finally:
        cluster.start(down)
        cluster.wait_whole()


def test_stream_peers(cluster):
    cluster.add("S")
    add_consumer(cluster, "S", "C")
    with filling(cluster, "S"):
        for command, place in (("peer-remove", 1), ("evacuate", 0)):
            gone = cluster.settled("S", 3)[place]
            cluster.nats("stream", "cluster", command, "S", gone, "-f")
            until("another server", lambda gone=gone: set(cluster.settled("S", 3)) == set(cluster.running) - {gone})
    says(cluster.nats("stream", "cluster", "peer-remove", "S", gone, "-f", code=1), "10040")
    says(cluster.nats("consumer", "cluster", "evacuate", "S", "C", gone, "-f", code=1), "10040")
    says(cluster.nats("consumer", "cluster", "evacuate", "S", "C", cluster.settled("S", 3, "C")[1], "-f", code=1), "10075")


def test_objects_are_found_at_once(cluster):
    sent, got = (pathlib.Path(cluster.folder, name) for name in ("sent", "got"))
    cluster.nats("object", "add", "B", "--replicas", "3")
    for number, (first, second) in enumerate(itertools.product(cluster.running, repeat=2)):
        sent.write_bytes(random.Random(number).randbytes(1_000_000))
        cluster.nats("object", "put", "B", str(sent), "--name", str(number), "--no-progress", name=first)
        cluster.nats("object", "get", "B", str(number), "--output", str(got), "--no-progress", "--force", name=second)
        assert got.read_bytes() == sent.read_bytes(), "%s has another object than %s stored" % (second, first)


# ---- reports and checks

def test_reports(cluster):
    cluster.add("S")
    cluster.fill("S", 12)
    add_consumer(cluster, "S", "C")
    members, leader = cluster.settled("S", 3), cluster.meta_leader()
    says(cluster.nats("stream", "report"), r"S .*File.* 12 .*%s\*" % members[0], *members)
    says(cluster.nats("stream", "report", "--leaders"), r"%s +│ C +│ 1 " % members[0])
    says(cluster.nats("consumer", "report", "S"), r"C .*Pull.* 12 / 100%%.*%s\*" % cluster.settled("S", 3, "C")[0])
    says(cluster.nats("stream", "info", "S"), "Leader: " + members[0], "Replica: %s, current" % members[1], "Cluster Group: S-R3F-")
    until("all replicas to have all", lambda: set(cluster.holders("S").values()) == {12})
    says(cluster.nats("server", "report", "jetstream", "4", user="sys"), r"%s\*" % leader, r"%s +│ \w{8} │ yes +│ true +│ true" % leader,
         *[r"%s\*? +│ C +│ 1 +│ 1 +│ 12 " % name for name in members],
         *[r"%s +│ \w{8} │ +│ true +│ true" % name for name in cluster.running if name != leader])
    says(cluster.nats("server", "report", "health", "4", user="sys"), *[r"%s .* ok \(200\)" % name for name in cluster.running])


@pytest.mark.part("long")
def test_health_checks(cluster):
    cluster.add("S")
    cluster.fill("S", 3)
    add_consumer(cluster, "S", "C")
    cluster.nats("kv", "add", "K", "--replicas", "3")
    cluster.nats("kv", "put", "K", "key", "value")
    stream = ("server", "check", "stream", "--stream", "S", "--peer-lag-critical", "10", "--peer-seen-critical", "10s", "--peer-expect")
    meta = ("server", "check", "meta", "--lag-critical", "10", "--seen-critical", "10s", "--expect")
    says(until("a good stream", lambda: cluster.nats(*stream, "3")), "^OK S", "3 peers")
    says(cluster.nats(*stream, "5", code=2), "^CRITICAL")
    says(cluster.nats(*meta, "4", user="sys"), "^OK", "4 peers led by " + cluster.meta_leader())
    says(cluster.nats(*meta, "5", user="sys", code=2), "4 peers of expected 5")
    says(until("good replicas", lambda: cluster.nats("server", "check", "jetstream")), "^OK", "streams=2", "replicas_ok=2")
    says(cluster.nats("server", "check", "kv", "--bucket", "K", "--key", "key"), "^OK K", "key key found", "replicas=3")
    says(cluster.nats("server", "check", "kv", "--bucket", "K", "--key", "none", code=2), "key none not found")
    says(cluster.nats("server", "check", "consumer", "--stream", "S", "--consumer", "C", "--unprocessed-critical", "2", code=2), "^CRITICAL")
    down = max(set(cluster.settled("S", 3)[1:]) - {"n1"})
    cluster.kill(down)
    try:
        cluster.meta_leader()
        strict = [word.replace("10s", "1s") for word in stream]
        says(until("a finding", lambda: cluster.nats(*strict, "3", code=2)), "^CRITICAL", "inactive|offline")
        says(until("a finding", lambda: cluster.nats(*[word.replace("10s", "2s") for word in meta], "4", user="sys", code=2)), "inactive|offline")
    finally:
        cluster.start(down)
        cluster.wait_whole()


def test_requests(cluster):
    cluster.add("S")
    add_consumer(cluster, "S", "C")
    members, group = cluster.settled("S", 3), cluster.done("STREAM.INFO.S")["cluster"]["raft_group"]
    found = documents(cluster.nats("server", "request", "jetstream", "4", "--all", "--raft", user="sys"))
    details = {one["server"]["name"]: stream for one in found for account in one["data"]["account_details"]
               for stream in account.get("stream_detail", [])}
    assert sorted(details) == sorted(members), "servers with the stream"
    for detail in details.values():
        assert (detail["stream_raft_group"], detail["cluster"]["leader"]) == (group, members[0]), "group"
        assert detail["consumer_raft_groups"] == [{"name": "C", "raft_group": cluster.done("CONSUMER.INFO.S.C")["cluster"]["raft_group"]}], "groups"
    found = documents(cluster.nats("server", "request", "jetstream", "1", "--leader", user="sys"))
    assert [one["server"]["name"] for one in found] == [cluster.meta_leader()], "servers that answer"
    found = documents(cluster.nats("server", "request", "jetstream-health", "4", user="sys"))
    assert [one["data"]["status"] for one in found] == ["ok"] * 4, "health"
    found = documents(cluster.nats("server", "request", "raft", user="sys"))
    assert sorted(one["data"]["SYS"]["_meta_"]["state"] for one in found) == ["FOLLOWER"] * 3 + ["LEADER"], "meta group"
    found = documents(cluster.nats("server", "request", "raft", "--account", "APP", "--group", group, user="sys"))
    assert {one["server"]["name"]: list(one["data"]["APP"]) for one in found if one["data"]} == {name: [group] for name in members}, "groups"


def raftz(c):
    c.add("S")
    c.add("ONE", num_replicas=1)
    add_consumer(c, "S", "C")
    c.fill("S", 5)
    members, cluster = c.settled("S", 3), c.done("STREAM.INFO.S")["cluster"]
    name, of_consumer = cluster["raft_group"], c.done("CONSUMER.INFO.S.C")["cluster"]["raft_group"]
    node = c[members[0]]
    groups = node.page("/raftz?acc=APP")
    assert {account: sorted(groups[account]) for account in groups} == {"APP": [of_consumer, name]}, "groups"
    group = groups["APP"][name]
    assert set(group) == {"id", "state", "size", "quorum_needed", "committed", "applied", "leader", "leader_since", "ever_had_leader", "term",
                          "voted_for", "pterm", "pindex", "system_account", "traffic_account", "ipq_proposal_len", "ipq_entry_len",
                          "ipq_resp_len", "ipq_apply_len", "wal", "peers"}, "members"
    assert [group[key] for key in ("state", "size", "quorum_needed", "leader", "pterm", "traffic_account")] == \
        ["LEADER", 3, 2, group["id"], group["term"], "SYS"], "group"
    assert 5 <= group["committed"] <= group["pindex"] == group["wal"]["last_seq"], group
    assert {peer: (one["name"], one["known"]) for peer, one in group["peers"].items()} == \
        {one["peer"]: (one["name"], True) for one in cluster["replicas"]}, "peers"
    assert all(one["last_replicated_index"] >= 5 and one["last_seen"].endswith("s") for one in group["peers"].values()), group
    follower = c[members[1]].page("/raftz?acc=APP&group=" + name)["APP"]
    assert (list(follower), follower[name]["state"], follower[name]["leader"]) == ([name], "FOLLOWER", group["id"]), "follower"
    assert {account: list(found) for account, found in node.page("/raftz").items()} == {"SYS": ["_meta_"]}, "default"
    assert node.page("/raftz?group=_meta_")["SYS"]["_meta_"]["size"] == 4, "size of the meta group"
    for query in ("acc=OTHER", "acc=NONE", "group=" + name, "acc=APP&group=_meta_"):
        assert node.page("/raftz?" + query) == {}, query
    for query in ("js-enabled-only=1", "js-server-only=1", "js-meta-only=1", "account=APP", "account=APP&stream=S&consumer=C"):
        assert c[members[1]].ailment("?" + query) == "", query
    says(c[members[1]].ailment("?account=APP&stream=NONE"), 'stream "NONE" not found')
    assert c[spare(c, members)].page("/raftz?acc=APP") == {}, "without a replica"


@pytest.mark.part("long")
def test_server_leaves(cluster):
    """The last check: the cluster has three servers afterwards."""
    gone = max(set(cluster.running) - {cluster.meta_leader()})
    cluster.add("S", placement={"tags": ["!n1"]})
    cluster.add("ONE", num_replicas=1, placement={"tags": [gone]})
    for stream in ("S", "ONE"):
        assert error_of(cluster.edit(stream, placement=None)) == 0, "no placement"
    cluster.fill("ONE", 10)
    with filling(cluster, "S"):
        says(cluster.nats("server", "cluster", "evacuate", gone, "-f", user="sys"), "Streams: 0 Consumers: 0")
        assert gone not in cluster.settled("S", 3) + cluster.settled("ONE", 1), "a replica stays"
        cluster.nats("server", "cluster", "peer-remove", gone, "-f", user="sys")
        cluster.kill(gone)
        until("three servers", lambda: cluster.nats("server", "check", "meta", "--expect", "3", "--lag-critical", "10", "--seen-critical", "10s",
                                              user="sys"))
    cluster.expect_messages("ONE", range(1, 11))
    says(cluster.nats("server", "cluster", "rescue", user="sys"), "healthy with a leader")


@pytest.mark.part("long")
def test_limits(binary):
    with js_servers.started(binary, 4, 'unique_tag: "az:", limits { max_ha_assets: 2 }') as c:
        for name in ("A", "B"):
            c.add(name)
            assert {"n2", "n3"} < set(c.settled(name, 3)), "two replicas are in one zone"
        answer = c.ask("STREAM.CREATE.C", {"name": "C", "num_replicas": 3})
        says(str(answer), "10005", "miscellaneous issue")
        c.add("ONE", num_replicas=1)
        c.done("STREAM.DELETE.A")
        says(str(c.edit("B", num_replicas=4)), "10005", "server tag not unique")
        until("room for another", lambda: c.add("C"))


@pytest.fixture(scope="module")
def four_servers(options):
    find_tool()
    with js_servers.started(options.server, 4) as started:
        yield started


@pytest.fixture
def cluster(four_servers):
    """Without the streams of earlier tests."""
    for stream in four_servers.done("STREAM.NAMES")["streams"] or []:
        four_servers.done("STREAM.DELETE." + stream)
    return four_servers


def test_raftz(cluster):
    raftz(cluster)
