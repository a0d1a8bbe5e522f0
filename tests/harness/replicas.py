"""Runs scenarios of one server on a cluster of three, where each stream has three replicas (jetstream.py --replicas).

Clients meet the servers in turn, so most requests and messages go through one that does not lead. What clients see must be what
one server shows; only names of servers, and who leads, are left out. Between a scenario's records, and while it waits, the leads of its
streams and that of the meta group go to other servers.
"""

import fnmatch
import functools
import itertools
import json
import re
import signal
import threading
import time

from harness import compare, timing
from harness import server as servers
from harness.configs import cluster_block
from harness.ports import free_ports

NAMES = ("one", "two", "three")
MEET_SECONDS = timing.LIMIT
SETTLE_SECONDS = 0.5
# Records in which a cluster says something else: patterns "scenario/label".
OTHER = (
    "*/memory: *", "*/memory, *",  # replicas of a memory stream are kept in files, and sizes are counted as there
    "*/replicas", "*/replicas 3", "*/I: replicas", "*/W: replicas",  # refused by one server
    "stream_configs/everything without ack", "stream_configs/persist async*", "stream_updates/persist async",  # not with replicas
    "stream_configs/placement tags",  # no server has them
    "stream_life/again*", "stream_life/account",  # one replica was asked for; a repeated request has no did_create
    "streams/async", "monitored/*",  # likewise; the monitor is that of a server that may not lead
    "restarts/not yet",  # three servers take longer to start
    "reserved/too many*",  # the configuration is judged first, as by a cluster of nats-servers
    "switches/*", "crossing/*", "refusals/restore: overlap", "variants/memory*",
    "life/*created*", "life/created*", "*/restore", "with_domain/*", "across_accounts/*",  # more advisories, and another order
    "traced/*",  # messages come through other servers
    "pinned/advisories", "pin/advisories", "pin_timeout/advisories",  # there is one more, about the leader
    "client/account info*", "client/* info as text", "client/* report", "client/kv add", "client/kv status", "client/add stream",  # show replicas
    "configured_total/*",  # a limit of each server, and its streams may have different leaders
    "consumer_life/account",  # each replica's bytes count
    "shutdown/told",  # the others go on
)
# Scenarios that rely on what only a leader knows, or count requests: the lead of their streams stays.
STILL = (
    "commits", "configured_limits", "configured_timeout", "configured_total", "flow", "pings", "gaps", "refused", "subjects",  # batches that are open
    "flow_control_policy",  # a request of flow control that is open
    "max_ack_pending", "acks_in_force", "ends_when_full_before", "overflow", "stale_requests",  # pull requests that wait
    "pin", "pinned", "pin_timeout", "passed_over", "acks", "nobody_listens",  # pins, NAKs, a backup under way
    "said_missing",  # the error of a source's last request
    "consumer_life",  # counts requests
)
# Scenarios whose records have to follow each other within a second: leads move only while they wait.
TIMED = (
    "markers_*", "acks_in_force",
)
MOVES = 4  # in a scenario after records, and as many while it waits
STREAMS_MAX = 12  # whose leads move
SYSTEM = {"user": "sys", "pass": "sys"}
_on = []
_thread = threading.local()


def begin():
    _on.append(True)
    compare.SERVERS["start"] = Three


def is_on():
    return bool(_on)


def asked(subject, body):
    """A request that makes or changes a stream, with replicas."""
    if _on and isinstance(body, dict) and re.match(r"STREAM\.(CREATE|UPDATE)\.", subject):
        return {**body, "num_replicas": body.get("num_replicas") or 3}
    return body


def comparable(name, records):
    """Without those in which a cluster differs."""
    return {label: one for label, one in records.items()
            if not _on or not matches("%s/%s" % (name, label), OTHER)}


def masked(value):
    """One level of a document without what a cluster shows otherwise; deeper ones come as they are walked."""
    if not _on:
        return value
    if isinstance(value, dict):
        return {key: 1 if key == "num_replicas" and one == 3 else masked(one) for key, one in value.items()
                if key not in ("cluster", "server", "leader", "replicas") and (key, one) != ("user", "nats-nobody")}
    return [masked(one) for one in value] if isinstance(value, list) else value


def matches(name, patterns):
    return any(fnmatch.fnmatch(name, pattern) for pattern in patterns)


