"""Limits and rates on the dashboard in Chromium: each stands beside the figure that it bounds, and is named when it holds somebody back."""

import pytest

from harness import browser, natsclient, timing
from harness.clusters import joined
from harness.dashboard_page import click, expect_row, expect_text, show
from harness.dashboards import findings
from harness.watched import Watched

pytestmark = [pytest.mark.part("clients"), pytest.mark.timed]


def test_held_back_on_another_server(binary):
    accounts = "accounts { A { users: [{ user: a, password: a, limits { max_publish_rate: 1, max_publish_bytes_rate: 2048 } }] } }"
    with joined([binary] * 2, accounts) as cluster, browser.Browser(browser.find()) as tab, natsclient.Client(cluster["two"].address) as client:
        client.connect(**{"user": "a", "pass": "a", "name": "hasty"})
        client.send(b"PUB x 0\r\n\r\n" * 1000)
        show(tab, cluster["one"])
        expect_text(tab, "#findings li", "Account A on two: the user's max_publish_rate of 1 a second")
        click(tab, "#findings", "A")
        expect_row(tab, "rows", {"Connection": "hasty", "Server": "two"})
        click(tab, "nav", "Accounts")
        expect_row(tab, "rows", {"Account": "A", "Held back by a rate": "a on two",
                                 "Other limits": "max_publish_rate 1 for user a, max_publish_bytes_rate 2.00 KiB for user a"})


def test_max_consumers_is_of_each_stream(binary):
    with Watched([binary], limits="{ max_consumers: 2 }") as watched, browser.Browser(browser.find()) as tab:
        watched.js.stream("ROOMY")
        watched.js.consumer("ROOMY", "only")
        watched.js.stream("NARROW", max_consumers=1)
        show(tab, watched.nodes[0], address="#view=accounts")
        expect_row(tab, "rows", {"Account": "A", "Consumers": "3", "Other limits": "max_consumers 2 for each stream"})
        assert not tab.value("document.querySelector('#rows .wrong') != null")
        click(tab, "#rows", "A")
        for stream, consumers in {"ORDERS": "2 of 2", "ROOMY": "1 of 2", "NARROW": "0 of 1"}.items():
            expect_row(tab, "rows", {"Stream": stream, "Consumers": consumers})
        assert tab.value("[...document.querySelectorAll('[data-label=Consumers] .wrong')].map(one => one.textContent)") == ["2 of 2"]


def test_burst_and_delivery_rate(binary):
    with Watched([binary]) as watched, browser.Browser(browser.find()) as tab:
        js, node = watched.js, watched.nodes[0]
        js.stream("JOBS", storage="memory")
        for _ in range(1000):
            js.publish("jobs.a", "x")
        js.consumer("JOBS", "paced", ack_policy="none", metadata={"ringbus.max_deliver_rate": "1"})
        js.begin("JOBS", "paced", {"batch": 1000})
        assert timing.until(lambda: js.store("jobs.a", "x") and ("consumer_falling_behind", "JOBS", "paced", "") in findings(node))
        show(tab, node, address="#view=stream&acc=A&stream=JOBS")
        expect_text(tab, "#findings [data-kind=consumer_falling_behind]", "ringbus.max_deliver_rate of 1 a second is reached", "More workers do not help")
        history = node.page("/dashboardz?view=stream&acc=A&stream=JOBS")["detail"]["history"]
        assert history["last_seq"][0] == 0, "the history begins after the burst"
        # The burst lies between two samples, and the loop above stores less than 50 messages a second.
        assert tab.value("(text => parseFloat(text) * (text.endsWith('k') ? 1000 : 1))(document.querySelector('#rates .axis').textContent)") > 60
