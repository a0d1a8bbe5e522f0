"""Recovery in place, what deletions and purges keep for it, and the command that lists the bucket."""

import math
import os
import re
import shutil
import signal
import time

import pytest

from features.objects.test_objects_cluster import cluster_of, local_bytes
from harness import buckets
from harness.buckets import (ADMIN, LOCAL, command, expect_messages, fill, findings, holding, info, names, recover, saved, server_of,
                             stored_bytes, usage, wait_offloaded)
from harness.checks import until
from harness.jetstream import Js, restart
from harness.server import Server

NONE_LOCAL = {LOCAL: "0"}
KEEPS = {"keep_deleted": None}


def admin_of(server):
    return Js(server, user="sys", **{"pass": "sys"})


def new_server(binary, folder, mock, **options):
    shutil.rmtree(folder / "store", ignore_errors=True)
    return server_of(binary, folder / "store", mock, more=ADMIN, **options)


def states(answer):
    return {one["stream"]: one["state"] for one in answer["streams"]}


def test_a_lost_server_twice(binary, folder, mock):
    seqs = [seq for seq in range(1, 3001) if seq % 100]
    with new_server(binary, folder, mock, key="secret") as server, Js(server) as js:
        js.stream("S", metadata=NONE_LOCAL, allow_msg_ttl=True, duplicate_window=3600 * 10**9)
        js.consumer("S", "C")
        fill(js, range(1, 3000))
        assert js.store("s.last", "x", {"Nats-Msg-Id": "once", "Other": "y"}) == '{"stream":"S","seq":3000}'
        for seq in range(100, 3000, 100):
            assert js.raw("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})["success"]
        for one in js.fetch("S", "C", {"batch": 6}, 6)[:5]:
            assert js.request(one.reply, "+ACK") is not None
        saved(js)
        before = info(js)
        server.kill()
    mock.reset_counts()
    with new_server(binary, folder, mock, key="secret") as server, Js(server) as js, admin_of(server) as admin:
        answer = recover(admin)
        assert states(answer) == {"S": "recovered"} and answer["read_bytes"] < stored_bytes(mock) / 20
        assert all(info(js)[part] == before[part] for part in ("state", "config", "created")) and usage(js)["local_bytes"] == 0
        assert not [one for one in mock.requests if one.verb == "PUT" and "/objects/" in one.name]
        assert [js.about("S", "C")[key] for key in ("num_ack_pending", "num_pending")] == [1, len(seqs) - 5]
        assert js.store("s.last", "x", {"Nats-Msg-Id": "once"}) == '{"stream":"S","seq":3000,"duplicate": true}'
        assert states(recover(admin)) == {"S": "existing"}
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": 3000})["success"]
        fill(js, range(3001, 3011))
        saved(js)
        server.kill()
    with new_server(binary, folder, mock, key="secret") as server:
        with admin_of(server) as admin:
            assert states(recover(admin, account="$G", stream="S")) == {"S": "recovered"}
        restart(server)
        with Js(server) as js:
            expect_messages(js, [*seqs, *range(3001, 3011)])
            assert js.raw("STREAM.DELETE.S")["success"]
            until("an empty bucket", lambda: not names(mock))


def test_a_lost_cluster_with_queues_and_keys(binary, mock):
    with cluster_of(binary, mock, max_remote="1G, backup: true") as cluster:
        cluster.start().wait_whole()
        cluster.add("S", subjects=["s.>"], metadata=NONE_LOCAL)
        cluster.add("JOBS", subjects=["jobs.>"], retention="workqueue")
        cluster.add("KV_K", subjects=["k.>"], max_msgs_per_subject=1, num_replicas=1)
        with cluster.connect() as js:
            fill(js, range(1, 501))
            js.consumer("JOBS", "W", filter_subject="jobs.do")
            for number in range(10):
                js.store("jobs.do", str(number))
                js.store("k.%d" % (number % 2), str(number))
            for one in js.fetch("JOBS", "W", {"batch": 4}, 4):
                assert js.request(one.reply, "+ACK") is not None
            saved(js, "S", "JOBS", "KV_K")
        cluster.stop(signal.SIGKILL)
    with cluster_of(binary, mock, max_remote="1G, backup: true") as cluster:
        cluster.start().wait_whole()
        with cluster.connect("sys") as admin:
            assert states(recover(admin)) == dict.fromkeys(("S", "JOBS", "KV_K"), "recovered")
        cluster.settled("JOBS", 3)
        leader = cluster.settled("S", 3)[0]
        until("three copies", lambda: list(cluster.holders("S").values()) == [500] * 3)
        assert all(0 in local_bytes(node) for node in cluster.nodes)
        with cluster.connect() as js:
            assert usage(js, "KV_K")["local_bytes"] == js.state("KV_K")["bytes"] and js.state("KV_K")["messages"] == 2
        cluster.kill(leader)
        cluster.wait_whole()
        with cluster.connect() as js:
            expect_messages(js, range(1, 501))
            assert [one.body for one in until("the jobs", lambda: js.fetch("JOBS", "W", {"batch": 6}, 6))] == [b"%d" % n for n in range(4, 10)]


def test_refused_while_the_owner_writes(binary, folder, mock):
    with new_server(binary, folder, mock) as first, Js(first) as js, new_server(binary, folder / "second", mock) as second, admin_of(second) as admin:
        js.stream("S", metadata=NONE_LOCAL)
        fill(js, range(1, 11))
        saved(js)
        answer = recover(admin)
        assert "1 of 1" in answer["error"]["description"] and "still writes" in answer["streams"][0]["reason"]
        history = names(mock, "manifests")[0].split("/")[2]
        assert re.search(history + r" +owned .* 10 +n +\$G +S\n", command(binary, folder, mock, "list"))
        assert "which runs" in command(binary, folder, mock, "remove", history, code=1)
        assert "unknown field" in admin.raw("META.RECOVER", {"steam": "S"})["error"]["description"]
        assert "no such stream" in recover(admin, stream="T")["error"]["description"]
        assert "No damage found" in command(binary, folder, mock, "verify", history)
        first.kill()
        mock.damage(names(mock, "objects")[0], 100)
        assert "is damaged" in command(binary, folder, mock, "verify", code=1)
        until("the mark's end", lambda: " unowned " in command(binary, folder, mock, "list"))
        assert "Removed" in command(binary, folder, mock, "remove", history) and not names(mock)


def test_a_kill_and_a_missing_object(binary, folder, mock):
    with new_server(binary, folder, mock) as server, Js(server) as js:
        js.stream("S", metadata=NONE_LOCAL)
        for first in (1, 101, 201):
            fill(js, range(first, first + 100))
            wait_offloaded(js)
        saved(js)
        server.kill()
    (lost,) = holding(mock, "<150>x")
    del mock.objects[lost]
    with new_server(binary, folder, mock) as server:
        held = mock.fail("hold", math.inf, "GET", lost)
        with admin_of(server) as admin, Js(server) as js:
            admin.publish("$JS.API.META.RECOVER", "", reply=admin.inbox())
            until("the job waits", lambda: any(one.name == lost and one.verb == "GET" for one in mock.requests))
            assert "being recovered" in js.raw("STREAM.CREATE.S", {"name": "S"})["error"]["description"]
        held.count = 0
        restart(server)
        with admin_of(server) as admin, Js(server) as js:
            assert js.raw("STREAM.NAMES")["total"] == 0
            assert lost + '" is missing; with "allow_loss"' in recover(admin)["streams"][0]["reason"]
            (one,) = recover(admin, allow_loss=True)["streams"]
            assert one["lost_messages"] > 0 and one["messages"] + one["lost_messages"] == 300 == js.state("S")["last_seq"]


def test_a_mirror_notices_sequences_that_are_used_again(binary, folder, mock):
    with new_server(binary, folder, mock, **KEEPS) as server, Js(server) as js, admin_of(server) as admin:
        js.stream("S", metadata=NONE_LOCAL)
        assert "config" in js.raw("STREAM.CREATE.COPY", {"name": "COPY", "sources": [{"name": "S"}]})
        fill(js, range(1, 11))
        saved(js)
        refused = mock.fail("AccessDenied", math.inf, "PUT", "/objects/")
        fill(js, range(11, 21))
        until("the copy", lambda: js.state("COPY")["messages"] == 20)
        assert js.raw("STREAM.DELETE.S")["success"]
        refused.count = 0
        assert states(recover(admin, stream="S")) == {"S": "recovered"}
        fill(js, range(11, 16), 10)
        until("the new messages, and no repeat", lambda: js.state("COPY")["messages"] == 25)


def test_a_purge_and_a_deletion_keep_the_last_manifest(binary, folder, mock):
    with new_server(binary, folder, mock, **KEEPS) as server:
        with Js(server) as js:
            js.stream("S", metadata=NONE_LOCAL)
            fill(js, range(1, 501))
            saved(js)
            assert js.raw("STREAM.PURGE.S")["purged"] == 500
            fill(js, range(501, 511))
            saved(js)
            until("the kept objects", lambda: usage(js).get("kept_bytes", 0) > 500_000)
        restart(server, signal.SIGTERM)
        with Js(server) as js:
            assert js.raw("STREAM.DELETE.S")["success"]
        listed = until("the mark", lambda: " deleted " in (text := command(binary, folder, mock, "list")) and text)
        restart(server)
        with Js(server) as js, admin_of(server) as admin:
            assert "no such stream" in recover(admin)["error"]["description"]
            assert states(recover(admin, manifest=listed.split()[-1])) == {"S": "recovered"}
            expect_messages(js, range(1, 501))
            assert holding(mock, "<505>x") and js.raw("STREAM.MSG.DELETE.S", {"seq": 7})["success"]
            until("the erasure ends the keeping", lambda: not holding(mock, "<7>x") and not holding(mock, "<505>x"))


def test_what_is_kept_has_a_time_and_a_bound(binary, folder, mock):
    accounts = "accounts { A { jetstream { max_remote: 1MB }, users: [{user: a, password: a}] } }"
    with server_of(binary, folder / "store", mock, more=accounts, keep_deleted="6s") as server, Js(server, user="a", **{"pass": "a"}) as js:
        for number in range(3):
            js.stream("S", metadata=NONE_LOCAL)
            js.store("s.a", "stream %d" % number + "x" * 400_000)
            saved(js)
            assert js.raw("STREAM.DELETE.S")["success"]
        deleted = time.monotonic()
        until("room for the newer ones", lambda: not holding(mock, "stream 0"))
        assert (holding(mock, "stream 2") or time.monotonic() > deleted + 5) and until("their time", lambda: not mock.objects)
        assert time.monotonic() > deleted + 5


def test_a_copy_of_the_store_deletes_nothing(binary, folder, mock):
    with new_server(binary, folder, mock) as first, Js(first) as js:
        js.stream("S", metadata=NONE_LOCAL)
        fill(js, range(1, 101))
        wait_offloaded(js)
        saved(js)
        os.kill(first.pid, signal.SIGSTOP)
        shutil.copytree(folder / "store", folder / "copy")
        os.kill(first.pid, signal.SIGCONT)
        with server_of(binary, folder / "copy", mock, more=ADMIN) as copy, Js(copy) as trial:
            until("the findings", lambda: all("store_copied" in findings(one) for one in (first, copy)))
            assert js.raw("STREAM.PURGE.S", {"seq": 101})["purged"] == 100
            saved(js)
            saved(js)
            expect_messages(trial, range(1, 101))
            assert trial.raw("STREAM.DELETE.S")["success"]
        until("its end", lambda: "store_copied" not in findings(first))
        assert " deleted " not in command(binary, folder, mock, "list")


@pytest.mark.part("migration")
def test_objects_of_the_last_release_are_read_whole(binary, folder, mock):
    last_release = os.environ.get("PREVIOUS_SERVER") or pytest.skip("PREVIOUS_SERVER, of the release before, is not set")
    block = mock.block(prefix="prod", upload_interval="100ms")
    with Server(last_release, config='jetstream { store_dir: "%s/old", %s }' % (folder, block)) as server, Js(server) as js:
        js.stream("S", metadata=NONE_LOCAL)
        fill(js, range(1, 501))
        buckets.wait_manifest(mock, js)
        server.kill()
    with new_server(binary, folder, mock) as server, Js(server) as js, admin_of(server) as admin:
        assert recover(admin)["read_bytes"] > 500_000 and usage(js)["local_bytes"] == 0
        expect_messages(js, range(1, 501))
