"""The streams of one account on several shards: what spans them, and starts with other numbers of shards."""

import contextlib
import glob
import json
import os
import shutil
import signal
import tempfile

import pytest

from harness import js_servers
from harness.checks import until
from harness.jetstream import Js
from harness.js_servers import alone, error_of

pytestmark = pytest.mark.dealt_out

NAMES = ["S%d" % number for number in range(8)]


@contextlib.contextmanager
def four_shards(binary, limits="max_streams: -1"):
    with tempfile.TemporaryDirectory() as store, alone(binary, store, 4, limits) as server, Js(server, user="app") as js:
        yield server, js, store


def counts(store):
    """Directories of streams in each home."""
    return [len(os.listdir(home)) for home in sorted(glob.glob(store + "/jetstream/[0-9]*/streams"))]


def at_once(js, requests):
    """The answers to requests that are sent without waiting; a body of None is a publish without a reply subject."""
    inboxes, data = [], b""
    for subject, body in requests:
        text = b"" if body is None else json.dumps(body).encode()
        inboxes += [] if body is None else [js.inbox()]
        data += b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), b"" if body is None else inboxes[-1].encode(), len(text), text)
    js.send(data)
    answers = [js.answer(inbox) for inbox in inboxes]
    assert None not in answers, "a request got no answer"
    return [json.loads(one.body) if one.body else {"status": one.status} for one in answers]


def create(name, *subjects, verb="CREATE", **config):
    return "$JS.API.STREAM.%s.%s" % (verb, name), {"name": name, "subjects": subjects or [name], **config}


def expect_codes(js, steps):
    found = [error_of(answer) for answer in at_once(js, [request for request, _ in steps])]
    assert found == [code for _, code in steps], "the answers have the codes %s" % found


@pytest.mark.timed
def test_subjects_and_names_are_judged_in_order(binary):
    """A request waits two seconds at most for all earlier ones."""
    with four_shards(binary) as (_, js, store):
        for _ in range(10):
            expect_codes(js, [(create("A", "x"), 0), (create("B", "x"), 10065), (create("A", "y"), 10058), (create("B", "y"), 0),
                              (create("B", "x", verb="UPDATE"), 10065), (create("A", "z", verb="UPDATE"), 0), (create("C", "x"), 0),
                              (("$JS.API.STREAM.DELETE.B", {}), 0), (create("D", "y"), 0), (create("E", "*"), 10065),
                              *((("$JS.API.STREAM.DELETE." + name, {}), 0) for name in "ACD")])
        until("all directories to go", lambda: counts(store) == [0] * 4)


def test_one_of_many_clients_gets_a_subject(binary):
    with four_shards(binary) as (server, _, _), contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Js(server, user="app")) for _ in NAMES]
        for turn in range(10):
            inboxes = [js.inbox() for js in clients]
            for js, name, inbox in zip(clients, NAMES, inboxes):
                subject, body = create("%s_%d" % (name, turn), "wanted.%d" % turn)
                js.publish(subject, json.dumps(body), reply=inbox)
            codes = sorted(error_of(json.loads(js.answer(inbox).body)) for js, inbox in zip(clients, inboxes))
            assert codes == [0] + [10065] * 7


def test_a_request_sees_earlier_publishes(binary):
    with four_shards(binary) as (server, js, store), contextlib.ExitStack() as stack:
        expect_codes(js, [(create(name), 0) for name in NAMES])
        assert counts(store) == [2] * 4
        clients = [stack.enter_context(Js(server, user="app")) for _ in range(4)]
        for turn in range(1, 41):
            client = clients[turn % 4]
            infos = at_once(client, [step for name in NAMES for step in ((name, None), ("$JS.API.STREAM.INFO." + name, {}))])
            assert [one["state"]["messages"] for one in infos] == [2 * turn - 1] * 8, infos
            listed, account = at_once(client, [*((name, None) for name in NAMES), ("$JS.API.STREAM.LIST", {}), ("$JS.API.INFO", {})])
            states = [(one["config"]["name"], one["state"]["messages"]) for one in listed["streams"]]
            assert states == [(name, 2 * turn) for name in NAMES]
            assert account["storage"] == sum(one["state"]["bytes"] for one in listed["streams"]) and account["streams"] == 8, account
        details = server.page("/jsz?streams=1")["account_details"]
        assert [[one["name"] for one in account["stream_detail"]] for account in details] == [NAMES], details


def test_limits_count_all_shards(binary):
    with four_shards(binary, "max_streams: 6, max_file: 100000") as (_, js, _):
        expect_codes(js, [*((create(name, max_bytes=30000), 0) for name in NAMES[:3]), (create("BIG", max_bytes=30000), 10047),
                          *((create(name), 0) for name in NAMES[3:6]), (create("MORE"), 10027)])
        codes = [error_of(json.loads(js.store(NAMES[number % 6], "x" * 960))) for number in range(120)]
        assert codes == [0] * 100 + [10002] * 20


