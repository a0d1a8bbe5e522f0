"""What the tests of features/crash/test_js_kill.py share with others."""

import json

from harness.jetstream import Message


class Gone(Exception):
    """The server was killed."""


def answer(js, subject, body=b"", headers=None):
    """A request's JSON; Gone when none comes."""
    reply = js.request(subject, body, headers)
    if reply is None:
        raise Gone
    return json.loads(reply.body) if reply.body else {}


def read_all(js, stream, batch=1000):
    """{sequence: (subject, headers, body)} by direct gets, which no consumer has a part in."""
    found, seq = {}, 1
    while True:
        inbox = js.inbox()
        js.publish("$JS.API.DIRECT.GET." + stream, json.dumps({"seq": seq, "batch": batch}), None, inbox)
        last = 0
        while True:
            one = js.take(lambda one: isinstance(one, Message) and one.subject == inbox)
            assert one is not None, "%s: a direct get was not answered" % (stream,)
            if one.status:
                break
            number = int(one.header("Nats-Sequence"))
            assert number > last and number not in found, "%s: sequence %d came after %d" % (stream, number, last)
            found[number] = (one.header("Nats-Subject"), dict(one.headers), one.body.decode())
            last = number
        if one.status.startswith("404") or one.header("Nats-Num-Pending") == "0":
            return found
        assert one.status.startswith("204"), "%s: direct get said %s" % (stream, one.status)
        seq = last + 1
