"""The story of harness/smoke.py, which tests/platforms also tells on other systems."""

import pytest

from harness import smoke

pytestmark = pytest.mark.part("smoke")


@pytest.mark.parametrize("count", [1, 3])
def test_acknowledged_messages_outlive_kills(binary, count):
    smoke.run(binary, count)
