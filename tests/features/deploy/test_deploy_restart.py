"""The runbooks of docs/cluster.md while a client publishes: from one server with a store of release 0.1.0 to three replicas of its
streams, then restarts with docs/deploy/restart-cluster.sh.

Each message that was acknowledged must be there once, and all that the old release stored, also without the first server. The script must not
touch a cluster that is not healthy, and must stop at a server whose replicas do not become current.
"""

import os
import signal
import subprocess
import tarfile
import tempfile
import threading
import time

import pytest

import check_store
import kit
from harness import ROOT, TESTS, natsclient, timing
from harness import server as servers
from harness.compare import Running
from harness.fake_ssh import health
from harness.jetstream import Js
from harness.ports import free_ports

pytestmark = pytest.mark.part("deploy")

SCRIPT = ROOT / "docs/deploy/restart-cluster.sh"
OLD_STORE = TESTS / "compat/store-51561d7-kill.tar.gz"
LOADED = "MANY"  # the stream of that store that gets the messages
NAMES = ("n1", "n2", "n3")
CONFIG = """
server_name: %s
http: "127.0.0.1:%d"
lame_duck_duration: "30s"
lame_duck_grace_period: "1s"
jetstream { store_dir: "%s" }
"""
CLUSTER = 'cluster { name: C, listen: "127.0.0.1:%d", routes: [%s] }'
GROW_SECONDS = 120.0
ANSWER_SECONDS = 2.0
LOST_SECONDS = 20.0


class Cluster:
    """Three servers, restarted when the script says so. At first only n1 runs, without a cluster."""

    def __init__(self, binary, folder):
        self.folder, self.ended = folder, False
        routes, monitors = free_ports(3), free_ports(3)
        urls = ", ".join('"nats://127.0.0.1:%d"' % port for port in routes)
        self.ports = dict(zip(NAMES, free_ports(3)))
        self.servers, self.configs = {}, {}
        for name, route, monitor in zip(NAMES, routes, monitors):
            config = CONFIG % (name, monitor, os.path.join(folder, "store-" + name))
            self.configs[name] = config + CLUSTER % (route, urls)
            config = config if name == "n1" else self.configs[name]
            self.servers[name] = servers.Server(binary, config=config, base_args=("-a", "127.0.0.1", "-p", str(self.ports[name])))
            with open(os.path.join(folder, name), "w", encoding="ascii") as file:
                file.write(str(monitor))
        self.servers["n1"].start()
        self.thread = threading.Thread(target=self.obey, daemon=True)
        self.thread.start()

    def restart(self, name, config):
        one = self.servers[name]
        one.stop(signal.SIGUSR2)  # as the unit does
        one.lines, one.config = [], config
        one.start()

    def obey(self):
        while not self.ended:
            for name, one in self.servers.items():
                order = os.path.join(self.folder, "restart-" + name)
                if os.path.exists(order):
                    self.restart(name, one.config)
                    os.unlink(order)
            time.sleep(0.02)

    def stop(self):
        self.ended = True
        self.thread.join()
        for one in self.servers.values():
            one.stop()


class Publisher(threading.Thread):
    """Publishes one message after the other, each until it is acknowledged, on any server that answers."""

    def __init__(self, ports):
        super().__init__(daemon=True)
        self.ports, self.ended, self.count, self.longest = ports, False, 0, 0.0
        self.client, self.at = None, 0

    def connect(self):
        while True:
            self.at += 1
            try:
                self.client = natsclient.Client(("127.0.0.1", self.ports[self.at % len(self.ports)]))
                self.client.connect(headers=True, no_responders=True)
                self.client.send(b"SUB _INBOX.p 1\r\n")
                return
            except (OSError, AssertionError):
                time.sleep(0.05)

    def ask(self, data, wanted):
        """Whether the answer has what is wanted; another connection when there is none."""
        try:
            self.client.stream = b""
            self.client.send(data)
            limit = time.monotonic() + ANSWER_SECONDS
            while wanted not in self.client.stream:
                if time.monotonic() > limit or self.client.error or b" 503\r\n" in self.client.stream or b'"error"' in self.client.stream:
                    raise OSError("no acknowledgement")
                self.client.receive(0.1)
            return True
        except OSError:
            self.client.sock.close()
            time.sleep(0.05)
            self.connect()
            return False

    def publish(self, number):
        head = b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % number
        return b"HPUB many.load _INBOX.p %d %d\r\n%s%d\r\n" % (len(head), len(head) + len(b"%d" % number), head, number)

    def run(self):
        while not self.ended:
            begin = time.monotonic()
            while not self.ask(self.publish(self.count), b'"seq":'):
                if time.monotonic() - begin > LOST_SECONDS:
                    return
            self.longest = max(self.longest, time.monotonic() - begin)
            self.count += 1
            time.sleep(0.002)


def api(cluster, subject, body):
    """An answer of the JetStream API that is no error, within several attempts: a new cluster needs a moment."""
    limit, answer = time.monotonic() + GROW_SECONDS, None
    while time.monotonic() < limit:
        running = next(one for one in cluster.servers.values() if one.process is not None and one.process.poll() is None)
        with Js(Running(running, True, None, None)) as js:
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
    for name in NAMES[1:]:
        cluster.servers[name].start()
    cluster.restart("n1", cluster.configs["n1"])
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
    after = stored(cluster.ports["n2"])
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
    cluster.restart("n1", cluster.configs["n1"])
    cluster.servers["n1"].config = cluster.configs["n1"].replace("name: C,", "name: D,")
    wait_healthy(cluster)
    pid = cluster.servers["n2"].pid
    code, text = run_script(cluster.folder, "-t", "2")
    assert code == 1 and "stopped after n1" in text and "n1: " in text and "JetStream" in text, text
    assert cluster.servers["n2"].pid == pid, "the next server was restarted"


def wait_healthy(cluster):
    limit = time.monotonic() + GROW_SECONDS
    while wrong := [text for name in NAMES if (text := health(cluster.folder, name)) != '{"status":"ok"}']:
        assert time.monotonic() < limit, wrong
        time.sleep(0.1)


def test_growth_and_restarts(binary):
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        with tarfile.open(OLD_STORE) as packed:
            packed.extractall(folder)
        os.rename(os.path.join(folder, "store"), os.path.join(folder, "store-n1"))
        cluster = Cluster(binary, folder)
        api(cluster, "STREAM.DELETE.LAZY", {})  # persist_mode async is for one replica
        before = stored(cluster.ports["n1"])
        publisher = Publisher(list(cluster.ports.values()))
        publisher.connect()
        publisher.start()
        grow(cluster, publisher, before)
        growing, publisher.longest = publisher.longest, 0.0
        code, text = run_script(folder, "-t", "60")
        assert code == 0 and "restarted: n1 n2 n3" in text, text
        assert publisher.is_alive(), "a message was not acknowledged within %d s" % LOST_SECONDS
        publisher.ended = True
        publisher.join()
        cluster.servers["n1"].stop(signal.SIGKILL)
        check_stored(cluster, publisher, before)
        check_stops(cluster)
        cluster.stop()
    print(" %d messages, the longest wait %.1f s on the way to a cluster, %.1f s during restarts" % (
        publisher.count, growing, publisher.longest))
