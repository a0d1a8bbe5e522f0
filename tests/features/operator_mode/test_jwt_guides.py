"""Runs the commands and programs of docs/operator.md and docs/auth-callout.md, and pushes and pulls with `nsc` and `nats auth`."""

import subprocess
import sys

import pytest

from harness import ROOT, timing
from harness import server as servers
from harness.reader import Reader

pytestmark = pytest.mark.part("clients")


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
        assert not reader.attempt("nats -s 127.0.0.1:4233 --creds till.creds pub orders.new x")[0], "a revoked user is admitted"
        reader.wait_log("User authentication revoked")
        reader.run("rm -r nsc/shop/accounts/shop; nsc pull --all; nsc describe account shop", "Revocations")
        assert not servers.CRASH.search(reader.log()), reader.log()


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
        assert not reader.attempt("nats -s 127.0.0.1:4222 --creds joe.creds pub a b")[0], "a user of a deleted account is admitted"


def test_callout(binary):
    with Reader(binary, "auth-callout.md", "nats", "callout") as reader:
        make, start, publish = reader.blocks("sh")
        reader.run(make)
        reader.start(start)
        assert timing.until(lambda: reader.attempt(publish)[0]), "the user is refused:\n" + reader.log()
        assert "Authorization Violation" in reader.attempt(publish.replace("sesame", "barley"))[1], "a wrong password is taken"
        reader.wait_log("Auth callout service returned an error: unknown user or wrong password")
