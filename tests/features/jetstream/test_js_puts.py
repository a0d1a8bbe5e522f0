"""An object store takes the metadata of an object only with all of its chunks."""

import base64
import json

import pytest

from harness import js_servers
from harness.jetstream import Js, wait_for

BUCKET = {"subjects": ["$O.f.C.>", "$O.f.M.>"], "allow_rollup_hdrs": True, "discard": "new"}


def chunks(nuid, count, size=10):
    return [("$O.f.C." + nuid, bytes(size), None)] * count


def metadata(nuid, count, name="report", **more):
    return [("$O.f.M." + name, json.dumps({"nuid": nuid, "chunks": count, **more}), {"Nats-Rollup": "sub"})]


def send(js, messages):
    """Publishes all in one write, as clients do, and returns the answers in that order."""
    inboxes, sent = [js.inbox() for _ in messages], b""
    for inbox, (subject, body, headers) in zip(inboxes, messages, strict=True):
        head = b"NATS/1.0\r\nNats-Rollup: sub\r\n\r\n" if headers else b""
        payload = head + (body.encode() if isinstance(body, str) else body)
        line = "HPUB %s %s %d %d" % (subject, inbox, len(head), len(payload)) if head else "PUB %s %s %d" % (subject, inbox, len(payload))
        sent += line.encode() + b"\r\n" + payload + b"\r\n"
    js.send(sent)
    return [json.loads(js.answer(inbox).body) for inbox in inboxes]


def errors(js, messages):
    return [answer["error"]["description"] for answer in send(js, messages) if "error" in answer]


def listed(js, stream="OBJ_f"):
    found = js.raw("STREAM.MSG.GET." + stream, {"last_by_subj": "$O.f.M.report"}).get("message")
    return found and json.loads(base64.b64decode(found["data"]))["nuid"]


@pytest.fixture(name="js")
def client(binary, folder):
    with js_servers.alone(binary, folder, 2, "") as server, Js(server, user="app") as js:
        yield js


@pytest.mark.parametrize("storage", ["file", "memory"])
@pytest.mark.parametrize(("limit", "cause"), [({"max_bytes": 5000}, "maximum bytes exceeded"), ({"max_msg_size": 3000}, "message size exceeds maximum allowed")])
def test_a_refused_chunk_keeps_the_former_object(js, storage, limit, cause):
    js.stream("OBJ_f", storage=storage, **BUCKET, **limit)
    assert errors(js, chunks("old", 1, 2000) + metadata("old", 1)) == []
    assert errors(js, chunks("new", 1) + chunks("new", 1, 4000) + metadata("new", 2)) == [cause] * 2
    assert listed(js) == "old"


def test_the_stored_chunks_decide(js):
    js.stream("OBJ_f", **BUCKET)
    assert errors(js, chunks("old", 3) + metadata("old", 3)) == []
    for count in (0, 1, 3):
        nuid = "new%d" % count
        assert errors(js, chunks(nuid, count) + metadata(nuid, 2)) == ["the object has %d stored chunks instead of 2: put it again" % count]
    assert errors(js, chunks("purged", 1)) == []
    js.raw("STREAM.PURGE.OBJ_f", {"filter": "$O.f.C.purged"})
    assert len(errors(js, chunks("purged", 1) + metadata("purged", 2))) == 1
    assert len(errors(js, metadata("*", 3))) == 1
    assert listed(js) == "old"


def test_renames_links_deletions_and_mirrors_go_on(js):
    js.stream("OBJ_f", **BUCKET)
    assert errors(js, chunks("old", 2) + metadata("old", 2) + metadata("old", 2, "renamed") + metadata("link", 0, "link")) == []
    assert errors(js, metadata("gone", 5, "gone", deleted=True)) == []
    js.stream("OBJ_m", subjects=None, mirror={"name": "OBJ_f", "filter_subject": "$O.f.M.>"})
    assert wait_for(lambda: listed(js, "OBJ_m")) == "old"


def test_metadata_keeps_its_order(js):
    js.stream("OBJ_f", max_bytes=1 << 20, **BUCKET)
    answers = send(js, chunks("a", 2) + chunks("b", 2) + metadata("a", 2) + metadata("b", 2) + metadata("c", 0, deleted=True))
    assert [answer["seq"] for answer in answers] == list(range(1, 8))
    assert listed(js) == "c"


@pytest.mark.fixed_leaders
def test_the_next_leader_counts_the_chunks(binary):
    with js_servers.started(binary, 3) as cluster:
        cluster.add("OBJ_f", **BUCKET)
        leader, other, _ = cluster.settled("OBJ_f", 3)
        with cluster.connect(name=other) as js:
            assert errors(js, chunks("old", 1) + metadata("old", 1) + chunks("new", 1)) == []
            cluster.kill(leader)
            assert wait_for(lambda: (one := js.request("$O.f.M.probe", seconds=1)) and one.body.startswith(b'{"stream"'))
            assert len(errors(js, chunks("new", 1) + metadata("new", 3))) == 1
            assert listed(js) == "old"
            assert errors(js, chunks("new", 1) + metadata("new", 3)) == []
