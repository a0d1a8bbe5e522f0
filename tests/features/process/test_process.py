"""The server as a process: start-up lines, flags, signals and exit codes.

Every check starts its own server on a loopback port and ends it by pid. Checks of what ringbus alone
does (an option it refuses) are skipped for other servers.
"""

import json
import os
import re
import signal
import socket
import subprocess
import tempfile
import time

import pytest

from harness import server as servers
from harness import timing
from harness.checks import Skipped
from harness.natsclient import connected, round_trip
from harness.ports import free_ports
from harness.server import Server, text_of, wait_for

LOG_LINE = r"\[\d+\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} \[%s\] "
RECOVERY_TRIES = 10  # a recovery takes milliseconds: on a busy machine a signal can come after its end


def command(binary, *args):
    """Runs the server with arguments that make it end by itself."""
    done = subprocess.run([binary, *args], capture_output=True, timeout=timing.LIMIT, check=False,
                          stdin=subprocess.DEVNULL)
    return (done.returncode, done.stdout.decode("utf-8", "replace"),
            done.stderr.decode("utf-8", "replace"))


# --- start-up ------------------------------------------------------------------------------------

def test_start_lines(binary):
    with Server(binary) as server:
        log = server.log()
        at = -1
        for text in (r"Starting \S+", r"  Version: +\S.*", r"  Name: +\S+", r"  ID: +N[A-Z2-7]{55}",
                     r"Listening for client connections on 127\.0\.0\.1:\d+", r"Server is ready"):
            found = re.search("(?m)^" + LOG_LINE % "INF" + text + "$", log)
            assert found, "no line %r in:\n%s" % (text, log)
            assert found.start() > at, "%r comes too early in:\n%s" % (text, log)
            at = found.start()
        assert "[%d]" % server.pid in log, "the pid is not in the log lines"


def test_port_flags(binary):
    for args in (["-p", "-1"], ["-p=-1"], ["--p", "-1"], ["--port=-1"], ["-port", "-1"],
                 ["--port", "-1"], ["-port=-1"]):
        with Server(binary, base_args=["-a", "127.0.0.1"] + args) as server:
            assert server.port > 0, "%s: no port" % args
            with connected(server.address) as client:
                assert client.info["port"] == server.port, "%s: INFO has another port" % args


def test_fixed_port(binary):
    port, = free_ports(1)
    with Server(binary, base_args=["--addr", "127.0.0.1", "--port", str(port)]) as server:
        assert server.port == port, "port %s instead of %s" % (server.port, port)
        round_trip(server.address)


def test_version(binary):
    for flag in ("-v", "--version", "-version", "--v"):
        code, out, err = command(binary, flag)
        assert code == 0, "%s: exit code %d" % (flag, code)
        assert re.search(r"\bv?\d+\.\d+\.\d+", out + err), "%s prints no version" % flag


def test_help(binary):
    for flag in ("-h", "--help", "-help"):
        code, out, err = command(binary, flag)
        assert code == 0, "%s: exit code %d" % (flag, code)
        assert "Usage" in out + err and "--port" in out + err, "%s prints no usage" % flag


def test_unknown_flag(binary):
    code, _, err = command(binary, "--no-such-flag")
    assert "flag provided but not defined: -no-such-flag" in err, "stderr is %r" % err[:200]
    assert code == 0, "exit code %d" % code


def test_unknown_word(binary):
    code, out, err = command(binary, "frobnicate")
    assert 'unrecognized command: "frobnicate"' in out + err, "it prints %r" % (out + err)[:200]
    assert code == 1, "exit code %d" % code


def test_profiler(binary, tmp_path):
    """Its option and its flag are accepted, and named at the start, at a reload and by -t."""
    if not servers.is_ringbus(binary):
        raise Skipped("nats-server has a profiler")
    named = re.compile(r'option "(\S+)" has no effect here: ringbus has no Go profiler')
    with Server(binary, args=["--profile", "6060"], config="prof_port: 6061\n") as server:
        server.reload("prof_port: -1\n")
        assert named.findall(server.log()) == ["prof_port", "-profile"] * 2, server.log()
    (tmp_path / "c").write_text("prof_port: 6061")
    code, out, err = command(binary, "-t", "-profile=1", "-c", str(tmp_path / "c"))
    assert code == 0 and named.findall(out + err) == ["prof_port", "-profile"], out + err


