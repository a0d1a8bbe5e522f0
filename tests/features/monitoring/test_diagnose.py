"""ringbus --diagnose: what it prints, its exit code, whom a server answers, and what the bug report leaves out."""

import json
import os
import signal
import subprocess
import sys

import pytest

from harness import confined, timing
from harness.dashboards import OF_THIS_MACHINE
from harness.jetstream import Js
from harness.ports import free_ports
from harness.server import Server
from harness.watched import Watched

pytestmark = pytest.mark.waits

# A process of another user that answers as a server does.
IMPOSTOR = """
import json, os, socket
os.setuid(65534)
listener = socket.socket(socket.AF_UNIX)
listener.bind("\\0ringbus/diagnose/IMPOSTOR")
listener.listen()
print(flush=True)
finding = {"kind": "storage_failed", "severity": "critical", "cause": "invented cause", "advice": "invented remedy", "other_user": 0}
while True:
    with listener.accept()[0] as asker:
        if asker.makefile("rb").read():
            asker.sendall(json.dumps({"other_user": 0, "servers": [{"answer": {"data": {"findings": [finding]}}}]}).encode())
"""


def run(binary, *words, launcher=()):
    return subprocess.run([*launcher, binary, *map(str, words)], capture_output=True, text=True, timeout=timing.LIMIT, check=False)


def diagnose(binary, node, folder, *words, **options):
    """Selects by pid, so that it asks no server of another test."""
    (folder / "pid").write_text("%d\n" % node.pid)
    return run(binary, "-P", folder / "pid", "--diagnose", *words, **options)


def faults(done):
    return [line for line in done.stdout.splitlines() if line.startswith(("critical", "warning")) and line.split()[1].strip(",:") not in OF_THIS_MACHINE]


def test_exit_code_follows_the_findings(binary, folder):
    with Server(binary) as node:
        done = diagnose(binary, node, folder)
        assert (done.returncode, done.stderr) == (0, "") and done.stdout.endswith("No findings.\n") and "port %d" % node.port in done.stdout
        for flag, right, wrong in (("-p", node.port, free_ports(1)[0]), ("-n", done.stdout.split()[2].rstrip(":"), "other")):
            assert diagnose(binary, node, folder, flag, right).returncode == 0
            done = diagnose(binary, node, folder, flag, wrong)
            assert done.returncode == 2 and "no server that these flags select" in done.stderr
    done = diagnose(binary, node, folder, "-c", folder / "absent.conf")
    assert done.returncode == 2 and "absent.conf: No such file" in done.stderr
    with Server(binary, config='jetstream { store_dir: "%s" }' % folder) as node, Js(node) as js:
        js.stream("FULL", max_msgs=1, discard="new")
        js.store("full.a", "x")
        done = diagnose(binary, node, folder, "-c", node.config_path)
        assert done.returncode == 1 and "stream FULL: it is full and refuses new messages: max_msgs of 1 is reached\n    remedy: Raise the limit" in done.stdout


@pytest.mark.fixed_leaders
def test_one_lost_server_is_one_finding(binary, folder):
    with Watched([binary] * 3) as watched:
        for name in ("COPY", "ALL"):
            watched.js.raw("STREAM.DELETE." + name)
        watched.js.raw("CONSUMER.DELETE.ORDERS.billing")
        home = watched.js.stream("ALONE")["cluster"]["leader"]
        lost, asked, _ = sorted(watched.nodes, key=lambda node: node.name != home)
        lost.stop(signal.SIGKILL)

        def is_one():
            done = diagnose(binary, asked, folder)
            return len(faults(done)) == 1 and "; route 127.0.0.1:" in faults(done)[0] and "effect: stream_offline, account A, stream ALONE" in done.stdout and done

        done = timing.until(is_one)
        assert done, diagnose(binary, asked, folder).stdout
        assert done.returncode == 1 and faults(done)[0].startswith("critical server_offline: %s is down" % home)


