"""A server with few file descriptors, or without the right to a file (docs/internals/resources.md#descriptors)."""

import contextlib
import re
import resource
import socket

import pytest

from harness import confined, js_servers, prom
from harness.checks import until
from harness.jetstream import Js
from harness.marks import LONG
from harness.natsclient import Client
from harness.server import ServerError, connect

pytestmark = pytest.mark.dealt_out

REFUSAL = b"-ERR 'maximum connections exceeded'\r\n"
KINDS = {"uring": {}, "epoll": {"more": "transport: epoll"}, "encrypted": {"jetstream": 'key: "%s"' % ("0123456789abcdef" * 2)}}


def fill(server, crowd):
    """Logs clients in until one is refused, and returns their number."""
    for count in range(1024):
        said = crowd.enter_context(Js(server, user="other")).said.encode()
        if b"PONG" not in said:
            assert REFUSAL in said
            return count
    raise AssertionError("no client is refused")


def assert_no_lack(server):
    assert not re.search("offline|cannot|failed: (?!system limit)|Too many open files", server.log().replace("io_uring cannot", "")), server.log()


@pytest.mark.parametrize(("limit", "shards", "streams", "kind"),
                         [(100, 2, 60, "uring"), *(pytest.param(1024, 64, 600, kind, marks=LONG) for kind in KINDS)])
def test_streams(binary, tmp_path, limit, shards, streams, kind):
    """Streams have more files than the server has descriptors, while clients hold all of theirs; also after a kill and a stop."""
    server = confined.alone(binary, tmp_path, shards, confined.with_files(limit), **KINDS[kind])
    for seq, end in enumerate((server.kill, server.stop, server.stop), 1):
        with server, Js(server, user="app") as js, contextlib.ExitStack() as crowd:
            assert "which leaves each of %d shards" % shards in server.log()
            assert fill(server, crowd) >= limit // 4
            confined.create_streams(js, streams)
            assert confined.publish_to_all(js, streams) == {seq}
            confined.read_from_all(js, streams)
            assert not server.ailment()
            end()
            assert_no_lack(server)


@pytest.mark.parametrize("transport", ["uring", "epoll"])
def test_flood(binary, tmp_path, transport):
    """Clients are refused and told so, while an operator gets in and all else goes on."""
    more = 'transport: %s\nhealth: "127.0.0.1:-1"\nunix_socket: "%s/s"\nwebsocket { listen: "127.0.0.1:-1", no_tls: true }' % (transport, tmp_path)
    with confined.alone(binary, tmp_path, 2, confined.with_files(160), more) as server:
        with contextlib.ExitStack() as crowd:
            assert "which limits connections to %d" % fill(server, crowd) in server.log()
            assert Js(server, crowd.enter_context(server.client()), user="sys").request("$SYS.REQ.SERVER.PING.CONNZ").body
            burst = [crowd.enter_context(connect(server.address)) for _ in range(200)]
            for sock in burst:
                sock.sendall(b'CONNECT {"user":"app","pass":"app"}\r\n')
                assert REFUSAL in crowd.enter_context(sock.makefile("rb"))
            assert crowd.enter_context(connect(server.listener("websocket"))).recv(1) == b""
            confined.assert_reported(server, "file descriptors", "connections")
            assert prom.get("http://%s/healthz" % re.search(r"health.* on (\S+:\d+)", server.log())[1])
            assert server.reload().startswith("Reloaded")
            local = crowd.enter_context(socket.socket(socket.AF_UNIX))
            local.connect("%s/s" % tmp_path)
            js = Js(server, Client(None, sock=local), user="app")
            confined.create_streams(js, 1)
            confined.publish_to_all(js, 1)
            js.consumer("S0", "C")
            assert js.request(js.fetch("S0", "C")[0].reply) is not None
            assert js.raw("STREAM.PURGE.S0")["success"] and js.raw("STREAM.DELETE.S0")["success"]
        with contextlib.ExitStack() as crowd:
            until("a client gets in", lambda: "PONG" in crowd.enter_context(Js(server, user="app")).said)
        assert_no_lack(server)


