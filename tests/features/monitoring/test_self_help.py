"""What a team learns from the API of its own account, and the findings about it."""

import json

from features.monitoring.test_diagnose import diagnose
from harness import js_servers
from harness.buckets import LOCAL, fill, findings, server_of, wait_offloaded
from harness.checks import until
from harness.jetstream import LONG, Js
from support import s3


def test_consumers(binary, folder):
    with js_servers.alone(binary, folder, 2, "max_streams: -1") as server, Js(server, user="app") as js:
        js.stream("LOG")
        js.store("log.1")
        js.consumer("LOG", "reader", durable_name=None, inactive_threshold=LONG)
        js.consumer("LOG", "kept")
        answer = js.request("$JS.API.CONSUMER.INFO.LOG.kept")
        assert answer.header("Ringbus-Why") == "no pull request is waiting"
        assert "why" not in json.loads(answer.body), "strict clients refuse a member that nats-server lacks"
        js.stream("JOBS", retention="workqueue")
        js.consumer("JOBS", "W", max_deliver=1)
        js.store("jobs.1")
        js.publish(js.fetch("JOBS", "W", {"batch": 1}, 1)[0].reply, "-NAK")
        until("the reason", lambda: js.request("$JS.API.CONSUMER.INFO.JOBS.W").header("Ringbus-Why") == "1 of its jobs have used up max_deliver")

        def told():
            done = diagnose(binary, server, folder, "--json")
            found = json.loads(done.stdout)
            assert done.returncode == 1 and found["count"] == len(found["findings"]), done
            return {(one["kind"], one["consumer"]) for one in found["findings"] if "consumer" in one}
        assert until("both findings", lambda: len(found := told()) >= 2 and found) == {("consumer_stuck", "kept"), ("jobs_given_up", "W")}
        assert js.raw("STREAM.MSG.DELETE.JOBS", {"seq": 1})["success"]
        assert told() == {("consumer_stuck", "kept")}


def test_a_user_that_is_held_back_on_another_server(binary):
    with js_servers.prepared(binary, 3) as c:
        for node in c.nodes:
            node.configure(text=js_servers.config(node.name).replace(
                "APP { jetstream: enabled, users: [", "APP { jetstream: enabled, limits { max_publish_rate: 5000 }, users: [{user: slow, password: slow, limits { max_publish_rate: 2 }}, "))
        c.start().wait_whole()
        info = c.done("INFO")
        assert info["max_publish_rate"] == 5000 and "held_back" not in info
        with c.connect("slow", "n3") as slow:
            for _ in range(1000):
                slow.publish("x")
            held, = until("the user", lambda: c.done("INFO").get("held_back"))
            assert held | {"held_ns": 0} == {"server": "n3", "user": "slow", "scope": "user", "limit": "max_publish_rate", "rate": 2, "held_ns": 0}
            assert "held_back" not in c.done("INFO", user="other")
            until("the finding", lambda: "account_throttled" in findings(c["n3"]))


def test_bytes_in_the_bucket(binary, folder):
    with s3.Mock() as mock, server_of(binary, folder, mock) as server, Js(server) as js:
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, range(1, 101))
        wait_offloaded(js)
        assert js.raw("INFO")["object_storage"]["bytes"] > 100_000
