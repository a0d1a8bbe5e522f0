"""The Grafana boards and the alerts of docs/deploy: do their queries name only metrics and labels that a cluster of three exposes?

observers.py evaluates the queries in a real Prometheus.
"""

import functools
import json
import re

from harness import prom
from harness.boards import BOARDS, DEPLOY, variables
from harness.marks import each
from harness.watched import Watched

OF_PROMETHEUS = {"job", "instance"}  # labels that it adds to every sample
OF_GRAFANA = {"__rate_interval", "__range", "__all"}  # variables


@functools.cache
def exposed(binary):
    """The samples of all three servers."""
    with Watched([binary] * 3) as watched:
        return prom.samples("".join(node.page("/metrics") for node in watched.nodes))


def faults_of(query, shown, samples):
    """What a query, whose result must have the labels `shown`, asks for in vain."""
    faults, common = [], None
    for name, matchers in prom.selectors(query):
        if name not in samples:
            faults.append("no metric " + name)
            continue
        labels = OF_PROMETHEUS.union(*(one for one, _ in samples[name]))
        common = labels if common is None else common & labels
        for label, operator, value in matchers:
            if label not in labels or (operator == "=" and all(one.get(label) != value for one, _ in samples[name])):
                faults.append("%s has no %s%s%r" % (name, label, operator, value))
    if common is None:
        return faults or ["no metric is named"]
    groupings = prom.groupings(query)
    faults += ["cannot group by " + label for label in set().union(*groupings) - common]
    return faults + ["the result lacks " + label for label in shown - (groupings[0] if groupings else common)]


@each("path", {path.stem: path for path in BOARDS})
def test_board(path, binary):
    board = json.loads(path.read_text())
    queries = [(title, target["expr"], set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", ""))))
               for title, target in prom.targets(path)]
    assert {title for title, _, _ in queries} == {panel["title"] for panel in board["panels"]}, "a panel has no query"
    assert len({panel["id"] for panel in board["panels"]}) == len(board["panels"]), "two panels have one id"
    queries += [(name, selector, {label}) for name, selector, label in variables(path)]
    faults = ["%s: %s" % (title, fault) for title, query, shown in queries for fault in faults_of(query, shown, exposed(binary))]
    known = OF_GRAFANA | {one["name"] for one in board["templating"]["list"]}
    faults += ["no variable " + name for name in set(re.findall(r"\$\{?(\w+)", path.read_text())) - known]
    assert not faults, "\n  ".join(faults)


def test_rules(binary):
    """Each kind of finding has one alert, whose summary names only labels that it keeps."""
    text = (DEPLOY / "prometheus-rules.yml").read_text()
    kinds = [labels["kind"] for labels, _ in exposed(binary)["ringbus_findings"]]
    assert re.findall(r'ringbus_finding\{kind="(\w+)"', text) == list(dict.fromkeys(kinds)), "the kinds are %s" % kinds
    for query, summary in re.findall(r"expr: (max .*)\n(?:.*for.*\n)?.*summary: (.*)", text):
        samples = {"ringbus_finding": [(dict.fromkeys("severity account stream_name consumer_name about".split()) | {"kind": kind}, 1) for kind in kinds]}
        faults = faults_of(query, set(re.findall(r"\$labels\.(\w+)", summary)), samples)
        assert not faults, "%s: %s" % (query, faults)


def test_wrong_queries(binary):
    for query, shown in (("sum(ringbus_conections)", ""), ('ringbus_connections{peer=~"x"}', ""), ("vector(0)", ""),
                         ("sum by (peer) (ringbus_connections)", ""), ("sum by (job) (ringbus_connections)", "shard"),
                         ('jetstream_stream_last_seq{is_stream_leader="yes"}', "")):
        assert faults_of(query, set(shown.split()), exposed(binary)), "%s is accepted" % query


def test_odd_names(binary):
    """Prometheus drops a page that is not UTF-8, and samples that are there twice."""
    with Watched([binary]) as watched:
        js, body = watched.js, b'{"stream_name": "ORDERS", "config": {"inactive_threshold": 600000000000}}'
        for name in (b"c\xff", b"c\xfe", "c\u00e9".encode()):
            inbox = js.inbox()
            js.send(b"PUB $JS.API.CONSUMER.CREATE.ORDERS.%s %s %d\r\n%s\r\n" % (name, inbox.encode(), len(body), body))
            assert b'"error"' not in js.collect(inbox, 1)[0].body, "no consumer %r" % name
        js.stream("TWICE", subjects=None, sources=[{"name": "ORDERS", "filter_subject": "orders." + one} for one in ("new", "old")])
        text = watched.nodes[0].page("/metrics")
    series = [match[:2] for match in prom.SAMPLE.findall(text)]
    assert len(series) == len(set(series)), "twice: %s" % {one for one in series if series.count(one) > 1}
    names = {labels["consumer_name"] for labels, _ in prom.samples(text)["ringbus_consumer_stalled"]}
    assert names == {"billing", "audit", "c%FF", "c%FE", "c\u00e9"}, "consumers are %s" % names
    assert any(labels["stream_name"] == "TWICE" for labels, _ in prom.samples(text)["jetstream_stream_source_lag"]), "no lag of sources"
