"""The server with the variables that systemd sets, and behind probes. test_deploy_systemd.py has systemd itself."""

import os
import pathlib
import re
import socket
import subprocess

import pytest

from harness import prom, timing
from harness.jetstream import Js
from harness.server import Server, ServerError


def service(binary: str, *args: str, **variables: object) -> Server:
    server = Server(binary, args)
    server.launcher = ["env", *("%s=%s" % pair for pair in variables.items())]
    return server


def start_log(binary: str, *args: str, **variables: object) -> str:
    with service(binary, "-js", *args, **variables) as server:
        return server.log()


def stores(folder: pathlib.Path) -> set[str]:
    return {path.parent.name for path in folder.glob("*/jetstream")}


def test_default_store_is_the_first_state_directory(binary: str, folder: pathlib.Path) -> None:
    variables = {"TMPDIR": folder, "STATE_DIRECTORY": f"{folder}/first:{folder}/second"}
    log = start_log(binary, "-sd", f"{folder}/named", **variables)
    assert stores(folder) == {"named"}, log
    log = start_log(binary, **variables)
    assert stores(folder) == {"named", "first"} and "Temporary" not in log, log


@pytest.mark.parametrize("state, place", [("", ".local/state"), ("relative", ".local/state"), ("{}/xdg", "xdg")])
def test_default_store_is_in_the_users_state_directory(binary: str, folder: pathlib.Path, state: str, place: str) -> None:
    (folder / "tmp/nats/jetstream").mkdir(parents=True)  # as a cleaner leaves it
    variables = {"TMPDIR": folder / "tmp", "HOME": folder, "XDG_STATE_HOME": state.format(folder), "STATE_DIRECTORY": ""}
    with service(binary, "-js", **variables) as server, Js(server) as js:
        js.stream("KEPT")
        js.store("kept.a", "one")
    assert [path.parent for path in folder.rglob("lock")] == [folder / place / "ringbus/jetstream"]
    with service(binary, "-js", **variables) as server, Js(server) as js:
        assert js.raw("STREAM.INFO.KEPT")["state"]["messages"] == 1


@pytest.mark.parametrize("home", ["", "/", "{}/absent", "{}/file"])
def test_start_without_a_place_for_the_store_says_what_to_set(binary: str, folder: pathlib.Path, home: str) -> None:
    (folder / "file").touch()
    variables = {"TMPDIR": folder, "HOME": home.format(folder), "XDG_STATE_HOME": "", "STATE_DIRECTORY": ""}
    with pytest.raises(ServerError, match="set store_dir"):
        start_log(binary, **variables)
    assert list(folder.iterdir()) == [folder / "file"]
    start_log(binary, "-sd", f"{folder}/nats", **variables)
    assert f'Store Directory: "{folder}/nats/jetstream"' in start_log(binary, **variables)


def test_temporary_store_is_used_or_named(binary: str, folder: pathlib.Path) -> None:
    start_log(binary, "-sd", f"{folder}/nats")
    log = start_log(binary, TMPDIR=folder, STATE_DIRECTORY=folder / "state")
    assert stores(folder) == {"nats"} and f'move "{folder}/nats/jetstream" to "{folder}/state/jetstream"' in log, log
    (folder / "state/jetstream").mkdir(parents=True)
    log = start_log(binary, TMPDIR=folder, STATE_DIRECTORY=folder / "state")
    assert (folder / "state/jetstream/lock").exists() and f'[WRN] The store "{folder}/nats/jetstream" is not used' in log, log


def test_reload_command_has_the_result(binary: str, folder: pathlib.Path) -> None:
    def reload(text: str, runtime: pathlib.Path = folder) -> tuple[int, str]:
        path.write_text(text)
        done = subprocess.run(["env", f"RUNTIME_DIRECTORY={runtime}", binary, "--signal", "reload=%d" % server.pid],
                              capture_output=True, text=True, timeout=timing.LIMIT, check=False)
        return done.returncode, done.stdout + done.stderr

    path = folder / "server.conf"
    path.write_text("server_name: a")
    with service(binary, "-c", str(path), RUNTIME_DIRECTORY=f"{folder}:/second") as server:
        for text, reason in (("nonsense: 1", "nonsense"), ("server_name: b", "not supported"), (f'server_name: a, log_file: "{folder}/no/log"', "no/log")):
            code, words = reload(text)
            assert code == 1 and reason in words, "%s: %d %s" % (text, code, words)
        assert reload("server_name: a, max_payload: 1000") == (0, "") and "Reloaded server configuration" in server.log(), server.log()
        # A server of an earlier release has no socket, and gets the signal.
        assert reload("server_name: a", folder / "empty") == (0, "") and server.wait_line(lambda line: "hangup" in line), server.log()
    assert list(folder.iterdir()) == [path], "the socket stays"


@pytest.mark.parametrize("config, priorities", [('pid_file: "no/pid"', {"6", "2"}), ('log_file: "no/log"', {"3"}), ("one: 1\ntwo: 2", {"3"})])
def test_only_the_journal_gets_priorities(binary: str, folder: pathlib.Path, config: str, priorities: set[str]) -> None:
    (folder / "server.conf").write_text(config)
    for journal, wanted in ((folder / "output", priorities), (folder, {""})):
        with (folder / "output").open("w") as output:
            env = os.environ | {"JOURNAL_STREAM": "%d:%d" % (journal.stat().st_dev, journal.stat().st_ino)}
            subprocess.run([binary, "-a", "127.0.0.1", "-p", "-1", "-c", "server.conf"], cwd=folder, env=env, stderr=output, timeout=timing.LIMIT, check=False)
        text = (folder / "output").read_text()
        assert set(re.findall(r"(?m)^(?:<(\d)>|.)", text)) == wanted, text


def has_ipv6() -> bool:
    try:
        with socket.create_server(("::1", 0), family=socket.AF_INET6):
            return True
    except OSError:
        return False


@pytest.mark.parametrize("address", ['"0.0.0.0:-1"', "-1"])
def test_probes_have_each_family_of_the_machine(binary: str, address: str) -> None:
    with Server(binary, config="health: " + address) as server:
        port, = re.findall(r"health probes on 0\.0\.0\.0:(\d+)", server.log())
        for host in ["127.0.0.1"] + ["[::1]"] * has_ipv6():
            assert prom.get(f"http://{host}:{port}/healthz?js-server-only=true") == "ok\n", host
