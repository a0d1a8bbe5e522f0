"""Numbered messages beside a test."""

import threading
import time

from harness import timing


class Publisher(threading.Thread):
    """Calls publish(count) after each `pause`, while the block of a `with` runs. An exception there fails the block at its end.

    `count` is the number of calls that did not return False, `results` has what those returned, and `longest` the seconds of the slowest.
    """

    def __init__(self, publish, pause):
        super().__init__(daemon=True)
        self.publish, self.pause, self.ends = publish, pause, threading.Event()
        self.results, self.longest, self.failure = [], 0.0, None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *unused):
        self.finish()

    def finish(self):
        self.ends.set()
        self.join()
        if self.failure is not None:
            raise self.failure

    @property
    def count(self):
        return len(self.results)

    def run(self):
        try:
            while not self.ends.wait(self.pause):
                began = time.monotonic()
                if (result := self.publish(self.count)) is not False:
                    self.longest = max(self.longest, time.monotonic() - began)
                    self.results.append(result)
        except Exception as error:  # raised by finish()
            self.failure = error

    def wait_more(self, count=10):
        wanted = self.count + count
        timing.until(lambda: self.count >= wanted or self.failure)
        assert self.count >= wanted, "the publisher stands still"
