"""Encryption at rest, by the files of the store: on, off, other keys and ciphers, damage, and a cluster with three keys."""

import json
import os
import pathlib
import random
import signal
import tempfile

import pytest

from harness import jetstream, js_servers, timing
from harness import server as servers
from harness.checks import until
from harness.server import Server

PAGE = 4096
SECRET = "c0nfidential"  # in each subject, header, body and name
ONE, TWO = 'key: "first-key"', 'key: "second-key"'
AFTER_ONE, AFTER_TWO = 'prev_key: "first-key"', 'prev_key: "second-key"'
STREAMS = {SECRET + "_A": {}, SECRET + "_B": {"compression": "s2"}}
SIZES = (10, 100, 5000, 300000)


def config_of(store, keys, shards=2):
    return 'shards: %d\njetstream { store_dir: "%s", max_file_store: 4G\n%s }' % (shards, store, keys)


def server_of(binary, store, keys, shards=2):
    return Server(binary, name="n", config=config_of(store, keys, shards))


def files_of(store):
    return sorted(path for path in pathlib.Path(store).rglob("*") if path.is_file())


def readable(store):
    return [str(path) for path in files_of(store) if SECRET.encode() in path.read_bytes()]


def body_of(seq):
    return ("%s %d " % (SECRET, seq)).ljust(SIZES[seq % len(SIZES)], "x")


def add_messages(js, first, count):
    for name, config in STREAMS.items():
        if first == 1:
            js.stream(name, subjects=[name + ".*"], **config)
            js.consumer(name, SECRET)
        for seq in range(first, first + count):
            assert json.loads(js.store("%s.%d" % (name, seq), body_of(seq), {"Nats-Msg-Id": SECRET + str(seq)}))["seq"] == seq


def expect_messages(js, count):
    for name in STREAMS:
        assert js.state(name)["messages"] == count == js.about(name, SECRET)["num_pending"], js.state(name)
        for seq in range(1, count + 1):
            found = js.message(name, seq)
            assert found.get("data") == body_of(seq) and found["subject"] == "%s.%d" % (name, seq), "%s has lost %d" % (name, seq)


def expect_refusal(binary, store, keys, words, shards=3):
    def look():
        return {path: path.stat().st_mtime_ns for path in pathlib.Path(store, "jetstream").rglob("*")}
    before, server = look(), server_of(binary, store, keys, shards).spawn()
    code = server.wait_exit()
    server.stop()
    assert code == 1 and words in server.log() and "-key" not in server.log(), server.log()
    assert look() == before, "a start that was refused has changed the store"


def through(binary, steps):
    """Each step is a start: its keys, its shards, the words of its conversion, and its end."""
    with tempfile.TemporaryDirectory() as store:
        for turn, (keys, shards, words, end) in enumerate(steps):
            with server_of(binary, store, keys, shards) as server, jetstream.Js(server) as js:
                add_messages(js, 4 * turn + 1, 4)
                expect_messages(js, 4 * turn + 4)
                log = server.log()
                assert words + ": 0 of" in log if words else "crypting" not in log, log
                assert "damage" not in log and "-key" not in log, log
                assert "chacha" not in keys or "Encryption:      ChaCha20-Poly1305" in log, log
                server.stop(end)
            assert bool(readable(store)) != keys.startswith("key"), "with %r, these are readable: %s" % (keys, readable(store))


def test_on_to_a_new_key_and_off(binary):
    through(binary, [("", 1, "", signal.SIGTERM), (ONE, 1, "encrypting", signal.SIGKILL),
                     (TWO + "\n" + AFTER_ONE, 2, "encrypting", signal.SIGTERM), (AFTER_TWO, 1, "decrypting", signal.SIGKILL),
                     ("", 1, "", signal.SIGTERM)])


@pytest.mark.timed
def test_other_ciphers_and_numbers_of_shards(binary):
    aes, chacha = ONE + ", cipher: aes", ONE + ", cipher: chacha"
    through(binary, [("", 4, "", signal.SIGKILL), (aes, 1, "encrypting", signal.SIGKILL), (aes, 3, "", signal.SIGTERM),
                     (chacha, 2, "encrypting", signal.SIGKILL), (chacha + ", " + AFTER_TWO, 4, "", signal.SIGKILL),
                     (AFTER_ONE, 1, "decrypting", signal.SIGTERM), (AFTER_ONE, 2, "", signal.SIGTERM)])


