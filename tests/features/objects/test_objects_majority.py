"""A stream that a cluster has recovered in place acknowledges nothing while only one server has it."""

import json
import signal

from features.objects.test_objects_cluster import cluster_of
from harness.buckets import expect_messages, fill, recover, saved
from harness.checks import until
from harness.js_servers import error_of

WAITS = "takes no publishes until a majority of its replicas has it"


def tag_all(cluster):
    for node in cluster.nodes:
        assert node.reload(node.config.replace("server_tags: [", "server_tags: [ssd, ")).startswith("Reloaded")


def answer_of(cluster):
    """That of the stream's leader to a publish."""
    with cluster.connect() as js:
        return json.loads(until("a leader", lambda: (answer := js.request("s.new", "new")) and answer.body))


def lose_a_cluster(binary, mock, **config):
    with cluster_of(binary, mock, max_remote="1G, backup: true") as cluster:
        cluster.start().wait_whole()
        tag_all(cluster)
        until("servers with the tag", lambda: cluster.add("S", subjects=["s.>"], **config))
        with cluster.connect() as js:
            fill(js, range(1, 11))
            saved(js, "S")
        cluster.stop(signal.SIGKILL)


def test_serves_without_a_minority(binary, mock):
    lose_a_cluster(binary, mock)
    with cluster_of(binary, mock, max_remote="1G, backup: true") as cluster:
        cluster.start().wait_whole()
        away = max(set(cluster.names) - {cluster.meta_leader()})
        cluster.kill(away)
        with cluster.connect("sys") as admin:
            assert [one["state"] for one in recover(admin)["streams"]] == ["recovered"]
        assert answer_of(cluster).get("seq") == 11
        until("two copies", lambda: list(cluster.holders("S").values()) == [11, 11])
        cluster.start(away)
        cluster.settled("S", 3)


def test_refuses_until_a_majority_has_it(binary, mock):
    """No server of the new cluster has the stream's tag at first, so the one that recovers it stays alone."""
    lose_a_cluster(binary, mock, placement={"tags": ["ssd"]})
    with cluster_of(binary, mock, max_remote="1G, backup: true") as cluster:
        cluster.start().wait_whole()
        with cluster.connect("sys") as admin:
            assert [one["state"] for one in recover(admin)["streams"]] == ["recovered"]
        first, = cluster.holders("S")
        assert error_of(answer_of(cluster)) == 10008 and WAITS in cluster[first].ailment()
        assert cluster[first].logged("takes no publishes: it asks for 3 replicas, and the cluster has placed 1")
        cluster.kill(first)
        cluster.start(first)
        assert error_of(answer_of(cluster)) == 10008, "a restart has ended the wait"
        with cluster.connect() as js:
            expect_messages(js, range(1, 11))
            js.publish("s.new", "nobody waits for an answer")
            until("a message without a reply subject", lambda: js.state("S")["last_seq"] == 11)
        tag_all(cluster)
        assert until("an acknowledgement", lambda: answer_of(cluster).get("seq")) == 12
        assert sum(count >= 11 for count in cluster.holders("S").values()) >= 2
