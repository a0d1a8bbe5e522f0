"""Requests about consumers, compared with nats-server: configurations, updates, subjects, limits."""

import json

import pytest

from harness import jetstream
from harness.jetstream import LONG, MS, S, consumer_config, masked, scenario

pytestmark = pytest.mark.replicated


# Records in which ringbus is another on purpose.
DIFFERS = {
    # nats-server finds out when the name is too long for a directory.
    "consumer_subjects/long name": {
        "type": "io.nats.jetstream.api.v1.consumer_create_response",
        "error": {"code": 400, "err_code": 10102, "description": "consumer name is too long, maximum allowed is 255"}},
}

# Consumer configurations on a limits stream: label, fields.
CONSUMERS = (
    ("plain", {}),
    ("ack none", {"ack_policy": "none"}),
    ("ack all", {"ack_policy": "all"}),
    ("ack default", {"ack_policy": None}),
    ("ack unknown", {"ack_policy": "some"}),
    ("ack flow_control policy", {"ack_policy": "flow_control"}),
    ("ack flow_control policy, complete", {"ack_policy": "flow_control", "deliver_subject": "d", "flow_control": True,
                                           "idle_heartbeat": S, "max_ack_pending": 10}),
    ("ack flow_control policy, ack wait", {"ack_policy": "flow_control", "deliver_subject": "d", "flow_control": True,
                                           "idle_heartbeat": S, "max_ack_pending": 10, "ack_wait": S}),
    ("description", {"description": "d", "metadata": {"a": "b"}}),
    ("description too long", {"description": "d" * 4097}),
    ("metadata too long", {"metadata": {"k": "v" * 131072}}),
    ("ack wait", {"ack_wait": 5 * S}),
    ("ack wait negative", {"ack_wait": -1}),
    ("max deliver", {"max_deliver": 3}),
    ("max deliver negative", {"max_deliver": -9}),
    ("backoff", {"backoff": [S, 2 * S], "max_deliver": 3}),
    ("backoff overrules ack wait", {"backoff": [S, 2 * S], "max_deliver": 3, "ack_wait": 9 * S}),
    ("backoff longer than max deliver", {"backoff": [S, 2 * S, 3 * S], "max_deliver": 2}),
    ("backoff as long as max deliver", {"backoff": [S, 2 * S], "max_deliver": 2}),
    ("backoff without max deliver", {"backoff": [S, 2 * S]}),
    ("backoff negative", {"backoff": [-1], "max_deliver": 3}),
    ("filter", {"filter_subject": "s.x"}),
    ("filter outside", {"filter_subject": "t.x"}),
    ("filter bad", {"filter_subject": "s..x"}),
    ("filters", {"filter_subjects": ["s.x", "s.y"]}),
    ("filters of one", {"filter_subjects": ["s.x"]}),
    ("filters that overlap", {"filter_subjects": ["s.x", "s.*"]}),
    ("filters that are the same", {"filter_subjects": ["s.x", "s.x"]}),
    ("filters with an empty one", {"filter_subjects": ["s.x", ""]}),
    ("filters and filter", {"filter_subjects": ["s.x"], "filter_subject": "s.y"}),
    ("filters bad", {"filter_subjects": ["s..x", "s.y"]}),
    ("filters empty", {"filter_subjects": []}),
    ("deliver last", {"deliver_policy": "last"}),
    ("deliver new", {"deliver_policy": "new"}),
    ("deliver unknown", {"deliver_policy": "some"}),
    ("deliver by sequence", {"deliver_policy": "by_start_sequence", "opt_start_seq": 3}),
    ("deliver by sequence, beyond", {"deliver_policy": "by_start_sequence", "opt_start_seq": 300}),
    ("deliver by sequence, none", {"deliver_policy": "by_start_sequence"}),
    ("deliver by sequence and time", {"deliver_policy": "by_start_sequence", "opt_start_seq": 3,
                                      "opt_start_time": "2001-01-01T00:00:00Z"}),
    ("deliver by time", {"deliver_policy": "by_start_time", "opt_start_time": "2001-01-01T00:00:00Z"}),
    ("deliver by time, none", {"deliver_policy": "by_start_time"}),
    ("deliver by time and sequence", {"deliver_policy": "by_start_time", "opt_start_time": "2001-01-01T00:00:00Z",
                                      "opt_start_seq": 3}),
    ("deliver by time, future", {"deliver_policy": "by_start_time", "opt_start_time": "2060-01-01T00:00:00Z"}),
    ("deliver all and sequence", {"opt_start_seq": 3}),
    ("deliver all and time", {"opt_start_time": "2001-01-01T00:00:00Z"}),
    ("deliver last and sequence", {"deliver_policy": "last", "opt_start_seq": 3}),
    ("deliver last and time", {"deliver_policy": "last", "opt_start_time": "2001-01-01T00:00:00Z"}),
    ("deliver new and sequence", {"deliver_policy": "new", "opt_start_seq": 3}),
    ("deliver new and time", {"deliver_policy": "new", "opt_start_time": "2001-01-01T00:00:00Z"}),
    ("deliver last per subject", {"deliver_policy": "last_per_subject", "filter_subject": "s.*"}),
    ("deliver last per subject, no filter", {"deliver_policy": "last_per_subject"}),
    ("deliver last per subject, filters", {"deliver_policy": "last_per_subject", "filter_subjects": ["s.0", "s.1"]}),
    ("deliver last per subject and sequence", {"deliver_policy": "last_per_subject", "filter_subject": "s.*", "opt_start_seq": 1}),
    ("replay original", {"replay_policy": "original"}),
    ("replay unknown", {"replay_policy": "backwards"}),
    ("rate limit on pull", {"rate_limit_bps": 1000}),
    ("rate limit on push", {"rate_limit_bps": 1000, "deliver_subject": "d"}),
    ("sample", {"sample_freq": "50%"}),
    ("sample plain", {"sample_freq": "100"}),
    ("sample bad", {"sample_freq": "often"}),
    ("sample above", {"sample_freq": "101"}),
    ("max waiting", {"max_waiting": 7}),
    ("max waiting negative", {"max_waiting": -7}),
    ("max waiting on push", {"max_waiting": 7, "deliver_subject": "d"}),
    ("max ack pending", {"max_ack_pending": 7}),
    ("max ack pending negative", {"max_ack_pending": -7}),
    ("max ack pending without acks, pull", {"max_ack_pending": 7, "ack_policy": "none"}),
    ("max ack pending without acks, push", {"max_ack_pending": 7, "ack_policy": "none", "deliver_subject": "d"}),
    ("push", {"deliver_subject": "d"}),
    ("push with group", {"deliver_subject": "d", "deliver_group": "g"}),
    ("group on pull", {"deliver_group": "g"}),
    ("push to wildcards", {"deliver_subject": "d.*"}),
    ("push to bad subject", {"deliver_subject": "d.."}),
    ("push with blank", {"deliver_subject": "d d"}),
    ("push in a circle", {"deliver_subject": "s.x"}),
    ("heartbeat on pull", {"idle_heartbeat": S}),
    ("heartbeat on push", {"idle_heartbeat": S, "deliver_subject": "d"}),
    ("heartbeat small", {"idle_heartbeat": MS, "deliver_subject": "d"}),
    ("flow control on pull", {"flow_control": True}),
    ("flow control without heartbeat", {"flow_control": True, "deliver_subject": "d"}),
    ("flow control", {"flow_control": True, "deliver_subject": "d", "idle_heartbeat": S}),
    ("headers only", {"headers_only": True}),
    ("max batch", {"max_batch": 5}),
    ("max batch negative", {"max_batch": -5}),
    ("max expires", {"max_expires": S}),
    ("max expires small", {"max_expires": 1000}),
    ("max expires negative", {"max_expires": -5}),
    ("max bytes", {"max_bytes": 100}),
    ("max bytes negative", {"max_bytes": -5}),
    ("inactive threshold", {"inactive_threshold": 60 * S}),
    ("inactive threshold negative", {"inactive_threshold": -60}),
    ("replicas 1", {"num_replicas": 1}),
    ("replicas 3", {"num_replicas": 3}),
    ("replicas -1", {"num_replicas": -1}),
    ("memory", {"mem_storage": True}),
    ("direct on pull", {"direct": True}),
    ("direct durable", {"direct": True, "deliver_subject": "d"}),
    ("pause", {"pause_until": "2060-01-01T00:00:00Z"}),
    ("pause past", {"pause_until": "2001-01-01T00:00:00Z"}),
    ("priority overflow", {"priority_policy": "overflow", "priority_groups": ["A"]}),
    ("priority pinned", {"priority_policy": "pinned_client", "priority_groups": ["A"]}),
    ("priority pinned with timeout", {"priority_policy": "pinned_client", "priority_groups": ["A"], "priority_timeout": S}),
    ("priority prioritized", {"priority_policy": "prioritized", "priority_groups": ["A"]}),
    ("priority without group", {"priority_policy": "overflow"}),
    ("priority with empty group", {"priority_policy": "overflow", "priority_groups": [""]}),
    ("priority with bad group", {"priority_policy": "overflow", "priority_groups": ["a b"]}),
    ("priority with long group", {"priority_policy": "overflow", "priority_groups": ["a" * 17]}),
    ("priority with two groups", {"priority_policy": "overflow", "priority_groups": ["A", "B"]}),
    ("priority on push", {"priority_policy": "overflow", "priority_groups": ["A"], "deliver_subject": "d"}),
    ("priority unknown", {"priority_policy": "some", "priority_groups": ["A"]}),
    ("groups without policy", {"priority_groups": ["A"]}),
    ("timeout without policy", {"priority_timeout": S}),
    ("timeout negative", {"priority_timeout": -1, "priority_policy": "pinned_client", "priority_groups": ["A"]}),
    ("unknown field", {"nope": 1}),
    ("wrong type", {"max_deliver": "three"}),
    ("name differs", {"name": "D"}),
    ("name same", {"name": "C"}),
    ("durable differs", {"durable_name": "D"}),
)


