"""Ways out of configured limits, and stores that go away."""

import contextlib
import shutil
import signal

import pytest

from harness import timing
from harness.configs import cluster_block
from harness.jetstream import Js
from harness.ports import free_ports
from harness.server import Server

pytestmark = pytest.mark.waits

PURGE = {"KV-Operation": "PURGE", "Nats-Rollup": "sub"}
ACCOUNT = "accounts { A { jetstream { max_file: 20000 }, users: [{user: a, password: a}] } }\nno_auth_user: a\n"


def remove(path):
    """The server may add a file meanwhile."""
    assert timing.until(lambda: shutil.rmtree(path, ignore_errors=True) or not path.exists())


@pytest.mark.parametrize("config, settings, limits, marker", [
    ("", "", {"max_msgs_per_subject": 5, "max_bytes": 20000}, PURGE),
    ("", "", {"max_msgs_per_subject": 5, "max_msgs": 3}, PURGE),
    ("", "max_file: 20000", {"max_msgs_per_subject": 5}, PURGE),
    (ACCOUNT, "", {"max_msgs_per_subject": 1}, {"KV-Operation": "DEL"}),
], ids=["max_bytes", "max_msgs", "server", "account"])
def test_full_bucket_gives_up_a_key(binary, folder, config, settings, limits, marker):
    with Server(binary, config=config + 'jetstream { store_dir: "%s", %s }' % (folder, settings)) as server:
        with Js(server) as js:
            js.stream("KV", discard="new", allow_rollup_hdrs=True, **limits)
            keys = 0
            for size in (5000, 500, 50, 1):
                while "error" not in js.store("kv.%d" % keys, "v" * size):
                    keys += 1
            assert "error" in js.store("kv.new", "", marker), "a marker that frees nothing passes the limit"
            assert "error" not in js.store("kv.0", "", marker)
            state = js.state("KV")
            assert state["messages"] == keys and state["first_seq"] == 2
        server.stop(signal.SIGKILL)
        with Js(server.start()) as js:
            assert js.state("KV") == state


@pytest.mark.parametrize("part", ["", "0/log"])
def test_removed_store_acknowledges_nothing(binary, folder, part):
    with Server(binary, name="one", config='shards: 1, jetstream { store_dir: "%s" }' % folder) as server, Js(server) as js:
        js.stream("S")
        remove(folder / "jetstream" / part)
        server.wait_log("were removed from the store directory")
        assert timing.until(server.ailment)
        inbox = js.inbox()
        js.publish("s.a", "x", None, inbox)
        assert js.state("S")["messages"] == 0 and not js.came(inbox)


def test_store_in_the_temporary_directory(binary, folder, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(folder))
    with Server(binary, config='jetstream { store_dir: "%s/store" }' % folder) as server:
        assert "is in a temporary directory" in server.log() or "is on tmpfs" in server.log()


def test_start_with_little_memory(binary, folder):
    config = 'shards: 1, jetstream { store_dir: "%s" }' % folder
    with Server(binary, config=config) as server, Js(server) as js:
        js.stream("S")
        for number in range(8000):
            js.publish("s.a", "", {"Nats-Msg-Id": "%01000d" % number})
        assert "error" not in js.store("s.a")
    with Server(binary, config=config + ", memory_budget: 12MB") as server, Js(server) as js:
        reason = js.raw("STREAM.INFO.S")["error"]["description"]
        assert "out of memory" in reason and "damaged" not in server.log()
    with Server(binary, config=config) as server, Js(server) as js:
        assert js.state("S")["messages"] == 8001


@pytest.mark.fixed_leaders
def test_placement_knows_reservations_and_failures(binary, folder):
    ports = free_ports(3)
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Server(binary, name="n%d" % port, config=cluster_block(port, ports) +
                                              'jetstream { store_dir: "%s/%d", max_file: 1000000 }' % (folder, port))) for port in ports]
        js = stack.enter_context(Js(servers[0]))

        def code(verb, name, replicas, max_bytes):
            answer = js.raw("STREAM.%s.%s" % (verb, name), {"name": name, "num_replicas": replicas, "max_bytes": max_bytes})
            return answer.get("error", {}).get("err_code", 0)

        assert timing.until(lambda: not any(server.ailment() for server in servers))
        assert code("CREATE", "SMALL", 3, 1000) == 0
        for _ in range(3):
            assert [code("CREATE", "A", 2, 900000), code("CREATE", "B", 3, 900000), code("UPDATE", "SMALL", 3, 900000)] == [0, 10005, 10047]
            assert js.raw("STREAM.DELETE.A").get("success")
        broken = next(server for server in servers[1:] if server.name != servers[0].page("/jsz")["meta_cluster"]["leader"])
        remove(folder / broken.name[1:] / "jetstream")
        broken.wait_log("were removed from the store directory")
        assert timing.until(broken.ailment)
        assert [code("CREATE", "N%d" % number, 1, -1) for number in range(6)] == [0] * 6
