"""Stores by their files: --check-store, --export-store, damage in /healthz and in backups, and replicas that must stay equal."""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tarfile
import tempfile

import pytest

from harness import TESTS, jetstream, js_servers, timing
from harness import server as servers
from harness.checks import until
from harness.clusters import find_tool
from harness.dashboards import findings
from harness.js_servers import error_of
from harness.server import Server

COMPAT = TESTS / "compat"
KEY = 'key: "first-key"'
ACCOUNTS = 'accounts { "../up": { jetstream: enabled, users: [{user: u, password: p}] } }\nno_auth_user: u\n'


def server_of(binary, store, keys="", more="shards: 1\n"):
    return Server(binary, name="n", config='%sjetstream { store_dir: "%s", max_file_store: 4G\n%s }' % (more, store, keys))


def run(binary, *arguments, code=0):
    """What the program prints; it has to end with `code`."""
    done = subprocess.run([binary, *map(str, arguments)], capture_output=True, text=True, check=False, timeout=timing.LIMIT)
    said = done.stdout + done.stderr
    assert done.returncode == code and "Sanitizer" not in said, "%s ended with %d:\n%s" % (arguments, done.returncode, said)
    return said


def read_only(binary, store, *arguments, code=0):
    """run(), which must change no file of the store. A write of the same bytes shows in the times."""
    paths = [store, *store.rglob("*")]

    def look():
        return {path: (s.st_size, s.st_atime_ns, s.st_mtime_ns, s.st_ctime_ns) for path in paths for s in [path.stat()]}
    for path in paths:
        os.utime(path, ns=(1, 2))
    before, said = look(), run(binary, *arguments, code=code)
    assert look() == before, "changed: %s" % [path for path, now in look().items() if now != before[path]]
    return said


def body_of(seq):
    return ("<%d>" % seq).ljust(300000 if seq % 10 == 0 else 700, "x")


def fill(js, stream, seqs):
    for seq in seqs:
        assert json.loads(js.store("%s.%d" % (stream.lower(), seq), body_of(seq), {"Seq": seq}))["seq"] == seq


def restore(js, folder):
    request, archive = json.loads((folder / "backup.json").read_text()), (folder / "stream.arc.s2").read_bytes()
    request["config"]["num_replicas"] = 1
    subject = js.raw("STREAM.RESTORE." + request["config"]["name"], request)["deliver_subject"]
    for at in range(0, len(archive), 1 << 16):
        assert not js.request(subject, archive[at:at + (1 << 16)]).body, "a piece of %s is refused" % folder
    answer = json.loads(js.request(subject, "").body)
    assert "error" not in answer
    return answer["state"]


def expect_stream(js, stream, seqs):
    assert js.state(stream)["messages"] == len(seqs), js.state(stream)
    for seq in seqs:
        found = js.message(stream, seq)
        assert found.get("data") == body_of(seq) and "Seq: %d" % seq in found["hdrs"], "%s has lost %d" % (stream, seq)


def expect_export(binary, folder, seqs):
    with tempfile.TemporaryDirectory() as store, server_of(binary, store) as server, jetstream.Js(server) as js:
        restore(js, folder)
        expect_stream(js, "S", seqs)
        return js.about("S", "C")


def killed_store(binary, store, keys="", more="shards: 1\n", stops=(range(1, 21),)):
    """Messages 1 to 20 are in a checkpoint; the log alone has 21 to 30, the deletion of 7, and three acknowledgements."""
    for seqs in stops:
        with server_of(binary, store, keys, more) as server, jetstream.Js(server) as js:
            js.stream("S")
            js.consumer("S", "C")
            fill(js, "S", seqs)
    with server_of(binary, store, keys, more) as server, jetstream.Js(server) as js:
        fill(js, "S", range(21, 31))
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": 7, "no_erase": True})["success"], "no deletion"
        for one in js.fetch("S", "C", {"batch": 5}, 5)[:3]:
            assert js.request(one.reply, "+ACK") is not None, "no acknowledgement"
        said = run(binary, "--check-store", store, code=1)
        assert "in use by a server" in said, said
        server.stop(signal.SIGKILL)
    return [seq for seq in range(1, 31) if seq != 7]


