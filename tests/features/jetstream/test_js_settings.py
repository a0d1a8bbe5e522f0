"""Order per key, dead letters and read after write (docs/jetstream.md), on one server with four shards and on three servers.

nats-server has none of them, so nothing is compared with a recording.
"""

import base64
import contextlib
import json
import signal
import tempfile

import pytest

from harness import jetstream, js_servers
from harness.checks import until
from harness.clusters import LOST
from harness.jetstream import Js
from harness.js_servers import alone, ask

pytestmark = pytest.mark.dealt_out

WORKERS = {"durable_name": "W", "ack_policy": "explicit", "ack_wait": jetstream.LONG, "max_deliver": 2,
           "metadata": {"ringbus.order_by": "2", "ringbus.dead_letter_stream": "DEAD"}}
KEYS = "aabacb"  # of the messages 1 to 6


def store(js, subject, body, headers=None):
    def acknowledged():
        answer = js.request(subject, body, {"Nats-Msg-Id": body, **(headers or {})}, seconds=2.0)
        return answer is not None and answer.body and json.loads(answer.body).get("seq")
    return until("an acknowledgement", acknowledged)


def pull(js):
    """The messages that may be delivered now, by sequence."""
    ask(js, "CONSUMER.INFO.JOBS.W")
    found = js.fetch("JOBS", "W", {"batch": 10, "no_wait": True}, 10, LOST)
    return {int(one.body): one for one in found if not one.status}


def expect_pull(js, *seqs):
    found = pull(js)
    assert tuple(found) == seqs, "a pull gets %s, not %s" % (list(found), seqs)
    return found


def confirm(js, message, verb):
    def confirmed():
        answer = js.request(message.reply, verb, seconds=LOST)
        return answer is not None and not answer.status
    until("a confirmation", confirmed)


def begin_jobs(js, replicas):
    """Leaves message 1 a letter that waits for its stream, and 6 unacknowledged. Returns the deliveries."""
    ask(js, "STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": ["jobs.>"], "retention": "workqueue", "num_replicas": replicas})
    ask(js, "CONSUMER.CREATE.JOBS.W", {"stream_name": "JOBS", "config": WORKERS})
    for seq, key in enumerate(KEYS, 1):
        store(js, "jobs.%s.%d" % (key, seq), str(seq), {"Colour": "blue"})
    got = expect_pull(js, 1, 3, 5)
    js.publish(got[1].reply, "+TERM no such customer")
    confirm(js, got[3], "+ACK")
    got.update(expect_pull(js, 6))
    confirm(js, got[5], "+ACK")  # which makes the delivery of 6 durable, too
    return got


def end_jobs(js, got, replicas):
    until("a reason", lambda: "stream not found" in ask(js, "CONSUMER.INFO.JOBS.W").get("why", ""))
    expect_pull(js)
    ask(js, "STREAM.CREATE.DEAD", {"name": "DEAD", "num_replicas": replicas})
    confirm(js, got[1], "+TERM")
    letter = ask(js, "STREAM.MSG.GET.DEAD", {"seq": 1})["message"]
    headers = base64.b64decode(letter["hdrs"]).decode()
    assert (letter["subject"] == "jobs.a.1" and "Ringbus-Dead-Detail: no such customer\r\n" in headers and
            "Colour: blue\r\n" in headers and "Nats-Msg-Id" not in headers), headers
    for _ in range(2):
        confirm(js, expect_pull(js, 2)[2], "-NAK")
    confirm(js, until("the key to go on", lambda: pull(js))[4], "+ACK")
    confirm(js, got[6], "+ACK")
    counts = [ask(js, "STREAM.INFO." + name)["state"]["messages"] for name in ("JOBS", "DEAD")]
    assert counts == [0, 2], "JOBS and DEAD have %s messages" % counts


def test_jobs_outlive_a_kill_of_one_server(binary):
    with tempfile.TemporaryDirectory() as folder:
        with alone(binary, folder, 4, "max_streams: -1") as server, Js(server, user="app") as js:
            got = begin_jobs(js, 1)
            server.stop(signal.SIGKILL)
        with alone(binary, folder, 4, "max_streams: -1") as server, Js(server, user="app") as js:
            end_jobs(js, got, 1)


