#!/usr/bin/env python3
"""tidy.py BUILD_DIR [CHECKS]: clang-tidy on every C file that meson builds there; exit code 1 when one has a finding.

.clang-tidy says what it looks for, and CHECKS (such as -cert-*) takes some off its list. A file without findings is remembered by its text, that of the
headers that its -I options lead to, its compiler options, the checks and the version of clang-tidy. It is not looked at until one of them changes.
"""
import concurrent.futures
import functools
import hashlib
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
CLEAN = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "ringbus-tidy"
KEEP_S = 30 * 24 * 3600
CHECKS = [".clang-tidy", "tests/.clang-tidy"]
FILES_AT_ONCE = 16  # clang-tidy takes as long to start as to read a file
INCLUDE = re.compile(rb'^\s*#\s*include\s*["<]([^">]+)', re.M)


def sources(build: pathlib.Path) -> dict[str, str]:
    """Each file once, with its first command; nothing that the build makes or that was fetched."""
    found: dict[str, str] = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        path = pathlib.Path(os.path.normpath(build / entry["file"]))
        if path.suffix == ".c" and not path.relative_to(ROOT).parts[0].startswith("build"):
            found.setdefault(str(path), entry["command"])
    return found


@functools.cache
def scan(path: str) -> tuple[bytes, list[str]] | None:
    """A file's digest and the names that it includes, whatever its conditions say. None: there is no such file."""
    if not os.path.isfile(path):
        return None
    text = pathlib.Path(path).read_bytes()
    return hashlib.sha256(text).digest(), [os.fsdecode(name) for name in INCLUDE.findall(text)]


@functools.cache
def candidates(name: str, folders: tuple[str, ...]) -> list[str]:
    return [path for folder in folders if scan(path := os.path.normpath(os.path.join(folder, name)))]


def fingerprint(build: pathlib.Path, path: str, command: str, common: bytes) -> str:
    """What the findings depend on, wherever the tree is."""
    words = shlex.split(command)
    words = words[words.index("clang-22"):words.index("-MD")]  # without a compiler cache, and the files that it writes
    folders = tuple(os.path.join(build, word[2:]) for word in words if word.startswith("-I") and not word.endswith(".p"))
    digests: dict[str, bytes] = {}
    waiting = [path]
    while waiting:
        if (one := waiting.pop()) not in digests and (found := scan(one)):
            digests[one] = found[0]
            waiting += [header for name in found[1] for header in candidates(name, (os.path.dirname(one),)) + candidates(name, folders)]
    options = shlex.join([*words, path]).replace(str(ROOT), "")
    return hashlib.sha256(common + options.encode() + b"".join(digests.values())).hexdigest()


def look(build: pathlib.Path, marks: dict[str, pathlib.Path], checks: str) -> str:
    """The findings in these files, or nothing."""
    done = subprocess.run(["clang-tidy-22", "--quiet", "--checks=" + checks, "-p", str(build), *marks], cwd=build,
                          capture_output=True, text=True, errors="replace", check=False)
    if done.returncode != 0:
        return done.stdout or done.stderr or "clang-tidy ended with code %d" % done.returncode
    for mark in marks.values():
        mark.touch()
    return ""


def main() -> bool:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    build = pathlib.Path(sys.argv[1]).resolve()
    version = subprocess.run(["clang-tidy-22", "--version"], stdout=subprocess.PIPE, check=True).stdout
    checks = "".join(sys.argv[2:])
    common = version + b"".join((ROOT / name).read_bytes() for name in CHECKS)
    CLEAN.mkdir(parents=True, exist_ok=True)
    batches: dict[tuple[str, int], dict[str, pathlib.Path]] = {}
    count = 0
    for path, command in sources(build).items():
        mark = CLEAN / fingerprint(build, path, command, common)
        if checks and not mark.exists():  # a file that passes all checks passes fewer, too
            mark = mark.with_suffix("." + hashlib.sha256(checks.encode()).hexdigest()[:8])
        if mark.exists():
            mark.touch()
        else:  # the top folders differ in their checks, so no run mixes them
            batches.setdefault((pathlib.Path(path).relative_to(ROOT).parts[0], count // FILES_AT_ONCE), {})[path] = mark
            count += 1
    found = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for text in filter(None, pool.map(lambda marks: look(build, marks, checks), batches.values())):
            print(text, flush=True)
            found += 1
    for mark in CLEAN.iterdir():
        if time.time() - mark.stat().st_mtime > KEEP_S:
            mark.unlink(missing_ok=True)
    return found > 0


if __name__ == "__main__":
    sys.exit(main())
