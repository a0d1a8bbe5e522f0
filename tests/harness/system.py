"""What the tests of features/monitoring/test_system.py share with others."""

import json
import os
import shutil
import socket

from harness import server as servers
from harness import timing
from harness.checks import Skipped

CONNECT = ('CONNECT {"verbose":false,"headers":true,"no_responders":true,"protocol":1,"user":"%s",'
           '"pass":"%s","name":"probe","lang":"py","version":"1.0"}\r\nPING\r\n')

# Values of these keys differ from run to run or from server to server; only their type is compared.
VARYING = {"id", "server_id", "ver", "version", "go", "time", "timestamp", "start", "stop", "now", "uptime",
           "idle", "last_activity", "rtt", "port", "config_load_time", "config_digest", "update_time", "sid",
           "git_commit", "feature_flags"}
# Lists and objects that name what only one of the servers has inside.
OPAQUE = {"feature_flags", "memstats", "cmdline", "subscriptions_list", "accounts", "sublist_stats"}
# Members of documents that ringbus does not have: imports that nats-server gives every account, switches between its
# own versions.
ABSENT = {"imports", "feature_flags"}
NEWER = {"max_connect_line", "key_algorithms"}  # than the recordings of nats-server 2.15.3
MARKER = "$SYS.REQ.ACCOUNT.PING.CONNZ"  # every user may ask it, and every shard has a part in its answer


class Conn:
    """A client that understands MSG and HMSG."""

    def __init__(self, address, user, password):
        self.sock = servers.connect(address)
        self.buffer = b""
        self.count = 0
        self.info = json.loads(self.line()[len(b"INFO "):])
        self.send(CONNECT % (user, password))
        while self.line() != b"PONG":
            pass

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        """Reads to the end first: bytes left unread would make the close a reset."""
        try:
            self.sock.shutdown(socket.SHUT_WR)
            while self.sock.recv(1 << 18):
                pass
        except OSError:
            pass
        self.sock.close()

    def send(self, text):
        self.sock.sendall(text.encode())

    def fill(self):
        data = self.sock.recv(1 << 18)
        if not data:
            raise ConnectionError("closed by the server")
        self.buffer += data

    def line(self):
        while b"\r\n" not in self.buffer:
            self.fill()
        line, _, self.buffer = self.buffer.partition(b"\r\n")
        return line

    def message(self):
        """(subject, headers, payload) of the next message."""
        while True:
            line = self.line()
            if line == b"PING":
                self.send("PONG\r\n")
            if line.startswith((b"MSG ", b"HMSG ")):
                break
        parts = line.split(b" ")
        size, head = int(parts[-1]), int(parts[-2]) if parts[0] == b"HMSG" else 0
        while len(self.buffer) < size + 2:
            self.fill()
        data, self.buffer = self.buffer[:size], self.buffer[size + 2:]
        return parts[1].decode(), data[:head], data[head:]

    def flush(self, text=""):
        """Sends `text` and waits until the server has dealt with it."""
        self.send(text + "PING\r\n")
        while self.line() != b"PONG":
            pass

    def subscribe(self, *subjects):
        self.flush("".join("SUB %s %d\r\n" % (subject, sid) for sid, subject in enumerate(subjects, 1)))

    def ask(self, subject, body="", headers=""):
        """Sends a request; the subject of its answers."""
        self.count += 1
        inbox = "_INBOX.system.%d.%d" % (self.sock.getsockname()[1], self.count)
        self.send("SUB %s i%d\r\n" % (inbox, self.count))
        if headers:
            head = "NATS/1.0\r\n%s\r\n\r\n" % headers
            self.send("HPUB %s %s %d %d\r\n%s%s\r\n"
                      % (subject, inbox, len(head), len(head) + len(body), head, body))
        else:
            self.send("PUB %s %s %d\r\n%s\r\n" % (subject, inbox, len(body), body))
        return inbox

    def rest(self, count=1):
        """The messages that come before `count` servers have answered a marker request."""
        if "ringbus" not in self.info:
            timing.let_oracle_catch_up()
        marker, found = self.ask(MARKER), []
        while sum(message[0] == marker for message in found) < count:
            found.append(self.message())
        return [message for message in found if message[0] != marker]

    def request(self, subject, body="", headers="", silent=False):
        """(headers, payload) of the answer. `silent`: none is expected, and the result is None unless one comes."""
        inbox = self.ask(subject, body, headers)
        answer = next((message[1:] for message in (self.rest() if silent else iter(self.message, None)) if message[0] == inbox), None)
        self.send("UNSUB %s\r\n" % ("i" + inbox.rpartition(".")[2]))
        return answer


# --- comparable forms ----------------------------------------------------------------------------

def shape(value, key=None, inner=False):
    """The value without what varies; objects as lists of (key, value), so that their order counts."""
    inner = inner or key == "data"
    if key in OPAQUE:
        return "..."
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        return [(name, shape(item, name, inner)) for name, item in value
                if not (inner and name in ABSENT | NEWER)]
    if isinstance(value, list):
        items = sorted({repr(shape(item, None, inner)) for item in value})
        return ["list", items]
    if isinstance(value, bool) or value is None:
        return value
    if isinstance(value, (int, float)):
        return "number"
    return "text" if key in VARYING else value


def document(payload, server_id):
    text = payload.decode().replace(server_id, "ID")
    try:
        return shape(json.loads(text, object_pairs_hook=lambda pairs: pairs or ["{}"]))
    except ValueError:
        return text


def find_cli():
    found = shutil.which("nats") or os.path.expanduser("~/go/bin/nats")
    if not os.access(found, os.X_OK):
        raise Skipped("the nats tool is not installed")
    return found
