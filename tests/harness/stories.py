"""The stories of js_random.py: lists of requests that a number alone decides.

"~A" stands for a stream's name, which differs from one telling to the next. A request is a list: its kind ("api", "direct", "pub",
"fast", "take", "restart" or "sleep"), a subject or name, a body, and for some kinds headers or words.
"""

import json
import random

S = 1_000_000_000
FAR = "2060-01-01T00:00:00Z"
OLD = "2001-01-01T00:00:00Z"
NAMES = "ABCD"
KINDS = ("messages", "configs", "batches", "fast", "copies", "ages", "headers", "texts", "restarts")


class Random(random.Random):
    """Choices that stories are made of."""

    def maybe(self, chance):
        return self.random() < chance

    def some(self, items, most):
        return self.sample(items, self.randint(0, min(most, len(items))))


# ---- what requests are made of

ODD = (None, "", "x", "1", 0, 1, -1, 1.5, 1e3, True, False, [], {}, [1], ["x"], {"x": 1}, 1 << 31, (1 << 31) - 1, 1 << 32, (1 << 63) - 1,
       1 << 63, (1 << 64) - 1, 1 << 64, -(1 << 31) - 1, -(1 << 63), -(1 << 63) - 1)

SUBJECT_LISTS = (["a.>"], ["a.*"], ["a.*", "b.*"], ["a.x", "a.y"], ["a.*.*", "a.*"], ["b.>"], ["b.*", "c"], ["c"], [], None, ["a.>", "a.x"],
                 ["a.x", "a.x"], ["*.x"], ["*"], [">"], ["a..b"], ["a.>.b"], [" "], [""], ["$JS.x"], ["$SYS.x"], ["$KV.b.>"], ["a.x", ""],
                 ["\u00e4.*"], ["a.**"], ["a.x*"], ["a>"], ["_INBOX.x"], ["$JS.API.CONSUMER.>"], ["$JS.EVENT.ADVISORY.x"], ["$NRG.x"], ["$JSC.>"])
USUAL_SUBJECTS = 8

SUBJECTS = ("a.x", "a.y", "a.z", "a.x.y", "b.x", "b.y", "c", "d")
VAGUE = "a.>.b" # what nats-server finds with it is never the same
FILTERS = SUBJECTS + ("a.*", "a.>", ">", "*.x", "b.*", "none", "", "a.x*", "a b", "a..b", VAGUE)
TRANSFORMS = ({"src": "a.*", "dest": "t.$1"}, {"src": "a.*", "dest": "t.{{wildcard(1)}}"}, {"src": "a.>", "dest": "t.>"},
              {"src": ">", "dest": "t.>"}, {"dest": "t.>"}, {"src": "", "dest": "t.>"}, {"src": "a.*", "dest": "t.$2"},
              {"src": "a.*", "dest": "t.{{partition(3,1)}}"}, {"src": "a.*.*", "dest": "t.$2.$1"}, {"src": "a.x", "dest": "a.y"},
              {"src": "a.x", "dest": ""}, {"src": "a.x"}, {}, {"src": "a..", "dest": "t"}, {"src": "a.*", "dest": "t"}, {"src": "a.*", "dest": "t.>"},
              {"src": "a.*", "dest": "t.{{split(1,-)}}"}, {"src": "a.*", "dest": "t.{{foo(1)}}"}, {"src": "a.*", "dest": "t.{{wildcard(3)}}"},
              {"src": "a.*", "dest": "t.{{left(1,1)}}"}, {"src": "*.*", "dest": "$2.$1"}, {"src": "b.*", "dest": "a.$1"}, {"src": "a.x", "dest": "t.*"},
              {"src": "a.*", "dest": "t.{{wildcard()}}"}, {"src": "a.*", "dest": "t.{{partition(0,1)}}"}, {"src": "a.*", "dest": "t..$1"})


REPUBLISHED_TO = ("t.>", "r.>")
REPUBLISHED = tuple(one for one in TRANSFORMS if one.get("dest")) # nats-server lets an update without one go round for ever


