"""Whether this machine has a program that a test needs. ./dev asks for the same releases of Go and Node.js."""

import re
import shutil
import subprocess

# program: its name, the command that prints its version, and the oldest release that serves
RELEASES = {"go": ("Go", "go version", (1, 27)), "node": ("Node.js", "node --version", (26,))}
BUILT_WITH_GO = ("actionlint", "callout", "etcdraft", "interop", "nats", "nats-server", "nsc", "ringbus-monitor")


def needs(tool):
    name, _, release = RELEASES[tool]
    return "needs %s %s or later" % (name, ".".join(map(str, release)))


def lacks(tool):
    """The reason for a skip, or "" if the program is there and new enough."""
    if tool in RELEASES:
        _, command, release = RELEASES[tool]
        found = re.search(r"(\d+)\.(\d+)", subprocess.getoutput(command)) if shutil.which(tool) else None
        return "" if found and (int(found[1]), int(found[2])) >= release else needs(tool)
    if shutil.which(tool):
        return ""
    return needs("go") if tool in BUILT_WITH_GO else "needs " + tool