def test_option_refused(binary):
    if not servers.is_ringbus(binary):
        raise Skipped("only ringbus refuses tpm")
    server = Server(binary, config="jetstream { tpm { keys_file: keys } }\n").spawn()
    code = server.wait_exit()
    log = server.log()
    server.stop(signal.SIGKILL)
    assert code == 1, "exit code %s" % code
    assert '"tpm"' in log, "the option is not named in %r" % log[:300]


def test_log_file(binary):
    for flag in ("-l", "--log"):
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(directory, "server.log")
            server = Server(binary, [flag, path]).spawn()
            try:
                text = wait_for(path, lambda text: servers.READY in text)
                assert servers.READY in text, "%s: the file does not say it is ready" % flag
                found = re.search(r"client connections on (\S+):(\d+)", text)
                assert found, "%s: no address in the file" % flag
                round_trip((found.group(1), int(found.group(2))))
                assert os.stat(path).st_mode & 0o777 == 0o640, "%s: mode is not 0640" % flag
            finally:
                code = server.stop()
            assert code == 0, "%s: exit code %s" % (flag, code)
            with open(path, encoding="utf-8") as file:
                assert "Server Exiting.." in file.read(), "%s: the end is not in the file" % flag
            assert servers.READY not in server.log(), "%s: lines go to stderr too" % flag


def test_no_log_time(binary):
    for flag in ("-T=false", "--logtime=false"):
        with Server(binary, [flag]) as server:
            assert re.search(r"(?m)^\[\d+\] \[INF\] Server is ready$", server.log()), "%s: %r" % (flag, server.log()[:200])


def test_log_reopen(binary):
    with tempfile.TemporaryDirectory() as directory:
        path = os.path.join(directory, "server.log")
        server = Server(binary, ["-l", path]).spawn()
        try:
            assert servers.READY in wait_for(path, lambda text: servers.READY in text), "no log"
            os.rename(path, path + ".old")
            os.kill(server.pid, signal.SIGUSR1)
            text = wait_for(path, lambda text: "File log re-opened" in text)
            assert "File log re-opened" in text, "the new file holds %r" % text
        finally:
            code = server.stop()
        assert code == 0, "exit code %s" % code
        with open(path + ".old", encoding="utf-8") as file:
            assert 'Trapped "user defined signal 1" signal' in file.read(), "the old file ends early"


def text_of_all(directory):
    """The text of the files in it; one that is renamed meanwhile is left out."""
    return "".join(text_of(os.path.join(directory, name)) or "" for name in sorted(os.listdir(directory)))


def test_log_rotation(binary):
    with tempfile.TemporaryDirectory() as directory:
        path = os.path.join(directory, "server.log")
        server = Server(binary, ["-l", path, "-log_size_limit", "300"]).spawn()
        try:
            # The first rotation comes during the start, which a signal would cancel.
            timing.until(lambda: servers.READY in text_of_all(directory))
        finally:
            server.stop()
        old = sorted(name for name in os.listdir(directory) if name != "server.log")
        assert old and all(re.fullmatch(r"server\.log(\.\d+){7}", name) for name in old), "the files are %r" % os.listdir(directory)
        lines = text_of_all(directory)
        for text in ("Starting ", servers.READY, "Rotated log, backup saved as", "Server Exiting.."):
            assert text in lines, "%r is lost" % text


def test_ports_file(binary):
    with tempfile.TemporaryDirectory() as directory:
        with Server(binary, ["--ports_file_dir", directory]) as server:
            name = "%s_%d.ports" % (os.path.basename(binary), server.pid)
            text = wait_for(os.path.join(directory, name), lambda text: text.endswith("}"))
            assert json.loads(text) == {"nats": ["nats://127.0.0.1:%d" % server.port]}, "the file holds %r" % text
        assert os.listdir(directory) == [], "it stays: %r" % os.listdir(directory)


def test_route_port(binary):
    with tempfile.TemporaryDirectory() as directory, Server(binary, ["--ports_file_dir", directory, "--cluster", "nats://127.0.0.1:-1"]) as server:
        text = wait_for(os.path.join(directory, "%s_%d.ports" % (os.path.basename(binary), server.pid)), lambda text: text.endswith("}"))
        address = re.findall(r"Listening for route connections on (\S+)", server.log())[0]
        assert json.loads(text).get("cluster") == ["nats://" + address], "the file holds %r" % text


