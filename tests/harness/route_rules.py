"""What the tests of features/routes/test_route_rules.py share with others."""

import itertools
import json

from harness import server as servers
from harness import timing
from harness.checks import expect_recorded
from harness.clusters import Cluster
from harness.natsclient import logged_in

# Permissions of routes.

PERMISSIONS = """permissions { import: { allow: ["in.>", "both.>"], deny: ["both.no"] }, export: { allow: ["out.>", "both.>"], deny: ["both.no"] } }"""
SUBJECTS = ("in.a", "in.a.b", "out.a", "out.a.b", "both.a", "both.no", "other")
MARKS = itertools.count()


def passes(check, *args):
    try:
        check(*args)
    except AssertionError:
        return False
    return True


def passing(clients):
    """What each subscription gets when both clients publish on all subjects."""
    for client in clients:
        client.got.clear()
    for at, client in enumerate(clients):
        for subject in SUBJECTS:
            client.pub(subject, b"%d" % at)
    mark(clients)
    result = {}
    for at, client in enumerate(clients):
        for sid, messages in client.got.items():
            name = sid if sid == "in.queue" else "%s at %d" % (sid, at) # any member may have got it
            result.setdefault(name, []).extend((subject, body) for subject, _, body in messages if subject in SUBJECTS)
    return {name: sorted(messages) for name, messages in result.items() if messages}


def mark(clients):
    """As natsclient.sync, on subjects that the permissions let pass."""
    number = next(MARKS)
    for at, word in enumerate(("out", "in")):
        subject = "%s.mark.%d" % (word, number)

        def arrived():
            clients[at].pub(subject)
            return clients[1 - at].wait(lambda client: subject in client.marks, 0.2)
        assert timing.until(arrived), "no message on " + subject
    for client in clients:
        client.flush()


def check_permissions(binaries, rules, reloaded=None):
    """Which messages pass in both directions between a server with permissions and one without. `reloaded`: permissions that it takes later."""
    account, pool = "accounts { A { users: [{ user: a, password: a }] } }", "pool_size: -1\n"
    with Cluster(binaries, account, (pool + rules, pool), routes=((1,), (0,))) as cluster:
        clients = [logged_in(node.start()) for node in cluster.nodes]
        for client, word in zip(clients, ("in", "out")):
            client.send(b"UNSUB mark\r\nSUB %s.mark.* mark\r\n" % word.encode())
        mark(clients)
        for client in clients:
            for sid in ("in.a", "in.*", "in.>", "out.*", "out.>", "both.>", "both.*", "both.no", "other", "*", ">"):
                client.sub(sid, sid)
            client.sub("in.queue", "in.>", "q")
        mark(clients)
        name = "permissions" if (rules if reloaded is None else reloaded) else "no permissions"
        if reloaded is not None:
            cluster[0].change(block=pool + reloaded)
            # Interest is told in slices after the reload.
            timing.until(lambda: passes(expect_recorded, "route_rules", name, passing(clients)))
        expect_recorded("route_rules", name, passing(clients))


# Logins at the route port. Each server is asked, and must give the same answer.


def peer_connect(**fields):
    fields = {"verbose": False, "pedantic": False, "tls_required": False, "name": "PEER", "cluster": "C", **fields}
    return b"CONNECT " + json.dumps(fields).encode() + b"\r\nPING\r\n"


def said(port, data, context=None):
    """What a server answers to somebody at its route port: the lines up to PONG or the end, without INFO."""
    sock = servers.connect(("127.0.0.1", port))
    try:
        if context is not None:
            sock = context.wrap_socket(sock, server_hostname="localhost")
        sock.sendall(data)
        stream = b""
        while b"PONG" not in stream:
            part = sock.recv(65536)
            if not part:
                break
            stream += part
    except (OSError, ValueError) as error:
        return "refused by TLS" if "SSL" in type(error).__name__ or context is not None else "closed"
    finally:
        sock.close()
    return "".join(line.decode() + "|" for line in stream.split(b"\r\n") if line and not line.startswith(b"INFO"))
