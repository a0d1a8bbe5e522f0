"""Takes over stores that $NATS_SERVER writes during the test: under load, with clocks running, by the guide, and with the way back."""

import contextlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import tempfile
import threading
import time

import pytest

from harness import js_servers, nats_stores, timing
from harness import server as servers
from harness.checks import expect_same, until
from harness.js_migration import Terminal, blocks
from harness.js_servers import swap
from harness.nats_stores import KEYS, S, ack, client, files_of, messages_of, node, publish, pull, seq_of, shown
from harness.takeover import PREFIX, differences_of, expect_cluster, go_on, report_of, run_command

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired]

SHARDS = "shards: 4\n"


def folder():
    return tempfile.TemporaryDirectory(prefix="interop-takeover-live-")


@pytest.mark.parametrize("cipher", KEYS)
@pytest.mark.parametrize("sig", [signal.SIGTERM, signal.SIGKILL])
def test_there_and_back(binary, nats, cipher, sig):
    with folder() as store:
        expected = nats_stores.make_single(nats, store, KEYS[cipher], sig)
        before = files_of(store)
        with node(binary, store, KEYS[cipher], SHARDS) as new:
            expect_same(expected, shown(new))
            go_on(new, expected)
            own = shown(new)["app ORDERS"]
        assert files_of(store) == before, "files of nats-server have changed"
        with node(nats, store, KEYS[cipher]) as old, client(old) as js:
            expect_same(expected, shown(old))
            publish(js, "orders.1", "only in nats-server")
        refused = node(binary, store, KEYS[cipher], SHARDS).spawn()
        assert refused.wait_exit() == 1 and "nats-server has written" in refused.log(), refused.log()
        refused.stop()
        run_command(refused.log(), "to go on with")
        with node(binary, store, KEYS[cipher], SHARDS) as new:
            expect_same(own, shown(new)["app ORDERS"])


