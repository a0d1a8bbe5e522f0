"""The bucket as a backup: --export-store with all servers lost, old backups of a store, and copies of one."""

import json
import math
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from features.jetstream.test_js_stores import restore, run
from harness import buckets
from harness.buckets import LOCAL, expect_messages, fill, holding, names, server_of, wait_manifest, wait_offloaded
from harness.checks import until
from harness.cluster_net import faked_clock
from harness.jetstream import Js
from harness.server import Server


def export(binary, folder, mock, source="bucket:", code=0, **options):
    (folder / "export.conf").write_text("jetstream { %s }" % buckets.block(mock, **options))
    shutil.rmtree(folder / "out", ignore_errors=True)
    return run(binary, "-c", folder / "export.conf", "--export-store", source, folder / "out", code=code)


def plain_server(binary, folder):
    shutil.rmtree(folder / "plain", ignore_errors=True)
    return Server(binary, config='jetstream { store_dir: "%s" }' % (folder / "plain"))


def time_of(name):
    return name.split("/")[-1].split("-")[0]


def lost_server(binary, folder, mock, **options):
    """It had 1 to 3000 without every hundredth; the last ones were on its disk only until the manifest. C has acknowledged 5."""
    seqs = [seq for seq in range(1, 3001) if seq % 100]
    with server_of(binary, folder / "store", mock, **options) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "1MB"}, description="kept")
        js.consumer("S", "C")
        fill(js, range(1, 3001))
        for seq in range(100, 3001, 100):
            assert js.raw("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})["success"]
        for one in js.fetch("S", "C", {"batch": 5}, 5):
            assert js.request(one.reply, "+ACK") is not None
        wait_manifest(mock, js)
        server.stop(signal.SIGKILL)
    mock.drain()
    return seqs


def expect_backup(binary, folder, seqs):
    with plain_server(binary, folder) as server, Js(server) as js:
        state = restore(js, folder / "out/$G/S")
        assert (state["messages"], state["last_seq"]) == (len(seqs), 3000)
        assert js.raw("STREAM.INFO.S")["config"]["description"] == "kept"
        assert js.about("S", "C")["ack_floor"]["stream_seq"] == 5
        expect_messages(js, seqs)


def test_from_the_bucket_alone(binary, folder, mock, oracle):
    seqs = lost_server(binary, folder, mock, key="secret")
    before = dict(mock.objects)
    assert "is encrypted with another key" in export(binary, folder, mock, code=1)
    assert "2970 messages up to 3000, 1 consumers, as of 20" in export(binary, folder, mock, key="secret")
    assert mock.objects == before
    for program in filter(None, (binary, oracle)):
        expect_backup(program, folder, seqs)


def test_from_a_store_and_its_bucket(binary, folder, mock):
    seqs = lost_server(binary, folder, mock)
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        wait_offloaded(js, 1 << 20)
    assert "were not read" in run(binary, "--check-store", folder / "store")
    assert "give the server's configuration with -c" in run(binary, "--export-store", folder / "store", folder / "out", code=1)
    export(binary, folder, mock, folder / "store")
    expect_backup(binary, folder, seqs)


def test_damage_and_refusals(binary, folder, mock):
    lost_server(binary, folder, mock)
    manifest = names(mock, "manifests")[-1]
    mock.objects[manifest[:-34] + "f" * 16 + manifest[-17:]] = mock.objects[manifest][:60]
    holders = holding(mock, "<1>")  # also an object that a larger one has replaced, or whose checksums have these bytes
    for name in holders:
        del mock.objects[name]
    said = export(binary, folder, mock, code=1)
    assert "is damaged" in said and any('object "%s" with messages 1 to' % name in said for name in holders) and "is saved without" in said, said
    with plain_server(binary, folder) as server, Js(server) as js:
        assert restore(js, folder / "out/$G/S")["last_seq"] == 3000
    assert "no manifest" in export(binary, folder, mock, code=1, prefix="other")
    assert "not the name of a manifest" in export(binary, folder, mock, "bucket:x", code=1)
    assert "give it with -c" in run(binary, "--export-store", "bucket:", folder / "none", code=1)
    mock.fail("AccessDenied", math.inf, "GET")
    assert "AccessDenied" in export(binary, folder, mock, code=1)


def test_the_newest_stream_of_a_name_gets_its_folder(binary, folder, mock):
    for count in range(1, 6):
        shutil.rmtree(folder / "store", ignore_errors=True)
        with server_of(binary, folder / "store", mock) as server, Js(server) as js:
            js.stream("S", metadata={LOCAL: "0"})
            fill(js, range(1, count + 1))
            filled = "%016x" % time.time_ns()
            js.consumer("S", "C")
            until("a manifest", lambda: any(time_of(name) > filled for name in names(mock, "manifests")))  # noqa: B023
            server.stop(signal.SIGKILL)
    export(binary, folder, mock)
    saved = [json.loads((folder / "out/$G" / name / "backup.json").read_text()) for name in ("S", "S+2", "S+3", "S+4", "S+5")]
    assert [one["state"]["messages"] for one in saved] == [5, 4, 3, 2, 1]


@pytest.mark.parametrize("held", ["manifests/", "objects/"])
def test_beside_a_leader_that_replaces_what_it_reads(binary, folder, mock, held):
    seqs = lost_server(binary, folder, mock)
    with server_of(binary, folder / "store", mock) as server, Js(server) as js, ThreadPoolExecutor() as threads:
        wait_offloaded(js, 1 << 20)
        wait_manifest(mock, js)
        mock.reset_counts()
        mock.fail("hold", 1, "GET", held)
        exporting = threads.submit(export, binary, folder, mock)
        until("the export waits", lambda: any(one.verb == "GET" and held in one.name for one in mock.requests))
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": 7})["success"]
        until("the object is rewritten", lambda: not holding(mock, "<7>x"))
        mock.release()
        assert "2969 messages up to 3000, 1 consumers" in exporting.result()
    expect_backup(binary, folder, [seq for seq in seqs if seq != 7])


def test_a_manifest_has_each_key_while_they_change(binary, folder, mock):
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "64KB"}, max_msgs_per_subject=1)
        mock.delay = 0.02
        fill(js, range(1, 501), subject=lambda seq: "s.%d" % (seq % 500))
        wait_manifest(mock, js)
        seen, first = set(), 501
        while len(seen) < 5:
            fill(js, range(first, first + 400), subject=lambda seq: "s.%d" % (seq % 500))
            first += 400
            seen.update(names(mock, "manifests"))
        server.stop(signal.SIGKILL)
    assert ": 500 messages" in export(binary, folder, mock)
    assert json.loads((folder / "out/$G/S/backup.json").read_text())["state"]["last_seq"] > 500


