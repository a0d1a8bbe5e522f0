"""Starts the server on recorded stores of nats-server (nats_stores.py): whole, damaged, changed afterwards, and as a cluster."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import tempfile

import pytest

from harness import js_servers, nats_stores, timing
from harness.checks import expect_same, until
from harness.marks import each
from harness.nats_stores import KEYS, client, files_of, publish, shown
from harness.server import ServerError
from harness.takeover import PREFIX, expect_cluster, go_on, read_whole, report_of, run_command

pytestmark = pytest.mark.paired

PLAIN = "2.15-plain-term"


class Store:
    """A recorded store of a single server, unpacked."""

    def __init__(self, binary, name=PLAIN):
        self.binary, self.name = binary, name

    def __enter__(self):
        self.folder = tempfile.mkdtemp(prefix="interop-takeover-")
        self.expected, self.options = nats_stores.unpack(self.name, self.folder)
        self.streams = pathlib.Path(self.folder, "jetstream/APP/streams")
        return self

    def __exit__(self, *unused):
        shutil.rmtree(self.folder)

    def node(self, options=None, more="shards: 2\n", folder=None):
        return nats_stores.node(self.binary, folder or self.folder, self.options if options is None else options, more)

    def listing(self):
        return sorted(map(str, pathlib.Path(self.folder).rglob("*")))

    def refused(self, words, options=None, folder=None):
        """The start ends with an error that has these words, and leaves no file. Returns the log."""
        before, node = self.listing(), self.node(options, folder=folder).spawn()
        code = node.wait_exit()
        node.stop()
        assert code == 1 and re.search(words, node.log()), "the start ended with %s:\n%s" % (code, node.log())
        assert self.listing() == before, "a refused start has written %s" % (set(self.listing()) - set(before))
        return node.log()

    def check(self, *words):
        result = subprocess.run([self.binary, *words, "--check-store", self.folder], capture_output=True, text=True, timeout=timing.LIMIT, check=False)
        return result.returncode, (result.stdout + result.stderr).splitlines()


def flip(path, text):
    data = bytearray(path.read_bytes())
    data[data.index(text)] ^= 4
    path.write_bytes(data)


# ---- a single server

def whole(binary, name):
    with Store(binary, name) as store:
        before = files_of(store.folder)
        with store.node() as node:
            expect_same(store.expected, shown(node))
            assert report_of(node)[-1].endswith("0 damaged, 0 left out"), report_of(node)
            node.stop(signal.SIGKILL)
        with store.node(more="shards: 3\n") as node:
            assert not report_of(node) and "still occupy" in node.log(), node.log()
            expect_same(store.expected, shown(node))
            go_on(node, store.expected)
            after = shown(node)["app ORDERS"]
        assert files_of(store.folder) == before, "files of nats-server have changed"
        run_command(node.log(), "remove them")
        with store.node() as node:
            assert not files_of(store.folder) and PREFIX not in node.log(), node.log()
            expect_same(after, shown(node)["app ORDERS"])


def test_damage(binary):
    with Store(binary) as store:
        flip(store.streams / "ORDERS/msgs/1.blk", b"order 23")
        flip(store.streams / "NEW/meta.inf", b"renamed")
        (store.streams / "JOBS/obs/worker/o.dat").write_bytes(b"\x16\x02\x01")
        (store.streams / "ORDERS/obs/push/meta.inf").write_bytes(b"{")
        sorted((store.streams / "PACKED/msgs").glob("*.blk"))[1].unlink()
        os.truncate(store.streams / "FULL/msgs/1.blk", 80)
        before, (code, checked) = store.listing(), store.check()
        assert code == 2 and store.listing() == before, "--check-store ends with %d, or writes" % code
        with store.node() as node:
            report, found = report_of(node), shown(node)
        with store.node() as again:
            for log in (node.log(), again.log()):
                assert "Keep them: " in log and "6 on this server" in log and "rm -r" not in log, log
        assert report == [line.replace("at most ", "") for line in checked[1:]], "the reports differ: %s" % (set(report) ^ set(checked))
        for words in ("damaged: stream 'APP > ORDERS': msgs/1.blk: .* fail their checksum; message 23 is lost",
                      "damaged: stream 'APP > PACKED': a block is missing .* messages from", "damaged: stream 'APP > FULL': .* message 3 is lost",
                      "damaged: consumer 'APP > JOBS > worker'", "left out: stream 'APP > NEW': its meta.inf is damaged",
                      "left out: consumer 'APP > ORDERS > push'", ".* 4 damaged, 2 left out"):
            assert any(re.match(words, line) for line in report), "no %r in:\n%s" % (words, "\n".join(report))
        expect_same([one for one in store.expected["app ORDERS"]["messages"] if one[0] != 23], found["app ORDERS"]["messages"])
        assert found["app FULL"]["state"]["last_seq"] == 3, "the sequence of a lost message is free again"
        expect_same(store.expected["app JOBS"]["messages"], found["app JOBS"]["messages"])


def test_consumer_differs(binary):
    """With another ack policy, the import forgets the pending messages."""
    with Store(binary) as store:
        meta = store.streams / "ORDERS/obs/work/meta.inf"
        meta.write_bytes(meta.read_bytes().replace(b'"explicit"', b'"none"'))
        with store.node() as node:
            log = node.log()
        assert log.count("differs: consumer 'APP > ORDERS > work': it does not wait for the ack of message") == 4 and "rm -r" not in log, log


def test_torn_end(binary):
    with Store(binary) as store:
        block = store.streams / "SEALED/msgs/1.blk"
        block.write_bytes(block.read_bytes() + block.read_bytes()[:20])
        with store.node() as node:
            expect_same(store.expected, shown(node))
            assert report_of(node)[-1].endswith("0 damaged, 1 left out") and "did not finish writing" in node.log(), node.log()
            assert "no difference" in node.log(), node.log()


def test_damaged_key_file(binary):
    """The block may be whole, so nobody is told to remove it."""
    with Store(binary, "2.15-chacha-kill") as store:
        os.truncate(store.streams / "ORDERS/msgs/1.key", 10)
        with store.node() as node:
            report, found = report_of(node), shown(node)
            assert any(re.match("damaged: stream 'APP > ORDERS'.*its key file does not open", line) for line in report), report
            assert "Keep them: " in node.log() and "rm -r" not in node.log(), node.log()
        expect_same(store.expected["app JOBS"]["messages"], found["app JOBS"]["messages"])


def flip_middle(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 4
    path.write_bytes(data)


def to_file(path):
    shutil.rmtree(path)
    path.touch()


HARMS = {"flipped": flip_middle, "halved": lambda path: os.truncate(path, path.stat().st_size // 2), "emptied": lambda path: os.truncate(path, 0),
         "directory": lambda path: (path.unlink(), path.mkdir())}
FILES = ("ORDERS/meta.inf", "ORDERS/meta.sum", "ORDERS/msgs/1.blk", "ORDERS/obs/work/meta.sum", "PACKED/msgs/3.blk",
         "FULL/msgs/index.db", "JOBS/msgs/index.db", "LATER/msgs/sched.db", "SOURCED/sources.db")


def check_harm(binary, name, harm):
    """The log offers to remove nats-server's files only if ringbus serves all that they had."""
    with Store(binary) as store:
        harm(store.streams / name)
        node = store.node()
        try:
            node.start()
        except ServerError:
            assert name.partition("/")[0] in node.log() and "rm -r" not in node.log(), "the refusal does not name the stream:\n" + node.log()
            return
        with contextlib.ExitStack() as stack:
            stack.callback(node.stop)
            if "rm -r" in node.log():
                expect_same(store.expected, shown(node))
            else:
                assert "Keep them: " in node.log(), node.log()
                expect_same(store.expected["app KV_settings"], shown(node)["app KV_settings"])


