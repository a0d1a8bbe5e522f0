#!/usr/bin/env python3
"""Runs docs/examples/cluster.c three times, with TLS: a message gets from each server to each other one, and not to one with a wrong password.

  embed_cluster.py EXAMPLE CERTS_SCRIPT
"""

import contextlib
import os
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
from harness import timing  # noqa: E402 pylint: disable=wrong-import-position
from harness.ports import free_ports  # noqa: E402 pylint: disable=wrong-import-position
from harness.relay import Relay  # noqa: E402 pylint: disable=wrong-import-position
from harness.server import kill_hung  # noqa: E402


class Node:
    def __init__(self, argv):
        self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        host, port = self.process.stdout.readline().decode().strip()[len("nats://"):].split(":")
        self.sock = socket.create_connection((host, int(port)), timing.LIMIT)
        self.got = b""
        self.flush(b'CONNECT {"verbose":false}\r\nSUB from.* 1\r\n')

    def flush(self, data):
        pongs = self.got.count(b"PONG\r\n")
        self.sock.sendall(data + b"PING\r\n")
        while self.got.count(b"PONG\r\n") == pongs:
            more = self.sock.recv(65536)
            assert more, "the server has closed the connection"
            self.got += more

    def end(self):
        self.sock.close()
        self.process.stdin.close()
        return self.process.wait(timing.LIMIT)


def met(nodes):
    """Each publishes once more; whether each has heard from each."""
    for at, node in enumerate(nodes):
        node.flush(b"PUB from.%d 2\r\nhi\r\n" % at)
    return all(b"from.%d " % at in node.got for node in nodes for at in range(len(nodes)))


def main():
    example, certs_script = sys.argv[1:3]
    with tempfile.TemporaryDirectory() as certs, contextlib.ExitStack() as stack:
        subprocess.run(["sh", certs_script, certs], check=True, timeout=timing.LIMIT)
        files = [certs + "/peer.pem", certs + "/peer-key.pem", certs + "/ca.pem"]
        ports = free_ports(4)
        nodes = []

        def start(at, password, others):
            routes = ",".join("nats://route:%s@127.0.0.1:%d" % (password, port) for port in others if port != ports[at])
            node = Node([example, "n%d" % at, str(ports[at]), password, routes, *files])
            stack.callback(lambda: node.process.poll() is None and kill_hung(node.process))
            nodes.append(node)

        for at in range(3):
            start(at, "secret", ports[:3])
        assert timing.until(lambda: met(nodes)), "no cluster: %r" % [node.got for node in nodes]
        relay = Relay(ports[0])
        start(3, "wrong", [relay.port])
        # It dials again only when its one route has ended.
        assert timing.until(lambda: met(nodes) or relay.accepted_count > 1) and not met(nodes), "a server with a wrong password is let in"
        assert b"from.0 " not in nodes[3].got, "a server with a wrong password got messages"
        assert [node.end() for node in nodes] == [0] * 4
    print("embed_cluster: passed")


main()
