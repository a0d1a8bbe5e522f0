#!/usr/bin/env python3
"""MQTT when writes come late or twice, clients leave at once, and messages wait. Only ringbus passes.

  mqtt_faults.py --server PATH [--only TEXT]

A NATS client plays the other owners of a session. Faults of servers are in the system simulator.
"""

import itertools
import json
import signal
import socket
import sys

import mqtt_servers
import timing
from checks import expect
from mqtt_servers import contents, fields, hear, login
from mqtt_wire import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, SUBACK, V5, ack, same

MESSAGES = "$MQTT_msgs"
BUSY = 0x89
ORDERED = "%s.%d~%016x%016x%016x" + "0" * 16
SENDERS_MAX = 65536
_numbers = itertools.count()


def write(nats, subject, body, sender, number, previous=0):
    """A numbered write. Returns the stream's answer."""
    reply = ORDERED % (nats.inbox(), next(_numbers), sender, number, previous)
    nats.publish(subject, body, {"Nmqtt-Pub": 1}, reply)
    return json.loads(nats.answer(reply).body)


def spy(nats, subject):
    sid = nats.subscribe(subject)
    nats.sync()
    return sid


def consumers(nats):
    return nats.raw("CONSUMER.LIST." + MESSAGES)["consumers"]


def numbered_writes(t):
    """A stream stores none twice, none below the sender's last one, and none behind a gap."""
    sub, nats, subject = t.client().subscribe(t.topic, 1), t.nats(), "$MQTT.msgs." + t.topic
    same(write(nats, subject, "gap", 7, 11, 10)["error"]["err_code"], 10008)
    for body, number, previous in (("a", 10, 0), ("b", 11, 10)):
        expect("last" not in write(nats, subject, body, 7, number, previous), "not stored")
    for number in (11, 10, 3):
        same(write(nats, subject, "late", 7, number)["last"], "%016x" % 11)
    expect("error" not in write(nats, subject + ".unwanted", "x", 7, 12, 11), "refused")
    expect("error" not in write(nats, subject, "c", 7, 13, 12), "a message that nobody wants leaves a gap")
    write(nats, subject, "d", 8, 1)
    same(fields(sub.rest(sub, t.topic, 1), "payload"), [("a",), ("b",), ("c",), ("d",)])


def earlier_owner_with_a_fast_clock(t):
    """The streams have higher numbers than the session's, which goes on above them."""
    sub, pub, nats = t.client().subscribe(t.topic, 2), t.session(), t.nats()
    sid = spy(nats, "$MQTT.msgs." + t.topic)
    same(sub.rest(pub, t.topic, 1), [])
    order = hear(nats, sid).reply[-64:]
    sender, number = int(order[:16], 16), int(order[16:32], 16)
    for at, stream in enumerate(("msgs", "rmsgs", "qos2.in")):
        write(nats, "$MQTT.%s.%s" % (stream, t.topic), "ahead", sender, number + ((at + 1) << 50))
    same(sub.payloads(1), ["ahead"])
    pub.send(*(V5.publish(t.topic, str(at), 1, retain=True, number=at) for at in range(1, 4)))
    same([pub.take(PUBACK, at).code for at in range(1, 4)], [0] * 3)
    pub.publish(t.topic, "4", 2)
    same(list(dict.fromkeys(one.payload for one in sub.rest(pub, t.topic, 1))), ["1", "2", "3", "4"])
    same(t.client().subscribe(t.topic).payloads(1), ["3"])


def replaced_owner(t):
    """It has not heard of the next one. It publishes no will, and leaves the session's consumer and held message."""
    node, watcher, nats = t.serve(), t.client().subscribe("will"), t.nats()
    sid = spy(nats, "$MQTT.sess.*")
    old = t.session(will={"topic": "will", "retain": True}).subscribe("a", 1)
    old.send(V5.publish("b", "held", 2))
    old.take(PUBREC)
    while b"durable_name" not in (record := hear(nats, sid)).body:
        pass
    nats.store(record.subject, json.dumps(json.loads(record.body) | {"owner": ["$MQTT.JSA.elsewhere", 1, 1]}))
    sid = spy(nats, "$JS.API.DIRECT.GET.$MQTT_sess")
    old.disconnect(4, session_expiry=0)
    hear(nats, sid)  # it finds out
    same(watcher.rest(watcher, "will"), [])
    found = contents(node)
    same((found[MESSAGES][1], found["$MQTT_qos2in"][0], found["$MQTT_rmsgs"][0]), (1, 1, 0))


