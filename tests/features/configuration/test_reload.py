"""SIGHUP: what happens to connections, log, files and certificates; compared with the real nats-server.

Each case starts a server, connects a client, replaces the configuration and sends SIGHUP. With $NATS_SERVER
the same is done to nats-server, and what the client saw must be the same, but for the differences that the table names.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading

import pytest

from harness import natsclient, timing
from harness import server as servers
from harness.checks import Skipped, expect_recorded
from harness.marks import each
from harness.natsclient import Client, connected
from harness.server import Server

LISTEN = 'listen: "127.0.0.1:-1"\n'


def whole(text):
    return LISTEN + servers.patient(text)


def serving(binary, text):
    return Server(binary, config=whole(text), base_args=())


def lines_of(server):
    """What was logged, without the head of the lines."""
    return [re.sub(r"^\[\d+\] (\S+ \S+ )?", "", line) for line in server.log().splitlines()]


def reload(server, text=None):
    """Whether it was done, and the line that says so."""
    said = server.reload(None if text is None else whole(text))
    return said.startswith("Reloaded"), next(line for line in lines_of(server) if line.endswith(said))


def seen_by(client, unasked=0):
    """The operations and errors that come until the connection ends, or until a second PONG shows that nothing follows the first.

    New INFOs, and the ends of connections above a limit, go out in slices after the reload, and a PING could overtake them: `unasked`
    lines are waited for first."""
    seen = []
    try:
        for _ in range(unasked):
            seen.append(client.control().decode())
        for _ in range(2):
            with contextlib.suppress(ConnectionError):  # its last words are still there to be read
                client.send(b"PING\r\n")
            seen.append(client.control().decode())
            while seen[-1] != "PONG":
                seen.append(client.control().decode())
        seen.pop()
    except ConnectionError:
        seen.append("closed")
    return ["INFO" if line.startswith("INFO ") else line for line in seen]


ONE = 'authorization { user: a, password: b }'
USERS = 'authorization { users [ {user: a, password: b}, {user: x, password: y} ] }'
AS_A = '{"verbose":false,"user":"a","pass":"b"}'
NOBODY = '{"verbose":false}'
TOKEN = '{"verbose":false,"auth_token":"t"}'
VIOLATION = "-ERR 'Authorization Violation'"
TOO_MANY = "-ERR 'maximum connections exceeded'"
ACCOUNTS = "accounts {\n A { users [ {user: %s, password: b} ] }\n B { users [ {user: %s, password: b} ] }\n}"

# name, before, after, CONNECT, what ringbus' client sees, what nats-server's sees when that is another thing.
CASES = (
    ("a login is required now", "", ONE, NOBODY, [VIOLATION, "closed"], None),
    ("users are required now", "", USERS, NOBODY, [VIOLATION, "closed"], None),
    ("nothing changes for a user", USERS, USERS + "\nmax_payload: 2000", AS_A, ["PONG"], None),
    # nats-server closes all clients of the single user at each reload
    ("nothing changes for the single user", ONE, ONE, AS_A, ["PONG"], ["closed"]),
    ("another password of the single user", ONE, ONE.replace("b }", "c }"), AS_A,
     ["closed"], None),
    ("the single user becomes one of several", ONE, USERS, AS_A, ["PONG"], None),
    ("another token", "authorization { token: t }", "authorization { token: u }", TOKEN,
     [VIOLATION, "closed"], None),
    ("no token any more", "authorization { token: t }", "", TOKEN, ["PONG"], None),
    ("another password", USERS, USERS.replace("password: b", "password: c"), AS_A,
     [VIOLATION, "closed"], None),
    ("the user is gone", USERS, USERS.replace("user: a", "user: c"), AS_A, ["closed"], None),
    ("no users any more", USERS, "", AS_A, ["closed"], None),
    ("the user moves to another account", ACCOUNTS % ("a", "c"), ACCOUNTS % ("c", "a"), AS_A,
     ["closed"], None),
    ("the subscription is forbidden", USERS,
     USERS.replace("password: b", 'password: b, permissions: {subscribe: "x"}'), AS_A,
     ['-ERR \'Permissions Violation for Subscription to "foo" (sid "1")\'', "PONG"], None),
    ("a smaller max_payload", "", "max_payload: 10", NOBODY, ["PONG"], None),
    ("no connections", "", "max_connections: 0", NOBODY, [TOO_MANY, "closed"], None),
    # nats-server tells only in a cluster
    ("client_advertise", "", 'client_advertise: "h.example:99"', '{"verbose":false,"protocol":1}',
     ["INFO", "PONG"], ["PONG"]),
)


def outcome(binary, before, after, connect, wanted):
    with serving(binary, before) as running:
        with connected(running.address, connect) as client:
            client.send(b"SUB foo 1\r\n")
            client.expect_pong()
            if "protocol" in connect:
                assert client.control().startswith(b"INFO"), "no INFO after the first PONG"
            running.rewrite(whole(after))
            return seen_by(client, 1 if wanted[0] in ("INFO", TOO_MANY) else 0)


@each("case", {case[0]: case for case in CASES})
def test_connected_client(binary, oracle, case):
    _, before, after, connect, wanted, other = case
    seen = outcome(binary, before, after, connect, wanted)
    assert seen == wanted, "the client saw %r instead of %r" % (seen, wanted)
    if oracle is not None:
        seen = outcome(oracle, before, after, connect, other or wanted)
        assert seen == (other or wanted), "nats-server's client saw %r" % seen


def test_account_limit(binary, oracle):
    """A lowered max_connections of an account closes as many of its clients as are too many, and no others."""
    text = "accounts { A { users [{user: a, password: b}], limits { max_connections: %d } }, B { users [{user: x, password: b}] } }"
    for one in filter(None, (binary, oracle)):
        with serving(one, text % 9) as running, contextlib.ExitStack() as stack:
            other, *clients = (stack.enter_context(connected(running.address, connect)) for connect in [AS_A.replace('"a"', '"x"')] + [AS_A] * 6)
            for client in (other, *clients):
                client.expect_pong()
            running.rewrite(whole(text % 2))

            def left(clients=clients):
                return sum(seen_by(client)[-1] == "PONG" for client in clients)

            assert timing.until(lambda: left() <= 2) and left() == 2 and seen_by(other) == ["PONG"], "%d are left" % left()


def test_account_subs(binary, oracle):
    """A lowered max_subs of an account closes the clients that have more, and no others."""
    text = "accounts { A { users [{user: a, password: b}], limits { max_subs: %d } } }"
    with serving(binary, text % 9) as running, connected(running.address, AS_A) as few, connected(running.address, AS_A) as many:
        for client, count in ((few, 2), (many, 3)):
            client.send(b"".join(b"SUB foo %d\r\n" % sid for sid in range(count)))
            client.expect_pong()
        running.rewrite(whole(text % 2))
        seen = seen_by(few), seen_by(many, 1)
        assert seen == (["PONG"], ["-ERR 'maximum subscriptions exceeded'", "closed"])


REFUSED = (
    ("max_pending: 1000000\nmax_payload: 1000", "max_pending: 2000000\nmax_payload: 1000"),
    ("", "max_subs: 5"), ("", 'server_name: "n"'), ("", "http_port: -1"),
    ("", 'lame_duck_duration: "40s"'), ("", "no_header_support: true"),
    ('cluster { listen: "127.0.0.1:-1" }', 'cluster { listen: "localhost:-1" }'),
)


def test_refused(binary, oracle):
    """One change that cannot be made refuses all; the words are nats-server's."""
    for one in filter(None, (binary, oracle)):
        words = {}
        for before, after in REFUSED:
            with serving(one, before) as running:
                done, line = reload(running, after + "\ndebug: true")
                assert not done, "%r was accepted" % after
                assert not any("Reloaded: debug" in text for text in lines_of(running)), "half was done"
                with connected(running.address) as client:
                    client.expect_pong()
            words[after] = re.sub(r"(old|new)=.*", r"\1", line)
        expect_recorded("reload", "refused", words)


