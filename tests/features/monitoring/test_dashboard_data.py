"""/dashboardz: the answers of a whole cluster, its tables, and the subjects with most traffic."""

import json
import signal
import socket
import urllib.request

import pytest

from harness import mqtt_servers, mqtt_wire, timing
from harness.clusters import joined
from harness.configs import cluster_block
from harness.dashboards import all_rows, whole
from harness.jetstream import Js
from harness.marks import mixtures
from harness.operators import OperatorSite
from harness.server import Server
from harness.watched import Watched, monitor_of

pytestmark = pytest.mark.waits


@pytest.mark.fixed_leaders
def test_tables_of_a_cluster(binary):
    with Watched([binary] * 3) as watched:
        js = watched.js
        names = ["a", "B", "ab", "Zürich", "~", "x" * 250 + "1", "x" * 250 + "2", *("s%02d" % number for number in range(20))]
        for number, name in enumerate(names):
            js.stream(name, subjects=["n.%d" % number], num_replicas=1 + number % 2 * 2)
            for _ in range(number % 4):
                js.store("n.%d" % number, "x")
        for number, node in enumerate(watched.nodes * 3):
            watched.connect(node, name="client %d" % number)
        names += ["ALL", "COPY", "ORDERS"]
        # A new follower has a row of its own until it has heard its leader.
        replicas = 5 + sum(1 + number % 2 * 2 for number in range(27))
        assert timing.until(lambda: sum(node.page("/jsz")["streams"] for node in watched.nodes) == replicas)
        assert timing.until(lambda: sum(data["table"]["matched"] for data in whole(watched.nodes[0], view="streams").values()) == len(names))
        for node in watched.nodes:
            found = [row["name"] for row in all_rows(node, 7, view="streams")]
            assert found == sorted(names, key=lambda name: name.encode().lower())
        node = watched.nodes[1]
        counts = [row["messages"] for row in all_rows(node, 4, view="streams", sort="messages", desc=1)]
        assert counts == sorted([20] * 3 + [number % 4 for number in range(27)], reverse=True)
        for query, wanted in (({"view": "streams", "search": "zÜ"}, []), ({"view": "streams", "search": " zü  FILE "}, ["Zürich"]),
                              ({"view": "consumers", "sort": "pending"}, ["audit", "billing"]),
                              ({"view": "stream", "acc": "A", "stream": "ORDERS", "search": "bill"}, ["billing"]),
                              ({"view": "connections", "search": "client three"}, ["client 2", "client 5", "client 8"])):
            found = [row["name"] for row in all_rows(node, 2, **query)]
            assert found == wanted, "%s finds %s" % (query, found)
        parts = whole(node, view="consumer", acc="A", stream="ORDERS", consumer="billing").values()
        assert [data["detail"]["info"]["config"]["max_ack_pending"] for data in parts] == [5] * 3, "not each replica has the consumer"
        assert [name for name, data in whole(node, view="server", server="three").items() if "shards" in data] == ["three"], "others show shards"
        views = [whole(node, view=view, acc="A", stream="ORDERS", consumer="billing") for view in ("", "server", "streams", "stream", "consumer")]
        assert "order 1" not in json.dumps(views), "a message is shown"


def test_more_streams_than_a_batch(binary):
    """A shard copies its streams in batches of 256."""
    with Watched([binary]) as watched:
        names = ["s%03d" % number for number in range(600)]
        for name in names:
            watched.js.stream(name, storage="memory")
        names = ["ALL", "COPY", "ORDERS", *names]
        node = watched.nodes[0]
        accounts = [one for one in node.page("/jsz?streams=1")["account_details"] if one["name"] == "A"]
        assert [[stream["name"] for stream in one["stream_detail"]] for one in accounts] == [names], "/jsz does not list each stream once"
        assert [row["name"] for row in all_rows(node, 250, view="streams")] == names, "the table does not list each stream once"
        assert node.page("/dashboardz")["jetstream"]["led_streams"] == len(names), "the sum is wrong"