@pytest.mark.parametrize("ahead_s", [0, pytest.param(30, marks=pytest.mark.part("crash"))], ids=["one_clock", "first_clock_ahead"])
def test_an_old_backup_deletes_nothing_that_a_newer_manifest_has(binary, folder, mock, ahead_s):
    first = server_of(binary, folder / "store", mock)
    if ahead_s:
        first.launcher = ("env", *faked_clock(), "FAKETIME=+%d" % ahead_s)
    with first as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, range(1, 101))
        wait_offloaded(js)
    shutil.copytree(folder / "store", folder / "old")
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        fill(js, range(101, 201))
        wait_offloaded(js)
        until("a manifest of all", lambda: max(map(time_of, names(mock, "manifests")), default="") >= min(map(time_of, holding(mock, "<200>"))))
    newer = names(mock, "manifests")[-1]
    before = names(mock, "objects")
    with server_of(binary, folder / "old", mock) as server, Js(server) as js:
        server.wait_log('it does not know the manifest "%s"' % newer)
        assert js.raw("STREAM.PURGE.S")["purged"] == 100
        fill(js, [101])
        wait_offloaded(js)
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": 101})["success"]
        until("its own object to go", lambda: names(mock, "objects") == before)
    assert ": 200 messages" in export(binary, folder, mock, "bucket:" + newer)


def test_a_copy_moves_to_its_own_prefix(binary, folder, mock):
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, range(1, 101))
        wait_offloaded(js)
    before = names(mock)
    with server_of(binary, folder / "store", mock, prefix="copy") as server, Js(server) as js:
        expect_messages(js, range(1, 101))
        until("its own objects", lambda: buckets.stored_bytes(mock, "copy") >= 100000)
        wait_manifest(mock, js, "copy")
        assert js.raw("STREAM.DELETE.S")["success"]
        until("the deletion", lambda: not names(mock, "objects", "copy"))
    assert names(mock) == before
