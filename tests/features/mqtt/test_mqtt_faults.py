"""MQTT when writes come late or twice, clients leave at once, and messages wait. Only ringbus passes.

A NATS client plays the other owners of a session. Faults of servers are in the system simulator.
"""

import itertools
import json
import signal
import socket

import pytest

from harness import timing
from harness.mqtt_faults import MESSAGES, consumers, repeat, spy
from harness.mqtt_servers import contents, fields, hear, login
from harness.mqtt_wire import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, SUBACK, V5, ack

pytestmark = [pytest.mark.paired, pytest.mark.stage(5)]

BUSY = 0x89
ORDERED = "%s.%d~%016x%016x%016x" + "0" * 16
SENDERS_MAX = 65536
_numbers = itertools.count()


def write(nats, subject, body, sender, number, previous=0):
    """A numbered write. Returns the stream's answer."""
    reply = ORDERED % (nats.inbox(), next(_numbers), sender, number, previous)
    nats.publish(subject, body, {"Nmqtt-Pub": 1}, reply)
    return json.loads(nats.answer(reply).body)


def test_numbered_writes(stage):
    """A stream stores none twice, none below the sender's last one, and none behind a gap."""
    sub, nats, subject = stage.client().subscribe(stage.topic, 1), stage.nats(), "$MQTT.msgs." + stage.topic
    assert write(nats, subject, "gap", 7, 11, 10)["error"]["err_code"] == 10008
    for body, number, previous in (("a", 10, 0), ("b", 11, 10)):
        assert "last" not in write(nats, subject, body, 7, number, previous), "not stored"
    for number in (11, 10, 3):
        assert write(nats, subject, "late", 7, number)["last"] == "%016x" % 11
    assert "error" not in write(nats, subject + ".unwanted", "x", 7, 12, 11), "refused"
    assert "error" not in write(nats, subject, "c", 7, 13, 12), "a message that nobody wants leaves a gap"
    write(nats, subject, "d", 8, 1)
    assert fields(sub.rest(sub, stage.topic, 1), "payload") == [("a",), ("b",), ("c",), ("d",)]


def test_earlier_owner_with_a_fast_clock(stage):
    """The streams have higher numbers than the session's, which goes on above them."""
    sub, pub, nats = stage.client().subscribe(stage.topic, 2), stage.session(), stage.nats()
    sid = spy(nats, "$MQTT.msgs." + stage.topic)
    assert sub.rest(pub, stage.topic, 1) == []
    order = hear(nats, sid).reply[-64:]
    sender, number = int(order[:16], 16), int(order[16:32], 16)
    for at, stream in enumerate(("msgs", "rmsgs", "qos2.in")):
        write(nats, "$MQTT.%s.%s" % (stream, stage.topic), "ahead", sender, number + ((at + 1) << 50))
    assert sub.payloads(1) == ["ahead"]
    pub.send(*(V5.publish(stage.topic, str(at), 1, retain=True, number=at) for at in range(1, 4)))
    assert [pub.take(PUBACK, at).code for at in range(1, 4)] == [0] * 3
    pub.publish(stage.topic, "4", 2)
    assert list(dict.fromkeys(one.payload for one in sub.rest(pub, stage.topic, 1))) == ["1", "2", "3", "4"]
    assert stage.client().subscribe(stage.topic).payloads(1) == ["3"]


def test_replaced_owner(stage):
    """It has not heard of the next one. It publishes no will, and leaves the session's consumer and held message."""
    node, watcher, nats = stage.serve(), stage.client().subscribe("will"), stage.nats()
    sid = spy(nats, "$MQTT.sess.*")
    old = stage.session(will={"topic": "will", "retain": True}).subscribe("a", 1)
    old.send(V5.publish("b", "held", 2))
    old.take(PUBREC)
    while b"durable_name" not in (record := hear(nats, sid)).body:
        pass
    nats.store(record.subject, json.dumps(json.loads(record.body) | {"owner": ["$MQTT.JSA.elsewhere", 1, 1]}))
    sid = spy(nats, "$JS.API.DIRECT.GET.$MQTT_sess")
    old.disconnect(4, session_expiry=0)
    hear(nats, sid)  # it finds out
    assert watcher.rest(watcher, "will") == []
    found = contents(node)
    assert (found[MESSAGES][1], found["$MQTT_qos2in"][0], found["$MQTT_rmsgs"][0]) == (1, 1, 0)


