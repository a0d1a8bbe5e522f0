"""Stores of nats-server for the tests of the take-over: what goes into them, and what a server shows of them.

    python3 nats_stores.py NAME NATS_SERVER      records tests/interop/stores/NAME.tar.gz; NAME is one of RECORDED

A recorded store has `expected.json` beside it: what that nats-server showed after its own restart, or in a cluster before its end.
Nothing in it expires for fifty years.
"""

import base64
import hashlib
import json
import os
import pathlib
import re
import shutil
import signal
import sys
import tarfile
import tempfile

from harness import TESTS, jetstream, js_servers
from harness import server as servers
from harness.checks import until
from harness.server import Server

STORES = TESTS / "interop/stores"
S = jetstream.S
FOREVER = 50 * 365 * 86400 * S
KEYS = {"plain": "", "chacha": 'key: "the first key"', "aes": 'key: "the first key", cipher: aes'}
# name: cipher, the signal that ended nats-server
RECORDED = {"2.10-aes-kill": ("aes", signal.SIGKILL), "2.12-chacha-term": ("chacha", signal.SIGTERM),
            "2.15-plain-term": ("plain", signal.SIGTERM), "2.15-chacha-kill": ("chacha", signal.SIGKILL),
            "2.10-cluster": ("plain", None), "2.15-cluster": ("plain", None)}
USERS = ("app", "other")


def version_of(binary):
    return tuple(int(part) for part in re.search(r"v(\d+)\.(\d+)", servers.version_text(binary)).groups())


def node(binary, store, options="", more=""):
    """A single server with the accounts of js_servers.py."""
    config = js_servers.CONFIG.replace("max_file_store: 1G, ", "") % {"name": "n1", "zone": 1, "store": store, "jetstream": options}
    return Server(binary, name="n1", config=config + more)


def client(running, user="app"):
    return jetstream.Js(running, user=user)


def done(js, subject, body=b""):
    answer = js.raw(subject, body)
    assert isinstance(answer, dict) and "error" not in answer and "status" not in answer, "%s: %s" % (subject, answer)
    return answer


def publish(js, subject, body="", headers=None):
    """In a cluster of nats-servers, a new stream has no responders for a moment."""
    def attempt():
        answer = js.request(subject, body, headers)
        return [answer] if answer is None or answer.body else None
    answer, = until("a stream for " + subject, attempt)
    assert answer is not None, "no acknowledgement on " + subject
    return json.loads(answer.body)


def ack(js, messages, word="+ACK"):
    for one in messages:
        assert js.request(one.reply, word) is not None, "an ack is not confirmed"


def pull(js, stream, consumer, count, first=False):
    """`first`: in a cluster of nats-servers, a new consumer has no responders for a moment."""
    def attempt():
        found = js.fetch(stream, consumer, {"batch": count}, count)
        return None if first and [one.status for one in found] == ["503"] else [found]
    found, = until("a consumer " + consumer, attempt)
    assert len(found) == count and not found[-1].status, "%s of %s gives %s" % (consumer, stream, jetstream.records(found))
    return found


def seq_of(message):
    return int(message.reply.split(".")[5])


# ---- what goes in

def fill_orders(js, **common):
    """Gaps of every kind, ids, and consumers in every state."""
    js.stream("ORDERS", duplicate_window=FOREVER, description="naïve \"orders\"", metadata={"team": "a"}, allow_rollup_hdrs=True, **common)
    for number in range(1, 21):
        publish(js, "orders.%d" % (number % 4), "order %d" % number, {"Nats-Msg-Id": number, "Kind": "é"} if number % 2 else None)
    js.consumer("ORDERS", "late", deliver_policy="new")
    for number in range(21, 41):
        publish(js, "orders.%d" % (number % 4), "order %d" % number, {"Nats-Msg-Id": number})
    done(js, "STREAM.PURGE.ORDERS", {"seq": 3})
    done(js, "STREAM.MSG.DELETE.ORDERS", {"seq": 7})
    done(js, "STREAM.MSG.DELETE.ORDERS", {"seq": 9, "no_erase": True})
    done(js, "STREAM.PURGE.ORDERS", {"filter": "orders.2", "keep": 5})
    done(js, "STREAM.MSG.DELETE.ORDERS", {"seq": 40, "no_erase": True})
    js.consumer("ORDERS", "work", ack_wait=FOREVER)
    got = pull(js, "ORDERS", "work", 8, first=True)
    ack(js, got[:2] + got[4:6])
    ack(js, got[2:3], "-NAK")
    pull(js, "ORDERS", "work", 1)
    js.consumer("ORDERS", "all", ack_policy="all", filter_subjects=["orders.0", "orders.1"], ack_wait=FOREVER)
    ack(js, pull(js, "ORDERS", "all", 5, first=True)[2:3])
    js.consumer("ORDERS", "none", ack_policy="none")
    pull(js, "ORDERS", "none", 4, first=True)
    js.consumer("ORDERS", "from", deliver_policy="by_start_sequence", opt_start_seq=30, backoff=[FOREVER], max_deliver=5)
    js.consumer("ORDERS", "push", deliver_subject="pushed", deliver_group="g", headers_only=True)


