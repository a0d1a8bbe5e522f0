"""What nats-server's security advisories were about in JetStream, tried on a server (docs/internals/advisories.md).

As advisories.py, which has what concerns the rest.
"""

import itertools
import json
import os
import re
import tempfile

from harness import old_archive, timing
from harness.probes import alive, collect, login, start

NUMBERS = itertools.count(100)
NO_RESPONDERS = ',"no_responders":true'


def config_with(folder, rest):
    return 'jetstream { store_dir: "%s/store" }\n%s' % (folder, rest)


def ask(client, subject, body="", silent=False):
    """The first answer to a request, parsed when it is a document. `silent`: None, unless one comes before that to a later request."""
    body = json.dumps(body).encode() if isinstance(body, (dict, list)) else body
    body = body.encode() if isinstance(body, str) else body
    inbox = next(NUMBERS)
    marker = next(NUMBERS) if silent else inbox
    client.send(b"SUB _INBOX.%d %d\r\nPUB %s _INBOX.%d %d\r\n%s\r\n" % (inbox, inbox, subject.encode(), inbox, len(body), body))
    if silent:
        client.send(b"SUB _INBOX.%d %d\r\nPUB $JS.API.STREAM.NAMES _INBOX.%d 0\r\n\r\n" % (marker, marker, marker))
    answers = {}

    def is_answered():
        for one in collect(client):
            found = re.match(rb"H?MSG \S+ (\d+) ", one)
            if found:
                answers.setdefault(int(found.group(1)), one.split(b"\r\n", 1)[1])
        return marker in answers
    assert timing.until(is_answered), "no answer to " + subject
    text = answers.get(inbox)
    if text and text.startswith(b"NATS/1.0\r\nRingbus-Why:"):
        text = text.partition(b"\r\n\r\n")[2]
    return json.loads(text) if text and text.startswith(b"{") else text


def api(client, subject, body="", silent=False):
    return ask(client, "$JS.API." + subject, body, silent)


def make(client, name, subjects, messages=3, **config):
    """A stream with messages and a consumer; made again when it is gone."""
    api(client, "STREAM.DELETE." + name)
    answer = api(client, "STREAM.CREATE." + name, {"name": name, "subjects": subjects, **config})
    assert "config" in answer, "stream %s: %r" % (name, answer)
    for _ in range(messages):
        ask(client, subjects[0].replace("*", "x").replace(">", "x"), "precious")


def messages_of(client, name):
    return api(client, "STREAM.INFO." + name).get("state", {}).get("messages")


# --- whose assets --------------------------------------------------------------------------------

def test_others_streams_are_not_there(binary):
    """2025-01: every request about a stream of another account, which must stay as it is."""
    accounts = """
accounts {
  A { jetstream: enabled, users: [{ user: a, password: a }] }
  B { jetstream: enabled, users: [{ user: b, password: b }] }
}
"""
    create = {"stream_name": "S", "config": {"durable_name": "c", "ack_policy": "explicit"}}
    requests = [("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.*"], "max_msgs": 1}),
                ("STREAM.DELETE.S", ""), ("STREAM.PURGE.S", ""), ("STREAM.INFO.S", ""),
                ("STREAM.MSG.GET.S", {"seq": 1}), ("STREAM.MSG.DELETE.S", {"seq": 1}),
                ("STREAM.SNAPSHOT.S", {"deliver_subject": "x"}), ("STREAM.LEADER.STEPDOWN.S", ""),
                ("STREAM.PEER.REMOVE.S", {"peer": "x"}), ("CONSUMER.CREATE.S.c", create),
                ("CONSUMER.DURABLE.CREATE.S.c", create), ("CONSUMER.INFO.S.c", ""),
                ("CONSUMER.DELETE.S.c", ""), ("CONSUMER.PAUSE.S.c", {"pause_until": "2099-01-01T00:00:00Z"}),
                ("CONSUMER.UNPIN.S.c", {"group": "g"}), ("CONSUMER.RESET.S.c", ""), ("CONSUMER.LIST.S", ""),
                ("CONSUMER.NAMES.S", ""), ("CONSUMER.LEADER.STEPDOWN.S.c", ""), ("CONSUMER.MSG.NEXT.S.c", ""),
                ("DIRECT.GET.S", {"seq": 1}), ("DIRECT.GET.S.s.x", ""), ("ACCOUNT.PURGE.A", ""),
                ("ACCOUNT.STREAM.MOVE.A.S", ""), ("META.LEADER.STEPDOWN", ""), ("SERVER.REMOVE", {"peer": "x"})]
    with tempfile.TemporaryDirectory() as store, start(binary, config_with(store, accounts)) as server, \
            login(server, "a") as owner, login(server, "b") as other:
        make(owner, "S", ["s.*"], allow_direct=True)
        api(owner, "CONSUMER.CREATE.S.c", create)
        before = [api(owner, subject) for subject in ("STREAM.INFO.S", "CONSUMER.INFO.S.c")]
        for subject, body in requests:
            answer = api(other, subject, body, silent=True)
            refused = answer is None or b"503" in answer if not isinstance(answer, dict) else "error" in answer
            assert refused, "%s of another account: %r" % (subject, answer)
        after = [api(owner, subject) for subject in ("STREAM.INFO.S", "CONSUMER.INFO.S.c")]
        for was, now in zip(before, after):
            for member in ("config", "state", "delivered", "num_pending", "paused"):
                assert was.get(member) == now.get(member), "%s changed: %r" % (member, now.get(member))
        for subject in ("STREAM.NAMES", "STREAM.LIST"):
            assert not api(other, subject)["streams"], "%s shows another account's" % subject


