"""The $JS.API of one node, compared with nats-server: bodies and subjects that are wrong, domains, limits, accounts, restart."""

import json

from harness import jetstream
from harness.jetstream import LONG, S, consumer_config, scenario

# Records in which ringbus is another on purpose.
DIFFERS = {
    # nats-server forgets when something was acknowledged last.
    "after_restart/Q":
        {"ack_floor": {"consumer_seq": 4, "last_active": "<last_active>", "stream_seq": 4}, "num_ack_pending": 0, "num_pending": 6},
    # In nats-server a message comes back that its subject's limit had removed.
    "after_restart/S":
        {"cluster": {"leader": "one"},
         "config": {"allow_direct": True,
                    "allow_msg_ttl": False,
                    "allow_rollup_hdrs": False,
                    "compression": "none",
                    "consumer_limits": {},
                    "deny_delete": False,
                    "deny_purge": False,
                    "discard": "old",
                    "duplicate_window": 120000000000,
                    "max_age": 0,
                    "max_bytes": -1,
                    "max_consumers": -1,
                    "max_msg_size": -1,
                    "max_msgs": -1,
                    "max_msgs_per_subject": 3,
                    "metadata": {"_nats.level": "5", "_nats.req.level": "0", "_nats.ver": "<_nats.ver>", "a": "b"},
                    "mirror_direct": False,
                    "name": "S",
                    "num_replicas": 1,
                    "retention": "limits",
                    "sealed": False,
                    "storage": "file",
                    "subjects": ["s.>"]},
         "created": "<created>",
         "limit": 100000,
         "offset": 0,
         "state": {"bytes": 380,
                   "consumer_count": 2,
                   "deleted": [8],
                   "first_seq": 5,
                   "first_ts": "<first_ts>",
                   "last_seq": 10,
                   "last_ts": "<last_ts>",
                   "messages": 5,
                   "num_deleted": 1,
                   "num_subjects": 2,
                   "subjects": {"s.0": 3, "s.1": 2}},
         "total": 2,
         "ts": "<ts>",
         "type": "io.nats.jetstream.api.v1.stream_info_response"},
}


@scenario()
def test_plumbing(js, rec):
    rec("info, no body", js.api("INFO"))
    rec("info, body", js.api("INFO", "{}"))
    rec("info, text", js.api("INFO", "what?"))
    rec("level too high", js.api("INFO", headers={"Nats-Required-Api-Level": "99"}))
    rec("level as text", js.api("INFO", headers={"Nats-Required-Api-Level": "x"}))
    rec("level 0", js.api("INFO", headers={"Nats-Required-Api-Level": "0"}))
    rec("level at create", js.api("STREAM.CREATE.S", {"name": "S"}, headers={"Nats-Required-Api-Level": "100"}))
    rec("unknown subject", js.silent("NOPE"))
    rec("unknown stream verb", js.silent("STREAM.NOPE.S"))
    rec("create without name token", js.silent("STREAM.CREATE"))
    rec("create with two tokens", js.silent("STREAM.CREATE.A.B", {"name": "A"}))
    rec("direct get of no stream", js.api("DIRECT.GET.S", {"seq": 1}))
    rec("next of no stream", js.api("CONSUMER.MSG.NEXT.S.C"))
    rec("reset of no stream", js.silent("CONSUMER.RESET.S.C"))
    js.publish("$JS.API.STREAM.CREATE.QUIET", json.dumps({"name": "QUIET"}))
    jetstream.wait_for(lambda: js.raw("STREAM.NAMES")["total"] == 1)
    rec("create without reply took effect", js.api("STREAM.NAMES"))
    rec("request info does not harm", js.api("INFO", headers={"Nats-Request-Info": "{}"})["type"])
    rec("system requests of users: step down", js.silent("META.LEADER.STEPDOWN"))
    rec("system requests of users: remove", js.silent("SERVER.REMOVE", {"peer": "x"}))
    rec("system requests of users: purge", js.silent("ACCOUNT.PURGE.$G"))
    rec("domain that is not", js.api("INFO", prefix="$JS.hub.API."))