@scenario()
def test_consumer_configs(js, rec):
    js.stream("S")
    for i in range(6):
        js.store("s.%d" % (i % 3), "message %d" % i)
    for label, fields in CONSUMERS:
        answer = js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer_config(fields)})
        rec(label, answer)
        if isinstance(answer, dict) and "error" not in answer:
            js.api("CONSUMER.DELETE.S.C")


@scenario()
def test_consumer_pedantic(js, rec):
    js.stream("S", consumer_limits={"max_ack_pending": 10, "inactive_threshold": 50 * S})
    for label, fields in (("plain", {}), ("all set", {"max_ack_pending": 5, "inactive_threshold": S}),
                          ("threshold only", {"inactive_threshold": S}), ("pending only", {"max_ack_pending": 5}),
                          ("pending above", {"max_ack_pending": 50, "inactive_threshold": S}),
                          ("threshold above", {"max_ack_pending": 5, "inactive_threshold": 500 * S}),
                          ("max deliver", {"max_deliver": -7}), ("max waiting", {"max_waiting": -7}),
                          ("max ack pending", {"max_ack_pending": -7}), ("max batch", {"max_batch": -7}),
                          ("max expires", {"max_expires": -7}), ("max bytes", {"max_bytes": -7}),
                          ("heartbeat", {"idle_heartbeat": -7}), ("inactive", {"inactive_threshold": -7}),
                          ("priority timeout", {"priority_timeout": -7}),
                          ("backoff", {"backoff": [S], "ack_wait": 5 * S, "max_deliver": 2})):
        for pedantic in (True, False):
            answer = js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer_config(fields), "pedantic": pedantic})
            rec("%s%s" % (label, ", pedantic" if pedantic else ""), answer)
            if isinstance(answer, dict) and "error" not in answer:
                js.api("CONSUMER.DELETE.S.C")


