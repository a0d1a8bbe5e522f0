"""What the tests of features/takeover/test_takeover_live.py share with others."""

from harness import server as servers


def swap(cluster, binary):
    cluster.binary, cluster.ringbus = binary, servers.is_ringbus(binary)
    cluster.start(*cluster.names)
    cluster.wait_whole()
