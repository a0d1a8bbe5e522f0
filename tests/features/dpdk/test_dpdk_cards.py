"""DPDK's drivers for real cards, on the cards that QEMU emulates (harness/guest.py). Needs root."""

import contextlib
import json
import re
import shutil

import pytest

from harness import guest as guests
from harness import timing
from harness.dpdk_peer import Load, carry, flow, reply_to, try_peer
from harness.guest import Guest, Ringbus, pci_name
from harness.network import SERVER, SERVER6

pytestmark = [pytest.mark.part("cards"), pytest.mark.dealt_out]

MAX_PAYLOAD = 1 << 20
SIZES = (0, 1, 1400, 1500, 9000, 70000, 900000, MAX_PAYLOAD)
BOTH = 'address: ["%s/24", "%s/64"]' % (SERVER, SERVER6)
# queues with 1, 2 and 3 shards; whether the card segments, and steers by RSS
ABILITIES = {"e1000": ((1, 1, 1), False, False), "e1000e": ((1, 1, 1), False, False), "vmxnet3": ((1, 2, 2), True, True),
             "virtio": ((1, 2, 3), True, True), "igb": ((1, 2, 3), True, True)}
STEERED = [("virtio", SERVER), ("virtio", SERVER6), ("igb", SERVER)]  # QEMU takes the table for the others, too, but steers otherwise


@pytest.fixture(scope="module")
def image(options, tmp_path_factory):
    if not shutil.which(guests.QEMU) or not guests.LINUX.exists():
        pytest.skip('needs QEMU and a kernel, which "./dev sweep cards" installs')
    return guests.make_image(options.server, tmp_path_factory.mktemp("image"))


def port(shards, dpdk, more=""):
    return "shards: %d\n%s\ntransport { dpdk { %s } }" % (shards, more, dpdk)


def peer(address):
    found = timing.until(lambda: try_peer(address))
    assert found, "no connection to " + address
    return found


def refusal(guest, dpdk):
    return guest.attempt("echo '%s' >/tmp/refused.conf && ringbus -c /tmp/refused.conf" % port(1, dpdk))[1]


def frames_on(tap):
    with open("/proc/self/net/dev", encoding="ascii") as file:
        return int(re.search(tap + r":\s*\d+\s+(\d+)", file.read()).group(1))


def serves_clients(guest, kind, shards):
    queue_counts, segments, steers = ABILITIES[kind]
    with Ringbus(guest, 0, port(shards, BOTH)) as server, contextlib.ExitStack() as stack:
        line = re.search("Using DPDK: .*", server.log()).group(0)
        print("    ", kind, line)
        assert "port=%s queues=%d " % (pci_name(0), queue_counts[shards - 1]) in line
        assert ("segmentation=port" in line) == segments and ("rss=port" in line) == (steers and shards > 1), line
        for address in (SERVER, SERVER6):
            before, problems = (frames_on("card0"), server.metrics()["sent_frames_total"]), []
            peers = [stack.enter_context(peer(address)) for _ in range(12)]
            carry(peers[0], peers[1], SIZES)
            found = server.metrics()
            if kind == "virtio":  # the only one that hands a frame to the tap uncut
                assert frames_on("card0") - before[0] < (found["sent_frames_total"] - before[1]) / 2, "the card got no long frames"
            if (kind, address) in STEERED:
                assert found["handed_frames_total"] == 0, "the card's hash is not ours: %s" % found
            for number in range(2, len(peers), 2):
                flow(peers[number], peers[number + 1], "flow.%s.%d" % (address, number), 200, problems)
            assert not problems, "; ".join(problems)
        assert "[WRN] DPDK" not in server.log() and "[ERR]" not in server.log(), server.log()


def outlasts_its_link(guest):
    with Ringbus(guest, 0, port(2, BOTH)) as server, Load([SERVER, SERVER6]) as load:
        assert timing.until(lambda: "the link is up" in server.log()), server.log()
        guest.set_link(0, False)
        assert timing.until(lambda: "[WRN] DPDK: the link is down: port=" + pci_name(0) in server.log()), server.log()
        guest.set_link(0, True)
        load.goes_on()
        assert timing.until(lambda: server.metrics()["links_up"] == 1) and server.metrics()["link_losses_total"] == 1, server.log()


def request(client, subject, body):
    """JetStream's answer; {} for a refusal."""
    with contextlib.suppress(ValueError):
        answer = json.loads(reply_to(client, subject, body))
        return {} if "error" in answer else answer
    return {}


