"""What the tests of features/auth/test_accounts.py share with others."""

import json
import re

from harness import wire


def user(s, who, **fields):
    c = s.client()
    c.connect(user=who, headers=True, no_responders=True, **{"pass": who}, **fields)
    return c


def stable(value, key=""):
    """A document without what differs by nature."""
    if isinstance(value, dict):
        return {name: stable(one, name) for name, one in value.items()}
    if isinstance(value, list):
        return [stable(one, key) for one in value]
    if key in ("server", "id", "timestamp", "start", "jwt", "ver") or key in ("cid", "id", "rtt", "system", "service", "total", "server_id") and isinstance(value, (int, float)):
        return "*"
    if key == "header" or key == "server_id":
        return value
    return value


def deliveries(c, count):
    """[subject, reply there?, headers, body] of the next messages."""
    c.receive_until(lambda stream: sum(map(wire.is_delivery, wire.split(stream)[:-1])) >= count)
    messages = [one for one in wire.split(c.stream) if wire.is_delivery(one)]
    result = []
    for message in messages:
        head, _, rest = message.partition(b"\r\n")
        parts = head.decode().split()
        rest = rest[:-2]
        size = int(parts[-2]) if parts[0] == "HMSG" else 0
        fields = {}
        for line in rest[:size].decode().split("\r\n")[1:]:
            if line:
                name, _, value = line.partition(":")
                fields[name] = value.strip()
        status = rest[:size].decode().split("\r\n")[0] if size else ""
        result.append([parts[1], status, fields, rest[size:].decode("latin-1"), parts])
    c.last = result
    c.stream = b""
    return [[re.sub(r"_R_\..*", "_R_.*", one[0]), one[1], one[2], one[3]] for one in result]


def reply_of(c):
    parts = c.last[-1][4]
    fixed = 5 if parts[0] == "HMSG" else 4
    return parts[3].encode() if len(parts) > fixed else b"nobody"


def metric(c, count=1):
    """The latency messages that came."""
    documents = []
    for one in deliveries(c, count):
        document = stable(json.loads(one[3]))
        documents.append([one[0], one[2], document])
    return documents


def request(a, b, data, answer=b"PUB %s 1\r\nr\r\n", count=1):
    b.send(data)
    got = deliveries(a, count)
    if answer:
        a.send(answer % reply_of(a))
        a.ping()
    return len(got)
