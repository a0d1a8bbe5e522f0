"""Who may name a stream for dead letters (docs/jetstream.md): users, importers, leaf nodes and MQTT clients, through each server."""

import json

import pytest

from harness import mqtt_servers
from harness.checks import until
from harness.clusters import LOST
from harness.js_servers import ask
from harness.leaves import block, cluster, remote, url
from harness.sites import Site

API = ["$JS.%sAPI.%s" % (domain, path) for domain in ("", "hub.")
       for path in ("CONSUMER.CREATE.JOBS.>", "CONSUMER.DURABLE.CREATE.JOBS.*", "STREAM.RESTORE.JOBS", "STREAM.DEAD_LETTER.DEAD")]
ACCOUNTS = """accounts {
  A { jetstream: enabled, exports: [{ service: "$JS.API.>" }]
      users: [{ user: a, password: a }, { user: allow, password: allow, permissions: { publish: %s } }
              { user: deny, password: deny, permissions: { publish: { deny: "$JS.API.STREAM.*.AUDIT" } } }] }
  B { users: [{ user: b, password: b }], imports: %s }
  C { users: [{ user: c, password: c, permissions: { publish: "make.>" } }]
      imports: [{ service: { account: A, subject: "$JS.API.CONSUMER.CREATE.>" }, to: "make.>" }
                { service: { account: A, subject: "$JS.API.STREAM.>" }, to: "streams.>" }] }
}
""" % (json.dumps([*API, "$JS.SNAPSHOT.>"]),
       json.dumps([{"service": {"account": "A", "subject": one}, "to": one.replace("$JS.API", "there")} for one in API[:4]]))
DENIED = "needs the permission to publish to $JS.API.STREAM.DEAD_LETTER."


def document(name, stream):
    return json.dumps({"stream_name": "JOBS", "config": {"durable_name": name, "ack_policy": "explicit",
                                                         "metadata": {"ringbus.dead_letter_stream": stream}}})


def is_permitted(js, subject, body):
    def answer():
        found = js.raw(subject, body, prefix="", seconds=LOST)
        assert "'config'" in str(found) or DENIED in str(found), "%s: %s" % (subject, found)
        return found
    return "config" in until(subject, answer)


def check_creates(js, prefix):
    audit = document("new", "AUDIT")
    for name, body, wanted in (("own", document("own", "DEAD"), True), ("old", document("old", "AUDIT"), True),
                               ("own", document("own", "AUDIT"), False), ("new", audit, False),
                               ("new", audit.replace("dead_", "\\u0064ead_"), False), ("new", audit.replace("AUDIT", "\\u0041UDIT"), False),
                               ("new", audit.replace('{"ringbus', '{"ringbus.dead_letter_stream": "DEAD", "ringbus'), False)):
        for path in ("CONSUMER.CREATE.JOBS.", "CONSUMER.DURABLE.CREATE.JOBS."):
            assert is_permitted(js, prefix + path + name, body) == wanted, "%s%s: %s" % (prefix, path, body)


def check_restore(admin, js):
    sid = admin.subscribe("chunks")
    stream = ask(admin, "STREAM.SNAPSHOT.JOBS", {"deliver_subject": "chunks"})
    chunks = admin.collect(sid, 100, last=lambda one: not one.body)
    ask(admin, "STREAM.DELETE.JOBS")
    subject = ask(js, "STREAM.RESTORE.JOBS", {"config": stream["config"], "state": stream["state"]})["deliver_subject"]
    assert any(DENIED.encode() in js.request(subject, chunk.body).body for chunk in chunks), "a backup has brought the consumer in"


def check_renamed(js):
    """The account imports every letter's subject, and the user has the right to none."""
    assert not is_permitted(js, "make.JOBS.new", document("new", "AUDIT")), "a renamed request names a new stream"
    assert is_permitted(js, "make.JOBS.old", document("old", "AUDIT")), "a renamed request cannot keep the stream"


def check_ordinary(js):
    """The guard changes no message that cannot be a request for a restore."""
    sid = js.subscribe("log.>")
    for subject, reply in (("log.STREAM.RESTORE.JOBS", ""), ("log.STREAM.RESTORE.JOBS.done", "answer")):
        js.publish(subject, "{}", reply=reply)
    got = js.collect(sid, 2)
    assert len(got) == 2 and not any(one.headers for one in got), "the subscriber got %r" % got


@pytest.mark.parametrize("count", [1, 2])
def test_rights(binary, count):
    with Site(2 * count) as site:
        hubs = [site.node(binary, "n%d" % at, 'jetstream { store_dir: "%s/%d", domain: hub }\n' % (site.folder, at) + block(site.ports[at]) +
                          (cluster("C", site.ports[count:], at) if count > 1 else ""), ACCOUNTS) for at in range(count)]
        edge = site.node(binary, "edge", block(remotes=[remote(url(site.ports[0], "allow:allow"))]))
        admin = site.js(hubs[0], "a")
        ask(admin, "STREAM.CREATE.JOBS", {"name": "JOBS"})
        ask(admin, "CONSUMER.CREATE.JOBS.old", document("old", "AUDIT"))
        ways = [(hub, user, prefix) for hub in hubs for user, prefix in (("allow", "$JS.API."), ("deny", "$JS.API."), ("b", "there."))]
        for node, user, prefix in (*ways, (edge, "a", "$JS.hub.API.")):
            check_creates(site.js(node, user), prefix)
            ask(admin, "CONSUMER.CREATE.JOBS.own", document("own", "OTHER"))
        check_renamed(site.js(hubs[-1], "c"))
        check_ordinary(site.js(hubs[0], "deny"))
        check_restore(admin, site.js(hubs[0], "allow"))


def test_mqtt(binary):
    """A publish and a will, which the server sends when the client's connection is gone."""
    with mqtt_servers.Stage(binary, None, 5) as stage:
        stage.serve(ACCOUNTS)
        admin, login = stage.nats("a"), mqtt_servers.login("deny")
        ask(admin, "STREAM.CREATE.JOBS", {"name": "JOBS"})
        sid = admin.subscribe("answer")
        request = {"topic": "$JS/API/CONSUMER/CREATE/JOBS/new", "payload": document("new", "AUDIT"), "response_topic": "answer"}
        for send in (lambda: stage.client(**login).publish(**request), lambda: stage.client(will=request, **login).close()):
            send()
            answer = mqtt_servers.hear(admin, sid).body.decode()
            assert DENIED in answer
