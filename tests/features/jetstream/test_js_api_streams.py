"""Requests about streams and their messages, compared with nats-server: configurations, updates, lists, purges."""

import json

import pytest

from harness import replicas, timing
from harness.jetstream import LONG, MS, S, scenario

pytestmark = pytest.mark.replicated


# Records in which ringbus is another on purpose.
DIFFERS = {
    # A message of A goes to B by its filter and back, without end; nats-server looks at what B captures only.
    "copies_of_copies/back to the first": {
        "type": "io.nats.jetstream.api.v1.stream_update_response",
        "error": {"code": 500, "err_code": 10052, "description": "detected cycle"}},
}

# Stream configurations: label, fields. One after the other, removed again when it was made; their names differ, because
# nats-server removes the files of a deleted stream later, and a new one of that name may meet them. Records say S.
STREAMS = (
    ("no subjects", {}),
    ("no subjects, empty list", {"subjects": []}),
    ("one subject", {"subjects": ["foo"]}),
    ("wildcards", {"subjects": ["foo.*", "bar.>"]}),
    ("two that overlap", {"subjects": ["foo.*", "foo.bar"]}),
    ("two that are the same", {"subjects": ["foo", "foo"]}),
    ("two that cross", {"subjects": ["foo.*.x", "foo.y.*"]}),
    ("empty subject", {"subjects": [""]}),
    ("bad subject: dots", {"subjects": ["foo..bar"]}),
    ("bad subject: blank", {"subjects": ["foo bar"]}),
    ("bad subject: > inside", {"subjects": ["foo.>.bar"]}),
    ("everything", {"subjects": [">"]}),
    ("everything without ack", {"subjects": [">"], "no_ack": True}),
    ("api", {"subjects": ["$JS.API.>"]}),
    ("api without ack", {"subjects": ["$JS.API.>"], "no_ack": True}),
    ("acks", {"subjects": ["$JS.ACK.>"]}),
    ("events", {"subjects": ["$JS.EVENT.>"]}),
    ("system", {"subjects": ["$SYS.>"]}),
    ("system account", {"subjects": ["$SYS.ACCOUNT.>"]}),
    ("first token wild", {"subjects": ["*"]}),
    ("first token wild and more", {"subjects": ["*.>"]}),
    ("description", {"description": "what it is for", "metadata": {"a": "b", "c": ""}}),
    ("description too long", {"description": "d" * 4097}),
    ("metadata too long", {"metadata": {"k": "v" * 131072}}),
    ("metadata of the server", {"metadata": {"_nats.level": "9", "_nats.other": "x"}}),
    ("retention interest", {"retention": "interest"}),
    ("retention workqueue", {"retention": "workqueue"}),
    ("retention unknown", {"retention": "forever"}),
    ("retention number", {"retention": 1}),
    ("storage memory", {"storage": "memory"}),
    ("storage unknown", {"storage": "tape"}),
    ("discard new", {"discard": "new"}),
    ("discard capitals", {"discard": "NEW"}),
    ("discard unknown", {"discard": "some"}),
    ("discard new per subject alone", {"discard_new_per_subject": True}),
    ("discard new per subject without limit", {"discard": "new", "discard_new_per_subject": True}),
    ("discard new per subject", {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 1}),
    ("limits negative", {"max_msgs": -7, "max_bytes": -7, "max_msgs_per_subject": -7, "max_msg_size": -7, "max_consumers": -7}),
    ("limits", {"max_msgs": 7, "max_bytes": 7000, "max_msgs_per_subject": 2, "max_msg_size": 70, "max_consumers": 3}),
    ("max msg size too large", {"max_msg_size": 1 << 33}),
    ("max age", {"max_age": S}),
    ("max age negative", {"max_age": -1}),
    ("max age small", {"max_age": 99 * MS}),
    ("max age smallest", {"max_age": 100 * MS}),
    ("duplicate window", {"duplicate_window": 30 * S}),
    ("duplicate window negative", {"duplicate_window": -1}),
    ("duplicate window small", {"duplicate_window": MS}),
    ("duplicate window above age", {"duplicate_window": 30 * S, "max_age": 20 * S}),
    ("duplicate window follows age", {"max_age": 20 * S}),
    ("replicas 0", {"num_replicas": 0}),
    ("replicas -1", {"num_replicas": -1}),
    ("replicas 3", {"num_replicas": 3}),
    ("replicas 6", {"num_replicas": 6}),
    ("no ack", {"no_ack": True}),
    ("compression s2", {"compression": "s2"}),
    ("compression s2 in memory", {"compression": "s2", "storage": "memory"}),
    ("compression none", {"compression": "none"}),
    ("compression unknown", {"compression": "zip"}),
    ("compression null", {"compression": None}),
    ("first seq", {"first_seq": 100}),
    ("first seq negative", {"first_seq": -1}),
    ("placement", {"placement": {"cluster": "C"}}),
    ("placement tags", {"placement": {"tags": ["a"]}}),
    ("placement empty", {"placement": {}}),
    ("placement with no tags", {"placement": {"tags": []}}),
    ("placement preferred", {"placement": {"preferred": "one"}}),
    ("sealed", {"sealed": True}),
    ("mirror direct without mirror", {"mirror_direct": True}),
    ("allow direct", {"allow_direct": True}),
    ("deny both", {"deny_delete": True, "deny_purge": True}),
    ("rollup", {"allow_rollup_hdrs": True}),
    ("rollup without purge", {"allow_rollup_hdrs": True, "deny_purge": True}),
    ("ttl", {"allow_msg_ttl": True}),
    ("marker ttl", {"subject_delete_marker_ttl": 60 * S}),
    ("marker ttl small", {"subject_delete_marker_ttl": 10 * MS}),
    ("marker ttl negative", {"subject_delete_marker_ttl": -1}),
    ("marker ttl without purge", {"subject_delete_marker_ttl": S, "deny_purge": True}),
    ("atomic", {"allow_atomic": True}),
    ("batched", {"allow_batched": True}),
    ("counter", {"allow_msg_counter": True}),
    ("counter with discard new", {"allow_msg_counter": True, "discard": "new"}),
    ("counter with ttl", {"allow_msg_counter": True, "allow_msg_ttl": True}),
    ("counter with workqueue", {"allow_msg_counter": True, "retention": "workqueue"}),
    ("schedules", {"allow_msg_schedules": True}),
    ("schedules with discard new", {"allow_msg_schedules": True, "discard": "new"}),
    ("persist async", {"persist_mode": "async"}),
    ("persist async in memory", {"persist_mode": "async", "storage": "memory"}),
    ("persist async with atomic", {"persist_mode": "async", "allow_atomic": True}),
    ("persist unknown", {"persist_mode": "later"}),
    ("persist default", {"persist_mode": "default"}),
    ("persist empty", {"persist_mode": ""}),
    ("consumer limits", {"consumer_limits": {"inactive_threshold": S, "max_ack_pending": 5}}),
    ("transform", {"subjects": ["a.*"], "subject_transform": {"src": "a.*", "dest": "b.$1"}}),
    ("transform without source", {"subjects": ["a.*"], "subject_transform": {"dest": "b.>"}}),
    ("transform with bad source", {"subjects": ["a.*"], "subject_transform": {"src": "a..", "dest": "b.>"}}),
    ("transform with bad destination", {"subjects": ["a.*"], "subject_transform": {"src": "a.*", "dest": "b.$2"}}),
    ("republish", {"subjects": ["a.*"], "republish": {"src": "a.*", "dest": "r.$1"}}),
    ("republish headers only", {"subjects": ["a.*"], "republish": {"src": ">", "dest": "r.>", "headers_only": True}}),
    ("republish without source", {"subjects": ["a.*"], "republish": {"dest": "r.>"}}),
    ("republish in a circle", {"subjects": ["a.*"], "republish": {"src": "a.*", "dest": "a.b"}}),
    ("republish that cannot be", {"subjects": ["a.*"], "republish": {"src": "a.*", "dest": "r.$3"}}),
    ("mirror", {"mirror": {"name": "ORIGIN"}}),
    ("mirror with subjects", {"mirror": {"name": "ORIGIN"}, "subjects": ["x"]}),
    ("mirror with sources", {"mirror": {"name": "ORIGIN"}, "sources": [{"name": "O"}]}),
    ("mirror with first seq", {"mirror": {"name": "ORIGIN"}, "first_seq": 9}),
    ("mirror with bad name", {"mirror": {"name": "a.b"}}),
    ("mirror with filter and transforms", {"mirror": {"name": "O", "filter_subject": "a", "subject_transforms":
                                                      [{"src": "a", "dest": "b"}]}}),
    ("source", {"sources": [{"name": "O"}]}),
    ("source twice", {"sources": [{"name": "O"}, {"name": "O"}]}),
    ("source with bad name", {"sources": [{"name": "a b"}]}),
    ("source with external api", {"sources": [{"name": "O", "external": {"api": "$JS.API.x", "deliver": ""}}]}),
    ("unknown field", {"template_owner": "x"}),
    ("wrong type", {"max_msgs": "seven"}),
    ("wrong type inside", {"subjects": "foo"}),
    ("float", {"max_msgs": 1.5}),
    ("pedantic, plain", {"pedantic": True}),
    ("pedantic, limits", {"pedantic": True, "max_msgs": -7}),
    ("pedantic, bytes", {"pedantic": True, "max_bytes": -7}),
    ("pedantic, per subject", {"pedantic": True, "max_msgs_per_subject": -7}),
    ("pedantic, size", {"pedantic": True, "max_msg_size": -7}),
    ("pedantic, consumers", {"pedantic": True, "max_consumers": -7}),
    ("pedantic, window", {"pedantic": True, "duplicate_window": 30 * S, "max_age": 20 * S}),
    ("pedantic, age below the default window", {"pedantic": True, "max_age": 20 * S}),
    ("pedantic, marker", {"pedantic": True, "subject_delete_marker_ttl": S}),
    ("pedantic, marker with ttl", {"pedantic": True, "subject_delete_marker_ttl": S, "allow_msg_ttl": True}),
    ("pedantic, republish", {"pedantic": True, "subjects": ["a.*"], "republish": {"dest": "r.>"}}),
)


