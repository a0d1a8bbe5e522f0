"""What programs of checks share: how a check tells its outcome, and the run over all of them."""

import argparse
import functools
import json
import os
import subprocess
import sys
import threading

import server as servers
import timing

EXPECTED = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "expected")
RECORD = "--record" in sys.argv
_recording = threading.Lock()


class Failed(Exception):
    """What a check found wrong."""


class Skipped(Exception):
    """Why a check does not apply."""


def expect(condition, text):
    if not condition:
        raise Failed(text)


def given(check, *args, **options):
    """The check with its arguments, and with its marks of timing.py."""
    return functools.update_wrapper(functools.partial(check, *args, **options), check)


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
    with _recording:
        records = recording(title)
        want = {key: value for key, value in records.items() if key.startswith(name + ": ")}
        if RECORD:
            write_recording(title, dict(sorted(({key: records[key] for key in records.keys() - want.keys()} | got).items())))
            return
    expect(want, "nothing is recorded for " + name)
    expect(want == got, "it differs from nats-server %s" % difference(want, got))


def arguments(doc, *flags):
    parser = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", metavar="PATH", required=True)
    parser.add_argument("--only", metavar="TEXT", default="", help="checks whose name contains TEXT")
    parser.add_argument("--record", action="store_true", help="--server is nats-server: what it does is written to expected/")
    for flag in flags:
        parser.add_argument(flag, action="store_true")
    options = parser.parse_args()
    if options.record and servers.is_ringbus(options.server):
        parser.error("recordings are made from nats-server")
    return options


def outcome_of(title, name, check):
    """Runs one check, prints its line and returns "passed", "failed" or "skipped"."""
    try:
        check()
    except Skipped as reason:
        print("SKIP %s %s: %s" % (title, name, reason))
        return "skipped"
    except (Failed, AssertionError, servers.ServerError, OSError, ValueError, KeyError, IndexError, TypeError,
            subprocess.SubprocessError) as error:
        print("FAIL %s %s: %s" % (title, name, error or type(error).__name__))
        return "failed"
    print("ok   %s %s" % (title, name))
    return "passed"


def run_checks(title, doc, cases):
    """The whole program: reads --server PATH and --only TEXT, runs cases(server), a sequence of (name, check without
    arguments), prints the counts as "TITLE: N passed, N failed, N skipped" and returns the exit code."""
    options = arguments(doc)
    servers.stop_servers_at_exit()
    counts = {"passed": 0, "failed": 0, "skipped": 0}
    for name, check in cases(options.server):
        if options.only in name and timing.selected(check):
            counts[outcome_of(title, name, check)] += 1
            sys.stdout.flush()
    print("%s: %d passed, %d failed, %d skipped" % (title, counts["passed"], counts["failed"], counts["skipped"]))
    return 1 if counts["failed"] else 0


def no_oracle():
    raise Skipped("nats-server is not installed")