@scenario()
def test_bad_json(js, rec):
    js.stream("S")
    js.consumer("S", "C")
    bodies = (("empty", ""), ("text", "what?"), ("number", "7"), ("array", "[]"), ("object", "{}"), ("cut", '{"name":"S"'),
              ("unknown field", '{"nope":1}'), ("wrong type", '{"offset":"a","name":7,"seq":"x","config":1}'),
              ("trailing", "{} x"), ("null", "null"))
    for subject in ("STREAM.CREATE.S", "STREAM.UPDATE.S", "STREAM.NAMES", "STREAM.LIST", "STREAM.INFO.S", "STREAM.PURGE.S",
                    "STREAM.MSG.GET.S", "STREAM.MSG.DELETE.S", "CONSUMER.CREATE.S", "CONSUMER.CREATE.S.C",
                    "CONSUMER.DURABLE.CREATE.S.C", "CONSUMER.NAMES.S", "CONSUMER.LIST.S", "CONSUMER.INFO.S.C",
                    "CONSUMER.PAUSE.S.C", "CONSUMER.UNPIN.S.C", "CONSUMER.RESET.S.C", "STREAM.SNAPSHOT.S", "STREAM.RESTORE.X"):
        for label, body in bodies:
            answer = js.api(subject, body)
            if isinstance(answer, dict) and "error" not in answer:
                answer = "no error: " + answer.get("type", "?")
            rec("%s, %s" % (subject, label), answer)


@scenario()
def test_unknown_things(js, rec):
    for subject in ("STREAM.INFO.X", "STREAM.UPDATE.X", "STREAM.DELETE.X", "STREAM.PURGE.X", "STREAM.MSG.GET.X",
                    "STREAM.MSG.DELETE.X", "STREAM.SNAPSHOT.X", "STREAM.LEADER.STEPDOWN.X", "STREAM.PEER.REMOVE.X",
                    "CONSUMER.CREATE.X.C", "CONSUMER.DURABLE.CREATE.X.C", "CONSUMER.CREATE.X", "CONSUMER.NAMES.X",
                    "CONSUMER.LIST.X", "CONSUMER.INFO.X.C", "CONSUMER.DELETE.X.C", "CONSUMER.PAUSE.X.C",
                    "CONSUMER.LEADER.STEPDOWN.X.C"):
        body = {"STREAM.UPDATE.X": {"name": "X"}, "STREAM.MSG.GET.X": {"seq": 1}, "STREAM.MSG.DELETE.X": {"seq": 1},
                "STREAM.SNAPSHOT.X": {"deliver_subject": "d"}, "STREAM.PEER.REMOVE.X": {"peer": "p"},
                "CONSUMER.CREATE.X.C": {"stream_name": "X", "config": {"name": "C"}},
                "CONSUMER.DURABLE.CREATE.X.C": {"stream_name": "X", "config": {"durable_name": "C"}},
                "CONSUMER.CREATE.X": {"stream_name": "X", "config": {}}, "CONSUMER.UNPIN.X.C": {"group": "A"}}.get(subject, b"")
        rec(subject, js.api(subject, body))
    js.stream("S")
    for subject in ("CONSUMER.INFO.S.C", "CONSUMER.DELETE.S.C", "CONSUMER.PAUSE.S.C", "CONSUMER.MSG.NEXT.S.C",
                    "STREAM.LEADER.STEPDOWN.S", "CONSUMER.LEADER.STEPDOWN.S.C"):
        rec("S: " + subject, js.api(subject))
    rec("S: unpin", js.api("CONSUMER.UNPIN.S.C", {"group": "A"}))
    rec("S: peer remove", js.api("STREAM.PEER.REMOVE.S", {"peer": "p"}))
    rec("S: cancel move", js.api("STREAM.CANCEL_MOVE.S"))
    rec("S: reset", js.silent("CONSUMER.RESET.S.C"))
    for subject in ("STREAM.DELETE.S", "CONSUMER.INFO.S.C", "CONSUMER.DELETE.S.C"):
        for label, body in (("text", "x"), ("object with member", '{"a":1}'), ("array", "[1]"), ("blank", " ")):
            rec("%s with %s" % (subject, label), js.api(subject, body))