def renamed(answer, name, to):
    return json.loads(json.dumps(answer).replace(name, to))


@scenario()
def test_stream_configs(js, rec):
    for number, (label, fields) in enumerate(STREAMS):
        name = "S%03d" % number
        answer = js.api("STREAM.CREATE." + name, {"name": name, **fields})
        made = isinstance(answer, dict) and "error" not in answer
        if made and label == "events":
            answer.pop("state")  # the advisory of its own creation is in it, or comes a moment later
        rec(label, renamed(answer, name, "S"))
        if made:
            js.api("STREAM.DELETE." + name)


@scenario()
def test_stream_names(js, rec):
    for label, subject, name in (("none", "S", ""), ("other", "S", "T"), ("blank", "S", "a b"), ("dot", "S", "a.b"),
                                 ("star", "S", "*"), ("slash in both", "a/b", "a/b"), ("backslash in both", "a\\b", "a\\b"),
                                 ("long", "n" * 256, "n" * 256), ("longest", "n" * 255, "n" * 255), ("star in subject", "*", "*"),
                                 ("more in subject", ">", ">"), ("unicode", "\u00e4\u20ac", "\u00e4\u20ac")):
        answer = js.api("STREAM.CREATE." + subject, {"name": name, "subjects": ["x"]})
        rec(label, answer)
        if isinstance(answer, dict) and "config" in answer:
            rec(label + ", delete", js.api("STREAM.DELETE." + subject))


