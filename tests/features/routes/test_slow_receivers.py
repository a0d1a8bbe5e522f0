"""A slow receiver behind a link holds only its feeders (docs/limits.md). tests/sim/neighbours has the times, and all kinds of link."""

from harness import timing
from harness.leaves import block, cluster, raw_leaf, remote
from harness.marks import each, mixtures
from harness.sites import Site
from harness.superclusters import settle

BODY = b"x" * 30000
PUBLISH = b"PUB bulk %d\r\n%s\r\n" % (len(BODY), BODY)
LIMITS = "max_pending: 4MB, write_deadline: 10m\n"
LINKS = {
    "route": lambda ports, at: cluster("C", ports, at),
    "leaf": lambda ports, at: block(ports[0], more="compression: off") if at else block(remotes=[remote(ports[0], more="compression: off")]),
}


@mixtures("rr nr")
@each("link", LINKS)
def test_only_a_ringbus_is_told_and_no_link_waits(binaries, link):
    """The subscriber has stopped. The publisher's server waits for it if it is a ringbus; the subscriber's server never does."""
    with Site(2) as site:
        far = site.node(binaries[1], "far", LIMITS + link(site.ports, 1))
        near = site.node(binaries[0], "near", link(site.ports, 0))
        publisher, stopped = site.client(near), site.client(far)
        stopped.sub("bulk", "bulk")
        settle([publisher, stopped])

        def is_closed():
            publisher.send(PUBLISH * 20)
            publisher.flush()
            return far.page("/varz")["slow_consumers"] == 1
        assert timing.until(is_closed), "the subscriber stays"
        assert far.page("/varz")["stalled_clients"] == 0, "the link has waited"
        assert not near.ringbus or near.page("/varz")["stalled_clients"] > 0, "the publisher has not waited"


def lines_of(raw):
    """As RawLeaf.lines(). The PONG for a ringbus has a number."""
    raw.send(b"PING\r\n")
    raw.receive_until(lambda stream: b"PONG " in stream)
    text, _, raw.stream = raw.stream.partition(b"PONG ")
    return text.decode().split("\r\n")


def test_a_leaf_node_holds_only_who_feeds_it(binary):
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]))
        raw = raw_leaf(site, site.ports[0], name="edge", ringbus_protocol=5)
        feeder, stranger = site.client(hub), site.client(hub, "b")
        raw.send(b"LS+ feed\r\n")
        lines_of(raw)
        feeder.pub("feed")
        feeder.flush()
        tag = [int(line.split()[1]) for line in lines_of(raw) if line.startswith("FROM ")][-1]
        raw.send(b"".join(b"HOLD %d 2\r\n" % number for number in [tag, *range(10000)]))
        lines_of(raw)
        stranger.send(PUBLISH * 100)
        stranger.flush()
        assert hub.page("/varz")["stalled_clients"] == 0, "a stranger waits"

        def is_held():
            raw.send(b"HOLD %d 2\r\n" % tag)
            lines_of(raw)
            feeder.send(b"PUB feed 0\r\n\r\n" + PUBLISH * 100)
            feeder.flush()  # the hold expires
            return hub.page("/varz")["stalled_clients"] > 0
        assert timing.until(is_held), "the feeder does not wait"


@each("line", {"no number": b"FROM x", "too large": b"FROM 4294967296", "no kind": b"HOLD 1", "unknown kind": b"HOLD 1 3"})
def test_a_malformed_line_ends_the_link(binary, line):
    with Site() as site:
        hub = site.node(binary, "hub", block(site.ports[0]))
        raw = raw_leaf(site, site.ports[0], name="edge", ringbus_protocol=5)
        lines_of(raw)
        raw.send(line + b"\r\n")
        raw.end()
        hub.wait_log("%s Parse Error" % line[:4].decode())
