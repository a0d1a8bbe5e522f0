"""What a JetStream cluster promises (docs/reliability.md), one check for each event, on three servers in network namespaces.

Each case is a process with servers of its own (cluster_scene.py). Most end alike: all heals, each replica leads in turn, and has every
acknowledged message. The part "crash" has about one case of each promise, and "faults" has the rest. Stores and logs of a failure are kept.

Needs the right to make network namespaces; checks of disks need that to mount, and those of clocks libfaketime. Else they are skipped.
"""

import concurrent.futures
import contextlib
import datetime
import functools
import glob
import itertools
import json
import os
import time

import pytest

from harness import cluster_load as load
from harness import cluster_net, js_cluster, timing
from harness.cluster_load import S
from harness.cluster_scene import STREAM, Scene, document, flip_bit, wait
from harness.server import Server

pytestmark = [pytest.mark.timed, pytest.mark.paired, pytest.mark.fixed_leaders]

CHECKS, SHORT = {}, set()
SILENCE = 3.0 # seconds for what must not happen: longer than an election
LOST = 6.0 # seconds after which a request that can be repeated counts as lost
WENT_BACK = "has less than it once confirmed"


def check(name, *args, short=False):
    def register(run):
        CHECKS[name] = lambda scene: run(scene, *args)
        if short:
            SHORT.add(name)
        return run
    return register


def refuses(scene, node, why):
    """For a while this server acknowledges nothing."""
    limit = time.monotonic() + SILENCE
    with scene.client(node) as js:
        while time.monotonic() < limit:
            answer = scene.offer(js, 0.5)
            assert not answer.get("seq"), "%s acknowledges a message %s: %s" % (node.name, why, answer)
            timing.pause(0.05)


def goes_on_without(scene, node):
    """The other two take messages, and one of them leads."""
    scene.ask_only(*(other for other in scene.nodes if other is not node))
    scene.put(50)
    wait(lambda: scene.leader(STREAM) not in (None, node.name), "%s keeps the lead", node.name)
    scene.put(50)


# ---- acknowledgements and crashes

@check("acknowledgement: waits for the disks of a majority", short=True)
def ack_waits(scene):
    leader, one, other = scene.begin()
    one.freeze(True)
    scene.ask_only(leader)
    scene.put(10)
    other.freeze(True)
    refuses(scene, leader, "that only its own disk has")
    one.freeze(False)
    other.freeze(False)
    scene.verify()


@check("power: all servers lose what they have not flushed", short=True)
def power(scene):
    scene.begin()
    scene.consumer("C")
    with scene.client() as js:
        acked = take(js, "C", 60, lambda seq: True, patience=timing.LIMIT)
    assert acked, "the consumer delivers nothing"
    scene.put(500)
    for node in scene.nodes:
        node.break_disk()
    for node in scene.nodes:
        node.kill()
        node.repair_disk()
    scene.restart(*scene.nodes)
    scene.verify()
    floor = scene.call("CONSUMER.INFO.%s.C" % STREAM, {})["ack_floor"]["stream_seq"]
    assert floor == max(acked), "acks up to %d were confirmed, the consumer knows of %d" % (max(acked), floor)


@check("power: one server after the other is killed under load, then all", ("kill", "kill", "all killed"))
@check("lost disk: under load", ("wipe",), short=True)
def under_load(scene, faults):
    scene.start()
    parts = js_cluster.make_parts(scene)
    js_cluster.work(scene, parts, faults)
    js_cluster.check(scene, parts)


# ---- a minority's disks

@check("lost disk: the leader's")
def lost_disk(scene):
    leader, _, _ = scene.begin()
    leader.kill()
    leader.wipe()
    goes_on_without(scene, leader)
    scene.restart(leader)
    scene.verify()


@check("old copy: the others run")
def old_copy(scene):
    _, old, _ = scene.begin()
    old.stop()
    backup = scene.copy(old)
    scene.restart(old)
    scene.verify()
    old.kill()
    scene.restore(old, backup)
    scene.restart(old)
    old.wait_log(WENT_BACK)
    scene.verify()