@scenario()
def test_stream_life(js, rec):
    config = {"name": "S", "subjects": ["s.>"]}
    rec("create", js.api("STREAM.CREATE.S", config))
    rec("again", js.api("STREAM.CREATE.S", config))
    rec("again with defaults written out", js.api("STREAM.CREATE.S", {**config, "max_msgs": -1, "num_replicas": 1,
                                                                      "retention": "limits", "storage": "file"}))
    rec("again, other", js.api("STREAM.CREATE.S", {**config, "max_msgs": 5}))
    rec("again, other metadata", js.api("STREAM.CREATE.S", {**config, "metadata": {"a": "b"}}))
    rec("overlap", js.api("STREAM.CREATE.T", {"name": "T", "subjects": ["s.x"]}))
    rec("overlap of wildcards", js.api("STREAM.CREATE.T", {"name": "T", "subjects": ["*.x"]}))
    for i in range(5):
        js.store("s.%d" % (i % 2), "message %d" % i)
    js.api("STREAM.MSG.DELETE.S", {"seq": 3})
    rec("info", js.api("STREAM.INFO.S"))
    rec("info with details", js.api("STREAM.INFO.S", {"deleted_details": True}))
    rec("info with subjects", js.api("STREAM.INFO.S", {"subjects_filter": ">"}))
    rec("info with some subjects", js.api("STREAM.INFO.S", {"subjects_filter": "s.1"}))
    rec("info with no subjects", js.api("STREAM.INFO.S", {"subjects_filter": "t.>"}))
    rec("info with a page", js.api("STREAM.INFO.S", {"subjects_filter": ">", "offset": 1}))
    rec("info beyond the page", js.api("STREAM.INFO.S", {"subjects_filter": ">", "offset": 10}))
    rec("info with offset alone", js.api("STREAM.INFO.S", {"offset": 3}))
    rec("account", js.api("INFO"))
    rec("delete", js.api("STREAM.DELETE.S"))
    rec("delete again", js.api("STREAM.DELETE.S"))
    if replicas.is_on():  # the leader answers when a majority has deleted its replica; the last server follows later
        timing.until(lambda: js.api("INFO")["storage"] == 0)
    rec("account afterwards", {key: js.api("INFO")[key] for key in ("streams", "storage", "consumers")})


