"""Three replicas with old messages in a bucket, and what accounts and operators see of one."""

import math

import pytest

from harness import buckets, js_servers
from harness.buckets import LOCAL, expect_messages, fill, findings, holding, names, server_of, update, usage, wait_offloaded
from harness.checks import until
from harness.clusters import Cluster
from harness.jetstream import Js
from harness.js_servers import error_of
from harness.operators import OperatorSite
from harness.server import Server
from harness.tokens import JETSTREAM
from support import s3

NAMES = ["n1", "n2", "n3"]


def cluster_of(binary, mock, max_remote="1G", last="", **options):
    """`last`: the options of the last server's jetstream block, if they are not those of the others."""
    configs = [js_servers.config(name, last if last and name == NAMES[-1] else buckets.block(mock, **options))
               .replace("APP { jetstream: enabled", "APP { jetstream { max_remote: %s }" % max_remote) for name in NAMES]
    return Cluster([binary] * 3, configs, names=NAMES, shards=2)


def local_bytes(node):
    return [int(line.split()[-1]) for line in node.page_text("/metrics").splitlines() if line.startswith("ringbus_stream_local_bytes{")]


def edit(cluster, **changes):
    with cluster.connect() as js:
        js_servers.ask(js, "STREAM.UPDATE.S", {**js_servers.ask(js, "STREAM.INFO.S")["config"], **changes})


def lead(cluster, name):
    if cluster.settled("S", 3)[0] != name:
        js_servers.ask(cluster.connect(), "STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": name}})
    until("its lead", lambda: cluster.settled("S", 3)[0] == name)


@pytest.fixture
def cluster(binary, mock):
    with cluster_of(binary, mock) as running:
        running.start().wait_whole()
        running.add("S", subjects=["s.>"], metadata={LOCAL: "0"})
        with running.connect() as js:
            fill(js, range(1, 3001))
        until("evictions", lambda: all(local_bytes(node) == [0] for node in running.nodes))
        yield running


@pytest.mark.fixed_leaders
def test_a_wiped_replica_copies_no_remote_message(cluster, mock):
    leader, wiped, other = cluster.settled("S", 3)
    with cluster.connect() as js:
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": 3000})["success"]  # has the logs drop their entries
    until("the erasure", lambda: not holding(mock, "<3000>"))
    cluster.kill(wiped)
    cluster.wipe(wiped)
    cluster.start(wiped).wait_whole()
    cluster.settled("S", 3)
    until("its copy", lambda: cluster.holders("S").get(wiped) == 2999 and local_bytes(cluster[wiped]) == [0])
    lead(cluster, wiped)
    cluster.kill(leader)
    cluster.wait_whole()
    with cluster.connect(name=other) as js:
        expect_messages(js, range(1, 3000))


@pytest.mark.fixed_leaders
def test_the_next_leader_goes_on(cluster, mock):
    leader = cluster.settled("S", 3)[0]
    held, before = mock.fail("hold", math.inf, "PUT", "objects/"), len(mock.requests)
    with cluster.connect() as js:
        fill(js, range(3001, 3101))
    until("an upload", lambda: any(one.verb == "PUT" and "objects/" in one.name for one in list(mock.requests)[before:]))
    cluster.kill(leader)
    held.count = 0
    cluster.wait_whole()
    with cluster.connect() as js:
        js_servers.ask(js, "STREAM.INFO.S")
        wait_offloaded(js)
        expect_messages(js, range(1, 3101))


@pytest.mark.fixed_leaders
def test_a_replica_that_was_away_gets_the_messages_back(cluster, mock):
    _, away, _ = cluster.settled("S", 3)
    cluster.kill(away)
    cluster.wait_whole()
    edit(cluster, metadata={LOCAL: ""})
    until("an empty bucket", lambda: not names(mock))
    cluster.start(away).wait_whole()
    cluster.settled("S", 3)
    lead(cluster, away)
    with cluster.connect() as js:
        expect_messages(js, range(1, 3001))


@pytest.mark.fixed_leaders
@pytest.mark.parametrize("mistake", ["bucket", "key"])
def test_a_replica_that_cannot_read_the_objects_keeps_its_messages(binary, mock, mistake):
    with s3.Mock() as other, cluster_of(binary, mock, last=buckets.block(other) if mistake == "bucket" else buckets.block(mock, key="own")) as cluster:
        writer, reader = ("n1", "n3") if mistake == "bucket" else ("n3", "n1")
        cluster.start().wait_whole()
        cluster.add("S", subjects=["s.>"])
        with cluster.connect() as js:
            fill(js, range(1, 1001))
        lead(cluster, writer)
        edit(cluster, metadata={LOCAL: "0"})
        until("the eviction", lambda: local_bytes(cluster[writer]) == [0])
        cluster[reader].wait_log("is missing" if mistake == "bucket" else "is encrypted with another key")
        until("the finding", lambda: "objects_held_up" in findings(cluster[reader]))
        lead(cluster, reader)
        with cluster.connect() as js:
            expect_messages(js, range(1, 1001))
        if mistake == "bucket":
            other.objects |= dict(mock.objects)
            until("its eviction", lambda: local_bytes(cluster[reader]) == [0] and "objects_held_up" not in findings(cluster[reader]))


