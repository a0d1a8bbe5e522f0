"""Reads and operates the dashboard in a tab of browser.py."""

import json

from harness import timing
from harness.watched import monitor_of

DESKTOP, PHONE = 1024, 360


def rows(tab, table):
    """The rows of a table, each by the names of its columns."""
    return tab.value("[...document.querySelectorAll('#%s tbody tr')].map(row => "
                     "Object.fromEntries([...row.cells].map(cell => [cell.dataset.label, cell.textContent])))" % table)


def expect_row(tab, table, wanted):
    """Waits for a row with these cells, and returns it."""
    found = timing.until(lambda: [row for row in rows(tab, table) if wanted.items() <= row.items()])
    assert found, "%s has no row with %s: %s" % (table, wanted, rows(tab, table))
    return found[0]


def expect_tiles(tab, wanted):
    def tiles():
        return tab.value("Object.fromEntries([...document.querySelectorAll('.tile')].map(tile => [tile.lastChild.textContent, tile.firstChild.textContent]))")
    assert timing.until(lambda: wanted.items() <= tiles().items() and "–" not in tiles().values()), "tiles are %s, wanted %s" % (tiles(), wanted)


def expect_text(tab, selector, *parts):
    for part in parts:
        tab.wait("[...document.querySelectorAll(%s)].some(one => one.textContent.includes(%s))" % (json.dumps(selector), json.dumps(part)))


def expect_fact(tab, section, name, value):
    tab.wait("[...document.querySelectorAll('#%s dt')].some(one => one.textContent == %s && one.nextSibling.textContent == %s)"
             % (section, json.dumps(name), json.dumps(value)))


def click(tab, selector, text):
    tab.wait("(one => one && !one.click())([...document.querySelectorAll('%s a')].find(one => one.textContent == %s))" % (selector, json.dumps(text)))


def search(tab, text):
    tab.value("(field => { field.focus(); field.select(); })(document.getElementById('search'))")
    tab.call("Input.insertText", text=text)


def expect_column(tab, column, wanted):
    """The column begins with these cells."""
    def cells():
        return [row.get(column) for row in rows(tab, "rows")][:len(wanted)]
    assert timing.until(lambda: cells() == wanted), "%s begins with %s, wanted %s" % (column, cells(), wanted)


def show(tab, node, width=DESKTOP, address=""):
    tab.open(monitor_of(node) + "/dashboard" + address, width, dark=width == PHONE)
    expect_text(tab, "#state", "fault")


def expect_reading(tab, graph, share, text):
    """Moves the pointer to that share of a graph's width."""
    def reads():
        x, y = tab.value("(plot => (plot.scrollIntoView(), (box => [box.left + box.width * %s, box.top + 20])(plot.getBoundingClientRect())))"
                         "(document.querySelector('#%s .plot'))" % (share, graph))
        tab.call("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
        return text in (tab.value("document.querySelector('#%s output')?.textContent" % graph) or "")
    assert timing.until(reads), "graph %s does not read %r" % (graph, text)
    tab.call("Input.dispatchMouseEvent", type="mouseMoved", x=0, y=0)
