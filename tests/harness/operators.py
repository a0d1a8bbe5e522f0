"""Servers in operator mode, and clients that log in by JWT."""

import itertools
import json
import os

from harness import timing, tokens
from harness.sites import Site

VIOLATION = ["-ERR 'Authorization Violation'"]
_inboxes = itertools.count()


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
    assert timing.until(lambda: sender.pub(subject, b"x") or receiver.wait(lambda _: receiver.bodies(sid), 0.05)), \
        "%s does not get from %s to %s" % (subject, sender.node.name, receiver.node.name)


class OperatorSite(Site):
    """A site whose servers trust one operator, which has these claims."""

    def __init__(self, port_count=0, shards=2, **claims):
        super().__init__(port_count, shards)
        self.operator = tokens.Operator(**claims)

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

    def client(self, node, user=None, **fields):
        """`user` may be an account, which then gets a new one."""
        client = self.try_login(node, user.user() if isinstance(user, tokens.Account) else user, **fields)
        assert client.admitted, "a login is refused: %s" % client.got
        return client

    def refuses(self, node, user, reason, **fields):
        """The client learns no reason, and ringbus logs it."""
        before = node.log().count(reason)
        errors = self.try_login(node, user, **fields).got.get("errors")
        assert errors == VIOLATION, "%r instead of a refusal for %r" % (errors, reason)
        assert not node.ringbus or timing.until(lambda: node.log().count(reason) > before), "the log lacks %r" % reason

    def admin(self, node):
        return self.client(node, self.operator.system)

    def push(self, node, account, servers=1):
        """Returns when that many servers have the account's JWT in force."""
        with self.admin(node) as admin:
            answers = admin.gather("$SYS.REQ.ACCOUNT.%s.CLAIMS.UPDATE" % account.public, account.jwt, lambda got: len(got) >= servers)
        assert len(answers) >= servers and all("data" in json.loads(answer) for answer in answers), "a push is answered with %s" % answers

    def delete(self, node, *accounts, signer=None):
        signer = signer or self.operator
        request = signer.issue("generic", signer.public, {"accounts": [account.public for account in accounts]})
        with self.admin(node) as admin:
            return admin.ask("$SYS.REQ.CLAIMS.DELETE", request)
