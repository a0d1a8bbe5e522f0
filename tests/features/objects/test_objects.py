"""One server with old messages in a bucket: they are served, limited, removed and brought back as if they were local."""

import json
import math
import re
import signal
from pathlib import Path

import pytest

from harness import buckets, timing
from harness.buckets import LOCAL, body_of, expect_messages, fill, holding, names, server_of, update, usage, wait_offloaded
from harness.checks import until
from harness.jetstream import Js, restart
from harness.js_servers import error_of
from support import s3

NONE_LOCAL = {LOCAL: "0"}


@pytest.fixture
def server(binary, folder, mock):
    with server_of(binary, folder, mock) as running:
        yield running


@pytest.fixture
def js(server):
    with Js(server) as connected:
        yield connected


def offloaded(js, count=1000, size=1000, **config):
    """The limit comes last. Otherwise a slow publisher leaves small objects, and their merge fills the cache and takes requests."""
    js.stream("S", **config)
    fill(js, range(1, count + 1), size)
    assert not error_of(update(js, metadata=NONE_LOCAL))
    return wait_offloaded(js)


def one_object(js, mock, count):
    """The name of the object that has all messages."""
    offloaded(js, count)
    name, = names(mock, "objects")
    return name


def wait_freed(folder):
    until("freed files", lambda: sum(path.stat().st_blocks * 512 for path in folder.rglob("*.seg")) < 1 << 20, not_yet=FileNotFoundError)


@pytest.mark.parametrize("sig", [signal.SIGTERM, signal.SIGKILL], ids=["stop", "kill"])
def test_old_messages_leave_the_disk(server, js, folder, mock, sig):
    js.stream("S", metadata={LOCAL: "256KB"})
    fill(js, range(1, 6001))
    now = wait_offloaded(js, 256 << 10)
    assert now["local_bytes"] >= 128 << 10 and now["remote_bytes"] >= 6000 * 1000, now
    wait_freed(folder)
    mock.down = True  # a start, an info and a publish need no download
    restart(server, sig)
    with Js(server) as again:
        assert again.state("S")["messages"] == 6000
        fill(again, [6001])
        mock.down = False
        expect_messages(again, range(1, 6002))
        assert [seq for seq, _ in buckets.replay(again, 857, filter_subject="s.3")] == list(range(3, 6002, 7))


def test_by_age(js):
    js.stream("S", metadata={"ringbus.local_age": "1h"})
    fill(js, range(1, 101))
    assert wait_offloaded(js, math.inf)["local_bytes"] == js.state("S")["bytes"]
    assert not error_of(update(js, metadata={"ringbus.local_age": "1ms"}))
    wait_offloaded(js)
    expect_messages(js, range(1, 101))