def test_clocks(binary, nats):
    """What is to happen later happens, at its time."""
    with folder() as store:
        with node(nats, store) as old, client(old) as js:
            js.stream("AGED", max_age=6 * S)
            js.stream("TTL", allow_msg_ttl=True, subject_delete_marker_ttl=60 * S)
            js.stream("LATER", allow_msg_schedules=True)
            js.stream("WORK")
            js.consumer("WORK", "waits", ack_wait=6 * S)
            js.consumer("WORK", "spent", ack_wait=S // 10, max_deliver=1)
            begun = time.monotonic()
            publish(js, "aged.a", "a")
            publish(js, "ttl.gone", "a", {"Nats-TTL": "1s"})
            publish(js, "later.every", "tick", {"Nats-Schedule": "@every 6s", "Nats-Schedule-Target": "later.due"})
            publish(js, "work.a", "a")
            pull(js, "WORK", "waits", 1)
            pull(js, "WORK", "spent", 1)
            js.fetch("WORK", "spent", {"batch": 1, "expires": S // 2})
        with node(binary, store, more=SHARDS) as new, client(new) as js:
            early = (js.state("AGED")["messages"], js.state("LATER")["messages"], js.fetch("WORK", "waits", {"no_wait": True})[0].status)
            assert early[:2] == (1, 1) and early[2] or time.monotonic() > begun + 6, "something is early: %s" % (early,)
            assert seq_of(js.fetch("WORK", "waits", {"batch": 1}, seconds=timing.LIMIT)[0]) == 1, "a pending message does not come again"
            until("the end of max_age", lambda: js.state("AGED")["messages"] == 0)
            until("the schedule", lambda: js.state("LATER")["messages"] == 2)
            assert js.message("LATER", 2)["data"] == "tick", js.message("LATER", 2)
            assert js.fetch("WORK", "spent", {"no_wait": True})[0].status, "a message comes more often than max_deliver allows"


def test_copied_queue(binary, nats):
    """The consumers that nats-server made for a source must not keep messages in a work queue."""
    with folder() as store:
        with node(nats, store) as old, client(old) as js:
            for name, retention in (("QUEUE", "workqueue"), ("JOBS", "workqueue"), ("NEWS", "interest")):
                js.stream(name, retention=retention)
            js.stream("MIRROR", subjects=None, mirror={"name": "QUEUE"})
            js.stream("SOURCED", subjects=None, sources=[{"name": "NEWS"}])
            js.stream("TWICE", subjects=None, sources=[{"name": "JOBS", "filter_subject": "jobs." + last} for last in "ab"])
            expect_copied(js, 1)
        for count in (2, 3):
            with node(binary, store, more=SHARDS) as new, client(new) as js:
                expect_copied(js, count)


def expect_copied(js, count):
    for origin, copy in (("QUEUE", "MIRROR"), ("JOBS", "TWICE"), ("NEWS", "SOURCED")):
        until("a consumer on " + origin, lambda origin=origin: js.state(origin)["consumer_count"] == 1 + (origin == "JOBS"))
        publish(js, origin.lower() + ".a", str(count))
        until("the copy", lambda copy=copy: js.state(copy)["messages"] == count)
        until("an empty " + origin, lambda origin=origin: js.state(origin)["messages"] == 0)


def await_quiet(store):
    """Even at an orderly end, nats-server may leave an older state of a consumer whose write was under way."""
    looks = []
    until("a quiet store", lambda: nats_stores.states_written(store, looks))


def kill_quiet(running, store):
    await_quiet(store)
    running.stop(signal.SIGKILL)


def exporting(binary, store, more=""):
    """A server on which FAR, of the account OTHER, can copy from APP."""
    running = node(binary, store, more=more)
    running.config = running.config.replace(
        "APP {", 'APP { exports: [{service: "$JS.API.CONSUMER.>"}, {service: "$JS.FC.>"}, {stream: "far.>"}],').replace(
        "OTHER {", """OTHER { imports: [{service: {account: APP, subject: "$JS.API.CONSUMER.>"}, to: "app.CONSUMER.>"},
                                       {service: {account: APP, subject: "$JS.FC.>"}}, {stream: {account: APP, subject: "far.>"}}],""")
    return running


def add_far(other):
    other.stream("FAR", subjects=None, retention="workqueue", sources=[{"name": "ORIGIN", "external": {"api": "app", "deliver": "far"}}])


def doubt(stream, source, seqs, account="APP"):
    return ("stream '%s > %s': source %s: the files do not show whether it has copied the origin's messages %s. "
            "It copies them: delete any that the stream gets twice" % (account, stream, source, seqs))


def counted(stream, source, seqs, account="APP"):
    return ("stream '%s > %s': source %s: it has copied the origin's messages %s, by the count of the stream's removed messages. "
            "It does not copy them again" % (account, stream, source, seqs))


def never_updated(store, *streams):
    """On a busy machine nats-server may write a new stream's meta.inf so late that it looks like an update."""
    for stream in streams:
        os.utime("%s/jetstream/%s/streams/%s/meta.inf" % (store, *stream.split()), (1, 1))


def doubts_of(running):
    return [re.sub(r"\d\S+T\S+Z", "TIME", line) for line in differences_of(running)]


def empty(js, stream, last_seq):
    """nats-server removes the block with the last message, and so the headers that have the source's position."""
    until("the copies in " + stream, lambda: js.state(stream)["last_seq"] == last_seq)
    for one in messages_of(js, stream):
        nats_stores.done(js, "STREAM.MSG.DELETE." + stream, {"seq": one[0], "no_erase": True})


def expect_copies(js, stream, bodies):
    def copies():
        found = [one[4] for one in messages_of(js, stream)]
        return found if "new" in found else None
    expect_same({stream: [*map(str, bodies), "new"]}, {stream: until("the copies in " + stream, copies)})


def put_back(saved, path):
    shutil.rmtree(path)
    shutil.move(saved, path)


def test_lagging_sources(binary, nats):
    """The sources have copied five of ten messages: the origin shows them no more, and gets the others back after the kill."""
    with folder() as store:
        origin, queue = store + "/jetstream/APP/streams/ORIGIN", {"retention": "workqueue"}
        with exporting(nats, store) as old, client(old) as js, client(old, "other") as other:
            js.stream("ORIGIN")
            for seq in range(1, 11):
                publish(js, "origin." + "ab"[seq % 2], str(seq))
            shutil.copytree(origin, store + "/saved")
            for seq in range(6, 11):
                nats_stores.done(js, "STREAM.MSG.DELETE.ORIGIN", {"seq": seq})
            for name, source, config, count in (
                    ("JOBS", {}, queue, 5), ("EMPTIED", {}, {"first_seq": 101}, 105), ("MIXED", {}, {"subjects": ["mixed"]}, 5),
                    ("LATE", {"opt_start_seq": 3}, queue, 3),
                    ("MAPPED", {"subject_transforms": [{"src": "origin.a", "dest": "a"}, {"src": "origin.c"}]}, queue, 2)):
                js.stream(name, **{"subjects": None, "sources": [{"name": "ORIGIN"} | source]} | config)
                empty(js, name, count)
            add_far(other)
            empty(other, "FAR", 5)
            js.stream("KEPT", max_msgs=1, sources=[{"name": "ORIGIN", "filter_subject": "origin.a"}])
            js.stream("QUIET", sources=[{"name": "ORIGIN", "filter_subject": "origin.c"}])
            until("the copies", lambda: js.state("KEPT")["last_seq"] == 2)
            for subject in ("kept.a", "quiet.a"):
                publish(js, subject, "own")
            empty(js, "QUIET", 1)
            kill_quiet(old, store)
        put_back(store + "/saved", origin)
        never_updated(store, "APP JOBS", "APP EMPTIED", "APP LATE", "APP MAPPED")
        with exporting(binary, store, SHARDS) as new, client(new) as js, client(new, "other") as other:
            until("the copies", lambda: js.state("KEPT")["last_seq"] == 6)
            publish(js, "origin.a", "new")
            for name, bodies in (("JOBS", range(6, 11)), ("EMPTIED", range(6, 11)), ("MIXED", range(1, 11)), ("LATE", range(6, 11)),
                                 ("MAPPED", (6, 8, 10))):
                expect_copies(js, name, bodies)
            expect_copies(other, "FAR", range(1, 11))
            expect_same([doubt("MIXED", "'ORIGIN'", "1 to 5"), doubt("FAR", "'ORIGIN' at 'app'", "from 1 on with a time up to TIME", "OTHER")],
                        doubts_of(new))
            expect_same([counted("EMPTIED", "'ORIGIN'", "1 to 5"), counted("JOBS", "'ORIGIN'", "1 to 5"), counted("LATE", "'ORIGIN'", "3 to 5"),
                         counted("MAPPED", "'ORIGIN' for 'origin.a'", "1 to 4")], differences_of(new, "inferred"))
            assert "rm -r" not in new.log(), new.log()


def test_old_positions(binary, nats):
    """sources.db and the state of a source's durable consumer are older than the last copies."""
    with folder() as store:
        consumers = store + "/jetstream/APP/streams/NEWS/obs"
        sources = {"JOBS": {"name": "ORIGIN"}, "HELD": {"name": "NEWS"}}

        def copy(js, other, *seqs):
            for seq in seqs:
                publish(js, "origin.a", str(seq))
                publish(js, "news.a", str(seq))
            for name in sources:
                empty(js, name, seqs[-1])
            empty(other, "FAR", seqs[-1])
        with exporting(nats, store) as old, client(old) as js, client(old, "other") as other:
            js.stream("ORIGIN")
            js.stream("NEWS", retention="interest")
            js.consumer("NEWS", "keeps")
            for name, source in sources.items():
                js.stream(name, subjects=None, retention="workqueue", sources=[source])
            durable, = until("the source's consumer", lambda: set(js.raw("CONSUMER.NAMES.NEWS")["consumers"]) - {"keeps"})
            add_far(other)
            copy(js, other, 1, 2)
            until("a confirmation", lambda: js.about("NEWS", durable)["ack_floor"]["stream_seq"] == 2)
        shutil.copytree(consumers, store + "/saved")
        with exporting(nats, store) as old, client(old) as js, client(old, "other") as other:
            copy(js, other, 3, 4)
            kill_quiet(old, store)
        put_back(store + "/saved", consumers)
        pathlib.Path(store, "jetstream/APP/streams/HELD/sources.db").unlink()
        never_updated(store, "APP JOBS", "OTHER FAR")
        with exporting(binary, store, SHARDS) as new, client(new) as js, client(new, "other") as other:
            for subject in ("origin.a", "news.a"):
                publish(js, subject, "new")
            expect_copies(js, "JOBS", ())
            expect_copies(js, "HELD", (3, 4))
            expect_copies(other, "FAR", ())
            expect_same([doubt("HELD", "'NEWS'", "3 to 4"), doubt("FAR", "'ORIGIN' at 'app'", "from 5 on with a time up to TIME", "OTHER")],
                        doubts_of(new))
            expect_same([counted("JOBS", "'ORIGIN'", "3 to 4"), counted("FAR", "'ORIGIN' at 'app'", "3 to 4", "OTHER")], differences_of(new, "inferred"))


@pytest.mark.parametrize(("seconds", "consumer"), [(0.1, False), (0.01, True)], ids=["later", "at once"])
def test_earlier_inputs(binary, nats, seconds, consumer):
    """A queue has had three messages of its own. Then it has got a source in place of its subject, and copied one of four jobs."""
    with folder() as store:
        origin = store + "/jetstream/APP/streams/ORIGIN"
        with node(nats, store) as old, client(old) as js:
            js.stream("ORIGIN")
            js.stream("JOBS", retention="workqueue")
            if consumer:
                js.consumer("JOBS", "worker")
            made = time.monotonic()
            for _ in range(3):
                publish(js, "jobs.a")
            empty(js, "JOBS", 3)
            for seq in range(1, 5):
                publish(js, "origin.a", str(seq))
            shutil.copytree(origin, store + "/saved")
            for seq in range(2, 5):
                nats_stores.done(js, "STREAM.MSG.DELETE.ORIGIN", {"seq": seq})
            until("a later time for meta.inf", lambda: time.monotonic() > made + seconds)
            nats_stores.done(js, "STREAM.UPDATE.JOBS", {"name": "JOBS", "retention": "workqueue", "sources": [{"name": "ORIGIN"}]})
            empty(js, "JOBS", 4)
            kill_quiet(old, store)
        put_back(store + "/saved", origin)
        pathlib.Path(store, "jetstream/APP/streams/JOBS/sources.db").unlink(missing_ok=True)
        with node(binary, store, more=SHARDS) as new, client(new) as js:
            publish(js, "origin.a", "new")
            expect_copies(js, "JOBS", range(1, 5))
            expect_same([doubt("JOBS", "'ORIGIN'", "1 to 4")], doubts_of(new))
            assert not differences_of(new, "inferred")


def test_logged_position(binary, nats):
    """Only the raft log has the source's position."""
    with js_servers.started(nats, 3) as cluster:
        until("three servers for a stream", lambda: cluster.add("ORIGIN", subjects=["origin.a"]))
        with cluster.connect() as js:
            js.stream("JOBS", subjects=None, retention="workqueue", sources=[{"name": "ORIGIN"}], num_replicas=3)
            publish(js, "origin.a", "done")
            empty(js, "JOBS", 1)
        until("all replicas", lambda: list(cluster.holders("JOBS").values()) == [0] * 3)
        cluster.kill(*cluster.names)
        for name in cluster.names:
            pathlib.Path(cluster.store(name), "jetstream/APP/streams/JOBS/sources.db").unlink(missing_ok=True)
        swap(cluster, binary)
        for running in cluster.running.values():
            assert running.wait_line(lambda line: "remove them" in line or "Keep them:" in line) and "remove them" in running.log(), running.log()
        with cluster.connect() as js:
            publish(js, "origin.a", "new")
            expect_copies(js, "JOBS", ())


def test_index_ahead(binary, nats):
    """Each replica's index.db lists messages that only its raft log has, and its block ends within a record."""
    with js_servers.started(nats, 3) as cluster:
        until("three servers for a stream", lambda: cluster.add("S", subjects=["s.a"]))
        with cluster.connect() as js:
            for number in range(9):
                publish(js, "s.a", str(number))
            expected = messages_of(js, "S")
        until("all replicas", lambda: list(cluster.holders("S").values()) == [9] * 3)
        stores = [cluster.store(name) for name in cluster.names]
        for store in stores:
            await_quiet(store)
            shutil.copytree(store + "/jetstream/SYS", store + "/saved")
        for name, store in zip(cluster.names, stores):
            cluster[name].stop()
            put_back(store + "/saved", store + "/jetstream/SYS")
            block = pathlib.Path(store, "jetstream/APP/streams/S/msgs/1.blk")
            assert block.with_name("index.db").exists()
            block.write_bytes(block.read_bytes()[:100])
        swap(cluster, binary)
        for running in cluster.running.values():
            assert not differences_of(running) and "no difference" in running.log(), running.log()
        with cluster.connect() as js:
            expect_same(expected, messages_of(js, "S"))


def test_below_the_floor(binary, nats):
    """A purge by subject takes the ack floors past messages 1 and 2. Their acks then leave no trace in a consumer's state."""
    with folder() as store:
        with node(nats, store) as old, client(old) as js:
            js.stream("S")
            js.stream("JOBS", retention="workqueue")
            for last in "aabaa":
                publish(js, "s." + last)
                publish(js, "jobs." + last)
            held = {}
            for key in (("S", "acked"), ("S", "waits"), ("S", "repeated"), ("JOBS", "worker")):
                js.consumer(*key)
                held[key[1]] = pull(js, *key, 5)
            ack(js, held["repeated"][:1], "-NAK")
            pull(js, "S", "repeated", 1)
            for name in ("S", "JOBS"):
                nats_stores.done(js, "STREAM.PURGE." + name, {"filter": name.lower() + ".b"})
            ack(js, held["acked"][:2] + [messages[3] for messages in held.values()])
            await_quiet(store)
        # Now and then nats-server's file leaves no doubt: its floor (byte 3) is 0, or only message 5 is pending (byte 6 counts them).
        states = {path.parent.name: path.read_bytes() for path in pathlib.Path(store).glob("**/S/obs/*/o.dat")}
        doubts = [(name, pending) for name, pending in (("acked", "1 to 2"), ("repeated", "2"), ("waits", "1 to 2"))
                  if states[name][3] > 0 and states[name][6] > 1]
        with node(binary, store, more=SHARDS) as new, client(new) as js:
            line = ("consumer 'APP > S > %s': the files do not show whether these pending messages below its ack floor were acknowledged, "
                    "so it delivers them again: %s")
            expect_same([line % one for one in doubts], differences_of(new))
            for key in (("S", "waits"), ("JOBS", "worker")):
                ack(js, held[key[1]][:2], "-NAK")
                assert [seq_of(one) for one in pull(js, *key, 2)] == [1, 2], "a message that was not acknowledged is lost"


def test_places(binary, nats):
    """Consumers and sources go on where they were, though the files of a killed server hardly say where."""
    with folder() as store:
        with node(nats, store) as old, client(old) as js:
            js.stream("ORIGIN")
            js.stream("QUEUE", retention="workqueue")
            js.stream("COPIED", subjects=None, retention="workqueue", sources=[{"name": "ORIGIN"}, {"name": "QUEUE"}])
            js.stream("JOBS", retention="workqueue")
            js.consumer("COPIED", "worker")
            js.consumer("JOBS", "worker", filter_subject="jobs.b")
            js.consumer("ORIGIN", "last", deliver_policy="last")
            js.consumer("ORIGIN", "delayed", ack_wait=S // 10, max_ack_pending=1)
            for subject in ("origin.a", "origin.a", "queue.a", "jobs.a", "jobs.b"):
                publish(js, subject)
            ack(js, pull(js, "JOBS", "worker", 1) + pull(js, "COPIED", "worker", 3))
            ack(js, pull(js, "ORIGIN", "delayed", 1), "-NAK 1h")
            js.consumer("JOBS", "worker", filter_subject="jobs.*")
            js.consumer("JOBS", "other", filter_subject="jobs.c.c")
            until("a confirmed copy", lambda: js.state("QUEUE")["messages"] == 0)
            kill_quiet(old, store)
        with node(binary, store, more=SHARDS) as new, client(new) as js:
            expect_same([doubt("COPIED", "'ORIGIN'", "1 to 2")], differences_of(new))
            again = [ack(js, [one]) or one.subject for _ in range(2) for one in pull(js, "COPIED", "worker", 1)]
            assert again == ["origin.a"] * 2, "a job in doubt is skipped"
            assert js.state("JOBS")["messages"] == 1, "a job that was never delivered is gone"
            assert seq_of(pull(js, "ORIGIN", "last", 1)[0]) == 1, "a consumer skips messages"
            assert js.fetch("ORIGIN", "delayed", {"batch": 1, "expires": S})[0].status, "a delay is lost"
            for subject in ("origin.a", "queue.a"):
                publish(js, subject, "new")
                assert pull(js, "COPIED", "worker", 1)[0].body == b"new", "a finished job comes again"


def test_messages_differ(binary, nats):
    """The stream gets the settings of another one, whose limit costs messages in the import."""
    with folder() as store:
        with node(nats, store) as old, client(old) as js, client(old, "other") as other:
            js.stream("S")
            other.stream("S", max_msgs=2)
            for _ in range(5):
                publish(js, "s.a")
        for name in ("meta.inf", "meta.sum"):
            shutil.copy("%s/jetstream/OTHER/streams/S/%s" % (store, name), store + "/jetstream/APP/streams/S")
        with node(binary, store, more=SHARDS) as new:
            assert "differs: stream 'APP > S': messages 1 to 3: missing" in new.log() and "rm -r" not in new.log(), new.log()


class Load(threading.Thread):
    """Publishes in windows and works until the server is gone, and keeps what was acknowledged."""

    def __init__(self, running, stream):
        super().__init__()
        self.js, self.stream, self.stored, self.worked = client(running), stream, set(), set()

    def window(self, first):
        inbox = self.js.inbox()
        for number in range(first, first + 50):
            self.js.publish("%s.%d" % (self.stream.lower(), number % 9), "%d " % number * 20, {"Nats-Msg-Id": number}, inbox)
        answers = self.js.collect(inbox, 50, seconds=2.0)
        self.stored |= {json.loads(one.body)["seq"] for one in answers if b'"error"' not in one.body and one.body}
        for one in self.js.fetch(self.stream, "work", {"batch": 5, "no_wait": True}, 5, seconds=2.0):
            if not one.status and self.js.request(one.reply, "+ACK", seconds=2.0) is not None:
                self.worked.add(seq_of(one))
        return len(answers) == 50

    def run(self):
        with contextlib.suppress(OSError), self.js:
            for first in range(1, 1000000, 50):
                if not self.window(first):
                    break

    def expect_kept(self, running, acks):
        with client(running) as js:
            js.consumer(self.stream, "reader", ack_policy="none")
            count = js.state(self.stream)["messages"]
            found = {seq_of(one): one.body for one in js.fetch(self.stream, "reader", {"batch": count}, count, timing.LIMIT)}
            lost = [seq for seq in self.stored if found.get(seq) != b"%d " % seq * 20]
            assert not lost, "%d of %d acknowledged messages of %s are lost, from %s" % (len(lost), len(self.stored), self.stream, lost[:5])
            assert publish(js, self.stream.lower() + ".a", "", {"Nats-Msg-Id": max(self.stored)}).get("duplicate"), "an id is forgotten"
            again = seq_of(pull(js, self.stream, "work", 1)[0])
            assert not acks or again not in self.worked, "message %d was acknowledged, and comes again" % again


def start_loads(running, **common):
    with client(running) as js:
        for name, compression in (("PLAIN", "none"), ("PACKED", "s2")):
            js.stream(name, compression=compression, max_bytes=30000000, **common)  # that makes blocks small
            js.consumer(name, "work")
    loads = [Load(running, name) for name in ("PLAIN", "PACKED")]
    for load in loads:
        load.start()
    count = random.randrange(20000, 30000)
    until("acknowledgements", lambda: all(len(load.stored) > count for load in loads))
    return loads


def test_killed_under_load(binary, nats):
    with folder() as store:
        with node(nats, store, KEYS["chacha"]) as old:
            loads = start_loads(old)
            old.stop(signal.SIGKILL)
        with node(binary, store, KEYS["chacha"], SHARDS) as new:
            for load in loads:
                load.join()
                load.expect_kept(new, acks=False)  # a single nats-server confirms an ack before it writes it
            assert " 0 damaged" in report_of(new)[-1], report_of(new)


@pytest.mark.fixed_leaders
def test_cluster_under_load(binary, nats):
    with js_servers.started(nats, 3, KEYS["aes"]) as cluster:
        until("three servers for a stream", lambda: cluster.add("FIRST"))
        loads = start_loads(cluster["n1"], num_replicas=3)
        cluster.kill(*random.sample(cluster.names, 3))
        swap(cluster, binary)
        for load in loads:
            load.join()
            cluster.settled(load.stream, 3)
            load.expect_kept(cluster["n2"], acks=True)


@pytest.mark.fixed_leaders
def test_early_removals(binary, nats):
    """The raft log has a delete and a purge that name sequences which were used only later."""
    with js_servers.started(nats, 3) as cluster:
        until("three servers for a stream", lambda: cluster.add("FIRST"))
        with cluster.connect() as js:
            js.stream("S", num_replicas=3)
            publish(js, "s.a")
            js.raw("STREAM.MSG.DELETE.S", {"seq": 2})
            js.raw("STREAM.PURGE.S", {"seq": 9, "filter": "s.b"})
            for subject in ("s.a", "s.b", "s.a"):
                publish(js, subject)
        until("all replicas", lambda: list(cluster.holders("S").values()) == [4] * 3)
        looks = []
        until("a quiet store", lambda: nats_stores.states_written(cluster.store("n1"), looks))
        cluster.kill(*cluster.names)
        swap(cluster, binary)
        cluster.settled("S", 3)
        assert cluster.done("STREAM.INFO.S")["state"]["messages"] == 4, "a message is lost"


@pytest.mark.fixed_leaders
def test_cluster_and_back(binary, nats):
    with js_servers.started(nats, 3) as cluster:
        until("three servers for a stream", lambda: cluster.add("FIRST"))
        nats_stores.fill(cluster["n1"], nats_stores.version_of(nats), num_replicas=3)
        with cluster.connect() as js:
            js.consumer("ORDERS", "in_memory", mem_storage=True)
        expected = shown(cluster["n1"])
        for name in cluster.names:
            cluster[name].stop()
        swap(cluster, binary)
        expect_cluster(cluster, expected)
        go_on(cluster["n3"], expected)
        cluster.kill(*cluster.names)
        swap(cluster, nats)
        with cluster.connect() as js:
            expect_same(expected["app ORDERS"]["messages"], until("a leader", lambda: messages_of(js, "ORDERS")))
            ack(js, until("a leader", lambda: pull(js, "ORDERS", "work", 1)))


def test_supervised(binary, nats):
    """The test suspends the server, so that the take-over is a long one on any disk."""
    with folder() as store, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        with node(nats, store) as old, client(old) as js:
            js.stream("BIG")
            for _ in range(600):
                publish(js, "big.a", bytes(1000000))
        manager.bind(store + "/notify")
        manager.settimeout(timing.LIMIT)
        new = node(binary, store, more=SHARDS)
        new.run = lambda argv: type(new).run(new, ["env", "NOTIFY_SOCKET=" + store + "/notify", *argv])
        assert new.spawn().wait_line(lambda line: PREFIX + "reading" in line), new.log()
        for _ in range(2):
            timing.pause(0.02)
            new.process.send_signal(signal.SIGSTOP)
            timing.pause(2.1)
            new.process.send_signal(signal.SIGCONT)
        assert PREFIX in new.ailment()
        said = [manager.recv(1000).decode()]
        while "READY=1" not in said[-1]:
            said.append(manager.recv(1000).decode())
        assert re.match(r"EXTEND_TIMEOUT_USEC=\d+\nSTATUS=%s.* of 572\.\d\d MB read" % PREFIX, said[0]), said
        assert new.wait_line(lambda line: "Server is ready" in line) and re.search(r"of 572\.\d\d MB read", new.log()), new.log()
        new.stop()


USE = """nats -s $URL stream add ORDERS --subjects 'orders.>' --defaults
         nats -s $URL consumer add ORDERS work --pull --deliver all --defaults
         nats -s $URL pub --jetstream orders.new 'order {{Count}}' --count 3
         nats -s $URL consumer next ORDERS work
         nats -s $URL kv add settings --history 5
         nats -s $URL kv put settings color red
         nats -s $URL object add files
         head -c 3000000 /dev/urandom > blob
         nats -s $URL object put files blob --no-progress"""
GO_ON = """nats -s $URL object get files blob --output copy --force --no-progress >&2 && cmp blob copy
           nats -s $URL kv update settings color blue %d >&2
           nats -s $URL consumer next ORDERS work --raw"""


def use(shell, running, commands):
    return shell.run("URL=nats://app:app@127.0.0.1:%d\n%s" % (running.port, commands))


def test_guide_swap(binary, nats):
    with folder() as store:
        shell, (checks, start) = Terminal(store), blocks("Swap in place")
        with node(nats, store) as old:
            use(shell, old, USE)
        pathlib.Path(store, "nats.conf").write_text(re.sub(r"authorization .*", "", old.config), encoding="utf-8")

        def adapted(block):
            return block.replace("ringbus", binary).replace("/etc/nats/nats-server.conf", store + "/nats.conf").replace("/var/lib/nats", store)
        assert shell.run(adapted(checks)).endswith("0 damaged, 0 left out"), "the check finds something"
        new = servers.Server(binary, adapted(start).split()[1:])
        with new:
            run_command(new.log(), "remove them")
            assert use(shell, new, GO_ON % 1) == "order 2", "the worker has lost its place"


def test_guide_backup(binary, nats):
    with folder() as store:
        shell, copy = Terminal(store), blocks("Backup and restore")[0].replace("secret", "app")
        with node(nats, store + "/old") as old, node(binary, store + "/new") as new:
            use(shell, old, USE)
            shell.run(copy.replace("4222", str(old.port)).replace("4333", str(new.port)))
            assert use(shell, new, GO_ON % 1) == "order 2", "the worker has lost its place"
            with node(nats, store + "/back") as back:
                shell.run(copy.replace("moved", "back-again").replace("4222", str(new.port)).replace("4333", str(back.port)))
                assert use(shell, back, GO_ON % 2) == "order 3", "the worker has lost its place on the way back"