def session_taken_unnoticed(t):
    """The shard is told to check its sessions, and closes only that client."""
    t.serve(shards=1)
    stays, nats = t.client(), t.nats()
    sid = spy(nats, "$MQTT.sess.*")
    taken, record = t.client(), hear(nats, sid)
    nats.store(record.subject, "")
    nats.publish(json.loads(record.body)["owner"][0], "0", reply="$MQTT.JSA.nobody")
    same(taken.end(), BUSY)
    stays.publish("a", "x", 1)


def release_again(t):
    """The held copy has outlasted its release, as after a crash. The duplicate window plays no part."""
    sub, pub, nats = t.client().subscribe(t.topic, 2), t.session(), t.nats()
    sid = spy(nats, "$MQTT.qos2.in.%ss.*" % t.topic)
    pub.publish(t.topic, "once", 2)
    copy = hear(nats, sid)
    pub.disconnect()
    nats.store(copy.subject, copy.body, [(name, "forgotten" if name.endswith("-Id") else value) for name, value in copy.headers])
    pub = t.resume()
    same(pub.release(1), 0)
    same(fields(sub.rest(pub, t.topic, 2), "payload"), [("once",)])


def repeat(nats, message):
    """Sends a write again, as if the duplicate window had passed. Returns the stream's answer."""
    reply = "%s.%d~%s" % (nats.inbox(), next(_numbers), message.reply.rpartition("~")[2])
    nats.publish(message.subject, message.body, [one for one in message.headers if one[0] != "Nats-Msg-Id"], reply)
    return json.loads(nats.answer(reply).body)


def senders_end(t):
    """The stream keeps the sender of a will until the record says that it is stored, and that of releases until the session ends."""
    t.serve()
    sub, nats = t.client().subscribe("a", 2), t.nats()
    writes, ends, records = (spy(nats, "$MQTT." + one) for one in ("msgs.a", "msgs.$MQTT.end", "sess.*"))
    client = t.session(will={"topic": "a", "qos": 2})
    client.publish("a", "x", 2)
    client.disconnect(4)
    same(sub.payloads(2), ["x", "gone"])
    released, will = (hear(nats, writes).reply[-64:-48] for _ in range(2))
    same(hear(nats, ends).reply[-64:-48], will)
    expect(any(b'"sent":2' in one.body for one in nats.came(records)), "the next owner would store the will again")
    t.resume().disconnect(session_expiry=0)
    same(hear(nats, ends).reply[-64:-48], released)


@timing.timed
def many_senders(t):
    """Neither the next owner nor a late write doubles a message of QoS 2, or replaces a retained one. Those who were forgotten go on."""
    node = t.serve()
    nats, pub = t.nats(), t.session()
    for name in ("sub", "crowd"):
        t.session(name).subscribe(name, 2).disconnect()
    sids = [spy(nats, "$MQTT." + one) for one in ("qos2.in.*.1", "rmsgs.state", "msgs.sub")]
    pub.publish("sub", "once", 2)
    pub.publish("state", "old", 1, retain=True)
    copy, retained, release = (hear(nats, sid) for sid in sids)
    pub.publish("state", "new", 1, retain=True)
    pub.disconnect()
    nats.store(copy.subject, copy.body, [(name, "forgotten" if name.endswith("-Id") else value) for name, value in copy.headers])
    stays = t.session("stays")
    number = int(retained.reply[-48:-32], 16) + (1 << 40)
    for subject in ("msgs.crowd", "rmsgs.crowd", "qos2.in.crowd.1"):
        for first in range(1, SENDERS_MAX + 2, 4096):
            nats.send(b"".join(b"HPUB $MQTT.%s %s 18 18\r\nNATS/1.0\r\nA: b\r\n\r\n\r\n" % (subject.encode(), (ORDERED % ("nobody", 0, sender, number + sender, 0)).encode())
                               for sender in range(first, first + 4096)))
            write(nats, "$MQTT." + subject, "", 1 << 60, 2 * number + first)
    stays.publish("sub", "goes on", 2, retain=True)
    stays.publish("sub", "and on", 1)
    node.restart(signal.SIGTERM)
    nats = t.nats()
    repeat(nats, release)
    repeat(nats, retained)
    pub = t.resume()
    same(pub.release(1), 0)
    same((fields(t.resume("sub").rest(pub, "sub", 2), "payload"), t.client().subscribe("state").payloads(1)), ([("once",), ("goes on",), ("and on",)], ["new"]))


def releases_out_of_order(t):
    sub, pub = t.client().subscribe(t.topic, 2), t.session()
    for number in (101, 102, 103):
        pub.send(V5.publish(t.topic, str(number), 2, number=number))
        pub.take(PUBREC, number)
    for number in (103, 101, 102):
        pub.release(number)
    same(fields(sub.rest(pub, t.topic, 2), "payload"), [("103",), ("101",), ("102",)])