def origin(rng, name):
    """A mirror or source."""
    made = {"name": rng.choice((name, name, name, "~C", "NOPE", "", "a.b"))}
    if rng.maybe(0.2):
        made["opt_start_seq"] = rng.choice((1, 2, 5))
    if rng.maybe(0.15):
        made["opt_start_time"] = rng.choice((OLD, FAR))
    if rng.maybe(0.35):
        made["filter_subject"] = rng.choice(FILTERS[:-2]) # whether those would make a cycle is nobody's business
    if rng.maybe(0.35):
        made["subject_transforms"] = [rng.choice(TRANSFORMS) for _ in range(rng.randint(0, 2))]
    if rng.maybe(0.05):
        made["external"] = rng.choice(({"api": "$JS.x.API", "deliver": ""}, {"api": "", "deliver": "x"}, {"api": "$JS.API"}, {}))
    return made


def usual(rng, key):
    """A value of a stream's member as people give it, limits of it included."""
    return {
        "description": lambda: rng.choice(("", "d", "\u20ac <&>", "d" * 4096, "d" * 4097)),
        "subjects": lambda: rng.choice(SUBJECT_LISTS[:USUAL_SUBJECTS] if rng.maybe(0.8) else SUBJECT_LISTS),
        "retention": lambda: rng.choice(("limits", "interest", "workqueue")),
        "max_consumers": lambda: rng.choice((-1, 0, 1, 2, -5)),
        "max_msgs": lambda: rng.choice((-1, 0, 1, 2, 3, 5, -2)),
        "max_bytes": lambda: rng.choice((-1, 0, 1, 50, 100, 200, 1000, -2)),
        "max_age": lambda: rng.choice((0, 60 * S, 3600 * S, -1, 99_999_999, 120 * S)),
        "max_msgs_per_subject": lambda: rng.choice((-1, 0, 1, 2, 3, -2)),
        "max_msg_size": lambda: rng.choice((-1, 0, 1, 30, 100, -2)),
        "discard": lambda: rng.choice(("old", "new")),
        "storage": lambda: rng.choice(("file", "memory")),
        "num_replicas": lambda: rng.choice((0, 1, 1, 1, 2, 3, 5, 6, -1)),
        "no_ack": lambda: rng.maybe(0.1),
        "duplicate_window": lambda: rng.choice((0, 60 * S, 120 * S, 3600 * S, -1, 1, 100_000_000)),
        "placement": lambda: rng.choice(({}, {"cluster": "x"}, {"tags": ["a"]}, {"preferred": "one"}, None, {"tags": []})),
        "mirror": lambda: rng.choice((None, origin(rng, "~A"), origin(rng, "~B"))),
        "sources": lambda: rng.choice((None, [origin(rng, "~A")], [origin(rng, "~B")], [origin(rng, "~A"), origin(rng, "~B")],
                                       [origin(rng, "~A"), origin(rng, "~A")])),
        "sealed": lambda: rng.maybe(0.15),
        "deny_delete": lambda: rng.maybe(0.5),
        "deny_purge": lambda: rng.maybe(0.5),
        "allow_rollup_hdrs": lambda: rng.maybe(0.7),
        "allow_direct": lambda: rng.maybe(0.8),
        "mirror_direct": lambda: rng.maybe(0.5),
        "discard_new_per_subject": lambda: rng.maybe(0.8),
        "subject_transform": lambda: rng.choice(TRANSFORMS + (None,)),
        "republish": lambda: rng.choice((None, {**rng.choice(REPUBLISHED), "headers_only": rng.maybe(0.5)}, rng.choice(REPUBLISHED),
                                         {"src": "a.>", "dest": "r.>"}, {"src": ">", "dest": "r.>"}, {"src": ">", "dest": ">"})),
        "first_seq": lambda: rng.choice((0, 2, 10, 1 << 40)),
        "compression": lambda: rng.choice(("none", "s2")),
        "consumer_limits": lambda: rng.choice(({}, {"max_ack_pending": 5}, {"inactive_threshold": S}, {"max_ack_pending": -1},
                                               {"max_ack_pending": 5, "inactive_threshold": 60 * S})),
        "metadata": lambda: rng.choice(({}, {"a": "b"}, {"b": "\u20ac<", "a": ""}, {"_nats.level": "9"}, {"_nats.x": "y"}, None,
                                        {"_nats.req.level": "3"}, {"_nats.ver": "1"})),
        "allow_msg_ttl": lambda: rng.maybe(0.8),
        "subject_delete_marker_ttl": lambda: rng.choice((0, S, 60 * S, 999_999_999, -1)),
        "allow_atomic": lambda: rng.maybe(0.8),
        "allow_msg_counter": lambda: rng.maybe(0.7),
        "allow_msg_schedules": lambda: rng.maybe(0.7),
        "allow_batched": lambda: rng.maybe(0.7),
        "persist_mode": lambda: rng.choice(("default", "async", "")),
        "pedantic": lambda: rng.maybe(0.7),
        "template_owner": lambda: "x",
        "nope": lambda: 1,
    }[key]()


