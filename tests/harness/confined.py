"""Servers that the system's limits bind, also when root runs the tests, and a load on many streams."""

import json
import os

from harness import js_servers
from harness.server import Server

IN_FLIGHT = 16
# Root keeps its files, but may neither raise a hard limit nor ignore a file's mode.
UNPRIVILEGED = ["setpriv", "--bounding-set=-sys_resource,-dac_override", "--inh-caps=-all"] if os.geteuid() == 0 else []


def with_files(limit):
    """A launcher that sets the hard limit of open files."""
    return ["prlimit", "--nofile=%d" % limit, *UNPRIVILEGED]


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


def assert_reported(server, resource, user):
    server.wait_log("Out of %s for %s" % (resource, user))
    assert 'ringbus_refusals_total{resource="%s",user="%s"}' % (resource, user) in server.page_text("/metrics")
