"""The cells of the table of limits that need the kernel (docs/internals/testing.md#the-table-of-limits). They take the steps of tests/sim/limits."""

import contextlib
import itertools
import socket

import pytest

from harness import confined, js_servers, timing
from harness.checks import until
from harness.clusters import LOST, Cluster
from harness.dashboards import findings
from harness.jetstream import Js, Message
from harness.memory_loads import Loads
from harness.mqtt_wire import MqttClient
from harness.natsclient import Client
from harness.server import connect

pytestmark = [pytest.mark.part("limits"), pytest.mark.timed, pytest.mark.dealt_out, pytest.mark.fixed_leaders]

CONFIG = """
jetstream { store_dir: "STORE/%(name)s", max_file_store: 1G }, unix_socket: "STORE/%(name)s.sock", mqtt { listen: "127.0.0.1:-1" }
accounts {
  APP { jetstream: enabled, imports: [{service: {account: FAR, subject: far}}]
        users: [{user: app, password: app}, {user: near, password: near, permissions: {allow_responses: true}}] }
  FAR { users: [{user: far, password: far}], exports: [{service: far}] }
  SYS { users: [{user: sys, password: sys}] }
}
system_account: SYS, no_auth_user: app, write_deadline: "100s"
"""
MEMORY, DESCRIPTORS, THREADS = "memory", "file descriptors", "threads"
TRIES = 20_000
NAMES = ("d%d" % number for number in itertools.count())


# Each of these grows until the server refuses, and `crowd` holds what it has made.

def connections(server, crowd):
    for _ in range(TRIES):
        sock = crowd.enter_context(connect(server.address))
        sock.sendall(b'CONNECT {"verbose":false}\r\n' + b"".join(b"SUB %s.%s %d\r\n" % (next(NAMES).encode(), b"x" * 1500, i) for i in range(16)) + b"PING\r\n")
        with sock.makefile("rb") as lines:
            if next(line for line in lines if line.startswith((b"PONG", b"-ERR 'maximum connections exceeded'"))).startswith(b"-ERR"):
                return
    raise AssertionError("no client is refused")


def subscriptions(server, crowd):
    loads = crowd.enter_context(Loads(server.port))
    for peer in (loads.feeder, loads.bystander):
        with pytest.raises(ConnectionError, match="maximum subscriptions exceeded"):
            for first in range(2, 200_000, 1000):
                peer.socket.sendall(b"".join(b"SUB %0100d %d\r\n" % (i, i) for i in range(first, first + 1000)))
                peer.flush()


def device(server, crowd):
    """The code of its CONNACK; None: the server has closed it before."""
    with contextlib.suppress(ConnectionError):
        return crowd.enter_context(contextlib.closing(MqttClient(server.port_of("MQTT"), 5))).connect(next(NAMES))


def sessions(server, crowd):
    assert next(code for code in (device(server, crowd) for _ in range(TRIES)) if code != 0) in (0x97, None)


def slow_receivers(server, crowd):
    assert crowd.enter_context(Loads(server.port)).subscribers(30, 30, 40) > 0


def unanswered(server, crowd, subject, services=()):
    """Sends more requests than the budget holds, and returns the statuses that come back."""
    js, statuses = crowd.enter_context(Js(server, user="app")), set()
    js.subscribe("reply.>")
    for _ in range(120):
        for name in itertools.islice(NAMES, 100):
            js.publish(subject, reply="reply.%s.%s" % (name, "x" * 3000))
        for one in (js, *services):
            one.flush()
            statuses |= {message.status for message in one.got if isinstance(message, Message)}
            one.got.clear()
    return statuses


def silent_service(server, crowd, name):
    service = crowd.enter_context(Js(server, user=name))
    service.subscribe(name)
    return service


def imported_requests(server, crowd):
    assert "503" in unanswered(server, crowd, "far", [silent_service(server, crowd, "far")])


def allowed_responses(server, crowd):
    service = silent_service(server, crowd, "near")
    unanswered(server, crowd, "near", [service])
    js = crowd.enter_context(Js(server, user="app"))
    inbox = js.inbox()
    js.publish("near", reply=inbox)
    service.publish(service.take(lambda one: isinstance(one, Message) and one.reply == inbox).reply, "yes")
    assert js.answer(inbox).body == b"yes"


def pulls(server, crowd):
    config = {"durable_name": "idle", "filter_subject": "w.none", "max_waiting": 1_000_000}
    js_servers.ask(crowd.enter_context(Js(server, user="app")), "CONSUMER.CREATE.W.idle", {"stream_name": "W", "config": config})
    # A follower refuses none. After the test's kill of a leader it ends those that the next leader may have missed.
    assert unanswered(server, crowd, "$JS.API.CONSUMER.MSG.NEXT.W.idle") <= {"409 Exceeded MaxWaiting", "409 Leadership Change"}


def pages(server, crowd):
    subscriptions(server, crowd)
    status, *_, text = server.fetch("/subsz?subs=1&limit=1000000")
    assert status == 503 and "memory_budget" in text


def system_pages(server, crowd):
    answer = crowd.enter_context(Js(server, user="sys")).request("$SYS.REQ.SERVER.%s.VARZ" % server.page("/varz")["server_id"])
    assert b"out of threads" in answer.body


