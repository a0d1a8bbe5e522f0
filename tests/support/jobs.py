"""Runs test programs, counts their results and prints the summary; tests/run.py says which programs.

A program reports with a last line "[NAME: ]N passed, N failed[, N skipped]", with cmocka's lines, with a JUnit file, or with its exit code alone.
It declares each skip in a line "SKIP WHAT: REASON"; a skip without a reason is a failure. A program that skips everything ends with such a line
and exit code 77. Without the line that code is a failure, since libFuzzer uses it for a crash. Nothing is repeated.
"""

import collections
import concurrent.futures
import contextlib
import dataclasses
import os
import pathlib
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from xml.etree import ElementTree

EXIT_SKIPPED, EXIT_NO_TESTS = 77, 5
SHOWN_LINES = 60
SUMMARY = re.compile(r"^(?:\S+: )?(\d+) passed, (\d+) failed(?:, (\d+) skipped)?$", re.M)
CMOCKA = re.compile(r"^\[ +(RUN|OK|FAILED|SKIPPED) +\] (\w+)$", re.M)
SKIP = re.compile(r"^SKIP (.+: \S.*)", re.M)
NO_REASON = ("", "Skipped", "unconditional skip")  # as pytest writes it
CRASH = re.compile(r"(?:ERROR|WARNING): (?:\w+Sanitizer|libFuzzer)|: runtime error: |broken rule: |\[  ERROR   \]")
WARNING = re.compile(r": warning: .*\[-W")
TROUBLE = re.compile(r": warning: |FAIL|ERROR|LINE +\]|SUMMARY|runtime error|broken rule|^seed |^repeat: ")

_running: set[int] = set()  # process groups


@dataclasses.dataclass(frozen=True)
class Job:
    name: str
    command: Sequence[str]
    env: Mapping[str, str] = dataclasses.field(default_factory=dict)
    directory: str = "."
    summary: bool = False  # the program must end with its counts
    junit: bool = False  # it is pytest
    skip: str = ""  # why it cannot run on this machine
    may_be_empty: bool = False  # pytest need not find a test
    seconds_max: int = 3600  # only ends a program that hangs


@dataclasses.dataclass
class Result:
    part: str
    name: str
    passed: int = 0
    failed: int = 0
    skips: list[str] = dataclasses.field(default_factory=list)
    seconds: float = 0.0
    cpu_seconds: float = 0.0
    report: str = ""  # of a failure


def end_group(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


def interrupt(number: int, _frame: object) -> None:
    """Lets the programs remove their servers, mounts and namespaces, and ends this one."""
    for pid in list(_running):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGTERM)
    os._exit(128 + number)


def count(result: Result, job: Job, text: str, code: int) -> None:
    """Fills in the counts from a program's output and exit code. Every sign of trouble counts as a failure."""
    summaries = SUMMARY.findall(text)
    cases = collections.Counter(outcome for outcome, _ in set(CMOCKA.findall(text)))
    result.skips = ["%s: %s" % (job.name, skip) for skip in SKIP.findall(text)]
    skips_all, skipped = code == EXIT_SKIPPED and bool(SKIP.match(text.strip().rpartition("\n")[2])), 0
    if summaries:
        result.passed, result.failed, skipped = (int(number or 0) for number in summaries[-1])
    elif cases:
        result.passed, skipped = cases["OK"], cases["SKIPPED"]
        result.failed = max(cases["FAILED"], cases["RUN"] - result.passed - skipped)
    else:
        result.passed = int(code == 0 and not job.summary)
    if undeclared := max(skipped, text.count("\nSKIP") + text.startswith("SKIP")) > len(result.skips):
        result.report = "  a skip has no reason\n"
    if undeclared or (not skips_all and (code != 0 or (job.summary and not summaries))):
        result.failed = max(result.failed, 1)
    if result.part == "build" and WARNING.search(text):  # the builds that users share with the tests have no -Werror
        result.failed = 1


def count_junit(result: Result, path: pathlib.Path, code: int) -> None:
    for case in ElementTree.parse(path).iter("testcase") if path.exists() else ():
        if (skip := case.find("skipped")) is not None:
            name, reason = "%s %s" % (case.get("classname"), case.get("name")), skip.get("message", "")
            if reason in NO_REASON:
                result.failed += 1
                result.report += "  the skip of %s has no reason\n" % name
            else:
                result.skips.append("%s: %s" % (name, reason))
        elif case.find("failure") is None and case.find("error") is None:
            result.passed += 1
        else:
            result.failed += 1
    result.failed = max(result.failed, int(code not in (0, EXIT_NO_TESTS)))


