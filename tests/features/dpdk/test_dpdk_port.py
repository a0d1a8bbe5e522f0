"""Clients of the kernel's TCP against a server behind a cable: a DPDK port with TCP of its own, or the kernel's.

Kinds are virtual ports of DPDK, or uring and epoll: then the server is on the kernel's TCP at the same place, for a comparison.
--lossy is tests/support/lossy_ringbus, the same server with a port that loses frames. Needs root; a network of its own is made
and ends with the program (network.py).
"""

import argparse
import contextlib
import os
import random
import shutil
import signal
import socket
import struct
import subprocess
import sys
import threading
import time

import pytest

from harness import exchange, natsclient, network, timing
from harness import server as servers
from harness.checks import Skipped
from harness.dpdk_peer import WebSocketLink, dial, flow, ping, reply_to
from harness.network import OTHER, SERVER, Cabled

pytestmark = [pytest.mark.part("dpdk"), pytest.mark.dealt_out]

MIB = 1 << 20
CROWD = 500
LOSS_PERCENT = 5
AT_REST_SECONDS = 20.0  # connections that were closed wait for the last of their frames

CHURN_SECONDS, CHURN_PAUSE_SECONDS = 10, 0.01


class Fixture:
    """What checks of one kind share: a server that goes on through all of them."""

    def __init__(self, binary, kind, work, certs):
        self.kind, self.work, self.certs = kind, work, certs
        self.server = Cabled(binary, kind, config=CONFIG.replace("CERTS", self.certs).replace(
            "STORE", os.path.join(work, kind)), queues=1 if kind == "af_xdp" else 2)  # DPDK sees one on a veth
        self.address = (SERVER, 4222)
        self.tls = natsclient.tls(os.path.join(self.certs, "ca.pem"))

    def peer(self, **fields):
        return dial(self.address, **fields)

    @property
    def has_port(self):
        return self.kind in network.KINDS


# Times are long, as the machine may be busy with other tests.
CONFIG = """
server_name: far
shards: 3
max_payload: 8MB
max_pending: 256MB
ping_interval: "2s" # a reset that the cable loses is seen then
ping_max: 100
jetstream { store_dir: "STORE", max_mem: 64MB, max_file: 1GB }
tls { cert_file: "CERTS/server-ecdsa.pem", key_file: "CERTS/server-ecdsa-key.pem", timeout: 30 }
authorization { timeout: 30 }
allow_non_tls: true
websocket { port: 8080, no_tls: true }
"""


# ---------------------------------------------------------------- messages

@pytest.fixture(scope="module", params=network.KINDS)
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def port(options, kind, certs, tmp_path_factory):
    made = Fixture(options.server, kind, str(tmp_path_factory.mktemp("dpdk")), certs)
    try:
        made.server.start()
    except servers.ServerError as error:
        if kind == "af_xdp" and "[FTL] transport dpdk:" in str(error):
            pytest.skip("this kernel or this build of DPDK has no af_xdp:\n%s" % error)
        raise
    yield made
    made.server.stop()


def test_echo(port):
    assert ping(SERVER), "no answer to an ICMP echo"


def test_request_and_reply(port):
    with port.peer() as service, port.peer() as client:
        service.subscribe("service")
        for i in range(200):
            inbox = "_INBOX.%d" % i
            client.send(b"SUB %s 7\r\nUNSUB 7 1\r\n" % inbox.encode())
            client.pub("service", b"%d" % i, inbox)
            _, reply, _, body = service.message()
            service.pub(reply, body + b"!")
            assert client.message().body == b"%d!" % i, "answer %d is another" % i


def test_ten_thousand_each_way(port):
    problems = []
    with port.peer() as a, port.peer() as b, port.peer() as c, port.peer() as d:
        other = threading.Thread(target=flow, args=(a, b, "there", 10000, problems))
        other.start()
        flow(c, d, "back", 10000, problems)
        other.join()
    assert not problems, "; ".join(problems)


def payloads_of_a_mebibyte(f, count=32):
    bodies = [random.Random(i).randbytes(MIB) for i in range(4)]
    with f.peer() as sender, f.peer() as receiver:
        receiver.subscribe("large")
        thread = threading.Thread(target=lambda: [sender.pub("large", bodies[i % 4]) for i in range(count)])
        thread.start()
        for i in range(count):
            assert receiver.message().body == bodies[i % 4], "payload %d is another" % i
        thread.join()


def test_crowd(port):
    with contextlib.ExitStack() as stack:
        peers = [stack.enter_context(port.peer()) for _ in range(CROWD)]
        for peer in peers:
            peer.subscribe("all")
        for round_number in range(3):
            peers[round_number].pub("all", b"%d" % round_number)
            for peer in peers:
                assert peer.message().body == b"%d" % round_number, "another message"
        for number, peer in enumerate(peers):
            peer.pub("all", b"%d" % number)
        wanted = sorted(b"%d" % number for number in range(CROWD))
        assert sorted(peers[0].message().body for _ in peers) == wanted, "some of the crowd's messages are missing"


