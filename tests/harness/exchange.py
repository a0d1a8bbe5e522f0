"""Raw TCP exchanges with a NATS server, compared byte by byte. tests/interop/exchanges/README.md describes their files.

Every exchange is sent whole, byte by byte, and twice in random pieces; all four must give the bytes in its file."""

import os
import random
import re
import select
import socket
import time
import zlib

from harness import TESTS, timing, wire
from harness import server as servers
from harness.natsclient import Client

QUIET_SECONDS = 0.25   # recording: nothing more will come
BYTEWISE_MAX = 12000   # longer exchanges are sent in larger pieces instead
REPLY = b"@REPLY@"
FLAGS = ("sort", "hide-sid", "whole-only", "oracle-whole", "keep-pings", "differs", "timed")
MODES = ("whole", "bytes", "pieces-1", "pieces-2")
ESCAPE = re.compile(rb"\\(?:([rnt\\])|x([0-9a-fA-F]{2})|\{(.+?)\*(\d+)\})")
LINES = re.compile(rb"(?:[^\r]|\r(?!\n))*\r\n|(?s:.)+\Z")
REPEATED = re.compile(rb"([A-Za-z0-9.]{1,16}?)\1{23,}|(?s:.)")
LINE = re.compile(r"(?:([A-Z])\s*)?([<>])(?: (.*))?$")
WORD = re.compile(r"(?:([A-Z])\s+)?(connect|open|closed|drop|eof)(?:\s+(.*))?$")


class FormatError(Exception):
    """An exchange file that cannot be read."""


# --- the files -----------------------------------------------------------------------------------

def decode(text):
    """The bytes of a line: escapes are resolved, CRLF is added unless it ends in a backslash."""
    raw = text.encode()
    ending = b"\r\n"
    if re.search(rb"(?<!\\)(\\\\)*\\$", raw):
        raw, ending = raw[:-1], b""

    def one(match):
        if match.group(1):
            return {b"r": b"\r", b"n": b"\n", b"t": b"\t", b"\\": b"\\"}[match.group(1)]
        if match.group(2):
            return bytes([int(match.group(2), 16)])
        return match.group(3) * int(match.group(4))

    return ESCAPE.sub(one, raw) + ending


def encode_byte(byte):
    if byte in (b"\r", b"\n", b"\t", b"\\"):
        return {b"\r": "\\r", b"\n": "\\n", b"\t": "\\t", b"\\": "\\\\"}[byte]
    return byte.decode() if 32 <= byte[0] < 127 else "\\x%02x" % byte[0]


