"""Finding one's way on the dashboard in Chromium: clicks, focus and selection during refreshes, searches, and addresses."""

import pytest

from harness import browser, timing
from harness.dashboard_page import DESKTOP, click, expect_column, expect_row, expect_text, rows, search, show
from harness.sites import Site
from harness.watched import Watched, monitor_of

pytestmark = [pytest.mark.part("clients"), pytest.mark.timed]

LINK = "[...document.querySelectorAll('#rows a')].filter(one => one.textContent == '%s').pop()"


def test_refreshes_disturb_nothing(binary):
    with Watched([binary]) as watched, browser.Browser(browser.find()) as tab:
        js = watched.js
        show(tab, watched.nodes[0], address="#view=consumers&sort=pending&desc=1")
        expect_column(tab, "Consumer", ["billing", "audit"])
        # Both rows have this link.
        tab.value("(window.held = %s).focus(), getSelection().setBaseAndExtent(held.firstChild, 0, held.firstChild, 6)" % (LINK % "ORDERS"))
        js.raw("CONSUMER.RESET.ORDERS.audit", {"seq": 1})
        expect_column(tab, "Consumer", ["audit", "billing"])
        assert tab.value("[document.activeElement == held, held.closest('tr').cells[0].textContent, String(getSelection())]") == [True, "audit", "ORDERS"]

        def mouse(event):
            x, y = tab.value("(box => [box.left + 5, box.top + 5])(%s.getBoundingClientRect())" % (LINK % "billing"))
            tab.call("Input.dispatchMouseEvent", type=event, x=x, y=y, button="left", clickCount=1)

        mouse("mousePressed")
        js.store("orders.new", "x")
        expect_row(tab, "rows", {"Consumer": "audit", "To deliver": "21"})
        mouse("mouseReleased")
        expect_text(tab, ".title", "Consumer billing")

        expect_text(tab, "#findings li", "with 16 messages")
        tab.value("(text => (at => getSelection().setBaseAndExtent(text, at, text, at + 8))(text.data.indexOf('messages')))"
                  "([...document.querySelector('#findings li').childNodes].find(one => one.data?.includes('messages')))")
        js.store("orders.new", "x")
        expect_text(tab, "#findings li", "with 17 messages")
        assert tab.value("String(getSelection())") == "messages" and not tab.complaints


def test_links_searches_and_addresses(binary, folder):
    accounts = "accounts { SHOP { jetstream: enabled, users: [{user: a, password: a}] }, BILLING { jetstream: enabled, users: [{user: b, password: b}] } }\n"
    with Site() as site, browser.Browser(browser.find()) as tab:
        node = site.node(binary, "one", 'jetstream { store_dir: "%s" }' % folder, accounts)
        shop, names = site.js(node), ["S%02d" % number for number in range(50)]
        for name in names:
            shop.stream(name, storage="memory")
        site.js(node, "b").stream("SHOP_INVOICES", subjects=["paid.*.eu", "dunned"])
        tab.open(monitor_of(node) + "/dashboard/#view=accounts", DESKTOP)
        click(tab, "#rows", "SHOP")
        expect_text(tab, "#account", "of account SHOP")
        assert [row["Stream"] for row in rows(tab, "rows")] == names and tab.value("location.pathname") == "/dashboard"
        assert tab.value("scrollTo(0, 1e5), scrollY") > 300
        click(tab, "#rows", "S49")
        expect_text(tab, ".title", "Stream S49")
        assert tab.value("scrollY") == 0
        click(tab, "nav", "Streams")
        for text, wanted in (("paid.card.eu", ["SHOP_INVOICES"]), ("s07.new", ["S07"]), ("dunn", ["SHOP_INVOICES"]), ("paid.card.us", [])):
            expect_text(tab, "#listed", "Streams")
            search(tab, text)
            assert timing.until(lambda wanted=wanted: [row["Stream"] for row in rows(tab, "rows")] == wanted), text
        tab.value("location.hash = 'view=streams&sort=wrong'")
        expect_column(tab, "Stream", names)
        tab.value("location.hash = 'view=stream'")
        expect_text(tab, "#view", "This address is not valid", "needs acc and stream")
        assert tab.value("document.querySelector('#list').hidden && document.querySelector('#state').textContent") == "bad address"
        click(tab, "#view", "Show the servers")
        expect_text(tab, "#state", "fault")
