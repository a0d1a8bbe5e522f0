"""Puts of objects through a leaf node, behind which a client may repeat a chunk with wrong bytes."""

import base64
import hashlib
import itertools
import json
import random
import signal
import tempfile

import pytest

from harness import timing
from harness.configs import JS_ACCOUNTS
from harness.js_sites import Api, wait_meta
from harness.leaves import block, cluster, remote, wait_leafs
from harness.server import find_oracle
from harness.sites import Site

REFUSED = 10077
_inboxes = itertools.count()


def chunks(nuid, *bodies):
    return [("$O.f.C." + nuid, body) for body in bodies]


def metadata(nuid, content=b"12", name=None, **more):
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode()
    return [("$O.f.M." + (name or nuid), json.dumps({"nuid": nuid, "chunks": 2, "digest": "SHA-256=" + digest, **more}).encode())]


def send(api, messages):
    """Publishes all without waiting, and returns their answers in that order."""
    inbox = "put.%d" % next(_inboxes)
    api.client.sub(inbox, inbox + ".*")
    for at, (subject, body) in enumerate(messages):
        api.client.pub(subject, body, "%s.%05d" % (inbox, at))
    assert api.client.wait(lambda _: len(api.client.got.get(inbox, ())) == len(messages)), "a publish has no answer"
    return [json.loads(answer[2]) for answer in sorted(api.client.got[inbox])]


def ends_with(code, api, messages):
    """All are stored, except that the last gets the error `code`."""
    codes = [answer.get("error", {}).get("err_code") for answer in send(api, messages)]
    assert codes == [None] * (len(messages) - 1) + [code], "%s: %r" % (messages[-1][0], codes)


def store_block(site):
    return 'jetstream { store_dir: "%s" }\n' % site.enter_context(tempfile.TemporaryDirectory())


@pytest.fixture(name="bucket")
def bucket_at_hub(binary):
    with Site() as site:
        hub = site.node(binary, "hub", "max_payload: 4MB\n" + store_block(site) + block(site.ports[0]), JS_ACCOUNTS)
        own = Api(site, hub)
        own.create("OBJ_f", subjects=["$O.f.>"], max_msg_size=3 << 20)
        edge = Api(site, site.node(binary, "edge", "max_payload: 4MB\n" + block(remotes=[remote(site.ports[0])])))
        edge.until("$O.f.M.empty")
        yield hub, own, edge


def test_digest_decides(bucket):
    _, own, edge = bucket
    ends_with(None, edge, chunks("whole", b"1", b"", b"2") + metadata("whole", chunks=3))
    ends_with(None, edge, metadata("whole", name="renamed", chunks=3))
    ends_with(REFUSED, edge, chunks("wrong", b"2", b"2") + metadata("wrong"))
    ends_with(REFUSED, edge, metadata("wrong"))
    ends_with(REFUSED, edge, chunks("short", b"1") + metadata("short"))
    ends_with(REFUSED, edge, metadata("early"))
    ends_with(REFUSED, edge, chunks("torn", b"second chunk, first", b"second chunk") + metadata("torn"))
    ends_with(None, edge, chunks("alike", b"1", b"1") + metadata("alike", b"11"))
    ends_with(REFUSED, edge, metadata("whole", chunks="two"))
    ends_with(REFUSED, edge, chunks("go", b"2") + metadata("go", size=1 << 30, mtime="0001-01-01T00:00:00Z"))
    ends_with(None, edge, chunks("js", b"2", b"2") + metadata("js", size=1 << 30, mtime="2024-01-01T00:00:00Z"))
    ends_with(None, edge, metadata("deleted", chunks=0))
    ends_with(REFUSED, own, chunks("few", b"2") + metadata("few"))
    ends_with(None, own, chunks("own", b"2", b"2") + metadata("own"))
    names = own.until("STREAM.INFO.OBJ_f", {"subjects_filter": "$O.f.M.*"})["state"]["subjects"]
    assert sorted(names) == ["$O.f.M." + name for name in ("alike", "deleted", "empty", "js", "own", "renamed", "whole")], repr(names)


@pytest.mark.timed
def test_only_suspect_puts_are_verified(bucket):
    _, _, edge = bucket
    ends_with(None, edge, chunks("quick", b"2", b"1") + metadata("quick") + chunks("paused", b"2"))
    timing.pause(0.5)
    ends_with(REFUSED, edge, chunks("paused", b"1") + metadata("paused"))


def test_put_waits_for_its_verification(bucket):
    _, _, edge = bucket
    ends_with(None, edge, chunks("zeroes", *[bytes(1 << 20)] * 32) + metadata("zeroes", bytes(32 << 20), chunks=32))


def test_only_stored_chunks_count(bucket):
    _, _, edge = bucket
    large = random.Random(1).randbytes(2 << 20)
    ends_with(10054, edge, chunks("large", b"1", large + large[:3 << 19]))
    ends_with(None, edge, chunks("large", large, b"2") + metadata("large", b"1" + large + b"2", chunks=3))


