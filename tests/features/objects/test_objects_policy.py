"""What the operator sets for all streams, the scrub, and the lead of a server without the bucket."""

import math
from pathlib import Path

import pytest

from features.objects.test_objects_cluster import cluster_of, lead
from harness import buckets
from harness.buckets import LOCAL, expect_messages, fill, findings, holding, info, metric, names, saved, server_of, update, usage, wait_offloaded
from harness.checks import until
from harness.jetstream import Js
from harness.operators import OperatorSite
from harness.server import try_config
from harness.tokens import JETSTREAM

BACKUP = "ringbus.backup"


def settings(js, stream):
    return {key: value for key, value in info(js, stream)["config"]["metadata"].items() if key.startswith("ringbus.")}


def test_defaults_of_a_server_without_accounts(binary, folder, mock):
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        js.stream("OLD")
        js.store("old.a", "from before")
        assert "config" in update(js, "OLD", sealed=True)
        assert "Reloaded" in server.reload(server.config.replace("object_storage {", 'object_storage { backup: true, local_age: "7d", local_bytes: 1.5GB,'))
        wanted = {BACKUP: "true", LOCAL: "1536MB", "ringbus.local_age": "168h0m0s"}
        until("the older stream", lambda: settings(js, "OLD") == wanted and holding(mock, "from before"))
        js.stream("S", metadata={LOCAL: "1MB"})
        js.stream("Q", retention="workqueue")
        js.stream("M", storage="memory")
        assert [settings(js, name) for name in "SQM"] == [wanted | {LOCAL: "1MB"}, {BACKUP: "true"}, {}]
        assert "cannot be turned off" in update(js, "Q", metadata={BACKUP: "false"})["error"]["description"]


def test_defaults_reach_the_streams_of_a_cluster(binary, mock):
    with cluster_of(binary, mock) as cluster:
        cluster.start().wait_whole()
        cluster.add("S", subjects=["s.>"])
        for node in cluster.nodes:
            assert "Reloaded" in node.reload(node.config.replace("max_remote: 1G", "max_remote: 1G, backup: true"))
        with cluster.connect() as js:
            fill(js, range(1, 11))
            until("the backup", lambda: holding(mock, "<10>x") and settings(js, "S") == {BACKUP: "true"})


def test_defaults_as_tags(binary, mock):
    with OperatorSite() as site:
        account = site.account(limits=JETSTREAM, tags=["ringbus.max_remote:1mb", "ringbus.backup:true", "ringbus.local_age:2d"])
        node = site.serve(binary, account, text=site.jetstream("one").replace("{", "{ %s," % buckets.block(mock), 1))
        metadata = site.client(node, account).ask("$JS.API.STREAM.CREATE.S", {"name": "S"})["config"]["metadata"]
        assert (metadata[BACKUP], metadata["ringbus.local_age"]) == ("true", "48h0m0s")


@pytest.mark.parametrize(("block", "account", "words"), [("", "backup: true", "need max_remote"), ("backup: true,", "", "each account's jetstream block"),
                                                         ("", 'max_remote: 1G, local_age: "0s"', "positive duration")])
def test_wrong_defaults(binary, folder, mock, block, account, words):
    (folder / "t.conf").write_text("jetstream { %s }\naccounts { A { jetstream { %s } } }" % (mock.block().replace("{", "{" + block), account))
    code, said = try_config(binary, "t.conf", folder)
    assert code == 1 and words in said


def test_a_backup_keeps_all_on_the_disk(binary, folder, mock):
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0", BACKUP: "true"})
        fill(js, range(1, 501))
        wait_offloaded(js)
        assert "config" in update(js, metadata={LOCAL: ""})
        until("the recall", lambda: usage(js)["local_bytes"] == js.state("S")["bytes"])
        fill(js, range(501, 601))
        saved(js)
        assert holding(mock, "<1>x") and holding(mock, "<600>x")
        mock.down = True
        expect_messages(js, range(1, 601))
        until("the finding", lambda: "backup_overdue" in findings(server) and metric(server, "ringbus_stream_backup_lag_seconds") >= 10)
        mock.down = False
        until("its end", lambda: "backup_overdue" not in findings(server))
        assert "config" in update(js, metadata={BACKUP: ""})
        until("an empty bucket", lambda: not names(mock))


def test_the_scrub_finds_missing_objects(binary, folder, mock):
    with server_of(binary, folder / "store", mock, settings="scrub_interval: 1s") as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        js.stream("B", metadata={BACKUP: "true"})
        js.store("s.a", "only remote")
        js.store("b.a", "also local")
        wait_offloaded(js)
        saved(js, "S", "B")
        for text in ("only remote", "also local"):
            del mock.objects[holding(mock, text)[0]]
        until("the repair, and the finding", lambda: holding(mock, "also local") and "objects_unreadable" in findings(server))
        assert metric(server, "ringbus_scrub_objects_total") >= 2 and metric(server, "ringbus_scrub_faults_total") >= 2


@pytest.mark.fixed_leaders
def test_the_scrub_repairs_from_a_replica(binary, mock):
    with cluster_of(binary, mock, last='scrub_interval: "1s"') as cluster:
        cluster.start().wait_whole()
        cluster.add("S", subjects=["s.>"])
        lead(cluster, "n1")
        with cluster.connect() as js:
            fill(js, range(1, 101))
        cluster["n3"].stop()
        (segment,) = (path for path in Path(cluster["n3"].config.split('store_dir: "')[1].split('"')[0].replace("STORE", str(cluster.folder))).rglob("*.seg")
                      if b"<50>x" in path.read_bytes())
        segment.write_bytes(segment.read_bytes().replace(b"<50>x", b"<50>y"))
        cluster.start("n3")
        until("the fault", lambda: metric(cluster["n3"], "ringbus_scrub_faults_total") == 1)
        until("the repair", lambda: any(b"<50>x" in path.read_bytes() for path in segment.parent.glob("*.seg")))
        until("whole passes", lambda: metric(cluster["n3"], "ringbus_scrub_read_bytes_total") > 200_000)
        assert metric(cluster["n3"], "ringbus_scrub_faults_total") == 1


@pytest.mark.fixed_leaders
def test_a_leader_that_loses_its_access_gives_the_lead_away(binary, mock):
    with cluster_of(binary, mock) as cluster:
        cluster.start().wait_whole()
        cluster.add("S", subjects=["s.>"], metadata={LOCAL: "0"})
        leader = cluster.settled("S", 3)[0]
        with cluster.connect() as js:
            fill(js, range(1, 101))
            wait_offloaded(js)
            assert "Reloaded" in cluster[leader].reload(cluster[leader].config.replace(mock.access_key, "outdated"))
            until("another leader", lambda: cluster.settled("S", 3)[0] != leader)
            expect_messages(js, range(1, 101))


def test_a_refused_upload_is_not_thrown_away(binary, folder, mock):
    refused = mock.fail("AccessDenied", math.inf, "PUT", "/objects/")
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, [1])
        server.wait_log("AccessDenied")
        refused.count = 0
        wait_offloaded(js)
        assert len({one.name for one in mock.requests if "/objects/" in one.name}) == 1
