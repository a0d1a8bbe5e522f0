"""Runs the commands of a page of the manual."""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import tempfile

from harness import ROOT, timing
from harness import server as servers
from harness.checks import Skipped
from harness.ports import free_ports
from harness.tools import lacks


class Reader(contextlib.ExitStack):
    """Follows a page in an empty folder, with a home of its own and other ports."""

    def __init__(self, binary, page, *tools):
        super().__init__()
        for tool in tools:
            if reason := lacks(tool):
                raise Skipped(reason)
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="interop-guide-")))
        (self.folder / "ringbus").symlink_to(os.path.abspath(binary))
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "NATS_", "NSC_", "NKEYS_"))}
        self.env |= {"HOME": str(self.folder), "PATH": "%s:%s" % (self.folder, os.environ["PATH"]),
                     "XDG_DATA_HOME": "%s/.local/share" % self.folder, "XDG_CONFIG_HOME": "%s/.config" % self.folder}  # `nats` ignores HOME
        self.ports = dict(zip("4222 4231 4232 4233 6221 6222 6223 8221 8222 8223".split(), map(str, free_ports(10))))
        self.page = (ROOT / "docs" / page).read_text(encoding="utf-8")

    def moved(self, text):
        text = re.sub(r"\b(423|622|822)\$N", lambda found: "$(echo %s | cut -d ' ' -f $N)" % " ".join(self.ports[found[1] + n] for n in "123"), text)
        return re.sub(r"\b\d{4}\b", lambda found: self.ports.get(found[0], found[0]), text)

    def blocks(self, language):
        return re.findall(r"```%s\n(.*?)```" % language, self.page, re.S)

    def attempt(self, commands):
        done = subprocess.run(["bash", "-e", "-c", self.moved(commands)], cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timing.LIMIT, check=False)
        return done.returncode == 0, done.stdout

    def run(self, commands, wanted=""):
        good, said = self.attempt(commands)
        assert good and wanted in said, "%s\nsays, without %r:\n%s\n%s" % (commands, wanted, said[-2000:], self.log()[-3000:])

    def start(self, commands):
        """Commands that leave programs running, which end with the reader."""
        with open(self.folder / "log", "a", encoding="utf-8") as log:
            shell = subprocess.Popen(["bash", "-c", self.moved(commands) + "trap : TERM; wait; wait"], cwd=self.folder, env=self.env,
                                     stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        self.callback(shell.wait, timing.LIMIT)
        self.callback(os.killpg, shell.pid, signal.SIGTERM)

    def log(self):
        return "\n".join(servers.text_of(path) for path in sorted(self.folder.glob("**/*log")) if path.is_file() and "store" not in path.parts)

    def wait_log(self, text, count=1):
        assert timing.until(lambda: self.log().count(text) >= count), "the logs lack %r:\n%s" % (text, self.log())
