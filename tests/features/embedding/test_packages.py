"""The Go module's own tests; and docs/embedding.md, followed outside the tree with an installed library, a wheel and a git URL."""

import os
import re
import subprocess
import sys

import pytest

from harness import ROOT
from harness.tools import lacks

pytestmark = [pytest.mark.part("embed"), pytest.mark.timed]  # the gate has no time to compile these

LIMIT = 1800  # pip compiles the library
PAGE = (ROOT / "docs/embedding.md").read_text(encoding="utf-8")
MEMBER = """package main
import ("context"; "crypto/tls"; "errors"; "log/slog"; "os"; "github.com/nats-io/nats.go/jetstream"; "ringbus")
"""


def blocks(language, part=""):
    return [block for block in re.findall(r"```%s\n(.*?)```" % language, PAGE, re.S) if part in block]


def run(commands, folder, env, wanted=""):
    done = subprocess.run(["bash", "-e", "-c", commands], cwd=folder, env=os.environ | env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=LIMIT, check=False)
    assert done.returncode == 0 and wanted in done.stdout, "%s\nsays, without %r:\n%s" % (commands, wanted, done.stdout[-6000:])


@pytest.fixture(scope="module")
def with_go(build, tmp_path_factory):
    """The environment of an installed library, whose pkg-config file is the only one."""
    if reason := lacks("go"):
        pytest.skip(reason)
    root = tmp_path_factory.mktemp("installed")
    run("meson install -C . --no-rebuild", build, {"DESTDIR": str(root)})
    file, = root.glob("**/ringbus.pc")
    file.write_text(file.read_text().replace("prefix=/", "prefix=%s/" % root, 1))
    # Go's cache keeps pkg-config's answer of an earlier run, whose folder is gone, unless a flag differs.
    return {"CGO_CPPFLAGS": "-DINSTALLED_IN=%s" % root, "PKG_CONFIG_LIBDIR": str(file.parent), "LD_LIBRARY_PATH": str(file.parent.parent),
            "GIT_CONFIG_GLOBAL": str(root / "gitconfig"), "GOFLAGS": "-buildvcs=false"}


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    """The tree as it is, with what was not committed."""
    folder = tmp_path_factory.mktemp("repository")
    run("git ls-files -co --exclude-standard -z | tar -cf - --null --ignore-failed-read -T - | tar -xf - -C %s" % folder, ROOT, {})
    run("git init -q && git add . && git -c user.name=test -c user.email=test@localhost commit -qm tree", folder, {})
    return folder


def test_go_module(with_go):
    run("go vet . && go test -race -count=1 .", ROOT / "tests/embed", with_go, "ok")


def test_go_by_the_manual(with_go, repository, folder):
    (program, member), (installed, by_url) = blocks("go"), blocks("sh", "go mod")
    (folder / "main.go").write_text(program)
    (folder / "member.go").write_text(MEMBER + member)
    pinned = re.search(r"github.com/nats-io/nats.go v\S+", (ROOT / "tests/embed/go.mod").read_text())[0].replace(" ", "@")
    run(installed.replace("go mod tidy", "go mod edit -require %s && go mod tidy" % pinned), folder, with_go, "connected to N")
    run(blocks("sh", "-static")[0] + "! ldd service && env -i ./service", folder, with_go, "connected to N")
    run("! CGO_ENABLED=0 go build", folder, with_go, "ringbus needs cgo: set CGO_ENABLED=1")
    run(by_url.replace("/path/to/ringbus", str(repository)), folder, with_go, "connected to N")
    assert "ringbus.git/packaging/go v0.0.0-" in (folder / "go.mod").read_text() and (folder / "data/jetstream").is_dir(), "go.mod pins no commit"


@pytest.mark.skipif(sys.version_info < (3, 15), reason="needs Python 3.15 or later, as the package does")
@pytest.mark.parametrize("source", [".whl", "git+file"])
def test_python_by_the_manual(source, build, repository, folder):
    if source == ".whl":
        run("packaging/wheel.sh %s/libringbus.so %s/build/package" % (build, repository), ROOT, {})
    run(sys.executable + " -m venv env", folder, {})
    env = {"PATH": "%s/env/bin:%s" % (folder, os.environ["PATH"])}
    (folder / "program.py").write_text(blocks("python")[0])
    (folder / "test_orders.py").write_text(blocks("python")[1])
    run(blocks("sh", source)[0].replace("/path/to/ringbus", str(repository)), folder, env)
    run("pip install -c %s/tests/requirements.txt nats-py pytest mypy" % ROOT, folder, env)
    run("python program.py", folder, env, "stored as 1")
    run("pytest", folder, env, "2 passed")
    run("mypy --strict program.py", folder, env, "Success")
    if source == ".whl":
        run("! ldd env/lib/*/site-packages/ringbus/libringbus.so | grep -v site-packages | grep -E 'uring|ssl|sodium|jansson|lz4|xxhash'", folder, env)