@check("old copy: all servers were killed", Server.kill, short=True)
@check("old copy: all servers were ended", Server.stop)
def old_copy_alone(scene, end):
    """`old` and `behind` are a majority, and neither has the last messages."""
    leader, old, behind = scene.begin()
    old.stop()
    backup = scene.copy(old)
    scene.restart(old)
    scene.wait_whole()
    limit = time.monotonic() + (2.5 if end is Server.kill else 0.5) # what is known of others is written once a second
    while time.monotonic() < limit:
        scene.put(5)
    end(behind)
    scene.ask_only(leader, old)
    scene.put(50)
    end(leader)
    end(old)
    scene.restore(old, backup)
    scene.restart(old, behind)
    refuses(scene, behind, "although the only server that has the last ones is away")
    old.wait_log(WENT_BACK)
    scene.restart(leader)
    scene.verify()


@check("old copy: a clone of another server's store", short=True)
def clone(scene):
    """The server refuses the clone. With an empty store instead it must not vote as if it had lost nothing."""
    leader, cloned, behind = scene.begin()
    behind.stop()
    scene.ask_only(leader, cloned)
    scene.put(50)
    leader.kill()
    cloned.kill()
    scene.restore(cloned, behind.data)
    cloned.spawn()
    assert cloned.wait_exit() == 1, "%s starts with the store of %s" % (cloned.name, behind.name)
    cloned.wait_log('the store belongs to the server "%s", but server_name is "%s"' % (behind.name, cloned.name))
    cloned.kill()
    cloned.wipe()
    scene.restart(cloned, behind)
    refuses(scene, behind, "although the only server that has the last ones is away")
    scene.restart(leader)
    scene.verify()


# ---- changes of the leader, partitions, pauses, clocks

@check("change of leader: a publisher is acknowledged, or told that nobody listens", short=True)
def told_to_retry(scene):
    """Clients repeat a publish after that status only; an error would reach the application."""
    scene.begin()
    for _ in range(3):
        with scene.client(scene.by_role()[0]) as js:
            js.publish("$JS.API.STREAM.LEADER.STEPDOWN." + STREAM, "", None, js.inbox())
            sent = []
            for _ in range(200):
                scene.count += 1
                sent.append((scene.count, scene.send(js, scene.count)))
                timing.pause(0.0002)
            for number, inbox in sent:
                answer = scene.hear(js, number, inbox, SILENCE)
                assert "error" not in answer, "a publish is refused while the lead moves: %s" % (answer,)
    scene.verify()


def runs_of(answers):
    kinds = ("+".join(one.status or "answer" for one in found) or "none" for found in answers)
    return [(kind, len(list(run))) for kind, run in itertools.groupby(kinds)]


def answers_during(scene, via, subject, body, event):
    """Sends requests before, during and after the event, which moves the lead; their answers, a list for each."""
    with scene.client(via) as js:
        inboxes, leader = [], scene.leader(STREAM)
        while len(inboxes) < 600 or len(inboxes) % 200 != 0 or (scene.leader(STREAM) in (leader, None) and len(inboxes) < 20000):
            inboxes.append(js.inbox())
            js.publish(subject, body, None, inboxes[-1])
            if len(inboxes) == 100:
                event()
            timing.pause(0.0002)
        answers = {inbox: [] for inbox in inboxes}
        while one := js.take(lambda one: isinstance(one, load.Message), 0.2 if all(answers.values()) else LOST):
            answers[one.subject].append(one)
    assert all(answers.values()), "requests to %s through %s get: %s" % (subject, via.name, runs_of(answers.values()))
    return list(answers.values())