@scenario("strict: false")
def test_lenient(js, rec):
    rec("create", js.api("STREAM.CREATE.S", {"name": "S", "nope": 1}))
    rec("names", js.api("STREAM.NAMES", {"nope": 1}))
    rec("consumer", js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "nope": 1, "config": {"durable_name": "C", "what": 2}}))
    rec("wrong type", js.api("STREAM.NAMES", {"offset": "x"}))


@scenario("domain: hub")
def test_domain(js, rec):
    rec("info", js.api("INFO"))
    rec("info by domain", js.api("INFO", prefix="$JS.hub.API."))
    rec("create", js.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], "allow_direct": True}))
    rec("stream info by domain", js.api("STREAM.INFO.S", prefix="$JS.hub.API."))
    rec("publish", js.store("s.x", "m", {"Nats-Msg-Id": "a"}))
    rec("publish again", js.store("s.x", "m", {"Nats-Msg-Id": "a"}))
    rec("consumer by domain", js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer_config({})},
                                     prefix="$JS.hub.API."))
    rec("next by domain", [one.record(True) for one in js.collect(js.begin("S", "C", "1", None, "$JS.hub.API."), 1)])
    rec("direct by domain", js.request("$JS.hub.API.DIRECT.GET.S.s.x").record())
    rec("other domain", js.api("INFO", prefix="$JS.spoke.API."))


@scenario("max_mem: 1MB, max_file: 1MB")
def test_server_limits(js, rec):
    rec("file, too much", js.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 2_000_000}))
    rec("memory, too much", js.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 2_000_000, "storage": "memory"}))
    rec("half", js.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 600_000}))
    rec("second half", js.api("STREAM.CREATE.T", {"name": "T", "max_bytes": 600_000}))
    rec("info", js.api("INFO"))
    rec("update to all", js.api("STREAM.UPDATE.S", {"name": "S", "max_bytes": 1_040_000}))
    rec("update above", js.api("STREAM.UPDATE.S", {"name": "S", "max_bytes": 1_100_000}))
    js.raw("STREAM.DELETE.S")
    js.stream("M", storage="memory")
    body = "x" * 200_000
    rec("fill memory", [js.store("m.x", body) for _ in range(7)])
    rec("memory state", js.state("M"))
    js.stream("F")
    rec("fill file", [js.store("f.x", body) for _ in range(7)])


@scenario("limits { max_ack_pending: 50, max_request_batch: 20, duplicate_window: 10s }")
def test_server_asset_limits(js, rec):
    rec("window lowered", js.api("STREAM.CREATE.S", {"name": "S"})["config"])
    rec("window above", js.api("STREAM.CREATE.T", {"name": "T", "duplicate_window": 20 * S}))
    rec("window, pedantic", js.api("STREAM.CREATE.T", {"name": "T", "pedantic": True}))
    rec("pending lowered", js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer_config({})}))
    rec("pending above", js.api("CONSUMER.CREATE.S.D", {"stream_name": "S", "config": consumer_config({
        "durable_name": "D", "max_ack_pending": 60})}))
    rec("batch above", js.api("CONSUMER.CREATE.S.D", {"stream_name": "S", "config": consumer_config({
        "durable_name": "D", "max_batch": 60})}))
    rec("batch, pedantic", js.api("CONSUMER.CREATE.S.D", {"stream_name": "S", "pedantic": True, "config": consumer_config({
        "durable_name": "D"})}))


ACCOUNTS = """accounts {
  A { users: [{ user: a, password: a }], jetstream: { max_mem: 1MB, max_file: 1MB, max_streams: 2, max_consumers: 2,
      max_ack_pending: 100 } }
  B { users: [{ user: b, password: b }], jetstream: { max_bytes_required: true, memory_max_stream_bytes: 1000,
      disk_max_stream_bytes: 2000 } }
  N { users: [{ user: n, password: n }] }
  $SYS { users: [{ user: sys, password: sys }] }
}
no_auth_user: a
"""


