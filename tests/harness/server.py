"""Starts and stops a NATS server.

A server that crashes, reports a sanitizer finding or does not stop with exit code 0 fails its test, whatever the
test catches. Everything runs on 127.0.0.1 with a port the server picks itself (-p -1).
The address is read from the log line every NATS server prints: "Listening for client connections on HOST:PORT".
"""

import atexit
import contextlib
import functools
import http.client
import itertools
import json
import os
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import types

from harness import TESTS, ports, timing
from harness.natsclient import Client

LISTENING = re.compile(r"Listening for client connections on (.+):(\d+)\s*$")
READY = "Server is ready"
START_SECONDS = STOP_SECONDS = timing.LIMIT
CRASH = re.compile(r"(?:ERROR|WARNING): \w+Sanitizer|: runtime error: |broken rule: ")
CRASH_SIGNALS = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGTRAP)
STACKS = TESTS / "support/stacks.sh"
connect = ports.connect
PIPE_BYTES_MAX = 1 << 16  # what a pipe holds: one read empties it


_running = set()  # the Server objects whose process may still run
crashes = []  # the text of every ServerCrashed
placement = types.SimpleNamespace(dealt_out=False, fixed_leaders=False)  # the marks of the running test


def kill_running():
    for server in list(_running):
        with contextlib.suppress(ServerCrashed):
            server.stop(signal.SIGKILL)
    if crashes:
        print("\n".join("FAIL " + text for text in crashes), flush=True)
        os._exit(1)  # an exit handler has no other way to change the exit code


def stop_servers_at_exit():
    """No server survives this program, also when it is ended by SIGTERM or SIGINT."""
    atexit.register(kill_running)
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def kill_hung(process):
    """Prints the stacks of a server that does not start or end, and kills it."""
    sys.stdout.flush()
    subprocess.run([STACKS, str(process.pid)], check=False)
    process.kill()


class ServerError(Exception):
    """The server did not start or answer; the text holds what it said."""


class ServerCrashed(ServerError):
    """The server ended in a way that no test asks for. No check is repeated after this."""


