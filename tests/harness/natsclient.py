"""The NATS client of all tests. A test reads from it in one of three ways:

  as text          all that came, in a form that is compared with recordings; the end of the connection is a part of it
  in order         one line or message after the other; the end of the connection or of the time is an OSError
  by subscription  `got` has the (subject, reply, headers and body) of each sid, and the -ERR lines as "errors"
"""

import collections
import contextlib
import itertools
import json
import select
import socket
import ssl
import time

from harness import ports, timing, wire

Delivery = collections.namedtuple("Delivery", "subject reply head body")
_numbers = itertools.count()


class Client:
    """Connects, reads INFO and, with `tls`, makes the handshake: after INFO, or with `first` before it.

    `sock` is a connection to use instead of a new one. `error` is what ended the connection, in few words that are the same for every
    server; a `strict` client raises instead. One that `lingers` closes only when the server has, and so has forgotten it.
    """

    def __init__(self, address, tls=None, first=False, name="localhost", seconds=timing.LIMIT, before=b"", receive_bytes=None,
                 sock=None, strict=False, lingers=False):
        self.sock = sock or ports.connect(address, seconds, receive_bytes)
        self.strict, self.lingers = strict, lingers
        self._data, self._at, self.error, self.info = b"", 0, None, None
        if before:
            self.sock.sendall(before)
        if tls is not None and first:
            self.handshake(tls, name)
        if self.error is None:
            self.read_info()
        if tls is not None and not first and self.error is None:
            self.handshake(tls, name)
        if strict and (self.error or self.info is None):
            raise ConnectionError(self.error or "no INFO in %r" % self.stream[:100])
        self.got, self.marks, self.infos = {}, set(), [self.info]
        self.node = self.user = self.admitted = None  # see try_login()

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.close()

    def close(self):
        if self.lingers:
            with contextlib.suppress(OSError):
                self.sock.shutdown(socket.SHUT_WR)
                while self.sock.recv(1 << 18):
                    pass
        self.sock.close()

    @property
    def stream(self):
        """What has come and is not taken yet."""
        return self._data[self._at:]

    @stream.setter
    def stream(self, data):
        self._data, self._at = data, 0

    def handshake(self, tls, name):
        try:
            self.sock = tls.wrap_socket(self.sock, server_hostname=name)
        except ssl.SSLCertVerificationError:
            self.error = "server's certificate refused"
        except (ssl.SSLError, ConnectionError):
            self.error = "handshake refused"
        except TimeoutError:
            self.error = "handshake timed out"

    def read_info(self):
        while self.strict and b"\r\n" not in self.stream:
            self.fill()
        self.receive_until(lambda stream: b"\r\n" in stream)
        if self.stream.startswith(b"INFO "):
            line, _, self.stream = self.stream.partition(b"\r\n")
            self.info = json.loads(line[5:])

    def _ended(self, error):
        self.error = self.error or ("closed by alert" if "ALERT" in str(error) else "closed")

    # ---- sending

    def send(self, data):
        try:
            self.sock.sendall(data)
        except OSError as error:
            if self.strict:
                raise
            self._ended(error)

    def hello(self, **fields):
        self.send(b"CONNECT %s\r\n" % json.dumps({"verbose": False, **fields}).encode())

    def sub(self, sid, subject, queue=""):
        self.send(b"SUB %s %s %s\r\n" % (subject.encode(), queue.encode(), sid.encode()))

    def unsub(self, sid):
        self.send(b"UNSUB %s\r\n" % sid.encode())

    def pub(self, subject, body=b"", reply="", headers=None):
        """`headers`: a dictionary, pairs, or bytes as they shall be sent."""
        body = body.encode() if isinstance(body, str) else body
        if headers is None:
            self.send(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), reply.encode(), len(body), body))
            return
        if not isinstance(headers, bytes):
            pairs = headers.items() if isinstance(headers, dict) else headers
            headers = ("NATS/1.0\r\n%s\r\n" % "".join("%s: %s\r\n" % (name, value) for name, value in pairs)).encode()
        self.send(b"HPUB %s %s %d %d\r\n%s%s\r\n" % (subject.encode(), reply.encode(), len(headers), len(headers) + len(body), headers, body))

    # ---- reading as text

    def receive(self, seconds):
        """One read; False when nothing comes or nothing will. Later sends keep their own timeout."""
        before = self.sock.gettimeout()
        self.sock.settimeout(seconds)
        try:
            self.fill()
        except (TimeoutError, ssl.SSLWantReadError):
            return False
        except OSError as error:
            self._ended(error)
            return False
        finally:
            with contextlib.suppress(OSError):  # another thread may have closed it
                self.sock.settimeout(before)
        return True

    def receive_until(self, enough, seconds=timing.LIMIT):
        while not enough(self.stream):
            if not self.receive(seconds):
                return False
        return True

    def pump(self, data, want, seconds=timing.LIMIT):
        """Sends `data` in pieces of many sizes and reads meanwhile, until `want` bytes came."""
        limit = time.monotonic() + seconds
        sizes = itertools.chain((1, 2, 3, 100, 5000, 40000), itertools.repeat(1 << 18))
        self.sock.setblocking(False)
        piece, at = data[:1], 0
        while (at < len(data) or len(self.stream) < want) and time.monotonic() < limit:
            moved = False
            if at < len(data):
                try: # the same piece again until it went, as TLS demands
                    sent = self.sock.send(piece)
                    at += sent
                    piece, moved = data[at:at + next(sizes)], True
                except (ssl.SSLWantReadError, ssl.SSLWantWriteError, BlockingIOError):
                    pass
            try:
                part = self.sock.recv(1 << 18)
                self.stream += part
                moved = True
                if not part:
                    break
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError, BlockingIOError):
                pass
            if not moved:
                select.select([self.sock], [self.sock] if at < len(data) else [], [], 0.01)
        self.sock.setblocking(True)

    def ping(self, seconds=timing.LIMIT):
        """PING, and all that came up to its PONG; what ended the connection when there is none."""
        self.send(b"PING\r\n")
        self.receive_until(lambda stream: b"PONG\r\n" in wire.split(stream), seconds)
        return self.take()

    def take(self):
        stream, self.stream = self.stream, b""
        text = wire.normal(stream).decode("latin-1")
        return text + " [%s]" % self.error if self.error else text

    def connect(self, seconds=timing.LIMIT, **fields):
        """CONNECT and PING: what came."""
        fields.setdefault("verbose", False)
        fields.setdefault("pedantic", False)
        self.send(b"CONNECT " + json.dumps(fields).encode() + b"\r\nPING\r\n")
        last = b"INFO " if fields.get("protocol") else b"PONG\r\n" # the INFO follows the first PONG
        self.receive_until(lambda stream: any(message.startswith(last) and message.endswith(b"\n")
                                              for message in wire.split(stream)), seconds)
        return self.take()

    def rest(self, seconds=timing.LIMIT):
        """All that comes until the server closes or nothing came for so long."""
        while self.receive(seconds):
            pass
        return self.take()

    # ---- reading in order

    def fill(self):
        data = self.sock.recv(1 << 18)
        if not data:
            raise ConnectionError("closed by the server")
        self.stream += data

    def read(self, count):
        while len(self._data) - self._at < count:
            self.fill()
        self._at += count
        return self._data[self._at - count:self._at]

    def line(self):
        while (end := self._data.find(b"\r\n", self._at)) < 0:
            self.fill()
        line, self._at = self._data[self._at:end], end + 2
        return line

    def control(self):
        """The next line that is no PING; PINGs are answered."""
        while (line := self.line()) == b"PING":
            self.send(b"PONG\r\n")
        return line

    def _complete(self, line):
        """The message that begins with this line, or None. An -ERR is a ConnectionError."""
        if line.startswith(b"-ERR"):
            raise ConnectionError(line.decode())
        if not wire.is_delivery(line):
            return None
        verb, subject, _, *rest = line.decode().split()
        data = self.read(int(rest.pop()) + 2)
        size = int(rest.pop()) if verb == "HMSG" else 0
        return Delivery(subject, "".join(rest), data[:size], data[size:-2])

    def expect_message(self):
        """A message without headers, which must come next."""
        line = self.control()
        assert line.startswith(b"MSG ")
        return self._complete(line)

    def expect_pong(self):
        """Sends a PING, whose answer must come next."""
        self.send(b"PING\r\n")
        assert self.control() == b"PONG"

    def message(self):
        """The next message; other lines are skipped."""
        while (found := self._complete(self.control())) is None:
            pass
        return found

    def drain(self, data=b""):
        """Sends `data`, and drops all that comes until the server has dealt with it."""
        self.send(data + b"PING\r\n")
        while (line := self.line()) != b"PONG":
            self._complete(line)

    def subscribe(self, *subjects):
        """With the sids 1, 2, ...; drained."""
        self.drain(b"".join(b"SUB %s %d\r\n" % (subject.encode(), sid) for sid, subject in enumerate(subjects, 1)))

    def last_words(self):
        """What comes until the server ends the connection."""
        with contextlib.suppress(ConnectionError):
            while True:
                self.fill()
        return self.stream

    # ---- reading by subscription

    def take_all(self):
        """Sorts what came by subscription."""
        *messages, self.stream = wire.split(self.stream)
        for message in messages:
            match = wire.HMSG.match(message) or wire.MSG.match(message)
            if match is None:
                if message.startswith(b"INFO "):
                    self.infos.append(json.loads(message[5:]))
                elif message == b"PING\r\n":
                    self.send(b"PONG\r\n")
                elif message == b"PONG\r\n":
                    self.marks.add("pong")
                elif message.startswith(b"-ERR"):
                    self.got.setdefault("errors", []).append(message.decode().strip())
                continue
            subject, sid, reply = (match.group(at).decode() if match.group(at) else "" for at in (2, 3, 4))
            body = message[match.end():-2].decode("latin-1")
            if sid == "mark":
                self.marks.add(subject)
            else:
                self.got.setdefault(sid, []).append((subject, reply, body))

    def wait(self, enough, seconds=timing.LIMIT):
        """Reads until enough(self); False when the time is over or the connection ended."""
        limit = time.monotonic() + seconds
        self.take_all()
        while not enough(self):
            left = limit - time.monotonic()
            if left <= 0 or self.error:
                return False
            self.receive(min(left, 0.5))
            self.take_all()
        return True

    def flush(self, seconds=timing.LIMIT):
        assert self.answers(seconds), "no PONG from %s: %s" % (self.node and self.node.name, self.error)

    def answers(self, seconds=timing.LIMIT):
        """Whether a PING is answered; all that came before has been read then."""
        self.marks.discard("pong")
        self.send(b"PING\r\n")
        self.error = None  # the server may have sent its reason before it closed
        return self.wait(lambda _: "pong" in self.marks, seconds)

    def errors(self):
        """The -ERR lines since the last call."""
        self.answers()
        return self.got.pop("errors", [])

    def end(self):
        """The -ERR lines until the server closes the connection."""
        self.error = None
        self.wait(lambda _: False)
        assert self.error, "the connection stays open"
        return self.got.pop("errors", [])

    def gather(self, subject, body, enough, seconds=timing.LIMIT):
        """The answers to a request, once there are enough of them or the time is over."""
        inbox = "_INBOX.%d" % next(_numbers)
        self.sub(inbox, inbox)
        self.pub(subject, body if isinstance(body, (bytes, str)) else json.dumps(body), inbox)
        self.wait(lambda _: enough(self.bodies(inbox)), seconds)
        self.unsub(inbox)
        return self.bodies(inbox)

    def request(self, subject, body=""):
        answers = self.gather(subject, body, len)
        assert answers, "no answer to %s: %s %s" % (subject, self.error, self.got.get("errors"))
        return answers[0]

    def ask(self, subject, body="", seconds=timing.LIMIT):
        """The answer as a document; without one, an error with the code 503."""
        answer = past_headers((self.gather(subject, body, len, seconds) or [""])[0])
        return json.loads(answer) if answer.startswith("{") else {"error": {"code": 503, "err_code": 503}}

    def bodies(self, sid):
        return [body for _, _, body in self.got.get(sid, ())]

    def subjects(self, sid):
        return [subject for subject, _, _ in self.got.get(sid, ())]


