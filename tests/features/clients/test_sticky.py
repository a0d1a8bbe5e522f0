"""ringbus.sticky with the default buffers of Go's Consume and JavaScript's consume."""

import contextlib
import subprocess

import pytest

from features.jetstream.test_js_last_and_sticky import STICKY, fill
from harness import TESTS
from harness.checks import until
from harness.jetstream import Js
from harness.server import Server
from harness.tools import lacks

pytestmark = pytest.mark.part("clients")
KEYS = ["s.%d" % key for key in range(1000)]


@pytest.mark.parametrize("program", [["interop"], ["node", TESTS / "interop/js/sticky.mjs"]], ids=["go", "js"])
def test_keys_stay_with_their_workers(binary, folder, program):
    if reason := lacks(program[0]):
        pytest.skip(reason)
    with Server(binary, config='jetstream { store_dir: "%s" }' % folder) as server, Js(server) as js, contextlib.ExitStack() as stack:
        def start(count):
            waiting = js.about("S", "C")["num_waiting"]
            out = stack.enter_context(open(folder / "deliveries", "ab"))
            process = stack.enter_context(subprocess.Popen([*program, server.host, str(server.port), str(count)], stdin=subprocess.PIPE, stdout=out))
            until("its pulls", lambda: js.about("S", "C")["num_waiting"] >= waiting + count)
            return process

        def rounds(count):
            """The workers of each key, for a backlog of so many messages of each."""
            (folder / "deliveries").write_text("")
            assert js.raw("CONSUMER.PAUSE.S.C", {"pause_until": "2100-01-01T00:00:00Z"})["paused"]
            fill(js, KEYS * count)
            js.raw("CONSUMER.PAUSE.S.C")
            until("all acks", lambda: (info := js.about("S", "C"))["num_pending"] + info["num_ack_pending"] == 0)
            workers = {}
            for line in (folder / "deliveries").read_text().splitlines():
                workers.setdefault(line.split()[1], []).append(line.split()[0])
            return workers

        js.stream("S")
        js.consumer("S", "C", metadata=STICKY)
        start(4)
        first = rounds(10)
        assert sum(len(set(workers)) > 1 for workers in first.values()) <= len(KEYS) // 100 and len(first) == len(KEYS)
        fifth = start(1)
        second = rounds(2)
        assert 100 <= sum(second[key][-1] != first[key][-1] for key in KEYS) <= 300
        fifth.kill()
        fifth.wait()
        assert sum(workers[-1] != first[key][-1] for key, workers in rounds(2).items()) <= len(KEYS) // 100