KEYS = ("description", "retention", "max_consumers", "max_msgs", "max_bytes", "max_age", "max_msgs_per_subject",
        "max_msg_size", "discard", "storage", "num_replicas", "no_ack", "duplicate_window", "placement", "mirror", "sources", "sealed",
        "deny_delete", "deny_purge", "allow_rollup_hdrs", "allow_direct", "mirror_direct", "discard_new_per_subject", "subject_transform",
        "republish", "first_seq", "compression", "consumer_limits", "metadata", "allow_msg_ttl", "subject_delete_marker_ttl", "allow_atomic",
        "allow_msg_counter", "allow_msg_schedules", "allow_batched", "persist_mode", "pedantic")
RARE = ("mirror", "sources", "num_replicas", "sealed", "placement", "no_ack")


def members(rng, most):
    """Some members of a configuration."""
    made = {}
    for key in rng.some(KEYS, most):
        if key in RARE and rng.maybe(0.6):
            continue
        made[key] = usual(rng, key)
    if rng.maybe(0.03):
        made[rng.choice(("template_owner", "nope"))] = 1
    if rng.maybe(0.04):
        made[rng.choice(KEYS + ("subjects",))] = rng.choice(ODD)
    if made.get("first_seq") == (1 << 64) - 1: # nats-server begins at 0 again
        del made["first_seq"]
    return made


def configuration(rng, name, most):
    made = {"name": name, "subjects": usual(rng, "subjects"), **members(rng, most)}
    if rng.maybe(0.1) or made.get("mirror") and rng.maybe(0.8):
        del made["subjects"]
    return made


HEADERS = {
    "Nats-Msg-Id": ("1", "2", "3", ""),
    "Nats-Expected-Stream": ("~A", "~A", "~B", "", "X"),
    "Nats-Expected-Last-Sequence": ("0", "1", "2", "3", "4", "5", "x", "-1", "", "+1", "01", " 1"),
    "Nats-Expected-Last-Subject-Sequence": ("0", "1", "2", "3", "4", "x", "-1", "", "+1", "01"),
    "Nats-Expected-Last-Subject-Sequence-Subject": FILTERS,
    "Nats-Expected-Last-Msg-Id": ("1", "2", "3", ""),
    "Nats-Rollup": ("sub", "all", "sub", "all", "x", "SUB", ""),
    "Nats-TTL": ("3600", "2h", "never", "0", "x", "", "-1", "1h30m", "100ms"),
    "Nats-Incr": ("1", "-3", "+2", "0", "x", "", "1.5", "99999999999999999999999"),
    "Nats-Schedule": ("@at " + FAR, "@every 1h", "@at x", "", "@every 1ms", "0 0 5 1 1 *", "@yearly", "* * *"),
    "Nats-Schedule-Target": SUBJECTS + ("a.*", ""),
    "Nats-Schedule-TTL": ("5s", "x", "1h"),
    "Nats-Schedule-Source": ("a.y", "a.*", ""),
    "Nats-Schedule-Time-Zone": ("Europe/Berlin", "", "UTC"),
    "Nats-Batch-Id": ("b1", "b2", "", "b" * 65),
    "Nats-Batch-Sequence": ("1", "2", "3", "0", "x", ""),
    "Nats-Batch-Commit": ("1", "eob", "0", ""),
    "Nats-Marker-Reason": ("MaxAge", "Purge", "x"),
    "KV-Operation": ("DEL", "PURGE", "PUT"),
    "Nats-Required-Api-Level": ("0", "1", "99", "x", ""),
    "X": ("y", "", "z" * 40),
}


def publish(rng):
    headers = {}
    if rng.maybe(0.6):
        for name in rng.some(list(HEADERS), 3):
            headers[name] = rng.choice(HEADERS[name])
    return ["pub", rng.choice(SUBJECTS[:5] if rng.maybe(0.9) else SUBJECTS), rng.choice(("", "m", "message", "m" * 60)), headers]


def sequence(rng):
    return rng.choice((0, 1, 2, 3, 4, 5, 6, 8, 20)) if rng.maybe(0.97) else rng.choice(ODD)