def makes_a_cluster(guest):
    addresses = ["10.99.0.%d" % (11 + index) for index in range(3)]
    routes = json.dumps(["nats://%s:6222" % address for address in addresses])
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Ringbus(guest, index, port(
            index + 1, 'port: "%s", address: "%s/24"' % (pci_name(index), address),
            'host: %s\njetstream { store_dir: "/tmp/store%d" }\ncluster { name: C, listen: "%s:6222", routes: %s }' % (address, index, address, routes))))
            for index, address in enumerate(addresses)]
        for server in servers:
            assert timing.until(lambda server=server: '"status":"ok"' in server.page("/healthz") and '"num_routes": 8' in server.page("/routez", "num_routes")), \
                server.log()
        clients = [stack.enter_context(peer(address)) for address in addresses]
        for index, server in enumerate(servers):
            subject = "from.%d" % index
            carry(clients[index], clients[index - 1], (1, 70000, MAX_PAYLOAD), subject, lambda server=server, subject=subject: server.page("/routez?subs=1", subject))
        assert timing.until(lambda: request(clients[0], "$JS.API.STREAM.CREATE.KEPT", b'{"name":"KEPT","subjects":["kept"],"num_replicas":3}')), "no stream"
        for number, size in enumerate(SIZES[:-1], 1):
            assert request(clients[number % 3], "kept", bytes(size)).get("seq") == number, "message %d is not stored" % number
        for server in servers:
            assert timing.until(lambda server=server: '"messages": 7,' in server.page("/jsz", '"messages"')), "a replica stays behind"


@pytest.mark.parametrize("kind", ABILITIES)
def test_card(image, tmp_path, kind):
    if not guests.qemu_has(kind):
        pytest.skip("this QEMU has no " + kind)
    with Guest(image, tmp_path, [(kind, None)] * 3) as guest:
        assert "no card is bound to vfio-pci" in refusal(guest, BOTH)
        assert "--bind=vfio-pci " + pci_name(0) in refusal(guest, BOTH + ', port: "%s"' % pci_name(0)[5:]), "the remedy is not named"
        guest.bind(pci_name(0))
        for shards in (1, 2, 3):
            serves_clients(guest, kind, shards)
        outlasts_its_link(guest)
        guest.bind(pci_name(1))
        guest.bind(pci_name(2))
        assert "several cards are bound" in refusal(guest, BOTH)
        makes_a_cluster(guest)


@pytest.mark.parametrize("mode", ["active-backup", "lacp"])
def test_bond_with_vlan(image, tmp_path, mode):
    """The guest's kernel is the switch: it bridges its first card to VLAN 7 on two more, which are cabled to the server's."""
    with Guest(image, tmp_path, [("e1000", None), ("e1000", 1), ("e1000", 2), ("e1000e", 1), ("e1000e", 2)]) as guest:
        guest.run("modprobe -a e1000 8021q bridge && brctl addbr switch")
        trunks = ["eth1", "eth2"]
        if mode == "lacp":
            guest.run("modprobe bonding mode=802.3ad miimon=100 lacp_rate=1 xmit_hash_policy=layer3+4")
            guest.run("for name in eth1 eth2; do echo +$name >/sys/class/net/bond0/bonding/slaves; done")
            trunks = ["bond0"]
        for name in trunks:
            guest.run("ip link set {0} up && ip link add link {0} name {0}.7 type vlan id 7 && ip link set {0}.7 up && brctl addif switch {0}.7".format(name))
        guest.run("brctl addif switch eth0 && ip link set eth0 up && ip link set switch up")
        assert "has the kernel's driver e1000" in refusal(guest, BOTH + ', port: "%s"' % pci_name(0)), "the card's driver is not named"
        guest.bind(pci_name(3))
        guest.bind(pci_name(4))
        dpdk = '%s, vlan: 7, bond { mode: %s, ports: ["%s", "%s"] }' % (BOTH, mode, pci_name(3), pci_name(4))
        with Ringbus(guest, 0, port(2, dpdk)) as server, Load([SERVER, SERVER6] * 2) as load:
            for losses, cable in enumerate((1, 2), 1):
                # In that state a partner collects and distributes.
                assert mode != "lacp" or timing.until(lambda: guest.run("cat /proc/net/bonding/bond0").count("port state: 61") == 2), \
                    "Linux does not aggregate both links"
                for up in (False, True):
                    guest.set_link(cable, up)
                    guest.set_link(cable + 2, up)
                    assert timing.until(lambda up=up: server.metrics()["links_up"] == 1 + up), server.log()
                    load.goes_on()
                assert server.metrics()["link_losses_total"] == losses, server.log()


def test_card_on_another_numa_node(image, tmp_path):
    machine = [word for node in (0, 1) for word in ("-object", "memory-backend-ram,id=memory%d,size=1G" % node,
                                                    "-numa", "node,nodeid=%d,cpus=%d,memdev=memory%d" % (node, node, node))]
    with Guest(image, tmp_path, [("e1000e", None)], machine) as guest:
        guest.run("echo 1 >/sys/bus/pci/devices/%s/numa_node" % pci_name(0))
        guest.bind(pci_name(0))
        for cpu, warns in ((0, True), (1, False)):
            guest.run("taskset -p %d $$" % (1 << cpu))
            with Ringbus(guest, 0, port(1, BOTH)) as server, peer(SERVER):
                assert ("is on NUMA node 1, but shard 0 may run on CPU 0" in server.log()) == warns, server.log()
