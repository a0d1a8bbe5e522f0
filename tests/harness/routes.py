"""What the tests of features/routes/test_routes.py share with others."""

from harness.natsclient import logged_in, sync

HEADERS = b"NATS/1.0\r\nKind: story\r\n\r\n"


def listen(clients):
    """Clients on three nodes: plain subscriptions, wildcards, two queue groups, responders."""
    for at, client in enumerate(clients):
        client.sub("own", "own.%d" % at)
        client.sub("all", "all")
        client.sub("star", "tree.*")
        client.sub("tail", "tree.>")
        client.sub("gone", "gone")
        client.sub("two", "two")
        client.send(b"UNSUB two 2\r\n")
        client.sub("work", "work.*", "team")
        client.sub("inbox", "inbox.%d.>" % at)
    clients[0].sub("other", "work.*", "other")
    clients[2].sub("ask", "ask", "responders")


def talk(client, at):
    client.pub("own.%d" % ((at + 1) % 3), b"to the next")
    client.pub("all", b"from %d" % at, "inbox.%d.never" % at)
    client.pub("tree.a", b"a%d" % at, headers=HEADERS)
    client.pub("tree.a.b", b"b%d" % at)
    client.pub("tree", b"nobody")
    client.pub("empty.all", b"")
    client.pub("gone", b"before %d" % at)
    client.pub("all", b"x" * 70000)
    for number in range(6):
        client.pub("work.%d" % number, b"%d of %d" % (number, at))
    client.pub("ask", b"question", "inbox.%d.answer" % at)
    client.pub("nobody.there", b"question", "inbox.%d.none" % at)


def answer(clients):
    assert clients[2].wait(lambda client: len(client.got.get("ask", ())) == 3), "questions: %r" % clients[2].got.get("ask")
    for _, reply, body in clients[2].got["ask"]:
        clients[2].pub(reply, b"answer to a " + body.encode())


def by_sender(messages):
    """Order holds for each publisher, not between them: bodies end with their publisher's number, or are all alike."""
    return sorted((subject, reply, len(body), body[:80]) for subject, reply, body in messages)


def outcome(clients):
    """What each subscription got; of a queue group what all members got together."""
    groups, result = {}, {}
    for at, client in enumerate(clients):
        for sid, messages in client.got.items():
            if sid in ("work", "other"):
                groups.setdefault(sid, []).extend(messages)
            else:
                result["%s at %d" % (sid, at)] = by_sender(messages)
    result.update((sid, by_sender(messages)) for sid, messages in groups.items())
    return result


def story(cluster, user, sync=sync):
    clients = [logged_in(node, user) for node in cluster.nodes]
    try:
        listen(clients)
        sync(clients)
        for at, client in enumerate(clients):
            talk(client, at)
            sync(clients) # "two" counts what came: no two publishers at once
        answer(clients)
        sync(clients)
        for client in clients:
            client.send(b"UNSUB gone\r\nUNSUB star\r\n")
        sync(clients)
        for at, client in enumerate(clients):
            client.pub("gone", b"after %d" % at)
            client.pub("tree.late", b"late %d" % at)
            client.pub("two", b"%d" % at)
            sync(clients)
        sync(clients)
        return outcome(clients)
    finally:
        for client in clients:
            client.close()
