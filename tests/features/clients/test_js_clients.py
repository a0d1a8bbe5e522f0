"""A client's JetStream script against the server and nats-server: what the client saw, record by record.

The program gets HOST and PORT, and prints a line of JSON for each thing it saw: ["label", value]. Its exit code must be 0. Values
are compared without ids, times and names of the moment, with each other and with expected/js_LIBRARY.json. When it prints "restart" the
server is killed and started again on what it left, and the program is told its new port.
"""

import contextlib
import json
import subprocess
import tempfile
import threading

import pytest

from harness import jetstream, replicas, replicas_proxy, timing

pytestmark = [pytest.mark.part("clients"), pytest.mark.replicated]


@pytest.mark.parametrize("library", ["nats_c", "nats_js", "nats_py", "nats_go", "nats_tool"])
def test_script(request, library, programs):
    def client(js, rec, running):
        proxy = replicas_proxy.before(running) if replicas.is_on() and running.ringbus else contextlib.nullcontext()
        with proxy as port, tempfile.TemporaryFile() as errors, subprocess.Popen(
                programs[1] + [running.host, str(port or running.port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                stderr=errors) as process:
            timer = threading.Timer(timing.LIMIT, process.kill)
            timer.start()
            said = []
            for line in process.stdout:
                said.append(line)
                if line.startswith(b"["):
                    label, value = json.loads(line)
                    rec(label, jetstream.masked(value))
                elif line == b"restart\n":
                    jetstream.restart(running)
                    process.stdin.write(b"%d\n" % (port or running.port))
                    process.stdin.flush()
            code = process.wait()
            timer.cancel()
            errors.seek(0)
            if code != 0:
                why = (errors.read() or b"".join(said)).decode("utf-8", "replace").strip()
                raise AssertionError("the client ended with %d: %s" % (code, why[-1500:]))

    jetstream.play(client, request, title="js_" + library)
