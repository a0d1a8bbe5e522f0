"""What the tests of features/mqtt/test_mqtt_faults.py share with others."""



MESSAGES = "$MQTT_msgs"


def spy(nats, subject):
    sid = nats.subscribe(subject)
    nats.sync()
    return sid


def consumers(nats):
    return nats.raw("CONSUMER.LIST." + MESSAGES)["consumers"]
