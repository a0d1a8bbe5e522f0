"""Snapshot and restore, compared with nats-server: the exchange, its refusals, and that what was saved comes back. Where
$NATS_SERVER names one, archives also cross over: each server restores what the other one saved.
"""

import base64
import hashlib
import json
import re
import tarfile
import tempfile
import time

import pytest

from harness import jetstream, old_archive, timing
from harness import server as servers
from harness.jetstream import LONG, Js, S, masked, scenario

pytestmark = pytest.mark.replicated


# Records in which ringbus is another on purpose.
DIFFERS = {
    # nats-server does not give back what is larger than its stream allows by now.
    "switches/small messages": [
        {"messages": 3, "bytes": 120, "first_seq": 1, "first_ts": "<first_ts>", "last_seq": 3, "last_ts": "<last_ts>", "num_subjects": 3,
         "subjects": {"s.0": 1, "s.1": 1, "s.2": 1}, "consumer_count": 0}, True, True],
    "switches/small messages, next": '{"stream":"Ssmall_messages","seq":4}',
    "switches/small messages, last": {"seq": 4, "subject": "s.1", "time": "<now>"},
    # An empty stream begins at 0 when it is new; in nats-server at 1 once it was restored.
    "variants/empty, restored":
        {"config": {"allow_direct": False,
                    "allow_msg_ttl": False,
                    "allow_rollup_hdrs": False,
                    "compression": "none",
                    "consumer_limits": {},
                    "deny_delete": False,
                    "deny_purge": False,
                    "discard": "old",
                    "duplicate_window": 120000000000,
                    "max_age": 0,
                    "max_bytes": -1,
                    "max_consumers": -1,
                    "max_msg_size": -1,
                    "max_msgs": -1,
                    "max_msgs_per_subject": -1,
                    "metadata": {"_nats.level": "5", "_nats.req.level": "0", "_nats.ver": "<_nats.ver>"},
                    "mirror_direct": False,
                    "name": "EMPTY",
                    "num_replicas": 1,
                    "retention": "limits",
                    "sealed": False,
                    "storage": "file",
                    "subjects": ["empty.>"]},
         "created": "<created>",
         "state": {"bytes": 0,
                   "consumer_count": 0,
                   "first_seq": 0,
                   "first_ts": "0001-01-01T00:00:00Z",
                   "last_seq": 0,
                   "last_ts": "0001-01-01T00:00:00Z",
                   "messages": 0},
         "ts": "<ts>",
         "type": "io.nats.jetstream.api.v1.stream_create_response"},
}

# nats-server refuses archives with entries for folders, or with headers for all files.
PACKED = {"last": {"data": "message 24", "seq": 24, "subject": "p.0", "time": "2023-11-14T22:13:20.000024Z"}, "pending": 21,
          "state": {"bytes": 981, "consumer_count": 1, "deleted": [4], "first_seq": 1, "first_ts": "<first_ts>", "last_seq": 24,
                    "last_ts": "<last_ts>", "messages": 23, "num_deleted": 1, "num_subjects": 2}}
DIFFERS.update({"packed_again/" + label: PACKED for label in ("with its folders", "GNU, with its folders", "headers for all files")})

IDLE_SECONDS = 5 # a server abandons a transfer whose client is silent for so long


def fill(js, name="S", **config):
    js.stream(name, **config)
    for i in range(50):
        noise = base64.b64encode(hashlib.sha512(b"%d" % i).digest()).decode() # so that it does not compress away
        js.store("%s.%d" % (name.lower(), i % 5), "message %d " % (i + 1) + noise * 4, {"A": "b"} if i % 7 == 0 else None)
    for seq in (1, 2, 10, 11, 50):
        js.raw("STREAM.MSG.DELETE." + name, {"seq": seq})
    js.consumer(name, "C", filter_subject="%s.1" % name.lower())
    js.consumer(name, "D")
    got = js.fetch(name, "D", {"batch": 6, "expires": LONG}, 6)
    for one in got[:3]:
        js.request(one.reply, "+ACK")
    js.linger(0.3)