def test_session_taken_unnoticed(stage):
    """The shard is told to check its sessions, and closes only that client."""
    stage.serve(shards=1)
    stays, nats = stage.client(), stage.nats()
    sid = spy(nats, "$MQTT.sess.*")
    taken, record = stage.client(), hear(nats, sid)
    nats.store(record.subject, "")
    nats.publish(json.loads(record.body)["owner"][0], "0", reply="$MQTT.JSA.nobody")
    assert taken.end() == BUSY
    stays.publish("a", "x", 1)


def test_release_again(stage):
    """The held copy has outlasted its release, as after a crash. The duplicate window plays no part."""
    sub, pub, nats = stage.client().subscribe(stage.topic, 2), stage.session(), stage.nats()
    sid = spy(nats, "$MQTT.qos2.in.%ss.*" % stage.topic)
    pub.publish(stage.topic, "once", 2)
    copy = hear(nats, sid)
    pub.disconnect()
    nats.store(copy.subject, copy.body, [(name, "forgotten" if name.endswith("-Id") else value) for name, value in copy.headers])
    pub = stage.resume()
    assert pub.release(1) == 0
    assert fields(sub.rest(pub, stage.topic, 2), "payload") == [("once",)]


def test_senders_end(stage):
    """The stream keeps the sender of a will until the record says that it is stored, and that of releases until the session ends."""
    stage.serve()
    sub, nats = stage.client().subscribe("a", 2), stage.nats()
    writes, ends, records = (spy(nats, "$MQTT." + one) for one in ("msgs.a", "msgs.$MQTT.end", "sess.*"))
    client = stage.session(will={"topic": "a", "qos": 2})
    client.publish("a", "x", 2)
    client.disconnect(4)
    assert sub.payloads(2) == ["x", "gone"]
    released, will = (hear(nats, writes).reply[-64:-48] for _ in range(2))
    assert hear(nats, ends).reply[-64:-48] == will
    assert any(b'"sent":2' in one.body for one in nats.came(records)), "the next owner would store the will again"
    stage.resume().disconnect(session_expiry=0)
    assert hear(nats, ends).reply[-64:-48] == released


@pytest.mark.timed
def test_many_senders(stage):
    """Neither the next owner nor a late write doubles a message of QoS 2, or replaces a retained one. Those who were forgotten go on."""
    node = stage.serve()
    nats, pub = stage.nats(), stage.session()
    for name in ("sub", "crowd"):
        stage.session(name).subscribe(name, 2).disconnect()
    sids = [spy(nats, "$MQTT." + one) for one in ("qos2.in.*.1", "rmsgs.state", "msgs.sub")]
    pub.publish("sub", "once", 2)
    pub.publish("state", "old", 1, retain=True)
    copy, retained, release = (hear(nats, sid) for sid in sids)
    pub.publish("state", "new", 1, retain=True)
    pub.disconnect()
    nats.store(copy.subject, copy.body, [(name, "forgotten" if name.endswith("-Id") else value) for name, value in copy.headers])
    stays = stage.session("stays")
    number = int(retained.reply[-48:-32], 16) + (1 << 40)
    for subject in ("msgs.crowd", "rmsgs.crowd", "qos2.in.crowd.1"):
        for first in range(1, SENDERS_MAX + 2, 4096):
            nats.send(b"".join(b"HPUB $MQTT.%s %s 18 18\r\nNATS/1.0\r\nA: b\r\n\r\n\r\n" % (subject.encode(), (ORDERED % ("nobody", 0, sender, number + sender, 0)).encode())
                               for sender in range(first, first + 4096)))
            write(nats, "$MQTT." + subject, "", 1 << 60, 2 * number + first)
    stays.publish("sub", "goes on", 2, retain=True)
    stays.publish("sub", "and on", 1)
    node.restart(signal.SIGTERM)
    nats = stage.nats()
    repeat(nats, release)
    repeat(nats, retained)
    pub = stage.resume()
    assert pub.release(1) == 0
    assert (fields(stage.resume("sub").rest(pub, "sub", 2), "payload"), stage.client().subscribe("state").payloads(1)) == ([("once",), ("goes on",), ("and on",)], ["new"])


def test_releases_out_of_order(stage):
    sub, pub = stage.client().subscribe(stage.topic, 2), stage.session()
    for number in (101, 102, 103):
        pub.send(V5.publish(stage.topic, str(number), 2, number=number))
        pub.take(PUBREC, number)
    for number in (103, 101, 102):
        pub.release(number)
    assert fields(sub.rest(pub, stage.topic, 2), "payload") == [("103",), ("101",), ("102",)]