def restore(client, name, config, archive):
    """The last answer of a restore of `name` with this configuration, or that which refused it."""
    begun = api(client, "STREAM.RESTORE." + name, {"config": config, "state": {}})
    if "deliver_subject" not in begun or begun.get("error"):
        return begun
    for at in range(0, len(archive), 65536):
        ask(client, begun["deliver_subject"], archive[at:at + 65536])
    return ask(client, begun["deliver_subject"], "")


def config_of(name, subjects):
    return {"name": name, "subjects": subjects, "retention": "limits", "max_consumers": -1, "max_msgs": -1, "max_bytes": -1,
            "max_age": 0, "max_msgs_per_subject": -1, "max_msg_size": -1, "discard": "old", "storage": "file",
            "num_replicas": 1, "duplicate_window": 120_000_000_000, "metadata": {"_nats.req.level": "0"}}


def archive_of(name, subjects):
    archive = old_archive.Archive(name, config_of(name, subjects))
    archive.message(1, 1_700_000_000_000_000_000, subjects[0], b"restored")
    archive.next_block()
    return archive


def test_restores_stay_with_their_name(binary):
    """2026-12: who may restore one stream restores no other, whatever the request and the archive say."""
    users = """
accounts { A { jetstream: enabled, users: [
  { user: a, password: a }
  { user: r, password: r, permissions: {
      publish: { allow: ["$JS.API.STREAM.RESTORE.MINE", "$JS.SNAPSHOT.RESTORE.>"] } } } ] } }
"""
    with tempfile.TemporaryDirectory() as store, start(binary, config_with(store, users)) as server, \
            login(server, "a") as owner, login(server, "r", NO_RESPONDERS) as restorer:
        make(owner, "KEPT", ["kept"])
        for inside in ("MINE", "GONE", "KEPT"):
            for named in ("GONE", "KEPT", "MINE"):
                api(owner, "STREAM.DELETE.MINE")
                restore(restorer, "MINE", config_of(named, ["restored"]), archive_of(inside, ["restored"]).bytes())
                names = api(owner, "STREAM.NAMES")["streams"]
                assert "GONE" not in names, "a restore of MINE made GONE (%s in %s)" % (inside, named)
                assert messages_of(owner, "KEPT") == 3, "a restore of MINE changed KEPT (%s in %s)" % (inside, named)


# --- on behalf of others -------------------------------------------------------------------------

