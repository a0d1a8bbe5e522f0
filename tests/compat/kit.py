"""What the checks share: start a server or three, speak the NATS protocol to them, read their monitors."""
import base64, collections, contextlib, hashlib, http.client, itertools, json, os, shutil, signal, socket, subprocess, sys, tempfile, time

import s3

RELEASE = "7a3c307"
HERE = os.path.dirname(os.path.abspath(__file__))
LIMIT = 120  # seconds for anything that must happen; shorter times only say when a request is sent again
TIMED = os.environ.get("RINGBUS_CHECKS") in ("timed", "all")  # docs/internals/testing.md
Message = collections.namedtuple("Message", "subject reply headers body")

signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are ended and folders removed


class Refused(Exception):
    """The server answered with an error."""


class Server:
    """A server on loopback. `text` is its configuration; @DIR@ in it and in `args` is its folder, and @BUCKET@ names store/bucket there."""

    def __init__(self, binary, text="", args=(), folder=None, timeout=LIMIT):
        self.own = folder is None
        self.dir = folder or tempfile.mkdtemp(prefix="compat-")
        self.binary, self.timeout = binary, timeout
        self.log = os.path.join(self.dir, "server.log")
        self.args = [a.replace("@DIR@", self.dir) for a in args]
        self.process = None
        if text is not None:
            path = os.path.join(self.dir, "server.conf")
            with open(path, "w") as f:
                f.write(s3.fill_in(text, os.path.join(self.dir, "store", "bucket")).replace("@DIR@", self.dir))
            self.args += ["-c", path]
        try:
            self.start()
        except BaseException as error:
            self.__exit__(error)
            raise

    def start(self):
        ports = os.path.join(self.dir, "ports")
        shutil.rmtree(ports, ignore_errors=True)
        os.mkdir(ports)
        command = [self.binary, "-a", "127.0.0.1", "-p", "-1", "-ports_file_dir", ports, *self.args]
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT, cwd=self.dir)
        end = time.monotonic() + self.timeout
        while time.monotonic() < end:
            names = [n for n in os.listdir(ports) if n.endswith(".ports") and os.path.getsize(os.path.join(ports, n))]  # nats-server's is empty at first
            if names:
                with open(os.path.join(ports, names[0])) as f:
                    self.urls = json.load(f)
                self.port = self.port_of("nats")
                return
            if self.process.poll() is not None:
                break
            time.sleep(0.01)
        raise Refused("the server did not start: " + self.tail())

    def port_of(self, kind):
        return int(self.urls[kind][0].rsplit(":", 1)[1])

    def tail(self):
        with open(self.log, errors="replace") as f:
            lines = f.read().splitlines()
        return " / ".join([l for l in lines if "[FTL]" in l or "[ERR]" in l][-3:] or lines[-3:])

    def runs(self):
        return self.process.poll() is None

    def get(self, page):
        """Status, content type and body of a page of the monitor."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port_of("monitoring"), timeout=LIMIT)
        try:
            connection.request("GET", page)
            answer = connection.getresponse()
            return answer.status, (answer.getheader("Content-Type") or "").split(";")[0], answer.read().decode()
        finally:
            connection.close()

    def document(self, page):
        return json.loads(self.get(page)[2])

    def findings(self, kind):
        """What the findings of that kind are about."""
        lines = [line for line in self.get("/metrics")[2].splitlines() if line.startswith("ringbus_finding{") and 'kind="%s"' % kind in line]
        return {line.split('about="')[1].split('"')[0] for line in lines}

    def end(self, how=signal.SIGTERM):
        if self.process.poll() is None:
            self.process.send_signal(how)
            try:
                self.process.wait(LIMIT)
            except subprocess.TimeoutExpired:
                subprocess.run([os.path.join(HERE, "../support/stacks.sh"), str(self.process.pid)], check=False)
                self.process.kill()
                self.process.wait(LIMIT)
                raise Refused("the server did not end within %d s of signal %d" % (LIMIT, how)) from None
        expect(self.process.returncode in (0, -signal.SIGKILL), "the server ended with code %d: %s" % (self.process.returncode, self.tail()))
        return self.process.returncode

    def __enter__(self):
        return self

    def __exit__(self, error=None, *_):
        try:
            if self.process and error is None:
                self.end()
        finally:
            if self.process and self.process.poll() is None:
                self.process.kill()
                self.process.wait(LIMIT)
            if self.own:
                shutil.rmtree(self.dir, ignore_errors=True)


class Client:
    def __init__(self, port, timeout=LIMIT, **connect):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout)
        self.buffer, self.at, self.timeout = b"", 0, timeout
        self.info = json.loads(self.line()[5:])
        options = dict(verbose=False, pedantic=False, lang="compat", version="1", protocol=1, headers=True, no_responders=True, echo=True)
        options.update(connect)
        self.send(b"CONNECT " + json.dumps(options).encode() + b"\r\n")
        self.numbers, self.queues, self.answers = itertools.count(1), {}, {}
        self.inbox = "_INBOX.%s" % os.urandom(8).hex()
        self.send(b"SUB %s.* 0\r\n" % self.inbox.encode())
        self.flush()

    def close(self):
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def send(self, data):
        self.socket.sendall(data)

    def more(self):
        got = self.socket.recv(1 << 20)
        if not got:
            raise EOFError("the server closed the connection")
        self.buffer = self.buffer[self.at:] + got
        self.at = 0

    def line(self):
        while True:
            end = self.buffer.find(b"\r\n", self.at)
            if end >= 0:
                line, self.at = self.buffer[self.at:end], end + 2
                return line
            self.more()

    def read(self, count):
        while len(self.buffer) - self.at < count + 2:
            self.more()
        data = self.buffer[self.at:self.at + count]
        self.at += count + 2
        return data

    def step(self):
        """Takes one thing the server says; True for a PONG."""
        line = self.line()
        word = line[:4].upper()
        if word == b"PING":
            self.send(b"PONG\r\n")
        elif word == b"PONG":
            return True
        elif word == b"-ERR":
            raise Refused(line.decode())
        elif word in (b"MSG ", b"HMSG"):
            parts = line.decode().split(" ")
            total = int(parts[-1])
            data = self.read(total)
            heads = int(parts[-2]) if word == b"HMSG" else 0
            rest = parts[3:-2] if heads else parts[3:-1]
            message = Message(parts[1], rest[0] if rest else None, data[:heads], data[heads:])
            if parts[2] == "0":
                self.answers[message.subject[len(self.inbox) + 1:]] = message
            elif parts[2] in self.queues:
                self.queues[parts[2]].append(message)
        return False

    def flush(self):
        self.send(b"PING\r\n")
        while not self.step():
            pass

    def publish(self, subject, body=b"", headers=None, reply=""):
        self.send(self.frame(subject, body, headers, reply))

    @staticmethod
    def frame(subject, body=b"", headers=None, reply=""):
        body = body.encode() if isinstance(body, str) else body
        if headers is None:
            return b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), reply.encode(), len(body), body)
        pairs = headers.items() if isinstance(headers, dict) else headers
        head = b"NATS/1.0\r\n" + b"".join(b"%s: %s\r\n" % (k.encode(), v.encode()) for k, v in pairs) + b"\r\n"
        return b"HPUB %s %s %d %d\r\n%s%s\r\n" % (subject.encode(), reply.encode(), len(head), len(head) + len(body), head, body)

    def subscribe(self, subject, queue=""):
        sid = str(next(self.numbers))
        self.queues[sid] = collections.deque()
        self.send(b"SUB %s %s %s\r\n" % (subject.encode(), queue.encode(), sid.encode()))
        self.flush()
        return sid

    def unsubscribe(self, sid):
        self.send(b"UNSUB %s\r\n" % sid.encode())
        return self.queues.pop(sid)

    def wait(self, sid, count, seconds=LIMIT):
        """What came for a subscription, `count` messages at least unless time is up."""
        end = time.monotonic() + seconds
        queue = self.queues[sid]
        try:
            while len(queue) < count and time.monotonic() < end:
                self.socket.settimeout(max(0.001, end - time.monotonic()))
                try:
                    self.step()
                except socket.timeout:
                    break
        finally:
            self.socket.settimeout(self.timeout)
        return list(queue)

    def ask(self, requests, window=256):
        """Many requests (subject, body[, headers]) at once; their answers in order."""
        out = []
        for at in range(0, len(requests), window):
            named = {str(next(self.numbers)): request for request in requests[at:at + window]}
            self.send(b"".join(self.frame(*request, reply="%s.%s" % (self.inbox, name)) for name, request in named.items()))
            out += map(self.answer, named)
        return out

    def answer(self, name):
        while name not in self.answers:
            self.step()
        return self.answers.pop(name)

    def request(self, subject, body=b"", headers=None):
        return self.ask([(subject, body, headers)])[0]

    def js(self, what, body=None):
        """A request to the JetStream API; an error in the answer is raised."""
        answer = self.request("$JS.API." + what, b"" if body is None else json.dumps(body))
        if not answer.body:
            raise Refused("%s: %s" % (what, answer.headers.decode().strip() or "empty answer"))
        document = json.loads(answer.body)
        if "error" in document:
            raise Refused("%s: %s" % (what, document["error"].get("description")))
        return document

    def store(self, messages):
        """Publishes (subject, body[, headers]) to streams and waits until all are stored."""
        acks = []
        for answer in self.ask(messages):
            ack = json.loads(answer.body) if answer.body else {"error": {"description": answer.headers.decode().strip()}}
            if "error" in ack:
                raise Refused("publish: %s" % ack["error"].get("description"))
            acks.append(ack)
        return acks


def expect(good, text):
    if not good:
        raise Refused(text)


def until(attempt, seconds=LIMIT):
    """Repeats `attempt` until it raises nothing; when time is up, its last error is raised."""
    end = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except (Refused, OSError, EOFError):
            if time.monotonic() >= end:
                raise
        time.sleep(0.05)


def held_port():
    """A socket that is bound and does not listen: a server may listen at its port, and the kernel gives the port to nobody else."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder


