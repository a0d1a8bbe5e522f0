"""The system account, monitoring and accounts of a cluster, compared with a cluster of real nats-servers.

What comes back is compared as in system.py, with expected/cluster_system.json. With $NATS_SERVER the steps also run in a mixed cluster and in
one of nats-servers.
"""

import concurrent.futures
import json
import os
import re
import signal
import subprocess

import pytest

from harness import server as servers
from harness import timing
from harness.clusters import compared, find_tool, joined
from harness.configs import cluster_block
from harness.marks import mixtures
from harness.ports import free_ports
from harness.server import Server
from harness.system import answer_to, before_marker, document, probe, send_request

CONFIG = """
accounts {
  $SYS { users: [{user: admin, password: pw}] }
  A { users: [{user: a, password: a}] }
  B { users: [{user: b, password: b}] }
  L { users: [{user: l, password: l}], limits: { max_connections: 2 } }
}
"""
KINDS = "IDZ STATSZ VARZ SUBSZ CONNZ ROUTEZ GATEWAYZ LEAFZ ACCOUNTZ JSZ HEALTHZ EXPVARZ".split()
ELSEWHERE = {"http_req_stats"}  # members of documents
ROUTE_KEYS = "remote_id remote_name did_solicit is_configured compression".split()


def ids_of(cluster):
    """Server ids by name."""
    return {node.name: node.page("/varz")["server_id"] for node in cluster.nodes}


def plain(ids, text):
    """Text without the ids and ports of servers."""
    for name, sid in ids.items():
        text = text.replace(sid, "ID-" + name)
    return re.sub(r"127\.0\.0\.1:\d+", "ADDRESS", text)


def ask(conn, requests):
    """The answers to requests made all at once: {label: [payload]} for {label: (subject, number of answers, body)}. Waits for all, and
    then for any that come before both servers have answered a marker."""
    inboxes = {label: send_request(conn, subject, body) for label, (subject, _, body) in requests.items()}
    messages = []

    def answers(label):
        return [payload for subject, _, _, payload in messages if subject == inboxes[label]]

    while any(len(answers(label)) < count for label, (_, count, _) in requests.items()):
        messages.append(conn.message())
    messages += before_marker(conn, 2)
    return {label: answers(label) for label in requests}


def heard_all(conn):
    """Returns when the connection's server has acted on all that it has delivered so far."""
    answer_to(conn, "$SYS.REQ.SERVER.%s.CONNZ" % conn.info["server_id"])


def documents(ids, payloads):
    """Answers of several servers, which have no order, without the members that other tests look at."""
    def pairs_of(pairs):
        return {key: value for key, value in pairs if key not in ELSEWHERE}

    found = []
    for payload in payloads:
        text = plain(ids, payload.decode())
        if text.startswith("{"):
            text = json.dumps(json.loads(text, object_pairs_hook=pairs_of))
        found.append(document(text.encode(), "no id"))
    return sorted(found, key=repr)


# --- scenarios: each yields (label, comparable) ---------------------------------------------------

def pages(cluster):
    """What each server shows of the others."""
    with probe(cluster[1], "a", "a") as client:
        client.subscribe("orders.eu")
        client.drain(b"SUB orders.* workers 2\r\n")
        cluster.wait_known(client)
        ids = ids_of(cluster)
        for node in cluster.nodes:
            varz = node.page("/varz")
            yield "varz of " + node.name, [sorted(varz["cluster"]), varz["routes"], varz["remotes"]]
            routez = node.page("/routez?subs=1")
            yield "routez of " + node.name, [sorted(routez), routez["num_routes"]]
            routes = []
            for route in routez["routes"]:
                subjects = sorted(s for s in route.pop("subscriptions_list", []) if not s.startswith(("$", "known.")))
                fixed = {key: plain(ids, str(route[key])) for key in ROUTE_KEYS}
                routes.append([subjects, fixed, route.get("account"), sorted(set(route) - ELSEWHERE)])
            yield "routes of " + node.name, sorted(routes, key=repr)


