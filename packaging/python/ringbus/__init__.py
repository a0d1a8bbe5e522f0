"""A NATS server with JetStream inside a Python program.

with ringbus.Server() as server:
    client = await nats.connect(server.client_url)
"""

from ._auth import Authenticator, Grant, Login, Permissions, Responses
from ._library import Error
from ._local_cluster import LocalCluster
from ._options import ANY_PORT, TLS, Cluster, Options
from ._server import Server

__all__ = ["ANY_PORT", "TLS", "Authenticator", "Cluster", "Error", "Grant", "LocalCluster", "Login", "Options", "Permissions", "Responses", "Server"]
