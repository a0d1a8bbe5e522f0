"""Clients that do not read, die or come in crowds: the server keeps its memory and serves the others.

Every check starts its own server on a loopback port and ends it by pid.
"""

import contextlib
import json
import os
import random
import resource
import socket
import struct
import tempfile
import threading
import time

import pytest

from harness import jetstream, timing, wsclient
from harness.checks import Skipped
from harness.natsclient import connected, round_trip
from harness.server import Server, connect

MIB = 1024 * 1024
NO_DEADLINE = 'write_deadline: "10m"\n'


def test_slow_consumer(binary):
    """A client that never reads is dropped; memory stays bounded; nobody else notices."""
    config = 'max_pending: 4194304\nmax_payload: 262144\n' + NO_DEADLINE
    payload = bytes(range(256)) * 256  # 64 KiB
    batch, batches = 16, 64            # 1 MiB at a time, 64 MiB in all
    with Server(binary, config=config) as server, \
            connected(server.address, receive_bytes=4096) as slow, \
            connected(server.address) as good, connected(server.address) as sender:
        slow.send(b"SUB load 1\r\n")
        slow.expect_pong()
        good.send(b"SUB load 1\r\n")
        good.expect_pong()
        base, peak = server.rss_bytes(), 0
        line = b"PUB load %d\r\n" % len(payload)
        for _ in range(batches):
            sender.send((line + payload + b"\r\n") * batch)
            for _ in range(batch):
                assert good.expect_message().body == payload, "the reading subscriber got a damaged message"
            peak = max(peak, server.rss_bytes())
        sender.expect_pong()
        good.expect_pong()
        assert peak - base < 64 * MIB, "memory grew by %d MiB" % ((peak - base) // MIB)
        server.wait_log("Slow Consumer")
        got = 0
        try:
            while True:
                data = slow.sock.recv(1 << 18)
                if not data:
                    break
                assert b"-ERR" not in data, "the slow client was sent an error"
                got += len(data)
        except ConnectionError:
            pass
        assert got < batch * batches * len(payload) // 2, "the slow client was never dropped"
        round_trip(server.address)


def test_write_deadline(binary):
    """The same client is dropped by time when its queue stays below max_pending."""
    config = 'write_deadline: "1s"\n'
    payload = b"x" * 65536
    with Server(binary, config=config) as server, \
            connected(server.address, receive_bytes=4096) as slow, connected(server.address) as sender:
        slow.send(b"SUB load 1\r\n")
        slow.expect_pong()
        for _ in range(20):  # 20 MiB: more than the kernel takes, less than max_pending
            sender.send((b"PUB load 65536\r\n" + payload + b"\r\n") * 16)
            sender.expect_pong()
        server.wait_log("Slow Consumer")
        round_trip(server.address)


@pytest.mark.bounded
def test_crawler(binary):
    """A client that reads a byte at a time keeps its messages and disturbs nobody."""
    with Server(binary, config=NO_DEADLINE) as server, connected(server.address, receive_bytes=4096) as crawler, \
            connected(server.address) as sender:
        crawler.send(b"SUB crawl 1\r\n")
        crawler.expect_pong()
        wanted = b""
        for number in range(500):
            payload = b"%06d" % number * 100
            sender.send(b"PUB crawl %d\r\n%s\r\n" % (len(payload), payload))
            wanted += b"MSG crawl 1 %d\r\n%s\r\n" % (len(payload), payload)
        sender.expect_pong()
        got = b""
        for _ in range(4):
            got += crawler.sock.recv(1)
            assert round_trip(server.address) < timing.bound(0.9), "others wait for the crawler"
            if not timing.GATE:
                timing.pause(1)
        while len(got.replace(b"PING\r\n", b"")) < len(wanted):
            data = crawler.sock.recv(4096)
            assert data, "the crawler was dropped"
            got += data
        assert got.replace(b"PING\r\n", b"") == wanted, "the crawler's bytes are damaged"


def test_death_in_payload(binary):
    """Clients that die half-way through a message leave nothing behind."""
    with Server(binary) as server, connected(server.address) as receiver:
        receiver.send(b"SUB half 1\r\n")
        receiver.expect_pong()
        for number in range(50):
            sock = connect(server.address)
            if number % 2 == 0:  # a reset instead of an orderly end
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            sock.sendall(b'CONNECT {"verbose":false}\r\nSUB half 1\r\nPUB half 100000\r\n'
                         + b"x" * (number * 1900))
            if number % 3 == 0:
                receiver.expect_pong()  # the server has a turn before the end
            sock.close()
        with connected(server.address) as sender:
            sender.send(b"PUB half 5\r\nwhole\r\n")
            sender.expect_pong()
        assert receiver.expect_message().body == b"whole", "half a message was delivered"
        receiver.expect_pong()
        round_trip(server.address)


@pytest.mark.bounded
def test_silent_connections(binary):
    """1000 connections that say nothing cost little and are all served with INFO."""
    count = 1000
    with Server(binary) as server:
        base = server.rss_bytes()
        socks = []
        try:
            for _ in range(count):
                socks.append(connect(server.address))
            for number, sock in enumerate(socks):
                data = b""
                while not data.endswith(b"\r\n"):
                    part = sock.recv(4096)
                    assert part, "connection %d was closed" % number
                    data += part
                assert data.startswith(b"INFO {"), "connection %d got %r" % (number, data[:60])
            growth = server.rss_bytes() - base
            assert growth < 64 * MIB, "memory grew by %d MiB" % (growth // MIB)
            assert round_trip(server.address) < timing.bound(1), "a working client waits longer than a second"
            for sock in socks[::100]:
                sock.sendall(b"PING\r\n")
                assert sock.recv(100) == b"PONG\r\n", "a silent connection does not work"
        finally:
            for sock in socks:
                sock.close()
        round_trip(server.address)


def descriptors(server):
    return len(os.listdir("/proc/%d/fd" % server.pid))


def test_descriptors_for_streams(binary):
    """Clients do not get the descriptors that streams need."""
    short = ["sh", "-c", 'ulimit -n 200 && exec "$@"', "sh"]
    config = 'shards: 1\nwebsocket { listen: "127.0.0.1:-1", no_tls: true, handshake_timeout: "10m" }\n'
    with tempfile.TemporaryDirectory() as store, Server(binary, ["-js", "-sd", store], config, launcher=short) as server, \
            jetstream.Js(server) as js, contextlib.ExitStack() as crowd:
        if "at most 200," not in server.log():
            raise Skipped("the server may raise its limit of open files")
        for _ in range(85):  # `js` has one
            assert crowd.enter_context(connect(server.address)).recv(4096).startswith(b"INFO"), "a connection was not accepted"
        full = descriptors(server)
        for address, is_told in ((server.address, True), (server.listener("websocket"), False)):
            for _ in range(100):  # refused clients that keep their ends open
                with crowd.enter_context(connect(address)).makefile("rb") as stream:
                    said = stream.read()
                assert said.startswith(b"INFO") and said.endswith(b"-ERR 'maximum connections exceeded'\r\n") if is_told else not said, \
                    "a refused client got %r" % said
                assert descriptors(server) <= full + 20, "refused clients hold descriptors"  # JetStream may open files meanwhile
        assert server.wait_line(lambda line: "maximum connections exceeded" in line.lower()), "no client was refused"
        assert "error" not in js.raw("STREAM.CREATE.S", {"name": "S"}), "no stream can be made"
        assert json.loads(js.request("S", "x").body).get("seq") == 1, "no message can be stored"


def test_connection_churn(binary):
    """Connections that come and go leave no memory and no descriptor behind."""
    with Server(binary) as server:
        before = descriptors(server)
        for _ in range(500):
            with connected(server.address) as client:
                client.send(b"SUB churn 1\r\nPUB churn 1\r\nx\r\nPING\r\n")
                assert client.expect_message().body == b"x", "a damaged message"
        assert timing.until(lambda: descriptors(server) <= before + 2), "%d descriptors, %d before" % (descriptors(server), before)


def test_many_senders(binary):
    """Eight connections publish at once; each receiver gets each sender's messages in order."""
    count, senders = 2000, 8
    with Server(binary) as server, connected(server.address) as receiver:
        receiver.send(b"SUB many.* 1\r\n")
        receiver.expect_pong()

        def send(number):
            with connected(server.address) as client:
                for start in range(0, count, 100):
                    client.send(b"".join(b"PUB many.%d 8\r\n%02d%06d\r\n" % (number, number, i)
                                         for i in range(start, start + 100)))
                    client.expect_pong()

        threads = [threading.Thread(target=send, args=(n,)) for n in range(senders)]
        for thread in threads:
            thread.start()
        following = [0] * senders
        for _ in range(count * senders):
            payload = receiver.expect_message().body
            number, index = int(payload[:2]), int(payload[2:])
            assert index == following[number], "sender %d: %d came, %d expected" % (number, index, following[number])
            following[number] += 1
        for thread in threads:
            thread.join()


@pytest.mark.dealt_out
def test_large_payloads(binary):
    """Payloads stay in the buffers that received them until the last subscriber, on any shard, has read them."""
    chance = random.Random(1)
    payloads = []
    for _ in range(12):  # about 30 MiB, more than may stay there; bursts of small messages come in between
        payloads += [chance.randbytes(chance.choice((16383, 16384, 20000, 70000, 300000))) for _ in range(30)]
        payloads += [chance.randbytes(chance.randrange(200)) for _ in range(100)]
    with Server(binary, config="shards: 2\n" + NO_DEADLINE) as server, connected(server.address) as sender, \
            connected(server.address) as quick, connected(server.address, receive_bytes=65536) as near, \
            connected(server.address, receive_bytes=65536) as far:
        for client in (quick, near, far):
            client.send(b"SUB load 1\r\n")
            client.expect_pong()
        thread = threading.Thread(target=sender.send, args=(b"".join(b"PUB load %d\r\n%s\r\n" % (len(one), one) for one in payloads),))
        thread.start()
        for client in (quick, near, far):
            for number, payload in enumerate(payloads):
                assert client.expect_message().body == payload, "message %d of %d bytes is damaged" % (number, len(payload))
        thread.join()


@pytest.mark.dealt_out
@pytest.mark.timed
def test_burst_to_websocket(binary):
    """A burst of several times max_pending reaches a subscriber that reads 30 MB/s, and the monitor names who held it up."""
    config = 'max_pending: 16MB, shards: 4, http: "127.0.0.1:-1", websocket { listen: "127.0.0.1:-1", no_tls: true }\n'
    count, one = 1000, b"PUB feed 65536\r\n%s#\r\n" % (b"x" * 65535)
    with Server(binary, config=config) as server, connected(server.address) as sender, \
            wsclient.connect(server.port_of("websocket")) as reader:
        reader.send(b'CONNECT {"verbose":false}\r\nSUB feed 1\r\nPING\r\n')
        reader.receive_until(b"PONG\r\n")
        threading.Thread(target=sender.send, args=(one * count,), daemon=True).start()
        got, began = 0, time.monotonic()
        while got < count:
            got += reader.receive().data.count(b"#")
            timing.pause(max(0, began + got * len(one) / 30e6 - time.monotonic()))
        stalled = [conn["type"] for conn in server.page("/connz")["connections"] if conn.get("stalls")]
        assert stalled == ["websocket"], "/connz has stalls for %s" % stalled


@pytest.fixture(autouse=True)
def raise_limits():
    """Descriptors for the checks with many connections."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 8192 if hard == resource.RLIM_INFINITY else min(hard, 8192)
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