def test_report_has_no_secrets_subjects_or_bodies(binary, folder):
    config = """jetstream { store_dir: "%s/store", key: hushKey }, server_metadata { name: hushMeta }
    accounts { A { jetstream: enabled, users: [{ user: hushUser, password: a }], mappings { "hush.from": "hush.to" } }, B { users: [{ user: b, password: hushWord }] } }
    leafnodes { remotes: [{ url: "nats://hushToken@127.0.0.1:%d", account: B }] }""" % (folder, free_ports(1)[0])
    report = folder / "report.json"
    with Server(binary, name="one", config=config) as node, Js(node, user="hushUser", **{"pass": "a"}, name="hushClient") as js:
        js.stream("ORDERS", subjects=["hush.in.>"], description="hushText", metadata={"name": "hushValue", "hushName": "1"}, max_msgs=300, discard="new",
                  republish={"src": "hush.in.>", "dest": "hush.out.>"})
        js.stream("COPY", subjects=None, sources=[{"name": "ORDERS", "filter_subject": "hush.in.a", "external": {"api": "hush.API", "deliver": "hush.deliver"}}])
        js.consumer("ORDERS", "worker", filter_subjects=["hush.in.a", "hush.in.b"], deliver_subject="hush.push", deliver_group="hushGroup")
        js.subscribe("hush.sub")
        for _ in range(300):
            js.store("hush.in.a", "hushBody")
        assert timing.until(lambda: "consumer_stuck" in diagnose(binary, node, folder).stdout)
        for _ in range(2):  # the second replaces the first
            done = diagnose(binary, node, folder, report)
            assert (done.returncode, done.stderr) == (1, "") and str(report) in done.stdout
        text = report.read_text()
        assert "hush" not in text.lower(), [line for line in text.splitlines() if "hush" in line.lower()]
        asked = json.loads(text)["asked"][0]
        own = asked["servers"][0]["answer"]["data"]
        streams = {stream["name"]: stream for account in asked["jsz"]["data"]["account_details"] for stream in account.get("stream_detail", [])}
        assert {"stream_full", "consumer_stuck", "remote_missing"} <= {one["kind"] for one in own["findings"]} and own["ringbus_version"] and own["shards"]
        assert asked["process"]["kernel"] == os.uname().release and asked["varz"]["data"]["max_payload"] == 1 << 20
        assert streams["ORDERS"]["config"]["discard"] == "new" and streams["ORDERS"]["state"]["messages"] == 300
        with open(node.config_path) as file:
            before = file.read()
        for path, why in ((node.config_path, "is no earlier report"), (folder / "absent" / "report", "No such file"), ("/dev/full", "cannot write")):
            done = diagnose(binary, node, folder, path)
            assert done.returncode == 2 and why in done.stderr, done.stderr
        with open(node.config_path) as file:
            assert file.read() == before


@pytest.mark.skipif(not confined.NOBODY, reason="only root can ask as another user")
def test_other_users_get_no_answer(binary, folder):
    with Server(binary) as node:
        done = diagnose(binary, node, folder, launcher=confined.NOBODY)
        assert (done.returncode, done.stdout) == (2, "") and "it answers only root and its own user" in done.stderr
    with Server(binary, launcher=confined.NOBODY) as node:
        assert [diagnose(binary, node, folder, launcher=who).returncode for who in (confined.NOBODY, ())] == [0, 0]


@pytest.mark.skipif(not confined.NOBODY, reason="only root can ask as another user")
@pytest.mark.part("long")
def test_other_users_are_not_believed(binary, folder):
    """The impostor has a network namespace of its own, where no other test meets it."""
    with subprocess.Popen(["unshare", "--net", sys.executable, "-c", IMPOSTOR], stdout=subprocess.PIPE) as impostor:
        try:
            assert impostor.stdout.readline()
            beside = ["nsenter", "--net", "--target", str(impostor.pid)]
            done = run(binary, "--diagnose", "-n", "n1", launcher=beside)
            assert (done.returncode, done.stdout) == (2, "") and "did not ask pid %d, which user 65534 runs" % impostor.pid in done.stderr
            done = diagnose(binary, impostor, folder, launcher=beside)
            assert "as told by user 65534: invented cause\n    remedy, as told by user 65534: invented remedy" in done.stdout
        finally:
            impostor.kill()
    with Server(binary, launcher=confined.NOBODY) as node:
        done = run(binary, "--diagnose", "-p", node.port)
        assert done.returncode == 0 and done.stdout.startswith("Asked server of user 65534, named "), done.stdout + done.stderr


@pytest.mark.part("long")
def test_stopped_server(binary, folder):
    with Server(binary) as node:
        node.process.send_signal(signal.SIGSTOP)
        done = diagnose(binary, node, folder)
        node.process.send_signal(signal.SIGCONT)
        assert done.returncode == 2 and "the process hangs, or is stopped" in done.stderr
        assert diagnose(binary, node, folder).returncode == 0