@scenario()
def test_consumer_subjects(js, rec):
    js.stream("S")
    for label, subject, config, more in (
            ("old ephemeral", "CREATE.S", {"deliver_subject": "d"}, {}),
            ("old ephemeral pull", "CREATE.S", {"ack_policy": "explicit"}, {}),
            ("old ephemeral with durable", "CREATE.S", {"durable_name": "C"}, {}),
            ("old ephemeral with name", "CREATE.S", {"name": "N"}, {}),
            ("old durable", "DURABLE.CREATE.S.C", {"durable_name": "C"}, {}),
            ("old durable without name", "DURABLE.CREATE.S.C", {}, {}),
            ("old durable, other name", "DURABLE.CREATE.S.C", {"durable_name": "D"}, {}),
            ("old durable, no token", "DURABLE.CREATE.S", {"durable_name": "C"}, {}),
            ("new durable", "CREATE.S.C", {"durable_name": "C"}, {}),
            ("new by name", "CREATE.S.C", {"name": "C"}, {}),
            ("new without name", "CREATE.S.C", {}, {}),
            ("new, other name", "CREATE.S.C", {"name": "D"}, {}),
            ("new, two names", "CREATE.S.C", {"name": "C", "durable_name": "D"}, {}),
            ("with filter", "CREATE.S.C.s.x", {"name": "C", "filter_subject": "s.x"}, {}),
            ("with filter of many tokens", "CREATE.S.C.s.x.y.z", {"name": "C", "filter_subject": "s.x.y.z"}, {}),
            ("with other filter", "CREATE.S.C.s.x", {"name": "C", "filter_subject": "s.y"}, {}),
            ("with filter in the subject alone", "CREATE.S.C.s.x", {"name": "C"}, {}),
            ("with filters", "CREATE.S.C.s.x", {"name": "C", "filter_subjects": ["s.x"]}, {}),
            ("with wildcard", "CREATE.S.C.s.>", {"name": "C", "filter_subject": "s.>"}, {}),
            ("path in name", "CREATE.S.a/b", {"name": "a/b"}, {}),
            ("path in durable", "DURABLE.CREATE.S.a\\b", {"durable_name": "a\\b"}, {}),
            ("long name", "CREATE.S." + "n" * 256, {"name": "n" * 256}, {}),
            ("other stream", "CREATE.S.C", {"name": "C"}, {"stream_name": "T"}),
            ("no stream", "CREATE.S.C", {"name": "C"}, {"stream_name": ""}),
            ("action create", "CREATE.S.C", {"name": "C"}, {"action": "create"}),
            ("action update of none", "CREATE.S.C", {"name": "C"}, {"action": "update"}),
            ("action unknown", "CREATE.S.C", {"name": "C"}, {"action": "remake"}),
            ("action empty", "CREATE.S.C", {"name": "C"}, {"action": ""})):
        answer = js.raw("CONSUMER." + subject, {"stream_name": "S", "config": config, **more}, silent=label == "old durable, no token")
        if isinstance(answer, dict) and "name" in answer:
            js.api("CONSUMER.DELETE.S." + answer["name"])
            if len(answer["name"]) == 8 and answer["name"] not in json.dumps(config):
                answer["name"] = answer["config"]["name"] = "<8 characters>"
        rec(label, masked(answer))


