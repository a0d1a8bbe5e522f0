"""The runbooks of docs/cluster.md while a client publishes: from one server with a store of release 0.1.0 to three replicas of its
streams, then restarts with docs/deploy/restart-cluster.sh.

Each message that was acknowledged must be there once, and all that the old release stored, also without the first server. The script must not
touch a cluster that is not healthy, and must stop at a server whose replicas do not become current.
"""

import contextlib
import itertools
import os
import pathlib
import signal
import subprocess
import tarfile
import threading
import time

import check_store
import kit
import pytest

from harness import ROOT, TESTS, timing
from harness.clusters import Cluster
from harness.fake_ssh import health
from harness.jetstream import Js
from harness.natsclient import Client
from harness.ports import free_ports
from harness.publisher import Publisher

pytestmark = pytest.mark.part("deploy")

SCRIPT = ROOT / "docs/deploy/restart-cluster.sh"
OLD_STORE = TESTS / "compat/store-51561d7-kill.tar.gz"
LOADED = "MANY"  # the stream of that store that gets the messages
NAMES = ("n1", "n2", "n3")
CONFIG = """
http: "127.0.0.1:%d"
lame_duck_duration: "30s"
lame_duck_grace_period: "1s"
jetstream { store_dir: "STORE/store-%s" }
"""
GROW_SECONDS = 120.0
ANSWER_SECONDS = 2.0
LOST_SECONDS = 20.0


@pytest.fixture
def cluster(binary):
    """Three servers that keep their ports, and are restarted when the script says so. At first only n1 runs, without a cluster."""
    def obey():
        while not ended.wait(0.02):
            for node in made.nodes:
                if os.path.exists(order := made.store("restart-" + node.name)):
                    restart(node)
                    os.unlink(order)

    monitors, ended, thread = free_ports(3), threading.Event(), threading.Thread(target=obey, daemon=True)
    with Cluster([binary] * 3, [CONFIG % pair for pair in zip(monitors, NAMES)], (None, "", ""), names=NAMES) as made:
        for node, monitor in zip(made.nodes, monitors):
            node.port, = free_ports(1)
            node.args = ["-a", "127.0.0.1", "-p", str(node.port)]
            pathlib.Path(made.folder, node.name).write_text(str(monitor), encoding="ascii")
        with tarfile.open(OLD_STORE) as packed:
            packed.extractall(made.folder)
        os.rename(made.store("store"), made.store("store-n1"))
        thread.start()
        yield made.start("n1")
        ended.set()
        thread.join()


def restart(node):
    node.stop(signal.SIGUSR2)  # as the unit does
    node.start()


def roaming(ports):
    """A function that publishes a message until it is acknowledged, on any server that answers."""
    turns, js = itertools.cycle(ports), None

    def publish(number):
        nonlocal js
        began = time.monotonic()
        while True:
            with contextlib.suppress(OSError):
                js = js or Js(None, Client(("127.0.0.1", next(turns))))
                answer = js.store("many.load", str(number), {"Nats-Msg-Id": number}, ANSWER_SECONDS)
                if '"seq":' in answer and '"error"' not in answer:
                    return
                js.client.close()
            js = None
            time.sleep(0.05)
            assert time.monotonic() - began <= LOST_SECONDS, "a message is not acknowledged"
    return publish


def api(cluster, subject, body):
    """An answer of the JetStream API that is no error, within several attempts: a new cluster needs a moment."""
    limit, answer = time.monotonic() + GROW_SECONDS, None
    while time.monotonic() < limit:
        with Js(cluster[min(cluster.running)]) as js:
            answer = js.raw(subject, body, seconds=ANSWER_SECONDS)
        if isinstance(answer, dict) and "type" in answer and "error" not in answer:
            return answer
        time.sleep(0.1)
    raise AssertionError("%s: %s" % (subject, answer))


def run_script(folder, *args, names=NAMES):
    environment = {**os.environ, "RINGBUS_RUN": str(TESTS / "harness/fake_ssh.py"), "RINGBUS_TEST": folder}
    done = subprocess.run([SCRIPT, *args, *names], env=environment, capture_output=True, timeout=150, check=False)
    return done.returncode, (done.stdout + done.stderr).decode()


def stored(port):
    """All streams with their messages and consumers, but for where they are."""
    client = kit.Client(port)
    streams = check_store.observe(client)
    client.close()
    for one in streams.values():
        for part in (one, *one["consumers"].values()):
            part.pop("cluster", None)
            part["config"].pop("num_replicas", None)
    return streams


