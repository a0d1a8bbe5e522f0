"""Runs the procedures of docs/maintenance.md on the cluster of docs/cluster.md. A folder stands for each machine."""

import contextlib
import json
import os
import re
import shutil
import signal

import pytest

from harness import ROOT, timing
from harness import server as servers
from harness.ports import free_ports
from harness.reader import Reader

pytestmark = pytest.mark.part("clients")

NAMES = ("n1", "n2", "n3", "n4")
STREAMS = 8
APP = "nats --no-context --server nats://n1:4222 "
SSH = """#!/bin/sh
cd "$HOME/$1" && export NODE=$1 && shift
exec sh -c "$(echo "$*" | sed -f places | sed 's/^sudo //')"
"""
SYSTEMCTL = """#!/bin/sh
export RUNTIME_DIRECTORY=$PWD
{ sed -f places -f ../routes ringbus.conf; echo 'shards: 1, lame_duck_duration: "30s", lame_duck_grace_period: "1s"'; } >running.conf
case $1 in
start) rm -f pid; ringbus -c running.conf -P pid -l log >/dev/null 2>&1 & until [ -s pid ]; do sleep 0.05; done ;;
reload) ringbus --signal reload=pid ;;
stop) ringbus --signal ldm=pid; until grep -q 'Server Exiting' log; do sleep 0.05; done; rm pid ;;
esac
"""


class Machines(Reader):
    def __init__(self, binary):
        super().__init__(binary, "maintenance.md", "nats", "jq", "openssl", "curl")
        ports = {name: free_ports(3) for name in NAMES}
        self.address = "127.0.0.1:%d" % ports["n1"][0]
        self.env["NATS_TIMEOUT"] = "%ds" % timing.LIMIT
        for name, text in (("ssh", SSH), ("systemctl", SYSTEMCTL)):
            (self.folder / name).write_text(text)
            (self.folder / name).chmod(0o755)
        (self.folder / "routes").write_text("".join(f"s/{name}:6222/127.0.0.1:{ports[name][1]}/\n" for name in NAMES))
        self.make_certificates()
        for name, (client, route, monitor) in ports.items():
            place = self.folder / name
            place.mkdir()
            (place / "places").write_text(f"s,/etc/ringbus,{place},g\ns,/var/lib/ringbus,{place}/store,\ns/8222/{monitor}/\n"
                                          f"s/0.0.0.0:4222/127.0.0.1:{client}/\ns/0.0.0.0:6222/127.0.0.1:{route}/\n")
            shutil.copy(ROOT / "docs/deploy/cluster.conf", place / "ringbus.conf")
            self.run(f"cp ca.pem {name}; cp {name}.pem {name}/node.pem; cp {name}-key.pem {name}/node-key.pem")
            self.callback(self.lose, name)

    def moved(self, text):
        return text.replace("n1:4222", self.address)

    def make_certificates(self):
        commands = re.search(r"```sh\n(# certificates:.*?)```", (ROOT / "docs/cluster.md").read_text(), re.S)[1]
        self.run(commands.replace("in n1 n2 n3;", "in n1 n2 n3 n4;").replace("DNS:$node", "IP:127.0.0.1"))

    def lose(self, name):
        """Kills the server, and removes its store."""
        with contextlib.suppress(FileNotFoundError):
            pid = int((self.folder / name / "pid").read_text())
            os.kill(pid, signal.SIGKILL)
            assert timing.until(lambda: not servers.text_of(f"/proc/{pid}/cmdline"))
            (self.folder / name / "pid").unlink()
        shutil.rmtree(self.folder / name / "store", ignore_errors=True)

    def start_all(self):
        self.run("for s in n1 n2 n3; do ssh $s systemctl start ringbus; done")
        self.wait_healthy()

    def wait_healthy(self):
        self.run("for s in n1 n2 n3; do until ssh $s curl -sf http://127.0.0.1:8222/healthz; do sleep 0.1; done; done")

    def follow(self, title):
        section = self.page.split(f"\n## {title}\n")[1].split("\n## ")[0]
        renew = re.search(r"^renew\(\) .*\n", self.page, re.M)[0]
        self.run(self.blocks("sh")[0] + renew + re.search(r"```sh\n(.*?)```", section, re.S)[1])

    def page_of(self, name, path):
        return json.loads(self.attempt(f"ssh {name} curl -s http://127.0.0.1:8222{path}")[1])

    def check_streams(self, messages):
        """Each stream takes one more message, which gets this sequence."""
        for at in range(STREAMS):
            self.run(APP + f"request --raw S{at} x", '"seq":%d}' % messages)
        assert not servers.CRASH.search(self.log()), self.log()


@pytest.fixture
def machines(binary):
    with Machines(binary) as made:
        made.start_all()
        for at in range(STREAMS):
            made.run(APP + f"stream add S{at} --subjects S{at} --replicas {1 if at == 0 else 3} --defaults")
        made.check_streams(1)
        yield made


def test_grow_and_drain(machines):
    machines.follow("Grow the cluster")
    assert timing.until(lambda: sorted(machines.page_of(name, "/jsz")["streams"] for name in NAMES) == [5, 5, 6, 6])
    machines.check_streams(2)
    machines.follow("Drain a server")
    assert timing.until(lambda: machines.page_of("n1", "/jsz")["meta_cluster"]["cluster_size"] == 3)
    assert sum(machines.page_of(name, "/jsz")["streams"] for name in NAMES[:3]) == 3 * STREAMS - 2
    machines.check_streams(3)


def test_replace_and_recover(machines):
    machines.run(APP + "stream edit S0 --replicas 3 -f")
    assert timing.until(lambda: machines.attempt(APP + "stream info S0 --json")[1].count('"current": true') == 2)
    machines.lose("n3")
    machines.follow("Replace a dead server")
    assert timing.until(lambda: machines.page_of("n3", "/jsz")["messages"] == STREAMS)
    machines.wait_healthy()
    machines.check_streams(2)

    machines.run(APP + "backup account backup-dir --force")
    for name in NAMES:
        machines.lose(name)
    machines.start_all()
    machines.follow("Recover a whole cluster")
    machines.wait_healthy()
    machines.check_streams(3)


def test_passwords_and_certificates(machines):
    def routes():
        return {name: sorted(route["rid"] for route in machines.page_of(name, "/routez")["routes"]) for name in NAMES[:3]}

    before = routes()
    machines.follow("Change the password of routes")
    assert "secret" not in (machines.folder / "n1/ringbus.conf").read_text()
    machines.follow("Renew certificates")
    machines.run("cp ca.pem old-ca.pem")
    machines.make_certificates()
    machines.follow("Change the authority")
    machines.check_streams(2)
    assert routes() == before

    machines.run("ssh n3 systemctl stop ringbus; ssh n3 systemctl start ringbus")  # only the new password and authority let it in again
    machines.wait_healthy()
