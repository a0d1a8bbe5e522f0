#!/usr/bin/env python3
"""Prints the lines and branches that tests have reached, by room, and lists the other lines in BUILD_FOLDER/missing.txt.

  coverage_report.py BUILD_FOLDER
"""

import collections
import json
import os
import subprocess
import sys
from pathlib import Path

LIBRARIES = ("src", "storage", "transport")
COUNTS = ("line_covered", "line_total", "branch_covered", "branch_total")


def summarize(build: Path) -> list[dict]:
    """gcovr's counts for each file. Threads share counters without a lock, so gcov may report impossible numbers for hot lines."""
    subprocess.run([sys.executable, "-m", "gcovr", "-j", str(len(os.sched_getaffinity(0))), "--root", ".",
                    *(f"--filter={name}/" for name in LIBRARIES), "--gcov-ignore-parse-errors=all", "--merge-mode-functions=merge-use-line-min",
                    "--exclude-branches-by-pattern", r"\s*rb_assert", "--exclude-lines-by-pattern", r"\s*rb_unreachable",
                    "--txt", build / "missing.txt", "--json-summary", build / "summary.json", build / "src"], check=True)
    return json.loads((build / "summary.json").read_text(encoding="utf-8"))["files"]


def share(covered: int, total: int) -> str:
    return f"{100 * covered / total:5.1f} % of {total:6}" if total else " " * 17


def main() -> None:
    build = Path(sys.argv[1])
    rooms: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
    for file in summarize(build):
        room = os.path.relpath(Path(file["filename"]).resolve().parent)  # headers are included through links
        rooms[room].update({name: file[name] for name in COUNTS})
    print(f"{'room':28}{'lines':>17}   {'branches':>17}")
    for room, counts in [*sorted(rooms.items()), ("all", sum(rooms.values(), collections.Counter()))]:
        print(f"{room:28}{share(counts['line_covered'], counts['line_total'])}   {share(counts['branch_covered'], counts['branch_total'])}")
    print(f"{build / 'missing.txt'} lists the lines that no test reached")


if __name__ == "__main__":
    main()
