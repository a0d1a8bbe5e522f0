#!/usr/bin/env python3
"""smoke.py PROGRAM: the story of harness/smoke.py on a system that has no pytest."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import server, smoke

server.stop_servers_at_exit()
for count in (1, 3):
    smoke.run(sys.argv[1], count)