def test_moves_of_a_consumer(stage):
    """Only a higher number changes the deliver subject. The session listens there after the answer, and the record names it."""
    stage.serve()
    sub, nats = stage.session().subscribe("a", 1), stage.nats()
    records, answers = spy(nats, "$MQTT.sess.*"), spy(nats, "$MQTT.JSA.*.*")
    first = consumers(nats)[0]["config"]
    for subject, code in (("$MQTT.sub.x~" + "7" * 16, None), (first["deliver_subject"], 10013)):
        answer = nats.raw("CONSUMER.CREATE.%s.%s" % (MESSAGES, first["name"]), {"stream_name": MESSAGES, "config": first | {"deliver_subject": subject}})
        assert answer.get("error", {}).get("err_code") == code
    nats.raw("CONSUMER.DELETE.%s.%s" % (MESSAGES, first["name"]))
    sub.disconnect()
    sub = stage.resume()
    while b"consumer_create_response" not in (answer := hear(nats, answers).body):
        pass
    assert b"push_bound" not in answer, "a delivery can come before the answer"
    subject = consumers(nats)[0]["config"]["deliver_subject"]
    while subject.encode() not in hear(nats, records).body:
        pass
    assert sub.rest(sub, "a", 1) == []


def test_late_delete_of_a_group(stage):
    """A member that has found the group empty cannot delete the consumer of one that has joined since, and is away."""
    stage.serve()
    nats = stage.nats()
    sid = spy(nats, "$JS.API.CONSUMER.DELETE.>")
    stage.client().subscribe("$share/g/jobs", 1).disconnect()
    late = hear(nats, sid)
    assert timing.until(lambda: not consumers(nats)), "the consumer stays"
    stage.session().subscribe("$share/g/jobs", 1).disconnect()
    assert timing.until(lambda: not consumers(nats)[0].get("push_bound")), "the member stays"
    pub = stage.client()
    pub.publish("jobs", "waits", 1)
    reply = "$MQTT.JSA.late" + late.reply[-65:]
    spy(nats, reply)
    nats.publish(late.subject, reply=reply)
    assert json.loads(nats.answer(reply).body)["error"]["err_code"] == 10013
    assert stage.resume().payloads(1) == ["waits"]


def test_leaving_at_once(stage):
    """The client resets its connection while the server still has to carry out most of its packets."""
    sub = stage.client().subscribe(stage.topic)
    client = stage.client(will={"topic": stage.topic})
    client.send(*(V5.subscribe([("%s/%d" % (stage.topic, at), 1)], at) for at in range(1, 30)), V5.publish(stage.topic, "value"), V5.disconnect())
    client.take(SUBACK)
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
    client.close()
    assert sub.payloads(1) == ["value"]


def test_order_across_filters(stage):
    pub, sub, topics = stage.client(), stage.session(), ["%s/%d" % (stage.topic, at) for at in range(3)]
    assert sub.try_subscribe([(one, 1 + at % 2) for at, one in enumerate(topics)]) == [1, 2, 1]
    for number in range(30):
        if number == 10:
            sub.disconnect()
        pub.publish(topics[number * number % 7 % 3], str(number), 2)
    assert stage.resume(receive_max=4).payloads(30) == [str(number) for number in range(30)]


def test_backlog_at_qos_0(stage):
    """The consumer goes when the client has had it, and leaves."""
    node, pub = stage.serve(mqtt="max_ack_pending: 4"), stage.client()
    stage.session().subscribe("a", 1).disconnect()
    for number in range(20):
        pub.publish("a", str(number), 1)
    sub = stage.resume(receive_max=1).subscribe("a", 0)
    assert fields(sub.rest(pub, "a", 1), "payload") == [(str(number),) for number in range(20)]
    sub.disconnect()
    assert timing.until(lambda: contents(node)[MESSAGES] == (0, 0)), "the consumer stays"
    sub = stage.resume()
    assert sub.rest(pub, "a", 1) == []


def test_many_filters(stage):
    filters = [("house/room %04d/sensor/availability/state" % number, 0) for number in range(5000)]
    sub = stage.session()
    assert sub.try_subscribe(filters) == [0] * len(filters)
    sub.disconnect()
    sub = stage.resume()
    assert sub.rest(sub, filters[-1][0]) == []