class Cluster:
    """Three servers on loopback, each in a folder of its name below `folder`. In `text`, @NAME@, @PORT@, @ROUTES@ and @BUCKET@ are filled in."""

    SHARDS = {"n1": 1, "n2": 2, "n3": 2}
    TEXT = """server_name: @NAME@
server_tags: [ @NAME@ ]
http: "127.0.0.1:-1"
jetstream { store_dir: "@DIR@/store" }
cluster { name: C, listen: "127.0.0.1:@PORT@", authorization { user: route, password: secret, timeout: 20 }, routes: [ @ROUTES@ ] }
authorization { timeout: 60 }
accounts {
  APP { jetstream: enabled, users: [ { user: app, password: app } ] }
  TEAM { jetstream { max_mem: 64M, max_file: 1G }, users: [ { user: team, password: team } ] }
  SYS { users: [ { user: sys, password: sys } ] }
}
system_account: SYS
"""

    def __init__(self, binary, text=TEXT, folder=None, shards=SHARDS):
        self.own = folder is None
        self.dir = folder or tempfile.mkdtemp(prefix="compat-")
        self.holders, self.servers = {name: held_port() for name in shards}, {}
        ports = {name: str(holder.getsockname()[1]) for name, holder in self.holders.items()}
        routes = ", ".join('"nats://route:secret@127.0.0.1:%s"' % port for port in ports.values())
        text = s3.fill_in(text, os.path.join(self.dir, "bucket"))
        try:
            for name, count in shards.items():
                os.makedirs(os.path.join(self.dir, name), exist_ok=True)
                filled = text.replace("@NAME@", name).replace("@PORT@", ports[name]).replace("@ROUTES@", routes)
                self.servers[name] = Server(binary, filled, ("-shards", str(count)), os.path.join(self.dir, name))
        except BaseException as error:
            self.__exit__(error)
            raise

    def __enter__(self):
        return self

    def __exit__(self, error=None, *_):
        with contextlib.ExitStack() as later:  # each step runs, whichever fails
            if self.own:
                later.callback(shutil.rmtree, self.dir, ignore_errors=True)
            for holder in self.holders.values():
                later.callback(holder.close)
            for server in self.servers.values():
                later.callback(server.__exit__, error)

    def client(self, name, user="app", timeout=LIMIT):
        return Client(self.servers[name].port, timeout, user=user, **{"pass": user})

    def js(self, name, what, body=None, user="app"):
        """A request that may be repeated, until a leader answers it."""
        def attempt():
            with self.client(name, user, 2) as c:
                return c.js(what, body)
        return until(attempt)

    def replicas(self):
        """What each server says of its own replicas: {(account, stream): {server: its entry in /jsz}}."""
        found = {}
        for name, server in self.servers.items():
            for account in server.document("/jsz?accounts=1&streams=1&config=1").get("account_details") or []:
                for one in account.get("stream_detail") or []:
                    found.setdefault((account["name"], one["name"]), {})[name] = one
        return found

    def whole(self, busy=False):
        """Raises unless all servers are healthy and each stream has a leader and its replicas; these agree, unless clients are `busy`."""
        for name, server in self.servers.items():
            expect(server.runs(), "%s has ended: %s" % (name, server.tail()))
            status, _, body = server.get("/healthz")
            expect(status == 200, "%s is not healthy: %s" % (name, body.strip()))
        replicas = self.replicas()
        for key, held in replicas.items():
            where = " > ".join(key)
            leaders = {(one.get("cluster") or {}).get("leader") for one in held.values()}
            expect(len(leaders) == 1 and leaders <= set(held), "%s: its replicas name the leaders %s" % (where, sorted(leaders, key=str)))
            leader = held[leaders.pop()]
            expect(len(held) == leader["config"]["num_replicas"], "%s has replicas on %s" % (where, sorted(held)))
            expect(all(r.get("current") for r in leader["cluster"].get("replicas") or []), "%s: a replica is not current" % where)
            states = {name: [one["state"][k] for k in ("messages", "first_seq", "last_seq", "consumer_count")] for name, one in held.items()}
            expect(busy or len(set(map(tuple, states.values()))) == 1, "%s: messages, first, last, consumers are %s" % (where, states))
        return replicas

    def settle(self, busy=False):
        return until(lambda: self.whole(busy))

    def lead(self, name, busy=False):
        """Makes this server the leader of each stream of which it has a replica."""
        def attempt():
            others = [key for key, held in self.whole(busy).items() if name in held and held[name]["cluster"]["leader"] != name]
            for account, stream in others:
                with self.client(name, account.lower(), 2) as c:
                    c.js("STREAM.LEADER.STEPDOWN." + stream, dict(placement=dict(preferred=name)))
            expect(not others, "%s does not become the leader of %s" % (name, others))
        until(attempt)

    def end(self, how=signal.SIGTERM):
        """Ends all servers at the same time."""
        for server in self.servers.values():
            if server.runs():
                server.process.send_signal(how)
        for server in self.servers.values():
            server.process.wait(LIMIT)
            server.end()


def names(client, what, key):
    """All names of a paged list."""
    found = []
    while True:
        page = client.js(what, {"offset": len(found)})
        found += page.get(key) or []
        if not page.get(key) or len(found) >= page["total"]:
            return found


def digest(*parts):
    h = hashlib.sha256()
    for part in parts:
        h.update(b"%d:" % len(part) + part)
    return h.hexdigest()[:16]


def unbase64(text):
    return base64.b64decode(text or "")
