"""What the tests of features/auth/test_shares.py share with others."""

import itertools

from harness import natsclient, wire

EXPORTED = ("a", "a.*", "a.>", "a.*.b.*", ">")
IMPORTED = ("a", "a.x", "a.*", "a.>", "a.*.b.*", ">")
STREAM_NAMES = ("", "prefix: p", "prefix: p.q", 'prefix: "p.*"', 'prefix: "p."', "to: b", 'to: "b.*"', 'to: "b.$1"', 'to: "b.>"',
                'to: "c.$2.$1"', 'to: "*.c.*"', 'to: "b.{{wildcard(1)}}"', 'to: "b.{{partition(3,1)}}"', 'to: ">"', 'to: "b..c"')
SERVICE_NAMES = tuple(name for name in STREAM_NAMES if "prefix" not in name) + ("share: true", "to: a")
UNUSUAL = ('to: "b.>"', 'to: "*.c.*"', 'to: "b..c"')
PUBLISHED = ("a", "a.x", "a.y", "a.x.y", "a.x.b.y", "b", "b.x", "b.x.y", "b.x.b.y", "c.y.x", "x.c.y", "p.a.x", "p.q.a", "z")
HEARD = (">", "b.*", "*.x", "a.x", "b", "*.*.x", "p.>")


def covers(exported, imported):
    """Every subject that matches the second pattern matches the first."""
    wide, narrow = exported.split("."), imported.split(".")
    if wide[-1] == ">":
        wide, narrow = wide[:-1], narrow[:max(len(wide) - 1, 0)] if len(narrow) >= len(wide) else []
    return len(wide) == len(narrow) and all(a == b or a == "*" and b != ">" for a, b in zip(wide, narrow))


def forms(kind, names):
    for exported, imported, name in itertools.product(EXPORTED, IMPORTED, names):
        if name and not covers(exported, imported):
            continue # refused whatever the name is
        if name in UNUSUAL and not set(imported) & set("*>") and kind == "stream":
            continue # nats-server shows such a name itself as the subject, to some of those who subscribed to it
        yield ("%s %s | %s %s" % (kind, exported, imported, name)).strip(), \
            '{ %s: "%s" }' % (kind, exported), \
            '{ %s: { account: FROM, subject: "%s" }%s }' % (kind, imported, name and ", " + name)


def accounts(number, exported, imported):
    """A pair: F<number> exports, T<number> imports."""
    return ("F%d { users: [{user: f%d, password: p}], exports: [%s] }\n" % (number, number, exported) +
            "T%d { users: [{user: t%d, password: p}], imports: [%s] }\n" % (number, number, imported.replace("FROM", "F%d" % number)))


def user(server, name):
    c = natsclient.Client(server.address)
    c.connect(user=name, headers=True, no_responders=True, **{"pass": "p"})
    return c


def received(c):
    """[[subject, sid, reply, body], ...] of what came."""
    result = []
    for message in wire.split(c.stream):
        if wire.is_delivery(message):
            head, _, rest = message.partition(b"\r\n")
            parts = head.decode().split()
            size = int(parts[-2]) if parts[0] == "HMSG" else 0
            fixed = 5 if parts[0] == "HMSG" else 4
            status = rest[:size].split(b"\r\n")[0].decode()[9:12] if size else ""
            result.append([parts[1], parts[2], parts[3] if len(parts) > fixed else "", rest[size:-2].decode("latin-1") + status])
    c.stream = b""
    return result


def collect(clients, between=lambda: None):
    """What these clients have caused to come to each of them."""
    natsclient.settle(clients, between)
    return [received(c) for c in clients]


def heard(messages):
    """Lists of one receiver: the order of different publishers does not count."""
    return sorted("%s %s%s" % (sid, subject, " " + body if body else "") for subject, sid, _, body in messages)