@check("change of leader: publishes are answered once, though others subscribe to their subject", short=True)
def beside_subscribers(scene):
    """A message that a stall of the machine holds for a whole move reaches both leaders (docs/internals/raft.md); a fault shows in many moves."""
    nodes, twice = scene.begin(), []
    stored = scene.call("STREAM.INFO." + STREAM, {})["state"]["last_seq"]
    for queue, watched, via in itertools.product((b"", b"workers"), range(3), range(3)):
        with scene.client(nodes[watched]) as watcher, scene.client(nodes[0]) as admin:
            watcher.client.send(b"SUB log.> %s 77\r\n" % queue)
            watcher.request("$JS.API.STREAM.INFO." + STREAM, "", None, LOST)
            scene.say("queue %r; subscriber on %d, publisher on %d", queue, watched, via)
            order = json.dumps({"placement": {"preferred": nodes[1].name}})
            move = functools.partial(admin.publish, "$JS.API.STREAM.LEADER.STEPDOWN." + STREAM, order, None, admin.inbox())
            answers = answers_during(scene, nodes[via], "log.0", "", move)
        twice += [runs_of(answers)] if any(len(found) > 1 for found in answers) else []
        assert len(twice) <= 1, "publishes have two answers: %s" % (twice,)
        stored += sum("seq" in document(one) for found in answers for one in found)
        last = scene.call("STREAM.INFO." + STREAM, {})["state"]["last_seq"]
        assert last == stored, "%d publishes were acknowledged, and %d are stored" % (stored, last)
        nodes = scene.by_role()


@check("change of leader: a leader that is stopped answers each request first", short=True)
def stop_answers(scene):
    scene.begin(allow_direct=True)
    scene.consumer("C")
    with scene.client() as js:
        assert take(js, "C", 1, lambda seq: True, patience=timing.LIMIT), "the consumer delivers nothing"
    for subject, body in (("log.0", ""), ("$JS.API.DIRECT.GET." + STREAM, '{"seq":1}'), ("$JS.ACK.%s.C.1.1.1.1.0" % STREAM, "+ACK"),
                          ("$JS.API.STREAM.INFO." + STREAM, ""), ("$JS.API.STREAM.NAMES", "")):
        leader = next(node for node in scene.nodes if node.name == next(iter(scene.ask_all({}).values()))["meta_cluster"]["leader"])
        scene.lead(STREAM, leader)
        others = [node for node in scene.nodes if node is not leader]
        scene.ask_only(*others)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            answers_during(scene, others[0], subject, body, functools.partial(pool.submit, leader.stop))
        scene.restart(leader)
        scene.wait_whole()


@check("partition: the leader is cut off", "both", short=True)
@check("partition: the leader hears nobody", "in")
@check("partition: nobody hears the leader", "out")
def partition(scene, directions):
    leader, _, _ = scene.begin()
    scene.isolate(leader, directions)
    with scene.client(leader) as js:
        scene.count += 1
        number, inbox = scene.count, scene.send(js, scene.count)
        goes_on_without(scene, leader)
        answer = scene.hear(js, number, inbox, 0.1)
        assert not answer.get("seq"), "a leader without a majority acknowledges a message: %s" % (answer,)
        scene.net.heal()
        scene.verify()
        if scene.hear(js, number, inbox, 0.1).get("seq"):
            scene.has_all("after a late acknowledgement")


def seconds_old(text):
    return time.time() - datetime.datetime.strptime(text[:19] + "+0000", "%Y-%m-%dT%H:%M:%S%z").timestamp()


@check("clock: a day ahead from the start", "+1d", "+1d", short=True)
@check("clock: jumps a day ahead while its server leads", "+0", "+1d")
@check("clock: a day behind", "-1d", "-1d")
def clock(scene, first, then):
    """Its server follows, leads, and leads with only one other. Messages live for an hour, but for one that has two seconds."""
    wrong = scene.nodes[0]
    wrong.set_clock(first)
    scene.begin(max_age=3600 * S, allow_msg_ttl=True)
    for number in range(6): # its server leads some of them, and has to answer
        scene.call("STREAM.CREATE.MORE%d" % number, {"name": "MORE%d" % number}, login=load.LOGINS[STREAM])
    scene.lead(STREAM, scene.nodes[1])
    scene.put(10)
    scene.lead(STREAM, wrong)
    wrong.set_clock(then)
    wrong.wait_log("this server's clock is")
    scene.put(10)
    scene.nodes[2].kill()
    scene.ask_only(wrong)
    with scene.client() as js:
        began = time.monotonic()
        seq = wait(lambda: document(js.request("log.brief", "brief", {"Nats-TTL": "2s"}, LOST)).get("seq"), "a message with a TTL is refused")
        age = seconds_old(scene.call("STREAM.INFO." + STREAM, {})["state"]["last_ts"])
        assert -5 < age < 60, "a message that was just stored is %d s old" % (age,)
        wait(lambda: document(js.request("$JS.API.STREAM.MSG.GET." + STREAM, json.dumps({"seq": seq}), None, LOST))
             .get("error", {}).get("err_code") == load.NOT_FOUND, "a message outlives its TTL")
        assert time.monotonic() - began > 1, "a message with a TTL of 2 s is gone after %.1f s" % (time.monotonic() - began,)
    scene.restart(scene.nodes[2])
    scene.verify()


