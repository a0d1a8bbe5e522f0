"""What lies below TCP on a DPDK port: VLAN tags, bonds, links that go down, IPv6 alone, and the capture. Needs root."""

import contextlib
import json
import os
import socket
import stat
import subprocess

import pytest

from harness import network, pcap, timing
from harness import server as servers
from harness.dpdk_peer import Load, carry, dial
from harness.network import BITS, EAL, SERVER, SERVER6, Cabled, ip

pytestmark = pytest.mark.part("dpdk")

SIZES = (1, 1500, 70000, 1 << 20)
BOTH = 'address: ["%s/%d", "%s/64"]\n' % (SERVER, BITS, SERVER6)


def on_taps(binary, names, dpdk, config="shards: 2\nport: 4222\nhttp_port: 8222"):
    """A server in this process's network, where its driver sees the links of its taps."""
    eal = EAL + ["--vdev=net_tap%d,iface=%s" % pair for pair in enumerate(names)]
    return network.Monitored(binary, config="%s\ntransport { dpdk { eal: %s\n%s } }" % (config, json.dumps(eal), dpdk), base_args=())


@pytest.mark.dealt_out
@pytest.mark.parametrize("kind", ["af_packet", "tap"])
def test_vlan(binary, kind, tmp_path):
    path = tmp_path / "port.pcap"
    with Cabled(binary, kind, "shards: 3", 'vlan: 7\ncapture { file: "%s" }' % path, switched=("--vlan", 7)):
        for address in (SERVER, SERVER6):
            with dial((address, 4222)) as sender, dial((address, 4222)) as receiver:
                carry(sender, receiver, SIZES)
    assert {segment.vlan for segment in pcap.segments(path) if segment.source_port == 4222} == {7}, "the capture lacks the tag"


@pytest.mark.parametrize("own, other", [(7, 8), (7, 0), (0, 7)])
def test_another_vlan_is_not_heard(binary, own, other):
    with Cabled(binary, "af_packet", dpdk="vlan: %d" % own, switched=("--vlan", other)) as server:
        ip("neighbour", "add", SERVER, "lladdr", "ff:ff:ff:ff:ff:ff", "dev", "client")  # so that a SYN leaves
        with socket.socket() as sock:
            sock.setblocking(False)
            sock.connect_ex((SERVER, 4222))
            before = server.metrics()["received_frames_total"]
            assert timing.until(lambda: server.metrics()["received_frames_total"] >= before + 2), "no frame comes"
        assert server.metrics()["segments"] == 0, "the port has begun a handshake"


@pytest.mark.parametrize("mode, vlan, addresses", [("active-backup", 0, [SERVER, SERVER6]), ("lacp", 0, [SERVER]), ("lacp", 7, [SERVER, SERVER6])])
def test_bond_loses_a_port_under_load(binary, mode, vlan, addresses):
    names = ["bonded0", "bonded1"]
    dpdk = 'address: %s\nvlan: %d\nbond { mode: %s, ports: ["net_tap0", "net_tap1"] }' % (
        json.dumps([address + ("/64" if ":" in address else "/24") for address in addresses]), vlan, mode)
    with on_taps(binary, names, dpdk) as server, network.switch(names, "--vlan", vlan, *["--lacp"] * (mode == "lacp")), Load(addresses * 4) as load:
        assert "port=net_tap0,net_tap1 " in server.log() and "bond=" + mode in server.log(), server.log()
        for losses, name in enumerate(names * 2, 1):
            ip("link", "set", name, "down")
            assert timing.until(lambda losses=losses: server.metrics()["link_losses_total"] >= losses), server.log()
            load.goes_on()
            ip("link", "set", name, "up")
            assert timing.until(lambda: server.metrics()["links_up"] == 2), server.log()
            timing.pause(3 if mode == "lacp" else 0)  # LACP waits two seconds before it uses a link
            load.goes_on()
        assert server.log().count("[WRN] DPDK: the link is down: port=net_tap1") >= 2, server.log()


def test_connections_outlast_a_link_that_is_down(binary):
    with on_taps(binary, ["single"], BOTH) as server, network.switch(["single"]), Load([SERVER, SERVER6]) as load:
        ip("link", "set", "single", "down")
        server.wait_log("[WRN] DPDK: the link is down: port=net_tap0")
        timing.pause(2)
        assert server.metrics()["links_up"] == 0 and server.metrics()["link_losses_total"] == 1, str(server.metrics())
        ip("link", "set", "single", "up")
        load.goes_on()
        assert server.metrics()["links_up"] == 1, str(server.metrics())


def test_ipv6_neighbours_learn_the_hardware_address(binary):
    def corrected():
        return old not in subprocess.check_output(["ip", "neighbour", "show", SERVER6], text=True)

    old = "02:00:00:00:00:77"
    with on_taps(binary, ["single"], BOTH) as server, network.switch(["single"]):
        for _ in ("after the start", "after the announcements of the start"):
            ip("link", "set", "single", "down")
            assert timing.until(lambda: server.metrics()["links_up"] == 0), server.log()
            ip("neighbour", "replace", SERVER6, "lladdr", old, "nud", "stale", "dev", "client")
            ip("link", "set", "single", "up")
            assert timing.until(corrected, 10), "the neighbour keeps the old address"
            timing.pause(6)