@pytest.mark.parametrize(("name", "harm"), [("PACKED/msgs/3.blk", flip_middle), ("ORDERS/msgs", to_file), ("ORDERS/obs", to_file)])
def test_unreadable(binary, name, harm):
    check_harm(binary, name, harm)


@pytest.mark.part("migration")
@pytest.mark.parametrize("name", FILES)
@each("harm", HARMS)
def test_each_file_harmed(binary, name, harm):
    check_harm(binary, name, harm)


def test_damaged_marker(binary):
    """Without the marker, the server cannot know whether its streams are newer than nats-server's files."""
    with Store(binary) as store:
        with store.node():
            pass
        marker, = pathlib.Path(store.folder).glob("jetstream/*/state")
        whole = marker.read_bytes()
        for text, words in ((whole[:20], "cannot be read"), (b'{"version": 99, "state": "done"}', "its version is unknown")):
            marker.write_bytes(text)
            store.refused(words)
        marker.write_bytes(whole)
        with store.node() as node:
            expect_same(store.expected, shown(node))


def test_refusals(binary):
    with Store(binary, "2.15-chacha-kill") as store:
        store.refused("wrong key", 'key: "another key"')
        store.refused("is encrypted, and the configuration has no key", "")
        assert store.check()[0] == 1, "--check-store reads an encrypted store without its key"
        with store.node('key: "the second key", prev_key: "the first key"') as node:
            expect_same(store.expected, shown(node))
    with Store(binary) as store:
        for path, at, words in (("ORDERS/msgs/index.db", 1, "index.db has version 9"), ("JOBS/obs/worker/o.dat", 1, "o.dat has another format")):
            good = (store.streams / path).read_bytes()
            (store.streams / path).write_bytes(good[:at] + b"\x09" + good[at + 1:])
            store.refused("unknown version of nats-server: its (msgs/)?" + words)
            (store.streams / path).write_bytes(good)
        (store.streams / "ORDERS/msgs/1.idx").touch()
        store.refused("files of 2.9")
        (store.streams / "ORDERS/msgs/1.idx").unlink()
        meta = store.streams / "ORDERS/obs/work/meta.inf"
        good = meta.read_bytes()
        meta.write_bytes(good.replace(b'"_nats.req.level":"0"', b'"_nats.req.level":"77"'))
        store.refused("consumer 'APP > ORDERS > work' is of an unknown version of nats-server: it needs API level 77")
        meta.write_bytes(good)
        store.refused("no stream of nats-server to take over", 'take_over: "%s/nowhere"' % store.folder)
        disk = os.statvfs(store.folder)
        with open(store.streams / "ORDERS/msgs/2.blk", "wb") as sparse:
            sparse.truncate(disk.f_blocks * disk.f_frsize + (1 << 30))
        store.refused("too little room")