def execute(job: Job, log: pathlib.Path, result: Result) -> int:
    """Runs the program in a process group of its own, which ends with it. Returns its exit code."""
    began = time.monotonic()
    with log.open("wb") as output:
        process = subprocess.Popen(["timeout", "-k", "60", str(job.seconds_max), *job.command], cwd=job.directory,
                                   env={**os.environ, **job.env}, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                                   process_group=0)
    _running.add(process.pid)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    end_group(process.pid)
    _running.discard(process.pid)
    result.seconds, result.cpu_seconds = time.monotonic() - began, usage.ru_utime + usage.ru_stime
    return process.returncode


def run_one(part: str, job: Job, logs: pathlib.Path) -> Result:
    result = Result(part, job.name)
    if job.skip:
        result.skips = ["%s: %s" % (job.name, job.skip)]
        return result
    log = logs / ("%s-%s.log" % (part, job.name))
    junit = log.with_suffix(".xml").absolute()
    junit.unlink(missing_ok=True)
    code = execute(dataclasses.replace(job, command=[*job.command, "--junitxml=%s" % junit]) if job.junit else job, log, result)
    text = log.read_text(errors="replace")
    if job.junit:
        count_junit(result, junit, code)
    else:
        count(result, job, text, code)
    if CRASH.search(text) or not (result.passed or result.skips or (job.may_be_empty and code == EXIT_NO_TESTS)):
        result.failed = max(result.failed, 1)
    if result.failed:
        lines = [line[:400] for line in text.splitlines() if not line.startswith(("ok ", "[ RUN", "[       OK"))]
        first = next((at for at, line in enumerate(lines) if TROUBLE.search(line)), max(len(lines) - SHOWN_LINES, 0))
        command = shlex.join([*("%s=%s" % pair for pair in job.env.items()), *job.command])
        result.report = "FAILED %s %s, exit code %d\n  in %s: %s\n  log: %s\n%s%s\n" % (
            part, job.name, code, job.directory, command, log, result.report, "\n".join("    " + line for line in lines[first:][:SHOWN_LINES]))
    verdict = "FAIL" if result.failed else "ok" if result.passed else "skip" if result.skips else "none"
    print("%-4s %-9s %-28s %5d passed %6.1f s (CPU %.1f s)" % (
        verdict, part, job.name, result.passed, result.seconds, result.cpu_seconds), flush=True)
    return result


def run(jobs: Sequence[tuple[str, Job]], at_once: int, logs: pathlib.Path) -> list[Result]:
    """Runs (part, job) pairs in their order, so many at a time."""
    logs.mkdir(parents=True, exist_ok=True)
    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        return list(pool.map(lambda item: run_one(item[0], item[1], logs), jobs))


def summarize(results: Sequence[Result], seconds: float, allowed_skips: re.Pattern[str], budgets: Mapping[str, int] | None = None) -> bool:
    """Prints failures, the counts and time of each part, every skip and the totals. True: nothing failed, and something passed.
    A part over its budget does not fail, since the machine may be slow."""
    print()
    for result in results:
        print(result.report, end="")
    for part in dict.fromkeys(result.part for result in results):
        own = [result for result in results if result.part == part]
        spent = sum(one.cpu_seconds for one in own)
        budget = ", budget %4d s%s" % (budgets[part], " EXCEEDED" * (spent > budgets[part])) if budgets else ""
        print("  %-9s %6d passed %4d failed %4d skipped %6.0f s of CPU%s" % (
            part, sum(one.passed for one in own), sum(one.failed for one in own), sum(len(one.skips) for one in own), spent, budget))
    print("  %d min %02d s, set-up aside" % divmod(seconds, 60))
    skips = [skip for result in results for skip in result.skips]
    forbidden = [skip for skip in skips if not allowed_skips.search(skip)]
    for skip in skips:
        print("%s %s" % ("FAILED, must not be skipped:" if skip in forbidden else "skipped:", skip))
    passed, failed = sum(result.passed for result in results), sum(result.failed for result in results) + len(forbidden)
    print("%d passed, %d failed, %d skipped" % (passed, failed, len(skips) - len(forbidden)))
    return failed == 0 and passed + len(skips) > 0