@scenario()
def test_names_and_lists(js, rec):
    rec("names, none", js.api("STREAM.NAMES"))
    rec("list, none", js.api("STREAM.LIST"))
    for name, subjects in (("B", ["b.>", "shared.b"]), ("A", ["a.*"]), ("C", ["c"]), ("a", ["lower.*.x"])):
        js.stream(name, subjects=subjects)
    rec("names", js.api("STREAM.NAMES"))
    rec("list", js.api("STREAM.LIST"))
    for subject in ("b.x", "b.>", "*.b", ">", "c", "c.d", "lower.>", "lower.1.x", "nothing", "", "bad..", "a.*"):
        rec("names of %r" % subject, js.api("STREAM.NAMES", {"subject": subject}))
    rec("list of one", js.api("STREAM.LIST", {"subject": "shared.b"}))
    for offset in (1, 3, 4, 40, -1):
        rec("names from %d" % offset, js.api("STREAM.NAMES", {"offset": offset}))
        answer = js.api("STREAM.LIST", {"offset": offset})
        answer["streams"] = [one["config"]["name"] for one in answer["streams"] or []]
        rec("list from %d" % offset, answer)
    rec("consumer names, none", js.api("CONSUMER.NAMES.A"))
    rec("consumer list, none", js.api("CONSUMER.LIST.A"))
    for name in ("z", "m", "a"):
        js.consumer("A", name, ack_wait=None)
    js.raw("CONSUMER.CREATE.A", {"stream_name": "A", "config": {"name": "eph", "deliver_subject": "d", "inactive_threshold": LONG}})
    rec("consumer names", js.api("CONSUMER.NAMES.A"))
    rec("consumer list", js.api("CONSUMER.LIST.A"))
    for offset in (1, 4, 40, -1):
        rec("consumer names from %d" % offset, js.api("CONSUMER.NAMES.A", {"offset": offset}))
    rec("consumer names with subject", js.api("CONSUMER.NAMES.A", {"subject": "x"}))


