"""What clients do as lines of the log, compared with nats-server's (expected/wire_log.json).

The protocol trace (`trace: true`), and who was refused, without it. Compared is the text behind the connection's label.
"""

import re

import pytest

from harness import compare, natsclient, timing, wire

TRACED = re.compile(r"(?:<<-|->>|<->) .*$")
LINE = re.compile(r"\[\d+\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} \[[A-Z]{3}\] ")
LABEL = re.compile(r"127\.0\.0\.1:\d+ - cid:\d+ - ")
LONG_TURN = "clients waited"  # what the server says when a busy machine holds it up


def session(s, *operations, connect=None):
    """The traced lines of one client that sends the operations one by one.

    A server logs an operation before it answers the PING behind it, so the log is whole at the last PONG."""
    with natsclient.Client(s.address) as client:
        for data in (connect or b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n', *operations):
            client.send(data + b"PING\r\n")
            if not client.receive_until(lambda stream: b"PONG\r\n" in wire.split(stream)):
                break
            client.take()
    lines = [TRACED.search(line) for line in s.log().split("\n")]
    lines = [found.group() for found in lines if found]
    lines = [line for line in lines if "PING]" not in line and "PONG]" not in line]
    while lines and "DELSUB" in lines[-1] and "UNSUB" not in lines[-2]:
        lines.pop() # its end, which may come later
    return lines


@compare.scenario("trace: true")
def test_operations(s):
    return session(s, b"SUB foo 5\r\n", b"SUB bar  q 6\r\n", b"HPUB foo r 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
                   b"PUB foo 2\r\na\x00\r\n", b"PUB foo 0\r\n\r\n", b"UNSUB 6\r\n", b"UNSUB 5 \r\n",
                   b"UNSUB 77\r\n", b"SUB one 7\r\n", b"UNSUB 7 1\r\n", b"PUB one  1\r\nx\r\n", b"PUB nobody  r 0\r\n\r\n")


@compare.scenario("trace: true")
def test_verbose(s):
    return session(s, b"SUB foo 5\r\n", b"SUB a..b 6\r\n", connect=b'CONNECT {"pedantic":true}\r\n')


@compare.scenario("trace: true")
def test_secrets(s):
    """Each CONNECT without its secrets."""
    result = []
    for text in (b'{"user":"u","pass":"secret1","auth_token":"secret2","nkey":"secret3","sig":"secret4"}',
                 b'{ "verbose" : false , "pass" : "secret5", "auth_token":"", "name":"mine" }',
                 b'{"proxy_sig":"secret6","lang":"x","pass":null}'):
        result = session(s, connect=b"CONNECT " + text + b"\r\n")
    return [line for line in result if "CONNECT" in line or "secret" in line]


@compare.scenario("trace: true, max_payload: 100, max_traced_msg_len: 4")
def test_cut(s):
    return session(s, b"SUB foo 5\r\n", b'PUB foo 6\r\n"b\ncde\r\n', b"PUB foo 4\r\nabcd\r\n",
                   b"PUB foo 101\r\n")


@compare.scenario("trace_headers: true")
def test_headers_alone(s):
    return session(s, b"SUB foo 5\r\n", b"HPUB foo 18 20\r\nNATS/1.0\r\nA: b\r\n\r\nhi\r\n", b"PUB foo 2\r\nhi\r\n")


@compare.scenario("trace: true\naccounts { A { users: [{user: a, password: a}], mappings: {old: new} } }\nno_auth_user: a")
def test_mapping(s):
    return session(s, b"SUB new 5\r\n", b"PUB old 2\r\nhi\r\n", b"PUB other 2\r\nhi\r\n")


@compare.scenario("authorization { user: a, password: p }", differs=True)
@pytest.mark.bounded
def test_refused_logins(s):
    """Each with its reason, and without debug; nats-server says only who. Of many, some, and how many more there were."""
    def errors(enough, *fields):
        before = len(s.log())
        for field in fields:
            with natsclient.Client(s.address) as client:
                client.connect(**field)

        def lines():
            return [LABEL.sub("", LINE.sub("", line)) for line in s.log()[before:].split("\n") if line and LONG_TURN not in line]
        timing.until(lambda: enough(lines()))
        return lines()

    def left_out(lines):
        return sum(int(found) for found in re.findall(r"(\d+) more refused", "\n".join(lines)))

    def told(lines):
        return lines.count('authentication error - User "a"') + left_out(lines)

    few = errors(lambda lines: len(lines) >= 8, {"user": "a", "pass": "x"}, {"user": "b", "pass": "secret"}, {"auth_token": "secret"}, {})
    many = errors(lambda lines: told(lines) >= 200, *[{"user": "a", "pass": "x"}] * 200)
    # Lines are left out only when the logins come fast enough.
    return {"few": few, "of 200": told(many), "left out": 200 - left_out(many) < timing.bound(200)}


@compare.scenario("trace: true, debug: true\nauthorization { user: a, password: p }", differs=True)
def test_text_of_others(s):
    """Text of clients stays on its line; nats-server writes some of it as it came."""
    forged = "x\n[1] 2026/12/22 00:00:00.000000 [INF] Server is ready\r\x1b[2J\u2028"
    before = len(s.log())
    for field in ("name", "user", "lang", "version", "pass", "auth_token"):
        with natsclient.Client(s.address) as client:
            client.connect(**{field: forged})
    with natsclient.Client(s.address) as client:
        client.send(b'CONNECT {"PASS":"wrong secret","p\\u0061ss":"more \\"secret","name":"x"}\r\n')
        client.rest()
    with natsclient.Client(s.address) as client:
        client.connect(user="a", **{"pass": "p"}, name=forged)
        client.send(b"SUB a\x1b[2J\x00b 1\r\nSUB ok \x1b[31mq 2\r\nPUB a\x1b[2J\x00b \x07r 1\r\n\x1b\r\n")
        client.ping()
    log = s.log()[before:].split("\n")
    return {"other lines": [line for line in log if line and not LINE.match(line)],
            "secrets": [line for line in log if "secret" in line],
            "control characters": [line for line in log if not line.isprintable()],
            "subjects": [line.split("<<- ")[1] for line in log if "<<- [SUB" in line or "<<- [PUB" in line]}