def exchange(running, count, far=None, known=None, between=lambda: None):
    """For each pair: what the exporter heard, what the importer heard, and answers that found back. `far`: the importers' server, another
    one of the cluster; known(clients) returns when all servers know what they have subscribed to;
    `between` is for natsclient.settle."""
    froms = [user(running, "f%d" % i) for i in range(count)]
    tos = [user(far or running, "t%d" % i) for i in range(count)]
    for c in froms:
        c.send(b"SUB > 1\r\nSUB a.* q 2\r\n")
    for c in tos:
        c.send(b"".join(b"SUB %s %d\r\n" % (subject.encode(), i + 1) for i, subject in enumerate(HEARD)) + b"SUB *.x r 9\r\n")
    for c in froms + tos:
        c.ping()
    if known:
        known(*froms, *tos)
    for c in froms:
        c.send(b"".join(b"PUB %s 1\r\nf\r\n" % one.encode() for one in PUBLISHED))
    exported = collect(froms + tos, between)
    for c in tos:
        c.send(b"".join(b"PUB %s back.%s 1\r\nt\r\n" % (one.encode(), one.encode()) for one in PUBLISHED))
    asked = collect(froms + tos, between)
    for c, messages in zip(froms, asked):
        c.send(b"".join(b"PUB %s %d\r\n%s\r\n" % (reply.encode(), len(subject), subject.encode())
                        for subject, sid, reply, _ in messages if sid == "1" and reply))
    answers = collect(froms + tos, between)[count:]
    return [{"published there": [heard(exported[i]), heard(exported[count + i])],
             "published here": [heard(asked[i]), heard(asked[count + i])],
             "answered": heard(answers[i])} for i in range(count)]


# Several exports and imports between the pair, or back: [exports of F], [imports of T], and what F and T have besides.
STREAM = '{ stream: "%s" }'
FROM = '{ %s: { account: FROM, subject: "%s" }%s }'
TOGETHER = {
    "stream and service": ([STREAM % "a.>", '{ service: "a.>" }'], [FROM % ("stream", "a.>", ""), FROM % ("service", "a.>", "")]),
    "stream and service, renamed": ([STREAM % "a.>", '{ service: "a.>" }'],
                                    [FROM % ("stream", "a.>", ", prefix: p"), FROM % ("service", "a.>", ', to: "p.a.>"')]),
    "stream twice": ([STREAM % "a.>"], [FROM % ("stream", "a.>", ""), FROM % ("stream", "a.>", "")]),
    "streams that overlap": ([STREAM % "a.>"], [FROM % ("stream", "a.>", ""), FROM % ("stream", "a.x", "")]),
    "streams that overlap, one name": ([STREAM % "a.>"], [FROM % ("stream", "a.x", ", to: b"), FROM % ("stream", "a.y", ", to: b")]),
    "service twice": (['{ service: "a.>" }'], [FROM % ("service", "a.>", ""), FROM % ("service", "a.>", "")]),
    "service twice, two names": (['{ service: "a" }'], [FROM % ("service", "a", ", to: b"), FROM % ("service", "a", ", to: z")]),
    "services that overlap": (['{ service: "a.>" }'], [FROM % ("service", "a.>", ""), FROM % ("service", "a.x", "")]),
    "two services, one name": (['{ service: "a.>" }'], [FROM % ("service", "a.x", ", to: b"), FROM % ("service", "a.y", ", to: b")]),
    "chunked": (['{ service: "a.>", response_type: chunked }'], [FROM % ("service", "a.>", "")]),
    "two exports": ([STREAM % "a.*", STREAM % "a.x"], [FROM % ("stream", "a.x", ", to: b")]),
    "private": (['{ stream: "a.*", accounts: [F0] }'], [FROM % ("stream", "a.x", "")]),
    "private, let in": (['{ stream: "a.*", accounts: [T0] }'], [FROM % ("stream", "a.x", "")]),
    "private beside public": (['{ stream: "a.x", accounts: [F0] }', STREAM % "a.*"], [FROM % ("stream", "a.x", "")]),
    "own stream": ([STREAM % "a.*"], [FROM % ("stream", "a.*", "")], '{ stream: "a.*" }', '{ stream: { account: F0, subject: "a.*" }, prefix: own }'),
    "own service": (['{ service: "a.*" }', '{ service: "b.*" }'], [FROM % ("service", "b.*", "")], "", '{ service: { account: F0, subject: "a.*" }, to: "own.*" }'),
    "services both ways": (['{ service: "a.x" }'], [FROM % ("service", "a.x", "")], '{ service: "b.x" }', '{ service: { account: T0, subject: "b.x" } }'),
    "services in a ring": (['{ service: "a.x" }'], [FROM % ("service", "a.x", "")], '{ service: "a.x" }', '{ service: { account: T0, subject: "a.x" } }'),
    "streams both ways": ([STREAM % "a.>"], [FROM % ("stream", "a.>", "")], STREAM % "b.>", '{ stream: { account: T0, subject: "b.>" } }'),
    "streams in a ring": ([STREAM % "a.>"], [FROM % ("stream", "a.>", "")], STREAM % "a.>", '{ stream: { account: T0, subject: "a.>" } }'),
}
