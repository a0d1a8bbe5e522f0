"""A DPDK port and clients beyond its network: far away, behind loss or a narrow link, and all at once. Needs root."""

import contextlib
import errno
import itertools
import resource
import selectors
import socket
import statistics
import struct
import threading
import time

import pytest

from harness import network, pcap, timing
from harness import server as servers
from harness.dpdk_peer import carry, dial
from harness.network import CLIENT, CLIENT6, ROUTER6, SERVER, SERVER6, Cabled, ip

pytestmark = [pytest.mark.part("dpdk"), pytest.mark.dealt_out]

GATEWAYS = 'gateway: ["%s", "%s"]\n' % (CLIENT, ROUTER6)
TIMESTAMP = b"\x08\x0a"
CROWD, HALF_OPEN = 10000, 40000
WARM_UP_SECONDS, MEASURED_SECONDS, ROUNDS = 3, 5, 3


def set_kernel(name, value):
    """For this process's network alone."""
    with open("/proc/sys/net/" + name, "w", encoding="ascii") as file:
        file.write(str(value))


def near(server):
    """A client on the server's own machine."""
    return dial(None, link=network.inside(server.pid, lambda: servers.connect(("127.0.0.1", 4222))))


@pytest.mark.parametrize("address", [SERVER, SERVER6])
@pytest.mark.parametrize("kind", ["af_packet", "tap"])
def test_router_reports_a_narrow_link(binary, kind, address):
    """This process's kernel is the router, and the subscriber's own link is wide, so it announces long segments."""
    with Cabled(binary, kind, "shards: 3", GATEWAYS) as server, network.namespace() as far:
        set_kernel("ipv4/ip_forward", 1)
        set_kernel("ipv6/conf/all/forwarding", 1)
        network.cable("narrow", "wide")
        ip("link", "set", "wide", "up", "netns", far)
        ip("link", "set", "narrow", "mtu", 1300, "up")
        for own, other, bits in (("10.97.0.1", "10.97.0.2", "/24"), ("fd97::1", "fd97::2", "/64")):
            ip("address", "add", own + bits, "dev", "narrow", *["nodad"] * (":" in own))
            ip("address", "add", other + bits, "dev", "wide", *["nodad"] * (":" in own), of=far)
            ip("route", "add", "default", "via", own, of=far)
        try:
            for _ in range(6):  # for several shards
                with near(server) as sender, dial(None, link=network.inside(far, lambda: servers.connect((address, 4222)))) as receiver:
                    begin = time.monotonic()
                    carry(sender, receiver, (5000, 300000))
                    assert time.monotonic() - begin < 0.9, "the sender has waited for a timeout"
        finally:
            ip("link", "delete", "narrow")
            set_kernel("ipv4/ip_forward", 0)


@pytest.mark.parametrize("address, mtu", [(SERVER, 1420), (SERVER, 900), (SERVER6, 1280)])
def test_narrow_link_without_icmp(binary, address, mtu):
    with Cabled(binary, "af_packet", switched=("--mtu", mtu)) as server, near(server) as sender, dial((address, 4222)) as receiver:
        carry(sender, receiver, (5000, 1000000, 1000000))


def test_distant_client(binary, tmp_path):
    path = tmp_path / "port.pcap"
    with Cabled(binary, "af_packet", dpdk='capture { file: "%s" }' % path, switched=("--delay", 225)) as server:
        with near(server) as sender, dial((SERVER, 4222)) as receiver:
            begin = time.monotonic()
            carry(sender, receiver, [1000000])
            assert time.monotonic() - begin < 10 * 0.45, "%.1f s" % (time.monotonic() - begin)
        assert server.metrics()["retransmits_total"] == 0, "segments were sent again"
    sent = [segment for segment in pcap.segments(path) if segment.source_port == 4222]
    assert all(TIMESTAMP in segment.options and not segment.may_fragment for segment in sent if segment.payload), "timestamp or DF is missing"
    assert max(segment.window << 8 for segment in sent if segment.payload) == 256 << 10, "the window of a silent client has grown"
    times = [segment.seconds for segment in sent if len(segment.payload) > 1400]
    assert sum(at < times[0] + 0.4 for at in times) == 10, "the first window is not ten segments"


def packet(source, flags=pcap.SYN, seq=7, ack=0, payload=b"", timestamp=None):
    """A packet of the family of `source`."""
    options = b"" if timestamp is None else b"\1\1" + TIMESTAMP + struct.pack("!II", timestamp, 0)
    tcp = struct.pack("!HHIIBBHHH", 1000, 4222, seq, ack, 0x50 + 4 * len(options), flags, 65535, 0, 0) + options + payload
    addresses = source + (socket.inet_aton(SERVER) if len(source) == 4 else socket.inet_pton(socket.AF_INET6, SERVER6))
    checksum = -int.from_bytes(addresses + struct.pack("!HH", 6, len(tcp)) + tcp + bytes(len(tcp) % 2), "big") % 0xFFFF
    begin = struct.pack("!BBHIBBH", 0x45, 0, 20 + len(tcp), 0, 64, 6, 0) if len(source) == 4 else struct.pack("!IHBB", 6 << 28, len(tcp), 6, 64)
    return begin + addresses + tcp[:16] + struct.pack("!H", checksum) + tcp[18:]