@check("many streams: they keep their leaders, and a server that returns applies all it missed", short=True)
def many_streams(scene):
    scene.start()
    call = functools.partial(scene.call, login=load.LOGINS[STREAM])
    leaders, limit = {}, time.monotonic() + 2 * SILENCE
    while len(leaders) < 500 or (len(leaders) < 2000 and time.monotonic() < limit):
        name = "M%d" % len(leaders)
        leaders[name] = call("STREAM.CREATE." + name, {"name": name, "num_replicas": 3})["cluster"]["leader"]
    timing.pause(SILENCE)
    moved = [name for name, leader in leaders.items() if call("STREAM.INFO." + name, {})["cluster"].get("leader") != leader]
    assert not moved, "%d of %d streams have another leader, although nothing failed" % (len(moved), len(leaders))
    away = scene.nodes[1]
    away.stop()
    with scene.client(scene.nodes[0]) as js:
        for name in leaders:
            wait(lambda name=name: document(js.request(name, "x", {"Nats-Msg-Id": "1"}, LOST)).get("seq"), "%s takes no message", name)
    scene.restart(away)
    wait(lambda: scene.ask_all({}).get(away.name, {}).get("messages") == len(leaders), "%s lacks messages", away.name)


# ---- damage

def flipped_bits(scene, node, seqs=(7, 50, 100)):
    for seq in seqs:
        scene.flip(scene.files(node, "*.seg"), seq)


