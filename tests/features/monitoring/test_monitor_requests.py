"""What prometheus-nats-exporter, nats-surveyor and the nats tool ask of a cluster of three with JetStream, without the first two.

The answers must have the known figures, and each member that a cluster of nats-servers gives: expected/monitor_requests.json, and
with $NATS_SERVER a live one. observers.py runs the real programs.
"""

import fnmatch
import json
import os
import subprocess

import pytest

from harness import timing
from harness.checks import RECORD, recording, write_recording
from harness.clusters import find_tool
from harness.watched import Watched

# The exporter's, with all its flags.
PAGES = """/varz /connz?auth=true /subsz /routez /gatewayz /leafz /accstatz?unused=1 /accountz /accountz?acc=A /healthz
/healthz?js-enabled-only=true /healthz?js-server-only=true /jsz?consumers=true&config=true&raft=true""".split()
# The surveyor's.
REQUESTS = {
    "SERVER.PING": None,
    "SERVER.PING.JSZ": {"accounts": True, "streams": True, "consumer": True, "config": True, "limit": 1024, "raft": True},
    "SERVER.PING.GATEWAYZ": {},
    "ACCOUNT.PING.STATZ": {"accounts": None, "include_unused": True},
}
# Members that ringbus lacks on purpose (docs/differences.md), and those that depend on the moment.
LACKING = ("/varz.feature_flags*", "/varz.git_commit", "*.config.compress_ok", "*.meta*.snapshot*", "*.meta*.pending_*", "/accountz*.imports*",
           "/accountz*.responses*", "*.http_req_stats.*", "*.replicas.lag", "*.api.inflight")


def members(value, path):
    """The paths of everything in a document."""
    if isinstance(value, dict):
        return {path}.union(*(members(one, path + "." + key) for key, one in value.items()))
    return {path}.union(*(members(one, path) for one in value)) if isinstance(value, list) else {path}


def ask_all(system, subject, body):
    """The documents of the three servers."""
    inbox = system.inbox()
    system.publish("$SYS.REQ." + subject, "" if body is None else json.dumps(body), None, inbox)
    answers = [json.loads(one.body) for one in system.collect(inbox, 3, timing.LIMIT)]
    assert len(answers) == 3 and not any("error" in one for one in answers), "%s: %s" % (subject, answers)
    return answers


def all_members(watched):
    system, found = watched.connect(system=True), set()
    for page in PAGES:
        found |= members([node.page(page) for node in watched.nodes], page)
    for subject, body in REQUESTS.items():
        found |= members(ask_all(system, subject, body), subject)
    return found


def needed(watched):
    return {path for path in all_members(watched) if not any(fnmatch.fnmatch(path, pattern) for pattern in LACKING)}


def by_parent(paths):
    """The short form for the recording."""
    found = {}
    for parent, _, name in sorted(path.rpartition(".") for path in paths):
        found.setdefault(parent, []).append(name)
    return found


def check_members(watched, wanted):
    missing = wanted - all_members(watched)
    assert not missing, "only nats-server has %s" % sorted(missing)


def test_recorded(cluster):
    if RECORD:
        write_recording("monitor_requests", by_parent(needed(cluster)))
    wanted = {(parent + "." + name).lstrip(".") for parent, names in recording("monitor_requests").items() for name in names}
    assert wanted, "nothing is recorded"
    check_members(cluster, wanted)


@pytest.mark.live
def test_live(cluster, nats):
    with Watched([nats] * 3) as theirs:
        check_members(cluster, needed(theirs))


def test_statsz(cluster):
    """The surveyor's boards take each list of members for another group."""
    metas = {one["server"]["name"]: one["statsz"]["jetstream"]["meta"] for one in ask_all(cluster.connect(system=True), "SERVER.PING", None)}
    listing = {name: len(meta["replicas"]) for name, meta in metas.items() if "replicas" in meta}
    assert listing == {metas["one"]["leader"]: 2}, "only the leader must list the others: %s" % metas


def test_jsz(cluster):
    """Tools tell streams and consumers apart by the names of their groups, and sum what servers have to deliver."""
    answers = ask_all(cluster.connect(system=True), "SERVER.PING.JSZ", REQUESTS["SERVER.PING.JSZ"])
    streams = [stream for one in answers for account in one["data"]["account_details"] for stream in account.get("stream_detail", [])]
    messages = sorted((stream["name"], stream["state"]["messages"]) for stream in streams)
    assert messages == [("ALL", 20), ("COPY", 20)] + [("ORDERS", 20)] * 3, "streams are %s" % messages
    consumers = [one for stream in streams for one in stream.get("consumer_detail", [])]
    assert sum(one["num_pending"] for one in consumers) == 15, "consumers are %s" % consumers
    groups = {(stream["name"], stream.get("stream_raft_group")) for stream in streams}
    groups |= {(one["name"], one["raft_group"]) for stream in streams for one in stream.get("consumer_raft_groups", [])}
    groups |= {(one["name"], one["cluster"]["raft_group"]) for one in consumers}
    assert len(groups) == 5 == len({group for _, group in groups if group}), "groups are %s" % groups


def test_page_requests(cluster):
    for node in cluster.nodes:
        node.page("/leafz")
    paged = {node.name: node.page("/varz")["http_req_stats"]["/leafz"] for node in cluster.nodes}
    told = {one["server"]["name"]: one["data"]["http_req_stats"].get("/leafz")
            for one in ask_all(cluster.connect(system=True), "SERVER.PING.VARZ", None)}
    assert told == paged, "VARZ counts %s, /varz %s" % (told, paged)


@pytest.mark.timed
def test_tool(cluster):
    """The commands with which operators and Nagios look at a cluster; each text with the times that it must appear."""
    tool = find_tool()
    for user, line, wanted in (
            ("admin:pw", "server stream-check", {"IN SYNC": 5}),
            ("admin:pw", "server consumer-check", {" billing ": 3, " audit ": 3}),
            ("admin:pw", "server report health", {"ok (200)": 3}),
            ("admin:pw", "server check meta --expect 3 --lag-critical 10 --seen-critical 60s", {"OK:3 peers led by": 1}),
            ("admin:pw", "server check server --name two --js-required --auth-required", {"OK two": 1}),
            ("a:a", "server check jetstream --replica-seen-critical 60s", {" streams=3 ": 1, " replicas_ok=3 ": 1}),
            ("a:a", "server check stream --stream ORDERS --peer-expect 3", {"OK:3 peers": 1}),
            ("a:a", "server check consumer --stream ORDERS --consumer billing --unprocessed-critical 99", {" pending=15;": 1})):
        done = subprocess.run([tool, "-s", "nats://%s@127.0.0.1:%d" % (user, cluster.nodes[0].port), *line.split()], capture_output=True,
                              text=True, timeout=timing.LIMIT, check=False, stdin=subprocess.DEVNULL, env=dict(os.environ, HOME="/nonexistent"))
        assert done.returncode == 0 and {text: done.stdout.count(text) for text in wanted} == wanted, \
            "nats %s ended with %d:\n%s%s" % (line, done.returncode, done.stdout, done.stderr)


@pytest.fixture(scope="module")
def cluster(options):
    with Watched([options.server] * 3) as watched:
        yield watched