CONSUMER_UPDATES = (
    ("nothing", {}, {}), ("description", {}, {"description": "d"}), ("ack wait", {}, {"ack_wait": 9 * S}),
    ("ack policy", {}, {"ack_policy": "all"}), ("max deliver", {}, {"max_deliver": 9}), ("backoff", {}, {"backoff": [S, 2 * S]}),
    ("backoff bad", {"max_deliver": 2}, {"backoff": [S, 2 * S, 3 * S]}),
    ("filter", {}, {"filter_subject": "s.1"}), ("filter to filters", {"filter_subject": "s.1"},
                                                {"filter_subject": None, "filter_subjects": ["s.1", "s.2"]}),
    ("filter off", {"filter_subject": "s.1"}, {"filter_subject": None}),
    ("deliver policy", {}, {"deliver_policy": "new"}),
    ("start sequence", {"deliver_policy": "by_start_sequence", "opt_start_seq": 2}, {"opt_start_seq": 3}),
    ("start time", {"deliver_policy": "by_start_time", "opt_start_time": "2001-01-01T00:00:00Z"},
     {"opt_start_time": "2002-01-01T00:00:00Z"}),
    ("replay", {}, {"replay_policy": "original"}), ("max waiting", {}, {"max_waiting": 3}),
    ("max ack pending", {}, {"max_ack_pending": 3}), ("sample", {}, {"sample_freq": "10"}),
    ("headers only", {}, {"headers_only": True}), ("max batch", {}, {"max_batch": 3}), ("max bytes", {}, {"max_bytes": 30}),
    ("max expires", {}, {"max_expires": S}), ("memory", {}, {"mem_storage": True}),
    ("metadata", {"metadata": {"a": "b"}}, {"metadata": {"c": "d"}}), ("replicas", {}, {"num_replicas": 1}),
    ("pull to push", {}, {"deliver_subject": "d"}), ("push to pull", {"deliver_subject": "d"}, {"deliver_subject": None}),
    ("deliver subject", {"deliver_subject": "d"}, {"deliver_subject": "e"}),
    ("deliver group", {"deliver_subject": "d"}, {"deliver_group": "g"}),
    ("heartbeat", {"deliver_subject": "d"}, {"idle_heartbeat": S}),
    ("flow control", {"deliver_subject": "d", "idle_heartbeat": S}, {"flow_control": True}),
    ("rate limit", {"deliver_subject": "d"}, {"rate_limit_bps": 5000}),
    ("priority", {}, {"priority_policy": "overflow", "priority_groups": ["A"]}),
    ("priority off", {"priority_policy": "overflow", "priority_groups": ["A"]}, {"priority_policy": None, "priority_groups": None}),
    ("pause in update", {}, {"pause_until": "2060-01-01T00:00:00Z"}),
)