# Updates of a stream: label, how it is made, what is changed.
UPDATES = (
    ("nothing", {}, {}),
    ("name", {}, {"name": "T"}),
    ("subjects", {}, {"subjects": ["other", "more.>"]}),
    ("subjects that overlap another", {}, {"subjects": ["taken.x"]}),
    ("description", {}, {"description": "d"}),
    ("retention to interest", {}, {"retention": "interest"}),
    ("retention to limits", {"retention": "interest"}, {"retention": "limits"}),
    ("retention to workqueue", {}, {"retention": "workqueue"}),
    ("retention from workqueue", {"retention": "workqueue"}, {"retention": "limits"}),
    ("storage", {}, {"storage": "memory"}),
    ("limits", {}, {"max_msgs": 3, "max_bytes": 1000, "max_msgs_per_subject": 2, "max_msg_size": 100, "max_consumers": 2}),
    ("limits off", {"max_msgs": 3, "max_bytes": 1000}, {"max_msgs": -1, "max_bytes": -1}),
    ("max age", {}, {"max_age": LONG}),
    ("max age bad", {}, {"max_age": 1}),
    ("window", {}, {"duplicate_window": 10 * S}),
    ("window above age", {"max_age": 60 * S, "duplicate_window": 10 * S}, {"duplicate_window": 100 * S}),
    ("discard", {}, {"discard": "new"}),
    ("discard per subject", {"max_msgs_per_subject": 2, "discard": "new"}, {"discard_new_per_subject": True}),
    ("replicas", {}, {"num_replicas": 3}),
    ("no ack", {}, {"no_ack": True}),
    ("first seq", {}, {"first_seq": 50}),
    ("allow direct", {}, {"allow_direct": True}),
    ("deny delete", {}, {"deny_delete": True}),
    ("deny delete off", {"deny_delete": True}, {"deny_delete": False}),
    ("deny purge", {}, {"deny_purge": True}),
    ("deny purge off", {"deny_purge": True}, {"deny_purge": False}),
    ("rollup on", {}, {"allow_rollup_hdrs": True}),
    ("rollup off", {"allow_rollup_hdrs": True}, {"allow_rollup_hdrs": False}),
    ("seal", {"max_age": LONG, "allow_rollup_hdrs": True}, {"sealed": True}),
    ("ttl on", {}, {"allow_msg_ttl": True}),
    ("ttl off", {"allow_msg_ttl": True}, {"allow_msg_ttl": False}),
    ("marker on", {}, {"subject_delete_marker_ttl": 5 * S}),
    ("marker off", {"subject_delete_marker_ttl": 5 * S}, {"subject_delete_marker_ttl": 0, "allow_msg_ttl": True,
                                                          "allow_rollup_hdrs": True}),
    ("atomic on", {}, {"allow_atomic": True}),
    ("atomic off", {"allow_atomic": True}, {"allow_atomic": False}),
    ("counter on", {}, {"allow_msg_counter": True}),
    ("schedules on", {}, {"allow_msg_schedules": True}),
    ("batched on", {}, {"allow_batched": True}),
    ("persist async", {}, {"persist_mode": "async"}),
    ("compression s2", {}, {"compression": "s2"}),
    ("transform on", {"subjects": ["a.*"]}, {"subject_transform": {"src": "a.*", "dest": "b.$1"}}),
    ("transform off", {"subjects": ["a.*"], "subject_transform": {"src": "a.*", "dest": "b.$1"}}, {"subject_transform": None}),
    ("republish on", {"subjects": ["a.*"]}, {"republish": {"src": "a.*", "dest": "b.$1"}}),
    ("metadata", {"metadata": {"a": "b"}}, {"metadata": {"c": "d"}}),
    ("consumer limits", {}, {"consumer_limits": {"max_ack_pending": 10}}),
    ("mirror on", {}, {"mirror": {"name": "O"}, "subjects": None}),
    ("source on", {}, {"sources": [{"name": "TAKEN"}]}),
    ("unknown field", {}, {"nope": 1}),
    ("pedantic", {}, {"pedantic": True, "max_msgs": -9}),
)


