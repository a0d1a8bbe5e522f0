"""JetStream between accounts, compared with nats-server: limits of an account, a domain, the API of one account used from another,
users who may do only a part.
"""

from harness import jetstream
from harness.jetstream import LONG, Js, scenario

ACCOUNTS = """system_account: SYS
accounts {
  SYS { users: [{user: sys, password: p}] }
  HUB {
    jetstream { max_mem: 1M, max_file: 4K, max_streams: 3, max_consumers: 2, max_ack_pending: 10 }
    users: [{user: hub, password: p}]
    exports: [{service: "$JS.API.>"}, {service: "$JS.ACK.>"}, {service: "orders.>"}]
  }
  APP {
    users: [{user: app, password: p}]
    imports: [{service: {account: HUB, subject: "$JS.API.>"}, to: "HUB.API.>"},
              {service: {account: HUB, subject: "$JS.ACK.>"}}, {service: {account: HUB, subject: "orders.>"}}]
  }
  PART {
    jetstream: enabled
    users: [{user: all, password: p},
            {user: reader, password: p, permissions: {
              publish: ["$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.DIRECT.GET.>"], subscribe: "_INBOX.>"}},
            {user: worker, password: p, permissions: {
              publish: ["$JS.API.CONSUMER.MSG.NEXT.S.C", "$JS.ACK.S.C.>"], subscribe: "_INBOX.>"}}]
  }
}
"""


def user(name):
    return {"user": name, "pass": "p"}


@scenario("domain: hub", ACCOUNTS, login=user("hub"))
def test_limits(js, rec):
    rec("info", [js.api("INFO"), js.api("INFO", prefix="$JS.hub.API."), js.api("INFO", prefix="$JS.x.API.")])
    rec("streams", [js.api("STREAM.CREATE." + name, {"name": name, "subjects": ["orders." + name]}).get("error") for name in "ABCD"])
    rec("max_bytes", js.api("STREAM.UPDATE.A", {"name": "A", "subjects": ["orders.A"], "max_bytes": 100000}))
    rec("messages", [js.store("orders.A", "x" * 1000) for _ in range(5)])
    js.raw("STREAM.DELETE.C")
    rec("memory", js.api("STREAM.CREATE.M", {"name": "M", "storage": "memory", "max_bytes": 2000000}))
    rec("consumers", [js.api("CONSUMER.CREATE.A." + name, {"stream_name": "A", "config": {
        "durable_name": name, "ack_policy": "explicit", "max_ack_pending": pending}}).get("error")
                      for name, pending in (("x", 0), ("y", 11), ("y", 10), ("z", 0))])
    rec("info in the end", js.api("INFO"))


@scenario("", """accounts { A { jetstream: { max_mem: 1000, max_file: 1000, max_streams: 4, max_consumers: 3 }, users: [{user: a, password: p}] } }
no_auth_user: a
""")
def test_reserved(js, rec):
    """What is reserved is gone for others, limited or not; in which order limits and mistakes are told."""
    made = [("all", {"max_bytes": 1000}), ("nothing left", {}), ("nothing left, one", {"max_bytes": 1}), ("memory", {"storage": "memory"}),
            ("memory reserved", {"storage": "memory", "max_bytes": 1000}), ("too many consumers", {"max_consumers": 4}),
            ("too many consumers and a bad subject", {"max_consumers": 4, "subjects": ["a..b"]})]
    for number, (label, config) in enumerate(made):
        name = "S%d" % number
        rec(label, js.api("STREAM.CREATE." + name, {"name": name, **config}).get("error"))
    rec("the same again", js.api("STREAM.CREATE.S0", {"name": "S0", "max_bytes": 1000}).get("error"))
    rec("update, as it is", js.api("STREAM.UPDATE.S0", {"name": "S0", "max_bytes": 1000}).get("error"))
    rec("update, more", js.api("STREAM.UPDATE.S0", {"name": "S0", "max_bytes": 1001}).get("error"))
    rec("update, consumers", js.api("STREAM.UPDATE.S0", {"name": "S0", "max_bytes": 1000, "max_consumers": 4}).get("error"))
    rec("update, no limit", js.api("STREAM.UPDATE.S0", {"name": "S0"}).get("error"))
    rec("one more", js.api("STREAM.CREATE.T", {"name": "T"}).get("error"))
    rec("names", js.api("STREAM.NAMES"))
    rec("streams", [js.api("STREAM.CREATE." + name, {"name": name}).get("error") for name in ("U", "V", "W", "U", "S0")])
    rec("too many and a bad subject", js.api("STREAM.CREATE.W", {"name": "W", "subjects": ["a..b"]}).get("error"))
    rec("info", js.api("INFO"))


@scenario("domain: hub", ACCOUNTS, login=user("hub"))
def test_imported(js, rec, running):
    js.stream("A", subjects=["orders.>"])
    js.consumer("A", "x")
    with Js(running, **user("app")) as app:
        rec("own", app.api("INFO"))
        for request, body in (("INFO", b""), ("STREAM.NAMES", b""), ("STREAM.INFO.A", b""), ("STREAM.MSG.GET.A", {"seq": 1})):
            rec(request, app.api(request, body, prefix="HUB.API."))
        rec("publish", app.store("orders.1", "from there"))
        pull = app.begin("A", "x", {"batch": 1, "expires": LONG}, prefix="HUB.API.")
        got = app.collect(pull, 1)
        rec("pull", [one.record() for one in got])
        rec("ack", app.request(got[0].reply, "+ACK").record())
    rec("consumer", js.about("A", "x"))


@scenario("", ACCOUNTS, login=user("all"))
def test_permitted(js, rec, running):
    js.stream("S", allow_direct=True)
    js.consumer("S", "C")
    js.store("s.1", "x")
    with Js(running, **user("reader")) as reader:
        rec("reader", [reader.api("INFO")["streams"], reader.api("STREAM.NAMES"), reader.api("DIRECT.GET.S.s.1")])
        rec("reader creates", reader.silent("STREAM.CREATE.X", {"name": "X"}))
        rec("reader publishes", reader.store("s.1", "z", silent=True))
        rec("reader is told", [one.decode() for one in reader.got])
    with Js(running, **user("worker")) as worker:
        got = worker.fetch("S", "C", {"batch": 1})
        rec("worker", [got[0].record(), worker.request(got[0].reply, "+ACK").record()])
        inbox = worker.inbox()
        worker.publish("$JS.API.CONSUMER.INFO.S.C", reply=inbox)
        refusal = worker.take(lambda one: isinstance(one, bytes) and b"Permissions Violation" in one)
        worker.fetch("S", "C", {"no_wait": True}) # the only marker that it may send
        rec("worker looks", jetstream.records(worker.came(inbox)) or refusal and "nothing came")
    rec("consumer", js.about("S", "C"))
