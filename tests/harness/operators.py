"""Servers in operator mode, and clients that log in by JWT."""

import itertools
import json
import os
import tempfile

from harness import leaves, peers, timing, tokens
from harness.checks import expect

VIOLATION = ["-ERR 'Authorization Violation'"]
_inboxes = itertools.count()


class Client(peers.Client):
    """`user`: one of tokens.py, or None. The login may be refused."""

    def log_in(self, fields):
        self.begin(fields)
        self.admitted = self.answers()

    def begin(self, fields):
        login = self.user.login(self.info.get("nonce")) if self.user else {}
        self.send(b"CONNECT %s\r\n" % json.dumps(login | fields).encode())

    def answers(self):
        """Whether a PING is answered; all that came before has been read then."""
        self.marks.discard("pong")
        self.send(b"PING\r\n")
        self.error = None  # the server may have sent its reason before it closed
        return self.wait(lambda _: "pong" in self.marks)

    def errors(self):
        """The -ERR lines since the last call."""
        self.answers()
        return self.got.pop("errors", [])

    def end(self):
        """The -ERR lines until the server closes the connection."""
        self.error = None
        self.wait(lambda _: False)
        expect(self.error, "the connection stays open")
        return self.got.pop("errors", [])

    def gather(self, subject, body, enough, seconds=timing.LIMIT):
        """The answers to a request, once there are enough of them or the time is over."""
        inbox = "_INBOX.%d" % next(_inboxes)
        self.sub(inbox, inbox)
        self.pub(subject, body if isinstance(body, bytes) else (body if isinstance(body, str) else json.dumps(body)).encode(), inbox)
        self.wait(lambda _: enough(self.bodies(inbox)), seconds)
        self.send(b"UNSUB %s\r\n" % inbox.encode())
        return self.bodies(inbox)

    def request(self, subject, body=""):
        answers = self.gather(subject, body, len)
        expect(answers, "no answer to %s: %s %s" % (subject, self.error, self.got.get("errors")))
        return answers[0]

    def ask(self, subject, body="", seconds=timing.LIMIT):
        """The answer as a document; without one, an error with the code 503."""
        answer = (self.gather(subject, body, len, seconds) or [""])[0]
        return json.loads(answer) if answer.startswith("{") else {"error": {"code": 503, "err_code": 503}}

    def bodies(self, sid):
        return [body for _, _, body in self.got.get(sid, ())]

    def subjects(self, sid):
        return [subject for subject, _, _ in self.got.get(sid, ())]


def reaches(sender, receiver, subject, heard_as=None):
    """Whether a message gets from one client to another, on one server."""
    sid = "reach%d" % next(_inboxes)
    receiver.sub(sid, heard_as or subject)
    receiver.flush()
    sender.pub(subject, b"x")
    for client in (sender, receiver, sender, receiver):
        client.flush()
    receiver.send(b"UNSUB %s\r\n" % sid.encode())
    return bool(receiver.bodies(sid))


def comes_to_reach(sender, receiver, subject, heard_as=None):
    """The same between servers, where interest takes its time."""
    sid = "reach%d" % next(_inboxes)
    receiver.sub(sid, heard_as or subject)
    expect(timing.until(lambda: sender.pub(subject, b"x") or receiver.wait(lambda _: receiver.bodies(sid), 0.05)),
           "%s does not get from %s to %s" % (subject, sender.node.name, receiver.node.name))


class Site(leaves.Site):
    """An operator with a folder for its servers' files."""

    def __init__(self, port_count=0, shards=2, **claims):
        super().__init__(port_count, shards)
        self.operator = tokens.Operator(**claims)
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="interop-jwt-"))

    def account(self, *args, **options):
        return tokens.Account(self.operator, *args, **options)

    def directory(self, name):
        return os.path.join(self.folder, name, "jwt")

    def config(self, name, accounts=(), kind="full", options="allow_delete: true", system=True):
        """`kind`: full, cache, or the text of another resolver. The accounts are preloaded."""
        files = '{ type: %s, dir: "%s", timeout: "100s"\n%s }' % (kind, self.directory(name), options)
        preloads = "\n".join("%s: %s" % (one.public, one.jwt) for one in [*[self.operator.system] * system, *accounts])
        return "operator: %s\nresolver: %s\n%s" % (self.operator.jwt, files if kind in ("full", "cache") else kind,
                                                   preloads and "resolver_preload {\n%s\n}\n" % preloads)

    def jetstream(self, name):
        return 'jetstream { store_dir: "%s", max_mem: 256MB, max_file: 1GB }\n' % os.path.join(self.folder, name)

    def serve(self, binary, *accounts, name="one", text="", **resolver):
        return self.node(binary, name, self.config(name, accounts, **resolver) + text, "")

    def try_login(self, node, user=None, kind=Client, **fields):
        return self.enter_context(kind(node, user, **fields))

    def client(self, node, user=None, **fields):
        """`user` may be an account, which then gets a new one."""
        client = self.try_login(node, user.user() if isinstance(user, tokens.Account) else user, **fields)
        expect(client.admitted, "a login is refused: %s" % client.got)
        return client

    def refuses(self, node, user, reason, **fields):
        """The client learns no reason, and ringbus logs it."""
        before = node.log().count(reason)
        errors = self.try_login(node, user, **fields).got.get("errors")
        expect(errors == VIOLATION, "%r instead of a refusal for %r" % (errors, reason))
        expect(not node.ringbus or timing.until(lambda: node.log().count(reason) > before), "the log lacks %r" % reason)

    def admin(self, node):
        return self.client(node, self.operator.system)

    def push(self, node, account, servers=1):
        """Returns when that many servers have the account's JWT in force."""
        with self.admin(node) as admin:
            answers = admin.gather("$SYS.REQ.ACCOUNT.%s.CLAIMS.UPDATE" % account.public, account.jwt, lambda got: len(got) >= servers)
        expect(len(answers) >= servers and all("data" in json.loads(answer) for answer in answers), "a push is answered with %s" % answers)

    def delete(self, node, *accounts, signer=None):
        signer = signer or self.operator
        request = signer.issue("generic", signer.public, {"accounts": [account.public for account in accounts]})
        with self.admin(node) as admin:
            return admin.ask("$SYS.REQ.CLAIMS.DELETE", request)


def same(found, wanted):
    expect(found == wanted, "%r, not %r" % (found, wanted))
