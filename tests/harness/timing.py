"""How tests with real processes wait, and which of them may depend on time (docs/internals/testing.md).

A test in the gate waits for conditions and has one upper bound, LIMIT. A test that needs a pause or a shorter bound has the mark *timed*.
A *bounded* test is both: the gate runs it without its bounds, the other runs with them.
RINGBUS_CHECKS selects: "untimed" (the default, and the gate), "timed" (./dev test system) or "all" (./dev sweep).
"""

import math
import os
import time

LIMIT = 120.0  # seconds for anything that must happen
POLL = 0.02
CHECKS = os.environ.get("RINGBUS_CHECKS") or "untimed"
if CHECKS not in ("untimed", "timed", "all"):
    raise SystemExit('RINGBUS_CHECKS is "%s", not untimed, timed or all' % CHECKS)
GATE = CHECKS == "untimed"


def bound(seconds):
    """An upper bound on real time. The gate has none."""
    return math.inf if GATE else seconds


def selects(timed, bounded):
    """Whether this run includes a test with these marks."""
    return CHECKS == "all" or bounded or timed == (CHECKS == "timed")


def until(condition, seconds=LIMIT):
    """Calls `condition` until its result is true or the time is over, and returns the last result."""
    end = time.monotonic() + seconds
    while True:
        result = condition()
        if result or time.monotonic() >= end:
            return result
        time.sleep(POLL)


def pause(seconds):
    """A fixed pause, which only timed checks may make."""
    if GATE:
        raise RuntimeError("a test of the gate pauses: wait for a condition, or mark the test as timed")
    time.sleep(seconds)


def let_oracle_catch_up():
    """nats-server does some work behind its answers, which no marker follows. The gate has no nats-server."""
    time.sleep(0.05)
