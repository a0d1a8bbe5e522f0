"""Monitoring pages of a server side by side with nats-server's.

Fetches every page, with its options and with wrong ones, and compares: status, content type, CORS header, error texts, and of JSON
documents the keys, their order and the types of values. nats-server's answers are in expected/monitor.json; with $NATS_SERVER a live one
is asked as well. --addr names the monitor of a running server. Clients are connected at the host and port that /varz names, so that
/connz has something to tell."""

import contextlib
import json
import os
import re
import types
import urllib.error
import urllib.request

import pytest

from harness import checks, timing
from harness import server as servers
from harness.checks import recording, write_recording
from harness.natsclient import connected

# What only one of them has, and why.
ONLY_NATS = {
    "/varz": {"feature_flags", "git_commit"},  # switches of nats-server's JetStream
    "/varz.jetstream": None,  # None: whatever is in there
    "/debug/vars.memstats": None,  # the Go runtime's
    "/ipqueuesz": None,  # its own queues
}
ONLY_US = {"/varz": {"max_connect_line", "key_algorithms"}}  # of nats-server 2.15.4
# Objects whose keys are data.
MAPS = {"/varz.http_req_stats", "/varz.metadata", "/accountz.account_detail.mappings", "/ipqueuesz"}
# Present or not by circumstance: a cached rate, who is connected, the system's own subscriptions.
OPTIONAL = re.compile(r"\.(imports|exports|subscriptions_list|subscriptions_list_detail|name_tag|max|"
                      r"qgroup|stop|reason|lang|version|name|authorized_user|account|tls_[a-z_]+)$")
SAME_VALUES = ["proto", "max_connections", "ping_interval", "ping_max", "http_base_path",
               "https_port", "auth_timeout", "max_control_line", "max_payload", "max_pending",
               "tls_timeout", "write_deadline", "system_account", "stalled_clients"]

JSON_PAGES = [
    "/varz", "/connz", "/connz?subs=1&auth=1", "/connz?subs=detail", "/connz?state=closed&auth=1",
    "/connz?state=any&limit=1&offset=1", "/connz?cid=99999", "/connz?acc=nobody",
    "/connz?user=nobody", "/connz?sort=idle", "/connz?sort=stop&state=closed",
    "/connz?sort=reason&state=CLOSED&subs=detail", "/connz?offset=-1&limit=-3",
    "/routez", "/routez?subs=detail", "/gatewayz", "/gatewayz?accs=1&gw_name=x", "/leafz",
    "/leafz?subs=1&acc=x", "/subsz", "/subscriptionsz", "/subsz?subs=1", "/subsz?subs=1&acc=nobody",
    "/subsz?test=foo", "/subsz?offset=3&limit=2&subs=1", "/accountz", "/accountz?acc=$G",
    "/accountz?acc=$SYS", "/accstatz", "/accstatz?unused=1", "/jsz", "/jsz?accounts=1",
    "/jsz?acc=nobody&streams=1&consumers=1&config=1&raft=1", "/healthz", "/healthz?js-enabled-only=1",
    "/healthz?js-server-only=true&details=1", "/healthz?account=A&stream=x", "/ipqueuesz",
    "/debug/vars",
]
EXACT_PAGES = [  # the body has to be the same
    "/connz?subs=x", "/connz?auth=yes", "/connz?limit=x", "/connz?offset=1.5", "/connz?cid=-1",
    "/connz?limit=99999999999999999999", "/connz?state=zz", "/connz?sort=x", "/connz?sort=stop",
    "/connz?sort=reason&state=any", "/routez?subs=q", "/gatewayz?accs=q", "/leafz?subs=q",
    "/subsz?test=a.*", "/subsz?test=a..b", "/subsz?subs=q", "/accountz?acc=nobody",
    "/accstatz?unused=q", "/jsz?leader-only=1", "/jsz?limit=q", "/jsz?streams=q",
    "/healthz?stream=x", "/healthz?account=A&consumer=c", "/healthz?details=1&stream=b",
    "/healthz?js-meta-only=x", "/ipqueuesz?all=q", "/raftz", "/raftz?acc=A", "/nope", "/varz/",
    "/connz?subs=%22%0a", "/connz?sort=%3Cx%3E",
]


class Answer:
    def __init__(self, base, path, method="GET"):
        request = urllib.request.Request(base + path.replace("$", "%24"), method=method)
        try:
            with urllib.request.urlopen(request, timeout=timing.LIMIT) as reply:
                self._take(reply.status, reply.headers, reply.read())
        except urllib.error.HTTPError as error:
            self._take(error.code, error.headers, error.read())

    def _take(self, status, headers, body):
        self.status = status
        self.type = headers.get("Content-Type")
        self.cors = headers.get("Access-Control-Allow-Origin")
        self.sniff = headers.get("X-Content-Type-Options")
        self.body = body.decode("utf-8", "replace")
        self.indent = indent_of(self.body)

    def record(self, path):
        """For the recording: of a JSON page only what is compared."""
        if path not in JSON_PAGES or not (self.type or "").startswith("application/json"):
            return vars(self)
        document = json.loads(self.body)
        same = {key: document[key] for key in SAME_VALUES if path == "/varz" and key in document}
        return vars(self) | {"body": json.dumps(blank(where_of(path), document) | same, separators=(",", ":"))}


