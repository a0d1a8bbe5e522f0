"""Turns a balancer off for the tests that are about placement (docs/internals/testing.md)."""

import pytest

from harness import replicas
from harness import server as servers


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Before the fixtures, which may start servers."""
    servers.placement.dealt_out = item.get_closest_marker("dealt_out") is not None
    servers.placement.fixed_leaders = item.get_closest_marker("fixed_leaders") is not None or replicas.is_on()  # that moves them itself
