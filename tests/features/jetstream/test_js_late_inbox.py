"""A stream's leader gets a decision of the meta group before the interest in its answer."""


import pytest

from harness import timing
from harness.configs import JS_ACCOUNTS
from harness.js_sites import wait_meta
from harness.leaves import cluster
from harness.sites import Site


@pytest.mark.timed
def test_answer_waits_for_the_inbox(binary):
    with Site(2) as site:
        store = 'jetstream { store_dir: "%s/%%s" }\n' % site.folder
        nodes = [site.node(binary, name, store % name + cluster("C", site.ports, at), JS_ACCOUNTS) for at, name in enumerate("ab")]
        wait_meta(nodes)
        client = site.client(nodes[0])
        client.pub("$JS.API.STREAM.CREATE.S", b'{"name":"S"}', "late")
        timing.pause(0.3)
        client.sub("late", "late")
        assert client.wait(lambda _: client.got.get("late")) and '"did_create":true' in client.got["late"][0][2], repr(client.got)
