"""Puts of objects through a leaf node while the bucket's leader changes."""

import signal
import tempfile

import pytest

from harness import timing
from harness.checks import expect
from harness.js_sites import ACCOUNTS, Api, wait_meta
from harness.leaves import Site, block, cluster, remote
from harness.superclusters import settle


@pytest.mark.timed
@pytest.mark.parametrize("planned", [False, True])
def test_chunks_after_a_change_of_leader(binary, planned):
    """After an election a chunk may be a repeat with wrong bytes. New objects, metadata and the leader's own clients pass."""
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
        for edge in edges:
            answers = [edge.ask("$O.f." + subject) for subject in ("C.begun", "C.new", "M.name")]
            expect([answer.get("error", {}).get("err_code") for answer in answers] == [None if planned else 10077, None, None], repr(answers))
        apis[leader].holds("OBJ_f", 9 if planned else 7)
        edges[0].until("$O.f.C.begun")