def test_killed_mid_payload(port):
    """A process that is killed in the middle of a publish, by SIGKILL and with a reset: nobody hears it, others go on."""
    script = ("import socket,struct,sys;s=socket.create_connection((%r,4222));s.recv(4096);"
              "s.sendall(b'CONNECT {\"verbose\":false}\\r\\nPUB dead 1000000\\r\\n'+b'x'*500000);print(1,flush=True);"
              "sys.stdin.read()" % SERVER)
    with port.peer() as witness:
        witness.subscribe("dead")
        for how in ("killed", "reset"):
            if how == "killed":
                child = subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                child.stdout.readline()
                child.kill()
                child.wait()
                child.stdin.close()
                child.stdout.close()
            else:
                sock = servers.connect(port.address)
                sock.sendall(b"CONNECT {}\r\nPUB dead 1000000\r\n" + b"x" * 500000)
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                sock.close()
            witness.pub("dead", how.encode())
            assert witness.message().body == how.encode(), "half a payload was delivered"
        assert timing.until(lambda: '"num_connections": 1' in port.server.page_text("/connz"), 5), "the dead are still connected"


# ---------------------------------------------------------------- layers above

def test_tls(port):
    with port.peer(tls=port.tls) as a, port.peer() as b:
        b.subscribe("secret")
        body = random.Random(1).randbytes(300000)
        a.pub("secret", body)
        assert b.message().body == body, "another payload"
        a.subscribe("open")
        b.pub("open", body)
        assert a.message().body == body, "another payload"


def test_websocket(port):
    with dial(None, link=WebSocketLink((SERVER, 8080))) as a, port.peer() as b:
        a.subscribe("ws")
        for size in (0, 125, 126, 70000, 500000):
            b.pub("ws", b"w" * size)
            assert a.message().body == b"w" * size, "another payload of %d bytes" % size
        b.subscribe("tcp")
        a.pub("tcp", b"from a browser")
        assert b.message().body == b"from a browser", "another payload"


def test_jetstream(port):
    """Acknowledged publishes, then all of them by a consumer; a stream's home may be another shard's."""
    with port.peer() as js:
        for stream in ("ONE", "TWO"):
            made = reply_to(js, "$JS.API.STREAM.CREATE." + stream,
                              b'{"name":"%s","subjects":["%s.>"]}' % (stream.encode(), stream.lower().encode()))
            assert b'"error"' not in made, made.decode()
            for i in range(300):
                ack = reply_to(js, "%s.%d" % (stream.lower(), i), b"%d" % i + b"y" * 1000)
                assert b'"seq":%d' % (i + 1) in ack, "publish %d: %s" % (i, ack.decode())
            made = reply_to(js, "$JS.API.CONSUMER.CREATE.%s.all" % stream, b'{"stream_name":"%s","config":'
                              b'{"name":"all","ack_policy":"explicit"}}' % stream.encode())
            assert b'"error"' not in made, made.decode()
            js.send(b"SUB pulled 5\r\n")
            js.pub("$JS.API.CONSUMER.MSG.NEXT.%s.all" % stream, b'{"batch":300}', "pulled")
            for i in range(300):
                _, reply, _, body = js.message()
                assert body == b"%d" % i + b"y" * 1000, "message %d is another" % i
                js.pub(reply, b"+ACK")
            js.send(b"UNSUB 5\r\n")
            assert timing.until(lambda: b'"num_ack_pending":0' in reply_to(js, "$JS.API.CONSUMER.INFO.%s.all" % stream), 5), "acknowledgements are missing"


# ---------------------------------------------------------------- interfaces

def test_loopback_beside(port):
    """A client on the server's machine and one behind the port talk to each other."""
    near_socket = network.inside(port.server.pid, lambda: servers.connect(("127.0.0.1", 4222)))
    with dial(None, link=near_socket) as near, port.peer() as far:
        near.subscribe("near")
        far.pub("near", b"hello")
        assert near.message().body == b"hello", "another message"
        far.subscribe("far")
        near.pub("far", b"x" * MIB)
        assert far.message().body == b"x" * MIB, "another message"


def test_no_other_interface(port):
    """With a port of its own the server listens on none of the kernel's other interfaces."""
    if not port.has_port:
        raise Skipped("0.0.0.0 is every interface of the kernel")
    for number in (4222, 8080):
        try:
            network.inside(port.server.pid, lambda number=number: servers.connect((OTHER, number), 2)).close()
        except ConnectionRefusedError:
            continue
        pytest.fail("%s:%d takes connections" % (OTHER, number))