def requests(cluster):
    """Each server answers what all are asked, once; one answers what it alone is asked."""
    ids = ids_of(cluster)
    wanted = {"PING": ("$SYS.REQ.SERVER.PING", 2, "")}
    for kind in KINDS:
        wanted["PING." + kind] = ("$SYS.REQ.SERVER.PING." + kind, 2, "")
    for name, sid in ids.items():
        wanted["VARZ of " + name] = ("$SYS.REQ.SERVER.%s.VARZ" % sid, 1, "")
        wanted["filter " + name] = ("$SYS.REQ.SERVER.PING.IDZ", 1, '{"server_name":"%s"}' % name)
    for name, body, count in (("C", '{"cluster":"C"}', 2), ("exact", '{"cluster":"C","exact_match":true}', 2), ("other", '{"cluster":"D"}', 0)):
        wanted["cluster " + name] = ("$SYS.REQ.SERVER.PING.IDZ", count, body)
        wanted["cluster varz " + name] = ("$SYS.REQ.SERVER.PING.VARZ", count, body)
    for kind in "SUBSZ CONNZ INFO STATZ CONNS".split():
        wanted["ACCOUNT." + kind] = ("$SYS.REQ.ACCOUNT.A." + kind, 2, "")
    with probe(cluster[0], "admin", "pw") as system, probe(cluster[0], "a", "a") as near, \
            probe(cluster[1], "a", "a") as far:
        near.subscribe("orders")
        far.subscribe("orders")
        cluster.wait_known(near, far)
        for label, payloads in ask(system, wanted).items():
            yield label, len(payloads) if "EXPVARZ" in label else documents(ids, payloads)


def commands(cluster):
    """An administrator of one server reloads the other, and ends a client there."""
    ids = ids_of(cluster)
    with probe(cluster[0], "admin", "pw") as system, probe(cluster[1], "a", "a") as client:
        subject = "$SYS.REQ.SERVER.%s." % ids["two"]
        body = '{"cid":%d}' % client.info["client_id"]
        for label, wanted in (("reload", (subject + "RELOAD", 1, "")), ("unknown", (subject + "KICK", 1, '{"cid":999999}')),
                              ("kick", (subject + "KICK", 1, body))):
            yield label, documents(ids, ask(system, {"": wanted})[""])
        client.last_words()


def counted(cluster):
    """Subscribers of a subject on all servers: those of servers that answer within half a second."""
    one, two = cluster.nodes
    with probe(one, "admin", "pw") as near, probe(two, "admin", "pw") as far:
        for conn in (near, far):
            conn.subscribe("count.me")
            conn.drain(b"SUB count.* group 2\r\n")
        cluster.wait_known(near, far)
        timing.pause(0.5)  # until each has heard that the other has connections of the account
        for body in ("count.me", "count.me group", "count.>", "none"):
            yield body, ask(near, {"": ("$SYS.DEBUG.SUBSCRIBERS", 1, body)})[""]


def own_account(cluster):
    """An account asks about itself: all servers answer, about it alone."""
    ids = ids_of(cluster)
    subjects = ["$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.ACCOUNT.PING.STATZ", "$SYS.REQ.SERVER.PING.CONNZ"]
    with probe(cluster[0], "a", "a") as near, probe(cluster[1], "a", "a") as far, \
            probe(cluster[1], "b", "b"):
        far.subscribe("orders")
        cluster.wait_known(near, far)
        for label, payloads in ask(near, {subject: (subject, 2, '{"acc":"B"}') for subject in subjects}).items():
            yield label, documents(ids, payloads)
        yield "USER.INFO", documents(ids, ask(near, {"": ("$SYS.REQ.USER.INFO", 1, "")})[""])


def refused(node, user):
    """A client that is to be refused: True when it was."""
    try:
        probe(node, user, user).close()
    except ConnectionError:
        return True
    return False


def log_in(node, user):
    """A client that is let in once the server has heard that there is room."""
    conns = []

    def let_in():
        try:
            conns.append(probe(node, user, user))
        except ConnectionError:
            return False
        return True

    assert timing.until(let_in), "no room for %s on %s" % (user, node.name)
    return conns[0]


def wait_told(watchers, wanted):
    """Returns when the watchers' servers have heard of so many connections on each. A client that came too early would be let in, and
    somebody else sent away for it."""
    for conn in watchers:
        counts: dict[str, int] = {}
        while counts != wanted:
            event = json.loads(conn.message().body)
            counts[event["server"]["name"]] = event["conns"]
            counts = {name: count for name, count in counts.items() if count}
        heard_all(conn)


