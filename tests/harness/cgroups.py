"""A server in a cgroup with little memory, as in a container."""

import contextlib
import os
import tempfile

from harness import timing
from harness.checks import Skipped
from harness.js_disk import MB
from harness.js_kill import Gone
from harness.server import Server

CGROUPS = "/sys/fs/cgroup"


class Cgroup:
    """A cgroup with a limit, of version 1 or 2, while the block runs."""

    def __init__(self, limit):
        self.limit = limit
        self.old = os.path.isdir(os.path.join(CGROUPS, "memory"))
        self.path = os.path.join(CGROUPS, "memory" if self.old else "", "js-memory-%d" % os.getpid())

    def put(self, name, text):
        with open(os.path.join(self.path, name), "w", encoding="ascii") as file:
            file.write(text)

    def get(self, name):
        with open(os.path.join(self.path, name), encoding="ascii") as file:
            return file.read()

    def __enter__(self):
        try:
            os.mkdir(self.path)
            self.put("memory.limit_in_bytes" if self.old else "memory.max", str(self.limit))
        except OSError as error:
            self.__exit__()
            raise Skipped("no cgroup with a limit can be made: %s" % error) from error
        for name in () if self.old else ("memory.swap.max",):
            try:
                self.put(name, "0")
            except OSError:
                pass # no swap
        return self

    def __exit__(self, *unused):
        for _ in range(50):
            try:
                os.rmdir(self.path)
                return
            except FileNotFoundError:
                return
            except OSError:
                timing.pause(0.1) # its last process is still going

    def launcher(self):
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', os.path.join(self.path, "cgroup.procs")]

    def peak(self):
        try:
            return int(self.get("memory.max_usage_in_bytes" if self.old else "memory.peak"))
        except OSError:
            return 0

    def killed(self):
        text = self.get("memory.oom_control" if self.old else "memory.events")
        return int(dict(line.split() for line in text.splitlines()).get("oom_kill", 0))


@contextlib.contextmanager
def limited(binary, parent, limit, config="", jetstream="", certs=None):
    """A server with a store below `parent`, and the default budget. Ends with a look at the cgroup: nothing was killed."""
    with tempfile.TemporaryDirectory(prefix="js-memory-", dir=parent) as directory, Cgroup(limit) as cgroup:
        server = Server(binary, config='server_name: one, http: "127.0.0.1:-1"\njetstream { store_dir: "%s"\n%s }\n%s\n' % (directory, jetstream, config),
                        certs=certs, launcher=cgroup.launcher())
        try:
            yield server.start()
            assert cgroup.killed() == 0 and server.process.poll() is None, "the server was killed for its memory"
        except (Gone, OSError) as gone:
            raise AssertionError("the server is gone (%d killed): %r" % (cgroup.killed(), gone)) from gone
        finally:
            print("     %d MiB: peak %d MiB" % (limit // MB, cgroup.peak() // MB))
            server.stop()
            print("\n".join(server.lines[-30:]))