def which(rng, direct):
    """A body of MSG.GET and DIRECT.GET. nats-server looks for the last message of ">" at the last sequence only."""
    made = {}
    for key, chance, value in (
            ("seq", 0.6, lambda: sequence(rng)), ("last_by_subj", 0.15, lambda: rng.choice([one for one in FILTERS if one != ">"])),
            ("next_by_subj", 0.35, lambda: rng.choice([one for one in FILTERS if one != VAGUE])), ("start_time", 0.1, lambda: rng.choice((OLD, FAR, "x", ""))),
            ("no_hdr", 0.1, lambda: rng.maybe(0.7)), ("batch", 0.3, lambda: rng.choice((0, 1, 2, 3, 10, -1))),
            ("max_bytes", 0.15, lambda: rng.choice((0, 1, 10, 50, 1000, -1))),
            ("multi_last", 0.2, lambda: rng.choice(([], ["a.>"], ["a.x", "a.y"], [">"], ["none"], ["a.*", "b.*"], ["a..b"], ["a.x", "a.*"]))),
            ("up_to_seq", 0.15, lambda: sequence(rng)), ("up_to_time", 0.1, lambda: rng.choice((OLD, FAR))), ("nope", 0.01, lambda: 1)):
        if rng.maybe(chance if direct else chance * 0.7):
            made[key] = value()
    return made


def question(rng, name, config):
    """Something that is asked of, or done to, the stream `name`."""
    def update():
        if rng.maybe(0.85):
            # Who becomes a stream of interest keeps in nats-server what nobody wants.
            return ["api", "STREAM.UPDATE." + name, {**config, **members(rng, 3), "retention": config.get("retention", "limits")}]
        return ["api", "STREAM.UPDATE." + name, configuration(rng, name, 4)]

    def purge():
        made = {}
        for key, chance, value in (("filter", 0.5, lambda: rng.choice(FILTERS)), ("seq", 0.4, lambda: sequence(rng)),
                                   ("keep", 0.4, lambda: sequence(rng)), ("nope", 0.02, lambda: 1)):
            if rng.maybe(chance):
                made[key] = value()
        return ["api", "STREAM.PURGE." + name, made]

    def consumer():
        label = rng.choice("PQ")
        made = {"durable_name": label, "ack_policy": rng.choice(("explicit", "explicit", "none", "all"))}
        if rng.maybe(0.5):
            made["filter_subject"] = rng.choice(FILTERS)
        if rng.maybe(0.2):
            made["deliver_policy"] = rng.choice(("all", "new", "last", "last_per_subject"))
        return ["api", "CONSUMER.CREATE.%s.%s" % (name, label), {"stream_name": name, "config": made}]

    def take():
        return ["take", "%s.%s" % (name, rng.choice("PQ")), {"batch": rng.choice((1, 2, 5, 20)), "no_wait": True},
                rng.choice(("+ACK", "+ACK", "-NAK", "+TERM", ""))]

    def info():
        made = {}
        for key, chance, value in (("deleted_details", 0.5, lambda: True), ("subjects_filter", 0.6, lambda: rng.choice(FILTERS)),
                                   ("offset", 0.2, lambda: rng.choice((0, 1, 2, 9, -1)))):
            if rng.maybe(chance):
                made[key] = value()
        return ["api", "STREAM.INFO." + name, made]

    def names():
        made = {}
        if rng.maybe(0.7):
            made["subject"] = rng.choice([one for one in FILTERS if ".." not in one and ">." not in one])
        if rng.maybe(0.3):
            made["offset"] = rng.choice((0, 1, 2, 9, -1))
        return ["api", rng.choice(("STREAM.NAMES", "STREAM.LIST")), made]

    def get_by_subject():
        return ["direct", name + "." + rng.choice([one for one in FILTERS if one and " " not in one]), rng.choice((None, {}, {"seq": 1}, which(rng, True)))]

    return rng.choices((
        update, purge, consumer, take, info, names, get_by_subject,
        lambda: ["api", "STREAM.MSG.GET." + name, which(rng, False)],
        lambda: ["api", "STREAM.MSG.DELETE." + name, {"seq": sequence(rng), **({"no_erase": True} if rng.maybe(0.3) else {})}],
        lambda: ["direct", name, which(rng, True)],
        lambda: ["api", "STREAM.CREATE." + name, {**config, **(members(rng, 2) if rng.maybe(0.5) else {})}],
        lambda: ["api", "STREAM.DELETE." + name, None],
    ), (20, 8, 9, 9, 6, 2, 2, 8, 8, 12, 3, 1))[0]()


