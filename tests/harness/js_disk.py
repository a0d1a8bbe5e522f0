"""What the tests of features/crash/test_js_disk.py share with others."""

import json
import os
import subprocess
import time

from harness import timing
from harness.checks import Skipped
from harness.jetstream import Message
from harness.js_kill import answer, read_all

MB = 1 << 20
BODY = "x" * 16000


def run(*command):
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    except FileNotFoundError as error:
        raise Skipped("%s is not installed" % command[0]) from error
    if done.returncode != 0:
        raise Skipped("%s: %s" % (" ".join(command[:2]), done.stdout.decode().strip() or done.returncode))
    return done.stdout.decode().strip()


class Disk:
    """A file system in an image, mounted while the block runs."""

    MAKE = {"ext4": ("mkfs.ext4", "-q", "-m", "0"), "ext2": ("mkfs.ext2", "-q", "-m", "0"), "btrfs": ("mkfs.btrfs", "-q"), "xfs": ("mkfs.xfs", "-q", "-m", "reflink=1")}

    def __init__(self, directory, size, kind="ext4"):
        self.size, self.image, self.path = size, os.path.join(directory, "image"), os.path.join(directory, "disk")
        self.kind = kind

    def __enter__(self):
        os.mkdir(self.path)
        with open(self.image, "wb") as image:
            image.truncate(self.size)
        run(*self.MAKE[self.kind], self.image)
        run("mount", "-o", "loop", self.image, self.path)
        return self

    def __exit__(self, *unused):
        run("umount", self.path)
        os.remove(self.image)
        os.rmdir(self.path)

    def free(self):
        found = os.statvfs(self.path)
        return found.f_bavail * found.f_frsize

    def usage(self):
        """The free space and each file, in KiB."""
        return "%d\tfree\n%s" % (self.free() // 1024, run("du", "-ak", self.path))

    def device(self):
        number = os.stat(self.path).st_dev
        return "%d:%d" % (os.major(number), os.minor(number))


class Ledger:
    """Publishes with many in flight, and what became of each."""

    def __init__(self, subject, body=BODY):
        self.subject, self.body, self.next = subject, body, 0
        self.acked, self.refused, self.slowest = {}, {}, 0.0
        self.late = {}

    def publish(self, js, count, inflight=64, patient=False):
        """The numbers that were refused, and why. Patient: those without an answer in time are kept for finish()."""
        waiting, refused, sent = {}, {}, 0
        while sent < count or waiting:
            while sent < count and len(waiting) < inflight:
                inbox = js.inbox()
                self.next, sent = self.next + 1, sent + 1
                waiting[inbox] = (self.next, time.monotonic())
                js.publish(self.subject, "%d %s" % (self.next, self.body), None, inbox)
            one = js.take(lambda one: isinstance(one, Message) and one.subject in waiting, 3 if patient else timing.LIMIT)
            if one is None and patient:
                self.late.update(waiting)
                break
            assert one is not None, "%s: %d publishes were not answered within %d s" % (self.subject, len(waiting), timing.LIMIT)
            number, since = waiting.pop(one.subject)
            self.slowest = max(self.slowest, time.monotonic() - since)
            document = json.loads(one.body)
            if "error" in document:
                refused[number] = document["error"]
            else:
                self.acked[document["seq"]] = number
        self.refused.update(refused)
        return refused

    def finish(self, js, seconds):
        """What was accepted when the disk had no room left is answered when it has."""
        while self.late:
            one = js.take(lambda one: isinstance(one, Message) and one.subject in self.late, seconds)
            assert one is not None, "%s: %d publishes were not answered though there is room" % (self.subject, len(self.late))
            number, _ = self.late.pop(one.subject)
            document = json.loads(one.body)
            if "error" not in document:
                self.acked[document["seq"]] = number

    def check(self, js, stream, gone=(), batch=1000):
        """All that was acknowledged is there, but for the sequences that are gone; nothing that was refused is."""
        there = {seq: int(body.split()[0]) for seq, (_, _, body) in read_all(js, stream, batch).items()}
        wanted = {seq: number for seq, number in self.acked.items() if seq not in gone}
        missing = sorted(set(wanted.items()) - set(there.items()))
        assert not missing, "%s: %d acknowledged messages are missing: %s" % (stream, len(missing), missing[:5])
        extra = sorted(set(there.items()) - set(wanted.items()))
        assert not extra, "%s: %d messages are there that were not acknowledged: %s" % (stream, len(extra), extra[:5])


def make(js, name, **config):
    document = answer(js, "$JS.API.STREAM.CREATE." + name, json.dumps({
        "name": name, "subjects": [name.lower() + ".>"], "allow_direct": True, **config}))
    assert "error" not in document, "%s: %s" % (name, document.get("error"))


def expect_refusal(refused, code, err_code):
    for number, error in refused.items():
        assert (error["code"], error["err_code"]) == (code, err_code), "publish %d: %s" % (number, error)


def until_refused(js, publisher, code, err_code, rounds=400):
    for _ in range(rounds):
        refused = publisher.publish(js, 100)
        expect_refusal(refused, code, err_code)
        if len(refused) == 100:
            return
    raise AssertionError("%s: nothing is refused after %d messages" % (publisher.subject, publisher.next))


def until_taken(js, publisher, seconds=timing.LIMIT):
    """It resumes by itself."""
    limit = time.monotonic() + seconds
    while publisher.publish(js, 10):
        assert time.monotonic() < limit, "%s: still refused %d s after there was room: %s" % (publisher.subject, seconds, list(publisher.refused.values())[-1])
        timing.pause(0.2)
