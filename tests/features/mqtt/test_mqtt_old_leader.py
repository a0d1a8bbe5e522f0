"""MQTT on ringbus while a nats-server leads the streams and ignores the numbers of writes."""

import concurrent.futures
import functools
import os

import pytest

from harness import leaves, timing
from harness import server as servers
from harness.checks import Skipped
from harness.mqtt_cluster import ACCOUNT, again, wait_ready
from harness.mqtt_faults import consumers, repeat, spy
from harness.mqtt_servers import fields, hear
from harness.mqtt_wire import PUBACK, PUBCOMP, PUBREC, PUBREL, SUBACK, V5, ack
from harness.ports import free_ports
from harness.relay import Relay

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired, pytest.mark.stage(5), pytest.mark.fixed_leaders]


def old_server():
    found = servers.find_oracle()
    if not found:
        raise Skipped("NATS_SERVER is not set")
    return found


def hub_of(t, count):
    """Returns its first server, and that one's port for leaf nodes."""
    ports, routes = free_ports(count), free_ports(count)
    hubs = [t.serve(ACCOUNT % "jetstream: on," + leaves.block(ports[at]) + leaves.cluster("C", routes, at) * (count > 1), old_server(),
                    js="domain: hub", name="hub%d" % at, shards=1) for at in range(count)]
    assert count == 1 or timing.until(lambda: hubs[0].page("/jsz").get("meta_cluster", {}).get("leader")), "no meta leader"
    return hubs[0], ports[0]


def edge_of(t, port, name, replicas=1):
    edge = t.serve(ACCOUNT % "" + leaves.block(remotes=[leaves.remote(port)]), js=None, mqtt="js_domain: hub, stream_replicas: %d" % replicas, name=name, shards=1)
    wait_ready(t, [edge])
    return edge


def hold(client, body):
    client.send(V5.publish("exact", body, 2, number=900))
    client.take(PUBREC, 900)


def go_on(t, node):
    """The client repeats what has had no answer, and says more. Its packet id 900 has the next message."""
    client = t.resume(node=node)
    client.publish("state", "late", 1, retain=True)
    client.publish("state", "new", 1, retain=True)
    hold(client, "late")
    client.release(900)
    hold(client, "new")
    client.disconnect()


def expect_no_harm(t, node, sub):
    client = t.resume(node=node)
    client.release(900)
    assert (t.client(node=node).subscribe("state").message().payload, fields(sub.rest(client, "exact", 2), "payload")) == ("new", [("late",), ("new",)])


def test_stalled_link(stage):
    """The writes of the server that the client has left come after those of the next one."""
    hub, port = hub_of(stage, 1)
    link = stage.enter_context(Relay(port))
    first, second, nats = edge_of(stage, link.port, "first"), edge_of(stage, port, "second"), stage.nats(node=hub)
    client, near = stage.session(node=first), stage.client(node=first).subscribe("state")
    client.publish("exact", "early", 2, retain=True)
    sub = stage.client(node=second).subscribe("exact", 2 | 0x20)
    link.stall()
    client.send(V5.publish("exact", "late", 2, number=900), V5.publish("state", "late", 1, retain=True))
    assert near.payloads(1) == ["late"]
    go_on(stage, second)
    writes, answers = spy(nats, "$MQTT.rmsgs.state"), spy(nats, "$MQTT.JSA.>")
    link.mend()
    reply = hear(nats, writes).reply
    while hear(nats, answers).subject != reply:
        pass
    client.end()
    expect_no_harm(stage, second, sub)


def test_join_during_a_delete(stage):
    """The last member's server has found the group empty, and its request to delete the consumer is late."""
    hub, port = hub_of(stage, 1)
    link = stage.enter_context(Relay(port))
    first, second, nats = edge_of(stage, link.port, "first"), edge_of(stage, port, "second"), stage.nats(node=hub)
    link.stall_at = b".CONSUMER.DELETE."
    stage.client(node=first).subscribe("$share/g/jobs", 1).disconnect()
    assert timing.until(lambda: link.stall_at is None), "the consumer is not deleted"
    joiner, requests = stage.session(node=second), spy(nats, "$JS.API.*.*.*.>")
    joiner.send(V5.subscribe([("$share/g/jobs", 1)], 1))
    for _ in range(2):
        assert hear(nats, requests).subject == "$JS.API.STREAM.MSG.GET.$MQTT_sess", "it does not wait"
    link.mend()
    joiner.take(SUBACK)
    joiner.disconnect()
    assert timing.until(lambda: not consumers(nats)[0].get("push_bound")), "the member stays"
    stage.client(node=second).publish("jobs", "waits", 1)
    assert stage.resume(node=second).payloads(1) == ["waits"]


def with_a_lagging_follower(nats, stream, work):
    """Returns the result of `work`, whose first direct get for that stream finds nothing."""
    if servers.is_ringbus(old_server()):
        raise Skipped("only the followers of a nats-server answer with old state")
    config = nats.raw("STREAM.INFO." + stream)["config"]
    nats.raw("STREAM.UPDATE." + stream, config | {"allow_direct": False})
    gets, status = spy(nats, "$JS.API.DIRECT.GET." + stream), b"NATS/1.0 404 Message Not Found\r\n\r\n"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        done = pool.submit(work)
        nats.send(b"HPUB %s %d %d\r\n%s\r\n" % (hear(nats, gets).reply.encode(), len(status), len(status), status))
        nats.raw("STREAM.UPDATE." + stream, config)
        return done.result()


