"""What makes a connection active in /connz: tools close connections by their `idle`."""

from harness import timing
from harness.sites import Site


def test_messages_count_and_pings_do_not(binary):
    with Site(0) as site:
        node = site.node(binary, "one", "")
        sender, pinger, receiver = (site.client(node, name=name) for name in ("sender", "pinger", "receiver"))
        receiver.sub("1", "news")
        receiver.flush()

        def order():
            sender.pub("news", b"x")
            for client in (sender, receiver, pinger):
                client.flush()
            return {one["name"]: one["idle"] for one in node.page("/connz")["connections"]}
        assert timing.until(lambda: (idle := order())["pinger"] != "0s" and idle["receiver"] == idle["sender"] == "0s"), "%r" % order()