def moves_of_a_consumer(t):
    """Only a higher number changes the deliver subject. The session listens there after the answer, and the record names it."""
    t.serve()
    sub, nats = t.session().subscribe("a", 1), t.nats()
    records, answers = spy(nats, "$MQTT.sess.*"), spy(nats, "$MQTT.JSA.*.*")
    first = consumers(nats)[0]["config"]
    for subject, code in (("$MQTT.sub.x~" + "7" * 16, None), (first["deliver_subject"], 10013)):
        answer = nats.raw("CONSUMER.CREATE.%s.%s" % (MESSAGES, first["name"]), {"stream_name": MESSAGES, "config": first | {"deliver_subject": subject}})
        same(answer.get("error", {}).get("err_code"), code)
    nats.raw("CONSUMER.DELETE.%s.%s" % (MESSAGES, first["name"]))
    sub.disconnect()
    sub = t.resume()
    while b"consumer_create_response" not in (answer := hear(nats, answers).body):
        pass
    expect(b"push_bound" not in answer, "a delivery can come before the answer")
    subject = consumers(nats)[0]["config"]["deliver_subject"]
    while subject.encode() not in hear(nats, records).body:
        pass
    same(sub.rest(sub, "a", 1), [])


def late_delete_of_a_group(t):
    """A member that has found the group empty cannot delete the consumer of one that has joined since, and is away."""
    t.serve()
    nats = t.nats()
    sid = spy(nats, "$JS.API.CONSUMER.DELETE.>")
    t.client().subscribe("$share/g/jobs", 1).disconnect()
    late = hear(nats, sid)
    expect(timing.until(lambda: not consumers(nats)), "the consumer stays")
    t.session().subscribe("$share/g/jobs", 1).disconnect()
    expect(timing.until(lambda: not consumers(nats)[0].get("push_bound")), "the member stays")
    pub = t.client()
    pub.publish("jobs", "waits", 1)
    reply = "$MQTT.JSA.late" + late.reply[-65:]
    spy(nats, reply)
    nats.publish(late.subject, reply=reply)
    same(json.loads(nats.answer(reply).body)["error"]["err_code"], 10013)
    same(t.resume().payloads(1), ["waits"])


def leaving_at_once(t):
    """The client resets its connection while the server still has to carry out most of its packets."""
    sub = t.client().subscribe(t.topic)
    client = t.client(will={"topic": t.topic})
    client.send(*(V5.subscribe([("%s/%d" % (t.topic, at), 1)], at) for at in range(1, 30)), V5.publish(t.topic, "value"), V5.disconnect())
    client.take(SUBACK)
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
    client.close()
    same(sub.payloads(1), ["value"])


def order_across_filters(t):
    pub, sub, topics = t.client(), t.session(), ["%s/%d" % (t.topic, at) for at in range(3)]
    same(sub.try_subscribe([(one, 1 + at % 2) for at, one in enumerate(topics)]), [1, 2, 1])
    for number in range(30):
        if number == 10:
            sub.disconnect()
        pub.publish(topics[number * number % 7 % 3], str(number), 2)
    same(t.resume(receive_max=4).payloads(30), [str(number) for number in range(30)])


def backlog_at_qos_0(t):
    """The consumer goes when the client has had it, and leaves."""
    node, pub = t.serve(mqtt="max_ack_pending: 4"), t.client()
    t.session().subscribe("a", 1).disconnect()
    for number in range(20):
        pub.publish("a", str(number), 1)
    sub = t.resume(receive_max=1).subscribe("a", 0)
    same(fields(sub.rest(pub, "a", 1), "payload"), [(str(number),) for number in range(20)])
    sub.disconnect()
    expect(timing.until(lambda: contents(node)[MESSAGES] == (0, 0)), "the consumer stays")
    sub = t.resume()
    same(sub.rest(pub, "a", 1), [])


def many_filters(t):
    filters = [("house/room %04d/sensor/availability/state" % number, 0) for number in range(5000)]
    sub = t.session()
    same(sub.try_subscribe(filters), [0] * len(filters))
    sub.disconnect()
    sub = t.resume()
    same(sub.rest(sub, filters[-1][0]), [])


def expired_messages(t):
    """They leave the stream, and hold up no later one, though the server had not kept their bytes."""
    node = t.serve("max_payload: 64KB\nmax_pending: 128KB")
    pub, sub = t.client(), t.session(receive_max=1).subscribe("a", 1)
    pub.publish("a", "first", 1)
    for _ in range(5):
        pub.publish("a", "x" * 30000, 1, expiry=1)
    expect(timing.until(lambda: contents(node)[MESSAGES][0] == 1), "they are kept")
    same(fields(sub.rest(pub, "a", 1), "payload"), [("first",)])


