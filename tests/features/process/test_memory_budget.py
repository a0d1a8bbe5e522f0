"""The memory budget covers sockets and monitor pages, and a server gives its memory back."""

import contextlib
import fcntl
import os
import pathlib
import struct
import threading
from collections.abc import Iterator

import pytest

from harness import natsclient, network, timing, wsclient
from harness.marks import LONG
from harness.memory_loads import MB, Loads, Peer, publish
from harness.mqtt_wire import MqttClient
from harness.server import Server

pytestmark = pytest.mark.dealt_out

BUDGET = 24 << 20
SMALL = f'memory_budget: {BUDGET}, shards: 2, write_deadline: "100s", http: "127.0.0.1:-1", server_name: small\n'
TUNSETIFF, IFF_TUN_WITHOUT_HEAD = 0x400454CA, 0x1001
on_each_transport = pytest.mark.parametrize("transport", ["", "transport: epoll\n"], ids=["default", "epoll"])


def queued_bytes(server: Server) -> int:
    """In the sockets of its client port, also in those that it has closed."""
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()]
    queues = {row[2]: row[4] for row in rows if row[1] == "0100007F:%04X" % server.port}
    return sum(int(number, 16) for pair in queues.values() for number in pair.split(":"))


def with_mqtt(folder: pathlib.Path) -> str:
    return f'jetstream {{ store_dir: "{folder}" }}, mqtt {{ listen: "127.0.0.1:-1" }}\n'


@on_each_transport
def test_sockets_of_stopped_subscribers(binary: str, transport: str) -> None:
    queued = []
    with Server(binary, config=SMALL + transport) as server, Loads(server.port, lambda: queued.append(queued_bytes(server))) as loads:
        loads.subscribers(30, 30, 32)
        assert max(queued) < BUDGET * 2 / 3
        assert server.logged(r"Out of memory for slow receivers: connection \d+")


def test_stopped_subscribers_beside_a_full_memory_stream(binary: str, folder: pathlib.Path) -> None:
    """One burst of the feeder takes a third of what the stream leaves."""
    with Server(binary, config=f'memory_budget: 64MB, shards: 2, jetstream {{ store_dir: "{folder}" }}') as server, Loads(server.port) as loads:
        loads.memory_stream(70)
        loads.subscribers(20, 20, 40)
        assert server.logged("Out of memory for slow receivers")


@LONG
def test_many_subscribers_with_small_messages(binary: str) -> None:
    with Server(binary, config=SMALL) as server, Loads(server.port) as loads:
        loads.subscribers(400, 400, 200, size=5000)
        assert server.logged("Out of memory for slow receivers")


@LONG
@pytest.mark.parametrize("kind", ["tls", "websocket", "MQTT", "unfinished MQTT"])
def test_other_kinds_of_clients_are_closed_and_no_stranger(binary: str, folder: pathlib.Path, certs: str, kind: str) -> None:
    config = SMALL + with_mqtt(folder) + """websocket { listen: "127.0.0.1:-1", no_tls: true }, allow_non_tls: true
        tls { cert_file: "CERTS/server-ecdsa.pem", key_file: "CERTS/server-ecdsa-key.pem", timeout: 100 }"""
    with Server(binary, config=config, certs=certs) as server, Loads(server.port) as loads:
        for i in range(40):
            login = b'CONNECT {"verbose":false}\r\nSUB feed.%d 1\r\n' % i
            if kind == "tls":
                loads.enter_context(server.client(tls=natsclient.tls())).send(login)
            elif kind == "websocket":
                loads.enter_context(wsclient.connect(server.port_of(kind))).send(login)
            else:
                client = loads.enter_context(contextlib.closing(MqttClient(server.port_of("MQTT"), 4)))
                assert client.connect(f"c{i}") == 0
                if kind == "MQTT":
                    client.subscribe(f"feed/{i}")
                else:
                    client.send(client.encode.publish("nobody", bytes(MB))[:-10])
            loads.stand_by()
        loads.subscribers(0, 40, 40)
        assert server.logged("take the rest of memory_budget")


def test_unfinished_compressed_messages_are_closed_and_no_stranger(binary: str) -> None:
    begun = wsclient.deflate(b'CONNECT {"verbose":false}\r\n')
    with Server(binary, config=SMALL + 'websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true }') as server, Loads(server.port) as loads:
        for _ in range(500):
            loads.enter_context(wsclient.connect(server.port_of("websocket"), deflate=True)).send_frame(wsclient.BINARY, begun, fin=False, rsv=4)
            loads.stand_by()
        assert server.logged("take the rest of memory_budget")