def limits(cluster):
    """An account's connections are counted over all servers."""
    one, two = cluster.nodes
    with probe(one, "admin", "pw") as near, probe(two, "admin", "pw") as far:
        watchers = (near, far)
        for conn in watchers:
            conn.subscribe("$SYS.SERVER.ACCOUNT.L.CONNS")
        cluster.wait_known(*watchers)
        with log_in(one, "l"):
            with log_in(two, "l"):
                wait_told(watchers, {"one": 1, "two": 1})
                yield "full", [refused(node, "l") for node in cluster.nodes]
            with log_in(one, "l"):
                wait_told(watchers, {"one": 2})
                yield "moved", [refused(node, "l") for node in cluster.nodes]


def events(cluster):
    """What happens on one server is told on the other."""
    ids = ids_of(cluster)
    with probe(cluster[0], "admin", "pw") as system:
        system.subscribe("$SYS.ACCOUNT.B.>")
        system.drain(b"SUB $SYS.SERVER.ACCOUNT.B.> 2\r\nSUB $SYS.SERVER.*.SHUTDOWN 3\r\nSUB $SYS.SERVER.*.LAMEDUCK 4\r\n")
        cluster.wait_known(system)
        found = []

        def gather(last):
            while True:
                message = system.message()
                found.append((plain(ids, message.subject), documents(ids, [message.body])))
                if found[-1][0].endswith(last):
                    break

        with probe(cluster[1], "b", "b") as client:
            gather(".CONNECT")
            client.drain(b"PUB x 3\r\nabc\r\n")
        gather(".DISCONNECT")
        os.kill(cluster[1].pid, signal.SIGUSR2)  # lame duck mode, which ends at once without clients
        gather(".SHUTDOWN")
        for subject in sorted({subject for subject, _ in found}):
            yield subject, [event for name, event in found if name == subject]


def closed(conn):
    """Whether the server has ended the connection, and said why."""
    conn.sock.setblocking(False)
    try:
        return b"maximum account active connections exceeded" in conn.last_words()
    except BlockingIOError:
        return False
    finally:
        conn.sock.settimeout(timing.LIMIT)


@pytest.mark.dealt_out
def test_limits_meet(binary):
    """Two servers that are full on their own end what is too much when they meet; one that is killed leaves its room to the others."""
    port, = free_ports(1)
    two = Server(binary, name="two", config=cluster_block(-1, [port], "pool_size: -1") + CONFIG + "shards: 3\n").start()
    one = Server(binary, name="one", config=cluster_block(port, [], "pool_size: -1") + CONFIG + "shards: 3\n")
    conns = []
    try:
        conns += [probe(two, "l", "l") for _ in range(2)]
        two.process.send_signal(signal.SIGSTOP)  # it dials only when both are full
        one.start()
        conns += [probe(one, "l", "l") for _ in range(2)]
        two.process.send_signal(signal.SIGCONT)
        assert timing.until(lambda: sum(map(closed, conns)) >= 2), "more than two connections are left"
        for conn in conns:
            conn.close()
        watch = probe(one, "admin", "pw")
        # Each has heard that the other is empty: an older number would end the next clients.
        assert timing.until(lambda: not answer_to(watch, "$SYS.REQ.SERVER.%s.CONNZ" % conns[0].info["server_id"])[0]), "no route"
        heard_all(watch)
        watch.subscribe("$SYS.SERVER.ACCOUNT.L.CONNS")
        conns += [watch] + [log_in(two, "l") for _ in range(2)]
        wait_told([watch], {"two": 2})
        assert refused(one, "l"), "a third connection is let in"
        two.stop(signal.SIGKILL)
        conns += [log_in(one, "l") for _ in range(2)]
        assert refused(one, "l"), "a third connection is let in by the server that is left"
    finally:
        for conn in conns:
            conn.sock.close()
        one.stop()
        two.stop()