def test_check_foretells(binary):
    """The check has the figures and the refusals of a start with the same configuration."""
    def check(store, node):
        pathlib.Path(store.folder, "nats.conf").write_text(re.sub(r"authorization .*", "", node.config), encoding="utf-8")
        code, lines = store.check("-c", store.folder + "/nats.conf")
        return code, "\n".join(lines)
    with Store(binary) as store:
        code, text = check(store, store.node(more="shards: 5\n"))
        assert code == 0 and re.search(r"The start has \d+\.\d\d KB to copy, needs about 20\d\.\d\d MB", text), text
        disk = os.statvfs(store.folder)
        with open(store.streams / "ORDERS/msgs/2.blk", "wb") as sparse:
            sparse.truncate(disk.f_blocks * disk.f_frsize + (1 << 30))
        needs = re.search("too little room.* about .*B, and", store.refused("too little room")).group()
        code, text = check(store, store.node())
        assert code == 1 and needs in text, text
    with Store(binary, "2.15-cluster") as store:
        store.folder, top = store.folder + "/n1", store.folder
        code, text = check(store, store.node())
        store.folder = top
        assert code == 1 and "has replicas of a nats-server cluster" in text, text


def test_written_since(binary):
    with Store(binary) as store:
        with store.node() as node, client(node) as js:
            publish(js, "orders.1", "only in ringbus")
        for path in store.streams.rglob("index.db"):  # as a start and a stop of nats-server without clients
            path.write_bytes(path.read_bytes())
        with store.node() as node:
            assert len(shown(node)["app ORDERS"]["messages"]) == len(store.expected["app ORDERS"]["messages"]) + 1, "it was taken over again"
        shutil.copy(store.streams / "ORDERS/obs/work/o.dat", store.streams / "ORDERS/obs/all/o.dat")
        code, checked = store.check()
        assert code == 1 and "nats-server has written to" in checked[-1], checked
        log = store.refused('nats-server has written to ".*/APP/streams/ORDERS" since')
        run_command(log, "to take over anew")
        with store.node() as node:
            expect_same(store.expected["app ORDERS"]["messages"], shown(node)["app ORDERS"]["messages"])
        shutil.rmtree(store.streams / "FULL")
        store.node().start().stop()  # a person makes room
        os.unlink(store.folder + "/jetstream/lock")  # as nats-server does, which then has deleted the stream
        run_command(store.refused("nats-server has written"), "to go on with")
        with store.node() as node:
            assert "app FULL" in shown(node), "a stream is lost"