def id_of_a_removed_message(t):
    """The client may have the id of a delivery of QoS 2, which a PUBREL frees."""
    t.serve()
    sub, nats = t.session().subscribe("a", 2), t.nats()
    sub.publish("a", "x", 2)
    number = sub.take(PUBLISH).number
    sub.disconnect()
    nats.raw("STREAM.PURGE." + MESSAGES)
    sub = t.resume()
    sub.send(ack(PUBCOMP, sub.take(PUBREL, number).number))
    same(sub.rest(sub, "a", 2), [])


def republished(t):
    t.nats().stream("S" + t.topic, subjects=[t.topic + ".in"], republish={"src": t.topic + ".in", "dest": t.topic + ".out"})
    sub = t.client().subscribe(t.topic + "/out", 1)
    sub.publish(t.topic + "/in", "x", 1)
    same(fields(sub.messages(1), "payload", "qos"), [("x", 0)])


def wills_that_cannot_be_sent(t):
    """What the login shows about a will is said at once."""
    node = t.serve("""accounts { SMALL { jetstream: on, limits { max_payload: 1000 }, users: [{ user: small, password: small }] }
        A { jetstream: on, mappings { mapped: denied }, users: [{ user: a, password: a, permissions: { publish: { deny: denied } } }] } }""")
    for user, will, code in (("small", {"payload": "x" * 1001}, 0x97), ("small", {"payload": "x" * 900}, 0),
                             ("a", {"qos": 1, "content_type": "x" * 65480}, 0x97), ("a", {"content_type": "x" * 65480}, 0),
                             ("a", {"topic": "denied"}, 0x87), ("a", {"topic": "mapped"}, 0x87), ("a", {"topic": "$MQTT/x"}, 0x87),
                             ("a", {"topic": "$NRG/x"}, 0x87), ("a", {"response_topic": "$MQTT/x"}, 0x87)):
        same(t.raw().connect(will={"topic": "a"} | will, **login(user)), code, "%.60r" % will)
    same(t.raw(version=4).connect(will={"topic": "a", "payload": "x" * 1001}, **login("small")), 3)
    t.client(version=4, will={"topic": "denied"}, **login("a"))
    expect(node.wait_line(lambda line: "the will is forbidden, and" in line), "the log is silent")
    sub = t.client(**login("a")).subscribe("largest", 1)
    t.client(will={"topic": "largest", "qos": 1, "retain": True, "expiry": 60, "content_type": "x" * 64400}, **login("a")).close()
    same(sub.payloads(1), ["gone"])


@timing.timed
def backlog_of_a_group(t):
    """Workers that take longer for it than ack_wait do each job once. What waits for a stopped one goes to the other."""
    t.serve(mqtt='ack_wait: "1s"')
    pub, workers = t.client(), [t.client(receive_max=1).subscribe("$share/g/jobs", 1) for _ in range(2)]
    for number in range(60):
        pub.publish("jobs", str(number), 1)
    done = []
    while len(done) < 60:
        timing.pause(0.1)
        for worker in workers:
            worker.ping()
            done += worker.payloads(sum(one.kind == PUBLISH for one in worker.held))
    same(sorted(map(int, done)), list(range(60)))
    for number in range(20):
        pub.publish("jobs", str(number), 1)
    same(sorted(map(int, workers[0].payloads(20))), list(range(20)))


@timing.timed
def wills_after_a_kill(t):
    """Without any MQTT client. A will is mapped, and needs the permission. Only 3.1.1 accepts one without."""
    node = t.serve('mappings { "gone.*": "will.$1" }\nauthorization { users: [{ user: u, password: u, permissions: { publish: { deny: will.denied } } }] }\n'
                   "no_auth_user: u", mqtt='js_api_timeout: "2s"')
    for name in ("denied", "back", "dead"):
        t.session(name, version=4 if name == "denied" else 5, will={"topic": "gone/" + name, "qos": 1})
    node.restart()
    t.resume("back").disconnect()
    node.restart()
    nats = t.nats()
    sid = spy(nats, "will.*")
    same(hear(nats, sid).subject, "will.dead")
    timing.pause(1)
    same(nats.came(sid), [])


if __name__ == "__main__":
    CHECKS = [expired_messages, numbered_writes, earlier_owner_with_a_fast_clock, replaced_owner, session_taken_unnoticed, release_again,
              releases_out_of_order, moves_of_a_consumer, late_delete_of_a_group, leaving_at_once, order_across_filters, backlog_at_qos_0,
              many_filters, id_of_a_removed_message, republished, wills_that_cannot_be_sent, senders_end,
              backlog_of_a_group, wills_after_a_kill, many_senders]
    sys.exit(mqtt_servers.run("mqtt_faults", CHECKS, 5, with_certs=False))