@pytest.mark.fixed_leaders
def test_off_is_refused_if_a_follower_lacks_the_space(binary, mock):
    with cluster_of(binary, mock, last="max_file_store: 2M, " + buckets.block(mock)) as cluster:
        cluster.start().wait_whole()
        cluster.add("S", subjects=["s.>"], metadata={LOCAL: "0"})
        lead(cluster, "n1")
        with cluster.connect() as js:
            for first in range(1, 3001, 1000):
                fill(js, range(first, first + 1000))
                until("evictions", lambda: all(local_bytes(node) == [0] for node in cluster.nodes))
            assert "are available on server n3" in update(js, metadata={LOCAL: ""})["error"]["description"]


@pytest.mark.fixed_leaders
def test_only_a_deletion_frees_the_bucket(cluster, mock):
    for count in (1, 3):
        edit(cluster, num_replicas=count)
        cluster.settled("S", count)
        until("%d replicas" % count, lambda count=count: len(cluster.holders("S")) == count)
        with cluster.connect() as js:
            expect_messages(js, range(1, 3001))
    cluster.done("STREAM.DELETE.S")
    until("an empty bucket", lambda: not names(mock))


def test_max_remote_holds_for_the_whole_cluster(binary, mock):
    with cluster_of(binary, mock, "1MB") as cluster:
        cluster.start().wait_whole()
        assert "max_remote" in cluster.ask("STREAM.CREATE.S", {"name": "S", "metadata": {LOCAL: "0"}}, "other")["error"]["description"]
        cluster.add("S", subjects=["s.>"], num_replicas=1, placement={"tags": ["n1"]}, metadata={LOCAL: "0"})
        with cluster.connect() as js:
            fill(js, range(1, 2001))
            until("the limit", lambda: "objects_held_up" in findings(cluster["n1"]))
            until("the uploads under way", lambda: usage(js)["remote_bytes"] > 900000)
            expect_messages(js, range(1, 2001))
            assert usage(js)["remote_bytes"] <= 1 << 20
            cluster.add("T", num_replicas=1, placement={"tags": ["n2"]}, metadata={LOCAL: "0"})
            js.store("T", "x" * 500000)
            until("the same limit", lambda: "objects_held_up" in findings(cluster["n2"]))
            cluster.done("STREAM.DELETE.S")
            wait_offloaded(js, stream="T")


def test_a_reload_raises_max_remote(binary, folder, mock):
    accounts = "accounts { A { jetstream { max_remote: 10KB }, users: [{user: a, password: a}] } }\nno_auth_user: a"
    with server_of(binary, folder, mock, more=accounts) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, range(1, 101))
        server.wait_log("the account's max_remote of 10240 bytes is used up")
        assert "Reloaded" in server.reload(server.config.replace("10KB", "1MB"))
        wait_offloaded(js)


def test_max_remote_is_a_tag_in_operator_mode(binary, mock):
    with OperatorSite() as site:
        account = site.account(limits=JETSTREAM)
        node = site.serve(binary, account, text=site.jetstream("one").replace("{", "{ %s," % buckets.block(mock), 1))
        client = site.client(node, account)
        config = {"name": "S", "subjects": ["s"], "metadata": {LOCAL: "0"}}
        assert "max_remote" in client.ask("$JS.API.STREAM.CREATE.S", config)["error"]["description"]
        site.push(node, account.change(tags=["ringbus.max_remote:1mb"]))
        until("the stream", lambda: "config" in client.ask("$JS.API.STREAM.CREATE.S", config))
        assert client.ask("s", {"old": True})["seq"] == 1
        until("the upload", lambda: holding(mock, '"old"'))


def test_limits_count_the_local_bytes(binary, folder, mock):
    with server_of(binary, folder, mock, "max_file_store: 4M") as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "1MB"}, max_bytes=16 << 20)
        assert js.raw("INFO")["reserved_storage"] == 1 << 20
        for first in range(1, 20001, 2000):
            fill(js, range(first, first + 2000))
            wait_offloaded(js, 1 << 20)
        assert (15 << 20) < js.state("S")["bytes"] <= 16 << 20
        assert js.raw("INFO")["storage"] <= 1 << 20


def test_an_outage_is_a_finding_and_ends_at_the_limit(binary, folder, mock):
    with server_of(binary, folder, mock, "max_file_store: 2M", "http: 127.0.0.1:-1") as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        mock.down = True
        fill(js, range(1, 1801))
        until("the finding", lambda: "bucket_failing" in findings(server))
        fill(js, [1801], 500000)
        assert "insufficient resources" in js.store("s.1", "x")
        mock.down = False
        wait_offloaded(js)
        until("its end", lambda: "bucket_failing" not in findings(server))
        fill(js, [1802])


def test_a_server_without_the_block(binary, folder, mock):
    with server_of(binary, folder, mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, range(1, 101))
        wait_offloaded(js)
    with Server(binary, name="n", config='http: 127.0.0.1:-1\njetstream { store_dir: "%s" }' % folder) as server, Js(server) as js:
        until("the finding", lambda: "objects_unreadable" in findings(server))
        assert "cannot be read now" in js.raw("STREAM.MSG.GET.S", {"seq": 1})["error"]["description"]
        assert "needs object_storage" in js.raw("STREAM.CREATE.T", {"name": "T", "metadata": {LOCAL: "0"}})["error"]["description"]
        assert not error_of(update(js, description="still possible"))
        fill(js, [101])
    with server_of(binary, folder, mock) as server, Js(server) as js:
        expect_messages(js, range(1, 102))
