"""The manifests of docs/deploy: valid by their schemas, and with configurations that the server takes.

The programs that check schemas are in tests/requirements-system.txt.
"""

import os
import re
import subprocess
import tempfile

import pytest

from harness import ROOT

pytestmark = pytest.mark.part("deploy")

DEPLOY = ROOT / "docs/deploy"
PASSWORDS = ("8203945517", "Zk3/q+Vb9w0=", 'a "b" $c \\ #%')


def block(name, key):
    """The text under `key: |`, without its indentation."""
    with open(os.path.join(DEPLOY, name), encoding="utf-8") as file:
        found = re.search(r"^( *)%s: \|\n((?:\1  .*\n|\n)+)" % re.escape(key), file.read(), re.M)
    indent = len(found.group(1)) + 2
    return "".join(line[indent:] or "\n" for line in found.group(2).splitlines(True))


def variables(password):
    """The container's environment in kubernetes.yaml; `password` None: the manifest's own."""
    with open(os.path.join(DEPLOY, "kubernetes.yaml"), encoding="utf-8") as file:
        text = file.read()
    found = {"NAME": "ringbus-0", "PASSWORD": password or re.search(r'^  password: "(.*)"', text, re.M).group(1),
             "MONITOR_PASSWORD": password or re.search(r'^  monitor-password: "(.*)"', text, re.M).group(1)}
    for name, value in re.findall(r'\{name: (\w+), value: "(.*)"\}', text):
        found[name] = re.sub(r"\$\((\w+)\)", lambda used: found[used.group(1)], value)
    return found


def check_config(binary, text, directory, password=None):
    path = os.path.join(directory, "ringbus.conf")
    with open(path, "w", encoding="utf-8") as file:
        file.write(text.replace("/var/lib/ringbus", directory))
    done = subprocess.run([binary, "-t", "-c", path], env={**os.environ, **variables(password)}, capture_output=True, timeout=120, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()


def check_schema(*command):
    done = subprocess.run(command, capture_output=True, timeout=120, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()


def test_configurations(binary):
    with tempfile.TemporaryDirectory() as directory:
        for password in (None, *PASSWORDS):
            check_config(binary, block("kubernetes.yaml", "ringbus.conf"), directory, password)
        check_config(binary, block("compose.yaml", "content").replace("$$", "$"), directory)


def test_monitor_has_one_user():
    """test_remote_monitor.py runs ringbus-monitor as the user of the manual."""
    texts = [(DEPLOY / name).read_text().replace("$$", "$") for name in ("kubernetes.yaml", "compose.yaml", "../monitoring.md")]
    assert len({tuple(re.search(r"permissions \{.*?\}", text, re.S)[0].split()) for text in texts}) == 1


def test_schemas():
    check_schema("check-jsonschema", "--builtin-schema", "vendor.compose-spec", os.path.join(DEPLOY, "compose.yaml"))
    check_schema("kubernetes-validate", "--strict", "-k", "1.37", os.path.join(DEPLOY, "kubernetes.yaml"))


@pytest.mark.parametrize("name", ["kubernetes.yaml", "helm-values.yaml"])
def test_memory_request_is_the_limit(name: str) -> None:
    """The budget follows the limit, and a pod above its request is evicted first."""
    memory = dict(re.findall(r"(requests|limits): \{.*memory: (\w+)", (DEPLOY / name).read_text().partition("name: ringbus-monitor")[0]))
    assert len(memory) == 2 and memory["requests"] == memory["limits"], memory


def test_helm_probes_do_not_depend_on_the_monitor() -> None:
    """The chart takes scheme and path from its monitor, which may have TLS or be off."""
    probes = re.findall(r"Probe: (.*)", (DEPLOY / "helm-values.yaml").read_text())
    assert len(probes) == 3 and all("scheme: HTTP," in probe and "/healthz" in probe for probe in probes), probes