def where_of(path):
    return path.partition("?")[0].replace("/subscriptionsz", "/subsz")


def blank(where, value):
    """Keys, their order and the types of values; elements of a list that are alike only once."""
    if isinstance(value, dict):
        return {} if where in MAPS or ONLY_NATS.get(where, ()) is None else {key: blank(where + "." + key, one) for key, one in value.items()}
    if isinstance(value, list):
        return [json.loads(text) for text in sorted({json.dumps(blank(where + "[]", one)) for one in value})]
    return {"bool": False, "number": 0, "str": ""}.get(kind(value))


def kind(value):
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, (int, float)):
        return "number"
    return type(value).__name__


def compare(where, ours, theirs, faults):
    """Adds to `faults` what differs in shape."""
    if kind(ours) != kind(theirs):
        faults.append("%s: %s here, %s there" % (where, kind(ours), kind(theirs)))
    elif isinstance(ours, dict):
        compare_objects(where, ours, theirs, faults)
    elif isinstance(ours, list) and ours and theirs:
        # Elements need not correspond: each of ours has to look like one of theirs.
        for at, item in enumerate(ours[:20]):
            tries = []
            for other in theirs:
                tries.append([])
                compare("%s[]" % where, item, other, tries[-1])
                if not tries[-1]:
                    break
            else:
                faults.append("element %d: %s" % (at, "; ".join(min(tries, key=len))))


def compare_objects(where, ours, theirs, faults):
    if where in MAPS:
        return
    skipped = ONLY_NATS.get(where, set())
    if skipped is None:
        return
    optional = lambda key: OPTIONAL.search("%s.%s" % (where, key)) is not None
    for key in theirs:
        if key not in ours and key not in skipped and not optional(key):
            faults.append("%s.%s is missing" % (where, key))
    for key in ours:
        if key not in theirs and key not in ONLY_US.get(where, set()) and not optional(key):
            faults.append("%s.%s is too much" % (where, key))
    order = [key for key in theirs if key in ours]
    if [key for key in ours if key in theirs] != order:
        faults.append("%s: keys in another order: %s" % (where, " ".join(ours)))
    for key in order:
        compare("%s.%s" % (where, key), ours[key], theirs[key], faults)


def check_heads(ours, theirs, faults):
    if ours.cors is not None:  # nats-server allows any origin
        faults.append("cors: " + ours.cors)
    for name in ("status", "type", "sniff"):
        if getattr(ours, name) != getattr(theirs, name):
            faults.append("%s: %s here, %s there" % (name, getattr(ours, name), getattr(theirs, name)))


def indent_of(text):
    found = re.search(r"\n( +)\S", text)
    return len(found.group(1)) if found else 0


def check_json(path, ours, theirs):
    faults = []
    check_heads(ours, theirs, faults)
    if faults or not (ours.type or "").startswith("application/json"):
        return faults or check_exact(ours, theirs)
    ours_doc, theirs_doc = json.loads(ours.body), json.loads(theirs.body)
    where = where_of(path)
    compare(where, ours_doc, theirs_doc, faults)
    if where not in ("/debug/vars", "/ipqueuesz") and ours.indent != theirs.indent:
        faults.append("indented by %d here, %d there" % (ours.indent, theirs.indent))
    if path == "/varz":
        for key in SAME_VALUES:
            if ours_doc.get(key) != theirs_doc.get(key):
                faults.append("%s: %r here, %r there" % (key, ours_doc.get(key), theirs_doc.get(key)))
        if ours_doc["cores"] != len(os.sched_getaffinity(0)):
            faults.append("cores: %r" % ours_doc["cores"])
    return faults


def check_exact(ours, theirs):
    faults = []
    check_heads(ours, theirs, faults)
    if ours.body != theirs.body:
        faults.append("body: %r here, %r there" % (ours.body[:300], theirs.body[:300]))
    return faults


class Clients:
    """The same clients on a server."""

    def __init__(self, base):
        varz = json.loads(Answer(base, "/varz").body)
        host = varz["host"] if varz["host"] not in ("0.0.0.0", "::") else "127.0.0.1"
        self.socks = []
        self.cids = []
        self.open(host, varz["port"], '{"verbose":false,"name":"<a>&","lang":"py","version":"1"}',
                  b"SUB foo.* 1\r\nSUB bar wk 22\r\nSUB q 3\r\nUNSUB 3 7\r\nPUB foo.x 5\r\nhello\r\n")
        self.open(host, varz["port"], '{"verbose":false}', b"SUB > 9\r\n")
        self.open(host, varz["port"], '{"verbose":false,"name":"gone"}', b"SUB z 1\r\n")
        self.socks.pop().close()
        timing.until(lambda: json.loads(Answer(base, "/connz?state=closed&cid=%d" % self.cids[-1]).body)["connections"])

    def open(self, host, port, options, lines):
        client = connected((host, port), options)
        client.drain(lines)
        self.cids.append(client.info["client_id"])
        self.socks.append(client.sock)

    def close(self):
        for sock in self.socks:
            sock.close()