class Mover:
    """Moves leads in the scenario of this thread; connect(**login) makes a Js."""

    def __init__(self, name, record_count, connect, login):
        self.name, self.connect, self.login = name, connect, login
        self.stride, self.records, self.waits = record_count // MOVES + 1, 0, 0
        _thread.mover = self

    def after_record(self):
        self.records += 1
        if self.records % self.stride == 0 and not matches(self.name, TIMED):
            self.move()

    def move(self):
        if not _on or self.name == "client":  # a client's program goes on meanwhile, and repeats no request
            return
        with self.connect(**SYSTEM) as js:
            if "PONG" in js.said:  # else the scenario has accounts of its own
                move_all(js, {"META.LEADER.STEPDOWN": functools.partial(meta_leader, js)})
        if not matches(self.name, STILL):
            with self.connect(**self.login) as js:
                names = (ask(js, "STREAM.NAMES").get("streams") or [])[:STREAMS_MAX]
                move_all(js, {"STREAM.LEADER.STEPDOWN." + name: functools.partial(stream_leader, js, name) for name in names})
        # until all servers know where the streams' subjects are heard; a source that met an election asks half a second later
        timing.pause(2 * SETTLE_SECONDS if self.name.startswith("made_by_others") else SETTLE_SECONDS / 2)


def move_all(js, groups):
    """`groups`: {request: function that names the leader}. Returns when each has another one."""
    before = {subject: leader for subject, leader_of in groups.items() if (leader := leader_of())}
    limit, next_request = time.monotonic() + MEET_SECONDS, 0.0
    while before:
        if time.monotonic() > limit:
            raise AssertionError("leads do not move: %s" % before)
        if time.monotonic() > next_request:
            next_request = time.monotonic() + 5
            for subject in before:
                ask(js, subject)
        timing.pause(0.02)
        before = {subject: leader for subject, leader in before.items() if groups[subject]() in ("", leader)}


def wait_for_leaders(js):
    """After a start, streams elect later than the meta group."""
    def are_led():
        answer = ask(js, "STREAM.NAMES")
        return "total" in answer and "error" not in answer and all(stream_leader(js, name) != "" for name in answer["streams"] or [])
    if not timing.until(are_led):
        raise AssertionError("a stream has no leader after a start")
    timing.pause(SETTLE_SECONDS / 2)  # until all servers know where the streams' subjects are heard


def while_waiting():
    """The scenario of this thread waits for something that its server does by itself: another leader has to do that."""
    mover = getattr(_thread, "mover", None)
    if mover is not None and mover.waits < MOVES:
        mover.waits += 1
        mover.move()


def ask(js, subject, prefix="$JS.API."):
    one = js.request(prefix + subject, seconds=1)
    return json.loads(one.body) if one is not None and one.body else {}


def meta_leader(js):
    about = ask(js, js.client.info["server_id"] + ".JSZ", "$SYS.REQ.SERVER.").get("data") or {}
    return about.get("meta_cluster", {}).get("leader", "")


def stream_leader(js, name):
    """Empty: not known. None: the stream has one replica, or is gone."""
    about = ask(js, "STREAM.INFO." + name)
    if about.get("error", {}).get("code") == 404 or about.get("config", {}).get("num_replicas") == 1:
        return None
    return about.get("cluster", {}).get("leader", "")


class Three(servers.Server):
    """The first of three servers. Its address is that of each in turn."""

    def __init__(self, binary, config, **options):
        ports = free_ports(3)
        texts = []
        for name, port in zip(NAMES, ports):
            text = config.replace("server_name: one", "server_name: " + name)
            text = re.sub(r'store_dir: "([^"]*)"', r'store_dir: "\1/%s"' % name, text)
            if not re.search(r"accounts|authorization", text):
                text += "\naccounts { $SYS { users: [{user: %(user)s, password: %(pass)s}] } }" % SYSTEM
            texts.append(text + cluster_block(port, ports, "no_advertise: true"))
        super().__init__(binary, config=texts[0], **options)
        self.others = [servers.Server(binary, config=text, **options) for text in texts[1:]]
        self.turn = itertools.count()

    @property
    def address(self):
        met = [one for one in [self, *self.others] if one.process.poll() is None]
        one = met[next(self.turn) % len(met)]
        return (one.host, one.port)

    def start(self):
        try:
            return self.meet()
        except BaseException:
            self.stop(signal.SIGKILL)
            raise

    def meet(self):
        for one in self.others:
            if one.process is None:
                one.start()
        super().start()
        limit = time.monotonic() + MEET_SECONDS
        while not self.wait_line(lambda line: "JetStream cluster new metadata leader" in line, 1):
            if time.monotonic() > limit:
                raise servers.ServerError("the servers founded no cluster:\n" + self.log())
        timing.pause(SETTLE_SECONDS)  # until the leader's accounts know it
        return self

    def stop(self, sig=15):
        code = super().stop(sig)
        for one in self.others:
            one.stop(sig)
            one.process = None
        return code