def test_a_backup_has_the_held_messages(binary):
    with tempfile.TemporaryDirectory() as folder, alone(binary, folder, 4, "max_streams: -1") as server, Js(server, user="app") as js:
        got = begin_jobs(js, 1)
        sid = js.subscribe("chunks")
        config = ask(js, "STREAM.SNAPSHOT.JOBS", {"deliver_subject": "chunks"})
        chunks = js.collect(sid, 100, LOST, last=lambda one: not one.body)
        ask(js, "STREAM.DELETE.JOBS")
        subject = ask(js, "STREAM.RESTORE.JOBS", {"config": config["config"], "state": config["state"]})["deliver_subject"]
        for chunk in chunks:
            assert b"error" not in js.request(subject, chunk.body, seconds=LOST).body, "the restore fails"
        assert ask(js, "CONSUMER.INFO.JOBS.W")["num_pending"] == 2, "the held messages are not pending"
        expect_pull(js)
        confirm(js, got[1], "+ACK")
        expect_pull(js, 2)


def get(js):
    answer = js.request("$JS.API.DIRECT.GET.VALUES.value", seconds=LOST)
    assert answer is not None, "a direct get has no answer"
    return answer


def expect_fresh_reads(c):
    clients = [c.connect(name=name) for name in c.running]
    for js in clients:
        with js:
            for reader in clients[clients.index(js):] * 10:
                seq = store(js, "value", js.inbox())
                answer = get(reader)
                assert answer.status[:3] == "503" or answer.header("Nats-Sequence") == str(seq), "a stale answer: %s" % answer.head


def kill(c, name):
    """Returns when the others have no route to the server, on which a request would be lost."""
    c.kill(name)
    until("the end of the routes", lambda: all(route["remote_name"] != name
                                               for node in c.running.values() for route in node.page("/routez")["routes"]))


@pytest.mark.fixed_leaders
def test_all_three_outlive_a_kill_of_the_leader(binary):
    with js_servers.started(binary, 3) as c:
        c.add("VALUES", subjects=["value"], allow_direct=True, metadata={"ringbus.read_after_write": "true"})
        with c.connect() as js:
            got = begin_jobs(js, 3)
        expect_fresh_reads(c)
        kill(c, c.settled("JOBS", 3)[0])
        with c.connect() as js:
            end_jobs(js, got, 1)
        expect_fresh_reads(c)
        kill(c, min(c.running))
        with c.connect() as js:
            assert get(js).status[:3] == "503", "a replica without a majority answers"


@pytest.mark.parametrize("count", [1, 3])
def test_a_declaration_without_settings_keeps_them(binary, count):
    """The application knows only its own key."""
    stream = {"name": "S", "allow_direct": True, "num_replicas": count, "metadata": {"team": "a"}}
    consumer = {"durable_name": "W", "ack_policy": "explicit"}
    settings = {"ringbus.max_deliver_rate": "5", "ringbus.order_by": "subject"}

    def declare(js, action, metadata):
        return js.raw("CONSUMER.CREATE.S.W", {"stream_name": "S", "action": action, "config": consumer | {"metadata": metadata}})

    def own(answer):
        return {key: value for key, value in answer["config"]["metadata"].items() if not key.startswith("_nats")}

    with tempfile.TemporaryDirectory() as store, contextlib.ExitStack() as stack:
        if count == 1:
            servers = [stack.enter_context(alone(binary, store, 4, "max_streams: -1"))]
            js = stack.enter_context(Js(servers[0], user="app"))
        else:
            cluster = stack.enter_context(js_servers.started(binary, count))
            servers, js = cluster.nodes, stack.enter_context(cluster.connect())
        kept = {"team": "a", "ringbus.read_after_write": "true"}
        assert own(js.raw("STREAM.CREATE.S", stream | {"metadata": kept | {"ringbus.local_age": ""}})) == kept
        assert own(js.raw("STREAM.CREATE.S", stream)) == own(js.raw("STREAM.UPDATE.S", stream)) == kept
        assert own(js.raw("STREAM.UPDATE.S", stream | {"metadata": {}})) == {"ringbus.read_after_write": "true"}
        assert "already in use" in js.raw("STREAM.CREATE.S", stream | {"metadata": {"ringbus.read_after_write": ""}})["error"]["description"]
        assert own(declare(js, "create", settings)) == settings
        assert all(own(declare(js, action, {})) == settings for action in ("create", "update", ""))
        assert not any("has removed" in server.log() for server in servers)
        assert own(declare(js, "update", {"ringbus.max_deliver_rate": " "})) == {"ringbus.order_by": "subject"}
        assert own(js.raw("STREAM.UPDATE.S", stream | {"metadata": {"ringbus.read_after_write": ""}})) == {}
        for line in ("the setting ringbus.max_deliver_rate of its consumer W", "the setting ringbus.read_after_write"):
            until("the log has it once", lambda line=line: sum(server.log().count(line) for server in servers) == 1)
