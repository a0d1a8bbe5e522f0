"""A server with JetStream whose store outlasts a restart, and clients of its accounts."""

import contextlib
import signal
import tempfile

from harness import leaves, timing
from harness.checks import expect
from harness.jetstream import Js

ACCOUNTS = """
system_account: SYS
accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, SYS { users: [{ user: sys, password: sys }] } }
"""


class Site(leaves.Site):
    def serve(self, binary, name="one", text="", accounts=ACCOUNTS, js=""):
        store = self.enter_context(tempfile.TemporaryDirectory(prefix="interop-js-"))
        return self.node(binary, name, 'jetstream { store_dir: "%s", %s }\n%s' % (store, js, text), accounts)

    def js(self, node, user="a"):
        return self.enter_context(Js(node, user=user, **{"pass": user}))

    def replay(self, node):
        """Kills and starts the server, which applies its log again. Returns a new client."""
        node.stop(signal.SIGKILL)
        return self.js(node.start())


@contextlib.contextmanager
def single(binary, **options):
    with Site(shards=4) as site:
        node = site.serve(binary, **options)
        yield site, node, site.js(node)


def comes(what, condition):
    expect(timing.until(condition), "waited in vain for " + what)