def test_keys_are_checked_and_never_shown(binary):
    with tempfile.TemporaryDirectory() as store:
        left = pathlib.Path(store, "jetstream/.retired-5/log/0000000000000001.wal")
        left.parent.mkdir(parents=True)
        left.write_text(SECRET, encoding="ascii")
        with server_of(binary, store, ONE, 1) as server, jetstream.Js(server) as js:
            add_messages(js, 1, 2)
            line = server.reload(server.config.replace(ONE, TWO))
            assert "not supported for JetStreamKey" in line
            shown = server.log() + json.dumps([server.page("/varz"), server.page("/jsz?config=1")])
            assert "-key" not in shown
        assert not readable(store)
        expect_refusal(binary, store, "", "there is no `key`")
        expect_refusal(binary, store, TWO, "encrypted with another key")
        expect_refusal(binary, store, AFTER_TWO, "neither `key` nor `prev_key`")
        os.truncate(store + "/jetstream/0/encryption", 0)  # as during a conversion
        expect_refusal(binary, store, "", "there is no `key`")
        before = {path: path.stat().st_mtime_ns for path in files_of(store)}
        server = server_of(binary, store, TWO, 2).spawn()
        assert server.wait_exit() == 1 and ".wal: the store is encrypted with another key" in server.log(), server.log()
        server.stop()
        assert before == {path: path.stat().st_mtime_ns for path in files_of(store)}, "the new home was written"


def flip(path, *offsets):
    with open(path, "r+b") as file:
        for offset in offsets:
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 0x21]), offset)


def test_a_changed_page_is_never_served(binary):
    with tempfile.TemporaryDirectory() as store:
        with server_of(binary, store, ONE, 1) as server, jetstream.Js(server) as js:
            js.stream("S")
            for seq in range(1, 21):
                js.store("s.x", "%04d" % seq * 250)
        segment, = pathlib.Path(store).rglob("*.seg")
        flip(segment, 10, 2 * PAGE + 500, 4 * PAGE + 500, 4 * PAGE + 1500)  # the header, page 0, and page 2 twice
        with server_of(binary, store, ONE, 1) as server, jetstream.Js(server) as js:
            found = {seq: js.message("S", seq).get("data") for seq in range(1, 21)}
            assert all(body in (None, "%04d" % seq * 250) for seq, body in found.items()), found
            assert found[1] and 1 <= list(found.values()).count(None) <= 5, server.log()
            assert "is corrected" in server.log() and "fails authentication" in server.log(), server.log()


def expect_progress(server):
    """Pages wait for a start of up to two seconds, and a fast disk converts in less."""
    server.process.send_signal(signal.SIGSTOP)
    timing.pause(2)
    server.process.send_signal(signal.SIGCONT)
    assert "encrypting: 0 of" in server.ailment(), "/healthz does not report the conversion"


@pytest.mark.timed
def test_a_conversion_may_end_at_any_time(binary):
    draw, count = random.Random(1), 1200
    with tempfile.TemporaryDirectory() as store:
        with server_of(binary, store, "") as server, jetstream.Js(server) as js:
            add_messages(js, 1, count)
            js.stream("BULK", subjects=["bulk"])
            for _ in range(128):  # so that a conversion takes a while
                js.store("bulk", "x" * 500000)
        for turn, keys in enumerate([ONE, ONE, AFTER_ONE, ONE, ONE, AFTER_ONE, ONE]):
            server = server_of(binary, store, keys).spawn()
            assert server.wait_line(lambda line: "crypting: 0 of" in line or servers.READY in line), server.log()
            if turn == 0:
                expect_progress(server)
            timing.pause(draw.random() * 0.1 * turn)
            server.stop(signal.SIGKILL if turn % 2 else signal.SIGTERM)
            assert turn > 0 or servers.READY not in server.log(), "SIGTERM has not ended the conversion"
        with server_of(binary, store, ONE) as server, jetstream.Js(server) as js:
            expect_messages(js, count)
        assert not readable(store)


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_servers_with_different_keys_send_snapshots(binary):
    def start(name, keys):
        c[name].shards = 1
        c[name].configure(text=js_servers.config(name, keys)).start()

    with js_servers.prepared(binary, 3) as c:
        for name, keys in (("n1", "key: one"), ("n2", "key: two, cipher: chacha"), ("n3", "key: three")):
            start(name, keys)
        c.wait_whole()
        until("a stream", lambda: c.add(SECRET))
        c.fill(SECRET, 20)
        until("a stream", lambda: c.add("BULK"))
        with c.connect() as js:
            for _ in range(200):  # the log drops its first entries
                js.store("BULK", SECRET * 25000)
        for name, keys in (("n3", "key: new"), ("n1", "")):
            c.kill(name)
            c.wipe(name)
            start(name, keys)
            until("all replicas", lambda: c.holders("BULK") == dict.fromkeys(c.names, 200))
            c.wait_whole()
            assert "has its snapshot" in c[name].log(), c[name].log()
            until("%s to lead" % name, lambda name=name: c.ask("STREAM.LEADER.STEPDOWN.BULK", {"placement": {"preferred": name}})
                  and c.settled("BULK", 3)[0] == name)
            with c.connect() as js:
                assert all(js.message("BULK", seq)["data"] == SECRET * 25000 for seq in (1, 100, 200)), name + " has other bodies"
        c.kill("n2")
        start("n2", "key: newer, prev_key: two")
        c.fill(SECRET, 5, 21)
        c.settled(SECRET, 3)
        c.expect_messages(SECRET, range(1, 26))
        c.kill(*c.names)
        assert [bool(readable(c.store(name))) for name in c.names] == [True, False, False], "n1 alone has no key"