def test_sources_and_mirrors_follow(binary):
    with four_shards(binary) as (_, js, _):
        js.stream("ALL", subjects=None, sources=[{"name": name} for name in NAMES])
        js.stream("COPY", subjects=None, mirror={"name": "ALL"})
        expect_codes(js, [(create(name), 0) for name in NAMES])
        at_once(js, [(name, {}) for name in NAMES * 5])
        until("the mirror to have all", lambda: js.state("COPY")["messages"] == 40)
        expect_codes(js, [(create("S0", verb="UPDATE", sources=[{"name": "ALL"}]), 10052)])


def test_a_purge_takes_all_streams(binary):
    with four_shards(binary) as (server, js, store), Js(server, user="sys") as system:
        expect_codes(js, [(create(name), 0) for name in NAMES])
        assert system.raw("ACCOUNT.PURGE.APP").get("initiated"), "the purge is refused"
        until("the streams to go", lambda: js.raw("STREAM.NAMES")["total"] == 0 and counts(store) == [0] * 4)


def segments(store):
    return {os.stat(path).st_ino for path in glob.glob(store + "/jetstream/*/streams/*/*.seg")}


def test_any_number_of_shards(binary):
    with tempfile.TemporaryDirectory() as store:
        files = set()
        for turn, (shards, wanted) in enumerate(((1, [8]), (4, [2] * 4), (3, [2, 3, 3]), (8, [1] * 8), (2, [4, 4]), (1, [8]))):
            with alone(binary, store, shards, "max_streams: -1") as server, Js(server, user="app") as js:
                for name in NAMES if turn == 0 else ():
                    js.stream(name, subjects=[name])
                    js.consumer(name, "C")
                assert sorted(counts(store)) == wanted, "%d shards have %s streams" % (shards, counts(store))
                assert files <= segments(store) and (files or turn == 0), "segments were copied"
                for name in NAMES:
                    assert json.loads(js.store(name, "%s %d" % (name, turn)))["seq"] == turn + 1, "%s has another sequence" % name
                    message, = js.fetch(name, "C", {"batch": 1})
                    assert message.body.decode() == "%s %d" % (name, turn) and js.request(message.reply), message.body
                    assert js.message(name, 1)["data"] == name + " 0" and js.about(name, "C")["num_ack_pending"] == 0, name
                server.stop(signal.SIGKILL if turn % 2 else signal.SIGTERM)
            files = segments(store)


def test_a_cluster_changes_its_shards(binary):
    def expect_even(name):
        found = counts(c.store(name))
        found[0] -= 1  # the meta group
        assert len(found) == c[name].shards and sum(found) == 8 and max(found) - min(found) <= 1, "%s has %s streams" % (name, found)
        return True

    def fill(first):
        for stream in NAMES:
            c.fill(stream, 2, first)
        until("all replicas", lambda: all(c.holders(stream) == dict.fromkeys(c.names, first + 1) for stream in NAMES))

    with js_servers.started(binary, 3) as c:
        for stream in NAMES:
            until("a stream", lambda stream=stream: c.add(stream))
        assert until("the version", lambda: c.done("META.UPGRADE", user="sys"))["version"] == 5, "another version"
        fill(1)
        for first, name, shards in ((3, "n1", 4), (5, "n2", 1)):
            expect_even(name)
            c.kill(name)
            c[name].shards = shards
            c.start(name)
            expect_even(name)
            fill(first)
        c.kill("n1")
        shutil.rmtree(c.store("n1") + "/jetstream/2")
        c.start("n1")
        assert "the log of a shard is missing" in c["n1"].log(), c["n1"].log()
        fill(7)
        until("even homes", lambda: expect_even("n1"))
        assert len(until("a list", lambda: c.done("STREAM.LIST"))["streams"]) == 8, "the list lacks streams"


def test_the_shards_of_a_replica_share_one_ballast(binary):
    with js_servers.started(binary, 3) as c:
        c.kill("n1")
        c["n1"].shards = 8
        c.start("n1")
        c.wait_whole()
        pattern = c.store("n1") + "/jetstream/*/log/"
        assert not glob.glob(pattern + "ballast"), "a server without streams has a ballast"
        for stream in NAMES:
            until("a stream", lambda stream=stream: c.add(stream))
            c.fill(stream, 2, 1)
        until("one ballast", lambda: [os.path.getsize(path) for path in glob.glob(pattern + "ballast")] == [8 << 20])
        logs = sum(map(os.path.getsize, glob.glob(pattern + "*.wal")))
        assert logs <= 8 << 20, "the logs take %d bytes" % logs
