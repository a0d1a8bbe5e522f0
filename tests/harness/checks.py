"""How a test tells its outcome, and the recordings of nats-server with which it compares."""

import json
import os
import unittest

from harness import TESTS, timing
from harness import server as servers

EXPECTED = TESTS / "interop/expected"
RECORD = False  # --record


class Fatal(Exception):
    """A failure that also ends a wait which takes a failed assertion for "not yet"."""


class Skipped(unittest.SkipTest):
    """Why a test does not apply. pytest counts it as a skip."""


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


def differences(want, got, path=""):
    """A text for each place where two documents differ."""
    if want == got:
        return []
    parts = []
    if isinstance(want, dict) and isinstance(got, dict):
        parts = [(key, want.get(key, "(nothing)"), got.get(key, "(nothing)")) for key in {**want, **got}]
    elif isinstance(want, list) and isinstance(got, list) and len(want) == len(got):
        is_member = len(want) == 2 and isinstance(want[0], str)  # of an object whose order counts
        parts = [(want[0] if at and is_member else at, *pair) for at, pair in enumerate(zip(want, got))]
    return ([text for key, one, other in parts for text in differences(one, other, "%s/%s" % (path, key))]
            or ["at %s\n  recorded: %.2000r\n  found:    %.2000r" % (path or "/", want, got)])


def expect_same(want, got):
    """`want` is what nats-server did."""
    if found := differences(want, got):
        raise AssertionError("\n".join(["%d differences from the recording:" % len(found), *found[:60]]))


def expect_recorded(title, name, observed):
    """Each value of the dictionary is the one that is recorded under `name` and its label. With --record it becomes that."""
    got = comparable({"%s: %s" % (name, label): value for label, value in observed.items()})
    records = recording(title)
    want = {key: value for key, value in records.items() if key.startswith(name + ": ")}
    if RECORD:
        write_recording(title, dict(sorted(({key: records[key] for key in records.keys() - want.keys()} | got).items())))
        return
    assert want, "nothing is recorded for " + name
    expect_same(want, got)


def until(what, condition, seconds=timing.LIMIT, not_yet=AssertionError):
    """The first value of `condition` that is true. The exceptions `not_yet` count as false."""
    seen = None

    def look():
        nonlocal seen
        try:
            seen = condition()
        except not_yet as error:
            seen = error
            return None
        return seen
    value = timing.until(look, seconds)
    assert value, "waited in vain for %s; last: %s" % (what, seen)
    return value
