"""Three servers with one stream, and the steps that the checks of js_matrix.py are made of."""

import glob
import json
import os
import shutil
import subprocess
import time

from harness import cluster_load as load
from harness import js_cluster, timing

STREAM = "LOG"


def wait(question, text, *values, seconds=timing.LIMIT):
    """Asks until the answer is true; that answer."""
    answer = timing.until(question, seconds)
    assert answer, "after %d s: %s" % (seconds, text % values)
    return answer


def document(one):
    """Of an answer; {}: none came, or a status."""
    return json.loads(one.body) if one is not None and one.body else {}


def body_of(number):
    return "<message %d>" % number + "x" * 200


def copy_tree(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


class Scene(js_cluster.Rig):
    """`acked` is what the stream has promised: {sequence: body}."""

    def __init__(self, options, directory, seed):
        super().__init__(options, directory, seed, shards=2)
        self.acked, self.count = {}, 0

    def begin(self, **config):
        """The servers run, and have a stream with some messages; the first of the three that are returned leads it."""
        self.start()
        self.streams = [STREAM]
        self.call("STREAM.CREATE." + STREAM, {"name": STREAM, "subjects": ["log.>"], "num_replicas": 3, **config})
        self.put(100)
        self.wait_whole()
        return self.by_role()

    def by_role(self):
        leader = wait(lambda: self.leader(STREAM), "the stream has no leader")
        return sorted(self.nodes, key=lambda node: node.name != leader)

    def ask_only(self, *nodes):
        """Requests go to these servers; none: to all."""
        self.asked = [self.addresses[node.number - 1] for node in nodes or self.nodes]

    def client(self, node=None):
        address = self.addresses[node.number - 1] if node else self.chance.choice(self.asked)
        return wait(lambda: load.connect(address, **load.LOGINS[STREAM]), "%s takes no client", address)

    def restart(self, *nodes):
        """Those whose process is gone."""
        for node in nodes:
            node.spawn()
        for node in nodes:
            node.wait_ready()

    def isolate(self, node, directions="both"):
        for other in self.nodes:
            if other is not node and directions != "in":
                self.net.cut(node.number, other.number)
            if other is not node and directions != "out":
                self.net.cut(other.number, node.number)

    # ---- messages

    def send(self, js, number):
        """The inbox of its acknowledgement."""
        inbox = js.inbox()
        js.publish("log.%d" % (number % 7), body_of(number), {"Nats-Msg-Id": number}, inbox)
        return inbox

    def hear(self, js, number, inbox, seconds):
        """The answer; an acknowledgement is a promise."""
        answer = document(js.take(load.is_answer(inbox), seconds))
        if answer.get("seq"):
            assert self.acked.setdefault(answer["seq"], body_of(number)) == body_of(number), "two messages were acknowledged as %d" % (answer["seq"],)
        return answer

    def offer(self, js, seconds):
        """One new message, once; the answer."""
        self.count += 1
        return self.hear(js, self.count, self.send(js, self.count), seconds)

    def put(self, count):
        """New messages, each until it is acknowledged."""
        todo, last = list(range(self.count + 1, self.count + count + 1)), [{}]
        self.count += count

        def step():
            with self.client() as js:
                limit = time.monotonic() + 1
                for number, inbox in [(number, self.send(js, number)) for number in todo[:500]]:
                    last[0] = self.hear(js, number, inbox, limit - time.monotonic())
                    if last[0].get("seq"):
                        todo.remove(number)
            return not todo
        wait(step, "messages are not acknowledged: %s", last)

    def has_all(self, where):
        """The replica that leads has what was promised."""
        there = {seq: body for seq, (_, _, body) in self.read(STREAM).items()}
        wrong = [seq for seq, body in self.acked.items() if there.get(seq) != body]
        assert not wrong, "%s: %d of %d acknowledged messages are missing or changed, first %s" % (where, len(wrong), len(self.acked), wrong[:3])
        assert len(set(there.values())) == len(there), "%s: a message is there twice" % (where,)

    def verify(self):
        """All is whole: each replica votes, leads in turn, takes a message, and has what was promised."""
        self.ask_only()
        self.wait_whole()
        for node in self.by_role():
            self.lead(STREAM, node)
            self.put(1)
            self.has_all(node.name)

    # ---- consumers

    def consumer(self, name, **config):
        self.call("CONSUMER.CREATE.%s.%s" % (STREAM, name),
                  {"stream_name": STREAM, "config": {"durable_name": name, "ack_policy": "explicit", **config}})

    # ---- files

    def copy(self, node):
        """A backup of a server whose process is gone or suspended."""
        path = os.path.join(node.folder, "backup")
        copy_tree(node.data, path)
        return path

    def restore(self, node, path):
        shutil.rmtree(node.data)
        copy_tree(path, node.data)

    def files(self, node, pattern):
        """Those of the stream's store, which is the one with its messages."""
        for path in glob.glob(node.data + "/**/*.seg", recursive=True):
            if find(path, b"<message ") is not None:
                return sorted(glob.glob(os.path.join(os.path.dirname(path), pattern)))
        raise AssertionError("%s has no segment with messages" % node.name)

    def flip(self, paths, seq):
        """One bit of this message, in each of the files that has it."""
        places = [(path, find(path, self.acked[seq].encode())) for path in paths]
        assert any(at is not None for _, at in places), "message %d is in none of %s" % (seq, paths)
        for path, at in places:
            if at is not None:
                flip_bit(path, at + 50)


def find(path, text):
    """Where the file has the text; None: nowhere."""
    with open(path, "rb") as file:
        at = file.read().find(text)
    return None if at < 0 else at


def flip_bit(path, at):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 4]))