def spoil(store, seq):
    segment, = [path for path in store.rglob("*.seg") if b"<%d>" % seq in path.read_bytes()]
    segment.write_bytes(segment.read_bytes().replace(b"<%d>xxxx" % seq, b"<%d>yyyy" % seq))


def test_a_check_of_no_store_says_so(binary, folder):
    assert 'cannot read the store "%s": No such file' % (folder / "nowhere") in run(binary, "--check-store", folder / "nowhere", code=1)
    assert "there is no store of ringbus or nats-server" in run(binary, "--check-store", folder, code=1)


def test_an_export_has_what_only_the_log_has(binary, folder):
    store, out = folder / "store", folder / "out"
    seqs = killed_store(binary, store, more="shards: 2\n" + ACCOUNTS)
    said = read_only(binary, store, "--check-store", store)
    assert "'../up > S': 29 messages up to 30, 1 consumers" in said and "No damage found\n" in said, said
    read_only(binary, store, "--export-store", store, out)
    assert sorted(os.listdir(folder)) == ["out", "store"] and os.listdir(out) == ["%2E.%2Fup"], list(folder.rglob("*"))
    consumer = expect_export(binary, out / "%2E.%2Fup/S", seqs)
    assert (consumer["ack_floor"]["stream_seq"], consumer["num_ack_pending"], consumer["num_pending"]) == (3, 2, 24), consumer
    for source, target, words in ((store, out, "not empty"), (store, store / "jetstream/0/out", "lies in the store"),
                                  (out, folder / "other", "there is no store")):
        said = read_only(binary, store, "--export-store", source, target, code=1)
        assert words in said, said


def test_an_encrypted_store_needs_its_key(binary, folder):
    store, config = folder / "store", folder / "server.conf"
    seqs = killed_store(binary, store, KEY)
    for keys, code, words in (("", 1, "is encrypted"), ("key: other", 1, "another key"), (KEY, 0, "29 messages"),
                              ('key: next, prev_%s' % KEY, 0, "29 messages")):
        config.write_text("jetstream { %s }" % keys)
        said = read_only(binary, store, "-c", config, "--check-store", store, code=code)
        assert words in said and "-key" not in said, said
    read_only(binary, store, "-c", config, "--export-store", store, folder / "out")
    expect_export(binary, folder / "out/$G/S", seqs)


def test_a_store_is_exported_in_the_middle_of_a_conversion(binary, folder):
    """The log has its new form, the stream's files have the old one, and the mark is empty."""
    for name, before, after in (("on", "", KEY), ("next", KEY, "key: next, prev_" + KEY), ("off", KEY, "prev_" + KEY)):
        store, config = folder / name / "store", folder / "server.conf"
        seqs = killed_store(binary, store, before)
        with server_of(binary, store, before):
            pass  # from here on a start changes no file of the stream
        streams = store / "jetstream/0/streams"
        shutil.copytree(streams, folder / name / "old")
        with server_of(binary, store, after):
            pass
        shutil.copytree(folder / name / "old", streams, dirs_exist_ok=True)
        (store / "jetstream/0/encryption").write_bytes(b"")
        config.write_text("jetstream { %s }" % after)
        said = read_only(binary, store, "-c", config, "--export-store", store, folder / name / "out")
        assert "was being changed" in said, said
        expect_export(binary, folder / name / "out/$G/S", seqs)


def back_up(js):
    """The answer to a backup of S, the archive, and the message that ends it."""
    subject = js.inbox().replace("_INBOX.r", "backup")
    sid, archive = js.subscribe(subject), b""
    answer = js.raw("STREAM.SNAPSHOT.S", {"deliver_subject": subject})
    while (one := js.next(sid)).body:
        archive += one.body
        js.publish(one.reply or "nowhere")
    return answer, archive, one