def test_own_streams(binary):
    with Store(binary) as store:
        for account in ("APP", "OTHER"):
            os.rename("%s/jetstream/%s" % (store.folder, account), "%s/%s" % (store.folder, account))
        with store.node() as node, client(node) as js:
            js.stream("ORDERS")
            js.stream("MINE", subjects=["jobs.mine"])
            publish(js, "orders.1", "of ringbus")
            own = shown(node)
        for account in ("APP", "OTHER"):
            os.rename("%s/%s" % (store.folder, account), "%s/jetstream/%s" % (store.folder, account))
        with store.node() as node:
            expect_same(own, shown(node))
            assert "--take-over" in node.log() and not report_of(node), node.log()
        asked = store.node()
        asked.args += ["--take-over", store.folder]
        with asked as node:
            expected = {name: stream for name, stream in store.expected.items() if name != "app JOBS"} | own
            expect_same(expected, shown(node))
            assert ([line for line in report_of(node) if line.startswith("left out")] ==
                    ["left out: stream 'APP > JOBS': the stream 'MINE' of ringbus has one of its subjects",
                     "left out: stream 'APP > ORDERS': the stream 'ORDERS' of ringbus has its name"]), report_of(node)
        with store.node() as node:
            expect_same(expected, shown(node))


@pytest.mark.dealt_out
def test_empty_ringbus(binary):
    """An earlier release was started there, and has no stream."""
    with Store(binary) as store, tempfile.TemporaryDirectory(prefix="interop-takeover-") as other:
        store.node(folder=other, more="shards: 4\n").start().stop()
        shutil.copytree(other, store.folder, dirs_exist_ok=True)
        with store.node() as node:
            expect_same(store.expected, shown(node))


def test_another_disk(binary):
    with Store(binary) as store, tempfile.TemporaryDirectory(prefix="interop-takeover-") as other:
        before = store.listing()
        with store.node('take_over: "%s"' % store.folder, folder=other) as node:
            expect_same(store.expected, shown(node))
        assert store.listing() == before, "the store of nats-server has other files"
        (store.streams / "FULL/msgs/7.blk").write_bytes(b"more")
        store.refused("nats-server has written", folder=other)


def test_numbered_account(binary):
    with Store(binary) as store:
        os.rename(store.folder + "/jetstream/OTHER", store.folder + "/jetstream/1")
        before = sorted(pathlib.Path(store.folder, "jetstream/1").rglob("*"))
        for removes in (False, True, False):
            node = store.node()
            node.config = node.config.replace("OTHER {", '"1" {')
            with node:
                expect_same(store.expected, shown(node))
            if removes:
                assert sorted(pathlib.Path(store.folder, "jetstream/1").rglob("*")) == before, "a home is in the account's directory"
                run_command(node.log(), "remove them")


@pytest.mark.parametrize("name", ["APP/a", ".internal/a/b", "lock", "0/a"])
def test_odd_account(binary, name):
    with Store(binary) as store:
        os.renames(store.folder + "/jetstream/OTHER", store.folder + "/jetstream/" + name)
        for removes in (True, False):
            node = store.node()
            node.config = node.config.replace("OTHER {", '"%s" {' % name)
            with node:
                expect_same(store.expected["other ORDERS"], shown(node, ["other"])["other ORDERS"])
                if removes:
                    run_command(node.log(), "remove them")
            assert not list(pathlib.Path(store.folder).rglob("meta.inf")), "the command leaves files"


@pytest.mark.parametrize("name, alone", [("a//b", False), ("..", False), ("x/../..", True)])
def test_unread_account(binary, name, alone):
    """nats-server takes the name for a path. `alone`: no other account has streams."""
    with Store(binary) as store:
        os.renames(store.folder + "/jetstream/OTHER/streams", os.path.normpath("%s/jetstream/%s/streams" % (store.folder, name)))
        if alone:
            shutil.rmtree(store.streams)
        os.makedirs(store.folder + "/jetstream", exist_ok=True)
        node, line = store.node(), "left out: stream '%s > ORDERS': the take-over does not read" % name
        node.config = node.config.replace("OTHER {", '"%s" {' % name)
        pathlib.Path(store.folder, "nats.conf").write_text(re.sub(r"authorization .*", "", node.config), encoding="utf-8")
        code, checked = store.check("-c", store.folder + "/nats.conf")
        assert code == 2 and line in "".join(checked), checked
        with node:
            assert line in node.log() and "rm -r" not in node.log(), node.log()


