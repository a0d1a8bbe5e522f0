"""Scenarios: what clients observe on a server, as a document that is compared with nats-server's.

    @compare.scenario("tls { ... }")
    def test_required(s):                # s: Server
        return {"info": ..., "answer": ...}

Each scenario of test_NAME.py runs on the server under test and, with $NATS_SERVER, on the real nats-server. Both documents must be the
one in expected/NAME.json, which was recorded from nats-server (--record) and reviewed. A scenario that is marked `differs` runs on
ringbus only; its docstring says what nats-server does.

In a configuration CERTS stands for the folder of certificates, and STORE for an empty folder. The dictionary CONFIG_WORDS of a module
may have more words, each with a function that makes its text from the folder of certificates.
"""

import dataclasses
import functools
import json
import os
import subprocess
import tempfile
import traceback
import typing

import pytest

from harness import checks, timing
from harness import server as servers
from harness.checks import Skipped, differences, expect_same

# nats-server has races of its own: on a busy machine it drops the advisory of a deleted stream, say. That is no fault of the
# server under test, so it counts as a failure only when --oracle names the program, to check the recordings.
UNCONFIRMED = "the server does what is recorded, nats-server did not"
SERVERS = {"start": servers.Server}  # what starts a scenario's server: another one may start several
NKEY_TOOL = ""  # beside --server


def nkey(*args, data=b""):
    """The words that nkey_tool prints."""
    if not os.access(NKEY_TOOL, os.X_OK):
        raise Skipped("there is no nkey_tool beside the server")
    return subprocess.run([NKEY_TOOL, *args], input=data, capture_output=True, check=True, timeout=timing.LIMIT).stdout.decode().split()


@dataclasses.dataclass
class Scenario:
    """One scenario in one test."""

    run: typing.Callable
    config: str
    request: pytest.FixtureRequest
    args: typing.Sequence[str] = ()
    own: str = ""  # more configuration, for ringbus only
    title: str = ""  # of the recording; otherwise the module's name says it
    with_certs: bool = True

    def __post_init__(self):
        self.name = self.run.__name__.removeprefix("test_")
        self.title = self.title or self.request.path.stem.removeprefix("test_")
        self.options, self.oracle = self.request.config.option, self.request.getfixturevalue("oracle")

    def play(self, binary):
        """Its document, from a server of its own."""
        ringbus = servers.is_ringbus(binary)
        with tempfile.TemporaryDirectory(prefix="store-") as store:
            certs = self.request.getfixturevalue("certs") if self.with_certs else store
            config = (self.config + ("\n%s\n" % self.own if ringbus and self.own else "")).replace("STORE", store)
            for word, make in getattr(self.request.module, "CONFIG_WORDS", {}).items():
                config = config.replace(word, make(certs)) if word in config else config
            with (SERVERS["start"] if ringbus else servers.Server)(binary, config=servers.patient(config), args=self.args, certs=certs) as server:
                document = self.run(server)
                assert server.process.poll() is None, "the server ended:\n" + server.log()[-2000:]
        return json.loads(json.dumps(document))

    def recorded(self):
        found = checks.recording(self.title).get(self.name)
        assert found is not None, "nothing is recorded for it"
        return found

    def record(self):
        records = checks.recording(self.title) | {self.name: self.play(self.options.server)}
        (checks.EXPECTED / (self.title + ".json")).write_text(json.dumps(records, indent=1, sort_keys=True) + "\n", encoding="utf-8")

    def ask_oracle(self, want, tries=1):
        """Call it when the server under test has passed."""
        lines = []
        for _ in range(tries if self.oracle else 0):
            try:
                lines = differences(want, self.play(self.oracle))
            except Exception:  # whatever it is, it is a difference
                lines = [traceback.format_exc()]
            if not lines:
                return
        if lines:
            raise (AssertionError if self.options.oracle else Skipped)("\n    ".join([UNCONFIRMED, *lines[:60]]))


def as_test(run, play):
    """A test with the name, text and marks of `run`, which calls play(request)."""
    def test(request):
        play(request)

    functools.update_wrapper(test, run)
    del test.__wrapped__  # pytest would take the arguments of `run` for fixtures
    return pytest.mark.waits(test)


def scenario(config="", args=(), differs=False, own=""):
    """`own`: more configuration, for ringbus only."""
    def play(run, request):
        item = Scenario(run, config, request, args, own)
        ringbus = servers.is_ringbus(item.options.server)
        if checks.RECORD:
            if differs == ringbus:
                item.record()
            return
        if differs and not ringbus:
            raise Skipped("only for ringbus")
        expect_same(item.recorded(), item.play(item.options.server))
        if not differs:
            item.ask_oracle(item.recorded())

    return lambda run: as_test(run, functools.partial(play, run))