def test_a_backup_names_many_damaged_messages(binary, folder):
    with server_of(binary, folder) as server, jetstream.Js(server) as js:
        js.stream("S")
        fill(js, "S", range(1, 61))
    for seq in (2, 3, *range(11, 41), 55):
        spoil(folder, seq)
    with server_of(binary, folder) as server, jetstream.Js(server) as js:
        assert back_up(js)[2].header("Ringbus-Left-Out") == "33 damaged messages: 2, 3, 11-40, 55"


def test_backups_go_past_a_damaged_message(binary, folder):
    store = folder / "store"
    seqs = killed_store(binary, store)
    spoil(store, 12)
    seqs.remove(12)
    for arguments in (("--check-store", store), ("--export-store", store, folder / "out")):
        said = read_only(binary, store, *arguments, code=1)
        assert re.search(r"^damage: .* 1 damaged messages?: 12$", said, re.MULTILINE), said
    expect_export(binary, folder / "out/$G/S", seqs)
    with server_of(binary, store) as server, jetstream.Js(server) as js:
        advisories = js.subscribe("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S")
        answer, archive, last = back_up(js)
        assert last.status.startswith("204") and "12" in last.header("Ringbus-Left-Out"), last.record()
        assert json.loads(js.next(advisories).body)["error"] == "left out 1 damaged message: 12"
        server.wait_log("its last backup left out 1 damaged message: 12")
        assert ("backup_incomplete", "S", "", "") in findings(server)
        assert js.raw("STREAM.MSG.DELETE.S", {"seq": 12, "no_erase": True})["success"]
        assert back_up(js)[2].header("Ringbus-Left-Out") is None
        until("no finding", lambda: ("backup_incomplete", "S", "", "") not in findings(server))
    (folder / "backup.json").write_text(json.dumps({"config": answer["config"], "state": answer["state"]}))
    (folder / "stream.arc.s2").write_bytes(archive)
    expect_export(binary, folder, seqs)


def test_a_stream_outlives_its_index_and_checkpoints(binary, folder):
    store = folder / "store"
    seqs = killed_store(binary, store, stops=(range(1, 5), range(5, 9), range(9, 21)))  # the log drops its first entries
    lost = [path for path in store.glob("jetstream/0/streams/**/*") if path.is_file() and path.suffix != ".seg"]
    for path in lost:
        path.unlink()
    read_only(binary, store, "--export-store", store, folder / "out", code=1)
    assert expect_export(binary, folder / "out/$G/S", seqs)["ack_floor"]["stream_seq"] == 3, "the consumer is lost"
    with server_of(binary, store) as server, jetstream.Js(server) as js:
        expect_stream(js, "S", seqs)
        fill(js, "S", [31])
        assert "goes on from the log" in server.log(), server.log()


def test_a_missing_segment_is_unhealthy(binary, folder):
    killed_store(binary, folder)
    min(folder.rglob("*.seg")).unlink()
    assert "damage: " in read_only(binary, folder, "--check-store", folder, code=1), "no finding"
    with server_of(binary, folder) as server:
        assert "messages are missing" in server.ailment() and "[ERR]" in server.log(), server.ailment() + server.log()


def test_a_missing_home_is_unhealthy_until_it_is_noted(binary, folder):
    with server_of(binary, folder, more="shards: 2\n") as server, jetstream.Js(server) as js:
        js.stream("S")
    shutil.rmtree(folder / "jetstream/1")
    assert "home 1 is missing" in read_only(binary, folder, "--check-store", folder, code=1), "no finding"
    for _ in range(2):
        with server_of(binary, folder, more="shards: 2\n") as server:
            assert "home 1 was missing" in server.ailment() and "[ERR]" in server.log(), server.ailment() + server.log()
    (folder / "jetstream/missing-home-1").unlink()
    with server_of(binary, folder) as server:
        assert not server.ailment()
    run(binary, "--check-store", folder)


def newest_files(store, home):
    """The newest file with records in a home's log, and those behind it."""
    log = pathlib.Path(store, "jetstream", str(home), "log")
    marker, = log.glob("*.newest-*")
    return sorted(path for path in log.glob("*.wal") if path.stem >= marker.name.split("-")[1])


