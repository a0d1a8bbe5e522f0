"""What /dashboardz says, for the tests of findings and tables."""

import urllib.parse

from harness import prom, timing

OF_THIS_MACHINE = {"disk_low", "disk_overbooked"}  # a test does not choose its disk


def whole(node, **query):
    """{server: its data, or the problem}, as the page gets it."""
    servers = node.page("/dashboardz?" + urllib.parse.urlencode({"cluster": 1, **query}))["servers"]
    return {one["name"]: one["answer"]["data"] if "answer" in one else one["problem"] for one in servers}


def findings(node, ignored=OF_THIS_MACHINE):
    """{(kind, stream, consumer, about): finding} of one server."""
    return {(one["kind"], one["stream"], one["consumer"], one["about"]): one for one in node.page("/dashboardz")["findings"] if one["kind"] not in ignored}


def in_metrics(node, ignored):
    samples = prom.samples(node.page("/metrics")).get("ringbus_finding", [])
    return sorted((one["kind"], one["stream_name"], one["consumer_name"], one["about"]) for one, _ in samples if one["kind"] not in ignored)


def expect_findings(node, wanted, ignored=OF_THIS_MACHINE):
    """Waits until dashboard and metrics have these findings and no others. `wanted`: {key as in findings(): a part of the cause}."""
    def agree():
        found = findings(node, ignored)
        return (found.keys() == wanted.keys() and all(part in found[key]["cause"] and found[key]["advice"] for key, part in wanted.items())
                and in_metrics(node, ignored) == sorted(wanted))

    assert timing.until(agree), \
        "wanted %s\nfound %s\nin metrics %s" % (wanted, {key: one["cause"] for key, one in findings(node, ignored).items()}, in_metrics(node, ignored))


def all_rows(node, limit, **query):
    """Pages through a table as the browser does."""
    rows, after = [], ""
    while True:
        tables = [data["table"] for data in whole(node, limit=limit, after=after, **query).values() if "table" in data]
        page = sorted((row for table in tables for row in table["rows"]), key=lambda row: row["order"], reverse=bool(query.get("desc")))[:limit]
        assert sum(table["before"] for table in tables) == len(rows), "the page after %d rows counts others before it" % len(rows)
        if not page:
            assert sum(table["matched"] for table in tables) == len(rows), "not all rows are on a page"
            return rows
        rows, after = rows + page, page[-1]["order"]