def past_headers(answer):
    """The body of an answer that begins with headers. One with a status stays whole."""
    return answer.partition("\r\n\r\n")[2] if answer.startswith("NATS/1.0\r\n") else answer


def connected(address, options='{"verbose":false}', **how):
    """A strict client that has sent CONNECT with this text."""
    client = Client(address, strict=True, **how)
    client.send(b"CONNECT %s\r\n" % options.encode())
    return client


def try_login(node, user=None, waits=True, **fields):
    """`user`: a name that is also the password, or one of tokens.py. If the client `waits` for the verdict, that is in `admitted`."""
    client = Client(node.address)
    client.node, client.user = node, user
    proof = {"user": user, "pass": user} if isinstance(user, str) else user.login(client.info.get("nonce")) if user else {}
    client.hello(**{"headers": True, "no_responders": True, "protocol": 1, **proof, **fields})
    if waits:
        client.admitted = client.answers()
    return client


def logged_in(node, user="a", **fields):
    """A client that is admitted, and listens for the marks of sync()."""
    client = try_login(node, user or None, waits=False, **fields)
    client.sub("mark", "mark.*.*")
    client.flush()
    return client


def sync(clients, seconds=timing.LIMIT):
    """Everything that each client asked of its node is known to all nodes, and what they published has arrived. Clients of one account."""
    number = next(_numbers)
    for client in clients:
        client.flush(seconds)
    limit = time.monotonic() + seconds
    missing = {(at, to) for at in range(len(clients)) for to in range(len(clients))}
    while missing:
        if time.monotonic() > limit:
            raise AssertionError("no message of account %s from %s" % (clients[0].user, ", ".join(
                "%s to %s" % (clients[at].node.name, clients[to].node.name) for at, to in sorted(missing))))
        for at in {at for at, _ in missing}:
            clients[at].pub("mark.%d.%d" % (number, at))
        for to in {to for _, to in missing}:
            wanted = {"mark.%d.%d" % (number, at) for at, other in missing if other == to}
            clients[to].wait(lambda client, wanted=wanted: wanted <= client.marks, 0.2)
        missing = {(at, to) for at, to in missing if "mark.%d.%d" % (number, at) not in clients[to].marks}