def updates(js, rec, cases):
    js.stream("S")
    for i in range(6):
        js.store("s.%d" % (i % 3), "message %d" % i)
    for label, made, changed in cases:
        config = consumer_config(made)
        js.raw("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
        for action in ("update", "create", ""):
            rec("%s, action %r" % (label, action), js.api("CONSUMER.CREATE.S.C", {
                "stream_name": "S", "config": consumer_config({**made, **changed}), "action": action}))
        js.raw("CONSUMER.DELETE.S.C")


@scenario()
def test_consumer_updates(js, rec):
    updates(js, rec, CONSUMER_UPDATES)


@scenario()
@pytest.mark.timed
def test_updates_before_inactivity(js, rec):
    updates(js, rec, (("inactive", {}, {"inactive_threshold": 10 * S}), ("durable to name", {}, {"durable_name": None, "name": "C"})))


@scenario()
def test_consumer_retention(js, rec):
    """What work queue and interest streams ask of their consumers."""
    js.stream("W", retention="workqueue")
    js.stream("I", retention="interest")
    for stream in ("W", "I"):
        for label, config in (("ack none, pull", {"ack_policy": "none"}), ("ack none, push", {"ack_policy": "none", "deliver_subject": "d"}),
                              ("ack all", {"ack_policy": "all"}), ("deliver new", {"deliver_policy": "new"}),
                              ("deliver last", {"deliver_policy": "last"}), ("replicas", {"num_replicas": 2}), ("plain", {})):
            answer = js.api("CONSUMER.CREATE.%s.C" % stream, {"stream_name": stream, "config": consumer_config(config)})
            rec("%s: %s" % (stream, label), answer)
            js.api("CONSUMER.DELETE.%s.C" % stream)
    js.consumer("W", "one", filter_subject="w.a.>")
    for label, config in (("no filter", {}), ("overlap", {"filter_subject": "w.*.x"}), ("apart", {"filter_subject": "w.b.>"}),
                          ("many, overlap", {"filter_subjects": ["w.c", "w.a.b"]}), ("many, apart", {"filter_subjects": ["w.d", "w.e"]})):
        name = label.replace(" ", "_").replace(",", "")
        rec("W second: " + label, js.api("CONSUMER.CREATE.W." + name, {
            "stream_name": "W", "config": {"durable_name": name, "ack_policy": "explicit", **config}}))
    js.stream("W2", retention="workqueue")
    js.consumer("W2", "all")
    rec("W2: second without filter", js.api("CONSUMER.CREATE.W2.b", {"stream_name": "W2", "config": {
        "durable_name": "b", "ack_policy": "explicit"}}))
    rec("W2: second with filter", js.api("CONSUMER.CREATE.W2.b", {"stream_name": "W2", "config": {
        "durable_name": "b", "ack_policy": "explicit", "filter_subject": "w2.x"}}))
    js.stream("M", max_consumers=1)
    js.consumer("M", "a", ack_wait=None)
    rec("one too many", js.api("CONSUMER.CREATE.M.b", {"stream_name": "M", "config": {"durable_name": "b"}}))
    rec("the same again", js.api("CONSUMER.CREATE.M.a", {"stream_name": "M", "config": {
        "durable_name": "a", "ack_policy": "explicit"}}))


@scenario()
def test_many_consumers(js, rec):
    """A stream that says nothing about it takes 1,000 consumers."""
    for name, config in (("S", {}), ("T", {"max_consumers": 1001})):
        js.stream(name, storage="memory", **config)
        made, refused = 0, []
        for first in range(0, 1002, 50):
            inboxes = [js.inbox() for _ in range(first, min(first + 50, 1002))]
            for number, inbox in enumerate(inboxes, first):
                consumer = {"name": "C%d" % number, "mem_storage": True, "inactive_threshold": 3600 * S}
                js.publish("$JS.API.CONSUMER.CREATE.%s.C%d" % (name, number),
                           json.dumps({"stream_name": name, "config": consumer}), None, inbox)
            for inbox in inboxes:
                answer = json.loads(js.take(lambda one, to=inbox: isinstance(one, jetstream.Message) and one.subject == to).body)
                refused += [answer["error"]] if "error" in answer else []
                made += "error" not in answer
        rec(name, (made, refused))
        answer = js.api("CONSUMER.NAMES." + name)
        rec(name + ", names", (len(answer["consumers"]), answer["total"], answer["limit"]))
        answer = js.api("CONSUMER.LIST." + name, {"offset": 900})
        rec(name + ", list", (len(answer["consumers"]), answer["total"], answer["limit"], answer["offset"]))


@scenario()
def test_consumer_life(js, rec):
    js.stream("S")
    for i in range(4):
        js.store("s.x", "message %d" % i)
    rec("create", js.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer_config({})}))
    rec("info", js.api("CONSUMER.INFO.S.C"))
    js.fetch("S", "C", {"batch": 2, "expires": LONG}, 2)
    rec("info after two", js.api("CONSUMER.INFO.S.C"))
    rec("pause", js.api("CONSUMER.PAUSE.S.C", {"pause_until": "2060-01-01T00:00:00Z"}))
    rec("info, paused", js.api("CONSUMER.INFO.S.C"))
    rec("resume", js.api("CONSUMER.PAUSE.S.C", {}))
    rec("pause into the past", js.api("CONSUMER.PAUSE.S.C", {"pause_until": "2001-01-01T00:00:00Z"}))
    rec("resume again", js.api("CONSUMER.PAUSE.S.C"))
    rec("unpin without priority", js.api("CONSUMER.UNPIN.S.C", {"group": "A"}))
    rec("unpin without group", js.api("CONSUMER.UNPIN.S.C", {}))
    rec("reset", js.api("CONSUMER.RESET.S.C", {}))
    rec("reset to 3", js.api("CONSUMER.RESET.S.C", {"seq": 3}))
    rec("info after reset", js.api("CONSUMER.INFO.S.C"))
    rec("reset beyond", js.api("CONSUMER.RESET.S.C", {"seq": 300}))
    js.consumer("S", "N", deliver_policy="new", ack_wait=None)
    rec("reset of new", js.api("CONSUMER.RESET.S.N", {"seq": 1}))
    rec("reset of new to its floor", js.api("CONSUMER.RESET.S.N"))
    js.consumer("S", "F", deliver_policy="by_start_sequence", opt_start_seq=3, ack_wait=None)
    rec("reset below start", js.api("CONSUMER.RESET.S.F", {"seq": 2}))
    rec("reset at start", js.api("CONSUMER.RESET.S.F", {"seq": 3}))
    rec("delete", js.api("CONSUMER.DELETE.S.C"))
    rec("delete again", js.api("CONSUMER.DELETE.S.C"))
    rec("account", js.api("INFO"))
