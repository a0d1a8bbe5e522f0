"""What the tests in tests/features share: servers, clients, clusters and recordings (docs/testing.md).

server, timing, checks, ports, network and smoke also serve programs that run without pytest."""

import pathlib

TESTS = pathlib.Path(__file__).resolve().parents[1]
ROOT = TESTS.parent
