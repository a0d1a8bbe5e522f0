"""A server in a cgroup with little memory, as in a container: it refuses what does not fit and is never killed.

The budget is not configured. At each limit (in MiB):
  memory       streams in memory grow until publishes are refused with E10023; purged, they take messages again
  subjects     as many subjects as messages, in memory and in files; with files the server is killed then, and starts
  file         a file stream of several times the limit, written at full speed and read
  connections  thousands of connections with subscriptions, and one that publishes to all
  cache        with a shard for each 64 MiB: keys are listed without their values, and values are read from the disk once. The cache gives way
               to streams in memory, of which one takes most of the budget, and to another process in the cgroup

Each ends with a look at the cgroup: nothing was killed, and the server still answers. Skipped, visibly, where no cgroup can be made.
"""

import contextlib
import json
import signal
import socket
import subprocess
import sys

import pytest

from harness import timing
from harness.cgroups import limited
from harness.jetstream import Js
from harness.js_disk import MB, Ledger, expect_refusal, make, until_refused, until_taken
from harness.js_kill import answer

pytestmark = [pytest.mark.part("crash"), pytest.mark.timed, pytest.mark.dealt_out]

USERS = "abcdef"
ACCOUNTS = "accounts { SYS { users: [ { user: s, password: s } ] }, %s }\nsystem_account: SYS\n" % ", ".join(
    "%s { jetstream: enabled, users: [ { user: %s, password: %s } ] }" % (name.upper(), name, name) for name in USERS)


def memory(server, _limit):
    """In several accounts, so that all shards are full at once."""
    clients = [Js(server, user=name) for name in USERS]
    try:
        publishers = []
        for js in clients:
            make(js, "MEM", storage="memory")
            publishers.append(Ledger("mem.a"))
            until_refused(js, publishers[-1], 503, 10023, 1000)
        print("     %s messages of 16 kB" % [len(publisher.acked) for publisher in publishers])
        for js in clients:
            assert answer(js, "$JS.API.STREAM.PURGE.MEM").get("success"), "MEM is not purged"
        for js, publisher in zip(clients, publishers):
            until_taken(js, publisher)
    finally:
        for js in clients:
            js.client.close()


def flood(server, lines, count):
    """Publishes without waiting for answers."""
    with socket.create_connection((server.host, server.port)) as sock:
        sock.sendall(b'CONNECT {"verbose":false}\r\n')
        for at in range(0, count, 1000):
            sock.sendall("".join(lines(number) for number in range(at, at + 1000)).encode())
        sock.sendall(b"PING\r\n")
        sock.settimeout(timing.LIMIT)
        got = b""
        while b"PONG" not in got:
            piece = sock.recv(65536)
            if not piece:
                raise AssertionError("the server closed the publisher's connection: %s" % got[-200:])
            got = (got + piece)[-100000:]


def subjects(server, _limit):
    for name, storage in (("SM", "memory"), ("SF", "file")):
        with Js(server) as js:
            make(js, name, storage=storage)
            flood(server, lambda n, name=name: "PUB %s.%d.subject.of.its.own 5\r\nhello\r\n" % (name.lower(), n), 1_000_000)
            timing.pause(1)
            state = answer(js, "$JS.API.STREAM.INFO." + name).get("state")
            assert state, "%s: no information: %s" % (name, answer(js, "$JS.API.STREAM.INFO." + name))
            print("     %s: %d messages, %d subjects" % (name, state["messages"], state["num_subjects"]))
            refused = Ledger(name.lower() + ".last", "x").publish(js, 20)
            expect_refusal(refused, 503, 10023)
        if storage == "file":
            server.stop(signal.SIGKILL)
            server.start()
        with Js(server) as js:
            now = answer(js, "$JS.API.STREAM.INFO." + name).get("state", {})
            assert now.get("messages", 0) >= state["messages"], "%s: %s after a restart, %s before" % (name, now, state)
            assert answer(js, "$JS.API.STREAM.PURGE." + name).get("success"), "%s is not purged" % (name,)
            until_taken(js, Ledger(name.lower() + ".next", "x"))