@pytest.mark.parametrize("size", [1000, 900000])
def test_a_get_takes_one_request(js, mock, size):
    offloaded(js, 4000000 // size, size, allow_direct=True)
    for seq, is_direct in ((2, False), (4000000 // size, True)):
        mock.reset_counts()
        body = js.request("$JS.API.DIRECT.GET.S", json.dumps({"seq": seq})).body.decode() if is_direct else js.message("S", seq)["data"]
        assert body == body_of(seq, size)
        assert mock.counts["GET"] <= 1 and mock.sent_bytes <= size + (1 << 20)


@pytest.mark.parametrize("is_direct", [False, True], ids=["api", "direct"])
def test_hot_keys_need_no_further_download(server, js, mock, is_direct):
    """The stream has more blocks than the cache, and each has two of the keys."""
    def get(seq):
        return js.request("$JS.API.DIRECT.GET.S", json.dumps({"seq": seq})).body.decode() if is_direct else js.message("S", seq)["data"]

    count, size, keys = 2800, 25000, range(1, 2800, 10)
    offloaded(js, count, size, allow_direct=True)
    assert all(get(seq) == body_of(seq, size) for seq in 2 * list(keys))
    expect_messages(js, range(1, count + 1), size)
    mock.fail("AccessDenied", math.inf, "GET")
    assert all(get(seq) == body_of(seq, size) for seq in keys)
    assert js.raw("STREAM.MSG.DELETE.S", {"seq": 1, "no_erase": True})["success"]
    assert error_of(js.raw("STREAM.MSG.GET.S", {"seq": 1})) == 10037


@pytest.mark.timed
def test_a_replay_gets_several_blocks_with_a_request(js, mock):
    """Damage in one of those costs only that block."""
    offloaded(js, 1200, 50000)
    name, = holding(mock, "<1000>")
    mock.damage(name, mock.objects[name].index(b"<1000>"))
    mock.delay = 0.2
    js.consumer("S", "C", ack_policy="none")
    pull = js.begin("S", "C", {"batch": 1200})
    seqs = [int(one.reply.split(".")[5]) for one in js.collect(pull, 1190, timing.LIMIT)]
    assert seqs == sorted(set(seqs)) and 1000 not in seqs and all(abs(seq - 1000) < 10 for seq in set(range(1, seqs[-1])) - set(seqs))
    ranges = [one.headers["range"].removeprefix("bytes=").split("-") for one in list(mock.requests) if "range" in one.headers]
    assert max(int(last) - int(first) for first, last in ranges) > 1 << 20


def test_compression(js, mock):
    assert offloaded(js, compression="s2")["remote_bytes"] < 100000
    expect_messages(js, range(1, 1001))


@pytest.mark.parametrize("config, words", [
    ({"storage": "memory"}, "needs file storage"), ({"retention": "workqueue"}, "needs limits retention"),
    ({"retention": "interest"}, "needs limits retention"), ({"metadata": {LOCAL: "10 apples"}}, "must be a size"),
    ({"metadata": {LOCAL: "-1"}}, "must be a size"), ({"metadata": {LOCAL: "9999999EB"}}, "must be a size"),
    ({"metadata": {"ringbus.local_age": "0s"}}, "must be a positive duration")])
def test_refusals(js, config, words):
    error = js.raw("STREAM.CREATE.S", {"name": "S", "metadata": NONE_LOCAL, **config})["error"]
    assert "ringbus.local_" in error["description"] and words in error["description"]


@pytest.mark.parametrize("key, typed, stored", [
    (LOCAL, "10 GiB", "10GB"), (LOCAL, "1.5GB", "1536MB"), (LOCAL, '"512B"', "512"), (LOCAL, "10Gi", "10Gi"), ("ringbus.local_age", "7d", "168h0m0s"),
    ("ringbus.local_age", "24H", "24h0m0s"), ("ringbus.local_age", "90m", "90m"), ("ringbus.read_after_write", "False", "false")])
def test_typed_value_is_stored_as_each_release_reads_it(js, key, typed, stored):
    for verb in ("CREATE", "CREATE", "UPDATE"):
        assert js.raw("STREAM.%s.S" % verb, {"name": "S", "metadata": {key: typed}})["config"]["metadata"][key] == stored


def test_misspelt_key_is_refused_with_the_right_spelling(js):
    js.stream("S", metadata={"ringbus_owner": "me", "local_bytes": "any", "ringbus_local_bytes2": "any"})
    for key in ("Ringbus.local_bytes", "RINGBUS.LOCAL_BYTES", " ringbus.local_bytes", "ringbus_local_bytes", "ringbus.localBytes", "ringbus.local-bytes\u00a0"):
        for request in ("CREATE.T", "UPDATE.S"):
            error = js.raw("STREAM." + request, {"name": request[-1], "metadata": {key: "0"}})["error"]
            assert 'is misspelt; write "ringbus.local_bytes"' in error["description"]

    def consumer(metadata):
        return js.raw("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": {"durable_name": "c", "ack_policy": "explicit", "metadata": metadata}})

    assert 'write "ringbus.order_by"' in consumer({"ringbus_order_by": "1"})["error"]["description"]
    assert '"60/m" has another period' in consumer({"ringbus.max_deliver_rate": "60/m"})["error"]["description"]
    assert consumer({"ringbus.max_deliver_rate": "1.5k/s"})["config"]["metadata"]["ringbus.max_deliver_rate"] == "1500"


def test_on_and_off(server, js, mock):
    js.stream("S")
    fill(js, range(1, 3001))
    assert js.raw("STREAM.MSG.DELETE.S", {"seq": 9})["success"]
    seqs = [seq for seq in range(1, 3001) if seq != 9]
    for _ in range(2):
        assert not error_of(update(js, metadata=NONE_LOCAL))
        wait_offloaded(js)
        assert not error_of(update(js, metadata={LOCAL: ""}))
        until("an empty bucket", lambda: not names(mock) and "object_storage" not in buckets.info(js))
    mock.down = True
    restart(server)
    with Js(server) as again:
        expect_messages(again, seqs)


def test_off_is_refused_without_space(binary, folder, mock):
    with server_of(binary, folder, mock, "max_file_store: 2M") as server, Js(server) as js:
        js.stream("S", metadata=NONE_LOCAL, max_bytes=1 << 30)
        for first in range(1, 5001, 1000):
            fill(js, range(first, first + 1000))
            wait_offloaded(js)
        assert "insufficient storage resources to bring back" in update(js, metadata={LOCAL: ""}, max_bytes=-1)["error"]["description"]
        expect_messages(js, range(1, 5001))


# ---------------------------------------------------------------- gone means gone

def test_limits_and_purges_free_the_bucket(js, mock):
    js.stream("S", metadata=NONE_LOCAL, max_msgs=1000)
    for first in range(1, 3001, 500):
        fill(js, range(first, first + 500))
        wait_offloaded(js)
    until("deleted objects", lambda: not holding(mock, "<1>") and not holding(mock, "<1500>"))
    assert js.raw("STREAM.PURGE.S", {"keep": 20})["purged"] == 980
    until("a rewritten object", lambda: buckets.stored_bytes(mock) < 50000)
    expect_messages(js, range(2981, 3001))
    assert js.raw("STREAM.PURGE.S")["success"]
    until("no objects", lambda: not names(mock, "objects"))
    assert js.raw("STREAM.DELETE.S")["success"]
    until("an empty bucket", lambda: not names(mock))


def test_the_mark_of_a_server_goes_with_its_last_stream(js, mock):
    js.stream("S", metadata=NONE_LOCAL)
    until("the only manifest", lambda: usage(js).get("manifest"))
    until("a mark", lambda: mock.names("prod/owners/"))
    assert js.raw("STREAM.DELETE.S")["success"]
    until("an empty bucket", lambda: not mock.names())


def test_the_mark_of_a_server_stays_while_a_write_may_arrive(js, mock):
    mock.fail("hold", verb="PUT", name="/manifests/")
    js.stream("S", metadata=NONE_LOCAL)
    name = until("an upload", lambda: next((one.name for one in list(mock.requests) if one.verb == "PUT" and "/manifests/" in one.name), None))
    assert js.raw("STREAM.DELETE.S")["success"]
    until("the deletion of that name", lambda: any(one.verb == "DELETE" and one.name == name for one in list(mock.requests)))
    mock.reset_counts()
    until("further marks", lambda: sum(one.verb == "PUT" and "/owners/" in one.name for one in list(mock.requests)) >= 4)


def test_sparse_objects_are_rewritten(js, mock):
    offloaded(js, 1400)
    for subject in range(1, 7):
        assert js.raw("STREAM.PURGE.S", {"filter": "s.%d" % subject})["purged"] == 200
    until("rewritten objects", lambda: buckets.stored_bytes(mock) < 2 * 200 * 1100)
    expect_messages(js, range(7, 1401, 7))


def test_small_objects_are_merged(js, mock):
    js.stream("S", metadata=NONE_LOCAL)
    for seq in range(1, 13):
        fill(js, [seq])
        wait_offloaded(js)
    until("few objects", lambda: len(names(mock, "objects")) < 8)
    expect_messages(js, range(1, 13))


def test_an_erased_message_leaves_the_bucket(js, mock):
    offloaded(js)
    assert holding(mock, "<500>") and js.raw("STREAM.MSG.DELETE.S", {"seq": 500})["success"]
    until("the erasure", lambda: not holding(mock, "<500>"))
    expect_messages(js, [seq for seq in range(1, 1001) if seq != 500])


def test_an_erasure_during_the_upload(js, mock):
    js.stream("S")
    fill(js, range(1, 11))
    mock.fail("hold", verb="PUT", name="objects/")
    assert not error_of(update(js, metadata=NONE_LOCAL))
    until("an upload", lambda: [one for one in list(mock.requests) if "objects/" in one.name])
    assert js.raw("STREAM.MSG.DELETE.S", {"seq": 5})["success"]
    mock.release()
    wait_offloaded(js)
    until("the erasure", lambda: holding(mock, "<4>") and not holding(mock, "<5>"))


def test_a_deletion_outlasts_an_outage_and_a_kill(server, js, mock):
    offloaded(js)
    mock.objects[stranger := names(mock, "objects")[0][:-1] + "x"] = b"not of this stream"
    mock.down = True
    assert js.raw("STREAM.DELETE.S")["success"]
    restart(server)
    mock.down = False
    until("the deletion", lambda: names(mock, "objects") == [stranger] and not names(mock, "manifests"))


def test_deletions_outlast_their_shards(binary, folder, mock):
    with server_of(binary, folder, mock, more="shards: 32\nbalance_shards: false") as server, Js(server) as js:
        for name in "ABCDEFGH":
            js.stream(name, subjects=[name], metadata=NONE_LOCAL)
            js.request(name, "old")
            wait_offloaded(js, stream=name)
        mock.down = True
        for name in "ABCDEFGH":
            assert js.raw("STREAM.DELETE." + name)["success"]
    assert len({path.parent for path in folder.rglob("streams")}) == 32 and len(names(mock, "objects")) >= 8
    with server_of(binary, folder, mock, more="shards: 1") as server:
        until("one home", lambda: len(list(folder.rglob("streams"))) == 1, not_yet=FileNotFoundError)
        server.stop(signal.SIGKILL)
        mock.down = False
        server.start()
        until("the deletions", lambda: not names(mock, "objects") and not names(mock, "manifests"))


def test_a_mirror_waits_for_the_bucket(js, mock):
    offloaded(js, 3000)
    fault = mock.fail("AccessDenied", math.inf)
    js.stream("M", subjects=[], mirror={"name": "S"}, metadata=NONE_LOCAL)
    assert error_of(js.raw("STREAM.MSG.GET.S", {"seq": 1}, seconds=timing.LIMIT))
    assert buckets.info(js, "M")["state"]["messages"] == 0
    fault.count = 0
    until("the mirror", lambda: buckets.info(js, "M")["state"]["messages"] == 3000)
    wait_offloaded(js, stream="M")
    assert buckets.replay(js, 3000, "M") == [(seq, body_of(seq)) for seq in range(1, 3001)]


def test_an_upload_without_a_command_is_deleted(server, js, mock):
    js.stream("S")
    fill(js, range(1, 11))
    lost = mock.fail("lose", math.inf, "PUT", "objects/")
    assert not error_of(update(js, metadata=NONE_LOCAL))
    orphan, = until("an upload", lambda: names(mock, "objects"))
    server.stop(signal.SIGKILL)
    lost.count = 0
    server.start()
    until("the deletion", lambda: orphan not in mock.objects and holding(mock, "<10>"))


def test_a_name_that_may_be_written_again_is_not_listed(js, mock):
    """The attempt without an answer may still arrive, after the object is deleted."""
    mock.fail("lose", verb="PUT", name="objects/")
    offloaded(js, 1)
    written = [one.name for one in list(mock.requests) if one.verb == "PUT" and "objects/" in one.name]
    assert written[0] == written[1] != written[2]
    until("the deletion", lambda: names(mock, "objects") == [written[2]])


def test_encryption(binary, folder, mock):
    with server_of(binary, folder, mock) as server, Js(server) as js:
        offloaded(js)
    with server_of(binary, folder, mock, 'key: "of the disk"', key="of the bucket") as server, Js(server) as js:
        until("encrypted objects", lambda: not holding(mock, "xxxxxxxx") and not holding(mock, "retention"))
        expect_messages(js, range(1, 1001))
    with server_of(binary, folder, mock, 'key: "of the disk"', key="another") as server, Js(server) as js:
        assert "cannot be read now" in js.raw("STREAM.MSG.GET.S", {"seq": 1})["error"]["description"]
        server.wait_log("is encrypted with another key")


# ---------------------------------------------------------------- faults

def test_readers_wait_for_the_bucket(js, mock):
    offloaded(js)
    js.consumer("S", "C", ack_policy="none")
    fault = mock.fail("AccessDenied", math.inf)
    pull = js.begin("S", "C", {"batch": 1100})
    fill(js, range(1001, 1101))
    assert "cannot be read now" in js.raw("STREAM.MSG.GET.S", {"seq": 1}, seconds=timing.LIMIT)["error"]["description"]
    assert js.message("S", 1100)["data"] == body_of(1100) and usage(js)["lag_messages"] == 100 and not js.came(pull)
    fault.count = 0
    assert [one.body.decode() for one in js.collect(pull, 1100, timing.LIMIT)] == [body_of(seq) for seq in range(1, 1101)]
    wait_offloaded(js)


def test_a_missing_object_is_named_and_awaited(server, js, mock):
    name = one_object(js, mock, 100)
    kept = mock.objects.pop(name)
    js.consumer("S", "C", ack_policy="none")
    pull = js.begin("S", "C", {"batch": 100})
    server.wait_log('messages 1 to 100 cannot be read: object "%s" is missing' % name)
    mock.objects[name] = kept
    assert len(js.collect(pull, 100, timing.LIMIT)) == 100


def test_an_archived_object_is_named_and_awaited(server, js, mock):
    name = one_object(js, mock, 100)
    archived = mock.fail(s3.error("InvalidObjectState", status=403), math.inf, "GET", name)
    js.consumer("S", "C", ack_policy="none")
    pull = js.begin("S", "C", {"batch": 100})
    server.wait_log('messages 1 to 100 cannot be read: object "%s" is in an archive class' % name)
    assert "requests to bucket" not in server.log()
    archived.count = 0
    assert len(js.collect(pull, 100, timing.LIMIT)) == 100


@pytest.mark.parametrize(("header", "value", "line"), [("x-amz-version-id", "3HL4kqtJ", "keeps versions"), ("x-amz-version-id", "null", None),
                                                       ("x-amz-expiration", 'expiry-date="Sun, 23 Dec 2029 00:00:00 GMT"', "will expire")])
def test_rules_of_the_bucket_are_logged_once(binary, folder, mock, header, value, line):
    mock.fail(s3.Reply(204, headers={header: value}), math.inf, "DELETE")
    with server_of(binary, folder / "store", mock) as server, Js(server) as js:
        offloaded(js, 10)
        assert js.raw("STREAM.DELETE.S")["success"]
        until("further deletions", lambda: mock.counts["DELETE"] > 2)
        assert re.findall("keeps versions|will expire", server.log()) == ([line] if line else [])


def test_a_reload_takes_a_new_authority(binary, folder, certs):
    authorities = folder / "authorities.pem"
    authorities.write_text(Path(certs, "other-ca.pem").read_text())
    with (s3.Mock(tls=(certs + "/server-ecdsa.pem", certs + "/server-ecdsa-key.pem")) as mock,
          server_of(binary, folder / "store", mock, ca_file=str(authorities)) as server):
        server.wait_log("cannot write")
        authorities.write_text(Path(certs, "ca.pem").read_text())
        assert "Reloaded" in server.reload()
        server.wait_log("is ready; uploads")


def test_damage_costs_one_block(server, js, mock):
    name = one_object(js, mock, 1000)
    mock.damage(name, 100)
    assert js.raw("STREAM.MSG.GET.S", {"seq": 1})["error"]["description"] == "message is damaged"
    server.wait_log('messages 1 to 509 cannot be read: object "%s" is damaged' % name)
    assert js.message("S", 510)["data"] == body_of(510)


def test_a_missing_object_is_uploaded_again_from_the_disk(server, mock):
    with Js(server) as js:
        js.stream("S")
        fill(js, range(1, 101))
        assert not error_of(update(js, metadata={LOCAL: "1GB"}))
        buckets.wait_manifest(mock, js)
    server.stop()
    lost, = names(mock, "objects")
    del mock.objects[lost]
    server.start()
    with Js(server) as js:
        assert not error_of(update(js, metadata=NONE_LOCAL))
        server.wait_log('its messages from 1 on stay on this server\'s disk: object "%s" is missing' % lost)
        wait_offloaded(js)
        expect_messages(js, range(1, 101))


def test_a_rewrite_keeps_the_object_of_a_message_that_is_damaged_on_the_disk(server, folder, mock):
    with Js(server) as js:
        js.stream("S")
        fill(js, range(1, 1001))
        assert not error_of(update(js, metadata={LOCAL: "1GB"}))
        buckets.wait_manifest(mock, js)
    server.stop()
    segment, = folder.rglob("*.seg")
    segment.write_bytes(segment.read_bytes().replace(b"<900>", b"<bad>"))
    server.start()
    with Js(server) as js:
        assert js.raw("STREAM.PURGE.S", {"seq": 601})["purged"] == 600
        server.wait_log("is damaged")
        assert not error_of(update(js, metadata=NONE_LOCAL))
        wait_offloaded(js)
        expect_messages(js, range(601, 1001))


@pytest.mark.parametrize("remedy", ["repair", "delete"])
def test_damage_on_the_disk_stays_there(server, folder, remedy):
    with Js(server) as js:
        js.stream("S")
        fill(js, range(1, 1001))
    server.stop()
    segment, = folder.rglob("*.seg")
    segment.write_bytes(segment.read_bytes().replace(b"<500>", b"<bad>"))
    server.start()
    with Js(server) as js:
        assert not error_of(update(js, metadata=NONE_LOCAL))
        server.wait_log("its messages from 500 on stay on the disk, since that one is damaged")
        until("the messages before it", lambda: usage(js)["lag_messages"] == 501 and "manifest" in usage(js))
        if remedy == "delete":
            assert js.raw("STREAM.MSG.DELETE.S", {"seq": 500, "no_erase": True})["success"]
            wait_offloaded(js)
    server.stop()
    if remedy == "repair":
        segment.write_bytes(segment.read_bytes().replace(b"<bad>", b"<500>"))
    server.start()
    with Js(server) as js:
        wait_offloaded(js)
        expect_messages(js, [seq for seq in range(1, 1001) if seq != 500 or remedy == "repair"])


def test_lost_checkpoints_delete_nothing(binary, folder, mock):
    with server_of(binary, folder, mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "8MB"})
        fill(js, range(1, 2001), 25000)  # more than the log keeps
        wait_offloaded(js, 8 << 20)
    before = names(mock, "objects")
    for path in folder.rglob("?.ckpt"):
        path.write_bytes(bytes(path.stat().st_size))
    with server_of(binary, folder, mock) as server, Js(server) as js:
        assert "--export-store" in js.raw("STREAM.INFO.S")["error"]["description"]
    assert names(mock, "objects") == before
