"""The dashboard in Chromium while a server hangs or dies, the network parts, or the bucket fails: it says what it does not know."""

import contextlib
import pathlib
import shlex
import signal
import urllib.parse

import pytest

from harness import browser, buckets, timing
from harness.clusters import Cluster, joined
from harness.dashboard_page import click, expect_row, expect_text, expect_tiles, show
from harness.dashboards import findings, whole
from harness.jetstream import Js
from harness.relay import Relay
from harness.watched import Watched
from support import s3

pytestmark = [pytest.mark.part("clients"), pytest.mark.timed]

SYSTEM_USER = pathlib.Path(__file__).resolve().parents[3] / "docs/examples/system-user.conf"
ALL_BOUNDS = "(all => all.length > 0 && all.every(one => /^(≥ |unknown)/.test(one.textContent)))([...document.querySelectorAll('.tile b')])"


def go(tab, **address):
    tab.value("location.hash = '%s'" % urllib.parse.urlencode(address))


@contextlib.contextmanager
def hung(node):
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def test_hung_servers(binary):
    with joined([binary] * 2) as cluster, browser.Browser(browser.find()) as tab, Js(cluster["one"]):
        show(tab, cluster["one"])
        expect_text(tab, "#state.good", "no faults")
        with hung(cluster["one"]):
            # Long before the page gives its request up.
            assert timing.until(lambda: tab.value("document.querySelector('.stale #state.bad')?.textContent") == "no answer (for over 5 s)")
            assert tab.value("document.title").startswith("no answer")
            click(tab, "nav", "Accounts")
            tab.wait("!document.querySelector('.tile') && document.querySelector('#findings').hidden")
            expect_text(tab, "#view", "The server gives no answer")
        expect_row(tab, "rows", {"Account": "$G", "Connections": "1"})
        tab.wait("!document.querySelector('.stale') && document.querySelector('#state.good') != null")
        with hung(cluster["two"]):
            expect_text(tab, "#findings", "Server two: it has a route, but gives no answer")
            expect_row(tab, "rows", {"Account": "$G", "Connections": "≥ 1"})
            click(tab, "nav", "Servers")
            tab.wait(ALL_BOUNDS)
        expect_text(tab, "#state.good", "no faults")
        cluster["two"].stop()  # one has no route to it in its configuration, so only the page misses it
        expect_text(tab, "#findings", "Server two: it has left the cluster")
        expect_tiles(tab, {"connections": "≥ 1"})


def test_partition(binary):
    """n2 reaches the others only through relays, and no server can dial an address that it learns."""
    text = 'jetstream { store_dir: "STORE/%d" }\n' + SYSTEM_USER.read_text()
    with Relay(0) as nowhere, Cluster([binary] * 3, [text % at for at in range(3)], 'advertise: "127.0.0.1:%d"' % nowhere.port,
                                      routes=[[1], [0], []], shards=2) as cluster, browser.Browser(browser.find()) as tab:
        nowhere.cut()
        lines = [cluster.enter_context(Relay(port)) for port in cluster.ports[:2]]
        cluster["n2"].configure(routes=["127.0.0.1:%d" % line.port for line in lines])
        cluster.start().wait_whole()
        js = cluster.enter_context(Js(cluster["n0"]))
        assert timing.until(lambda: "config" in js.raw("STREAM.CREATE.S", {"name": "S", "num_replicas": 3}, seconds=2)), "no stream"
        show(tab, cluster["n2"])
        expect_tiles(tab, {"connections": "1", "streams served": "1"})
        for line in lines:
            line.stall()
        expect_text(tab, "#findings li.critical", "n0 is down", "n1 is down", "the meta group has no leader")
        tab.wait(ALL_BOUNDS)
        click(tab, "nav", "Connections")
        expect_text(tab, "#rows", "Unknown, because a server gives no answer")
        show(tab, cluster["n0"])
        expect_text(tab, "#findings li.critical", "n2 is down")
        expect_tiles(tab, {"connections": "≥ 1", "streams served": "≥ 1"})
        for line in lines:
            line.mend()
        expect_tiles(tab, {"connections": "1", "streams served": "1"})