def batches(rng):
    """Atomic batches, some of them side by side, mostly as they should be."""
    config = {"name": "~A", "subjects": ["a.>"], "allow_atomic": True, **members(rng, 2)}
    for key in ("mirror", "no_ack", "num_replicas", "placement"):
        config.pop(key, None)
    steps, next_seq = [["api", "STREAM.CREATE.~A", config]], {}
    for _ in range(rng.randint(5, 25)):
        if rng.maybe(0.15):
            steps.append(publish(rng))
            continue
        batch = rng.choice(("b1", "b1", "b2"))
        seq = next_seq.get(batch, 1)
        headers = {"Nats-Batch-Id": batch, "Nats-Batch-Sequence": str(seq if rng.maybe(0.95) else rng.randint(1, 5))}
        next_seq[batch] = seq + 1
        if rng.maybe(0.3):
            headers["Nats-Batch-Commit"] = rng.choice(("1", "1", "1", "eob", "0"))
            next_seq[batch] = 1
        if rng.maybe(0.3):
            name = rng.choice([one for one in HEADERS if not one.startswith("Nats-Batch")])
            headers[name] = rng.choice(HEADERS[name])
        steps.append(["pub", rng.choice(SUBJECTS[:4]), rng.choice(("", "m", "message")), headers])
    return steps


def fast(rng):
    """Fast batches, up to two side by side; a publish behind each message tells when all of it was answered."""
    config = {"name": "~A", "subjects": ["a.>"], "allow_batched": True, **members(rng, 2)}
    for key in ("mirror", "sources", "no_ack", "num_replicas", "placement", "sealed"):
        config.pop(key, None)
    steps, next_seq, number = [["api", "STREAM.CREATE.~A", config]], {}, 0
    gaps = rng.maybe(0.5) # or headers: with both, nats-server may not say how a batch ended
    for _ in range(rng.randint(5, 25)):
        batch = rng.choice(("b1", "b1", "b2"))
        if batch not in next_seq:
            number += 1
            next_seq[batch] = [1, "%s%d.%s.%s" % (batch, number, rng.choice((1, 2, 10)), rng.choice(("fail", "ok")))]
        seq, words = next_seq[batch]
        operation = 0 if seq == 1 else 1
        if rng.maybe(0.15):
            operation = rng.choice((2, 2, 3, 4))
        at = rng.randint(1, 6) if gaps and rng.maybe(0.1) else seq
        if operation in (2, 3) and rng.maybe(0.9):
            del next_seq[batch]
        elif operation != 4:
            next_seq[batch][0] = at + 1
        headers = {}
        if not gaps and rng.maybe(0.4):
            name = rng.choice([one for one in HEADERS if not one.startswith("Nats-Batch") and one != "Nats-Expected-Last-Msg-Id"])
            headers[name] = rng.choice(HEADERS[name])
        steps.append(["fast", rng.choice(SUBJECTS[:4]), rng.choice(("", "m", "message")), headers, "%s.%d.%d.$FI" % (words, at, operation)])
    return steps


def copies(rng):
    """Streams that copy others, made before and after there is something to copy."""
    def copy(name):
        config = {**members(rng, 2), "name": "~" + name}
        for key in ("mirror", "sources", "no_ack", "num_replicas", "placement", "subject_delete_marker_ttl", "sealed", "retention", "max_msg_size"):
            config.pop(key, None)
        if rng.maybe(0.4):
            config["mirror"] = origin(rng, "~A")
        else:
            config["sources"] = [origin(rng, rng.choice(("~A", "~B"))) for _ in range(rng.randint(1, 2))]
            if rng.maybe(0.3):
                config["subjects"] = [name.lower() + ".>"]
            if len(config["sources"]) > 1: # which come in any order
                for key in ("max_msgs", "max_bytes", "max_msgs_per_subject"):
                    config.pop(key, None)
        for one in [config.get("mirror")] + config.get("sources", []):
            if one and one.get("opt_start_time") == FAR: # from when it is asked: what is published at that moment may be in it
                one["opt_start_time"] = OLD
        return ["api", "STREAM.CREATE.~" + name, config]

    steps = [["api", "STREAM.CREATE.~A", {"name": "~A", "subjects": ["a.>"], "allow_direct": True}],
             ["api", "STREAM.CREATE.~B", {"name": "~B", "subjects": ["b.>"]}]]
    more = [["pub", rng.choice(SUBJECTS[:6]), rng.choice(("", "m")), {"Nats-Msg-Id": str(number)} if rng.maybe(0.3) else {}]
            for number in range(rng.randint(3, 12))]
    gone = [["api", "STREAM.MSG.DELETE.~A", {"seq": rng.randint(1, 4)}] for _ in range(rng.randint(0, 2))]
    at = rng.randint(0, len(more)) # what goes does so before anybody copies: nobody knows how far copies are
    rest = more[at:] + [copy("C"), copy("D")]
    rng.shuffle(rest)
    return steps + more[:at] + gone + rest


