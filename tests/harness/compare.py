"""Scenarios: what clients observe on a server, as a document that is compared with nats-server's.

    @compare.scenario("tls { ... }")
    def test_required(s):                # s: Running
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
import re
import subprocess
import tempfile
import traceback
import typing

import pytest

from harness import checks, natsclient, timing, wire
from harness import server as servers
from harness.checks import Skipped, expect

# nats-server has races of its own: on a busy machine it drops the advisory of a deleted stream, say. That is no fault of the
# server under test, so it counts as a failure only when --oracle names the program, to check the recordings.
UNCONFIRMED = "the server does what is recorded, nats-server did not"
SERVERS = {"start": servers.Server}  # what starts a scenario's server: another one may start several


class Running:
    """A server with a scenario's configuration, and what clients need to know."""

    def __init__(self, server, ringbus, certs, tools):
        self.server, self.ringbus, self.certs, self.tools = server, ringbus, certs, tools

    @property
    def address(self):
        return self.server.address

    def port_of(self, pattern):
        for line in self.server.log().split("\n"):
            found = re.search(pattern, line)
            if found:
                return int(found.group(1))
        raise AssertionError("no line like %r in the log:\n%s" % (pattern, self.server.log()))

    @property
    def websocket_port(self):
        return self.port_of(r"Listening for websocket clients on wss?://127\.0\.0\.1:(\d+)")

    @property
    def monitor_port(self):
        return self.port_of(r"Starting http monitor on 127\.0\.0\.1:(\d+)")

    def file(self, name):
        return os.path.join(self.certs, name)

    def client(self, **options):
        return natsclient.Client(self.address, **options)

    def logged(self, pattern, seconds=timing.LIMIT):
        """Whether a line that matches comes."""
        return self.server.wait_line(lambda line: re.search(pattern, line), seconds)


class Tools:
    """Programs beside the server under test."""

    def __init__(self, binary):
        self.nkey_tool = os.path.join(os.path.dirname(binary), "tests", "support", "nkey_tool")

    def nkey(self, *args, data=b""):
        if not os.access(self.nkey_tool, os.X_OK):
            raise Skipped("there is no nkey_tool beside the server")
        done = subprocess.run([self.nkey_tool, *args], input=data, capture_output=True, check=True,
                              timeout=timing.LIMIT)
        return done.stdout.decode().split()


def difference(want, got, path=""):
    """Where two documents differ, as lines."""
    if isinstance(want, dict) and isinstance(got, dict):
        lines = []
        for key in sorted(set(want) | set(got)):
            lines += difference(want.get(key, "(nothing)"), got.get(key, "(nothing)"),
                                path + "/" + key)
        return lines
    return [] if want == got else ["%s\n      want %s\n      got  %s" % (
        path or "/", json.dumps(want)[:900], json.dumps(got)[:900])]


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
            config = (self.config + ("\n%s\n" % self.own if ringbus and self.own else "")).replace("STORE", store).replace("CERTS", certs)
            for word, make in getattr(self.request.module, "CONFIG_WORDS", {}).items():
                config = config.replace(word, make(certs)) if word in config else config
            with (SERVERS["start"] if ringbus else servers.Server)(binary, config=servers.patient(config), args=self.args) as server:
                document = self.run(Running(server, ringbus, certs, Tools(self.options.server)))
                expect(server.process.poll() is None, "the server ended:\n" + server.log()[-2000:])
        return json.loads(json.dumps(document))

    def recorded(self):
        found = checks.recording(self.title).get(self.name)
        expect(found is not None, "nothing is recorded for it")
        return found

    def record(self):
        records = checks.recording(self.title) | {self.name: self.play(self.options.server)}
        (checks.EXPECTED / (self.title + ".json")).write_text(json.dumps(records, indent=1, sort_keys=True) + "\n", encoding="utf-8")

    def ask_oracle(self, differences, tries=1):
        """Call it when the server under test has passed. `differences` gives the lines in which a document is not as recorded."""
        lines = []
        for _ in range(tries if self.oracle else 0):
            try:
                lines = differences(self.play(self.oracle))
            except Exception:  # whatever it is, it is a difference
                lines = [traceback.format_exc()]
            if not lines:
                return
        if lines:
            raise (checks.Failed if self.options.oracle else Skipped)("\n    ".join([UNCONFIRMED, *lines[:60]]))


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
        lines = difference(item.recorded(), item.play(item.options.server))
        expect(not lines, "\n    ".join(["it differs from the recording at", *lines]))
        if not differs:
            item.ask_oracle(functools.partial(difference, item.recorded()))

    return lambda run: as_test(run, functools.partial(play, run))


def masked(stream):
    """Bytes of a server as text with what differs by nature blanked."""
    return wire.normal(stream).decode("latin-1")
