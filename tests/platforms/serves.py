#!/usr/bin/env python3
"""serves.py COMMAND...: the server that it starts has JetStream, and has not fallen back from io_uring to epoll."""

import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
from harness import server as servers

servers.stop_servers_at_exit()
with servers.Server(sys.argv[1], base_args=[*sys.argv[2:], "-a", "127.0.0.1", "-p", "-1"]) as server:
    print(server.log())
    assert "uring" in server.log() and "epoll" not in server.log(), "the server does not use io_uring"
    with servers.connect(server.address) as client, client.makefile("rb") as lines:
        client.sendall(b'CONNECT {"verbose":false}\r\nSUB r 1\r\nPUB $JS.API.STREAM.CREATE.S r 12\r\n{"name":"S"}\r\n')
        answer = next(line for line in lines if line.startswith(b"{"))
        assert b'"config"' in answer, "no stream: %r" % answer