def leave_half_open(numbers, neighbours=False):
    """From addresses that nobody has: of IPv4 behind this process's kernel, or of IPv6 in the port's own network."""
    family, target, prefix = (socket.AF_INET6, SERVER6, b"\xfd\x99".ljust(11, b"\0") + b"\1") if neighbours else (socket.AF_INET, SERVER, b"")
    with socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        for number in numbers:
            raw.sendto(packet(prefix + struct.pack("!I", 0x0A000000 + number)), (target, 0))
            if number % 500 == 0:
                time.sleep(0.01)


def test_syn_is_answered_again_as_rfc_6298_says(binary, tmp_path):
    path = tmp_path / "port.pcap"
    with Cabled(binary, "af_packet", dpdk=GATEWAYS + 'capture { file: "%s" }' % path):
        def answers():
            return [segment.seconds for segment in pcap.segments(path) if segment.target_port == 1000]
        leave_half_open([1])
        assert timing.until(lambda: len(answers()) == 4, 20), "not four answers"
        times = answers()
    for before, after, seconds in zip(times, times[1:], (1, 2, 4), strict=False):
        assert seconds <= after - before < seconds * 1.1 + 0.3, "%.2f s instead of %d" % (after - before, seconds)


def connect_all(count, stack):
    """All dial before any is served; each then logs in and gets its PONG."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    waiting = stack.enter_context(selectors.DefaultSelector())
    for _ in range(count):
        sock = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
        assert sock.connect_ex((SERVER, 4222)) == errno.EINPROGRESS, "the kernel does not dial"
        waiting.register(sock, selectors.EVENT_READ)
    while waiting.get_map():
        ready = waiting.select(20)
        assert ready, "%d clients are not served" % len(waiting.get_map())
        for key, _ in ready:
            data = key.fileobj.recv(4096)
            assert data, "a client was closed"
            if data.startswith(b"INFO"):
                key.fileobj.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
            elif b"PONG" in data:
                waiting.unregister(key.fileobj)


@pytest.mark.parametrize("kind, shards", [("af_packet", 1), ("tap", 3)])
def test_crowd_reconnects_at_once(binary, kind, shards):
    set_kernel("ipv4/tcp_max_tw_buckets", 0)  # else ended connections use up the ports
    with Cabled(binary, kind, "shards: %d" % shards) as server:
        for _ in range(2):
            with contextlib.ExitStack() as stack:
                connect_all(CROWD, stack)
                assert server.metrics()["connections"] >= CROWD, str(server.metrics())


@pytest.mark.parametrize("neighbours", [False, True])
def test_half_open_connections_keep_nobody_out(binary, neighbours):
    with Cabled(binary, "af_packet", "shards: 2", GATEWAYS) as server, contextlib.ExitStack() as stack:
        leave_half_open(range(HALF_OPEN), neighbours)
        done = threading.Event()
        flood = threading.Thread(target=leave_half_open, args=(itertools.takewhile(lambda _: not done.is_set(), range(HALF_OPEN, 100 * HALF_OPEN)), neighbours))
        flood.start()
        stack.callback(flood.join)
        stack.callback(done.set)
        assert server.metrics()["syn_cookies_total"] > 0, "there is still room for handshakes"
        connect_all(200, stack)
        for address in (SERVER, SERVER6):
            with dial((address, 4222)) as sender, dial((address, 4222)) as receiver:
                carry(sender, receiver, (1000000, 1000000))
                info = receiver.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)
                assert info[5] & 7 == 7, "timestamps, SACK or the window's scale are missing"
        assert CLIENT6 in server.page_text("/connz?state=all"), "the monitor lacks the client's address"


def test_cookie_opens_one_connection(binary, tmp_path):
    """A late copy of a connection's first segment must not publish its message again."""
    path, source = tmp_path / "port.pcap", socket.inet_aton("10.96.0.1")
    with (Cabled(binary, "af_packet", "shards: 1", GATEWAYS + 'capture { file: "%s", snaplen: 96 }' % path) as server,
          dial((SERVER, 4222)) as receiver, socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw):
        def send(*fields):
            raw.sendto(packet(source, *fields), (SERVER, 0))

        def answers(flag):
            return [segment for segment in pcap.segments(path) if segment.target_ip == source and segment.flags & flag]

        receiver.subscribe("once")
        leave_half_open(range(HALF_OPEN))
        cookies = server.metrics()["syn_cookies_total"]
        send(pcap.SYN)
        answer = timing.until(lambda: answers(pcap.SYN))[0]
        assert server.metrics()["syn_cookies_total"] > cookies, "the answer is no cookie"
        data = b'CONNECT {"verbose":false}\r\nPUB once 4\r\nsent\r\n'
        first = (pcap.ACK, 8, (answer.seq + 1) % 2**32, data)
        send(*first)
        assert receiver.message().body == b"sent", "another message"
        send(pcap.RST, 8 + len(data))
        assert timing.until(lambda: server.metrics()["connections"] == 1), "the connection has not ended"
        send(*first)
        assert timing.until(lambda: answers(pcap.RST), 10), "the server has opened the connection again"
        receiver.pub("once", b"marker")
        assert receiver.message().body == b"marker", "the message has come twice"


