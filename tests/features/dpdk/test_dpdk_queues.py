"""Several shards on virtual ports with one or more queues, with and without offloads. Needs root."""

import contextlib
import glob
import itertools
import signal
import socket
import subprocess
import time

import pytest

from harness import server as servers
from harness import timing
from harness.checks import Skipped
from harness.dpdk_peer import Load, carry, dial
from harness.network import SERVER, SERVER6, Cabled

pytestmark = [pytest.mark.part("dpdk"), pytest.mark.dealt_out]
PORTS = [*itertools.product(("af_packet", "tap"), (1, 2, 4)), ("af_xdp", 1)]  # DPDK sees one queue of af_xdp on a veth

SHARDS, CONNECTIONS, BUSIEST_MAX = 4, 64, 0.40
ROUNDS, BATCH = 60, 500
PAUSE_SECONDS = 4  # longer than two timeouts of retransmission


@contextlib.contextmanager
def started(binary, kind, queues=1, dpdk=""):
    server = Cabled(binary, kind, config="shards: %d" % SHARDS, dpdk='idle_max: "1ms"\n' + dpdk, queues=queues)
    try:
        server.start()
    except servers.ServerError as error:
        if kind == "af_xdp" and "[FTL] transport dpdk:" in str(error):
            raise Skipped("this kernel or this build of DPDK has no af_xdp") from error
        raise
    try:
        yield server
    finally:
        server.stop()


def peer_from(port):
    """A fixed port gives the same shard in each run."""
    sock = socket.socket()
    sock.settimeout(timing.LIMIT)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("", port))
    sock.connect((SERVER, 4222))
    return dial(None, link=sock)


def cpu_of_threads(server):
    return {path: int(servers.text_of(path).split()[0]) for path in glob.glob("/proc/%d/task/*/schedstat" % server.pid)}


@pytest.mark.parametrize("kind, queues, first_port", [(*port, 20000 + 256 * number) for number, port in enumerate(PORTS)])
def test_work_is_spread(binary, kind, queues, first_port):
    with started(binary, kind, queues) as server, contextlib.ExitStack() as stack:
        assert "queues=%d " % queues in server.log(), server.log()
        peers = [stack.enter_context(peer_from(first_port + i)) for i in range(CONNECTIONS)]
        for number, peer in enumerate(peers):
            peer.subscribe("own.%02d" % number)
        before = cpu_of_threads(server)
        for _ in range(ROUNDS):
            for number, peer in enumerate(peers):
                peer.send(b"PUB own.%02d 16\r\n%016d\r\n" % (number, number) * BATCH)
            for number, peer in enumerate(peers):
                wanted = b"MSG own.%02d 1 16\r\n%016d\r\n" % (number, number) * BATCH
                got = peer.read(len(wanted))
                if b"PING\r\n" in got:
                    got = got.replace(b"PING\r\n", b"") + peer.read(6)
                assert got == wanted, "connection %d got other bytes" % number
        used = [after - before.get(path, 0) for path, after in cpu_of_threads(server).items()]
        print("     the busiest thread has %.2f" % (max(used) / sum(used)))
        assert max(used) <= BUSIEST_MAX * sum(used), "CPU time by thread: %s" % used
        shards = [server.metrics(shard) for shard in range(SHARDS)]
        assert all(shard["connections"] > 0 and shard["sent_frames_total"] > 0 for shard in shards), "a shard is idle: %s" % shards
        assert sum(shard["received_frames_total"] > 0 for shard in shards) == queues, "not %d queues are read: %s" % (queues, shards)
        assert server.metrics()["handed_frames_total"] > 0, "no frame was handed over"


@pytest.mark.parametrize("offloads", ["true", "false"])
def test_large_payloads(binary, offloads):
    """The kernel at the other end of the tap checks each checksum."""
    with started(binary, "tap", SHARDS, "offloads: %s" % offloads) as server:
        offers = subprocess.check_output(["pkg-config", "--modversion", "libdpdk"]).startswith(b"22.")  # docs/dpdk.md
        where = "port" if offloads == "true" and offers else "software"
        assert "checksums=%s segmentation=%s" % (where, where) in server.log(), server.log()
        for address in (SERVER, SERVER6):
            with dial((address, 4222)) as sender, dial((address, 4222)) as receiver:
                carry(sender, receiver, (1, 535, 1433, 1434, 1435, 2869, 65535, 1000001) * 4)


@pytest.mark.parametrize("kind, shards, queues", [("af_packet", 64, 1), ("tap", 32, 0)])  # 0: the default
def test_many_shards_and_a_pause(binary, kind, shards, queues):
    """Each shard must learn its neighbours from the one that reads them. No connection ends while the process is stopped."""
    with Cabled(binary, kind, "shards: %d" % shards, 'idle_max: "10ms", mbufs: 65536', queues=queues) as server, contextlib.ExitStack() as stack:
        peers = [stack.enter_context(dial((address, 4222))) for _ in range(10 * shards) for address in (SERVER, SERVER6)]
        assert all(server.metrics(shard)["connections"] > 0 for shard in range(shards)), "a shard has no connection"
        with Load([SERVER, SERVER6] * 2) as load:
            load.goes_on()
            server.process.send_signal(signal.SIGSTOP)
            try:
                time.sleep(PAUSE_SECONDS)
            finally:
                server.process.send_signal(signal.SIGCONT)
            load.goes_on()
        for peer in peers[::10]:
            peer.drain()
        carry(peers[0], peers[-1], [1000000])


def is_refused():
    try:
        dial((SERVER, 4222)).close()
    except ConnectionError:
        return True
    return False


def test_limit_is_the_ports(binary):
    with started(binary, "af_packet", 2, "max_connections: 9"), contextlib.ExitStack() as stack:
        peers = [stack.enter_context(dial((SERVER, 4222))) for _ in range(9)]
        assert all(is_refused() for _ in range(20)), "a tenth connection is served"
        peers[0].close()
        assert timing.until(lambda: not is_refused()), "the room of a closed connection is not used"


def test_lame_duck_closes_each_listener(binary):
    with started(binary, "af_packet", 2) as server, dial((SERVER, 4222), protocol=1) as peer:
        server.process.send_signal(signal.SIGUSR2)
        while b'"ldm":true' not in peer.line():
            pass
        for _ in range(40):
            with contextlib.suppress(ConnectionRefusedError), servers.connect((SERVER, 4222)):
                pytest.fail("a shard still accepts")


def start_is_refused(binary, queues, dpdk, words):
    try:
        with started(binary, "af_packet", queues, dpdk):
            pytest.fail("it starts")
    except servers.ServerError as error:
        assert words in str(error), str(error)


def test_more_queues_than_the_port_has(binary):
    start_is_refused(binary, 2, "queues: 3", "queues is 3, but the port has 2")


def test_queues_that_nobody_reads(binary):
    start_is_refused(binary, 6, "", "over 6 queues of the port, but only 4 would be read")
