"""What the tests of features/jetstream/test_js_shards.py share with others."""

from harness import clusters, jetstream
from harness import server as servers

CONFIG = """
shards: %d
jetstream { store_dir: "%s", max_file_store: 1G }
accounts { APP { jetstream { %s }, users: [{user: app, password: app}] }, SYS { users: [{user: sys, password: sys}] } }
system_account: SYS
"""


class Single(servers.Server):
    page, port_of = clusters.Node.page, clusters.Node.port_of
    client = clusters.Node.client

    def __init__(self, binary, store, shards, limits):
        super().__init__(binary, config='http: "127.0.0.1:-1"\n' + servers.patient(CONFIG % (shards, store, limits)))
        self.store = store

    def js(self, user="app"):
        return jetstream.Js(self, user=user, **{"pass": user})