def fill_queues(js, **common):
    js.stream("JOBS", retention="workqueue", **common)
    js.stream("NEWS", retention="interest", **common)
    js.consumer("JOBS", "worker", max_deliver=2, ack_wait=FOREVER)
    js.consumer("NEWS", "a", filter_subject="news.a", ack_wait=FOREVER)
    for number in range(1, 11):
        publish(js, "jobs.new", "job %d" % number)
        publish(js, "news.a" if number % 3 else "news.nobody", "news %d" % number)
    ack(js, pull(js, "JOBS", "worker", 4, first=True)[1:3])
    ack(js, pull(js, "NEWS", "a", 3, first=True)[1:])
    until("removals", lambda: (js.state("JOBS")["messages"], js.state("NEWS")["messages"]) == (8, 5))


def fill_buckets(js, **common):
    js.stream("KV_settings", subjects=["$KV.settings.>"], max_msgs_per_subject=2, allow_rollup_hdrs=True, deny_delete=True,
              allow_direct=True, discard="new", **common)
    for number in range(12):
        publish(js, "$KV.settings.key%d" % (number % 3), "value %d" % number)
    publish(js, "$KV.settings.key0", "", {"KV-Operation": "DEL"})
    publish(js, "$KV.settings.once", "first", {"Nats-Expected-Last-Subject-Sequence": 0})
    assert "error" in publish(js, "$KV.settings.once", "second", {"Nats-Expected-Last-Subject-Sequence": 0}), "a key is made twice"
    publish(js, "$KV.settings.last", "after a refusal")


