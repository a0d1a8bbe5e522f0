"""A server with JetStream whose store outlasts a restart, and clients of its accounts."""

import contextlib
import signal

from harness.configs import JS_ACCOUNTS
from harness.sites import Site


def serve(site, binary, name="one", text="", accounts=JS_ACCOUNTS, js=""):
    return site.node(binary, name, 'jetstream { store_dir: "%s", %s }\n%s' % (site.store(name), js, text), accounts)


def replay(site, node):
    """Kills and starts the server, which applies its log again. Returns a new client."""
    node.stop(signal.SIGKILL)
    return site.js(node.start())


@contextlib.contextmanager
def single(binary, **options):
    with Site(shards=4) as site:
        node = serve(site, binary, **options)
        yield site, node, site.js(node)
