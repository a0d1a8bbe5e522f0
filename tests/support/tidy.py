#!/usr/bin/env python3
"""tidy.py BUILD_DIR [CHECKS]: clang-tidy on every C file that meson builds there; exit code 1 when one has a finding.

.clang-tidy says what it looks for, and CHECKS (such as -cert-*) takes some off its list. A file without findings is remembered by its preprocessed text,
its compiler options, the checks and the version of clang-tidy, and is not looked at until one of them changes.
"""
import concurrent.futures
import hashlib
import json
import os
import pathlib
import shlex
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
CLEAN = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "ringbus-tidy"
KEEP_S = 30 * 24 * 3600
CHECKS = [".clang-tidy", "tests/.clang-tidy"]


def sources(build):
    """Each file once, with its first command; nothing that the build makes or that was fetched."""
    found: dict[pathlib.Path, str] = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        path = pathlib.Path(os.path.normpath(build / entry["file"]))
        if path.suffix == ".c" and not path.relative_to(ROOT).parts[0].startswith("build"):
            found.setdefault(path, entry["command"])
    return found


def fingerprint(build, words, common):
    """What the findings depend on, wherever the tree is."""
    text = subprocess.run([*words, "-E", "-P", "-C", "-o", "-"], cwd=build, stdout=subprocess.PIPE, check=False).stdout
    whole = common + shlex.join(words).encode() + text
    return hashlib.sha256(whole.replace(os.fsencode(ROOT), b"")).hexdigest()


def look(build, path, command, common, checks):
    """The findings in one file, or nothing."""
    words = shlex.split(command)
    words = words[words.index("clang-19"):words.index("-MD")]  # without a compiler cache, and the files that it writes
    mark = CLEAN / fingerprint(build, [*words, os.path.relpath(path, build)], common)
    if checks and not mark.exists():  # a file that passes all checks passes fewer, too
        mark = mark.with_suffix("." + hashlib.sha256(checks.encode()).hexdigest()[:8])
    if mark.exists():
        mark.touch()
        return ""
    done = subprocess.run(["clang-tidy-19", "--quiet", "--checks=" + checks, str(path), "--", *words[1:]], cwd=build,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, errors="replace", check=False)
    if done.returncode == 0:
        mark.touch()
        return ""
    return done.stdout or done.stderr


def main():
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    build = pathlib.Path(sys.argv[1]).resolve()
    version = subprocess.run(["clang-tidy-19", "--version"], stdout=subprocess.PIPE, check=True).stdout
    checks = "".join(sys.argv[2:])
    common = version + b"".join((ROOT / name).read_bytes() for name in CHECKS)
    CLEAN.mkdir(parents=True, exist_ok=True)
    found = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for text in pool.map(lambda item: look(build, item[0], item[1], common, checks), sources(build).items()):
            if text:
                print(text, flush=True)
                found += 1
    for mark in CLEAN.iterdir():
        if time.time() - mark.stat().st_mtime > KEEP_S:
            mark.unlink(missing_ok=True)
    return found > 0


if __name__ == "__main__":
    sys.exit(main())
