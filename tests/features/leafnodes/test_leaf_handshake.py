"""What a hub tells and takes from a leaf node, line by line."""

from harness import leaves
from harness.configs import JS_ACCOUNTS
from harness.js_sites import Api
from harness.js_stage import serve
from harness.leaves import raw_leaf
from harness.sites import Site


def test_hub_without_a_domain(binary):
    """An edge may send its requests there. The hub sends none back, and tells no subject of a stream."""
    with Site() as site:
        hub = serve(site, binary, "hub", leaves.block(site.ports[0]))
        edge = site.node(binary, "edge", 'default_js_domain { A: "" }\n' + leaves.block(remotes=[leaves.remote(site.ports[0])]))
        Api(site, edge).create("S", allow_direct=True)
        raw = raw_leaf(site, site.ports[0], name="raw")
        raw.send(b"LS+ $JS.API.>\r\n")
        assert [line for line in raw.lines() if "$JS.API" in line] == ["LS+ $JS.API.>"]
        Api(site, hub).holds("S", 0)
        assert [line for line in raw.lines() if line.startswith("LMSG")] == []


def test_info_out_of_place(binary):
    with Site() as site:
        site.node(binary, "hub", leaves.block(site.ports[0], more="compression: off"))
        early = raw_leaf(site, site.ports[0])
        early.send(b'INFO {"nonce":"own"}\r\n')
        assert "Authorization Violation" in early.end(), "an INFO before the login is taken"
        late = raw_leaf(site, site.ports[0], name="late")
        late.send(b'INFO {"cluster":"two words"}\r\n')
        assert "cluster name cannot contain spaces" in late.end(), "a later INFO is not checked"


def test_order_on_the_link(binary):
    """Queue groups come by name, and the interest in a trace before the traced message."""
    with Site(shards=1) as site:
        client = site.js(site.node(binary, "hub", leaves.block(site.ports[0]), JS_ACCOUNTS))
        raw = raw_leaf(site, site.ports[0], name="raw", protocol=3)
        raw.send(b"".join(b"LS+ jobs %s 1\r\n" % name for name in (b"b", b"c", b"a")))
        raw.lines()
        client.send(b"SUB trace 9\r\nHPUB jobs 36 36\r\nNATS/1.0\r\nNats-Trace-Dest: trace\r\n\r\n\r\n")
        client.flush()
        lines = [line.split() for line in raw.lines() if line.startswith(("LS+ trace", "HMSG"))]
        assert [words[:6] for words in lines] == [["LS+", "trace"], ["HMSG", "jobs", "|", "a", "b", "c"]]