def test_reload(port):
    """A port that changed is refused; the rest of the file is not."""
    if not port.has_port:
        raise Skipped("there is no port")
    path = port.server.process.args[-1]
    with open(path, encoding="utf-8") as file:
        text = file.read()
    for changed, line in ((text.replace("/24", "/25"), "transport dpdk: address"),
                          (text + "\nping_max: 5\n", "Reloaded: ping_max = 5")):
        with open(path, "w", encoding="utf-8") as file:
            file.write(changed)
        port.server.process.send_signal(signal.SIGHUP)
        assert port.server.wait_line(lambda have, line=line: line in have, 5), "no line with " + line


def test_nats_tool(port):
    """A client of others: requests and a stream of messages."""
    tool = shutil.which("nats") or os.path.expanduser("~/go/bin/nats")
    if not os.access(tool, os.X_OK):
        raise Skipped("the nats tool is not installed")
    with port.peer() as service:
        service.subscribe("tool")
        child = subprocess.Popen([tool, "--no-context", "-s", "nats://%s:4222" % SERVER, "request", "--raw", "tool", "ask"],
                                 stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        _, reply, _, _ = service.message()
        service.pub(reply, b"told")
        output = child.communicate(timeout=20)[0]
        assert b"told" in output, output.decode()


# ---------------------------------------------------------------- what is left


IN_USE = ("connections", "frame_buffers", "packet_buffers", "segments")
RING_FRAMES = 64  # so many more or fewer lie in the rings of an af_xdp port at any time


def churn_once(f, dice):
    """A connection that ends in one of many ways; as rude as clients are."""
    how = dice.randrange(6)
    if how == 0:  # nothing at all
        servers.connect(f.address).close()
        return
    if how == 1:  # resets with half a message on its way
        sock = servers.connect(f.address)
        sock.sendall(b"CONNECT {}\r\nPUB churn 100000\r\n" + b"x" * dice.randrange(100000))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        sock.close()
        return
    peer = f.peer(tls=f.tls if how == 2 else None)
    peer.subscribe("churn")
    for _ in range(dice.randrange(4)):
        peer.pub("churn", b"x" * dice.randrange(200000))
    if how != 3:  # else it leaves with messages unread
        peer.drain()
    peer.close()


def test_churn(port):
    """Connections come and go; then everything is as it was."""
    def used():
        return {name: value for name, value in port.server.metrics().items() if name in IN_USE}

    def at_rest():
        return '"num_connections": 0' in port.server.page_text("/connz")

    assert timing.until(at_rest, AT_REST_SECONDS), "connections of earlier checks are left"
    if port.has_port:
        assert timing.until(lambda: used()["connections"] == 0, AT_REST_SECONDS), "at the start %s" % used()
    before, counts, problems = used(), [0] * 4, []
    limit = time.monotonic() + CHURN_SECONDS

    def work(index):
        dice = random.Random(index)
        while time.monotonic() < limit and not problems:
            try:
                churn_once(port, dice)
                counts[index] += 1
                time.sleep(CHURN_PAUSE_SECONDS)
            except OSError as error:
                problems.append(repr(error))

    workers = [threading.Thread(target=work, args=(i,)) for i in range(len(counts))]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    assert not problems, "; ".join(problems)
    assert timing.until(at_rest, AT_REST_SECONDS), "connections are left"
    assert timing.until(lambda: all(value <= before[name] + (RING_FRAMES if name == "frame_buffers" and port.kind == "af_xdp" else 0)
                         for name, value in used().items()), AT_REST_SECONDS), "%s before, %s after" % (before, used())
    print("     %d connections came and went; in use before and after: %s, %s" % (sum(counts), before, used()))


def test_payloads_of_a_mebibyte(port):
    payloads_of_a_mebibyte(port)


# ---------------------------------------------------------------- these come last, since they stop the shared server

def test_stops(port):
    """SIGTERM with clients connected ends it as always."""
    with port.peer() as peer:
        assert port.server.stop() == 0, "its exit code is not 0"
        assert not peer.sock.recv(10), "the client was not closed"


def test_exchanges(binary, port):
    """The raw exchanges that need no configuration, byte by byte and in pieces of many sizes."""
    port.server.stop()
    with Cabled(binary, port.kind):
        target = exchange.Target("server", address=(SERVER, 4222))
        problems = ["%s: %s" % (one.where, problem) for one in exchange.read_all() if not one.group.config
                    for problem in exchange.check(one, target, None)]
    assert not problems, "\n".join(problems)


def test_lossy(binary, port):
    """One frame in twenty is lost, each way: what is above TCP does not see it."""
    port.server.stop()
    with Cabled(os.path.join(os.path.dirname(binary), "tests/support/lossy_ringbus"), port.kind, args=[str(LOSS_PERCENT)], config='write_deadline: "60s"') as server:
        f = argparse.Namespace(peer=lambda **fields: dial((SERVER, 4222), seconds=60, **fields))
        problems = []
        with f.peer() as a, f.peer() as b:
            flow(a, b, "lossy", 10000, problems)
        assert not problems, "; ".join(problems)
        payloads_of_a_mebibyte(f, 1)
        found = server.metrics()
        assert found["retransmits_total"] > 0, "nothing was sent again: %s" % found