class Server:
    """One server process. Use as a context manager, or call start() and stop().

    `config` is a text, or a function that makes one; configure() and change() give the function other keyword arguments. CERTS in the
    text stands for the folder `certs`. A server with a `name` also has a monitor, and is patient(). Only ringbus gets `shards`.
    `launcher` is a command that executes the server, such as env.
    """

    def __init__(self, binary, args=None, config=None, base_args=("-a", "127.0.0.1", "-p", "-1"), *, name=None, shards=None, certs=None,
                 launcher=()):
        self.binary, self.name, self.shards, self.certs, self.launcher = binary, name, shards, certs, launcher
        self.args = list(base_args) + list(args or [])
        self._make_config, self._parts = config if callable(config) else lambda: config, {}
        self.config = self.compose(self._make_config())  # the file of the next start
        self.ready = False
        self.process = None
        self.host = None
        self.port = None
        self.lines = []
        self._changed = threading.Condition()
        self._reader = None
        self._unfinished = b""  # the start of a line
        self.directory = None
        self._exit_seen = False  # a test has the exit code, and judges it

    def __enter__(self):
        return self if self.ready else self.start()

    def __exit__(self, *unused):
        self.stop()

    @property
    def address(self):
        return (self.host, self.port)

    @property
    def pid(self):
        return self.process.pid

    @property
    def ringbus(self):
        return is_ringbus(self.binary)

    @property
    def config_path(self):
        return os.path.join(self.directory, "server.conf")

    def cert(self, name):
        return os.path.join(self.certs, name)

    def client(self, **options):
        return Client(self.address, **options)

    def log(self):
        """Every line that the server has written before this call, also those that the reading thread has not come to."""
        with self._changed:
            if self.process is not None:
                self._take_lines(self.process.stdout)
            return "\n".join(self.lines)

    def spawn(self):
        """Starts the process without waiting for it to be ready."""
        argv, self.lines = [*self.launcher, self.binary, *self.args], []
        if self.config is not None:
            self.directory = tempfile.mkdtemp(prefix="interop-")
            self.write(self.config)
            argv += ["-c", self.config_path]
        process = self.run(argv)
        os.set_blocking(process.stdout.fileno(), False)
        self.process = process
        self._exit_seen = False
        _running.add(self)
        self._reader = threading.Thread(target=self._read, args=(process.stdout,), daemon=True)
        self._reader.start()
        return self

    def run(self, argv):
        return subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def start(self):
        return self.spawn().wait_ready()

    def wait_ready(self):
        if not self.wait_line(lambda line: READY in line, START_SECONDS) or self.port is None:
            log = self.log()
            self._exit_seen = True  # a start may be refused
            if self._reader.is_alive():
                kill_hung(self.process)
            self.stop(signal.SIGKILL)
            raise ServerError("%s did not become ready:\n%s" % (self.name or self.binary, log))
        self.ready = True
        return self

    def _take_lines(self, pipe):
        """Moves what is in the pipe to `lines`; False when the pipe has ended. The caller holds the lock."""
        if pipe.closed:
            return False
        try:
            data = os.read(pipe.fileno(), PIPE_BYTES_MAX)
        except BlockingIOError:
            return True
        *whole, self._unfinished = (self._unfinished + data).split(b"\n")
        for raw in whole:
            line = raw.decode("utf-8", "replace")
            self.lines.append(line)
            found = LISTENING.search(line)
            if found:
                self.host, self.port = found.group(1), int(found.group(2))
        self._changed.notify_all()
        return bool(data)

    def _read(self, pipe):
        waiting = select.poll()
        waiting.register(pipe, select.POLLIN)
        while not pipe.closed:
            waiting.poll()
            with self._changed:
                if not self._take_lines(pipe):
                    pipe.close()
                    self.lines.append(self._unfinished.decode("utf-8", "replace"))
                    self._unfinished = b""

    def wait_line(self, wanted, seconds=timing.LIMIT):
        """True as soon as a log line satisfies `wanted`; False when the time is over."""
        limit = time.monotonic() + seconds
        seen = 0
        with self._changed:
            while True:
                while seen < len(self.lines):
                    if wanted(self.lines[seen]):
                        return True
                    seen += 1
                left = limit - time.monotonic()
                if left <= 0 or not self._reader.is_alive():
                    return False
                self._changed.wait(min(left, 0.2))

    def logged(self, pattern, seconds=timing.LIMIT):
        """Whether a line that matches comes."""
        return self.wait_line(re.compile(pattern).search, seconds)

    def wait_log(self, text, count=1):
        """Returns when `count` lines have the text."""
        seen = itertools.count(1)
        found = self.wait_line(lambda line: text in line and next(seen) == count)
        assert found, "%s does not log %d of %r:\n%s" % (self.name or self.binary, count, text, self.log()[-3000:])

    def wait_exit(self, seconds=STOP_SECONDS):
        """The exit code, or None when the process still runs after `seconds`."""
        try:
            code = self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            return None
        self._reader.join(STOP_SECONDS)
        self._exit_seen = True
        return code

    def _resume(self):
        """Wakes the server if a test has suspended it, and only then. SIGCONT discards a pending SIGSTOP, also that with which
        LeakSanitizer stops a server at its exit; the sanitizer then waits for ever."""
        if "(stopped)" in (text_of("/proc/%d/status" % self.pid) or ""):
            self.process.send_signal(signal.SIGCONT)

    def stop(self, sig=signal.SIGTERM):
        """Ends the process by its pid and returns its exit code. Raises ServerCrashed unless ringbus ended cleanly or was killed."""
        if self.process is None:
            return None
        self.ready = False
        first, any_code = self in _running, self._exit_seen
        if self.process.poll() is None:
            self.process.send_signal(sig)
        elif self.process.returncode == -signal.SIGKILL:
            sig = signal.SIGKILL  # the test has sent it
        end = time.monotonic() + STOP_SECONDS
        while (code := self.wait_exit(0.1)) is None and time.monotonic() < end:
            self._resume()
        if code is None:
            kill_hung(self.process)
            code = self.wait_exit()
        _running.discard(self)
        if self.directory is not None:
            shutil.rmtree(self.directory, ignore_errors=True)
            self.directory = None
        clean = any_code or code == 0 or code == -sig == -signal.SIGKILL
        if first and (not clean or -code in CRASH_SIGNALS or CRASH.search(self.log())) and self.ringbus:
            crashes.append("the server ended with code %d:\n%s" % (code, self.log()[-6000:]))
            raise ServerCrashed(crashes[-1])
        return code

    def kill(self):
        self.stop(signal.SIGKILL)

    # ---- the configuration

    def compose(self, text):
        """The whole file."""
        if self.name is not None:
            text = 'server_name: "%s"\nhttp: "127.0.0.1:-1"\n%s' % (self.name, patient(text))
        if self.shards and self.ringbus:
            text = "shards: %d\n%s" % (self.shards, text)
        return text.replace("CERTS", self.certs) if self.certs else text

    def configure(self, **parts):
        """Makes the file of the next start anew."""
        self._parts.update(parts)
        self.config = self.compose(self._make_config(**self._parts))
        return self

    def write(self, config):
        with open(self.config_path, "w", encoding="utf-8") as file:
            file.write(dealt_out(self.binary, with_fixed_leaders(self.binary, config)))

    def reload(self, config=None):
        """Sends SIGHUP, perhaps for another whole file, and returns the log's line about the reload."""
        def outcomes():
            return re.findall(r"(?:Reloaded|Failed to reload) server configuration.*", self.log())
        count = len(outcomes())
        if config is not None:
            self.write(config)
        self.process.send_signal(signal.SIGHUP)
        if not timing.until(lambda: len(outcomes()) > count):
            raise ServerError("no word of the reload in:\n" + self.log()[-3000:])
        return outcomes()[-1]

    def rewrite(self, text):
        """Another configuration for the running process; returns when it is in force."""
        said = self.reload(self.compose(text))
        assert said.startswith("Reloaded"), said

    def change(self, **parts):
        """The same, with other arguments for the function `config`."""
        self._parts.update(parts)
        self.rewrite(self._make_config(**self._parts))

    # ---- listeners and the monitor

    def listener(self, kind):
        """The address that the log names for "monitor", "client", "websocket", "MQTT", "route", "leafnode" or "gateways"."""
        words = "Starting http monitor" if kind == "monitor" else "Listening for %s (?:clients|connections)" % kind
        pattern = words + r" on (?:\w+://)?(\S+):(\d+)"
        if not self.logged(pattern):  # nats-server is ready before it listens for routes
            raise ServerError("no %s listener in:\n%s" % (kind, self.log()[-3000:]))
        host, port = next(found for line in self.lines if (found := re.search(pattern, line))).groups()
        return host.strip("[]"), int(port)

    def port_of(self, kind):
        return self.listener(kind)[1]

    def fetch(self, path, seconds=timing.LIMIT):
        """The status and the text of a page of the monitor."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port_of("monitor"), timeout=seconds)) as connection:
            connection.request("GET", path, headers={"Connection": "close"})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def page_text(self, path):
        status, text = self.fetch(path)
        if status != 200:
            raise ServerError("%s has the status %d: %s" % (path, status, text))
        return text

    def page(self, path):
        """As a document, if it is one."""
        text = self.page_text(path)
        return json.loads(text) if text.startswith(("{", "[")) else text

    def ailment(self, query=""):
        """What /healthz finds wrong; "": nothing."""
        status, text = self.fetch("/healthz" + query)
        error = json.loads(text).get("error", "")
        assert (status == 200) == (not error), text
        return error

    # ---- the process

    def rss_bytes(self):
        """Resident memory of the process."""
        with open("/proc/%d/statm" % self.pid, encoding="ascii") as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def cpu_seconds(self):
        """User and system time the process has used so far."""
        with open("/proc/%d/stat" % self.pid, encoding="ascii") as file:
            fields = file.read().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def try_config(binary, path, folder=None):
    """The exit code and the words of `binary -t`. The gate tries more than a thousand files: a search for leaks would cost half as much again."""
    env = dict(os.environ, LSAN_OPTIONS="detect_leaks=0") if timing.GATE else None
    done = subprocess.run([binary, "-t", "-c", path], stdin=subprocess.DEVNULL, capture_output=True, timeout=timing.LIMIT, check=False,
                          cwd=folder, env=env)
    words = done.stderr.decode("utf-8", "replace")
    if done.returncode not in (0, 1) or CRASH.search(words):
        crashes.append("-t ended with code %d:\n%s\n%s" % (done.returncode, text_of(os.path.join(folder or "", path)), words[-6000:]))
        raise ServerCrashed(crashes[-1])
    return done.returncode, words


def version_text(binary):
    """What `binary -v` prints."""
    done = subprocess.run([binary, "-v"], capture_output=True, timeout=timing.LIMIT, check=False)
    return (done.stdout + done.stderr).decode("utf-8", "replace").strip()


@functools.cache
def is_ringbus(binary):
    """Whether `binary` takes ringbus' own options (shards)."""
    return "ringbus" in os.path.basename(binary) or "ringbus" in version_text(binary)


