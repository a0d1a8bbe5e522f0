"""What the tests of features/mqtt/test_mqtt_faults.py share with others."""

import itertools
import json

MESSAGES = "$MQTT_msgs"
_numbers = itertools.count()


def spy(nats, subject):
    sid = nats.subscribe(subject)
    nats.sync()
    return sid


def repeat(nats, message):
    """Sends a write again, as if the duplicate window had passed. Returns the stream's answer."""
    reply = "%s.again%d~%s" % (nats.inbox(), next(_numbers), message.reply.rpartition("~")[2])
    nats.publish(message.subject, message.body, [one for one in message.headers if one[0] != "Nats-Msg-Id"], reply)
    return json.loads(nats.answer(reply).body)


def consumers(nats):
    return nats.raw("CONSUMER.LIST." + MESSAGES)["consumers"]
