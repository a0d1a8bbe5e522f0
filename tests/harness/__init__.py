"""What the tests in tests/features share: servers, clients, clusters and recordings (docs/internals/testing.md).

server.Server is a process and natsclient.Client a connection. A sites.Site owns those of one test, and a clusters.Cluster is a site whose
servers have routes to each other. The module of a feature has functions that take these.

server, timing, checks, ports, network and smoke also serve programs that run without pytest."""

import pathlib

TESTS = pathlib.Path(__file__).resolve().parents[1]
ROOT = TESTS.parent
