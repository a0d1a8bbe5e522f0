"""What the tests of features/takeover/test_js_migration.py share with others."""

import os
import pathlib
import re
import subprocess

from harness import ROOT, timing
from harness.clusters import find_tool

GUIDE = (ROOT / "docs/migration.md").read_text(encoding="utf-8")


def blocks(title, language="sh"):
    """The code in a section of the guide."""
    section = re.search(r"^## %s\n(.*?)(?=^## |\Z)" % title, GUIDE, re.S | re.M).group(1)
    return re.findall(r"```%s\n(.*?)```" % language, section, re.S)


class Terminal:
    """Runs blocks of the guide as one session would: variables stay."""

    def __init__(self, folder):
        self.folder, self.variables = folder, ""
        self.env = dict(os.environ, HOME=folder, XDG_CONFIG_HOME=folder, PATH=os.path.dirname(find_tool()) + ":" + os.environ["PATH"])

    def run(self, commands):
        script = "%s%s\ndeclare -p FROM TO DOMAIN STREAMS > variables || true" % (self.variables, commands)
        done = subprocess.run(["bash", "-e", "-o", "pipefail", "-c", script], cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=timing.LIMIT, check=False)
        assert done.returncode == 0, "%s\nfails:\n%s\n%s" % (commands, done.stdout[-1000:], done.stderr[-2000:])
        self.variables = pathlib.Path(self.folder, "variables").read_text(encoding="utf-8")
        return done.stdout.strip()