def test_a_missing_end_of_the_log_is_unhealthy_until_it_is_noted(binary, folder):
    """The newest file alone; with those behind it, encrypted; and before a start that has written nothing."""
    for name, keys, idle, count in (("one", "", False, 1), ("all", KEY, False, None), ("idle", "", True, 1)):
        store, config = folder / name, folder / "server.conf"
        config.write_text("jetstream { %s }" % keys)
        killed_store(binary, store, keys)
        lost = newest_files(store, 0)[:count]
        if idle:
            with server_of(binary, store) as server:
                server.stop(signal.SIGKILL)
        for path in lost:
            path.unlink()
        assert lost[0].name + " is missing" in read_only(binary, store, "-c", config, "--check-store", store, code=1), "no finding"
        for _ in range(2):
            with server_of(binary, store, keys) as server, jetstream.Js(server) as js:
                assert "home 0 was missing" in server.ailment() and "[ERR]" in server.log(), server.ailment() + server.log()
                assert "remove the file jetstream/missing-home-0" in js.store("s.1")
        (store / "jetstream/missing-home-0").unlink()
        with server_of(binary, store, keys) as server, jetstream.Js(server) as js:
            assert not server.ailment()
            expect_stream(js, "S", range(1, 21))
            fill(js, "S", [21])
        if not idle:
            run(binary, "-c", config, "--check-store", store)


def test_no_stream_leaves_a_missing_log_file_behind(binary, folder):
    """Whatever the shards, each way of giving out a sequence waits for the operator. Reads, mirrors and memory streams go on."""
    with server_of(binary, folder) as server, jetstream.Js(server) as js:
        for name in "ABC":
            js.stream(name)
    killed_store(binary, folder)
    newest_files(folder, 0)[0].unlink()
    for more in ("shards: 1\n", "shards: 4, balance_shards: false\n"):
        with server_of(binary, folder, more=more) as server, jetstream.Js(server) as js:
            server.wait_log("To accept the loss, remove the file jetstream/missing-home-0")
            for name in js.raw("STREAM.NAMES")["streams"]:
                assert "missing-home-0" in js.store(name.lower() + ".1"), name
            expect_stream(js, "S", range(1, 21))
    with server_of(binary, folder) as server, jetstream.Js(server) as js:
        js.stream("COPY", subjects=None, sources=[{"name": "S"}])
        js.stream("MIRROR", subjects=None, mirror={"name": "S"})
        js.stream("RAM", storage="memory")
        assert json.loads(js.store("ram.1"))["seq"] == 1
        until("the mirror", lambda: js.state("MIRROR")["messages"] == 20)
        until("the source's error", lambda: "missing-home-0" in str(js.raw("STREAM.INFO.COPY")["sources"]))
        assert js.state("COPY")["messages"] == 0
    (folder / "jetstream/missing-home-0").unlink()
    with server_of(binary, folder) as server, jetstream.Js(server) as js:
        fill(js, "S", [21])
        until("the source", lambda: js.state("COPY")["messages"] == 21)