def check_compression(binary, other):
    """Servers that want the same compression, or know of none, join and say so."""
    for mode in ("s2_fast", "not supported"):
        with joined((binary, other), CONFIG, 'pool_size: -1, compression: "%s"' % mode) as cluster:
            shown = [route["compression"] for node in cluster.nodes for route in node.page("/routez")["routes"]]
            assert shown == [mode, mode], "compression %s is shown as %s" % (mode, shown)


def test_passed_on(binary):
    """A server that is chosen for a queue group whose members have just left it passes the message on to one that has some."""
    hello = b'CONNECT {"name":"X","cluster":"C","headers":true}\r\nINFO {"server_id":"X","server_name":"X","cluster":"C","headers":true}\r\n'
    with joined((binary, binary), CONFIG, 'pool_size: -1, authorization { timeout: "10m" }', shards=2) as cluster, probe(cluster[1], "a", "a") as member:
        member.drain(b"SUB asked members 1\r\n")
        cluster.wait_known(member)
        with servers.connect(("127.0.0.1", cluster[0].port_of("route"))) as route:
            route.sendall(hello + b"RMSG A asked | members 2\r\nhi\r\n")
            found = member.message()
        assert found.subject == "asked", "the member got %r" % (found,)


# Commands of the nats tool, and what each must show of a cluster of three.
COMMANDS = [
    ("server list", ("one", "two", "three")), ("server ping", ("one", "two", "three")), ("server info three", ("three", "Cluster")),
    ("server report connections", ("one", "two", "three")), ("server report accounts", ("A", "$SYS")),
    ("server report routes", ("one", "two", "three")), ("server report cpu", ("one", "two", "three")),
    ("server report health", ("one", "two", "three")), ("server request variables --name two", ("remotes",)),
    ("server request routes", ("num_routes",)), ("server request connections", ("num_connections",)),
    ("server check server --name three", ("OK",)),
]


@pytest.mark.timed
def test_tool(binary):
    """The nats tool sees the whole cluster from any of its servers; a trace leads through all."""
    tool = find_tool()
    with joined((binary, servers.find_oracle() or binary, binary), CONFIG, shards=2) as cluster, \
            probe(cluster[0], "a", "a"), probe(cluster[1], "a", "a") as two, probe(cluster[2], "a", "a") as three:
        for conn in (two, three):
            conn.subscribe("orders")
        cluster.wait_known(two, three)

        def run(line, wanted, user="admin:pw"):
            done = subprocess.run([tool, "-s", "nats://%s@127.0.0.1:%d" % (user, cluster[0].port), *line.split()], capture_output=True,
                                  timeout=timing.LIMIT, check=False, stdin=subprocess.DEVNULL, env=dict(os.environ, HOME="/nonexistent"))
            text = (done.stdout + done.stderr).decode("utf-8", "replace")
            assert done.returncode == 0, "nats %s ended with %d: %s" % (line, done.returncode, text[-400:])
            for word in wanted:
                assert word in text, "nats %s: %r is not in %s" % (line, word, text[:1500])

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            jobs = [pool.submit(run, line, wanted) for line, wanted in COMMANDS]
            jobs.append(pool.submit(run, "trace orders", ('--> Router "two"', '--> Router "three"', "Client: 2"), "a:a"))
            for job in jobs:
                job.result()


@mixtures("rr rn nn")
def test_pages(binaries):
    compared("cluster_system", "pages", pages, binaries, CONFIG)


@mixtures("rr rn nn")
def test_requests(binaries):
    compared("cluster_system", "requests", requests, binaries, CONFIG)


@mixtures("rr rn nn")
def test_commands(binaries):
    compared("cluster_system", "commands", commands, binaries, CONFIG)


@mixtures("rr rn nn")
@pytest.mark.timed
def test_counted(binaries):
    compared("cluster_system", "counted", counted, binaries, CONFIG)


@mixtures("rr rn nn")
def test_own_account(binaries):
    compared("cluster_system", "own account", own_account, binaries, CONFIG)


@mixtures("rr rn nn")
def test_limits(binaries):
    compared("cluster_system", "limits", limits, binaries, CONFIG)


@mixtures("rr rn nn")
def test_events(binaries):
    compared("cluster_system", "events", events, binaries, CONFIG)


@mixtures("rr rn")
def test_compression(binaries):
    check_compression(*binaries)