def fill_kinds(js, version, **common):
    js.stream("PACKED", compression="s2", max_bytes=120000, **common)
    for number in range(150):
        publish(js, "packed.%d" % (number % 7), "text that repeats %d " % number * 50)
    js.stream("EMPTIED", first_seq=1000, **common)
    publish(js, "emptied.a", "gone")
    done(js, "STREAM.PURGE.EMPTIED")
    js.stream("NEW", max_age=FOREVER, subject_transform={"src": "new.*", "dest": "renamed.{{wildcard(1)}}"}, **common)
    js.stream("FULL", discard="new", max_msgs=3, **common)
    for number in range(5):
        publish(js, "full.a", str(number))
    config = js.stream("SEALED", **common)["config"]
    publish(js, "sealed.a", b"\x00\xff\r\n")
    done(js, "STREAM.UPDATE.SEALED", {**config, "sealed": True})
    if version >= (2, 11):
        js.stream("TTL", allow_msg_ttl=True, subject_delete_marker_ttl=60 * S, **common)
        publish(js, "ttl.long", "a", {"Nats-TTL": "400000h"})
        publish(js, "ttl.never", "b", {"Nats-TTL": "never"})
        js.consumer("TTL", "paused", pause_until="2076-01-01T00:00:00Z")
    if version >= (2, 12):
        js.stream("COUNT", allow_msg_counter=True, **common)
        for step in ("+5", "-2"):
            publish(js, "count.a", "", {"Nats-Incr": step})
        js.stream("BATCH", allow_atomic=True, **common)
        for number in (1, 2):
            js.publish("batch.a", str(number), {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": number})
        publish(js, "batch.a", "3", {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": 3, "Nats-Batch-Commit": 1})
        js.stream("LATER", allow_msg_schedules=True, **common)
        publish(js, "later.plan", "then", {"Nats-Schedule": "@at 2076-01-01T00:00:00Z", "Nats-Schedule-Target": "later.due"})


def fill_copies(js, **common):
    js.stream("ORIGIN", **common)
    js.stream("MIRROR", subjects=None, mirror={"name": "ORIGIN"}, **common)
    js.stream("SOURCED", subjects=None, sources=[{"name": "ORIGIN", "filter_subject": "origin.a"}], **common)
    for number in range(6):
        publish(js, "origin.a" if number % 2 else "origin.b", str(number))
    until("the copies", lambda: (js.state("MIRROR")["messages"], js.state("SOURCED")["messages"]) == (6, 3))


def fill(running, version, **common):
    with client(running) as js:
        fill_orders(js, **common)
        fill_queues(js, **common)
        fill_buckets(js, **common)
        fill_kinds(js, version, **common)
        fill_copies(js, **common)
    with client(running, "other") as js:
        js.stream("ORDERS", **common)
        publish(js, "orders.new", "of another account")


# ---- what a server shows

def settings(config):
    """Those that are set; each version adds its own defaults."""
    metadata = {key: value for key, value in config.get("metadata", {}).items() if not key.startswith("_nats")}
    return {key: value for key, value in {**config, "metadata": metadata}.items()
            if value and key != "name" and (key, value) not in (("compression", "none"), ("priority_policy", "none"))}


def messages_of(js, stream):
    found, seq = [], 1
    while "message" in (answer := js.raw("STREAM.MSG.GET." + stream, {"seq": seq, "next_by_subj": ">"})):
        one = answer["message"]
        body = base64.b64decode(one.get("data", ""))
        found.append([one["seq"], one["time"], one["subject"], base64.b64decode(one.get("hdrs", "")).decode(),
                      body.decode("latin-1") if len(body) < 100 else hashlib.sha256(body).hexdigest()[:16]])
        seq = one["seq"] + 1
    assert js_servers.error_of(answer) == 10037, "%s has no message from %d on: %s" % (stream, seq, answer)
    return found


def consumer_of(js, stream, name):
    info = done(js, "CONSUMER.INFO.%s.%s" % (stream, name))
    begun = info["delivered"]["consumer_seq"] > 0
    return {"config": settings(info["config"]), "created": info["created"][:19], "pending": info["num_pending"],
            "unacked": info["num_ack_pending"], "redelivered": info["num_redelivered"],
            "delivered": begun and [info["delivered"]["consumer_seq"], info["delivered"]["stream_seq"]],
            "floor": info["ack_floor"]["consumer_seq"]}


def stream_of(js, name):
    info = done(js, "STREAM.INFO." + name)
    return {"config": settings(info["config"]), "created": info["created"][:19],
            "state": {key: info["state"][key] for key in ("messages", "bytes", "first_seq", "last_seq")},
            "messages": messages_of(js, name),
            "consumers": {one: consumer_of(js, name, one) for one in done(js, "CONSUMER.NAMES." + name)["consumers"] or []
                          if not one.startswith(("JS_", "mirror-", "src-"))}}


def shown(running, users=USERS):
    """All streams with their messages and consumers, by "USER STREAM"."""
    found = {}
    for user in users:
        with client(running, user) as js:
            found |= {"%s %s" % (user, name): stream_of(js, name) for name in done(js, "STREAM.NAMES")["streams"] or []}
    return found


def files_of(store):
    """Content and time of each file of nats-server."""
    return {str(path.relative_to(store)): (hashlib.sha256(path.read_bytes()).hexdigest(), path.stat().st_mtime_ns)
            for path in pathlib.Path(store).glob("jetstream/[A-Z]*/**/*") if path.is_file()}


# ---- whole stores

def states_written(store, before):
    """nats-server writes the state of a consumer a moment after each change."""
    try:
        now = {name: digest for name, digest in files_of(store).items() if name.endswith(("o.dat", ".blk"))}
    except FileNotFoundError:  # it has just renamed a new state
        before.clear()
        return False
    before.append(now)
    return len(before) > 30 and before[-30] == now


def make_single(binary, store, options, sig):
    """Returns what nats-server shows after its own restart."""
    running = node(binary, store, options).start()
    fill(running, version_of(binary))
    looks = []
    until("a quiet store", lambda: states_written(store, looks))
    running.stop(sig)
    with tempfile.TemporaryDirectory(prefix="interop-nats-store-") as copy:
        shutil.copytree(store, copy, dirs_exist_ok=True)
        with node(binary, copy, options) as again:
            return shown(again)


def make_cluster(cluster):
    """Three killed servers. n3 has missed the last changes, and all folders of three streams lag behind their raft logs.
    Returns what the cluster showed before its end."""
    version = version_of(cluster[0].binary)
    until("three servers for a stream", lambda: cluster.add("DOOMED"))
    fill(cluster["n1"], version, num_replicas=3)
    with cluster.connect() as js:
        js.stream("MEMORY", storage="memory", num_replicas=3)
        js.consumer("MEMORY", "kept")
        for name in cluster.names:
            js.stream("ONLY_" + name, placement={"tags": [name]})
            publish(js, "only_%s.a" % name, name)
        js.consumer("ONLY_n3", "alone")
        pull(js, "ONLY_n3", "alone", 1, first=True)
    looks = []
    until("a quiet store", lambda: states_written(cluster.store("n3"), looks))
    away = {"app ONLY_n3": shown(cluster["n1"])["app ONLY_n3"]}
    cluster.kill("n3")
    lagging = [pathlib.Path(cluster.store(name), "jetstream/APP/streams", stream) for name in cluster.running for stream in ("KV_settings", "NEW", "ORDERS")]
    for folder in lagging:
        shutil.copytree(folder, "%s.before" % folder.parents[3] + folder.name)
    names = [name for name in until("the streams", lambda: cluster.done("STREAM.NAMES")["streams"]) if name != "ONLY_n3"]
    for name in names:
        until("a leader", lambda name=name: cluster.done("STREAM.INFO." + name)["cluster"].get("leader") in cluster.running)
    with cluster.connect() as js:
        for name in done(js, "CONSUMER.NAMES.ORDERS")["consumers"]:
            until("a leader", lambda name=name: cluster.done("CONSUMER.INFO.ORDERS." + name)["cluster"].get("leader") in cluster.running)
        done(js, "STREAM.DELETE.DOOMED")
        done(js, "CONSUMER.DELETE.ORDERS.push")
        assert "error" in publish(js, "$KV.settings.once", "third", {"Nats-Expected-Last-Subject-Sequence": 0}), "a key is made twice"
        publish(js, "$KV.settings.key1", "", {"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
        publish(js, "$KV.settings.key2", "only in the log")
        publish(js, "new.a", "renamed " * 2000)
        assert "error" in publish(js, "orders.9", "refused", {"Nats-Expected-Last-Sequence": 1}), "an expectation is not checked"
        for number in range(41, 46):
            publish(js, "orders.3", "order %d" % number, {"Nats-Msg-Id": number})
        done(js, "STREAM.MSG.DELETE.ORDERS", {"seq": 42})
        ack(js, pull(js, "ORDERS", "work", 3)[:1])
        expected = {"app " + name: until(name, lambda name=name: stream_of(js, name)) for name in names if name != "DOOMED"}
    expected |= away | shown(cluster["n1"], ["other"])
    cluster.kill("n1", "n2")
    for folder in lagging:
        shutil.rmtree(folder)
        shutil.move("%s.before" % folder.parents[3] + folder.name, folder)
    return expected


def unpack(name, folder):
    """Returns the expected streams, and the options of the store."""
    with tarfile.open(STORES / (name + ".tar.gz")) as archive:
        archive.extractall(folder)
    return json.loads(pathlib.Path(folder, "expected.json").read_text(encoding="utf-8")), KEYS[RECORDED[name][0]]


def record(name, binary):
    def without_owner(entry):
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
        return entry

    def pack(folder, expected):
        pathlib.Path(folder, "expected.json").write_text(json.dumps(expected, indent=0), encoding="utf-8")
        with tarfile.open(STORES / (name + ".tar.gz"), "w:gz") as archive:
            for entry in sorted(os.listdir(folder)):
                archive.add(os.path.join(folder, entry), entry, filter=without_owner)
    cipher, sig = RECORDED[name]
    assert name.startswith("%d.%d-" % version_of(binary)), "%s is another version" % binary
    if sig is None:
        with js_servers.started(binary, 3, KEYS[cipher]) as cluster:
            pack(cluster.folder, make_cluster(cluster))
    else:
        with tempfile.TemporaryDirectory(prefix="interop-nats-store-") as folder:
            pack(folder, make_single(binary, folder, KEYS[cipher], sig))


if __name__ == "__main__":
    servers.stop_servers_at_exit()
    record(*sys.argv[1:])
