"""Under a real limit: what takes memory outside the budget, and indexes that do not fit."""

import concurrent.futures
import contextlib
import hashlib
import itertools
import random
import signal
import socket
import ssl

import pytest

from harness import natsclient, timing
from harness.cgroups import limited
from harness.confined import allow_all_files
from harness.jetstream import Js
from harness.js_disk import MB, Disk, make
from harness.memory_loads import Loads, publish

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed, pytest.mark.dealt_out]


def key(number, streams=1):
    return "k%d.%07d.%d.%s" % (number % streams, number, number // streams % 10, hashlib.sha512(b"%d" % number).hexdigest())


def put(server, subjects):
    """In bursts. Sends again what the server refuses; False if it takes nothing for ten seconds."""
    subjects, burst, idle_rounds = iter(subjects), [], 0
    with Loads(server.port) as loads:
        peer = loads.peer("acks.*")
        while idle_rounds < 45 and (burst := burst + list(itertools.islice(subjects, 5000 - len(burst)))):
            peer.socket.sendall(b"PONG\r\n" + b"".join(publish(subject, b"x", "acks.%d" % i) for i, subject in enumerate(burst)))
            answers = [(peer.expect(b"MSG").split()[1], peer.lines.readline()) for _ in burst]
            refused = [burst[int(reply[5:])] for reply, body in answers if b'"error"' in body]
            idle_rounds = idle_rounds + 1 if len(refused) == len(burst) else 0
            timing.pause(idle_rounds / 100)
            burst = refused
    return not burst


@pytest.mark.parametrize(("streams", "count", "jetstream"), [(1, 600_000, ""), (1, 600_000, 'key: "%s"' % ("k" * 32)), (150, 240_000, "")],
                         ids=["one", "encrypted", "many"])
def test_updates_all_over_an_index_that_exceeds_the_memory(options, streams, count, jetstream):
    updates, names = random.Random(1).sample(range(count), 6000), ["K%d" % i for i in range(streams)]
    with limited(options.server, options.directory, 128 * MB, jetstream=jetstream) as server:
        with Js(server) as js:
            for name in names:
                make(js, name, max_msgs_per_subject=1)
        assert put(server, (key(number, streams) for number in itertools.chain(range(count), updates)))
        assert "Out of memory for indexes" in server.log()
        server.stop(signal.SIGKILL)
        server.start()
        with Js(server) as js:
            assert sum(js.raw("STREAM.INFO." + name)["state"]["last_seq"] for name in names) == count + len(updates)
            assert sum(purge_a_tenth(server, name) for name in names) == count // 10
        assert put(server, [key(0)]) and server.page("/healthz") == {"status": "ok"}


def purge_a_tenth(server, name):
    with Js(server) as js:
        return js.raw("STREAM.PURGE." + name, {"filter": "*.*.3.*"})["purged"]


@pytest.mark.parametrize("shards", [1, 4])
def test_scattered_purge_of_such_an_index_on_a_full_disk(binary, evidence, shards):
    names = ["K%d" % i for i in range(shards)]
    with Disk(evidence, 400 * MB) as disk, limited(binary, disk.path, 128 * MB, "shards: %d" % shards, "max_file: 10G") as server:
        with Js(server) as js:
            for name in names:
                make(js, name)
        assert not put(server, (key(number, shards) for number in range(2_000_000)))
        with Js(server) as js:
            count = sum(js.state(name)["messages"] for name in names)
        with concurrent.futures.ThreadPoolExecutor(shards) as pool:
            purged = sum(pool.map(lambda name: purge_a_tenth(server, name), names))
        assert purged > 40_000
        server.stop(signal.SIGKILL)
        server.start()
        with Js(server) as js:
            assert sum(js.raw("STREAM.PURGE." + name)["purged"] for name in names) == count - purged
        assert put(server, [key(0)])


@pytest.mark.parametrize("kind", ["client", "leafnode"])
def test_peers_that_stop_in_their_handshake(options, certs, kind):
    allow_all_files()
    output = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        natsclient.tls().wrap_bio(ssl.MemoryBIO(), output, server_hostname="localhost").do_handshake()
    hello = output.read()
    config = 'tls { cert_file: "CERTS/server-ecdsa.pem", key_file: "CERTS/server-ecdsa-key.pem", timeout: 100 }'
    config += "" if kind == "client" else '\nleafnodes { listen: "127.0.0.1:-1", %s }' % config
    with limited(options.server, options.directory, 128 * MB, config, certs=certs) as server, contextlib.ExitStack() as stack:
        port = server.port_of(kind)
        for _ in range(3500):
            sock = stack.enter_context(socket.create_connection((server.host, port), timing.LIMIT))
            with contextlib.suppress(ConnectionError):
                sock.recv(4096)
                sock.sendall(hello)
                sock.recv(1)
        assert server.logged("Out of memory for connections: .* is refused")
        with Js(server, server.client(tls=natsclient.tls())) as js:
            assert "error" not in js.raw("INFO")


@pytest.mark.parametrize("shards", [16, 64])
def test_many_busy_shards(options, shards):
    with limited(options.server, options.directory, shards * 16 * MB, "shards: %d" % shards) as server, Loads(server.port) as loads:
        peers = [loads.peer("in.%d" % i) for i in range(2 * shards)]
        for i in range(len(peers)):
            loads.stream(name="F%d" % i)
        loads.stream("memory")
        for turn in range(12):
            for i, peer in enumerate(peers):
                with contextlib.suppress(ConnectionError):
                    peer.socket.sendall(publish("F%d" % ((i + turn) % len(peers)), bytes(20_000)) * 50)
                    peer.flush()
        assert loads.fill(shards * 8) > 0
        loads.subscribers(4 * shards, 4 * shards, 6 * shards)
        assert 'lower "shards"' not in server.log()


def test_start_warns_of_too_many_shards(options):
    with limited(options.server, options.directory, 256 * MB, "shards: 32") as server:
        assert '32 busy shards need 192 MiB beside memory_budget, and the server has 256 MiB: lower "shards"' in server.log()
