"""The dashboard in headless Chromium, on one server and on three, on a desktop and on a phone, with names that look like HTML.

With SCREENSHOTS=DIRECTORY in the environment it leaves pictures there. The checks are timed: the page has timers of its own.
Skipped visibly when Chromium is not installed.
"""

import json
import os
import re
import signal

import pytest

from harness import browser, timing
from harness.checks import expect
from harness.watched import Names, Watched, monitor_of

pytestmark = pytest.mark.part("clients")

DESKTOP, PHONE = 1400, 360
MARKUP = Names(servers=("<u>one</u>", "<u>two</u>", "<u>three</u>"), account="<s>A</s>", user="<em>a</em>",
               client='<img src=x onerror="alert(1)">' + "-long" * 12, stream='<b&amp;"S"', consumer="<script&lt;C",
               subject="<marquee>" + "long" * 15 + "</marquee>.new", queue="<q>w</q>")
INJECTED = "document.querySelectorAll('u, s, em, img, marquee, q, td b').length + document.scripts.length - 1"
# Whatever reaches beyond the screen, or has more text than it shows.
CUT_OFF = """[...document.querySelectorAll('header *, main *, dialog[open] *')].filter(e => !e.closest('svg') &&
  (e.getBoundingClientRect().right > %d || e.clientWidth && e.scrollWidth > e.clientWidth + 1)).map(e => e.outerHTML.slice(0, 120))"""


def rows(tab, table):
    """The rows of a table, each by the names of its columns."""
    return tab.value("[...document.querySelectorAll('#%s tbody tr')].map(row => "
                     "Object.fromEntries([...row.cells].map(cell => [cell.dataset.label, cell.textContent])))" % table)


def expect_row(tab, table, wanted):
    """Waits for a row with these cells, and returns it."""
    found = timing.until(lambda: [row for row in rows(tab, table) if wanted.items() <= row.items()])
    expect(found, "%s has no row with %s: %s" % (table, wanted, rows(tab, table)))
    return found[0]


def expect_tiles(tab, group, wanted):
    tiles = tab.value("Object.fromEntries([...document.querySelectorAll('#%s .tile')].map(tile => "
                      "[tile.lastChild.textContent, tile.firstChild.textContent]))" % group)
    expect(wanted.items() <= tiles.items() and "–" not in tiles.values(), "tiles are %s, wanted %s" % (tiles, wanted))


def show(tab, node, width):
    tab.open(monitor_of(node) + "/dashboard", width, dark=width == PHONE)
    tab.wait("document.getElementById('state').textContent.startsWith('running')")


def look(tab, name, width):
    """What must hold for every view of the page."""
    if os.environ.get("SCREENSHOTS"):
        tab.screenshot(os.path.join(os.environ["SCREENSHOTS"], "%s-%d.png" % (name, width)), whole=name != "connection")
    expect(tab.value(INJECTED) == 0, "a name became markup")
    expect(not tab.complaints, "the page complained: %s" % tab.complaints)
    expect(tab.value("document.documentElement.scrollWidth") <= width, "the page is wider than the screen")
    if width == PHONE:
        cut_off = tab.value(CUT_OFF % width)
        expect(not cut_off, "cut off on a phone: %s" % cut_off[:5])


def expect_past(tab):
    """Each curve has the traffic that ended before the page was opened."""
    for graph in ("msgs", "bytes", "stored", "clients"):
        points = tab.value("[...document.querySelector('#%s polyline').points].map(point => point.y)" % graph)
        expect(len(points) >= 2 and min(points) < max(points), "graph %s begins with %s" % (graph, points))


def expect_connection(tab, width):
    expect_row(tab, "conns", {"Connection": MARKUP.client, "Account": MARKUP.account, "Client": "py 1", "Subs": "2"})
    tab.value("[...document.querySelectorAll('#conns a')].find(a => a.textContent == %s).click()" % json.dumps(MARKUP.client))
    tab.wait("document.getElementById('detail').open")
    expect_row(tab, "subs", {"Subject": "seen." + MARKUP.subject, "Queue": MARKUP.queue})
    expect(MARKUP.user in tab.value("document.getElementById('facts').innerText"), "the user is not shown")
    look(tab, "connection", width)
    tab.value("location.hash = 'cid=999999'")
    tab.wait("document.getElementById('subs').innerText.includes('does not remember')")
    tab.value("document.querySelector('#detail button').click()")
    tab.wait("!document.getElementById('detail').open && location.hash == ''")


