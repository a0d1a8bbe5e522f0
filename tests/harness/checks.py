"""How a test tells its outcome, and the recordings of nats-server with which it compares."""

import json
import os
import unittest

from harness import TESTS
from harness import server as servers

EXPECTED = TESTS / "interop/expected"
RECORD = False  # --record


class Failed(Exception):
    """What a test found wrong."""


class Skipped(unittest.SkipTest):
    """Why a test does not apply. pytest counts it as a skip."""


def expect(condition, text):
    if not condition:
        raise Failed(text)


def comparable(value):
    """As it comes back from a recording: lists for tuples, text for bytes."""
    return json.loads(json.dumps(value, default=lambda data: data.decode("latin-1")))


def recording(title):
    """What nats-server did: the records of expected/TITLE.json."""
    return json.loads(servers.text_of(os.path.join(EXPECTED, title + ".json")) or "{}")


def write_recording(title, records):
    """One record a line."""
    lines = ("%s: %s" % (json.dumps(key), json.dumps(value, separators=(",", ":"))) for key, value in records.items())
    with open(os.path.join(EXPECTED, title + ".json"), "w", encoding="utf-8") as file:
        file.write("{\n%s\n}\n" % ",\n".join(lines))


def difference(want, got, path=""):
    """Where two documents differ first; None when they are the same."""
    if want == got:
        return None
    if isinstance(want, dict) and isinstance(got, dict):
        key = next(key for key in [*want, *got] if key not in want or key not in got or want[key] != got[key])
        return difference(want.get(key, "(nothing)"), got.get(key, "(nothing)"), "%s/%s" % (path, key))
    if isinstance(want, list) and isinstance(got, list) and len(want) == len(got):
        at = next(at for at in range(len(want)) if want[at] != got[at])
        return difference(want[at], got[at], "%s/%s" % (path, want[0] if at and isinstance(want[0], str) else at))
    return "at %s\n  recorded: %.2000r\n  found:    %.2000r" % (path or "/", want, got)


def expect_recorded(title, name, observed):
    """Each value of the dictionary is the one that is recorded under `name` and its label. With --record it becomes that."""
    got = comparable({"%s: %s" % (name, label): value for label, value in observed.items()})
    records = recording(title)
    want = {key: value for key, value in records.items() if key.startswith(name + ": ")}
    if RECORD:
        write_recording(title, dict(sorted(({key: records[key] for key in records.keys() - want.keys()} | got).items())))
        return
    expect(want, "nothing is recorded for " + name)
    expect(want == got, "it differs from nats-server %s" % difference(want, got))