def test_a_missing_marker_of_the_log_is_unhealthy_until_it_is_noted(binary, folder):
    killed_store(binary, folder, "")
    marker, = (folder / "jetstream/0/log").glob("*.newest-*")
    marker.unlink()
    assert ".newest-* is missing" in read_only(binary, folder, "--check-store", folder, code=1), "no finding"
    for _ in range(2):
        with server_of(binary, folder) as server:
            assert "home 0 was missing" in server.ailment() and "[ERR]" in server.log(), server.ailment() + server.log()
    (folder / "jetstream/missing-home-0").unlink()
    with server_of(binary, folder) as server:
        assert not server.ailment()
    run(binary, "--check-store", folder)


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_a_replica_without_the_end_of_its_log_elects_nobody(binary, folder):
    """Only the leader and `hurt` have the messages from 6 on, and no running server has heard of them."""
    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("S"))
        c.fill("S", 5)
        c.kill(*c.names)
        c.start()
        leader, hurt, behind = c.settled("S", 3)
        c.kill(behind)
        c.kill(hurt)
        c.start(hurt)
        c.fill("S", 5, 6)
        c.kill(leader, hurt)
        for home in range(c[hurt].shards):
            newest_files(c.store(hurt), home)[0].unlink()
        c.start(hurt, behind)
        with c.connect(name=behind) as js:
            for _ in range(8):
                answer = js.request("S", "too early", seconds=1.0)
                assert answer is None or b'"seq"' not in answer.body or b'"error"' in answer.body, "a leader without all messages"
                timing.pause(1)
        assert ".wal is missing" in c[hurt].log(), c[hurt].log()
        c.start(leader)
        c.settled("S", 3)
        c.expect_messages("S", range(1, 11))
        until("all replicas", lambda: c.holders("S") == dict.fromkeys(c.names, 10) and not c[hurt].ailment())


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_an_only_replica_without_the_end_of_its_log_is_unhealthy(binary, folder):
    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("S", num_replicas=1))
        name, = c.settled("S", 1)
        c[name].stop()
        c.start(name)
        c.fill("S", 5)
        c.kill(name)
        for home in range(c[name].shards):
            newest_files(c.store(name), home)[0].unlink()
        for _ in range(2):
            c.start(name)
            until("a finding", lambda: "was missing" in c[name].ailment())
            with c.connect() as js:
                until("the refusal", lambda: "missing-home-" in js.store("S", seconds=2))
            c[name].stop()
        note, = pathlib.Path(c.store(name)).glob("jetstream/missing-home-*")
        note.unlink()
        c.start(name)
        until("health", lambda: not c[name].ailment())


def stores_of_earlier_releases_are_exported(binary, top):
    """tests/compat/check_store.py exports those that need their bucket."""
    archives = sorted(COMPAT.glob("*-*.tar.gz"))
    assert archives, "no archives in %s" % COMPAT
    (top / "key.conf").write_text('jetstream { key: "no secret" }')
    for archive in archives:
        keys = ("-c", top / "key.conf") if re.search("keys|aes|chacha", archive.name) else ()
        with tarfile.open(archive) as packed:
            packed.extractall(top / archive.name)
        if any((top / archive.name).rglob("bucket")):
            continue
        for lock in (top / archive.name).rglob("jetstream/lock"):
            out = pathlib.Path(tempfile.mkdtemp(dir=top))
            said = read_only(binary, lock.parent, *keys, "--export-store", lock.parent, out)
            counts = re.findall(r": (\d+) messages up to (\d+), (\d+) consumers, in ([^,\n]+)", said)
            assert counts, said
            with tempfile.TemporaryDirectory() as store, server_of(binary, store) as server, jetstream.Js(server) as js:
                for messages, last, consumers, folder in counts:
                    config = json.loads((out / folder / "backup.json").read_text())["config"]
                    state = restore(js, out / folder)
                    assert (config["max_age"] or config.get("allow_msg_ttl") or config.get("mirror") or config.get("sources") or
                            (state["messages"], state["last_seq"], state["consumer_count"]) == (int(messages), int(last), int(consumers))), \
                        "%s %s: %s, not %s" % (archive.name, folder, state, (messages, last, consumers))
                    js.raw("STREAM.DELETE." + config["name"])