@pytest.mark.parametrize("old_time, new_time, ahead, reset_ahead, accepted", [
    (50, 51, -900, None, True), (2**32 - 1, 1, -900, None, True), (None, 1, -900, None, True), (None, None, 0, None, True),
    (50, 50, -900, None, False), (50, 49, -900, None, False), (50, None, -900, None, False),
    (50, 49, -900, 0, True), (None, None, -900, 0, True), (None, None, -900, 1, False)])
def test_syn_in_time_wait(binary, tmp_path, old_time, new_time, ahead, reset_ahead, accepted):
    """The sequence numbers of the SYN, and of a reset before it, count from the end of the old connection."""
    path, source, data, end = tmp_path / "port.pcap", socket.inet_aton("10.96.0.1"), b"WRONG\r\n", 1009
    with (Cabled(binary, "af_packet", "shards: 1", GATEWAYS + 'capture { file: "%s" }' % path),
          socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw):
        def exchange(sent, wanted=lambda _: True):
            def answers():
                later = itertools.islice(pcap.segments(path), count, None)
                return [one for one in itertools.dropwhile(lambda one: one.target_ip == source, later) if one.target_ip == source and wanted(one)]
            count = len(list(pcap.segments(path)))
            raw.sendto(sent, (SERVER, 0))
            answer = timing.until(answers)[0]
            return answer.flags, (answer.seq + len(answer.payload) + bool(answer.flags & (pcap.SYN | pcap.FIN))) % 2**32

        flags, ack = exchange(packet(source, pcap.SYN, 1000, timestamp=old_time))
        while not flags & pcap.FIN:
            flags, ack = exchange(packet(source, pcap.ACK, end - 1 - len(data), ack, data, old_time), lambda one: one.payload or one.flags & pcap.FIN)
            data = b""
        exchange(packet(source, pcap.ACK | pcap.FIN, end - 1, ack, timestamp=old_time))
        if reset_ahead is not None:
            raw.sendto(packet(source, pcap.RST, end + reset_ahead), (SERVER, 0))
        flags, _ = exchange(packet(source, pcap.SYN, end + ahead, timestamp=new_time))
        assert flags == pcap.ACK | pcap.SYN * accepted, "the answer has the flags %d" % flags


def rate(binary, kind, outward):
    """Bytes per second of one connection at a round trip of 80 ms, with 1 % of the frames lost each way."""
    message = b"PUB far 65536\r\n" + bytes(65536) + b"\r\n"
    config = 'shards: 1\nwrite_deadline: "60s"\nauthorization { timeout: 30 }'
    with Cabled(binary, kind, config, switched=("--delay", 40, "--lost", 1)) as server, near(server) as here, dial((SERVER, 4222)) as there:
        sender, receiver = (here, there) if outward else (there, here)
        receiver.subscribe("far")
        room, done = threading.Semaphore(400), threading.Event()

        def send():
            with contextlib.suppress(OSError):
                while room.acquire() and not done.is_set():
                    sender.send(message)

        thread = threading.Thread(target=send)
        thread.start()
        begin, count = time.monotonic() + WARM_UP_SECONDS, 0
        while (now := time.monotonic()) < begin + MEASURED_SECONDS:
            receiver.message()
            room.release()
            count += now >= begin
        done.set()
        room.release()
        sender.sock.shutdown(socket.SHUT_RDWR)
        thread.join()
    return count * 65536 / MEASURED_SECONDS


@pytest.mark.parametrize("outward", [True, False], ids=["to the client", "from the client"])
def test_lossy_distance_beside_the_kernel(binary, outward):
    rounds = [(rate(binary, "af_packet", outward), rate(binary, "uring", outward)) for _ in range(ROUNDS)]
    ours, kernels = (statistics.median(rates) for rates in zip(*rounds, strict=True))
    control = servers.text_of("/proc/sys/net/ipv4/tcp_congestion_control").strip()
    print("     DPDK %.2f MB/s, the kernel (%s) %.2f MB/s: %.2f" % (ours / 1e6, control, kernels / 1e6, ours / kernels))
    assert ours >= 0.7 * kernels, str(rounds)