def encode(data):
    """Bytes -> text lines that decode() turns into the same bytes."""
    lines = []
    for part in LINES.findall(data):
        whole = part.endswith(b"\r\n")
        text = ""
        for run in REPEATED.finditer(part[:-2] if whole else part):
            if run.group(1):
                unit = run.group(1).decode()
                text += "\\{%s*%d}" % (unit, len(run.group(0)) // len(unit))
            else:
                text += encode_byte(run.group(0))
        if text.endswith(" "):
            text = text[:-1] + "\\x20"
        lines.append(text + ("" if whole else "\\"))
    return lines


class Step:
    """One thing to do: send, expect, connect, drop, eof, wait, state."""

    def __init__(self, kind, conn, value=None):
        self.kind, self.conn, self.value = kind, conn, value


class Exchange:
    def __init__(self, name, group, path, where):
        self.name, self.group, self.path, self.where = name, group, path, where
        self.sort = self.hide_sid = self.whole_only = self.oracle_whole = False
        self.keep_pings = self.differs = self.timed = self.bounded = False
        self.lines = []  # (line number, step)
        self.steps = []  # what to do, from the lines


class Group:
    def __init__(self, name):
        self.name, self.config, self.ringbus_config, self.info = name, [], [], None


def read_all():
    return [exchange for path in sorted(TESTS.glob("interop/exchanges/*.txt")) for exchange in read_file(path)[0]]


def expand(text, defines):
    return re.sub(r"\$\(([a-z0-9-]+)\)", lambda m: defines[m.group(1)], text)


def read_file(path):
    """The exchanges of one file, in order."""
    exchanges, defines, group, exchange = [], {}, None, None
    with open(path, encoding="utf-8") as file:
        lines = file.read().split("\n")
    for number, line in enumerate(lines):
        where = "%s:%d" % (os.path.basename(path), number + 1)
        word, _, rest = line.partition(" ")
        if not line.strip() or line.startswith("#"):
            continue
        if word == "define":
            name, _, value = rest.partition(" ")
            defines[name] = expand(value, defines)
        elif word == "group":
            group, exchange = Group(rest.strip()), None
        elif group is None:
            raise FormatError("%s: no group yet" % where)
        elif word == "config":
            group.config.append(rest)
        elif word == "ringbus-config":
            group.ringbus_config.append(rest)
        elif word == "info":
            group.info = decode(expand(rest, defines))
        elif word == "test":
            exchange = Exchange(rest.strip(), group, path, where)
            exchanges.append(exchange)
        elif exchange is None:
            raise FormatError("%s: no test yet" % where)
        elif line in FLAGS:
            setattr(exchange, line.replace("-", "_"), True)
        else:
            if word == "wait":
                step = Step("wait", None, float(rest))
            else:
                step = read_step(line, defines, where)
            exchange.lines.append((number, step))
    for exchange in exchanges:
        exchange.steps = merged([step for _, step in exchange.lines])
        exchange.bounded = not exchange.timed and any(step.kind == "state" and step.value[1] for step in exchange.steps)
    return exchanges, lines


def merged(steps):
    """Sends of one connection that follow each other become one."""
    result = []
    for step in steps:
        last = result[-1] if result else None
        if last and step.kind == last.kind == "send" and step.conn == last.conn:
            result[-1] = Step("send", step.conn, last.value + step.value)
        else:
            result.append(step)
    return result


def read_step(line, defines, where):
    match = LINE.match(line)
    if match:
        conn, arrow, text = match.groups()
        kind = "send" if arrow == ">" else "expect"
        return Step(kind, conn or "A", decode(expand(text or "", defines)))
    match = WORD.match(line)
    if not match:
        raise FormatError("%s: cannot read %r" % (where, line))
    conn, word, rest = match.groups()
    if word in ("open", "closed"):
        return Step("state", conn or "A", (word, rest))
    return Step(word, conn or "A", None)


# --- one connection ------------------------------------------------------------------------------

class Player(Client):
    """Sends in pieces, keeps INFO as bytes, and notes when the server has closed the connection."""

    def __init__(self, address, exchange, rng, mode):
        self.exchange, self.rng, self.mode = exchange, rng, mode
        self.began, self.closed, self.closed_after = time.monotonic(), False, None
        super().__init__(address)

    def read_info(self):
        self.receive_until(lambda stream: b"\r\n" in stream)
        line, _, self.stream = self.stream.partition(b"\r\n")
        self.ringbus = b'"ringbus"' in line
        self.cids = {int(cid) for cid in re.findall(rb'"client_id":(\d+)', line)}
        self.info = wire.normal(line + b"\r\n")

    def receive(self, seconds):
        """Takes what is there, waiting at most `seconds` for the first byte."""
        if self.closed or not select.select([self.sock], [], [], seconds)[0]:
            return False
        try:
            self.fill()
        except OSError:
            self.closed, self.closed_after = True, time.monotonic() - self.began
        return not self.closed

    def send(self, data):
        """Sends in the exchange's mode; a server that closes meanwhile is not an error here."""
        at = 0
        while at < len(data):
            if self.mode == "whole":
                size = len(data)
            elif self.mode == "bytes" and len(data) <= BYTEWISE_MAX:
                size = 1
            else:
                size = self.rng.choice((1, 2, 3, 7, 60, 500, 20000))
            try:
                self.sock.sendall(data[at:at + size])
            except OSError:
                break
            at += size
            if self.mode != "whole":
                self.receive(0.0001 if len(data) <= 500 else 0)  # the server gets a chance to read the piece alone

    def comparable(self):
        return wire.normal(self.stream, sort=self.exchange.sort, hide_sid=self.exchange.hide_sid,
                           keep_pings=self.exchange.keep_pings)

    def wait_for(self, expected):
        """Reads until as much came as is expected, the time is over or the peer closed."""
        limit = time.monotonic() + timing.LIMIT
        while (len(self.comparable()) < len(expected) and not self.closed
               and time.monotonic() < limit):
            self.receive(0.05)

    def wait_closed(self):
        limit = time.monotonic() + timing.LIMIT
        while not self.closed and time.monotonic() < limit:
            self.receive(0.05)

    def wait_quiet(self):
        last = -1
        while last != len(self.stream) and not self.closed:
            last = len(self.stream)
            self.receive(QUIET_SECONDS)

    def fence(self):
        """PING, and everything up to its PONG: nothing the server owed us can be missing after it.

        Returns False when no PONG came. The PONG and what follows it leave the stream.
        """
        before = wire.split(self.stream).count(b"PONG\r\n")
        try:
            self.sock.sendall(b"PING\r\n")
        except OSError:
            pass
        limit = time.monotonic() + timing.LIMIT
        while time.monotonic() < limit:
            messages = wire.split(self.stream)
            if messages.count(b"PONG\r\n") > before:
                last = len(messages) - 1 - messages[::-1].index(b"PONG\r\n")
                self.stream = b"".join(messages[:last])
                return True
            if self.closed:
                break
            self.receive(0.05)
        return False


# --- running -------------------------------------------------------------------------------------

class Result:
    """What one server did in one exchange."""

    def __init__(self):
        self.problems = []
        self.streams = {}
        self.states = {}

    def key(self):
        return (self.streams, self.states)


def run(exchange, target, mode):
    """Runs one exchange; every difference from the file is a problem."""
    address = target.address(exchange.group)
    if any(step.kind == "expect" and b" 503" in step.value for step in exchange.steps):
        target.wait_forgotten()  # a subscription of an earlier exchange would count as a responder
    rng = random.Random(zlib.crc32((exchange.name + mode).encode()))
    result, conns, expected = Result(), {}, {}

    def conn_of(name):
        if name not in conns:
            conns[name] = Player(address, exchange, rng, mode)
            expected[name] = b""
            if exchange.group.info is not None and conns[name].info != exchange.group.info:
                result.problems.append("%s INFO\n      want %s\n      got  %s" % (
                    name, exchange.group.info, conns[name].info))
        return conns[name]

    try:
        for step in exchange.steps:
            perform(step, conn_of, conns, expected, result)
            if step.kind == "drop":
                target.ended |= conns[step.conn].cids
                target.wait_forgotten()
        for name, conn in conns.items():
            finish(name, conn, expected[name], result)
    finally:
        end_all(conns.values())
        target.ended.update(*(conn.cids for conn in conns.values()))
    return result


def end_all(conns):
    """Ends the connections in order, so that the next exchange meets none of their subscriptions.

    A queue group still gives messages to a member whose end the server has not read yet (the real
    nats-server does so too). There is no pause after the server's own end on purpose: from then on
    a message to that member would be a loss.
    """
    for conn in conns:
        if not conn.closed:
            try:
                conn.sock.shutdown(socket.SHUT_WR)
            except OSError:
                pass
    for conn in conns:
        conn.wait_closed()
        conn.close()
    if any(not conn.ringbus and conn.exchange.group.config for conn in conns):
        timing.let_oracle_catch_up()  # it closes a connection before it stops counting it


def perform(step, conn_of, conns, expected, result):
    if step.kind == "wait":
        timing.pause(step.value)
        return
    if step.kind != "connect" or step.conn not in conns:
        conn = conn_of(step.conn)
    else:
        raise FormatError("%s is connected already" % step.conn)
    if step.kind == "send":
        # What was expected so far must be there first: it orders the work of several connections.
        for name, other in conns.items():
            other.wait_for(expected[name])
        conn.send(step.value.replace(REPLY, wire.last_reply(conn.stream)))
    elif step.kind == "expect":
        expected[step.conn] += step.value
    elif step.kind == "drop":
        for name, other in conns.items():
            other.wait_for(expected[name])
        received = conn.stream
        end_all([conn])
        conn.stream = received
        result.states[step.conn] = ("dropped", None)
    elif step.kind == "eof":
        conn.wait_for(expected[step.conn])
        conn.sock.shutdown(socket.SHUT_WR)
    elif step.kind == "state":
        result.states[step.conn] = step.value


def finish(name, conn, expected, result):
    """The end of a connection: all bytes are there, and it is open or closed as the file says."""
    want, detail = result.states.get(name, ("open", None))
    conn.wait_for(expected)
    if want == "closed":
        least, most = (float(part) for part in (detail or "0 inf").split())
        conn.wait_closed()
        if not conn.closed:
            result.problems.append("%s is open, want closed" % name)
        elif not least <= conn.closed_after <= timing.bound(most):
            result.problems.append("%s closed after %.2f s, want %s" % (
                name, conn.closed_after, detail))
    elif want == "open" and not conn.fence():
        result.problems.append("%s does not answer PING at the end" % name)
    if want != "dropped":
        result.states[name] = ("closed" if conn.closed else "open", None)
    result.streams[name] = conn.comparable()
    if result.streams[name] != expected:
        result.problems.append("%s received\n      want %s\n      got  %s" % (
            name, shorten(expected), shorten(result.streams[name])))


def shorten(data):
    text = " | ".join(encode(data))
    return text if len(text) <= 1500 else text[:1500] + "..."


class Target:
    """A server under test: a binary that is started per group, or a fixed address."""

    def __init__(self, label, binary=None, address=None):
        self.label, self.binary, self.fixed = label, binary, address
        self.ringbus = binary is not None and servers.is_ringbus(binary)
        if address and not address[0].startswith("127."):
            wire.INFO_ADDRESSES += ("host", "client_ip")
        self.group, self.server = None, None
        self.ended = set()  # client ids

    def address(self, group):
        """Where `group` can run, None when this target cannot serve it."""
        if self.fixed:
            return self.fixed if not group.config else None
        if self.group is not group:
            self.stop()
            config = list(group.config) + (group.ringbus_config if self.ringbus else [])
            self.server = servers.Server(self.binary, ["-m", "-1"], servers.patient("\n".join(config) + "\n")).start()
            self.group, self.ended = group, set()
        return self.server.address

    def wait_forgotten(self):
        """Until the subscriptions of ended connections are gone: a shard closes a connection first, and tells the others then."""
        def gone():
            page = self.server.page("/subsz?subs=1&limit=100000")
            return not any(sub["cid"] in self.ended for sub in page.get("subscriptions_list") or ())

        if self.fixed:
            timing.let_oracle_catch_up()  # its monitor is not known
        elif not timing.until(gone):
            raise servers.ServerError("subscriptions of ended connections stay")

    def stop(self):
        if self.server is not None:
            self.server.stop()
        self.server, self.group = None, None


def modes_of(exchange, target):
    if exchange.whole_only or (exchange.oracle_whole and not target.ringbus):
        return MODES[:1]
    return MODES


def check(exchange, target, oracle):
    """All modes against all servers; the problems, each with the server and mode it belongs to."""
    problems = []
    for mode in modes_of(exchange, target):
        result = run(exchange, target, mode)
        problems += ["%s, %s: %s" % (target.label, mode, p) for p in result.problems]
        if oracle is None or exchange.differs or oracle.address(exchange.group) is None:
            continue
        if mode != MODES[0] and exchange.oracle_whole:
            continue
        reference = run(exchange, oracle, mode)
        if reference.problems:  # nats-server has races of its own
            reference = run(exchange, oracle, mode)
        problems += ["%s, %s: %s" % (oracle.label, mode, p) for p in reference.problems]
        if not result.problems and result.key() != reference.key():
            problems.append("%s and %s differ, %s" % (target.label, oracle.label, mode))
    return problems


# --- recording -----------------------------------------------------------------------------------

def record(chosen, target):
    """Replaces the expected bytes and states of an exchange in its file by what `target` does."""
    path, inserts, drops = chosen.path, {}, set()
    exchanges, lines = read_file(path)  # earlier recordings have moved its lines
    exchange = next(one for one in exchanges if (one.group.name, one.name) == (chosen.group.name, chosen.name))
    record_one(exchange, target.address(chosen.group), inserts, drops)
    output = []
    for number, line in enumerate(lines):
        if number not in drops:
            output.append(line)
        output += inserts.get(number, [])
    with open(path, "w", encoding="utf-8") as file:
        file.write("\n".join(output))


class Recording:
    """The connections of one exchange while it is recorded."""

    def __init__(self, exchange, address):
        self.exchange, self.address = exchange, address
        self.rng = random.Random(1)
        self.conns, self.shown = {}, {}

    def conn(self, name):
        if name not in self.conns:
            self.conns[name] = Player(self.address, self.exchange, self.rng, "whole")
            self.shown[name] = 0
        return self.conns[name]

    def new_lines(self):
        """What came since the last call, as lines of an exchange file."""
        lines = []
        for conn in self.conns.values():
            conn.wait_quiet()
        for name, conn in sorted(self.conns.items()):
            new = conn.comparable()[self.shown[name]:]
            self.shown[name] += len(new)
            mark = "< " if name == "A" else name + "< "
            lines += [(mark + text).rstrip() for text in encode(new)]
        return lines

    def states(self, stated):
        lines = []
        for name, conn in sorted(self.conns.items()):
            if name not in stated and (name == "A" or conn.closed):
                word = "closed" if conn.closed else "open"
                lines.append(word if name == "A" else name + " " + word)
        return lines


def record_step(recording, step):
    if step.kind == "wait":
        timing.pause(step.value)
        return
    conn = recording.conn(step.conn)
    if step.kind == "send":
        conn.send(step.value.replace(REPLY, wire.last_reply(conn.stream)))
    elif step.kind == "drop":
        conn.close()
        conn.closed = True
    elif step.kind == "eof":
        conn.sock.shutdown(socket.SHUT_WR)


def continues(step, following):
    """Whether `following` comes at once, without waiting for answers to `step`."""
    return (step.conn == following.conn and step.kind == "send"
            and following.kind in ("send", "eof"))


def record_one(exchange, address, inserts, drops):
    recording = Recording(exchange, address)
    kept = {step.conn for _, step in exchange.lines
            if step.kind == "drop" or step.kind == "state" and step.value[1]}
    active = [(n, s) for n, s in exchange.lines if s.kind not in ("expect", "state")]
    drops |= {n for n, s in exchange.lines if s.kind == "expect" or
              s.kind == "state" and not s.value[1]}
    for place, (number, step) in enumerate(active):
        if place + 1 < len(active) and active[place + 1][1].kind == step.kind == "send" \
                and active[place + 1][1].conn == step.conn:
            active[place + 1][1].value = step.value + active[place + 1][1].value
            continue
        record_step(recording, step)
        following = active[place + 1][1] if place + 1 < len(active) else None
        if following is None:
            for _, state in exchange.lines:
                if state.kind == "state" and state.value[1]:
                    recording.conn(state.conn).wait_closed()
        if following is None or not continues(step, following):
            inserts.setdefault(number, []).extend(recording.new_lines())
    inserts.setdefault(active[-1][0], []).extend(recording.states(kept))
    for conn in recording.conns.values():
        conn.close()