def ages(rng):
    """Lives and ages of a second or two, and what is left of them."""
    steps = []
    for name in NAMES:
        config = {"name": "~" + name, "subjects": [name.lower() + ".>"], "storage": rng.choice(("file", "memory")), "allow_msg_ttl": rng.maybe(0.8)}
        for key, value in (("max_age", S), ("subject_delete_marker_ttl", rng.choice((S, 60 * S))), ("max_msgs_per_subject", 1),
                           ("allow_rollup_hdrs", True), ("max_msgs", 3), ("deny_purge", True), ("retention", "interest")):
            if rng.maybe(0.3):
                config[key] = value
        if "subject_delete_marker_ttl" in config:
            config.pop("max_msgs", None) # in nats-server a marker may drive out another message before it replaces its own
        steps.append(["api", "STREAM.CREATE.~" + name, config])
        for _ in range(rng.randint(1, 6)):
            headers = {"Nats-TTL": rng.choice(("1", "1s", "2", "never", "60"))} if rng.maybe(0.6) else {}
            if rng.maybe(0.2):
                headers[rng.choice(("KV-Operation", "Nats-Marker-Reason"))] = rng.choice(("DEL", "PURGE", "MaxAge"))
            steps.append(["pub", "%s.%s" % (name.lower(), rng.choice("xyz")), "m", headers])
    return steps + [["sleep", "", 2.8]]


LINES = ("Nats-Msg-Id: 1", "Nats-Msg-Id:1", "Nats-Msg-Id:  1 ", "nats-msg-id: 1", "Nats-Msg-Id : 1", " Nats-Msg-Id: 1", "Nats-Msg-Id:",
         "X-Nats-Msg-Id: 1", "X: Nats-Msg-Id: 1", "A: b", ":", ": x", "Nats-Expected-Stream: ~A", "Nats-Expected-Stream:\t~A",
         "Nats-Expected-Last-Sequence: 1", "Nats-Expected-Last-Sequence:1 ", "Nats-Rollup: sub", "Nats-Rollup:all", "Nats-TTL: 1h", "Nats-TTL:1h ",
         "Nats-Request-Info: {}", "Nats-Trace-Dest: x", "Nats-Sequence: 7", "Nats-Stream: x", "Nats-Subject: x", "Nats-Time-Stamp: x")


def rough_headers(rng):
    """Header blocks as nobody should write them."""
    steps = [["api", "STREAM.CREATE.~A", {"name": "~A", "subjects": ["a.>"], "allow_direct": True, "allow_rollup_hdrs": rng.maybe(0.5),
                                          "allow_msg_ttl": rng.maybe(0.5), "storage": rng.choice(("file", "memory"))}]]
    for _ in range(12):
        block = rng.choice(("NATS/1.0", "NATS/1.0", "NATS/1.0", "NATS/1.0 503", "NATS/1.0 100 Idle")) + "\r\n"
        block += "".join(line + "\r\n" for line in rng.some(LINES, 4)) + "\r\n"
        steps.append(["pub", rng.choice(SUBJECTS[:3]), rng.choice(("", "m")), block])
        if rng.maybe(0.3):
            steps.append(["direct", "~A", {"seq": rng.randint(1, 6), **rng.choice(({}, {"batch": 2}, {"no_hdr": True}))}])
    return steps


LITTLE = list('{}[]",:0123456789eE.+- \n\t\\\0/untfalsr') + [
    "\\u00e4", "\\ud800", "\\ud83d\\ude00", "\\u0000", "\\x", "\udcff", "\udce2\udc82", "\u2028", "\ufeff", "null", "true", "{}", "[]", '""', "1e2",
    "1.0", "-0", "01", "0x1", "1E+400", "18446744073709551615", "9223372036854775808", "<&>", "//", "/**/", "NaN", "'", '"name":"x",', '"seq":1,']