@scenario()
def test_stream_updates(js, rec):
    js.stream("TAKEN", subjects=["taken.>"])
    for number, (label, made, changed) in enumerate(UPDATES):
        name = "S%03d" % number
        config = {"name": name, "subjects": ["s.>"], **made}
        js.raw("STREAM.CREATE." + name, config)
        for i in range(4):
            js.store(config["subjects"][0].replace(">", "x").replace("*", "x"), "m%d" % i)
        update = {**config, **changed}
        answer = js.api("STREAM.UPDATE." + name, {key: value for key, value in update.items() if value is not None})
        rec(label, renamed(answer, name, "S"))
        js.raw("STREAM.DELETE." + name)
    js.stream("S")
    js.stream("SEALED")
    rec("seal one", js.api("STREAM.UPDATE.SEALED", {"name": "SEALED", "subjects": ["sealed.>"], "sealed": True}))
    rec("publish to a sealed one", js.store("sealed.x", "m"))
    rec("unseal", js.api("STREAM.UPDATE.SEALED", {"name": "SEALED", "subjects": ["sealed.>"]}))
    rec("purge a sealed one", js.api("STREAM.PURGE.SEALED"))
    rec("delete from a sealed one", js.api("STREAM.MSG.DELETE.SEALED", {"seq": 1}))
    rec("delete a sealed one", js.api("STREAM.DELETE.SEALED"))
    js.consumer("S", "C", max_ack_pending=100, inactive_threshold=LONG)
    rec("consumer limits below a consumer", js.api("STREAM.UPDATE.S", {
        "name": "S", "subjects": ["s.>"], "consumer_limits": {"max_ack_pending": 10, "inactive_threshold": S}}))


@scenario()
def test_update_of_none(js, rec):
    """What is wrong with a configuration is told before anybody looks whether there is such a stream."""
    for label, fields in (("good", {}), ("subject", {"subjects": ["a..b"]}), ("age", {"max_age": -1}), ("replicas", {"num_replicas": 3}),
                          ("pedantic", {"pedantic": True, "max_msgs": -2}), ("sealed", {"sealed": True}), ("name", {"name": "T"}),
                          ("name and subject", {"name": "T", "subjects": ["a..b"]}), ("no name", {"name": ""}),
                          ("source", {"sources": [{"name": "a.b"}]}), ("storage", {"storage": "memory"})):
        rec(label, js.api("STREAM.UPDATE.S", {"name": "S", **fields}))