def test_expired_messages(stage):
    """They leave the stream, and hold up no later one, though the server had not kept their bytes."""
    node = stage.serve("max_payload: 64KB\nmax_pending: 128KB")
    pub, sub = stage.client(), stage.session(receive_max=1).subscribe("a", 1)
    pub.publish("a", "first", 1)
    for _ in range(5):
        pub.publish("a", "x" * 30000, 1, expiry=1)
    assert timing.until(lambda: contents(node)[MESSAGES][0] == 1), "they are kept"
    assert fields(sub.rest(pub, "a", 1), "payload") == [("first",)]


def test_id_of_a_removed_message(stage):
    """The client may have the id of a delivery of QoS 2, which a PUBREL frees."""
    stage.serve()
    sub, nats = stage.session().subscribe("a", 2), stage.nats()
    sub.publish("a", "x", 2)
    number = sub.take(PUBLISH).number
    sub.disconnect()
    nats.raw("STREAM.PURGE." + MESSAGES)
    sub = stage.resume()
    sub.send(ack(PUBCOMP, sub.take(PUBREL, number).number))
    assert sub.rest(sub, "a", 2) == []


def test_republished(stage):
    stage.nats().stream("S" + stage.topic, subjects=[stage.topic + ".in"], republish={"src": stage.topic + ".in", "dest": stage.topic + ".out"})
    sub = stage.client().subscribe(stage.topic + "/out", 1)
    sub.publish(stage.topic + "/in", "x", 1)
    assert fields(sub.messages(1), "payload", "qos") == [("x", 0)]


def test_wills_that_cannot_be_sent(stage):
    """What the login shows about a will is said at once."""
    node = stage.serve("""accounts { SMALL { jetstream: on, limits { max_payload: 1000 }, users: [{ user: small, password: small }] }
        A { jetstream: on, mappings { mapped: denied }, users: [{ user: a, password: a, permissions: { publish: { deny: denied } } }] } }""")
    for user, will, code in (("small", {"payload": "x" * 1001}, 0x97), ("small", {"payload": "x" * 900}, 0),
                             ("a", {"qos": 1, "content_type": "x" * 65480}, 0x97), ("a", {"content_type": "x" * 65480}, 0),
                             ("a", {"topic": "denied"}, 0x87), ("a", {"topic": "mapped"}, 0x87), ("a", {"topic": "$MQTT/x"}, 0x87),
                             ("a", {"topic": "$NRG/x"}, 0x87), ("a", {"response_topic": "$MQTT/x"}, 0x87)):
        assert stage.raw().connect(will={"topic": "a"} | will, **login(user)) == code, "%.60r" % will
    assert stage.raw(version=4).connect(will={"topic": "a", "payload": "x" * 1001}, **login("small")) == 3
    stage.client(version=4, will={"topic": "denied"}, **login("a"))
    node.wait_log("the will is forbidden, and")
    sub = stage.client(**login("a")).subscribe("largest", 1)
    stage.client(will={"topic": "largest", "qos": 1, "retain": True, "expiry": 60, "content_type": "x" * 64400}, **login("a")).close()
    assert sub.payloads(1) == ["gone"]


@pytest.mark.timed
def test_backlog_of_a_group(stage):
    """Workers that take longer for it than ack_wait do each job once. What waits for a stopped one goes to the other."""
    stage.serve(mqtt='ack_wait: "1s"')
    pub, workers = stage.client(), [stage.client(receive_max=1).subscribe("$share/g/jobs", 1) for _ in range(2)]
    for number in range(60):
        pub.publish("jobs", str(number), 1)
    done = []
    while len(done) < 60:
        timing.pause(0.1)
        for worker in workers:
            worker.ping()
            done += worker.payloads(sum(one.kind == PUBLISH for one in worker.held))
    assert sorted(map(int, done)) == list(range(60))
    for number in range(20):
        pub.publish("jobs", str(number), 1)
    assert sorted(map(int, workers[0].payloads(20))) == list(range(20))


@pytest.mark.timed
def test_wills_after_a_kill(stage):
    """Without any MQTT client. A will is mapped, and needs the permission. Only 3.1.1 accepts one without."""
    node = stage.serve('mappings { "gone.*": "will.$1" }\nauthorization { users: [{ user: u, password: u, permissions: { publish: { deny: will.denied } } }] }\n'
                   "no_auth_user: u", mqtt='js_api_timeout: "2s"')
    for name in ("denied", "back", "dead"):
        stage.session(name, version=4 if name == "denied" else 5, will={"topic": "gone/" + name, "qos": 1})
    node.restart()
    stage.resume("back").disconnect()
    node.restart()
    nats = stage.nats()
    sid = spy(nats, "will.*")
    assert hear(nats, sid).subject == "will.dead"
    timing.pause(1)
    assert nats.came(sid) == []