def test_cluster(binary, oracle):
    """Changes of the cluster block are told in nats-server's words."""
    with socket.socket() as taken:  # and not listened at: nobody answers there
        taken.bind(("127.0.0.1", 0))
        route = 'routes: ["nats://u:secret@127.0.0.1:%d"]' % taken.getsockname()[1]
        for change in ("", "authorization { user: a, password: b }", "pool_size: 5", "no_advertise: true",
                       "compression: fast", "permissions { import: a }", "ping_max: 5", route,
                       "connect_retries: 2, " + route):
            told = []
            for one in filter(None, (binary, oracle)):
                with serving(one, 'cluster { name: c, listen: "127.0.0.1:-1" }') as running:
                    # nats-server may be ready before it has this port, and refuses a reload that crosses the two.
                    running.wait_log("Listening for route")
                    running.rewrite(whole('cluster { name: c, listen: "127.0.0.1:-1"\n%s }' % change))
                    told.append(sorted(text for text in lines_of(running) if "Reloaded: cluster" in text))
            wanted = (["[INF] Reloaded: cluster"] if change not in ("", route) else []) + (
                ["[INF] Reloaded: cluster routes"] if route in change else [])
            assert all(lines == wanted for lines in told), "%r: %r" % (change, told)


def test_bad_file(binary, oracle):
    with serving(binary, "") as running:
        done, line = reload(running, "nonsense: 1")
        assert not done and "unknown field" in line, line
        os.unlink(running.config_path)
        done, line = reload(running)
        assert not done and "no such file" in line, line
        done, _ = reload(running, "")
        assert done, "a good file after bad ones"
    with Server(binary) as server: # no file at all
        server.process.send_signal(signal.SIGHUP)
        server.wait_log("can only reload config when a file is provided")