@scenario()
def test_copies_of_copies(js, rec):
    """Which mirrors and sources are taken for a circle, and what else is looked at among them."""
    js.stream("A", subjects=["a.>"])
    js.stream("B", subjects=["b.>"], sources=[{"name": "A", "filter_subject": "a.x"}])
    for label, name, fields in (
            ("itself", "C", {"sources": [{"name": "C"}]}), ("itself, what it captures", "C", {"sources": [{"name": "C", "filter_subject": "c.*"}]}),
            ("itself, something else", "C", {"sources": [{"name": "C", "filter_subject": "d"}]}),
            ("itself as a mirror", "C", {"subjects": None, "mirror": {"name": "C"}}),
            ("in a line", "C", {"sources": [{"name": "A"}, {"name": "B", "filter_subject": "b.*"}]}),
            ("outside, empty", "C", {"sources": [{"name": "A", "external": {"api": "", "deliver": ""}}]}),
            ("outside, api with wildcard", "C", {"sources": [{"name": "A", "external": {"api": "x.*"}}]}),
            ("outside, the same api", "C", {"sources": [{"name": "A", "external": {"api": "$JS.API"}}]}),
            ("outside, deliver with wildcard", "C", {"sources": [{"name": "A", "external": {"api": "x", "deliver": "d.*"}}]}),
            ("outside, deliver among subjects", "C", {"subjects": ["d"], "sources": [{"name": "O", "external": {"api": "x", "deliver": "d"}}]}),
            ("transforms, one in another", "C", {"sources": [{"name": "O", "subject_transforms": [
                {"src": "a.*", "dest": "t.$1"}, {"src": "a.x", "dest": "t"}]}]}),
            ("transforms that cross", "C", {"sources": [{"name": "O", "subject_transforms": [
                {"src": "a.*.x", "dest": "t"}, {"src": "a.y.*", "dest": "t.a"}]}]}),
            ("transforms that cross, mirror", "C", {"subjects": None, "mirror": {"name": "O", "subject_transforms": [
                {"src": "a.*.x", "dest": "t"}, {"src": "a.y.*", "dest": "t.a"}]}}),
            ("transform without destination", "C", {"sources": [{"name": "O", "subject_transforms": [{"src": "a.*"}]}]}),
            ("filter bad", "C", {"sources": [{"name": "O", "filter_subject": "a..b"}]})):
        config = {"name": name, "subjects": ["c.>"], **fields}
        answer = js.api("STREAM.CREATE." + name, {key: value for key, value in config.items() if value is not None})
        made = "error" not in answer
        rec(label, answer["config"] if made else answer)
        if made:
            js.api("STREAM.DELETE." + name)
    rec("back to the first", js.api("STREAM.UPDATE.A", {"name": "A", "subjects": ["a.>"], "sources": [{"name": "B"}]}))
    rec("apart from the first", js.api("STREAM.UPDATE.A", {
        "name": "A", "subjects": ["a.>"], "sources": [{"name": "B", "filter_subject": "b.>"}]}).get("error", "allowed"))


@scenario()
def test_message_get(js, rec):
    js.stream("S", allow_direct=True)
    for i in range(6):
        js.store("s.%d" % (i % 3), "message %d" % i, {"A": "b", "Number": i} if i % 2 else None)
    js.api("STREAM.MSG.DELETE.S", {"seq": 2})
    for label, body in (
            ("seq", {"seq": 4}), ("seq deleted", {"seq": 2}), ("seq beyond", {"seq": 99}), ("seq 0", {"seq": 0}),
            ("last", {"last_by_subj": "s.0"}), ("last wild", {"last_by_subj": "s.*"}), ("last of none", {"last_by_subj": "t"}),
            ("last bad", {"last_by_subj": "s.."}), ("next", {"next_by_subj": "s.1"}), ("next from", {"next_by_subj": "s.0", "seq": 2}),
            ("next wild", {"next_by_subj": "s.>", "seq": 5}), ("next of none", {"next_by_subj": "t", "seq": 1}),
            ("next beyond", {"next_by_subj": "s.>", "seq": 50}),
            ("time", {"start_time": "2001-01-01T00:00:00Z"}), ("time beyond", {"start_time": "2060-01-01T00:00:00Z"}),
            ("time and next", {"start_time": "2001-01-01T00:00:00Z", "next_by_subj": "s.2"}),
            ("time bad", {"start_time": "yesterday"}),
            ("time and seq", {"start_time": "2001-01-01T00:00:00Z", "seq": 1}),
            ("seq and last", {"seq": 1, "last_by_subj": "s.0"}), ("last and next", {"last_by_subj": "s.0", "next_by_subj": "s.0"}),
            ("time and last", {"start_time": "2001-01-01T00:00:00Z", "last_by_subj": "s.0"}),
            ("batch", {"seq": 1, "batch": 2}), ("max bytes", {"seq": 1, "max_bytes": 2}), ("multi", {"multi_last": ["s.*"]}),
            ("no headers", {"seq": 4, "no_hdr": True}), ("batch negative", {"seq": 4, "batch": -1}),
            ("max bytes negative", {"seq": 4, "max_bytes": -1}), ("nothing", {}), ("seq negative", {"seq": -1}), ("unknown", {"sequence": 1})):
        rec(label, js.api("STREAM.MSG.GET.S", body))