def test_duplicate_ipv6_address_stays_with_its_owner(binary, tmp_path):
    def sent_from_address():
        return [frame for _, _, frame in pcap.frames(path) if frame[22:38] == socket.inet_pton(socket.AF_INET6, SERVER6) and frame[6:12].hex(":") != owner]

    path, owner = tmp_path / "port.pcap", "02:00:00:00:00:77"
    network.cable("owner", "second")
    ip("link", "set", "owner", "address", owner)
    ip("link", "set", "second", "up")
    ip("address", "add", SERVER6 + "/64", "dev", "owner", "nodad")
    network.plug("owner")
    config = 'shards: 2\ntransport { dpdk { %s capture { file: "%s" }, eal: %s } }' % (BOTH, path, json.dumps([*EAL, "--vdev=net_af_packet0,iface=second"]))
    try:
        with servers.Server(binary, config=config, base_args=()) as server:
            assert server.wait_line(lambda line: "[ERR] DPDK: duplicate" in line and owner in line, 10), server.log()
            timing.pause(8)
            assert not sent_from_address() and server.log().count("DPDK: duplicate") == 1, server.log()
            ip("address", "delete", SERVER6 + "/64", "dev", "owner")
            assert timing.until(sent_from_address) and "address is free" in server.log(), server.log()
            dial((SERVER6, 4222)).close()
    finally:
        ip("link", "delete", "owner")


def test_cluster_over_ipv6_alone(binary):
    addresses = ["fd99::%d" % (11 + index) for index in range(3)]
    routes = json.dumps(["nats://[%s]:6222" % address for address in addresses])
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(on_taps(binary, ["six%d" % index], 'address: "%s/64", idle_max: "1ms"' % address,
                                             'shards: 2\nlisten: "[%s]:4222"\ncluster { name: C, listen: "[%s]:6222", routes: %s }\nhttp: "127.0.0.1:%d"' % (
                                                 address, address, routes, 8222 + index)))
                 for index, address in enumerate(addresses)]
        stack.enter_context(network.switch(["six0", "six1", "six2"]))
        for node in nodes:
            assert timing.until(lambda node=node: node.log().count("Route connection created") >= 8), node.log()
        with dial((addresses[0], 4222)) as sender, dial((addresses[1], 4222)) as receiver:
            assert sorted(sender.info["connect_urls"]) == ["[%s]:4222" % address for address in addresses], str(sender.info)
            carry(sender, receiver, SIZES, wait=lambda: "carried" in nodes[0].page_text("/routez?subs=1"))


@pytest.mark.dealt_out
def test_capture_follows_reloads(binary, tmp_path):
    path, short = tmp_path / "port.pcap", tmp_path / "short.pcap"
    with Cabled(binary, "af_packet", "shards: 3") as server, dial((SERVER, 4222)) as sender, dial((SERVER, 4222)) as receiver:
        def reload(capture):
            assert server.reload(server.config.replace(" eal:", capture + "\n eal:")).startswith("Reloaded"), server.log()

        carry(sender, receiver, [10], "before")
        reload('capture { file: "%s" }' % path)
        carry(sender, receiver, [10], "during")
        reload('capture { file: "%s", snaplen: 70, max_size: 8KB }' % short)
        carry(sender, receiver, [1000000], "later")
        assert server.wait_line(lambda line: "[WRN] DPDK: the capture has ended" in line and "max_size" in line), server.log()
        reload('capture { file: "%s" }' % (tmp_path / "missing/port.pcap"))
        assert 'missing/port.pcap": No such file or directory' in server.log(), server.log()
        (tmp_path / "missing").mkdir()
        reload('capture { file: "%s" }' % (tmp_path / "missing/port.pcap"))
        assert (tmp_path / "missing/port.pcap").exists(), server.log()
        reload("")
        carry(sender, receiver, [10], "after")
    seen = b"".join(segment.payload for segment in pcap.segments(path))
    assert b"PUB during" in seen and b"MSG during" in seen and b"before" not in seen and b"later" not in seen, repr(seen)
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o600, "others may read the capture"
    assert 7000 < os.path.getsize(short) <= 8192, "%d bytes" % os.path.getsize(short)
    assert max((length, len(frame)) for _, length, frame in pcap.frames(short)) == (1514, 70), "snaplen has no effect"


@pytest.mark.parametrize("dpdk, words", [
    ('capture { file: "/dev/null" }', 'cannot capture to "/dev/null": it is no regular file'),
    ('port: "ffff:ff:1f.7"', "this machine has no PCI device ffff:ff:1f.7"),
    ('bond { mode: lacp, ports: ["net_af_packet0", "net_af_packet1"] }', "DPDK has no port net_af_packet1, but: net_af_packet0"),
    ("mtu: 9000", "mtu is 9000, but the port takes 1500 at most"),
    ("mtu: 1000", "mtu is 1000, but IPv6 needs 1280"),
])
def test_refusals_name_the_cause(binary, dpdk, words):
    with pytest.raises(servers.ServerError) as refusal, Cabled(binary, "af_packet", dpdk=dpdk):
        pass
    assert words in str(refusal.value), str(refusal.value)