def remove(js, stream):
    """nats-server removes its files in the background, and a restore may meet them."""
    js.raw("STREAM.DELETE." + stream)
    js.linger(0.6)


def unabandoned(transfer, is_whole):
    """The result of a transfer. One that failed after so long that the server had to abandon it is begun anew."""
    def result():
        began = time.monotonic()
        found = transfer()
        return (is_whole(found) or time.monotonic() - began < IDLE_SECONDS) and [found]
    return timing.until(result)[0]


def save(js, stream, **options):
    """(answer, archive, the status at its end, shapes of replies)"""
    return unabandoned(lambda: receive_archive(js, stream, options), lambda found: found[2] == "")


def restore(js, stream, answer, archive):
    return unabandoned(lambda: send_archive(js, stream, answer, archive), lambda found: isinstance(found, dict) and "config" in found)


def receive_archive(js, stream, options):
    sid = js.subscribe("save.here")
    answer = js.raw("STREAM.SNAPSHOT." + stream, {"deliver_subject": "save.here", **options})
    data, shapes, status = b"", set(), None
    if "error" in answer:
        return answer, data, status, shapes
    while True:
        one = js.next(sid)
        if one is None:
            status = "nothing more came"
            break
        if not one.body:
            status = one.status
            break
        data += one.body
        if one.reply:
            shapes.add(re.sub(r"\d+$", "<n>", re.sub(r"\.\d+\.", ".<len>.", masked(one.reply))))
            js.publish(one.reply, "")
    js.unsubscribe(sid)
    return answer, data, status, shapes


def send_archive(js, stream, answer, archive, size=64 * 1024):
    request = {"config": dict(answer["config"], name=stream), "state": answer["state"]}
    begun = js.raw("STREAM.RESTORE." + stream, request)
    if "error" in begun:
        return masked(begun)
    for at in range(0, len(archive), size):
        reply = js.request(begun["deliver_subject"], archive[at:at + size])
        if reply is None or reply.body or reply.status:
            return "chunk: %r" % (reply and reply.record())
    last = js.request(begun["deliver_subject"], "")
    return masked(json.loads(last.body)) if last and last.body else "nothing came at the end"


@scenario()
def test_round_trip(js, rec):
    fill(js)
    before = js.raw("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"})
    consumers = {name: js.about("S", name) for name in "CD"}
    answer, archive, status, shapes = save(js, "S")
    rec("answer", masked(answer))
    rec("end", status)
    rec("acks", sorted(shapes))
    rec("there is one", restore(js, "S", answer, archive))
    remove(js, "S")
    rec("restored", restore(js, "S", answer, archive))
    after = js.raw("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"})
    rec("same state", after["state"] == before["state"])
    rec("same config", masked(after["config"]) == masked(before["config"]))
    rec("state", masked(after["state"]))
    rec("consumers", {name: js.about("S", name) for name in "CD"})
    rec("consumers are as they were", {name: {key: js.about("S", name)[key] == consumers[name][key] for key in (
        "ack_floor", "num_pending", "num_ack_pending")} for name in "CD"})
    rec("messages", [js.message("S", seq) for seq in (3, 8, 9, 10, 12, 49)])
    rec("next", js.store("s.x", "after"))


@scenario()
def test_variants(js, rec):
    fill(js)
    js.stream("EMPTY")
    js.stream("M", storage="memory")
    for i in range(5):
        js.store("m.x", "m%d" % i)
    fill(js, "Z", compression="s2")
    for label, stream, options in (("without consumers", "S", {"no_consumers": True}), ("small chunks", "S", {"chunk_size": 1024}),
                                   ("tiny chunks", "S", {"chunk_size": 1}), ("small window", "S", {"window_size": 2048, "chunk_size": 1024}),
                                   ("checked", "S", {"jsck": True}), ("empty", "EMPTY", {}), ("memory", "M", {}), ("compressed", "Z", {})):
        answer, archive, status, shapes = save(js, stream, **options)
        rec(label, (masked(answer), status, len(archive) > 0, sorted(shapes)))
        if "error" in answer:
            continue
        again = js.raw("STREAM.INFO." + stream)["config"]
        remove(js, stream)
        rec(label + ", restored", restore(js, stream, answer, archive))
        rec(label + ", consumers", js.api("CONSUMER.NAMES." + stream).get("consumers"))
        rec(label + ", same config", masked(js.raw("STREAM.INFO." + stream).get("config")) == masked(again))


