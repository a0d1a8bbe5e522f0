#!/usr/bin/env python3
"""Runs docs/examples/nkey_auth.c: an nkey client is let in, a wrong key and a missing one are not.

  embed_example.py EXAMPLE NKEY_TOOL

Speaks the protocol itself; outside the gate the `nats` tool, which has time limits of its own, is tried as an unmodified client, too.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
from harness import timing  # noqa: E402 pylint: disable=wrong-import-position
from harness.server import kill_hung  # noqa: E402


def tool(nkey_tool, *args, data=b""):
    done = subprocess.run([nkey_tool, *args], input=data, capture_output=True, check=True, timeout=timing.LIMIT)
    return done.stdout.decode().split()


def attempt(address, connect):
    """What the server answers to CONNECT and PING."""
    with socket.create_connection(address, timing.LIMIT) as sock:
        file = sock.makefile("rb")
        info = json.loads(file.readline()[len("INFO "):])
        assert info["auth_required"] and info["nonce"], info
        sock.sendall(b"CONNECT " + json.dumps(connect(info["nonce"])).encode() + b"\r\nPING\r\n")
        return file.readline()


def main():
    example, nkey_tool = sys.argv[1:3]
    seed, public = tool(nkey_tool, "gen", "user")[:2]
    other_seed, other_public = tool(nkey_tool, "gen", "user")[:2]
    server = subprocess.Popen([example, public], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        url = server.stdout.readline().decode().strip()
        host, port = url[len("nats://"):].split(":")
        address = (host, int(port))

        def sign(with_seed, nonce):
            return tool(nkey_tool, "sign", with_seed, data=nonce.encode())[0]

        base = {"verbose": False}
        for what, connect, wanted in (
                ("the key", lambda n: dict(base, nkey=public, sig=sign(seed, n)), b"PONG"),
                ("another key", lambda n: dict(base, nkey=other_public, sig=sign(other_seed, n)),
                 b"-ERR 'Authorization Violation'"),
                ("another's signature", lambda n: dict(base, nkey=public, sig=sign(other_seed, n)),
                 b"-ERR 'Authorization Violation'"),
                ("an old signature", lambda n: dict(base, nkey=public, sig=sign(seed, "old")),
                 b"-ERR 'Authorization Violation'"),
                ("no key", lambda n: base, b"-ERR 'Authorization Violation'"),
                ("a password", lambda n: dict(base, user="a", **{"pass": "b"}),
                 b"-ERR 'Authorization Violation'")):
            answer = attempt(address, connect).strip()
            assert answer == wanted, "%s: %r" % (what, answer)
        nats = shutil.which("nats") or os.path.expanduser("~/go/bin/nats")
        if not timing.GATE and os.access(nats, os.X_OK):
            for with_seed, good in ((seed, True), (other_seed, False)):
                with tempfile.NamedTemporaryFile("w") as file:
                    file.write(with_seed)
                    file.flush()
                    done = subprocess.run([nats, "--server", url, "--nkey", file.name, "pub", "a", "b"],
                                          capture_output=True, timeout=timing.LIMIT, check=False)
                    assert (done.returncode == 0) == good, done
        elif not timing.GATE:
            print("SKIP embed_example, nats tool: it is not installed")
        server.stdin.close()
        assert server.wait(timing.LIMIT) == 0
    finally:
        if server.poll() is None:
            kill_hung(server)
            server.wait()
    print("embed_example: passed")


main()