def round_trip(address):
    """A message through a fresh pair of connections: the server works. Returns the seconds."""
    start = time.monotonic()
    with connected(address) as receiver, connected(address) as sender:
        receiver.send(b"SUB round.trip 1\r\n")
        receiver.expect_pong()
        sender.send(b"PUB round.trip 5\r\nhello\r\n")
        assert receiver.expect_message().body == b"hello", "a message is damaged"
    return time.monotonic() - start


def settle(clients, between=lambda: None):
    """Returns when all that these clients have caused so far is in their streams.

    A shard knows all that another one did before it answered a client (docs/internals/shards.md, "Order"). So each round of PINGs takes a
    message one shard further: from the publisher to a receiver, back with a report or an answer, and to whoever listens for that.
    `between` does the same for the routes of a cluster."""
    for _ in range(4):
        clients = [client for client in clients if client.error is None and client.sock.fileno() >= 0]
        for client in clients:
            client.send(b"PING\r\n")
        for client in clients:
            if client.receive_until(lambda stream: b"PONG\r\n" in wire.split(stream)):
                client.stream = b"".join(message for message in wire.split(client.stream) if message != b"PONG\r\n")
        between()
        if any("ringbus" not in client.info for client in clients):
            timing.let_oracle_catch_up()


def tls(ca=None, cert=None, key=None, low=None, high=None, ciphers=None):
    """A client context; without `ca` the server is taken as it is."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = ca is not None
    context.verify_mode = ssl.CERT_REQUIRED if ca else ssl.CERT_NONE
    if ca:
        context.load_verify_locations(ca)
    if cert:
        context.load_cert_chain(cert, key or cert.replace(".pem", "-key.pem"))
    if low:
        context.minimum_version = low
    if high:
        context.maximum_version = high
    if ciphers:
        context.set_ciphers(ciphers)
    return context