def test_port_in_use(binary):
    """nats-server still runs. A later start must not take what it writes meanwhile for a way back."""
    with Store(binary) as store, socket.create_server(("127.0.0.1", 0)) as listener:
        node = store.node()
        node.args += ["-p", str(listener.getsockname()[1])]
        assert node.spawn().wait_exit() == 1 and report_of(node) and "remove them" not in node.log(), node.log()
        node.stop()
        shutil.rmtree(store.streams / "FULL")
        with store.node() as node:
            expect_same({name: stream for name, stream in store.expected.items() if name != "app FULL"}, shown(node))


def stream_count(store):
    return len(list(pathlib.Path(store, "jetstream").glob("[0-9]/streams/*")))


def test_killed(binary):
    with Store(binary) as store:
        for sig, count in ((signal.SIGKILL, 1), (signal.SIGTERM, 5), (signal.SIGKILL, 9), (signal.SIGKILL, 15)):
            node = store.node(more="shards: %d\n" % (count % 3 + 1)).spawn()
            node.wait_line(lambda line: PREFIX in line)
            while stream_count(store.folder) < count and node.port is None and node.process.poll() is None:
                pass
            node.stop(sig)
        with store.node() as node:
            expect_same(store.expected, shown(node))
            until("the files of interrupted take-overs to go", lambda: stream_count(store.folder) == len(store.expected))


@pytest.mark.parametrize("name, interrupted", [("2.12-chacha-term", False), ("2.10-aes-kill", False), (PLAIN, True)])
def test_copied_ahead(binary, name, interrupted):
    """`interrupted`: a first start imports all, and then cannot open a listener."""
    with Store(binary, name) as store, socket.create_server(("127.0.0.1", 0)) as listener:
        copy = store.node()
        copy.args += ["--copy-ahead"]
        assert copy.spawn().wait_exit() == 0 and "streams ahead" in copy.log(), copy.log()
        copy.stop()
        if interrupted:
            first = store.node(more="shards: 2\nleafnodes { listen: \"127.0.0.1:%d\" }\n" % listener.getsockname()[1])
            assert first.spawn().wait_exit() == 1 and report_of(first), first.log()
            first.stop()
        with store.node() as node:
            assert ("reading the rest" in node.log()) != interrupted and bool(read_whole(node.log())) == name.endswith("kill"), node.log()
            expect_same(store.expected, shown(node))
            go_on(node, store.expected)


# ---- a cluster

@contextlib.contextmanager
def recorded_cluster(binary, name):
    with js_servers.prepared(binary, 3, KEYS[nats_stores.RECORDED[name][0]]) as cluster:
        yield cluster, nats_stores.unpack(name, cluster.folder)[0]


def three_servers(binary, name):
    with recorded_cluster(binary, name) as (cluster, expected):
        before = [files_of(cluster.store(server)) for server in cluster.names]
        cluster.start("n3", "n1")
        cluster["n3"].wait_log("waiting for the servers")
        assert cluster["n3"].ailment(), "a server that waits is healthy"
        cluster.kill("n1")
        cluster.start("n2", "n1")
        config = {"name": "NEW", **expected["app NEW"]["config"]}
        declared = until("an answer", lambda: cluster.done("STREAM.CREATE.NEW", config))
        assert declared["state"]["messages"] == 1, "an application that came early has made an empty stream"
        expect_cluster(cluster, expected)
        until("all replicas", lambda: list(cluster.holders("PACKED").values()) == [len(expected["app PACKED"]["messages"])] * 3)
        assert "left out: stream 'APP > DOOMED'" in cluster["n3"].log(), cluster["n3"].log()
        for node in cluster.running.values():
            node.wait_log("no difference")
        assert list(cluster.holders("ONLY_n2")) == ["n2"], "a stream with one replica has moved"
        go_on(cluster["n2"], expected)
        cluster.done("STREAM.DELETE.FULL")
        cluster.kill("n1")
        for home in pathlib.Path(cluster.store("n1"), "jetstream").glob("[0-9]"):
            shutil.rmtree(home)
        cluster.start("n1")
        assert "was taken over before" in cluster["n1"].log(), cluster["n1"].log()
        until("a refilled server", lambda: list(cluster.holders("PACKED").values()) == [len(expected["app PACKED"]["messages"])] * 3)
        assert "FULL" not in cluster.done("STREAM.NAMES")["streams"], "a deleted stream is back"
        assert [files_of(cluster.store(server)) for server in cluster.names] == before, "files of nats-server have changed"