def expect_consumer(tab):
    expect_row(tab, "waiting", {"Consumer": MARKUP.consumer, "Stream": MARKUP.stream, "To deliver": "15", "To ack": "5",
                                "Why it stands still": "max_ack_pending of 5 is reached"})
    expect_tiles(tab, "totals", {"to deliver": "15", "to acknowledge": "5", "consumers stand still": "1"})


@pytest.mark.timed
def test_one_server(binary):
    chromium = browser.find()
    with Watched([binary], MARKUP) as watched, browser.Browser(chromium) as tab:
        node = watched.nodes[0]
        for _ in range(2000):
            watched.js.publish("heard." + MARKUP.subject, "x" * 100)
        watched.js.flush()
        expect(timing.until(lambda: len(node.page("/dashboardz")["history"]["age_ms"]) >= 3), "the server keeps no history")
        for width in (DESKTOP, PHONE):
            show(tab, node, width)
            expect_past(tab)
            expect_tiles(tab, "tiles", {"connections": "1", "slow consumers": "0"})
            expect_tiles(tab, "totals", {"streams": "3", "messages": "60"})
            expect_row(tab, "subjects", {"Subject": "heard." + MARKUP.subject})
            expect_row(tab, "streams", {"Stream": MARKUP.stream, "Account": MARKUP.account, "Messages": "20", "What is wrong": ""})
            expect_consumer(tab)
            expect(tab.value("['members', 'cluster', 'replication'].every(id => !document.getElementById(id).offsetHeight)"),
                   "a single server shows a cluster")
            look(tab, "one", width)
            expect_connection(tab, width)
        node.stop()
        tab.wait("document.getElementById('state').textContent.startsWith('no answer')")


@pytest.mark.timed
def test_three_servers(binary):
    chromium = browser.find()
    with Watched([binary] * 3, MARKUP) as watched, browser.Browser(chromium) as tab:
        leader = watched.leader()
        follower, lost = (node for node in watched.nodes if node is not leader)
        names = sorted(MARKUP.servers)
        for node in (follower, leader):
            show(tab, node, DESKTOP)
            expect_row(tab, "streams", {"Stream": MARKUP.stream, "Leader": leader.name, "Replicas": ", ".join(names)})
            expect_row(tab, "servers", {"Server": lost.name, "State": "current", "Lacks": "0"})
            expect_row(tab, "routes", {"Server": lost.name, "Account": "$SYS"})
            expect_row(tab, "lanes", {"Server": lost.name, "Kind": "entries"})
            expect(tab.value("document.getElementById('meta').textContent").startswith("led by <u>"), "no meta leader is shown")
        expect_consumer(tab)
        tab.wait("document.getElementById('state').textContent == 'running'")
        lost.stop(signal.SIGKILL)
        js = watched.connect(leader)
        for _ in range(7):
            expect('"seq"' in js.store(MARKUP.subject, "more"), "two servers of three store nothing")
        expect_row(tab, "servers", {"Server": lost.name, "State": "offline"})
        tab.wait("/ is away; [0-9] groups? lacks? a replica/.test(document.querySelector('#state.bad').textContent)")
        replicas = expect_row(tab, "streams", {"Stream": MARKUP.stream, "Messages": "27", "What is wrong": lost.name + " is away"})["Replicas"]
        lacks = re.search(re.escape(lost.name) + r" \(offline, lacks (\d+)\)", replicas)
        expect(lacks and int(lacks.group(1)) >= 7, "the replicas are shown as " + replicas)  # commands of consumers count too
        look(tab, "three", DESKTOP)
        show(tab, leader, PHONE)
        look(tab, "three", PHONE)