def check_counters(base, cid):
    """The first client's own numbers, right after its flush."""
    page = json.loads(Answer(base, "/connz?cid=%d&subs=detail" % cid).body)
    faults = []
    if len(page["connections"]) != 1:
        return ["cid %d is not in /connz" % cid]
    conn = page["connections"][0]
    wanted = {"in_msgs": 1, "in_bytes": 5, "out_msgs": 1, "out_bytes": 5, "subscriptions": 3,
              "pending_bytes": 0, "name": "<a>&", "lang": "py", "version": "1"}
    for key, value in wanted.items():
        if conn.get(key) != value:
            faults.append("%s: %r, should be %r" % (key, conn.get(key), value))
    details = {sub["sid"]: sub for sub in conn.get("subscriptions_list_detail", [])}
    if sorted(details) != ["1", "22", "3"]:
        faults.append("subscriptions_list_detail has %s" % sorted(details))
    elif (details["22"].get("qgroup"), details["3"].get("max"), details["1"]["msgs"]) != ("wk", 7, 1):
        faults.append("subscriptions_list_detail is %r" % details)
    return faults


METRIC = re.compile(r'^[a-zA-Z_:][a-zA-Z0-9_:]*(\{([a-z_]+="(\\[\\"n]|[^"\\\n])*",?)*\})? '
                    r'[-+0-9.eInf]+$')


def check_metrics(base):
    answer = Answer(base, "/metrics")
    faults = [] if answer.status == 200 else ["status %d" % answer.status]
    series = set()
    for line in answer.body.splitlines():
        if line.startswith("#"):
            continue
        if not METRIC.match(line):
            faults.append("not a sample: %r" % line)
        name = line.rpartition(" ")[0]
        if name in series:
            faults.append("twice: %s" % name)
        series.add(name)
    varz = json.loads(Answer(base, "/varz").body)
    for key in ("connections", "in_msgs", "max_payload", "slow_consumers"):
        if not any(s.startswith("gnatsd_varz_%s{" % key) for s in series):
            faults.append("gnatsd_varz_%s is missing" % key)
    if not any(varz["server_id"] in s for s in series):
        faults.append("no series names the server")
    return faults


def check_methods(base):
    faults = []
    for method, wanted in (("HEAD", 200), ("POST", 405), ("PUT", 405), ("DELETE", 405)):
        answer = Answer(base, "/varz", method)
        if answer.status != wanted:
            faults.append("%s: %d, should be %d" % (method, answer.status, wanted))
    return faults


def start(stack, binary):
    """Starts a server with a monitor; the monitor's base URL."""
    server = stack.enter_context(servers.Server(binary, args=["-m", "-1"]))
    return "http://%s:%d" % server.listener("monitor")


def watch(base):
    """The faults of the counters, and all pages while the clients are connected."""
    with contextlib.closing(Clients(base)) as clients:
        return types.SimpleNamespace(base=base, counter_faults=check_counters(base, clients.cids[0]),
                                     pages={path: Answer(base, path) for path in JSON_PAGES + EXACT_PAGES})


@pytest.fixture(scope="module")
def ours(options):
    with contextlib.ExitStack() as stack:
        yield watch("http://" + options.addr if options.addr else start(stack, options.server))


@pytest.fixture(scope="module")
def theirs():
    with contextlib.ExitStack() as stack:
        yield watch(start(stack, servers.find_oracle()))


def expect_none(faults):
    assert not faults, "\n".join(faults)


def expect_alike(path, answer, other):
    expect_none(check_json(path, answer, other) if path in JSON_PAGES else check_exact(answer, other))


@pytest.mark.parametrize("path", JSON_PAGES + EXACT_PAGES)
def test_page(ours, path):
    if checks.RECORD:
        write_recording("monitor", recording("monitor") | {path: ours.pages[path].record(path)})
    else:
        expect_alike(path, ours.pages[path], types.SimpleNamespace(**recording("monitor")[path]))


@pytest.mark.live
@pytest.mark.parametrize("path", JSON_PAGES + EXACT_PAGES)
def test_page_beside_nats_server(ours, theirs, path):
    expect_alike(path, ours.pages[path], theirs.pages[path])


@pytest.mark.parametrize("server", ["ours", pytest.param("theirs", marks=pytest.mark.live)])
def test_counters_after_a_flush(request, server):
    expect_none(request.getfixturevalue(server).counter_faults)


def test_metrics(ours):
    expect_none(check_metrics(ours.base))


def test_methods(ours):
    expect_none(check_methods(ours.base))
