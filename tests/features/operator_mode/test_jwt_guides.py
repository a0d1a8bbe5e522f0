"""Runs the commands and programs of docs/operator.md and docs/auth-callout.md, and pushes and pulls with `nsc` and `nats auth`."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

from harness import ROOT, timing
from harness import server as servers
from harness.checks import Skipped, expect
from harness.ports import free_ports

pytestmark = pytest.mark.part("clients")


class Reader(contextlib.ExitStack):
    """Follows a page in an empty folder, with a home of its own and other ports."""

    def __init__(self, binary, page, *tools):
        super().__init__()
        for tool in tools:
            if not shutil.which(tool):
                raise Skipped("needs " + tool)
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="interop-guide-")))
        (self.folder / "ringbus").symlink_to(os.path.abspath(binary))
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "NATS_", "NSC_", "NKEYS_"))}
        self.env |= {"HOME": str(self.folder), "PATH": "%s:%s" % (self.folder, os.environ["PATH"]),
                     "XDG_DATA_HOME": "%s/.local/share" % self.folder, "XDG_CONFIG_HOME": "%s/.config" % self.folder}  # `nats` ignores HOME
        self.ports = dict(zip("4222 4231 4232 4233 6221 6222 6223".split(), map(str, free_ports(7))))
        self.page = (ROOT / "docs" / page).read_text(encoding="utf-8")

    def moved(self, text):
        text = re.sub(r"\b(423|622)\$N", lambda found: "$(echo %s | cut -d ' ' -f $N)" % " ".join(self.ports[found[1] + n] for n in "123"), text)
        return re.sub(r"\b\d{4}\b", lambda found: self.ports.get(found[0], found[0]), text)

    def blocks(self, language):
        return re.findall(r"```%s\n(.*?)```" % language, self.page, re.S)

    def attempt(self, commands):
        done = subprocess.run(["bash", "-e", "-c", self.moved(commands)], cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timing.LIMIT, check=False)
        return done.returncode == 0, done.stdout

    def run(self, commands, wanted=""):
        good, said = self.attempt(commands)
        expect(good and wanted in said, "%s\nsays, without %r:\n%s\n%s" % (commands, wanted, said[-2000:], self.log()[-3000:]))

    def start(self, commands):
        """Commands that leave programs running, which end with the reader."""
        with open(self.folder / "log", "w", encoding="utf-8") as log:
            shell = subprocess.Popen(["bash", "-c", self.moved(commands) + "trap : TERM; wait; wait"], cwd=self.folder, env=self.env,
                                     stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        self.callback(shell.wait, timing.LIMIT)
        self.callback(os.killpg, shell.pid, signal.SIGTERM)

    def log(self):
        return "\n".join(servers.text_of(path) for path in sorted(self.folder.glob("**/log")) if path.is_file() and "store" not in path.parts)

    def wait_log(self, text, count=1):
        expect(timing.until(lambda: self.log().count(text) >= count), "the logs lack %r:\n%s" % (text, self.log()))


def test_operator(binary):
    with Reader(binary, "operator.md", "nsc", "nats", "go", "node") as reader:
        make, start, push, revoke = reader.blocks("sh")
        reader.run(make)
        reader.start(start)
        reader.wait_log("metadata leader", 3)
        reader.run(push, '"seq":1')
        for language, name in (("go", "shop.go"), ("python", "shop.py"), ("js", "shop.mjs")):
            (reader.folder / name).write_text(reader.moved(reader.blocks(language)[0]), encoding="utf-8")
        subprocess.run(["go", "build", "-o", reader.folder / "shop", reader.folder / "shop.go"], cwd=ROOT / "tests/interop/go", check=True)
        (reader.folder / "node_modules").symlink_to(ROOT / "tests/interop/js/node_modules")
        reader.run("./shop; %s shop.py; node shop.mjs" % sys.executable, "2\n3\n4\n")
        reader.run(revoke, '"seq":5')
        expect(not reader.attempt("nats -s 127.0.0.1:4233 --creds till.creds pub orders.new x")[0], "a revoked user is admitted")
        reader.wait_log("User authentication revoked")
        reader.run("rm -r nsc/shop/accounts/shop; nsc pull --all; nsc describe account shop", "Revocations")
        expect(not servers.CRASH.search(reader.log()), reader.log())


def test_nats_auth(binary):
    with Reader(binary, "operator.md", "nats", "nsc") as reader:
        reader.run("""nats auth operator add op
            nats auth user add admin SYSTEM --defaults --credential admin.creds
            nats auth account add app --defaults
            nats auth user add joe app --defaults --credential joe.creds
            nsc generate config --nats-resolver | sed 's/allow_delete: false/allow_delete: true/' > op.conf""")
        reader.start("ringbus -c op.conf -a 127.0.0.1 -p 4222 -js -sd store &\n")
        reader.wait_log(servers.READY)
        reader.run("nats -s 127.0.0.1:4222 --creds admin.creds auth account push app", "Success 1 Failed 0")
        reader.run("nats -s 127.0.0.1:4222 --creds admin.creds auth account query app", "Account app")
        reader.run("nats -s 127.0.0.1:4222 --creds joe.creds account info", "joe")
        reader.run("nsc delete account app --force; nsc push --prune -u nats://127.0.0.1:4222", "deleted 1 accounts")
        expect(not reader.attempt("nats -s 127.0.0.1:4222 --creds joe.creds pub a b")[0], "a user of a deleted account is admitted")


def test_callout(binary):
    with Reader(binary, "auth-callout.md", "nats", "callout") as reader:
        make, start, publish = reader.blocks("sh")
        reader.run(make)
        reader.start(start)
        expect(timing.until(lambda: reader.attempt(publish)[0]), "the user is refused:\n" + reader.log())
        expect("Authorization Violation" in reader.attempt(publish.replace("sesame", "barley"))[1], "a wrong password is taken")
        reader.wait_log("Auth callout service returned an error: unknown user or wrong password")