def test_bad_queries_and_other_sites(binary):
    with joined([binary] * 2) as cluster:
        node = cluster.nodes[0]
        with Js(node):
            for query, wanted in {"view=wrong": "unknown view: wrong", "view=streams&limit=1001": "limit is above 1000", "view=connection": "needs cid",
                                  "view=stream&stream=S": "needs acc and stream", "view=connections&sort=wrong": "invalid sorting option: wrong",
                                  "view=streams&search=" + "x" * 512: "longer than 511 bytes"}.items():
                for extent in ("", "&cluster=1"):
                    status, said = node.fetch("/dashboardz?" + query + extent)
                    assert status == 400 and wanted in said and "{" not in said, said
        with urllib.request.urlopen(monitor_of(node) + "/dashboardz?cluster=1", timeout=timing.LIMIT) as answer:
            assert "Access-Control-Allow-Origin" not in answer.headers, "any site's script reads the cluster"
        with Js(cluster.nodes[1]) as stranger:
            answer = stranger.request("$SYS.REQ.SERVER.%s.DASHBOARDZ" % node.page("/varz")["server_id"], "{}")
            assert answer.status == "503", "a client outside the system account gets %s" % answer.body


def test_server_that_is_paused(binary):
    """It holds up neither the others' answers nor other pages, and a request that waits does not hold up the end."""
    with joined([binary] * 3) as cluster:
        one, two, paused = cluster.nodes
        paused.process.send_signal(signal.SIGSTOP)
        try:
            assert timing.until(lambda: isinstance((found := whole(one, hurry=1))["two"], dict) and "no answer in time" in found["three"]), whole(one)
            with socket.create_connection(("127.0.0.1", two.port_of("monitor"))) as waiting:
                waiting.sendall(b"GET /dashboardz?cluster=1 HTTP/1.1\r\nHost: localhost\r\n\r\n")
                assert two.page("/varz")["server_name"] == "two" and two.stop() == 0, two.log()
        finally:
            paused.process.send_signal(signal.SIGCONT)
        assert timing.until(lambda: isinstance(whole(one)["three"], dict)), "it does not come back"


def test_without_a_system_account(binary):
    with Server(binary, name="one", config=cluster_block() + "no_system_account: true") as one, \
            Server(binary, name="two", config=cluster_block(-1, [one.port_of("route")]) + "no_system_account: true"):
        found = timing.until(lambda: "two" in (found := whole(one)) and found)
        assert found["one"]["server_name"] == "one" and "without a system account" in found["two"], found


@mixtures("rn")
def test_beside_nats_server(binaries):
    with joined(binaries) as cluster:
        assert "does not listen" in whole(cluster.nodes[0])["two"], "it is awaited"


def test_subjects(binary):
    """Subjects that a client takes in turn, one that a route brings, and some that are used once."""
    with joined([binary] * 2) as cluster, Js(cluster.nodes[0]) as here, Js(cluster.nodes[1]) as there:
        here.subscribe("far")
        assert timing.until(lambda: there.publish("far") or there.flush() or here.flush() or here.came("far")), "no route"
        for number in range(8000):
            there.publish("far", "x")
            for subject in ("first", "second", "_INBOX.%d" % number, "_INBOX.again.%d" % number):
                here.publish(subject, "x")
        there.flush()
        here.flush()

        def counts():
            return {one["subject"]: one["msgs"] for one in cluster.nodes[0].page("/dashboardz")["subjects"] if one["account"] == "$G"}
        assert timing.until(lambda: counts().keys() == {"far", "first", "second"} and all(4000 < count < 16000 for count in counts().values())), counts()


def test_mqtt_clients_show_their_ids(binary, folder):
    with mqtt_servers.Broker(binary, str(folder)) as broker:
        client = mqtt_wire.MqttClient(broker.mqtt_port, 4)
        client.connect("sensor-7")
        rows = all_rows(broker, 10, view="connections", search="mqtt")
        client.close()
        assert [(row["name"], row["protocol"]) for row in rows] == [("sensor-7", "mqtt")], rows


def test_accounts_show_their_names(binary):
    with OperatorSite() as site:
        account = site.account("Shop & Co", limits={"disk_storage": -1, "streams": -1, "consumer": -1})
        node = site.serve(binary, account, text=site.jetstream("store"))
        client = site.client(node, account)
        client.request("$JS.API.STREAM.CREATE.S", json.dumps({"name": "S", "max_msgs": 1, "discard": "new"}))
        client.request("$JS.API.CONSUMER.CREATE.S.C", json.dumps({"stream_name": "S", "config": {"durable_name": "C"}}))
        client.request("S", "x")
        rows = [row for view in ("streams", "consumers", "connections") for row in all_rows(node, 10, view=view, search="shop")]
        rows += [one for one in node.page("/dashboardz")["findings"] if one["kind"] == "stream_full"]
        assert [(row["account"], row["label"]) for row in rows] == [(account.public, "Shop & Co")] * 4, rows