def test_pages_and_sessions_at_the_limit(binary: str, folder: pathlib.Path) -> None:
    accounts = "accounts { A { jetstream: true, users: [{user: a}] }, SYS { users: [{user: s, password: s}] } }, system_account: SYS, no_auth_user: a"
    with Server(binary, config=SMALL + with_mqtt(folder) + accounts) as server, Loads(server.port) as loads:
        for peer in (loads.feeder, loads.bystander):
            with pytest.raises(ConnectionError, match="maximum subscriptions exceeded"):
                for first in range(2, 200_000, 1000):
                    peer.socket.sendall(b"".join(b"SUB %0100d %d\r\n" % (i, i) for i in range(first, first + 1000)))
                    peer.flush()
        with contextlib.closing(MqttClient(server.port_of("MQTT"), 5)) as device:
            assert device.connect("device") == 0x97
        status, *_, text = server.fetch("/subsz?subs=1&limit=1000000")
        assert status == 503 and "memory_budget" in text
        assert 'ringbus_finding{kind="resource_exhausted"' in server.page_text("/metrics")
        with natsclient.logged_in(server, "s") as operator:
            assert "memory_budget" in operator.ask("$SYS.REQ.SERVER.PING.CONNZ", {"subscriptions_detail": True})["error"]["description"]
            assert operator.ask("$SYS.REQ.SERVER.PING.HEALTHZ")["data"]["status"] == "ok"
        assert server.page("/healthz") == {"status": "ok"}
        assert all(server.logged("Out of memory for " + growth) for growth in ("subscriptions", "monitor pages", "MQTT sessions"))


@LONG
def test_scrape_beside_many_consumers(binary: str, folder: pathlib.Path) -> None:
    config = f'http: "127.0.0.1:-1", server_name: {"n" * 250}, jetstream {{ store_dir: "{folder}" }}'
    with Server(binary, config=config) as server, Loads(server.port) as loads:
        assert loads.consumers(10_000) == 0
        before = server.rss_bytes()
        assert 'ringbus_metrics_omitted{part="consumers"} 1' in server.page_text("/metrics")
        peak = int(pathlib.Path(f"/proc/{server.pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10
        assert peak - before < 16 << 20


@LONG
@on_each_transport
def test_memory_returns_to_the_system(binary: str, folder: pathlib.Path, transport: str) -> None:
    with Server(binary, config=transport + f'shards: 8, jetstream {{ store_dir: "{folder}" }}') as server:
        fresh = server.rss_bytes()
        with Loads(server.port) as loads:
            assert loads.consumers(2000) == 0 and loads.fill(20) == 0
            for peer in [loads.peer(f"p{i}") for i in range(8)]:
                peer.socket.sendall(b"".join(b"SUB %s.%d %d\r\n" % (peer.subject.encode(), i, i) for i in range(2, 20_000)))
                for _ in range(5):
                    peer.request(peer.subject, bytes(MB))
            for name in ("S", "S1"):
                assert b"true" in loads.feeder.request("$JS.API.STREAM.DELETE." + name)
        assert timing.until(lambda: server.rss_bytes() < 2 * fresh), (fresh, server.rss_bytes())
        with Loads(server.port) as loads:
            for peer in [loads.peer(f"p{i}") for i in range(8)] * 3:
                body = os.urandom(MB)
                assert peer.request(peer.subject, body)[:-2] == body


@contextlib.contextmanager
def far_link(server: Server) -> Iterator[dict[bool, int]]:
    """Makes 10.9.0.2 a mirror in the server's namespace, which returns all packets every 25 ms.

    Yields the most bytes that were under way, by whether the server had sent them."""
    with network.inside(server.pid, lambda: open("/dev/net/tun", "r+b", buffering=0)) as tun:
        fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN_WITHOUT_HEAD))
        os.set_blocking(tun.fileno(), False)
        network.ip("address", "add", "10.9.0.1/24", "dev", "far", of=server.pid)
        network.ip("link", "set", "far", "mtu", 16000, "txqueuelen", 10000, "up", of=server.pid)
        most, ends = {False: 0, True: 0}, threading.Event()

        def reflect() -> None:
            while not ends.wait(0.025):
                packets = list(iter(lambda: tun.read(16384), None))
                for side, before in most.items():
                    most[side] = max(before, sum(len(one) for one in packets if (one[20:22] == struct.pack("!H", server.port)) == side))
                for one in packets:
                    tun.write(one[:12] + one[16:20] + one[12:16] + one[20:])

        thread = threading.Thread(target=reflect)
        thread.start()
        try:
            yield most
        finally:
            ends.set()
            thread.join()


@LONG
@on_each_transport
def test_far_link_keeps_its_window(binary: str, transport: str) -> None:
    if os.geteuid() != 0 or not os.path.exists("/dev/net/tun"):
        pytest.skip("needs root and /dev/net/tun")
    with (Server(binary, config=transport + "memory_budget: 156MB", base_args=("-p", "4222"), launcher=("unshare", "--net")) as server,
          far_link(server) as most, contextlib.closing(network.inside(server.pid, lambda: Peer(server.port, "far", "10.9.0.2"))) as peer):
        sender = threading.Thread(target=peer.socket.sendall, args=(publish("far", bytes(MB)) * 60,))
        sender.start()
        for _ in range(60):
            peer.message()
        sender.join()
        assert min(most.values()) > MB / 2  # SO_SNDBUF and SO_RCVBUF allow 416 KiB by default