def torn_checkpoints(scene, node):
    for path in scene.files(node, "*.ckpt"):
        os.truncate(path, os.path.getsize(path) // 2)


def flipped_checkpoints(scene, node):
    for path in scene.files(node, "*.ckpt"):
        flip_bit(path, 8192 + 16)


def missing_segment(scene, node):
    os.remove(scene.files(node, "*.seg")[0])


@check("damage: flipped bits in the leader's messages", flipped_bits, None)
@check("damage: torn checkpoints", torn_checkpoints, None)
@check("damage: flipped bits in checkpoints", flipped_checkpoints, None)
@check("damage: a missing segment", missing_segment, None)
@check("damage: flipped bits in two replicas", flipped_bits, functools.partial(flipped_bits, seqs=(8, 50, 99)))
@check("damage: flipped bits in one replica, a missing segment in another", flipped_bits, missing_segment, short=True)
@check("damage: torn checkpoints in one replica, a missing segment in another", torn_checkpoints, missing_segment)
def damage(scene, first, second):
    """In the end the stream is served without the replica that was whole, so the others have been repaired."""
    leader, one, whole = scene.begin()
    for _ in range(2): # the log keeps what the older checkpoint lacks
        scene.put(20)
        scene.wait_equal()
        for node in scene.nodes:
            assert node.stop() == 0, "%s does not end well" % (node.name,)
        scene.restart(*scene.nodes)
    scene.wait_whole()
    hurt = [(node, harm) for node, harm in ((leader, first), (one, second)) if harm]
    for node in scene.nodes:
        node.stop()
    for node, harm in hurt:
        harm(scene, node)
    scene.restart(*scene.nodes)
    scene.verify()
    for node, _ in hurt:
        node.wait_log("damage")
    whole.kill()
    scene.ask_only(leader, one)
    for node in (leader, one):
        scene.lead(STREAM, node)
        scene.has_all(node.name + " without " + whole.name)


@check("damage: flipped bits in the logs of two replicas", short=True)
def damaged_logs(scene):
    """One after the other: a replica that lost entries does not vote until it has them. From then on it does,
    although each start finds the damaged file."""
    for node, seq in zip(scene.begin()[:2], (20, 70)):
        scene.put(20)
        node.kill()
        scene.flip(glob.glob(node.data + "/**/*.wal", recursive=True), seq)
        scene.restart(node)
        node.wait_log("damage")
        scene.verify()
    for node in scene.nodes:
        node.kill()
    scene.restart(*scene.nodes)
    scene.verify()


# ---- full, failing and stuck disks

def fill_until_refused(scene, nodes, refused):
    """A log has room in files that it made earlier: large messages use that up."""
    for node in nodes:
        node.need_disk()
        node.fill()
    with scene.client(nodes[0]) as js:
        wait(lambda: refused(document(js.request("log.large", "x" * 900_000, None, 2))), "full disks change nothing")


def forget_large(scene):
    scene.call("STREAM.PURGE." + STREAM, {"filter": "log.large"})


@check("disk: the leader's is full")
def full_disk(scene):
    leader, _, _ = scene.begin()
    fill_until_refused(scene, [leader], lambda _: "Out of disk space" in leader.log())
    goes_on_without(scene, leader)
    fill = iter(range(150)) # more than its log has room for
    with scene.client() as js:
        wait(lambda: document(js.request("log.large", "x" * 900_000, None, LOST)).get("seq") and next(fill, None) is None, "the others take no more")
    forget_large(scene)
    leader.drain()
    scene.verify()


@check("disk: the leader's is stuck", short=True)
def stuck_disk(scene):
    leader, _, _ = scene.begin()
    leader.freeze(True)
    goes_on_without(scene, leader)
    leader.wait_log("has not ended a write")
    leader.freeze(False)
    leader.wait_log("takes writes again")
    scene.verify()


@check("disk: the leader's fails for a while", short=True)
def failing_disk(scene):
    leader, _, _ = scene.begin()
    leader.refuse_writes(True)
    goes_on_without(scene, leader)
    leader.wait_log("the log cannot be written")
    leader.refuse_writes(False)
    leader.wait_log("takes writes again")
    scene.verify()
    for node in scene.nodes:
        node.kill()
    scene.restart(*scene.nodes)
    scene.verify()


@check("disk: the leader's file system fails")
def failed_file_system(scene):
    """It has to be mounted anew, which needs its files closed."""
    leader, _, _ = scene.begin()
    leader.break_disk()
    goes_on_without(scene, leader)
    leader.wait_log("the log cannot be written")
    scene.ask_only(leader)
    scene.put(10)
    scene.has_all("through the server without a disk")
    leader.kill()
    leader.repair_disk()
    scene.restart(leader)
    scene.verify()


@check("full disks: of the followers", slice(1, 3))
@check("full disks: of the leader and a follower", slice(0, 2), short=True)
@check("full disks: of all", slice(0, 3))
def full_majority(scene, which):
    full = scene.begin()[which]
    scene.consumer("C")
    fill_until_refused(scene, full, lambda answer: "error" in answer)
    with scene.client() as js:
        wait(lambda: "error" in scene.offer(js, 2), "small messages are not refused")
        for seq in (1, 100):
            assert scene.call("STREAM.MSG.GET." + STREAM, {"seq": seq})["message"]["seq"] == seq, "message %d cannot be read" % (seq,)
        wait(lambda: take(js, "C", 10, lambda seq: True), "no delivery is made and its ack confirmed")
    scene.call("STREAM.MSG.DELETE." + STREAM, {"seq": 50, "no_erase": True})
    del scene.acked[50]
    forget_large(scene)
    state = scene.call("STREAM.INFO." + STREAM, {"subjects_filter": "log.large"})["state"]
    assert not state.get("subjects") and state["num_deleted"] > 0, "a delete and a purge were confirmed: %s" % (state,)
    for node in full:
        node.drain()
    scene.put(10)
    scene.verify()


@check("full disks: of the followers, under a burst of the largest messages")
def full_under_burst(scene):
    def has_ballast(node):
        return [os.path.getsize(path) for path in glob.glob(node.data + "/**/log/ballast", recursive=True)] == [8 << 20]

    leader, *full = scene.begin()
    for _ in range(2):
        for node in full:
            node.need_disk()
            wait(lambda node=node: has_ballast(node), "%s has no ballast", node.name)
        with scene.client(leader) as js:
            for node in full:
                node.fill()
            for _ in range(3):
                js.publish("log.large", "x" * (1 << 20), None, js.inbox())
            wait(lambda: "error" in scene.offer(js, 2), "small messages are not refused")
        forget_large(scene)
        for node in full:
            node.drain()
        scene.put(10)
    scene.verify()


@check("lost disks: of a majority", short=True)
def lost_majority(scene):
    kept, *lost = scene.begin()
    kept.stop()
    segments = {path: os.path.getsize(path) for path in scene.files(kept, "*.seg")}
    for node in lost:
        node.kill()
        node.wipe()
    scene.restart(*scene.nodes)
    refuses(scene, kept, "after a majority has lost its disks")
    with scene.client(lost[0]) as js:
        answer = js.raw("STREAM.CREATE." + STREAM, {"name": STREAM, "subjects": ["log.>"], "num_replicas": 3}, seconds=1)
        assert not isinstance(answer, dict) or "config" not in answer, "the stream is made anew: %s" % (answer,)
    kept.wait_log("a majority has lost its votes")
    assert kept.stop() == 0, "%s does not end well" % (kept.name,)
    assert segments == {path: os.path.getsize(path) for path in scene.files(kept, "*.seg")}, "files of the last replica have changed"
    scene.restart(kept)
    state = wait(lambda: scene.states().get(STREAM, {}).get(kept.name), "the last replica is gone")
    assert state["messages"] == len(scene.acked), "the last replica has %d of %d messages" % (state["messages"], len(scene.acked))


# ---- consumers and reads

def numbers(one):
    """(how often it was delivered, its sequence)"""
    return tuple(int(token) for token in one.reply.split(".")[4:6])


def take(js, consumer, batch, acks, got=None, patience=0.5):
    """One pull. Adds its deliveries to `got`, and acknowledges the sequences that `acks` likes; those that were confirmed."""
    confirmed = []
    for one in js.fetch(STREAM, consumer, {"batch": batch, "expires": int(patience * S) // 2}, batch, patience):
        if one.reply:
            if got is not None:
                got.append(numbers(one))
            answer = js.request(one.reply, "+ACK", None, 2 * patience) if acks(numbers(one)[1]) else None
            if answer is not None and not answer.status:
                confirmed.append(numbers(one)[1])
    return confirmed


@check("consumer: its leader is cut off", "cut", short=True)
@check("consumer: its leader is killed", "kill")
@check("consumer: its leader steps down", "step")
def consumer(scene, fault):
    """Odd messages are acknowledged, even ones never. The old leader is asked for messages as long as it takes requests."""
    scene.begin()
    scene.consumer("C", ack_wait=S // 2, max_deliver=3)
    got, confirmed = [], {}

    def pull(node, batch):
        with scene.client(node) as js:
            for seq in take(js, "C", batch, lambda seq: seq % 2, got):
                confirmed.setdefault(seq, len(got))

    for _ in range(2):
        leader, one, _ = scene.by_role()
        pull(leader, 30)
        if fault == "cut":
            scene.isolate(leader)
            pull(leader, 30)
        elif fault == "kill":
            leader.kill()
        else:
            scene.lead(STREAM, one)
        goes_on_without(scene, leader)
        pull(one, 30)
        scene.net.heal()
        if fault == "kill":
            scene.restart(leader)
        scene.wait_whole()

    def is_done():
        pull(None, 500)
        about = scene.call("CONSUMER.INFO.%s.C" % STREAM, {})
        return about["num_pending"] + about["num_ack_pending"] == 0
    wait(is_done, "the consumer does not come to an end")
    times = {seq: [count for count, other in got if other == seq] for seq in scene.acked}
    for seq, counts in times.items():
        assert counts, "message %d was never delivered" % (seq,)
        assert max(counts) <= 3 and len(set(counts)) == len(counts), "max_deliver is 3, and message %d came as delivery %s" % (seq, counts)
    assert len(confirmed) > 100 and any(len(counts) == 3 for counts in times.values()), "too few acks, or no redeliveries"
    late = [seq for at, (_, seq) in enumerate(got) if at >= confirmed.get(seq, len(got))]
    assert not late, "messages were delivered after their ack was confirmed: %s" % (late,)


@check("consumer: without acks it keeps its place when its leader steps down")
def keeps_place(scene):
    _, one, _ = scene.begin()
    scene.consumer("C", ack_policy="none")
    got = []
    with scene.client() as js:
        take(js, "C", 10, lambda seq: False, got, timing.LIMIT)
        scene.lead(STREAM, one)
        wait(lambda: take(js, "C", 10, lambda seq: False, got) or len(got) > 10, "the new leader delivers nothing")
    assert [seq for _, seq in got] == list(range(1, len(got) + 1)), "deliveries: %s" % (got,)


@check("pause: a leader that was suspended gives no old reads and deliveries", short=True)
def suspended(scene):
    """Its client's requests wait in the socket, and it stays cut off: it takes them for a leader's."""
    leader, one, _ = scene.begin()
    scene.consumer("C", ack_wait=3600 * S)
    with scene.client(leader) as js:
        inbox = js.inbox()
        timing.pause(1) # the group goes quiet: a leader with a timer would step down before it reads the requests
        leader.suspend(True)
        scene.isolate(leader)
        js.publish("$JS.API.CONSUMER.MSG.NEXT.%s.C" % STREAM, "10", None, inbox)
        goes_on_without(scene, leader)
        with scene.client(one) as other:
            wait(lambda: take(other, "C", 10, lambda seq: True), "the new leader delivers nothing")
        last, info, get = max(scene.acked), js.inbox(), js.inbox()
        js.publish("$JS.API.STREAM.INFO." + STREAM, "", None, info)
        js.publish("$JS.API.STREAM.MSG.GET." + STREAM, json.dumps({"seq": last}), None, get)
        leader.suspend(False)
        answer = document(js.take(load.is_answer(get), SILENCE))
        assert answer.get("error", {}).get("err_code") != load.NOT_FOUND, "an acknowledged message is not found"
        answer = document(js.take(load.is_answer(info), 0.5))
        assert not answer.get("cluster", {}).get("leader") or answer["state"]["last_seq"] >= last, "a leader tells an old state: %s" % (answer,)
        stale = js.take(lambda one: isinstance(one, load.Message) and one.reply.startswith("$JS.ACK."), 0.1)
        assert stale is None, "a message is delivered after its ack was confirmed: %s" % (stale and stale.reply,)
    scene.net.heal()
    scene.verify()


@check("read: sees the last acknowledged message while the lead moves")
def reads(scene):
    scene.begin()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(scene.client(node)) for node in scene.nodes]
        leaders = set()
        for turn in range(300):
            if turn % 20 == 0:
                clients[0].publish("$JS.API.STREAM.LEADER.STEPDOWN." + STREAM, "", None, clients[0].inbox())
            seq = scene.offer(clients[turn % 3], 0.5).get("seq", 0)
            about = document(clients[(turn + 1) % 3].request("$JS.API.STREAM.INFO." + STREAM, "", None, 2))
            if seq and about.get("cluster", {}).get("leader"):
                leaders.add(about["cluster"]["leader"])
                assert about["state"]["last_seq"] >= seq, "%d was acknowledged, the leader then has %d" % (seq, about["state"]["last_seq"])
            found = document(clients[(turn + 2) % 3].request("$JS.API.STREAM.MSG.GET." + STREAM, json.dumps({"seq": seq or 1}), None, 2))
            assert found.get("error", {}).get("err_code") != load.NOT_FOUND, "%d was acknowledged, and is not found" % (seq,)
    assert len(leaders) > 1, "the lead has not moved"
    scene.verify()


# ---- the program

@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.part("crash" if name in SHORT else "faults")) for name in CHECKS])
def test_promise(options, name, evidence):
    def play():
        scene = Scene(options, evidence, 1)
        try:
            CHECKS[name](scene)
            scene.stop_all()
        finally:
            scene.end()

    cluster_net.in_own_network(play)
