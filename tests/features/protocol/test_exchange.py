"""The raw exchanges of tests/interop/exchanges. With $NATS_SERVER each also runs on nats-server, and the bytes of both are compared."""

import pytest

from harness import checks
from harness import exchange as exchanges

pytestmark = pytest.mark.waits


def case(exchange):
    marks = [pytest.mark.timed] * exchange.timed + [pytest.mark.bounded] * exchange.bounded
    return pytest.param(exchange, marks=marks, id="%s/%s" % (exchange.group.name, exchange.name))


@pytest.fixture(scope="module")
def targets(options, oracle):
    """The server under test, and nats-server or None. Each keeps its process while the exchanges are of one group."""
    host, _, port = (options.addr or "").rpartition(":")
    ours = exchanges.Target("server", address=(host, int(port))) if options.addr else exchanges.Target("server", options.server)
    theirs = oracle and exchanges.Target("nats-server", oracle)
    yield ours, theirs
    for target in filter(None, (ours, theirs)):
        target.stop()


@pytest.mark.parametrize("exchange", [case(one) for one in exchanges.read_all()])
def test_exchange(exchange, targets):
    ours, theirs = targets
    if ours.address(exchange.group) is None or (exchange.differs and ours.binary and not ours.ringbus):
        pytest.skip("not for this server")
    if checks.RECORD:
        exchanges.record(exchange, ours)
    else:
        problems = exchanges.check(exchange, ours, theirs)
        assert not problems, "\n    ".join([exchange.where, *problems])