@scenario()
def test_message_delete(js, rec):
    js.stream("S")
    js.stream("KEPT", deny_delete=True, deny_purge=True)
    for i in range(8):
        js.store("s.x", "message %d" % i)
    js.store("kept.x", "m")
    rec("one", js.api("STREAM.MSG.DELETE.S", {"seq": 3}))
    rec("the same", js.api("STREAM.MSG.DELETE.S", {"seq": 3}))
    rec("without erase", js.api("STREAM.MSG.DELETE.S", {"seq": 5, "no_erase": True}))
    rec("beyond", js.api("STREAM.MSG.DELETE.S", {"seq": 99}))
    rec("zero", js.api("STREAM.MSG.DELETE.S", {"seq": 0}))
    rec("nothing", js.api("STREAM.MSG.DELETE.S", {}))
    rec("no body", js.api("STREAM.MSG.DELETE.S"))
    rec("negative", js.api("STREAM.MSG.DELETE.S", {"seq": -1}))
    rec("denied", js.api("STREAM.MSG.DELETE.KEPT", {"seq": 1}))
    rec("purge denied", js.api("STREAM.PURGE.KEPT"))
    rec("state", js.state("S"))
    rec("first", js.api("STREAM.MSG.DELETE.S", {"seq": 1}))
    rec("second", js.api("STREAM.MSG.DELETE.S", {"seq": 2}))
    rec("state, first moves over the gap", js.state("S"))
    rec("last", js.api("STREAM.MSG.DELETE.S", {"seq": 8}))
    rec("state, last stays", js.state("S"))
    for seq in (4, 6, 7):
        js.api("STREAM.MSG.DELETE.S", {"seq": seq})
    rec("state, empty", js.state("S"))
    rec("next one", js.store("s.x", "after"))
    rec("state, one", js.state("S"))
    js.stream("M", storage="memory")
    for i in range(3):
        js.store("m.x", "message %d" % i)
    rec("memory", [js.api("STREAM.MSG.DELETE.M", {"seq": seq}) for seq in (0, 1, 1, 9, 3, 3)])


@scenario()
def test_purge(js, rec):
    made = 0
    for storage in ("file", "memory"):
        for label, body in (("no body", b""), ("empty", {}), ("filter", {"filter": "s.1"}), ("filter wild", {"filter": "s.*"}),
                            ("filter of none", {"filter": "t"}), ("seq", {"seq": 5}), ("seq 1", {"seq": 1}), ("seq 0", {"seq": 0}),
                            ("seq beyond", {"seq": 50}), ("seq next", {"seq": 11}), ("keep", {"keep": 3}), ("keep 0", {"keep": 0}),
                            ("keep more", {"keep": 30}), ("filter and keep", {"filter": "s.0", "keep": 1}),
                            ("filter and seq", {"filter": "s.0", "seq": 8}), ("keep and seq", {"keep": 1, "seq": 5}),
                            ("filter and seq beyond", {"filter": "s.0", "seq": 80}), ("unknown", {"name": "x"}),
                            ("filter bad", {"filter": "s.."})):
            made += 1
            name = "S%d" % made
            js.stream(name, storage=storage, subjects=["s.>"])
            for i in range(10):
                js.store("s.%d" % (i % 3), "message %d" % i)
            rec("%s: %s" % (storage, label), js.api("STREAM.PURGE." + name, body))
            rec("%s: %s, state" % (storage, label), js.state(name))
            js.raw("STREAM.DELETE." + name)