def test_answers_ask_nothing(binary):
    """Repaired in 2.15.3: a request named as the place of an answer or delivery was carried out by the server."""
    accounts = """
accounts {
  A {
    jetstream: enabled
    users: [
      { user: a, password: a }
      { user: r, password: r, permissions: {
          publish: { allow: ["$JS.API.CONSUMER.MSG.NEXT.>", "$JS.API.CONSUMER.CREATE.>", "$JS.API.DIRECT.GET.>",
                             "$JS.API.STREAM.INFO.>", "$JS.API.STREAM.SNAPSHOT.>", "$JS.ACK.>", "open.*", "svc"] }
          subscribe: { allow: ["_INBOX.>"] } } }
      { user: q, password: q, permissions: { publish: { allow: ["nothing"] }, allow_responses: true } }
    ]
    exports: [{ service: "$JS.API.>" }]
    imports: [{ service: { account: S, subject: svc } }]
  }
  S { users: [{ user: s, password: s }], exports: [{ service: svc }] }
  ALIAS { users: [{ user: x, password: x }], exports: [{ service: other }]
          imports: [{ service: { account: A, subject: "$JS.API.STREAM.DELETE.KEPT" }, to: "kill" }
                    { service: { account: S, subject: svc } }] }
}
"""
    deletes = ["$JS.API.STREAM.DELETE.KEPT", "$JS.API.STREAM.PURGE.KEPT", "$JS.hub.API.STREAM.DELETE.KEPT"]
    push = {"stream_name": "OPEN", "config": {"name": "p", "ack_policy": "none", "deliver_subject": "?"}}
    with tempfile.TemporaryDirectory() as store, start(binary, config_with(store, accounts)) as server, login(server, "a") as owner, \
            login(server, "r") as reader, login(server, "q") as answerer, login(server, "s") as service, \
            login(server, "x") as alias:
        make(owner, "OPEN", ["open.*"], allow_direct=True)
        api(owner, "CONSUMER.CREATE.OPEN.c", {"stream_name": "OPEN", "config": {"name": "c", "durable_name": "c",
                                                                                 "ack_policy": "explicit"}})

        def expect_kept(what):
            for client in (reader, service, alias):
                collect(client)
            ask(owner, "open.marker") # stored behind all that was begun before
            assert messages_of(owner, "KEPT") == 3, "%s was carried out" % what

        make(owner, "KEPT", ["kept"])
        service.send(b"SUB svc 1\r\n")
        service.expect_pong()
        for to in deletes:
            for subject, body in (("$JS.API.CONSUMER.MSG.NEXT.OPEN.c", b"1"), ("$JS.API.DIRECT.GET.OPEN", b'{"seq":1}'),
                                  ("$JS.API.STREAM.INFO.OPEN", b""), ("open.x", b"y"), ("svc", b"")):
                reader.send(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), to.encode(), len(body), body))
                said = b"".join(collect(reader))
                assert b"Permissions Violation for Publish with Reply of" in said, "%s to %s: %r" % (subject, to, said)
            expect_kept("an answer to " + to)
            push["config"]["deliver_subject"] = to
            refused = api(reader, "CONSUMER.CREATE.OPEN.p", push)
            assert refused.get("error", {}).get("err_code") == 10112, "a push consumer to %s: %r" % (to, refused)
            refused = api(reader, "STREAM.SNAPSHOT.OPEN", {"deliver_subject": to})
            assert refused.get("error", {}).get("err_code") == 10015, "a snapshot to %s: %r" % (to, refused)
            make(owner, "SENT", ["sent"], 0, republish={"src": "sent", "dest": to})
            ask(owner, "sent", "x")
            expect_kept("a republished message to " + to)

        # who may answer only, is given a request as reply subject by the server: a push consumer's acknowledgement stays possible
        answerer.send(b"SUB work 1\r\n")
        answerer.expect_pong()
        owner.send(b"PUB work _INBOX.w 1\r\nx\r\n")
        assert answerer.expect_message().body == b"x", "the request is damaged"
        answerer.send(b"PUB _INBOX.w 1\r\nx\r\nPUB $JS.API.STREAM.DELETE.KEPT 0\r\n\r\n")
        said = b"".join(collect(answerer))
        assert said.count(b"Permissions Violation") == 1, "an answer, and a request: %r" % said

        # under the name that an import gave to the request
        alias.send(b"PUB svc kill 1\r\nx\r\n")
        alias.expect_pong()
        request = timing.until(lambda: re.search(rb"MSG svc 1 (\S+) ", b"".join(collect(service))))
        assert request, "the service is not asked"
        service.send(b"PUB %s 1\r\nx\r\n" % request.group(1))
        service.expect_pong()
        expect_kept("an answer to an alias of a request")
        assert ask(alias, "kill").get("success"), "the alias does not work for requests that are meant"


# --- what the server keeps -----------------------------------------------------------------------

def test_archives_write_nowhere(binary):
    """CVE-2022-26652: names of an archive that lead out of the server's directory."""
    names = ["../../../../escaped", "msgs/../../../../escaped.blk", "obs/../../../../escaped/meta.inf", "%s/escaped",
             "obs/%s/escaped/meta.inf", "..", "msgs/..", "obs/../meta.inf", "\\..\\escaped"]
    with tempfile.TemporaryDirectory() as store, start(binary, config_with(store, "")) as server, login(server, "none", NO_RESPONDERS) as client:
        for at, name in enumerate(names):
            archive = archive_of("R%d" % at, ["r%d" % at])
            name = name % store if "%s" in name else name
            archive.file(name, b'{"escaped":true}')
            archive.consumer("../../../escaped", {"durable_name": "../../../escaped", "ack_policy": "explicit"}, (0, 0), (0, 0))
            restore(client, "R%d" % at, config_of("R%d" % at, ["r%d" % at]), archive.bytes())
            alive(server)
        server.stop() # nothing is written after this
        found = [os.path.join(where, one) for where, folders, files in os.walk(store) for one in folders + files
                 if "escaped" in one]
        assert not found, "a restore wrote %r" % found


def test_replica_counts(binary):
    """CVE-2022-42708: numbers of replicas that cannot be."""
    with tempfile.TemporaryDirectory() as store, start(binary, config_with(store, "")) as server, login(server, "none") as client:
        make(client, "S", ["s"], 0)
        for count in (0, -1, 2, 5, 6, 1 << 31, (1 << 63) - 1, -(1 << 63), 1 << 64):
            api(client, "STREAM.CREATE.N", {"name": "N", "subjects": ["n"], "num_replicas": count})
            api(client, "STREAM.DELETE.N")
            api(client, "STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": count})
            api(client, "CONSUMER.CREATE.S.c", {"stream_name": "S", "config": {"name": "c", "num_replicas": count}})
            api(client, "CONSUMER.DELETE.S.c")
            alive(server)
        assert ask(client, "s", "x").get("seq") == 1, "the stream does not store"
