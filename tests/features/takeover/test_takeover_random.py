"""Lets $NATS_SERVER write stores of random histories, stops or kills it, and compares their take-over with its own restart on a copy:
streams, messages, consumers, and what each consumer then delivers. Every fifth seed is a cluster of three. Half of the stores are copied ahead meanwhile.
That restart drops two things which the take-over must keep: pending messages below an ack floor, and consumers of a work queue that overlap.

It runs seeds from N on until the time is over, at least one, and keeps the store of a failure.
"""

import dataclasses
import itertools
import random
import re
import shutil
import signal
import tempfile
import time

import pytest

from harness import js_servers
from harness.checks import expect_same, until
from harness.js_servers import swap
from harness.nats_stores import FOREVER, KEYS, S, client, node, publish, seq_of, shown
from harness.takeover import copy_ahead, differences_of, read_whole

pytestmark = pytest.mark.part("takeover")

TOKENS = "abcd"
STEPS = 300
COPIES = ("MIRROR", "SOURCED")


@dataclasses.dataclass
class Deliveries:
    """What a consumer has delivered, as sets of the stream's sequences."""
    given: set[int] = dataclasses.field(default_factory=set)
    repeated: set[int] = dataclasses.field(default_factory=set)
    acked: set[int] = dataclasses.field(default_factory=set)
    passed: set[int] = dataclasses.field(default_factory=set)  # pending during a purge by subject, which may raise the ack floor
    refiltered: bool = False