def test_monitor_waits(binary):
    """Who has an answer from the monitor can connect, unless the start has taken more than two seconds."""
    port, monitor = free_ports(2)
    with tempfile.TemporaryDirectory() as directory:
        begin = time.monotonic()
        server = Server(binary, ["-p", str(port), "-m", str(monitor), "-js", "-sd", directory]).spawn()
        try:
            server.wait_log("Starting http monitor")
            with servers.connect(("127.0.0.1", monitor)) as sock:
                sock.sendall(b"GET /healthz?js-server-only=true HTTP/1.0\r\n\r\n")
                answer = sock.recv(4096)
            assert b" 200 " in answer or time.monotonic() - begin >= 2, repr(answer)
            server.wait_log(servers.READY)
        finally:
            server.stop()


def test_tuning(binary):
    """Options that only tune nats-server, and busy_poll, get a line each."""
    config = """connect_error_reports: 10, prof_block_rate: 0, jetstream { enabled: false, max_outstanding_catchup: "64M" }
busy_poll: false"""
    with Server(binary, config=config) as server:
        said = re.findall(r'option "(\w+)" has no effect here', server.log())
        assert said == ["connect_error_reports", "max_outstanding_catchup", "busy_poll"], server.log()
        assert '"busy_poll" has no effect here: shards do not poll' in server.log(), server.log()


def test_connect_line(binary):
    """max_connect_line holds for CONNECT, and for nothing else."""
    with Server(binary, config=servers.patient("max_control_line: 100, max_connect_line: 200")) as server:
        for lines, wanted in ((b'CONNECT {"verbose":false,"name":"%s"}' % (b"n" * 150), b"PONG"), (b'CONNECT {"name":"%s"}' % (b"n" * 200), b"-ERR"),
                              (b'CONNECT {"verbose":false}\r\nSUB %s 1' % (b"s" * 150), b"-ERR")):
            with servers.connect(server.address) as sock, sock.makefile("rb") as answers:
                answers.readline()
                sock.sendall(lines + b"\r\nPING\r\n")
                answer = next(line for line in answers if line != b"PING\r\n")
                assert answer.startswith(wanted), "%r to %r" % (answer, lines)


@pytest.mark.timed
def test_young_machine(binary):
    """The first PING comes also when the machine has just been started."""
    server = Server(binary)
    server.launcher = ["unshare", "--map-root-user", "--time", "--monotonic=%d" % (60 - time.monotonic())]
    if subprocess.run([*server.launcher, "true"], capture_output=True, check=False).returncode != 0:
        raise Skipped("needs a time namespace")
    with server, servers.connect(server.address, 10) as sock, sock.makefile("rb") as answers:
        answers.readline()
        sock.sendall(b'CONNECT {"verbose":false}\r\n')
        assert answers.readline() == b"PING\r\n", "no PING"


def test_signal_flag(binary):
    with tempfile.TemporaryDirectory() as directory:
        path = os.path.join(directory, "server.pid")
        with Server(binary, ["-P", path]) as server:
            for target in (str(server.pid), path):
                code, out, err = command(binary, "--signal", "reopen=" + target)
                assert (code, out, err) == (0, "", "")
            server.wait_log("re-open ignored, not a file logger")
            code, _, err = command(binary, "-sl=quit=%d" % server.pid)
            assert code == 0, "exit code %d: %s" % (code, err)
            assert server.wait_exit() == 0, "the server does not end"
    for args, wanted in ((["--signal", "quit=abc"], "invalid pid: abc"),
                         (["--signal", "quit=1=2"], "invalid signal parameters: [2]"),
                         (["--signal", "frob=%d" % os.getpid()], 'unknown signal "frob"'),
                         (["--signal", "ldm=2147483646"],
                          'signal "ldm" 2147483646: no such process')):
        code, _, err = command(binary, *args)
        assert code == 1 and wanted in err, "%s: exit code %d, %r" % (args, code, err)


