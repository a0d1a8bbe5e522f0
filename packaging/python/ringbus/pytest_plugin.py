"""Fixtures that pytest finds wherever the package is installed. Each test gets servers and stores of its own."""

import logging
from collections.abc import Iterator

import pytest

from . import LocalCluster, Options, Server


def _with_defaults(options: Options) -> Options:
    """Tests run side by side, so a server takes no thread for each core. pytest shows the log of a test that fails."""
    defaults: Options = {"jetstream": True, "shards": 1, "logger": logging.getLogger("ringbus")}
    return defaults | options


@pytest.fixture
def ringbus_options() -> Options:
    """The options of the two fixtures below. Override it, or parametrize it."""
    return {}


@pytest.fixture
def ringbus_server(ringbus_options: Options) -> Iterator[Server]:
    """A server with JetStream."""
    with Server(**_with_defaults(ringbus_options)) as server:
        yield server


@pytest.fixture
def ringbus_cluster(ringbus_options: Options) -> Iterator[LocalCluster]:
    """Three servers with JetStream."""
    with LocalCluster(3, **_with_defaults(ringbus_options)) as cluster:
        yield cluster