class History:
    """Requests may be refused: that is history, too."""

    def __init__(self, js, draw, replicas):
        self.js, self.draw, self.replicas = js, draw, replicas
        self.streams, self.consumers, self.deliveries, self.held, self.states = {}, {}, {}, [], {}
        for number in range(4):
            self.add_stream("S%d" % number)
        js.stream("ORIGIN", num_replicas=replicas)
        js.stream("MIRROR", subjects=None, mirror={"name": "ORIGIN"}, num_replicas=replicas)
        self.streams["SOURCED"] = js.stream("SOURCED", subjects=None, sources=[{"name": "ORIGIN"}], num_replicas=replicas,
                                            retention=draw.choice(("limits", "workqueue")))["config"]

    def limits(self):
        return {key: self.draw.choice((-1, -1, self.draw.randint(low, high)))
                for key, low, high in (("max_msgs", 3, 40), ("max_bytes", 2000, 60000), ("max_msgs_per_subject", 1, 6))}

    def add_stream(self, name):
        draw = self.draw
        self.streams[name] = self.js.stream(
            name, retention=draw.choice(("limits", "limits", "interest", "workqueue")), discard=draw.choice(("old", "old", "new")),
            compression=draw.choice(("none", "s2")), allow_rollup_hdrs=True, duplicate_window=FOREVER, num_replicas=self.replicas,
            **self.limits())["config"]

    def subject(self, name):
        return "%s.%s" % ("origin" if name == "SOURCED" else name.lower(), self.draw.choice(TOKENS))

    def some_seq(self, name):
        """A cluster of nats-servers repeats removals at its restart, and so loses a later message whose sequence one has named."""
        last = self.js.state(name).get("last_seq", 0)
        return self.draw.randint(1, last + 2) if self.replicas == 1 else self.draw.randint(min(1, last), last)

    def publish(self, name):
        draw = self.draw
        for _ in range(draw.randint(1, 5)):
            headers = draw.choice([None] * 20 + [{"Nats-Msg-Id": draw.randrange(50)}] * 8 + [{"Nats-Rollup": "sub"}, {"Nats-Rollup": "all"}])
            publish(self.js, self.subject(name), "%d " % draw.randrange(10 ** 6) * draw.choice((1, 1, 200)), headers)
            if headers == {"Nats-Rollup": "sub"}:
                self.purged_by_subject(name)

    def delete(self, name):
        self.js.raw("STREAM.MSG.DELETE." + name, {"seq": self.some_seq(name), "no_erase": self.draw.random() < 0.7})

    def purge(self, name):
        bound = self.draw.choice(({}, {"seq": self.some_seq(name)}, {"keep": self.draw.randint(1, 5)}))
        subject = self.draw.choice(({}, {"filter": self.subject(name)}))
        self.js.raw("STREAM.PURGE." + name, bound | subject)
        if subject:
            self.purged_by_subject(name)

    def purged_by_subject(self, name):
        for key, deliveries in self.deliveries.items():
            if key[0] == name:
                deliveries.passed |= deliveries.given - deliveries.acked

    def update(self, name):
        if name != "SOURCED":
            self.js.raw("STREAM.UPDATE." + name, self.streams[name] | self.limits())

    def configure(self, name):
        """Makes a consumer, or gives it another filter. A cluster of nats-servers deletes the jobs that a wider one has passed."""
        draw, key = self.draw, (name, "c%d" % self.draw.randrange(3))
        if key in self.consumers and self.replicas > 1:
            return
        config = self.consumers.get(key, {"durable_name": key[1], "ack_policy": "explicit", "ack_wait": 3600 * S})
        if key not in self.consumers and self.streams[name]["retention"] != "workqueue":
            config |= {"ack_policy": draw.choice(("explicit", "explicit", "all", "none"))} | draw.choice((
                {}, {}, {"deliver_policy": "last"}, {"deliver_policy": "new"},
                {"deliver_policy": "by_start_sequence", "opt_start_seq": self.some_seq(name)}))
        config = config | {"filter_subject": draw.choice(("", self.subject(name)))}
        if self.replicas > 1 and self.streams[name]["retention"] == "workqueue":  # a cluster stays unhealthy after it has refused an overlap
            config["filter_subject"] = self.subject(name)[:-1] + TOKENS[int(key[1][1])]
        if "config" in self.js.raw("CONSUMER.CREATE.%s.%s" % key, {"stream_name": name, "config": config}):
            self.deliveries.setdefault(key, Deliveries()).refiltered |= self.consumers.get(key, config) != config
            self.consumers[key] = config

    def drop(self, name):
        key = (name, "c%d" % self.draw.randrange(3))
        if self.consumers.pop(key, None):
            self.js.raw("CONSUMER.DELETE.%s.%s" % key)
            del self.deliveries[key]
            self.held = [one for one in self.held if one[0] != key]

    def fetch(self, name):
        for key in [key for key in self.consumers if key[0] == name and self.draw.random() < 0.6]:
            count = self.draw.randint(1, 8)
            found = self.js.fetch(*key, {"batch": count, "no_wait": True}, count)
            for one in found:
                if not one.status and self.consumers[key]["ack_policy"] != "none":
                    self.held.append((key, one))
                    self.deliveries[key].repeated |= self.deliveries[key].given & {seq_of(one)}
                    self.deliveries[key].given.add(seq_of(one))

    def answer(self, unused):
        for _ in range(min(len(self.held), self.draw.randint(1, 10))):
            key, one = self.held.pop(self.draw.choice((0, self.draw.randrange(len(self.held)))))
            word, deliveries = self.draw.choice(["+ACK"] * 8 + ["+TERM", "+WPI", "-NAK", "-NAK 2h"]), self.deliveries[key]
            self.js.request(one.reply, word)
            if word in ("+ACK", "+TERM"):
                first = 0 if self.consumers[key]["ack_policy"] == "all" else seq_of(one)
                deliveries.acked |= {seq for seq in deliveries.given if first <= seq <= seq_of(one)}

    def run(self, copy):
        steps = [self.publish] * 12 + [self.fetch] * 7 + [self.answer] * 7 + [self.configure] * 3 + [self.delete] * 2 + [self.purge, self.update, self.drop]
        steps += [lambda unused: copy()] * self.draw.randint(0, 1)
        for _ in range(self.draw.randint(STEPS // 10, STEPS)):
            self.draw.choice(steps)(self.draw.choice(sorted(self.streams)))
        await_copies(self.js)
        self.states = {"app " + name: self.js.state(name) for name in self.streams if name != "SOURCED"}
        return self


def await_copies(js):
    """Returns when mirror and source have a message that was published now."""
    before = js.state("SOURCED")["last_seq"]
    seq = publish(js, "origin.mark")["seq"]

    def copied():
        last = js.raw("STREAM.MSG.GET.SOURCED", {"last_by_subj": "origin.mark"}).get("message", {})
        return js.state("MIRROR")["last_seq"] == seq and last.get("seq", 0) > before
    until("the copies", copied)


def deliveries(js, stream, consumer, stored, last):
    """The messages that are new to the consumer, and those that it gives out again after a NAK."""
    seqs = []
    for seq in stored:
        js.request("$JS.ACK.%s.%s.1.%d.%d.0.0" % (stream, consumer, seq, last), "-NAK")
    while found := [seq_of(one) for one in js.fetch(stream, consumer, {"batch": 100, "no_wait": True}, 100) if not one.status]:
        seqs += found
    return sorted(seqs)


def outcome(running):
    """Each server gives the newest copied message its own time and headers."""
    with client(running) as js:
        await_copies(js)
        found = shown(running, ["app"])
        for name, stream in found.items():
            if stream["state"]["last_seq"] == 0:  # a purge makes this 1 on a single nats-server, and a kill 0 again
                del stream["state"]["first_seq"]
            if name[4:] in (*COPIES, "ORIGIN"):
                stream["messages"] = [[one[0], one[2], one[4]] for one in stream["messages"]]
                del stream["state"]["bytes"]
            for consumer, about in stream["consumers"].items():
                last = about["delivered"][0] if about["delivered"] else 0
                stored = [one[0] for one in stream["messages"] if about["config"]["ack_policy"] != "none"]
                stream["consumers"][consumer] = {"config": about["config"], "delivers": deliveries(js, name[4:], consumer, stored, last)}
    return found


def forget(stream, seqs):
    stream["messages"] = [one for one in stream["messages"] if one[0] not in seqs]
    stream["state"] = {"last_seq": stream["state"]["last_seq"]}
    for consumer in stream["consumers"].values():
        consumer["delivers"] = [seq for seq in consumer["delivers"] if seq not in seqs]


def removed_in(state):
    return {*range(state["first_seq"]), *state.get("deleted", [])}


def expect_alike(expected, found, before):
    """`before`: the states before a kill. The files do not show what limits have removed: either server may bring such messages back,
    and nats-server's restart may remove one too many. And a cluster of nats-servers takes minutes to remove what no consumer of an interest stream needs."""
    for name in expected.keys() & found.keys():
        own, other = ({one[0] for one in side[name]["messages"]} for side in (found, expected))
        doubtful = set()
        if name in before:
            doubtful = {seq for seq in own ^ other if seq < before[name]["first_seq"]} | (own - other - set(before[name].get("deleted", [])))
        if name in before and expected[name]["config"]["num_replicas"] > 1:  # only the old leader of a consumer has passed those that are back
            back = removed_in(before[name])
            if expected[name]["config"]["max_msgs_per_subject"] > 0:  # nats-server may apply this limit again with its log
                doubtful |= (own - other) & back
            for consumer in (*expected[name]["consumers"].values(), *found[name]["consumers"].values()):
                consumer["delivers"] = [seq for seq in consumer["delivers"] if seq not in back]
        if expected[name]["config"]["retention"] == "interest" and expected[name]["config"]["num_replicas"] > 1:
            doubtful |= (other - own).difference(*(consumer["delivers"] for consumer in expected[name]["consumers"].values()))
        if doubtful:
            forget(expected[name], doubtful)
            forget(found[name], doubtful)
        expect_same(*({name: " ".join(str(one[0]) for one in side[name]["messages"])} for side in (expected, found)))
    expect_same(expected, found)


def named_pending(*nodes):
    """The messages that the report names as pending below an ack floor, by stream and consumer. Nothing else may differ."""
    named = {}
    lines = [line for running in nodes for line in differences_of(running)]
    for line in lines:
        match = re.fullmatch(r"consumer 'APP > (\w+) > (\w+)': .* below its ack floor .*: ([\d, to]+)", line)
        assert match, line
        for first, last in re.findall(r"(\d+)(?: to (\d+))?", match.group(3)):
            named.setdefault(match.group(1, 2), set()).update(range(int(first), int(last or first) + 1))
    for running in nodes:
        own = len(differences_of(running))
        assert ("%d on this server, %d on others" % (own, len(lines) - own) if lines else "remove them") in running.log(), \
            "\n".join(line for line in running.log().splitlines() if "take-over" in line)
    return named


def expect_pending_kept(expected, found, history, named, current):
    """Checks the messages that a purge by subject may have left below an ack floor, and adds to `expected` those that nats-server drops.
    `current`: the files have the last acks and deliveries, which a single server writes a moment later."""
    assert named.keys() <= history.consumers.keys(), "the report names %s" % named
    for key, known in history.deliveries.items():
        ours, theirs = found["app " + key[0]], expected["app " + key[0]]
        assert key[1] in ours["consumers"], "%s is gone" % (key,)
        delivers, doubtful = set(ours["consumers"][key[1]]["delivers"]), named.get(key, set())
        below, waiting = known.passed & delivers, (known.passed - known.acked) & {one[0] for one in ours["messages"]}
        if "app " + key[0] in history.states:  # a kill may bring them back
            waiting -= removed_in(history.states["app " + key[0]])
        certain = below - known.acked if ours["config"]["retention"] == "workqueue" else (below & known.repeated) - known.acked
        dropped = delivers - set(theirs["consumers"][key[1]]["delivers"])
        # Else the purge may end them in nats-server's store: it records a purged message as acknowledged, and with it all before.
        if not known.refiltered and history.consumers[key]["ack_policy"] != "all":
            assert waiting <= delivers, "%s has lost %s" % (key, waiting - delivers)
        least, most = (below & dropped) - certain, below
        if current:
            least, most = least | (below & known.acked), below - certain
        assert least <= doubtful <= most, "%s delivers %s after %s, and the report names %s" % (key, delivers, known, doubtful)
        theirs["consumers"][key[1]]["delivers"] = sorted({*theirs["consumers"][key[1]]["delivers"], *(below & dropped)})
        removed = [one for one in ours["messages"] if one[0] in below and one[0] not in {other[0] for other in theirs["messages"]}]
        if removed and ours["config"]["retention"] != "limits":  # as if they were acknowledged
            theirs["messages"] = sorted(theirs["messages"] + removed)
            for stream in (ours, theirs):
                forget(stream, ())


def add_overlapping(expected, history, restart):
    """nats-server shows a consumer that its restart has dropped from a work queue when that is the only one."""
    for (stream, name), config in history.consumers.items():
        if name not in expected["app " + stream]["consumers"]:
            others = {key[1]: other["filter_subject"] for key, other in history.consumers.items() if key[0] == stream and key[1] != name}
            assert history.streams[stream]["retention"] == "workqueue" and any(
                "" in (config["filter_subject"], other) or config["filter_subject"] == other for other in others.values()), \
                "nats-server has dropped %s of %s" % (name, stream)
            alone = restart(*("%s/obs/%s" % (stream, other) for other in others))
            expected["app " + stream]["consumers"][name] = alone["app " + stream]["consumers"][name]


def single(ringbus, nats, draw, sig, folder):
    def restart(*without):
        copy = tempfile.mkdtemp(prefix="copy-", dir=folder)
        shutil.copytree(folder + "/store", copy, dirs_exist_ok=True)
        for path in without:
            shutil.rmtree("%s/jetstream/APP/streams/%s" % (copy, path))
        with node(nats, copy, options) as again:
            return outcome(again)
    options = draw.choice(list(KEYS.values()))
    with node(nats, folder + "/store", options) as old:
        with client(old) as js:
            history = History(js, draw, 1).run(lambda: copy_ahead(ringbus, old))
        old.stop(sig)
    expected = restart()
    add_overlapping(expected, history, restart)
    with node(ringbus, folder + "/store", options, "shards: %d\n" % draw.randint(1, 4)) as new:
        named, found = named_pending(new), outcome(new)
        print("read whole:", read_whole(new.log()))
    expect_pending_kept(expected, found, history, named, sig == signal.SIGTERM)
    expect_alike(expected, found, history.states if sig == signal.SIGKILL else {})


def settled_outcome(cluster):
    with cluster.connect() as js:
        for name in until("the streams", lambda: cluster.done("STREAM.NAMES")["streams"]):
            cluster.settled(name, 3)
            for consumer in js.raw("CONSUMER.NAMES." + name)["consumers"] or []:
                if consumer[0] == "c":
                    cluster.settled(name, 3, consumer)
    return outcome(cluster["n1"])


def three(ringbus, nats, draw, sig, folder):
    with js_servers.started(nats, 3) as cluster:
        until("three servers for a stream", lambda: cluster.add("FIRST"))
        with cluster.connect() as js:
            history = History(js, draw, 3).run(lambda: copy_ahead(ringbus, cluster[draw.randrange(3)]))
        for name in draw.sample(cluster.names, 3):
            cluster[name].stop(sig)
        shutil.copytree(cluster.folder, folder + "/store")
        swap(cluster, nats)
        expected = settled_outcome(cluster)
        cluster.kill(*cluster.names)
        cluster.wipe(*cluster.names)
        shutil.copytree(folder + "/store", cluster.folder, dirs_exist_ok=True)
        swap(cluster, ringbus)
        named, found = named_pending(*cluster.running.values()), settled_outcome(cluster)
    expect_pending_kept(expected, found, history, named, True)
    expect_alike(expected, found, history.states if sig == signal.SIGKILL else {})


def test_random_stores(binary, nats, options):
    """One store for each seed from --seed on, for --seconds. The store of a failure is kept."""
    end = time.monotonic() + options.seconds
    for seed in itertools.count(options.seed):
        draw = random.Random(seed)
        sig, folder = draw.choice((signal.SIGTERM, signal.SIGKILL)), tempfile.mkdtemp(prefix="interop-takeover-random-")
        print("--seed %d: %s, store in %s" % (seed, sig.name, folder))
        (single if seed % 5 else three)(binary, nats, draw, sig, folder)
        shutil.rmtree(folder)
        if time.monotonic() >= end:
            break