def test_log_and_files(binary, oracle):
    with serving(binary, "") as running:
        one, two, pid, ports = (os.path.join(running.directory, name)
                                for name in ("one.log", "two.log", "pid", "ports"))
        os.mkdir(ports)
        running.write(whole('debug: true\npid_file: "%s"\nports_file_dir: "%s"\n' % (pid, ports)))
        done, line = reload(running)
        assert done, line
        assert "[INF] Reloaded: debug = true" in lines_of(running), running.log()
        with open(pid, encoding="ascii") as file:
            assert file.read() == str(running.pid), "the pid file"
        assert len(os.listdir(ports)) == 1, "no ports file"
        with connected(running.address) as client:
            client.expect_pong()
        running.wait_log("[DBG]")
        running.write(whole('log_file: "%s"\n' % one))
        running.process.send_signal(signal.SIGHUP)
        text = servers.wait_for(one, lambda text: "Reloaded server configuration" in text)
        assert "Reloaded: log_file = " + one in text, "the new log holds %r" % text
        assert not os.path.exists(pid) and os.listdir(ports) == [], "old files stay"
        running.write(whole('log_file: "%s"\n' % os.path.join(running.directory, "no", "where")))
        running.process.send_signal(signal.SIGHUP)
        text = servers.wait_for(one, lambda text: "Failed to reload" in text)
        assert "no/where" in text, "the old log says %r" % text
        running.write(whole('log_file: "%s"\n' % two))
        running.process.send_signal(signal.SIGHUP)
        servers.wait_for(two, lambda text: "Reloaded server configuration" in text)