@functools.cache
def balances(binary):
    """Whether `binary` knows balance_shards and balance_leaders."""
    return is_ringbus(binary) and not re.search(r"ringbus:? v?0\.[1-4]\.", version_text(binary))


def dealt_out(binary, config):
    """With the mark `dealt_out`, a server whose configuration has `shards` gives work to all of them, unless it names balance_shards."""
    asked = re.search(r"\bshards: \d", config)
    if not placement.dealt_out or not asked or "balance_shards" in config or not balances(binary):
        return config
    return config[:asked.start()] + "balance_shards: false, " + config[asked.start():]


def with_fixed_leaders(binary, config):
    """With the mark `fixed_leaders`, leaders stay, unless the configuration names the option."""
    if not placement.fixed_leaders or "routes" not in config or "balance_leaders" in config or not balances(binary):
        return config
    return re.sub(r"\bjetstream:? \{(?=[^{}]*\bstore_dir\b)", r"\g<0> balance_leaders: false,", config)


def find_oracle():
    """The nats-server that $NATS_SERVER names, as in ./dev sweep; None without it."""
    named = os.environ.get("NATS_SERVER")
    if named and not os.access(named, os.X_OK):
        raise SystemExit("NATS_SERVER names %s, which is no program" % named)
    return named or None


def text_of(path):
    """The text of a file; None when there is none."""
    try:
        with open(path, encoding="utf-8") as file:
            return file.read()
    except FileNotFoundError:
        return None


def wait_for(path, test):
    """The text of a file once `test` likes it, or what it holds after a while."""
    timing.until(lambda: (text := text_of(path)) is not None and test(text))
    return text_of(path) or ""


def patient(config):
    """A configuration whose times for logins and handshakes outlast every test. Times that it names itself stay: the later key counts."""
    seconds = 5 * timing.LIMIT
    config = re.sub(r"\b(authorization|tls) \{", r'\g<0> timeout: "%ds",' % seconds, config)
    config = re.sub(r"\bwebsocket \{", r'\g<0> handshake_timeout: "%ds",' % seconds, config)
    if "SYS" in config and config.count("users") == 1:
        return config  # only the system account has users: an authorization block would shut out the clients without a login
    return 'authorization { timeout: "%ds" }\n%s' % (seconds, config)