@pytest.mark.timed  # on a busy machine, elections refuse publishes
@pytest.mark.parametrize(("limit", "shards", "streams"), [(256, 8, 16), pytest.param(1024, 64, 300, marks=LONG)])
def test_cluster(binary, limit, shards, streams):
    """The shards have no room for links of their own, and a server returns to peers that clients have filled."""
    with js_servers.prepared(binary, 3) as cluster, contextlib.ExitStack() as crowd:
        for node in cluster.nodes:
            node.launcher, node.shards = confined.with_files(limit), shards
        cluster.start().wait_whole()
        first, second, third = cluster.nodes
        js = crowd.enter_context(Js(first, user="app"))
        with contextlib.ExitStack() as idle:  # how many links the shards want depends on where the streams are placed
            assert all("PONG" in idle.enter_context(Js(first, user="other")).said for _ in range(limit // 8))
            confined.create_streams(js, streams, num_replicas=3)
            for size in (*[10] * 4, 70_000):
                confined.publish_to_all(js, streams, size)
        assert any("replicates over the routes" in node.log() for node in cluster.nodes)
        until("the idle clients have gone", lambda: first.page("/varz")["connections"] == 1)
        third.stop()
        assert min(fill(first, crowd), fill(second, crowd)) >= limit // 8
        third.start()
        cluster.wait_whole()
        for at in range(streams):
            js_servers.ask(js, "STREAM.INFO.S%d" % at)
        assert confined.publish_to_all(js, streams, 70_000) == {6}
        until("all replicas have all", lambda: all(node.page("/jsz")["messages"] == 6 * streams for node in cluster.nodes))
        assert not any("Too many open files" in node.log() for node in cluster.nodes)


def test_kernel_refuses(binary, tmp_path):
    """Files wait while the kernel has no descriptor at all."""
    with confined.alone(binary, tmp_path, 1, confined.with_files(200)) as server, Js(server, user="app") as js:
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (3, 200))
        js.publish("$JS.API.STREAM.CREATE.S0", '{"name":"S0"}', reply=(inbox := js.inbox()))
        server.wait_log("Too many open files")
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (200, 200))
        assert b'"error"' not in js.answer(inbox).body
        assert confined.publish_to_all(js, 1) == {1}
        confined.assert_reported(server, "file descriptors", "files")


def test_too_few(binary, tmp_path):
    with pytest.raises(ServerError, match="The limit of open files is 256, but 64 shards need more than"):
        confined.alone(binary, tmp_path, 64, confined.with_files(256)).start()


@pytest.mark.parametrize("suffix", ["wal", "ckpt", "seg"])
def test_permission(binary, tmp_path, suffix):
    """The log names the file and the cause, and nothing counts as damaged."""
    server = confined.alone(binary, tmp_path, 1, confined.UNPRIVILEGED)
    with server, Js(server, user="app") as js:
        confined.create_streams(js, 1)
        confined.publish_to_all(js, 1)
    file = max(one for one in tmp_path.rglob("*." + suffix) if one.stat().st_size > 0)
    file.chmod(0o400)
    with contextlib.suppress(ServerError), server:
        pass
    assert "cannot open %s: Permission denied" % file in server.log() and ": permission denied" in server.log()
    assert not re.search("input/output|damaged|missing", server.log())
    file.chmod(0o600)
    with server, Js(server, user="app") as js:
        confined.read_from_all(js, 1)


def test_store_of_another_user(binary, tmp_path):
    server = confined.alone(binary, tmp_path, 1, confined.UNPRIVILEGED)
    with server:
        pass
    store = next(tmp_path.rglob("jetstream")).parent
    store.chmod(0o600)
    try:
        with pytest.raises(ServerError, match='cannot enter "%s": permission denied; it belongs to uid' % store):
            server.start()
    finally:
        store.chmod(0o700)
