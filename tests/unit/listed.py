#!/usr/bin/env python3
"""Fails if this folder has a test_*.c that is not among the arguments, which meson.build takes from its lists."""

import pathlib
import sys

FOLDER = pathlib.Path(__file__).parent
missing = {str(path.relative_to(FOLDER)) for path in FOLDER.rglob("test_*.c")} - set(sys.argv[1:])
for name in sorted(missing):
    print("FAILED: tests/unit/meson.build does not list %s" % name)
sys.exit(1 if missing else 0)
