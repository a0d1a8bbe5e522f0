"""What the monitor says about the other side of a route."""

from harness import timing
from harness.leaves import cluster
from harness.sites import Site
from harness.superclusters import settle


def test_routez(binary: str) -> None:
    """Both sides list each other, and one has permissions, which a reload changes."""
    with Site(2) as site:
        text = cluster("C", site.ports, 0).replace("routes:", "permissions { %s }, routes:")
        one = site.node(binary, "one", text % 'import: "in", export { allow: "*", deny: "out" }', "")
        two = site.node(binary, "two", cluster("C", site.ports, 1), "")

        def shows(node, *permissions) -> None:
            def seen():
                return [tuple(map(route.get, ("did_solicit", "is_configured", "import", "export"))) for route in node.page("/routez")["routes"]]
            assert timing.until(lambda: (routes := seen()) and all(route == (True, True, *permissions) for route in routes)), repr(seen())

        shows(one, None, None)
        shows(two, {"allow": ["in"]}, {"allow": ["*"], "deny": ["out"]})
        one.rewrite(text % 'export { deny: "other" }')
        shows(two, None, {"deny": ["other"]})


def test_subscriptions_of_peers(binary: str) -> None:
    """A peer counts once for each subject and queue group, until it withdraws them or leaves."""
    with Site(2) as site:
        one = site.node(binary, "one", cluster("C", site.ports, 0))

        def count() -> int:
            return one.page("/subsz?acc=A")["num_subscriptions"]

        two = site.node(binary, "two", cluster("C", site.ports, 1))
        near, far = site.client(one), site.client(two)
        settle([near, far])
        before = count()
        for sid, queue in enumerate(("", "", "q", "q", "r")):
            far.sub(str(sid), "work", queue)
        assert timing.until(lambda: count() == before + 3 and one.page("/varz")["subscriptions"] == one.page("/subsz")["num_subscriptions"]), "after SUB"
        far.send(b"UNSUB 0\r\nUNSUB 2\r\nUNSUB 4\r\n")
        assert timing.until(lambda: count() == before + 2), "after UNSUB"
        two.stop()
        assert timing.until(lambda: count() < before), "without the peer"