def streams(server, crowd):
    """The server refuses none: their files take turns."""
    js = crowd.enter_context(Js(server, user="app"))
    for name in itertools.islice(NAMES, 60):
        js_servers.ask(js, "STREAM.CREATE." + name, {"name": name, "placement": {"tags": ["short"]}})
        assert '"seq":1' in js.store(name, "x" * 100_000)
        js.consumer(name, "C")
        assert js.fetch(name, "C")[0].body


# resource, growth, the user that the server reports
CELLS = [(MEMORY, connections, "connections"), (MEMORY, subscriptions, "subscriptions"), (MEMORY, sessions, "MQTT sessions"),
         (MEMORY, slow_receivers, "slow receivers"), (MEMORY, pages, "monitor pages"),
         *((MEMORY, grow, "waiting requests") for grow in (imported_requests, allowed_responses, pulls)),
         (DESCRIPTORS, connections, "connections"), (DESCRIPTORS, sessions, "connections"), (DESCRIPTORS, streams, None),
         (THREADS, streams, None), (THREADS, system_pages, "monitor pages")]


def check_service(server, seq):
    """A login, a probe, a read, an ack, a purge and a delete."""
    with socket.socket(socket.AF_UNIX) as local:
        local.connect(server.local_path)
        js = Js(server, Client(None, sock=local), user="app")
        assert "PONG" in js.said
        until("the probe passes", lambda: server.fetch("/healthz")[0] == 200)
        js_servers.ask(js, "STREAM.MSG.GET.W", {"seq": 1})
        job = until("a job", lambda: [one for one in js.fetch("W", "worker", seconds=LOST) if one.reply])[0]
        until("its ack is confirmed", lambda: js.request(job.reply, seconds=LOST))
        js_servers.ask(js, "STREAM.PURGE.W", {"filter": "w.%d" % seq})
        js_servers.ask(js, "STREAM.MSG.DELETE.W", {"seq": seq + 1, "no_erase": True})


def make_jobs(cluster, leader):
    with Js(cluster[0], user="app") as js:
        js_servers.ask(js, "STREAM.CREATE.W", {"name": "W", "subjects": ["w.*"], "num_replicas": len(cluster.nodes)})
        js.consumer("W", "worker")
        confined.ask_all(js, [("w.%d" % seq, "job") for seq in range(1, 21)])
    if len(cluster.nodes) > 1 and cluster.settled("W", 3)[0] != leader:
        cluster.done("STREAM.LEADER.STEPDOWN.W", {"placement": {"preferred": leader}})
        until("the lead moves", lambda: cluster.settled("W", 3)[0] == leader)


@pytest.mark.parametrize("role", ["single", "leader", "follower"])
@pytest.mark.parametrize(("short", "grow", "user"), CELLS, ids=["%s-%s" % (short.split()[-1], grow.__name__) for short, grow, _ in CELLS])
def test_cell(binary, short, grow, user, role):
    confined.allow_all_files()
    texts = [CONFIG % {"name": at} for at in range(1 if role == "single" else 3)]
    texts[0] += "server_tags: [short]\n" + "memory_budget: 32MB" * (short == MEMORY)
    with Cluster([binary] * len(texts), texts, None if role == "single" else "", shards=2) as cluster:
        server = cluster[0]
        server.local_path = cluster.folder + "/0.sock"
        server.launcher = {MEMORY: (), DESCRIPTORS: confined.with_files(200), THREADS: confined.NOBODY}[short]
        cluster.start()
        make_jobs(cluster, "n1" if role == "follower" else "n0")
        for seq in (10, 12):  # the second time after a kill at the limit
            with contextlib.ExitStack() as crowd:
                until("a device gets in", lambda crowd=crowd: device(server, crowd) == 0)
                if short == THREADS:
                    crowd.enter_context(confined.without_new_threads(server))
                grow(server, crowd)
                if user:
                    confined.assert_reported(server, short, user)
                    assert ("resource_exhausted", "", "", short) in findings(server)
                check_service(server, seq)
                if seq == 10:
                    server.kill()
            if seq == 10:
                server.start()
        with contextlib.ExitStack() as crowd:
            until("a device gets in", lambda: device(server, crowd) == 0)
            crowd.enter_context(Loads(server.port)).stand_by()
            until("a page fits", lambda: server.fetch("/subsz?subs=1&limit=1000000")[0] == 200)
            assert js_servers.ask(crowd.enter_context(Js(server, user="app")), "STREAM.INFO.W")["state"]["messages"] == 16


def test_more_idle_streams_than_could_be_busy(binary, tmp_path):
    """Idle streams give memory up. Checkpoints, a start and reads need it back, but not all at once."""
    server, count = confined.alone(binary, tmp_path, 2, (), "memory_budget: 32MB"), 0
    with server, Js(server, user="app") as js:
        for _ in range(20):
            while not js_servers.error_of(js.raw("STREAM.CREATE.S%d" % count, {"name": "S%d" % count})):
                assert '"seq":1' in js.store("S%d" % count, "x")
                count += 1
            timing.pause(1)
        server.kill()
    assert count * (64 << 10) > 32 << 20 and "checkpoint failed" not in server.log()
    with server, Js(server, user="app") as js:
        confined.read_from_all(js, count)
