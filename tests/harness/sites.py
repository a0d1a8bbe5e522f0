"""The servers, clients, ports and files of one test."""

import contextlib
import os
import tempfile

from harness.configs import ACCOUNTS
from harness.jetstream import Js
from harness.natsclient import logged_in, try_login
from harness.ports import free_ports
from harness.server import Server


class Site(contextlib.ExitStack):
    """All that it has ends with it, and a failure inside shows the logs of its servers.

    `ports` are free for any use. `sizes` are clusters for superclusters.py, whose servers get `route_ports` and `gateway_ports`.
    """

    def __init__(self, port_count=1, shards=2, **sizes):
        super().__init__()
        self.ports, self.shards, self.nodes = free_ports(port_count), shards, []
        self.route_ports = {name: free_ports(size) for name, size in sizes.items()}
        self.gateway_ports = {name: free_ports(size) for name, size in sizes.items()}
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="interop-"))

    def __exit__(self, kind, error, trace):
        if error is not None:
            error.add_note(self.log())
        return super().__exit__(kind, error, trace)

    def log(self):
        """The end of each server's log."""
        return "\n".join("--- %s (%s)\n%s" % (node.name, node.binary, node.log()[-4000:]) for node in self.nodes if node.process)

    def store(self, name):
        return os.path.join(self.folder, name)

    def keep(self, node):
        """Takes a server, and does not start it."""
        self.nodes.append(node)
        self.callback(node.stop)
        return node

    def node(self, binary, name, text, accounts=ACCOUNTS, **options):
        """Starts a server."""
        return self.keep(Server(binary, name=name, config=accounts + text, shards=self.shards, **options)).start()

    def client(self, node, user="a", **fields):
        return self.enter_context(logged_in(node, user, **fields))

    def try_login(self, node, user=None, **fields):
        return self.enter_context(try_login(node, user, **fields))

    def js(self, node, user="a"):
        return self.enter_context(Js(node, user=user))
