#!/usr/bin/env python3
"""A client's JetStream script against the server and nats-server: what the client saw, record by record.

  js_clients.py NAME --server PATH [--oracle PATH|none] [--record] [--replicas] -- PROGRAM [ARGUMENT...]

PROGRAM gets HOST and PORT, and prints a line of JSON for each thing it saw: ["label", value]. Its exit code must be 0. Values
are compared without ids, times and names of the moment, with each other and with expected/NAME.json. When it prints "restart" the
server is killed and started again on what it left, and the program is told its new port.
"""

import contextlib
import json
import subprocess
import sys
import tempfile
import threading

import jetstream
import replicas
import replicas_proxy
import timing
from jetstream import scenario


def main():
    name, rest = sys.argv[1], sys.argv[2:]
    at = rest.index("--")
    program = rest[at + 1:]
    sys.argv = [sys.argv[0]] + rest[:at]

    @scenario()
    def client(js, rec, running):
        proxy = replicas_proxy.before(running) if replicas.is_on() and running.ringbus else contextlib.nullcontext()
        with proxy as port, tempfile.TemporaryFile() as errors, subprocess.Popen(
                program + [running.server.host, str(port or running.server.port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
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
                    process.stdin.write(b"%d\n" % (port or running.server.port))
                    process.stdin.flush()
            code = process.wait()
            timer.cancel()
            errors.seek(0)
            if code != 0:
                why = (errors.read() or b"".join(said)).decode("utf-8", "replace").strip()
                raise AssertionError("the client ended with %d: %s" % (code, why[-1500:]))

    return jetstream.main(name, __doc__)


if __name__ == "__main__":
    sys.exit(main())
