import pytest

from harness import network


@pytest.fixture(scope="module", autouse=True)
def empty_network():
    """Moves the whole process, so these tests run without -n and without others."""
    try:
        network.enter()
    except network.NoNetworkError as reason:
        pytest.skip(str(reason))