def test_pid_file(binary):
    for flag in ("-P", "--pid"):
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(directory, "server.pid")
            with Server(binary, [flag, path]) as server:
                with open(path, encoding="ascii") as file:
                    text = file.read()
                assert text == str(server.pid), "%s: the file holds %r" % (flag, text)


def test_config_file(binary):
    config = 'max_payload: 2048 # comment\nserver_name = "from-file"\nwrite_deadline: "5s"\n'
    with Server(binary, config=config) as server:
        log = server.log()
        assert re.search(r"Using configuration file: \S+server\.conf \(sha256:[0-9a-f]{64}\)", log), "no line about the file in:\n" + log
        with connected(server.address) as client:
            assert client.info["max_payload"] == 2048, "max_payload is not from the file"
            assert client.info["server_name"] == "from-file", "server_name is not from the file"


def test_flags_over_file(binary):
    with Server(binary, ["--name", "from-flag"], config='server_name: "from-file"\n') as server:
        with connected(server.address) as client:
            assert client.info["server_name"] == "from-flag", "the file wins over the flag"


def test_port_in_file(binary):
    config = 'listen: "127.0.0.1:-1"\n'
    with Server(binary, config=config, base_args=()) as server:
        assert server.host == "127.0.0.1", "listens on %s" % server.host
        round_trip(server.address)


def test_missing_file(binary):
    code, out, err = command(binary, "-c", "/no/such/file.conf")
    assert code == 1, "exit code %d" % code
    assert "open /no/such/file.conf: no such file or directory" in out + err, "it prints %r" % (out + err)[:200]


def refused_config(binary, text, wanted):
    server = Server(binary, config=text).spawn()
    code = server.wait_exit()
    log = server.log()
    server.stop(signal.SIGKILL)
    assert code == 1, "%r: exit code %s" % (text, code)
    assert re.search(wanted, log), "%r: it prints %r" % (text, log[:300])


def test_bad_config(binary):
    refused_config(binary, "port: -1\nno_such_option: 1\n",
                   r'server\.conf:2:\d+: unknown field "no_such_option"')
    refused_config(binary, "port: {\n", r"(?i)invalid|parse error")
    refused_config(binary, "max_payload: 2048\nmax_pending: 1024\n", r"max_pending")


def test_user_flags(binary):
    with Server(binary, ["--user", "ann", "--pass", "pw"], servers.patient("")) as server:
        with connected(server.address, '{"verbose":false,"user":"ann","pass":"pw"}') as client:
            assert client.info.get("auth_required") is True, "INFO does not ask for credentials"
            client.expect_pong()
        with connected(server.address, '{"verbose":false,"user":"ann","pass":"no"}') as client:
            assert client.control() == b"-ERR 'Authorization Violation'", "a bad password is taken"
    with Server(binary, ["--auth", "s3cret"], servers.patient("")) as server:
        with connected(server.address, '{"verbose":false,"auth_token":"s3cret"}') as client:
            client.expect_pong()


# --- the end -------------------------------------------------------------------------------------

def end_by(binary, sig, name):
    server = Server(binary).start()
    try:
        with connected(server.address) as client:
            client.expect_pong()
            start = time.monotonic()
            server.process.send_signal(sig)
            code = server.wait_exit()
            assert code == 0, "exit code %s" % code
            assert time.monotonic() - start < timing.bound(5), "it took longer than 5 s"
            try:
                rest = client.sock.recv(100)
            except ConnectionError:
                rest = b""
            assert rest in (b"", b"PING\r\n"), "a client received %r" % rest
        log = server.log()
        for text in ('Trapped "%s" signal' % name, "Initiating Shutdown...", "Server Exiting.."):
            assert text in log, "no %r in the log" % text
    finally:
        server.stop(signal.SIGKILL)


@pytest.mark.bounded
def test_sigint(binary):
    end_by(binary, signal.SIGINT, "interrupt")


@pytest.mark.bounded
def test_sigterm(binary):
    end_by(binary, signal.SIGTERM, "terminated")


def test_port_in_use(binary):
    with Server(binary) as first:
        second = Server(binary, base_args=["-a", "127.0.0.1", "-p", str(first.port)]).spawn()
        code = second.wait_exit()
        log = second.log()
        second.stop(signal.SIGKILL)
        assert code == 1, "exit code %s" % code
        wanted = LOG_LINE % "FTL" + r"Error listening on port: 127\.0\.0\.1:%d, " % first.port
        assert re.search(wanted, log), "no FTL line in:\n" + log
        assert "address already in use" in log, "the reason is missing in:\n" + log
        round_trip(first.address)