@scenario("", ACCOUNTS)
def test_accounts(js, rec, running):
    rec("A: info", js.api("INFO"))
    rec("A: one", js.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 500_000}))
    rec("A: reservation", js.api("STREAM.CREATE.T", {"name": "T", "max_bytes": 600_000}))
    rec("A: memory reservation", js.api("STREAM.CREATE.T", {"name": "T", "max_bytes": 1_100_000, "storage": "memory"}))
    rec("A: two", js.api("STREAM.CREATE.T", {"name": "T"}))
    rec("A: three", js.api("STREAM.CREATE.U", {"name": "U"}))
    rec("A: reserved", js.api("INFO"))
    rec("A: max consumers above", js.api("STREAM.UPDATE.T", {"name": "T", "max_consumers": 9}))
    for name in ("x", "y", "z"):
        rec("A: consumer " + name, js.api("CONSUMER.CREATE.S." + name, {"stream_name": "S", "config": {
            "durable_name": name, "ack_policy": "explicit"}}))
    rec("A: pending above", js.api("CONSUMER.CREATE.T.p", {"stream_name": "T", "config": {
        "durable_name": "p", "ack_policy": "explicit", "max_ack_pending": 101}}))
    body = "x" * 150_000
    rec("A: fill", [js.store("T", body) for _ in range(8)])
    with jetstream.Js(running, user="b") as b:
        rec("B: info", b.api("INFO"))
        rec("B: names, its own", b.api("STREAM.NAMES"))
        rec("B: no bytes", b.api("STREAM.CREATE.S", {"name": "S"}))
        rec("B: too much on disk", b.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 2001}))
        rec("B: too much in memory", b.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 1001, "storage": "memory"}))
        rec("B: enough", b.api("STREAM.CREATE.S", {"name": "S", "max_bytes": 1000, "storage": "memory"}))
        rec("B: update without", b.api("STREAM.UPDATE.S", {"name": "S", "storage": "memory"}))
    with jetstream.Js(running, user="n") as n:
        rec("N: info", n.api("INFO"))
        rec("N: create", n.api("STREAM.CREATE.S", {"name": "S"}))
        rec("N: names", n.api("STREAM.NAMES"))
        rec("N: direct", n.api("DIRECT.GET.S", {"seq": 1}))
    with jetstream.Js(running, user="sys") as admin:
        rec("SYS: info", admin.api("INFO"))
        rec("SYS: names", admin.api("STREAM.NAMES"))
        rec("SYS: step down", admin.silent("META.LEADER.STEPDOWN"))
        rec("SYS: remove", admin.silent("SERVER.REMOVE", {"peer": "x"}))
        rec("SYS: purge of none", admin.api("ACCOUNT.PURGE.NOPE"))
        rec("SYS: purge", admin.api("ACCOUNT.PURGE.A"))
        jetstream.wait_for(lambda: js.raw("STREAM.NAMES")["total"] == 0)
        rec("A: names after the purge", js.api("STREAM.NAMES"))


@scenario()
def test_after_restart(js, rec, running):
    """What streams and consumers look like on the other side of SIGKILL."""
    js.stream("S", max_msgs_per_subject=3, metadata={"a": "b"}, allow_direct=True)
    js.stream("M", storage="memory")
    js.stream("W", retention="workqueue")
    js.stream("GONE")
    for i in range(10):
        js.store("s.%d" % (i % 2), "message %d" % i, {"Nats-Msg-Id": "id%d" % i})
        js.store("w.x", "work %d" % i)
    js.store("m.x", "memory")
    js.raw("STREAM.DELETE.GONE")
    js.raw("STREAM.MSG.DELETE.S", {"seq": 8})
    js.consumer("S", "C", filter_subject="s.1", max_deliver=5, ack_wait=None)
    js.consumer("W", "Q")
    js.consumer("S", "P", pause_until="2060-01-01T00:00:00Z", ack_wait=None)
    for one in js.fetch("W", "Q", {"batch": 4, "expires": LONG}, 4):
        js.request(one.reply, "+ACK")
    for one in js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)[:1]:
        js.request(one.reply, "+ACK")
    js.linger(0.3)
    jetstream.restart(running)
    with jetstream.Js(running) as again:
        rec("names", again.api("STREAM.NAMES"))
        rec("S", again.api("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"}))
        rec("W", again.state("W"))
        rec("C", again.api("CONSUMER.INFO.S.C")["config"])
        rec("P", again.api("CONSUMER.INFO.S.P"))
        rec("Q", {key: again.about("W", "Q")[key] for key in ("ack_floor", "num_ack_pending", "num_pending")})
        rec("duplicate", again.store("s.1", "again", {"Nats-Msg-Id": "id9"}))
        rec("next", again.store("s.1", "new"))
        rec("messages", [again.message("S", seq) for seq in range(4, 13)])