def test_follower_lacks_a_held_copy(stage):
    hub, port = hub_of(stage, 1)
    edge = edge_of(stage, port, "edge")
    sub, client = stage.client(node=edge).subscribe("exact", 2), stage.session(node=edge)
    hold(client, "held")
    client.disconnect()
    client = with_a_lagging_follower(stage.nats(node=hub), "$MQTT_qos2in", lambda: stage.resume(node=edge))
    client.release(900)
    assert fields(sub.rest(client, "exact", 2), "payload") == [("held",)]


def test_follower_lacks_the_record(stage):
    """The owner reads its record, because a write has expected another sequence."""
    hub, port = hub_of(stage, 1)
    edge, nats = edge_of(stage, port, "edge"), stage.nats(node=hub)
    pub, sub, records = stage.client(node=edge), stage.session(node=edge), spy(nats, "$MQTT.sess.hub.*")
    sub.subscribe("jobs", 1)
    while b"jobs" not in (record := hear(nats, records)).body:
        pass
    nats.store(record.subject, record.body)
    with_a_lagging_follower(nats, "$MQTT_sess", lambda: sub.subscribe("more", 1))
    pub.publish("jobs", "waits", 1)
    assert sub.payloads(1) == ["waits"]


def move_lead(nats, stream, name):
    """Fails until that server leads."""
    if nats.raw("STREAM.INFO." + stream).get("cluster", {}).get("leader") != name:
        nats.raw("STREAM.LEADER.STEPDOWN." + stream, {"placement": {"preferred": name}})
        raise AssertionError("%s does not lead %s" % (name, stream))


def test_rolling_upgrade(stage):
    """A NATS client repeats the first owner's writes. Then the new release leads, and the old one follows and leads again."""
    if "PREVIOUS_SERVER" not in os.environ:
        raise Skipped("PREVIOUS_SERVER, of the release before, is not set")
    ports = free_ports(3)
    old, first, second = (stage.serve(leaves.cluster("C", ports, at), binary, mqtt="stream_replicas: 3", name="n%d" % at, shards=2)
                          for at, binary in enumerate((os.environ["PREVIOUS_SERVER"], None, None)))
    wait_ready(stage, [first, second])
    nats = stage.nats(node=first)

    def lead(node):
        for stream in ("$MQTT_sess", "$MQTT_msgs", "$MQTT_qos2in", "$MQTT_rmsgs"):
            again(functools.partial(move_lead, nats, stream, node.name))

    lead(old)
    sub, client = stage.client(node=second).subscribe("exact", 2), stage.session(node=first)
    sids = [spy(nats, "$MQTT.rmsgs.state"), spy(nats, "$MQTT.qos2.in.*.900")]
    client.publish("state", "late", 1, retain=True)
    hold(client, "late")
    late = [hear(nats, sid) for sid in sids]
    go_on(stage, second)
    for one in late:
        repeat(nats, one)
    expect_no_harm(stage, second, sub)
    lead(first)
    stage.session("w", node=first, will={"topic": "exact", "qos": 2}).publish("exact", "kept", 2)
    stage.client("w", node=second)
    assert sub.payloads(2) == ["kept", "gone"]
    lead(old)
    assert sub.rest(stage.session("after", node=first), "exact", 2) == []
    assert stage.client(node=old).subscribe("state").message().properties == {}


def test_lost_marks(stage):
    """The session stores a new one, and a stream that refuses that refuses the message."""
    hub, port = hub_of(stage, 1)
    client, nats = stage.client(node=edge_of(stage, port, "edge")), stage.nats(node=hub)
    config = nats.raw("STREAM.INFO.$MQTT_rmsgs")["config"]
    for size_max, code in ((-1, 0), (-1, 0), (1, 0x97), (-1, 0)):
        nats.raw("STREAM.PURGE.$MQTT_rmsgs")
        nats.raw("STREAM.UPDATE.$MQTT_rmsgs", config | {"max_msg_size": size_max})
        assert client.publish("state", "x", 1, retain=True) == code
    assert fields(stage.client().subscribe("#").rest(client, "end"), "topic", "properties") == [("state", {})]


def test_bursts(stage):
    """A replicated stream of nats-server takes one write at a time that expects a sequence."""
    edge = edge_of(stage, hub_of(stage, 3)[1], "edge", 3)
    sub, client, nats, numbers = stage.client().subscribe("exact", 2), stage.session(), stage.nats(node=edge), range(1, 201)
    sid = spy(nats, "$MQTT.rmsgs.state")
    for kind, qos, topic in ((PUBACK, 1, "state"), (PUBREC, 2, "exact")):
        client.send(*(V5.publish(topic, str(number), qos, retain=qos == 1, number=number) for number in numbers))
        assert {client.take(kind, number).code for number in numbers} == {0}
    client.send(*(ack(PUBREL, number) for number in numbers))
    assert {client.take(PUBCOMP, number).code for number in numbers} == {0}
    assert [one.payload for one in sub.rest(client, "exact", 2)] == list(map(str, numbers))

    def retained():
        assert stage.client().subscribe("state").payloads(1) == ["200"]
    again(retained)  # a follower may answer
    nats.sync()
    assert len(nats.came(sid)) < 4 * len(numbers), "the session repeats all writes for each one"