def test_restart_at_once(binary):
    """The port can be taken again while old connections linger."""
    port, = free_ports(1)
    with Server(binary, base_args=["-a", "127.0.0.1", "-p", str(port)]) as first:
        clients = [connected(first.address) for _ in range(5)]
        for client in clients:
            client.expect_pong()
        first.stop()
        for client in clients:
            client.close()
    with Server(binary, base_args=["-a", "127.0.0.1", "-p", str(port)]) as server:
        round_trip(server.address)


def while_recovering(binary, directory, *signals):
    """A server that is started again after its death; it gets the signals when it begins to read its store."""
    args = ["-js", "-sd", directory]
    with Server(binary, args) as server, connected(server.address) as client:
        client.send(b'SUB r 1\r\nPUB $JS.API.STREAM.CREATE.S r 29\r\n{"name":"S","subjects":["s"]}\r\n')
        client.expect_message()
        client.send(b"PUB s 1\r\nx\r\n" * 20000)
        client.expect_pong()
        server.stop(signal.SIGKILL)
    server = Server(binary, args).spawn()
    server.wait_log("Store Directory")
    for number in signals:
        os.kill(server.pid, number)
    return server


def ended_while_recovering(binary, number):
    """Whether the signal cancelled the start."""
    with tempfile.TemporaryDirectory() as directory:
        server = while_recovering(binary, directory, number)
        code = server.wait_exit()
        server.stop()
        assert code == 0, "exit code %s" % code
        return servers.READY not in server.log()


@pytest.mark.timed
def test_end_while_recovering(binary):
    for number in (signal.SIGTERM, signal.SIGINT):
        assert any(ended_while_recovering(binary, number) for _ in range(RECOVERY_TRIES)), "it started to the end each time"


def reopened_while_recovering(binary):
    """Whether both signals were heard during the start. The log is opened at once; the reload waits."""
    with tempfile.TemporaryDirectory() as directory:
        server = while_recovering(binary, directory, signal.SIGUSR1, signal.SIGHUP)
        try:
            for text in ("File log re-open", "server configuration"):
                server.wait_log(text)
            log = server.log()
            assert log.index(servers.READY) < log.index("server configuration"), log
            round_trip(server.address)
            return max(log.index("File log re-open"), log.index('Trapped "hangup"')) < log.index(servers.READY)
        finally:
            server.stop()


@pytest.mark.timed
def test_signals_while_recovering(binary):
    assert any(reopened_while_recovering(binary) for _ in range(RECOVERY_TRIES)), "the signals waited for the start each time"


def test_killed(binary):
    """Nobody is accepted by a server that was killed, not even while the kernel takes it apart."""
    for port in free_ports(5):  # no other program can listen there afterwards
        with Server(binary, base_args=["-a", "127.0.0.1", "-p", str(port)]) as server:
            round_trip(server.address)
            server.stop(signal.SIGKILL)
            for _ in range(20):
                try:
                    with socket.create_connection(server.address, timing.LIMIT):
                        pytest.fail("a killed server accepts")
                except ConnectionRefusedError:
                    pass


@pytest.mark.timed
def test_idle_cpu(binary):
    with Server(binary) as server, connected(server.address) as client:
        client.send(b"SUB a 1\r\n")
        client.expect_pong()
        timing.pause(3)  # the early PING of the server is behind us
        before = server.cpu_seconds()
        timing.pause(3)
        used = server.cpu_seconds() - before
        assert used < 0.020, "%.0f ms of CPU in 3 idle seconds" % (used * 1000)


@pytest.mark.timed
def test_stop_with_many_subscriptions(binary):
    """The program does not take them apart one by one."""
    def ended_cpu_seconds():
        return sum(os.times()[2:4])
    with Server(binary) as server, connected(server.address) as client:
        client.send(b"".join(b"SUB device.%d workers %d\r\n" % (at, at) for at in range(200_000)))
        client.expect_pong()
        making, before = server.cpu_seconds(), ended_cpu_seconds()
        server.stop()
        assert ended_cpu_seconds() - before < 1.5 * making
