"""The dashboard in headless Chromium, on one server and on three, on a desktop and on a phone, with names that look like HTML.

With SCREENSHOTS=DIRECTORY in the environment it leaves pictures there. The checks are timed: the page has timers of its own.
Skipped visibly when Chromium is not installed.
"""

import contextlib
import json
import os
import re
import resource
import signal
import socket
import urllib.parse

import pytest

from harness import browser, natsclient, timing
from harness.dashboard_page import (DESKTOP, PHONE, click, expect_column, expect_fact, expect_reading, expect_row, expect_text, expect_tiles,
                                    search, show)
from harness.sites import Site
from harness.watched import Names, Watched

pytestmark = pytest.mark.part("clients")

MARKUP = Names(servers=("<u>one</u>", "<u>two</u>", "<u>three</u>"), account="<s>A</s>", user="<em>a</em>",
               client='<img src=x onerror="alert(1)">' + "-long" * 12, stream='<b&amp;"S"', consumer="<script&lt;C",
               subject="<marquee>" + "long" * 15 + "</marquee>.new", queue="<q>w</q>")
INJECTED = "document.querySelectorAll('u, s, em, img, marquee, q, td b, h2 b, a b').length + document.scripts.length - 1"
# Whatever reaches beyond the screen, or has more text than it shows.
CUT_OFF = """[...document.querySelectorAll('header *, main *')].filter(e => !e.closest('svg') &&
  (e.getBoundingClientRect().right > %d || e.clientWidth && e.scrollWidth > e.clientWidth + 1)).map(e => e.outerHTML.slice(0, 120))"""


def look(tab, name, width):
    """What must hold for every view of the page."""
    if os.environ.get("SCREENSHOTS"):
        tab.screenshot(os.path.join(os.environ["SCREENSHOTS"], "%s-%d.png" % (name, width)))
    assert tab.value(INJECTED) == 0, "a name became markup"
    assert not tab.complaints, "the page complained: %s" % tab.complaints
    assert not re.search(r"undefined|NaN|\[object", tab.value("document.body.innerText")), "a value is missing in the view " + name
    assert tab.value("document.documentElement.scrollWidth") <= width, "the page is wider than the screen"
    cut_off = tab.value(CUT_OFF % width)
    assert not cut_off, "cut off at %d px: %s" % (width, cut_off[:5])


def expect_past(tab):
    """Each curve has the traffic that ended before the page was opened."""
    for graph in ("msgs", "bytes", "stored", "clients"):
        points = tab.value("[...document.querySelector('#%s polyline').points].map(point => point.y)" % graph)
        assert len(points) >= 2 and min(points) < max(points), "graph %s begins with %s" % (graph, points)


def follow_the_fault(tab, name, width):
    """From the first lines of the page to the consumer that stands still, its stream, and the lists."""
    expect_text(tab, "#findings li", "Consumer %s of %s in account %s" % (MARKUP.consumer, MARKUP.stream, MARKUP.account),
                "max_ack_pending of 5 is reached", "raise max_ack_pending")
    assert tab.value("document.querySelector('main > :first-child').id") == "findings", "the page begins with something else"
    look(tab, name, width)
    click(tab, "#findings", MARKUP.consumer)
    expect_fact(tab, "config", "ack_wait", "1 h 0 min")
    expect_tiles(tab, {"to deliver": "15", "to acknowledge": "5", "delivered / s": "0"})
    assert tab.value("document.querySelector('#level polyline').points[0].x") < 985, "the graph lacks the time before the page was opened"
    expect_reading(tab, "level", 0.995, "to deliver: 15\nto acknowledge: 5")
    expect_reading(tab, "level", 0.01, "to deliver: no data")
    look(tab, name + "-consumer", width)
    click(tab, ".title", MARKUP.stream)
    expect_fact(tab, "config", "subjects", MARKUP.subject)
    expect_row(tab, "rows", {"Consumer": MARKUP.consumer, "To deliver": "15", "To ack": "5"})
    look(tab, name + "-stream", width)
    click(tab, "nav", "Streams")
    row = expect_row(tab, "rows", {"Stream": MARKUP.stream, "Account": MARKUP.account, "Messages": "20"})
    assert row["What is wrong"].startswith("consumer %s: it has stood still" % MARKUP.consumer), row
    look(tab, name + "-streams", width)
    click(tab, "nav", "Accounts")
    expect_row(tab, "rows", {"Account": MARKUP.account, "Connections": "1", "Streams": "3", "Consumers": "2"})
    expect_row(tab, "rows", {"Account": "$SYS", "Streams": "off"})
    look(tab, name + "-accounts", width)
    click(tab, "nav", "Connections")
    expect_row(tab, "rows", {"Connection": MARKUP.client, "Account": MARKUP.account, "User": MARKUP.user, "Client": "py 1"})
    look(tab, name + "-connections", width)
    click(tab, "#rows", MARKUP.client)
    expect_row(tab, "rows", {"Subject": "seen." + MARKUP.subject, "Queue": MARKUP.queue})
    expect_fact(tab, "facts", "User", MARKUP.user)
    look(tab, name + "-connection", width)