def file(server, limit):
    with Js(server) as js:
        make(js, "FILE", max_bytes=4 * limit)
        publisher = Ledger("file.a")
        for _ in range(3 * limit // 16000 // 1000):
            refused = publisher.publish(js, 1000, 1000)
            expect_refusal(refused, 429, 10167)
        for batch in range(1, len(publisher.acked), 500):
            assert answer(js, "$JS.API.STREAM.MSG.GET.FILE", json.dumps({"seq": batch})).get("message"), "%d is gone" % (batch,)
        print("     %d messages of 16 kB, %d refused" % (len(publisher.acked), len(publisher.refused)))


def connections(server, _limit):
    """Each subscribes and never reads: what it is sent stays in the server, until it is closed. So may be who publishes."""
    opened = []
    try:
        for number in range(4000):
            try:
                sock = socket.create_connection((server.host, server.port), 5)
                sock.sendall(b'CONNECT {"verbose":false}\r\nSUB all 1\r\nSUB own.%d 2\r\n' % number)
                opened.append(sock)
            except OSError:
                break # refused
        for _ in range(10):
            with Js(server) as js:
                try:
                    for _ in range(100):
                        js.publish("all", "x" * 100_000)
                    js.request("$JS.API.INFO", seconds=6)  # without memory it may get no answer
                except OSError:
                    pass
        print("     %d connections" % len(opened))
    finally:
        for sock in opened:
            sock.close()
    timing.pause(1)
    with Js(server) as js:
        assert "error" not in answer(js, "$JS.API.INFO"), "no answer after the others left"


def bytes_read(server, work):
    def so_far():
        with open("/proc/%d/io" % server.process.pid, encoding="ascii") as counts:
            return int(dict(line.split() for line in counts)["read_bytes:"])
    before = so_far()
    work()
    return so_far() - before


def fetch(js, count, **config):
    """All messages of FILE, through a new consumer."""
    made = answer(js, "$JS.API.CONSUMER.CREATE.FILE", json.dumps({"stream_name": "FILE", "config": {"ack_policy": "none", **config}}))
    for at in range(0, count, 20):
        batch = min(20, count - at)
        js.publish("$JS.API.CONSUMER.MSG.NEXT.FILE." + made["name"], str(batch), None, js.inbox())
        assert len(js.collect("file.a", batch)) == batch, "messages are missing"


@contextlib.contextmanager
def hog(server, mib):
    """Takes memory in the cgroup, 100 MiB a second, and holds it until the block ends."""
    code = "import time\nheld = []\nfor _ in range(%d):\n    held.append(b'x' * 2**20)\n    time.sleep(0.01)\nprint(flush=True)\ninput()" % mib
    with subprocess.Popen([*server.launcher, sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline(), "another process did not get %d MiB" % (mib,)
        yield
        process.communicate(b"\n")
    assert process.returncode == 0, "another process did not keep %d MiB" % (mib,)


def cache(server, limit):
    budget = (limit - min(48 * MB, limit // 4)) // 4 * 3
    count = budget // 2 // 16000
    with Js(server) as js:
        make(js, "FILE")
        assert not Ledger("file.a").publish(js, count, 20), "FILE refused messages"
    server.stop()
    server.start()
    with Js(server) as js:
        listed = bytes_read(server, lambda: fetch(js, count, headers_only=True))
        first, second = (bytes_read(server, lambda: fetch(js, count)) for _ in range(2))
        assert listed < MB and budget * 0.4 < first < budget * 0.55 and second < MB, "%d, %d and %d bytes were read" % (listed, first, second)
        make(js, "MEM", storage="memory")
        publisher = Ledger("mem.a")
        until_refused(js, publisher, 503, 10023, 1000)
        print("     %d MiB in memory, of a budget of %d" % (len(publisher.acked) * 16000 // MB, budget // MB))
        assert len(publisher.acked) * 16000 > budget * 0.4, "MEM took only %d messages" % (len(publisher.acked),)
        assert answer(js, "$JS.API.STREAM.PURGE.MEM").get("success"), "MEM is not purged"
        assert bytes_read(server, lambda: fetch(js, count)) > MB, "the cache did not give way"
        fetch(js, count)
        before = server.rss_bytes()
        with hog(server, (limit - before + budget // 8) // MB - 8):
            assert timing.until(lambda: server.rss_bytes() < before - budget // 8), "the server kept its cache"


PARTS = {"cache": cache, "memory": memory, "subjects": subjects, "file": file, "connections": connections}


@pytest.mark.parametrize("name", PARTS)
@pytest.mark.parametrize("limit", [128, 512])
def test_memory(options, name, limit):
    with limited(options.server, options.directory, limit * MB, {"memory": ACCOUNTS, "cache": "shards: %d" % (limit // 64)}.get(name, "")) as server:
        PARTS[name](server, limit * MB)