@scenario()
def test_switches(js, rec):
    """Streams that would refuse, now, what a restore does to them."""
    for label, made, changed in (
            ("sealed", {}, {"sealed": True}), ("no deletes", {"deny_delete": True, "deny_purge": True}, None),
            ("full", {"max_msgs": 3, "discard": "new"}, None), ("each full", {"max_msgs_per_subject": 1, "discard": "new",
                                                                            "discard_new_per_subject": True}, None),
            ("small messages", {}, {"max_msg_size": 1}), ("first sequence", {"first_seq": 100}, None),
            ("lives", {"allow_msg_ttl": True, "subject_delete_marker_ttl": 60 * S}, None),
            ("counter", {"allow_msg_counter": True}, None), ("transform", {"subject_transform": {"src": "s.*", "dest": "t.$1"}}, None),
            ("schedules", {"allow_msg_schedules": True}, None), ("asynchronous", {"persist_mode": "async"}, None),
            ("republish", {"republish": {"src": "s.*", "dest": "again.$1"}}, None)):
        name = "S" + label.replace(" ", "_")
        config = {"subjects": ["s.*"], **made}
        js.stream(name, **config)
        for i in range(3):
            headers = {"counter": {"Nats-Incr": "%d" % i}, "lives": {"Nats-TTL": "3600"}}.get(label)
            js.store("s.%d" % i, "" if label == "counter" else "message", headers)
        if changed:
            js.raw("STREAM.UPDATE." + name, {"name": name, **config, **changed})
        before = js.raw("STREAM.INFO." + name, {"subjects_filter": ">"})
        answer, archive, _, _ = save(js, name)
        remove(js, name)
        restored = restore(js, name, answer, archive)
        after = js.raw("STREAM.INFO." + name, {"subjects_filter": ">"})
        rec(label, restored.get("error") if isinstance(restored, dict) and "error" in restored else
            [masked(after["state"]), after["state"] == before["state"], masked(after["config"]) == masked(before["config"])])
        rec(label + ", next", js.store("s.1", "", {"Nats-Incr": "5"} if label == "counter" else None))
        rec(label + ", last", js.message(name, js.raw("STREAM.INFO." + name)["state"]["last_seq"]))
        js.raw("STREAM.DELETE." + name)


