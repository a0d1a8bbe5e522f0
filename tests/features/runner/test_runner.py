"""The test runner must see each fault in each kind of job, and take nothing for a skip that is not declared with a reason."""

import dataclasses
import pathlib
import re
import subprocess
import sys

import pytest

import run
from harness import TESTS, timing
from support import jobs
from support.jobs import Job

HANG_SECONDS = 3
WITH_SERVER = """
import contextlib
from harness.server import Server

def test_catches_everything(options):
    with contextlib.suppress(Exception), Server(options.server):
        pass
"""
WRONG_ANSWER = r"""
import socket
from harness.natsclient import Client

def test_pong():
    near, far = socket.socketpair()
    far.sendall(b"INFO {}\r\n+OK\r\n")
    Client(None, sock=near).expect_pong()

def test_large():
    assert list(range(100000)) == []
"""


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """A folder with planted.c as a program and as a fuzz target."""
    folder = tmp_path_factory.mktemp("planted")
    (folder / "tests/fuzz").mkdir(parents=True)
    for command in ("cc -fsanitize=address -DWITH_MAIN -o ringbus", "clang-22 -fsanitize=address,fuzzer -o tests/fuzz/planted"):
        subprocess.run([*command.split(), pathlib.Path(__file__).with_name("planted.c"), "-lcmocka"], cwd=folder, timeout=timing.LIMIT, check=True)
    return folder


def pytest_job(folder, text, server="none", **options):
    (folder / "test_it.py").write_text(text)
    job = run.pytest("planted", "interop", server, "-c", "pytest.ini", "--noconftest", "-p", "conftest", "--rootdir=%s" % folder, str(folder), **options)
    return dataclasses.replace(job, command=[sys.executable, *job.command[1:]], directory=str(TESTS))


def outcome(job, folder):
    """What a suite of this one job reports: success, and the number of skips."""
    results = jobs.run([("part", job)], 1, folder / "logs")
    return jobs.summarize(results, 0, re.compile("")), len(results[0].skips)


@pytest.mark.parametrize("fault", ["none", "abort", "leak", "hang"])
@pytest.mark.parametrize("kind", ["exit_code", "summary", "cmocka", "pytest", "fuzzer"])
def test_planted_fault(built, folder, kind, fault):
    program = str(built / "ringbus")
    if kind == "fuzzer":
        job = run.fuzzer("planted", built, str(folder), 1)
    elif kind == "pytest":
        job = pytest_job(folder, WITH_SERVER, program)
    else:
        job = Job("planted", [program], summary=kind == "summary")
    job = dataclasses.replace(job, env={"KIND": kind, "FAULT": fault}, seconds_max=HANG_SECONDS if fault == "hang" else timing.LIMIT)
    assert outcome(job, folder) == (fault == "none", 0)


@pytest.mark.parametrize("output, code, wanted", [
    ("SKIP all: needs root", 77, (True, 1)),
    ("SKIP one: needs Go\n1 passed, 0 failed, 1 skipped", 0, (True, 1)),
    ("[ RUN      ] a\nSKIP a: needs root\n[  SKIPPED ] a", 0, (True, 1)),
    ("", 77, (False, 0)),
    ("SKIP all", 77, (False, 0)),
    ("SKIP one", 0, (False, 0)),
    ("SKIP one: needs Go\nsomething else", 77, (False, 1)),
    ("1 passed, 0 failed", 77, (False, 0)),
    ("1 passed, 0 failed, 1 skipped", 0, (False, 0)),
    ("0 passed, 0 failed", 0, (False, 0)),
    ("[ RUN      ] a\n[       OK ] a\n[ RUN      ] b\n[  SKIPPED ] b", 0, (False, 0)),
    ("[ RUN      ] a\n[       OK ] a\n[ RUN      ] b", 0, (False, 0)),
    ("[ RUN      ] a\n[       OK ] a\n[  FAILED  ] GROUP TEARDOWN\n[  ERROR   ] tests", 0, (False, 0)),
    ("broken rule: in a child process\n1 passed, 0 failed", 0, (False, 0)),
], ids=lambda value: re.sub(r"\W+", "_", str(value)))
def test_output_and_exit_code(folder, output, code, wanted):
    assert outcome(Job("planted", ["sh", "-c", 'echo "$0"; exit %d' % code, output]), folder) == wanted


@pytest.mark.parametrize("text, wanted", [("def test_it(): pytest.skip('needs root')", (True, 1)), ("def test_it(): pytest.skip()", (False, 0)),
                                          ("@pytest.mark.skip\ndef test_it(): pass", (False, 0))])
def test_skip_of_pytest(folder, text, wanted):
    assert outcome(pytest_job(folder, "import pytest\ndef test_other(): pass\n" + text), folder) == wanted


@pytest.mark.parametrize("may_be_empty", [False, True])
def test_selection_without_tests(folder, may_be_empty):
    assert jobs.run_one("part", pytest_job(folder, "", may_be_empty=may_be_empty), folder).failed == (not may_be_empty)


def test_failed_assertion_in_the_harness_shows_its_values(folder):
    """Those of a large one are cut, also in CI."""
    result = jobs.run_one("part", pytest_job(folder, WRONG_ANSWER, env={"CI": "true"}), folder)
    output = next(folder.glob("*.log")).read_text()
    assert result.failed == 2
    assert "assert b'+OK' == b'PONG'" in output
    assert len(output) < 20000