def certificate(directory, name):
    cert, key = (os.path.join(directory, name + end) for end in (".pem", ".key"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1",
                    "-nodes", "-keyout", key, "-out", cert, "-days", "30", "-subj", "/CN=" + name,
                    "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
    return cert, key


def served_by(address):
    """The certificate's bytes."""
    with Client(address, natsclient.tls(), name=None, strict=True) as client:
        return client.sock.getpeercert(binary_form=True)


def test_certificates(binary, oracle):
    if shutil.which("openssl") is None:
        raise Skipped("openssl is not installed")
    with tempfile.TemporaryDirectory() as directory:
        cert, key = certificate(directory, "one")
        text = 'tls { cert_file: "%s", key_file: "%s" }\n' % (cert, key)
        with serving(binary, text) as running:
            first = served_by(running.address)
            other = certificate(directory, "two")
            os.replace(other[0], cert)
            os.replace(other[1], key)
            done, line = reload(running) # the same names, other bytes
            assert done, line
            second = served_by(running.address)
            assert first != second, "the old certificate is still served"
            with open(key, "w", encoding="ascii") as file:
                file.write("no key")
            done, line = reload(running)
            assert not done, "a broken key was taken: " + line
            assert served_by(running.address) == second, "the reload that failed changed it"
            running.rewrite(whole(""))
            with connected(running.address) as client:
                assert "tls_required" not in client.info, "TLS is still required"
                client.expect_pong()


def test_max_connections(binary, oracle):
    with serving(binary, "") as running:
        clients = [connected(running.address) for _ in range(20)]
        for client in clients:
            client.expect_pong()
        running.rewrite(whole("max_connections: 8"))
        seen = {client: ["PONG"] for client in clients}

        def ended():
            seen.update((client, seen_by(client)) for client in clients if seen[client] == ["PONG"])
            return [one for one in seen.values() if one != ["PONG"]]
        timing.until(lambda: len(ended()) >= 12)
        closed = ended()
        assert len(closed) == 12, "%d of 20 were closed" % len(closed)
        assert all(one in ([TOO_MANY, "closed"], ["PONG", TOO_MANY, "closed"]) for one in closed), repr(closed)
        for client in clients:
            client.close()


def test_load_time(binary, oracle):
    with serving(binary, 'http: "127.0.0.1:-1"\n') as running:
        before = running.page("/varz")
        running.rewrite(whole('http: "127.0.0.1:-1"\nmax_payload: 5000\n'))
        after = running.page("/varz")
        assert before["config_load_time"] != after["config_load_time"], "config_load_time stays"
        assert after["max_payload"] == 5000, "max_payload is %r" % after["max_payload"]


FLOW = """
shards: 2
write_deadline: "10m"
accounts {
  EXP { users [ {user: e, password: p} ]
    exports [ {stream: "s.>"}, {service: "req"} ] }
  IMP { users [ {user: i, password: p} ]
    imports [ {stream: {account: EXP, subject: "s.>"}, prefix: "in"}, {service: {account: EXP, subject: "req"}, to: "ask"} ]
    mappings { "old.*": "new.$1" } }
  %s
}
"""


@pytest.mark.dealt_out
def test_flow(binary, oracle):
    """Messages through imports and mappings while reloads come: none is lost, none comes twice."""
    if not servers.is_ringbus(binary):
        raise Skipped("shards are ringbus' own")
    with serving(binary, FLOW % "") as running:
        def login(user):
            return connected(running.address, '{"verbose":false,"user":"%s","pass":"p"}' % user)
        subs = [login("i") for _ in range(4)]
        pubs = [login("e") for _ in range(2)]
        for client in subs:
            client.send(b"SUB in.s.> 1\r\n")
            client.expect_pong()
        responder, asker, mapper = login("e"), login("i"), login("i")
        responder.send(b"SUB req 1\r\n")
        responder.expect_pong()
        asker.send(b"SUB answer 1\r\nSUB new.* 2\r\n")
        asker.expect_pong()
        sent, stop, failures = [0, 0], threading.Event(), []

        def publish(number, client):
            while not stop.is_set():
                client.send(b"PUB s.%d 8\r\n%08d\r\n" % (number, sent[number]))
                client.expect_pong()
                sent[number] += 1

        def ask():
            try:
                while not stop.is_set():
                    asker.send(b"PUB ask answer 1\r\nx\r\n")
                    request = responder.expect_message()
                    assert request.subject == "req"
                    responder.pub(request.reply, b"ok")
                    assert asker.expect_message().body == b"ok", "no answer"
                    mapper.send(b"PUB old.1 1\r\nm\r\n")
                    assert asker.expect_message().body == b"m", "no mapped message"
            except (AssertionError, OSError) as error:
                failures.append(error)
        threads = [threading.Thread(target=publish, args=pair) for pair in enumerate(pubs)]
        threads.append(threading.Thread(target=ask))
        for thread in threads:
            thread.start()
        try:
            for i in range(15):
                # accounts come and go, an import changes; the ones in use stay as they are
                extra = "" if i % 3 == 0 else "X%d { users [ {user: x, password: y} ]" % i + (
                    " }" if i % 3 == 1 else ' \n imports [ {stream: {account: EXP, subject: "s.1"}} ] }')
                running.rewrite(whole(FLOW % extra))
                assert timing.until(lambda: min(sent) >= 20 * (i + 1)), "the publishers stand still"
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        assert not failures, "requests: %r" % failures
        for client in subs:
            got = {0: [], 1: []}
            for _ in range(sum(sent)):
                message = client.expect_message()
                got[int(message.subject.rsplit(".", 1)[1])].append(int(message.body))
            for number in got:
                assert got[number] == list(range(sent[number])), "lost or out of order: %r" % got[number][:50]
            client.expect_pong()


@pytest.mark.dealt_out
def test_import_changes(binary, oracle):
    """A reload that takes an import away, and one that brings it back."""
    with_import = FLOW.replace("shards: 2\n", "") % ""
    without = with_import.replace('{stream: {account: EXP, subject: "s.>"}, prefix: "in"}, ', "")
    for one in filter(None, (binary, oracle)):
        with serving(one, with_import) as running:
            def login(user):
                return connected(running.address, '{"verbose":false,"user":"%s","pass":"p"}' % user)
            sub, pub = login("i"), login("e")
            sub.send(b"SUB in.s.> 1\r\n")
            sub.expect_pong()
            for text, heard in ((without, False), (with_import, True), (with_import, True)):
                running.rewrite(whole(text))
                pub.send(b"PUB s.1 2\r\nhi\r\n")
                pub.expect_pong()
                sub.send(b"PING\r\n")
                line = sub.control()
                assert line.startswith(b"MSG in.s.1 1 2") == heard, "%s: %r" % (one, line)
                if heard:
                    assert sub.line() == b"hi" and sub.control() == b"PONG", "the rest of the message"


TRACED = """
%s
accounts {
  EXP { users [ {user: e, password: p} ], %s
    exports [ {stream: "s.>"}, {service: "req"%s} ] }
  IMP { users [ {user: i, password: p} ]
    imports [ {stream: {account: EXP, subject: "s.>"}%s}, {service: {account: EXP, subject: "req"}} ] }
}
"""
TRACE_ALLOWED = ", allow_trace: true"
PARENT = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


def traces_of(client, subject):
    """(where to, which events) of what a message on `subject` and, before it, one with a traceparent are told."""
    def publish(to, field):
        header = ("NATS/1.0\r\n%s\r\n\r\n" % field).encode()
        client.send(b"HPUB %s %d %d\r\n%s\r\n" % (to.encode(), len(header), len(header), header))
    publish("nobody", PARENT)
    publish(subject, "Nats-Trace-Dest: trace.asked")
    seen = []
    while not seen or seen[-1][0] != "trace.asked":
        to, _, _, document = client.expect_message()
        seen.append((to, [event["type"] for event in json.loads(document)["events"]]))
    return seen


@pytest.mark.dealt_out
def test_tracing(binary, oracle):
    """msg_trace of an account, allow_trace of an export and of an import are in force from the reload on."""
    steps = ((("", "", ""), [("trace.asked", ["in", "se"])], [("trace.asked", ["in", "si"])]),
             (("msg_trace: trace.one", "", TRACE_ALLOWED),
              [("trace.one", ["in"]), ("trace.asked", ["in", "se", "eg"])], [("trace.asked", ["in", "si"])]),
             (("msg_trace: trace.two", TRACE_ALLOWED, TRACE_ALLOWED),
              [("trace.two", ["in"]), ("trace.asked", ["in", "se", "eg"])], [("trace.asked", ["in", "si", "eg"])]),
             (("", TRACE_ALLOWED, ""), [("trace.asked", ["in", "se"])], [("trace.asked", ["in", "si", "eg"])]),
             (("", "", ""), [("trace.asked", ["in", "se"])], [("trace.asked", ["in", "si"])]))
    for one in filter(None, (binary, oracle)):
        first = "shards: 3" if one == binary and servers.is_ringbus(one) else ""
        with serving(one, TRACED % (first, *steps[0][0])) as running:
            def login(user, *subjects):
                client = connected(running.address,
                                '{"verbose":false,"headers":true,"user":"%s","pass":"p"}' % user)
                for sid, subject in enumerate(subjects):
                    client.send(b"SUB %s %d\r\n" % (subject.encode(), sid))
                client.expect_pong()
                return client
            with login("e", "trace.>") as exporter, login("i", "trace.>") as importer, \
                    login("e", "req"), login("i", "s.1"):
                for parts, stream, service in steps:
                    running.rewrite(whole(TRACED % (first, *parts)))
                    got = traces_of(exporter, "s.1"), traces_of(importer, "req")
                    assert got == (stream, service), "%s with %s: %s" % (one, parts, got)
