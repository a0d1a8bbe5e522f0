"""Puts of objects through a leaf node while the bucket's leader changes."""

import base64
import hashlib
import signal
import tempfile

import pytest

from harness import timing
from harness.checks import expect
from harness.js_sites import ACCOUNTS, Api, wait_meta
from harness.leaves import Site, block, cluster, remote
from harness.superclusters import settle


def code_of(answer):
    return answer.get("error", {}).get("err_code")


def put(api, nuid, *chunks):
    """Sends these chunks, then the metadata of an object with the chunks 1 and 2. Returns the error code for that."""
    for chunk in chunks:
        expect(code_of(api.ask("$O.f.C." + nuid, chunk)) is None, "a chunk of %s is refused" % nuid)
    digest = base64.urlsafe_b64encode(hashlib.sha256(b"12").digest()).decode()
    return code_of(api.ask("$O.f.M.name", {"bucket": "f", "nuid": nuid, "chunks": 2, "digest": "SHA-256=" + digest}))


@pytest.mark.timed
@pytest.mark.parametrize("planned", [False, True])
def test_chunks_after_a_change_of_leader(binary, planned):
    """After an election a chunk may be a repeat with wrong bytes. Whole new objects and the leader's own clients pass."""
    with Site(6) as site:
        ports = dict(zip("abc", site.ports[3:], strict=True))
        store = 'jetstream { store_dir: "%s/%%s" }\n' % site.enter_context(tempfile.TemporaryDirectory())
        hubs = {name: site.node(binary, name, store % name + cluster("C", site.ports[:3], at) + block(ports[name]), ACCOUNTS)
                for at, name in enumerate(ports)}
        wait_meta(list(hubs.values()))
        apis = {name: Api(site, node) for name, node in hubs.items()}
        former = apis["a"].create("OBJ_f", subjects=["$O.f.>"], num_replicas=3)["cluster"]["leader"]
        others = [name for name in hubs if name != former]
        edges = [Api(site, site.node(binary, "edge" + name, block(remotes=[remote(ports[name])]))) for name in others]
        edges[0].until("$O.f.C.begun")
        edges[1].until("$O.f.M.name")
        if planned:
            apis[former].until("STREAM.LEADER.STEPDOWN.OBJ_f")
        else:
            hubs[former].stop(signal.SIGKILL)

        def leads(name):
            return hubs[name].page("/jsz?streams=1")["account_details"][0]["stream_detail"][0]["cluster"].get("leader") == name
        leader = timing.until(lambda: next(filter(leads, others), None))
        apis[leader].until("$O.f.C.begun")
        settle([api.client for api in (apis[leader], *edges)])
        refused = None if planned else 10077
        for at, edge in enumerate(edges):
            codes = [code_of(edge.ask("$O.f.C.begun")), put(edge, "whole%d" % at, 1, 2), put(edge, "wrong%d" % at, 2, 2), put(edge, "early%d" % at)]
            expect(codes == [refused, None, refused, refused], repr(codes))
        apis[leader].holds("OBJ_f", 19 if planned else 13)
        edges[0].until("$O.f.C.slow", 2)
        edges[0].until("$O.f.C.begun")
        expect(put(edges[0], "slow", 2) == refused, "the check has ended before the put")
        expect(put(edges[0], "late", 2, 2) is None, "the leader still checks new objects")
