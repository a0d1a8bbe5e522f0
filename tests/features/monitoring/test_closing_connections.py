"""What the monitor lists while connections close."""

import concurrent.futures

from harness.sites import Site

CROWD = 400  # more than a shard reports in one slice


def test_each_is_listed_once(binary):
    """A connection that closes during a request is either open or closed."""
    with Site(shards=1) as site, concurrent.futures.ThreadPoolExecutor(1) as pool:
        node = site.node(binary, "one", "", "")
        for total in range(CROWD, 6 * CROWD, CROWD):
            clients = [node.client() for _ in range(CROWD)]
            closes = [pool.submit(client.sock.close) for client in clients]
            listed = {node.page("/connz?state=all&limit=1")["total"] for _ in range(10)}
            concurrent.futures.wait(closes)
            assert listed == {total}, "%r of %d connections" % (listed, total)
