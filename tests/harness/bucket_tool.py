"""The S3 driver alone, through tests/support/bucket_tool.c."""

import collections
import itertools
import os
import pathlib
import subprocess
import tempfile
import threading

from harness import timing

Result = collections.namedtuple("Result", "error data more why")
Status = collections.namedtuple("Status", "puts gets deletes lists failures sent_bytes received_bytes failing_ns why")


class Driver:
    """`binary` is the server, beside which the tool was built. `block` is an object_storage block."""

    def __init__(self, binary, block, checks=False, env=None):
        self._scratch = tempfile.TemporaryDirectory()
        self._folder, self._ids, self._answers, self._changed = pathlib.Path(self._scratch.name), itertools.count(), {}, threading.Condition()
        command = [pathlib.Path(binary).with_name("tests") / "support/bucket_tool", "jetstream { %s }" % block] + ["checks"] * checks
        with open(self._folder / "log", "wb") as log:
            self.process = subprocess.Popen(command, cwd=self._folder, env=os.environ | (env or {}), stdin=subprocess.PIPE,
                                            stdout=subprocess.PIPE, stderr=log, encoding="utf-8")
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        with self._scratch:
            self.stop()

    def stop(self):
        self.process.stdin.close()
        try:
            assert self.process.wait(timing.LIMIT) == 0, self.log()
        finally:
            self.process.kill()

    def _read(self):
        with self.process.stdout as lines:
            for line in itertools.chain(lines, ["-1"]):
                number, *fields = line.rstrip("\n").split("\t")
                with self._changed:
                    self._answers[int(number)] = fields
                    self._changed.notify_all()

    def _say(self, *fields):
        print(*fields, sep="\t", file=self.process.stdin, flush=True)

    def _answer(self, number):
        with self._changed:
            self._changed.wait_for(lambda: number in self._answers or -1 in self._answers, timing.LIMIT)
        assert number in self._answers, self.log()
        return self._answers[number]

    def _ask(self, word):
        self._say(word, number := next(self._ids))
        return self._answer(number)

    def log(self):
        return (self._folder / "log").read_text(encoding="utf-8")

    def submit(self, verb, name, data=b"", offset=0, size=1 << 16, after=""):
        """Returns the request's number."""
        number = next(self._ids)
        (self._folder / str(number)).write_bytes(data)
        self._say(verb, number, name, offset, len(data) if verb == "PUT" else size, after)
        return number

    def result(self, number):
        error, size, more, why = self._answer(number)
        return Result(error, (self._folder / str(number)).read_bytes()[:int(size)], more == "1", why)

    def cancel(self, number):
        self._say("cancel", number)
        return self.result(number).error

    def do(self, *words, **options):
        return self.result(self.submit(*words, **options))

    def ok(self, *words, **options):
        """The bytes of a request that must succeed."""
        result = self.do(*words, **options)
        assert result.error == "ok", result.why
        return result.data

    def names(self, prefix, **options):
        """The names of a list, and whether more follow."""
        result = self.do("LIST", prefix, **options)
        assert result.error == "ok", result.why
        return result.data.decode().split("\0")[:-1], result.more

    def status(self):
        *numbers, why = self._ask("status")
        return Status(*map(int, numbers), why)

    def head(self):
        """The prefix, and the key in hexadecimal."""
        return tuple(self._ask("head"))