def test_remedy_for_a_dead_server(binary):
    """The printed command works, with the system user of the README's cluster."""
    text = 'jetstream { store_dir: "STORE/%d" }\n' + SYSTEM_USER.read_text()
    with Cluster([binary] * 3, [text % at for at in range(3)], names=("n1", "n2", "n'3"), shards=1) as cluster:
        cluster.start().wait_whole()
        cluster.kill("n'3")
        key = ("server_offline", "", "", "n'3")
        command = shlex.split(timing.until(lambda: findings(cluster["n1"]).get(key))["advice"].rpartition(": ")[2])
        assert command == ["nats", "server", "cluster", "peer-remove", "n'3"]
        cluster.meta_leader()
        cluster.nats(*command[1:], "--force", user="admin", name="n1")
        assert timing.until(lambda: key not in findings(cluster["n1"]))


@pytest.mark.fixed_leaders
def test_killed_leader(binary):
    with Watched([binary] * 3) as watched, browser.Browser(browser.find()) as tab:
        js, lost = watched.js, watched.leader()
        kept = next(node for node in watched.nodes if node is not lost)
        js.consumer("ORDERS", "filtered", filter_subject="orders.new")
        alone = next(name for name in ("s%d" % number for number in range(30)) if js.stream(name)["cluster"]["leader"] == lost.name)
        js.consumer(alone, "C")
        watched.connect(lost, name="doomed")

        def past(node, consumer, figure):
            return whole(node, view="consumer", acc="A", stream="ORDERS", consumer=consumer)[node.name]["detail"].get("history", {}).get(figure, [])
        for node in watched.nodes:
            if node is not lost:
                assert timing.until(lambda node=node: past(node, "billing", "pending")[-2:] == [15, 15] and 20 in past(node, "filtered", "pending_at_most"))
                assert set(past(node, "filtered", "pending")) == {None}, "a follower claims to know what a filter takes"
        show(tab, kept, address="#view=connections")
        click(tab, "#rows", "doomed")
        expect_text(tab, ".title", "Connection doomed")
        lost.stop(signal.SIGKILL)
        expect_text(tab, ".title", "Server %s gives no answer" % lost.name)

        go(tab, view="consumer", acc="A", stream="ORDERS", consumer="billing")
        expect_tiles(tab, {"to deliver": "15"})
        # 4 s lie between two samples, and are 13 units of the graph.
        assert tab.value("document.querySelector('#level polyline').points[0].x") < 987, "the backlog's curve lacks the time before the kill"
        go(tab, view="consumer", acc="A", stream="ORDERS", consumer="filtered")
        expect_text(tab, "#level .legend", "to deliver, at most")
        go(tab, view="stream", acc="A", stream="ORDERS")
        expect_row(tab, "replicas", {"State": "leader", "Entries behind": "0"})
        expect_row(tab, "replicas", {"Server": lost.name, "State": "offline", "Entries behind": "unknown"})
        go(tab, view="stream", acc="A", stream=alone)
        expect_text(tab, "#rows", "Unknown, because a stream is offline")
        click(tab, "nav", "Streams")
        expect_row(tab, "rows", {"Stream": "ORDERS", "What is wrong": "its replica on %s is down" % lost.name})
        click(tab, "nav", "Consumers")
        expect_text(tab, "#pages", "3; more may exist")
        click(tab, "nav", "Servers")
        tab.wait(ALL_BOUNDS)
        assert not tab.complaints


def test_failing_bucket(binary, folder):
    with s3.Mock() as mock, buckets.server_of(binary, folder, mock) as node, Js(node) as js, browser.Browser(browser.find()) as tab:
        js.stream("S", metadata={buckets.LOCAL: "0"})
        js.stream("LOCAL")
        show(tab, node)
        mock.down = True
        buckets.fill(js, range(1, 11))
        expect_text(tab, "#findings li.critical[data-kind=bucket_failing]", "object storage fails", "Check the endpoint")
        assert tab.value("document.querySelector('#state').className") == "bad"
        click(tab, "nav", "Streams")
        assert expect_row(tab, "rows", {"Stream": "S"})["What is wrong"].startswith("its object storage fails")
        expect_row(tab, "rows", {"Stream": "LOCAL", "What is wrong": ""})
        click(tab, "#rows", "S")
        expect_tiles(tab, {"messages to upload": "10"})
        mock.down = False
        expect_tiles(tab, {"messages to upload": "0"})
        click(tab, "nav", "Streams")
        expect_row(tab, "rows", {"Stream": "S", "What is wrong": ""})