@pytest.mark.timed
def test_one_server(binary):
    chromium = browser.find()
    with Watched([binary], MARKUP) as watched, browser.Browser(chromium) as tab:
        node = watched.nodes[0]
        for _ in range(2000):
            watched.js.publish("heard." + MARKUP.subject, "x" * 100)
        watched.js.flush()
        assert timing.until(lambda: len(node.page("/dashboardz")["history"]["age_ms"]) >= 3), "the server keeps no history"
        for width in (DESKTOP, PHONE):
            show(tab, node, width)
            expect_past(tab)
            expect_tiles(tab, {"connections": "1", "slow consumers": "0", "streams served": "3", "messages stored": "60", "to deliver": "15"})
            expect_row(tab, "subjects", {"Subject": "heard." + MARKUP.subject, "Account": MARKUP.account})
            assert tab.value("!document.querySelector('#routes, #lanes')"), "a single server shows a cluster"
            follow_the_fault(tab, "one", width)
        for address, text in (("cid=999999", "does not remember"), ("view=stream&acc=<u>&stream=<u>", "No server has a stream <u>"),
                              ("view=constructor", "What is wrong")):
            tab.value("location.hash = %s" % json.dumps(address))
            expect_text(tab, "h2", text)
            look(tab, "none", PHONE)
        show(tab, node, DESKTOP, "#" + urllib.parse.urlencode({"view": "stream", "acc": MARKUP.account, "stream": "COPY"}))
        expect_row(tab, "origins", {"Origin": MARKUP.stream, "Lag": "0"})
        stored = "parseFloat(document.querySelector('.tile b').textContent) > 0"
        assert timing.until(lambda: watched.js.store(MARKUP.subject, "more") and tab.value(stored)), "the stream shows no rate"
        node.stop()
        expect_text(tab, "#state.bad", "no answer")


