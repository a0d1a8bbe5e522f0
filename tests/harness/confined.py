"""Servers that the system's limits bind, also when root runs the tests, and a load on many streams."""

import collections
import contextlib
import json
import os
import pathlib
import resource
import subprocess

from harness import js_servers, timing
from harness.server import Server

IN_FLIGHT = 16
# Root keeps its files, but may neither raise a hard limit nor ignore a file's mode.
UNPRIVILEGED = ["setpriv", "--bounding-set=-sys_resource,-dac_override,-dac_read_search", "--inh-caps=-all"] if os.geteuid() == 0 else []
# The limit of threads does not bind root. This user still reaches the program and the store.
NOBODY = ["setpriv", "--reuid=65534", "--securebits=+no_setuid_fixup", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"] if os.geteuid() == 0 else []


def with_files(limit):
    """A launcher that sets the hard limit of open files."""
    return ["prlimit", "--nofile=%d" % limit, *UNPRIVILEGED]


def allow_all_files():
    """Lets the test itself open as many as it may."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def threads(server):
    """How many have each name. That of an io_uring worker has its shard's id."""
    def name(task):
        try:
            return (task / "comm").read_text().strip()
        except OSError:
            return "ended"
    return collections.Counter(map(name, pathlib.Path("/proc/%d/task" % server.pid).iterdir()))


def limit_threads(server, count):
    subprocess.run([*NOBODY, "prlimit", "--pid", str(server.pid), "--nproc=%s:" % (count if count >= 0 else "unlimited")], check=True)


@contextlib.contextmanager
def without_new_threads(server):
    """For a server that NOBODY has launched."""
    limit_threads(server, 1)
    timing.until(lambda: not any(name.startswith("iou-") for name in threads(server)), 8)  # older kernels keep a worker
    yield
    if server.ready:
        limit_threads(server, resource.getrlimit(resource.RLIMIT_NPROC)[0])


def alone(binary, store, shards, launcher, more="", jetstream=""):
    config = js_servers.config("n1", jetstream).replace("STORE", str(store))
    return Server(binary, name="n1", shards=shards, launcher=launcher, config=config + more)


def ask_all(js, requests):
    """Sends each (subject, body), some at a time; no answer may be an error."""
    inbox, answers = js.inbox(), []
    for at in range(0, len(requests), IN_FLIGHT):
        some = requests[at:at + IN_FLIGHT]
        for subject, body in some:
            js.publish(subject, json.dumps(body) if isinstance(body, dict) else body, reply=inbox)
        answers += [json.loads(one.body) for one in js.collect(inbox, len(some))]
        assert len(answers) == at + len(some) and [one for one in answers[at:] if "error" in one] == [], js.running.log()[-3000:]
    return answers


def create_streams(js, count, **config):
    ask_all(js, [("$JS.API.STREAM.CREATE.S%d" % at, {"name": "S%d" % at, **config}) for at in range(count)])


def publish_to_all(js, count, size=20_000):
    return {one["seq"] for one in ask_all(js, [("S%d" % at, "x" * size) for at in range(count)])}


def read_from_all(js, count):
    ask_all(js, [("$JS.API.STREAM.MSG.GET.S%d" % at, {"seq": 1}) for at in range(count)])


def assert_reported(server, short, user):
    server.wait_log("Out of %s for %s" % (short, user))
    assert 'ringbus_refusals_total{resource="%s",user="%s"}' % (short, user) in server.page_text("/metrics")
