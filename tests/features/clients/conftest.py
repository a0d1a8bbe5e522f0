"""The programs that drive each client library."""

import pathlib
import sys

import pytest

from harness import TESTS
from harness.tools import lacks

JS, PY = TESTS / "interop/js", TESTS / "interop/py"


@pytest.fixture
def programs(options, library):
    """The library's commands for logins and for JetStream."""
    built = pathlib.Path(options.server).parent / "tests/interop"
    commands = {
        "nats_c": ([built / "login"], [built / "jetstream"]),
        "nats_js": (["node", JS / "login.mjs"], ["node", JS / "jetstream.mjs"]),
        "nats_py": ([sys.executable, PY / "client_nats_py.py"], [sys.executable, PY / "client_js_nats_py.py"]),
        "nats_go": (None, ["interop"]),
        "nats_tool": ([sys.executable, PY / "client_cli.py", "nats"], [sys.executable, PY / "client_js_cli.py", "nats"]),
    }
    if reason := lacks({"nats_js": "node", "nats_go": "interop", "nats_tool": "nats"}.get(library, "sh")):
        pytest.skip(reason)
    return commands[library]
