"""Options, selection and fixtures of the tests in tests/features (docs/internals/testing.md)."""

import fcntl
import os
import pathlib
import subprocess
import sys
import tempfile

import pytest

pytest.register_assert_rewrite("harness")  # before its first import
sys.dont_write_bytecode = False  # rewriting takes seconds, so the workers share its result in __pycache__

from harness import ROOT, TESTS, checks, compare, offloading, replicas, timing
from harness import server as servers
from run import PYTEST_PARTS


def pytest_addoption(parser):
    add = parser.getgroup("ringbus").addoption
    add("--server", metavar="PATH", default=str(ROOT / "build-asan/ringbus"), help="the program under test")
    add("--oracle", metavar="PATH", help="as $NATS_SERVER, but it is a failure when this nats-server differs from its recording")
    add("--part", choices=PYTEST_PARTS, help="only the tests of this part")
    add("--record", action="store_true", help="write what --server does to the recordings")
    add("--replicas", action="store_true", help="JetStream on three servers, each stream with a replica on all")
    add("--offload", action="store_true", help="streams keep no message on the disk that a bucket can take")
    add("--addr", metavar="HOST:PORT", help="exchanges and monitor pages: a running server instead of --server")
    add("--seed", type=int, default=1, help="of random faults")
    add("--rounds", type=int, default=5, help="of random faults")
    add("--seconds", type=float, default=0, help="as many rounds as there is time for")
    add("--jetstream", metavar="TEXT", default="", help="further JetStream options for the tests that kill servers")
    add("--directory", metavar="PATH", default=str(ROOT / "build"), help="a real disk, for the tests that kill servers")


def pytest_configure(config):
    options = config.option
    options.server = os.path.abspath(options.server)
    if options.record and options.numprocesses:
        raise pytest.UsageError("--record writes shared files, so it cannot be used with -n")
    if options.oracle:
        os.environ["NATS_SERVER"] = options.oracle
    if options.record or options.replicas or options.offload:
        timing.CHECKS, timing.GATE = "all", False
    if options.replicas:
        replicas.begin()
    if options.offload:
        offloading.begin()
    for name in ("CI", "BUILD_NUMBER"):  # with these pytest compares and prints the values of a failure whole, also megabytes
        os.environ.pop(name, None)
    checks.RECORD = options.record
    compare.NKEY_TOOL = os.path.join(os.path.dirname(options.server), "tests/support/nkey_tool")
    servers.stop_servers_at_exit()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """One worker rewrites a module's assertions while the others wait for it."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with open(collector.path, "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def is_selected(item, options):
    """A test that is left out belongs to another run, and is no skip."""
    mark = item.get_closest_marker
    part = mark("part").args[0] if mark("part") else "interop"
    if part not in PYTEST_PARTS:
        raise pytest.UsageError("%s: no suite of tests/run.py runs the part %r" % (item.nodeid, part))
    return (options.part in (None, part) and (not mark("live") or (servers.find_oracle() and not options.record))
            and (mark("replicated") or not (options.replicas or options.offload))
            and not (options.offload and item.originalname in offloading.LEFT_OUT) and timing.selects(bool(mark("timed")), bool(mark("bounded"))))


def pytest_collection_modifyitems(config, items):
    items[:] = [item for item in items if is_selected(item, config.option)]


@pytest.fixture(autouse=True)
def no_crash():
    """A server that crashes fails its test, whatever the test catches."""
    yield
    crashes, servers.crashes[:] = servers.crashes[:], []
    assert not crashes, "\n".join(crashes)


@pytest.fixture(scope="session", autouse=True)
def state_home():
    """A server without store_dir leaves the user's home alone."""
    with tempfile.TemporaryDirectory(prefix="state-") as path, pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", path)
        yield


@pytest.fixture(scope="session")
def options(pytestconfig):
    return pytestconfig.option


@pytest.fixture(scope="session")
def oracle(options):
    """A nats-server to compare with, or None."""
    found = servers.find_oracle()
    return found if found and not os.path.samefile(found, options.server) else None


@pytest.fixture
def nats():
    """The nats-server that a test needs."""
    return servers.find_oracle() or pytest.skip("needs nats-server")


@pytest.fixture
def binary(request, options):
    """The program under test; with @on_both also nats-server."""
    return servers.find_oracle() if getattr(request, "param", "r") == "n" else options.server


@pytest.fixture
def binaries(request, options):
    """The programs that @mixtures names."""
    return [options.server if kind == "r" else servers.find_oracle() for kind in request.param]


@pytest.fixture
def folder():
    """Empty, and with a short path, since it may hold Unix sockets."""
    with tempfile.TemporaryDirectory() as path:
        yield pathlib.Path(path)


@pytest.fixture(scope="session")
def certs():
    """A folder with the certificates of tests/support/certs.sh."""
    with tempfile.TemporaryDirectory(prefix="certs-") as path:
        subprocess.run(["sh", TESTS / "support/certs.sh", path], timeout=timing.LIMIT, check=True)
        yield path