@pytest.mark.timed
def test_the_tool_restores_an_export_into_both_servers(binary, folder):
    seqs = killed_store(binary, folder / "store")
    spoil(folder / "store", 12)
    seqs.remove(12)
    run(binary, "--export-store", folder / "store", folder / "out", code=1)
    for target in (binary, servers.find_oracle() or pytest.skip("needs nats-server")):
        with server_of(target, tempfile.mkdtemp(dir=folder), more="") as server, jetstream.Js(server) as js:
            run(find_tool(), "--no-context", "--server", "nats://%s:%d" % server.address, "stream", "restore", folder / "out/$G/S")
            expect_stream(js, "S", seqs)
            assert js.about("S", "C")["num_ack_pending"] == 2, js.about("S", "C")


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_each_member_of_a_cluster_exports_its_replica(binary, folder):
    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("S", subjects=["s.*"]))
        c.settled("S", 3)
        with c.connect() as js:
            js.consumer("S", "C")
            fill(js, "S", range(1, 21))
        until("all replicas", lambda: c.holders("S") == dict.fromkeys(c.names, 20))
        c.kill(*c.names)
        for name in c.names:
            store = pathlib.Path(c.store(name))
            read_only(binary, store, "--export-store", store, folder / name)
            assert os.listdir(folder / name) == ["APP"]
            assert expect_export(binary, folder / name / "APP/S", range(1, 21))["num_pending"] == 20, "the consumer is lost"


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_followers_take_what_a_reload_lets_the_leader_take(binary, folder):
    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("S"))
        leader, _, away = c.settled("S", 3)
        c.kill(away)
        line = c[leader].reload(c[leader].config + "\nmax_payload: 32MB\n")
        with c.connect(name=leader) as js:
            assert '"seq":1' in js.store("S", "x" * (30 << 20)).replace(" ", ""), line
        c.start(away)
        c.fill("S", 1, 2)
        until("all replicas", lambda: c.holders("S") == dict.fromkeys(c.names, 2))
        c.kill(*c.names)
        c.start()
        c.wait_whole()
        until("all replicas", lambda: c.holders("S") == dict.fromkeys(c.names, 2))


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_a_stream_in_memory_holds_as_much_with_any_number_of_replicas(binary, folder):
    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("M", storage="memory", max_bytes=2000, num_replicas=1))
        seen = []
        for count in (1, 3, 1):
            assert not error_of(c.edit("M", num_replicas=count)), "not scaled"
            c.settled("M", count)
            for _ in range(2):
                with c.connect() as js:
                    for _ in range(100):
                        js.store("M", "12345678")
                state = c.done("STREAM.INFO.M")["state"]
                seen.append((state["messages"], state["bytes"]))
            until("equal replicas", lambda count=count: list(c.holders("M").values()) == [80] * count)
        assert set(seen) == {(80, 2000)}, seen


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_an_erasure_waits_for_no_follower_for_ever(binary, folder):
    def holds(name):
        try:
            return any(b"~secret~" in path.read_bytes() for path in pathlib.Path(c.store(name)).rglob("*") if path.is_file())
        except FileNotFoundError:  # renamed meanwhile
            return holds(name)
    with js_servers.started(binary, 3) as c:
        until("a stream", lambda: c.add("S", subjects=["s.*"]))
        leader, follower, paused = c.settled("S", 3)
        with c.connect(name=leader) as js:
            js.store("s.~secret~", "~secret~", {"A": "~secret~"})
            until("all replicas", lambda: all(map(holds, c.names)))
            c[paused].process.send_signal(signal.SIGSTOP)
            fill(js, "S", range(2, 6))
            assert js.raw("STREAM.MSG.DELETE.S", {"seq": 1})["success"], "no deletion"
        until("clean files", lambda: not holds(leader) and not holds(follower), 60)
        c.kill(paused)
        c.start(paused)
        until("the last replica", lambda: c.holders("S") == dict.fromkeys(c.names, 4) and not holds(paused), 30)


@pytest.mark.timed
def test_stores_of_earlier_releases_are_exported(binary, folder):
    stores_of_earlier_releases_are_exported(binary, folder)


def test_a_single_server_packs_indexes_in_any_store(binary, tmp_path):
    def newest_version():
        with server_of(binary, tmp_path) as server, jetstream.Js(server) as js:
            name = "S%d" % len(list(tmp_path.glob("jetstream/0/streams/*")))
            js.raw("STREAM.CREATE." + name, {"name": name})
            js.request(name, b"x")
        newest = max(tmp_path.glob("jetstream/0/streams/*"), key=lambda path: int(path.name))
        return max(path.read_bytes()[4] for path in newest.glob("*.ckpt"))
    assert [newest_version(), newest_version()] == [5, 5]