@scenario()
def test_refusals(js, rec):
    fill(js)
    for label, body in (("no body", ""), ("no subject", {}), ("empty subject", {"deliver_subject": ""}),
                        ("wild subject", {"deliver_subject": "a.*"}), ("bad subject", {"deliver_subject": "a..b"}),
                        ("unknown field", {"deliver_subject": "d", "nope": 1})):
        rec(label, js.api("STREAM.SNAPSHOT.S", body))
    rec("unknown stream", js.api("STREAM.SNAPSHOT.X", {"deliver_subject": "d"}))
    answer, archive, _, _ = save(js, "S")
    config, state = answer["config"], answer["state"]
    for label, stream, body in (("no body", "T", ""), ("no config", "T", {}), ("other name", "T", {"config": config, "state": state}),
                                ("exists", "S", {"config": config, "state": state}),
                                ("bad config", "T", {"config": dict(config, name="T", retention="forever"), "state": state}),
                                ("overlap", "T", {"config": dict(config, name="T"), "state": state})):
        rec("restore: " + label, js.api("STREAM.RESTORE." + stream, body))
    remove(js, "S")
    damaged = bytearray(archive)
    damaged[len(damaged) // 2] ^= 0xff
    result = restore(js, "S", answer, bytes(damaged))
    rec("damaged", result if isinstance(result, str) else (result["error"]["err_code"], result["error"]["description"].split(":")[0]))
    result = restore(js, "S", answer, archive[:len(archive) // 2])
    rec("cut", result if isinstance(result, str) else (result["error"]["err_code"], result["error"]["description"].split(":")[0]))
    result = restore(js, "S", answer, b"no archive at all")
    rec("nonsense", result if isinstance(result, str) else (result["error"]["err_code"], result["error"]["description"].split(":")[0]))
    js.linger(1) # nats-server removes what it began in the background
    jetstream.wait_for(lambda: js.raw("STREAM.NAMES")["total"] == 0)
    rec("nothing is left of them", js.api("STREAM.NAMES"))
    rec("and it can still be restored", restore(js, "S", answer, archive).get("state"))


@scenario()
def test_nobody_listens(js, rec):
    fill(js)
    sid = js.subscribe("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.>")
    rec("answer", js.api("STREAM.SNAPSHOT.S", {"deliver_subject": "nobody.there"}))
    rec("the stream serves on", js.store("s.x", "m"))
    rec("complete", [one.subject for one in js.collect(sid, 1)])


@scenario()
@pytest.mark.timed
def test_advisories(js, rec):
    """No transfer may be abandoned, which has advisories of its own."""
    fill(js)
    sid = js.subscribe("$JS.EVENT.ADVISORY.STREAM.>")
    answer, archive, _, _ = save(js, "S")
    rec("snapshot", [(one.subject, masked(json.loads(one.body))) for one in js.collect(sid, 2, rest=True)])
    remove(js, "S")
    js.collect(sid, 1)
    restore(js, "S", answer, archive)
    found = []
    for one in js.collect(sid, 3, rest=True):
        document = masked(json.loads(one.body))
        if "bytes" in document:
            document["bytes"] = document["bytes"] == len(archive)
        found.append((one.subject, document))
    rec("restore", sorted(found, key=json.dumps))


@pytest.mark.live
@scenario()
def test_crossing(js, rec, running):
    """What the server under test saved is restored by nats-server, and the other way."""
    fill(js)
    oracle = servers.find_oracle()
    answer, archive, _, _ = save(js, "S")
    results = {}
    with (tempfile.TemporaryDirectory(prefix="store-") as store,
          servers.Server(oracle, config=jetstream.CONFIG.replace("STORE", store) % ("", "")) as other,
          Js(other) as far):
        there = restore(far, "S", answer, archive)
        results["to nats-server"] = masked(far.raw("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"})["state"]) \
            if isinstance(there, dict) and "error" not in there else there
        answer, archive, _, _ = save(far, "S")
    remove(js, "S")
    back = restore(js, "S", answer, archive)
    results["back"] = masked(js.raw("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"})["state"]) \
        if isinstance(back, dict) and "error" not in back else back
    rec("messages", [js.message("S", seq) for seq in (3, 8, 49)])
    for label, result in results.items():
        rec(label, result)


def old(name, **config):
    """The request and an archive of version 1: 40 messages in two blocks on five subjects; 4, 10 and 40 were deleted."""
    full = {"name": name, "subjects": [name.lower() + ".>"], "retention": "limits", "max_consumers": -1, "max_msgs": -1, "max_bytes": -1,
            "max_age": 0, "max_msgs_per_subject": -1, "max_msg_size": -1, "discard": "old", "storage": "file", "num_replicas": 1,
            "duplicate_window": 120 * S, "metadata": {"_nats.req.level": "0"}, **config}
    archive = old_archive.Archive(name, full)
    for seq in range(1, 41):
        archive.message(seq, OLD_NS + seq * 1000, "%s.%d" % (name.lower(), seq % 5), b"message %d" % seq,
                        b"NATS/1.0\r\nA: b\r\n\r\n" if seq % 7 == 0 else b"")
        if seq == 20:
            archive.removed(10)
            archive.next_block()
    archive.removed(4)
    archive.removed(40)
    archive.next_block()
    return {"config": full, "state": {}}, archive


OLD_NS = 1_700_000_000 * S


def restored(js, name, request, archive, **options):
    answer = restore(js, name, request, archive.bytes(**options))
    if "error" in answer:
        return answer
    found = {"config": answer["config"], "state": js.state(name), "messages": [js.message(name, seq) for seq in (4, 5, 7, 10, 35, 39, 40)]}
    for consumer in js.raw("CONSUMER.NAMES." + name)["consumers"] or ():
        found[consumer] = js.about(name, consumer)
    return found


@scenario()
def test_version_1(js, rec):
    """Archives of nats-server before 2.15, as harness/old_archive.py writes them."""
    rec("no index", restored(js, "A", *old("A")))
    request, archive = old("B", max_msgs_per_subject=1)
    archive.index({"b.1": 1, "b.3": 1, "b.4": 1}, 36, 40, [37, 40], OLD_NS + 40000) # 35 and 37 left without a record
    rec("index", restored(js, "B", request, archive))
    request, archive = old("C", deny_delete=True, sealed=False)
    archive.consumer("c", {"durable_name": "c", "deliver_policy": "all", "ack_policy": "explicit", "ack_wait": 3600 * S, "max_deliver": -1,
                           "filter_subject": "c.1", "replay_policy": "instant", "max_ack_pending": 1000, "max_waiting": 512, "num_replicas": 0},
                     (2, 6), (5, 21), [(11, 3, 1_700_000_100), (21, 5, 1_700_000_101)], [(11, 2)])
    archive.consumer("n", {"durable_name": "n", "deliver_policy": "all", "ack_policy": "none", "replay_policy": "instant", "max_waiting": 512,
                           "num_replicas": 0}, (7, 7), (7, 7))
    rec("consumers", restored(js, "C", request, archive))
    rec("next", js.store("c.x", "after"))


@scenario()
def test_packed_again(js, rec):
    """Archives of version 1 that somebody unpacked and packed again with other tools, or from a folder."""
    def pack(label, change=None, index=False, **options):
        request, archive = old("P")
        archive.files, archive.block, archive.records = archive.files[:2], 1, b""
        for seq in range(1, 25): # in 12 blocks, or with an index in one
            archive.message(seq, OLD_NS + seq * 1000, "p.%d" % (seq % 2), b"message %d" % seq)
            if seq == 11:
                archive.removed(4)
            if seq == 24 or seq % 2 == 0 and not index:
                archive.next_block()
        if index:
            archive.index({"p.0": 10, "p.1": 10}, 3, 24, [4, 5], OLD_NS + 24000)
        archive.consumer("c" * 110, {"durable_name": "c" * 110, "deliver_policy": "all", "ack_policy": "explicit", "ack_wait": 3600 * S,
                                     "max_deliver": -1, "replay_policy": "instant", "max_ack_pending": 1000, "max_waiting": 512,
                                     "num_replicas": 0}, (2, 2), (2, 2))
        if change:
            archive.files = change(archive.files)
        answer = restore(js, "P", request, archive.bytes(**options))
        if "error" not in answer:
            answer = {"state": js.state("P"), "last": js.message("P", 24), "pending": js.about("P", "c" * 110).get("num_pending")}
        rec(label, answer)
        remove(js, "P")

    def with_attributes(files):
        """As macOS packs them: each file has another one beside it."""
        return [one for name, data in files
                for one in ((re.sub(r"([^/]+)$", r"._\1", name), b"\0\5\x16\7" + bytes(159)), (name, data))]

    mac = {"LIBARCHIVE.xattr.com.apple.provenance": "AQAA", "SCHILY.fflags": "hidden"}
    pack("as it was")
    pack("GNU", format=tarfile.GNU_FORMAT)
    pack("ustar", lambda files: [one for one in files if "ccc" not in one[0]], format=tarfile.USTAR_FORMAT)
    pack("from a folder", prefix="./")
    pack("with its folders", prefix="./", folders=True)
    pack("GNU, with its folders", prefix="./", folders=True, format=tarfile.GNU_FORMAT)
    pack("headers of macOS", pax=mac)
    pack("headers for all files", everywhere={"comment": "packed again"})
    pack("files of macOS", with_attributes)
    pack("backwards", lambda files: files[::-1])
    pack("backwards, with an index", lambda files: files[::-1], index=True)
    pack("by name", sorted)
    pack("with another file", lambda files: files + [("README", b"Backup of P")])