@pytest.mark.timed
def test_who_is_held_back(binary):
    chromium = browser.find()
    accounts = 'accounts { "%s" { users: [{ user: "%s", password: a, limits { max_publish_rate: 1 } }] } }\n' % (MARKUP.account, MARKUP.user)
    with Site() as site, browser.Browser(chromium) as tab:
        node = site.node(binary, "one", "", accounts)
        client = site.enter_context(natsclient.Client(node.address))
        client.connect(**{"user": MARKUP.user, "pass": "a", "name": MARKUP.client})
        client.send(b"PUB x 0\r\n\r\n" * 1000)
        for width in (DESKTOP, PHONE):
            show(tab, node, width)
            row = expect_row(tab, "throttled", {"Account": MARKUP.account, "User": MARKUP.user, "Limit": "max_publish_rate 1 of the user"})
            assert re.match(r"[\d.]+ .?s$", row["For"]), row
            look(tab, "held", width)
            click(tab, "#throttled", "1 of 1")
            expect_row(tab, "rows", {"Account": MARKUP.account})
            look(tab, "held-connections", width)


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_three_servers(binary):
    chromium = browser.find()
    with Watched([binary] * 3, MARKUP) as watched, browser.Browser(chromium) as tab:
        leader = watched.leader()
        follower, lost = sorted((node for node in watched.nodes if node is not leader), key=lambda node: node is watched.nodes[0], reverse=True)
        for node, width in ((lost, DESKTOP), (follower, PHONE)):
            show(tab, node, width)
            expect_tiles(tab, {"streams served": "3", "connections": "1", "to deliver": "15"})
            expect_row(tab, "routes", {"Server": leader.name, "Account": "$SYS"})
            click(tab, "#servers", leader.name)
            expect_row(tab, "lanes", {"Server": node.name, "Kind": "entries"})
            follow_the_fault(tab, "three", width)
        js = watched.connect(leader)
        alone = next(name for name in ("<s%d" % number for number in range(30)) if js.stream(name)["cluster"]["leader"] == lost.name)
        lost.stop(signal.SIGKILL)
        for _ in range(7):
            assert '"seq"' in js.store(MARKUP.subject, "more"), "two servers of three store nothing"
        show(tab, follower, DESKTOP)
        expect_row(tab, "servers", {"Server": lost.name, "State": "offline"})
        expect_text(tab, "#findings li.critical", lost.name + " is down, and")
        expect_text(tab, "#findings li.critical li.effect", "Stream %s in account" % alone)
        expect_tiles(tab, {"to deliver": "≥ 29"})
        assert tab.value("document.querySelectorAll('#findings [data-kind=server_offline]').length") == 1, "two servers' reports are two lines"
        assert tab.value("document.querySelectorAll('#findings li.critical').length") == 1, "one fault is several findings"
        look(tab, "three-lost", DESKTOP)
        click(tab, "#findings", MARKUP.stream)
        expect_row(tab, "replicas", {"Server": follower.name, "State": "follower", "Messages": "27"})
        lacks = expect_row(tab, "replicas", {"Server": lost.name, "State": "offline"})["Entries behind"]
        assert int(lacks) >= 7, "the lost replica lacks " + lacks  # commands of consumers count too
        look(tab, "three-lost-stream", DESKTOP)
        click(tab, "nav", "Streams")
        expect_row(tab, "rows", {"Stream": alone, "Messages": "unknown", "Size": "unknown"})
        look(tab, "three-lost-streams", DESKTOP)


@pytest.mark.timed
def test_ten_thousand_of_each(binary):
    chromium, many = browser.find(), 10000
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if limit < 2 * many:
        pytest.skip("needs %d open files" % (2 * many))
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    with Watched([binary] * 3) as watched, browser.Browser(chromium) as tab, contextlib.ExitStack() as stack:
        js = watched.js
        for first in range(0, many, 100):
            for subject, body in (("$JS.API.STREAM.CREATE.<b%05d", '{"name": "<b%05d", "storage": "memory", "max_msgs": 1, "discard": "new"}'),
                                  ("$JS.API.CONSUMER.CREATE.<b%05d.<u", '{"stream_name": "<b%05d", "config": {"durable_name": "<u"}}')):
                inbox = js.inbox()
                for number in range(first, first + 100):
                    js.publish(subject % number, body % number, reply=inbox)
                assert all(b'"error"' not in answer.body for answer in js.collect(inbox, 100)), "one is not made"
        for number in range(many):
            client = stack.enter_context(socket.create_connection(watched.nodes[number % 3].address))
            client.sendall(b'CONNECT {"user":"a","pass":"a","verbose":false,"name":"<q>%05d"}\r\n' % number)
        for number in range(5000, 5500):
            js.store("<b%05d" % number, "x" * (number == 5432) * 5000)
        show(tab, watched.nodes[1], DESKTOP)
        expect_text(tab, "#findings li", '490 more of the kind "stream full"')
        look(tab, "many", DESKTOP)
        for view, column, prefix in (("Streams", "Stream", "<b"), ("Consumers", "Stream", "<b"), ("Connections", "Connection", "<q>")):
            click(tab, "nav", view)
            expect_text(tab, "#listed", view)
            search(tab, prefix)
            expect_text(tab, "#pages", "1 to 100 of 10,000 found among")
            if view != "Streams":
                click(tab, "th", column)
            expect_column(tab, column, [prefix + "%05d" % number for number in range(100)])
            click(tab, "#pages", "next page")
            expect_column(tab, column, [prefix + "%05d" % number for number in range(100, 200)])
            click(tab, "th", column)
            expect_column(tab, column, [prefix + "09999", prefix + "09998"])
            look(tab, "many-" + view, DESKTOP)
            search(tab, prefix.upper() + "07777")
            expect_column(tab, column, [prefix + "07777"])
            expect_text(tab, "#pages", "1 found among 10,00")
        click(tab, "nav", "Streams")
        click(tab, "th", "Size")
        expect_column(tab, "Stream", ["<b05432"])
