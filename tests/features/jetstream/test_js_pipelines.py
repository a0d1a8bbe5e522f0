"""What Telegraf 1.39, Bento 1.20 (Benthos) and Vector 0.58 ask of a server when they are configured with their defaults.

The requests are those that their client libraries, nats.go and async-nats, make for the calls in their sources; the programs do not
run. Their key-value and object stores are those of nats.go, which ../go tries. Ack waits and the expiry of pull requests
are longer than theirs. See jetstream.py for the options.
"""


from harness import jetstream
from harness.jetstream import LONG

# Telegraf's input "nats" takes these from /varz, and the uptime from "now" and "start".
VARZ_COUNTED = "in_msgs out_msgs in_bytes out_bytes connections total_connections routes remotes slow_consumers".split()
VARZ_MEASURED = "mem cores subscriptions".split()


def pushed(subject, **more):
    """A push consumer as nats.go makes it for a subscription."""
    return {"deliver_policy": "all", "ack_policy": "explicit", "filter_subject": subject, "replay_policy": "instant",
            "deliver_subject": "_INBOX.pushed", "num_replicas": 0, **more}


def settled(js, stream, consumer):
    """The consumer once no acknowledgement is missing."""
    jetstream.wait_for(lambda: js.about(stream, consumer)["num_ack_pending"] == 0)
    return js.about(stream, consumer)


@jetstream.scenario(config='http: "127.0.0.1:-1"')
def test_telegraf_monitor(js, rec, running):
    js.subscribe("telegraf", "telegraf_consumers")
    js.publish("telegraf", "cpu usage=1")
    rec("queue group", jetstream.records(js.collect("telegraf", 1)))
    js.flush()
    varz = running.page("/varz")
    rec("counted", {key: varz[key] for key in VARZ_COUNTED})
    rec("measured", {key: isinstance(varz[key], int) and varz[key] > 0 for key in VARZ_MEASURED})
    rec("cpu and times", [varz["cpu"] >= 0, jetstream.masked(varz["start"]), jetstream.masked(varz["now"])])


@jetstream.scenario()
def test_telegraf_streams(js, rec):
    config = {"name": "telegraf", "subjects": ["telegraf"], "retention": "limits", "max_consumers": 0, "max_msgs": 0, "max_bytes": 0,
              "discard": "old", "max_age": 0, "max_msgs_per_subject": 0, "storage": "file", "num_replicas": 0, "compression": "none",
              "allow_direct": False, "mirror_direct": False, "consumer_limits": {}}
    rec("first start: update", js.api("STREAM.UPDATE.telegraf", config))
    rec("first start: create", js.api("STREAM.CREATE.telegraf", config))
    rec("next start", js.api("STREAM.UPDATE.telegraf", config))
    rec("output", [js.store("telegraf", "cpu usage=%d" % n, {"Nats-Expected-Stream": "telegraf"}) for n in range(2)])
    rec("input: stream", js.api("STREAM.NAMES", {"subject": "telegraf"}))
    rec("input: no consumer", js.api("CONSUMER.INFO.telegraf.telegraf_consumers"))
    sid = js.subscribe("_INBOX.pushed", "telegraf_consumers")
    consumer = pushed("telegraf", durable_name="telegraf_consumers", deliver_group="telegraf_consumers", ack_wait=LONG)
    created = js.api("CONSUMER.CREATE.telegraf.telegraf_consumers.telegraf", {"stream_name": "telegraf", "config": consumer})
    rec("input: consumer", created["config"])
    messages = js.collect(sid, 2)
    rec("input: messages", jetstream.records(messages))
    for message, verdict in zip(messages, ("+ACK", "+TERM")):
        js.publish(message.reply, "+WPI")
        js.publish(message.reply, verdict)
    rec("input: settled", settled(js, "telegraf", "telegraf_consumers"))
    js.unsubscribe(sid)
    rec("input: end", js.api("CONSUMER.DELETE.telegraf.telegraf_consumers"))


@jetstream.scenario()
def test_benthos(js, rec):
    js.stream("S")
    rec("output", js.store("s.a", "one", {"Content-Type": "text/plain"}))
    rec("push: stream", js.api("STREAM.NAMES", {"subject": "s.*"}))
    sid = js.subscribe("_INBOX.pushed")
    consumer = pushed("s.*", ack_wait=LONG, max_ack_pending=1024)
    rec("push: consumer", js.api("CONSUMER.CREATE.S.E.s.*", {"stream_name": "S", "config": consumer})["config"])
    for verdict in ("-NAK", "+ACK"):
        messages = js.collect(sid, 1)
        rec("push: before " + verdict, jetstream.records(messages))
        js.publish(messages[0].reply, verdict)
    rec("push: settled", settled(js, "S", "E"))
    js.consumer("S", "P")
    rec("pull: bind", js.api("CONSUMER.INFO.S.P"))
    rec("pull: message", jetstream.records(js.fetch("S", "P", {"expires": LONG - 23687, "batch": 1})))


@jetstream.scenario()
def test_vector(js, rec):
    """async-nats writes null for what it does not have: as a body, and as members of a pull request."""
    js.stream("S")
    js.consumer("S", "C")
    rec("sink", [js.store("s.a", "event " + name, {"Nats-Msg-Id": name}) for name in "aba"])
    rec("source: stream", js.api("STREAM.INFO.S", "null"))
    rec("source: consumer", js.api("CONSUMER.INFO.S.C", "{}"))
    pull = {"batch": 200, "expires": LONG, "max_bytes": 0, "min_pending": None, "min_ack_pending": None, "group": None, "priority": None}
    sid = js.begin("S", "C", pull)
    messages = js.collect(sid, 2)
    js.store("s.a", "later")
    messages += js.collect(sid, 1)
    rec("source: messages", jetstream.records(messages))
    for message in messages:
        js.publish(message.reply)
    rec("source: settled", settled(js, "S", "C"))
