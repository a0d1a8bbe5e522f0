"""Decorators that run a test once for each of several cases."""

import pytest

LIVE, LONG = pytest.mark.live, pytest.mark.part("long")


def mixtures(kinds):
    """Gives the fixture `binaries` for each word of "r" (the server under test) and "n" (nats-server). A "*" marks a long one."""
    return pytest.mark.parametrize("binaries", [
        pytest.param(word.rstrip("*"), marks=[LIVE] * ("n" in word) + [LONG] * ("*" in word)) for word in kinds.split()], indirect=True)


# The fixture `binary` is the server under test, and then nats-server.
on_both = pytest.mark.parametrize("binary", ["r", pytest.param("n", marks=LIVE)], indirect=True)


def each(argument, cases):
    """Gives `argument` each value of a dictionary, whose keys name the cases."""
    return pytest.mark.parametrize(argument, list(cases.values()), ids=list(cases))
