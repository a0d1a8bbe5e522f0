"""Sets up a cluster as docs/cluster.md says: its openssl commands, docs/deploy/cluster.conf on three servers, and a fourth that knows one of them."""

import os
import re
import subprocess
import tempfile

import pytest

from harness import ROOT
from harness import server as servers
from harness.natsclient import logged_in, sync
from harness.ports import free_ports

pytestmark = pytest.mark.part("deploy")

NAMES = ("n1", "n2", "n3", "n4")


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read()


def replace(text, old, new):
    """Once; what the documents do not have any more is an error."""
    assert text.count(old) == 1, "%r is there %d times" % (old, text.count(old))
    return text.replace(old, new)


def make_certs(directory):
    """The page's commands. Here every machine is this one, so the address is in the certificates, too."""
    commands = re.search(r"```sh\n(# certificates:.*?)```", read("docs/cluster.md"), re.S).group(1)
    commands = replace(commands, "in n1 n2 n3;", "in %s;" % " ".join(NAMES))
    commands = replace(commands, "DNS:$node", "DNS:$node,IP:127.0.0.1")
    subprocess.run(["sh", "-eu"], input=commands.encode(), cwd=directory, check=True, timeout=60, capture_output=True)


def config_of(directory, at, ports):
    text = replace(read("docs/deploy/cluster.conf"), "0.0.0.0:6222", "127.0.0.1:%d" % ports[at])
    text = replace(text, "http_port: 8222", "")
    text = replace(text, "/var/lib/ringbus", os.path.join(directory, "store-" + NAMES[at]))
    for other in range(3):
        text = replace(text, "%s:6222" % NAMES[other], "127.0.0.1:%d" % ports[other])
    text = replace(text, "/etc/ringbus/node.pem", "%s/%s.pem" % (directory, NAMES[at]))
    text = replace(text, "/etc/ringbus/node-key.pem", "%s/%s-key.pem" % (directory, NAMES[at]))
    text = replace(text, "/etc/ringbus/ca.pem", directory + "/ca.pem")
    if at == 3:  # it knows the first one only
        text = re.sub(r'\n *"tls://route:secret@127\.0\.0\.1:(%d|%d)"' % (ports[1], ports[2]), "", text)
    return text


def meet(nodes):
    clients = [logged_in(node, "") for node in nodes]
    sync(clients, 30)
    for client in clients:
        client.close()


def test_cluster_of_the_manual(binary, monkeypatch):
    ports, nodes = free_ports(4), []
    with tempfile.TemporaryDirectory() as directory:
        make_certs(directory)
        for at, name in enumerate(NAMES):
            monkeypatch.setenv("NODE", name)  # the drop-in's
            node = servers.Server(binary, config=config_of(directory, at, ports))
            node.name = name
            nodes.append(node.start())
            if at == 2:
                meet(nodes)
        meet(nodes)
        assert nodes[3].stop() == 0
        meet(nodes[:3])
        for node in nodes[:3]:
            assert node.stop() == 0
