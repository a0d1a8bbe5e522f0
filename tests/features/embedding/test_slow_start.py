"""A start has a limit for standing still, and none for its length."""

import json
import logging
import math
import pathlib
import shutil
import signal
import time
import urllib.request

import pytest
import ringbus

import run
from harness import jetstream, timing
from harness.marks import on_both
from harness.server import Server

pytestmark = [pytest.mark.part("embed"), pytest.mark.timed]

COUNT = 2_000_000
SHARE = 0.4  # of a whole start, as the limit of the next one


def fill(binary, store):
    """Leaves messages with a subject each in the store of a server that was killed."""
    node = Server(binary, name="one", config='jetstream { store_dir: "%s" }' % store).start()
    try:
        js = jetstream.Js(node)
        js.stream("LARGE", subjects=["large.>"])
        for first in range(0, COUNT, 5000):
            js.send(b"".join(b"PUB large.%d 64\r\n%64d\r\n" % (number, number) for number in range(first, first + 4999)))
            assert '"seq"' in js.store("large.last", "x"), "a message is refused"
    finally:
        node.stop(signal.SIGKILL)


def seconds_to_start(store, limit):
    began = time.monotonic()
    with ringbus.Server(store_dir=store, start_timeout=limit, monitor_port=ringbus.ANY_PORT) as server:
        seconds = time.monotonic() - began
        with urllib.request.urlopen(server.monitor_url + "/jsz", timeout=timing.LIMIT) as page:
            assert json.load(page)["messages"] == COUNT, "messages are missing"
    return seconds


@pytest.fixture
def folder():
    """In memory where there is room: a shared disk does stand still at times."""
    with run.scratch_folder() as path:
        yield pathlib.Path(path)


@on_both
def test_large_store(binary, folder):
    fill(binary, folder / "first")
    shutil.copytree(folder / "first", folder / "second")
    limit = SHARE * seconds_to_start(folder / "first", math.inf)
    seconds = seconds_to_start(folder / "second", limit)
    assert seconds > limit, "a start of %.2f s shows nothing about a limit of %.2f s" % (seconds, limit)


def test_error_says_what_stands_still():
    class Stalling(logging.Handler):
        def emit(self, record):
            if record.getMessage().startswith("Starting JetStream"):
                timing.pause(2)

    logger = logging.Logger("stalling")
    logger.addHandler(Stalling())
    with pytest.raises(ringbus.Error, match="^the server did not start in time: no progress for 500ms while opening the store$"):
        ringbus.Server(logger=logger, start_timeout=0.5)