def at_once(js, *requests):
    """The error codes of requests that are sent in one write. nats-server, which works on them beside each other, gets one after the
    other."""
    codes = []
    for group in [requests] if js.running.ringbus else [[one] for one in requests]:
        inboxes = [js.inbox() for _ in group]
        js.send(b"".join(b"PUB $JS.API.%s %s %d\r\n%s\r\n" % (subject.encode(), inbox.encode(), len(body), body.encode())
                         for inbox, subject, body in ((inbox, subject, json.dumps(doc)) for inbox, (subject, doc) in zip(inboxes, group))))
        for inbox in inboxes:
            found = js.collect(inbox, 1)
            codes.append(json.loads(found[0].body).get("error", {}).get("err_code", "ok") if found and found[0].body else "no answer")
    return codes


@scenario("", """accounts { A { jetstream { max_file: 1000000, max_streams: 6 }, users: [{ user: a, password: a }] } }
no_auth_user: a""")
def test_requests_at_once(js, rec):
    """Requests that come in one write are answered as if each waited for the one before."""
    def update(name, *subjects, **more):
        return "STREAM.UPDATE." + name, {"name": name, "subjects": subjects, **more}

    def create(name, *subjects, **more):
        return "STREAM.CREATE." + name, {"name": name, "subjects": subjects, **more}

    def consumer(stream, name, **more):
        return "CONSUMER.CREATE.%s.%s" % (stream, name), {"stream_name": stream, "config": {
            "durable_name": name, "ack_policy": "explicit", **more}}

    for name in "ABC":
        js.stream(name)
    rec("two updates to one subject", at_once(js, update("A", "x"), update("B", "x")))
    rec("an update and a new stream", at_once(js, update("B", "y"), create("D", "y")))
    rec("a new stream and an update", at_once(js, create("D", "z"), update("C", "z")))
    rec("a subject that was given up", at_once(js, update("A", "a"), update("B", "x"), create("E", "y")))
    rec("room for bytes", at_once(js, update("A", "a", max_bytes=600000), update("B", "x", max_bytes=600000)))
    rec("room that was given up", at_once(js, update("A", "a", max_bytes=1000), update("B", "x", max_bytes=600000)))
    rec("two updates of one stream", at_once(js, update("C", "c", sealed=True), update("C", "c")))
    rec("the same name", at_once(js, create("F", "f"), create("F", "f"), create("F", "ff"), create("G", "g")))
    rec("deleted and made", at_once(js, ("STREAM.DELETE.F", {}), create("F", "ff")))
    js.raw("STREAM.DELETE.F")
    rec("subjects", [js.raw("STREAM.INFO." + name).get("config", {}).get("subjects") for name in "ABCDEFG"])
    js.raw("STREAM.CREATE.W", {"name": "W", "subjects": ["w.>"], "retention": "workqueue", "max_consumers": 2})
    rec("consumers of a work queue", at_once(js, consumer("W", "a", filter_subject="w.a"), consumer("W", "b", filter_subject="w.*"), consumer("W", "c")))
    rec("as many as there may be", at_once(js, consumer("W", "d", filter_subject="w.d"), consumer("W", "e", filter_subject="w.e"),
                                           ("CONSUMER.DELETE.W.a", {}), consumer("W", "f", filter_subject="w.a")))
    rec("one consumer", at_once(js, consumer("A", "a"), consumer("A", "a"), consumer("A", "a", ack_policy="none")))
    rec("a consumer, deleted and made", at_once(js, ("CONSUMER.DELETE.A.a", {}), consumer("A", "a", ack_policy="none")))
    rec("a limit and a consumer", at_once(js, update("B", "x", consumer_limits={"max_ack_pending": 5}), consumer("B", "b", max_ack_pending=6)))
    rec("a consumer and a limit", at_once(js, consumer("D", "d", max_ack_pending=6), update("D", "z", consumer_limits={"max_ack_pending": 5})))