def test_full_bucket_is_named(bucket):
    _, own, edge = bucket
    own.until("STREAM.UPDATE.OBJ_f", {"name": "OBJ_f", "subjects": ["$O.f.>"], "max_bytes": 3000, "discard": "new"})
    _, chunk, last = send(edge, chunks("x", bytes(2000), bytes(2000)) + metadata("x", bytes(4000)))
    assert chunk == last and last["error"]["description"] == "maximum bytes exceeded", repr((chunk, last))


def test_waiting_metadata_does_not_undo_a_deletion(bucket):
    """It is stored first, or refused with the sequence 0."""
    _, _, edge = bucket
    large = bytes(2 << 20)
    _, put, deletion = send(edge, chunks("x", large) + metadata("x", large, chunks=1) + metadata("x", chunks=0))
    assert put["seq"] < deletion["seq"], repr((put, deletion))


def test_more_puts_than_the_leader_follows(bucket):
    _, _, edge = bucket
    ends_with(None, edge, chunks("whole", b"1", b"2") + chunks("wrong", b"2", b"2") + [("$O.f.C.%d" % at, b"1") for at in range(1100)])
    ends_with(REFUSED, edge, metadata("wrong"))
    ends_with(None, edge, metadata("whole") + chunks("0", b"2") + metadata("0"))


def test_put_across_a_restart(bucket):
    """The leader reads the chunks from its disk."""
    hub, _, edge = bucket
    bodies = [random.Random(at).randbytes(128 << 10) for at in range(32)]
    ends_with(None, edge, chunks("whole", *bodies) + chunks("wrong", b"2", b"2"))
    hub.stop()
    hub.start()
    wait_leafs(hub, 1)
    edge.until("$O.f.M.empty")
    ends_with(REFUSED, edge, metadata("wrong"))
    ends_with(None, edge, chunks("whole", b"2") + metadata("whole", b"".join(bodies) + b"2", chunks=33))


@pytest.mark.live
def test_put_through_a_route_of_nats_server(binary):
    with Site(3) as site:
        own = [site.node(binary, name, store_block(site) + cluster("C", site.ports[:2], at), JS_ACCOUNTS) for at, name in enumerate("ab")]
        wait_meta(own)
        Api(site, own[0]).create("OBJ_f", subjects=["$O.f.>"])
        other = Api(site, site.node(find_oracle(), "other", cluster("C", site.ports, 2), JS_ACCOUNTS))
        other.until("$O.f.M.empty")
        ends_with(REFUSED, other, chunks("wrong", b"2", b"2") + metadata("wrong"))
        ends_with(None, other, chunks("whole", b"1", b"2") + metadata("whole"))


@pytest.mark.parametrize("planned", [False, True])
def test_put_across_a_change_of_leader(binary, planned):
    with Site(6) as site:
        ports = dict(zip("abc", site.ports[3:], strict=True))
        hubs = {name: site.node(binary, name, store_block(site) + cluster("C", site.ports[:3], at) + block(ports[name]), JS_ACCOUNTS)
                for at, name in enumerate(ports)}
        wait_meta(list(hubs.values()))
        former = Api(site, hubs["a"]).create("OBJ_f", subjects=["$O.f.>"], num_replicas=3)["cluster"]["leader"]
        edges = {name: Api(site, site.node(binary, "edge" + name, block(remotes=[remote(ports[name])]))) for name in hubs if name != former}
        for name, edge in edges.items():
            edge.until("$O.f.M.empty")
            ends_with(None, edge, chunks("whole" + name, b"1") + chunks("wrong" + name, b"2") + chunks("ended" + name, b"2", b"2"))
        if planned:
            Api(site, hubs[former]).until("STREAM.LEADER.STEPDOWN.OBJ_f")
        else:
            hubs[former].stop(signal.SIGKILL)

        def leads(name):
            return hubs[name].page("/jsz?streams=1")["account_details"][0]["stream_detail"][0]["cluster"].get("leader") == name

        def is_stored(client):
            """A publish in the change may get no answer."""
            client.pub("$O.f.M.empty", b"", "probe")
            client.flush()
            return any(answer[2].startswith('{"stream"') for answer in client.got.get("probe", ()))
        assert timing.until(lambda: any(map(leads, edges))), "no other server leads"
        for name, edge in edges.items():
            edge.client.sub("probe", "probe")
            assert timing.until(lambda client=edge.client: is_stored(client)), "the next leader stores nothing"
            ends_with(REFUSED, edge, metadata("ended" + name))
            ends_with(REFUSED, edge, chunks("wrong" + name, b"1") + metadata("wrong" + name))
            ends_with(None, edge, chunks("whole" + name, b"2") + metadata("whole" + name))