def test_damaged_and_lost(binary):
    """n1 has a damaged replica, and the disk of n3 is gone."""
    with recorded_cluster(binary, "2.15-cluster") as (cluster, expected):
        for name, stream in (("n1", "JOBS"), ("n2", "SEALED")):
            flip(pathlib.Path(cluster.store(name), "jetstream/APP/streams", stream, "msgs/1.blk"), b"job 5" if name == "n1" else b"sealed.a")
        cluster.wipe("n3")
        cluster.start()
        del expected["app ONLY_n3"]
        expect_cluster(cluster, expected)
        log = cluster["n1"].log()
        assert re.search("elsewhere: stream 'APP > JOBS': server n2 .* this one is damaged", log), log
        assert "lost" not in "".join(report_of(cluster["n1"])) and "left out: stream 'APP > ONLY_n3': no server" in log, log


def test_without_raft(binary):
    """n3, which lags, has no raft folder. n2 cannot read a consumer, and that keeps the files of all."""
    with recorded_cluster(binary, "2.15-cluster") as (cluster, expected):
        shutil.rmtree(cluster.store("n3") + "/jetstream/SYS/_js_")
        pathlib.Path(cluster.store("n2"), "jetstream/APP/streams/ORDERS/obs/from/meta.inf").write_bytes(b"{")
        cluster.start("n3")
        cluster["n3"].wait_log("has nats-server's raft folder")
        cluster.start("n1", "n2")
        expect_cluster(cluster, expected)
        for name, node in cluster.running.items():
            words = "1 on this server, 0 on others" if name == "n2" else "0 on this server, 1 on others"
            assert node.wait_line(lambda line, words=words: words in line) and "rm -r" not in node.log(), node.log()


def test_damaged_raft_files(binary):
    """Each raft log and snapshot of n1 has a flipped bit, so the replicas of the others count."""
    with recorded_cluster(binary, "2.15-cluster") as (cluster, expected):
        groups = pathlib.Path(cluster.store("n1"), "jetstream/SYS/_js_")
        for path in [*groups.glob("*/msgs/*.blk"), *groups.glob("*/snapshots/snap.*")]:
            if path.stat().st_size:
                flip_middle(path)
        cluster.start()
        expect_cluster(cluster, expected)
        assert cluster["n1"].wait_line(re.compile("damaged: .*raft group _meta_.*checksum").search), cluster["n1"].log()


def test_all_killed(binary):
    """The servers end at different points of their take-overs, before the meta group has all streams."""
    with recorded_cluster(binary, "2.15-cluster") as (cluster, expected):
        for name, words in (("n1", " taken with "), ("n2", "Keep them until")):
            cluster.start()
            cluster[name].wait_log(words)
            cluster.kill(*cluster.names)
        cluster.start()
        expect_cluster(cluster, expected)
        cluster["n2"].wait_log("remove them")


def test_wrong_server(binary):
    with Store(binary, "2.15-cluster") as store:
        folder = store.folder + "/n1"
        store.refused("has replicas of a nats-server cluster", folder=folder)
        with store.node('take_over: "%s"' % folder, folder=folder) as node:
            found = shown(node)["app KV_settings"]
            assert found["config"]["num_replicas"] == 1, found["config"]
            expect_same(store.expected["app KV_settings"]["messages"], found["messages"])
    with recorded_cluster(binary, "2.15-cluster") as (cluster, _):
        cluster[0].name, cluster[0].shards = "n9", 1
        cluster[0].configure(text=js_servers.config("n9", KEYS[nats_stores.RECORDED["2.15-cluster"][0]]))
        os.rename(cluster.store("n1"), cluster.store("n9"))
        try:
            cluster.start("n9")
        except ServerError as error:
            assert 'has no server "n9"' in str(error), error
        assert not cluster.running, "a server with another name starts"


@pytest.mark.parametrize("name", nats_stores.RECORDED)
def test_recorded_store(name, binary):
    (three_servers if nats_stores.RECORDED[name][1] is None else whole)(binary, name)
