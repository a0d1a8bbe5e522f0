"""The monitor's pages about JetStream with all their options, compared with nats-server: members, their order, values, errors."""

import json
import re

from harness import compare
from harness.jetstream import LONG, Js, S, masked, scenario, wait_for

CONFIG = """http: "127.0.0.1:-1"
accounts {
    A { jetstream: { max_mem: 10M, max_file: 100M, max_streams: 10, max_consumers: 20 }, users: [{ user: a, password: a }] }
    B { jetstream: enabled, users: [{ user: b, password: b }] }
    N { users: [{ user: n, password: n }] }
    $SYS { users: [{ user: sys, password: sys }] }
}
no_auth_user: a
"""
# Members that differ from run to run, or with the machine.
VARYING = {"now", "store_dir", "server_id", "memory", "max_memory", "max_storage", "created", "last_active", "ts", "first_ts", "last_ts"}
HIDDEN = re.compile(r"^(JS_MIRROR|JS_SRC|\$JS\.M|\$JS\.S)[_.].*") # consumers of mirrors and sources


def normal(value, key=""):
    """Lists in the order of their names, as nats-server walks them in any; the order of members is a member."""
    if isinstance(value, dict):
        value.pop("sync_always", None) # it is what nats-server leaves out, and what we say
        value.pop("why", None) # only ringbus says why a consumer does not deliver
        kept = {name: normal(one, name) for name, one in value.items()}
        return {**kept, "(members)": " ".join(value)}
    if isinstance(value, list):
        return sorted((normal(one) for one in value), key=lambda one: str(one.get("name")) if isinstance(one, dict) else "")
    if key == "total" or key in VARYING and value:
        return "<%s>" % key
    return HIDDEN.sub(r"\1", value) if isinstance(value, str) else value


def page(running, path):
    """[status, document or text]"""
    status, body = running.fetch(path)
    try:
        return [status, normal(masked(json.loads(body)))]
    except ValueError:
        return [status, body]


def fill(js, running):
    js.stream("S", max_msgs=100, description="d")
    js.stream("T", storage="memory")
    js.stream("M", subjects=None, mirror={"name": "S"})
    js.stream("X", subjects=None, sources=[{"name": "T"}])
    for i in range(5):
        js.store("s.%d" % i, "x")
        js.store("t.%d" % i, "x")
    js.consumer("S", "C", ack_wait=None)
    js.consumer("S", "P", deliver_subject="p", idle_heartbeat=S, ack_wait=None)
    js.consumer("T", "D", ack_policy="none")
    js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    with Js(running, user="b") as other:
        other.stream("BS")
        other.store("bs.x", "1")
    wait_for(lambda: all(js.raw("STREAM.INFO." + name)["state"]["messages"] == 5 for name in "MX"))


@scenario("", CONFIG)
def test_jsz(js, rec, running):
    rec("empty", page(running, "/jsz?accounts=1&streams=1"))
    fill(js, running)
    for query in ("", "accounts=1", "streams=1", "accounts=true&streams=true", "consumers=1", "accounts=1&streams=1&consumers=1&config=1",
                  "config=1", "acc=A", "acc=A&streams=1&consumers=1&config=1&raft=1", "acc=B&streams=1", "acc=N&streams=1", "acc=nobody", "acc=$SYS",
                  "acc=A&streams=1&direct-consumers=1", "acc=A&streams=1&consumers=1&direct-consumers=true&config=1", "accounts=1&limit=0",
                  "accounts=1&offset=9", "accounts=1&offset=-1", "leader-only=1", "stream-leader-only=1", "acc=A&stream-leader-only=1&streams=1",
                  "raft=q", "accounts=", "accounts=1&accounts=0", "ACCOUNTS=1", "acc=a"):
        rec(query, page(running, "/jsz?" + query))
    for query in ("limit=1", "offset=1", "offset=1&limit=1&streams=1"): # which ones come is anybody's guess in nats-server
        rec("accounts=1&" + query, len(page(running, "/jsz?accounts=1&" + query)[1]["account_details"]))


@scenario("", CONFIG)
def test_healthz(js, rec, running):
    fill(js, running)
    for query in ("", "js-enabled-only=1", "js-enabled-only=true", "js-server-only=1", "js-enabled=1", "js-enabled=true&js-server-only=1", "js-meta-only=1",
                  "account=A", "account=A&stream=S", "account=A&stream=S&consumer=C", "account=A&stream=S&consumer=NO", "account=A&stream=NO",
                  "account=A&stream=NO&details=1", "account=A&stream=S&consumer=NO&details=1", "account=NO", "account=NO&details=true",
                  "account=N&stream=S", "account=N&stream=S&details=1", "stream=S", "stream=S&details=1", "account=A&consumer=C", "consumer=C&details=1",
                  "details=1", "details=x", "js-enabled-only=x", "js-server-only=x", "account=$G", "account=$SYS", "account=A&stream=S&js-server-only=1",
                  "account=A&stream=NO&js-enabled-only=1"):
        rec(query, page(running, "/healthz?" + query))


@scenario("domain: hub", 'http: "127.0.0.1:-1"')
def test_with_domain(js, rec, running):
    js.stream("S")
    rec("jsz", page(running, "/jsz?acc=$G&streams=1&config=1"))
    rec("varz", page(running, "/varz")[1]["jetstream"])


@compare.scenario('http: "127.0.0.1:-1"')
def test_switched_off(running):
    return {path: page(running, path) for path in (
        "/jsz", "/jsz?accounts=1", "/jsz?acc=$G", "/healthz", "/healthz?js-enabled-only=1", "/healthz?js-enabled=1", "/healthz?js-server-only=1",
        "/healthz?account=$G&stream=S", "/healthz?js-enabled-only=1&details=1")}