def grow(cluster, publisher, streams):
    """The runbook "From one server to three"."""
    cluster.start(*NAMES[1:])
    restart(cluster["n1"].configure(block=""))
    for name in streams:
        api(cluster, "STREAM.UPDATE." + name, {**api(cluster, "STREAM.INFO." + name, {})["config"], "num_replicas": 3})
    limit, before = time.monotonic() + GROW_SECONDS, publisher.count
    for name in streams:
        while [one["current"] for one in api(cluster, "STREAM.INFO." + name, {})["cluster"].get("replicas", [])] != [True, True]:
            assert time.monotonic() < limit, "the replicas of %s do not become current" % name
            time.sleep(0.05)
    while publisher.count == before:
        assert publisher.is_alive(), "no message is acknowledged"
        time.sleep(0.05)


def check_stored(cluster, publisher, before):
    """n1 is gone, with the only disk that the old release has written."""
    for name in before:
        limit = time.monotonic() + GROW_SECONDS
        while api(cluster, "STREAM.INFO." + name, {})["cluster"].get("leader") not in NAMES[1:]:
            assert time.monotonic() < limit, "%s has no leader" % name
            time.sleep(0.05)

    def has_origins(name):
        """A copy whose leader is elected before its origin's shows an error until it asks again."""
        info = api(cluster, "STREAM.INFO." + name, {})
        return not any("error" in source for source in [info.get("mirror", {}), *info.get("sources", [])])

    assert timing.until(lambda: all(map(has_origins, before))), "a mirror or source does not find its origin"
    after = stored(cluster["n2"].port)
    old, new = before.pop(LOADED), after.pop(LOADED)
    assert new["state"]["messages"] == old["state"]["messages"] + publisher.count, "%d messages were there, %d were acknowledged, %d are there" % (
        old["state"]["messages"], publisher.count, new["state"]["messages"])
    assert old["messages"].items() <= new["messages"].items(), "messages of the old release have changed"
    for name, one in old["consumers"].items():
        for key in ("delivered", "ack_floor", "num_ack_pending"):
            assert one[key] == new["consumers"][name][key], "consumer %s: %s was %s, and is %s" % (name, key, one[key], new["consumers"][name][key])
    wrong = check_store.compare(before, after, "streams")
    assert not wrong, "\n".join(wrong)


def check_stops(cluster):
    """n1 is gone. It returns, and is cut off from the others by its next restart."""
    code, text = run_script(cluster.folder, "-t", "2")
    assert code == 1 and "nothing was restarted" in text and "n1: " in text, text
    for name in NAMES[1:]:  # their /healthz is fine
        code, text = run_script(cluster.folder, "-t", "2", names=[name])
        assert code == 1 and "nothing was restarted" in text and "reaches 1 of 2" in text, text
    cluster.start("n1")
    cluster["n1"].config = cluster["n1"].config.replace("name: C,", "name: D,")
    wait_healthy(cluster)
    pid = cluster["n2"].pid
    code, text = run_script(cluster.folder, "-t", "2")
    assert code == 1 and "stopped after n1" in text and "n1: " in text and "JetStream" in text, text
    assert cluster["n2"].pid == pid, "the next server was restarted"


def wait_healthy(cluster):
    limit = time.monotonic() + GROW_SECONDS
    while wrong := [text for name in NAMES if (text := health(cluster.folder, name)) != '{"status":"ok"}']:
        assert time.monotonic() < limit, wrong
        time.sleep(0.1)


@pytest.mark.fixed_leaders
def test_growth_and_restarts(cluster):
    api(cluster, "STREAM.DELETE.LAZY", {})  # persist_mode async is for one replica
    before = stored(cluster["n1"].port)
    with Publisher(roaming([node.port for node in cluster.nodes]), 0.002) as publisher:
        grow(cluster, publisher, before)
        growing, publisher.longest = publisher.longest, 0.0
        code, text = run_script(cluster.folder, "-t", "60")
        assert code == 0 and "restarted: n1 n2 n3" in text, text
    cluster.kill("n1")
    check_stored(cluster, publisher, before)
    check_stops(cluster)
    print(" %d messages, the longest wait %.1f s on the way to a cluster, %.1f s during restarts" % (
        publisher.count, growing, publisher.longest))
