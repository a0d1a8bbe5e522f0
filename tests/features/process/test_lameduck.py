"""Lame duck mode: what clients are told, when they are closed, and which signals count meanwhile.

Each check runs against the server named and, with $NATS_SERVER, against the real nats-server, which must do the same.
"""

import contextlib
import json
import signal
import subprocess
import time

import pytest

from harness import timing
from harness.marks import on_both
from harness.natsclient import connected
from harness.ports import free_ports
from harness.server import Server, connect

# 30 s is the least that nats-server takes; clients are at most a second apart.
SHORT = 'lame_duck_duration: "30s"\nlame_duck_grace_period: "1s"\n'
LONG = 'lame_duck_duration: "20m"\nlame_duck_grace_period: "10m"\n'  # no test sees the end of it
TOLD = '{"verbose":false,"protocol":1}'


def ready(address, options=TOLD):
    client = connected(address, options)
    client.expect_pong()
    if "protocol" in options:
        assert client.control().startswith(b"INFO"), "no INFO after the first PONG"
    return client


def expect_refused(port, text):
    with contextlib.suppress(ConnectionRefusedError):
        connect(("127.0.0.1", port)).close()
        raise AssertionError(text)


def interrupt(server):
    server.process.send_signal(signal.SIGINT)
    assert server.wait_exit() == 0, "the exit code is not 0"


def texts(server, *wanted):
    """Those of `wanted` that were logged, in the order of the log."""
    return [text for line in server.log().splitlines() for text in wanted if text in line]


LINES = ('Trapped "user defined signal 2" signal', "Entering lame duck mode, stop accepting new clients",
         "Closing existing clients", "Initiating Shutdown...", "Server Exiting..")


@on_both
def test_grace(binary):
    port, = free_ports(1)  # no other program can listen there afterwards
    with Server(binary, config=LONG, base_args=("-a", "127.0.0.1", "-p", str(port))) as server:
        told = [ready(server.address) for _ in range(3)]
        server.process.send_signal(signal.SIGUSR2)
        for client in told:
            line = client.control()
            info = json.loads(line[len(b"INFO "):])
            assert info["ldm"] is True, "INFO is %r" % line
            assert not info.get("connect_urls"), "urls of a server that ends: %r" % line
        expect_refused(port, "a new client is still taken")
        told[0].send(b"SUB a 1\r\n")
        told[0].expect_pong()
        told[1].send(b"PUB a 2\r\nhi\r\n")
        assert told[0].expect_message().body == b"hi", "messages do not go on"
        interrupt(server)


@on_both
def test_told_once(binary):
    """Clients call the application for each INFO that says so."""
    cluster = 'cluster { name: C, listen: "127.0.0.1:%d", routes: ["nats://127.0.0.1:%d"] }\n'
    ports = free_ports(2)
    with Server(binary, config=LONG + cluster % (ports[0], ports[1])) as server, Server(binary, config=cluster % (ports[1], ports[0])) as peer:
        def knows_peer():
            with connect(server.address) as sock:
                return b':%d"' % peer.port in sock.recv(4096)
        assert timing.until(knows_peer), "the servers do not meet"
        client = ready(server.address)
        server.process.send_signal(signal.SIGUSR2)
        assert b'"ldm":true' in client.control(), "no INFO"
        peer.stop()
        line = client.control()
        assert line.startswith(b"INFO") and b'"ldm"' not in line, "the next line is %r" % line
        interrupt(server)


@on_both
@pytest.mark.bounded
def test_all_of_it(binary):
    with Server(binary, config=SHORT) as server:
        told, plain = [ready(server.address) for _ in range(3)], ready(server.address, '{"verbose":false}')
        times, begin = [], time.monotonic()
        server.process.send_signal(signal.SIGUSR2)
        for client in told + [plain]:
            data = client.last_words()
            assert b"-ERR" not in data and data.count(b"INFO") == data.count(b'"ldm":true') == (client in told), "last words: %r" % data
            times.append(time.monotonic() - begin)
        assert 0.9 < times[0] and times[-1] < timing.bound(12), "closed after %r" % times
        assert server.wait_exit() == 0, "the exit code is not 0"
        assert texts(server, *LINES) == list(LINES), "the log is\n" + server.log()


@on_both
@pytest.mark.bounded
def test_nobody(binary):
    with Server(binary, config=LONG) as server:
        begin = time.monotonic()
        server.process.send_signal(signal.SIGUSR2)
        assert server.wait_exit() == 0, "the exit code is not 0"
        assert time.monotonic() - begin < timing.bound(3), "it waits for nobody"
        assert "Closing existing clients" not in server.log(), server.log()


@on_both
def test_sigterm(binary):
    with Server(binary, config=LONG) as server:
        client = ready(server.address)
        server.process.send_signal(signal.SIGUSR2)
        assert b'"ldm":true' in client.control(), "no INFO"
        server.process.send_signal(signal.SIGTERM)
        server.wait_log('Trapped "terminated"')
        client.expect_pong()
        interrupt(server)
        order = ['Trapped "terminated"', 'Trapped "interrupt"', "Initiating Shutdown..."]
        assert texts(server, *order) == order, "SIGTERM ended it:\n" + server.log()


@on_both
@pytest.mark.bounded
def test_sigint(binary):
    with Server(binary, config=LONG) as server:
        client = ready(server.address)
        server.process.send_signal(signal.SIGUSR2)
        assert b'"ldm":true' in client.control(), "no INFO"
        begin = time.monotonic()
        interrupt(server)
        assert time.monotonic() - begin < timing.bound(4), "SIGINT waited"


@on_both
def test_signal_flag(binary):
    with Server(binary, config=LONG) as server:
        client = ready(server.address)
        done = subprocess.run([binary, "--signal", "ldm=%d" % server.pid], capture_output=True,
                              timeout=timing.LIMIT, check=False)
        assert done.returncode == 0, repr(done)
        assert b'"ldm":true' in client.control(), "no INFO"
        done = subprocess.run([binary, "--signal", "quit=%d" % server.pid], capture_output=True,
                              timeout=timing.LIMIT, check=False)
        assert done.returncode == 0 and server.wait_exit() == 0, repr(done)


@on_both
def test_websocket(binary):
    port, = free_ports(1)
    with Server(binary, config=LONG + 'websocket { listen: "127.0.0.1:%d", no_tls: true }\n' % port) as server:
        connect(("127.0.0.1", port)).close()
        client = ready(server.address)
        server.process.send_signal(signal.SIGUSR2)
        assert b'"ldm":true' in client.control(), "no INFO"
        expect_refused(port, "the websocket listener is still there")
        interrupt(server)