def spoiled(rng, document):
    """A document's text with little mistakes."""
    text = json.dumps(document, ensure_ascii=rng.maybe(0.5), indent=rng.choice((None, None, 1)))
    for _ in range(rng.choice((0, 1, 1, 1, 2, 3))):
        at = rng.randint(0, len(text))
        kind = rng.randint(0, 5)
        if kind == 0:
            text = text[:at] + rng.choice(LITTLE) + text[at:]
        elif kind == 1:
            text = text[:at] + rng.choice(LITTLE) + text[at + 1:]
        elif kind == 2:
            text = text[:at] + text[at + rng.randint(1, 4):]
        elif kind == 3:
            text = text[:at] if rng.maybe(0.3) else text + rng.choice(LITTLE)
        elif kind == 4:
            text = text[:at] + text[at:at + 8].swapcase() + text[at + 8:]
        else:
            other = rng.randint(0, len(text))
            text = text[:at] + text[min(at, other):max(at, other)] + text[at:]
    return text


def spoiled_story(rng):
    steps = [["api", "STREAM.CREATE.~A", {"name": "~A", "subjects": ["a.>"], "allow_direct": True}]] + [publish(rng) for _ in range(4)]
    for _ in range(12):
        config = configuration(rng, "~A", 3)
        kind, subject, document, *_ = rng.choice((
            lambda: ["api", "STREAM.UPDATE.~A", config], lambda: ["api", "STREAM.CREATE.~A", config],
            lambda: ["api", "CONSUMER.CREATE.~A.P", {"stream_name": "~A", "action": "", "config": {
                "durable_name": "P", "ack_policy": "explicit", "backoff": [S], "max_deliver": 3, "opt_start_time": OLD}}],
            lambda: question(rng, "~A", config)))()
        if kind != "take" and document is not None:
            steps.append([kind, subject, spoiled(rng, document)])
    return steps


def story(number, kind):
    """The requests of one story."""
    rng = Random("%s %d" % (kind, number))
    if kind == "configs": # documents alone: many of them, each made, changed and removed
        steps = []
        for name in NAMES: # one each: nats-server removes the files of a deleted stream in its own time
            config = configuration(rng, "~" + name, 8)
            steps += [["api", "STREAM.CREATE.~" + name, config]]
            for _ in range(3):
                steps += [["api", "STREAM.UPDATE.~" + name, {**config, **members(rng, 4)}]]
            if rng.maybe(0.8):
                steps += [["api", "STREAM.DELETE.~" + name, None]]
        return steps
    if kind == "batches":
        return batches(rng)
    if kind == "fast":
        return fast(rng)
    if kind == "copies":
        return copies(rng)
    if kind == "ages":
        return ages(rng)
    if kind == "headers":
        return rough_headers(rng)
    if kind == "texts":
        return spoiled_story(rng)
    if kind == "restarts": # in the middle of a story; what one server keeps, the other must
        steps = [step for step in story(number, "messages") if "DELETE.~" not in step[1] or "MSG" in step[1]]
        for step in steps[1:]: # nats-server begins there after a restart, if the stream is empty
            if isinstance(step[2], dict):
                step[2].pop("first_seq", None)
        more = [publish(rng) if rng.maybe(0.5) else question(rng, "~A", steps[0][2]) for _ in range(8)]
        # nats-server answers the first CONSUMER.CREATE after it with what the consumer was at the start.
        return steps + [["restart", "", None]] + [step for step in more if step[0] != "take" and "CONSUMER.CREATE" not in step[1]]
    config = configuration(rng, "~A", 5)
    if rng.maybe(0.7):
        config["subjects"] = rng.choice((["a.>"], ["a.*"], ["a.*", "b.*"]))
        config.setdefault("allow_direct", True)
        if rng.maybe(0.2):
            config.setdefault("republish", rng.choice(REPUBLISHED))
    steps = [["api", "STREAM.CREATE.~A", config]]
    if rng.maybe(0.3):
        steps.append(["api", "STREAM.CREATE.~B", configuration(rng, "~B", 4)])
    for _ in range(rng.randint(5, 25)):
        steps.append(publish(rng) if rng.maybe(0.6) else question(rng, "~A", config))
    return steps
