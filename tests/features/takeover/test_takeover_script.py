"""docs/deploy/swap-cluster.sh replaces three of $NATS_SERVER while a client publishes."""

import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import threading

import pytest

from harness import ROOT, js_servers, timing
from harness.checks import until
from harness.clusters import Cluster
from harness.nats_stores import done, publish
from harness.ports import free_ports
from harness.publisher import Publisher

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired]

NAMES = ("n1", "n2", "n3")
# Stands in for ssh: each machine is a folder with the server's configuration and the port of its monitor.
RUNNER = """#!/bin/sh
cd "$(dirname "$0")/machine-$1" && exec sh -c "$(printf %s "$2" | sed "s/:8222/:$(cat port)/")"
"""
ORDER = "touch %s; while [ -e %s ]; do sleep 0.02; done"


@pytest.fixture
def cluster(binary, nats):
    """Three nats-servers. A file "stop" in a machine's folder stops its server, and a file "start" starts ringbus."""
    def obey(node):
        while not ended.wait(0.02):
            for order in ("stop", "start"):
                if (path := machine(made, node.name) / order).exists():
                    if order == "stop":
                        node.stop()
                    else:
                        node.binary = binary
                        made.start(node.name)
                    path.unlink()

    monitors, ended = free_ports(3), threading.Event()
    configs = [js_servers.config(name) + 'http: "127.0.0.1:%d"\n' % port for name, port in zip(NAMES, monitors)]
    with Cluster([nats] * 3, configs, names=NAMES) as made:
        made.start().wait_whole()
        for node, port in zip(made.nodes, monitors):
            machine(made, node.name).mkdir()
            (machine(made, node.name) / "port").write_text(str(port), encoding="ascii")
            (machine(made, node.name) / "nats.conf").write_text(re.sub(r"authorization .*", "", node.config), encoding="utf-8")
        pathlib.Path(made.folder, "ssh").write_text(RUNNER, encoding="ascii")
        pathlib.Path(made.folder, "ssh").chmod(0o700)
        threads = [threading.Thread(target=obey, args=[node], daemon=True) for node in made.nodes]
        for thread in threads:
            thread.start()
        yield made
        ended.set()
        for thread in threads:
            thread.join()
        made.stop(signal.SIGKILL)


def machine(cluster, name):
    return pathlib.Path(cluster.folder, "machine-" + name)


def run_script(cluster, binary, *options, names=NAMES):
    command = [ROOT / "docs/deploy/swap-cluster.sh", "-r", binary + " -c nats.conf", "-s", ORDER % ("stop", "stop"), "-c", ORDER % ("start", "start")]
    ran = subprocess.run([*command, *options, *names], env={**os.environ, "RINGBUS_RUN": cluster.folder + "/ssh"}, capture_output=True, text=True,
                         timeout=3 * timing.LIMIT, check=False)
    return ran.returncode, ran.stdout + ran.stderr


def store_next(cluster, count):
    """Publishes the message `count` + 1 until it is acknowledged."""
    def attempt():
        with contextlib.suppress(OSError, TypeError, ValueError), cluster.connect() as js:
            answer = js.request("LOAD", str(count + 1), {"Nats-Msg-Id": count + 1}, seconds=2.0)
            return answer and answer.body and json.loads(answer.body).get("seq")
    assert until("an acknowledgement", attempt) == count + 1


def test_swap_under_load(cluster, binary):
    until("three servers for a stream", lambda: cluster.add("LOAD", duplicate_window=3600 * 10**9))
    with cluster.connect() as js:
        js.stream("JOBS", retention="workqueue")
        js.consumer("JOBS", "work")
        publish(js, "jobs.a", "job")
    code, text = run_script(cluster, binary, names=NAMES[:2])
    assert code == 1 and "its cluster has 3 servers, and 2 are named" in text and "nats-server still serves" in text, text
    code, text = run_script(cluster, binary, "-y", "-s", "true")  # a file that nats-server is writing may look damaged
    assert code == 1 and "n2: its monitor still answers" in text and "ringbus was not started" in text, text
    with Publisher(lambda count: store_next(cluster, count), 0.02) as publisher:
        publisher.wait_more()
        code, text = run_script(cluster, binary, "-y")
        assert code == 0 and re.search(r"swapped: n1 n2 n3; the pause was [\d.]+ s", text), text
        publisher.wait_more()
    assert len(re.findall(r"n\d: copied .* left to copy", text)) == 3 and re.search(r"after: 2 streams, \d+ messages, 1 consumers", text), text
    assert all(node.ringbus for node in cluster.nodes)
    cluster.expect_messages("LOAD", range(1, publisher.count + 1))


def test_names_what_is_missing(cluster, binary):
    """The command that stops a server first waits for the test, which removes something behind the script's back."""
    until("three servers for a stream", lambda: cluster.add("GONE"))
    with cluster.connect() as js:
        js.stream("KEPT")
        js.stream("RING", max_msgs=5)
        js.consumer("KEPT", "work")
        for subject in ("kept.a", "kept.a", "ring.a"):
            publish(js, subject, "text")

    def remove():
        until("the stop", (machine(cluster, "n1") / "counted").exists)
        with cluster.connect() as js:
            for subject in ("STREAM.DELETE.GONE", "STREAM.PURGE.KEPT", "STREAM.PURGE.RING", "CONSUMER.DELETE.KEPT.work"):
                done(js, subject)
        pathlib.Path(cluster.folder, "removed").touch()
    threading.Thread(target=remove, daemon=True).start()
    code, text = run_script(cluster, binary, "-y", "-s", "touch counted; until [ -e ../removed ]; do sleep 0.02; done; " + ORDER % ("stop", "stop"))
    assert code == 3 and text.splitlines()[-3:] == [
        "stream APP > GONE: it is missing", "stream APP > KEPT: it had 2 messages, and has 0", "stream APP > KEPT: consumer work is missing"], text
